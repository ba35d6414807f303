//! How much the large traces that a sample lacks may add to a point. No sampled trace hints at them, so this goes by
//! what digests have counted of them.

use super::margin::DEVIATIONS;
use super::omissions::{Extent, Sums};

/// Standard deviations by which any sum exceeds its mean at most once in ten times (Cantelli's inequality).
const CANTELLI_DEVIATIONS: f64 = 3.0;

/// The spans of large traces that a pipeline may count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unseen {
    /// Those with the usual chance.
    pub(super) large: Extent,
    /// Those without a chance.
    pub(super) oversized: Extent,
    /// Whether their durations bound what the pipeline measures.
    pub(super) has_values: bool,
}

/// What they may add to one point.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Allowance {
    pub(super) spans: f64,
    /// The sum of the values of these spans; none if it is unknown.
    pub(super) sum: Option<f64>,
}

impl Unseen {
    /// The allowance of each point of a series whose count has this variance.
    pub(super) fn allowance(self, series_variance: f64, one_in: f64, intervals: usize) -> Allowance {
        let large_chance = self.large_chance(series_variance, one_in, intervals);
        let bound = |large: Sums, oversized: Sums| {
            share_bound(large, large_chance) + share_bound(oversized, 1.0 / intervals as f64)
        };

        Allowance {
            spans: bound(self.large.spans, self.oversized.spans),
            sum: self.has_values.then(|| bound(self.large.nanos, self.oversized.nanos)),
        }
    }

    /// The greatest plausible share of the large traces that is in a point without showing in its variance.
    fn large_chance(self, series_variance: f64, one_in: f64, intervals: usize) -> f64 {
        let traces = self.large.spans.traces();
        if traces == 0.0 {
            return 0.0;
        }

        // A series with many of them would have drawn some, and a point shows those in its own variance.
        let trace_spans = self.large.spans.total / traces;
        let drawn = series_variance / (one_in * trace_spans).powi(2);
        let undrawn_max = DEVIATIONS * DEVIATIONS * one_in;
        let in_series = one_in * (drawn + DEVIATIONS * drawn.sqrt()) + undrawn_max;
        let in_point = (in_series.min(traces) / intervals as f64).min(undrawn_max);

        in_point / traces
    }
}

impl Allowance {
    /// How many of its spans may have more than this value.
    pub(super) fn spans_above(self, value: f64) -> f64 {
        self.sum.map_or(self.spans, |sum| self.spans.min(sum / value))
    }
}

/// What the traces may add up to, if each counts with this chance.
fn share_bound(sums: Sums, chance: f64) -> f64 {
    chance * sums.total + CANTELLI_DEVIATIONS * (chance * sums.squares).sqrt()
}
