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
use vivace_spans::{assemble_trees, numbers, with_all_rows};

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
    /// In recent data, in any order. All such parts are assembled together, because most traces are in several.
    Batches(Vec<RecordBatch>),
}

/// Rows in which the spans of each trace are together, and have nested sets.
#[derive(Clone, Debug)]
pub(super) enum RowGroup {
    Stored {
        /// The index of its part; none if it is distant.
        part: Option<usize>,
        scan: BlockScan,
        number: usize,
    },
    InMemory {
        /// The index of each row's part.
        parts: Arc<[usize]>,
        batch: RecordBatch,
        runs: Arc<TraceRuns>,
    },
}

/// Some rows of a row group.
#[derive(Debug)]
pub(super) struct ReadRows {
    pub(super) batch: RecordBatch,
    /// The index of each row's part; none if it is distant.
    pub(super) parts: Vec<Option<usize>>,
}

impl Rows {
    /// Those of a block.
    #[must_use]
    pub fn of(block: &BlockMeta) -> Self {
        Self::Block { path: block.path(), bytes: block.bytes }
    }
}

impl Part {
    /// Whether a span with this start makes its trace one to look at.
    fn has_new_or_counted(&self, start: i64) -> bool {
        self.is_new || self.counted.contains(start.cast_unsigned())
    }
}

impl RowGroup {
    /// Joins batches, each of which comes with the index of its part. CPU-bound.
    pub(super) fn of_batches(batches: &[(usize, RecordBatch)]) -> Result<Self, DigestError> {
        let assembled = with_all_rows(batches.iter().map(|(_, batch)| batch), assemble_trees);
        let (batch, runs, sources) = assembled.map_err(DigestError::build)?;
        let parts = sources.into_iter().map(|(input, _)| batches[input].0).collect();
        Ok(Self::InMemory { parts, batch, runs: Arc::new(runs) })
    }

    /// The index of the part of its first row; none if it is distant.
    pub(super) fn part(&self) -> Option<usize> {
        match self {
            Self::Stored { part, .. } => *part,
            Self::InMemory { parts, .. } => parts.first().copied(),
        }
    }

    /// A range that contains the starts of its spans, by its statistics.
    pub(super) fn time(&self) -> Range<u64> {
        let bounds = match self {
            Self::Stored { scan, number, .. } => scan.start_bounds(*number),
            Self::InMemory { .. } => None,
        };
        bounds.map_or(0..u64::MAX, |(first, last)| first.0..last.0 + 1)
    }

    /// Whether it may have a span that is new or counted.
    pub(super) fn may_be_needed(&self, all: &[Part]) -> bool {
        match self {
            Self::Stored { part, .. } => {
                part.is_some_and(|part| all[part].is_new || all[part].counted.overlaps(&self.time()))
            }
            Self::InMemory { .. } => true,
        }
    }

    pub(super) async fn runs(&self) -> Result<Arc<TraceRuns>, DigestError> {
        match self {
            Self::Stored { scan, number, .. } => Ok(scan.runs(*number).await?),
            Self::InMemory { runs, .. } => Ok(Arc::clone(runs)),
        }
    }

    /// For each of its traces: whether it has to be read. One in memory has to if it is new, too, because leaving it
    /// out would copy all others.
    pub(super) async fn needed_traces(
        &self,
        runs: &TraceRuns,
        all: &[Part],
    ) -> Result<Vec<bool>, DigestError> {
        let traces = (0..runs.len()).map(|trace| runs.rows_of(trace));
        match self {
            Self::Stored { part: None, .. } => Ok(vec![false; runs.len()]),
            Self::Stored { part: Some(part), .. } if all[*part].counted.covers(&self.time()) => {
                Ok(vec![true; runs.len()])
            }
            Self::Stored { part: Some(part), scan, number } => {
                let projection = Projection { fixed: [START_TIME].into(), ..Projection::default() };
                let batch = scan.columns(*number, &projection, None).await?;
                let starts = starts_of(&batch)?;
                let counted = &all[*part].counted;
                Ok(traces
                    .map(|mut rows| rows.any(|row| counted.contains(starts[row].cast_unsigned())))
                    .collect())
            }
            Self::InMemory { parts, batch, .. } => {
                let starts = starts_of(batch)?;
                Ok(traces
                    .map(|mut rows| rows.any(|row| all[parts[row]].has_new_or_counted(starts[row])))
                    .collect())
            }
        }
    }

    /// Ranges of its rows whose projected columns take little memory.
    pub(super) async fn bounded_reads(
        &self,
        projection: &Projection,
    ) -> Result<Vec<Range<usize>>, DigestError> {
        match self {
            Self::Stored { scan, number, .. } => Ok(scan.bounded_reads(*number, projection).await?),
            Self::InMemory { batch, .. } => Ok(std::iter::once(0..batch.num_rows()).collect()),
        }
    }

    pub(super) fn rows(&self) -> usize {
        match self {
            Self::Stored { scan, number, .. } => scan.rows(*number),
            Self::InMemory { batch, .. } => batch.num_rows(),
        }
    }

    /// Decoded bytes of an average row that a read adds to the memory.
    pub(super) async fn row_bytes(&self, projection: &Projection) -> Result<usize, DigestError> {
        match self {
            Self::Stored { scan, number, .. } => Ok(scan.projected_row_bytes(*number, projection).await?),
            Self::InMemory { .. } => Ok(0),
        }
    }

    /// Reads the rows of some of its traces.
    pub(super) async fn read(
        &self,
        projection: &Projection,
        rows: Vec<Range<usize>>,
    ) -> Result<ReadRows, DigestError> {
        match self {
            Self::Stored { part, scan, number } => {
                // The columns are fetched together, and their bytes are kept while the row group is pinned.
                let pinned = scan.pin(*number).await?;
                let with_trace_ids = false;
                pinned.prefetch(&[projection], with_trace_ids, Some(&rows)).await?;

                let batch = scan.columns(*number, projection, Some(&rows)).await?;
                Ok(ReadRows { parts: vec![*part; batch.num_rows()], batch })
            }
            Self::InMemory { parts, batch, .. } => {
                let all = ReadRows { batch: batch.clone(), parts: parts.iter().copied().map(Some).collect() };
                if rows.first() == Some(&(0..batch.num_rows())) {
                    return Ok(all);
                }
                vivace_compute::run(move || all.select(&rows)).await
            }
        }
    }
}

impl ReadRows {
    /// Copies some rows, and sorts them by trace. CPU-bound.
    pub(super) fn select(&self, rows: &[Range<usize>]) -> Result<Self, DigestError> {
        let (batch, _, sources) = assemble_trees(&[(&self.batch, rows)]).map_err(DigestError::build)?;
        Ok(Self { batch, parts: sources.into_iter().map(|(_, row)| self.parts[row]).collect() })
    }
}

pub(super) fn starts_of(batch: &RecordBatch) -> Result<&[i64], DigestError> {
    numbers::<TimestampNanosecondType>(batch, START_TIME).map_err(DigestError::build)
}
