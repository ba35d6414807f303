//! Interns the strings of one column as long as values repeat.
//! Owns: de-duplication, checking UTF-8 (once per distinct value), when to give up, and whether a column copies
//! or shares the strings.

use std::hash::BuildHasher;
use std::str::Utf8Error;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray};
use arrow::buffer::{Buffer, OffsetBuffer, ScalarBuffer};
use hashbrown::{DefaultHashBuilder, HashTable};

use super::dictionaries::{dictionary_column, renumber};

/// Lookups before it is first decided whether de-duplication pays.
const TRIAL_LOOKUPS: u32 = 1024;

/// Gives each distinct string a number, counted from 0, and keeps them in Arrow's layout.
///
/// If more than half of the looked-up values are new (request ids, SQL with literals), it stops de-duplicating and
/// numbers every value. That is faster, and dictionaries would not make the file smaller.
#[derive(Debug)]
pub struct Interner {
    table: HashTable<u32>,
    hasher: DefaultHashBuilder,
    offsets: Vec<i32>,
    bytes: Vec<u8>,
    lookups: u32,
    /// The number that was found last. Neighbouring spans often have the same value, which then needs no hash.
    last: Option<u32>,
    distinct: bool,
    gives_up: bool,
    /// All values, once [`Self::share`] has moved them here.
    shared: Option<ArrayRef>,
}

impl Default for Interner {
    fn default() -> Self {
        Self {
            table: HashTable::new(),
            hasher: DefaultHashBuilder::default(),
            offsets: vec![0],
            bytes: Vec::new(),
            lookups: 0,
            last: None,
            distinct: true,
            gives_up: true,
            shared: None,
        }
    }
}

impl Interner {
    /// An interner that always de-duplicates.
    pub fn exact() -> Self {
        Self { gives_up: false, ..Self::default() }
    }

    /// The number of `value`. A new value is checked and stored.
    pub fn intern(&mut self, value: &[u8]) -> Result<u32, Utf8Error> {
        if !self.distinct {
            std::str::from_utf8(value)?;
            return Ok(self.push(value));
        }
        self.lookups += 1;
        if let Some(last) = self.last.filter(|last| equal(self.bytes(*last), value)) {
            return Ok(last);
        }
        let hash = self.hasher.hash_one(value);
        let (offsets, bytes) = (&self.offsets, &self.bytes);
        if let Some(&number) = self.table.find(hash, |&number| equal(slice(offsets, bytes, number), value)) {
            self.last = Some(number);
            return Ok(number);
        }
        std::str::from_utf8(value)?;
        let number = self.push(value);
        let (offsets, bytes, hasher) = (&self.offsets, &self.bytes, &self.hasher);
        self.table.insert_unique(hash, number, |&number| hasher.hash_one(slice(offsets, bytes, number)));
        if self.gives_up && self.lookups >= TRIAL_LOOKUPS && self.len() as u32 > self.lookups / 2 {
            self.distinct = false;
            self.table = HashTable::new();
        }
        Ok(number)
    }

    fn push(&mut self, value: &[u8]) -> u32 {
        let number = self.len() as u32;
        self.bytes.extend_from_slice(value);
        self.offsets.push(i32::try_from(self.bytes.len()).expect("a block is sealed long before 2 GiB"));
        number
    }

    /// Number of stored values.
    pub(crate) const fn len(&self) -> usize {
        self.offsets.len() - 1
    }

    /// Whether each value is stored once.
    pub(crate) const fn is_distinct(&self) -> bool {
        self.distinct
    }

    /// The value with that number.
    pub(crate) fn get(&self, number: u32) -> &str {
        std::str::from_utf8(slice(&self.offsets, &self.bytes, number)).expect("checked when it was stored")
    }

    /// The value's bytes, which are valid UTF-8.
    #[inline]
    pub(crate) fn bytes(&self, number: u32) -> &[u8] {
        slice(&self.offsets, &self.bytes, number)
    }

