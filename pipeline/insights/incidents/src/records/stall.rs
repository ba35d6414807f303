//! A stall of the watcher: the incident that Vivace itself has while it cannot judge a tenant's spans.
//! It is no [`Incident`](vivace_detector::Incident), because it has no series, symptom or culprit, and must be stored
//! while the detector cannot run.

use serde::{Deserialize, Serialize};
use vivace_api::changes::{Change, ChangeKind, IncidentState};
use vivace_api::sentence::PartKind;
use vivace_detector::{Minute, Service, Signal, incident_id};

use crate::phrase::{Phrase, phrase};

/// Stands in for the service in the id of a stall.
const ID_SERVICE: &str = "the watcher of Vivace";

/// A time in which spans were not judged, so that nobody would have been told of an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stall {
    /// Since when spans have waited to be judged.
    pub since_ms: u64,
    /// When the watcher caught up.
    pub until_ms: Option<u64>,
    /// Why it could not judge them, when it last tried.
    pub cause: StallCause,
    /// When a watcher last said that it is open.
    pub confirmed_ms: u64,
}

/// Why spans are not judged. All who may read a tenant see it, so only the status has the error itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StallCause {
    /// Judging takes too long, or the counts do not advance.
    Behind,
    /// The series exceed a limit of memory.
    TooManySeries,
    /// Queries fail.
    #[serde(other)]
    Unreadable,
}

impl StallCause {
    /// What an operator can do, as a sentence without its full stop.
    #[must_use]
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Behind => {
                "Check that the compactors keep up, and give the query-frontends and queriers more CPU"
            }
            Self::TooManySeries => {
                "Give the query-frontends and queriers more memory, or leave out spans with \
                 VIVACE_INCIDENTS_IGNORED_SPANS"
            }
            Self::Unreadable => "Check the queriers, the message log and the bucket",
        }
    }

    const fn sentence(self) -> &'static str {
        match self {
            Self::Behind => "The watcher cannot keep up with the spans",
            Self::TooManySeries => "The watcher lacks the memory for all services",
            Self::Unreadable => "The watcher cannot read the spans",
        }
    }
}

impl Stall {
    /// Interval in which a watcher confirms an open stall.
    pub const CONFIRM_EVERY_MS: u64 = 5 * 60_000;

    /// Whether it is open only because watching was switched off meanwhile, so that nobody will end it.
    pub(crate) const fn is_abandoned(&self, now_ms: u64) -> bool {
        self.until_ms.is_none() && self.confirmed_ms + 3 * Self::CONFIRM_EVERY_MS < now_ms
    }

    /// Its id, in the form that all incidents have.
    #[must_use]
    pub fn id(&self) -> String {
        let since = Minute::try_from(self.since_ms / 60_000).unwrap_or(Minute::MAX);
        let service = Service { name: ID_SERVICE.to_owned(), namespace: None };
        incident_id(since, None, &service, Signal::Stopped)
    }

    /// The stall as people read it, without its answers.
    #[must_use]
    pub fn change(&self) -> Change {
        let is_open = self.until_ms.is_none();
        let figure = "not looking for incidents";
        let verb = if is_open { "Vivace is " } else { "Vivace was " };
        let summary = phrase![verb, Phrase::of(PartKind::Figure, figure)];

        let detail = if is_open {
            format!(
                "{}, so no outage is reported. {}. The status has the details.",
                self.cause.sentence(),
                self.cause.remedy()
            )
        } else {
            "The watcher has caught up.".to_owned()
        };

        Change {
            id: Some(self.id()),
            state: Some(if is_open { IncidentState::Open } else { IncidentState::Ended }),
            kind: ChangeKind::Unwatched,
            trouble: is_open,
            urgent: true,
            summary: summary.text(),
            summary_parts: summary.into_parts(),
            figure: figure.to_owned(),
            detail,
            since_ms: self.since_ms,
            until_ms: self.until_ms,
            last_bad_ms: self.until_ms.unwrap_or(self.since_ms),
            ..Change::default()
        }
    }

    /// As it was known at a time; none if it had not begun.
    pub(crate) fn as_of(self, at_ms: u64) -> Option<Self> {
        let until_ms = self.until_ms.filter(|until_ms| *until_ms <= at_ms);
        (self.since_ms < at_ms).then_some(Self { until_ms, ..self })
    }
}
