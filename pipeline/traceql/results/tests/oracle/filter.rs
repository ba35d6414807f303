//! Interprets expressions on one span.

use std::cmp::Ordering;

use regex::Regex;
use vivace_traceql_syntax::ast::{BinaryOp, FieldExpr, Literal};

use crate::lookup;
use crate::trace::{QueryValue, Trace};

/// True, false, or unknown because something is missing.
pub(crate) fn truth(trace: &Trace, span: usize, expr: &FieldExpr) -> Option<bool> {
    match expr {
        FieldExpr::Not(inner) => truth(trace, span, inner).map(|known| !known),
        FieldExpr::Binary { op: BinaryOp::And, left, right } => {
            match (truth(trace, span, left), truth(trace, span, right)) {
                (Some(false), _) | (_, Some(false)) => Some(false),
                (Some(true), Some(true)) => Some(true),
                _ => None,
            }
        }
        FieldExpr::Binary { op: BinaryOp::Or, left, right } => {
            match (truth(trace, span, left), truth(trace, span, right)) {
                (Some(true), _) | (_, Some(true)) => Some(true),
                (Some(false), Some(false)) => Some(false),
                _ => None,
            }
        }
        FieldExpr::Binary { op, left, right } if !is_arithmetic(*op) => {
            comparison(trace, span, *op, left, right)
        }
        // Like `expr = true`: one true value of several is enough.
        _ => {
            let values = values(trace, span, expr);
            let any = |flag: bool| values.contains(&QueryValue::Bool(flag));
            if any(true) { Some(true) } else { any(false).then_some(false) }
        }
    }
}

fn comparison(trace: &Trace, span: usize, op: BinaryOp, left: &FieldExpr, right: &FieldExpr) -> Option<bool> {
    let nil = FieldExpr::Literal(Literal::Nil);
    if *left == nil || *right == nil {
        let other = if *left == nil { right } else { left };
        let missing = values(trace, span, other).is_empty();
        return Some(missing == (op == BinaryOp::Equal));
    }
    let side = |side: &FieldExpr, other: &FieldExpr| match (side, other) {
        (FieldExpr::Attribute(attribute), FieldExpr::Literal(literal)) => {
            let constant = QueryValue::of_literal(literal).expect("it is not nil");
            let whole = lookup::whole_values(trace, span, attribute);
            whole.iter().flat_map(|value| value.tested(op, &constant)).collect()
        }
        _ => values(trace, span, side),
    };
    let (lefts, rights) = (side(left, right), side(right, left));
    if lefts.is_empty() || rights.is_empty() {
        return None;
    }
    let mut pairs = lefts.iter().flat_map(|left| rights.iter().map(move |right| (left, right)));
    Some(match op {
        BinaryOp::NotEqual | BinaryOp::NotMatches => pairs.all(|(left, right)| compare(op, left, right)),
        _ => pairs.any(|(left, right)| compare(op, left, right)),
    })
}

/// The values of an expression. Computed values use the first value of each operand.
pub(crate) fn values(trace: &Trace, span: usize, expr: &FieldExpr) -> Vec<QueryValue> {
    match expr {
        FieldExpr::Literal(literal) => QueryValue::of_literal(literal).into_iter().collect(),
        FieldExpr::Attribute(attribute) => lookup::values(trace, span, attribute),
        FieldExpr::Negate(inner) => match first(trace, span, inner) {
            Some(QueryValue::Int(value)) => vec![QueryValue::Int(-value)],
            Some(QueryValue::Float(value)) => vec![QueryValue::Float(-value)],
            Some(QueryValue::Duration(value)) => vec![QueryValue::Duration(-value)],
            _ => Vec::new(),
        },
        FieldExpr::Binary { op, left, right } if is_arithmetic(*op) => {
            let (left, right) = (first(trace, span, left), first(trace, span, right));
            left.zip(right).and_then(|(left, right)| compute(*op, &left, &right)).into_iter().collect()
        }
        FieldExpr::Not(_) | FieldExpr::Binary { .. } => {
            truth(trace, span, expr).map(QueryValue::Bool).into_iter().collect()
        }
    }
}

