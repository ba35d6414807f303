//! Accepts jobs, runs a bounded number at a time, and streams their answers.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use object_store::ObjectStore;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};
use tracing::{Instrument, debug, error, info_span};
use vivace_block::BlockReader;
use vivace_block_builder::{FollowedTopic, Follower};
use vivace_compute::{FairPermit, FairSemaphore};
use vivace_job::Job;
use vivace_log::SharedLog;
use vivace_memory::Governor;
use vivace_model::Clock;
use vivace_model::WorkBudget;
use vivace_proto::internal::querier_server::{self, QuerierServer};
use vivace_proto::internal::trace_job::Source as JobSource;
use vivace_proto::internal::{
    JobCosts, MESSAGE_BYTES_MAX, PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart,
};
use vivace_runtime::{ReadinessCheck, context_of_request};

use crate::jobs::{SearchAnswer, SearchJobRunner, TraceJobRunner};
use crate::metrics::JobKind;
use crate::panics::catch_panics;
use crate::recent::{Outages, Owners, RecentSources};
use crate::trace_answer::TraceAnswer;
use crate::{Config, JobError, Metrics, RecentServices, costs, fail_points};

/// The dependencies of a querier.
#[derive(Debug)]
pub struct Dependencies {
    /// Reads blocks.
    pub blocks: Arc<BlockReader>,
    /// Whether the blocks are in a bucket, not in a local folder.
    pub is_remote: bool,
    /// The same store without caches, for the ledgers of partitions without an owner.
    pub store: Arc<dyn ObjectStore>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// For the announcements of owners, and for recent data of partitions without an owner.
    pub log: SharedLog,
    /// Topic of spans.
    pub spans_topic: String,
    /// Topic of owners.
    pub owners_topic: String,
    /// The ingesters of this process; others are connected to by address.
    pub recent: RecentServices,
    /// Where memory is reserved.
    pub memory: Arc<Governor>,
    /// Where jobs and answers about recent data are counted.
    pub metrics: Metrics,
}

/// Followed partitions get one N-th of the memory for recent data of searches.
const FOLLOWED_ONE_IN: usize = 2;

/// How long a job waits in the queue.
const JOB_WAIT_MAX: Duration = Duration::from_secs(10);

/// Runs jobs. Cheap to clone; all clones are one querier.
#[derive(Clone)]
pub struct Querier(Arc<Inner>);

struct Inner {
    config: Config,
    owners_topic: String,
    recent: RecentSources,
    trace_jobs: TraceJobRunner,
    search_jobs: SearchJobRunner,
    metrics: Metrics,
    /// Limits the running jobs. Tenants share them by the bytes that are read.
    semaphore: FairSemaphore,
}

/// Held until the answer of a job was sent or its client is gone.
struct Slot {
    permit: FairPermit,
    metrics: Metrics,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.metrics.jobs_running.dec();
    }
}

impl Querier {
    /// A querier without a table of owners: [`Querier::run`] reads it.
    #[must_use]
    pub fn new(config: Config, dependencies: Dependencies) -> Self {
        let Dependencies {
            blocks,
            is_remote,
            store,
            clock,
            log,
            spans_topic,
            owners_topic,
            recent,
            memory,
            metrics,
        } = dependencies;

        let read_bytes = metrics.log_bytes.clone();
        let topic =
            FollowedTopic { log: Arc::clone(&log), name: spans_topic.clone(), read_bytes, store, clock };
        let followed_bytes = config.search_recent_bytes_max.as_usize() / FOLLOWED_ONE_IN;
        let follower = Follower::new(topic, followed_bytes, Arc::clone(&memory));
        let recent = RecentSources {
            config: config.clone(),
            log,
            topic: spans_topic.clone(),
            owners: Arc::new(Owners::new(spans_topic)),
            services: recent,
            metrics: metrics.clone(),
            outages: Outages::default(),
            follower: Arc::new(follower),
        };

        let trace_jobs = TraceJobRunner::new(Arc::clone(&blocks), config.clone(), Arc::clone(&memory));
        let search_jobs = SearchJobRunner::new(blocks, config.clone(), memory, is_remote);
        let semaphore = FairSemaphore::new(config.jobs_max, config.jobs_waiting_max);
        Self(Arc::new(Inner { config, owners_topic, recent, trace_jobs, search_jobs, metrics, semaphore }))
    }

    /// Follows the topic of owners until shutdown. Jobs run before that, too, but slower.
    ///
    /// # Errors
    /// None: failures are retried.
    pub fn run(
        self,
        ready: ReadinessCheck,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), std::convert::Infallible>> {
        Box::pin(async move {
            let RecentSources { owners, log, follower, .. } = &self.0.recent;
            let follow = owners.follow(log, &self.0.owners_topic, &shutdown);
            let announce = async {
                owners.loaded().await;
                ready.ready();
            };
            let until_shutdown = async {
                tokio::select! {
                    biased;
                    () = shutdown.cancelled() => {}
                    ((), ()) = async { tokio::join!(announce, follower.expire()) } => {}
                }
            };

            tokio::join!(follow, until_shutdown);
            Ok(())
        })
    }

