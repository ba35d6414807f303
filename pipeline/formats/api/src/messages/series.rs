//! The responses of metrics queries: series over time, or one value for each series.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Advice, SearchMetrics};
use crate::estimate::Estimate;
use crate::value::{Double, KeyValue, Number, is_default};

// The server's `List` makes each series when it is written, so that their samples are not all in memory twice.
/// The result of a metrics query over time.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "RangeResponse")]
pub struct RangeResponse<List = Vec<RangeSeries>> {
    /// One for each combination of labels.
    pub series: List,
    /// The length of a step in nanoseconds. With `timeZone`, a day counts as 24 hours.
    #[serde(skip_serializing_if = "is_default")]
    pub step: Number<u64>,
    /// What it has read, and what it lacks.
    #[serde(flatten)]
    pub details: MetricsDetails,
}

/// A time series.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct RangeSeries {
    /// What tells it from the others.
    pub labels: Vec<KeyValue>,
    /// Its values, ordered by time.
    pub samples: Vec<Sample>,
    /// Some of its spans.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exemplars: Vec<Exemplar>,
}

/// The value of a series for one step.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Sample {
    /// The time of the step.
    pub timestamp_ms: Number<u64>,
    /// The value. An estimate has no sample for a step of which it has read no span.
    pub value: Double,
    /// Empty unless the value is an estimate.
    #[serde(flatten)]
    pub margin: Margin,
}

/// Where the exact value of an estimate lies, with a confidence of 95 %. It needs `hints=true`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Margin {
    /// The lower bound of an estimate, with a confidence of 95 %; absent if there is none, as for a minimum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub low: Option<f64>,
    /// The upper bound; absent if there is none, as for a maximum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub high: Option<f64>,
    /// Marks an estimate that too few traces support.
    #[serde(skip_serializing_if = "is_default")]
    pub too_few: bool,
}

/// A span of a series.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Exemplar {
    /// Its `trace:id` and `span:id`.
    pub labels: Vec<KeyValue>,
    /// Its value.
    pub value: Double,
    /// Its time.
    pub timestamp_ms: Number<u64>,
}

/// The result of a metrics query for a whole time range.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct InstantResponse {
    /// One for each combination of labels.
    pub series: Vec<InstantSeries>,
    /// What it has read, and what it lacks.
    #[serde(flatten)]
    pub details: MetricsDetails,
}

/// A series with one value.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct InstantSeries {
    /// What tells it from the others.
    pub labels: Vec<KeyValue>,
    /// The value.
    pub value: Double,
    /// Empty unless the value is an estimate.
    #[serde(flatten)]
    pub margin: Margin,
}

/// What both results of metrics queries have.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct MetricsDetails {
    /// What the query has read.
    pub metrics: SearchMetrics,
    /// Marks a partial answer.
    #[serde(skip_serializing_if = "is_default")]
    pub status: PartialStatus,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// What to ask instead.
    #[serde(flatten)]
    pub advice: Advice,
    /// Marks numbers from a sample. It needs `hints=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimate: Option<Estimate>,
    /// The unit of the values. It needs `hints=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<SeriesUnit>,
    /// The unit of the label `__bucket` of a histogram. It needs `hints=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket_unit: Option<SeriesUnit>,
}

impl MetricsDetails {
    /// Whether the answer lacks something; `message` says what.
    pub fn is_partial(&self) -> bool {
        self.status == PartialStatus::Partial
    }
}

/// A complete answer has no status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "the OpenAPI document would list them")]
pub enum PartialStatus {
    Partial,
    #[default]
    #[serde(other)]
    #[schemars(skip)]
    Complete,
}

/// What the numbers of a metrics query measure. A ratio, a product and an attribute that is no duration are a `number`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[allow(missing_docs, reason = "the OpenAPI document would list them")]
pub enum SeriesUnit {
    Number,
    Spans,
    SpansPerSecond,
    Seconds,
    #[serde(other)]
    #[schemars(skip)]
    OfLaterRelease,
}
