//! The fingerprints of an open block.
//! Nearly every fingerprint is new, and goes to a place that the processor has not cached. A general hash table waits
//! for memory twice then, for its tags and for the entry. Here a slot has the tag and the number of a fingerprint, and
//! the fingerprints themselves are appended to a list. So an insertion has one cache miss, and several can be
//! prefetched.

use std::hint::black_box;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Fingerprint;

/// Minimum size of a table that is not empty.
const SLOTS_MIN: usize = 16;

/// Fingerprints in the order of their insertion.
#[derive(Debug)]
pub(super) struct OpenFingerprints {
    seed: u64,
    list: Vec<Fingerprint>,
    /// A table with linear probing. Its size is zero or a power of two, its load at most three quarters.
    slots: Vec<Slot>,
}

/// A slot of the table; all zero if it is free.
#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// A keyed hash of the fingerprint.
    tag: u32,
    /// Its place in the list, counted from 1.
    number: u32,
}

impl OpenFingerprints {
    pub(super) const fn new(seed: u64) -> Self {
        Self { seed, list: Vec::new(), slots: Vec::new() }
    }

    pub(super) const fn memory_bytes(&self) -> usize {
        self.list.capacity() * size_of::<Fingerprint>() + self.slots.capacity() * size_of::<Slot>()
    }

    /// Loads the homes of the fingerprints into the processor's cache.
    pub(super) fn prefetch(&self, fingerprints: impl Iterator<Item = Fingerprint>) {
        let slots = fingerprints.filter_map(|fingerprint| self.slots.get(self.home(self.tag(fingerprint))));
        black_box(slots.fold(0, |all, slot| all ^ slot.tag));
    }

    pub(super) fn contains(&self, fingerprint: Fingerprint) -> bool {
        self.find(fingerprint, self.tag(fingerprint)).is_ok()
    }

    /// Adds a fingerprint; false if the set has it already.
    pub(super) fn insert(&mut self, fingerprint: Fingerprint) -> bool {
        if self.list.len() >= self.slots.len() / 4 * 3 {
            self.grow();
        }

        let tag = self.tag(fingerprint);
        let Err(free) = self.find(fingerprint, tag) else { return false };
        self.list.push(fingerprint);
        let number = u32::try_from(self.list.len()).expect("memory ends long before 2^32 spans");
        self.slots[free] = Slot { tag, number };
        true
    }

    /// Takes back an insertion, right after it. Its slot was free until then, so no other entry has passed it.
    pub(super) fn remove_newest(&mut self) {
        if let Some(Ok(slot)) = self.list.last().map(|newest| self.find(*newest, self.tag(*newest))) {
            self.slots[slot] = Slot::default();
            self.list.pop();
        }
    }

    /// Empties the set, and returns its fingerprints.
    pub(super) fn take(&mut self) -> Vec<Fingerprint> {
        std::mem::replace(self, Self::new(self.seed)).list
    }

    /// Doubles the table. Homes ascend with tags, so both tables are gone through from start to end.
    fn grow(&mut self) {
        let size = (2 * self.slots.len()).max(SLOTS_MIN);
        let old = std::mem::replace(&mut self.slots, vec![Slot::default(); size]);

        for slot in old.into_iter().filter(|slot| slot.number != 0) {
            let mut at = self.home(slot.tag);
            while self.slots[at].number != 0 {
                at = (at + 1) & (size - 1);
            }
            self.slots[at] = slot;
        }
    }

    /// The slot of a fingerprint, or else the free slot where it belongs.
    #[inline]
    fn find(&self, fingerprint: Fingerprint, tag: u32) -> Result<usize, usize> {
        let mut at = self.home(tag);
        while let Some(slot) = self.slots.get(at).filter(|slot| slot.number != 0) {
            if slot.tag == tag && self.list[slot.number as usize - 1] == fingerprint {
                return Ok(at);
            }
            at = (at + 1) & (self.slots.len() - 1);
        }
        Err(at)
    }

    #[inline]
    fn tag(&self, fingerprint: Fingerprint) -> u32 {
        xxh3_64_with_seed(&fingerprint.0.to_le_bytes(), self.seed) as u32
    }

    const fn home(&self, tag: u32) -> usize {
        ((tag as u64 * self.slots.len() as u64) >> u32::BITS) as usize
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// In such small tables entries collide, and wrap around.
        #[test]
        fn it_is_a_set(seed: u64, steps in prop::collection::vec((0_u8..20, 0_u128..200), 0..600)) {
            let mut set = OpenFingerprints::new(seed);
            let mut model = Vec::new();
            for (step, number) in steps {
                let fingerprint = Fingerprint(number);
                let is_new = !model.contains(&fingerprint);
                prop_assert_eq!(set.contains(fingerprint), !is_new);
                prop_assert_eq!(set.insert(fingerprint), is_new);

                match step {
                    _ if !is_new => {}
                    0..4 => set.remove_newest(),
                    _ => model.push(fingerprint),
                }
                prop_assert_eq!(set.slots.iter().filter(|slot| slot.number != 0).count(), model.len());
            }
            prop_assert_eq!(set.take(), model);
        }
    }
}
