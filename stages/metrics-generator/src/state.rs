//! The state of a slot: all that it has counted, and up to which offsets.
//! Owns: the metrics of each tenant, the position in each partition, which spans are known. It is what a snapshot has.
//! Does not own: how a tick changes it ([`crate::ticks`]), where snapshots are ([`crate::checkpoints`]).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_log::Record;
use vivace_model::{GeneratorSettings, Offset, OffsetRange, Partition, TenantId, UnixNanos};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::duplicates::Duplicates;
use crate::record_mark::RecordMark;
use crate::spans::{SpanView, read_record};
use crate::tenant_metrics::TenantMetrics;

/// Version of the format of snapshots and recorded ticks. A new field needs a `default` by which nothing changes, and
/// any other change a new version.
/// `docs/reference/formats/metrics-generator.md` says more.
pub(crate) const FORMAT: u32 = 1;
/// A span that is sent again within this many ticks counts once. They are the ten minutes in which storage knows it.
const RECENT_TICKS: usize = 40;
/// A tenant without series is forgotten after that long, with what was learned of its span names.
const TENANT_IDLE_MAX: Duration = Duration::from_hours(24);
/// Maximum number of spans in the deduplication window. With more, the window has fewer ticks.
const KNOWN_SPANS_MAX: usize = 4_000_000;

/// The state of a slot after a tick. It depends on the log and the recorded ticks alone.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SlotState {
    pub(crate) version: u32,
    /// Number of the tick; 0 before the first.
    pub(crate) sequence: u64,
    /// Time of the tick.
    pub(crate) at: UnixNanos,
    /// Number of slots that shared the partitions.
    pub(crate) slots: u32,
    /// Secret of the fingerprints, so that nobody can make two spans look the same.
    pub(crate) seed: u64,
    /// The next record of each partition. Those of other slots stay where this slot left them, until those go on.
    pub(crate) offsets: BTreeMap<Partition, Offset>,
    /// The last record that this slot has counted. It lies before that offset, unless the log has lost it.
    #[serde(default)]
    pub(crate) last: BTreeMap<Partition, RecordMark>,
    /// The records of recent ticks, oldest first: a span that is in them is a duplicate if it comes again.
    recent: VecDeque<BTreeMap<Partition, OffsetRange>>,
    pub(crate) settings: BTreeMap<TenantId, Arc<GeneratorSettings>>,
    pub(crate) tenants: BTreeMap<TenantId, TenantMetrics>,
    /// Tenants whose samples of the tick the receiver has not taken. The next tick records them.
    #[serde(skip)]
    pub(crate) behind: BTreeSet<TenantId>,
    /// There is no memory for new series. The next tick records it.
    #[serde(skip)]
    pub(crate) is_full: bool,
    /// Read again from the log after a restart.
    #[serde(skip)]
    pub(crate) duplicates: Duplicates,
}

impl SlotState {
    /// The state before the first tick.
    pub(crate) const fn new(
        seed: u64,
        slots: u32,
        at: UnixNanos,
        offsets: BTreeMap<Partition, Offset>,
    ) -> Self {
        Self {
            version: FORMAT,
            sequence: 0,
            at,
            slots,
            seed,
            offsets,
            last: BTreeMap::new(),
            recent: VecDeque::new(),
            settings: BTreeMap::new(),
            tenants: BTreeMap::new(),
            behind: BTreeSet::new(),
            is_full: false,
            duplicates: Duplicates::new(),
        }
    }

    /// Ends a tick that has read these records.
    pub(crate) fn advance(&mut self, at: UnixNanos, read: &BTreeMap<Partition, OffsetRange>) {
        self.sequence += 1;
        self.at = at;
        self.offsets.extend(read.iter().map(|(&partition, offsets)| (partition, offsets.end)));
        // A log that has lost its end gives these offsets to new records, which a restart must not take for known ones.
        for (partition, earlier) in self.recent.iter_mut().flatten() {
            if let Some(now) = read.get(partition) {
                *earlier = OffsetRange::new(earlier.start.min(now.start), earlier.end.min(now.start));
            }
        }
        self.recent.push_back(read.clone());
        while self.recent.len() > RECENT_TICKS
            || (self.recent.len() > 1 && self.duplicates.len() > KNOWN_SPANS_MAX)
        {
            self.recent.pop_front();
            self.duplicates.forget_before(self.sequence + 1 - self.recent.len() as u64);
        }
    }

