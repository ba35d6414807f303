//! Scans return the same rows from open blocks, sealed blocks and files, and never rule out a matching row.

use std::ops::Range;
use std::sync::Arc;
use std::thread;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{DataType, Int32Type};
use object_store::ObjectStore;
use object_store::path::Path;
use proptest::prelude::*;
use prost::Message;
use vivace_block::{BlockReader, BlockScan, Metrics, ReaderConfig};
use vivace_compute::TenantContext;
use vivace_model::scan::{Condition, Projection, ScanColumn, Test, TimeRange, TraceRuns};
use vivace_model::schema::{self, AttributeScope};
use vivace_model::{ByteSize, TenantId, UnixNanos};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{BlockConfig, DuplicateFilter, Footprint, OpenBlock, to_traces_data};

use crate::support::blocks::{file, file_by_id, stored, trace_id, traces};
use crate::support::otlp::{any_traces, normal};
use crate::support::rows::{Row, Value, everything, fixed_columns, rows, starts_in, values};

const PATH: &str = "blocks/tenant=t/date=2026-01-01/one.parquet";

fn open(data: &TracesData, config: &BlockConfig) -> OpenBlock {
    let mut block = OpenBlock::new(TenantId::default(), config);
    let appended = block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1));
    assert!(appended.rejected.is_empty(), "{:?}", appended.rejected);
    block
}

async fn scan(data: &TracesData, config: &BlockConfig) -> BlockScan {
    scan_of(file(data, config)).await
}

/// 4000 rows in the order of their ids, in full row groups.
async fn scan_by_id(config: &BlockConfig) -> BlockScan {
    scan_of(file_by_id(&traces(200, 20), config)).await
}

async fn scan_of(file: Vec<u8>) -> BlockScan {
    let path = Path::from(PATH);
    let (store, length) = stored(&path, file).await;
    let reader = BlockReader::new(store as Arc<dyn ObjectStore>, ReaderConfig::default(), Metrics::default());
    reader.open(&path, length).await.expect("it is a block")
}

fn config() -> impl Strategy<Value = BlockConfig> {
    let choose = |values: Vec<usize>| prop::sample::select(values);
    (choose(vec![0, 3, 256]), choose(vec![1, 4]), choose(vec![1, 3, 1000]), choose(vec![1, 2, 1000]))
        .prop_map(|(columns_max, promote_one_in, row_group_rows_max, page_rows_max)| BlockConfig {
            columns_max,
            promote_one_in,
            row_group_rows_max,
            page_rows_max,
            ..BlockConfig::default()
        })
}

fn scope() -> impl Strategy<Value = AttributeScope> {
    prop::sample::select(AttributeScope::ALL.to_vec())
}

fn key() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["a", "b", "c", "service.name", "größe", "", "resource.a", "absent"])
        .prop_map(str::to_owned)
}

fn projection() -> impl Strategy<Value = Projection> {
    let fixed = prop::collection::btree_set(prop::sample::select(fixed_columns()), 0..6);
    let attributes = prop::collection::btree_set((scope(), key()), 0..4);
    let scopes = prop::collection::btree_set(scope(), 0..2);
    (fixed, attributes, scopes).prop_map(|(fixed, attributes, scopes)| Projection {
        fixed,
        attributes,
        scopes,
        element_keys: None,
    })
}

fn time_range() -> impl Strategy<Value = Option<TimeRange>> {
    let time = prop_oneof![
        Just(0),
        Just(u64::MAX),
        1_700_000_000_000_000_000..1_700_000_000_000_001_000_u64,
        any::<u64>()
    ];
    prop::option::of((time.clone(), time).prop_map(|(a, b)| UnixNanos(a.min(b))..UnixNanos(a.max(b))))
}

fn test() -> impl Strategy<Value = Test> {
    let texts =
        prop::sample::select(vec!["", "x", "GET /", "l", "日本語 🦀", "absent"]).prop_map(str::to_owned);
    let number = prop_oneof![
        any::<f64>(),
        any::<i64>().prop_map(|number| number as f64),
        prop::sample::select(vec![0.0, -0.0, 1.5, f64::INFINITY, f64::NEG_INFINITY, 2.0, 1.7e18]),
    ];
    prop_oneof![
        Just(Test::Exists),
        texts.clone().prop_map(Test::Text),
        texts.prop_map(|part| Test::TextMatches(Arc::new(move |text: &str| text.contains(&part)))),
        (number.clone(), number).prop_map(|(a, b)| Test::Between(a.min(b), a.max(b))),
        any::<bool>().prop_map(Test::Bool),
    ]
}

