//! The memory of an ingester: recent data of all partitions.
//! Owns: the memory pressure.
//! Does not own: the accounting (`vivace_memory`), what to do about pressure (`fetch`), what sealing and encoding need
//! besides (`vivace_block_builder`).
//! Guarantee: the memory that a partition reports is released when its [`PartitionMemory`] is dropped.

use std::pin::pin;
use std::sync::Arc;

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::causes;

/// If what cannot be evicted exceeds this part of the maximum, segments are sealed early.
const SOFT_PERCENT: usize = 70;

/// The fingerprints of closed blocks may take the maximum divided by this.
const FINGERPRINTS_ONE_IN: usize = 3;
/// Memory of a record while it is decoded, as a multiple of its size: the record and its columns.
const DECODED_TIMES: usize = 3;
/// A wait for memory is logged after this time.
const WAIT: Duration = Duration::from_secs(10);

/// Memory pressure, by what cannot be evicted. Listed segments do not count: they are a cache, which may fill the
/// budget. Without them, queries with an older View have to decode the log again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pressure {
    /// There is room.
    None,
    /// Seal early.
    Soft,
    /// Seal at once.
    Hard,
}

/// What partitions react to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Level {
    pub(crate) pressure: Pressure,
    /// Whether there is no room for the next fetch. Listed segments are then evicted, and nothing is fetched.
    pub(crate) is_full: bool,
}

/// The memory budget of all partitions.
#[derive(Debug)]
pub(crate) struct MemoryBudget {
    governor: Arc<Governor>,
    max: usize,
    /// Memory that the next fetch may need; it must be free before fetching.
    fetch: usize,
    state: Mutex<State>,
    /// Notified when the level changes. Not a watch channel: that wakes its receivers in random order, and
    /// simulations must be reproducible.
    changed: Notify,
}

#[derive(Clone, Copy, Debug)]
struct State {
    holders: usize,
    /// The memory of all partitions' fingerprints of closed blocks.
    fingerprints: usize,
    /// The memory of all listed segments.
    listed: usize,
    level: Level,
}

impl MemoryBudget {
    /// Limits recent data to `max` bytes, or to its share of the process's memory if that is less. A fetch returns up
    /// to `fetch_bytes`.
    pub(crate) fn new(governor: Arc<Governor>, max: usize, fetch_bytes: usize) -> Arc<Self> {
        let max = max.min(governor.shares().of(Part::Recent).ceiling);
        let fetch = fetch_bytes.saturating_mul(DECODED_TIMES).min(max / 4);
        let level = Level { pressure: Pressure::None, is_full: false };
        let state = State { holders: 0, fingerprints: 0, listed: 0, level };
        Arc::new(Self { governor, max, fetch, state: Mutex::new(state), changed: Notify::new() })
    }

    /// Largest size of the columns of a set, so that two sets can be sealed at a time.
    pub(crate) fn set_bytes_max(&self) -> usize {
        self.governor.most(Part::Encode) / 2
    }

    /// Reserves the memory that a reader of the log may take before any records are requested. It waits for a limited
    /// time only: an unserved partition would be worse than exceeding the limit.
    pub(crate) async fn reader(&self, bytes: usize) -> Permit {
        match self.governor.reserve_waiting(Part::InFlight, bytes, WAIT).await {
            Ok(permit) => permit,
            Err(short) => {
                warn!(error = causes(&short), "a reader of the log exceeds its memory budget");
                let mut permit = self.governor.empty(Part::InFlight);
                permit.force_resize(bytes);
                permit
            }
        }
    }

    /// Registers a partition.
    pub(crate) fn add_partition(self: &Arc<Self>) -> PartitionMemory {
        self.update(|state| state.holders += 1);
        PartitionMemory {
            budget: Arc::clone(self),
            permit: self.governor.empty(Part::Recent),
            fingerprints: 0,
            listed: 0,
            seen: self.level(),
        }
    }

    fn level(&self) -> Level {
        self.state.lock().level
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        let before = state.level;
        change(&mut state);

        let used = self.governor.used(Part::Recent);
        let is_full = |bytes: usize| bytes.saturating_add(self.fetch) > self.max;
        let pressure = match used.saturating_sub(state.listed) {
            needed if is_full(needed) => Pressure::Hard,
            needed if needed >= self.max / 100 * SOFT_PERCENT => Pressure::Soft,
            _ => Pressure::None,
        };
        state.level = Level { pressure, is_full: is_full(used) };

        let news = state.level != before;
        drop(state);
        if news {
            self.changed.notify_waiters();
        }
    }
}

/// The memory of one partition within the budget.
#[derive(Debug)]
pub(crate) struct PartitionMemory {
    budget: Arc<MemoryBudget>,
    permit: Permit,
    /// The part of it that is for the fingerprints of closed blocks.
    fingerprints: usize,
    /// The part of it that is for listed segments.
    listed: usize,
    /// What [`Self::level`] returned last.
    seen: Level,
}

