//! Spans and rollup files for the tests of tables, files and answers.

mod answers;
mod blocks;
mod files;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, DictionaryArray, FixedSizeBinaryArray, Int32Array, Int64Array, RecordBatch,
    TimestampNanosecondArray,
};
use arrow::datatypes::Int32Type;
use bytes::Bytes;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_block::BlockReader;
use vivace_model::Partition;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{self, AttributeScope};
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Search, SeriesKind};
use vivace_traceql_evaluation::{Grid, ScanPlan, Spans};
use vivace_traceql_results::{Collector, GroupLimit, PackedSketch};

use crate::counter::{CountedRows, MemoryRollups, RollupCounter};
use crate::merge::RollupMerge;
use crate::table::FileKind;
use crate::{FileMeta, Input, Metrics, Reading, RollupFile, Times};

const MEMORY_BYTES: usize = 64 << 20;
const SERVER: i32 = 2;
const CLIENT: i32 = 3;
/// The start of the day in which most spans start.
const BEGIN: u64 = 20_000 * DAY;
const HOURS: Range<u64> = BEGIN..BEGIN + 2 * HOUR;

/// The only span of its trace. Unless it is a server, it lacks its parent.
#[derive(Clone, Debug)]
struct TestSpan {
    start: u64,
    duration: i64,
    service: String,
    name: String,
    kind: i32,
    pod: String,
    route: Option<String>,
    status_code: Option<i64>,
    /// The route, if the resource has one.
    resource_route: Option<String>,
}

/// A number below `count` that seems random.
fn pick(number: u64, salt: u64, count: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(&number.to_le_bytes(), salt) % count
}

/// The spans with these numbers, which start `step` apart. Each of the services has as many operations.
fn traffic(numbers: Range<u64>, step: u64, services: u64, operations: u64) -> Vec<TestSpan> {
    let span = |number: u64| {
        let service = pick(number, 1, services);
        let operation = pick(number, 2, operations);
        TestSpan {
            start: BEGIN + number * step,
            duration: pick(number, 3, SECOND).cast_signed(),
            service: format!("service-{service}"),
            name: format!("GET /page{operation}"),
            kind: SERVER,
            pod: format!("pod-{service}-{}", pick(number, 4, 2)),
            route: (operation > 0).then(|| format!("/page{operation}")),
            status_code: (operation == 1).then_some(if pick(number, 5, 9) == 0 { 503 } else { 200 }),
            resource_route: None,
        }
    };
    numbers.map(span).collect()
}

fn batch(spans: &[TestSpan]) -> RecordBatch {
    let texts = |text_of: fn(&TestSpan) -> Option<&str>| -> ArrayRef {
        Arc::new(spans.iter().map(text_of).collect::<DictionaryArray<Int32Type>>())
    };
    let starts =
        TimestampNanosecondArray::from_iter_values(spans.iter().map(|span| span.start.cast_signed()));
    let status_codes: Int64Array = spans.iter().map(|span| span.status_code).collect();

    let durations = Int64Array::from_iter_values(spans.iter().map(|span| span.duration));
    let numbers = |number_of: fn(&TestSpan) -> i32| -> ArrayRef {
        Arc::new(Int32Array::from_iter_values(spans.iter().map(number_of)))
    };
    let ids = |id_of: fn(&TestSpan) -> Vec<u8>| -> ArrayRef {
        Arc::new(FixedSizeBinaryArray::try_from_iter(spans.iter().map(id_of)).unwrap())
    };

    let columns: Vec<(String, ArrayRef)> = vec![
        (schema::TRACE_ID.into(), ids(|span| u128::from(span.start).to_be_bytes().into())),
        (schema::SPAN_ID.into(), ids(|span| span.start.to_be_bytes().into())),
        (schema::PARENT_SPAN_ID.into(), ids(|span| vec![u8::from(span.kind != SERVER); 8])),
        (schema::NESTED_SET_LEFT.into(), numbers(|_| 1)),
        (schema::NESTED_SET_RIGHT.into(), numbers(|_| 2)),
        (schema::NESTED_SET_PARENT.into(), numbers(|span| if span.kind == SERVER { -1 } else { 0 })),
        (schema::START_TIME.into(), Arc::new(starts)),
        (schema::DURATION_NANOS.into(), Arc::new(durations)),
        (schema::KIND.into(), numbers(|span| span.kind)),
        (schema::STATUS_CODE.into(), numbers(|_| 0)),
        (schema::NAME.into(), texts(|span| Some(&span.name))),
        (AttributeScope::Resource.column("team"), texts(|span| span.service.get(..9))),
        (AttributeScope::Resource.column("service.name"), texts(|span| Some(&span.service))),
        (AttributeScope::Resource.column("k8s.pod.name"), texts(|span| Some(&span.pod))),
        (AttributeScope::Resource.column("http.route"), texts(|span| span.resource_route.as_deref())),
        (AttributeScope::Span.column("http.route"), texts(|span| span.route.as_deref())),
        (AttributeScope::Span.column("http.response.status_code"), Arc::new(status_codes)),
    ];
    RecordBatch::try_from_iter(columns).unwrap()
}

fn runs(batch: &RecordBatch) -> TraceRuns {
    vivace_spans::trace_runs(batch).unwrap()
}

fn attributes() -> Vec<String> {
    vec!["team".into()]
}

async fn counted(spans: &[TestSpan], memory_bytes: usize) -> MemoryRollups {
    counted_by(RollupCounter::new(&attributes(), memory_bytes), spans).await
}

