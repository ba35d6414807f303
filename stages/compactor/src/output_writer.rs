//! Writes the outputs of compactions: `inputs -> outputs in the store`.
//! Owns: the memory and retention of a compaction, the names of its outputs, and deleting them if it does not complete.
//! Does not own: rewriting the rows (`vivace_compaction`), listing the outputs (`job`).

use std::sync::Arc;

use object_store::path::Path;
use tokio::sync::Mutex;
use tokio::time::{Duration, Instant, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_block::BlockError;
use vivace_compaction::{
    CompactedBlock, Compaction, CompactionInput, CompactionOutcome, KeepTraces, compact_opened,
    decoded_sizes, open_inputs,
};
use vivace_ledger::{BlockMeta, Hint, PartitionState, block_path, delete_files};
use vivace_model::block::BlockDescription;
use vivace_model::{BlockId, OffsetRange, UnixNanos};
use vivace_runtime::caught;
use vivace_spans::BlockConfig;
use vivace_spans::slices::Size;

use crate::copies::Copies;
use crate::error::{JobError, causes};
use crate::fail_points;
use crate::memory::{self, Fitted};
use crate::metrics::Metrics;
use crate::retention::{Retention, RetentionFilter};
use crate::shared::Shared;
use crate::split_traces::SplitTraces;

/// Timeout of deleting the outputs of a job; remaining files are found as orphans.
const DROP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the compactions of one batch.
#[derive(Debug)]
pub(crate) struct OutputWriter<'a> {
    shared: &'a Shared,
    state: &'a PartitionState,
    /// One compaction at a time reads the neighbours of its inputs, which may be much larger than these.
    classifying: Mutex<()>,
}

/// A compaction whose outputs are in the store.
#[derive(Debug)]
pub(crate) struct WrittenOutputs {
    pub(crate) inputs: Vec<Arc<BlockMeta>>,
    pub(crate) outputs: Vec<BlockMeta>,
    pub(crate) outcome: CompactionOutcome,
    /// Other blocks that have the originals of dropped spans.
    pub(crate) originals: Vec<Arc<BlockMeta>>,
    took: Duration,
}

impl<'a> OutputWriter<'a> {
    pub(crate) fn new(shared: &'a Shared, state: &'a PartitionState) -> Self {
        Self { shared, state, classifying: Mutex::default() }
    }

    /// Merges as many of the blocks as fit into memory; the next plan has the others. None if it was stopped.
    pub(crate) async fn run(
        &self,
        blocks: &[Arc<BlockMeta>],
        stop: &CancellationToken,
    ) -> Result<Option<WrittenOutputs>, JobError> {
        let Shared { block, dependencies, .. } = self.shared;
        let fitted = memory::fit(&dependencies.memory, blocks, block.row_group_rows_max);
        let (inputs, now, started) = (&blocks[..fitted.inputs], dependencies.clock.now(), Instant::now());
        let retention = self.shared.retention.in_force(&inputs[0].tenant);
        let kept_minutes = retention.kept_minutes();
        let mut named = Vec::new();
        let work = Box::pin(async {
            fail_points::MERGING.pass().await?;
            let merged = Box::pin(self.write(inputs, fitted, retention, now, &mut named)).await;
            let merged = merged.map_err(|source| JobError::Merge { inputs: inputs.len(), source })?;
            fail_points::MERGED.pass().await?;
            Ok(Some(merged))
        });
        let ended: Result<_, JobError> = tokio::select! {
            biased;
            () = stop.cancelled() => Ok(None),
            merged = caught(work) => merged.unwrap_or_else(|panicked| Err(panicked.into())),
        };
        let Ok(Some((outcome, copies))) = ended else {
            let files = named.iter().map(|id| block_path(&inputs[0].tenant, &inputs[0].date, *id));
            drop_files(self.shared, files.collect()).await;
            return ended.map(|_| None);
        };
        let inputs = &inputs[..copies.inputs];
        let (outputs, took) =
            (outputs(inputs, now, kept_minutes, &named, &outcome.outputs), started.elapsed());
        self.shared.metrics().merge_seconds.observe(took.as_secs_f64());
        Ok(Some(WrittenOutputs {
            inputs: inputs.to_vec(),
            outputs,
            outcome,
            originals: copies.originals,
            took,
        }))
    }

    /// Writes the outputs, of as many inputs as were compared with other blocks. Their ids are added to `named`
    /// before any upload starts.
    async fn write(
        &self,
        inputs: &[Arc<BlockMeta>],
        fitted: Fitted,
        retention: Retention,
        now: UnixNanos,
        named: &mut Vec<BlockId>,
    ) -> Result<(CompactionOutcome, Copies), BlockError> {
        let shared = self.shared;
        let poisons = |block: &Arc<BlockMeta>| fail_points::MERGING.poisons(block.id.to_string().as_bytes());
        fail_points::MERGING.panic_if(inputs.iter().any(poisons));
        let governor = &shared.dependencies.memory;
        let mut permits = fitted.reserve(governor).await;
        let input = |block: &Arc<BlockMeta>| CompactionInput { path: block.path(), file_bytes: block.bytes };
        let mut files: Vec<_> = inputs.iter().map(input).collect();

        let mut scans = open_inputs(&shared.reader, &files).await?;
        let group_bytes = fitted.group_bytes(governor);
        let enlarged =
            fitted.for_decoded(&decoded_sizes(&scans, &shared.block).await?, group_bytes, governor);
        if !permits.try_enlarge(&enlarged, governor) {
            // Merges that kept memory while they wait for more could block each other.
            drop((scans, permits));
            permits = enlarged.reserve(governor).await;
            scans = open_inputs(&shared.reader, &files).await?;
        }

        let group_max = Size { rows: fitted.group_rows, bytes: group_bytes };
        let keep = self.retention_filter(inputs, group_max, retention, now).await?;
        let copies = Box::pin(Copies::find(shared, self.state, inputs, &scans)).await?;
        scans.truncate(copies.inputs);
        files.truncate(copies.inputs);
        let job = Compaction {
            inputs: files,
            description: description(&inputs[..copies.inputs], now),
            config: BlockConfig { row_group_rows_max: fitted.group_rows, ..shared.block.clone() },
            limits: shared.config.limits(group_bytes),
            keep,
            elsewhere: Arc::clone(&copies.spans),
        };

        let name = || {
            let id = BlockId::new(now, shared.random().bytes());
            named.push(id);
            block_path(&inputs[0].tenant, &inputs[0].date, id)
        };
        let outcome = compact_opened(scans, &shared.dependencies.store, job, name).await;
        drop(permits);
        Ok((outcome?, copies))
    }

