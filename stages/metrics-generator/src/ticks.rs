//! Counts the records of a tick.
//! Owns: what is recorded of a tick, so that it can be counted again with the same result; settings of tenants, which
//! change between ticks only.
//! Does not own: reading the records ([`crate::records`]), what is counted ([`crate::tenant_metrics`]).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tracing::error;
use vivace_log::Record;
use vivace_model::{GeneratorSettings, Limits, Offset, OffsetRange, Partition, TenantId, UnixNanos};
use vivace_runtime::caught_here;

use crate::record_mark::RecordMark;
use crate::spans::read_record;
use crate::state::{FORMAT, SlotState, fingerprint, secret_of};
use crate::tenant_metrics::TenantMetrics;
use crate::tick::Tick;

/// Time from tick to tick. Ticks are its multiples.
pub(crate) const INTERVAL: Duration = Duration::from_secs(15);

/// What has to be known to count a tick again.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TickRecord {
    pub(crate) version: u32,
    /// Number of the tick, from 1.
    pub(crate) sequence: u64,
    /// The writer that recorded the tick.
    pub(crate) writer: String,
    /// Its time.
    pub(crate) at: UnixNanos,
    pub(crate) slots: u32,
    pub(crate) seed: u64,
    /// The records that it counts.
    pub(crate) offsets: BTreeMap<Partition, OffsetRange>,
    /// The last record of each partition that has any in the tick.
    #[serde(default)]
    pub(crate) last: BTreeMap<Partition, RecordMark>,
    /// The first record of each partition that is read after a restart.
    pub(crate) restart_offsets: BTreeMap<Partition, Offset>,
    /// Settings of tenants that are new or have other settings than before.
    pub(crate) settings: BTreeMap<TenantId, Arc<GeneratorSettings>>,
    /// Tenants whose samples of the tick before were not taken.
    #[serde(default)]
    pub(crate) behind: BTreeSet<TenantId>,
    /// There was no memory for new series: their spans are counted in the overflow series.
    #[serde(default)]
    pub(crate) is_full: bool,
}

/// What was found in the records of a tick.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) spans: u64,
    pub(crate) duplicates: u64,
    /// Spans that cannot be read. A message around spans counts as one.
    pub(crate) unreadable: u64,
    /// Records that made counting panic.
    pub(crate) panics: u64,
    /// The log has other records than when the tick was recorded.
    pub(crate) is_other_log: bool,
}

/// A tick whose records are being counted.
#[derive(Debug)]
pub(crate) struct OpenTick {
    state: SlotState,
    record: TickRecord,
    /// Where the settings of new tenants come from; none if the tick was recorded.
    limits: Option<Arc<Limits>>,
    /// The last records that were counted.
    last: BTreeMap<Partition, RecordMark>,
    found: Found,
}

impl TickRecord {
    /// The position after this tick, without anything that was counted.
    pub(crate) fn position_after(self) -> SlotState {
        let offsets = self.offsets.iter().map(|(&partition, offsets)| (partition, offsets.end)).collect();
        let mut state = SlotState::new(self.seed, self.slots, self.at, offsets);
        (state.sequence, state.last) = (self.sequence, self.last);
        state
    }

    /// The state before this tick, if it is the first.
    pub(crate) fn state_before(&self) -> SlotState {
        let offsets = self.offsets.iter().map(|(&partition, offsets)| (partition, offsets.start)).collect();
        SlotState::new(self.seed, self.slots, before(self.at), offsets)
    }
}

/// The newest tick that is not after this time.
pub(crate) const fn tick_before(time: UnixNanos) -> UnixNanos {
    UnixNanos(time.0 - time.0 % nanos(INTERVAL))
}

/// The time of the tick before this one.
pub(crate) const fn before(at: UnixNanos) -> UnixNanos {
    UnixNanos(at.0.saturating_sub(nanos(INTERVAL)))
}

const fn nanos(duration: Duration) -> u64 {
    duration.as_secs() * 1_000_000_000
}

impl SlotState {
    /// The newest tick.
    pub(crate) const fn tick(&self) -> Tick {
        Tick { at: self.at, interval: INTERVAL }
    }

    /// The time of the next tick.
    pub(crate) const fn next_tick(&self) -> UnixNanos {
        UnixNanos(tick_before(self.at).0 + nanos(INTERVAL))
    }
}

