//! Adds up the cells that one metrics pipeline or one grouping selects, into what a scan would return.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::Weight;
use vivace_proto::internal::{Exemplar, FoundSeries, FoundTable, Label, PartialSeries};
use vivace_traceql_evaluation::{EvalError, LabelKey, Lists, PlanKind};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, MetricsFunction, Target};

use super::bins::Bins;
use super::output::{Measures, Output, SeriesSums, Step};
use super::tuples::{Groups, Tuples};
use super::{Cuts, Detail, Rollup, TupleExemplar, TupleValue};
use crate::collect::series::exemplars::Exemplars;
use crate::collect::series::interval_table::Fold;
use crate::collect::series::{buckets, label, series_limit};
use crate::table::found::TableWriter;
use crate::table::keys::Keys;

/// The series of one pipeline, or the groups of one grouping.
#[derive(Debug)]
pub(super) struct PipelineSums {
    /// The labels, with their positions in a tuple.
    by: Vec<(Attribute, usize)>,
    /// A series has a list as one label. A lookup of values finds each of its elements.
    lists: Lists,
    output: Output,
    /// Whether its sums are of self times, and not of durations.
    sums_self_times: bool,
    /// Whether a span counts for its weight, in millionths.
    extrapolates: bool,
    has_sampled_spans: bool,
    /// Numbers the series.
    keys: Keys,
    /// For each series: its steps, by interval, ascending.
    series: Vec<Vec<Step>>,
    series_max: usize,
    exemplars: Exemplars,
    bins: Bins,
    bytes: usize,
}

/// The codes that the values of one rollup have in the keys, as far as they were needed.
struct Codes {
    /// For each label: by the code of the rollup.
    known: Vec<Vec<Option<u32>>>,
    /// Buffers.
    key: Vec<u32>,
    labels: Vec<LabelKey>,
}

/// The interval of each period that counts.
#[derive(Debug)]
pub(super) struct Intervals {
    first_period: u32,
    by_period: Vec<Option<u32>>,
}

impl Intervals {
    /// `periods` has a part of each, ascending.
    pub(super) fn new(rollup: &Rollup, periods: &[Range<u64>], cuts: &Cuts) -> Self {
        let first_period = periods.first().map_or(0, |time| rollup.period_at(time.start));

        let mut by_period = Vec::new();
        for time in periods {
            by_period.resize((rollup.period_at(time.start) - first_period) as usize, None);
            by_period.push(cuts.interval(time));
        }
        Self { first_period, by_period }
    }

    #[inline]
    pub(super) fn of(&self, period: u32) -> Option<u32> {
        *self.by_period.get(period.wrapping_sub(self.first_period) as usize)?
    }
}

impl PipelineSums {
    /// One for each pipeline of a search, or for the first of each grouping, by the number of the pipeline. None if the
    /// search is of another kind, or if a label is no dimension.
    pub(super) fn of_search(kind: &PlanKind, dimensions: &[Attribute]) -> Option<BTreeMap<usize, Self>> {
        match kind {
            PlanKind::Series {
                pipelines,
                groupings,
                grid,
                exemplars_max,
                series_max,
                sketches,
                ratios,
                ..
            } => {
                let of_pipelines = |own: Range<usize>, output: Output| {
                    let (_, by) = &pipelines[own.start];
                    let sums = Self {
                        output,
                        sums_self_times: pipelines[own.clone()]
                            .iter()
                            .any(|(function, _)| is_of_self_times(function)),
                        extrapolates: ratios.is_some(),
                        series_max: series_limit(*series_max),
                        exemplars: Exemplars::new(grid.intervals, *exemplars_max),
                        ..Self::counting_by(by, dimensions)?
                    };
                    Some((own.start, sums))
                };

                if groupings.is_empty() {
                    let outputs = pipelines.iter().map(|(function, _)| Output::of(function, *sketches));
                    return outputs
                        .enumerate()
                        .map(|(number, output)| of_pipelines(number..number + 1, output))
                        .collect();
                }
                let of_grouping = |(number, own): (usize, &Range<usize>)| {
                    of_pipelines(
                        own.clone(),
                        Output::Table(number, Measures::of(&pipelines[own.clone()], *sketches)),
                    )
                };
                groupings.iter().enumerate().map(of_grouping).collect()
            }
            PlanKind::TagValues { attribute, .. } => {
                let by_value = Self::counting_by(std::slice::from_ref(attribute), dimensions)?;
                Some(BTreeMap::from([(0, Self { lists: Lists::Elements, ..by_value })]))
            }
            _ => None,
        }
    }

    /// Only counts, and only memory limits its series.
    fn counting_by(labels: &[Attribute], dimensions: &[Attribute]) -> Option<Self> {
        let with_position = |label: &Attribute| Some((label.clone(), label.position_in(dimensions)?));
        Some(Self {
            by: labels.iter().map(with_position).collect::<Option<_>>()?,
            lists: Lists::Whole,
            output: Output::Folded(Fold::Count),
            sums_self_times: false,
            extrapolates: false,
            has_sampled_spans: false,
            keys: Keys::default(),
            series: Vec::new(),
            series_max: usize::MAX,
            exemplars: Exemplars::new(1, 0),
            bins: Bins::new(),
            bytes: 0,
        })
    }

