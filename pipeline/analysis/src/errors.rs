//! Errors, grouped by origin and message.
//! Owns: which errors are the same. An origin is a failed span without a failed span below it, so callers that pass an
//! error on do not count. Messages are the same if they differ only in words that contain a digit.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;
use serde::Serialize;
use vivace_api::changes::Timeline;
use vivace_memory::{Part, Permit};
use vivace_model::conventions::{Description, SpanFields};
use vivace_query::{Group, Groups, Measures, QueryError, Stats, compute};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline, Relation, Status, Target,
};

use crate::Scope;
use crate::name::Name;
use crate::plain::rfc_3339;
use crate::services::{is_request, service_of};
use crate::timeline::Axis;

/// Further groups count only in the total.
const GROUPS_MAX: usize = 5000;
/// The series of a group has at most about so many steps.
const POINTS: u64 = 60;
/// Messages are compared up to this many bytes of their first line, ids and numbers aside.
const MESSAGE_BYTES_MAX: usize = 200;
/// Matches an id or a number.
const VARIABLE: &str = r"[\w-]*\d(?:[\w-]|\.\d)*";
static VARIABLES: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("(?-u){VARIABLE}")).expect("tests use the pattern"));

/// The attributes that say why a span failed. The first [`MESSAGES`] are free text, the others types and codes.
static REASONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let event = |key: &str| Attribute::new(Target::Event(key.into()));
    let mut all = vec![Intrinsic::StatusMessage.into(), event("exception.message"), event("error.object")];
    all.extend(["error.message", "error", "error.type"].map(Attribute::span));
    all.extend(["exception.type", "error.kind"].map(event));
    all.extend(["http.response.status_code", "http.status_code"].map(Attribute::span));
    all.extend(["rpc.response.status_code", "rpc.grpc.status_code"].map(Attribute::span));
    all
});
const MESSAGES: usize = 5;
/// The attributes that name what a client has called, and how many of their values a group lists.
static HOSTS: LazyLock<[Attribute; 2]> =
    LazyLock::new(|| ["server.address", "net.peer.name"].map(Attribute::span));
const HOSTS_MAX: usize = 3;

/// The errors of a time range.
#[derive(Debug, Serialize)]
pub struct Errors {
    /// The origins in all groups, listed or not.
    total: u64,
    groups: Vec<ErrorGroup>,
    more: bool,
    timeline: Timeline,
}

#[derive(Debug, Serialize)]
struct ErrorGroup {
    service: String,
    operation: String,
    message: String,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    hosts: BTreeSet<String>,
    count: u64,
    healed: u64,
    series: Vec<u64>,
    first: String,
    last: String,
    #[serde(rename = "traceID")]
    trace_id: Option<String>,
    #[serde(rename = "spanID")]
    span_id: Option<String>,
    query: String,
}

/// The errors of one group.
struct Counted {
    stats: Stats,
    /// The variables of each template.
    variables: Vec<Variables>,
    /// It stops growing when it has too many to list.
    hosts: BTreeSet<String>,
    healed: u64,
    series: Vec<u64>,
}

/// The groups so far.
struct Collected {
    groups: BTreeMap<Key, Counted>,
    axis: Axis,
    total: u64,
    is_full: bool,
    memory: Permit,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    service: Name,
    operation: Name,
    /// One for each of [`REASONS`].
    templates: Vec<Template>,
}

/// What the values of an attribute have in common within a group.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Template {
    Exact(LabelKey),
    /// The strings around the variables of a message.
    Message {
        fixed: Vec<String>,
        is_cut: bool,
    },
}

/// The ids and numbers of a template; none where the messages of a group differ.
type Variables = Vec<Option<String>>;

/// The `limit` most frequent errors that began in a service, or in any.
pub async fn errors(scope: Scope, service: Option<&str>, limit: usize) -> Result<Errors, QueryError> {
    let (Scope { engine, caller, .. }, mut aggregate) = (&scope, scope.aggregate());
    let by = [&[Attribute::service(), Intrinsic::Name.into()], &REASONS[..]].concat();
    let axis = Axis::new(&scope.range, scope.nanos() / POINTS);
    aggregate.grid = Some(axis.grid());
    let own = Vec::from_iter(service.map(|name| Attribute::service().equals(name)));
    let healed = aggregate.count(healed(own.clone()), &by);
    let by = [&by[..], &[Intrinsic::Kind.into()], &HOSTS[..]].concat();
    let all = aggregate.group(origins(own.clone()), &by, Measures { exemplar: true, ..Measures::times() });
    let memory = engine.memory().empty(Part::Groups);
    let empty = Collected { groups: BTreeMap::new(), axis, total: 0, is_full: false, memory };
    let fold = move |found: &mut Collected, groups: &Groups| {
        groups.of(all).try_for_each(|it| found.add(it))?;
        for group in groups.of(healed) {
            found.groups.entry(Key::of(group).0).and_modify(|it| it.healed += group.total().count);
        }
        Ok(())
    };
    // Jobs group by the exact message, so each failed span may be a group. Mostly, messages repeat.
    aggregate.expects_few_groups = true;
    let found = scope.note(engine.aggregate_in_parts(caller, aggregate, failed(own), empty, fold).await?);
    if found.is_full {
        scope.note_truncated();
    }
    compute(move || Ok(found.finish(&scope, limit))).await
}

