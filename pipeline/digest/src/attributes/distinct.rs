//! The distinct values of each attribute in a row group, from which both the index and the names are built.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::Hash;
use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Float64Type, Int64Type, TimestampNanosecondType};
use vivace_block::EncodedColumn;
use vivace_model::scan::UNNAMED_MAX;
use vivace_model::schema::{self, AttributeScope};
use vivace_traceql::ast::{Attribute, Target};
use vivace_traceql::{ColumnVector, EvalError, Spans, Value};

use super::keys::INTRINSICS;
use super::seen::Seen;
use crate::RowGroup;

pub(super) type FastMap<K, V> = hashbrown::HashMap<K, V, ahash::RandomState>;
type TargetOfKey = fn(Arc<str>) -> Target;

/// An attribute keeps at most this many values for each row. Only long lists have more.
const VALUES_PER_ROW_MAX: usize = 4;

const LISTS: [(&str, TargetOfKey); 5] = [
    (schema::RESOURCE_ATTRIBUTES, |key| Target::Scoped(AttributeScope::Resource, key)),
    (schema::INSTRUMENTATION_ATTRIBUTES, |key| Target::Scoped(AttributeScope::Instrumentation, key)),
    (schema::SPAN_ATTRIBUTES, |key| Target::Scoped(AttributeScope::Span, key)),
    (schema::EVENTS, Target::Event),
    (schema::LINKS, Target::Link),
];

/// The attributes of a row group, by their common names.
pub(super) type Attributes<'a> = BTreeMap<Target, Distinct<'a>>;

/// The values of one attribute.
#[derive(Default)]
pub(super) struct Distinct<'a> {
    /// In no order. A value that is in a column and in a list comes twice.
    pub(super) values: Vec<(Scalar<'a>, Seen)>,
    /// The spans whose values were left out, because these are large or too many.
    pub(super) left_out: Option<Seen>,
    /// The number of values, with repetitions.
    pub(super) occurrences: u64,
}

/// A value as conditions compare it: maps and bytes are their text.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Scalar<'a> {
    Bool(bool),
    Int(i64),
    /// The bits of a float.
    Float(u64),
    Text(Cow<'a, str>),
}

impl<'a> Scalar<'a> {
    fn of(value: Value<'a>) -> Option<Self> {
        Some(match value {
            Value::Bool(flag) => Self::Bool(flag),
            Value::Int(number) => Self::Int(number),
            Value::Float(number) => Self::Float(number.to_bits()),
            Value::Text(text) => Self::Text(text.into()),
            Value::Nested(nested) => Self::Text(nested.text().into()),
            Value::Id(_) | Value::Duration(_) | Value::Status(_) | Value::Kind(_) => return None,
        })
    }
}

/// None if the batch may lack some attributes: a reader lists only so many of those that are folded.
pub(super) fn attributes(
    RowGroup { batch, encoded, .. }: &RowGroup,
) -> Result<Option<Attributes<'_>>, EvalError> {
    let shared = [schema::RESOURCE_ATTRIBUTES, schema::INSTRUMENTATION_ATTRIBUTES].into_iter();
    let mut shared = shared.filter_map(|name| batch.column_by_name(name)?.as_list_opt::<i32>());
    if shared.any(|lists| lists.offsets().lengths().any(|items| items >= UNNAMED_MAX)) {
        return Ok(None);
    }
    let times = times(batch).ok_or_else(|| EvalError::Batch("the times of spans are missing".into()))?;
    let (spans, mut all) = (Spans::without_traces(batch), Attributes::new());
    let mut vectors = spans.all_promoted()?;
    for target in INTRINSICS.map(|(intrinsic, _)| Target::Intrinsic(intrinsic)) {
        let values = spans.values(&Attribute::new(target.clone()))?;
        vectors.extend(values.vectors.into_iter().map(|vector| (target.clone(), vector)));
    }
    for (target, vector) in vectors {
        all.entry(target.with_common_name()).or_default().add_vector(vector, &times)?;
    }
    for (field, column) in encoded {
        let Some((scope, key)) = AttributeScope::parse_column(field.name()) else { continue };
        let target = Target::Scoped(scope, key.into()).with_common_name();
        all.entry(target).or_default().add_encoded(column, &times)?;
    }
    let values_max = times.len().max(1024) * VALUES_PER_ROW_MAX;
    for (list, target) in LISTS {
        let mut by_key = FastMap::<_, (FastMap<_, Seen>, Distinct<'_>)>::default();
        spans.each_listed(list, |row, key, value| {
            let (values, rest) = by_key.entry(key).or_default();
            rest.occurrences += 1;
            let seen = match value.filter(|_| values.len() < values_max).and_then(Scalar::of) {
                Some(value) => values.entry(value).or_insert(Seen::NEVER),
                None => rest.left_out.get_or_insert(Seen::NEVER),
            };
            seen.add(times[row as usize]);
        })?;
        for (key, (values, rest)) in by_key {
            let own = all.entry(target(key.into()).with_common_name()).or_default();
            own.values.extend(values);
            own.occurrences += rest.occurrences;
            if let Some(seen) = rest.left_out {
                own.left_out.get_or_insert(seen).add(seen);
            }
        }
    }
    all.retain(|_, distinct| distinct.occurrences > 0);
    Ok(Some(all))
}

