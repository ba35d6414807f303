//! Reports what a look at a tenant has found: `store the state -> send -> note what was sent`.
//! Guarantee: a process whose state another has replaced meanwhile sends nothing, and forgets what it has computed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use vivace_api::answers::IncidentAnswer;
use vivace_detector::{Incident, Service};
use vivace_model::{TenantId, UnixNanos, causes};
use vivace_storage::DocumentError;
use vivace_summaries::Scope;

use super::alerts::{Evaluated, Rules};
use super::config::Format;
use super::gaps::{self, FILL_EVERY};
use super::notices::{Claim, millis, minute};
use super::record_store::{Documents, SharedDocuments};
use super::retention;
use super::sender::{Turn, caller_for};
use super::shared::Shared;
use super::step::{Look, Step};
use super::stores::IncidentStores;
use crate::answers::attach;
use crate::changes::{Progress, Round, Watch, Watched, resource_attributes};

/// Interval of snapshots. After a takeover, the time since the last one is judged again.
const SNAPSHOT_EVERY: Duration = Duration::from_mins(15);
/// Time before an incident whose spans also give it labels. A silent service has no later ones.
const ATTRIBUTES_LOOK_BACK: Duration = Duration::from_hours(24);
/// Time for the labels of all new incidents of alerts. No message of the turn is sent meanwhile.
const ATTRIBUTES_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Reporter {
    shared: Arc<Shared>,
    tenant: TenantId,
    documents: SharedDocuments,
    /// The rest is valid while the documents have the same number.
    versions_read: u64,
    progress: Option<Progress>,
    answers: Arc<[IncidentAnswer]>,
    rules: Rules,
    /// The hours that were judged while the tenant was idle. The next state gets them.
    unrecorded: Watched,
    next_snapshot: UnixNanos,
    next_fill: UnixNanos,
    /// Whether earlier time is likely to be unjudged. The tenant is not idle meanwhile.
    has_gaps: bool,
    /// Whether the last report has stored a snapshot.
    is_compacted: bool,
    /// The resource attributes of the services with urgent incidents, by environment and service.
    attributes: BTreeMap<(Option<String>, Service), BTreeMap<String, String>>,
}

impl Reporter {
    /// It goes on from the `current` value of the documents.
    pub(super) fn new(
        shared: &Arc<Shared>,
        tenant: &TenantId,
        documents: &SharedDocuments,
        current: &mut Documents,
    ) -> Self {
        let records = current.records();
        Self {
            shared: Arc::clone(shared),
            tenant: tenant.clone(),
            documents: Arc::clone(documents),
            versions_read: current.versions_read(),
            progress: records
                .progress()
                .map(|progress| progress.resumed(records.incidents(), shared.api.now())),
            answers: Arc::default(),
            rules: Rules::default(),
            unrecorded: Watched::default(),
            next_snapshot: UnixNanos(0),
            next_fill: UnixNanos(0),
            has_gaps: false,
            is_compacted: false,
            attributes: BTreeMap::new(),
        }
    }

    /// Whether no other process has changed the documents since it began.
    pub(super) const fn has_read(&self, documents: &Documents) -> bool {
        self.versions_read == documents.versions_read()
    }

    pub(super) async fn read_answers(&mut self) {
        match IncidentStores::of(&self.shared.api).answers.list(&self.tenant).await {
            Ok(answers) => self.answers = answers,
            Err(error) => {
                warn!(tenant = %self.tenant, error = causes(&error), "cannot read the answers, so muted incidents may be sent");
            }
        }
    }

    /// What the next look begins with.
    pub(super) fn inputs(&self) -> (Option<Progress>, Arc<[IncidentAnswer]>) {
        (self.progress.clone(), Arc::clone(&self.answers))
    }

    /// Whether the records would gain more from a round than its time.
    pub(super) async fn is_news(&mut self, round: &Round) -> bool {
        self.rules.refresh(&self.shared, &self.tenant).await;
        let records = self.documents.lock().await.records();
        round.is_rewound
            || self.has_gaps
            || self.rules.has_any()
            || !round.incidents.is_empty()
            || records.state.has_open_work()
            || round.watched.has_new_spans(&records.watched(&round.judged))
    }

    /// Goes on after a round without news, and stores nothing.
    pub(super) fn pass(&mut self, round: Round) {
        self.progress = Some(round.progress);
        self.unrecorded.merge(round.watched);
    }