fn failed(conditions: Vec<FieldExpr>) -> Pipeline {
    Pipeline::filter([Intrinsic::Status.equals(Status::Error)].into_iter().chain(conditions))
}

fn origins(conditions: Vec<FieldExpr>) -> Pipeline {
    failed(conditions).that_are_not(Relation::Ancestor, &failed(Vec::new()))
}

/// The origins below a request that succeeded, and below no failed root or consumer. Nobody waits for a consumer, so
/// the success of its producer says nothing.
fn healed(mut conditions: Vec<FieldExpr>) -> Pipeline {
    let succeeded = Pipeline::filter([Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error), is_request()]);
    let is_top = FieldExpr::any([
        Intrinsic::Kind.equals(Kind::Consumer),
        Intrinsic::NestedSetParent.op(BinaryOp::Less, 0),
    ]);
    conditions.push(Intrinsic::Kind.op(BinaryOp::NotEqual, Kind::Consumer));
    origins(conditions)
        .that_are(Relation::Descendant, &succeeded)
        .that_are_not(Relation::Descendant, &failed(vec![is_top]))
}

impl Key {
    fn of(group: Group<'_>) -> (Self, Vec<Variables>) {
        let values = REASONS.iter().enumerate().map(|(at, it)| Template::of(group.label(it), at < MESSAGES));
        let (templates, variables): (_, Vec<_>) = values.unzip();
        let operation = Name::of(group.label(&Intrinsic::Name.into()));
        (Self { service: service_of(group), operation, templates }, variables)
    }
}

impl Collected {
    fn add(&mut self, group: Group<'_>) -> Result<(), QueryError> {
        let (key, variables) = Key::of(group);
        let (stats, has_room) = (group.total(), self.groups.len() < GROUPS_MAX);
        self.total += stats.count;
        let Counted { series, hosts, .. } = match self.groups.entry(key) {
            Entry::Occupied(entry) => {
                let counted = entry.into_mut();
                counted.stats.add(&stats);
                let pairs = counted.variables.iter_mut().flatten().zip(variables.iter().flatten());
                pairs.filter(|(known, new)| known != new).for_each(|(known, _)| *known = None);
                counted
            }
            Entry::Vacant(entry) if has_room => {
                let Key { service, operation, .. } = entry.key();
                let strings = REASONS.len() + variables.iter().map(Vec::len).sum::<usize>();
                let texts: usize = REASONS.iter().map(|it| group.label(it).bytes()).sum();
                let names = service.text.len() + operation.text.len();
                let series = vec![0; self.axis.len()];
                self.memory
                    .grow(size_of_val(&series[..]) + 4 * size_of::<String>() * strings + texts + 2 * names)?;
                entry.insert(Counted { stats, variables, hosts: BTreeSet::new(), healed: 0, series })
            }
            Entry::Vacant(_) => {
                self.is_full = true;
                return Ok(());
            }
        };
        group.intervals.iter().for_each(|(step, stats)| series[*step as usize] += stats.count);
        if hosts.len() <= HOSTS_MAX
            && *group.label(&Intrinsic::Kind.into()) == LabelKey::Kind(Kind::Client)
            && let Some(host) = HOSTS.iter().map(|it| group.label(it)).find(|it| **it != LabelKey::Nil)
            && hosts.insert(Name::of(host).text)
        {
            self.memory.grow(host.bytes())?;
        }
        Ok(())
    }

    fn finish(self, scope: &Scope, limit: usize) -> Errors {
        let mut ranked: Vec<_> = self.groups.iter().collect();
        ranked.sort_by_key(|(_, it)| Reverse(it.stats.count));
        let groups = ranked.iter().take(limit).map(|(key, counted)| {
            let Counted { stats, variables, hosts, healed, series } = counted;
            let texts = key.templates.iter().zip(variables).map(|(it, variables)| it.text(variables));
            let (trace_id, span_id) =
                stats.exemplar().map(|(trace, span)| (trace.to_string(), span.to_string())).unzip();
            ErrorGroup {
                service: key.service.text.clone(),
                operation: key.operation.text.clone(),
                message: Description::of("", 0, true, &ReasonTexts(texts.collect())).reason,
                hosts: if hosts.len() <= HOSTS_MAX { hosts.clone() } else { BTreeSet::new() },
                count: stats.count,
                healed: *healed,
                series: series.clone(),
                first: rfc_3339(stats.first()),
                last: rfc_3339(stats.last()),
                trace_id,
                span_id,
                query: scope.narrow(self.spans_of(key, variables)).to_string(),
            }
        });
        Errors {
            total: self.total,
            groups: groups.collect(),
            more: ranked.len() > limit,
            timeline: self.axis.timeline(),
        }
    }

