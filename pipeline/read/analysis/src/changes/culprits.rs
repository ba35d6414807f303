//! Finds the database, host or silent callee that accounts for a symptom. Its own spans cannot show it: it has none.
//! Guarantee: like is compared with like, so a new statement or more calls do not make a dependency the culprit.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use vivace_api::changes::ChangeKind;
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_proto::otlp::trace::Span;
use vivace_trace::roles::keys;

use super::shifts::{Shape, Shift};
use super::survey::Symptom;
use crate::addresses;
use crate::plain::text;
use crate::samples::{SampledSpan, name_and_database};

const STATEMENT_KEYS: [&str; 2] = ["db.query.text", "db.statement"];
/// So many letters of a statement tell it from others.
const STATEMENT_LETTERS: usize = 60;

/// A culprit has at least this share of the failed requests, or of the additional time.
const SHARE_MIN: f64 = 0.5;
/// This share of the calls of a slow dependency are of a kind that takes this factor longer.
const SLOW_CALLS_SHARE_MIN: f64 = 0.6;
const SLOW_CALL_FACTOR: f64 = 1.5;
/// A request is among the slowest from this factor on the usual mean.
const SLOWEST_MEAN_FACTOR: f64 = 5.0;
/// Two that both account for a symptom are no culprits, unless one does by this factor better.
const LEAD_FACTOR_MIN: f64 = 1.25;
/// So many sampled calls must show the harm.
const CALLS_MIN: usize = 5;
/// A dependency is down while this share of its calls fails. As many of a victim's failures must be of that time.
const OUTAGE_SHARE_MIN: f64 = 0.9;
/// Samples may miss the first and the last failed calls by so much.
const OUTAGE_SLACK: u64 = MINUTE;

/// What accounts for a symptom.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Culprit {
    pub(super) target: Target,
    pub(super) harm: Harm,
}

/// What a client span calls.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Target {
    /// It never has spans. One host may run several systems of databases.
    Dependency {
        name: String,
        system: Option<String>,
    },
    Service(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Harm {
    /// Each call takes so many nanoseconds more.
    Delay(u64),
    /// Calls fail, and most have no span of their callee.
    NoAnswer,
    /// Calls fail, although the spans of their callee do not.
    HiddenErrors,
    /// The slowest requests wait for it. The time passes before its spans begin, as when its process pauses.
    LateAnswers,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Period {
    Before,
    During,
}

/// A client span of a sampled trace.
pub(super) struct OutgoingCall<'a> {
    pub(super) client: &'a SampledSpan<'a>,
    /// The service of its child.
    pub(super) callee: Option<&'a str>,
    /// The time from its start to the end of its child. A pause of the caller does not lengthen that.
    pub(super) answer_nanos: Option<u64>,
    /// Whether a failure began in it, or in a step of its driver.
    pub(super) has_own_error: bool,
}

/// Calls that are alike.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct CallKind {
    service: String,
    name: String,
    /// Whom its address belongs to.
    addressee: Option<Target>,
    /// The host and port of its URL, unless the address names a service. Each port of `localhost` is another callee.
    authority: Option<String>,
    statement: String,
}

/// Weighted sums of requests or calls.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    sampled: usize,
    count: f64,
    failed: f64,
    unanswered: f64,
    nanos: f64,
}

/// The calls of the requests of some symptoms, which are named by their positions.
#[derive(Default)]
pub(super) struct Suspects {
    /// The services that have answered such calls at any time, in the order of their first ones.
    callees: HashMap<CallKind, Vec<String>>,
    before: HashMap<CallKind, Tally>,
    former_calls: HashMap<usize, HashSet<CallKind>>,
    during: HashMap<usize, HashMap<CallKind, Tally>>,
    requests: HashMap<usize, Tally>,
    /// The nanoseconds of each request, and of each answer of a callee, with their weights.
    request_nanos: HashMap<usize, Vec<(f64, f64)>>,
    answer_nanos: HashMap<(usize, CallKind), Vec<(f64, f64)>>,
    /// The versions that have served the requests before, and the symptoms that have another one.
    former_versions: HashSet<(usize, String)>,
    with_release: HashSet<usize>,
    /// When the failed requests started.
    failure_starts: HashMap<usize, Vec<u64>>,
    /// When each call started, and whether it has failed.
    call_outcomes: HashMap<CallKind, Vec<(u64, bool)>>,
}

impl Target {
    fn of(resolved: &addresses::Target<&str>) -> Self {
        match resolved {
            addresses::Target::Service(name) => Self::Service((*name).to_owned()),
            addresses::Target::Dependency(address) => {
                let (name, system) = name_and_database(address);
                Self::Dependency { name: name.to_owned(), system: system.map(str::to_owned) }
            }
        }
    }
}

