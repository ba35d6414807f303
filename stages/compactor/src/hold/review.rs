//! Decides which tenants are on hold, from the blocks of all partitions. It does no I/O.
//! Guarantee: a retention that compactors have applied before is never held, however much it expires.

use std::collections::BTreeMap;
use std::time::Duration;

use vivace_disk::HOLD_TIME;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{RetentionLimits, TenantId, UnixNanos};

use super::record::{Confirmation, Hold, Record, Retentions};
use crate::retention::{Retention, end_of};

/// A merge keeps a long trace by its end, so a block may begin this long before the retention does.
const TRACE_TIME_MAX: Duration = Duration::from_hours(1);
/// The newest spans may be ahead of the compactor's clock.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

/// Compares the configured retentions with the recorded ones.
#[derive(Debug)]
pub(super) struct Review {
    recorded: Option<Record>,
    configured: Retentions,
    now: UnixNanos,
    tallies: BTreeMap<TenantId, Tally>,
}

/// Spans of one tenant. A block counts whole, because the ledger has only the range of its times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) spans: u64,
    /// Past the configured retention.
    overdue: u64,
    /// Past the previous retention, so they go either way.
    overdue_before: u64,
    /// Expired by the configured retention but not by the previous one: now, and when a hold would be over.
    cut_now: u64,
    cut_soon: u64,
}

impl Review {
    pub(super) const fn new(recorded: Option<Record>, configured: Retentions, now: UnixNanos) -> Self {
        Self { recorded, configured, now, tallies: BTreeMap::new() }
    }

    /// Whether a hold may begin. Otherwise [`Self::decide`] needs no blocks.
    pub(super) fn has_changes(&self) -> bool {
        self.recorded.as_ref().is_none_or(|recorded| recorded.retentions != self.configured)
    }

    /// Adds the blocks of a partition.
    pub(super) fn count(&mut self, state: &PartitionState) {
        for blocks in state.live().by_tenant() {
            let Some(tenant) = blocks.first().map(|block| &block.tenant) else { continue };
            let configured = self.configured.of(tenant);
            let previous = self.recorded.as_ref().and_then(|recorded| recorded.applied(tenant));

            let retention = Retention::of(configured, tenant);
            let retention_before =
                previous.map(|previous| Retention::of(previous, tenant)).unwrap_or_default();
            let cut = previous.map(|previous| cut_ages(previous, configured)).unwrap_or_default();
            // A retention of minutes may expire nothing yet, and everything before anybody looks.
            let soon = self.now.after(configured.keep.saturating_add(CLOCK_SKEW).min(HOLD_TIME));

            let tally = self.tallies.entry(tenant.clone()).or_default();
            for block in &blocks {
                let rows_if = |counts: bool| if counts { block.rows } else { 0 };
                tally.spans += block.rows;
                tally.overdue += rows_if(is_overdue(&retention, block, self.now));
                tally.overdue_before += rows_if(retention_before.is_over(block, self.now));
                tally.cut_now += rows_if(cut.iter().any(|ages| ages.overlap(block, self.now)));
                tally.cut_soon += rows_if(cut.iter().any(|ages| ages.overlap(block, soon)));
            }
        }
    }

    pub(super) fn tallies(&self) -> impl Iterator<Item = (&TenantId, &Tally)> {
        self.tallies.iter()
    }

    /// The next record.
    pub(super) fn decide(&self, confirmation: Option<&Confirmation>) -> Record {
        let mut holds = self.recorded.as_ref().map(|recorded| recorded.holds.clone()).unwrap_or_default();
        holds.retain(|tenant, _| !self.has_changed(tenant));

        for (tenant, tally) in self.tallies.iter().filter(|(tenant, _)| self.has_changed(tenant)) {
            let previous = self.recorded.as_ref().and_then(|recorded| recorded.applied(tenant)).cloned();
            let spans = if previous.is_some() { tally.cut_now.max(tally.cut_soon) } else { tally.overdue };
            if spans > (tally.spans - tally.overdue_before) / 2 {
                holds.insert(tenant.clone(), Hold { previous, until: self.now.after(HOLD_TIME), spans });
            }
        }

        let is_confirmed = |tenant: &TenantId| {
            confirmation.is_some_and(|confirmation| confirmation.covers(tenant, &self.configured, self.now))
        };
        holds.retain(|tenant, hold| self.now < hold.until && !is_confirmed(tenant));
        Record { retentions: self.configured.clone(), holds }
    }