    pub(super) const fn detail(&self) -> Detail {
        match self.output {
            Output::Sketches | Output::Buckets | Output::Table(_, Measures { sketch: true, .. }) => {
                Detail::Sketches
            }
            Output::Folded(Fold::Count)
            | Output::Table(_, Measures { sum: false, min: false, max: false, .. }) => Detail::Counts,
            Output::Folded(_) | Output::Table(..) => Detail::Durations,
        }
    }

    /// Adds the tuples of the `selected` groups.
    pub(super) fn add(
        &mut self,
        rollup: &Rollup,
        groups: &Groups,
        selected: &[u32],
        intervals: &Intervals,
    ) -> Result<(), EvalError> {
        if self.detail() > Detail::Counts && rollup.durations.len() != rollup.cells.len() {
            return Err(EvalError::Batch("a rollup lacks its durations".into()));
        }

        if selected.is_empty() {
            return Ok(());
        }

        // Tuples with the same labels look up their series once. They do so only when a cell counts, because empty
        // series would count against the limit.
        let tuples = &rollup.tuples;
        let labels =
            Groups::by(self.by.iter().map(|(_, position)| &*tuples.columns()[*position]), tuples.len());
        let mut series_by_labels: Vec<Option<u32>> = vec![None; labels.first_tuples.len()];

        let mut is_selected = vec![false; groups.first_tuples.len()];
        for &group in selected {
            is_selected[group as usize] = true;
        }
        let labels_if_selected = |tuple: u32| {
            is_selected[groups.of_tuple[tuple as usize] as usize]
                .then(|| labels.of_tuple[tuple as usize] as usize)
        };

        let known =
            self.by.iter().map(|(_, position)| vec![None; tuples.columns()[*position].values().len()]);
        let mut codes = Codes { known: known.collect(), key: Vec::new(), labels: Vec::new() };
        // The cells of a tuple follow each other, and often count in the same step.
        let mut step = 0;
        for (index, cell) in rollup.cells.iter().enumerate() {
            let Some((interval, labels)) = intervals.of(cell.period).zip(labels_if_selected(cell.tuple))
            else {
                continue;
            };

            let series = match series_by_labels[labels] {
                Some(series) => series,
                None => self.series_of(tuples, cell.tuple, &mut codes)?,
            };
            series_by_labels[labels] = Some(series);

            step = self.step_of(series, interval, step);
            self.add_to_step(series, step, rollup, index);
        }

        if self.exemplars.is_off() {
            return Ok(());
        }
        for exemplar in &rollup.exemplars {
            if let Some(series) =
                labels_if_selected(exemplar.tuple).and_then(|labels| series_by_labels[labels])
                && let Some(interval) = intervals.of(rollup.period_at(exemplar.start))
            {
                self.offer_exemplar(series, interval, exemplar);
            }
        }
        Ok(())
    }

    /// The number of the series in which a tuple counts.
    fn series_of(&mut self, tuples: &Tuples, tuple: u32, codes: &mut Codes) -> Result<u32, EvalError> {
        codes.key.clear();
        for ((_, position), known) in self.by.iter().zip(&mut codes.known) {
            let column = &tuples.columns()[*position];
            let known = &mut known[column.code(tuple) as usize];

            if known.is_none() {
                // Only a lookup of values has several labels for a list. It needs nothing but the dictionary.
                column.value(tuple).unwrap_or(&TupleValue::NIL).add_labels(self.lists, &mut codes.labels)?;
                for label in codes.labels.drain(..) {
                    *known = Some(self.keys.code(&label));
                }
            }
            codes.key.extend(*known);
        }

        let number = self.keys.number(&codes.key);
        if number == self.series.len() {
            if number >= self.series_max {
                return Err(EvalError::TooLarge(format!("a job has more than {} series", self.series_max)));
            }
            self.series.push(Vec::with_capacity(1));
            self.bytes += size_of::<Vec<Step>>() + self.labelled_bytes(number);
        }
        Ok(number as u32)
    }

    /// The memory that a series takes once it has its own labels. The groups of a table get none.
    fn labelled_bytes(&self, series: usize) -> usize {
        if matches!(self.output, Output::Table(..)) {
            return 0;
        }
        let labels = self.keys.key(series).labels().map(|value| size_of::<Label>() + value.bytes());
        2 * (size_of::<PartialSeries>() + labels.sum::<usize>())
    }

    /// The position of an interval among the steps of a series. It may be the `likely` one, or the next.
    fn step_of(&mut self, series: u32, interval: u32, likely: usize) -> usize {
        let steps = &mut self.series[series as usize];
        for position in [likely, likely + 1] {
            if steps.get(position).is_some_and(|step| step.interval == interval) {
                return position;
            }
        }

        steps.binary_search_by_key(&interval, |step| step.interval).unwrap_or_else(|position| {
            self.bytes += size_of::<Step>();
            steps.insert(position, Step::new(interval));
            position
        })
    }

