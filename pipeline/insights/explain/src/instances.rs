//! Finds instances of a service that behave unlike the others: one that is slow, or one that has vanished.
//! A process that pauses delays whatever it does, and the requests that wait to be read. No call site shows it all.

use std::collections::{BTreeMap, HashMap, HashSet};

use vivace_summaries::plain::text;
use vivace_traceql_syntax::ast::{Attribute, Field};

use super::candidate::{Candidate, Cohorts};
use super::fact::{Fact, SlowInstance};
use super::requests::Requests;
use super::statistics::{
    BASELINE, Delta, MAJORITY, Observation, Observations, SHARE_FACTOR_MIN, SIGNIFICANT_SCORE, SLOW_FACTOR,
    USUAL_QUANTILE, has_enough_requests, heaviest, is_yes, mean, quantile, share_where,
};

/// The first of these that a resource has names its instance.
const INSTANCE_KEYS: [&str; 3] = ["k8s.pod.name", "service.instance.id", "host.name"];
/// Another finding tells more than the instance does, if it has this share of the instance's delay.
const EXPLAINED_SHARE_MIN: f64 = 0.6;
/// This share of its calls must be on the instance, or else it would not name that.
const OWN_SHARE_MIN: f64 = 0.9;

/// The key of the attribute that names an instance, and its value.
type Instance<'a> = (&'static str, &'a str);

fn instance_of<'a>(requests: &Requests<'a>, call: usize) -> Option<Instance<'a>> {
    let resource = requests.calls[call].source?.resource;
    INSTANCE_KEYS.into_iter().find_map(|key| Some((key, text(resource, key)?)))
}

/// The slow instance of each service that has one, unless one of the `others` accounts for its delay.
pub(super) fn slowdowns<'a>(requests: &Requests<'a>, others: &[Candidate<'a>]) -> Vec<Candidate<'a>> {
    let mut servers_by_service = BTreeMap::<&str, Vec<usize>>::new();
    for call in (0..requests.calls.len()).filter(|call| requests.is_entry(*call)) {
        servers_by_service.entry(requests.site_of(call).service).or_default().push(call);
    }

    let found: Vec<_> =
        servers_by_service.values().filter_map(|servers| slowdown(requests, servers, others)).collect();

    // A caller that prefers the instances of its own zone seems slow itself.
    let slow_servers = found.iter().filter(|slow| slow.is_significant).flat_map(|slow| &slow.calls);
    let waiting: HashSet<_> =
        slow_servers.flat_map(|server| requests.with_ancestors(*server).skip(1)).collect();
    let only_waits = |slow: &Candidate<'_>| {
        share_where(&slow.cohorts.affected, |server| waiting.contains(&server.call)) > MAJORITY
    };
    found.into_iter().filter(|slow| !only_waits(slow)).collect()
}

/// The mean and the threshold of slow requests, for each operation that the baseline has often enough.
fn usual_durations(requests: &Requests<'_>, baseline: &[Observation]) -> HashMap<usize, (f64, f64)> {
    let mut by_site = HashMap::<usize, Vec<Observation>>::new();
    for server in baseline {
        by_site.entry(requests.calls[server.call].site).or_default().push(*server);
    }
    by_site.retain(|_, servers| has_enough_requests(servers));

    let usual = |servers: &[Observation]| {
        let slow_ms = SLOW_FACTOR * quantile(servers, USUAL_QUANTILE)?.value;
        Some((mean(servers, |server| server.value), slow_ms))
    };
    by_site.into_iter().filter_map(|(site, servers)| Some((site, usual(&servers)?))).collect()
}

