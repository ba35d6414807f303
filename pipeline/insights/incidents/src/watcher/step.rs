//! Makes a tenant's next state from what a round has found: `incidents -> published ids -> notices -> claims`. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_api::answers::IncidentAnswer;
use vivace_detector::Incident;
use vivace_model::TenantId;

use super::alerts::Evaluated;
use super::config::{Format, IncidentsConfig};
use super::labels;
use super::notices::{Claim, Confirmed, MINUTE_MS, minute};
use super::records::{OpenIncidents, Recent, State, TenantRecords, had_closed};
use crate::answers::attach;
use crate::changes::{Round, Stall, StallCause, change_of};

/// Time by which the watcher must trail before that is an incident.
const STALL_AFTER_MS: u64 = 10 * MINUTE_MS;
/// Maximum number of stalls that a state keeps.
const STALLS_MAX: usize = 20;

/// What has become of a look at the spans.
pub(super) enum Look {
    Judged {
        round: Box<Round>,
        /// Whether it has found neither new spans nor incidents.
        is_idle: bool,
        lease_length: Duration,
    },
    Failed(StallCause),
    /// It still runs, or waits for its permit.
    Unfinished,
}

/// All that the next state depends on.
pub(super) struct Step<'a> {
    pub(super) config: &'a IncidentsConfig,
    pub(super) formats: &'a [Format],
    pub(super) tenant: &'a TenantId,
    pub(super) has_tenants: bool,
    pub(super) records: &'a TenantRecords,
    /// Whether the snapshot has all that the state has.
    pub(super) is_compacted: bool,
    /// Unless it has judged the spans, no incident changes, but mutes and retries go on.
    pub(super) look: &'a Look,
    pub(super) evaluated: &'a Evaluated,
    pub(super) answers: &'a [IncidentAnswer],
    pub(super) now_ms: u64,
}

