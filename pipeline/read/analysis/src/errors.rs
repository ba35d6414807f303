//! Errors, grouped by origin and message.
//! Owns: joining the engine's groups, and describing them.
//! Does not own: what an origin is, and which messages are the same ([`vivace_digest::origins`]).

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::Serialize;
use vivace_api::changes::Timeline;
use vivace_digest::origins::{
    DISTINCTIONS, GroupSummary, HOSTS, LABELS, NAMESPACE, REASONS, Template, Variables, choose_groups,
    failed, generalize, healed_origins, is_rest, origins, template_of,
};
use vivace_memory::{Part, Permit};
use vivace_model::IndirectSort;
use vivace_model::conventions::{Description, SpanFields};
use vivace_proto::internal::OriginFilter;
use vivace_query::{Group, Groups, Measures, QueryError, Stats, compute};
use vivace_trace::outline::tells_of_cancellation;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Target};
use vivace_traceql::{Accuracy, LabelKey};

use crate::Scope;
use crate::name::Name;
use crate::plain::rfc_3339;
use crate::services::service_of;
use crate::timeline::Axis;

/// With more groups, half of them count only in the total.
const GROUPS_MAX: usize = 5000;
/// The series of a group has at most about so many steps.
const POINTS: u64 = 60;
/// The estimated memory of a string in a group, without its text.
const STRING_BYTES: usize = 4 * size_of::<String>();

/// A group with more hosts lists none.
const HOSTS_MAX: usize = 3;

/// The errors of a time range.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Errors {
    /// The origins in all groups, listed or not.
    total: u64,
    /// The most frequent come first, and cancellations last.
    groups: Vec<ErrorGroup>,
    /// Whether there are more groups than the limit.
    more: bool,
    /// The times of all series.
    timeline: Timeline,
}

/// Errors that began in the same operation for the same reason.
#[derive(Debug, Serialize, JsonSchema)]
struct ErrorGroup {
    /// The service in which they began.
    service: String,
    /// Its `service.namespace`.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    /// The name of their spans. Ids that differ among them are `*`.
    operation: String,
    /// Their reason. Ids, numbers, mail addresses and quoted values that differ among them are `*`.
    message: String,
    /// What `message` does not show, and tells them from other errors of the operation with the same message. An
    /// example is `rpc.grpc.status_code = 14`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    details: Vec<String>,
    /// The hosts that were called, if there are at most three.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    hosts: BTreeSet<String>,
    /// The number of errors.
    count: u64,
    /// How many of them belong to requests that still succeeded.
    healed: u64,
    /// Marks a cancellation. It mostly follows from another error, or from a caller that has gone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    cancelled: bool,
    /// The count for each step.
    series: Vec<u64>,
    /// The time of the first, in RFC 3339.
    first: String,
    /// The time of the last, in RFC 3339.
    last: String,
    /// The trace of an example, in hex. It may be none while older queriers run.
    #[serde(rename = "traceID")]
    trace_id: Option<String>,
    /// The span of that example.
    #[serde(rename = "spanID")]
    span_id: Option<String>,
    /// TraceQL that finds their spans.
    query: String,
}

/// Joins the engine's groups, which have exact messages, to groups of the same error.
struct Collector {
    groups: BTreeMap<Key, Occurrences>,
    axis: Axis,
    total: u64,
    /// Whether groups were left out, here or by a job.
    is_truncated: bool,
    is_extrapolated: bool,
    memory: Permit,
}

/// What the errors of a group have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    service: Name,
    operation: Template,
    /// One for each of [`DISTINCTIONS`].
    templates: Vec<Template>,
}

/// What some errors have in the variables of their [`Key`].
struct KeyVariables {
    operation: Variables,
    reasons: Vec<Variables>,
}

/// The errors of one group.
struct Occurrences {
    stats: Stats,
    variables: KeyVariables,
    /// It stops growing when it has too many to list.
    hosts: BTreeSet<String>,
    /// The number of those that did not make their request fail.
    healed: u64,
    has_producers: bool,
    series: Vec<u64>,
    /// Its estimated memory.
    bytes: usize,
}

