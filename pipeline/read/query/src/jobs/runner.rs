//! Runs the jobs of one search, in all its partitions.
//! Owns: planning each partition, adding the jobs that follow from answers, and planning again when a View was too old.
//! Does not own: the order of jobs (`scheduler`), refusals (`review`), merging results, and deciding when there are
//! enough (`search`).
//! Guarantee: the results of a partition come from one state of its ledger, except those dropped by `ShardReset`.

mod groups;
mod totals;

use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use prost::Message;
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tracing::Span;
use vivace_api::Freshness;
use vivace_job::FollowUp;
use vivace_memory::{Part, Permit};
use vivace_model::reach::{Reach, ReachRule};
use vivace_model::{Partition, TenantId};
use vivace_proto::internal::search_job_part::Found;

use super::Requests;
use super::counting::{Preparation, ShardGroup};
use super::review::PlanReview;
use super::scan_meter::{ScanMeter, WaitingScan};
use super::scheduler::{PlannedJob, Scheduler, Ticket};
use super::shard_changes::ShardChanges;
use crate::plan::{Estimator, Plan, Planner, Priority, SearchQuery, Summaries, Work};
use crate::queriers::{JobFailure, SearchJobAnswer, UnreadableBlock};
use crate::view::PlannedPartition;
use crate::{Engine, MemoryPermit, QueryError, QueryResult, QueryTotals, Warnings};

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

/// What a job was for.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// It has found results.
    Find,
    /// It has returned the summaries of these traces, with their spans as far as this.
    Summaries(Vec<[u8; 16]>, Reach),
}

/// The jobs of a search. Dropping it stops those that run.
pub(crate) struct JobRunner<'a> {
    engine: &'a Engine,
    query: &'a SearchQuery,
    rule: ReachRule,
    groups: Vec<ShardGroup<'a>>,
    /// As they were when the search began.
    partitions: Vec<PlannedPartition>,
    /// For each group, one for each partition.
    shards: Vec<Shard>,
    /// The shards whose reset has yet to be announced.
    resets: Range<usize>,
    /// Whether the whole search has begun again.
    is_retry: bool,
    freshness: Freshness,
    review: PlanReview<'a>,
    scheduler: Scheduler,
    meter: ScanMeter,
    tasks: FuturesUnordered<BoxFuture<'a, TaskResult<'a>>>,
    requests: Arc<Requests>,
    subjob_memory: Permit,
    /// None unless the search needs full traces.
    shard_changes: Option<ShardChanges>,
    /// All warnings but damaged blocks, which the shards have.
    warnings: Warnings,
}

/// A partition of a group.
struct Shard {
    group: usize,
    partition: Partition,
    /// None while its state is refreshed.
    planned: Option<PlannedPartition>,
    /// Stops its jobs; replaced when the shard is searched again.
    stop: CancellationToken,
    /// How often the shard was searched again.
    generation: u64,
    /// The traces that each of its jobs returns.
    limit: u32,
    totals: QueryTotals,
}

/// Why a shard is planned again.
enum ReplanReason {
    StaleView(String),
    /// A block of the View cannot be read.
    Block(UnreadableBlock),
}

enum TaskResult<'a> {
    /// The whole search begins again.
    Prepared(Box<Result<Preparation<'a>, QueryError>>),
    /// The partitions of a group have got their digests.
    Digests(usize, Vec<PlannedPartition>),
    Job(Box<FinishedJob>),
    Replanned(usize, Box<Result<PlannedPartition, QueryError>>),
}

struct FinishedJob {
    ticket: Ticket,
    generation: u64,
    job: PlannedJob,
    /// What the meter has counted for it.
    spans: f64,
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
        let config = &engine.config;
        let jobs_max = engine.jobs_max();
        let queriers = engine.dispatcher.queriers.reachable();
        let mut runner = Self {
            engine,
            query,
            rule: ReachRule::new(config.trace_slack, config.trace_slack_without_root, engine.clock.now()),
            groups: Vec::new(),
            partitions: Vec::new(),
            shards: Vec::new(),
            resets: 0..0,
            is_retry: false,
            freshness: Freshness::default(),
            review: PlanReview::new(engine, query, queriers),
            scheduler: Scheduler::new(jobs_max),
            meter: ScanMeter::new(queriers),
            tasks: FuturesUnordered::new(),
            requests: Arc::new(Requests::new(jobs_max)),
            subjob_memory: engine.memory.empty(Part::Groups),
            shard_changes: None,
            warnings: Warnings::default(),
        };

