//! Compaction: rewrites several blocks of one tenant and partition as one or a few.
//! Owns: joining trace fragments, dropping duplicates, and writing the files.
//! Does not own: which blocks to merge, file names, the ledger, retention rules.
//! Guarantee: each input row is written, is a duplicate of a written row or of one that is stored elsewhere, or belongs
//! to a trace that is not kept; the counts add up.
//! A trace of more than `trace_rows_max` rows is written in parts, each with its own nested sets.
//!
//! ```text
//! by_time: plans, and reads windows ─► merge_window ─► pending_rows ─► block_files ─► outputs
//!            │                         (whole traces)  (a row group)      ▲
//!            └────────────────── row groups as they are stored ───────────┘
//! ```
//!
//! Memory, besides what `by_time` has of the inputs:
//! - the files of small inputs;
//! - the current output row group, encoded, and [`DECODED_COPIES`] times decoded;
//! - 24 MiB of an output file, and its footer, indexes and bloom filters.

mod block_files;
mod by_time;
mod column_gatherer;
mod extract;
mod input_rows;
mod merge_window;
mod output_file;
mod output_schema;
mod outputs;
mod pending_rows;
mod reconcile;
mod retry;
mod stored_elsewhere;

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectStore;
use object_store::path::Path;
use vivace_block::{BlockError, BlockReader, BlockScan};
use vivace_model::UnixNanos;
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_model::scan::TraceRuns;
use vivace_spans::BlockConfig;
use vivace_spans::slices::{Size, Slicer};

use self::block_files::BlockFiles;
pub use self::extract::{ExtractInput, ExtractedBlock, extract};
use self::output_schema::OutputSchema;
use self::outputs::{Outputs, RowCounts};
pub use self::retry::retry;
pub use self::stored_elsewhere::{StoredElsewhere, Suspects};

/// An input of at most this size is read with one request, and stays in memory.
pub const SMALL_INPUT_BYTES_MAX: u64 = 4 << 20;
/// The peak memory of rewriting rows, as a multiple of their decoded size: the decompressed pages, the arrays of the
/// inputs, those of the output, and the spare capacity of growing buffers.
pub const DECODED_COPIES: usize = 4;
/// Inputs that are opened concurrently.
const OPENED_AT_ONCE: usize = 8;

/// A block to compact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionInput {
    /// Its path in the store.
    pub path: Path,
    /// Size of its file.
    pub file_bytes: u64,
}

/// Limits of a compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactionLimits {
    /// A trace with more rows is written in parts.
    pub trace_rows_max: usize,
    /// Decoded bytes of the rows that are rewritten at once, and so of a row group. A larger trace is written in parts.
    pub group_bytes_max: usize,
    /// A file of this size gets no further row group.
    pub file_bytes_max: u64,
}

/// Decides which traces are kept.
pub trait KeepTraces: fmt::Debug + Send + Sync {
    /// Whether each trace of the batch is kept. The batch has all columns of a block, with folded attributes: a query
    /// needs them [`unfolded`](vivace_spans::unfolded).
    ///
    /// # Errors
    /// Any error ends the compaction.
    fn keep(
        &self,
        batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>>;

    /// Whether it is certain that every trace is kept that starts at this time or later. Row groups of such traces can
    /// be copied.
    fn keeps_all_since(&self, _start: UnixNanos) -> bool {
        false
    }

    /// All traces that are dropped, if their ids are known beforehand. Row groups without them can be copied.
    fn dropped_ids(&self) -> Option<&BTreeSet<[u8; 16]>> {
        None
    }
}

/// Drops traces by their ids.
#[derive(Debug)]
pub struct ExcludeTraces {
    /// The traces to drop.
    pub ids: BTreeSet<[u8; 16]>,
    /// Whether row groups without these traces may be copied.
    pub may_copy: bool,
}

impl KeepTraces for ExcludeTraces {
    fn keep(
        &self,
        _batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>> {
        Ok(traces.ids().iter().map(|id| !self.ids.contains(id)).collect())
    }

    fn dropped_ids(&self) -> Option<&BTreeSet<[u8; 16]>> {
        self.may_copy.then_some(&self.ids)
    }
}

/// Selects the traces to [`extract`], by their ids alone.
pub trait SelectTraces: fmt::Debug + Send + Sync {
    /// Whether the trace is selected.
    fn selects(&self, trace_id: &[u8; 16]) -> bool;
}

/// The inputs and parameters of a compaction.
#[derive(Clone, Debug)]
pub struct Compaction {
    /// The blocks, all with the same tenant, partition and [`vivace_model::Sharding`].
    pub inputs: Vec<CompactionInput>,
    /// The description written to the outputs.
    pub description: BlockDescription,
    /// How blocks are built.
    pub config: BlockConfig,
    /// Its limits.
    pub limits: CompactionLimits,
    /// Decides which traces are kept; none: all of them.
    pub keep: Option<Arc<dyn KeepTraces>>,
    /// Spans that other blocks have. They are dropped as duplicates.
    pub elsewhere: Arc<StoredElsewhere>,
}

impl Compaction {
    fn slicer(&self) -> Slicer {
        Slicer::new(&self.config).within(self.limits.group_bytes_max)
    }
}

/// A block that a compaction wrote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompactedBlock {
    /// Its path in the store.
    pub path: Path,
    /// Size of the file.
    pub bytes: u64,
    /// Statistics of its spans.
    pub stats: BlockStats,
}

/// Result of a compaction. `rows_in` is the sum of the rows of `outputs`, `duplicates` and `dropped`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionOutcome {
    /// The blocks; none if no trace was kept.
    pub outputs: Vec<CompactedBlock>,
    /// Number of input rows.
    pub rows_in: u64,
    /// Rows that were dropped as duplicates.
    pub duplicates: u64,
    /// Rows of traces that were not kept.
    pub dropped: u64,
    /// Rows of `outputs` whose row groups were copied as they were stored.
    pub copied: u64,
    /// These row groups.
    pub copies: Vec<CopiedRowGroup>,
}

