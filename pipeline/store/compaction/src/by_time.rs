//! Merges blocks into files whose row groups are slices of time. Most row groups of the inputs are copied as they are
//! stored.
//! Owns: reading the inputs for the steps of the `plan`. Does not own: cutting new slices (`slice_builder`), files.
//! Guarantee: a trace is in one row group and one file, unless it is larger than a row group.
//!
//! Memory, at most:
//! - 64 bytes for each trace of each input while the compaction is planned, and 8 for each that is rewritten;
//! - for a window of `row_group_rows_max` rows and `group_bytes_max` bytes, or one larger trace: encoded row groups
//!   with four times as many rows. Of row groups that add less, or are larger than a window, the rows are decoded.

mod plan;
mod slice_builder;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockScan, LoadedGroup};
use vivace_model::block::BlockStats;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{DURATION_NANOS, SPAN_ID, START_TIME, TRACE_ID};
use vivace_spans::slices::Size;
use vivace_spans::{numbers, trace_runs};

use self::plan::{PlannedFragment, PlannedGroup, Step, TraceKeys};
use self::slice_builder::SliceBuilder;
use super::block_files::{BlockFiles, stats_of};
use super::column_gatherer::gather_rows;
use super::input_rows::{InputRange, InputRow, InputRows, ids_of};
use super::output_schema::OutputSchema;
use super::outputs::{Outputs, RowCounts, compute};
use super::retry::retry;
use crate::{Compaction, KeepTraces, SelectTraces};

/// Row groups that are read concurrently.
const READS_AT_ONCE: usize = 4;
/// A row group of which a window needs less than one row in this many is not kept in memory for them.
const KEPT_ONE_IN: usize = 4;

/// A row group of an input.
#[derive(Clone, Debug)]
pub(super) struct InputGroup {
    pub(super) scan: BlockScan,
    /// The position of its block among the inputs.
    pub(super) input: usize,
    pub(super) number: usize,
    /// Whether [`may_copy`] allows it, and the outputs have all columns of its block.
    pub(super) may_copy: bool,
    /// Its traces that are written; none: all.
    pub(super) selection: Option<Arc<dyn SelectTraces>>,
}

/// Whether a row group may be copied, as far as the directory of its block tells.
pub(super) fn may_copy(scan: &BlockScan, group: usize, merge: &Compaction) -> bool {
    let may_keep_all = |filter: &Arc<dyn KeepTraces>| {
        filter.dropped_ids().is_some()
            || scan.start_bounds(group).is_some_and(|(first, _)| filter.keeps_all_since(first))
    };
    // A file with a copy from one without checksums gets none either. Only a redaction accepts that, to be quick.
    let is_redaction = merge.keep.as_ref().is_some_and(|filter| filter.dropped_ids().is_some());

    scan.has_time_slices()
        && (scan.has_checksums() || is_redaction)
        && !merge.slicer().is_small(Size { rows: scan.rows(group), bytes: 0 })
        && merge.keep.as_ref().is_none_or(may_keep_all)
}

/// Writes all rows of the inputs, and leaves the last file open. `fits` says of each input whether the outputs
/// have all its columns.
pub(super) async fn merge(
    scans: Vec<BlockScan>,
    fits: Vec<bool>,
    files: BlockFiles,
    outputs: &mut Outputs<'_>,
) -> Result<(BlockFiles, RowCounts), BlockError> {
    let mut groups = Vec::new();
    for (input, (scan, fits)) in scans.iter().zip(fits).enumerate() {
        groups.extend((0..scan.row_groups()).map(|number| InputGroup {
            scan: scan.clone(),
            input,
            number,
            may_copy: fits && may_copy(scan, number, &files.merge),
            selection: None,
        }));
    }
    merge_groups(groups, files, outputs).await
}

