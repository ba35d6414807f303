//! Rewrites one block without some of its traces, and lists the result in its place.
//! Guarantee: the result has no column that only these traces had, as an attribute's key may be personal data.

use std::collections::BTreeSet;
use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use vivace_compaction::{Compaction, CompactionInput, CompactionOutcome, ExcludeTraces, compact};
use vivace_ledger::{
    Appended, BlockMeta, EntryBody, LedgerError, PartitionState, block_path, delete_files, retry_after,
};
use vivace_model::{BlockId, ErrorKind};

use super::{Affected, Redactor};
use crate::OperateError;

/// How often an append is retried whose outcome is unknown.
const RETRIES_MAX: usize = 5;
/// Pause between these attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// The files that a rewrite has begun, with the ids of their blocks.
#[derive(Debug, Default)]
struct NewFiles(Vec<(BlockId, Path)>);

impl NewFiles {
    fn paths(self) -> Vec<Path> {
        self.0.into_iter().map(|(_, path)| path).collect()
    }
}

impl Redactor {
    /// Writes the block without the traces, and returns the entry that lists the result.
    pub(super) async fn rewrite(&self, affected: &Affected, reason: &str) -> Result<EntryBody, OperateError> {
        match Box::pin(self.attempt(affected, reason, true)).await {
            // A copy also checks bytes that no span depends on. Damage there must not prevent an erasure.
            Err(error) if error.kind() == ErrorKind::Corrupt => {
                Box::pin(self.attempt(affected, reason, false)).await
            }
            written => written,
        }
    }

    async fn attempt(
        &self,
        affected: &Affected,
        reason: &str,
        may_copy: bool,
    ) -> Result<EntryBody, OperateError> {
        let mut files = NewFiles::default();
        let written = self.write(affected, reason, may_copy, &mut files).await;
        if written.is_err() {
            // Files that remain are found as orphans.
            delete_files(&self.bucket.store, files.paths()).await;
        }
        written
    }

    async fn write(
        &self,
        affected: &Affected,
        reason: &str,
        may_copy: bool,
        files: &mut NewFiles,
    ) -> Result<EntryBody, OperateError> {
        let excluded = ExcludeTraces { ids: affected.traces.clone(), may_copy };
        let (drafts, outcome) = Box::pin(self.merge(&affected.block, excluded, files)).await?;

        let mut outputs = Vec::new();
        let mut duplicates = outcome.duplicates;
        for draft in drafts {
            if !self.has_empty_column(&draft).await? {
                outputs.push(draft);
                continue;
            }

            // A merge chooses its columns before it sees the rows. A second one drops the empty columns, and copies
            // most row groups as they are.
            let nothing = ExcludeTraces { ids: BTreeSet::new(), may_copy: true };
            let (blocks, outcome) = Box::pin(self.merge(&draft, nothing, files)).await?;
            outputs.extend(blocks);
            duplicates += outcome.duplicates;
            if delete_files(&self.bucket.store, vec![draft.path()]).await.is_empty() {
                return Err(OperateError::Undeleted(1));
            }
        }

        Ok(EntryBody::Redacted {
            inputs: vec![affected.block.id],
            outputs,
            removed: outcome.dropped,
            duplicates,
            reason: reason.to_owned(),
        })
    }

    /// Merges a block alone, and returns the new blocks.
    async fn merge(
        &self,
        block: &BlockMeta,
        excluded: ExcludeTraces,
        files: &mut NewFiles,
    ) -> Result<(Vec<BlockMeta>, CompactionOutcome), OperateError> {
        let created = self.bucket.clock.now();
        let description = block.description(created);
        let job = Compaction {
            elsewhere: Arc::default(),
            inputs: vec![CompactionInput { path: block.path(), file_bytes: block.bytes }],
            description: description.clone(),
            config: self.config.clone(),
            limits: self.limits.merge.clone(),
            keep: Some(Arc::new(excluded)),
        };
        let next_path = || {
            let id = BlockId::new(created, self.bucket.random.bytes());
            let path = block_path(&block.tenant, &block.date, id);
            files.0.push((id, path.clone()));
            path
        };
        let outcome = compact(&self.reader, &self.bucket.store, job, next_path).await?;

        let mut blocks = Vec::new();
        for output in &outcome.outputs {
            let (id, _) =
                files.0.iter().find(|(_, path)| *path == output.path).expect("the merge asked for its path");
            let meta =
                BlockMeta::new(*id, block.incarnation, description.clone(), output.stats, output.bytes);
            blocks.push(BlockMeta { date: block.date.clone(), ..meta });
        }
        Ok((blocks, outcome))
    }

    async fn has_empty_column(&self, block: &BlockMeta) -> Result<bool, OperateError> {
        let scan = self.reader.open(&block.path(), block.bytes).await?;
        Ok(scan.promoted().await?.iter().any(|(_, rows)| *rows == 0))
    }

    /// Appends the entry that replaces a block, and returns its number; `None` if others replaced the block meanwhile.
    pub(super) async fn list(&self, block: &BlockMeta, body: EntryBody) -> Result<Option<u64>, OperateError> {
        let chain = self.bucket.chain(block.partition);
        let replaces = |state: &PartitionState| state.live().contains(block.id).then(|| body.clone());
        let mut pauses = repeat_n(PAUSE, RETRIES_MAX);
        let retry = |_: &LedgerError| retry_after(pauses.next());
        let appended = match chain.load().await {
            Ok(state) => chain.append_to_newest(&state, &self.bucket.random, replaces, retry).await,
            Err(error) => Err(error),
        };

        let unlisted = match appended {
            Ok(Appended::Listed(state)) => return Ok(Some(state.sequence())),
            // The entry may name the files, so they must stay.
            Ok(Appended::Unknown(error)) => return Err(error.into()),
            Ok(Appended::Outdated(_)) => Ok(None),
            Err(error) => Err(error.into()),
        };
        // Files that remain are found as orphans.
        delete_files(&self.bucket.store, body.added().iter().map(BlockMeta::path).collect()).await;
        unlisted
    }
}
