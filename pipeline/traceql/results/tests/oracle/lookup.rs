//! Looks up properties of spans.

use vivace_model::schema::AttributeScope;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Relative, Target};

use crate::trace::{Attributes, QueryValue, SentValue, Span, Trace};
use crate::traces::{INDEXED_KEYS, INDEXED_NAME};

/// All values of a property, with lists as their elements.
pub(crate) fn values(trace: &Trace, span: usize, attribute: &Attribute) -> Vec<QueryValue> {
    whole_values(trace, span, attribute).iter().flat_map(QueryValue::elements).collect()
}

/// All values of a property, with each list as one.
pub(crate) fn whole_values(trace: &Trace, span: usize, attribute: &Attribute) -> Vec<QueryValue> {
    let relative = match attribute.of {
        Relative::Own => Some(span),
        Relative::Parent => trace.parent(span),
        Relative::Root => trace.spans.iter().position(|span| span.parent_id.is_none()),
    };
    relative.map_or_else(Vec::new, |relative| target(trace, relative, &attribute.target))
}

fn target(trace: &Trace, number: usize, target: &Target) -> Vec<QueryValue> {
    let span = &trace.spans[number];
    match target {
        Target::Intrinsic(what) => intrinsic(trace, number, *what),
        Target::Scoped(AttributeScope::Span, key) => named(&span.attributes, key),
        Target::Scoped(AttributeScope::Resource, key) if **key == *"service.name" => {
            vec![service(span).unwrap_or(QueryValue::Text(String::new()))]
        }
        Target::Scoped(AttributeScope::Resource, key) => of(&span.resource, key),
        Target::Scoped(AttributeScope::Instrumentation, key) => of(&span.scope, key),
        Target::Event(key) => {
            span.queried_events().iter().flat_map(|event| named(&event.attributes, key)).collect()
        }
        Target::Link(key) => {
            span.queried_links().iter().flat_map(|link| named(&link.attributes, key)).collect()
        }
        Target::Unscoped(key) => {
            let places = [
                named(&span.attributes, key),
                of(&span.resource, key),
                span.events.iter().flat_map(|event| named(&event.attributes, key)).collect(),
                span.links.iter().flat_map(|link| named(&link.attributes, key)).collect(),
                of(&span.scope, key),
            ];
            places.into_iter().find(|values| !values.is_empty()).unwrap_or_default()
        }
    }
}

fn of(attributes: &Attributes, key: &str) -> Vec<QueryValue> {
    attributes.get(key).and_then(SentValue::whole).into_iter().collect()
}

/// The values of the keys that a name stands for, by index.
fn named(attributes: &Attributes, name: &str) -> Vec<QueryValue> {
    let keys = if name == INDEXED_NAME { &INDEXED_KEYS[..] } else { &[name][..] };
    keys.iter().flat_map(|key| of(attributes, key)).collect()
}

/// The name under which a key of a span, an event or a link is listed.
pub(crate) fn name_of(key: &str) -> &str {
    if INDEXED_KEYS.contains(&key) { INDEXED_NAME } else { key }
}

pub(crate) fn service(span: &Span) -> Option<QueryValue> {
    of(&span.resource, "service.name").into_iter().next()
}

fn intrinsic(trace: &Trace, number: usize, what: Intrinsic) -> Vec<QueryValue> {
    let span = &trace.spans[number];
    let (left, right) = trace.nested_sets()[number];
    match what {
        Intrinsic::Duration => vec![QueryValue::Duration(span.duration as i64)],
        Intrinsic::Name => vec![QueryValue::Text(span.name.clone())],
        Intrinsic::Kind => vec![QueryValue::Kind(span.kind)],
        Intrinsic::Status => vec![QueryValue::Status(span.status)],
        Intrinsic::StatusMessage => vec![QueryValue::Text(span.status_message.clone())],
        Intrinsic::SpanId => vec![QueryValue::Text(hex(&span.id))],
        Intrinsic::ParentId => span.parent_id.iter().map(|id| QueryValue::Text(hex(id))).collect(),
        Intrinsic::StartTime => vec![QueryValue::Int(span.start as i64)],
        Intrinsic::EndTime => vec![QueryValue::Int((span.start + span.duration) as i64)],
        Intrinsic::EndMinute | Intrinsic::EndHour => {
            unreachable!("aggregates by the end have tests of their own")
        }
        Intrinsic::ChildCount => vec![QueryValue::Int(trace.children(number).len() as i64)],
        Intrinsic::SelfTime | Intrinsic::CriticalTime => unreachable!("these are compared with outlines"),
        Intrinsic::Request
        | Intrinsic::HealthCheck
        | Intrinsic::Connection
        | Intrinsic::Operation
        | Intrinsic::Outcome
        | Intrinsic::Call
        | Intrinsic::OwnOperation
        | Intrinsic::OwnOutcome
        | Intrinsic::PeerSystem
        | Intrinsic::Peer
        | Intrinsic::Callee
        | Intrinsic::CalleeNamespace
        | Intrinsic::Queue
        | Intrinsic::Redelivery
        | Intrinsic::Batch
        | Intrinsic::WaitSeconds
        | Intrinsic::Origin
        | Intrinsic::Healed => unreachable!("roles have tests of their own"),
        Intrinsic::TraceId => vec![QueryValue::Text(hex(&trace.id))],
        Intrinsic::TraceDuration => vec![QueryValue::Duration((trace.end() - trace.start()) as i64)],
        Intrinsic::RootName => {
            vec![QueryValue::Text(trace.root().map_or_else(String::new, |it| it.name.clone()))]
        }
        Intrinsic::RootServiceName => {
            vec![trace.root().and_then(service).unwrap_or(QueryValue::Text(String::new()))]
        }
        Intrinsic::NestedSetLeft => vec![QueryValue::Int(left)],
        Intrinsic::NestedSetRight => vec![QueryValue::Int(right)],
        Intrinsic::NestedSetParent => vec![QueryValue::Int(match (trace.parent(number), span.parent_id) {
            (Some(parent), _) => trace.nested_sets()[parent].0,
            (None, Some(_)) => 0,
            (None, None) => -1,
        })],
        Intrinsic::EventName => {
            span.queried_events().iter().map(|event| QueryValue::Text(event.name.clone())).collect()
        }
        Intrinsic::EventTimeSinceStart => {
            let since = |time: u64| QueryValue::Duration(time as i64 - span.start as i64);
            span.queried_events().iter().map(|event| since(event.time)).collect()
        }
        Intrinsic::LinkTraceId => {
            span.queried_links().iter().map(|link| QueryValue::Text(hex(&link.trace_id))).collect()
        }
        Intrinsic::LinkSpanId => {
            span.queried_links().iter().map(|link| QueryValue::Text(hex(&link.span_id))).collect()
        }
        Intrinsic::InstrumentationName => vec![QueryValue::Text(span.scope_name.clone())],
        Intrinsic::InstrumentationVersion => vec![QueryValue::Text(span.scope_version.clone())],
        Intrinsic::Parent => Vec::new(),
    }
}

pub(crate) fn hex(id: &[u8]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}
