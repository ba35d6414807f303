//! Finds call sites at which each call takes more or less time: in an operation, between two services, in a queue.
//! Self time tells whether a call has changed, and the critical path how much that matters.

use std::collections::BTreeMap;

use vivace_api::explain::{FindingKind, NodeKind};
use vivace_model::IndirectSort;
use vivace_model::time_units::MILLISECOND;
use vivace_traceql_syntax::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Literal};

use super::candidate::{Candidate, Cohorts, MINOR, NEGLIGIBLE};
use super::errors::commonest_reason;
use super::fact::{DelayCause, Fact, Place, SlowCalls, TimeChange, TimeSpent};
use super::gaps;
use super::requests::Requests;
use super::statistics::{
    BASELINE, Delta, MAJORITY, Observation, Observations, SIGNIFICANT_SCORE, SLOW_FACTOR, USUAL_QUANTILE,
    WINDOW, mean, mean_value, quantile, ratio, share_where, total_weight,
};

/// The error of slow calls is named if this share of them have one.
const FAILED_SHARE_MIN: f64 = 0.1;
/// From this share on, the slow calls are too many to be told apart from the mean.
const SLOW_SHARE_MAX: f64 = 0.6;
/// A change matters from this share of the duration of the requests that have the call.
const SHARE_MIN: f64 = 0.1;
/// The same for work that requests do not wait for.
const BACKGROUND_SHARE_MIN: f64 = 0.5;
/// Requests wait for all of a change if this share of it is on their critical path.
const AWAITED_SHARE_MIN: f64 = 0.95;

/// The change of each call site that both sides have.
pub(super) fn changes<'a>(requests: &Requests<'a>) -> Vec<Candidate<'a>> {
    let groups = comparable_calls(requests);
    let mut candidates: Vec<_> = groups.iter().filter_map(|calls| change(requests, calls)).collect();
    suspect_pools(&mut candidates);
    explain_queues(requests, &mut candidates);
    candidates
}

/// Without a baseline: what each call site adds to the mean request.
pub(super) fn parts<'a>(requests: &Requests<'a>) -> Vec<Candidate<'a>> {
    comparable_calls(requests).into_iter().filter_map(|calls| part(requests, calls)).collect()
}

/// The calls of each call site. All calls between two services are one group, as they cross the same network.
fn comparable_calls(requests: &Requests<'_>) -> Vec<Vec<usize>> {
    let mut groups = BTreeMap::<_, Vec<usize>>::new();
    for (position, site) in requests.sites.iter().enumerate() {
        let single_site = (!site.is_between_services()).then_some(position);
        let group = groups.entry((site.service, site.peer, single_site)).or_default();
        group.extend(&requests.calls_by_site[position]);
    }

    for calls in groups.values_mut() {
        calls.sort_unstable();
    }
    groups.into_values().collect()
}

fn part<'a>(requests: &Requests<'a>, calls: Vec<usize>) -> Option<Candidate<'a>> {
    let sides = requests.observe(&calls, |call| requests.calls[call].self_ms);
    let window = &sides[WINDOW];
    let site = requests.site_of(window.first()?.call);

    let calls_per_request = requests.calls_per_request(window);
    let ms_per_call = mean_value(window);
    let ms_per_request = calls_per_request * awaited_ms(requests, window);
    let share_of_duration = (ms_per_request > 0.0).then(|| requests.share_of_duration(ms_per_request));
    let impact = match share_of_duration {
        Some(share) => share,
        None => MINOR * requests.share_of_duration(calls_per_request * ms_per_call).min(1.0),
    };

    let reach = requests.share_with(window);
    let repeats = ratio(calls_per_request, reach);
    Some(Candidate {
        fact: Fact::TimeSpent(TimeSpent {
            site,
            ms_per_call,
            repeats,
            reach,
            share_of_duration,
            is_own_work: false,
        }),
        service: site.service,
        culprits: Vec::new(),
        is_significant: false,
        change_ms: ms_per_request,
        score: SIGNIFICANT_SCORE,
        impact,
        calls,
        conditions: Vec::new(),
        cohorts: Cohorts::all_affected(&sides),
    })
}

/// How long a request waits for one of these calls itself.
fn awaited_ms(requests: &Requests<'_>, calls: &[Observation]) -> f64 {
    mean(calls, |observation| {
        let call = &requests.calls[observation.call];
        if call.is_background { 0.0 } else { call.critical_ms }
    })
}

/// The calls that are much slower than usual.
/// A fault in a part of the traffic makes the mean uncertain, but shows in their share.
struct Tail {
    /// A call that takes longer is slow.
    slow_ms: f64,
    slow_share: Delta,
    /// Whether the share of slow calls has clearly moved in the same direction as the mean.
    confirms_mean: bool,
    /// Whether the slow calls account for most of a slowdown.
    explains_slowdown: bool,
}

