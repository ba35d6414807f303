//! Two partitions with real blocks and ledgers, and a model of their spans.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use prost::Message;
use vivace_block::{BlockReader, write_block};
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_ledger::{BlockMeta, Chain, EntryBody, PartitionState, Proposal};
use vivace_memory::Governor;
use vivace_model::block::BlockDescription;
use vivace_model::time_units::DAY;
use vivace_model::{
    BlockId, Clock, ManualClock, Offset, OffsetRange, Partition, Random, Sharding, TenantId, UnixNanos,
};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{PartialSeries, Search, SeriesKind};
use vivace_proto::otlp::trace::Span;
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
use vivace_testkit::{numbered_span, traces_data};
use vivace_traceql_evaluation::{Grid, ScanPlan};
use vivace_traceql_results::GroupLimit;

use crate::{
    Coverage, Dependencies, Input, Metrics, Reading, RollupFile, RollupFolder, Times, UsableFile, Window,
};

pub(super) const TOPIC: &str = "spans";
pub(super) const MIDNIGHT: u64 = 20_000 * DAY;

/// A span. Its id is also its duration, so that the sum of durations tells sets of spans apart.
pub(super) fn span(id: u64, parent: u64, start: u64) -> Span {
    let root = if parent == 0 { id } else { parent };
    Span {
        trace_id: u128::from(root).to_le_bytes().to_vec(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + id,
        ..numbered_span(id, parent, "work")
    }
}

pub(super) struct Bucket {
    pub(super) store: FaultyStore,
    pub(super) clock: Arc<ManualClock>,
    pub(super) tenant: TenantId,
    random: Random,
    states: Mutex<Vec<PartitionState>>,
    spans: Mutex<BTreeMap<BlockId, Vec<Span>>>,
}

impl Bucket {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            store: FaultyStore::new(seed, Faults::NONE),
            clock: Arc::new(ManualClock::new(UnixNanos(MIDNIGHT))),
            tenant: TenantId::default(),
            random: Random::seeded(seed),
            states: Mutex::new(
                (0..2).map(|number| PartitionState::empty(TOPIC, Partition(number))).collect(),
            ),
            spans: Mutex::default(),
        }
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        u64::from_le_bytes(self.random.bytes()) % bound
    }

    pub(super) fn dependencies(&self) -> Dependencies {
        let store: Arc<dyn ObjectStore> = Arc::new(self.store.clone());
        Dependencies {
            reader: BlockReader::new(Arc::clone(&store), Default::default(), Default::default()),
            store,
            clock: Arc::<ManualClock>::clone(&self.clock),
            random: Random::seeded(self.below(u64::MAX)),
            memory: Governor::unlimited(),
            attributes: Vec::new(),
        }
    }

    pub(super) fn folder(&self) -> RollupFolder {
        RollupFolder::new(self.store.inner(), TOPIC, &self.tenant)
    }

    pub(super) fn states(&self) -> Vec<PartitionState> {
        self.states.lock().clone()
    }

    pub(super) fn spans_of(&self, blocks: &[Arc<BlockMeta>]) -> Vec<Span> {
        blocks.iter().flat_map(|block| self.spans.lock()[&block.id].clone()).collect()
    }

    pub(super) async fn write(
        &self,
        partition: usize,
        offsets: OffsetRange,
        level: u32,
        spans: &[Span],
    ) -> BlockMeta {
        let config = BlockConfig::default();
        let mut open = OpenBlock::new(self.tenant.clone(), &config);
        open.append(&traces_data(spans.to_vec()).encode_to_vec(), &mut DuplicateFilter::new(1));
        let sealed = open.seal();

        let created = self.clock.now();
        let partition = Partition(partition as u32);
        let description = BlockDescription {
            tenant: self.tenant.clone(),
            partition,
            sharding: Sharding::UNKNOWN,
            offsets,
            level,
            created,
        };
        let file = write_block(&sealed, &description, &config).unwrap();
        let block = BlockMeta::new(
            BlockId::new(created, self.random.bytes()),
            0,
            description,
            sealed.stats,
            file.len() as u64,
        );

        self.store.inner().put(&block.path(), file.into()).await.unwrap();
        self.spans.lock().insert(block.id, spans.to_vec());
        block
    }

    pub(super) async fn append(&self, partition: usize, body: EntryBody) {
        let state = self.states().remove(partition);
        let clock = Arc::<ManualClock>::clone(&self.clock);
        let chain = Chain::new(Arc::clone(self.store.inner()), TOPIC, state.partition(), clock);

        chain.append(&state, &Proposal::new(body, self.random.bytes())).await.unwrap();
        let next = chain.next(&state).await.unwrap().unwrap();
        self.states.lock()[partition] = next;
    }

    pub(super) async fn ingest(&self, partition: usize, spans: &[Span]) -> Arc<BlockMeta> {
        let end = self.states()[partition].end();
        let offsets = OffsetRange::new(end, Offset(end.0 + 1));
        let block = self.write(partition, offsets, 0, spans).await;

        self.append(
            partition,
            EntryBody::Ingested { offsets, blocks: vec![block.clone()], rejected: Vec::new(), last: None },
        )
        .await;
        Arc::new(block)
    }

    /// Merges blocks into at most `outputs_max` blocks. If it drops their first spans, it is a redaction.
    pub(super) async fn merge(&self, blocks: &[Arc<BlockMeta>], outputs_max: usize, removed: u64) {
        let partition = blocks[0].partition.0 as usize;
        let start = blocks.iter().map(|block| block.offsets.start).min().unwrap();
        let end = blocks.iter().map(|block| block.offsets.end).max().unwrap();

        let spans = self.spans_of(blocks);
        let mut outputs = Vec::new();
        for part in spans[removed as usize..].chunks(spans.len().div_ceil(outputs_max)) {
            outputs.push(self.write(partition, OffsetRange::new(start, end), 1, part).await);
        }

        let inputs = blocks.iter().map(|block| block.id).collect();
        let body = match removed {
            0 => EntryBody::Compacted { inputs, outputs, duplicates: 0, expired: 0 },
            _ => EntryBody::Redacted { inputs, outputs, removed, duplicates: 0, reason: "a test".into() },
        };
        self.append(partition, body).await;
    }

    /// Checks that files, tails and stale windows have each live span once. Returns how many are in no file.
    pub(super) async fn check(&self) -> (Coverage, usize) {
        let states = self.states();
        let coverage = Coverage::new(&self.folder().catalog().await.unwrap(), &self.tenant, &states).unwrap();

        let mut expected = (0, 0);
        let mut scanned = 0;
        for block in states.iter().flat_map(|state| state.live().iter()) {
            let tail = &coverage.tails[&block.partition];
            for span in &self.spans.lock()[&block.id] {
                let start = UnixNanos(span.start_time_unix_nano);
                let is_in_tail = tail.uncounted.contains(&block)
                    || (tail.counted.contains(&block) && start >= tail.watermark);

                if is_in_tail || coverage.stale.contains(Window::of(start)) {
                    scanned += 1;
                } else {
                    expected = (expected.0 + 1, expected.1 + span.end_time_unix_nano - start.0);
                }
            }
        }

        let mut found = (0, 0);
        for (day, files) in &coverage.days {
            let (spans, nanos) = Box::pin(self.totals(u64::from(*day) * DAY, &files.files)).await;
            found = (found.0 + spans, found.1 + nanos);
        }
        assert_eq!(found, expected, "{coverage:?}");
        (coverage, scanned)
    }

    /// The number and total duration of the spans in the files of a day.
    async fn totals(&self, start: u64, files: &[UsableFile]) -> (u64, u64) {
        let (found, gaps) = self.read("{ } | sum_over_time(duration)", start, files).await;
        assert!(gaps.is_empty(), "{gaps:?}");
        (found[0].counts.iter().sum(), found[0].values.iter().sum::<f64>().round() as u64)
    }

    /// The series of a query in the files of a day, and the times that these leave to scans.
    pub(super) async fn read(
        &self,
        query: &str,
        start: u64,
        files: &[UsableFile],
    ) -> (Vec<PartialSeries>, Times) {
        let reader = BlockReader::new(Arc::clone(self.store.inner()), Default::default(), Default::default());
        let inputs = files.iter().map(|file| Input {
            file: RollupFile::stored(
                &reader,
                self.folder().path(file.id),
                file.meta.bytes,
                file.meta.footer_bytes,
            ),
            times: file.valid.ranges().collect(),
        });

        let end = start + DAY;
        let Grid { start: grid_start, step, intervals } = Grid::range(start, end, DAY);
        let kind = Kind::Series(SeriesKind {
            grid_start,
            step,
            intervals,
            series_max: 1000,
            ..SeriesKind::default()
        });
        let search = Search { query: query.into(), start, end, kind: Some(kind), ..Search::default() };
        let metrics =
            Metrics::new(&Arc::new(ScanPlan::new(&search).unwrap()), &[], GroupLimit::default()).unwrap();

        let (metrics, gaps) =
            Reading::new(metrics, Times::from(start..end), Vec::new(), inputs.collect()).run().await.unwrap();
        let Found::Series(found) = metrics.finish() else { panic!("the answer has no series") };
        (found.series, gaps)
    }
}
