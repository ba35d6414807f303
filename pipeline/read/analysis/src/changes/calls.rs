//! Which of the changed operations call which, and which calls they wait for, from bounded samples of their traces.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use vivace_api::changes::ChangeKind;
use vivace_model::IndirectSort;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_proto::otlp::trace::Span;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_query::{Coverage, QueryError, compute};
use vivace_traceql::ast::{Field, FieldExpr, Intrinsic};

use super::culprits::{Culprit, OutgoingCall, Period, Suspects};
use super::shifts::{Shape, is_traffic};
use super::survey::Symptom;
use crate::Scope;
use crate::namesakes::Namesakes;
use crate::plain::text;
use crate::samples::{SampledSpan, service_name, with_roles};

/// The size of the samples of one time and of its baseline.
const SPANS_MAX: usize = 6000;
/// So many times get samples, and so many of them at once.
const TIMES_MAX: usize = 12;
const TIMES_AT_ONCE: usize = 4;
/// Cheaper samples do for what has been over for this long.
const RECENT: u64 = HOUR;
/// The calls of a time that is over are kept for this long. Then a redacted name goes.
const KEPT: u64 = 10 * MINUTE;
/// What an answer says if some have got none.
pub(super) const NOT_TRACED: &str = "some changes are not traced to their source";
/// The callers of so many silent services are sampled. So many of their traces must show that they do well.
const SILENCES_MAX: usize = 4;
const UNHARMED_TRACES_MIN: usize = 10;
/// A caller fails by a callee if this share of its failures have a failed call of that.
const PASSED_ON_SHARE_MIN: f64 = 0.7;
/// A span's ancestors are followed so far. Parent ids may form a cycle.
const DEPTH_MAX: usize = 100;

/// How the requests of symptoms are related. Numbers are positions of symptoms.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Calls {
    /// Pairs of a request and one below it; and those in which the first waits for the second.
    above: BTreeSet<(usize, usize)>,
    waits: BTreeSet<(usize, usize)>,
    /// Those in which most failures of the first have a failed call of the second.
    failures: BTreeSet<(usize, usize)>,
    /// Pairs of requests that occur in one trace.
    in_same_trace: BTreeSet<(usize, usize)>,
    /// The nearest requests above each.
    callers: BTreeMap<usize, BTreeSet<CallingOperation>>,
    /// Requests that consume messages.
    pub(super) consumers: BTreeSet<usize>,
    /// See [`Suspects::unanswered`].
    unanswered: BTreeSet<(usize, Option<String>)>,
    /// Requests of which some have no caller with spans.
    uncalled: BTreeSet<usize>,
    /// Silent services whose callers do well without them, as after a removal.
    pub(super) unmissed: BTreeSet<usize>,
    culprits: BTreeMap<usize, Culprit>,
}

/// An operation whose requests call those of a symptom. It need not have a symptom itself.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct CallingOperation {
    pub(super) service: String,
    pub(super) operation: String,
}

/// A span in the tree of a sampled trace.
struct Node<'a> {
    sampled: &'a SampledSpan<'a>,
    /// The symptoms whose request it is.
    symptoms: Vec<usize>,
}

/// By caller and callee: the weights of the traces in which the caller has failed, and of those in which its call has.
#[derive(Default)]
struct Failures {
    of_callers: BTreeMap<(usize, usize), f64>,
    of_calls: BTreeMap<(usize, usize), f64>,
}

type SpansById<'a> = HashMap<&'a [u8], Node<'a>>;
/// Some symptoms with their positions.
type Numbered = Vec<(usize, Symptom)>;

/// What one pair of samples is about.
#[derive(Debug)]
struct OneTime {
    /// The symptoms of this time, the worst first. Then those that are older or shorter, and may be related to them.
    symptoms: Numbered,
    /// How many are of this time. Only their baseline is sampled, so only they get their culprits here.
    own: usize,
}

