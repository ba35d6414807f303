//! Random traces: trees with orphans, any number of roots, and values of mixed types. There are few different values,
//! so that queries match.

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use vivace_traceql_syntax::ast::{Kind, Status};

use crate::trace::{Attributes, Event, Link, QueryValue, SentValue, Span, Trace};

pub(crate) const START: u64 = 1_700_000_000_000_000_000;
const TICK: u64 = 100_000_000;
/// Ticks in which spans start.
pub(crate) const TICKS: u64 = 40;

pub(crate) const TEXTS: [&str; 5] = ["x", "y", "xy", "shop", ""];
pub(crate) const NAMES: [&str; 4] = ["GET /", "checkout", "x", "query"];
pub(crate) const KEYS: [&str; 4] = ["a", "b", "code", "flag"];
/// Keys that differ in an index, in its order, and their name.
pub(crate) const INDEXED_KEYS: [&str; 3] = ["m.0.t", "m.2.t", "m.10.t"];
pub(crate) const INDEXED_NAME: &str = "m.*.t";
pub(crate) const INTS: [i64; 6] = [-2, 0, 1, 2, 3, 500];
pub(crate) const FLOATS: [f64; 4] = [0.5, 2.0, -1.5, 3.0];
pub(crate) const DURATIONS: [u64; 6] = [0, 1, 1_000_000, 100_000_000, 1_500_000_000, 2_000_000_000];

/// The time of a tick.
pub(crate) const fn moment(tick: u64) -> u64 {
    START + tick * TICK
}

/// The span id with this number.
pub(crate) const fn span_id(number: u8) -> [u8; 8] {
    [7, 0, 0, 0, 0, 0, 0, number.wrapping_mul(37).wrapping_add(11)]
}

pub(crate) const fn trace_id(number: u8) -> [u8; 16] {
    [number.wrapping_mul(83).wrapping_add(1), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9]
}

fn scalar() -> impl Strategy<Value = SentValue> {
    prop_oneof![
        4 => select(&TEXTS[..]).prop_map(|text| SentValue::Text(text.to_owned())),
        4 => select(&INTS[..]).prop_map(SentValue::Int),
        2 => select(&FLOATS[..]).prop_map(SentValue::Float),
        2 => any::<bool>().prop_map(SentValue::Bool),
        1 => Just(SentValue::Empty),
    ]
}

fn sent_value() -> impl Strategy<Value = SentValue> {
    let ints = vec(select(&INTS[..]).prop_map(SentValue::Int), 0..4);
    let texts = vec(select(&TEXTS[..]).prop_map(|text| SentValue::Text(text.to_owned())), 1..4);
    prop_oneof![
        8 => scalar(),
        1 => ints.prop_map(SentValue::Array),
        1 => texts.prop_map(SentValue::Array),
        1 => select(common_nested()),
        2 => nested().prop_filter("of both flags", |sent| !has_both_flags(sent)),
    ]
    .boxed()
}

/// Lists, maps and bytes whose text queries have.
pub(crate) fn common_nested() -> Vec<SentValue> {
    let text = |text: &str| SentValue::Text(text.to_owned());
    let map = SentValue::Map([("k".to_owned(), text("x\""))].into());
    vec![
        SentValue::Array(Vec::new()),
        SentValue::Array(vec![text("x"), text("y")]),
        SentValue::Array(vec![SentValue::Int(1), SentValue::Int(2)]),
        SentValue::Array(vec![text("[1,2]"), SentValue::Int(1)]),
        SentValue::Array(vec![map.clone()]),
        map,
        SentValue::Map(Attributes::new()),
        SentValue::Bytes(vec![0, 0xaf]),
    ]
}

/// Values of all types within each other.
fn nested() -> impl Strategy<Value = SentValue> {
    let leaf = prop_oneof![6 => scalar(), 1 => vec(0..2_u8, 0..2).prop_map(SentValue::Bytes)];
    leaf.prop_recursive(2, 6, 2, |inner| {
        prop_oneof![
            3 => vec(inner.clone(), 0..3).prop_map(SentValue::Array),
            1 => btree_map(select(&KEYS[..]).prop_map(str::to_owned), inner, 0..3).prop_map(SentValue::Map),
        ]
    })
}

/// Whether it has true and false: both `.a` and `!.a` hold then, which the interpreter cannot express.
fn has_both_flags(sent: &SentValue) -> bool {
    let elements = sent.whole().map(|value| value.elements()).unwrap_or_default();
    [true, false].into_iter().all(|flag| elements.contains(&QueryValue::Bool(flag)))
}

