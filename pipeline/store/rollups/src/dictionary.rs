//! Numbers the keys of the tables of errors and of the slowest traces.
//! An entry has the values of several dimensions. It stays encoded, so merging tables parses no value.

use std::cell::OnceCell;

use ahash::RandomState;
use indexmap::IndexSet;
use prost::Message;
use vivace_model::schema::LARGE_VALUE_BYTES;
use vivace_proto::internal::LabelValue;
use vivace_traceql_evaluation::{LabelKey, Value, Values};

/// The number of the entry without values, in which every dimension is unknown.
pub(crate) const UNKNOWN: u32 = 0;
/// Estimated memory of an entry without its bytes.
const ENTRY_BYTES: usize = 64;

/// Distinct entries, numbered in the order of their first use.
#[derive(Clone, Debug)]
pub(crate) struct Dictionary {
    entries: IndexSet<Box<[u8]>, RandomState>,
    bytes: usize,
}

/// Translates the numbers of another dictionary. It copies only the entries that are used.
pub(crate) struct Renumbering<'a> {
    entries: Vec<(&'a [u8], Option<u32>)>,
}

/// Decodes each entry of a dictionary at its first use.
pub(crate) struct Decoder<'a> {
    entries: Vec<&'a [u8]>,
    values: Vec<OnceCell<Vec<Option<LabelKey>>>>,
}

#[derive(Message)]
struct StoredEntry {
    #[prost(message, repeated, tag = "1")]
    values: Vec<StoredValue>,
}

#[derive(Message)]
struct StoredValue {
    /// Empty for `nil`, and absent if the value is unknown.
    #[prost(message, optional, tag = "1")]
    known: Option<LabelValue>,
}

impl Default for Dictionary {
    fn default() -> Self {
        Self { entries: IndexSet::from_iter([Box::default()]), bytes: 0 }
    }
}

impl Dictionary {
    /// The number of the entry with these values. None is an unknown value.
    pub(crate) fn add(&mut self, values: impl IntoIterator<Item = Option<LabelKey>>) -> u32 {
        let values = values
            .into_iter()
            .map(|value| StoredValue { known: value.map(|known| known.message().unwrap_or_default()) });
        self.add_encoded(&StoredEntry { values: values.collect() }.encode_to_vec())
    }

    fn add_encoded(&mut self, entry: &[u8]) -> u32 {
        let number = self.entries.get_index_of(entry).unwrap_or_else(|| {
            self.bytes += ENTRY_BYTES + entry.len();
            self.entries.insert_full(entry.into()).0
        });
        number as u32
    }

    /// The encoded entries, by their numbers.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.iter().map(|entry| &**entry)
    }

    /// Estimated bytes of memory.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl<'a> Renumbering<'a> {
    pub(crate) fn new(entries: impl Iterator<Item = &'a [u8]>) -> Self {
        Self { entries: entries.map(|entry| (entry, None)).collect() }
    }

    /// The number that an entry has in `target`, which must be the same in all calls.
    pub(crate) fn number_in(&mut self, target: &mut Dictionary, number: u32) -> u32 {
        let (entry, translated) = &mut self.entries[number as usize];
        *translated.get_or_insert_with(|| target.add_encoded(entry))
    }
}

impl<'a> Decoder<'a> {
    pub(crate) fn new(entries: impl Iterator<Item = &'a [u8]>) -> Self {
        let entries = Vec::from_iter(entries);
        Self { values: vec![OnceCell::new(); entries.len()], entries }
    }

    /// The value at a position of an entry; none if it is unknown, as are all values of an invalid entry.
    pub(crate) fn value(&self, number: u32, position: usize) -> Option<&LabelKey> {
        let values = self.values[number as usize].get_or_init(|| {
            let entry = StoredEntry::decode(self.entries[number as usize]).unwrap_or_default();
            let known = entry.values.into_iter().map(|value| value.known);
            known.map(|known| known.is_some().then(|| LabelKey::of_message(known))).collect()
        });
        values.get(position)?.as_ref()
    }
}

/// The value of a row for filters to test. It is unknown if it is large, nested or repeated.
pub(crate) fn known_value(values: &Values<'_>, row: usize) -> Option<LabelKey> {
    let mut count = 0;
    values.each(row, |_| count += 1);

    match values.first(row) {
        None => Some(LabelKey::Nil),
        Some(Value::Nested(_)) => None,
        Some(Value::Text(text)) if text.len() >= LARGE_VALUE_BYTES => None,
        Some(value) => (count == 1).then(|| LabelKey::of(value)),
    }
}
