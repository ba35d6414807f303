//! `POST /api/trace-file`: reads a file for the web page, and stores nothing.
//! Owns: its limits and the answer. Does not own: the formats (vivace-trace-file).

use std::cell::{OnceCell, RefCell};
use std::io::{self, Write};
use std::ops::ControlFlow;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use futures::TryStreamExt;
use schemars::JsonSchema;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Operation, Parameter, omit_none};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::lookup::pasted_trace;
use vivace_endpoint::request::typed::ParameterSet;
use vivace_endpoint::response::encoded_body::Encoded;
use vivace_endpoint::response::json::Object;
use vivace_endpoint::response::otlp_json::{Dialect, resource_spans};
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_input::PastedTrace;
use vivace_memory::{MemoryExhausted, Part, Permit};
use vivace_model::{ByteSize, TraceId, UnixNanos, WorkBudget};
use vivace_proto::otlp::trace::TracesData;
use vivace_query::{QueryError, compute};
use vivace_trace::outline::{Outline, OutlineBuilder, WaitRows};
use vivace_trace_file::{Contents, EncodedTrace, ReadLimits, ReadReport, TraceSummary};

use super::outline_handlers::outline_format::{Format, OutlineAnswer};
use crate::tempo::json::trace_schemas::ResourceSpans;

/// Largest file, also after decompression. The page has the same number.
const FILE_BYTES_MAX: ByteSize = ByteSize::mib(64);
/// Spans in JSON are several times larger than in protobuf.
const ANSWER_BYTES_MAX: ByteSize = ByteSize::mib(256);
const LISTED_MAX: usize = 1000;
/// Memory of a span in the outline.
const OUTLINE_SPAN_BYTES: usize = 256;

const TRACE_FILE: Operation = Operation {
    method: "post",
    path: "/api/trace-file",
    summary: "The traces of a file",
    description: "The body is a saved trace file of any supported format. Nothing is stored.",
    query: FileParameters::declared,
    body: Some(Content::FILE),
    response: Some(Content::json::<TraceFile>()),
    errors: &[(422, "The file has over 64 MiB, also after decompression, or needs too much memory.")],
    headers: &[],
    ..Operation::GET
};

parameters! {
    struct FileParameters {
        id: Option<String> = Parameter::text("id", "Reads only the trace with this id."),
    }
}

/// What a trace file contains.
#[derive(JsonSchema)]
#[schemars(rename_all = "camelCase", transform = omit_none)]
#[allow(dead_code, reason = "it describes what `write` writes")]
struct TraceFile {
    /// Its first 1,000 traces.
    traces: Vec<TraceSummary>,
    /// Whether it has more.
    has_more: bool,
    /// What could not be read, in sentences.
    problems: Vec<String>,
    /// The spans, if there is only one trace.
    resource_spans: Option<Vec<ResourceSpans>>,
    /// The binary outline of that trace, in base64.
    outline: Option<String>,
}

pub(super) fn endpoint() -> Endpoint {
    Endpoint::new(TRACE_FILE, post(answer))
}