    /// Approximate memory use in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes.capacity() + 4 * self.offsets.capacity() + 5 * self.table.capacity()
    }

    /// A dictionary column from one number per row, [`vivace_parquet::NULL`] for none. It has a copy of the values in
    /// use, or all values if they are shared.
    pub(super) fn column(&self, mut numbers: Vec<i32>) -> ArrayRef {
        let values = self.values_of(&mut numbers);
        dictionary_column(numbers, values)
    }

    /// The values of [`Self::column`]. The numbers are changed to refer to them.
    pub(super) fn values_of(&self, numbers: &mut [i32]) -> ArrayRef {
        self.shared.clone().unwrap_or_else(|| {
            let mut used = Self::default();
            renumber(numbers, self.len(), |number| {
                used.push(self.bytes(number));
            });
            used.into_array()
        })
    }

    /// Moves the values, without copying them, into an array that all later columns share. Afterwards only
    /// [`Self::column`] and [`Self::values_of`] may be called.
    pub(super) fn share(&mut self) {
        self.shared = Some(std::mem::take(self).into_array());
    }

    /// All values as an array, without copying them.
    pub fn into_array(self) -> ArrayRef {
        let offsets = OffsetBuffer::new(ScalarBuffer::from(self.offsets));
        let array = StringArray::try_new(offsets, Buffer::from_vec(self.bytes), None);
        Arc::new(array.expect("every value was checked to be UTF-8"))
    }
}

/// Compares short strings without a function call. Keys and most values have few words.
#[inline]
pub(crate) fn equal(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    // Compare overlapping ends instead of looping, to avoid branch mispredictions.
    match a.len() {
        0 => true,
        1..4 => (a[0], a[a.len() / 2], a[a.len() - 1]) == (b[0], b[a.len() / 2], b[a.len() - 1]),
        4..8 => ends_are_equal::<4>(a, b),
        8..=16 => ends_are_equal::<8>(a, b),
        17..=32 => ends_are_equal::<16>(a, b),
        _ => a == b,
    }
}

/// Compares the first and the last `N` bytes.
#[inline]
fn ends_are_equal<const N: usize>(a: &[u8], b: &[u8]) -> bool {
    (a.first_chunk::<N>() == b.first_chunk()) & (a.last_chunk::<N>() == b.last_chunk())
}

#[inline]
fn slice<'a>(offsets: &[i32], bytes: &'a [u8], number: u32) -> &'a [u8] {
    let number = number as usize;
    &bytes[offsets[number] as usize..offsets[number + 1] as usize]
}

#[cfg(test)]
mod tests {
    use super::*;
    use arrow::array::{Array, AsArray};

    #[test]
    fn equal_values_share_a_number() {
        let mut interner = Interner::default();
        let numbers: Vec<_> = ["a", "b", "", "a", ""].map(|v| interner.intern(v.as_bytes()).unwrap()).into();
        assert_eq!(numbers, [0, 1, 2, 0, 2]);
        assert_eq!(interner.get(1), "b");
        let array = interner.into_array();
        assert_eq!(array.as_string::<i32>().iter().flatten().collect::<Vec<_>>(), ["a", "b", ""]);
    }

    #[test]
    fn columns_copy_the_values_in_use_until_all_are_shared() {
        let mut interner = Interner::default();
        assert_eq!(["a", "b", "c"].map(|value| interner.intern(value.as_bytes()).unwrap()), [0, 1, 2]);
        let values =
            |interner: &Interner| Arc::clone(interner.column(vec![2, 0, 2]).as_any_dictionary().values());
        assert_eq!(values(&interner).as_string::<i32>(), &StringArray::from(vec!["c", "a"]));
        interner.share();
        assert_eq!(values(&interner).as_string::<i32>(), &StringArray::from(vec!["a", "b", "c"]));
        assert!(values(&interner).to_data().ptr_eq(&values(&interner).to_data()));
    }

    #[test]
    fn equality_is_of_all_bytes() {
        let text = b"http.response.header.access-control-allow-origin";
        for len in 0..text.len() {
            assert!(equal(&text[..len], &text[..len]));
            assert!(!equal(&text[..len], &text[..len + 1]));
            for at in 0..len {
                let mut other = text[..len].to_vec();
                other[at] ^= 1;
                assert!(!equal(&text[..len], &other), "{len} {at}");
            }
        }
    }

    #[test]
    fn gives_up_on_values_that_hardly_repeat() {
        let mut interner = Interner::default();
        for n in 0..5000 {
            let number = interner.intern(format!("id-{n}").as_bytes()).unwrap();
            assert_eq!(interner.get(number), format!("id-{n}"));
        }
        assert!(!interner.is_distinct());
        assert_eq!(interner.into_array().len(), 5000);
    }

    #[test]
    fn bad_utf8_is_refused_and_not_stored() {
        let mut interner = Interner::default();
        assert!(interner.intern(b"\xff\xfe").is_err());
        assert_eq!(interner.len(), 0);
    }
}
