//! The compactor rewrites small blocks as large ones (tiered compaction), and removes expired data:
//! `look at the ledger -> plan -> compact -> store -> Compacted -> delete after a grace period`.
//! Owns: membership of the consumer group of the ledger topic, which blocks are compacted, retention and its holds,
//! deleting files, when digests and rollups are made and deleted.
//! Does not own: rewriting blocks (`vivace_compaction`), the chain of entries (the ledger), what a class of traces
//! means (TraceQL).
//! Guarantee: readers see each span once, as one entry replaces blocks and files stay for a grace period. If two
//! compactors do the same work, one wins and the other drops its output. No file is deleted that a ledger names or may
//! come to name. Memory is bounded by settings (see [`vivace_compaction`]).

mod clock_guard;
mod config;
mod copies;
mod dependencies;
mod digests;
mod dry_run;
mod error;
mod fail_points;
mod failed_blocks;
mod group;
mod hold;
mod job;
mod memory;
mod metrics;
mod notifications;
mod notifier;
mod orphans;
mod output_writer;
mod partition;
mod plan;
mod recent_compactions;
mod retention;
mod rollup_queue;
mod rollups;
mod shared;
mod split_traces;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use vivace_log::TopicsConfig;
pub use vivace_model::Random;
use vivace_runtime::ReadinessCheck;
use vivace_spans::BlockConfig;

pub use config::Config;
pub use dependencies::{Dependencies, StoreClock};
pub use error::CompactorError;
pub use fail_points::FAIL_POINTS;
pub use hold::{TenantExpiry, confirm_retention, describe_holds, preview_retention};
pub use metrics::Metrics;
pub use retention::{Retention, TraceFilter};

use crate::shared::Shared;

/// A compactor that is ready to run.
#[derive(Debug)]
pub struct Compactor {
    shared: Arc<Shared>,
}

impl Compactor {
    /// A compactor. Nothing is read or written yet; the topics must exist.
    ///
    /// # Errors
    /// [`CompactorError::Config`] if settings do not make sense.
    pub fn new(
        config: Config,
        block: BlockConfig,
        topics: TopicsConfig,
        dependencies: Dependencies,
    ) -> Result<Self, CompactorError> {
        config.validate().and_then(|()| block.validate()).map_err(CompactorError::Config)?;
        Ok(Self { shared: Arc::new(Shared::new(config, block, topics, dependencies)) })
    }

    /// Takes part in the consumer group until `shutdown`; then cancels running merges and leaves within seconds.
    /// Cancel-safe: unlisted files are found as orphans.
    ///
    /// # Errors
    /// [`CompactorError::Group`] if the group does not let it in.
    pub fn run(
        self,
        readiness: ReadinessCheck,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), CompactorError>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                ended = group::run(Arc::clone(&self.shared), readiness, shutdown) => ended,
                never = Box::pin(rollups::run(&self.shared)) => match never {},
            }
        })
    }

    /// What would be merged, expired and deleted now in all partitions, one line each. Changes nothing.
    ///
    /// # Errors
    /// If the store does not answer, or a chain is damaged.
    pub async fn dry_run(&self) -> Result<Vec<String>, CompactorError> {
        dry_run::dry_run(&self.shared).await
    }
}
