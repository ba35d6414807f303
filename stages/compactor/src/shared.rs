//! What all partitions of a compactor share.

use std::sync::Arc;
use std::time::Duration;

use backon::{ExponentialBackoff, ExponentialBuilder};
use tokio::sync::Semaphore;
use vivace_block::{BlockReader, ReaderConfig};
use vivace_ledger::{Chain, PartitionState};
use vivace_log::{Commits, TopicsConfig};
use vivace_model::{ByteSize, Partition, backoff};
use vivace_spans::BlockConfig;

use crate::clock_guard::ClockGuard;
use crate::failed_blocks::SetAsideBlocks;
use crate::hold::RetentionGuard;
use crate::recent_compactions::RecentCompactions;
use crate::rollup_queue::RollupQueue;
use crate::{Config, Dependencies, Metrics, Random};

/// Pauses after failures in a row.
pub(crate) const RETRY_PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_millis(200), Duration::from_secs(30));

/// What all partitions of a compactor share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) block: BlockConfig,
    pub(crate) topics: TopicsConfig,
    pub(crate) dependencies: Dependencies,
    pub(crate) reader: BlockReader,
    pub(crate) clock_guard: ClockGuard,
    pub(crate) retention: RetentionGuard,
    /// Limits concurrent batches of compactions.
    pub(crate) merges: Semaphore,
    /// Limits concurrent updates of digests.
    pub(crate) digest_updates: Semaphore,
    pub(crate) merge_inputs: RecentCompactions,
    pub(crate) count_queue: RollupQueue,
    /// Blocks that are set aside.
    pub(crate) set_aside: SetAsideBlocks,
    /// Offsets below which notifications were processed.
    pub(crate) commits: Commits,
}

impl Shared {
    pub(crate) fn new(
        config: Config,
        block: BlockConfig,
        topics: TopicsConfig,
        dependencies: Dependencies,
    ) -> Self {
        // Blocks are read once: caching is useless. (A small cache evicts in the background, and a simulation would not
        // be reproducible.)
        let none = ByteSize(0);
        let reader = ReaderConfig {
            filter_cache_bytes: none,
            index_cache_bytes: none,
            runs_cache_bytes: none,
            facts_cache_bytes: none,
            small_file_cache_bytes: none,
            // Filters and indexes with one request, which costs more than the bytes.
            footer_read_bytes: ByteSize::kib(512),
            ..ReaderConfig::default()
        };
        let reader =
            BlockReader::new(Arc::clone(&dependencies.store), reader, vivace_block::Metrics::default());
        let merges = Semaphore::new(config.merges_max);
        let set_aside = SetAsideBlocks::counted_by(dependencies.metrics.set_aside.clone());
        let clock_guard = ClockGuard::new(&config);
        let chains = (0..topics.partitions).map(|number| chain(&dependencies, &topics, Partition(number)));
        Self {
            retention: RetentionGuard::new(dependencies.clone(), chains.collect()),
            digest_updates: Semaphore::new(config.merges_max),
            merge_inputs: RecentCompactions::default(),
            count_queue: RollupQueue::new(dependencies.metrics.clone()),
            config,
            block,
            topics,
            dependencies,
            reader,
            clock_guard,
            merges,
            set_aside,
            commits: Commits::default(),
        }
    }

    /// Whether the clock can be trusted.
    pub(crate) async fn clock_agrees(&self, state: Option<&PartitionState>) -> bool {
        self.clock_guard.agrees(&self.dependencies, state).await
    }

    pub(crate) const fn metrics(&self) -> &Metrics {
        &self.dependencies.metrics
    }

    pub(crate) fn random(&self) -> &Random {
        &self.dependencies.random
    }

    pub(crate) fn chain(&self, partition: Partition) -> Chain {
        chain(&self.dependencies, &self.topics, partition)
    }

    /// Counts a failure, and returns the pause before the next attempt.
    pub(crate) fn retry_pause(&self, pauses: &mut ExponentialBackoff) -> Duration {
        self.metrics().retries.inc();
        backoff::next_jittered(pauses, self.random())
    }
}

fn chain(dependencies: &Dependencies, topics: &TopicsConfig, partition: Partition) -> Chain {
    let Dependencies { store, clock, ledger_metrics, ledger_memory, .. } = dependencies;
    Chain::new(Arc::clone(store), &topics.spans, partition, Arc::clone(clock))
        .with_metrics(ledger_metrics.clone())
        .with_memory(ledger_memory.clone())
}
