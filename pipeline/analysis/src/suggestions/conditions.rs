//! Takes queries apart into their conditions, and makes new ones.

use vivace_traceql::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Literal, MetricsExpr, MetricsFunction, Pipeline, Query,
    ScalarExpr, SpansetExpr, SpansetOp, Stage,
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

/// The parts with the operator between them; none without parts.
pub(super) fn joined(op: BinaryOp, parts: impl IntoIterator<Item = FieldExpr>) -> Option<FieldExpr> {
    // One chain needs no brackets.
    let parts: Vec<_> = parts.into_iter().collect();
    parts.iter().flat_map(|part| operands(op, part)).cloned().reduce(|left, right| left.op(op, right))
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
    pipelines(query).into_iter().flat_map(filters_of).collect()
}

fn filters_of(pipeline: &mut Pipeline) -> Vec<&mut FieldExpr> {
    fn of(spansets: &mut SpansetExpr) -> Vec<&mut FieldExpr> {
        match spansets {
            SpansetExpr::Filter(filter) => vec![filter],
            SpansetExpr::Binary { op: SpansetOp::Structural { negated: true, .. }, right, .. } => of(right),
            SpansetExpr::Binary { left, right, .. } => of(left).into_iter().chain(of(right)).collect(),
            SpansetExpr::Pipeline(pipeline) => filters_of(pipeline),
        }
    }
    pipeline
        .stages
        .iter_mut()
        .flat_map(|it| if let Stage::Spansets(it) = it { of(it) } else { Vec::new() })
        .collect()
}

/// What `&&`, `||` and `!` combine in these filters, and in the selection of `compare()`.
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
    match query {
        Query {
            body:
                Body::Metrics(MetricsExpr::Pipeline {
                    spans,
                    function: MetricsFunction::Compare { selection, .. },
                    ..
                }),
            ..
        } => filters_of(spans).into_iter().chain([selection]).flat_map(of).collect(),
        _ => filters(query).into_iter().flat_map(of).collect(),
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
pub(crate) fn attributes_of(expr: &mut FieldExpr) -> Vec<&mut Attribute> {
    match expr {
        FieldExpr::Literal(_) => Vec::new(),
        FieldExpr::Attribute(attribute) => vec![attribute],
        FieldExpr::Not(operand) | FieldExpr::Negate(operand) => attributes_of(operand),
        FieldExpr::Binary { left, right, .. } => {
            attributes_of(left).into_iter().chain(attributes_of(right)).collect()
        }
    }
}

/// The attributes that a query filters by, groups by, selects or measures.
pub(super) fn attributes(query: &mut Query) -> Vec<&mut Attribute> {
    fn of_spansets(spansets: &mut SpansetExpr) -> Vec<&mut Attribute> {
        match spansets {
            SpansetExpr::Filter(filter) => attributes_of(filter),
            SpansetExpr::Binary { left, right, .. } => {
                of_spansets(left).into_iter().chain(of_spansets(right)).collect()
            }
            SpansetExpr::Pipeline(pipeline) => pipeline.stages.iter_mut().flat_map(of_stage).collect(),
        }
    }
    fn of_stage(stage: &mut Stage) -> Vec<&mut Attribute> {
        match stage {
            Stage::Spansets(spansets) => of_spansets(spansets),
            Stage::By(expr) | Stage::ScalarFilter { left: ScalarExpr::Aggregate(_, Some(expr)), .. } => {
                attributes_of(expr)
            }
            Stage::Select(selected) => selected.iter_mut().collect(),
            _ => Vec::new(),
        }
    }
    fn of_series(series: &mut MetricsExpr) -> Vec<&mut Attribute> {
        let MetricsExpr::Pipeline { spans, function, by } = series else { return Vec::new() };
        let arguments = match function {
            MetricsFunction::Compare { selection, .. } => attributes_of(selection),
            other => Vec::from_iter(measured(other)),
        };
        spans.stages.iter_mut().flat_map(of_stage).chain(arguments).chain(by).collect()
    }
    match query {
        Query { body: Body::Spans(spans), .. } => spans.stages.iter_mut().flat_map(of_stage).collect(),
        _ => functions(query).into_iter().flat_map(of_series).collect(),
    }
}
