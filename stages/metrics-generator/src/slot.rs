//! Runs a slot for one receiver:
//! `restore -> (wait for a tick -> count its records -> record it -> send -> snapshot) -> ...`.
//! Owns: the order of these steps.
//! Does not own: each of the steps; who runs the slot ([`crate::generator`]).
//! Guarantee: what is sent of a tick was recorded before, so it can be sent again with the same bits. A tick is
//! recorded only once the samples of the one before were acknowledged, but for those of tenants that it names. Dropping
//! the slot at any moment loses and doubles nothing.

mod restore;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
use vivace_api::generator::TickStatus;
use vivace_log::{Log, Record};
use vivace_memory::{Part, Permit};
use vivace_model::{ErrorKind, Offset, Partition, TenantId, UnixNanos, causes};

use crate::checkpoints::Checkpoints;
use crate::delivery::Delivery;
use crate::error::SlotError;
use crate::fail_points;
use crate::metrics::SlotMetrics;
use crate::records::{Cut, PartitionRecords};
use crate::retries::RetryContext;
use crate::seek::{CountedUntil, first_from, first_uncounted};
use crate::shared::{NamedReceiver, Shared};
use crate::state::SlotState;
use crate::ticks::{INTERVAL, OpenTick, TickRecord, tick_before};

/// Number of ticks between two snapshots. It bounds what a restart has to count again.
const SNAPSHOT_EVERY: u64 = 20;
/// The status is as of a tick with such a number.
const STATUS_EVERY: u64 = 4;
/// After this time without a recorded tick, for example because the receiver was down or the process was suspended, the
/// slot looks for newer checkpoints. They are kept for longer.
const SILENCE_MAX: Duration = Duration::from_hours(1);
/// After a break of this length, ticks without series and records are left out: they would take long to make up for.
const BREAK_MIN: Duration = Duration::from_hours(1);
/// If the last tick is further in the future, it had the time of a wrong clock. Receivers take no samples of then.
const CLOCK_ERROR_MAX: Duration = Duration::from_mins(10);

/// A slot.
#[derive(Debug)]
pub(crate) struct Slot {
    shared: Arc<Shared>,
    /// Index in the list of receivers.
    receiver: usize,
    number: u32,
    checkpoints: Checkpoints,
    retries: RetryContext,
    metrics: SlotMetrics,
    delivery: Delivery,
    memory: Permit,
    /// The name by which the slot recognises its own ticks.
    writer: String,
    records: BTreeMap<Partition, PartitionRecords>,
    /// Number of the tick after which the next snapshot is due.
    next_snapshot: u64,
    /// Where a restart from the newest snapshot begins to read.
    restart_offsets: BTreeMap<Partition, Offset>,
    /// When the checkpoints were known to be the newest.
    current_at: UnixNanos,
    /// Records that a recorded tick has counted are no longer in the log.
    has_gap: bool,
    /// The topic has lost its end or was created again, so that offsets have another meaning.
    is_other_log: bool,
    /// There is no memory for new series.
    is_full: bool,
}

impl Slot {
    pub(crate) fn new(shared: Arc<Shared>, receiver: usize, number: u32) -> Self {
        let named = &shared.receivers[receiver];
        let random = u64::from_le_bytes(shared.dependencies.random.bytes());
        Self {
            receiver,
            number,
            checkpoints: shared.checkpoints(named, number),
            retries: shared.retries(),
            metrics: shared.metrics().of_slot(number, &named.name),
            delivery: Delivery::new(number),
            memory: shared.dependencies.memory.empty(Part::Series),
            writer: format!("{random:016x}"),
            records: BTreeMap::new(),
            next_snapshot: SNAPSHOT_EVERY,
            restart_offsets: BTreeMap::new(),
            current_at: shared.dependencies.clock.now(),
            has_gap: false,
            is_other_log: false,
            is_full: false,
            shared,
        }
    }

