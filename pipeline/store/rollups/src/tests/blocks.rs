//! Counting blocks: which spans count, and how far the rest of their traces is looked for.

use std::collections::BTreeSet;

use prost::Message;
use vivace_block::write_block;
use vivace_digest::DigestFolder;
use vivace_ledger::BlockMeta;
use vivace_model::block::BlockDescription;
use vivace_model::{BlockId, Offset, OffsetRange, Sharding, TenantId, UnixNanos};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
use vivace_testkit::of_service;

use super::*;
use crate::blocks::{CONTEXT, Distant, Part, PartitionSpans, Report};
use crate::{PartialRoles, Window};

const CALLED: &str = "parent.resource.service.name = \"shop\"";
const ANSWERED: &str = "span:callee = \"stock\"";

struct TestPartition {
    store: Arc<dyn ObjectStore>,
    blocks: Vec<Arc<BlockMeta>>,
    memory_bytes: usize,
}

/// Span 1 is the root of its trace, and calls the others.
fn span(trace: u64, id: u64, start: u64) -> Span {
    Span {
        trace_id: u128::from(trace).to_be_bytes().into(),
        span_id: id.to_be_bytes().into(),
        parent_span_id: if id == 1 { Vec::new() } else { 1_u64.to_be_bytes().into() },
        name: "reserve".into(),
        kind: if id == 1 { CLIENT } else { SERVER },
        start_time_unix_nano: start,
        end_time_unix_nano: start + SECOND,
        ..Span::default()
    }
}

fn window_at(time: u64) -> BTreeSet<Window> {
    [Window::of(UnixNanos(time))].into()
}

async fn matching(counts: &MemoryRollups, filter: &str) -> u64 {
    let search = series(&format!("{{ {filter} }} | count_over_time()"), &(BEGIN..BEGIN + DAY), DAY);
    totals([read(&search, counts.inputs(&Times::all())).await]).values().sum()
}

/// What an answer for these times says after a merge that has kept others.
async fn partial_roles(counts: &MemoryRollups, kept: Range<u64>, asked: Range<u64>) -> PartialRoles {
    let file = TestFile::of(merge(counts.inputs(&kept.into()))).await;
    let mut reading = reading(&series("{ } | rate()", &asked, HOUR), Vec::new(), vec![file.input()]);
    reading.next_run().await.unwrap();
    reading.partial_roles()
}

impl TestPartition {
    /// A block of the service `shop`, and one of `stock`.
    async fn new(of_shop: Vec<Span>, of_stock: Vec<Span>) -> Self {
        let mut partition =
            Self { store: Arc::new(InMemory::new()), blocks: Vec::new(), memory_bytes: MEMORY_BYTES };
        partition.add_block("shop", of_shop).await;
        partition.add_block("stock", of_stock).await;
        partition
    }

    async fn add_block(&mut self, service: &str, spans: Vec<Span>) {
        let config = BlockConfig::default();
        let mut open = OpenBlock::new(TenantId::default(), &config);
        let traces = TracesData { resource_spans: vec![of_service(service, spans)] };
        let appended = open.append(&traces.encode_to_vec(), &mut DuplicateFilter::new(1));
        assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
        let sealed = open.seal();

        let offset = self.blocks.len() as u64;
        let description = BlockDescription {
            tenant: TenantId::default(),
            partition: Partition(0),
            sharding: Sharding::all(1),
            offsets: OffsetRange::new(Offset(offset), Offset(offset + 1)),
            level: 0,
            created: UnixNanos(BEGIN),
        };
        let file = write_block(&sealed, &description, &config).unwrap();
        let id = BlockId::new(UnixNanos::from_secs(offset), [0; 10]);
        let block = BlockMeta::new(id, 0, description, sealed.stats, file.len() as u64);
        self.store.put(&block.path(), file.into()).await.unwrap();
        self.blocks.push(Arc::new(block));
    }

    fn part(&self, block: usize, counted: Times) -> Part {
        Part { block: Arc::clone(&self.blocks[block]), counted, is_new: false }
    }

    async fn count(&self, spans: PartitionSpans<'_>) -> (MemoryRollups, Report) {
        let counter = RollupCounter::new(&attributes(), self.memory_bytes);
        let (counter, report) =
            counter.add_partition(&reader(&self.store), Partition(0), spans).await.unwrap();
        (counter.finish().await.unwrap().lasting, report)
    }

