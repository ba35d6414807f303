//! How the rules read spans: one field of all spans at a time, so that a column is judged once for each distinct value.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::num::NonZeroU64;

use ahash::RandomState;

/// Spans, as columns or as messages. A field that was not read counts as absent.
pub trait SpanTable<'a> {
    /// Why a field cannot be read.
    type Error;

    /// OTLP's number of the kind of each span.
    fn kinds(&self) -> &[u8];

    /// OTLP's number of the status of a span.
    fn status(&self, row: usize) -> i32;

    /// Why a span failed; empty if it does not say.
    fn reason(&self, row: usize) -> String;

    /// Fills each empty row with the first result that `read` gives for its values. Equal values may share one call.
    /// Returns false if it is known that no span has the field.
    ///
    /// # Errors
    /// If the field is damaged.
    fn fill<T: Copy>(
        &self,
        field: Field,
        rows: &mut [Option<T>],
        read: impl FnMut(Scalar<'a>) -> Option<T>,
    ) -> Result<bool, Self::Error>;

    /// For each span, the first result that `read` gives for one of these fields.
    ///
    /// # Errors
    /// As [`Self::fill`].
    fn first<T: Copy>(
        &self,
        fields: &[Field],
        mut read: impl FnMut(Scalar<'a>) -> Option<T>,
    ) -> Result<Vec<Option<T>>, Self::Error> {
        let mut rows = vec![None; self.kinds().len()];
        for field in fields {
            self.fill(*field, &mut rows, &mut read)?;
        }
        Ok(rows)
    }
}

/// A property of a span.
#[derive(Clone, Copy, Debug)]
pub enum Field {
    /// Its name.
    Name,
    /// The name of the library that made it.
    Library,
    /// The names of its events.
    EventName,
    /// The number of its events that have one of these names. It may be absent instead of 0.
    EventCount(&'static [&'static str]),
    /// The number of its links. It is absent instead of 0.
    LinkCount,
    /// One of its attributes.
    Span(&'static str),
    /// One of its attributes, or the elements if that is a list.
    Elements(&'static str),
    /// An attribute of its resource.
    Resource(&'static str),
}

/// A value that the rules understand. Other values, and large ones, count as absent.
#[derive(Clone, Copy, Debug, Hash)]
pub enum Scalar<'a> {
    /// A string.
    Text(&'a str),
    /// A number without its fraction.
    Number(i64),
}

/// A string for some of the spans.
#[derive(Debug, Default)]
pub struct TextColumn<'a> {
    /// The distinct strings.
    pub texts: Vec<Cow<'a, str>>,
    /// For each span, the position of its string.
    pub rows: Vec<Option<u32>>,
}

/// Distinct strings, numbered as they come.
#[derive(Default)]
pub(super) struct Dictionary<'a> {
    pub(super) texts: Vec<Cow<'a, str>>,
    numbers: HashMap<Cow<'a, str>, u32, RandomState>,
}

impl<'a> Scalar<'a> {
    /// None for a number, and for the empty string.
    pub(super) const fn text(self) -> Option<&'a str> {
        match self {
            Self::Text(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    /// Some senders write numbers as strings.
    pub(super) fn number(self) -> Option<i64> {
        match self {
            Self::Text(text) => text.parse().ok(),
            Self::Number(number) => Some(number),
        }
    }

    /// The value as a string.
    #[must_use]
    pub fn to_text(self) -> Cow<'a, str> {
        match self {
            Self::Text(text) => text.into(),
            Self::Number(number) => number.to_string().into(),
        }
    }
}

impl<'a> TextColumn<'a> {
    /// The values of a field as strings.
    ///
    /// # Errors
    /// As [`SpanTable::fill`].
    pub fn of<S: SpanTable<'a>>(spans: &S, field: Field) -> Result<Self, S::Error> {
        let mut dictionary = Dictionary::default();
        let rows = spans.first(&[field], |value| Some(dictionary.number(value.to_text())))?;
        Ok(Self { texts: dictionary.texts, rows })
    }

    /// The same, with the empty string for the spans that have none.
    #[must_use]
    pub fn or_empty(mut self) -> Self {
        let empty = self.texts.iter().position(|text| text.is_empty()).unwrap_or_else(|| {
            self.texts.push("".into());
            self.texts.len() - 1
        });
        for row in &mut self.rows {
            row.get_or_insert(empty as u32);
        }
        self
    }
}

impl<'a> Dictionary<'a> {
    pub(super) fn number(&mut self, text: Cow<'a, str>) -> u32 {
        *self.numbers.entry(text).or_insert_with_key(|text| {
            self.texts.push(text.clone());
            self.texts.len() as u32 - 1
        })
    }
}

/// For each span, a hash of its first value in each list of fields; 0 if all are absent or empty.
///
/// # Errors
/// As [`SpanTable::fill`].
pub fn fingerprints<'a, S: SpanTable<'a>>(spans: &S, lists: &[&[Field]]) -> Result<Vec<u64>, S::Error> {
    let mut combined = vec![0; spans.kinds().len()];
    let mut hashes = vec![None; combined.len()];
    let hasher = RandomState::with_seeds(0, 0, 0, 0);

    for (position, fields) in lists.iter().enumerate() {
        let mut is_present = false;
        for field in *fields {
            is_present |= spans.fill(*field, &mut hashes, |value| match value {
                Scalar::Text("") => None,
                _ => NonZeroU64::new(hasher.hash_one((position, value))),
            })?;
        }

        if is_present {
            for (combined, hash) in combined.iter_mut().zip(&mut hashes) {
                *combined ^= hash.take().map_or(0, NonZeroU64::get);
            }
        }
    }
    Ok(combined)
}

pub(super) fn fingerprint(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
