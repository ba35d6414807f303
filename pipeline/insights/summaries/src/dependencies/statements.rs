//! Calls by what they ask for, a statement or a route, with the time that they take in all.
//! Owns: joining the engine's groups, which have literals and ids. Does not own: what a call is named
//! ([`SpanDescription`]).

mod linked;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_keyword_parser::escaped;
use vivace_memory::{Part, Permit};
use vivace_model::IndirectSort;
use vivace_model::conventions::{CLIENT, SpanDescription, SpanFields, path_of};
use vivace_query::{Group, Groups, Measures, QueryError, Sample, Stats, compute};
use vivace_trace::roles::{keys, without_ids};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::Accuracy;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline};

use crate::Scope;

/// With more statements, the half that takes least time counts only in the total.
const STATEMENTS_MAX: usize = 4000;
/// A query names at most so many bytes at each end of a text.
const END_BYTES_MAX: usize = 400;
/// About the memory of a statement: its text, and both ends of its name and its request.
const STATEMENT_BYTES: usize = 8 * END_BYTES_MAX;

/// The first of these that a call has says what it asks for.
const REQUEST_KEYS: [&str; 5] = ["db.query.text", "db.statement", "url.template", "url.full", "http.url"];
static ATTRIBUTES: LazyLock<Vec<Attribute>> = LazyLock::new(|| {
    let keys = REQUEST_KEYS.into_iter().chain(keys::DATABASE);
    keys.map(Attribute::span).chain([Intrinsic::Name.into()]).collect()
});

/// Some calls, by their statement or route.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Statements {
    /// The sum of the durations of all calls, listed or not, in nanoseconds.
    nanos: f64,
    /// Those that take most time in all come first.
    statements: Vec<Statement>,
    /// Whether there are more than the limit.
    more: bool,
}

/// The calls that ask for the same.
#[derive(Debug, Serialize, JsonSchema)]
struct Statement {
    /// SQL without its literals, a cache's command, a method with its route, or else the name of the spans.
    text: String,
    /// Marks calls that have neither a statement nor a URL.
    #[serde(rename = "byName", skip_serializing_if = "std::ops::Not::not")]
    by_name: bool,
    /// The number of calls.
    requests: u64,
    /// The number of failed calls.
    errors: u64,
    /// The sum of their durations, in nanoseconds.
    nanos: f64,
    /// TraceQL that finds them. Where their literals or ids differ, it also finds calls that begin and end alike.
    /// Where they only link to their statement, it also finds the calls of that name beside them.
    query: String,
}

/// Joins the engine's groups by their text.
struct Collector {
    statements: BTreeMap<String, Executions>,
    nanos: f64,
    is_truncated: bool,
    is_extrapolated: bool,
    /// Whether some calls of a database have only a name, so that other spans may have their statements.
    lacks_statements: bool,
    memory: Permit,
}

/// The calls of one statement.
struct Executions {
    stats: Stats,
    names: SharedEnds,
    /// By the one of [`REQUEST_KEYS`] that they have first.
    requests: BTreeMap<Option<&'static str>, SharedEnds>,
}

/// The calls of one statement, once all groups are read.
struct Row {
    by_name: bool,
    stats: Stats,
    query: Pipeline,
}

/// How some strings all begin and end.
struct SharedEnds {
    start: String,
    end: String,
    /// Whether all are equal to `start`.
    is_whole: bool,
    /// The bytes of the shortest. In it, start and end may overlap.
    bytes_min: usize,
}

/// Spans that were grouped by [`ATTRIBUTES`].
struct GroupFields<'a>(Group<'a>);

