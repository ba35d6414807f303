//! Traces as plain structs.

use std::collections::BTreeMap;

use vivace_traceql_syntax::ast::{BinaryOp, Kind, Literal, Status};

/// All spans of one trace, sorted by start and span id.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Trace {
    pub(crate) id: [u8; 16],
    pub(crate) spans: Vec<Span>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Span {
    pub(crate) id: [u8; 8],
    pub(crate) parent_id: Option<[u8; 8]>,
    pub(crate) start: u64,
    pub(crate) duration: u64,
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) status: Status,
    pub(crate) status_message: String,
    pub(crate) resource: Attributes,
    pub(crate) scope_name: String,
    pub(crate) scope_version: String,
    pub(crate) scope: Attributes,
    pub(crate) attributes: Attributes,
    pub(crate) events: Vec<Event>,
    pub(crate) links: Vec<Link>,
    /// The event or link that conditions currently apply to; none: all of them.
    pub(crate) event: Option<usize>,
    pub(crate) link: Option<usize>,
}

pub(crate) type Attributes = BTreeMap<String, SentValue>;

/// A value as it was sent.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum SentValue {
    Text(String),
    Int(i64),
    Float(f64),
    Bool(bool),
    Array(Vec<Self>),
    Map(BTreeMap<String, Self>),
    Bytes(Vec<u8>),
    Empty,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    pub(crate) time: u64,
    pub(crate) name: String,
    pub(crate) attributes: Attributes,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Link {
    pub(crate) trace_id: [u8; 16],
    pub(crate) span_id: [u8; 8],
    pub(crate) attributes: Attributes,
}

/// A value in a query; ids, maps and bytes are text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum QueryValue {
    Text(String),
    Int(i64),
    Float(f64),
    Bool(bool),
    Duration(i64),
    Status(Status),
    Kind(Kind),
    /// A whole list: its JSON, and its elements.
    List(String, Vec<Self>),
}

impl SentValue {
    /// As one value; none if it is empty.
    pub(crate) fn whole(&self) -> Option<QueryValue> {
        Some(match self {
            Self::Text(text) => QueryValue::Text(text.clone()),
            Self::Int(value) => QueryValue::Int(*value),
            Self::Float(value) => QueryValue::Float(*value),
            Self::Bool(value) => QueryValue::Bool(*value),
            Self::Bytes(bytes) => QueryValue::Text(hex::encode(bytes)),
            Self::Map(_) => QueryValue::Text(self.json()),
            Self::Array(elements) => {
                QueryValue::List(self.json(), elements.iter().filter_map(Self::whole).collect())
            }
            Self::Empty => return None,
        })
    }

    /// For the texts of the generator, Rust's quoting is that of JSON.
    pub(crate) fn json(&self) -> String {
        match self {
            Self::Text(text) => format!("{text:?}"),
            Self::Int(value) => value.to_string(),
            Self::Float(value) => format!("{value:?}"),
            Self::Bool(value) => value.to_string(),
            Self::Bytes(bytes) => format!("{:?}", hex::encode(bytes)),
            Self::Array(elements) => {
                format!("[{}]", elements.iter().map(Self::json).collect::<Vec<_>>().join(","))
            }
            Self::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| format!("{key:?}:{}", value.json()));
                format!("{{{}}}", entries.collect::<Vec<_>>().join(","))
            }
            Self::Empty => "null".to_owned(),
        }
    }
}

impl QueryValue {
    /// What conditions and numbers use: the elements of a list and of its inner lists; of an empty one its JSON.
    pub(crate) fn elements(&self) -> Vec<Self> {
        match self {
            Self::List(_, elements) if !elements.is_empty() => {
                elements.iter().flat_map(Self::elements).collect()
            }
            other => vec![other.shown()],
        }
    }

    /// What is returned and grouped by: a list is its JSON.
    pub(crate) fn shown(&self) -> Self {
        match self {
            Self::List(json, _) => Self::Text(json.clone()),
            other => other.clone(),
        }
    }

    /// What is compared with a constant. A text in square brackets may equal the whole list, or a text in it.
    pub(crate) fn tested(&self, op: BinaryOp, constant: &Self) -> Vec<Self> {
        let is_list = matches!(constant, Self::Text(text) if text.starts_with('[') && text.ends_with(']'));
        let mut values = self.elements();
        if is_list && matches!(op, BinaryOp::Equal | BinaryOp::NotEqual) && matches!(self, Self::List(..)) {
            values.retain(|value| matches!(value, Self::Text(_)));
            values.push(self.shown());
        }
        values
    }

    pub(crate) fn of_literal(literal: &Literal) -> Option<Self> {
        Some(match literal {
            Literal::Nil => return None,
            Literal::Bool(value) => Self::Bool(*value),
            Literal::Int(value) => Self::Int(*value),
            Literal::Float(value) => Self::Float(*value),
            Literal::Text(text) => Self::Text(text.to_string()),
            Literal::Duration(nanos) => Self::Duration(*nanos),
            Literal::Status(status) => Self::Status(*status),
            Literal::Kind(kind) => Self::Kind(*kind),
        })
    }
}

impl Span {
    pub(crate) fn queried_events(&self) -> &[Event] {
        self.event.map_or(&self.events[..], |chosen| self.events.get(chosen..=chosen).unwrap_or_default())
    }

    pub(crate) fn queried_links(&self) -> &[Link] {
        self.link.map_or(&self.links[..], |chosen| self.links.get(chosen..=chosen).unwrap_or_default())
    }
}

impl Trace {
    /// The parent of a span, if it is there.
    pub(crate) fn parent(&self, span: usize) -> Option<usize> {
        let parent_id = self.spans[span].parent_id?;
        self.spans.iter().position(|other| other.id == parent_id)
    }

    pub(crate) fn children(&self, span: usize) -> Vec<usize> {
        (0..self.spans.len()).filter(|other| self.parent(*other) == Some(span)).collect()
    }

    pub(crate) fn is_ancestor(&self, ancestor: usize, span: usize) -> bool {
        match self.parent(span) {
            Some(parent) => parent == ancestor || self.is_ancestor(ancestor, parent),
            None => false,
        }
    }

    /// The first span without a parent.
    pub(crate) fn root(&self) -> Option<&Span> {
        self.spans.iter().find(|span| span.parent_id.is_none())
    }

    pub(crate) fn start(&self) -> u64 {
        self.spans.iter().map(|span| span.start).min().expect("a trace has spans")
    }

    pub(crate) fn end(&self) -> u64 {
        self.spans.iter().map(|span| span.start + span.duration).max().expect("a trace has spans")
    }

    /// Left and right of each span, from a depth-first walk.
    pub(crate) fn nested_sets(&self) -> Vec<(i64, i64)> {
        let mut numbers = vec![(0, 0); self.spans.len()];
        let mut counter = 0;
        for span in (0..self.spans.len()).filter(|span| self.parent(*span).is_none()) {
            self.number(span, &mut counter, &mut numbers);
        }
        numbers
    }

    fn number(&self, span: usize, counter: &mut i64, numbers: &mut [(i64, i64)]) {
        *counter += 1;
        numbers[span].0 = *counter;
        for child in self.children(span) {
            self.number(child, counter, numbers);
        }
        *counter += 1;
        numbers[span].1 = *counter;
    }
}
