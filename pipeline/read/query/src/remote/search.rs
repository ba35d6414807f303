//! Asks Tempo for the traces that match, and merges them with Vivace's.
//! Guarantee: a trace that both have is in the answer once, as one of them has found it: nothing is added up.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::Range;

use vivace_api::KeyValue;
use vivace_api::messages::{NO_ROOT, SearchResponse, Span, Spanset, Trace};
use vivace_model::UnixNanos;
use vivace_model::time_units::MILLISECOND;
use vivace_proto::internal::{
    FoundRoot, FoundSpan, FoundSpanset, FoundTrace, Search, ServiceStats, TraceSummary,
};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Body, Pipeline, Query, SpansetExpr, Stage};

use super::call::{Call, RequestKind};
use super::dialect::Dialect;
use super::messages::{SPAN_ID_BYTES, TRACE_ID_BYTES, parse_id};
use super::ranges::{SearchWindow, search_windows};
use super::{RemoteSource, check_search};
use crate::QueryResult;
use crate::remote_error::{Cause, RemoteError};
use crate::request::TracesQuery;

/// Tempo cannot sort by duration, so the slowest are chosen among this many of its traces.
const SLOWEST_AMONG: u32 = 500;
/// Tempo is asked for this many more traces than are needed, as some may lie outside of the time range.
const EXTRA_TRACES: u32 = 20;
/// For the same reason it is asked for more spans: about this many in all traces of a request.
const REQUEST_SPANS: u32 = 5000;
/// Tempo refuses to list more spans of a spanset.
pub(super) const SPANS_MAX: u32 = 100;

impl RemoteSource {
    /// Adds to Vivace's `traces` those that a search finds in Tempo during this time, and keeps the first `limit`.
    pub(crate) async fn add_traces(
        &self,
        query: &TracesQuery,
        time: Range<UnixNanos>,
        traces: &mut Vec<FoundTrace>,
    ) -> Result<QueryResult<()>, RemoteError> {
        check_search(&query.search)?;

        let mut pipeline = pipeline_of(&query.search.tree)?;
        let mut dialect = Dialect::default();
        dialect.rewrite_pipeline(&mut pipeline);

        let windows = search_windows(time, self.config.history_search_range_max)?;

        self.ask(&query.search.caller, self.config.answer_bytes_max, |call| async move {
            dialect.warn_if_misread(&call);

            let remote_traces = search_until_enough(&call, query, &pipeline, &windows).await?;
            merge(traces, remote_traces, query.order, query.limit as usize, &call);
            Ok(())
        })
        .await
    }
}

/// The query without the hints of the caller, as Tempo would not know those of Vivace.
fn pipeline_of(query: &Query) -> Result<Pipeline, RemoteError> {
    match &query.body {
        Body::Spans(pipeline) => Ok(pipeline.clone()),
        Body::Metrics(_) => Err(RemoteError::new(Cause::Unsupported, "a search cannot have metrics")),
    }
}

/// Searches one window after the other, until there are enough traces.
async fn search_until_enough(
    call: &Call,
    query: &TracesQuery,
    pipeline: &Pipeline,
    windows: &[SearchWindow],
) -> Result<Vec<FoundTrace>, RemoteError> {
    let is_for_slowest = query.order == TraceOrder::Slowest;
    let traces_needed = if is_for_slowest { query.limit.max(SLOWEST_AMONG) } else { query.limit };
    let request_limit = traces_needed.saturating_add(EXTRA_TRACES);
    let request_spans_max = query.spans_max.max(REQUEST_SPANS / request_limit);
    let crop = Crop::new(&query.search.search, pipeline, query.spans_max);

    let mut text = pipeline.to_string();
    if query.order == TraceOrder::Newest && call.version.finds_newest_traces() {
        // Otherwise Tempo returns the traces that it meets first.
        text.push_str(" with(most_recent=true)");
    }

    let mut traces = Vec::new();
    let mut distinct_ids = HashSet::new();

    for window in windows {
        let mut found = find_traces(call, &text, request_limit, request_spans_max, window).await?;
        let has_reached_limit = found.len() >= request_limit as usize;

        found.retain_mut(|trace| crop.apply(trace, call));
        distinct_ids.extend(found.iter().map(|trace| trace.trace_id.clone()));
        traces.extend(found);

        let count = distinct_ids.len();
        if count >= traces_needed as usize {
            if is_for_slowest {
                call.mark_partial(format!(
                    "Tempo cannot sort by duration, so only {count} of its traces count"
                ));
            }
            break;
        }

        if has_reached_limit {
            call.mark_partial("traces whose spans are outside of the time range have filled Tempo's limit");
        }
    }

    Ok(traces)
}

