//! Takes queries apart into their conditions, and makes new ones.
//! The parts of a query are mutable references, so that callers can correct them in place.

use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Literal, MetricsExpr, MetricsFunction, Pipeline, Query,
    SpansetExpr, SpansetOp, Stage, Visit,
};
use vivace_traceql_syntax::parse;

/// The condition of `{ }`, which all spans meet.
pub(super) const ALWAYS: FieldExpr = FieldExpr::Literal(Literal::Bool(true));

/// A property of a span compared with a constant.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) attribute: Attribute,
    pub(super) op: BinaryOp,
    pub(super) value: Literal,
}

impl Condition {
    /// None for all other expressions, and for properties of the parent.
    pub(super) fn of(expr: &FieldExpr) -> Option<Self> {
        let FieldExpr::Binary { op, left, right } = expr else { return None };
        let FieldExpr::Attribute(attribute) = &**left else { return None };
        let FieldExpr::Literal(value) = &**right else { return None };
        if !op.is_comparison() || !attribute.is_own() {
            return None;
        }
        Some(Self { attribute: attribute.clone(), op: *op, value: value.clone() })
    }
}

/// The parts with the operator between them; none without parts.
pub(super) fn joined(op: BinaryOp, parts: impl IntoIterator<Item = FieldExpr>) -> Option<FieldExpr> {
    // One chain needs no brackets.
    let parts: Vec<_> = parts.into_iter().collect();
    parts.iter().flat_map(|part| part.operands(op)).cloned().reduce(|left, right| left.op(op, right))
}

/// Reads what may stand between braces.
pub(super) fn parse_filter(text: &str) -> Option<FieldExpr> {
    let Body::Spans(pipeline) = parse(&format!("{{ {text} }}")).ok()?.body else { return None };
    pipeline.as_filter().cloned()
}

/// The filters that spans must match for the query to find any.
pub(super) fn filters(query: &mut Query) -> Vec<&mut FieldExpr> {
    query.pipelines_mut().into_iter().flat_map(filters_of_pipeline).collect()
}

fn filters_of_pipeline(pipeline: &mut Pipeline) -> Vec<&mut FieldExpr> {
    let mut filters = Vec::new();
    for stage in &mut pipeline.stages {
        if let Stage::Spansets(spansets) = stage {
            filters.extend(filters_of_spansets(spansets));
        }
    }
    filters
}

fn filters_of_spansets(spansets: &mut SpansetExpr) -> Vec<&mut FieldExpr> {
    match spansets {
        SpansetExpr::Filter(filter) => vec![filter],
        // No span needs to match the left side of a negated relation.
        SpansetExpr::Binary { op: SpansetOp::Structural { negated: true, .. }, right, .. } => {
            filters_of_spansets(right)
        }
        SpansetExpr::Binary { left, right, .. } => {
            concat(filters_of_spansets(left), filters_of_spansets(right))
        }
        SpansetExpr::Pipeline(pipeline) => filters_of_pipeline(pipeline),
    }
}

/// What `&&`, `||` and `!` combine in these filters, and in the selection of `compare()`.
pub(super) fn comparisons(query: &mut Query) -> Vec<&mut FieldExpr> {
    let filters = match query {
        Query {
            body:
                Body::Metrics(MetricsExpr::Pipeline {
                    spans,
                    function: MetricsFunction::Compare { selection, .. },
                    ..
                }),
            ..
        } => concat(filters_of_pipeline(spans), vec![selection]),
        _ => filters(query),
    };
    filters.into_iter().flat_map(comparisons_of).collect()
}

/// The operands of all `&&` and `||` of an expression.
pub fn comparisons_of(expr: &mut FieldExpr) -> Vec<&mut FieldExpr> {
    match expr {
        FieldExpr::Binary { op: BinaryOp::And | BinaryOp::Or, left, right } => {
            concat(comparisons_of(left), comparisons_of(right))
        }
        FieldExpr::Not(operand) => comparisons_of(operand),
        _ => vec![expr],
    }
}

fn concat<T>(mut first: Vec<T>, second: Vec<T>) -> Vec<T> {
    first.extend(second);
    first
}
