//! Writes Zipkin and Jaeger with encoders of others: prost, thrift and serde_json.
//! The messages of protobuf are the model, from which the other encodings are made.

use ::thrift::protocol::{
    TBinaryOutputProtocol, TCompactOutputProtocol, TFieldIdentifier, TListIdentifier, TMapIdentifier,
    TMessageIdentifier, TMessageType, TOutputProtocol, TStructIdentifier, TType,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use serde_json::{Value, json};

use super::with;
use crate::foreign::Foreign;

/// Declares messages of protobuf.
macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty = ($($how:tt)+),)+ })+) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        pub(super) struct $name { $(#[prost($($how)+)] pub(super) $field: $type,)+ }
    )+};
}

messages! {
    PostSpans { batch: Option<Batch> = (message, optional, tag = "1"), }
    Batch {
        spans: Vec<JaegerSpan> = (message, repeated, tag = "1"),
        process: Option<Process> = (message, optional, tag = "2"),
    }
    Process {
        service: String = (string, tag = "1"),
        tags: Vec<Tag> = (message, repeated, tag = "2"),
    }
    JaegerSpan {
        trace_id: Vec<u8> = (bytes = "vec", tag = "1"),
        span_id: Vec<u8> = (bytes = "vec", tag = "2"),
        name: String = (string, tag = "3"),
        references: Vec<Reference> = (message, repeated, tag = "4"),
        flags: u32 = (uint32, tag = "5"),
        start: Option<Time> = (message, optional, tag = "6"),
        duration: Option<Time> = (message, optional, tag = "7"),
        tags: Vec<Tag> = (message, repeated, tag = "8"),
        logs: Vec<Log> = (message, repeated, tag = "9"),
        process: Option<Process> = (message, optional, tag = "10"),
    }
    Reference {
        trace_id: Vec<u8> = (bytes = "vec", tag = "1"),
        span_id: Vec<u8> = (bytes = "vec", tag = "2"),
        follows: bool = (bool, tag = "3"),
    }
    Log {
        time: Option<Time> = (message, optional, tag = "1"),
        fields: Vec<Tag> = (message, repeated, tag = "2"),
    }
    Time {
        seconds: i64 = (int64, tag = "1"),
        nanos: i32 = (int32, tag = "2"),
    }
    Tag {
        key: String = (string, tag = "1"),
        of: i32 = (int32, tag = "2"),
        text: String = (string, tag = "3"),
        flag: bool = (bool, tag = "4"),
        int: i64 = (int64, tag = "5"),
        double: f64 = (double, tag = "6"),
        bytes: Vec<u8> = (bytes = "vec", tag = "7"),
    }
    ZipkinSpans { spans: Vec<ZipkinSpan> = (message, repeated, tag = "1"), }
    ZipkinSpan {
        trace_id: Vec<u8> = (bytes = "vec", tag = "1"),
        parent_id: Vec<u8> = (bytes = "vec", tag = "2"),
        id: Vec<u8> = (bytes = "vec", tag = "3"),
        kind: u32 = (uint32, tag = "4"),
        name: String = (string, tag = "5"),
        timestamp: u64 = (fixed64, tag = "6"),
        duration: u64 = (uint64, tag = "7"),
        local: Option<Endpoint> = (message, optional, tag = "8"),
        remote: Option<Endpoint> = (message, optional, tag = "9"),
        annotations: Vec<Annotation> = (message, repeated, tag = "10"),
        tags: Vec<Entry> = (message, repeated, tag = "11"),
        shared: bool = (bool, tag = "13"),
    }
    Endpoint {
        service: String = (string, tag = "1"),
        ipv4: Vec<u8> = (bytes = "vec", tag = "2"),
        ipv6: Vec<u8> = (bytes = "vec", tag = "3"),
        port: i32 = (int32, tag = "4"),
    }
    Annotation {
        timestamp: u64 = (fixed64, tag = "1"),
        value: String = (string, tag = "2"),
    }
    Entry {
        key: String = (string, tag = "1"),
        value: String = (string, tag = "2"),
    }
}

/// A value of Thrift.
#[derive(Clone, Debug)]
pub(super) enum T {
    Bool(bool),
    Byte(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    Double(f64),
    Bytes(Vec<u8>),
    List(Vec<Self>),
    Map(Vec<(Self, Self)>),
    Struct(Vec<(i16, Self)>),
}

impl T {
    pub(super) fn text(text: &str) -> Self {
        Self::Bytes(text.into())
    }

