//! Turns notices into messages with their causes, and sends them. Does not own: which are due (`notices`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use reqwest::Url;
use tracing::{info, warn};
use vivace_api::changes::Change;
use vivace_api::explain::{Explanation, Verdict};
use vivace_api::sentence::SentencePart;
use vivace_detector::{Cause, Incident};
use vivace_endpoint::api::Api;
use vivace_model::{TenantId, UnixNanos, causes};
use vivace_query::{Caller, Engine, QueryError, QueryResult};

use super::config::{Format, IncidentsConfig};
use super::destination::{Destination, SendError};
use super::disclosure::Disclosed;
use super::examples::Examples;
use super::message::Message;
use super::metrics::{DestinationLabels, IncidentMetrics};
use super::notices::{Claim, MINUTE_MS, Notice};
use super::records::TenantRecords;
use super::stores::IncidentStores;
use super::time_budget::TimeBudget;
use crate::answers::attach;
use crate::changes::{Stall, change_of};

/// Time for which an explanation is repeated. Then it is made again, so a redacted value goes.
const EXPLANATION_KEPT_MS: u64 = 5 * MINUTE_MS;
/// Pause of a destination that has not answered. It ends before the next turn.
const PAUSE: Duration = Duration::from_secs(15);
/// Time for which a process does not take over a tenant to try a destination again that has failed for it.
pub(super) const FAILURE_KEPT: Duration = Duration::from_mins(10);

/// Explains an incident for its message. It is an argument, because explanations themselves look for incidents.
pub type Explainer = for<'a> fn(
    &'a Arc<Engine>,
    &'a Caller,
    &'a Change,
) -> BoxFuture<'a, Result<QueryResult<Explanation>, QueryError>>;

pub(super) struct Sender {
    api: Arc<Api>,
    explainer: Explainer,
    config: IncidentsConfig,
    page: Url,
    destinations: Vec<Destination>,
    metrics: IncidentMetrics,
    /// By tenant and the id of a notice.
    explanations: Mutex<BTreeMap<(TenantId, String), Explained>>,
    examples: Examples,
    /// By the position of each destination whose last message has failed.
    failures: Mutex<BTreeMap<usize, Failure>>,
}

/// What the messages of one turn of a tenant are made of.
pub(super) struct Turn<'a> {
    tenant: &'a TenantId,
    records: &'a TenantRecords,
    /// The incidents of alerts, by their ids.
    alerts: BTreeMap<Option<String>, Change>,
    budget: TimeBudget,
}

struct Failure {
    /// For the status, which must not repeat what the destination has answered.
    reason: String,
    at: UnixNanos,
    /// A destination that has not answered gets no message until then, so that it holds up no further tenant.
    paused_until: UnixNanos,
}

struct Explained {
    summary: Vec<SentencePart>,
    /// The culprits at that time.
    cause: Cause,
    at_ms: u64,
}

impl<'a> Turn<'a> {
    pub(super) fn begin(tenant: &'a TenantId, records: &'a TenantRecords, now: UnixNanos) -> Self {
        let alerts =
            records.alert_changes(now).into_iter().map(|alert| (alert.change.id.clone(), alert.change));
        Self { tenant, records, alerts: alerts.collect(), budget: TimeBudget::default() }
    }
}

impl Sender {
    pub(super) fn new(
        api: Arc<Api>,
        explainer: Explainer,
        config: &IncidentsConfig,
        page: Url,
        metrics: IncidentMetrics,
    ) -> Result<Self, SendError> {
        let destinations = Destination::all(config)?;
        Ok(Self {
            api,
            explainer,
            config: config.clone(),
            page,
            destinations,
            metrics,
            explanations: Mutex::default(),
            examples: Examples::default(),
            failures: Mutex::default(),
        })
    }

    pub(super) fn formats(&self) -> Vec<Format> {
        self.destinations.iter().map(|destination| destination.format).collect()
    }

