//! Caches parts of files.
//! A new block is small, and every query on recent data reads it. Reading its parts separately would cost more requests
//! than the bytes are worth, so small files are read and cached completely. Of larger files the ranges that queries
//! read are cached, because most queries are repeated.
//! Owns: which files are small, which ranges are cached, and their common limit.
//! Does not own: how files are read.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use vivace_memory::{CountedCache, Governor};

use super::ReaderConfig;
use super::metered_cache::MeteredCache;
use crate::Metrics;

/// Larger ranges are not cached, because a few would evict everything else.
const RANGE_BYTES_MAX: u64 = 1 << 20;
/// Overhead of an entry besides its path and bytes.
const ENTRY_BYTES: usize = 96;

/// The cache and its limits.
#[derive(Debug)]
pub(super) struct RangeCache {
    /// Bytes by file and range. A small file is one range.
    pub(super) parts: MeteredCache<(Path, Range<u64>), Bytes>,
    /// 0 disables caching small files.
    pub(super) file_bytes_max: u64,
    /// 0 disables caching ranges.
    pub(super) range_bytes_max: u64,
}

impl RangeCache {
    pub(super) fn new(config: &ReaderConfig, memory: &Arc<Governor>, metrics: &Metrics) -> Self {
        let cache_bytes = config.small_file_cache_bytes.as_u64();
        let parts = CountedCache::new(memory, cache_bytes, |(path, _): &(Path, _), bytes: &Bytes| {
            path.as_ref().len() + ENTRY_BYTES + bytes.len()
        });
        let within = |bytes: u64| if cache_bytes == 0 { 0 } else { bytes };
        let file_bytes_max = within(config.small_file_bytes_max.as_u64());
        let parts = MeteredCache::new("small_files", parts, metrics);
        Self { parts, file_bytes_max, range_bytes_max: within(RANGE_BYTES_MAX) }
    }
}
