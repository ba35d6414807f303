//! Answers a metrics query, or a lookup of an attribute's values, from rollups.
//! Owns: which periods are gaps: those with matching spans that a border of the query cuts, and those with spans whose
//! unknown values matter.

use std::ops::Range;
use std::sync::Arc;

use vivace_proto::internal::{FoundSeries, FoundTags, Weighting};

use super::filter::{Matches, TupleFilter, Verdict};
use super::gaps::Gaps;
use super::pipeline::PipelineSums;
use super::{Cuts, Rollup};
use crate::ast::Attribute;
use crate::merge::TagSets;
use crate::{EvalError, Grid, GroupLimit, PlanKind, ScanPlan};

/// Collects the series or the values of one job.
#[derive(Debug)]
pub struct RollupCollector {
    filter: TupleFilter,
    cuts: Cuts,
    /// A lookup of values has one, which counts spans by the attribute.
    pipelines: Vec<PipelineSums>,
    extrapolates: bool,
    needs_durations: bool,
    groups: GroupLimit,
    gaps: Gaps,
}

/// The tuples of an hour that a search selects.
#[derive(Debug)]
pub struct Selection<'a> {
    /// The rollups that have spans.
    shards: Vec<(&'a Rollup, Matches)>,
    /// The periods in the range of the search, with their indexes.
    periods: Vec<SelectedPeriod>,
    period_count: usize,
}

#[derive(Debug)]
struct SelectedPeriod {
    index: usize,
    time: Range<u64>,
    verdict: Verdict,
}

impl RollupCollector {
    /// None if rollups with these dimensions cannot answer the search.
    #[must_use]
    pub fn new(plan: &Arc<ScanPlan>, dimensions: &[Attribute], groups: GroupLimit) -> Option<Self> {
        let range = plan.range().start.0..plan.range().end.0;
        let grid = match plan.kind() {
            PlanKind::Series { grid, .. } => *grid,
            _ => Grid::instant(range.start, range.end),
        };
        let extrapolates = matches!(plan.kind(), PlanKind::Series { ratios: Some(_), .. });

        Some(Self {
            filter: TupleFilter::new(plan, dimensions, extrapolates)?,
            cuts: Cuts::new(grid, range),
            pipelines: PipelineSums::of_search(plan.kind(), dimensions)?,
            extrapolates,
            needs_durations: plan.rollup_needs()?.durations,
            groups,
            gaps: Gaps::default(),
        })
    }

    /// The borders of the query.
    #[must_use]
    pub const fn cuts(&self) -> &Cuts {
        &self.cuts
    }

    /// The positions of the dimensions that it looks at. The others may be unknown.
    #[must_use]
    pub fn dimensions(&self) -> Vec<usize> {
        self.filter.positions().collect()
    }

    /// Whether it looks at durations, and not only at counts.
    #[must_use]
    pub const fn needs_durations(&self) -> bool {
        self.needs_durations
    }

    /// Notes a time whose spans have to be read.
    pub fn add_gap(&mut self, time: &Range<u64>) {
        if let Some(gap) = self.cuts.clip(time) {
            self.gaps.add_gap(gap);
        }
    }

    /// Adds a rollup that has all dimensions that the query names, and durations if it measures them.
    ///
    /// # Errors
    /// As [`Self::select`] and [`Self::count`].
    pub fn add(&mut self, rollup: &Rollup) -> Result<(), EvalError> {
        self.add_except(rollup, &[])
    }

    /// As [`Self::add`], but these times become gaps, and so do the periods of the rollup that overlap them.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn add_except(&mut self, rollup: &Rollup, stale: &[Range<u64>]) -> Result<(), EvalError> {
        let mut selection = self.select(std::slice::from_ref(rollup))?;

