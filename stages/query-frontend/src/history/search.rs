//! Asks Tempo for the traces that match, and merges them with Vivace's.
//! Guarantee: a trace that both have is in the answer once, as one of them has found it: nothing is added up.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use serde::Deserialize;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::{
    FoundRoot, FoundSpan, FoundSpanset, FoundTrace, Search, ServiceStats, TraceSummary,
};
use vivace_traceql::{TraceOrder, parse};

use super::call::Version;
use super::gap::{Cause, Gap};
use super::messages::{KeyValue, Number, id};
use super::pieces::windows;
use super::{Earlier, History, check_search};

/// Tempo cannot sort by duration, so the slowest are chosen among this many of its traces.
const SLOWEST_AMONG: u32 = 500;
const NO_ROOT: &str = "<root span not yet received>";

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    traces: Vec<Trace>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Trace {
    #[serde(rename = "traceID")]
    id: String,
    root_service_name: String,
    root_trace_name: String,
    start_time_unix_nano: Number<u64>,
    duration_ms: u32,
    /// Old versions have only this one.
    span_set: Option<Spanset>,
    span_sets: Vec<Spanset>,
    service_stats: BTreeMap<String, Stats>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spanset {
    spans: Vec<Span>,
    matched: u32,
    attributes: Vec<KeyValue>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Span {
    #[serde(rename = "spanID")]
    id: String,
    name: String,
    start_time_unix_nano: Number<u64>,
    duration_nanos: Number<u64>,
    attributes: Vec<KeyValue>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Stats {
    span_count: u32,
    error_count: u32,
}

impl History {
    /// Adds to Vivace's traces those that a search finds in Tempo during this time, and keeps the first `limit`.
    pub(crate) async fn add_traces(
        &self,
        (tenants, masked): (&[TenantId], bool),
        (search, time): (&Search, Range<UnixNanos>),
        (order, limit, spans_max): (TraceOrder, u32, u32),
        own: &mut Vec<FoundTrace>,
    ) -> Result<Option<Gap>, Gap> {
        check_search(search, masked)?;
        // Without the hints of the caller: Tempo would not know ours.
        let query = parse(&search.query).map_err(|error| Gap::new(Cause::Unsupported, error.to_string()))?;
        let windows = windows(time, self.config.history_search_range_max)?;
        let asked = if order == TraceOrder::Slowest { limit.max(SLOWEST_AMONG) } else { limit };
        let search = self.ask(tenants, self.config.answer_bytes_max, |call| async move {
            // Otherwise Tempo returns those that it meets first.
            let newest = order == TraceOrder::Newest && call.version >= Version::Tempo(2, 8);
            let query = format!("{}{}", query.body, if newest { " with(most_recent=true)" } else { "" });
            let parameters = [("q", query), ("limit", asked.to_string()), ("spss", spans_max.to_string())];
            let (mut traces, mut ids) = (Vec::new(), HashSet::new());
            for window in windows {
                let read = |answer: Answer| answer.traces.into_iter().map(found).collect();
                let parameters = [&parameters[..], &window].concat();
                let found: Vec<FoundTrace> = call.json("search", &["search"], &parameters, read).await?;
                ids.extend(found.iter().map(|trace| trace.trace_id.clone()));
                traces.extend(found);
                if ids.len() >= asked as usize {
                    if order == TraceOrder::Slowest {
                        call.partial(format!(
                            "Tempo cannot sort by duration, so only {asked} of its traces count"
                        ));
                    }
                    break;
                }
            }
            Ok(traces)
        });
        let Earlier { found, gap, memory: _memory } = search.await?;
        merge(own, found, order, limit as usize);
        Ok(gap)
    }
}

/// Of two copies of a trace, the one with more spans stays; of equal ones, Vivace's.
fn merge(traces: &mut Vec<FoundTrace>, earlier: Vec<FoundTrace>, order: TraceOrder, limit: usize) {
    let spans = |trace: &FoundTrace| -> u64 {
        trace.summary.iter().flat_map(|it| &it.services).map(|service| u64::from(service.spans)).sum()
    };
    traces.extend(earlier);
    traces.sort_by(|a, b| a.trace_id.cmp(&b.trace_id).then_with(|| spans(b).cmp(&spans(a))));
    traces.dedup_by(|a, b| a.trace_id == b.trace_id);
    traces.sort_by_cached_key(|trace| Reverse((order.rank_of(trace), trace.trace_id.clone())));
    traces.truncate(limit);
}

fn found(trace: Trace) -> Result<FoundTrace, Gap> {
    let start = trace.start_time_unix_nano.0;
    let (service, name) = (trace.root_service_name, trace.root_trace_name);
    let root = (service != NO_ROOT).then(|| FoundRoot { service, name, start, span_id: Vec::new() });
    let stats = |(service, stats): (String, Stats)| ServiceStats {
        service,
        spans: stats.span_count,
        errors: stats.error_count,
    };
    let services = trace.service_stats.into_iter().map(stats).collect();
    let end = start.saturating_add(u64::from(trace.duration_ms) * 1_000_000);
    let spansets = if trace.span_sets.is_empty() { Vec::from_iter(trace.span_set) } else { trace.span_sets };
    Ok(FoundTrace {
        trace_id: id(&trace.id, 16)?,
        spansets: spansets.into_iter().map(spanset).collect::<Result<_, _>>()?,
        summary: Some(TraceSummary { start, end, root, services }),
    })
}

fn spanset(Spanset { spans, matched, attributes }: Spanset) -> Result<FoundSpanset, Gap> {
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
    let spans = spans.into_iter().map(span).collect::<Result<_, Gap>>()?;
    Ok(FoundSpanset {
        matched,
        spans,
        attributes: attributes.into_iter().map(KeyValue::into_label).collect(),
    })
}
