//! Collects tags: names of attributes, or values of one attribute.

use std::hash::Hash;

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, ListArray, RecordBatch, StructArray};
use arrow::datatypes::{Int8Type, Int32Type};
use hashbrown::HashSet;
use vivace_model::schema::{AttributeScope, EVENTS, LINKS, value_type};
use vivace_proto::internal::FoundTags;
use vivace_traceql_evaluation::{ColumnVector, EvalError, LabelKey, Lists, Value, Values};
use vivace_traceql_syntax::ast::{Attribute, Kind, Status};

use super::batch::{Batch, missing, mistyped};
use crate::merge::{TAG_SCOPES, TagSets};

/// Collects names or values.
#[derive(Debug)]
pub(super) struct TagsCollector {
    what: What,
    sets: TagSets,
}

#[derive(Debug)]
enum What {
    /// Names of the scope with this index in [`TAG_SCOPES`], or of all scopes.
    Names {
        scope: Option<usize>,
        nothing: bool,
    },
    Values(Attribute),
}

const RESOURCE: usize = 0;
const SPAN: usize = 1;
const EVENT: usize = 2;
const LINK: usize = 3;
const INSTRUMENTATION: usize = 4;

const fn number(scope: AttributeScope) -> usize {
    match scope {
        AttributeScope::Resource => RESOURCE,
        AttributeScope::Span => SPAN,
        AttributeScope::Instrumentation => INSTRUMENTATION,
    }
}

impl TagsCollector {
    pub(super) fn names(scope: Option<&str>, names_max: usize) -> Self {
        let number = scope.and_then(|scope| TAG_SCOPES.iter().position(|name| *name == scope));
        let nothing = scope.is_some() && number.is_none();
        Self { what: What::Names { scope: number, nothing }, sets: TagSets::new(names_max, 0) }
    }

    pub(super) fn values(attribute: &Attribute, values_max: usize) -> Self {
        Self { what: What::Values(attribute.clone()), sets: TagSets::new(0, values_max) }
    }

    pub(super) fn add(&mut self, batch: &Batch<'_>) -> Result<(), EvalError> {
        let What::Values(attribute) = &self.what else { return self.add_names(batch.columns()) };
        // Tag values complete a condition, which tests the elements of a list.
        add_values(&mut self.sets, &batch.values(attribute, Lists::Elements)?);
        Ok(())
    }

    /// Adds the names of the attributes that any row has, if names are collected.
    pub(super) fn add_names(&mut self, columns: &RecordBatch) -> Result<(), EvalError> {
        match self.what {
            What::Names { scope, nothing: false } => add_names(&mut self.sets, scope, columns),
            What::Names { nothing: true, .. } | What::Values(_) => Ok(()),
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.sets.bytes()
    }

    pub(super) fn finish(self) -> FoundTags {
        self.sets.into_found()
    }
}

fn add_names(sets: &mut TagSets, only: Option<usize>, batch: &RecordBatch) -> Result<(), EvalError> {
    let is_selected = |scope| only.is_none_or(|only| only == scope);
    for (field, column) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        let Some((scope, key)) = AttributeScope::parse_column(field.name()) else { continue };
        if is_selected(number(scope)) && column.null_count() < column.len() {
            sets.insert_name(number(scope), key);
        }
    }
    for scope in AttributeScope::ALL.into_iter().filter(|scope| is_selected(number(*scope))) {
        if let Some(column) = batch.column_by_name(scope.overflow()) {
            add_keys(sets, number(scope), column, scope.overflow())?;
        }
    }
    for (scope, name) in [(EVENT, EVENTS), (LINK, LINKS)] {
        let Some(column) = batch.column_by_name(name).filter(|_| is_selected(scope)) else { continue };
        let items = items(column, name)?;
        if let Some(attributes) = items.column_by_name("attributes") {
            add_keys(sets, scope, attributes, name)?;
        }
    }
    Ok(())
}

