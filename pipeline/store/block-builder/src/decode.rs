//! Decodes records into an open segment.
//! Owns: the tenant of a record, which records are rejected completely, and that spans and offset become visible
//! together.
//! Does not own: OTLP and columns (the block), where rejected records go (`rejected`), which records are quarantined.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::RwLockWriteGuard;
use tokio::time::Instant;
use vivace_ledger::{Fingerprint, Rejected};
use vivace_log::Record;
use vivace_model::{Offset, TenantId};
use vivace_spans::{BlockConfig, DuplicateFilter};

use crate::builder::BlockBuilder;
use crate::error::BuildError;
use crate::fail_points::{DECODING, ENCODING, SEALING};
use crate::metrics::RejectReason;
use crate::rejected::{RejectedRecord, shorten};
use crate::segment::{Content, Segment};

/// Quarantined records, with the reasons.
pub type Poison = BTreeMap<Offset, String>;

/// Decodes records into the segment, in order, without spans that are in `seen`; quarantines those in `poison`.
/// CPU-bound: about 1 s per million spans. After an error neither the segment nor `seen` may be used.
///
/// # Errors
/// [`BuildError::Record`] if decoding a record panics.
///
/// # Panics
/// If the log returns a record twice or out of order: its spans would be stored twice.
pub fn decode(
    builder: &BlockBuilder,
    segment: &Segment,
    records: Vec<Record>,
    seen: &mut DuplicateFilter,
    poison: &Poison,
) -> Result<(), BuildError> {
    // Readers can get in between records.
    decode_locked(builder, segment, segment.content.write(), &records, seen, poison, |content| {
        RwLockWriteGuard::unlocked(content, || ())
    })
}

/// As [`decode`], without ever waiting for readers of the segment; they wait for all records. False if there is a
/// reader now: nothing is decoded then.
///
/// # Errors
/// As [`decode`].
///
/// # Panics
/// As [`decode`].
pub fn try_decode(
    builder: &BlockBuilder,
    segment: &Segment,
    records: &[Record],
    seen: &mut DuplicateFilter,
    poison: &Poison,
) -> Result<bool, BuildError> {
    let Some(content) = segment.content.try_write() else { return Ok(false) };
    decode_locked(builder, segment, content, records, seen, poison, |_| ()).map(|()| true)
}

/// Calls `between` after each record.
fn decode_locked<'a>(
    builder: &BlockBuilder,
    segment: &Segment,
    mut content: RwLockWriteGuard<'a, Content>,
    records: &[Record],
    seen: &mut DuplicateFilter,
    poison: &Poison,
    between: impl Fn(&mut RwLockWriteGuard<'a, Content>),
) -> Result<(), BuildError> {
    let mut end = content.end;
    for record in records {
        assert!(record.offset >= end, "record {} follows offset {end}", record.offset);
        end = record.offset.next();
    }
    for record in records {
        let work = || decode_record(builder, &mut content, record, seen, poison);
        vivace_runtime::caught_here(work)
            .map_err(|source| BuildError::Record { offset: record.offset, source })?;

        let originals = seen.take_originals();
        if !originals.is_empty() {
            let copies = originals.iter().map(|(tenant, _)| (tenant.clone(), Instant::now()));
            segment.last_copies.lock().extend(copies);
            content.originals.merge(originals);
        }
        between(&mut content);
    }
    if let Some(last) = records.last() {
        content.last = Some((last.offset, fingerprint(last)));
    }
    // Readers need not wait for the measurement.
    segment.measure(&RwLockWriteGuard::downgrade(content));
    Ok(())
}