impl OpenTick {
    /// Begins the next tick, with the settings of now. The samples of the one before were sent.
    pub(crate) fn new(
        state: SlotState,
        limits: Arc<Limits>,
        writer: &str,
        restart_offsets: BTreeMap<Partition, Offset>,
    ) -> Self {
        let changed = state.settings.iter().filter_map(|(tenant, known)| {
            let current = &limits.of(tenant).metrics_generator;
            (current != known).then(|| (tenant.clone(), Arc::clone(current)))
        });
        let nothing = |(&partition, &next): (&Partition, &Offset)| (partition, OffsetRange::new(next, next));
        let record = TickRecord {
            version: FORMAT,
            sequence: state.sequence + 1,
            writer: writer.to_owned(),
            at: state.next_tick(),
            slots: state.slots,
            seed: state.seed,
            offsets: state.offsets.iter().map(nothing).collect(),
            last: BTreeMap::new(),
            restart_offsets,
            settings: changed.collect(),
            behind: state.behind.clone(),
            is_full: state.is_full,
        };
        Self::begin(state, record, Some(limits))
    }

    /// Begins a recorded tick.
    pub(crate) fn again(state: SlotState, record: TickRecord) -> Self {
        Self::begin(state, record, None)
    }

    fn begin(mut state: SlotState, record: TickRecord, limits: Option<Arc<Limits>>) -> Self {
        state.behind.clone_from(&record.behind);
        state.written();
        for (tenant, settings) in &record.settings {
            if let Some(metrics) = state.tenants.get_mut(tenant) {
                metrics.apply(Arc::clone(settings));
                state.settings.insert(tenant.clone(), Arc::clone(settings));
            }
        }
        for metrics in state.tenants.values_mut() {
            metrics.set_full(record.is_full);
        }
        Self { state, record, limits, last: BTreeMap::new(), found: Found::default() }
    }

    /// Whether the tick was recorded before, so that its records are given.
    pub(crate) const fn is_recorded(&self) -> bool {
        self.limits.is_none()
    }

    /// What is known of the tick so far.
    pub(crate) const fn record(&self) -> &TickRecord {
        &self.record
    }

    /// The last record of a partition that earlier ticks have counted.
    pub(crate) fn counted_last(&self, partition: Partition) -> Option<RecordMark> {
        self.state.last.get(&partition).copied()
    }

    /// Notes which records of a partition were counted.
    pub(crate) fn note(&mut self, partition: Partition, offsets: OffsetRange) {
        self.record.offsets.insert(partition, offsets);
    }

    /// Counts records. One that panics is left out, so that it does not hold up all others.
    pub(crate) fn count(&mut self, partition: Partition, records: &[Record]) {
        for record in records {
            if let Err(panicked) = caught_here(|| self.count_record(record)) {
                self.found.panics += 1;
                error!(%partition, offset = %record.offset, error = %panicked, "a record cannot be counted");
            }
        }
        self.last.extend(records.last().map(|last| (partition, RecordMark::of(last))));
    }

