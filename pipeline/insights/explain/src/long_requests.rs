//! Finds the requests of an incident among long jobs. The incident has the time in which they ended, but samples go by
//! the start.

use std::ops::Range;
use std::time::Duration;

use vivace_api::changes::ChangeKind;
use vivace_model::UnixNanos;
use vivace_query::{Groups, Measures, QueryError, Stats, counts_within, ends_within};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::Intrinsic;

use super::question::Question;
use super::request_query::RequestQuery;

/// The requests that an incident counts in a time.
struct Side {
    requests: RequestQuery,
    starts: Range<UnixNanos>,
    /// Whether most of them, or most of the failed ones, began before the time.
    began_before: bool,
}

/// Selects the long requests of both sides by their end, if the window would otherwise miss most of its requests.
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
    let window = Side::of(scope, &requests, &question.range).await?;
    if window.began_before {
        let baseline = Side::of(scope, &requests, &baseline).await?;
        (question.requests, question.range) = (window.requests, window.starts);
        (question.baseline_requests, question.baseline_range) =
            (Some(baseline.requests), Some(baseline.starts));
    }
    Ok(())
}

impl Side {
    async fn of(scope: &Scope, requests: &RequestQuery, time: &Range<UnixNanos>) -> Result<Self, QueryError> {
        let nanos = time.start.0..time.end.0;
        let duration = Some(Intrinsic::Duration.into());
        let errors = Measures { errors: true, ..Measures::COUNT };

        let scope = scope.apart(time.clone());
        let mut aggregate = scope.aggregate();
        aggregate.by_end = true;
        let all = aggregate.group(requests.spans(), &[], errors.clone());
        let measures = Measures { sum: duration.clone(), max: duration, ..errors };
        let long = aggregate.group(requests.spans().and(ends_within(&nanos)), &[], measures);
        let read = move |groups: &Groups| [all, long].map(|grouping| groups.total(grouping));
        let [all, long]: [Stats; 2] = scope.read(aggregate, read).await?;

        // A request that ends at a random moment of the time began before it with a chance of duration / length.
        let length = time.end.since(time.start).as_nanos() as f64;
        let chance = (long.sum / long.count.max(1) as f64 / length).min(1.0);
        let is_most = |long: u64, all: u64| 2.0 * chance * long as f64 > all as f64;
        Ok(Self {
            requests: requests.clone().and(counts_within(&nanos)),
            starts: time.start.before(Duration::from_nanos(long.max() as u64))..time.end,
            began_before: is_most(long.count, all.count) || is_most(long.errors, all.errors),
        })
    }
}
