//! Appends the records of a request in parts, so that a large request fits into the queue of the log.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use vivace_log::{Log, LogError, NewRecord};
use vivace_model::backoff;
use vivace_otlp::SpansRecord;

/// Most bytes of one append, unless it is a single record.
const PART_BYTES_MAX: usize = 4 << 20;
/// Pauses while the log is full.
const PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_millis(10), Duration::from_millis(500));

/// Most bytes of these records that are in one append.
pub(super) fn copied_bytes(records: &[SpansRecord]) -> usize {
    let sizes = || records.iter().map(|record| record.value.len());
    sizes().sum::<usize>().min(PART_BYTES_MAX).max(sizes().max().unwrap_or(0))
}

/// Appends one part after the other, of which only the first may be held. The caller limits the time.
pub(super) async fn append(
    log: &dyn Log,
    topic: &str,
    mut records: Vec<NewRecord>,
    hold: Duration,
) -> Result<(), LogError> {
    log.append_within(topic, next_part(&mut records), hold).await?;
    while !records.is_empty() {
        let part = next_part(&mut records);
        // To refuse now would make the sender repeat the parts that are in the log already.
        (|| log.append(topic, part.clone()))
            .retry(PAUSES)
            .when(|error| matches!(error, LogError::Full))
            .await?;
    }
    Ok(())
}

fn next_part(records: &mut Vec<NewRecord>) -> Vec<NewRecord> {
    let mut bytes = 0;
    let beyond = records.iter().position(|record| {
        bytes += record.value.len();
        bytes > PART_BYTES_MAX
    });
    match beyond {
        Some(index) => records.drain(..index.max(1)).collect(),
        None => std::mem::take(records),
    }
}