/// One request for at most `limit` traces, with `spans_max` spans of each spanset or as many as Tempo permits.
pub(super) async fn find_traces(
    call: &Call,
    query: &str,
    limit: u32,
    spans_max: u32,
    window: &SearchWindow,
) -> Result<Vec<FoundTrace>, RemoteError> {
    let mut parameters = vec![
        ("q", query.to_owned()),
        ("limit", limit.to_string()),
        ("spss", spans_max.min(SPANS_MAX).to_string()),
    ];
    parameters.extend_from_slice(window);

    let convert = |response: SearchResponse| response.traces.into_iter().map(convert_trace).collect();
    call.get_json(RequestKind::Search, &["search"], &parameters, convert).await
}

/// Tempo returns all matching spans of a trace that touches the time range. This keeps those that Vivace would return.
struct Crop {
    time: Range<u64>,
    /// A filter returns the spans in the range. Other queries return all spans, if one is in the range.
    is_filter: bool,
    spans_max: usize,
}

impl Crop {
    fn new(search: &Search, pipeline: &Pipeline, spans_max: u32) -> Self {
        let end = if search.end == 0 { u64::MAX } else { search.end };
        let is_filter = pipeline
            .stages
            .iter()
            .all(|stage| matches!(stage, Stage::Spansets(SpansetExpr::Filter(_)) | Stage::Select(_)));

        Self { time: search.start..end, is_filter, spans_max: spans_max as usize }
    }

    /// Returns whether the trace stays.
    fn apply(&self, trace: &mut FoundTrace, call: &Call) -> bool {
        let trace_start = trace.summary.as_ref().map_or(self.time.start, |summary| summary.start);
        let trace_end = trace.summary.as_ref().map_or(self.time.start, |summary| summary.end);
        if trace_start >= self.time.end {
            return false;
        }

        let exceeds_range = trace_start < self.time.start || trace_end >= self.time.end;
        trace.spansets.retain_mut(|spanset| self.apply_to_spanset(spanset, exceeds_range, call));
        !trace.spansets.is_empty()
    }

    /// Returns whether the spanset stays.
    fn apply_to_spanset(&self, spanset: &mut FoundSpanset, trace_exceeds_range: bool, call: &Call) -> bool {
        let listed = spanset.spans.len();
        let has_unlisted = spanset.matched as usize > listed;
        if has_unlisted && (listed < self.spans_max || trace_exceeds_range) {
            call.mark_partial(
                "Tempo lists only some of a trace's matching spans, and counts those \
                 outside of the time range, too",
            );
        }

        // A span that is not listed may be in the range.
        let stays = has_unlisted || spanset.spans.iter().any(|span| self.overlaps(span));

        if self.is_filter {
            spanset.spans.retain(|span| self.overlaps(span));
            let removed = listed - spanset.spans.len();
            spanset.matched = spanset.matched.saturating_sub(removed as u32);
        }
        spanset.spans.truncate(self.spans_max);

        stays
    }

    const fn overlaps(&self, span: &FoundSpan) -> bool {
        let span_end = span.start.saturating_add(span.duration);
        span.start < self.time.end && span_end >= self.time.start
    }
}

