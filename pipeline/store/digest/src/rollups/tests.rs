//! Which pages a section has, that a join gives the pages of all its spans, and that they answer as the spans do.

mod answers;
mod earlier_format;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{
    ArrayRef, DictionaryArray, Int32Array, Int64Array, RecordBatch, TimestampNanosecondArray,
};
use arrow::datatypes::Int32Type;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{AttributeScope, DURATION_NANOS, KIND, NAME, NESTED_SET_PARENT, START_TIME};
use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_traceql::rollup::Rollup;

use super::directory::{Directory, HOURS_MAX, PageRef};
use super::layers::{FINEST_LAYERS, LAYERS, Layer};
use super::page::Reading;
use super::shards::Shards;
use super::{RollupsBuilder, Table, header, join};
use crate::testing::section;
use crate::{JoinInput, Relocation, RowGroup, SectionBuilder, SectionKind, SectionReader};

const SERVER: i32 = 2;
const CLIENT: i32 = 3;
/// The start of the hour in which most spans start.
const BEGIN: u64 = 490_000 * HOUR;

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
            name: format!("GET /{operation}"),
            kind: SERVER,
            pod: format!("pod-{service}-{}", pick(number, 4, 2)),
            route: (operation > 0).then(|| format!("/{operation}")),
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

    let parents = spans.iter().map(|span| if span.kind == SERVER { -1 } else { 1 });

    let columns: [(String, ArrayRef); 10] = [
        (NESTED_SET_PARENT.into(), Arc::new(Int32Array::from_iter_values(parents))),
        (START_TIME.into(), Arc::new(starts)),
        (
            DURATION_NANOS.into(),
            Arc::new(Int64Array::from_iter_values(spans.iter().map(|span| span.duration))),
        ),
        (KIND.into(), Arc::new(Int32Array::from_iter_values(spans.iter().map(|span| span.kind)))),
        (NAME.into(), texts(|span| Some(&span.name))),
        (AttributeScope::Resource.column("service.name"), texts(|span| Some(&span.service))),
        (AttributeScope::Resource.column("k8s.pod.name"), texts(|span| Some(&span.pod))),
        (AttributeScope::Resource.column("http.route"), texts(|span| span.resource_route.as_deref())),
        (AttributeScope::Span.column("http.route"), texts(|span| span.route.as_deref())),
        (AttributeScope::Span.column("http.response.status_code"), Arc::new(status_codes)),
    ];
    RecordBatch::try_from_iter(columns).unwrap()
}

async fn built(spans: &[TestSpan]) -> SectionReader {
    let mut builder = Box::<RollupsBuilder>::default();
    for (number, spans) in (0..).zip(spans.chunks(8192)) {
        let runs = Arc::new(TraceRuns::default());
        builder.add(&RowGroup { block: 0, number, batch: batch(spans), encoded: Vec::new(), runs }).unwrap();
    }
    section(SectionKind::Rollups, async |writer| builder.finish(writer)).await.unwrap()
}

/// The join of a section for each part.
async fn joined(parts: &[&[TestSpan]]) -> SectionReader {
    let mut inputs = Vec::new();
    for spans in parts {
        inputs.push(JoinInput { section: built(spans).await, relocation: Relocation::Blocks(0..0) });
    }
    section(SectionKind::Rollups, async |writer| join(&inputs, writer).await).await.unwrap()
}

fn directory(section: &SectionReader) -> Directory {
    header::directory_of(section, SectionKind::Rollups).unwrap()
}

async fn decoded(section: &SectionReader, page: &PageRef) -> Rollup {
    let shape = page.layer.shape();
    let reading = Reading { dimensions: (0..shape.dimensions).collect(), durations: shape.durations };

    let parts = section.parts(std::slice::from_ref(&page.range)).await.unwrap();
    page.decode(section, &parts[0], &reading).unwrap()
}

/// The layers that the first hour has no answer for.
fn dropped(section: &SectionReader) -> Vec<Layer> {
    let entry = &directory(section).hours[&(BEGIN / HOUR)];
    LAYERS.into_iter().filter(|layer| entry.covering(*layer, Shards::ALL).next().is_none()).collect()
}

#[test]
fn each_layer_comes_before_those_that_can_be_made_from_it() {
    for (position, layer) in LAYERS.into_iter().enumerate() {
        assert!(!LAYERS[position + 1..].iter().any(|later| later.covers(layer)), "{layer:?}");
    }
}

