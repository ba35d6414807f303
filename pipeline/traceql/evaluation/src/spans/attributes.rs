//! Reads attributes from lists of [`attribute_fields`](vivace_model::schema::attribute_fields): overflow lists, and the
//! attributes of events and links.
//! Owns: finding the items of a key, and their stored values. Does not own: what lists are in a query (`lists`).

use std::ops::Range;

use arrow::array::{
    Array, AsArray, BinaryArray, BinaryViewArray, BooleanArray, Float64Array, Int8Array, Int64Array,
    ListArray, StringArray,
};
use vivace_model::indexed_keys;
use vivace_model::schema::{LARGE, value_type};
use vivace_otlp::value::{AnyValue, ValueError};

use super::columns::Elements;
use super::lists::whole;
use super::memory::reserve_values;
use super::{Lists, Value};
use crate::EvalError;

/// A value with its row and key.
pub(super) type Keyed<'a> = (u32, &'a str, Value<'a>);

/// The items of a list column.
#[derive(Debug)]
pub struct Items<'a> {
    elements: Elements<'a>,
    keys: &'a StringArray,
    kinds: &'a Int8Array,
    strings: Option<&'a StringArray>,
    ints: Option<&'a Int64Array>,
    doubles: Option<&'a Float64Array>,
    bools: Option<&'a BooleanArray>,
    bytes: Option<&'a BinaryArray>,
    large: Option<&'a BinaryViewArray>,
}

impl<'a> Items<'a> {
    /// The items with the key in some rows of the list; none if there are none, which the keys alone usually tell.
    pub(super) fn new(
        elements: Elements<'a>,
        key: &str,
        rows: &[Range<usize>],
    ) -> Result<Option<(Self, Vec<u32>)>, EvalError> {
        let keys = keys(elements)?;
        let mut found = Vec::new();
        rows.iter().for_each(|rows| add_with_key(keys, elements.of_rows(rows), key, &mut found));
        if found.is_empty() {
            return Ok(None);
        }
        Ok(Some((Self::of(elements, keys)?, found)))
    }

