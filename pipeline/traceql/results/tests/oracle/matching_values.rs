//! Chooses the value that is returned, grouped by or aggregated if there are several: one that met the conditions.

use vivace_traceql_syntax::ast::{Attribute, BinaryOp, FieldExpr, Pipeline, ScalarExpr, SpansetExpr, Stage};

use crate::filter::{compare, compute, first, is_arithmetic};
use crate::lookup::{values, whole_values};
use crate::records::{Condition, constant};
use crate::trace::{QueryValue, Trace};

/// The filters of a pipeline.
pub(crate) type Filters<'q> = Vec<&'q FieldExpr>;

/// How far a value meets the conditions on its attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    No,
    /// Other values of the span have to meet the other conditions.
    Partly,
    Fully,
}

/// The value that is returned or grouped by: of a list, all of it.
pub(crate) fn shown(
    trace: &Trace,
    span: usize,
    attribute: &Attribute,
    filters: &Filters<'_>,
) -> Option<QueryValue> {
    best(whole_values(trace, span, attribute), attribute, filters).map(|value| value.shown())
}

/// The value that is computed with: of a list, one element.
pub(crate) fn matching(
    trace: &Trace,
    span: usize,
    attribute: &Attribute,
    filters: &Filters<'_>,
) -> Option<QueryValue> {
    best(values(trace, span, attribute), attribute, filters)
}

/// The value that meets the most filters; if none meets any, one that meets a part of one.
fn best(values: Vec<QueryValue>, attribute: &Attribute, filters: &Filters<'_>) -> Option<QueryValue> {
    let mut best: Option<((usize, Option<Fit>), QueryValue)> = None;
    for value in values {
        let fits: Vec<Fit> =
            filters.iter().filter_map(|filter| fit((filter, false), attribute, &value)).collect();
        let rank = (fits.iter().filter(|fit| **fit == Fit::Fully).count(), fits.into_iter().max());
        if best.as_ref().is_none_or(|(other, _)| rank > *other) {
            best = Some((rank, value));
        }
    }
    best.map(|(_, value)| value)
}

/// The value of an expression, computed of the matching value of each attribute.
pub(crate) fn measured(
    trace: &Trace,
    span: usize,
    expr: &FieldExpr,
    filters: &Filters<'_>,
) -> Option<QueryValue> {
    let value = |expr: &FieldExpr| measured(trace, span, expr, filters);
    match expr {
        FieldExpr::Attribute(attribute) => matching(trace, span, attribute, filters),
        FieldExpr::Negate(inner) => compute(BinaryOp::Multiply, &value(inner)?, &QueryValue::Int(-1)),
        FieldExpr::Binary { op, left, right } if is_arithmetic(*op) => {
            compute(*op, &value(left)?, &value(right)?)
        }
        _ => first(trace, span, expr),
    }
}

/// How far a value of the attribute meets a condition; none if the condition does not test single values of it.
fn fit((expr, negated): Condition<'_>, attribute: &Attribute, value: &QueryValue) -> Option<Fit> {
    if constant((expr, negated)).is_some() {
        return None;
    }
    let same = |other: &Attribute| other.of == attribute.of && other.target == attribute.target;
    let test = |op: BinaryOp, constant: &QueryValue| {
        // `!=` must hold for all values, so no single value meets it.
        let single = matches!(op, BinaryOp::NotEqual | BinaryOp::NotMatches) == negated;
        let is_met = value.tested(op, constant).iter().any(|value| compare(op, value, constant) != negated);
        single.then_some(if is_met { Fit::Fully } else { Fit::No })
    };
    match expr {
        FieldExpr::Not(inner) => fit((inner, !negated), attribute, value),
        FieldExpr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), left, right } => {
            let sides = [left, right].map(|side| fit((side, negated), attribute, value));
            match sides {
                [Some(left), Some(right)] if (*op == BinaryOp::And) != negated && left != right => {
                    Some(Fit::Partly)
                }
                [left, right] => left.max(right),
            }
        }
        FieldExpr::Attribute(other) if same(other) => {
            Some(if value.elements().contains(&QueryValue::Bool(!negated)) { Fit::Fully } else { Fit::No })
        }
        FieldExpr::Binary { op, left, right } => match (&**left, &**right) {
            (FieldExpr::Attribute(other), FieldExpr::Literal(literal)) if same(other) => {
                test(*op, &QueryValue::of_literal(literal)?)
            }
            (FieldExpr::Literal(literal), FieldExpr::Attribute(other)) if same(other) => {
                test(turned(*op), &QueryValue::of_literal(literal)?)
            }
            _ => None,
        },
        FieldExpr::Attribute(_) | FieldExpr::Literal(_) | FieldExpr::Negate(_) => None,
    }
}

const fn turned(op: BinaryOp) -> BinaryOp {
    match op {
        BinaryOp::Less => BinaryOp::Greater,
        BinaryOp::LessOrEqual => BinaryOp::GreaterOrEqual,
        BinaryOp::Greater => BinaryOp::Less,
        BinaryOp::GreaterOrEqual => BinaryOp::LessOrEqual,
        other => other,
    }
}

/// All filters of a pipeline.
pub(crate) fn filters(pipeline: &Pipeline) -> Filters<'_> {
    let mut filters = Vec::new();
    of_pipeline(pipeline, &mut filters);
    filters
}

fn of_pipeline<'q>(pipeline: &'q Pipeline, filters: &mut Filters<'q>) {
    for stage in &pipeline.stages {
        match stage {
            Stage::Spansets(expr) => of_spansets(expr, filters),
            Stage::ScalarFilter { left, right, .. } => {
                of_scalar(left, filters);
                of_scalar(right, filters);
            }
            Stage::By(_) | Stage::Coalesce | Stage::Select(_) => {}
        }
    }
}

fn of_spansets<'q>(expr: &'q SpansetExpr, filters: &mut Filters<'q>) {
    match expr {
        SpansetExpr::Filter(filter) => filters.push(filter),
        SpansetExpr::Binary { left, right, .. } => {
            of_spansets(left, filters);
            of_spansets(right, filters);
        }
        SpansetExpr::Pipeline(inner) => of_pipeline(inner, filters),
    }
}

fn of_scalar<'q>(scalar: &'q ScalarExpr, filters: &mut Filters<'q>) {
    match scalar {
        ScalarExpr::Literal(_) | ScalarExpr::Aggregate(..) => {}
        ScalarExpr::Binary { left, right, .. } => {
            of_scalar(left, filters);
            of_scalar(right, filters);
        }
        ScalarExpr::Pipeline(inner, scalar) => {
            of_pipeline(inner, filters);
            of_scalar(scalar, filters);
        }
    }
}
