//! Counts or aggregates the spans of one metrics pipeline by labels and interval.
//! Owns: the steps for a chunk of rows: intervals, numbers, series, table cells, exemplars.

use vivace_model::IndirectSort;
use vivace_proto::internal::FoundSeries;
use vivace_traceql_evaluation::{EvalError, Grid, Intervals, LabelKey, Lists, Values};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, MetricsFunction};

use super::dictionary::{DROPPED, DictionaryEncoder};
use super::exemplars::Exemplars;
use super::interval_table::IntervalTable;
use super::measure::Measure;
use super::moments::{MomentTable, SampledSpan};
use super::series_ids::{PairIds, SeriesIds};
use super::sketch_table::SketchTable;
use super::weights::RowWeights;
use super::{BUCKET, CHUNK_ROWS, buckets, label, measured_values, partial};
use crate::Batch;
use crate::packed_sketch::pack;
use crate::sketch::Cell;

/// Maximum number of cells of a pipeline: 128 MiB, or twice that with values.
const CELLS_MAX: usize = 1 << 24;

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
    /// Numbers the pairs of series and bucket, if there are buckets.
    buckets: Option<PairIds>,
    table: IntervalTable,
    /// Quantile sketches, which replace the buckets and the table.
    sketches: Option<SketchTable>,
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

/// How a counter finds the series of rows. Several measures of the same groups encode their labels only once.
pub(crate) enum Labels<'a> {
    /// It encodes its labels.
    Own,
    /// It also notes the series of each row that it counts.
    Leading(&'a mut [u32]),
    /// It uses what a counter that it [follows](Counter::follows) has noted.
    Following(&'a Counter, &'a [u32]),
}

