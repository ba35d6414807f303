//! How many spans a span stands for, if a sampler dropped others, and sums of such numbers.
//! Integers, so that sums do not depend on the order of spans.
//! Owns: where the number comes from. Does not own: what is counted with it.

use serde::{Deserialize, Serialize};

use crate::spans::{AttributeValue, SpanView};

/// Millionths in one.
const MILLION: u64 = 1_000_000;
/// The most spans that one can stand for; more is an error of the sender.
const MULTIPLIER_MAX: f64 = 1e9;

/// How many spans a span stands for, in millionths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Weight(u64);

impl Weight {
    /// A span that stands for itself.
    pub(crate) const ONE: Self = Self(MILLION);

    /// The nearest weight; one if it is no number above zero.
    fn new(multiplier: f64) -> Self {
        if multiplier > 0.0 && multiplier <= MULTIPLIER_MAX {
            Self(((multiplier * MILLION as f64).round() as u64).max(1))
        } else {
            Self::ONE
        }
    }

    /// The weight by the number in an attribute. Below one it is the ratio of spans that a sampler keeps. No ratio is
    /// above one, so a larger number is a count of spans.
    fn of_attribute(number: f64) -> Self {
        Self::new(if number < 1.0 { number.recip() } else { number })
    }

    pub(crate) const fn millionths(self) -> u64 {
        self.0
    }
}

/// A sum of weights, in millionths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Total(u128);

impl Total {
    pub(crate) const fn add(&mut self, weight: Weight) {
        self.0 = self.0.saturating_add(weight.0 as u128);
    }

    /// Adds a whole number.
    pub(crate) const fn add_whole(&mut self, number: u64) {
        self.0 = self.0.saturating_add(number as u128 * MILLION as u128);
    }

    /// Adds a number that is not negative, that often. Its fraction is rounded to millionths.
    pub(crate) fn add_number(&mut self, number: f64, times: u64) {
        let whole = (number.trunc() as u128).saturating_mul(MILLION.into());
        let fraction = (number.fract() * MILLION as f64).round() as u128;
        self.0 = self.0.saturating_add((whole.saturating_add(fraction)).saturating_mul(times.into()));
    }

    /// Adds another sum.
    pub(crate) const fn add_total(&mut self, other: Self) {
        self.0 = self.0.saturating_add(other.0);
    }

    pub(crate) const fn is_zero(self) -> bool {
        self.0 == 0
    }

    /// The sum, if it has no fraction and fits.
    pub(crate) fn as_whole(self) -> Option<u64> {
        let million = u128::from(MILLION);
        self.0.is_multiple_of(million).then(|| u64::try_from(self.0 / million).ok()).flatten()
    }

    /// The sum as samples have it.
    pub(crate) fn as_f64(self) -> f64 {
        quotient(self.0, u128::from(MILLION))
    }
}

/// A sum of durations with weights.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TotalTime(u128);

impl TotalTime {
    pub(crate) const fn add(&mut self, nanos: u64, weight: Weight) {
        self.0 = self.0.saturating_add(nanos as u128 * weight.0 as u128);
    }

    /// Seconds.
    pub(crate) fn as_secs_f64(self) -> f64 {
        quotient(self.0, u128::from(MILLION) * 1_000_000_000)
    }
}

/// Divides the whole part as integers, so that whole numbers stay whole.
fn quotient(number: u128, divisor: u128) -> f64 {
    (number / divisor) as f64 + (number % divisor) as f64 / divisor as f64
}

/// Where the weight of a span comes from.
#[derive(Clone, Debug, Default)]
pub(crate) struct WeightSource {
    /// An attribute of the span or its resource with the sampling ratio. Empty: none.
    pub(crate) attribute: String,
    /// The sampling threshold in the trace state, which comes before the attribute.
    pub(crate) trace_state: bool,
}

impl WeightSource {
    /// How many spans this one stands for.
    pub(crate) fn weight(&self, span: &SpanView<'_>) -> Weight {
        let sampled = if self.trace_state { of_trace_state(span.trace_state) } else { None };
        sampled.or_else(|| self.number(span).map(Weight::of_attribute)).unwrap_or(Weight::ONE)
    }