    /// What drops the expired traces of a compaction; none if all traces stay.
    async fn retention_filter(
        &self,
        inputs: &[Arc<BlockMeta>],
        group_max: Size,
        retention: Retention,
        now: UnixNanos,
    ) -> Result<Option<Arc<dyn KeepTraces>>, BlockError> {
        let (shared, tenant) = (self.shared, &inputs[0].tenant);
        let Some(mut filter) = RetentionFilter::of(retention, inputs, now) else { return Ok(None) };
        if filter.retention.has_classes() {
            let _alone = self.classifying.lock().await;
            let blocks: Vec<_> = self.state.blocks(tenant, None).collect();
            let size_max = Size { rows: group_max.rows.min(shared.config.trace_rows_max), ..group_max };
            let classify = async {
                SplitTraces::find(&shared.reader, &filter, inputs, &blocks).await?.classify(size_max).await
            };
            let classified = Box::pin(classify).await;
            filter.split = match classified {
                // That block may have the span for which a trace is kept.
                Err(
                    error @ (BlockError::Missing { .. }
                    | BlockError::Corrupt { .. }
                    | BlockError::TooNew { .. }),
                ) => {
                    warn!(%tenant, error = causes(&error), "retention cannot read a block, so this merge drops no trace");
                    return Ok(None);
                }
                classified => classified?,
            };
        }
        Ok(Some(Arc::new(filter)))
    }
}

impl WrittenOutputs {
    /// Counts and logs the compaction, which the last entry of `state` has listed.
    pub(crate) fn count(&self, metrics: &Metrics, state: &PartitionState) {
        let Self { inputs, outputs, outcome, took, .. } = self;
        let bytes_in = inputs.iter().map(|block| block.bytes).sum();
        let bytes_out = outputs.iter().map(|block| block.bytes).sum();
        let rows_out = outputs.iter().map(|block| block.rows).sum();
        metrics.blocks_in.inc_by(inputs.len() as u64);
        metrics.blocks_out.inc_by(outputs.len() as u64);
        metrics.bytes_in.inc_by(bytes_in);
        metrics.bytes_out.inc_by(bytes_out);
        metrics.rows_in.inc_by(outcome.rows_in);
        metrics.rows_out.inc_by(rows_out);
        metrics.copied_rows.inc_by(outcome.copied);
        metrics.duplicates.inc_by(outcome.duplicates);
        metrics.expired_rows.inc_by(outcome.dropped);
        info!(
            partition = %state.partition(), sequence = state.sequence(), inputs = inputs.len(),
            outputs = outputs.len(), level = level(inputs), rows = outcome.rows_in, bytes_in, bytes_out,
            copied = outcome.copied, duplicates = outcome.duplicates, expired = outcome.dropped,
            seconds = took.as_secs_f64(), "blocks merged"
        );
    }
}

/// Deletes files that no entry names.
pub(crate) async fn drop_files(shared: &Shared, files: Vec<Path>) {
    if !files.is_empty()
        && timeout(DROP_TIMEOUT, delete_files(&shared.dependencies.store, files)).await.is_err()
    {
        warn!("timeout while deleting the outputs of a job; remaining files are found as orphans");
    }
}

/// Where the spans of compacted blocks come from. A compaction has at least one input.
fn description(inputs: &[Arc<BlockMeta>], created: UnixNanos) -> BlockDescription {
    let (offsets, level) = (bounding_range(inputs), level(inputs));
    BlockDescription { offsets, level, ..inputs[0].description(created) }
}

fn outputs(
    inputs: &[Arc<BlockMeta>],
    now: UnixNanos,
    kept_minutes: Hint,
    named: &[BlockId],
    files: &[CompactedBlock],
) -> Vec<BlockMeta> {
    let first = &inputs[0];
    let description = description(inputs, now);
    let block = |(id, file): (&BlockId, &CompactedBlock)| BlockMeta {
        date: first.date.clone(),
        kept_minutes,
        ..BlockMeta::new(*id, first.incarnation, description.clone(), file.stats, file.bytes)
    };
    named.iter().zip(files).map(block).collect()
}

/// The smallest range that contains the offsets of all inputs.
fn bounding_range(inputs: &[Arc<BlockMeta>]) -> OffsetRange {
    let start = inputs.iter().map(|block| block.offsets.start).min().unwrap_or_default();
    let end = inputs.iter().map(|block| block.offsets.end).max().unwrap_or_default();
    OffsetRange::new(start, end)
}

fn level(inputs: &[Arc<BlockMeta>]) -> u32 {
    inputs.iter().map(|block| block.level).max().unwrap_or(0).saturating_add(1)
}
