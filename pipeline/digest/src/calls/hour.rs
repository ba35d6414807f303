//! What the calls of an hour were counted from.
//! Owns: when they are still valid. The compactor and queries apply the same rule.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_block::{BlockError, BlockScan, merge_ranges};
use vivace_ledger::BlockMeta;
use vivace_model::reach::Extent;
use vivace_model::scan::{Projection, TimeRange};
use vivace_model::schema::{DURATION_NANOS, START_TIME};
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::Watch;
use vivace_spans::{ColumnError, numbers};
use vivace_traceql::rollup::HOUR;

/// All traces are looked for this far around an hour.
pub const SLACK: Duration = Duration::from_secs(30 * 60);
/// Traces that lack a parent, or that may go on, are looked for this far.
pub const FAR_SLACK: Duration = Duration::from_secs(24 * 3600);
/// The position of the [open traces](super::OpenTraces) among the pages of an hour.
pub const OPEN_PAGE: usize = 2;
/// A row group or trace of a shorter time counts as active during all of it.
const DENSE_MAX: Duration = Duration::from_secs(10 * 60);
/// A longer span has a wrong time, such as an unset start. It counts as active only at both ends.
const SPAN_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// An hour of a [`Day`](super::Day).
#[derive(Clone, Debug, Default)]
pub struct Hour {
    /// Hours since 1970.
    pub number: u64,
    /// The blocks that had spans within [`SLACK`], or other spans of its traces.
    pub sources: BTreeSet<BlockId>,
    /// The incarnation and the offset up to which the tenant had blocks.
    pub(super) seen: (u32, u64),
    /// Whether the parent of a span was missing.
    pub(super) has_orphans: bool,
    /// The latest end of a client or producer span without children.
    pub(super) unanswered_until: UnixNanos,
    /// If it has more open traces than it keeps: from when on it is counted once more. It stays valid meanwhile.
    pub(super) review: Option<UnixNanos>,
    /// Its page of each layer in the section, and [`OPEN_PAGE`]; empty if it lacks that page.
    pub pages: [Range<u64>; 3],
    /// How often it has become stale.
    pub(super) recounts: u32,
    /// If it is not counted: from when on it should be.
    pub(super) due: Option<UnixNanos>,
}

impl Hour {
    /// Its time.
    #[must_use]
    pub fn time(&self) -> TimeRange {
        self.around(Duration::ZERO)
    }

    /// The spans that make it stale if they arrive after it was counted.
    pub fn watches(&self) -> impl Iterator<Item = Watch> + use<> {
        let (near, far) = (self.around(SLACK), self.around(FAR_SLACK));
        let start = if self.has_orphans { far.start } else { near.start };
        let any = self.watch(start..self.unanswered_until.clamp(near.end, far.end));
        let open = Watch { open_only: true, ..self.watch(far) };
        std::iter::once(any).chain((!self.pages[OPEN_PAGE].is_empty()).then_some(open))
    }

    /// Whether a block may have spans of its open traces that arrived after it was counted.
    pub(super) fn may_go_on_in(&self, block: &BlockMeta) -> bool {
        position_of(block) > self.seen && block.overlaps(&self.around(FAR_SLACK))
    }

    /// The spans that a live block must not have, unless its metadata show that.
    pub(super) fn watched_in(&self, block: &BlockMeta) -> impl Iterator<Item = Watch> {
        let is_later = position_of(block) > self.seen;
        // A replay may add spans at old offsets, so the hour and its slack are watched in every block.
        let near = (!is_later).then(|| self.watch(self.around(SLACK)));
        let all = self.watches().filter(move |_| is_later).chain(near);
        all.filter(|it| {
            self.due.is_none() && block.overlaps(&time_of(it)) && !self.sources.contains(&block.id)
        })
    }

    const fn watch(&self, time: TimeRange) -> Watch {
        Watch { hour: self.number, start: time.start.0, end: time.end.0, open_only: false }
    }

    pub(super) fn around(&self, slack: Duration) -> TimeRange {
        around(&(self.number..self.number.saturating_add(1)), slack)
    }
}

/// The time of these hours, with a slack at both ends.
pub(super) fn around(hours: &Range<u64>, slack: Duration) -> TimeRange {
    UnixNanos(hours.start.saturating_mul(HOUR)).before(slack)
        ..UnixNanos(hours.end.saturating_mul(HOUR)).after(slack)
}

