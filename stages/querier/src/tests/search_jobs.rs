use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use prost::Message;
use tonic::Code;
use vivace_block::write_block;
use vivace_memory::{Governor, Part};
use vivace_model::block::{BlockLayout, Description};
use vivace_model::scan::Projection;
use vivace_model::schema::{AttributeScope, fixed_fields};
use vivace_model::{ByteSize, Offset, OffsetRange, Sharding, TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    BlockRef, FoundTrace, FoundTraces, RecentColumnsPart, RecentSource, ScanBlock, Search, SearchJob,
    SearchJobMetrics, SeriesKind, SummariesKind, TagNamesKind, TagValuesKind, TracesKind,
};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, decode_batches, encode_batch};

use super::fixture::{FakeIngester, Fixture, PARTITION};
use crate::Config;

/// Spans start N seconds after this time.
pub(super) const START: u64 = 1_780_000_000_000_000_000;
pub(super) const SECOND: u64 = 1_000_000_000;

/// A span to store.
#[derive(Clone, Debug)]
pub(super) struct Made {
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

pub(super) fn made(trace: u8, id: u8, parent: u8, start: u64, name: &'static str) -> Made {
    Made { trace, series: 0, id, parent, start, name, service: "shop", number: i64::from(id) }
}

fn text(key: &str, value: Value) -> KeyValue {
    KeyValue { key: key.into(), value: Some(AnyValue { value: Some(value) }), key_strindex: 0 }
}

pub(super) fn encoded(spans: &[Made]) -> Bytes {
    let resource_spans = spans.iter().map(|made| {
        let start = START + made.start * SECOND;
        let span = Span {
            trace_id: [[made.trace; 8], [made.trace ^ made.series; 8]].concat(),
            span_id: vec![made.id; 8],
            parent_span_id: if made.parent == 0 { Vec::new() } else { vec![made.parent; 8] },
            name: made.name.into(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + u64::from(made.id) * 1_000_000,
            attributes: vec![text("number", Value::IntValue(made.number))],
            status: Some(Status { code: i32::from(made.id % 5 == 0) * 2, ..Status::default() }),
            ..Span::default()
        };
        let service = text("service.name", Value::StringValue(made.service.into()));
        ResourceSpans {
            resource: Some(Resource { attributes: vec![service], ..Resource::default() }),
            scope_spans: vec![ScopeSpans { spans: vec![span], ..ScopeSpans::default() }],
            ..ResourceSpans::default()
        }
    });
    TracesData { resource_spans: resource_spans.collect() }.encode_to_vec().into()
}

fn open(spans: &[Made], config: &BlockConfig) -> OpenBlock {
    let mut open = OpenBlock::new(TenantId::default(), config);
    assert_eq!(open.append(&encoded(spans), &mut DuplicateFilter::new(1)).spans, spans.len());
    open
}

/// Stores a block of these spans, with `rows` rows in each row group.
pub(super) async fn store(fixture: &Fixture, path: &str, spans: &[Made], rows: usize) -> ScanBlock {
    let config = BlockConfig { row_group_rows_max: rows, ..BlockConfig::default() };
    store_as(fixture, path, spans, &config, BlockLayout::ByTime).await
}

pub(super) async fn store_as(
    fixture: &Fixture,
    path: &str,
    spans: &[Made],
    config: &BlockConfig,
    layout: BlockLayout,
) -> ScanBlock {
    let description = Description {
        tenant: TenantId::default(),
        partition: PARTITION,
        sharding: Sharding::all(4),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 0,
        created: UnixNanos(1),
    };
    let file = write_block(&open(spans, config).seal(layout), &description, config).unwrap();
    let bytes = file.len() as u64;
    fixture.store.put(&Path::from(path), PutPayload::from(file)).await.unwrap();
    let block = BlockRef { path: path.into(), bytes, rows: spans.len() as u64 };
    ScanBlock { block: Some(block), row_groups: Vec::new() }
}

/// All columns of these spans, as an ingester sends them.
pub(super) fn columns(spans: &[Made], through: u64) -> Vec<RecentColumnsPart> {
    columns_in_parts(spans, through, 4096)
}

pub(super) fn columns_in_parts(spans: &[Made], through: u64, part_bytes: usize) -> Vec<RecentColumnsPart> {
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
    streams.into_iter().map(|arrow| RecentColumnsPart { arrow, through_offset: through, spans: 0 }).collect()
}

fn search(query: &str, kind: Kind) -> Search {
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

pub(super) fn job(search: &Search, blocks: &[ScanBlock]) -> SearchJob {
    SearchJob { search: Some(search.clone()), blocks: blocks.to_vec(), ..SearchJob::default() }
}

pub(super) fn with_recent(job: SearchJob) -> SearchJob {
    let recent = RecentSource { partition: PARTITION.0, from_offset: 0, log_only: false, incarnation: None };
    SearchJob { recent: Some(recent), ..job }
}

/// The result of a job, and its metrics.
pub(super) async fn run(fixture: &Fixture, job: SearchJob) -> (Found, SearchJobMetrics, u64) {
    let mut parts = fixture.search(job).await.unwrap();
    assert_eq!(parts.len(), 1, "these answers are small");
    let part = parts.remove(0);
    (part.found.unwrap(), part.metrics.unwrap(), part.through_offset)
}

pub(super) async fn found(fixture: &Fixture, job: SearchJob) -> FoundTraces {
    match run(fixture, job).await.0 {
        Found::Traces(traces) => traces,
        other => panic!("{other:?}"),
    }
}

pub(super) fn ids(found: &FoundTraces) -> Vec<u8> {
    found.traces.iter().map(|trace| trace.trace_id[0]).collect()
}

fn matched(trace: &FoundTrace) -> u32 {
    trace.spansets.iter().map(|spanset| spanset.matched).sum()
}

fn spans_of(trace: &FoundTrace) -> u32 {
    trace.summary.as_ref().unwrap().services.iter().map(|service| service.spans).sum()
}

/// Counts of a count_over_time() without labels.
pub(super) async fn counted(fixture: &Fixture, job: SearchJob) -> u64 {
    match run(fixture, job).await.0 {
        Found::Series(series) => series.series.iter().flat_map(|series| &series.counts).sum(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn the_newest_traces_come_first_with_summaries_of_the_full_trace() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    // Row groups of two rows: traces 1 and 3 are split.
    let older =
        [made(1, 1, 0, 10, "a"), made(1, 2, 1, 11, "b"), made(1, 3, 1, 12, "b"), made(2, 1, 0, 13, "c")];
    let newer =
        [made(3, 1, 0, 20, "b"), made(3, 2, 1, 21, "x"), made(3, 3, 1, 22, "y"), made(4, 1, 0, 23, "c")];
    let blocks = [store(&fixture, "newer", &newer, 2).await, store(&fixture, "older", &older, 2).await];
    let all = found(&fixture, job(&traces("{ name = `b` }", 10), &blocks)).await;
    assert_eq!(ids(&all), [3, 1]);
    let counts: Vec<_> = all.traces.iter().map(|trace| (matched(trace), spans_of(trace))).collect();
    assert_eq!(counts, [(1, 3), (2, 3)], "spans that do not match count, wherever they are");
    assert_eq!(all.traces[1].summary.as_ref().unwrap().start, START + 10 * SECOND);
    assert_eq!(all.traces[1].summary.as_ref().unwrap().root.as_ref().unwrap().name, "a");
    let one = found(&fixture, job(&traces("{ name = `b` }", 1), &blocks)).await;
    assert_eq!((ids(&one), one.more), (vec![3], true));
    let (_, metrics, _) = run(&fixture, job(&traces("{ name = `nowhere` }", 10), &blocks)).await;
    assert_eq!((metrics.blocks_inspected, metrics.blocks_skipped), (2, 2));
    assert_eq!((metrics.row_groups_inspected, metrics.row_groups_skipped), (0, 6));
    assert_eq!(metrics.spans_inspected, 0);
}

#[tokio::test]
async fn summaries_include_fragments_that_do_not_match_in_any_order_of_traces() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let matching: Vec<_> = (1..9).map(|trace| made(trace, 1, 0, 50 + u64::from(trace), "b")).collect();
    let others: Vec<_> = (0..24).map(|at| made(1 + at / 3, 2 + at % 3, 1, 40 + u64::from(at), "x")).collect();
    let blocks = [store(&fixture, "1", &matching, 100).await, store(&fixture, "2", &others, 100).await];
    let all = found(&fixture, job(&traces("{ name = `b` }", 10), &blocks)).await;
    let counts: Vec<_> = all.traces.iter().map(|trace| (trace.trace_id[0], spans_of(trace))).collect();
    assert_eq!(counts, [(8, 4), (7, 4), (6, 4), (5, 4), (4, 4), (3, 4), (2, 4), (1, 4)]);
    let trace_ids = [7, 2, 2, 5].map(|id| vec![id; 16]).into();
    let summaries_search =
        Search { start: 0, end: 0, ..search("", Kind::Summaries(SummariesKind { trace_ids })) };
    let summaries = found(&fixture, job(&summaries_search, &blocks)).await;
    assert_eq!(summaries.traces.iter().map(spans_of).collect::<Vec<_>>(), [4, 4, 4]);
}

#[tokio::test]
async fn blocks_older_than_the_newest_traces_are_not_read() {
    let fixture = Fixture::new(Config { search_job_pieces_max: 1, ..Config::default() }, &[]).await;
    let newer: Vec<_> = (1..9).map(|trace| made(trace, 1, 0, 100 + u64::from(trace), "a")).collect();
    let older: Vec<_> = (11..19).map(|trace| made(trace, 1, 0, u64::from(trace), "a")).collect();
    let mut blocks = vec![store(&fixture, "newer", &newer, 100).await];
    for number in 0..8 {
        blocks.push(store(&fixture, &format!("older {number}"), &older, 100).await);
    }
    let (found, metrics, _) = run(&fixture, job(&traces("{ }", 3), &blocks)).await;
    let Found::Traces(found) = found else { panic!("{found:?}") };
    assert_eq!(ids(&found), [8, 7, 6]);
    // Some are read ahead.
    assert!(metrics.row_groups_skipped >= 5, "{metrics:?}");
    assert!(found.more, "older blocks were skipped");
}

#[tokio::test]
async fn only_the_requested_row_groups_are_searched() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let spans: Vec<_> = (1..7).map(|trace| made(trace, 1, 0, 1, "a")).collect();
    let mut block = store(&fixture, "block", &spans, 2).await;
    block.row_groups = vec![2, 0];
    assert_eq!(
        counted(&fixture, job(&series("{ } | count_over_time()"), std::slice::from_ref(&block))).await,
        4
    );
    block.row_groups = vec![3];
    let status = fixture.search(job(&series("{ } | count_over_time()"), &[block])).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn each_span_counts_once_wherever_it_is() {
    let stored: Vec<_> = (1..20).map(|id| made(1, id, 0, u64::from(id), "a")).collect();
    let recent: Vec<_> = (20..25).map(|id| made(1, id, 0, u64::from(id), "a")).collect();
    let (answered, through) = (recent.clone(), 5);
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&answered, through)));
    let fixture = Fixture::new(
        Config { catch_up_wait: std::time::Duration::ZERO, ..Config::default() },
        &[("local", &ingester)],
    )
    .await;
    fixture.announce(Some("local")).await;
    fixture.append_values(recent.iter().map(|made| encoded(std::slice::from_ref(made)))).await;
    let tail: Vec<_> = (25..32).map(|id| made(1, id, 0, u64::from(id), "b")).collect();
    fixture.append_values(tail.iter().map(|made| encoded(std::slice::from_ref(made)))).await;
    let block = store(&fixture, "block", &stored, 4).await;
    let counting = series("{ } | count_over_time()");
    let everything = with_recent(job(&counting, std::slice::from_ref(&block)));
    assert_eq!(counted(&fixture, everything).await, 31);
    let (_, metrics, through) = run(&fixture, with_recent(job(&counting, &[]))).await;
    assert_eq!((through, metrics.spans_inspected), (12, 12));
    assert_eq!(
        counted(&fixture, with_recent(job(&series("{ name = `b` } | count_over_time()"), &[]))).await,
        7
    );
    // Without the owner.
    let mut log_only = with_recent(job(&counting, &[block]));
    log_only.recent.as_mut().unwrap().log_only = true;
    assert_eq!(counted(&fixture, log_only).await, 31);
}

#[tokio::test]
async fn values_of_an_attribute_are_found() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let block = store(&fixture, "block", &[made(1, 1, 0, 1, "a"), made(1, 2, 1, 2, "b")], 100).await;
    let kind = Kind::TagValues(TagValuesKind { tag: "name".into(), values_max: 10 });
    let (found, ..) = run(&fixture, job(&search("", kind), &[block])).await;
    let Found::Tags(tags) = found else { panic!("{found:?}") };
    assert_eq!(tags.values.len(), 2);
}

