//! The values of a metrics query as people read them.

use vivace_model::counted;
use vivace_model::quantity::{duration, estimated_duration, significant, within_margin};
use vivace_model::time_units::SECOND;
use vivace_traceql_syntax::ast::Unit;

/// From this margin on, a third digit says nothing.
const TWO_DIGITS_MARGIN: f64 = 0.01;

/// A value with three significant digits, or with all digits before the decimal point.
pub(super) fn measured(value: f64, unit: Unit) -> String {
    let number = significant(value, 3);

    match unit {
        Unit::Number => number,
        Unit::Spans => counted(number, "span"),
        Unit::SpansPerSecond => format!("{number} spans/s"),
        Unit::Seconds if value == 0.0 || !value.is_finite() => format!("{number} s"),
        Unit::Seconds => {
            let sign = if value < 0.0 { "-" } else { "" };
            let nanos = (value.abs() * SECOND as f64).round() as u64;
            format!("{sign}{}", duration(nanos))
        }
    }
}

/// An estimate with the digits that its margin supports. `margin` is a share of the value.
pub(super) fn approximate(value: f64, margin: f64, unit: Unit) -> String {
    let value = within_margin(value, margin);

    // An exact duration has three digits even if the last is 0.
    if unit == Unit::Seconds && value > 0.0 && margin >= TWO_DIGITS_MARGIN {
        return estimated_duration((value * SECOND as f64).round() as u64);
    }
    measured(value, unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_with_their_unit() {
        for (value, unit, shown) in [
            (3.456, Unit::SpansPerSecond, "3.46 spans/s"),
            (12_345.0, Unit::Spans, "12345 spans"),
            (0.012_34, Unit::Seconds, "12.3 ms"),
            (0.0, Unit::Seconds, "0 s"),
            (-90.0, Unit::Seconds, "-1.50 min"),
            (0.001_234_5, Unit::Number, "0.00123"),
        ] {
            assert_eq!(measured(value, unit), shown);
        }
        assert_eq!(approximate(0.0412, 0.14, Unit::Seconds), "41 ms");
    }
}
