//! Tells the tuples of spans apart without making their values, by tabulation hashing: the fingerprint of a row is the
//! sum of a hash for each of its values. A dictionary is hashed once, and an absent column costs nothing.
//!
//! Guarantee: in any batches, rows with equal fingerprints have equal values, but for a chance of 2^-64 for each pair.
//! Equal values may have different fingerprints if they are stored differently.

use ahash::RandomState;
use arrow::array::{Array, AsArray, DictionaryArray};
use arrow::datatypes::Int32Type;
use vivace_traceql_evaluation::{ColumnVector, EvalError, LabelKey, Lists, Spans, Value};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The fingerprint of each row. Of `nestedSetParent` only the sign counts. Those of different dimensions may be added.
/// `parents` has the row of each span's parent, if any dimension is of the parent.
///
/// # Errors
/// [`EvalError::Batch`] for a batch of another form.
pub fn fingerprints(
    spans: &Spans<'_>,
    parents: &[Option<u32>],
    dimensions: &[Attribute],
) -> Result<Vec<u64>, EvalError> {
    let spans = spans.with_lists(Lists::Whole);
    let mut sums = own_fingerprints(&spans, dimensions, false)?;

    if dimensions.iter().any(|dimension| !dimension.is_own()) {
        let as_parents = own_fingerprints(&spans, dimensions, true)?;
        for (row, sum) in sums.iter_mut().enumerate() {
            // A parent without a service has an empty one, unlike a missing parent.
            add(sum, parents[row].map_or(1, |parent| as_parents[parent as usize]));
        }
    }
    Ok(sums)
}

/// Of each row's own values, either in the dimensions of the parent or in the others.
fn own_fingerprints(
    spans: &Spans<'_>,
    dimensions: &[Attribute],
    of_parent: bool,
) -> Result<Vec<u64>, EvalError> {
    let mut sums = vec![0; spans.rows()];
    let mut last_column: Option<&DictionaryArray<Int32Type>> = None;

    for dimension in dimensions.iter().filter(|dimension| dimension.is_own() != of_parent) {
        let vectors = spans.values(&dimension.own())?.vectors;
        if let [ColumnVector::Text(column)] = vectors.as_slice() {
            // An unscoped attribute nearly always has only the column of its scoped spelling.
            let repeats = last_column.replace(*column).is_some_and(|last| std::ptr::eq(last, *column));
            if repeats && matches!(dimension.target, Target::Unscoped(_)) {
                continue;
            }
        }

        for (position, vector) in vectors.iter().enumerate() {
            let name = format!("{of_parent} {}", dimension.target);
            add_vector(
                &mut sums,
                &dimension.target,
                vector,
                xxh3_64_with_seed(name.as_bytes(), position as u64),
            );
        }
    }
    Ok(sums)
}

fn add_vector(sums: &mut [u64], target: &Target, vector: &ColumnVector<'_>, seed: u64) {
    match vector {
        ColumnVector::Text(array) if array.values().as_string_opt::<i32>().is_some() => {
            let texts = array.values().as_string::<i32>().iter();
            let hashes = Vec::from_iter(
                texts.map(|text| text.map_or(0, |text| xxh3_64_with_seed(text.as_bytes(), seed))),
            );
            let keys: &[i32] = array.keys().values();
            add_column(sums, array.keys(), |row| hashes[keys[row] as usize]);
        }
        ColumnVector::Bool(array) => {
            let hashes = [false, true].map(|flag| hash_of(Value::Bool(flag), seed));
            let bits = array.values().values();
            let offset = array.values().offset();
            add_column(sums, *array, |row| {
                hashes[usize::from((bits[(offset + row) / 8] >> ((offset + row) % 8)) & 1)]
            });
        }
        ColumnVector::Int(array) => {
            let numbers: &[i64] = array.values();
            add_column(sums, *array, |row| hash_of_number(numbers[row], seed));
        }
        ColumnVector::Kind(array) | ColumnVector::Status(array) => {
            let numbers: &[i32] = array.values();
            add_column(sums, *array, |row| hash_of_number(numbers[row].into(), seed));
        }
        ColumnVector::Small(array) if *target == Target::Intrinsic(Intrinsic::NestedSetParent) => {
            let hashes = [0, -1].map(|sign| hash_of_number(sign, seed));
            let numbers: &[i32] = array.values();
            add_column(sums, *array, |row| hashes[usize::from(numbers[row] < 0)]);
        }
        ColumnVector::Sparse(items) => {
            for (row, value) in items {
                add(&mut sums[*row as usize], hash_of(*value, !seed));
            }
        }
        _ => {
            for (row, sum) in sums.iter_mut().enumerate() {
                add(sum, vector.first(row).map_or(0, |value| hash_of(value, seed)));
            }
        }
    }
}

/// Adds a hash to each row that is not null.
fn add_column(sums: &mut [u64], column: &dyn Array, hash_at: impl Fn(usize) -> u64) {
    if let Some(nulls) = column.nulls().filter(|nulls| nulls.null_count() > 0) {
        for row in nulls.valid_indices() {
            add(&mut sums[row], hash_at(row));
        }
    } else {
        for (row, sum) in sums.iter_mut().enumerate() {
            add(sum, hash_at(row));
        }
    }
}

#[inline]
pub(super) const fn add(sum: &mut u64, hash: u64) {
    *sum = sum.wrapping_add(hash);
}

/// The finalizer of `SplitMix64`.
#[inline]
pub(super) const fn hash_of_number(number: i64, seed: u64) -> u64 {
    let mut hash = number.cast_unsigned() ^ seed;
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

pub(super) fn hash_of(value: Value<'_>, seed: u64) -> u64 {
    let hasher = RandomState::with_seeds(0, 0, 0, 0);
    let hash = match value {
        Value::Text(text) => return xxh3_64_with_seed(text.as_bytes(), seed),
        Value::Nested(nested) => hasher.hash_one(nested),
        other => !hasher.hash_one(LabelKey::of(other)),
    };
    hash_of_number(hash.cast_signed(), seed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use arrow::array::{ArrayRef, RecordBatch};

    use super::*;

    fn of_teams<const N: usize>(of_resources: [Option<&str>; N], of_spans: [Option<&str>; N]) -> Vec<u64> {
        let columns = [("resource.team", of_resources), ("span.team", of_spans)].map(|(name, teams)| {
            (name, Arc::new(DictionaryArray::<Int32Type>::from_iter(teams)) as ArrayRef)
        });
        let batch = RecordBatch::try_from_iter(columns).unwrap();

        let dimensions = [Attribute::resource("team"), Attribute::new(Target::Unscoped("team".into()))];
        fingerprints(&Spans::without_traces(&batch), &[], &dimensions).unwrap()
    }

    #[test]
    fn fingerprints_go_by_the_values_of_all_scopes_and_not_by_their_codes() {
        let [red, blue] = [Some("red"), Some("blue")];
        let all = of_teams([red, red, blue, None], [red, blue, red, red]);

        assert_eq!(BTreeSet::from_iter(&all).len(), 4);
        assert_eq!(of_teams([blue, red], [red, blue]), [all[2], all[1]]);
    }
}
