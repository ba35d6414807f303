//! Counts the tail of a busy tenant once, for all callers who accept an older answer.
//! Owns: who gets a snapshot, and when it is renewed or dropped. Does not own: making one (`counted_tail`), or the time
//! of the stored counts (`arrivals`).
//! Guarantee: no query fails because of a snapshot. Without one, it scans the tail.

mod counted_tail;

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::warn;
use vivace_compute::TenantContext;
use vivace_counts::Coverage;
use vivace_ledger::View;
use vivace_memory::Part;
use vivace_model::scan::TimeRange;
use vivace_model::time_units::{MINUTE, SECOND};
use vivace_model::{UnixNanos, causes};

use self::counted_tail::TailError;
use crate::view::TenantCounts;
use crate::view::arrivals::STORED_LAG_MAX;
use crate::view::snapshot::{Slot, Snapshot};
use crate::{Caller, Engine, QueryError};

/// A caller who meets a snapshot of this age starts the next count, without waiting for it. No timer does: a count
/// costs seconds of processor time, and nobody may ask again.
const RENEWAL_AGE: Duration = Duration::from_secs(24);
/// How long a failed count is remembered, so that callers do not wait for the next attempt.
const FAILURE_KEPT: Duration = Duration::from_mins(10);
/// The pause after a failed count grows by this many times what that took, so that little work is wasted.
const FAILURE_PAUSE_FACTOR: u32 = 10;
/// The share of its time that a query waits for a count. A scan would slow that down, and often cost as much.
const WAIT_SHARE: f64 = 0.8;
/// The most spans in uncounted blocks for each querier, which is about what it counts while that is of use. There
/// are more only while compactors are behind.
const UNCOUNTED_SPANS_MAX: u64 = 5_000_000;
/// A tail of this many times the size from which it is shared is too costly to count twice a minute.
const COSTLY_TAIL_FACTOR: u64 = 4;

/// Who gets a snapshot. Both may get the stored counts alone, if the tail is costly.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    /// It must accept their age, and prefers a tail that is counted already. Its curves end with a whole minute.
    View,
    /// It always gets them, so that its late spans do not come and go with the viewers.
    Watch,
}

impl Engine {
    /// The same caller, all of whose queries use one snapshot, or none. So the parts of an analysis fit together, and
    /// it can tell the seconds after [`Caller::as_of`] from a silence.
    pub async fn with_snapshot(&self, caller: &Caller, range: &TimeRange) -> Result<Caller, QueryError> {
        self.with_snapshot_for(Purpose::View, caller, range).await
    }

    /// The same for a caller who asks all day, and can wait some minutes. If the tail is large, it gets only the stored
    /// counts, and [`Caller::as_of`] says where they end. It then sees late spans once these are counted.
    pub async fn with_stored_counts(&self, caller: &Caller, range: &TimeRange) -> Result<Caller, QueryError> {
        self.with_snapshot_for(Purpose::Watch, caller, range).await
    }

    async fn with_snapshot_for(
        &self,
        purpose: Purpose,
        caller: &Caller,
        range: &TimeRange,
    ) -> Result<Caller, QueryError> {
        if !caller.accepts_snapshot() {
            return Ok(caller.clone());
        }

        let find = |admitted: Caller| async move { self.snapshot(purpose, &admitted, range).await };
        let snapshot = self.as_one_query(caller, "snapshot", find).await?;
        Ok(Caller { snapshot, max_age: Duration::ZERO, ..caller.clone() })
    }