fn condition() -> impl Strategy<Value = Condition> {
    let column = prop_oneof![
        prop::sample::select(fixed_columns()).prop_map(ScanColumn::Fixed),
        (scope(), key()).prop_map(|(scope, key)| ScanColumn::Attribute(scope, key)),
    ];
    let leaf = prop_oneof![
        1 => Just(Condition::Always),
        9 => (column, test()).prop_map(|(column, test)| Condition::Leaf(column, test)),
    ];
    leaf.prop_recursive(3, 8, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Condition::All),
            prop::collection::vec(inner, 0..4).prop_map(Condition::Any),
        ]
    })
}

/// Whether a row matches a condition.
fn meets(row: &Row, condition: &Condition) -> bool {
    match condition {
        Condition::Always => true,
        Condition::All(parts) => parts.iter().all(|part| meets(row, part)),
        Condition::Any(parts) => parts.iter().any(|part| meets(row, part)),
        Condition::Leaf(column, test) => values(row, column).any(|value| match (test, value) {
            (Test::Exists, _) => true,
            (Test::Text(expected), Value::Text(text)) => expected == text,
            (Test::TextMatches(matches), Value::Text(text)) => matches(text),
            (Test::Between(least, most), Value::Int(number)) => (*least..=*most).contains(&(*number as f64)),
            (Test::Between(least, most), Value::Double(bits)) => {
                (*least..=*most).contains(&f64::from_bits(*bits))
            }
            (Test::Bool(expected), Value::Bool(value)) => expected == value,
            _ => false,
        }),
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().expect("a runtime starts").block_on(work)
}

fn all_rows(batches: &[RecordBatch], projection: &Projection) -> Vec<Row> {
    batches.iter().flat_map(|batch| rows(batch, projection)).collect()
}

/// Ascending ranges between the given points.
fn cut(points: &[prop::sample::Index], total: usize) -> Vec<Range<usize>> {
    let mut points: Vec<usize> = points.iter().map(|point| point.index(total + 1)).collect();
    points.sort_unstable();
    points.as_chunks().0.iter().map(|&[start, end]| start..end).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn open_blocks_and_sealed_ones_and_files_give_the_same(
        data in any_traces(),
        config in config(),
        projection in projection(),
        range in time_range(),
    ) {
        // Between slices of time there is no order of ids.
        let ordered = |mut rows: Vec<Row>| {
            rows.sort();
            rows
        };
        let mut projection = projection;
        projection.fixed.insert(schema::START_TIME);
        let open = open(&data, &config);
        let from_open = open.scan(&projection, range.as_ref()).map(|batch| rows(&batch, &projection)).unwrap_or_default();
        let from_open = ordered(from_open);
        let sealed = open.seal();
        prop_assert_eq!(&from_open, &ordered(all_rows(&sealed.scan(&projection, range.as_ref()), &projection)));
        let unfiltered = sealed.scan(&projection, None);
        block_on(async {
            let scan = scan_of(file(&data, &config)).await;
            prop_assert_eq!(scan.row_groups(), sealed.batches().len());
            let mut from_file = Vec::new();
            for (group, expected) in unfiltered.iter().enumerate() {
                let batch = scan.columns(group, &projection, None).await.unwrap();
                prop_assert_eq!(batch.num_rows(), scan.rows(group));
                let found = rows(&batch, &projection);
                prop_assert_eq!(&found, &rows(expected, &projection));
                from_file.extend(found.into_iter().filter(|row| starts_in(row, range.as_ref())));
            }
            prop_assert_eq!(&from_open, &ordered(from_file));

            let scan = scan_of(file_by_id(&data, &config)).await;
            let mut by_id = Vec::new();
            for group in 0..scan.row_groups() {
                by_id.extend(rows(&scan.columns(group, &projection, None).await.unwrap(), &projection));
            }
            by_id.retain(|row| starts_in(row, range.as_ref()));
            prop_assert_eq!(&from_open, &ordered(by_id));
            Ok(())
        })?;
    }

    #[test]
    fn ranges_of_rows_are_those_of_all_rows(
        data in any_traces(),
        config in config(),
        projection in projection(),
        points: [prop::sample::Index; 6],
    ) {
        block_on(async {
            let scan = scan(&data, &config).await;
            for group in 0..scan.row_groups() {
                let all = rows(&scan.columns(group, &projection, None).await.unwrap(), &projection);
                let ranges = cut(&points, scan.rows(group));
                let some = scan.columns(group, &projection, Some(&ranges)).await.unwrap();
                let expected: Vec<_> = ranges.iter().flat_map(|range| all[range.clone()].to_vec()).collect();
                prop_assert_eq!(rows(&some, &projection), expected);
            }
            Ok(())
        })?;
    }

    #[test]
    fn all_columns_has_every_column(data in any_traces(), config in config()) {
        block_on(async {
            let scan = scan(&data, &config).await;
            let mut batches = Vec::new();
            for group in 0..scan.row_groups() {
                batches.push(scan.columns(group, &everything(), None).await.unwrap());
                let ids = batches[group].column_by_name(schema::TRACE_ID).unwrap().as_fixed_size_binary();
                let ids: Vec<[u8; 16]> = ids.iter().map(|id| id.unwrap().try_into().unwrap()).collect();
                prop_assert_eq!(&*scan.runs(group).await.unwrap(), &TraceRuns::new(&ids));
            }
            prop_assert_eq!(normal(&to_traces_data(&batches).unwrap()), normal(&data));
            Ok(())
        })?;
    }

    #[test]
    fn matching_rows_are_never_ruled_out(
        data in any_traces(),
        config in config(),
        condition in condition(),
        range in time_range(),
    ) {
        let sealed = open(&data, &config).seal();
        block_on(async {
            let scan = scan(&data, &config).await;
            for (group, batch) in sealed.batches().iter().enumerate() {
                let rows = rows(batch, &everything());
                let matters = rows.iter().any(|row| starts_in(row, range.as_ref()) && meets(row, &condition));
                for _ in 0..2 { // the second time from memory
                    let in_range = range.as_ref().zip(scan.start_bounds(group)).is_none_or(|(range, (first, last))| range.start <= last && first < range.end);
let may = in_range && scan.may_match(group, &condition).await.unwrap();
                    prop_assert!(may || !matters, "{condition:?} in {rows:?}");
                }
                if let Some(ranges) = scan.candidate_rows(group, &condition).await.unwrap() {
                    prop_assert!(ranges.windows(2).all(|pair| pair[0].end < pair[1].start), "{ranges:?}");
                    for (number, row) in rows.iter().enumerate().filter(|(_, row)| meets(row, &condition)) {
                        prop_assert!(ranges.iter().any(|range| range.contains(&number)), "{condition:?} in {row:?}");
                    }
                }
            }
            Ok(())
        })?;
    }
}

fn leaf(column: ScanColumn, test: Test) -> Condition {
    Condition::Leaf(column, test)
}

fn span(key: &str) -> ScanColumn {
    ScanColumn::Attribute(AttributeScope::Span, key.into())
}

fn text(text: &str) -> Test {
    Test::Text(text.into())
}

#[tokio::test]
async fn neighbouring_row_groups_share_a_request_for_their_bloom_filters() {
    let (config, path) =
        (BlockConfig { row_group_rows_max: 1000, ..BlockConfig::default() }, Path::from(PATH));
    let (store, length) = stored(&path, file(&traces(200, 20), &config)).await;
    let ranged = ReaderConfig {
        small_file_bytes_max: ByteSize(0),
        footer_read_bytes: ByteSize::kib(1),
        ..ReaderConfig::default()
    };
    let reader = BlockReader::new(Arc::clone(&store) as _, ranged, Metrics::default());
    let scan = reader.open(&path, length).await.unwrap();
    scan.pin(0).await.unwrap();
    store.take_reads();
    let mut matching = 0;
    for group in 0..scan.row_groups() {
        matching +=
            usize::from(scan.may_match(group, &leaf(span("url"), text("/things/7/7"))).await.unwrap());
    }
    assert!((1..scan.row_groups()).contains(&matching), "{matching} row groups");
    assert_eq!(store.take_reads(), 1);
}

/// `url` differs in each of 4000 rows, `number` is from 1 to 20, the name is one of seven.
#[tokio::test]
async fn row_groups_without_matches_are_ruled_out() {
    let config = BlockConfig { row_group_rows_max: 1000, page_rows_max: 256, ..BlockConfig::default() };
    let scan = scan_by_id(&config).await;
    assert_eq!(scan.row_groups(), 4);
    let matching = |condition: Condition| {
        let scan = scan.clone();
        async move {
            let mut groups = Vec::new();
            for group in 0..scan.row_groups() {
                if scan.may_match(group, &condition).await.unwrap() {
                    groups.push(group);
                }
            }
            groups
        }
    };
    let contains = |part: &'static str| Test::TextMatches(Arc::new(move |text: &str| text.contains(part)));
    let none: Vec<usize> = Vec::new();
    let all = vec![0, 1, 2, 3];
    let name = || ScanColumn::Fixed(schema::NAME);
    assert_eq!(matching(Condition::Always).await, all);
    // A dictionary, its bounds, a bloom filter.
    assert_eq!(matching(leaf(name(), text("span 3"))).await, all);
    assert_eq!(matching(leaf(name(), text("span 33"))).await, none);
    assert_eq!(matching(leaf(name(), text("zebra"))).await, none);
    assert_eq!(matching(leaf(name(), contains("n 6"))).await, all);
    assert_eq!(matching(leaf(name(), contains("n 7"))).await, none);
    assert!(matching(leaf(span("url"), text("/things/1/1"))).await.contains(&0));
    let mut passed = 0;
    for absent in 0..50 {
        passed += matching(leaf(span("url"), text(&format!("/things/1/{absent}x")))).await.len();
    }
    assert!(passed < 30, "the filters let {passed} of 200 pass");
    // Numbers, times, truth values, absence.
    assert_eq!(matching(leaf(span("number"), Test::Between(20.0, 99.0))).await, all);
    assert_eq!(matching(leaf(span("number"), Test::Between(20.5, 99.0))).await, none);
    assert_eq!(matching(leaf(span("number"), text("7"))).await, none);
    assert_eq!(matching(leaf(span("absent"), Test::Exists)).await, none);
    assert_eq!(matching(leaf(ScanColumn::Fixed(schema::LINKS), Test::Exists)).await, none);
    assert_eq!(matching(leaf(ScanColumn::Fixed(schema::EVENTS), Test::Exists)).await, all);
    assert!((0..4).all(|group| scan.start_bounds(group).unwrap().0.0 >= 1_700_000_000_000_000_000));
    // Combined conditions.
    let (yes, no) = (leaf(name(), text("span 3")), leaf(name(), text("span 33")));
    assert_eq!(matching(Condition::All(vec![yes.clone(), no.clone()])).await, none);
    assert_eq!(matching(Condition::Any(vec![yes.clone(), no.clone()])).await, all);
    assert_eq!(matching(Condition::Any(vec![no.clone(), no])).await, none);
}

#[tokio::test]
async fn rare_attributes_rule_row_groups_out_by_their_keys() {
    let config = BlockConfig { row_group_rows_max: 1000, columns_max: 0, ..BlockConfig::default() };
    let scan = scan_by_id(&config).await;
    let url = leaf(span("url"), text("/things/1/1"));
    assert!(scan.may_match(0, &url).await.unwrap());
    assert!(scan.may_match(0, &leaf(span("number"), Test::Exists)).await.unwrap());
    assert!(!scan.may_match(0, &leaf(span("other"), Test::Exists)).await.unwrap());
    let projection = |key: &str| Projection {
        attributes: [(AttributeScope::Span, key.to_owned())].into(),
        ..Projection::default()
    };
    assert_eq!(scan.columns(0, &projection("url"), None).await.unwrap().num_columns(), 1);
    let read = scan.stats().bytes;
    let nothing = scan.columns(0, &projection("other"), None).await.unwrap();
    assert_eq!((nothing.num_columns(), nothing.num_rows()), (0, 1000));
    assert_eq!(scan.stats().bytes, read, "nothing had to be read for it");
}

/// The second time the texts are in memory, so nothing is decoded.
#[tokio::test(flavor = "multi_thread")]
async fn texts_are_matched_off_the_async_threads() {
    let scan = scan(&traces(2, 20), &BlockConfig::default()).await;
    let here = thread::current().id();
    let elsewhere = move |_: &str| thread::current().id() != here;
    let condition = leaf(ScanColumn::Fixed(schema::NAME), Test::TextMatches(Arc::new(elsewhere)));
    for _ in 0..2 {
        assert!(TenantContext::new("a").run(scan.may_match(0, &condition)).await.unwrap());
    }
}

#[tokio::test]
async fn only_projected_columns_are_read() {
    let config = BlockConfig { page_rows_max: 256, slice_rows: 1 << 17, ..BlockConfig::default() };
    let path = Path::from(PATH);
    let (store, length) = stored(&path, file(&traces(2000, 20), &config)).await;
    let config = ReaderConfig { small_file_cache_bytes: ByteSize(0), ..ReaderConfig::default() };
    let reader = BlockReader::new(Arc::clone(&store) as Arc<dyn ObjectStore>, config, Metrics::default());
    let scan = reader.open(&path, length).await.unwrap();
    // This reads the page indexes.
    scan.columns_bytes(0, &Projection::default()).await.unwrap();
    let opened = scan.stats().bytes;
    assert!(opened > 0);
    let projection = Projection { fixed: [schema::NAME, schema::KIND].into(), ..Projection::default() };
    let batch = scan.columns(0, &projection, None).await.unwrap();
    assert_eq!((batch.num_columns(), batch.num_rows()), (2, 40_000));
    let two = scan.stats().bytes - opened;
    assert!(two < length / 10, "{two} of {length}");
    let some = scan.columns(0, &projection, Some(&[5..6, 300..400])).await.unwrap();
    assert_eq!(some.num_rows(), 101);
    assert!(scan.stats().bytes - opened - two < two / 4);
    store.take_reads();
    let (reads, runs) = (scan.stats().costs.store_requests, scan.runs(0).await.unwrap());
    assert_eq!((runs.len(), runs.rows()), (2000, 40_000));
    scan.runs(0).await.unwrap();
    assert_eq!(
        (scan.stats().costs.store_requests - reads, store.take_reads()),
        (1, 1),
        "the second time they are in memory"
    );
    let none = scan.columns(0, &Projection::default(), None).await.unwrap();
    assert_eq!((none.num_columns(), none.num_rows()), (0, 40_000));
    assert_eq!(scan.may_contain(&trace_id(2)).await.unwrap(), [0]);
    assert!(scan.may_contain(&trace_id(100_001)).await.unwrap().is_empty());
    let backwards = Range { start: 5, end: 4 };
    for wrong in [&[backwards][..], &[0..2, 1..3], std::slice::from_ref(&(0..40_001))] {
        assert!(scan.columns(0, &projection, Some(wrong)).await.is_err(), "{wrong:?}");
    }
}

/// With more rows than are decoded at once, strings still come as the row group's dictionary, or plain.
#[tokio::test]
async fn strings_of_large_row_groups_are_dictionaries() {
    let path = Path::from(PATH);
    let one_slice = BlockConfig { slice_rows: 1 << 17, ..BlockConfig::default() };
    let (store, length) = stored(&path, file(&traces(5000, 20), &one_slice)).await;
    let config = ReaderConfig {
        facts_cache_bytes: ByteSize(0),
        runs_cache_bytes: ByteSize(0),
        ..ReaderConfig::default()
    };
    let reader = BlockReader::new(store as Arc<dyn ObjectStore>, config, Metrics::default());
    let scan = reader.open(&path, length).await.unwrap();
    let projection = Projection {
        fixed: [schema::NAME].into(),
        attributes: [(AttributeScope::Span, "url".to_owned())].into(),
        ..Projection::default()
    };
    let batch = scan.columns(0, &projection, None).await.unwrap();
    assert_eq!(batch.num_rows(), 100_000);
    let dictionary = |name: &str| batch.column_by_name(name).unwrap().as_dictionary::<Int32Type>().clone();
    assert_eq!(dictionary(schema::NAME).values().len(), 7);
    let urls = dictionary("span.url");
    assert_eq!((urls.values().data_type(), urls.values().len()), (&DataType::Utf8, 100_000));
    for (row, trace, span) in [(0, 1, 1), (99_999, 5000, 20), (40_000, 2001, 1)] {
        let values = urls.values().as_string::<i32>();
        assert_eq!(values.value(urls.keys().value(row) as usize), format!("/things/{trace}/{span}"));
    }
}

/// The estimate determines how much memory is reserved, so it must be close to the memory that is used.
#[tokio::test]
async fn the_memory_of_columns_is_estimated_before_they_are_read() {
    let scan = scan(&traces(2_000, 10), &BlockConfig::default()).await;
    let attribute = |key: &str| Projection {
        attributes: [(AttributeScope::Span, key.to_owned())].into(),
        ..Projection::default()
    };
    let fixed = Projection { fixed: fixed_columns().into_iter().collect(), ..Projection::default() };
    for projection in [fixed, everything(), attribute("url"), attribute("number")] {
        let estimated = scan.columns_bytes(0, &projection).await.unwrap();
        let batch = scan.columns(0, &projection, None).await.unwrap();
        let read = Footprint::default().add(&batch);
        assert!((read / 2..read * 4).contains(&estimated), "{estimated} for {read} of {projection:?}");
    }
    assert_eq!(scan.columns_bytes(0, &attribute("absent")).await.unwrap(), 0);
}
