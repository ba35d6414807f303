//! Runs one job, from blocks to a ledger entry: `inputs -> outputs in the store -> Compacted`, or `Expired`.
//! Owns: the order of these steps, and deleting outputs that no entry names.
//! Does not own: which job (`plan`), merging itself (the block), the rules of the chain (the ledger).
//! Guarantee: a file is deleted only if it is certain that no entry names it. Otherwise it stays, and is found as an
//! orphan later.

use std::sync::Arc;

use object_store::path::Path;
use tokio::time::{Duration, Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_block::BlockError;
use vivace_ledger::{
    Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState, block_path, delete_files,
};
use vivace_merge::{KeepTraces, Merge, MergeInput, MergeOutcome, MergedBlock, merge};
use vivace_model::block::Description;
use vivace_model::{BlockId, OffsetRange, UnixNanos};
use vivace_runtime::caught;
use vivace_spans::BlockConfig;

use crate::error::{JobError, causes};
use crate::fail_points;
use crate::memory::{self, Fitted};
use crate::metrics::Outcome;
use crate::plan::Job;
use crate::retention::{Retention, RetentionFilter};
use crate::shared::{Backoff, Shared};
use crate::split_traces::SplitTraces;

/// Timeout of deleting the outputs of a job; remaining files are found as orphans.
const DROP_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs jobs of one partition.
#[derive(Debug)]
pub(crate) struct JobRunner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) chain: Chain,
    /// Cancelled when the job should end.
    pub(crate) stop: CancellationToken,
}

impl JobRunner {
    /// Runs a job on top of a state and returns the newest known state.
    pub(crate) async fn run(&self, state: &PartitionState, job: &Job) -> Result<PartitionState, JobError> {
        let done = match job {
            Job::Expire(blocks) => self.expire(state, blocks).await,
            Job::Merge(blocks) => {
                let fitted = self.fitted(blocks);
                // The remaining ones are merged next.
                Box::pin(self.merge(state, &blocks[..fitted.inputs], fitted)).await
            }
        };
        let (outcome, state) = match done {
            Ok((outcome, state)) => (outcome, Ok(state)),
            Err(error) => (Outcome::Failed, Err(error)),
        };
        self.shared.metrics().ended(outcome);
        state
    }

    /// The part of a merge that fits into memory.
    fn fitted(&self, inputs: &[Arc<BlockMeta>]) -> Fitted {
        let (block, config) = (&self.shared.block, &self.shared.config);
        memory::fit(&self.shared.dependencies.memory, inputs, block.row_group_rows_max, config.input_rows_max)
    }

    async fn expire(
        &self,
        state: &PartitionState,
        blocks: &[Arc<BlockMeta>],
    ) -> Result<(Outcome, PartitionState), JobError> {
        let body = EntryBody::Expired { blocks: blocks.iter().map(|block| block.id).collect() };
        Ok(match self.append(state, body).await? {
            Appended::Listed(state) => {
                let rows = blocks.iter().map(|block| block.rows).sum();
                self.shared.metrics().expired_blocks.inc_by(blocks.len() as u64);
                self.shared.metrics().expired_rows.inc_by(rows);
                info!(partition = %state.partition(), sequence = state.sequence(), blocks = blocks.len(), rows, "blocks expired");
                (Outcome::Done, state)
            }
            Appended::Outdated(state) => (Outcome::Lost, state),
            Appended::Unknown(error) => (given_up(error)?, state.clone()),
        })
    }

    async fn merge(
        &self,
        state: &PartitionState,
        inputs: &[Arc<BlockMeta>],
        fitted: Fitted,
    ) -> Result<(Outcome, PartitionState), JobError> {
        let now = self.shared.dependencies.clock.now();
        let started = Instant::now();
        let mut named = Vec::new();
        let merged = {
            let work = async {
                fail_points::MERGING.pass().await?;
                let merged = self.write(state, inputs, fitted, now, &mut named).await;
                let merged = merged.map_err(|source| JobError::Merge { inputs: inputs.len(), source })?;
                fail_points::MERGED.pass().await?;
                Ok(merged)
            };
            tokio::select! {
                biased;
                () = self.stop.cancelled() => None,
                merged = caught(work) => Some(merged.unwrap_or_else(|panicked| Err(panicked.into()))),
            }
        };
        let files = |named: &[BlockId]| -> Vec<Path> {
            named
                .iter()
                .filter_map(|id| Some(block_path(&inputs.first()?.tenant, &inputs.first()?.date, *id)))
                .collect()
        };
        let outcome = match merged {
            Some(Ok(outcome)) => outcome,
            Some(Err(error)) => {
                self.drop_files(files(&named)).await;
                return Err(error);
            }
            None => {
                self.drop_files(files(&named)).await;
                return Ok((Outcome::Stopped, state.clone()));
            }
        };
        self.shared.metrics().merge_seconds.observe(started.elapsed().as_secs_f64());
        let outputs = outputs(inputs, now, &named, &outcome.outputs);
        let body = EntryBody::Compacted {
            inputs: inputs.iter().map(|block| block.id).collect(),
            outputs: outputs.clone(),
            duplicates: outcome.duplicates,
            expired: outcome.dropped,
        };
        match self.append(state, body).await {
            Ok(Appended::Listed(state)) => {
                fail_points::LISTED.pass().await?;
                self.count(&state, inputs, &outputs, &outcome, started);
                Ok((Outcome::Done, state))
            }
            Ok(Appended::Outdated(current)) => {
                info!(partition = %state.partition(), blocks = inputs.len(), "another compactor already replaced these blocks, dropping our output");
                self.drop_files(files(&named)).await;
                Ok((Outcome::Lost, current))
            }
            Ok(Appended::Unknown(error)) => Ok((given_up(error)?, state.clone())),
            Err(error) => {
                self.drop_files(files(&named)).await;
                Err(error.into())
            }
        }
    }

