//! The responses of `/api/changes`, `/api/incidents`, `/api/metrics/breakdown` and `/api/metrics/heatmap`.
//!
//! Times are Unix milliseconds, and durations nanoseconds. All strings are plain text, and may come from spans.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answers::IncidentAnswer;
use crate::sentence::SentencePart;

/// What the message about incidents says if no span has their environment.
pub const NOTHING_COMPARED: &str = "no incident can be found";

/// Query parameters of `/api/explain`.
pub type ExplainParameters = BTreeMap<String, String>;

/// What changed, and how each service is doing.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Overview {
    /// The times of all curves.
    pub timeline: Timeline,
    /// Each change once, at its source. Those that are open at the end of the range come first, the worst at the top.
    /// Then come those that ended in the range or in the day before its end. Empty if all is as before.
    pub changes: Vec<Change>,
    /// The time by which the compared data had begun; none if there is too little to find a change.
    pub compared_since_ms: Option<u64>,
    /// The end of the time that was judged for incidents. Nothing is known about changes after it.
    pub judged_until_ms: Option<u64>,
    /// Whether that is minutes before the end of the range, because the watcher trails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub trailing: bool,
    /// The sources of changes, then the services that they affect, then the others by their requests.
    pub services: Vec<Service>,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The changes that do harm.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Incidents {
    /// The times of all curves.
    pub timeline: Timeline,
    /// Those that are open at the end of the range, the worst first. Then those that ended in it, the last first.
    pub incidents: Vec<Change>,
    /// The end of the time that was judged for incidents. Nothing is known about changes after it.
    pub judged_until_ms: Option<u64>,
    /// Whether that is minutes before the end of the range, because the watcher trails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub trailing: bool,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl Overview {
    /// The end of the judged time, if people must be told of it.
    #[must_use]
    pub fn trails_since_ms(&self) -> Option<u64> {
        self.judged_until_ms.filter(|_| self.trailing)
    }
}

impl Incidents {
    /// The end of the judged time, if people must be told of it.
    #[must_use]
    pub fn trails_since_ms(&self) -> Option<u64> {
        self.judged_until_ms.filter(|_| self.trailing)
    }
}

/// What has become of an incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum IncidentState {
    /// It goes on.
    Open,
    /// It has lasted for days without a recovery, so its level counts as the usual one.
    Norm,
    /// It is over.
    #[serde(other)]
    Ended,
}

/// Point `i` of a curve covers `stepMs` from `startMs + i * stepMs`. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Timeline {
    /// The start of the range, rounded down to a step.
    pub start_ms: u64,
    /// The end of the range. It cuts the last step.
    pub end_ms: u64,
    /// The length of a step.
    pub step_ms: u64,
    /// The number of steps.
    pub points: usize,
}

