//! Lists the attributes that a query refers to.

use vivace_traceql_syntax::ast::{
    Attribute, FieldExpr, MetricsFunction, Pipeline, Relation, SpansetExpr, SpansetOp, Stage, TreeNode, Visit,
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
        for node in pipeline.nodes() {
            match node {
                TreeNode::Field(FieldExpr::Attribute(attribute)) => {
                    references.in_conditions.push(attribute.clone())
                }
                TreeNode::Stage(Stage::Select(attributes)) => {
                    references.selected.extend_from_slice(attributes)
                }
                TreeNode::Stage(Stage::ScalarFilter { .. }) => references.beyond_ancestors = true,
                TreeNode::Spansets(SpansetExpr::Binary { op, .. }) => {
                    references.structural |= matches!(op, SpansetOp::Structural { .. });
                    references.beyond_ancestors |= !needs_only_ancestors(*op);
                }
                _ => {}
            }
        }
        references
    }

    /// Adds the attributes of a condition.
    pub(super) fn field(&mut self, expr: &FieldExpr) {
        self.in_conditions.extend(expr.attributes().cloned());
    }
}

const fn needs_only_ancestors(op: SpansetOp) -> bool {
    matches!(
        op,
        SpansetOp::Or
            | SpansetOp::Structural { relation: Relation::Child | Relation::Descendant, union: false, .. }
    )
}

/// A metrics pipeline.
pub(super) type Metrics<'a> = (&'a Pipeline, &'a MetricsFunction, &'a [Attribute]);