impl CallingOperation {
    pub(super) fn condition(&self, namesakes: &Namesakes) -> FieldExpr {
        let of_service = namesakes.with_text(&self.service).condition();
        FieldExpr::all([of_service, Intrinsic::Operation.equals(self.operation.as_str())])
    }
}

impl Calls {
    pub(super) async fn of(
        scope: &Scope,
        symptoms: &[Symptom],
        namesakes: &Arc<Namesakes>,
    ) -> Result<Self, QueryError> {
        let mut times = by_time(symptoms);
        if times.len() > TIMES_MAX {
            times.truncate(TIMES_MAX);
            scope.note_omission(NOT_TRACED, format!("they happened at over {TIMES_MAX} different times"));
        }

        let sampling: Vec<_> =
            times.into_iter().map(|time| Self::of_one_time(scope, time, namesakes)).collect();
        let parts: Vec<_> = stream::iter(sampling).buffered(TIMES_AT_ONCE).try_collect().await?;

        let mut calls = Self::default();
        for mut part in parts {
            calls.above.append(&mut part.above);
            calls.waits.append(&mut part.waits);
            calls.failures.append(&mut part.failures);
            calls.in_same_trace.append(&mut part.in_same_trace);
            for (symptom, mut callers) in part.callers {
                calls.callers.entry(symptom).or_default().append(&mut callers);
            }
            calls.consumers.append(&mut part.consumers);
            calls.unanswered.append(&mut part.unanswered);
            calls.uncalled.append(&mut part.uncalled);
            calls.culprits.append(&mut part.culprits);
        }

        let silences = symptoms.iter().enumerate().filter(|(position, Symptom { shift, .. })| {
            let is_only_called = calls.callers.contains_key(position)
                && !calls.uncalled.contains(position)
                && !calls.consumers.contains(position);
            shift.kind == ChangeKind::Silent && shift.shape != Shape::Gap && shift.is_urgent && is_only_called
        });
        for (position, silence) in silences.take(SILENCES_MAX).collect::<Vec<_>>() {
            let callers =
                FieldExpr::any(calls.callers_of(position).map(|caller| caller.condition(namesakes)));
            if Self::are_unharmed(scope, callers, silence).await? {
                calls.unmissed.insert(position);
            }
        }
        Ok(calls)
    }

    /// Whether the former callers of a silent service go on, and none of their calls fails without an answer.
    async fn are_unharmed(scope: &Scope, callers: FieldExpr, silence: &Symptom) -> Result<bool, QueryError> {
        let sample = scope.sample(callers, silence.shift.window.clone(), SPANS_MAX).await?;

        compute(move || {
            let traces = with_roles(sample.traces.iter(), service_name);
            let is_harmed = traces
                .iter()
                .flatten()
                .any(|span| is_outgoing(span) && span.has_failed() && span.role.callee.is_none());
            Ok(sample.traces.len() >= UNHARMED_TRACES_MIN && !is_harmed)
        })
        .await
    }

    /// A page asks again and again about the incidents of its day, and most are over.
    async fn of_one_time(
        scope: &Scope,
        time: OneTime,
        namesakes: &Arc<Namesakes>,
    ) -> Result<Self, QueryError> {
        let now = scope.now().0;
        if time.symptoms[..time.own].iter().any(|(_, symptom)| symptom.shift.is_open()) {
            return Self::sample(scope, time, namesakes).await;
        }

        // The figures of the other symptoms may still change, and do not matter.
        let (own, others) = time.symptoms.split_at(time.own);
        let others: Vec<_> =
            others.iter().map(|(position, symptom)| (position, symptom.condition())).collect();
        let question =
            format!("calls {} {:?} {namesakes:?} {own:?} {others:?}", now / KEPT, scope.environment_name);

        let is_recent = own[0].1.shift.time.end + RECENT > scope.range.end.0.min(now);
        let coverage = if is_recent {
            Coverage::Even
        } else if own.iter().all(|(_, symptom)| is_traffic(symptom.shift.kind)) {
            // Slow and failed traces tell nothing about traffic.
            Coverage::Rough
        } else {
            Coverage::Sparse
        };
        let sample = |part: Scope| async move { Self::sample(&part, time, namesakes).await };
        scope.sampling(coverage).remembering(&question, sample).await
    }

