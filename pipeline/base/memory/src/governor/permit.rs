//! A memory reservation, returned when the permit is dropped.

use std::sync::Arc;

use crate::{Governor, MemoryExhausted, Part};

/// The number of the query that a reservation belongs to; none for other work.
pub(crate) type Owner = Option<u64>;

/// Reserved memory of one part.
#[derive(Debug)]
pub struct Permit {
    governor: Arc<Governor>,
    part: Part,
    bytes: usize,
    owner: Owner,
}

impl Permit {
    /// Wraps bytes that were already taken.
    pub(super) const fn new(governor: Arc<Governor>, part: Part, bytes: usize, owner: Owner) -> Self {
        Self { governor, part, bytes, owner }
    }

    /// Reserved bytes.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part that it belongs to.
    #[must_use]
    pub const fn part(&self) -> Part {
        self.part
    }

    /// Reserves more memory without waiting. Goes before waiting reservations, because a step that continues returns
    /// its memory soonest.
    ///
    /// # Errors
    /// [`MemoryExhausted`] says what to do. The permit is unchanged.
    pub fn grow(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        let taken = self.governor.take_or_shrink(self.part, bytes, None, self.owner);
        if let Err(fit) = taken {
            // What the permit has already counts, too: a retry would need it again.
            let refusal = self.governor.refuse(self.part, bytes, fit, self.owner);
            let never = refusal.never || self.governor.is_never(self.part, self.bytes.saturating_add(bytes));
            return Err(MemoryExhausted { never, ..refusal });
        }

        self.bytes += bytes;
        Ok(())
    }

    /// Shrinks the permit to at most `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        let surplus = self.bytes.saturating_sub(bytes);
        self.bytes -= surplus;
        self.governor.release(self.part, surplus, self.owner);
    }

    /// Resizes the permit to `bytes`.
    ///
    /// # Errors
    /// [`MemoryExhausted`] says what to do. The permit is unchanged.
    pub fn resize(&mut self, bytes: usize) -> Result<(), MemoryExhausted> {
        if bytes > self.bytes {
            return self.grow(bytes - self.bytes);
        }
        self.shrink_to(bytes);
        Ok(())
    }

    /// Replaces an estimate by the measured use, even if that exceeds the budget. Then nothing is granted until use is
    /// below the budget again.
    pub fn force_resize(&mut self, bytes: usize) {
        if bytes > self.bytes {
            self.governor.take_measured(self.part, bytes - self.bytes, self.owner);
            self.bytes = bytes;
        }
        self.shrink_to(bytes);
    }

    /// Merges another permit of the same part into this one.
    ///
    /// # Panics
    /// If it is of another part.
    pub fn merge(&mut self, mut other: Self) {
        assert!(self.part == other.part, "merged a permit of {} into one of {}", other.part, self.part);
        self.governor.transfer(self.part, other.bytes, other.owner, self.owner);
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Splits off up to `bytes` into another permit.
    #[must_use]
    pub fn split(&mut self, bytes: usize) -> Self {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        Self::new(Arc::clone(&self.governor), self.part, bytes, self.owner)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}
