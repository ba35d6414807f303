//! The names of attributes, and the values of those that have few.
//! Owns: how many are kept, and their pages. Does not own: what a lookup makes of them (`tags`).
//! Guarantee: an attribute has all its values, or none.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use prost::{DecodeError, Message};
use vivace_proto::internal::LabelValue;
use vivace_traceql_evaluation::{LabelKey, Value};

use super::distinct::{Attributes, FastMap, Scalar};
use super::keys::{AttributeName, INTRINSIC_SCOPE, KeyHash};
use super::time_bounds::TimeBounds;

/// The number of pages of the section.
pub(super) const PAGES: usize = 17;
/// The first page has all names, without values.
pub(super) const NAMES_PAGE: usize = 0;
/// Each of the other pages has some of the names again, with their values.
pub(super) const VALUE_PAGES: Range<usize> = 1..PAGES;
/// No page is larger before it is compressed.
pub(super) const PAGE_BYTES_MAX: usize = 16 << 20;

/// What a name or a value counts for in the following limits, beside its text.
const ITEM_BYTES: usize = 24;
/// The limit of one attribute's values grows with the spans, from this size to [`ATTRIBUTE_BYTES_MAX`].
const ATTRIBUTE_BYTES_MIN: usize = 8 << 10;
const ATTRIBUTE_BYTES_MAX: usize = 512 << 10;
/// Values are small beside their blocks if they take one byte for this many spans.
const SPANS_PER_BYTE: u64 = 8;
/// Beyond this size of all values, the attributes with the largest values lose them.
const ALL_VALUES_BYTES_MAX: usize = 4 << 20;
/// Beyond this size of all names, none are kept.
const ALL_NAMES_BYTES_MAX: usize = 1 << 20;

/// The names and values of some row groups.
#[derive(Debug, Default)]
pub(super) struct Names {
    attributes: BTreeMap<AttributeName, AttributeSummary>,
    names_bytes: usize,
    /// The sum of [`AttributeSummary::values_bytes`].
    values_bytes: usize,
    /// Some names are unknown, so none are kept.
    incomplete: bool,
}

/// What is known of one attribute.
#[derive(Debug)]
struct AttributeSummary {
    /// When the spans with the attribute ran.
    times: TimeBounds,
    /// The number of its values, with repetitions.
    occurrences: u64,
    /// Each value, and when its spans ran. None if there are too many.
    values: Option<FastMap<LabelKey, TimeBounds>>,
    values_bytes: usize,
}

/// A page of the section, before it is compressed.
#[derive(Message)]
pub(super) struct Page {
    #[prost(message, repeated, tag = "1")]
    pub(super) attributes: Vec<StoredAttribute>,
}

/// An attribute with its [`AttributeSummary`], as it is stored.
#[derive(Message)]
pub(super) struct StoredAttribute {
    #[prost(string, tag = "1")]
    pub(super) scope: String,
    #[prost(string, tag = "2")]
    pub(super) key: String,
    #[prost(message, required, tag = "3")]
    pub(super) times: TimeBounds,
    #[prost(uint64, tag = "4")]
    occurrences: u64,
    /// Encoded [`StoredValues`], so that a lookup decodes only those of its key.
    #[prost(bytes = "bytes", optional, tag = "5")]
    values: Option<Bytes>,
}

/// The values of an attribute, ascending.
#[derive(Message)]
struct StoredValues {
    #[prost(message, repeated, tag = "1")]
    values: Vec<LabelValue>,
    /// For each value: when its spans ran.
    #[prost(message, repeated, tag = "2")]
    times: Vec<TimeBounds>,
}

/// The page with the values of a key, in all scopes.
pub(super) fn page_of(key: &str) -> usize {
    let offset = KeyHash::of(key).0 % VALUE_PAGES.len() as u64;
    VALUE_PAGES.start + offset as usize
}

impl StoredAttribute {
    /// Each value, and when its spans ran. None if the attribute has too many.
    pub(super) fn decode_values(&self) -> Result<Option<Vec<(LabelValue, TimeBounds)>>, DecodeError> {
        let Some(encoded) = self.values.clone() else { return Ok(None) };
        let StoredValues { values, times } = StoredValues::decode(encoded)?;
        Ok(Some(values.into_iter().zip(times).collect()))
    }
}

impl Names {
    /// Notes that some names are unknown, and drops all others.
    pub(super) fn set_incomplete(&mut self) {
        *self = Self { incomplete: true, ..Self::default() };
    }

    pub(super) fn add_row_group(&mut self, attributes: &Attributes<'_>) {
        for (target, distinct) in attributes {
            let Some(name) = AttributeName::of(target) else { continue };

            let mut times = distinct.left_out.unwrap_or(TimeBounds::EMPTY);
            for (_, times_of_value) in &distinct.values {
                times.include(*times_of_value);
            }

            let has_all_values = distinct.left_out.is_none();
            let values = distinct.values.iter().map(|(value, times)| (label_of(value), *times));
            self.add(name, times, distinct.occurrences, has_all_values.then_some(values));
        }
    }