    /// Runs until something is wrong with the checkpoints or the log. Cancel-safe.
    pub(crate) async fn run(mut self) -> Result<Infallible, SlotError> {
        let mut state = self.restore().await?;
        loop {
            state = self.next_tick(state).await?;
        }
    }

    /// Waits for the next tick, counts it, and sends its samples.
    async fn next_tick(&mut self, mut state: SlotState) -> Result<SlotState, SlotError> {
        self.wait_for_tick(&mut state).await?;
        self.add_partitions(&mut state).await?;
        let limits = self.shared.dependencies.limits.current();
        let (writer, restart_offsets) = (self.writer.clone(), self.restart_offsets.clone());
        let begin = move || OpenTick::new(state, limits, &writer, restart_offsets);
        let open = vivace_compute::run(begin).await;
        let (mut state, recorded) = self.count(open).await?;
        fail_points::COUNTED.pass().await?;
        self.record(&recorded).await?;
        fail_points::RECORDED.pass().await?;
        self.send(&mut state).await;
        fail_points::SENT.pass().await?;
        if self.shared.restarts.forget(self.number, self.receiver) {
            info!(slot = self.number, receiver = self.receiver().name, "metrics go on");
        }
        self.metrics.tick_timestamp.set(gauge(state.at.as_secs()));
        self.metrics.known_spans.set(gauge(state.duplicates.len() as u64));
        if state.sequence.is_multiple_of(STATUS_EVERY) {
            state = self.report(state).await;
        }
        state = self.reset_after_redaction(state).await;
        if state.sequence >= self.next_snapshot {
            self.forget_handed_over(&mut state).await?;
            state = self.store_snapshot(state).await;
            fail_points::SNAPSHOT.pass().await?;
        }
        Ok(state)
    }

    /// The time from which the next tick follows: usually that of the last one.
    pub(crate) async fn last_tick(&self, state: &SlotState) -> Result<UnixNanos, SlotError> {
        let now = tick_before(self.shared.dependencies.clock.now());
        if state.at.since(now) > CLOCK_ERROR_MAX {
            let (slot, last) = (self.number, state.at.as_secs());
            warn!(
                slot,
                last, "the last tick is in the future: the clock was wrong, and samples go back to now"
            );
            return Ok(now);
        }
        if now.since(state.at) < BREAK_MIN || !state.is_idle() {
            return Ok(state.at);
        }
        let mut last = now;
        for &partition in state.offsets.keys() {
            if partition.0 % self.shared.config.slots == self.number {
                let ((log, topic), next) = (self.spans(), self.first_uncounted(state, partition).await?);
                let first = self
                    .retries
                    .ask("find the next record", || first_from(log, topic, partition, next))
                    .await?;
                last = first.map_or(last, |first| last.min(tick_before(first.timestamp)));
            }
        }
        Ok(last.max(state.at))
    }

    async fn first_uncounted(&self, state: &SlotState, partition: Partition) -> Result<Offset, SlotError> {
        let next = state.offsets.get(&partition).copied().unwrap_or(Offset::ZERO);
        let counted = CountedUntil { next, last: state.last.get(&partition).copied(), at: state.at };
        let (log, topic) = self.spans();
        Ok(self
            .retries
            .ask("compare the last record", || first_uncounted(log, topic, partition, counted))
            .await?)
    }

    /// The partitions that the topic has now for this slot.
    async fn partitions(&self) -> Result<Vec<Partition>, SlotError> {
        let (log, topic) = self.spans();
        let count = self.retries.ask("look the topic up", || log.describe(topic)).await?.partitions;
        Ok((self.number..count).step_by(self.shared.config.slots as usize).map(Partition).collect())
    }

    /// Counts new partitions from their first record on.
    async fn add_partitions(&self, state: &mut SlotState) -> Result<(), SlotError> {
        for partition in self.partitions().await? {
            state.offsets.entry(partition).or_insert(Offset::ZERO);
        }
        Ok(())
    }

