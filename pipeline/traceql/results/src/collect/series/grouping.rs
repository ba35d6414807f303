//! Measures the groups of an aggregate's grouping, and writes them as a table.
//! Does not own: finding the group of each span, and counting it. One `counter` does that for all measures.

use vivace_proto::internal::{FoundTable, PartialSeries};
use vivace_traceql_evaluation::{EvalError, LabelKey, Lists, Values};
use vivace_traceql_syntax::ast::{Attribute, MetricsFunction};

use super::accumulator::{Accumulator, Chunk};
use super::measure::Measure;
use super::sketch_table::SketchTable;
use super::{buckets, measured_values};
use crate::Batch;
use crate::merge_equal::merge_equal;
use crate::table::found::TableWriter;
use crate::table::stats::rows_of;

/// What is measured of a grouping.
#[derive(Debug)]
pub(super) struct Grouping {
    number: usize,
    /// The function of its counter.
    pub(super) counted: MetricsFunction,
    further: Vec<FurtherMeasure>,
    /// Whether sketches have one value for each power of two, which takes far less memory.
    pub(super) is_coarse: bool,
    measured: MeasuredRows,
}

#[derive(Debug)]
struct FurtherMeasure {
    function: MetricsFunction,
    accumulator: Accumulator,
}

/// Buffers for the rows of a chunk that have a number.
#[derive(Debug, Default)]
struct MeasuredRows {
    rows: Vec<u32>,
    slots: Vec<u32>,
    intervals: Vec<u32>,
    values: Vec<f64>,
}

impl Grouping {
    /// The first of the `pipelines` decides which spans count, unless it is a sketch: that lacks negative durations.
    pub(super) fn new(
        number: usize,
        pipelines: &[(MetricsFunction, Vec<Attribute>)],
        intervals: u32,
    ) -> Self {
        let mut functions = pipelines.iter().map(|(function, _)| function.clone()).peekable();
        let counted = functions.next_if(|function| !Measure::of(function).bucketed);

        let further = functions.map(|function| {
            let Measure { fold, bucketed, .. } = Measure::of(&function);
            let sketches = bucketed.then(SketchTable::default);
            FurtherMeasure {
                function,
                accumulator: Accumulator { sketches, ..Accumulator::new(fold, intervals) },
            }
        });
        Self {
            number,
            counted: counted.unwrap_or(MetricsFunction::CountOverTime),
            further: further.collect(),
            is_coarse: true,
            measured: MeasuredRows::default(),
        }
    }

    /// The attributes of the further measures.
    pub(super) fn attributes(&self) -> impl Iterator<Item = &Attribute> + Clone {
        self.further.iter().filter_map(|measure| measure.function.attribute())
    }

    /// Their values in a batch.
    pub(super) fn numbers<'a>(&self, batch: &'a Batch<'_>) -> Result<Vec<Values<'a>>, EvalError> {
        self.attributes().map(|attribute| batch.values(attribute, Lists::Elements)).collect()
    }

    /// Measures the rows that its counter has just counted.
    pub(super) fn add(&mut self, numbers: &[Values<'_>], counted: Chunk<'_>) {
        for (FurtherMeasure { function, accumulator }, numbers) in self.further.iter_mut().zip(numbers) {
            let values = &mut self.measured.values;
            measured_values::fill(numbers, counted.rows, values);

            if accumulator.sketches.is_some() {
                measured_values::drop_negative(values, Measure::of(function).is_time());
                if self.is_coarse {
                    values.iter_mut().for_each(|value| *value = middle_of_bucket(*value));
                }
            }
            accumulator.add(self.measured.of(counted));
        }
    }

    /// Estimated bytes of memory; `usize::MAX` if something was left out for lack of memory.
    pub(super) fn bytes(&self) -> usize {
        self.further.iter().map(|measure| measure.accumulator.bytes()).fold(0, usize::saturating_add)
    }

    /// Joins the further measures with the series of the counter, which come with their slots and labels, ascending.
    pub(super) fn finish(
        self,
        counted: impl Iterator<Item = (u32, Vec<LabelKey>, PartialSeries)>,
    ) -> Vec<FoundTable> {
        let has_sketches = self.further.iter().any(|measure| measure.accumulator.sketches.is_some());
        let mut further = Vec::new();
        for FurtherMeasure { function, accumulator } in self.further {
            further.push((function, accumulator.into_series().peekable()));
        }

        let mut writer = TableWriter::new(self.number, self.is_coarse && has_sketches);
        for (slot, labels, mut series) in counted {
            let mut rows = rows_of(&self.counted, &series, true);
            for (function, all_series) in &mut further {
                while let Some((own_slot, measured)) = all_series.next_if(|(own_slot, _)| *own_slot <= slot) {
                    if own_slot == slot {
                        rows.extend(rows_of(function, &measured, false));
                    }
                }
            }

            merge_equal(&mut rows, |(interval, _)| *interval, |(_, kept), (_, equal)| kept.add(equal));
            writer.add_group(labels.iter(), series.exemplars.pop(), rows);
        }
        writer.finish()
    }
}

impl MeasuredRows {
    /// The counted rows with its values, without those whose value is NaN.
    fn of<'a>(&'a mut self, counted: Chunk<'a>) -> Chunk<'a> {
        if !self.values.iter().any(|value| value.is_nan()) {
            return Chunk { values: &self.values, ..counted };
        }

        let Self { rows, slots, intervals, values } = self;
        for (kept, all) in
            [(&mut *rows, counted.rows), (slots, counted.slots), (intervals, counted.intervals)]
        {
            kept.clear();
            kept.extend(all.iter().zip(&*values).filter(|(_, value)| !value.is_nan()).map(|(item, _)| *item));
        }
        values.retain(|value| !value.is_nan());

        let Self { rows, slots, intervals, values } = self;
        Chunk { rows, slots, intervals, values, ..counted }
    }
}

/// The value that stands for all of a bucket between powers of two. NaN stays.
fn middle_of_bucket(value: f64) -> f64 {
    buckets::code(value).map_or(f64::NAN, |code| buckets::middle(buckets::upper_edge(code)))
}