    fn list<I>(items: &[I], each: impl Fn(&I) -> Self) -> Self {
        Self::List(items.iter().map(each).collect())
    }

    /// Half of an id: its last eight bytes, or those before them.
    fn id(id: &[u8], half: usize) -> Self {
        Self::I64(id.rchunks(8).nth(half).map_or(0, |half| i64::from_be_bytes(half.try_into().unwrap())))
    }

    fn of(value: Option<&Self>) -> TType {
        match value {
            Some(Self::Bool(_)) => TType::Bool,
            Some(Self::Byte(_)) => TType::I08,
            Some(Self::I16(_)) => TType::I16,
            Some(Self::I32(_)) => TType::I32,
            Some(Self::I64(_)) => TType::I64,
            Some(Self::Double(_)) => TType::Double,
            Some(Self::Bytes(_)) => TType::String,
            Some(Self::List(_)) => TType::List,
            Some(Self::Map(_)) => TType::Map,
            Some(Self::Struct(_)) | None => TType::Struct,
        }
    }

    fn write(&self, out: &mut dyn TOutputProtocol) -> ::thrift::Result<()> {
        match self {
            Self::Bool(value) => out.write_bool(*value),
            Self::Byte(value) => out.write_i8(*value),
            Self::I16(value) => out.write_i16(*value),
            Self::I32(value) => out.write_i32(*value),
            Self::I64(value) => out.write_i64(*value),
            Self::Double(value) => out.write_double(*value),
            Self::Bytes(bytes) => out.write_bytes(bytes),
            Self::List(items) => {
                out.write_list_begin(&TListIdentifier::new(Self::of(items.first()), items.len() as i32))?;
                items.iter().try_for_each(|item| item.write(out))
            }
            Self::Map(entries) => {
                let (key, value) = entries.first().map(|(key, value)| (key, value)).unzip();
                out.write_map_begin(&TMapIdentifier::new(
                    Self::of(key),
                    Self::of(value),
                    entries.len() as i32,
                ))?;
                entries.iter().try_for_each(|(key, value)| key.write(out).and_then(|()| value.write(out)))
            }
            Self::Struct(fields) => {
                out.write_struct_begin(&TStructIdentifier::new(""))?;
                for (id, value) in fields {
                    out.write_field_begin(&TFieldIdentifier::new("", Self::of(Some(value)), *id))?;
                    value.write(out)?;
                    out.write_field_end()?;
                }
                out.write_field_stop()?;
                out.write_struct_end()
            }
        }
    }

    pub(super) fn binary(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut TBinaryOutputProtocol::new(&mut bytes, true)).unwrap();
        bytes
    }

    /// As the argument of a call to the agent.
    pub(super) fn call(self, method: &str, format: Foreign, is_strict: bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut out: Box<dyn TOutputProtocol + '_> = match format {
            Foreign::JaegerAgentCompact => Box::new(TCompactOutputProtocol::new(&mut bytes)),
            _ => Box::new(TBinaryOutputProtocol::new(&mut bytes, is_strict)),
        };
        out.write_message_begin(&TMessageIdentifier::new(method, TMessageType::OneWay, 300)).unwrap();
        Self::Struct(vec![(1, self)]).write(&mut *out).unwrap();
        drop(out);
        bytes
    }
}

impl Time {
    pub(super) fn of_micros(micros: i64) -> Option<Self> {
        Some(Self { seconds: micros / 1_000_000, nanos: (micros % 1_000_000 * 1000) as i32 })
    }

    pub(super) fn micros(time: Option<&Self>) -> i64 {
        time.map_or(0, |time| time.seconds * 1_000_000 + i64::from(time.nanos) / 1000)
    }

    fn json(time: Option<&Self>) -> String {
        jiff::Timestamp::from_microsecond(Self::micros(time)).unwrap().to_string()
    }
}

impl Tag {
    /// Of a value as the tests show it.
    pub(super) fn new(key: &str, value: &Value) -> Self {
        let tag = Self { key: key.into(), ..Self::default() };
        match value {
            Value::String(text) => Self { text: text.clone(), ..tag },
            Value::Bool(flag) => Self { of: 1, flag: *flag, ..tag },
            Value::Number(number) if number.is_i64() => Self { of: 2, int: number.as_i64().unwrap(), ..tag },
            Value::Number(number) => Self { of: 3, double: number.as_f64().unwrap(), ..tag },
            bytes => Self { of: 4, bytes: serde_json::from_value(bytes.clone()).unwrap(), ..tag },
        }
    }

