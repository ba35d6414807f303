//! Types of expressions over one span.

use vivace_model::named_enum;
use vivace_trace::roles::{Call, Outcome};

use super::{Result, supported};
use crate::ast::{Attribute, BinaryOp, FieldExpr, Intrinsic, IntrinsicType, Kind, Literal, Status, Target};
use crate::parse_error::{ParseError, clip};
use crate::pattern::{PatternBudget, PatternError};

named_enum! {
    /// The type of a value, as far as it is known without data.
    pub(super) enum Type {
        /// Any type: an attribute.
        Any = "of any type",
        Nil = "nil",
        Bool = "true or false",
        Int = "an integer",
        Float = "a float",
        Duration = "a duration",
        Text = "a string",
        Status = "a status",
        Kind = "a kind",
    }
}

impl Type {
    pub(super) const fn of_attribute(attribute: &Attribute) -> Self {
        use IntrinsicType::{Bool, Duration, Int, Kind, Nil, SpanId, Status, Text, TextOrEmpty, TraceId};
        match attribute.target.intrinsic_type() {
            None => Self::Any,
            Some(Text | TextOrEmpty | SpanId | TraceId) => Self::Text,
            Some(Bool) => Self::Bool,
            Some(Int) => Self::Int,
            Some(Duration) => Self::Duration,
            Some(Status) => Self::Status,
            Some(Kind) => Self::Kind,
            Some(Nil) => Self::Nil,
        }
    }

    const fn of_literal(literal: &Literal) -> Self {
        match literal {
            Literal::Nil => Self::Nil,
            Literal::Bool(_) => Self::Bool,
            Literal::Int(_) => Self::Int,
            Literal::Float(_) => Self::Float,
            Literal::Text(_) => Self::Text,
            Literal::Duration(_) => Self::Duration,
            Literal::Status(_) => Self::Status,
            Literal::Kind(_) => Self::Kind,
        }
    }

    /// Whether it can be a number. Numbers of all types are compatible; durations count as nanoseconds.
    pub(super) const fn is_number(self) -> bool {
        matches!(self, Self::Any | Self::Int | Self::Float | Self::Duration)
    }

    const fn is_bool(self) -> bool {
        matches!(self, Self::Any | Self::Bool)
    }

    /// Whether values of these types can be compared.
    fn compares(self, op: BinaryOp, other: Self) -> bool {
        match (self, other) {
            (Self::Nil, _) | (_, Self::Nil) => false,
            (Self::Any, known) | (known, Self::Any) => !(op.is_ordering() && known == Self::Bool),
            (Self::Status, Self::Int) | (Self::Int, Self::Status) => true,
            (Self::Bool | Self::Status | Self::Kind, _) => self == other && !op.is_ordering(),
            (Self::Text, _) => other == Self::Text,
            (Self::Int | Self::Float | Self::Duration, _) => other.is_number(),
        }
    }
}

/// Refuses a string that a field never has. In a rule of retention, such a mistake would delete traces.
fn possible_value(field: &FieldExpr, value: &FieldExpr) -> Result<()> {
    let (FieldExpr::Attribute(attribute), FieldExpr::Literal(Literal::Text(text))) = (field, value) else {
        return Ok(());
    };
    let names = match attribute.target {
        Target::Intrinsic(Intrinsic::Outcome) => Outcome::ALL.map(Outcome::name).to_vec(),
        Target::Intrinsic(Intrinsic::Call) => Call::ALL.map(Call::name).to_vec(),
        _ => return Ok(()),
    };

    if names.contains(&&**text) {
        return Ok(());
    }
    Err(ParseError::invalid(format!(
        "{attribute} is never {}: use one of {names:?}",
        clip(&value.to_string())
    )))
}

/// Checks one query.
#[derive(Debug, Default)]
pub(super) struct Checker {
    patterns: PatternBudget,
}

impl Checker {
    /// The type of an expression. Checks all its parts.
    pub(super) fn type_of(&mut self, expr: &FieldExpr) -> Result<Type> {
        match expr {
            FieldExpr::Literal(literal) => Ok(Type::of_literal(literal)),
            FieldExpr::Attribute(attribute) => supported(attribute).map(|()| Type::of_attribute(attribute)),
            FieldExpr::Not(operand) => match self.type_of(operand)? {
                found if found.is_bool() => Ok(Type::Bool),
                found => Err(needs("!", "true or false", operand, found)),
            },
            FieldExpr::Negate(operand) => match self.type_of(operand)? {
                found if found.is_number() => Ok(found),
                found => Err(needs("-", "a number", operand, found)),
            },
            FieldExpr::Binary { op, left, right } => self.binary(*op, left, right),
        }
    }

