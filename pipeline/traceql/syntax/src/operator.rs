//! Operators: their symbols, precedence and groups.

use std::fmt;

use crate::ast::{BinaryOp, Literal, Relation, SpansetOp};
use crate::lex::Symbol;

/// Structural operators with the symbols of comparisons.
const SHARED: [(SpansetOp, BinaryOp); 5] = [
    (SpansetOp::And, BinaryOp::And),
    (SpansetOp::Or, BinaryOp::Or),
    (SpansetOp::Structural { relation: Relation::Child, negated: false, union: false }, BinaryOp::Greater),
    (SpansetOp::Structural { relation: Relation::Parent, negated: false, union: false }, BinaryOp::Less),
    (
        SpansetOp::Structural { relation: Relation::Sibling, negated: true, union: false },
        BinaryOp::NotMatches,
    ),
];

/// The operator between values with this symbol.
pub(crate) const fn binary_op(symbol: Symbol) -> Option<BinaryOp> {
    if let Symbol::Binary(op) = symbol { Some(op) } else { None }
}

/// The operator between spansets with this symbol.
pub(crate) fn spanset_op(symbol: Symbol) -> Option<SpansetOp> {
    match symbol {
        Symbol::Structural { relation, negated, union } => {
            Some(SpansetOp::Structural { relation, negated, union })
        }
        _ => SHARED.iter().find(|(_, other)| Symbol::Binary(*other) == symbol).map(|(op, _)| *op),
    }
}

/// Precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Logic,
    Comparison,
    Sum,
    /// Unary `!` is between this and `Sum`: it applies to a product.
    Product,
    Power,
    /// An operand, with its minus sign.
    Operand,
}

impl Level {
    pub(crate) const fn of(symbol: Symbol) -> Option<Self> {
        match symbol {
            Symbol::Binary(op) => Some(op.level()),
            Symbol::Structural { .. } => Some(Self::Comparison),
            _ => None,
        }
    }

    pub(crate) const fn tighter(self) -> Self {
        match self {
            Self::Logic => Self::Comparison,
            Self::Comparison => Self::Sum,
            Self::Sum => Self::Product,
            Self::Product => Self::Power,
            Self::Power | Self::Operand => Self::Operand,
        }
    }
}

impl BinaryOp {
    /// The comparison with its operands exchanged; none for patterns and other operators.
    #[must_use]
    pub const fn flipped(self) -> Option<Self> {
        Some(match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            _ => return None,
        })
    }

    /// `+ - * / % ^`
    #[must_use]
    pub fn is_arithmetic(self) -> bool {
        self.level() >= Level::Sum
    }

    /// `= != < <= > >= =~ !~`
    #[must_use]
    pub fn is_comparison(self) -> bool {
        self.level() == Level::Comparison
    }

    /// `< <= > >=`
    #[must_use]
    pub const fn is_ordering(self) -> bool {
        matches!(self, Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual)
    }

    pub(crate) const fn level(self) -> Level {
        match self {
            Self::And | Self::Or => Level::Logic,
            Self::Equal | Self::NotEqual | Self::Matches | Self::NotMatches => Level::Comparison,
            Self::Less | Self::LessOrEqual | Self::Greater | Self::GreaterOrEqual => Level::Comparison,
            Self::Add | Self::Subtract => Level::Sum,
            Self::Multiply | Self::Divide | Self::Modulo => Level::Product,
            Self::Power => Level::Power,
        }
    }
}

impl fmt::Display for BinaryOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Symbol::Binary(*self).fmt(f)
    }
}

impl SpansetOp {
    pub(crate) const fn level(self) -> Level {
        match self {
            Self::And | Self::Or => Level::Logic,
            Self::Structural { .. } => Level::Comparison,
        }
    }
}

impl fmt::Display for SpansetOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (SHARED.iter().find(|(op, _)| op == self), *self) {
            (Some((_, shared)), _) => shared.fmt(f),
            (None, Self::Structural { relation, negated, union }) => {
                Symbol::Structural { relation, negated, union }.fmt(f)
            }
            (None, Self::And | Self::Or) => Ok(()),
        }
    }
}

impl Literal {
    /// Integers, floats and durations; all of them can be compared.
    #[must_use]
    pub const fn is_number(&self) -> bool {
        matches!(self, Self::Int(_) | Self::Float(_) | Self::Duration(_))
    }
}