impl Step<'_> {
    /// The next state, and the messages that may be sent once it is stored.
    pub(super) fn apply(&self) -> (State, Vec<Claim>) {
        let mut state = State::clone(&self.records.state);
        if self.is_compacted {
            state.identities.clear();
        }

        if let Some(round) = self.round() {
            self.record(round, &mut state);
        } else if let Some(recent) = self.records.recent() {
            self.notify(&recent.incidents, &mut state);
        }

        self.record_stall(&mut state);
        self.notify_of_stalls(&mut state);
        self.record_alerts(&mut state);
        self.notify_of_alerts(&mut state);

        state.notices.expire(self.now_ms);
        let claims = state.notices.claim(&self.webhooks(), self.now_ms);
        (state, claims)
    }

    fn round(&self) -> Option<&Round> {
        match self.look {
            Look::Judged { round, .. } => Some(round),
            Look::Failed(_) | Look::Unfinished => None,
        }
    }

    /// Opens a stall once spans have waited for too long, and ends it when they no longer do.
    fn record_stall(&self, state: &mut State) {
        state.unjudged_since_ms = match self.look {
            Look::Judged { is_idle: true, .. } => None,
            Look::Judged { round, .. } => Some(round.judged.end.as_millis()),
            Look::Failed(_) | Look::Unfinished => state.unjudged_since_ms.or(Some(self.now_ms)),
        };
        let stalled_since_ms =
            state.unjudged_since_ms.filter(|since_ms| since_ms + STALL_AFTER_MS <= self.now_ms);

        if let Some(since_ms) = stalled_since_ms.filter(|_| state.open_stall().is_none()) {
            state.stalls.push(Stall { since_ms, until_ms: None, cause: StallCause::Behind, confirmed_ms: 0 });
            state.stalls.drain(..state.stalls.len().saturating_sub(STALLS_MAX));
        }

        let Some(stall) = state.stalls.last_mut().filter(|stall| stall.until_ms.is_none()) else { return };
        stall.confirmed_ms = self.now_ms - self.now_ms % Stall::CONFIRM_EVERY_MS;
        if stalled_since_ms.is_none() {
            stall.until_ms = Some(self.now_ms);
        } else if let Look::Failed(cause) = self.look {
            stall.cause = *cause;
        }
    }

    /// A stall concerns all environments.
    fn notify_of_stalls(&self, state: &mut State) {
        let mut stalls: Vec<_> = state.stalls.iter().map(Stall::change).collect();
        for stall in &mut stalls {
            attach(stall, self.answers, self.now_ms, false);
        }

        if let Some(stall) = stalls.last().filter(|_| !self.formats.is_empty())
            && let Some(notice) = state.notices.announce_stall(stall, self.now_ms)
        {
            let tenant = self.has_tenants.then_some(self.tenant);
            notice.labels = labels::of(self.config, tenant, &notice.id, stall, &BTreeMap::new());
        }
        state.notices.address(&self.webhooks());
        state.notices.follow_stalls(&stalls, self.now_ms);
    }

    /// Without details, as after a redaction, the values of groups wait for the next judged round.
    fn record_alerts(&self, state: &mut State) {
        state.alerts.clone_from(&self.evaluated.alerts);
        let Some(recent) = &mut state.details else { return };

        let earlier = self.records.recent().map(|earlier| earlier.alert_groups.clone());
        recent.alert_groups = earlier.unwrap_or_default();
        recent.alert_groups.extend(self.evaluated.details.clone());
        recent.alert_groups.retain(|id, _| state.alerts.has_incident(id));
    }

    /// Somebody has asked for an alert, so the setting of environments does not hold it back.
    fn notify_of_alerts(&self, state: &mut State) {
        let mut alerts = state.alerts.changes(&BTreeMap::new(), minute(self.now_ms));
        state.open_alerts = 0;

        for alert in &mut alerts {
            attach(&mut alert.change, self.answers, self.now_ms, false);
            state.open_alerts += u32::from(alert.change.trouble && !alert.change.muted);

            if !self.formats.is_empty()
                && let Some(notice) = state.notices.announce_alert(alert, self.evaluated.at_ms, self.now_ms)
            {
                let tenant = self.has_tenants.then_some(self.tenant);
                let attributes = self.evaluated.attributes.get(&notice.id).cloned().unwrap_or_default();
                notice.labels = labels::of(self.config, tenant, &notice.id, &alert.change, &attributes);
            }
        }
        state.notices.address(&self.webhooks());
        state.notices.follow_alerts(&alerts, self.now_ms);
    }

    fn record(&self, round: &Round, state: &mut State) {
        let judged = minute(round.judged.start.as_millis())..minute(round.judged.end.as_millis());
        let earlier = self.records.recent().filter(|_| !self.is_compacted);
        let since = earlier.map_or(judged.start, |earlier| earlier.since.min(judged.start));
        let mut watched = earlier.map(|earlier| earlier.watched.clone()).unwrap_or_default();
        watched.merge(round.watched.clone());

        let mut incidents = round.incidents.clone();
        incidents.retain(|incident| !had_closed(incident, judged.start));
        let unjudged = self.records.incidents().filter(|record| {
            let is_open = record.closed_at.is_none() && record.since < round.judgeable_since;
            is_open && !incidents.iter().any(|incident| incident.is_same(&record.identity()))
        });
        let unjudged: Vec<_> = unjudged.cloned().collect();
        incidents.extend(unjudged);

        let kept = self.records.reconcile(&mut incidents, &judged, since);

        if round.is_rewound {
            state.watched_since_ms = self.now_ms;
        }
        self.notify(&incidents, state);

        for incident in &mut incidents {
            let mut identity = incident.identity();
            identity.until.get_or_insert(judged.end);
            state.identities.insert(identity.id.clone(), identity);

            // The link of each message must find it.
            for notice in &state.notices.0 {
                if incident.has_id(&notice.incident) && !incident.has_id(&notice.id) {
                    incident.aliases.push(notice.id.clone());
                }
            }
        }

        incidents.extend(kept);
        state.details = Some(Recent { since, incidents, watched, ..Recent::default() });
    }

    fn notify(&self, incidents: &[Incident], state: &mut State) {
        let harmful = incidents.iter().filter(|incident| !incident.is_harmless());
        let all: Vec<_> = harmful.map(|incident| self.with_answers(incident)).collect();

        state.open = OpenIncidents::default();
        for confirmed in
            all.iter().filter(|confirmed| self.config.sends(confirmed.incident.environment.as_deref()))
        {
            let Confirmed { incident, change } = confirmed;
            match (incident.closed_at, change.urgent && !change.muted && !incident.is_withheld) {
                (None, true) => state.open.urgent += 1,
                (None, false) => state.open.others += 1,
                (Some(_), _) => {}
            }

            if !self.is_doubtful(incident)
                && !incident.is_withheld
                && !self.formats.is_empty()
                && let Some(notice) = state.notices.announce(confirmed, state.watched_since_ms, self.now_ms)
            {
                let tenant = self.has_tenants.then_some(self.tenant);
                notice.labels = labels::of(self.config, tenant, &notice.id, change, &incident.attributes);
            }
        }
        state.notices.address(&self.webhooks());
        state.notices.follow(&all, self.now_ms);
    }

    /// While the past is being uploaded, the spans that are still on their way look like a silence. But its start moves
    /// from round to round, and that of a real one stays.
    fn is_doubtful(&self, incident: &Incident) -> bool {
        let mut known = self.records.incidents().filter(|record| record.id == incident.id);
        incident.lead.signal.is_absence()
            && self
                .round()
                .is_none_or(|round| round.is_rewound && known.all(|record| record.since != incident.since))
    }

    fn with_answers<'a>(&self, incident: &'a Incident) -> Confirmed<'a> {
        let mut change = change_of(incident);
        attach(&mut change, self.answers, self.now_ms, false);
        Confirmed { incident, change }
    }

    /// The names of the destinations that get a message only once.
    fn webhooks(&self) -> Vec<&'static str> {
        self.formats
            .iter()
            .copied()
            .filter(|format| *format != Format::Alertmanager)
            .map(Format::name)
            .collect()
    }
}
