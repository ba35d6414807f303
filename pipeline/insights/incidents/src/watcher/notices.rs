//! Which incidents get a message, and which destinations have taken it. Pure.
//! Guarantee: a notice only goes from open to ended, and keeps its id and labels. News gets another notice.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use vivace_api::answers::Action;
use vivace_api::changes::{Change, ChangeKind, IncidentState};
use vivace_detector::{Incident, Minute, incident_id};

use super::labels::Labels;
use super::message::Status;
use crate::alerts::AlertChange;

/// The length of a minute.
pub(super) const MINUTE_MS: u64 = 60_000;
/// Time for which a notice is kept after its end, and its message retried.
const KEPT_MS: u64 = 25 * 60 * MINUTE_MS;
/// Maximum age of the end of an incident that is still sent, if it came and went while nobody watched.
const MISSED_MS: u64 = 60 * MINUTE_MS;
/// Time after which an incident that rounds no longer confirm is given up. Late spans may bring it back before.
const UNCONFIRMED_MS: u64 = 5 * MINUTE_MS;
/// Minimum time between two further notices that an incident gets because ignored errors no longer account for it.
const UNIGNORED_EVERY_MS: u64 = 60 * MINUTE_MS;
/// Time for which a resolved alert is repeated, in case Alertmanager was down.
const RESOLVED_REPEATED_MS: u64 = 20 * MINUTE_MS;
/// Time within which a process has sent a message that it has claimed, or has failed.
const CLAIM_MS: u64 = 90_000;
/// Maximum number of a tenant's messages to one webhook in a round. Chats limit their rate.
const MESSAGES_MAX: usize = 6;
/// Maximum number of a tenant's notices. Further incidents get no message until others have expired.
const NOTICES_MAX: usize = 5000;
/// Alerts may have this many of them, so that a noisy rule cannot silence the detector.
const ALERT_NOTICES_MAX: usize = NOTICES_MAX / 2;

/// The notices of a tenant, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Notices(pub(super) Vec<Notice>);

/// One alert, and one pair of messages to each other destination.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Notice {
    /// The id in its messages.
    pub(super) id: String,
    /// An id of its incident. It is another one after a worsening or a relapse.
    pub(super) incident: String,
    pub(super) environment: Option<String>,
    pub(super) service: String,
    pub(super) namespace: Option<String>,
    pub(super) kind: ChangeKind,
    /// They are the identity of its alert, and are dropped once that is resolved.
    pub(super) labels: Labels,
    pub(super) since_ms: u64,
    /// When the notice was made.
    pub(super) opened_ms: u64,
    pub(super) muted_since_ms: Option<u64>,
    /// Whether ignored errors account for its incident.
    pub(super) is_ignored: bool,
    /// Since when rounds have not confirmed its incident.
    pub(super) missing_since_ms: Option<u64>,
    pub(super) ending: Option<Ending>,
    /// When the ending was found.
    pub(super) closed_ms: Option<u64>,
    /// By the name of each destination that gets a message only once.
    pub(super) deliveries: BTreeMap<String, Delivery>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ending {
    pub(super) at_ms: u64,
    pub(super) state: IncidentState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delivery {
    /// The last state that the destination has taken.
    pub(super) told: Option<IncidentState>,
    /// When a process last began to send.
    pub(super) claimed_ms: u64,
}

/// An incident that a round has confirmed, with its words and answers.
pub(super) struct Confirmed<'a> {
    pub(super) incident: &'a Incident,
    pub(super) change: Change,
}

/// A message that this process has to send.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) notice: Notice,
    pub(super) destination: &'static str,
}

impl Notices {
    /// Makes a notice if an incident is news. What had ended by `watched_since_ms` is none.
    pub(super) fn announce(
        &mut self,
        confirmed: &Confirmed<'_>,
        watched_since_ms: u64,
        now_ms: u64,
    ) -> Option<&mut Notice> {
        let Confirmed { incident, change } = confirmed;
        if !change.urgent || change.muted || self.is_full() {
            return None;
        }

        let own: Vec<_> = self.0.iter().filter(|notice| incident.has_id(&notice.incident)).collect();
        let is_open = incident.closed_at.is_none();
        let was_missed = change.until_ms > Some(watched_since_ms.max(now_ms.saturating_sub(MISSED_MS)));
        let (id, since) = if own.is_empty() && (is_open || was_missed) {
            (incident.id.clone(), incident.since)
        } else if is_open {
            further_news(confirmed, &own, now_ms)?
        } else {
            return None;
        };
        self.add(id, &incident.id, change, millis(since), now_ms)
    }