    /// The log, and the topic of the spans.
    fn spans(&self) -> (&dyn Log, &str) {
        (self.shared.dependencies.log.as_ref(), &self.shared.topics.spans)
    }

    async fn wait_for_tick(&self, state: &mut SlotState) -> Result<(), SlotError> {
        loop {
            state.at = self.last_tick(state).await?;
            let pause = state.next_tick().since(self.shared.dependencies.clock.now());
            if pause.is_zero() {
                return Ok(());
            }
            // Somebody may set the clock meanwhile.
            sleep(pause.min(INTERVAL)).await;
        }
    }

    /// Counts the records of a tick: those that were recorded, or else those there are.
    async fn count(&mut self, mut open: OpenTick) -> Result<(SlotState, TickRecord), SlotError> {
        let TickRecord { at, offsets, .. } = open.record().clone();
        let now = self.shared.dependencies.clock.now();
        let future = UnixNanos(now.0 + u64::try_from(INTERVAL.as_nanos()).unwrap_or(u64::MAX));
        let (is_recorded, mut waiting) = (open.is_recorded(), 0);
        for (partition, offsets) in offsets {
            let cut = match is_recorded {
                true if offsets.is_empty() => continue,
                true => Cut::Before(offsets.end),
                // The partition belongs to another slot now.
                false if partition.0 % self.shared.config.slots != self.number => continue,
                false => Cut::At { tick: at, future, last: open.counted_last(partition) },
            };
            let lost = self.begin(partition, offsets.start, cut).await?;
            self.shared.metrics().lost_records.inc_by(lost);
            while let Some(records) = self.next_records(partition).await? {
                let damaged = records.iter().filter(|record| record.is_damaged()).count();
                self.shared.metrics().lost_records.inc_by(damaged as u64);
                let count = move || {
                    open.count(partition, &records);
                    open
                };
                open = vivace_compute::run(count).await;
            }
            let Some(records) = self.records.get(&partition) else { continue };
            if is_recorded {
                self.has_gap |= records.read() != offsets;
            } else {
                open.note(partition, records.read());
                waiting += records.waiting();
            }
        }
        let (state, recorded, found) = vivace_compute::run(move || open.close()).await;
        self.is_other_log |= found.is_other_log;
        self.shared.metrics().found(found);
        self.metrics.waiting_records.set(gauge(waiting));
        debug!(slot = self.number, tick = recorded.sequence, ?found, waiting, "tick counted");
        Ok((state, recorded))
    }

    /// Begins to read the records of a tick; returns how many are lost.
    async fn begin(&mut self, partition: Partition, from: Offset, cut: Cut) -> Result<u64, SlotError> {
        let Shared { dependencies, topics, .. } = &*self.shared;
        let records = self.records.entry(partition).or_insert_with(|| {
            PartitionRecords::new(Arc::clone(&dependencies.log), topics.spans.as_str().into(), partition)
        });
        let mut retries = self.retries.of("look a partition up");
        loop {
            match records.begin(from, cut).await {
                Err(error) if error.kind() == ErrorKind::Unavailable => retries.after(&error).await,
                begun => return Ok(begun?),
            }
        }
    }

    async fn next_records(&mut self, partition: Partition) -> Result<Option<Vec<Record>>, SlotError> {
        let Some(records) = self.records.get_mut(&partition) else { return Ok(None) };
        let mut retries = self.retries.of("read the spans");
        loop {
            match records.next().await {
                Err(error) if error.kind() == ErrorKind::Unavailable => retries.after(&error).await,
                found => return Ok(found?),
            }
        }
    }

    async fn record(&mut self, tick: &TickRecord) -> Result<(), SlotError> {
        let now = self.shared.dependencies.clock.now();
        if now.since(self.current_at) > SILENCE_MAX {
            return Err(SlotError::Silent);
        }
        self.checkpoints.record(tick).await?;
        self.current_at = now;
        Ok(())
    }

