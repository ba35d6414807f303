//! The migration of release 0.5's journal, which has the incidents of all tenants below `incidents/`.
//! Guarantee: an incident that was sent keeps its id and labels. The journal is deleted only once the states of all its
//! tenants are stored, and an import that is repeated adds no incident twice.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tracing::info;
use vivace_api::changes::{Change, ChangeKind};
use vivace_detector::{Identity, Service, Signal};
use vivace_model::{TenantId, UnixNanos};
use vivace_storage::{Document, DocumentError};

use super::labels::{self, Labels};
use super::message::inert;
use super::notices::{Delivery, Ending, Notice, minute};
use super::record_store::RecordStore;
use super::records::State;

/// Its folder in the bucket.
const FOLDER: &str = "incidents";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct OldJournal {
    incidents: Vec<OldRecord>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct OldRecord {
    id: String,
    tenant: TenantId,
    /// None unless the settings name environments.
    environment: Option<String>,
    service: String,
    namespace: Option<String>,
    kind: ChangeKind,
    since_ms: u64,
    is_urgent: bool,
    missing_since_ms: Option<u64>,
    ending: Option<Ending>,
    closed_ms: Option<u64>,
    deliveries: BTreeMap<String, Delivery>,
}

/// Moves the urgent incidents of the journal into the states of their tenants. The others were never sent, and replays
/// find them again.
pub(super) async fn import(
    store: &RecordStore,
    has_tenants: bool,
    now: UnixNanos,
) -> Result<(), DocumentError> {
    let mut journal = Document::<OldJournal>::new(store.bucket(), FOLDER);
    journal.refresh().await?;

    let urgent: Vec<_> = journal.value().incidents.iter().filter(|record| record.is_urgent).collect();
    let tenants: BTreeSet<_> = urgent.iter().map(|record| &record.tenant).collect();
    for tenant in tenants {
        let mut documents = store.unshared(tenant);
        documents.refresh_by_listing().await?;

        let known: BTreeSet<_> = documents.records().identities().map(|known| known.id.clone()).collect();
        let unknown: Vec<_> =
            urgent.iter().filter(|record| record.tenant == *tenant && !known.contains(&record.id)).collect();
        let ((), stored) = documents
            .state
            .change(|state| {
                for record in &unknown {
                    record.add_to(state, has_tenants, now.as_millis());
                }
            })
            .await;
        stored?;
    }

    // A damaged version may have incidents that its predecessor lacks, so the operator decides about it.
    if journal.exists() && journal.damage().is_none() {
        journal.delete().await?;
        info!("moved the incidents of release 0.5 from {FOLDER}/ into the records of their tenants");
    }
    Ok(())
}

impl OldRecord {
    /// Another process that starts at the same time may have added it already.
    fn add_to(&self, state: &mut State, has_tenants: bool, now_ms: u64) {
        if state.notices.0.iter().all(|notice| notice.id != self.id) {
            state.notices.0.push(self.notice(has_tenants, now_ms));
            state.identities.insert(self.id.clone(), self.identity(now_ms));
        }
    }

    fn notice(&self, has_tenants: bool, now_ms: u64) -> Notice {
        Notice {
            id: self.id.clone(),
            incident: self.id.clone(),
            labels: self.labels(has_tenants),
            environment: self.environment.clone(),
            service: self.service.clone(),
            namespace: self.namespace.clone(),
            kind: self.kind,
            since_ms: self.since_ms,
            // What became worse before was for release 0.5 to send.
            opened_ms: now_ms,
            muted_since_ms: None,
            is_ignored: false,
            missing_since_ms: self.missing_since_ms,
            ending: self.ending,
            closed_ms: self.closed_ms,
            deliveries: self.deliveries.clone(),
        }
    }

    /// The labels that its alert has fired with. With any others, Alertmanager would take it for a second alert.
    fn labels(&self, has_tenants: bool) -> Labels {
        let change = Change {
            environment: self.environment.clone(),
            service: inert(&self.service),
            namespace: self.namespace.as_deref().map(inert),
            kind: self.kind,
            ..Change::default()
        };
        labels::identity(has_tenants.then_some(&self.tenant), &self.id, &change)
    }

    fn identity(&self, now_ms: u64) -> Identity {
        let signal = match self.kind {
            ChangeKind::Errors
            | ChangeKind::NewError
            | ChangeKind::Version
            | ChangeKind::Alert
            | ChangeKind::BlindAlert
            | ChangeKind::Other => Signal::Errors,
            ChangeKind::Silent | ChangeKind::Unwatched => Signal::Silent,
            ChangeKind::Refusals => Signal::Refusals,
            ChangeKind::Stopped => Signal::Stopped,
            ChangeKind::Slower => Signal::Slower,
            ChangeKind::Queue => Signal::Queue,
            ChangeKind::LessTraffic => Signal::LessTraffic,
            ChangeKind::MoreTraffic => Signal::MoreTraffic,
        };
        Identity {
            id: self.id.clone(),
            environment: self.environment.clone(),
            service: Service { name: self.service.clone(), namespace: self.namespace.clone() },
            signal,
            since: minute(self.since_ms),
            until: Some(minute(self.ending.map_or(now_ms, |ending| ending.at_ms))),
        }
    }
}
