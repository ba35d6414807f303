//! Reads Zipkin's `ListOfSpans` from protobuf. Source: `zipkin.proto` of zipkin-api.

use super::{Annotation, Endpoint, Span, Version, address};
use crate::foreign::fault::Outcome;
use crate::foreign::head::{Kind, nanos};
use crate::foreign::request::Request;
use crate::foreign::tags::{Tags, Value};
use crate::foreign::{ids, spans};
use crate::wire::{Fields, repeated};

pub(in crate::foreign) fn read_spans<'a>(body: &'a [u8], request: &mut Request<'a>) -> Outcome {
    let mut span = Span::new(request.budget());
    spans::in_protobuf(body, repeated(body, 1), request, |message, request| {
        read_span(message, &mut span)?;
        span.add(Version::V2, request)
    })
}

fn read_span<'a>(message: &'a [u8], span: &mut Span<'a>) -> Outcome {
    span.clear();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => span.head.trace_id = ids::from_bytes("trace_id", field.bytes()?)?,
            2 => span.head.parent_id = ids::from_bytes("parent_id", field.bytes()?)?,
            3 => span.head.span_id = ids::from_bytes("id", field.bytes()?)?,
            4 => span.head.kind = kind(field.varint()?),
            5 => span.head.name = field.bytes()?.into(),
            6 => span.head.start = nanos(field.fixed64()?),
            7 => span.head.duration = nanos(field.varint()?),
            8 => span.local = read_endpoint(field.bytes()?)?,
            9 => span.remote = read_endpoint(field.bytes()?)?,
            10 => span.annotations.push(read_annotation(field.bytes()?)?)?,
            11 => read_tag(field.bytes()?, &mut span.tags)?,
            _ => {}
        }
    }
    Ok(())
}

const fn kind(number: u64) -> Kind {
    match number {
        1 => Kind::Client,
        2 => Kind::Server,
        3 => Kind::Producer,
        4 => Kind::Consumer,
        _ => Kind::Unspecified,
    }
}

fn read_endpoint(message: &[u8]) -> Outcome<Endpoint<'_>> {
    let mut endpoint = Endpoint::default();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => endpoint.service = field.bytes()?.into(),
            2 => endpoint.ipv4 = address(field.bytes()?),
            3 => endpoint.ipv6 = address(field.bytes()?),
            4 => endpoint.port = (field.varint()? as u16).into(),
            _ => {}
        }
    }
    Ok(endpoint)
}

fn read_annotation(message: &[u8]) -> Outcome<Annotation<'_>> {
    let mut annotation = Annotation::default();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => annotation.nanos = nanos(field.fixed64()?),
            2 => annotation.value = field.bytes()?.into(),
            _ => {}
        }
    }
    Ok(annotation)
}

fn read_tag<'a>(message: &'a [u8], tags: &mut Tags<'a>) -> Outcome {
    let (mut key, mut value) = (&[][..], &[][..]);
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => key = field.bytes()?,
            2 => value = field.bytes()?,
            _ => {}
        }
    }
    tags.push(key, Value::Text(value.into()))
}
