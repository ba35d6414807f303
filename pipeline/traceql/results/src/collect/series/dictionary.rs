//! Dictionary encoding of label values.
//! Owns: the code of each value over all batches, and encoding a column: once per value of its dictionary, not once per
//! row.

use std::sync::Arc;

use ahash::RandomState;
use arrow::array::{Array, AsArray, DictionaryArray, Int32Array, StringArray};
use arrow::datatypes::Int32Type;
use hashbrown::HashMap;
use vivace_otlp::value::Nested;
use vivace_traceql_evaluation::{ColumnVector, EvalError, LabelKey, Lists, Value, Values};
use vivace_traceql_syntax::ast::{Attribute, Kind, Status};

use crate::Batch;
use crate::collect::batch::RelativeRows;

/// Code of a missing value.
pub(crate) const NIL: u32 = 0;
/// Code of all values that exceed a limit.
pub(crate) const DROPPED: u32 = u32::MAX;
/// Marks an entry of a table that was not looked up yet.
const UNKNOWN: u32 = u32::MAX - 1;

/// Codes of values, from 0.
#[derive(Debug)]
pub(crate) struct ValueDictionary {
    texts: HashMap<Arc<str>, u32, RandomState>,
    others: HashMap<LabelKey, u32, RandomState>,
    keys: Vec<LabelKey>,
    values_max: usize,
    bytes: usize,
    bytes_max: usize,
}

impl ValueDictionary {
    /// A dictionary of at most `values_max` values besides [`NIL`], with at most `bytes_max` bytes of text.
    pub(crate) fn new(values_max: usize, bytes_max: usize) -> Self {
        let (texts, others) = Default::default();
        Self { texts, others, keys: vec![LabelKey::Nil], values_max, bytes: 0, bytes_max }
    }

    /// The code of a value; [`DROPPED`] for a new value if a limit is reached.
    pub(crate) fn code(&mut self, value: Value<'_>) -> u32 {
        match value {
            Value::Text(text) => self.text(text),
            value => self.key_code(LabelKey::of(value)),
        }
    }

    /// The code of a value.
    pub(crate) fn key_code(&mut self, key: LabelKey) -> u32 {
        match key {
            LabelKey::Nil => NIL,
            LabelKey::Text(text) => self.text(&text),
            key => {
                if let Some(code) = self.others.get(&key) {
                    return *code;
                }
                let Some(code) = self.next(0) else { return DROPPED };
                self.keys.push(key.clone());
                self.others.insert(key, code);
                code
            }
        }
    }

    fn text(&mut self, text: &str) -> u32 {
        if let Some(code) = self.texts.get(text) {
            return *code;
        }
        let Some(code) = self.next(text.len()) else { return DROPPED };
        let text: Arc<str> = text.into();
        self.keys.push(LabelKey::Text(Arc::clone(&text)));
        self.texts.insert(text, code);
        code
    }

    fn next(&mut self, bytes: usize) -> Option<u32> {
        if self.keys.len() > self.values_max || self.bytes + bytes > self.bytes_max {
            return None;
        }
        self.bytes += bytes;
        u32::try_from(self.keys.len()).ok().filter(|code| *code < UNKNOWN)
    }

    /// Estimated bytes of memory.
    pub(crate) fn bytes(&self) -> usize {
        // Maps and the list share each text and its reference counts.
        let texts = self.bytes + self.texts.len() * 2 * size_of::<usize>();
        texts
            + self.keys.capacity() * size_of::<LabelKey>()
            + self.texts.capacity() * (size_of::<(Arc<str>, u32)>() + 1)
            + self.others.capacity() * (size_of::<(LabelKey, u32)>() + 1)
    }

    /// The value of a code.
    pub(crate) fn key(&self, code: u32) -> &LabelKey {
        &self.keys[code as usize]
    }
}

/// Codes of the lists and maps of one batch, so that each is written as text once, not once per row.
#[derive(Debug, Default)]
struct NestedCodes<'a>(HashMap<Nested<'a>, u32, RandomState>);

impl<'a> NestedCodes<'a> {
    /// As [`ValueDictionary::code`].
    fn code(&mut self, codes: &mut ValueDictionary, value: Value<'a>) -> u32 {
        match value {
            Value::Nested(nested) => *self.0.entry(nested).or_insert_with(|| codes.code(value)),
            _ => codes.code(value),
        }
    }
}