    /// Makes the notice of an open stall, unless it has one.
    pub(super) fn announce_stall(&mut self, stall: &Change, now_ms: u64) -> Option<&mut Notice> {
        let id = stall.id.as_ref().filter(|_| stall.trouble && !stall.muted)?;
        self.add(id.clone(), id, stall, stall.since_ms, now_ms)
    }

    /// Makes the notice of an alert's incident, if that is news.
    pub(super) fn announce_alert(
        &mut self,
        alert: &AlertChange,
        evaluated_ms: u64,
        now_ms: u64,
    ) -> Option<&mut Notice> {
        let id = self.id_if_news(alert, evaluated_ms)?;
        self.add(id.clone(), id, &alert.change, alert.change.since_ms, now_ms)
    }

    /// An incident without a notice is news if it is open, or has come and gone in the evaluation at that time.
    pub(super) fn id_if_news<'a>(&self, alert: &'a AlertChange, evaluated_ms: u64) -> Option<&'a String> {
        let AlertChange { change, closed_ms, is_lost } = alert;
        let is_current = closed_ms.is_none() || (*closed_ms >= Some(evaluated_ms) && !is_lost);
        let id = change.id.as_ref().filter(|_| is_current && !change.muted && !self.are_alerts_full())?;
        self.0.iter().all(|notice| notice.id != *id).then_some(id)
    }

    fn add(
        &mut self,
        id: String,
        incident: &str,
        change: &Change,
        since_ms: u64,
        now_ms: u64,
    ) -> Option<&mut Notice> {
        if self.0.iter().any(|notice| notice.id == id) {
            return None;
        }

        self.0.push(Notice {
            id,
            incident: incident.to_owned(),
            environment: change.environment.clone(),
            service: change.service.clone(),
            namespace: change.namespace.clone(),
            kind: change.kind,
            since_ms,
            opened_ms: now_ms,
            ..Notice::default()
        });
        self.0.last_mut()
    }

    /// Brings the open notices of incidents up to date.
    pub(super) fn follow(&mut self, confirmed: &[Confirmed<'_>], now_ms: u64) {
        let newest: BTreeMap<_, _> =
            self.0.iter().map(|notice| (notice.incident.clone(), notice.opened_ms)).collect();
        for notice in
            self.open().filter(|notice| notice.kind != ChangeKind::Unwatched && !notice.kind.is_of_alert())
        {
            let own = confirmed.iter().find(|confirmed| confirmed.incident.has_id(&notice.incident));
            let muted_since_ms = notice.muted_since_ms;
            notice.follow(own.map(|own| &own.change), now_ms);

            // A further notice tells that the incident is more than its ignored error, so this one must not fire, too.
            if notice.is_ignored && notice.opened_ms < newest[&notice.incident] {
                notice.muted_since_ms = muted_since_ms.or(Some(now_ms));
            }
        }
    }

    /// The same for those of stalls.
    pub(super) fn follow_stalls(&mut self, stalls: &[Change], now_ms: u64) {
        for notice in self.open().filter(|notice| notice.kind == ChangeKind::Unwatched) {
            notice.follow(stalls.iter().rfind(|stall| stall.id.as_ref() == Some(&notice.incident)), now_ms);
        }
    }

    /// The same for those of alerts.
    pub(super) fn follow_alerts(&mut self, alerts: &[AlertChange], now_ms: u64) {
        let by_id: BTreeMap<_, _> = alerts.iter().map(|alert| (alert.change.id.as_ref(), alert)).collect();
        for notice in self.open().filter(|notice| notice.kind.is_of_alert()) {
            let own = by_id.get(&Some(&notice.incident)).copied();
            notice.follow(own.map(|own| &own.change), now_ms);
            if own.is_some_and(|own| own.is_lost) {
                notice.missing_since_ms = Some(now_ms);
            }
        }
    }

    /// Gives the open notices the destinations that get a message only once. So one that is added later gets the open
    /// incidents, but not those that have ended.
    pub(super) fn address(&mut self, destinations: &[&str]) {
        for notice in self.open() {
            for destination in destinations {
                notice.deliveries.entry((*destination).to_owned()).or_default();
            }
        }
    }

    fn open(&mut self) -> impl Iterator<Item = &mut Notice> {
        self.0.iter_mut().filter(|notice| notice.ending.is_none())
    }

    /// Drops what no destination needs any more.
    pub(super) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|notice| notice.closed_ms.is_none_or(|closed_ms| now_ms <= closed_ms + KEPT_MS));
        for notice in self.0.iter_mut().filter(|notice| notice.ending.is_some() && !notice.is_alert(now_ms)) {
            notice.labels.clear();
        }

        // An alert knows its own incidents, so it needs no notice to tell news from what was sent.
        self.0.retain(|notice| !notice.kind.is_of_alert() || notice.is_pending());
    }

    pub(super) const fn is_full(&self) -> bool {
        self.0.len() >= NOTICES_MAX
    }

    pub(super) fn are_alerts_full(&self) -> bool {
        self.is_full()
            || self.0.iter().filter(|notice| notice.kind.is_of_alert()).count() >= ALERT_NOTICES_MAX
    }

    /// Whether anything is left to send, now or later.
    pub(super) fn are_pending(&self) -> bool {
        self.0.iter().any(Notice::is_pending)
    }

    /// Whether a destination that gets a message only once still lacks one.
    pub(super) fn are_due_for(&self, destination: &str) -> bool {
        self.0.iter().any(|notice| notice.deliveries.get(destination).is_some_and(|own| notice.is_due(own)))
    }

    /// Claims messages that are due, and that nobody is sending. Those that were tried least recently come first, so
    /// one that is always refused holds up no other.
    pub(super) fn claim(&mut self, destinations: &[&'static str], now_ms: u64) -> Vec<Claim> {
        let mut claims = Vec::new();
        for &destination in destinations {
            let mut due: Vec<_> = self.0.iter_mut().collect();
            due.retain(|notice| {
                let delivery = notice.deliveries.get(destination);
                delivery.is_some_and(|delivery| {
                    notice.is_due(delivery) && delivery.claimed_ms + CLAIM_MS <= now_ms
                })
            });
            due.sort_by_key(|notice| notice.deliveries[destination].claimed_ms);

            for notice in due.into_iter().take(MESSAGES_MAX) {
                notice.deliveries.entry(destination.to_owned()).or_default().claimed_ms = now_ms;
                claims.push(Claim { notice: notice.clone(), destination });
            }
        }
        claims
    }

    /// Ends the claim on a message that was not taken, so that the next turn tries again.
    pub(super) fn release(&mut self, claim: &Claim) {
        let claimed = claim.notice.deliveries.get(claim.destination).copied();
        let notice = self.0.iter_mut().find(|notice| notice.id == claim.notice.id);
        let delivery = notice.and_then(|notice| notice.deliveries.get_mut(claim.destination));

        if let Some(delivery) = delivery.filter(|delivery| Some(**delivery) == claimed) {
            delivery.claimed_ms = delivery.claimed_ms.saturating_sub(CLAIM_MS);
        }
    }

    /// Notes that a destination has taken a message.
    pub(super) fn note_sent(&mut self, claim: &Claim) {
        if let Some(notice) = self.0.iter_mut().find(|notice| notice.id == claim.notice.id) {
            let state = claim.notice.ending.map_or(IncidentState::Open, |ending| ending.state);
            let delivery = notice.deliveries.entry(claim.destination.to_owned()).or_default();
            delivery.merge(Delivery { told: Some(state), claimed_ms: 0 });
        }
    }
}

