//! The loop that looks for incidents, records them, and sends what is due. Every query-frontend runs it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use reqwest::Url;
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use vivace_analysis::explain::explain_about;
use vivace_analysis::{Scope, changes};
use vivace_api::changes::{Change, NOTHING_COMPARED};
use vivace_api::explain::Verdict;
use vivace_model::causes;
use vivace_model::time_units::MILLISECOND;
use vivace_query::{Caller, QueryError};

use super::config::{Format, IncidentsConfig};
use super::destination::{Destination, SendError};
use super::journal::{Journal, JournalError};
use super::matching::{incidents_of, only_keeps_open};
use super::message::Message;
use super::metrics::{DestinationLabels, IncidentMetrics, OpenLabels};
use super::pace::Pace;
use super::record::{Record, Subject};
use super::records::{Claim, Look, Records};
use crate::api::Api;
use crate::request::params::question_of;

/// The interval of looks. After a slow one, the pause is at least as long as that took.
const LOOK_EVERY: Duration = Duration::from_secs(30);
/// A tenant is watched while it has a block of this time, or an open incident.
const ACTIVE_WITHIN: Duration = Duration::from_hours(1);

/// One look sends so many messages to each webhook. Chats limit their rate.
const MESSAGES_MAX: usize = 6;
/// A cause is told again for this long. Then it is found again, so a redacted value goes.
const CAUSE_KEPT_MS: u64 = 5 * 60_000;
/// A message does not wait longer for its cause.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Watches for incidents.
pub struct Watcher {
    api: Arc<Api>,
    config: IncidentsConfig,
    page: Url,
    destinations: Vec<Destination>,
    journal: Journal,
    metrics: IncidentMetrics,
    /// By subject and id: the cause of an incident, and when it was found.
    causes: BTreeMap<(Subject, String), (String, u64)>,
    /// The positions of the destinations that have not answered in this round. They hold up no further message.
    unanswering: BTreeSet<usize>,
    /// The subjects whose environment no span has, of which the log has warned.
    without_spans: BTreeSet<Subject>,
    paces: BTreeMap<Subject, Pace>,
}

impl Watcher {
    pub(crate) fn new(
        api: Arc<Api>,
        config: IncidentsConfig,
        page: Url,
        store: Arc<dyn ObjectStore>,
        metrics: IncidentMetrics,
    ) -> Result<Self, SendError> {
        let destinations = Destination::all(&config)?;
        let journal = Journal::new(store);
        Ok(Self {
            api,
            config,
            page,
            destinations,
            journal,
            metrics,
            causes: BTreeMap::new(),
            unanswering: BTreeSet::new(),
            without_spans: BTreeSet::new(),
            paces: BTreeMap::new(),
        })
    }

    /// Runs until it is dropped.
    pub async fn run(mut self) {
        let mut took = Duration::ZERO;
        loop {
            sleep(LOOK_EVERY.saturating_sub(took).max(took)).await;

            let began = Instant::now();
            Box::pin(self.watch()).await;
            took = began.elapsed();
        }
    }

    /// Looks once at all subjects.
    pub(crate) async fn watch(&mut self) {
        // An installation without traffic sends no request.
        let mut subjects = self.active_subjects();
        if subjects.is_empty() && !self.journal.may_have_incidents() {
            return;
        }

        self.unanswering.clear();
        let refreshed = self.journal.refresh().await;
        self.note_stored(refreshed);
        let open = self.journal.records().incidents.iter().filter(|record| self.is_followed(record));
        subjects.extend(open.map(|record| record.subject.clone()));

        self.paces.retain(|subject, _| subjects.contains(subject));
        for subject in &subjects {
            if !Box::pin(self.is_look_due(subject)).await {
                continue;
            }

            match Box::pin(self.look(subject)).await {
                Ok(look) => Box::pin(self.record_and_tell(&look)).await,
                Err(error) => {
                    self.paces.remove(subject);
                    self.metrics.look_failures.inc();
                    warn!(tenant = %subject.tenant, error = causes(&error), "cannot look for incidents");
                }
            }
        }

        let now_ms = self.now_ms();
        let config = &self.config;
        let ((), stored) = self
            .journal
            .change(|records| records.expire(|subject| is_watched(config, subject), now_ms))
            .await;
        self.note_stored(stored);
        self.causes.retain(|_, (_, found_ms)| *found_ms + CAUSE_KEPT_MS > now_ms);
        self.count_open(&subjects);
    }

    /// Whether a record is open, or has ended so recently that it may still be told.
    fn is_followed(&self, record: &Record) -> bool {
        is_watched(&self.config, &record.subject)
            && (record.is_due() || record.is_alert(self.now_ms()) || record.ending.is_none())
    }

