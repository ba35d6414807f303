//! Consecutive records of the log, decoded into columns.
//! Owns: which spans a record has, and from which record a span is.
//! Does not own: reading the log, how long a segment is cached (`log_tail`).
//! Guarantee: a query for a range of offsets sees exactly the spans of its records, also while more are added.

use std::collections::BTreeMap;
use std::ops::Range;

use arrow::array::RecordBatch;
use parking_lot::RwLock;
use vivace_block::{BlockConfig, DuplicateFilter, Excerpt, OpenBlock};
use vivace_log::Record;
use vivace_model::scan::Projection;
use vivace_model::{Offset, OffsetRange, TenantId, TraceId};

/// Decoded records from `start` on.
#[derive(Debug)]
pub(crate) struct TailSegment {
    start: Offset,
    content: RwLock<Content>,
}

#[derive(Debug)]
struct Content {
    /// The first offset that was not read.
    end: Offset,
    /// Bytes of all records.
    bytes: u64,
    tenants: BTreeMap<TenantId, Rows>,
}

/// Spans of one tenant.
#[derive(Debug)]
struct Rows {
    block: OpenBlock,
    /// Where each of the tenant's records begins.
    starts: Vec<RecordStart>,
    /// Bytes of the tenant's records.
    bytes: u64,
}

/// Where a record begins among the spans of its tenant.
#[derive(Clone, Copy, Debug)]
struct RecordStart {
    offset: Offset,
    row: usize,
    /// Bytes of the tenant's records before it.
    bytes: u64,
}

impl Rows {
    fn new(tenant: &TenantId) -> Self {
        Self { block: OpenBlock::new(tenant.clone(), &BlockConfig::default()), starts: Vec::new(), bytes: 0 }
    }

    /// Where the first record at this offset or after it begins.
    fn start(&self, offset: Offset) -> RecordStart {
        let record = self.starts.partition_point(|start| start.offset < offset);
        let end = || RecordStart { offset, row: self.block.rows(), bytes: self.bytes };
        self.starts.get(record).copied().unwrap_or_else(end)
    }

    /// The rows of the records in `range`.
    fn of(&self, range: &OffsetRange) -> Range<usize> {
        self.start(range.start).row..self.start(range.end).row
    }
}

impl TailSegment {
    pub(crate) fn new(start: Offset) -> Self {
        let content = Content { end: start, bytes: 0, tenants: BTreeMap::new() };
        Self { start, content: RwLock::new(content) }
    }

    /// The offsets that the segment covers.
    pub(crate) fn range(&self) -> OffsetRange {
        OffsetRange::new(self.start, self.content.read().end)
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.content.read().bytes
    }

    /// Bytes of a tenant's records in a range. Answers tell them, so those of other tenants do not count.
    pub(crate) fn bytes_of(&self, tenant: &TenantId, range: &OffsetRange) -> u64 {
        let content = self.content.read();
        let rows = content.tenants.get(tenant);
        rows.map_or(0, |rows| rows.start(range.end).bytes - rows.start(range.start).bytes)
    }

    /// Approximate memory of the segment.
    pub(crate) fn memory_bytes(&self) -> usize {
        let content = self.content.read();
        let rows = content.tenants.values();
        rows.map(|rows| rows.block.memory_bytes() + size_of::<RecordStart>() * rows.starts.capacity()).sum()
    }

    /// Adds the records up to `end`, without spans that an ingester would reject and without duplicates of `seen`.
    /// CPU-bound.
    pub(crate) fn append(&self, records: &[Record], end: Offset, seen: &mut DuplicateFilter) {
        let mut content = self.content.write();
        content.end = end;
        for record in records {
            let bytes = record.value.len() as u64;
            content.bytes += bytes;
            // An ingester would reject the record.
            let Ok(tenant) = TenantId::of_record(record.header(TenantId::HEADER)) else { continue };
            let rows = content.tenants.entry(tenant.clone()).or_insert_with(|| Rows::new(&tenant));
            let start = RecordStart { offset: record.offset, row: rows.block.rows(), bytes: rows.bytes };
            rows.starts.push(start);
            rows.bytes += bytes;
            rows.block.append(&record.value, seen);
        }
    }

    /// Columns of a tenant's spans in the records of a range, sorted like those of a block. CPU-bound.
    pub(crate) fn scan(
        &self,
        tenant: &TenantId,
        range: &OffsetRange,
        columns: &Projection,
    ) -> Option<RecordBatch> {
        let content = self.content.read();
        let rows = content.tenants.get(tenant)?;
        rows.block.scan_rows(rows.of(range), columns, None)
    }

    /// An excerpt of a trace in the records of a range. CPU-bound.
    pub(crate) fn trace(
        &self,
        tenant: &TenantId,
        range: &OffsetRange,
        trace_id: &TraceId,
        excerpt: Excerpt,
    ) -> Option<RecordBatch> {
        let content = self.content.read();
        let rows = content.tenants.get(tenant)?;
        rows.block.excerpt(rows.of(range), trace_id, excerpt)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use prost::Message;
    use vivace_block::to_traces_data;
    use vivace_model::UnixNanos;
    use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};

    use super::*;

    fn span(trace: u8, id: u8, name: &str) -> Span {
        Span {
            trace_id: vec![trace; 16],
            span_id: vec![id; 8],
            name: name.to_owned(),
            start_time_unix_nano: 1,
            end_time_unix_nano: 2,
            ..Span::default()
        }
    }

