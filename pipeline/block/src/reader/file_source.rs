//! Reads ranges of a file in object storage.
//! Owns: combining ranges into requests, counting them, and mapping the store's errors.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use vivace_compute::ReadCosts;
use vivace_model::WorkBudget;
use vivace_parquet::Fetched;

use super::small_files::SmallFiles;
use crate::{BlockError, Metrics};

/// Ranges with smaller gaps share a request: reading the gap is faster than another round trip, and requests cost
/// money. `object_store` splits requests at larger gaps.
const GAP_BYTES_MAX: u64 = 1 << 20;
/// All gaps of one request: they take memory until it is answered.
const GAPS_BYTES_MAX: u64 = 4 << 20;
/// How much larger the bytes of a file are once they are decoded, about.
const COMPRESSION: usize = 4;
/// Concurrent requests for one file.
const REQUESTS_MAX: usize = 8;
/// What is said of a file on which the Parquet library panicked.
pub(super) const PANICKED: &str = "decoding it panicked";

/// A file to read ranges of.
#[derive(Debug)]
pub(super) struct FileSource<'a> {
    pub(super) store: &'a Arc<dyn ObjectStore>,
    pub(super) path: &'a Path,
    pub(super) file_bytes: u64,
    pub(super) small_files: &'a SmallFiles,
    pub(super) metrics: &'a Metrics,
    pub(super) counters: &'a Counters,
}

/// Counts what reading a file costs its job.
#[derive(Debug)]
pub(super) struct Counters {
    /// Bytes that were not in memory.
    pub(super) bytes: AtomicU64,
    costs: Mutex<ReadCosts>,
    /// Charged with the time for decoding.
    cpu: WorkBudget,
}

impl Default for Counters {
    fn default() -> Self {
        Self { bytes: AtomicU64::new(0), costs: Mutex::default(), cpu: WorkBudget::unlimited() }
    }
}

impl Counters {
    /// Requests so far, and where bytes came from.
    pub(super) fn costs(&self) -> ReadCosts {
        *self.costs.lock()
    }

    /// Processor time for decoding so far.
    pub(super) fn cpu(&self) -> Duration {
        self.cpu.used()
    }

    pub(super) fn add(&self, costs: ReadCosts) {
        *self.costs.lock() += costs;
    }
}

impl FileSource<'_> {
    pub(super) fn corrupt(&self, reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> BlockError {
        BlockError::corrupt(self.path, reason)
    }

    /// Reads one range. The result does not share memory with others.
    pub(super) async fn range(&self, range: Range<u64>) -> Result<Bytes, BlockError> {
        self.check(&range)?;
        match self.small_files.get(self, range.end - range.start).await? {
            Some(file) => Ok(slice(&file, &range)),
            None => Ok(self.fetch(&[range]).await?.pop().unwrap_or_default()),
        }
    }

    /// Reads all ranges, with one request for neighbours.
    pub(super) async fn ranges(&self, ranges: Vec<Range<u64>>) -> Result<Fetched, BlockError> {
        let requests = stream::iter(clusters(ranges)).map(|cluster| self.cluster(cluster));
        let parts: Vec<_> = requests.buffer_unordered(REQUESTS_MAX).try_collect().await?;
        Ok(Fetched::new(self.file_bytes, parts.into_iter().flatten().collect()))
    }

    /// As [`Self::ranges`], for bytes that have a cache of their own. They are not cached here, and share no memory
    /// with other bytes. Those that `known` has are not read again.
    pub(super) async fn uncached_ranges(
        &self,
        ranges: Vec<Range<u64>>,
        known: &Fetched,
    ) -> Result<Fetched, BlockError> {
        let (near, far): (Vec<_>, Vec<_>) =
            ranges.into_iter().partition(|range| known.get(range.clone()).is_some());
        let requests = stream::iter(clusters(far)).map(|cluster| self.uncached_cluster(cluster));
        let parts: Vec<_> = requests.buffer_unordered(REQUESTS_MAX).try_collect().await?;
        let copy = |range: Range<u64>| Some((range.start, Bytes::copy_from_slice(&known.get(range)?)));
        let near = clusters(near).into_iter().flatten().filter_map(copy);
        Ok(Fetched::new(self.file_bytes, parts.into_iter().flatten().chain(near).collect()))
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
        ranges.iter().try_for_each(|range| self.check(range))?;
        self.small_files.get(self, ranges.iter().map(|range| range.end - range.start).sum()).await
    }

    async fn cluster(&self, ranges: Vec<Range<u64>>) -> Result<Vec<(u64, Bytes)>, BlockError> {
        let parts = match self.small_file(&ranges).await? {
            Some(file) => ranges.iter().map(|range| slice(&file, range)).collect(),
            None => self.small_files.ranges(self, &ranges).await?,
        };
        Ok(ranges.iter().map(|range| range.start).zip(parts).collect())
    }

    fn check(&self, range: &Range<u64>) -> Result<(), BlockError> {
        if range.start > range.end || range.end > self.file_bytes {
            return Err(self.corrupt("it refers to bytes beyond its end"));
        }
        Ok(())
    }

    /// Reads ranges of the file from the store in one request. Each result has memory of its own. A reader asks the
    /// store for bytes nowhere else, so a cache of ranges is a decorator of its store (`vivace_storage`).
    pub(super) async fn fetch(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, BlockError> {
        let (read, costs) = ReadCosts::of(self.store.get_ranges(self.path, ranges)).await;
        let bytes = read.iter().flatten().map(|part| part.len() as u64).sum();
        // A store without a cache does not count: the request was its own.
        let costs = costs.unwrap_or_else(|| ReadCosts::of_request(bytes));
        self.metrics.reads.inc_by(costs.store_requests);
        self.metrics.read_bytes.inc_by(costs.store_bytes);
        self.counters.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.counters.add(costs);
        let parts = match read {
            Ok(parts) => parts,
            Err(error) => return Err(self.explain(error).await),
        };
        if ranges.iter().zip(&parts).any(|(range, part)| part.len() as u64 != range.end - range.start) {
            return Err(self.corrupt("it is shorter than it should be"));
        }
        // They may be slices of one response, which would stay in memory with all gaps. Others are not copied.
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
pub(crate) fn caught<T>(
    path: &Path,
    work: impl FnOnce() -> Result<T, Box<dyn std::error::Error + Send + Sync>>,
) -> Result<T, BlockError> {
    let result = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err(PANICKED.into()));
    result.map_err(|error| BlockError::corrupt(path, error))
}

/// As [`caught`], off the async threads unless it is little, and counted as processor time of the file's job. `bytes`
/// is about how many of the file the work decodes.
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

#[cfg(test)]
mod tests {
    use super::*;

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
