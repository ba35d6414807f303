//! Which symptoms are one incident: those with one culprit, and their side effects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::culprit::{Culprit, Evidence};
use crate::graph::Graph;
use crate::history::{Minute, Service};
use crate::incident::{ONSET_SPREAD, kind};
use crate::member::Member;
use crate::symptom::{Signal, Symptom};

/// The minutes that one fault may take to show in all its ways, as pools and caches run out.
const FAULT_SPREAD: Minute = 30;

/// What the symptoms of one incident have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Label {
    /// As [`Culprit::without_caller`] gives it.
    pub(crate) culprit: Option<Culprit>,
    /// When it began or last surged. It tells the incidents of one culprit apart.
    pub(crate) since: Minute,
}

/// Symptoms by their incidents.
pub(crate) type Groups = BTreeMap<Label, Vec<Member>>;

/// Adds symptoms to the groups of their culprits, and then joins each side effect with its cause.
pub(crate) fn group(groups: &mut Groups, mut members: Vec<Member>, graph: &Graph<'_>) {
    members.sort_by_key(|member| member.symptom.since);
    for member in members {
        let own = Label {
            culprit: member.cause.culprits.first().map(Culprit::without_caller),
            since: member.symptom.since,
        };
        let mut of_culprit = groups.iter().filter(|(label, _)| label.culprit == own.culprit);
        let known = of_culprit.rfind(|(label, others)| !is_news(&member, label, others));
        let label = known.map_or(own, |(label, _)| label.clone());
        groups.entry(label).or_default().push(member);
    }

    // Of two groups that could explain each other, the smaller joins the larger.
    let mut labels: Vec<_> = groups.iter().map(|(label, members)| (size(members), label.clone())).collect();
    labels.sort();
    for (_, label) in &labels {
        let Some(mut effects) = groups.remove(label) else { continue };
        let mut hosts = labels.iter().rev().filter_map(|(_, host)| groups.get_key_value(host));
        let host = hosts.find(|(host, causes)| Pair { label, effects: &effects, host, causes }.is_one(graph));
        let home = host.map_or(label, |(host, _)| host).clone();
        groups.entry(home).or_default().append(&mut effects);
    }
}

/// Whether a symptom is graver than an old incident of its culprit, or harms requests in another way.
fn is_news(member: &Member, label: &Label, others: &[Member]) -> bool {
    // This comes first, because thousands of symptoms begin together when all services stop.
    if member.symptom.since <= label.since + FAULT_SPREAD {
        return false;
    }

    let harms_requests = !member.is_traffic() && !member.is_of_link();
    let differs = |other: &Member| {
        member.class() < other.class() || (harms_requests && member.class() != other.class())
    };
    let is_same_loss = member.is_traffic()
        && others
            .iter()
            .any(|other| other.service() == member.service() && other.series().1 == member.series().1);
    !is_same_loss && others.iter().all(differs)
}

fn size(members: &[Member]) -> u64 {
    members.iter().map(|member| member.symptom.harmed as u64).max().unwrap_or_default()
}

/// A group, and another that may explain it.
struct Pair<'a> {
    label: &'a Label,
    effects: &'a [Member],
    host: &'a Label,
    causes: &'a [Member],
}

