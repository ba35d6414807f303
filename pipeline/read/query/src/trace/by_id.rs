//! Looks up the spans of one trace: decodes its fragments, and assembles them.
//! Owns: the limit of a trace's spans, and the memory of decoding.
//! Does not own: finding the fragments (`gather`), the format of the answer.

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message;
use vivace_api::messages::MASKED_TRACE;
use vivace_model::scan::{TimeRange, ran_during};
use vivace_model::{SpanId, TraceId, UnixNanos, WorkBudget};
use vivace_otlp::decoded;
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{Combined, Excerpt, TraceCombiner};

use super::filter::{Hierarchy, TraceFilter, columns_bytes};
use super::gather::EncodedTrace;
use super::mask::{filter_of, mask};
use super::{Trace, TraceRequest, map_values};
use crate::memory_budget::MemoryBudget;
use crate::query_result::Reply;
use crate::retain_spans::retain;
use crate::{Caller, Engine, ParsedQuery, QueryError, QueryResult, compute, compute_over};

impl Engine {
    /// All spans of a trace; none if there is no such trace.
    pub fn trace<'a>(&'a self, caller: &'a Caller, request: &'a TraceRequest) -> Reply<'a, Trace> {
        self.assembled(caller, request, Excerpt::Full)
    }

    /// All spans of two traces, as one query. Both are fetched before either is decoded, because a querier in this
    /// process needs memory that the first would take.
    pub fn trace_pair<'a>(
        &'a self,
        caller: &'a Caller,
        requests: &'a [TraceRequest; 2],
    ) -> BoxFuture<'a, Result<[QueryResult<Trace>; 2], QueryError>> {
        let [first, second] = requests;

        self.as_one_query(caller, &first.trace_id.to_string(), move |caller| async move {
            let first_fragments = self.gather(&caller, first, Excerpt::Full).await?;
            let second_fragments = self.gather(&caller, second, Excerpt::Full).await?;

            let first = self.decode(&caller, first, Excerpt::Full, first_fragments).await?;
            let second = self.decode(&caller, second, Excerpt::Full, second_fragments).await?;

            let mut pair = [first, second];
            for found in &mut pair {
                if let Some(time) = time_of(&found.value.data) {
                    self.note_lost_fragments(&caller, &time, found);
                }
            }
            Ok(pair)
        })
    }

    /// The spans of a trace that have this id.
    pub fn span<'a>(&'a self, caller: &'a Caller, request: &'a TraceRequest, id: SpanId) -> Reply<'a, Trace> {
        self.assembled(caller, request, Excerpt::Span(id))
    }

    /// The spans of a trace that match a single filter, with some of their relatives.
    pub fn filtered_trace<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        filter: ParsedQuery,
        hierarchy: Hierarchy,
    ) -> Reply<'a, Trace> {
        self.as_one_query(caller, &request.trace_id.to_string(), move |caller| async move {
            let budget = WorkBudget::new(self.config.query_timeout);
            let _cancel_guard = budget.cancel_on_drop();

            let filter_budget = budget.clone();
            let filter = compute(move || TraceFilter::new(filter.ast(), hierarchy, &filter_budget)).await?;

            let found = self.trace(&caller, request).await?;

            let memory = self.dispatcher.budget.clone();
            let id = request.trace_id;
            compute(move || {
                let _meter = budget.meter();
                let warning = |spans| format!("{spans} spans that the filter does not match are left out");
                apply_filter(found, &filter, &id, &memory, warning)
            })
            .await
        })
    }

    fn assembled<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        excerpt: Excerpt,
    ) -> Reply<'a, Trace> {
        self.as_one_query(caller, &request.trace_id.to_string(), move |caller| async move {
            let found = self.gather(&caller, request, excerpt).await?;
            let mut found = self.decode(&caller, request, excerpt, found).await?;

            if excerpt == Excerpt::Full
                && let Some(time) = time_of(&found.value.data)
            {
                self.note_lost_fragments(&caller, &time, &mut found);
                self.downgrade_remote_gap(time.start, &mut found.warnings);
            }
            Ok(found)
        })
    }

    /// Turns the fragments into the trace that the caller may see.
    pub(super) async fn decode(
        &self,
        caller: &Caller,
        request: &TraceRequest,
        excerpt: Excerpt,
        mut found: QueryResult<EncodedTrace>,
    ) -> Result<QueryResult<Trace>, QueryError> {
        let parts = std::mem::take(&mut found.value.data);
        let encoded_bytes: usize = parts.iter().map(Bytes::len).sum();
        let decoded_sizes = decoded_bytes(&parts).await?;
        self.dispatcher.budget.reserve_memory(&mut found.memory, decoding_growth(&parts, &decoded_sizes))?;

        let lookup = request.clone();
        let spans_max = self.config.trace_spans_max;
        let work = move || assemble(parts, &lookup, excerpt, spans_max);
        let Combined { traces_data, spans, truncated, .. } = compute_over(encoded_bytes, work).await?;

        if truncated {
            found.warnings.truncated.get_or_insert_with(|| too_many_spans(spans_max));
        }

        // The encoded parts are freed by now.
        found.memory.shrink_to(decoded_sizes.iter().sum());
        let mut found = found.map(|trace| Trace { spans, ..trace.with_data(traces_data) });

        let Some(visible) = caller.mask.clone() else { return Ok(found) };
        let budget = WorkBudget::new(self.config.query_timeout);
        let _cancel_guard = budget.cancel_on_drop();
        let memory = self.dispatcher.budget.clone();
        let TraceRequest { trace_id: id, as_stored, .. } = *request;

        compute(move || {
            if as_stored {
                // An import would store the stripped form of hidden spans beside the originals.
                let filter = filter_of(&visible, &budget)?;
                return apply_filter(found, &filter, &id, &memory, |_| MASKED_TRACE.to_owned());
            }
            rewrite(&mut found, &memory, |trace| Ok((mask(trace, &id, &visible, &budget)?, ())))?;
            Ok(found)
        })
        .await
    }
}

