//! Collects the series that the jobs of a metrics query return.
//! Owns: when the results of a shard are merged, and what is lost if the shard is searched again.

use std::collections::BTreeSet;

use vivace_memory::Permit;
use vivace_proto::internal::FoundSeries;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_results::SeriesMerger;

use crate::{MemoryPermit, QueryError, compute};

/// The results that all shards of a query keep unmerged. Until its first merge, a shard is planned again alone.
const PENDING_BYTES_MAX: usize = 2 << 20;

/// The results of all shards.
pub(super) struct SeriesResults {
    /// One for each shard.
    pending: Vec<PendingSeries>,
    pub(super) merged: MergedSeries,
    /// The shards that have results in `merged`.
    merged_shards: BTreeSet<usize>,
}

/// The merged results of jobs, and their memory.
pub(super) struct MergedSeries {
    pub(super) merger: SeriesMerger,
    pub(super) memory: Permit,
}

/// Results that are not merged yet, and their memory.
#[derive(Default)]
pub(super) struct PendingSeries {
    pub(super) found: Vec<FoundSeries>,
    pub(super) permit: MemoryPermit,
}

impl SeriesResults {
    pub(super) fn new(shards: usize, empty: MergedSeries) -> Self {
        let pending = (0..shards).map(|_| PendingSeries::default()).collect();
        Self { pending, merged: empty, merged_shards: BTreeSet::new() }
    }

    /// Adds the results of a job to the pending ones of its shard.
    pub(super) fn add(
        &mut self,
        shard: usize,
        results: Vec<Found>,
        permit: MemoryPermit,
    ) -> Result<(), QueryError> {
        let pending = &mut self.pending[shard];
        pending.permit.merge(permit);

        for result in results {
            let Found::Series(series) = result else {
                return Err(QueryError::unexpected_answer());
            };
            pending.found.push(series);
        }
        Ok(())
    }

    /// Whether the pending results of a shard exceed its share of their memory.
    pub(super) fn is_full(&self, shard: usize) -> bool {
        self.pending[shard].permit.bytes() > PENDING_BYTES_MAX / self.pending.len()
    }

    /// Merges the pending results of a shard.
    pub(super) async fn merge(mut self, shard: usize) -> Result<Self, QueryError> {
        self.merged_shards.insert(shard);

        let pending = std::mem::take(&mut self.pending[shard]);
        self.merged = self.merged.add(pending).await?;
        Ok(self)
    }

    /// Merges all pending results.
    pub(super) async fn finish(self) -> Result<MergedSeries, QueryError> {
        let mut merged = self.merged;
        for pending in self.pending {
            if !pending.found.is_empty() {
                merged = merged.add(pending).await?;
            }
        }
        Ok(merged)
    }

    /// Drops the results of a shard. Merged results cannot be taken out again, so those of other shards may go with
    /// them. Returns these other shards.
    pub(super) fn reset(&mut self, shard: usize, empty: impl FnOnce() -> MergedSeries) -> BTreeSet<usize> {
        self.pending[shard] = PendingSeries::default();

        let was_merged = self.merged_shards.remove(&shard);
        if !was_merged {
            return BTreeSet::new();
        }

        self.merged = empty();
        let other_shards = std::mem::take(&mut self.merged_shards);
        for other in &other_shards {
            self.pending[*other] = PendingSeries::default();
        }
        other_shards
    }
}

impl MergedSeries {
    /// Merges results off the async threads, and reserves memory for them.
    pub(super) async fn add(mut self, pending: PendingSeries) -> Result<Self, QueryError> {
        compute(move || {
            // The permit covers the results until they are all merged.
            let PendingSeries { found, permit: _permit } = pending;

            for mut series in found {
                // Rows take many times their encoded size, so memory is reserved after each table.
                let tables = std::mem::take(&mut series.tables).into_iter();
                let tables =
                    tables.map(|table| FoundSeries { tables: vec![table], ..FoundSeries::default() });

                for part in std::iter::once(series).chain(tables) {
                    self.merger.add(part).map_err(QueryError::of_evaluation)?;
                    self.memory.resize(self.merger.bytes())?;
                }
            }
            Ok(self)
        })
        .await
    }
}
