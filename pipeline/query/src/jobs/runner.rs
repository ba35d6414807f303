//! Runs the jobs of one search: newest first, several at the same time.
//! Owns: the order of jobs, the number of jobs at the same time, planning a partition again when its View was too old.
//! Does not own: merging results, and deciding when there are enough.
//! Guarantee: the results of a partition come from one state of its ledger, except those dropped by `ShardReset`.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use prost::Message;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tracing::Span;
use vivace_memory::{Part, Permit};
use vivace_model::reach::ReachRule;
use vivace_model::{ByteSize, Partition, TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{JobCosts, SearchJobMetrics};

use super::pace::{JobLoad, Pace};
use super::planner::{PlannedJob, Planner, Purpose, SearchQuery};
use super::split::{Gate, take_subjobs};
use crate::queriers::{JobFailure, SearchJobAnswer, UnreadableBlock};
use crate::view::PlannedPartition;
use crate::{Answer, Config, Engine, MemoryPermit, QueryError, Totals, Warnings};

/// About the memory of a planned subjob, beyond its encoded message.
const SUBJOB_BYTES: usize = 600;

/// What the search has to handle next.
#[derive(Debug)]
pub(crate) enum RunnerEvent {
    /// A job has its answer.
    JobDone { shard: usize, purpose: Purpose, found: Vec<Found>, permit: MemoryPermit },
    /// All results of a shard are void: it is searched again.
    ShardReset { shard: usize },
}

/// The jobs of a search. Dropping it stops those that run.
pub(crate) struct JobRunner<'a> {
    engine: &'a Engine,
    query: &'a SearchQuery,
    /// Limit of the size of all blocks.
    bytes_max: ByteSize,
    rule: ReachRule,
    shards: Vec<Shard<'a>>,
    /// Newest first.
    waiting: VecDeque<PlannedJob>,
    running: FuturesUnordered<BoxFuture<'a, TaskResult>>,
    /// The latest start of spans that each running search of blocks or recent data can find, by job number.
    reading: HashMap<u64, UnixNanos>,
    jobs_begun: u64,
    /// Limits requests to queriers: a job of several blocks sends several.
    permits: Arc<Semaphore>,
    jobs_max: usize,
    /// The queriers at its start: losing one must not refuse a search that is running.
    queriers: usize,
    /// None if the search needs all its jobs.
    pace: Option<Pace>,
    gate: Gate,
    /// False once older queriers have refused a subjob.
    may_split: bool,
    /// The memory of all subjobs.
    memory: Permit,
    /// All warnings but damaged blocks, which the shards have.
    warnings: Warnings,
}

/// A partition of a tenant. If the search needs full traces, of all its tenants: a trace may be in several.
struct Shard<'a> {
    tenants: &'a [TenantId],
    partition: Partition,
    /// None while its state is refreshed.
    planned: Option<PlannedPartition>,
    /// Stops its jobs; replaced when the shard is searched again.
    stop: CancellationToken,
    /// How often the shard was searched again.
    generation: u64,
    limit: u32,
    totals: Totals,
    /// The estimated spans that its jobs scan.
    spans: f64,
}

/// Why a shard is planned again.
enum ReplanReason {
    View(String),
    /// A block of the View cannot be read.
    Block(UnreadableBlock),
}

enum TaskResult {
    Job(Box<FinishedJob>),
    Planned(usize, Box<Result<PlannedPartition, QueryError>>),
}

struct FinishedJob {
    number: u64,
    generation: u64,
    job: PlannedJob,
    load: JobLoad,
    /// None if it was stopped.
    result: Option<Result<SearchJobAnswer, JobFailure>>,
}

