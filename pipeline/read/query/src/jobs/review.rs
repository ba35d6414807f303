//! Reviews the plan of a search while it grows, and records it when the search ends.
//! Owns: what a refusal means for a query, an attempt and a dry run, and which jobs a dry run runs.
//! Does not own: the limits and their messages (`refusals`).

use vivace_api::plan::AccessPath;
use vivace_model::{ByteSize, UnixNanos};

use crate::plan::scope::Portion;
use crate::plan::{Estimator, Plan, SearchQuery, Work};
use crate::plan_report::{Amount, Findings, Usage};
use crate::{Engine, QueryError, QueryTotals};

/// What a search has planned so far.
pub(super) struct PlanReview<'a> {
    engine: &'a Engine,
    query: &'a SearchQuery,
    /// Limit of the size of all blocks.
    bytes_max: ByteSize,
    /// The queriers at its start: losing one must not refuse a search that is running.
    queriers: usize,
    shards: Vec<ShardPlan>,
    exceeds_size_limit: bool,
    /// In a dry run: whether it would exceed a limit if all tentative jobs were needed.
    may_be_refused: bool,
    /// Another search takes its place, so its plan is not recorded.
    is_given_up: bool,
}

/// The sum of the plans of one shard.
#[derive(Debug, Default)]
struct ShardPlan {
    usage: Usage,
    /// The estimated spans that its jobs scan.
    scan_spans: f64,
    /// Those that tentative jobs may add.
    tentative_spans: f64,
    /// In a dry run: what these and their follow-ups scan at most.
    worst_case: Amount,
}

impl<'a> PlanReview<'a> {
    pub(super) fn new(engine: &'a Engine, query: &'a SearchQuery, queriers: usize) -> Self {
        Self {
            engine,
            query,
            bytes_max: engine.search_bytes_max(&query.caller),
            queriers,
            shards: Vec::new(),
            exceeds_size_limit: false,
            may_be_refused: false,
            is_given_up: false,
        }
    }

    /// Begins the plan of a shard. An earlier one is forgotten.
    pub(super) fn begin(&mut self, shard: usize) {
        self.shards.resize_with(self.shards.len().max(shard + 1), ShardPlan::default);
        self.shards[shard] = ShardPlan::default();
    }

    /// Adds a plan of a shard, and returns the jobs to run. `parent` is the job that it follows.
    pub(super) fn add(
        &mut self,
        shard: usize,
        estimator: Estimator<'_>,
        plan: Plan,
        parent: Option<&Work>,
    ) -> Vec<Work> {
        let sum = &mut self.shards[shard];
        sum.usage.add_plan(estimator, &plan, parent);
        for work in &plan.jobs {
            sum.scan_spans += work.scan_spans(estimator);
            sum.tentative_spans += work.tentative_spans(estimator);
        }

        // A dry run reads digests nevertheless: only they can tell how much is left to scan.
        let mut jobs = plan.jobs;
        if self.query.caller.is_dry_run() {
            jobs.retain(|work| work.reads_digests() && !work.is_tentative());
        }
        jobs
    }

    /// Gives up an attempt that was made only in case counts answer.
    pub(super) const fn note_lack_of_counts(&mut self) -> Result<(), QueryError> {
        if matches!(self.query.portion, Portion::Attempt { needs_counts: true, .. }) {
            self.give_up()
        } else {
            Ok(())
        }
    }

    /// Refuses too many jobs, or too large blocks.
    pub(super) fn check_size(&mut self, totals: &QueryTotals) -> Result<(), QueryError> {
        let checked = self.engine.check_size(self.query, totals, self.bytes_max);
        self.exceeds_size_limit |= checked.is_err();
        checked.or_else(|refusal| self.refuse(refusal))
    }

    /// Refuses a scan that no query could finish, and gives up an attempt that scans more than it may.
    pub(super) fn check_scan(&mut self) -> Result<(), QueryError> {
        self.check_scan_with(0.0)
    }

