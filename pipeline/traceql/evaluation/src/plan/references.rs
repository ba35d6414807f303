//! Lists the attributes that a query refers to.

use vivace_traceql_syntax::ast::{
    Aggregate, Attribute, FieldExpr, MetricsExpr, MetricsFunction, Pipeline, Relation, ScalarExpr,
    SpansetExpr, SpansetOp, Stage,
};

/// The attributes of a pipeline, in the order in which they are written.
#[derive(Debug, Default)]
pub(super) struct References {
    /// Attributes in filters, aggregates and groups.
    pub(super) in_conditions: Vec<Attribute>,
    /// Attributes in `select()`.
    pub(super) selected: Vec<Attribute>,
    /// Whether there is a structural operator.
    pub(super) structural: bool,
    /// Whether an operator or an aggregate selects a span by others than its ancestors.
    pub(super) beyond_ancestors: bool,
}

impl References {
    pub(super) fn of(pipeline: &Pipeline) -> Self {
        let mut references = Self::default();
        references.pipeline(pipeline);
        references
    }

    fn pipeline(&mut self, pipeline: &Pipeline) {
        for stage in &pipeline.stages {
            match stage {
                Stage::Spansets(spansets) => self.spansets(spansets),
                Stage::ScalarFilter { left, right, .. } => {
                    self.beyond_ancestors = true;
                    self.scalar(left);
                    self.scalar(right);
                }
                Stage::By(expr) => self.field(expr),
                Stage::Coalesce => {}
                Stage::Select(attributes) => self.selected.extend(attributes.iter().cloned()),
            }
        }
    }

    fn spansets(&mut self, spansets: &SpansetExpr) {
        match spansets {
            SpansetExpr::Filter(expr) => self.field(expr),
            SpansetExpr::Binary { op, left, right } => {
                self.structural |= matches!(op, SpansetOp::Structural { .. });
                self.beyond_ancestors |= !matches!(
                    op,
                    SpansetOp::Or
                        | SpansetOp::Structural {
                            relation: Relation::Child | Relation::Descendant,
                            union: false,
                            ..
                        }
                );
                self.spansets(left);
                self.spansets(right);
            }
            SpansetExpr::Pipeline(pipeline) => self.pipeline(pipeline),
        }
    }

    fn scalar(&mut self, scalar: &ScalarExpr) {
        match scalar {
            ScalarExpr::Literal(_) | ScalarExpr::Aggregate(Aggregate::Count, _) => {}
            ScalarExpr::Aggregate(_, field) => field.iter().for_each(|field| self.field(field)),
            ScalarExpr::Binary { left, right, .. } => {
                self.scalar(left);
                self.scalar(right);
            }
            ScalarExpr::Pipeline(pipeline, scalar) => {
                self.pipeline(pipeline);
                self.scalar(scalar);
            }
        }
    }

    pub(super) fn field(&mut self, expr: &FieldExpr) {
        match expr {
            FieldExpr::Literal(_) => {}
            FieldExpr::Attribute(attribute) => self.in_conditions.push(attribute.clone()),
            FieldExpr::Not(operand) | FieldExpr::Negate(operand) => self.field(operand),
            FieldExpr::Binary { left, right, .. } => {
                self.field(left);
                self.field(right);
            }
        }
    }
}

/// A metrics pipeline.
pub(super) type Metrics<'a> = (&'a Pipeline, &'a MetricsFunction, &'a [Attribute]);

/// The metrics pipelines of an expression, from left to right.
pub(super) fn metrics<'a>(series: &'a MetricsExpr, found: &mut Vec<Metrics<'a>>) {
    match series {
        MetricsExpr::Pipeline { spans, function, by } => found.push((spans, function, by)),
        MetricsExpr::Stage { input, .. } => metrics(input, found),
        MetricsExpr::Number(_) => {}
        MetricsExpr::Binary { left, right, .. } => {
            metrics(left, found);
            metrics(right, found);
        }
    }
}
