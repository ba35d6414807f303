//! The blocks and batches that are counted, and their row groups.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use object_store::path::Path;
use vivace_block::BlockScan;
use vivace_digest::DigestError;
use vivace_ledger::BlockMeta;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::START_TIME;
use vivace_spans::{assemble_trees, numbers};

use crate::times::Times;

/// Spans of which some are counted.
#[derive(Clone, Debug)]
pub struct Part {
    /// Where they are.
    pub rows: Rows,
    /// The spans that start in these times are counted. The others only complete traces.
    pub counted: Times,
    /// Whether earlier counts were made without it.
    pub is_new: bool,
}

/// Where spans are.
#[derive(Clone, Debug)]
pub enum Rows {
    /// In a block.
    Block {
        /// Its path in the store.
        path: Path,
        /// Its size.
        bytes: u64,
    },
    /// In recent data, in any order.
    Batches(Vec<RecordBatch>),
}

/// Rows in which the spans of each trace are together, and have nested sets.
#[derive(Clone, Debug)]
pub(super) enum RowGroup {
    Stored(BlockScan, usize),
    InMemory(RecordBatch, Arc<TraceRuns>),
}

impl Rows {
    /// Those of a block.
    #[must_use]
    pub fn of(block: &BlockMeta) -> Self {
        Self::Block { path: block.path(), bytes: block.bytes }
    }
}

impl RowGroup {
    /// Joins the batches, because most traces of recent data are in several. CPU-bound.
    pub(super) fn of_batches(batches: &[RecordBatch]) -> Result<Self, DigestError> {
        let all_rows: Vec<_> = batches.iter().map(|batch| 0..batch.num_rows()).collect();
        let inputs: Vec<_> = batches.iter().zip(all_rows.chunks(1)).collect();
        let (batch, runs, _) = assemble_trees(&inputs).map_err(DigestError::build)?;
        Ok(Self::InMemory(batch, Arc::new(runs)))
    }

    /// A range that contains the starts of its spans, by its statistics.
    pub(super) fn time(&self) -> Range<u64> {
        let bounds = match self {
            Self::Stored(scan, number) => scan.start_bounds(*number),
            Self::InMemory(..) => None,
        };
        bounds.map_or(0..u64::MAX, |(first, last)| first.0..last.0 + 1)
    }

    pub(super) async fn runs(&self) -> Result<Arc<TraceRuns>, DigestError> {
        match self {
            Self::Stored(scan, number) => Ok(scan.runs(*number).await?),
            Self::InMemory(_, runs) => Ok(Arc::clone(runs)),
        }
    }

    /// For each of its traces: the number of spans that start in these times.
    pub(super) async fn spans_during(
        &self,
        runs: &TraceRuns,
        times: &Times,
    ) -> Result<Vec<usize>, DigestError> {
        if times.covers(&self.time()) {
            return Ok((0..runs.len()).map(|trace| runs.rows_of(trace).len()).collect());
        }

        let projection = Projection { fixed: [START_TIME].into(), ..Projection::default() };
        let batch = match self {
            Self::Stored(scan, number) => scan.columns(*number, &projection, None).await?,
            Self::InMemory(batch, _) => batch.clone(),
        };

        let starts = starts_of(&batch)?;
        let traces = (0..runs.len()).map(|trace| &starts[runs.rows_of(trace)]);
        Ok(traces
            .map(|starts| starts.iter().filter(|start| times.contains(start.cast_unsigned())).count())
            .collect())
    }

    /// Reads the rows of some of its traces.
    pub(super) async fn read(
        &self,
        projection: &Projection,
        rows: Vec<Range<usize>>,
    ) -> Result<RecordBatch, DigestError> {
        match self {
            Self::Stored(scan, number) => {
                // The columns are fetched together, and their bytes are kept while the row group is pinned.
                let pinned = scan.pin(*number).await?;
                let with_trace_ids = false;
                pinned.prefetch(&[projection], with_trace_ids, Some(&rows)).await?;
                Ok(scan.columns(*number, projection, Some(&rows)).await?)
            }
            Self::InMemory(batch, _) if rows.first() == Some(&(0..batch.num_rows())) => Ok(batch.clone()),
            Self::InMemory(batch, _) => {
                let batch = batch.clone();
                Ok(vivace_compute::run(move || select(&batch, &rows)).await?.0)
            }
        }
    }
}

/// Copies some rows, and sorts them by trace. CPU-bound.
pub(super) fn select(
    batch: &RecordBatch,
    rows: &[Range<usize>],
) -> Result<(RecordBatch, TraceRuns), DigestError> {
    let (batch, runs, _) = assemble_trees(&[(batch, rows)]).map_err(DigestError::build)?;
    Ok((batch, runs))
}

pub(super) fn starts_of(batch: &RecordBatch) -> Result<&[i64], DigestError> {
    numbers::<TimestampNanosecondType>(batch, START_TIME).map_err(DigestError::build)
}
