//! The opposite of a condition, and whether `not` applies it to one span or to the full trace.

use std::sync::Arc;

use vivace_model::schema::AttributeScope;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, IntrinsicType, Literal, Target};

use super::known::Names;

/// Whether each span answers the condition for itself, as with its service or its duration. A path, a customer or a
/// message is on few spans of a request, so its opposite would find the same request by its other spans.
pub(super) fn is_about_each_span(condition: &FieldExpr, names: &Names<'_>) -> bool {
    match condition {
        FieldExpr::Literal(_) => true,
        FieldExpr::Not(operand) | FieldExpr::Negate(operand) => is_about_each_span(operand, names),
        FieldExpr::Binary { op: BinaryOp::Equal, right, .. } if is_nil(right) => true,
        FieldExpr::Binary { left, right, .. } => {
            is_about_each_span(left, names) && is_about_each_span(right, names)
        }
        FieldExpr::Attribute(attribute) => match &attribute.target {
            Target::Intrinsic(intrinsic) => {
                matches!(
                    intrinsic.value_type(),
                    IntrinsicType::Status
                        | IntrinsicType::Kind
                        | IntrinsicType::Duration
                        | IntrinsicType::Int
                )
            }
            Target::Scoped(scope, _) => *scope != AttributeScope::Span,
            Target::Unscoped(key) => names.attributes().contains(&Attribute::resource(key)),
            Target::Event(_) | Target::Link(_) => false,
        },
    }
}

/// Matches the spans that the condition does not match. `!(…)` would lose those that lack an attribute.
pub(super) fn complement(condition: &FieldExpr) -> FieldExpr {
    let FieldExpr::Binary { op, left, right } = condition else { return not(condition.clone()) };

    match (*op, &**left) {
        (BinaryOp::And, _) => FieldExpr::any(condition.operands(*op).into_iter().map(complement)),
        (BinaryOp::Or, _) => FieldExpr::all(condition.operands(*op).into_iter().map(complement)),
        (_, FieldExpr::Attribute(attribute)) => complement_of_comparison(attribute, *op, right),
        _ => not(condition.clone()),
    }
}

fn complement_of_comparison(attribute: &Attribute, op: BinaryOp, value: &FieldExpr) -> FieldExpr {
    // With its scope, one event that differs would be enough. Without it, all must differ.
    let attribute = match &attribute.target {
        Target::Event(key) | Target::Link(key) => Attribute::new(Target::Unscoped(Arc::clone(key))),
        _ => attribute.clone(),
    };

    // Unlike `!=`, this also holds for a value of another type.
    let differs = not(attribute.op(op, value.clone()));
    if is_nil(value) {
        return differs;
    }

    match attribute.target {
        // TraceQL refuses `= nil` for intrinsics.
        Target::Intrinsic(intrinsic) if intrinsic.is_optional() => {
            FieldExpr::any([not(attribute.is_present()), differs])
        }
        _ if matches!(attribute.target, Target::Intrinsic(_)) || attribute == Attribute::service() => {
            opposite(op).map_or(differs, |op| attribute.op(op, value.clone()))
        }
        _ => FieldExpr::any([attribute.is_absent(), differs]),
    }
}

pub(super) const fn opposite(op: BinaryOp) -> Option<BinaryOp> {
    Some(match op {
        BinaryOp::Equal => BinaryOp::NotEqual,
        BinaryOp::NotEqual => BinaryOp::Equal,
        BinaryOp::Less => BinaryOp::GreaterOrEqual,
        BinaryOp::LessOrEqual => BinaryOp::Greater,
        BinaryOp::Greater => BinaryOp::LessOrEqual,
        BinaryOp::GreaterOrEqual => BinaryOp::Less,
        BinaryOp::Matches => BinaryOp::NotMatches,
        BinaryOp::NotMatches => BinaryOp::Matches,
        _ => return None,
    })
}

/// `!(condition)`, which no span meets that lacks the attribute.
pub(super) fn not(condition: FieldExpr) -> FieldExpr {
    FieldExpr::Not(Box::new(condition))
}

const fn is_nil(value: &FieldExpr) -> bool {
    matches!(value, FieldExpr::Literal(Literal::Nil))
}