/// Writes the selected traces of row groups, and leaves the last file open.
pub(super) async fn merge_groups(
    mut groups: Vec<InputGroup>,
    files: BlockFiles,
    outputs: &mut Outputs<'_>,
) -> Result<(BlockFiles, RowCounts), BlockError> {
    let keys = TraceKeys::new(files.merge.description.created);
    // Late spans make the first start of a row group much earlier than the rest.
    groups.sort_by_key(|group| group.scan.start_bounds(group.number).map(|(_, last)| last));
    let target = Arc::clone(&files.target);
    let window_bytes_max = files.merge.slicer().bytes_max();
    let steps = steps(&groups, keys, &files.merge, &target).await?;
    let mut builder = SliceBuilder::new(files);
    let mut copies = Vec::new();
    for step in steps {
        match step {
            Step::Copy { group, stats } => copies.push((&groups[group], stats)),
            Step::Rewrite { fragments, carry_over } => {
                builder = copy(std::mem::take(&mut copies), builder, outputs).await?;
                let reads = fragments
                    .into_iter()
                    .map(|(group, traces)| groups[group].read(traces, keys, &target, window_bytes_max));
                let ranges =
                    stream::iter(reads.collect::<Vec<_>>()).buffered(READS_AT_ONCE).try_concat().await?;
                (builder, ()) = compute(builder, move |builder| builder.feed(ranges, carry_over)).await?;
                builder = outputs.write_all(builder, SliceBuilder::advance).await?;
            }
        }
    }
    let builder = copy(copies, builder, outputs).await?;
    Ok((builder.files, builder.counts))
}

/// Appends row groups to the current file.
async fn copy(
    groups: Vec<(&InputGroup, BlockStats)>,
    mut builder: SliceBuilder,
    outputs: &mut Outputs<'_>,
) -> Result<SliceBuilder, BlockError> {
    for groups in groups.chunks(READS_AT_ONCE) {
        let reads: Vec<_> =
            groups.iter().map(|(group, _)| retry(|| group.scan.stored(group.number))).collect();
        for (stored, &(group, stats)) in try_join_all(reads).await?.into_iter().zip(groups) {
            let InputGroup { input, number, .. } = *group;
            builder.counts.copied += stats.rows;
            let written;
            (builder, written) =
                compute(builder, move |builder| builder.files.copy(input, number, stored, stats)).await?;
            outputs.write(written).await?;
        }
    }
    Ok(builder)
}

/// Reads the trace ids of all row groups, and plans the compaction.
async fn steps(
    groups: &[InputGroup],
    keys: TraceKeys,
    merge: &Compaction,
    target: &OutputSchema,
) -> Result<Vec<Step>, BlockError> {
    let (slicer, has_filter) = (merge.slicer(), merge.keep.is_some());
    let reads = groups.iter().zip(0..).map(|(group, number)| group.summarize(number, keys, merge, target));
    let mut summaries = stream::iter(reads.collect::<Vec<_>>()).buffered(READS_AT_ONCE);
    let (mut planned, mut fragments) = (Vec::new(), Vec::new());
    while let Some((group, more)) = summaries.try_next().await? {
        planned.push(group);
        fragments.extend(more);
    }
    let trace_rows_max = merge.limits.trace_rows_max;
    Ok(vivace_compute::run(move || plan::steps(&planned, fragments, slicer, trace_rows_max, has_filter))
        .await)
}

impl InputGroup {
    /// Summarizes the row group for the plan, in which it has the number `planned`.
    async fn summarize(
        &self,
        planned: u32,
        keys: TraceKeys,
        merge: &Compaction,
        target: &OutputSchema,
    ) -> Result<(PlannedGroup, Vec<PlannedFragment>), BlockError> {
        let size = retry(|| self.scan.decoded_size(self.number)).await?;
        let row_bytes = size.row_bytes(|field| target.demotes(field));
        let mut columns = Projection { fixed: [TRACE_ID].into(), ..Projection::default() };
        if self.may_copy {
            columns.fixed.extend([SPAN_ID, START_TIME, DURATION_NANOS]);
        }
        let batch = retry(|| self.scan.columns(self.number, &columns, None)).await?;

        let may_copy = self.may_copy;
        let selection = self.selection.clone();
        let elsewhere = Arc::clone(&merge.elsewhere);
        let filter = merge.keep.clone();
        let summarize = move || {
            let runs = Arc::new(trace_runs(&batch)?);
            let mut fragments = Vec::new();
            for (trace, id) in runs.ids().iter().enumerate() {
                if selection.as_ref().is_none_or(|selection| selection.selects(id)) {
                    let rows = runs.rows_of(trace);
                    fragments.push(PlannedFragment {
                        trace: keys.of(id),
                        group: planned,
                        first_row: rows.start as u32,
                        rows: rows.len() as u32,
                    });
                }
            }

            let dropped = filter.as_ref().and_then(|filter| filter.dropped_ids());
            let keeps_all = fragments.len() == runs.len()
                && !runs.ids().iter().any(|id| elsewhere.has_trace(id))
                && !dropped.is_some_and(|dropped| runs.ids().iter().any(|id| dropped.contains(id)));
            let may_copy = may_copy && keeps_all && !may_have_duplicates(&batch, &runs)?;
            let stats = may_copy.then(|| stats_of(&batch, runs.len())).transpose()?;
            Ok::<_, BlockError>((stats, fragments, runs))
        };
        let (mut stats, fragments, runs) = vivace_compute::run(summarize).await?;

        // Rewrite a row group whose Bloom filter or page index is damaged.
        if stats.is_some() && !retry(|| self.scan.has_sound_indexes(self.number, &runs)).await? {
            stats = None;
        }
        Ok((PlannedGroup { row_bytes, stats }, fragments))
    }

