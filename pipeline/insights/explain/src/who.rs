//! Finds the value of an attribute that accounts for a finding, and those that fit as well.
//! Owns: which calls are compared. Does not own: what a call has (`features`), and its ranking (`differences`).

use std::collections::{BTreeMap, HashMap};

use vivace_api::differences::{Comparison, Difference, Sides, ValueCount};
use vivace_api::explain::FindingKind;
use vivace_model::IndirectSort;
use vivace_summaries::differences::{AttributeCounts, SpanWeights, rank};
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Status};

use super::candidate::Candidate;
use super::fact::Fact;
use super::features::{Feature, Key, Owner, Reach, features, own_keys};
use super::requests::Requests;
use super::statistics::{Observation, first_per_request, ratio, share_where, total_weight};

/// The requests of a cohort whose attributes are counted.
const REQUESTS_MAX: usize = 300;
/// Fewer calls are no cohort to compare with.
const CONTROL_MIN: usize = 10;
/// Calls are compared within the first operations of their traces, if this share of the affected ones can be.
const MATCHED_SHARE_MIN: f64 = 0.8;
/// A value is ranked if its weighted number of calls rounds to two or more.
const VALUE_CALLS_MIN: f64 = 1.5;
/// A value accounts for a finding if this share of the affected calls have it, and fewer of the others by this gap.
const SHARE_MIN: f64 = 0.6;
const GAP_MIN: f64 = 0.45;
/// A version or a pod that the baseline lacks needs this share.
const NEW_RESOURCE_SHARE_MIN: f64 = 0.85;
/// Another value fits as well if its gap is smaller by at most this.
const ALIKE_GAP_MAX: f64 = 0.05;
/// The multiplier of Fibonacci hashing: 2 to the power of 64, divided by the golden ratio.
const FIBONACCI_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// Keys with one of these words only say in another way what a better known key says.
const TECHNICAL_WORDS: [&str; 14] = [
    "address",
    "container",
    "http",
    "instance",
    "ip",
    "net",
    "network",
    "os",
    "process",
    "telemetry",
    "thread",
    "uid",
    "url",
    "replicaset",
];

/// The value of an attribute that accounts for a finding.
#[derive(Clone)]
pub(super) struct Attribution<'a> {
    pub(super) best: Fit<'a>,
    /// Other values that fit as well. The traces cannot tell which of them is the cause.
    pub(super) alike: Vec<Fit<'a>>,
    pub(super) control: Control,
}

/// How well a feature tells the affected calls from the control group.
#[derive(Clone, Copy)]
pub(super) struct Fit<'a> {
    pub(super) feature: Feature<'a>,
    /// The share of the affected calls that have it.
    pub(super) affected_share: f64,
    /// The share of the control group that has it.
    pub(super) control_share: f64,
}

/// The calls that the affected ones are compared with.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Control {
    Unaffected,
    Baseline,
    /// Requests are missing, so those of the baseline are compared with those that still come.
    Remaining,
}

/// Whether a control group is weighted to have the same first operations of traces.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Matching {
    ByEntry,
    None,
}

/// Weighted numbers of calls.
#[derive(Clone, Copy, Default)]
struct CallTally {
    affected: f64,
    control: f64,
}

/// How many calls have a key, and each of its features.
#[derive(Default)]
struct KeyTallies<'a> {
    total: CallTally,
    features: BTreeMap<Feature<'a>, CallTally>,
}

impl Fit<'_> {
    /// Whether it is a version or a pod that only differs from those of the baseline.
    pub(super) fn is_new_resource(&self, control: Control) -> bool {
        control == Control::Baseline
            && matches!(self.feature.key, Key::Resource(_))
            && self.control_share == 0.0
    }
}

