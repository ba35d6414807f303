//! Finds places at which more or fewer errors begin, and the message that accounts for them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use vivace_api::explain::{Finding, FindingKind, NodeKind};
use vivace_traceql::ast::{Field, Intrinsic, Status};

use super::candidate::{Candidate, Groups, MINOR};
use super::queries::message_of;
use super::requests::{BEFORE, NOW, Place, Request, Requests};
use super::statistics::{Observation, SIGNIFICANT, Shift, mean, ratio, weight};
use super::words::{from, percent};

/// The places with the most errors that are tested.
const PLACES_MAX: usize = 30;
/// The impact of a request that fails, and of one that survives an error. One that is only slow has less than 1.
const FAILED: f64 = 2.0;
const SURVIVED: f64 = 0.3;

/// Without a baseline, these are all errors.
pub(super) fn changes(requests: &Requests<'_>) -> Vec<Candidate> {
    let origins =
        |calls: &Vec<usize>| calls.iter().copied().filter(|it| requests.calls[*it].is_origin()).collect();
    let mut places: Vec<Vec<usize>> = requests.calls_at.iter().map(origins).collect();
    places.sort_by_key(|origins| Reverse(origins.len()));
    let mut by_target = vec![Vec::new(); places.len()];
    requests.calls.iter().enumerate().for_each(|(position, call)| by_target[call.target].push(position));
    places
        .into_iter()
        .take(PLACES_MAX)
        .filter_map(|origins| change(requests, &by_target, narrowed(requests, origins)))
        .collect()
}

/// The errors of an operation that the baseline lacks count, too.
fn weight_of(request: &Request<'_>) -> f64 {
    if request.side == NOW { request.trace.weight } else { request.weight }
}

/// A message without the ids and numbers in it. Status codes stay.
fn pattern(reason: &str) -> Vec<&str> {
    let has_code = reason.starts_with("HTTP ");
    reason.split(' ').filter(|word| has_code || !word.contains(|it: char| it.is_ascii_digit())).collect()
}

/// The errors with one message, if that accounts for most of the change. Everyday errors would blur who is affected.
fn narrowed(requests: &Requests<'_>, origins: Vec<usize>) -> Vec<usize> {
    let mut messages = BTreeMap::<_, (f64, Vec<usize>)>::new();
    for &call in &origins {
        let (gain, calls) = messages.entry(pattern(requests.calls[call].reason)).or_default();
        let request = requests.request_of(call);
        *gain += [1.0, -1.0][request.side] * weight_of(request) / requests.population[request.side];
        calls.push(call);
    }
    let total: f64 = messages.values().map(|(gain, _)| gain).sum();
    let largest = messages.into_values().max_by(|a, b| a.0.total_cmp(&b.0));
    largest.filter(|(gain, _)| *gain >= 0.7 * total.abs()).map_or(origins, |(_, calls)| calls)
}

/// Why most of those calls have failed that have.
pub(super) fn commonest_reason(requests: &Requests<'_>, calls: &[Observation]) -> Option<String> {
    let mut reasons = BTreeMap::new();
    for (call, weight) in calls.iter().map(|it| (&requests.calls[it.call], it.weight)) {
        if call.failed && !call.reason.is_empty() {
            reasons.entry(pattern(call.reason)).or_insert((0.0, call.reason)).0 += weight;
        }
    }
    reasons.into_values().max_by(|a, b| f64::total_cmp(&a.0, &b.0)).map(|(_, reason)| reason.to_owned())
}

/// The end of a clause about these failures.
fn with_reason(requests: &Requests<'_>, failures: &[Observation]) -> Option<String> {
    let reason = commonest_reason(requests, failures)?;
    let is_only = failures.iter().all(|it| pattern(requests.calls[it.call].reason) == pattern(&reason));
    Some(format!("{} with {reason}", if is_only { "" } else { ", most often" }))
}

/// The service to look at, and the words for what fails.
fn subject(place: Place<'_>) -> (&str, String) {
    match place.kind {
        NodeKind::Between => {
            (place.peer, format!("the calls from {} to {} {}", place.service, place.peer, place.name))
        }
        NodeKind::Statement => (place.service, format!("the runs of a query in {}", place.service)),
        _ if place.is_external() => {
            (place.service, format!("the calls from {} to {}", place.service, place.name))
        }
        _ => (place.service, format!("{} {}", place.service, place.name)),
    }
}

