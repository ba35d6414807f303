//! Finds records in a partition, which may have holes and may have lost its end.
//! Owns: where counting goes on in a log that is no longer the one that was counted.
//! Does not own: reading the records of ticks ([`crate::records`]).

use std::time::Duration;

use tokio::time::timeout;
use vivace_log::{Log, LogError, Record};
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos};

use crate::record_mark::RecordMark;

/// After this time without an expected record, the log is asked whether it still has it.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How far a partition is counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CountedUntil {
    pub(crate) next: Offset,
    /// The last record that was counted, if it is known.
    pub(crate) last: Option<RecordMark>,
    /// The time of the last tick.
    pub(crate) at: UnixNanos,
}

/// The watermarks. A partition that a recreated topic lacks is empty, at the offset `from`.
///
/// # Errors
/// When the log is unreachable.
pub(crate) async fn watermarks(
    log: &dyn Log,
    topic: &str,
    partition: Partition,
    from: Offset,
) -> Result<OffsetRange, LogError> {
    match log.watermarks(topic, partition).await {
        Err(LogError::PartitionMissing { .. }) => Ok(OffsetRange::new(from, from)),
        found => found,
    }
}

/// The first offset that is not counted. It is below `counted.next` if the log has lost its end or was created again:
/// what is left of the old log is not newer than the last counted record, and all that was appended since is.
///
/// # Errors
/// When the log is unreachable, or deletes records meanwhile.
pub(crate) async fn first_uncounted(
    log: &dyn Log,
    topic: &str,
    partition: Partition,
    counted: CountedUntil,
) -> Result<Offset, LogError> {
    let CountedUntil { next, last, at } = counted;
    let there = watermarks(log, topic, partition, next).await?;
    let is_same_log = match last {
        _ if next > there.end => false,
        Some(last) if next > there.start => {
            let found = first_from(log, topic, partition, Offset(next.0 - 1)).await?;
            found.is_some_and(|record| record.is_damaged() || RecordMark::of(&record) == last)
        }
        _ => true,
    };
    if is_same_log {
        return Ok(next);
    }
    let since = last.map_or(at, |last| at.min(UnixNanos(last.timestamp.0.saturating_add(1))));
    Ok(first_since(log, topic, partition, since).await?.min(next))
}

/// The first record from an offset on; none if there is no such record. If the log ends before the offset, all of its
/// records may be new.
///
/// # Errors
/// When the log is unreachable, or deletes records meanwhile.
pub(crate) async fn first_from(
    log: &dyn Log,
    topic: &str,
    partition: Partition,
    from: Offset,
) -> Result<Option<Record>, LogError> {
    let OffsetRange { start, mut end } = watermarks(log, topic, partition, from).await?;
    let from = if from > end { start } else { from.max(start) };
    if from == end {
        return Ok(None);
    }
    let mut reader = log.read(topic, partition, from).await?;
    while reader.position() < end {
        let Ok(records) = timeout(SILENCE_MAX, reader.next(1)).await else {
            end = end.min(log.watermarks(topic, partition).await?.end);
            continue;
        };
        if let Some(first) = records?.into_iter().next() {
            return Ok(Some(first));
        }
    }
    Ok(None)
}

/// The offset after the last record that was appended before this time.
///
/// # Errors
/// When the log is unreachable, or deletes records meanwhile.
pub(crate) async fn first_since(
    log: &dyn Log,
    topic: &str,
    partition: Partition,
    since: UnixNanos,
) -> Result<Offset, LogError> {
    let OffsetRange { start: mut low, end: mut high } = log.watermarks(topic, partition).await?;
    while low < high {
        let middle = Offset(low.0.midpoint(high.0));
        match first_from(log, topic, partition, middle).await? {
            Some(record) if record.timestamp < since => low = record.offset.max(middle).next(),
            _ => high = middle,
        }
    }
    Ok(low)
}
