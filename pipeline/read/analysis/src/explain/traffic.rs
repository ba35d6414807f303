//! Finds changes in the requests themselves: their rate, their end, and their mix of operations.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_model::time_units::SECOND;

use super::candidate::{Candidate, Cohorts, MINOR, NEGLIGIBLE};
use super::fact::{Fact, Mix, Onset, RequestRate, RequestsStopped};
use super::requests::Requests;
use super::statistics::{
    BASELINE, Delta, MEDIAN, Observation, Observations, SIGNIFICANT_SCORE, WINDOW, by_cluster, quantile,
    ratio, total_weight,
};

/// Traffic always varies, so a change must have this factor.
const FACTOR_MIN: f64 = 2.0;
/// The least change in the share of an operation that is significant, if the share has doubled or halved.
const SHARE_CHANGE_MIN: f64 = 0.1;
/// The same if it has not.
const LARGE_SHARE_CHANGE_MIN: f64 = 2.0 * SHARE_CHANGE_MIN;
/// Requests have stopped after this time, and after this many times their longest pause.
const SILENCE_MIN: u64 = 45 * SECOND;
const PAUSES_MIN: u64 = 3;

/// How fast the requests of one side arrive.
struct ArrivalRate {
    per_second: f64,
    /// The variance of the rate's logarithm, for requests that come in bursts.
    log_variance: f64,
}

impl ArrivalRate {
    /// It counts from the first request to the last, as a range may begin before the data or end in the future.
    fn of(requests: &Requests<'_>, arrivals: &[Observation]) -> Option<Self> {
        let first_start = requests.all[arrivals.first()?.request].start;
        let last_start = requests.all[arrivals.last()?.request].start;
        if first_start == last_start {
            return None;
        }

        let seconds = (last_start - first_start) as f64 / SECOND as f64;
        let count = total_weight(arrivals);
        let squared_bursts: f64 = by_cluster(arrivals).map(|cluster| total_weight(cluster).powi(2)).sum();
        Some(Self { per_second: count / seconds, log_variance: squared_bursts / count.powi(2) })
    }
}

/// The requests with the weights of their sample. The value of each is the position of its operation's call site.
fn arrivals(requests: &Requests<'_>) -> Observations {
    requests.observe_weighted(
        &requests.root_calls(),
        |request| request.trace.weight,
        |root| requests.calls[root].site as f64,
    )
}

/// The change in the number of requests per second.
pub(super) fn rate<'a>(requests: &Requests<'a>) -> Option<Candidate<'a>> {
    let sides = arrivals(requests);
    let now = ArrivalRate::of(requests, &sides[WINDOW])?;
    let before = ArrivalRate::of(requests, &sides[BASELINE])?;

    let rate = RequestRate { per_second_now: now.per_second, per_second_before: before.per_second };
    let factor = rate.factor();
    let score = factor.ln().abs() / (now.log_variance + before.log_variance).sqrt();

    // More traffic may cause the other findings; less is rather their effect.
    let impact = if factor >= FACTOR_MIN { 1.0 - 1.0 / factor } else { NEGLIGIBLE * (1.0 - factor).abs() };

    // An operation that has most of the requests is their median.
    let typical_request = quantile(&sides[WINDOW], MEDIAN)?;
    Some(Candidate {
        fact: Fact::RequestRate(rate),
        service: requests.site_of(typical_request.call).service,
        is_significant: score >= SIGNIFICANT_SCORE && factor.max(1.0 / factor) >= FACTOR_MIN,
        change_ms: 0.0,
        score,
        impact,
        calls: Vec::new(),
        conditions: Vec::new(),
        cohorts: Cohorts::all_affected(&sides),
    })
}

