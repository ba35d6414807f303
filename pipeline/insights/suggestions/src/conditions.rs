//! Takes queries apart into their conditions, and makes new ones.
//! The parts of a query are mutable references, so that callers can correct them in place.

use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Literal, MetricsExpr, MetricsFunction, Pipeline, Query,
    ScalarExpr, SpansetExpr, SpansetOp, Stage,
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

/// The functions of a query over spans: its [`MetricsExpr::Pipeline`]s.
pub(super) fn functions(query: &mut Query) -> Vec<&mut MetricsExpr> {
    match &mut query.body {
        Body::Spans(_) => Vec::new(),
        Body::Metrics(series) => functions_of(series),
    }
}

fn functions_of(series: &mut MetricsExpr) -> Vec<&mut MetricsExpr> {
    match series {
        MetricsExpr::Pipeline { .. } => vec![series],
        MetricsExpr::Stage { input, .. } => functions_of(input),
        MetricsExpr::Number(_) => Vec::new(),
        MetricsExpr::Binary { left, right, .. } => concat(functions_of(left), functions_of(right)),
    }
}

/// The pipelines that select the spans of a query.
pub(super) fn pipelines(query: &mut Query) -> Vec<&mut Pipeline> {
    let series = match &mut query.body {
        Body::Spans(pipeline) => return vec![pipeline],
        Body::Metrics(series) => series,
    };

    let mut pipelines = Vec::new();
    for function in functions_of(series) {
        if let MetricsExpr::Pipeline { spans, .. } = function {
            pipelines.push(spans);
        }
    }
    pipelines
}

/// The filters that spans must match for the query to find any.
pub(super) fn filters(query: &mut Query) -> Vec<&mut FieldExpr> {
    pipelines(query).into_iter().flat_map(filters_of_pipeline).collect()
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

/// The attribute whose values a function measures.
pub(super) const fn measured(function: &mut MetricsFunction) -> Option<&mut Attribute> {
    match function {
        MetricsFunction::MinOverTime(attribute)
        | MetricsFunction::MaxOverTime(attribute)
        | MetricsFunction::AvgOverTime(attribute)
        | MetricsFunction::SumOverTime(attribute)
        | MetricsFunction::HistogramOverTime(attribute)
        | MetricsFunction::QuantileOverTime(attribute, _) => Some(attribute),
        _ => None,
    }
}

/// The attributes that an expression reads.
pub fn attributes_of(expr: &mut FieldExpr) -> Vec<&mut Attribute> {
    match expr {
        FieldExpr::Literal(_) => Vec::new(),
        FieldExpr::Attribute(attribute) => vec![attribute],
        FieldExpr::Not(operand) | FieldExpr::Negate(operand) => attributes_of(operand),
        FieldExpr::Binary { left, right, .. } => concat(attributes_of(left), attributes_of(right)),
    }
}

/// The attributes that a query filters by, groups by, selects or measures.
pub(super) fn attributes(query: &mut Query) -> Vec<&mut Attribute> {
    match &mut query.body {
        Body::Spans(pipeline) => attributes_of_pipeline(pipeline),
        Body::Metrics(series) => functions_of(series).into_iter().flat_map(attributes_of_function).collect(),
    }
}

fn attributes_of_function(series: &mut MetricsExpr) -> Vec<&mut Attribute> {
    let MetricsExpr::Pipeline { spans, function, by } = series else { return Vec::new() };

    let mut attributes = attributes_of_pipeline(spans);
    match function {
        MetricsFunction::Compare { selection, .. } => attributes.extend(attributes_of(selection)),
        other => attributes.extend(measured(other)),
    }
    attributes.extend(by);
    attributes
}

fn attributes_of_pipeline(pipeline: &mut Pipeline) -> Vec<&mut Attribute> {
    pipeline.stages.iter_mut().flat_map(attributes_of_stage).collect()
}

fn attributes_of_stage(stage: &mut Stage) -> Vec<&mut Attribute> {
    match stage {
        Stage::Spansets(spansets) => attributes_of_spansets(spansets),
        Stage::By(expr) | Stage::ScalarFilter { left: ScalarExpr::Aggregate(_, Some(expr)), .. } => {
            attributes_of(expr)
        }
        Stage::Select(selected) => selected.iter_mut().collect(),
        _ => Vec::new(),
    }
}

fn attributes_of_spansets(spansets: &mut SpansetExpr) -> Vec<&mut Attribute> {
    match spansets {
        SpansetExpr::Filter(filter) => attributes_of(filter),
        SpansetExpr::Binary { left, right, .. } => {
            concat(attributes_of_spansets(left), attributes_of_spansets(right))
        }
        SpansetExpr::Pipeline(pipeline) => attributes_of_pipeline(pipeline),
    }
}

fn concat<T>(mut first: Vec<T>, second: Vec<T>) -> Vec<T> {
    first.extend(second);
    first
}
