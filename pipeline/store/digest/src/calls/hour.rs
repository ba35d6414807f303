//! What the calls of an hour were counted from, and which new spans make them stale.
//! Owns: when they are still valid. The compactor and queries apply the same rule.
//! Does not own: finding out whether a block has such spans (`start_times`, `open`).
//!
//! The rule is stated as [`InvalidationRange`] messages, because the query-frontend sends them to queriers. The hour
//! `hour` is stale if a span that it was not counted from started during `[start, end)`. With `open_only`, only the
//! spans of the hour's [open traces](super::OpenTraces) matter.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::scan::{TimeRange, widened};
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::InvalidationRange;
use vivace_traceql::joins::{CLOSE_SLACK, PARENT_REACH};

/// The other spans of every trace are looked for this far around an hour.
pub const SLACK: Duration = Duration::from_mins(30);
/// The other spans of traces that lack a parent, or that are long, are looked for this far.
pub const FAR_SLACK: Duration = PARENT_REACH;
/// A new span that starts this near may be closely joined with a span of a period. Half of it is for the join, and
/// half for spans that outlast the period. The trace of a span that lasts longer still is open.
pub(super) const MARGIN: Duration = CLOSE_SLACK.saturating_mul(2);

/// The pages of an hour, in the order of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Page {
    /// A rollup of spans by their service, that of their parent, and what they call.
    Services,
    /// The same by [`Period`](super::Period), for an hour that the query cuts, or that is stale in part.
    Periods,
    /// As [`Self::Services`], and by the name of the span.
    Operations,
    /// The origins of errors.
    Errors,
    /// Bounds of the durations of traces.
    Durations,
    /// The [open traces](super::OpenTraces).
    Open,
}

impl Page {
    /// The page that answers in its place if some periods have to be left out.
    #[must_use]
    pub const fn by_period(self) -> Option<Self> {
        match self {
            Self::Services | Self::Periods => Some(Self::Periods),
            Self::Errors | Self::Durations => Some(self),
            Self::Operations | Self::Open => None,
        }
    }
}

pub(super) const PAGES_PER_HOUR: usize = Page::Open as usize + 1;

/// An hour of a [`Day`](super::Day). It is either counted, or pending: then it has neither sources nor pages.
#[derive(Clone, Debug, Default)]
pub struct Hour {
    /// Hours since 1970.
    pub number: u64,
    /// How many of its first minutes are counted. The current hour has fewer than 60.
    pub(super) minutes: u32,
    /// The blocks that it was counted from: those with spans within [`MARGIN`], or with other spans of its traces.
    pub sources: BTreeSet<BlockId>,
    /// The bytes of each [`Page`] in the section; empty if it lacks that page.
    pub(super) pages: [Range<u64>; PAGES_PER_HOUR],
    /// How far the tenant's blocks reached in the log when the hour was counted.
    pub(super) counted_until: LogPosition,
    /// If the hour is pending: the time from which it should be counted.
    pub(super) count_at: Option<UnixNanos>,
    /// If it may lack far parents: the time from which it is counted once more. It stays valid meanwhile. Either they
    /// were not looked for, or spans have arrived while it kept only a sample of its open traces.
    pub(super) recount_at: Option<UnixNanos>,
    /// Whether one of its traces was too large to be assembled, so that each fragment was counted by itself.
    pub has_oversized_trace: bool,
    /// Whether too many traces reach beyond their periods to list them. Then a new span near it may change any period.
    pub(super) is_stale_as_whole: bool,
    /// How often it has become stale, or its count has failed.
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

    /// Whether some of its spans may have a parent within [`FAR_SLACK`] that it does not know of.
    #[must_use]
    pub const fn may_lack_parents(&self) -> bool {
        self.recount_at.is_some()
    }

    /// Whether a scan may join more of its spans.
    #[must_use]
    pub const fn is_partial(&self) -> bool {
        self.may_lack_parents() || self.has_oversized_trace
    }

    /// Notes that it may lack far parents. It is counted again when all of them are in blocks, and not within a day.
    pub(super) fn plan_recount(&mut self, now: UnixNanos) {
        let end = time_of_hours(&(self.number..self.number + 1)).end;
        self.recount_at.get_or_insert(now.max(end.after(SLACK)).after(FAR_SLACK));
    }

    /// The time that is counted.
    #[must_use]
    pub fn time(&self) -> TimeRange {
        let start = self.number.saturating_mul(HOUR);
        UnixNanos(start)..UnixNanos(start.saturating_add(u64::from(self.minutes) * MINUTE))
    }

    /// The bytes of a page in the section; none if it lacks that page.
    #[must_use]
    pub fn page(&self, page: Page) -> Option<Range<u64>> {
        Some(self.pages[page as usize].clone()).filter(|bytes| !bytes.is_empty())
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
        // A replay may add spans at old offsets, so the hour itself is checked in every block.
        let of_open_traces = self.range_of_open_traces().filter(|_| self.was_counted_before(block));
        let ranges = [Some(self.range_of_all_traces()), of_open_traces];

        ranges.into_iter().flatten().filter(move |range| {
            self.is_counted() && block.overlaps(&time_of_range(range)) && !self.sources.contains(&block.id)
        })
    }

    /// Whether the block has records that were in no block when the hour was counted.
    fn was_counted_before(&self, block: &BlockMeta) -> bool {
        self.counted_until < LogPosition::end_of(block)
    }

    /// The range in which any new span makes the hour stale.
    fn range_of_all_traces(&self) -> InvalidationRange {
        self.range(widened(&self.time(), MARGIN))
    }

    /// The range in which a new span of an open trace makes the hour stale; none if it has no open traces.
    fn range_of_open_traces(&self) -> Option<InvalidationRange> {
        self.page(Page::Open)?;
        Some(InvalidationRange { open_only: true, ..self.range(widened(&self.time(), FAR_SLACK)) })
    }

    const fn range(&self, time: TimeRange) -> InvalidationRange {
        InvalidationRange {
            hour: self.number,
            start: time.start.0,
            end: time.end.0,
            open_only: false,
            whole_hour: self.is_stale_as_whole,
        }
    }
}

/// The time of these hours since 1970.
pub(super) const fn time_of_hours(hours: &Range<u64>) -> TimeRange {
    UnixNanos(hours.start.saturating_mul(HOUR))..UnixNanos(hours.end.saturating_mul(HOUR))
}

pub(super) const fn time_of_range(range: &InvalidationRange) -> TimeRange {
    UnixNanos(range.start)..UnixNanos(range.end)
}