    /// Whether the confirmed retentions were in force, and are replaced now. A later return to them may be a mistake.
    pub(super) fn outdates(&self, confirmation: &Confirmation) -> bool {
        let was_in_force =
            self.recorded.as_ref().is_some_and(|recorded| recorded.retentions == confirmation.retentions);
        was_in_force && self.has_changes()
    }

    fn has_changed(&self, tenant: &TenantId) -> bool {
        self.recorded
            .as_ref()
            .is_none_or(|recorded| recorded.retentions.of(tenant) != self.configured.of(tenant))
    }
}

impl Tally {
    /// What the configured retention deletes now, at most.
    pub(super) fn expired(&self) -> u64 {
        self.overdue.max(self.cut_now)
    }
}

/// Whether compactors with this retention would have removed or rewritten the block by now. A block that only reaches
/// past the retention does not count, or a steady retention of one day would look sudden.
fn is_overdue(retention: &Retention, block: &BlockMeta, now: UnixNanos) -> bool {
    // With classes, a merged block rightly has older traces.
    let may_have_older = block.level > 0 && retention.has_classes();
    let came_expired = !may_have_older && retention.touches(block, block.created.before(TRACE_TIME_MAX));
    retention.is_over(block, now) || retention.is_due(block, now) || came_expired
}

/// Ages of traces: above `from`, and up to `to`.
#[derive(Clone, Copy, Debug)]
struct Ages {
    from: Duration,
    to: Duration,
}

impl Ages {
    fn overlap(self, block: &BlockMeta, at: UnixNanos) -> bool {
        let youngest = at.since(end_of(block));
        let oldest = at.since(block.start_min).max(youngest);
        oldest > self.from && youngest <= self.to
    }
}

/// The ages at which `previous` keeps traces that `next` does not.
fn cut_ages(previous: &RetentionLimits, next: &RetentionLimits) -> Vec<Ages> {
    let keep = |limits: &RetentionLimits| if limits.keep.is_zero() { Duration::MAX } else { limits.keep };

    // A class that selects other traces now may keep none of those that it had.
    let next_slow = if next.slow.min <= previous.slow.min { next.slow.keep } else { Duration::ZERO };
    let mut classes = vec![(previous.errors, next.errors), (previous.slow.keep, next_slow)];
    if let Some(before) = &previous.matching {
        let same_query = next.matching.as_ref().filter(|after| after.query == before.query);
        classes.push((before.keep, same_query.map_or(Duration::ZERO, |after| after.keep)));
    }

    // Younger blocks have all traces, of which a class is a small part.
    let classes_begin = keep(previous).max(keep(next));
    let mut cut = vec![Ages { from: keep(next), to: keep(previous) }];
    cut.extend(
        classes.into_iter().map(|(before, after)| Ages { from: after.max(classes_begin), to: before }),
    );
    cut.retain(|ages| ages.from < ages.to);
    cut
}

#[cfg(test)]
mod tests {
    use vivace_model::{Limits, MatchingTraces, Overrides, TenantLimits};

    use super::*;
    use crate::testing::{Ending, NOW, block, days, state_of};

    const MINUTE: Duration = Duration::from_secs(60);

    fn keep(keep: Duration) -> RetentionLimits {
        RetentionLimits { keep, ..RetentionLimits::default() }
    }

    fn retentions(retention: RetentionLimits) -> Retentions {
        let limits = TenantLimits { retention, ..TenantLimits::default() };
        Retentions::new(&Limits::new(&limits, Overrides::default()))
    }

    /// Blocks of ten spans, one for each interval back from now.
    fn history(count: u32, interval: Duration) -> Vec<BlockMeta> {
        (0..count).map(|number| block(number.into()).ending(NOW.before(interval * number))).collect()
    }