    fn active_subjects(&self) -> BTreeSet<Subject> {
        let since = self.api.now().before(ACTIVE_WITHIN);
        let mut tenants = BTreeSet::new();
        for partition in self.api.engine.partitions() {
            let recent =
                partition.live().iter().filter(|block| block.end_max >= since && block.created >= since);
            tenants.extend(recent.map(|block| block.tenant.clone()));
        }

        let mut environments: Vec<_> =
            self.config.environments.iter().map(|name| Some(name.trim().to_owned())).collect();
        if environments.is_empty() {
            environments.push(None);
        }

        let mut subjects = BTreeSet::new();
        for tenant in tenants.into_iter().filter(|tenant| self.config.watches(tenant)) {
            subjects.extend(
                environments
                    .iter()
                    .cloned()
                    .map(|environment| Subject { tenant: tenant.clone(), environment }),
            );
        }
        subjects
    }

    /// While nothing is to be told, a glance decides. If that fails, the look reports why.
    async fn is_look_due(&mut self, subject: &Subject) -> bool {
        let mut own = self.journal.records().incidents.iter().filter(|record| record.subject == *subject);
        if own.any(|record| record.is_due() || record.is_alert(self.now_ms())) {
            return true;
        }

        let Ok(glance) = self.scope_of(subject).run("glance", changes::glance).await else { return true };
        let now_ms = self.now_ms();
        self.paces.entry(subject.clone()).or_default().is_look_due(glance.value, now_ms)
    }

    fn scope_of(&self, subject: &Subject) -> Scope {
        let now = self.api.now();
        let range = now.before(self.journal.records().look_back(subject))..now;

        let mut backlogs = self.journal.records().former_backlogs(std::slice::from_ref(&subject.tenant));
        backlogs.retain(|time| time.end > range.start.0);
        let scope = Scope::new(&self.api.engine, &caller_for(subject), range).with_former_backlogs(backlogs);
        scope.in_environment(subject.environment.as_deref()).extrapolating(true)
    }

    async fn look(&mut self, subject: &Subject) -> Result<Look, QueryError> {
        let answer = self.scope_of(subject).run("incidents", changes::incidents).await?;

        if answer.warnings.unsent.iter().all(|reason| !reason.starts_with(NOTHING_COMPARED)) {
            self.without_spans.remove(subject);
        } else if self.without_spans.insert(subject.clone()) {
            let Subject { tenant, environment } = subject;
            warn!(%tenant, environment, "no span has this environment: check VIVACE_INCIDENTS_ENVIRONMENTS");
        }

        // Spans that cannot be read would look like silent services. Older queriers name some operations otherwise.
        let mut incidents = answer.value.incidents;
        let warnings = &answer.warnings;
        if warnings.without_log
            || warnings.plain_roles
            || warnings.other_topic
            || !warnings.damaged.is_empty()
        {
            incidents.retain(|incident| !incident.kind.is_absence());
        }
        Ok(Look { subject: subject.clone(), incidents, is_partial: answer.warnings.message().is_some() })
    }

    async fn record_and_tell(&mut self, look: &Look) {
        let now_ms = self.now_ms();
        let formats = self.destinations.iter().map(|destination| destination.format);
        let once: Vec<_> =
            formats.filter(|format| *format != Format::Alertmanager).map(Format::name).collect();

        let update = |records: &mut Records| {
            records.update(look, &once, now_ms);
            records.claim(&look.subject, &once, MESSAGES_MAX, now_ms)
        };
        let (claims, stored) = self.journal.change(update).await;
        self.note_stored(stored);
        if self.journal.records().is_full() {
            warn!("there are too many incidents to record them all, so new ones are not sent");
        }

        for claim in claims {
            self.send_once(&claim, look).await;
        }
        self.send_alerts(look).await;
    }

    async fn send_once(&mut self, claim: &Claim, look: &Look) {
        let is_claimed = |destination: &Destination| destination.format.name() == claim.destination;
        let destination = self.destinations.iter().position(is_claimed);
        let Some(destination) = destination.filter(|position| !self.unanswering.contains(position)) else {
            return;
        };

        let message = self.message(claim.record.clone(), look).await;
        if self.send(destination, &[message]).await {
            info!(id = claim.record.id, state = ?claim.record.state(), destination = claim.destination, "sent an incident");
            let ((), stored) = self.journal.change(|records| records.note_told(claim)).await;
            self.note_stored(stored);
        }
    }

