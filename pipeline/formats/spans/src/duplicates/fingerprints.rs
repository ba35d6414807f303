//! A set of fingerprints, from which the oldest are dropped.
//! Nearly every fingerprint is new, and goes to a place that the processor has not cached. A general hash table waits
//! for memory twice then, for its tags and for the entry. Here a slot has the tag and the number of a fingerprint, and
//! the fingerprints themselves are appended to a queue. So an insertion has one cache miss, and several can be
//! prefetched.

use std::collections::VecDeque;
use std::hint::black_box;

use super::Fingerprint;

/// Minimum size of a table that is not empty.
const SLOTS_MIN: usize = 64;

/// Fingerprints in the order of their insertion.
#[derive(Debug, Default)]
pub(super) struct Fingerprints {
    queue: VecDeque<Fingerprint>,
    /// A table with linear probing. Its size is zero or a power of two, its load at most three quarters.
    slots: Vec<Slot>,
}

/// A slot of the table; all zero if it is free.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// Bits of the fingerprint.
    tag: u32,
    /// Its place in the queue, counted from 1.
    number: u32,
}

impl Fingerprints {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.queue.capacity() * size_of::<Fingerprint>() + self.slots.capacity() * size_of::<Slot>()
    }

    /// Loads the homes of the fingerprints into the processor's cache.
    pub(super) fn prefetch(&self, fingerprints: impl Iterator<Item = Fingerprint>) {
        let slots = fingerprints.filter_map(|fingerprint| self.slots.get(self.home(tag(fingerprint))));
        black_box(slots.fold(0, |all, slot| all ^ slot.tag));
    }

    pub(super) fn contains(&self, fingerprint: Fingerprint) -> bool {
        self.find(fingerprint).is_ok()
    }

    /// Adds a fingerprint; false if the set has it already.
    pub(super) fn insert(&mut self, fingerprint: Fingerprint) -> bool {
        if self.queue.len() >= self.slots.len() / 4 * 3 {
            self.rebuild(self.roomy_size(), 0);
        }
        let Err(free) = self.find(fingerprint) else { return false };
        self.queue.push_back(fingerprint);
        let number = u32::try_from(self.queue.len()).expect("memory ends long before 2^32 spans");
        self.slots[free] = Slot { tag: tag(fingerprint), number };
        true
    }

    /// Takes back an insertion, right after it. Its slot was free until then, so no other entry has passed it.
    pub(super) fn remove_newest(&mut self) {
        if let Some(Ok(slot)) = self.queue.back().map(|newest| self.find(*newest)) {
            self.slots[slot] = Slot::default();
            self.queue.pop_back();
        }
    }

    /// Drops the first `count` insertions.
    pub(super) fn drop_oldest(&mut self, count: usize) {
        self.queue.drain(..count);
        if self.queue.len() < self.queue.capacity() / 4 {
            self.queue.shrink_to(self.queue.len() * 2);
        }
        self.rebuild(self.slots.len().min(self.roomy_size()), count as u32);
    }

    /// The table size for a load of at most one half.
    fn roomy_size(&self) -> usize {
        (2 * self.queue.len()).next_power_of_two().max(SLOTS_MIN)
    }

    /// Makes a new table for the queue, which has lost its first `dropped` entries. Homes ascend with tags, so both
    /// tables are gone through from start to end.
    fn rebuild(&mut self, size: usize, dropped: u32) {
        let old = std::mem::replace(&mut self.slots, vec![Slot::default(); size]);
        for Slot { tag, number } in old.into_iter().filter(|slot| slot.number > dropped) {
            let mut at = self.home(tag);
            while self.slots[at].number != 0 {
                at = (at + 1) & (size - 1);
            }
            self.slots[at] = Slot { tag, number: number - dropped };
        }
    }

    /// The slot of a fingerprint, or else the free slot where it belongs.
    #[inline]
    fn find(&self, fingerprint: Fingerprint) -> Result<usize, usize> {
        let mut at = self.home(tag(fingerprint));
        while let Some(slot) = self.slots.get(at).filter(|slot| slot.number != 0) {
            if slot.tag == tag(fingerprint) && self.queue[slot.number as usize - 1] == fingerprint {
                return Ok(at);
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
        Err(at)
    }

    const fn home(&self, tag: u32) -> usize {
        ((tag as u64 * self.slots.len() as u64) >> u32::BITS) as usize
    }
}

/// A fingerprint is a keyed hash already.
const fn tag(Fingerprint([a, b, c, d, ..]): Fingerprint) -> u32 {
    u32::from_le_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Few tags, at both ends of the table: entries collide, and wrap around.
        #[test]
        fn it_is_a_set_that_drops_its_oldest(steps in prop::collection::vec((0_u8..20, 0_u8..4, 1_u8..60), 0..600)) {
            let (mut set, mut model) = (Fingerprints::default(), Vec::new());
            for (step, tag, rest) in steps {
                let fingerprint = Fingerprint(std::array::from_fn(|at| if at < 4 { tag * 85 } else { rest }));
                let is_new = !model.contains(&fingerprint);
                prop_assert_eq!(set.contains(fingerprint), !is_new);
                if step == 0 {
                    let count = model.len() / usize::from(rest);
                    set.drop_oldest(count);
                    model.drain(..count);
                    continue;
                }
                prop_assert_eq!(set.insert(fingerprint), is_new);
                match step {
                    _ if !is_new => {}
                    1..4 => set.remove_newest(),
                    _ => model.push(fingerprint),
                }
                let used = set.slots.iter().filter(|slot| slot.number != 0).count();
                prop_assert_eq!((set.len(), used), (model.len(), model.len()));
            }
        }
    }
}
