//! What the watcher does after an upgrade that has changed the roles of spans, and so its series.
//! Owns: when it starts afresh, and which incidents are not sent because only the upgrade may have caused them.

use serde::{Deserialize, Serialize};
use vivace_detector::{DAY, HOUR, HOURS_BEFORE, Identity, Incident, Minute, Signal, Symptom};

use super::reader::Normals;

/// Maximum time for which the watcher waits for the recount. The earlier days of some tenants are never readable.
const RECOUNT_MAX: Minute = DAY;
/// The longest burst of failures that can be a habit.
const HABITUAL_BURST: Minute = 5;
/// Minutes after a fresh start in which the detector finds a level that differs from the earlier days.
const LEVEL_FOUND_AFTER: Minute = HOUR / 2;

/// A change of roles that still affects incidents.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Upgrade {
    /// When the watcher has noticed it.
    noticed: Minute,
    /// The last checkpoint with the old roles.
    checkpoint: Minute,
    /// The urgent incidents that had not closed by then.
    known: Vec<KnownIncident>,
    /// Whether a round has started afresh with the earlier days.
    pub(super) is_recounted: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct KnownIncident {
    identity: Identity,
    has_worsened: bool,
}

impl Upgrade {
    /// `records` are the incidents that were found with the old roles.
    pub(super) fn new<'a>(
        checkpoint: Minute,
        records: impl Iterator<Item = &'a Incident>,
        now: Minute,
    ) -> Self {
        let known = records
            .filter(|record| record.closed_at.is_none_or(|closed_at| closed_at > checkpoint))
            .filter(|record| record.urgent_at.is_some() && !record.is_withheld)
            .map(|record| KnownIncident {
                identity: record.identity(),
                has_worsened: record.worsening.is_some(),
            });
        Self { noticed: now, checkpoint, known: known.collect(), is_recounted: false }
    }

    /// Whether it has left the history, so that no round can find an incident from before it.
    pub(super) const fn is_over(&self, now: Minute) -> bool {
        self.noticed + HOURS_BEFORE < now
    }

    /// Whether the earlier days are missing only because they are still being recounted.
    pub(super) const fn awaits_recount(&self, now: Minute) -> bool {
        !self.is_recounted && now < self.noticed + RECOUNT_MAX
    }

    /// The last hours have no baseline for an incident that began before this minute.
    pub(super) const fn judgeable_since(&self, now: Minute) -> Minute {
        if self.awaits_recount(now) { self.noticed.saturating_sub(HOUR) } else { 0 }
    }

    /// A fresh start would miss each "this is normal now" from before its `origin`, and find that level again.
    /// So these answers are given once more, except for services that have had another incident since.
    pub(super) fn repeat_normals(&self, normals: &mut Normals, origin: Minute) {
        for normal in normals.values_mut().flatten() {
            let is_missed = normal.at <= origin && origin < normal.at + HOURS_BEFORE;
            let is_superseded = self.known.iter().any(|known| {
                let is_of_service = Some(&known.identity.service) == normal.service.as_ref();
                is_of_service && known.identity.since > normal.at
            });

            if is_missed && !is_superseded {
                normal.at = origin + LEVEL_FOUND_AFTER;
            }
        }
    }

    /// Whether an incident gets no message, although it is urgent.
    pub(super) fn withholds(&self, incident: &Incident, now: Minute) -> bool {
        if incident.urgent_at.is_none() || self.was_known(incident) {
            return false;
        }

        let urgent_since = incident.symptoms().map(|symptom| symptom.urgent_at).chain([incident.urgent_at]);
        let worsened = incident.worsening.as_ref().map(|worsening| worsening.since);
        // A high error rate cannot multiply, so any new level counts.
        let level_since = incident.lead.observed_during.start;
        let is_new = urgent_since
            .chain([worsened, Some(level_since)])
            .flatten()
            .any(|minute| minute > self.checkpoint);

        let may_be_habit = self.awaits_recount(now) && !incident.symptoms().any(is_outage);
        !is_new || may_be_habit
    }

    /// Whether the old roles had shown it, and as grave. It is then sent as usual, as when its mute expires.
    fn was_known(&self, incident: &Incident) -> bool {
        self.known.iter().any(|known| {
            incident.since <= self.checkpoint
                && incident.is_same(&known.identity)
                && incident.lead.signal == known.identity.signal
                && (known.has_worsened || incident.worsening.is_none())
        })
    }
}

/// Whether a symptom is too grave to wait for the habits of its series.
const fn is_outage(symptom: &Symptom) -> bool {
    match symptom.signal {
        Signal::Silent => true,
        Signal::Errors => symptom.until > symptom.since + HABITUAL_BURST,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use vivace_detector::{Normal, Service};

    use super::*;

    #[test]
    fn a_fresh_start_repeats_the_answers_of_the_week_before_it_unless_another_incident_has_followed() {
        let origin = 10 * DAY;
        let service = |name: &str| Service { name: name.into(), namespace: None };
        let normal = |at, name| Normal { at, id: String::new(), service: Some(service(name)) };

        let identity = Identity {
            id: String::new(),
            environment: None,
            service: service("billing"),
            signal: Signal::Errors,
            since: origin - HOUR,
            until: None,
        };
        let mut upgrade = Upgrade::new(0, std::iter::empty(), origin + DAY);
        upgrade.known.push(KnownIncident { identity, has_worsened: false });

        let given = [(DAY, "orders"), (9 * DAY, "orders"), (9 * DAY, "billing"), (origin + HOUR, "orders")];
        let mut normals = Normals::from([(None, given.map(|(at, name)| normal(at, name)).into())]);
        upgrade.repeat_normals(&mut normals, origin);

        let times: Vec<_> = normals[&None].iter().map(|normal| normal.at).collect();
        assert_eq!(times, [DAY, origin + LEVEL_FOUND_AFTER, 9 * DAY, origin + HOUR]);
    }
}
