//! Reads the rows of a tenant from some or all records of a segment.
//! Guarantee: a range of offsets has exactly the spans of its records, also while more records are added.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use parking_lot::RwLockReadGuard;
use vivace_model::scan::{Projection, TimeRange, TraceShare};
use vivace_model::{Offset, OffsetRange, Sharding, TenantId, TraceId};
use vivace_proto::internal::RecentSharding;
use vivace_spans::{Excerpt, OpenBlock, SealedBlock};

use super::error::RecentError;
use crate::segment::{Content, Rows, Segment};

/// Consecutive records of a segment.
#[derive(Debug)]
pub(super) struct SegmentRange {
    segment: Arc<Segment>,
    /// The offsets to read; `None` for all that the segment has by then.
    offsets: Option<OffsetRange>,
    /// The only row group of the sealed block to scan; `None` for all.
    row_group: Option<usize>,
}

/// Rows sorted like those of a block, and the offset up to which their segment was complete when they were read.
type Found = (Vec<RecordBatch>, Offset);

impl SegmentRange {
    pub(super) const fn all(segment: Arc<Segment>) -> Self {
        Self { segment, offsets: None, row_group: None }
    }

    /// The records at `offsets`. The segment must stay open.
    pub(super) const fn new(segment: Arc<Segment>, offsets: OffsetRange) -> Self {
        Self { segment, offsets: Some(offsets), row_group: None }
    }

    /// All records of a segment, in as small parts as the tenant's rows can be scanned in.
    pub(super) fn parts(segment: Arc<Segment>, tenant: &TenantId) -> Result<Vec<Self>, RecentError> {
        let all = Self::all(segment);
        let row_groups = match all.content()?.tenants.get(tenant) {
            Some(Rows::Sealed(sealed)) => Some(sealed.row_groups()),
            Some(Rows::Open(_)) | None => None,
        };
        let part = |group| Self { row_group: Some(group), ..Self::all(Arc::clone(&all.segment)) };
        Ok(match row_groups {
            Some(row_groups) => (0..row_groups).map(part).collect(),
            None => vec![all],
        })
    }

    /// Columns of the spans that start in `time`. Only the traces of `share` are sure to be complete. CPU-bound.
    pub(super) fn scan(
        &self,
        tenant: &TenantId,
        columns: &Projection,
        time: Option<&TimeRange>,
        share: TraceShare,
    ) -> Result<Found, RecentError> {
        self.read(
            tenant,
            |open, rows| open.scan_rows(rows_around(share, open, rows), columns, time),
            |sealed| match self.row_group {
                Some(group) => sealed.scan_group(group, columns, time).into_iter().collect(),
                None => sealed.scan(columns, time),
            },
        )
    }

    /// Whether a span of the segment may have run during `time`, and the offset up to which that is known.
    pub(super) fn may_run_during(
        &self,
        tenant: &TenantId,
        time: &TimeRange,
    ) -> Result<(bool, Offset), RecentError> {
        let content = self.content()?;
        let bounds = content.tenants.get(tenant).and_then(|rows| match rows {
            Rows::Open(open) => open.block.time_bounds(),
            Rows::Sealed(sealed) => Some((sealed.stats.start_min, sealed.stats.end_max)),
        });
        Ok((bounds.is_some_and(|(first, last)| first < time.end && time.start <= last), content.through()))
    }

    /// How the tenant's records of the segment were sharded, as far as they say.
    pub(super) fn sharding(&self, tenant: &TenantId) -> Result<Option<RecentSharding>, RecentError> {
        let content = self.content()?;
        let known =
            content.shardings.get(tenant).into_iter().flatten().filter(|it| **it != Sharding::UNKNOWN);

        let message = |&Sharding { partition_count, shard_size }: &Sharding| {
            Some(RecentSharding { partition_count, shard_size, has_changed: false })
        };
        Ok(known.map(message).fold(None, RecentSharding::of_both))
    }

