//! Evaluates a query on full traces, whose fragments may be in any block of their tenant.
//! Owns: locating the fragments of candidates, and assembling them in batches of bounded size.
//! Does not own: how many candidates are judged at once (`search`), how fragments are joined (`vivace_spans`).
//! Guarantee: as in a querier, a trace that lies in one row group is evaluated as it is stored, and others are
//! assembled.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use vivace_block::{BlockError, BlockScan, merge_ranges};
use vivace_ledger::BlockMeta;
use vivace_model::TraceId;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::START_TIME;
use vivace_spans::{ASSEMBLE_COLUMNS, RecordBatch, assemble, trace_runs, with_all_rows};
use vivace_traceql_evaluation::{ScanPlan, Spans};

use super::Redactor;
use super::locate::open;
use crate::OperateError;

/// A trace whose filter columns take more memory is not assembled.
const TRACE_BYTES_MAX: usize = 256 << 20;

/// The ids of traces that may match.
pub(super) type Candidates = BTreeSet<[u8; 16]>;

/// A row group: the position of its block among the tenant's, and its number there.
type RowGroup = (u32, u32);

/// The rows of a trace in one row group.
#[derive(Clone, Debug)]
struct Fragment {
    trace: [u8; 16],
    row_group: RowGroup,
    rows: Range<u32>,
    /// Approximate memory of its filter columns.
    bytes: usize,
}

/// The traces of a row group with a span that meets the query's necessary condition.
pub(super) async fn candidates(
    plan: &ScanPlan,
    scan: &BlockScan,
    group: usize,
) -> Result<Vec<[u8; 16]>, OperateError> {
    let runs = scan.runs(group).await?;
    let Some(mut columns) = plan.condition_columns() else { return Ok(runs.ids().to_vec()) };

    // The block may have none of the condition's attributes, and a batch needs a column.
    columns.fixed.insert(START_TIME);
    let batch = scan.columns(group, &columns, None).await?;
    Ok(plan.candidates(&Spans::new(&batch, &runs))?)
}

/// The traces of a batch in which the query selects a span.
pub(super) fn selected(
    plan: &ScanPlan,
    batch: &RecordBatch,
    runs: &TraceRuns,
) -> Result<Vec<[u8; 16]>, OperateError> {
    let selections = plan.select(&Spans::new(batch, runs))?;
    let spansets = selections.iter().flat_map(|selection| &selection.spansets);
    Ok(spansets.map(|spanset| runs.ids()[spanset.trace as usize]).collect())
}

impl Redactor {
    /// The candidates that match. `blocks` are all live blocks of their tenant.
    pub(super) async fn judge(
        &self,
        plan: &ScanPlan,
        blocks: &[Arc<BlockMeta>],
        candidates: Candidates,
    ) -> Result<Vec<[u8; 16]>, OperateError> {
        if candidates.is_empty() {
            return Ok(Vec::new());
        }
        let mut columns = plan.filter_columns().clone();
        columns.fixed.extend(ASSEMBLE_COLUMNS);

        let mut fragments = self.fragments(blocks, &candidates, &columns).await?;
        drop(candidates);
        fragments.sort_unstable_by_key(|fragment| (fragment.trace, fragment.row_group));

        // In the order of their row groups, the traces of a batch need few reads.
        let mut traces: Vec<&[Fragment]> = fragments.chunk_by(|a, b| a.trace == b.trace).collect();
        traces.sort_by_key(|trace| trace[0].row_group);
        let (unsplit, split): (Vec<_>, Vec<_>) = traces.into_iter().partition(|trace| trace.len() == 1);

        let mut matches = Vec::new();
        for traces in unsplit.chunk_by(|a, b| a[0].row_group == b[0].row_group) {
            for batch in self.read(blocks, traces, &columns).await? {
                let runs = trace_runs(&batch).map_err(BlockError::from)?;
                matches.extend(selected(plan, &batch, &runs)?);
            }
        }
        for traces in batches(&split, self.limits.batch_bytes_max)? {
            let (batch, runs) = assembled(&self.read(blocks, traces, &columns).await?)?;
            matches.extend(selected(plan, &batch, &runs)?);
        }
        Ok(matches)
    }

    /// Reads the trace ids of all row groups, and notes where the candidates are.
    async fn fragments(
        &self,
        blocks: &[Arc<BlockMeta>],
        candidates: &Candidates,
        columns: &Projection,
    ) -> Result<Vec<Fragment>, OperateError> {
        let mut fragments = Vec::new();
        for (block, position) in blocks.iter().zip(0..) {
            let scan = open(&self.reader, block).await?;
            for group in 0..scan.row_groups() {
                let runs = scan.runs(group).await?;
                let found: Vec<usize> =
                    (0..runs.len()).filter(|trace| candidates.contains(&runs.ids()[*trace])).collect();
                if found.is_empty() {
                    continue;
                }

                let row_bytes = scan.columns_bytes(group, columns).await?.div_ceil(runs.rows());
                for trace in found {
                    let rows = runs.rows_of(trace);
                    fragments.push(Fragment {
                        trace: runs.ids()[trace],
                        row_group: (position, group as u32),
                        rows: rows.start as u32..rows.end as u32,
                        bytes: rows.len() * row_bytes,
                    });
                }
            }
        }
        Ok(fragments)
    }

    /// The rows of the traces, as a batch for each of their row groups.
    async fn read(
        &self,
        blocks: &[Arc<BlockMeta>],
        traces: &[&[Fragment]],
        columns: &Projection,
    ) -> Result<Vec<RecordBatch>, OperateError> {
        let mut by_row_group: BTreeMap<RowGroup, Vec<Range<usize>>> = BTreeMap::new();
        for Fragment { row_group, rows, .. } in traces.iter().copied().flatten() {
            by_row_group.entry(*row_group).or_default().push(rows.start as usize..rows.end as usize);
        }

        let mut batches = Vec::new();
        for ((block, group), mut rows) in by_row_group {
            rows.sort_unstable_by_key(|range| range.start);
            let scan = open(&self.reader, &blocks[block as usize]).await?;
            batches.push(scan.columns(group as usize, columns, Some(&merge_ranges(rows))).await?);
        }
        Ok(batches)
    }
}

/// Cuts the traces into batches of about `bytes_max`. A larger trace is a batch of its own.
fn batches<'a>(
    traces: &'a [&'a [Fragment]],
    bytes_max: usize,
) -> Result<Vec<&'a [&'a [Fragment]]>, OperateError> {
    let mut batches = Vec::new();
    let mut start = 0;
    let mut batch_bytes = 0;

    for (position, trace) in traces.iter().enumerate() {
        let bytes: usize = trace.iter().map(|fragment| fragment.bytes).sum();
        if bytes > TRACE_BYTES_MAX {
            return Err(OperateError::Refused(format!(
                "trace {} is too large to be judged as a whole: remove it with --trace-id, or add a condition that \
                 excludes it",
                TraceId::from_bytes(trace[0].trace)
            )));
        }
        if position > start && batch_bytes + bytes > bytes_max {
            batches.push(&traces[start..position]);
            start = position;
            batch_bytes = 0;
        }
        batch_bytes += bytes;
    }

    if start < traces.len() {
        batches.push(&traces[start..]);
    }
    Ok(batches)
}

fn assembled(batches: &[RecordBatch]) -> Result<(RecordBatch, TraceRuns), BlockError> {
    Ok(with_all_rows(batches, assemble)?)
}