    /// The samples of the tick were taken, but for those of tenants that are behind: their series stay new, or ended,
    /// until they are taken.
    pub(crate) fn written(&mut self) {
        let Self { at, tenants, settings, behind, .. } = self;
        tenants.retain(|tenant, metrics| {
            if behind.contains(tenant) {
                return true;
            }
            metrics.written();
            let is_kept = !metrics.is_idle() || at.since(metrics.touched()) < TENANT_IDLE_MAX;
            if !is_kept {
                settings.remove(tenant);
            }
            is_kept
        });
        behind.clear();
    }

    /// Whether there are no samples, and will be none before the next span.
    pub(crate) fn is_idle(&self) -> bool {
        self.tenants.values().all(TenantMetrics::is_idle)
    }

    /// Resets all series.
    pub(crate) fn reset_series(&mut self) {
        self.tenants.clear();
        self.settings.clear();
    }

    /// Bytes that it takes, estimated.
    pub(crate) fn bytes(&self) -> usize {
        self.duplicates.bytes() + self.tenants.values().map(TenantMetrics::bytes).sum::<usize>()
    }

    /// Forgets which spans are known: they belong to another log.
    pub(crate) fn forget_log(&mut self) {
        self.recent.clear();
        self.duplicates = Duplicates::new();
    }

    /// The records whose spans are known, by the number of their tick.
    pub(crate) fn recent(&self) -> Vec<(u64, Partition, OffsetRange)> {
        let first = self.sequence + 1 - self.recent.len() as u64;
        let ticks = (first..).zip(&self.recent);
        let read = ticks.flat_map(|(tick, read)| read.iter().map(move |(&p, &offsets)| (tick, p, offsets)));
        read.filter(|(.., offsets)| !offsets.is_empty()).collect()
    }

    /// Notes again that the spans of recent records are known.
    pub(crate) fn remember(&mut self, tick: u64, records: &[Record]) {
        for record in records {
            let Ok(tenant) = TenantId::of_record(record.header(TenantId::HEADER)) else { continue };
            let secret = secret_of(&tenant, self.seed);
            read_record(&record.value, &mut |span| {
                self.duplicates.insert(fingerprint(span, secret), tick);
            });
        }
    }

    /// The first record of each partition that is read after a restart from this state.
    pub(crate) fn restart_offsets(&self) -> BTreeMap<Partition, Offset> {
        let start = |partition: &Partition, next: Offset| {
            let first = self.recent.iter().find_map(|read| read.get(partition));
            first.map_or(next, |offsets| offsets.start.min(next))
        };
        self.offsets.iter().map(|(partition, &next)| (*partition, start(partition, next))).collect()
    }
}

/// The secret of a tenant's fingerprints: equal spans of two tenants are no duplicates.
pub(crate) fn secret_of(tenant: &TenantId, seed: u64) -> u64 {
    xxh3_64_with_seed(tenant.as_str().as_bytes(), seed)
}

/// What tells a span from others: its bytes, resource, scope and tenant.
pub(crate) fn fingerprint(span: &SpanView<'_>, secret: u64) -> u64 {
    xxh3_64_with_seed(span.message, secret ^ span.context)
}

#[cfg(test)]
mod tests {
    use super::*;

    const P: Partition = Partition(3);

    fn state() -> SlotState {
        SlotState::new(7, 1, UnixNanos::from_secs(1000), [(P, Offset(100))].into())
    }

    fn advance(state: &mut SlotState, records: u64) {
        let next = state.offsets[&P];
        let read = [(P, OffsetRange::new(next, Offset(next.0 + records)))].into();
        state.advance(UnixNanos(state.at.0 + 1), &read);
    }

    #[test]
    fn a_restart_reads_the_recent_ticks() {
        let mut state = state();
        assert_eq!(state.restart_offsets()[&P], Offset(100));
        assert!(state.recent().is_empty());
        for _ in 0..45 {
            advance(&mut state, 10);
        }
        assert_eq!((state.sequence, state.offsets[&P]), (45, Offset(550)));
        assert_eq!(state.restart_offsets()[&P], Offset(150));
        let recent = state.recent();
        assert_eq!(recent.len(), RECENT_TICKS);
        assert_eq!(recent[0], (6, P, OffsetRange::new(Offset(150), Offset(160))));
        assert_eq!(recent[39], (45, P, OffsetRange::new(Offset(540), Offset(550))));
    }

    #[test]
    fn a_snapshot_has_all_but_the_fingerprints() {
        let mut state = state();
        advance(&mut state, 10);
        state.duplicates.insert(1, 1);
        let json = serde_json::to_string(&state).unwrap();
        let back: SlotState = serde_json::from_str(&json).unwrap();
        assert_eq!((back.sequence, back.at, &back.offsets), (1, state.at, &state.offsets));
        assert_eq!((back.recent(), back.duplicates.len()), (state.recent(), 0));
        assert_eq!(serde_json::to_string(&back).unwrap(), json);
    }
}