/// A row group that a compaction copied as it was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopiedRowGroup {
    /// The position of its block among the inputs.
    pub input: usize,
    /// Its number in that block.
    pub number: usize,
    /// The rows before it in its output.
    pub first_row: u64,
}

/// Compacts blocks. `name` gives the path of each output. On an error, or if the future is dropped, files may exist at
/// these paths: delete them.
///
/// # Errors
/// As [`BlockReader::trace`] for the inputs, [`BlockError::Write`] for the outputs, [`BlockError::Keep`].
pub async fn compact(
    reader: &BlockReader,
    store: &Arc<dyn ObjectStore>,
    merge: Compaction,
    name: impl FnMut() -> Path + Send,
) -> Result<CompactionOutcome, BlockError> {
    let scans = open_inputs(reader, &merge.inputs).await?;
    compact_opened(scans, store, merge, name).await
}

/// The first half of [`compact`], for a caller that reserves memory by what the inputs' footers say.
///
/// # Errors
/// As [`BlockReader::trace`].
pub async fn open_inputs(
    reader: &BlockReader,
    inputs: &[CompactionInput],
) -> Result<Vec<BlockScan>, BlockError> {
    let opened: Vec<_> = inputs.iter().map(|input| retry(|| open(reader, input))).collect();
    stream::iter(opened).buffered(OPENED_AT_ONCE).try_collect().await
}

/// The decoded sizes of the blocks' row groups in a compaction of them. Reads no rows.
///
/// # Errors
/// As [`BlockReader::trace`].
pub async fn decoded_sizes(scans: &[BlockScan], config: &BlockConfig) -> Result<Vec<Size>, BlockError> {
    let mut columns = Vec::with_capacity(scans.len());
    for scan in scans {
        columns.push(retry(|| scan.promoted()).await?);
    }
    let target = OutputSchema::choose(&columns, 1, config.columns_max);

    let mut sizes = Vec::new();
    for scan in scans {
        for group in 0..scan.row_groups() {
            let size = retry(|| scan.decoded_size(group)).await?;
            sizes.push(Size { rows: scan.rows(group), bytes: size.bytes(|field| target.demotes(field)) });
        }
    }
    Ok(sizes)
}

/// The second half of [`compact`]. `scans` are the result of [`open_inputs`].
///
/// # Errors
/// As [`compact`].
pub async fn compact_opened(
    scans: Vec<BlockScan>,
    store: &Arc<dyn ObjectStore>,
    merge: Compaction,
    mut name: impl FnMut() -> Path + Send,
) -> Result<CompactionOutcome, BlockError> {
    compact_into(scans, merge, Outputs::new(store, &mut name)).await
}

/// Boxed and not generic, so that callers do not compile the compaction again.
fn compact_into(
    scans: Vec<BlockScan>,
    merge: Compaction,
    mut outputs: Outputs<'_>,
) -> BoxFuture<'_, Result<CompactionOutcome, BlockError>> {
    Box::pin(async move {
        let outcome = run(scans, merge, &mut outputs).await;
        if outcome.is_err() {
            outputs.abort().await;
        }
        outcome
    })
}

async fn open(reader: &BlockReader, input: &CompactionInput) -> Result<BlockScan, BlockError> {
    if input.file_bytes <= SMALL_INPUT_BYTES_MAX {
        reader.open_in_memory(&input.path, input.file_bytes).await
    } else {
        reader.open(&input.path, input.file_bytes).await
    }
}

async fn run(
    scans: Vec<BlockScan>,
    merge: Compaction,
    outputs: &mut Outputs<'_>,
) -> Result<CompactionOutcome, BlockError> {
    let row_groups = || scans.iter().flat_map(|scan| (0..scan.row_groups()).map(move |group| (scan, group)));
    let rows_in: u64 = row_groups().map(|(scan, group)| scan.rows(group) as u64).sum();
    // A row group can be copied only if its columns stay, however rare they have become.
    let copies = row_groups().any(|(scan, group)| by_time::may_copy(scan, group, &merge));
    let rows_min = if copies { 0 } else { rows_in / merge.config.promote_one_in as u64 };
    let mut columns = Vec::with_capacity(scans.len());
    for scan in &scans {
        columns.push(retry(|| scan.promoted()).await?);
    }
    let target = Arc::new(OutputSchema::choose(&columns, rows_min.max(1), merge.config.columns_max));
    let fits = columns.iter().map(|own| target.includes(own)).collect();
    let files = BlockFiles::new(target, merge, rows_in);
    let (files, RowCounts { duplicates, dropped, copied }) =
        by_time::merge(scans, fits, files, outputs).await?;
    let copies = outputs.write_all(files, BlockFiles::finish).await?.copies;
    let outputs = std::mem::take(&mut outputs.complete);
    let written: u64 = outputs.iter().map(|output| output.stats.rows).sum();
    assert_eq!(written + duplicates + dropped, rows_in, "a merge accounts for every row");
    Ok(CompactionOutcome { outputs, rows_in, duplicates, dropped, copied, copies })
}
