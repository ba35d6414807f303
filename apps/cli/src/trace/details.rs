//! What is said of a span besides its name and times: the attributes that matter, its exception, or everything.

use std::borrow::Cow;

use prost::Message;
use tonic::Code;
use vivace_model::conventions::spellings::{HTTP_STATUS, QUEUE, RPC_STATUS, STATEMENTS, URL};
use vivace_model::quantity::{duration, exact_duration};
use vivace_otlp::value::{AnyValue, ValueError};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::Span;
use vivace_trace::find::Matcher;
use vivace_traceql_syntax::ast::Kind;

use super::super::terminal::{Line, Style};
use super::node::Node;

/// What tells one request from another: the text before the value, and its keys.
const TELLING: [(&str, &[&str]); 8] = [
    ("", &URL),
    ("?", &["url.query"]),
    ("", &STATEMENTS),
    ("", &QUEUE),
    ("", &["gen_ai.response.model", "gen_ai.request.model"]),
    ("", &["gen_ai.tool.name"]),
    ("tokens in ", &["gen_ai.usage.input_tokens"]),
    ("out ", &["gen_ai.usage.output_tokens"]),
];
/// Who asked. Many spans of a trace repeat it.
const USER: [&str; 2] = ["user.id", "enduser.id"];
/// How the keys of the conventions begin. Other attributes are the application's own.
const CONVENTIONS: [&str; 22] = [
    "client",
    "code",
    "db",
    "enduser",
    "error",
    "exception",
    "gen_ai",
    "http",
    "messaging",
    "net",
    "network",
    "otel",
    "peer",
    "rpc",
    "server",
    "session",
    "span",
    "thread",
    "tls",
    "url",
    "user",
    "user_agent",
];
/// Characters of a value in a summary.
const VALUE_CHARS_MAX: usize = 200;
/// Attributes of the application's own in a summary.
const OWN_MAX: usize = 4;
/// Values of longer keys do not line up.
const KEY_COLUMNS_MAX: usize = 32;

/// The attributes that matter, unless the row's `name` has their value. `with_own` adds the code of gRPC, and the
/// first attributes of the application's own.
pub(super) fn summary(span: &Span, name: &str, with_own: bool) -> Vec<String> {
    let short = |text: String| match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    };
    let telling = TELLING.iter().filter_map(|(before, keys)| {
        let value = keys.iter().find_map(|key| text_of(&span.attributes, key))?;
        let bare = value.split_once("://").map_or(&*value, |(_, rest)| rest);
        let is_new = !value.is_empty() && !name.split(' ').any(|word| word == bare) && name != value;
        // Statements often have several lines.
        is_new.then(|| format!("{before}{}", short(value).split_whitespace().collect::<Vec<_>>().join(" ")))
    });
    let is_own =
        |attribute: &&KeyValue| !CONVENTIONS.contains(&attribute.key.split('.').next().unwrap_or_default());
    let own = span.attributes.iter().filter(is_own).take(if with_own { OWN_MAX } else { 0 });
    let own = own.map(|attribute| format!("{}={}", attribute.key, short(text(attribute))));
    let codes = grpc_code(span).filter(|_| with_own).into_iter().chain(http_code(span));
    codes.chain(telling).chain(own).collect()
}

fn http_code(span: &Span) -> Option<String> {
    let code: u16 = HTTP_STATUS.iter().find_map(|key| text_of(&span.attributes, key)?.parse().ok())?;
    Some(format!("HTTP {code}"))
}

/// None for a success.
fn grpc_code(span: &Span) -> Option<String> {
    let code = RPC_STATUS.iter().find_map(|key| text_of(&span.attributes, key))?;
    match code.parse() {
        Ok(0) => None,
        Ok(number) => Some(format!("gRPC {:?}", Code::from_i32(number))),
        Err(_) => (code != "OK").then(|| format!("RPC {code}")),
    }
}

/// The user that a span names.
pub(super) fn user(span: &Span) -> Option<String> {
    USER.iter().find_map(|key| text_of(&span.attributes, key))
}

