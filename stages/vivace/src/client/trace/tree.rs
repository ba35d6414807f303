//! A trace as a tree with times and errors.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use prost::Message;
use vivace_otlp::value::{AnyValue, ValueError};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{ResourceSpans, Span};

use super::super::measure::duration;
use super::super::terminal::{Line, Style, Terminal};

/// Levels below this one are not indented further: a cycle or a very deep trace must not fill the screen.
const INDENT_MAX: usize = 40;
/// At most one in this many columns of the terminal is used for indentation, so that names and times fit.
const LEVEL_COLUMNS: usize = 6;
/// Columns of times: as many as nanoseconds below a minute take.
const TIME_COLUMNS: usize = 14;

/// A span and the service that sent it.
pub(super) struct Node {
    service: String,
    span: Span,
}

impl Node {
    /// The spans of a resource.
    pub(super) fn of_resource(resource: &ResourceSpans) -> Vec<Self> {
        let attributes =
            resource.resource.as_ref().map_or(&[][..], |resource| resource.attributes.as_slice());
        let service = text_of(attributes, "service.name").unwrap_or_else(|| "unknown service".into());
        let spans = resource.scope_spans.iter().flat_map(|scope| &scope.spans);
        spans.map(|span| Self { service: service.clone(), span: span.clone() }).collect()
    }

    const fn nanos(&self) -> u64 {
        self.span.end_time_unix_nano.saturating_sub(self.span.start_time_unix_nano)
    }

    /// The end of the span, but not before its start.
    const fn end(&self) -> u64 {
        self.span.start_time_unix_nano.saturating_add(self.nanos())
    }

    fn error(&self) -> Option<&str> {
        let status = self.span.status.as_ref()?;
        (status.code == StatusCode::Error as i32).then_some(status.message.as_str())
    }

    /// Why the span failed: its status message and its exceptions.
    fn failures(&self) -> Vec<String> {
        let mut all: Vec<String> =
            self.error().filter(|message| !message.is_empty()).map(str::to_owned).into_iter().collect();
        for event in self.span.events.iter().filter(|event| event.name == "exception") {
            let part = |key| text_of(&event.attributes, key).unwrap_or_default();
            let text = format!("{}: {}", part("exception.type"), part("exception.message"));
            if !all.contains(&text) {
                all.push(text);
            }
        }
        all
    }
}

pub(super) struct Tree {
    /// By start.
    nodes: Vec<Node>,
    /// Children of each node, and at last the roots: spans without a parent, or whose parent is not here.
    children: Vec<Vec<usize>>,
    start: u64,
    terminal: Terminal,
}

impl Tree {
    pub(super) fn new(mut nodes: Vec<Node>, terminal: Terminal) -> Self {
        nodes.sort_by(|a, b| {
            let key = |node: &Node| (node.span.start_time_unix_nano, node.span.span_id.clone());
            key(a).cmp(&key(b))
        });
        let mut by_id: HashMap<&[u8], usize> = HashMap::new();
        for (number, node) in nodes.iter().enumerate() {
            by_id.entry(&node.span.span_id).or_insert(number);
        }
        let mut children = vec![Vec::new(); nodes.len() + 1];
        for (number, node) in nodes.iter().enumerate() {
            let parent = by_id.get(node.span.parent_span_id.as_slice()).copied();
            children[parent.filter(|parent| *parent != number).unwrap_or(nodes.len())].push(number);
        }
        let start = nodes.first().map_or(0, |node| node.span.start_time_unix_nano);
        Self { nodes, children, start, terminal }
    }

    pub(super) fn draw(&self, id: &str) -> String {
        let end = self.nodes.iter().map(Node::end).max().unwrap_or(self.start);
        let services: HashSet<_> = self.nodes.iter().map(|node| &node.service).collect();
        let errors = self.nodes.iter().filter(|node| node.error().is_some()).count();
        let began = jiff::Timestamp::from_nanosecond(self.start.into()).map(|time| time.to_string());
        let mut out = String::new();
        let summary = format!(
            "trace {id}: {} spans, {} services, {errors} errors, {} from {}",
            self.nodes.len(),
            services.len(),
            duration(end.saturating_sub(self.start)),
            began.unwrap_or_else(|_| "?".into()),
        );
        Line::new(&summary).end(self.terminal, &mut out);
        let mut drawn = vec![false; self.nodes.len()];
        self.draw_below(self.nodes.len(), &mut drawn, &mut out);
        // Spans that no root leads to belong to a cycle.
        for number in 0..self.nodes.len() {
            if !drawn[number] {
                self.draw_from(number, &mut drawn, &mut out);
            }
        }
        out
    }

    fn draw_below(&self, parent: usize, drawn: &mut [bool], out: &mut String) {
        for &root in &self.children[parent] {
            self.draw_from(root, drawn, out);
        }
    }

    /// Without recursion: a trace may be deeper than the stack.
    fn draw_from(&self, root: usize, drawn: &mut [bool], out: &mut String) {
        let mut waiting = vec![(root, 0_usize)];
        while let Some((number, depth)) = waiting.pop() {
            if std::mem::replace(&mut drawn[number], true) {
                continue;
            }
            self.line(number, depth, out);
            waiting.extend(self.children[number].iter().rev().map(|&child| (child, depth + 1)));
        }
    }

