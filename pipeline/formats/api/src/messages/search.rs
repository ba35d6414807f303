//! The responses of `/api/search`: in one piece, or in lines while the search runs.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Advice, SearchMetrics};
use crate::value::{KeyValue, Number, is_default};

/// The traces that a search has found.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct SearchResponse {
    /// They are in the requested order.
    pub traces: Vec<Trace>,
    /// What the search has read.
    pub metrics: SearchMetrics,
    /// What to ask instead.
    #[serde(flatten)]
    pub advice: Advice,
}

/// One line of a search that is answered while it runs.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
#[allow(missing_docs, reason = "the type of each variant describes it")]
pub enum SearchLine {
    Progress(Box<SearchProgress>),
    Failure(SearchFailure),
}

/// The whole answer of a search so far. It replaces the previous line.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct SearchProgress {
    /// They are in the requested order.
    pub traces: Vec<Trace>,
    /// What the search has read.
    pub metrics: SearchMetrics,
    /// Marks the last line.
    #[serde(skip_serializing_if = "is_default")]
    pub done: bool,
    /// Only with `maxAge`: traces from this time on may be missing. It is in RFC 3339.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub as_of: String,
    /// How far back the search has looked for certain, in Unix nanoseconds. In the last line it means that the time
    /// ran out, or that a part is done: the same request with this as its `end` goes on.
    #[serde(skip_serializing_if = "is_default")]
    pub searched_since: Number<u64>,
    /// The same reasons one by one, except that the time ran out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// What to ask instead.
    #[serde(flatten)]
    pub advice: Advice,
}

/// The last line of a search that has failed.
#[derive(Debug, Serialize, JsonSchema)]
pub struct SearchFailure {
    /// Why it has failed.
    pub error: SearchError,
}

/// An error that came after the response had begun.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct SearchError {
    /// As in the header `X-Vivace-Error-Code`.
    pub code: String,
    /// The error, for people.
    pub message: String,
    /// The HTTP status that it would have had.
    pub status: u16,
    /// Set if the range was too much for one request. With this parameter, the same request searches it in parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub continuation: Option<String>,
}

/// A trace that a search has found.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default, rename = "FoundTrace")]
pub struct Trace {
    /// Its id, in hex without leading zeros.
    #[serde(rename = "traceID", skip_serializing_if = "String::is_empty")]
    #[schemars(!skip_serializing_if)]
    pub id: String,
    /// The service of its root.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub root_service_name: String,
    /// The name of its root.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub root_trace_name: String,
    /// Its start; none if no span has one.
    #[serde(skip_serializing_if = "is_default")]
    pub start_time_unix_nano: Number<u64>,
    /// Its duration.
    #[serde(skip_serializing_if = "is_default")]
    pub duration_ms: u32,
    /// Its exact duration. Only lines of JSON have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_nanos: Option<Number<u64>>,
    /// The duration of its root. Only lines of JSON have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root_duration_nanos: Option<Number<u64>>,
    /// Whether its root has failed. Only lines of JSON have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub root_failed: Option<bool>,
    /// The server span that stands for its root, if that is missing or has handed the request over. Only lines of JSON
    /// have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<FoundRequest>,
    /// One of `spanSets`, for old clients of Tempo.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub span_set: Option<Spanset>,
    /// The spans that match.
    pub span_sets: Vec<Spanset>,
    /// Its spans, by service.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub service_stats: BTreeMap<String, Stats>,
}

impl Trace {
    /// The duration of its root, or of the span that stands for it.
    pub fn request_nanos(&self) -> Option<u64> {
        self.request
            .as_ref()
            .map_or(self.root_duration_nanos, |request| request.duration_nanos)
            .map(|nanos| nanos.0)
    }

    /// Whether that span has failed.
    pub fn request_failed(&self) -> Option<bool> {
        self.request.as_ref().map(|request| request.failed).or(self.root_failed)
    }

    /// The number of its spans.
    pub fn span_count(&self) -> u64 {
        self.service_stats.values().map(|stats| u64::from(stats.span_count)).sum()
    }

    /// The number of its failed spans.
    pub fn error_count(&self) -> u64 {
        self.service_stats.values().map(|stats| u64::from(stats.error_count)).sum()
    }
}

/// The span that names a trace in place of its root.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct FoundRequest {
    /// Its service.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// Its name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its duration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration_nanos: Option<Number<u64>>,
    /// Whether it has failed.
    pub failed: bool,
}

/// A group of spans that match.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "SpanSet")]
pub struct Spanset {
    /// Up to `spss` of them.
    pub spans: Vec<Span>,
    /// The number of all of them.
    #[serde(skip_serializing_if = "is_default")]
    pub matched: u32,
    /// The values by which they were grouped, and their aggregates.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub attributes: Vec<KeyValue>,
}

/// A span that matches.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default, rename = "FoundSpan")]
pub struct Span {
    /// Its id, in hex.
    #[serde(rename = "spanID", skip_serializing_if = "String::is_empty")]
    #[schemars(!skip_serializing_if)]
    pub id: String,
    /// Its name.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Its start.
    #[serde(skip_serializing_if = "is_default")]
    pub start_time_unix_nano: Number<u64>,
    /// Its duration.
    #[serde(skip_serializing_if = "is_default")]
    pub duration_nanos: Number<u64>,
    /// The attributes that the query names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub attributes: Vec<KeyValue>,
}

/// The spans of one service in a trace.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default, rename = "ServiceStats")]
pub struct Stats {
    /// The number of spans.
    #[serde(skip_serializing_if = "is_default")]
    pub span_count: u32,
    /// The number of failed spans.
    #[serde(skip_serializing_if = "is_default")]
    pub error_count: u32,
}
