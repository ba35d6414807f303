//! Finds the requests of an incident among long jobs. The incident has the time in which they ended, but samples go by
//! the start.

use std::ops::Range;
use std::time::Duration;

use vivace_api::changes::ChangeKind;
use vivace_model::UnixNanos;
use vivace_query::{Groups, Measures, QueryError, Stats, ends_within};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::Intrinsic;

use super::question::Question;
use super::request_query::RequestQuery;

/// Selects both sides by their end, if the usual request of the window began long before it.
pub(super) async fn select_by_end(
    scope: &Scope,
    question: &mut Question,
    about: Option<ChangeKind>,
) -> Result<(), QueryError> {
    // The sides then overlap in time, and say nothing about traffic.
    let is_about_outcomes =
        matches!(about, Some(ChangeKind::Errors | ChangeKind::Slower | ChangeKind::Refusals));
    let baseline = question.baseline_range.clone().filter(|_| is_about_outcomes && question.compares_times());
    let Some(baseline) = baseline else { return Ok(()) };

    let requests = question.requests.clone().or_roots();
    let Some(window) = by_end(scope, &requests, &question.range).await? else { return Ok(()) };
    let baseline = by_end(scope, &requests, &baseline).await?.unwrap_or((requests, baseline));

    (question.requests, question.range) = window;
    (question.baseline_requests, question.baseline_range) = (Some(baseline.0), Some(baseline.1));
    Ok(())
}

/// The long requests that ended in a time, and when they began. None if most of its requests also began in it.
async fn by_end(
    scope: &Scope,
    requests: &RequestQuery,
    time: &Range<UnixNanos>,
) -> Result<Option<(RequestQuery, Range<UnixNanos>)>, QueryError> {
    let long_requests = requests.clone().and(ends_within(&(time.start.0..time.end.0)));
    let duration = Some(Intrinsic::Duration.into());

    let scope = scope.apart(time.clone());
    let mut aggregate = scope.aggregate();
    aggregate.by_end = true;
    let all = aggregate.count(requests.spans(), &[]);
    let measures = Measures { sum: duration.clone(), max: duration, ..Measures::COUNT };
    let long = aggregate.group(long_requests.spans(), &[], measures);
    let [all, long]: [Stats; 2] = scope
        .read(aggregate, move |groups: &Groups| [all, long].map(|grouping| groups.total(grouping)))
        .await?;

    // A request that ends at a random moment of the time began before it with a chance of duration / length.
    let length = time.end.since(time.start).as_nanos() as f64;
    let began_before = (long.sum / length).min(long.count as f64);
    let first_start = time.start.before(Duration::from_nanos(long.max() as u64));
    Ok((2.0 * began_before > all.count as f64).then_some((long_requests, first_start..time.end)))
}
