//! The sampled requests of both sides as one table of calls.
//! Owns: what a request is, which calls are alike, and the weights that compare like with like.
//! Does not own: the shape of a trace and the names of its rows (vivace-trace).

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use vivace_api::explain::NodeKind;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::Span;
use vivace_query::{Sample, SampledTrace};
use vivace_trace::OutlineFlags;
use vivace_trace::outline::Outline;
use vivace_trace::span_tree::{CLIENT, CONSUMER, SERVER};

use super::question::Question;
use super::statistics::{Observation, Observations, ratio};
use crate::plain::{attributes_of, spans_of};
use crate::samples::outline;
use crate::timeline::SECOND;

/// The position of the window in a pair of sides.
pub(super) const NOW: usize = 0;
/// The position of the baseline.
pub(super) const BEFORE: usize = 1;
/// A moment is a second, or less if a side would have fewer than this.
const MOMENTS_MIN: u64 = 30;
/// The calls above or after a call that are looked at. The limit keeps large traces linear.
const NEIGHBOURS_MAX: usize = 32;

/// The requests of both sides, each side in time order.
#[derive(Default)]
pub(super) struct Requests<'a> {
    pub(super) all: Vec<Request<'a>>,
    /// By request, parents first.
    pub(super) calls: Vec<Call<'a>>,
    pub(super) places: Vec<Place<'a>>,
    /// The calls at each place.
    pub(super) calls_at: Vec<Vec<usize>>,
    /// The requests that each side stands for.
    pub(super) population: [f64; 2],
    pub(super) mean_ms: [f64; 2],
    /// Whether the caller has a mask, and so may not search by self time.
    pub(super) is_masked: bool,
    numbers: HashMap<Place<'a>, usize>,
}

pub(super) struct Request<'a> {
    pub(super) trace: &'a SampledTrace,
    pub(super) side: usize,
    /// The place of its first call.
    pub(super) operation: usize,
    pub(super) calls: Range<usize>,
    pub(super) start: u64,
    pub(super) ms: f64,
    pub(super) failed: bool,
    /// Requests of one moment share their fate: one pause of a process delays them all.
    pub(super) moment: u64,
    /// Its weight if both sides had the window's mix of operations; 0 if the other side lacks its operation.
    pub(super) weight: f64,
}

/// What alike calls have in common, wherever they are in a request.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Place<'a> {
    pub(super) kind: NodeKind,
    pub(super) span_kind: u8,
    pub(super) service: &'a str,
    /// Between two services it is the server's, as the client's may have the address of one pod.
    pub(super) name: &'a str,
    /// Between two services: the one that is called.
    pub(super) peer: &'a str,
}

/// A span, or the wait of a message.
pub(super) struct Call<'a> {
    pub(super) request: usize,
    pub(super) parent: Option<usize>,
    pub(super) place: usize,
    /// The same, but for a client whose server span is missing: the place of such calls that have one.
    pub(super) target: usize,
    pub(super) id: u64,
    /// The calls of the sample that it stands for.
    pub(super) weight: f64,
    pub(super) label: &'a str,
    /// None if it is hidden. A wait has that of its consumer.
    pub(super) source: Option<Source<'a>>,
    pub(super) time: Range<u64>,
    pub(super) self_ms: f64,
    /// Its time on the critical path of the request, or of its background work.
    pub(super) critical_ms: f64,
    /// What it and its descendants add to the duration of the request.
    pub(super) total_ms: f64,
    pub(super) background: bool,
    pub(super) failed: bool,
    pub(super) failed_below: bool,
    pub(super) is_retried: bool,
    pub(super) reason: &'a str,
}

/// A span and the attributes of its resource.
pub(super) type Source<'a> = (&'a Span, &'a [KeyValue]);

/// A sampled trace with its shape.
pub(super) struct Shaped<'a> {
    sample: &'a Sample,
    trace: &'a SampledTrace,
    side: usize,
    outline: Outline,
    sources: Vec<Source<'a>>,
    /// The rows of consumers and their waits, by id.
    messages: HashMap<u64, usize>,
    retried: HashSet<usize>,
}

