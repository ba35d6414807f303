//! Finds the requests of an incident among long jobs. The incident has the time in which they ended, but samples go by
//! the start.

use std::ops::Range;
use std::time::Duration;

use vivace_api::changes::ChangeKind;
use vivace_model::UnixNanos;
use vivace_query::{Groups, Measures, QueryError, Stats, counts_within, ends_within};
use vivace_summaries::Scope;
use vivace_traceql_syntax::ast::{Field, FieldExpr, Intrinsic};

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

/// Selects the long requests of both sides by their end, if they are most of what the window is to explain. That reads
/// as far back as the longest one began. If short requests have slowed down, it leaves the long ones out of both sides.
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
    let baseline = Side::of(scope, &requests, &baseline).await?;
    let Side { all, long, .. } = &window;
    if long.count + baseline.long.count == 0 {
        return Ok(());
    }

    let is_about_time = about == Some(ChangeKind::Slower);
    if is_about_time && have_short_ones_slowed(&window, &baseline) {
        question.requests = requests.and(FieldExpr::Not(Box::new(Intrinsic::EndMinute.is_present())));
    } else if is_about_time || 2 * long.count > all.count || 2 * long.errors > all.errors {
        (question.requests, question.range) = (window.requests, window.starts);
        (question.baseline_requests, question.baseline_range) =
            (Some(baseline.requests), Some(baseline.starts));
    }
    Ok(())
}

/// Whether short requests account for most of a slowdown. Like the detector, it goes by the logarithms of durations,
/// because a few long requests move the mean by chance.
fn have_short_ones_slowed(window: &Side, baseline: &Side) -> bool {
    let has_short_ones = |side: &Side| side.long.count < side.all.count;
    let short_rise = (1.0 - window.long_share()) * (window.short_log() - baseline.short_log());
    let rise = window.log_mean() - baseline.log_mean();

    has_short_ones(window) && has_short_ones(baseline) && 2.0 * short_rise > rise.max(0.0)
}

/// The logarithm of a mean duration; 0 without requests.
fn log_of_mean(nanos: f64, requests: u64) -> f64 {
    (nanos / requests.max(1) as f64).max(1.0).ln()
}

impl Side {
    fn long_share(&self) -> f64 {
        self.long.count as f64 / self.all.count.max(1) as f64
    }

    fn short_log(&self) -> f64 {
        log_of_mean(self.all.sum - self.long.sum, self.all.count.saturating_sub(self.long.count))
    }

    /// The mean logarithm, as if all short requests took equally long, and all long ones, too.
    fn log_mean(&self) -> f64 {
        let long_log = log_of_mean(self.long.sum, self.long.count);
        self.long_share().mul_add(long_log - self.short_log(), self.short_log())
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