pub(super) const fn position_of(block: &BlockMeta) -> (u32, u64) {
    (block.incarnation, block.offsets.end.0)
}

/// Times during which spans ran. They ascend, and do not overlap.
#[derive(Clone, Debug, Default)]
pub struct ActiveTimes(Vec<TimeRange>);

impl ActiveTimes {
    /// Adds times, in any order.
    fn extend(&mut self, times: impl IntoIterator<Item = TimeRange>) {
        self.0.extend(times);
        self.0.sort_unstable_by_key(|time| time.start);
        self.0.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
    }

    /// Adds the times of spans.
    ///
    /// # Errors
    /// If the batch lacks their starts or durations.
    pub fn add_spans(&mut self, batch: &RecordBatch) -> Result<(), ColumnError> {
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;
        // Whole seconds join into few ranges.
        let seconds = |start, end| Extent::new(start, end, true).range();
        let mut times = Vec::with_capacity(starts.len());
        for (start, duration) in starts.iter().zip(durations) {
            let start = UnixNanos(start.cast_unsigned());
            let end = UnixNanos(start.0.saturating_add_signed(*duration));
            if end > start.after(SPAN_MAX) {
                times.extend([seconds(start, start), seconds(end, end)]);
            } else {
                times.push(seconds(start, end));
            }
        }
        self.extend(times);
        Ok(())
    }

    /// The watches during whose time a span may have run.
    #[must_use]
    pub fn touched(&self, mut watches: Vec<Watch>) -> Vec<Watch> {
        watches.retain(|watch| self.overlap(&time_of(watch)));
        watches
    }

    /// Whether a span may have run during a time.
    pub(super) fn overlap(&self, time: &TimeRange) -> bool {
        self.0
            .get(self.0.partition_point(|own| own.end <= time.start))
            .is_some_and(|own| own.start < time.end)
    }
}

/// The watches during whose time a span of a block may have run.
///
/// # Errors
/// If the block cannot be read.
pub async fn touched_watches(scan: &BlockScan, watches: Vec<Watch>) -> Result<Vec<Watch>, BlockError> {
    let all = watches.iter().map(time_of).reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
    Ok(active_times(scan, &all.unwrap_or_default()).await?.touched(watches))
}

const fn time_of(watch: &Watch) -> TimeRange {
    UnixNanos(watch.start)..UnixNanos(watch.end)
}

/// When the spans of a block ran, at least `within` a time. One span with a wrong clock stretches the bounds of its
/// block, row group and trace over days, so wide row groups and traces are read.
pub(super) async fn active_times(scan: &BlockScan, within: &TimeRange) -> Result<ActiveTimes, BlockError> {
    let mut active = ActiveTimes::default();
    for group in 0..scan.row_groups() {
        let bounds = bounds_of(scan, group);
        if bounds.end.since(bounds.start) <= DENSE_MAX {
            active.extend([bounds]);
        } else if overlap(&bounds, within) {
            let runs = scan.runs(group).await?;
            let (mut dense, mut wide) = (Vec::new(), Vec::new());
            for (trace, extent) in scan.extents(group, &runs).await?.iter().enumerate() {
                let time = extent.range();
                if time.end.since(time.start) <= DENSE_MAX {
                    dense.push(time.start.max(bounds.start)..time.end.min(bounds.end));
                } else if overlap(&time, within) {
                    wide.push(runs.rows_of(trace));
                }
            }
            active.extend(dense);
            if !wide.is_empty() {
                let projection =
                    Projection { fixed: [START_TIME, DURATION_NANOS].into(), ..Projection::default() };
                active.add_spans(&scan.columns(group, &projection, Some(&merge_ranges(wide))).await?)?;
            }
        }
    }
    Ok(active)
}

/// A time that contains all spans of a row group.
pub(super) fn bounds_of(scan: &BlockScan, group: usize) -> TimeRange {
    match scan.start_bounds(group).zip(scan.longest(group)) {
        Some(((first, last), longest)) => first..last.after(longest + Duration::from_nanos(1)),
        None => UnixNanos(0)..UnixNanos(u64::MAX),
    }
}

pub(super) fn overlap(a: &TimeRange, b: &TimeRange) -> bool {
    a.start < b.end && b.start < a.end
}
