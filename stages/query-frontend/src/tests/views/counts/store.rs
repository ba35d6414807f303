//! Plays ingesters and compactors for two query-frontends on one bucket, of which only one uses counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_ledger::{EntryBody, Proposal};
use vivace_model::block::BlockDescription;
use vivace_model::{ManualClock, Offset, OffsetRange, Sharding, partition_of};
use vivace_proto::otlp::trace::Status as SpanStatus;
use vivace_testkit::of_resource;

use super::*;

pub(super) const MINUTE: u64 = 60 * S;
/// Half an hour before a midnight.
pub(super) const FIRST: u64 = NOW.0 / (1440 * MINUTE) * 1440 * MINUTE - 30 * MINUTE;

pub(super) struct Store {
    pub(super) counting: Caller,
    pub(super) scanning: Caller,
    /// That of the counting query-frontend.
    clock: Arc<ManualClock>,
    partitions: BTreeMap<Partition, Contents>,
}

/// The spans of a partition, each with its resource.
#[derive(Default)]
struct Contents {
    /// Without duplicates.
    stored: Vec<ResourceSpans>,
    /// One for each record.
    recent: Vec<ResourceSpans>,
}

/// A trace begins every 29 seconds: `web` calls `cart`, which calls Redis. A failure begins at any depth, or nowhere.
pub(super) fn trace(number: u64) -> Vec<ResourceSpans> {
    let hops = [
        ("web", "front", 2, vec![]),
        ("web", "front", 3, vec![attribute("server.address", "cart")]),
        ("cart", "back", 2, vec![]),
        ("cart", "back", 3, vec![attribute("db.system", "redis")]),
    ];

    let mut spans = Vec::new();
    for (id, (service, team, kind, attributes)) in (1..).zip(hops) {
        let start = FIRST + number * 29 * S + id * S;
        let span = Span {
            trace_id: u128::from(number + 1).to_be_bytes().to_vec(),
            name: word(number % 3),
            start_time_unix_nano: start,
            end_time_unix_nano: start + (9 - 2 * id) * S + number * 37 % 101 * 10_000_000,
            status: (id <= number % 5).then(|| SpanStatus { code: 2, message: "timeout".into() }),
            ..span(id, id - 1, kind, attributes)
        };
        let pod = attribute("k8s.pod.name", format!("{service}-{}", number % 2));
        spans.push(of_resource(
            vec![attribute("service.name", service), attribute("team", team), pod],
            vec![span],
        ));
    }
    spans
}

/// A fixture whose querier reads the log at once.
pub(super) async fn fixture(options: Options) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    Box::pin(Fixture::new(Options { querier, ..options })).await
}

impl Store {
    pub(super) async fn with_counted_traces(numbers: Range<u64>) -> Self {
        let config = Config { shared_tail_spans_min: 0, ..Config::default() };
        let clock = Arc::new(ManualClock::new(NOW));
        let counting =
            fixture(Options { config, clock: Some(Arc::clone(&clock) as _), ..Options::default() }).await;
        let config = Config { digests_enabled: false, ..Config::default() };
        let scanning =
            fixture(Options { config, store: Some(Arc::clone(&counting.store)), ..Options::default() }).await;

        let [counting, scanning] = [counting, scanning].map(|fixture| Caller {
            fixture,
            range: FIRST..FIRST + 60 * MINUTE,
            mask: None,
        });
        let mut store = Self { counting, scanning, clock, partitions: BTreeMap::new() };
        store.send(numbers.flat_map(trace).collect()).await;
        store.settle().await;
        store
    }

    pub(super) fn ask_about(&mut self, range: Range<u64>, mask: Option<&'static str>) {
        for caller in [&mut self.counting, &mut self.scanning] {
            caller.range = range.clone();
            caller.mask = mask;
        }
    }

