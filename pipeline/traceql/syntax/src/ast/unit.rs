//! The units of the series that a metrics query returns.

use super::{Attribute, BinaryOp, Body, MetricsExpr, MetricsFunction, Query};

/// What the numbers of a metrics query measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// A ratio, a product, or an attribute that is no duration.
    Number,
    /// A count.
    Spans,
    /// A rate.
    SpansPerSecond,
    /// A duration.
    Seconds,
}

/// The units in the result of a metrics query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Units {
    /// The unit of its samples.
    pub values: Unit,
    /// The unit of the label `__bucket`, if it has a histogram.
    pub buckets: Option<Unit>,
}

impl Query {
    /// The units of its series; none if it returns spans.
    #[must_use]
    pub fn units(&self) -> Option<Units> {
        match &self.body {
            Body::Spans(_) => None,
            Body::Metrics(series) => Some(Units::of_series(series)),
        }
    }
}

impl Units {
    fn of_series(series: &MetricsExpr) -> Self {
        match series {
            MetricsExpr::Pipeline { function, .. } => Self::of_function(function),
            MetricsExpr::Stage { input, .. } => Self::of_series(input),
            MetricsExpr::Number(_) => Self { values: Unit::Number, buckets: None },
            MetricsExpr::Binary { op, left, right } => {
                let left = Self::of_series(left);
                let right = Self::of_series(right);

                let keeps_unit =
                    matches!(op, BinaryOp::Add | BinaryOp::Subtract) && left.values == right.values;
                let values = if keeps_unit { left.values } else { Unit::Number };
                Self { values, buckets: left.buckets.or(right.buckets) }
            }
        }
    }

    fn of_function(function: &MetricsFunction) -> Self {
        let of_attribute = function.attribute().map(Unit::of_attribute);
        match function {
            MetricsFunction::Rate => Self { values: Unit::SpansPerSecond, buckets: None },
            MetricsFunction::HistogramOverTime(_) => Self { values: Unit::Spans, buckets: of_attribute },
            _ => Self { values: of_attribute.unwrap_or(Unit::Spans), buckets: None },
        }
    }
}

impl Unit {
    fn of_attribute(attribute: &Attribute) -> Self {
        if attribute.is_duration() { Self::Seconds } else { Self::Number }
    }

    /// Whether values are numbers of spans, of which 0 means that there are none.
    #[must_use]
    pub const fn counts_spans(self) -> bool {
        matches!(self, Self::Spans | Self::SpansPerSecond)
    }
}

#[cfg(test)]
mod tests {
    use super::Unit::{Number, Seconds, Spans, SpansPerSecond};
    use super::*;

    #[test]
    fn series_have_the_units_of_their_function() {
        for (query, values, buckets) in [
            ("{ duration > 1s } | rate()", SpansPerSecond, None),
            ("{ } | count_over_time() by (name) | topk(3)", Spans, None),
            ("{ } | quantile_over_time(duration, 0.9)", Seconds, None),
            ("{ } | max_over_time(traceDuration)", Seconds, None),
            ("{ } | avg_over_time(span:selfTime) by (name)", Seconds, None),
            ("{ } | avg_over_time(span.size)", Number, None),
            ("{ } | histogram_over_time(duration)", Spans, Some(Seconds)),
            ("{ } | histogram_over_time(span.size)", Spans, Some(Number)),
            ("({ } | rate()) + ({ } | rate())", SpansPerSecond, None),
            ("({ status = error } | rate()) / ({ } | rate())", Number, None),
        ] {
            assert_eq!(crate::parse(query).unwrap().units(), Some(Units { values, buckets }), "{query}");
        }
    }
}
