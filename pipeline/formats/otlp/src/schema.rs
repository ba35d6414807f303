//! The messages of OTLP traces: the number, name and type of each field, in one table.
//! Source: opentelemetry-proto 1.x, `trace.proto`, `common.proto`, `resource.proto`.

/// A field of a message.
pub(crate) struct Field {
    pub(crate) number: u32,
    /// In lowerCamelCase.
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    pub(crate) repeated: bool,
}

/// The type of a field, in protobuf and in JSON.
#[derive(Clone, Copy)]
pub(crate) enum Shape {
    /// A string, which has to be UTF-8.
    Text,
    /// Bytes; in JSON hexadecimal digits.
    Hex,
    /// Bytes; in JSON base64.
    Base64,
    Bool,
    Signed64,
    Unsigned32,
    Fixed32,
    Fixed64,
    Double,
    /// Names of the values 0, 1, ….
    Enum(&'static [&'static str]),
    /// An index into a table of strings, which only profiles have. It is not read from JSON.
    Index,
    Message(MessageKind),
}

/// Makes of the table: `MessageKind`, and for each message a module with the numbers of its fields, as `span::NAME`.
macro_rules! messages {
    ($($kind:ident $name:literal in $module:ident {
        $($count:ident $constant:ident = $number:literal, $json:literal, $shape:ident $(($of:expr))?;)+
    })+) => {
        /// A message of OTLP traces.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum MessageKind { $($kind,)+ }

        $(pub(crate) mod $module { $(pub(crate) const $constant: u32 = $number;)+ })+

        impl MessageKind {
            /// As in the .proto file.
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)+ }
            }

            pub(crate) const fn fields(self) -> &'static [Field] {
                match self {
                    $(Self::$kind => const { &[$($count($module::$constant, $json, Shape::$shape $(($of))?),)+] },)+
                }
            }

            /// The type of a field; none if it is unknown. It is a `match`, not a search: the check of a request asks
            /// for each field.
            #[inline(always)]
            pub(crate) const fn shape(self, number: u32) -> Option<Shape> {
                match (self, number) {
                    $($((Self::$kind, $number) => Some(Shape::$shape $(($of))?),)+)+
                    _ => None,
                }
            }
        }
    };
}

