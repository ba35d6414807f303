//! The open traces of hours: those in which a span that starts far from a period can change what it has counted.
//! Later spans are compared with them by trace id. Does not own: which traces are open (`tally`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockScan};

use super::period::{PERIODS_PER_HOUR, Period};
use crate::trace_ids;

/// An hour keeps this many open traces. It has more if, for example, the roots of traces are never sent.
const KEPT_MAX: usize = 4096;
/// The trace ids of this many row groups are read at once.
const CONCURRENT_READS_MAX: usize = 4;
/// An entry of a page has a bit for each period in which its trace is open, and the key above these.
const PERIOD_BITS: u64 = (1 << PERIODS_PER_HOUR) - 1;

/// The leading bits of the hash of a trace id. A collision only makes a period stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceKey(u64);

impl TraceKey {
    /// The key of a trace id.
    #[must_use]
    pub fn of(id: &[u8; 16]) -> Self {
        Self(trace_ids::hash(id) & !PERIOD_BITS)
    }
}

/// The open traces of several hours.
#[derive(Debug)]
pub struct OpenTraces {
    /// Each trace with a period in which it is open, ascending.
    entries: Vec<(TraceKey, Period)>,
}

impl OpenTraces {
    /// Decodes pages, each given with its hour since 1970.
    pub fn new(pages: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let mut entries = Vec::new();
        for (hour, page) in pages {
            for (key, bits) in entries_of(&page) {
                let periods = Period::all_of(hour).filter(|period| bits & bit_of(*period) != 0);
                entries.extend(periods.map(|period| (key, period)));
            }
        }

        entries.sort();
        Self { entries }
    }

    /// Whether a page of this size may lack some open traces.
    #[must_use]
    pub const fn is_sample(page_bytes: u64) -> bool {
        page_bytes >= (KEPT_MAX * size_of::<TraceKey>()) as u64
    }

    /// The periods in which a trace is open.
    pub fn periods_of(&self, trace: TraceKey) -> impl Iterator<Item = Period> {
        let first = self.entries.partition_point(|(key, _)| *key < trace);
        let of_trace = self.entries[first..].iter().take_while(move |(key, _)| *key == trace);
        of_trace.map(|(_, period)| *period)
    }

    /// The periods in which any trace of a block is open.
    ///
    /// # Errors
    /// If the block cannot be read.
    pub async fn periods_in(&self, scan: &BlockScan) -> Result<BTreeSet<Period>, BlockError> {
        let reads: Vec<_> = (0..scan.row_groups()).map(|group| scan.runs(group)).collect();
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_READS_MAX).boxed();

        let mut periods = BTreeSet::new();
        while let Some(runs) = reads.try_next().await? {
            for id in runs.ids() {
                periods.extend(self.periods_of(TraceKey::of(id)));
            }
        }
        Ok(periods)
    }
}

/// Collects the open traces of one hour. If there are too many, it keeps those with the smallest keys as a sample,
/// which still shows that a consumer catches up.
#[derive(Debug, Default)]
pub(super) struct OpenTracesBuilder {
    /// The bits of each trace's periods.
    traces: BTreeMap<TraceKey, u64>,
}

impl OpenTracesBuilder {
    /// Goes on with the traces of a page.
    pub(super) fn resume(page: &[u8]) -> Self {
        Self { traces: entries_of(page).collect() }
    }

    pub(super) fn add(&mut self, id: &[u8; 16], period: Period) {
        *self.traces.entry(TraceKey::of(id)).or_default() |= bit_of(period);
        if self.traces.len() > KEPT_MAX {
            self.traces.pop_last();
        }
    }

    /// The page that [`OpenTraces::new`] decodes.
    pub(super) fn encode(&self) -> Bytes {
        self.traces.iter().flat_map(|(key, bits)| (key.0 | bits).to_be_bytes()).collect()
    }
}

/// The traces of a page, with the bits of their periods.
fn entries_of(page: &[u8]) -> impl Iterator<Item = (TraceKey, u64)> {
    let (entries, _) = page.as_chunks();
    let entries = entries.iter().copied().map(u64::from_be_bytes);
    entries.map(|entry| (TraceKey(entry & !PERIOD_BITS), entry & PERIOD_BITS))
}

const fn bit_of(period: Period) -> u64 {
    1 << period.position_in_hour()
}
