//! What the turns of all tenants share: the identity of the process, its destinations, and the limits of concurrency.

use std::sync::Arc;
use std::time::Duration;

use reqwest::Url;
use tokio::sync::Semaphore;
use tracing::warn;
use vivace_endpoint::api::Api;
use vivace_model::{Random, causes};
use vivace_runtime::Readiness;
use vivace_storage::DocumentError;

use super::config::IncidentsConfig;
use super::destination::SendError;
use super::lease::{Candidate, Recipients};
use super::metrics::IncidentMetrics;
use super::problems::Problems;
use super::sender::{Explainer, Sender};

/// Interval of turns.
pub(super) const TURN_EVERY: Duration = Duration::from_secs(30);
/// Maximum number of tenants whose spans are judged at once. Each runs one query at a time, so most of the
/// queriers' time stays for people.
const LOOKS_MAX: usize = 8;
/// Maximum number of tenants that wait at once for their records or for a destination.
const EXCHANGES_MAX: usize = 32;

pub(super) struct Shared {
    pub(super) api: Arc<Api>,
    pub(super) config: IncidentsConfig,
    pub(super) candidate: Candidate,
    pub(super) sender: Sender,
    pub(super) metrics: IncidentMetrics,
    pub(super) watch_problems: Problems,
    pub(super) send_problems: Problems,
    pub(super) looks: Semaphore,
    pub(super) exchanges: Semaphore,
}

impl Shared {
    pub(super) fn new(
        api: Arc<Api>,
        explainer: Explainer,
        config: IncidentsConfig,
        page: Url,
        metrics: IncidentMetrics,
        readiness: &Readiness,
    ) -> Result<Self, SendError> {
        let has_tenants = api.engine.has_tenants();
        Ok(Self {
            candidate: Candidate {
                holder: u64::from_le_bytes(Random::from_system().bytes()),
                recipients: Recipients::of(&config).map_err(SendError::Settings)?,
            },
            sender: Sender::new(Arc::clone(&api), explainer, &config, page, metrics.clone())?,
            watch_problems: Problems::new(readiness.dependency("watcher"), has_tenants),
            send_problems: Problems::new(readiness.dependency("notifications"), has_tenants),
            looks: Semaphore::new(LOOKS_MAX),
            exchanges: Semaphore::new(EXCHANGES_MAX),
            api,
            config,
            metrics,
        })
    }

    /// The watch goes on after a failure of the bucket.
    pub(super) fn note(&self, result: Result<(), DocumentError>) {
        if let Err(error) = result {
            self.metrics.look_failures.inc();
            warn!(
                error = causes(&error),
                "other query-frontends, or this one after a restart, may repeat messages"
            );
        }
    }
}
