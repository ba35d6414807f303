//! A partition with blocks, and compactors that work on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use vivace_block::{BlockReader, ReaderConfig, write_block};
use vivace_doubles::log::MemoryLog;
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_ledger::invariants::{ChainCheck, check_chain};
use vivace_ledger::{BlockMeta, Chain, Entry, EntryBody, PartitionState, Proposal};
use vivace_log::{Log, NewRecord, TopicsConfig};
use vivace_memory::Governor;
use vivace_model::block::BlockDescription;
use vivace_model::scan::Projection;
use vivace_model::{
    BlockId, ByteSize, Clock, Limits, Offset, OffsetRange, Overrides, Partition, RetentionLimits, Sharding,
    TenantId, TenantLimits, UnixNanos,
};
use vivace_proto::otlp::trace::TracesData;
use vivace_runtime::{Readiness, Watched};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, to_traces_data};

use crate::testing::{days, spans};
use crate::{Compactor, CompactorError, Config, Dependencies, Metrics, Random, StoreClock};

/// The year 2100, so that files made now, by the machine's clock, are old.
const EPOCH: UnixNanos = UnixNanos::from_secs(4_102_444_800);
const PARTITION: Partition = Partition(0);

/// A time of day that goes with tokio's paused time.
#[derive(Debug)]
struct SimulatedClock {
    started: Instant,
    /// How far it has jumped.
    ahead: AtomicU64,
}

impl Clock for SimulatedClock {
    fn now(&self) -> UnixNanos {
        let passed = u64::try_from(self.started.elapsed().as_nanos()).unwrap();
        UnixNanos(EPOCH.0 + passed + self.ahead.load(Ordering::SeqCst))
    }
}

pub(super) struct Fixture {
    pub(super) config: Config,
    pub(super) block: BlockConfig,
    /// The tenant of the next blocks.
    pub(super) tenant: TenantId,
    pub(super) retention: RetentionLimits,
    pub(super) store: FaultyStore,
    pub(super) metrics: Metrics,
    pub(super) memory: Arc<Governor>,
    pub(super) store_clock: StoreClock,
    /// What compactors have. They get `retention` when one starts.
    limits: Watched<Limits>,
    log: Arc<MemoryLog>,
    clock: Arc<SimulatedClock>,
    random: Random,
    topics: TopicsConfig,
    shutdown: CancellationToken,
    running: JoinSet<Result<(), CompactorError>>,
    /// The state at the last write of the fixture.
    known: Mutex<Option<PartitionState>>,
}

/// Runs on one thread, under a clock that jumps to the next timer whenever all tasks wait.
pub(super) fn paused<T>(work: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(work)
}