    /// Sends the samples of the newest tick. Ends when the receiver has taken or refused all, but for tenants that are
    /// behind.
    async fn send(&mut self, state: &mut SlotState) {
        self.account(state);
        let Shared { dependencies, receivers, .. } = &*self.shared;
        let limits = dependencies.limits.current();
        let next_tick = Instant::now() + state.next_tick().since(dependencies.clock.now());
        let receiver = &receivers[self.receiver];
        state.behind = self.delivery.send(receiver, state, &limits, next_tick).await;
        self.metrics.tenants_behind.set(gauge(state.behind.len() as u64));
        self.note_tick(state.at, &state.behind);
    }

    /// Reserves the memory that the state has. If there is no more, the next tick begins no new series.
    fn account(&mut self, state: &mut SlotState) {
        let (bytes, was_full) = (state.bytes(), self.is_full);
        // Reserve all of it again: bytes that `force_resize` put above the limit must not count as reserved.
        self.memory.shrink_to(0);
        let reserved = self.memory.grow(bytes);
        self.is_full = reserved.is_err();
        if let Err(short) = reserved
            && !was_full
        {
            let error = causes(&short);
            warn!(
                slot = self.number,
                error, "no memory for new series: spans are counted in those of the overflow"
            );
        }
        self.memory.force_resize(bytes);
        state.is_full = self.is_full;
    }

    /// Tells the status how far the slot is.
    fn note_tick(&self, at: UnixNanos, behind: &BTreeSet<TenantId>) {
        let tick = TickStatus {
            tick: at.as_secs(),
            waiting_records: self.metrics.waiting_records.get(),
            tenants_behind: behind.clone(),
        };
        self.shared.status.set_tick(self.number, &self.receiver().name, tick);
    }

    async fn store_snapshot(&mut self, state: SlotState) -> SlotState {
        let (state, is_stored) = self.checkpoints.store_snapshot(state).await;
        if is_stored {
            self.next_snapshot = state.sequence + SNAPSHOT_EVERY;
            self.restart_offsets = state.restart_offsets();
            self.checkpoints.clean().await;
        }
        state
    }

    /// Restarts all series once a redaction's spans are counted, because labels and span names may quote them. After a
    /// failure, the next tick tries again.
    async fn reset_after_redaction(&mut self, mut state: SlotState) -> SlotState {
        let key = (self.number, self.receiver);
        let redacted = self.shared.resets.lock().get(&key).copied();
        let Some(redacted) = redacted.filter(|redacted| *redacted < state.at) else { return state };

        state.reset_series();
        self.next_snapshot = 0;
        let state = self.store_snapshot(state).await;
        if self.next_snapshot > 0 && self.checkpoints.delete_snapshots_before(state.sequence).await {
            info!(slot = self.number, "all series restart after a redaction");
            self.shared.resets.lock().retain(|slot, time| (*slot, *time) != (key, redacted));
        }
        state
    }

    /// Updates the status, which looks at all series.
    async fn report(&self, state: SlotState) -> SlotState {
        let look = move || {
            let tenants = state.tenants.iter().map(|(tenant, metrics)| (tenant.clone(), metrics.status()));
            let tenants: BTreeMap<_, _> = tenants.collect();
            (state, tenants)
        };
        let (state, tenants) = vivace_compute::run(look).await;
        self.metrics.series.set(tenants.values().map(|tenant| i64::from(tenant.series)).sum());
        self.metrics.series_demand.set(gauge(tenants.values().map(|tenant| tenant.series_demand).sum()));
        self.metrics.overflowed_spans.set(gauge(tenants.values().map(|tenant| tenant.overflowed).sum()));
        self.shared.status.set_tenants(self.number, &self.receiver().name, tenants);
        state
    }

    fn receiver(&self) -> &NamedReceiver {
        &self.shared.receivers[self.receiver]
    }
}

fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}