        for time in stale {
            self.add_gap(time);

            let overlaps =
                |period: &&mut SelectedPeriod| period.time.start < time.end && time.start < period.time.end;
            for period in selection.periods.iter_mut().filter(overlaps) {
                period.verdict = Verdict::Unknown;
            }
        }
        self.count(&selection)
    }

    /// Filters the rollups of one hour, each of which has other services. They come together, because a scan of a gap
    /// counts the spans of all of them.
    ///
    /// # Errors
    /// [`EvalError`] if their periods differ, a filter fails, or the budget is over.
    pub fn select<'a>(&self, shards: &'a [Rollup]) -> Result<Selection<'a>, EvalError> {
        let times = shards.first().map_or(&[][..], |shard| &shard.periods);
        if shards.iter().any(|shard| shard.periods != times) {
            return Err(EvalError::Batch("the rollups of an hour have different periods".into()));
        }

        let mut verdicts = vec![Verdict::NoMatch; times.len()];
        let mut selected_shards = Vec::new();
        for shard in shards.iter().filter(|shard| !shard.cells.is_empty()) {
            let matches = self.filter.apply(&shard.tuples)?;
            for cell in &shard.cells {
                let verdict = &mut verdicts[cell.period as usize];
                *verdict = matches.verdict(cell.tuple).max(*verdict);
            }
            selected_shards.push((shard, matches));
        }

        let mut periods = Vec::new();
        for (index, (time, verdict)) in times.iter().zip(verdicts).enumerate() {
            if self.cuts.clip(time).is_some() {
                periods.push(SelectedPeriod { index, time: time.clone(), verdict });
            }
        }
        Ok(Selection { shards: selected_shards, periods, period_count: times.len() })
    }

    /// Adds the selected spans of an hour.
    ///
    /// # Errors
    /// [`EvalError`] if the rollups lack durations that are needed, or the series exceed a limit.
    pub fn count(&mut self, selection: &Selection<'_>) -> Result<(), EvalError> {
        let mut intervals = vec![None; selection.period_count];
        for SelectedPeriod { index, time, verdict } in &selection.periods {
            match (verdict, self.cuts.interval(time)) {
                (Verdict::NoMatch, _) => self.gaps.add_counted(time),
                (Verdict::Match, Some(interval)) => {
                    self.gaps.add_counted(time);
                    intervals[*index] = Some(interval);
                }
                (Verdict::Match, None) | (Verdict::Unknown, _) => self.add_gap(time),
            }
        }

        for (rollup, matches) in &selection.shards {
            for (pipeline, selected) in self.pipelines.iter_mut().zip(&matches.by_pipeline) {
                pipeline.add(rollup, &matches.groups, selected, &intervals)?;
            }
        }
        self.groups.check(self.bytes())
    }

    /// Estimated bytes of the results.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.pipelines.iter().map(PipelineSums::bytes).sum()
    }

    /// The series, and the gaps, ascending.
    #[must_use]
    pub fn finish(self) -> (FoundSeries, Vec<Range<u64>>) {
        let weighting = match self.extrapolates {
            false => Weighting::Stored,
            true if self.pipelines.iter().any(PipelineSums::has_sampled_spans) => Weighting::Sampled,
            true => Weighting::Unsampled,
        };

        let mut all_series = Vec::new();
        for (number, pipeline) in (0..).zip(self.pipelines) {
            all_series.extend(pipeline.finish(number));
        }
        for series in &mut all_series {
            series.set_weighting(weighting);
        }

        (FoundSeries { series: all_series, ..FoundSeries::default() }, self.gaps.finish())
    }

    /// For a lookup: the first values of the spans that started in the range, and the gaps, ascending.
    #[must_use]
    pub fn finish_values(self, values_max: usize) -> (FoundTags, Vec<Range<u64>>) {
        let mut tags = TagSets::new(0, values_max);
        for value in self.pipelines.into_iter().flat_map(PipelineSums::into_label_values) {
            tags.insert_value(value);
        }
        (tags.into_found(), self.gaps.finish())
    }
}

impl Selection<'_> {
    /// Whether unknown values make a period a gap. With shorter periods, less would have to be scanned.
    #[must_use]
    pub fn depends_on_unknown(&self) -> bool {
        self.periods.iter().any(|period| period.verdict == Verdict::Unknown)
    }
}
