//! Partial aggregation: collects the partial series of a metrics query for one job.
//! Owns: a form in which the series of several jobs add up exactly: counts, sums, minima, maxima, sketches for
//! quantiles, and counts by powers of two for histograms. Times are nanoseconds here.
//! Does not own: making final series of them (`finish`).

mod accumulator;
pub(crate) mod buckets;
mod cell_counts;
pub(crate) mod compare;
mod counter;
pub(crate) mod dictionary;
pub(crate) mod exemplars;
mod grouping;
pub(crate) mod interval_table;
pub(crate) mod measure;
mod measured_values;
mod moments;
mod overflow_list;
pub(crate) mod series_ids;
mod sketch_table;
mod weights;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, RecordBatch};
use vivace_model::schema::{SPAN_ID, TRACE_ID};
use vivace_proto::internal::{FoundSeries, Label, PartialSeries};
use vivace_traceql_evaluation::{EvalError, Grid, LabelKey, SamplingUnit, Selector, Spans};
use vivace_traceql_syntax::ast::{Attribute, MetricsFunction};

use self::compare::CompareCollector;
use self::counter::Counter;
use self::exemplars::RankedExemplar;
use self::grouping::Grouping;
use self::weights::Weigher;
use super::Batch;
use crate::trace_weights::TraceWeights;

/// Label with the upper edge of a bucket.
pub(crate) const BUCKET: &str = "__bucket";

/// Maximum number of series of a pipeline.
const SERIES_MAX: usize = 100_000;

/// Rows that go through all steps together, so that intermediate results stay in the CPU cache.
const CHUNK_ROWS: usize = 4096;

/// Collects the series of all metrics pipelines of a query.
#[derive(Debug)]
pub(crate) struct SeriesCollector {
    /// With the numbers of their pipelines. The first pipeline of a grouping stands for the others.
    pipelines: Vec<(usize, PipelineCollector)>,
    /// The selector of each pipeline.
    selectors: Arc<[Selector]>,
    weigher: Weigher,
    packs_sketches: bool,
}

#[derive(Debug)]
enum PipelineCollector {
    Counted(Box<Counter>),
    Compared(Box<CompareCollector>),
}

impl SeriesCollector {
    /// A `series_max` of 0 means [`SERIES_MAX`]. Only an aggregate has `groupings`.
    pub(crate) fn new(
        pipelines: &[(MetricsFunction, Vec<Attribute>)],
        groupings: &[Range<usize>],
        grid: Grid,
        exemplars_max: usize,
        series_max: usize,
    ) -> Self {
        let counter = |function: &MetricsFunction, by: &[Attribute]| {
            Counter::new(function, by, grid, exemplars_max, series_limit(series_max))
        };
        let of_pipeline = |(function, by): &(MetricsFunction, Vec<Attribute>)| match function {
            MetricsFunction::Compare { selection, window, .. } => {
                let compare = CompareCollector::new(selection.clone(), *window, grid, exemplars_max);
                PipelineCollector::Compared(Box::new(compare))
            }
            function => PipelineCollector::Counted(Box::new(counter(function, by))),
        };
        let of_grouping = |(number, own): (usize, &Range<usize>)| {
            let grouping = Grouping::new(number, &pipelines[own.clone()], grid.intervals);
            let (_, by) = &pipelines[own.start];
            let counter = counter(&grouping.counted, by).with_grouping(grouping);
            (own.start, PipelineCollector::Counted(Box::new(counter)))
        };

        let pipelines = if groupings.is_empty() {
            pipelines.iter().map(of_pipeline).enumerate().collect()
        } else {
            groupings.iter().enumerate().map(of_grouping).collect()
        };
        Self { pipelines, selectors: Arc::default(), weigher: Weigher::default(), packs_sketches: false }
    }

    /// Uses only those events, links and measured elements of lists that met the conditions of the selectors.
    pub(crate) fn of(mut self, selectors: &Arc<[Selector]>) -> Self {
        self.selectors = Arc::clone(selectors);
        self
    }

    /// Whether comparisons count only what facets need: see [`vivace_traceql_evaluation::Hints::facets`].
    pub(crate) fn for_facets(mut self, facets: bool) -> Self {
        for (_, pipeline) in &mut self.pipelines {
            if let PipelineCollector::Compared(compare) = pipeline {
                compare.facets = facets;
            }
        }
        self
    }

    /// Whether sampled spans count for what they stand for, and by which attributes besides their trace state.
    pub(crate) fn weighted_by(mut self, ratios: Option<Vec<Attribute>>, unit: Option<SamplingUnit>) -> Self {
        self.weigher.ratios = ratios;
        self.weigher.sampling_unit = unit;
        self
    }

    /// See [`Collector::with_trace_weights`](super::Collector::with_trace_weights).
    pub(crate) fn weigh_traces(&mut self, weights: Arc<TraceWeights>) {
        self.weigher.traces = Some(weights);

        for (_, pipeline) in &mut self.pipelines {
            match pipeline {
                PipelineCollector::Counted(counter) => counter.note_moments(),
                PipelineCollector::Compared(compare) => compare.reads_sample = true,
            }
        }
    }

    /// Whether batches in which many traces match give no exemplars.
    pub(crate) fn with_rare_exemplars_only(mut self, rare_only: bool) -> Self {
        for (_, pipeline) in &mut self.pipelines {
            if let PipelineCollector::Counted(counter) = pipeline {
                counter.exemplars.rare_only = rare_only;
            }
        }
        self
    }