pub(crate) fn first(trace: &Trace, span: usize, expr: &FieldExpr) -> Option<QueryValue> {
    values(trace, span, expr).into_iter().next()
}

pub(crate) const fn is_arithmetic(op: BinaryOp) -> bool {
    use BinaryOp::{Add, Divide, Modulo, Multiply, Power, Subtract};
    matches!(op, Add | Subtract | Multiply | Divide | Modulo | Power)
}

/// Values of types that cannot be compared never match.
pub(crate) fn compare(op: BinaryOp, left: &QueryValue, right: &QueryValue) -> bool {
    if let (BinaryOp::Matches | BinaryOp::NotMatches, QueryValue::Text(text), QueryValue::Text(pattern)) =
        (op, left, right)
    {
        let regex = Regex::new(&format!("(?s)^(?:{pattern})$")).expect("the generator makes good patterns");
        return regex.is_match(text) == (op == BinaryOp::Matches);
    }
    let order = match (left, right) {
        (QueryValue::Text(left), QueryValue::Text(right)) => left.cmp(right),
        (QueryValue::Bool(left), QueryValue::Bool(right))
            if matches!(op, BinaryOp::Equal | BinaryOp::NotEqual) =>
        {
            left.cmp(right)
        }
        (QueryValue::Status(_), QueryValue::Kind(_)) | (QueryValue::Kind(_), QueryValue::Status(_)) => {
            return false;
        }
        _ => match (number(left), number(right)) {
            (Some(left), Some(right)) => left.partial_cmp(&right).expect("the generator makes no NaN"),
            _ => return false,
        },
    };
    match op {
        BinaryOp::Equal => order == Ordering::Equal,
        BinaryOp::NotEqual => order != Ordering::Equal,
        BinaryOp::Less => order == Ordering::Less,
        BinaryOp::LessOrEqual => order != Ordering::Greater,
        BinaryOp::Greater => order == Ordering::Greater,
        BinaryOp::GreaterOrEqual => order != Ordering::Less,
        _ => false,
    }
}

/// Exact for the values that the generator makes.
fn number(value: &QueryValue) -> Option<f64> {
    match value {
        QueryValue::Int(value) | QueryValue::Duration(value) => Some(*value as f64),
        QueryValue::Float(value) => Some(*value),
        QueryValue::Status(status) => Some(f64::from(*status as u8)),
        QueryValue::Kind(kind) => Some(f64::from(*kind as u8)),
        QueryValue::Text(_) | QueryValue::Bool(_) | QueryValue::List(..) => None,
    }
}

/// Sums, differences and products of integers are integers; with a duration they are durations, but a product of
/// durations; all else is a float. (The generator divides by floats only, so that no division fails.)
pub(crate) fn compute(op: BinaryOp, left: &QueryValue, right: &QueryValue) -> Option<QueryValue> {
    let durations = [left, right].iter().filter(|side| matches!(side, QueryValue::Duration(_))).count();
    let float = [left, right].iter().any(|side| matches!(side, QueryValue::Float(_)));
    let result = match (left, right) {
        (
            QueryValue::Int(_) | QueryValue::Float(_) | QueryValue::Duration(_),
            QueryValue::Int(_) | QueryValue::Float(_) | QueryValue::Duration(_),
        ) => {
            let (left, right) = (number(left)?, number(right)?);
            match op {
                BinaryOp::Add => left + right,
                BinaryOp::Subtract => left - right,
                BinaryOp::Multiply => left * right,
                BinaryOp::Divide => left / right,
                _ => return None,
            }
        }
        _ => return None,
    };
    Some(match durations {
        0 if float => QueryValue::Float(result),
        0 => QueryValue::Int(result as i64),
        2 if op == BinaryOp::Multiply => QueryValue::Float(result),
        _ => QueryValue::Duration(result.round() as i64),
    })
}
