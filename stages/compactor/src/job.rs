//! Runs a batch of jobs, from blocks to one ledger entry: `inputs -> outputs in the store -> Compacted`, or `Expired`.
//! Owns: the order of these steps, and deleting outputs that the entry does not name.
//! Does not own: which jobs (`plan`), writing outputs (`output_writer`), the rules of the chain (the ledger).
//! Guarantee: a file is deleted only if it is certain that no entry names it. Otherwise it stays, and is found as an
//! orphan later. A compaction that fails, or loses its inputs, does not cost the others of its batch.

use std::collections::HashSet;
use std::sync::Arc;

use backon::BackoffBuilder;
use futures::{FutureExt, StreamExt, stream};
use tokio::sync::SemaphorePermit;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};
use vivace_ledger::{Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState};
use vivace_model::BlockId;
use vivace_runtime::caught;

use crate::error::{JobError, JobFailure, causes};
use crate::fail_points;
use crate::metrics::JobStatus;
use crate::output_writer::{OutputWriter, WrittenOutputs, drop_files};
use crate::plan::Job;
use crate::shared::{RETRY_PAUSES, Shared};

/// Merges of a batch that run concurrently, as far as their memory allows.
const MERGES_AT_ONCE: usize = 16;

/// Runs jobs of one partition.
#[derive(Debug)]
pub(crate) struct JobRunner<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) chain: &'a Chain,
    /// Cancelled when the jobs should end.
    pub(crate) stop: &'a CancellationToken,
}

impl JobRunner<'_> {
    /// Runs a batch on top of a state, which becomes the newest known one. Returns what has failed.
    pub(crate) async fn run(
        &self,
        state: &mut PartitionState,
        batch: &[Job],
        permit: SemaphorePermit<'_>,
    ) -> Vec<JobFailure> {
        let (merged, mut failures) = self.merge_all(state, batch).await;
        // The next partition can merge while this one waits for the ledger.
        drop(permit);
        let (appended, blocks) = match batch {
            [Job::Expire(blocks)] => (caught(self.expire(state, blocks)).boxed().await, blocks.clone()),
            _ => {
                let inputs = merged.iter().flat_map(|merge| merge.inputs.clone()).collect();
                (caught(self.list(state, merged)).boxed().await, inputs)
            }
        };
        match appended.unwrap_or_else(|panicked| Err(panicked.into())) {
            Ok(newer) => *state = newer,
            Err(error) => failures.push(JobFailure { error, blocks }),
        }
        self.count(JobStatus::Failed, failures.len());
        failures
    }

    async fn merge_all(
        &self,
        state: &PartitionState,
        batch: &[Job],
    ) -> (Vec<WrittenOutputs>, Vec<JobFailure>) {
        let (merger, mut merges) = (OutputWriter::new(self.shared, state), Vec::new());
        for job in batch {
            if let Job::Merge(blocks) = job {
                merges.push(merger.run(blocks, self.stop).map(move |ended| (blocks, ended)).boxed());
            }
        }
        let mut merges = stream::iter(merges).buffer_unordered(MERGES_AT_ONCE).boxed();
        let (mut merged, mut failures) = (Vec::new(), Vec::new());
        while let Some((blocks, ended)) = merges.next().await {
            match ended {
                Ok(Some(merge)) => merged.push(merge),
                Ok(None) => self.count(JobStatus::Stopped, 1),
                Err(error) => failures.push(JobFailure { error, blocks: blocks.clone() }),
            }
        }
        (merged, failures)
    }

    async fn expire(
        &self,
        known: &PartitionState,
        blocks: &[Arc<BlockMeta>],
    ) -> Result<PartitionState, JobError> {
        let expired = || EntryBody::Expired { blocks: blocks.iter().map(|block| block.id).collect() };
        match self.append(known, &mut |state| are_live(blocks, state).then(expired)).await? {
            Appended::Listed(state) => {
                let rows = blocks.iter().map(|block| block.rows).sum();
                self.shared.metrics().expired_blocks.inc_by(blocks.len() as u64);
                self.shared.metrics().expired_rows.inc_by(rows);
                info!(partition = %state.partition(), sequence = state.sequence(), blocks = blocks.len(), rows, "blocks expired");
                self.count(JobStatus::Done, 1);
                Ok(state)
            }
            Appended::Outdated(state) => {
                self.count(JobStatus::Lost, 1);
                Ok(state)
            }
            Appended::Unknown(error) => self.give_up(error, 1).map(|()| known.clone()),
        }
    }

    /// Lists the compactions whose inputs and originals are still live, and deletes the outputs of the others.
    async fn list(
        &self,
        known: &PartitionState,
        mut merged: Vec<WrittenOutputs>,
    ) -> Result<PartitionState, JobError> {
        let mut unlisted = Vec::new();
        // This is called again only when the previous entry is certain not to be in the chain.
        let mut body = |state: &PartitionState| {
            let mut entry = EntryBlocks::default();
            unlisted.extend(merged.extract_if(.., |merge| !entry.admit(merge, state)));
            (!merged.is_empty()).then(|| compacted(&merged))
        };
        let appended = self.append(known, &mut body).await;
        self.count(JobStatus::Lost, unlisted.len());
        for lost in &unlisted {
            info!(partition = %known.partition(), blocks = lost.inputs.len(), "{}", why_unlisted(lost));
        }
        if appended.is_err() {
            unlisted.append(&mut merged);
        }
        let files = unlisted.iter().flat_map(|merge| &merge.outputs).map(BlockMeta::path).collect();
        drop_files(self.shared, files).await;
        match appended? {
            Appended::Listed(state) => {
                fail_points::LISTED.pass().await?;
                for merge in &merged {
                    merge.count(self.shared.metrics(), &state);
                    self.shared.merge_inputs.record(&merge.inputs, &merge.outputs, &merge.outcome);
                }
                self.count(JobStatus::Done, merged.len());
                Ok(state)
            }
            Appended::Outdated(state) => Ok(state),
            Appended::Unknown(error) => self.give_up(error, merged.len()).map(|()| known.clone()),
        }
    }

    /// Appends the entry that `body` makes for the newest state. Tries until the jobs should end. An unsafe store
    /// fails the jobs instead, so that the partition reports it.
    async fn append(
        &self,
        known: &PartitionState,
        body: &mut (dyn FnMut(&PartitionState) -> Option<EntryBody> + Send),
    ) -> Result<Appended, LedgerError> {
        let stop = self.stop;
        let mut pauses = RETRY_PAUSES.build();
        let retry = |error: &LedgerError| {
            let is_retried = !matches!(error, LedgerError::ConditionIgnored);
            if is_retried {
                warn!(partition = %known.partition(), error = causes(error), "cannot append to the ledger, retrying");
            }

            let wait = sleep(self.shared.retry_pause(&mut pauses));
            async move { is_retried && stop.run_until_cancelled(wait).await.is_some() }
        };
        self.chain.append_to_newest(known, self.shared.random(), body, retry).boxed().await
    }

    /// Ends jobs of which nobody knows whether their entry was appended.
    fn give_up(&self, error: LedgerError, jobs: usize) -> Result<(), JobError> {
        // The retries of an outage end only when the jobs should end.
        let LedgerError::Unavailable { .. } = error else { return Err(error.into()) };
        self.count(JobStatus::Stopped, jobs);
        Ok(())
    }

    fn count(&self, outcome: JobStatus, jobs: usize) {
        (0..jobs).for_each(|_| self.shared.metrics().ended(outcome));
    }
}