fn attributes() -> impl Strategy<Value = Attributes> {
    // Without flags: see `has_both_flags`.
    let value = prop_oneof![
        select(&TEXTS[..]).prop_map(|text| SentValue::Text(text.to_owned())),
        select(&INTS[..]).prop_map(SentValue::Int),
        select(common_nested()),
    ];
    let indexed = btree_map(select(&INDEXED_KEYS[..]).prop_map(str::to_owned), value, 0..3);
    let plain = btree_map(select(&KEYS[..]).prop_map(str::to_owned), sent_value(), 0..4);
    (plain, indexed)
        .prop_map(|(plain, indexed)| plain.into_iter().chain(indexed).collect::<Attributes>())
        .boxed()
}

fn resource() -> impl Strategy<Value = Attributes> {
    let service = prop_oneof![4 => select(vec!["shop", "cart", "db"]).prop_map(Some), 1 => Just(None)];
    (attributes(), service).prop_map(|(mut attributes, service)| {
        if let Some(service) = service {
            attributes.insert("service.name".to_owned(), SentValue::Text(service.to_owned()));
        }
        attributes
    })
}

/// Ticks after the start of the span.
fn event() -> impl Strategy<Value = (i64, String, Attributes)> {
    (-1..5_i64, select(vec!["exception", "log", "x"]).prop_map(str::to_owned), attributes())
}

fn link() -> impl Strategy<Value = Link> {
    (0..4_u8, 0..4_u8, attributes()).prop_map(|(trace, span, attributes)| Link {
        trace_id: trace_id(trace),
        span_id: span_id(span),
        attributes,
    })
}

/// The parent of a span: a lower number, none, or a missing span.
#[derive(Clone, Copy, Debug)]
enum Parent {
    Span(u8),
    None,
    Missing(u8),
}

fn parent() -> impl Strategy<Value = Parent> {
    prop_oneof![
        6 => any::<u8>().prop_map(Parent::Span),
        1 => Just(Parent::None),
        1 => (200..203_u8).prop_map(Parent::Missing),
    ]
}

fn span() -> impl Strategy<Value = (Parent, Span)> {
    let times = (0..TICKS, select(&DURATIONS[..]));
    let what = (
        select(&NAMES[..]).prop_map(str::to_owned),
        select(&Kind::ALL[..]),
        select(&Status::ALL[..]),
        select(vec!["", "", "failed", "x"]).prop_map(str::to_owned),
    );
    let scope = (
        select(vec!["", "lib", "x"]).prop_map(str::to_owned),
        select(vec!["", "1.0"]).prop_map(str::to_owned),
        attributes(),
    );
    let rest = (resource(), attributes(), vec(event(), 0..3), vec(link(), 0..3));
    (parent(), times, what, scope, rest).prop_map(|(parent, (tick, duration), what, scope, rest)| {
        let start = moment(tick);
        let events = rest.2.into_iter().map(|(after, name, attributes)| Event {
            time: start.wrapping_add_signed(after * TICK as i64),
            name,
            attributes,
        });
        let span = Span {
            id: [0; 8],
            parent_id: None,
            start,
            duration,
            name: what.0,
            kind: what.1,
            status: what.2,
            status_message: what.3,
            resource: rest.0,
            scope_name: scope.0,
            scope_version: scope.1,
            scope: scope.2,
            attributes: rest.1,
            events: events.collect(),
            links: rest.3,
            event: None,
            link: None,
        };
        (parent, span)
    })
}

fn trace() -> impl Strategy<Value = Trace> {
    (vec(span(), 1..9), option::weighted(0.2, 0..1_u8)).prop_map(|(spans, no_root)| {
        let spans = spans.into_iter().zip(0_u8..).map(|((parent, mut span), number)| {
            span.id = span_id(number);
            span.parent_id = match parent {
                Parent::Span(other) if number > 0 => Some(span_id(other % number)),
                Parent::Missing(other) => Some(span_id(other)),
                Parent::Span(_) | Parent::None if no_root.is_some() => Some(span_id(210)),
                Parent::Span(_) | Parent::None => None,
            };
            span
        });
        let mut spans: Vec<Span> = spans.collect();
        spans.sort_by_key(|span| (span.start, span.id));
        Trace { id: [0; 16], spans }
    })
}

/// Traces, by id ascending.
pub(crate) fn traces() -> impl Strategy<Value = Vec<Trace>> {
    vec(trace(), 1..6).prop_map(|mut traces| {
        for (trace, number) in traces.iter_mut().zip(0..) {
            trace.id = trace_id(number);
        }
        traces.sort_by_key(|trace| trace.id);
        traces
    })
}