async fn counted_by(mut counter: RollupCounter, spans: &[TestSpan]) -> MemoryRollups {
    for spans in spans.chunks(4096) {
        let batch = batch(spans);
        let runs = runs(&batch);
        let batch = counter.with_roles(&batch, &runs).unwrap();
        let rows = CountedRows { lasting: (0..spans.len() as u32).collect(), ..CountedRows::default() };
        counter.add(Partition(0), &Spans::new(&batch, &runs).with_limited_joins(true), rows).unwrap();
    }
    counter.finish().await.unwrap().lasting
}

fn merge(inputs: Vec<Input>) -> RollupMerge {
    RollupMerge::new(inputs, FileKind::Fine, &attributes(), MEMORY_BYTES)
}

fn reader(store: &Arc<dyn ObjectStore>) -> BlockReader {
    BlockReader::new(Arc::clone(store), Default::default(), Default::default())
}

/// A rollup file in a store of its own.
struct TestFile {
    store: Arc<dyn ObjectStore>,
    meta: FileMeta,
}

impl TestFile {
    async fn of_spans(spans: &[TestSpan]) -> Self {
        Self::of(merge(counted(spans, MEMORY_BYTES).await.inputs(&Times::all()))).await
    }

    async fn of(merge: RollupMerge) -> Self {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let meta = merge.write(&store, &Path::from("file")).await.unwrap();
        Self { store, meta }
    }

    async fn bytes(&self) -> Bytes {
        self.store.get(&Path::from("file")).await.unwrap().bytes().await.unwrap()
    }

    /// All its spans, with empty caches.
    fn input(&self) -> Input {
        let FileMeta { bytes, footer_bytes, .. } = self.meta;
        Input {
            file: RollupFile::stored(&reader(&self.store), "file".into(), bytes, footer_bytes),
            times: Times::all(),
        }
    }
}

fn in_memory(file: Bytes) -> Vec<Input> {
    vec![Input { file: RollupFile::in_memory(file), times: Times::all() }]
}

fn series(query: &str, range: &Range<u64>, step: u64) -> Search {
    let Grid { start, step, intervals } = Grid::range(range.start, range.end, step);
    let kind = SeriesKind {
        grid_start: start,
        step,
        intervals,
        series_max: 100_000,
        sketches: true,
        ..Default::default()
    };
    search(query, range, Kind::Series(kind))
}

fn search(query: &str, range: &Range<u64>, kind: Kind) -> Search {
    Search { query: query.into(), start: range.start, end: range.end, kind: Some(kind), ..Search::default() }
}

fn metrics(search: &Search) -> Option<Metrics> {
    Metrics::new(&Arc::new(ScanPlan::new(search).unwrap()), &attributes(), GroupLimit::default())
}

fn reading(search: &Search, summarized: Vec<Input>, files: Vec<Input>) -> Reading<Metrics> {
    Reading::new(metrics(search).unwrap(), (search.start..search.end).into(), summarized, files)
}

async fn read(search: &Search, files: Vec<Input>) -> Found {
    let (answer, gaps) = reading(search, Vec::new(), files).run().await.unwrap();
    assert_eq!(gaps, Times::default());
    answer.finish()
}

fn scan(batch: &RecordBatch, search: &Search) -> Found {
    let plan = ScanPlan::new(search).unwrap();
    let mut collector = Collector::new(&plan);
    collector.search(&plan, &Spans::new(batch, &runs(batch))).unwrap();
    collector.finish()
}

/// The counts of all series by their labels, interval and value; or the values of a lookup, each with the count 1.
fn totals(all_found: impl IntoIterator<Item = Found>) -> BTreeMap<String, u64> {
    let mut totals = BTreeMap::new();
    for found in all_found {
        match found {
            Found::Tags(tags) => totals.extend(tags.values.iter().map(|value| (format!("{value:?}"), 1))),
            Found::Series(found) => {
                for series in found.series {
                    let name = format!("{} {:?}", series.pipeline, series.labels);
                    for (index, (interval, count)) in series.intervals.iter().zip(&series.counts).enumerate()
                    {
                        let key = format!("{name} {interval} {:?}", series.values.get(index));
                        *totals.entry(key).or_default() += count;
                    }

                    for (interval, sketch) in series.intervals.iter().zip(series.sketches) {
                        for (value, count) in PackedSketch::from_bytes(sketch).counts() {
                            *totals.entry(format!("{name} {interval} {value}")).or_default() += count;
                        }
                    }
                }
            }
            other => panic!("unexpected result: {other:?}"),
        }
    }
    totals
}

/// What an answer took.
#[derive(Debug)]
struct Cost {
    scanned_spans: usize,
    gaps: usize,
    bytes: u64,
    requests: u64,
}

/// Checks that a reading and the scans of its gaps give the answer of a scan.
async fn compare(spans: &[TestSpan], search: &Search, mut reading: Reading<Metrics>) -> Cost {
    while let Some(run) = reading.next_run().await.unwrap() {
        reading.add(run.read().await.unwrap()).unwrap();
    }
    let stats = reading.stats();
    let (answer, times) = reading.finish();

    let batch = batch(spans);
    let scans = times
        .ranges()
        .iter()
        .map(|gap| scan(&batch, &Search { start: gap.start, end: gap.end, ..search.clone() }));
    assert!(totals(scans.chain([answer.finish()])) == totals([scan(&batch, search)]), "{search:?}");

    Cost {
        scanned_spans: spans.iter().filter(|span| times.contains(span.start)).count(),
        gaps: times.ranges().len(),
        bytes: stats.bytes,
        requests: stats.costs.store_requests,
    }
}