    /// Selects a group by its first reason, and by the others as far as they rule out other errors of the operation.
    fn spans_of(&self, key: &Key, variables: &[Variables]) -> Pipeline {
        let Key { service, operation, templates } = key;
        let mut conditions =
            vec![service.is_in(&Attribute::service()), operation.is_in(&Intrinsic::Name.into())];
        let mut alike: Vec<_> =
            self.groups.keys().filter(|it| it.service == *service && it.operation == *operation).collect();
        let first =
            templates.iter().zip(variables).position(|(it, variables)| !it.text(variables).is_empty());
        for (at, template) in templates.iter().enumerate() {
            if alike.extract_if(.., |other| other.templates[at] != *template).count() > 0 || first == Some(at)
            {
                conditions.push(template.condition(&REASONS[at], &variables[at]));
            }
        }
        origins(conditions)
    }
}

/// The first id or number that is no status code: `HTTP 404` and `HTTP 503` are different errors.
fn next_variable(text: &str) -> Option<regex::Match<'_>> {
    VARIABLES.find_iter(text).find(|found| {
        let before = text[..found.start()].trim_end_matches([' ', ':', '=']);
        found.len() > 3 || !["HTTP", "status", "Status", "code", "Code"].iter().any(|it| before.ends_with(it))
    })
}

impl Template {
    fn of(value: &LabelKey, is_message: bool) -> (Self, Variables) {
        let text = match value {
            // A bare number below 1000 is a status code.
            LabelKey::Text(text) if is_message && !matches!(text.parse(), Ok(0..1000_u16)) => &**text,
            _ => return (Self::Exact(value.clone()), Vec::new()),
        };
        let later_lines = text.trim_start().split_once('\n').map_or("", |(_, later)| later);
        let mut rest = &text[..text.len() - later_lines.len()];
        let has_more_lines = rest.len() < text.len();
        let (mut fixed, mut variables, mut room) = (Vec::new(), Vec::new(), MESSAGE_BYTES_MAX);
        while let Some(found) = next_variable(rest).filter(|found| found.start() < room) {
            fixed.push(rest[..found.start()].to_owned());
            variables.push((found.len() <= MESSAGE_BYTES_MAX).then(|| found.as_str().to_owned()));
            (rest, room) = (&rest[found.end()..], room - found.start());
        }
        fixed.push(rest[..rest.floor_char_boundary(room)].to_owned());
        (Self::Message { fixed, is_cut: has_more_lines || rest.len() > room }, variables)
    }

    /// The value, with `*` where the messages differ.
    fn text(&self, variables: &Variables) -> String {
        self.written(variables, str::to_owned, "*", "…")
    }

    fn condition(&self, attribute: &Attribute, variables: &Variables) -> FieldExpr {
        match self {
            Self::Exact(value) => attribute.equals(value.literal()),
            Self::Message { is_cut: false, .. } if !variables.contains(&None) => {
                attribute.equals(&*self.text(variables))
            }
            Self::Message { .. } => {
                attribute.op(BinaryOp::Matches, &*self.written(variables, regex::escape, VARIABLE, ".+"))
            }
        }
    }

    fn written(&self, variables: &Variables, escape: fn(&str) -> String, varying: &str, cut: &str) -> String {
        match self {
            Self::Exact(LabelKey::Nil) => String::new(),
            Self::Exact(value) => escape(&value.literal().plain()),
            Self::Message { fixed, is_cut } => {
                let variables =
                    variables.iter().map(|it| it.as_deref().map_or_else(|| varying.into(), escape));
                let following = variables.chain([if *is_cut { cut.into() } else { String::new() }]);
                fixed.iter().zip(following).map(|(fixed, next)| escape(fixed) + &next).collect()
            }
        }
    }
}

/// The values of [`REASONS`] as a span, so that a group gets the same message as its spans have in their traces.
struct ReasonTexts(Vec<String>);

impl ReasonTexts {
    fn get(&self, target: &Target) -> Option<&str> {
        let (_, text) = REASONS.iter().zip(&self.0).find(|(it, _)| it.target == *target)?;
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
