//! Scans the columns of a stored block, one row group at a time.
//! Owns: what is read of a row group for a projection or condition, and in how many requests.
//! Does not own: what a search means, which row groups are read, and their order.
//! Guarantee: a batch has exactly the selected rows; a row group is ruled out only if none of its rows can match.

mod check_bounds;
mod check_unread;
mod column_decoder;
mod column_filter;
mod condition;
mod decoded_size;
mod elements;
mod encoded;
mod group;
mod harmless_damage;
mod large_values;
mod list_memory;
mod loaded_row_group;
mod page_bounds;
mod pinned;
mod projection;
mod scan_cache;
mod stored_row_group;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{Field, Fields};
use futures::future::BoxFuture;
use object_store::path::Path;
use parking_lot::Mutex;
use vivace_compute::ANY_SIZE;
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_model::reach::Extent;
use vivace_model::scan::{Condition, Projection, TraceRuns};
use vivace_model::schema::{AttributeScope, DURATION_NANOS, NESTED_SET_PARENT, ROOT_SPAN_NAME, START_TIME};
use vivace_model::{TraceId, UnixNanos};
use vivace_parquet::Fetched;
use vivace_spans::{any_folded, extents_by, trace_extents, unfolded};

pub use self::decoded_size::{DecodedSize, READ_BYTES_MAX, worst_case_bytes};
use self::elements::{Unneeded, lacks_large};
use self::group::{Group, LastUsed};
pub use self::loaded_row_group::{LoadedGroup, LoadedRows};
pub use self::pinned::PinnedGroup;
pub(super) use self::scan_cache::ScanCache;
use super::BlockReader;
use super::file_source::{Counters, FileSource, ReadStats, blocking, caught};
use super::filter::BlockFilter;
use super::index::OpenFile;
use crate::{BlockError, file_metadata};

/// If no span of a row group takes longer, extents assume the duration of its longest span, and durations are not read.
const SHORT_SPAN_MAX: Duration = Duration::from_secs(30);

/// A block that is opened for scanning. Cheap to clone; clones share their counters.
#[derive(Clone, Debug)]
pub struct BlockScan {
    block: Arc<Block>,
}

/// An open block: its index, and access to its file.
#[derive(Debug)]
struct Block {
    reader: BlockReader,
    path: Path,
    file_bytes: u64,
    counters: Counters,
    file: OpenFile,
    last_used: Mutex<LastUsed>,
}

impl BlockScan {
    pub(super) async fn open(reader: &BlockReader, path: &Path, file_bytes: u64) -> Result<Self, BlockError> {
        let counters = Counters::default();
        let source = reader.source(path, file_bytes, &counters);
        let file = reader.metadata.open(&source).await?;
        if file.index.entries.iter().all(|entry| file.tail.get(entry.filter.clone()).is_some()) {
            // Cache the Bloom filters now, while the end of the file is in memory.
            reader.metadata.filter(&source, &mut Some(file.clone())).await?;
        }
        let (reader, path, last_used) = (reader.clone(), path.clone(), Mutex::default());
        Ok(Self { block: Arc::new(Block { reader, path, file_bytes, counters, file, last_used }) })
    }

    /// Number of row groups; they are numbered from 0.
    #[must_use]
    pub fn row_groups(&self) -> usize {
        self.block.file.index.entries.len()
    }

    /// Rows of a row group.
    ///
    /// # Panics
    /// If there is no such row group. This applies to all methods that take one.
    #[must_use]
    pub fn rows(&self, group: usize) -> usize {
        self.block.file.index.entries[group].rows
    }

    /// Earliest and latest start of the row group's spans; none if unknown.
    #[must_use]
    pub fn start_bounds(&self, group: usize) -> Option<(UnixNanos, UnixNanos)> {
        let (first, last) = self.block.file.index.entries[group].starts;
        // Times from 2262 on are negative here and sort wrongly.
        let time = |nanos: i64| u64::try_from(nanos).ok().map(UnixNanos);
        time(first).zip(time(last))
    }

    /// Duration of the row group's longest span; none if unknown.
    #[must_use]
    pub fn longest(&self, group: usize) -> Option<Duration> {
        let nanos = self.block.file.index.entries[group].longest;
        (nanos < i64::MAX).then(|| Duration::from_nanos(nanos.max(0).cast_unsigned()))
    }

    /// Path of the block's file.
    pub fn path(&self) -> &Path {
        &self.block.path
    }

