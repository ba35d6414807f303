//! Rewrites the fields of a role for Tempo, which lacks them, and for masked lookups of tags.
//! Owns: the nearest condition or attribute of a single span. It may find more or fewer spans than the role does.

use vivace_trace::roles::{Call, Outcome, keys};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Literal, MetricsExpr, MetricsFunction, Query,
    Reach, SpansetExpr, Stage, Status, TreeNodeMut, VISIBLE_HINT, Visit,
};
use vivace_traceql_syntax::parse;

use crate::Value;
use crate::eval::{Node, filter};

const ALWAYS: FieldExpr = FieldExpr::Literal(Literal::Bool(true));
const NEVER: FieldExpr = FieldExpr::Literal(Literal::Bool(false));

/// The nearest query without fields of the role; none if it has no such field, or would be invalid without.
#[must_use]
pub fn without_roles(query: &Query) -> Option<Query> {
    if !names_role(query, Reach::Span) {
        return None;
    }

    let mut query = query.clone();
    query.hints.retain(|(name, _)| name != VISIBLE_HINT);
    // No field of the role is a number, so aggregates and measures have none.
    query.visit_mut(|node| match node {
        TreeNodeMut::Pipeline(pipeline) => pipeline.stages.retain_mut(in_stage),
        TreeNodeMut::Metrics(MetricsExpr::Pipeline { by, .. }) => in_attributes(by),
        TreeNodeMut::Spansets(SpansetExpr::Filter(condition))
        | TreeNodeMut::Function(MetricsFunction::Compare { selection: condition, .. }) => {
            *condition = nearest_condition(condition, Reach::Span);
        }
        _ => {}
    });
    parse(&query.to_string()).ok()
}

/// The stored attribute that is most like a field of the role.
#[must_use]
pub fn nearest_attribute(field: Intrinsic) -> Option<Attribute> {
    match field {
        Intrinsic::Operation | Intrinsic::OwnOperation => Some(Intrinsic::Name.into()),
        Intrinsic::Outcome | Intrinsic::OwnOutcome => Some(Intrinsic::Status.into()),
        Intrinsic::Peer => Some(Attribute::span("server.address")),
        Intrinsic::Queue => Some(Attribute::span(keys::QUEUE[0])),
        Intrinsic::PeerSystem => Some(Attribute::span(keys::DATABASE[0])),
        _ => None,
    }
}

/// The nearest condition without the role fields that have at least this reach.
pub(crate) fn nearest_condition(condition: &FieldExpr, reach: Reach) -> FieldExpr {
    match condition {
        _ if !names_role(condition, reach) => condition.clone(),
        FieldExpr::Binary { op: op @ (BinaryOp::And | BinaryOp::Or), left, right } => {
            joined(*op, nearest_condition(left, reach), nearest_condition(right, reach))
        }
        FieldExpr::Not(operand) => negated(nearest_condition(operand, reach)),
        _ => nearest_test(condition).unwrap_or(NEVER),
    }
}

/// Whether it names a field of the role that has at least this reach.
pub(crate) fn names_role(tree: &impl Visit, reach: Reach) -> bool {
    tree.attributes().any(|attribute| attribute.role().and_then(Intrinsic::role_reach) >= Some(reach))
}

/// None unless it compares a field of the span itself with a constant.
fn nearest_test(test: &FieldExpr) -> Option<FieldExpr> {
    let Node::Leaf(leaf) = filter(test).ok()? else { return None };
    let field = leaf.attribute.role().filter(|_| leaf.attribute.is_own())?;

    let attributes = match field {
        Intrinsic::Operation | Intrinsic::OwnOperation => vec![Intrinsic::Name.into()],
        Intrinsic::Peer => keys::HOST.map(Attribute::span).to_vec(),
        Intrinsic::Queue => keys::QUEUE.map(Attribute::span).to_vec(),
        Intrinsic::PeerSystem => keys::SYSTEM.map(Attribute::span).to_vec(),
        Intrinsic::Call if *test == Intrinsic::Call.is_present() => return Some(is_call()),
        _ => {
            let passing = cases(field).into_iter().filter(|(value, _)| leaf.test.passes(value.as_slice()));
            return Some(passing.fold(NEVER, |any, (_, condition)| joined(BinaryOp::Or, any, condition)));
        }
    };

    let (_, op, literal) = test.as_comparison()?;
    let tests = attributes.iter().map(|attribute: &Attribute| attribute.op(op, literal.clone()));
    Some(if leaf.test.passes(&[]) { FieldExpr::all(tests) } else { FieldExpr::any(tests) })
}

