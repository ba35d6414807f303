//! A known value of a dimension.
//! Owns: what a list is in a tuple. It is kept as it was sent, so filters, labels and lookups read it as in a scan.

use std::sync::Arc;

use vivace_otlp::value::{AnyValue, Nested};
use vivace_traceql_evaluation::{EvalError, LabelKey, Lists, Value};

/// What the spans of a tuple have in one dimension.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TupleValue {
    /// One value, or none.
    Plain(LabelKey),
    /// A valid `ArrayValue` of OTLP.
    List(Arc<[u8]>),
}

impl TupleValue {
    /// That of spans without the attribute.
    pub const NIL: Self = Self::Plain(LabelKey::Nil);

    /// None if the bytes are no valid `ArrayValue`.
    #[must_use]
    pub fn list(bytes: &[u8]) -> Option<Self> {
        Nested::new(AnyValue::Array(bytes)).ok()?;
        Some(Self::List(bytes.into()))
    }

    /// None for a list.
    #[must_use]
    pub const fn plain(&self) -> Option<&LabelKey> {
        match self {
            Self::Plain(key) => Some(key),
            Self::List(_) => None,
        }
    }

    /// Calls `take` with each value that it is in a query.
    pub(crate) fn each<'a>(
        &'a self,
        lists: Lists,
        take: &mut impl FnMut(Value<'a>),
    ) -> Result<(), EvalError> {
        match self {
            Self::Plain(key) => key.value().into_iter().for_each(take),
            Self::List(bytes) => lists.each(AnyValue::Array(bytes), take)?,
        }
        Ok(())
    }

    /// Appends it as labels: one, unless lists are read as their elements.
    pub(super) fn add_labels(&self, lists: Lists, labels: &mut Vec<LabelKey>) -> Result<(), EvalError> {
        match self {
            Self::Plain(key) => labels.push(key.clone()),
            Self::List(_) => self.each(lists, &mut |value| labels.push(LabelKey::of(value)))?,
        }
        Ok(())
    }

    /// Bytes on the heap.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Plain(key) => key.bytes(),
            // The list, and the reference counts beside it.
            Self::List(bytes) => bytes.len() + 2 * size_of::<usize>(),
        }
    }
}
