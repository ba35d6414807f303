//! What the calls of an hour were counted from, and which new spans make them stale.
//! Owns: when they are still valid. The compactor and queries apply the same rule.
//! Does not own: finding out whether a block has such spans (`active_times`, `open`).
//!
//! The rule is stated as [`InvalidationRange`] messages, because the query-frontend sends them to queriers. The hour
//! `hour` is stale if a span that it was not counted from ran during `[start, end)`. With `open_only`, only the spans
//! of the hour's [open traces](super::OpenTraces) matter.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::scan::TimeRange;
use vivace_model::time_units::HOUR;
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::InvalidationRange;

/// The other spans of every trace are looked for this far around an hour.
pub const SLACK: Duration = Duration::from_mins(30);
/// The other spans of traces that lack a parent, or that may continue, are looked for this far.
pub const FAR_SLACK: Duration = Duration::from_hours(24);
/// The position of the [open traces](super::OpenTraces) among the pages of an hour.
pub const OPEN_PAGE: usize = 2;
/// An hour has a page for each layer, and then [`OPEN_PAGE`].
pub(super) const PAGES_PER_HOUR: usize = OPEN_PAGE + 1;

/// An hour of a [`Day`](super::Day). It is either counted, or pending: then it has neither sources nor pages.
#[derive(Clone, Debug, Default)]
pub struct Hour {
    /// Hours since 1970.
    pub number: u64,
    /// The blocks that it was counted from: those with spans within [`SLACK`], or with other spans of its traces.
    pub sources: BTreeSet<BlockId>,
    /// Its page of each layer in the section, and [`OPEN_PAGE`]; empty if it lacks that page.
    pub pages: [Range<u64>; PAGES_PER_HOUR],
    /// How far the tenant's blocks reached in the log when the hour was counted.
    pub(super) counted_until: LogPosition,
    /// Whether the parent of a span was missing.
    pub(super) has_orphans: bool,
    /// The latest end of a client or producer span without children.
    pub(super) unanswered_until: UnixNanos,
    /// If the hour is pending: the time from which it should be counted.
    pub(super) count_at: Option<UnixNanos>,
    /// If it keeps only a sample of its open traces: the time from which it is counted once more, because the others
    /// may have continued unnoticed. It stays valid meanwhile.
    pub(super) recount_at: Option<UnixNanos>,
    /// How often it has become stale.
    pub(super) invalidations: u32,
}

/// A position in the log of a partition. Offsets start over in each incarnation, so that is compared first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogPosition {
    pub(super) incarnation: u32,
    pub(super) offset: u64,
}

impl LogPosition {
    /// The position behind the last record of a block.
    pub(super) const fn end_of(block: &BlockMeta) -> Self {
        Self { incarnation: block.incarnation, offset: block.offsets.end.0 }
    }
}

impl Hour {
    /// An hour without counts, which should be counted from `count_at` on.
    pub(super) fn pending(number: u64, count_at: UnixNanos) -> Self {
        Self { number, count_at: Some(count_at), ..Self::default() }
    }

    pub(super) const fn is_counted(&self) -> bool {
        self.count_at.is_none()
    }

    /// The time from its start to its end.
    #[must_use]
    pub fn time(&self) -> TimeRange {
        self.time_with_slack(Duration::ZERO)
    }

    pub(super) fn time_with_slack(&self, slack: Duration) -> TimeRange {
        time_of_hours(&(self.number..self.number.saturating_add(1)), slack)
    }

    /// The invalidation ranges for spans that arrive after the hour was counted.
    pub fn invalidation_ranges(&self) -> impl Iterator<Item = InvalidationRange> + use<> {
        [Some(self.range_of_all_traces()), self.range_of_open_traces()].into_iter().flatten()
    }

    /// The invalidation ranges that the spans of a live block must be checked against. Those that the block's metadata
    /// rule out are left out.
    pub(super) fn invalidation_ranges_in(
        &self,
        block: &BlockMeta,
    ) -> impl Iterator<Item = InvalidationRange> {
        let ranges = if self.was_counted_before(block) {
            [Some(self.range_of_all_traces()), self.range_of_open_traces()]
        } else {
            // A replay may add spans at old offsets, so the hour and its slack are checked in every block.
            [Some(self.range(self.time_with_slack(SLACK))), None]
        };

        ranges.into_iter().flatten().filter(move |range| {
            self.is_counted() && block.overlaps(&time_of_range(range)) && !self.sources.contains(&block.id)
        })
    }

    /// Whether a block may have spans of the hour's open traces that arrived after it was counted.
    pub(super) fn may_continue_in(&self, block: &BlockMeta) -> bool {
        self.was_counted_before(block) && block.overlaps(&self.time_with_slack(FAR_SLACK))
    }

    /// Whether the block has records that were in no block when the hour was counted.
    fn was_counted_before(&self, block: &BlockMeta) -> bool {
        self.counted_until < LogPosition::end_of(block)
    }

    /// The range in which any new span makes the hour stale.
    fn range_of_all_traces(&self) -> InvalidationRange {
        let near = self.time_with_slack(SLACK);
        let far = self.time_with_slack(FAR_SLACK);

        // A missing parent may have run long before its child.
        let start = if self.has_orphans { far.start } else { near.start };
        // The other side of a call may start as long as the call lasts.
        let end = self.unanswered_until.clamp(near.end, far.end);
        self.range(start..end)
    }

    /// The range in which a new span of an open trace makes the hour stale; none if it has no open traces.
    fn range_of_open_traces(&self) -> Option<InvalidationRange> {
        if self.pages[OPEN_PAGE].is_empty() {
            return None;
        }
        Some(InvalidationRange { open_only: true, ..self.range(self.time_with_slack(FAR_SLACK)) })
    }

    const fn range(&self, time: TimeRange) -> InvalidationRange {
        InvalidationRange { hour: self.number, start: time.start.0, end: time.end.0, open_only: false }
    }
}

/// The time of these hours since 1970, with a slack at both ends.
pub(super) fn time_of_hours(hours: &Range<u64>, slack: Duration) -> TimeRange {
    let start = UnixNanos(hours.start.saturating_mul(HOUR));
    let end = UnixNanos(hours.end.saturating_mul(HOUR));
    start.before(slack)..end.after(slack)
}

pub(super) const fn time_of_range(range: &InvalidationRange) -> TimeRange {
    UnixNanos(range.start)..UnixNanos(range.end)
}
