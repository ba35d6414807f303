//! Takes memory back from idle connections when work needs it.
//! Owns: when they are asked, and for how much. Does not own: which connections are closed (vivace-runtime).

use std::fmt;
use std::sync::OnceLock;

use super::permit::Owner;
use super::state::Fit;
use crate::{Governor, Part};

/// Closes idle connections until they have released this many bytes.
type Close = dyn Fn(usize) + Send + Sync;

/// The callback of the ports, once they have one.
#[derive(Default)]
pub(super) struct IdleConnections(OnceLock<Box<Close>>);

impl fmt::Debug for IdleConnections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IdleConnections")
    }
}

impl Governor {
    /// Registers `close`, which gets the bytes that another part lacks. It must release the memory of the connections
    /// that it closes before it returns.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn register_connections(&self, close: impl Fn(usize) + Send + Sync + 'static) {
        assert!(self.connections.0.set(Box::new(close)).is_ok(), "all ports share their memory");
    }

    /// Asks connections for what a reservation lacks. False if they were not asked.
    pub(super) fn close_connections_for(&self, part: Part, fit: Result<(), Fit>) -> bool {
        let Some(close) = self.connections.0.get() else { return false };
        let lacking = match fit {
            _ if matches!(part, Part::Caches | Part::Connections) => 0,
            Err(Fit::Budget(lacking)) => lacking,
            // A guarantee fits even if connections have borrowed it.
            Ok(()) => self.total().saturating_sub(self.shares.budget()),
            Err(_) => 0,
        };
        if lacking > 0 {
            close(lacking);
        }
        lacking > 0
    }

    /// Takes a grant back if connections have borrowed its memory, and are too busy to return it.
    pub(super) fn undo_if_lent(&self, part: Part, bytes: usize, owner: Owner) -> Result<(), Fit> {
        let mut state = self.state.lock();
        let lacking = state.total().saturating_sub(self.shares.budget());
        let has_borrowed = state.used(Part::Connections) > self.shares.of(Part::Connections).ceiling;
        if lacking == 0 || !has_borrowed {
            return Ok(());
        }
        state.release(part, bytes, owner);
        Err(Fit::Budget(lacking))
    }
}