    /// The querier for other stages of this process.
    #[must_use]
    pub fn service(&self) -> QuerierService {
        Arc::new(self.clone())
    }

    /// The querier for a gRPC server.
    #[must_use]
    pub fn server(&self) -> QuerierServer<Self> {
        // A job may bring the counted tail of its tenant.
        QuerierServer::new(self.clone()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The number of jobs that panicked, and of those that run.
    #[cfg(test)]
    pub(crate) fn panics_and_running(&self) -> (u64, i64) {
        (self.0.metrics.panics.get(), self.0.metrics.jobs_running.get())
    }

    /// Waits for the permit to run a job that reads up to `bytes` of blocks.
    async fn admit(&self, bytes: u64) -> Result<Slot, JobError> {
        let permit = timeout(JOB_WAIT_MAX, self.0.semaphore.acquire(bytes)).await;
        let permit = permit.map_err(|_| JobError::Waited(JOB_WAIT_MAX))?.map_err(|_| JobError::Busy)?;

        self.0.metrics.jobs_running.inc();
        Ok(Slot { permit, metrics: self.0.metrics.clone() })
    }

    /// Runs a job, catches its panics, and records its outcome in metrics and logs.
    async fn observed<T>(
        &self,
        source: JobKind,
        job: BoxFuture<'_, Result<T, JobError>>,
    ) -> Result<T, JobError> {
        let started = Instant::now();
        let result = catch_panics(|| "several blocks".into(), job).await;

        self.0.metrics.job(source, started, result.as_ref().map(drop));
        result.inspect_err(|error| match error {
            JobError::Panicked { what, source: panicked } => {
                error!(?source, what, error = %panicked, "a job panicked")
            }
            error => debug!(?source, %error, "job has no answer"),
        })
    }

    async fn run_trace_job(&self, job: TraceJob, source: JobSource) -> Result<(TraceAnswer, Slot), JobError> {
        // A lookup reads little of a block.
        let mut slot = self.admit(0).await?;
        fail_points::STARTED.pass().await?;

        let budget = WorkBudget::new(self.0.config.job_cpu_max);
        let _cancel = budget.cancel_on_drop();
        let run = || self.0.trace_jobs.run(&self.0.recent, job.clone(), source.clone(), &budget).boxed();
        let mut answer = self.0.search_jobs.throttle().retry(run).await?;

        JobCosts::add(&mut answer.metrics.costs, costs::of_work(budget.used()));
        slot.permit.set_cost(answer.metrics.bytes_read);
        fail_points::ANSWERED.pass().await?;
        Ok((answer, slot))
    }

    async fn run_search_job(&self, job: Job) -> Result<(SearchAnswer, Slot), JobError> {
        let files = job.task.blocks().iter().filter_map(|block| block.block.as_ref());
        let mut slot = self.admit(files.map(|file| file.bytes).sum()).await?;
        fail_points::STARTED.pass().await?;

        let budget = self.0.search_jobs.work_budget();
        let _cancel = budget.cancel_on_drop();
        let run = || self.0.search_jobs.run(&self.0.recent, &job, &budget).boxed();
        let mut answer = self.0.search_jobs.throttle().retry(run).await?;

        JobCosts::add(&mut answer.metrics.costs, costs::of_work(budget.used()));
        slot.permit.set_cost(answer.metrics.bytes_read);
        fail_points::ANSWERED.pass().await?;
        Ok((answer, slot))
    }

    /// Records a job that cannot be run in metrics and logs, as [`Self::observed`] does for the others.
    fn refuse(&self, source: JobKind, error: JobError) -> JobError {
        debug!(?source, %error, "job has no answer");
        self.0.metrics.job(source, Instant::now(), Err(&error));
        error
    }
}

#[tonic::async_trait]
impl querier_server::Querier for Querier {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, request: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        let (metadata, _, message) = request.into_parts();
        let job = Job::of_message(message).map_err(|error| self.refuse(JobKind::Search, error.into()))?;

        let tenant = context_of_request(&metadata, &job.search.tenant);
        let span = info_span!(
            "search",
            blocks = job.task.blocks().len() as i64,
            recent = job.task.recent().is_some()
        );
        let run = Box::pin(self.run_search_job(job).instrument(span));
        let (answer, slot) = tenant.run(self.observed(JobKind::Search, run)).await?;
        Ok(Response::new(answer.into_stream(slot)))
    }

    async fn trace(&self, request: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        let (metadata, _, mut job) = request.into_parts();
        let source = job.source.take().ok_or_else(|| JobError::Invalid("it has no source".into()))?;
        let label = match source {
            JobSource::Blocks(_) => JobKind::Blocks,
            JobSource::Recent(_) => JobKind::Recent,
        };

        let tenant = context_of_request(&metadata, &job.tenant);
        let span = info_span!("find trace", source = ?label);
        let run = Box::pin(self.run_trace_job(job, source).instrument(span));
        let (answer, slot) = tenant.run(self.observed(label, run)).await?;
        Ok(Response::new(answer.into_stream(slot)))
    }
}

impl fmt::Debug for Querier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Querier").field("recent", &self.0.recent).finish_non_exhaustive()
    }
}
