//! The functions that turn spans into series.
//! Owns: their names and arguments. Parsing, printing, validation and plans follow from these.
//! Does not own: what is collected of spans, and the values of series (vivace-traceql-results).

use super::{Attribute, FieldExpr};

/// First stages of metrics.
#[derive(Clone, Debug, PartialEq)]
pub enum MetricsFunction {
    /// `rate()`.
    Rate,
    /// `count_over_time()`.
    CountOverTime,
    /// `min_over_time(a)`.
    MinOverTime(Attribute),
    /// `max_over_time(a)`.
    MaxOverTime(Attribute),
    /// `avg_over_time(a)`.
    AvgOverTime(Attribute),
    /// `sum_over_time(a)`.
    SumOverTime(Attribute),
    /// `quantile_over_time(a, 0.5, 0.9)`.
    QuantileOverTime(Attribute, Vec<f64>),
    /// `histogram_over_time(a)`.
    HistogramOverTime(Attribute),
    /// `compare({ … }, top_n, start, end)`.
    Compare {
        /// Spans that match it are the selection, the others the baseline.
        selection: FieldExpr,
        /// Number of values returned for each attribute. Default 10.
        top_n: usize,
        /// If set, only spans in this window are in the selection, Unix nanoseconds.
        window: Option<(i64, i64)>,
    },
}

/// Makes a function whose only argument is an attribute.
pub type SimpleFunction = fn(Attribute) -> MetricsFunction;

impl MetricsFunction {
    /// The functions whose only argument is an attribute, by name.
    pub const SIMPLE: &[(&str, SimpleFunction)] = &[
        ("min_over_time", Self::MinOverTime),
        ("max_over_time", Self::MaxOverTime),
        ("avg_over_time", Self::AvgOverTime),
        ("sum_over_time", Self::SumOverTime),
        ("histogram_over_time", Self::HistogramOverTime),
    ];

    /// Its name, and the attribute and the filter among its arguments.
    const fn parts(&self) -> (&'static str, Option<&Attribute>, Option<&FieldExpr>) {
        match self {
            Self::Rate => ("rate", None, None),
            Self::CountOverTime => ("count_over_time", None, None),
            Self::MinOverTime(of) => ("min_over_time", Some(of), None),
            Self::MaxOverTime(of) => ("max_over_time", Some(of), None),
            Self::AvgOverTime(of) => ("avg_over_time", Some(of), None),
            Self::SumOverTime(of) => ("sum_over_time", Some(of), None),
            Self::QuantileOverTime(of, _) => ("quantile_over_time", Some(of), None),
            Self::HistogramOverTime(of) => ("histogram_over_time", Some(of), None),
            Self::Compare { selection, .. } => ("compare", None, Some(selection)),
        }
    }

    /// Finds one of [`Self::SIMPLE`].
    pub(crate) fn simple(name: &str) -> Option<SimpleFunction> {
        Self::SIMPLE.iter().find(|(own, _)| *own == name).map(|(_, function)| *function)
    }

    /// The name in queries. It also names series without labels.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.parts().0
    }

    /// The attribute that it aggregates; none if it counts spans.
    #[must_use]
    pub const fn attribute(&self) -> Option<&Attribute> {
        self.parts().1
    }

    /// The filter that it tests each span with.
    pub const fn filter(&self) -> Option<&FieldExpr> {
        self.parts().2
    }
}
