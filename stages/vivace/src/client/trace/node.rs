//! The spans of an answer, placed in their tree.

use std::collections::HashMap;

use vivace_human::folding::Labelled;
use vivace_model::span_tree::{SpanTree, TreeSpan};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{ResourceSpans, Span};

/// A span and who sent it.
pub(super) struct Node<'a> {
    pub(super) span: &'a Span,
    pub(super) service: &'a str,
    pub(super) resource: &'a [KeyValue],
    /// Numbers of its service and of its name.
    label: (u32, u32),
}

impl Node<'_> {
    /// Spans that a mask hides have none.
    pub(super) fn name(&self) -> &str {
        if self.span.name.is_empty() { "(no name)" } else { &self.span.name }
    }
}

impl Labelled for Node<'_> {
    fn label(&self) -> (u32, u32) {
        self.label
    }

    fn failed(&self) -> bool {
        self.span.status.as_ref().is_some_and(|status| status.code == StatusCode::Error as i32)
    }
}

pub(super) fn tree_of(resources: &[ResourceSpans]) -> SpanTree<Node<'_>> {
    let (mut services, mut names, mut placed) = (HashMap::new(), HashMap::new(), Vec::new());
    for of_resource in resources {
        let resource = of_resource.resource.as_ref().map_or(&[][..], |resource| &resource.attributes);
        let service = service_of(resource).unwrap_or("unknown service");
        let service_number = number_of(&mut services, service);
        for span in of_resource.scope_spans.iter().flat_map(|scope| &scope.spans) {
            let number = |id: &[u8]| id.try_into().map_or(0, u64::from_be_bytes);
            let label = (service_number, number_of(&mut names, &span.name));
            placed.push(TreeSpan {
                id: number(&span.span_id),
                parent_id: number(&span.parent_span_id),
                start: span.start_time_unix_nano,
                end: span.end_time_unix_nano,
                kind: u8::try_from(span.kind).unwrap_or(0),
                data: Node { span, service, resource, label },
            });
        }
    }
    SpanTree::new(placed)
}

fn service_of(resource: &[KeyValue]) -> Option<&str> {
    match &resource.iter().find(|attribute| attribute.key == "service.name")?.value.as_ref()?.value {
        Some(Value::StringValue(name)) => Some(name),
        _ => None,
    }
}

fn number_of<'a>(numbers: &mut HashMap<&'a str, u32>, text: &'a str) -> u32 {
    let next = numbers.len() as u32;
    *numbers.entry(text).or_insert(next)
}
