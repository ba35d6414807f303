//! Adds up the partial series of one metrics pipeline.

use std::sync::Arc;

use ahash::RandomState;
use hashbrown::hash_table::Entry;
use hashbrown::{HashSet, HashTable};
use vivace_model::Weight;
use vivace_proto::internal::{Exemplar, GroupingShape, Label, PartialSeries};
use vivace_traceql_evaluation::{EvalError, Grid, LabelKey};
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Intrinsic, MetricsFunction, Pipeline, Target};

use super::estimator::{Estimator, Item};
use super::group_table::GroupTable;
use super::margin::{Margin, Support};
use super::omissions::Omissions;
use super::sketches::Sketches;
use super::steps::Steps;
use super::unseen::Unseen;
use super::{Labels, Line, rare_spans, split_bucket};
use crate::collect::series::buckets;
use crate::collect::series::exemplars::Exemplars;
use crate::collect::series::interval_table::Fold;
use crate::collect::series::measure::Measure;
use crate::{FinishOptions, LocalDays};

/// Bytes of a series besides its labels and steps: its table entry, and rounding by the allocator.
const SERIES_OVERHEAD: usize = 80;

/// Partial series by their labels.
#[derive(Debug)]
pub(super) struct MergedPipeline {
    pub(super) function: MetricsFunction,
    /// The condition that all its spans meet, if they are selected by a filter alone.
    pub(super) filter: Option<FieldExpr>,
    /// Whether there are no labels, so only one series.
    pub(super) single: bool,
    pub(super) grid: Grid,
    /// The true edges of its intervals, if they follow a time zone.
    pub(super) days: Option<LocalDays>,
    /// Whether its series have sketches in place of steps.
    pub(super) sketched: bool,
    /// Whether a job gave counts by powers of two for them.
    pub(super) approximate: bool,
    /// The count of a span that stands for itself.
    pub(super) unit: u64,
    /// None unless some counts come from a sample.
    pub(super) estimator: Option<Estimator>,
    /// Whether each of the first intervals of an estimate is exact all the same.
    exact_intervals: Vec<bool>,
    pub(super) partials: Vec<Partial>,
    /// For the first pipeline of an aggregate's grouping: the groups, in place of partial series.
    pub(super) table: Option<GroupTable>,
    exemplars: Exemplars,
    /// Indexes of the partial series, each with the hash of its labels, so that growing reads no labels.
    numbers: HashTable<(u64, u32)>,
    hasher: RandomState,
    names: HashSet<Arc<str>, RandomState>,
    /// Memory of the labels and steps.
    bytes: usize,
}

/// One series, with what all jobs so far have counted for it.
#[derive(Debug)]
pub(super) struct Partial {
    pub(super) labels: Labels,
    pub(super) steps: Steps,
    pub(super) sketches: Option<Box<Sketches>>,
}

impl MergedPipeline {
    pub(super) fn new(
        spans: &Pipeline,
        function: MetricsFunction,
        single: bool,
        grid: Grid,
        options: &FinishOptions,
    ) -> Self {
        let exemplars = Exemplars::new(grid.intervals, options.exemplars_max);
        let sketched = options.sketches && matches!(function, MetricsFunction::QuantileOverTime(..));
        let counts = matches!(function, MetricsFunction::Rate | MetricsFunction::CountOverTime);
        let (partials, numbers, hasher, names) = Default::default();
        let mut merged = Self {
            function,
            filter: spans.as_filter().cloned(),
            single,
            grid,
            days: None,
            sketched,
            approximate: false,
            unit: if options.extrapolate { Weight::ONE.millionths() } else { 1 },
            estimator: None,
            exact_intervals: Vec::new(),
            partials,
            table: None,
            exemplars,
            numbers,
            hasher,
            names,
            bytes: 0,
        };
        if single && counts {
            // Without spans the result is 0, not empty: an alert on an error rate needs it.
            merged.number(Labels::new()).expect("there is room for the first series");
        }
        merged
    }

    /// Makes it stand for a grouping with these further pipelines.
    pub(super) fn into_grouping(self, shape: GroupingShape, further: &[Self]) -> Self {
        Self {
            table: Some(GroupTable::new(shape, self.grid.intervals, self.exemplars.clone())),
            sketched: self.sketched || further.iter().any(|merged| merged.sketched),
            partials: Vec::new(),
            ..self
        }
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        let series = self.bytes + self.exemplars.bytes() + self.partials.capacity() * size_of::<Partial>();
        series + self.table.as_ref().map_or(0, GroupTable::bytes)
    }