impl Fixture {
    pub(super) async fn new(seed: u64) -> Self {
        let clock = Arc::new(SimulatedClock { started: Instant::now(), ahead: AtomicU64::new(0) });
        let log = MemoryLog::with_clock(seed, Arc::<SimulatedClock>::clone(&clock));
        let topics = TopicsConfig { partitions: 1, ..TopicsConfig::default() };
        for spec in topics.specs() {
            log.ensure_topic(&spec).await.unwrap();
        }
        let config = Config {
            inputs_min: 3,
            inputs_max: 6,
            block_bytes_max: ByteSize::mib(64),
            look_every: Duration::from_secs(30),
            grace: Duration::from_secs(300),
            ..Config::default()
        };
        Self {
            config,
            block: BlockConfig::default(),
            tenant: TenantId::default(),
            retention: RetentionLimits::default(),
            store: FaultyStore::new(seed, Faults::NONE),
            metrics: Metrics::default(),
            memory: Governor::unlimited(),
            store_clock: StoreClock::Ours,
            limits: Watched::fixed(Limits::default()),
            log,
            clock,
            random: Random::seeded(seed),
            topics,
            shutdown: CancellationToken::new(),
            running: JoinSet::new(),
            known: Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> UnixNanos {
        self.clock.now()
    }

    /// A compactor; of several groups each has the whole partition, as if a zombie had not heard of its loss.
    pub(super) fn compactor(&self, group: &str) -> Compactor {
        self.limits.update(|_| self.configured_limits());
        let dependencies = Dependencies {
            log: Arc::<MemoryLog>::clone(&self.log),
            store: Arc::new(self.store.clone()),
            store_clock: self.store_clock,
            clock: Arc::<SimulatedClock>::clone(&self.clock),
            // A new name each time: two proposals with the same name would count as one.
            random: Arc::new(Random::seeded(u64::from_le_bytes(self.random.bytes()))),
            memory: Arc::clone(&self.memory),
            limits: self.limits.clone(),
            metrics: self.metrics.clone(),
            room: vivace_disk::Room::default(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: vivace_ledger::LedgerMemory::default(),
        };
        let config = Config { group: group.into(), ..self.config.clone() };
        Compactor::new(config, self.block.clone(), self.topics.clone(), dependencies).unwrap()
    }

    fn configured_limits(&self) -> Limits {
        let limits = TenantLimits { retention: self.retention.clone(), ..TenantLimits::default() };
        Limits::new(&limits, Overrides::default())
    }

    /// Changes the retention of running compactors, as the overrides file does.
    pub(super) fn change_retention(&mut self, retention: RetentionLimits) {
        self.retention = retention;
        self.limits.update(|_| self.configured_limits());
    }

    /// Confirms `retention`. Returns the tenants that stay on hold.
    pub(super) async fn confirm(&self) -> Vec<TenantId> {
        crate::confirm_retention(self.store.inner(), &self.configured_limits(), self.now()).await.unwrap()
    }

    /// Runs a compactor; gives what it reports of itself.
    pub(super) fn start(&mut self, group: &str) -> Readiness {
        let compactor = self.compactor(group);
        let readiness = Readiness::new(CancellationToken::new());
        let (check, shutdown) = (readiness.check("compactor"), self.shutdown.clone());
        self.running.spawn(compactor.run(check, shutdown));
        readiness
    }

    pub(super) async fn stop(&mut self) {
        self.shutdown.cancel();
        while let Some(ended) = self.running.join_next().await {
            ended.unwrap().unwrap();
        }
        self.shutdown = CancellationToken::new();
    }

    fn chain(&self) -> Chain {
        let store = Arc::clone(self.store.inner());
        Chain::new(store, &self.topics.spans, PARTITION, Arc::<SimulatedClock>::clone(&self.clock))
    }

    pub(super) async fn state(&self) -> PartitionState {
        self.chain().load().await.unwrap()
    }

    /// The same for a write. Like an ingester, it reads only the new entries, since tests list hundreds of blocks.
    async fn refreshed_state(&self) -> PartitionState {
        let known = self.known.lock().take();
        let state = match known {
            Some(known) => self.chain().refresh(&known).await.unwrap(),
            None => self.state().await,
        };
        *self.known.lock() = Some(state.clone());
        state
    }

    /// Stores and lists that many blocks of two spans each; some traces are in several of them.
    pub(super) async fn ingest(&self, blocks: u64) {
        for number in 0..blocks {
            let first = u8::try_from(number % 100 + 1).unwrap();
            let start = self.now().0 + number;
            self.ingest_spans(&[(first, start), (first / 2 + 101, start)]).await;
        }
    }

    /// Stores and lists a block of spans of these traces and starts.
    pub(super) async fn ingest_spans(&self, traces: &[(u8, u64)]) {
        self.ingest_data(&spans(traces)).await;
    }

    /// Stores and lists a block of the spans of one scope.
    pub(super) async fn ingest_data(&self, data: &TracesData) {
        let mut block = OpenBlock::new(self.tenant.clone(), &self.block);
        let appended = block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1));
        assert_eq!(appended.spans, data.resource_spans[0].scope_spans[0].spans.len());
        let state = self.refreshed_state().await;
        let offsets = OffsetRange::new(state.end(), Offset(state.end().0 + 1));
        let now = self.now();
        let sealed = block.seal();
        let description = BlockDescription {
            tenant: self.tenant.clone(),
            partition: PARTITION,
            sharding: Sharding::all(1),
            offsets,
            level: 0,
            created: now,
        };
        let file = write_block(&sealed, &description, &self.block).unwrap();
        let id = BlockId::new(now, self.random.bytes());
        let meta = BlockMeta::new(id, 0, description, sealed.stats, file.len() as u64);
        self.store.inner().put(&meta.path(), file.into()).await.unwrap();
        self.list(EntryBody::Ingested { offsets, blocks: vec![meta], rejected: vec![], last: None }).await;
    }

    /// Appends an entry, also if others append at the same time.
    pub(super) async fn list(&self, body: EntryBody) {
        let state = self.refreshed_state().await;
        self.chain().append(&state, &Proposal::new(body, self.random.bytes())).await.unwrap();
    }

    pub(super) async fn notify(&self) {
        let (value, headers) = (b"{}".to_vec().into(), Vec::new());
        let notification = NewRecord { partition: PARTITION, key: None, headers, value };
        self.log.append(&self.topics.ledger, vec![notification]).await.unwrap();
    }

    /// Makes appends to the log take up to this time.
    pub(super) fn delay_appends(&self, append_delay_max: Duration) {
        self.log.handle().set_faults(vivace_doubles::log::Faults { append_delay_max, ..Default::default() });
    }

    /// The records of the ledger topic.
    pub(super) fn notifications(&self) -> Vec<bytes::Bytes> {
        let records = self.log.handle().records(&self.topics.ledger, PARTITION);
        records.into_iter().map(|record| record.value).collect()
    }

    /// Up to where the group has committed.
    pub(super) fn committed(&self) -> u64 {
        self.log.handle().committed(&self.topics.ledger, "a", PARTITION).map_or(0, |offset| offset.0)
    }

    /// Trace and start of each span in live blocks, sorted.
    pub(super) async fn spans(&self) -> Vec<(u8, u64)> {
        let reader = BlockReader::new(
            Arc::clone(self.store.inner()),
            ReaderConfig::default(),
            vivace_block::Metrics::default(),
        );
        let fixed = [vivace_model::schema::TRACE_ID, "span_id", vivace_model::schema::START_TIME];
        let projection = Projection { fixed: fixed.into(), ..Projection::default() };
        let mut found = Vec::new();
        for block in &self.state().await.live().to_vec() {
            let scan = reader.open(&block.path(), block.bytes).await.unwrap();
            for group in 0..scan.row_groups() {
                let batch = scan.columns(group, &projection, None).await.unwrap();
                for resource in to_traces_data(&[batch]).unwrap().resource_spans {
                    let spans = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
                    found.extend(spans.map(|span| (span.trace_id[0], span.start_time_unix_nano)));
                }
            }
        }
        found.sort_unstable();
        found
    }

    /// All files of blocks, sorted.
    pub(super) async fn files(&self) -> Vec<Path> {
        let files = self.store.inner().list(Some(&Path::from("blocks")));
        let mut files: Vec<_> = files.map_ok(|file| file.location).try_collect().await.unwrap();
        files.sort_unstable();
        files
    }

    pub(super) async fn live_files(&self) -> Vec<Path> {
        let mut files: Vec<_> = self.state().await.live().iter().map(|block| block.path()).collect();
        files.sort_unstable();
        files
    }

    /// Blocks that a compaction made and a later one replaced.
    pub(super) async fn merged_away(&self) -> usize {
        self.state().await.retired().iter().filter(|retired| retired.block.level > 0).count()
    }

    pub(super) async fn entries(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        while let Some(entry) = self.chain().entry(entries.len() as u64 + 1).await.unwrap() {
            entries.push(entry);
        }
        entries
    }

    /// The chain keeps its rules, and all live files are there.
    pub(super) async fn check(&self) {
        let entries = self.entries().await;
        assert_eq!(check_chain(&entries), Ok(()));
        let mut check = ChainCheck::default();
        entries.iter().for_each(|entry| check.push(entry).unwrap());
        check.check_state(&self.state().await).unwrap();
        let files = self.files().await;
        assert!(self.live_files().await.iter().all(|file| files.contains(file)));
    }

    fn entry_path(&self, sequence: u64) -> Path {
        Path::from(format!("ledger/{}/{PARTITION}/{sequence:020}.json", self.topics.spans))
    }

    /// Overwrites an entry; gives what it was.
    pub(super) async fn break_entry(&self, sequence: u64) -> bytes::Bytes {
        let path = self.entry_path(sequence);
        let good = self.store.inner().get(&path).await.unwrap().bytes().await.unwrap();
        self.store.inner().put(&path, "{\"version\":1,".into()).await.unwrap();
        good
    }

    pub(super) async fn mend_entry(&self, sequence: u64, good: bytes::Bytes) {
        self.store.inner().put(&self.entry_path(sequence), good.into()).await.unwrap();
    }

    /// Sets the clock, and nothing else, forward or back.
    pub(super) fn jump(&self, days_ahead: u64) {
        self.clock.ahead.store(u64::try_from(days(days_ahead).as_nanos()).unwrap(), Ordering::SeqCst);
    }

    /// Lets time pass.
    pub(super) async fn pass_days(&self, number: u64) {
        tokio::time::sleep(days(number)).await;
    }
}
