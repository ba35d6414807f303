//! The response of `/api/explain`: how requests differ from a baseline, and why.
//!
//! Without a baseline, the answer describes the mean request. All strings are plain text, and may come from spans.

mod baseline;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use vivace_model::counted;
use vivace_model::quantity::{duration, estimated_count, estimated_duration, percent};
use vivace_model::time_units::MILLISECOND;

pub use self::baseline::{Baseline, UnknownBaseline};
use crate::changes::Culprit;
use crate::differences::Comparison;
use crate::sentence::SentencePart;

/// How requests differ from a baseline, and why.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Explanation {
    /// The answer in one sentence, without a full stop.
    pub summary: String,
    /// The same sentence in parts.
    pub summary_parts: Vec<SentencePart>,
    /// What kind of answer it is.
    pub verdict: Verdict,
    /// What to look at, the likeliest first: for an incident, its culprits.
    pub culprits: Vec<Culprit>,
    /// TraceQL for the spans that were asked about, before a named baseline divides them. None for all roots.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    /// The service whose versions can be compared, if the query selects one but no version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The requests that were asked about.
    pub window: Side,
    /// The requests that they are compared with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Side>,
    /// The name of the baseline that was used, never `auto`. Without a name, it is `box` for durations, `others` for
    /// `baselineQuery`, and `time` for `baselineStart`.
    pub baseline_name: String,
    /// The requests of the window take at least this long, if a box or the baseline `usual` has chosen them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_duration_ms: Option<f64>,
    /// Significant findings first, and the likeliest cause first among them.
    pub findings: Vec<Finding>,
    /// The change of the mean duration that no finding accounts for.
    pub rest_ms: f64,
    /// Services, the likeliest cause first. They are ranked even if no finding is significant.
    pub suspects: Vec<Suspect>,
    /// The mean request, depth first, with one root for each operation.
    pub tree: Vec<Node>,
    /// What distinguishes the spans of the first finding. It counts sampled spans.
    pub attributes: Comparison,
    /// Sentences about the sample, and about what the answer cannot know.
    pub notes: Vec<String>,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// What kind of answer an explanation is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// At least one finding is significant, or the mean has clearly changed.
    Changed,
    /// No change is clearly more than chance.
    Unchanged,
    /// A side has too few requests to tell.
    TooFew,
    /// There is no baseline.
    #[default]
    #[serde(other)]
    Described,
}

/// The requests of the window or of the baseline.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Side {
    /// TraceQL that finds them.
    pub query: String,
    /// The start of their time range, in milliseconds since the epoch.
    pub start_ms: u64,
    /// The end of their time range, in milliseconds since the epoch.
    pub end_ms: u64,
    /// How many there are. It is an estimate if `sampled` is less.
    pub requests: u64,
    /// How many were read.
    pub sampled: u64,
    /// Their mean duration.
    pub mean_ms: f64,
    /// How far chance moves that mean, as a share of it: its 95 % margin.
    pub margin: f64,
    /// The share that failed, from 0 to 1.
    pub error_share: f64,
}

impl Side {
    /// Whether its numbers come from a sample of its requests.
    #[must_use]
    pub const fn is_estimate(&self) -> bool {
        self.sampled < self.requests
    }

    /// `120 requests`, or `about 4.7 million requests`.
    #[must_use]
    pub fn requests_in_words(&self) -> String {
        if self.is_estimate() {
            format!("about {} requests", estimated_count(self.requests as f64))
        } else {
            counted(self.requests, "request")
        }
    }

    /// `39.8 ms`, or `about 40 ms ±8 %`.
    #[must_use]
    pub fn mean_in_words(&self) -> String {
        let nanos = (self.mean_ms * MILLISECOND as f64) as u64;
        if !self.is_estimate() {
            return duration(nanos);
        }

        let margin = if self.margin > 0.0 { format!(" ±{}", percent(self.margin)) } else { String::new() };
        format!("about {}{margin}", estimated_duration(nanos))
    }
}

