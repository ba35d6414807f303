//! A shift: a time in which a series was at another level. Does not own: finding shifts, or the words for them.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::MINUTE;

use crate::changes::series::Frame;

/// The baseline of a shift is as long as the shift, but at least so long if there is that much data.
pub(crate) const BASELINE_NANOS_MIN: u64 = 10 * MINUTE;
/// A shift that goes on for longer than this after another one has ended does not belong to that.
const OUTLASTING_MAX: u64 = 2 * MINUTE;

/// A time in which a series was at another level.
#[derive(Clone, Debug)]
pub(crate) struct Shift {
    pub(crate) kind: ChangeKind,
    pub(crate) time: Range<u64>,
    pub(crate) is_over: bool,
    /// Its time without the step in which it began. An explanation compares this with the baseline.
    pub(crate) window: Range<u64>,
    /// A usual time before it.
    pub(crate) baseline: Range<u64>,
    /// The usual level: the mean nanoseconds, the share of errors, or the spans per second.
    pub(crate) before: f64,
    /// The level during the shift.
    pub(crate) after: f64,
    /// The additional nanoseconds, errors or spans of each second.
    pub(crate) excess: f64,
    /// Of a queue, which has no series: the median nanoseconds that messages waited at some times.
    pub(crate) waits: BTreeMap<u64, u64>,
}

impl Shift {
    /// A shift in these steps, still without numbers. `usual` are the steps before it.
    pub(crate) fn new(kind: ChangeKind, steps: &Range<usize>, usual: &Range<usize>, frame: &Frame) -> Self {
        let axis = frame.axis;

        // It may have begun late in the step before.
        let baseline_end = axis.time(if usual.len() > 1 { usual.end - 1 } else { usual.end });
        let baseline_nanos = axis.nanos(steps).max(BASELINE_NANOS_MIN);
        let baseline_start = baseline_end.saturating_sub(baseline_nanos).max(axis.time(usual.start));

        Self {
            kind,
            time: axis.times(steps),
            is_over: steps.end < axis.len(),
            window: axis.times(&without_onset(steps)),
            baseline: baseline_start..baseline_end,
            before: 0.0,
            after: 0.0,
            excess: 0.0,
            waits: BTreeMap::new(),
        }
    }

    /// Whether at least half of its time lies in that of the other, and it does not outlast it.
    pub(crate) fn is_during(&self, other: &Self) -> bool {
        let shared_start = self.time.start.max(other.time.start);
        let shared_end = self.time.end.min(other.time.end);
        let shares_half = shared_end.saturating_sub(shared_start) >= (self.time.end - self.time.start) / 2;

        let outlasts = !self.is_over && self.time.end.saturating_sub(other.time.end) > OUTLASTING_MAX;
        shares_half && !outlasts
    }
}

/// The first step of a shift has both levels, so it is left out if at least two others remain.
pub(super) fn without_onset(steps: &Range<usize>) -> Range<usize> {
    if steps.len() > 2 { steps.start + 1..steps.end } else { steps.clone() }
}

pub(crate) const fn is_traffic(kind: ChangeKind) -> bool {
    matches!(kind, ChangeKind::LessTraffic | ChangeKind::MoreTraffic)
}