/// The last exception of a span, whether it failed or not.
pub(super) fn exception(span: &Span) -> Option<String> {
    let event = span.events.iter().rfind(|event| event.name == "exception")?;
    let parts = ["exception.type", "exception.message"].map(|key| text_of(&event.attributes, key));
    Some(parts.into_iter().flatten().collect::<Vec<_>>().join(": "))
}

/// The attributes and events of a span that match. Of a value with several lines, it has the first that matches.
pub(super) fn matches(node: &Node<'_>, matcher: &Matcher) -> Vec<String> {
    let of_resource = node.resource.iter().filter(|attribute| matcher.matches_value(attribute));
    let attributes = matcher.attributes(node.span).chain(of_resource).map(|attribute| {
        let value = text(attribute);
        let line = value.lines().find(|line| matcher.is_in(line)).or_else(|| value.lines().next());
        format!("{}={}", attribute.key, line.unwrap_or_default().trim())
    });

    let events = node.span.events.iter().filter(|event| matcher.is_in(&event.name));
    attributes.chain(events.map(|event| format!("event {}", event.name))).collect()
}

/// All that a span has, uncut. `start` is that of the trace.
pub(super) fn everything(node: &Node<'_>, start: u64, with_resource: bool) -> Vec<Line> {
    let span = node.span;
    let about = format!(
        "span {}, {}, at +{} for {}",
        hex::encode(&span.span_id),
        Kind::from_number(span.kind).name(),
        exact_duration(span.start_time_unix_nano.saturating_sub(start)),
        exact_duration(span.end_time_unix_nano.saturating_sub(span.start_time_unix_nano)),
    );
    let mut lines = vec![Line::styled(Style::Dim, &about)];
    let message = span.status.as_ref().map(|status| &status.message).filter(|message| !message.is_empty());
    lines.extend(message.map(|message| Line::styled(Style::Red, message)));
    table(&span.attributes, "", &mut lines);
    let mut part = |title: String, attributes| {
        lines.push(Line::styled(Style::Bold, &title));
        table(attributes, "  ", &mut lines);
    };
    for event in &span.events {
        let after = duration(event.time_unix_nano.saturating_sub(start));
        part(format!("event {} at +{after}", event.name), &event.attributes);
    }
    for link in &span.links {
        let title =
            format!("link to span {} of trace {}", hex::encode(&link.span_id), hex::encode(&link.trace_id));
        part(title, &link.attributes);
    }
    if with_resource && !node.resource.is_empty() {
        part("resource".to_owned(), node.resource);
    }
    lines
}

/// A line for each attribute. A value of several lines, such as a stack trace, stands below its key.
fn table(attributes: &[KeyValue], indent: &str, lines: &mut Vec<Line>) {
    let lengths = attributes.iter().map(|attribute| attribute.key.chars().count());
    let width = lengths.filter(|length| *length <= KEY_COLUMNS_MAX).max().unwrap_or(0);
    for attribute in attributes {
        let value = text(attribute);
        if value.contains('\n') {
            lines.push(Line::styled(Style::Dim, &format!("{indent}{}", attribute.key)));
            lines.extend(
                value.lines().map(|line| Line::new(&format!("{indent}  {}", line.replace('\t', "  ")))),
            );
        } else {
            let key = Line::styled(Style::Dim, &format!("{indent}{:width$}  ", attribute.key));
            lines.push(key.add(Style::Plain, &value));
        }
    }
}

fn text_of(attributes: &[KeyValue], key: &str) -> Option<String> {
    attributes.iter().find(|attribute| attribute.key == key).map(text)
}

/// The value of an attribute of any type, as searches show it.
fn text(attribute: &KeyValue) -> String {
    let message = attribute.value.as_ref().map(Message::encode_to_vec).unwrap_or_default();
    let text = AnyValue::parse(&message).map_err(ValueError::from).and_then(AnyValue::text);
    text.map_or_else(|error| format!("({error})"), |text| text.map(Cow::into_owned).unwrap_or_default())
}