impl<'a> JobRunner<'a> {
    /// Plans all partitions. `limit` is the number of traces.
    pub(crate) async fn new(
        engine: &'a Engine,
        query: &'a SearchQuery,
        limit: u32,
    ) -> Result<Self, QueryError> {
        let (view, jobs_max) = (engine.views.current()?, engine.jobs_max());
        let Config { trace_slack, trace_slack_without_root, .. } = engine.config;
        let mut run = Self {
            engine,
            query,
            bytes_max: engine.search_bytes_max(&query.caller),
            rule: ReachRule::new(trace_slack, trace_slack_without_root, engine.clock.now()),
            shards: Vec::new(),
            waiting: VecDeque::new(),
            running: FuturesUnordered::new(),
            reading: HashMap::new(),
            jobs_begun: 0,
            permits: Arc::new(Semaphore::new(jobs_max)),
            jobs_max,
            queriers: engine.dispatcher.queriers.reachable(),
            pace: None,
            // Most often, the longest traces all match.
            gate: Gate::new(if query.is_for_slowest() { limit as usize } else { usize::MAX }),
            may_split: true,
            memory: engine.memory.empty(Part::Groups),
            warnings: Warnings::default(),
        };
        let mut states = Vec::new();
        for state in view.partitions() {
            match engine.views.refused(state.partition()) {
                None => states.push(state.clone()),
                Some(error) => {
                    run.warnings.damaged.insert(engine.damage.exclude_partition(state.partition(), error)?);
                }
            }
        }
        let lookback = Some(engine.now().since(UnixNanos(query.search.start)));
        let planned = join_all(
            states.into_iter().map(|it| engine.catalogs.planned(it, &query.caller.tenants, lookback)),
        )
        .await;
        for tenants in query.caller.tenants.chunks(if query.full_traces { usize::MAX } else { 1 }) {
            for planned in &planned {
                run.shards.push(Shard {
                    tenants,
                    partition: planned.state.partition(),
                    planned: None,
                    stop: CancellationToken::new(),
                    generation: 0,
                    limit,
                    totals: Totals::default(),
                    spans: 0.0,
                });
                run.plan(run.shards.len() - 1, planned.clone())?;
            }
        }
        if matches!(query.search.kind, Some(Kind::Traces(_))) {
            // It begins with the newest block of each partition.
            let with_blocks = run.shards.iter().filter(|shard| shard.totals.blocks > 0);
            run.pace = Some(Pace::new(limit as usize, with_blocks.count()));
        }
        let Totals { jobs, blocks, block_bytes, .. } = run.sum();
        let span = Span::current();
        span.record("jobs", jobs as i64).record("blocks", blocks as i64).record("bytes", block_bytes as i64);
        Ok(run)
    }

    pub(crate) const fn shards(&self) -> usize {
        self.shards.len()
    }

    /// Among how many partitions the traces of a tenant are spread, as far as the blocks of the search tell.
    pub(crate) fn spread(&self) -> usize {
        let tenants = self.shards.chunk_by(|a, b| a.tenants == b.tenants);
        let with_blocks =
            |shards: &[Shard<'_>]| shards.iter().filter(|shard| shard.totals.blocks > 0).count();
        tenants.map(with_blocks).min().unwrap_or(0)
    }

    /// Sets the number of traces that jobs return, before the first one starts.
    pub(crate) fn set_limit(&mut self, limit: u32) {
        self.shards.iter_mut().for_each(|shard| shard.limit = limit);
    }

    pub(crate) const fn rule(&self) -> ReachRule {
        self.rule
    }

    /// The tenants and the partition of a shard.
    pub(crate) fn place(&self, shard: usize) -> (&[TenantId], Partition) {
        (self.shards[shard].tenants, self.shards[shard].partition)
    }

    /// What plans the jobs of a shard; nothing while its state is refreshed.
    pub(crate) fn planner(&self, shard: usize) -> Option<Planner<'_>> {
        let Shard { tenants, planned, .. } = &self.shards[shard];
        let (query, config, rule) = (self.query, &self.engine.config, &self.rule);
        Some(Planner {
            query,
            shard,
            tenants,
            planned: planned.as_ref()?,
            config,
            rule,
            may_split: self.may_split,
        })
    }