    /// The time as of which a caller gets the stored counts alone. It then neither starts a count of the tail nor waits
    /// for one. None if the tail is small, or if any partition trails by more than the caller accepts.
    async fn stored_as_of(
        &self,
        purpose: Purpose,
        caller: &Caller,
        range: &TimeRange,
        view: &View,
        counts: &TenantCounts,
    ) -> Option<UnixNanos> {
        let is_wanted = match purpose {
            Purpose::Watch => true,
            Purpose::View => caller.max_age >= STORED_LAG_MAX && !self.snapshots.is_ready(&counts.tenant),
        };
        if !is_wanted || !self.has_costly_tail(&counts.coverage) {
            return None;
        }

        let counted_until = self.arrivals.counted_until(view, &counts.coverage).await;
        if self.now().since(counted_until) > STORED_LAG_MAX {
            return None;
        }

        match purpose {
            Purpose::Watch => Some(UnixNanos(counted_until.0 / SECOND * SECOND)),
            Purpose::View => {
                let as_of = UnixNanos(counted_until.0 / MINUTE * MINUTE);
                (counted_until < range.end && self.now().since(as_of) <= caller.max_age).then_some(as_of)
            }
        }
    }

    fn has_costly_tail(&self, coverage: &Coverage) -> bool {
        let blocks = coverage.tails.values().flat_map(|tail| tail.counted.iter().chain(&tail.uncounted));
        let spans: u64 = blocks.map(|block| block.rows).sum();
        spans > 0 && spans / COSTLY_TAIL_FACTOR >= self.config.shared_tail_spans_min
    }

    /// The snapshot for a query of this range; none if it scans the tail.
    pub(crate) async fn snapshot(
        &self,
        purpose: Purpose,
        caller: &Caller,
        range: &TimeRange,
    ) -> Result<Option<Arc<Snapshot>>, QueryError> {
        if caller.snapshot.is_some() || !caller.accepts_snapshot() || !self.config.digests_enabled {
            return Ok(caller.snapshot.clone());
        }
        let [tenant] = caller.tenants() else { return Ok(None) };

        let (view, mut counts) = self.counts.read(&self.views, caller.tenants()).await?;
        let Some(mut counts) = counts.pop() else { return Ok(None) };

        let stored_as_of = self.stored_as_of(purpose, caller, range, &view, &counts).await;
        if let Some(as_of) = stored_as_of.filter(|as_of| range.start < *as_of) {
            counts.tail = Some(Arc::default());
            return Ok(Some(Arc::new(Snapshot::new(counts, as_of, &view, self.memory.empty(Part::Groups)))));
        }

        if !self.is_worth_counting(&counts.coverage, range) {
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

    /// Makes and renews the snapshots that callers ask for. It never ends.
    pub(crate) async fn keep_snapshots(&self) {
        let Some(mut new_slots) = self.snapshots.take_new_slots() else { return };

        let slots = stream::poll_fn(|context| new_slots.poll_recv(context));
        slots
            .for_each_concurrent(None, |slot| TenantContext::of(slot.tenant.as_str()).run(self.keep(slot)))
            .await;
    }

    /// Renews the snapshot of a tenant until one expires unused.
    async fn keep(&self, slot: Arc<Slot>) {
        let mut states = slot.state.subscribe();
        let mut has_failed = false;

        loop {
            let began = Instant::now();
            let now = self.now();
            let as_of = UnixNanos(now.0 / SECOND * SECOND);
            let expiry = began + Caller::AGE_MAX - now.since(as_of);
            slot.state.send_modify(|state| {
                state.renewal = began + RENEWAL_AGE - now.since(as_of);
                state.is_wanted = false;
                state.is_expected = !has_failed;
            });

            let counted = timeout_at(expiry, self.count_tail(&slot.tenant, as_of)).await;
            self.dispatcher.metrics.tail_counts.inc();

            match counted.unwrap_or(Err(TailError::Timeout)) {
                Ok(snapshot) => {
                    has_failed = false;
                    slot.state.send_modify(|state| {
                        state.snapshot = Some(Arc::new(snapshot));
                        state.expiry = expiry;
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
                    slot.state.send_modify(|state| {
                        state.renewal += FAILURE_PAUSE_FACTOR * began.elapsed();
                        state.is_wanted = false;
                    });
                }
            }

            let end = if has_failed { expiry + FAILURE_KEPT } else { expiry };
            if timeout_at(end, states.wait_for(|state| state.is_wanted)).await.is_err() {
                break;
            }
        }

        self.snapshots.remove(&slot);
    }
}
