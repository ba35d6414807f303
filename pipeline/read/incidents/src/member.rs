//! A symptom with its cause, and the times at which that cause is decided.

use serde::{Deserialize, Serialize};

use crate::culprit::{Cause, Culprit, Evidence};
use crate::graph::{Graph, Window};
use crate::history::{Callee, HOUR, MINUTES_BEFORE, Minute, Part, SeriesKey, Service};
use crate::incident::ONSET_SPREAD;
use crate::symptom::{Ending, Signal, Symptom};

/// The minutes before a symptom that give the usual levels of the graph.
const BASELINE: Minute = 45;
/// The age of a symptom, in minutes, until which its cause is revised. Later faults must not take it over.
const SETTLED_AGE: Minute = 16;
/// The factor on its usual traffic from which a series is under load.
const LOAD_FACTOR: f64 = 1.5;
/// The harm from which a loss is urgent if its callers or producers go on. It takes five minutes without requests.
const MISSED_HARM_MIN: f64 = 1.5;

/// A symptom of an open incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    pub(crate) symptom: Symptom,
    pub(crate) cause: Cause,
    /// Whether its series has far more requests than before.
    pub(crate) is_loaded: bool,
    /// The exponential moving average of its harm a minute.
    pub(crate) harm_rate: f64,
    /// When the symptom began. That is before its `since` if it was part of an earlier incident.
    onset: Minute,
    /// The requests that earlier incidents have counted.
    earlier_harmed: f64,
}

impl Member {
    pub(crate) fn new(symptom: Symptom, graph: &Graph<'_>, now: Minute) -> Self {
        let cause = Cause::of_service(&symptom.key.service, Evidence::Own);
        let mut member = Self {
            onset: symptom.since,
            symptom,
            cause,
            is_loaded: false,
            harm_rate: 0.0,
            earlier_harmed: 0.0,
        };
        member.blame(graph, now);
        member
    }

    /// Takes over what the detector knows a minute later.
    pub(crate) fn update(&mut self, latest: &Symptom) {
        let Symptom { since, opened_at, harm, .. } = self.symptom;
        let harmed = (latest.harmed - self.earlier_harmed).max(0.0);
        self.symptom = Symptom { since, opened_at, harmed, ..latest.clone() };
        self.harm_rate += (latest.harm - harm - self.harm_rate) / f64::from(ONSET_SPREAD);
    }

    /// Decides again whenever its age has doubled, and before it causes a message. Returns whether it did.
    pub(crate) fn revise(&mut self, graph: &Graph<'_>, now: Minute) -> bool {
        let has_doubled = now.saturating_sub(self.symptom.opened_at).is_power_of_two();
        let is_due = !self.is_settled(now) && (has_doubled || self.symptom.urgent_at == Some(now));
        if is_due {
            self.blame(graph, now);
        }
        is_due
    }

    /// Ends it at the time at which a culprit recovered, if it has gone on for another reason. Returns the rest.
    pub(crate) fn hand_over(
        &mut self,
        culprit: &Culprit,
        recovery: Minute,
        graph: &Graph<'_>,
        now: Minute,
    ) -> Option<Self> {
        let Symptom { since, until, harmed, .. } = self.symptom;
        let has_gone_on = since < recovery && until == now && until >= recovery + ONSET_SPREAD;
        if !self.is_open() || self.is_traffic() || !has_gone_on {
            return None;
        }

        let own_harmed = harmed * f64::from(recovery - since) / f64::from(until - since);
        let mut rest = self.clone();
        rest.symptom =
            Symptom { since: recovery, opened_at: now, harmed: harmed - own_harmed, ..rest.symptom };
        rest.earlier_harmed += own_harmed;
        rest.blame(graph, now);
        if rest.cause.culprits.first().map(Culprit::without_caller) == Some(culprit.without_caller()) {
            return None;
        }

        self.symptom.until = recovery;
        self.symptom.harmed = own_harmed;
        self.symptom.ending = Some(Ending::Recovered);
        Some(rest)
    }

    /// The cause of what the last minutes have added to it.
    pub(crate) fn cause_of_surge(&self, graph: &Graph<'_>, now: Minute) -> Cause {
        let surge = Symptom { since: now.saturating_sub(ONSET_SPREAD), ..self.symptom.clone() };
        graph.cause_of(&surge, &window(surge.since, &surge, now))
    }

    /// Whether it is a later state of a symptom.
    pub(crate) fn is(&self, symptom: &Symptom) -> bool {
        self.symptom.opened_at == symptom.opened_at
            && self.series() == (&symptom.key, symptom.signal.family())
    }

    pub(crate) const fn series(&self) -> (&SeriesKey, Signal) {
        (&self.symptom.key, self.symptom.signal.family())
    }

    pub(crate) const fn service(&self) -> &Service {
        &self.symptom.key.service
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.symptom.ending.is_none()
    }

    /// Whether its cause and its incident stay. A mild symptom that turns urgent is judged once more.
    pub(crate) const fn is_settled(&self, now: Minute) -> bool {
        now > self.symptom.opened_at + SETTLED_AGE && !matches!(self.symptom.urgent_at, Some(at) if at == now)
    }

    pub(crate) const fn is_of_link(&self) -> bool {
        matches!(self.symptom.key.part, Part::Link(_))
    }

    pub(crate) const fn is_traffic(&self) -> bool {
        self.symptom.signal.is_absence() || self.is_harmless()
    }

    pub(crate) const fn is_harmless(&self) -> bool {
        matches!(self.symptom.signal, Signal::MoreTraffic)
    }

    /// Calls are not urgent while their requests succeed, nor are missing requests that nobody misses.
    pub(crate) fn is_urgent(&self) -> bool {
        let is_lost = self.symptom.signal.is_absence() && self.symptom.harm >= MISSED_HARM_MIN;
        match self.cause.evidence {
            Evidence::Unmissed => false,
            Evidence::Unconsumed if is_lost => true,
            Evidence::FailedCalls if is_lost && self.symptom.key.part == Part::Requests => true,
            _ => self.symptom.urgent_at.is_some() && !self.is_of_link(),
        }
    }

    /// Orders symptoms by what they say, the gravest first. A silence is as grave as errors.
    pub(crate) const fn class(&self) -> (bool, bool, Signal) {
        let signal = match self.symptom.signal {
            Signal::Silent => Signal::Errors,
            Signal::Tail => Signal::Slower,
            other => other,
        };
        (self.is_traffic() && !matches!(signal, Signal::Errors), self.is_of_link(), signal)
    }

    /// Whether it was measured in a service, or on a link to it.
    pub(crate) fn is_at(&self, service: &Service) -> bool {
        self.service() == service
            || matches!(&self.symptom.key.part, Part::Link(Callee::Service(callee)) if callee == service)
    }

    fn blame(&mut self, graph: &Graph<'_>, now: Minute) {
        let window = window(self.onset, &self.symptom, now);
        let series = graph.series(&self.symptom.key);
        self.cause = graph.cause_of(&self.symptom, &window);
        self.is_loaded =
            series.is_some_and(|series| window.count(series) > LOAD_FACTOR * window.expected(series));
    }
}

/// It has only minutes that every history has, so a replay decides as the watcher did.
pub(crate) fn window(onset: Minute, symptom: &Symptom, now: Minute) -> Window {
    let reach = (now.saturating_sub(1) / HOUR * HOUR).saturating_sub(MINUTES_BEFORE);
    Window {
        before: onset.saturating_sub(BASELINE).max(reach).min(onset)..onset,
        now: symptom.since.max(reach)..symptom.until.max(reach),
    }
}