    /// Runs jobs until one has an answer or a shard is reset; none if no needed job is left. `is_needed` gets the
    /// latest start of spans that a job can find. Jobs are sorted by it, so the first that is not needed ends the
    /// search.
    pub(crate) async fn next(
        &mut self,
        is_needed: impl Fn(UnixNanos) -> bool + Send,
    ) -> Result<Option<RunnerEvent>, QueryError> {
        loop {
            // Lookups and rollups add jobs, so the estimate can grow.
            let spans = self.shards.iter().map(|shard| shard.spans).sum();
            self.engine.check_scan(self.query, spans, self.queriers)?;
            self.start(&is_needed);
            match self.running.next().await {
                None => return Ok(None),
                Some(TaskResult::Planned(shard, planned)) => self.plan(shard, (*planned)?)?,
                Some(TaskResult::Job(end)) => {
                    if let Some(step) = self.job_finished(*end)? {
                        return Ok(Some(step));
                    }
                }
            }
        }
    }

    /// Whether all jobs of a shard have their answers, so that its results are final.
    pub(crate) fn is_finished(&self, shard: usize) -> bool {
        let Shard { planned, totals, .. } = &self.shards[shard];
        planned.is_some() && totals.jobs_completed == totals.jobs
    }

    /// The latest start of any span that was not read yet; none if all were.
    pub(crate) fn unread(&self) -> Option<UnixNanos> {
        let replanned = self.shards.iter().any(|shard| shard.planned.is_none());
        // Jobs are sorted, newest first.
        let waiting = self.waiting.iter().find(|job| job.finds()).map(PlannedJob::newest);
        let all = waiting.into_iter().chain(self.reading.values().copied());
        all.chain(replanned.then_some(UnixNanos(u64::MAX))).max()
    }

    /// Adds a job in front of all others.
    pub(crate) fn add(&mut self, job: PlannedJob) {
        self.waiting.push_front(job);
    }

    /// Searches a shard again, for more traces.
    pub(crate) fn restart(&mut self, shard: usize, limit: u32) -> Result<(), QueryError> {
        self.stop_jobs(shard);
        self.shards[shard].limit = limit;
        match self.shards[shard].planned.take() {
            Some(planned) => self.plan(shard, planned),
            None => Ok(()),
        }
    }

    /// An answer with the warnings and the totals so far, as the caller may know them.
    pub(crate) fn answer<T>(&self, value: T) -> Answer<T> {
        let mut warnings = self.warnings.clone();
        let planned = self.shards.iter().filter_map(|shard| shard.planned.as_ref());
        warnings.damaged.extend(planned.flat_map(|planned| &planned.damaged).cloned());
        let totals = if self.query.caller.is_masked() { self.sum().without_contents() } else { self.sum() };
        Answer { warnings, totals, ..Answer::new(value) }
    }

    fn sum(&self) -> Totals {
        let mut sum = Totals::default();
        self.shards.iter().for_each(|shard| sum.add(&shard.totals));
        sum
    }

    fn plan(&mut self, shard: usize, planned: PlannedPartition) -> Result<(), QueryError> {
        self.shards[shard].planned = Some(planned);
        let jobs =
            self.planner(shard).map(|planner| planner.hold_back(planner.find_jobs())).unwrap_or_default();
        let totals = &mut self.shards[shard].totals;
        (totals.blocks, totals.block_bytes, totals.jobs, totals.jobs_completed) = (0, 0, 0, 0);
        self.shards[shard].spans = 0.0;
        self.add_jobs(shard, jobs)
    }

    /// Counts and enqueues jobs, unless they make the search too large.
    fn add_jobs(&mut self, shard: usize, jobs: Vec<PlannedJob>) -> Result<(), QueryError> {
        if jobs.is_empty() {
            return Ok(());
        }
        let Shard { totals, spans, .. } = &mut self.shards[shard];
        for job in jobs.iter().filter(|job| !job.is_tentative()) {
            totals.blocks += job.block_count();
            totals.block_bytes += job.scan_bytes();
            *spans += job.scan_spans(&self.query.blocks);
        }
        totals.jobs += jobs.len() as u64;
        self.engine.check(&self.sum(), self.bytes_max, self.query.caller.is_masked())?;
        self.enqueue(jobs);
        Ok(())
    }