/// The `limit` most frequent errors that began in a service, or in any.
pub async fn errors(scope: Scope, service: Option<&str>, limit: usize) -> Result<Errors, QueryError> {
    let in_service = Vec::from_iter(service.map(|name| Attribute::service().equals(name)));
    let axis = Axis::new(&scope.range, scope.nanos() / POINTS);

    let mut aggregate = scope.aggregate();
    aggregate.grid = Some(axis.grid());
    // Jobs group by the exact message, so each failed span may be a group. Mostly, messages repeat.
    aggregate.expects_few_groups = true;
    aggregate.origins = Some(OriginFilter {
        service: service.map(str::to_owned),
        environment: scope.environment_name.clone(),
    });

    // Counted errors expect the healed ones first.
    let mut by = vec![Attribute::service(), Intrinsic::Name.into()];
    by.extend_from_slice(&DISTINCTIONS);
    let healed = aggregate.count(healed_origins(in_service.clone()), &by);

    let measures = Measures { exemplar: true, ..Measures::times() };
    let all = aggregate.group(origins(in_service.clone()), &LABELS, measures);

    let collector = Collector::new(axis, scope.engine.memory().empty(Part::Groups));
    let collect = move |collector: &mut Collector, groups: &Groups| {
        collector.is_extrapolated |= groups.is_extrapolated();
        for group in groups.of(all) {
            collector.add(group)?;
        }
        for group in groups.of(healed) {
            collector.add_healed(group);
        }
        Ok(())
    };
    let answer = scope
        .engine
        .aggregate_in_parts(&scope.caller, aggregate, failed(in_service), collector, collect)
        .await?;

    let collector = scope.note(answer);
    scope.note_extrapolation(collector.is_extrapolated);
    if collector.is_truncated {
        scope.note_truncated();
    }
    compute(move || Ok(collector.finish(&scope, limit))).await
}

impl Key {
    /// The key of one of the engine's groups.
    fn of(group: Group<'_>) -> (Self, KeyVariables) {
        let template = |label: &Attribute| template_of(label, group.label(label));
        let (templates, reasons) = DISTINCTIONS.iter().map(template).unzip();
        let (operation, ids) = template(&Intrinsic::Name.into());

        (Self { service: service_of(group), operation, templates }, KeyVariables { operation: ids, reasons })
    }
}

impl Collector {
    const fn new(axis: Axis, memory: Permit) -> Self {
        Self { groups: BTreeMap::new(), axis, total: 0, is_truncated: false, is_extrapolated: false, memory }
    }

    /// Adds origins that have the same exact message.
    fn add(&mut self, group: Group<'_>) -> Result<(), QueryError> {
        let (key, variables) = Key::of(group);
        let stats = group.total();
        self.total += stats.count;

        if is_rest(group.label(&Intrinsic::StatusMessage.into())) {
            self.is_truncated = true;
            return Ok(());
        }
        if self.groups.len() >= GROUPS_MAX && !self.groups.contains_key(&key) {
            self.drop_half()?;
        }

        let occurrences = match self.groups.entry(key) {
            Entry::Occupied(entry) => {
                let occurrences = entry.into_mut();
                occurrences.merge(&stats, &variables);
                occurrences
            }
            Entry::Vacant(entry) => {
                let series = vec![0; self.axis.len()];
                let bytes = size_of_val(&series[..]) + string_bytes(entry.key(), &variables, group);
                self.memory.grow(bytes)?;
                entry.insert(Occurrences {
                    stats,
                    variables,
                    hosts: BTreeSet::new(),
                    healed: 0,
                    has_producers: false,
                    series,
                    bytes,
                })
            }
        };

        for (step, stats) in group.intervals {
            occurrences.series[*step as usize] += stats.count;
        }

        occurrences.has_producers |= *group.label(&Intrinsic::Kind.into()) == LabelKey::Kind(Kind::Producer);

        if occurrences.hosts.len() <= HOSTS_MAX
            && let Some(host) = called_host(group)
        {
            let is_new = occurrences.hosts.insert(Name::of(host).text);
            if is_new {
                occurrences.bytes += host.bytes();
                self.memory.grow(host.bytes())?;
            }
        }
        Ok(())
    }