/// Of two copies of a trace, the one with more spans stays; of equal ones, Vivace's.
fn merge(
    traces: &mut Vec<FoundTrace>,
    remote_traces: Vec<FoundTrace>,
    order: TraceOrder,
    limit: usize,
    call: &Call,
) {
    traces.extend(remote_traces);

    // The sort is stable, so Vivace's copy comes before an equal one of Tempo.
    traces.sort_by(|left, right| {
        let by_id = left.trace_id.cmp(&right.trace_id);
        by_id.then_with(|| span_count(right).cmp(&span_count(left)))
    });
    traces.dedup_by(|copy, kept| {
        let is_same_trace = copy.trace_id == kept.trace_id;
        if is_same_trace {
            widen_summary(kept, copy, call);
        }
        is_same_trace
    });

    traces.sort_by_cached_key(|trace| Reverse((order.rank_of(trace), trace.trace_id.clone())));
    traces.truncate(limit);
}

fn span_count(trace: &FoundTrace) -> u64 {
    let services = trace.summary.iter().flat_map(|summary| &summary.services);
    services.map(|service| u64::from(service.spans)).sum()
}

/// If the dropped copy of a trace begins earlier or ends later, each system has only a part of the trace.
fn widen_summary(kept: &mut FoundTrace, dropped: &mut FoundTrace, call: &Call) {
    let (Some(kept), Some(dropped)) = (&mut kept.summary, &mut dropped.summary) else { return };

    let begins_earlier = dropped.start < kept.start;
    // Tempo's durations are whole milliseconds.
    let ends_later = dropped.end.saturating_sub(kept.end) > MILLISECOND;
    if !begins_earlier && !ends_later {
        return;
    }

    kept.start = kept.start.min(dropped.start);
    kept.end = kept.end.max(dropped.end);
    if kept.root.is_none() {
        kept.root = dropped.root.take();
    }

    call.mark_partial("a trace was searched in two parts, so its row lacks spans; by its id it is whole");
}

fn convert_trace(trace: Trace) -> Result<FoundTrace, RemoteError> {
    let trace_id = parse_id(&trace.id, TRACE_ID_BYTES)?;
    let start = trace.start_time_unix_nano.0;
    let end = start.saturating_add(u64::from(trace.duration_ms) * MILLISECOND);

    let root = if trace.root_service_name == NO_ROOT {
        None
    } else {
        let service = trace.root_service_name;
        Some(FoundRoot { service, name: trace.root_trace_name, start, ..FoundRoot::default() })
    };

    let mut services = Vec::with_capacity(trace.service_stats.len());
    for (service, stats) in trace.service_stats {
        services.push(ServiceStats { service, spans: stats.span_count, errors: stats.error_count });
    }

    // An older Tempo has a field for only one spanset.
    let spansets = if trace.span_sets.is_empty() { Vec::from_iter(trace.span_set) } else { trace.span_sets };
    let spansets = spansets.into_iter().map(convert_spanset).collect::<Result<_, _>>()?;

    let summary = TraceSummary { start, end, root, services, ..TraceSummary::default() };
    Ok(FoundTrace { trace_id, spansets, summary: Some(summary) })
}

fn convert_spanset(spanset: Spanset) -> Result<FoundSpanset, RemoteError> {
    Ok(FoundSpanset {
        matched: spanset.matched,
        spans: spanset.spans.into_iter().map(convert_span).collect::<Result<_, _>>()?,
        attributes: spanset.attributes.into_iter().map(KeyValue::into_label).collect(),
    })
}

fn convert_span(span: Span) -> Result<FoundSpan, RemoteError> {
    Ok(FoundSpan {
        span_id: parse_id(&span.id, SPAN_ID_BYTES)?,
        name: span.name,
        start: span.start_time_unix_nano.0,
        duration: span.duration_nanos.0,
        attributes: span.attributes.into_iter().map(KeyValue::into_label).collect(),
        ..FoundSpan::default()
    })
}
