//! Asks Tempo for the spans of a trace that Vivace lacks.
//! Owns: which traces may have spans there, and which spans are the same in both. Does not own: masks, excerpts and
//! the limit of spans: they are applied to all fragments alike.

use bytes::Bytes;
use prost::Message;
use reqwest::StatusCode;
use vivace_memory::Part;
use vivace_model::{ByteSize, TraceId};
use vivace_otlp::decoded;
use vivace_otlp::wire::Fields;
use vivace_proto::internal::OutlineColumns;
use vivace_proto::otlp::trace::TracesData;
use vivace_proto::tempopb::{PartialStatus, TraceByIdResponse};
use vivace_spans::Excerpt;
use vivace_trace::shared_ids::{KnownSpans, id_number};

use super::RemoteSource;
use super::call::{Call, Version, decode, refusal};
use super::error::{RemoteError, clipped};
use crate::trace::retain;
use crate::{Answer, Caller};

/// Memory of a span in [`OwnSpans`], and while it is read.
const SPAN_BYTES: usize = 128;
/// The field of a `TraceByIdResponse` that has the trace.
const TRACE_FIELD: u32 = 1;

/// A fragment of a querier, as far as it tells which spans it has: `TracesData`, or `OutlineFragment`.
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
struct OwnSpans {
    spans: KnownSpans,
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
    ) -> Result<Answer<Option<Bytes>>, RemoteError> {
        let (bytes, fragments) = (fragments.iter().map(Bytes::len).sum::<usize>(), fragments.to_vec());
        let mut memory = self.memory.empty(Part::Answers);
        let read = move || {
            let mut own = OwnSpans::default();
            for fragment in fragments {
                own.add(FragmentIds::decode(fragment).map_err(RemoteError::unreadable)?);
                memory.resize(own.spans.starts.len() * SPAN_BYTES).map_err(RemoteError::unreadable)?;
            }
            Ok((own, memory))
        };
        let (own, _memory) = decode(bytes, read).await?;
        // A root that is missing may have begun earlier. Fragments with events have no parents.
        let has_root = own.has_root && !matches!(excerpt, Excerpt::Events { .. });
        let since = if has_root { self.until } else { self.until.after(self.config.trace_slack) };
        if own.spans.starts.values().min().is_some_and(|first| *first >= since.0) {
            return Ok(Answer::default());
        }
        let (until, bytes_max) =
            (self.until.0, ByteSize(self.config.trace_bytes_max.0.saturating_sub(bytes as u64)));
        self.ask(caller, bytes_max, |call| async move {
            let Some(body) = fetch(&call, id).await? else { return Ok(None) };
            decode(body.len(), move || Ok(own.missing(spans(&call, &body)?, id, until))).await
        })
        .await
    }
}

/// The second version of the route returns the beginning of a trace that is too large for Tempo, the first nothing.
fn has_second_version(call: &Call) -> bool {
    call.version >= Version::Tempo(2, 7)
}

async fn fetch(call: &Call, id: TraceId) -> Result<Option<Vec<u8>>, RemoteError> {
    let id = id.to_string();
    let path = ["v2", "traces", &id];
    match call.get("trace", &path[usize::from(!has_second_version(call))..], &[]).await? {
        (StatusCode::OK, body) => Ok(Some(body)),
        (StatusCode::NOT_FOUND, _) if !has_second_version(call) => Ok(None),
        (status, body) => Err(refusal(status, &body)),
    }
}

fn spans(call: &Call, body: &[u8]) -> Result<TracesData, RemoteError> {
    if !has_second_version(call) {
        call.reserve_decoded(decoded::of_traces(body))?;
        return TracesData::decode(body).map_err(RemoteError::unreadable);
    }

    let traces = Fields::new(body).map_while(Result::ok).filter(|field| field.number == TRACE_FIELD);
    call.reserve_decoded(traces.filter_map(|field| field.bytes().ok()).map(decoded::of_traces).sum())?;
    let answer = TraceByIdResponse::decode(body).map_err(RemoteError::unreadable)?;
    if answer.status() == PartialStatus::Partial {
        call.partial(format!("Tempo says: {}", clipped(&answer.message)));
    }
    Ok(TracesData { resource_spans: answer.trace.unwrap_or_default().resource_spans })
}

impl OwnSpans {
    fn add(&mut self, FragmentIds { resources, outline }: FragmentIds) {
        let spans = resources.into_iter().flat_map(|it| it.scopes).flat_map(|it| it.spans);
        let spans =
            spans.map(|span| (id_number(&span.id), id_number(&span.parent_id), span.kind, span.start));
        let OutlineColumns { ids, parent_ids, kinds, starts, .. } = outline.unwrap_or_default();
        let rows = ids.into_iter().zip(parent_ids).zip(kinds.into_iter().zip(starts));
        let rows = rows.map(|((id, parent_id), (kind, start))| (id, parent_id, i32::from(kind), start));
        for (id, parent_id, kind, start) in spans.chain(rows) {
            self.spans.insert(id, kind, start);
            self.has_root |= parent_id == 0;
        }
    }

    /// The other spans of Tempo's trace, if that began before `until`.
    fn missing(&self, mut trace: TracesData, id: TraceId, until: u64) -> Option<Bytes> {
        let mut is_early = false;
        retain(&mut trace, |span| {
            is_early |= span.start_time_unix_nano < until;
            let is_missing = !self.spans.contains(span);
            // What reads fragments relies on the ids that a distributor has checked, and clients on a status.
            span.trace_id = id.as_bytes().to_vec();
            span.span_id = id_number(&span.span_id).to_be_bytes().to_vec();
            if id_number(&span.parent_span_id) == 0 {
                span.parent_span_id.clear();
            }
            span.status.get_or_insert_default();
            is_missing
        });
        (is_early && !trace.resource_spans.is_empty()).then(|| trace.encode_to_vec().into())
    }
}
