//! The loop that every query-frontend runs. For each tenant whose lease it can hold, a round is:
//! `advance the detector -> store the state -> send`.
//! Guarantee: a process whose state another has replaced meanwhile sends nothing, and forgets what it has computed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use tokio::time::{Instant, sleep};
use tracing::warn;
use vivace_analysis::changes::{Progress, Round, Watch, resource_attributes};
use vivace_api::answers::Answer;
use vivace_incidents::{Incident, Service};
use vivace_model::{Random, TenantId, UnixNanos, causes};
use vivace_storage::{Document, DocumentError, watch};

use super::config::IncidentsConfig;
use super::destination::SendError;
use super::metrics::{IncidentMetrics, OpenLabels};
use super::notices::{Claim, millis};
use super::old_journal::{self, OldJournal};
use super::record_store::{Documents, SharedDocuments};
use super::records::{Lease, OpenIncidents, State};
use super::retention;
use super::sender::{Sender, caller_for};
use super::step::Step;
use crate::api::Api;

/// Interval of rounds. After a slow one, the pause is at least as long as that took.
const ROUND_EVERY: Duration = Duration::from_secs(30);
/// Length of a lease, in intervals of rounds.
const LEASE_ROUNDS: u32 = 3;
/// Maximum length of a lease. One that seems longer comes from a wrong clock, and is ignored.
const LEASE_MAX: Duration = Duration::from_mins(15);
/// Maximum age of the newest block of a tenant that is watched without having an open incident.
const ACTIVE_WITHIN: Duration = Duration::from_hours(1);
/// Interval of snapshots. After a takeover, the time since the last one is judged again.
const SNAPSHOT_EVERY: Duration = Duration::from_mins(15);
/// Interval of reading the states of all tenants, to find open incidents and expired records of inactive ones.
const SWEEP_EVERY: Duration = Duration::from_hours(6);
/// Time before an incident whose spans also give it labels. A silent service has no later ones.
const ATTRIBUTES_LOOK_BACK: Duration = Duration::from_hours(24);

/// Watches for incidents.
pub struct Watcher {
    api: Arc<Api>,
    config: IncidentsConfig,
    sender: Sender,
    metrics: IncidentMetrics,
    /// The name of this process in leases.
    holder: u64,
    /// The time between the starts of its last rounds.
    interval: Duration,
    old_journal: Document<OldJournal>,
    held: BTreeMap<TenantId, Held>,
    /// The tenants with an open incident, or with something left to send.
    pending: BTreeSet<TenantId>,
    next_sweep: UnixNanos,
}

/// What this process keeps in memory of a tenant that it watches.
struct Held {
    documents: SharedDocuments,
    /// The rest is valid while the documents have the same number.
    versions_read: u64,
    watch: Watch,
    progress: Option<Progress>,
    next_snapshot: UnixNanos,
    /// Whether the last round has stored a snapshot.
    is_compacted: bool,
    /// The resource attributes of the services with urgent incidents, by environment and service.
    attributes: BTreeMap<(Option<String>, Service), BTreeMap<String, String>>,
}

impl Watcher {
    pub(crate) fn new(
        api: Arc<Api>,
        config: IncidentsConfig,
        page: Url,
        metrics: IncidentMetrics,
    ) -> Result<Self, SendError> {
        Ok(Self {
            sender: Sender::new(Arc::clone(&api), &config, page, metrics.clone())?,
            old_journal: Document::new(api.records.bucket(), old_journal::FOLDER),
            api,
            config,
            metrics,
            holder: u64::from_le_bytes(Random::from_system().bytes()),
            interval: ROUND_EVERY,
            held: BTreeMap::new(),
            pending: BTreeSet::new(),
            next_sweep: UnixNanos(0),
        })
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut took = Duration::ZERO;
        loop {
            self.interval = ROUND_EVERY.max(2 * took);
            sleep(self.interval.saturating_sub(took)).await;

            let began = Instant::now();
            Box::pin(self.round()).await;
            took = began.elapsed();
        }
    }

    /// Attends once to each tenant. Between sweeps, an installation without traffic sends no request.
    pub(crate) async fn round(&mut self) {
        let mut tenants = self.active_tenants();
        let is_sweep_due = self.next_sweep <= self.api.now();
        if is_sweep_due {
            let swept = Box::pin(self.sweep(&tenants)).await;
            self.note(swept);
        }

        tenants.append(&mut self.pending);
        if is_sweep_due || !tenants.is_empty() {
            let refreshed = self.old_journal.refresh().await;
            self.note(refreshed);
            tenants.extend(self.old_journal.value().alerted_tenants().cloned());
        }
        tenants.retain(|tenant| self.config.watches(tenant));
        self.held.retain(|tenant, _| tenants.contains(tenant));

        self.sender.begin_round();
        for tenant in tenants {
            let documents = self.api.records.documents(&tenant);
            if let Some(held) = self.hold(&tenant, &documents).await {
                caller_for(&tenant).tenant_context().run(Box::pin(self.watch(&tenant, held))).await;
            }

            let state = Arc::clone(documents.lock().await.state.value());
            self.count_open(&tenant, state.open);
            if is_pending(&state) {
                self.pending.insert(tenant);
            }
        }
    }