    /// The attribute columns, with the number of rows that have a value.
    pub async fn promoted(&self) -> Result<Vec<(Field, u64)>, BlockError> {
        let mut promoted: Vec<_> = self.block.attributes().map(|(column, ..)| (column, 0_u64)).collect();
        for number in 0..self.row_groups() {
            let group = Group::load(&self.block, number).await?;
            for (column, rows) in &mut promoted {
                let chunk = group.checked(|| Ok(group.index.chunk(self.block.leaves(*column).start)?))?;
                *rows += (self.rows(number) as u64).saturating_sub(chunk.nulls.unwrap_or(0));
            }
        }
        Ok(promoted
            .into_iter()
            .map(|(column, rows)| (self.block.fields()[column].as_ref().clone(), rows))
            .collect())
    }

    /// The description and statistics in the file's metadata.
    ///
    /// # Errors
    /// [`BlockError::Corrupt`] if they are incomplete.
    pub fn describe(&self) -> Result<(BlockDescription, BlockStats), BlockError> {
        file_metadata::parse(&self.block.file.index.key_values)
            .map_err(|reason| BlockError::corrupt(&self.block.path, reason))
    }

    /// Whether the row groups are slices of time. In versions 1 and 2 of the format, they are ranges of trace ids.
    #[must_use]
    pub fn has_time_slices(&self) -> bool {
        self.block.file.index.version >= 3
    }

    /// Whether all of the file has checksums. Metadata and page headers have none in files of 0.5 and earlier, and in
    /// files with copies of their row groups.
    #[must_use]
    pub fn has_checksums(&self) -> bool {
        self.block.file.index.checksums.exist()
    }

    /// What reading has cost so far.
    #[must_use]
    pub fn stats(&self) -> ReadStats {
        self.block.counters.stats()
    }

    /// The row groups that may contain a trace, by bloom filters and bounds of trace ids.
    ///
    /// # Errors
    /// See [`BlockReader::trace`]. This applies to all methods that read.
    pub async fn may_contain(&self, id: &TraceId) -> Result<Vec<usize>, BlockError> {
        self.block.filter().await?.candidates(&self.block.source(), &[*id.as_bytes()]).await
    }

