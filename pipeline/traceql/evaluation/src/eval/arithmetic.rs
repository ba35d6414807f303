//! Computes and compares values, one row at a time.

use vivace_traceql_syntax::ast::{BinaryOp, Literal};

use super::number::Number;
use super::predicate::ordered;
use crate::{EvalError, Value};

/// Whether the comparison is true. Values whose types cannot be compared never match, not even with `!=`.
pub(crate) fn compare(op: BinaryOp, left: Value<'_>, right: Value<'_>) -> bool {
    match (left, right) {
        (Value::Text(left), Value::Text(right)) => ordered(op, left.cmp(right)),
        (Value::Id(left), Value::Id(right)) => ordered(op, left.cmp(right)),
        (Value::Id(left), Value::Text(right)) => ordered(op, hex::encode(left).as_str().cmp(right)),
        (Value::Text(left), Value::Id(right)) => ordered(op, left.cmp(hex::encode(right).as_str())),
        (Value::Bool(left), Value::Bool(right)) => match op {
            BinaryOp::Equal => left == right,
            BinaryOp::NotEqual => left != right,
            _ => false,
        },
        (Value::Nested(left), Value::Text(_) | Value::Id(_) | Value::Nested(_)) => {
            compare(op, Value::Text(&left.text()), right)
        }
        (Value::Text(_) | Value::Id(_), Value::Nested(right)) => {
            compare(op, left, Value::Text(&right.text()))
        }
        (Value::Status(_), Value::Kind(_)) | (Value::Kind(_), Value::Status(_)) => false,
        _ => match (numbered(left), numbered(right)) {
            (Some(left), Some(right)) => match left.order(right) {
                Some(order) => ordered(op, order),
                None => op == BinaryOp::NotEqual,
            },
            _ => false,
        },
    }
}

/// The value as a number to compare with.
const fn numbered(value: Value<'_>) -> Option<Number> {
    match value {
        Value::Int(value) | Value::Duration(value) => Some(Number::Int(value)),
        Value::Float(value) => Some(Number::Float(value)),
        Value::Status(status) => Some(Number::Int(status as i64)),
        Value::Kind(kind) => Some(Number::Int(kind as i64)),
        Value::Bool(_) | Value::Text(_) | Value::Id(_) | Value::Nested(_) => None,
    }
}

/// The result of an arithmetic operator; none if an operand is no number. Integers wrap around.
///
/// # Errors
/// An integer divided by the integer zero.
pub(crate) fn compute<'a>(
    op: BinaryOp,
    left: Value<'_>,
    right: Value<'_>,
) -> Result<Option<Value<'a>>, EvalError> {
    Ok(match (left, right) {
        (Value::Int(left), Value::Int(right)) => integers(op, left, right)?,
        (Value::Float(left), Value::Float(right)) => Some(Value::Float(floats(op, left, right))),
        (Value::Int(left), Value::Float(right)) => Some(Value::Float(floats(op, left as f64, right))),
        (Value::Float(left), Value::Int(right)) => Some(Value::Float(floats(op, left, right as f64))),
        (Value::Duration(left), Value::Duration(right)) => match op {
            BinaryOp::Add | BinaryOp::Subtract | BinaryOp::Modulo => duration(integers(op, left, right)?),
            // A ratio, or what has no unit.
            _ => Some(Value::Float(floats(op, left as f64, right as f64))),
        },
        (Value::Duration(left), Value::Int(right)) => match op {
            BinaryOp::Power => Some(Value::Float(floats(op, left as f64, right as f64))),
            _ => duration(integers(op, left, right)?),
        },
        (Value::Int(left), Value::Duration(right)) => match op {
            BinaryOp::Divide | BinaryOp::Power => Some(Value::Float(floats(op, left as f64, right as f64))),
            _ => duration(integers(op, left, right)?),
        },
        (Value::Duration(left), Value::Float(right)) => match op {
            BinaryOp::Power => Some(Value::Float(floats(op, left as f64, right))),
            _ => nanoseconds(floats(op, left as f64, right)),
        },
        (Value::Float(left), Value::Duration(right)) => match op {
            BinaryOp::Divide | BinaryOp::Power => Some(Value::Float(floats(op, left, right as f64))),
            _ => nanoseconds(floats(op, left, right as f64)),
        },
        _ => None,
    })
}