/// Compares the affected calls with the others of the window, and if that names nobody, with the baseline.
pub(super) fn who<'a>(
    requests: &Requests<'a>,
    candidate: &Candidate<'_>,
    selected_by: &FieldExpr,
) -> (Option<Attribution<'a>>, Comparison) {
    if matches!(&candidate.fact, Fact::RequestRate(rate) if rate.factor() < 1.0) {
        return compare(requests, candidate, Control::Remaining, Matching::ByEntry, selected_by);
    }

    let is_own_resource = |who: &Attribution<'_>| {
        who.best.feature.owner == Owner::Call && matches!(who.best.feature.key, Key::Resource(_))
    };
    let with = |control: Control| {
        let matched = compare(requests, candidate, control, Matching::ByEntry, selected_by);
        if matched.0.is_some() {
            return matched;
        }

        // Callers may stick to a zone or a namespace, so that no call of the same entry is anywhere else.
        let unmatched = compare(requests, candidate, control, Matching::None, selected_by);
        if unmatched.0.as_ref().is_some_and(is_own_resource) { unmatched } else { matched }
    };

    if candidate.cohorts.unaffected.len() >= CONTROL_MIN {
        let (attribution, comparison) = with(Control::Unaffected);
        if attribution.is_some() || candidate.cohorts.baseline.is_empty() {
            return (attribution, comparison);
        }
    }

    // A backlog delays all messages alike, so whatever their senders have changed meanwhile would fit.
    let (attribution, comparison) = with(Control::Baseline);
    (attribution.filter(|who| candidate.kind() != FindingKind::Queue || is_own_resource(who)), comparison)
}

/// Errors of a new call have no baseline, so they inherit the attribution of the new-call finding.
pub(super) fn share_with_errors(candidates: &[Candidate<'_>], attributions: &mut [Option<Attribution<'_>>]) {
    for (position, candidate) in candidates.iter().enumerate() {
        let is_new = matches!(&candidate.fact, Fact::Errors(errors) if !errors.has_baseline);
        let makes_its_calls = |other: &Candidate<'_>| {
            let is_new_call = other.is_significant && other.kind() == FindingKind::NewCall;
            is_new_call && candidate.calls.first().is_some_and(|origin| other.calls.contains(origin))
        };

        if is_new
            && attributions[position].is_none()
            && let Some(new_call) = candidates.iter().position(makes_its_calls)
        {
            attributions[position] = attributions[new_call].clone();
        }
    }
}

/// A node or a zone that findings in several services have in common is a better cause than a pod of each.
pub(super) fn prefer_shared<'a>(candidates: &[Candidate<'_>], attributions: &mut [Option<Attribution<'a>>]) {
    let mut services_by_value = HashMap::<_, Vec<&str>>::new();
    for (candidate, attribution) in candidates.iter().zip(&*attributions) {
        let Some(attribution) = attribution.as_ref().filter(|_| candidate.is_significant) else { continue };
        for Fit { feature, .. } in attribution.alike.iter().chain([&attribution.best]) {
            let services = services_by_value.entry((feature.key, feature.value)).or_default();
            if feature.owner == Owner::Call && !services.contains(&candidate.service) {
                services.push(candidate.service);
            }
        }
    }

    let services_of =
        |fit: &Fit<'a>| services_by_value.get(&(fit.feature.key, fit.feature.value)).map_or(0, Vec::len);
    for Attribution { best, alike, .. } in attributions.iter_mut().flatten() {
        for other in alike {
            if services_of(other) > services_of(best).max(1) {
                std::mem::swap(best, other);
            }
        }
    }
}

