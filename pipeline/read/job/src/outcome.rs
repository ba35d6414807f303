//! What a job has found, and what it leaves to other jobs.

use vivace_model::scan::TimeRange;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DurationBounds, RemainingRowGroups, Subjob};

/// The answer to a job.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct JobOutcome {
    /// Traces, series, tags or spans, in parts.
    pub results: Vec<Found>,
    /// None if the results are all that the job stands for.
    pub follow_up: Option<FollowUp>,
}

/// The work that remains after a job.
#[derive(Clone, Debug, PartialEq)]
pub enum FollowUp {
    /// Counts have answered, except for these times. They ascend, and there may be none.
    Gaps(Vec<TimeRange>),
    /// Indexes leave these row groups. The blocks of digests that are not named have to be scanned whole.
    RowGroups(Vec<RemainingRowGroups>),
    /// The slowest traces are among these, or ran during these times.
    DurationBounds(DurationBounds),
    /// Other jobs have to search these traces.
    Split(Vec<Subjob>),
    /// The querier could not use the digest. All its blocks have to be scanned.
    Declined,
    /// The results of rollups exceed the limit of a job. Those of fewer pipelines, or of a scan's jobs, may fit.
    TooLarge,
}

impl JobOutcome {
    /// The outcome of a job that has left nothing.
    #[must_use]
    pub fn complete(found: Found) -> Self {
        Self { results: vec![found], follow_up: None }
    }

    /// The outcome of a job that could not use its digest.
    #[must_use]
    pub const fn declined() -> Self {
        Self { results: Vec::new(), follow_up: Some(FollowUp::Declined) }
    }

    /// The outcome of a job whose rollups give more results than it may return.
    #[must_use]
    pub const fn too_large() -> Self {
        Self { results: Vec::new(), follow_up: Some(FollowUp::TooLarge) }
    }
}
