//! Finds where work on a partition starts: at the end of its chain.
//! Guarantee: what the topic has lost, at its beginning or at its end, is noted in the ledger. A topic that is not the
//! ingested one is refused.

use std::time::Duration;

use tokio::time::sleep;
use tracing::{debug, error};
use vivace_ledger::{Chain, EntryBody, PartitionState, Truncation};
use vivace_model::{OffsetRange, Partition};

use crate::builder::BlockBuilder;
use crate::divergence::{TopicMatch, compare_topic};
use crate::error::BuildError;
use crate::list::{self, notify};

/// A cut is believed if it is found again after this time: a broker that has just lost the lead tells an old end.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

/// Loads the chain of a partition and compares its end with the topic.
///
/// # Errors
/// [`BuildError::Recreated`] or [`BuildError::Replaced`] if it is another topic; or log or ledger do not answer.
pub async fn find_start(
    builder: &BlockBuilder,
    partition: Partition,
) -> Result<(Chain, PartitionState), BuildError> {
    let chain = builder.chain(partition);
    let state = chain.load().await?;
    let end = state.end();
    let mut suspected = None;
    let state = loop {
        let watermarks = builder.log().watermarks(&builder.topics.spans, partition).await;
        let watermarks =
            watermarks.map_err(|source| BuildError::Log { action: "ask for watermarks", source })?;
        if end < watermarks.start {
            break note_lost(builder, &chain, &state, OffsetRange::new(end, watermarks.start)).await?;
        }
        match compare_topic(builder.log(), &chain, &state, watermarks).await? {
            TopicMatch::Same | TopicMatch::Unknown => break state,
            TopicMatch::Truncated(cut) if suspected == Some(cut) => {
                break note_truncation(builder, &chain, &state, cut).await?;
            }
            TopicMatch::Truncated(cut) => suspected = Some(cut),
            TopicMatch::Other if end > watermarks.end => {
                return Err(BuildError::Recreated { partition, end, watermarks });
            }
            TopicMatch::Other => return Err(BuildError::Replaced { partition, end }),
        }
        sleep(CONFIRM_AFTER).await;
    };
    debug!(%partition, sequence = state.sequence(), start = %state.end(), "partition starts");
    Ok((chain, state))
}

async fn note_lost(
    builder: &BlockBuilder,
    chain: &Chain,
    state: &PartitionState,
    offsets: OffsetRange,
) -> Result<PartitionState, BuildError> {
    let (topic, partition) = (state.topic(), state.partition());
    if state.sequence() == 0 {
        error!(topic, %partition, %offsets, "the bucket has no ledger of records that the topic has deleted: it is new or was emptied, and they are lost");
    } else {
        error!(topic, %partition, %offsets, "records were deleted from the topic before they were stored and are lost");
    }
    let state =
        list::append(builder, chain, state, offsets.start, |_| Some(EntryBody::Lost { offsets })).await?;
    builder.metrics().lost_offsets.inc_by(offsets.len());
    notify(builder, partition, state.sequence()).await;
    Ok(state)
}

async fn note_truncation(
    builder: &BlockBuilder,
    chain: &Chain,
    state: &PartitionState,
    truncation: Truncation,
) -> Result<PartitionState, BuildError> {
    let offsets = truncation.offsets;
    let body = |state: &PartitionState| EntryBody::Recreated {
        generation: state.generation() + 1,
        end: offsets.start,
        reason: "the topic lost its end".into(),
        truncation: Some(truncation),
    };
    let state = list::append(builder, chain, state, offsets.end, |state| Some(body(state))).await?;
    error!(
        topic = state.topic(), partition = %state.partition(), %offsets,
        "the topic lost its end, by an unclean election or a power cut. The spans of these offsets are in blocks; any that \
         were acknowledged after them are lost. Going on with the new records"
    );
    builder.metrics().truncations.inc();
    notify(builder, state.partition(), state.sequence()).await;
    Ok(state)
}
