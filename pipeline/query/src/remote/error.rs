//! Why an answer lacks what Tempo has, or some of it.

use std::time::Duration;

/// Why Tempo's part is missing or incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteError {
    pub(crate) cause: Cause,
    /// For the caller: it has no URL and no credential.
    pub(crate) reason: String,
    /// The longest time range of metrics, if Tempo has refused a longer one.
    pub(super) range_max: Option<Duration>,
}

/// The kinds of errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A mask, a redaction or the separation of tenants would not hold.
    Forbidden,
    /// Tempo cannot answer such a query.
    Unsupported,
    /// Tempo cannot be reached, or is too slow.
    Unanswered,
    /// Its answer is an error, or cannot be used.
    Failed,
    /// Its answer is used, but is not all.
    Partial,
}

impl RemoteError {
    pub(crate) fn new(cause: Cause, reason: impl Into<String>) -> Self {
        Self { cause, reason: reason.into(), range_max: None }
    }

    pub(super) fn unreadable(problem: impl std::fmt::Display) -> Self {
        Self::new(
            Cause::Failed,
            format!("the answer of Tempo cannot be read: {}", clipped(&problem.to_string())),
        )
    }
}

impl Cause {
    /// The label in metrics.
    pub(super) const fn name(self) -> &'static str {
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
pub(super) fn clipped(text: &str) -> String {
    const CHARACTERS_MAX: usize = 300;
    text.trim().chars().take(CHARACTERS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