    /// The value of the attribute, if it is a number.
    fn number(&self, span: &SpanView<'_>) -> Option<f64> {
        if self.attribute.is_empty() {
            return None;
        }
        match span.attribute(&self.attribute).or_else(|| span.resource.attribute(&self.attribute))? {
            AttributeValue::Double(number) => Some(number),
            AttributeValue::Int(number) => Some(number as f64),
            AttributeValue::Text(_) | AttributeValue::Bool(_) | AttributeValue::Nested(_) => None,
        }
    }
}

/// The weight by OpenTelemetry's sampling threshold: `ot=th:c` means that three of four spans were dropped. See
/// <https://opentelemetry.io/docs/specs/otel/trace/tracestate-handling/>.
fn of_trace_state(state: &str) -> Option<Weight> {
    const DIGITS: usize = 14;
    let vendor = state.split(',').find_map(|member| member.trim().strip_prefix("ot="))?;
    let threshold = vendor.split(';').find_map(|part| part.strip_prefix("th:"))?;
    if threshold.is_empty() || threshold.len() > DIGITS || !threshold.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    let rejected = u128::from_str_radix(threshold, 16).ok()? << (4 * (DIGITS - threshold.len()));
    let all = 1_u128 << (4 * DIGITS);
    // Rounded to the nearest millionth. Below `all`, since it has no more digits.
    let kept = all - rejected;
    let millionths = (all * u128::from(MILLION) + kept / 2) / kept;
    (millionths <= (MULTIPLIER_MAX as u128) * u128::from(MILLION)).then_some(Weight(millionths as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_multiplier_is_rounded_to_millionths() {
        assert_eq!(Weight::new(1.5), Weight(1_500_000));
        assert_eq!(Weight::new(1.0 / 3.0), Weight(333_333));
        assert_eq!(Weight::new(1e-9), Weight(1), "never nothing");
        for wrong in [0.0, -1.0, f64::NAN, f64::INFINITY, 1e10] {
            assert_eq!(Weight::new(wrong), Weight::ONE, "{wrong}");
        }
    }

    #[test]
    fn the_sampling_threshold_gives_the_weight() {
        assert_eq!(of_trace_state("ot=th:0"), Some(Weight::ONE));
        assert_eq!(of_trace_state("vendor=x, ot=rv:abc;th:c"), Some(Weight(4_000_000)));
        assert_eq!(of_trace_state("ot=th:8"), Some(Weight(2_000_000)));
        assert_eq!(of_trace_state("ot=th:fd70a3d70a3d71"), Some(Weight(100_000_000)), "one percent");
        for none in ["", "ot=", "ot=rv:1", "ot=th:", "ot=th:xyz", "ot=th:123456789012345", "other=th:8"] {
            assert_eq!(of_trace_state(none), None, "{none}");
        }
        assert_eq!(of_trace_state("ot=th:ffffffffffffff"), None, "one of 2^56 spans is no sampling rate");
    }

    #[test]
    fn whole_sums_stay_whole() {
        let mut total = Total::default();
        total.add_whole(9_007_199_254_740_991);
        assert_eq!(total.as_f64(), 9_007_199_254_740_991.0);
        assert_eq!(total.as_whole(), Some(9_007_199_254_740_991));
        total.add(Weight::new(0.5));
        assert_eq!(total.as_whole(), None);

        let mut total = Total::default();
        total.add_number(9_007_199_254_740_991.0, 1);
        assert_eq!(total.as_whole(), Some(9_007_199_254_740_991));
        total.add_number(0.25, 3);
        total.add_number(f64::MAX, 0);
        assert_eq!(total, Total(9_007_199_254_740_991_750_000));

        let mut time = TotalTime::default();
        time.add(1_500_000_000, Weight::new(3.0));
        assert_eq!(time.as_secs_f64(), 4.5);
    }
}