    /// Makes room, so that a frequent error which begins late is still listed.
    fn drop_half(&mut self) -> Result<(), QueryError> {
        let summaries = self.groups.iter().map(|(key, occurrences)| GroupSummary {
            service: &key.service,
            operation: &key.operation,
            count: occurrences.stats.count,
        });
        let mut chosen = choose_groups(&summaries.collect::<Vec<_>>(), GROUPS_MAX / 2).into_iter();
        self.groups.retain(|_, _| chosen.next() == Some(true));

        self.memory.resize(self.groups.values().map(|occurrences| occurrences.bytes).sum())?;
        self.is_truncated = true;
        Ok(())
    }

    /// Counts origins as healed. They must have been added before.
    fn add_healed(&mut self, group: Group<'_>) {
        let (key, _) = Key::of(group);
        if let Some(occurrences) = self.groups.get_mut(&key) {
            // The group may have been dropped once, and lack its earlier errors.
            occurrences.healed = (occurrences.healed + group.total().count).min(occurrences.stats.count);
        }
    }

    fn finish(self, scope: &Scope, limit: usize) -> Errors {
        let mut ranked: Vec<_> = self.groups.iter().collect();
        ranked.indirect_sort_by_key(|(key, occurrences)| {
            (
                ReasonTexts::of(key, &occurrences.variables).are_of_cancellation(),
                Reverse(occurrences.stats.count),
            )
        });

        let totals = ranked.iter().take(limit).map(|(_, group)| (group.stats.count, group.stats.variance));
        scope.note_accuracy(|one_in| Accuracy::of_failed_totals(totals, one_in));

        let listed =
            ranked.iter().take(limit).map(|(key, occurrences)| self.describe(scope, key, occurrences));
        Errors {
            total: self.total,
            groups: listed.collect(),
            more: ranked.len() > limit,
            timeline: self.axis.timeline(),
        }
    }

    fn describe(&self, scope: &Scope, key: &Key, occurrences: &Occurrences) -> ErrorGroup {
        let Occurrences { stats, variables, hosts, healed, has_producers, series, .. } = occurrences;
        let reasons = ReasonTexts::of(key, variables);
        let exemplar = stats.exemplar();

        // A producer is an origin although its consumer fails later. A search would join both, and not find it.
        let conditions = self.conditions_of(key, variables, reasons.first());
        let spans = if *has_producers { failed(conditions) } else { origins(conditions) };

        ErrorGroup {
            service: key.service.text.clone(),
            namespace: reasons.get(&NAMESPACE.target).map(str::to_owned),
            operation: key.operation.text(&variables.operation),
            message: reasons.message(),
            details: self.details_of(key, &reasons),
            hosts: if hosts.len() <= HOSTS_MAX { hosts.clone() } else { BTreeSet::new() },
            count: stats.count,
            healed: *healed,
            cancelled: reasons.are_of_cancellation(),
            series: series.clone(),
            first: rfc_3339(stats.first()),
            last: rfc_3339(stats.last()),
            trace_id: exemplar.map(|(trace_id, _)| trace_id.to_string()),
            span_id: exemplar.map(|(_, span_id)| span_id.to_string()),
            query: scope.narrow(spans).to_string(),
        }
    }

    /// The groups of the same operation, this one included.
    fn groups_of_operation(&self, key: &Key) -> impl Iterator<Item = (&Key, &Occurrences)> {
        let first =
            Key { service: key.service.clone(), operation: key.operation.clone(), templates: Vec::new() };
        let is_same = |other: &Key| other.service == key.service && other.operation == key.operation;
        self.groups.range(first..).take_while(move |(other, _)| is_same(other))
    }

    /// The reasons in which a group differs from those of its operation that read alike.
    fn details_of(&self, key: &Key, reasons: &ReasonTexts) -> Vec<String> {
        let message = reasons.message();
        let alike = self.groups_of_operation(key).filter(|(other, occurrences)| {
            ReasonTexts::of(other, &occurrences.variables).message() == message
        });
        let alike: Vec<&Key> = alike.map(|(other, _)| other).collect();

        let mut details = Vec::new();
        for (index, reason) in DISTINCTIONS.iter().enumerate() {
            let differs = alike.iter().any(|other| other.templates[index] != key.templates[index]);
            let text = reasons.0[index].trim();
            if differs && !text.is_empty() {
                let name = reason.written.split_once('.').map_or(&*reason.written, |(_, key)| key);
                details.push(format!("{name} = {text}"));
            }
        }
        details
    }

