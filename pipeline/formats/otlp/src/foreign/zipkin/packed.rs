//! Unpacks the events and links that the collector's Zipkin exporter writes as text, with `|` between their parts.
//! Text that only looks like that stays whole: as the name of its event, or as an attribute.

use crate::foreign::fault::{Fault, Outcome};
use crate::foreign::ids;
use crate::foreign::json::Json;
use crate::foreign::message::Message;
use crate::foreign::tags::{Tags, Text, Value};
use crate::schema::{event, link, span};

/// Writes an annotation, which may be `name|attributes|dropped`.
pub(super) fn put_event(nanos: i128, text: &[u8], out: &mut Message<'_>) -> Outcome {
    if let Some((name, rest)) = split_first(text) {
        let fields = (event::ATTRIBUTES, event::DROPPED_ATTRIBUTES);
        if is_unpacked(out.put_event(nanos, name, |out| put_attributes(rest, fields, out)))? {
            return Ok(());
        }
    }
    out.put_event(nanos, text, |_| Ok(()))
}

/// Takes the tags `otlp.link.0`, `otlp.link.1`, … and writes them as links.
pub(super) fn put_links(tags: &mut Tags<'_>, out: &mut Message<'_>) -> Outcome {
    let mut key = Text::from(b"otlp.link.0");
    for next in 1_usize.. {
        let Some(text) = tags.get(&key).and_then(Value::text) else { break };
        if is_unpacked(out.put_message(span::LINKS, |out| put_link(text, out)))? {
            tags.take(&key);
        }
        key = format!("otlp.link.{next}").into_bytes().into();
    }
    Ok(())
}

/// Writes `trace id|span id|trace state|attributes|dropped`.
fn put_link(text: &[u8], out: &mut Message<'_>) -> Outcome {
    let (trace_id, rest) = split_first(text).ok_or_else(not_packed)?;
    let (span_id, rest) = split_first(rest).ok_or_else(not_packed)?;
    let (state, rest) = split_first(rest).ok_or_else(not_packed)?;
    out.put_bytes(link::TRACE_ID, &ids::from_hex::<u128>("trace id", trace_id)?.to_be_bytes())?;
    out.put_bytes(link::SPAN_ID, &ids::from_hex::<u64>("span id", span_id)?.to_be_bytes())?;
    out.put_bytes(link::TRACE_STATE, state)?;
    put_attributes(rest, (link::ATTRIBUTES, link::DROPPED_ATTRIBUTES), out)
}

/// Writes `attributes|dropped` as these two fields. The attributes are JSON, and may contain `|`.
fn put_attributes(text: &[u8], fields: (u32, u32), out: &mut Message<'_>) -> Outcome {
    let mut json = Json::new(text, out.budget())?;
    if !json.reader.take_null() {
        json.entries(|json, key| json.value()?.put(out, fields.0, &key))?;
    }
    json.reader.expect(b'|')?;
    let dropped: u32 = json.reader.word()?.parse().map_err(|_| not_packed())?;
    if json.reader.peek().is_some() {
        return Err(not_packed());
    }
    out.put_number(fields.1, dropped.into())
}

fn split_first(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = text.iter().position(|byte| *byte == b'|')?;
    Some((&text[..at], &text[at + 1..]))
}

const fn not_packed() -> Fault {
    Fault::Wrong(String::new())
}

/// Propagates only faults that end the translation.
fn is_unpacked(written: Outcome) -> Outcome<bool> {
    match written {
        Ok(()) => Ok(true),
        Err(Fault::At(_) | Fault::Wrong(_)) => Ok(false),
        Err(fault) => Err(fault),
    }
}
