//! Removes whole traces from blocks, for privacy requests:
//! `search -> journal -> delete kept copies -> locate -> rewrite -> list -> delete the old files -> journal`.
//! Owns: the order of these steps, and repeating them while compactors replace blocks.
//! Does not own: getting acknowledged spans into blocks first, telling readers about the entries, other copies.
//! Guarantee: when [`Redactor::remove`] returns, no live block has a span of the redacted traces, and no other trace
//! has lost a span. After an error each block is either unchanged or without these traces, and the next redaction
//! completes the work.

mod full_traces;
pub(crate) mod journal;
mod kept;
mod locate;
mod quoted;
mod rejected;
mod rewrite;
mod search;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use object_store::ObjectMeta;
use tracing::info;
use vivace_block::{BlockError, BlockReader, Metrics, ReaderConfig};
use vivace_compaction::CompactionLimits;
use vivace_ledger::{BlockMeta, EntryBody, PartitionState, delete_files};
use vivace_log::Record;
use vivace_model::{ErrorKind, Offset, Partition, TenantId, TraceId};
use vivace_saved::SavedFile;
use vivace_spans::BlockConfig;

use self::journal::{Journal, RedactedTraces, RedactionName};
use self::locate::Locator;
use crate::log_purge::traces_of;
use crate::{Bucket, OperateError, digests, incidents};

/// Most passes over the live blocks, as compaction may move the traces to other blocks meanwhile. A pass reads only
/// the blocks that are new.
const ROUNDS_MAX: u32 = 50;

/// The traces to remove.
#[derive(Clone, Debug)]
pub enum Target {
    /// These traces, of any tenant that is selected.
    Traces(BTreeSet<TraceId>),
    /// The traces that a search with this TraceQL query finds.
    Query(String),
    /// The traces of all earlier redactions, which a replay or a restore may have brought back.
    Journal,
}

impl Target {
    /// Whether a span that is not in a block yet can change the verdict on the other spans of its trace.
    ///
    /// # Errors
    /// If the query is invalid.
    pub fn needs_full_traces(&self) -> Result<bool, OperateError> {
        match self {
            Self::Query(query) => Ok(search::plan(query)?.needs_full_trace()),
            Self::Traces(_) | Self::Journal => Ok(false),
        }
    }
}

/// Limits of a redaction.
#[derive(Clone, Debug)]
pub struct RedactLimits {
    /// Most traces that a query may select.
    pub traces_max: usize,
    /// Traces that may match and whose fragments are located in one pass. Each takes about 100 bytes.
    pub candidates_max: usize,
    /// Approximate memory for the full traces that are evaluated together.
    pub batch_bytes_max: usize,
    /// Memory limits for rewriting a block.
    pub merge: CompactionLimits,
}

impl Default for RedactLimits {
    fn default() -> Self {
        let merge =
            CompactionLimits { trace_rows_max: 100_000, group_bytes_max: 32 << 20, file_bytes_max: u64::MAX };
        Self { traces_max: 100_000, candidates_max: 500_000, batch_bytes_max: 16 << 20, merge }
    }
}

/// A block with some of the traces.
#[derive(Clone, Debug)]
pub struct Affected {
    /// The block.
    pub block: Arc<BlockMeta>,
    /// Traces to remove from the block.
    pub traces: BTreeSet<[u8; 16]>,
    /// Spans of these traces in the block.
    pub rows: u64,
}

/// Result of a search or a redaction.
#[derive(Clone, Debug, Default)]
pub struct Redaction {
    locator: Locator,
    /// The redactions of the journal that this one finishes.
    unfinished: Vec<RedactionName>,
    /// Earlier redactions that were interrupted. Their traces are included.
    pub interrupted: usize,
    /// The blocks.
    pub affected: Vec<Affected>,
    /// The copies of those traces that were kept beyond retention.
    pub kept: Vec<SavedFile>,
    /// Those of the traces that have spans in rejected records of the embedded log.
    pub rejected: BTreeSet<(TenantId, TraceId)>,
    /// The offsets of the rejected records on which the query could not be evaluated.
    pub(crate) unjudged: BTreeSet<Offset>,
    /// After a redaction: the blocks that are no longer live and whose files may have the traces.
    pub replaced: Vec<Arc<BlockMeta>>,
    /// The newest entry of each partition, changed or not: an earlier run may have ended before it notified readers.
    pub entries: BTreeMap<Partition, u64>,
    /// Why [`Redactor::remove`] would refuse, and what to do about it.
    pub refusal: Option<String>,
}

