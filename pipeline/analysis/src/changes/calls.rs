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

/// How the requests of symptoms are related. Numbers are indexes of symptoms.
#[derive(Debug, Default)]
pub(super) struct Calls {
    /// A request and one below it, and whether the first waits for the second.
    pub(super) above: BTreeMap<(usize, usize), bool>,
    /// Requests that occur in one trace.
    pub(super) together: BTreeSet<(usize, usize)>,
    /// The service and operation of the nearest requests above.
    pub(super) callers: BTreeMap<usize, BTreeSet<(String, String)>>,
    pub(super) consumers: BTreeSet<usize>,
    /// Requests with a failed call that no span has answered.
    pub(super) unanswered: BTreeSet<usize>,
}

impl Calls {
    pub(super) async fn of(scope: &Scope, symptoms: &[Symptom]) -> Result<Self, QueryError> {
        // What has stopped is found only in the baseline.
        let start = symptoms.iter().map(|it| it.shift.baseline.start.midpoint(it.shift.baseline.end)).min();
        let Some((start, end)) = start.zip(symptoms.iter().map(|it| it.shift.time.end).max()) else {
            return Ok(Self::default());
        };
        let sample = scope
            .sample(FieldExpr::any(symptoms.iter().map(Symptom::condition)), start..end, SPANS_MAX)
            .await?;
        let symptoms = symptoms.to_vec();
        compute(move || {
            let mut calls = Self::default();
            sample.traces.iter().for_each(|trace| calls.add(&trace.spans, &symptoms));
            Ok(calls)
        })
        .await
    }

    fn add(&mut self, trace: &TracesData, symptoms: &[Symptom]) {
        let mut spans = HashMap::new();
        for resource in &trace.resource_spans {
            let service = text(attributes_of(resource), "service.name").unwrap_or_default();
            for span in spans_of(resource) {
                let shows = |it: &Symptom| {
                    it.service.text == service
                        && it.operation.as_ref().is_none_or(|name| name.text == span.name)
                };
                let own: Vec<_> =
                    (0..symptoms.len()).filter(|it| is_request(span) && shows(&symptoms[*it])).collect();
                // In Zipkin's traces, a client shares its id with its server.
                if is_request(span) || !spans.contains_key(&span.span_id) {
                    spans.insert(&span.span_id, (service, span, own));
                }
            }
        }
        let parents: HashSet<_> = spans.values().map(|(_, span, _)| &span.parent_span_id).collect();
        for (_, span, own) in spans.values() {
            let ancestors =
                std::iter::successors(spans.get(&span.parent_span_id), |it| spans.get(&it.1.parent_span_id));
            let requests = ancestors.take(DEPTH_MAX).filter(|it| is_request(it.1));
            let has_failed = span.kind() == SpanKind::Client && status_of(span).0 == Status::Error;
            if has_failed && !parents.contains(&span.span_id) {
                self.unanswered.extend(requests.clone().take(1).flat_map(|it| &it.2));
            }
            for &below in own {
                let mut waits = span.kind() != SpanKind::Consumer;
                self.consumers.extend((!waits).then_some(below));
                if let Some((service, caller, _)) = requests.clone().next() {
                    self.callers
                        .entry(below)
                        .or_default()
                        .insert(((*service).to_owned(), caller.name.clone()));
                }
                for (_, request, above) in requests.clone() {
                    above.iter().for_each(|above| *self.above.entry((*above, below)).or_default() |= waits);
                    waits &= request.kind() != SpanKind::Consumer;
                }
            }
        }
        let all: BTreeSet<_> = spans.values().flat_map(|it| &it.2).copied().collect();
        self.together.extend(all.iter().flat_map(|a| all.iter().map(|b| (*a, *b))));
    }
}

fn is_request(span: &Span) -> bool {
    matches!(span.kind(), SpanKind::Server | SpanKind::Consumer) || span.parent_span_id.is_empty()
}
