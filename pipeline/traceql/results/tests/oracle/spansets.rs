//! Interprets pipelines on one trace.

use vivace_traceql_syntax::ast::{
    Aggregate, FieldExpr, Pipeline, Relation, ScalarExpr, SpansetExpr, SpansetOp, Stage,
};

use crate::filter::{compare, compute};
use crate::matching_values::{Filters, filters, measured, shown};
use crate::records::finds;
use crate::trace::{QueryValue, Trace};

/// Spans of a trace, ascending, and the attributes that stages added.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Spanset {
    pub(crate) spans: Vec<usize>,
    pub(crate) attributes: Vec<(String, Option<QueryValue>)>,
}

/// A trace has several spansets where only one is allowed.
#[derive(Debug)]
pub(crate) struct SeveralSpansets;

type Result<T> = std::result::Result<T, SeveralSpansets>;

/// A trace, and the filters of the query that choose the values of groups and aggregates.
type Input<'a> = (&'a Trace, &'a Filters<'a>);

/// The spansets that a pipeline selects from these spans. None is empty.
pub(crate) fn pipeline(trace: &Trace, spans: &[usize], pipeline: &Pipeline) -> Result<Vec<Spanset>> {
    stages((trace, &filters(pipeline)), spans, pipeline)
}

fn stages(input: Input<'_>, spans: &[usize], pipeline: &Pipeline) -> Result<Vec<Spanset>> {
    let mut sets = vec![Spanset { spans: spans.to_vec(), attributes: Vec::new() }];
    for (number, stage) in pipeline.stages.iter().enumerate() {
        sets = match stage {
            Stage::Spansets(expr) => {
                let mut found = Vec::new();
                for set in &sets {
                    for mut inner in spansets(input, &set.spans, expr)? {
                        inner.attributes.splice(0..0, set.attributes.iter().cloned());
                        found.push(inner);
                    }
                }
                found
            }
            Stage::ScalarFilter { op, left, right } => {
                // If a pipeline starts with numbers of nested pipelines alone, these select the spans.
                let is_of_sets = number > 0 || has_aggregate(left) || has_aggregate(right);
                let unfiltered = if is_of_sets { sets } else { scalars_input(input, spans, &[left, right])? };
                let mut kept = Vec::new();
                for mut set in unfiltered {
                    let left = scalar(input, spans, &mut set, left)?;
                    let right = scalar(input, spans, &mut set, right)?;
                    if left.zip(right).is_some_and(|(left, right)| compare(*op, &left, &right)) {
                        kept.push(set);
                    }
                }
                kept
            }
            Stage::By(expr) => sets.iter().flat_map(|set| by(input, set, expr)).collect(),
            Stage::Coalesce => one(&sets),
            Stage::Select(_) => sets,
        };
        sets.retain(|set| !set.spans.is_empty());
    }
    Ok(sets)
}

/// All spans of the sets as one set.
fn one(sets: &[Spanset]) -> Vec<Spanset> {
    vec![Spanset { spans: union(sets.iter().flat_map(|set| set.spans.clone())), attributes: Vec::new() }]
}

fn union(spans: impl Iterator<Item = usize>) -> Vec<usize> {
    let mut spans: Vec<usize> = spans.collect();
    spans.sort_unstable();
    spans.dedup();
    spans
}

fn spansets(input: Input<'_>, within: &[usize], expr: &SpansetExpr) -> Result<Vec<Spanset>> {
    let spans = match expr {
        SpansetExpr::Pipeline(inner) => return stages(input, within, inner),
        SpansetExpr::Filter(expr) => {
            within.iter().copied().filter(|span| finds(input.0, *span, expr)).collect()
        }
        SpansetExpr::Binary { op, left, right } => {
            let (left, right) = (spansets(input, within, left)?, spansets(input, within, right)?);
            if matches!(op, SpansetOp::Structural { .. }) && (left.len() > 1 || right.len() > 1) {
                return Err(SeveralSpansets);
            }
            let spans = |sets: &[Spanset]| union(sets.iter().flat_map(|set| set.spans.clone()));
            combine(input.0, *op, &spans(&left), &spans(&right))
        }
    };
    Ok(if spans.is_empty() { Vec::new() } else { vec![Spanset { spans, attributes: Vec::new() }] })
}

fn combine(trace: &Trace, op: SpansetOp, left: &[usize], right: &[usize]) -> Vec<usize> {
    let both = || union(left.iter().chain(right).copied());
    match op {
        SpansetOp::Or => both(),
        SpansetOp::And if left.is_empty() || right.is_empty() => Vec::new(),
        SpansetOp::And => both(),
        SpansetOp::Structural { relation, negated, union: with_left } => {
            let related = |l: usize, r: usize| is_related(trace, relation, l, r);
            let rights = right.iter().copied().filter(|r| left.iter().any(|l| related(*l, *r)) != negated);
            let lefts = left.iter().copied().filter(|l| with_left && right.iter().any(|r| related(*l, *r)));
            union(rights.chain(lefts))
        }
    }
}

/// Whether the right span has the relation to the left one.
fn is_related(trace: &Trace, relation: Relation, left: usize, right: usize) -> bool {
    match relation {
        Relation::Child => trace.parent(right) == Some(left),
        Relation::Parent => trace.parent(left) == Some(right),
        Relation::Descendant => trace.is_ancestor(left, right),
        Relation::Ancestor => trace.is_ancestor(right, left),
        Relation::Sibling => {
            let parent = trace.parent(left);
            left != right && parent.is_some() && parent == trace.parent(right)
        }
    }
}