    /// What an excerpt needs of a trace. CPU-bound.
    pub(super) fn trace(
        &self,
        tenant: &TenantId,
        id: &TraceId,
        excerpt: Excerpt,
    ) -> Result<Found, RecentError> {
        self.read(tenant, |open, rows| open.excerpt(rows, id, excerpt), |sealed| sealed.trace(id))
    }

    /// Whether the tenant's rows are sealed.
    pub(super) fn is_sealed(&self, tenant: &TenantId) -> Result<bool, RecentError> {
        Ok(matches!(self.content()?.tenants.get(tenant), Some(Rows::Sealed(..))))
    }

    fn read(
        &self,
        tenant: &TenantId,
        of_open: impl FnOnce(&OpenBlock, Range<usize>) -> Option<RecordBatch>,
        of_sealed: impl FnOnce(&SealedBlock) -> Vec<RecordBatch>,
    ) -> Result<Found, RecentError> {
        let content = self.content()?;
        let batches = match content.tenants.get(tenant) {
            Some(Rows::Open(open)) => {
                let rows = self.offsets.map_or(0..open.block.rows(), |offsets| open.of(offsets));
                of_open(&open.block, rows).into_iter().collect()
            }
            Some(Rows::Sealed(sealed)) => {
                assert!(self.offsets.is_none(), "a sealed segment is read in part");
                of_sealed(sealed)
            }
            None => Vec::new(),
        };
        Ok((batches, content.through()))
    }

    /// Rows and end under one lock: the segment may be growing.
    fn content(&self) -> Result<RwLockReadGuard<'_, Content>, RecentError> {
        let content = self.segment.content.read();
        if content.changing { Err(RecentError::HalfChanged) } else { Ok(content) }
    }
}

