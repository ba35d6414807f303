//! Deconstructs conditions, for code that looks for particular ones in a query.

use super::{Attribute, BinaryOp, FieldExpr, Literal, Visit};

impl FieldExpr {
    /// The parts between the occurrences of an operator.
    #[must_use]
    pub fn operands(&self, op: BinaryOp) -> Vec<&Self> {
        match self {
            Self::Binary { op: own, left, right } if *own == op => {
                [left.operands(op), right.operands(op)].concat()
            }
            _ => vec![self],
        }
    }

    /// The conditions that must all hold. It is the inverse of [`Self::all`], so `true` has none.
    pub fn conjuncts(&self) -> impl Iterator<Item = &Self> {
        let is_trivial = |condition: &Self| *condition == Self::Literal(Literal::Bool(true));
        self.operands(BinaryOp::And).into_iter().filter(move |condition| !is_trivial(condition))
    }

    /// Its parts, if it compares an attribute of the span itself with a constant.
    #[must_use]
    pub fn as_comparison(&self) -> Option<(&Attribute, BinaryOp, &Literal)> {
        let Self::Binary { op, left, right } = self else { return None };

        match (&**left, &**right) {
            (Self::Attribute(attribute), Self::Literal(literal)) if attribute.is_own() => {
                Some((attribute, *op, literal))
            }
            _ => None,
        }
    }

    /// Whether all its attributes are such ones, and of the span itself.
    pub fn is_only_about(&self, is_such: &dyn Fn(&Attribute) -> bool) -> bool {
        self.attributes().all(|attribute| attribute.is_own() && is_such(attribute))
    }
}