impl Tail {
    /// None if a side has no calls.
    fn of(sides: &Observations, means: Delta) -> Option<Self> {
        let usual_now = quantile(&sides[WINDOW], USUAL_QUANTILE)?;
        let usual_before = quantile(&sides[BASELINE], USUAL_QUANTILE)?;
        let is_slower = means.change() > 0.0;
        let usual_ms = if is_slower { usual_before.value } else { usual_now.value };

        let slow_ms = SLOW_FACTOR * usual_ms;
        let slow_share = Delta::of_shares(sides, |ms| ms > slow_ms);
        let confirms_mean = slow_share.is_clear && (slow_share.change() > 0.0) == is_slower;

        let ms_in_slow_calls =
            mean(&sides[WINDOW], |call| if call.value > slow_ms { call.value } else { 0.0 });
        let explains_slowdown = confirms_mean && is_slower && ms_in_slow_calls > means.change() / 2.0;
        Some(Self { slow_ms, slow_share, confirms_mean, explains_slowdown })
    }
}

/// What the change of some calls does to the requests.
struct Cost {
    /// What it adds to the mean duration of all requests.
    change_ms: f64,
    is_background: bool,
    is_awaited: bool,
    impact: f64,
    /// Whether it is large enough to be significant.
    matters: bool,
}

impl Cost {
    fn of(
        requests: &Requests<'_>,
        sides: &Observations,
        means: Delta,
        tail: &Tail,
        cohorts: &Cohorts,
    ) -> Self {
        let [window, baseline] = sides;
        let calls_per_request = requests.calls_per_request(window);
        let reach = requests.share_with(window);

        // A call that has only moved onto the critical path has added nothing itself.
        let awaited_change = awaited_ms(requests, window) - awaited_ms(requests, baseline);
        let change_ms =
            calls_per_request * awaited_change.clamp(means.change().min(0.0), means.change().max(0.0));

        // Background work adds nothing to the duration, so its size is the change of its self time.
        let is_background =
            share_where(window, |observed| requests.calls[observed.call].is_background) > MAJORITY;
        let size_ms = if is_background { calls_per_request * means.change() } else { change_ms };
        let impact = if is_background {
            reach * ratio(size_ms.abs(), size_ms.abs() + requests.mean_ms[WINDOW])
        } else {
            requests.share_of_duration(size_ms.abs())
        };

        let mean_request_ms = |calls: &[Observation]| mean(calls, |call| requests.all[call.request].ms);
        let request_ms = mean_request_ms(window).max(mean_request_ms(baseline));
        let share_min = if is_background { BACKGROUND_SHARE_MIN } else { SHARE_MIN };
        let matters_on_average = ratio(size_ms * means.change().signum(), reach) >= share_min * request_ms;
        let matters_to_affected =
            tail.explains_slowdown && ratio(size_ms, requests.share_with(&cohorts.affected)) >= request_ms;

        let is_awaited = awaited_change / means.change() >= AWAITED_SHARE_MIN;
        Self {
            change_ms,
            is_background,
            is_awaited,
            impact,
            matters: matters_on_average || matters_to_affected,
        }
    }
}

/// The change of the self time of some sorted calls.
pub(super) fn change<'a>(requests: &Requests<'a>, calls: &[usize]) -> Option<Candidate<'a>> {
    let site = requests.site_of(calls[0]);
    let sides = requests.observe(calls, |call| requests.calls[call].self_ms);
    let means = Delta::of_means(&sides);
    let is_slower = means.change() > 0.0;
    let tail = Tail::of(&sides, means)?;

    let threshold_ms = if tail.explains_slowdown { tail.slow_ms } else { means.now.midpoint(means.before) };
    let cohorts = Cohorts::new(&sides, |ms| (ms > threshold_ms) == is_slower);
    let cost = Cost::of(requests, &sides, means, &tail, &cohorts);

    // A wait in a queue is no span, so a query cannot ask for its length.
    let mut conditions = Vec::new();
    if is_slower && site.kind != NodeKind::Queue {
        conditions.push(slower_than(requests, &sides[WINDOW], threshold_ms));
    }

    let share = tail.slow_share.now;
    let are_few_slow = tail.explains_slowdown && share < SLOW_SHARE_MAX;
    let is_significant = cost.matters && (means.is_clear || tail.confirms_mean);
    let is_own_slowdown = is_slower && site.may_work();

    let origins: Vec<_> =
        cohorts.affected.iter().copied().filter(|slow| requests.calls[slow.call].is_error_origin()).collect();
    let do_many_fail = total_weight(&origins) >= FAILED_SHARE_MIN * total_weight(&cohorts.affected);

    let change = TimeChange {
        site,
        ms_per_call: means,
        is_background: cost.is_background,
        is_awaited: cost.is_awaited,
        delays_requests: cost.change_ms > NEGLIGIBLE * means.change(),
        slow_calls: are_few_slow.then(|| SlowCalls { share, ms_per_call: mean_value(&cohorts.affected) }),
        dependency: requests.shared_dependency(calls),
        place: (is_own_slowdown && is_significant).then(|| gaps::place(requests, &sides)).flatten(),
        reason: commonest_reason(requests, &origins).filter(|_| is_own_slowdown && do_many_fail),
        cause: None,
        is_own_work: false,
    };
    Some(Candidate {
        fact: Fact::TimeChange(change),
        service: if is_slower { site.serving_service() } else { site.service },
        culprits: Vec::new(),
        is_significant,
        change_ms: cost.change_ms,
        score: means.score.max(tail.slow_share.score),
        impact: if is_slower { cost.impact } else { cost.impact * MINOR * MINOR },
        calls: sides[WINDOW].iter().map(|observation| observation.call).collect(),
        conditions,
        cohorts,
    })
}

