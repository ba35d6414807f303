//! Some days of a bucket: spans arrive on time, late and twice, and are merged, redacted and expired.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;
use vivace_log::{Log, NewRecord};
use vivace_model::{ByteSize, Clock, TenantId, TraceId};
use vivace_operate::{RedactLimits, Redactor, Target};
use vivace_proto::otlp::trace::{ResourceSpans, TracesData};
use vivace_spans::BlockConfig;

use super::traces::{SECOND, trace};
use crate::compactors::Compactors;
use crate::node::Node;
use crate::plan::{Plan, dice};
use crate::run::stored;
use crate::spans::TraceKey;
use crate::world::World;

const HOUR: Duration = Duration::from_secs(3600);
const RETENTION: Duration = Duration::from_secs(4 * 24 * 3600);
/// Traces of a round.
const TRACES: usize = 120;
/// The compactor has done all that is due after this time, also the recounts that wait until a window is quiet.
const COMPACTION: Duration = Duration::from_secs(120);

/// A bucket with its writers.
pub(super) struct History {
    pub(super) world: Arc<World>,
    pub(super) node: Node,
    /// All traces that were sent, and their starts in seconds since the epoch.
    pub(super) traces: Vec<(TraceId, u64)>,
    /// Positions in `traces`.
    pub(super) redacted: Vec<usize>,
    compactors: Compactors,
    dice: ChaCha8Rng,
    /// Late spans and duplicates, for the next round.
    delayed: Vec<NewRecord>,
}

impl History {
    pub(super) async fn begin(seed: u64) -> Self {
        let (mut dice, plan) = (dice(seed, "history"), Plan::of(seed, None));
        let ingester = vivace_ingester::Config {
            block_age_max: Duration::from_secs(20),
            recent_retention: Duration::ZERO,
            ..vivace_ingester::Config::default()
        };
        let compactor = vivace_compactor::Config {
            inputs_min: 2,
            // Blocks that are small beside this get no digest.
            block_bytes_max: ByteSize::kib(if Self::derives(seed) { 1024 } else { 256 }),
            levels_max: if Self::derives(seed) { 2 } else { dice.random_range(1..=2) },
            look_every: Duration::from_secs(5),
            grace: Duration::from_secs(10),
            retention: RETENTION,
            retention_errors: 2 * RETENTION,
            ..vivace_compactor::Config::default()
        };
        let block = BlockConfig {
            slice_rows: if Self::derives(seed) { 100 } else { dice.random_range(100..=500) },
            // Some attributes are in overflow lists.
            promote_one_in: dice.random_range(3..=30),
            ..BlockConfig::default()
        };
        let partitions = 1 + u32::from(seed % 2 == 1);
        let plan = Plan {
            partitions,
            ingester,
            block,
            compactor,
            compactors: 1,
            loses: false,
            skews: false,
            ..plan
        };
        let world = World::new(plan).await;
        let (mut node, compactors) = (Node::new(&world, 0), Compactors::new(&world));
        node.calm_network();
        node.start(Duration::ZERO);
        Self { world, node, traces: Vec::new(), redacted: Vec::new(), compactors, dice, delayed: Vec::new() }
    }

    /// Whether the seed begins with [`Self::ingest_complete`]. It has one partition, with blocks by time.
    pub(super) const fn derives(seed: u64) -> bool {
        seed.is_multiple_of(6)
    }

    /// No trace is split, so merges copy row groups, and the second level reuses the digests of the first.
    pub(super) async fn ingest_complete(&mut self) {
        self.round(false).await;
        self.round(false).await;
        assert!(self.world.compactor_metrics.digests_derived.get() > 0, "no digest was derived");
    }

    /// Seconds that cover all spans.
    pub(super) fn range(&self) -> Range<u64> {
        let first = self.traces.iter().map(|(_, start)| *start).min().expect("traces were sent");
        first - 3600..self.world.clock.now().as_secs() + 3 * 3600
    }

    /// In each round, minutes or hours pass, two blocks are stored for each partition, and the compactor works.
    pub(super) async fn ingest(&mut self, rounds: usize) {
        for _ in 0..rounds {
            let minutes = [3, 50, 5 * 60, 14 * 60][self.dice.random_range(0..4)];
            self.world.clock.skip(Duration::from_secs(60 * minutes));
            self.round(true).await;
        }
    }

