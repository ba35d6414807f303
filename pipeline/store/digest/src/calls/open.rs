//! The open traces of hours: those in which a span that starts far from the hour can change what the hour has counted.
//! Later spans are compared with them by trace id. Does not own: which traces are open (`tally`).

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockScan};

/// An hour keeps this many open traces. It has more if, for example, the roots of traces are never sent.
const KEPT_MAX: usize = 4096;
/// The trace ids of this many row groups are read at once.
const CONCURRENT_READS_MAX: usize = 4;

/// A trace id, folded to half its size. A collision only makes an hour stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceKey(u64);

impl TraceKey {
    /// The key of a trace id.
    #[must_use]
    pub const fn of(id: &[u8; 16]) -> Self {
        let id = u128::from_be_bytes(*id);
        let high = (id >> u64::BITS) as u64;
        let low = id as u64;
        Self(high ^ low)
    }
}

/// The open traces of several hours.
#[derive(Debug)]
pub struct OpenTraces {
    /// Each trace with an hour since 1970 in which it is open, ascending.
    entries: Vec<(TraceKey, u64)>,
}

impl OpenTraces {
    /// Decodes pages, each given with its hour.
    pub fn new(pages: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let mut entries = Vec::new();
        for (hour, page) in pages {
            let (keys, _) = page.as_chunks();
            entries.extend(keys.iter().map(|key| (TraceKey(u64::from_be_bytes(*key)), hour)));
        }

        entries.sort();
        Self { entries }
    }

    /// Whether a page of this size may lack some open traces.
    #[must_use]
    pub const fn is_sample(page_bytes: u64) -> bool {
        page_bytes >= (KEPT_MAX * size_of::<TraceKey>()) as u64
    }

    /// The hours in which a trace is open.
    pub fn hours_of(&self, trace: TraceKey) -> impl Iterator<Item = u64> {
        let first = self.entries.partition_point(|(key, _)| *key < trace);
        let of_trace = self.entries[first..].iter().take_while(move |(key, _)| *key == trace);
        of_trace.map(|(_, hour)| *hour)
    }

    /// The hours in which any trace of a block is open.
    ///
    /// # Errors
    /// If the block cannot be read.
    pub async fn hours_in(&self, scan: &BlockScan) -> Result<BTreeSet<u64>, BlockError> {
        let reads: Vec<_> = (0..scan.row_groups()).map(|group| scan.runs(group)).collect();
        let mut reads = stream::iter(reads).buffer_unordered(CONCURRENT_READS_MAX).boxed();

        let mut hours = BTreeSet::new();
        while let Some(runs) = reads.try_next().await? {
            for id in runs.ids() {
                hours.extend(self.hours_of(TraceKey::of(id)));
            }
        }
        Ok(hours)
    }
}

/// Collects the open traces of one hour. If there are too many, it keeps those with the smallest keys as a sample,
/// which still shows that a consumer catches up.
#[derive(Debug, Default)]
pub(super) struct OpenTracesBuilder {
    keys: BTreeSet<TraceKey>,
}

impl OpenTracesBuilder {
    /// Goes on with the traces of a page.
    pub(super) fn resume(page: &[u8]) -> Self {
        let (keys, _) = page.as_chunks();
        Self { keys: keys.iter().map(|key| TraceKey(u64::from_be_bytes(*key))).collect() }
    }

    pub(super) fn add(&mut self, id: &[u8; 16]) {
        self.keys.insert(TraceKey::of(id));
        if self.keys.len() > KEPT_MAX {
            self.keys.pop_last();
        }
    }

    /// The page that [`OpenTraces::new`] decodes.
    pub(super) fn encode(&self) -> Bytes {
        self.keys.iter().flat_map(|key| key.0.to_be_bytes()).collect()
    }
}