/// Ranks the attributes by how well they tell the affected calls from a control group.
fn compare<'a>(
    requests: &Requests<'a>,
    candidate: &Candidate<'_>,
    control: Control,
    matching: Matching,
    selected_by: &FieldExpr,
) -> (Option<Attribution<'a>>, Comparison) {
    let cohorts = &candidate.cohorts;
    let (affected, others) = match control {
        Control::Unaffected => (&cohorts.affected, &cohorts.unaffected),
        Control::Baseline => (&cohorts.affected, &cohorts.baseline),
        Control::Remaining => (&cohorts.baseline, &cohorts.affected),
    };

    // For a change of traffic, the operation may be the answer.
    let is_about_traffic = matches!(candidate.kind(), FindingKind::Traffic | FindingKind::Mix);
    let matched = with_same_entries(requests, affected, others)
        .filter(|_| !is_about_traffic && matching == Matching::ByEntry);

    // All that was deployed since then differs from the baseline, so only the suspect's own resource counts there.
    let is_within_window = control == Control::Unaffected;
    let reach = Reach {
        // Servers count only if all calls have one, or else a caller's pod would be set against a callee's.
        server: affected.iter().chain(others).all(|call| requests.site_of(call.call).is_between_services()),
        whole_trace: matched.is_some() || is_about_traffic,
        own_resource: is_within_window || !candidate.fact.lies_beyond_its_calls(),
        resources_of_callers: is_within_window && matched.is_some(),
    };

    let affected = subsample(affected);
    let others = subsample(matched.as_deref().unwrap_or(others));
    let tallies = tallies(requests, &affected, &others, reach);
    let counts = tallies.iter().map(|(key, tallies)| (key.name(), tallies.counts())).collect();

    // The ranking leaves out what these conditions name: the finding has the service, and a status is no cause.
    let known =
        [selected_by.clone(), Intrinsic::Status.equals(Status::Error), Attribute::service().is_present()];
    let spans = Sides { selected: affected.len() as u64, others: others.len() as u64 };
    let differences = rank(counts, spans, SpanWeights::EXACT, FieldExpr::all(known));

    let ranked = differences.iter().flat_map(|first| std::iter::once(first).chain(&first.alike));
    let fits = ranked.filter_map(|difference| fit(difference, spans, &tallies));

    // If the former version or pod is affected, too, the new one has only come meanwhile.
    let came_meanwhile =
        |fit: &Fit<'_>| fit.is_new_resource(control) && fit.affected_share < NEW_RESOURCE_SHARE_MIN;
    let fits = fits.filter(|fit| !came_meanwhile(fit));
    (attribution(fits, control), Comparison { spans, differences, ..Comparison::default() })
}

/// The control group, weighted so that its traces begin with the same operations as those of the affected calls.
/// Otherwise all that sets one route apart from another would seem a cause. None if it lacks these operations.
fn with_same_entries(
    requests: &Requests<'_>,
    affected: &[Observation],
    control: &[Observation],
) -> Option<Vec<Observation>> {
    let entry_of = |observation: &Observation| requests.all[observation.request].entry;

    let mut weights = HashMap::<_, CallTally>::new();
    for observation in affected {
        weights.entry(entry_of(observation)).or_default().affected += observation.weight;
    }
    for observation in control {
        weights.entry(entry_of(observation)).or_default().control += observation.weight;
    }

    let mut matched = control.to_vec();
    for observation in &mut matched {
        let tally = weights[&entry_of(observation)];
        observation.weight *= ratio(tally.affected, tally.control);
    }
    matched.retain(|observation| observation.weight > 0.0);

    let matched_share = share_where(affected, |observation| weights[&entry_of(observation)].control > 0.0);
    (matched_share >= MATCHED_SHARE_MIN && matched.len() >= CONTROL_MIN).then_some(matched)
}

/// One call each of a bounded number of requests. Their weights add up to their number.
fn subsample(cohort: &[Observation]) -> Vec<Observation> {
    let mut chosen: Vec<_> = first_per_request(cohort).collect();
    // Every n-th request could be that of one pod, behind a balancer that takes turns. So a hash chooses.
    chosen
        .indirect_sort_by_key(|observation| (observation.request as u64).wrapping_mul(FIBONACCI_MULTIPLIER));
    chosen.truncate(REQUESTS_MAX);

    let scale = ratio(chosen.len() as f64, total_weight(&chosen));
    for observation in &mut chosen {
        observation.weight *= scale;
    }
    chosen
}

