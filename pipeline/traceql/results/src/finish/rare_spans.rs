//! Recognizes queries for failed or slow spans, and other conditions of which stored samples know something.

use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, FieldExpr, Intrinsic, Kind, Literal, Status, Target};

/// Spans are mostly faster than this, in nanoseconds.
const SLOW_NANOS_MIN: u64 = 100_000_000;

/// What a comparison tells of the spans that meet it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clue<'a> {
    /// They have the status of an error.
    Failed,
    /// Their role is a failure. Stored samples go by the status, so they know most of these, but not all.
    FailedByRole,
    /// They are requests: servers, consumers and roots.
    Request,
    /// They last at least so many nanoseconds.
    Lasts(u64),
    /// They are servers or consumers.
    Served,
    Root,
    Service(&'a str),
}

impl<'a> Clue<'a> {
    pub(super) fn of(condition: &'a FieldExpr) -> Option<Self> {
        let (attribute, op, literal) = match condition {
            FieldExpr::Attribute(flag) if flag.is_own() => (flag, BinaryOp::Equal, &Literal::Bool(true)),
            _ => condition.as_comparison()?,
        };
        let Target::Intrinsic(intrinsic) = attribute.target else {
            let Literal::Text(name) = literal else { return None };
            let is_service = op == BinaryOp::Equal && attribute.target == Attribute::service().target;
            return is_service.then_some(Self::Service(name));
        };

        match (intrinsic, op, literal) {
            (Intrinsic::Status, BinaryOp::Equal, Literal::Status(Status::Error)) => Some(Self::Failed),
            (Intrinsic::Origin, BinaryOp::Equal, Literal::Bool(true)) => Some(Self::FailedByRole),
            (Intrinsic::Outcome, BinaryOp::Equal, Literal::Text(outcome))
                if **outcome == *Outcome::Failed.name() =>
            {
                Some(Self::FailedByRole)
            }
            (Intrinsic::Request, BinaryOp::Equal, Literal::Bool(true)) => Some(Self::Request),
            (Intrinsic::Kind, BinaryOp::Equal, Literal::Kind(Kind::Server | Kind::Consumer)) => {
                Some(Self::Served)
            }
            (Intrinsic::NestedSetParent, BinaryOp::Less, Literal::Int(0)) => Some(Self::Root),
            (Intrinsic::Duration, BinaryOp::Greater | BinaryOp::GreaterOrEqual, Literal::Duration(nanos)) => {
                u64::try_from(*nanos).ok().map(Self::Lasts)
            }
            _ => None,
        }
    }
}

/// Whether only failed spans meet the condition, or only slow ones. Stored samples often have all of these.
pub(super) fn requires_rare(condition: &FieldExpr) -> bool {
    match condition {
        FieldExpr::Binary { op: BinaryOp::And, left, right } => requires_rare(left) || requires_rare(right),
        FieldExpr::Binary { op: BinaryOp::Or, left, right } => requires_rare(left) && requires_rare(right),
        _ => {
            matches!(
                Clue::of(condition),
                Some(Clue::Failed | Clue::FailedByRole | Clue::Lasts(SLOW_NANOS_MIN..))
            ) || requires_slow_trace(condition)
        }
    }
}

fn requires_slow_trace(condition: &FieldExpr) -> bool {
    let Some((attribute, BinaryOp::Greater | BinaryOp::GreaterOrEqual, Literal::Duration(nanos))) =
        condition.as_comparison()
    else {
        return false;
    };
    attribute.target == Target::Intrinsic(Intrinsic::TraceDuration) && *nanos >= SLOW_NANOS_MIN.cast_signed()
}
