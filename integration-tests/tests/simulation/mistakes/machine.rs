//! What all parts of a run share: the clock, the journal, and the spans that were sent.
//! Each span is a trace of its own, and is known by its number.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use parking_lot::Mutex;
use vivace_block::{BlockError, BlockReader, ReaderConfig};
use vivace_ledger::BlockMeta;
use vivace_log::{NewRecord, TopicsConfig};
use vivace_model::{Clock, Random, TenantId, TraceId, UnixNanos, partition_of};
use vivace_operate::Bucket;

use super::sabotage::Sabotage;
use crate::counts::CountsCheck;
use crate::journal::Journal;
use crate::spans::value_at;
use crate::world::SimulatedClock;

pub(super) const HOUR: Duration = Duration::from_secs(60 * 60);
pub(super) const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The consumer group of all ingesters. Installations on one Kafka share it, as they do that of the compactors.
pub(super) const GROUP: &str = "ingesters";
pub(super) const TENANTS: [&str; 2] = ["shop", "bank"];
/// Number of consecutive spans of one tenant. Most batches thus make one block for each partition.
const TENANT_RUN: u64 = 12;

/// Entries of each partition that a failure shows.
const NOTED_ENTRIES: u64 = 5;

/// Numbers of spans.
pub(super) type Spans = BTreeSet<u64>;

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) seed: u64,
    pub(super) clock: Arc<SimulatedClock>,
    pub(super) topics: TopicsConfig,
    pub(super) journal: Journal,
    pub(super) sabotage: Option<Sabotage>,
    /// When each span was sent.
    sent: Mutex<BTreeMap<u64, UnixNanos>>,
    /// The content and the spans of each block, so that its copies are not decoded again.
    decoded: Mutex<BTreeMap<Path, (Bytes, Spans)>>,
    counts: CountsCheck,
    events: Mutex<BTreeMap<String, u64>>,
    serial: AtomicU64,
}

impl Machine {
    pub(super) fn new(seed: u64, sabotage: Option<Sabotage>) -> Arc<Self> {
        let clock = SimulatedClock::start();
        // Timestamps of whole milliseconds would look like Kafka's.
        clock.skip(Duration::from_nanos(1));

        Arc::new(Self {
            seed,
            clock,
            topics: TopicsConfig { partitions: 1 + u32::from(seed % 2 == 1), ..TopicsConfig::default() },
            journal: Journal::new(),
            sabotage,
            sent: Mutex::default(),
            decoded: Mutex::default(),
            counts: CountsCheck::default(),
            events: Mutex::default(),
            serial: AtomicU64::new(0),
        })
    }

    pub(super) fn has(&self, sabotage: Sabotage) -> bool {
        self.sabotage == Some(sabotage)
    }

