//! Lists that reserve their memory before they grow.
//! Nothing is given back during a translation, so lists are used again for each span.

use std::ops::{Deref, DerefMut};

use super::fault::{Fault, Outcome};

/// Least bytes that the caller is asked for at once.
const STEP_BYTES: usize = 8 << 10;
/// Least bytes that a list allocates.
const LIST_BYTES_MIN: usize = 512;

/// What one translation has reserved and used.
pub(super) struct Account<'r> {
    reserve: &'r mut dyn FnMut(usize) -> bool,
    used: usize,
    reserved: usize,
    max: usize,
}

impl<'r> Account<'r> {
    pub(super) fn new(reserve: &'r mut dyn FnMut(usize) -> bool, max: usize) -> Self {
        Self { reserve, used: 0, reserved: 0, max }
    }

    pub(super) fn take(&mut self, bytes: usize) -> Outcome {
        self.used = self.used.saturating_add(bytes);
        if self.used > self.max {
            return Err(Fault::TooLarge { max: self.max });
        }
        if self.used > self.reserved {
            let more = (self.used - self.reserved).max(STEP_BYTES).min(self.max - self.reserved);
            if !(self.reserve)(more) {
                return Err(Fault::Memory);
            }
            self.reserved += more;
        }
        Ok(())
    }
}

/// Takes from an [`Account`]. All lists of a translation have a copy.
#[derive(Clone, Copy)]
pub(super) struct Budget<'a>(&'a dyn Fn(usize) -> Outcome);

impl<'a> Budget<'a> {
    pub(super) const fn new(take: &'a dyn Fn(usize) -> Outcome) -> Self {
        Self(take)
    }

    pub(super) fn take(self, bytes: usize) -> Outcome {
        self.0(bytes)
    }
}

/// A `Vec` that reserves memory before it grows.
pub(super) struct List<'a, T> {
    items: Vec<T>,
    budget: Budget<'a>,
}

impl<'a, T> List<'a, T> {
    pub(super) const fn new(budget: Budget<'a>) -> Self {
        Self { items: Vec::new(), budget }
    }

    pub(super) const fn budget(&self) -> Budget<'a> {
        self.budget
    }

    /// The items, with room for `more`. The caller adds no more than that.
    #[inline]
    pub(super) fn with_room(&mut self, more: usize) -> Outcome<&mut Vec<T>> {
        if self.items.capacity() - self.items.len() < more {
            self.grow(more)?;
        }
        Ok(&mut self.items)
    }

    #[cold]
    fn grow(&mut self, more: usize) -> Outcome {
        let (length, before) = (self.items.len(), self.items.capacity());
        let capacity = (length + more).max(2 * before).max(LIST_BYTES_MIN / size_of::<T>());
        self.budget.take((capacity - before) * size_of::<T>())?;
        self.items.reserve_exact(capacity - length);
        Ok(())
    }

    #[inline]
    pub(super) fn push(&mut self, item: T) -> Outcome {
        self.with_room(1)?.push(item);
        Ok(())
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.items.truncate(length);
    }

    pub(super) fn clear(&mut self) {
        self.items.clear();
    }
}

impl<T> Deref for List<'_, T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T> DerefMut for List<'_, T> {
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.items
    }
}
