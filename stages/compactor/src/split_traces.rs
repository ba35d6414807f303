//! Finds the retention of traces that a compaction sees only in part: those that go on in other blocks, and
//! those that it writes in parts.
//! Owns: finding their fragments, and joining them. Does not own: the classes of traces (`retention`).
//! Guarantee: all fragments in the partition's blocks count, unless the trace pauses for longer than [`PAUSE_MAX`].

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::Field;
use vivace_block::{BlockError, BlockReader, BlockScan};
use vivace_compaction::KeepTraces;
use vivace_ledger::BlockMeta;
use vivace_model::reach::Extent;
use vivace_model::scan::{Projection, TimeRange, TraceRuns, ran_during};
use vivace_model::schema::{AttributeScope, DURATION_NANOS, NESTED_SET_PARENT, START_TIME};
use vivace_model::{BlockId, UnixNanos};
use vivace_spans::slices::Size;
use vivace_spans::{assemble, trace_extents, with_all_rows};

use crate::retention::{RetentionFilter, end_of};

/// The longest time without a span that a trace may have. Each rewrite reads the trace ids of this much data.
const PAUSE_MAX: Duration = Duration::from_hours(24);

/// The rows of a trace in one row group.
#[derive(Debug)]
struct FragmentRows {
    trace: [u8; 16],
    /// An index into `SplitTraces::groups`.
    group: u32,
    rows: Range<u32>,
}

/// A row group that has fragments.
#[derive(Debug)]
struct FragmentGroup {
    scan: BlockScan,
    number: usize,
    /// Upper bounds of an average row's decoded bytes: in the columns that classes need, and in a compaction.
    classified_row_bytes: usize,
    rewritten_row_bytes: usize,
}

/// The search for the fragments of traces that a compaction may drop.
#[derive(Debug)]
pub(crate) struct SplitTraces<'a> {
    reader: &'a BlockReader,
    filter: &'a RetentionFilter,
    groups: Vec<FragmentGroup>,
    fragments: Vec<FragmentRows>,
    /// The time of all fragments, with a pause before and after it.
    window: Option<TimeRange>,
}

impl<'a> SplitTraces<'a> {
    /// Finds the traces of `inputs` that only a class can keep, and all their fragments in `blocks`. These are the
    /// live blocks of the tenant, the inputs included.
    pub(crate) async fn find(
        reader: &'a BlockReader,
        filter: &'a RetentionFilter,
        inputs: &[Arc<BlockMeta>],
        blocks: &[Arc<BlockMeta>],
    ) -> Result<Self, BlockError> {
        let mut found = Self { reader, filter, groups: Vec::new(), fragments: Vec::new(), window: None };
        let ids = found.old_traces(inputs).await?;
        let (mut searched, mut visited) = (None, HashSet::new());
        // A long trace widens the window with each of its fragments.
        while found.window != searched {
            searched.clone_from(&found.window);
            for block in blocks {
                found.search(block, &ids, &mut visited).await?;
            }
        }
        Ok(found)
    }

    /// The ascending ids of the traces that are older than the retention of all traces. The window begins with theirs.
    async fn old_traces(&mut self, inputs: &[Arc<BlockMeta>]) -> Result<Arc<Vec<[u8; 16]>>, BlockError> {
        let mut ids = Vec::new();
        for block in inputs {
            let (scan, block_end) = (self.reader.open(&block.path(), block.bytes).await?, end_of(block));
            for group in 0..scan.row_groups() {
                if scan.start_bounds(group).is_some_and(|(first, _)| self.filter.keeps_all_since(first)) {
                    continue;
                }
                let runs = scan.runs(group).await?;
                for (id, extent) in runs.ids().iter().zip(extents(&scan, group, &runs).await?) {
                    // Extents are rounded up to a second.
                    if !self.filter.keeps_all_since(extent.range().end.before(Duration::from_secs(1))) {
                        ids.push(*id);
                        self.widen(extent, block_end);
                    }
                }
            }
        }
        let sort = move || {
            ids.sort_unstable();
            Arc::new(ids)
        };
        Ok(vivace_compute::run(sort).await)
    }

