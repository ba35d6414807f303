//! Discards blocks that a replay replaced.
//! Guarantee: each readable span of a discarded block is in a sound live block, unless the ledger says that it has
//! expired or was abandoned since. So it does not trust the replay to have stored all of them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_ledger::{
    Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState, delete_files, retry_after,
};
use vivace_model::{BlockId, Partition, counted};

use crate::tally::{Deficit, SpanTally, is_sound, reader_of};
use crate::{Bucket, OperateError};

/// How often the ledger is read again because a merge has replaced a block before it was read.
const ROUNDS_MAX: usize = 50;
/// Entries read concurrently.
const ENTRIES_AT_ONCE: usize = 16;

/// Options of [`discard`].
#[derive(Clone, Copy, Debug, Default)]
pub struct DiscardOptions {
    /// Check everything, and change nothing.
    pub dry_run: bool,
    /// Also discard the only copies of spans.
    pub force: bool,
}

/// Result of [`discard`].
#[derive(Debug)]
pub struct Discarded {
    /// The blocks that the ledger no longer names.
    pub blocks: Vec<Arc<BlockMeta>>,
    /// How many of their files could not be deleted. These become orphans.
    pub undeleted: usize,
}

/// Discards the superseded blocks of earlier generations: appends the ledger entry, then deletes their files.
///
/// # Errors
/// [`OperateError::Refused`] if only they have some spans; or the bucket cannot be read. Nothing was deleted then.
pub async fn discard(
    bucket: &Bucket,
    partition: Partition,
    options: DiscardOptions,
) -> Result<Discarded, OperateError> {
    let chain = bucket.chain(partition);
    let known = chain.load().await?;
    if !options.force {
        Box::pin(prove_redundant(bucket, &chain, known.clone())).await?;
    }
    let mut superseded = known.superseded().to_vec();
    if options.dry_run {
        return Ok(Discarded { blocks: superseded, undeleted: 0 });
    }

    // The proof does not cover what another replay has replaced meanwhile.
    let body = |state: &PartitionState| {
        superseded.retain(|block| state.superseded().contains(block.id));
        let blocks: Vec<_> = superseded.iter().map(|block| block.id).collect();
        (!blocks.is_empty()).then_some(EntryBody::Discarded { blocks })
    };
    match chain.append_to_newest(&known, &bucket.random, body, |_| retry_after(None)).await? {
        Appended::Listed(_) => {
            let deleted =
                delete_files(&bucket.store, superseded.iter().map(|block| block.path()).collect()).await;
            Ok(Discarded { undeleted: superseded.len() - deleted.len(), blocks: superseded })
        }
        Appended::Outdated(_) => Ok(Discarded { blocks: superseded, undeleted: 0 }),
        Appended::Unknown(error) => Err(error.into()),
    }
}

async fn prove_redundant(
    bucket: &Bucket,
    chain: &Chain,
    mut state: PartitionState,
) -> Result<(), OperateError> {
    let reader = reader_of(&bucket.store);
    let mut tally = SpanTally::of(&reader, state.superseded().to_vec()).await?;
    let mut seen = HashSet::new();

    for _ in 0..ROUNDS_MAX {
        let mut live = state.live().to_vec();
        live.retain(|block| seen.insert(block.id));
        live.sort_by_key(|block| block.end_max);

        let mut unsound = Vec::new();
        for block in &live {
            if !tally.may_be_in(block) {
                continue;
            }
            if is_sound(&reader, block).await? {
                tally.find_in(block).await?;
            } else {
                unsound.push(block.id);
            }
        }

        let later = chain.refresh(&state).await?;
        if unsound.iter().all(|id| later.live().contains(*id)) {
            break;
        }
        state = later;
    }

    let deficits = tally.deficits().await?.into_iter().filter(|deficit| deficit.missing > 0);
    let deficits = deficits.map(|deficit| (deficit.block.id, deficit)).collect();
    match unexplained_spans(chain, &state, deficits).await? {
        0 => Ok(()),
        spans => Err(OperateError::Refused(format!(
            "the old blocks have {} that no sound live block has, so nothing was deleted. If `vivace audit --deep` \
             finds damage, replay again. Otherwise, an earlier replay may have lost them: restore a backup, or read \
             the old files with SQL. --force deletes them anyway",
            counted(spans, "span")
        ))),
    }
}

/// Counts the missing spans that were not removed on purpose. It reads the ledger back to the replays that replaced
/// their blocks, as far as it still has the entries.
async fn unexplained_spans(
    chain: &Chain,
    state: &PartitionState,
    mut deficits: HashMap<BlockId, Deficit>,
) -> Result<u64, LedgerError> {
    let mut unexplained = 0;
    let mut expiries = Expiries::default();
    let sequences = stream::iter((1..=state.sequence()).rev());
    let mut entries = sequences.map(|sequence| chain.entry(sequence)).buffered(ENTRIES_AT_ONCE);

    while !deficits.is_empty()
        && let Some(Some(entry)) = entries.try_next().await?
    {
        expiries.add_earlier(&entry.body);
        let EntryBody::Replayed { inputs, abandoned, .. } = entry.body else { continue };

        // Each generation has the expired spans once.
        let mut expired = expiries.parts.clone();
        let mut replaced: Vec<_> = inputs.iter().filter_map(|id| deficits.remove(id)).collect();
        replaced.retain(|deficit| !abandoned.contains(&deficit.block.id));

        // Old and new blocks have other borders, so both are paired in the order of their offsets.
        expired.sort_by_key(|(block, _)| block.offsets.end);
        replaced.sort_by_key(|deficit| deficit.block.offsets.end);
        for Deficit { block, mut missing, .. } in replaced {
            for (_, spans) in expired.iter_mut().filter(|(later, _)| shares_records(later, &block)) {
                let explained = missing.min(*spans);
                missing -= explained;
                *spans -= explained;
            }
            unexplained += missing;
        }
    }
    Ok(unexplained + deficits.values().map(|deficit| deficit.missing).sum::<u64>())
}

fn shares_records(first: &BlockMeta, second: &BlockMeta) -> bool {
    let overlaps = first.offsets.start < second.offsets.end && second.offsets.start < first.offsets.end;
    overlaps && first.tenant == second.tenant && first.incarnation == second.incarnation
}

/// What has expired in the last entries of a chain.
#[derive(Debug, Default)]
struct Expiries {
    /// Blocks, each with the number of spans that have expired at its offsets.
    parts: Vec<(BlockMeta, u64)>,
    /// Blocks that have expired completely. Only the entry that added one describes it.
    undescribed: HashSet<BlockId>,
}

impl Expiries {
    /// Adds the entry before those that it has.
    fn add_earlier(&mut self, body: &EntryBody) {
        for block in body.added() {
            if self.undescribed.remove(&block.id) {
                self.parts.push((block.clone(), block.rows));
            }
        }

        match body {
            EntryBody::Expired { blocks } => self.undescribed.extend(blocks),
            EntryBody::Compacted { inputs, outputs, expired, .. } if *expired > 0 => match outputs.first() {
                Some(output) => self.parts.push((output.clone(), *expired)),
                None => self.undescribed.extend(inputs),
            },
            _ => {}
        }
    }
}