    /// One of the row group's traces that a lookup would miss. Filters and bounds of older files have no checksum.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn missed_trace(
        &self,
        group: usize,
        runs: &Arc<TraceRuns>,
    ) -> Result<Option<TraceId>, BlockError> {
        let (source, file, runs) = (self.block.source(), &self.block.file, Arc::clone(runs));
        let filter = BlockFilter::load(&source, file, &file.index.entries[group..=group]).await?;
        let missed = move || Ok(runs.ids().iter().find(|id| filter.may_have(&[**id]).is_empty()).copied());
        Ok(blocking(&source, ANY_SIZE, missed).await?.map(TraceId::from_bytes))
    }

    /// Whether a row of the row group may match the condition. False only if it is certain.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub fn may_match<'a>(
        &'a self,
        group: usize,
        condition: &'a Condition,
    ) -> BoxFuture<'a, Result<bool, BlockError>> {
        Box::pin(async move {
            Ok(self.candidate_rows(group, condition).await?.is_none_or(|rows| !rows.is_empty()))
        })
    }

    /// Ascending ranges that include all rows that match the condition; none if any row may.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn candidate_rows(
        &self,
        group: usize,
        condition: &Condition,
    ) -> Result<Option<Vec<Range<usize>>>, BlockError> {
        if matches!(condition, Condition::Always) {
            return Ok(None);
        }
        if let Some(ids) = condition.trace_ids() {
            let filter = Box::pin(self.block.filter()).await?;
            if !ids.iter().any(|id| filter.row_group_may_have(group, id)) {
                return Ok(Some(Vec::new()));
            }
        }
        let rows = condition::candidate_rows(&Group::load(&self.block, group).await?, condition).await?;
        Ok(rows.filter(|rows| rows.first() != Some(&(0..self.rows(group)))))
    }

    /// Whether the statistics of the row group show that the root of each of its traces is in the file.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn has_all_roots(&self, group: usize) -> Result<bool, BlockError> {
        let Some(column) = self.block.column(ROOT_SPAN_NAME) else { return Ok(false) };
        let group = Group::load(&self.block, group).await?;
        group.checked(|| Ok(group.index.chunk(self.block.leaves(column).start)?.nulls == Some(0)))
    }

    /// The traces of the row group and their rows in it.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub fn runs(&self, group: usize) -> BoxFuture<'_, Result<Arc<TraceRuns>, BlockError>> {
        Box::pin(async move {
            let load = async {
                let group = Group::load(&self.block, group).await?;
                let rows = group.all_rows();
                let fetched = group.fetch([self.block.file.index.trace_id_leaf], &rows).await?;
                let bytes = decoded_bytes(&fetched, &rows, 1);
                let work = move || column_decoder::runs(&group, &fetched);
                blocking(&self.block.source(), bytes, work).await.map(Arc::new)
            };
            self.block.reader.scan_cache.runs(&self.block.path, group, Box::pin(load)).await
        })
    }

    /// When the traces of the row group ran, by their numbers in [`Self::runs`]. Ends may be 30 seconds late.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn extents(&self, group: usize, runs: &Arc<TraceRuns>) -> Result<Arc<[Extent]>, BlockError> {
        let load = async {
            let longest = self.longest(group).filter(|longest| *longest <= SHORT_SPAN_MAX);
            let mut projection = Projection::default();
            projection.fixed.extend([START_TIME, NESTED_SET_PARENT]);
            projection.fixed.extend(longest.is_none().then_some(DURATION_NANOS));
            let (batch, runs) = (self.columns(group, &projection, None).await?, Arc::clone(runs));
            let work = move || {
                let extents = match longest {
                    Some(longest) => extents_by(&batch, &runs, |_| longest.as_nanos() as u64),
                    None => trace_extents(&batch, &runs),
                };
                Ok(extents?.into())
            };
            blocking(&self.block.source(), self.rows(group), work).await
        };
        self.block.reader.scan_cache.extents(&self.block.path, group, Box::pin(load)).await
    }

    /// Attribute keys of the row group, possibly repeated, each with the overflow list of its scope. Covers the
    /// projection's scopes, and events and links if the projection has them. None if only reading the rows can tell.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn attribute_names(
        &self,
        group: usize,
        projection: &Projection,
    ) -> Result<Option<Vec<(&'static str, String)>>, BlockError> {
        projection::names(&Group::load(&self.block, group).await?, projection).await
    }

    /// Approximate memory that [`Self::columns`] takes for all rows.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn columns_bytes(&self, group: usize, projection: &Projection) -> Result<usize, BlockError> {
        let group = Group::load(&self.block, group).await?;
        group.checked(|| projection::bytes(&group, projection, projection::VALUE_BYTES))
    }

    /// The memory that [`Self::columns`] certainly takes for the items of lists in all rows; 0 if that is little.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub fn item_bytes<'a>(
        &'a self,
        group: usize,
        projection: &'a Projection,
    ) -> BoxFuture<'a, Result<usize, BlockError>> {
        Box::pin(async move { list_memory::bytes(&Group::load(&self.block, group).await?, projection).await })
    }

    /// Reads the projected columns of all rows, or of ascending, non-overlapping ranges, as one batch of the block's
    /// schema. Dictionaries may repeat a value.
    ///
    /// # Errors
    /// See [`Self::may_contain`]; [`BlockError::Column`] if the ranges are invalid.
    pub fn columns<'a>(
        &'a self,
        group: usize,
        projection: &'a Projection,
        rows: Option<&'a [Range<usize>]>,
    ) -> BoxFuture<'a, Result<RecordBatch, BlockError>> {
        Box::pin(async move {
            let group = Group::load(&self.block, group).await?;
            let rows = match rows {
                None => group.all_rows(),
                Some(rows) => checked(rows, group.index.rows())?,
            };
            let columns = projection::needed_columns(&group, projection, &rows).await?;
            self.batch(&group, projection, &columns, &rows).await
        })
    }

    /// Reads some of the columns that the projection needs.
    async fn batch(
        &self,
        group: &Arc<Group>,
        projection: &Projection,
        columns: &[usize],
        rows: &[Range<usize>],
    ) -> Result<RecordBatch, BlockError> {
        let Unneeded { leaves, large } = elements::unneeded(group, projection).await?;
        let left_out = [leaves.as_slice(), &large].concat();
        let keys = projection.element_keys.as_ref();
        let mut batch = self.read(group, columns, rows, left_out, keys).await?;
        if !large.is_empty() && keys.is_some_and(|keys| lacks_large(&batch, keys)) {
            drop(batch);
            batch = self.read(group, columns, rows, leaves, keys).await?;
        }
        let folded = |scope: &AttributeScope| batch.column_by_name(scope.overflow()).is_some_and(any_folded);
        if !AttributeScope::ALL.iter().any(folded) {
            return Ok(batch);
        }
        let projection = projection.clone();
        blocking(&self.block.source(), ANY_SIZE, move || Ok(unfolded(&batch, &projection)?)).await
    }

    /// Reads all columns that have a value, for these rows of the row group.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub fn all_columns(
        &self,
        group: usize,
        rows: Range<usize>,
    ) -> BoxFuture<'_, Result<RecordBatch, BlockError>> {
        Box::pin(async move {
            let columns: Vec<usize> = (0..self.block.fields().len()).collect();
            self.read(&Group::load(&self.block, group).await?, &columns, &[rows], Vec::new(), None).await
        })
    }

    /// Reads columns without the leaves `left_out`.
    async fn read(
        &self,
        group: &Arc<Group>,
        columns: &[usize],
        rows: &[Range<usize>],
        left_out: Vec<usize>,
        element_keys: Option<&BTreeSet<String>>,
    ) -> Result<RecordBatch, BlockError> {
        let leaves = columns.iter().flat_map(|&column| self.block.leaves(column));
        let leaves: Vec<usize> = leaves.filter(|leaf| !left_out.contains(leaf)).collect();
        let fetched = group.fetch(leaves, rows).await?;
        let bytes = decoded_bytes(&fetched, rows, columns.len());
        let has_columns = !columns.is_empty();
        let (group, columns, rows) = (Arc::clone(group), columns.to_vec(), rows.to_vec());
        let keys = element_keys.cloned();
        let work =
            move || column_decoder::columns(&group, &columns, &left_out, keys.as_ref(), rows, &fetched);

        // A batch without columns is not worth changing threads.
        if has_columns {
            blocking(&self.block.source(), bytes, work).await
        } else {
            caught(&self.block.path, work)
        }
    }
}

