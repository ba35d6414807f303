//! What counts cannot show: the statements that a request repeats, the names with ids, and the sizes of spans.
//! All numbers are weighted, so they stand for all traces.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use vivace_api::checkup::CheckupFinding;
use vivace_api::explain::Example;
use vivace_model::quantity::{estimated_duration, percent};
use vivace_proto::otlp::trace::{ResourceSpans, Span};
use vivace_query::{Sample, SampledTrace};
use vivace_trace::outline::Outline;
use vivace_trace::roles::{self, Call, Outcome, Role, keys, without_ids};
use vivace_trace::shared_ids::id_number;
use vivace_traceql_evaluation::LabelKey;

use super::finding::{AFFECTED_MIN, subject};
use crate::linked_statements::{LinkedStatement, linked_statements};
use crate::name::Name;
use crate::namesakes::{Namesakes, ServiceKey};
use crate::plain::{attributes_of, spans_of, text};
use crate::samples::{outline, service_name};

/// Minimum number of executions of a statement in one request. Retries and the items of a small order are fewer.
const REPEATS_MIN: usize = 10;
/// Minimum share of an operation's requests with such a loop. In a sample, one rare trace stands for many requests.
const LOOP_SHARE_MIN: f64 = 0.05;
/// Minimum number of names that differ only in their ids. Fewer may be years, ports or versions of an API.
const NAMES_MIN: usize = 5;
/// One of these tells a statement from others. A name such as `SELECT` does not.
const STATEMENT_KEYS: [&str; 4] = ["db.query.text", "db.statement", "db.query.summary", "db.collection.name"];

/// The sampled spans of each service.
#[derive(Default)]
pub(super) struct Sampled<'a>(BTreeMap<ServiceKey, Service<'a>>);

#[derive(Default)]
struct Service<'a> {
    sizes: Sizes<'a>,
    example: Option<Example>,
    /// By the name without its ids.
    names: BTreeMap<String, Names<'a>>,
    operations: BTreeMap<String, Operation>,
}

/// The bytes of some spans, as OTLP.
#[derive(Default)]
pub(super) struct Sizes<'a> {
    spans: f64,
    bytes: f64,
    /// By key, including the attributes of events.
    attribute_bytes: BTreeMap<&'a str, f64>,
}

/// The spans whose names differ only in ids.
#[derive(Default)]
struct Names<'a> {
    distinct: BTreeSet<&'a str>,
    spans: f64,
    example: Option<Example>,
}

#[derive(Default)]
struct Operation {
    requests: f64,
    /// By statement.
    loops: BTreeMap<String, Loop>,
}

/// The requests that repeat one statement.
#[derive(Default)]
struct Loop {
    requests: f64,
    calls: f64,
    nanos: f64,
    example: Option<Example>,
}

/// The successful database calls of one request, by statement.
type Statements<'a> = BTreeMap<&'a str, Vec<&'a Span>>;

impl<'a> Sampled<'a> {
    pub(super) fn read(sample: &'a Sample, namesakes: &Namesakes) -> Self {
        let mut sampled = Self::default();
        for trace in &sample.traces {
            sampled.add_trace(trace, &outline(sample, trace), namesakes);
        }
        sampled
    }

    fn add_trace(&mut self, trace: &'a SampledTrace, outline: &Outline, namesakes: &Namesakes) {
        let resources = &trace.spans.resource_spans;
        let spans: Vec<_> = resources.iter().flat_map(spans_of).collect();
        let roles = roles::of_spans(resources);
        let operations = roles::operations_of(resources);
        let linked = linked_statements(&spans, &roles);
        let mut statements = statements_by_request(outline, &spans, &roles, &linked);

        // A trace is whole, so it also has spans outside of the scope.
        let matched: BTreeSet<u64> = trace.matched.iter().copied().collect();
        let mut positions = 0..;
        for resource in resources {
            let service = self.0.entry(namesakes.shortest(service_of(resource))).or_default();
            for (span, position) in spans_of(resource).zip(&mut positions) {
                if !matched.contains(&id_number(&span.span_id)) {
                    continue;
                }

                service.sizes.add(span, trace.weight);
                service.example.get_or_insert_with(|| example(trace, span));
                service.add_name(span, trace);

                let role: &Role = &roles[position];
                if role.is_request && !role.is_connection {
                    let operation = service.operations.entry(operations[position].clone()).or_default();
                    operation.add_request(statements.remove(&position).unwrap_or_default(), trace);
                }
            }
        }
    }

    pub(super) fn sizes_of(&self, service: &ServiceKey) -> Option<&Sizes<'a>> {
        self.0.get(service).map(|service| &service.sizes).filter(|sizes| sizes.spans > 0.0)
    }

    pub(super) fn example_of(&self, service: &ServiceKey) -> Option<Example> {
        self.0.get(service)?.example.clone()
    }

    pub(super) fn repeated_queries(&self) -> Vec<CheckupFinding> {
        let mut findings = Vec::new();
        for (key, service) in &self.0 {
            for (name, operation) in &service.operations {
                findings.extend(operation.findings(key, name));
            }
        }
        findings
    }

    pub(super) fn ids_in_names(&self) -> Vec<CheckupFinding> {
        let mut findings = Vec::new();
        for (key, service) in &self.0 {
            for (pattern, names) in
                service.names.iter().filter(|(_, names)| names.distinct.len() >= NAMES_MIN)
            {
                let count = names.distinct.len();
                findings.push(CheckupFinding {
                    service: key.text.clone(),
                    summary: format!("{} has at least {count} names for {pattern}, such as:", subject(key)),
                    detail: names.distinct.first().map(|name| (*name).to_owned()),
                    spans: names.spans.round() as u64,
                    query: None,
                    example: names.example.clone(),
                });
            }
        }
        findings
    }
}

