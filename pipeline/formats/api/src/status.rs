//! The messages of `/api/status/overview`: the problems of an installation, and what it stores.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The state of an installation. What is unknown is null. Counters restart with their process.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct StatusOverview {
    /// The version of the process that answers.
    pub version: String,
    /// When the answer was made.
    pub at_unix_ms: u64,
    /// The stages of that process.
    pub stages: Vec<String>,
    /// What needs an operator, in all processes that were asked.
    pub problems: Vec<Problem>,
    /// The partitions of the spans topic.
    pub partitions: Vec<PartitionStatus>,
    /// The time from the acknowledgement until a search finds a trace. It needs the prober.
    pub queryable_seconds: Option<Quantiles>,
    /// The blocks by size class.
    pub blocks: Option<Vec<SizeClass>>,
    /// The blocks that await compaction.
    pub backlog: Option<Backlog>,
    /// The data folder; none on Kafka.
    pub disk: Option<DiskReport>,
    /// What was refused, by reason.
    pub refusals: Vec<Refusal>,
    /// Why senders were refused in the last ten minutes.
    pub refused_senders: Vec<RefusedSenders>,
    /// What was repaired in spans, by reason.
    pub repairs: Option<Vec<Repair>>,
    /// The caches of results and of blocks.
    pub caches: Vec<Cache>,
    /// The tenants that have blocks or have sent spans.
    pub tenants: Option<Vec<TenantStatus>>,
    /// Sentences that say why values are unknown.
    pub missing: Vec<String>,
    /// The sentence of `missing` that says how to run a prober. To run none is a choice, not a fault.
    pub prober_advice: Option<String>,
}

/// A partition of the spans topic.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct PartitionStatus {
    /// Its number.
    pub partition: u32,
    /// Its ingester. One that has crashed shows for two more minutes.
    pub owner: Option<String>,
    /// The offset at which its log ends.
    pub log_end: Option<u64>,
    /// The offset at which its blocks end.
    pub stored_end: Option<u64>,
    /// The records that its ingester has not read, measured twice a minute.
    pub lag: Option<u64>,
    /// The number of its blocks.
    pub blocks: Option<usize>,
    /// The size of its blocks.
    pub bytes: Option<u64>,
    /// When its newest block was written.
    pub newest_block_unix_ms: Option<u64>,
}

/// Totals of some blocks.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Stored {
    /// The number of blocks.
    pub blocks: u64,
    /// The size of these blocks.
    pub bytes: u64,
    /// The spans in these blocks.
    pub spans: u64,
}

/// The blocks that are larger than those of the previous class.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct SizeClass {
    /// The size of the largest block that it may have; none for the last class.
    pub bytes_max: Option<u64>,
    /// The totals of its blocks.
    #[serde(flatten)]
    pub stored: Stored,
}

/// What a tenant has stored and sent.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct TenantStatus {
    /// Its name.
    pub tenant: String,
    /// The totals of its blocks.
    #[serde(flatten)]
    pub stored: Stored,
    /// The start of its oldest stored span.
    pub oldest_unix_ms: Option<u64>,
    /// The spans that distributors have received.
    pub received_spans: Option<u64>,
    /// The size of these spans.
    pub received_bytes: Option<u64>,
}

/// Something that needs an operator.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Problem {
    /// What it concerns, such as a stage, a dependency, `process`, `blocks`, `losses` or `retention`.
    pub name: String,
    /// What is wrong, and what to do.
    pub message: String,
}

impl Problem {
    /// A problem of what `name` names.
    #[must_use]
    pub fn new(name: &str, message: String) -> Self {
        Self { name: name.to_owned(), message }
    }
}

/// Quantiles of a time, in seconds.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Quantiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
}

/// The blocks that await compaction.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Backlog {
    /// Their number.
    pub blocks: u64,
    /// The age of the oldest.
    pub seconds: u64,
}

/// How often something was refused for one reason.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Refusal {
    /// `spans`, `senders`, `queries`, `access` or `memory`.
    pub what: String,
    /// The reason. One that ends in `(whole requests)` counts requests, not spans.
    pub reason: String,
    /// The number of refusals.
    pub count: u64,
}

/// How often spans were repaired in one way.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Repair {
    /// What was wrong.
    pub reason: String,
    /// The number of repairs.
    pub count: u64,
}

/// The use of a cache.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Cache {
    /// What it holds, or where it is.
    pub name: String,
    /// The lookups that it has answered.
    pub hits: u64,
    /// The other lookups.
    pub misses: u64,
    /// The size of what it holds.
    pub bytes: Option<u64>,
}

/// The senders that were refused for one cause. Only the process that refused a sender can describe it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct RefusedSenders {
    /// The cause, as the metric `vivace_distributor_refusals_total` names it.
    pub cause: String,
    /// What happened.
    pub summary: String,
    /// What to do. Code stands in backticks.
    pub remedy: String,
    /// Whether no spans were refused, but metrics, logs or profiles.
    pub harmless: bool,
    /// The refusals since the start of the processes, of the tenants that were refused recently.
    pub count: u64,
    /// The time of the last refusal.
    pub last_unix_ms: u64,
    /// The tenant of the last sender.
    pub tenant: Option<String>,
    /// What was wrong with its request, such as the path or the origin.
    pub detail: Option<String>,
    /// Its IP address, or that of its proxy.
    pub address: Option<String>,
    /// Its header `User-Agent`.
    pub user_agent: Option<String>,
}

/// The state of the data folder of a single server.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct DiskReport {
    /// The size of Vivace's files in it.
    pub used_bytes: u64,
    /// The size of the other files in it.
    pub foreign_bytes: u64,
    /// The limit of the folder; none if it has none.
    pub limit_bytes: Option<u64>,
    /// The free space of its volume.
    pub available_bytes: u64,
    /// The days of traces that fit, at the current rate.
    pub estimated_days: Option<f64>,
    /// The estimate as a sentence.
    pub estimate: Option<String>,
    /// What an operator should do before spans are refused.
    pub warning: Option<String>,
    /// The last tenants that have lost traces to the limit, the most recent first.
    pub deleted: Deletions,
}

/// The tenants that have lost traces, the most recent first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Deletions(pub Vec<TenantDeletions>);

/// What a tenant has lost to the limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct TenantDeletions {
    /// Its name.
    pub tenant: String,
    /// The number of deleted spans.
    pub spans: u64,
    /// Those of them that went on arrival, because they were older than what the limit keeps.
    pub imported_spans: u64,
    /// The end of the newest deleted span.
    pub newest_unix_ms: u64,
    /// The time of the last deletion.
    pub at_unix_ms: u64,
}