    /// Writes the outputs. Their ids are added to `named` before any upload starts.
    async fn write(
        &self,
        state: &PartitionState,
        inputs: &[Arc<BlockMeta>],
        fitted: Fitted,
        now: UnixNanos,
        named: &mut Vec<BlockId>,
    ) -> Result<MergeOutcome, BlockError> {
        let shared = &self.shared;
        let poisons = |block: &Arc<BlockMeta>| fail_points::MERGING.poisons(block.id.to_string().as_bytes());
        fail_points::MERGING.panic_if(inputs.iter().any(poisons));
        let (Some(first), Some(description)) = (inputs.first(), description(inputs, now)) else {
            return Ok(MergeOutcome::default());
        };
        let layout = shared.dependencies.layout.current(&shared.dependencies.store).await;
        let _memory = fitted.reserve(&shared.dependencies.memory).await;
        let keep = self.retention_filter(state, inputs, fitted, now).await?;
        let input = |block: &Arc<BlockMeta>| MergeInput { path: block.path(), file_bytes: block.bytes };
        let job = Merge {
            layout,
            inputs: inputs.iter().map(input).collect(),
            description,
            config: BlockConfig { row_group_rows_max: fitted.group_rows, ..shared.block.clone() },
            limits: shared.config.limits(),
            keep,
        };
        let name = || {
            let id = BlockId::new(now, shared.random().bytes());
            named.push(id);
            block_path(&first.tenant, &first.date, id)
        };
        merge(&shared.reader, &shared.dependencies.store, job, name).await
    }

    /// What drops the expired traces of a merge; none if all traces stay.
    async fn retention_filter(
        &self,
        state: &PartitionState,
        inputs: &[Arc<BlockMeta>],
        fitted: Fitted,
        now: UnixNanos,
    ) -> Result<Option<Arc<dyn KeepTraces>>, BlockError> {
        let (shared, tenant) = (&self.shared, &inputs[0].tenant);
        let retention = Retention::of(&shared.dependencies.limits, tenant);
        let Some(mut filter) = RetentionFilter::of(retention, inputs, now) else { return Ok(None) };
        if filter.retention.has_classes() {
            let blocks: Vec<_> = state.blocks(tenant, None).cloned().collect();
            let rows_max = fitted.group_rows.min(shared.config.limits().trace_rows_max);
            let classify = async {
                SplitTraces::find(&shared.reader, &filter, inputs, &blocks).await?.classify(rows_max).await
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

    /// Appends an entry while the blocks that it replaces are live. Tries until the job should end.
    async fn append(&self, known: &PartitionState, body: EntryBody) -> Result<Appended, LedgerError> {
        let is_live = |state: &PartitionState, id: &BlockId| state.live().iter().any(|block| block.id == *id);
        let replaces = |state: &PartitionState| body.removed().iter().all(|id| is_live(state, id));
        let (stop, mut backoff) = (&self.stop, Backoff::new());
        let retry = |error: &LedgerError| {
            warn!(partition = %known.partition(), error = causes(error), "cannot append to the ledger, retrying");
            let wait = sleep(backoff.next(&self.shared));
            async move { stop.run_until_cancelled(wait).await.is_some() }
        };
        let body = |state: &PartitionState| replaces(state).then(|| body.clone());
        self.chain.append_to_newest(known, self.shared.random(), body, retry).await
    }

    fn count(
        &self,
        state: &PartitionState,
        inputs: &[Arc<BlockMeta>],
        outputs: &[BlockMeta],
        outcome: &MergeOutcome,
        started: Instant,
    ) {
        let metrics = self.shared.metrics();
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
            seconds = started.elapsed().as_secs_f64(), "blocks merged"
        );
    }

    /// Deletes files that no entry names.
    async fn drop_files(&self, files: Vec<Path>) {
        if timeout(DROP_TIMEOUT, delete_files(&self.shared.dependencies.store, files)).await.is_err() {
            warn!("timeout while deleting the outputs of a job; remaining files are found as orphans");
        }
    }
}

/// The outcome if nobody knows whether the entry was appended.
fn given_up(error: LedgerError) -> Result<Outcome, JobError> {
    match error {
        // Only the end of the job ends the retries.
        LedgerError::Unavailable { .. } => Ok(Outcome::Stopped),
        error => Err(error.into()),
    }
}

/// Where the spans of merged blocks come from; none without inputs.
fn description(inputs: &[Arc<BlockMeta>], created: UnixNanos) -> Option<Description> {
    let first = inputs.first()?;
    let (offsets, level) = (bounding_range(inputs), level(inputs));
    Some(Description { offsets, level, ..first.description(created) })
}

fn outputs(
    inputs: &[Arc<BlockMeta>],
    now: UnixNanos,
    named: &[BlockId],
    files: &[MergedBlock],
) -> Vec<BlockMeta> {
    let (Some(first), Some(description)) = (inputs.first(), description(inputs, now)) else {
        return Vec::new();
    };
    let block = |(id, file): (&BlockId, &MergedBlock)| BlockMeta {
        date: first.date.clone(),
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
