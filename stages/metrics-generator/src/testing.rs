//! Records and a sink of series for tests.

use prost::Message;
use vivace_proto::otlp::common::InstrumentationScope;
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};
use vivace_testkit::attribute;

use crate::series::{Series, SeriesSink, SeriesValue};

/// A server span that takes that long, in a trace of its own.
pub(crate) fn span(id: u8, name: &str, millis: u64) -> Span {
    Span {
        trace_id: vec![id; 16],
        span_id: vec![id; 8],
        name: name.to_owned(),
        kind: 2,
        start_time_unix_nano: 1_000_000_000_000,
        end_time_unix_nano: 1_000_000_000_000 + millis * 1_000_000,
        ..Span::default()
    }
}

/// The value of a record with spans of one resource.
pub(crate) fn record(resource: &[(&str, &str)], spans: Vec<Span>) -> Vec<u8> {
    let attributes = resource.iter().map(|(key, value)| attribute(key, value)).collect();
    let scope = InstrumentationScope { name: "lib".to_owned(), ..InstrumentationScope::default() };
    let group = ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { scope: Some(scope), spans, schema_url: String::new() }],
        schema_url: String::new(),
    };
    TracesData { resource_spans: vec![group] }.encode_to_vec()
}

/// Notes series as lines such as `name{a="b"} 1`. The first sample of a series ends with ` new`.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    pub(crate) lines: Vec<String>,
    /// It is full with so many; 0: never.
    pub(crate) max: usize,
}

impl SeriesSink for Lines {
    fn add(&mut self, series: &Series<'_>) {
        let le = series.le.map(|le| ("le", le));
        let labels = series.labels.iter().copied().chain(le).map(|(name, value)| format!("{name}={value:?}"));
        let labels: Vec<String> = labels.collect();
        let value = match series.value {
            SeriesValue::Number(value) => value.to_string(),
            SeriesValue::Histogram(histogram) => format!("histogram of {}", histogram.count().as_f64()),
            SeriesValue::Ended => "ended".to_owned(),
        };
        let exemplar = series.exemplar.map_or_else(String::new, |exemplar| format!(" # {}", exemplar.value));
        let new = if series.is_new { " new" } else { "" };
        let name = [series.metric.name, series.suffix].concat();
        self.lines.push(format!("{name}{{{}}} {value}{exemplar}{new}", labels.join(",")));
    }

    fn is_full(&self) -> bool {
        self.max > 0 && self.lines.len() >= self.max
    }
}
