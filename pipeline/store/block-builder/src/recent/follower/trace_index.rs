//! Remembers which fetches of a backlog had which traces, so that summaries and lookups after a search skip the others.
//! Guarantee: only offsets without a span of the wanted traces are skipped.

use std::sync::Arc;

use tokio::time::Instant;
use vivace_ledger::Fingerprint;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::{Offset, OffsetRange};

use crate::segment::{Rows, Segment};

/// Fewer fetches in a row are read nevertheless: a new reader of the log costs more.
const SKIPPED_FETCHES_MIN: usize = 4;
/// An index grows while this fraction of the memory for recent data is free.
const FREE_ONE_IN: usize = 8;

/// The traces of consecutive fetches, in four bytes for each trace and fetch.
#[derive(Debug)]
pub(super) struct TraceIndex {
    /// Spans that repeat one from this offset on were left out.
    pub(super) seen_from: Offset,
    /// The last record. While the log has it, it has not lost or replaced the earlier ones.
    pub(super) last: Option<(Offset, Fingerprint)>,
    pub(super) updated: Instant,
    /// Offsets, and the sorted hashes of their trace ids.
    fetches: Vec<(OffsetRange, Box<[u32]>)>,
    governor: Arc<Governor>,
    memory: Permit,
}

impl TraceIndex {
    pub(super) fn new(seen_from: Offset, governor: &Arc<Governor>) -> Self {
        let (memory, governor) = (governor.empty(Part::Tail), Arc::clone(governor));
        Self { seen_from, last: None, updated: Instant::now(), fetches: Vec::new(), governor, memory }
    }

    /// Adds the next fetch, if there is memory for it. CPU-bound.
    pub(super) fn add(&mut self, segment: &Segment, last: Option<(Offset, Fingerprint)>) {
        let mut hashes = Vec::new();
        for rows in segment.content.read().tenants.values() {
            let Rows::Open(open) = rows else { unreachable!("a follower seals no segment") };
            hashes.extend(open.block.trace_ids().map(hash));
        }
        hashes.dedup();
        hashes.sort_unstable();
        hashes.dedup();
        let most = self.governor.most(Part::Tail);
        if let Some((offset, _)) = last
            && self.governor.used(Part::Tail) < most - most / FREE_ONE_IN
            && self.memory.grow(size_of_val(hashes.as_slice())).is_ok()
        {
            self.fetches.push((OffsetRange::new(segment.offsets().start, offset.next()), hashes.into()));
            self.last = last;
        }
    }

    /// Whether it could ever save a fetch.
    pub(super) const fn is_useful(&self) -> bool {
        self.fetches.len() >= SKIPPED_FETCHES_MIN
    }

    /// The offsets that a read for these traces should skip, ascending. CPU-bound.
    pub(super) fn without(&self, traces: &[[u8; 16]]) -> Vec<OffsetRange> {
        let has_one = |hashes: &[u32]| traces.iter().any(|id| hashes.binary_search(&hash(id)).is_ok());
        let runs = self.fetches.split(|(_, hashes)| has_one(hashes));
        let runs = runs.flat_map(|run| run.chunk_by(|(before, _), (after, _)| before.end == after.start));
        let long = runs.filter(|run| run.len() >= SKIPPED_FETCHES_MIN);
        long.map(|run| OffsetRange::new(run[0].0.start, run[run.len() - 1].0.end)).collect()
    }
}

/// A collision only costs a fetch.
fn hash(id: &[u8; 16]) -> u32 {
    crc32c::crc32c(id)
}