fn decode_record(
    builder: &BlockBuilder,
    content: &mut Content,
    record: &Record,
    seen: &mut DuplicateFilter,
    poison: &Poison,
) {
    let metrics = builder.metrics();
    metrics.records.inc();
    metrics.bytes.inc_by(record.value.len() as u64);
    content.changing = true;
    let tenant = TenantId::of_record(record.header(TenantId::HEADER));
    let rejected = match (poison.get(&record.offset), tenant) {
        _ if record.is_damaged() => {
            // The loss is counted when the ledger has it.
            content.rejected.push(rejected_whole(record, RejectReason::Damaged, Rejected::DAMAGED.into()));
            Vec::new()
        }
        (Some(reason), _) => {
            // The record was counted when it was quarantined.
            content.rejected.push(rejected_whole(record, RejectReason::Quarantined, reason.clone()));
            Vec::new()
        }
        (None, Ok(tenant)) => {
            DECODING.panic_if(DECODING.poisons(&record.value));
            append(builder, content, &tenant, record, seen)
        }
        (None, Err(error)) => vec![rejected_whole(record, RejectReason::Tenant, shorten(error.to_string()))],
    };
    for rejected in &rejected {
        metrics.rejected(rejected.class).inc();
    }
    content.rejected.extend(rejected);
    if !poison.contains_key(&record.offset) {
        content.records += 1;
        content.last_record = record.offset;
        content.injected_failures.sealing |= SEALING.poisons(&record.value);
        content.injected_failures.encoding |= ENCODING.poisons(&record.value);
    }
    content.changing = false;
    content.end = record.offset.next();
    content.received = record.timestamp;
    content.opened.get_or_insert_with(Instant::now);
}

/// As [`decode`], for a segment that is only queried and never stored: what is rejected is just left out, and nothing
/// is counted. The log has no further record below `end`. Returns whether it has left out copies. CPU-bound.
pub(crate) fn decode_for_queries(
    segment: &Segment,
    records: &[Record],
    end: Offset,
    seen: &mut DuplicateFilter,
) -> bool {
    let (mut content, config) = (segment.content.write(), BlockConfig::default());
    let mut has_copies = false;
    content.changing = true;
    for record in records {
        if let Ok(tenant) = TenantId::of_record(record.header(TenantId::HEADER)) {
            has_copies |= content.append(&tenant, record, &config, seen).duplicates > 0;
        }
    }
    content.changing = false;
    content.end = end;
    segment.measure(&content);
    has_copies
}

fn rejected_whole(record: &Record, class: RejectReason, reason: String) -> RejectedRecord {
    let (offset, value) = (record.offset, record.value.clone());
    RejectedRecord { offset, class, reason, spans: 0, tenant: tenant_of(record), value }
}

/// Identifies a record, to detect a topic that was recreated or cut.
#[must_use]
pub fn fingerprint(record: &Record) -> Fingerprint {
    Fingerprint { timestamp: record.timestamp, crc: crc32c::crc32c(&record.value) }
}

/// Whether the record can be the one that was ingested at its offset. Damage, now or then, is no sign of another topic.
#[must_use]
pub fn matches_fingerprint(record: &Record, ingested: Fingerprint) -> bool {
    let placeholder = Record::damaged(record.offset, record.timestamp);
    record.is_damaged() || ingested == fingerprint(record) || ingested == fingerprint(&placeholder)
}

fn tenant_of(record: &Record) -> Bytes {
    record.header(TenantId::HEADER).map(Bytes::copy_from_slice).unwrap_or_default()
}

fn append(
    builder: &BlockBuilder,
    content: &mut Content,
    tenant: &TenantId,
    record: &Record,
    seen: &mut DuplicateFilter,
) -> Vec<RejectedRecord> {
    let appended = content.append(tenant, record, &builder.block, seen);
    builder.metrics().spans.inc_by(appended.spans as u64);
    builder.metrics().duplicates.inc_by(appended.duplicates as u64);
    let rejected = appended.rejected.into_iter().map(|rejected| RejectedRecord {
        offset: record.offset,
        class: if rejected.spans == 0 { RejectReason::Record } else { RejectReason::Spans },
        reason: shorten(rejected.reason),
        spans: rejected.spans,
        tenant: tenant_of(record),
        value: rejected.traces_data.into(),
    });
    rejected.collect()
}
