//! Asks Tempo for the traces that match, and merges them with Vivace's.
//! Guarantee: a trace that both have is in the answer once, as one of them has found it: nothing is added up.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::Range;

use vivace_api::KeyValue;
use vivace_api::messages::{NO_ROOT, SearchResponse, Span, Spanset, Stats, Trace};
use vivace_model::UnixNanos;
use vivace_proto::internal::{
    FoundRoot, FoundSpan, FoundSpanset, FoundTrace, Search, ServiceStats, TraceSummary,
};
use vivace_traceql::ast::{Body, Pipeline, SpansetExpr, Stage};
use vivace_traceql::{TraceOrder, parse};

use super::call::{Call, Parameters, Version};
use super::dialect::Dialect;
use super::error::{Cause, RemoteError};
use super::messages::id;
use super::ranges::{MILLISECOND, windows};
use super::{RemoteSource, check_search};
use crate::Answer;
use crate::jobs::planner::SearchQuery;
use crate::request::TracesQuery;

/// Tempo cannot sort by duration, so the slowest are chosen among this many of its traces.
const SLOWEST_AMONG: u32 = 500;
/// Tempo is asked for more traces and spans than the caller wants, as some may lie outside of the time range.
const SPARE_TRACES: u32 = 20;
const SPANS_ASKED: u32 = 5000;
/// Tempo refuses to list more spans of a spanset.
pub(super) const SPANS_MAX: u32 = 100;

impl RemoteSource {
    /// Adds to Vivace's traces those that a search finds in Tempo during this time, and keeps the first `limit`.
    pub(crate) async fn add_traces(
        &self,
        query: &TracesQuery,
        time: Range<UnixNanos>,
        own: &mut Vec<FoundTrace>,
    ) -> Result<Answer<()>, RemoteError> {
        check_search(&query.search)?;
        let TracesQuery { search: SearchQuery { ref caller, ref search, .. }, order, limit, spans_max } =
            *query;
        // Without the hints of the caller: Tempo would not know ours.
        let query =
            parse(&search.query).map_err(|error| RemoteError::new(Cause::Unsupported, error.to_string()))?;
        let Body::Spans(mut pipeline) = query.body else {
            return Err(RemoteError::new(Cause::Unsupported, "a search cannot have metrics"));
        };
        let mut dialect = Dialect::default();
        dialect.pipeline(&mut pipeline);
        let (windows, crop) =
            (windows(time, self.config.history_search_range_max)?, Crop::new(search, &pipeline, spans_max));
        let needed = if order == TraceOrder::Slowest { limit.max(SLOWEST_AMONG) } else { limit };
        let asked = needed.saturating_add(SPARE_TRACES);
        let spans_asked = spans_max.max(SPANS_ASKED / asked);
        self.ask(caller, self.config.answer_bytes_max, |call| async move {
            dialect.warn(&call);
            // Otherwise Tempo returns those that it meets first.
            let newest = order == TraceOrder::Newest && call.version >= Version::Tempo(2, 8);
            let query = format!("{pipeline}{}", if newest { " with(most_recent=true)" } else { "" });
            let (mut traces, mut ids) = (Vec::new(), HashSet::new());
            for window in windows {
                let mut found = find(&call, &query, asked, spans_asked, &window).await?;
                let is_full = found.len() >= asked as usize;
                found.retain_mut(|trace| crop.apply(trace, &call));
                ids.extend(found.iter().map(|trace| trace.trace_id.clone()));
                traces.extend(found);
                if ids.len() >= needed as usize {
                    if order == TraceOrder::Slowest {
                        call.partial(format!(
                            "Tempo cannot sort by duration, so only {} of its traces count",
                            ids.len()
                        ));
                    }
                    break;
                }
                if is_full {
                    call.partial(
                        "traces whose spans are outside of the time range have filled Tempo's limit".into(),
                    );
                }
            }
            merge(own, traces, order, limit as usize, &call);
            Ok(())
        })
        .await
    }
}

