//! The margin of an estimated point, and the accuracy of a whole answer.
//! Does not own: how margins follow from a sample (`estimator`).

/// The z-score of a two-sided 95 % confidence interval.
pub(super) const DEVIATIONS: f64 = 1.96;

/// Where the exact value of an estimated point lies, with a confidence of 95 %.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Margin {
    /// Infinite if the sample gives no bound, as for a minimum.
    pub low: f64,
    /// Infinite if the sample gives no bound, as for a maximum.
    pub high: f64,
    /// How much of the sample the point rests on.
    pub support: Support,
}

/// How many sampled traces a point rests on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Support {
    /// The point is left out of the answer. Until then, it counts as 0 in sums of series.
    None,
    /// Too few to rely on its value.
    Few,
    /// Its value is a fair estimate.
    Enough,
}

/// What an answer can say of all its estimates.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Accuracy {
    /// The median margin of its points, as a share of their values; none if no point has both bounds. Points of too
    /// few traces count only if there are no others.
    pub margin: Option<f64>,
    /// The share of its points that too few traces support.
    pub too_few: f64,
    /// Whether the sample has any span that the query counts.
    pub has_matches: bool,
    /// Whether its points are only bounds of the exact values, as minima and maxima are.
    pub has_only_bounds: bool,
}

impl Margin {
    /// A bound that is NaN is none.
    pub(super) fn new(low: f64, high: f64, support: Support) -> Self {
        // Adding 0 removes the sign of a zero, by which a division would end at the wrong infinity.
        let low = if low.is_nan() { f64::NEG_INFINITY } else { low + 0.0 };
        let high = if high.is_nan() { f64::INFINITY } else { high + 0.0 };
        Self { low, high, support }
    }

    /// Half its width, as a share of the value; none if that is not finite.
    #[must_use]
    pub fn relative_to(self, value: f64) -> Option<f64> {
        Some((self.high - self.low) / 2.0 / value.abs()).filter(|share| share.is_finite())
    }

    /// How many spans of this count each independent one stands for: 1 if it is exact, and at most `one_in`.
    #[must_use]
    pub fn span_weight(self, count: f64, one_in: f64) -> f64 {
        // Only the lower bound shows the variance, unless it is as low as a sample allows. The upper one also allows
        // for traces that the sample lacks.
        let weight = if self.low > count / one_in {
            let variance = ((count - self.low) / DEVIATIONS).powi(2);
            1.0 + variance / count
        } else {
            count
        };
        weight.min(one_in).max(1.0)
    }

    /// Whether it ends at this value on one side, and is open on the other.
    fn is_bounded_by(self, value: f64) -> bool {
        (self.low == value && self.high.is_infinite()) || (self.high == value && self.low.is_infinite())
    }

    /// The margin in another unit.
    pub(super) fn divided_by(self, divisor: f64) -> Self {
        Self { low: self.low / divisor, high: self.high / divisor, ..self }
    }

    /// All results of an operation on two values within the margins. It must be monotonic in each of them.
    pub(super) fn combine(self, other: Self, support: Support, operation: fn(f64, f64) -> f64) -> Self {
        let corners = [
            operation(self.low, other.low),
            operation(self.low, other.high),
            operation(self.high, other.low),
            operation(self.high, other.high),
        ];

        // Both skip NaN, such as 0 times infinity.
        let low = corners.into_iter().fold(f64::NAN, f64::min);
        let high = corners.into_iter().fold(f64::NAN, f64::max);
        Self::new(low, high, support)
    }
}

impl Accuracy {
    /// That of these values and their margins.
    pub(super) fn of(points: impl Iterator<Item = (f64, Margin)>, has_matches: bool) -> Self {
        let mut supported = Vec::new();
        let mut weak = Vec::new();
        let mut point_count = 0_u64;
        let mut weak_count = 0_u64;
        let mut bound_count = 0_u64;

        for (value, margin) in
            points.filter(|(value, margin)| !value.is_nan() && margin.support != Support::None)
        {
            point_count += 1;
            bound_count += u64::from(margin.is_bounded_by(value));
            if margin.support == Support::Few {
                weak_count += 1;
                weak.extend(margin.relative_to(value));
            } else {
                supported.extend(margin.relative_to(value));
            }
        }

        let margin = median(supported).or_else(|| median(weak));
        let too_few = weak_count as f64 / point_count.max(1) as f64;
        Self { margin, too_few, has_matches, has_only_bounds: margin.is_none() && bound_count > 0 }
    }

    /// That of an answer which is made of both: the worse in each respect.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            margin: self.margin.into_iter().chain(other.margin).reduce(f64::max),
            too_few: self.too_few.max(other.too_few),
            has_matches: self.has_matches || other.has_matches,
            has_only_bounds: self.has_only_bounds && other.has_only_bounds,
        }
    }
}

fn median(mut numbers: Vec<f64>) -> Option<f64> {
    if numbers.is_empty() {
        return None;
    }

    let middle = numbers.len() / 2;
    let (_, median, _) = numbers.select_nth_unstable_by(middle, f64::total_cmp);
    Some(*median)
}
