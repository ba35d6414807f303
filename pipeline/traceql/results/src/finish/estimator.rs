//! Finds the margins of a series from the variances of its sample. docs/design/samples.md explains the method.
//! Owns: the statistics. Does not own: collecting variances (`collect::series::moments`), arithmetic (`math`).
//! Guarantee: the exact value lies within at least 90 % of the margins; `tests/coverage.rs` simulates that.

use std::borrow::Borrow;

use vivace_proto::internal::Moments;

use super::margin::{DEVIATIONS, Margin, Support};
use super::unseen::{Allowance, Unseen};

/// Minimum effective sample size of a point, in traces. Its margin is then about -60 % to +85 %.
const TRACES_MIN: f64 = 10.0;
/// Sizes and durations have long tails, and most samples lack their ends. So a missed trace may be this many times as
/// large as the sampled ones.
const TAIL_FACTOR: f64 = 3.0;
/// Of many points, a few have a lower bound above their true value. Hardly any has one of this many times that value.
const LUCKY_PEAK_FACTOR: f64 = 2.0;

/// Finds the margins of the series of one pipeline.
#[derive(Clone, Copy, Debug)]
pub(super) struct Estimator {
    /// The weight of most traces, and the greatest.
    pub(super) one_in: f64,
    pub(super) intervals: usize,
    /// Whether the measured values cannot be negative.
    pub(super) is_unsigned: bool,
    /// Whether the query asks for failed or slow spans, whose traces may all have less than the usual weight.
    pub(super) counts_rare_spans: bool,
    /// At most this many of its spans have the usual weight.
    pub(super) ordinary_spans: f64,
    pub(super) unseen: Unseen,
}

/// What all jobs have counted in an interval of a series, or for one value of its quantiles.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Item {
    pub(super) interval: u32,
    pub(super) spans: f64,
    /// A sum, a minimum, a maximum, or the value that the spans have.
    pub(super) value: f64,
    pub(super) moments: Moments,
}

/// What the values of a quantile's items are.
#[derive(Clone, Copy, Debug)]
pub(super) enum Resolution {
    /// Those of a sketch. The values of its spans may be up to this many times as large or as small.
    Rounded(f64),
    /// The upper edges of Tempo's buckets, between which its quantiles are interpolated.
    Buckets,
}

/// An estimated count or sum.
#[derive(Clone, Copy, Debug, Default)]
struct Total {
    value: f64,
    variance: f64,
}

/// What a series tells of the traces that its sample lacks. A single point may have too few traces for that.
#[derive(Clone, Copy, Debug)]
struct Missed {
    series: Total,
    /// What one trace of the usual weight would add to the series.
    usual_trace: f64,
    /// Whether the series has enough rare spans to show their weights. A usual trace then only widens its margins.
    is_rare: bool,
    intervals: usize,
}

/// What a point of a sum or mean may lack.
#[derive(Clone, Copy, Debug)]
struct Lacking {
    /// What one missed trace would add.
    trace_spans: f64,
    trace_sum: f64,
    /// What all missed large traces may add.
    unseen_spans: f64,
    unseen_sum: f64,
}

/// The spans of an interval up to some value.
#[derive(Clone, Copy, Debug, Default)]
struct Rank {
    /// That value.
    value: f64,
    spans: f64,
    moments: Moments,
}

impl Estimator {
    /// The margin of the count of each interval. Items of the same interval add up.
    pub(super) fn counts(self, items: &[Item]) -> Vec<Margin> {
        let points = self.points(items);
        let missed = self.missed(points.iter().map(Item::count), sender_weight(items));
        let unseen = self.allowance(items);

        let usual_span = (self.one_in - 1.0) * sender_weight(items);
        let margins = points.iter().map(|point| {
            let count = point.count();
            let trace = missed.trace(count);
            let low = (count.value - count.deviation()).max(count.value / self.one_in);

            // Traces of one span each, such as requests, have no tail.
            let first_span = trace.min(usual_span);
            let large_trace = first_span + TAIL_FACTOR * (trace - first_span);
            let high = count.value + reach(count.variance, large_trace) + unseen.spans;
            Margin::new(low, high, missed.support(count))
        });

        let mut margins: Vec<_> = margins.collect();
        doubt_lucky_peaks(&mut margins, &points);
        margins
    }

