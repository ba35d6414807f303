//! Writes the filters of a query so that Tempo finds what Vivace would find.
//! Owns: the constructs that Tempo is known to evaluate differently. Those that cannot be avoided make an answer
//! partial.
//! Guarantee: a rewritten comparison holds for the same numbers.

use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, IntrinsicType, Literal, Pipeline, Relation, SpansetExpr,
    SpansetOp, Stage, Target, TreeNode, Visit,
};

use super::call::Call;
use super::messages::SPAN_ID_BYTES;

/// Integers below this are exact as floats.
const EXACT_INTEGER_MAX: u64 = 1 << f64::MANTISSA_DIGITS;

/// Rewrites filters, and remembers what they contain.
#[derive(Default)]
pub(super) struct Dialect {
    /// The attributes that the filters name.
    pub(super) attributes: Vec<Target>,
    /// The first construct for which Tempo finds other spans.
    misread: Option<&'static str>,
}

impl Dialect {
    /// Marks the answer as partial if Tempo misreads the query.
    pub(super) fn warn_if_misread(&self, call: &Call) {
        if let Some(construct) = self.misread
            && call.version.is_tempo()
        {
            call.mark_partial(format!("Tempo may find other spans than Vivace for {construct}"));
        }
    }

    pub(super) fn rewrite_pipeline(&mut self, pipeline: &mut Pipeline) {
        if let Some(construct) = pipeline.nodes().find_map(misread_structure) {
            self.record_misread(construct);
        }
        for filter in pipeline.filters_mut() {
            self.rewrite_filter(filter);
        }
    }

    pub(super) fn rewrite_filter(&mut self, filter: &mut FieldExpr) {
        match filter {
            FieldExpr::Literal(_) => {}
            FieldExpr::Attribute(attribute) => self.attributes.push(attribute.target.clone()),
            FieldExpr::Negate(operand) => self.rewrite_filter(operand),
            FieldExpr::Not(operand) => {
                if matches!(**operand, FieldExpr::Binary { .. }) {
                    self.record_misread("a condition after !");
                }
                self.rewrite_filter(operand);
            }
            FieldExpr::Binary { op, left, right } => {
                self.rewrite_filter(left);
                self.rewrite_filter(right);

                // Only comparisons can be flipped. Patterns and other operators stay as they are.
                let Some(flipped) = op.flipped() else { return };
                match (&**left, &**right) {
                    (FieldExpr::Attribute(attribute), FieldExpr::Literal(value)) => {
                        *filter = self.comparison(attribute, *op, value);
                    }
                    // Tempo misses spans if the constant comes first.
                    (FieldExpr::Literal(value), FieldExpr::Attribute(attribute)) => {
                        *filter = self.comparison(attribute, flipped, value);
                    }
                    _ => {}
                }
            }
        }
    }

    /// The filter that means `attribute op value` to Tempo.
    fn comparison(&mut self, attribute: &Attribute, op: BinaryOp, value: &Literal) -> FieldExpr {
        if let Some(construct) = misread_comparison(attribute, op, value) {
            self.record_misread(construct);
        }

        let mut filter = attribute.op(op, value.clone());
        if matches!(attribute.target, Target::Intrinsic(_)) {
            return filter;
        }

        for (other_op, other_value) in in_other_number_type(op, value) {
            filter = filter.op(BinaryOp::Or, attribute.op(other_op, other_value));
        }
        filter
    }

    fn record_misread(&mut self, construct: &'static str) {
        self.misread.get_or_insert(construct);
    }
}

/// What a warning calls a pipeline or an operator, if Tempo finds other spans for it.
fn misread_structure(node: TreeNode<'_>) -> Option<&'static str> {
    match node {
        TreeNode::Pipeline(pipeline) => {
            let mut after_select =
                pipeline.stages.iter().skip_while(|stage| !matches!(stage, Stage::Select(_)));
            after_select.any(|stage| matches!(stage, Stage::Spansets(_))).then_some("a filter after select()")
        }
        TreeNode::Spansets(SpansetExpr::Binary {
            op: SpansetOp::Structural { relation: Relation::Ancestor | Relation::Descendant, union: true, .. },
            ..
        }) => Some("&>> and &<<"),
        _ => None,
    }
}

/// What a warning calls the comparison, if Tempo finds other spans for it.
fn misread_comparison(attribute: &Attribute, op: BinaryOp, value: &Literal) -> Option<&'static str> {
    match (&attribute.target, value) {
        (Target::Unscoped(_), Literal::Nil) if op == BinaryOp::Equal => Some("= nil without a scope"),
        (Target::Intrinsic(field), Literal::Text(id)) if field.value_type() == IntrinsicType::SpanId => {
            let has_leading_zeros = id.starts_with('0') || id.len() < 2 * SPAN_ID_BYTES;
            has_leading_zeros.then_some("a span id with leading zeros")
        }
        _ => None,
    }
}

/// In Tempo an integer matches only integers, and a float only floats. These comparisons find the numbers of the other
/// type. Each implies the given one, so it does no harm where Tempo does compare across types.
fn in_other_number_type(op: BinaryOp, value: &Literal) -> Vec<(BinaryOp, Literal)> {
    match *value {
        Literal::Int(number) | Literal::Duration(number) if number.unsigned_abs() < EXACT_INTEGER_MAX => {
            vec![(op, Literal::Float(number as f64))]
        }
        Literal::Float(number) if number.abs() < EXACT_INTEGER_MAX as f64 => with_integers(op, number),
        _ => Vec::new(),
    }
}

/// The comparisons that find the integers which match `op number`.
fn with_integers(op: BinaryOp, number: f64) -> Vec<(BinaryOp, Literal)> {
    if number.fract() == 0.0 {
        return vec![(op, Literal::Int(number as i64))];
    }

    let below = (BinaryOp::LessOrEqual, Literal::Int(number.floor() as i64));
    let above = (BinaryOp::GreaterOrEqual, Literal::Int(number.ceil() as i64));
    match op {
        BinaryOp::Less | BinaryOp::LessOrEqual => vec![below],
        BinaryOp::Greater | BinaryOp::GreaterOrEqual => vec![above],
        BinaryOp::NotEqual => vec![below, above],
        _ => Vec::new(),
    }
}