    /// Selects a group by its first reason, and by the others as far as they rule out other errors of the operation.
    fn conditions_of(
        &self,
        key: &Key,
        variables: &KeyVariables,
        first_reason: Option<usize>,
    ) -> Vec<FieldExpr> {
        let Key { service, operation, templates } = key;
        let mut conditions = vec![
            service.is_in(&Attribute::service()),
            operation.condition(&Intrinsic::Name.into(), &variables.operation),
        ];

        // These are the groups that the conditions so far select.
        let mut selected: Vec<_> = self.groups_of_operation(key).map(|(other, _)| other).collect();

        for (index, template) in templates.iter().enumerate() {
            let selected_before = selected.len();
            selected.retain(|other| other.templates[index] == *template);

            let rules_out_others = selected.len() < selected_before;
            if rules_out_others || first_reason == Some(index) {
                conditions.push(template.condition(&DISTINCTIONS[index], &variables.reasons[index]));
            }
        }
        conditions
    }
}

impl Occurrences {
    /// Adds errors with the same templates, and forgets the variables in which they differ.
    fn merge(&mut self, stats: &Stats, variables: &KeyVariables) {
        self.stats.add(stats);

        generalize(&mut self.variables.operation, &variables.operation);
        for (known, other) in self.variables.reasons.iter_mut().zip(&variables.reasons) {
            generalize(known, other);
        }
    }
}

/// The estimated memory of the strings of a new group.
fn string_bytes(key: &Key, variables: &KeyVariables, group: Group<'_>) -> usize {
    let variable_count = variables.operation.len() + variables.reasons.iter().map(Vec::len).sum::<usize>();
    let reason_bytes: usize = DISTINCTIONS.iter().map(|reason| group.label(reason).bytes()).sum();
    // A service has both its value and its text.
    let name_bytes = 2 * key.service.text.len() + group.label(&Intrinsic::Name.into()).bytes();
    STRING_BYTES * (DISTINCTIONS.len() + variable_count) + reason_bytes + name_bytes
}

/// What these spans have called, if they are clients.
fn called_host(group: Group<'_>) -> Option<&LabelKey> {
    if *group.label(&Intrinsic::Kind.into()) != LabelKey::Kind(Kind::Client) {
        return None;
    }
    HOSTS.iter().map(|attribute| group.label(attribute)).find(|host| **host != LabelKey::Nil)
}

/// The values of [`DISTINCTIONS`] as a span, so that a group gets the same message as its spans have in their traces.
struct ReasonTexts(Vec<String>);

impl ReasonTexts {
    fn of(key: &Key, variables: &KeyVariables) -> Self {
        let texts = key.templates.iter().zip(&variables.reasons).map(|(template, own)| template.text(own));
        Self(texts.collect())
    }

    /// The index of the first reason that has a value.
    fn first(&self) -> Option<usize> {
        self.0[..REASONS.len()].iter().position(|text| !text.is_empty())
    }

    /// Why a failed span with these values has failed. Its name and kind do not matter for that.
    fn message(&self) -> String {
        Description::of("", 0, true, self).reason
    }

    fn are_of_cancellation(&self) -> bool {
        tells_of_cancellation(&self.message())
    }

    fn get(&self, target: &Target) -> Option<&str> {
        let index = DISTINCTIONS.iter().position(|reason| reason.target == *target)?;
        let text = &self.0[index];
        (!text.is_empty()).then_some(text)
    }
}

impl SpanFields for ReasonTexts {
    fn attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        self.get(&Attribute::span(key).target).map(Cow::from)
    }

    fn event_attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        self.get(&Target::Event(key.into())).map(Cow::from)
    }

    fn status_message(&self) -> &str {
        self.get(&Target::Intrinsic(Intrinsic::StatusMessage)).unwrap_or_default()
    }
}
