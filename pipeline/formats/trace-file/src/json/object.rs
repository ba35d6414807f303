//! Recognises the format of a JSON object by its keys, and has it translated.

use std::borrow::Cow;
use std::ops::Range;

use memchr::memmem;
use serde_json::Value;
use vivace_otlp::foreign::Foreign;
use vivace_otlp::json::{Converted, JsonError, OTHER_SIGNALS, Reader, to_protobuf};

use super::text::line_ends;
use super::{console, data_frames, values};
use crate::log_prefixes::begins_spans;
use crate::output::{Output, Place};

const UNKNOWN: &str = "this JSON is in no known format of traces";
/// The keys that tell formats apart, with the following ones. An object may have millions of others.
const TELLING_KEYS: [&str; 10] = [
    "spans",
    "traceID",
    "processes",
    "traceId",
    "id",
    "context",
    "start_time",
    "parent_id",
    "SpanContext",
    "StartTime",
];
/// A log line may have `traceId` and `id`, too. A span of Zipkin has one of these keys, or annotations, or only
/// the keys of the next list.
const ONLY_ZIPKIN_KEYS: [&str; 3] = ["localEndpoint", "remoteEndpoint", "binaryAnnotations"];
const OTHER_ZIPKIN_KEYS: [&str; 13] = [
    "traceId",
    "traceIdHigh",
    "id",
    "parentId",
    "name",
    "kind",
    "timestamp",
    "timestamp_millis",
    "duration",
    "tags",
    "annotations",
    "debug",
    "shared",
];
/// The keys under which a JSON logger writes its message.
const MESSAGE_KEYS: [&str; 4] = ["msg", "message", "event", "log"];
/// A span id has 16 digits, of which senders may leave out leading zeros.
const QUOTED_ID_BYTES: Range<usize> = 13..19;

/// What a key says about its object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Envelope,
    Resources,
    Scopes,
    Spans,
    /// What the spans of a resource or scope have in common.
    Origin,
    JaegerTraces,
    TraceId,
    Other,
}

impl Key {
    /// `value` is the first byte of its value.
    pub(super) fn of(name: &[u8], value: Option<u8>) -> Self {
        match (name, value) {
            (b"trace" | b"result", Some(b'{')) => Self::Envelope,
            // A log line may count batches.
            (b"resourceSpans" | b"resource_spans", _) | (b"batches", Some(b'[' | b'n')) => Self::Resources,
            (
                b"scopeSpans"
                | b"scope_spans"
                | b"instrumentationLibrarySpans"
                | b"instrumentation_library_spans",
                _,
            ) => Self::Scopes,
            (b"spans", Some(b'[')) => Self::Spans,
            (b"resource" | b"scope" | b"instrumentationLibrary" | b"schemaUrl" | b"schema_url", _) => {
                Self::Origin
            }
            (b"data", Some(b'[')) => Self::JaegerTraces,
            (b"traceId" | b"traceID", _) => Self::TraceId,
            _ => Self::Other,
        }
    }
}

enum Format {
    /// OTLP or Jaeger's download, as the OTLP port takes them.
    Request,
    Resource,
    JaegerTrace,
    ZipkinSpan(Foreign),
    DataFrames,
    Console(fn(&Value) -> Value),
    /// These bytes are the object under `data`, as in the answers of Aspire.
    Data(Range<usize>),
    /// A line of a JSON logger, with spans as its message.
    Logged(String),
    /// Logs, metrics, or a resource without spans.
    NoSpans,
    Unknown,
}

/// Hands on the spans of an object that begins in this line.
pub(super) fn translate(object: &[u8], line: u64, output: &mut Output<'_>) {
    let format = format_of(object);
    // An import could not be corrected after it had replaced characters, as the spans would then be duplicates.
    if let Err(error) = str::from_utf8(object) {
        output.report.is_recognised |= !matches!(format, Ok(Format::Unknown | Format::NoSpans) | Err(_));
        let place = Place::Lines(line + line_ends(&object[..error.valid_up_to()]), 0);
        return output.problem(place, "the text is not UTF-8: save it as UTF-8");
    }

    match format {
        Ok(Format::Data(bytes)) => {
            let line = line + line_ends(&object[..bytes.start]);
            translate_as(format_of(&object[bytes.clone()]), &object[bytes], line, output);
        }
        Ok(Format::Logged(message)) => {
            translate_as(format_of(message.as_bytes()), message.as_bytes(), line, output)
        }
        format => translate_as(format, object, line, output),
    }
}

