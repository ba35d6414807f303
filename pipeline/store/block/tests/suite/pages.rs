//! Pages of blocks: how ids are stored, and which pages a condition rules out.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use object_store::ObjectStore;
use object_store::path::Path;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{AttributeScope, DURATION_NANOS};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::BlockConfig;
use vivace_testkit::attribute;

use crate::support::blocks::{file, stored, traces};

fn config() -> BlockConfig {
    BlockConfig { page_rows_max: 100, ..BlockConfig::default() }
}

fn metadata(data: &TracesData) -> ParquetMetaData {
    parsed(file(data, &config()))
}

fn parsed(file: Vec<u8>) -> ParquetMetaData {
    let reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Required);
    reader.parse_and_finish(&Bytes::from(file)).unwrap()
}

#[test]
fn trace_ids_have_a_dictionary_where_it_pays() {
    let has_dictionary = |spans| {
        let file = metadata(&traces(50, spans));
        let ids = file.row_group(0).columns().iter().find(|chunk| chunk.column_descr().name() == "trace_id");
        ids.unwrap().dictionary_page_offset().is_some()
    };
    assert!(has_dictionary(8));
    assert!(!has_dictionary(2));
}

/// The number of pages of a column's first leaf.
fn pages(metadata: &ParquetMetaData, name: &str) -> usize {
    let mut columns = metadata.row_group(0).columns().iter();
    let leaf = columns.position(|column| column.column_path().parts()[0] == name).unwrap();
    metadata.page_index_for_row_group(0).page_locations(leaf).unwrap().len()
}

#[test]
fn pages_of_few_bytes_have_more_rows_unless_searches_may_skip_them() {
    let mut data = traces(4000, 8);
    for span in data.resource_spans[0].scope_spans[0].spans.iter_mut().step_by(800) {
        span.attributes.push(attribute("rare", true));
    }
    let pages_of = |page_rows_max| {
        let config = BlockConfig { page_rows_max, ..BlockConfig::default() };
        let metadata = parsed(file(&data, &config));
        ["span_id", "events", "span.number:int", "span.rare:bool", "name", "kind", "links"]
            .map(|name| pages(&metadata, name))
    };
    let usual = BlockConfig::default().page_rows_max;
    assert_eq!(pages_of(usual), [16, 4, 4, 4, 2, 1, 1]);
    assert_eq!(pages_of(20_000), [16, 4, 4, 4, 2, 2, 2]);
    assert_eq!(pages_of(8192), [16, 4, 4, 4, 4, 4, 4]);
}

#[test]
fn ids_have_shorter_pages_than_other_columns() {
    let metadata = metadata(&traces(50, 8));
    assert_eq!(["trace_id", "span_id", "name"].map(|name| pages(&metadata, name)), [16, 16, 4]);
}

/// Of 400 rows, row 130 is slow. Rows 130 and 330 have `rare`, as a number; row 230 has it as `other`.
async fn candidates(condition: &Condition, other: Option<Value>) -> Option<Vec<Range<usize>>> {
    let mut data = traces(400, 1);
    let spans = &mut data.resource_spans[0].scope_spans[0].spans;
    spans.sort_by(|a, b| a.trace_id.cmp(&b.trace_id));
    spans[130].end_time_unix_nano += 5000;
    for (row, value) in [(130, Some(Value::IntValue(1))), (330, Some(Value::IntValue(9))), (230, other)] {
        spans[row].attributes.extend(value.map(|value| attribute("rare", value)));
    }
    let path = Path::from("block");
    let (store, length) = stored(&path, file(&data, &config())).await;
    let reader = BlockReader::new(store as Arc<dyn ObjectStore>, ReaderConfig::default(), Metrics::default());
    reader.open(&path, length).await.unwrap().candidate_rows(0, condition).await.unwrap()
}

fn rare(test: Test) -> Condition {
    Condition::Leaf(ScanColumn::Attribute(AttributeScope::Span, "rare".into()), test)
}

fn longer_than(nanos: f64) -> Condition {
    Condition::Leaf(ScanColumn::Fixed(DURATION_NANOS), Test::Between(nanos, f64::INFINITY))
}

#[tokio::test]
async fn pages_are_ruled_out_by_their_bounds_and_by_having_no_value() {
    let (slow, large) = (longer_than(2000.0), rare(Test::Between(5.0, 10.0)));
    for (condition, expected) in [
        (longer_than(0.0), None),
        (slow.clone(), Some(vec![(125, 150)])),
        (rare(Test::Exists), Some(vec![(100, 200), (300, 400)])),
        (large.clone(), Some(vec![(300, 400)])),
        (Condition::Any(vec![slow.clone(), large.clone()]), Some(vec![(125, 150), (300, 400)])),
        (Condition::All(vec![slow, large]), Some(vec![])),
    ] {
        let found = candidates(&condition, None).await;
        let found = found.map(|rows| rows.into_iter().map(|rows| (rows.start, rows.end)).collect());
        assert_eq!(found, expected, "{condition:?}");
    }
}

#[tokio::test]
async fn no_page_is_ruled_out_for_an_attribute_that_is_also_in_the_overflow_list() {
    assert_eq!(candidates(&rare(Test::Between(5.0, 10.0)), Some(Value::DoubleValue(7.0))).await, None);
}
