//! Errors, grouped by origin and message.
//! Owns: ranking the groups, describing them, and the id of their kind.
//! Does not own: what an origin is (`span:origin`), and which errors form a group ([`vivace_rollups::errors`]).

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_api::answers::IncidentAnswer;
use vivace_api::changes::Timeline;
use vivace_memory::{Part, Permit};
use vivace_model::conventions::{SpanDescription, SpanFields};
use vivace_model::time_units::MINUTE;
use vivace_model::{IndirectSort, Weight};
use vivace_query::{Aggregate, GroupingId, Groups, Measures, QueryError, Stats, compute};
use vivace_rollups::errors::{
    Cell, DISTINCTIONS, Errors as ErrorTable, Group, LABELS, LOGGED_ERROR, NAMESPACE, REASONS, Template,
    condition_at,
};
use vivace_trace::roles::tells_of_cancellation;
use vivace_traceql_results::Accuracy;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline, Target};
use xxhash_rust::xxh3::xxh3_64;

use crate::Scope;
use crate::name::Name;
use crate::plain::rfc_3339;
use crate::timeline::Axis;

/// The approximate maximum number of steps in the series of a group.
const POINTS: u64 = 60;
/// A group with more hosts lists none.
const HOSTS_MAX: usize = 3;

/// The errors of a time range.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Errors {
    /// The origins in all groups, listed or not.
    total: u64,
    /// The most frequent come first, and cancellations last.
    pub groups: Vec<ErrorGroup>,
    /// Whether there are more groups than the limit.
    more: bool,
    /// The times of all series.
    timeline: Timeline,
}

/// Errors that began in the same operation for the same reason.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ErrorGroup {
    /// The id that it shares with the groups of its service that have the same reason, in any operation and range.
    pub kind: String,
    /// The service in which they began.
    service: String,
    /// Its `service.namespace`.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    /// The name of their spans, with `*` for ids.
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
    /// The time of the first in the range, in RFC 3339.
    pub first: String,
    /// The time of the last, in RFC 3339.
    last: String,
    /// The trace of an example, in hex. Errors from a remote source may have none.
    #[serde(rename = "traceID")]
    trace_id: Option<String>,
    /// The span of that example.
    #[serde(rename = "spanID")]
    span_id: Option<String>,
    /// TraceQL that finds their spans.
    query: String,
    /// With `history=true`: since when its kind occurs. If that is not known, it is missing, and `message` says why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<ErrorHistory>,
    /// The answer that ignores its kind at present. A caller with a mask gets none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ignored: Option<IncidentAnswer>,
}

/// What the stored spans say of a kind of error, until the end of the range.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ErrorHistory {
    /// The time of its first error within the retention, in RFC 3339.
    pub first: String,
    /// Whether it began in the range, and is too frequent to have been absent by chance before.
    pub new: bool,
    /// Which of the three newest versions of its service have it, the newest last.
    pub versions: Vec<String>,
    /// Whether its service has versions, and some of its errors are of none of those three.
    pub older_versions: bool,
    /// Whether some errors could not be read or told apart. It may then be older, and be in more versions.
    pub partial: bool,
}

/// Asks for the table of the errors that began in some resources, or in any.
#[derive(Debug)]
pub struct TableQuery {
    aggregate: Aggregate,
    spans: Pipeline,
    scanned: GroupingId,
    axis: Axis,
}

/// Adds up the errors from counts and from scans.
#[derive(Debug)]
pub struct Collector {
    table: ErrorTable,
    axis: Axis,
    is_extrapolated: bool,
    memory: Permit,
}

/// All groups of one operation, each with its message.
type Siblings<'a> = [(&'a Group<'a>, String)];

/// The `limit` most frequent errors that began in a service, or in any.
pub async fn errors(scope: Scope, service: Option<&str>, limit: usize) -> Result<Errors, QueryError> {
    // A health check that fails is an error like any other.
    let scope = scope.with_health_checks();
    // Errors are counted by the minute.
    let axis = Axis::new(&scope.range, (scope.nanos() / POINTS).max(MINUTE));

    let mut aggregate = scope.aggregate();
    aggregate.grid = Some(axis.grid());
    let collector = TableQuery::new(aggregate, of_service(service), axis).run(&scope).await?;
    compute(move || Ok(collector.finish(&scope, limit))).await
}

impl TableQuery {
    /// `aggregate` has no groupings yet, and the steps of the axis. Counts answer only conditions on the resource.
    pub fn new(mut aggregate: Aggregate, condition: Option<FieldExpr>, axis: Axis) -> Self {
        let spans = origins(condition);

        // Scans group by the exact message, so each origin may be a group. Mostly, messages repeat.
        aggregate.expects_few_groups = true;
        aggregate.origins = true;
        let scanned =
            aggregate.group(spans.clone(), &LABELS, Measures { exemplar: true, ..Measures::times() });
        Self { aggregate, spans, scanned, axis }
    }

