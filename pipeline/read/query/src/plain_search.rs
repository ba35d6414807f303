//! Asks Tempo and older queriers, which do not know role fields, the nearest search without them.
//! Owns: giving their series the labels of the original search. Does not own: the nearest conditions
//! (vivace-traceql-evaluation).

use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{FoundSeries, Label, LabelValue, Search};
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::{has_roles, nearest_attribute, without_roles};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, MetricsExpr, Pipeline, Query, Relation,
    SpansetOp, Status, Target, VISIBLE_HINT,
};
use vivace_traceql_syntax::parse;

/// A search without role fields.
#[derive(Debug)]
pub(crate) struct PlainSearch {
    pub(crate) query: Query,
    /// One for each metrics pipeline.
    groupings: Vec<Grouping>,
}

/// The `by()` of a pipeline.
#[derive(Debug)]
struct Grouping {
    original: Vec<(Attribute, LabelSource)>,
    /// The number of its attributes in the plain search.
    plain_len: usize,
    /// Whether the pipeline has only origins of failures, of a caller who may know all spans.
    is_of_origins: bool,
}

/// Where an original label gets its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LabelSource {
    /// From the label at this position of the plain series.
    Plain(usize),
    /// From that label, which is a status.
    Status(usize),
    /// It is a flag that few spans have.
    False,
    /// Nothing stands for it.
    Nil,
}

impl PlainSearch {
    /// None if the search has no role fields, lists the values of one, or is of a kind that they do not know.
    pub(crate) fn of(search: &Search) -> Option<Self> {
        match &search.kind {
            Some(Kind::TagValues(kind)) if has_roles(&kind.tag) => return None,
            Some(Kind::Rows(_)) => return None,
            _ => {}
        }
        let mut query = parse(&without_roles(&search.query)?).ok()?;
        let mut original = parse(&search.query).ok()?;

        let is_masked = original.hints.iter().any(|(name, _)| name == VISIBLE_HINT);

        let mut groupings = Vec::new();
        for ((spans, by), (_, plain_by)) in pipelines(&mut original).into_iter().zip(pipelines(&mut query)) {
            let original =
                by.iter().map(|attribute| (attribute.clone(), source_of(attribute, plain_by))).collect();
            let is_of_origins = !is_masked && spans.as_filter().is_some_and(requires_origin);
            groupings.push(Grouping { original, plain_len: plain_by.len(), is_of_origins });
        }
        Some(Self { query, groupings })
    }

    /// Jobs for full traces share their blocks, so a querier that evaluated single spans would count some twice. With
    /// full traces, a failed span with a failed child is no origin, so a failure does not count at each caller again.
    pub(crate) fn require_full_traces(&mut self) {
        let always = Attribute::from(Intrinsic::ChildCount).op(BinaryOp::GreaterOrEqual, Literal::Int(0));
        let failed = Pipeline::filter([Intrinsic::Status.equals(Status::Error)]);
        let not_parent = SpansetOp::Structural { relation: Relation::Parent, negated: true, union: false };

        for ((spans, _), grouping) in pipelines(&mut self.query).into_iter().zip(&self.groupings) {
            *spans = if grouping.is_of_origins {
                failed.join(not_parent, spans)
            } else {
                spans.clone().and(always.clone())
            };
        }
    }

    /// The original search with this query.
    pub(crate) fn in_place_of(&self, original: &Search) -> Search {
        Search { query: self.query.to_string(), ..original.clone() }
    }

    /// A label that will be nil in all series.
    pub(crate) fn lost_label(&self) -> Option<&Attribute> {
        let mut labels = self.groupings.iter().flat_map(|grouping| &grouping.original);
        labels.find(|(_, source)| *source == LabelSource::Nil).map(|(attribute, _)| attribute)
    }

    /// Gives series the labels of the original search. Those that become equal are added up by their merger.
    pub(crate) fn restore(&self, found: &mut FoundSeries) {
        for series in &mut found.series {
            let Some(grouping) = self.groupings.get(series.pipeline as usize) else { continue };
            let plain = std::mem::take(&mut series.labels);

            for (attribute, source) in &grouping.original {
                let value = match *source {
                    LabelSource::Plain(position) => value_at(&plain, position),
                    LabelSource::Status(position) => Some(outcome_of(value_at(&plain, position))),
                    LabelSource::False => Some(Value::Bool(false)),
                    LabelSource::Nil => None,
                };
                series
                    .labels
                    .push(Label { name: attribute.written.to_string(), value: Some(LabelValue { value }) });
            }

            // The bucket of a histogram follows those of `by()`.
            series.labels.extend(plain.into_iter().skip(grouping.plain_len));
        }
    }
}

/// The spans and the `by()` of each metrics pipeline, in the order in which queriers number them.
fn pipelines(query: &mut Query) -> Vec<(&mut Pipeline, &[Attribute])> {
    let Body::Metrics(body) = &mut query.body else { return Vec::new() };

    let mut pipelines = Vec::new();
    let mut stack = vec![body];
    while let Some(expression) = stack.pop() {
        match expression {
            MetricsExpr::Pipeline { spans, by, .. } => pipelines.push((spans, by.as_slice())),
            MetricsExpr::Stage { input, .. } => stack.push(input),
            MetricsExpr::Binary { left, right, .. } => stack.extend([&mut **right, &mut **left]),
            MetricsExpr::Number(_) => {}
        }
    }
    pipelines
}

fn requires_origin(condition: &FieldExpr) -> bool {
    match condition {
        FieldExpr::Binary { op: BinaryOp::And, left, right } => {
            requires_origin(left) || requires_origin(right)
        }
        FieldExpr::Attribute(attribute) => *attribute == Attribute::from(Intrinsic::Origin),
        other => *other == Intrinsic::Origin.equals(true),
    }
}

fn source_of(attribute: &Attribute, plain_by: &[Attribute]) -> LabelSource {
    let nearest = match attribute.target {
        Target::Intrinsic(field) => nearest_attribute(field),
        _ => None,
    };
    let target = &nearest.as_ref().unwrap_or(attribute).target;
    let position = plain_by.iter().position(|plain| plain.target == *target && plain.of == attribute.of);

    match (&attribute.target, position) {
        (Target::Intrinsic(Intrinsic::Outcome), Some(position)) => LabelSource::Status(position),
        (_, Some(position)) => LabelSource::Plain(position),
        (
            Target::Intrinsic(
                Intrinsic::HealthCheck
                | Intrinsic::Connection
                | Intrinsic::Healed
                | Intrinsic::Redelivery
                | Intrinsic::Batch,
            ),
            None,
        ) => LabelSource::False,
        (_, None) => LabelSource::Nil,
    }
}

fn value_at(labels: &[Label], position: usize) -> Option<Value> {
    labels.get(position)?.value.as_ref()?.value.clone()
}

fn outcome_of(status: Option<Value>) -> Value {
    let has_failed = status == Some(Value::Status(Status::Error as u32));
    let outcome = if has_failed { Outcome::Failed } else { Outcome::Ok };
    Value::Text(outcome.name().to_owned())
}
