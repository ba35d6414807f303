//! What all slots of a metrics-generator share.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use object_store::ObjectStore;
use parking_lot::Mutex;
use vivace_log::{Commits, SharedLog, TopicsConfig};
use vivace_memory::Governor;
use vivace_model::{Clock, Limits, Random, UnixNanos};
use vivace_runtime::{ReadinessCheck, Watched};

use crate::checkpoints::Checkpoints;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::remote_write::RemoteWrite;
use crate::restarts::Restarts;
use crate::retries::RetryContext;
use crate::status::Status;

/// Dependencies of a metrics-generator. Tests can replace all of them.
#[derive(Clone, Debug)]
pub struct Dependencies {
    /// The message log.
    pub log: SharedLog,
    /// Object store of the checkpoints.
    pub store: Arc<dyn ObjectStore>,
    /// Its folder, if it is one of this machine.
    pub store_folder: Option<PathBuf>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Arc<Random>,
    /// The limits of tenants.
    pub limits: Watched<Limits>,
    /// Accounts for the memory of series.
    pub memory: Arc<Governor>,
    /// Metrics of the metrics-generator.
    pub metrics: Metrics,
    /// The generator's readiness.
    pub readiness: ReadinessCheck,
}

/// What all slots share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) topics: TopicsConfig,
    pub(crate) dependencies: Dependencies,
    pub(crate) receivers: Vec<NamedReceiver>,
    pub(crate) commits: Commits,
    pub(crate) status: Status,
    pub(crate) restarts: Restarts,
    /// By slot and receiver: the time of a redaction, after which the series are to restart.
    pub(crate) resets: Mutex<BTreeMap<(u32, usize), UnixNanos>>,
}

/// A receiver, and the name by which checkpoints, metrics and log lines call it.
#[derive(Debug)]
pub(crate) struct NamedReceiver {
    pub(crate) name: String,
    pub(crate) remote_write: RemoteWrite,
}

impl Shared {
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.dependencies.metrics
    }

    pub(crate) fn retries(&self) -> RetryContext {
        let random = Arc::clone(&self.dependencies.random);
        RetryContext { random, counter: self.metrics().retries.clone() }
    }

    /// What the slots of this process have made so far, as JSON.
    pub(crate) fn status_json(&self) -> String {
        let failures = |target: &str| {
            let receiver = self.receivers.iter().find(|receiver| receiver.name == target);
            receiver.map(|receiver| receiver.remote_write.failures())
        };
        self.status.to_json(self.dependencies.clock.now(), failures)
    }

    /// The checkpoints of a slot for a receiver.
    pub(crate) fn checkpoints(&self, receiver: &NamedReceiver, slot: u32) -> Checkpoints {
        let store = Arc::clone(&self.dependencies.store);
        Checkpoints::new(store, &self.topics.spans, &receiver.name, slot, self.retries())
    }
}