    /// The margin of the sum of each interval.
    pub(super) fn sums(self, items: &[Item]) -> Vec<Margin> {
        self.of_sums(items, |point, lacking| {
            let sum = point.sum();
            (sum.value, sum.deviation(), reach(sum.variance, lacking.trace_sum) + lacking.unseen_sum)
        })
    }

    /// The margin of the mean of each interval.
    pub(super) fn means(self, items: &[Item]) -> Vec<Margin> {
        let mut margins = self.of_sums(items, |point, lacking| {
            let mean = point.value / point.spans;
            let variance = residual_variance(point.moments, mean);

            // Missed traces may have values near 0, or a large sum.
            let inward = reach(variance, 0.0).hypot(reach(0.0, mean.abs() * lacking.trace_spans));
            let dilution = mean.abs() * lacking.unseen_spans / (point.spans + lacking.unseen_spans);
            let outward = reach(variance, lacking.trace_sum) + lacking.unseen_sum;
            (mean, inward / point.spans + dilution, outward / point.spans)
        });

        self.drop_biased(items, &mut margins);
        margins
    }

    /// Leaves out the points that lack a trace of the usual weight. Their values are those of failed and slow traces.
    fn drop_biased(self, items: &[Item], margins: &mut [Margin]) {
        if self.counts_rare_spans {
            return;
        }

        for (point, margin) in self.points(items).iter().zip(margins) {
            if (point.spans - point.moments.extrapolated).round() < self.one_in {
                margin.support = Support::None;
            }
        }
    }

    /// `reaches` gets a point and what it may lack. It returns the point's value, and how far the exact one may
    /// lie towards 0 and away from it.
    fn of_sums(self, items: &[Item], reaches: impl Fn(&Item, Lacking) -> (f64, f64, f64)) -> Vec<Margin> {
        let points = self.points(items);
        let missed_spans = self.missed(points.iter().map(Item::count), sender_weight(items));
        let mean = points.iter().map(|point| point.value.abs()).sum::<f64>() / missed_spans.series.value;
        let missed_sum = self.missed(points.iter().map(Item::sum), mean * sender_weight(items));
        let unseen = self.allowance(items);

        let margins = points.iter().map(|point| {
            let lacking = Lacking {
                trace_spans: missed_spans.trace(point.count()),
                trace_sum: TAIL_FACTOR * missed_sum.trace(point.sum()),
                unseen_spans: unseen.spans,
                unseen_sum: unseen.sum.unwrap_or(TAIL_FACTOR * mean * unseen.spans),
            };
            let support =
                missed_spans.support(point.count()).min(missed_sum.support(point.sum()).max(Support::Few));

            let (value, inward, outward) = reaches(point, lacking);
            if value < 0.0 {
                return Margin::new(value - outward, value + inward, support);
            }
            let low = if self.is_unsigned { (value - inward).max(0.0) } else { value - inward };
            Margin::new(low, value + outward, support)
        });
        margins.collect()
    }

    /// The margin of the minimum of each interval. Any span that the sample lacks may be smaller.
    pub(super) fn minima(self, items: &[Item]) -> Vec<Margin> {
        self.of_extremes(items, |value, support| Margin::new(f64::NEG_INFINITY, value, support))
    }

    /// The margin of the maximum of each interval.
    pub(super) fn maxima(self, items: &[Item]) -> Vec<Margin> {
        self.of_extremes(items, |value, support| Margin::new(value, f64::INFINITY, support))
    }

    fn of_extremes(self, items: &[Item], margin: fn(f64, Support) -> Margin) -> Vec<Margin> {
        let points = self.points(items).into_iter().zip(self.counts(items));
        points.map(|(point, of_count)| margin(point.value, of_count.support)).collect()
    }