/// The values of a field, each with the condition under which a span is taken to have it.
fn cases(field: Intrinsic) -> Vec<(Option<Value<'static>>, FieldExpr)> {
    let has_failed = Intrinsic::Status.equals(Status::Error);
    match field {
        Intrinsic::Request => flag_cases(FieldExpr::is_request()),
        Intrinsic::Origin => flag_cases(has_failed),
        Intrinsic::HealthCheck
        | Intrinsic::Connection
        | Intrinsic::Healed
        | Intrinsic::Redelivery
        | Intrinsic::Batch => flag_cases(NEVER),
        Intrinsic::Outcome | Intrinsic::OwnOutcome => vec![
            (Some(Value::Text(Outcome::Failed.name())), has_failed),
            (Some(Value::Text(Outcome::Ok.name())), Intrinsic::Status.op(BinaryOp::NotEqual, Status::Error)),
        ],
        Intrinsic::Call => {
            let is_client = Intrinsic::Kind.equals(Kind::Client);
            let has_database = FieldExpr::any(keys::DATABASE.map(|key| Attribute::span(key).is_present()));
            let has_no_system = FieldExpr::all(keys::SYSTEM.map(|key| Attribute::span(key).is_absent()));
            vec![
                (Some(Value::Text(Call::Database.name())), FieldExpr::all([is_client.clone(), has_database])),
                (Some(Value::Text(Call::Queue.name())), Intrinsic::Kind.equals(Kind::Producer)),
                (Some(Value::Text(Call::Remote.name())), FieldExpr::all([has_no_system, is_client])),
                (None, negated(is_call())),
            ]
        }
        _ => vec![(None, ALWAYS)],
    }
}

fn flag_cases(condition: FieldExpr) -> Vec<(Option<Value<'static>>, FieldExpr)> {
    vec![(Some(Value::Bool(true)), condition.clone()), (Some(Value::Bool(false)), negated(condition))]
}

fn is_call() -> FieldExpr {
    FieldExpr::any([Intrinsic::Kind.equals(Kind::Client), Intrinsic::Kind.equals(Kind::Producer)])
}

fn negated(condition: FieldExpr) -> FieldExpr {
    match condition {
        FieldExpr::Literal(Literal::Bool(value)) => FieldExpr::Literal(Literal::Bool(!value)),
        other => FieldExpr::Not(Box::new(other)),
    }
}

/// `&&` or `||`, without an operand that changes nothing.
fn joined(op: BinaryOp, left: FieldExpr, right: FieldExpr) -> FieldExpr {
    let neutral = if op == BinaryOp::And { ALWAYS } else { NEVER };
    if left == neutral {
        right
    } else if right == neutral {
        left
    } else {
        FieldExpr::Binary { op, left: Box::new(left), right: Box::new(right) }
    }
}

/// None for a field of the role that no attribute is like.
fn nearest(attribute: &Attribute) -> Option<Attribute> {
    let Some(field) = attribute.role() else { return Some(attribute.clone()) };
    nearest_attribute(field).map(|nearest| nearest.of_relative(attribute.of))
}

fn in_attributes(attributes: &mut Vec<Attribute>) {
    for attribute in std::mem::take(attributes).iter().filter_map(nearest) {
        if !attributes.contains(&attribute) {
            attributes.push(attribute);
        }
    }
}

/// Replaces the roles in `by()` and `select()`. Returns whether anything is left of the stage.
fn in_stage(stage: &mut Stage) -> bool {
    match stage {
        Stage::By(FieldExpr::Attribute(attribute)) => {
            let Some(nearest) = nearest(attribute) else { return false };
            *attribute = nearest;
            true
        }
        Stage::By(group) => !names_role(&*group, Reach::Span),
        Stage::Select(attributes) => {
            in_attributes(attributes);
            !attributes.is_empty()
        }
        Stage::Spansets(_) | Stage::ScalarFilter { .. } | Stage::Coalesce => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_becomes_the_nearest_that_tempo_knows() {
        let requests = format!("{{ {} }}", FieldExpr::is_request());
        for (query, expected) in [
            ("{ span:request && !span:healthCheck && span:connection = false }", requests.as_str()),
            (
                r#"{ span:outcome != "failed" && span:operation = "a" }"#,
                r#"{ status != error && name = "a" }"#,
            ),
            ("{ span:call != nil && span:callee = nil }", "{ kind = client || kind = producer }"),
            ("{ .a } >> { span:origin } | select(span:healed)", "{ .a } >> { status = error }"),
            ("{ .a } | rate() by (span:operation, name, span:call)", "{ .a } | rate() by(name)"),
        ] {
            assert_eq!(without_roles(&parse(query).unwrap()).unwrap().to_string(), expected);
        }
        assert_eq!(without_roles(&parse(r#"{ name = "span:request" }"#).unwrap()), None);
    }
}
