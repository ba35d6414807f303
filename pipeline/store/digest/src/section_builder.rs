//! The trait of the builders that compute sections from rows, and their input.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::FieldRef;
use vivace_block::EncodedColumn;
use vivace_model::scan::{Projection, TraceRuns};

use crate::{DigestError, DigestWriter};

/// All rows of a row group.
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

/// Computes one or more sections. Its methods run on a compute thread.
pub(crate) trait SectionBuilder: Send {
    /// The columns that it needs.
    fn projection(&self) -> Projection;

    /// Adds the next row group.
    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError>;

    /// Writes and ends its sections.
    fn finish(self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError>;
}