/// A change. It reads "`summary` since TIME. `detail`", or "`summary` from TIME to TIME. `detail`" if it is over.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Change {
    /// Set if it is an incident: any change but a harmless version, a new error or more traffic.
    /// `/incident?id=ID` is its link.
    pub id: Option<String>,
    /// The ids of the incidents that were merged into it. Their links open this one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    /// Set if it is an incident.
    pub state: Option<IncidentState>,
    /// What changed.
    pub kind: ChangeKind,
    /// Whether it does harm, and is not over.
    pub trouble: bool,
    /// Whether it has lasted and mattered enough for a message.
    pub urgent: bool,
    /// Whether a mute or an ignored error holds back its messages.
    pub muted: bool,
    /// The ids of the answers whose ignored errors account for it. Only the server knows them.
    #[serde(skip)]
    pub ignored_by: Vec<u64>,
    /// The answers that apply to it. A caller with a mask gets only their actions and times.
    pub answers: Vec<IncidentAnswer>,
    /// The name of the alert that has opened it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alert: Option<String>,
    /// The name by which a mute means that alert and its group. Only the server knows it.
    #[serde(skip)]
    pub alert_key: Option<String>,
    /// Its `deployment.environment.name`, if its spans have one. Each environment has incidents of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// What to look at, the likeliest first. There are several if the spans fit each.
    pub culprits: Vec<Culprit>,
    /// For each culprit that is a dependency, its product, such as `postgresql`. Only the server knows them.
    #[serde(skip)]
    pub culprit_systems: Vec<Option<String>>,
    /// The hosts at which the first culprit answers, if it is a service. Only the server knows them.
    #[serde(skip)]
    pub culprit_hosts: Vec<String>,
    /// The service in which it began; empty if the spans of all services are missing.
    pub service: String,
    /// Its `service.namespace`, if services of several namespaces have its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The operation that changed most; none if it is about the whole service.
    pub operation: Option<String>,
    /// The database or host whose calls account for it.
    pub dependency: Option<String>,
    /// Its `db.system.name`, if it is a database.
    pub dependency_system: Option<String>,
    /// Such as "orders GET /orders is 5.2 times slower". It begins with the service and the operation.
    pub summary: String,
    /// The summary in parts.
    pub summary_parts: Vec<SentencePart>,
    /// The part of the summary that says how much, such as "5.2 times slower".
    pub figure: String,
    /// Whole sentences with the numbers, the version and the affected services.
    pub detail: String,
    /// The detail in parts.
    pub detail_parts: Vec<SentencePart>,
    /// Such as "About 1,200 requests failed."; empty if that is not known.
    pub impact: String,
    /// Of an incident: about the requests of its service that failed, were refused, were slow or are missing.
    pub affected_requests: Option<u64>,
    /// When it began, which may be before the range.
    pub since_ms: u64,
    /// When it ended.
    pub until_ms: Option<u64>,
    /// The start of its last bad minute so far. Only the server knows it.
    #[serde(skip)]
    pub last_bad_ms: u64,
    /// When it became the norm.
    pub norm_since_ms: Option<u64>,
    /// Set while it is far worse than in its first time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub worsening: Option<Worsening>,
    /// The version that arrived with it.
    pub version: Option<String>,
    /// The kind of error that is new. An incident has the most frequent of those that it covers, only in
    /// `/api/changes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub new_error: Option<NewError>,
    /// Other services that changed because of it.
    pub affected: Vec<String>,
    /// Those of them that share their name, each with its namespace: `shop/api`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub affected_namesakes: Vec<String>,
    /// What changed, over time: the mean duration, the share of errors or refusals, requests per second, or the count
    /// of a new error in each step of at least a minute.
    pub curve: Vec<Option<f64>>,
    /// TraceQL that finds its requests, or the spans of a new error.
    pub query: String,
    /// The parameters of `/api/explain` that explain it.
    pub explain: ExplainParameters,
}

/// A kind of error that its service did not have before.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct NewError {
    /// Its reason, with `*` for the ids and numbers that differ.
    pub message: String,
    /// The number of stored spans in which it began. It is never extrapolated.
    pub count: u64,
    /// When the first of them started.
    pub first_ms: u64,
    /// The trace of the first, in hex; none if it could not be read.
    #[serde(rename = "traceID")]
    pub trace_id: Option<String>,
    /// The span of the first.
    #[serde(rename = "spanID")]
    pub span_id: Option<String>,
    /// The `service.version` of the first.
    pub version: Option<String>,
    /// TraceQL that finds its spans.
    pub query: String,
}

/// A node or link of the service graph that accounts for an incident.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Culprit {
    /// What it is.
    pub kind: CulpritKind,
    /// For display: `orders`, `orders (instance orders-2)`, `orders-db`, `the link from gateway to orders`.
    pub name: String,
    /// The service itself, that of the instance, or the one that the link leads to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The `service.namespace` of that service, if services of several namespaces have its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The pod or host, if the other instances of the service are healthy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// The database or host itself, or the one that the link leads to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dependency: Option<String>,
    /// The service at which the link starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
}

/// What a culprit is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum CulpritKind {
    /// A service as a whole.
    Service,
    /// One pod or host of a service.
    Instance,
    /// A database or host that sends no spans.
    Dependency,
    /// The calls of one service to a callee that serves its other callers well.
    Link,
    /// A kind of a later release.
    #[default]
    #[serde(other)]
    Other,
}

/// An outage within a milder incident. It gets a message of its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Worsening {
    /// A further id that finds the incident.
    pub id: String,
    /// When it became worse.
    pub since_ms: u64,
}

/// What changed, the worst kind first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ChangeKind {
    /// Vivace itself does not look for incidents, so any outage would go unreported. It has no explanation.
    Unwatched,
    /// More requests fail.
    Errors,
    /// A service sends no spans.
    Silent,
    /// More requests are refused, as with HTTP's 4xx.
    Refusals,
    /// A regular job has missed several runs.
    Stopped,
    /// Requests take longer.
    Slower,
    /// Messages wait longer for their consumer.
    Queue,
    /// There are fewer requests.
    LessTraffic,
    /// There are more requests.
    MoreTraffic,
    /// A service has a kind of error that it did not have before, and no incident covers it.
    NewError,
    /// A new version runs, and nothing became worse with it.
    Version,
    /// The alert of a saved view fires.
    Alert,
    /// Such an alert has no data, or is not evaluated, so it cannot fire. It has no explanation.
    BlindAlert,
    /// A kind of a later release.
    #[default]
    #[serde(other)]
    Other,
}

