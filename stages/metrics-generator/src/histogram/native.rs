//! Histograms with exponential buckets, as Prometheus has them.
//! Owns: which bucket counts a duration, and when buckets become wider or narrow again.
//! Guarantee: equal durations give equal buckets on every machine.

use std::collections::BTreeMap;
use std::f64::consts::SQRT_2;
use std::iter::successors;
use std::sync::LazyLock;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{GeneratorSettings, UnixNanos};

use crate::tick::{Birth, Tick};
use crate::weight::{Total, TotalTime, Weight};

/// The widest buckets and the narrowest ones that Prometheus has: `2^-schema` is the power of two from one to the next.
const SCHEMA_MIN: i32 = -4;
const SCHEMA_MAX: i32 = 8;
/// Powers of `2^(1/256)` in `[0.5, 1)`. They are products of square roots, which are the same on all machines.
static BOUNDS: LazyLock<Vec<f64>> = LazyLock::new(|| {
    let roots: Vec<f64> =
        successors(Some(SQRT_2), |root| Some(root.sqrt())).take(SCHEMA_MAX as usize).collect();
    let bound = |index: usize| {
        let factors = roots.iter().enumerate().filter(|(place, _)| index & (128 >> place) != 0);
        factors.fold(0.5, |bound, (_, root)| bound * root)
    };
    (0..1 << SCHEMA_MAX).map(bound).collect()
});

/// Which buckets a tenant's native histograms have.
#[derive(Clone, Debug)]
pub(crate) struct NativeLayout {
    schema: i32,
    buckets_max: usize,
    reset_after: Duration,
}

impl NativeLayout {
    pub(crate) fn new(settings: &GeneratorSettings) -> Self {
        // Each schema has the square root of the factor of the one before.
        let (mut schema, mut factor) = (SCHEMA_MIN, f64::from(1 << 16));
        while factor > settings.native_histogram_bucket_factor && schema < SCHEMA_MAX {
            (schema, factor) = (schema + 1, factor.sqrt());
        }
        let buckets_max = match settings.native_histogram_max_bucket_number {
            0 => usize::MAX,
            buckets => buckets as usize,
        };
        Self { schema, buckets_max, reset_after: settings.native_histogram_min_reset_duration }
    }
}

impl Default for NativeLayout {
    fn default() -> Self {
        Self::new(&GeneratorSettings::default())
    }
}

/// A native histogram. The bucket `i` has values in `(2^((i-1)/2^schema), 2^(i/2^schema)]` seconds.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NativeHistogram {
    birth: Birth,
    schema: i32,
    /// Spans that took no time at all.
    zero: Total,
    buckets: BTreeMap<i32, Total>,
    count: Total,
    sum: TotalTime,
    /// The newest tick.
    #[serde(default)]
    at: UnixNanos,
    /// Whether all observations were written.
    #[serde(default)]
    is_written: bool,
}

impl Default for NativeHistogram {
    fn default() -> Self {
        Self {
            birth: Birth::default(),
            schema: SCHEMA_MAX,
            zero: Total::default(),
            buckets: BTreeMap::new(),
            count: Total::default(),
            sum: TotalTime::default(),
            at: UnixNanos::default(),
            is_written: false,
        }
    }
}

impl NativeHistogram {
    pub(super) fn observe(&mut self, layout: &NativeLayout, nanos: u64, weight: Weight) {
        if self.is_to_begin_again(layout) {
            *self = Self::default();
        }
        self.is_written = false;
        self.count.add(weight);
        self.sum.add(nanos, weight);
        if nanos == 0 {
            self.zero.add(weight);
        } else {
            // Rounds up, also below zero.
            let bucket = -(-narrowest_bucket(nanos) >> (SCHEMA_MAX - self.schema));
            self.buckets.entry(bucket).or_default().add(weight);
        }
        while self.schema > layout.schema
            || (self.buckets.len() > layout.buckets_max && self.schema > SCHEMA_MIN)
        {
            self.widen();
        }
    }

    /// Whether buckets have become wider than they should be, long ago. Nothing is lost: all was written.
    fn is_to_begin_again(&self, layout: &NativeLayout) -> bool {
        self.is_written
            && self.schema < layout.schema
            && !layout.reset_after.is_zero()
            && self.at.since(self.birth.started()) >= layout.reset_after
    }

    /// Halves the resolution by merging each pair of buckets.
    fn widen(&mut self) {
        self.schema -= 1;
        let mut wider = BTreeMap::<i32, Total>::new();
        for (bucket, total) in &self.buckets {
            wider.entry((bucket + 1) >> 1).or_default().add_total(*total);
        }
        self.buckets = wider;
    }

    /// To be called at each tick, after the last span.
    pub(super) fn advance(&mut self, tick: Tick) {
        self.birth.advance(tick);
        self.at = tick.at;
    }

    /// The samples of the tick were written.
    pub(super) const fn written(&mut self) {
        self.birth.written();
        self.is_written = true;
    }

