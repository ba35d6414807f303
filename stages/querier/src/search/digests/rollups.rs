//! Answers a metrics query from the rollups of a digest.
//! Guarantee: if they cannot be used, the job is declined, so the query-frontend scans the blocks.

use std::sync::Arc;

use tracing::debug;
use vivace_digest::rollups::{DIMENSIONS, PageRun, shape_for};
use vivace_digest::{SectionKind, SectionReader};
use vivace_job::Outcome;
use vivace_proto::internal::{DigestSection, SearchJobMetrics};
use vivace_traceql::rollup::RollupCollector;

use super::{counted, reported};
use crate::compute::{compute, compute_over};
use crate::search::Search;
use crate::{JobError, costs};

impl Search<'_> {
    /// The series of a section of rollups.
    pub(crate) async fn rollups(
        &self,
        section: &DigestSection,
    ) -> Result<(Outcome, SearchJobMetrics), JobError> {
        // `open` reports its failure.
        let Ok(section) = SectionReader::open(self.blocks, section, SectionKind::Rollups) else {
            return Ok((Outcome::declined(), SearchJobMetrics::default()));
        };

        let outcome = match self.count_rollups(&section).await {
            // A digest covers more spans than a job of blocks, so only a scan shows whether the query is too large.
            Err(JobError::Search(error)) => {
                debug!(%error, "rollups do not answer a query; its blocks are read instead");
                Outcome::declined()
            }
            result => result?,
        };

        let stats = section.stats();
        let metrics =
            SearchJobMetrics { bytes_read: stats.bytes, costs: costs::of_block(stats), ..Default::default() };
        Ok((outcome, metrics))
    }

    async fn count_rollups(&self, section: &SectionReader) -> Result<Outcome, JobError> {
        let collector = RollupCollector::new(&self.plan, &DIMENSIONS, self.group_limit());
        let shape = self.plan.rollup_needs().and_then(shape_for);
        let Some((mut collector, shape)) = collector.zip(shape) else {
            return Ok(Outcome::declined());
        };
        let Some(runs) = reported(section, PageRun::plan(section, shape, collector.cuts())).flatten() else {
            return Ok(Outcome::declined());
        };

        for run in runs {
            match self.add_page_run(collector, section, run).await? {
                Some(added) => collector = added,
                None => return Ok(Outcome::declined()),
            }
        }

        compute_over(self.plan.budget(), collector.bytes(), move || Ok(counted(collector))).await
    }

    /// Reads neighbouring pages, and adds their hours. None if one cannot be read.
    async fn add_page_run(
        &self,
        mut collector: RollupCollector,
        section: &SectionReader,
        run: PageRun,
    ) -> Result<Option<RollupCollector>, JobError> {
        let permit = self.memory.scan_permit(self.reads, run.memory_bytes()).await?;
        let Some(hours) = reported(section, run.read(section.clone()).await) else { return Ok(None) };

        let section = section.clone();
        let memory = Arc::clone(&self.memory);
        let add = move || {
            let _permit = permit;
            for hour in hours {
                match reported(&section, hour) {
                    Some((_, Some(rollup))) => collector.add(&rollup)?,
                    Some((time, None)) => collector.add_gap(&time),
                    None => return Ok(None),
                }
                memory.reserve_groups(collector.bytes())?;
            }
            Ok(Some(collector))
        };
        compute(self.plan.budget(), add).await
    }
}
