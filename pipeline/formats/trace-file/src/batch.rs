//! The spans of a file, and OTLP requests that are made of them.

use std::borrow::Cow;

use prost::bytes::Bytes;
use vivace_model::TraceId;
use vivace_model::conventions::SpanFields;
use vivace_otlp::value::key_value;
use vivace_otlp::view::{self, Event, Group, RequestWriter, Span, skip};
use vivace_otlp::wire::{Parts, WireError};

/// A valid span with its resource and scope.
#[derive(Debug)]
pub struct FileSpan<'a> {
    /// The id of its trace.
    pub trace_id: TraceId,
    /// Its ids, name, times and status.
    pub fields: Span<'a>,
    pub(crate) resource: Group<'a>,
    scope: Group<'a>,
    encoded: &'a [u8],
}

impl SpanFields for FileSpan<'_> {
    fn attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        let mut first = None;
        let read_attribute = |attribute| {
            first = first.take().or_else(|| text_under(key, attribute));
            Ok(())
        };
        Span::read::<WireError>(self.encoded, read_attribute, skip, skip).ok()?;
        first
    }

    fn event_attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        let mut last = None;
        let mut read_attribute = |attribute| {
            last = text_under(key, attribute).or_else(|| last.take());
            Ok(())
        };
        let read_event = |event| Event::read::<WireError>(event, &mut read_attribute).map(drop);
        Span::read::<WireError>(self.encoded, skip, read_event, skip).ok()?;
        last
    }

    fn status_message(&self) -> &str {
        std::str::from_utf8(self.fields.status_message).unwrap_or_default()
    }
}

/// The value of a `KeyValue`, if it has this key.
fn text_under<'a>(key: &str, attribute: &'a [u8]) -> Option<Cow<'a, str>> {
    let (_, value) = key_value(attribute).ok().filter(|(name, _)| *name == key.as_bytes())?;
    value.text().ok()?
}

/// The spans of a request that was validated, so that reading it cannot fail.
pub fn spans_of(request: &[u8]) -> impl Iterator<Item = FileSpan<'_>> {
    let group = |message| Group::read(message, Parts::Last);
    view::resource_spans(request).flatten().flat_map(group).flat_map(move |resource| {
        resource.members().flat_map(group).flat_map(move |scope| {
            scope.members().filter_map(move |encoded| {
                let fields = Span::read::<WireError>(encoded, skip, skip, skip).ok()?;
                Some(FileSpan {
                    trace_id: TraceId::new(fields.trace_id).ok()?,
                    fields,
                    resource,
                    scope,
                    encoded,
                })
            })
        })
    })
}

/// An OTLP request that is being written. Consecutive spans share an equal resource and scope.
#[derive(Debug, Default)]
pub struct Batch {
    writer: RequestWriter,
    /// The resource and scope of the last span, with their schema URLs.
    origin: Vec<Vec<u8>>,
    spans: usize,
}

impl Batch {
    /// Adds a span.
    pub fn add(&mut self, span: &FileSpan<'_>) {
        let origin = [span.resource.header(), span.scope.header()];
        if self.origin != origin.as_flattened() {
            self.origin = origin.as_flattened().iter().map(|part| part.to_vec()).collect();
            self.writer.begin(span.resource, span.scope);
        }
        self.writer.add(span.encoded);
        self.spans += 1;
    }

    /// Number of spans so far.
    pub const fn spans(&self) -> usize {
        self.spans
    }

    /// Bytes so far.
    pub const fn bytes(&self) -> usize {
        self.writer.bytes()
    }

    /// The request in protobuf.
    pub fn finish(self) -> Bytes {
        self.writer.finish().into()
    }

    /// Divides a valid request into two; none if it has only one span.
    pub fn halves(request: &[u8]) -> Option<[Self; 2]> {
        let (half, mut halves) = (spans_of(request).count() / 2, <[Self; 2]>::default());
        for (index, span) in spans_of(request).enumerate() {
            halves[usize::from(index >= half)].add(&span);
        }
        (half > 0).then_some(halves)
    }
}
