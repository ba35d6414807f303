//! The open traces of hours: those that lack a parent, or the consumer of a message.
//! They may go on at any time, so later spans are compared with them by trace id.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockScan};

/// An hour keeps this many. It has more if, for example, consumers begin traces of their own.
const KEPT_MAX: usize = 4096;
/// The trace ids of this many row groups are read at once.
const READS_MAX: usize = 4;

/// Half a trace id's size. A collision only makes an hour stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceKey(u64);

impl TraceKey {
    /// The key of a trace id.
    #[must_use]
    pub const fn of(id: &[u8; 16]) -> Self {
        let id = u128::from_be_bytes(*id);
        Self((id >> 64) as u64 ^ id as u64)
    }
}

/// Open traces with their hours, ascending.
#[derive(Debug)]
pub struct OpenTraces(Vec<(TraceKey, u64)>);

impl OpenTraces {
    /// Decodes pages, each given with its hour.
    pub fn new(pages: impl IntoIterator<Item = (u64, Bytes)>) -> Self {
        let mut all = Vec::new();
        for (hour, page) in pages {
            all.extend(page.as_chunks().0.iter().map(|key| (TraceKey(u64::from_be_bytes(*key)), hour)));
        }
        all.sort();
        Self(all)
    }

    /// The hours in which a trace is open.
    pub fn hours_of(&self, trace: TraceKey) -> impl Iterator<Item = u64> {
        let from_first = &self.0[self.0.partition_point(|(key, _)| *key < trace)..];
        from_first.iter().take_while(move |(key, _)| *key == trace).map(|(_, hour)| *hour)
    }

    /// The hours in which any trace of a block is open.
    ///
    /// # Errors
    /// If the block cannot be read.
    pub async fn hours_in(&self, scan: &BlockScan) -> Result<BTreeSet<u64>, BlockError> {
        let reads: Vec<_> = (0..scan.row_groups()).map(|group| scan.runs(group)).collect();
        let (mut reads, mut hours) =
            (stream::iter(reads).buffer_unordered(READS_MAX).boxed(), BTreeSet::new());
        while let Some(runs) = reads.try_next().await? {
            hours.extend(runs.ids().iter().flat_map(|id| self.hours_of(TraceKey::of(id))));
        }
        Ok(hours)
    }
}

/// Collects the open traces of one hour. Of too many it keeps a sample, which still shows that a consumer catches up.
#[derive(Debug, Default)]
pub(super) struct OpenPage {
    keys: BTreeSet<TraceKey>,
    pub(super) is_sample: bool,
}

impl OpenPage {
    pub(super) fn add(&mut self, id: &[u8; 16]) {
        self.keys.insert(TraceKey::of(id));
        if self.keys.len() > KEPT_MAX {
            self.keys.pop_last();
            self.is_sample = true;
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        self.keys.iter().flat_map(|key| key.0.to_be_bytes()).collect()
    }
}
