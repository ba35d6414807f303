//! Reads ranges of a file in object storage.
//! Owns: combining ranges into requests, using the range cache, counting requests, and mapping the store's errors.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use vivace_compute::ReadCosts;
use vivace_model::WorkBudget;
use vivace_parquet::Fetched;

use super::range_cache::RangeCache;
use crate::{BlockError, Metrics};

/// Ranges with smaller gaps share a call of the store. That of a bucket decides which gaps are worth another request.
const GAP_BYTES_MAX: u64 = 1 << 20;
/// A lookup needs a page of each column, so most bytes between its ranges are gaps. It skips some of this size.
const SPARSE_GAP_BYTES_MIN: u64 = 48 << 10;
/// Maximum sum of the gaps of one request: they take memory until it is answered.
const GAPS_BYTES_MAX: u64 = 4 << 20;
/// Approximate compression ratio of a file.
const COMPRESSION: usize = 4;
/// Concurrent requests for one file.
const REQUESTS_MAX: usize = 8;
/// The reason in the error of a file on which the Parquet library panicked.
pub(super) const PANICKED: &str = "decoding it panicked";

/// A file to read ranges of.
#[derive(Debug)]
pub(super) struct FileSource<'a> {
    pub(super) store: &'a Arc<dyn ObjectStore>,
    pub(super) path: &'a Path,
    pub(super) file_bytes: u64,
    pub(super) cache: &'a RangeCache,
    pub(super) metrics: &'a Metrics,
    pub(super) counters: &'a Counters,
}

/// What reading a file has cost.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadStats {
    /// Bytes that were not in memory, including filters and indexes.
    pub bytes: u64,
    /// Requests to the store, and where bytes came from.
    pub costs: ReadCosts,
    /// Processor time for decoding.
    pub cpu: Duration,
}

/// Adds up the [`ReadStats`] of a file.
#[derive(Debug)]
pub(super) struct Counters {
    stats: Mutex<ReadStats>,
    /// Charged with the time for decoding.
    cpu: WorkBudget,
}

impl Default for Counters {
    fn default() -> Self {
        Self { stats: Mutex::default(), cpu: WorkBudget::unlimited() }
    }
}

impl Counters {
    pub(super) fn stats(&self) -> ReadStats {
        ReadStats { cpu: self.cpu.used(), ..*self.stats.lock() }
    }

    fn add(&self, bytes: u64, costs: ReadCosts) {
        let mut stats = self.stats.lock();
        stats.bytes += bytes;
        stats.costs += costs;
    }
}

