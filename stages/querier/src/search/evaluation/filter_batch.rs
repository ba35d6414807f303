//! The filter columns that were read of a scan unit.
//! Owns: which rows of the unit they are, so that more columns can be read for some of them.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use vivace_block::merge_ranges;
use vivace_model::UnixNanos;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_proto::internal::SearchJobMetrics;
use vivace_traceql_evaluation::{EvalError, ScanPlan, Spans};
use vivace_traceql_results::{Batch, NeededRows};

use crate::JobError;
use crate::search::scan_units::ScanUnit;

/// The filter columns of all rows of a unit, of some traces, or of some pages.
pub(super) struct FilterBatch {
    pub(super) unit: ScanUnit,
    /// The rows of the unit that were read; none: all.
    pub(super) read: Option<Vec<Range<usize>>>,
    pub(super) columns: RecordBatch,
    /// None if the search does not need to know the traces of the rows.
    pub(super) runs: Option<Arc<TraceRuns>>,
    /// The traces of the unit, if `runs` are those of some pages.
    pub(super) runs_of_unit: Option<Arc<TraceRuns>>,
    /// Stands for the starts of all spans, if the collector does not need these.
    pub(super) approximate_start: Option<UnixNanos>,
}

impl FilterBatch {
    pub(super) fn spans(&self) -> Spans<'_> {
        match &self.runs {
            Some(runs) => Spans::new(&self.columns, runs),
            None => Spans::without_traces(&self.columns),
        }
    }

    /// The batch that the collector adds: these rows, with the output columns that were `read` for them.
    pub(super) fn to_collect<'a>(
        &'a self,
        plan: &ScanPlan,
        rows: &'a NeededRows,
        read: Option<&RecordBatch>,
    ) -> Result<Batch<'a>, EvalError> {
        let batch = Batch::new(&self.spans(), rows, plan.output_columns(), read)?;
        Ok(batch.with_approximate_start(self.approximate_start))
    }

    /// Adds other columns of the same rows.
    pub(super) fn add_columns(&mut self, more: &RecordBatch) -> Result<(), JobError> {
        let fields = [&self.columns.schema_ref().fields()[..], more.schema_ref().fields()].concat();
        let columns = [self.columns.columns(), more.columns()].concat();

        let joined = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns);
        self.columns = joined.map_err(|error| EvalError::Batch(error.to_string()))?;
        Ok(())
    }

    /// Reads the traces of a batch that was read without them. If only some pages were read, traces at their borders
    /// may be cut off.
    pub(super) async fn read_runs(&mut self) -> Result<&TraceRuns, JobError> {
        let of_unit = self.unit.runs().await?;
        let Some(read) = &self.read else { return Ok(self.runs.insert(of_unit)) };

        let of_batch = TraceRuns::of_runs(read.iter().flat_map(|rows| runs_of_rows(&of_unit, rows)));
        self.runs_of_unit = Some(of_unit);
        Ok(self.runs.insert(Arc::new(of_batch)))
    }

    /// The number in the unit of a trace whose runs were read afterwards.
    pub(super) fn trace_in_unit(&self, trace: u32) -> u32 {
        let Some((of_batch, of_unit)) = self.runs.as_ref().zip(self.runs_of_unit.as_ref()) else {
            return trace;
        };
        of_unit.find(&of_batch.ids()[trace as usize]).expect("its id is from there") as u32
    }

    /// Whether the unit has rows of a trace that this batch lacks.
    pub(super) fn is_cut_off(&self, trace: u32) -> bool {
        let Some((of_batch, of_unit)) = self.runs.as_ref().zip(self.runs_of_unit.as_ref()) else {
            return false;
        };

        let rows_in_batch = of_batch.rows_of(trace as usize);
        let rows_in_unit = of_unit.rows_of(self.trace_in_unit(trace) as usize);
        rows_in_batch.len() < rows_in_unit.len()
    }

    /// Takes its spans and traces out of the inspected ones, because they are read again.
    pub(super) fn uncount(&self, metrics: &mut SearchJobMetrics) {
        metrics.spans_inspected -= self.columns.num_rows() as u64;
        metrics.traces_inspected -= self.runs.as_ref().map_or(0, |runs| runs.len() as u64);
    }

    /// Reads more columns for some rows of this batch, which ascend.
    pub(super) async fn read(&self, columns: &Projection, rows: &[u32]) -> Result<RecordBatch, JobError> {
        self.unit.columns(columns, Some(&rows_in_unit(rows, self.read.as_deref()))).await
    }
}

