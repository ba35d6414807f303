//! The response of the routes below `/api/plan`: what a query will read, from where, and what would make it cheaper.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The plan of a query. A caller with a mask gets only the obstacles that follow from its own request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Plan {
    /// What the query reads and why, in one sentence.
    pub summary: String,
    /// What each access path contributes, from the cheapest to the most expensive.
    pub reads: Vec<PathRead>,
    /// Why spans are scanned although a cheaper path exists, the most spans first.
    pub obstacles: Vec<Obstacle>,
    /// The error with which the query would be refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
    /// Whether an earlier Tempo is asked, too. Its part is not in the plan.
    pub asks_history: bool,
}

/// A way to get at spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AccessPath {
    /// The spans that are not in blocks yet.
    Recent,
    /// Counts and durations by minute and hour.
    Rollups,
    /// Counts and durations of the calls between services, by hour.
    Calls,
    /// The names of attributes, and their values if these are few.
    Names,
    /// The index of trace ids.
    TraceIdIndex,
    /// The index of the values of attributes.
    ValueIndex,
    /// The Bloom filters of trace ids in blocks.
    BloomFilters,
    /// The samples of whole traces that digests store.
    StoredSamples,
    /// A scan of some row groups, or of some traces.
    Sample,
    /// A scan of blocks.
    Scan,
    /// A path of a later version.
    #[serde(other)]
    Other,
}

/// What a query reads by one access path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PathRead {
    /// The access path.
    pub path: AccessPath,
    /// Its name for people.
    pub title: String,
    /// The jobs that queriers get. A scan of full traces may split into more.
    pub jobs: u64,
    /// About the spans that it answers for, or whose row groups a scan reads. Those of recent data are unknown.
    /// If a query makes several passes, these are the spans of the one that scans most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spans: Option<u64>,
    /// The blocks that it opens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocks: Option<u64>,
    /// About the size of what it searches of these blocks. Only the columns that the query names are read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

/// Why an access path does not answer for some spans.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Obstacle {
    /// The path that does not apply.
    pub path: AccessPath,
    /// The code of the reason, as in the metric `vivace_query_frontend_planned_spans_total`.
    pub reason: String,
    /// About the spans that are scanned instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spans: Option<u64>,
    /// The reason as a sentence. Code is in backticks.
    pub text: String,
    /// What would make the query cheaper, as a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
}

impl AccessPath {
    /// Its code in JSON and in metrics.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Recent => "recent",
            Self::Rollups => "rollups",
            Self::Calls => "calls",
            Self::Names => "names",
            Self::TraceIdIndex => "trace_id_index",
            Self::ValueIndex => "value_index",
            Self::BloomFilters => "bloom_filters",
            Self::StoredSamples => "stored_samples",
            Self::Sample => "sample",
            Self::Scan => "scan",
            Self::Other => "other",
        }
    }
}