fn tallies<'a>(
    requests: &Requests<'a>,
    affected: &[Observation],
    control: &[Observation],
    reach: Reach,
) -> BTreeMap<Key<'a>, KeyTallies<'a>> {
    let of_affected =
        affected.iter().map(|call| (call.call, CallTally { affected: call.weight, control: 0.0 }));
    let of_control =
        control.iter().map(|call| (call.call, CallTally { affected: 0.0, control: call.weight }));

    let own_keys = own_keys(requests, affected.iter().chain(control).map(|call| call.call));

    let mut tallies = BTreeMap::<Key<'_>, KeyTallies<'_>>::new();
    for (call, weight) in of_affected.chain(of_control) {
        for of_key in features(requests, call, reach, &own_keys).chunk_by(|left, right| left.key == right.key)
        {
            let tallies = tallies.entry(of_key[0].key).or_default();
            tallies.total.add(weight);
            for feature in of_key {
                tallies.features.entry(*feature).or_default().add(weight);
            }
        }
    }
    tallies
}

/// The first value of a difference, if most affected calls have it, and few others.
fn fit<'a>(
    difference: &Difference,
    all: Sides,
    tallies: &BTreeMap<Key<'a>, KeyTallies<'a>>,
) -> Option<Fit<'a>> {
    let value = difference.values.first().filter(|value| value.literal.is_some())?;
    let affected_share = ratio(value.spans.selected as f64, all.selected as f64);
    let control_share = ratio(value.spans.others as f64, all.others as f64);
    if affected_share < SHARE_MIN || affected_share - control_share < GAP_MIN {
        return None;
    }

    let (_, of_key) = tallies.iter().find(|(key, _)| key.name() == difference.attribute)?;
    let feature = *of_key.features.keys().find(|feature| feature.text() == value.text)?;
    Some(Fit { feature, affected_share, control_share })
}

/// The highest fit in the ranking, with those that are as good and tell something else.
fn attribution<'a>(mut fits: impl Iterator<Item = Fit<'a>>, control: Control) -> Option<Attribution<'a>> {
    let best = fits.next()?;

    let mut alike: Vec<Fit<'_>> = Vec::new();
    for fit in fits.filter(|fit| fit.gap() >= best.gap() - ALIKE_GAP_MAX && !is_technical(fit.feature.key)) {
        // The host of a pod has the pod's name.
        if alike.iter().chain([&best]).all(|known| !known.names_the_same_as(&fit)) {
            alike.push(fit);
        }
    }
    Some(Attribution { best, alike, control })
}

fn is_technical(key: Key<'_>) -> bool {
    match key {
        Key::Span(key) | Key::Resource(key) => key.split('.').any(|word| TECHNICAL_WORDS.contains(&word)),
        Key::Event(_) | Key::EventName => false,
    }
}

impl Fit<'_> {
    fn gap(&self) -> f64 {
        self.affected_share - self.control_share
    }

    fn names_the_same_as(&self, other: &Self) -> bool {
        let are_of_resources =
            matches!((self.feature.key, other.feature.key), (Key::Resource(_), Key::Resource(_)));
        are_of_resources && self.feature.value == other.feature.value
    }
}

impl KeyTallies<'_> {
    fn counts(&self) -> AttributeCounts {
        let frequent =
            self.features.iter().filter(|(_, tally)| tally.affected + tally.control >= VALUE_CALLS_MIN);
        let values = frequent.map(|(feature, tally)| ValueCount {
            text: feature.text(),
            literal: Some(feature.value.literal().to_string()),
            spans: tally.rounded(),
        });
        AttributeCounts {
            total: self.total.rounded(),
            values: values.collect(),
            ..AttributeCounts::default()
        }
    }
}

impl CallTally {
    fn add(&mut self, other: Self) {
        self.affected += other.affected;
        self.control += other.control;
    }

    fn rounded(self) -> Sides {
        Sides { selected: self.affected.round() as u64, others: self.control.round() as u64 }
    }
}
