//! Interprets filters on spans with several events and links. Conditions on events that are joined by "and" must hold
//! for the same event; the same goes for links. If all of them test that something is missing, it must be missing in
//! every record.

use vivace_traceql_syntax::ast::{BinaryOp, FieldExpr, Intrinsic, Literal, Target};

use crate::filter::truth;
use crate::trace::Trace;

/// A condition, and whether it is negated.
pub(crate) type Condition<'q> = (&'q FieldExpr, bool);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Event,
    Link,
}

const KINDS: [Kind; 2] = [Kind::Event, Kind::Link];

/// Whether a span matches a filter.
pub(crate) fn finds(trace: &Trace, span: usize, filter: &FieldExpr) -> bool {
    all(trace, span, &[(filter, false)])
}

/// Whether all conditions hold, for the chosen record or for any that can be chosen.
fn all(trace: &Trace, span: usize, joined: &[Condition<'_>]) -> bool {
    let mut conditions = Vec::new();
    joined.iter().for_each(|condition| flatten(*condition, &mut conditions));
    if conditions.iter().any(|condition| constant(*condition) == Some(false)) {
        return false;
    }
    conditions.retain(|condition| constant(*condition).is_none());
    for kind in KINDS {
        let about = || conditions.iter().filter(|condition| refers_to(condition.0, kind));
        if !is_chosen(trace, span, kind) && about().count() > 1 && about().any(|one| needs(*one, kind)) {
            return choices(trace, span, kind).iter().any(|trace| all(trace, span, &conditions));
        }
    }
    conditions.iter().all(|condition| one(trace, span, *condition))
}

/// Whether a condition holds that is not a conjunction.
fn one(trace: &Trace, span: usize, condition: Condition<'_>) -> bool {
    if let FieldExpr::Binary { op: BinaryOp::And | BinaryOp::Or, left, right } = condition.0 {
        return [left, right].into_iter().any(|side| all(trace, span, &[(side, condition.1)]));
    }
    let free = |kind: &Kind| !is_chosen(trace, span, *kind) && needs(condition, *kind);
    match KINDS.iter().find(|kind| free(kind)) {
        Some(kind) => choices(trace, span, *kind).iter().any(|trace| one(trace, span, condition)),
        None => truth(trace, span, condition.0) == Some(!condition.1),
    }
}

/// The conditions of a conjunction, through negations.
fn flatten<'q>((expr, negated): Condition<'q>, into: &mut Vec<Condition<'q>>) {
    match expr {
        FieldExpr::Not(inner) => flatten((inner, !negated), into),
        FieldExpr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), left, right }
            if (*op == BinaryOp::And) != negated =>
        {
            flatten((left, negated), into);
            flatten((right, negated), into);
        }
        _ => into.push((expr, negated)),
    }
}

/// Its value if it does not depend on the span.
pub(crate) fn constant((expr, negated): Condition<'_>) -> Option<bool> {
    match expr {
        FieldExpr::Literal(Literal::Bool(value)) => Some(*value != negated),
        FieldExpr::Not(inner) => constant((inner, !negated)),
        FieldExpr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), left, right } => {
            let decisive = (*op == BinaryOp::Or) != negated;
            match (constant((left, negated)), constant((right, negated))) {
                (left, right) if left == Some(decisive) || right == Some(decisive) => Some(decisive),
                (Some(_), Some(_)) => Some(!decisive),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Whether the expression refers to events, or to links.
fn refers_to(expr: &FieldExpr, kind: Kind) -> bool {
    match expr {
        FieldExpr::Literal(_) => false,
        FieldExpr::Attribute(attribute) => match &attribute.target {
            Target::Event(_) | Target::Intrinsic(Intrinsic::EventName | Intrinsic::EventTimeSinceStart) => {
                kind == Kind::Event
            }
            Target::Link(_) | Target::Intrinsic(Intrinsic::LinkTraceId | Intrinsic::LinkSpanId) => {
                kind == Kind::Link
            }
            _ => false,
        },
        FieldExpr::Not(inner) | FieldExpr::Negate(inner) => refers_to(inner, kind),
        FieldExpr::Binary { left, right, .. } => refers_to(left, kind) || refers_to(right, kind),
    }
}

/// Whether it tests more than that something is missing.
fn needs((expr, negated): Condition<'_>, kind: Kind) -> bool {
    const NIL: FieldExpr = FieldExpr::Literal(Literal::Nil);
    match expr {
        FieldExpr::Not(inner) => needs((inner, !negated), kind),
        FieldExpr::Binary { op: BinaryOp::And | BinaryOp::Or, left, right } => {
            needs((left, negated), kind) || needs((right, negated), kind)
        }
        FieldExpr::Binary { op, left, right } if **left == NIL || **right == NIL => {
            refers_to(expr, kind) && (*op == BinaryOp::Equal) == negated
        }
        _ => refers_to(expr, kind),
    }
}

fn is_chosen(trace: &Trace, span: usize, kind: Kind) -> bool {
    match kind {
        Kind::Event => trace.spans[span].event.is_some(),
        Kind::Link => trace.spans[span].link.is_some(),
    }
}

/// Copies of the trace, each with one event or link of the span chosen; a single copy if it has none.
fn choices(trace: &Trace, span: usize, kind: Kind) -> Vec<Trace> {
    let count = match kind {
        Kind::Event => trace.spans[span].events.len(),
        Kind::Link => trace.spans[span].links.len(),
    };
    let chosen = (0..count.max(1)).map(|number| {
        let mut trace = trace.clone();
        let chosen = match kind {
            Kind::Event => &mut trace.spans[span].event,
            Kind::Link => &mut trace.spans[span].link,
        };
        *chosen = Some(number);
        trace
    });
    chosen.collect()
}
