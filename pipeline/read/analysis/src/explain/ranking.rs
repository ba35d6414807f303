//! Runs the searches that a question calls for, and ranks their candidates and the services behind them.

use std::collections::{BTreeMap, HashSet};

use vivace_api::explain::{FindingKind, Suspect};

use super::candidate::Candidate;
use super::question::Question;
use super::requests::Requests;
use super::statistics::{BASELINE, SIGNIFICANT_SCORE, WINDOW, ratio};
use super::{calls, errors, silence, time, traffic};

const SUSPECTS_MAX: usize = 10;

/// All candidates: the significant ones first, and the likeliest cause first among them.
pub(super) fn candidates<'a>(question: &Question, requests: &Requests<'a>) -> Vec<Candidate<'a>> {
    let mut candidates = search(question, requests);
    if !candidates.iter().any(|candidate| candidate.is_significant) {
        accept_small_slowdowns(requests, &mut candidates);
    }
    drop_speedups_of_failing_services(&mut candidates);

    candidates.sort_by(|left, right| {
        let by_significance = right.is_significant.cmp(&left.is_significant);
        by_significance.then(right.evidence().total_cmp(&left.evidence()))
    });
    candidates
}

fn search<'a>(question: &Question, requests: &Requests<'a>) -> Vec<Candidate<'a>> {
    let mut candidates = errors::changes(requests, question.compares_groups());

    if requests.population[BASELINE] == 0.0 {
        candidates.extend(time::parts(requests));
    } else if requests.population[WINDOW] > 0.0 {
        candidates.extend(time::changes(requests));
        candidates.extend(calls::changes(requests));
        candidates.extend(silence::changes(requests));
        candidates.extend(traffic::mix(requests));
    }

    if question.compares_times() {
        candidates.extend(traffic::rate(requests));
        candidates.extend(traffic::stop(requests, &question.range));
    }
    candidates
}

/// If requests are clearly slower, many small slowdowns matter together, although none does alone.
fn accept_small_slowdowns(requests: &Requests<'_>, candidates: &mut [Candidate<'_>]) {
    let durations = requests.duration_delta();
    let are_requests_slower = durations.is_clear && durations.change() > 0.0;

    for candidate in candidates {
        let is_slowdown = matches!(candidate.kind(), FindingKind::Slower | FindingKind::Waiting)
            && candidate.change_ms > 0.0;
        candidate.is_significant = are_requests_slower && is_slowdown && candidate.score >= SIGNIFICANT_SCORE;
    }
}

/// A service that fails fast has not become faster.
fn drop_speedups_of_failing_services(candidates: &mut Vec<Candidate<'_>>) {
    let failing: HashSet<&str> = candidates
        .iter()
        .filter(|candidate| candidate.is_significant && candidate.kind() == FindingKind::Errors)
        .map(|candidate| candidate.service)
        .collect();
    candidates
        .retain(|candidate| candidate.kind() != FindingKind::Faster || !failing.contains(candidate.service));
}

/// The services by their part of the evidence of all candidates, the largest first.
pub(super) fn suspects(candidates: &[Candidate<'_>]) -> Vec<Suspect> {
    let mut evidence_by_service = BTreeMap::<&str, f64>::new();
    for candidate in candidates {
        *evidence_by_service.entry(candidate.service).or_default() += candidate.evidence();
    }

    let total = evidence_by_service.values().sum();
    let mut suspects: Vec<_> = evidence_by_service
        .into_iter()
        .map(|(service, evidence)| Suspect { service: service.into(), score: ratio(evidence, total) })
        .collect();
    suspects.sort_by(|left, right| right.score.total_cmp(&left.score));
    suspects.truncate(SUSPECTS_MAX);
    suspects
}