messages! {
    TracesData "TracesData" in traces_data {
        many RESOURCE_SPANS = 1, "resourceSpans", Message(Self::ResourceSpans);
    }
    ResourceSpans "ResourceSpans" in resource_spans {
        one RESOURCE = 1, "resource", Message(Self::Resource);
        many SCOPE_SPANS = 2, "scopeSpans", Message(Self::ScopeSpans);
        one SCHEMA_URL = 3, "schemaUrl", Text;
    }
    Resource "Resource" in resource {
        many ATTRIBUTES = 1, "attributes", Message(Self::KeyValue);
        one DROPPED_ATTRIBUTES = 2, "droppedAttributesCount", Unsigned32;
        many ENTITY_REFS = 3, "entityRefs", Message(Self::EntityRef);
    }
    EntityRef "EntityRef" in entity_ref {
        one SCHEMA_URL = 1, "schemaUrl", Text;
        one TYPE = 2, "type", Text;
        many ID_KEYS = 3, "idKeys", Text;
        many DESCRIPTION_KEYS = 4, "descriptionKeys", Text;
    }
    ScopeSpans "ScopeSpans" in scope_spans {
        one SCOPE = 1, "scope", Message(Self::Scope);
        many SPANS = 2, "spans", Message(Self::Span);
        one SCHEMA_URL = 3, "schemaUrl", Text;
    }
    Scope "InstrumentationScope" in scope {
        one NAME = 1, "name", Text;
        one VERSION = 2, "version", Text;
        many ATTRIBUTES = 3, "attributes", Message(Self::KeyValue);
        one DROPPED_ATTRIBUTES = 4, "droppedAttributesCount", Unsigned32;
    }
    Span "Span" in span {
        one TRACE_ID = 1, "traceId", Hex;
        one SPAN_ID = 2, "spanId", Hex;
        one TRACE_STATE = 3, "traceState", Text;
        one PARENT_SPAN_ID = 4, "parentSpanId", Hex;
        one NAME = 5, "name", Text;
        one KIND = 6, "kind", Enum(SPAN_KINDS);
        one START = 7, "startTimeUnixNano", Fixed64;
        one END = 8, "endTimeUnixNano", Fixed64;
        many ATTRIBUTES = 9, "attributes", Message(Self::KeyValue);
        one DROPPED_ATTRIBUTES = 10, "droppedAttributesCount", Unsigned32;
        many EVENTS = 11, "events", Message(Self::Event);
        one DROPPED_EVENTS = 12, "droppedEventsCount", Unsigned32;
        many LINKS = 13, "links", Message(Self::Link);
        one DROPPED_LINKS = 14, "droppedLinksCount", Unsigned32;
        one STATUS = 15, "status", Message(Self::Status);
        one FLAGS = 16, "flags", Fixed32;
    }
    Event "Span.Event" in event {
        one TIME = 1, "timeUnixNano", Fixed64;
        one NAME = 2, "name", Text;
        many ATTRIBUTES = 3, "attributes", Message(Self::KeyValue);
        one DROPPED_ATTRIBUTES = 4, "droppedAttributesCount", Unsigned32;
    }
    Link "Span.Link" in link {
        one TRACE_ID = 1, "traceId", Hex;
        one SPAN_ID = 2, "spanId", Hex;
        one TRACE_STATE = 3, "traceState", Text;
        many ATTRIBUTES = 4, "attributes", Message(Self::KeyValue);
        one DROPPED_ATTRIBUTES = 5, "droppedAttributesCount", Unsigned32;
        one FLAGS = 6, "flags", Fixed32;
    }
    Status "Status" in status {
        one MESSAGE = 2, "message", Text;
        one CODE = 3, "code", Enum(STATUS_CODES);
    }
    KeyValue "KeyValue" in key_value {
        one KEY = 1, "key", Text;
        one VALUE = 2, "value", Message(Self::AnyValue);
        one KEY_INDEX = 3, "keyStrindex", Index;
    }
    AnyValue "AnyValue" in any_value {
        one STRING = 1, "stringValue", Text;
        one BOOL = 2, "boolValue", Bool;
        one INT = 3, "intValue", Signed64;
        one DOUBLE = 4, "doubleValue", Double;
        one ARRAY = 5, "arrayValue", Message(Self::ArrayValue);
        one KVLIST = 6, "kvlistValue", Message(Self::KeyValueList);
        one BYTES = 7, "bytesValue", Base64;
        one STRING_INDEX = 8, "stringValueStrindex", Index;
    }
    ArrayValue "ArrayValue" in array_value {
        many VALUES = 1, "values", Message(Self::AnyValue);
    }
    KeyValueList "KeyValueList" in key_value_list {
        many VALUES = 1, "values", Message(Self::KeyValue);
    }
}

pub(crate) const SPAN_KINDS: &[&str] = &[
    "SPAN_KIND_UNSPECIFIED",
    "SPAN_KIND_INTERNAL",
    "SPAN_KIND_SERVER",
    "SPAN_KIND_CLIENT",
    "SPAN_KIND_PRODUCER",
    "SPAN_KIND_CONSUMER",
];

pub(crate) const STATUS_CODES: &[&str] = &["STATUS_CODE_UNSET", "STATUS_CODE_OK", "STATUS_CODE_ERROR"];

const fn one(number: u32, name: &'static str, shape: Shape) -> Field {
    Field { number, name, shape, repeated: false }
}

const fn many(number: u32, name: &'static str, shape: Shape) -> Field {
    Field { number, name, shape, repeated: true }
}

impl MessageKind {
    /// Whether it is one of the messages around spans.
    pub(crate) const fn contains_spans(self) -> bool {
        matches!(self, Self::TracesData | Self::ResourceSpans | Self::ScopeSpans)
    }

    /// Whether its strings are keys and values of attributes.
    pub(crate) const fn is_of_attribute(self) -> bool {
        matches!(self, Self::KeyValue | Self::AnyValue)
    }
}