/// One request for at most `limit` traces, with `spans_max` spans of each spanset or as many as Tempo permits.
pub(super) async fn find(
    call: &Call,
    query: &str,
    limit: u32,
    spans_max: u32,
    window: &Parameters,
) -> Result<Vec<FoundTrace>, RemoteError> {
    let parameters =
        [("q", query.into()), ("limit", limit.to_string()), ("spss", spans_max.min(SPANS_MAX).to_string())];
    let read = |answer: SearchResponse| answer.traces.into_iter().map(found).collect();
    call.json("search", &["search"], &[&parameters[..], window].concat(), read).await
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
        let is_filter =
            |stage: &Stage| matches!(stage, Stage::Spansets(SpansetExpr::Filter(_)) | Stage::Select(_));
        let time = search.start..if search.end == 0 { u64::MAX } else { search.end };
        Self { time, is_filter: pipeline.stages.iter().all(is_filter), spans_max: spans_max as usize }
    }

    /// Returns whether the trace stays.
    fn apply(&self, trace: &mut FoundTrace, call: &Call) -> bool {
        let Range { start, end } = self.time;
        let (first, last) = trace.summary.as_ref().map_or((start, start), |it| (it.start, it.end));
        if first >= end {
            return false;
        }
        let ran = |span: &FoundSpan| span.start < end && span.start.saturating_add(span.duration) >= start;
        trace.spansets.retain_mut(|set| {
            let (listed, is_cut) = (set.spans.len(), set.matched as usize > set.spans.len());
            if is_cut && (listed < self.spans_max || first < start || last >= end) {
                call.partial(
                    "Tempo lists only some of a trace's matching spans, and counts those \
                     outside of the time range, too"
                        .into(),
                );
            }
            let stays = is_cut || set.spans.iter().any(ran);
            set.spans.retain(|span| !self.is_filter || ran(span));
            set.matched = set.matched.saturating_sub((listed - set.spans.len()) as u32);
            set.spans.truncate(self.spans_max);
            stays
        });
        !trace.spansets.is_empty()
    }
}

/// Of two copies of a trace, the one with more spans stays; of equal ones, Vivace's.
fn merge(
    traces: &mut Vec<FoundTrace>,
    remote: Vec<FoundTrace>,
    order: TraceOrder,
    limit: usize,
    call: &Call,
) {
    let spans = |trace: &FoundTrace| -> u64 {
        trace.summary.iter().flat_map(|it| &it.services).map(|service| u64::from(service.spans)).sum()
    };
    traces.extend(remote);
    traces.sort_by(|a, b| a.trace_id.cmp(&b.trace_id).then_with(|| spans(b).cmp(&spans(a))));
    traces.dedup_by(|other, kept| {
        let is_same = other.trace_id == kept.trace_id;
        if is_same
            && let (Some(other), Some(kept)) = (&mut other.summary, &mut kept.summary)
            // Tempo's durations are whole milliseconds.
            && (other.start < kept.start || other.end.saturating_sub(kept.end) > MILLISECOND)
        {
            (kept.start, kept.end) = (kept.start.min(other.start), kept.end.max(other.end));
            kept.root = kept.root.take().or(other.root.take());
            call.partial(
                "a trace was searched in two parts, so its row lacks spans; by its id it is whole".into(),
            );
        }
        is_same
    });
    traces.sort_by_cached_key(|trace| Reverse((order.rank_of(trace), trace.trace_id.clone())));
    traces.truncate(limit);
}

fn found(trace: Trace) -> Result<FoundTrace, RemoteError> {
    let start = trace.start_time_unix_nano.0;
    let (service, name) = (trace.root_service_name, trace.root_trace_name);
    let root = (service != NO_ROOT).then(|| FoundRoot { service, name, start, ..FoundRoot::default() });
    let stats = |(service, stats): (String, Stats)| ServiceStats {
        service,
        spans: stats.span_count,
        errors: stats.error_count,
    };
    let services = trace.service_stats.into_iter().map(stats).collect();
    let end = start.saturating_add(u64::from(trace.duration_ms) * MILLISECOND);
    let spansets = if trace.span_sets.is_empty() { Vec::from_iter(trace.span_set) } else { trace.span_sets };
    Ok(FoundTrace {
        trace_id: id(&trace.id, 16)?,
        spansets: spansets.into_iter().map(spanset).collect::<Result<_, _>>()?,
        summary: Some(TraceSummary { start, end, root, services, timed: None }),
    })
}

fn spanset(Spanset { spans, matched, attributes }: Spanset) -> Result<FoundSpanset, RemoteError> {
    let span = |span: Span| {
        Ok(FoundSpan {
            span_id: id(&span.id, 8)?,
            name: span.name,
            start: span.start_time_unix_nano.0,
            duration: span.duration_nanos.0,
            attributes: span.attributes.into_iter().map(KeyValue::into_label).collect(),
            ..FoundSpan::default()
        })
    };
    let spans = spans.into_iter().map(span).collect::<Result<_, RemoteError>>()?;
    Ok(FoundSpanset {
        matched,
        spans,
        attributes: attributes.into_iter().map(KeyValue::into_label).collect(),
    })
}
