//! Reads one span of Jaeger's protobuf model from proto3's JSON: ids in base64, times as text.

use jiff::{SignedDuration, Timestamp};

use super::{Reference, SAMPLED, Span, Tag, TagType};
use crate::foreign::fault::Outcome;
use crate::foreign::ids;
use crate::foreign::json::Json;
use crate::foreign::request::Request;
use crate::foreign::tags::{Tags, Text};
use crate::json::decode_base64;

const TAG_TYPES: &[&str] = &["STRING", "BOOL", "INT64", "FLOAT64", "BINARY"];
const REFERENCE_TYPES: &[&str] = &["CHILD_OF", "FOLLOWS_FROM"];

pub(in crate::foreign) fn read_single_span<'a>(body: &'a [u8], request: &mut Request<'a>) -> Outcome {
    // Reserve memory for values that are decoded from base64.
    request.budget().take(body.len())?;
    let mut json = Json::new(body, request.budget())?;
    let mut span = Span::new(request.budget());
    json.members(|json, name| {
        match name {
            b"traceid" => span.head.trace_id = read_id(json, "traceId")?,
            b"spanid" => span.head.span_id = read_id(json, "spanId")?,
            b"operationname" => span.head.name = json.text()?,
            b"references" => json.elements(|json| span.references.push(read_reference(json)?))?,
            b"flags" => span.head.is_sampled = json.integer("flags")? & SAMPLED != 0,
            b"starttime" => span.head.start = read_time(json, "startTime")?,
            b"duration" => {
                let duration: SignedDuration = json.parsed("duration", |text| text.parse().ok())?;
                span.head.duration = duration.as_nanos();
            }
            b"tags" => read_tags(json, &mut span.tags)?,
            b"logs" => json.elements(|json| read_log(json, &mut span))?,
            b"process" => {
                span.origin.resource = request.resource(read_process(json, &mut span, read_tags)?)?
            }
            _ => json.skip()?,
        }
        Ok(())
    })?;
    json.finish(&mut request.converted)?;
    span.add_with_scope(request)
}

pub(super) fn read_process<'a, 's>(
    json: &mut Json<'a>,
    span: &'s mut Span<'a>,
    read_tags: fn(&mut Json<'a>, &mut Tags<'a>) -> Outcome,
) -> Outcome<&'s Tags<'a>> {
    let mut service = Text::default();
    span.fields.clear();
    json.members(|json, name| match name {
        b"servicename" => json.text().map(|name| service = name),
        b"tags" => read_tags(json, &mut span.fields),
        _ => json.skip(),
    })?;
    span.end_process(service)
}

fn read_log<'a>(json: &mut Json<'a>, span: &mut Span<'a>) -> Outcome {
    let mut time = 0;
    span.fields.clear();
    json.members(|json, name| match name {
        b"timestamp" => read_time(json, "timestamp").map(|nanos| time = nanos),
        b"fields" => read_tags(json, &mut span.fields),
        _ => json.skip(),
    })?;
    span.end_log(time)
}

fn read_reference(json: &mut Json<'_>) -> Outcome<Reference> {
    let mut reference = Reference::default();
    json.members(|json, name| {
        match name {
            b"traceid" => reference.trace_id = read_id(json, "traceId of a reference")?,
            b"spanid" => reference.span_id = read_id(json, "spanId of a reference")?,
            b"reftype" => reference.follows = read_enum(json, "refType", REFERENCE_TYPES)? != 0,
            _ => json.skip()?,
        }
        Ok(())
    })?;
    Ok(reference)
}

fn read_tags<'a>(json: &mut Json<'a>, tags: &mut Tags<'a>) -> Outcome {
    json.elements(|json| {
        let mut tag = Tag::default();
        json.members(|json, name| {
            match name {
                b"key" => tag.key = json.text()?,
                b"vtype" => {
                    tag.of = TagType::numbered(&TagType::OF_PROTOBUF, read_enum(json, "vType", TAG_TYPES)?)
                }
                b"vstr" => tag.text = json.text()?,
                b"vbool" => tag.bool = json.parsed("vBool", |text| text.parse().ok())?,
                b"vint64" => tag.int = json.integer("vInt64")?,
                b"vfloat64" => tag.double = json.parsed("vFloat64", |text| text.parse().ok())?,
                b"vbinary" => tag.bytes = read_base64(json, "vBinary")?.into(),
                _ => json.skip()?,
            }
            Ok(())
        })?;
        tag.push_to(tags)
    })
}

fn read_id<T: TryFrom<u128>>(json: &mut Json<'_>, name: &str) -> Outcome<T> {
    ids::from_bytes(name, &read_base64(json, name)?)
}

fn read_base64(json: &mut Json<'_>, name: &str) -> Outcome<Vec<u8>> {
    json.parsed(name, |text| decode_base64(text.as_bytes()).ok())
}

fn read_time(json: &mut Json<'_>, name: &str) -> Outcome<i128> {
    json.parsed(name, |text| text.parse().ok().map(Timestamp::as_nanosecond))
}

/// Reads an enum, given by name or number.
fn read_enum(json: &mut Json<'_>, name: &str, values: &[&str]) -> Outcome<usize> {
    json.parsed(name, |text| values.iter().position(|value| *value == text).or_else(|| text.parse().ok()))
}