    /// As Prometheus does, each process repeats all alerts to each Alertmanager, which forgets them at a restart.
    async fn send_alerts(&mut self, look: &Look) {
        let is_asked = |position: &usize| {
            self.destinations[*position].format == Format::Alertmanager
                && !self.unanswering.contains(position)
        };
        let alertmanagers: Vec<_> = (0..self.destinations.len()).filter(is_asked).collect();
        if alertmanagers.is_empty() {
            return;
        }

        let records = Arc::clone(self.journal.records());
        let alerts = records
            .incidents
            .iter()
            .filter(|record| record.subject == look.subject && record.is_alert(self.now_ms()));
        let mut messages = Vec::new();
        for record in alerts.cloned().collect::<Vec<_>>() {
            messages.push(self.message(record, look).await);
        }

        for destination in alertmanagers.into_iter().filter(|_| !messages.is_empty()) {
            self.send(destination, &messages).await;
        }
    }

    /// Returns whether the destination at this position has taken them.
    async fn send(&mut self, position: usize, messages: &[Message]) -> bool {
        let destination = &self.destinations[position];
        let Err(error) = destination.send(messages, self.now_ms()).await else { return true };
        if matches!(error, SendError::Unanswered(_)) {
            self.unanswering.insert(position);
        }

        let destination = destination.format.name();
        self.metrics.send_failures.get_or_create(&DestinationLabels { destination }).inc();
        warn!(destination, error = causes(&error), "cannot send an incident, trying again");
        false
    }

    async fn message(&mut self, record: Record, look: &Look) -> Message {
        let position = incidents_of(&[&record], &look.incidents)[0];
        let incident = position.map(|position| &look.incidents[position]);
        let mut message = Message::new(record, incident, &self.page, self.api.engine.has_tenants());

        if let Some(incident) = incident.filter(|incident| !only_keeps_open(&message.record, incident)) {
            let key = (look.subject.clone(), message.record.id.clone());
            if !self.causes.contains_key(&key) {
                let cause = self.cause_of(incident, &look.subject).await;
                self.causes.insert(key.clone(), (cause, self.now_ms()));
            }
            message.cause.clone_from(&self.causes[&key].0);
        }
        message
    }

    /// The answer of an incident's explanation; empty unless that is clear.
    async fn cause_of(&self, incident: &Change, subject: &Subject) -> String {
        // The explanation of a gap would blame one of its services.
        if incident.service.is_empty() {
            return String::new();
        }

        let explaining = async {
            let question = question_of(&incident.explain, self.api.now())?;
            Box::pin(explain_about(
                &self.api.engine,
                &caller_for(subject),
                question,
                &[],
                Some(incident.kind),
            ))
            .await
        };
        let error = match tokio::time::timeout(CAUSE_TIMEOUT, explaining).await {
            Ok(Ok(answer)) if answer.value.verdict == Verdict::Changed => return answer.value.summary,
            Ok(Ok(_)) => return String::new(),
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        warn!(tenant = %subject.tenant, error, "cannot explain an incident, so it is sent without its cause");
        String::new()
    }

    /// Makes the records known to the API, and notes if they are not in the bucket.
    fn note_stored(&self, stored: Result<(), JournalError>) {
        *self.api.incidents.lock() = Arc::clone(self.journal.records());
        if let Err(error) = stored {
            self.metrics.look_failures.inc();
            warn!(
                error = causes(&error),
                "other query-frontends, or this one after a restart, may repeat messages"
            );
        }
    }

    fn count_open(&self, subjects: &BTreeSet<Subject>) {
        let labels = |subject: &Subject, urgent| OpenLabels { tenant: subject.tenant.to_string(), urgent };
        let mut counts = HashMap::<OpenLabels, i64>::new();
        for subject in subjects {
            counts.extend([true, false].map(|urgent| (labels(subject, urgent), 0)));
        }
        for record in self.journal.records().incidents.iter().filter(|record| record.ending.is_none()) {
            *counts.entry(labels(&record.subject, record.is_urgent)).or_default() += 1;
        }

        // The series of a tenant that is no longer active stay, at 0.
        for (labels, count) in counts {
            self.metrics.open.get_or_create(&labels).set(count);
        }
    }

    fn now_ms(&self) -> u64 {
        self.api.now().0 / MILLISECOND
    }
}

fn is_watched(config: &IncidentsConfig, subject: &Subject) -> bool {
    let has_environment = match &subject.environment {
        Some(own) => config.environments.iter().any(|name| name.trim() == own),
        None => config.environments.is_empty(),
    };
    has_environment && config.watches(&subject.tenant)
}

/// The watch is the operator's, so it sees all spans of a tenant. It leaves a Tempo in peace, and shares the
/// counted tail with the viewers.
fn caller_for(subject: &Subject) -> Caller {
    Caller::new(vec![subject.tenant.clone()], None).without_remote().with_max_age(Caller::AGE_MAX)
}

impl fmt::Debug for Watcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watcher").field("config", &self.config).finish_non_exhaustive()
    }
}
