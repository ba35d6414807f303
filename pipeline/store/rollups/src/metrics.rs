//! Answers a metrics query, or a lookup of an attribute's values, from the tables of rollups.
//! Owns: which pipelines get a page. Does not own: filtering and adding its cells (`vivace_traceql_results::rollup`).

use std::ops::Range;
use std::sync::Arc;

use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_evaluation::ScanPlan;
use vivace_traceql_results::GroupLimit;
use vivace_traceql_results::rollup::{Detail, RollupCollector};

use crate::file::shards::Shards;
use crate::reading::{Need, Page, PageCollector, ReadError};
use crate::table::{Table, name_of};
use crate::times::Times;

/// The series of a metrics query, or the values of a lookup.
#[derive(Debug)]
pub struct Metrics {
    collector: RollupCollector,
    /// The names of the attributes of the query.
    dimensions: Vec<String>,
    /// With the numbers of their pipelines.
    needs: Vec<(usize, Need)>,
}

impl Metrics {
    /// None if rollups with these configured `attributes` cannot answer the search.
    #[must_use]
    pub fn new(plan: &Arc<ScanPlan>, attributes: &[String], groups: GroupLimit) -> Option<Self> {
        let collector = RollupCollector::new(plan, groups)?;
        let of_query = plan.rollup_needs()?;

        let tables = Table::of_pipelines(of_query, attributes)?;
        let mut needs = Vec::new();
        for (pipeline, detail) in collector.details() {
            let shards = Shards::of_pipeline(&collector, pipeline);
            needs.push((pipeline, Need { table: tables[pipeline], shards, detail }));
        }
        Some(Self { collector, dimensions: of_query.attributes.iter().map(name_of).collect(), needs })
    }

    /// Estimated bytes of the results.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.collector.bytes()
    }

    /// The series, or the first values of the spans that started in the range. CPU-bound.
    #[must_use]
    pub fn finish(self) -> Found {
        self.collector.finish()
    }
}

impl PageCollector for Metrics {
    fn needs(&self) -> Vec<Need> {
        self.needs.iter().map(|(_, need)| *need).collect()
    }

    fn can_use(&self, time: &Range<u64>) -> bool {
        self.collector.cuts().interval(time).is_some()
    }

    fn add(&mut self, page: &Page<'_>) -> Result<Times, ReadError> {
        let of_page = || self.needs.iter().filter(|(_, need)| page.is_for(*need));
        let pipelines: Vec<usize> = of_page().map(|(pipeline, _)| *pipeline).collect();
        let detail = of_page().map(|(_, need)| need.detail).fold(Detail::Counts, Ord::max);

        let rollup = page.rollup(&self.dimensions, detail)?;
        Ok(self.collector.add(&rollup, &pipelines, page.extents())?.into_iter().collect())
    }

    fn clear(&mut self) {
        self.collector.clear();
    }
}
