//! Finds where a slot goes on: from its checkpoints, and from those of slots that had its partitions before.
//! Owns: when series restart because the log or the bucket has lost something.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tracing::{info, warn};
use vivace_model::{Offset, UnixNanos, nanos};

use super::{CLOCK_ERROR_MAX, SNAPSHOT_EVERY, Slot};
use crate::error::SlotError;
use crate::old_checkpoints;
use crate::records::Cut;
use crate::seek::first_since;
use crate::state::SlotState;
use crate::ticks::{OpenTick, before, tick_before};

/// A slot with another number of slots beside it is over when it has recorded no tick for that long.
const OTHER_SLOTS_SILENCE: Duration = Duration::from_secs(45);

impl Slot {
    /// Goes on from the newest checkpoint.
    pub(super) async fn restore(&mut self) -> Result<SlotState, SlotError> {
        old_checkpoints::move_to_current_name(&self.shared, self.receiver()).await;
        let state = self.newest_state().await?;
        let state = self.find_starts(state).await?;
        self.records.retain(|partition, _| partition.0 % state.slots == self.number);
        info!(
            slot = self.number,
            receiver = self.receiver().name,
            tick = state.sequence,
            "metrics continue from the newest checkpoint"
        );
        Ok(state)
    }

    /// Loads the newest snapshot, and counts the ticks that were recorded since. Sends the last one, since nobody knows
    /// whether that was done.
    async fn newest_state(&mut self) -> Result<SlotState, SlotError> {
        // Before the others are read: another process may still record ticks.
        let newest = self.checkpoints.newest_tick().await?;
        let mut state = match self.checkpoints.newest_snapshot().await? {
            Some(state) => {
                self.compare_last(&state).await?;
                self.remember(state).await?
            }
            None => match self.checkpoints.tick(1).await? {
                Some(first) => first.state_before(),
                None => self.first_state(),
            },
        };
        self.next_snapshot = state.sequence + SNAPSHOT_EVERY;
        self.restart_offsets = state.restart_offsets();
        while let Some(recorded) = self.checkpoints.tick(state.sequence + 1).await? {
            let open = vivace_compute::run(move || OpenTick::again(state, recorded)).await;
            (state, _) = self.count(open).await?;
        }
        if let Some(newest) = newest.filter(|newest| newest.sequence > state.sequence) {
            warn!(
                slot = self.number,
                missing = state.sequence + 1,
                newest = newest.sequence,
                "checkpoints were deleted from the bucket: all series restart after the newest tick"
            );
            let state = newest.position_after();
            (self.next_snapshot, self.restart_offsets) = (0, state.restart_offsets());
            return Ok(state);
        }
        if self.is_other_log {
            state.forget_log();
        }
        if self.has_gap || self.is_other_log {
            // Receivers take a counter that went back as a new one, and would add all of it again.
            warn!(
                slot = self.number,
                "spans of the last ticks are no longer in the log, or it is another one: all series restart"
            );
            state.reset_series();
            // The next tick stores a snapshot.
            self.next_snapshot = 0;
        } else if state.sequence > 0 {
            // Report progress, as the restore may take long.
            self.note_tick(before(state.at), &state.behind);
            self.send(&mut state).await;
        }
        Ok(state)
    }

    /// The state of a slot that never ran.
    fn first_state(&self) -> SlotState {
        let seed = u64::from_le_bytes(self.shared.dependencies.random.bytes());
        SlotState::new(seed, self.shared.config.slots, self.first_tick(), BTreeMap::new())
    }

    /// The tick before the first one of a slot that never ran.
    fn first_tick(&self) -> UnixNanos {
        let age = nanos(self.shared.config.start_age);
        tick_before(UnixNanos(self.shared.dependencies.clock.now().0.saturating_sub(age)))
    }

    /// Notices a log that has other records, or none, where the snapshot has counted some.
    async fn compare_last(&mut self, state: &SlotState) -> Result<(), SlotError> {
        for (&partition, &next) in &state.offsets {
            self.is_other_log |= self.first_uncounted(state, partition).await? < next;
        }
        Ok(())
    }

