//! Decides whether a search needs the start of each span. Starts hardly compress, so they are most of what a simple
//! scan reads and decodes, and the bounds of a row group often say enough.
//! Does not own: reading them later, if some span has matched.

use std::ops::RangeInclusive;

use vivace_model::UnixNanos;
use vivace_model::scan::Projection;
use vivace_model::schema::START_TIME;
use vivace_traceql_syntax::ast::{Intrinsic, MetricsFunction, Target};

use super::{COMMON_TRACES, CompiledQuery, PlanKind, SamplingUnit, ScanPlan, projection};

impl ScanPlan {
    /// The columns that [`Self::select_in_range`] reads of spans that start within these bounds; none if it is better
    /// to read their starts at once. [`Self::needs_starts`] then tells whether they have to be added.
    #[must_use]
    pub fn filter_columns_without_starts(&self, bounds: &RangeInclusive<UnixNanos>) -> Option<&Projection> {
        if !self.range.contains(bounds.start()) || !self.range.contains(bounds.end()) {
            return None;
        }

        if let PlanKind::Series { grid, .. } = self.kind() {
            let is_one_interval = grid.interval(bounds.start().0)? == grid.interval(bounds.end().0)?;
            if !is_one_interval || self.needs_starts(usize::MAX) {
                return None;
            }
        }
        self.without_starts.as_ref()
    }

    /// Whether the collector needs the starts that [`Self::filter_columns_without_starts`] left out, if each pipeline
    /// has selected spans of at least this many traces.
    #[must_use]
    pub fn needs_starts(&self, traces: usize) -> bool {
        match self.kind() {
            // The fragments of a trace may have different weights.
            _ if self.sampling_unit() == Some(SamplingUnit::Trace) => true,
            PlanKind::TagNames { .. }
            | PlanKind::TagValues { .. }
            | PlanKind::Series { exemplars_max: 0, .. } => false,
            // Exemplars are chosen by their starts, but another job gives those of common matches.
            PlanKind::Series { rare_exemplars_only: true, pipelines, .. } => {
                traces < COMMON_TRACES || !pipelines.iter().all(|(function, _)| counts_every_span(function))
            }
            _ => true,
        }
    }
}

/// Whether spans can be selected without their starts, and no label, measure or tag is computed from them. The query's
/// filter columns are still those of its text alone.
pub(super) fn are_optional(query: &CompiledQuery) -> bool {
    let mut columns = query.filter_columns.clone();
    match &query.kind {
        PlanKind::Traces { .. } => {}
        PlanKind::TagNames { .. } | PlanKind::TagValues { .. } => columns.merge(&query.output_columns),
        PlanKind::Series { pipelines, .. } => {
            for (function, by) in pipelines {
                if matches!(function, MetricsFunction::Compare { .. }) {
                    return false;
                }
                for attribute in function.attribute().into_iter().chain(by) {
                    projection::add(attribute, &mut columns);
                }
            }
        }
        _ => return false,
    }

    // Metrics and tags of full traces may join spans by their times.
    let is_search = matches!(query.kind, PlanKind::Traces { .. });
    (is_search || !query.needs_full_trace) && !columns.fixed.contains(START_TIME)
}

/// Other functions leave out the spans that lack their attribute.
fn counts_every_span(function: &MetricsFunction) -> bool {
    function.attribute().is_none_or(|attribute| attribute.target == Target::Intrinsic(Intrinsic::Duration))
}