impl Redaction {
    /// The number of traces that are in blocks, kept or rejected.
    #[must_use]
    pub fn traces(&self) -> u64 {
        self.trace_ids().len() as u64
    }

    /// These traces.
    #[must_use]
    pub fn trace_ids(&self) -> BTreeSet<(&TenantId, TraceId)> {
        let mut traces = BTreeSet::new();
        for Affected { block, traces: ids, .. } in &self.affected {
            traces.extend(ids.iter().map(|id| (&block.tenant, TraceId::from_bytes(*id))));
        }
        traces.extend(self.kept.iter().filter_map(|copy| Some((&copy.tenant, copy.trace_id()?))));
        traces.extend(self.rejected.iter().map(|(tenant, id)| (tenant, *id)));
        traces
    }

    /// The ids that were asked for or selected, whether they are stored or not.
    pub(crate) const fn targets(&self) -> &RedactedTraces {
        self.locator.traces()
    }

    /// Their spans in blocks.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.affected.iter().map(|affected| affected.rows).sum()
    }
}

/// Removes traces from the blocks of one bucket.
#[derive(Debug)]
pub struct Redactor {
    bucket: Bucket,
    reader: BlockReader,
    config: BlockConfig,
    limits: RedactLimits,
}

impl Redactor {
    /// Creates a redactor. Nothing is read yet.
    #[must_use]
    pub fn new(bucket: Bucket, config: BlockConfig, limits: RedactLimits) -> Self {
        let reader = BlockReader::new(Arc::clone(&bucket.store), ReaderConfig::default(), Metrics::default());
        Self { bucket, reader, config, limits }
    }

