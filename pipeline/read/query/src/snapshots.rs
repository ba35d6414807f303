//! Gives callers who accept an older answer a snapshot of a busy tenant, and keeps its running rollups advancing.
//! Owns: who gets a snapshot, and when rounds begin and end. Does not own: a round (`rounds`).
//! Guarantee: no query fails because of a snapshot. Without one, it scans the tail.

mod jobs;
mod rounds;

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use vivace_compute::TenantContext;
use vivace_model::causes;
use vivace_model::scan::TimeRange;
use vivace_rollups::Coverage;

use self::rounds::{ROUND_EVERY, Rounds, TailError};
use crate::view::snapshot::{Slot, SlotState, Snapshot};
use crate::{Caller, Engine, QueryError};

/// Rounds go on for this long after the last caller. The watcher asks each minute.
const IDLE_MAX: Duration = Duration::from_mins(3);
/// Only a first round takes more than seconds.
const ROUND_TIME_MAX: Duration = Duration::from_mins(2);
/// The pause after a failed round grows by this many times what that took, so that little work is wasted.
const FAILURE_PAUSE_FACTOR: u32 = 3;
/// The share of its time that a query waits for a count. A scan would slow that down, and often cost as much.
const WAIT_SHARE: f64 = 0.8;
/// The most spans in uncounted blocks for each querier, which is about what it counts while that is of use. There
/// are more only while compactors are behind.
const UNCOUNTED_SPANS_MAX: u64 = 5_000_000;

impl Engine {
    /// The same caller, all of whose queries use one snapshot, or none. So the parts of an analysis fit together, and
    /// it can tell the seconds after [`Caller::as_of`] from a silence.
    pub async fn with_snapshot(&self, caller: &Caller, range: &TimeRange) -> Result<Caller, QueryError> {
        if !caller.accepts_snapshot() {
            return Ok(caller.clone());
        }

        let find = |admitted: Caller| async move { self.snapshot(&admitted, range).await };
        let snapshot = self.as_one_query(caller, "snapshot", find).await?;
        Ok(Caller { snapshot, max_age: Duration::ZERO, ..caller.clone() })
    }

    /// The snapshot for a query of this range; none if it scans the tail.
    pub(crate) async fn snapshot(
        &self,
        caller: &Caller,
        range: &TimeRange,
    ) -> Result<Option<Arc<Snapshot>>, QueryError> {
        if caller.snapshot.is_some() || !caller.accepts_snapshot() || !self.config.digests_enabled {
            return Ok(caller.snapshot.clone());
        }
        let [tenant] = caller.tenants() else { return Ok(None) };

        let (_, counts) = self.counts.read(&self.views, caller.tenants()).await?;
        if !counts.first().is_some_and(|counts| self.is_worth_counting(&counts.coverage, range)) {
            return Ok(None);
        }

        let Some(slot) = self.snapshots.slot(tenant) else { return Ok(None) };
        let wait = self.time_left(caller).mul_f64(WAIT_SHARE);
        let Ok(Some(snapshot)) = timeout(wait, self.snapshots.wait_for(&slot)).await else { return Ok(None) };
        if !snapshot.is_valid_in(&self.views.current()?) {
            slot.discard();
            return Ok(None);
        }

        Ok((range.start < snapshot.as_of).then_some(snapshot))
    }

    /// Whether the range has a large tail. The ledger does not know recent data, but that grows to about the size of
    /// the newest blocks. Those are in the tail unless their partition is idle.
    fn is_worth_counting(&self, coverage: &Coverage, range: &TimeRange) -> bool {
        let mut spans = 0;
        let mut uncounted_spans = 0;
        for tail in coverage.tails.values() {
            uncounted_spans += tail.uncounted.iter().map(|block| block.rows).sum::<u64>();
            if tail.watermark < range.end {
                spans += tail.counted.iter().chain(&tail.uncounted).map(|block| block.rows).sum::<u64>();
            }
        }

        let queriers = self.dispatcher.queriers.reachable().max(1) as u64;
        spans >= self.config.shared_tail_spans_min && uncounted_spans <= UNCOUNTED_SPANS_MAX * queriers
    }

    /// Runs the rounds of the tenants that callers ask for. It never ends.
    pub(crate) async fn keep_snapshots(&self) {
        let Some(mut new_slots) = self.snapshots.take_new_slots() else { return };

        let slots = stream::poll_fn(|context| new_slots.poll_recv(context));
        // The watcher waits for these rounds.
        slots.for_each_concurrent(None, |slot| TenantContext::with_priority().run(self.keep(slot))).await;
    }

    /// Runs a round at each tick, and whenever a caller lacks a snapshot, until nobody asks any more.
    async fn keep(&self, slot: Arc<Slot>) {
        let mut states = slot.state.subscribe();
        let mut rounds = Rounds::new(self, &slot.tenant);
        let mut has_failed = false;

        while states.borrow().asked.elapsed() < IDLE_MAX {
            let began = Instant::now();
            let now = self.now();
            let is_wanted = states.borrow().is_wanted();
            slot.state.send_modify(|state| state.is_expected = !has_failed);

            let round = timeout(ROUND_TIME_MAX, rounds.run(now, is_wanted)).await;
            self.dispatcher.metrics.tail_counts.inc_by(u64::from(is_wanted));

            match round.unwrap_or(Err(TailError::Timeout)) {
                Ok(None) => {}
                Ok(Some(snapshot)) => {
                    has_failed = false;
                    slot.state.send_modify(|state| {
                        state.expiry = began + Caller::AGE_MAX.saturating_sub(now.since(snapshot.as_of));
                        state.snapshot = Some(Arc::new(snapshot));
                        state.is_expected = true;
                    });
                }
                Err(error) => {
                    self.dispatcher.metrics.tail_count_failures.inc();
                    if !has_failed {
                        warn!(tenant = %slot.tenant, error = causes(&error), "failed to count the newest spans; each query scans them instead");
                    }

                    has_failed = true;
                    slot.discard();
                    sleep(ROUND_EVERY + FAILURE_PAUSE_FACTOR * began.elapsed()).await;
                }
            }

            // Either a caller or the next tick ends the wait.
            drop(timeout(rounds.time_to_tick(now), states.wait_for(SlotState::is_wanted)).await);
        }

        self.snapshots.remove(&slot);
    }
}
