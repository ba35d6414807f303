//! Sends jobs to queriers, and retries them elsewhere.
//! Owns: the choice of the querier, retries, the number of jobs at the same time.
//! Does not own: reading answers (`dispatch/job`), planning again (`replan`).

use std::sync::Arc;
use std::time::Duration;

use tonic::{Code, Status};
use tracing::field::Empty;
use tracing::{Instrument, debug, info_span};
use vivace_compute::{FairSemaphore, TenantContext};
use vivace_proto::internal::{BLOCK_METADATA, is_out_of_time};
use vivace_proto::version::is_other_version;
use vivace_runtime::GrpcClient;

use super::Queriers;
use super::member::{LoadGuard, contains};
use crate::QueryError;
use crate::memory_budget::MemoryBudget;
use crate::metrics::{DispatchStatus, JobLabels, Metrics};

mod job;

use self::job::AttemptError;
pub(crate) use self::job::{Dispatchable, SearchJobAnswer, TraceJobAnswer};

/// Retries of one job.
const RETRIES_MAX: usize = 3;
/// Those of a job that waits for memory. Their pauses last three seconds.
const MEMORY_RETRIES_MAX: usize = 6;
/// Pause before a querier is tried again; it doubles each time.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Why a job has no answer.
#[derive(Debug)]
pub(crate) enum JobFailure {
    /// The View that the job was planned with is too old.
    Stale(String),
    /// A block cannot be read.
    Block(UnreadableBlock),
    /// Anything else.
    Query(QueryError),
}

impl JobFailure {
    /// The failure of a job whose last attempt has ended with this error.
    fn of(status: Status) -> Self {
        let message = status.message().to_owned();
        match status.code() {
            _ if is_other_version(&status) => Self::Query(QueryError::OtherVersion),
            Code::FailedPrecondition => Self::Stale(message),
            Code::OutOfRange if is_out_of_time(&status) => Self::Query(QueryError::OutOfTime(message)),
            Code::OutOfRange => Self::Query(QueryError::TooLarge(message)),
            _ => Self::Query(QueryError::Job(status)),
        }
    }
}

/// A block that is missing or damaged in the store.
#[derive(Debug)]
pub(crate) struct UnreadableBlock {
    pub(crate) path: String,
    /// The error of the querier.
    pub(crate) message: String,
    /// The store has no such file. That is damage only if a new View still names it.
    pub(crate) missing: bool,
}

impl UnreadableBlock {
    /// None if the error names no block.
    fn of(status: &Status) -> Option<Self> {
        let missing = match status.code() {
            Code::FailedPrecondition => true,
            Code::DataLoss => false,
            _ => return None,
        };

        let path = status.metadata().get_bin(BLOCK_METADATA)?.to_bytes().ok()?;
        let path = String::from_utf8(path.to_vec()).ok()?;
        Some(Self { path, message: status.message().to_owned(), missing })
    }
}

/// What happens to a job for which no querier has memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WithoutMemory {
    /// It is tried again after pauses, as other queries may end.
    Waits,
    /// It fails, so that its query can run fewer jobs. Beside the others, it would only waste their time.
    Fails,
}

/// Sends jobs to queriers.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) queriers: Queriers,
    pub(crate) budget: MemoryBudget,
    pub(crate) metrics: Metrics,
    /// A running job has one of these. Tenants share them by the bytes that their jobs read.
    permits: FairSemaphore,
}

impl Dispatcher {
    pub(crate) fn new(queriers: Queriers, budget: MemoryBudget, metrics: Metrics, jobs_max: usize) -> Self {
        // The queue needs no limit, because the number of queries and that of their jobs have one.
        Self { queriers, budget, metrics, permits: FairSemaphore::new(jobs_max, usize::MAX) }
    }