/// The id and the start of another notice for an open incident that has some.
fn further_news(confirmed: &Confirmed<'_>, own: &[&Notice], now_ms: u64) -> Option<(String, Minute)> {
    let Confirmed { incident, change } = confirmed;
    let open: Vec<_> = own.iter().filter(|notice| notice.ending.is_none()).collect();

    let is_acknowledged = change.answers.iter().any(|answer| answer.action == Action::Acknowledge);
    if let Some(worsening) = &incident.worsening
        && !is_acknowledged
        && own.iter().all(|notice| notice.opened_ms < millis(worsening.since))
    {
        return Some((worsening.id.clone(), worsening.since));
    }

    let is_news = if open.is_empty() {
        own.iter().all(|notice| notice.has_relapsed(incident))
    } else if open.iter().all(|notice| notice.is_ignored) {
        // People take the open incident for the known error, so they must learn that it is more.
        own.iter()
            .all(|notice| notice.id == notice.incident || notice.opened_ms + UNIGNORED_EVERY_MS <= now_ms)
    } else {
        // A warning pages nobody.
        change.kind.is_critical() && open.iter().all(|notice| !notice.kind.is_critical())
    };
    let now = minute(now_ms);
    let service = incident.identity().service;
    is_news.then(|| (incident_id(now, incident.environment.as_deref(), &service, incident.lead.signal), now))
}

