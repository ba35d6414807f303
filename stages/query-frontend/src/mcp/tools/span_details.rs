//! The tool `span_details`.
//! Guarantee: every value of a span can be read whole, in pieces.

use std::borrow::Cow;

use vivace_endpoint::response::nested_text::nested_text;
use vivace_model::UnixNanos;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, TracesData};
use vivace_query::{QueryError, compute_over};
use vivace_summaries::plain::{attributes_of, status_of};
use vivace_traceql_syntax::ast::Kind;

use super::attributes::written;
use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, TRACE_ID, absent};
use crate::mcp::data::{data, piece};
use crate::mcp::measure::{duration, time};
use crate::mcp::tool::Tool;

const SPAN_ID: Parameter = Parameter::text("span_id", "The span's id in hex").required();
const ATTRIBUTE: Parameter =
    Parameter::text("attribute", "Read only this value, whole: its name, or its number such as #7");
const OFFSET: Parameter = Parameter::position("offset", "Where to go on, as the last answer says");
/// Values are cut at the first of these sizes with which all lines fit.
const VALUE_BYTES: [usize; 3] = [3000, 800, 200];
/// The marks around a piece, and its last escape.
const MARKS_BYTES: usize = 16;
/// Memory for each byte of the decoded span: the entries of short attributes, or the JSON of a nested one.
const MEMORY_FACTOR: usize = 3;

pub(super) const SPAN_DETAILS: Tool = Tool {
    name: "span_details",
    description: "All of one span: attributes, status, events, links and resource. Long values such as prompts and \
                  stack traces are cut; attribute reads one of them whole, in pieces.",
    parameters: &[TRACE_ID, SPAN_ID, ATTRIBUTE, OFFSET],
    run: |call| Box::pin(span_details(call)),
};

/// A line of the details. Its place among them is its number.
enum Entry<'a> {
    /// It has no text of the span.
    Heading(String),
    /// A field of OTLP, by its name in queries.
    Field(&'static str, &'a str),
    /// With its scope.
    Attribute(&'static str, &'a KeyValue),
}

async fn span_details(call: Call) -> Result<ToolOutput, QueryError> {
    let (lookup, id) = (call.lookup().await?, call.span_id(SPAN_ID)?);
    let mut found = call.api.engine.span(&call.caller, &lookup, id).await?;
    if found.value.spans == 0 {
        return Err(absent(
            &found,
            format!("there is no span {id} in trace {}; trace_outline lists its spans", lookup.trace_id),
        ));
    }
    let bytes = found.memory.bytes();
    found.memory.grow(&call.api.memory, bytes * MEMORY_FACTOR)?;
    compute_over(bytes, move || {
        // The closure would otherwise take only some fields, and leave the permit behind.
        let found = found;
        let (entries, offset) = (entries(&found.value.data), call.arguments.number(OFFSET));
        let answer =
            ToolOutput::new(&format!("span {id} of trace {}", lookup.trace_id), found.warnings.message());
        match call.arguments.text(ATTRIBUTE) {
            Some(name) => one_value(answer, &entries, name, offset),
            None => Ok(all_entries(&answer, &entries, offset)),
        }
    })
    .await
}

