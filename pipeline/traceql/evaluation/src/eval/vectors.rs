//! Tests whole vectors: the hot path of filters.
//! Tests each text of a dictionary once, and numbers in loops without branches.

use arrow::array::{Array, AsArray, DictionaryArray, FixedSizeBinaryArray, Int32Array, StringArray};
use arrow::buffer::NullBuffer;
use arrow::datatypes::Int32Type;
use vivace_traceql_syntax::ast::{Kind, Status};

use super::mask::Mask;
use super::predicate::{Predicate, TextTest};
use crate::{ColumnVector, EvalError, Spans, Value};

/// Numbers tested at once that cost as much as one row tested by itself.
const ROWS_PER_TICK: usize = 64;

/// Rows that have a value in the vector.
pub(super) fn present(vector: &ColumnVector<'_>, rows: usize) -> Mask {
    let nulls = match vector {
        ColumnVector::Text(texts) if texts.values().null_count() > 0 => texts.logical_nulls(),
        ColumnVector::Text(texts) => texts.nulls().cloned(),
        ColumnVector::Int(numbers) | ColumnVector::Duration(numbers) => numbers.nulls().cloned(),
        ColumnVector::Float(numbers) => numbers.nulls().cloned(),
        ColumnVector::Bool(flags) => flags.nulls().cloned(),
        ColumnVector::Status(numbers) | ColumnVector::Kind(numbers) | ColumnVector::Small(numbers) => {
            numbers.nulls().cloned()
        }
        ColumnVector::Id(ids) => ids.nulls().cloned(),
        ColumnVector::Sparse(items) => {
            let mut mask = Mask::none(rows);
            items.iter().for_each(|(row, _)| mask.set(*row as usize));
            return mask;
        }
    };
    nulls.map_or_else(|| Mask::all(rows), |nulls| Mask::from_buffer(nulls.inner()))
}

/// Rows with a value that meets the predicate or, if `invert`, with a value that does not. Only rows `within` have to
/// be correct.
pub(super) fn any(
    vector: &ColumnVector<'_>,
    predicate: &Predicate,
    invert: bool,
    within: Option<&Mask>,
    spans: &Spans<'_>,
) -> Result<Mask, EvalError> {
    let rows = spans.rows();
    spans.tick(rows / ROWS_PER_TICK)?;
    Ok(match vector {
        ColumnVector::Text(texts) => match &predicate.texts {
            Some(test) => text(texts, test, invert, within, spans)?,
            None => constant(vector, invert, rows),
        },
        ColumnVector::Int(numbers) | ColumnVector::Duration(numbers) => match predicate.numbers {
            Some(test) => {
                let ((low, high), negate) = (test.ints, test.negate ^ invert);
                let mask = Mask::of(numbers.values(), |value| ((low <= value) & (value <= high)) ^ negate);
                valid(mask, numbers.nulls())
            }
            None => constant(vector, invert, rows),
        },
        ColumnVector::Float(numbers) => match predicate.numbers {
            Some(test) => {
                let ((low, high), negate) = (test.floats, test.negate ^ invert);
                let mask = Mask::of(numbers.values(), |value| ((low <= value) & (value <= high)) ^ negate);
                valid(mask, numbers.nulls())
            }
            None => constant(vector, invert, rows),
        },
        ColumnVector::Small(numbers) => match predicate.numbers {
            Some(test) => {
                let ((low, high), negate) = (small(test.ints), test.negate ^ invert);
                let mask = Mask::of(numbers.values(), |value| ((low <= value) & (value <= high)) ^ negate);
                valid(mask, numbers.nulls())
            }
            None => constant(vector, invert, rows),
        },
        ColumnVector::Bool(flags) => match predicate.flags.map(|flag| flag ^ invert) {
            [false, true] => valid(Mask::from_buffer(flags.values()), flags.nulls()),
            [true, false] => valid(Mask::from_buffer(flags.values()).not(), flags.nulls()),
            [same, _] => constant(vector, same, rows),
        },
        ColumnVector::Status(numbers) => {
            named(numbers, predicate.statuses, Status::ALL.len(), invert, |n| Status::from_number(n) as u8)
        }
        ColumnVector::Kind(numbers) => {
            named(numbers, predicate.kinds, Kind::ALL.len(), invert, |n| Kind::from_number(n) as u8)
        }
        ColumnVector::Id(ids) => id(ids, predicate, invert, within),
        ColumnVector::Sparse(items) => sparse(items, predicate, invert, within, spans)?,
    })
}