    /// The margin of a quantile in each interval: the values whose rank may be the quantile's. The items are ordered
    /// by interval and value.
    pub(super) fn quantiles(self, items: &[Item], quantile: f64, resolution: Resolution) -> Vec<Margin> {
        let intervals = || items.chunk_by(|a, b| a.interval == b.interval);
        let sides: Vec<(Total, Total)> = intervals().map(|items| sides_of(items, quantile)).collect();
        let missed_below = self.missed(sides.iter().map(|(below, _)| *below), sender_weight(items));
        let missed_above = self.missed(sides.iter().map(|(_, above)| *above), sender_weight(items));
        let unseen = self.allowance(items);

        let rounding = match resolution {
            Resolution::Rounded(factor) => factor,
            Resolution::Buckets => 1.0,
        };

        let mut margins = self.counts(items);
        for (items, (below, above)) in intervals().zip(&sides) {
            // A missed trace moves the rank that is sought, too.
            let trace_below = (1.0 - quantile) * missed_below.trace(*below);
            let trace_above = quantile * missed_above.trace(*above);
            let bounds =
                |unseen| quantile_bounds(items, quantile, trace_below, trace_above, unseen, resolution);

            // Large traces may be in any series. They widen each margin, but take no point its support.
            let (sampled_low, sampled_high) = bounds(Allowance::default());
            let (low, high) = if unseen.spans > 0.0 { bounds(unseen) } else { (sampled_low, sampled_high) };

            let margin = &mut margins[items[0].interval as usize];
            let support =
                if sampled_low.is_some() && sampled_high.is_some() { margin.support } else { Support::Few };
            *margin =
                Margin::new(low.unwrap_or(0.0) / rounding, high.unwrap_or(f64::INFINITY) * rounding, support);
        }

        self.drop_biased(items, &mut margins);
        margins
    }

    /// One item for each interval.
    fn points(self, items: &[Item]) -> Vec<Item> {
        let mut points = vec![Item::default(); self.intervals];
        for item in items {
            let point = &mut points[item.interval as usize];
            point.spans += item.spans;
            point.value += item.value;
            point.moments += item.moments;
        }
        points
    }

    /// What large traces that the sample lacks may add to each point.
    fn allowance(self, items: &[Item]) -> Allowance {
        let series_variance = items.iter().map(|item| item.moments.count_variance).sum();
        self.unseen.allowance(series_variance, self.one_in, self.intervals)
    }

    /// `per_span` is what a stored span adds to these totals.
    fn missed(self, totals: impl Iterator<Item = Total>, per_span: f64) -> Missed {
        let mut series = Total::default();
        for total in totals {
            series.value += total.value.abs();
            series.variance += total.variance;
        }

        Missed {
            series,
            usual_trace: (self.one_in - 1.0).min(self.ordinary_spans) * per_span,
            is_rare: self.counts_rare_spans && series.value >= TRACES_MIN * per_span,
            intervals: self.intervals,
        }
    }
}

/// How many spans a stored one stands for by the sampling of its sender, on average.
pub(super) fn sender_weight(items: impl IntoIterator<Item = impl Borrow<Item>>) -> f64 {
    let mut spans = 0.0;
    let mut extrapolated = 0.0;
    for item in items {
        spans += item.borrow().spans;
        extrapolated += item.borrow().moments.extrapolated;
    }
    (spans / (spans - extrapolated).max(1.0)).max(1.0)
}

/// In a series that mostly has too few traces, the points with enough are those that got too many by chance. So such a
/// point must also lie clearly above the mean of the others, as a true burst or a busy hour does.
fn doubt_lucky_peaks(margins: &mut [Margin], points: &[Item]) {
    let with_support = |support: Support| margins.iter().filter(|margin| margin.support == support).count();
    let few = with_support(Support::Few);
    let enough = with_support(Support::Enough);
    if few <= enough {
        return;
    }

    let thin_points = points.iter().zip(&*margins).filter(|(_, margin)| margin.support == Support::Few);
    let mean = thin_points.map(|(point, _)| point.spans).sum::<f64>() / few as f64;
    for margin in margins.iter_mut().filter(|margin| margin.low <= LUCKY_PEAK_FACTOR * mean) {
        margin.support = margin.support.min(Support::Few);
    }
}

impl Item {
    const fn count(&self) -> Total {
        Total { value: self.spans, variance: self.moments.count_variance }
    }

    const fn sum(&self) -> Total {
        Total { value: self.value, variance: self.moments.value_variance }
    }
}

impl Total {
    /// How far below it the exact value may be.
    fn deviation(self) -> f64 {
        reach(self.variance, 0.0)
    }

    /// What one of its sampled traces adds to it, typically. Large ones count more, as they do for the variance.
    fn trace(self) -> f64 {
        if self.variance == 0.0 {
            return 0.0;
        }

        // Positive and negative values may cancel each other.
        (self.variance / self.value.abs()).min(self.variance.sqrt())
    }
}

