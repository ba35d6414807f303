//! Vectorised evaluation of expressions, on all rows of a batch at once.
//! Owns: what an expression means. Compiling folds constants, builds patterns, and pushes negations down to the tests.
//! A row matches or not: unknown does not match.
//! Does not own: where values are (`spans`).

mod arithmetic;
mod compile;
mod leaf;
mod mask;
mod node;
mod number;
mod predicate;
mod vectors;

use arrow::buffer::BooleanBuffer;
use vivace_traceql_syntax::ast::FieldExpr;

use crate::{EvalError, Spans};

pub(crate) use arithmetic::{compare, compute};
pub(crate) use compile::{filter, operand};
pub use leaf::Leaf;
pub(crate) use leaf::LeafTest;
pub(crate) use mask::Mask;
pub(crate) use node::Node;
pub(crate) use node::operand::{Bound, Operand};
pub(crate) use number::Number;
pub(crate) use predicate::{Predicate, TextTest};

/// A compiled filter.
#[derive(Debug)]
pub struct Filter {
    node: Node,
}

impl Filter {
    /// Compiles a condition.
    ///
    /// # Errors
    /// [`EvalError::Query`] for an invalid pattern, or constants divided by zero.
    pub fn new(expr: &FieldExpr) -> Result<Self, EvalError> {
        Ok(Self { node: filter(expr)? })
    }

    /// The rows for which the expression is true; false where it is unknown.
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form, or an integer divided by zero.
    pub fn matches(&self, spans: &Spans<'_>) -> Result<BooleanBuffer, EvalError> {
        Ok(self.node.matches(spans, None)?.into_buffer())
    }
}

#[cfg(test)]
mod property_tests;
#[cfg(test)]
mod tests;
