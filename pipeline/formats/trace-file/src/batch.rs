//! The spans of a file, and OTLP requests that are made of them.

use prost::bytes::Bytes;
use vivace_model::TraceId;
use vivace_otlp::view::{self, Group, RequestWriter, Span, skip};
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

/// The spans of a request that was validated, so that reading it cannot fail.
pub(crate) fn spans_of(request: &[u8]) -> impl Iterator<Item = FileSpan<'_>> {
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
