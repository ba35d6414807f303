//! How much memory a command may take for traces, so that it refuses one instead of being killed.

use std::sync::LazyLock;

use anyhow::{Result, anyhow};
use rustix::process::{Resource, getrlimit};
use serde::de::DeserializeOwned;
use vivace_api::Response;
use vivace_memory::Limit;
use vivace_model::ByteSize;
use vivace_otlp::decoded;
use vivace_otlp::wire::Fields;
use vivace_proto::tempopb::TraceByIdResponse;

/// Traces get one N-th of the limit. The rest is for the program, its buffers, and the reserve of growing lists.
const BUDGET_ONE_IN: u64 = 2;
/// `ulimit` counts address space, which freed and growing buffers take about twice as much of as of memory.
const ADDRESS_SPACE_FACTOR: u64 = 2;
/// A trace that is drawn or divided into lines is in memory this many times.
const COPIES: usize = 2;
/// Memory of an object as a message, in a list that doubles. Large answers consist of small objects, such as samples.
const OBJECT_BYTES: usize = 80;
/// The field of a `TraceByIdResponse` that has the trace.
const TRACE_FIELD: u32 = 1;

/// The limit that a server would have here, or that of `ulimit` if it is lower.
static LIMIT: LazyLock<u64> = LazyLock::new(|| {
    let setting = std::env::var("VIVACE_MEMORY_LIMIT").ok().and_then(|size| size.parse().ok());
    let limit = Limit::detect(setting.unwrap_or(ByteSize(0)));
    let of_process =
        [Resource::Data, Resource::As].into_iter().filter_map(|resource| getrlimit(resource).current);
    of_process.map(|bytes| bytes / ADDRESS_SPACE_FACTOR).fold(limit.bytes.0, u64::min)
});

/// The bytes that traces may take.
pub(super) fn budget() -> usize {
    ByteSize(*LIMIT / BUDGET_ONE_IN).as_usize()
}

/// Fails unless `what` can have this many bytes.
pub(super) fn check(what: &str, bytes: usize) -> Result<()> {
    if bytes > budget() { Err(exceeded_by(what)) } else { Ok(()) }
}

/// The error for something that does not fit.
pub(super) fn exceeded_by(what: &str) -> anyhow::Error {
    let mebibytes = budget() >> 20;
    anyhow!(
        "{what} needs more memory than the {mebibytes} MiB that this command may use under its memory limit"
    )
}

/// Decodes an answer in JSON, if there is memory for its messages.
pub(super) fn decode_json<T: DeserializeOwned>(response: &Response) -> Result<T> {
    let objects = response.body.iter().filter(|byte| **byte == b'{').count();
    check("the answer", response.body.len() + objects * OBJECT_BYTES)?;
    Ok(response.json()?)
}

/// Decodes the answer of a lookup by id, if there is memory for it.
pub(super) fn decode_trace(response: &Response) -> Result<TraceByIdResponse> {
    let traces =
        Fields::new(&response.body).map_while(Result::ok).filter(|field| field.number == TRACE_FIELD);
    let bytes: usize = traces.filter_map(|field| field.bytes().ok()).map(decoded::of_traces).sum();
    check("the trace", response.body.len() + bytes * COPIES)?;
    Ok(response.protobuf()?)
}
