//! Reads the spans of a record without copying them.
//! Owns: which fields and attributes a span has. Does not own: the wire format (vivace-otlp), what spans are counted
//! as. A span with an invalid id, or with text that is not UTF-8, is left out, as blocks leave it out.

use std::borrow::Cow;

use vivace_model::{SpanId, TraceId};
use vivace_otlp::value::{AnyValue, Nested};
use vivace_otlp::wire::{Field, Fields, WireError};
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// A resource.
#[derive(Debug)]
pub(crate) struct ResourceView<'a> {
    attributes: Vec<Attribute<'a>>,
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
    /// As OTLP numbers them.
    pub(crate) kind: i32,
    /// As OTLP numbers them.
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
    /// The encoded resource and the encoded scope, each with its schema URL.
    pub(crate) origins: [[&'a [u8]; 2]; 2],
    attributes: &'a [Attribute<'a>],
}

/// An attribute: its key, and its value as an encoded message.
#[derive(Clone, Copy, Debug)]
struct Attribute<'a> {
    key: &'a [u8],
    value: &'a [u8],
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
    pub(crate) const fn kind_name(&self) -> &'static str {
        match self.kind {
            1 => "SPAN_KIND_INTERNAL",
            kind::SERVER => "SPAN_KIND_SERVER",
            kind::CLIENT => "SPAN_KIND_CLIENT",
            kind::PRODUCER => "SPAN_KIND_PRODUCER",
            kind::CONSUMER => "SPAN_KIND_CONSUMER",
            _ => "SPAN_KIND_UNSPECIFIED",
        }
    }

    /// The status code as OTLP names it.
    pub(crate) const fn status_name(&self) -> &'static str {
        match self.status_code {
            1 => "STATUS_CODE_OK",
            STATUS_ERROR => "STATUS_CODE_ERROR",
            _ => "STATUS_CODE_UNSET",
        }
    }

    /// An attribute of the span, not of its resource.
    pub(crate) fn attribute(&self, key: &str) -> Option<AttributeValue<'a>> {
        find(self.attributes, key)
    }

    /// The spans that this one links to. Links without valid ids name none, and are left out.
    pub(crate) fn links(&self) -> impl Iterator<Item = (TraceId, SpanId)> {
        // The span was read, so its fields are sound.
        let fields = Fields::new(self.message).map_while(Result::ok);
        fields.filter(|field| field.number == 13).filter_map(|field| linked_span(field.bytes().ok()?))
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
        self.attributes.iter().filter_map(|attribute| Some((text(attribute.key).ok()?, attribute.value()?)))
    }

    fn read(message: &'a [u8]) -> Result<Self, WireError> {
        let mut attributes = Vec::new();
        for field in Fields::new(message) {
            let field = field?;
            if field.number == 1 {
                attributes.push(Attribute::read(field.bytes()?)?);
            }
        }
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
    /// The value if it is text.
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

impl<'a> Attribute<'a> {
    fn read(message: &'a [u8]) -> Result<Self, WireError> {
        let mut attribute = Self { key: &[], value: &[] };
        for field in Fields::new(message) {
            let field = field?;
            match field.number {
                1 => attribute.key = field.bytes()?,
                2 => attribute.value = field.bytes()?,
                _ => {}
            }
        }
        Ok(attribute)
    }

    fn value(&self) -> Option<AttributeValue<'a>> {
        match AnyValue::parse(self.value).ok()? {
            AnyValue::String(bytes) => text(bytes).ok().map(AttributeValue::Text),
            AnyValue::Bool(value) => Some(AttributeValue::Bool(value)),
            AnyValue::Int(value) => Some(AttributeValue::Int(value)),
            AnyValue::Double(value) => Some(AttributeValue::Double(value)),
            other => Nested::new(other).ok()?.map(AttributeValue::Nested),
        }
    }
}

/// A span that is left out.
struct Invalid;

impl From<WireError> for Invalid {
    fn from(_: WireError) -> Self {
        Self
    }
}