    /// The spans that wait. Each partition has one list of blocks.
    fn held(previous: Option<RetentionLimits>, next: RetentionLimits, partitions: &[Vec<BlockMeta>]) -> u64 {
        let record = |previous| Record { retentions: retentions(previous), holds: BTreeMap::new() };
        let mut review = Review::new(previous.map(record), retentions(next), NOW);
        partitions.iter().for_each(|blocks| review.count(&state_of(blocks.clone())));
        review.decide(None).holds.values().map(|hold| hold.spans).sum()
    }

    #[test]
    fn only_a_change_that_expires_most_spans_is_held() {
        let fortnight = [history(14, days(1))];
        let after_fortnight = |next| held(Some(keep(days(14))), keep(next), &fortnight);

        assert_eq!(after_fortnight(3 * MINUTE), 140);
        assert_eq!(after_fortnight(days(3)), 110);
        assert_eq!([days(10), days(14), days(30), Duration::ZERO].map(after_fortnight), [0; 4]);
        assert_eq!(held(Some(keep(Duration::ZERO)), keep(days(3)), &fortnight), 110);
        assert_eq!(held(Some(keep(MINUTE)), keep(MINUTE), &fortnight), 0, "the server was only stopped");
    }

    #[test]
    fn spans_that_would_expire_within_the_day_count() {
        assert_eq!(held(Some(keep(days(14))), keep(60 * MINUTE), &[history(10, MINUTE)]), 100);
        assert_eq!(held(Some(keep(60 * MINUTE)), keep(55 * MINUTE), &[history(60, MINUTE)]), 0);
    }

    #[test]
    fn spans_that_go_either_way_do_not_hide_a_change() {
        assert_eq!(held(Some(keep(days(5))), keep(MINUTE), &[history(30, days(1))]), 50);
    }

    #[test]
    fn all_partitions_count_together() {
        let partitions = [history(14, days(1)), history(2, days(1))];
        assert_eq!(held(Some(keep(days(14))), keep(days(3)), &partitions), 110);

        let partitions = [history(14, days(1)), history(100, MINUTE)];
        assert_eq!(held(Some(keep(days(14))), keep(days(3)), &partitions), 0);
    }

    #[test]
    fn a_span_without_a_time_hides_no_change() {
        let block = BlockMeta { start_min: UnixNanos(0), ..block(0).ending(NOW.before(days(1))) };
        assert_eq!(held(Some(keep(days(14))), keep(MINUTE), &[vec![block]]), 10);
    }

    #[test]
    fn a_shorter_class_is_held_if_it_has_most_spans() {
        let quarter = [history(90, days(1))];
        let errors = |errors| RetentionLimits { errors, ..keep(days(7)) };
        assert_eq!(held(Some(errors(days(90))), errors(90 * MINUTE), &quarter), 830);
        assert_eq!(held(Some(errors(days(90))), errors(days(80)), &quarter), 0);

        let matching = |query: &str| {
            let matching = Some(MatchingTraces { query: query.to_owned(), keep: days(90) });
            RetentionLimits { matching, ..keep(days(7)) }
        };
        assert_eq!(held(Some(matching("{ name = `pay` }")), matching("{ name = `pya` }"), &quarter), 830);
    }

    #[test]
    fn without_a_record_only_what_is_overdue_counts() {
        assert_eq!(held(None, keep(days(14)), &[history(40, days(1))]), 250);
        assert_eq!(held(None, keep(60 * MINUTE), &[history(65, MINUTE)]), 0);

        let yesterday = block(0).ending(NOW.before(days(1) / 2));
        let whole_day = BlockMeta { start_min: yesterday.end_max.before(days(1)), level: 3, ..yesterday };
        assert_eq!(held(None, keep(days(1)), &[vec![whole_day]]), 0);

        let imported = BlockMeta { start_min: NOW.before(days(20)), ..block(0) };
        assert_eq!(held(None, keep(days(14)), &[vec![imported]]), 10);
    }
}