/// The `limit` statements of these calls that take most time.
pub async fn statements(scope: Scope, calls: Pipeline, limit: usize) -> Result<Statements, QueryError> {
    // One span stands for each call. Its wrappers and steps would count it again.
    let is_no_part =
        FieldExpr::all([Intrinsic::Kind.op(BinaryOp::NotEqual, Kind::Client), Intrinsic::Peer.is_absent()]);
    let calls = calls.and(FieldExpr::any([Intrinsic::Call.is_present(), is_no_part]));

    let mut aggregate = scope.aggregate();
    // Jobs group by the exact statement or URL, so each call may be a group. Prepared statements repeat.
    aggregate.expects_few_groups = true;
    let measures = Measures { errors: true, sum: Some(Intrinsic::Duration.into()), ..Measures::COUNT };
    let all = aggregate.group(calls.clone(), &ATTRIBUTES, measures);

    let collector = Collector::new(scope.engine.memory().empty(Part::Groups));
    let collect = move |collector: &mut Collector, groups: &Groups| {
        collector.is_extrapolated |= groups.is_extrapolated();
        groups.of(all).try_for_each(|group| collector.add(group))
    };
    let answer =
        scope.engine.aggregate_in_parts(&scope.caller, aggregate, calls.clone(), collector, collect).await?;

    let collector = scope.note(answer);
    scope.note_extrapolation(collector.is_extrapolated);
    if collector.is_truncated {
        scope.note_truncated();
    }

    let sample = if collector.lacks_statements { linked::sample(&scope, &calls).await } else { None };
    compute(move || Ok(collector.finish(&scope, &calls, sample.as_ref(), limit))).await
}

impl Collector {
    const fn new(memory: Permit) -> Self {
        Self {
            statements: BTreeMap::new(),
            nanos: 0.0,
            is_truncated: false,
            is_extrapolated: false,
            lacks_statements: false,
            memory,
        }
    }

    fn add(&mut self, group: Group<'_>) -> Result<(), QueryError> {
        let fields = GroupFields(group);
        let name = group.value(&Intrinsic::Name.into()).plain().into_owned();
        let text = fields.text(&name);
        let is_name = text == without_ids(&name);
        let stats = group.total();
        self.nanos += stats.sum;

        if self.statements.len() >= STATEMENTS_MAX && !self.statements.contains_key(&text) {
            self.drop_half()?;
        }

        let executions = match self.statements.entry(text) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                self.memory.grow(STATEMENT_BYTES)?;
                let names = SharedEnds::of(&name);
                entry.insert(Executions { stats: Stats::default(), names, requests: BTreeMap::new() })
            }
        };
        executions.stats.add(&stats);
        executions.names.add(&name);

        let first_request = REQUEST_KEYS.into_iter().find_map(|key| Some((key, fields.string(key)?)));
        let (key, request) = first_request.unzip();
        self.lacks_statements |= key.is_none() && fields.system().is_some() && is_name;
        let request = request.unwrap_or_default();
        executions.requests.entry(key).or_insert_with(|| SharedEnds::of(request)).add(request);
        Ok(())
    }

    /// Makes room, so that a costly statement which begins late is still listed.
    fn drop_half(&mut self) -> Result<(), QueryError> {
        let mut ranked = by_time(std::mem::take(&mut self.statements), |executions| executions.stats.sum);
        ranked.truncate(STATEMENTS_MAX / 2);
        self.statements.extend(ranked);

        self.is_truncated = true;
        Ok(self.memory.resize(self.statements.len() * STATEMENT_BYTES)?)
    }

    fn finish(self, scope: &Scope, calls: &Pipeline, sample: Option<&Sample>, limit: usize) -> Statements {
        let calls = scope.narrow(calls.clone());
        let mut rows: BTreeMap<_, _> = self
            .statements
            .into_iter()
            .map(|(text, executions)| (text, executions.into_row(&calls)))
            .collect();
        if let Some(sample) = sample {
            linked::divide(scope, &mut rows, sample);
        }

        let mut ranked = by_time(rows, |row| row.stats.sum);
        let more = ranked.len() > limit;
        ranked.truncate(limit);

        let totals = ranked.iter().map(|(_, row)| (row.stats.count, row.stats.variance));
        scope.note_accuracy(|one_in| Accuracy::of_totals(totals, one_in));

        let describe = |(text, row): (String, Row)| Statement {
            text,
            by_name: row.by_name,
            requests: row.stats.count,
            errors: row.stats.errors,
            nanos: row.stats.sum.round(),
            query: row.query.to_string(),
        };
        Statements { nanos: self.nanos.round(), statements: ranked.into_iter().map(describe).collect(), more }
    }
}