fn times(batch: &RecordBatch) -> Option<Vec<Seen>> {
    let starts = batch.column_by_name(schema::START_TIME)?.as_primitive_opt::<TimestampNanosecondType>()?;
    let durations = batch.column_by_name(schema::DURATION_NANOS)?.as_primitive_opt::<Int64Type>()?;
    let times = starts.values().iter().zip(durations.values());
    Some(times.map(|(start, duration)| Seen::of_span(*start as u64, *duration)).collect())
}

impl<'a> Distinct<'a> {
    fn add_vector(&mut self, vector: ColumnVector<'a>, times: &[Seen]) -> Result<(), EvalError> {
        match vector {
            ColumnVector::Text(array) => {
                let (mut seen, keys) = (vec![Seen::NEVER; array.values().len()], array.keys().values());
                self.each_valid(array, |row| seen[keys[row] as usize].add(times[row]));
                self.add_dictionary(array.values(), seen)?;
            }
            ColumnVector::Int(array) => self.add_plain(array, times, |row| array.value(row), Scalar::Int),
            ColumnVector::Bool(array) => self.add_plain(array, times, |row| array.value(row), Scalar::Bool),
            ColumnVector::Float(array) => {
                self.add_plain(array, times, |row| array.value(row).to_bits(), Scalar::Float);
            }
            ColumnVector::Sparse(items) => {
                self.occurrences += items.len() as u64;
                let mut seen = FastMap::default();
                for (row, value) in items.into_iter().filter_map(|(row, it)| Some((row, Scalar::of(it)?))) {
                    seen.entry(value).or_insert(Seen::NEVER).add(times[row as usize]);
                }
                self.values.extend(seen);
            }
            _ => return Err(EvalError::Batch("an attribute has the type of an intrinsic".into())),
        }
        Ok(())
    }

    fn add_encoded(&mut self, column: &'a EncodedColumn, times: &[Seen]) -> Result<(), EvalError> {
        let (mut seen, numbers) = (vec![Seen::NEVER; column.values().len()], column.numbers());
        match column.nulls() {
            Some(nulls) => {
                for (number, row) in numbers.iter().zip(nulls.valid_indices()) {
                    seen[*number as usize].add(times[row]);
                }
            }
            None => {
                for (number, time) in numbers.iter().zip(times) {
                    seen[*number as usize].add(*time);
                }
            }
        }
        self.occurrences += numbers.len() as u64;
        self.add_dictionary(column.values(), seen)
    }

    /// Adds those values of a dictionary that were seen.
    fn add_dictionary(&mut self, values: &'a dyn Array, seen: Vec<Seen>) -> Result<(), EvalError> {
        self.values.reserve(seen.len());
        let used =
            seen.into_iter().enumerate().filter(|(at, seen)| *seen != Seen::NEVER && values.is_valid(*at));
        if let Some(texts) = values.as_string_opt::<i32>() {
            self.values.extend(used.map(|(at, seen)| (Scalar::Text(texts.value(at).into()), seen)));
        } else if let Some(ints) = values.as_primitive_opt::<Int64Type>() {
            self.values.extend(used.map(|(at, seen)| (Scalar::Int(ints.value(at)), seen)));
        } else if let Some(floats) = values.as_primitive_opt::<Float64Type>() {
            self.values.extend(used.map(|(at, seen)| (Scalar::Float(floats.value(at).to_bits()), seen)));
        } else {
            return Err(EvalError::Batch(format!("an attribute has a dictionary of {}", values.data_type())));
        }
        Ok(())
    }

    fn add_plain<T: Hash + Eq>(
        &mut self,
        array: &dyn Array,
        times: &[Seen],
        value: impl Fn(usize) -> T,
        scalar: fn(T) -> Scalar<'a>,
    ) {
        let mut seen = FastMap::default();
        self.each_valid(array, |row| seen.entry(value(row)).or_insert(Seen::NEVER).add(times[row]));
        self.values.extend(seen.into_iter().map(|(value, seen)| (scalar(value), seen)));
    }

    fn each_valid(&mut self, array: &dyn Array, take: impl FnMut(usize)) {
        self.occurrences += (array.len() - array.null_count()) as u64;
        match array.nulls().filter(|nulls| nulls.null_count() > 0) {
            Some(nulls) => nulls.valid_indices().for_each(take),
            None => (0..array.len()).for_each(take),
        }
    }
}
