//! Finds traces: their summaries, or all their spans.
//! Owns: the defaults of searches, and how many full traces one answer has.
//! Guarantee: a trace that lacks spans says so in a warning on its first span.

use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tokio::time::{Instant, sleep_until};
use vivace_model::{TraceId, UnixNanos};
use vivace_proto::internal::FoundTrace;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, ArrayValue, KeyValue};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_query::{
    Caller, Engine, MemoryPermit, QueryError, QueryResult, Reports, SearchRequest, Trace, TraceRequest,
    compute_over,
};
use vivace_traceql_evaluation::TraceOrder;

use super::context::Context;
use super::failure::{Failure, TRACE_NOT_FOUND, invalid};
use super::filter::Filter;
use super::messages::{ServiceSummary, TraceSummary};

/// The attribute in which Jaeger has the warnings of a span.
pub(super) const WARNINGS: &str = "@jaeger@warnings";
/// Jaeger's name for the service of a resource without one.
pub(super) const NO_SERVICE: &str = "missing-service-name";
const NO_ROOT: &str = "<trace-without-root-span>";
const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 10_000;
/// Traces of one answer that are looked up at the same time.
const LOOKUPS_MAX: usize = 8;
/// For the estimate of the work on a trace.
const SPAN_BYTES: usize = 512;

/// A search for the newest traces.
#[derive(Debug)]
pub(super) struct Search {
    pub(super) filter: Filter,
    /// None: the look-back before the end.
    pub(super) start: Option<UnixNanos>,
    /// None: now.
    pub(super) end: Option<UnixNanos>,
    /// 0: the default.
    pub(super) limit: u32,
}

/// Full traces, as their caller may see them.
#[derive(Default)]
pub(super) struct Traces {
    /// Each has spans.
    pub(super) found: Vec<(TraceId, TracesData)>,
    pub(super) missing: Vec<TraceId>,
    pub(super) spans: usize,
    /// Their size as OTLP.
    pub(super) bytes: usize,
    pub(super) permit: MemoryPermit,
}

impl Search {
    /// Refuses what newer clients may add: to ignore it would answer another question.
    pub(super) fn refuse_extensions(has_filter: bool, has_page_token: bool) -> Result<(), QueryError> {
        if has_filter {
            return Err(invalid(
                "structured filters are not supported; use attributes, or TraceQL at /api/search",
            ));
        }
        if has_page_token {
            return Err(invalid("there are no further pages; search an earlier time range"));
        }
        Ok(())
    }

    pub(super) async fn summaries(&self, context: &Context) -> Result<Vec<TraceSummary>, QueryError> {
        Ok(self.find(context).await?.into_iter().map(summary).collect())
    }

    pub(super) async fn traces(&self, context: &Context) -> Result<Traces, QueryError> {
        let slack = context.api.config.trace_slack;
        let mut lookups = Vec::new();
        for FoundTrace { trace_id, summary, .. } in self.find(context).await? {
            // The search knows when the trace ran, so blocks of other times are not asked.
            let range = summary.map(|it| {
                UnixNanos(it.start).before(slack)..UnixNanos(it.end.saturating_add(1)).after(slack)
            });
            let trace_id = TraceId::new(&trace_id).map_err(|_| QueryError::unexpected_answer())?;
            lookups.push(TraceRequest { trace_id, crop: range.is_some(), range, as_stored: false });
        }
        look_up(context, lookups).await
    }

    async fn find(&self, context: &Context) -> Result<Vec<FoundTrace>, QueryError> {
        let end = self.end.unwrap_or_else(|| context.api.now());
        let request = SearchRequest {
            query: self.filter.query()?.into(),
            order: TraceOrder::Newest,
            limit: if self.limit == 0 { LIMIT_DEFAULT } else { self.limit.min(LIMIT_MAX) },
            spans_max: 0,
            range: Some(self.start.map_or_else(|| context.look_back(end), |start| start..end)),
        };
        let found = context.api.engine.search(&context.caller, request, Reports::none()).await?;
        let is_cut = self.limit > LIMIT_MAX && found.value.len() == LIMIT_MAX as usize;
        context.warn(is_cut.then(|| format!("a search returns only the newest {LIMIT_MAX} traces")));
        context.accept(found)
    }
}

/// One trace, which must exist.
pub(super) async fn by_id(context: &Context, id: TraceId) -> Result<Traces, Failure> {
    let traces = by_ids(context, vec![id]).await?;
    if traces.found.is_empty() { Err(Failure::NotFound(TRACE_NOT_FOUND)) } else { Ok(traces) }
}

pub(super) async fn by_ids(context: &Context, ids: Vec<TraceId>) -> Result<Traces, QueryError> {
    if ids.len() > LIMIT_MAX as usize {
        return Err(invalid(format!("more than {LIMIT_MAX} traces are requested")));
    }
    look_up(context, ids.into_iter().map(TraceRequest::new).collect()).await
}