/// The blocks that the compactions of one entry replace, and those that must stay.
#[derive(Default)]
struct EntryBlocks {
    inputs: HashSet<BlockId>,
    originals: HashSet<BlockId>,
}

impl EntryBlocks {
    /// Adds a compaction, unless its blocks are gone. Nor may an entry replace the originals of spans that it drops:
    /// two merges could each leave a span to the other.
    fn admit(&mut self, merge: &WrittenOutputs, state: &PartitionState) -> bool {
        let is_listable = are_live(&merge.inputs, state)
            && are_live(&merge.originals, state)
            && !merge.inputs.iter().any(|block| self.originals.contains(&block.id))
            && !merge.originals.iter().any(|block| self.inputs.contains(&block.id));

        if is_listable {
            self.inputs.extend(merge.inputs.iter().map(|block| block.id));
            self.originals.extend(merge.originals.iter().map(|block| block.id));
        }
        is_listable
    }
}

const fn why_unlisted(merge: &WrittenOutputs) -> &'static str {
    if merge.originals.is_empty() {
        "another compactor already replaced these blocks, dropping our output"
    } else {
        "a block with the originals of dropped duplicates was replaced meanwhile, merging again"
    }
}

fn are_live(blocks: &[Arc<BlockMeta>], state: &PartitionState) -> bool {
    blocks.iter().all(|block| state.live().contains(block.id))
}

fn compacted(merged: &[WrittenOutputs]) -> EntryBody {
    EntryBody::Compacted {
        inputs: merged.iter().flat_map(|merge| &merge.inputs).map(|block| block.id).collect(),
        outputs: merged.iter().flat_map(|merge| &merge.outputs).cloned().collect(),
        duplicates: merged.iter().map(|merge| merge.outcome.duplicates).sum(),
        expired: merged.iter().map(|merge| merge.outcome.dropped).sum(),
    }
}
