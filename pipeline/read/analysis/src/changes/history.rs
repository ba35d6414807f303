//! The time that is searched for changes. It does not depend on the range that a user looks at, but only on its end, so
//! all ranges show the same incidents.
//!
//! ```text
//! ten days by two hours │ the last day by five minutes │ the last hour or two by the minute │ the end of the range
//! ```
//!
//! The tiers meet at whole hours, so counts and cached results answer while the end moves on.

use std::ops::Range;

use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_query::QueryError;
use vivace_traceql::ast::{Attribute, Intrinsic, Pipeline};

use super::series::{self, Frame};
use super::shifts::NORM_AFTER_MAX;
use crate::Scope;
use crate::roles::is_request;
use crate::scope::StoredSpans;
use crate::timeline::Axis;

/// The oldest incident that is still listed has a baseline of two days.
const REACH: u64 = NORM_AFTER_MAX + 3 * DAY;
/// The minutes reach at least so far back, and the steps of five minutes so far: beyond the same time of yesterday.
const MINUTES_REACH: u64 = HOUR;
const FIVE_MINUTES_REACH: u64 = DAY + HOUR;
const OLDEST_STEP_MIN: u64 = 2 * HOUR;

/// Data that fills fewer steps is searched in steps of this length.
const YOUNG_DATA_STEPS: usize = 30;
const YOUNG_DATA_STEP: u64 = 15 * SECOND;
/// Operations are counted by the minute, so those steps take a scan. With more spans than this, minutes have to do.
const YOUNG_DATA_SPANS_MAX: u64 = 1_000_000;

/// Maximum number of spans of a history that is scanned whole, where counts cannot answer.
const SCANNED_SPANS_MAX: u64 = 20_000_000;

/// What an answer says if its history is shorter than usual.
pub(super) const EARLIER_NOT_READ: &str =
    "incidents that began or ended well before the range may be missing";

/// The tiers of a history, the oldest first.
pub(super) struct History {
    /// The scope of all tiers.
    pub(super) scope: Scope,
    pub(super) tiers: Vec<Axis>,
    blocks: StoredSpans,
}

impl History {
    /// As much history as the caller can get without long scans, and without asking a remote source for days.
    pub(super) async fn of(scope: &Scope) -> Result<Self, QueryError> {
        let now = scope.now();
        let end = if scope.range.start < now { scope.range.end.min(now) } else { scope.range.end };
        let range_start = scope.range.start.0;

        let shortly_before = UnixNanos(series::axis(scope, 0, false).time(0));
        if scope.engine.asks_remote(&scope.caller, shortly_before) {
            return Ok(Self::during(scope, shortly_before.0..end.0));
        }

        let start = end.0.saturating_sub(REACH).min(range_start.saturating_sub(DAY));
        let start = start.max(range_start.saturating_sub(scope.nanos_max()));
        let whole = Self::during(&scope.without_remote(), start..end.0);
        if whole.blocks.count <= SCANNED_SPANS_MAX || whole.has_rollups().await? {
            return Ok(whole);
        }

        scope.note_omission(EARLIER_NOT_READ, "rollups cannot answer for this caller".to_owned());
        Ok(Self::during(scope, shortly_before.0..end.0))
    }

    /// Only the last tier of the time up to now.
    pub(super) fn of_last_minutes(scope: &Scope) -> Self {
        let end = scope.now().0;
        Self::during(&scope.without_remote(), end.saturating_sub(MINUTES_REACH) / HOUR * HOUR..end)
    }

    fn during(scope: &Scope, time: Range<u64>) -> Self {
        Self { tiers: tiers(&time), scope: scope.clone(), blocks: scope.stored_spans(&time) }
    }

    /// The time since the first data in shorter steps, if the data is young.
    pub(super) fn of_young_data(&self, frame: &Frame) -> Option<Self> {
        let first_step = frame.active.start;
        let is_young = first_step > 0
            && self.blocks.count <= YOUNG_DATA_SPANS_MAX
            && frame.steps.length(first_step) == MINUTE
            && frame.steps.len() - first_step < YOUNG_DATA_STEPS;

        let axis = Axis::with_step(frame.steps.time(first_step)..frame.steps.end(), YOUNG_DATA_STEP);
        is_young.then(|| Self { scope: self.scope.clone(), tiers: vec![axis], blocks: self.blocks })
    }

    /// About when its data begins. What no block has yet is taken to be of the last hour.
    pub(super) fn first_data(&self) -> u64 {
        let recent = self.time().end.0.saturating_sub(HOUR);
        self.blocks.start.min(recent)
    }

    pub(super) fn time(&self) -> Range<UnixNanos> {
        let ends = self.tiers.first().zip(self.tiers.last());
        ends.map(|(first, last)| UnixNanos(first.time(0))..UnixNanos(last.time(last.len())))
            .unwrap_or_default()
    }

    async fn has_rollups(&self) -> Result<bool, QueryError> {
        let end = self.scope.range.end.0 / HOUR * HOUR;
        let mut aggregate = self.scope.aggregate_of(Axis::with_step(end.saturating_sub(DAY)..end, HOUR));
        let requests = Pipeline::filter([is_request()]);
        aggregate.count(requests, &[Attribute::service(), Intrinsic::Operation.into()]);
        self.scope.engine.suits_rollups(&self.scope.caller, aggregate).await
    }
}

/// The tiers of a time, the oldest first.
pub(super) fn tiers(time: &Range<u64>) -> Vec<Axis> {
    let oldest_step = Axis::new(&(UnixNanos(time.start)..UnixNanos(time.end)), OLDEST_STEP_MIN).step;
    let border = |reach: u64, unit: u64| time.end.saturating_sub(reach) / unit * unit;
    let minutes_start = border(MINUTES_REACH, HOUR);
    let five_minutes_start = border(FIVE_MINUTES_REACH, oldest_step);

    let all = [
        (0..five_minutes_start, oldest_step),
        (five_minutes_start..minutes_start, 5 * MINUTE),
        (minutes_start..time.end, MINUTE),
    ];
    let needed = all.into_iter().filter(|(tier, _)| tier.end > time.start.max(tier.start));
    needed.map(|(tier, step)| Axis::with_step(tier.start.max(time.start)..tier.end, step)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::changes::steps::Steps;

    #[test]
    fn tiers_adjoin_and_stay_in_place_within_an_hour() {
        let steps_at = |end: u64| Steps::of(&tiers(&(end - REACH..end)));
        let noon = 1000 * DAY + 12 * HOUR;

        for end in [noon + 1, noon + 59 * MINUTE] {
            let steps = steps_at(end);
            let length_at = |time: u64| steps.length(steps.step_of(time));
            assert_eq!(steps.end(), end);
            assert_eq!([noon - HOUR, noon - HOUR - 1].map(length_at), [MINUTE, 5 * MINUTE]);
            assert_eq!([noon - 26 * HOUR, noon - 26 * HOUR - 1].map(length_at), [5 * MINUTE, 2 * HOUR]);
        }
    }
}