const fn duration(value: Option<Value<'_>>) -> Option<Value<'_>> {
    match value {
        Some(Value::Int(value)) => Some(Value::Duration(value)),
        other => other,
    }
}

/// A duration where it is one: infinities and NaN stay what they are.
fn nanoseconds<'a>(value: f64) -> Option<Value<'a>> {
    let fits = value.abs() < 9.2e18;
    Some(if fits { Value::Duration(value.round() as i64) } else { Value::Float(value) })
}

fn floats(op: BinaryOp, left: f64, right: f64) -> f64 {
    match op {
        BinaryOp::Add => left + right,
        BinaryOp::Subtract => left - right,
        BinaryOp::Multiply => left * right,
        BinaryOp::Divide => left / right,
        BinaryOp::Modulo => left % right,
        BinaryOp::Power => left.powf(right),
        _ => f64::NAN,
    }
}

fn integers<'a>(op: BinaryOp, left: i64, right: i64) -> Result<Option<Value<'a>>, EvalError> {
    Ok(Some(match op {
        BinaryOp::Add => Value::Int(left.wrapping_add(right)),
        BinaryOp::Subtract => Value::Int(left.wrapping_sub(right)),
        BinaryOp::Multiply => Value::Int(left.wrapping_mul(right)),
        BinaryOp::Divide | BinaryOp::Modulo if right == 0 => {
            return Err(EvalError::Query("integer division by zero".into()));
        }
        BinaryOp::Divide => Value::Int(left.wrapping_div(right)),
        BinaryOp::Modulo => Value::Int(left.wrapping_rem(right)),
        BinaryOp::Power => {
            let exact = u32::try_from(right).ok().and_then(|exponent| left.checked_pow(exponent));
            exact.map_or_else(|| Value::Float(floats(op, left as f64, right as f64)), Value::Int)
        }
        _ => return Ok(None),
    }))
}

/// The negated value; `None` if it is no number.
pub(crate) const fn negated(value: Value<'_>) -> Option<Value<'_>> {
    match value {
        Value::Int(value) => Some(Value::Int(value.wrapping_neg())),
        Value::Float(value) => Some(Value::Float(-value)),
        Value::Duration(value) => Some(Value::Duration(value.wrapping_neg())),
        _ => None,
    }
}

impl<'a> Value<'a> {
    /// A literal as a value; none for nil.
    pub(crate) fn of_literal(literal: &'a Literal) -> Option<Self> {
        Some(match literal {
            Literal::Nil => return None,
            Literal::Bool(value) => Self::Bool(*value),
            Literal::Int(value) => Self::Int(*value),
            Literal::Float(value) => Self::Float(*value),
            Literal::Text(text) => Self::Text(text),
            Literal::Duration(value) => Self::Duration(*value),
            Literal::Status(status) => Self::Status(*status),
            Literal::Kind(kind) => Self::Kind(*kind),
        })
    }

    /// The value as a literal. Ids, lists, maps and bytes become strings.
    #[must_use]
    pub fn literal(&self) -> Literal {
        match *self {
            Self::Bool(value) => Literal::Bool(value),
            Self::Int(value) => Literal::Int(value),
            Self::Float(value) => Literal::Float(value),
            Self::Text(text) => Literal::Text(text.into()),
            Self::Id(id) => Literal::Text(hex::encode(id).into()),
            Self::Nested(nested) => Literal::Text(nested.text().into()),
            Self::Duration(value) => Literal::Duration(value),
            Self::Status(status) => Literal::Status(status),
            Self::Kind(kind) => Literal::Kind(kind),
        }
    }
}