/// The columns of a batch that the pipeline reads.
struct BatchColumns<'a> {
    batch: &'a Batch<'a>,
    /// Empty if the batch has only an approximate start.
    starts: &'a [i64],
    /// The interval of all rows, if they share one.
    interval: Option<u32>,
    numbers: Option<Values<'a>>,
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
            table: IntervalTable::new(measure.fold, grid.intervals, CELLS_MAX),
            sketches: None,
            moments: None,
            exemplars: Exemplars::new(grid.intervals, exemplars_max),
            scratch: Scratch::default(),
        }
    }

    /// Makes it count the values of quantiles in sketches.
    pub(crate) fn sketch_quantiles(&mut self) {
        if self.is_quantile {
            (self.buckets, self.sketches) = (None, Some(SketchTable::default()));
        }
    }

    /// Makes it note the variances of a sample.
    pub(crate) fn note_moments(&mut self) {
        self.moments = Some(MomentTable::new(self.is_quantile));
    }

    /// The attributes of the function and of the labels.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = &Attribute> + Clone {
        self.measured.iter().chain(&self.by)
    }

    /// Whether, of the same selected spans, the leader counts all that this one does, by the same labels and perhaps by
    /// their status.
    pub(crate) fn follows(&self, leader: &Self) -> bool {
        let further = leader.by.strip_prefix(&self.by[..]);
        further.is_some_and(|further| further.is_empty() || further == [Attribute::from(Intrinsic::Status)])
            && self.measured == leader.measured
            && leader.buckets.is_none()
            && leader.sketches.is_none()
    }

    /// Counts these rows, which ascend. Without `weights`, each counts once.
    pub(crate) fn add(
        &mut self,
        batch: &Batch<'_>,
        rows: &[u32],
        weights: Option<&RowWeights>,
        mut source: Labels<'_>,
    ) -> Result<(), EvalError> {
        let numbers = self.measured.as_ref().map(|attribute| batch.values(attribute, Lists::Elements));
        let by = if matches!(source, Labels::Following(..)) { &[] } else { &self.by[..] };
        let labels = by.iter().map(|attribute| DictionaryEncoder::of_label(batch, attribute));
        let (starts, interval) = match batch.approximate_start() {
            Some(start) => (&[][..], Some(self.intervals.of(start.0.cast_signed()))),
            None => (batch.starts()?, self.intervals.of_all(batch.starts()?)),
        };

        let mut columns = BatchColumns {
            batch,
            starts,
            interval,
            numbers: numbers.transpose()?,
            labels: labels.collect::<Result<_, _>>()?,
            weights,
            skips_exemplars: starts.is_empty(),
        };
        for chunk in rows.chunks(CHUNK_ROWS) {
            batch.check()?;
            self.add_chunk(&mut columns, chunk, &mut source)?;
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
        let needs_values = self.is_quantile || self.table.has_sums();

        for (at, (row, slot)) in rows.iter().zip(slots).enumerate() {
            if *slot == DROPPED {
                continue;
            }

            let value = if needs_values { values[at] } else { 0.0 };
            let series = match &self.buckets {
                Some(pairs) if self.is_quantile => pairs.halves(*slot).0,
                _ => *slot,
            };
            let cell = Cell::new(intervals[at], if self.sketches.is_some() { value } else { 0.0 });
            let weight = weights.counts[*row as usize] as f64 / weights.unit;

            moments
                .add(weights.traces[*row as usize], SampledSpan { series, slot: *slot, cell, weight, value });
        }
    }

    fn add_chunk(
        &mut self,
        columns: &mut BatchColumns<'_>,
        rows: &[u32],
        source: &mut Labels<'_>,
    ) -> Result<(), EvalError> {
        let Self { is_time, intervals, series_ids, buckets, table, sketches, exemplars, scratch, .. } = self;
        let starts = columns.starts;
        let grid = *intervals;
        scratch.intervals.clear();
        match columns.interval {
            Some(interval) => scratch.intervals.resize(rows.len(), interval),
            None => scratch.intervals.extend(rows.iter().map(move |row| grid.of(starts[*row as usize]))),
        }
        if let Some(numbers) = &columns.numbers {
            measured_values::fill(numbers, rows, &mut scratch.values);
            if buckets.is_some() || sketches.is_some() {
                let zero = if *is_time { buckets::TIME_MIN } else { 0.0 };
                for value in scratch.values.iter_mut().filter(|value| **value <= 0.0) {
                    *value = if *value < 0.0 { f64::NAN } else { zero };
                }
            }
        }
        let all_count = !scratch.drop_uncounted(rows);
        let Scratch { rows: counted, intervals, values, slots, codes } = scratch;
        let rows = if all_count { rows } else { counted };
        if let Labels::Following(leader, noted) = source {
            slots.clear();
            slots.extend(
                rows.iter().map(|row| series_ids.translate(&leader.series_ids, noted[*row as usize])),
            );
        } else {
            series_ids.fill(&mut columns.labels, rows, slots, codes);
        }
        if let Labels::Leading(noted) = source {
            rows.iter().zip(&*slots).for_each(|(row, slot)| noted[*row as usize] = *slot);
        }
        if let Some(pairs) = buckets {
            for (slot, value) in slots.iter_mut().zip(&*values) {
                *slot = buckets::code(*value).map_or(DROPPED, |bucket| pairs.number(*slot, bucket));
            }
        }
        match (sketches, columns.weights) {
            (Some(sketches), Some(weights)) => {
                sketches.count(slots, intervals, values, weights.counts_of(rows))
            }
            (Some(sketches), None) => match columns.interval {
                Some(interval) => sketches.count_in_interval(slots, interval, values),
                None => sketches.count(slots, intervals, values, std::iter::repeat(1)),
            },
            (None, Some(weights)) => {
                table.weigh(slots, intervals, values, weights.counts_of(rows), weights.unit)
            }
            (None, None) if table.has_values() => table.fold(slots, intervals, values),
            (None, None) => table.count(slots, intervals),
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
        self.sketches
            .as_ref()
            .map_or(self.table.bytes(), SketchTable::bytes)
            .saturating_add(pairs + moments + self.series_ids.bytes() + self.exemplars.bytes())
    }

    /// Adds the partial series.
    pub(crate) fn finish(self, pipeline: u32, packs_sketches: bool, found: &mut FoundSeries) {
        let packs = packs_sketches && self.sketches.is_some() && self.moments.is_none();
        found.truncated |= self.sketches.as_ref().map_or(self.table.full, |sketches| sketches.full);
        let mut exemplars: Vec<_> = self.exemplars.iter().collect();
        exemplars.indirect_sort_by_key(|kept| kept.slot);
        let counted = (0..self.table.slots())
            .filter_map(|slot| Some((slot, partial(pipeline, Vec::new(), &self.table, slot)?)));
        for (slot, mut series) in counted.chain(self.sketches.into_iter().flat_map(SketchTable::finish)) {
            series.pipeline = pipeline;
            if let Some(moments) = &self.moments {
                series.moments = moments.of_series(slot, &series);
            }

            if packs {
                pack(&mut series);
            }

            let (tuple, bucket) = match &self.buckets {
                Some(pairs) => {
                    let (tuple, bucket) = pairs.halves(slot);
                    (tuple, Some(buckets::upper_edge(bucket)))
                }
                None => (slot, None),
            };
            let values = self.series_ids.values(tuple);
            series.labels.extend(self.by.iter().zip(&values).map(|(by, value)| label(&by.written, value)));
            series.labels.extend(bucket.map(|edge| label(BUCKET, &LabelKey::float(edge))));
            let start = exemplars.partition_point(|kept| kept.slot < slot);
            let own = exemplars[start..].iter().take_while(|kept| kept.slot == slot);
            series.exemplars.extend(own.map(|kept| kept.exemplar.clone()));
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
