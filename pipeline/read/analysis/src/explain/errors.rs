//! Finds call sites at which more or fewer errors begin, and the message that accounts for them.
//! An origin is a call at which an error began.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use vivace_traceql::ast::{Field, Intrinsic, Status};

use super::candidate::{Candidate, Cohorts, MINOR};
use super::fact::{ErrorIncrease, Errors, Fact, FailureReason};
use super::queries::shared_error_message;
use super::requests::{Request, Requests};
use super::statistics::{
    BASELINE, Delta, Observation, Observations, SIGNIFICANT_SCORE, WINDOW, first_per_request, indicator,
    is_yes, mean, ratio, share_where, total_weight,
};

/// The call sites with the most errors that are tested.
const SITES_MAX: usize = 30;
/// The impact of a request that fails, and of one that survives an error. One that is only slow has less than 1.
const FAILED_IMPACT: f64 = 2.0;
const SURVIVED_IMPACT: f64 = 0.3;
/// One message accounts for a change of errors if it has this share of it.
const MESSAGE_SHARE_MIN: f64 = 0.7;

/// The errors of one call site that have the same message.
#[derive(Default)]
struct MessageGroup {
    /// By how much the number of these errors per request has grown.
    growth: f64,
    origins: Vec<usize>,
}

/// Without a baseline, these are all errors. `is_of_selection`: the question picks out the window's requests.
pub(super) fn changes<'a>(requests: &Requests<'a>, is_of_selection: bool) -> Vec<Candidate<'a>> {
    let mut origins_by_site: Vec<Vec<usize>> = Vec::new();
    for calls in &requests.calls_by_site {
        origins_by_site.push(origins_among(requests, calls).collect());
    }
    origins_by_site.sort_by_key(|origins| Reverse(origins.len()));
    origins_by_site.truncate(SITES_MAX);

    let mut calls_by_target = vec![Vec::new(); requests.sites.len()];
    for (position, call) in requests.calls.iter().enumerate() {
        calls_by_target[call.target].push(position);
    }

    let mut candidates = Vec::new();
    for origins in origins_by_site {
        let origins = with_main_message(requests, origins);
        candidates.extend(change(requests, &calls_by_target, origins, is_of_selection));
    }
    candidates
}

fn origins_among(requests: &Requests<'_>, calls: &[usize]) -> impl Iterator<Item = usize> {
    calls.iter().copied().filter(|call| requests.calls[*call].is_error_origin())
}

/// The errors of an operation that the baseline lacks count, too.
fn weight_of(request: &Request<'_>) -> f64 {
    if request.side == WINDOW { request.trace.weight } else { request.weight }
}

/// The answer of each call to a question, with the weights that errors have.
fn observe_whether(
    requests: &Requests<'_>,
    calls: &[usize],
    condition: impl Fn(usize) -> bool,
) -> Observations {
    requests.observe_weighted(calls, weight_of, |call| indicator(condition(call)))
}

/// The words of a message without the ids and numbers in it. Status codes stay.
fn pattern(reason: &str) -> Vec<&str> {
    let has_status_code = reason.starts_with("HTTP ");
    let has_digit = |word: &str| word.contains(|letter: char| letter.is_ascii_digit());
    reason.split(' ').filter(|word| has_status_code || !has_digit(word)).collect()
}

/// The errors with one message, if that accounts for most of the change. Everyday errors would blur who is affected.
fn with_main_message(requests: &Requests<'_>, origins: Vec<usize>) -> Vec<usize> {
    let mut groups = BTreeMap::<_, MessageGroup>::new();
    for &call in &origins {
        let request = requests.request_of(call);
        let share = weight_of(request) / requests.population[request.side];

        let group = groups.entry(pattern(requests.calls[call].reason)).or_default();
        group.growth += if request.side == WINDOW { share } else { -share };
        group.origins.push(call);
    }

    let total_growth: f64 = groups.values().map(|group| group.growth).sum();
    match groups.into_values().max_by(|left, right| left.growth.total_cmp(&right.growth)) {
        Some(largest) if largest.growth >= MESSAGE_SHARE_MIN * total_growth.abs() => largest.origins,
        _ => origins,
    }
}

/// The commonest message of those of the calls that have failed.
pub(super) fn commonest_reason<'a>(requests: &Requests<'a>, calls: &[Observation]) -> Option<&'a str> {
    // For each pattern, its first message and the weight of all its calls.
    let mut reasons = BTreeMap::<_, (&str, f64)>::new();
    for observation in calls {
        let call = &requests.calls[observation.call];
        if call.failed && !call.reason.is_empty() {
            let (_, weight) = reasons.entry(pattern(call.reason)).or_insert((call.reason, 0.0));
            *weight += observation.weight;
        }
    }

    let commonest = reasons.into_values().max_by(|(_, left), (_, right)| left.total_cmp(right));
    commonest.map(|(reason, _)| reason)
}

