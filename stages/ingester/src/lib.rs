//! The ingester turns the records of its partitions into blocks, and serves recent data until it is in a View.
//! Owns: membership of the consumer group, one pipeline per assigned partition, when a segment is stored, the memory
//! budget of recent data, the search for records that cannot be stored, the status.
//! Does not own: the steps from a record to a listed block, and answers from recent data (`vivace_block_builder`); the
//! log, the gRPC server.
//! Guarantee: a record is in the blocks of one ledger entry, or named there as rejected or lost, even after crashes and
//! while two ingesters believe to own its partition. An offset is committed only after every earlier span is queryable.
//! Memory is bounded.

mod config;
mod duplicates;
mod error;
mod fail_points;
mod fetch;
mod group;
mod handover;
mod memory_budget;
mod metrics;
mod pipeline;
mod quarantine;
mod shared;
mod status;
mod store;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod undrained;
mod upkeep;

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
pub use vivace_block_builder::RecentData;
use vivace_block_builder::{BlockBuilder, RecentBuffers, RecentCounters, RecentStore};
use vivace_log::{Commits, TopicsConfig};
pub use vivace_model::Random;
use vivace_runtime::ReadinessCheck;
use vivace_spans::BlockConfig;

pub use config::Config;
pub use error::IngesterError;
pub use fail_points::FAIL_POINTS;
pub use metrics::Metrics;
pub use shared::Dependencies;
pub use undrained::Undrained;

use crate::memory_budget::MemoryBudget;
use crate::shared::{Retries, Shared};
use crate::status::Status;

/// An ingester that is ready to run.
#[derive(Debug)]
pub struct Ingester {
    shared: Arc<Shared>,
}

impl Ingester {
    /// An ingester that others reach at `address` (`host:port`, or [`vivace_proto::owners::LOCAL_ADDRESS`]). Nothing is
    /// read or written yet; the topics must exist.
    ///
    /// # Errors
    /// [`IngesterError::Config`] if settings do not make sense.
    pub fn new(
        config: Config,
        block: BlockConfig,
        topics: TopicsConfig,
        dependencies: Dependencies,
        address: String,
        readiness: ReadinessCheck,
    ) -> Result<Self, IngesterError> {
        config.validate().and_then(|()| block.validate()).map_err(IngesterError::Config)?;
        let instance = if config.instance.is_empty() {
            format!("ingester-{:08x}", u32::from_le_bytes(dependencies.random.bytes()))
        } else {
            config.instance.clone()
        };
        let status = Arc::new(Status::new(readiness));
        let retries = Retries { status: Arc::clone(&status), metrics: dependencies.metrics.clone() };
        let builder = BlockBuilder::new(block, topics.clone(), dependencies.of_builder(), Arc::new(retries));
        let shared = Shared {
            builder: Arc::new(builder),
            budget: MemoryBudget::new(
                Arc::clone(&dependencies.memory),
                config.memory_bytes_max.as_usize(),
                config.fetch_bytes_max.as_usize(),
            ),
            buffers: RecentBuffers::default(),
            commits: Commits::default(),
            flush_requests: vivace_disk::SealRequests::default(),
            status,
            undrained: Undrained::default(),
            config,
            topics,
            dependencies,
            address,
            instance,
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Keeps the process ready while any partition works, so that its other stages still get spans and queries.
    /// Otherwise one failing partition makes it unready, which stops a rolling update.
    pub fn share_process(&self) {
        self.shared.status.share_process();
    }

    /// The recent data, for this process or a gRPC server. It may be used before the ingester runs and after it has
    /// ended, and is empty then.
    #[must_use]
    pub fn recent(&self) -> Arc<RecentData> {
        let Shared { buffers, config, dependencies: Dependencies { memory, metrics, .. }, .. } =
            &*self.shared;
        let store = RecentStore::Owned {
            buffers: buffers.clone(),
            memory: Arc::clone(memory),
            cpu_max: config.answer_cpu_max,
        };
        let counters = RecentCounters {
            requests: metrics.recent_requests.clone(),
            refused: metrics.recent_refused.clone(),
            panics: metrics.panics.clone(),
        };
        Arc::new(RecentData::new(store, counters))
    }

    /// Tells after [`Self::run`] which partitions the shutdown could not store.
    #[must_use]
    pub fn undrained(&self) -> Undrained {
        self.shared.undrained.clone()
    }

    /// A function that makes the ingester store its open blocks now, however small they are.
    pub fn flusher(&self) -> impl Fn() + Send + Sync + use<> {
        let requests = self.shared.flush_requests.clone();
        move || requests.request()
    }

    /// Takes part in the consumer group until `shutdown`; then stores and lists the open segments and leaves.
    /// Cancel-safe: the next owner of a partition ingests again what is not listed.
    ///
    /// # Errors
    /// [`IngesterError::Group`] if the group does not let it in, or another ingester took its place.
    pub fn run(self, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), IngesterError>> {
        Box::pin(group::run(self.shared, shutdown))
    }
}
