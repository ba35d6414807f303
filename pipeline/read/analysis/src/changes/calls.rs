//! Which of the changed operations call which, from a bounded sample of their traces.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_query::{QueryError, compute};
use vivace_traceql::ast::{FieldExpr, Status};

use super::survey::Symptom;
use crate::Scope;
use crate::plain::{attributes_of, spans_of, status_of, text};

const SPANS_MAX: usize = 10_000;
/// A span's ancestors are followed so far. Parent ids may form a cycle.
const DEPTH_MAX: usize = 100;

/// How the requests of symptoms are related. Numbers are positions of symptoms.
#[derive(Debug, Default)]
pub(super) struct Calls {
    /// For a request and one below it, whether the first waits for the second.
    waits: BTreeMap<(usize, usize), bool>,
    /// Pairs of requests that occur in one trace.
    in_same_trace: BTreeSet<(usize, usize)>,
    /// The nearest requests above each.
    callers: BTreeMap<usize, BTreeSet<CallingOperation>>,
    /// Requests that consume messages.
    pub(super) consumers: BTreeSet<usize>,
    /// Requests with a failed call that no span has answered.
    pub(super) unanswered: BTreeSet<usize>,
}

/// An operation whose requests call those of a symptom. It need not have a symptom itself.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallingOperation {
    pub(super) service: String,
    pub(super) operation: String,
}

/// A span of a sampled trace.
struct SampledSpan<'a> {
    service: &'a str,
    span: &'a Span,
    /// The symptoms whose request it is.
    symptoms: Vec<usize>,
}

type SpansById<'a> = HashMap<&'a [u8], SampledSpan<'a>>;

impl Calls {
    pub(super) async fn of(scope: &Scope, symptoms: &[Symptom]) -> Result<Self, QueryError> {
        // What has stopped is found only in the baseline, so the sample begins in the middle of that.
        let shifts = symptoms.iter().map(|symptom| &symptom.shift);
        let start = shifts.clone().map(|shift| shift.baseline.start.midpoint(shift.baseline.end)).min();
        let end = shifts.map(|shift| shift.time.end).max();
        let Some((start, end)) = start.zip(end) else { return Ok(Self::default()) };

        let any_symptom = FieldExpr::any(symptoms.iter().map(Symptom::condition));
        let sample = scope.sample(any_symptom, start..end, SPANS_MAX).await?;

        let symptoms = symptoms.to_vec();
        compute(move || {
            let mut calls = Self::default();
            for trace in &sample.traces {
                calls.add_trace(&trace.spans, &symptoms);
            }
            Ok(calls)
        })
        .await
    }

    /// Whether a request of one symptom has one of the other below it.
    pub(super) fn is_above(&self, caller: usize, callee: usize) -> bool {
        self.waits.contains_key(&(caller, callee))
    }

    /// The same, with no queue between the two.
    pub(super) fn waits_for(&self, caller: usize, callee: usize) -> bool {
        self.waits.get(&(caller, callee)) == Some(&true)
    }

    pub(super) fn share_a_trace(&self, one: usize, other: usize) -> bool {
        self.in_same_trace.contains(&(one, other))
    }

    pub(super) fn callers_of(&self, symptom: usize) -> impl Iterator<Item = &CallingOperation> {
        self.callers.get(&symptom).into_iter().flatten()
    }

    fn add_trace(&mut self, trace: &TracesData, symptoms: &[Symptom]) {
        let spans = spans_by_id(trace, symptoms);
        let parent_ids: HashSet<&[u8]> =
            spans.values().map(|sampled| &*sampled.span.parent_span_id).collect();

        for sampled in spans.values() {
            let span = sampled.span;
            let (status, _) = status_of(span);
            let is_failed_call = span.kind() == SpanKind::Client && status == Status::Error;
            if is_failed_call
                && !parent_ids.contains(&*span.span_id)
                && let Some(request) = requests_above(&spans, span).next()
            {
                self.unanswered.extend(&request.symptoms);
            }

            for &symptom in &sampled.symptoms {
                self.add_request(symptom, span, &spans);
            }
        }

        let in_trace: BTreeSet<usize> =
            spans.values().flat_map(|sampled| &sampled.symptoms).copied().collect();
        for &one in &in_trace {
            self.in_same_trace.extend(in_trace.iter().map(|&other| (one, other)));
        }
    }

    /// Notes who calls a request of a symptom, and which of the requests above it wait for it.
    fn add_request(&mut self, symptom: usize, request: &Span, spans: &SpansById<'_>) {
        if is_consumer(request) {
            self.consumers.insert(symptom);
        }

        if let Some(caller) = requests_above(spans, request).next() {
            let caller =
                CallingOperation { service: caller.service.to_owned(), operation: caller.span.name.clone() };
            self.callers.entry(symptom).or_default().insert(caller);
        }

        // Nothing above a consumer waits for it, or for what it calls.
        let mut is_awaited = !is_consumer(request);
        for ancestor in requests_above(spans, request) {
            for &above in &ancestor.symptoms {
                *self.waits.entry((above, symptom)).or_default() |= is_awaited;
            }
            if is_consumer(ancestor.span) {
                is_awaited = false;
            }
        }
    }
}

fn spans_by_id<'a>(trace: &'a TracesData, symptoms: &[Symptom]) -> SpansById<'a> {
    let mut spans = SpansById::new();
    for resource in &trace.resource_spans {
        let service = text(attributes_of(resource), "service.name").unwrap_or_default();
        for span in spans_of(resource) {
            if is_request(span) {
                // In Zipkin's traces, a client shares its id with its server. The server replaces it.
                let symptoms = symptoms_of_request(service, span, symptoms);
                spans.insert(&span.span_id, SampledSpan { service, span, symptoms });
            } else {
                spans.entry(&span.span_id).or_insert(SampledSpan { service, span, symptoms: Vec::new() });
            }
        }
    }
    spans
}

/// The positions of the symptoms that are about a request's operation, or about its whole service.
fn symptoms_of_request(service: &str, request: &Span, symptoms: &[Symptom]) -> Vec<usize> {
    let is_about_request = |symptom: &Symptom| {
        symptom.service.text == service
            && symptom.operation.as_ref().is_none_or(|name| name.text == request.name)
    };
    (0..symptoms.len()).filter(|position| is_about_request(&symptoms[*position])).collect()
}

/// The ancestors of a span that are requests, the nearest first.
fn requests_above<'a>(spans: &'a SpansById<'a>, span: &Span) -> impl Iterator<Item = &'a SampledSpan<'a>> {
    let parent_of = |child: &Span| spans.get(&*child.parent_span_id);
    let ancestors = std::iter::successors(parent_of(span), move |ancestor| parent_of(ancestor.span));
    ancestors.take(DEPTH_MAX).filter(|ancestor| is_request(ancestor.span))
}

fn is_request(span: &Span) -> bool {
    matches!(span.kind(), SpanKind::Server | SpanKind::Consumer) || span.parent_span_id.is_empty()
}

fn is_consumer(span: &Span) -> bool {
    span.kind() == SpanKind::Consumer
}
