//! The metrics-generator makes span metrics and writes them to Prometheus by remote write:
//! `records -> ticks -> series of each tenant -> checkpoint -> remote write`.
//!
//! ```text
//! vivace.spans ── partitions ──► slot: cut at each tick ──► TenantMetrics: span metrics, service graph, ...
//!                                  │  ▲                         │
//!                                  ▼  │ load                    ▼
//!                               checkpoints                 remote write ──► Prometheus
//! ```
//!
//! Owns: what is counted and when, checkpoints, sending.
//! Does not own: storing spans (the ingester), answering queries.
//! Guarantee: each span that was acknowledged counts once, over crashes, lag and rollouts. A sample depends on the log
//! and the recorded ticks alone, so one that is sent again is bit-equal.

mod checkpoints;
mod config;
mod counter;
mod delivery;
mod demand;
mod dry_run;
mod duplicates;
mod error;
mod fail_points;
mod filter_policies;
mod generator;
mod histogram;
mod labels;
mod limiter;
mod metrics;
mod old_checkpoints;
mod overrides;
mod receiver_name;
mod record_mark;
mod recording_rules;
mod records;
mod registry;
mod remote_write;
mod resource_info;
mod restarts;
mod retries;
mod seek;
mod series;
mod service_graph;
mod shared;
mod slot;
mod span_metrics;
mod span_names;
mod spans;
mod state;
mod status;
mod tenant_metrics;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod tick;
mod ticks;
mod weight;

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use vivace_log::{Commits, TopicsConfig};
use vivace_model::SettingError;

pub use config::Config;
pub use dry_run::dry_run;
pub use error::GeneratorError;
pub use fail_points::FAIL_POINTS;
pub use metrics::Metrics;
pub use overrides::check_overrides;
pub use remote_write::Protocol;
pub use shared::Dependencies;

use crate::remote_write::RemoteWrite;
use crate::restarts::Restarts;
use crate::shared::{NamedReceiver, Shared};
use crate::status::Status;

/// A metrics-generator that is ready to run.
#[derive(Debug)]
pub struct MetricsGenerator {
    shared: Arc<Shared>,
}

impl MetricsGenerator {
    /// A metrics-generator. Nothing is read or written yet; the topics must exist. With `multi_tenancy`, requests to
    /// receivers name their tenant.
    ///
    /// # Errors
    /// [`GeneratorError::Config`] if settings do not make sense, or there is no receiver.
    pub fn new(
        config: Config,
        topics: TopicsConfig,
        multi_tenancy: bool,
        dependencies: Dependencies,
    ) -> Result<Self, GeneratorError> {
        config.validate().map_err(GeneratorError::Config)?;
        let invalid = |field: &str, rule: &str| {
            Err(GeneratorError::Config(SettingError::new(Config::PREFIX, field, rule)))
        };
        if !config.is_on() {
            return invalid("REMOTE_WRITE_URL", "must say where metrics are written to");
        }
        if config.slots > topics.partitions {
            return invalid("SLOTS", "must not be more than VIVACE_TOPICS_PARTITIONS");
        }
        let mut receivers = Vec::new();
        for target in config.targets(multi_tenancy) {
            let name = target.name.clone();
            let remote_write = RemoteWrite::new(target, &dependencies.metrics.remote_write);
            let remote_write = remote_write.map_err(|problem| GeneratorError::Config(problem.into()))?;
            receivers.push(NamedReceiver { name, remote_write });
        }
        Ok(Self::with_receivers(config, topics, receivers, dependencies))
    }

    fn with_receivers(
        config: Config,
        topics: TopicsConfig,
        receivers: Vec<NamedReceiver>,
        dependencies: Dependencies,
    ) -> Self {
        let shared = Shared {
            restarts: Restarts::new(dependencies.readiness.clone()),
            config,
            topics,
            dependencies,
            receivers,
            commits: Commits::default(),
            status: Status::default(),
            resets: parking_lot::Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Says what the slots of this process have made so far, as JSON.
    pub fn status(&self) -> impl Fn() -> String + Clone + Send + Sync + 'static + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.status_json()
    }

    /// Returns a function for a redaction to call. Once the spans up to then are counted, all series restart, and the
    /// snapshots with their labels are deleted.
    pub fn resetter(&self) -> impl Fn() + Send + Sync + 'static + use<> {
        let shared = Arc::clone(&self.shared);
        move || {
            let now = shared.dependencies.clock.now();
            let mut resets = shared.resets.lock();
            for slot in 0..shared.config.slots {
                resets.extend((0..shared.receivers.len()).map(|receiver| ((slot, receiver), now)));
            }
        }
    }

    /// Takes part in the consumer group until `shutdown`. Cancel-safe: whoever runs a slot next goes on from its newest
    /// checkpoint.
    ///
    /// # Errors
    /// [`GeneratorError::Group`] if the group does not let it in.
    pub fn run(self, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), GeneratorError>> {
        Box::pin(async move { generator::run(self.shared, shutdown).await })
    }
}