/// Whether clients fail about as often as before. If their server falls silent, its usual errors seem to begin in them.
fn has_moved(requests: &Requests<'_>, clients: &[usize]) -> bool {
    let sides = requests.observe_with(clients, weight_of, |call| requests.calls[call].failed.into());
    !sides[BEFORE].is_empty() && !Shift::of_shares(&sides, |it| it > 0.0).is_clear
}

fn change(requests: &Requests<'_>, by_target: &[Vec<usize>], origins: Vec<usize>) -> Option<Candidate> {
    let first = &requests.calls[*origins.first()?];
    let (place, target) = (requests.places[first.place], requests.places[first.target]);
    // Requests are tested, not calls, as the baseline may not have the place.
    let hit: HashSet<_> = origins.iter().map(|call| requests.calls[*call].request).collect();
    let hits = requests
        .observe_with(&requests.tops(), weight_of, |top| hit.contains(&requests.calls[top].request).into());
    let shift = Shift::of_shares(&hits, |it| it > 0.0);

    let alike = &by_target[first.target];
    let sides = requests.observe_with(alike, weight_of, |call| origins.binary_search(&call).is_ok().into());
    let Shift { now, before, .. } = Shift::of_shares(&sides, |it| it > 0.0);
    let is_more = shift.change() > 0.0;
    if sides[NOW].is_empty()
        || (now > before) != is_more
        || (first.lacks_server() && has_moved(requests, alike))
    {
        return None;
    }
    let groups = Groups::new(&sides, |it| (it > 0.0) == is_more);
    let failures = &requests.observe_with(&origins, weight_of, |_| 1.0)[if is_more { NOW } else { BEFORE }];
    let once: Vec<_> = failures.chunk_by(|a, b| a.request == b.request).map(|it| it[0]).collect();
    let fatal = mean(&once, |it| requests.all[it.request].failed.into());
    let (service, subject) = subject(target);
    let clause = format!("{} of {subject} fail", percent(now));
    let earlier =
        if sides[BEFORE].is_empty() { String::new() } else { format!(", {}", from(now, before, percent)) };
    let origin = if first.lacks_server() {
        format!("{service} has no span of them")
    } else {
        "the errors begin there".into()
    };
    let outcome = match fatal {
        _ if !is_more => String::new(),
        0.95.. => format!("; {origin}"),
        _ => format!("; {origin}, and {} of these requests succeed all the same", percent(1.0 - fatal)),
    };
    let [ms, ms_before] = sides.each_ref().map(|side| mean(side, |it| requests.calls[it.call].total_ms));
    let reason = commonest_reason(requests, failures);
    let has_others = alike.iter().filter(|call| requests.calls[**call].is_origin()).count() > origins.len();
    let how = if has_others { " with this error" } else { "" };
    let finding = Finding {
        kind: FindingKind::Errors,
        service: service.into(),
        summary: format!("{clause}{how}{earlier}{outcome}."),
        detail: reason.into_iter().chain(place.detail()).reduce(|a, b| format!("{a}, in {b}")),
        significant: shift.is_clear,
        figure: format!("{} fail", percent(now)),
        // No other finding has the time of calls that got no answer.
        change_ms: ratio(
            f64::from(first.lacks_server()) * (ms - ms_before) * weight(&sides[NOW]),
            requests.population[NOW],
        ),
        ..Finding::default()
    };
    Some(Candidate {
        finding,
        clause: clause + &with_reason(requests, &groups.affected).filter(|_| is_more).unwrap_or(earlier),
        score: if hits[BEFORE].is_empty() { SIGNIFICANT } else { shift.score },
        impact: shift.change().abs() * if is_more { SURVIVED + (FAILED - SURVIVED) * fatal } else { MINOR },
        conditions: [Intrinsic::Status.equals(Status::Error)]
            .into_iter()
            .chain(message_of(requests, &origins))
            .collect(),
        calls: origins,
        groups,
    })
}