impl Missed {
    /// What a trace that the sample lacks would add to a point.
    fn trace(self, point: Total) -> f64 {
        // Even if all sampled traces had a chance of 1, others may exist. One of them is shared by all points.
        let share = (point.value.abs() / self.series.value).max(1.0 / self.intervals as f64);
        self.sampled_trace(point).max(share * self.usual_trace)
    }

    /// What a sampled trace adds to a point, typically.
    fn sampled_trace(self, point: Total) -> f64 {
        point.trace().max(self.series.trace())
    }

    fn support(self, point: Total) -> Support {
        let missed_trace = self.trace(point);
        let typical_trace = if self.is_rare { self.sampled_trace(point) } else { missed_trace };

        if point.value == 0.0 && missed_trace > 0.0 {
            Support::None
        } else if point.value.abs() < TRACES_MIN * typical_trace {
            Support::Few
        } else {
            Support::Enough
        }
    }
}

impl Rank {
    fn with(mut self, item: &Item) -> Self {
        self.value = item.value;
        self.spans += item.spans;
        self.moments += item.moments;
        self
    }

    /// Its spans minus this share of `all`, which has the whole interval.
    fn excess(self, share: f64, all: Self) -> Total {
        let moments = Moments { count_variance: all.moments.count_variance, ..self.moments };
        Total { value: self.spans - share * all.spans, variance: residual_variance(moments, share) }
    }
}

/// How far above an estimate the exact value may be, if each missed trace would add `trace`. The variance of a larger
/// total is larger, too, so this solves `reach² = DEVIATIONS² (variance + reach trace)`.
fn reach(variance: f64, trace: f64) -> f64 {
    let half = DEVIATIONS * DEVIATIONS * trace / 2.0;
    half + (half * half + DEVIATIONS * DEVIATIONS * variance).sqrt()
}

/// The variance of a sum minus `ratio` times its count.
fn residual_variance(moments: Moments, ratio: f64) -> f64 {
    let Moments { count_variance, value_variance, covariance, .. } = moments;

    // Rounding may leave a little less than 0.
    (value_variance - 2.0 * ratio * covariance + ratio * ratio * count_variance).abs()
}

/// The spans of an interval up to its quantile, and those from it on.
fn sides_of(items: &[Item], quantile: f64) -> (Total, Total) {
    let all = items.iter().fold(Rank::default(), Rank::with);

    let mut before = Rank::default();
    let mut up_to = Rank::default();
    for item in items {
        before = up_to;
        up_to = up_to.with(item);
        if up_to.spans >= quantile * all.spans {
            break;
        }
    }

    let shortfall = before.excess(1.0, all);
    (up_to.excess(0.0, all), Total { value: -shortfall.value, ..shortfall })
}

/// The least and the greatest value that may be the quantile; none where it may lie beyond all sampled ones.
fn quantile_bounds(
    items: &[Item],
    quantile: f64,
    trace_below: f64,
    trace_above: f64,
    unseen: Allowance,
    resolution: Resolution,
) -> (Option<f64>, Option<f64>) {
    let all = items.iter().fold(Rank::default(), Rank::with);
    let greatest_excess = |rank: Rank| {
        let excess = rank.excess(quantile, all);
        excess.value + reach(excess.variance, trace_below) + (1.0 - quantile) * unseen.spans
    };
    let least_excess = |rank: Rank| {
        let excess = rank.excess(quantile, all);
        excess.value - reach(excess.variance, trace_above) - quantile * unseen.spans_above(rank.value)
    };

    (zero_of(items, resolution, greatest_excess), zero_of(items, resolution, least_excess))
}

/// The value at which a function of the rank first reaches 0; none if it begins there, or never gets there.
fn zero_of(items: &[Item], resolution: Resolution, function: impl Fn(Rank) -> f64) -> Option<f64> {
    let mut rank = Rank::default();
    let mut before = Some(function(rank)).filter(|result| *result < 0.0)?;
    let mut value_before = 0.0;

    for item in items {
        rank = rank.with(item);
        let result = function(rank);

        if result >= 0.0 {
            // As Tempo does: on a logarithmic scale, from the edge before or else from half the own one.
            let lower_edge_share = if value_before > 0.0 { value_before / item.value } else { 0.5 };
            return Some(match resolution {
                Resolution::Rounded(_) => item.value,
                Resolution::Buckets => item.value * lower_edge_share.powf(result / (result - before)),
            });
        }

        before = result;
        value_before = item.value;
    }
    None
}
