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
    all: Stats,
    /// The long ones among them.
    long: Stats,
}

/// Selects the long requests of both sides by their end, if they are most of what the window is to explain.
/// That reads as far back as the longest one began.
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
    let Side { all, long, .. } = &window;
    if long.count == 0 {
        return Ok(());
    }

    let baseline = Side::of(scope, &requests, &baseline).await?;
    // Steady long requests may be most of the time, and would drown a slowdown of the short ones in their noise.
    let have_slowed = 2.0 * long.sum > all.sum && window.long_nanos() > 2.0 * baseline.long_nanos();

    if 2 * long.count > all.count
        || 2 * long.errors > all.errors
        || (about == Some(ChangeKind::Slower) && have_slowed)
    {
        (question.requests, question.range) = (window.requests, window.starts);
        (question.baseline_requests, question.baseline_range) =
            (Some(baseline.requests), Some(baseline.starts));
    }
    Ok(())
}

impl Side {
    /// The part of the mean duration that is due to long requests.
    fn long_nanos(&self) -> f64 {
        self.long.sum / self.all.count.max(1) as f64
    }

    async fn of(scope: &Scope, requests: &RequestQuery, time: &Range<UnixNanos>) -> Result<Self, QueryError> {
        let nanos = time.start.0..time.end.0;
        let duration = Some(Intrinsic::Duration.into());
        let measures = Measures { errors: true, sum: duration.clone(), max: duration, ..Measures::COUNT };

        let scope = scope.apart(time.clone());
        let mut aggregate = scope.aggregate();
        aggregate.by_end = true;
        let all = aggregate.group(requests.spans(), &[], measures.clone());
        let long = aggregate.group(requests.spans().and(ends_within(&nanos)), &[], measures);
        let read = move |groups: &Groups| [all, long].map(|grouping| groups.total(grouping));
        let [all, long]: [Stats; 2] = scope.read(aggregate, read).await?;

        Ok(Self {
            requests: requests.clone().and(counts_within(&nanos)),
            starts: time.start.before(Duration::from_nanos(long.max() as u64))..time.end,
            all,
            long,
        })
    }
}
