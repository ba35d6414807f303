//! Histograms of durations: classic ones with fixed buckets, and native ones with exponential buckets (`native`).
//! Integers only, so that equal spans give equal samples in any order.
//! Owns: which bucket counts a span. Does not own: how buckets are written (`registry`, `remote_write`).

mod native;

use serde::{Deserialize, Serialize};
use vivace_model::{GeneratorSettings, HistogramKind, TraceId, UnixNanos};
use xxhash_rust::xxh3::xxh3_64;

use crate::tick::{Birth, Tick};
use crate::weight::{Total, TotalTime, Weight};

pub(crate) use self::native::NativeHistogram;
use self::native::NativeLayout;

/// Which histograms are made, and their buckets.
#[derive(Clone, Debug, Default)]
pub(crate) struct HistogramLayout {
    /// Bounds of classic histograms, ascending and without `+Inf`; `None` if these are off.
    classic: Option<Vec<Bound>>,
    /// Tells layouts with other bounds apart.
    bounds_hash: u64,
    native: Option<NativeLayout>,
}

/// The upper bound of a classic bucket, inclusive.
#[derive(Clone, Debug)]
struct Bound {
    nanos: u64,
    /// In seconds, as the label `le` has it.
    label: String,
}

impl HistogramLayout {
    /// The kinds of histograms that a tenant's settings ask for, with these bounds.
    pub(crate) fn of(settings: &GeneratorSettings, bounds: &[f64]) -> Self {
        let layout = Self::new(settings.generate_native_histograms, bounds);
        Self { native: layout.native.map(|_| NativeLayout::new(settings)), ..layout }
    }

    /// Bounds are in seconds; those that are no positive numbers are left out.
    pub(crate) fn new(kind: HistogramKind, bounds: &[f64]) -> Self {
        let mut bounds: Vec<Bound> = bounds
            .iter()
            .filter(|bound| bound.is_finite() && **bound > 0.0)
            .map(|bound| Bound { nanos: (bound * 1e9).round() as u64, label: bound.to_string() })
            .collect();
        bounds.sort_by_key(|bound| bound.nanos);
        bounds.dedup_by_key(|bound| bound.nanos);
        let bytes: Vec<u8> = bounds.iter().flat_map(|bound| bound.nanos.to_le_bytes()).collect();
        Self {
            classic: (kind != HistogramKind::Native).then_some(bounds),
            bounds_hash: xxh3_64(&bytes),
            native: (kind != HistogramKind::Classic).then(NativeLayout::default),
        }
    }

    /// How many series a histogram has.
    pub(crate) fn series(&self) -> u32 {
        // Beside the bounds: the last bucket, sum and count.
        let classic = self.classic.as_ref().map_or(0, |bounds| bounds.len() as u32 + 3);
        classic + u32::from(self.native.is_some())
    }
}

/// The durations of spans, in all forms that the layout asks for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Histogram {
    classic: Option<ClassicHistogram>,
    native: Option<Box<NativeHistogram>>,
    slowest: Option<SlowSpan>,
}

/// The slowest span since the last tick, which becomes the exemplar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SlowSpan {
    trace_id: [u8; 16],
    pub(crate) nanos: u64,
    pub(crate) end: UnixNanos,
}

impl SlowSpan {
    pub(crate) const fn trace_id(&self) -> TraceId {
        TraceId::from_bytes(self.trace_id)
    }
}

impl Histogram {
    /// Counts a duration, and keeps the slowest as the exemplar.
    pub(crate) fn observe(
        &mut self,
        layout: &HistogramLayout,
        nanos: u64,
        weight: Weight,
        trace_id: TraceId,
        end: UnixNanos,
    ) {
        self.add(layout, nanos, weight);
        if self.slowest.is_none_or(|slowest| slowest.nanos < nanos) {
            self.slowest = Some(SlowSpan { trace_id: *trace_id.as_bytes(), nanos, end });
        }
    }

    /// Counts a duration. Series that the layout no longer has end, and new ones start.
    pub(crate) fn add(&mut self, layout: &HistogramLayout, nanos: u64, weight: Weight) {
        if let Some(bounds) = &layout.classic {
            if self.classic(layout).is_none() {
                self.classic = Some(ClassicHistogram::new(bounds.len() + 1, layout.bounds_hash));
            }
            if let Some(classic) = &mut self.classic {
                classic.buckets[bounds.partition_point(|bound| bound.nanos < nanos)].add(weight);
                classic.sum.add(nanos, weight);
            }
        }
        if let Some(layout) = &layout.native {
            self.native.get_or_insert_default().observe(layout, nanos, weight);
        }
    }

    /// To be called at each tick, after the last span.
    pub(crate) fn advance(&mut self, tick: Tick) {
        if let Some(classic) = &mut self.classic {
            classic.birth.advance(tick);
        }
        if let Some(native) = &mut self.native {
            native.advance(tick);
        }
    }

    /// The samples of the tick were written.
    pub(crate) fn written(&mut self) {
        self.slowest = None;
        if let Some(classic) = &mut self.classic {
            classic.birth.written();
        }
        if let Some(native) = &mut self.native {
            native.written();
        }
    }

    /// The classic histogram, unless it has other buckets than the layout: it restarts with the next span.
    pub(crate) fn classic(&self, layout: &HistogramLayout) -> Option<&ClassicHistogram> {
        self.classic
            .as_ref()
            .filter(|classic| classic.bounds_hash == layout.bounds_hash && layout.classic.is_some())
    }

    /// The native histogram, if the layout has one.
    pub(crate) fn native(&self, layout: &HistogramLayout) -> Option<&NativeHistogram> {
        self.native.as_deref().filter(|_| layout.native.is_some())
    }

    pub(crate) const fn slowest(&self) -> Option<SlowSpan> {
        self.slowest
    }
}

/// A histogram with the buckets of a layout.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ClassicHistogram {
    bounds_hash: u64,
    birth: Birth,
    /// Not cumulative; the last is for what exceeds all bounds.
    buckets: Vec<Total>,
    sum: TotalTime,
}

impl ClassicHistogram {
    fn new(buckets: usize, bounds_hash: u64) -> Self {
        let buckets = vec![Total::default(); buckets];
        Self { bounds_hash, birth: Birth::default(), buckets, sum: TotalTime::default() }
    }

    pub(crate) const fn birth(&self) -> Birth {
        self.birth
    }

    /// Seconds.
    pub(crate) fn sum(&self) -> f64 {
        self.sum.as_secs_f64()
    }

    /// The label `le` of each bucket, how many durations are not above it, and whether this one is in it, but in none
    /// before. The last has the count of all.
    pub(crate) fn buckets<'a>(
        &'a self,
        layout: &'a HistogramLayout,
        nanos: u64,
    ) -> impl Iterator<Item = (&'a str, f64, bool)> {
        let bounds = layout.classic.as_deref().unwrap_or_default();
        let own = bounds.partition_point(|bound| bound.nanos < nanos);
        let labels = bounds.iter().map(|bound| bound.label.as_str()).chain(["+Inf"]);
        let mut sum = Total::default();
        labels.zip(&self.buckets).enumerate().map(move |(index, (label, total))| {
            sum.add_total(*total);
            (label, sum.as_f64(), index == own)
        })
    }
}

#[cfg(test)]
mod tests;