    /// Sorts the jobs that find results; added jobs stay in front.
    fn enqueue(&mut self, jobs: Vec<PlannedJob>) {
        let added = self.waiting.iter().filter(|job| !job.finds()).count();
        let mut all: Vec<_> = self.waiting.drain(added..).chain(jobs).collect();
        all.sort_by_key(|job| std::cmp::Reverse(job.newest()));
        self.waiting.extend(all);
    }

    fn start(&mut self, is_needed: impl Fn(UnixNanos) -> bool) {
        let engine = self.engine;
        while self.running.len() < self.jobs_max {
            let Some(job) = self.waiting.front().filter(|job| !job.finds() || is_needed(job.newest())) else {
                return;
            };
            let Some(planner) = self.planner(job.shard) else {
                self.waiting.pop_front();
                continue; // it was added by a state that is not there any more
            };
            if !self.gate.admits(job) {
                return;
            }
            let Shard { stop, generation, limit, .. } = &self.shards[job.shard];
            let message = planner.message(job, *limit);
            let load = match job.reads_blocks() {
                true if self.pace.is_some() && engine.cache.contains(job, &message) => JobLoad::Cached,
                true => JobLoad::Blocks,
                false if job.finds() => JobLoad::Recent,
                false => JobLoad::Summaries,
            };
            if self.pace.as_mut().is_some_and(|pace| !pace.try_begin(load)) {
                return;
            }
            let (number, generation, stop) = (self.jobs_begun, *generation, stop.clone());
            let permits = Arc::clone(&self.permits);
            let Some(job) = self.waiting.pop_front() else { return };
            self.jobs_begun += 1;
            self.gate.begin(&job);
            if job.finds() {
                self.reading.insert(number, job.newest());
            }
            let run = async move {
                let result = stop.run_until_cancelled(engine.answer(&job, message, &permits)).await;
                TaskResult::Job(Box::new(FinishedJob { number, generation, job, load, result }))
            };
            self.running.push(run.boxed());
        }
    }

    fn job_finished(&mut self, end: FinishedJob) -> Result<Option<RunnerEvent>, QueryError> {
        let FinishedJob { number, generation, job, load, result } = end;
        let shard = job.shard;
        self.reading.remove(&number);
        self.gate.end(&job);
        if let Some(pace) = &mut self.pace {
            let found = result.iter().flatten().flat_map(|answer| &answer.found);
            let traces = |found: &Found| if let Found::Traces(it) = found { it.traces.len() } else { 0 };
            pace.end(load, found.map(traces).sum());
        }
        let Some(result) = result.filter(|_| generation == self.shards[shard].generation) else {
            return Ok(None);
        };
        match result {
            Ok(answer) => {
                self.shards[shard].totals.count(&answer.metrics, job.finds());
                self.warnings.far_traces |= answer.metrics.far_traces_skipped;
                let SearchJobAnswer { mut found, permit, .. } = answer;
                self.add_subjobs(&job, &mut found)?;
                self.add_narrowed(&job, &mut found)?;
                let gaps = self.planner(shard).map(|planner| planner.gap_jobs(&job, &mut found));
                self.add_jobs(shard, gaps.unwrap_or_default())?;
                Ok(Some(RunnerEvent::JobDone { shard, purpose: job.purpose, found, permit }))
            }
            // Queriers reject invalid queries; that is an error of the client, not of the querier.
            Err(JobFailure::Query(QueryError::Job(status))) if status.code() == Code::InvalidArgument => {
                Err(QueryError::Invalid(status.message().to_owned()))
            }
            Err(JobFailure::Query(QueryError::Job(status)))
                if job.is_subjob() && status.code() == Code::Unimplemented =>
            {
                self.may_split = false;
                self.restart(shard, self.shards[shard].limit)?;
                Ok(Some(RunnerEvent::ShardReset { shard }))
            }
            Err(JobFailure::Query(error)) => Err(error),
            Err(JobFailure::Stale(message)) => Ok(Some(self.replan(shard, ReplanReason::View(message)))),
            // Without one of its blocks, the traces of a subjob belong to others.
            Err(JobFailure::Block(block)) if block.missing || job.is_subjob() || job.is_calls() => {
                Ok(Some(self.replan(shard, ReplanReason::Block(block))))
            }
            Err(JobFailure::Block(block)) => self.retry_without_block(job, &block).map(|()| None),
        }
    }