impl<'a> Shaped<'a> {
    pub(super) fn new(sample: &'a Sample, trace: &'a SampledTrace, side: usize) -> Self {
        let (outline, resources) = (outline(sample, trace), &trace.spans.resource_spans);
        let sources = resources.iter().flat_map(|it| spans_of(it).map(move |span| (span, attributes_of(it))));
        let consumers = outline.tree.spans().iter().zip(0..).filter(|(span, _)| span.kind == CONSUMER);
        let messages = consumers.map(|(span, row)| (span.id, row)).collect();
        let retried = outline.attempts.iter().flatten().copied().collect();
        Self { sample, trace, side, outline, sources: sources.collect(), messages, retried }
    }

    /// The rows that match, and are not below another that does.
    fn topmost(&self) -> Vec<usize> {
        let (tree, matched) = (&self.outline.tree, self.trace.matched.iter().collect::<HashSet<_>>());
        let next =
            |from: usize| (from..tree.spans().len()).find(|row| matched.contains(&tree.spans()[*row].id));
        std::iter::successors(next(0), |row| next(tree.subtree(*row).end)).collect()
    }

    /// The wait of a consumer, or the consumer of a wait.
    fn counterpart(&self, row: usize) -> Option<usize> {
        let other = *self.messages.get(&!self.outline.tree.spans()[row].id)?;
        (self.is_wait(row) != self.is_wait(other)).then_some(other)
    }

    fn is_wait(&self, row: usize) -> bool {
        self.outline.labels(row).has(OutlineFlags::WAIT)
    }

    /// Only some links are followed, so the wait of a linked message stands for several.
    fn weight(&self, row: usize) -> f64 {
        let has_link = |sent: &HashMap<_, _>| sent.contains_key(&!self.outline.tree.spans()[row].id);
        let is_linked = self.is_wait(row) && self.sample.sent.get(&self.trace.id).is_some_and(has_link);
        if is_linked { self.sample.link_weight } else { 1.0 }
    }

    fn source(&self, row: usize) -> Option<Source<'a>> {
        let row = if self.is_wait(row) { self.counterpart(row)? } else { row };
        self.sources.get(self.outline.sources(row).next()?).copied()
    }

    fn place(&self, row: usize) -> Place<'_> {
        let (outline, span_kind) = (&self.outline, self.outline.kind(row));
        let name = |row| {
            if outline.labels(row).has(OutlineFlags::HIDDEN) { "hidden spans" } else { outline.label(row) }
        };
        let service = outline.service(row);
        let place = Place { kind: NodeKind::Operation, span_kind, service, name: name(row), peer: "" };
        let serves = |child: &usize| match outline.kind(*child) {
            CONSUMER => false,
            kind => kind == SERVER || outline.service(*child) != service,
        };
        let is_statement = |(span, _): Source<'_>| span.attributes.iter().any(|it| it.key.starts_with("db."));
        match outline.tree.children(row).find(serves) {
            _ if self.is_wait(row) => Place { kind: NodeKind::Queue, ..place },
            _ if span_kind != CLIENT => place,
            Some(server) => {
                Place { kind: NodeKind::Between, name: name(server), peer: outline.service(server), ..place }
            }
            None if self.source(row).is_some_and(is_statement) => {
                Place { kind: NodeKind::Statement, ..place }
            }
            None => place,
        }
    }
}

