//! Spans, blocks and jobs for the tests of searches.

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use prost::Message;
use vivace_block::{with_version, write_block};
use vivace_job::{FullTraceScan, Job, Sources, Task, TraceSeeds};
use vivace_model::block::BlockDescription;
use vivace_model::scan::Projection;
use vivace_model::schema::{AttributeScope, fixed_fields};
use vivace_model::{Offset, OffsetRange, Sharding, TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    BlockRef, FoundTraces, RecentColumnsPart, RecentSource, ScanBlock, Search, SearchJobMetrics, SeriesKind,
    TracesKind,
};
use vivace_proto::otlp::trace::{ResourceSpans, Span, Status, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, SealedBlock, decode_batches, encode_batch};
use vivace_testkit::{attribute, of_service};

use super::fixture::{Fixture, PARTITION};

/// Spans start N seconds after this time.
pub(super) const START: u64 = 1_780_000_000_000_000_000;
pub(super) const SECOND: u64 = 1_000_000_000;

/// A span to store.
#[derive(Clone, Debug)]
pub(super) struct TestSpan {
    pub(super) trace: u8,
    /// For more than 255 traces: it changes the second half of the id.
    pub(super) series: u8,
    pub(super) id: u8,
    pub(super) parent: u8,
    /// Seconds.
    pub(super) start: u64,
    pub(super) name: &'static str,
    pub(super) service: &'static str,
    pub(super) number: i64,
}

pub(super) fn test_span(trace: u8, id: u8, parent: u8, start: u64, name: &'static str) -> TestSpan {
    TestSpan { trace, series: 0, id, parent, start, name, service: "shop", number: i64::from(id) }
}

/// The spans as a record. Each takes as many milliseconds as its id says, and every fifth id has failed.
pub(super) fn encoded(spans: &[TestSpan]) -> Bytes {
    TracesData { resource_spans: spans.iter().map(to_otlp).collect() }.encode_to_vec().into()
}

fn to_otlp(span: &TestSpan) -> ResourceSpans {
    const STATUS_UNSET: i32 = 0;
    const STATUS_ERROR: i32 = 2;

    let start = START + span.start * SECOND;
    let code = if span.id.is_multiple_of(5) { STATUS_ERROR } else { STATUS_UNSET };
    let otlp = Span {
        trace_id: [[span.trace; 8], [span.trace ^ span.series; 8]].concat(),
        span_id: vec![span.id; 8],
        parent_span_id: if span.parent == 0 { Vec::new() } else { vec![span.parent; 8] },
        name: span.name.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + u64::from(span.id) * 1_000_000,
        attributes: vec![attribute("number", span.number)],
        status: Some(Status { code, ..Status::default() }),
        ..Span::default()
    };

    of_service(span.service, vec![otlp])
}

fn open(spans: &[TestSpan], config: &BlockConfig) -> OpenBlock {
    let mut open = OpenBlock::new(TenantId::default(), config);
    assert_eq!(open.append(&encoded(spans), &mut DuplicateFilter::new(1)).spans, spans.len());
    open
}

/// Stores a block of these spans, with `rows` rows in each row group.
pub(super) async fn store(fixture: &Fixture, path: &str, spans: &[TestSpan], rows: usize) -> ScanBlock {
    let config = BlockConfig { row_group_rows_max: rows, ..BlockConfig::default() };
    store_as(fixture, path, spans, &config).await
}

pub(super) async fn store_as(
    fixture: &Fixture,
    path: &str,
    spans: &[TestSpan],
    config: &BlockConfig,
) -> ScanBlock {
    let file = file(&open(spans, config).seal(), config);
    put(fixture, path, file, spans.len()).await
}

/// Stores a block of version 2: all its spans are sorted by trace id, and cut into row groups of `rows` rows.
pub(super) async fn store_by_id(fixture: &Fixture, path: &str, spans: &[TestSpan], rows: usize) -> ScanBlock {
    let config = BlockConfig::default();
    let sealed = open(spans, &config).seal();
    let all = sealed.batches().remove(0);
    let starts = (0..spans.len()).step_by(rows);
    let sealed = sealed.with_batches(starts.map(|start| all.slice(start, rows.min(spans.len() - start))));
    put(fixture, path, with_version(&file(&sealed, &config), 2), spans.len()).await
}

fn file(sealed: &SealedBlock, config: &BlockConfig) -> Vec<u8> {
    let description = BlockDescription {
        tenant: TenantId::default(),
        partition: PARTITION,
        sharding: Sharding::all(4),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        created: UnixNanos(1),
    };
    write_block(sealed, &description, config).unwrap().to_vec()
}

