//! The record of an incident. Does not own: how it opens, grows and closes (`checkpoint`), or its words.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::culprit::{Cause, Culprit, Evidence};
use crate::history::{Minute, Service};
use crate::id::incident_id;
use crate::symptom::{Ending, Signal, Symptom};

/// Symptoms that began at most this many minutes apart began together.
pub(crate) const ONSET_SPREAD: Minute = 5;

/// The symptoms that have one cause.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Incident {
    /// It never changes.
    pub id: String,
    /// Other ids that find it: those of younger incidents that proved to be this one, and of its worsenings.
    pub aliases: Vec<String>,
    /// The environment of its services.
    pub environment: Option<String>,
    /// Its first bad minute.
    pub since: Minute,
    /// The end of its last bad minute so far.
    pub until: Minute,
    /// When it was found.
    pub opened_at: Minute,
    /// When it became worth a message.
    pub urgent_at: Option<Minute>,
    /// When it was found to be over, or became the norm.
    pub closed_at: Option<Minute>,
    /// None while it is open.
    pub ending: Option<Ending>,
    /// Who is to blame.
    pub cause: Cause,
    /// The causes that it had before, each with the time at which it was revised, in order.
    pub earlier_causes: Vec<(Minute, Cause)>,
    /// The pod or host of the culprit that has the trouble, if its siblings do not.
    pub instance: Option<String>,
    /// The services that called its service most before it began, or sent it messages.
    pub callers: BTreeSet<Service>,
    /// Whether its culprit is a dependency from which several callers suffer.
    pub is_shared: bool,
    /// Whether the work behind its failing calls or steps vanishes.
    #[serde(default)]
    pub loses_work: bool,
    /// The symptom that tells it best. It need not be one of the culprit.
    pub lead: Symptom,
    /// The most telling of the other symptoms, and at least one of each service and signal.
    pub others: Vec<Symptom>,
    /// The harm that it has done.
    pub impact: Impact,
    /// When it last became far worse than it was when it became urgent.
    pub worsening: Option<Worsening>,
    /// The version of its service that arrived with it. The caller sets it.
    pub version: Option<String>,
    /// The commonest status code of its refusals. The caller sets it.
    pub refusal_code: Option<String>,
    /// Resource attributes of its service, for the labels of alerts. The caller sets them.
    pub attributes: BTreeMap<String, String>,
    /// Hosts of other names at which its first culprit answers, if that is a service or a link to one.
    /// The caller sets them.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The ids of the answers whose ignored errors account for its last minutes. The caller sets them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored_by: Vec<u64>,
    /// Whether it gets no message, because an upgrade or an import may have caused it. The caller sets it.
    #[serde(default)]
    pub is_withheld: bool,
}

/// The harmed requests of one service, over all its routes. Services are not added, since a request passes several.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Impact {
    /// Whose requests they are.
    pub service: Service,
    /// How they were harmed.
    pub signal: Signal,
    /// Their number.
    pub requests: f64,
    /// Whether they are calls, because no request was harmed.
    pub are_calls: bool,
}

/// An outage within a milder incident. It gets a message of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Worsening {
    /// One of the aliases.
    pub id: String,
    /// When it was found.
    pub since: Minute,
}

/// What it takes to know an incident again, after it was computed a second time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Its id.
    pub id: String,
    /// Empty for spans without one. None matches any, because an imported record may name none.
    pub environment: Option<String>,
    /// Its service. Without a namespace, it matches any.
    pub service: Service,
    /// Its leading signal.
    pub signal: Signal,
    /// Its first bad minute.
    pub since: Minute,
    /// The end of its last bad minute; none while it is open.
    pub until: Option<Minute>,
}

impl Incident {
    /// An incident of one symptom, whose service is the culprit.
    pub fn of_symptom(environment: Option<String>, symptom: Symptom) -> Self {
        let service = &symptom.key.service;
        Self {
            id: incident_id(symptom.since, environment.as_deref(), service, symptom.signal),
            aliases: Vec::new(),
            environment,
            since: symptom.since,
            until: symptom.until,
            opened_at: symptom.opened_at,
            urgent_at: symptom.urgent_at,
            closed_at: symptom.ending.map(|_| symptom.until),
            ending: symptom.ending,
            cause: Cause::of_service(service, Evidence::Own),
            earlier_causes: Vec::new(),
            instance: None,
            is_shared: false,
            loses_work: false,
            callers: BTreeSet::new(),
            others: Vec::new(),
            impact: Impact {
                service: service.clone(),
                signal: symptom.signal,
                requests: symptom.harmed,
                are_calls: false,
            },
            worsening: None,
            version: None,
            refusal_code: None,
            attributes: BTreeMap::new(),
            hosts: Vec::new(),
            ignored_by: Vec::new(),
            is_withheld: false,
            lead: symptom,
        }
    }

    /// Closes one that no checkpoint has.
    pub fn close(&mut self, ending: Ending, at: Minute) {
        self.ending = Some(ending);
        self.closed_at = Some(at);
        for symptom in self.others.iter_mut().chain([&mut self.lead]) {
            symptom.ending.get_or_insert(ending);
        }
    }

    /// The service of its first culprit; none if the spans of all services are missing.
    pub fn service(&self) -> Option<&Service> {
        self.cause.culprits.first().map(Culprit::service)
    }