    /// Finds the traces and their blocks, of all tenants unless one is given. It adds the traces of interrupted
    /// redactions, because a query may no longer match what these have left of a trace. Nothing is changed.
    ///
    /// # Errors
    /// [`OperateError::Query`], [`OperateError::Refused`] if there are too many; or what is live could not be read.
    pub fn find<'a>(
        &'a self,
        target: &'a Target,
        tenant: Option<&'a TenantId>,
    ) -> LocalBoxFuture<'a, Result<Redaction, OperateError>> {
        self.find_with_rejected(target, tenant, &[])
    }

    /// As [`Self::find`], and also searches these rejected records.
    pub(crate) fn find_with_rejected<'a>(
        &'a self,
        target: &'a Target,
        tenant: Option<&'a TenantId>,
        rejected: &'a [Record],
    ) -> LocalBoxFuture<'a, Result<Redaction, OperateError>> {
        Box::pin(async move {
            let journal = Journal::list(&self.bucket).await?;
            let unfinished = journal.unfinished(&self.bucket).await?;
            let mut traces = journal::read(&self.bucket, &unfinished).await?;
            let mut unjudged = BTreeSet::new();
            match target {
                Target::Query(query) => {
                    traces.extend(Box::pin(self.search(query, tenant)).await?);
                    unjudged = Box::pin(self.search_rejected(query, tenant, rejected, &mut traces)).await?;
                }
                Target::Traces(ids) => ids.iter().for_each(|id| traces.insert(tenant, *id.as_bytes())),
                Target::Journal => traces.extend(journal::read(&self.bucket, &journal.all()).await?),
            }

            let kept = self.kept_copies(&traces).await?;
            let mut rejected: BTreeSet<_> = rejected.iter().flat_map(traces_of).collect();
            rejected.retain(|(tenant, id)| traces.contains(tenant, id.as_bytes()));

            let mut locator = Locator::new(traces);
            for _ in 0..ROUNDS_MAX {
                let states = self.bucket.states(None).await?;
                let located = locator.affected(&self.reader, &live_blocks(&states)).await;
                if let Some(affected) = self.unless_replaced(located).await? {
                    return Ok(Redaction {
                        locator,
                        interrupted: unfinished.len(),
                        unfinished,
                        affected,
                        kept,
                        rejected,
                        unjudged,
                        replaced: Vec::new(),
                        entries: newest_entries(&states),
                        refusal: refusal(&states),
                    });
                }
            }
            Err(too_many_merges())
        })
    }

    /// Removes the traces that were found, also from blocks that compaction or ingest have written since. The old
    /// files stay, for readers that do not have the new entries yet: see [`Self::delete_replaced`].
    ///
    /// # Errors
    /// [`OperateError::Refused`] while there are superseded blocks, which may have the traces, too; else as
    /// [`Self::find`], or if a block could not be rewritten or listed. It can be repeated to continue.
    pub fn remove<'a>(
        &'a self,
        found: &'a Redaction,
        reason: &'a str,
    ) -> LocalBoxFuture<'a, Result<Redaction, OperateError>> {
        Box::pin(async move {
            let mut done = Redaction { affected: Vec::new(), refusal: None, ..found.clone() };
            let mut states = self.states_to_redact().await?;
            if !done.locator.traces().is_empty() {
                done.unfinished.push(journal::start(&self.bucket, done.locator.traces()).await?);
            }

            // From now on, the journal stops anybody who keeps one of the traces.
            done.kept = self.kept_copies(done.locator.traces()).await?;
            for copy in &done.kept {
                copy.delete(&*self.bucket.store).await?;
            }

            for _ in 0..ROUNDS_MAX {
                let round = Box::pin(self.rewrite_live(&states, &mut done, reason)).await;
                if self.unless_replaced(round).await? == Some(0) {
                    done.replaced = done.locator.retired(&self.reader, &states).await?;
                    done.entries = newest_entries(&states);
                    return Ok(done);
                }
                states = self.states_to_redact().await?;
            }
            Err(OperateError::Refused(
                "new blocks with these traces keep appearing; is something still sending them?".into(),
            ))
        })
    }

    /// Deletes the files of replaced blocks that have the traces, their digests and counts, and the details of their
    /// tenants' incidents. That ends the redaction.
    ///
    /// # Errors
    /// If any may remain.
    pub async fn delete_replaced(&self, done: &Redaction) -> Result<(), OperateError> {
        self.bucket.refuse_unsafe_store().await?;
        let files = done.replaced.iter().map(|block| block.path()).collect();
        let undeleted = done.replaced.len() - delete_files(&self.bucket.store, files).await.len();

        let states = self.bucket.states(None).await?;
        for state in &states {
            Box::pin(digests::delete_stale(&self.bucket, state)).await?;
        }
        let is_affected = |tenant: &TenantId| done.replaced.iter().any(|block| block.tenant == *tenant);
        Box::pin(digests::delete_stale_counts(&self.bucket, &states, is_affected)).await?;

        // An interrupted redaction may have left no block that names its tenant.
        let is_redacted = |tenant: &TenantId| {
            done.affected.iter().any(|affected| affected.block.tenant == *tenant)
                || is_affected(tenant)
                || (done.interrupted > 0 && done.locator.traces().concerns(tenant))
        };
        Box::pin(incidents::erase_details(&self.bucket.store, is_redacted))
            .await
            .map_err(|source| OperateError::Store { action: "erase the details of incidents", source })?;
        if undeleted > 0 {
            return Err(OperateError::Undeleted(undeleted));
        }

        for name in &done.unfinished {
            journal::finish(&self.bucket, name, done.locator.traces()).await?;
        }
        Ok(())
    }

    /// Whether a block has any of the traces.
    pub(crate) async fn affects(
        &self,
        block: &Arc<BlockMeta>,
        traces: &RedactedTraces,
    ) -> Result<bool, OperateError> {
        Ok(locate::in_block(&self.reader, block, traces).await?.is_some())
    }

    /// Whether a file that no ledger lists may have any of the traces, of whichever tenant.
    pub(crate) async fn affects_orphan(
        &self,
        file: &ObjectMeta,
        traces: &RedactedTraces,
    ) -> Result<bool, OperateError> {
        let search = async {
            let scan = self.reader.open(&file.location, file.size).await?;
            for group in 0..scan.row_groups() {
                if scan.runs(group).await?.ids().iter().any(|id| traces.contains_id(id)) {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        match search.await {
            Err(BlockError::Missing { .. }) => Ok(false),
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(true),
            found => Ok(found?),
        }
    }

    /// Writes a block without the traces into the redactor's store, and returns the entry that would list it. `None` if
    /// the block has none of them. No ledger is read or changed.
    pub(crate) async fn without(
        &self,
        block: &Arc<BlockMeta>,
        traces: &RedactedTraces,
        reason: &str,
    ) -> Result<Option<EntryBody>, OperateError> {
        match locate::in_block(&self.reader, block, traces).await? {
            Some(affected) => Ok(Some(Box::pin(self.rewrite(&affected, reason)).await?)),
            None => Ok(None),
        }
    }

    /// Rewrites the live blocks that have the traces, and returns how many had them.
    async fn rewrite_live(
        &self,
        states: &[PartitionState],
        done: &mut Redaction,
        reason: &str,
    ) -> Result<usize, OperateError> {
        let blocks = done.locator.affected(&self.reader, &live_blocks(states)).await?;
        let count = blocks.len();

        for affected in blocks {
            let body = Box::pin(self.rewrite(&affected, reason)).await?;
            if let Some(sequence) = Box::pin(self.list(&affected.block, body)).await? {
                let Affected { block, traces, rows } = &affected;
                info!(block = %block.id, traces = traces.len(), rows, sequence, "traces removed");
                done.affected.push(affected);
            }
        }
        Ok(count)
    }

    async fn states_to_redact(&self) -> Result<Vec<PartitionState>, OperateError> {
        let states = self.bucket.states(None).await?;
        match refusal(&states) {
            Some(refusal) => Err(OperateError::Refused(refusal)),
            None => Ok(states),
        }
    }

    /// `None` if the work failed only because a block or a kept copy was replaced and deleted meanwhile.
    async fn unless_replaced<T>(&self, result: Result<T, OperateError>) -> Result<Option<T>, OperateError> {
        if matches!(&result, Err(OperateError::Saved(error)) if error.is_gone()) {
            return Ok(None);
        }
        if let Err(OperateError::Block(BlockError::Missing { path })) = &result {
            let states = self.bucket.states(None).await?;
            if states.iter().all(|state| state.live().get_by_path(path.as_ref()).is_none()) {
                return Ok(None);
            }
        }
        result.map(Some)
    }
}

fn live_blocks(states: &[PartitionState]) -> Vec<Arc<BlockMeta>> {
    states.iter().flat_map(|state| state.live().iter()).collect()
}

fn too_many_merges() -> OperateError {
    OperateError::Refused(
        "blocks keep being deleted while they are searched; raise VIVACE_COMPACTOR_GRACE, or stop the compactors"
            .into(),
    )
}

fn newest_entries(states: &[PartitionState]) -> BTreeMap<Partition, u64> {
    states.iter().map(|state| (state.partition(), state.sequence())).collect()
}

/// Superseded blocks may have the traces, too, and are not rewritten.
fn refusal(states: &[PartitionState]) -> Option<String> {
    let keeping: Vec<_> = states.iter().filter(|state| !state.superseded().is_empty()).collect();
    let blocks: usize = keeping.iter().map(|state| state.superseded().len()).sum();
    let partition = match keeping.as_slice() {
        [] => return None,
        [only] => only.partition().to_string(),
        _ => "all".to_owned(),
    };
    Some(format!(
        "{blocks} blocks that a replay replaced still exist and may have the traces, too: delete them first with \
         `vivace replay --partition {partition} --discard-old`"
    ))
}