    fn count_record(&mut self, record: &Record) {
        let Ok(tenant) = TenantId::of_record(record.header(TenantId::HEADER)) else {
            self.found.unreadable += 1;
            return;
        };
        // Clamped, so that times are in order even if clocks are not, and the same after a restart.
        let appended = record.timestamp.clamp(before(self.record.at), self.record.at);
        let secret = secret_of(&tenant, self.state.seed);
        let Self { state, record: tick, limits, found, .. } = self;
        let SlotState { settings, tenants, duplicates, .. } = state;
        let metrics = match tenants.entry(tenant) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let tenant = new.key();
                let current = limits.as_ref().map(|limits| Arc::clone(&limits.of(tenant).metrics_generator));
                let own = current.or_else(|| tick.settings.get(tenant).cloned()).unwrap_or_default();
                tick.settings.insert(tenant.clone(), Arc::clone(&own));
                settings.insert(tenant.clone(), Arc::clone(&own));
                let metrics = new.insert(TenantMetrics::new(own));
                metrics.set_full(tick.is_full);
                metrics
            }
        };
        let unreadable = read_record(&record.value, &mut |span| {
            if duplicates.insert(fingerprint(span, secret), tick.sequence) {
                found.spans += 1;
                metrics.fold(span, appended);
            } else {
                found.duplicates += 1;
            }
        });
        found.unreadable += unreadable.spans + unreadable.groups;
    }

    /// Ends the tick.
    pub(crate) fn close(self) -> (SlotState, TickRecord, Found) {
        let Self { mut state, mut record, limits, last, mut found } = self;
        if limits.is_some() {
            record.last.clone_from(&last);
        }
        found.is_other_log = last
            .iter()
            .any(|(partition, mark)| record.last.get(partition).is_some_and(|recorded| recorded != mark));
        state.last.extend(last);
        // Keep the marks of the records that were counted then, whatever the log has there now.
        state.last.extend(&record.last);
        state.slots = record.slots;
        state.advance(record.at, &record.offsets);
        let tick = state.tick();
        for metrics in state.tenants.values_mut() {
            metrics.advance(tick);
        }
        (state, record, found)
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::{Overrides, TenantLimits};

    use super::*;
    use crate::testing;

    const P: Partition = Partition(0);

    /// A record of a tenant with a span.
    fn record(offset: u64, tenant: &str, span: u8) -> Record {
        let value = testing::record(&[("service.name", "shop")], vec![testing::span(span, "get", 10)]);
        Record {
            offset: Offset(offset),
            timestamp: UnixNanos::from_secs(1000),
            key: None,
            headers: vec![(TenantId::HEADER.to_owned(), tenant.to_owned().into())],
            value: value.into(),
        }
    }

    #[test]
    fn a_recorded_tick_leads_to_the_same_state() {
        let records = [record(0, "a", 1), record(1, "b", 1), record(2, "a", 1), record(3, "no/tenant", 1)];
        let count = |mut open: OpenTick| {
            open.count(P, &records);
            open.note(P, OffsetRange::new(Offset(0), Offset(4)));
            open.close()
        };
        let first = SlotState::new(7, 1, tick_before(UnixNanos::from_secs(1000)), [(P, Offset(0))].into());
        let (state, recorded, found) = count(OpenTick::new(first, Arc::default(), "writer", BTreeMap::new()));
        assert_eq!(found, Found { spans: 2, duplicates: 1, unreadable: 1, ..Found::default() });
        assert_eq!((recorded.sequence, recorded.at), (1, UnixNanos::from_secs(1005)));
        assert_eq!(recorded.settings.len(), 2, "those of new tenants");
        let (again, same, _) = count(OpenTick::again(recorded.state_before(), recorded.clone()));
        assert_eq!(same, recorded);
        assert_eq!(serde_json::to_string(&again).unwrap(), serde_json::to_string(&state).unwrap());
    }

    #[test]
    fn a_tenant_without_spans_is_forgotten_after_a_day() {
        let first = SlotState::new(7, 1, tick_before(UnixNanos::from_secs(1000)), [(P, Offset(0))].into());
        let mut open = OpenTick::new(first, Arc::default(), "writer", BTreeMap::new());
        open.count(P, &[record(0, "a", 1)]);
        let (mut state, ..) = open.close();
        state.written();
        for (hours, is_idle, tenants) in [(0, false, 1), (1, true, 1), (25, true, 0)] {
            state.at = UnixNanos::from_secs(1005 + hours * 3600);
            (state, ..) = OpenTick::new(state, Arc::default(), "writer", BTreeMap::new()).close();
            state.written();
            let found = (state.is_idle(), state.tenants.len(), state.settings.len());
            assert_eq!(found, (is_idle, tenants, tenants), "after {hours} hours");
        }
    }

    #[test]
    fn changed_settings_are_recorded_once() {
        let first = SlotState::new(7, 1, tick_before(UnixNanos::from_secs(1000)), [(P, Offset(0))].into());
        let mut open = OpenTick::new(first, Arc::default(), "writer", BTreeMap::new());
        open.count(P, &[record(0, "a", 1)]);
        let (state, ..) = open.close();
        let changed = GeneratorSettings { max_active_series: 7, ..GeneratorSettings::default() };
        let settings = TenantLimits { metrics_generator: Arc::new(changed), ..TenantLimits::default() };
        let limits = Arc::new(Limits::new(&settings, Overrides::default()));
        let (state, recorded, _) =
            OpenTick::new(state, Arc::clone(&limits), "writer", BTreeMap::new()).close();
        assert_eq!(recorded.settings[&"a".parse().unwrap()].max_active_series, 7);
        let (_, recorded, _) = OpenTick::new(state, limits, "writer", BTreeMap::new()).close();
        assert!(recorded.settings.is_empty());
    }
}
