//! Chooses the columns of compacted blocks by how many rows of the inputs have each attribute.
//! Owns: the choice, by the same rules as for a new block. Does not own: converting inputs to this schema
//! (`reconcile`).

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use hashbrown::HashMap;
use vivace_model::indexed_keys;
use vivace_model::schema::{AttributeScope, fixed_fields};

/// The schema of the outputs of a compaction.
#[derive(Debug)]
pub(super) struct OutputSchema {
    pub(super) schema: SchemaRef,
    /// Number in the schema of each attribute's column, by scope.
    promoted: [HashMap<Box<str>, usize>; 3],
}

impl OutputSchema {
    /// Chooses among the attribute columns of the inputs, which are given with the rows that have a value. Rows that
    /// have an attribute only in their overflow lists do not count: if an input has no column for it, they are few.
    pub(super) fn choose(inputs: &[Vec<(Field, u64)>], rows_min: u64, columns_max: usize) -> Self {
        let mut counts: BTreeMap<(String, &str, TypeOrder), (&DataType, u64)> = BTreeMap::new();
        // Blocks of earlier versions have columns for all indexes of a key.
        let may_stay = |field: &Field| match AttributeScope::parse_column(field.name()) {
            Some((AttributeScope::Span, key)) => indexed_keys::is_first(key),
            _ => true,
        };
        for (field, rows) in inputs.iter().flatten().filter(|(field, _)| may_stay(field)) {
            let name = field.name().as_str();
            let key = (name.to_ascii_lowercase(), name, TypeOrder::of(field.data_type()));
            counts.entry(key).or_insert((field.data_type(), 0)).1 += rows;
        }
        // Keep one column per name, ignoring case, with the most frequent type; then the most frequent names.
        let mut columns: Vec<(&str, &DataType, u64)> = Vec::new();
        for ((_, name, _), (data_type, rows)) in counts.into_iter().filter(|(_, (_, rows))| *rows >= rows_min)
        {
            match columns.last_mut() {
                Some(last) if last.0.eq_ignore_ascii_case(name) && last.2 >= rows => {}
                Some(last) if last.0.eq_ignore_ascii_case(name) => *last = (name, data_type, rows),
                _ => columns.push((name, data_type, rows)),
            }
        }
        columns.sort_by(|a, b| b.2.cmp(&a.2).then_with(|| a.0.cmp(b.0)));
        columns.truncate(columns_max);
        columns.sort_unstable_by_key(|(name, ..)| *name);
        Self::new(columns.into_iter().map(|(name, data_type, _)| Field::new(name, data_type.clone(), true)))
    }

    /// The fixed columns, followed by the given ones.
    fn new(promoted: impl Iterator<Item = Field>) -> Self {
        let mut fields = fixed_fields();
        let mut numbers: [HashMap<Box<str>, usize>; 3] = Default::default();
        for field in promoted {
            if let Some((scope, key)) = AttributeScope::parse_column(field.name()) {
                numbers[scope as usize].insert(key.into(), fields.len());
                fields.push(field);
            }
        }
        Self { schema: Arc::new(Schema::new(fields)), promoted: numbers }
    }

    /// The number of an attribute's column, if it has one.
    pub(super) fn column(&self, scope: AttributeScope, key: &str) -> Option<usize> {
        self.promoted[scope as usize].get(key).copied()
    }

    /// Whether it has each of an input's attribute columns that has a value, with the same type.
    pub(super) fn includes(&self, input: &[(Field, u64)]) -> bool {
        !input.iter().any(|(field, rows)| *rows > 0 && self.demotes(field))
    }

    /// Whether the values of an input's column move to an overflow list, where each row has its own copy.
    pub(super) fn demotes(&self, field: &Field) -> bool {
        let Some((scope, key)) = AttributeScope::parse_column(field.name()) else { return false };
        self.column(scope, key)
            .is_none_or(|column| self.schema.field(column).data_type() != field.data_type())
    }

    /// The number of a fixed column.
    pub(super) fn fixed(&self, name: &str) -> usize {
        self.schema.index_of(name).expect("every schema has the fixed columns")
    }
}

/// Orders column types, so that the choice does not depend on the order of the inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TypeOrder {
    Text,
    Int,
    Double,
    Bool,
}

impl TypeOrder {
    const fn of(data_type: &DataType) -> Self {
        match data_type {
            DataType::Int64 => Self::Int,
            DataType::Float64 => Self::Double,
            DataType::Boolean => Self::Bool,
            _ => Self::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_keys_with_indexes_only_the_first_keeps_its_column() {
        let keys = ["m.0.text", "m.1.text", "http.2xx.count"];
        let input = keys.map(|key| (Field::new(AttributeScope::Span.column(key), DataType::Int64, true), 9));
        let schema = OutputSchema::choose(&[input.into()], 1, 256);
        assert_eq!(keys.map(|key| schema.column(AttributeScope::Span, key).is_some()), [true, false, true]);
    }
}
