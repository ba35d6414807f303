//! Rewrites one block without some of its traces, and lists the result in its place.

use std::collections::BTreeSet;
use std::error::Error;
use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use arrow::array::RecordBatch;
use object_store::path::Path;
use vivace_ledger::{
    Appended, BlockMeta, EntryBody, LedgerError, PartitionState, block_path, delete_files, retry_after,
};
use vivace_merge::{KeepTraces, Merge, MergeInput, MergeOutcome, MergedBlock, merge};
use vivace_model::BlockId;
use vivace_model::block::Description;
use vivace_model::scan::TraceRuns;

use super::{Ids, Redactor};
use crate::OperateError;

/// How often an append is retried whose outcome is unknown.
const RETRIES_MAX: usize = 5;
/// Pause between these attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// Keeps all traces except for these.
#[derive(Debug)]
struct ExcludeTraces(BTreeSet<[u8; 16]>);

impl KeepTraces for ExcludeTraces {
    fn keep(
        &self,
        _batch: &RecordBatch,
        traces: &TraceRuns,
    ) -> Result<Vec<bool>, Box<dyn Error + Send + Sync>> {
        Ok(traces.ids().iter().map(|id| !self.0.contains(id)).collect())
    }
}

/// Ids of the files of a rewritten block, in order.
#[derive(Debug, Default)]
struct Named(Vec<(BlockId, Path)>);

impl Redactor {
    /// The number of the entry that lists the rewritten block; `None` if others replaced the block meanwhile.
    pub(super) async fn rewrite(
        &self,
        block: &Arc<BlockMeta>,
        ids: &Ids,
        reason: &str,
    ) -> Result<Option<u64>, OperateError> {
        let without = ids.get(&block.tenant).cloned().unwrap_or_default();
        let created = self.bucket.clock.now();
        let description = block.description(created);
        let job = Merge {
            layout: self.layout.current(&self.bucket.store).await,
            inputs: vec![MergeInput { path: block.path(), file_bytes: block.bytes }],
            description: description.clone(),
            config: self.config.clone(),
            limits: self.limits.merge.clone(),
            keep: Some(Arc::new(ExcludeTraces(without))),
        };
        let mut named = Named::default();
        let merged = merge(&self.reader, &self.bucket.store, job, || {
            let id = BlockId::new(created, self.bucket.random.bytes());
            let path = block_path(&block.tenant, &block.date, id);
            named.0.push((id, path.clone()));
            path
        });
        let outcome = match merged.await {
            Ok(outcome) => outcome,
            Err(error) => {
                self.drop_files(&named).await;
                return Err(error.into());
            }
        };
        let body = body(block, &description, &named, &outcome, reason);
        self.list(block, body, &named).await
    }

    async fn list(
        &self,
        block: &BlockMeta,
        body: EntryBody,
        named: &Named,
    ) -> Result<Option<u64>, OperateError> {
        let chain = self.bucket.chain(block.partition);
        let replaces = |state: &PartitionState| is_live(state, block).then(|| body.clone());
        let mut pauses = repeat_n(PAUSE, RETRIES_MAX);
        let retry = |_: &LedgerError| retry_after(pauses.next());
        let appended = match chain.load().await {
            Ok(state) => chain.append_to_newest(&state, &self.bucket.random, replaces, retry).await,
            Err(error) => Err(error),
        };
        match appended {
            Ok(Appended::Listed(state)) => Ok(Some(state.sequence())),
            Ok(Appended::Outdated(_)) => {
                self.drop_files(named).await;
                Ok(None)
            }
            // The entry may name the files, so they must stay.
            Ok(Appended::Unknown(error)) => Err(error.into()),
            Err(error) => {
                self.drop_files(named).await;
                Err(error.into())
            }
        }
    }

    /// Deletes files that no entry names; remaining ones are found as orphans.
    async fn drop_files(&self, named: &Named) {
        delete_files(&self.bucket.store, named.0.iter().map(|(_, path)| path.clone()).collect()).await;
    }
}

fn is_live(state: &PartitionState, block: &BlockMeta) -> bool {
    state.live().contains(block.id)
}

fn body(
    block: &BlockMeta,
    description: &Description,
    named: &Named,
    outcome: &MergeOutcome,
    reason: &str,
) -> EntryBody {
    let output = |merged: &MergedBlock| {
        let (id, _) = named.0.iter().find(|(_, path)| *path == merged.path)?;
        Some(BlockMeta {
            date: block.date.clone(),
            ..BlockMeta::new(*id, block.incarnation, description.clone(), merged.stats, merged.bytes)
        })
    };
    EntryBody::Redacted {
        inputs: vec![block.id],
        outputs: outcome.outputs.iter().filter_map(output).collect(),
        removed: outcome.dropped,
        duplicates: outcome.duplicates,
        reason: reason.to_owned(),
    }
}
