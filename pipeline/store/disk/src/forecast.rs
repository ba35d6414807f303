//! Estimates how many days of traces fit, from the blocks of the last week. It needs no history of its own, so a
//! restart does not change it.

use std::collections::HashMap;
use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::time_units::{DAY, SECOND};
use vivace_model::{TenantId, UnixNanos};

const DAYS_OBSERVED: u64 = 7;
/// Less traffic gives no estimate, unless it already takes half of the room.
const OBSERVED_MIN: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Forecast {
    pub(crate) fits_days: f64,
    /// The mean over tenants, weighted by their bytes; infinite if one keeps its traces for ever.
    pub(crate) retention_days: f64,
}

impl Forecast {
    /// `room` is the bytes for blocks. A retention of zero means for ever.
    pub(crate) fn new<'a>(
        blocks: impl Iterator<Item = &'a BlockMeta>,
        room: u64,
        now: UnixNanos,
        retention: impl Fn(&TenantId) -> Duration,
    ) -> Option<Self> {
        let today = now.0 / DAY;
        let days = (today.saturating_sub(DAYS_OBSERVED)..=today).map(|day| UnixNanos(day * DAY));
        let midnights: HashMap<_, _> = days.map(|midnight| (midnight.date(), midnight)).collect();
        let (mut bytes, mut byte_seconds, mut since) = (0, 0.0, now);
        for block in blocks {
            let Some(midnight) = midnights.get(&block.date) else { continue };
            // A span with an older timestamp did not arrive before the block's day.
            since = since.min(block.start_min.max(*midnight));
            bytes += block.bytes;
            let kept = retention(&block.tenant);
            byte_seconds +=
                if kept.is_zero() { f64::INFINITY } else { block.bytes as f64 * kept.as_secs_f64() };
        }

        let observed = now.since(since);
        let byte_days = bytes as f64 * seconds_of_days(1.0);
        (bytes > 0 && (observed >= OBSERVED_MIN || bytes >= room / 2)).then(|| Self {
            fits_days: room as f64 * observed.as_secs_f64() / byte_days,
            retention_days: byte_seconds / byte_days,
        })
    }
}

pub(crate) fn seconds_of_days(days: f64) -> f64 {
    days * (DAY / SECOND) as f64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, block};

    #[test]
    fn the_estimate_follows_the_last_week() {
        let forecast = |blocks: &[BlockMeta], days: u64| {
            Forecast::new(blocks.iter(), 10_000, NOW, |_| Duration::from_hours(24 * days))
        };
        let with_wrong_clock = BlockMeta { start_min: UnixNanos(1), ..block(24, 1000) };
        let blocks = [block(30 * 24, 5000), block(48, 1000), with_wrong_clock];
        assert_eq!(forecast(&blocks, 14), Some(Forecast { fits_days: 10.0, retention_days: 14.0 }));
        assert_eq!(forecast(&blocks, 0).unwrap().retention_days, f64::INFINITY);
        assert_eq!(forecast(&[block(0, 1000)], 14), None);
        assert_eq!(forecast(&[], 14), None);
    }
}