#[tokio::test]
async fn names_of_attributes_are_found_with_and_without_a_query() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let spans: Vec<_> = (1..10).map(|id| made(1, id, 0, u64::from(id), "a")).collect();
    let block = store(&fixture, "block", &spans, 4).await;
    let mut answers = Vec::new();
    for query in ["", "{ span.number > 3 }"] {
        let kind = Kind::TagNames(TagNamesKind { scope: String::new(), names_max: 10 });
        let (found, ..) = run(&fixture, job(&search(query, kind), std::slice::from_ref(&block))).await;
        let Found::Tags(tags) = found else { panic!("{found:?}") };
        let scopes = tags.scopes.into_iter().filter(|scope| !scope.tags.is_empty());
        answers.push(scopes.map(|scope| (scope.name, scope.tags)).collect::<Vec<_>>());
    }
    let expected = [
        ("resource".to_owned(), vec!["service.name".to_owned()]),
        ("span".to_owned(), vec!["number".to_owned()]),
    ];
    assert_eq!(answers, [expected.clone(), expected]);
}

#[tokio::test]
async fn summaries_of_given_traces_are_returned() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let first = [made(1, 1, 0, 1, "a"), made(2, 1, 0, 2, "b"), made(2, 2, 1, 3, "b"), made(3, 1, 0, 2, "c")];
    let second = [made(2, 3, 1, 9, "d"), made(4, 1, 0, 2, "b")];
    let blocks = [store(&fixture, "1", &first, 2).await, store(&fixture, "2", &second, 2).await];
    let trace_ids = vec![vec![2; 16], vec![3; 16], vec![9; 16]];
    let summaries_search =
        Search { start: 0, end: 0, ..search("", Kind::Summaries(SummariesKind { trace_ids })) };
    let found = found(&fixture, job(&summaries_search, &blocks)).await;
    let counts: Vec<_> = found.traces.iter().map(|trace| (trace.trace_id[0], spans_of(trace))).collect();
    assert_eq!(counts, [(3, 1), (2, 3)]);
}

