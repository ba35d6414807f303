//! Moves calls whose statement is on another span from the row of their name to the rows of their statements.
//! Groups cannot follow a link, so a sample of traces gives each statement's share of the name's totals
//! (a ratio estimate). Guarantee: the rows still add up, and are exact if the sample has all traces.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashSet};

use vivace_model::conventions::STATEMENT;
use vivace_proto::otlp::trace::Span;
use vivace_query::{Sample, Stats};
use vivace_trace::roles::{self, Call, Outcome, without_ids};
use vivace_trace::shared_ids::id_number;
use vivace_traceql_syntax::ast::{Attribute, Field, Intrinsic, Pipeline, Relation, SpansetOp};

use super::{Row, SharedEnds};
use crate::Scope;
use crate::linked_statements::{LinkedStatement, linked_statements};
use crate::plain::spans_of;

/// The size of the sample. It is all that a sample may read, so that rare statements are in it, too.
const SPANS_MAX: usize = 32_768;

/// The sampled calls of one name.
#[derive(Default)]
struct NamedCalls {
    all: Totals,
    /// By the label of the statement.
    linked: BTreeMap<String, LinkedCalls>,
}

/// The sampled calls of one name and statement.
struct LinkedCalls {
    totals: Totals,
    key: &'static str,
    texts: SharedEnds,
    /// Whether each call has the parent of the span with its statement.
    are_siblings: bool,
}

/// Weighted sums over sampled calls.
#[derive(Clone, Copy, Default)]
struct Totals {
    calls: f64,
    errors: f64,
    nanos: f64,
}

/// A sample of the traces with such calls that lack a statement. If it fails, the answer says so.
pub(super) async fn sample(scope: &Scope, calls: &Pipeline) -> Option<Sample> {
    let queries = calls.clone().and(Intrinsic::Call.equals(Call::Database.name()));
    let bare = STATEMENT.iter().map(|key| Attribute::span(key).is_absent()).fold(queries, Pipeline::and);

    let sample = Box::pin(scope.sample(bare, scope.range.start.0..scope.range.end.0, SPANS_MAX));
    scope.optional("calls that only link to their statement are listed by name", sample).await
}

/// Divides the rows of names as the sample shows.
pub(super) fn divide(scope: &Scope, rows: &mut BTreeMap<String, Row>, sample: &Sample) {
    let mut divided = Vec::new();
    for (name, NamedCalls { mut all, linked }) in calls_by_name(sample) {
        let Some(named) = rows.get_mut(&name).filter(|row| row.by_name) else { continue };

        for (label, calls) in linked {
            let stats = calls.totals.take_share(&mut all, &mut named.stats);
            divided.push((label, Row { by_name: false, stats, query: calls.query(&named.query) }));
        }
    }

    if !sample.complete && !divided.is_empty() {
        scope.note_unsent(
            "calls that only link to their statement are divided by a sample of traces".to_owned(),
        );
    }

    for (label, row) in divided {
        match rows.entry(label) {
            Entry::Occupied(entry) => {
                let known = entry.into_mut();
                known.stats.add(&row.stats);
                known.query = known.query.join(SpansetOp::Or, &row.query);
            }
            Entry::Vacant(entry) => {
                entry.insert(row);
            }
        }
    }
    rows.retain(|_, row| row.stats.count > 0);
}

/// By the name without its ids.
fn calls_by_name(sample: &Sample) -> BTreeMap<String, NamedCalls> {
    let mut names = BTreeMap::<String, NamedCalls>::new();
    for trace in &sample.traces {
        let spans: Vec<_> = trace.spans.resource_spans.iter().flat_map(spans_of).collect();
        let roles = roles::of_spans(&trace.spans.resource_spans);
        let matched: HashSet<_> = trace.matched.iter().collect();

        for (position, statement) in linked_statements(&spans, &roles).into_iter().enumerate() {
            let span = spans[position];
            if !matched.contains(&id_number(&span.span_id)) {
                continue;
            }

            let call = Totals {
                calls: trace.weight,
                errors: if roles[position].outcome == Outcome::Failed { trace.weight } else { 0.0 },
                nanos: trace.weight
                    * span.end_time_unix_nano.saturating_sub(span.start_time_unix_nano) as f64,
            };
            names.entry(without_ids(&span.name).into_owned()).or_default().add(span, call, statement);
        }
    }
    names
}

impl NamedCalls {
    fn add(&mut self, span: &Span, call: Totals, statement: Option<LinkedStatement<'_>>) {
        self.all.add(call);
        let Some(statement) = statement else { return };

        let linked = self.linked.entry(statement.label).or_insert_with(|| LinkedCalls {
            totals: Totals::default(),
            key: statement.key,
            texts: SharedEnds::of(statement.text),
            are_siblings: true,
        });
        linked.totals.add(call);
        linked.texts.add(statement.text);
        linked.are_siblings &= statement.span.parent_span_id == span.parent_span_id;
    }
}

impl LinkedCalls {
    /// TraceQL cannot follow a link either, so this keeps those of the `named` calls that are beside the statement.
    fn query(&self, named: &Pipeline) -> Pipeline {
        if !self.are_siblings {
            return named.clone();
        }
        named.that_are(
            Relation::Sibling,
            &Pipeline::filter([self.texts.condition(&Attribute::span(self.key))]),
        )
    }
}

impl Totals {
    fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.errors += other.errors;
        self.nanos += other.nanos;
    }

    /// Takes these calls out of the `sampled` ones, and the same share out of the `counted` ones. Returns that share.
    fn take_share(self, sampled: &mut Self, counted: &mut Stats) -> Stats {
        let share = |part: f64, all: f64| if part > 0.0 { part / all.max(part) } else { 0.0 };
        let share_of_calls = share(self.calls, sampled.calls);

        let mut taken = Stats::default();
        taken.count = (counted.count as f64 * share_of_calls).round() as u64;
        taken.errors = (counted.errors as f64 * share(self.errors, sampled.errors)).round() as u64;
        taken.errors = taken.errors.min(taken.count);
        taken.sum = counted.sum * share(self.nanos, sampled.nanos);
        taken.variance = counted.variance * share_of_calls;

        counted.count -= taken.count;
        counted.errors -= taken.errors;
        counted.sum -= taken.sum;
        counted.variance -= taken.variance;
        sampled.add(Self { calls: -self.calls, errors: -self.errors, nanos: -self.nanos });
        taken
    }
}