    /// Returns how many spans were scanned in spite of counts.
    pub(super) async fn assert_same(&self, path: &str, context: &str) -> u64 {
        let inspected = &self.counting.fixture.metrics.spans_inspected;
        let before = inspected.get();

        let counted = without_examples(self.counting.get(path).await);
        let scanned = without_examples(self.scanning.get(path).await);
        assert!(counted == scanned, "{context}, mask {:?}: {path}\n{counted}\n{scanned}", self.counting.mask);
        inspected.get() - before
    }

    /// Appends spans to the log.
    pub(super) async fn send(&mut self, spans: Vec<ResourceSpans>) {
        for span in spans {
            let id: [u8; 16] = span.scope_spans[0].spans[0].trace_id.as_slice().try_into().unwrap();
            let partition = partition_of(&id, PARTITIONS);
            for caller in [&self.counting, &self.scanning] {
                caller.fixture.append(partition, &[TracesData { resource_spans: vec![span.clone()] }]).await;
            }
            self.partitions.entry(partition).or_default().recent.push(span);
        }
    }

    /// Makes a block of the recent data.
    pub(super) async fn seal(&mut self, partition: Partition) {
        let contents = self.partitions.entry(partition).or_default();
        let block = TracesData { resource_spans: std::mem::take(&mut contents.recent) };
        if block.resource_spans.is_empty() {
            return;
        }

        self.counting.fixture.ingest(partition, block.resource_spans.len() as u64, &block).await;
        for span in block.resource_spans {
            if !contents.stored.contains(&span) {
                contents.stored.push(span);
            }
        }
    }

    /// Stores and counts all spans.
    pub(super) async fn settle(&mut self) {
        for partition in 0..PARTITIONS {
            self.seal(Partition(partition)).await;
        }
        self.counting.fixture.count_spans().await;
        self.catch_up().await;
    }

    pub(super) async fn catch_up(&self) {
        self.clock.advance(vivace_query::Caller::AGE_MAX);
        expire_catalogs().await;
        self.counting.fixture.refresh().await;
        self.scanning.fixture.refresh().await;
    }

    pub(super) async fn merge(&mut self, partition: Partition) {
        self.rewrite(partition, 0).await;
    }

    /// Removes the four oldest spans.
    pub(super) async fn redact(&mut self, partition: Partition) {
        self.rewrite(partition, 4).await;
    }

    /// Stores and counts some spans again, and lets a merge drop them.
    pub(super) async fn resend_and_merge(&mut self, partition: Partition) {
        let again = self.partitions.entry(partition).or_default().stored.iter().step_by(5).cloned().collect();
        self.send(again).await;
        self.seal(partition).await;
        self.counting.fixture.add_counts().await;
        self.merge(partition).await;
    }

    /// Replaces all blocks of a partition by one that lacks their duplicates, and the first `removed` spans.
    async fn rewrite(&mut self, partition: Partition, removed: u64) {
        self.seal(partition).await;
        let stored = &mut self.partitions.entry(partition).or_default().stored;
        stored.drain(..removed as usize);

        let fixture = &self.counting.fixture;
        let chain = fixture.chain(partition);
        let state = chain.load().await.unwrap();
        let description = BlockDescription {
            tenant: TenantId::default(),
            partition,
            sharding: Sharding::all(PARTITIONS),
            offsets: OffsetRange::new(Offset(0), state.end()),
            level: 1,
            created: NOW,
        };
        let output = fixture.store_block(description, &TracesData { resource_spans: stored.clone() }).await;

        let replaced = state.live().to_vec();
        let duplicates = replaced.iter().map(|block| block.rows).sum::<u64>() - output.rows - removed;
        let inputs = replaced.iter().map(|block| block.id).collect();
        let outputs = vec![output];
        let body = match removed {
            0 => EntryBody::Compacted { inputs, outputs, duplicates, expired: 0 },
            _ => EntryBody::Redacted { inputs, outputs, removed, duplicates, reason: "a test".into() },
        };
        chain.append(&state, &Proposal::new(body, u128::from(state.sequence()).to_be_bytes())).await.unwrap();

        for block in replaced {
            fixture.store.delete(&block.path()).await.unwrap();
        }
    }
}
