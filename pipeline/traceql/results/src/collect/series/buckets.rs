//! Buckets between powers of two, for histograms and for the quantiles that Tempo gives.

use std::f64::consts::FRAC_1_SQRT_2;

/// A duration of zero counts as one nanosecond, so that buckets cover all spans.
pub(crate) const TIME_MIN: f64 = 1.0;

/// Maximum number of buckets of a series.
pub(crate) const BUCKETS_MAX: usize = 64;

/// Codes from here on are for exponents outside of `0..64`.
const FAR: i32 = 64;
const FAR_OFFSET: i32 = 1100;
/// The code of the bucket that has 0 alone. No exponent is small enough to have this code.
const ZERO: u32 = FAR.cast_unsigned();

/// The code of the bucket `(2^(e-1), 2^e]` of a value. Codes of usual values are small, which keeps tables small.
/// Zero has a bucket of its own, as buckets of fractions lie between it and 1.
pub(crate) fn code(value: f64) -> Option<u32> {
    if !(value > 0.0 && value.is_finite()) {
        return (value == 0.0).then_some(ZERO);
    }
    let bits = value.to_bits();
    let exponent = (bits >> 52) as i32 - 1023 + i32::from(bits & ((1 << 52) - 1) != 0);
    let code = if (0..FAR).contains(&exponent) { exponent } else { FAR + FAR_OFFSET + exponent };
    Some(code.cast_unsigned())
}

/// Upper edge of a bucket.
pub(crate) fn upper_edge(code: u32) -> f64 {
    if code == ZERO {
        return 0.0;
    }
    let code = code.cast_signed();
    let exponent = if code < FAR { code } else { code - FAR - FAR_OFFSET };
    2f64.powi(exponent)
}

/// The value that stands for all of a bucket in a sketch: its middle on a logarithmic scale.
pub(crate) fn middle(upper_edge: f64) -> f64 {
    upper_edge * FRAC_1_SQRT_2
}

/// Tempo's quantile of spans by upper edge, ascending. The rank is rounded up to a whole span. The values of a bucket
/// are spread on a logarithmic scale, from the edge of the nearest lower bucket that has spans, or else from half its
/// own edge.
pub(crate) fn quantile(q: f64, buckets: &[(f64, f64)]) -> f64 {
    let total: f64 = buckets.iter().map(|(_, spans)| spans).sum();
    let rank = (q * total).ceil().max(1.0).min(total);
    let (mut below, mut lower) = (0.0, 0.0);
    for &(edge, spans) in buckets.iter().filter(|(_, spans)| *spans > 0.0) {
        if below + spans >= rank {
            let powers = if lower > 0.0 { f64::log2(edge / lower) } else { 1.0 };
            return edge * (((rank - below) / spans - 1.0) * powers).exp2();
        }
        (below, lower) = (below + spans, edge);
    }
    f64::NAN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_is_the_next_power_of_two() {
        let cases = [
            (0.0, 0.0),
            (-0.0, 0.0),
            (1.0, 1.0),
            (1.5, 2.0),
            (2.0, 2.0),
            (2.1, 4.0),
            (1024.0, 1024.0),
            (1025.0, 2048.0),
            (0.3, 0.5),
            (0.25, 0.25),
        ];
        for (value, edge) in cases {
            assert_eq!(upper_edge(code(value).unwrap()), edge, "{value}");
        }
        assert_eq!(upper_edge(code(1e300).unwrap()), 2f64.powi(997));
        for value in [-1.0, f64::NAN, f64::INFINITY] {
            assert_eq!(code(value), None);
        }
        assert!(code(1e18).unwrap() < 64);
    }

    #[test]
    fn quantiles_lie_within_buckets() {
        // 4 values in (2, 4], 4 in (4, 8].
        let buckets = [(4.0, 4.0), (8.0, 4.0)];
        assert_eq!(quantile(0.5, &buckets), 4.0);
        assert_eq!(quantile(1.0, &buckets), 8.0);
        assert_eq!(quantile(0.25, &buckets), 4.0 * 2f64.powf(-0.5));
        assert_eq!(quantile(0.75, &buckets), 8.0 * 2f64.powf(-0.5));
        // One value at least: rank 1 of 4 in the first bucket.
        assert_eq!(quantile(0.0, &buckets), 4.0 * 2f64.powf(-0.75));
        assert!(quantile(0.5, &[]).is_nan());
        assert_eq!(quantile(0.5, &[(0.0, 3.0), (1.0, 1.0)]), 0.0);
        assert_eq!(quantile(0.9, &[(16.0, 1.0)]), 16.0);
    }

    /// Tempo 3.1 gave these for spans of 333, 400 and 500 ms, and one of 250 ms or 1 ms.
    #[test]
    fn quantiles_are_those_of_tempo() {
        let cases =
            [(28, 0.25, 28.0), (28, 0.3, 28.333), (28, 0.6, 28.667), (28, 0.9, 29.0), (20, 0.5, 23.0)];
        for (lower, q, power) in cases {
            let found = quantile(q, &[(2f64.powi(lower), 1.0), (2f64.powi(29), 3.0)]).log2();
            assert!((found - power).abs() < 0.001, "{q}: 2^{found}");
        }
    }
}