/// From the first start to the last end of the spans that say when they ran.
fn time_of(trace: &TracesData) -> Option<TimeRange> {
    let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
    let spans = scopes.flat_map(|scope| &scope.spans).filter(|span| span.start_time_unix_nano > 0);
    let times = spans.map(|span| UnixNanos(span.start_time_unix_nano)..UnixNanos(span.end_time_unix_nano));
    times.reduce(|all, time| all.start.min(time.start)..all.end.max(time.end))
}

pub(super) fn too_many_spans(spans_max: usize) -> String {
    format!("trace has more spans than the limit of {spans_max}; some of them are missing")
}

/// The memory that each part of a querier's answer takes once it is decoded.
pub(super) async fn decoded_bytes(parts: &[Bytes]) -> Result<Vec<usize>, QueryError> {
    let parts = parts.to_vec();
    let bytes = parts.iter().map(Bytes::len).sum();
    compute_over(bytes, move || Ok(parts.iter().map(|part| decoded::of_traces(part)).collect())).await
}

/// The most memory that decoding takes beyond the encoded parts, each of which is freed once it is decoded.
fn decoding_growth(parts: &[Bytes], decoded_sizes: &[usize]) -> usize {
    let mut allocated = 0_usize;
    let mut freed = 0;
    let mut growth = 0;

    for (part, decoded_size) in parts.iter().zip(decoded_sizes) {
        allocated += decoded_size;
        growth = growth.max(allocated.saturating_sub(freed));
        freed += part.len();
    }
    growth
}

/// Removes the spans that the filter does not return, and adds the warning for their number.
fn apply_filter(
    mut found: QueryResult<Trace>,
    filter: &TraceFilter,
    id: &TraceId,
    memory: &MemoryBudget,
    warning: fn(usize) -> String,
) -> Result<QueryResult<Trace>, QueryError> {
    let spans_before = found.value.spans;
    found.value.spans = rewrite(&mut found, memory, |trace| filter.apply(trace, id))?;

    let left_out = spans_before.saturating_sub(found.value.spans);
    if left_out > 0 {
        found.warnings.truncated = Some(match found.warnings.truncated.take() {
            Some(earlier) => format!("{earlier}; {}", warning(left_out)),
            None => warning(left_out),
        });
    }
    Ok(found)
}

/// Replaces the spans by what a filter or mask makes of them, and reserves its columns meanwhile.
fn rewrite<T>(
    found: &mut QueryResult<Trace>,
    memory: &MemoryBudget,
    filter: impl FnOnce(TracesData) -> Result<(TracesData, T), QueryError>,
) -> Result<T, QueryError> {
    let trace_bytes = found.memory.bytes();
    memory.reserve_memory(&mut found.memory, columns_bytes(found.value.data.encoded_len(), trace_bytes))?;

    let (trace, outcome) = filter(std::mem::take(&mut found.value.data))?;
    found.value.data = trace;
    found.memory.shrink_to(trace_bytes);
    Ok(outcome)
}

/// Decodes a part of a querier's answer.
pub(super) fn decode_part<M: Message + Default>(part: Bytes) -> Result<M, QueryError> {
    M::decode(part).map_err(|error| unreadable(&error))
}

pub(super) fn unreadable(reason: &dyn std::fmt::Display) -> QueryError {
    let message = format!("querier sent a fragment that cannot be read: {reason}");
    QueryError::Job(tonic::Status::data_loss(message))
}

/// Decodes and assembles the fragments, with the spans in the time range and in the excerpt.
fn assemble(
    parts: Vec<Bytes>,
    request: &TraceRequest,
    excerpt: Excerpt,
    spans_max: usize,
) -> Result<Combined, QueryError> {
    let mut combiner = TraceCombiner::new(spans_max);

    for part in parts {
        let mut fragment = decode_part(part)?;

        // Blocks and recent data also have spans outside the time range.
        if let Some(range) = &request.cropped() {
            retain(&mut fragment, |span| {
                ran_during(range, UnixNanos(span.start_time_unix_nano), UnixNanos(span.end_time_unix_nano))
            });
        }
        if let Excerpt::Span(id) = excerpt {
            retain(&mut fragment, |span| span.span_id == id.as_bytes());
        }

        combiner.push(fragment);
    }

    let mut combined = combiner.finish();
    if request.as_stored {
        return Ok(combined);
    }

    // Spans that were asked for by their id keep it.
    if excerpt == Excerpt::Full {
        vivace_trace::shared_ids::separate(&mut combined.traces_data);
    }
    map_values::complete(&mut combined.traces_data);

    Ok(combined)
}
