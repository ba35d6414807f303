//! Sums of the weights of spans. They are integers, so that they do not depend on the order of spans.
//! Owns: where a processor looks for a weight. Does not own: the rule for it (vivace-model).

use serde::{Deserialize, Serialize};
pub(crate) use vivace_model::Weight;

use crate::spans::{AttributeValue, SpanView};

/// Millionths in one.
const MILLION: u64 = Weight::ONE.millionths();

/// A sum of weights, in millionths.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Total(u128);

impl Total {
    pub(crate) const fn add(&mut self, weight: Weight) {
        self.0 = self.0.saturating_add(weight.millionths() as u128);
    }

    /// Adds a whole number.
    pub(crate) const fn add_whole(&mut self, number: u64) {
        self.0 = self.0.saturating_add(number as u128 * MILLION as u128);
    }

    /// Adds a number that is not negative, that often. Its fraction is rounded to millionths.
    pub(crate) fn add_number(&mut self, number: f64, times: Weight) {
        let whole = (number.trunc() as u128).saturating_mul(MILLION.into());
        let fraction = (number.fract() * MILLION as f64).round() as u128;
        let product = whole.saturating_add(fraction).saturating_mul(times.millionths().into());
        self.0 = self.0.saturating_add(product / u128::from(MILLION));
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
        self.0 = self.0.saturating_add(nanos as u128 * weight.millionths() as u128);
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
        Weight::of_span(if self.trace_state { span.trace_state } else { "" }, || self.number(span))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_sums_stay_whole() {
        let mut total = Total::default();
        total.add_whole(9_007_199_254_740_991);
        assert_eq!(total.as_f64(), 9_007_199_254_740_991.0);
        assert_eq!(total.as_whole(), Some(9_007_199_254_740_991));
        total.add(Weight::from_millionths(MILLION / 2));
        assert_eq!(total.as_whole(), None);

        let mut total = Total::default();
        total.add_number(9_007_199_254_740_991.0, Weight::ONE);
        assert_eq!(total.as_whole(), Some(9_007_199_254_740_991));
        total.add_number(0.25, Weight::from_millionths(3 * MILLION));
        total.add_number(f64::MAX, Weight::from_millionths(0));
        assert_eq!(total, Total(9_007_199_254_740_991_750_000));

        let mut time = TotalTime::default();
        time.add(1_500_000_000, Weight::from_millionths(3 * MILLION));
        assert_eq!(time.as_secs_f64(), 4.5);
    }
}
