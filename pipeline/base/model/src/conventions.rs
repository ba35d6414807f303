//! Describes a span as a person would, by OpenTelemetry's semantic conventions, old and new.
//! Owns: which attributes name a call, a queue and the reason of a failure. Does not own: reading attributes.

mod health_check;
mod message;
mod statement;
#[cfg(test)]
mod tests;
mod url;

use std::borrow::Cow;

pub use self::health_check::is_health_check;
use self::message::telling_line;
pub use self::message::telling_part;
pub use self::url::{host_of, path_of};

/// OTLP's number of this span kind. Lower numbers are internal spans.
pub const SERVER: u8 = 2;
/// OTLP's number of this span kind.
pub const CLIENT: u8 = 3;
/// OTLP's number of this span kind.
pub const PRODUCER: u8 = 4;
/// OTLP's number of this span kind.
pub const CONSUMER: u8 = 5;

type Keys = &'static [&'static str];

/// The attributes that have the statement of a database call.
pub const STATEMENT: &[&str] = &["db.query.text", "db.statement"];
/// The attributes that have the product of a database.
pub const DATABASE: [&str; 2] = ["db.system.name", "db.system"];
/// The attributes that have the template of a path.
pub const ROUTE: [&str; 2] = ["http.route", "url.template"];
/// The attributes that have a URL, or its path.
pub const URL: [&str; 5] = ["url.full", "http.url", "url.path", "http.target", "http.path"];
const HOST: Keys = &["server.address", "net.peer.name", "http.host"];
const QUEUE: Keys = &["messaging.destination.name", "messaging.destination", "message_bus.destination"];
const ERROR: Keys = &["error.message", "error", "error.type"];
/// The attributes that have the status code of an RPC: two by name, then one by number.
pub const RPC_STATUS: [&str; 3] = ["rpc.status_code", "rpc.response.status_code", "rpc.grpc.status_code"];
/// The attributes that have the status code of an HTTP response.
pub const HTTP_STATUS: [&str; 2] = ["http.response.status_code", "http.status_code"];
/// Why Envoy has answered a request itself, or `-`.
const PROXY_FLAGS: Keys = &["response_flags"];
/// Attributes of events. The second of each is OpenTracing's.
const EXCEPTION: [Keys; 2] = [&["exception.type", "error.kind"], &["exception.message", "error.object"]];
/// The attribute in which OpenTracing logs an error, but also anything else.
const LOG_MESSAGE: &str = "message";

/// The methods of HTTP.
pub const METHODS: [&str; 9] =
    ["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD", "OPTIONS", "CONNECT", "TRACE"];
/// Databases whose statements are a command and a key.
const KEY_VALUE_STORES: [&str; 3] = ["redis", "valkey", "memcached"];
/// The status codes of gRPC, in the order of their numbers.
const GRPC_CODES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS \
    PERMISSION_DENIED RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE \
    DATA_LOSS UNAUTHENTICATED";
/// The meanings of Envoy's frequent response flags.
const PROXY_REASONS: [(&str, &str); 14] = [
    ("UH", "no healthy upstream"),
    ("UF", "upstream connection failed"),
    ("UO", "upstream overflow"),
    ("UT", "upstream timed out"),
    ("UC", "upstream closed the connection"),
    ("UR", "upstream reset the connection"),
    ("URX", "retry limit exceeded"),
    ("NR", "no route"),
    ("NC", "no cluster"),
    ("DC", "downstream closed the connection"),
    ("LR", "connection reset locally"),
    ("RL", "rate limited"),
    ("SI", "stream idle timeout"),
    ("FI", "injected fault"),
];
/// Most characters of a string in a description.
const CHARS_MAX: usize = 200;

/// All span attributes that a description may read.
pub fn attribute_keys() -> impl Iterator<Item = &'static str> {
    let lists: [Keys; 6] = [STATEMENT, &DATABASE, &ROUTE, &URL, HOST, QUEUE];
    lists.into_iter().flatten().copied().chain(reason_keys())
}

/// The span attributes that [`reason_of`] may read.
pub fn reason_keys() -> impl Iterator<Item = &'static str> {
    let lists: [Keys; 4] = [ERROR, &RPC_STATUS, &HTTP_STATUS, PROXY_FLAGS];
    lists.into_iter().flatten().copied()
}

/// The attributes of events that [`reason_of`] may read.
pub fn reason_event_keys() -> impl Iterator<Item = &'static str> {
    EXCEPTION.into_iter().flatten().copied().chain([LOG_MESSAGE])
}

/// Why a span failed, in one short line; empty if it does not say.
pub fn reason_of(span: &impl SpanFields) -> String {
    line(&reason(span).unwrap_or_default())
}

/// The label of the calls of a SQL statement; none for other languages. `?` stands for literals, and `…` for a gap.
#[must_use]
pub fn statement_label(text: &str) -> Option<String> {
    statement::without_literals(text).map(|label| line(&label))
}

/// The position in [`METHODS`] of a span name that is only a method, such as `GET` or `HTTP GET`.
#[must_use]
pub fn bare_method(name: &str) -> Option<usize> {
    let bare = name.strip_prefix("HTTP ").unwrap_or(name);
    METHODS.iter().position(|method| method.eq_ignore_ascii_case(bare))
}

/// A span, as a message or as a row of columns. Attributes are strings or numbers; large values count as absent.
pub trait SpanFields {
    /// The value of a span attribute.
    fn attribute(&self, key: &str) -> Option<Cow<'_, str>>;
    /// The value in the last event that has this attribute.
    fn event_attribute(&self, key: &str) -> Option<Cow<'_, str>>;
    /// Empty if there is none.
    fn status_message(&self) -> &str;
}

