//! The tuples of a rollup, as a dictionary-encoded column for each dimension.
//! Owns: finding equal tuples, and keeping dimensions cheap that say nothing new. A column with one value has no codes,
//! and a column that equals the one before it shares its memory and all work on it.

use std::sync::Arc;

use ahash::RandomState;
use hashbrown::HashMap;

use super::TupleValue;

/// Maximum slots per tuple for looking up keys in a dense array. Sparser keys are hashed instead.
const PLACES_PER_TUPLE_MAX: u64 = 16;

/// Each tuple has a value of each dimension, the service first, and then the weight of a span in millionths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tuples {
    len: usize,
    columns: Vec<Arc<Column>>,
}

/// The values of one dimension. None is an unknown value: a map, a large or repeated one, or one of too many.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    values: Vec<Option<TupleValue>>,
    /// For each tuple: an index in `values`. Empty if there is only one value.
    codes: Vec<u32>,
}

/// Tuples, grouped by their values in some columns. Groups are numbered in the order in which they appear.
#[derive(Debug)]
pub(super) struct Groups {
    /// The group of each tuple.
    pub(super) of_tuple: Vec<u32>,
    /// The first tuple of each group.
    pub(super) first_tuples: Vec<u32>,
}

impl Tuples {
    /// None if there is no column for the weights, or if a column has another number of tuples.
    #[must_use]
    pub fn new(len: usize, columns: Vec<Arc<Column>>) -> Option<Self> {
        let fits = |column: &Arc<Column>| column.is_constant() || column.codes.len() == len;
        let is_valid = !columns.is_empty() && columns.iter().all(fits);
        is_valid.then(|| Self::of_columns(len, columns))
    }

    pub(super) fn of_columns(len: usize, mut columns: Vec<Arc<Column>>) -> Self {
        for position in 1..columns.len() {
            if columns[position] == columns[position - 1] {
                columns[position] = Arc::clone(&columns[position - 1]);
            }
        }
        Self { len, columns }
    }

    /// The number of tuples.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there is no tuple.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The columns of the dimensions, and that of the weights.
    #[must_use]
    pub fn columns(&self) -> &[Arc<Column>] {
        &self.columns
    }

    /// Whether the column at this position equals the one before it.
    #[must_use]
    pub fn repeats(&self, position: usize) -> bool {
        position > 0 && Arc::ptr_eq(&self.columns[position], &self.columns[position - 1])
    }

    /// The columns that do not repeat another, with their positions.
    pub(super) fn distinct_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        let columns = self.columns.iter().map(Arc::as_ref).enumerate();
        columns.filter(|(position, _)| !self.repeats(*position))
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        let column_bytes: usize = self.distinct_columns().map(|(_, column)| column.bytes()).sum();
        column_bytes + size_of_val(self.columns.as_slice())
    }

    /// Replaces each column that does not repeat another. The result has `len` tuples.
    pub(super) fn map(&self, len: usize, replace: impl Fn(usize, &Arc<Column>) -> Arc<Column>) -> Self {
        let mut columns: Vec<Arc<Column>> = Vec::with_capacity(self.columns.len());
        for (position, column) in self.columns.iter().enumerate() {
            let replaced = match columns.last() {
                Some(previous) if self.repeats(position) => Arc::clone(previous),
                _ => replace(position, column),
            };
            columns.push(replaced);
        }
        Self::of_columns(len, columns)
    }

    /// These tuples, in this order.
    pub(super) fn select(&self, tuples: &[u32]) -> Self {
        self.map(tuples.len(), |_, column| {
            if column.is_constant() { Arc::clone(column) } else { Arc::new(column.select(tuples)) }
        })
    }

    /// Each tuple once, and the index that each of its own tuples has there.
    pub(super) fn distinct(&self) -> (Self, Vec<u32>) {
        let groups = Groups::by(self.distinct_columns().map(|(_, column)| column), self.len);
        (self.select(&groups.first_tuples), groups.of_tuple)
    }

    /// For each tuple: a key by which those with equal first values sort together, which compresses best.
    pub(super) fn sort_keys(&self) -> Vec<u64> {
        let mut keys = vec![0; self.len];
        let mut possible_keys = 1_u64;

        for (_, column) in self.distinct_columns() {
            let Some(more_keys) = possible_keys.checked_mul(column.values.len() as u64) else { break };
            column.append_digits(&mut keys);
            possible_keys = more_keys;
        }
        keys
    }

    /// The tuples of all parts, one part after the other. They must have the same dimensions.
    pub(super) fn concat(parts: &[&Self]) -> Self {
        let parts: Vec<&Self> = parts.iter().copied().filter(|part| !part.is_empty()).collect();
        let Some(first) = parts.first() else { return Self::default() };

        let mut columns: Vec<Arc<Column>> = Vec::with_capacity(first.columns.len());
        for (position, of_first) in first.columns.iter().enumerate() {
            let is_constant =
                of_first.is_constant() && parts.iter().all(|part| part.columns[position] == *of_first);
            let column = match columns.last() {
                Some(previous) if parts.iter().all(|part| part.repeats(position)) => Arc::clone(previous),
                _ if is_constant => Arc::clone(of_first),
                _ => {
                    let of_parts: Vec<_> =
                        parts.iter().map(|part| (&*part.columns[position], part.len)).collect();
                    Arc::new(Column::concat(&of_parts))
                }
            };
            columns.push(column);
        }
        Self::of_columns(parts.iter().map(|part| part.len).sum(), columns)
    }
}

