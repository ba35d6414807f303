//! How a span ended, by its status, the status code of its protocol, and its exceptions.

use vivace_model::conventions::SpanFields;

use super::keys;
use super::role::Outcome;
use super::table::{Field, Scalar, SpanTable};
use crate::span_tree::{CLIENT, SERVER};

/// OTLP's number of the status with which an application declares a success.
const STATUS_OK: i32 = 1;
/// OTLP's number of the status of an error.
pub(super) const STATUS_ERROR: i32 = 2;

/// The name of the event that records an exception.
pub const EXCEPTION_EVENT: &str = "exception";
/// Such an event must have one of these attributes.
const EXCEPTION_KEYS: [&str; 2] = ["exception.type", "exception.message"];

/// The codes of gRPC that put the blame on the caller.
pub const GRPC_REFUSALS: [(i64, &str); 8] = [
    (3, "INVALID_ARGUMENT"),
    (5, "NOT_FOUND"),
    (6, "ALREADY_EXISTS"),
    (7, "PERMISSION_DENIED"),
    (8, "RESOURCE_EXHAUSTED"),
    (9, "FAILED_PRECONDITION"),
    (11, "OUT_OF_RANGE"),
    (16, "UNAUTHENTICATED"),
];
/// The codes of gRPC that the semantic conventions count as errors of a server.
const GRPC_FAILURES: [(i64, &str); 6] = [
    (2, "UNKNOWN"),
    (4, "DEADLINE_EXCEEDED"),
    (12, "UNIMPLEMENTED"),
    (13, "INTERNAL"),
    (14, "UNAVAILABLE"),
    (15, "DATA_LOSS"),
];

/// The outcome of each span.
///
/// # Errors
/// As [`SpanTable::fill`].
pub fn outcomes<'a, S: SpanTable<'a>>(spans: &S) -> Result<Vec<Outcome>, S::Error> {
    // An RPC may also have the 200 of its transport, so its code is first.
    let mut codes = spans.first(&keys::RPC_STATUS.map(Field::Span), of_rpc_code)?;
    for key in keys::HTTP_STATUS {
        spans.fill(Field::Span(key), &mut codes, of_http_code)?;
    }
    let exceptions =
        spans.first(&[Field::EventName], |name| (name.text()? == EXCEPTION_EVENT).then_some(()))?;

    let rows = spans.kinds().iter().enumerate();
    Ok(rows
        .map(|(row, kind)| outcome(*kind, spans.status(row), codes[row], exceptions[row].is_some()))
        .collect())
}

/// Whether a span of an outline has failed. `kind` and `status` are OTLP's numbers.
pub fn has_failed(kind: u8, status: i32, span: &impl SpanFields) -> bool {
    // Most spans of a large trace are internal, and need no attribute.
    if !matches!(kind, SERVER | CLIENT) {
        return status == STATUS_ERROR;
    }

    let of_rpc = keys::RPC_STATUS.iter().filter_map(|key| of_rpc_code(Scalar::Text(&span.attribute(key)?)));
    let of_http =
        keys::HTTP_STATUS.iter().filter_map(|key| of_http_code(Scalar::Text(&span.attribute(key)?)));
    // An outline does not read the names of events.
    let has_exception = EXCEPTION_KEYS.iter().any(|key| span.event_attribute(key).is_some());

    outcome(kind, status, of_rpc.chain(of_http).next(), has_exception) == Outcome::Failed
}

const fn outcome(kind: u8, status: i32, of_code: Option<Outcome>, has_exception: bool) -> Outcome {
    match (status, of_code) {
        (STATUS_ERROR, _) => Outcome::Failed,
        (_, Some(Outcome::Refused)) => Outcome::Refused,
        (STATUS_OK, _) => Outcome::Ok,
        (_, Some(Outcome::Failed)) if matches!(kind, SERVER | CLIENT) => Outcome::Failed,
        (_, None) if kind == SERVER && has_exception => Outcome::Failed,
        _ => Outcome::Ok,
    }
}

/// Whether a string is a status code with which HTTP or gRPC report a failure.
#[must_use]
pub fn is_failure_code(code: &str) -> bool {
    let code = Scalar::Text(code);
    of_rpc_code(code).or_else(|| of_http_code(code)) == Some(Outcome::Failed)
}

/// `OK` proves nothing: Python's gRPC server sets it when a call begins, and leaves it after an exception.
fn of_rpc_code(code: Scalar<'_>) -> Option<Outcome> {
    let number = code.number();
    let is_code = |known: &(i64, &str)| number == Some(known.0) || code.text() == Some(known.1);

    if GRPC_REFUSALS.iter().any(is_code) {
        return Some(Outcome::Refused);
    }
    GRPC_FAILURES.iter().any(is_code).then_some(Outcome::Failed)
}

fn of_http_code(code: Scalar<'_>) -> Option<Outcome> {
    match code.number()? {
        100..400 => Some(Outcome::Ok),
        400..500 => Some(Outcome::Refused),
        500..600 => Some(Outcome::Failed),
        _ => None,
    }
}
