//! Answers a metrics query, or a lookup of an attribute's values, from rollups.
//! Does not own: which periods are counted, and which are left to a scan (vivace-rollups).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundSeries, FoundTags, Weighting};
use vivace_traceql_evaluation::{EvalError, Grid, LabelKey, PlanKind, ScanPlan};
use vivace_traceql_syntax::ast::Attribute;

use super::filter::TupleFilter;
use super::pipeline::{Intervals, PipelineSums};
use super::{Cuts, Detail, Rollup};
use crate::GroupLimit;
use crate::merge::TagSets;

/// Collects the series or the values of one job. Pipelines are numbered as they are written.
#[derive(Debug)]
pub struct RollupCollector {
    plan: Arc<ScanPlan>,
    filter: TupleFilter,
    cuts: Cuts,
    /// By their numbers. The first pipeline of a grouping stands for the others. A lookup of values has one, which
    /// counts spans by the attribute.
    pipelines: BTreeMap<usize, PipelineSums>,
    extrapolates: bool,
    groups: GroupLimit,
}

impl RollupCollector {
    /// None if no rollups can answer the search.
    #[must_use]
    pub fn new(plan: &Arc<ScanPlan>, groups: GroupLimit) -> Option<Self> {
        let needs = plan.rollup_needs()?;
        let range = plan.range().start.0..plan.range().end.0;
        let grid = match plan.kind() {
            PlanKind::Series { grid, .. } => *grid,
            _ => Grid::instant(range.start, range.end),
        };
        let extrapolates = matches!(plan.kind(), PlanKind::Series { ratios: Some(_), .. });

        Some(Self {
            plan: Arc::clone(plan),
            filter: TupleFilter::new(plan, needs.clone(), extrapolates),
            cuts: Cuts::new(grid, range),
            pipelines: PipelineSums::of_search(plan.kind(), &needs.attributes)?,
            extrapolates,
            groups,
        })
    }

    /// The borders of the query.
    #[must_use]
    pub const fn cuts(&self) -> &Cuts {
        &self.cuts
    }

    /// The pipelines that need rollups, each with what it reads of a cell.
    pub fn details(&self) -> impl Iterator<Item = (usize, Detail)> {
        self.pipelines.iter().map(|(pipeline, sums)| (*pipeline, sums.detail()))
    }

    /// False only if a pipeline selects no span that has these values.
    #[must_use]
    pub fn may_select(&self, pipeline: usize, values: &[(Attribute, LabelKey)]) -> bool {
        self.filter.may_select(pipeline, values)
    }

    /// The services to which a pipeline is limited by name; none if it is not.
    #[must_use]
    pub fn services(&self, pipeline: usize) -> Option<Vec<&str>> {
        self.filter.services(pipeline)
    }

    /// Adds some periods of a rollup to some pipelines. Its dimensions must be the attributes of the plan's
    /// [needs](ScanPlan::rollup_needs). Each period is given as a part that has all its spans, and lies in one
    /// [interval](Cuts::interval). They must ascend.
    ///
    /// Returns the periods in which an unknown value matters. If there are any, nothing was added.
    ///
    /// # Errors
    /// [`EvalError`] if the rollup lacks what is needed, a filter fails, or the series exceed a limit.
    pub fn add(
        &mut self,
        rollup: &Rollup,
        pipelines: &[usize],
        periods: &[Range<u64>],
    ) -> Result<Vec<Range<u64>>, EvalError> {
        let intervals = Intervals::new(rollup, periods, &self.cuts);
        let matches = self.filter.apply(&rollup.tuples, pipelines)?;

        let unknown_cells = rollup.cells.iter().filter(|cell| matches.is_unknown(cell.tuple));
        let unknown_periods: BTreeSet<u32> =
            unknown_cells.map(|cell| cell.period).filter(|period| intervals.of(*period).is_some()).collect();
        if !unknown_periods.is_empty() {
            return Ok(unknown_periods.into_iter().map(|period| rollup.time_of(period)).collect());
        }

        for (pipeline, selected) in pipelines.iter().zip(&matches.by_pipeline) {
            let sums = self.pipelines.get_mut(pipeline).expect("the pipeline needs rollups");
            sums.add(rollup, &matches.groups, selected, &intervals)?;
        }
        self.groups.check(self.bytes())?;
        Ok(Vec::new())
    }

    /// Forgets all that was added.
    pub fn clear(&mut self) {
        *self = Self::new(&self.plan, self.groups).expect("it was made of the same plan");
    }

    /// Estimated bytes of the results.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.pipelines.values().map(PipelineSums::bytes).sum()
    }

    /// The series, or the first values of the spans that started in the range.
    #[must_use]
    pub fn finish(self) -> Found {
        match *self.plan.kind() {
            PlanKind::TagValues { values_max, .. } => Found::Tags(self.into_values(values_max)),
            _ => Found::Series(self.into_series()),
        }
    }

    fn into_series(self) -> FoundSeries {
        let weighting = match self.extrapolates {
            false => Weighting::Stored,
            true if self.pipelines.values().any(PipelineSums::has_sampled_spans) => Weighting::Sampled,
            true => Weighting::Unsampled,
        };

        let mut found = FoundSeries::default();
        for (pipeline, sums) in self.pipelines {
            sums.finish(pipeline, &mut found);
        }
        found.set_weighting(weighting);
        found
    }

    fn into_values(self, values_max: usize) -> FoundTags {
        let mut tags = TagSets::new(0, values_max);
        for value in self.pipelines.into_values().flat_map(PipelineSums::into_label_values) {
            tags.insert_value(value);
        }
        tags.into_found()
    }
}
