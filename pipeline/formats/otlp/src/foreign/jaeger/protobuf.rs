//! Reads Jaeger's spans from protobuf. Source: `model.proto` and `collector.proto` of jaeger-idl.

use super::{Reference, SAMPLED, Span, Tag, TagType};
use crate::foreign::fault::Outcome;
use crate::foreign::request::Request;
use crate::foreign::tags::Tags;
use crate::foreign::{ids, spans};
use crate::wire::{Fields, repeated};

/// Reads a `PostSpansRequest`.
pub(in crate::foreign) fn read_request<'a>(body: &'a [u8], request: &mut Request<'a>) -> Outcome {
    let mut span = Span::new(request.budget());
    for batch in repeated(body, 1) {
        let batch = batch?;
        spans::in_protobuf(body, repeated(batch, 1), request, |message, request| {
            translate(message, &mut span, request)
        })?;
        for process in repeated(batch, 2) {
            request.set_batch_resource(read_process(process?, &mut span)?)?;
        }
    }
    Ok(())
}

pub(in crate::foreign) fn read_single_span<'a>(body: &'a [u8], request: &mut Request<'a>) -> Outcome {
    translate(body, &mut Span::new(request.budget()), request)
}

fn translate<'a>(message: &'a [u8], span: &mut Span<'a>, request: &mut Request<'a>) -> Outcome {
    span.clear();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => span.head.trace_id = ids::from_bytes("trace_id", field.bytes()?)?,
            2 => span.head.span_id = ids::from_bytes("span_id", field.bytes()?)?,
            3 => span.head.name = field.bytes()?.into(),
            4 => span.references.push(read_reference(field.bytes()?)?)?,
            5 => span.head.is_sampled = field.varint()?.cast_signed() & SAMPLED != 0,
            6 => span.head.start = read_nanos(field.bytes()?)?,
            7 => span.head.duration = read_nanos(field.bytes()?)?,
            8 => read_tag(field.bytes()?, &mut span.tags)?,
            9 => read_log(field.bytes()?, span)?,
            10 => span.origin.resource = request.resource(read_process(field.bytes()?, span)?)?,
            _ => {}
        }
    }
    span.add_with_scope(request)
}

fn read_process<'a, 's>(message: &'a [u8], span: &'s mut Span<'a>) -> Outcome<&'s Tags<'a>> {
    let service = read_with_tags(message, span)?;
    span.end_process(service.into())
}

fn read_log<'a>(message: &'a [u8], span: &mut Span<'a>) -> Outcome {
    let time = read_with_tags(message, span)?;
    span.end_log(read_nanos(time)?)
}

/// A process and a log both have tags in their second field. Returns the first.
fn read_with_tags<'a>(message: &'a [u8], span: &mut Span<'a>) -> Outcome<&'a [u8]> {
    let mut first = &[][..];
    span.fields.clear();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => first = field.bytes()?,
            2 => read_tag(field.bytes()?, &mut span.fields)?,
            _ => {}
        }
    }
    Ok(first)
}

fn read_reference(message: &[u8]) -> Outcome<Reference> {
    let mut reference = Reference::default();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => reference.trace_id = ids::from_bytes("trace_id of a reference", field.bytes()?)?,
            2 => reference.span_id = ids::from_bytes("span_id of a reference", field.bytes()?)?,
            3 => reference.follows = field.varint()? != 0,
            _ => {}
        }
    }
    Ok(reference)
}

fn read_tag<'a>(message: &'a [u8], tags: &mut Tags<'a>) -> Outcome {
    let mut tag = Tag::default();
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => tag.key = field.bytes()?.into(),
            2 => tag.of = TagType::numbered(&TagType::OF_PROTOBUF, field.varint()?),
            3 => tag.text = field.bytes()?.into(),
            4 => tag.bool = field.varint()? != 0,
            5 => tag.int = field.varint()?.cast_signed(),
            6 => tag.double = f64::from_bits(field.fixed64()?),
            7 => tag.bytes = field.bytes()?.into(),
            _ => {}
        }
    }
    tag.push_to(tags)
}

/// Reads a `Timestamp` or a `Duration`.
fn read_nanos(message: &[u8]) -> Outcome<i128> {
    let (mut seconds, mut nanos) = (0, 0);
    for field in Fields::new(message) {
        let field = field?;
        match field.number {
            1 => seconds = field.varint()?.cast_signed(),
            2 => nanos = field.varint()? as i32,
            _ => {}
        }
    }
    Ok(i128::from(seconds) * 1_000_000_000 + i128::from(nanos))
}