/// Those that take most time come first.
fn by_time<T>(statements: BTreeMap<String, T>, nanos: impl Fn(&T) -> f64) -> Vec<(String, T)> {
    let mut ranked = Vec::from_iter(statements);
    ranked.indirect_sort_by(|(_, one), (_, other)| nanos(other).total_cmp(&nanos(one)));
    ranked
}

impl Executions {
    fn into_row(self, calls: &Pipeline) -> Row {
        let query = self.conditions().into_iter().fold(calls.clone(), Pipeline::and);
        Row { by_name: self.requests.keys().all(Option::is_none), stats: self.stats, query }
    }

    fn conditions(&self) -> Vec<FieldExpr> {
        let mut conditions = vec![self.names.condition(&Intrinsic::Name.into())];

        let requests =
            self.requests.iter().map(|(key, ends)| Some(ends.condition(&Attribute::span((*key)?))));
        if let Some(requests) = requests.collect::<Option<Vec<_>>>() {
            conditions.push(FieldExpr::any(requests));
        }
        conditions
    }
}

impl SharedEnds {
    fn of(text: &str) -> Self {
        Self {
            start: text[..text.floor_char_boundary(END_BYTES_MAX)].to_owned(),
            end: last_bytes(text, END_BYTES_MAX).to_owned(),
            is_whole: text.len() <= END_BYTES_MAX,
            bytes_min: text.len(),
        }
    }

    fn add(&mut self, text: &str) {
        self.is_whole &= text == self.start;
        self.bytes_min = self.bytes_min.min(text.len());

        let start_bytes = equal_bytes(self.start.chars(), text.chars());
        self.start.truncate(start_bytes);
        let end_bytes = equal_bytes(self.end.chars().rev(), text.chars().rev());
        self.end.drain(..self.end.len() - end_bytes);
    }

    fn condition(&self, attribute: &Attribute) -> FieldExpr {
        if self.is_whole {
            return attribute.equals(self.start.as_str());
        }

        let end = last_bytes(&self.end, self.bytes_min - self.start.len());
        attribute.op(BinaryOp::Matches, format!("{}.*{}", escaped(&self.start), escaped(end)).as_str())
    }
}

/// The bytes of the characters before the first difference.
fn equal_bytes(one: impl Iterator<Item = char>, other: impl Iterator<Item = char>) -> usize {
    one.zip(other).take_while(|(one, other)| one == other).map(|(character, _)| character.len_utf8()).sum()
}

/// The whole characters among the last bytes of a text.
fn last_bytes(text: &str, bytes_max: usize) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(bytes_max))..]
}

impl<'a> GroupFields<'a> {
    fn string(&self, key: &str) -> Option<&'a str> {
        let is_grouped = REQUEST_KEYS.contains(&key) || keys::DATABASE.contains(&key);
        match is_grouped.then(|| self.0.label(&Attribute::span(key)))? {
            LabelKey::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    fn system(&self) -> Option<&'a str> {
        keys::DATABASE.into_iter().find_map(|key| self.string(key))
    }

    /// What these calls ask for, without the dependency that they ask.
    fn text(&self, name: &str) -> String {
        let label = SpanDescription::of(name, CLIENT, false, self).label;
        if label.is_empty() {
            return without_ids(name).into_owned();
        }

        let command = self.system().and_then(|system| label.strip_prefix(system)?.strip_prefix(' '));
        command.unwrap_or(&label).to_owned()
    }
}

impl SpanFields for GroupFields<'_> {
    fn attribute(&self, key: &str) -> Option<Cow<'_, str>> {
        let text = self.string(key)?;
        Some(if keys::URL.contains(&key) { path_of(text) } else { text }.into())
    }

    fn event_attribute(&self, _: &str) -> Option<Cow<'_, str>> {
        None
    }

    fn status_message(&self) -> &str {
        ""
    }
}