    /// Adds the cell with this index to a step of a series.
    fn add_to_step(&mut self, series: u32, step: usize, rollup: &Rollup, index: usize) {
        let detail = self.detail();
        let step = &mut self.series[series as usize][step];
        let cell = &rollup.cells[index];
        let weight = if self.extrapolates { weight_of(&rollup.tuples, cell.tuple) } else { None };
        self.has_sampled_spans |= weight.is_some_and(|weight| weight != Weight::ONE);

        let count_per_span = weight.map_or(1, Weight::millionths);
        step.count = step.count.saturating_add(cell.count.saturating_mul(count_per_span));

        if detail > Detail::Counts {
            let durations = &rollup.durations[index];
            let sum = if self.sums_self_times { durations.self_sum } else { durations.sum };
            step.sum += sum * weight.map_or(1.0, Weight::as_f64);
            step.min = step.min.min(durations.min);
            step.max = step.max.max(durations.max);
        }
        if detail == Detail::Sketches {
            self.bytes -= self.output.bytes_of(step);
            step.sketch.get_or_insert_default().add_cell(rollup, index, count_per_span, &mut self.bins);
            self.bytes += self.output.bytes_of(step);
        }
    }

    fn offer_exemplar(&mut self, series: u32, interval: u32, span: &TupleExemplar) {
        if !self.exemplars.may_accept(interval, span.start) {
            return;
        }

        let value = match self.output {
            Output::Folded(Fold::Count) | Output::Table(..) => f64::NAN,
            // An exemplar has no self time. Without a value it is drawn on its series.
            Output::Folded(_) if self.sums_self_times => f64::NAN,
            Output::Folded(_) => span.duration as f64,
            Output::Sketches | Output::Buckets => buckets::TIME_MIN.max(span.duration as f64),
        };
        let exemplar = Exemplar {
            trace_id: span.trace_id.to_vec(),
            span_id: span.span_id.to_vec(),
            time: span.start,
            value,
        };
        self.exemplars.offer(series, interval, exemplar);
    }

    /// Estimated bytes of its results.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes + self.keys.bytes()
    }

    /// Whether it has counted a span that stands for several.
    pub(super) const fn has_sampled_spans(&self) -> bool {
        self.has_sampled_spans
    }

    /// The values that the labels of its series have, in any order.
    pub(super) fn into_label_values(self) -> impl Iterator<Item = LabelKey> {
        self.keys.into_values()
    }

    /// Adds the partial series, or the tables of its grouping.
    pub(super) fn finish(self, pipeline: usize, found: &mut FoundSeries) {
        match self.output {
            Output::Table(grouping, measures) => found.tables.extend(self.into_tables(grouping, measures)),
            _ => found.series.extend(self.into_series(pipeline as u32)),
        }
    }

    fn into_tables(mut self, grouping: usize, measures: Measures) -> Vec<FoundTable> {
        let mut writer = TableWriter::new(grouping, measures.is_coarse);
        for (number, steps) in self.series.into_iter().enumerate() {
            let rows =
                steps.into_iter().map(|step| (step.interval, step.into_stats(measures, &mut self.bins)));
            writer.add_group(self.keys.key(number).labels(), None, rows);
        }
        writer.finish()
    }

    fn into_series(mut self, pipeline: u32) -> Vec<PartialSeries> {
        let mut labelled = Vec::new();
        for (number, steps) in self.series.into_iter().enumerate() {
            let labels = self.by.iter().zip(self.keys.key(number).labels());
            let labels = labels.map(|((attribute, _), value)| label(&attribute.written, value)).collect();
            labelled.push(SeriesSums {
                series: PartialSeries { pipeline, labels, ..PartialSeries::default() },
                steps,
            });
        }
        for kept in self.exemplars.iter() {
            labelled[kept.slot as usize].series.exemplars.push(kept.exemplar.clone());
        }

        let mut finished = Vec::new();
        for sums in labelled {
            match self.output {
                Output::Folded(fold) => finished.push(sums.into_folded(fold)),
                Output::Buckets => finished.extend(sums.into_buckets(&mut self.bins)),
                Output::Sketches => finished.push(sums.into_sketches(&mut self.bins)),
                Output::Table(..) => unreachable!("the groups of a table become no series"),
            }
        }

        // Negative durations are in no sketch.
        finished.retain(|series| !series.intervals.is_empty());
        finished
    }
}

fn is_of_self_times(function: &MetricsFunction) -> bool {
    function.attribute().is_some_and(|measured| measured.target == Target::Intrinsic(Intrinsic::SelfTime))
}

fn weight_of(tuples: &Tuples, tuple: u32) -> Option<Weight> {
    let LabelKey::Int(millionths) = tuples.columns().last()?.value(tuple)?.plain()? else { return None };
    Some(Weight::from_millionths(millionths.cast_unsigned()))
}