fn all_entries(empty: &ToolOutput, entries: &[Entry<'_>], offset: usize) -> ToolOutput {
    let (mut answer, mut next, mut cut) = (empty.clone(), offset, false);
    for bytes_max in VALUE_BYTES {
        (answer, cut) = (empty.clone(), false);
        let lines =
            entries.iter().enumerate().skip(offset).map(|(number, entry)| match (entry, entry.value()) {
                (Entry::Heading(text), _) => text.clone(),
                (_, Shown::Plain(value)) => format!("  {} = {value}", data(&entry.name())),
                (_, Shown::Text(text)) => match piece(&text, bytes_max) {
                    (marked, 0) => format!("  {} = {marked}", data(&entry.name())),
                    (marked, rest) => {
                        cut = true;
                        format!("  {} = {marked}(+{rest} bytes, #{number})", data(&entry.name()))
                    }
                },
            });
        next = offset + answer.add_all(lines);
        if next >= entries.len() {
            break;
        }
    }
    if cut {
        answer.leave_out("the ends of long values; give the number of one, with its #, as attribute");
    }
    if next < entries.len() {
        answer.leave_out(format!("{} lines; go on with offset={next}", entries.len() - next));
    }
    answer
}

fn one_value(
    mut answer: ToolOutput,
    entries: &[Entry<'_>],
    name: &str,
    offset: usize,
) -> Result<ToolOutput, QueryError> {
    let entry = match name.strip_prefix('#').and_then(|number| number.parse::<usize>().ok()) {
        Some(number) => entries.get(number).filter(|entry| !matches!(entry, Entry::Heading(_))),
        None => entries.iter().find(|entry| entry.is_named(name)),
    };
    let entry = entry.ok_or_else(|| {
        QueryError::Invalid(format!(
            "the span has no attribute {name:?}; without attribute, this tool lists all"
        ))
    })?;
    let text = match entry.value() {
        Shown::Text(text) => text,
        Shown::Plain(value) => value.into(),
    };
    if offset > text.len() {
        return Err(QueryError::Invalid(format!(
            "offset must be at most {}, the bytes of the value",
            text.len()
        )));
    }
    let offset = text.floor_char_boundary(offset);
    answer.add(&format!("{} has {} bytes; from offset {offset}:", data(&entry.name()), text.len()));
    let (marked, rest) = piece(&text[offset..], answer.room() - MARKS_BYTES);
    answer.add(&marked);
    if rest > 0 {
        answer.leave_out(format!("{rest} bytes; go on with offset={}", text.len() - rest));
    }
    Ok(answer)
}

/// A client and its server may have the same id: then both follow each other.
fn entries(trace: &TracesData) -> Vec<Entry<'_>> {
    let mut entries = Vec::new();
    for resource in &trace.resource_spans {
        for scope in &resource.scope_spans {
            scope.spans.iter().for_each(|span| add_span(&mut entries, resource, scope, span));
        }
    }
    entries.retain(|entry| !matches!(entry, Entry::Field(_, "")));
    entries
}

fn add_span<'a>(
    entries: &mut Vec<Entry<'a>>,
    resource: &'a ResourceSpans,
    scope: &'a ScopeSpans,
    span: &'a Span,
) {
    let all =
        |scope, attributes: &'a [KeyValue]| attributes.iter().map(move |it| Entry::Attribute(scope, it));
    let start = span.start_time_unix_nano;
    let (status, message) = status_of(span);
    entries.push(Entry::Heading(format!(
        "at {} took {}, kind {}, status {status}, parent {}",
        time(UnixNanos(start)),
        duration(span.end_time_unix_nano.saturating_sub(start)),
        Kind::from_number(span.kind),
        if span.parent_span_id.is_empty() { "none".to_owned() } else { hex::encode(&span.parent_span_id) },
    )));
    let fields = [("name", &*span.name), ("statusMessage", message), ("traceState", &span.trace_state)];
    entries.extend(fields.map(|(name, text)| Entry::Field(name, text)));
    entries.extend(all("span", &span.attributes));
    entries.extend(all("resource", attributes_of(resource)));
    if let Some(scope) = &scope.scope {
        entries.push(Entry::Field("instrumentation:name", &scope.name));
        entries.push(Entry::Field("instrumentation:version", &scope.version));
        entries.extend(all("instrumentation", &scope.attributes));
    }
    for event in &span.events {
        let sign = if event.time_unix_nano < start { '-' } else { '+' };
        entries.push(Entry::Heading(format!(
            "event at {sign}{}",
            duration(event.time_unix_nano.abs_diff(start))
        )));
        entries.push(Entry::Field("event:name", &event.name));
        entries.extend(all("event", &event.attributes));
    }
    for link in &span.links {
        let [span_id, trace_id] = [&link.span_id, &link.trace_id].map(hex::encode);
        entries.push(Entry::Heading(format!("link to span {span_id} of trace {trace_id}")));
        entries.extend(all("link", &link.attributes));
    }
    if Kind::from_number(span.kind) == Kind::Producer {
        let id = hex::encode(&span.span_id);
        entries
            .push(Entry::Heading(format!("consumers in other traces: search {{ link:spanID = \"{id}\" }}")));
    }
    let dropped = [span.dropped_attributes_count, span.dropped_events_count, span.dropped_links_count];
    if let [attributes, events, links] = dropped
        && dropped != [0; 3]
    {
        entries.push(Entry::Heading(format!(
            "its sender dropped {attributes} attributes, {events} events, {links} links"
        )));
    }
}

/// A value as it is shown.
enum Shown<'a> {
    /// A number, a truth value or nil.
    Plain(String),
    /// Also lists, maps and bytes, with the text that queries test.
    Text(Cow<'a, str>),
}

impl<'a> Entry<'a> {
    fn name(&self) -> String {
        match self {
            Self::Heading(_) => String::new(),
            Self::Field(name, _) => (*name).to_owned(),
            Self::Attribute(scope, attribute) => written(scope, &attribute.key).to_string(),
        }
    }

    /// With or without its scope.
    fn is_named(&self, name: &str) -> bool {
        matches!(self, Self::Attribute(_, it) if it.key == name.trim_start_matches('.'))
            || self.name() == name
    }

    fn value(&self) -> Shown<'a> {
        let value = match *self {
            Self::Heading(_) => None,
            Self::Field(_, text) => return Shown::Text(text.into()),
            Self::Attribute(_, attribute) => attribute.value.as_ref(),
        };
        match value.and_then(|any| Some((any, any.value.as_ref()?))) {
            None => Shown::Plain("nil".to_owned()),
            Some((_, Value::StringValue(text))) => Shown::Text(text.into()),
            Some((_, Value::BoolValue(value))) => Shown::Plain(value.to_string()),
            Some((_, Value::IntValue(value))) => Shown::Plain(value.to_string()),
            Some((_, Value::DoubleValue(value))) => Shown::Plain(format!("{value:?}")),
            Some((nested, _)) => Shown::Text(nested_text(nested).into()),
        }
    }
}