/// The runs of a batch that has the rows of these traces only.
pub(super) fn runs_of_traces(all: &TraceRuns, traces: &[u32]) -> TraceRuns {
    let traces = traces.iter().map(|trace| *trace as usize);
    TraceRuns::of_runs(traces.map(|trace| (&all.ids()[trace], all.rows_of(trace).len())))
}

/// The traces of these rows, each with the number of its rows among them. There is at least one row.
fn runs_of_rows<'a>(
    all: &'a TraceRuns,
    rows: &'a Range<usize>,
) -> impl Iterator<Item = (&'a [u8; 16], usize)> {
    (all.trace_of(rows.start)..=all.trace_of(rows.end - 1)).map(|trace| {
        let of_trace = all.rows_of(trace);
        let row_count = of_trace.end.min(rows.end) - of_trace.start.max(rows.start);
        (&all.ids()[trace], row_count)
    })
}

/// Converts rows of the batch to ranges of rows of the unit; `read` are the rows that the batch has.
pub(super) fn rows_in_unit(rows: &[u32], read: Option<&[Range<usize>]>) -> Vec<Range<usize>> {
    if let Some(read) = read {
        return ranges(expand_rows(rows, read));
    }

    // Often all rows are needed. That one range is found without looking at each row.
    if let Some(&first) = rows.first()
        && let Some(&last) = rows.last()
    {
        let first_to_last = first as usize..last as usize + 1;
        if first_to_last.len() == rows.len() {
            return vec![first_to_last];
        }
    }

    ranges(rows.iter().map(|row| *row as usize))
}

/// Converts row numbers to ranges.
fn ranges(rows: impl IntoIterator<Item = usize>) -> Vec<Range<usize>> {
    merge_ranges(rows.into_iter().map(|row| row..row + 1))
}

/// Converts rows of the batch to rows of the unit; both ascend.
fn expand_rows(rows: &[u32], read: &[Range<usize>]) -> Vec<usize> {
    let mut later_ranges = read.iter();
    let mut range = 0..0;
    // The row of the batch at which `range` begins.
    let mut range_offset = 0;

    let mut expanded = Vec::with_capacity(rows.len());
    for &row in rows {
        let row = row as usize;
        while row - range_offset >= range.len() {
            range_offset += range.len();
            range = later_ranges.next().expect("rows are of what was read").clone();
        }
        expanded.push(range.start + row - range_offset);
    }
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(traces: &[(u8, usize)]) -> TraceRuns {
        let ids: Vec<[u8; 16]> = traces.iter().flat_map(|(id, rows)| vec![[*id; 16]; *rows]).collect();
        TraceRuns::new(&ids)
    }

    #[test]
    fn row_numbers_are_converted_back_to_the_unit() {
        assert_eq!(merge_ranges([0..2, 2..3, 5..5, 7..9]), [0..3, 7..9]);
        assert_eq!(ranges([1, 2, 3, 7]), [1..4, 7..8]);
        assert_eq!(expand_rows(&[0, 2, 3, 6], &[4..6, 10..12, 20..30]), [4, 10, 11, 22]);

        let all = runs(&[(1, 2), (2, 3), (3, 1), (4, 4)]);
        assert_eq!(runs_of_traces(&all, &[1, 3]), runs(&[(2, 3), (4, 4)]));
    }
}
