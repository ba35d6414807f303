//! Adds up the pages of counted hours, by the collector for their kind.
//! Does not own: which hours are valid, and reading their pages.

use std::ops::Range;
use std::sync::Arc;

use vivace_digest::calls::{DIMENSIONS, DurationCollector, ErrorCollector, decode_for};
use vivace_job::{FollowUp, Outcome};
use vivace_model::scan::Condition;
use vivace_model::time_units::HOUR;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{CallsPage, OriginFilter, Search, TracesKind};
use vivace_traceql::rollup::RollupCollector;
use vivace_traceql::{EvalError, GroupLimit, PlanKind, ScanPlan};

use crate::search::digests::{counted, with_gaps};

/// The hours that were added so far.
pub(super) enum Sum {
    Calls {
        collector: RollupCollector,
        /// The end of the last hour, in Unix nanoseconds.
        end: u64,
    },
    Errors(ErrorCollector, GroupLimit),
    Durations(DurationCollector),
}

impl Sum {
    /// None if no page answers the search. CPU-bound.
    pub(super) fn new(
        plan: &Arc<ScanPlan>,
        request: &Search,
        origins: Option<OriginFilter>,
        limit: GroupLimit,
    ) -> Result<Option<Self>, EvalError> {
        Ok(match (plan.kind(), origins) {
            (PlanKind::Traces { limit, .. }, _) => {
                let range = plan.range().start.0..plan.range().end.0;
                Some(Self::Durations(DurationCollector::new(span_condition(plan, request)?, range, *limit)))
            }
            (_, Some(filter)) => ErrorCollector::new(plan, filter).map(|errors| Self::Errors(errors, limit)),
            (_, None) => RollupCollector::new(plan, &DIMENSIONS, limit)
                .map(|collector| Self::Calls { collector, end: 0 }),
        })
    }

    /// Adds the next hour. Its `stale` periods and the time before it are gaps. False if its page is invalid; then all
    /// of it is a gap.
    pub(super) fn add(
        &mut self,
        page: &CallsPage,
        stale: &[Range<u64>],
        bytes: &[u8],
    ) -> Result<bool, EvalError> {
        let time: Range<u64> = page.hour.saturating_mul(HOUR)..page.counted_end;

        match self {
            Self::Calls { collector, end } => {
                let rollup =
                    decode_for(collector, bytes, page.dimensions as usize).filter(|_| time.start >= *end);
                let Some(rollup) = rollup else { return Ok(false) };

                collector.add_gap(&(*end..time.start));
                collector.add_except(&rollup, stale)?;
                *end = time.end;
                Ok(true)
            }
            Self::Errors(collector, limit) => {
                let is_valid = collector.add(&time, stale, bytes);
                limit.check(collector.bytes())?;
                Ok(is_valid)
            }
            Self::Durations(collector) => Ok(collector.add(&time, stale, bytes)),
        }
    }

    /// Estimated bytes of the results.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Calls { collector, .. } => collector.bytes(),
            Self::Errors(collector, _) => collector.bytes(),
            // It keeps a few bounds for each trace that was asked for.
            Self::Durations(_) => 0,
        }
    }

    /// CPU-bound.
    pub(super) fn finish(self) -> Outcome {
        match self {
            Self::Calls { mut collector, end } => {
                collector.add_gap(&(end..u64::MAX));
                counted(collector)
            }
            Self::Errors(collector, _) => {
                let (series, gaps) = collector.finish();
                with_gaps(Found::Series(series), gaps)
            }
            Self::Durations(collector) => {
                Outcome { results: Vec::new(), follow_up: Some(FollowUp::DurationBounds(collector.finish())) }
            }
        }
    }
}

/// A condition that each matching span meets. That of a query over full traces may hold for another span instead.
fn span_condition(plan: &ScanPlan, request: &Search) -> Result<Condition, EvalError> {
    // A search for the slowest traces always needs full traces. One for the newest shows whether its query does.
    let newest = Search { kind: Some(Kind::Traces(TracesKind::default())), ..request.clone() };
    let newest = ScanPlan::with_budget(&newest, plan.budget())?;
    Ok(if newest.needs_full_trace() { Condition::Always } else { newest.condition().clone() })
}