impl PartitionMemory {
    /// Reports the memory in use, and the part of it that listed segments have.
    pub(crate) fn set(&mut self, bytes: usize, listed: usize) {
        // Both change under the lock, so that no other partition sees only one of them.
        self.budget.update(|state| {
            self.permit.force_resize(bytes);
            state.listed = state.listed - self.listed + listed;
        });
        self.listed = listed;
    }

    /// Reports fetched records of `bytes` bytes, until the next call of [`Self::set`].
    pub(crate) fn add_fetched(&mut self, bytes: usize) {
        self.set(self.permit.bytes().saturating_add(bytes.saturating_mul(DECODED_TIMES)), self.listed);
    }

    /// Claims memory for the fingerprints of closed blocks. A partition gets more than its equal share of their
    /// memory only while others leave it.
    pub(crate) fn claim_fingerprints(&mut self, bytes: usize) -> bool {
        let bytes_max = self.budget.max / FINGERPRINTS_ONE_IN;
        let mut state = self.budget.state.lock();

        let all = state.fingerprints - self.fingerprints + bytes;
        let is_granted = all <= bytes_max || bytes <= bytes_max / state.holders;
        if is_granted {
            state.fingerprints = all;
            self.fingerprints = bytes;
        }
        is_granted
    }

    /// The current level.
    pub(crate) fn level(&mut self) -> Level {
        self.seen = self.budget.level();
        self.seen
    }

    /// Waits until the level differs from what [`Self::level`] returned last. Cancel-safe.
    pub(crate) async fn changed(&self) {
        loop {
            let mut changed = pin!(self.budget.changed.notified());
            changed.as_mut().enable();
            if self.budget.level() != self.seen {
                return;
            }
            changed.await;
        }
    }

    /// The budget divided equally among the partitions.
    pub(crate) fn share(&self) -> usize {
        self.budget.max / self.budget.state.lock().holders.max(1)
    }
}

impl Drop for PartitionMemory {
    fn drop(&mut self) {
        self.set(0, 0);
        self.budget.update(|state| {
            state.holders -= 1;
            state.fingerprints -= self.fingerprints;
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn pressure_follows_what_is_held() {
        let budget = MemoryBudget::new(Governor::unlimited(), 1000, 0);
        let mut one = budget.add_partition();
        let mut two = budget.add_partition();
        assert_eq!((one.share(), one.level().pressure), (500, Pressure::None));
        one.set(700, 0);
        assert_eq!(two.level().pressure, Pressure::Soft);
        two.set(301, 0);
        assert_eq!(one.level().pressure, Pressure::Hard);
        two.set(300, 0);
        assert_eq!(one.level().pressure, Pressure::Soft);
        drop(one);
        assert_eq!((two.share(), two.level().pressure), (1000, Pressure::None));
    }

    #[tokio::test]
    async fn listed_segments_fill_the_budget_without_any_pressure() {
        let budget = MemoryBudget::new(Governor::unlimited(), 1000, 0);
        let mut one = budget.add_partition();
        let mut two = budget.add_partition();
        one.set(700, 400);
        two.set(300, 0);
        assert_eq!(two.level(), Level { pressure: Pressure::None, is_full: false });

        two.set(301, 0);
        assert_eq!(two.level(), Level { pressure: Pressure::None, is_full: true });
        drop(one);
        two.set(700, 0);
        assert_eq!(two.level(), Level { pressure: Pressure::Soft, is_full: false });
    }

    #[tokio::test]
    async fn a_change_wakes_the_others() {
        let budget = MemoryBudget::new(Governor::unlimited(), 1000, 0);
        let mut one = budget.add_partition();
        let two = budget.add_partition();
        let mut waiting = Box::pin(two.changed());
        assert!(futures::poll!(&mut waiting).is_pending());
        one.set(10, 0);
        assert!(futures::poll!(&mut waiting).is_pending(), "room enough is no news");
        one.set(1001, 0);
        assert!(futures::poll!(&mut waiting).is_ready());
    }

    #[tokio::test]
    async fn a_partition_that_has_seen_a_full_budget_notices_room() {
        let budget = MemoryBudget::new(Governor::unlimited(), 1000, 0);
        let mut one = budget.add_partition();
        let mut two = budget.add_partition();
        one.set(1001, 1001);
        assert!(two.level().is_full);

        one.set(0, 0);
        assert!(futures::poll!(Box::pin(two.changed())).is_ready());
    }

    #[tokio::test]
    async fn room_for_the_next_fetch_is_kept_and_fetched_records_count() {
        let governor = Governor::unlimited();
        let budget = MemoryBudget::new(Arc::clone(&governor), 1000, 50);
        let mut one = budget.add_partition();
        one.set(850, 0);
        assert_eq!(one.level().pressure, Pressure::Soft);
        one.add_fetched(50);
        assert_eq!((governor.used(Part::Recent), one.level().pressure), (1000, Pressure::Hard));
        one.set(840, 0);
        assert_eq!(one.level().pressure, Pressure::Soft);
        drop(one);
        assert_eq!(governor.total(), 0);
    }
}
