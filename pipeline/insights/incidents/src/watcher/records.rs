//! What is stored of a tenant: a large snapshot of all incidents, and a small state with those that came since. Pure.
//! Guarantee: outside `details`, which a redaction erases, only services, environments and the labels of alerts come
//! from spans. An id that was published stays with its incident.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vivace_detector::{Ending, Identity, Incident, Minute};
use vivace_model::UnixNanos;

use super::lease::Lease;
use super::notices::{Notices, minute};
use crate::alerts::{AlertChange, Alerts, GroupDetails};
use crate::changes::{FilledGap, Progress, Stall, Watched};

/// The document that each round replaces.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) lease: Lease,
    /// When the watch last began afresh, as after a back-fill. What had ended by then is not sent.
    pub(super) watched_since_ms: u64,
    /// From when on spans wait to be judged; none while the tenant is idle.
    pub(super) unjudged_since_ms: Option<u64>,
    /// The last stalls of the watcher, oldest first. Only the last may be open.
    pub(super) stalls: Vec<Stall>,
    /// The rules of saved views, and their incidents.
    pub(super) alerts: Alerts,
    /// The number of those that are open, and not muted.
    pub(super) open_alerts: u32,
    /// The names of the destinations that have not taken their last message.
    pub(super) failing_destinations: BTreeSet<String>,
    /// For the metrics of all query-frontends.
    pub(super) open: OpenIncidents,
    pub(super) notices: Notices,
    /// Those that have changed since the snapshot.
    pub(super) identities: Identities,
    pub(super) details: Option<Recent>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenIncidents {
    pub(super) urgent: u32,
    pub(super) others: u32,
}

/// By id. That of an open incident ends when the incident was last confirmed, so it never matches a later one.
pub(super) type Identities = BTreeMap<String, Identity>;

/// The incidents that had not closed by a minute. They replace those of the snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Recent {
    pub(super) since: Minute,
    pub(super) incidents: Vec<Incident>,
    pub(super) watched: Watched,
    /// Of the incidents of alerts.
    #[serde(default, skip_serializing_if = "GroupDetails::is_empty")]
    pub(super) alert_groups: GroupDetails,
}

/// The document with the incidents of all retained spans.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Snapshot {
    identities: Identities,
    /// The ids of the incidents that have had a notice.
    sent: BTreeSet<String>,
    details: Option<SnapshotDetails>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct SnapshotDetails {
    progress: Progress,
    incidents: Vec<Incident>,
    watched: Watched,
}

/// Both documents of a tenant.
#[derive(Clone, Debug, Default)]
pub(super) struct TenantRecords {
    pub(super) state: Arc<State>,
    pub(super) snapshot: Arc<Snapshot>,
}

impl State {
    pub(super) fn open_stall(&self) -> Option<&Stall> {
        self.stalls.last().filter(|stall| stall.until_ms.is_none())
    }

    /// Whether an incident is open, an alert must be evaluated, or anything is left to send.
    pub(super) fn has_open_work(&self) -> bool {
        self.open != OpenIncidents::default()
            || self.open_stall().is_some()
            || self.alerts.are_watched()
            || self.notices.are_pending()
    }

    /// Whether the tenant has neither that nor new spans.
    pub(super) fn is_idle(&self) -> bool {
        self.unjudged_since_ms.is_none() && !self.has_open_work()
    }
}

impl Snapshot {
    /// Adds what the replay of a gap has found.
    pub(super) fn fill(&mut self, gap: FilledGap) {
        let Some(details) = &mut self.details else { return };

        self.identities
            .extend(gap.incidents.iter().map(|incident| (incident.id.clone(), incident.identity())));
        details.incidents.retain(|record| !gap.outdated.contains(&record.id));
        details.incidents.extend(gap.incidents);
        details.watched.merge(gap.watched);
    }
}

impl TenantRecords {
    /// Where another process goes on from.
    pub(super) fn progress(&self) -> Option<&Progress> {
        self.snapshot.details.as_ref().map(|details| &details.progress)
    }

    /// A redaction erases the snapshot first, and the state's details must not find their way back into it.
    pub(super) fn recent(&self) -> Option<&Recent> {
        self.state.details.as_ref().filter(|_| self.snapshot.details.is_some())
    }

    pub(super) fn incidents(&self) -> impl Iterator<Item = &Incident> {
        self.incidents_with(self.recent())
    }

    /// The incidents of alerts.
    pub(super) fn alert_changes(&self, now: UnixNanos) -> Vec<AlertChange> {
        let erased = GroupDetails::new();
        let details = self.recent().map_or(&erased, |recent| &recent.alert_groups);
        self.state.alerts.changes(details, minute(now.as_millis()))
    }

    pub(super) fn identities(&self) -> impl Iterator<Item = &Identity> {
        let newer = &self.state.identities;
        let older = self.snapshot.identities.values().filter(|identity| !newer.contains_key(&identity.id));
        older.chain(newer.values())
    }

    pub(super) fn sent(&self) -> BTreeSet<String> {
        let noticed = self
            .state
            .notices
            .0
            .iter()
            .filter(|notice| !notice.kind.is_of_alert())
            .map(|notice| &notice.incident);
        self.snapshot.sent.iter().chain(noticed).cloned().collect()
    }

    pub(super) fn watched(&self, time: &Range<UnixNanos>) -> Watched {
        self.watched_with(self.recent(), time)
    }

