//! Reads the spans of a record without copying them.
//! Owns: which spans can be counted, and finding their attributes. Does not own: the fields of OTLP (vivace-otlp), what
//! spans are counted as. A span with an invalid id, or with text that is not UTF-8, is left out, as blocks leave it
//! out. Of a resource, scope or value that comes in parts, the last part counts.

use std::borrow::Cow;
use std::str::from_utf8;

use vivace_model::{SpanId, TraceId};
use vivace_otlp::value::{AnyValue, KeyValue, Nested};
use vivace_otlp::view::{self, Group, Resource, Span, skip};
use vivace_otlp::wire::{Parts, WireError};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// A resource.
#[derive(Debug)]
pub(crate) struct ResourceView<'a> {
    attributes: Vec<KeyValue<'a>>,
    /// `service.name`, or nothing.
    pub(crate) service_name: &'a str,
    /// `service.namespace`, or nothing.
    pub(crate) service_namespace: &'a str,
    /// `service.instance.id`, or nothing.
    pub(crate) service_instance: &'a str,
    /// Hash of the resource's bytes.
    pub(crate) hash: u64,
}

/// A span as its record has it.
#[derive(Clone, Debug)]
pub(crate) struct SpanView<'a> {
    pub(crate) resource: &'a ResourceView<'a>,
    pub(crate) trace_id: TraceId,
    pub(crate) span_id: &'a [u8],
    /// Empty for a root.
    pub(crate) parent_span_id: &'a [u8],
    pub(crate) name: &'a str,
    /// The span's kind, as OTLP numbers it.
    pub(crate) kind: i32,
    /// The span's status, as OTLP numbers it.
    pub(crate) status_code: i32,
    pub(crate) status_message: &'a str,
    pub(crate) trace_state: &'a str,
    /// Nanoseconds since 1970.
    pub(crate) start: u64,
    /// Nanoseconds since 1970.
    pub(crate) end: u64,
    /// The encoded span.
    pub(crate) message: &'a [u8],
    /// Hash of the encoded resource and scope: equal spans under equal ones are duplicates. It knows no tenant and has
    /// no secret, so both must be mixed in.
    pub(crate) context: u64,
    /// The encoded resource and scope.
    pub(crate) origins: [Group<'a>; 2],
    attributes: &'a [KeyValue<'a>],
}

/// The value of an attribute.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum AttributeValue<'a> {
    Text(&'a str),
    Bool(bool),
    Int(i64),
    Double(f64),
    /// A list, a map or bytes.
    Nested(Nested<'a>),
}

/// What could not be read of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unreadable {
    /// Spans.
    pub(crate) spans: u64,
    /// Messages around spans, whose spans could not even be counted.
    pub(crate) groups: u64,
}

/// OTLP's numbers of span kinds.
pub(crate) mod kind {
    pub(crate) const SERVER: i32 = 2;
    pub(crate) const CLIENT: i32 = 3;
    pub(crate) const PRODUCER: i32 = 4;
    pub(crate) const CONSUMER: i32 = 5;
}

/// OTLP's number of the status code of errors.
pub(crate) const STATUS_ERROR: i32 = 2;

impl<'a> SpanView<'a> {
    /// How long the span took; zero if it ends before it starts.
    pub(crate) const fn duration_nanos(&self) -> u64 {
        self.end.saturating_sub(self.start)
    }

    /// The kind as OTLP names it.
    pub(crate) fn kind_name(&self) -> &'static str {
        view::kind_name(self.kind)
    }

    /// The status code as OTLP names it.
    pub(crate) fn status_name(&self) -> &'static str {
        view::status_name(self.status_code)
    }

    /// An attribute of the span, not of its resource.
    pub(crate) fn attribute(&self, key: &str) -> Option<AttributeValue<'a>> {
        find(self.attributes, key)
    }

    /// The spans that this one links to. Links without valid ids name none, and are left out.
    pub(crate) fn links(&self) -> impl Iterator<Item = (TraceId, SpanId)> {
        let links = view::links(self.message).flatten();
        links.filter_map(|link| TraceId::new(link.trace_id).ok().zip(SpanId::new(link.span_id).ok()))
    }

    /// An attribute of the resource or else of the span, as labels take them.
    pub(crate) fn dimension(&self, key: &str) -> Option<AttributeValue<'a>> {
        self.resource.attribute(key).or_else(|| self.attribute(key))
    }
}