    pub(super) fn add(&mut self, mut series: PartialSeries) -> Result<(), EvalError> {
        if series.intervals.is_empty() && series.counts.is_empty() {
            return Ok(());
        }
        if !series.moments.is_empty() && series.moments.len() != series.intervals.len() {
            return Err(EvalError::Batch("a partial series lacks some of its variances".into()));
        }

        let labels = std::mem::take(&mut series.labels).into_iter().map(|label| self.label(label)).collect();
        let add = if self.sketched { Self::add_sketches } else { Self::add_steps };
        let number = add(self, labels, &mut series)?;
        for exemplar in series.exemplars {
            if let Some(interval) = self.interval(exemplar.time) {
                self.exemplars.offer(number, interval, exemplar);
            }
        }
        Ok(())
    }

    fn interval(&self, time: u64) -> Option<u32> {
        self.days.as_ref().map_or_else(|| self.grid.interval(time), |days| days.interval(time))
    }

    /// The length of an interval in seconds; never 0.
    pub(super) fn seconds(&self, interval: usize) -> f64 {
        self.days.as_ref().map_or_else(|| self.grid.step_seconds().max(1e-9), |days| days.seconds(interval))
    }

    /// Returns the index of the series.
    fn add_steps(&mut self, labels: Labels, series: &mut PartialSeries) -> Result<u32, EvalError> {
        let fold = Measure::of(&self.function).fold;
        self.check(series, fold)?;
        let number = self.number(labels)?;
        let steps = &mut self.partials[number as usize].steps;
        let before = steps.bytes();
        steps.add_with_moments(&series.intervals, &series.counts, &series.values, &series.moments, fold);
        self.bytes += steps.bytes() - before;
        Ok(number)
    }

    /// Returns the index of the series. A bucket between powers of two counts as the value in its middle.
    fn add_sketches(&mut self, mut labels: Labels, series: &mut PartialSeries) -> Result<u32, EvalError> {
        if series.values.is_empty() && series.sketches.is_empty() {
            let edge;
            (labels, edge) = split_bucket(&labels);
            series.values = vec![buckets::middle(edge); series.intervals.len()];
            self.approximate = true;
        }
        let number = self.number(labels)?;
        let sketches = &mut self.partials[number as usize].sketches;
        let before = sketches.as_deref().map_or(0, Sketches::bytes);
        let sketches = sketches.get_or_insert_default();
        sketches.add(series, &self.grid)?;
        // Sketches shrink when their runs are joined.
        self.bytes = self.bytes + sketches.bytes() - before;
        Ok(number)
    }

    /// The index of the series with these labels.
    fn number(&mut self, labels: Labels) -> Result<u32, EvalError> {
        let Self { partials, numbers, hasher, bytes, .. } = self;
        let hash = hasher.hash_one(&labels);
        let same =
            |(other, number): &(u64, u32)| *other == hash && partials[*number as usize].labels == labels;
        let vacant = match numbers.entry(hash, same, |(hash, _)| *hash) {
            Entry::Occupied(known) => return Ok(known.get().1),
            Entry::Vacant(vacant) => vacant,
        };
        let number = u32::try_from(partials.len());
        let number = number.map_err(|_| EvalError::TooLarge("the query has more series than 2^32".into()))?;
        vacant.insert((hash, number));
        *bytes += SERIES_OVERHEAD + labels.capacity() * size_of::<(Arc<str>, LabelKey)>();
        *bytes += labels.iter().map(|(_, value)| value.bytes()).sum::<usize>();
        partials.push(Partial { labels, steps: Steps::default(), sketches: None });
        Ok(number)
    }

    fn label(&mut self, label: Label) -> (Arc<str>, LabelKey) {
        let name = self.names.get_or_insert_with(label.name.as_str(), |name| Arc::from(name));
        (Arc::clone(name), LabelKey::of_message(label.value))
    }

    fn check(&self, series: &PartialSeries, fold: Fold) -> Result<(), EvalError> {
        let ascend = series.intervals.is_sorted_by(|before, after| before < after);
        let inside = series.intervals.last().is_none_or(|last| *last < self.grid.intervals);
        let counted = series.counts.len() == series.intervals.len();
        let valued = fold == Fold::Count || series.values.len() == series.intervals.len();
        if ascend && inside && counted && valued {
            return Ok(());
        }
        Err(EvalError::Batch("a partial series does not fit the query's intervals".into()))
    }

    /// Exemplars of each partial series, with their intervals.
    pub(super) fn exemplars(&self) -> Vec<Vec<(u32, Exemplar)>> {
        let mut by_series = vec![Vec::new(); self.partials.len()];
        for kept in self.exemplars.iter() {
            by_series[kept.slot as usize].push((kept.interval, kept.exemplar.clone()));
        }
        by_series
    }

