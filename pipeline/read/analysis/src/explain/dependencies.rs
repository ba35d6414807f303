//! Finds dependencies that are the culprit: all their calls are slower, whatever they ask and whoever makes them.
//! One finding then takes the place of those about each statement or route.

use std::collections::BTreeMap;

use super::candidate::Candidate;
use super::dependency::{self, Dependency};
use super::fact::{DependencyCalls, Fact, SlowDependency};
use super::requests::Requests;
use super::statistics::{BASELINE, Delta, WINDOW, has_enough_requests, total_weight};
use super::time;

/// A call site is slower with the others from this score on. Together they must be significant.
const SCORE_MIN: f64 = 2.0;
/// It also needs this share of the mean delay, or this factor: a busy server slows each statement by a factor.
const DELAY_SHARE_MIN: f64 = 0.25;
const FACTOR_MIN: f64 = 2.0;

/// Replaces the slowdowns of the call sites of each slow dependency.
pub(super) fn join_slowdowns<'a>(requests: &Requests<'a>, candidates: &mut Vec<Candidate<'a>>) {
    let mut calls_by_dependency = BTreeMap::<Dependency<'a>, Vec<usize>>::new();
    for call in 0..requests.calls.len() {
        if let Some(dependency) = requests.dependency_of(call) {
            calls_by_dependency.entry(dependency).or_default().push(call);
        }
    }

    for (dependency, calls) in calls_by_dependency {
        let Some(mut joined) = slowdown(requests, dependency, &calls) else { continue };

        let is_part = |candidate: &mut Candidate<'a>| matches!(&candidate.fact, Fact::TimeChange(change) if change.dependency == Some(dependency));
        let parts: Vec<_> = candidates.extract_if(.., is_part).collect();

        // The parts compare each statement with itself, which the mean of all calls does not.
        if !parts.is_empty() {
            joined.change_ms = parts.iter().map(|part| part.change_ms).sum();
            joined.impact = parts.iter().map(|part| part.impact).sum();
        }
        candidates.push(joined);
    }
}

/// None unless several call sites are slower, and none is known to be as fast as before.
fn slowdown<'a>(
    requests: &Requests<'a>,
    dependency: Dependency<'a>,
    calls: &[usize],
) -> Option<Candidate<'a>> {
    let mut calls_by_site = BTreeMap::<usize, Vec<usize>>::new();
    for &call in calls {
        calls_by_site.entry(requests.calls[call].site).or_default().push(call);
    }
    if calls_by_site.len() < 2 {
        return None;
    }

    let all = time::change(requests, calls).filter(|all| all.is_significant)?;
    let Fact::TimeChange(change) = &all.fact else { return None };
    let delay_ms = change.ms_per_call.change();
    if delay_ms <= 0.0 {
        return None;
    }

    let mut slow_sites = 0;
    let mut callers = BTreeMap::<&str, f64>::new();
    for (site, calls) in calls_by_site {
        let sides = requests.observe(&calls, |call| requests.calls[call].self_ms);
        let means = Delta::of_means(&sides);
        let is_large = means.change() >= DELAY_SHARE_MIN * delay_ms || means.now >= FACTOR_MIN * means.before;

        if is_large && means.score >= SCORE_MIN {
            slow_sites += 1;
            *callers.entry(requests.sites[site].service).or_default() += total_weight(&sides[WINDOW]);
        } else if !is_large && has_enough_requests(&sides[WINDOW]) && has_enough_requests(&sides[BASELINE]) {
            return None;
        }
    }
    if slow_sites < 2 {
        return None;
    }

    let (&service, _) = callers.iter().max_by(|(_, left), (_, right)| left.total_cmp(right))?;
    let fact = SlowDependency {
        calls: DependencyCalls { dependency, callers: callers.keys().copied().collect() },
        sites: slow_sites,
        ms_per_call: change.ms_per_call,
        slow_calls: change.slow_calls,
    };

    let mut conditions =
        vec![dependency::condition(calls.iter().filter_map(|call| requests.calls[*call].source))];
    conditions.extend(all.conditions);
    Some(Candidate { fact: Fact::SlowDependency(fact), service, conditions, ..all })
}