    /// Adds a page of values of another digest.
    pub(super) fn add_page(&mut self, page: Page) -> Result<(), DecodeError> {
        let with_label = |(value, times)| (LabelKey::of_message(Some(value)), times);

        for stored in page.attributes {
            let values = stored.decode_values()?.map(|values| values.into_iter().map(with_label));
            let name = AttributeName { scope: stored.scope.into(), key: stored.key };
            self.add(name, stored.times, stored.occurrences, values);
        }
        Ok(())
    }

    /// Adds occurrences of an attribute. `values` is none if some of them are unknown.
    fn add(
        &mut self,
        name: AttributeName,
        times: TimeBounds,
        occurrences: u64,
        values: Option<impl Iterator<Item = (LabelKey, TimeBounds)>>,
    ) {
        if self.incomplete || self.names_bytes + name.key.len() > ALL_NAMES_BYTES_MAX {
            self.set_incomplete();
            return;
        }

        let summary = self.attributes.entry(name).or_insert_with_key(|name| {
            self.names_bytes += ITEM_BYTES + name.key.len();
            AttributeSummary { times, occurrences: 0, values: Some(FastMap::default()), values_bytes: 0 }
        });
        summary.times.include(times);
        summary.occurrences += occurrences;

        self.values_bytes -= summary.values_bytes;
        match values {
            Some(values) => summary.add_values(values),
            None => summary.drop_values(),
        }
        self.values_bytes += summary.values_bytes;

        self.limit_all_values();
    }

    /// Drops the values of the largest attributes until the others fit.
    fn limit_all_values(&mut self) {
        while self.values_bytes > ALL_VALUES_BYTES_MAX
            && let Some(largest) = self.attributes.values_mut().max_by_key(|summary| summary.values_bytes)
        {
            self.values_bytes -= largest.values_bytes;
            largest.drop_values();
        }
    }

    /// The pages of the section. There are none if some names are unknown.
    pub(super) fn into_pages(self) -> Vec<Page> {
        if self.incomplete {
            return Vec::new();
        }

        let spans = self.span_count();
        let mut pages: Vec<Page> = (0..PAGES).map(|_| Page::default()).collect();
        for (name, summary) in self.attributes {
            let AttributeSummary { times, occurrences, values, values_bytes } = summary;

            // Values are kept if they repeat often, or if they are small beside the blocks.
            let bytes_max =
                ATTRIBUTE_BYTES_MIN.max(occurrences as usize).max((spans / SPANS_PER_BYTE) as usize);
            let keeps_values = values_bytes <= bytes_max || name.scope == INTRINSIC_SCOPE;
            let values = if keeps_values { values.map(encode_values) } else { None };

            let stored = |values: Option<Bytes>| StoredAttribute {
                scope: name.scope.to_string(),
                key: name.key.clone(),
                times,
                occurrences,
                values,
            };
            pages[NAMES_PAGE].attributes.push(stored(None));
            pages[page_of(&name.key)].attributes.push(stored(values));
        }
        pages
    }

    /// About the number of spans. Each span has a name, so the most frequent intrinsic occurs at least that often.
    fn span_count(&self) -> u64 {
        let intrinsics = self.attributes.iter().filter(|(name, _)| name.scope == INTRINSIC_SCOPE);
        intrinsics.map(|(_, summary)| summary.occurrences).max().unwrap_or(0)
    }
}

impl AttributeSummary {
    /// Adds values. If they become too many, all are dropped, and stay so.
    fn add_values(&mut self, added: impl Iterator<Item = (LabelKey, TimeBounds)>) {
        let Some(values) = &mut self.values else { return };

        for (value, times) in added {
            let times_of_value = values.entry(value).or_insert_with_key(|value| {
                self.values_bytes += bytes_of(value);
                times
            });
            times_of_value.include(times);

            if self.values_bytes > ATTRIBUTE_BYTES_MAX {
                self.drop_values();
                return;
            }
        }
    }

    fn drop_values(&mut self) {
        self.values = None;
        self.values_bytes = 0;
    }
}

/// What a value counts for in the limits.
fn bytes_of(value: &LabelKey) -> usize {
    match value {
        LabelKey::Text(text) => ITEM_BYTES + text.len(),
        _ => ITEM_BYTES,
    }
}

fn encode_values(values: FastMap<LabelKey, TimeBounds>) -> Bytes {
    let ascending = BTreeMap::from_iter(values);

    let mut stored = StoredValues::default();
    for (value, times) in &ascending {
        if let Some(message) = value.message() {
            stored.values.push(message);
            stored.times.push(*times);
        }
    }
    stored.encode_to_vec().into()
}

fn label_of(value: &Scalar<'_>) -> LabelKey {
    LabelKey::of(match value {
        Scalar::Bool(flag) => Value::Bool(*flag),
        Scalar::Int(number) => Value::Int(*number),
        Scalar::Float(bits) => Value::Float(f64::from_bits(*bits)),
        Scalar::Text(text) => Value::Text(text),
    })
}
