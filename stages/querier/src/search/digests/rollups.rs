//! Answers a metrics query, or a lookup of values, from the rollups of a digest.
//! Guarantee: if they cannot be used, the job is declined, so the query-frontend scans the blocks.

use std::sync::Arc;

use tracing::debug;
use vivace_compute::FairPermit;
use vivace_digest::rollups::{PageRun, PlannedHour, Table, plan_hours};
use vivace_digest::{SectionKind, SectionReader};
use vivace_job::Outcome;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DigestSection, SearchJobMetrics};
use vivace_traceql::PlanKind;
use vivace_traceql::rollup::RollupCollector;

use super::{counted, reported, with_gaps};
use crate::compute::{compute, compute_over};
use crate::search::Search;
use crate::{JobError, costs};

/// What the pages that were read so far add up to.
struct Progress {
    collector: RollupCollector,
    /// The hours that have yet to be read.
    unread: Vec<PlannedHour>,
    /// The turn in which the last pages were added. The job ends in it, unless it has to read further ones.
    turn: Option<FairPermit>,
}

impl Search<'_> {
    /// The series or the values of a section of rollups.
    pub(crate) async fn rollups(
        &self,
        section: &DigestSection,
    ) -> Result<(Outcome, SearchJobMetrics), JobError> {
        // `open` reports its failure, also that of an unknown format.
        let known_kind = SectionKind::ROLLUPS.into_iter().find(|kind| kind.format() == section.format);
        let kind = known_kind.unwrap_or(SectionKind::Rollups);
        let Ok(section) = SectionReader::open(self.blocks, section, kind) else {
            return Ok((Outcome::declined(), SearchJobMetrics::default()));
        };

        let outcome = match self.count_rollups(&section, kind).await {
            // A digest covers more spans than a job of blocks, so only a scan shows whether the query is too large.
            Err(JobError::Search(error)) => {
                debug!(%error, "rollups do not answer a query; its blocks are read instead");
                Outcome::declined()
            }
            result => result?.unwrap_or_else(Outcome::declined),
        };

        let stats = section.stats();
        let metrics =
            SearchJobMetrics { bytes_read: stats.bytes, costs: costs::of_block(stats), ..Default::default() };
        Ok((outcome, metrics))
    }

    /// None if the section lacks a dimension of the query, or cannot be read.
    async fn count_rollups(
        &self,
        section: &SectionReader,
        kind: SectionKind,
    ) -> Result<Option<Outcome>, JobError> {
        let Some(mut progress) = self.begin_rollups(section, kind) else { return Ok(None) };

        // A second round reads the finer pages of hours in which unknown values matter.
        while !progress.unread.is_empty() {
            let hours = std::mem::take(&mut progress.unread);
            for run in PageRun::divide(hours, &progress.collector) {
                match self.add_page_run(progress, section, run).await? {
                    Some(added) => progress = added,
                    None => return Ok(None),
                }
            }
        }

        let Progress { collector, turn, .. } = progress;
        let plan = Arc::clone(&self.plan);
        compute_over(self.plan.budget(), collector.bytes(), move || {
            let _turn = turn;
            Ok(Some(outcome_of(collector, plan.kind())))
        })
        .await
    }

    fn begin_rollups(&self, section: &SectionReader, kind: SectionKind) -> Option<Progress> {
        let table = Table::having(&self.plan.rollup_needs()?.attributes, kind)?;
        let mut collector = RollupCollector::new(&self.plan, table.dimensions(), self.group_limit())?;

        let unread = reported(section, plan_hours(section, kind, table, &self.plan, &mut collector))?;
        Some(Progress { collector, unread, turn: None })
    }

    /// Reads neighbouring pages, and adds their hours. None if one cannot be read.
    async fn add_page_run(
        &self,
        mut progress: Progress,
        section: &SectionReader,
        run: PageRun,
    ) -> Result<Option<Progress>, JobError> {
        progress.turn = None;

        let bytes = run.memory_bytes();
        let permit = self.memory.scan_permit(self.reads, bytes).await?;
        let Some(hours) = reported(section, run.read(section.clone()).await) else { return Ok(None) };
        progress.turn = Some(self.reads.turn_to_add_up(bytes).await?);

        let section = section.clone();
        let memory = Arc::clone(&self.memory);
        let add = move || {
            let _permit = permit;
            for hour in hours {
                let Some(hour) = reported(&section, hour) else { return Ok(None) };
                progress.unread.extend(hour.add_to(&mut progress.collector)?);
                memory.reserve_groups(progress.collector.bytes())?;
            }
            Ok(Some(progress))
        };
        compute(self.plan.budget(), add).await
    }
}

/// CPU-bound.
fn outcome_of(collector: RollupCollector, kind: &PlanKind) -> Outcome {
    let PlanKind::TagValues { values_max, .. } = kind else { return counted(collector) };

    let (values, gaps) = collector.finish_values(*values_max);
    with_gaps(Found::Tags(values), gaps)
}
