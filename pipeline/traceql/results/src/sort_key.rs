//! The order of the values in a column of a table.

use std::borrow::Cow;
use std::cmp::Reverse;

use vivace_traceql_evaluation::{LabelKey, Value};

/// The place of a value; the least comes first. Numbers are less than strings. A missing value is last in both
/// directions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SortKey<'a>(Directed<'a>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Directed<'a> {
    Ascending(Comparable<'a>),
    Descending(Reverse<Comparable<'a>>),
    Missing,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Comparable<'a> {
    /// As a float, and then as an integer: floats cannot tell large integers apart.
    Number(LabelKey, i64),
    Text(Cow<'a, str>),
}

impl<'a> SortKey<'a> {
    /// The place of a value. NaN counts as missing.
    #[must_use]
    pub fn new(value: Option<Value<'a>>, ascending: bool) -> Self {
        Self(match value.and_then(Comparable::of) {
            Some(value) if ascending => Directed::Ascending(value),
            Some(value) => Directed::Descending(Reverse(value)),
            None => Directed::Missing,
        })
    }
}

impl<'a> Comparable<'a> {
    fn of(value: Value<'a>) -> Option<Self> {
        let integer = |number: i64| Self::Number(LabelKey::float(number as f64), number);

        Some(match value {
            Value::Int(number) | Value::Duration(number) => integer(number),
            Value::Float(number) if number.is_nan() => return None,
            Value::Float(number) => Self::Number(LabelKey::float(number), number as i64),
            Value::Bool(flag) => integer(flag.into()),
            Value::Status(status) => integer(status as i64),
            Value::Kind(kind) => Self::Text(kind.name().into()),
            Value::Text(text) => Self::Text(text.into()),
            Value::Id(id) => Self::Text(hex::encode(id).into()),
            Value::Nested(nested) => Self::Text(nested.text().into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_all_types_sort_together_and_missing_values_come_last() {
        let numbers = [
            Value::Int(-3),
            Value::Float(2.5),
            Value::Int(10),
            Value::Int(i64::MAX - 1),
            Value::Int(i64::MAX),
        ];
        let mut values: Vec<_> = numbers.into_iter().chain([Value::Text("1")]).map(Some).collect();

        for ascending in [true, false] {
            let keys = values.iter().chain([&None]).map(|value| SortKey::new(*value, ascending));
            assert!(keys.is_sorted_by(|earlier, later| earlier < later));
            values.reverse();
        }
    }
}
