//! A trace as a tree with times, errors and the critical path.

use std::borrow::Cow;
use std::collections::HashSet;
use std::ops::Range;

use prost::Message;
use vivace_model::span_tree::{SpanTree, TreeSpan};
use vivace_otlp::value::{AnyValue, ValueError};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{ResourceSpans, Span};

use super::super::measure::{duration, rounded_duration};
use super::super::terminal::{Line, Style, Terminal};

/// Levels below this one are not indented further: a cycle or a very deep trace must not fill the screen.
const INDENT_MAX: usize = 40;
/// At most one in this many columns of the terminal is used for indentation, so that names and times fit.
const LEVEL_COLUMNS: usize = 6;
/// Columns of times: as many as nanoseconds below a minute take.
const TIME_COLUMNS: usize = 14;
/// Columns of self time, which is rounded.
const SELF_COLUMNS: usize = 8;
/// Beside the spans on the critical path.
const CRITICAL: &str = "│";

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

    fn placed(self) -> TreeSpan<Self> {
        let number = |id: &[u8]| id.try_into().map_or(0, u64::from_be_bytes);
        let Span { span_id, parent_span_id, start_time_unix_nano, end_time_unix_nano, kind, .. } = &self.span;
        TreeSpan {
            id: number(span_id),
            parent_id: number(parent_span_id),
            start: *start_time_unix_nano,
            end: *end_time_unix_nano,
            kind: u8::try_from(*kind).unwrap_or(0),
            data: self,
        }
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
    tree: SpanTree<Node>,
    /// For each row: whether the trace waited for the span, or for one below it.
    critical: Vec<bool>,
    time: Range<u64>,
    terminal: Terminal,
}

impl Tree {
    pub(super) fn new(nodes: Vec<Node>, terminal: Terminal) -> Self {
        let tree = SpanTree::new(nodes.into_iter().map(Node::placed).collect());
        let mut critical = vec![false; tree.spans().len()];
        tree.critical_path().iter().for_each(|section| critical[section.row as usize] = true);
        for row in (0..critical.len()).rev() {
            if let Some(parent) = tree.parent(row) {
                critical[parent] |= critical[row];
            }
        }
        Self { time: tree.time_range(), tree, critical, terminal }
    }

    pub(super) fn draw(&self, id: &str) -> String {
        let nodes = || self.tree.spans().iter().map(|span| &span.data);
        let services: HashSet<_> = nodes().map(|node| &node.service).collect();
        let began = jiff::Timestamp::from_nanosecond(self.time.start.into()).map(|time| time.to_string());
        let mut out = String::new();
        let summary = format!(
            "trace {id}: {}, {}, {}, {} from {}",
            counted(nodes().len(), "span"),
            counted(services.len(), "service"),
            counted(nodes().filter(|node| node.error().is_some()).count(), "error"),
            duration(self.time.end - self.time.start),
            began.unwrap_or_else(|_| "?".into()),
        );
        Line::new(&summary).end(self.terminal, &mut out);
        // In pipes, all lines after the first are of spans.
        if self.terminal.columns.is_some() {
            let heading = format!(
                "{:>TIME_COLUMNS$} {:>TIME_COLUMNS$} {:>SELF_COLUMNS$} {CRITICAL} on the critical path",
                "start", "duration", "self"
            );
            Line::default().add(Style::Dim, &heading).end(self.terminal, &mut out);
        }
        let mut depths: Vec<usize> = Vec::with_capacity(nodes().len());
        for row in 0..nodes().len() {
            depths.push(self.tree.parent(row).map_or(0, |parent| depths[parent] + 1));
            self.line(row, depths[row], &mut out);
        }
        out
    }

    fn line(&self, row: usize, depth: usize, out: &mut String) {
        let placed = &self.tree.spans()[row];
        let node = &placed.data;
        let after = duration(placed.start - self.time.start);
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
        let orphan = if self.tree.is_orphan(row) { " (its parent is missing)" } else { "" };
        let (mark, style) = if node.error().is_some() { (" ✗", Style::Red) } else { ("", Style::Plain) };
        let (took, own) = (duration(placed.duration()), rounded_duration(self.tree.self_time(row)));
        let critical = if self.critical[row] { CRITICAL } else { " " };
        // Spans that a mask hides have none.
        let name = if node.span.name.is_empty() { "(no name)" } else { &node.span.name };
        Line::default()
            .add(Style::Dim, &format!("{:>TIME_COLUMNS$}", format!("+{after}")))
            .add(Style::Plain, &format!(" {took:>TIME_COLUMNS$}"))
            .add(Style::Dim, &format!(" {own:>SELF_COLUMNS$} {critical} {indent}"))
            .add(style, &format!("{name}{mark}"))
            .add(Style::Dim, &format!("  {}{kind}{orphan}", node.service))
            .end(self.terminal, out);
        for what in node.failures() {
            let before = format!(
                "{:columns$} {critical} {indent}  ",
                "",
                columns = 2 * TIME_COLUMNS + SELF_COLUMNS + 2
            );
            Line::default().add(Style::Dim, &before).add(Style::Red, &what).end(self.terminal, out);
        }
    }
}

fn counted(count: usize, thing: &str) -> String {
    format!("{count} {thing}{}", if count == 1 { "" } else { "s" })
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
        failed.span.end_time_unix_nano = 2_900_000;
        let mut root = node(1, 0, 1_000_000, "a");
        root.span.end_time_unix_nano = 3_500_000;
        let beside = node(4, 1, 1_500_000, "d");
        let nodes = vec![failed, node(2, 1, 2_000_000, "b"), root, beside, node(5, 9, 3_000_000, "e")];
        let drawn = Tree::new(nodes, Terminal::default()).draw("7");
        let lines: Vec<_> = drawn.lines().map(str::trim_end).collect();
        assert_eq!(
            lines,
            [
                "trace 7: 5 spans, 1 service, 1 error, 3 ms from 1970-01-01T00:00:00.001Z",
                "         +0 ns         2.5 ms     1 ms │ a  shop",
                "       +500 µs           1 ms     1 ms     d  shop",
                "         +1 ms           1 ms   600 µs │   b  shop",
                "       +1.5 ms         400 µs   400 µs │     c ✗  shop",
                "                                       │       out of stock",
                "         +2 ms           1 ms     1 ms   e  shop (its parent is missing)",
            ]
        );
    }

    #[test]
    fn names_cannot_act_on_the_terminal() {
        let nodes = vec![node(1, 0, 1, "\x1b[2Jgone")];
        let drawn = Tree::new(nodes, Terminal { colors: false, columns: Some(50) }).draw("7");
        assert_eq!(drawn.lines().next(), Some("trace 7: 1 span, 1 service, 0 errors, 1 ms from 1…"));
        assert_eq!(drawn.lines().nth(2), Some("         +0 ns           1 ms     1 ms │ \\u{1b}[2…"));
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
        assert_eq!(drawn.lines().nth(2).map(str::trim), Some(r#"│   7: {"why":"\u001b[2J\u{9b}"}"#));
    }

    #[test]
    fn cycles_and_depth_end() {
        let cycle = vec![node(1, 2, 1, "a"), node(2, 1, 2, "b"), node(3, 3, 3, "self")];
        assert_eq!(Tree::new(cycle, Terminal::default()).draw("1").lines().count(), 4);
        let deep = (1..=250).map(|id| node(id, id - 1, u64::from(id), "s")).collect();
        assert_eq!(
            Tree::new(deep, Terminal { colors: true, columns: Some(80) }).draw("1").lines().count(),
            252
        );
    }
}