    fn value(spans: Vec<Span>) -> Bytes {
        let scope_spans = vec![ScopeSpans { spans, schema_url: "scope".into(), ..ScopeSpans::default() }];
        let resource_spans =
            vec![ResourceSpans { scope_spans, schema_url: "resource".into(), ..ResourceSpans::default() }];
        TracesData { resource_spans }.encode_to_vec().into()
    }

    fn record(offset: u64, tenant: Option<&str>, value: Bytes) -> Record {
        let header = |tenant: &str| ("X-Scope-OrgID".to_owned(), Bytes::from(tenant.to_owned()));
        Record {
            offset: Offset(offset),
            timestamp: UnixNanos(0),
            key: None,
            headers: tenant.map(header).into_iter().collect(),
            value,
        }
    }

    fn names(segment: &TailSegment, tenant: &str, range: Range<u64>) -> BTreeSet<String> {
        let range = OffsetRange::new(Offset(range.start), Offset(range.end));
        let batch =
            segment.trace(&tenant.parse().unwrap(), &range, &TraceId::from_bytes([7; 16]), Excerpt::Full);
        let traces = to_traces_data(&batch.into_iter().collect::<Vec<_>>()).unwrap();
        let scopes = traces.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
        scopes.flat_map(|scope| scope.spans).map(|span| span.name).collect()
    }

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    const TENANT: &str = "single-tenant";

    #[test]
    fn a_range_of_offsets_has_the_spans_of_its_records() {
        let (segment, mut seen) = (TailSegment::new(Offset(10)), DuplicateFilter::new(1));
        // Offsets may have gaps.
        let values = [(10, "a"), (11, "b"), (14, "c"), (15, "d")];
        let records: Vec<_> = (1..)
            .zip(values)
            .map(|(id, (offset, name))| {
                record(offset, None, value(vec![span(7, id, name), span(8, id, name)]))
            })
            .collect();
        segment.append(&records[..3], records[2].offset.next(), &mut seen);
        segment.append(&records[3..], records.last().unwrap().offset.next(), &mut seen);
        assert_eq!(segment.range(), OffsetRange::new(Offset(10), Offset(16)));
        for (range, expected) in [
            (10..16, &["a", "b", "c", "d"][..]),
            (11..15, &["b", "c"]),
            (12..14, &[]),
            (14..15, &["c"]),
            (0..11, &["a"]),
            (16..20, &[]),
        ] {
            assert_eq!(names(&segment, TENANT, range.clone()), set(expected), "{range:?}");
            let range = OffsetRange::new(Offset(range.start), Offset(range.end));
            let columns = Projection { fixed: ["trace_id"].into(), ..Projection::default() };
            let rows = segment.scan(&TENANT.parse().unwrap(), &range, &columns);
            assert_eq!(rows.map_or(0, |batch| batch.num_rows()), 2 * expected.len());
            let bytes = segment.bytes_of(&TENANT.parse().unwrap(), &range);
            assert_eq!(bytes, (expected.len() * records[0].value.len()) as u64);
        }
        segment.append(&[record(16, None, records[0].value.clone())], Offset(17), &mut seen);
        assert_eq!(names(&segment, TENANT, 16..17), set(&[]), "sent again");
    }

    #[test]
    fn only_records_of_the_tenant_count() {
        for (queried, header, found) in [
            (TENANT, None, true),
            (TENANT, Some(TENANT), true),
            (TENANT, Some("a"), false),
            ("a", Some("a"), true),
            ("a", None, false),
            ("a", Some(""), false),
        ] {
            let segment = TailSegment::new(Offset(0));
            segment.append(
                &[record(0, header, value(vec![span(7, 1, "x")]))],
                Offset(1),
                &mut DuplicateFilter::new(1),
            );
            let expected = if found { set(&["x"]) } else { set(&[]) };
            assert_eq!(names(&segment, queried, 0..1), expected, "{queried} {header:?}");
            let range = OffsetRange::new(Offset(0), Offset(1));
            let bytes = segment.bytes_of(&queried.parse().unwrap(), &range);
            assert_eq!(bytes > 0, found, "{queried} {header:?}: {bytes}");
        }
    }

    #[test]
    fn spans_that_an_ingester_would_reject_are_left_out() {
        let invalid = [
            Span { span_id: vec![0; 8], ..span(7, 1, "a") },
            Span { span_id: vec![1; 7], ..span(7, 1, "b") },
            Span { parent_span_id: vec![1; 3], ..span(7, 1, "c") },
        ];
        let spans = invalid.into_iter().chain([span(7, 5, "good")]).collect();
        let mut broken = Vec::from(value(vec![span(7, 6, "beside")]));
        broken.splice(0..0, [0x0a, 2, 0x0a, 0x7f]);
        let records = [record(0, None, value(spans)), record(1, None, broken.into())];
        let segment = TailSegment::new(Offset(0));
        segment.append(&records, Offset(u64::MAX), &mut DuplicateFilter::new(1));
        assert_eq!(names(&segment, TENANT, 0..2), set(&["good", "beside"]));
        let good = value(vec![span(7, 1, "cut")]);
        let cut = (0..good.len()).map(|length| record(length as u64, None, good.slice(..length)));
        TailSegment::new(Offset(0)).append(
            &cut.collect::<Vec<_>>(),
            Offset(u64::MAX),
            &mut DuplicateFilter::new(1),
        );
    }
}
