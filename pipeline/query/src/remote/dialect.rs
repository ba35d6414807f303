//! Writes the filters of a query so that Tempo finds what Vivace would find.
//! Owns: the constructs that Tempo is known to evaluate otherwise. Those that cannot be avoided make an answer partial.
//! Guarantee: a rewritten comparison holds for the same numbers.

use vivace_traceql::ast::{
    Attribute, BinaryOp, Field, FieldExpr, IntrinsicType, Literal, Pipeline, Relation, SpansetExpr,
    SpansetOp, Stage, Target,
};

use super::call::Call;

/// Whole numbers below this are exact as floats.
const WHOLE_MAX: u64 = 1 << 53;

/// Rewrites filters, and remembers what they have.
#[derive(Default)]
pub(super) struct Dialect {
    /// The attributes that they name.
    pub(super) named: Vec<Target>,
    /// A construct for which Tempo finds other spans.
    misread: Option<&'static str>,
}

impl Dialect {
    /// Marks the answer as partial if Tempo misreads the query.
    pub(super) fn warn(&self, call: &Call) {
        if let Some(construct) = self.misread.filter(|_| call.version.is_tempo()) {
            call.partial(format!("Tempo may find other spans than Vivace for {construct}"));
        }
    }

    pub(super) fn pipeline(&mut self, pipeline: &mut Pipeline) {
        let mut has_select = false;
        for stage in &mut pipeline.stages {
            has_select |= matches!(stage, Stage::Select(_));
            if let Stage::Spansets(spansets) = stage {
                self.note(has_select, "a filter after select()");
                self.spansets(spansets);
            }
        }
    }

    fn spansets(&mut self, spansets: &mut SpansetExpr) {
        match spansets {
            SpansetExpr::Filter(filter) => self.filter(filter),
            SpansetExpr::Pipeline(pipeline) => self.pipeline(pipeline),
            SpansetExpr::Binary { op, left, right } => {
                if let SpansetOp::Structural {
                    relation: Relation::Ancestor | Relation::Descendant,
                    union,
                    ..
                } = op
                {
                    self.note(*union, "&>> and &<<");
                }
                self.spansets(left);
                self.spansets(right);
            }
        }
    }

    pub(super) fn filter(&mut self, filter: &mut FieldExpr) {
        match filter {
            FieldExpr::Literal(_) => {}
            FieldExpr::Attribute(attribute) => self.named.push(attribute.target.clone()),
            FieldExpr::Negate(operand) => self.filter(operand),
            FieldExpr::Not(operand) => {
                self.note(matches!(**operand, FieldExpr::Binary { .. }), "a condition after !");
                self.filter(operand);
            }
            FieldExpr::Binary { op, left, right } => {
                self.filter(left);
                self.filter(right);
                match (&**left, &**right, op.flipped()) {
                    (FieldExpr::Attribute(of), FieldExpr::Literal(value), Some(_)) => {
                        *filter = self.comparison(of, *op, value)
                    }
                    // Tempo misses spans if the constant comes first.
                    (FieldExpr::Literal(value), FieldExpr::Attribute(of), Some(op)) => {
                        *filter = self.comparison(of, op, value)
                    }
                    _ => {}
                }
            }
        }
    }

    fn comparison(&mut self, of: &Attribute, op: BinaryOp, value: &Literal) -> FieldExpr {
        match (&of.target, value) {
            (Target::Unscoped(_), Literal::Nil) => self.note(op == BinaryOp::Equal, "= nil without a scope"),
            (Target::Intrinsic(field), Literal::Text(id)) if field.value_type() == IntrinsicType::SpanId => {
                self.note(id.starts_with('0') || id.len() < 16, "a span id with leading zeros");
            }
            _ => {}
        }
        let others =
            if matches!(of.target, Target::Intrinsic(_)) { Vec::new() } else { in_other_type(op, value) };
        others
            .into_iter()
            .fold(of.op(op, value.clone()), |any, (op, value)| any.op(BinaryOp::Or, of.op(op, value)))
    }

    fn note(&mut self, is_used: bool, construct: &'static str) {
        self.misread = self.misread.or(is_used.then_some(construct));
    }
}

/// In Tempo an integer matches only integers, and a float only floats. These comparisons find the numbers of the other
/// type. Each implies the given one, so it does no harm where Tempo does compare across types.
fn in_other_type(op: BinaryOp, value: &Literal) -> Vec<(BinaryOp, Literal)> {
    match *value {
        Literal::Int(number) | Literal::Duration(number) if number.unsigned_abs() < WHOLE_MAX => {
            vec![(op, Literal::Float(number as f64))]
        }
        Literal::Float(number) if number.abs() < WHOLE_MAX as f64 => {
            let below = (BinaryOp::LessOrEqual, Literal::Int(number.floor() as i64));
            let above = (BinaryOp::GreaterOrEqual, Literal::Int(number.ceil() as i64));
            match op {
                _ if number.fract() == 0.0 => vec![(op, below.1)],
                BinaryOp::Less | BinaryOp::LessOrEqual => vec![below],
                BinaryOp::Greater | BinaryOp::GreaterOrEqual => vec![above],
                BinaryOp::NotEqual => vec![below, above],
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    }
}
