//! The unit of a metrics query, and its values as people read them.

use vivace_model::counted;
use vivace_model::quantity::{duration, estimated_duration, significant, within_margin};
use vivace_model::time_units::SECOND;
use vivace_traceql::ast::{BinaryOp, Body, MetricsExpr, MetricsFunction, Query};

/// From this margin on, a third digit says nothing.
const TWO_DIGITS_MARGIN: f64 = 0.01;

/// The unit of the values of a metrics query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Number,
    Spans,
    SpansPerSecond,
    Seconds,
}

impl Unit {
    pub(super) fn of(query: &Query) -> Self {
        match &query.body {
            Body::Spans(_) => Self::Number,
            Body::Metrics(series) => Self::of_series(series),
        }
    }

    fn of_series(series: &MetricsExpr) -> Self {
        match series {
            MetricsExpr::Pipeline { function, .. } => Self::of_function(function),
            MetricsExpr::Stage { input, .. } => Self::of_series(input),
            MetricsExpr::Number(_) => Self::Number,
            MetricsExpr::Binary { op, left, right } => {
                let (left, right) = (Self::of_series(left), Self::of_series(right));
                let adds = matches!(op, BinaryOp::Add | BinaryOp::Subtract);
                if adds && left == right { left } else { Self::Number }
            }
        }
    }

    fn of_function(function: &MetricsFunction) -> Self {
        match (function, function.attribute()) {
            (MetricsFunction::Rate, _) => Self::SpansPerSecond,
            (MetricsFunction::HistogramOverTime(_), _) | (_, None) => Self::Spans,
            (_, Some(attribute)) if attribute.is_duration() => Self::Seconds,
            (_, Some(_)) => Self::Number,
        }
    }

    /// Whether values are numbers of spans, of which 0 means that there are none.
    pub(super) const fn counts_spans(self) -> bool {
        matches!(self, Self::Spans | Self::SpansPerSecond)
    }

    /// A value with three significant digits, or with all digits before the decimal point.
    pub(super) fn show(self, value: f64) -> String {
        let number = significant(value, 3);

        match self {
            Self::Number => number,
            Self::Spans => counted(number, "span"),
            Self::SpansPerSecond => format!("{number} spans/s"),
            Self::Seconds if value == 0.0 || !value.is_finite() => format!("{number} s"),
            Self::Seconds => {
                let sign = if value < 0.0 { "-" } else { "" };
                let nanos = (value.abs() * SECOND as f64).round() as u64;
                format!("{sign}{}", duration(nanos))
            }
        }
    }

    /// An estimate with the digits that its margin supports. `margin` is a share of the value.
    pub(super) fn show_estimate(self, value: f64, margin: f64) -> String {
        let value = within_margin(value, margin);

        // An exact duration has three digits even if the last is 0.
        if self == Self::Seconds && value > 0.0 && margin >= TWO_DIGITS_MARGIN {
            return estimated_duration((value * SECOND as f64).round() as u64);
        }
        self.show(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_unit_of_their_query() {
        for (query, value, shown) in [
            ("{ } | rate()", 3.456, "3.46 spans/s"),
            ("{ } | count_over_time() by (name) | topk(3)", 12_345.0, "12345 spans"),
            ("{ } | quantile_over_time(duration, 0.9)", 0.012_34, "12.3 ms"),
            ("{ } | max_over_time(traceDuration)", 0.0, "0 s"),
            ("{ } | histogram_over_time(duration)", 2.0, "2 spans"),
            ("{ } | avg_over_time(span.size)", 0.5, "0.5"),
            ("({ } | rate()) + ({ } | rate())", 100.0, "100 spans/s"),
            ("({ status = error } | rate()) / ({ } | rate())", 0.001_234_5, "0.00123"),
        ] {
            let unit = Unit::of(&vivace_traceql::parse(query).unwrap());
            assert_eq!(unit.show(value), shown, "{query}");
        }
        assert_eq!(Unit::Seconds.show(-90.0), "-1.50 min");
        assert_eq!(Unit::Seconds.show_estimate(0.0412, 0.14), "41 ms");
    }
}
