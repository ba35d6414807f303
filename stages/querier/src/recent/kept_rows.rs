//! Rows of recent data that a search keeps in memory, because it needs all of them at once or several times.
//! Owns: the limit of that memory. Does not own: searches that need each row once (`search::RecentSearch`).

use std::sync::Arc;

use arrow::array::RecordBatch;
use vivace_block::Footprint;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::scan::TraceRuns;

use super::columns::RowSink;
use crate::JobError;

/// Up to this many bytes, all spans of the log are kept, so that summaries cover full traces; beyond, only those that
/// match.
const TAIL_UNFILTERED_BYTES_MAX: usize = 16 << 20;

/// Keeps rows up to a limit.
#[derive(Debug)]
pub(crate) struct KeepRows {
    /// Memory limit of the rows of one search.
    pub(crate) bytes_max: usize,
    pub(crate) memory: Arc<Governor>,
}

/// Batches sorted by trace and start.
#[derive(Debug)]
pub(crate) struct KeptRows {
    pub(crate) batches: Vec<(RecordBatch, Arc<TraceRuns>)>,
    pub(crate) memory: Permit,
    /// Memory of the batches.
    footprint: Footprint,
    /// Memory of the trace runs.
    runs_bytes: usize,
}

impl KeptRows {
    const fn bytes(&self) -> usize {
        self.footprint.bytes() + self.runs_bytes
    }
}

impl KeepRows {
    /// Adds rows that were kept apart. The result is only for searching: no more rows can be added to it.
    pub(crate) fn join(&self, all: &mut KeptRows, more: KeptRows) -> Result<(), JobError> {
        all.batches.extend(more.batches);
        all.memory.merge(more.memory);
        if all.memory.bytes() > self.bytes_max {
            return Err(JobError::TooMuch { bytes_max: self.bytes_max });
        }
        Ok(())
    }
}

impl RowSink for KeepRows {
    type Rows = KeptRows;

    fn empty(&self) -> KeptRows {
        KeptRows {
            batches: Vec::new(),
            memory: self.memory.empty(Part::Tail),
            footprint: Footprint::default(),
            runs_bytes: 0,
        }
    }

    fn takes_all(&self, rows: &KeptRows) -> bool {
        rows.bytes() < TAIL_UNFILTERED_BYTES_MAX
    }

    async fn add(
        &self,
        mut rows: KeptRows,
        batch: RecordBatch,
        runs: TraceRuns,
    ) -> Result<KeptRows, JobError> {
        rows.footprint.add(&batch);
        rows.runs_bytes += runs.memory_bytes();
        if rows.bytes() > self.bytes_max {
            return Err(JobError::TooMuch { bytes_max: self.bytes_max });
        }
        let missing = rows.bytes().saturating_sub(rows.memory.bytes());
        rows.memory.grow(missing)?;
        rows.batches.push((batch, Arc::new(runs)));
        Ok(rows)
    }
}