impl Culprit {
    pub(super) fn service(&self) -> Option<&str> {
        match &self.target {
            Target::Service(name) => Some(name),
            Target::Dependency { .. } => None,
        }
    }

    /// Its name and its system.
    pub(super) fn dependency(&self) -> Option<(&str, Option<&str>)> {
        match &self.target {
            Target::Dependency { name, system } => Some((name, system.as_deref())),
            Target::Service(_) => None,
        }
    }
}

impl Suspects {
    /// The time before must come first.
    pub(super) fn add_version(&mut self, period: Period, symptoms: &[usize], version: &str) {
        for &symptom in symptoms {
            let served = (symptom, version.to_owned());
            if period == Period::Before {
                self.former_versions.insert(served);
            } else if !self.former_versions.contains(&served) {
                self.with_release.insert(symptom);
            }
        }
    }

    pub(super) fn has_release(&self, symptom: usize) -> bool {
        self.with_release.contains(&symptom)
    }

    pub(super) fn add_request(
        &mut self,
        period: Period,
        symptoms: &[usize],
        request: &SampledSpan<'_>,
        weight: f64,
    ) {
        let span = request.span;
        for symptom in symptoms.iter().filter(|_| period == Period::During) {
            self.request_nanos.entry(*symptom).or_default().push((nanos_of(span), weight));

            if request.has_failed() {
                self.failure_starts.entry(*symptom).or_default().push(span.start_time_unix_nano);
            }

            let failed = if request.has_failed() { weight } else { 0.0 };
            self.requests.entry(*symptom).or_default().add(Tally {
                count: weight,
                failed,
                ..Tally::default()
            });
        }
    }

    /// `symptoms` are those whose requests wait for the call.
    pub(super) fn add_call(
        &mut self,
        period: Period,
        call: &OutgoingCall<'_>,
        symptoms: &BTreeSet<usize>,
        weight: f64,
    ) {
        let kind = CallKind::of(call);
        if let Some(callee) = call.callee {
            let known = self.callees.entry(kind.clone()).or_default();
            if known.iter().all(|name| name != callee) {
                known.push(callee.to_owned());
            }
        }

        let failed = if call.has_own_error { weight } else { 0.0 };
        let tally = Tally {
            sampled: 1,
            count: weight,
            failed,
            unanswered: if call.callee.is_none() { failed } else { 0.0 },
            nanos: weight * nanos_of(call.client.span),
        };
        match period {
            Period::Before => {
                for symptom in symptoms {
                    self.former_calls.entry(*symptom).or_default().insert(kind.clone());
                }
                self.before.entry(kind).or_default().add(tally);
            }
            Period::During => {
                let outcome = (call.client.span.start_time_unix_nano, call.client.has_failed());
                self.call_outcomes.entry(kind.clone()).or_default().push(outcome);

                for symptom in symptoms {
                    self.during.entry(*symptom).or_default().entry(kind.clone()).or_default().add(tally);

                    let answers = self.answer_nanos.entry((*symptom, kind.clone())).or_default();
                    answers.extend(call.answer_nanos.map(|nanos| (nanos as f64, weight)));
                }
            }
        }
    }

    /// The symptoms with failed calls that no span has answered, each with the silent service that these are meant for.
    /// That is none if nothing tells whom they call. Of several behind one address, it is the first that was called.
    pub(super) fn unanswered(&self, is_silent: impl Fn(&str) -> bool) -> BTreeSet<(usize, Option<String>)> {
        let mut unanswered = BTreeSet::new();
        for (symptom, calls) in &self.during {
            for (kind, _) in calls.iter().filter(|(_, tally)| tally.unanswered > 0.0) {
                // A call that cannot connect may have another name.
                let has_same_host =
                    |other: &CallKind| kind.addressee.is_some() && other.addressee == kind.addressee;
                let of_host = self.callees.iter().filter(|(other, _)| has_same_host(other));
                let mut callees =
                    self.callees.get(kind).into_iter().chain(of_host.map(|(_, callees)| callees)).flatten();

                if let Some(callee) = callees.find(|callee| is_silent(callee)) {
                    unanswered.insert((*symptom, Some(callee.clone())));
                } else if kind.addressee.is_none() && !self.before.contains_key(kind) {
                    unanswered.insert((*symptom, None));
                }
            }
        }
        unanswered
    }

