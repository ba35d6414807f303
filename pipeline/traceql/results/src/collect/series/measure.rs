//! What a metrics function aggregates, and how.

use vivace_traceql_syntax::ast::{Attribute, MetricsFunction};

use super::interval_table::Fold;

/// The aggregation of a metrics function.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measure<'a> {
    /// The attribute that is aggregated; none if spans are counted.
    pub(crate) attribute: Option<&'a Attribute>,
    /// How numbers are combined.
    pub(crate) fold: Fold,
    /// Whether numbers are counted in buckets by powers of two.
    pub(crate) bucketed: bool,
}

impl<'a> Measure<'a> {
    pub(crate) const fn of(function: &'a MetricsFunction) -> Self {
        let (fold, bucketed) = match function {
            MetricsFunction::Rate | MetricsFunction::CountOverTime | MetricsFunction::Compare { .. } => {
                (Fold::Count, false)
            }
            MetricsFunction::MinOverTime(_) => (Fold::Min, false),
            MetricsFunction::MaxOverTime(_) => (Fold::Max, false),
            MetricsFunction::AvgOverTime(_) | MetricsFunction::SumOverTime(_) => (Fold::Sum, false),
            MetricsFunction::QuantileOverTime(..) | MetricsFunction::HistogramOverTime(_) => {
                (Fold::Count, true)
            }
        };
        Self { attribute: function.attribute(), fold, bucketed }
    }

    /// The divisor of returned numbers: times are returned in seconds.
    pub(crate) fn divisor(&self) -> f64 {
        if self.is_time() { 1e9 } else { 1.0 }
    }

    /// Whether the attribute is in nanoseconds.
    pub(crate) fn is_time(&self) -> bool {
        self.attribute.is_some_and(Attribute::is_duration)
    }
}