    /// A number that no other call returns.
    pub(super) fn serial(&self) -> u64 {
        self.serial.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn random(&self) -> Arc<Random> {
        Arc::new(Random::seeded(self.seed ^ (self.serial() << 32)))
    }

    pub(super) fn shared_clock(&self) -> Arc<dyn Clock> {
        Arc::<SimulatedClock>::clone(&self.clock)
    }

    pub(super) fn bucket(&self, store: Arc<dyn ObjectStore>) -> Bucket {
        Bucket { store, topic: self.topics.spans.clone(), clock: self.shared_clock(), random: self.random() }
    }

    /// A span that ends now, and its record.
    pub(super) fn new_span(&self) -> (u64, NewRecord) {
        let now = self.clock.now();
        let mut sent = self.sent.lock();
        let number = sent.len() as u64 + 1;
        sent.insert(number, now);

        let trace = trace_of(number);
        let partition = partition_of(trace.as_bytes(), self.topics.partitions);
        let headers = vec![(TenantId::HEADER.to_owned(), tenant_of(number).to_string().into())];
        (number, NewRecord { partition, key: None, headers, value: value_at(trace, number, now) })
    }

    pub(super) fn age(&self, span: u64) -> Duration {
        self.clock.now().since(self.sent.lock()[&span])
    }

    /// The live blocks of a store. A command that was killed may have left a ledger that cannot be read.
    pub(super) async fn live_blocks(&self, store: &Arc<dyn ObjectStore>) -> Vec<Arc<BlockMeta>> {
        let states = self.bucket(Arc::clone(store)).states(None).await.unwrap_or_default();
        states.iter().flat_map(|state| state.live().iter()).collect()
    }

    /// The spans that can be read from the live blocks of a store.
    pub(super) async fn stored(&self, store: &Arc<dyn ObjectStore>) -> Spans {
        let mut spans = Spans::new();
        for block in self.live_blocks(store).await {
            spans.extend(self.spans_in(store, &block.path()).await);
        }
        spans
    }

    /// Fails the run if the counts of a store disagree with its blocks.
    pub(super) async fn check_counts(&self, name: &str, store: &Arc<dyn ObjectStore>) {
        let topic = self.topics.spans.clone();
        let random = Arc::new(Random::seeded(0));
        let bucket = Bucket { store: Arc::clone(store), topic, clock: self.shared_clock(), random };

        match Box::pin(self.counts.run(&bucket)).await {
            Ok(0) => {}
            Ok(_) => self.count("counts were compared with blocks"),
            Err(wrong) => self.fail(format_args!("{name}: {wrong}")),
        }
    }

    /// The number of rows in the readable live blocks of a store that repeat a span.
    pub(super) async fn duplicates(&self, store: &Arc<dyn ObjectStore>) -> u64 {
        let mut rows = 0;
        for block in self.live_blocks(store).await {
            if !self.spans_in(store, &block.path()).await.is_empty() {
                rows += block.rows;
            }
        }
        rows.saturating_sub(self.stored(store).await.len() as u64)
    }

    /// The spans of a block; none if its file is missing or damaged.
    pub(super) async fn spans_in(&self, store: &Arc<dyn ObjectStore>, path: &Path) -> Spans {
        let Ok(file) = store.get(path).await else { return Spans::new() };
        let content = file.bytes().await.expect("memory answers");
        if let Some((_, spans)) = self.decoded.lock().get(path).filter(|(known, _)| *known == content) {
            return spans.clone();
        }

        let spans = Box::pin(decode(store, path, content.len() as u64)).await.unwrap_or_default();
        self.decoded.lock().insert(path.clone(), (content, spans.clone()));
        spans
    }

    pub(super) fn note(&self, line: fmt::Arguments<'_>) {
        self.journal.note(line);
    }

    /// Writes the last entries of a store's ledger into the journal.
    pub(super) async fn note_ledger(&self, store: &Arc<dyn ObjectStore>) {
        let bucket = self.bucket(Arc::clone(store));
        for state in bucket.states(None).await.unwrap_or_default() {
            let chain = bucket.chain(state.partition());
            for sequence in state.sequence().saturating_sub(NOTED_ENTRIES) + 1..=state.sequence() {
                let entry = chain.entry(sequence).await.expect("memory answers");
                self.note(format_args!(
                    "{}",
                    serde_json::to_string(&entry).expect("it has only plain values")
                ));
            }
        }
    }

    pub(super) fn count(&self, event: &str) {
        *self.events.lock().entry(event.to_owned()).or_default() += 1;
    }

    pub(super) fn events(&self) -> BTreeMap<String, u64> {
        self.events.lock().clone()
    }

    /// Fails the run with a message and the journal.
    pub(super) fn fail(&self, what: fmt::Arguments<'_>) -> ! {
        panic!("SEED={}: {what}\n{}", self.seed, self.journal.text());
    }
}

pub(super) fn tenant_of(span: u64) -> TenantId {
    tenant(TENANTS[(span / TENANT_RUN) as usize % TENANTS.len()])
}

pub(super) fn tenant(name: &str) -> TenantId {
    name.parse().expect("the name is valid")
}

pub(super) fn trace_of(span: u64) -> TraceId {
    TraceId::from_bytes(u128::from(span).to_be_bytes())
}

async fn decode(store: &Arc<dyn ObjectStore>, path: &Path, bytes: u64) -> Result<Spans, BlockError> {
    let reader =
        BlockReader::new(Arc::clone(store), ReaderConfig::default(), vivace_block::Metrics::default());
    let scan = reader.open(path, bytes).await?;

    let mut spans = Spans::new();
    for group in 0..scan.row_groups() {
        // Damage may be in any column.
        scan.all_columns(group, 0..scan.rows(group)).await?;
        spans.extend(scan.runs(group).await?.ids().iter().map(|id| u128::from_be_bytes(*id) as u64));
    }
    Ok(spans)
}
