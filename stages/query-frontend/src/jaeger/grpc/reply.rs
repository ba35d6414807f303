//! Encodes answers as messages that clients accept with their default limit of 4 MiB.

use bytes::Bytes;
use prost::Message;
use vivace_endpoint::response::encoded_body::check_size;
use vivace_memory::{Part, Permit};
use vivace_proto::otlp::trace::Span;
use vivace_proto::parts::{PART_BYTES_MAX, chunks, split};
use vivace_query::{QueryError, compute_over};

use crate::jaeger::context::Context;
use crate::jaeger::messages::{FindTraceSummariesResponse, TraceSummary};
use crate::jaeger::traces::{Traces, add_warning, spans};

/// Of a list, or of a span, which leaves room for its resource.
const ITEM_BYTES_MAX: usize = (4 << 20) - (256 << 10);
/// Bytes allowed for tag and length of an item of a list.
const FRAME_BYTES: usize = 8;

/// The messages of an answer, and their memory.
pub(super) struct Reply {
    pub(super) messages: Vec<Bytes>,
    pub(super) memory: Permit,
}

impl Reply {
    /// One message with as many items as fit.
    pub(super) async fn of_list<T: Message + 'static, M: Message + 'static>(
        context: &Context,
        mut items: Vec<T>,
        message: fn(Vec<T>) -> M,
    ) -> Result<Self, QueryError> {
        let mut room = ITEM_BYTES_MAX;
        if !keep_what_fits(&mut items, &mut room) {
            context.warn(Some("the list is cut to one message of gRPC; ask over HTTP for all of it".into()));
        }
        Self::encode(context, ITEM_BYTES_MAX - room, move || vec![message(items).encode_to_vec().into()])
            .await
    }

    pub(super) async fn of_summaries(context: &Context, all: Vec<TraceSummary>) -> Result<Self, QueryError> {
        let bytes = all.iter().map(framed).sum();
        check_size(bytes, context.api.config.answer_bytes_max)?;
        let message = |summaries| Bytes::from(FindTraceSummariesResponse { summaries }.encode_to_vec());
        Self::encode(context, bytes, move || {
            chunks(all, PART_BYTES_MAX, framed).into_iter().map(message).collect()
        })
        .await
    }

    /// Each message has spans of one trace.
    pub(super) async fn of_traces(context: &Context, traces: Traces) -> Result<Self, QueryError> {
        let Traces { found, bytes, permit, .. } = traces;
        let encode = move || {
            let (_permit, mut messages) = (permit, Vec::new());
            for (_, mut trace) in found {
                spans(&mut trace).filter(|span| span.encoded_len() > ITEM_BYTES_MAX).for_each(shorten);
                messages.extend(split(trace, PART_BYTES_MAX));
            }
            messages
        };
        Self::encode(context, bytes, encode).await
    }

    /// `encode` returns about `bytes`.
    async fn encode(
        context: &Context,
        bytes: usize,
        encode: impl FnOnce() -> Vec<Bytes> + Send + 'static,
    ) -> Result<Self, QueryError> {
        let mut memory = context.api.memory.reserve(Part::Answers, bytes)?;
        let messages = compute_over(bytes, move || Ok(encode())).await?;
        memory.resize(messages.iter().map(Bytes::len).sum())?;
        Ok(Self { messages, memory })
    }
}

/// A client would refuse the whole trace because of this span.
fn shorten(span: &mut Span) {
    let bytes = span.encoded_len();
    let mut lists = (
        std::mem::take(&mut span.attributes),
        std::mem::take(&mut span.events),
        std::mem::take(&mut span.links),
    );
    let mut room = ITEM_BYTES_MAX.saturating_sub(span.encoded_len());
    keep_what_fits(&mut lists.0, &mut room);
    keep_what_fits(&mut lists.1, &mut room);
    keep_what_fits(&mut lists.2, &mut room);
    (span.attributes, span.events, span.links) = lists;
    add_warning(
        span,
        format!(
            "the span has {bytes} bytes, and lacks what does not fit into a message of gRPC; ask over HTTP for all of it"
        ),
    );
}

/// Keeps the items for which there is still room; returns whether these are all.
fn keep_what_fits<T: Message>(items: &mut Vec<T>, room: &mut usize) -> bool {
    let all = items.len();
    items.retain(|item| room.checked_sub(framed(item)).map(|left| *room = left).is_some());
    items.len() == all
}

fn framed(item: &impl Message) -> usize {
    item.encoded_len() + FRAME_BYTES
}
