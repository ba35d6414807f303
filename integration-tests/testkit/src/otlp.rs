//! Builders of OTLP messages. Each sets only the fields that it names; all others keep their defaults.

use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, ArrayValue, KeyValue, KeyValueList};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};

/// An attribute of any type: `attribute("http.route", "/pay")`, `attribute("retries", 3)`.
pub fn attribute(key: &str, value: impl IntoValue) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(any_value(value)), ..KeyValue::default() }
}

/// A value in the message that attributes and arrays keep it in.
pub fn any_value(value: impl IntoValue) -> AnyValue {
    AnyValue { value: Some(value.into_value()) }
}

/// An array with these elements.
pub fn array_value(elements: impl IntoIterator<Item: IntoValue>) -> Value {
    Value::ArrayValue(ArrayValue { values: elements.into_iter().map(any_value).collect() })
}

/// A map with these entries.
pub const fn map_value(entries: Vec<KeyValue>) -> Value {
    Value::KvlistValue(KeyValueList { values: entries })
}

/// A span whose id and parent are these numbers; parent 0 makes it a root. It has no trace id and no times.
pub fn numbered_span(id: u64, parent: u64, name: &str) -> Span {
    Span {
        span_id: id.to_be_bytes().to_vec(),
        parent_span_id: if parent == 0 { Vec::new() } else { parent.to_be_bytes().to_vec() },
        name: name.to_owned(),
        ..Span::default()
    }
}

/// Spans of a resource whose only attribute is `service.name`.
pub fn of_service(name: &str, spans: Vec<Span>) -> ResourceSpans {
    of_resource(vec![attribute("service.name", name)], spans)
}

/// Spans of a resource with these attributes.
pub fn of_resource(attributes: Vec<KeyValue>, spans: Vec<Span>) -> ResourceSpans {
    let resource = Resource { attributes, ..Resource::default() };
    ResourceSpans { resource: Some(resource), ..without_resource(spans) }
}

/// Spans whose resource and scope are absent, not empty.
pub fn without_resource(spans: Vec<Span>) -> ResourceSpans {
    let scope_spans = vec![ScopeSpans { spans, ..ScopeSpans::default() }];
    ResourceSpans { scope_spans, ..ResourceSpans::default() }
}

/// Spans without a resource, as a record or an answer has them.
pub fn traces_data(spans: Vec<Span>) -> TracesData {
    TracesData { resource_spans: vec![without_resource(spans)] }
}

/// Spans without a resource, as a sender exports them.
pub fn export_request(spans: Vec<Span>) -> ExportTraceServiceRequest {
    ExportTraceServiceRequest { resource_spans: vec![without_resource(spans)] }
}

/// What can be the value of an attribute.
pub trait IntoValue {
    /// Its variant in OTLP.
    fn into_value(self) -> Value;
}

impl IntoValue for Value {
    fn into_value(self) -> Value {
        self
    }
}

impl IntoValue for &str {
    fn into_value(self) -> Value {
        Value::StringValue(self.to_owned())
    }
}

impl IntoValue for String {
    fn into_value(self) -> Value {
        Value::StringValue(self)
    }
}

impl IntoValue for i64 {
    fn into_value(self) -> Value {
        Value::IntValue(self)
    }
}

impl IntoValue for f64 {
    fn into_value(self) -> Value {
        Value::DoubleValue(self)
    }
}

impl IntoValue for bool {
    fn into_value(self) -> Value {
        Value::BoolValue(self)
    }
}

impl<T: IntoValue + Clone> IntoValue for &T {
    fn into_value(self) -> Value {
        self.clone().into_value()
    }
}
