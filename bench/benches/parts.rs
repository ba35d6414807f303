//! CPU time of the parts, per million spans: walk, column build, sort, file, lookup by id, metrics.
//! One iteration handles a whole block, so that first-touch memory and growing tables are counted as in production.
#![allow(missing_docs, reason = "criterion's macros make undocumented functions")]

use std::hint::black_box;
use std::sync::Arc;
use std::time::Duration;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use object_store::ObjectStoreExt;
use object_store::memory::InMemory;
use object_store::path::Path;
use vivace_allocator as _;
use vivace_bench::Payload;
use vivace_block::{BlockReader, Metrics, ReaderConfig, write_block};
use vivace_log::{Log, MemoryLog, NewRecord, Retention, SharedLog, TopicSpec, TopicsConfig};
use vivace_model::block::{BlockLayout, Description};
use vivace_model::{
    Limits, Offset, OffsetRange, Partition, Sharding, TenantId, TenantShard, TraceId, UnixNanos,
};
use vivace_otlp::{RecordLimits, split};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};

const SPANS: usize = 120_000;
const START: u64 = 1_779_494_400_000_000_000;

fn open_block(payload: &Payload) -> OpenBlock {
    let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
    let mut seen = DuplicateFilter::new(1);
    for request in &payload.requests {
        let appended = block.append(request, &mut seen);
        assert!(appended.rejected.is_empty() && appended.duplicates == 0, "{appended:?}");
    }
    block
}

fn description() -> Description {
    Description {
        tenant: TenantId::default(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        created: UnixNanos(START),
    }
}

fn parts(criterion: &mut Criterion) {
    let payload = Payload::build(1, START, SPANS);
    let mut group = criterion.benchmark_group("spans");
    group.throughput(Throughput::Elements(payload.spans as u64)).sample_size(10);
    group.bench_function("walk into 4 partitions", |bencher| {
        bencher.iter(|| {
            for request in &payload.requests {
                let limits = RecordLimits { record_bytes_max: 1 << 20, output_bytes_max: 64 << 20 };
                black_box(split(request.clone(), TenantShard::all(4), limits).expect("the payload is valid"));
            }
        });
    });
    group.bench_function("columns", |bencher| {
        bencher.iter_with_large_drop(|| open_block(&payload));
    });
    group.bench_function("sort and seal", |bencher| {
        bencher.iter_batched(
            || open_block(&payload),
            |block| block.seal(BlockLayout::ByTime),
            BatchSize::PerIteration,
        );
    });
    let sealed = open_block(&payload).seal(BlockLayout::ByTime);
    let config = BlockConfig::default();
    group.bench_function("write", |bencher| {
        bencher
            .iter(|| write_block(&sealed, &description(), &config).expect("a sealed block can be written"));
    });
    group.finish();
    let bytes = write_block(&sealed, &description(), &config).expect("a sealed block can be written");
    let stored = bytes.len() as f64 / sealed.stats.rows as f64;
    let memory = sealed.memory_bytes() as f64 / sealed.stats.rows as f64;
    let open = open_block(&payload).memory_bytes() as f64 / sealed.stats.rows as f64;
    eprintln!("bytes per span: {stored:.1} stored, {memory:.0} sealed in memory, {open:.0} open in memory");
}

fn lookup(criterion: &mut Criterion) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let payload = Payload::build(1, START, SPANS);
    let sealed = open_block(&payload).seal(BlockLayout::ByTime);
    let bytes = write_block(&sealed, &description(), &BlockConfig::default()).expect("it can be written");
    let (store, path, size) = (Arc::new(InMemory::new()), Path::from("block.parquet"), bytes.len() as u64);
    runtime.block_on(store.put(&path, bytes.into())).expect("memory takes it");
    let reader = BlockReader::new(store, ReaderConfig::default(), Metrics::default());
    let ids: Vec<TraceId> = payload.trace_ids.iter().map(|id| TraceId::from_bytes(*id)).collect();
    let mut group = criterion.benchmark_group("trace by id");
    let mut next = ids.iter().cycle();
    group.bench_function("found, warm", |bencher| {
        bencher.to_async(&runtime).iter(|| {
            let (reader, path, id) = (&reader, &path, next.next().expect("the cycle has no end"));
            async move {
                let rows = reader.trace(path, size, id).await.expect("the block can be read");
                assert!(!rows.batches.is_empty());
            }
        });
    });
    let absent = TraceId::from_bytes([0xab; 16]);
    group.bench_function("absent, warm", |bencher| {
        bencher.to_async(&runtime).iter(|| async {
            black_box(reader.trace(&path, size, &absent).await.expect("the block can be read"));
        });
    });
    group.finish();
}

/// All that a metrics-generator does with spans of the log, but for sending the metrics.
fn metrics(criterion: &mut Criterion) {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime can be made");
    let payload = Payload::build(1, START, SPANS);
    let topics = TopicsConfig { partitions: 1, ..TopicsConfig::default() };
    let log = MemoryLog::new(1);
    let retention = Retention::Time(Duration::from_secs(3600));
    let spec = TopicSpec { name: topics.spans.clone(), partitions: 1, replication: 1, retention };
    let record = |value: &bytes::Bytes| NewRecord {
        partition: Partition(0),
        key: None,
        headers: Vec::new(),
        value: value.clone(),
    };
    let records: Vec<NewRecord> = payload.requests.iter().map(record).collect();
    runtime.block_on(log.ensure_topic(&spec)).expect("memory takes it");
    runtime.block_on(log.append(&topics.spans, records)).expect("memory takes it");
    let log: SharedLog = log;
    let mut group = criterion.benchmark_group("metrics");
    group.throughput(Throughput::Elements(payload.spans as u64)).sample_size(10);
    group.bench_function("count and write", |bencher| {
        bencher.to_async(&runtime).iter(async || {
            let limits = Arc::new(Limits::default());
            let now = UnixNanos::from_secs(1_780_000_000);
            let lines =
                vivace_metrics_generator::dry_run(&log, &topics, limits, now, Duration::from_secs(60));
            assert!(lines.await.expect("memory can be read").len() > 100);
        });
    });
    group.finish();
}

criterion_group!(benches, parts, lookup, metrics);
criterion_main!(benches);
