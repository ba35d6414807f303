//! Folds the attributes of a resource or scope into one large value if they are too large to repeat in each row. Rows
//! share that value, so a megabyte of attributes is stored once, not once per span.
//! Owns: when attributes are folded, folding, and listing the attributes that a projection includes.
//! Does not own: attribute columns, which share their values anyway.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, RecordBatch, RecordBatchOptions};
use arrow::buffer::Buffer;
use arrow::compute::interleave;
use arrow::datatypes::Int8Type;
use arrow::error::ArrowError;
use hashbrown::HashMap;
use vivace_model::scan::{Projection, UNNAMED_MAX};
use vivace_model::schema::{
    AttributeScope, FOLDED_KEY, LARGE, LARGE_VALUE_BYTES, attribute_fields, value_type,
};
use vivace_otlp::value::{AnyValue, entries};
use vivace_otlp::view::put_map_entry;

use super::events_and_links::list;
use super::items::{ItemBuilder, item_bytes};
use super::origins::OwnedAttribute;
use crate::ColumnError;

/// Attributes of a resource or scope as each of its rows has them.
#[derive(Debug)]
pub(crate) struct Folded<'a> {
    listed: Vec<&'a OwnedAttribute>,
    /// An OTLP `KeyValueList`.
    folded: Option<Buffer>,
}

impl<'a> Folded<'a> {
    /// Folds all attributes that are not large values, if together they are too large to repeat in each row.
    pub(crate) fn new(attributes: impl Iterator<Item = &'a OwnedAttribute>) -> Self {
        let mut listed: Vec<_> = attributes.collect();
        let bytes = |attribute: &&OwnedAttribute| item_bytes(&attribute.key, &attribute.value.as_any());
        if listed.iter().map(bytes).sum::<usize>() <= LARGE_VALUE_BYTES {
            return Self { listed, folded: None };
        }
        let mut message = Vec::new();
        listed.retain(|attribute| {
            if attribute.value.large().is_none() {
                put_map_entry(&mut message, &attribute.key, attribute.value.as_any());
            }
            attribute.value.large().is_some()
        });
        Self { listed, folded: (!message.is_empty()).then(|| message.into()) }
    }

    /// The attributes that a projection names. If it includes the full scope, also up to [`UNNAMED_MAX`] others.
    pub(crate) fn projected(
        attributes: &'a [OwnedAttribute],
        scope: AttributeScope,
        projection: &Projection,
        keep: impl Fn(&OwnedAttribute) -> bool,
    ) -> Self {
        let mut filter = AttributeFilter::new(scope, projection);
        let listed = attributes.iter().filter(|attribute| keep(attribute) && filter.includes(&attribute.key));
        Self { listed: listed.collect(), folded: None }
    }

    /// Number of items per row.
    pub(crate) const fn len(&self) -> usize {
        self.listed.len() + self.folded.is_some() as usize
    }

    /// Bytes per row, without large values.
    pub(crate) fn row_bytes(&self) -> usize {
        let listed = self.listed.iter();
        let listed = listed.map(|attribute| item_bytes(&attribute.key, &attribute.value.as_any()));
        listed.sum::<usize>() + usize::from(self.folded.is_some()) * item_bytes(FOLDED_KEY, &AnyValue::Empty)
    }

    pub(crate) fn append_to(&self, items: &mut ItemBuilder) {
        for OwnedAttribute { key, value, .. } in &self.listed {
            items.append(key, value.as_any(), value.large());
        }
        if let Some(folded) = &self.folded {
            items.append_folded(folded);
        }
    }
}

/// Decides which attributes of one resource or scope a projection includes.
struct AttributeFilter<'a> {
    scope: AttributeScope,
    projection: &'a Projection,
    unnamed: usize,
}

impl<'a> AttributeFilter<'a> {
    const fn new(scope: AttributeScope, projection: &'a Projection) -> Self {
        Self { scope, projection, unnamed: 0 }
    }

    fn includes(&mut self, key: &str) -> bool {
        if self.projection.names(self.scope, key) {
            return true;
        }
        let includes = self.projection.scopes.contains(&self.scope) && self.unnamed < UNNAMED_MAX;
        self.unnamed += usize::from(includes);
        includes
    }
}