    pub(super) fn all(tags: &Value) -> Vec<Self> {
        tags.as_object().unwrap().iter().map(|(key, value)| Self::new(key, value)).collect()
    }

    fn thrift(&self) -> T {
        let (of, value) = match self.of {
            0 => (0, (3, T::text(&self.text))),
            1 => (2, (5, T::Bool(self.flag))),
            2 => (3, (6, T::I64(self.int))),
            3 => (1, (4, T::Double(self.double))),
            _ => (4, (7, T::Bytes(self.bytes.clone()))),
        };
        T::Struct(vec![(1, T::text(&self.key)), (2, T::I32(of)), value])
    }

    fn json(tags: &[Self]) -> Value {
        let value = |tag: &Self| match tag.of {
            0 => json!({"vStr": tag.text}),
            1 => json!({"vType": "BOOL", "vBool": tag.flag}),
            2 => json!({"vType": "INT64", "vInt64": tag.int.to_string()}),
            3 => json!({"vType": "FLOAT64", "vFloat64": tag.double}),
            _ => json!({"vType": "BINARY", "vBinary": STANDARD.encode(&tag.bytes)}),
        };
        tags.iter().map(|tag| with(value(tag), &json!({"key": tag.key}))).collect()
    }
}

impl JaegerSpan {
    pub(super) fn thrift(&self, parent_id: i64) -> T {
        let reference = |other: &Reference| {
            let ids = [T::id(&other.trace_id, 0), T::id(&other.trace_id, 1), T::id(&other.span_id, 0)];
            T::Struct((1..).zip([T::I32(other.follows.into())].into_iter().chain(ids)).collect())
        };
        let time = |time: &Option<Time>| T::I64(Time::micros(time.as_ref()));
        let log = |log: &Log| T::Struct(vec![(1, time(&log.time)), (2, T::list(&log.fields, Tag::thrift))]);
        let fields = [
            T::id(&self.trace_id, 0),
            T::id(&self.trace_id, 1),
            T::id(&self.span_id, 0),
            T::I64(parent_id),
            T::text(&self.name),
            T::list(&self.references, reference),
            T::I32(self.flags.cast_signed()),
            time(&self.start),
            time(&self.duration),
            T::list(&self.tags, Tag::thrift),
            T::list(&self.logs, log),
        ];
        T::Struct((1..).zip(fields).collect())
    }

    fn json(&self) -> Value {
        let ids = |trace, span| json!({"traceId": STANDARD.encode(trace), "spanId": STANDARD.encode(span)});
        let references = self.references.iter().map(|other| {
            let of = if other.follows { json!({"refType": "FOLLOWS_FROM"}) } else { json!({}) };
            with(ids(&other.trace_id, &other.span_id), &of)
        });
        let logs = (self.logs.iter())
            .map(|log| json!({"timestamp": Time::json(log.time.as_ref()), "fields": Tag::json(&log.fields)}));
        let process = (self.process.as_ref())
            .map(|process| json!({"serviceName": process.service, "tags": Tag::json(&process.tags)}));
        let duration = self.duration.clone().unwrap_or_default();
        let rest = json!({
            "operationName": self.name, "references": references.collect::<Value>(), "flags": self.flags,
            "startTime": Time::json(self.start.as_ref()),
            "duration": format!("{}.{:09}s", duration.seconds, duration.nanos),
            "tags": Tag::json(&self.tags), "logs": logs.collect::<Value>(), "process": process,
        });
        with(ids(&self.trace_id, &self.span_id), &rest)
    }
}

impl Batch {
    pub(super) fn thrift(&self) -> T {
        let process = self.process.clone().unwrap_or_default();
        let process =
            T::Struct(vec![(1, T::text(&process.service)), (2, T::list(&process.tags, Tag::thrift))]);
        T::Struct(vec![(1, process), (2, T::list(&self.spans, |span| span.thrift(0))), (3, T::I64(7))])
    }

    /// One body, or one for each span.
    pub(super) fn bodies(&self, format: Foreign) -> Vec<Vec<u8>> {
        let alone =
            self.spans.iter().map(|span| JaegerSpan { process: self.process.clone(), ..span.clone() });
        match format {
            Foreign::JaegerGrpc => vec![PostSpans { batch: Some(self.clone()) }.encode_to_vec()],
            Foreign::JaegerThrift => vec![self.thrift().binary()],
            Foreign::JaegerSpanProtobuf => alone.map(|span| span.encode_to_vec()).collect(),
            Foreign::JaegerSpanJson => alone.map(|span| span.json().to_string().into()).collect(),
            _ => vec![self.thrift().call("emitBatch", format, true)],
        }
    }
}