/// Encodes a property of one batch.
#[derive(Debug)]
pub(crate) struct DictionaryEncoder<'a> {
    vectors: Vec<(ColumnVector<'a>, Vec<u32>)>,
    default_value: Option<Value<'a>>,
    /// If set, each row has the value of this other row.
    relatives: Option<RelativeRows>,
}

impl<'a> DictionaryEncoder<'a> {
    /// Encodes a label of `by()`. That of a relative is read from the relative's row, so its dictionary is of use.
    pub(crate) fn of_label(batch: &'a Batch<'_>, attribute: &Attribute) -> Result<Self, EvalError> {
        match batch.relatives(attribute)? {
            Some(relatives) => Ok(Self { relatives: Some(relatives.rows), ..Self::new(relatives.values)? }),
            None => Self::new(batch.values(attribute, Lists::Whole)?),
        }
    }

    pub(crate) fn new(values: Values<'a>) -> Result<Self, EvalError> {
        let table = |vector: &ColumnVector<'_>| match vector {
            ColumnVector::Text(array) => Ok(vec![UNKNOWN; texts_of(array)?.len()]),
            ColumnVector::Status(_) | ColumnVector::Kind(_) => Ok(vec![UNKNOWN; SMALL]),
            _ => Ok(Vec::new()),
        };
        let vectors = values.vectors.into_iter().map(|vector| table(&vector).map(|table| (vector, table)));
        Ok(Self {
            vectors: vectors.collect::<Result<_, EvalError>>()?,
            default_value: values.default_value,
            relatives: None,
        })
    }

    /// The codes of the first value of each row.
    pub(crate) fn fill(&mut self, codes: &mut ValueDictionary, rows: &[u32], out: &mut Vec<u32>) {
        let Some(relatives) = &self.relatives else { return self.fill_own(codes, rows, out) };
        let relatives: Vec<_> = rows.iter().map(|row| relatives[*row as usize]).collect();
        let present: Vec<_> = relatives.iter().flatten().copied().collect();
        let mut found = Vec::new();
        self.fill_own(codes, &present, &mut found);
        let mut found = found.into_iter();
        out.clear();
        out.extend(relatives.iter().map(|relative| relative.and_then(|_| found.next()).unwrap_or(NIL)));
    }

    fn fill_own(&mut self, codes: &mut ValueDictionary, rows: &[u32], out: &mut Vec<u32>) {
        out.clear();
        out.resize(rows.len(), NIL);
        // The first vector with a value decides: so it writes last.
        for (vector, table) in self.vectors.iter_mut().rev() {
            fill_vector(vector, table, codes, rows, out);
        }
        if let Some(value) = self.default_value.filter(|_| out.contains(&NIL)) {
            let other = codes.code(value);
            out.iter_mut().filter(|code| **code == NIL).for_each(|code| *code = other);
        }
    }
}

/// All numbers of status and kind are below this.
pub(super) const SMALL: usize = 8;

fn texts_of(array: &DictionaryArray<Int32Type>) -> Result<&StringArray, EvalError> {
    array
        .values()
        .as_string_opt()
        .ok_or_else(|| EvalError::Batch("a dictionary of other values than text".into()))
}

fn fill_vector(
    vector: &ColumnVector<'_>,
    table: &mut [u32],
    codes: &mut ValueDictionary,
    rows: &[u32],
    out: &mut [u32],
) {
    match vector {
        ColumnVector::Text(array) => fill_text(array, table, codes, rows, out),
        ColumnVector::Status(array) => fill_small(array, table, rows, out, |number| {
            codes.key_code(LabelKey::Status(Status::from_number(number)))
        }),
        ColumnVector::Kind(array) => fill_small(array, table, rows, out, |number| {
            codes.key_code(LabelKey::Kind(Kind::from_number(number)))
        }),
        ColumnVector::Sparse(items) => {
            let mut nested = NestedCodes::default();
            for_each_first(items, rows, |at, value| out[at] = nested.code(codes, value));
        }
        _ => fill_with(codes, rows, out, |row| vector.first(row)),
    }
}

fn fill_text(
    array: &DictionaryArray<Int32Type>,
    table: &mut [u32],
    codes: &mut ValueDictionary,
    rows: &[u32],
    out: &mut [u32],
) {
    let texts = array.values().as_string::<i32>();
    let keys: &[i32] = array.keys().values();
    let mut put = |out: &mut u32, row: u32| {
        let key = keys[row as usize] as usize;
        let code = table[key];
        if code != UNKNOWN {
            *out = code;
        } else if texts.is_valid(key) {
            table[key] = codes.text(texts.value(key));
            *out = table[key];
        }
    };
    match array.keys().nulls().filter(|nulls| nulls.null_count() > 0) {
        None => out.iter_mut().zip(rows).for_each(|(out, row)| put(out, *row)),
        Some(nulls) => {
            for (out, row) in out.iter_mut().zip(rows) {
                if nulls.is_valid(*row as usize) {
                    put(out, *row);
                }
            }
        }
    }
}