    /// The culprits of those symptoms that have one.
    pub(super) fn culprits(&self, symptoms: &[(usize, Symptom)]) -> BTreeMap<usize, Culprit> {
        let proven = symptoms
            .iter()
            .filter_map(|(position, symptom)| Some((*position, self.culprit(*position, &symptom.shift)?)));
        let mut culprits: BTreeMap<_, _> = proven.collect();

        let is_failing =
            |culprit: &&Culprit| culprit.harm == Harm::NoAnswer && culprit.dependency().is_some();
        let with_outage = |culprit: &Culprit| Some((culprit.clone(), self.outage_of(&culprit.target)?));
        let down: Vec<_> = culprits.values().filter(is_failing).filter_map(with_outage).collect();

        for (position, _) in symptoms.iter().filter(|(_, symptom)| symptom.shift.kind == ChangeKind::Errors) {
            if let Some((culprit, _)) =
                down.iter().find(|(culprit, outage)| self.no_longer_reach(*position, &culprit.target, outage))
            {
                culprits.entry(*position).or_insert_with(|| culprit.clone());
            }
        }
        culprits
    }

    /// The time from the first failed call of a target to the last, if hardly any has succeeded meanwhile. A database
    /// that rejects some statements is not down.
    fn outage_of(&self, target: &Target) -> Option<RangeInclusive<u64>> {
        let kinds =
            self.call_outcomes.iter().filter(|(kind, _)| self.target_of(kind).as_ref() == Some(target));
        let (failures, successes): (Vec<_>, Vec<_>) =
            kinds.flat_map(|(_, outcomes)| outcomes.iter().copied()).partition(|(_, has_failed)| *has_failed);

        let (first, _) = *failures.iter().min()?;
        let (last, _) = *failures.iter().max()?;
        let meanwhile = successes.iter().filter(|(start, _)| (first..=last).contains(start)).count();

        let is_down = failures.len() as f64 >= OUTAGE_SHARE_MIN * (failures.len() + meanwhile) as f64;
        is_down.then_some(first.saturating_sub(OUTAGE_SLACK)..=last.saturating_add(OUTAGE_SLACK))
    }

    /// Whether the requests of a symptom used to call a target, and fail during its outage. Many drivers make no span
    /// for a connection that they cannot open. But a release of their own is as good a reason.
    fn no_longer_reach(&self, symptom: usize, target: &Target, outage: &RangeInclusive<u64>) -> bool {
        let is_to_target = |kind: &CallKind| self.target_of(kind).as_ref() == Some(target);
        let used_to_call =
            self.former_calls.get(&symptom).is_some_and(|calls| calls.iter().any(is_to_target));

        let Some(failures) = self.failure_starts.get(&symptom) else { return false };
        let in_outage = failures.iter().filter(|start| outage.contains(start)).count();
        used_to_call
            && !self.has_release(symptom)
            && in_outage as f64 >= OUTAGE_SHARE_MIN * failures.len() as f64
    }

    fn culprit(&self, symptom: usize, shift: &Shift) -> Option<Culprit> {
        let requests = self.requests.get(&symptom)?;
        let mut by_target = BTreeMap::<Target, Vec<(&CallKind, Tally)>>::new();
        for (kind, tally) in self.during.get(&symptom)? {
            if let Some(target) = self.target_of(kind) {
                by_target.entry(target).or_default().push((kind, *tally));
            }
        }

        let suspects = by_target.into_iter().filter_map(|(target, calls)| {
            let (harm, evidence) = match (shift.kind, &target) {
                (ChangeKind::Errors, _) => self.failure(&calls, requests, shift),
                (ChangeKind::Slower, Target::Dependency { .. }) if shift.shape != Shape::Tail => {
                    self.delay(&calls, (shift.after - shift.before) * requests.count)
                }
                (ChangeKind::Slower, Target::Service(_)) => self.late_answers(symptom, &calls, shift),
                _ => None,
            }?;
            Some((evidence, Culprit { target, harm }))
        });

        let mut suspects: Vec<_> = suspects.collect();
        suspects.indirect_sort_by(|(left, _), (right, _)| left.total_cmp(right));
        let (evidence, culprit) = suspects.pop()?;
        suspects.last().is_none_or(|(second, _)| evidence >= LEAD_FACTOR_MIN * second).then_some(culprit)
    }

    /// How the calls fail, if their additional failures account for the failed requests; and how many these are.
    fn failure(&self, calls: &[(&CallKind, Tally)], requests: &Tally, shift: &Shift) -> Option<(Harm, f64)> {
        let mut all = Tally::default();
        let mut usual_failures = 0.0;
        let is_new_statement =
            |kind: &CallKind| !kind.statement.is_empty() && !self.before.contains_key(kind);
        let has_baseline = shift.shape != Shape::FromTheStart;
        for (kind, during) in calls.iter().filter(|(kind, _)| !(has_baseline && is_new_statement(kind))) {
            all.add(*during);
            usual_failures +=
                self.before.get(kind).map_or(0.0, |before| during.count * before.failed / before.count);
        }

        let additional = all.failed - usual_failures;
        let harm = if 2.0 * all.unanswered > all.failed { Harm::NoAnswer } else { Harm::HiddenErrors };
        let failures =
            if shift.shape == Shape::Survived { all.failed.max(CALLS_MIN as f64) } else { requests.failed };
        (all.sampled >= CALLS_MIN && failures > 0.0 && additional >= SHARE_MIN * failures)
            .then_some((harm, additional))
    }