    /// What the status says of a destination that does not take messages. Another process may have tried it.
    pub(super) fn problem(&self, name: &str) -> String {
        let failures = self.failures.lock();
        let failure = self.positions(name).find_map(|position| failures.get(&position));
        let reason = failure.map_or("does not take them", |failure| &failure.reason);

        let setting = format!("VIVACE_INCIDENTS_{}_URL", name.to_uppercase());
        format!(
            "messages about incidents do not arrive, because the destination {name} {reason}. They are retried. \
             Check {setting}, and test it with `vivace notify`"
        )
    }

    /// Whether it has this destination, and has not failed with it lately.
    pub(super) fn may_reach(&self, name: &str) -> bool {
        let since = self.api.now().before(FAILURE_KEPT);
        let failures = self.failures.lock();
        self.positions(name).any(|position| failures.get(&position).is_none_or(|failure| failure.at < since))
    }

    /// Returns whether the destination has taken the message.
    pub(super) async fn send_claimed(&self, turn: &Turn<'_>, claim: &Claim) -> bool {
        let position = self.positions(claim.destination).find(|position| !self.is_paused(*position));
        let Some(position) = position else { return false };

        let message = self.message(turn, &claim.notice).await;
        let is_taken = self.send(turn.tenant, position, &[message]).await;
        if is_taken {
            info!(id = claim.notice.id, state = ?claim.notice.status(), destination = claim.destination, "sent an incident");
        }
        is_taken
    }

    /// As Prometheus does, it repeats all alerts to each Alertmanager, which forgets them at a restart. Returns false
    /// if there are alerts, and none of them has taken these.
    pub(super) async fn send_alerts(&self, turn: &Turn<'_>) -> bool {
        let now_ms = self.api.now().as_millis();
        let mut alertmanagers: Vec<_> = self.positions(Format::Alertmanager.name()).collect();
        let alerts: Vec<_> =
            turn.records.state.notices.0.iter().filter(|notice| notice.is_alert(now_ms)).collect();
        if alertmanagers.is_empty() || alerts.is_empty() {
            return true;
        }

        alertmanagers.retain(|position| !self.is_paused(*position));
        if alertmanagers.is_empty() {
            return false;
        }

        // The newest are the first to get time for their explanations.
        let mut messages = Vec::new();
        for notice in alerts.into_iter().rev() {
            messages.push(self.message(turn, notice).await);
        }
        messages.reverse();

        let mut is_taken = false;
        for position in alertmanagers {
            is_taken |= self.send(turn.tenant, position, &messages).await;
        }
        is_taken
    }

    fn positions(&self, name: &str) -> impl Iterator<Item = usize> {
        (0..self.destinations.len())
            .filter(move |position| self.destinations[*position].format.name() == name)
    }

    fn is_paused(&self, position: usize) -> bool {
        self.failures.lock().get(&position).is_some_and(|failure| self.api.now() < failure.paused_until)
    }

    /// Returns whether the destination at this position has taken them.
    async fn send(&self, tenant: &TenantId, position: usize, messages: &[Message]) -> bool {
        let destination = &self.destinations[position];
        let Err(error) = destination.send(messages, self.api.now().as_millis()).await else {
            self.failures.lock().remove(&position);
            return true;
        };

        let at = self.api.now();
        let failure = match &error {
            SendError::Refused { status, .. } => {
                Failure { reason: format!("answers {status}"), at, paused_until: at }
            }
            SendError::Unanswered(_) | SendError::Settings(_) => {
                Failure { reason: "does not answer".to_owned(), at, paused_until: at.after(PAUSE) }
            }
        };
        self.failures.lock().insert(position, failure);

        let destination = destination.format.name();
        self.metrics.send_failures.get_or_create(&DestinationLabels { destination }).inc();
        warn!(%tenant, destination, error = causes(&error), "cannot send an incident, trying again");
        false
    }