/// The requests end long before the window does: for much longer than any earlier pause.
pub(super) fn stop<'a>(requests: &Requests<'a>, window: &Range<UnixNanos>) -> Option<Candidate<'a>> {
    let window = window.start.0..window.end.0;
    let sides = arrivals(requests);
    let per_second_before = ArrivalRate::of(requests, &sides[BASELINE])?.per_second;

    let start_of = |arrival: &Observation| requests.all[arrival.request].start;
    let neighbours = sides.iter().flat_map(|side| side.windows(2));
    let longest_pause = neighbours.map(|pair| start_of(&pair[1]) - start_of(&pair[0])).max()?;

    let last_request = sides[WINDOW].last().or(sides[BASELINE].last())?;
    let last_start = start_of(last_request);
    let silence = window.end.saturating_sub(last_start.max(window.start));
    if silence < SILENCE_MIN.max(longest_pause.saturating_mul(PAUSES_MIN)) {
        return None;
    }

    // The standard score of no arrivals at all is the root of the expected number. It rests on the sampled ones.
    let expected_requests = per_second_before * (silence / SECOND) as f64;
    let score = expected_requests.min(sides[BASELINE].len() as f64).sqrt();

    // A last request that lies in a distant baseline tells nothing of the time since then.
    let is_last_near_window = (window.start.saturating_sub(longest_pause)..window.end).contains(&last_start);
    let since = if is_last_near_window {
        Onset { nanos: last_start, may_be_earlier: false }
    } else {
        Onset { nanos: window.start, may_be_earlier: true }
    };

    let service = requests.site_of(last_request.call).service;
    Some(Candidate {
        fact: Fact::RequestsStopped(RequestsStopped { service, since, per_second_before }),
        service,
        is_significant: score >= SIGNIFICANT_SCORE,
        change_ms: 0.0,
        score,
        // What happened to the requests before they stopped comes first.
        impact: NEGLIGIBLE,
        calls: Vec::new(),
        conditions: Vec::new(),
        cohorts: Cohorts::all_affected(&sides),
    })
}

/// The operation whose share has changed most, and what the whole new mix does to the mean duration.
pub(super) fn mix<'a>(requests: &Requests<'a>) -> Option<Candidate<'a>> {
    let operation = most_changed_operation(requests)?;
    let is_operation = |value: f64| value == operation as f64;
    let sides = arrivals(requests);
    let share = Delta::of_shares(&sides, is_operation);
    let change_min = if share.is_clear { SHARE_CHANGE_MIN } else { LARGE_SHARE_CHANGE_MIN };

    // The requests of other operations differ in many attributes, so they would tell nothing of who.
    let mut cohorts = Cohorts::new(&sides, is_operation);
    cohorts.unaffected.clear();
    cohorts.baseline.retain(|arrival| is_operation(arrival.value));

    let site = requests.sites[operation];
    Some(Candidate {
        fact: Fact::Mix(Mix { operation: site, share }),
        service: site.service,
        is_significant: share.score >= SIGNIFICANT_SCORE && share.change().abs() >= change_min,
        change_ms: ms_due_to_mix(requests, WINDOW) - ms_due_to_mix(requests, BASELINE),
        score: share.score,
        impact: MINOR * share.change().abs(),
        calls: requests.calls_by_site[operation].clone(),
        conditions: Vec::new(),
        cohorts,
    })
}

/// The baseline's share counts twice in the divisor, so that an operation that grew wins over one that shrank as much.
fn most_changed_operation(requests: &Requests<'_>) -> Option<usize> {
    let distance = |[now, before]: [f64; 2]| (now - before).powi(2) / (now + 2.0 * before);
    let shares = requests.operation_shares().into_iter();
    let (operation, _) =
        shares.max_by(|(_, left), (_, right)| distance(*left).total_cmp(&distance(*right)))?;
    Some(operation)
}

/// The part of a side's mean duration that comparing like with like leaves out.
fn ms_due_to_mix(requests: &Requests<'_>, side: usize) -> f64 {
    let left_out = requests.of_side(side).map(|request| (request.trace.weight - request.weight) * request.ms);
    ratio(left_out.sum(), requests.population[side])
}