fn translate_as(format: Result<Format, JsonError>, object: &[u8], line: u64, output: &mut Output<'_>) {
    let place_in = |json: &[u8], at: usize| Place::Lines(line + line_ends(json.get(..at).unwrap_or(json)), 0);
    let wrapped =
        |before: &str, after: &str| Cow::from([before.as_bytes(), object, after.as_bytes()].concat());
    let start = Place::Lines(line, 0);
    let (json, foreign) = match format {
        Ok(Format::Request) => (object.into(), None),
        Ok(Format::Resource) => (wrapped("{\"resourceSpans\":[", "]}"), None),
        Ok(Format::JaegerTrace) => (wrapped("{\"data\":[", "]}"), Some(Foreign::JaegerDownload)),
        Ok(Format::ZipkinSpan(version)) => (wrapped("[", "]"), Some(version)),
        Ok(Format::DataFrames) => return translate_frames(object, line, output),
        Ok(Format::NoSpans) => return,
        Ok(Format::Console(_)) if !output.limits.allows(values::memory(object)) => return,
        Ok(Format::Console(to_otlp)) => match console::parse(object) {
            Ok(span) => (to_otlp(&span).to_string().into_bytes().into(), None),
            Err(error) => return output.problem(start, error),
        },
        Ok(Format::Unknown | Format::Data(_) | Format::Logged(_)) => {
            return output.unreadable(start, UNKNOWN);
        }
        Err(error) => return output.unreadable(place_in(object, error.at), error.reason),
    };
    match convert(&json, foreign, output) {
        // Grafana has a list `data`, like Jaeger.
        Ok(Converted { unknown_key: Some(_), .. }) if data_frames::may_be_in(object) => {
            translate_frames(object, line, output)
        }
        Ok(Converted { unknown_key: Some(key), .. }) => {
            output.problem(start, format_args!("there are no spans, but the unknown key {key}"));
        }
        Ok(part) => output.spans(part, &|at| place_in(&json, at)),
        Err(error) => {
            output.report.is_recognised = true;
            output.problem(place_in(&json, error.at), error.reason);
        }
    }
}

fn translate_frames(object: &[u8], line: u64, output: &mut Output<'_>) {
    if !output.limits.allows(values::memory(object)) {
        return;
    }
    let mut visit = |request: String| {
        translate(request.as_bytes(), line, output);
        !output.limits.is_stopped()
    };
    match values::parse(object).map(|json| data_frames::find(&json, &mut visit)) {
        Ok(0) => output.problem(Place::Lines(line, 0), UNKNOWN),
        Ok(_) => {}
        Err(error) => output.problem(Place::Lines(line, 0), error),
    }
}

fn convert(json: &[u8], foreign: Option<Foreign>, output: &Output<'_>) -> Result<Converted, JsonError> {
    let translate = |format| {
        output.translate(format, json).map_err(|error| JsonError { reason: error.to_string(), at: 0 })
    };
    let mut part = foreign.map_or_else(|| to_protobuf(json), translate)?;
    if part.has_jaeger_downloads {
        part.append(translate(Foreign::JaegerDownload)?);
    }
    Ok(part)
}

fn format_of(object: &[u8]) -> Result<Format, JsonError> {
    let (mut json, mut names, mut is_empty) = (Reader::new(object), Vec::<&str>::new(), true);
    let mut inner = Format::Unknown;
    let mut has_foreign_key = false;
    let mut has_long_id = false;
    let mut has_message = false;
    json.expect(b'{')?;
    while json.next_member(b'}')? {
        let name = json.name()?;
        match Key::of(&name, json.peek()) {
            Key::Envelope | Key::Resources | Key::JaegerTraces => return Ok(Format::Request),
            Key::Scopes => return Ok(Format::Resource),
            key => {
                is_empty &=
                    key == Key::Origin || OTHER_SIGNALS.iter().any(|signal| *signal.as_bytes() == *name)
            }
        }

        let mut telling = TELLING_KEYS.into_iter().chain(ONLY_ZIPKIN_KEYS).chain(OTHER_ZIPKIN_KEYS);
        names.extend(telling.find(|key| *key.as_bytes() == *name && !names.contains(key)));

        has_foreign_key |= !OTHER_ZIPKIN_KEYS.iter().any(|key| *key.as_bytes() == *name);
        let is_message = MESSAGE_KEYS.iter().any(|key| key.as_bytes().eq_ignore_ascii_case(&name));
        has_message |= is_message;

        let value = json.raw()?;
        has_long_id |= *name == *b"id" && QUOTED_ID_BYTES.contains(&value.len());
        if *name == *b"data" && value.starts_with(b"{") && !matches!(inner, Format::Logged(_)) {
            inner = Format::Data(json.position() - value.len()..json.position());
        } else if is_message
            && let Ok(message) = values::parse::<String>(value)
            && begins_spans(message.as_bytes())
        {
            inner = Format::Logged(message);
        }
    }

    let has = |name: &str| names.contains(&name);
    let has_any = |keys: &[&str]| keys.iter().copied().any(has);
    let is_sparse_span = !has_foreign_key && (has_long_id || has("timestamp"));
    let mentions = |text: &str| memmem::find(object, text.as_bytes()).is_some();
    let is_annotated_span =
        has("annotations") && ((has("duration") && !has_message) || mentions("\"value\""));
    let suits_zipkin = has_any(&ONLY_ZIPKIN_KEYS) || is_annotated_span || is_sparse_span;

    Ok(if is_empty {
        Format::NoSpans
    } else if has("spans") && (has("traceID") || has("processes")) {
        Format::JaegerTrace
    } else if has("traceId") && has("id") && suits_zipkin {
        let is_v1 =
            !has("localEndpoint") && !has("tags") && (has("binaryAnnotations") || mentions("\"endpoint\""));
        Format::ZipkinSpan(if is_v1 { Foreign::ZipkinV1Json } else { Foreign::ZipkinV2Json })
    } else if has("context") && has("start_time") && has("parent_id") {
        Format::Console(console::of_python)
    } else if has("SpanContext") && has("StartTime") {
        Format::Console(console::of_go)
    } else if matches!(inner, Format::Data(_)) && (mentions("\"processes\"") || mentions("\"resourceSpans\""))
    {
        inner
    } else if data_frames::may_be_in(object) {
        Format::DataFrames
    } else {
        inner
    })
}