impl Pair<'_> {
    fn is_one(&self, graph: &Graph<'_>) -> bool {
        self.explains_slowdown(graph)
            || match &self.label.culprit {
                None => false,
                Some(Culprit::Service(service)) if self.effects.iter().all(Member::is_traffic) => {
                    self.explains_traffic(service, graph)
                }
                Some(Culprit::Service(service)) => self.explains_harm(service),
                Some(link @ Culprit::Link { caller, callee }) => {
                    // The first caller to suffer from a callee has only healthy links beside it.
                    let is_early = self.is_host(&Culprit::of_callee(caller, callee))
                        && self.label.since.abs_diff(self.host.since) <= FAULT_SPREAD;
                    is_early || self.is_owed_to_caller(link)
                }
                Some(dependency) => self.is_owed_to_caller(dependency),
            }
    }

    /// Callers in trouble send fewer requests, or retry. Services also fall silent together, as when a node fails.
    fn explains_traffic(&self, service: &Service, graph: &Graph<'_>) -> bool {
        if self
            .effects
            .iter()
            .any(|effect| matches!(effect.cause.evidence, Evidence::FailedCalls | Evidence::Unconsumed))
        {
            return false;
        }

        let node = graph.node(service);
        let is_silent = self.effects.iter().any(|effect| effect.symptom.signal == Signal::Silent);
        let is_harmless = self.effects.iter().all(Member::is_harmless);
        let is_urgent = self.effects.iter().any(Member::is_urgent);
        let mut causes = self.causes.iter().filter(|cause| is_harmless || !cause.is_harmless());
        causes.any(|cause| {
            let is_caller = node.incoming.iter().any(|link| link.caller == cause.service());
            let is_producer = node.producers.iter().any(|(producer, _)| *producer == cause.service());
            let fell_silent_too = is_silent
                && cause.symptom.signal == Signal::Silent
                && cause.cause.evidence != Evidence::FailedCalls;
            let is_related = is_caller || is_producer || fell_silent_too;

            let is_later = !is_urgent && self.began_during(cause);
            (is_related || cause.service() == service) && (self.began_with(cause) || is_later)
        })
    }

    /// A service in trouble waits for the connections to a bad dependency, or between retries.
    fn explains_harm(&self, service: &Service) -> bool {
        let is_dependency = self.host.culprit.as_ref().is_some_and(|host| host.dependency().is_some());
        let mut causes =
            self.causes.iter().filter(|cause| cause.service() == service && self.began_with(cause));
        causes.any(|cause| {
            let calls_it =
                is_dependency && cause.cause.culprits.first().map(Culprit::service) == Some(service);
            let retries = cause.symptom.signal == Signal::Errors && self.is_only_slow();
            retries || (calls_it && !cause.is_of_link())
        })
    }

    /// A surge slows down all services on its way, and any outage disturbs its neighbours a little.
    fn explains_slowdown(&self, graph: &Graph<'_>) -> bool {
        let is_tail =
            self.effects.iter().all(|effect| !effect.is_urgent() || effect.symptom.signal == Signal::Tail);
        let mut slow = self.effects.iter().filter(|effect| !effect.is_traffic());
        self.is_only_slow()
            && slow.any(|effect| {
                let callers = &graph.node(effect.service()).incoming;
                self.causes.iter().filter(|cause| !cause.is_traffic()).any(|cause| {
                    let is_disturbed = is_tail && cause.is_urgent();
                    let is_surge = effect.is_loaded && cause.is_loaded;
                    (is_disturbed || is_surge)
                        && self.began_with(cause)
                        && (cause.service() == effect.service()
                            || callers.iter().any(|link| link.caller == cause.service()))
                })
            })
    }

    fn is_only_slow(&self) -> bool {
        self.effects.iter().all(|effect| kind(effect.symptom.signal) == Signal::Slower || effect.is_traffic())
    }

    /// What is mild or rare is noticed late.
    fn began_during(&self, cause: &Member) -> bool {
        let Symptom { since, until, .. } = cause.symptom;
        (since..until.min(since + FAULT_SPREAD)).contains(&self.label.since)
    }

    /// Whether calls suffer since their caller has, and no other caller shows that the callee is to blame.
    fn is_owed_to_caller(&self, culprit: &Culprit) -> bool {
        let Some(Culprit::Service(caller)) = &self.host.culprit else { return false };
        let culprits = self.effects.iter().filter_map(|effect| effect.cause.culprits.first());
        culprits.filter(|own| own.without_caller() == *culprit).all(|own| own.service() == caller)
            && self.causes.iter().any(|cause| !cause.is_traffic() && self.began_with(cause))
    }

    fn is_host(&self, culprit: &Culprit) -> bool {
        self.host.culprit == Some(culprit.without_caller())
    }

    const fn began_with(&self, cause: &Member) -> bool {
        cause.symptom.since.abs_diff(self.label.since) <= ONSET_SPREAD
    }
}