/// The part of `rows` from the first span of a share to its last. The spans of one trace arrive close together.
fn rows_around(share: TraceShare, open: &OpenBlock, rows: Range<usize>) -> Range<usize> {
    if share == TraceShare::ALL {
        return rows;
    }

    let ids = open.trace_ids().skip(rows.start).zip(rows);
    let mut of_share = ids.filter(|(id, _)| share.has(id)).map(|(_, row)| row);
    let Some(first) = of_share.next() else { return 0..0 };
    first..of_share.last().unwrap_or(first) + 1
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;
    use prost::Message;
    use vivace_log::Record;
    use vivace_model::UnixNanos;
    use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};
    use vivace_spans::{BlockConfig, DuplicateFilter, to_traces_data};

    use super::*;
    use crate::decode::decode_for_queries;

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

    fn part(segment: &Arc<Segment>, range: Range<u64>) -> SegmentRange {
        SegmentRange::new(Arc::clone(segment), OffsetRange::new(Offset(range.start), Offset(range.end)))
    }

    fn names(segment: &Arc<Segment>, tenant: &str, range: Range<u64>) -> BTreeSet<String> {
        let (tenant, id) = (tenant.parse().unwrap(), TraceId::from_bytes([7; 16]));
        let (batches, _) = part(segment, range).trace(&tenant, &id, Excerpt::Full).unwrap();
        let traces = to_traces_data(&batches).unwrap();
        let scopes = traces.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
        scopes.flat_map(|scope| scope.spans).map(|span| span.name).collect()
    }

    fn set(names: &[&str]) -> BTreeSet<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    const TENANT: &str = "single-tenant";

    #[test]
    fn a_range_of_offsets_has_the_spans_of_its_records() {
        let (segment, mut seen) = (Segment::new(Offset(10)), DuplicateFilter::new(1));
        // Offsets may have gaps.
        let values = [(10, "a"), (11, "b"), (14, "c"), (15, "d")];
        let records: Vec<_> = (1..)
            .zip(values)
            .map(|(id, (offset, name))| {
                record(offset, None, value(vec![span(7, id, name), span(8, id, name)]))
            })
            .collect();
        decode_for_queries(&segment, &records[..3], records[2].offset.next(), &mut seen);
        decode_for_queries(&segment, &records[3..], records.last().unwrap().offset.next(), &mut seen);
        assert_eq!(segment.offsets(), OffsetRange::new(Offset(10), Offset(16)));
        for (range, expected) in [
            (10..16, &["a", "b", "c", "d"][..]),
            (11..15, &["b", "c"]),
            (12..14, &[]),
            (14..15, &["c"]),
            (0..11, &["a"]),
            (16..20, &[]),
        ] {
            assert_eq!(names(&segment, TENANT, range.clone()), set(expected), "{range:?}");
            let columns = Projection { fixed: ["trace_id"].into(), ..Projection::default() };
            let (batches, _) = part(&segment, range)
                .scan(&TENANT.parse().unwrap(), &columns, None, TraceShare::ALL)
                .unwrap();
            assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), 2 * expected.len());
        }
        decode_for_queries(&segment, &[record(16, None, records[0].value.clone())], Offset(17), &mut seen);
        assert_eq!(names(&segment, TENANT, 16..17), set(&[]), "sent again");
    }

    #[test]
    fn a_sealed_segment_is_scanned_row_group_by_row_group() {
        let (segment, tenant) = (Segment::new(Offset(0)), TENANT.parse().unwrap());
        let config = BlockConfig { row_group_rows_max: 2, ..BlockConfig::default() };
        let record = record(0, None, value((1..=5).map(|trace| span(trace, 1, "a")).collect()));
        segment.content.write().append(&tenant, &record, &config, &mut DuplicateFilter::new(1));
        let rows = || -> Vec<usize> {
            let scan = |part: SegmentRange| {
                part.scan(&tenant, &Projection::default(), None, TraceShare::ALL).unwrap().0
            };
            let parts = SegmentRange::parts(Arc::clone(&segment), &tenant).unwrap().into_iter();
            parts.map(|part| scan(part).iter().map(RecordBatch::num_rows).sum()).collect()
        };
        assert_eq!(rows(), [5]);
        let open = segment.content.write().tenants.remove(&tenant).unwrap();
        let block = open.seal();
        segment.content.write().tenants.insert(tenant.clone(), Rows::Sealed(block));
        assert_eq!(rows(), [2, 1, 2]);
    }

    #[test]
    fn a_share_is_scanned_from_its_first_span_to_its_last() {
        let segment = Segment::new(Offset(0));
        let spans = (1..).zip([1, 7, 2, 7, 3]).map(|(id, trace)| span(trace, id, "a"));
        let records: Vec<_> =
            (0..).zip(spans).map(|(offset, span)| record(offset, None, value(vec![span]))).collect();
        decode_for_queries(&segment, &records, Offset(5), &mut DuplicateFilter::new(1));

        let tenant: TenantId = TENANT.parse().unwrap();
        for (trace, offsets, rows) in [(7, 0..5, 3), (7, 2..5, 1), (3, 0..5, 1), (3, 0..4, 0), (9, 0..5, 0)] {
            let share = TraceShare::new(trace, 256);
            let (batches, _) =
                part(&segment, offsets).scan(&tenant, &Projection::default(), None, share).unwrap();
            assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), rows, "{trace}");
        }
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
            let segment = Segment::new(Offset(0));
            decode_for_queries(
                &segment,
                &[record(0, header, value(vec![span(7, 1, "x")]))],
                Offset(1),
                &mut DuplicateFilter::new(1),
            );
            let expected = if found { set(&["x"]) } else { set(&[]) };
            assert_eq!(names(&segment, queried, 0..1), expected, "{queried} {header:?}");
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
        let segment = Segment::new(Offset(0));
        decode_for_queries(&segment, &records, Offset(u64::MAX), &mut DuplicateFilter::new(1));
        assert_eq!(names(&segment, TENANT, 0..2), set(&["good", "beside"]));
        let good = value(vec![span(7, 1, "cut")]);
        let cut = (0..good.len()).map(|length| record(length as u64, None, good.slice(..length)));
        decode_for_queries(
            &Segment::new(Offset(0)),
            &cut.collect::<Vec<_>>(),
            Offset(u64::MAX),
            &mut DuplicateFilter::new(1),
        );
    }
}