impl Endpoint {
    pub(super) fn ipv4_text(&self) -> String {
        self.ipv4.iter().map(u8::to_string).collect::<Vec<_>>().join(".")
    }

    fn json(&self) -> Value {
        json!({"serviceName": self.service, "ipv4": self.ipv4_text(), "port": self.port})
    }

    pub(super) fn thrift(&self) -> T {
        let ipv4 = T::I32(self.ipv4.first_chunk().copied().map_or(0, i32::from_be_bytes));
        let fields = [ipv4, T::I16(self.port as i16), T::text(&self.service), T::Bytes(self.ipv6.clone())];
        T::Struct((1..).zip(fields).collect())
    }
}

impl ZipkinSpan {
    pub(super) fn kind_name(&self) -> &'static str {
        ["UNSPECIFIED", "CLIENT", "SERVER", "PRODUCER", "CONSUMER"][self.kind as usize]
    }

    /// With the one that tells its kind in v1.
    fn v1_annotations(&self) -> Vec<Annotation> {
        let value = ["", "cs", "sr", "ms", "mr"][self.kind as usize].into();
        [&[Annotation { timestamp: self.timestamp, value }], &self.annotations[..]].concat()
    }

    fn json(&self, format: Foreign) -> Value {
        let local = self.local.as_ref().map(Endpoint::json);
        let annotation = |one: &Annotation| json!({"timestamp": one.timestamp, "value": one.value});
        let span = json!({
            "traceId": hex::encode(&self.trace_id), "id": hex::encode(&self.id), "name": self.name,
            "parentId": hex::encode(&self.parent_id), "timestamp": self.timestamp, "duration": self.duration,
        });
        if format == Foreign::ZipkinV2Json {
            let tags: Value = self.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();
            let rest = json!({
                "kind": self.kind_name(), "localEndpoint": local, "shared": self.shared, "tags": tags,
                "remoteEndpoint": self.remote.as_ref().map(Endpoint::json),
                "annotations": self.annotations.iter().map(annotation).collect::<Value>(),
            });
            return with(span, &rest);
        }
        let at_local = |value| with(value, &json!({"endpoint": local}));
        let tags = self.tags.iter().map(|tag| at_local(json!({"key": tag.key, "value": tag.value})));
        let annotations: Value = self.v1_annotations().iter().map(annotation).map(at_local).collect();
        with(span, &json!({"annotations": annotations, "binaryAnnotations": tags.collect::<Value>()}))
    }

    fn thrift(&self) -> T {
        let local = || self.local.clone().unwrap_or_default().thrift();
        let numbered = |fields: &[T]| T::Struct((1..).zip(fields.iter().cloned()).collect());
        let annotation =
            |one: &Annotation| numbered(&[T::I64(one.timestamp as i64), T::text(&one.value), local()]);
        let tag = |tag: &Entry| numbered(&[T::text(&tag.key), T::text(&tag.value), T::I32(6), local()]);
        T::Struct(vec![
            (1, T::id(&self.trace_id, 0)),
            (3, T::text(&self.name)),
            (4, T::id(&self.id, 0)),
            (5, T::id(&self.parent_id, 0)),
            (6, T::list(&self.v1_annotations(), annotation)),
            (8, T::list(&self.tags, tag)),
            (9, T::Bool(false)),
            (10, T::I64(self.timestamp as i64)),
            (11, T::I64(self.duration as i64)),
            (12, T::id(&self.trace_id, 1)),
        ])
    }
}

impl ZipkinSpans {
    pub(super) fn body(&self, format: Foreign) -> Vec<u8> {
        let thrift = || T::list(&self.spans, ZipkinSpan::thrift);
        match format {
            Foreign::ZipkinV2Protobuf => self.encode_to_vec(),
            Foreign::ZipkinV1Thrift => thrift().binary(),
            Foreign::ZipkinV2Json | Foreign::ZipkinV1Json => {
                self.spans.iter().map(|span| span.json(format)).collect::<Value>().to_string().into()
            }
            _ => thrift().call("emitZipkinBatch", format, true),
        }
    }
}