    /// The rows of the traces with these keys, which ascend.
    async fn read(
        &self,
        traces: Vec<u64>,
        keys: TraceKeys,
        target: &Arc<OutputSchema>,
        window_bytes_max: usize,
    ) -> Result<Vec<InputRange>, BlockError> {
        let loaded = retry(|| self.scan.load(self.number)).await?;
        let (rows, target) = (self.scan.rows(self.number), Arc::clone(target));
        let is_selected = move |id: &[u8; 16]| traces.binary_search(&keys.of(id)).is_ok();
        vivace_compute::run(move || select(loaded, rows, is_selected, &target, window_bytes_max)).await
    }
}

/// Whether two spans have the same ids and start. An ingester drops a span only if it equals another byte for byte.
fn may_have_duplicates(batch: &RecordBatch, runs: &TraceRuns) -> Result<bool, BlockError> {
    let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
    let ids = ids_of::<8>(batch, SPAN_ID)?;
    let repeats = |row: usize| starts[row - 1] == starts[row] && ids[row - 1] == ids[row];
    Ok((0..runs.len()).any(|trace| runs.rows_of(trace).skip(1).any(repeats)))
}

/// The rows of some traces of a row group with this number of rows.
fn select(
    loaded: LoadedGroup,
    rows: usize,
    is_selected: impl Fn(&[u8; 16]) -> bool,
    target: &OutputSchema,
    window_bytes_max: usize,
) -> Result<Vec<InputRange>, BlockError> {
    let stored_bytes = loaded.stored_bytes();
    let input = Arc::new(InputRows::stored(loaded, rows, target)?);
    let (mut ranges, mut start) = (Vec::new(), 0);
    for trace in input.traces().chunk_by(|a, b| a == b) {
        if is_selected(&trace[0]) {
            ranges.push(start..start + trace.len());
        }
        start += trace.len();
    }

    let row_bytes = input.row_bytes();
    let selected_rows: usize = ranges.iter().map(Range::len).sum();
    let is_worth_keeping =
        selected_rows * KEPT_ONE_IN >= rows && rows.saturating_mul(row_bytes.decoded) <= window_bytes_max;
    // A trace may be larger than a window. Its rows are adjacent, so each part needs few pages.
    let is_large_trace = ranges.len() == 1 && selected_rows.saturating_mul(row_bytes.decoded) > stored_bytes;
    if is_worth_keeping || is_large_trace {
        return Ok(vec![(input, ranges)]);
    }

    // A read decompresses all pages that have any of its rows, so it takes the traces of only one stretch.
    let stretch_rows = (window_bytes_max / READS_AT_ONCE / row_bytes.decoded.max(1)).max(1);
    let input = [input];
    let stretches = ranges.chunk_by(|trace, next| trace.start / stretch_rows == next.start / stretch_rows);
    let decoded = stretches.map(|traces| {
        let selected: Vec<InputRow> = traces.iter().cloned().flatten().map(|row| (0, row as u32)).collect();
        Ok(InputRows::memory(gather_rows(&input, &selected, target)?, row_bytes)?.all())
    });
    decoded.collect()
}