/// Groups, ordered by their first span.
fn by((trace, filters): Input<'_>, set: &Spanset, expr: &FieldExpr) -> Vec<Spanset> {
    let mut groups: Vec<(Option<QueryValue>, Vec<usize>)> = Vec::new();
    for span in &set.spans {
        let value = match expr {
            FieldExpr::Attribute(attribute) => shown(trace, *span, attribute, filters),
            computed => measured(trace, *span, computed, filters),
        };
        match groups.iter_mut().find(|(other, _)| *other == value) {
            Some((_, spans)) => spans.push(*span),
            None => groups.push((value, vec![*span])),
        }
    }
    let grouped = groups.into_iter().map(|(value, spans)| {
        let mut attributes = set.attributes.clone();
        attributes.push((format!("by({expr})"), value));
        Spanset { spans, attributes }
    });
    grouped.collect()
}

/// Whether it has an aggregate outside of nested pipelines.
fn has_aggregate(scalar: &ScalarExpr) -> bool {
    match scalar {
        ScalarExpr::Aggregate(..) => true,
        ScalarExpr::Binary { left, right, .. } => has_aggregate(left) || has_aggregate(right),
        ScalarExpr::Literal(_) | ScalarExpr::Pipeline(..) => false,
    }
}

/// The spans that nested pipelines select.
fn scalars_input(input: Input<'_>, spans: &[usize], scalars: &[&ScalarExpr]) -> Result<Vec<Spanset>> {
    let mut found = Vec::new();
    for scalar in scalars {
        match scalar {
            ScalarExpr::Literal(_) | ScalarExpr::Aggregate(..) => {}
            ScalarExpr::Binary { left, right, .. } => {
                found.extend(scalars_input(input, spans, &[left, right])?);
            }
            ScalarExpr::Pipeline(inner, _) => found.extend(stages(input, spans, inner)?),
        }
    }
    let mut sets = one(&found);
    sets.retain(|set| !set.spans.is_empty());
    Ok(sets)
}

/// The number of a spanset. Adds its aggregates to the attributes. Nested pipelines run on all spans that the outer
/// pipeline started with.
fn scalar(
    input: Input<'_>,
    all: &[usize],
    set: &mut Spanset,
    expr: &ScalarExpr,
) -> Result<Option<QueryValue>> {
    Ok(match expr {
        ScalarExpr::Literal(literal) => QueryValue::of_literal(literal),
        ScalarExpr::Aggregate(function, field) => {
            let Some((value, returned)) = aggregate(input, &set.spans, *function, field.as_ref()) else {
                return Ok(None);
            };
            let key = expr.to_string();
            if set.attributes.iter().all(|(other, _)| *other != key) {
                set.attributes.push((key, Some(returned)));
            }
            Some(value)
        }
        ScalarExpr::Binary { op, left, right } => {
            let left = scalar(input, all, set, left)?;
            let right = scalar(input, all, set, right)?;
            left.zip(right).and_then(|(left, right)| compute(*op, &left, &right))
        }
        ScalarExpr::Pipeline(inner, number) => {
            let mut sets = stages(input, all, inner)?;
            if sets.len() > 1 {
                return Err(SeveralSpansets);
            }
            let mut set = sets.pop().unwrap_or_default();
            scalar(input, all, &mut set, number)?
        }
    })
}

/// The aggregate as the value to compare, and as the value to return.
fn aggregate(
    (trace, filters): Input<'_>,
    spans: &[usize],
    function: Aggregate,
    field: Option<&FieldExpr>,
) -> Option<(QueryValue, QueryValue)> {
    let Some(field) = field else {
        let count = QueryValue::Int(spans.len() as i64);
        return Some((count.clone(), count));
    };
    let values = spans.iter().filter_map(|span| measured(trace, *span, field, filters));
    let mut numbers: Vec<QueryValue> = values
        .filter(|value| matches!(value, QueryValue::Int(_) | QueryValue::Float(_) | QueryValue::Duration(_)))
        .collect();
    let float = |value: &QueryValue| match value {
        QueryValue::Int(value) | QueryValue::Duration(value) => *value as f64,
        QueryValue::Float(value) => *value,
        _ => unreachable!("only numbers are left"),
    };
    let sum: f64 = numbers.iter().map(float).sum();
    let duration = numbers.iter().any(|value| matches!(value, QueryValue::Duration(_)));
    let fraction = numbers.iter().any(|value| matches!(value, QueryValue::Float(_)));
    // Of an integer and an equal float, the integer is the minimum and the maximum.
    numbers.sort_by_key(|value| matches!(value, QueryValue::Float(_)));
    let by_size = |a: &&QueryValue, b: &&QueryValue| (float(a) + 0.0).total_cmp(&(float(b) + 0.0));
    let typed = |value: QueryValue| match value {
        QueryValue::Int(value) if duration => QueryValue::Duration(value),
        other => other,
    };
    let value = match function {
        Aggregate::Count => typed(QueryValue::Int(numbers.len() as i64)),
        Aggregate::Sum if fraction => QueryValue::Float(sum),
        Aggregate::Sum => typed(QueryValue::Int(sum as i64)),
        // The first of equal ones: `min_by` returns it, `max_by` does not.
        Aggregate::Min => typed(numbers.iter().min_by(by_size)?.clone()),
        Aggregate::Max => typed(numbers.iter().rev().max_by(by_size)?.clone()),
        Aggregate::Avg => QueryValue::Float(sum / numbers.len() as f64),
    };
    if numbers.is_empty() {
        return None;
    }
    let returned = match value {
        QueryValue::Float(value) if duration => QueryValue::Duration(value.round() as i64),
        _ => value.clone(),
    };
    Some((value, returned))
}
