//! Requests to seal the blocks that are open now.
//! Guarantee: waiters wake in the order in which they began to wait. A watch channel wakes them in random order, so a
//! seed of the simulation would not repeat.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Requests to seal. Clones share them, and each clone remembers which it has seen.
#[derive(Clone, Debug, Default)]
pub struct SealRequests {
    state: Arc<Mutex<State>>,
    changes: Arc<Notify>,
    seen: u64,
}

#[derive(Debug, Default)]
struct State {
    /// Distinguishes requests of the same instant.
    count: u64,
    newest: Option<Instant>,
}

impl SealRequests {
    /// Asks to seal the blocks that are open now.
    pub fn request(&self) {
        let mut state = self.state.lock();
        state.count += 1;
        state.newest = Some(Instant::now());
        drop(state);

        self.changes.notify_waiters();
    }

    /// A clone that has seen all requests so far.
    #[must_use]
    pub fn subscribe(&self) -> Self {
        Self { seen: self.count(), ..self.clone() }
    }

    /// The time of the newest request.
    #[must_use]
    pub fn newest(&self) -> Option<Instant> {
        self.state.lock().newest
    }

    /// Waits for a request that this clone has not seen. Cancel-safe.
    pub async fn changed(&mut self) {
        // `notify_waiters` reaches this future from its creation on, so a request after the check is not lost.
        let notified = self.changes.notified();
        if self.count() == self.seen {
            notified.await;
        }
        self.seen = self.count();
    }

    fn count(&self) -> u64 {
        self.state.lock().count
    }
}
