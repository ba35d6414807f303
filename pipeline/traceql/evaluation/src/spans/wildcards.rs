//! Reads the attributes that a name with wildcards stands for: `a.*.b` is `a.0.b`, `a.1.b`, ….
//! Guarantee: the values of a row are in the order of their indexes, wherever they are stored.

use vivace_model::indexed_keys;
use vivace_model::schema::{AttributeScope, SPAN_ATTRIBUTES};

use super::attributes::{Items, Keyed};
use super::{Spans, Value, Values};
use crate::EvalError;

impl<'a> Spans<'a> {
    /// The values of all attributes of spans that the name stands for.
    pub(super) fn of_all_indexes(&self, name: &str) -> Result<Values<'a>, EvalError> {
        let mut values = Vec::new();
        for field in self.batch.schema_ref().fields() {
            if let Some((AttributeScope::Span, key)) = AttributeScope::parse_column(field.name())
                && indexed_keys::matches(name, key)
                && let Some(column) = self.promoted(field.name())?
            {
                values.extend((0..self.rows()).filter_map(|row| Some((row as u32, key, column.first(row)?))));
            }
        }
        if let Some(overflow) = self.list(SPAN_ATTRIBUTES)? {
            values.extend(Items::of_all_indexes(overflow, name, &[overflow.all_rows()], self.lists)?);
        }
        self.tick(values.len())?;
        Ok(Values::sparse(by_index(values)))
    }
}

/// Sorts by row, and within a row by index.
pub(super) fn by_index(mut values: Vec<Keyed<'_>>) -> Vec<(u32, Value<'_>)> {
    values.sort_by(|left, right| left.0.cmp(&right.0).then_with(|| indexed_keys::order(left.1, right.1)));
    values.into_iter().map(|(row, _, value)| (row, value)).collect()
}
