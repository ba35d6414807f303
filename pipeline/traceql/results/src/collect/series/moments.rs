//! Notes what the traces of a sample add to the variances of a pipeline's series.
//! Owns: the totals of each trace. Traces are sampled, not spans, so a total is squared only when its trace has ended.
//! Does not own: making margins of variances (`finish::estimator`).

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_proto::internal::{Moments, PartialSeries};

use super::weights::SampledTrace;
use crate::sketch::Cell;

/// The moments of all series of a job, by slot and cell.
#[derive(Debug)]
pub(super) struct MomentTable {
    is_quantile: bool,
    moments: HashMap<(u32, Cell), Moments, RandomState>,
    /// The trace whose spans are being added, and those so far.
    trace: SampledTrace,
    spans: Vec<SampledSpan>,
}

/// A span that has been counted.
#[derive(Clone, Copy, Debug)]
pub(super) struct SampledSpan {
    /// The same as `slot`, except that the buckets of a quantile are one series.
    pub(super) series: u32,
    pub(super) slot: u32,
    /// Its value is 0 unless the series is a sketch.
    pub(super) cell: Cell,
    /// The spans that it stands for.
    pub(super) weight: f64,
    /// 0 unless values are summed or ranked.
    pub(super) value: f64,
}

impl MomentTable {
    pub(super) fn new(is_quantile: bool) -> Self {
        Self { is_quantile, moments: HashMap::default(), trace: SampledTrace::default(), spans: Vec::new() }
    }

    /// The spans of a trace must follow each other.
    pub(super) fn add(&mut self, trace: SampledTrace, span: SampledSpan) {
        if trace != self.trace {
            self.end_trace();
            self.trace = trace;
        }
        self.spans.push(span);
    }

    /// Adds the totals of the last trace. Each batch must end with this.
    pub(super) fn end_trace(&mut self) {
        let factor = self.trace.variance_factor();
        let point = |span: &SampledSpan| (span.series, span.cell.interval());

        let mut spans = std::mem::take(&mut self.spans);
        spans.sort_unstable_by(|a, b| point(a).cmp(&point(b)).then(a.value.total_cmp(&b.value)));

        for spans_of_point in spans.chunk_by(|a, b| point(a) == point(b)) {
            if self.is_quantile {
                self.add_ranks(spans_of_point, factor);
            } else {
                self.add_totals(spans_of_point, factor);
            }
        }

        spans.clear();
        self.spans = spans;
    }

    fn add_totals(&mut self, spans: &[SampledSpan], factor: f64) {
        let count: f64 = spans.iter().map(|span| span.weight).sum();
        let sum: f64 = spans.iter().map(|span| span.weight * span.value).sum();
        let extrapolated = count - self.trace.weight() * spans.len() as f64;

        *self.of(&spans[0]) += Moments {
            count_variance: factor * count * count,
            value_variance: factor * sum * sum,
            covariance: factor * count * sum,
            extrapolated,
        };
    }

    /// The spans are in the order of their values.
    fn add_ranks(&mut self, spans: &[SampledSpan], factor: f64) {
        let count: f64 = spans.iter().map(|span| span.weight).sum();

        let mut below = 0.0;
        for span in spans {
            let up_to = below + span.weight;
            let extrapolated = span.weight - self.trace.weight();
            *self.of(span) += Moments {
                count_variance: factor * count * span.weight,
                value_variance: factor * (up_to * up_to - below * below),
                covariance: factor * count * span.weight,
                extrapolated,
            };
            below = up_to;
        }
    }

    fn of(&mut self, span: &SampledSpan) -> &mut Moments {
        self.moments.entry((span.slot, span.cell)).or_default()
    }

    /// Bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        self.moments.allocation_size() + self.spans.capacity() * size_of::<SampledSpan>()
    }

    /// The moments of each item of a slot's series.
    pub(super) fn of_series(&self, slot: u32, series: &PartialSeries) -> Vec<Moments> {
        // Quantiles have values only as sketches.
        let sketch_values = if self.is_quantile { series.values.as_slice() } else { &[] };

        let moments = series.intervals.iter().enumerate().map(|(item, interval)| {
            let cell = Cell::new(*interval, sketch_values.get(item).copied().unwrap_or_default());
            self.moments.get(&(slot, cell)).copied().unwrap_or_default()
        });
        moments.collect()
    }
}