    /// Whether counts answer it for the caller of a scope.
    pub async fn suits_rollups(&self, scope: &Scope) -> Result<bool, QueryError> {
        scope.engine.suits_rollups(&scope.caller, self.aggregate.clone()).await
    }

    /// Reads the errors.
    pub async fn run(self, scope: &Scope) -> Result<Collector, QueryError> {
        let Self { aggregate, spans, scanned, axis } = self;
        let memory = scope.engine.memory().empty(Part::Groups);
        let collector = Collector { table: ErrorTable::default(), axis, is_extrapolated: false, memory };

        let collect = move |collector: &mut Collector, groups: &Groups| collector.add(groups, scanned);
        let answer =
            scope.engine.aggregate_in_parts(&scope.caller, aggregate, spans, collector, collect).await?;
        Ok(scope.note(answer))
    }
}

/// The condition that a span belongs to a service, if there is one.
pub fn of_service(name: Option<&str>) -> Option<FieldExpr> {
    name.map(|name| Attribute::service().equals(name))
}

/// The id of a group's kind: a hash of its service and its templates. The values in a message do not matter, so it is
/// the same in every range. Answers store it: if it changes, errors are no longer ignored.
pub fn kind_id(group: &Group<'_>) -> String {
    let mut identity = Name::of(&group.service).text;
    for (reason, text) in DISTINCTIONS.iter().zip(ReasonTexts::without_values(group).0) {
        if !text.is_empty() {
            identity.extend(["\0", &*reason.written, "\0", &text]);
        }
    }
    format!("{:016x}", xxh3_64(identity.as_bytes()))
}

/// The origins that meet these conditions.
pub fn origins(conditions: impl IntoIterator<Item = FieldExpr>) -> Pipeline {
    Pipeline::filter([Intrinsic::Origin.equals(true)].into_iter().chain(conditions))
}

impl Collector {
    /// The errors so far.
    pub const fn table(&self) -> &ErrorTable {
        &self.table
    }

    fn add(&mut self, groups: &Groups, scanned: GroupingId) -> Result<(), QueryError> {
        self.is_extrapolated |= groups.is_extrapolated();

        for counted in groups.error_tables() {
            self.table.add_encoded(counted, self.axis.step).ok_or_else(QueryError::unexpected_answer)?;
            self.memory.resize(self.table.bytes())?;
        }
        for group in groups.of(scanned) {
            let cells =
                group.intervals.iter().map(|(step, stats)| self.cell_of(*step as usize, stats)).collect();
            self.table.add_scanned(&group.labels(), cells, self.axis.step);
            self.memory.resize(self.table.bytes())?;
        }
        Ok(())
    }

    fn cell_of(&self, step: usize, stats: &Stats) -> Cell {
        let step_start = self.axis.time(step);

        let mut cell = Cell::new(stats.count, Weight::ONE, stats.exemplar());
        // Scans return times as floats, whose rounding must not move a cell into another step.
        cell.first_start =
            (stats.min() as u64).clamp(step_start, step_start.saturating_add(self.axis.step - 1));
        cell.last_end = stats.max() as u64;
        cell.variance = stats.variance;
        cell
    }

    fn finish(self, scope: &Scope, limit: usize) -> Errors {
        scope.note_extrapolation(self.is_extrapolated || self.table.is_sampled());
        let ungrouped = self.table.ungrouped();
        if ungrouped > 0 {
            scope.note_truncated();
        }

        let groups = self.table.groups();
        let messages = Vec::from_iter(groups.iter().map(|group| (group, ReasonTexts::of(group).message())));
        let operations = messages
            .chunk_by(|(one, _), (next, _)| one.service == next.service && one.operation == next.operation);

        let mut ranked = Vec::with_capacity(groups.len());
        for siblings in operations {
            for (group, message) in siblings {
                let rank = (tells_of_cancellation(message), Reverse(count_of(group)));
                ranked.push((rank, *group, siblings));
            }
        }
        ranked.indirect_sort_by_key(|(rank, ..)| *rank);
        ranked.truncate(limit);

        let totals = ranked.iter().map(|(_, group, _)| (count_of(group), group.total.variance));
        scope.note_accuracy(|one_in| Accuracy::of_failed_totals(totals, one_in));

        Errors {
            total: ungrouped + groups.iter().map(count_of).sum::<u64>(),
            groups: ranked.iter().map(|(_, group, siblings)| self.describe(scope, group, siblings)).collect(),
            more: groups.len() > limit,
            timeline: self.axis.timeline(),
        }
    }