    /// Enqueues the jobs that a lookup has held back. Their blocks were counted with it.
    fn add_narrowed(&mut self, job: &PlannedJob, found: &mut Vec<Found>) -> Result<(), QueryError> {
        let jobs = self.planner(job.shard).map(|planner| planner.release(job, found));
        let counted = self.shards[job.shard].totals.blocks;
        self.add_jobs(job.shard, jobs.unwrap_or_default())?;
        self.shards[job.shard].totals.blocks = counted;
        Ok(())
    }

    /// Moves the subjobs among the results of a job into the queue.
    fn add_subjobs(&mut self, parent: &PlannedJob, found: &mut Vec<Found>) -> Result<(), QueryError> {
        let bytes = |found: &Found| if let Found::Subjobs(it) = found { it.encoded_len() } else { 0 };
        let bytes: usize = found.iter().map(bytes).sum();
        let jobs = take_subjobs(parent, found, self.query.is_for_slowest())?;
        if !jobs.is_empty() {
            self.memory.grow(bytes + jobs.len() * SUBJOB_BYTES)?;
            self.shards[parent.shard].totals.jobs += jobs.len() as u64;
            self.enqueue(jobs);
        }
        Ok(())
    }

    /// Searches a shard again, with its newest state.
    fn replan(&mut self, shard: usize, reason: ReplanReason) -> RunnerEvent {
        self.stop_jobs(shard);
        let engine = self.engine;
        if let Some(planned) = self.shards[shard].planned.take() {
            let replanned = async move {
                let (views, metrics) = (&engine.views, &engine.dispatcher.metrics);
                let planned = match reason {
                    ReplanReason::View(message) => planned.replan(views, metrics, message).await,
                    ReplanReason::Block(block) => {
                        planned.without_block(views, metrics, &engine.damage, block).await
                    }
                };
                TaskResult::Planned(shard, Box::new(planned))
            };
            self.running.push(replanned.boxed());
        }
        RunnerEvent::ShardReset { shard }
    }

    /// Runs a job again without a damaged block. Other results stay valid: the state is the same.
    fn retry_without_block(
        &mut self,
        mut job: PlannedJob,
        block: &UnreadableBlock,
    ) -> Result<(), QueryError> {
        let Some(planned) = &mut self.shards[job.shard].planned else { return Ok(()) };
        self.engine.damage.exclude(block, &planned.state, &mut planned.damaged)?;
        job.blocks.retain(|block| planned.reads(block));
        job.out_of_range.retain(|block| planned.reads(block));
        if job.finds() {
            self.enqueue(vec![job])
        } else {
            self.add(job)
        }
        Ok(())
    }

    /// Stops the jobs of a shard.
    fn stop_jobs(&mut self, shard: usize) {
        let stopped = &mut self.shards[shard];
        stopped.stop.cancel();
        stopped.stop = CancellationToken::new();
        stopped.generation += 1;
        self.waiting.retain(|job| job.shard != shard);
    }
}

impl Totals {
    fn count(&mut self, metrics: &SearchJobMetrics, find: bool) {
        self.jobs_completed += u64::from(find);
        self.bytes_inspected += metrics.bytes_read;
        self.spans_inspected += metrics.spans_inspected;
        self.traces_inspected += metrics.traces_inspected;
        JobCosts::add(&mut self.costs, metrics.costs);
    }
}
