//! Finds call sites at which more or fewer errors begin, and the message that accounts for them.
//! An origin is a call at which an error began.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use vivace_model::IndirectSort;
use vivace_traceql_syntax::ast::{Field, Intrinsic};

use super::candidate::{Candidate, Cohorts, MINOR};
use super::dependency::{self, Dependency};
use super::fact::{DependencyCalls, ErrorIncrease, ErrorOrigin, Errors, Fact, FailureReason};
use super::instances;
use super::queries::shared_error_message;
use super::requests::{Request, Requests, begins_with_status_code};
use super::statistics::{
    BASELINE, Delta, MAJORITY, Observation, Observations, SIGNIFICANT_SCORE, WINDOW, first_per_request,
    heaviest, indicator, is_yes, mean, ratio, share_where, total_weight,
};

/// The call sites with the most errors that are tested.
const SITES_MAX: usize = 30;
/// The impact of a request that fails, and of one that survives an error. One that is only slow has less than 1.
const FAILED_IMPACT: f64 = 2.0;
pub(super) const SURVIVED_IMPACT: f64 = 0.3;
/// One message accounts for a change of errors if it has this share of it.
const MESSAGE_SHARE_MIN: f64 = 0.7;

/// A share above one half cannot double, so a jump by this much is large enough, too.
const SHARE_JUMP: f64 = 0.2;
/// Errors are those of a whole service if so many of its operations have them.
const SPREAD_OPERATIONS_MIN: usize = 3;

/// The first errors may be everyday ones, or those of an instance that shuts down. So many percent are skipped.
const EARLY_PERCENT: usize = 10;

/// The errors of one call site that have the same message.
#[derive(Default)]
struct MessageGroup {
    /// By how much the number of these errors per request has grown.
    growth: f64,
    origins: Vec<usize>,
}

/// The calls that reach a dependency from any service, or a service from one other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Link<'a> {
    callee: Dependency<'a>,
    /// None for a dependency.
    caller: Option<&'a str>,
}

/// Without a baseline, these are all errors. `is_of_selection`: the question picks out the window's requests.
pub(super) fn changes<'a>(requests: &Requests<'a>, is_of_selection: bool) -> Vec<Candidate<'a>> {
    // Unanswered calls count for their callee, whichever of its instances their names have.
    let mut origins_by_target = BTreeMap::<_, Vec<usize>>::new();
    let mut calls_by_target = vec![Vec::new(); requests.sites.len()];
    for (position, call) in requests.calls.iter().enumerate() {
        calls_by_target[call.target].push(position);
        if call.is_error_origin() {
            origins_by_target.entry((call.target, call.lacks_server())).or_default().push(position);
        }
    }

    let mut groups: Vec<_> = origins_by_target.into_iter().collect();
    groups.indirect_sort_by_key(|(_, origins)| Reverse(origins.len()));
    groups.truncate(SITES_MAX);

    let mut candidates = Vec::new();
    for ((target, _), origins) in groups {
        let origins = with_main_message(requests, origins);
        candidates.extend(change(requests, &calls_by_target[target], origins, is_of_selection));
    }

    join_by_link(requests, &mut candidates, is_of_selection);
    join_by_service(requests, &mut candidates, is_of_selection);
    candidates
}

/// If many operations of a service fail in the same way, the service fails. Each alone may show too little.
fn join_by_service<'a>(requests: &Requests<'a>, candidates: &mut Vec<Candidate<'a>>, is_of_selection: bool) {
    let mut origins_by_service = BTreeMap::<_, Vec<usize>>::new();
    for (position, call) in requests.calls.iter().enumerate() {
        if call.is_error_origin() && requests.is_entry(position) {
            origins_by_service.entry(requests.site_of(position).service).or_default().push(position);
        }
    }

    for (service, origins) in origins_by_service {
        let origins = with_main_message(requests, origins);
        let [failures, _] = observe_whether(requests, &origins, |_| true);

        let site_of = |failure: &Observation| requests.calls[failure.call].site;
        let sites: HashSet<_> = failures.iter().map(site_of).collect();
        let main_site = heaviest(&failures, |failure| Some(site_of(failure)));
        let main_share = share_where(&failures, |failure| Some(site_of(failure)) == main_site);
        let is_one_error = failure_reason(requests, &failures).is_none_or(|reason| reason.is_only_one);
        if sites.len() < SPREAD_OPERATIONS_MIN || main_share > MAJORITY || !is_one_error {
            continue;
        }

        let joined = change(requests, &requests.entries_of(service), origins, is_of_selection);
        let Some(mut joined) = joined.filter(|joined| joined.is_significant) else { continue };
        if let Fact::Errors(errors) = &mut joined.fact {
            errors.is_of_whole_service = true;
        }

        candidates.retain(|candidate| !is_part_of(candidate, &joined));
        candidates.push(joined);
    }
}

