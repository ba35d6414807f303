//! Copies some traces of several blocks into new ones in memory. Unlike a compaction with a filter, it selects traces
//! by their ids, so it decodes only their rows.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_block::{BlockError, BlockScan};
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_spans::BlockConfig;

use super::block_files::BlockFiles;
use super::by_time::{self, InputGroup};
use super::output_schema::OutputSchema;
use super::outputs::Outputs;
use super::retry::retry;
use crate::{CompactedBlock, Compaction, CompactionLimits, SelectTraces};

/// Decoded bytes of a row group that is written.
const GROUP_BYTES_MAX: usize = 16 << 20;

/// A block from which traces are extracted.
#[derive(Clone, Debug)]
pub struct ExtractInput {
    /// The block.
    pub scan: BlockScan,
    /// The row groups that are read.
    pub row_groups: Vec<usize>,
    /// Which of their traces are extracted.
    pub selection: Arc<dyn SelectTraces>,
    /// Whether it is worth checking if all traces of a row group are selected, so that it can be copied as it is.
    pub selects_most: bool,
}

/// A block in memory.
#[derive(Clone, Debug)]
pub struct ExtractedBlock {
    /// Its file.
    pub file: Bytes,
    /// Statistics of its spans.
    pub stats: BlockStats,
}

/// Writes the selected traces as blocks: mostly one, and none if no trace is selected.
/// Fragments are joined, and duplicates dropped.
///
/// # Errors
/// As [`merge`](crate::merge).
pub fn extract(
    inputs: Vec<ExtractInput>,
    description: BlockDescription,
    config: BlockConfig,
) -> BoxFuture<'static, Result<Vec<ExtractedBlock>, BlockError>> {
    let limits = CompactionLimits {
        trace_rows_max: config.row_group_rows_max,
        group_bytes_max: GROUP_BYTES_MAX,
        file_bytes_max: u64::MAX,
    };
    let merge =
        Compaction { elsewhere: Arc::default(), inputs: Vec::new(), description, config, limits, keep: None };

    Box::pin(async move {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let mut blocks = Vec::new();
        for CompactedBlock { path, stats, .. } in write(&inputs, merge, &store).await? {
            let read = async { store.get(&path).await?.bytes().await };
            blocks.push(ExtractedBlock { file: read.await.map_err(BlockError::encode)?, stats });
        }
        Ok(blocks)
    })
}

async fn write(
    inputs: &[ExtractInput],
    merge: Compaction,
    store: &Arc<dyn ObjectStore>,
) -> Result<Vec<CompactedBlock>, BlockError> {
    let mut columns = Vec::with_capacity(inputs.len());
    let mut rows_in = 0;
    for ExtractInput { scan, .. } in inputs {
        columns.push(retry(|| scan.promoted()).await?);
        rows_in += (0..scan.row_groups()).map(|group| scan.rows(group) as u64).sum::<u64>();
    }

    // A row group can be copied only if its columns stay, however rare they have become.
    let copies = inputs.iter().any(|input| input.selects_most);
    let rows_min = if copies { 0 } else { rows_in / merge.config.promote_one_in as u64 };
    let target = Arc::new(OutputSchema::choose(&columns, rows_min.max(1), merge.config.columns_max));

    let mut groups = Vec::new();
    for (position, (input, columns)) in inputs.iter().zip(&columns).enumerate() {
        let fits = input.selects_most && target.includes(columns);
        groups.extend(input.row_groups.iter().map(|&number| InputGroup {
            scan: input.scan.clone(),
            input: position,
            number,
            may_copy: fits && by_time::may_copy(&input.scan, number, &merge),
            selection: Some(Arc::clone(&input.selection)),
        }));
    }

    let mut named_files = 0;
    let mut name = || {
        named_files += 1;
        Path::from(named_files.to_string())
    };
    let mut outputs = Outputs::new(store, &mut name);

    let files = BlockFiles::new(target, merge, rows_in);
    let (files, _) = by_time::merge_groups(groups, files, &mut outputs).await?;
    outputs.write_all(files, BlockFiles::finish).await?;
    Ok(outputs.complete)
}