impl Column {
    /// A column in which all tuples have the same value.
    #[must_use]
    pub fn constant(value: Option<TupleValue>) -> Self {
        Self { values: vec![value], codes: Vec::new() }
    }

    /// The inverse of [`Self::values`] and [`Self::codes`]. None if they do not fit together.
    #[must_use]
    pub fn new(values: Vec<Option<TupleValue>>, codes: Vec<u32>) -> Option<Self> {
        let is_valid = match values.len() {
            0 => false,
            1 => codes.is_empty(),
            count => !codes.is_empty() && codes.iter().all(|code| (*code as usize) < count),
        };
        is_valid.then_some(Self { values, codes })
    }

    /// A column with a valid code for each tuple.
    pub(super) fn of_codes(mut values: Vec<Option<TupleValue>>, codes: Vec<u32>) -> Self {
        match codes.first() {
            None => Self::constant(Some(TupleValue::NIL)),
            Some(first) if codes.iter().all(|code| code == first) => {
                Self::constant(values.swap_remove(*first as usize))
            }
            Some(_) => Self { values, codes },
        }
    }

    /// The values that its codes stand for.
    #[must_use]
    pub fn values(&self) -> &[Option<TupleValue>] {
        &self.values
    }

    /// For each tuple: an index in [`Self::values`]. Empty if there is only one value.
    #[must_use]
    pub fn codes(&self) -> &[u32] {
        &self.codes
    }

    pub(super) const fn is_constant(&self) -> bool {
        self.codes.is_empty()
    }

    /// The index of a tuple's value in [`Self::values`].
    #[must_use]
    pub fn code(&self, tuple: u32) -> u32 {
        if self.is_constant() { 0 } else { self.codes[tuple as usize] }
    }

    /// The value of a tuple; none if it is unknown.
    #[must_use]
    pub fn value(&self, tuple: u32) -> Option<&TupleValue> {
        self.values[self.code(tuple) as usize].as_ref()
    }

    fn bytes(&self) -> usize {
        let text_bytes: usize = self.values.iter().flatten().map(TupleValue::bytes).sum();
        size_of::<Self>()
            + size_of_val(self.values.as_slice())
            + size_of_val(self.codes.as_slice())
            + text_bytes
    }

    /// Appends the code of each tuple to its key, as one more digit. The keys must have room for it.
    fn append_digits(&self, keys: &mut [u64]) {
        for (key, code) in keys.iter_mut().zip(&self.codes) {
            *key = *key * self.values.len() as u64 + u64::from(*code);
        }
    }

    /// The column of these tuples. It keeps only their values.
    fn select(&self, tuples: &[u32]) -> Self {
        let mut values = Vec::new();
        let mut codes = Vec::with_capacity(tuples.len());
        let mut new_codes: Vec<Option<u32>> = vec![None; self.values.len()];

        for &tuple in tuples {
            let old_code = self.code(tuple) as usize;
            let new_code = new_codes[old_code].get_or_insert_with(|| {
                values.push(self.values[old_code].clone());
                values.len() as u32 - 1
            });
            codes.push(*new_code);
        }
        Self::of_codes(values, codes)
    }