    fn target_of(&self, kind: &CallKind) -> Option<Target> {
        match self.callees.get(kind).and_then(|callees| callees.first()) {
            Some(callee) => (*callee != kind.service).then(|| Target::Service(callee.clone())),
            None => kind.addressee.clone(),
        }
    }

    /// Whether the slowest requests account for a slowdown, and most have a call whose answer takes so long. It
    /// comes with the nanoseconds of these answers.
    fn late_answers(
        &self,
        symptom: usize,
        calls: &[(&CallKind, Tally)],
        shift: &Shift,
    ) -> Option<(Harm, f64)> {
        let is_tail = shift.shape == Shape::Tail;
        let usual_max = if is_tail { shift.before } else { SLOWEST_MEAN_FACTOR * shift.before };

        let requests = self.request_nanos.get(&symptom)?.iter();
        let slowest = requests.filter(|(nanos, _)| *nanos > SLOW_CALL_FACTOR * usual_max);
        let slow: f64 = slowest.clone().map(|(_, weight)| weight).sum();
        let slow_nanos: f64 = slowest.map(|(nanos, weight)| nanos * weight).sum();

        let additional_nanos = (shift.after - shift.before) * self.requests.get(&symptom)?.count;
        if slow == 0.0 || (!is_tail && slow_nanos < SHARE_MIN * additional_nanos) {
            return None;
        }

        let answers = calls.iter().filter_map(|(kind, _)| self.answer_nanos.get(&(symptom, (*kind).clone())));
        let late: Vec<_> = answers.flatten().filter(|(nanos, _)| *nanos > usual_max).collect();
        let late_calls: f64 = late.iter().map(|(_, weight)| weight).sum();
        (late.len() >= CALLS_MIN && late_calls >= SLOW_CALLS_SHARE_MIN * slow)
            .then(|| (Harm::LateAnswers, late.iter().map(|(nanos, weight)| nanos * weight).sum()))
    }

    /// The delay of most calls, if it accounts for the additional nanoseconds of all requests; and its sum.
    fn delay(&self, calls: &[(&CallKind, Tally)], additional_nanos: f64) -> Option<(Harm, f64)> {
        let mut slow = Tally::default();
        for (kind, during) in calls {
            let Some(before) = self.before.get(kind) else { continue };
            let usual_nanos = during.count * before.nanos / before.count;
            if during.nanos > SLOW_CALL_FACTOR * usual_nanos {
                slow.add(Tally { nanos: during.nanos - usual_nanos, ..*during });
            }
        }

        let all_calls: f64 = calls.iter().map(|(_, tally)| tally.count).sum();
        let is_slow = slow.sampled >= CALLS_MIN && slow.count >= SLOW_CALLS_SHARE_MIN * all_calls;
        (is_slow && slow.nanos >= SHARE_MIN * additional_nanos)
            .then(|| (Harm::Delay((slow.nanos / slow.count) as u64), slow.nanos))
    }
}

const fn nanos_of(span: &Span) -> f64 {
    span.end_time_unix_nano.saturating_sub(span.start_time_unix_nano) as f64
}

impl CallKind {
    fn of(OutgoingCall { client, .. }: &OutgoingCall<'_>) -> Self {
        let first = |keys: &[&str]| keys.iter().find_map(|key| text(&client.span.attributes, key));
        let letters =
            first(&STATEMENT_KEYS).unwrap_or_default().chars().filter(|letter| letter.is_alphabetic());
        let is_of_service = matches!(client.target, Some(addresses::Target::Service(_)));

        Self {
            service: client.service.to_owned(),
            name: client.operation.to_string(),
            addressee: client.target.as_ref().map(Target::of),
            authority: first(&keys::URL)
                .filter(|_| !is_of_service)
                .and_then(|url| url.split(['/', '?']).nth(2))
                .map(str::to_owned),
            statement: letters.take(STATEMENT_LETTERS).collect(),
        }
    }
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.sampled += other.sampled;
        self.count += other.count;
        self.failed += other.failed;
        self.unanswered += other.unanswered;
        self.nanos += other.nanos;
    }
}