impl<'a> Service<'a> {
    fn add_name(&mut self, span: &'a Span, trace: &SampledTrace) {
        if let Cow::Owned(pattern) = without_ids(&span.name) {
            let names = self.names.entry(pattern).or_default();
            names.distinct.insert(&span.name);
            names.spans += trace.weight;
            names.example.get_or_insert_with(|| example(trace, span));
        }
    }
}

impl Operation {
    fn add_request(&mut self, statements: Statements<'_>, trace: &SampledTrace) {
        self.requests += trace.weight;

        for (statement, calls) in statements.into_iter().filter(|(_, calls)| calls.len() >= REPEATS_MIN) {
            let durations = calls
                .iter()
                .map(|call| call.end_time_unix_nano.saturating_sub(call.start_time_unix_nano) as f64);

            let repeated = self.loops.entry(statement.to_owned()).or_default();
            repeated.requests += trace.weight;
            repeated.calls += trace.weight * calls.len() as f64;
            repeated.nanos += trace.weight * durations.sum::<f64>();
            repeated.example.get_or_insert_with(|| example(trace, calls[0]));
        }
    }

    fn findings(&self, service: &ServiceKey, name: &str) -> impl Iterator<Item = CheckupFinding> {
        let requests_min = AFFECTED_MIN.max(self.requests * LOOP_SHARE_MIN);
        let standing = self.loops.iter().filter(move |(_, repeated)| repeated.requests >= requests_min);
        standing.map(move |(statement, repeated)| CheckupFinding {
            service: service.text.clone(),
            summary: format!(
                "{} {name}: {} of the requests run this statement about {:.0} times, for {} in all.",
                subject(service),
                percent(repeated.requests / self.requests),
                repeated.calls / repeated.requests,
                estimated_duration((repeated.nanos / repeated.requests) as u64),
            ),
            detail: Some(statement.clone()),
            spans: repeated.calls.round() as u64,
            query: None,
            example: repeated.example.clone(),
        })
    }
}

impl<'a> Sizes<'a> {
    fn add(&mut self, span: &'a Span, weight: f64) {
        self.spans += weight;
        self.bytes += weight * span.encoded_len() as f64;

        for attribute in span.attributes.iter().chain(span.events.iter().flat_map(|event| &event.attributes))
        {
            *self.attribute_bytes.entry(&attribute.key).or_default() +=
                weight * attribute.encoded_len() as f64;
        }
    }

    pub(super) fn mean_bytes(&self) -> f64 {
        self.bytes / self.spans
    }

    /// Its key, and its part of [`Self::mean_bytes`].
    pub(super) fn largest_attribute(&self) -> Option<(&'a str, f64)> {
        let (key, bytes) = self.attribute_bytes.iter().max_by(|(_, one), (_, other)| one.total_cmp(other))?;
        Some((*key, bytes / self.spans))
    }
}

/// By the position of the request among the visible `spans`. A call belongs to the nearest request above it.
fn statements_by_request<'a>(
    outline: &'a Outline,
    spans: &[&'a Span],
    roles: &[Role],
    linked: &'a [Option<LinkedStatement<'_>>],
) -> BTreeMap<usize, Statements<'a>> {
    let mut statements = BTreeMap::<usize, Statements<'a>>::new();
    // The request of each row so far. Parents come before their children.
    let mut requests: Vec<Option<usize>> = Vec::new();

    for row in 0..outline.tree.spans().len() {
        let visible = || outline.sources(row).filter(|position| *position < spans.len());
        let inherited = outline.tree.parent(row).and_then(|parent| requests[parent]);
        let request = visible().find(|position| roles[*position].is_request).or(inherited);
        requests.push(request);

        if let Some(request) = request
            && let Some(call) = visible().find(|position| is_successful_query(&roles[*position]))
        {
            let own = Some(outline.label(row)).filter(|label| tells_statement(label, spans[call]));
            if let Some(statement) = linked[call].as_ref().map(|linked| linked.label.as_str()).or(own) {
                statements.entry(request).or_default().entry(statement).or_default().push(spans[call]);
            }
        }
    }
    statements
}

fn is_successful_query(role: &Role) -> bool {
    role.call == Some(Call::Database) && role.outcome == Outcome::Ok
}

fn tells_statement(label: &str, span: &Span) -> bool {
    STATEMENT_KEYS.iter().any(|key| text(&span.attributes, key).is_some()) && !is_bare_command(label, span)
}

/// Whether a label has only a system and a command, as `redis GET` or `redis-GET`. Its calls may be unrelated.
fn is_bare_command(label: &str, span: &Span) -> bool {
    let command = keys::DATABASE.iter().find_map(|key| label.strip_prefix(text(&span.attributes, key)?));
    command.is_some_and(|command| command.trim_matches([' ', '-', '?']).chars().all(char::is_alphabetic))
}

pub(super) fn service_of(resource: &ResourceSpans) -> ServiceKey {
    let namespace = text(attributes_of(resource), keys::NAMESPACE);
    let namespace = namespace.map_or(LabelKey::Nil, |name| LabelKey::Text(name.into()));
    ServiceKey::new(Name::of_text(service_name(resource)), Some(namespace))
}

pub(super) fn example(trace: &SampledTrace, span: &Span) -> Example {
    Example { trace_id: trace.id.to_string(), span_id: hex::encode(&span.span_id) }
}
