//! The span attributes of a batch whose keys have indexes, by their common names.
//! Owns: which value of a span counts: as of a key that repeats, the first. That is the one with the least index.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_model::indexed_keys;
use vivace_traceql_evaluation::{ColumnVector, Value, Values};

/// Key and value by row.
type Rows<'a> = BTreeMap<u32, (&'a str, Value<'a>)>;

/// The first value of each name and row.
#[derive(Debug, Default)]
pub(super) struct FirstValues<'a> {
    /// The number of each key's name; none if the key has no index.
    keys: HashMap<&'a str, Option<usize>, RandomState>,
    numbers: BTreeMap<String, usize>,
    rows: Vec<Rows<'a>>,
}

impl<'a> FirstValues<'a> {
    /// The number of a key's name; none if the key is counted by itself.
    pub(super) fn name_of(&mut self, key: &'a str) -> Option<usize> {
        *self.keys.entry(key).or_insert_with(|| {
            let name = indexed_keys::common_name(key);
            indexed_keys::has_wildcard(&name).then(|| {
                *self.numbers.entry(name.into_owned()).or_insert_with(|| {
                    self.rows.push(Rows::new());
                    self.rows.len() - 1
                })
            })
        })
    }

    /// Adds a value of a key with this name.
    pub(super) fn add(&mut self, name: usize, row: u32, key: &'a str, value: Value<'a>) {
        match self.rows[name].entry(row) {
            Entry::Vacant(first) => {
                first.insert((key, value));
            }
            Entry::Occupied(mut first) if indexed_keys::order(key, first.get().0).is_lt() => {
                first.insert((key, value));
            }
            Entry::Occupied(_) => {}
        }
    }

    /// Each name that has values.
    pub(super) fn by_name(&self) -> impl Iterator<Item = (&str, Values<'a>)> {
        self.numbers.iter().filter(|(_, number)| !self.rows[**number].is_empty()).map(|(name, number)| {
            let values = self.rows[*number].iter().map(|(row, (_, value))| (*row, *value)).collect();
            (name.as_str(), Values { vectors: vec![ColumnVector::Sparse(values)], default_value: None })
        })
    }
}