    /// The same, if tentative jobs with `tentative_spans` spans have turned out to be needed.
    pub(super) fn check_scan_with(&mut self, tentative_spans: f64) -> Result<(), QueryError> {
        let spans = self.scan_spans() + tentative_spans;
        if matches!(self.query.portion, Portion::Attempt { spans_max, .. } if spans > spans_max) {
            return self.give_up();
        }

        self.engine.check_scan(self.query, spans, self.queriers).or_else(|refusal| self.refuse(refusal))
    }

    /// Notes what the tentative jobs of a shard may scan. A dry run does not run them, so no other check sees that.
    pub(super) fn note_worst_case(&mut self, shard: usize, amount: Amount, totals: QueryTotals) {
        let sum = &mut self.shards[shard].worst_case;
        sum.spans += amount.spans;
        sum.bytes += amount.bytes;

        let bytes: u64 = self.shards.iter().map(|shard| shard.worst_case.bytes).sum();
        let totals = QueryTotals { block_bytes: totals.block_bytes + bytes, ..totals };
        let spans = self.scan_spans() + self.worst_case_spans();
        self.may_be_refused = self.engine.check_size(self.query, &totals, self.bytes_max).is_err()
            || self.engine.check_scan(self.query, spans, self.queriers).is_err();
    }

    /// Whether the search may reach its timeout.
    pub(super) fn is_long(&self) -> bool {
        self.engine.is_long_scan(self.query, self.spans_max(), self.queriers)
    }

    /// Whether all that is planned can be scanned at a measured speed.
    pub(super) fn can_finish(&self, spans_per_second: f64) -> bool {
        self.engine.check_speed(self.query, self.spans_max(), spans_per_second).is_ok()
    }

    /// Ends the search, unless it is a dry run: that notes the refusal, and goes on to complete its plan.
    pub(super) fn refuse(&mut self, refusal: QueryError) -> Result<(), QueryError> {
        if matches!(self.query.portion, Portion::Attempt { .. }) {
            return self.give_up();
        }

        let Some(dry_run) = &self.query.caller.dry_run else { return Err(refusal) };
        dry_run.note_refusal(&refusal);
        Ok(())
    }

    const fn give_up(&mut self) -> Result<(), QueryError> {
        self.is_given_up = true;
        Err(QueryError::GivenUp)
    }

    fn scan_spans(&self) -> f64 {
        self.shards.iter().map(|shard| shard.scan_spans).sum()
    }

    fn worst_case_spans(&self) -> f64 {
        self.shards.iter().map(|shard| shard.worst_case.spans).sum()
    }

    fn spans_max(&self) -> f64 {
        self.shards.iter().map(|shard| shard.scan_spans + shard.tentative_spans).sum()
    }

    fn findings(&self, usage: Usage) -> Findings {
        let query = self.query;
        Findings {
            scan_passes: usage.reads.contains_key(&AccessPath::Scan).into(),
            usage,
            unsuitable: query.rejections(),
            must_scan: query.suits.is_none(),
            stops_early: query.trace_order(),
            may_skip: query.may_skip,
            asks_for_sample: query.is_sampled(),
            exceeds_size_limit: self.exceeds_size_limit,
            start: Some(UnixNanos(query.search.start)),
            refusal: None,
            tentative_spans: self.worst_case_spans(),
            may_be_refused: self.may_be_refused,
        }
    }
}

/// However a search ends, its plan counts: one that was refused or timed out says most about missing digests.
impl Drop for PlanReview<'_> {
    fn drop(&mut self) {
        if self.is_given_up {
            return;
        }

        let mut usage = Usage::default();
        for shard in &self.shards {
            usage.merge(&shard.usage);
        }

        match &self.query.caller.dry_run {
            Some(dry_run) => dry_run.note_search(self.findings(usage)),
            None => usage.count_in(&self.engine.dispatcher.metrics),
        }
    }
}