/// Calls `visit` for each readable span, in order. Returns what is not readable.
pub(crate) fn read_record(record: &[u8], visit: &mut dyn FnMut(&SpanView<'_>)) -> Unreadable {
    let mut unreadable = Unreadable::default();
    let mut attributes = Vec::new();
    for field in Fields::new(record) {
        let group = field.and_then(|field| if field.number == 1 { field.bytes() } else { Ok(&[]) });
        if group.and_then(|group| read_resource(group, &mut attributes, &mut unreadable, visit)).is_err() {
            unreadable.groups += 1;
        }
    }
    unreadable
}

/// Reads the spans of a resource.
fn read_resource<'a>(
    group: &'a [u8],
    attributes: &mut Vec<Attribute<'a>>,
    unreadable: &mut Unreadable,
    visit: &mut dyn FnMut(&SpanView<'_>),
) -> Result<(), WireError> {
    let [resource, schema_url] = origin(group)?;
    let view = ResourceView::read(resource)?;
    for field in Fields::new(group) {
        let field = field?;
        if field.number != 2 {
            continue;
        }
        let scope_group = field.bytes()?;
        let [scope, scope_schema_url] = origin(scope_group)?;
        let context = hash(&[resource, schema_url, scope, scope_schema_url]);
        let origins = [[resource, schema_url], [scope, scope_schema_url]];
        for field in Fields::new(scope_group) {
            let field = field?;
            if field.number != 2 {
                continue;
            }
            match read_span(field.bytes()?, &view, context, attributes) {
                Ok(span) => visit(&SpanView { attributes, origins, ..span }),
                Err(_) => unreadable.spans += 1,
            }
        }
    }
    Ok(())
}

/// The resource or scope of a group, and its schema URL. Both may come after the spans.
fn origin(group: &[u8]) -> Result<[&[u8]; 2], WireError> {
    let mut origin: [&[u8]; 2] = [&[], &[]];
    for field in Fields::new(group) {
        let field = field?;
        match field.number {
            1 => origin[0] = field.bytes()?,
            3 => origin[1] = field.bytes()?,
            _ => {}
        }
    }
    Ok(origin)
}

/// Reads a span; its attributes go to `attributes`.
fn read_span<'a, 'b>(
    message: &'a [u8],
    resource: &'b ResourceView<'b>,
    context: u64,
    attributes: &mut Vec<Attribute<'a>>,
) -> Result<SpanView<'b>, Invalid>
where
    'a: 'b,
{
    attributes.clear();
    let mut trace_id: &[u8] = &[];
    let mut span = SpanView {
        resource,
        trace_id: TraceId::from_bytes([0; 16]),
        span_id: &[],
        parent_span_id: &[],
        name: "",
        kind: 0,
        status_code: 0,
        status_message: "",
        trace_state: "",
        start: 0,
        end: 0,
        message,
        context,
        origins: [[&[]; 2]; 2],
        attributes: &[],
    };
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => trace_id = field.bytes()?,
            2 => span.span_id = field.bytes()?,
            3 => span.trace_state = text(field.bytes()?)?,
            4 => span.parent_span_id = field.bytes()?,
            5 => span.name = text(field.bytes()?)?,
            6 => span.kind = enumeration(&field)?,
            7 => span.start = field.fixed64()?,
            8 => span.end = field.fixed64()?,
            9 => attributes.push(Attribute::read(field.bytes()?)?),
            15 => read_status(field.bytes()?, &mut span)?,
            _ => {}
        }
    }
    span.trace_id = TraceId::new(trace_id).map_err(|_| Invalid)?;
    SpanId::new(span.span_id).map_err(|_| Invalid)?;
    Ok(span)
}

fn linked_span(link: &[u8]) -> Option<(TraceId, SpanId)> {
    let mut ids: [&[u8]; 2] = [&[], &[]];
    for field in Fields::new(link) {
        let field = field.ok()?;
        match field.number {
            1 => ids[0] = field.bytes().ok()?,
            2 => ids[1] = field.bytes().ok()?,
            _ => {}
        }
    }
    TraceId::new(ids[0]).ok().zip(SpanId::new(ids[1]).ok())
}

fn read_status<'a>(message: &'a [u8], span: &mut SpanView<'a>) -> Result<(), Invalid> {
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            2 => span.status_message = text(field.bytes()?)?,
            3 => span.status_code = enumeration(&field)?,
            _ => {}
        }
    }
    Ok(())
}

/// Enums are 32-bit numbers in the varint of a 64-bit one.
fn enumeration(field: &Field<'_>) -> Result<i32, WireError> {
    field.varint().map(|number| number as i32)
}

fn text(bytes: &[u8]) -> Result<&str, Invalid> {
    std::str::from_utf8(bytes).map_err(|_| Invalid)
}

fn find<'a>(attributes: &[Attribute<'a>], key: &str) -> Option<AttributeValue<'a>> {
    attributes.iter().find(|attribute| attribute.key == key.as_bytes())?.value()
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
