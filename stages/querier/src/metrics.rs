//! Metrics of the querier.

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;
use tonic::Code;
use vivace_model::{histogram, metrics};

use crate::JobError;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum JobKind {
    Blocks,
    Recent,
    Search,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum OutcomeLabel {
    Done,
    /// The View of the caller was too old.
    Stale,
    /// Too many jobs wait.
    Refused,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct JobLabels {
    source: JobKind,
    outcome: OutcomeLabel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SourceLabels {
    source: JobKind,
}

/// Where recent data came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum RecentOrigin {
    /// The owner.
    Owner,
    /// The log, for the records that the owner had not reached.
    CatchUp,
    /// The log, because no owner answered.
    Log,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct RecentLabels {
    from: RecentOrigin,
}

metrics! {
    /// What a querier counts of its jobs and of its sources of recent data.
    pub struct Metrics: "vivace_querier_" {
        /// Jobs by source and outcome.
        jobs: Family<JobLabels, Counter>,
        // From 0.25 ms to 8 s.
        /// Duration of completed jobs.
        job_seconds as "job_duration_seconds": Family<SourceLabels, Histogram> =
            Family::new_with_constructor(|| histogram(0.000_25, 16)),
        /// Jobs that are running or sending their result.
        pub(crate) jobs_running: Gauge,
        /// Answers about recent data by where it came from.
        recent as "recent_answers": Family<RecentLabels, Counter>,
        /// Requests that an ingester did not answer.
        pub(crate) owner_failures: Counter,
        /// Answers that may lack the newest spans, because the end of the log could not be read.
        pub(crate) without_end as "answers_without_log_end": Counter,
        /// Bytes of records read from the log for queries.
        pub(crate) log_bytes as "log_read_bytes": Counter,
        /// Jobs that panicked, and were answered with an internal error.
        pub(crate) panics: Counter,
    }
}

impl Metrics {
    pub(crate) fn recent(&self, from: RecentOrigin) {
        self.recent.get_or_create(&RecentLabels { from }).inc();
    }

    pub(crate) fn job(&self, source: JobKind, started: Instant, result: Result<(), &JobError>) {
        let outcome = match result.map_err(JobError::code) {
            Ok(()) => OutcomeLabel::Done,
            Err(Code::FailedPrecondition) => OutcomeLabel::Stale,
            Err(Code::ResourceExhausted) => OutcomeLabel::Refused,
            Err(_) => OutcomeLabel::Failed,
        };
        self.jobs.get_or_create(&JobLabels { source, outcome }).inc();

        if matches!(result, Err(JobError::Panicked { .. })) {
            self.panics.inc();
        }
        if outcome == OutcomeLabel::Done {
            let seconds = started.elapsed().as_secs_f64();
            self.job_seconds.get_or_create(&SourceLabels { source }).observe(seconds);
        }
    }
}
