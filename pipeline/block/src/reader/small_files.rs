//! Caches parts of files.
//! A new block is small, and every query on recent data reads it. Reading its parts separately would cost more requests
//! than the bytes are worth, so small files are read and cached completely. Of larger files the ranges that queries
//! read are cached, because most queries are repeated.
//! Owns: which files are small, which ranges are cached, their common limit, and reading a small file only once for
//! concurrent callers.
//! Does not own: how files are read.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use vivace_compute::ReadCosts;
use vivace_memory::{CountedCache, Governor};

use super::ReaderConfig;
use super::description_cache::count;
use super::file_source::FileSource;
use crate::metrics::CacheLabel;
use crate::{BlockError, Metrics};

const SMALL_FILES: CacheLabel = CacheLabel { cache: "small_files" };
/// Larger ranges are not cached, because a few would evict everything else.
const RANGE_BYTES_MAX: u64 = 1 << 20;
/// Overhead of an entry besides its path and bytes.
const ENTRY_BYTES: usize = 96;

/// The cache. Block files never change, so entries never become stale.
#[derive(Debug)]
pub(super) struct SmallFiles {
    /// Bytes by file and range. A small file is one range.
    parts: CountedCache<Part, Bytes>,
    /// 0 disables caching small files.
    file_bytes_max: u64,
    /// 0 disables caching ranges.
    range_bytes_max: u64,
    metrics: Metrics,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Part {
    path: Path,
    start: u64,
    end: u64,
}

impl Part {
    fn new(path: &Path, range: &Range<u64>) -> Self {
        Self { path: path.clone(), start: range.start, end: range.end }
    }
}

impl SmallFiles {
    pub(super) fn new(config: &ReaderConfig, memory: &Arc<Governor>, metrics: Metrics) -> Self {
        let cache_bytes = config.small_file_cache_bytes.as_u64();
        let parts = CountedCache::new(memory, cache_bytes, |part: &Part, bytes: &Bytes| {
            part.path.as_ref().len() + ENTRY_BYTES + bytes.len()
        });
        let within = |bytes: u64| if cache_bytes == 0 { 0 } else { bytes };
        let file_bytes_max = within(config.small_file_bytes_max.as_u64());
        Self { parts, file_bytes_max, range_bytes_max: within(RANGE_BYTES_MAX), metrics }
    }

    /// The file, if it is small; `wanted` bytes of it are needed.
    pub(super) async fn get(
        &self,
        source: &FileSource<'_>,
        wanted: u64,
    ) -> Result<Option<Bytes>, BlockError> {
        if source.file_bytes > self.file_bytes_max {
            return Ok(None);
        }
        let mut missed = false;
        let range = 0..source.file_bytes;
        let part = Part::new(source.path, &range);
        let load = async {
            missed = true;
            let mut parts = source.fetch(std::slice::from_ref(&range)).await?;
            Ok::<_, BlockError>(parts.pop().unwrap_or_default())
        };
        let file = self.parts.load(&part, load).await;
        count(&self.metrics, SMALL_FILES, missed, self.parts.bytes());
        if !missed {
            source.counters.add(ReadCosts { memory_bytes: wanted, ..ReadCosts::default() });
        }
        file.map(Some)
    }

    /// Ranges of a larger file. Missing ones are read with one request.
    pub(super) async fn ranges(
        &self,
        source: &FileSource<'_>,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>, BlockError> {
        if self.range_bytes_max == 0 {
            return source.fetch(ranges).await;
        }
        let mut parts = Vec::with_capacity(ranges.len());
        for range in ranges {
            parts.push(self.parts.get(&Part::new(source.path, range)).await);
        }
        let memory_bytes = parts.iter().flatten().map(|part| part.len() as u64).sum();
        source.counters.add(ReadCosts { memory_bytes, ..ReadCosts::default() });
        let unknown: Vec<_> = ranges.iter().zip(&parts).filter(|(_, part)| part.is_none()).collect();
        let unknown: Vec<_> = unknown.into_iter().map(|(range, _)| range.clone()).collect();
        if !unknown.is_empty() {
            let mut read = source.fetch(&unknown).await?.into_iter();
            for (part, range) in parts.iter_mut().zip(ranges).filter(|(part, _)| part.is_none()) {
                let bytes = read.next().unwrap_or_default();
                self.keep(source.path, range, &bytes).await;
                *part = Some(bytes);
            }
        }
        count(&self.metrics, SMALL_FILES, !unknown.is_empty(), self.parts.bytes());
        Ok(parts.into_iter().flatten().collect())
    }

    async fn keep(&self, path: &Path, range: &Range<u64>, bytes: &Bytes) {
        if range.end - range.start <= self.range_bytes_max {
            self.parts.insert(Part::new(path, range), bytes.clone()).await;
        }
    }
}