    /// Adds the fragments of the traces in the row groups of a block that lie in the window.
    async fn search(
        &mut self,
        block: &BlockMeta,
        ids: &Arc<Vec<[u8; 16]>>,
        visited: &mut HashSet<(BlockId, usize)>,
    ) -> Result<(), BlockError> {
        // As in `end_of`, a span from the future counts as one from the day of its ingest.
        let block_end = end_of(block);
        let overlaps =
            |window: &TimeRange, start: UnixNanos, end| ran_during(window, start.min(block_end), end);
        let Some(window) =
            self.window.clone().filter(|window| overlaps(window, block.start_min, block.end_max))
        else {
            return Ok(());
        };
        let scan = self.reader.open(&block.path(), block.bytes).await?;
        for group in 0..scan.row_groups() {
            let times = scan.start_bounds(group).zip(scan.longest(group));
            let is_near =
                times.is_none_or(|((first, last), longest)| overlaps(&window, first, last.after(longest)));
            if !is_near || !visited.insert((block.id, group)) {
                continue;
            }
            let (runs, ids) = (scan.runs(group).await?, Arc::clone(ids));
            let intersect = move || {
                let is_sought = |trace: &usize| ids.binary_search(&runs.ids()[*trace]).is_ok();
                ((0..runs.len()).filter(is_sought).collect::<Vec<_>>(), runs)
            };
            let (traces, runs) = vivace_compute::run(intersect).await;
            if traces.is_empty() {
                continue;
            }
            let extents = extents(&scan, group, &runs).await?;
            for trace in traces {
                let Range { start, end } = runs.rows_of(trace);
                let (group, rows) = (self.groups.len() as u32, start as u32..end as u32);
                self.fragments.push(FragmentRows { trace: runs.ids()[trace], group, rows });
                self.widen(extents[trace], block_end);
            }

            let is_attribute = |field: &Field| AttributeScope::parse_column(field.name()).is_some();
            self.groups.push(FragmentGroup {
                scan: scan.clone(),
                number: group,
                classified_row_bytes: scan
                    .projected_row_bytes(group, &self.filter.retention.columns())
                    .await?,
                rewritten_row_bytes: scan.decoded_size(group).await?.row_bytes(is_attribute),
            });
        }
        Ok(())
    }

    fn widen(&mut self, extent: Extent, block_end: UnixNanos) {
        let Range { start, end } = extent.range();
        let (start, end) = (start.min(block_end).before(PAUSE_MAX), end.min(block_end).after(PAUSE_MAX));
        let window = self.window.get_or_insert(start..end);
        *window = window.start.min(start)..window.end.max(end);
    }

    /// How long each trace is kept that has several fragments, or more bytes than `size_max`. At most that size is in
    /// memory at once. A trace whose classes need more cannot be classified, so it gets the longest retention.
    pub(crate) async fn classify(
        mut self,
        size_max: Size,
    ) -> Result<HashMap<[u8; 16], Duration>, BlockError> {
        let mut fragments = std::mem::take(&mut self.fragments);
        let sort = move || {
            fragments.sort_unstable_by_key(|fragment| fragment.trace);
            fragments
        };
        let fragments = vivace_compute::run(sort).await;
        let exceeds = |size: Size| size.rows > size_max.rows || size.bytes > size_max.bytes;

        let mut times = HashMap::new();
        let mut batch = Vec::new();
        let mut batch_size = Size::default();
        for trace in fragments.chunk_by(same_trace) {
            let size = self.size_of(trace, |group| group.classified_row_bytes);
            if size.rows > size_max.rows {
                times.insert(trace[0].trace, Duration::MAX);
            } else if size.bytes > size_max.bytes {
                match self.read_in_parts(trace, size_max.bytes).await? {
                    Some(parts) => times.extend(self.times_of(parts).await?),
                    None => times.extend([(trace[0].trace, Duration::MAX)]),
                }
            } else if trace.len() > 1 || exceeds(self.size_of(trace, |group| group.rewritten_row_bytes)) {
                batch_size += size;
                if exceeds(batch_size) {
                    times.extend(self.times_of(self.read(&std::mem::take(&mut batch)).await?).await?);
                    batch_size = size;
                }
                batch.extend(trace);
            }
        }
        if !batch.is_empty() {
            times.extend(self.times_of(self.read(&batch).await?).await?);
        }
        Ok(times)
    }

