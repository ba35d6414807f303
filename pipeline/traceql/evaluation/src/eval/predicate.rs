//! A comparison with a constant, prepared for every type that the value may have.

use std::sync::Arc;

use vivace_traceql_syntax::Pattern;
use vivace_traceql_syntax::ast::{BinaryOp, Kind, Literal, Status};

use super::number::{Number, NumberTest};
use crate::{EvalError, Value};

/// A test of one value. Values of another type than the constant never pass.
#[derive(Clone, Debug)]
pub(crate) struct Predicate {
    pub(crate) numbers: Option<NumberTest>,
    pub(crate) texts: Option<TextTest>,
    /// Whether false meets it, and true.
    pub(crate) flags: [bool; 2],
    /// A bit for each of the numbers of statuses that meet it.
    pub(crate) statuses: u8,
    /// A bit for each of the numbers of kinds that meet it.
    pub(crate) kinds: u8,
}

/// A test of a string.
#[derive(Clone, Debug)]
pub(crate) enum TextTest {
    /// This text.
    Equal(Arc<str>),
    /// Another text.
    NotEqual(Arc<str>),
    /// A text that sorts before or after this one.
    Ordered(BinaryOp, Arc<str>),
    /// The full text matches, or does not.
    Pattern(Pattern, bool),
}

impl Predicate {
    /// `value op constant`.
    ///
    /// # Errors
    /// [`EvalError::Query`] for an invalid pattern.
    pub(crate) fn new(op: BinaryOp, constant: &Literal) -> Result<Self, EvalError> {
        let mut predicate = Self { numbers: None, texts: None, flags: [false; 2], statuses: 0, kinds: 0 };
        match constant {
            Literal::Nil => {}
            Literal::Bool(value) => {
                let meets = |flag: bool| match op {
                    BinaryOp::Equal => flag == *value,
                    BinaryOp::NotEqual => flag != *value,
                    _ => false,
                };
                predicate.flags = [meets(false), meets(true)];
            }
            Literal::Int(value) | Literal::Duration(value) => {
                predicate.number(op, Number::Int(*value), true, true)
            }
            Literal::Float(value) => predicate.number(op, Number::Float(*value), true, true),
            Literal::Text(text) => predicate.texts = TextTest::new(op, text)?,
            Literal::Status(status) => predicate.number(op, Number::Int(*status as i64), true, false),
            Literal::Kind(kind) => predicate.number(op, Number::Int(*kind as i64), false, true),
        }
        Ok(predicate)
    }

    /// A number, and which of the properties that OTLP numbers compare with it.
    fn number(&mut self, op: BinaryOp, number: Number, statuses: bool, kinds: bool) {
        let Some(test) = NumberTest::new(op, number) else {
            return;
        };
        self.numbers = Some(test);
        if statuses {
            let met = Status::ALL.into_iter().filter(|status| test.int(*status as i64));
            self.statuses = met.fold(0, |bits, status| bits | 1 << status as u8);
        }
        if kinds {
            let met = Kind::ALL.into_iter().filter(|kind| test.int(*kind as i64));
            self.kinds = met.fold(0, |bits, kind| bits | 1 << kind as u8);
        }
    }

    /// Estimated cost for one value.
    pub(super) const fn cost(&self) -> u32 {
        match self.texts {
            None => 0,
            Some(TextTest::Equal(_) | TextTest::NotEqual(_) | TextTest::Ordered(..)) => 2,
            Some(TextTest::Pattern(..)) => 6,
        }
    }

    /// The cost of [`Self::holds`], in units of [`Spans::tick`](crate::Spans::tick).
    pub(super) fn units(&self, value: Value<'_>) -> usize {
        match (&self.texts, value) {
            (Some(test), Value::Text(text)) => test.units(text),
            _ => 1,
        }
    }

    pub(crate) fn holds(&self, value: Value<'_>) -> bool {
        match value {
            Value::Bool(flag) => self.flags[usize::from(flag)],
            Value::Int(number) | Value::Duration(number) => self.numbers.is_some_and(|test| test.int(number)),
            Value::Float(number) => self.numbers.is_some_and(|test| test.float(number)),
            Value::Text(text) => self.texts.as_ref().is_some_and(|test| test.holds(text)),
            Value::Id(id) => self.texts.as_ref().is_some_and(|test| test.holds(&hex::encode(id))),
            Value::Nested(nested) => self.texts.as_ref().is_some_and(|test| test.holds(&nested.text())),
            Value::Status(status) => self.statuses >> status as u8 & 1 == 1,
            Value::Kind(kind) => self.kinds >> kind as u8 & 1 == 1,
        }
    }
}

impl TextTest {
    fn new(op: BinaryOp, text: &Arc<str>) -> Result<Option<Self>, EvalError> {
        Ok(Some(match op {
            BinaryOp::Equal => Self::Equal(Arc::clone(text)),
            BinaryOp::NotEqual => Self::NotEqual(Arc::clone(text)),
            BinaryOp::Matches | BinaryOp::NotMatches => {
                let pattern = Pattern::new(text)
                    .map_err(|why| EvalError::Query(format!("bad regular expression \"{text}\": {why}")))?;
                Self::Pattern(pattern, op == BinaryOp::Matches)
            }
            _ if op.is_ordering() => Self::Ordered(op, Arc::clone(text)),
            _ => return Ok(None),
        }))
    }

    /// The cost for a string, in units of [`Spans::tick`](crate::Spans::tick). For a pattern it depends on the size of
    /// the pattern, too.
    pub(super) fn units(&self, text: &str) -> usize {
        match self {
            Self::Equal(_) | Self::NotEqual(_) | Self::Ordered(..) => 1,
            Self::Pattern(pattern, _) => pattern.units(text),
        }
    }

    pub(crate) fn holds(&self, text: &str) -> bool {
        match self {
            Self::Equal(expected) => *text == **expected,
            Self::NotEqual(other) => *text != **other,
            Self::Ordered(op, other) => ordered(*op, text.cmp(other)),
            Self::Pattern(pattern, expected) => pattern.is_match(text) == *expected,
        }
    }
}

/// Whether two values in that order meet the operator.
pub(super) const fn ordered(op: BinaryOp, order: std::cmp::Ordering) -> bool {
    match op {
        BinaryOp::Equal => order.is_eq(),
        BinaryOp::NotEqual => order.is_ne(),
        BinaryOp::Less => order.is_lt(),
        BinaryOp::LessOrEqual => order.is_le(),
        BinaryOp::Greater => order.is_gt(),
        BinaryOp::GreaterOrEqual => order.is_ge(),
        _ => false,
    }
}