        let preparation = engine.prepare(query, None).boxed().await?;
        let states: Vec<_> = preparation.partitions.iter().map(|partition| &partition.state).collect();
        runner.shard_changes =
            query.full_traces.then(|| ShardChanges::in_blocks(&states, &query.caller.tenants, &query.blocks));

        for group in 0..preparation.groups.len() {
            runner.shards.extend(states.iter().map(|state| Shard::new(group, state.partition(), limit)));
        }
        runner.begin(preparation)?;

        if query.is_for_newest() {
            // It begins with the newest block of each partition.
            runner.scheduler.pace_for_newest(limit as usize, count_with_blocks(&runner.shards));
        } else if query.is_for_slowest() {
            runner.scheduler.pace_for_slowest(limit as usize);
        }

        let QueryTotals { jobs, blocks, block_bytes, .. } = runner.totals();
        let span = Span::current();
        span.record("jobs", jobs as i64).record("blocks", blocks as i64).record("bytes", block_bytes as i64);
        Ok(runner)
    }

    pub(crate) const fn shards(&self) -> usize {
        self.shards.len()
    }

    /// Among how many partitions the traces of a tenant are spread, as far as the blocks of the search tell.
    pub(crate) fn spread(&self) -> usize {
        let by_tenant = self.shards.chunk_by(|shard, next| shard.group == next.group);
        by_tenant.map(count_with_blocks).min().unwrap_or(0)
    }

    /// Sets the number of traces that jobs return, before the first one starts.
    pub(crate) fn set_limit(&mut self, limit: u32) {
        for shard in &mut self.shards {
            shard.limit = limit;
        }
    }

    pub(crate) const fn rule(&self) -> ReachRule {
        self.rule
    }

    pub(crate) fn tenants_of(&self, shard: usize) -> &[TenantId] {
        self.groups[self.shards[shard].group].tenants
    }

    pub(crate) fn partition_of(&self, shard: usize) -> Partition {
        self.shards[shard].partition
    }

    /// What plans the jobs of a shard; nothing while its state is refreshed.
    pub(crate) fn planner(&self, shard: usize) -> Option<Planner<'_>> {
        let group = &self.groups[self.shards[shard].group];
        Some(Planner {
            query: &group.run.query,
            shard,
            tenants: group.tenants,
            counts: group.counts.as_ref(),
            partition: self.shards[shard].planned.as_ref()?,
            config: &self.engine.config,
            rule: &self.rule,
        })
    }

    /// Runs jobs until one has an answer or a shard is reset; none if no needed job is left.
    pub(crate) async fn next(
        &mut self,
        is_needed: impl Fn(Priority) -> bool + Send,
    ) -> Result<Option<RunnerEvent>, QueryError> {
        loop {
            if let Some(shard) = self.resets.next() {
                return Ok(Some(RunnerEvent::ShardReset { shard }));
            }

            self.check_wave(&is_needed)?;
            self.check_speed(&is_needed)?;
            self.start_jobs(&is_needed);

            match self.tasks.next().await {
                None => return Ok(None),
                Some(TaskResult::Prepared(preparation)) => self.begin((*preparation)?)?,
                Some(TaskResult::Digests(group, partitions)) => self.plan_group(group, partitions)?,
                Some(TaskResult::Replanned(shard, partition)) => {
                    self.plan(shard, (*partition)?)?;
                    self.review.check_scan()?;
                }
                Some(TaskResult::Job(finished)) => {
                    if let Some(event) = self.job_finished(*finished)? {
                        return Ok(Some(event));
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

    /// The greatest priority of what was not read yet; none if all was.
    pub(crate) fn unread(&self) -> Option<Priority> {
        let is_replanning = self.shards.iter().any(|shard| shard.planned.is_none());
        if is_replanning { Some(Priority::First) } else { self.scheduler.unfinished() }
    }

    /// Adds a job for summaries, which runs before all others.
    pub(crate) fn add_summaries(&mut self, shard: usize, work: Work) {
        self.scheduler.add_first(shard, work);
    }

    /// Searches a shard again, for more traces.
    pub(crate) fn restart(&mut self, shard: usize, limit: u32) -> Result<(), QueryError> {
        self.stop_jobs(shard);
        self.shards[shard].limit = limit;

        match self.shards[shard].planned.take() {
            Some(partition) => self.plan(shard, partition),
            None => Ok(()),
        }
    }

    /// An answer with the warnings and the totals so far, as the caller may know them.
    pub(crate) fn answer<T>(&self, value: T) -> QueryResult<T> {
        let mut warnings = self.warnings.clone();
        warnings.shard_changed = self.shard_changes.as_ref().is_some_and(ShardChanges::has_any);
        let partitions = self.shards.iter().filter_map(|shard| shard.planned.as_ref());
        warnings.damaged.extend(partitions.flat_map(|partition| &partition.damaged).cloned());

        let totals = self.totals();
        let totals = if self.query.caller.is_masked() { totals.without_contents() } else { totals };
        QueryResult { warnings, totals, ..QueryResult::new(value) }
    }

    fn totals(&self) -> QueryTotals {
        let mut sum = QueryTotals { freshness: self.freshness, ..QueryTotals::default() };
        for shard in &self.shards {
            sum.add(&shard.totals);
        }
        sum
    }

    fn plan(&mut self, number: usize, partition: PlannedPartition) -> Result<(), QueryError> {
        self.shards[number].planned = Some(partition);
        let plan = self.planner(number).map(|planner| planner.plan()).unwrap_or_default();
        self.add_plan(number, plan, None)
    }

    /// Counts and schedules the jobs of a plan, unless they make the search too large. `parent` is the job that it
    /// follows.
    fn add_plan(&mut self, number: usize, plan: Plan, parent: Option<&Work>) -> Result<(), QueryError> {
        let shows_worst_case = self.query.caller.is_dry_run() && self.query.is_for_slowest();
        let planner = self.planner(number).filter(|_| shows_worst_case);
        let worst_case = planner.map(|planner| planner.tentative_amount(&plan));

        let Shard { group, planned: Some(partition), totals, .. } = &mut self.shards[number] else {
            return Ok(());
        };
        let estimator = Estimator { query: &self.groups[*group].run.query, partition };
        totals.count_plan(estimator, &plan, parent);

        // Subjobs only divide work that was accepted.
        let has_new_work = plan.jobs.iter().any(|work| !matches!(work, Work::Subjob(_)));
        let jobs = self.review.add(number, estimator, plan, parent);
        if has_new_work {
            self.review.check_size(&self.totals())?;
        }

        if let Some(amount) = worst_case {
            self.review.note_worst_case(number, amount, self.totals());
        }

        self.scheduler.add(number, jobs);
        Ok(())
    }

    /// Refuses a search for the slowest traces before it begins to scan more hours than any query could.
    fn check_wave(&mut self, is_needed: impl Fn(Priority) -> bool) -> Result<(), QueryError> {
        if !self.query.is_for_slowest() || !self.scheduler.is_before_wave() {
            return Ok(());
        }

        let mut spans = 0.0;
        for (_, PlannedJob { shard, work, .. }) in self.scheduler.due(is_needed) {
            let Some(planner) = self.planner(*shard) else { continue };
            spans += work.tentative_spans(planner.estimator());
        }
        self.review.check_scan_with(spans)
    }

    /// Refuses a search, once the cost of its scans shows that it cannot finish.
    fn check_speed(&mut self, is_needed: impl Fn(Priority) -> bool) -> Result<(), QueryError> {
        let Some(speed) = self.meter.take_speed() else { return Ok(()) };
        if self.query.is_for_newest() || self.review.can_finish(speed) {
            return Ok(());
        }

        // Looking for cached results takes time, so only a search that seems too long does.
        let waiting = self.uncached_scans(is_needed);
        let Some(spans) = self.meter.spans_in_all(&waiting) else { return Ok(()) };
        let Err(refusal) = self.engine.check_speed(self.query, spans, speed) else { return Ok(()) };

        // The filter may skip most older blocks, so the newest do not show what the others cost.
        if self.query.may_skip {
            self.scheduler.probe(&self.meter.take_probes(&waiting));
        }
        if self.scheduler.is_probing() { Ok(()) } else { self.review.refuse(refusal) }
    }

    /// The waiting scans that will take processor time.
    fn uncached_scans(&self, is_needed: impl Fn(Priority) -> bool) -> Vec<WaitingScan> {
        let is_comparison = self.query.is_comparison();
        let mut scans = Vec::new();

        for (position, PlannedJob { shard, work, .. }) in self.scheduler.due(is_needed) {
            let Some(planner) = self.planner(*shard) else { continue };
            let spans = work.evaluated_spans(planner.estimator());
            if spans > 0.0
                && !self.engine.cache.contains(
                    work,
                    &planner.job(work, self.shards[*shard].limit),
                    is_comparison,
                )
            {
                scans.push(WaitingScan { position, spans, is_tentative: work.is_tentative() });
            }
        }

        scans
    }

    fn start_jobs(&mut self, is_needed: impl Fn(Priority) -> bool) {
        let engine = self.engine;
        let is_long = self.review.is_long();
        let is_comparison = self.query.is_comparison();

        while let Some(PlannedJob { shard, work, .. }) = self.scheduler.next(&is_needed) {
            let planner = self.planner(*shard).expect("a shard has no waiting job while it is planned again");
            let spans = work.evaluated_spans(planner.estimator());
            if is_long && !self.meter.admits(spans) {
                return;
            }

            let Shard { stop, generation, limit, .. } = &self.shards[*shard];
            let message = planner.job(work, *limit);
            let generation = *generation;
            let stop = stop.clone();

            let is_cached = self.scheduler.is_paced() && engine.cache.contains(work, &message, is_comparison);
            let Some((ticket, job)) = self.scheduler.start(is_cached) else { return };
            self.meter.start(spans);

            let requests = Arc::clone(&self.requests);
            let task = async move {
                let result = stop
                    .run_until_cancelled(engine.answer(&job.work, message, is_comparison, &requests))
                    .await;
                TaskResult::Job(Box::new(FinishedJob { ticket, generation, job, spans, result }))
            };
            self.tasks.push(task.boxed());
        }
    }

    fn job_finished(&mut self, finished: FinishedJob) -> Result<Option<RunnerEvent>, QueryError> {
        let FinishedJob { ticket, generation, job, spans, result } = finished;
        let answer = result.as_ref().and_then(|result| result.as_ref().ok());
        self.scheduler.finish(ticket, answer.map_or(0, SearchJobAnswer::traces));
        self.meter.finish(spans, answer.map(|answer| &answer.metrics), job.is_probe);

        match result {
            // The shard was reset meanwhile.
            _ if generation != self.shards[job.shard].generation => Ok(None),
            None => Ok(None),
            Some(Ok(answer)) => {
                if self.scheduler.note_answer() {
                    self.limit_requests();
                }
                if self.has_outdated_catalog(&job.work, &answer) {
                    self.begin_again(None);
                    return Ok(None);
                }
                self.job_answered(job, answer).map(Some)
            }
            // The other jobs of this query may have had the memory.
            Some(Err(JobFailure::Query(error)))
                if (error.lacks_memory() || matches!(error, QueryError::Memory(_)))
                    && self.scheduler.make_room(ticket) =>
            {
                self.limit_requests();
                self.scheduler.add(job.shard, vec![job.work]);
                Ok(None)
            }
            Some(Err(failure)) => self.job_failed(job, failure),
        }
    }

    /// A job may send a request for each of its blocks. Those of later jobs get as many slots as the jobs have.
    fn limit_requests(&mut self) {
        self.requests = Arc::new(Requests::new(self.scheduler.slots()));
    }

    fn job_answered(&mut self, job: PlannedJob, answer: SearchJobAnswer) -> Result<RunnerEvent, QueryError> {
        let PlannedJob { shard, work, .. } = job;
        let SearchJobAnswer { mut outcome, metrics, permit } = answer;
        self.groups[self.shards[shard].group].run.renumber(&mut outcome.results);
        self.shards[shard].totals.count(&metrics, &work);
        self.note_continued_traces(shard, &work, metrics.assembled_start_min);
        // The warning advises this setting, which says that roots are never sent.
        self.warnings.far_traces |= metrics.far_traces_skipped && !self.rule.slack_without_root.is_zero();
        self.warnings.unjoined_trace |= metrics.has_unjoined_trace;
        self.warnings.without_log |= metrics.lacks_log_end;
        self.warnings.without_bucket |= metrics.lacks_bucket;
        self.warnings.other_topic |= metrics.is_other_topic;
        if let Some((changes, recent)) = self.shard_changes.as_mut().zip(metrics.recent_sharding) {
            changes.add_recent(recent);
        }

        match (&work, outcome.follow_up) {
            (Work::Rollups(read), Some(follow_up)) => {
                if !self.counts_answered(shard, read, follow_up)? {
                    outcome.results.clear();
                }
            }
            (Work::LateCheck(time), _) => {
                self.late_check_answered(shard, time, &std::mem::take(&mut outcome.results))?
            }
            (_, Some(follow_up)) => self.follow(shard, &work, follow_up)?,
            (Work::Rollups(_) | Work::Lookup(_) | Work::Samples(_), None) => {
                return Err(QueryError::unexpected_answer());
            }
            (_, None) => {}
        }

        let purpose = match work {
            Work::Summaries(Summaries { ids, reach, .. }) => Purpose::Summaries(ids, reach),
            _ => Purpose::Find,
        };
        Ok(RunnerEvent::JobDone { shard, purpose, found: outcome.results, permit })
    }

    fn follow(&mut self, shard: usize, work: &Work, follow_up: FollowUp) -> Result<(), QueryError> {
        if let FollowUp::Split(subjobs) = &follow_up {
            self.subjob_memory
                .grow(subjobs.iter().map(|subjob| subjob.encoded_len() + SUBJOB_BYTES).sum())?;
        }

        let plan = self.planner(shard).map(|planner| planner.follow(work, follow_up)).transpose()?;
        self.add_plan(shard, plan.unwrap_or_default(), Some(work))?;
        self.review.check_scan()
    }

    fn job_failed(
        &mut self,
        job: PlannedJob,
        failure: JobFailure,
    ) -> Result<Option<RunnerEvent>, QueryError> {
        let shard = job.shard;

        match failure {
            // Queriers reject invalid queries; that is an error of the client, not of the querier.
            JobFailure::Query(QueryError::Job(status)) if status.code() == Code::InvalidArgument => {
                Err(QueryError::Invalid(status.message().to_owned()))
            }
            JobFailure::Query(error) => Err(error),
            JobFailure::Stale(message) => Ok(self.replan(shard, ReplanReason::StaleView(message))),
            JobFailure::Block(block) if block.missing || job.work.needs_all_blocks() => {
                Ok(self.replan(shard, ReplanReason::Block(block)))
            }
            JobFailure::Block(block) => self.retry_without_block(job, &block).map(|()| None),
        }
    }

    /// Searches a shard again, with its newest state.
    fn replan(&mut self, shard: usize, reason: ReplanReason) -> Option<RunnerEvent> {
        let partition = self.shards[shard].planned.take()?;
        let Engine { views, damage, dispatcher, .. } = self.engine;
        let fresh = async move {
            let metrics = &dispatcher.metrics;
            match reason {
                ReplanReason::StaleView(message) => partition.replan(views, metrics, message).await,
                ReplanReason::Block(block) => partition.without_block(views, metrics, damage, block).await,
            }
        };

        if self.uses_counts() {
            self.begin_again(Some(fresh.boxed()));
            return None;
        }

        self.stop_jobs(shard);
        self.tasks.push(fresh.map(move |fresh| TaskResult::Replanned(shard, Box::new(fresh))).boxed());
        Some(RunnerEvent::ShardReset { shard })
    }

    /// Runs a job again without a damaged block. Other results stay valid: the state is the same.
    fn retry_without_block(&mut self, job: PlannedJob, block: &UnreadableBlock) -> Result<(), QueryError> {
        let PlannedJob { shard, mut work, .. } = job;
        let Some(partition) = &mut self.shards[shard].planned else { return Ok(()) };
        self.engine.damage.exclude(block, &partition.state, &mut partition.damaged)?;

        work.retain_blocks(|block| partition.reads(block));
        self.scheduler.add(shard, vec![work]);
        Ok(())
    }

    fn stop_jobs(&mut self, number: usize) {
        let shard = &mut self.shards[number];
        shard.stop.cancel();
        shard.stop = CancellationToken::new();
        shard.generation += 1;
        shard.totals = QueryTotals { blocks: 0, block_bytes: 0, jobs: 0, jobs_completed: 0, ..shard.totals };

        self.review.begin(number);
        self.scheduler.remove(number);
    }
}

impl Shard {
    fn new(group: usize, partition: Partition, limit: u32) -> Self {
        Self {
            group,
            partition,
            planned: None,
            stop: CancellationToken::new(),
            generation: 0,
            limit,
            totals: QueryTotals::default(),
        }
    }
}

fn count_with_blocks(shards: &[Shard]) -> usize {
    shards.iter().filter(|shard| shard.totals.blocks > 0).count()
}
