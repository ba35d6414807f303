//! Deletes redacted spans from the embedded log, in the process that has it open.
//! Owns: which records have a trace, and rewriting the rejected records without it.
//! Does not own: waiting for consumers, and checking what remains (`commands`).
//! Guarantee: no other span is lost. Records of the spans topic go only after the ingesters have committed them, and
//! rejected records only after their other spans are in the topic again.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use vivace_block_builder::{REJECTED_PARTITION, RangeReader};
use vivace_log::{Log, LogError, NewRecord, Record, TopicsConfig};
use vivace_model::{OffsetRange, Partition, TenantId, TraceId};
use vivace_otlp::view::{Group, RequestWriter, Span, resource_spans, skip};
use vivace_otlp::wire::{Parts, WireError};
use vivace_storage::redactions::RedactedTraces;

use crate::readmit::{MARK_HEADER, origin};

/// Bytes of records that are read at once.
const FETCH_BYTES: usize = 1 << 20;

/// The embedded log of a redaction.
#[derive(Clone, Copy, Debug)]
pub struct LogPurge<'a> {
    /// The log.
    pub log: &'a dyn Log,
    /// Its topics.
    pub topics: &'a TopicsConfig,
    /// The consumer group whose commits say what is stored.
    pub ingester_group: &'a str,
}

impl LogPurge<'_> {
    /// Removes the traces from the rejected records. Closes the open segment of the spans, and deletes the segments
    /// that no consumer needs. The log deletes the others as soon as they are committed.
    ///
    /// # Errors
    /// If the log fails. It may be repeated.
    pub async fn run(self, traces: &RedactedTraces) -> Result<(), LogError> {
        let Self { log, topics, ingester_group } = self;
        let mut ends = log.close_segment(&topics.spans).await?;
        for (partition, end) in (0..).map(Partition).zip(&mut ends) {
            *end = log.committed(&topics.spans, ingester_group, partition).await?.unwrap_or_default();
        }
        log.delete_before(&topics.spans, &ends).await?;

        self.rewrite_rejected(traces).await
    }

    /// No consumer commits rejected records, so the others are appended again. After an interruption they are there
    /// twice, which `vivace replay --rejected` recognises.
    async fn rewrite_rejected(self, traces: &RedactedTraces) -> Result<(), LogError> {
        let Self { log, topics, .. } = self;
        let offsets = log.watermarks(&topics.rejected, REJECTED_PARTITION).await?;
        if !self.rejected(offsets).await?.iter().any(|record| has_any(record, traces)) {
            return Ok(());
        }

        let ends = log.close_segment(&topics.rejected).await?;
        let Some(&end) = ends.first() else { return Ok(()) };
        let records = self.rejected(OffsetRange::new(offsets.start, end)).await?;
        let marks: HashSet<&[u8]> = records.iter().filter_map(|record| record.header(MARK_HEADER)).collect();

        for record in records.iter().filter(|record| !record.is_damaged()) {
            let mut value = record.value.clone();
            if has_any(record, traces) {
                // With another value, a record that was ingested again would no longer fit its mark.
                let is_readmitted = origin(&topics.spans, record)
                    .is_some_and(|origin| marks.contains(origin.mark.as_bytes()));
                value = spans_of(record, |id| !has_trace(record, traces, id)).unwrap_or_default();
                if is_readmitted || value.is_empty() {
                    continue;
                }
            }
            let headers = record.headers.clone();
            let copy = NewRecord { partition: REJECTED_PARTITION, key: None, headers, value };
            log.append(&topics.rejected, vec![copy]).await?;
        }
        log.delete_before(&topics.rejected, &ends).await
    }

    async fn rejected(self, offsets: OffsetRange) -> Result<Vec<Record>, LogError> {
        let mut reader =
            RangeReader::open(self.log, &self.topics.rejected, REJECTED_PARTITION, offsets).await?;
        let mut records = Vec::new();
        while let Some(batch) = reader.next(FETCH_BYTES).await? {
            records.extend(batch);
        }
        Ok(records)
    }
}

/// Whether a record has any of the traces. In one that is not OTLP, any 16 bytes count as an id.
pub(crate) fn has_any(record: &Record, traces: &RedactedTraces) -> bool {
    let mut has_any = false;
    match visit_spans(record, |id, _| has_any |= has_trace(record, traces, id)) {
        Ok(()) => has_any,
        Err(_) => record.value.windows(size_of::<TraceId>()).any(|id| has_trace(record, traces, id)),
    }
}

/// The traces of a record, as far as it is valid.
pub(crate) fn traces_of(record: &Record) -> BTreeSet<(TenantId, TraceId)> {
    let mut ids = BTreeSet::new();
    let visited = visit_spans(record, |id, _| ids.extend(TraceId::new(id)));
    match (visited, tenant_of(record)) {
        (Ok(()), Some(tenant)) => ids.into_iter().map(|id| (tenant.clone(), id)).collect(),
        _ => BTreeSet::new(),
    }
}

/// The spans of a record whose trace id is selected, as `TracesData`.
pub(crate) fn spans_of(record: &Record, is_selected: impl Fn(&[u8]) -> bool) -> Result<Bytes, WireError> {
    let mut writer = RequestWriter::default();
    let mut current = None;
    visit_spans(record, |id, EncodedSpan { resource, scope, span }| {
        if is_selected(id) {
            let origin = Some([resource.header(), scope.header()]);
            if current != origin {
                current = origin;
                writer.begin(resource, scope);
            }
            writer.add(span);
        }
    })?;
    Ok(writer.finish().into())
}

/// A span of a record.
struct EncodedSpan<'a> {
    resource: Group<'a>,
    scope: Group<'a>,
    span: &'a [u8],
}

/// Calls `visit` with the trace id of each span, and the span.
fn visit_spans<'a>(
    record: &'a Record,
    mut visit: impl FnMut(&[u8], EncodedSpan<'a>),
) -> Result<(), WireError> {
    for resource in resource_spans(&record.value) {
        let resource = Group::read(resource?, Parts::Last)?;
        for scope in resource.members() {
            let scope = Group::read(scope, Parts::Last)?;
            for span in scope.members() {
                let id = Span::read::<WireError>(span, skip, skip, skip)?.trace_id;
                visit(id, EncodedSpan { resource, scope, span });
            }
        }
    }
    Ok(())
}

fn has_trace(record: &Record, traces: &RedactedTraces, id: &[u8]) -> bool {
    let Ok(id) = id.try_into() else { return false };
    traces.contains_id(id) && tenant_of(record).is_none_or(|tenant| traces.contains(&tenant, id))
}

/// None if it is invalid. A rejected record has an empty header where its original had none.
pub(crate) fn tenant_of(record: &Record) -> Option<TenantId> {
    TenantId::of_record(record.header(TenantId::HEADER).filter(|tenant| !tenant.is_empty())).ok()
}
