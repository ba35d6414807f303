//! Counts by key, for millions of keys that each come a few times.
//!
//! In one large hash table, nearly every count would miss the processor's caches. So a small table counts the latest
//! keys. When it is full, they are appended to a list as a sorted run, and the runs are merged once they have doubled.

use std::hash::Hash;

use ahash::RandomState;
use hashbrown::HashMap;

use crate::merge_equal::merge_equal;

/// The keys of the table. It then takes less than a megabyte.
const LATEST_KEYS_MAX: usize = 28_000;

/// A count for each key.
#[derive(Debug, Default)]
pub(super) struct CellCounts<Key> {
    latest: HashMap<Key, u64, RandomState>,
    /// Ascending runs. A key may be in several.
    earlier: Vec<(Key, u64)>,
    /// The length of the first run.
    merged: usize,
}

impl<Key: Copy + Ord + Hash> CellCounts<Key> {
    #[inline]
    pub(super) fn add(&mut self, key: Key, count: u64) {
        let total = self.latest.entry(key).or_default();
        *total = total.saturating_add(count);

        if self.latest.len() >= LATEST_KEYS_MAX {
            self.append_latest();
            if self.earlier.len() >= 2 * self.merged {
                self.merge_runs();
            }
        }
    }

    /// At least the number of its keys, and up to about twice that.
    pub(super) fn len(&self) -> usize {
        self.latest.len() + self.earlier.len()
    }

    /// Bytes of memory, with those that merging takes.
    pub(super) fn bytes(&self) -> usize {
        let entries = self.earlier.capacity() + self.earlier.len() / 2;
        self.latest.allocation_size() + entries * size_of::<(Key, u64)>()
    }

    /// Each key once, ascending.
    pub(super) fn into_sorted(mut self) -> Vec<(Key, u64)> {
        self.append_latest();
        self.merge_runs();
        self.earlier
    }

    fn append_latest(&mut self) {
        let start = self.earlier.len();
        if self.earlier.capacity() < start + self.latest.len() {
            self.earlier.reserve_exact(self.latest.len().max(start / 4));
        }

        self.earlier.extend(self.latest.drain());
        self.earlier[start..].sort_unstable_by_key(|(key, _)| *key);
    }

    fn merge_runs(&mut self) {
        let add =
            |(_, total): &mut (Key, u64), (_, count): &(Key, u64)| *total = total.saturating_add(*count);
        merge_equal(&mut self.earlier, |(key, _)| *key, add);
        self.merged = self.earlier.len();
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn keys_that_come_again_after_many_others_have_one_total() {
        let keys = 3 * LATEST_KEYS_MAX as u64;
        let mut counts = CellCounts::default();
        let mut expected = BTreeMap::<u64, u64>::new();

        for number in 0..10 * keys {
            let key = number * 7919 % keys;
            counts.add(key, number % 5);
            *expected.entry(key).or_default() += number % 5;
            assert!(counts.len() <= 2 * expected.len() + LATEST_KEYS_MAX);
        }

        assert_eq!(counts.into_sorted(), Vec::from_iter(expected));
    }
}