    async fn round(&mut self, splits: bool) {
        for _ in 0..2 {
            self.send(TRACES / 2, splits).await;
            stored(&self.world, std::slice::from_mut(&mut self.node)).await;
        }
        self.compact().await;
    }

    /// Leaves a block that no compactor has seen, and spans that are in no block.
    pub(super) async fn add_recent(&mut self) {
        self.send(TRACES / 8, true).await;
        stored(&self.world, std::slice::from_mut(&mut self.node)).await;
        self.send(TRACES / 8, true).await;
    }

    async fn send(&mut self, traces: usize, splits: bool) {
        let (dice, now) = (&mut self.dice, self.world.clock.now().as_secs());
        let mut records = std::mem::take(&mut self.delayed);
        let is_orderly = dice.random_bool(0.4) || !splits;
        for _ in 0..traces {
            let age_max = if !is_orderly && dice.random_bool(0.05) { 30 * 3600 } else { 240 };
            let (id, start) = (TraceId::from_bytes(dice.random()), now - dice.random_range(0..age_max));
            let partition =
                TraceKey { tenant: TenantId::default(), id }.partition(self.world.plan.partitions);
            let record = |spans: &[ResourceSpans]| {
                let value = TracesData { resource_spans: spans.to_vec() }.encode_to_vec().into();
                NewRecord { partition, key: None, headers: Vec::new(), value }
            };
            let spans = trace(id, self.traces.len(), start * SECOND, dice);
            let (head, tail) = spans.split_at(dice.random_range(1..spans.len()));
            let (prompt, delayed) = match dice.random_range(0..25) {
                0 if splits => (head, tail),
                1 if splits => (tail, head),
                2 if !is_orderly => (&spans[..], tail),
                3 if !is_orderly => (&spans[..], &spans[..]),
                4 if !is_orderly => (tail, &[][..]),
                _ => (&spans[..], &[][..]),
            };
            records.push(record(prompt));
            self.delayed.extend((!delayed.is_empty()).then(|| record(delayed)));
            self.traces.push((id, start));
        }
        self.world.log.append(&self.world.topics.spans, records).await.expect("the log has no faults");
    }

    /// The compactor stops afterwards, so that the bucket does not change during a comparison.
    async fn compact(&mut self) {
        self.compactors.start_all();
        sleep(COMPACTION).await;
        self.compactors.stop_all().await;
    }

    /// Redacts some of the newer traces, which retention will leave.
    pub(super) async fn redact(&mut self) {
        self.redacted = (0..2).map(|_| self.traces.len() - self.dice.random_range(1..=TRACES)).collect();
        let ids: BTreeSet<_> = self.redacted.iter().map(|number| self.traces[*number].0).collect();
        let redactor =
            Redactor::new(self.world.bucket(1), self.world.plan.block.clone(), RedactLimits::default());
        let found = redactor.find(&Target::Traces(ids), None).await.expect("the store has no faults");
        let done = redactor.remove(&found, "a test").await.expect("the store has no faults");
        assert!(done.rows() > 0, "nothing was redacted");
        redactor.delete_replaced(&done).await.expect("the store has no faults");
    }

    /// Lets time pass until the oldest block keeps only its traces with errors.
    pub(super) async fn expire(&mut self) {
        let before = self.rows().await;
        let age = Duration::from_secs(self.world.clock.now().as_secs() - self.traces[0].1);
        self.world.clock.skip(RETENTION.saturating_sub(age));
        for _ in 0..48 {
            self.world.clock.skip(3 * HOUR);
            self.compact().await;
            // Merges drop fewer duplicates than this.
            if self.rows().await + (TRACES as u64) < before {
                return;
            }
        }
        panic!("no trace has expired");
    }

    async fn rows(&self) -> u64 {
        let mut rows = 0;
        for partition in self.world.partitions() {
            let state = self.world.true_chain(partition).load().await.expect("the true chain is whole");
            rows += state.live().iter().map(|block| block.rows).sum::<u64>();
        }
        rows
    }
}
