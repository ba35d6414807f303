//! Why an answer lacks what Tempo has, or some of it.

use std::time::Duration;

/// A message quotes at most this many characters of what Tempo says.
const QUOTED_CHARACTERS_MAX: usize = 300;

/// Why Tempo's part is missing or incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteError {
    pub(crate) cause: Cause,
    /// The caller reads it, so it has no URL and no credential.
    pub(crate) reason: String,
    /// The longest time range of metrics, if Tempo has refused a longer one.
    pub(crate) range_max: Option<Duration>,
}

/// The warning of an answer that lacks spans of Tempo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteGap {
    pub(crate) cause: Cause,
    /// What the caller reads.
    pub message: String,
}

/// The kinds of errors, the most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A mask, a redaction or the separation of tenants would not hold.
    Forbidden,
    /// Tempo cannot answer such a query.
    Unsupported,
    /// Tempo cannot be reached, or is too slow.
    Unanswered,
    /// Its answer is an error, or cannot be used.
    Failed,
    /// Its answer is used, but is incomplete.
    Partial,
}

impl RemoteGap {
    /// A gap that is no failure: the answer is as good as Tempo allows.
    pub(crate) fn partial(message: &str) -> Self {
        Self { cause: Cause::Partial, message: message.to_owned() }
    }
}

impl RemoteError {
    pub(crate) fn new(cause: Cause, reason: impl Into<String>) -> Self {
        Self { cause, reason: reason.into(), range_max: None }
    }

    pub(crate) fn unreadable(problem: impl std::fmt::Display) -> Self {
        let problem = clipped(&problem.to_string());
        Self::new(Cause::Failed, format!("the answer of Tempo cannot be read: {problem}"))
    }
}

impl Cause {
    /// The label in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Forbidden => "forbidden",
            Self::Unsupported => "unsupported",
            Self::Unanswered => "unanswered",
            Self::Failed => "failed",
            Self::Partial => "partial",
        }
    }

    /// Whether operators should look into it.
    pub(crate) const fn is_failure(self) -> bool {
        matches!(self, Self::Unanswered | Self::Failed)
    }
}

/// The beginning of what Tempo says, in one line.
pub(crate) fn clipped(text: &str) -> String {
    let beginning = text.trim().chars().take(QUOTED_CHARACTERS_MAX);
    beginning.map(|character| if character.is_control() { ' ' } else { character }).collect()
}