fn sparse(
    items: &[(u32, Value<'_>)],
    predicate: &Predicate,
    invert: bool,
    within: Option<&Mask>,
    spans: &Spans<'_>,
) -> Result<Mask, EvalError> {
    let mut mask = Mask::none(spans.rows());
    // Spans of one resource share its values: a large one is tested once, not once for each of them.
    let mut last: Option<(Value<'_>, bool)> = None;
    for (row, value) in items {
        let met = match (*value, last, &predicate.texts) {
            (Value::Text(text), Some((Value::Text(tested), met)), _) if std::ptr::eq(text, tested) => met,
            (Value::Nested(nested), Some((Value::Nested(tested), met)), _) if nested == tested => met,
            (Value::Nested(_), ..) if within.is_some_and(|within| !within.get(*row as usize)) => continue,
            (Value::Nested(nested), _, Some(test)) => {
                let text = nested.text();
                spans.tick(text.len())?;
                last.insert((*value, holds(test, &text, spans)? != invert)).1
            }
            _ => {
                spans.tick(predicate.units(*value))?;
                last.insert((*value, predicate.holds(*value) != invert)).1
            }
        };
        if met {
            mask.set(*row as usize);
        }
    }
    Ok(mask)
}

/// The result if all values give the same answer.
fn constant(vector: &ColumnVector<'_>, holds: bool, rows: usize) -> Mask {
    if holds { present(vector, rows) } else { Mask::none(rows) }
}

fn valid(mut mask: Mask, nulls: Option<&NullBuffer>) -> Mask {
    if let Some(nulls) = nulls.filter(|nulls| nulls.null_count() > 0) {
        mask.and(&Mask::from_buffer(nulls.inner()));
    }
    mask
}

/// An interval of 64 bits as one of 32.
fn small((low, high): (i64, i64)) -> (i32, i32) {
    let (least, most) = (i64::from(i32::MIN), i64::from(i32::MAX));
    if low > high || low > most || high < least {
        return (i32::MAX, i32::MIN);
    }
    (low.max(least) as i32, high.min(most) as i32)
}

fn text(
    texts: &DictionaryArray<Int32Type>,
    test: &TextTest,
    invert: bool,
    within: Option<&Mask>,
    spans: &Spans<'_>,
) -> Result<Mask, EvalError> {
    let values = texts.values().as_string::<i32>();
    let keys = texts.keys();
    // The dictionary may cover a whole block while only a few rows are left.
    if let Some(within) = within.filter(|within| within.count() < values.len()) {
        let mut mask = Mask::none(keys.len());
        for row in within.rows().filter(|row| keys.is_valid(*row as usize)) {
            let key = keys.value(row as usize) as usize;
            if values.is_valid(key) && holds(test, values.value(key), spans)? != invert {
                mask.set(row as usize);
            }
        }
        return Ok(mask);
    }

    let hits = hits(values, test, invert, spans)?;
    let mut found = hits.iter().enumerate().filter(|(_, hit)| **hit).map(|(key, _)| key as i32);
    let mask = match (found.next(), found.next()) {
        (None, _) => return Ok(Mask::none(keys.len())),
        (Some(only), None) => Mask::of(keys.values(), |key| key == only),
        _ if hits.iter().all(|hit| *hit) => Mask::all(keys.len()),
        _ => Mask::of(keys.values(), |key| hits.get(key as usize).is_some_and(|hit| *hit)),
    };
    Ok(valid(mask, keys.nulls()))
}

/// For each string of a dictionary: whether it passes the test or, if `invert`, fails it.
fn hits(
    values: &StringArray,
    test: &TextTest,
    invert: bool,
    spans: &Spans<'_>,
) -> Result<Vec<bool>, EvalError> {
    let hit = |key: usize| Ok(values.is_valid(key) && holds(test, values.value(key), spans)? != invert);
    let (pattern, expected) = match test {
        TextTest::Pattern(pattern, expected) if values.null_count() == 0 => (pattern, *expected),
        _ => return (0..values.len()).map(hit).collect(),
    };

    spans.tick(values.len())?;
    let hit_without_match = expected == invert;
    let mut hits = vec![hit_without_match; values.len()];
    for key in pattern.candidates(values) {
        hits[key] = hit(key)?;
    }
    Ok(hits)
}

fn holds(test: &TextTest, text: &str, spans: &Spans<'_>) -> Result<bool, EvalError> {
    spans.tick(test.units(text))?;
    Ok(test.holds(text))
}

/// Statuses and kinds: `met` has a bit for each of the `count` numbers that OTLP names.
fn named(numbers: &Int32Array, met: u8, count: usize, invert: bool, known: impl Fn(i32) -> u8) -> Mask {
    let all = ((1_u16 << count) - 1) as u8;
    let met = if invert { !met & all } else { met };
    let single = |bits: u8| (bits.count_ones() == 1 && bits != 1).then(|| bits.trailing_zeros() as i32);
    let mask = if met == 0 {
        Mask::none(numbers.len())
    } else if met == all {
        Mask::all(numbers.len())
    } else if let Some(only) = single(met) {
        Mask::of(numbers.values(), |number| number == only)
    } else if let Some(other) = single(all & !met) {
        Mask::of(numbers.values(), |number| number != other)
    } else {
        Mask::of(numbers.values(), |number| met >> known(number) & 1 == 1)
    };
    valid(mask, numbers.nulls())
}

fn id(ids: &FixedSizeBinaryArray, predicate: &Predicate, invert: bool, within: Option<&Mask>) -> Mask {
    let exact = match &predicate.texts {
        Some(TextTest::Equal(text)) => bytes(text).map(|bytes| (bytes, !invert)),
        Some(TextTest::NotEqual(text)) => bytes(text).map(|bytes| (bytes, invert)),
        _ => None,
    };
    let holds = |id: &[u8]| match &exact {
        Some((expected, equal)) => (*expected == id) == *equal,
        None => predicate.holds(Value::Id(id)) != invert,
    };
    let mut mask = Mask::none(ids.len());
    let mut test = |row: usize| {
        if ids.is_valid(row) && holds(ids.value(row)) {
            mask.set(row);
        }
    };
    match within {
        Some(within) => within.rows().for_each(|row| test(row as usize)),
        None => (0..ids.len()).for_each(test),
    }
    mask
}

/// Lower-case hex as bytes; none if it is something else.
fn bytes(hex: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    let (pairs, rest) = hex.as_bytes().as_chunks::<2>();
    let pairs = pairs.iter().map(|[high, low]| Some(digit(*high)? << 4 | digit(*low)?));
    pairs.collect::<Option<_>>().filter(|_| rest.is_empty())
}
