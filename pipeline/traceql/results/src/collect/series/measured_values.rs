//! Reads the property that a metrics function aggregates, as floats.

use arrow::array::Array;
use vivace_traceql_evaluation::{ColumnVector, Value, Values};

use super::buckets;
use super::dictionary::for_each_first;

/// The first value of each row; NaN if there is none that counts. Times are nanoseconds.
pub(super) fn fill(values: &Values<'_>, rows: &[u32], out: &mut Vec<f64>) {
    out.clear();
    out.resize(rows.len(), f64::NAN);
    // The first vector with a value decides, be it a number or not: so it writes last.
    for vector in values.vectors.iter().rev() {
        fill_vector(vector, rows, out);
    }
}

/// Prepares values for buckets and sketches: a negative one becomes NaN, and a time of zero the shortest time.
pub(super) fn drop_negative(values: &mut [f64], is_time: bool) {
    let zero = if is_time { buckets::TIME_MIN } else { 0.0 };
    for value in values.iter_mut().filter(|value| **value <= 0.0) {
        *value = if *value < 0.0 { f64::NAN } else { zero };
    }
}

fn fill_vector(vector: &ColumnVector<'_>, rows: &[u32], out: &mut [f64]) {
    match vector {
        ColumnVector::Int(array) | ColumnVector::Duration(array) => {
            fill_with(*array, rows, out, |row| array.values()[row] as f64);
        }
        ColumnVector::Small(array) => fill_with(*array, rows, out, |row| f64::from(array.values()[row])),
        ColumnVector::Float(array) => fill_with(*array, rows, out, |row| finite(array.values()[row])),
        ColumnVector::Text(array) => fill_with(*array, rows, out, |_| f64::NAN),
        ColumnVector::Bool(array) => fill_with(*array, rows, out, |_| f64::NAN),
        ColumnVector::Status(array) | ColumnVector::Kind(array) => fill_with(*array, rows, out, |_| f64::NAN),
        ColumnVector::Id(array) => fill_with(*array, rows, out, |_| f64::NAN),
        ColumnVector::Sparse(items) => for_each_first(items, rows, |at, value| {
            out[at] = match value {
                Value::Int(value) | Value::Duration(value) => value as f64,
                Value::Float(value) => finite(value),
                _ => f64::NAN,
            };
        }),
    }
}

/// An infinite value would hide all others of its interval.
fn finite(value: f64) -> f64 {
    if value.is_finite() { value } else { f64::NAN }
}

fn fill_with(array: &dyn Array, rows: &[u32], out: &mut [f64], number: impl Fn(usize) -> f64) {
    match array.logical_nulls().filter(|nulls| nulls.null_count() > 0) {
        None => out.iter_mut().zip(rows).for_each(|(out, row)| *out = number(*row as usize)),
        Some(nulls) => {
            for (out, row) in out.iter_mut().zip(rows) {
                if nulls.is_valid(*row as usize) {
                    *out = number(*row as usize);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{DictionaryArray, Float64Array, Int64Array};
    use arrow::datatypes::Int32Type;

    use super::*;

    #[test]
    fn only_numbers_count_and_the_first_value_hides_others() {
        let text: DictionaryArray<Int32Type> = [Some("a"), None, None, None].into_iter().collect();
        let ints = Int64Array::from(vec![Some(5), Some(1), None, None]);
        let floats = Float64Array::from(vec![None, None, Some(0.5), Some(f64::INFINITY)]);
        let vectors = vec![ColumnVector::Text(&text), ColumnVector::Int(&ints), ColumnVector::Float(&floats)];
        let mut out = Vec::new();
        fill(&Values { vectors, default_value: None }, &[0, 1, 2, 3], &mut out);
        let numbers = out.into_iter().map(|value| Some(value).filter(|value| !value.is_nan()));
        assert_eq!(numbers.collect::<Vec<_>>(), [None, Some(1.0), Some(0.5), None]);
    }
}