impl ChangeKind {
    /// Whether the alert of a saved view has found it, and not the detector.
    #[must_use]
    pub const fn is_of_alert(self) -> bool {
        matches!(self, Self::Alert | Self::BlindAlert)
    }

    /// Whether users get no responses, and not just late ones, nobody would know, or a team has asked to be woken.
    #[must_use]
    pub const fn is_critical(self) -> bool {
        matches!(self, Self::Unwatched | Self::Errors | Self::Silent | Self::Alert)
    }

    /// Whether it is found by spans that are missing.
    #[must_use]
    pub const fn is_absence(self) -> bool {
        matches!(self, Self::Silent | Self::Stopped | Self::LessTraffic)
    }
}

/// A service with spans in the range, or in the time that the range is compared with.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "ServiceHealth", !default)]
pub struct Service {
    /// Its `service.name`.
    pub name: String,
    /// Its requests.
    #[serde(flatten)]
    pub numbers: Numbers,
    /// Its lasting changes, the worst first, also those that another service causes.
    pub trends: Vec<Trend>,
    /// The end of the last step with spans, if it is silent or has none in the range.
    pub last_seen_ms: Option<u64>,
    /// Its versions in the range, the newest last.
    pub versions: Vec<Version>,
}

/// The numbers and curves of some spans.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Numbers {
    /// The number of spans.
    pub requests: u64,
    /// Spans per second, since the first data.
    pub rate: f64,
    /// The number of failed spans.
    pub errors: u64,
    /// The median duration, in nanoseconds.
    pub p50: u64,
    /// The 95th percentile, in nanoseconds.
    pub p95: u64,
    /// The longest duration, in nanoseconds.
    pub max: u64,
    /// The number of health checks and lasting connections that the durations leave out, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub untimed: Option<u64>,
    /// Rate, errors and durations for each step.
    pub curves: Curves,
    /// TraceQL that finds the spans.
    pub query: String,
}

/// A value for each step; none where it is unknown.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Curves {
    /// Spans per second. It is unknown before the first data, and while spans are still arriving.
    pub rate: Vec<Option<f64>>,
    /// The share of failed spans, from 0 to 1.
    pub error_share: Vec<Option<f64>>,
    /// The median duration, in nanoseconds.
    pub p50: Vec<Option<u64>>,
    /// The 95th percentile, in nanoseconds.
    pub p95: Vec<Option<u64>>,
}

/// A change that is not over, in a few words for a table.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Trend {
    /// What changed.
    pub kind: ChangeKind,
    /// Such as "5.2 times slower" or "9 % fail".
    pub figure: String,
    /// The environment that has it, if the row also has requests of another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// The namespace that has it, if services of several namespaces share the row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// When it began.
    pub since_ms: u64,
    /// The parameters of `/api/explain` that explain it.
    pub explain: ExplainParameters,
}

/// A value of `service.version`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Version {
    /// The value, such as `1.5.0`.
    pub name: String,
    /// The namespace that runs it, if services of several namespaces share the row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The step in which it arrived; none if it ran from the first data on.
    pub since_ms: Option<u64>,
    /// The end of its last step with spans.
    pub last_seen_ms: u64,
}

/// Spans by the values of some attributes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Breakdown {
    /// The times of all curves.
    pub timeline: Timeline,
    /// Rows with a trend come first, then those with most spans.
    pub rows: Vec<Row>,
    /// Whether there are more rows than the limit.
    pub more: bool,
    /// Which attribute may have been meant, if no span has one that the rows are grouped by.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The spans that have the same values.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "BreakdownRow", !default)]
pub struct Row {
    /// One for each parameter `by`; none if the spans lack the attribute.
    pub values: Vec<Option<String>>,
    /// Its spans.
    #[serde(flatten)]
    pub numbers: Numbers,
    /// Its lasting changes, the worst first. Empty if it is as before.
    pub trends: Vec<Trend>,
    /// The step in which the values first occurred; none if they did from the first data on.
    pub since_ms: Option<u64>,
    /// Marks an estimate that too few traces support. Its share of errors and its durations say little.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub too_few: bool,
    /// If it is extrapolated: about how many spans each stored one stands for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sender_weight: Option<u64>,
}

/// Spans by their start and duration.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Heatmap {
    /// The times of the columns.
    pub timeline: Timeline,
    /// Row `j` has the nanoseconds from `bounds[j]` to `bounds[j + 1]`, on a logarithmic scale. Empty without spans.
    pub bounds: Vec<u64>,
    /// For each step, the spans of each row.
    pub counts: Vec<Vec<u64>>,
    /// TraceQL that finds the spans.
    pub query: String,
}
