//! Finds the operations that whole traces show to be requests although their kind says otherwise, and the reverse.
//! A pure function.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use serde::{Deserialize, Serialize};
use vivace_model::IndirectSort;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_traceql::ast::{BinaryOp, Field, FieldExpr, Intrinsic, Kind};

use crate::plain::{attributes_of, spans_of, text};

/// So many of an operation's spans must differ from the usual rule.
const SHARE_MIN: f64 = 0.9;
/// With fewer, but at least so many and this share, an answer says that some requests count twice, or not at all.
const MISCOUNTED_SPANS_MIN: usize = 5;
const MISCOUNTED_SHARE_MIN: f64 = 0.1;
/// An operation is no longer nested if so many of its spans have come since the last nested one.
const FREED_SPANS_MIN: usize = 3;
/// A parent may be late or lost by chance, so an operation needs so many spans without one.
const TOP_SPANS_MIN: usize = 3;
/// A service has at most so many exceptions, with names of at most so many bytes. Names with ids would have no end.
const EXCEPTIONS_MAX: usize = 60;
const NAME_BYTES_MAX: usize = 200;
/// A span's ancestors are followed so far. Parent ids may form a cycle.
const DEPTH_MAX: usize = 32;

/// What a condition can know of a span without its trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Operation<'a> {
    kind: SpanKind,
    is_root: bool,
    name: &'a str,
}

/// An operation to which the usual rule does not apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Exception {
    /// The number that OTLP gives it.
    kind: i32,
    is_root: bool,
    name: String,
}

/// What is known about the requests of one service.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Known {
    /// The most frequent first.
    pub(super) exceptions: Vec<Exception>,
    /// Whether an operation has both requests and nested spans.
    pub(super) counts_twice: bool,
}

/// What some traces show of the operations of one service.
#[derive(Default)]
pub(super) struct Observed<'a> {
    pub(super) traces: usize,
    operations: BTreeMap<Operation<'a>, Tally>,
    /// Whether it has consumer spans that work on messages.
    processes_messages: bool,
}

/// The spans of an operation, and those among them that differ from the usual rule.
#[derive(Clone, Default)]
struct Tally {
    all: usize,
    /// Requests within a request of the same service.
    nested: usize,
    last_nested_start: u64,
    /// The starts of the others.
    free_starts: Vec<u64>,
    polls: usize,
    /// Spans whose parent has not arrived, in a trace that has no other request of their service.
    tops: usize,
}

/// A name and a namespace.
type Service<'a> = (&'a str, Option<&'a str>);
/// The spans of a trace by their ids, each with its service.
type SpansById<'a> = HashMap<&'a [u8], (Service<'a>, &'a Span)>;

impl<'a> Operation<'a> {
    pub(super) fn of(span: &'a Span) -> Self {
        Self { kind: span.kind(), is_root: span.parent_span_id.is_empty(), name: &span.name }
    }

    /// The same as [`FieldExpr::is_request`].
    pub(super) const fn is_usually_request(self) -> bool {
        match self.kind {
            SpanKind::Server | SpanKind::Consumer => true,
            SpanKind::Client => false,
            _ => self.is_root,
        }
    }
}

impl Exception {
    pub(super) fn is_request(&self) -> bool {
        !self.operation().is_usually_request()
    }

    pub(super) fn is_about(&self, span: &Span) -> bool {
        self.operation() == Operation::of(span)
    }

    fn operation(&self) -> Operation<'_> {
        let kind = SpanKind::try_from(self.kind).unwrap_or_default();
        Operation { kind, is_root: self.is_root, name: &self.name }
    }
}

impl Tally {
    /// Whether so many of its spans matter if they are miscounted.
    fn is_often(&self, spans: usize) -> bool {
        spans >= MISCOUNTED_SPANS_MIN && spans as f64 >= MISCOUNTED_SHARE_MIN * self.all as f64
    }

    /// A release may have removed the span around them.
    fn still_nested(&self) -> usize {
        let freed = self.free_starts.iter().filter(|start| **start > self.last_nested_start).count();
        if freed >= FREED_SPANS_MIN { 0 } else { self.nested }
    }
}

impl Observed<'_> {
    /// Whether the exceptions of another time leave out some of its requests, or count nested spans.
    pub(super) fn is_miscounted_by(&self, exceptions: &[Exception]) -> bool {
        let mut requests = self.operations.iter().filter(|(operation, _)| operation.is_usually_request());
        requests.any(|(operation, tally)| {
            let is_left_out = exceptions.iter().any(|exception| exception.operation() == *operation);
            tally.is_often(if is_left_out { tally.all - tally.nested.max(tally.polls) } else { tally.nested })
        })
    }

    pub(super) fn known(&self) -> Known {
        let is_exception = |tally: &Tally| {
            // A poll stands for its messages if nothing else does.
            let polls = if self.processes_messages { tally.polls } else { 0 };
            let tops = if tally.tops >= TOP_SPANS_MIN { tally.tops } else { 0 };
            tally.still_nested().max(polls).max(tops) as f64 >= SHARE_MIN * tally.all as f64
        };
        let counts_twice =
            self.operations.values().any(|tally| tally.is_often(tally.nested) && !is_exception(tally));

        let is_short = |operation: &Operation<'_>| operation.name.len() <= NAME_BYTES_MAX;
        let found =
            self.operations.iter().filter(|(operation, tally)| is_short(operation) && is_exception(tally));
        let mut found: Vec<_> = found.collect();
        found.indirect_sort_by_key(|(_, tally)| Reverse(tally.all));

        let exception = |Operation { kind, is_root, name }: Operation<'_>| Exception {
            kind: kind.into(),
            is_root,
            name: name.to_owned(),
        };
        let exceptions = found.into_iter().take(EXCEPTIONS_MAX).map(|(operation, _)| exception(*operation));
        Known { exceptions: exceptions.collect(), counts_twice }
    }
}

