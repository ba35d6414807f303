//! Dictionary columns, from a number for each row and the values that the numbers refer to.

use std::hash::Hash;
use std::sync::Arc;

use arrow::array::{ArrayRef, DictionaryArray, PrimitiveArray};
use arrow::buffer::ScalarBuffer;
use arrow::datatypes::Int32Type;
use hashbrown::HashMap;
use vivace_parquet::{NULL, nulls_by};

/// With more than this many values for each row, a hash map is cheaper than a table of all values.
const TABLE_VALUES_PER_ROW_MAX: usize = 16;

/// Builds a dictionary column from one number per row, [`NULL`] for none, and the values they refer to.
pub fn dictionary_column(mut numbers: Vec<i32>, values: ArrayRef) -> ArrayRef {
    let nulls = nulls_by(&numbers, |number| number != NULL);
    numbers.iter_mut().for_each(|number| *number = (*number).max(0));
    let keys = PrimitiveArray::<Int32Type>::new(ScalarBuffer::from(numbers), nulls);
    Arc::new(DictionaryArray::try_new(keys, values).expect("numbers come from the interner of the values"))
}

/// Numbers the values in use from 0, in order of first use, and calls `used` with the old number of each. The old
/// numbers are below `values`; [`NULL`] stays.
pub(crate) fn renumber(numbers: &mut [i32], values: usize, mut used: impl FnMut(u32)) {
    let mut count = 0;
    let mut replace = |number: &mut i32, new: &mut i32| {
        if *new == NULL {
            used(*number as u32);
            *new = count;
            count += 1;
        }
        *number = *new;
    };
    let is_sparse = numbers.len() * TABLE_VALUES_PER_ROW_MAX < values;
    let numbers = numbers.iter_mut().filter(|number| **number != NULL);
    if is_sparse {
        let mut new = HashMap::new();
        numbers.for_each(|number| replace(number, new.entry(*number).or_insert(NULL)));
    } else {
        let mut new = vec![NULL; values];
        numbers.for_each(|number| replace(number, &mut new[*number as usize]));
    }
}

/// The number of each value, and the distinct values in order of first use.
pub(super) fn numbered<T: Copy + Eq + Hash>(values: &[T]) -> (Vec<i32>, Vec<T>) {
    let (mut known, mut distinct) = (HashMap::new(), Vec::new());
    let number = |value: &T| {
        *known.entry(*value).or_insert_with(|| {
            distinct.push(*value);
            distinct.len() as i32 - 1
        })
    };
    (values.iter().map(number).collect(), distinct)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_numbered_by_first_use_however_many_there_are() {
        for values in [10, 10_000] {
            let (mut numbers, mut used) = ([7, NULL, 0, 7, 9, 0], Vec::new());
            renumber(&mut numbers, values, |number| used.push(number));
            assert_eq!((numbers, used), ([0, NULL, 1, 0, 2, 1], vec![7, 0, 9]));
        }
    }
}
