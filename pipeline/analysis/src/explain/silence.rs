//! Finds services that are still called and answer, but send no spans.

use std::collections::BTreeMap;

use vivace_api::explain::{Finding, FindingKind, NodeKind};
use vivace_model::UnixNanos;

use super::candidate::{Candidate, Groups};
use super::requests::{NOW, Requests};
use super::statistics::Shift;
use super::words::{clock, from, percent};
use crate::timeline::SECOND;

/// The spans of the newest calls may still be in the batch of an exporter.
const EXPORT_DELAY: u64 = 15 * SECOND;
/// The least share of calls without a server span that is reported.
const SHARE_MIN: f64 = 0.05;
/// After a longer time without any sampled call, the start of a silence is not known.
const GAP_MAX: u64 = 10 * SECOND;

pub(super) fn changes(requests: &Requests<'_>) -> Vec<Candidate> {
    let mut starts = requests.of(NOW).map(|request| request.start);
    let (Some(first), Some(last)) = (starts.next(), starts.next_back()) else { return Vec::new() };
    let settled = last - EXPORT_DELAY.min((last - first) / 4);
    let mut callees = BTreeMap::<&str, Vec<usize>>::new();
    for (position, call) in requests.calls.iter().enumerate() {
        let (target, request) = (requests.places[call.target], &requests.all[call.request]);
        if target.kind == NodeKind::Between
            && !call.failed
            && (request.side != NOW || request.start <= settled)
        {
            callees.entry(target.peer).or_default().push(position);
        }
    }
    callees.into_iter().filter_map(|(service, calls)| silence(requests, service, &calls)).collect()
}

fn silence(requests: &Requests<'_>, service: &str, calls: &[usize]) -> Option<Candidate> {
    let sides = requests.observe(calls, |call| requests.calls[call].lacks_server().into());
    let (shift, groups) = (Shift::of_shares(&sides, |it| it > 0.0), Groups::new(&sides, |it| it > 0.0));
    let caller = requests.place_of(groups.affected.first().filter(|_| shift.change() > 0.0)?.call).service;
    let starts = |silent: bool| {
        let calls = calls.iter().map(|call| &requests.calls[*call]);
        calls.filter(move |call| call.lacks_server() == silent).map(|call| call.time.start)
    };
    let last_span = starts(false).max().unwrap_or(0);
    let later = || starts(true).filter(|start| *start > last_span);
    let since = later().min().filter(|_| 2 * later().count() > starts(true).count());
    let clause = match since {
        Some(since) => {
            let doubt = if since - last_span > GAP_MAX { " or earlier" } else { "" };
            format!("{service} has sent no spans since {}{doubt}", clock(since))
        }
        None => {
            let earlier = from(shift.now, shift.before, percent);
            format!("{service} sends no spans for {} of its calls, {earlier}", percent(shift.now))
        }
    };
    let finding = Finding {
        kind: FindingKind::Silent,
        service: service.into(),
        summary: format!("{clause}; {caller} still calls it, and gets answers."),
        significant: shift.is_clear && (since.is_some() || shift.change() >= SHARE_MIN),
        figure: "silent".into(),
        since_ms: since.map(|since| UnixNanos(since).as_millis()),
        ..Finding::default()
    };
    let (impact, calls) = (requests.share_with(&sides[NOW]) * shift.change(), groups.affected_calls());
    Some(Candidate { finding, clause, score: shift.score, impact, calls, groups, ..Candidate::default() })
}
