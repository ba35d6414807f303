//! Rewrites the fields of a role for Tempo, which lacks them.
//! Owns: the nearest condition or attribute of a single span. It may find more or fewer spans than the role does.

use vivace_trace::roles::{Call, Outcome, keys};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Intrinsic, Kind, Literal, MetricsExpr, MetricsFunction,
    Pipeline, Reach, ScalarExpr, SpansetExpr, Stage, Status, Target, VISIBLE_HINT,
};
use vivace_traceql_syntax::{Token, lex, parse};

use crate::Value;
use crate::eval::{Node, filter};

const ALWAYS: FieldExpr = FieldExpr::Literal(Literal::Bool(true));
const NEVER: FieldExpr = FieldExpr::Literal(Literal::Bool(false));

/// Whether the text of a query names a field of the role.
#[must_use]
pub fn has_roles(query: &str) -> bool {
    reach_of(query).is_some()
}

/// The greatest reach of the role fields in the text of a query.
pub(crate) fn reach_of(query: &str) -> Option<Reach> {
    if !query.contains("span:") {
        return None;
    }

    let tokens = lex(query);
    let fields = tokens.iter().filter_map(|lexed| match &lexed.token {
        Token::Attribute(attribute) => role_of(attribute),
        Token::Word(word) => Intrinsic::from_name(word),
        _ => None,
    });
    fields.filter_map(Intrinsic::role_reach).max()
}

/// The nearest query without fields of the role; none if it has no such field, or is invalid.
#[must_use]
pub fn without_roles(query: &str) -> Option<String> {
    if !has_roles(query) {
        return None;
    }

    let mut query = parse(query).ok()?;
    query.hints.retain(|(name, _)| name != VISIBLE_HINT);
    match &mut query.body {
        Body::Spans(spans) => in_pipeline(spans),
        Body::Metrics(series) => in_metrics(series),
    }
    Some(query.to_string())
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

fn role_of(attribute: &Attribute) -> Option<Intrinsic> {
    match attribute.target {
        Target::Intrinsic(field) if field.role_reach().is_some() => Some(field),
        _ => None,
    }
}

fn names_role(expr: &FieldExpr, reach: Reach) -> bool {
    match expr {
        FieldExpr::Literal(_) => false,
        FieldExpr::Attribute(attribute) => role_of(attribute).and_then(Intrinsic::role_reach) >= Some(reach),
        FieldExpr::Not(operand) | FieldExpr::Negate(operand) => names_role(operand, reach),
        FieldExpr::Binary { left, right, .. } => names_role(left, reach) || names_role(right, reach),
    }
}

/// None unless it compares a field of the span itself with a constant.
fn nearest_test(test: &FieldExpr) -> Option<FieldExpr> {
    let Node::Leaf(leaf) = filter(test).ok()? else { return None };
    let field = role_of(&leaf.attribute).filter(|_| leaf.attribute.is_own())?;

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
    let Some(field) = role_of(attribute) else { return Some(attribute.clone()) };
    nearest_attribute(field).map(|nearest| nearest.of_relative(attribute.of))
}

fn in_attributes(attributes: &mut Vec<Attribute>) {
    for attribute in std::mem::take(attributes).iter().filter_map(nearest) {
        if !attributes.contains(&attribute) {
            attributes.push(attribute);
        }
    }
}

fn in_pipeline(pipeline: &mut Pipeline) {
    pipeline.stages.retain_mut(|stage| {
        match stage {
            Stage::Spansets(spansets) => in_spansets(spansets),
            Stage::ScalarFilter { left, right, .. } => {
                in_scalar(left);
                in_scalar(right);
            }
            Stage::By(FieldExpr::Attribute(attribute)) => match nearest(attribute) {
                Some(nearest) => *attribute = nearest,
                None => return false,
            },
            Stage::By(group) => return !names_role(group, Reach::Span),
            Stage::Coalesce => {}
            Stage::Select(attributes) => {
                in_attributes(attributes);
                return !attributes.is_empty();
            }
        }
        true
    });
}

fn in_spansets(spansets: &mut SpansetExpr) {
    match spansets {
        SpansetExpr::Filter(condition) => *condition = nearest_condition(condition, Reach::Span),
        SpansetExpr::Binary { left, right, .. } => {
            in_spansets(left);
            in_spansets(right);
        }
        SpansetExpr::Pipeline(pipeline) => in_pipeline(pipeline),
    }
}

/// No field of the role is a number, so aggregates have none.
fn in_scalar(scalar: &mut ScalarExpr) {
    match scalar {
        ScalarExpr::Literal(_) | ScalarExpr::Aggregate(..) => {}
        ScalarExpr::Binary { left, right, .. } => {
            in_scalar(left);
            in_scalar(right);
        }
        ScalarExpr::Pipeline(pipeline, scalar) => {
            in_pipeline(pipeline);
            in_scalar(scalar);
        }
    }
}

fn in_metrics(series: &mut MetricsExpr) {
    match series {
        MetricsExpr::Pipeline { spans, function, by } => {
            in_pipeline(spans);
            in_attributes(by);
            if let MetricsFunction::Compare { selection, .. } = function {
                *selection = nearest_condition(selection, Reach::Span);
            }
        }
        MetricsExpr::Stage { input, .. } => in_metrics(input),
        MetricsExpr::Number(_) => {}
        MetricsExpr::Binary { left, right, .. } => {
            in_metrics(left);
            in_metrics(right);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_becomes_the_nearest_that_all_versions_know() {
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
            assert_eq!(without_roles(query).as_deref(), Some(expected));
        }
        assert_eq!(without_roles(r#"{ name = "span:request" }"#), None);
    }
}
