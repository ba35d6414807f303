//! Reads the JSON of Jaeger's query API, which its UI downloads: ids in hexadecimal, times in microseconds.

use super::{Reference, SAMPLED, Span, Tag, TagType};
use crate::foreign::fault::{Fault, Outcome};
use crate::foreign::json::Json;
use crate::foreign::memory::List;
use crate::foreign::request::Request;
use crate::foreign::tags::{Tags, Text};
use crate::foreign::{ids, spans};
use crate::json::{ENVELOPES, ENVELOPES_MAX, decode_base64};

/// The id of a process within its trace, and the number of its resource.
type Process<'a> = (Text<'a>, usize);

pub(in crate::foreign) fn read_traces<'a>(body: &'a [u8], request: &mut Request<'a>) -> Outcome {
    // Reserve memory for values that are decoded from base64.
    request.budget().take(body.len())?;
    let mut json = Json::new(body, request.budget())?;
    let (mut span, mut processes) = (Span::new(request.budget()), List::new(request.budget()));
    while json.reader.peek().is_some() {
        find_traces(&mut json, 0, &mut |json| read_trace(json, &mut span, &mut processes, request))?;
    }
    json.finish(&mut request.converted)
}

/// Calls `read` for each trace of a download, or of those in a list or an envelope. OTLP beside them is skipped.
fn find_traces<'a>(
    json: &mut Json<'a>,
    depth: u32,
    read: &mut dyn FnMut(&mut Json<'a>) -> Outcome,
) -> Outcome {
    match json.reader.peek().filter(|_| depth <= ENVELOPES_MAX) {
        Some(b'[') => json.elements(|json| find_traces(json, depth + 1, read)),
        Some(b'{') => json.members(|json, name| match name {
            b"data" if json.reader.has_jaeger_traces() => json.elements(&mut *read),
            _ if ENVELOPES.contains(&name) => find_traces(json, depth + 1, read),
            _ => json.skip(),
        }),
        _ => json.skip(),
    }
}

/// Reads the trace twice, because its processes follow its spans.
fn read_trace<'a>(
    json: &mut Json<'a>,
    span: &mut Span<'a>,
    processes: &mut List<'a, Process<'a>>,
    request: &mut Request<'a>,
) -> Outcome {
    let start = json.reader.position();
    processes.clear();
    json.members(|json, name| match name {
        b"processes" => {
            json.entries(|json, id| processes.push((id, request.resource(read_process(json, span)?)?)))
        }
        _ => json.skip(),
    })?;
    processes.sort_unstable();
    json.reader.go_to(start);
    json.members(|json, name| match name {
        b"spans" => spans::in_json(json, request, |json, request| read_span(json, span, processes, request)),
        _ => json.skip(),
    })
}

fn read_span<'a>(
    json: &mut Json<'a>,
    span: &mut Span<'a>,
    processes: &[Process<'a>],
    request: &mut Request<'a>,
) -> Outcome {
    span.clear();
    json.members(|json, name| {
        match name {
            b"traceid" => span.head.trace_id = ids::from_hex("traceID", &json.text()?)?,
            b"spanid" => span.head.span_id = ids::from_hex("spanID", &json.text()?)?,
            b"parentspanid" => span.head.parent_id = ids::from_hex("parentSpanID", &json.text()?)?,
            b"operationname" => span.head.name = json.text()?,
            b"references" => json.elements(|json| span.references.push(read_reference(json)?))?,
            b"flags" => span.head.is_sampled = json.integer("flags")? & SAMPLED != 0,
            b"starttime" => span.head.start = read_nanos(json, "startTime")?,
            b"duration" => span.head.duration = read_nanos(json, "duration")?,
            b"tags" => read_tags(json, &mut span.tags)?,
            b"logs" => json.elements(|json| read_log(json, span))?,
            b"process" => span.origin.resource = request.resource(read_process(json, span)?)?,
            b"processid" => {
                let id = json.text()?;
                if let Ok(at) = processes.binary_search_by(|(other, _)| other.cmp(&id)) {
                    span.origin.resource = processes[at].1;
                }
            }
            _ => json.skip()?,
        }
        Ok(())
    })?;
    span.add_with_scope(request)
}

fn read_process<'a, 's>(json: &mut Json<'a>, span: &'s mut Span<'a>) -> Outcome<&'s Tags<'a>> {
    super::json::read_process(json, span, read_tags)
}

fn read_log<'a>(json: &mut Json<'a>, span: &mut Span<'a>) -> Outcome {
    let mut time = 0;
    span.fields.clear();
    json.members(|json, name| match name {
        b"timestamp" => read_nanos(json, "timestamp").map(|nanos| time = nanos),
        b"fields" => read_tags(json, &mut span.fields),
        _ => json.skip(),
    })?;
    span.end_log(time)
}

fn read_reference(json: &mut Json<'_>) -> Outcome<Reference> {
    let mut reference = Reference::default();
    json.members(|json, name| {
        match name {
            b"traceid" => reference.trace_id = ids::from_hex("traceID of a reference", &json.text()?)?,
            b"spanid" => reference.span_id = ids::from_hex("spanID of a reference", &json.text()?)?,
            b"reftype" => reference.follows = *json.text()? == *b"FOLLOWS_FROM",
            _ => json.skip()?,
        }
        Ok(())
    })?;
    Ok(reference)
}

fn read_tags<'a>(json: &mut Json<'a>, tags: &mut Tags<'a>) -> Outcome {
    json.elements(|json| {
        let (mut tag, mut of) = (Tag::default(), Text::default());
        json.members(|json, name| match name {
            b"key" => json.text().map(|key| tag.key = key),
            b"type" => json.text().map(|name| of = name),
            b"value" => json.text().map(|value| tag.text = value),
            _ => json.skip(),
        })?;
        let text = str::from_utf8(&tag.text).unwrap_or_default();
        let wrong = || Fault::cannot_be("the value of a tag", text.as_bytes());
        match &*of {
            b"bool" => (tag.of, tag.bool) = (TagType::Bool, text.parse().map_err(|_| wrong())?),
            b"int64" => (tag.of, tag.int) = (TagType::Int, text.parse().map_err(|_| wrong())?),
            b"float64" => (tag.of, tag.double) = (TagType::Double, text.parse().map_err(|_| wrong())?),
            b"binary" => {
                (tag.of, tag.bytes) = (TagType::Bytes, decode_base64(&tag.text).map_err(|_| wrong())?.into())
            }
            _ => {}
        }
        tag.push_to(tags)
    })
}

fn read_nanos(json: &mut Json<'_>, name: &str) -> Outcome<i128> {
    Ok(i128::from(json.integer(name)?) * 1000)
}