/// Whether a list has a folded item.
pub fn any_folded(lists: &ArrayRef) -> bool {
    let kinds = lists.as_list_opt::<i32>().and_then(|lists| lists.values().as_struct_opt());
    let kinds = kinds.and_then(|items| items.column_by_name("type")?.as_primitive_opt::<Int8Type>());
    kinds.is_some_and(|kinds| kinds.values().contains(&value_type::FOLDED))
}

/// The rows with folded attributes listed, as far as the projection includes them. A query misses those that are not
/// listed.
///
/// # Errors
/// [`ColumnError::Value`] if a folded item is damaged.
pub fn unfolded(batch: &RecordBatch, projection: &Projection) -> Result<RecordBatch, ColumnError> {
    let columns = batch.schema_ref().fields().iter().zip(batch.columns()).map(|(field, array)| {
        let scope = AttributeScope::ALL.into_iter().find(|scope| scope.overflow() == field.name());
        let listed = scope.map_or_else(|| Ok(Arc::clone(array)), |scope| unfold(array, scope, projection));
        listed.map_err(|error| ColumnError::value(field.name(), error.to_string()))
    });
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), columns.collect::<Result<_, _>>()?, &options)
        .map_err(ColumnError::batch)
}

/// The lists of a scope, with folded items replaced by the attributes that the projection includes.
///
/// # Errors
/// [`ArrowError`] if a folded item is damaged.
pub(crate) fn unfold(
    lists: &ArrayRef,
    scope: AttributeScope,
    projection: &Projection,
) -> Result<ArrayRef, ArrowError> {
    if !any_folded(lists) {
        return Ok(Arc::clone(lists));
    }
    let damaged = || ArrowError::InvalidArgumentError("folded attributes are damaged".into());
    let own = lists.as_list::<i32>();
    let items = own.values().as_struct();
    let kinds = items.column_by_name("type").and_then(|kinds| kinds.as_primitive_opt::<Int8Type>());
    let large = items.column_by_name(LARGE).and_then(|large| large.as_binary_view_opt());
    let (kinds, large) = kinds.zip(large).ok_or_else(damaged)?;
    let mut unfolded =
        Unfolder { large, scope, projection, items: ItemBuilder::default(), known: HashMap::new() };
    let (mut places, mut lengths, mut added) = (Vec::new(), Vec::with_capacity(own.len()), 0);
    for row in 0..own.len() {
        let before = places.len();
        let offsets = own.value_offsets();
        let range = if own.is_valid(row) { offsets[row]..offsets[row + 1] } else { 0..0 };
        for item in range.start as usize..range.end as usize {
            if kinds.value(item) == value_type::FOLDED {
                let found = unfolded.of(item, &mut added).ok_or_else(damaged)?;
                places.extend(found.map(|item| (1, item)));
            } else {
                places.push((0, item));
            }
        }
        lengths.push(places.len() - before);
    }
    let items = unfolded.items.finish();
    let values = interleave(&[own.values().as_ref(), items.as_ref()], &places)?;
    Ok(Arc::new(list(attribute_fields(), lengths.into_iter(), values)))
}

/// Lists folded attributes, once per folded value.
struct Unfolder<'a> {
    large: &'a BinaryViewArray,
    scope: AttributeScope,
    projection: &'a Projection,
    items: ItemBuilder,
    /// Item ranges by the view of the folded value.
    known: HashMap<u128, std::ops::Range<usize>>,
}

impl Unfolder<'_> {
    /// The range of a folded item's attributes. `added` counts the items listed so far. None if the value is damaged.
    fn of(&mut self, item: usize, added: &mut usize) -> Option<std::ops::Range<usize>> {
        let view = *self.large.views().get(item).filter(|_| self.large.is_valid(item))?;
        if let Some(known) = self.known.get(&view) {
            return Some(known.clone());
        }
        let first = *added;
        let mut filter = AttributeFilter::new(self.scope, self.projection);
        for entry in entries(self.large.value(item)) {
            let (key, value) = entry.ok()?;
            let key = std::str::from_utf8(key).ok()?;
            value.check_nested().ok()?;
            if filter.includes(key) {
                self.items.append(key, value, None);
                *added += 1;
            }
        }
        self.known.insert(view, first..*added);
        Some(first..*added)
    }
}
