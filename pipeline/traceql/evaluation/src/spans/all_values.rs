//! Reads all attributes of a batch in one pass, for indexes.
//! Guarantee: the values are those that a condition tests, so a list is its elements.

use vivace_model::schema::{AttributeScope, EVENTS, LINKS};
use vivace_traceql_syntax::ast::Target;

use super::attributes::Items;
use super::{ColumnVector, Spans, Value};
use crate::EvalError;

impl<'a> Spans<'a> {
    /// The attributes that have a column with any value.
    ///
    /// # Errors
    /// [`EvalError::Batch`] if a column has another type than the schema says.
    pub fn all_promoted(&self) -> Result<Vec<(Target, ColumnVector<'a>)>, EvalError> {
        let mut all = Vec::new();
        for field in self.batch.schema_ref().fields() {
            if let Some((scope, key)) = AttributeScope::parse_column(field.name()) {
                all.extend(self.promoted(field.name())?.map(|it| (Target::Scoped(scope, key.into()), it)));
            }
        }
        Ok(all)
    }

    /// Calls `take` with the row, key and value of each attribute in an overflow list, in `events` or in `links`.
    /// Large values are not read, and come as `None`.
    ///
    /// # Errors
    /// As [`Self::all_promoted`].
    pub fn each_listed(
        &self,
        column: &str,
        mut take: impl FnMut(u32, &'a str, Option<Value<'a>>),
    ) -> Result<(), EvalError> {
        let Some(elements) = self.list(column)? else { return Ok(()) };
        if ![EVENTS, LINKS].contains(&column) {
            return Items::each_element(elements, take);
        }
        let Some(attributes) = elements.list("attributes")? else { return Ok(()) };
        let mut rows = elements.rows();
        Items::each_element(attributes, |element, key, value| {
            if let Some(row) = rows.of(element as usize) {
                take(row, key, value);
            }
        })
    }
}
