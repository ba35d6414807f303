//! Recognizes queries for failed or slow spans. Stored samples often have all of these.

use crate::ast::{BinaryOp, FieldExpr, Intrinsic, Literal, Pipeline, Status, Target};

/// Spans are mostly faster than this, in nanoseconds.
const SLOW_NANOS_MIN: i64 = 100_000_000;

/// Whether these are only failed spans, or only slow ones.
pub(super) fn are_rare(spans: &Pipeline) -> bool {
    spans.as_filter().is_some_and(requires_rare)
}

fn requires_rare(condition: &FieldExpr) -> bool {
    let FieldExpr::Binary { op, left, right } = condition else { return false };

    match (op, &**left, &**right) {
        (BinaryOp::And, ..) => requires_rare(left) || requires_rare(right),
        (BinaryOp::Or, ..) => requires_rare(left) && requires_rare(right),
        (BinaryOp::Equal, _, FieldExpr::Literal(Literal::Status(Status::Error))) => true,
        (
            BinaryOp::Greater | BinaryOp::GreaterOrEqual,
            FieldExpr::Attribute(attribute),
            FieldExpr::Literal(Literal::Duration(nanos)),
        ) => {
            let is_duration =
                matches!(attribute.target, Target::Intrinsic(Intrinsic::Duration | Intrinsic::TraceDuration));
            is_duration && *nanos >= SLOW_NANOS_MIN
        }
        _ => false,
    }
}