    /// Samples the window of the worst symptom. What has stopped is found only in its baseline.
    async fn sample(
        scope: &Scope,
        OneTime { symptoms, own }: OneTime,
        namesakes: &Arc<Namesakes>,
    ) -> Result<Self, QueryError> {
        let worst = &symptoms[0].1.shift;
        let rough = scope.sampling(Coverage::Rough);
        let any_symptom = FieldExpr::any(symptoms.iter().map(|(_, symptom)| symptom.condition()));
        let (before, during) = tokio::try_join!(
            rough.sample(any_symptom.clone(), worst.baseline.clone(), SPANS_MAX),
            scope.sample(any_symptom, worst.window.clone(), SPANS_MAX),
        )?;

        let namesakes = Arc::clone(namesakes);
        compute(move || {
            let mut calls = Self::default();
            let mut suspects = Suspects::default();
            let mut failures = Failures::default();

            let traces = with_roles(before.traces.iter().chain(&during.traces), |resource| {
                namesakes.text_of(resource)
            });
            let mut spans_by_trace = traces.iter();
            for (period, sample) in [(Period::Before, &before), (Period::During, &during)] {
                for (trace, all) in sample.traces.iter().zip(&mut spans_by_trace) {
                    let spans = spans_by_id(all, &symptoms);
                    calls.add_trace(&spans);
                    Self::add_outgoing(all, &spans, period, trace.weight, &mut suspects);
                    if period == Period::During {
                        failures.add_trace(&spans, trace.weight);
                    }
                }
            }

            let unanswered = suspects.unanswered(|service| {
                let mut of_service = symptoms.iter().filter(|(_, symptom)| symptom.service.text == service);
                of_service.any(|(_, symptom)| symptom.shift.kind == ChangeKind::Silent)
            });

            // A release of its own is as good a reason as a callee that has long been failing.
            let own = &symptoms[..own];
            let is_judged = |caller: &usize| {
                own.iter().any(|(position, _)| position == caller) && !suspects.has_release(*caller)
            };
            let failures = failures.passed_on().filter(|(caller, _)| is_judged(caller)).collect();
            Ok(Self { culprits: suspects.culprits(own), unanswered, failures, ..calls })
        })
        .await
    }

    /// What the requests of a symptom wait for, or get no answer from, if that accounts for it.
    pub(super) fn culprit_of(&self, symptom: usize) -> Option<&Culprit> {
        self.culprits.get(&symptom)
    }

    /// Whether a request of one symptom has one of the other below it.
    pub(super) fn is_above(&self, caller: usize, callee: usize) -> bool {
        self.above.contains(&(caller, callee))
    }

    /// The same, with no queue between the two.
    pub(super) fn waits_for(&self, caller: usize, callee: usize) -> bool {
        self.waits.contains(&(caller, callee))
    }

    /// The symptoms that wait for a silent one, and whose failed calls may be meant for its service. Requests that fail
    /// for another reason leave their later callees silent, too.
    pub(super) fn calling_in_vain(&self, silent: usize, service: &str) -> impl Iterator<Item = usize> {
        let for_it = self
            .unanswered
            .iter()
            .filter(move |(_, callee)| callee.as_ref().is_none_or(|name| name == service));
        for_it.map(|(caller, _)| *caller).filter(move |caller| self.waits_for(*caller, silent))
    }

    /// Whether most failures of one symptom have a failed call of the other.
    pub(super) fn fails_by(&self, caller: usize, callee: usize) -> bool {
        self.failures.contains(&(caller, callee))
    }

    pub(super) fn share_a_trace(&self, one: usize, other: usize) -> bool {
        self.in_same_trace.contains(&(one, other))
    }

    pub(super) fn callers_of(&self, symptom: usize) -> impl Iterator<Item = &CallingOperation> {
        self.callers.get(&symptom).into_iter().flatten()
    }

