//! Turns notices into messages with their causes, and sends them. Does not own: which are due (`notices`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use tracing::{info, warn};
use vivace_analysis::answers::attach;
use vivace_analysis::changes::change_of;
use vivace_analysis::explain::explain_about;
use vivace_api::changes::Change;
use vivace_api::explain::Verdict;
use vivace_incidents::{Cause, Incident};
use vivace_model::{TenantId, causes};
use vivace_query::Caller;

use super::config::{Format, IncidentsConfig};
use super::destination::{Destination, SendError};
use super::message::Message;
use super::metrics::{DestinationLabels, IncidentMetrics};
use super::notices::{Claim, MINUTE_MS, Notice};
use super::records::TenantRecords;
use crate::api::Api;
use crate::request::params::question_of;

/// Time for which an explanation is repeated. Then it is made again, so a redacted value goes.
const EXPLANATION_KEPT_MS: u64 = 5 * MINUTE_MS;
/// Maximum time that a message waits for its explanation.
const EXPLANATION_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Sender {
    api: Arc<Api>,
    page: Url,
    destinations: Vec<Destination>,
    metrics: IncidentMetrics,
    /// By tenant and the id of a notice.
    explanations: BTreeMap<(TenantId, String), Explained>,
    /// The positions of the destinations that have not answered in this round. They hold up no further message.
    unanswering: BTreeSet<usize>,
}

struct Explained {
    summary: String,
    /// The culprits at that time.
    cause: Cause,
    at_ms: u64,
}

impl Sender {
    pub(super) fn new(
        api: Arc<Api>,
        config: &IncidentsConfig,
        page: Url,
        metrics: IncidentMetrics,
    ) -> Result<Self, SendError> {
        let destinations = Destination::all(config)?;
        Ok(Self {
            api,
            page,
            destinations,
            metrics,
            explanations: BTreeMap::new(),
            unanswering: BTreeSet::new(),
        })
    }

    pub(super) fn formats(&self) -> Vec<Format> {
        self.destinations.iter().map(|destination| destination.format).collect()
    }

    pub(super) fn begin_round(&mut self) {
        let now_ms = self.api.now().as_millis();
        self.explanations.retain(|_, explained| explained.at_ms + EXPLANATION_KEPT_MS > now_ms);
        self.unanswering.clear();
    }

    /// Returns whether the destination has taken the message.
    pub(super) async fn send_claimed(
        &mut self,
        tenant: &TenantId,
        records: &TenantRecords,
        claim: &Claim,
    ) -> bool {
        let Some(&position) = self.answering(claim.destination).first() else { return false };

        let message = self.message(tenant, records, &claim.notice).await;
        let is_taken = self.send(position, &[message]).await;
        if is_taken {
            info!(id = claim.notice.id, state = ?claim.notice.status(), destination = claim.destination, "sent an incident");
        }
        is_taken
    }

    /// As Prometheus does, it repeats all alerts to each Alertmanager, which forgets them at a restart.
    pub(super) async fn send_alerts(&mut self, tenant: &TenantId, records: &TenantRecords) {
        let now_ms = self.api.now().as_millis();
        let alertmanagers = self.answering(Format::Alertmanager.name());
        let alerts: Vec<_> =
            records.state.notices.0.iter().filter(|notice| notice.is_alert(now_ms)).collect();
        if alertmanagers.is_empty() || alerts.is_empty() {
            return;
        }

        let mut messages = Vec::new();
        for notice in alerts {
            messages.push(self.message(tenant, records, notice).await);
        }
        for position in alertmanagers {
            self.send(position, &messages).await;
        }
    }

    fn answering(&self, name: &str) -> Vec<usize> {
        let positions = (0..self.destinations.len()).filter(|position| !self.unanswering.contains(position));
        positions.filter(|position| self.destinations[*position].format.name() == name).collect()
    }

    /// Returns whether the destination at this position has taken them.
    async fn send(&mut self, position: usize, messages: &[Message]) -> bool {
        let destination = &self.destinations[position];
        let Err(error) = destination.send(messages, self.api.now().as_millis()).await else { return true };
        if matches!(error, SendError::Unanswered(_)) {
            self.unanswering.insert(position);
        }

        let destination = destination.format.name();
        self.metrics.send_failures.get_or_create(&DestinationLabels { destination }).inc();
        warn!(destination, error = causes(&error), "cannot send an incident, trying again");
        false
    }

    async fn message(&mut self, tenant: &TenantId, records: &TenantRecords, notice: &Notice) -> Message {
        let record = records.incidents().find(|record| record.has_id(&notice.incident));
        let record = record.filter(|_| notice.missing_since_ms.is_none());

        let mut incident = record.map_or_else(|| unconfirmed(notice), change_of);
        let cause = match record {
            Some(record) => self.cause(tenant, notice, record, &incident).await,
            None => String::new(),
        };

        // The round has already warned if they cannot be read.
        let answers = self.api.answers.list(tenant).await.unwrap_or_default();
        attach(&mut incident, &answers, self.api.now().as_millis(), false);
        if notice.id != notice.incident {
            incident.since_ms = notice.since_ms;
        }

        Message {
            id: notice.id.clone(),
            tenant: self.api.engine.has_tenants().then(|| tenant.clone()),
            incident,
            status: notice.status(),
            labels: notice.labels.clone(),
            cause,
            page: self.page.clone(),
        }
    }

    async fn cause(
        &mut self,
        tenant: &TenantId,
        notice: &Notice,
        record: &Incident,
        change: &Change,
    ) -> String {
        let key = (tenant.clone(), notice.id.clone());
        if let Some(explained) = self.explanations.get(&key)
            && explained.cause.culprits == record.cause.culprits
        {
            return explained.summary.clone();
        }

        let summary = self.explain(tenant, change).await;
        let at_ms = self.api.now().as_millis();
        self.explanations
            .insert(key, Explained { summary: summary.clone(), cause: record.cause.clone(), at_ms });
        summary
    }

    /// The answer of an incident's explanation; empty unless that is clear.
    async fn explain(&self, tenant: &TenantId, incident: &Change) -> String {
        // The explanation of a gap would only repeat its detail.
        if incident.culprits.is_empty() {
            return String::new();
        }

        let caller = caller_for(tenant);
        let explaining = async {
            let question = question_of(&incident.explain, self.api.now())?;
            Box::pin(explain_about(&self.api.engine, &caller, question, &[], Some(incident.kind))).await
        };
        let error = match tokio::time::timeout(EXPLANATION_TIMEOUT, explaining).await {
            Ok(Ok(answer)) if answer.value.verdict == Verdict::Changed => return answer.value.summary,
            Ok(Ok(_)) => return String::new(),
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        warn!(%tenant, error, "cannot explain an incident, so it is sent without its cause");
        String::new()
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

/// The watch is the operator's, so it sees all spans of a tenant. It leaves a Tempo in peace, and shares the
/// counted tail with the viewers.
pub(super) fn caller_for(tenant: &TenantId) -> Caller {
    Caller::new(vec![tenant.clone()], None).without_remote().with_max_age(Caller::AGE_MAX)
}