fn fill_with<'v>(
    codes: &mut ValueDictionary,
    rows: &[u32],
    out: &mut [u32],
    value_of: impl Fn(usize) -> Option<Value<'v>>,
) {
    let mut last: Option<(Value<'_>, u32)> = None;
    for (out, row) in out.iter_mut().zip(rows) {
        let Some(value) = value_of(*row as usize) else { continue };
        *out = match last {
            Some((seen, code)) if seen == value => code,
            _ => {
                let code = codes.code(value);
                last = Some((value, code));
                code
            }
        };
    }
}

fn fill_small(
    array: &Int32Array,
    table: &mut [u32],
    rows: &[u32],
    out: &mut [u32],
    mut code_of: impl FnMut(i32) -> u32,
) {
    for (out, row) in out.iter_mut().zip(rows) {
        let row = *row as usize;
        if array.is_null(row) {
            continue;
        }
        // Treat all unknown numbers as the largest.
        let number = usize::try_from(array.value(row)).unwrap_or_default().min(SMALL - 1);
        let code = &mut table[number];
        if *code == UNKNOWN {
            *code = code_of(number as i32);
        }
        *out = *code;
    }
}

/// Calls `take` for each row that has a value, with the position of the row in `rows` and its first value. `items` and
/// `rows` are ascending.
pub(crate) fn for_each_first<'v>(
    items: &[(u32, Value<'v>)],
    rows: &[u32],
    mut take: impl FnMut(usize, Value<'v>),
) {
    let Some(start) = rows.first() else { return };
    let mut next = items.partition_point(|(row, _)| row < start);
    for (at, row) in rows.iter().enumerate() {
        while items.get(next).is_some_and(|(other, _)| other < row) {
            next += 1;
        }
        match items.get(next) {
            Some((other, value)) if other == row => take(at, *value),
            Some(_) => {}
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(vectors: Vec<ColumnVector<'_>>, rows: &[u32]) -> Vec<LabelKey> {
        let mut codes = ValueDictionary::new(100, 1000);
        let mut out = Vec::new();
        let values = Values { vectors, default_value: None };
        DictionaryEncoder::new(values).unwrap().fill(&mut codes, rows, &mut out);
        out.into_iter().map(|code| codes.key(code).clone()).collect()
    }

    #[test]
    fn the_first_vector_with_a_value_counts() {
        let text: DictionaryArray<Int32Type> = [Some("a"), None, None, Some("a")].into_iter().collect();
        let sparse = vec![(0, Value::Int(1)), (1, Value::Int(2)), (1, Value::Int(3)), (3, Value::Bool(true))];
        let found = keys(vec![ColumnVector::Text(&text), ColumnVector::Sparse(sparse)], &[0, 1, 2, 3]);
        assert_eq!(found, [LabelKey::text("a"), LabelKey::Int(2), LabelKey::Nil, LabelKey::text("a")]);
    }

    #[test]
    fn rows_are_picked() {
        let numbers = Int32Array::from(vec![0, 1, 2, 5]);
        let found = keys(vec![ColumnVector::Status(&numbers)], &[1, 2]);
        assert_eq!(found, [LabelKey::Status(Status::Ok), LabelKey::Status(Status::Error)]);
        let found = keys(vec![ColumnVector::Kind(&numbers)], &[0, 3]);
        assert_eq!(found, [LabelKey::Kind(Kind::Unspecified), LabelKey::Kind(Kind::Consumer)]);
        let found = keys(vec![ColumnVector::Sparse(vec![(1, Value::Int(7)), (3, Value::Int(8))])], &[2, 3]);
        assert_eq!(found, [LabelKey::Nil, LabelKey::Int(8)]);
    }

    #[test]
    fn room_is_bounded_by_number_and_by_bytes() {
        let mut codes = ValueDictionary::new(2, 10);
        assert_eq!([codes.text("a"), codes.text("b"), codes.text("c"), codes.text("b")], [1, 2, DROPPED, 2]);
        let mut codes = ValueDictionary::new(20, 10);
        assert_eq!([codes.text("0123456789"), codes.text("b"), codes.code(Value::Int(1))], [1, DROPPED, 2]);
    }
}
