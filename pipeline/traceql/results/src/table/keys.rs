//! Numbers groups by their labels. Each value is stored once, and a key is the codes of its values.

use ahash::RandomState;
use indexmap::IndexSet;
use vivace_traceql_evaluation::LabelKey;

/// Bytes of an entry of an [`IndexSet`] beside its item: its hash, and its place in a table that is half full.
const ENTRY_BYTES: usize = 24;

/// The keys of some groups, numbered in the order in which they appear.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    values: IndexSet<LabelKey, RandomState>,
    keys: IndexSet<Box<[u32]>, RandomState>,
    bytes: usize,
}

/// The labels of one group.
#[derive(Clone, Copy, Debug)]
pub struct Key<'a> {
    keys: &'a Keys,
    codes: &'a [u32],
}

impl Keys {
    /// The code of a value, which is added if it is new.
    pub(crate) fn code(&mut self, value: &LabelKey) -> u32 {
        let code = self.values.get_index_of(value).unwrap_or_else(|| {
            self.bytes += ENTRY_BYTES + size_of::<LabelKey>() + value.bytes();
            self.values.insert_full(value.clone()).0
        });
        code as u32
    }

    /// The value of a code.
    pub(crate) fn value(&self, code: u32) -> &LabelKey {
        &self.values[code as usize]
    }

    /// The number of the group with these codes, which is added if it is new.
    pub(crate) fn number(&mut self, codes: &[u32]) -> usize {
        self.keys.get_index_of(codes).unwrap_or_else(|| {
            self.bytes += ENTRY_BYTES + size_of::<Box<[u32]>>() + size_of_val(codes);
            self.keys.insert_full(codes.into()).0
        })
    }

    /// The key of the group with this number.
    pub(crate) fn key(&self, number: usize) -> Key<'_> {
        Key { keys: self, codes: &self.keys[number] }
    }

    /// Estimated bytes of memory.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// All values that have a code.
    pub(crate) fn into_values(self) -> impl Iterator<Item = LabelKey> {
        self.values.into_iter()
    }
}

impl<'a> Key<'a> {
    /// The label at a position.
    #[inline]
    #[must_use]
    pub fn label(self, position: usize) -> &'a LabelKey {
        self.keys.value(self.codes[position])
    }

    /// All labels, in their order.
    pub fn labels(self) -> impl ExactSizeIterator<Item = &'a LabelKey> {
        self.codes.iter().map(move |code| self.keys.value(*code))
    }
}