    fn active_tenants(&self) -> BTreeSet<TenantId> {
        let since = self.api.now().before(ACTIVE_WITHIN);
        let mut tenants = BTreeSet::new();
        for partition in self.api.engine.partitions() {
            let recent =
                partition.live().iter().filter(|block| block.end_max >= since && block.created >= since);
            tenants.extend(recent.map(|block| block.tenant.clone()));
        }

        tenants.retain(|tenant| self.config.watches(tenant));
        tenants
    }

    async fn sweep(&mut self, active: &BTreeSet<TenantId>) -> Result<(), DocumentError> {
        let store = &self.api.records;
        let mut tenants = watch::tenants(&**store.bucket()).await?;
        tenants.retain(|tenant| !active.contains(tenant));

        for tenant in tenants {
            let mut documents = store.unshared(&tenant);
            documents.state.refresh().await?;
            if self.config.watches(&tenant) && is_pending(documents.state.value()) {
                self.pending.insert(tenant);
            } else {
                self.note(retention::sweep(&self.api.engine, store, &tenant, documents).await);
            }
        }
        self.next_sweep = self.api.now().after(SWEEP_EVERY);
        Ok(())
    }

    /// None if another process has the lease. It is only taken with the next state, so of two processes that start
    /// at once, the faster one gets it.
    async fn hold(&mut self, tenant: &TenantId, shared: &SharedDocuments) -> Option<Held> {
        let held = self.held.remove(tenant);
        let mut documents = shared.lock().await;
        self.note(documents.state.refresh().await);

        let holder = self.holder_of(documents.state.value().lease);
        let is_unchanged = held.as_ref().is_some_and(|held| held.versions_read == documents.versions_read());
        if holder.is_none() || (holder == Some(self.holder) && !is_unchanged) {
            self.note(documents.refresh_by_listing().await);
        }
        if self.holder_of(documents.state.value().lease).is_some_and(|holder| holder != self.holder) {
            return None;
        }

        let versions_read = documents.versions_read();
        Some(held.filter(|held| held.versions_read == versions_read).unwrap_or_else(|| Held {
            documents: Arc::clone(shared),
            versions_read,
            watch: Watch::new(&self.api.engine, tenant.clone(), self.api.detection.ignored.clone()),
            progress: documents.records().progress().cloned(),
            next_snapshot: UnixNanos(0),
            is_compacted: false,
            attributes: BTreeMap::new(),
        }))
    }

    fn holder_of(&self, lease: Lease) -> Option<u64> {
        let left = UnixNanos::from_millis(lease.until_ms).since(self.api.now());
        (!left.is_zero() && left <= LEASE_MAX).then_some(lease.holder)
    }

    async fn watch(&mut self, tenant: &TenantId, mut held: Held) {
        let answers = self.api.answers.list(tenant).await.unwrap_or_else(|error| {
            warn!(%tenant, error = causes(&error), "cannot read the answers, so muted incidents may be sent");
            Arc::default()
        });
        let mut round = Box::pin(self.advance(tenant, &mut held, &answers)).await;
        if let Some(round) = round.as_mut().filter(|_| !self.sender.formats().is_empty()) {
            Box::pin(self.add_attributes(tenant, &mut held, &mut round.incidents)).await;
        }

        let Some(claims) = Box::pin(self.record(tenant, &mut held, round, &answers)).await else { return };
        let records = held.documents.lock().await.records();
        Box::pin(self.sender.send_alerts(tenant, &records)).await;
        for claim in claims {
            if Box::pin(self.sender.send_claimed(tenant, &records, &claim)).await {
                self.note_sent(tenant, &mut *held.documents.lock().await, &claim).await;
            }
        }
        self.held.insert(tenant.clone(), held);
    }

    async fn advance(&self, tenant: &TenantId, held: &mut Held, answers: &[Answer]) -> Option<Round> {
        let round = match held.watch.advance(held.progress.clone(), answers).await {
            Ok(round) => round,
            Err(error) => {
                self.metrics.look_failures.inc();
                warn!(%tenant, error = causes(&error), "cannot look for incidents");
                return None;
            }
        };

        let is_first = held.next_snapshot == UnixNanos(0);
        for environment in self.config.environments.iter().map(|name| name.trim()) {
            if is_first && !round.environments.contains(environment) {
                warn!(%tenant, environment, "no span has this environment: check VIVACE_INCIDENTS_ENVIRONMENTS");
            }
        }
        Some(round)
    }