    pub(crate) const fn birth(&self) -> Birth {
        self.birth
    }

    pub(crate) const fn schema(&self) -> i32 {
        self.schema
    }

    /// Up to here a value counts as zero: what Prometheus' clients use.
    pub(crate) const fn zero_threshold(&self) -> f64 {
        2.938_735_877_055_719e-39
    }

    pub(crate) const fn zero_count(&self) -> Total {
        self.zero
    }

    pub(crate) const fn count(&self) -> Total {
        self.count
    }

    /// Seconds.
    pub(crate) fn sum(&self) -> f64 {
        self.sum.as_secs_f64()
    }

    /// Number and count of each bucket that has any, ascending.
    pub(crate) fn buckets(&self) -> impl ExactSizeIterator<Item = (i32, Total)> {
        self.buckets.iter().map(|(bucket, total)| (*bucket, *total))
    }
}

/// The bucket of a duration above zero, among the narrowest. Takes the number apart rather than its logarithm, which
/// differs between machines.
fn narrowest_bucket(nanos: u64) -> i32 {
    const MANTISSA_BITS: u32 = 52;
    const HALF: u64 = 1022;
    let bits = (nanos as f64 / 1e9).to_bits();
    let exponent = (bits >> MANTISSA_BITS) as i32 - HALF as i32;
    let mantissa = f64::from_bits(bits & ((1 << MANTISSA_BITS) - 1) | HALF << MANTISSA_BITS);
    let bucket = BOUNDS.partition_point(|bound| *bound < mantissa) as i32;
    bucket + ((exponent - 1) << SCHEMA_MAX)
}

#[cfg(test)]
mod tests {
    use vivace_model::time_units::SECOND;

    use super::*;

    fn layout(factor: f64, buckets_max: u32) -> NativeLayout {
        NativeLayout::new(&GeneratorSettings {
            native_histogram_bucket_factor: factor,
            native_histogram_max_bucket_number: buckets_max,
            ..GeneratorSettings::default()
        })
    }

    #[test]
    fn buckets_are_powers_of_two() {
        let second = [SECOND / 4, SECOND / 2, SECOND, 2 * SECOND, 4 * SECOND].map(narrowest_bucket);
        assert_eq!(second, [-512, -256, 0, 256, 512]);
        for nanos in (0..600).map(|power| 1.07_f64.powi(power) as u64 + 1) {
            let exact = (nanos as f64 / 1e9).log2() * 256.0;
            if (exact - exact.round()).abs() > 1e-9 {
                assert_eq!(narrowest_bucket(nanos), exact.ceil() as i32, "{nanos}");
            }
        }
    }

    #[test]
    fn the_factor_says_how_wide_buckets_are() {
        let schemas = [1.001, 1.0028, 1.1, 1.5, 2.0, 4.0, 1e9].map(|factor| layout(factor, 0).schema);
        assert_eq!(schemas, [8, 8, 3, 1, 0, -1, -4]);
        let mut histogram = NativeHistogram::default();
        for nanos in [SECOND, SECOND + 90_000_000, SECOND + 91_000_000] {
            histogram.observe(&layout(1.1, 100), nanos, Weight::ONE);
        }
        assert_eq!(histogram.buckets().map(|(bucket, _)| bucket).collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn with_too_many_buckets_they_become_wider_until_the_histogram_begins_again() {
        let durations: Vec<u64> =
            (0..60).map(|power| 1_u64 << power).chain((1..200).map(|n| n * n * 1_000)).collect();
        let (layout, mut histogram) = (layout(1.1, 100), NativeHistogram::default());
        histogram.observe(&layout, 0, Weight::ONE);
        for nanos in &durations {
            histogram.observe(&layout, *nanos, Weight::ONE);
        }
        assert!(histogram.buckets().len() <= 100 && histogram.schema() < 3, "{histogram:?}");
        let mut expected = BTreeMap::<i32, Total>::new();
        for nanos in &durations {
            let width = f64::from(1 << (SCHEMA_MAX - histogram.schema()));
            let bucket = (f64::from(narrowest_bucket(*nanos)) / width).ceil() as i32;
            expected.entry(bucket).or_default().add(Weight::ONE);
        }
        assert_eq!(histogram.buckets().collect::<Vec<_>>(), expected.into_iter().collect::<Vec<_>>());
        assert_eq!(histogram.zero_count().as_whole(), Some(1));

        let all = durations.len() as u64 + 1;
        for (minute, is_written, counted) in [(1, true, all + 1), (20, false, all + 2), (21, true, 1)] {
            let tick = Tick { at: UnixNanos::from_secs(60 * minute), interval: Duration::from_secs(15) };
            histogram.advance(tick);
            if is_written {
                histogram.written();
            }
            histogram.observe(&layout, SECOND, Weight::ONE);
            assert_eq!(histogram.count().as_whole(), Some(counted), "after {minute} minutes");
        }
        assert_eq!(histogram.schema(), 3);
    }
}
