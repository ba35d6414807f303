//! The trait of the builders that compute sections from rows, and their input.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::FieldRef;
use vivace_block::EncodedColumn;
use vivace_model::scan::{Projection, TraceRuns};

use crate::{DigestError, DigestWriter};

/// The rows of a row group. One that is large once it is decoded comes in parts.
#[derive(Debug)]
pub(crate) struct RowGroup {
    /// The position of its block in the digest.
    pub(crate) block: u32,
    /// Its number in the block.
    pub(crate) number: u32,
    /// The columns that the builders have asked for.
    pub(crate) batch: RecordBatch,
    /// Attribute columns that the builders have asked for only by scope. They stay encoded, and the batch lacks them.
    pub(crate) encoded: Vec<(FieldRef, EncodedColumn)>,
    /// The id and the rows of each trace.
    pub(crate) runs: Arc<TraceRuns>,
}

/// The traces that have these rows, as if there were no others.
pub(crate) fn runs_within(runs: &Arc<TraceRuns>, rows: &Range<usize>) -> Arc<TraceRuns> {
    if rows.len() == runs.rows() {
        return Arc::clone(runs);
    }

    let clipped = runs.ids().iter().enumerate().map(|(trace, id)| {
        let own = runs.rows_of(trace);
        (id, own.end.min(rows.end).saturating_sub(own.start.max(rows.start)))
    });
    Arc::new(TraceRuns::of_runs(clipped.filter(|(_, count)| *count > 0)))
}

/// Computes one or more sections. Its methods run on a compute thread.
pub(crate) trait SectionBuilder: Send {
    /// The columns that it needs.
    fn projection(&self) -> Projection;

    /// Adds the next row group.
    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError>;

    /// Writes and ends its sections.
    fn finish(self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError>;
}
