//! Converts results to the messages of Tempo's API, for HTTP and gRPC alike.
//! Owns: the format of values, ids and times. Does not own: JSON (`json`).

use vivace_proto::internal::{FoundTags, Label, label_value};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::tempopb::{MetadataMetrics, SearchMetrics};
use vivace_query::{QueryResult, QueryTotals};
use vivace_traceql_syntax::ast::{Kind, Literal, Status};

mod search_responses;
mod series_responses;
mod shorten_trace;
mod stream_messages;
mod tag_responses;

pub(crate) use search_responses::{SearchLine, search_line, search_response};
pub(crate) use series_responses::{adapt_to_grafana, instant_response, range_response, take_margins};
pub(crate) use stream_messages::{
    split_instant, split_names_v1, split_names_v2, split_range, split_traces, split_values_v1,
    split_values_v2,
};
pub(crate) use tag_responses::{names_v1, names_v2, values_v1, values_v2};

/// Metrics of a search.
pub(crate) fn search_metrics(totals: &QueryTotals) -> SearchMetrics {
    SearchMetrics {
        inspected_traces: narrow(totals.traces_inspected),
        inspected_bytes: totals.bytes_inspected,
        total_blocks: narrow(totals.blocks),
        completed_jobs: narrow(totals.jobs_completed),
        total_jobs: narrow(totals.jobs),
        total_block_bytes: totals.block_bytes,
        inspected_spans: totals.spans_inspected,
    }
}

/// Metrics of a lookup, and whether its list is cut.
pub(crate) fn metadata_metrics(found: &QueryResult<FoundTags>) -> MetadataMetrics {
    let totals = &found.totals;
    MetadataMetrics {
        truncated: found.value.truncated,
        inspected_bytes: totals.bytes_inspected,
        total_jobs: narrow(totals.jobs),
        completed_jobs: narrow(totals.jobs_completed),
        total_blocks: narrow(totals.blocks),
        total_block_bytes: totals.block_bytes,
    }
}

fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn key_value(label: Label) -> KeyValue {
    attribute(label.name, label.value.and_then(|value| value.value).map(any_value))
}

fn attribute(key: String, value: Option<Value>) -> KeyValue {
    KeyValue { key, value: Some(AnyValue { value }), ..KeyValue::default() }
}

fn any_value(value: label_value::Value) -> Value {
    match value {
        label_value::Value::Bool(value) => Value::BoolValue(value),
        label_value::Value::Int(value) => Value::IntValue(value),
        label_value::Value::Float(value) => Value::DoubleValue(value),
        other => Value::StringValue(text(other)),
    }
}

/// A value as text.
fn text(value: label_value::Value) -> String {
    match value {
        label_value::Value::Text(text) => text,
        label_value::Value::Bool(value) => value.to_string(),
        label_value::Value::Int(value) => value.to_string(),
        label_value::Value::Float(value) => value.to_string(),
        label_value::Value::Duration(value) => Literal::Duration(value).plain().into_owned(),
        label_value::Value::Status(number) => Status::from_number(number.cast_signed()).name().to_owned(),
        label_value::Value::Kind(number) => Kind::from_number(number.cast_signed()).name().to_owned(),
    }
}

/// The type of a value in lookups.
const fn type_name(value: &label_value::Value) -> &'static str {
    match value {
        label_value::Value::Text(_) => "string",
        label_value::Value::Bool(_) => "bool",
        label_value::Value::Int(_) => "int",
        label_value::Value::Float(_) => "float",
        label_value::Value::Duration(_) => "duration",
        label_value::Value::Status(_) | label_value::Value::Kind(_) => "keyword",
    }
}
