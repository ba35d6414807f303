//! Events and links in scans: which row groups their conditions rule out, and what is read of them.

use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use object_store::ObjectStore;
use object_store::path::Path;
use vivace_block::{BlockReader, BlockScan, Metrics, ReaderConfig};
use vivace_model::ByteSize;
use vivace_model::scan::{Condition, Projection, ScanColumn, Test};
use vivace_model::schema::{EVENTS, LARGE, LINKS};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_spans::BlockConfig;
use vivace_testkit::{array_value, attribute};

use crate::support::blocks::{file, stored, traces};

fn text(text: &str) -> Value {
    Value::StringValue(text.into())
}

/// 40 KB that hardly compress.
fn stack() -> String {
    (1..=2500_u64).map(|frame| format!("{:016x}", frame.wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect()
}

/// A row group whose first span has an exception and a link with these attributes.
async fn scan(attributes: &[(&str, Value)]) -> BlockScan {
    let attributes: Vec<_> = attributes.iter().map(|(key, value)| attribute(key, value)).collect();
    let mut data = traces(1, 3);
    let span = &mut data.resource_spans[0].scope_spans[0].spans[0];
    let event = Event { name: "exception".into(), attributes: attributes.clone(), ..Event::default() };
    span.events = vec![event; 4];
    span.links = vec![Link { trace_id: vec![1; 16], span_id: vec![1; 8], attributes, ..Link::default() }];
    let path = Path::from("block");
    let (store, length) = stored(&path, file(&data, &BlockConfig::default())).await;
    let config = ReaderConfig { small_file_cache_bytes: ByteSize(0), ..ReaderConfig::default() };
    let reader = BlockReader::new(store as Arc<dyn ObjectStore>, config, Metrics::default());
    reader.open(&path, length).await.unwrap()
}

async fn may_match(scan: &BlockScan, column: ScanColumn, test: Test) -> bool {
    scan.may_match(0, &Condition::Leaf(column, test)).await.unwrap()
}

fn contains(part: &'static str) -> Test {
    Test::TextMatches(Arc::new(move |text| text.contains(part)))
}

#[tokio::test]
async fn names_keys_and_texts_rule_row_groups_out() {
    let scan = scan(&[("type", text("Timeout")), ("code", Value::IntValue(3))]).await;
    for (test, expected) in
        [(Test::Text("exception".into()), true), (Test::Text("e".into()), false), (contains("z"), false)]
    {
        assert_eq!(may_match(&scan, ScanColumn::EventName, test).await, expected);
    }
    for (key, test, expected) in [
        ("type", Test::Text("Timeout".into()), true),
        ("type", Test::Text("Time".into()), false),
        ("type", contains("Time"), true),
        ("type", contains("Refused"), false),
        ("code", Test::Between(3.0, 3.0), true),
        ("other", Test::Text("Timeout".into()), false),
        ("other", Test::Exists, false),
    ] {
        let column = ScanColumn::ElementAttribute(EVENTS, key.into());
        assert_eq!(may_match(&scan, column, test.clone()).await, expected, "{key} {test:?}");
    }
}

#[tokio::test]
async fn texts_in_large_values_and_arrays_are_not_ruled_out() {
    let large = format!("{} Refused", stack());
    for (value, test, expected) in [
        (text(&large), contains("Refused"), true),
        (text(&large), Test::Text(large.clone()), true),
        (text(&large), Test::Text("Refused".into()), false),
        (array_value(["Refused"]), Test::Text("Refused".into()), true),
        (array_value([&large]), contains("Refused"), true),
    ] {
        let scan = scan(&[("type", text("Timeout")), ("cause", value)]).await;
        for list in [EVENTS, LINKS] {
            let column = ScanColumn::ElementAttribute(list, "cause".into());
            assert_eq!(may_match(&scan, column, test.clone()).await, expected, "{list}");
        }
    }
}

/// The number of elements, of their attributes, and of large values among these.
fn counts(batch: &RecordBatch, list: &str) -> [usize; 3] {
    let elements = batch.column_by_name(list).unwrap().as_list::<i32>().values().as_struct();
    let items = elements.column_by_name("attributes").unwrap().as_list::<i32>().values().as_struct();
    let large = items.column_by_name(LARGE).unwrap();
    [elements.len(), items.len(), large.len() - large.null_count()]
}

#[tokio::test]
async fn attributes_and_large_values_are_read_only_for_their_keys() {
    let scan = scan(&[("type", text("Timeout")), ("stack", text(&stack()))]).await;
    let complete = Projection { fixed: [EVENTS, LINKS].into(), ..Projection::default() };
    let schema = scan.columns(0, &complete, None).await.unwrap().schema();
    for (key, items, large) in [("other", 0, 0), ("type", 1, 0), ("stack", 1, 1)] {
        let projection = Projection { element_keys: Some([key.to_owned()].into()), ..complete.clone() };
        let before = scan.stats().bytes;
        let batch = scan.columns(0, &projection, None).await.unwrap();
        assert_eq!(batch.schema(), schema);
        assert_eq!(counts(&batch, EVENTS), [4, 4 * items, 4 * large], "{key}");
        assert_eq!(counts(&batch, LINKS), [1, items, large], "{key}");
        assert_eq!(scan.stats().bytes - before > 5000, large > 0, "{key}");
    }
}
