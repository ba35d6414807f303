//! Reads stored blocks: trace lookups here, column scans in `scan`.
//! Owns: what is read of a file, and in which order: the bloom filter, the index, then only the pages of the trace.
//! Does not own: which blocks to read, how many concurrently, what happens to the rows.
//! Guarantee: a lookup returns all rows of the trace in the block, or an error.

mod block_schema;
mod config;
mod digest_ranges;
mod file_source;
mod filter;
mod index;
mod metadata_cache;
mod metered_cache;
mod page_search;
mod range_cache;
mod ranges;
mod scan;
mod trace_rows;
mod trace_runs;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_memory::Governor;
use vivace_model::TraceId;
use vivace_parquet::Fetched;
use vivace_spans::{Excerpt, lacks_services};

pub use self::config::ReaderConfig;
pub use self::file_source::ReadStats;
use self::file_source::{Counters, FileSource, blocking, caught, total_bytes};
use self::index::OpenFile;
use self::metadata_cache::MetadataCache;
use self::range_cache::RangeCache;
pub use self::ranges::merge_ranges;
use self::scan::ScanCache;
pub use self::scan::{
    BlockScan, DecodedSize, LoadedGroup, LoadedRows, PinnedGroup, READ_BYTES_MAX, worst_case_bytes,
};
use self::trace_rows::{Lookup, LookupGroup};
use crate::{BlockError, Metrics};

/// Row groups of a block that are read concurrently. Most traces are in one.
const ROW_GROUPS_AT_ONCE: usize = 2;

/// With more candidate rows, a lookup of one span reads the ids first, however small the other columns are.
const SPAN_AMONG_ROWS_MAX: usize = 32_768;

/// Reads blocks of one store. Clones share the caches.
#[derive(Clone, Debug)]
pub struct BlockReader {
    store: Arc<dyn ObjectStore>,
    config: ReaderConfig,
    metadata: Arc<MetadataCache>,
    scan_cache: Arc<ScanCache>,
    range_cache: Arc<RangeCache>,
    metrics: Metrics,
}

/// A trace's rows in one block.
#[derive(Clone, Debug, Default)]
pub struct TraceRows {
    /// The rows in block order. The batches may differ in their columns, because columns without a value are left out.
    pub batches: Vec<RecordBatch>,
    /// What the read has cost.
    pub stats: ReadStats,
    /// Whether filters and indexes ruled out the trace, so that no rows were read.
    pub skipped: bool,
    /// Further row groups that may have the trace, and were left for another call.
    pub unread: Vec<usize>,
}

/// What the filter of a block says about some traces.
#[derive(Clone, Debug)]
pub struct Probed {
    /// The row groups that may contain any of them.
    pub row_groups: Vec<usize>,
    /// What the read has cost.
    pub stats: ReadStats,
}

impl BlockReader {
    /// A reader with empty caches, which are limited only by their settings.
    #[must_use]
    pub fn new(store: Arc<dyn ObjectStore>, config: ReaderConfig, metrics: Metrics) -> Self {
        Self::with_memory(store, config, &Governor::unlimited(), metrics)
    }

    /// As [`Self::new`], with caches that count as memory of the process and shrink when it runs out.
    #[must_use]
    pub fn with_memory(
        store: Arc<dyn ObjectStore>,
        config: ReaderConfig,
        memory: &Arc<Governor>,
        metrics: Metrics,
    ) -> Self {
        let metadata = Arc::new(MetadataCache::new(&config, memory, &metrics));
        let scan_cache = Arc::new(ScanCache::new(&config, memory, &metrics));
        let range_cache = Arc::new(RangeCache::new(&config, memory, &metrics));
        Self { store, config, metadata, scan_cache, range_cache, metrics }
    }