    /// Whether quantiles are collected as sketches.
    pub(crate) fn with_sketches(mut self, sketches: bool) -> Self {
        for (_, pipeline) in &mut self.pipelines {
            if let (PipelineCollector::Counted(counter), true) = (pipeline, sketches) {
                counter.sketch_quantiles();
            }
        }
        self
    }

    /// Whether sketches are returned packed.
    pub(crate) const fn packing_sketches(mut self, packs: bool) -> Self {
        self.packs_sketches = packs;
        self
    }

    /// Counts the selected rows of each pipeline.
    pub(crate) fn add(&mut self, batch: &Batch<'_>) -> Result<(), EvalError> {
        let selections: Vec<_> = batch.selections().collect();
        let weights = self.weigher.weigh(batch)?;
        let weights = weights.as_ref();

        for (number, pipeline) in &mut self.pipelines {
            let Some(rows) = selections.get(*number) else {
                return Err(EvalError::Batch("selections or rows do not belong to this batch".into()));
            };
            let rows = match weights {
                Some(weights) => weights.counted(Cow::Borrowed(rows)),
                None => Cow::Borrowed(&**rows),
            };

            match (pipeline, self.selectors.get(*number)) {
                (PipelineCollector::Counted(counter), Some(selector)) => {
                    let matching = batch.matching(selector, counter.attributes())?;
                    counter.add(&matching, &rows, weights)
                }
                (PipelineCollector::Counted(counter), None) => counter.add(batch, &rows, weights),
                (PipelineCollector::Compared(compare), _) => compare.add(batch, &rows, weights),
            }?;
        }
        Ok(())
    }

    /// The exemplars that lack their ids, each with its row.
    fn without_ids(&mut self) -> impl Iterator<Item = (u32, &mut RankedExemplar)> {
        let all = self.pipelines.iter_mut().flat_map(|(_, pipeline)| match pipeline {
            PipelineCollector::Counted(counter) => counter.exemplars.iter_mut(),
            PipelineCollector::Compared(compare) => compare.exemplars.iter_mut(),
        });
        all.filter_map(|kept| Some((kept.row_without_id?, kept)))
    }

    /// See [`Collector::defer_exemplars`](super::Collector::defer_exemplars).
    pub(crate) fn defer_exemplars(&mut self, batch: usize) -> bool {
        self.without_ids().fold(false, |any, (_, kept)| any | (*kept.batch.get_or_insert(batch) == batch))
    }

    /// See [`Collector::exemplar_rows`](super::Collector::exemplar_rows).
    pub(crate) fn exemplar_rows(&mut self) -> BTreeMap<usize, Vec<u32>> {
        let all: BTreeSet<_> =
            self.without_ids().filter_map(|(row, kept)| Some((kept.batch?, row))).collect();
        let mut rows = BTreeMap::<_, Vec<_>>::new();
        all.into_iter().for_each(|(batch, row)| rows.entry(batch).or_default().push(row));
        rows
    }

    /// See [`Collector::add_exemplars`](super::Collector::add_exemplars).
    pub(crate) fn add_exemplars(
        &mut self,
        batch: usize,
        rows: &[u32],
        read: &RecordBatch,
    ) -> Result<(), EvalError> {
        let (read, missing) =
            (Spans::without_traces(read), || EvalError::Batch("ids of exemplars are missing".into()));
        let ids = |name| read.ids(name)?.filter(|ids| ids.len() == rows.len()).ok_or_else(missing);
        let (trace_ids, span_ids) = (ids(TRACE_ID)?, ids(SPAN_ID)?);
        for (row, kept) in self.without_ids().filter(|(_, kept)| kept.batch == Some(batch)) {
            let at = rows.binary_search(&row).map_err(|_| missing())?;
            kept.exemplar.trace_id = trace_ids.value(at).to_vec();
            kept.exemplar.span_id = span_ids.value(at).to_vec();
            kept.row_without_id = None;
        }
        Ok(())
    }

    /// Estimated bytes of memory; `usize::MAX` if something was left out for lack of memory.
    pub(crate) fn bytes(&self) -> usize {
        let bytes = self.pipelines.iter().map(|(_, pipeline)| match pipeline {
            PipelineCollector::Counted(counter) => counter.bytes(),
            PipelineCollector::Compared(compare) => compare.bytes(),
        });
        bytes.fold(0, usize::saturating_add)
    }

    /// All partial series.
    pub(crate) fn finish(self) -> FoundSeries {
        let mut found = FoundSeries::default();
        for (number, pipeline) in self.pipelines {
            let number = number as u32;
            match pipeline {
                PipelineCollector::Counted(counter) => {
                    counter.finish(number, self.packs_sketches, &mut found)
                }
                PipelineCollector::Compared(compare) => compare.finish(number, &mut found),
            }
        }

        found.set_weighting(self.weigher.weighting());
        found
    }
}

/// The maximum number of series of a pipeline, if a job asks for this many.
pub(crate) fn series_limit(requested: usize) -> usize {
    if requested == 0 { SERIES_MAX } else { requested.min(SERIES_MAX) }
}

pub(crate) fn label(name: &str, value: &LabelKey) -> Label {
    Label { name: name.to_owned(), value: value.message() }
}

/// The partial series of a slot; none if it is empty.
fn partial(
    pipeline: u32,
    labels: Vec<Label>,
    table: &interval_table::IntervalTable,
    slot: u32,
) -> Option<PartialSeries> {
    let mut series = PartialSeries { pipeline, labels, ..PartialSeries::default() };
    table.each(slot, |interval, count, value| {
        series.intervals.push(interval);
        series.counts.push(count);
        if table.has_values() {
            series.values.push(value);
        }
    });
    (!series.intervals.is_empty()).then_some(series)
}