/// The condition for a self time above a threshold, which is rounded down to two digits.
fn slower_than(requests: &Requests<'_>, calls: &[Observation], threshold_ms: f64) -> FieldExpr {
    let nanos = (threshold_ms * MILLISECOND as f64) as i64;
    let second_digit = 10_i64.pow(nanos.max(10).ilog10() - 1);
    let rounded = nanos / second_digit * second_digit;

    // The duration is cheaper to search, and for leaves it is the self time.
    let are_leaves =
        calls.iter().all(|observation| observation.value >= requests.calls[observation.call].ms());
    let field = if are_leaves || requests.is_masked { Intrinsic::Duration } else { Intrinsic::SelfTime };
    field.op(BinaryOp::Greater, Literal::Duration(rounded))
}

/// What several operations have in common before their first statement is the wait for a connection.
fn suspect_pools(candidates: &mut [Candidate<'_>]) {
    // For each service, whether each of its slow operations loses its time there.
    let mut places = BTreeMap::<&str, Vec<bool>>::new();
    for candidate in candidates.iter().filter(|candidate| candidate.is_significant) {
        if let Fact::TimeChange(change) = &candidate.fact
            && change.kind() == FindingKind::Slower
        {
            let is_before_statement = matches!(change.place, Some(Place::BeforeFirstStatement));
            places.entry(change.site.service).or_default().push(is_before_statement);
        }
    }
    places.retain(|_, places| {
        places.len() > 1 && places.iter().all(|is_before_statement| *is_before_statement)
    });

    for candidate in candidates {
        if let Fact::TimeChange(change @ TimeChange { place: Some(Place::BeforeFirstStatement), .. }) =
            &mut candidate.fact
            && let Some(places) = places.get(change.site.service)
        {
            change.cause = Some(DelayCause::ConnectionPool { operations: places.len() });
        }
    }
}

/// A queue grows if its consumer is slow, so it gets the consumer's largest slowdown as its cause, and ranks above it.
/// But a message cannot wait longer for that reason than the consumer has lost in all its calls together,
/// at most since the baseline.
fn explain_queues(requests: &Requests<'_>, candidates: &mut [Candidate<'_>]) {
    // In this order, the largest slowdown of each service is inserted last.
    candidates.indirect_sort_by(|left, right| left.impact.total_cmp(&right.impact));
    let mut largest_slowdowns = BTreeMap::new();
    let mut lost_ms = BTreeMap::<&str, f64>::new();
    let calls_per_weight = requests.requests_per_weight[WINDOW] * windows_since_baseline(requests);
    for candidate in &*candidates {
        let Fact::TimeChange(change) = &candidate.fact else { continue };
        if candidate.is_significant && matches!(change.kind(), FindingKind::Slower | FindingKind::Waiting) {
            let cause = DelayCause::SlowConsumer { site: change.site, ms_per_call: change.ms_per_call };
            largest_slowdowns.insert(change.site.service, (cause, candidate.impact));

            let callers = candidate.calls.iter().map(|call| requests.request_of(*call));
            let weight: f64 =
                callers.filter(|caller| caller.side == WINDOW).map(|caller| caller.weight).sum();
            *lost_ms.entry(change.site.service).or_default() +=
                weight * calls_per_weight * change.ms_per_call.change();
        }
    }

    for candidate in candidates {
        let Fact::TimeChange(change) = &mut candidate.fact else { continue };
        if change.kind() == FindingKind::Queue
            && let Some(&(cause, impact)) = largest_slowdowns.get(change.site.service)
            && lost_ms[change.site.service] >= change.ms_per_call.change()
        {
            change.cause = Some(cause);
            candidate.impact += impact;
        }
    }
}

/// The time from the end of the baseline to the end of the window, in lengths of the window. At least one.
fn windows_since_baseline(requests: &Requests<'_>) -> f64 {
    let starts = |side: usize| {
        requests.all.iter().filter(move |request| request.side == side).map(|request| request.start)
    };
    let first = starts(WINDOW).min().unwrap_or(0);
    let last = starts(WINDOW).max().unwrap_or(0);
    let since = starts(BASELINE).max().map_or(first, |end| end.min(first));

    ratio((last - since) as f64, (last - first) as f64).max(1.0)
}