    /// Returns false if another process was first.
    pub(super) async fn report(&mut self, mut look: Look) -> bool {
        let shared = Arc::clone(&self.shared);
        self.rules.refresh(&shared, &self.tenant).await;
        let alerts = self.documents.lock().await.state.value().alerts.clone();
        let mut evaluated = Box::pin(self.rules.evaluate(&shared, &self.tenant, alerts)).await;
        if !shared.sender.formats().is_empty() {
            let adding = Box::pin(self.add_attributes_of_alerts(&mut evaluated));
            if tokio::time::timeout(ATTRIBUTES_TIMEOUT, adding).await.is_err() {
                warn!(tenant = %self.tenant, "some alerts lack the labels of their services, which took too long");
            }
        }

        let _permit = shared.exchanges.acquire().await;
        if let Look::Judged { round, .. } = &mut look {
            self.unrecorded.merge(std::mem::take(&mut round.watched));
            round.watched = std::mem::take(&mut self.unrecorded);
            if !shared.sender.formats().is_empty() {
                Box::pin(self.add_attributes(&mut round.incidents)).await;
            }
        }

        let Some(claims) = Box::pin(self.record(look, &evaluated)).await else { return false };
        Box::pin(self.send(claims)).await;
        true
    }

    /// Adds the newest time that was never watched to the snapshot, if that is due.
    pub(super) async fn fill_gap(&mut self, watch: &Watch) {
        let Self { shared, tenant, .. } = self;
        let now = shared.api.now();
        if now < self.next_fill {
            return;
        }
        self.next_fill = now.after(FILL_EVERY);
        self.has_gaps = false;

        let mut documents = self.documents.lock().await;
        if !retention::has_room(&documents) {
            return;
        }
        let records = documents.records();
        drop(documents);

        let answers = Arc::clone(&self.answers);
        let replayed = gaps::replay_newest(shared, tenant, watch, &records, answers).await;
        self.has_gaps = !matches!(replayed, Ok(None));
        let gap = match replayed {
            Ok(None) => return,
            Ok(Some(gap)) => gap,
            Err(error) => {
                return warn!(%tenant, error, "cannot judge earlier time, so pages lack its incidents for now");
            }
        };
        self.next_fill = now;

        // A redaction or a takeover meanwhile shows in the snapshot.
        let _permit = shared.exchanges.acquire().await;
        let mut documents = self.documents.lock().await;
        shared.note(documents.snapshot.refresh().await);
        if self.versions_read == documents.versions_read() {
            let progress = self.progress.clone();
            shared.note(
                retention::compact(&shared.api.engine, tenant, &mut documents, progress, Some(gap)).await,
            );
        }
    }

    /// Gives the urgent incidents what the labels of their alerts need.
    async fn add_attributes(&mut self, incidents: &mut [Incident]) {
        let known = std::mem::take(&mut self.attributes);

        for incident in incidents.iter_mut().filter(|incident| incident.urgent_at.is_some()) {
            let Some(service) = incident.service().cloned() else { continue };
            let subject = (incident.environment.clone(), service.clone());

            if let Some(attributes) = known.get(&subject) {
                incident.attributes.clone_from(attributes);
            } else {
                let time = millis(incident.since)..millis(incident.opened_at);
                incident.attributes = self.read_attributes(&subject, time).await;
            }
            self.attributes.insert(subject, incident.attributes.clone());
        }
    }

    /// The same for the incidents of alerts that have no notice yet.
    async fn add_attributes_of_alerts(&self, evaluated: &mut Evaluated) {
        let state = Arc::clone(self.documents.lock().await.state.value());
        let mut known = BTreeMap::new();

        for mut alert in evaluated.alerts.changes(&BTreeMap::new(), minute(evaluated.at_ms)) {
            attach(&mut alert.change, &self.answers, evaluated.at_ms, false);
            let Some(id) = state.notices.id_if_news(&alert, evaluated.at_ms) else { continue };
            if alert.change.service.is_empty() {
                continue;
            }

            let service = Service { name: alert.change.service.clone(), namespace: None };
            let subject = (alert.change.environment.clone(), service);
            if !known.contains_key(&subject) {
                let attributes = self.read_attributes(&subject, alert.change.since_ms..evaluated.at_ms).await;
                known.insert(subject.clone(), attributes);
            }
            evaluated.attributes.insert(id.clone(), known[&subject].clone());
        }
    }

