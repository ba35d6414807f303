//! Asks Tempo for the spans of a trace that Vivace lacks.
//! Owns: which traces may have spans there, and which spans are the same in both. Does not own: masks, excerpts and
//! the limit of spans: they are applied to all fragments alike.

use bytes::Bytes;
use prost::Message;
use reqwest::StatusCode;
use vivace_memory::{Part, Permit};
use vivace_model::{ByteSize, TraceId};
use vivace_otlp::decoded;
use vivace_otlp::wire::Fields;
use vivace_proto::internal::OutlineColumns;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_proto::tempopb::{PartialStatus, TraceByIdResponse};
use vivace_spans::Excerpt;
use vivace_trace::shared_ids::{KnownSpans, id_number};

use super::RemoteSource;
use super::call::{Call, RequestKind, decode, refusal};
use crate::remote_error::{RemoteError, clipped};
use crate::retain_spans::retain;
use crate::{Caller, QueryResult};

/// Memory of a span in [`LocalSpans`], and while it is read.
const SPAN_BYTES: usize = 128;
/// The field of a `TraceByIdResponse` that has the trace.
const TRACE_FIELD: u32 = 1;

/// A fragment of a querier, as far as it says which spans it has: `TracesData`, or `OutlineFragment`.
#[derive(Message)]
struct FragmentIds {
    #[prost(message, repeated, tag = "1")]
    resources: Vec<ResourceIds>,
    #[prost(message, optional, tag = "1000")]
    outline: Option<OutlineColumns>,
}

#[derive(Message)]
struct ResourceIds {
    #[prost(message, repeated, tag = "2")]
    scopes: Vec<ScopeIds>,
}

#[derive(Message)]
struct ScopeIds {
    #[prost(message, repeated, tag = "2")]
    spans: Vec<SpanIds>,
}

#[derive(Message)]
struct SpanIds {
    #[prost(bytes = "bytes", tag = "2")]
    id: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    parent_id: Bytes,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start: u64,
}

/// The spans that Vivace has.
#[derive(Default)]
struct LocalSpans {
    known: KnownSpans,
    has_root: bool,
}

impl RemoteSource {
    /// A fragment with the spans that Tempo has beside those in Vivace's `fragments`. None if these show that the trace
    /// began after the switch: then Tempo is not asked.
    pub(crate) async fn trace(
        &self,
        caller: &Caller,
        id: TraceId,
        excerpt: Excerpt,
        fragments: &[Bytes],
    ) -> Result<QueryResult<Option<Bytes>>, RemoteError> {
        let local_bytes: usize = fragments.iter().map(Bytes::len).sum();
        let fragments = fragments.to_vec();
        let mut memory = self.memory.empty(Part::Answers);

        let read_local = move || {
            let local = LocalSpans::read(fragments, &mut memory)?;
            Ok((local, memory))
        };
        let (local, _memory) = decode(local_bytes, read_local).await?;

        if self.began_after_switch(&local, excerpt) {
            return Ok(QueryResult::default());
        }

        let until = self.until.0;
        let bytes_left = ByteSize(self.config.trace_bytes_max.0.saturating_sub(local_bytes as u64));

        self.ask(caller, bytes_left, |call| async move {
            let Some(body) = fetch_trace(&call, id).await? else { return Ok(None) };

            decode(body.len(), move || {
                let remote_trace = decode_trace(&call, &body)?;
                Ok(local.missing_spans(remote_trace, id, until))
            })
            .await
        })
        .await
    }

    fn began_after_switch(&self, local: &LocalSpans, excerpt: Excerpt) -> bool {
        let Some(&first_start) = local.known.starts.values().min() else { return false };

        // Fragments with events have no parents, so all their spans look like roots.
        let has_root = local.has_root && !matches!(excerpt, Excerpt::Events { .. });

        // A root that is missing may have begun earlier.
        let certain_from = if has_root { self.until } else { self.until.after(self.config.trace_slack) };
        first_start >= certain_from.0
    }
}

