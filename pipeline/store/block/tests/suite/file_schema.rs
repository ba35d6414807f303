//! Block files as other Parquet readers see them.

use std::collections::BTreeMap;

use arrow::array::{AsArray, RecordBatch, StringArray};
use arrow::datatypes::DataType;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use vivace_model::schema::SPAN_ATTRIBUTES;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_spans::BlockConfig;
use vivace_testkit::{array_value, attribute, traces_data};

use crate::support::blocks::file;

fn text(text: &str) -> Value {
    Value::StringValue(text.into())
}

/// A file of one trace, with a span for each list of attributes.
fn block(spans: Vec<Vec<(&str, Value)>>) -> RecordBatch {
    let span = |(number, attributes): (usize, Vec<(&str, Value)>)| Span {
        trace_id: vec![1; 16],
        span_id: (number as u64 + 1).to_be_bytes().to_vec(),
        start_time_unix_nano: number as u64,
        kind: number as i32,
        status: Some(Status { code: 2, ..Status::default() }),
        attributes: attributes.into_iter().map(|(key, value)| attribute(key, value)).collect(),
        ..Span::default()
    };
    let spans = spans.into_iter().enumerate().map(span).collect();
    let data = traces_data(spans);
    let bytes = file(&data, &BlockConfig::default());
    let reader = ParquetRecordBatchReaderBuilder::try_new(bytes::Bytes::from(bytes)).unwrap();
    reader.build().unwrap().next().unwrap().unwrap()
}

fn texts(batch: &RecordBatch, column: &str) -> Vec<Option<String>> {
    let column: &StringArray = batch.column_by_name(column).unwrap().as_string();
    column.iter().map(|text| text.map(str::to_owned)).collect()
}

/// Readers that treat many files as one table need one type per name, and some ignore case.
#[test]
fn a_name_has_one_type_in_all_files() {
    let types = [text("x"), Value::IntValue(1), Value::DoubleValue(0.5), Value::BoolValue(true)];
    let mut known: BTreeMap<String, DataType> = BTreeMap::new();
    for value in types {
        let spans = vec![vec![("Code", value.clone()), ("code:int", value.clone())], vec![("code", value)]];
        let batch = block(spans);
        let before = known.len();
        for field in batch.schema().fields() {
            assert!(!matches!(field.data_type(), DataType::Dictionary(..)), "{field:?}");
            let name = field.name().to_ascii_lowercase();
            let data_type = known.entry(name).or_insert_with(|| field.data_type().clone());
            assert_eq!(data_type, field.data_type(), "{}", field.name());
        }
        assert!(before == 0 || known.len() == before + 2, "{known:?}");
        let columns = batch.schema().fields().iter().filter(|field| field.name().contains('.')).count();
        assert_eq!(columns, 2, "of keys that differ only in case one has a column");
    }
    let names: Vec<_> = known.keys().filter(|name| name.contains('.')).collect();
    let expected = ["bool", "float", "int", "int:bool", "int:float", "int:int", "int:text"];
    let expected = expected.map(|end| format!("span.code:{end}"));
    assert_eq!(names[0], "span.code");
    assert_eq!(names[1..], expected.iter().collect::<Vec<_>>());
}

#[test]
fn numbers_and_arrays_can_be_read() {
    let array = array_value([text("a"), Value::IntValue(7)]);
    let batch = block(vec![vec![], vec![("tags", array)], vec![]]);
    let some = |text: &str| Some(text.to_owned());
    assert_eq!(texts(&batch, "kind_name"), ["unspecified", "internal", "server"].map(some));
    assert_eq!(texts(&batch, "status_name"), ["error"; 3].map(some));
    let items = batch.column_by_name(SPAN_ATTRIBUTES).unwrap().as_list::<i32>().value(1);
    let strings = items.as_struct().column_by_name("string").unwrap().as_string::<i32>();
    assert_eq!(strings.value(0), r#"["a",7]"#);
}