#[tokio::test]
async fn errors_say_what_to_do() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let block = store(&fixture, "block", &[made(1, 1, 0, 1, "a")], 100).await;
    let code = async |job: SearchJob| fixture.search(job).await.unwrap_err().code();
    assert_eq!(code(job(&traces("{ name = ", 1), &[])).await, Code::InvalidArgument);
    assert_eq!(code(SearchJob::default()).await, Code::InvalidArgument);
    let search = traces("{ name = `a` }", 1);
    let of_newer_frontend = Search { kind: None, ..search.clone() };
    assert_eq!(code(job(&of_newer_frontend, &[])).await, Code::Unimplemented);
    let tenant = Search { tenant: "a/b".into(), ..search.clone() };
    assert_eq!(code(job(&tenant, &[])).await, Code::InvalidArgument);
    let mut gone = block.clone();
    gone.block.as_mut().unwrap().path = "gone".into();
    assert_eq!(code(job(&search, &[block.clone(), gone])).await, Code::FailedPrecondition);
    let rubbish = vec![0; usize::try_from(block.block.as_ref().unwrap().bytes).unwrap()];
    fixture.store.put(&Path::from("rubbish"), PutPayload::from(rubbish)).await.unwrap();
    let mut damaged = block;
    damaged.block.as_mut().unwrap().path = "rubbish".into();
    assert_eq!(code(job(&search, &[damaged])).await, Code::DataLoss);
}