    async fn recount(&self, start: u64) -> (MemoryRollups, Report) {
        let end = start + 5 * MINUTE;
        let folder = DigestFolder::new(&self.store, "spans", Partition(0), &TenantId::default());
        let catalog = vivace_digest::DigestCatalog::default();
        let spans = PartitionSpans {
            parts: (0..self.blocks.len()).map(|block| self.part(block, (start..end).into())).collect(),
            context: (start - CONTEXT..end + CONTEXT).into(),
            distant: Some(Distant { blocks: &self.blocks, folder: &folder, catalog: &catalog }),
            ..PartitionSpans::default()
        };
        self.count(spans).await
    }
}

#[tokio::test]
async fn a_new_span_finds_its_counted_parent_and_a_stored_copy_counts_too() {
    let new_spans =
        vec![span(1, 1, BEGIN), span(1, 2, BEGIN), span(2, 2, BEGIN + HOUR), span(3, 1, HOURS.end)];
    let partition = TestPartition::new(vec![span(1, 1, BEGIN)], new_spans).await;

    let parts =
        vec![partition.part(0, Times::default()), Part { is_new: true, ..partition.part(1, HOURS.into()) }];
    let (counts, report) =
        partition.count(PartitionSpans { parts, context: HOURS.into(), ..PartitionSpans::default() }).await;

    assert_eq!(report.spans, 3);
    assert_eq!((matching(&counts, "").await, matching(&counts, CALLED).await), (3, 1));
    assert_eq!(report.joined, window_at(BEGIN));
    assert_eq!(report.orphans, window_at(BEGIN + HOUR));
}

#[tokio::test]
async fn a_recount_finds_distant_parents_and_the_children_of_long_spans() {
    let long_call = Span { end_time_unix_nano: HOURS.end, ..span(1, 1, BEGIN) };
    let children = (1..=3).map(|trace| span(trace, 2, BEGIN + HOUR)).collect();
    let partition = TestPartition::new(vec![long_call, span(2, 1, BEGIN - 20 * HOUR)], children).await;

    let (counts, report) = partition.recount(BEGIN + HOUR).await;
    assert_eq!((report.spans, matching(&counts, CALLED).await), (3, 2));
    assert_eq!(report.parents, window_at(BEGIN));
    assert_eq!(report.orphans, window_at(BEGIN + HOUR));

    let (counts, report) = partition.recount(BEGIN).await;
    assert_eq!((report.spans, matching(&counts, ANSWERED).await), (1, 1));
}

#[tokio::test]
async fn all_of_a_backlog_is_joined_if_a_sample_has_distant_parents() {
    let spans = |id: u64, start: u64| (1..=1500).map(|trace| span(trace, id, start)).collect();
    let partition = TestPartition::new(spans(1, BEGIN), spans(2, BEGIN + HOUR)).await;

    let (counts, report) = partition.recount(BEGIN + HOUR).await;
    assert_eq!(matching(&counts, CALLED).await, 1500);
    assert!(report.orphans.is_empty());
    assert_eq!(partial_roles(&counts, HOURS, HOURS).await, PartialRoles::default());
}

#[tokio::test]
async fn a_file_says_in_which_times_parents_were_not_looked_up() {
    let orphans = (1..=1500).map(|trace| span(trace, 2, BEGIN + HOUR)).collect();
    let partition = TestPartition::new(vec![span(2000, 1, BEGIN)], orphans).await;
    let (counts, _) = partition.recount(BEGIN + HOUR).await;

    let partial = partial_roles(&counts, HOURS, HOURS).await;
    assert!(partial.skipped_parents.contains(BEGIN + HOUR) && partial.fragmented.is_empty(), "{partial:?}");
    assert_eq!(partial_roles(&counts, HOURS, BEGIN..BEGIN + HOUR).await, PartialRoles::default());
    assert_eq!(partial_roles(&counts, BEGIN..BEGIN + HOUR, HOURS).await, PartialRoles::default());
}

#[tokio::test]
async fn split_traces_take_several_passes_and_one_that_exceeds_the_memory_keeps_its_total() {
    let mut children: Vec<Span> = (2..=1201).map(|trace| span(trace, 2, BEGIN)).collect();
    children.extend((2..2002).map(|id| span(1, id, BEGIN)));
    let mut partition =
        TestPartition::new((1..=1201).map(|trace| span(trace, 1, BEGIN)).collect(), children).await;

    for (memory_bytes, joined) in [(MEMORY_BYTES, 3200), (1 << 20, 1200)] {
        partition.memory_bytes = memory_bytes;
        let (counts, report) = partition.recount(BEGIN).await;
        assert_eq!((matching(&counts, "").await, matching(&counts, CALLED).await), (4401, joined));
        assert_eq!(partial_roles(&counts, HOURS, HOURS).await.fragmented.contains(BEGIN), joined < 3200);
        assert!(report.orphans.is_empty());
    }
}
