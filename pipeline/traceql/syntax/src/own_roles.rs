//! Rewrites a query for callers that see one span at a time, such as recording rules, and for masked lookups.
//! `span:operation` and `span:outcome` then are what the span says by itself, without its request's unit of work.

use crate::ast::{
    Attribute, Body, FieldExpr, Intrinsic, MetricsExpr, Pipeline, Query, SpansetExpr, Stage, Target,
};

impl Query {
    /// The query, in which operation and outcome depend on no other span. Labels keep their names.
    #[must_use]
    pub fn with_own_roles(mut self) -> Self {
        match &mut self.body {
            Body::Spans(spans) => in_pipeline(spans),
            Body::Metrics(MetricsExpr::Pipeline { spans, by, .. }) => {
                in_pipeline(spans);
                by.iter_mut().for_each(in_attribute);
            }
            Body::Metrics(_) => {}
        }
        self
    }
}

impl Attribute {
    /// The same for one attribute, which is then written as what it has become.
    #[must_use]
    pub fn with_own_role(self) -> Self {
        match self.target {
            Target::Intrinsic(Intrinsic::Operation) => {
                Self::from(Intrinsic::OwnOperation).of_relative(self.of)
            }
            Target::Intrinsic(Intrinsic::Outcome) => Self::from(Intrinsic::OwnOutcome).of_relative(self.of),
            _ => self,
        }
    }
}

/// The other stages need full traces in any case.
fn in_pipeline(pipeline: &mut Pipeline) {
    for stage in &mut pipeline.stages {
        match stage {
            Stage::Spansets(spansets) => in_spansets(spansets),
            Stage::Select(attributes) => attributes.iter_mut().for_each(in_attribute),
            Stage::ScalarFilter { .. } | Stage::By(_) | Stage::Coalesce => {}
        }
    }
}

fn in_spansets(spansets: &mut SpansetExpr) {
    match spansets {
        SpansetExpr::Filter(condition) => in_condition(condition),
        SpansetExpr::Binary { left, right, .. } => {
            in_spansets(left);
            in_spansets(right);
        }
        SpansetExpr::Pipeline(pipeline) => in_pipeline(pipeline),
    }
}

pub(crate) fn in_condition(condition: &mut FieldExpr) {
    match condition {
        FieldExpr::Literal(_) => {}
        FieldExpr::Attribute(attribute) => *attribute = attribute.clone().with_own_role(),
        FieldExpr::Not(operand) | FieldExpr::Negate(operand) => in_condition(operand),
        FieldExpr::Binary { left, right, .. } => {
            in_condition(left);
            in_condition(right);
        }
    }
}

fn in_attribute(attribute: &mut Attribute) {
    attribute.target = attribute.clone().with_own_role().target;
}