    fn describe(&self, scope: &Scope, group: &Group<'_>, siblings: &Siblings<'_>) -> ErrorGroup {
        let reasons = ReasonTexts::of(group);
        let hosts = group.hosts.iter().map(|host| Name::of(host).text);
        let example = group.total.example();

        let mut series = vec![0; self.axis.len()];
        for cell in &group.cells {
            let step = cell.first_start.saturating_sub(self.axis.time(0)) / self.axis.step;
            if let Some(count) = series.get_mut(step as usize) {
                *count += cell.errors();
            }
        }

        // Counted times are rounded as those of scans are.
        let mut times = Stats::default();
        times.min = Some(group.total.first_start as f64);
        times.max = Some(group.total.last_end as f64);

        ErrorGroup {
            kind: kind_id(group),
            service: Name::of(&group.service).text,
            namespace: reasons.get(&NAMESPACE.target).map(str::to_owned),
            operation: Name::of(&group.operation).text,
            message: reasons.message(),
            details: details_of(group, siblings, &reasons),
            hosts: if hosts.len() <= HOSTS_MAX { hosts.collect() } else { BTreeSet::new() },
            count: count_of(group),
            healed: group.cells.iter().map(|cell| cell.healed()).sum(),
            cancelled: reasons.are_of_cancellation(),
            series,
            first: rfc_3339(times.first()),
            last: rfc_3339(times.last()),
            trace_id: example.map(|(trace_id, _)| trace_id.to_string()),
            span_id: example.map(|(_, span_id)| span_id.to_string()),
            query: scope.narrow(origins(conditions_of(group, siblings))).to_string(),
            history: None,
            ignored: None,
        }
    }
}

/// The weights of each step are rounded first, so that the series adds up to the count.
fn count_of(group: &Group<'_>) -> u64 {
    group.cells.iter().map(|cell| cell.errors()).sum()
}

/// The reasons in which a group differs from those of its operation that read alike.
fn details_of(group: &Group<'_>, siblings: &Siblings<'_>, reasons: &ReasonTexts) -> Vec<String> {
    let message = reasons.message();
    let alike = Vec::from_iter(siblings.iter().filter(|(_, other)| *other == message));

    let mut details = Vec::new();
    for (index, reason) in DISTINCTIONS.iter().enumerate() {
        let differs = alike.iter().any(|(other, _)| other.templates[index] != group.templates[index]);
        let text = reasons.0[index].trim();
        if differs && !text.is_empty() {
            let name = reason.written.split_once('.').map_or(&*reason.written, |(_, key)| key);
            let name = if index == LOGGED_ERROR { "logged error" } else { name };
            details.push(format!("{name} = {text}"));
        }
    }
    details
}

/// Selects a group among the others of its operation.
fn conditions_of(group: &Group<'_>, siblings: &Siblings<'_>) -> Vec<FieldExpr> {
    let mut conditions = vec![
        Name::of(&group.service).is_in(&Attribute::service()),
        Intrinsic::Operation.equals(group.operation.literal()),
    ];

    let siblings = siblings.iter().map(|(sibling, _)| *sibling).collect();
    conditions.extend(reason_conditions(&group.templates, &group.variables(), siblings));
    conditions
}

/// Selects errors by their first reason, and by the others as far as they rule out some of the `selected` groups.
pub fn reason_conditions(
    templates: &[Template],
    variables: &[Vec<Option<&str>>],
    mut selected: Vec<&Group<'_>>,
) -> Vec<FieldExpr> {
    let first_reason = ReasonTexts::new(templates, variables).first();

    let mut conditions = Vec::new();
    for (index, (template, variables)) in templates.iter().zip(variables).enumerate() {
        let selected_before = selected.len();
        selected.retain(|other| other.templates[index] == *template);

        let rules_out_others = selected.len() < selected_before;
        if rules_out_others || first_reason == Some(index) {
            conditions.push(condition_at(index, template, variables));
        }
    }
    conditions
}

/// The values of [`DISTINCTIONS`] as a span, so that a group gets the same message as its spans have in their traces.
#[derive(Debug)]
pub struct ReasonTexts(Vec<String>);

impl ReasonTexts {
    /// Fills each template with its variables.
    pub fn new(templates: &[Template], variables: &[Vec<Option<&str>>]) -> Self {
        Self(templates.iter().zip(variables).map(|(template, own)| template.text(own)).collect())
    }

    fn of(group: &Group<'_>) -> Self {
        Self::new(&group.templates, &group.variables())
    }

    /// Those of a group with `*` for each variable, even if its errors agree in it.
    pub fn without_values(group: &Group<'_>) -> Self {
        let wildcards = Vec::from_iter(group.variables().iter().map(|own| vec![None; own.len()]));
        Self::new(&group.templates, &wildcards)
    }

    /// The index of the first reason that has a value.
    fn first(&self) -> Option<usize> {
        self.0[..REASONS.len()].iter().position(|text| !text.is_empty())
    }

    /// Why a failed span with these values has failed. Its name and kind do not matter for that.
    pub fn message(&self) -> String {
        SpanDescription::of("", 0, true, self).reason
    }

    /// Whether the failure was a cancelled call.
    pub fn are_of_cancellation(&self) -> bool {
        tells_of_cancellation(&self.message())
    }

    /// The value of one attribute, unless it is empty.
    pub fn get(&self, target: &Target) -> Option<&str> {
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

    fn logged_error(&self) -> Option<Cow<'_, str>> {
        self.event_attribute(Attribute::LOGGED_ERROR)
    }
}