    fn binary(&mut self, op: BinaryOp, left: &FieldExpr, right: &FieldExpr) -> Result<Type> {
        if is_nil(left) || is_nil(right) {
            return nil(op, left, right);
        }
        if matches!(op, BinaryOp::Equal | BinaryOp::NotEqual) {
            possible_value(left, right)?;
            possible_value(right, left)?;
        }

        let (left_type, right_type) = (self.type_of(left)?, self.type_of(right)?);
        let both = |expected: &str, fits: fn(Type) -> bool| match (fits(left_type), fits(right_type)) {
            (true, true) => Ok(()),
            (false, _) => Err(needs(&op.to_string(), expected, left, left_type)),
            (true, false) => Err(needs(&op.to_string(), expected, right, right_type)),
        };
        match op {
            BinaryOp::And | BinaryOp::Or => both("true or false", Type::is_bool).map(|()| Type::Bool),
            BinaryOp::Matches | BinaryOp::NotMatches => self.matches(op, left, left_type, right),
            _ if op.is_arithmetic() => {
                both("a number", Type::is_number).map(|()| arithmetic(left_type, right_type))
            }
            _ if op.is_ordering()
                && (is_status_and_int(left, right_type) || is_status_and_int(right, left_type)) =>
            {
                Err(ParseError::invalid(format!("{} have no order: use = or !=, not {op}", Status::names())))
            }
            _ if left_type.compares(op, right_type) => Ok(Type::Bool),
            _ => {
                let (left, right) = (clip(&left.to_string()), clip(&right.to_string()));
                let constants = constants([left_type, right_type]);
                Err(ParseError::invalid(format!(
                    "cannot compare {left}, {left_type}, with {right}, {right_type}, by {op}{constants}"
                )))
            }
        }
    }

    fn matches(
        &mut self,
        op: BinaryOp,
        left: &FieldExpr,
        left_type: Type,
        right: &FieldExpr,
    ) -> Result<Type> {
        if !matches!(left_type, Type::Any | Type::Text) {
            return Err(needs(&op.to_string(), "a string", left, left_type));
        }
        let FieldExpr::Literal(Literal::Text(text)) = right else {
            let message =
                format!("the right side of {op} must be a string, and is {}", clip(&right.to_string()));
            return Err(ParseError::invalid(message));
        };
        match self.patterns.take(text) {
            Ok(()) => Ok(Type::Bool),
            Err(PatternError::TooMany(message)) => Err(ParseError::invalid(message)),
            Err(PatternError::Bad(why)) => {
                Err(ParseError::invalid(format!("bad regular expression \"{}\": {why}", clip(text))))
            }
        }
    }
}

/// The advice if a status or a kind is compared with something else.
fn constants(types: [Type; 2]) -> String {
    match types {
        [Type::Status, other] | [other, Type::Status] if other != Type::Status => {
            format!("; a status is one of {}", Status::names())
        }
        [Type::Kind, other] | [other, Type::Kind] if other != Type::Kind => {
            format!("; a kind is one of {}", Kind::names())
        }
        _ => String::new(),
    }
}

fn arithmetic(left: Type, right: Type) -> Type {
    match (left, right) {
        (Type::Any, _) | (_, Type::Any) => Type::Any,
        (Type::Duration, _) | (_, Type::Duration) => Type::Duration,
        (Type::Int, Type::Int) => Type::Int,
        _ => Type::Float,
    }
}

fn needs(op: &str, expected: &str, operand: &FieldExpr, found: Type) -> ParseError {
    ParseError::invalid(format!("{op} needs {expected}, and {} is {found}", clip(&operand.to_string())))
}

/// Whether it is the name of a status beside an integer. `status > 0` is allowed: it compares OTLP's number.
fn is_status_and_int(expr: &FieldExpr, other: Type) -> bool {
    matches!(expr, FieldExpr::Literal(Literal::Status(_))) && other == Type::Int
}

const fn is_nil(expr: &FieldExpr) -> bool {
    matches!(expr, FieldExpr::Literal(Literal::Nil))
}

/// `nil` tests whether a span has an attribute. Clients send `!= nil` for every property that they list, so it is
/// always allowed. `= nil` on a property that every span has must be a mistake.
fn nil(op: BinaryOp, left: &FieldExpr, right: &FieldExpr) -> Result<Type> {
    if !matches!(op, BinaryOp::Equal | BinaryOp::NotEqual) {
        return Err(ParseError::invalid(format!("nil goes with = and != only, not with {op}")));
    }
    if is_nil(left) && is_nil(right) {
        return Ok(Type::Bool);
    }
    let FieldExpr::Attribute(attribute) = (if is_nil(left) { right } else { left }) else {
        return Err(ParseError::invalid("nil can only be compared with an attribute or nil"));
    };
    supported(attribute)?;
    let may_be_absent = match &attribute.target {
        Target::Intrinsic(intrinsic) => intrinsic.is_optional() && intrinsic.role_reach().is_some(),
        target => !target.always_text(),
    };
    if op == BinaryOp::NotEqual || !attribute.is_own() || may_be_absent {
        return Ok(Type::Bool);
    }
    Err(ParseError::invalid(match &attribute.target {
        target if target.always_text() => {
            format!("{attribute} = nil never holds: what was not sent is empty, so write {attribute} = \"\"")
        }
        Target::Intrinsic(intrinsic) if intrinsic.is_optional() => {
            format!("{attribute} does not go with = nil: write !({attribute} != nil)")
        }
        _ => format!("{attribute} = nil never holds: every span has {attribute}"),
    }))
}