/// What the attributes of a span add to its name. Each text is one short line, or empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Replaces the name: a SQL statement without its literals, a cache's command, or a method with host and route.
    pub label: String,
    /// Why the span failed.
    pub reason: String,
    /// The destination of a producer or consumer.
    pub queue: String,
    /// A hash of a client's exact statement or URL, which tells a retry from the next call of a loop; 0 without one.
    pub target: u32,
}

impl Description {
    /// Describes a span. `kind` is OTLP's number.
    pub fn of(name: &str, kind: u8, failed: bool, span: &impl SpanFields) -> Self {
        let queue = matches!(kind, PRODUCER | CONSUMER).then(|| first(span, QUEUE)).flatten();
        let target = (kind == CLIENT).then(|| first(span, STATEMENT).or_else(|| first(span, &URL))).flatten();
        Self {
            label: line(&label(name, kind, span).unwrap_or_default()),
            reason: if failed { reason_of(span) } else { String::new() },
            queue: line(&queue.unwrap_or_default()),
            target: target.unwrap_or_default().bytes().fold(0, hash_byte),
        }
    }
}

/// A step of FNV-1a. All processes must hash alike.
fn hash_byte(hash: u32, byte: u8) -> u32 {
    (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
}

fn first(span: &impl SpanFields, keys: Keys) -> Option<Cow<'_, str>> {
    keys.iter().find_map(|key| span.attribute(key).filter(|value| !value.is_empty()))
}

fn line(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    line.char_indices()
        .nth(CHARS_MAX)
        .map_or_else(|| line.to_owned(), |(end, _)| format!("{}…", &line[..end]))
}

fn label(name: &str, kind: u8, span: &impl SpanFields) -> Option<String> {
    if kind == CLIENT
        && name.bytes().all(|byte| byte.is_ascii_alphabetic())
        && let Some(store) =
            first(span, &DATABASE).filter(|it| KEY_VALUE_STORES.contains(&&**it) && it != name)
    {
        let keys = first(span, STATEMENT).and_then(|it| statement::key_pattern(&it));
        return Some(format!("{store} {name} {}", keys.unwrap_or_default()));
    }
    if kind == CLIENT
        && let Some(statement) = first(span, STATEMENT)
    {
        return statement::without_literals(&statement);
    }
    let method = METHODS[bare_method(name)?];
    let address = first(span, &URL).unwrap_or_default();
    let (authority, path) = url::split(&address);
    let host = match (kind, authority) {
        (CLIENT, "") => first(span, HOST).unwrap_or_default(),
        (CLIENT, _) => authority.into(),
        _ => "".into(),
    };
    let route = first(span, &ROUTE).unwrap_or_else(|| url::without_ids(path).into());
    (!host.is_empty() || !route.is_empty()).then(|| format!("{method} {host}{route}"))
}

fn reason(span: &impl SpanFields) -> Option<String> {
    let parts = EXCEPTION.iter().filter_map(|keys| keys.iter().find_map(|key| span.event_attribute(key)));
    let parts = parts.map(|part| telling_line(&part)).filter(|part| !part.is_empty());
    let exception = parts.collect::<Vec<_>>().join(": ");
    let message = &*telling_line(span.status_message());
    let is_telling =
        |text: &str| !matches!(text, "" | "true" | "false" | "_OTHER") && text.parse::<i64>().is_err();
    if is_telling(message) && !exception.ends_with(message) {
        return Some(message.to_owned());
    }
    if !exception.is_empty() {
        return Some(exception);
    }
    let errors = || ERROR.iter().filter_map(|key| span.attribute(key)).map(|text| telling_line(&text));
    let number = || errors().chain([message.to_owned()]).find(|text| text.parse::<i64>().is_ok());
    let told = errors().find(|text| is_telling(text)).or_else(|| status_code(span)).or_else(number);
    let told = told.or_else(|| span.event_attribute(LOG_MESSAGE).map(|text| telling_line(&text)));

    match (told, proxy_reason(span)) {
        (Some(told), Some(of_proxy)) => Some(format!("{told}: {of_proxy}")),
        (told, of_proxy) => told.or(of_proxy),
    }
}

/// Such as `no healthy upstream (UH)`.
fn proxy_reason(span: &impl SpanFields) -> Option<String> {
    let flags = first(span, PROXY_FLAGS).filter(|flags| flags != "-")?;
    let meaning_of =
        |flag: &str| PROXY_REASONS.iter().find(|(known, _)| *known == flag).map(|(_, meaning)| *meaning);

    let meanings: Vec<_> = flags.split(',').filter_map(meaning_of).collect();
    Some(if meanings.is_empty() {
        format!("response flags {flags}")
    } else {
        format!("{} ({flags})", meanings.join(", "))
    })
}

/// The status code of a protocol, unless it means success.
fn status_code(span: &impl SpanFields) -> Option<String> {
    if let Some(code) = first(span, &RPC_STATUS).filter(|code| !matches!(&**code, "0" | "OK")) {
        let name = code.parse().ok().and_then(|number| GRPC_CODES.split(' ').nth(number));
        return Some(format!("RPC {}", name.unwrap_or(&code)));
    }
    first(span, &HTTP_STATUS).filter(|code| !code.starts_with('2')).map(|code| format!("HTTP {code}"))
}
