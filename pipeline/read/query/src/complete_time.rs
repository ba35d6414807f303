//! The time in which a caller's spans are complete. Retention rules keep only errors or slow traces of older days, so
//! a rate from those days has survivorship bias, and must be no baseline.
//! Owns: how retention, the disk limit and losses bound that time. Does not own: dating losses (`missing_spans`).

use std::iter::once;
use std::time::Duration;

use vivace_ledger::{BlockMeta, Hint};
use vivace_model::scan::TimeRange;
use vivace_model::{IndirectSort, RetentionLimits, TenantId, UnixNanos};

use crate::{Caller, Engine, QueryResult};

/// An answer warns once more than one part in this many of its range has expired. A range of the retention's own
/// length always begins a little too early, because clients round it.
const EXPIRED_ONE_IN: u32 = 100;

/// When no span is known to be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompleteTime {
    /// Before this time, retention or the disk limit has deleted some traces, or all.
    pub since: UnixNanos,
    /// The times in which lost spans may have started, by their start. They may overlap.
    pub losses: Vec<TimeRange>,
}

impl CompleteTime {
    /// The times whose spans are incomplete, by their start. They may overlap, and the first may be empty.
    fn gaps(&self) -> impl Iterator<Item = TimeRange> {
        once(UnixNanos(0)..self.since).chain(self.losses.iter().cloned())
    }

    /// Whether all of a time is complete.
    #[must_use]
    pub fn contains(&self, time: &TimeRange) -> bool {
        self.gaps().all(|gap| gap.end <= time.start || time.end <= gap.start)
    }

    /// The longest complete stretch of a time; none if it has none.
    #[must_use]
    pub fn longest_within(&self, time: &TimeRange) -> Option<TimeRange> {
        let mut stretches = Vec::new();
        let mut start = time.start;
        for gap in self.gaps() {
            stretches.push(start..gap.start.min(time.end));
            start = start.max(gap.end);
        }
        stretches.push(start..time.end);

        stretches.retain(|stretch| !stretch.is_empty());
        stretches.into_iter().max_by_key(|stretch| stretch.end.since(stretch.start))
    }
}

impl Engine {
    /// Which part of a time range is complete for all tenants of a caller. It says nothing of other times.
    pub fn complete_time(&self, caller: &Caller, range: &TimeRange) -> CompleteTime {
        let deleted = self.deleted_before(caller, range).unwrap_or_default();
        let mut losses = self.lost_starts(caller, range);
        losses.indirect_sort_by_key(|loss| loss.start);

        CompleteTime { since: self.expired_before(caller, range).max(deleted), losses }
    }

    /// Makes an answer with rates or percentiles say if they include what retention has left of older time.
    pub fn note_expired_time<T>(&self, caller: &Caller, range: &TimeRange, answer: &mut QueryResult<T>) {
        let edge = self.expired_before(caller, range);
        let expired = range.start..edge.min(range.end);
        if expired.end.since(expired.start) <= range.end.since(range.start) / EXPIRED_ONE_IN {
            return;
        }

        let has_remains = self.partitions().iter().any(|partition| {
            caller
                .tenants()
                .iter()
                .any(|tenant| partition.blocks(tenant, Some(expired.clone())).next().is_some())
        });
        if has_remains {
            answer.warnings.expired_before = answer.warnings.expired_before.max(Some(edge));
        }
    }

    /// The time before which retention may have deleted traces of a range.
    fn expired_before(&self, caller: &Caller, range: &TimeRange) -> UnixNanos {
        let edges = caller.tenants().iter().map(|tenant| self.retention_edge(tenant, range));
        let edge = edges.max().unwrap_or_default();

        // The remote source has that time, and a retention of its own.
        if self.asks_remote(caller, edge) { UnixNanos(0) } else { edge }
    }

    /// Merged blocks name the retention that compactors applied. So an earlier, shorter retention is known, and so is
    /// one that only the compactors were given.
    fn retention_edge(&self, tenant: &TenantId, range: &TimeRange) -> UnixNanos {
        let mut thinned_before = UnixNanos(0);
        let mut last_merge = None;
        for partition in self.partitions() {
            for block in partition.blocks(tenant, Some(range.clone())) {
                let Some(keep) = applied_retention(&block) else { continue };
                last_merge = last_merge.max(Some((block.created, keep)));

                let cutoff = block.created.before(keep);
                if block.start_min < cutoff {
                    thinned_before = thinned_before.max(cutoff.min(block.end_max));
                }
            }
        }

        let limits = self.limits.current();
        let retention = &limits.of(tenant).retention;
        if retention.keep.is_zero() {
            return thinned_before;
        }

        // Without rules, this process may only have the default.
        let applied = last_merge.filter(|_| !has_rules(retention)).map(|(_, keep)| keep);
        let keep = retention.keep.max(applied.unwrap_or_default());
        thinned_before.max(self.now().before(keep))
    }
}

/// For how long the merge that wrote a block kept every trace; none if that is unknown.
fn applied_retention(block: &BlockMeta) -> Option<Duration> {
    match block.kept_minutes {
        Hint(0) => None,
        // Centuries stand for "for ever".
        Hint(minutes) => Some(Duration::from_mins(minutes.into())),
    }
}

/// Whether some traces are kept for longer than the others.
fn has_rules(retention: &RetentionLimits) -> bool {
    let matching = retention.matching.as_ref().map(|rule| rule.keep).unwrap_or_default();
    retention.errors.max(retention.slow.keep).max(matching) > retention.keep
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn time(start: u64, end: u64) -> TimeRange {
        UnixNanos(start)..UnixNanos(end)
    }

    #[test]
    fn the_longest_stretch_avoids_expired_time_and_losses() {
        let losses = vec![time(5, 12), time(20, 40), time(25, 30), time(90, 95)];
        let complete = CompleteTime { since: UnixNanos(10), losses };

        assert_eq!(complete.longest_within(&time(0, 100)), Some(time(40, 90)));
        assert_eq!(complete.longest_within(&time(0, 35)), Some(time(12, 20)));
        assert_eq!(complete.longest_within(&time(22, 38)), None);
        assert_eq!(complete.longest_within(&time(0, 9)), None);
        assert_eq!([time(12, 20), time(12, 21)].map(|time| complete.contains(&time)), [true, false]);
    }
}