    /// Notes the client spans of a trace, and the requests that they belong to.
    fn add_outgoing(
        all: &[SampledSpan<'_>],
        spans: &SpansById<'_>,
        period: Period,
        weight: f64,
        suspects: &mut Suspects,
    ) {
        // Several client spans may stand for one call, and any of them may be the origin of its failure.
        let failed_steps = all.iter().filter(|step| {
            step.role.is_origin && step.role.call.is_none() && step.span.kind() == SpanKind::Client
        });
        let with_failed_step: BTreeSet<_> = failed_steps.map(|step| &step.span.parent_span_id).collect();

        let mut in_order: Vec<_> = spans.values().collect();
        in_order.indirect_sort_by_key(|node| node.sampled.span.start_time_unix_nano);

        for Node { sampled, symptoms } in in_order {
            let version = text(sampled.resource, "service.version").unwrap_or_default();
            suspects.add_version(period, symptoms, version);
            suspects.add_request(period, symptoms, sampled, weight);
            if !is_outgoing(sampled) {
                continue;
            }

            let span = sampled.span;
            let answer = sampled.role.callee.map(|position| &all[position as usize]);
            let call = OutgoingCall {
                client: sampled,
                callee: answer.map(|answer| answer.service),
                answer_nanos: answer
                    .and_then(|answer| answer.span.end_time_unix_nano.checked_sub(span.start_time_unix_nano)),
                has_own_error: sampled.role.is_origin || with_failed_step.contains(&span.span_id),
            };

            // A browser's call is a request itself.
            let mut awaiting = awaiting_symptoms(spans, span);
            awaiting.extend(symptoms);
            suspects.add_call(period, &call, &awaiting, weight);
        }
    }

    fn add_trace(&mut self, spans: &SpansById<'_>) {
        for Node { sampled, symptoms } in spans.values() {
            for &symptom in symptoms {
                self.add_request(symptom, sampled.span, spans);
            }
        }

        let in_trace: BTreeSet<usize> = spans.values().flat_map(|node| &node.symptoms).copied().collect();
        for &one in &in_trace {
            self.in_same_trace.extend(in_trace.iter().map(|&other| (one, other)));
        }
    }

    /// Notes who calls a request of a symptom, and which of the requests above it wait for it.
    fn add_request(&mut self, symptom: usize, request: &Span, spans: &SpansById<'_>) {
        if is_consumer(request) {
            self.consumers.insert(symptom);
        }

        if let Some(Node { sampled: caller, .. }) = requests_above(spans, request).next() {
            let caller = CallingOperation {
                service: caller.service.to_owned(),
                operation: caller.operation.to_string(),
            };
            self.callers.entry(symptom).or_default().insert(caller);
        } else if !spans.contains_key(&*request.parent_span_id) {
            self.uncalled.insert(symptom);
        }

        // Nothing above a consumer waits for it, or for what it calls.
        let mut is_awaited = !is_consumer(request);
        for ancestor in requests_above(spans, request) {
            for &above in &ancestor.symptoms {
                self.above.insert((above, symptom));
                self.waits.extend(is_awaited.then_some((above, symptom)));
            }
            if is_consumer(ancestor.sampled.span) {
                is_awaited = false;
            }
        }
    }
}

impl Failures {
    fn add_trace(&mut self, spans: &SpansById<'_>, weight: f64) {
        let is_failed = |node: &&Node<'_>| node.sampled.has_failed();

        let mut pairs = BTreeMap::<(usize, usize), bool>::new();
        for callee in spans.values().filter(|node| !node.symptoms.is_empty()) {
            // After a timeout, only the client span fails.
            let client = spans
                .get(&*callee.sampled.span.parent_span_id)
                .filter(|parent| !parent.sampled.role.is_request || is_outgoing(parent.sampled));
            let has_call_failed = is_failed(&callee) || client.as_ref().is_some_and(is_failed);

            for caller in requests_above(spans, callee.sampled.span)
                .filter(is_failed)
                .flat_map(|request| &request.symptoms)
            {
                for symptom in &callee.symptoms {
                    *pairs.entry((*caller, *symptom)).or_default() |= has_call_failed;
                }
            }
        }

        for (pair, has_call_failed) in pairs {
            *self.of_callers.entry(pair).or_default() += weight;
            if has_call_failed {
                *self.of_calls.entry(pair).or_default() += weight;
            }
        }
    }

