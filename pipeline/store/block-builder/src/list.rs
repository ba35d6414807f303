//! Appends the entries that make blocks visible: `StoredSet -> ListedSet`.
//! Owns: retries, and appending on top of entries by others that do not move the end. Does not own: the rules of the
//! chain (the ledger).

use std::sync::Arc;

use backon::BackoffBuilder;
use tokio::time::Instant;
use tracing::error;
use vivace_ledger::{Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState, retry_after};
use vivace_log::Notification;
use vivace_model::{Offset, OffsetRange, Partition, backoff};

use crate::builder::BlockBuilder;
use crate::error::BuildError;
use crate::fail_points;
use crate::metrics::observe;
use crate::originals::are_stored;
use crate::segment::Segment;
use crate::upload::StoredSet;

/// A set that a ledger entry names.
#[derive(Debug)]
pub struct ListedSet {
    /// Its spans.
    pub segment: Arc<Segment>,
    /// Its blocks.
    pub blocks: Vec<BlockMeta>,
    /// The number of the entry.
    pub sequence: u64,
    offsets: OffsetRange,
}

impl ListedSet {
    /// The only way to obtain an offset to commit, so that nothing unlisted is ever committed.
    #[must_use]
    pub const fn commit_offset(&self) -> Offset {
        self.offsets.end
    }

    /// Its offsets.
    #[must_use]
    pub const fn offsets(&self) -> OffsetRange {
        self.offsets
    }
}

impl StoredSet {
    /// Appends the entry that makes the blocks visible, and updates `state`, which the set must continue.
    ///
    /// # Errors
    /// [`BuildError::Fenced`] if another writer has listed these offsets; [`BuildError::OriginalsGone`].
    pub async fn list(
        self,
        builder: &BlockBuilder,
        chain: &Chain,
        state: &mut PartitionState,
    ) -> Result<ListedSet, BuildError> {
        let started = Instant::now();
        let Self { segment, offsets, blocks, rejected } = self;
        let last = segment.content.read().last.map(|(_, last)| last);
        let damaged = rejected.iter().filter(|record| record.is_damaged()).count() as u64;
        let body = EntryBody::Ingested { offsets, blocks: blocks.clone(), rejected, last };
        fail_points::LISTING.pass().await?;
        let originals = segment.content.read().originals.clone();
        let body = |state: &PartitionState| are_stored(&originals, state).then(|| body.clone());
        *state = append(builder, chain, state, offsets.start, body).await?;
        if damaged > 0 {
            builder.metrics().lost_offsets.inc_by(damaged);
            error!(
                partition = %chain.partition(), %offsets, damaged,
                "records were damaged in the log, and their spans are lost; check its disk"
            );
        }
        fail_points::LISTED.pass().await?;
        observe(&builder.metrics().list_seconds, started.elapsed());
        Ok(ListedSet { segment, offsets, blocks, sequence: state.sequence() })
    }
}

/// Notifies readers of a new entry, best effort.
pub async fn notify(builder: &BlockBuilder, partition: Partition, sequence: u64) {
    Notification { partition, sequence }.send(builder.log(), &builder.topics.ledger).await;
}

/// Appends an entry that starts at the chain's end `start`. Retries without limit, on top of entries by others that do
/// not move the end. Returns the new state. `body` returns none if a state lacks the originals of dropped spans.
pub(crate) async fn append(
    builder: &BlockBuilder,
    chain: &Chain,
    known: &PartitionState,
    start: Offset,
    body: impl Fn(&PartitionState) -> Option<EntryBody>,
) -> Result<PartitionState, BuildError> {
    let fits = |state: &PartitionState| state.end() == start && state.incarnation() == known.incarnation();
    let mut pauses = backoff::UNTIL_SUCCESS.build();
    let retry = |error: &LedgerError| {
        // Each kind of failure is logged once, and an earlier outage must not hide this one.
        let is_unsafe = matches!(error, LedgerError::ConditionIgnored);
        let what = if is_unsafe { "cannot store spans safely" } else { "cannot append to the ledger" };
        builder.record_retry(chain.partition(), what, error);
        retry_after(Some(backoff::next_jittered(&mut pauses, builder.random())))
    };
    let body = |state: &PartitionState| body(state).filter(|_| fits(state));
    match chain.append_to_newest(known, builder.random(), body, retry).await? {
        Appended::Listed(state) => Ok(state),
        Appended::Outdated(state) if fits(&state) => Err(BuildError::OriginalsGone),
        Appended::Outdated(state) => Err(BuildError::Fenced { start, end: state.end() }),
        Appended::Unknown(error) => Err(error.into()),
    }
}
