//! Reads ahead what the later steps of a unit need of a bucket. That saves requests, and the collector, which takes one
//! unit after the other, does not wait for a round trip with each.

use std::ops::Range;

use vivace_model::scan::Projection;
use vivace_traceql_evaluation::{PlanKind, Selected};

use super::Evaluation;
use super::filter_batch::FilterBatch;
use crate::JobError;
use crate::search::scan_units::{PinnedUnit, ScanUnit};

/// Output columns of up to this size, compressed and decompressed, are read before a span is known to match.
const SPECULATIVE_BYTES_MAX: usize = 1 << 20;

impl Evaluation {
    /// Before the filter of all rows or of some pages: its columns, trace ids, and small output columns.
    pub(super) async fn prefetch_filter(
        &self,
        unit: &ScanUnit,
        pinned: &PinnedUnit,
        by_trace: bool,
        pages: Option<&[Range<usize>]>,
    ) -> Result<(), JobError> {
        if !self.reads.is_remote() {
            return Ok(());
        }

        let mut columns = vec![self.filter_columns(unit)];
        columns.extend(self.starts_to_prefetch(unit, pinned)?);

        let reads_output_of_each_match =
            matches!(self.plan.kind(), PlanKind::Series { .. } | PlanKind::TagValues { .. } | PlanKind::Draw);
        if reads_output_of_each_match
            && let Some(output) = self.output_columns(unit, self.defers_starts(unit))
            && pinned.stored_bytes(output)? <= SPECULATIVE_BYTES_MAX
        {
            columns.push(output);
        }

        let with_trace_ids = by_trace || self.plan.needs_trace_ids();
        pinned.prefetch(&columns, with_trace_ids, pages).await
    }

    /// Before the filter of a few traces: all columns of their rows.
    pub(super) async fn prefetch_traces(
        &self,
        unit: &ScanUnit,
        pinned: &PinnedUnit,
        rows: Option<&[Range<usize>]>,
    ) -> Result<(), JobError> {
        let Some(output) = self.remote_output_columns(unit, self.defers_starts(unit)) else { return Ok(()) };

        let mut columns = vec![self.filter_columns(unit), output];
        columns.extend(self.starts_to_prefetch(unit, pinned)?);
        pinned.prefetch(&columns, false, rows).await
    }

    /// After the filter: the output columns. A list reads them later, for the few traces or spans that it keeps.
    pub(super) async fn prefetch_output(
        &self,
        filter: &FilterBatch,
        selected: &[Selected],
        pinned: &PinnedUnit,
    ) -> Result<(), JobError> {
        let without_starts = filter.approximate_start.is_some();
        let Some(output) = self.remote_output_columns(&filter.unit, without_starts) else { return Ok(()) };

        let all_rows_match = selected.iter().any(|selected| selected.rows.len() == filter.unit.rows());
        let is_needed = match self.plan.kind() {
            PlanKind::Traces { .. } | PlanKind::Rows { .. } => false,
            // The metadata of the unit may have the names of all its attributes.
            PlanKind::TagNames { .. } if all_rows_match => {
                filter.unit.attribute_names(output).await?.is_none()
            }
            _ => true,
        };

        if is_needed {
            pinned.prefetch(&[output], false, filter.read.as_deref()).await?;
        }
        Ok(())
    }

    /// The output columns, if they take a request of their own to a bucket.
    fn remote_output_columns(&self, unit: &ScanUnit, without_starts: bool) -> Option<&Projection> {
        if self.reads.is_remote() { self.output_columns(unit, without_starts) } else { None }
    }
}
