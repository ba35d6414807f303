//! Counts or aggregates the spans of one metrics pipeline by labels and interval.
//! Owns: the steps for a chunk of rows: intervals, numbers, series, table cells, exemplars.

use vivace_model::IndirectSort;
use vivace_proto::internal::FoundSeries;
use vivace_traceql_evaluation::{EvalError, Grid, Intervals, LabelKey, Lists, Values};
use vivace_traceql_syntax::ast::{Attribute, MetricsFunction};

use super::accumulator::{Accumulator, Chunk};
use super::dictionary::{DROPPED, DictionaryEncoder};
use super::exemplars::Exemplars;
use super::grouping::Grouping;
use super::measure::Measure;
use super::moments::{MomentTable, SampledSpan};
use super::series_ids::{PairIds, SeriesIds};
use super::sketch_table::SketchTable;
use super::weights::RowWeights;
use super::{BUCKET, CHUNK_ROWS, buckets, label, measured_values};
use crate::Batch;
use crate::packed_sketch::pack;
use crate::sketch::Cell;

/// Counts spans, or combines one number of each span, by series and interval.
#[derive(Debug)]
pub(crate) struct Counter {
    measured: Option<Attribute>,
    /// Whether `measured` is in nanoseconds.
    is_time: bool,
    is_quantile: bool,
    by: Vec<Attribute>,
    intervals: Intervals,
    series_ids: SeriesIds,
    /// Numbers the pairs of series and bucket, if there are buckets. Sketches replace them.
    buckets: Option<PairIds>,
    accumulator: Accumulator,
    /// None unless its series are the groups of an aggregate.
    grouping: Option<Grouping>,
    /// None unless the job reads a sample.
    moments: Option<MomentTable>,
    pub(super) exemplars: Exemplars,
    scratch: Scratch,
}

/// Buffers for the rows of a chunk.
#[derive(Debug, Default)]
struct Scratch {
    /// The rows that count, unless all do.
    rows: Vec<u32>,
    intervals: Vec<u32>,
    /// Empty if spans are only counted.
    values: Vec<f64>,
    slots: Vec<u32>,
    codes: Vec<u32>,
}

/// The columns of a batch that the pipeline reads.
struct BatchColumns<'a> {
    batch: &'a Batch<'a>,
    /// Empty if the batch has only an approximate start.
    starts: &'a [i64],
    /// The interval of all rows, if they share one.
    interval: Option<u32>,
    numbers: Option<Values<'a>>,
    /// Those of the further measures of a grouping.
    further_numbers: Vec<Values<'a>>,
    labels: Vec<DictionaryEncoder<'a>>,
    weights: Option<&'a RowWeights>,
    skips_exemplars: bool,
}

impl Counter {
    pub(crate) fn new(
        function: &MetricsFunction,
        by: &[Attribute],
        grid: Grid,
        exemplars_max: usize,
        series_max: usize,
    ) -> Self {
        let measure = Measure::of(function);
        Self {
            measured: measure.attribute.cloned(),
            is_time: measure.is_time(),
            is_quantile: matches!(function, MetricsFunction::QuantileOverTime(..)),
            by: by.to_vec(),
            intervals: Intervals::new(&grid),
            series_ids: SeriesIds::new(by.len(), series_max),
            buckets: measure.bucketed.then(|| PairIds::new(series_max.saturating_mul(buckets::BUCKETS_MAX))),
            accumulator: Accumulator::new(measure.fold, grid.intervals),
            grouping: None,
            moments: None,
            exemplars: Exemplars::new(grid.intervals, exemplars_max),
            scratch: Scratch::default(),
        }
    }

    /// Makes it the counter of a grouping, whose further measures then use its series.
    pub(super) fn with_grouping(self, grouping: Grouping) -> Self {
        Self { grouping: Some(grouping), ..self }
    }

    /// Makes it count the values of quantiles in sketches.
    pub(crate) fn sketch_quantiles(&mut self) {
        if self.is_quantile {
            self.buckets = None;
            self.accumulator.sketches = Some(SketchTable::default());
        }
        if let Some(grouping) = &mut self.grouping {
            grouping.is_coarse = false;
        }
    }

    /// Makes it note the variances of a sample.
    pub(crate) fn note_moments(&mut self) {
        self.moments = Some(MomentTable::new(self.is_quantile));
    }