/// Tests the instance with the most slow requests against the other instances, and against the baseline.
fn slowdown<'a>(
    requests: &Requests<'a>,
    servers: &[usize],
    others: &[Candidate<'a>],
) -> Option<Candidate<'a>> {
    let durations = requests.observe(servers, |server| requests.ms_for_caller(server));
    let usual = usual_durations(requests, &durations[BASELINE]);
    let usual_of = |server: usize| usual.get(&requests.calls[server].site).copied();

    let comparable: Vec<_> = servers.iter().copied().filter(|server| usual_of(*server).is_some()).collect();
    let [window, baseline] = requests.observe_whether(&comparable, |server| {
        usual_of(server).is_some_and(|(_, slow_ms)| requests.ms_for_caller(server) > slow_ms)
    });

    let instance =
        heaviest(&window, |server| instance_of(requests, server.call).filter(|_| is_yes(server.value)))?;
    let is_own = |server: &Observation| instance_of(requests, server.call) == Some(instance);
    let (own, peers): (Vec<_>, Vec<_>) = window.into_iter().partition(is_own);
    if !has_enough_requests(&peers) {
        return None;
    }

    // It may always have been slower, as on older hardware.
    let own_before: Vec<_> = baseline.iter().copied().filter(is_own).collect();
    let before = if has_enough_requests(&own_before) { own_before } else { baseline };
    let against_before = Delta::of_shares(&[own.clone(), before.clone()], is_yes);
    let sides: Observations = [own, peers];
    let slow_share = Delta::of_shares(&sides, is_yes);
    if slow_share.now <= SHARE_FACTOR_MIN * slow_share.before || against_before.change() <= 0.0 {
        return None;
    }

    let [mut affected, unaffected] = sides;
    let own_requests: HashSet<_> = affected.iter().map(|server| server.request).collect();
    affected.retain(|server| is_yes(server.value));
    let delay_ms = mean(&affected, |server| {
        requests.ms_for_caller(server.call) - usual_of(server.call).map_or(0.0, |(mean_ms, _)| mean_ms)
    });
    let ms_per_request = delay_ms * requests.calls_per_request(&affected);

    let tells_more = |other: &Candidate<'_>| {
        let share_here = share_where(&other.cohorts.affected, |call| own_requests.contains(&call.request));
        other.change_ms >= EXPLAINED_SHARE_MIN * ms_per_request && share_here >= OWN_SHARE_MIN
    };
    if others.iter().any(|other| other.is_significant && tells_more(other)) {
        return None;
    }

    let (key, name) = instance;
    let service = requests.site_of(servers[0]).service;
    let cohorts = Cohorts { affected, unaffected, baseline: before };
    Some(Candidate {
        fact: Fact::SlowInstance(SlowInstance { service, name, slow_share, delay_ms }),
        service,
        culprits: Vec::new(),
        is_significant: slow_share.is_clear && against_before.is_clear,
        // The findings of the call sites have its time.
        change_ms: 0.0,
        score: slow_share.score.min(against_before.score),
        impact: requests.share_of_duration(ms_per_request),
        calls: cohorts.affected_calls(),
        conditions: vec![Attribute::resource(key).equals(name)],
        cohorts,
    })
}

/// The instances of a service that answered in the baseline, and no longer do since `since`, while others still do.
pub(super) fn vanished<'a>(requests: &Requests<'a>, service: &str, since: u64) -> Vec<&'a str> {
    let mut answers_before = BTreeMap::<&str, f64>::new();
    let mut still_answering = HashSet::new();
    let mut answers_since = 0.0;

    for server in requests.entries_of(service) {
        let Some((_, name)) = instance_of(requests, server) else { continue };
        if requests.request_of(server).side == BASELINE {
            *answers_before.entry(name).or_default() += 1.0;
        } else if requests.calls[server].time.start > since {
            still_answering.insert(name);
            answers_since += 1.0;
        }
    }

    // Chance misses all of n expected requests as seldom as it reaches a standard score of the root of 2 n.
    let total_before: f64 = answers_before.values().sum();
    let is_missed = |answers: f64| (2.0 * answers_since * answers / total_before).sqrt() >= SIGNIFICANT_SCORE;
    answers_before.retain(|name, answers| !still_answering.contains(name) && is_missed(*answers));
    answers_before.into_keys().collect()
}