    /// Reads again which spans are known.
    async fn remember(&mut self, mut state: SlotState) -> Result<SlotState, SlotError> {
        for (tick, partition, offsets) in state.recent() {
            self.begin(partition, offsets.start, Cut::Before(offsets.end)).await?;
            while let Some(records) = self.next_records(partition).await? {
                let remember = move || {
                    state.remember(tick, &records);
                    state
                };
                state = vivace_compute::run(remember).await;
            }
        }
        Ok(state)
    }

    /// Finds where to begin in each partition: where this slot or another one left it, or at its first record if it is
    /// new. A first start counts what is younger than `start_age`.
    async fn find_starts(&self, mut state: SlotState) -> Result<SlotState, SlotError> {
        let slots = self.shared.config.slots;
        if state.sequence > 0 {
            self.check_slots(state.slots, state.at)?;
        }
        let mut known = state.offsets.clone();
        for other in self.checkpoints.other_slots().await {
            let newest = other.newest_tick().await?;
            if let Some(tick) = &newest {
                self.check_slots(tick.slots, tick.at)?;
            }
            if self.number == 0 && other.slot() >= slots && state.slots != slots {
                self.finish(other.slot()).await?;
            }
            // We have taken over from a slot that ended before our last tick. The log may be shorter by now.
            let has_run = state.sequence > 0 && state.slots == slots;
            let newest = newest.filter(|tick| !(has_run && other.slot() >= slots && tick.at < state.at));
            for (partition, offsets) in newest.map(|tick| tick.offsets).unwrap_or_default() {
                let next = known.entry(partition).or_insert(offsets.end);
                *next = offsets.end.max(*next);
            }
        }
        let (log, topic) = self.spans();
        for partition in self.partitions().await? {
            let start = match known.get(&partition) {
                Some(&next) => next,
                None if state.sequence > 0 => Offset::ZERO,
                None => {
                    self.retries
                        .ask("find the first record", || first_since(log, topic, partition, state.at))
                        .await?
                }
            };
            if state.offsets.insert(partition, start) != Some(start) {
                state.last.remove(&partition);
            }
        }
        state.slots = slots;
        Ok(state)
    }

    /// Refuses to run beside processes that share the partitions in another way, whose last tick was at that time.
    fn check_slots(&self, found: u32, at: UnixNanos) -> Result<(), SlotError> {
        let (now, expected) = (self.shared.dependencies.clock.now(), self.shared.config.slots);
        let is_recent = now.since(at) < OTHER_SLOTS_SILENCE && at.since(now) < CLOCK_ERROR_MAX;
        if found == expected || !is_recent {
            return Ok(());
        }
        Err(SlotError::OtherSlots { found, expected, silence: OTHER_SLOTS_SILENCE.as_secs() })
    }

    /// Sends the last samples of a slot that nobody runs any more, as there are fewer slots now.
    async fn finish(&self, slot: u32) -> Result<(), SlotError> {
        let mut last = Self::new(Arc::clone(&self.shared), self.receiver, slot);
        last.newest_state().await?;
        self.shared.metrics().forget(slot, &self.receiver().name);
        self.shared.status.forget(slot);
        Ok(())
    }

    /// Forgets where we left partitions that their new slots have taken over. If the log lost its end, these offsets
    /// would make those slots skip records at their next start.
    pub(super) async fn forget_handed_over(&self, state: &mut SlotState) -> Result<(), SlotError> {
        let slots = state.slots;
        if state.offsets.keys().all(|partition| partition.0 % slots == self.number) {
            return Ok(());
        }
        for other in self.checkpoints.other_slots().await {
            let Some(tick) = other.newest_tick().await?.filter(|tick| tick.slots == slots) else { continue };
            for (partition, offsets) in tick.offsets {
                let is_passed = state.offsets.get(&partition).is_some_and(|left| *left <= offsets.end);
                if is_passed && partition.0 % slots == other.slot() {
                    state.offsets.remove(&partition);
                    state.last.remove(&partition);
                }
            }
        }
        Ok(())
    }
}