impl FileSource<'_> {
    pub(super) fn corrupt(&self, reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> BlockError {
        BlockError::corrupt(self.path, reason)
    }

    /// Reads one range. The result does not share memory with others.
    pub(super) async fn range(&self, range: Range<u64>) -> Result<Bytes, BlockError> {
        match self.small_file(std::slice::from_ref(&range)).await? {
            Some(file) => Ok(slice(&file, &range)),
            None => Ok(self.fetch(&[range]).await?.pop().unwrap_or_default()),
        }
    }

    /// Reads all ranges, with one request for neighbours.
    pub(super) async fn ranges(&self, ranges: Vec<Range<u64>>) -> Result<Fetched, BlockError> {
        self.clusters(clusters(ranges)).await
    }

    /// As [`Self::ranges`], but skips the largest gaps, as far as that adds no round trip.
    pub(super) async fn sparse_ranges(&self, ranges: Vec<Range<u64>>) -> Result<Fetched, BlockError> {
        self.clusters(split_at_gaps(clusters(ranges))).await
    }

    async fn clusters(&self, clusters: Vec<Vec<Range<u64>>>) -> Result<Fetched, BlockError> {
        let requests = stream::iter(clusters).map(|cluster| self.cluster(cluster));
        let parts: Vec<_> = requests.buffer_unordered(REQUESTS_MAX).try_collect().await?;
        Ok(Fetched::new(self.file_bytes, parts.into_iter().flatten().collect()))
    }

    /// As [`Self::ranges`], but not even a small file is read completely.
    pub(super) async fn only_ranges(&self, ranges: Vec<Range<u64>>) -> Result<Fetched, BlockError> {
        let requests = stream::iter(clusters(ranges)).map(|cluster| async move {
            let parts = self.cached_ranges(&cluster).await?;
            Ok::<Vec<_>, BlockError>(cluster.iter().map(|range| range.start).zip(parts).collect())
        });
        Ok(Fetched::new(self.file_bytes, requests.buffer_unordered(REQUESTS_MAX).try_concat().await?))
    }

    /// As [`Self::ranges`], for bytes that have a cache of their own. They are not cached here, and share no memory
    /// with other bytes. Those that `known` has are not read again.
    pub(super) async fn uncached_ranges(
        &self,
        ranges: Vec<Range<u64>>,
        known: &Fetched,
    ) -> Result<Fetched, BlockError> {
        let (in_memory, missing): (Vec<_>, Vec<_>) =
            ranges.into_iter().partition(|range| known.get(range.clone()).is_some());
        let requests = stream::iter(clusters(missing)).map(|cluster| self.uncached_cluster(cluster));
        let parts: Vec<_> = requests.buffer_unordered(REQUESTS_MAX).try_collect().await?;
        let copy = |range: Range<u64>| Some((range.start, Bytes::copy_from_slice(&known.get(range)?)));
        let in_memory = clusters(in_memory).into_iter().flatten().filter_map(copy);
        Ok(Fetched::new(self.file_bytes, parts.into_iter().flatten().chain(in_memory).collect()))
    }

    async fn uncached_cluster(&self, ranges: Vec<Range<u64>>) -> Result<Vec<(u64, Bytes)>, BlockError> {
        let parts = match self.small_file(&ranges).await? {
            Some(file) => ranges.iter().map(|range| Bytes::copy_from_slice(&slice(&file, range))).collect(),
            None => self.fetch(&ranges).await?,
        };
        Ok(ranges.iter().map(|range| range.start).zip(parts).collect())
    }

    /// Checks the ranges, and returns the file if it is small.
    async fn small_file(&self, ranges: &[Range<u64>]) -> Result<Option<Bytes>, BlockError> {
        if ranges.iter().any(|range| range.start > range.end || range.end > self.file_bytes) {
            return Err(self.corrupt("it refers to bytes beyond its end"));
        }
        if self.file_bytes > self.cache.file_bytes_max {
            return Ok(None);
        }
        self.shared_range(0..self.file_bytes, total_bytes(ranges)).await.map(Some)
    }

    /// Reads a range once for all concurrent callers, and caches it. This caller uses `used_bytes` of it.
    pub(super) async fn shared_range(&self, range: Range<u64>, used_bytes: u64) -> Result<Bytes, BlockError> {
        let (key, mut memory_bytes) = ((self.path.clone(), range), used_bytes);
        let load = async {
            memory_bytes = 0;
            Ok(self.fetch(std::slice::from_ref(&key.1)).await?.pop().unwrap_or_default())
        };
        let bytes = self.cache.parts.load(&key, pin!(load)).await;
        self.counters.add(0, ReadCosts { memory_bytes, ..ReadCosts::default() });
        bytes
    }

    /// Ranges of a larger file. Those that are not cached are read with one request.
    async fn cached_ranges(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, BlockError> {
        if self.cache.range_bytes_max == 0 {
            return self.fetch(ranges).await;
        }
        let (cache, key) = (&self.cache.parts, |range: &Range<u64>| (self.path.clone(), range.clone()));
        let (mut parts, mut missing) = (Vec::with_capacity(ranges.len()), Vec::new());
        for range in ranges {
            let part = cache.entries.get(&key(range)).await;
            missing.extend(part.is_none().then(|| range.clone()));
            parts.push(part);
        }
        let memory_bytes = total_bytes(ranges) - total_bytes(&missing);
        self.counters.add(0, ReadCosts { memory_bytes, ..ReadCosts::default() });
        if !missing.is_empty() {
            let mut read = self.fetch(&missing).await?.into_iter();
            for (part, range) in parts.iter_mut().zip(ranges).filter(|(part, _)| part.is_none()) {
                let bytes = part.insert(read.next().unwrap_or_default());
                if range.end - range.start <= self.cache.range_bytes_max {
                    cache.entries.insert(key(range), bytes.clone()).await;
                }
            }
        }
        cache.count(!missing.is_empty());
        Ok(parts.into_iter().flatten().collect())
    }

    async fn cluster(&self, ranges: Vec<Range<u64>>) -> Result<Vec<(u64, Bytes)>, BlockError> {
        let parts = match self.small_file(&ranges).await? {
            Some(file) => ranges.iter().map(|range| slice(&file, range)).collect(),
            None => self.cached_ranges(&ranges).await?,
        };
        Ok(ranges.iter().map(|range| range.start).zip(parts).collect())
    }

    /// Reads ranges of the file from the store in one request. Each result has memory of its own. A reader asks the
    /// store for bytes nowhere else, so a cache of ranges is a decorator of its store (`vivace_storage`).
    async fn fetch(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, BlockError> {
        let (read, costs) = ReadCosts::of(self.store.get_ranges(self.path, ranges)).await;
        let bytes = read.iter().flatten().map(|part| part.len() as u64).sum();
        // A store without a cache reports no costs: it made exactly one request.
        let costs = costs.unwrap_or_else(|| ReadCosts::of_request(bytes));
        self.metrics.reads.inc_by(costs.store_requests);
        self.metrics.read_bytes.inc_by(costs.store_bytes);
        self.counters.add(bytes, costs);
        let parts = match read {
            Ok(parts) => parts,
            Err(error) => return Err(self.explain(error).await),
        };
        if ranges.iter().zip(&parts).any(|(range, part)| part.len() as u64 != range.end - range.start) {
            return Err(self.corrupt("it is shorter than it should be"));
        }
        // Copy parts that are slices of one response, which would otherwise stay in memory with all its gaps.
        Ok(parts.into_iter().map(|part| Vec::from(part).into_boxed_slice().into()).collect())
    }

    /// Stores report ranges beyond the end of a file differently, so check the size of the file.
    async fn explain(&self, error: object_store::Error) -> BlockError {
        if matches!(error, object_store::Error::NotFound { .. }) {
            return BlockError::Missing { path: self.path.clone() };
        }
        match self.store.head(self.path).await {
            Ok(found) if found.size < self.file_bytes => {
                self.corrupt(format!("it has {} bytes instead of {}", found.size, self.file_bytes))
            }
            _ => BlockError::Read { path: self.path.clone(), source: Arc::new(error) },
        }
    }
}

fn slice(file: &Bytes, range: &Range<u64>) -> Bytes {
    file.slice(range.start as usize..range.end as usize)
}

/// Runs work on the bytes of a file. Damaged bytes may cause a panic in the Parquet library, which becomes an error.
pub(super) fn caught<T>(
    path: &Path,
    work: impl FnOnce() -> Result<T, Box<dyn std::error::Error + Send + Sync>>,
) -> Result<T, BlockError> {
    let result = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(PANICKED.into()));
    result.map_err(|error| BlockError::corrupt(path, error))
}

/// As [`caught`], off the async threads unless the work is small, and counted as processor time of the file's job.
/// `bytes` is the approximate size of its input.
pub(super) async fn blocking<T: Send + 'static>(
    source: &FileSource<'_>,
    bytes: usize,
    work: impl FnOnce() -> Result<T, Box<dyn std::error::Error + Send + Sync>> + Send + 'static,
) -> Result<T, BlockError> {
    let (path, cpu) = (source.path.clone(), source.counters.cpu.clone());
    let metered = move || {
        let _meter = cpu.meter();
        caught(&path, work)
    };
    vivace_compute::run_over(bytes.saturating_mul(COMPRESSION), metered).await
}

