//! Reads bytes of digests, which share the caches and the counters of blocks.

use std::ops::Range;

use bytes::Bytes;
use object_store::path::Path;
use vivace_model::ReasonLabel;

use super::BlockReader;
use super::file_source::{Counters, ReadStats};
use crate::BlockError;

impl BlockReader {
    /// Reads ranges of a digest that has at least `file_bytes`, and says what that has cost.
    pub async fn digest_ranges(
        &self,
        path: &Path,
        file_bytes: u64,
        ranges: &[Range<u64>],
    ) -> (Result<Vec<Bytes>, BlockError>, ReadStats) {
        let counters = Counters::default();
        let fetched = self.source(path, file_bytes, &counters).only_ranges(ranges.to_vec()).await;
        let parts =
            fetched.map(|all| ranges.iter().map(|it| all.get(it.clone()).unwrap_or_default()).collect());
        (parts, counters.stats())
    }

    /// Reads the end of a derived file, which every query of it needs. Concurrent callers share the request, and the
    /// bytes are cached.
    pub async fn digest_footer(
        &self,
        path: &Path,
        range: Range<u64>,
    ) -> (Result<Bytes, BlockError>, ReadStats) {
        let counters = Counters::default();
        let used_bytes = range.end - range.start;
        let read = self.source(path, range.end, &counters).shared_range(range, used_bytes).await;
        (read, counters.stats())
    }

    /// Counts that blocks are read because their digest could not be.
    pub fn count_digest_fallback(&self, reason: &'static str) {
        self.metrics.digest_fallbacks.get_or_create(&ReasonLabel { reason }).inc();
    }
}