    /// The rows of a trace in the block at `path`. `file_bytes` is the size of its file.
    ///
    /// # Errors
    /// [`BlockError::Missing`], [`BlockError::Corrupt`], [`BlockError::TooNew`], or [`BlockError::Read`] when the store
    /// fails.
    pub fn trace<'a>(
        &'a self,
        path: &'a Path,
        file_bytes: u64,
        id: &'a TraceId,
    ) -> BoxFuture<'a, Result<TraceRows, BlockError>> {
        Box::pin(async move { self.excerpt(path, file_bytes, id, Excerpt::Full, None).await })
    }

    /// As [`Self::trace`], with only the rows and columns that an excerpt needs. If the caller knows
    /// which `row_groups` may have the trace, the Bloom filters are not read.
    ///
    /// # Errors
    /// As for [`Self::trace`].
    pub async fn excerpt(
        &self,
        path: &Path,
        file_bytes: u64,
        id: &TraceId,
        excerpt: Excerpt,
        row_groups: Option<Vec<usize>>,
    ) -> Result<TraceRows, BlockError> {
        self.first_of_excerpt(path, file_bytes, id, excerpt, row_groups, usize::MAX).await
    }

    /// As [`Self::excerpt`], but reads at most `row_groups_max` row groups: a trace may be larger than the memory.
    ///
    /// # Errors
    /// As for [`Self::trace`].
    pub async fn first_of_excerpt(
        &self,
        path: &Path,
        file_bytes: u64,
        id: &TraceId,
        excerpt: Excerpt,
        row_groups: Option<Vec<usize>>,
        row_groups_max: usize,
    ) -> Result<TraceRows, BlockError> {
        let counters = Counters::default();
        let source = self.source(path, file_bytes, &counters);

        let mut file = None;
        let mut row_groups = match row_groups {
            Some(known) => known,
            None => {
                let filter = self.metadata.filter(&source, &mut file).await?;
                filter.candidates(&source, &[*id.as_bytes()]).await?
            }
        };
        let unread = row_groups.split_off(row_groups_max.min(row_groups.len()));

        let batches = self.find(&source, file, Lookup::new(*id, excerpt), row_groups).await?;
        let counter = if batches.is_some() { &self.metrics.searched } else { &self.metrics.skipped };
        counter.inc();
        Ok(TraceRows {
            skipped: batches.is_none() && unread.is_empty(),
            unread,
            batches: batches.unwrap_or_default(),
            stats: counters.stats(),
        })
    }

    /// Probes the Bloom filters of a block for traces, and reads nothing else. `ids` ascend.
    ///
    /// # Errors
    /// As for [`Self::trace`].
    pub async fn probe(&self, path: &Path, file_bytes: u64, ids: &[[u8; 16]]) -> Result<Probed, BlockError> {
        let counters = Counters::default();
        let source = self.source(path, file_bytes, &counters);
        let filter = self.metadata.filter(&source, &mut None).await?;
        Ok(Probed { row_groups: filter.candidates(&source, ids).await?, stats: counters.stats() })
    }

    /// Whether the Bloom filters of a block are cached, so that [`Self::probe`] reads nothing.
    pub async fn has_filters(&self, path: &Path) -> bool {
        self.metadata.has_filter(path).await
    }

    /// Opens the block at `path` for scanning. `file_bytes` is the size of its file.
    ///
    /// # Errors
    /// As for [`Self::trace`].
    pub fn open<'a>(
        &'a self,
        path: &'a Path,
        file_bytes: u64,
    ) -> BoxFuture<'a, Result<BlockScan, BlockError>> {
        Box::pin(async move { BlockScan::open(self, path, file_bytes).await })
    }

    /// As [`Self::open`], but reads the whole file with one request. The scan keeps it in memory.
    ///
    /// # Errors
    /// As for [`Self::trace`].
    pub async fn open_in_memory(&self, path: &Path, file_bytes: u64) -> Result<BlockScan, BlockError> {
        let file = self.source(path, file_bytes, &Counters::default()).range(0..file_bytes).await?;
        let store = Arc::new(InMemory::new());
        store.put(path, file.into()).await.expect("an unconditional put into memory succeeds");
        self.with_store(store).open(path, file_bytes).await
    }

    /// The store that it reads.
    #[must_use]
    pub const fn store(&self) -> &Arc<dyn ObjectStore> {
        &self.store
    }

    /// A reader of another store, with the same caches. So a path must not name different files in both.
    #[must_use]
    pub fn with_store(&self, store: Arc<dyn ObjectStore>) -> Self {
        Self { store, ..self.clone() }
    }

    fn source<'a>(&'a self, path: &'a Path, file_bytes: u64, counters: &'a Counters) -> FileSource<'a> {
        let Self { store, range_cache: cache, metrics, .. } = self;
        FileSource { store, path, file_bytes, cache, metrics, counters }
    }

    /// None if no rows had to be read.
    async fn find(
        &self,
        source: &FileSource<'_>,
        file: Option<OpenFile>,
        lookup: Lookup,
        row_groups: Vec<usize>,
    ) -> Result<Option<Vec<RecordBatch>>, BlockError> {
        if row_groups.is_empty() {
            return Ok(None);
        }
        let file = match file {
            Some(file) => file,
            None => self.metadata.open(source).await?,
        };
        let reads = row_groups.into_iter().map(|number| self.read(source, &file, number, lookup));
        let found: Vec<_> = stream::iter(reads).buffered(ROW_GROUPS_AT_ONCE).try_collect().await?;
        Ok(found.into_iter().flatten().reduce(|all, more| [all, more].concat()))
    }

    /// None if no page of the row group may have the trace.
    async fn read(
        &self,
        source: &FileSource<'_>,
        file: &OpenFile,
        number: usize,
        lookup: Lookup,
    ) -> Result<Option<Vec<RecordBatch>>, BlockError> {
        let neighbours = self.metadata.row_group(source, file, number).await?;
        let row_group = file.index.row_group(&neighbours, number);
        let row_group = row_group.ok_or_else(|| source.corrupt(format!("it has no row group {number}")))?;
        let (index, metrics) = (Arc::clone(&file.index), self.metrics.clone());
        let group = LookupGroup { index, row_group: Arc::new(row_group), lookup, metrics };
        let candidates = caught(source.path, || group.candidates())?;
        if candidates.is_empty() {
            return Ok(None);
        }
        let batches = self.read_leaves(source, group.clone(), candidates.clone()).await?;
        if lookup.excerpt == Excerpt::Outline && batches.iter().any(lacks_services) {
            drop(batches);
            let group = LookupGroup { lookup: Lookup { resource_overflow: true, ..lookup }, ..group };
            return self.read_leaves(source, group, candidates).await.map(Some);
        }
        Ok(Some(batches))
    }

    async fn read_leaves(
        &self,
        source: &FileSource<'_>,
        group: LookupGroup,
        candidates: Vec<Range<usize>>,
    ) -> Result<Vec<RecordBatch>, BlockError> {
        let all = caught(source.path, || group.ranges(|leaf| group.reads(leaf), &candidates))?;
        let one_of_many = matches!(group.lookup.excerpt, Excerpt::Span(_))
            && candidates.iter().map(Range::len).sum::<usize>() > SPAN_AMONG_ROWS_MAX;
        if !one_of_many && total_bytes(&all) <= self.config.lookup_read_bytes_max.as_u64() {
            let fetched = Arc::new(source.sparse_ranges(all).await?);
            let bytes = fetched.bytes();
            return blocking(source, bytes, move || {
                group.rows(&fetched, &group.find(&fetched, &candidates)?)
            })
            .await;
        }
        let ids = caught(source.path, || group.ranges(|leaf| group.finds_by(leaf), &candidates))?;
        let ids = Arc::new(source.ranges(ids).await?);
        let (finder, fetched) = (group.clone(), Arc::clone(&ids));
        let rows = blocking(source, ids.bytes(), move || finder.find(&fetched, &candidates)).await?;
        let rest =
            caught(source.path, || group.ranges(|leaf| group.reads(leaf) && !group.finds_by(leaf), &rows))?;
        let mut fetched = source.ranges(rest).await?;
        fetched.merge(Fetched::clone(&ids));
        blocking(source, fetched.bytes(), move || group.rows(&Arc::new(fetched), &rows)).await
    }
}