/// One change, or without a baseline one large part of the mean request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Finding {
    /// What has changed.
    pub kind: FindingKind,
    /// The service to look at.
    pub service: String,
    /// The database or host to look at, if the finding is about calls to one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dependency: Option<String>,
    /// One sentence with numbers. It has neither `detail` nor `who`.
    pub summary: String,
    /// The same sentence in parts.
    pub summary_parts: Vec<SentencePart>,
    /// The statement or the error message that the sentence is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// Marks further evidence against the culprit of the finding before it. Clients fold it into that one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub same_culprit: bool,
    /// Whether it is clearly more than chance, and large enough to matter.
    pub significant: bool,
    /// Its size in a few characters: `+118 ms` for the mean request, `8 % fail`, `× 3`.
    pub figure: String,
    /// What it adds to the mean duration of all requests.
    pub change_ms: f64,
    /// Its part of all changes of the mean duration in the same direction, from 0 to 1.
    pub share: f64,
    /// When it began, in milliseconds since the epoch. Only a silence has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since_ms: Option<u64>,
    /// The value that accounts for it, if one does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub who: Option<Who>,
    /// TraceQL that finds its spans in the window. For a missing call it finds them in the baseline.
    pub query: String,
    /// A typical trace of the window that shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub example: Option<Example>,
    /// A typical trace of the same operation in the baseline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline_example: Option<Example>,
    /// Its positions in the tree.
    pub nodes: Vec<usize>,
}

/// What has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum FindingKind {
    /// An operation spends more time itself.
    Slower,
    /// An operation or a wait takes less time.
    Faster,
    /// More time passes between a client and its server.
    Waiting,
    /// A call is repeated or retried more often.
    MoreCalls,
    /// The baseline does not have a call.
    NewCall,
    /// A call is gone or rarer, or requests end early.
    MissingCall,
    /// More errors begin in an operation.
    Errors,
    /// More requests are refused, as with HTTP's 4xx.
    Refusals,
    /// Messages wait longer in a queue.
    Queue,
    /// A service sends no spans.
    Silent,
    /// There are more or fewer requests.
    Traffic,
    /// The shares of the operations have changed.
    Mix,
    /// Without a baseline: a large part of the mean request.
    #[default]
    #[serde(other)]
    Time,
}

/// The value of an attribute that accounts for a finding.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Who {
    /// The name, with its scope.
    pub attribute: String,
    /// The value for display.
    pub value: String,
    /// The same in TraceQL: `resource.service.version = "1.5.0"`.
    pub condition: String,
    /// `Only with service.version = 1.5.0: 100 % of these, 0 % of the others.`
    pub summary: String,
}

/// A span of a trace.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct Example {
    /// The id of the trace, in hex.
    pub trace_id: String,
    /// The id of the span, in hex.
    pub span_id: String,
}

/// A service that may be the cause.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Suspect {
    /// Its `service.name`.
    pub service: String,
    /// Its part of the evidence, from 0 to 1.
    pub score: f64,
}

/// A row of the mean request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "TreeNode", !default)]
pub struct Node {
    /// 0 for the operation of a request.
    pub depth: usize,
    /// What it stands for.
    pub kind: NodeKind,
    /// The service of its spans.
    pub service: String,
    /// `GET /orders`, a statement, `between gateway and orders`, `wait in the queue receipts`.
    pub name: String,
    /// Whether requests do not wait for it, as behind a queue. Its time is then no part of their duration.
    pub background: bool,
    /// Its calls, time and errors in the window.
    pub window: NodeValues,
    /// The same in the baseline, if there is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<NodeValues>,
    /// Which differences from the baseline are more than chance.
    pub changed: NodeChanges,
}

/// Which numbers of a row differ from the baseline by more than chance, in the requests of its operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct NodeChanges {
    /// Its calls.
    pub calls: bool,
    /// Its own time.
    pub ms: bool,
    /// Its time with that of the rows below it that it waits for.
    pub total_ms: bool,
}

/// What a row of the mean request stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum NodeKind {
    /// A statement for a database.
    Statement,
    /// The time of a client span outside its server span.
    Between,
    /// The wait of a message.
    Queue,
    /// Small rows that were joined.
    Rest,
    /// Any other span.
    #[default]
    #[serde(other)]
    Operation,
}

/// Means over all requests of a side. Divided by the `calls` of its root, they are means over that operation.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct NodeValues {
    /// Calls per request.
    pub calls: f64,
    /// Its own time on the critical path. Without the background, these add up to the mean duration.
    pub ms: f64,
    /// Errors per request that began here.
    pub errors: f64,
    /// Failed calls per request, wherever their errors began. None if no call has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<f64>,
}
