//! Finds out which offsets of a partition are lost, when a reader cannot go on. It fetches single batches again, and
//! finds the end of a damaged one by an exponential search, because the header of that batch cannot be trusted.
//! Does not own: fetching (`single_fetch`), and noticing that something is wrong (`reader`).
//! Guarantee: an offset is lost only if the leader has failed twice in the same way to return its batch.
//!
//! The checksum of a batch leaves out its offset and its length. If those are damaged, the leader returns another
//! batch, or none. A broker whose tiered storage is slow or down returns none, too. So a missing batch is lost only if
//! the topic is on the broker's own disk, and the leader returns its neighbours.

use std::sync::Arc;

use tracing::error;
use vivace_model::{Clock, Offset, OffsetRange, Partition, SystemClock, UnixNanos};

use super::single_fetch::{self, BatchState};
use super::{Shared, topic_settings, topics};
use crate::LogError;

/// Maximum number of offsets of one batch. librdkafka's default limit is 10,000 records.
pub(super) const BATCH_OFFSETS_MAX: u64 = 1 << 14;

/// The result of an examination.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// The records from the examined offset up to `end` are lost. `timestamp` is that of a neighbour.
    Lost { end: Offset, timestamp: Option<UnixNanos>, reason: String },
    /// Nothing is known to be lost.
    NoLoss {
        /// The offsets that a reader may fetch. They leave out a damaged batch before the examined offset.
        readable: OffsetRange,
        /// Whether the offset or the one before it has no record, for a good reason.
        is_hole: bool,
    },
}

/// The lost records that a reader has yet to return placeholders for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Loss {
    pub(super) end: Offset,
    pub(super) timestamp: UnixNanos,
}

impl Loss {
    /// Logs a loss. Without an intact neighbour, only the present time is known.
    pub(super) fn report(
        topic: &str,
        partition: Partition,
        offsets: OffsetRange,
        timestamp: Option<UnixNanos>,
        reason: &str,
    ) -> Self {
        error!(topic, %partition, %offsets, reason, "records are damaged in Kafka; check the disk of the leader");
        Self { end: offsets.end, timestamp: timestamp.unwrap_or_else(|| SystemClock.now()) }
    }
}

/// Examines `offset`, for a reader that would begin at `previous`.
pub(super) async fn examine(
    shared: Arc<Shared>,
    topic: String,
    partition: Partition,
    previous: Offset,
    offset: Offset,
) -> Result<Finding, LogError> {
    let watermarks = shared.watermarks(&topic, partition).await?;
    let fetch = |offset| batch_state(&shared, &topic, partition, offset, watermarks.end);
    Examination { fetch, watermarks, offset }.run(previous).await
}

/// Fails if a batch is missing that may come back.
async fn batch_state(
    shared: &Arc<Shared>,
    topic: &str,
    partition: Partition,
    offset: Offset,
    end: Offset,
) -> Result<BatchState, LogError> {
    let state = single_fetch::fetch(shared, topic, partition, offset, end).await?;
    if state == BatchState::Missing && topic_settings::may_be_tiered(&topics::settings(shared, topic).await?)
    {
        return Err(LogError::Unavailable {
            action: format!("failed to read {topic}/{partition} at {offset}"),
            source: "the broker does not return the batch; check its tiered storage".into(),
        });
    }
    Ok(state)
}

struct Examination<F> {
    fetch: F,
    watermarks: OffsetRange,
    offset: Offset,
}

