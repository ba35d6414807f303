//! Recognises the format of a JSON object by its keys, and has it translated.

use std::borrow::Cow;

use memchr::memmem;
use vivace_otlp::foreign::Foreign;
use vivace_otlp::json::{Converted, JsonError, OTHER_SIGNALS, Reader, to_protobuf};

use super::data_frames;
use super::text::line_ends;
use crate::output::{Output, Place};

const UNKNOWN: &str = "this JSON is in no known format of traces";
/// The keys that tell Jaeger's and Zipkin's formats apart. An object may have millions of others.
const TELLING_KEYS: [&str; 8] =
    ["spans", "traceID", "processes", "traceId", "id", "localEndpoint", "tags", "binaryAnnotations"];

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
            (b"resourceSpans" | b"resource_spans" | b"batches", _) => Self::Resources,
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
    /// Logs, metrics, or a resource without spans.
    NoSpans,
    Unknown,
}

/// Hands on the spans of an object that begins in this line.
pub(super) fn translate(object: &[u8], line: u64, output: &mut Output<'_>) {
    let place_in = |json: &[u8], at: usize| Place::Lines(line + line_ends(json.get(..at).unwrap_or(json)), 0);
    let wrapped =
        |before: &str, after: &str| Cow::from([before.as_bytes(), object, after.as_bytes()].concat());
    let start = Place::Lines(line, 0);
    let (json, foreign) = match format_of(object) {
        Ok(Format::Request) => (object.into(), None),
        Ok(Format::Resource) => (wrapped("{\"resourceSpans\":[", "]}"), None),
        Ok(Format::JaegerTrace) => (wrapped("{\"data\":[", "]}"), Some(Foreign::JaegerDownload)),
        Ok(Format::ZipkinSpan(version)) => (wrapped("[", "]"), Some(version)),
        Ok(Format::DataFrames) => return translate_frames(object, line, output),
        Ok(Format::NoSpans) => return,
        Ok(Format::Unknown) => return output.problem(start, UNKNOWN),
        Err(error) => return output.problem(place_in(object, error.at), error.reason),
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
    if !output.limits.allows(data_frames::memory(object)) {
        return;
    }
    let mut visit = |request: String| {
        translate(request.as_bytes(), line, output);
        !output.limits.is_stopped()
    };
    match serde_json::from_slice(object).map(|json| data_frames::find(&json, &mut visit)) {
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
        names.extend(TELLING_KEYS.into_iter().find(|key| *key.as_bytes() == *name && !names.contains(key)));
        json.skip()?;
    }
    let has = |name: &str| names.contains(&name);
    let mentions = |text: &str| memmem::find(object, text.as_bytes()).is_some();
    Ok(if is_empty {
        Format::NoSpans
    } else if has("spans") && (has("traceID") || has("processes")) {
        Format::JaegerTrace
    } else if has("traceId") && has("id") {
        let is_v1 =
            !has("localEndpoint") && !has("tags") && (has("binaryAnnotations") || mentions("\"endpoint\""));
        Format::ZipkinSpan(if is_v1 { Foreign::ZipkinV1Json } else { Foreign::ZipkinV2Json })
    } else if data_frames::may_be_in(object) {
        Format::DataFrames
    } else {
        Format::Unknown
    })
}