    /// Of a service in an environment, around these Unix milliseconds. Empty if they cannot be read.
    async fn read_attributes(
        &self,
        (environment, service): &(Option<String>, Service),
        time: Range<u64>,
    ) -> BTreeMap<String, String> {
        let start = UnixNanos::from_millis(time.start).before(ATTRIBUTES_LOOK_BACK);
        let scope =
            Scope::of(&self.shared.api, &caller_for(&self.tenant), start..UnixNanos::from_millis(time.end));
        let scope = scope.in_environment(environment.as_deref());

        let keys = self.shared.config.attributes();
        let reading = scope.run("incidents", |scope| {
            resource_attributes(scope, &service.name, service.namespace.as_deref(), &keys)
        });
        reading.await.map(|answer| answer.value).unwrap_or_else(|error| {
            warn!(tenant = %self.tenant, error = causes(&error), "an alert lacks the labels of its service");
            BTreeMap::new()
        })
    }

    /// Stores the result of a look, and returns the messages to send; none if another process was first.
    async fn record(&mut self, look: Look, evaluated: &Evaluated) -> Option<Vec<Claim>> {
        let shared = &self.shared;
        let tenant = &self.tenant;
        let mut documents = self.documents.lock().await;
        if !self.has_read(&documents) {
            return None;
        }

        let now = shared.api.now();
        let records = documents.records();
        let step = Step {
            config: &shared.config,
            formats: &shared.sender.formats(),
            tenant,
            has_tenants: shared.api.engine.has_tenants(),
            records: &records,
            is_compacted: self.is_compacted && matches!(look, Look::Judged { .. }),
            look: &look,
            evaluated,
            answers: &self.answers,
            now_ms: now.as_millis(),
        };
        let (mut state, claims) = step.apply();
        if state.notices.are_alerts_full() {
            warn!(%tenant, "there are too many incidents, so new ones are not sent");
        }
        if state.open_stall().is_some() && records.state.open_stall().is_none() {
            warn!(%tenant, "spans have not been judged for ten minutes");
        }

        // A process that cannot read spans lets its lease run out, so that another one tries.
        if let Look::Judged { lease_length, .. } = look {
            let is_running_out = state.lease.until_ms < now.after(lease_length / 2).as_millis();
            if is_running_out || state != *records.state {
                state.lease = shared.candidate.lease(now, lease_length);
            }
        }
        match documents.state.replace(state).await {
            Err(DocumentError::Conflict) => return None,
            stored => shared.note(stored),
        }

        let Look::Judged { round, .. } = look else { return Some(claims) };
        self.progress = Some(round.progress);
        if round.is_rewound {
            (self.has_gaps, self.next_fill) = (true, now);
        }
        self.is_compacted = false;
        if round.is_rewound || self.next_snapshot <= now {
            shared.note(documents.snapshot.refresh().await);
            if self.has_read(&documents) {
                let stored = retention::compact(
                    &shared.api.engine,
                    tenant,
                    &mut documents,
                    self.progress.clone(),
                    None,
                )
                .await;
                self.is_compacted = stored.is_ok();
                self.next_snapshot = if stored.is_ok() { now.after(SNAPSHOT_EVERY) } else { now };
                shared.note(stored);
            }
        }
        Some(claims)
    }

    async fn send(&self, claims: Vec<Claim>) {
        let Self { shared, tenant, .. } = self;
        let records = self.documents.lock().await.records();
        let turn = Turn::begin(tenant, &records, shared.api.now());

        let mut failing = BTreeSet::new();
        if !Box::pin(shared.sender.send_alerts(&turn)).await {
            failing.insert(Format::Alertmanager.name().to_owned());
        }

        let mut refused = Vec::new();
        for claim in claims {
            if Box::pin(shared.sender.send_claimed(&turn, &claim)).await {
                self.note_sent(&claim).await;
            } else {
                failing.insert(claim.destination.to_owned());
                refused.push(claim);
            }
        }

        let formats = shared.sender.formats();
        let mut documents = self.documents.lock().await;
        let ((), stored) = documents
            .state
            .change(|state| {
                for claim in &refused {
                    state.notices.release(claim);
                }

                // A destination whose message was not tried again is not known to have recovered.
                state.failing_destinations.retain(|name| {
                    formats.iter().any(|format| format.name() == name) && state.notices.are_due_for(name)
                });
                state.failing_destinations.extend(failing.iter().cloned());
            })
            .await;
        shared.note(stored);
    }

    async fn note_sent(&self, claim: &Claim) {
        let mut documents = self.documents.lock().await;
        let ((), stored) = documents.state.change(|state| state.notices.note_sent(claim)).await;
        self.shared.note(stored);
    }
}