    /// The spans that a count stands for.
    pub(super) fn spans(&self, count: u64) -> f64 {
        count as f64 / self.unit as f64
    }

    /// A sample for each interval, from its spans and its value: `empty` for intervals without data.
    pub(super) fn samples(
        &self,
        partial: &Partial,
        empty: f64,
        sample: impl Fn(f64, Option<f64>) -> f64,
    ) -> Vec<f64> {
        let mut samples = vec![empty; self.grid.intervals as usize];
        for (interval, count, value) in partial.steps.iter() {
            samples[interval as usize] = sample(self.spans(count), value);
        }
        samples
    }

    /// Marks its series as estimates. `one_in` is the number of traces that a usual trace of the sample stands for.
    pub(super) fn estimate(&mut self, one_in: u64, omissions: &Omissions) {
        let filter = self.filter.as_ref();
        let unseen = Unseen {
            large: omissions.matching(&omissions.large, filter),
            oversized: omissions.matching(&omissions.oversized, filter),
            has_values: !omissions.is_masked && self.function.attribute().is_some_and(is_within_duration),
        };

        self.estimator = Some(Estimator {
            one_in: one_in as f64,
            intervals: self.grid.intervals as usize,
            is_unsigned: Measure::of(&self.function).is_time(),
            counts_rare_spans: filter.is_some_and(rare_spans::requires_rare),
            ordinary_spans: omissions.ordinary_spans(filter),
            unseen,
        });

        let first_sampled = omissions.counted_until.and_then(|time| self.interval(time.0));
        self.exact_intervals = self.without_variance(first_sampled.unwrap_or(0));
    }

    /// Whether no series has a sampled span in each interval before `end`.
    fn without_variance(&self, end: u32) -> Vec<bool> {
        let mut intervals = vec![true; end as usize];
        if intervals.is_empty() {
            return intervals;
        }

        let items = self.partials.iter().flat_map(|partial| self.items(partial));
        for item in items.filter(|item| item.interval < end && item.moments.count_variance > 0.0) {
            intervals[item.interval as usize] = false;
        }
        intervals
    }

    /// Takes the doubt from the points of a series that owe nothing to the sample.
    pub(super) fn confirm_exact_points(&self, line: &mut Line) {
        let points = line.samples.iter().zip(&mut line.margins).zip(&self.exact_intervals);
        for ((sample, margin), is_exact) in points {
            if *is_exact && !sample.is_nan() {
                *margin = Margin::new(*sample, *sample, Support::Enough);
            }
        }
    }

    /// The steps of a series, or the cells of its sketches, with their variances.
    pub(super) fn items(&self, partial: &Partial) -> Vec<Item> {
        let steps = partial.steps.iter().zip(partial.steps.moments());
        let cells = partial.sketches.iter().flat_map(|sketches| sketches.iter().zip(sketches.moments()));

        let items = steps.chain(cells).map(|((interval, count, value), moments)| Item {
            interval,
            spans: self.spans(count),
            value: value.unwrap_or_default(),
            moments,
        });
        items.collect()
    }

    /// The items of each series, or of each group.
    pub(super) fn items_by_series(&self) -> impl Iterator<Item = Vec<Item>> {
        let of_groups = self.table.iter().flat_map(|table| table.items(self.unit));
        self.partials.iter().map(|partial| self.items(partial)).chain(of_groups)
    }

    /// The margins that `estimate` finds for the sum of some series; none if they are exact.
    pub(super) fn margins(
        &self,
        partials: &[&Partial],
        estimate: impl FnOnce(Estimator, &[Item]) -> Vec<Margin>,
    ) -> Vec<Margin> {
        let Some(estimator) = self.estimator else { return Vec::new() };

        let items: Vec<Item> = partials.iter().flat_map(|partial| self.items(partial)).collect();
        estimate(estimator, &items)
    }

    /// Counts of all intervals; 0 for those without spans.
    pub(super) fn counts(&self, partial: &Partial) -> Vec<f64> {
        self.samples(partial, 0.0, |count, _| count)
    }
}

/// Whether the value is at most the duration of its span.
const fn is_within_duration(attribute: &Attribute) -> bool {
    let is_own_time = matches!(
        attribute.target,
        Target::Intrinsic(Intrinsic::Duration | Intrinsic::SelfTime | Intrinsic::CriticalTime)
    );
    is_own_time && attribute.is_own()
}

impl Partial {
    /// Count of all intervals.
    pub(super) fn total(&self) -> u64 {
        let in_sketches =
            self.sketches.iter().flat_map(|sketches| sketches.iter()).map(|(_, count, _)| count);
        in_sketches.fold(self.steps.total(), u64::saturating_add)
    }
}