/// Groups neighbouring ranges, in file order and without repetition.
fn clusters(mut ranges: Vec<Range<u64>>) -> Vec<Vec<Range<u64>>> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_unstable_by_key(|range| (range.start, range.end));
    let mut clusters: Vec<Vec<Range<u64>>> = Vec::new();
    let mut gaps = 0;
    for range in ranges {
        let Some(cluster) = clusters.last_mut() else {
            clusters.push(vec![range]);
            continue;
        };
        let end = cluster.last().map_or(0, |last| last.end);
        match cluster.last_mut() {
            Some(last) if range.start <= end => last.end = end.max(range.end),
            _ if range.start - end <= GAP_BYTES_MAX.min(GAPS_BYTES_MAX - gaps) => {
                gaps += range.start - end;
                cluster.push(range);
            }
            _ => {
                gaps = 0;
                clusters.push(vec![range]);
            }
        }
    }
    clusters
}

/// Splits clusters at their largest gaps, while all can be read concurrently.
fn split_at_gaps(mut clusters: Vec<Vec<Range<u64>>>) -> Vec<Vec<Range<u64>>> {
    while clusters.len() < REQUESTS_MAX {
        let gaps = clusters.iter().enumerate().flat_map(|(number, ranges)| {
            (1..ranges.len()).map(move |at| (ranges[at].start - ranges[at - 1].end, number, at))
        });
        let Some((SPARSE_GAP_BYTES_MIN.., number, at)) = gaps.max() else { break };
        let rest = clusters[number].split_off(at);
        clusters.insert(number + 1, rest);
    }
    clusters
}

pub(super) fn total_bytes(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|range| range.end - range.start).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lookup_skips_its_largest_gaps() {
        let sizes = |count: u64| {
            let ranges = (0..count).map(|number| number * number * 10_000).map(|at| at..at + 1);
            Vec::from_iter(split_at_gaps(clusters(ranges.collect())).iter().map(Vec::len))
        };
        assert_eq!(sizes(4), [3, 1]);
        assert_eq!(sizes(12), [5, 1, 1, 1, 1, 1, 1, 1]);
    }

    #[test]
    fn neighbours_are_read_together() {
        assert!(clusters(Vec::new()).is_empty());
        let far = GAP_BYTES_MAX + 31;
        let ranges = vec![far..far + 5, 20..30, 0..10, 10..12, 22..25, 25..28, 7..7];
        let clusters = clusters(ranges);
        assert_eq!(clusters.concat(), [0..12, 20..30, far..far + 5]);
        assert_eq!(clusters.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
        let distant = (0..11).map(|number| number << 20..(number << 20) + 1);
        let clusters = super::clusters(distant.collect());
        assert_eq!(clusters.iter().map(Vec::len).collect::<Vec<_>>(), [5, 5, 1], "gaps take memory");
    }
}