impl<'a> Requests<'a> {
    pub(super) fn new(question: &Question, traces: &'a [Shaped<'a>], is_masked: bool) -> Self {
        let tops = traces.iter().flat_map(|trace| trace.topmost().into_iter().map(move |row| (trace, row)));
        let mut tops: Vec<_> =
            tops.map(|(trace, row)| (trace, row, &trace.outline.tree.spans()[row])).collect();
        tops.retain(|(trace, _, span)| {
            trace.side == NOW || !question.excludes_from_baseline(span.start, span.duration())
        });
        tops.sort_by_key(|(trace, _, span)| (trace.side, span.start));
        let mut requests = Self { is_masked, ..Self::default() };
        for side in tops.chunk_by(|a, b| a.0.side == b.0.side) {
            let moment = SECOND.min((side[side.len() - 1].2.start - side[0].2.start) / MOMENTS_MIN);
            for (&(trace, row, span), number) in side.iter().zip(0..) {
                requests.add(trace, row, span.start.checked_div(moment).unwrap_or(number));
            }
        }
        requests.weigh();
        requests.find_targets();
        requests
    }

    fn add(&mut self, shaped: &'a Shaped<'a>, top: usize, moment: u64) {
        let (tree, first) = (&shaped.outline.tree, self.calls.len());
        let call_of = |row: usize| Some(first + row.checked_sub(top)?);
        let mut paths = Vec::new();
        for row in tree.subtree(top) {
            let is_empty_wait = shaped.is_wait(row) && tree.spans()[row].duration() == 0;
            let waiter = tree
                .awaited_by(row)
                .and_then(call_of)
                .filter(|_| !is_empty_wait && shaped.weight(row) <= 1.0);
            paths.extend(waiter.is_none().then_some(row));
            let background = waiter.map_or(row != top, |call| self.calls[call].background);
            self.add_call(shaped, row, tree.parent(row).and_then(call_of), background);
        }
        for section in paths.into_iter().flat_map(|row| tree.critical_path_of(row)) {
            self.calls[first + section.row as usize - top].critical_ms += millis(section.end - section.start);
        }
        if let Some(wait) = shaped.counterpart(top) {
            let call = self.add_call(shaped, wait, Some(first), true);
            self.calls[call].critical_ms = self.calls[call].self_ms;
        }
        for position in (first..self.calls.len()).rev() {
            let call = &mut self.calls[position];
            call.total_ms += if call.background { 0.0 } else { call.critical_ms };
            // A call that succeeded has passed on no error, but middleware often does so without a status.
            let passes_on = call.failed || (call.failed_below && self.places[call.place].span_kind < SERVER);
            if let (Some(parent), total_ms) = (call.parent, call.total_ms) {
                self.calls[parent].total_ms += total_ms;
                self.calls[parent].failed_below |= passes_on;
            }
        }
        let (call, &Shaped { trace, side, .. }) = (&self.calls[first], shaped);
        self.all.push(Request {
            trace,
            side,
            operation: call.place,
            calls: first..self.calls.len(),
            start: call.time.start,
            ms: call.ms(),
            failed: call.failed,
            moment,
            weight: trace.weight,
        });
    }

    fn add_call(
        &mut self,
        shaped: &'a Shaped<'a>,
        row: usize,
        parent: Option<usize>,
        background: bool,
    ) -> usize {
        let (outline, span, position) =
            (&shaped.outline, &shaped.outline.tree.spans()[row], self.calls.len());
        let place = *self.numbers.entry(shaped.place(row)).or_insert_with_key(|place| {
            self.places.push(*place);
            self.calls_at.push(Vec::new());
            self.places.len() - 1
        });
        self.calls_at[place].push(position);
        let reason = match outline.reason(row) {
            "" => parent.map_or("", |parent| self.calls[parent].reason),
            reason => reason,
        };
        self.calls.push(Call {
            request: self.all.len(),
            parent,
            place,
            target: place,
            id: if shaped.is_wait(row) { !span.id } else { span.id },
            weight: shaped.weight(row),
            label: outline.label(row),
            source: shaped.source(row),
            time: span.start..span.end,
            self_ms: millis(outline.tree.self_time(row)),
            critical_ms: 0.0,
            total_ms: 0.0,
            background,
            failed: span.data.failed(),
            failed_below: false,
            is_retried: shaped.retried.contains(&row),
            reason,
        });
        position
    }

    /// Gives the baseline the window's mix of operations, so that another mix is not taken for a slowdown.
    fn weigh(&mut self) {
        self.population = [NOW, BEFORE].map(|side| self.of(side).map(|it| it.weight).sum());
        self.mean_ms = [NOW, BEFORE]
            .map(|side| ratio(self.of(side).map(|it| it.weight * it.ms).sum(), self.population[side]));
        let shares = self.shares();
        // If most operations have other names, as when two routes are compared, only their parts are alike.
        if shares.values().filter(|it| it[BEFORE] > 0.0).map(|it| it[NOW]).sum::<f64>() < 0.5 {
            return;
        }
        for request in &mut self.all {
            let [now, before] = shares[&request.operation];
            request.weight *= if request.side == NOW { f64::from(before > 0.0) } else { ratio(now, before) };
        }
    }

    fn find_targets(&mut self) {
        let mut targets: HashMap<_, Option<usize>> = HashMap::new();
        let places = &self.places;
        for call in self.calls.iter().filter(|call| places[call.place].kind == NodeKind::Between) {
            let target = targets.entry((places[call.place].service, call.label)).or_insert(Some(call.place));
            *target = target.filter(|known| places[*known].peer == places[call.place].peer);
        }
        for (place, calls) in places.iter().zip(&self.calls_at).filter(|(place, _)| place.is_external()) {
            let Some(&Some(target)) = targets.get(&(place.service, place.name)) else { continue };
            for &call in calls {
                // A client may wrap another client of the same name.
                let is_inner =
                    |next: &Call<'_>| next.parent == Some(call) && places[next.place].span_kind == CLIENT;
                if !self.calls.get(call + 1).is_some_and(is_inner) {
                    self.calls[call].target = target;
                }
            }
        }
    }

    pub(super) fn of(&self, side: usize) -> impl DoubleEndedIterator<Item = &Request<'a>> {
        self.all.iter().filter(move |request| request.side == side)
    }

    /// The first call of each request.
    pub(super) fn tops(&self) -> Vec<usize> {
        self.all.iter().map(|request| request.calls.start).collect()
    }

    /// The share of each operation on both sides.
    pub(super) fn shares(&self) -> BTreeMap<usize, [f64; 2]> {
        let mut shares = BTreeMap::<usize, [f64; 2]>::new();
        for it in &self.all {
            shares.entry(it.operation).or_default()[it.side] += it.trace.weight / self.population[it.side];
        }
        shares
    }

    pub(super) fn request_of(&self, call: usize) -> &Request<'a> {
        &self.all[self.calls[call].request]
    }

    pub(super) fn place_of(&self, call: usize) -> Place<'a> {
        self.places[self.calls[call].place]
    }

    /// A call and those above it.
    pub(super) fn upwards(&self, call: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(call), |call| self.calls[*call].parent).take(NEIGHBOURS_MAX)
    }

    /// The first calls that a call makes.
    pub(super) fn first_children(&self, call: usize) -> impl Iterator<Item = usize> {
        let later = (call + 1..self.request_of(call).calls.end).take(NEIGHBOURS_MAX);
        later.filter(move |it| self.calls[*it].parent == Some(call))
    }

    /// A value of each of these sorted calls, weighted to compare like with like.
    pub(super) fn observe(&self, calls: &[usize], value: impl Fn(usize) -> f64) -> Observations {
        self.observe_with(calls, |request| request.weight, value)
    }

    pub(super) fn observe_with(
        &self,
        calls: &[usize],
        weight: impl Fn(&Request<'_>) -> f64,
        value: impl Fn(usize) -> f64,
    ) -> Observations {
        let mut sides = Observations::default();
        for &call in calls {
            let (request, of) = (self.calls[call].request, self.request_of(call));
            let observation = Observation {
                call,
                request,
                moment: of.moment,
                weight: weight(of) * self.calls[call].weight,
                value: value(call),
            };
            sides[of.side].extend((observation.weight > 0.0).then_some(observation));
        }
        sides
    }

    /// The share of the window's requests that have one of these calls.
    pub(super) fn share_with(&self, calls: &[Observation]) -> f64 {
        ratio(
            calls.chunk_by(|a, b| a.request == b.request).map(|it| it[0].weight).sum(),
            self.population[NOW],
        )
    }

    /// A time as a share of the mean duration.
    pub(super) fn relative(&self, ms: f64) -> f64 {
        ratio(ms, self.mean_ms[NOW].max(self.mean_ms[BEFORE]))
    }
}

impl Call<'_> {
    pub(super) fn ms(&self) -> f64 {
        millis(self.time.end - self.time.start)
    }

    /// Whether an error began here.
    pub(super) const fn is_origin(&self) -> bool {
        self.failed && !self.failed_below
    }

    /// Whether it is a client that lacks the server span that others like it have.
    pub(super) const fn lacks_server(&self) -> bool {
        self.target != self.place
    }
}

impl Place<'_> {
    /// Whether it calls something that sends no spans, and is no database.
    pub(super) fn is_external(&self) -> bool {
        self.kind == NodeKind::Operation && self.span_kind == CLIENT
    }

    /// The statement, which is too long for a sentence.
    pub(super) fn detail(&self) -> Option<String> {
        (self.kind == NodeKind::Statement).then(|| self.name.to_owned())
    }
}

fn millis(nanos: u64) -> f64 {
    nanos as f64 / 1e6
}
