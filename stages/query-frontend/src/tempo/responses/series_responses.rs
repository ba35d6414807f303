//! Converts series to the messages of Tempo's API.

use std::sync::Arc;

use vivace_model::time_units::MILLISECOND;
use vivace_proto::internal;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::tempopb::{
    Exemplar, InstantSeries, PartialStatus, QueryInstantResponse, QueryRangeResponse, Sample, TimeSeries,
};
use vivace_query::{Config, QueryResult, Warnings};
use vivace_traceql_results::{Margin, Series};
use vivace_traceql_syntax::ast::Literal;

use super::{attribute, search_metrics};

/// Adapts series to a client that knows only Tempo's fields.
pub(crate) fn adapt_to_grafana(found: &mut QueryResult<vivace_query::TimeSeries>, config: &Config) {
    found.do_without_marks();

    if config.tempo_labels {
        for series in &mut found.value.finished.series {
            drop_missing_labels(&mut series.labels);
        }
    }
}

/// Tempo leaves out the label of a missing attribute. If all attributes are missing, the first has the string `nil`.
fn drop_missing_labels(labels: &mut Vec<(Arc<str>, Literal)>) {
    let mut values = labels.iter_mut().filter(|(key, _)| is_attribute(key)).map(|(_, value)| value);
    if let Some(first @ Literal::Nil) = values.next()
        && values.all(|value| matches!(value, Literal::Nil))
    {
        *first = Literal::Text("nil".into());
    }

    labels.retain(|(_, value)| !matches!(value, Literal::Nil));
}

/// Functions add labels of their own: `p` for a quantile, and reserved ones such as `__bucket`.
fn is_attribute(label: &str) -> bool {
    label != "p" && !label.starts_with("__")
}

/// Series over time.
pub(crate) fn range_response(found: QueryResult<vivace_query::TimeSeries>) -> QueryRangeResponse {
    let (status, message) = status(&found.warnings);
    let timestamps = found.value.timestamps();
    let step = found.value.grid.step;
    let series =
        found.value.finished.series.into_iter().map(|series| time_series(&timestamps, series)).collect();
    QueryRangeResponse { series, metrics: Some(search_metrics(&found.totals)), status, message, step }
}

/// One value of each series.
pub(crate) fn instant_response(found: QueryResult<vivace_query::TimeSeries>) -> QueryInstantResponse {
    let (status, message) = status(&found.warnings);
    let series = found.value.finished.series.into_iter().filter_map(|series| {
        let value = series.samples.iter().copied().find(|sample| !sample.is_nan())?;
        Some(InstantSeries { labels: labels(series.labels), value })
    });
    QueryInstantResponse {
        series: series.collect(),
        metrics: Some(search_metrics(&found.totals)),
        status,
        message,
    }
}

/// Takes the margins of those samples of a series that its message has.
pub(crate) fn take_margins(series: &mut Series) -> Vec<Margin> {
    let margins = std::mem::take(&mut series.margins).into_iter().zip(&series.samples);
    margins.filter(|(_, sample)| !sample.is_nan()).map(|(margin, _)| margin).collect()
}

fn status(warnings: &Warnings) -> (i32, String) {
    let status = if warnings.is_empty() { PartialStatus::Complete } else { PartialStatus::Partial };
    (status.into(), warnings.message().unwrap_or_default())
}

fn time_series(timestamps: &[u64], series: Series) -> TimeSeries {
    let samples = timestamps.iter().zip(&series.samples).filter(|(_, value)| !value.is_nan());
    let samples = samples.map(|(&time, &value)| Sample { value, timestamp_ms: millis(time) });
    TimeSeries {
        samples: samples.collect(),
        exemplars: series.exemplars.into_iter().map(exemplar).collect(),
        labels: labels(series.labels),
    }
}

fn exemplar(exemplar: internal::Exemplar) -> Exemplar {
    let id =
        |key: &str, bytes: &[u8]| attribute(key.to_owned(), Some(Value::StringValue(hex::encode(bytes))));
    let mut labels = vec![id("trace:id", &exemplar.trace_id)];
    if !exemplar.span_id.is_empty() {
        labels.push(id("span:id", &exemplar.span_id));
    }
    Exemplar { labels, value: exemplar.value, timestamp_ms: millis(exemplar.time) }
}

fn labels(labels: Vec<(Arc<str>, Literal)>) -> Vec<KeyValue> {
    labels.into_iter().map(|(key, value)| attribute(key.to_string(), literal(value))).collect()
}

/// A label without a value keeps its name.
fn literal(literal: Literal) -> Option<Value> {
    match literal {
        Literal::Nil => None,
        Literal::Bool(value) => Some(Value::BoolValue(value)),
        Literal::Int(value) => Some(Value::IntValue(value)),
        Literal::Float(value) => Some(Value::DoubleValue(value)),
        other => Some(Value::StringValue(other.plain().into_owned())),
    }
}

fn millis(nanoseconds: u64) -> i64 {
    i64::try_from(nanoseconds / MILLISECOND).unwrap_or(i64::MAX)
}
