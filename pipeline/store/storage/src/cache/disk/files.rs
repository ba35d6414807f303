//! Which files a folder has, by the time of their last use.
//! Owns: their total size, and which to delete. Does not own: the files.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use tokio::time::Instant;

use crate::cache::UNUSED_CACHED_MAX;

/// A file takes at least a block of the file system.
const BLOCK_BYTES: u64 = 4096;
/// More files are not kept. Each takes about 100 bytes of memory.
const FILES_MAX: usize = 100_000;

/// A file expires if it is not used for this time. The rest of [`UNUSED_CACHED_MAX`] is for finding it.
const UNUSED_MAX: Duration = UNUSED_CACHED_MAX.saturating_sub(Duration::from_hours(1));

/// The files.
#[derive(Debug)]
pub(super) struct Files {
    bytes_max: u64,
    bytes: u64,
    /// Counts uses, so that later ones have higher numbers.
    uses: u64,
    files: HashMap<u128, File>,
    by_use: BTreeMap<u64, u128>,
}

#[derive(Clone, Copy, Debug)]
struct File {
    bytes: u64,
    used: u64,
    /// When it is deleted unless it is used again.
    expires: Instant,
}

impl Files {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, bytes: 0, uses: 0, files: HashMap::new(), by_use: BTreeMap::new() }
    }

    /// Size of all files on disk.
    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Notes a use. False if there is no such file.
    pub(super) fn touch(&mut self, name: u128) -> bool {
        let Some(file) = self.files.get(&name).copied() else { return false };
        self.put(name, file.bytes, Duration::ZERO);
        true
    }

    /// Adds or replaces a file. Returns the least recently used files to evict for it.
    pub(super) fn add(&mut self, name: u128, bytes: u64) -> Vec<u128> {
        self.add_unused(name, bytes, Duration::ZERO)
    }

    /// As [`Self::add`], for a file that has not been used for some time. Older files must be added first.
    pub(super) fn add_unused(&mut self, name: u128, bytes: u64, unused: Duration) -> Vec<u128> {
        self.put(name, bytes.next_multiple_of(BLOCK_BYTES), unused);
        self.evict()
    }

    /// Returns the files to delete because they were not used for too long.
    pub(super) fn expire(&mut self) -> Vec<u128> {
        let now = Instant::now();
        let expired: Vec<u128> =
            self.by_use.values().copied().take_while(|name| self.files[name].expires <= now).collect();
        expired.iter().for_each(|name| self.remove(*name));
        expired
    }

    pub(super) fn remove(&mut self, name: u128) {
        if let Some(file) = self.files.remove(&name) {
            self.by_use.remove(&file.used);
            self.bytes -= file.bytes;
        }
    }

    /// Forgets all files.
    pub(super) fn clear(&mut self) {
        self.files.clear();
        self.by_use.clear();
        self.bytes = 0;
    }

    /// The disk had no room for a file of `bytes`: from now on the folder stays that much smaller than it is. Returns
    /// the files to delete.
    pub(super) fn lower_limit(&mut self, bytes: u64) -> Vec<u128> {
        self.bytes_max = self.bytes.saturating_sub(bytes.next_multiple_of(BLOCK_BYTES));
        self.evict()
    }

    fn put(&mut self, name: u128, bytes: u64, unused: Duration) {
        self.remove(name);
        self.uses += 1;
        let expires = Instant::now() + UNUSED_MAX.saturating_sub(unused);
        self.files.insert(name, File { bytes, used: self.uses, expires });
        self.by_use.insert(self.uses, name);
        self.bytes += bytes;
    }

    fn evict(&mut self) -> Vec<u128> {
        let mut evicted = Vec::new();
        while self.bytes > self.bytes_max || self.files.len() > FILES_MAX {
            let Some((_, &oldest)) = self.by_use.first_key_value() else { break };
            self.remove(oldest);
            evicted.push(oldest);
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_not_used_for_longest_goes_first() {
        let mut files = Files::new(3 * BLOCK_BYTES);
        for name in 1..=3 {
            assert_eq!(files.add(name, 10), []);
        }
        assert!(files.touch(1));
        assert_eq!(files.add(4, BLOCK_BYTES + 1), [2, 3]);
        assert!(!files.touch(2));
        assert_eq!(files.bytes(), 3 * BLOCK_BYTES);
        assert_eq!(files.add(4, 1), [], "replaced by a smaller one");
        assert_eq!(files.bytes(), 2 * BLOCK_BYTES);
        assert_eq!(files.add(5, 4 * BLOCK_BYTES), [1, 4, 5], "too large for the folder");
        assert_eq!(files.bytes(), 0);
    }

    #[test]
    fn a_full_disk_lowers_the_limit() {
        let mut files = Files::new(100 * BLOCK_BYTES);
        (1..=5).for_each(|name| assert_eq!(files.add(name, 1), []));
        assert_eq!(files.lower_limit(BLOCK_BYTES * 2), [1, 2]);
        assert_eq!(files.add(6, 1), [3]);
        assert_eq!(files.bytes(), 3 * BLOCK_BYTES);
    }
}