    fn size_of(&self, trace: &[FragmentRows], row_bytes: impl Fn(&FragmentGroup) -> usize) -> Size {
        let mut size = Size::default();
        for FragmentRows { group, rows, .. } in trace {
            let bytes = rows.len().saturating_mul(row_bytes(&self.groups[*group as usize]));
            size += Size { rows: rows.len(), bytes };
        }
        size
    }

    /// Reads what classes need of fragments that are sorted by trace.
    async fn read(&self, fragments: &[&FragmentRows]) -> Result<Vec<RecordBatch>, BlockError> {
        let mut reads: BTreeMap<u32, Vec<Range<usize>>> = BTreeMap::new();
        for FragmentRows { group, rows, .. } in fragments {
            reads.entry(*group).or_default().push(rows.start as usize..rows.end as usize);
        }

        let columns = self.filter.retention.columns();
        let mut batches = Vec::new();
        for (group, rows) in reads {
            let FragmentGroup { scan, number, .. } = &self.groups[group as usize];
            batches.push(scan.columns(*number, &columns, Some(&rows)).await?);
        }
        Ok(batches)
    }

    /// The same for a trace that may exceed `bytes_max`; none if it does. Most do not, as the bound counts whole lists,
    /// and a read leaves out the attributes of events and the large values that no class needs.
    async fn read_in_parts(
        &self,
        trace: &[FragmentRows],
        bytes_max: usize,
    ) -> Result<Option<Vec<RecordBatch>>, BlockError> {
        let mut parts = Vec::new();
        let mut bytes = 0;

        for fragment in trace {
            let row_bytes = self.groups[fragment.group as usize].classified_row_bytes;
            let step = (bytes_max / row_bytes.max(1)).clamp(1, fragment.rows.len().max(1));

            for start in fragment.rows.clone().step_by(step) {
                let rows = start..fragment.rows.end.min(start + step as u32);
                let part = self.read(&[&FragmentRows { rows, ..*fragment }]).await?;

                bytes += part.iter().map(RecordBatch::get_array_memory_size).sum::<usize>();
                if bytes > bytes_max {
                    return Ok(None);
                }
                parts.extend(part);
            }
        }
        Ok(Some(parts))
    }

    /// Joins the fragments in these batches, and classifies their traces.
    async fn times_of(&self, batches: Vec<RecordBatch>) -> Result<Vec<([u8; 16], Duration)>, BlockError> {
        let retention = self.filter.retention.clone();
        let classify = move || {
            let (batch, traces) = with_all_rows(&batches, assemble)?;
            let lifetimes = retention
                .lifetimes(&batch, &traces)
                .map_err(|source| BlockError::Keep { source: source.into() })?;
            Ok(traces.ids().iter().zip(lifetimes).map(|(id, lifetime)| (*id, lifetime.keep)).collect())
        };
        vivace_compute::run(classify).await
    }
}

fn same_trace(a: &FragmentRows, b: &FragmentRows) -> bool {
    a.trace == b.trace
}

/// Unlike [`BlockScan::extents`], with exact ends.
async fn extents(scan: &BlockScan, group: usize, runs: &TraceRuns) -> Result<Vec<Extent>, BlockError> {
    let fixed = [START_TIME, DURATION_NANOS, NESTED_SET_PARENT].into();
    Ok(trace_extents(
        &scan.columns(group, &Projection { fixed, ..Projection::default() }, None).await?,
        runs,
    )?)
}