/// The body of Tempo's response; none if its status says that there is no such trace.
async fn fetch_trace(call: &Call, id: TraceId) -> Result<Option<Vec<u8>>, RemoteError> {
    let id = id.to_string();
    let has_v2 = call.version.has_traces_v2();
    let path: &[&str] = if has_v2 { &["v2", "traces", &id] } else { &["traces", &id] };

    let (status, body) = call.get(RequestKind::Trace, path, &[]).await?;
    match status {
        StatusCode::OK => Ok(Some(body)),
        StatusCode::NOT_FOUND if !has_v2 => Ok(None),
        _ => Err(refusal(status, &body)),
    }
}

/// Reserves the memory of the messages before it decodes them.
fn decode_trace(call: &Call, body: &[u8]) -> Result<TracesData, RemoteError> {
    if !call.version.has_traces_v2() {
        call.reserve_decoded(decoded::of_traces(body))?;
        return TracesData::decode(body).map_err(RemoteError::unreadable);
    }

    let trace_fields = Fields::new(body).map_while(Result::ok).filter(|field| field.number == TRACE_FIELD);
    let encoded_traces = trace_fields.filter_map(|field| field.bytes().ok());
    call.reserve_decoded(encoded_traces.map(decoded::of_traces).sum())?;

    let response = TraceByIdResponse::decode(body).map_err(RemoteError::unreadable)?;
    if response.status() == PartialStatus::Partial {
        call.mark_partial(format!("Tempo says: {}", clipped(&response.message)));
    }

    Ok(TracesData { resource_spans: response.trace.unwrap_or_default().resource_spans })
}

impl LocalSpans {
    fn read(fragments: Vec<Bytes>, memory: &mut Permit) -> Result<Self, RemoteError> {
        let mut local = Self::default();
        for fragment in fragments {
            local.add_fragment(FragmentIds::decode(fragment).map_err(RemoteError::unreadable)?);
            memory.resize(local.known.starts.len() * SPAN_BYTES).map_err(RemoteError::unreadable)?;
        }
        Ok(local)
    }

    fn add_fragment(&mut self, fragment: FragmentIds) {
        let scopes = fragment.resources.into_iter().flat_map(|resource| resource.scopes);
        for span in scopes.flat_map(|scope| scope.spans) {
            self.add_span(id_number(&span.id), id_number(&span.parent_id), span.kind, span.start);
        }

        let OutlineColumns { ids, parent_ids, kinds, starts, .. } = fragment.outline.unwrap_or_default();
        let rows = ids.into_iter().zip(parent_ids).zip(kinds).zip(starts);
        for (((id, parent_id), kind), start) in rows {
            self.add_span(id, parent_id, i32::from(kind), start);
        }
    }

    fn add_span(&mut self, id: u64, parent_id: u64, kind: i32, start: u64) {
        self.known.insert(id, kind, start);
        self.has_root |= parent_id == 0;
    }

    /// A fragment with the other spans of Tempo's trace, if that began before `until`.
    fn missing_spans(&self, mut trace: TracesData, id: TraceId, until: u64) -> Option<Bytes> {
        let mut began_before_switch = false;

        retain(&mut trace, |span| {
            began_before_switch |= span.start_time_unix_nano < until;
            let is_missing = !self.known.contains(span);
            normalize(span, id);
            is_missing
        });

        if !began_before_switch || trace.resource_spans.is_empty() {
            return None;
        }
        Some(trace.encode_to_vec().into())
    }
}

/// Code that reads fragments relies on ids as a distributor has checked them, and clients rely on a status.
fn normalize(span: &mut Span, trace_id: TraceId) {
    span.trace_id = trace_id.as_bytes().to_vec();
    span.span_id = id_number(&span.span_id).to_be_bytes().to_vec();
    if id_number(&span.parent_span_id) == 0 {
        span.parent_span_id.clear();
    }

    span.status.get_or_insert_default();
}
