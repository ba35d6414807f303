//! What is done with each batch of recent data: it is searched at once, or kept.
//! Owns: the limit of the memory of kept rows.

use std::sync::Arc;

use arrow::array::RecordBatch;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::scan::TraceRuns;
use vivace_spans::Footprint;

use crate::JobError;
use crate::search::{ScanUnit, Search, SearchState};

/// Takes batches. If their source fails midway, the next one begins with an empty result, so nothing counts twice.
pub(super) trait RowSink: Sync {
    /// The rows, or what was made of them.
    type Rows: Send;

    /// The result before any rows were added.
    fn empty(&self) -> Self::Rows;

    /// Adds rows that are sorted by trace and start.
    fn add(
        &self,
        rows: Self::Rows,
        batch: RecordBatch,
        runs: TraceRuns,
    ) -> impl Future<Output = Result<Self::Rows, JobError>> + Send;
}

/// Searches each batch and drops it, so that a job has one in memory, however many there are.
pub(super) struct SearchRows<'a>(pub(super) &'a Search<'a>);

impl RowSink for SearchRows<'_> {
    type Rows = SearchState;

    fn empty(&self) -> SearchState {
        self.0.begin()
    }

    async fn add(
        &self,
        state: SearchState,
        batch: RecordBatch,
        runs: TraceRuns,
    ) -> Result<SearchState, JobError> {
        self.0.add(state, ScanUnit::Recent(batch, Arc::new(runs))).await
    }
}

/// Keeps batches up to a limit.
pub(super) struct KeepRows<'a> {
    /// Memory limit of the rows of one search.
    pub(super) bytes_max: usize,
    pub(super) memory: &'a Arc<Governor>,
}

/// Batches, and their memory.
pub(super) struct KeptRows {
    pub(super) units: Vec<ScanUnit>,
    pub(super) memory: Permit,
    /// Counts buffers that batches share once.
    footprint: Footprint,
}

impl KeepRows<'_> {
    /// Adds rows that were kept apart.
    pub(super) fn join(&self, all: &mut KeptRows, more: KeptRows) -> Result<(), JobError> {
        all.units.extend(more.units);
        all.memory.merge(more.memory);
        self.check_limit(all.memory.bytes())
    }

    /// Adds a batch, if it fits.
    pub(super) fn push(
        &self,
        rows: &mut KeptRows,
        batch: &RecordBatch,
        runs: &Arc<TraceRuns>,
    ) -> Result<(), JobError> {
        let bytes = rows.footprint.add(batch) + runs.memory_bytes();
        self.check_limit(rows.memory.bytes() + bytes)?;

        rows.memory.grow(bytes)?;
        rows.units.push(ScanUnit::Recent(batch.clone(), Arc::clone(runs)));
        Ok(())
    }

    const fn check_limit(&self, bytes: usize) -> Result<(), JobError> {
        if bytes > self.bytes_max { Err(JobError::TooMuch { bytes_max: self.bytes_max }) } else { Ok(()) }
    }
}

impl RowSink for KeepRows<'_> {
    type Rows = KeptRows;

    fn empty(&self) -> KeptRows {
        KeptRows { units: Vec::new(), memory: self.memory.empty(Part::Tail), footprint: Footprint::default() }
    }

    async fn add(
        &self,
        mut rows: KeptRows,
        batch: RecordBatch,
        runs: TraceRuns,
    ) -> Result<KeptRows, JobError> {
        self.push(&mut rows, &batch, &Arc::new(runs))?;
        Ok(rows)
    }
}
