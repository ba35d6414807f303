//! The blocks that are counted, and their row groups.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use vivace_block::BlockScan;
use vivace_digest::DigestError;
use vivace_ledger::BlockMeta;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::START_TIME;
use vivace_spans::{assemble_trees, numbers};

use crate::times::Times;

/// A block, of whose spans some are counted.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    pub(crate) block: Arc<BlockMeta>,
    /// The spans that start in these times are counted. The others only complete traces.
    pub(crate) counted: Times,
    /// Whether earlier counts were made without it.
    pub(crate) is_new: bool,
}

/// Rows in which the spans of each trace are together, and have nested sets.
#[derive(Clone, Debug)]
pub(super) struct RowGroup {
    /// The index of its part; none if it is distant.
    pub(super) part: Option<usize>,
    pub(super) scan: BlockScan,
    pub(super) number: usize,
}

/// Some rows of a row group.
#[derive(Debug)]
pub(super) struct ReadRows {
    pub(super) batch: RecordBatch,
    /// The index of their part; none if they are distant.
    pub(super) part: Option<usize>,
}

impl RowGroup {
    /// A range that contains the starts of its spans, by its statistics.
    pub(super) fn time(&self) -> Range<u64> {
        self.scan.start_bounds(self.number).map_or(0..u64::MAX, |(first, last)| first.0..last.0 + 1)
    }

    /// Whether it may have a span that is new or counted.
    pub(super) fn may_be_needed(&self, all: &[Part]) -> bool {
        self.part.is_some_and(|part| all[part].is_new || all[part].counted.overlaps(&self.time()))
    }

    pub(super) async fn runs(&self) -> Result<Arc<TraceRuns>, DigestError> {
        Ok(self.scan.runs(self.number).await?)
    }

    /// For each of its traces: whether it has a span that is counted.
    pub(super) async fn needed_traces(
        &self,
        runs: &TraceRuns,
        all: &[Part],
    ) -> Result<Vec<bool>, DigestError> {
        let Some(counted) = self.part.map(|part| &all[part].counted) else {
            return Ok(vec![false; runs.len()]);
        };
        if counted.covers(&self.time()) {
            return Ok(vec![true; runs.len()]);
        }

        let projection = Projection { fixed: [START_TIME].into(), ..Projection::default() };
        let batch = self.scan.columns(self.number, &projection, None).await?;
        let starts = starts_of(&batch)?;
        let is_needed = |trace| runs.rows_of(trace).any(|row| counted.contains(starts[row].cast_unsigned()));
        Ok((0..runs.len()).map(is_needed).collect())
    }

    /// Reads the rows of some of its traces.
    pub(super) async fn read(
        &self,
        projection: &Projection,
        rows: Vec<Range<usize>>,
    ) -> Result<ReadRows, DigestError> {
        // The columns are fetched together, and their bytes are kept while the row group is pinned.
        let pinned = self.scan.pin(self.number).await?;
        let with_trace_ids = false;
        pinned.prefetch(&[projection], with_trace_ids, Some(&rows)).await?;

        Ok(ReadRows {
            batch: self.scan.columns(self.number, projection, Some(&rows)).await?,
            part: self.part,
        })
    }
}

impl ReadRows {
    /// Copies some rows, and sorts them by trace. CPU-bound.
    pub(super) fn select(&self, rows: &[Range<usize>]) -> Result<Self, DigestError> {
        let (batch, ..) = assemble_trees(&[(&self.batch, rows)]).map_err(DigestError::build)?;
        Ok(Self { batch, part: self.part })
    }
}

pub(super) fn starts_of(batch: &RecordBatch) -> Result<&[i64], DigestError> {
    numbers::<TimestampNanosecondType>(batch, START_TIME).map_err(DigestError::build)
}
