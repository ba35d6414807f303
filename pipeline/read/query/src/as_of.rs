//! Chooses the time of an answer whose caller accepts an older one. The stored rollups of a busy tenant then answer
//! alone, and its tail is not scanned.
//! Guarantee: the answer has each span that had started and was acknowledged by that time. A partition whose rollups
//! end earlier is scanned, so an idle one delays nothing, and a stuck one never looks like lost traffic.

use std::time::Duration;

use vivace_model::UnixNanos;
use vivace_model::scan::TimeRange;
use vivace_model::time_units::MINUTE;
use vivace_rollups::Tail;

use crate::view::TenantRollups;
use crate::{Caller, Engine, QueryError};

impl Engine {
    /// The same caller, all of whose answers have one time, or are current. So the parts of an analysis fit together,
    /// and it can tell the time after [`Caller::as_of`] from a silence.
    pub async fn with_as_of(&self, caller: &Caller, range: &TimeRange) -> Result<Caller, QueryError> {
        if caller.max_age.is_zero() || !self.config.digests_enabled {
            return Ok(caller.clone());
        }

        let (_, counts) = self.counts.read(&self.views, caller.tenants()).await?;
        Ok(Caller {
            as_of: self.as_of(caller, &counts, range.start),
            max_age: Duration::ZERO,
            ..caller.clone()
        })
    }

    /// The time of an answer about the spans from `start` on; none if it is current.
    pub(crate) fn as_of(
        &self,
        caller: &Caller,
        counts: &[TenantRollups],
        start: UnixNanos,
    ) -> Option<UnixNanos> {
        if caller.max_age.is_zero() {
            return caller.as_of;
        }

        let tails: Vec<&Tail> = counts.iter().flat_map(|counts| counts.coverage.tails.values()).collect();
        // The ledger does not know recent data, but that grows to about the size of the newest blocks.
        let newest_blocks = tails.iter().flat_map(|tail| tail.counted.iter().chain(&tail.uncounted));
        if newest_blocks.map(|block| block.rows).sum::<u64>() < self.config.shared_tail_spans_min {
            return None;
        }

        let ends: Vec<_> = tails.iter().map(|tail| tail.complete_until).collect();
        common_end(&ends, self.now().before(caller.max_age)).filter(|as_of| start < *as_of)
    }
}

/// The earliest of the times at which the rollups of partitions end, among those from `oldest` on.
fn common_end(ends: &[UnixNanos], oldest: UnixNanos) -> Option<UnixNanos> {
    let earliest = ends.iter().copied().filter(|end| *end >= oldest).min()?;

    // Most tables have minutes. One that the range cuts has to be scanned if any partition has counted more of it.
    let minute = UnixNanos(earliest.0 / MINUTE * MINUTE);
    Some(if minute >= oldest && ends.iter().any(|end| *end > earliest) { minute } else { earliest })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_partitions_that_are_young_enough_hold_an_answer_back() {
        let end = |seconds: &[u64], oldest| {
            let ends: Vec<_> = seconds.iter().copied().map(UnixNanos::from_secs).collect();
            common_end(&ends, UnixNanos::from_secs(oldest)).map(UnixNanos::as_secs)
        };

        assert_eq!(end(&[600, 540, 0], 500), Some(540));
        assert_eq!(end(&[600, 540, 0], 541), Some(600));
        assert_eq!(end(&[600, 540, 0], 601), None);
        assert_eq!(end(&[585, 585], 500), Some(585));
        assert_eq!(end(&[585, 600], 500), Some(540));
        assert_eq!(end(&[585, 600], 541), Some(585));
    }
}