/// Adds the keys of attribute lists.
fn add_keys(sets: &mut TagSets, scope: usize, lists: &ArrayRef, name: &str) -> Result<(), EvalError> {
    let items = items(lists, name)?;
    if items.is_empty() {
        return Ok(());
    }
    let keys = items.column_by_name("key").and_then(|keys| keys.as_string_opt::<i32>());
    let keys = keys.ok_or_else(|| missing(&format!("{name}.key")))?;
    let types = items.column_by_name("type").and_then(|types| types.as_primitive_opt::<Int8Type>());
    let mut last = None;
    for item in 0..items.len() {
        let empty = types.is_some_and(|types| types.value(item) == value_type::EMPTY);
        let key = keys.value(item);
        // The same key often repeats.
        if !empty && last != Some(key) {
            sets.insert_name(scope, key);
            last = Some(key);
        }
    }
    Ok(())
}

/// All items of the lists, in order.
fn items(lists: &ArrayRef, name: &str) -> Result<StructArray, EvalError> {
    let lists: &ListArray = lists.as_list_opt().ok_or_else(|| mistyped(name))?;
    let offsets = lists.value_offsets();
    let (begin, end) = (offsets[0] as usize, offsets[lists.len()] as usize);
    let items = lists.values().as_struct_opt().ok_or_else(|| mistyped(name))?;
    Ok(items.slice(begin, end - begin))
}

fn add_values(sets: &mut TagSets, values: &Values<'_>) {
    for vector in &values.vectors {
        match vector {
            ColumnVector::Text(array) => add_texts(sets, array),
            ColumnVector::Sparse(pairs) => {
                let mut last = None;
                for (_, value) in pairs {
                    match value {
                        Value::Text(text) => sets.insert_text(text),
                        // Spans of one resource share its values.
                        Value::Nested(nested) if last.replace(nested) == Some(nested) => {}
                        other => sets.insert_value(LabelKey::of(*other)),
                    }
                }
            }
            ColumnVector::Int(array) => add_distinct(sets, *array, |row| array.value(row), LabelKey::Int),
            ColumnVector::Small(array) => {
                add_distinct(sets, *array, |row| array.value(row).into(), LabelKey::Int);
            }
            ColumnVector::Float(array) => {
                let float = |bits| LabelKey::float(f64::from_bits(bits));
                add_distinct(sets, *array, |row| array.value(row).to_bits(), float);
            }
            ColumnVector::Bool(array) => add_distinct(sets, *array, |row| array.value(row), LabelKey::Bool),
            ColumnVector::Duration(array) => {
                add_distinct(sets, *array, |row| array.value(row), LabelKey::Duration);
            }
            ColumnVector::Id(array) => {
                add_distinct(sets, *array, |row| array.value(row), |id| LabelKey::of(Value::Id(id)));
            }
            ColumnVector::Status(array) => {
                let status = |number: i32| LabelKey::Status(Status::from_number(number));
                add_distinct(sets, *array, |row| array.value(row), status);
            }
            ColumnVector::Kind(array) => {
                let kind = |number: i32| LabelKey::Kind(Kind::from_number(number));
                add_distinct(sets, *array, |row| array.value(row), kind);
            }
        }
    }
}

/// Adds each value once. Hashing is cheaper than looking up every row among all values found.
fn add_distinct<T: Hash + Eq>(
    sets: &mut TagSets,
    array: &dyn Array,
    value: impl Fn(usize) -> T,
    tag: impl Fn(T) -> LabelKey,
) {
    let valid = (0..array.len()).filter(|row| array.is_valid(*row));
    let distinct: HashSet<T, ahash::RandomState> = valid.map(value).collect();
    for value in distinct {
        sets.insert_value(tag(value));
    }
}

/// Adds each text of the dictionary that any row has.
fn add_texts(sets: &mut TagSets, array: &DictionaryArray<Int32Type>) {
    let Some(texts) = array.values().as_string_opt::<i32>() else { return };
    let (mut used, keys) = (vec![false; texts.len()], array.keys().values());
    match array.nulls() {
        Some(nulls) => nulls.valid_indices().for_each(|row| used[keys[row] as usize] = true),
        None => keys.iter().for_each(|key| used[*key as usize] = true),
    }
    for (key, _) in used.iter().enumerate().filter(|(_, used)| **used) {
        sets.insert_text(texts.value(key));
    }
}
