//! Runs the two phases of a group of shards: the jobs of its rollups, then the scans of what these have left.
//!
//! The jobs of rollups belong to the first shard of their group. What they cover depends on the states of all
//! partitions, so if one state is too old, the whole search begins again. Most results then come from the cache.

use std::ops::Range;

use futures::FutureExt;
use futures::future::BoxFuture;
use vivace_job::FollowUp;
use vivace_model::UnixNanos;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::search_job_part::Found;

use super::{JobRunner, TaskResult};
use crate::QueryError;
use crate::jobs::counting::Preparation;
use crate::jobs::scan_meter::ScanMeter;
use crate::plan::{RollupPlanner, RollupRead, Work};
use crate::queriers::SearchJobAnswer;
use crate::view::PlannedPartition;

impl<'a> JobRunner<'a> {
    /// Adds the first jobs of all groups.
    pub(super) fn begin(&mut self, preparation: Preparation<'a>) -> Result<(), QueryError> {
        let (groups, plans): (Vec<_>, Vec<_>) = preparation.groups.into_iter().unzip();
        self.groups = groups;
        self.partitions = preparation.partitions;
        self.freshness = preparation.freshness;
        self.warnings.merge(preparation.warnings);
        self.check_use_of_counts()?;

        for (group, plan) in plans.into_iter().enumerate() {
            for (shard, partition) in self.shards_of(group).zip(&self.partitions) {
                self.shards[shard].planned = Some(partition.clone());
                self.review.begin(shard);
            }

            if plan.jobs.is_empty() {
                self.plan_group(group, self.partitions.clone())?;
            } else {
                self.add_plan(self.shards_of(group).start, plan, None)?;
            }
        }
        Ok(())
    }

    /// Drops all jobs and results, and prepares the search again. `fresh` replaces one partition before that.
    pub(super) fn begin_again(&mut self, fresh: Option<BoxFuture<'a, Result<PlannedPartition, QueryError>>>) {
        for shard in 0..self.shards.len() {
            self.stop_jobs(shard);
            self.shards[shard].planned = None;
        }
        self.tasks.clear();
        self.scheduler.forget_running();
        self.meter = ScanMeter::new(self.engine.dispatcher.queriers.reachable());
        self.resets = 0..self.shards.len();
        self.is_retry = true;

        let Self { engine, query, .. } = *self;
        let mut partitions = self.partitions.clone();
        let prepare = async move {
            if let Some(fresh) = fresh {
                let fresh = fresh.await?;
                let number = fresh.state.partition();
                if let Some(outdated) = partitions.iter_mut().find(|known| known.state.partition() == number)
                {
                    *outdated = fresh;
                }
            }
            engine.prepare(query, Some(partitions)).await
        };
        self.tasks.push(prepare.map(|preparation| TaskResult::Prepared(Box::new(preparation))).boxed());
    }

    pub(super) fn uses_counts(&self) -> bool {
        self.groups.iter().any(|group| group.counts.is_ok())
    }

    /// Whether a newer catalog may save the scan of a day. Most often, a declined job has missed a merged file.
    pub(super) fn has_outdated_catalog(&self, work: &Work, answer: &SearchJobAnswer) -> bool {
        !self.is_retry
            && matches!(work, Work::Rollups(_))
            && answer.outcome.follow_up == Some(FollowUp::Declined)
    }

    /// Notes what a job of rollups has left, and plans the partitions after the last one. Returns whether the results
    /// of the job are used.
    pub(super) fn counts_answered(
        &mut self,
        shard: usize,
        read: &RollupRead,
        follow_up: FollowUp,
    ) -> Result<bool, QueryError> {
        let number = self.shards[shard].group;
        let group = &mut self.groups[number];
        let Ok(remainder) = &mut group.counts else { return Err(QueryError::unexpected_answer()) };

        let planner = RollupPlanner {
            query: &group.run.query,
            tenants: group.tenants,
            partitions: &self.partitions,
            config: &self.engine.config,
        };
        let is_used = planner.follow(remainder, read, follow_up)?;
        if !remainder.is_complete() {
            return Ok(is_used);
        }

        if let Some(reason) = remainder.failure() {
            group.counts = Err(reason);
            self.check_use_of_counts()?;
        }

        if self
            .shards_of(number)
            .filter_map(|shard| self.planner(shard))
            .any(|planner| planner.needs_digests())
        {
            self.read_digests(number);
        } else {
            self.plan_group(number, self.partitions.clone())?;
        }
        Ok(is_used)
    }

    /// Says that roles may lag if a job has assembled a trace that began with counted spans.
    pub(super) fn note_continued_traces(&mut self, shard: usize, work: &Work, start_min: Option<u64>) {
        let Some((planner, start)) = self.planner(shard).zip(start_min) else { return };
        if planner.continues_counted(work, UnixNanos(start)) {
            self.shards[shard].totals.freshness.roles_may_lag = true;
        }
    }

    /// Scans the late spans of a shard, if the check has counted any.
    pub(super) fn late_check_answered(
        &mut self,
        shard: usize,
        time: &TimeRange,
        results: &[Found],
    ) -> Result<(), QueryError> {
        let has_late_spans = results.iter().any(|result| match result {
            Found::Series(found) => found.series.iter().any(|series| !series.counts.is_empty()),
            _ => false,
        });

        match self.planner(shard) {
            Some(planner) if has_late_spans => self.add_plan(shard, planner.late_scans(time), None),
            _ => Ok(()),
        }
    }

    pub(super) fn plan_group(
        &mut self,
        group: usize,
        partitions: Vec<PlannedPartition>,
    ) -> Result<(), QueryError> {
        for (shard, partition) in self.shards_of(group).zip(partitions) {
            self.plan(shard, partition)?;
        }
        self.review.check_scan()
    }

    fn read_digests(&mut self, group: usize) {
        for shard in self.shards_of(group) {
            self.shards[shard].planned = None;
        }

        let read = self.engine.with_catalogs(self.query, self.partitions.clone());
        self.tasks.push(read.map(move |partitions| TaskResult::Digests(group, partitions)).boxed());
    }

    fn check_use_of_counts(&mut self) -> Result<(), QueryError> {
        if self.uses_counts() { Ok(()) } else { self.review.note_lack_of_counts() }
    }

    const fn shards_of(&self, group: usize) -> Range<usize> {
        let count = self.partitions.len();
        group * count..(group + 1) * count
    }
}