async fn put(fixture: &Fixture, path: &str, file: Vec<u8>, rows: usize) -> ScanBlock {
    let bytes = file.len() as u64;
    fixture.store.put(&Path::from(path), PutPayload::from(file)).await.unwrap();

    let block = BlockRef { path: path.into(), bytes, rows: rows as u64 };
    ScanBlock { block: Some(block), row_groups: Vec::new() }
}

/// All columns of these spans, as an ingester sends them.
pub(super) fn columns(spans: &[TestSpan], through: u64) -> Vec<RecentColumnsPart> {
    columns_in_parts(spans, through, 4096)
}

pub(super) fn columns_in_parts(
    spans: &[TestSpan],
    through: u64,
    part_bytes: usize,
) -> Vec<RecentColumnsPart> {
    let fixed = fixed_fields();
    let names = ["trace_id", "span_id", "parent_span_id", "start_time", "duration_nanos", "name", "kind"];
    let more = ["status_code", "status_message", "nested_set_left", "nested_set_right", "nested_set_parent"];
    let roots = ["root_service_name", "root_span_name", "events", "links"];
    let all: Vec<&'static str> = names.into_iter().chain(more).chain(roots).collect();
    assert!(all.iter().all(|name| fixed.iter().any(|field| field.name() == name)));

    let projection = Projection {
        fixed: all.into_iter().collect(),
        scopes: AttributeScope::ALL.into(),
        ..Projection::default()
    };

    let batch = open(spans, &BlockConfig::default()).scan(&projection, None).unwrap();
    let streams: Vec<_> = encode_batch(&batch, part_bytes).unwrap().map(Result::unwrap).collect();
    assert!(streams.iter().all(|stream| !decode_batches(stream.clone()).unwrap().is_empty()));
    streams
        .into_iter()
        .map(|arrow| RecentColumnsPart { arrow, through_offset: through, ..RecentColumnsPart::default() })
        .collect()
}

pub(super) fn search(query: &str, kind: Kind) -> Search {
    let end = START + 1_000_000 * SECOND;
    Search { tenant: "single-tenant".into(), query: query.into(), start: START, end, kind: Some(kind) }
}

pub(super) fn traces(query: &str, limit: u32) -> Search {
    search(query, Kind::Traces(TracesKind { limit, spans_max: 3 }))
}

pub(super) fn series(query: &str) -> Search {
    let kind = SeriesKind {
        step: 1_000_000 * SECOND,
        grid_start: START - SECOND,
        intervals: 2,
        ..SeriesKind::default()
    };
    search(query, Kind::Series(kind))
}

pub(super) fn job(search: &Search, blocks: &[ScanBlock]) -> Job {
    Job {
        search: search.clone(),
        task: Task::Spans(Sources { blocks: blocks.to_vec(), ..Sources::default() }),
    }
}

/// What a job that was made by [`job`] reads.
pub(super) fn sources(job: &mut Job) -> &mut Sources {
    let Task::Spans(sources) = &mut job.task else { panic!("the job is no scan of spans") };
    sources
}

pub(super) fn with_recent(mut job: Job) -> Job {
    let recent = RecentSource { partition: PARTITION.0, from_offset: 0, log_only: false, incarnation: None };
    sources(&mut job).recent = Some(recent);
    job
}

/// Turns a job into a scan of all its full traces, and returns that scan.
pub(super) fn full_traces(job: &mut Job) -> &mut FullTraceScan {
    if let Task::Spans(sources) = &mut job.task {
        job.task = Task::FullTraces(FullTraceScan {
            sources: std::mem::take(sources),
            near: None,
            out_of_range: None,
            seeds: TraceSeeds::All,
            is_gap: false,
            may_split: false,
        });
    }

    let Task::FullTraces(scan) = &mut job.task else { panic!("the job is no scan") };
    scan
}

/// The result of a job, its metrics, and the offset below which it is complete.
pub(super) async fn run(fixture: &Fixture, job: Job) -> (Found, SearchJobMetrics, u64) {
    let mut parts = fixture.search(job).await.unwrap();
    assert_eq!(parts.len(), 1, "these answers are small");
    let part = parts.remove(0);
    (part.found.unwrap(), part.metrics.unwrap(), part.through_offset)
}

pub(super) async fn found(fixture: &Fixture, job: Job) -> FoundTraces {
    match run(fixture, job).await.0 {
        Found::Traces(traces) => traces,
        other => panic!("{other:?}"),
    }
}

pub(super) fn ids(found: &FoundTraces) -> Vec<u8> {
    found.traces.iter().map(|trace| trace.trace_id[0]).collect()
}

/// Counts of a count_over_time() without labels.
pub(super) async fn counted(fixture: &Fixture, job: Job) -> u64 {
    match run(fixture, job).await.0 {
        Found::Series(series) => series.series.iter().flat_map(|series| &series.counts).sum(),
        other => panic!("{other:?}"),
    }
}