    /// Joins columns, each of which is given with its number of tuples. The result has each value once.
    fn concat(parts: &[(&Self, usize)]) -> Self {
        let mut values = Vec::new();
        let mut codes = Vec::new();
        let mut code_by_value: HashMap<&Option<TupleValue>, u32, RandomState> = HashMap::default();

        for &(part, len) in parts {
            let mut new_codes = Vec::with_capacity(part.values.len());
            for value in &part.values {
                let code = code_by_value.entry(value).or_insert_with(|| {
                    values.push(value.clone());
                    values.len() as u32 - 1
                });
                new_codes.push(*code);
            }

            if part.is_constant() {
                codes.resize(codes.len() + len, new_codes[0]);
            } else {
                codes.extend(part.codes.iter().map(|code| new_codes[*code as usize]));
            }
        }
        Self::of_codes(values, codes)
    }

    /// The same column, but the values of these tuples are unknown. It must not be constant.
    pub(super) fn with_unknown(&self, tuples: &[u32]) -> Self {
        let Self { mut values, mut codes } = self.clone();

        let unknown = values.len() as u32;
        values.push(None);
        for &tuple in tuples {
            codes[tuple as usize] = unknown;
        }
        Self::of_codes(values, codes)
    }
}

impl Groups {
    /// Groups `len` tuples by these columns.
    pub(super) fn by<'a>(columns: impl Iterator<Item = &'a Column>, len: usize) -> Self {
        // The codes of a tuple are the digits of its key. So a column costs a multiplication, and not a hash.
        let mut keys = vec![0_u64; len];
        let mut possible_keys = 1_u64;

        for column in columns.filter(|column| !column.is_constant()) {
            let radix = column.values.len() as u64;
            if possible_keys.checked_mul(radix).is_none() {
                // Few of the possible keys occur, so numbering them makes room for more digits.
                let groups = Self::of_keys(&keys, possible_keys);
                possible_keys = groups.first_tuples.len() as u64;
                keys = groups.of_tuple.into_iter().map(u64::from).collect();
            }

            column.append_digits(&mut keys);
            possible_keys *= radix;
        }
        Self::of_keys(&keys, possible_keys)
    }

    fn of_keys(keys: &[u64], possible_keys: u64) -> Self {
        if possible_keys <= PLACES_PER_TUPLE_MAX * keys.len() as u64 {
            let mut group_by_key = vec![None; possible_keys as usize];
            Self::numbered(keys, |key, new_group| *group_by_key[key as usize].get_or_insert(new_group))
        } else {
            let mut group_by_key: HashMap<u64, u32, RandomState> = HashMap::default();
            group_by_key.reserve(keys.len());
            Self::numbered(keys, |key, new_group| *group_by_key.entry(key).or_insert(new_group))
        }
    }

    /// `group_of` gets a key, and the number of its group in case that it is new.
    fn numbered(keys: &[u64], mut group_of: impl FnMut(u64, u32) -> u32) -> Self {
        let mut of_tuple = Vec::with_capacity(keys.len());
        let mut first_tuples = Vec::new();

        for (tuple, key) in (0..).zip(keys) {
            let new_group = first_tuples.len() as u32;
            let group = group_of(*key, new_group);
            if group == new_group {
                first_tuples.push(tuple);
            }
            of_tuple.push(group);
        }
        Self { of_tuple, first_tuples }
    }
}

#[cfg(test)]
mod tests {
    use vivace_traceql_evaluation::LabelKey;

    use super::*;

    fn column(numbers: impl Iterator<Item = i64>) -> Arc<Column> {
        let columns: Vec<_> =
            numbers.map(|number| Column::constant(Some(TupleValue::Plain(LabelKey::Int(number))))).collect();
        let parts: Vec<_> = columns.iter().map(|column| (column, 1)).collect();
        Arc::new(Column::concat(&parts))
    }

    #[test]
    fn tuples_stay_apart_if_their_codes_do_not_fit_into_one_key() {
        // Only the first column tells the halves apart, and the others have far more than 2^64 combinations.
        let mut columns = vec![column((0..512).map(|tuple| tuple / 256))];
        columns.extend((1..20).map(|shift| column((0..512).map(|tuple| (tuple + shift) % 256))));
        let half = Tuples::of_columns(512, columns);

        let (distinct, numbers) = Tuples::concat(&[&half, &half]).distinct();
        assert_eq!(distinct, half);
        assert!(numbers.into_iter().eq((0..512).chain(0..512)));
    }

    #[test]
    fn absent_and_repeated_dimensions_take_next_to_no_memory() {
        let names = || column(0..10_000);
        let absent = || column(std::iter::repeat_n(0, 10_000));
        let one = Tuples::of_columns(10_000, vec![names()]);
        let four = Tuples::of_columns(10_000, vec![names(), names(), absent(), absent()]);

        assert!(four.bytes() < one.bytes() + 200, "{} bytes", four.bytes());
    }
}
