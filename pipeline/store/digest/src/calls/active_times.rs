//! When the spans of a block or of recent data ran, so that they can be compared with the invalidation ranges of hours.
//! Does not own: those ranges, which are [`InvalidationRange`] messages (`hour`).

use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_block::{BlockError, BlockScan, merge_ranges};
use vivace_model::UnixNanos;
use vivace_model::reach::Extent;
use vivace_model::scan::{Projection, TimeRange};
use vivace_model::schema::{DURATION_NANOS, START_TIME};
use vivace_proto::internal::InvalidationRange;
use vivace_spans::{ColumnError, numbers};

use super::hour::time_of_range;

/// A row group or trace that lasts at most this long counts as active during all of its time.
const SHORT_MAX: Duration = Duration::from_mins(10);
/// A longer span has a wrong time, such as an unset start. It counts as active only at both ends.
const SPAN_MAX: Duration = Duration::from_hours(365 * 24);

/// Times during which spans ran.
#[derive(Clone, Debug, Default)]
pub struct ActiveTimes {
    /// They ascend, and do not overlap.
    ranges: Vec<TimeRange>,
}

impl ActiveTimes {
    /// When the spans of a block ran. The answer is complete only `within` a time.
    ///
    /// One span with a wrong clock stretches the bounds of its block, row group and trace over days. So bounds are
    /// trusted only if they are short: a long row group is divided into traces, and a long trace into spans.
    pub(super) async fn of_block(scan: &BlockScan, within: &TimeRange) -> Result<Self, BlockError> {
        let mut active = Self::default();
        for group in 0..scan.row_groups() {
            let bounds = time_of_row_group(scan, group);
            if is_short(&bounds) {
                active.extend([bounds]);
            } else if overlap(&bounds, within) {
                active.add_long_row_group(scan, group, within).await?;
            }
        }
        Ok(active)
    }

    async fn add_long_row_group(
        &mut self,
        scan: &BlockScan,
        group: usize,
        within: &TimeRange,
    ) -> Result<(), BlockError> {
        let bounds = time_of_row_group(scan, group);
        let runs = scan.runs(group).await?;

        let mut times_of_short_traces = Vec::new();
        let mut rows_of_long_traces = Vec::new();
        for (trace, extent) in scan.extents(group, &runs).await?.iter().enumerate() {
            let time = extent.range();
            if is_short(&time) {
                // An extent is rounded to seconds, so it may reach beyond its row group.
                times_of_short_traces.push(time.start.max(bounds.start)..time.end.min(bounds.end));
            } else if overlap(&time, within) {
                rows_of_long_traces.push(runs.rows_of(trace));
            }
        }
        self.extend(times_of_short_traces);

        if !rows_of_long_traces.is_empty() {
            let projection =
                Projection { fixed: [START_TIME, DURATION_NANOS].into(), ..Projection::default() };
            let rows = merge_ranges(rows_of_long_traces);
            let batch = scan.columns(group, &projection, Some(&rows)).await?;
            self.add_spans(&batch)?;
        }
        Ok(())
    }

    /// Adds the times of spans.
    ///
    /// # Errors
    /// If the batch lacks their starts or durations.
    pub fn add_spans(&mut self, batch: &RecordBatch) -> Result<(), ColumnError> {
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;

        let mut times = Vec::with_capacity(starts.len());
        for (start, duration) in starts.iter().zip(durations) {
            let start = UnixNanos(start.cast_unsigned());
            let end = UnixNanos(start.0.saturating_add_signed(*duration));
            if end > start.after(SPAN_MAX) {
                times.extend([whole_seconds(start, start), whole_seconds(end, end)]);
            } else {
                times.push(whole_seconds(start, end));
            }
        }

        self.extend(times);
        Ok(())
    }

    /// Adds times, in any order.
    fn extend(&mut self, times: impl IntoIterator<Item = TimeRange>) {
        self.ranges.extend(times);
        self.ranges.sort_unstable_by_key(|time| time.start);

        // A range that touches the one before is merged into it.
        self.ranges.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
    }

    /// Keeps those invalidation ranges during which a span may have run.
    #[must_use]
    pub fn touched(&self, mut ranges: Vec<InvalidationRange>) -> Vec<InvalidationRange> {
        ranges.retain(|range| self.overlaps(&time_of_range(range)));
        ranges
    }

    /// Whether a span may have run during a time.
    pub(super) fn overlaps(&self, time: &TimeRange) -> bool {
        let ended_before = self.ranges.partition_point(|range| range.end <= time.start);
        self.ranges.get(ended_before).is_some_and(|next| next.start < time.end)
    }
}

/// Keeps those invalidation ranges during which a span of a block may have run.
///
/// # Errors
/// If the block cannot be read.
pub async fn touched_ranges(
    scan: &BlockScan,
    ranges: Vec<InvalidationRange>,
) -> Result<Vec<InvalidationRange>, BlockError> {
    let start = ranges.iter().map(|range| range.start).min().unwrap_or(0);
    let end = ranges.iter().map(|range| range.end).max().unwrap_or(0);

    let active = ActiveTimes::of_block(scan, &(UnixNanos(start)..UnixNanos(end))).await?;
    Ok(active.touched(ranges))
}

/// A time that contains all spans of a row group. It is all time if the block lacks the statistics.
pub(super) fn time_of_row_group(scan: &BlockScan, group: usize) -> TimeRange {
    match (scan.start_bounds(group), scan.longest(group)) {
        (Some((first_start, last_start)), Some(longest)) => {
            // The end of a range is exclusive.
            first_start..last_start.after(longest + Duration::from_nanos(1))
        }
        _ => UnixNanos(0)..UnixNanos(u64::MAX),
    }
}

pub(super) fn overlap(left: &TimeRange, right: &TimeRange) -> bool {
    left.start < right.end && right.start < left.end
}

fn is_short(time: &TimeRange) -> bool {
    time.end.since(time.start) <= SHORT_MAX
}

/// Widens a time to whole seconds, so that the times of many spans merge into few ranges.
fn whole_seconds(start: UnixNanos, end: UnixNanos) -> TimeRange {
    Extent::new(start, end, true).range()
}