    fn line(&self, number: usize, depth: usize, out: &mut String) {
        let node = &self.nodes[number];
        let after = duration(node.span.start_time_unix_nano.saturating_sub(self.start));
        let levels =
            self.terminal.columns.map_or(INDENT_MAX, |columns| INDENT_MAX.min(columns / LEVEL_COLUMNS));
        let indent = "  ".repeat(depth.min(levels));
        let kind = match node.span.kind() {
            SpanKind::Unspecified | SpanKind::Internal => "",
            SpanKind::Server => " server",
            SpanKind::Client => " client",
            SpanKind::Producer => " producer",
            SpanKind::Consumer => " consumer",
        };
        let orphan =
            if depth == 0 && !node.span.parent_span_id.is_empty() { " (its parent is missing)" } else { "" };
        let (mark, style) = if node.error().is_some() { (" ✗", Style::Red) } else { ("", Style::Plain) };
        let took = duration(node.nanos());
        // Spans that a mask hides have none.
        let name = if node.span.name.is_empty() { "(no name)" } else { &node.span.name };
        Line::default()
            .add(Style::Dim, &format!("{:>TIME_COLUMNS$}", format!("+{after}")))
            .add(Style::Plain, &format!(" {took:>TIME_COLUMNS$}  {indent}"))
            .add(style, &format!("{name}{mark}"))
            .add(Style::Dim, &format!("  {}{kind}{orphan}", node.service))
            .end(self.terminal, out);
        for what in node.failures() {
            let before = format!("{:columns$}  {indent}  ", "", columns = 2 * TIME_COLUMNS + 1);
            Line::new(&before).add(Style::Red, &what).end(self.terminal, out);
        }
    }
}

/// The value of an attribute of any type, as searches show it.
fn text_of(attributes: &[KeyValue], key: &str) -> Option<String> {
    let found = attributes.iter().find(|attribute| attribute.key == key)?;
    let message = found.value.as_ref()?.encode_to_vec();
    let text = AnyValue::parse(&message).map_err(ValueError::from).and_then(AnyValue::text);
    text.map_or_else(|error| Some(format!("({error})")), |text| text.map(Cow::into_owned))
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::common::any_value::Value;
    use vivace_proto::otlp::common::{AnyValue as Any, KeyValueList};
    use vivace_proto::otlp::trace::Status;
    use vivace_proto::otlp::trace::span::Event;

    use super::*;

    fn node(id: u8, parent: u8, start: u64, name: &str) -> Node {
        let bytes = |id: u8| if id == 0 { Vec::new() } else { vec![0, 0, 0, 0, 0, 0, 0, id] };
        let span = Span {
            span_id: bytes(id),
            parent_span_id: bytes(parent),
            name: name.into(),
            start_time_unix_nano: start,
            end_time_unix_nano: start + 1_000_000,
            ..Span::default()
        };
        Node { service: "shop".into(), span }
    }

    #[test]
    fn children_stand_below_their_parents_with_errors_told() {
        let mut failed = node(3, 2, 2_500_000, "c");
        failed.span.status = Some(Status { code: StatusCode::Error as i32, message: "out of stock".into() });
        let nodes =
            vec![failed, node(2, 1, 2_000_000, "b"), node(1, 0, 1_000_000, "a"), node(5, 9, 3_000_000, "e")];
        let drawn = Tree::new(nodes, Terminal::default()).draw("7");
        let lines: Vec<_> = drawn.lines().map(str::trim_end).collect();
        assert_eq!(
            lines,
            [
                "trace 7: 4 spans, 1 services, 1 errors, 3 ms from 1970-01-01T00:00:00.001Z",
                "         +0 ns           1 ms  a  shop",
                "         +1 ms           1 ms    b  shop",
                "       +1.5 ms           1 ms      c ✗  shop",
                "                                     out of stock",
                "         +2 ms           1 ms  e  shop (its parent is missing)",
            ]
        );
    }

    #[test]
    fn names_cannot_act_on_the_terminal() {
        let nodes = vec![node(1, 0, 1, "\x1b[2Jgone")];
        let drawn = Tree::new(nodes, Terminal { colors: false, columns: Some(40) }).draw("7");
        assert_eq!(drawn.lines().nth(1), Some("         +0 ns           1 ms  \\u{1b}[2…"));
    }

    #[test]
    fn a_map_is_shown_as_json_that_cannot_act_on_the_terminal() {
        let attribute = |key: &str, value| KeyValue {
            key: key.into(),
            value: Some(Any { value: Some(value) }),
            ..KeyValue::default()
        };
        let values = vec![attribute("why", Value::StringValue("\x1b[2J\u{9b}".into()))];
        let attributes = vec![
            attribute("exception.type", Value::IntValue(7)),
            attribute("exception.message", Value::KvlistValue(KeyValueList { values })),
        ];
        let mut failed = node(1, 0, 1, "a");
        failed.span.events = vec![Event { name: "exception".into(), attributes, ..Event::default() }];
        let drawn = Tree::new(vec![failed], Terminal::default()).draw("7");
        assert_eq!(drawn.lines().nth(2).map(str::trim), Some(r#"7: {"why":"\u001b[2J\u{9b}"}"#));
    }

    #[test]
    fn cycles_and_depth_end() {
        let cycle = vec![node(1, 2, 1, "a"), node(2, 1, 2, "b"), node(3, 3, 3, "self")];
        assert_eq!(Tree::new(cycle, Terminal::default()).draw("1").lines().count(), 4);
        let deep = (1..=250).map(|id| node(id, id - 1, u64::from(id), "s")).collect();
        assert_eq!(
            Tree::new(deep, Terminal { colors: true, columns: Some(80) }).draw("1").lines().count(),
            251
        );
    }
}
