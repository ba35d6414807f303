//! The dead-letter topic: rejected records, or spans of them, go there with the reason. The distributor accepts only
//! spans that can be stored, so each is a bug or comes from another producer, and is logged as an error.
//! Guarantee: they are durable there before the ledger entry that skips them is written. After a crash between the two
//! they are there twice.

use backon::BackoffBuilder;
use bytes::Bytes;
use tokio::time::sleep;
use vivace_ledger::Rejected;
use vivace_log::{LogError, NewRecord};
use vivace_model::{Offset, Partition, TenantId, backoff};

use crate::builder::BlockBuilder;
use crate::metrics::RejectReason;

/// Most rejections in a ledger entry; the last one then stands for all further ones.
const NAMED_MAX: usize = 100;
/// Most damaged records that an entry names besides. No topic has them, so the limit is only for the size of the entry.
const DAMAGED_NAMED_MAX: usize = 50_000;
/// Rejected records appended at once.
const BATCH_MAX: usize = 64;
/// Longest reason that is kept.
const REASON_BYTES_MAX: usize = 300;

/// The only partition of the topic of rejected records.
pub const REJECTED_PARTITION: Partition = Partition(0);

/// A rejected record, or spans of one.
#[derive(Clone, Debug)]
pub(crate) struct RejectedRecord {
    /// The record.
    pub(crate) offset: Offset,
    /// The class of the reason.
    pub(crate) class: RejectReason,
    /// The reason.
    pub(crate) reason: String,
    /// Number of rejected spans; 0 if unknown.
    pub(crate) spans: usize,
    /// The tenant as the record named it.
    pub(crate) tenant: Bytes,
    /// The payload: OTLP's `TracesData`, unless the record is malformed.
    pub(crate) value: Bytes,
}

impl RejectedRecord {
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.reason.len() + self.tenant.len() + self.value.len()
    }

    fn is_damaged(&self) -> bool {
        self.class == RejectReason::Damaged
    }

    fn to_record(&self, topic: &str, partition: Partition) -> NewRecord {
        let text = |text: String| Bytes::from(text.into_bytes());
        NewRecord {
            partition: REJECTED_PARTITION,
            key: None,
            headers: vec![
                ("reason".into(), text(self.reason.clone())),
                ("topic".into(), text(topic.into())),
                ("partition".into(), text(partition.to_string())),
                ("offset".into(), text(self.offset.to_string())),
                (TenantId::HEADER.into(), self.tenant.clone()),
            ],
            value: self.value.clone(),
        }
    }
}

/// Shortens a reason so that it fits into a ledger entry.
#[must_use]
pub fn shorten(mut reason: String) -> String {
    if reason.len() > REASON_BYTES_MAX {
        reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
    }
    reason
}

/// Names rejected records for the ledger entry.
pub(crate) fn name(rejected: &[RejectedRecord]) -> Vec<Rejected> {
    let name = |record: &RejectedRecord| Rejected {
        offset: record.offset,
        reason: record.reason.clone(),
        spans: record.spans as u64,
    };
    let damaged = rejected.iter().filter(|record| record.is_damaged()).count();
    let named_max = NAMED_MAX + damaged.min(DAMAGED_NAMED_MAX);
    if rejected.len() <= named_max {
        return rejected.iter().map(name).collect();
    }

    // Name lost records first, and then quarantined ones: they can be ingested again after a fix.
    let mut all: Vec<&RejectedRecord> = rejected.iter().collect();
    all.sort_by_key(|record| (!record.is_damaged(), record.class != RejectReason::Quarantined));
    let (named, rest) = all.split_at(named_max - 1);
    let spans = rest.iter().map(|record| record.spans as u64).sum();
    let reason = format!("and {} more, see the topic of rejected records", rest.len());
    let others = rest.first().map(|first| Rejected { offset: first.offset, reason, spans });
    named.iter().copied().map(name).chain(others).collect()
}

/// Appends rejected records to their topic, in order. Retries without limit.
pub(crate) async fn publish(builder: &BlockBuilder, partition: Partition, rejected: &[RejectedRecord]) {
    // Nothing is left of a damaged record.
    let rejected: Vec<_> = rejected.iter().filter(|record| !record.is_damaged()).collect();

    // Quarantined records are already logged.
    let mut others = rejected.iter().filter(|record| record.class != RejectReason::Quarantined);
    if let Some(RejectedRecord { offset, reason, .. }) = others.next() {
        let more = others.count();
        tracing::error!(
            %partition, %offset, reason, more,
            "acknowledged spans cannot be stored and go to the topic of rejected records; after a fix, `vivace replay \
             --rejected` ingests them again"
        );
    }
    let topics = &builder.topics;
    for batch in rejected.chunks(BATCH_MAX) {
        let mut pauses = backoff::UNTIL_SUCCESS.build();
        let mut records: Vec<_> =
            batch.iter().map(|record| record.to_record(&topics.spans, partition)).collect();
        while let Err(error) = builder.log().append(&topics.rejected, records.clone()).await {
            // Keep the reason without the bytes; those are still on the spans topic.
            let largest = records.iter_mut().max_by_key(|record| record.value.len());
            match (&error, largest) {
                (LogError::TooLarge { bytes }, Some(record)) if !record.value.is_empty() => {
                    tracing::warn!(%partition, bytes, "rejected record is too large, only its reason is kept");
                    record.value = Bytes::new();
                }
                _ => {
                    builder.record_retry(partition, "cannot append to the topic of rejected records", &error);
                    sleep(backoff::next_jittered(&mut pauses, builder.random())).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejected(offset: u64) -> RejectedRecord {
        RejectedRecord {
            offset: Offset(offset),
            class: RejectReason::Spans,
            reason: "bad".into(),
            spans: 2,
            tenant: Bytes::new(),
            value: Bytes::from_static(b"x"),
        }
    }

    #[test]
    fn few_are_all_named() {
        let named = name(&[rejected(1), rejected(5)]);
        assert_eq!(named.iter().map(|rejected| rejected.offset.0).collect::<Vec<_>>(), [1, 5]);
    }

    #[test]
    fn many_are_counted_in_the_last() {
        let all: Vec<_> = (0..250).map(rejected).collect();
        let named = name(&all);
        assert_eq!(named.len(), NAMED_MAX);
        assert_eq!(named.iter().map(|rejected| rejected.spans).sum::<u64>(), 500);
        let last = named.last().unwrap();
        assert_eq!(last.offset, Offset(99));
        assert!(last.reason.starts_with("and 151 more"), "{}", last.reason);
    }

    #[test]
    fn of_many_the_quarantined_are_named() {
        let mut all: Vec<_> = (0..250).map(rejected).collect();
        all[200].class = RejectReason::Quarantined;
        assert_eq!(name(&all)[0].offset, Offset(200));
    }

    #[test]
    fn damaged_records_are_named_besides() {
        let mut all: Vec<_> = (0..500).map(rejected).collect();
        all[200..].iter_mut().for_each(|record| record.class = RejectReason::Damaged);
        assert_eq!(name(&all).iter().filter(|rejected| rejected.offset >= Offset(200)).count(), 300);
    }

    #[test]
    fn reasons_are_cut_between_characters() {
        assert_eq!(shorten("ä".repeat(200)).len(), REASON_BYTES_MAX);
        assert_eq!(shorten("short".into()), "short");
    }
}
