//! Reads Zipkin's spans from JSON. Source: `zipkin-api.yaml` and `zipkin2-api.yaml` of zipkin-api.

use super::{Annotation, BinaryAnnotation, Endpoint, Span, Version};
use crate::foreign::fault::{Fault, Outcome};
use crate::foreign::head::{Kind, nanos};
use crate::foreign::json::Json;
use crate::foreign::request::Request;
use crate::foreign::tags::{Text, Value};
use crate::foreign::{ids, spans};

pub(in crate::foreign) fn read_spans<'a>(
    body: &'a [u8],
    version: Version,
    request: &mut Request<'a>,
) -> Outcome {
    let mut json = Json::new(body, request.budget())?;
    let mut span = Span::new(request.budget());
    // Go writes an empty list as `null`.
    if !json.reader.take_null() {
        spans::in_json(&mut json, request, |json, request| {
            read_span(json, version, &mut span)?;
            span.add(version, request)
        })?;
    }
    json.finish(&mut request.converted)
}

fn read_span<'a>(json: &mut Json<'a>, version: Version, span: &mut Span<'a>) -> Outcome {
    span.clear();
    json.members(|json, name| {
        match (name, version == Version::V2) {
            (b"traceid", _) => span.head.trace_id = ids::from_hex("traceId", &json.text()?)?,
            (b"id", _) => span.head.span_id = ids::from_hex("id", &json.text()?)?,
            (b"parentid", _) => span.head.parent_id = ids::from_hex("parentId", &json.text()?)?,
            (b"name", _) => span.head.name = json.text()?,
            (b"timestamp", _) => span.head.start = nanos(json.integer("timestamp")?),
            (b"duration", _) => span.head.duration = nanos(json.integer("duration")?),
            (b"annotations", _) => json.elements(|json| span.annotations.push(read_annotation(json)?))?,
            (b"kind", true) => span.head.kind = Kind::named(&json.text()?).unwrap_or_default(),
            (b"localendpoint", true) => span.local = read_endpoint(json)?,
            (b"remoteendpoint", true) => span.remote = read_endpoint(json)?,
            // PHP and Lua write an empty map as a list.
            (b"tags", true) if json.reader.peek() == Some(b'[') => {
                json.elements(|_| Err(Fault::Wrong("tags cannot be a list".into())))?;
            }
            (b"tags", true) => json.entries(|json, key| {
                let value = if json.reader.take_null() { Text::default() } else { json.text()? };
                span.tags.push(key, Value::Text(value))
            })?,
            (b"binaryannotations", false) => {
                json.elements(|json| span.binary_annotations.push(read_binary_annotation(json)?))?;
            }
            // By the rules of the other version, the span would lose its service and its tags.
            (b"binaryannotations", true) => {
                json.elements(|_| {
                    Err(Fault::Wrong("binaryAnnotations are of v1: send to /api/v1/spans".into()))
                })?;
            }
            (b"localendpoint", false) => {
                return Err(Fault::Wrong("localEndpoint is of v2: send to /api/v2/spans".into()));
            }
            _ => json.skip()?,
        }
        Ok(())
    })
}

fn read_annotation<'a>(json: &mut Json<'a>) -> Outcome<Annotation<'a>> {
    let mut annotation = Annotation::default();
    json.members(|json, name| {
        match name {
            b"timestamp" => annotation.nanos = nanos(json.integer("timestamp")?),
            b"value" => annotation.value = json.text()?,
            b"endpoint" => annotation.endpoint = read_endpoint(json)?,
            _ => json.skip()?,
        }
        Ok(())
    })?;
    Ok(annotation)
}

fn read_binary_annotation<'a>(json: &mut Json<'a>) -> Outcome<BinaryAnnotation<'a>> {
    let mut annotation = BinaryAnnotation { value: Value::Text(Text::default()), ..Default::default() };
    json.members(|json, name| {
        match name {
            b"key" => annotation.key = json.text()?,
            b"value" => annotation.value = json.value()?,
            b"endpoint" => annotation.endpoint = read_endpoint(json)?,
            _ => json.skip()?,
        }
        Ok(())
    })?;
    Ok(annotation)
}

fn read_endpoint<'a>(json: &mut Json<'a>) -> Outcome<Endpoint<'a>> {
    let address = |text: Text<'a>| if text.is_empty() { Value::None } else { Value::Text(text) };
    let mut endpoint = Endpoint::default();
    json.members(|json, name| {
        match name {
            b"servicename" => endpoint.service = json.text()?,
            b"ipv4" => endpoint.ipv4 = address(json.text()?),
            b"ipv6" => endpoint.ipv6 = address(json.text()?),
            b"port" => endpoint.port = json.integer("port")?,
            _ => json.skip()?,
        }
        Ok(())
    })?;
    Ok(endpoint)
}