/// Whether most errors of a candidate are among those of another.
fn is_part_of(part: &Candidate<'_>, whole: &Candidate<'_>) -> bool {
    let shared = part.calls.iter().filter(|call| whole.calls.binary_search(call).is_ok());
    2 * shared.count() > part.calls.len()
}

/// Tests each link as a whole. Its call sites may each be too rare, as when their names have ids.
fn join_by_link<'a>(requests: &Requests<'a>, candidates: &mut Vec<Candidate<'a>>, is_of_selection: bool) {
    let mut calls_by_link = BTreeMap::<_, Vec<usize>>::new();
    for call in 0..requests.calls.len() {
        if let Some(link) = link_of(requests, call) {
            calls_by_link.entry(link).or_default().push(call);
        }
    }

    let mut links = Vec::from_iter(calls_by_link);
    links.sort_by_cached_key(|(_, calls)| Reverse(origins_among(requests, calls).count()));
    for (link, calls) in links.into_iter().take(SITES_MAX) {
        let (origins, are_alike) = main_errors_of_each_caller(requests, &calls);
        let whole = change(requests, &calls, origins, is_of_selection);
        let Some(mut whole) = whole.filter(|whole| whole.is_significant) else { continue };

        // A call site tells more if it alone has changed, or if the call sites fail for different reasons.
        let parts = candidates.iter().filter(|part| part.is_significant && is_part_of(part, &whole));
        if let Some(largest) = parts.max_by(|left, right| left.impact.total_cmp(&right.impact)) {
            let mut others = whole.calls.clone();
            others.retain(|origin| largest.calls.binary_search(origin).is_err());
            let rest = change(requests, &calls, others, is_of_selection);
            if !are_alike || !rest.is_some_and(|rest| rest.is_significant) {
                continue;
            }
        }

        let callers: BTreeSet<_> =
            whole.calls.iter().map(|origin| requests.site_of(*origin).service).collect();
        if let Fact::Errors(errors) = &mut whole.fact {
            errors.statement = None;
            errors.all_calls =
                Some(DependencyCalls { dependency: link.callee, callers: Vec::from_iter(callers) });
        }
        if link.caller.is_none() {
            let clients = calls.iter().filter_map(|call| requests.calls[*call].source);
            whole.conditions.push(dependency::condition(clients));
        }

        candidates.retain(|candidate| !is_part_of(candidate, &whole));
        candidates.push(whole);
    }
}

fn link_of<'a>(requests: &Requests<'a>, call: usize) -> Option<Link<'a>> {
    let target = requests.sites[requests.calls[call].target];
    if target.is_between_services() {
        let callee = Dependency { name: target.peer, system: None };
        return Some(Link { callee, caller: Some(target.service) });
    }
    requests.dependency_of(call).map(|callee| Link { callee, caller: None })
}

/// The sorted origins with the main message of their service, and whether each service has one message.
/// Each service has its own driver, with its own messages.
fn main_errors_of_each_caller(requests: &Requests<'_>, calls: &[usize]) -> (Vec<usize>, bool) {
    let mut origins_by_caller = BTreeMap::<_, Vec<usize>>::new();
    for origin in origins_among(requests, calls) {
        origins_by_caller.entry(requests.site_of(origin).service).or_default().push(origin);
    }

    let mut all_origins = Vec::new();
    let mut are_alike = true;
    for origins in origins_by_caller.into_values() {
        let origins = with_main_message(requests, origins);
        let [failures, _] = observe_whether(requests, &origins, |_| true);
        are_alike &= failure_reason(requests, &failures).is_none_or(|reason| reason.is_only_one);
        all_origins.extend(origins);
    }

    all_origins.sort_unstable();
    (all_origins, are_alike)
}

