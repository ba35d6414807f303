//! What the rules know of a single span, and when it is joined with its parent.

use std::time::Duration;

use vivace_model::conventions::{METHODS, bare_method, is_health_check};

use super::keys;
use super::outcome::STATUS_ERROR;
use super::role::{Call, Outcome};
use super::table::{Field, SpanTable, TextColumn, fingerprint, fingerprints};
use crate::span_tree::{CLIENT, PRODUCER};

/// A span is not joined with a parent that starts further from it.
pub const PARENT_REACH: Duration = Duration::from_hours(24);
/// It covers the skew of clocks, and the wait in a queue that keeps up.
pub const CLOSE_SLACK: Duration = Duration::from_mins(2);
pub(super) const CLOSE_SLACK_NANOS: u64 = CLOSE_SLACK.as_nanos() as u64;

/// Go's otelsql and otelhttptrace make these client spans around or within each call.
const DRIVER_STEPS: [&str; 9] = [
    "sql.conn.reset_session",
    "sql.rows",
    "http.getconn",
    "http.dns",
    "http.connect",
    "http.tls",
    "http.headers",
    "http.send",
    "http.receive",
];
/// The HTTP status code with which a WebSocket begins.
const SWITCHING_PROTOCOLS: i64 = 101;
/// A gRPC call that is no stream has a request and a response.
const UNARY_MESSAGES: i64 = 2;

/// What the rules know of a span. Whoever has its trace sets the public fields.
#[derive(Clone, Copy, Debug, Default)]
pub struct Facts {
    /// The position of its parent, if that is there.
    pub parent: Option<u32>,
    /// Whether it names no parent.
    pub is_root: bool,
    /// Unix nanoseconds.
    pub start: u64,
    /// Not before the start.
    pub end: u64,
    pub(crate) is_hidden: bool,
    pub(crate) kind: u8,
    /// Equal for the spans of one instance.
    pub(crate) instance: u64,
    /// Equal for spans that do the same.
    pub(crate) operation: u32,
    pub(crate) outcome: Outcome,
    pub(crate) failure: Failure,
    /// What it calls, unless a span around or within it stands for the same call.
    pub(crate) call: Option<Call>,
    pub(crate) has_peer: bool,
    /// It waits for messages.
    pub(crate) is_poll: bool,
    /// It names a message, or links to its sender. Only known for polls.
    pub(crate) has_message: bool,
    /// It is an HTTP call that may come from a browser.
    pub(crate) is_fetch: bool,
    /// Its operation is that of a health check.
    pub(crate) is_probe: bool,
    pub(crate) switches_protocols: bool,
    /// It is a gRPC stream, or has server-sent events.
    pub(crate) is_stream: bool,
}

/// What a failed span says of the cause.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Failure {
    /// A hash of its reason; 0 without one.
    pub(super) reason: u32,
    pub(super) is_cancellation: bool,
    /// It has nothing but an HTTP status code, and is not named like a call.
    pub(super) is_status_code: bool,
    /// Servers like FastAPI write a response in a span of its own, which fails with the status of the response.
    pub(super) is_of_response: bool,
}

/// What follows from an operation alone.
#[derive(Clone, Copy, Default)]
struct OperationFacts {
    is_probe: bool,
    is_http: bool,
    is_driver_step: bool,
}

/// What a span does with messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Messaging {
    Receive,
    Settle,
    Other,
}

impl Messaging {
    fn of(operation: &str) -> Self {
        match operation {
            "receive" => Self::Receive,
            "settle" => Self::Settle,
            _ => Self::Other,
        }
    }
}

impl Facts {
    /// Forgets all but its times and its place, which a mask does not hide.
    pub fn hide(&mut self) {
        let Self { parent, start, end, .. } = *self;
        *self = Self { parent, start, end, is_hidden: true, ..Self::default() };
    }

    pub(super) fn has_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    /// The position of its parent, if that is visible and in the same instance.
    pub(super) fn local_parent(&self, spans: &[Self]) -> Option<usize> {
        let position = self.parent? as usize;
        let parent = &spans[position];
        (parent.instance == self.instance && !parent.is_hidden && !self.is_hidden).then_some(position)
    }
}