    async fn message(&self, turn: &Turn<'_>, notice: &Notice) -> Message {
        let Turn { tenant, records, .. } = *turn;
        let record = records.incidents().find(|record| record.has_id(&notice.incident));
        let record = record.filter(|_| notice.missing_since_ms.is_none());
        let stall = records.state.stalls.iter().rfind(|stall| stall.id() == notice.incident);

        let known = record.map(change_of).or_else(|| stall.map(Stall::change));
        let alert = turn.alerts.get(&Some(notice.incident.clone()));
        let known = known.or_else(|| alert.cloned());
        let traces = match alert {
            Some(alert) => {
                self.examples.of(&self.api, tenant, &caller_for(tenant), alert, &turn.budget).await
            }
            None => Vec::new(),
        };

        let mut incident = known.unwrap_or_else(|| unconfirmed(notice));
        let cause = match record {
            Some(record) => self.cause(turn, notice, record, &incident).await,
            None => Vec::new(),
        };

        // The round has already warned if they cannot be read.
        let answers = IncidentStores::of(&self.api).answers.list(tenant).await.unwrap_or_default();
        attach(&mut incident, &answers, self.api.now().as_millis(), false);
        if notice.id != notice.incident {
            incident.since_ms = notice.since_ms;
        }

        Message {
            id: notice.id.clone(),
            tenant: self.api.engine.has_tenants().then(|| tenant.clone()),
            disclosed: Disclosed::new(&self.config, &incident, &cause),
            status: notice.status(),
            labels: notice.labels.clone(),
            traces,
            page: self.page.clone(),
        }
    }

    async fn cause(
        &self,
        turn: &Turn<'_>,
        notice: &Notice,
        record: &Incident,
        change: &Change,
    ) -> Vec<SentencePart> {
        let key = (turn.tenant.clone(), notice.id.clone());
        if let Some(summary) = self.known_explanation(&key, &record.cause) {
            return summary;
        }

        // A repeated alert gets its cause in a later turn.
        let Some(summary) = self.explain(turn, change).await else { return Vec::new() };
        let at_ms = self.api.now().as_millis();
        let explained = Explained { summary: summary.clone(), cause: record.cause.clone(), at_ms };
        self.explanations.lock().insert(key, explained);
        summary
    }

    fn known_explanation(&self, key: &(TenantId, String), cause: &Cause) -> Option<Vec<SentencePart>> {
        let now_ms = self.api.now().as_millis();
        let mut explanations = self.explanations.lock();
        explanations.retain(|_, explained| explained.at_ms + EXPLANATION_KEPT_MS > now_ms);

        let explained =
            explanations.get(key).filter(|explained| explained.cause.culprits == cause.culprits)?;
        Some(explained.summary.clone())
    }

    /// The answer of an incident's explanation; empty unless that is clear. None if the turn has no time left.
    async fn explain(&self, turn: &Turn<'_>, incident: &Change) -> Option<Vec<SentencePart>> {
        // The explanation of a gap would only repeat its detail.
        if incident.culprits.is_empty() {
            return Some(Vec::new());
        }

        let caller = caller_for(turn.tenant);
        let explaining = (self.explainer)(&self.api.engine, &caller, incident);
        let error = match turn.budget.attempt(explaining).await? {
            Ok(Ok(answer)) if answer.value.verdict == Verdict::Changed => {
                return Some(answer.value.summary_parts);
            }
            Ok(Ok(_)) => return Some(Vec::new()),
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        warn!(tenant = %turn.tenant, error, "cannot explain an incident, so it is sent without its cause");
        Some(Vec::new())
    }
}

fn unconfirmed(notice: &Notice) -> Change {
    let service = if notice.service.is_empty() { "all services" } else { &notice.service };
    Change {
        summary: format!("The incident of {service} is no longer seen, but may not have recovered"),
        environment: notice.environment.clone(),
        service: notice.service.clone(),
        namespace: notice.namespace.clone(),
        kind: notice.kind,
        since_ms: notice.since_ms,
        ..Change::default()
    }
}

/// The watch is the operator's, so it sees all spans of a tenant. It leaves a Tempo in peace, and does not
/// scan the tail of a busy tenant.
pub(super) fn caller_for(tenant: &TenantId) -> Caller {
    Caller::new(vec![tenant.clone()], None).without_remote().with_max_age(Caller::AGE_MAX)
}