impl Notice {
    pub(super) const fn status(&self) -> Status {
        match (self.ending, self.muted_since_ms) {
            (Some(ending), _) if self.missing_since_ms.is_some() => Status::Lost(ending.at_ms),
            (Some(Ending { at_ms, state: IncidentState::Norm }), _) => Status::Norm(at_ms),
            (Some(ending), _) => Status::Ended(ending.at_ms),
            (None, Some(at_ms)) => Status::Muted(at_ms),
            (None, None) => Status::Open,
        }
    }

    /// Whether Alertmanager gets it, firing or resolved.
    pub(super) fn is_alert(&self, now_ms: u64) -> bool {
        let resolved_ms = self.muted_since_ms.or(self.closed_ms);
        !self.labels.is_empty()
            && resolved_ms.is_none_or(|resolved_ms| resolved_ms + RESOLVED_REPEATED_MS > now_ms)
    }

    fn is_pending(&self) -> bool {
        self.ending.is_none()
            || !self.labels.is_empty()
            || self.deliveries.values().any(|own| self.is_due(own))
    }

    /// A destination that got the opening gets the ending, even of a muted incident.
    const fn is_due(&self, delivery: &Delivery) -> bool {
        match delivery.told {
            None => self.muted_since_ms.is_none(),
            Some(IncidentState::Open) => self.ending.is_some(),
            Some(IncidentState::Ended | IncidentState::Norm) => false,
        }
    }

    /// Whether its incident has had a bad minute since it ended.
    fn has_relapsed(&self, incident: &Incident) -> bool {
        self.closed_ms < Some(millis(incident.until))
    }

    fn follow(&mut self, change: Option<&Change>, now_ms: u64) {
        if let Some(change) = change {
            self.missing_since_ms = None;
            self.muted_since_ms = change.muted.then(|| self.muted_since_ms.unwrap_or(now_ms));
            self.is_ignored |= change.answers.iter().any(|answer| answer.action == Action::Ignore);
            self.ending = change.state.filter(|state| *state != IncidentState::Open).map(|state| Ending {
                at_ms: change.norm_since_ms.or(change.until_ms).unwrap_or(now_ms),
                state,
            });
        } else {
            let at_ms = *self.missing_since_ms.get_or_insert(now_ms);
            self.ending =
                (at_ms + UNCONFIRMED_MS <= now_ms).then_some(Ending { at_ms, state: IncidentState::Ended });
        }
        self.closed_ms = self.ending.map(|_| now_ms);
    }
}

impl Delivery {
    /// Takes the other one, if that has come further.
    fn merge(&mut self, other: Self) {
        *self = std::cmp::max_by_key(other, *self, |delivery| {
            (delivery.told.map(|state| state != IncidentState::Open), delivery.claimed_ms)
        });
    }
}

/// The start of a minute.
pub(super) fn millis(minute: Minute) -> u64 {
    u64::from(minute) * MINUTE_MS
}

/// The minute of a time.
pub(super) fn minute(millis: u64) -> Minute {
    (millis / MINUTE_MS).try_into().unwrap_or(Minute::MAX)
}