impl Failure {
    pub(crate) fn of(name: &str, reason: &str) -> Self {
        let is_code = |text: &str| text.parse::<u16>().is_ok();
        let is_http_code = reason.strip_prefix("HTTP ").is_some_and(is_code);
        // A call is named `GET /path`, and a step of its server `GET /path send`.
        let is_call = is_http(name) && name.trim_start_matches("HTTP ").split(' ').count() <= 2;

        Self {
            reason: if reason.is_empty() { 0 } else { fingerprint(reason) as u32 },
            is_cancellation: tells_of_cancellation(reason),
            is_status_code: is_http_code && !is_call,
            is_of_response: name.ends_with(" http send")
                && (reason.is_empty() || is_http_code || is_code(reason)),
        }
    }
}

/// The facts of each span, still without its times and its place.
///
/// # Errors
/// As [`SpanTable::fill`].
pub fn read_facts<'a, S: SpanTable<'a>>(
    spans: &S,
    operations: &TextColumn<'_>,
    peers: &TextColumn<'_>,
    outcomes: &[Outcome],
) -> Result<Vec<Facts>, S::Error> {
    let instances = instances(spans)?;
    let is_backend = backends(spans)?;
    let switches = spans
        .first(&keys::HTTP_STATUS.map(Field::Span), |code| Some(code.number()? == SWITCHING_PROTOCOLS))?;
    let streams = streams(spans)?;

    let mut systems =
        spans.first(&keys::DATABASE.map(Field::Span), |name| name.text().and(Some(Call::Database)))?;
    spans
        .fill(Field::Span(keys::MESSAGING_SYSTEM), &mut systems, |name| name.text().and(Some(Call::Queue)))?;
    let messaging = spans.first(&keys::MESSAGING_OPERATION.map(Field::Span), |operation| {
        operation.text().map(Messaging::of)
    })?;

    let mut messages = vec![None; messaging.len()];
    if messaging.contains(&Some(Messaging::Receive)) {
        for sign in keys::MESSAGE.map(Field::Span).into_iter().chain([Field::Link]) {
            spans.fill(sign, &mut messages, |_| Some(()))?;
        }
    }

    let by_operation = operations.texts.iter().map(|operation| OperationFacts {
        is_probe: is_health_check(operation),
        is_http: is_http(operation),
        is_driver_step: DRIVER_STEPS.contains(&&**operation),
    });
    let by_operation: Vec<_> = by_operation.collect();

    let mut facts = Vec::with_capacity(outcomes.len());
    for (row, &kind) in spans.kinds().iter().enumerate() {
        let operation = operations.rows[row];
        let named = operation.map(|number| by_operation[number as usize]).unwrap_or_default();
        let call = call_of(kind, systems[row], messaging[row]);
        let failure = operation
            .filter(|_| outcomes[row] == Outcome::Failed)
            .map(|number| Failure::of(&operations.texts[number as usize], &spans.reason(row)));

        facts.push(Facts {
            kind,
            instance: instances[row],
            operation: operation.unwrap_or_default(),
            outcome: outcomes[row],
            failure: failure.unwrap_or_default(),
            call: call.filter(|_| !named.is_driver_step || spans.status(row) == STATUS_ERROR),
            has_peer: peers.rows[row].is_some(),
            is_poll: messaging[row] == Some(Messaging::Receive),
            has_message: messages[row].is_some(),
            is_fetch: call == Some(Call::Remote) && named.is_http && is_backend[row] != Some(true),
            is_probe: named.is_probe,
            switches_protocols: switches[row] == Some(true),
            is_stream: streams[row] == Some(true),
            ..Facts::default()
        });
    }
    Ok(facts)
}

/// For each span, a hash of its deployment and instance.
///
/// # Errors
/// As [`SpanTable::fill`].
pub fn instances<'a, S: SpanTable<'a>>(spans: &S) -> Result<Vec<u64>, S::Error> {
    let deployment = keys::DEPLOYMENT.map(Field::Resource);
    let name = keys::INSTANCE.map(Field::Resource);

    let lists: Vec<_> = deployment.chunks(1).chain([name.as_slice()]).collect();
    fingerprints(spans, &lists)
}