    /// Failures without a call do not count: a circuit breaker makes those.
    fn passed_on(&self) -> impl Iterator<Item = (usize, usize)> {
        let most = self
            .of_calls
            .iter()
            .filter(|(pair, weight)| **weight >= PASSED_ON_SHARE_MIN * self.of_callers[pair]);
        most.map(|(pair, _)| *pair)
    }
}

/// The symptoms that happened together, the worst first.
fn by_time(symptoms: &[Symptom]) -> Vec<OneTime> {
    let mut times: Vec<Numbered> = Vec::new();
    for (position, symptom) in symptoms.iter().cloned().enumerate() {
        match times.iter_mut().find(|time| time[0].1.shift.has_same_time_as(&symptom.shift)) {
            Some(time) => time.push((position, symptom)),
            None => times.push(vec![(position, symptom)]),
        }
    }

    let with_others = |own: Numbered| {
        let is_other = |(position, symptom): &(usize, &Symptom)| {
            symptom.shift.coincides_with(&own[0].1.shift) && own.iter().all(|(known, _)| known != position)
        };
        let others = symptoms.iter().enumerate().filter(is_other);
        let others: Numbered = others.map(|(position, symptom)| (position, symptom.clone())).collect();
        OneTime { own: own.len(), symptoms: [own, others].concat() }
    };
    times.into_iter().map(with_others).collect()
}

/// The symptoms whose requests wait for a span.
fn awaiting_symptoms(spans: &SpansById<'_>, span: &Span) -> BTreeSet<usize> {
    let mut symptoms = BTreeSet::new();
    for request in requests_above(spans, span) {
        symptoms.extend(&request.symptoms);
        if is_consumer(request.sampled.span) {
            break;
        }
    }
    symptoms
}

fn spans_by_id<'a>(trace: &'a [SampledSpan<'a>], symptoms: &Numbered) -> SpansById<'a> {
    let mut spans = SpansById::new();
    for sampled in trace {
        let id = &*sampled.span.span_id;
        if sampled.role.is_request {
            // In Zipkin's traces, a client shares its id with its server. The server replaces it.
            spans.insert(id, Node { sampled, symptoms: symptoms_of_request(sampled, symptoms) });
        } else {
            spans.entry(id).or_insert(Node { sampled, symptoms: Vec::new() });
        }
    }
    spans
}

/// The positions of the symptoms that are about a request's operation, or about its whole service.
fn symptoms_of_request(request: &SampledSpan<'_>, symptoms: &Numbered) -> Vec<usize> {
    let is_about_request = |symptom: &Symptom| {
        symptom.service.text == request.service
            && symptom.operation.as_ref().is_none_or(|name| name.text == request.operation)
    };
    symptoms.iter().filter(|(_, symptom)| is_about_request(symptom)).map(|(position, _)| *position).collect()
}

/// The ancestors of a span that are requests, the nearest first.
fn requests_above<'a>(spans: &'a SpansById<'a>, span: &Span) -> impl Iterator<Item = &'a Node<'a>> {
    let parent_of = |child: &Span| spans.get(&*child.parent_span_id);
    let ancestors = std::iter::successors(parent_of(span), move |ancestor| parent_of(ancestor.sampled.span));
    ancestors.take(DEPTH_MAX).filter(|ancestor| ancestor.sampled.role.is_request)
}

/// Whether a span is a call that waits for an answer.
fn is_outgoing(sampled: &SampledSpan<'_>) -> bool {
    sampled.role.call.is_some() && sampled.span.kind() == SpanKind::Client
}

fn is_consumer(span: &Span) -> bool {
    span.kind() == SpanKind::Consumer
}