impl Block {
    fn source(&self) -> FileSource<'_> {
        self.reader.source(&self.path, self.file_bytes, &self.counters)
    }

    async fn filter(&self) -> Result<Arc<BlockFilter>, BlockError> {
        self.reader.metadata.filter(&self.source(), &mut Some(self.file.clone())).await
    }

    /// The columns, as they are in memory.
    fn fields(&self) -> &Fields {
        self.file.index.schema.fields()
    }

    /// The number of a column in the schema.
    fn column(&self, name: &str) -> Option<usize> {
        self.fields().iter().position(|field| field.name() == name)
    }

    /// The attribute columns: number, scope and key.
    fn attributes(&self) -> impl Iterator<Item = (usize, AttributeScope, &str)> {
        self.fields().iter().enumerate().filter_map(|(column, field)| {
            AttributeScope::parse_column(field.name()).map(|(scope, key)| (column, scope, key))
        })
    }

    /// The leaf columns of a column.
    fn leaves(&self, column: usize) -> Range<usize> {
        self.file.index.columns.leaves[column].clone()
    }

    fn all_leaves(&self) -> Range<usize> {
        0..self.file.index.columns.schema().num_columns()
    }

    /// The leaf column with this name in a list.
    fn member(&self, list: &str, name: &str) -> Option<usize> {
        let leaves = self.file.index.columns.schema().columns();
        self.leaves(self.column(list)?).find(|leaf| leaves[*leaf].name() == name)
    }
}

/// Approximate bytes that decoding these rows processes. Repeated values take no space in the file, but each
/// of them is decoded.
fn decoded_bytes(fetched: &Fetched, rows: &[Range<usize>], columns: usize) -> usize {
    fetched.bytes() + rows.iter().map(ExactSizeIterator::len).sum::<usize>() * columns
}

/// Checks the ranges and removes empty ones.
fn checked(rows: &[Range<usize>], total: usize) -> Result<Vec<Range<usize>>, BlockError> {
    let ascending = rows.windows(2).all(|pair| pair[0].end <= pair[1].start);
    if !ascending || rows.iter().any(|range| range.start > range.end || range.end > total) {
        return Err(BlockError::value("rows", "ranges overlap, or lie beyond the row group"));
    }
    Ok(rows.iter().filter(|range| !range.is_empty()).cloned().collect())
}