fn failure_reason<'a>(requests: &Requests<'a>, failures: &[Observation]) -> Option<FailureReason<'a>> {
    let message = commonest_reason(requests, failures)?;
    let commonest = pattern(message);
    let is_only_one =
        failures.iter().all(|failure| pattern(requests.calls[failure.call].reason) == commonest);
    Some(FailureReason { message, is_only_one })
}

/// Whether clients fail about as often as before. If their server falls silent, its usual errors seem to begin in them.
fn fail_as_before(requests: &Requests<'_>, clients: &[usize]) -> bool {
    let sides = observe_whether(requests, clients, |call| requests.calls[call].failed);
    !sides[BASELINE].is_empty() && !Delta::of_shares(&sides, is_yes).is_clear
}

/// Whether each request has one of these errors.
fn observe_requests_with(requests: &Requests<'_>, origins: &[usize]) -> Observations {
    let with_error: HashSet<_> = origins.iter().map(|call| requests.calls[*call].request).collect();
    observe_whether(requests, &requests.root_calls(), |root| {
        with_error.contains(&requests.calls[root].request)
    })
}

/// What the change in the time of these calls adds to the mean request.
fn change_ms(requests: &Requests<'_>, calls: &Observations) -> f64 {
    let mean_ms = |side: usize| mean(&calls[side], |observation| requests.calls[observation.call].total_ms);
    let change_per_call = mean_ms(WINDOW) - mean_ms(BASELINE);
    ratio(change_per_call * total_weight(&calls[WINDOW]), requests.population[WINDOW])
}

/// The change of the errors at one call site. `origins` are sorted.
fn change<'a>(
    requests: &Requests<'a>,
    calls_by_target: &[Vec<usize>],
    origins: Vec<usize>,
    is_of_selection: bool,
) -> Option<Candidate<'a>> {
    let first_origin = &requests.calls[*origins.first()?];
    let is_unanswered = first_origin.lacks_server();
    let site = requests.sites[first_origin.target];
    let calls = &calls_by_target[first_origin.target];

    // Requests are tested, not calls, as the baseline may not have the call site.
    let by_request = observe_requests_with(requests, &origins);
    let share_of_requests = Delta::of_shares(&by_request, is_yes);
    let is_more = share_of_requests.change() > 0.0;

    let by_call = observe_whether(requests, calls, |call| origins.binary_search(&call).is_ok());
    let share_of_calls = Delta::of_shares(&by_call, is_yes);
    let calls_disagree = (share_of_calls.now > share_of_calls.before) != is_more;
    if by_call[WINDOW].is_empty() || calls_disagree || (is_unanswered && fail_as_before(requests, calls)) {
        return None;
    }

    let cohorts = Cohorts::new(&by_call, |value| is_yes(value) == is_more);
    let side_with_more_errors = if is_more { WINDOW } else { BASELINE };
    let failures = &observe_whether(requests, &origins, |_| true)[side_with_more_errors];
    let first_failures: Vec<_> = first_per_request(failures).collect();
    let fatal_share = share_where(&first_failures, |failure| requests.all[failure.request].failed);
    let impact_per_request =
        if is_more { SURVIVED_IMPACT + (FAILED_IMPACT - SURVIVED_IMPACT) * fatal_share } else { MINOR };

    let mut conditions = vec![Intrinsic::Status.equals(Status::Error)];
    conditions.extend(shared_error_message(requests, &origins));

    let increase = is_more.then(|| {
        let reason = failure_reason(requests, &cohorts.affected);
        ErrorIncrease { fatal_share, is_unanswered, reason }
    });
    let errors = Errors {
        site,
        statement: requests.sites[first_origin.site].statement(),
        failed_share: share_of_calls,
        has_baseline: !by_call[BASELINE].is_empty(),
        is_of_selection,
        reason: commonest_reason(requests, failures),
        has_other_errors: origins_among(requests, calls).count() > origins.len(),
        increase,
    };
    Some(Candidate {
        fact: Fact::Errors(errors),
        service: site.serving_service(),
        is_significant: share_of_requests.is_clear,
        // No other finding has the time of calls that got no answer.
        change_ms: if is_unanswered { change_ms(requests, &by_call) } else { 0.0 },
        score: if by_request[BASELINE].is_empty() { SIGNIFICANT_SCORE } else { share_of_requests.score },
        impact: share_of_requests.change().abs() * impact_per_request,
        calls: origins,
        conditions,
        cohorts,
    })
}