/// For each span, whether it comes from a backend, if anything tells.
fn backends<'a, S: SpanTable<'a>>(spans: &S) -> Result<Vec<Option<bool>>, S::Error> {
    let mut is_backend =
        spans.first(&[Field::Resource(keys::LANGUAGE)], |name| Some(name.text()? != "webjs"))?;

    for sign in keys::INSTANCE.map(Field::Resource).into_iter().chain([Field::Span(keys::LEGACY_METHOD)]) {
        if is_backend.contains(&None) {
            spans.fill(sign, &mut is_backend, |_| Some(true))?;
        }
    }
    Ok(is_backend)
}

/// For each span, whether it is a stream, if anything tells.
fn streams<'a, S: SpanTable<'a>>(spans: &S) -> Result<Vec<Option<bool>>, S::Error> {
    let mut is_stream = spans.first(&[Field::EventCount(&keys::MESSAGE_EVENT)], |count| {
        (count.number()? > UNARY_MESSAGES).then_some(true)
    })?;

    // The lines of a log may have the same name.
    if is_stream.contains(&Some(true)) {
        let rpcs = spans.first(&keys::RPC_STATUS.map(Field::Span), |_| Some(()))?;
        for (is_stream, rpc) in is_stream.iter_mut().zip(rpcs) {
            *is_stream = rpc.and(*is_stream);
        }
    }

    for key in keys::RPC_TYPE {
        spans.fill(Field::Span(key), &mut is_stream, |name| {
            name.text().map(|name| name.contains("stream") || name.contains("STREAM"))
        })?;
    }
    for key in keys::CONTENT_TYPE {
        spans.fill(Field::Elements(key), &mut is_stream, |name| {
            Some(name.text()?.starts_with("text/event-stream"))
        })?;
    }
    Ok(is_stream)
}

fn call_of(kind: u8, system: Option<Call>, messaging: Option<Messaging>) -> Option<Call> {
    match (kind, system, messaging) {
        (CLIENT | PRODUCER, Some(Call::Queue), Some(Messaging::Receive | Messaging::Settle)) => {
            Some(Call::Receive)
        }
        (CLIENT, ..) => system.or(Some(Call::Remote)),
        (PRODUCER, ..) => system.or(Some(Call::Queue)),
        _ => None,
    }
}

/// Whether a name begins with an HTTP method.
fn is_http(name: &str) -> bool {
    let first_word = name.trim_start_matches("HTTP ").split(' ').next();
    bare_method(name).is_some() || first_word.is_some_and(|word| METHODS.contains(&word))
}

/// Whether the reason of a failure says that the work was cancelled. "Cannot cancel the order" does not, and neither
/// does "canceling statement due to statement timeout": that work has failed by itself.
#[must_use]
pub fn tells_of_cancellation(reason: &str) -> bool {
    let reason = reason.to_ascii_lowercase();
    let has_any = |words: &[&str]| words.iter().any(|word| reason.contains(word));

    has_any(&["canceled", "cancelled", "cancellation", "canceling", "cancelling"])
        && !has_any(&["timeout", "timed out", "deadline"])
}

/// Whether a span starts while its parent runs, give or take [`CLOSE_SLACK`], and within [`PARENT_REACH`].
#[inline]
#[must_use]
pub const fn is_close(parent_start: u64, parent_end: u64, start: u64) -> bool {
    parent_start.saturating_sub(start) <= CLOSE_SLACK_NANOS
        && start.saturating_sub(parent_end) <= CLOSE_SLACK_NANOS
        && start.saturating_sub(parent_start) <= PARENT_REACH.as_nanos() as u64
}

/// Only close joins count, so that a role does not depend on the time range that was read.
pub(super) fn forget_distant_parents(spans: &mut [Facts]) {
    for row in 0..spans.len() {
        let Some(parent) = spans[row].parent.map(|parent| &spans[parent as usize]) else { continue };
        if !is_close(parent.start, parent.end, spans[row].start) {
            spans[row].parent = None;
        }
    }
}