    /// The attributes of the functions and of the labels.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = &Attribute> + Clone {
        self.measured.iter().chain(self.grouping.iter().flat_map(Grouping::attributes)).chain(&self.by)
    }

    /// Counts these rows, which ascend. Without `weights`, each counts once.
    pub(crate) fn add(
        &mut self,
        batch: &Batch<'_>,
        rows: &[u32],
        weights: Option<&RowWeights>,
    ) -> Result<(), EvalError> {
        let numbers = self.measured.as_ref().map(|attribute| batch.values(attribute, Lists::Elements));
        let further_numbers = self.grouping.as_ref().map(|grouping| grouping.numbers(batch));
        let labels = self.by.iter().map(|attribute| DictionaryEncoder::of_label(batch, attribute));
        let (starts, interval) = match batch.approximate_start() {
            Some(start) => (&[][..], Some(self.intervals.of(start.0.cast_signed()))),
            None => (batch.starts()?, self.intervals.of_all(batch.starts()?)),
        };

        let mut columns = BatchColumns {
            batch,
            starts,
            interval,
            numbers: numbers.transpose()?,
            further_numbers: further_numbers.transpose()?.unwrap_or_default(),
            labels: labels.collect::<Result<_, _>>()?,
            weights,
            skips_exemplars: starts.is_empty(),
        };
        for chunk in rows.chunks(CHUNK_ROWS) {
            batch.check()?;
            self.add_chunk(&mut columns, chunk)?;
            if let Some(weights) = weights {
                self.add_moments(chunk, weights);
            }
        }

        if let Some(moments) = &mut self.moments {
            moments.end_trace();
        }
        Ok(())
    }

    /// Notes the moments of the chunk that was counted last.
    fn add_moments(&mut self, chunk: &[u32], weights: &RowWeights) {
        let Some(moments) = &mut self.moments else { return };
        let Scratch { rows: counted, intervals, values, slots, .. } = &self.scratch;
        let rows = if slots.len() == chunk.len() { chunk } else { counted };
        let needs_values = self.is_quantile || self.accumulator.table.has_sums();

        for (at, (row, slot)) in rows.iter().zip(slots).enumerate() {
            if *slot == DROPPED {
                continue;
            }

            let value = if needs_values { values[at] } else { 0.0 };
            let series = match &self.buckets {
                Some(pairs) if self.is_quantile => pairs.halves(*slot).0,
                _ => *slot,
            };
            let cell =
                Cell::new(intervals[at], if self.accumulator.sketches.is_some() { value } else { 0.0 });
            let weight = weights.counts[*row as usize] as f64 / weights.unit;

            moments
                .add(weights.traces[*row as usize], SampledSpan { series, slot: *slot, cell, weight, value });
        }
    }

    fn add_chunk(&mut self, columns: &mut BatchColumns<'_>, rows: &[u32]) -> Result<(), EvalError> {
        let Self {
            is_time, intervals, series_ids, buckets, accumulator, grouping, exemplars, scratch, ..
        } = self;
        let starts = columns.starts;
        let grid = *intervals;
        scratch.intervals.clear();
        match columns.interval {
            Some(interval) => scratch.intervals.resize(rows.len(), interval),
            None => scratch.intervals.extend(rows.iter().map(move |row| grid.of(starts[*row as usize]))),
        }
        if let Some(numbers) = &columns.numbers {
            measured_values::fill(numbers, rows, &mut scratch.values);
            if buckets.is_some() || accumulator.sketches.is_some() {
                measured_values::drop_negative(&mut scratch.values, *is_time);
            }
        }
        let all_count = !scratch.drop_uncounted(rows);
        let Scratch { rows: counted, intervals, values, slots, codes } = scratch;
        let rows = if all_count { rows } else { counted };
        series_ids.fill(&mut columns.labels, rows, slots, codes);
        if let Some(pairs) = buckets {
            for (slot, value) in slots.iter_mut().zip(&*values) {
                *slot = buckets::code(*value).map_or(DROPPED, |bucket| pairs.number(*slot, bucket));
            }
        }

        let chunk =
            Chunk { rows, slots, intervals, values, interval: columns.interval, weights: columns.weights };
        accumulator.add(chunk);
        if let Some(grouping) = grouping {
            grouping.add(&columns.further_numbers, chunk);
        }

        columns.skips_exemplars = columns.skips_exemplars || exemplars.skips(starts, rows);
        let mut at = if columns.skips_exemplars { rows.len() } else { 0 };
        while let Some(skipped) =
            exemplars.next_candidate(starts, &rows[at..], &intervals[at..], &slots[at..])
        {
            at += skipped;
            if slots[at] != DROPPED {
                let value = values.get(at).copied().unwrap_or(f64::NAN);
                exemplars.offer_span(slots[at], intervals[at], columns.batch, rows[at] as usize, value)?;
            }
            at += 1;
        }
        Ok(())
    }

    /// Estimated bytes of memory; `usize::MAX` if something was left out for lack of memory.
    pub(crate) fn bytes(&self) -> usize {
        let pairs = self.buckets.as_ref().map_or(0, PairIds::bytes);
        let moments = self.moments.as_ref().map_or(0, MomentTable::bytes);
        let further = self.grouping.as_ref().map_or(0, Grouping::bytes);
        let measures = self.accumulator.bytes().saturating_add(further);
        measures.saturating_add(pairs + moments + self.series_ids.bytes() + self.exemplars.bytes())
    }

    /// Adds the partial series, or the tables of its grouping.
    pub(crate) fn finish(self, pipeline: u32, packs_sketches: bool, found: &mut FoundSeries) {
        let Self { by, series_ids, buckets: pairs, accumulator, grouping, moments, exemplars, .. } = self;
        let packs = packs_sketches && accumulator.sketches.is_some() && moments.is_none();
        found.truncated |= accumulator.is_full();

        let mut exemplars: Vec<_> = exemplars.iter().collect();
        exemplars.indirect_sort_by_key(|kept| kept.slot);
        let counted = accumulator.into_series().map(|(slot, mut series)| {
            if let Some(moments) = &moments {
                series.moments = moments.of_series(slot, &series);
            }
            let start = exemplars.partition_point(|kept| kept.slot < slot);
            let own = exemplars[start..].iter().take_while(|kept| kept.slot == slot);
            series.exemplars.extend(own.map(|kept| kept.exemplar.clone()));
            (slot, series)
        });

        if let Some(grouping) = grouping {
            let groups = counted.map(|(slot, series)| (slot, series_ids.values(slot), series));
            found.tables.extend(grouping.finish(groups));
            return;
        }

        for (slot, mut series) in counted {
            series.pipeline = pipeline;
            if packs {
                pack(&mut series);
            }

            let (tuple, bucket) = match &pairs {
                Some(pairs) => {
                    let (tuple, bucket) = pairs.halves(slot);
                    (tuple, Some(buckets::upper_edge(bucket)))
                }
                None => (slot, None),
            };
            let values = series_ids.values(tuple);
            series.labels.extend(by.iter().zip(&values).map(|(by, value)| label(&by.written, value)));
            series.labels.extend(bucket.map(|edge| label(BUCKET, &LabelKey::float(edge))));
            found.series.push(series);
        }
    }
}

impl Scratch {
    /// Removes rows without an interval or, if numbers are aggregated, without a number. Returns false if there are
    /// none.
    fn drop_uncounted(&mut self, rows: &[u32]) -> bool {
        self.rows.clear();
        let lacks = |intervals: &[u32], values: &[f64], at: usize| {
            intervals[at] == Intervals::NONE || values.get(at).is_some_and(|value| value.is_nan())
        };
        // Without an early exit, both compile to SIMD code.
        let any_nan = self.values.iter().fold(false, |any, value| any | value.is_nan());
        if !self.intervals.iter().fold(any_nan, |any, interval| any | (*interval == Intervals::NONE)) {
            return false;
        }
        for (at, row) in rows.iter().enumerate() {
            if lacks(&self.intervals, &self.values, at) {
                continue;
            }
            let kept = self.rows.len();
            self.intervals[kept] = self.intervals[at];
            if let Some(value) = self.values.get(at) {
                self.values[kept] = *value;
            }
            self.rows.push(*row);
        }
        self.intervals.truncate(self.rows.len());
        self.values.truncate(self.rows.len());
        true
    }
}
