//! Sends jobs to queriers, and retries them elsewhere.
//! Owns: the choice of the querier, retries, the number of jobs at the same time.
//! Does not own: reading answers (`dispatch/job`), planning again (`replan`).

use std::sync::Arc;
use std::time::Duration;

use tonic::{Code, Status};
use tracing::field::Empty;
use tracing::{Instrument, debug, info_span};
use vivace_compute::FairSemaphore;
use vivace_proto::internal::{BLOCK_METADATA, is_out_of_time};
use vivace_runtime::GrpcClient;

use super::{LoadGuard, Queriers};
use crate::QueryError;
use crate::memory_budget::MemoryBudget;
use crate::metrics::{JobLabels, JobOutcome, Metrics};

mod job;

pub(crate) use job::{AttemptError, Job, SearchJobAnswer, TraceJobAnswer};

/// Retries of one job.
const RETRIES_MAX: usize = 3;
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

/// Sends jobs to queriers.
#[derive(Debug)]
pub(crate) struct Dispatcher {
    pub(crate) queriers: Queriers,
    pub(crate) budget: MemoryBudget,
    pub(crate) metrics: Metrics,
    /// For the jobs of all queries that run at the same time. Tenants share them by the bytes that are read.
    permits: FairSemaphore,
}

impl Dispatcher {
    pub(crate) fn new(queriers: Queriers, budget: MemoryBudget, metrics: Metrics, jobs_max: usize) -> Self {
        // Queries have a limited number of jobs.
        Self { queriers, budget, metrics, permits: FairSemaphore::new(jobs_max, usize::MAX) }
    }

    /// Runs a job on the queriers in turn until one succeeds.
    pub(crate) async fn run<J: Job>(&self, job: &J) -> Result<J::Answer, JobFailure> {
        let permit = self.permits.acquire(job.bytes_estimated()).await;
        let mut permit = permit.map_err(|_| JobFailure::Query(QueryError::Stopped))?;
        let result = self.try_members(job).await;
        if let Ok(answer) = &result {
            let bytes = J::bytes_read(answer);
            permit.set_cost(bytes);
            self.metrics.read_for(job.tenant(), bytes);
        }
        let outcome = match &result {
            Ok(_) => JobOutcome::Done,
            Err(JobFailure::Stale(_)) => JobOutcome::Stale,
            Err(JobFailure::Block(_)) => JobOutcome::Unreadable,
            Err(JobFailure::Query(_)) => JobOutcome::Failed,
        };
        self.metrics.jobs.get_or_create(&JobLabels { outcome, kind: J::KIND }).inc();
        result
    }

    async fn try_members<J: Job>(&self, job: &J) -> Result<J::Answer, JobFailure> {
        let mut tried = Vec::new();
        loop {
            let Some(member) = self.queriers.choose(job.affinity(), &tried).await else {
                return Err(JobFailure::Query(QueryError::Job(Status::unavailable("no querier is known"))));
            };
            if tried.iter().any(|tried| Arc::ptr_eq(tried, &member)) {
                tokio::time::sleep(RETRY_PAUSE * (1 << (tried.len() - 1))).await;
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
            let attempt = job.attempt(&member.service, &self.budget).instrument(span.clone());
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
            let is_disconnected = GrpcClient::is_disconnected(&status);
            if is_disconnected {
                self.queriers.lost(&member);
            }
            let is_final = match status.code() {
                Code::FailedPrecondition => return Err(JobFailure::Stale(status.message().to_owned())),
                // The job exceeds a limit of queriers, so it would fail everywhere.
                Code::OutOfRange => {
                    let error =
                        if is_out_of_time(&status) { QueryError::OutOfTime } else { QueryError::TooLarge };
                    return Err(JobFailure::Query(error(status.message().to_owned())));
                }
                // These errors are the same everywhere.
                Code::InvalidArgument | Code::DataLoss => true,
                // It panicked, most likely on data that makes others panic, too.
                Code::Internal if !is_disconnected && !tried.is_empty() => true,
                // Also if the querier is too old for the job or a block (`Unimplemented`): another one may be newer.
                _ => tried.len() == RETRIES_MAX,
            };
            if is_final {
                return Err(JobFailure::Query(QueryError::Job(status)));
            }
            debug!(querier = member.address, code = ?status.code(), message = status.message(), "job failed; trying again");
            self.metrics.retries.inc();
            tried.push(member);
        }
    }
}

#[cfg(test)]
mod tests;