    /// Gives the urgent incidents what the labels of their alerts need.
    async fn add_attributes(&self, tenant: &TenantId, held: &mut Held, incidents: &mut [Incident]) {
        let known = std::mem::take(&mut held.attributes);
        let keys = self.config.attributes();

        for incident in incidents.iter_mut().filter(|incident| incident.urgent_at.is_some()) {
            let Some(service) = incident.service().cloned() else { continue };
            let subject = (incident.environment.clone(), service.clone());

            if let Some(attributes) = known.get(&subject) {
                incident.attributes.clone_from(attributes);
            } else {
                let start = UnixNanos::from_millis(millis(incident.since)).before(ATTRIBUTES_LOOK_BACK);
                let end = UnixNanos::from_millis(millis(incident.opened_at));
                let scope = self
                    .api
                    .scope(&caller_for(tenant), start..end)
                    .in_environment(incident.environment.as_deref());
                let reading = scope.run("incidents", |scope| {
                    resource_attributes(scope, &service.name, service.namespace.as_deref(), &keys)
                });
                match reading.await {
                    Ok(answer) => incident.attributes = answer.value,
                    Err(error) => {
                        warn!(%tenant, error = causes(&error), "an alert lacks the labels of its service")
                    }
                }
            }
            held.attributes.insert(subject, incident.attributes.clone());
        }
    }

    /// Stores the result of a round, and returns the messages to send; none if another process was first.
    async fn record(
        &mut self,
        tenant: &TenantId,
        held: &mut Held,
        round: Option<Round>,
        answers: &[Answer],
    ) -> Option<Vec<Claim>> {
        let mut documents = held.documents.lock().await;
        if documents.versions_read() != held.versions_read {
            return None;
        }

        let now = self.api.now();
        let records = documents.records();
        let step = Step {
            config: &self.config,
            formats: &self.sender.formats(),
            tenant,
            has_tenants: self.api.engine.has_tenants(),
            records: &records,
            is_compacted: std::mem::take(&mut held.is_compacted),
            round: round.as_ref(),
            answers,
            now_ms: now.as_millis(),
        };
        let (mut state, claims) = if self.old_journal.exists() {
            let (next, stored) = self.old_journal.change(|journal| step.apply(Some(journal))).await;
            self.note(stored);
            next
        } else {
            step.apply(None)
        };
        if state.notices.is_full() {
            warn!(%tenant, "there are too many incidents, so new ones are not sent");
        }

        // A process that cannot read spans lets its lease run out, so that another one tries.
        let length = LEASE_MAX.min(LEASE_ROUNDS * self.interval);
        let is_running_out = state.lease.until_ms < now.after(length / 2).as_millis();
        if round.is_some() && (is_running_out || state != *records.state) {
            state.lease = Lease { holder: self.holder, until_ms: now.after(length).as_millis() };
        }
        match documents.state.replace(state).await {
            Err(DocumentError::Conflict) => return None,
            stored => self.note(stored),
        }

        let Some(round) = round else { return Some(claims) };
        held.progress = Some(round.progress);
        if round.is_rewound || held.next_snapshot <= now {
            self.note(documents.snapshot.refresh().await);
            if documents.versions_read() == held.versions_read {
                let stored =
                    retention::compact(&self.api.engine, tenant, &mut documents, held.progress.clone()).await;
                held.is_compacted = stored.is_ok();
                held.next_snapshot = if stored.is_ok() { now.after(SNAPSHOT_EVERY) } else { now };
                self.note(stored);
            }
        }
        Some(claims)
    }

    async fn note_sent(&mut self, tenant: &TenantId, documents: &mut Documents, claim: &Claim) {
        let ((), stored) = documents.state.change(|state| state.notices.note_sent(claim)).await;
        self.note(stored);

        if self.old_journal.exists() {
            let now_ms = self.api.now().as_millis();
            let notices = &documents.state.value().notices;
            let ((), stored) = self
                .old_journal
                .change(|journal| journal.export(tenant, notices, &self.config, now_ms))
                .await;
            self.note(stored);
        }
    }

    /// The watch goes on after a failure of the bucket.
    fn note(&self, result: Result<(), DocumentError>) {
        if let Err(error) = result {
            self.metrics.look_failures.inc();
            warn!(
                error = causes(&error),
                "other query-frontends, or this one after a restart, may repeat messages"
            );
        }
    }

    /// The series of a tenant that is no longer active stay, at 0.
    fn count_open(&self, tenant: &TenantId, open: OpenIncidents) {
        for (urgent, count) in [(true, open.urgent), (false, open.others)] {
            self.metrics
                .open
                .get_or_create(&OpenLabels { tenant: tenant.to_string(), urgent })
                .set(count.into());
        }
    }
}

fn is_pending(state: &State) -> bool {
    state.open != OpenIncidents::default() || state.notices.are_pending()
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("config", &self.config).finish_non_exhaustive()
    }
}
