//! Takes queries apart into their conditions, and makes new ones.

use vivace_traceql::ast::{
    Attribute, BinaryOp, Body, FieldExpr, Literal, MetricsExpr, Pipeline, Query, SpansetExpr, SpansetOp,
    Stage,
};
use vivace_traceql::parse;

/// A property of a span compared with a constant.
#[derive(Clone, Debug)]
pub(super) struct Condition {
    pub(super) attribute: Attribute,
    pub(super) op: BinaryOp,
    pub(super) value: Literal,
}

impl Condition {
    pub(super) fn of(expr: &FieldExpr) -> Option<Self> {
        let FieldExpr::Binary { op, left, right } = expr else { return None };
        match (&**left, &**right) {
            (FieldExpr::Attribute(attribute), FieldExpr::Literal(value))
                if op.is_comparison() && !attribute.parent =>
            {
                Some(Self { attribute: attribute.clone(), op: *op, value: value.clone() })
            }
            _ => None,
        }
    }
}

pub(super) fn compared(attribute: &Attribute, op: BinaryOp, value: Literal) -> FieldExpr {
    let (left, right) = (FieldExpr::Attribute(attribute.clone()), FieldExpr::Literal(value));
    FieldExpr::Binary { op, left: Box::new(left), right: Box::new(right) }
}

/// All of them with the operator between; none if there are none.
pub(super) fn joined(op: BinaryOp, parts: impl IntoIterator<Item = FieldExpr>) -> Option<FieldExpr> {
    let join = |left, right| FieldExpr::Binary { op, left: Box::new(left), right: Box::new(right) };
    // One chain needs no brackets.
    let parts: Vec<_> = parts.into_iter().collect();
    parts.iter().flat_map(|part| operands(op, part)).cloned().reduce(join)
}

/// The reverse of [`joined`].
pub(super) fn operands(op: BinaryOp, expr: &FieldExpr) -> Vec<&FieldExpr> {
    match expr {
        FieldExpr::Binary { op: own, left, right } if *own == op => {
            [operands(op, left), operands(op, right)].concat()
        }
        _ => vec![expr],
    }
}

/// Reads what may stand between braces.
pub(super) fn parse_filter(text: &str) -> Option<FieldExpr> {
    let Body::Spans(pipeline) = parse(&format!("{{ {text} }}")).ok()?.body else { return None };
    match &pipeline.stages[..] {
        [Stage::Spansets(SpansetExpr::Filter(filter))] => Some(filter.clone()),
        _ => None,
    }
}

/// The functions of a query over spans: its [`MetricsExpr::Pipeline`]s.
pub(super) fn functions(query: &mut Query) -> Vec<&mut MetricsExpr> {
    fn of(series: &mut MetricsExpr) -> Vec<&mut MetricsExpr> {
        match series {
            MetricsExpr::Pipeline { .. } => vec![series],
            MetricsExpr::Stage { input, .. } => of(input),
            MetricsExpr::Number(_) => Vec::new(),
            MetricsExpr::Binary { left, right, .. } => of(left).into_iter().chain(of(right)).collect(),
        }
    }
    match &mut query.body {
        Body::Spans(_) => Vec::new(),
        Body::Metrics(series) => of(series),
    }
}

/// The pipelines that select the spans of a query.
pub(super) fn pipelines(query: &mut Query) -> Vec<&mut Pipeline> {
    fn spans(function: &mut MetricsExpr) -> Option<&mut Pipeline> {
        if let MetricsExpr::Pipeline { spans, .. } = function { Some(spans) } else { None }
    }
    match query {
        Query { body: Body::Spans(pipeline), .. } => vec![pipeline],
        _ => functions(query).into_iter().filter_map(spans).collect(),
    }
}

/// The filters that spans must match for the query to find any.
pub(super) fn filters(query: &mut Query) -> Vec<&mut FieldExpr> {
    fn of_pipeline(pipeline: &mut Pipeline) -> Vec<&mut FieldExpr> {
        let mut all = Vec::new();
        for stage in &mut pipeline.stages {
            if let Stage::Spansets(spansets) = stage {
                all.extend(of(spansets));
            }
        }
        all
    }
    fn of(spansets: &mut SpansetExpr) -> Vec<&mut FieldExpr> {
        match spansets {
            SpansetExpr::Filter(filter) => vec![filter],
            SpansetExpr::Binary { op: SpansetOp::Structural { negated: true, .. }, right, .. } => of(right),
            SpansetExpr::Binary { left, right, .. } => of(left).into_iter().chain(of(right)).collect(),
            SpansetExpr::Pipeline(pipeline) => of_pipeline(pipeline),
        }
    }
    pipelines(query).into_iter().flat_map(of_pipeline).collect()
}

/// What `&&`, `||` and `!` combine in these filters.
pub(super) fn comparisons(query: &mut Query) -> Vec<&mut FieldExpr> {
    fn of(expr: &mut FieldExpr) -> Vec<&mut FieldExpr> {
        match expr {
            FieldExpr::Binary { op: BinaryOp::And | BinaryOp::Or, left, right } => {
                of(left).into_iter().chain(of(right)).collect()
            }
            FieldExpr::Not(operand) => of(operand),
            _ => vec![expr],
        }
    }
    filters(query).into_iter().flat_map(of).collect()
}