    /// The next snapshot, without what ended before `horizon`. Without a `progress`, it has no details.
    pub(super) fn next_snapshot(&self, progress: Option<Progress>, horizon: UnixNanos) -> Snapshot {
        let first = minute(horizon.as_millis());
        let identities = self.identities().filter(|identity| identity.until >= Some(first));
        let identities: Identities =
            identities.map(|identity| (identity.id.clone(), identity.clone())).collect();

        let mut sent = self.sent();
        sent.retain(|id| identities.contains_key(id));

        let recent = self.state.details.as_ref();
        let incidents = self.incidents_with(recent);
        let details = progress.map(|progress| SnapshotDetails {
            progress,
            incidents: incidents.filter(|incident| !had_closed(incident, first)).cloned().collect(),
            watched: self.watched_with(recent, &(horizon..UnixNanos(u64::MAX))),
        });
        Snapshot { identities, sent, details }
    }

    /// Gives the incidents of a round, which has judged these minutes again, the ids that were published.
    /// Returns the records from `since` on that stay beside them.
    pub(super) fn reconcile(
        &self,
        found: &mut [Incident],
        judged: &Range<Minute>,
        since: Minute,
    ) -> Vec<Incident> {
        let (settled, unsettled): (Vec<_>, Vec<_>) =
            self.incidents().partition(|record| had_closed(record, judged.start));
        let unsettled: BTreeMap<_, _> =
            unsettled.into_iter().map(|record| (record.id.as_str(), record)).collect();

        let candidates = self.identities().filter(|identity| {
            unsettled.contains_key(identity.id.as_str()) || identity.until > Some(judged.start)
        });
        let published = self.identities().map(|identity| &identity.id).collect();
        keep_ids(found, &candidates.collect::<Vec<_>>(), &unsettled, &published);

        // A record that late spans refute is withdrawn, unless people have heard of it.
        let sent = self.sent();
        let kept = unsettled
            .into_values()
            .filter(|record| record.opened_at <= judged.start || sent.contains(&record.id));
        let kept = settled.into_iter().filter(|record| !had_closed(record, since)).chain(kept);
        kept.filter(|record| found.iter().all(|incident| !incident.has_id(&record.id)))
            .map(|record| Incident {
                closed_at: record.closed_at.or(Some(judged.end)),
                ending: record.ending.or(Some(Ending::Recovered)),
                ..record.clone()
            })
            .collect()
    }

    fn incidents_with<'a>(&'a self, recent: Option<&'a Recent>) -> impl Iterator<Item = &'a Incident> {
        let older = self.snapshot.details.iter().flat_map(|details| &details.incidents);
        let older =
            older.filter(move |incident| recent.is_none_or(|recent| had_closed(incident, recent.since)));
        older.chain(recent.into_iter().flat_map(|recent| &recent.incidents))
    }

    fn watched_with(&self, recent: Option<&Recent>, time: &Range<UnixNanos>) -> Watched {
        let older = self.snapshot.details.as_ref();
        let mut watched = older.map(|details| details.watched.during(time)).unwrap_or_default();
        if let Some(recent) = recent {
            watched.merge(recent.watched.during(time));
        }
        watched
    }
}

/// Whether an incident had closed by a minute, so that judging from then on cannot change it.
pub(super) fn had_closed(incident: &Incident, by: Minute) -> bool {
    incident.closed_at.is_some_and(|closed_at| closed_at <= by)
}

/// Matches known ids with incidents one to one, the nearest first. An id that is left over becomes an alias.
/// Of earlier aliases only `published` ids stay, because late spans can give an incident another id in each round.
fn keep_ids(
    found: &mut [Incident],
    known: &[&Identity],
    records: &BTreeMap<&str, &Incident>,
    published: &BTreeSet<&String>,
) {
    let mut pairs = Vec::new();
    for identity in known {
        let record = records.get(identity.id.as_str());
        for (position, incident) in found.iter().enumerate() {
            let had_id = record.is_some_and(|record| record.has_id(&incident.id));
            let distance = if had_id {
                Some((0, Minute::from(identity.id != incident.id)))
            } else {
                incident.distance(identity)
            };
            pairs.extend(distance.map(|distance| (!had_id, distance, &identity.id, position)));
        }
    }
    pairs.sort_unstable();

    let mut owners = BTreeMap::new();
    let mut matched = vec![None; found.len()];
    for &(.., id, position) in &pairs {
        if matched[position].is_none() && !owners.contains_key(id) {
            matched[position] = Some(id);
            owners.insert(id, position);
        }
    }
    for &(.., id, position) in &pairs {
        owners.entry(id).or_insert(position);
    }

    for (incident, id) in found.iter_mut().zip(matched) {
        if let Some(id) = id {
            incident.aliases.push(std::mem::replace(&mut incident.id, id.clone()));
        }
    }
    for (id, position) in owners {
        let earlier = records.get(id.as_str()).into_iter().flat_map(|record| &record.aliases);
        found[position]
            .aliases
            .extend(earlier.filter(|alias| published.contains(alias)).chain([id]).cloned());
    }

    let ids: BTreeSet<_> = found.iter().map(|incident| incident.id.clone()).collect();
    for incident in found {
        incident.aliases.retain(|alias| !ids.contains(alias));
        incident.aliases.sort();
        incident.aliases.dedup();
    }
}