async fn answer(
    ApiRequest { api, caller, params, .. }: ApiRequest,
    body: Body,
) -> Result<Response, ApiError> {
    let id = FileParameters::read(&params).id.as_deref().map(pasted_trace).transpose()?;
    let mut memory = api.memory.empty(Part::Answers);
    let file = receive(body, &mut memory).await?;
    let mut encoded = Encoded::new(&api.memory, ANSWER_BYTES_MAX);
    let now = api.now();
    // The work ends when the client has gone, or at the timeout of queries.
    let budget = WorkBudget::unlimited();
    let _cancel = budget.cancel_on_drop();
    let work = compute(move || {
        let (mut contents, report) = read(&file, id.as_ref(), now, &budget, &mut memory)?;
        drop(file);

        let only = contents.take_only().map(|trace| decode(trace, &mut memory)).transpose()?;
        match write(&mut encoded, &contents, &report, only).map_err(|_| encoded.failure()) {
            Err(QueryError::TooLarge(_)) => Err(too_large()),
            written => written.map(|()| encoded.into_body()),
        }
    });
    let body = api.engine.as_one_query(&caller, "trace file", |_| work).await?;
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

async fn receive(body: Body, memory: &mut Permit) -> Result<Vec<u8>, QueryError> {
    let (mut chunks, mut file) = (body.into_data_stream(), Vec::new());
    let broken = |error| QueryError::Invalid(format!("the file did not arrive: {error}"));
    while let Some(chunk) = chunks.try_next().await.map_err(broken)? {
        if file.len() + chunk.len() > FILE_BYTES_MAX.as_usize() {
            return Err(too_large());
        }
        memory.grow(chunk.len())?;
        file.extend_from_slice(&chunk);
    }
    Ok(file)
}

fn read(
    mut file: &[u8],
    id: Option<&PastedTrace>,
    now: UnixNanos,
    budget: &WorkBudget,
    memory: &mut Permit,
) -> Result<(Contents, ReadReport), QueryError> {
    let (of_reader, mut of_spans, refusal) =
        (RefCell::new(memory.split(0)), memory.split(0), OnceCell::new());
    let grow_to = |permit: &mut Permit, bytes: usize| {
        bytes <= permit.bytes() || permit.resize(bytes).map_err(|short| refusal.set(short)).is_ok()
    };
    let reserve = |bytes| budget.check().is_ok() && grow_to(&mut of_reader.borrow_mut(), bytes);
    let (limits, mut contents) =
        (ReadLimits::new(FILE_BYTES_MAX.as_u64(), &reserve), Contents::new(LISTED_MAX));
    let report = vivace_trace_file::read(&mut file, &limits, now, &mut |span| {
        if id.is_none_or(|id| id.matches(span.trace_id)) {
            contents.add(span);
        }
        let goes_on =
            budget.check().is_ok() && grow_to(&mut of_spans, contents.only.bytes().next_power_of_two());
        if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    match refusal.get() {
        Some(short) => Err(refusal_of(*short)),
        None if budget.check().is_err() => Err(QueryError::Stopped),
        None if limits.is_too_large() => Err(too_large()),
        None if report.spans == 0 => Err(QueryError::Invalid(report.no_spans("the file"))),
        None if contents.traces().is_empty() => {
            Err(QueryError::Invalid("the file has no trace with this id".into()))
        }
        None => Ok((contents, report)),
    }
}

/// Decodes the trace of a file, if there is memory for its messages and its outline.
fn decode(trace: EncodedTrace, memory: &mut Permit) -> Result<(TraceId, TracesData), QueryError> {
    let bytes = trace.protobuf.len() + trace.decoded_bytes() + trace.spans * OUTLINE_SPAN_BYTES;
    memory.resize(bytes).map_err(refusal_of)?;

    let id = trace.id;
    Ok((id, trace.decode().map_err(|error| QueryError::Invalid(error.to_string()))?))
}

/// A file that can never fit has a remedy of its own.
fn refusal_of(short: MemoryExhausted) -> QueryError {
    if !short.never {
        return short.into();
    }

    QueryError::TooLarge(format!(
        "the file needs more memory once it is decoded than the server has for it ({}): open it with `vivace trace FILE`",
        short.setting
    ))
}

fn too_large() -> QueryError {
    QueryError::TooLarge(format!(
        "the file is too large: the limit is {FILE_BYTES_MAX}, also after decompression"
    ))
}

fn write(
    out: &mut impl Write,
    contents: &Contents,
    report: &ReadReport,
    only: Option<(TraceId, TracesData)>,
) -> io::Result<()> {
    Object::write(out, |object| {
        serde_json::to_writer(object.field("traces")?, &contents.traces())?;
        write!(object.field("hasMore")?, "{}", contents.has_more)?;
        serde_json::to_writer(object.field("problems")?, &report.problems())?;
        let Some((trace_id, trace)) = only else { return Ok(()) };
        object.list("resourceSpans", &trace.resource_spans, |out, spans| {
            resource_spans(out, spans, Dialect::Protobuf)
        })?;
        let mut spans = OutlineBuilder::default();
        spans.add_spans(&trace.resource_spans, false);
        let (outline, mut binary) = (Outline::new(spans, usize::MAX, WaitRows::Included), Vec::new());
        OutlineAnswer { outline, trace_id, message: None }.write(Format::Binary, &mut binary)?;
        object.bytes("outline", &binary)
    })
}
