//! Answers a metrics query from rollups. The tuples of a rollup are filtered as if each were a span.
//! Owns: the gaps: periods that a border of the query cuts, and hours in which an unknown value matters.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use vivace_model::Weight;
use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_proto::internal::{FoundSeries, Weighting};

use super::pipeline::{Counted, PipelineSums};
use super::{Cuts, Rollup, Tuple};
use crate::ast::{Attribute, Target};
use crate::select::RangeFilter;
use crate::spans::GivenValues;
use crate::{EvalError, GroupLimit, LabelKey, PlanKind, ScanPlan, Spans};

/// Collects the series of one job.
#[derive(Debug)]
pub struct RollupCollector {
    plan: Arc<ScanPlan>,
    /// The attributes that the query names, with their positions in a tuple.
    named: Vec<(Attribute, usize)>,
    cuts: Cuts,
    pipelines: Vec<PipelineSums>,
    weighting: Weighting,
    groups: GroupLimit,
    gaps: Vec<Range<u64>>,
    /// Whether no period was counted after the last gap, so that the next one extends it.
    in_gap: bool,
}

impl RollupCollector {
    /// None if rollups with these dimensions cannot answer the search.
    #[must_use]
    pub fn new(plan: &Arc<ScanPlan>, dimensions: &[Attribute], groups: GroupLimit) -> Option<Self> {
        let PlanKind::Series { pipelines, grid, ratios, .. } = plan.kind() else { return None };
        let named =
            plan.rollup_needs()?.attributes.iter().map(|it| Some((it.clone(), it.position_in(dimensions)?)));
        let sums =
            pipelines.iter().map(|(function, by)| PipelineSums::new(plan.kind(), function, by, dimensions));
        Some(Self {
            plan: Arc::clone(plan),
            named: named.collect::<Option<_>>()?,
            cuts: Cuts::new(*grid, plan.range().start.0..plan.range().end.0),
            pipelines: sums.collect::<Option<_>>()?,
            weighting: if ratios.is_some() { Weighting::Unsampled } else { Weighting::Stored },
            groups,
            gaps: Vec::new(),
            in_gap: false,
        })
    }

    /// The borders of the query.
    #[must_use]
    pub const fn cuts(&self) -> &Cuts {
        &self.cuts
    }

    /// Notes a time whose spans have to be read. Gaps and rollups must be added in the order of their times.
    pub fn add_gap(&mut self, time: &Range<u64>) {
        let Some(gap) = self.cuts.clip(time) else { return };
        match self.gaps.last_mut() {
            Some(last) if self.in_gap => last.end = gap.end,
            _ => self.gaps.push(gap),
        }
        self.in_gap = true;
    }

    /// Adds a rollup that has all dimensions that the query names, and durations if it measures them.
    ///
    /// # Errors
    /// [`EvalError`] if a filter fails, the budget is over, or the series exceed a limit.
    pub fn add(&mut self, rollup: &Rollup) -> Result<(), EvalError> {
        let intervals = self.intervals(rollup);
        let column = |(attribute, at): &(Attribute, usize)| {
            let values = (0..)
                .zip(&rollup.tuples)
                .filter_map(|(row, tuple)| Some((row, tuple[*at].as_ref()?.value()?)));
            (attribute.clone(), values.collect())
        };
        let given =
            GivenValues { rows: rollup.tuples.len(), columns: self.named.iter().map(column).collect() };
        let (empty, meter) = (RecordBatch::new_empty(Arc::new(Schema::empty())), self.plan.budget().meter());
        let spans = Spans::without_traces(&empty).with_given(&given).metered(&meter);
        let mut selected = Vec::new();
        for (pipeline, selector) in self.pipelines.iter_mut().zip(self.plan.selectors().iter()) {
            meter.check()?;
            if !selector.repeats {
                selected = selector.run(&spans, RangeFilter::All, false)?.rows;
            }
            let mut counted = Vec::new();
            for cells in rollup.cells.chunk_by(|a, b| a.tuple == b.tuple) {
                let number = cells[0].tuple;
                let mut cells =
                    cells.iter().filter_map(|it| Some((intervals[it.period as usize]?, it))).peekable();
                if selected.binary_search(&number).is_err() || cells.peek().is_none() {
                    continue;
                }
                let tuple = &rollup.tuples[number as usize];
                let weight = weight_of(tuple).filter(|_| self.weighting != Weighting::Stored);
                if weight.is_some_and(|weight| weight != Weight::ONE) {
                    self.weighting = Weighting::Sampled;
                }
                let series = pipeline.series_of(tuple)?;
                counted.extend(cells.map(|(interval, cell)| Counted { series, interval, weight, cell }));
            }
            pipeline.add(rollup, counted);
        }
        self.groups.check(self.bytes())
    }

    /// The interval in which each period counts. It notes the other periods as gaps.
    fn intervals(&mut self, rollup: &Rollup) -> Vec<Option<u32>> {
        let mut intervals: Vec<_> = rollup.periods.iter().map(|time| self.cuts.interval(time)).collect();
        for tuple in &rollup.tuples {
            let is_unknown = self.named.iter().any(|(_, at)| tuple[*at].is_none())
                || self.weighting != Weighting::Stored && weight_of(tuple).is_none();
            // The condition of a search for full traces may hold for another span.
            if is_unknown && (self.plan.needs_full_trace() || self.may_meet(tuple, self.plan.condition())) {
                intervals.fill(None);
            }
        }
        for (time, interval) in rollup.periods.iter().zip(&intervals) {
            match interval {
                Some(_) => self.in_gap = false,
                None => self.add_gap(time),
            }
        }
        intervals
    }

    /// False only if the known strings of the tuple rule it out. So ids in one service do not affect the others.
    fn may_meet(&self, tuple: &Tuple, condition: &Condition) -> bool {
        match condition {
            Condition::All(all) => all.iter().all(|condition| self.may_meet(tuple, condition)),
            Condition::Any(any) => any.iter().any(|condition| self.may_meet(tuple, condition)),
            Condition::Leaf(ScanColumn::Attribute(scope, key), test) => {
                let target = Target::Scoped(*scope, key.as_str().into());
                let named = self.named.iter().find(|(attribute, _)| attribute.target == target);
                match (named.and_then(|(_, at)| tuple[*at].as_ref()), test) {
                    (Some(LabelKey::Text(text)), Test::Text(expected)) => **text == **expected,
                    (Some(LabelKey::Text(text)), Test::TextMatches(matches)) => matches(text),
                    _ => true,
                }
            }
            Condition::Always | Condition::Leaf(..) => true,
        }
    }

    /// Estimated bytes of the results.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.pipelines.iter().map(PipelineSums::bytes).sum()
    }

    /// The series, and the gaps, ascending.
    #[must_use]
    pub fn finish(self) -> (FoundSeries, Vec<Range<u64>>) {
        let mut series: Vec<_> =
            (0..).zip(self.pipelines).flat_map(|(number, sums)| sums.finish(number)).collect();
        series.iter_mut().for_each(|series| series.set_weighting(self.weighting));
        (FoundSeries { series, truncated: false }, self.gaps)
    }
}

fn weight_of(tuple: &Tuple) -> Option<Weight> {
    let Some(Some(LabelKey::Int(millionths))) = tuple.last() else { return None };
    Some(Weight::from_millionths(millionths.cast_unsigned()))
}