    /// The values of all keys that a name with wildcards stands for, in some rows of the list.
    pub(super) fn of_all_indexes(
        elements: Elements<'a>,
        name: &str,
        rows: &[Range<usize>],
        lists: Lists,
    ) -> Result<Vec<Keyed<'a>>, EvalError> {
        let items = Self::of(elements, keys(elements)?)?;
        // Most keys differ before the first wildcard.
        let start = name.split('*').next().unwrap_or_default();
        let (mut values, mut row_of) = (Vec::new(), elements.rows());
        for item in rows.iter().flat_map(|rows| elements.of_rows(rows)) {
            let key = items.keys.value(item);
            if key.starts_with(start)
                && indexed_keys::matches(name, key)
                && let Some(row) = row_of.of(item)
            {
                match items.nested(item) {
                    Some(nested) => lists.each(nested, &mut |value| values.push((row, key, value)))?,
                    None => values.extend(items.scalar(item)?.map(|value| (row, key, value))),
                }
                reserve_values(values.len())?;
            }
        }
        Ok(values)
    }

    /// Calls `take` with the values of all items, in order. A list is its elements; a large value is `None`.
    pub(super) fn each_element(
        elements: Elements<'a>,
        mut take: impl FnMut(u32, &'a str, Option<Value<'a>>),
    ) -> Result<(), EvalError> {
        let (items, mut rows) =
            (Self { large: None, ..Self::of(elements, keys(elements)?)? }, elements.rows());
        for item in elements.range() {
            let Some(row) = rows.of(item) else { continue };
            let key = items.keys.value(item);
            match items.nested(item) {
                Some(nested) => Lists::Elements.each(nested, &mut |value| take(row, key, Some(value)))?,
                None if items.kinds.value(item) == value_type::EMPTY => {}
                None => take(row, key, items.scalar(item)?),
            }
        }
        Ok(())
    }

    /// All items of a list, as if large values were empty; none if there are no items.
    pub fn without_large(list: &'a ListArray) -> Result<Option<Self>, EvalError> {
        let Some(elements) = Elements::new("attributes", list)? else { return Ok(None) };
        Ok(Some(Self { large: None, ..Self::of(elements, keys(elements)?)? }))
    }

    fn of(elements: Elements<'a>, keys: &'a StringArray) -> Result<Self, EvalError> {
        Ok(Self {
            elements,
            keys,
            kinds: elements.field("type", |column| column.as_primitive_opt())?.ok_or_else(missing)?,
            strings: elements.field("string", |column| column.as_string_opt::<i32>())?,
            ints: elements.field("int", |column| column.as_primitive_opt())?,
            doubles: elements.field("double", |column| column.as_primitive_opt())?,
            bools: elements.field("bool", |column| column.as_boolean_opt())?,
            bytes: elements.binaries("bytes")?,
            large: elements.field(LARGE, |column| column.as_binary_view_opt())?,
        })
    }

    /// Calls `take` with the key and the value of each item of a row that is not empty. A list is one value.
    pub fn each_of(&self, row: usize, mut take: impl FnMut(&'a str, Value<'a>)) -> Result<(), EvalError> {
        for item in self.elements.of_row(row).map(|item| item as usize) {
            if let Some(value) = self.nested(item).map_or_else(|| self.scalar(item), whole)? {
                take(self.keys.value(item), value);
            }
        }
        Ok(())
    }

    /// Values of the items `found`, with the row of each.
    pub(super) fn values(&self, found: &[u32], lists: Lists) -> Result<Vec<(u32, Value<'a>)>, EvalError> {
        reserve_values(found.len())?;
        let mut rows = self.elements.rows();
        let mut values = Vec::with_capacity(found.len());
        // Spans of one resource have the same lists and maps: they are read once, not once for each span.
        let mut last: Option<(AnyValue<'a>, Range<usize>)> = None;
        for item in found.iter().map(|item| *item as usize) {
            let Some(row) = rows.of(item) else { continue };
            let Some(nested) = self.nested(item) else {
                values.extend(self.scalar(item)?.map(|value| (row, value)));
                continue;
            };
            let start = values.len();
            if let Some((_, read)) = last.as_ref().filter(|(last, _)| *last == nested) {
                values.extend_from_within(read.clone());
                values[start..].iter_mut().for_each(|(of, _)| *of = row);
            } else {
                lists.each(nested, &mut |value| values.push((row, value)))?;
                last = Some((nested, start..values.len()));
            }
            reserve_values(values.len())?;
        }
        Ok(values)
    }

    /// The value if it is a list, a map or bytes.
    fn nested(&self, item: usize) -> Option<AnyValue<'a>> {
        let bytes = || self.bytes(item).or_else(|| self.large(item));
        match self.kinds.value(item) {
            value_type::ARRAY => bytes().map(AnyValue::Array),
            value_type::KVLIST => bytes().map(AnyValue::KvList),
            value_type::BYTES => bytes().map(AnyValue::Bytes),
            _ => None,
        }
    }

    /// The value if it is text, a number or a truth value.
    fn scalar(&self, item: usize) -> Result<Option<Value<'a>>, ValueError> {
        Ok(match self.kinds.value(item) {
            value_type::STRING => match self.strings.filter(|strings| strings.is_valid(item)) {
                Some(strings) => Some(Value::Text(strings.value(item))),
                None => self.large(item).map(std::str::from_utf8).transpose()?.map(Value::Text),
            },
            value_type::BOOL => {
                self.bools.filter(|it| it.is_valid(item)).map(|it| Value::Bool(it.value(item)))
            }
            value_type::INT => self.ints.filter(|it| it.is_valid(item)).map(|it| Value::Int(it.value(item))),
            value_type::DOUBLE => {
                self.doubles.filter(|it| it.is_valid(item)).map(|it| Value::Float(it.value(item)))
            }
            _ => None,
        })
    }

    fn bytes(&self, item: usize) -> Option<&'a [u8]> {
        self.bytes.filter(|column| column.is_valid(item)).map(|column| column.value(item))
    }

    fn large(&self, item: usize) -> Option<&'a [u8]> {
        self.large.filter(|column| column.is_valid(item)).map(|column| column.value(item))
    }
}

fn keys(elements: Elements<'_>) -> Result<&StringArray, EvalError> {
    elements.field("key", |column| column.as_string_opt::<i32>())?.ok_or_else(missing)
}

fn missing() -> EvalError {
    EvalError::Batch("attributes lack their keys or types".into())
}

/// Adds the positions in the range that have the key.
fn add_with_key(keys: &StringArray, range: Range<usize>, key: &str, found: &mut Vec<u32>) {
    let offsets = &keys.value_offsets()[range.start..=range.end];
    let bytes = keys.value_data();
    for (index, pair) in offsets.windows(2).enumerate() {
        let (start, end) = (pair[0] as usize, pair[1] as usize);
        if end - start == key.len() && &bytes[start..end] == key.as_bytes() {
            found.push((range.start + index) as u32);
        }
    }
}
