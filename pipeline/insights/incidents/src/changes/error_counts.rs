//! Reads the table of errors for a time beside the range of an answer.
//! Guarantee: it gives up rather than scan a large tenant.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_model::time_units::HOUR;
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_summaries::errors::{Collector, TableQuery};
use vivace_summaries::timeline::Axis;
use vivace_traceql_syntax::ast::FieldExpr;

use super::counting::minute_of;
use super::survey::may_scan;

/// The errors of a time.
pub(super) struct Counted {
    pub(super) errors: Collector,
    /// Whether every error is in its group. An estimate or a truncated table may lack a kind.
    pub(super) is_exact: bool,
    /// Whether the spans of some files are missing.
    pub(super) is_damaged: bool,
}

/// The errors whose resource meets a condition, in the steps of an axis.
pub(super) async fn count(
    scope: &Scope,
    condition: Option<FieldExpr>,
    axis: Axis,
) -> Result<Counted, QueryError> {
    let time = axis.time(0)..axis.time(axis.len());
    let is_near_range = time.start + 3 * HOUR >= scope.range.start.0;
    let part = if is_near_range { scope.part() } else { scope.without_remote().part() };

    let mut aggregate = part.aggregate_of(axis);
    aggregate.needs_rollups = true;
    if axis.len() == 1 {
        aggregate.grid = None;
    }
    let query = TableQuery::new(aggregate, condition, axis);

    let is_affordable = may_scan(&part, &(minute_of(time.start)..minute_of(time.end) + 1));
    if !is_affordable && !query.suits_rollups(&part).await? {
        return Err(QueryError::GivenUp);
    }

    let errors = query.run(&part).await?;
    let warnings = scope.note_costs_of(&part);
    let is_partial = warnings.sampled.is_some() || warnings.truncated.is_some() || warnings.remote.is_some();
    Ok(Counted {
        is_exact: !is_partial && errors.table().ungrouped() == 0,
        is_damaged: !warnings.damaged.is_empty(),
        errors,
    })
}

/// The same in one step for all of a time.
pub(super) async fn total(
    scope: &Scope,
    condition: Option<FieldExpr>,
    time: &Range<u64>,
) -> Result<Counted, QueryError> {
    let whole = Axis::undivided(&(UnixNanos(time.start)..UnixNanos(time.end)));
    Box::pin(count(scope, condition, whole)).await
}