    /// Its symptoms, the leading one first.
    pub fn symptoms(&self) -> impl Iterator<Item = &Symptom> {
        std::iter::once(&self.lead).chain(&self.others)
    }

    /// The other services that have symptoms.
    pub fn affected(&self) -> BTreeSet<&Service> {
        let services = self.symptoms().map(|symptom| &symptom.key.service);
        services.filter(|service| Some(*service) != self.service()).collect()
    }

    /// Whether it is only more traffic. Views list that as a change without an id, and it is never urgent.
    pub fn is_harmless(&self) -> bool {
        self.symptoms().all(|symptom| symptom.signal == Signal::MoreTraffic)
    }

    /// Whether only calls have symptoms, and the work behind them still happens.
    pub fn is_survived(&self) -> bool {
        !self.loses_work && self.symptoms().all(|symptom| symptom.key.part.is_within_requests())
    }

    /// The symptom that users feel: the most telling one of the requests that its impact counts.
    pub fn felt(&self) -> &Symptom {
        let is_felt = |symptom: &&Symptom| {
            symptom.key.service == self.impact.service && kind(symptom.signal) == kind(self.impact.signal)
        };
        self.symptoms().find(is_felt).unwrap_or(&self.lead)
    }

    /// Whether an id is its own or an alias.
    pub fn has_id(&self, id: &str) -> bool {
        self.id == id || self.aliases.iter().any(|alias| alias == id)
    }

    /// What [`Self::is_same`] needs of it.
    pub fn identity(&self) -> Identity {
        Identity {
            id: self.id.clone(),
            environment: Some(self.environment.clone().unwrap_or_default()),
            service: self.service().cloned().unwrap_or_default(),
            signal: self.lead.signal,
            since: self.since,
            until: self.closed_at.map(|_| self.until),
        }
    }

    /// Whether it is the incident that was known before. Of several, take the one with the least [`Self::distance`].
    pub fn is_same(&self, known: &Identity) -> bool {
        self.distance(known).is_some()
    }

    /// How far it is from a known incident; none if it is another. Both must overlap in time, environment, service
    /// and signal. If they began together, the signal or the culprit may have been revised.
    pub fn distance(&self, known: &Identity) -> Option<(u8, Minute)> {
        let environment = self.environment.as_deref().unwrap_or_default();
        if known.environment.as_ref().is_some_and(|known| known != environment) {
            return None;
        }
        let apart = self.since.abs_diff(known.since);
        if self.has_id(&known.id) {
            return Some((0, apart));
        }

        let is_known = |service: &Service| {
            let namespaces = service.namespace.as_ref().zip(known.service.namespace.as_ref());
            service.name == known.service.name && namespaces.is_none_or(|(own, known)| own == known)
        };
        let has_service = self.service().map_or(known.service.name.is_empty(), is_known);
        let has_signal = self.symptoms().any(|symptom| kind(symptom.signal) == kind(known.signal));
        let began_together = apart <= ONSET_SPREAD;
        let rank = match (has_service, has_signal) {
            (true, true) => 1,
            (true, false) if began_together => 2,
            (false, true) if began_together && self.affected().into_iter().any(is_known) => 3,
            _ => return None,
        };

        let overlaps = known.until.is_none_or(|until| self.since < until)
            && (self.closed_at.is_none() || known.since < self.until);
        overlaps.then_some((rank, apart))
    }

    /// What was known at a time; none if it had not opened. The levels stay the final ones, and the impact is spread
    /// evenly over its time. A replay until then has both exactly.
    pub fn as_of(&self, end: Minute) -> Option<Self> {
        if end < self.opened_at {
            return None;
        }
        let mut then = self.clone();
        if self.closed_at.is_some_and(|closed_at| closed_at <= end) {
            return Some(then);
        }

        then.closed_at = None;
        then.ending = None;
        then.until = self.until.min(end);
        then.urgent_at = self.urgent_at.filter(|urgent_at| *urgent_at <= end);
        then.worsening.take_if(|worsening| worsening.since > end);
        then.impact.requests *= share_before(end, self.since, self.until);

        let revisions = self.earlier_causes.partition_point(|(revised_at, _)| *revised_at <= end);
        if let Some((_, cause)) = then.earlier_causes.split_off(revisions).into_iter().next() {
            then.cause = cause;
            then.instance = None;
        }

        then.others.retain(|symptom| symptom.opened_at <= end);
        if then.lead.opened_at > end && !then.others.is_empty() {
            then.lead = then.others.remove(0);
        }
        for symptom in then.others.iter_mut().chain([&mut then.lead]) {
            symptom.urgent_at.take_if(|urgent_at| *urgent_at > end);
            symptom.harmed *= share_before(end, symptom.since, symptom.until);
            symptom.ending.take_if(|_| symptom.until >= then.until);
            symptom.until = symptom.until.min(end);
        }
        Some(then)
    }
}

/// Signals that people do not tell apart have one kind.
pub(crate) const fn kind(signal: Signal) -> Signal {
    if matches!(signal, Signal::Tail) { Signal::Slower } else { signal.family() }
}

fn share_before(end: Minute, since: Minute, until: Minute) -> f64 {
    if end >= until {
        return 1.0;
    }
    f64::from(end.saturating_sub(since)) / f64::from(until.saturating_sub(since).max(1))
}