impl<F, Fetch> Examination<F>
where
    F: Fn(Offset) -> Fetch,
    Fetch: Future<Output = Result<BatchState, LogError>>,
{
    async fn run(&self, previous: Offset) -> Result<Finding, LogError> {
        let before = if previous < self.offset { self.state_at(previous).await? } else { None };
        let state = self.state_at(self.offset).await?;

        let mut readable = self.watermarks;
        if matches!(before, Some(BatchState::Damaged(_) | BatchState::Missing)) {
            readable.start = self.offset.min(readable.end);
        }
        let is_hole = [&before, &state].contains(&&Some(BatchState::Hole));
        let no_loss = Finding::NoLoss { readable, is_hole };

        let (reason, limit) = match &state {
            None | Some(BatchState::Record(_) | BatchState::Hole) => return Ok(no_loss),
            Some(BatchState::Damaged(reason)) => (reason.clone(), self.watermarks.end),
            Some(BatchState::Missing) => {
                let limit = self.watermarks.end.min(Offset(self.offset.0 + BATCH_OFFSETS_MAX));
                ("the broker does not find the batch".to_owned(), limit)
            }
        };
        let (end, after) = self.find_end(state.as_ref(), limit).await?;

        if state == Some(BatchState::Missing)
            && !self.has_neighbours(before.as_ref(), after.as_ref(), end).await?
        {
            return Ok(no_loss);
        }
        if self.state_at(self.offset).await? != state {
            return Ok(no_loss);
        }

        let timestamp = [before, after].into_iter().find_map(|neighbour| match neighbour {
            Some(BatchState::Record(timestamp)) => Some(timestamp),
            _ => None,
        });
        Ok(Finding::Lost { end, timestamp, reason })
    }

    /// None for an offset that the partition does not have.
    async fn state_at(&self, offset: Offset) -> Result<Option<BatchState>, LogError> {
        if !self.watermarks.contains(offset) {
            return Ok(None);
        }
        (self.fetch)(offset).await.map(Some)
    }

    /// The first offset that is in another state, and that state; or else `limit`.
    async fn find_end(
        &self,
        state: Option<&BatchState>,
        limit: Offset,
    ) -> Result<(Offset, Option<BatchState>), LogError> {
        let mut last_lost = self.offset.0;
        let mut end = limit.0;
        let mut after = None;

        while last_lost + 1 < end {
            let step = (last_lost - self.offset.0).max(1);
            let candidate = (last_lost + step).min(last_lost.midpoint(end));
            let found = self.state_at(Offset(candidate)).await?;

            if found.as_ref() == state {
                last_lost = candidate;
            } else {
                end = candidate;
                after = found;
            }
        }
        Ok((Offset(end), after))
    }

    /// Whether the leader returns batches on both sides of the missing offsets. One side may be an end of the
    /// partition.
    async fn has_neighbours(
        &self,
        before: Option<&BatchState>,
        after: Option<&BatchState>,
        end: Offset,
    ) -> Result<bool, LogError> {
        let is_returned =
            |state: Option<&BatchState>| state.is_some_and(|state| *state != BatchState::Missing);

        // A reader may begin in the middle of the batch.
        let earlier = Offset(self.offset.0.saturating_sub(BATCH_OFFSETS_MAX)).max(self.watermarks.start);
        let has_before = is_returned(before) || is_returned(self.state_at(earlier).await?.as_ref());

        Ok(match (has_before, is_returned(after)) {
            (true, true) => true,
            (true, false) => end == self.watermarks.end,
            (false, true) => earlier == self.watermarks.start,
            (false, false) => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::ready;

    use super::*;

    const INTACT: BatchState = BatchState::Record(UnixNanos(7));
    const LONG: u64 = 3 * BATCH_OFFSETS_MAX;

    fn damaged(batch: &str) -> BatchState {
        BatchState::Damaged(batch.to_owned())
    }

    async fn finding(offset: u64, end: u64, state_at: impl Fn(u64) -> BatchState) -> Finding {
        let fetch = |offset: Offset| ready(Ok(state_at(offset.0)));
        let watermarks = OffsetRange::new(Offset::ZERO, Offset(end));
        let examination = Examination { fetch, watermarks, offset: Offset(offset) };
        examination.run(Offset(offset.saturating_sub(1))).await.unwrap()
    }

    /// The end of the loss at an offset, in a partition of runs with their lengths.
    async fn lost_until(offset: u64, runs: &[(u64, BatchState)]) -> Option<u64> {
        let states: Vec<_> = runs.iter().flat_map(|(count, state)| (0..*count).map(move |_| state)).collect();
        match finding(offset, states.len() as u64, |offset| states[offset as usize].clone()).await {
            Finding::Lost { end, .. } => Some(end.0),
            Finding::NoLoss { .. } => None,
        }
    }

    #[tokio::test]
    async fn a_loss_ends_with_its_batch_however_close_the_next_damage_is() {
        for length in 1..40 {
            let runs = [(3, INTACT), (length, damaged("a")), (1, INTACT), (100, damaged("b"))];
            assert_eq!(lost_until(3, &runs).await, Some(3 + length));
            assert_eq!(lost_until(3 + length, &runs).await, None);
            assert_eq!(lost_until(4 + length, &runs).await, Some(104 + length));
        }
    }

    #[tokio::test]
    async fn damage_that_does_not_recur_is_no_loss() {
        let fetches = Cell::new(0);
        let once = |offset| {
            fetches.set(fetches.get() + u32::from(offset == 3));
            if offset == 3 && fetches.get() == 1 { damaged("a") } else { INTACT }
        };
        assert!(matches!(finding(3, 9, once).await, Finding::NoLoss { .. }));
    }

    #[tokio::test]
    async fn a_reader_does_not_return_to_the_damage_before_it() {
        let found = finding(3, 9, |offset| if offset == 2 { damaged("a") } else { INTACT }).await;
        assert_eq!(
            found,
            Finding::NoLoss { readable: OffsetRange::new(Offset(3), Offset(9)), is_hole: false }
        );
    }

    #[tokio::test]
    async fn a_missing_batch_is_lost_only_between_batches_that_are_returned() {
        use BatchState::Missing;
        assert_eq!(lost_until(3, &[(3, INTACT), (5, Missing), (1, INTACT)]).await, Some(8));
        assert_eq!(lost_until(6, &[(3, INTACT), (5, Missing)]).await, Some(8));
        assert_eq!(lost_until(0, &[(5, Missing), (1, INTACT)]).await, Some(5));

        assert_eq!(lost_until(0, &[(5, Missing)]).await, None, "the broker returns nothing at all");
        let tiered = [(1, INTACT), (LONG, Missing), (5, INTACT)];
        for offset in [1, LONG / 2, LONG] {
            assert_eq!(lost_until(offset, &tiered).await, None, "{offset}");
        }
    }
}
