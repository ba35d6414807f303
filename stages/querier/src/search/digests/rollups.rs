//! Answers a search from the rollup files of some days: with series, values, error groups or bounds of durations.
//! Does not own: which pages are read, and what is a gap (vivace-rollups).
//! Guarantee: if a file cannot be used, the job is declined, so the query-frontend scans the day.

use std::sync::Arc;

use object_store::path::Path;
use tracing::debug;
use vivace_compute::FairPermit;
use vivace_job::{FollowUp, JobOutcome};
use vivace_model::UnixNanos;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{self, CountsJob, Gap, JobCosts, SearchJobMetrics};
use vivace_rollups::errors::ErrorCollector;
use vivace_rollups::slowest::SlowestCollector;
use vivace_rollups::{Input, Metrics, PageCollector, ReadError, Reading, RollupFile, Times};
use vivace_traceql_evaluation::{EvalError, PlanKind, RollupNeeds};
use vivace_traceql_syntax::ast::Reach;

use crate::compute::compute;
use crate::search::Search;
use crate::{JobError, costs};

/// The files of a job, and what reading them has cost.
struct Day<'a> {
    search: &'a Search<'a>,
    times: Times,
    summarized: Vec<Input>,
    files: Vec<Input>,
    metrics: SearchJobMetrics,
    /// The last turn to add up lasts until the results are finished. Otherwise all days would keep theirs at once.
    turn: Option<Arc<FairPermit>>,
}

/// Why a job of rollups has no results.
enum Failure {
    Declined,
    TooLarge,
    Job(JobError),
}

impl Search<'_> {
    /// The results of the counts, and the times that they leave to scans.
    pub(crate) async fn counts(&self, job: &CountsJob) -> Result<(JobOutcome, SearchJobMetrics), JobError> {
        let mut day = Day {
            search: self,
            times: times_of(&job.times),
            summarized: self.inputs(&job.summarized)?,
            files: self.inputs(&job.files)?,
            metrics: SearchJobMetrics::default(),
            turn: None,
        };

        match day.outcome(job).await {
            Ok(outcome) => Ok((outcome, day.metrics)),
            Err(Failure::Declined) => Ok((JobOutcome::declined(), day.metrics)),
            Err(Failure::TooLarge) => Ok((JobOutcome::too_large(), day.metrics)),
            Err(Failure::Job(error)) => Err(error),
        }
    }

    fn inputs(&self, files: &[internal::CountFile]) -> Result<Vec<Input>, JobError> {
        let mut inputs = Vec::new();
        for file in files {
            let path = Path::parse(&file.path).map_err(|error| JobError::Invalid(error.to_string()))?;
            inputs.push(Input {
                file: RollupFile::stored(self.blocks, path, file.bytes, file.footer_bytes),
                times: Times::all().difference(&times_of(&file.invalid)),
            });
        }
        Ok(inputs)
    }
}

impl Day<'_> {
    async fn outcome(&mut self, job: &CountsJob) -> Result<JobOutcome, Failure> {
        let plan = &self.search.plan;
        let limit = self.search.group_limit();

        if matches!(plan.kind(), PlanKind::Traces { .. }) {
            let collector = SlowestCollector::new(plan, &job.attributes).ok_or(Failure::Declined)?;
            self.duration_bounds(collector).await
        } else if job.origins {
            let collector = ErrorCollector::new(plan, &job.attributes, limit).ok_or(Failure::Declined)?;
            self.results(collector, ErrorCollector::bytes, ErrorCollector::finish).await
        } else {
            let collector = Metrics::new(plan, &job.attributes, limit).ok_or(Failure::Declined)?;
            self.results(collector, Metrics::bytes, Metrics::finish).await
        }
    }

    async fn results<A: PageCollector>(
        &mut self,
        answer: A,
        bytes: fn(&A) -> usize,
        finish: fn(A) -> Found,
    ) -> Result<JobOutcome, Failure> {
        let (answer, gaps) = self.add_up(answer, bytes).await?;
        let found = compute(self.search.plan.budget(), move || Ok(finish(answer))).await?;

        let gaps = gaps.ranges().iter().map(|gap| UnixNanos(gap.start)..UnixNanos(gap.end)).collect();
        Ok(JobOutcome { results: vec![found], follow_up: Some(FollowUp::Gaps(gaps)) })
    }

    /// Each round reads shorter periods where the bounds of longer ones are too coarse.
    async fn duration_bounds(&mut self, mut collector: SlowestCollector) -> Result<JobOutcome, Failure> {
        loop {
            let gaps;
            (collector, gaps) = self.add_up(collector, SlowestCollector::bytes).await?;
            if !collector.refine() {
                let bounds = compute(self.search.plan.budget(), move || Ok(collector.finish(&gaps))).await?;
                return Ok(JobOutcome {
                    results: Vec::new(),
                    follow_up: Some(FollowUp::DurationBounds(bounds)),
                });
            }
        }
    }

    /// Gives an answer the pages that it needs. Returns the gaps, too. `bytes` tells the memory of the answer.
    async fn add_up<A: PageCollector>(
        &mut self,
        answer: A,
        bytes: fn(&A) -> usize,
    ) -> Result<(A, Times), Failure> {
        let Search { plan, reads, memory, .. } = self.search;
        let mut reading =
            Reading::new(answer, self.times.clone(), self.summarized.clone(), self.files.clone());

        while let Some(run) = reading.next_run().await? {
            drop(self.turn.take());
            let run_bytes = run.memory_bytes();
            let permit = memory.scan_permit(reads, run_bytes).await?;
            let pages = run.read().await?;
            let turn = Arc::new(reads.turn_to_add_up(run_bytes).await?);
            self.turn = Some(Arc::clone(&turn));

            let add = move || {
                let _permits = (permit, turn);
                Ok(reading.add(pages).map(|()| reading))
            };
            reading = compute(plan.budget(), add).await??;
            memory.reserve_groups(bytes(reading.answer()))?;
        }

        let stats = reading.stats();
        self.metrics.bytes_read += stats.bytes;
        JobCosts::add(&mut self.metrics.costs, costs::of_block(stats));

        // A distant parent changes no role that depends only on the process.
        let reach = plan.rollup_needs().map_or(Reach::Trace, RollupNeeds::reach);
        let partial = reading.partial_roles();
        self.metrics.has_unjoined_trace |= reach > Reach::Span && !partial.fragmented.is_empty();
        self.metrics.far_traces_skipped |= reach == Reach::Trace && !partial.skipped_parents.is_empty();

        Ok(reading.finish())
    }
}

impl From<JobError> for Failure {
    fn from(error: JobError) -> Self {
        match error {
            // A day has more spans than a job of blocks, so this does not show that the query is too large.
            JobError::Search(error @ EvalError::TooLarge(_)) => {
                debug!(%error, "the results of rollups are too large for one job");
                Self::TooLarge
            }
            JobError::Search(error) => {
                debug!(%error, "counts do not answer a query; its blocks are read instead");
                Self::Declined
            }
            other => Self::Job(other),
        }
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Eval(error) => JobError::from(error).into(),
            // The file has counted and logged it.
            ReadError::File(_) => Self::Declined,
        }
    }
}

fn times_of(ranges: &[Gap]) -> Times {
    ranges.iter().map(|range| range.start..range.end).collect()
}
