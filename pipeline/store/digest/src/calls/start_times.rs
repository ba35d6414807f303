//! When the spans of a block or of recent data started, so that they can be compared with the invalidation ranges of
//! hours.
//! Does not own: those ranges, which are [`InvalidationRange`] messages (`hour`).

use std::collections::BTreeSet;
use std::time::Duration;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use vivace_block::{BlockError, BlockScan};
use vivace_model::UnixNanos;
use vivace_model::scan::{Projection, TimeRange, widened};
use vivace_model::schema::START_TIME;
use vivace_model::time_units::MINUTE;
use vivace_proto::internal::InvalidationRange;
use vivace_spans::{ColumnError, numbers};

use super::hour::{MARGIN, time_of_range};
use super::period::Period;

/// Every invalidation range is longer. So if it overlaps the starts of a row group that are no further apart, it
/// contains the first or the last of them.
const SHORT_MAX: Duration = Duration::from_mins(10);

/// The minutes since 1970 in which spans started. Invalidation ranges are whole minutes.
#[derive(Clone, Debug, Default)]
pub struct StartTimes {
    minutes: BTreeSet<u64>,
}

impl StartTimes {
    /// When the spans of a block started. The answer is complete only `within` a time.
    ///
    /// One late span stretches the bounds of its row group over days. So bounds are trusted only if they are short.
    pub(super) async fn of_block(scan: &BlockScan, within: &TimeRange) -> Result<Self, BlockError> {
        let projection = Projection { fixed: [START_TIME].into(), ..Projection::default() };

        let mut starts = Self::default();
        for group in 0..scan.row_groups() {
            match scan.start_bounds(group) {
                Some((first, last)) if last.since(first) <= SHORT_MAX => {
                    starts.minutes.extend(first.0 / MINUTE..=last.0 / MINUTE);
                }
                _ if may_start_during(scan, group, within) => {
                    starts.add_spans(&scan.columns(group, &projection, None).await?)?;
                }
                _ => {}
            }
        }
        Ok(starts)
    }

    /// When the spans of a block started, as far as it matters to these invalidation ranges.
    ///
    /// # Errors
    /// If the block cannot be read.
    pub async fn of_block_during(scan: &BlockScan, ranges: &[InvalidationRange]) -> Result<Self, BlockError> {
        let start = ranges.iter().map(|range| range.start).min().unwrap_or(0);
        let end = ranges.iter().map(|range| range.end).max().unwrap_or(0);
        Self::of_block(scan, &(UnixNanos(start)..UnixNanos(end))).await
    }

    /// Adds the starts of spans.
    ///
    /// # Errors
    /// If the batch lacks them.
    pub fn add_spans(&mut self, batch: &RecordBatch) -> Result<(), ColumnError> {
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;

        let mut minutes: Vec<u64> = starts.iter().map(|start| start.cast_unsigned() / MINUTE).collect();
        minutes.dedup();
        self.minutes.extend(minutes);
        Ok(())
    }

    /// Adds the starts of other spans.
    pub fn merge(&mut self, other: Self) {
        self.minutes.extend(other.minutes);
    }

    /// Keeps those invalidation ranges during which a span started.
    #[must_use]
    pub fn touched(&self, mut ranges: Vec<InvalidationRange>) -> Vec<InvalidationRange> {
        ranges.retain(|range| self.overlaps(&time_of_range(range)));
        ranges
    }

    /// The periods that these spans make stale in a range that they touch, which is not `open_only`.
    pub fn stale_periods(&self, range: &InvalidationRange) -> impl Iterator<Item = Period> {
        Period::all_of(range.hour).filter(|period| {
            let time = period.time();
            range.whole_hour || self.overlaps(&widened(&(UnixNanos(time.start)..UnixNanos(time.end)), MARGIN))
        })
    }

    /// Whether a span started during a time.
    pub(super) fn overlaps(&self, time: &TimeRange) -> bool {
        let next = self.minutes.range(time.start.0 / MINUTE..).next();
        next.is_some_and(|minute| minute * MINUTE < time.end.0)
    }
}

/// False only if the statistics of a row group show that none of its spans started during a time.
pub(super) fn may_start_during(scan: &BlockScan, group: usize, time: &TimeRange) -> bool {
    scan.start_bounds(group).is_none_or(|(first, last)| first < time.end && time.start <= last)
}
