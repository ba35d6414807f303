//! Takes the spans out of rebuilt blocks that another block has, too. The topic still has the retries that ingesters
//! and merges have dropped, and their originals may be at any offset.
//! Owns: with which blocks a new one is compared. Does not own: the comparison (`vivace_compaction`).
//! Guarantee: a span is left out only if an equal one was read in a block that is live after the replay.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_block::{BlockError, BlockReader};
use vivace_block_builder::Dependencies;
use vivace_compaction::{Compaction, CompactionInput, StoredElsewhere, Suspects, compact};
use vivace_ledger::{BlockMeta, PartitionState, block_path, delete_files};
use vivace_model::{BlockId, TenantId};

use super::Replayer;
use super::plan::ReplayPlan;
use super::rebuild::Built;
use crate::RedactLimits;
use crate::tally::{open, reader_of, unless_damaged};

impl Replayer {
    /// Writes sound inputs again as outputs. The ledger lets no block of the replayed offsets stay.
    pub(super) async fn carry_over(
        &self,
        built: &mut Built,
        kept: &[Arc<BlockMeta>],
    ) -> Result<(), BlockError> {
        if kept.is_empty() {
            return Ok(());
        }

        // The outputs of an earlier round may have some of their spans.
        built.drafts.extend(built.blocks.drain(..));
        let reader = reader_of(&self.builder.dependencies.store);
        for block in kept {
            built.blocks.extend(self.rewrite(&reader, block, StoredElsewhere::default()).await?);
        }
        Ok(())
    }

    /// Turns the drafts into outputs, without the spans of earlier outputs and of the blocks that stay.
    pub(super) async fn finish_drafts(
        &self,
        built: &mut Built,
        state: &PartitionState,
        plan: &ReplayPlan,
    ) -> Result<(), BlockError> {
        let removed = plan.removed();
        let mut by_tenant = BTreeMap::<TenantId, Vec<Arc<BlockMeta>>>::new();
        for block in state.live().iter().chain(built.blocks.iter().cloned().map(Arc::new)) {
            if !removed.contains(&block.id) {
                by_tenant.entry(block.tenant.clone()).or_default().push(block);
            }
        }

        let reader = reader_of(&self.builder.dependencies.store);
        while let Some(draft) = built.drafts.front().cloned() {
            let others = by_tenant.entry(draft.tenant.clone()).or_default();
            let (copies, relied_on) = Box::pin(find_copies(&reader, &draft, others)).await?;
            for block in relied_on {
                if state.live().contains(block.id) && !built.relied_on.contains(&block) {
                    built.relied_on.push(block);
                }
            }

            let outputs = if copies.is_empty() {
                vec![draft]
            } else {
                let outputs = self.rewrite(&reader, &draft, copies).await?;
                built.copies += draft.rows - outputs.iter().map(|block| block.rows).sum::<u64>();
                self.delete(&[draft]).await;
                outputs
            };
            others.extend(outputs.iter().cloned().map(Arc::new));
            built.blocks.extend(outputs);
            built.drafts.pop_front();
        }
        Ok(())
    }

    /// Merges a block alone, without these spans.
    async fn rewrite(
        &self,
        reader: &BlockReader,
        block: &BlockMeta,
        copies: StoredElsewhere,
    ) -> Result<Vec<BlockMeta>, BlockError> {
        let Dependencies { store, clock, random, .. } = &self.builder.dependencies;
        let description = block.description(clock.now());
        let job = Compaction {
            inputs: vec![input_of(block)],
            description: description.clone(),
            config: self.block.clone(),
            limits: RedactLimits::default().merge,
            keep: None,
            elsewhere: Arc::new(copies),
        };

        let mut ids = BTreeMap::new();
        let next_path = || {
            let id = BlockId::new(description.created, random.bytes());
            let path = block_path(&block.tenant, &block.date, id);
            ids.insert(path.clone(), id);
            path
        };
        let merged = Box::pin(compact(reader, store, job, next_path)).await;
        if merged.is_err() {
            delete_files(store, ids.keys().cloned().collect()).await;
        }

        let outputs = merged?.outputs.into_iter().map(|output| {
            let id = ids[&output.path];
            let meta = BlockMeta::new(id, block.incarnation, description.clone(), output.stats, output.bytes);
            BlockMeta { date: block.date.clone(), ..meta }
        });
        Ok(outputs.collect())
    }
}

/// The spans of a draft that the other blocks have, and the blocks on which this result depends.
async fn find_copies(
    reader: &BlockReader,
    draft: &BlockMeta,
    others: &[Arc<BlockMeta>],
) -> Result<(StoredElsewhere, Vec<Arc<BlockMeta>>), BlockError> {
    let times: Vec<_> = others.iter().map(|block| block.start_min..block.end_max).collect();
    let mut suspects = Suspects::default();
    suspects.add(&open(reader, draft).await?, &times).await?;
    let suspects = Arc::new(suspects);

    let mut copies = Vec::new();
    let mut relied_on = Vec::new();
    for (other, time) in others.iter().zip(&times) {
        if !suspects.start_in(time) {
            continue;
        }
        let found = match unless_damaged(open(reader, other).await)? {
            Some(_) => unless_damaged(suspects.find_in(reader, &input_of(other)).await)?,
            None => None,
        };

        // If a file is missing because of a merge, its successor may have originals.
        if found.as_ref().is_none_or(|found| !found.is_empty()) {
            relied_on.push(Arc::clone(other));
        }
        copies.extend(found);
    }
    Ok((StoredElsewhere::of_all(copies).await, relied_on))
}

fn input_of(block: &BlockMeta) -> CompactionInput {
    CompactionInput { path: block.path(), file_bytes: block.bytes }
}
