//! The messages of `/api/answer` and `/api/incidents/answers`: what people have said about incidents.
//!
//! Times are Unix milliseconds. All strings are plain text, and come from users.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The answers of a tenant.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(rename = "IncidentAnswers", !default)]
pub struct Answers {
    /// The newest first, including those that have expired or were undone. A caller with a mask gets none.
    pub answers: Vec<IncidentAnswer>,
    /// Whether the caller may give and undo answers.
    pub may_answer: bool,
    /// The name that the caller's answers get; none without access control.
    pub author: Option<String>,
    /// Why the list may be incomplete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// An answer that was just given or undone.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct StoredAnswer {
    /// The answer, as the list has it.
    #[serde(flatten)]
    pub answer: IncidentAnswer,
    /// What its author should check, such as a name that matches nothing. The answer is stored all the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// An acknowledgement, a mute, "this is normal now", or an ignored error.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct IncidentAnswer {
    /// Its number within the tenant.
    pub id: u64,
    /// What it does.
    pub action: Action,
    /// The id of the incident that was answered; none for planned maintenance and for an ignored error.
    pub incident: Option<String>,
    /// What that incident was about, or what is maintained.
    pub scope: AnswerScope,
    /// The error that it ignores.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<IgnoredError>,
    /// When it takes effect.
    pub since_ms: u64,
    /// When a mute expires.
    pub until_ms: Option<u64>,
    /// Who gave it. Without access control, the caller chooses the name, and may give none.
    pub author: String,
    /// The author's reason.
    pub comment: String,
    /// When it was undone.
    pub undone_ms: Option<u64>,
    /// Who undid it.
    pub undone_by: Option<String>,
}

/// What an answer does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "AnswerAction")]
pub enum Action {
    /// Somebody works on the incident. It is sent again only if it turns critical, and when it ends.
    Acknowledge,
    /// No incident in the scope is sent. Planned maintenance is a mute that starts later.
    Mute,
    /// The incident ends, and its level counts as the usual one.
    Normal,
    /// A kind of error is marked as ignored in lists, and an incident that it accounts for is not sent.
    Ignore,
    /// An action of a later release, which has no effect here.
    #[default]
    #[serde(other)]
    Other,
}

/// The incidents that a mute covers. An absent name matches any.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct AnswerScope {
    /// The deployment environment; empty for spans without one.
    pub environment: Option<String>,
    /// The `service.namespace`, where services of several namespaces share a name.
    pub namespace: Option<String>,
    /// The service; empty for the incident that the spans of all services are missing.
    pub service: Option<String>,
    /// The database or host; empty for the incident that Vivace does not look for incidents.
    pub dependency: Option<String>,
    /// Whether it leaves out critical incidents: errors and silent services.
    pub only_warnings: bool,
}

/// A kind of error that is ignored. It has no message, because answers are never redacted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct IgnoredError {
    /// The `kind` of its groups in `/api/metrics/errors`.
    pub kind: String,
    /// How frequent it was when it was ignored. It mutes no incident in an environment without a level.
    pub levels: Vec<ErrorLevel>,
}

/// How frequent a kind of error is in one environment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct ErrorLevel {
    /// The deployment environment; none for spans without one.
    pub environment: Option<String>,
    /// Its errors in a million requests of its service.
    pub service_ppm: u32,
    /// The failures that it may have caused in a million requests of the operation that suffers most.
    pub operation_ppm: u32,
    /// Its errors in a million requests of each operation that suffers far more than its service, the worst first.
    pub broken_ppm: Vec<u32>,
}

/// An answer to an incident, a mute for a scope, or an error to ignore. Unknown fields are refused, since a typo would
/// widen the scope.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct NewAnswer {
    /// What to do.
    pub action: Action,
    /// The id of an incident. A mute also covers later incidents of its culprit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incident: Option<String>,
    /// Without an incident: the environment to mute.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// Without an incident: the service to mute, such as `orders` or `shop/api`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The `service.namespace` of that service, to tell it from others of its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Without an incident: the database or host to mute, such as `pg`, `postgresql` or `postgresql at pg`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dependency: Option<String>,
    /// The `kind` of the error group to ignore. It needs its `service`, and may have an `environment`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_kind: Option<String>,
    /// Mutes the whole tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
    /// When a mute starts: RFC 3339, or a Unix time. Default: now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// When a mute expires, at most 90 days from now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// How long a mute lasts, such as `2h`, in place of `end`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub duration: Option<String>,
    /// The reason, in up to 500 characters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// Who answers. With access control, the credential decides that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
}

/// The answer to undo.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "UndoAnswer")]
pub struct Undo {
    /// Its number.
    pub id: u64,
    /// Who undoes it. With access control, the credential decides that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
}

impl Action {
    /// Whether an incident is not sent while such an answer applies to it.
    #[must_use]
    pub const fn mutes(self) -> bool {
        matches!(self, Self::Mute | Self::Ignore)
    }
}

impl IncidentAnswer {
    /// The kind of error that it ignores.
    #[must_use]
    pub fn error_kind(&self) -> Option<&str> {
        self.error.as_ref().map(|error| error.kind.as_str())
    }

    /// Such as "Muted by on-call from 14:05 to 16:05: the index is rebuilt". `time` writes Unix milliseconds.
    pub fn sentence(&self, time: impl Fn(u64) -> String) -> String {
        let done = match self.action {
            Action::Acknowledge => "Acknowledged",
            Action::Mute => "Muted",
            Action::Normal => "Marked as normal",
            Action::Ignore => "Error ignored",
            Action::Other => "Answered",
        };
        let author = if self.author.is_empty() { String::new() } else { format!(" by {}", self.author) };
        let period = match self.until_ms {
            Some(until_ms) => format!("from {} to {}", time(self.since_ms), time(until_ms)),
            None => format!("at {}", time(self.since_ms)),
        };
        let separator = if self.comment.is_empty() { "" } else { ": " };
        format!("{done}{author} {period}{separator}{}", self.comment)
    }

    /// Whether it is in effect at this time.
    #[must_use]
    pub fn is_active(&self, at_ms: u64) -> bool {
        self.since_ms <= at_ms && !self.is_over(at_ms)
    }

    /// Whether it has expired or was undone by this time.
    #[must_use]
    pub fn is_over(&self, at_ms: u64) -> bool {
        self.until_ms.into_iter().chain(self.undone_ms).any(|end_ms| end_ms <= at_ms)
    }
}