/// Looks the traces up as one query: at least one, and as many as its time and its answer have room for.
async fn look_up(context: &Context, lookups: Vec<TraceRequest>) -> Result<Traces, QueryError> {
    let (engine, asked, most) = (&*context.api.engine, lookups.len(), context.api.config.answer_bytes_max);
    let Some(text) = lookups.first().map(|it| it.trace_id.to_string()) else { return Ok(Traces::default()) };
    // The search has taken some of the time that its client waits.
    let deadline = Instant::now() + engine.query_timeout(&context.caller) / 2;
    let query = move |caller| async move {
        let mut traces = Traces::default();
        let lookups = stream::iter(lookups).map(|lookup| look_up_one(engine, &caller, lookup));
        let mut results = lookups.buffered(LOOKUPS_MAX);
        let limit = loop {
            let has_some = !traces.found.is_empty();
            let next = tokio::select! {
                biased;
                () = sleep_until(deadline), if has_some => {
                    break "were read in half of the time of a query (VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT)".to_owned();
                }
                next = results.try_next() => next?,
            };
            let Some((id, found, bytes)) = next else { return Ok(traces) };
            if found.value.spans == 0 {
                traces.missing.push(id);
                continue;
            }
            if has_some && traces.bytes + bytes > most.as_usize() {
                break format!("fit into an answer of {most} (VIVACE_QUERY_FRONTEND_ANSWER_BYTES_MAX)");
            }
            context.warn(found.warnings.message());
            traces.bytes += bytes;
            traces.spans += found.value.spans;
            traces.permit.merge(found.memory);
            traces.found.push((id, found.value.data));
        };
        context.warn(Some(format!("only {} of {asked} traces {limit}", traces.found.len())));
        Ok(traces)
    };
    engine.as_one_query(&context.caller, &text, query).await
}

/// The trace, with its size.
async fn look_up_one(
    engine: &Engine,
    caller: &Caller,
    lookup: TraceRequest,
) -> Result<(TraceId, QueryResult<Trace>, usize), QueryError> {
    let mut found = engine.trace(caller, &lookup).await?;
    if found.value.spans == 0 {
        found.warnings.require_complete()?;
    }
    compute_over(found.value.spans.saturating_mul(SPAN_BYTES), move || {
        if let Some(message) = found.warnings.message()
            && let Some(first) = spans(&mut found.value.data).min_by_key(|span| span.start_time_unix_nano)
        {
            add_warning(first, message);
        }
        let bytes = found.value.data.encoded_len();
        Ok((lookup.trace_id, found, bytes))
    })
    .await
}

pub(super) fn spans(trace: &mut TracesData) -> impl Iterator<Item = &mut Span> {
    let scopes = trace.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans);
    scopes.flat_map(|scope| &mut scope.spans)
}

pub(super) fn add_warning(span: &mut Span, warning: String) {
    let warning = AnyValue { value: Some(Value::StringValue(warning)) };
    let known = span.attributes.iter_mut().find(|attribute| attribute.key == WARNINGS);
    if let Some(Value::ArrayValue(list)) = known.and_then(|known| known.value.as_mut()?.value.as_mut()) {
        list.values.push(warning);
        return;
    }
    let value = Some(AnyValue { value: Some(Value::ArrayValue(ArrayValue { values: vec![warning] })) });
    span.attributes.push(KeyValue { key: WARNINGS.into(), value, ..KeyValue::default() });
}

fn summary(found: FoundTrace) -> TraceSummary {
    let named = |service: String| if service.is_empty() { NO_SERVICE.to_owned() } else { service };
    let summary = found.summary.unwrap_or_default();
    let (start, duration) = summary.start_and_duration();
    let services = summary.services.into_iter().map(|stats| ServiceSummary {
        name: named(stats.service),
        span_count: stats.spans,
        error_span_count: stats.errors,
    });
    let mut services: Vec<_> = services.collect();
    services.sort_by(|a, b| a.name.cmp(&b.name));
    // Searches do not count orphans, but a trace without its root has at least one.
    let orphan_span_count = u32::from(summary.root.is_none());
    let (root_service_name, root_operation_name) = match summary.root {
        Some(root) => (named(root.service), root.name),
        None => (services.first().map(|first| first.name.clone()).unwrap_or_default(), NO_ROOT.to_owned()),
    };
    TraceSummary {
        trace_id: hex::encode(found.trace_id),
        root_service_name,
        root_operation_name,
        min_start_time_unix_nano: start,
        max_end_time_unix_nano: start + duration,
        span_count: services.iter().map(|service| service.span_count).sum(),
        error_span_count: services.iter().map(|service| service.error_span_count).sum(),
        orphan_span_count,
        services,
    }
}