impl<'a> ResourceView<'a> {
    /// An attribute.
    pub(crate) fn attribute(&self, key: &str) -> Option<AttributeValue<'a>> {
        find(&self.attributes, key)
    }

    /// All attributes in their order.
    pub(crate) fn attributes(&self) -> impl Iterator<Item = (&'a str, AttributeValue<'a>)> {
        let attributes = self.attributes.iter();
        attributes.filter_map(|attribute| from_utf8(attribute.key).ok().zip(AttributeValue::of(*attribute)))
    }

    fn read(message: &'a [u8]) -> Result<Self, WireError> {
        let mut attributes = Vec::new();
        Resource::read(message, push_to(&mut attributes))?;
        let named = |key| match find(&attributes, key) {
            Some(AttributeValue::Text(text)) => text,
            _ => "",
        };
        let service_name = named("service.name");
        let service_namespace = named("service.namespace");
        let service_instance = named("service.instance.id");
        Ok(Self { service_name, service_namespace, service_instance, hash: xxh3_64(message), attributes })
    }
}

impl<'a> AttributeValue<'a> {
    /// None if the value is empty or invalid.
    fn of(attribute: KeyValue<'a>) -> Option<Self> {
        match attribute.value().ok()? {
            AnyValue::String(bytes) => from_utf8(bytes).ok().map(Self::Text),
            AnyValue::Bool(value) => Some(Self::Bool(value)),
            AnyValue::Int(value) => Some(Self::Int(value)),
            AnyValue::Double(value) => Some(Self::Double(value)),
            other => Nested::new(other).ok()?.map(Self::Nested),
        }
    }

    /// The value if it is a string.
    pub(crate) const fn as_text(self) -> Option<&'a str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Bool(_) | Self::Int(_) | Self::Double(_) | Self::Nested(_) => None,
        }
    }

    /// The value as labels have it.
    pub(crate) fn to_label(self) -> Cow<'a, str> {
        match self {
            Self::Text(text) => Cow::Borrowed(text),
            Self::Bool(value) => Cow::Borrowed(if value { "true" } else { "false" }),
            Self::Int(value) => Cow::Owned(value.to_string()),
            Self::Double(value) => Cow::Owned(value.to_string()),
            Self::Nested(nested) => Cow::Owned(nested.text()),
        }
    }
}

/// Calls `visit` for each readable span, in order. Returns what is not readable.
pub(crate) fn read_record(record: &[u8], visit: &mut dyn FnMut(&SpanView<'_>)) -> Unreadable {
    let mut unreadable = Unreadable::default();
    let mut attributes = Vec::new();
    for group in view::resource_spans(record) {
        if group.and_then(|group| read_resource(group, &mut attributes, &mut unreadable, visit)).is_err() {
            unreadable.groups += 1;
        }
    }
    unreadable
}

/// Reads the spans of a resource.
fn read_resource<'a>(
    group: &'a [u8],
    attributes: &mut Vec<KeyValue<'a>>,
    unreadable: &mut Unreadable,
    visit: &mut dyn FnMut(&SpanView<'_>),
) -> Result<(), WireError> {
    let group = Group::read(group, Parts::Last)?;
    let resource = ResourceView::read(group.origin)?;
    for scope in group.members() {
        let scope = Group::read(scope, Parts::Last)?;
        let context = hash([group.header(), scope.header()].as_flattened());
        for message in scope.members() {
            match read_span(message, &resource, [group, scope], context, attributes) {
                Some(span) => visit(&span),
                None => unreadable.spans += 1,
            }
        }
    }
    Ok(())
}

/// Reads a span; none if it is invalid. `attributes` is the buffer for its attributes.
fn read_span<'a: 'b, 'b>(
    message: &'a [u8],
    resource: &'b ResourceView<'b>,
    origins: [Group<'b>; 2],
    context: u64,
    attributes: &'b mut Vec<KeyValue<'a>>,
) -> Option<SpanView<'b>> {
    attributes.clear();
    let span = Span::read(message, push_to(attributes), skip, skip).ok()?;
    SpanId::new(span.span_id).ok()?;
    Some(SpanView {
        resource,
        trace_id: TraceId::new(span.trace_id).ok()?,
        span_id: span.span_id,
        parent_span_id: span.parent_span_id,
        name: from_utf8(span.name).ok()?,
        kind: span.kind,
        status_code: span.status_code,
        status_message: from_utf8(span.status_message).ok()?,
        trace_state: from_utf8(span.trace_state).ok()?,
        start: span.start,
        end: span.end,
        message,
        context,
        origins,
        attributes,
    })
}

/// Collects attributes without reading their values.
fn push_to<'a>(attributes: &mut Vec<KeyValue<'a>>) -> impl FnMut(&'a [u8]) -> Result<(), WireError> {
    |message| KeyValue::read(message, Parts::Last).map(|attribute| attributes.push(attribute))
}

fn find<'a>(attributes: &[KeyValue<'a>], key: &str) -> Option<AttributeValue<'a>> {
    AttributeValue::of(*attributes.iter().find(|attribute| attribute.key == key.as_bytes())?)
}

fn hash(parts: &[&[u8]]) -> u64 {
    let mut hasher = Xxh3::new();
    for part in parts {
        hasher.update(&part.len().to_le_bytes());
        hasher.update(part);
    }
    hasher.digest()
}

#[cfg(test)]
mod tests;