#[tokio::test]
async fn a_join_has_the_pages_of_all_its_spans_although_its_inputs_have_fewer_layers() {
    let spans = traffic(0..61_000, HOUR / 60_000, 4, 4);
    let at_once = built(&spans).await;
    let in_parts = joined(&[&spans[..40_000], &spans[40_000..]]).await;

    let page_counts: Vec<usize> = directory(&at_once).hours.values().map(|entry| entry.pages.len()).collect();
    assert!(page_counts[0] >= 8 && page_counts[1] == 3, "{page_counts:?}");

    // The order of the tuples may differ.
    let totals = |rollup: Rollup| {
        let duration: f64 = rollup.durations.iter().map(|durations| durations.sum).sum();
        (
            rollup.spans(),
            rollup.tuples.len(),
            rollup.cells.len(),
            rollup.sketches.len(),
            duration,
            rollup.periods,
        )
    };

    for (expected, found) in directory(&at_once).hours.values().zip(directory(&in_parts).hours.values()) {
        assert_eq!((expected.spans, expected.pages.len()), (found.spans, found.pages.len()));
        for (expected, found) in expected.pages.iter().zip(&found.pages) {
            assert_eq!(totals(decoded(&at_once, expected).await), totals(decoded(&in_parts, found).await));
        }
    }
}

#[tokio::test]
async fn a_quiet_hour_has_only_its_finest_layers_and_those_with_hourly_durations() {
    let section = built(&traffic(0..20_000, HOUR / 20_000, 3, 4)).await;

    for page in &directory(&section).hours[&(BEGIN / HOUR)].pages {
        let is_hourly = page.layer == Layer::durations(page.layer.table, HOUR);
        assert!(is_hourly || FINEST_LAYERS.contains(&page.layer), "{page:?}");
    }
    assert_eq!(dropped(&section), []);
}

#[tokio::test]
async fn many_names_with_ids_take_about_as_few_bytes_as_one_name() {
    let mut spans = traffic(0..20_000, 1000, 1, 1);
    let with_one_name = built(&spans).await;

    for (number, span) in spans.iter_mut().enumerate() {
        span.name = format!("GET /{number}");
    }
    let with_ids = built(&spans).await;
    assert!(with_ids.bytes() <= with_one_name.bytes() + 100, "{} bytes", with_ids.bytes());
}

#[tokio::test]
async fn a_layer_is_dropped_only_in_the_hours_in_which_it_saves_too_little() {
    let mut spans = traffic(0..6000, HOUR / 6000, 1, 100);
    spans.extend(traffic(6000..12_000, HOUR / 6000, 1, 2));
    let section = built(&spans).await;

    let by_minute = Layer::durations(Table::Operations, MINUTE);
    let too_large = [by_minute, Layer::durations(Table::Names, MINUTE)];
    assert_eq!(dropped(&section), too_large);
    assert_eq!(directory(&section).hours[&(BEGIN / HOUR + 1)].pages[0].layer, by_minute);

    // A page has all spans of its hour, so a join lacks what an input lacks.
    assert_eq!(dropped(&joined(&[&spans, &traffic(0..5, 1, 1, 1)]).await), too_large);
}

#[tokio::test]
async fn a_long_section_has_durations_by_the_minute_only_for_operations() {
    let spans = traffic(0..9 * 50_000, HOUR / 50_000, 8, 2);
    let (eight_hours, ninth_hour) = spans.split_at(8 * 50_000);
    let tables_by_minute = |section: &SectionReader| -> Vec<Table> {
        let pages = &directory(section).hours[&(BEGIN / HOUR)].pages;
        let by_minute = pages.iter().filter(|page| page.layer == Layer::durations(page.layer.table, MINUTE));
        by_minute.map(|page| page.layer.table).collect()
    };

    assert_eq!(tables_by_minute(&built(eight_hours).await), [Table::Operations, Table::Instances]);

    let long = joined(&[eight_hours, ninth_hour]).await;
    assert_eq!(tables_by_minute(&long), [Table::Operations]);
    assert_eq!(dropped(&long), [Layer::durations(Table::Instances, MINUTE)]);
}

#[tokio::test]
async fn wrong_clocks_leave_the_busiest_hours_their_pages() {
    let mut spans = traffic(0..100, SECOND, 1, 1);
    let first = spans[0].clone();
    for number in 1..=HOURS_MAX as u64 {
        let starts = [BEGIN - 7 * number * HOUR, BEGIN + 7 * number * HOUR];
        spans.extend(starts.map(|start| TestSpan { start, ..first.clone() }));
    }
    let next_hour = traffic(3600..3700, SECOND, 1, 1);

    let Directory { hours, strays } = directory(&joined(&[&spans, &next_hour]).await);
    assert_eq!((hours.len(), strays.len()), (HOURS_MAX, 2));
    for hour in [BEGIN / HOUR, BEGIN / HOUR + 1] {
        assert!(hours[&hour].spans == 100 && !hours[&hour].pages.is_empty());
    }
    for span in spans {
        let hour = span.start / HOUR;
        assert_ne!(hours.contains_key(&hour), strays.iter().any(|stray| stray.contains(&hour)));
    }
}