fn origins_among(requests: &Requests<'_>, calls: &[usize]) -> impl Iterator<Item = usize> {
    calls.iter().copied().filter(|call| requests.calls[*call].is_error_origin())
}

/// The errors of an operation that the baseline lacks count, too.
fn weight_of(request: &Request<'_>) -> f64 {
    if request.side == WINDOW { request.sampling_weight } else { request.weight }
}

/// The answer of each call to a question, with the weights that errors have.
pub(super) fn observe_whether(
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
    let is_verbatim = failures.iter().all(|failure| requests.calls[failure.call].reason == message);
    Some(FailureReason { message, is_only_one, is_verbatim })
}

/// Whether clients fail about as often as before. If their server falls silent, its usual errors seem to begin in them.
fn fail_as_before(requests: &Requests<'_>, clients: &[usize]) -> bool {
    let sides = observe_whether(requests, clients, |call| requests.calls[call].failed);
    !sides[BASELINE].is_empty() && !Delta::of_shares(&sides, is_yes).is_clear
}

/// Whether each request has one of these errors.
pub(super) fn observe_requests_with(requests: &Requests<'_>, origins: &[usize]) -> Observations {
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

/// What the failed calls of the window, which are in time order, show of their callee.
fn origin_of<'a>(requests: &Requests<'a>, failures: &[Observation]) -> ErrorOrigin<'a> {
    let Some(early) = failures.get(failures.len() * EARLY_PERCENT / 100) else { return ErrorOrigin::Here };

    let early = &requests.calls[early.call];
    if early.lacks_server() {
        let callee = requests.sites[early.target].peer;
        return ErrorOrigin::Unanswered { vanished: instances::vanished(requests, callee, early.time.start) };
    }

    let lacks_reason = |failure: &Observation| {
        let reason = requests.calls[failure.call].reason;
        let is_only_code = begins_with_status_code(reason) && reason.split(' ').count() == 2;
        requests.is_entry(failure.call) && (reason.is_empty() || is_only_code)
    };
    if share_where(failures, lacks_reason) > MAJORITY {
        return ErrorOrigin::Unknown;
    }

    let gave_up = |client: &Observation| {
        let server = requests.server_of(client.call);
        server.is_some_and(|server| requests.calls[server].ms() > requests.calls[client.call].ms())
    };
    if share_where(failures, gave_up) > MAJORITY { ErrorOrigin::AnsweredTooLate } else { ErrorOrigin::Here }
}

/// The change of the errors among some calls. Those and `origins` are sorted.
fn change<'a>(
    requests: &Requests<'a>,
    calls: &[usize],
    origins: Vec<usize>,
    is_of_selection: bool,
) -> Option<Candidate<'a>> {
    let first_origin = &requests.calls[*origins.first()?];
    let is_unanswered = first_origin.lacks_server();
    let site = requests.sites[first_origin.target];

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

    let mut conditions = vec![Intrinsic::Origin.expr()];
    conditions.extend(shared_error_message(requests, &origins));

    let increase = is_more.then(|| {
        let reason = failure_reason(requests, &cohorts.affected);
        let is_healed = |failure: &Observation| {
            requests.calls[failure.call].role.is_healed && !requests.all[failure.request].failed
        };
        let healed_share = share_where(&first_failures, is_healed);
        ErrorIncrease { healed_share, origin: origin_of(requests, &cohorts.affected), reason }
    });
    let errors = Errors {
        site,
        statement: requests.sites[first_origin.site].statement(),
        dependency: requests.shared_dependency(&origins),
        all_calls: None,
        is_of_whole_service: false,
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
        culprits: Vec::new(),
        is_significant: share_of_requests.is_clear
            || (share_of_requests.is_more_than_chance() && share_of_requests.change().abs() >= SHARE_JUMP),
        // No other finding has the time of calls that got no answer.
        change_ms: if is_unanswered { change_ms(requests, &by_call) } else { 0.0 },
        score: if by_request[BASELINE].is_empty() { SIGNIFICANT_SCORE } else { share_of_requests.score },
        impact: share_of_requests.change().abs() * impact_per_request,
        calls: origins,
        conditions,
        cohorts,
    })
}