    /// Runs a job on the queriers in turn until one succeeds.
    pub(crate) async fn run<J: Dispatchable>(
        &self,
        job: &J,
        without_memory: WithoutMemory,
    ) -> Result<J::Answer, JobFailure> {
        let permit = self.permits.acquire(job.bytes_estimated()).await;
        let mut permit = permit.map_err(|_| JobFailure::Query(QueryError::Stopped))?;

        let result = self.try_members(job, without_memory).await;
        if let Ok(answer) = &result {
            let bytes = J::bytes_read(answer);
            permit.set_cost(bytes);
            self.metrics.read_for(job.tenant(), bytes);
        }

        let outcome = match &result {
            Ok(_) => DispatchStatus::Done,
            Err(JobFailure::Stale(_)) => DispatchStatus::Stale,
            Err(JobFailure::Block(_)) => DispatchStatus::Unreadable,
            Err(JobFailure::Query(_)) => DispatchStatus::Failed,
        };
        self.metrics.jobs.get_or_create(&JobLabels { outcome, kind: J::KIND }).inc();

        result
    }

    async fn try_members<J: Dispatchable>(
        &self,
        job: &J,
        without_memory: WithoutMemory,
    ) -> Result<J::Answer, JobFailure> {
        let mut tried = Vec::new();

        loop {
            let Some(member) = self.queriers.choose(job.affinity(), &tried).await else {
                return Err(JobFailure::Query(QueryError::Job(Status::unavailable("no querier is known"))));
            };
            if contains(&tried, &member) {
                tokio::time::sleep(RETRY_PAUSE * (1 << (tried.len() - 1).min(MEMORY_RETRIES_MAX))).await;
            }

            let load = LoadGuard::new(&member);
            let span = info_span!(
                "job",
                otel.kind = "client",
                otel.status_description = Empty,
                kind = ?J::KIND,
                querier = member.address,
                bytes = job.bytes_estimated() as i64,
            );

            // Only the last attempt shows that the query can never fit, and not just beside its other jobs.
            let is_last = without_memory == WithoutMemory::Waits && tried.len() >= MEMORY_RETRIES_MAX;
            let context = if is_last { TenantContext::current() } else { TenantContext::current().retried() };

            let attempt = job.attempt(&member.service, context, &self.budget).instrument(span.clone());
            let status = match attempt.await {
                Ok(answer) => return Ok(answer),
                Err(AttemptError::Refused(error)) => return Err(JobFailure::Query(error)),
                Err(AttemptError::Failed(status)) => status,
            };
            drop(load);
            span.record("otel.status_description", status.message());

            if let Some(block) = UnreadableBlock::of(&status) {
                return Err(JobFailure::Block(block));
            }
            if GrpcClient::is_disconnected(&status) {
                self.queriers.report_loss(&member);
            }

            let retries = tried.len();
            tried.push(Arc::clone(&member));

            // Only a querier that was not tried yet can have our version, or memory to spare.
            let needs_another = is_other_version(&status)
                || (status.code() == Code::ResourceExhausted && without_memory == WithoutMemory::Fails);
            if needs_another && !self.queriers.has_untried(&tried) {
                return Err(JobFailure::of(status));
            }
            if !is_other_version(&status) && !should_retry(&status, retries) {
                return Err(JobFailure::of(status));
            }

            debug!(querier = member.address, code = ?status.code(), message = status.message(), "job failed; trying again");
            self.metrics.retries.inc();
        }
    }
}

/// Whether a job that has had this many retries gets another one after this error.
fn should_retry(status: &Status, retries: usize) -> bool {
    match status.code() {
        // Only a new plan helps.
        Code::FailedPrecondition => false,
        // The job exceeds a limit of queriers, so it would fail everywhere.
        Code::OutOfRange => false,
        // These errors are the same everywhere.
        Code::InvalidArgument | Code::DataLoss => false,
        // The querier panicked, most likely on data that makes others panic, too.
        Code::Internal if !GrpcClient::is_disconnected(status) => retries == 0,
        Code::ResourceExhausted => retries < MEMORY_RETRIES_MAX,
        _ => retries < RETRIES_MAX,
    }
}

#[cfg(test)]
mod tests;