#[tokio::test]
async fn too_much_recent_data_is_refused() {
    let config = Config { search_recent_bytes_max: ByteSize(2000), ..Config::default() };
    let fixture = Fixture::new(config, &[]).await;
    let spans: Vec<_> = (1..200).map(|id| made(1, id, 0, u64::from(id), "a")).collect();
    fixture.append_values([encoded(&spans)]).await;
    let status = fixture.search(with_recent(job(&traces("{ } >> { }", 5), &[]))).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange);
    assert!(status.message().contains("2000 bytes"), "{}", status.message());
    let names = Kind::TagNames(TagNamesKind { scope: String::new(), names_max: 100 });
    let (found, metrics, _) = run(&fixture, with_recent(job(&search("{ }", names), &[]))).await;
    assert!(matches!(found, Found::Tags(_)), "it needs one batch at a time: {found:?}");
    assert_eq!(metrics.spans_inspected, spans.len() as u64);
}

#[tokio::test]
async fn too_many_groups_end_a_job() {
    let config = Config { search_group_bytes_max: ByteSize(4096), ..Config::default() };
    let memory = Governor::unlimited();
    let fixture = Fixture::within(Arc::clone(&memory), config, &[]).await;
    let spans: Vec<_> = (1..200).map(|id| made(1, id, 0, u64::from(id), "a")).collect();
    let block = store(&fixture, "block", &spans, 1000).await;
    let by = |query: &str| job(&series(query), std::slice::from_ref(&block));
    assert_eq!(counted(&fixture, by("{ } | count_over_time() by(resource.service.name)")).await, 199);
    let status = fixture.search(by("{ } | count_over_time() by(span.number)")).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{}", status.message());
    assert!(status.message().contains("SEARCH_GROUP_BYTES_MAX"), "{}", status.message());
    assert!(memory.peak(Part::Groups) > 0);
    assert_eq!(memory.used(Part::Groups), 0);
}

#[tokio::test(start_paused = true)]
async fn recent_data_counts_by_its_memory() {
    let spans: Vec<Made> = (1..200).map(|id| made(id, 1, 0, 1, "a")).collect();
    let sent: usize = columns(&spans, 1).iter().map(|part| part.arrow.len()).sum();
    // All columns of a message share its buffer, which counts once, not thirty times. These messages are small, so the
    // descriptions of their arrays weigh as much.
    let config = Config { search_recent_bytes_max: ByteSize(10 * sent as u64), ..Config::default() };
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&spans, 1)));
    let fixture = Fixture::new(config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    let found = found(&fixture, with_recent(job(&traces("{ }", 100), &[]))).await;
    assert_eq!(found.traces.len(), 100);
}
