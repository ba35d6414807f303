//! The JSON responses of searches, metrics queries and tag lookups: Tempo's fields, and those that Vivace adds.
//! The server writes these types, the OpenAPI document describes them, and clients read them.
//!
//! They follow protobuf's JSON mapping: empty fields are left out, except the main lists. Clients of Tempo reject
//! unknown fields, so Vivace's own are set only for clients that are known to read them.

mod search;
mod series;
mod tags;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::search::{
    FoundRequest, SearchError, SearchFailure, SearchLine, SearchProgress, SearchResponse, Span, Spanset,
    Stats, Trace,
};
pub use self::series::{
    Exemplar, InstantResponse, InstantSeries, Margin, MetricsDetails, PartialStatus, RangeResponse,
    RangeSeries, Sample, SeriesUnit,
};
pub use self::tags::{JobMetrics, TagNamesV1, TagNamesV2, TagScope, TagValue, TagValuesV1, TagValuesV2};
use crate::suggestion::Suggestion;
use crate::value::{Number, is_default};

/// The service name of a trace that lacks its root span.
pub const NO_ROOT: &str = "<root span not yet received>";
/// The message of a trace that is asked for as stored, and lacks the spans that the caller may not see.
pub const MASKED_TRACE: &str = "the spans that your mask hides are left out";

/// The warning that acknowledged spans were lost. Their time follows.
pub const LOST_SPANS: &str = "Vivace may have lost some spans that arrived";
/// Why a trace may not be found, although all spans were read.
pub const NO_TRACE_ADVICE: &str = "check that the id has all its digits, and the tenant. \
    The trace may also not have been sampled, still be on its way, or have expired";

/// What a query has read, and its progress.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct SearchMetrics {
    /// The traces that were read.
    #[serde(skip_serializing_if = "is_default")]
    pub inspected_traces: u32,
    /// The bytes that were read.
    #[serde(skip_serializing_if = "is_default")]
    pub inspected_bytes: Number<u64>,
    /// The blocks that the jobs are for.
    #[serde(skip_serializing_if = "is_default")]
    pub total_blocks: u32,
    /// The jobs that are done. A query may end before all of them are.
    #[serde(skip_serializing_if = "is_default")]
    pub completed_jobs: u32,
    /// The number of jobs.
    #[serde(skip_serializing_if = "is_default")]
    pub total_jobs: u32,
    /// The size of these blocks.
    #[serde(skip_serializing_if = "is_default")]
    pub total_block_bytes: Number<u64>,
    /// The spans that were read.
    #[serde(skip_serializing_if = "is_default")]
    pub inspected_spans: Number<u64>,
}

/// What Vivace says about a query, besides its result.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Advice {
    /// The same as sentences.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// Suggestions for the query and its parameters.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suggestions: Vec<Suggestion>,
    /// Whether `message` says only that the numbers are from a sample. It needs `hints=true`.
    #[serde(skip_serializing_if = "is_default")]
    pub only_sampled: bool,
}

/// The spans of a trace that have a text.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct TraceMatches {
    /// The 10,000 that started first.
    pub spans: Vec<MatchingSpan>,
    /// The number of all matches.
    pub total: usize,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// A span that has the text.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct MatchingSpan {
    /// Its id, in hex.
    pub id: String,
    /// OTLP's number of its kind. A client and its server may have the same id.
    pub kind: u8,
}

/// What an outline says about the whole trace.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct OutlineSummary {
    /// The version of the format.
    pub version: u32,
    /// The id of the trace, in hex.
    pub trace_id: String,
    /// The number of rows.
    pub spans: u64,
    /// The start of the trace, as a decimal number.
    pub start_unix_nano: Number<u64>,
    /// The duration of the trace.
    pub duration_nanos: u64,
    /// Why the outline is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Where the time went, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timing: Option<String>,
    /// Where the error began, and its message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// What was corrected in an odd trace, in sentences.
    pub notes: Vec<String>,
}