/// The condition for the exceptions that are requests, or for those that are none.
pub(super) fn condition(exceptions: &[Exception], are_requests: bool) -> Option<FieldExpr> {
    let mut names = BTreeMap::<(SpanKind, bool), BTreeSet<&str>>::new();
    for operation in exceptions.iter().map(Exception::operation) {
        if operation.is_usually_request() != are_requests {
            names.entry((operation.kind, operation.is_root)).or_default().insert(operation.name);
        }
    }

    let condition = |((kind, is_root), names): (&(SpanKind, bool), &BTreeSet<&str>)| {
        let has_parent = Intrinsic::NestedSetParent.op(BinaryOp::GreaterOrEqual, 0);
        FieldExpr::all([
            Intrinsic::Kind.equals(Kind::from_number((*kind).into())),
            if *is_root { FieldExpr::is_root() } else { has_parent },
            FieldExpr::any(names.iter().map(|name| Intrinsic::Name.equals(*name))),
        ])
    };
    (!names.is_empty()).then(|| FieldExpr::any(names.iter().map(condition)))
}

/// Adds a trace to what is known of its services. `hidden` are its spans that the caller may not see.
pub(super) fn observe<'a>(
    trace: &'a TracesData,
    hidden: &'a TracesData,
    services: &mut BTreeMap<&'a str, Observed<'a>>,
) {
    // In Zipkin's traces, a client shares its id with its server, so the map may lack some spans.
    let all = spans_with_services(hidden).chain(spans_with_services(trace));
    let by_id: SpansById<'_> = all.map(|(service, span)| (&*span.span_id, (service, span))).collect();

    let mut has_request = BTreeMap::<&str, bool>::new();
    for ((service, _), span) in spans_with_services(trace) {
        *has_request.entry(service).or_default() |= Operation::of(span).is_usually_request();
    }
    has_request.keys().for_each(|service| services.entry(service).or_default().traces += 1);

    for ((service, namespace), span) in spans_with_services(trace) {
        let is_consumer = span.kind() == SpanKind::Consumer;
        let is_top = !has_request[service]
            && span.kind() != SpanKind::Client
            && !by_id.contains_key(&*span.parent_span_id);

        let observed = services.entry(service).or_default();
        observed.processes_messages |= is_consumer && !is_poll(span);

        let tally = observed.operations.entry(Operation::of(span)).or_default();
        tally.all += 1;
        if is_nested((service, namespace), span, &by_id) {
            tally.nested += 1;
            tally.last_nested_start = tally.last_nested_start.max(span.start_time_unix_nano);
        } else {
            tally.free_starts.push(span.start_time_unix_nano);
        }
        tally.polls += usize::from(is_consumer && is_poll(span));
        tally.tops += usize::from(is_top);
    }
}

fn spans_with_services(trace: &TracesData) -> impl Iterator<Item = (Service<'_>, &Span)> {
    trace.resource_spans.iter().flat_map(|resource| {
        let attributes = attributes_of(resource);
        let service =
            (text(attributes, "service.name").unwrap_or_default(), text(attributes, "service.namespace"));
        spans_of(resource).map(move |span| (service, span))
    })
}

/// Whether a server or a consumer runs within another one of its service, with only internal spans between them. An
/// HTTP library and the framework on top of it each open one.
fn is_nested(service: Service<'_>, span: &Span, by_id: &SpansById<'_>) -> bool {
    if !matches!(span.kind(), SpanKind::Server | SpanKind::Consumer) {
        return false;
    }

    let parent_of = |child: &Span| {
        let (parents_service, parent) = by_id.get(&*child.parent_span_id)?;
        (*parents_service == service).then_some(*parent)
    };
    let mut ancestors =
        std::iter::successors(parent_of(span), |ancestor| parent_of(ancestor)).take(DEPTH_MAX);

    // A task that a task has queued may have that as its parent, but it does not run within it.
    ancestors.find(|ancestor| ancestor.kind() != SpanKind::Internal).is_some_and(|outer| {
        outer.kind() == span.kind() && !is_poll(outer) && span.start_time_unix_nano < outer.end_time_unix_nano
    })
}

/// Whether a span waits for messages. Older conventions make that a consumer span.
pub(crate) fn is_poll(span: &Span) -> bool {
    let keys = ["messaging.operation.type", "messaging.operation"];
    keys.iter().any(|key| text(&span.attributes, key) == Some("receive"))
}
