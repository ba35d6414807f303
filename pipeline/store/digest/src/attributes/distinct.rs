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
use vivace_traceql_evaluation::{ColumnVector, EvalError, Spans, Value};
use vivace_traceql_syntax::ast::{Attribute, Target};

use super::keys::INTRINSICS;
use super::time_bounds::TimeBounds;
use crate::RowGroup;

pub(super) type FastMap<K, V> = hashbrown::HashMap<K, V, ahash::RandomState>;
/// Makes the attribute that a key stands for in one column of lists.
type TargetOfKey = fn(Arc<str>) -> Target;

/// An attribute keeps at most this many values for each row. Only long lists have more.
const VALUES_PER_ROW_MAX: usize = 4;
/// A smaller row group may keep as many values as one with this many rows.
const ROWS_MIN: usize = 1024;

/// The columns whose lists have keys and values: the overflow lists, events and links.
const LIST_COLUMNS: [(&str, TargetOfKey); 5] = [
    (schema::RESOURCE_ATTRIBUTES, |key| Target::Scoped(AttributeScope::Resource, key)),
    (schema::INSTRUMENTATION_ATTRIBUTES, |key| Target::Scoped(AttributeScope::Instrumentation, key)),
    (schema::SPAN_ATTRIBUTES, |key| Target::Scoped(AttributeScope::Span, key)),
    (schema::EVENTS, Target::Event),
    (schema::LINKS, Target::Link),
];

/// The attributes of a row group, by their common names: `a.*.b` has the values of `a.0.b` and of `a.1.b`.
pub(super) type Attributes<'a> = BTreeMap<Target, DistinctValues<'a>>;

/// The values of one attribute.
#[derive(Default)]
pub(super) struct DistinctValues<'a> {
    /// Each value and when its spans ran, in no order. A value that is in a column and in a list comes twice.
    pub(super) values: Vec<(Scalar<'a>, TimeBounds)>,
    /// If values were left out, because they are large or too many: when their spans ran.
    pub(super) left_out: Option<TimeBounds>,
    /// The number of values, with repetitions.
    pub(super) occurrences: u64,
}

/// The values of one key while a column of lists is read. The fields are those of [`DistinctValues`].
#[derive(Default)]
struct ListedValues<'a> {
    values: FastMap<Scalar<'a>, TimeBounds>,
    left_out: Option<TimeBounds>,
    occurrences: u64,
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
    /// None for the types that only intrinsics have.
    fn of(value: Value<'a>) -> Option<Self> {
        match value {
            Value::Bool(flag) => Some(Self::Bool(flag)),
            Value::Int(number) => Some(Self::Int(number)),
            Value::Float(number) => Some(Self::Float(number.to_bits())),
            Value::Text(text) => Some(Self::Text(text.into())),
            Value::Nested(nested) => Some(Self::Text(nested.text().into())),
            Value::Id(_) | Value::Duration(_) | Value::Status(_) | Value::Kind(_) => None,
        }
    }
}

/// The attributes of a row group with their values; none if its batch may lack some attributes.
pub(super) fn attributes(group: &RowGroup) -> Result<Option<Attributes<'_>>, EvalError> {
    if may_lack_attributes(&group.batch) {
        return Ok(None);
    }
    let Some(row_times) = row_times(&group.batch) else {
        return Err(EvalError::Batch("the times of spans are missing".into()));
    };

    let spans = Spans::without_traces(&group.batch);
    let mut attributes = Attributes::new();
    add_decoded_columns(&mut attributes, &spans, &row_times)?;
    add_encoded_columns(&mut attributes, group, &row_times)?;
    add_list_columns(&mut attributes, &spans, &row_times)?;

    attributes.retain(|_, distinct| distinct.occurrences > 0);
    Ok(Some(attributes))
}

/// A reader lists only [`UNNAMED_MAX`] of the folded attributes of a resource or a scope, so a list of that length may
/// be cut off.
fn may_lack_attributes(batch: &RecordBatch) -> bool {
    let has_full_list = |name: &str| {
        let lists = batch.column_by_name(name).and_then(|column| column.as_list_opt::<i32>());
        lists.is_some_and(|lists| lists.offsets().lengths().any(|length| length >= UNNAMED_MAX))
    };
    has_full_list(schema::RESOURCE_ATTRIBUTES) || has_full_list(schema::INSTRUMENTATION_ATTRIBUTES)
}

/// When the span of each row ran; none if the batch lacks a column for that.
fn row_times(batch: &RecordBatch) -> Option<Vec<TimeBounds>> {
    let starts = batch.column_by_name(schema::START_TIME)?.as_primitive_opt::<TimestampNanosecondType>()?;
    let durations = batch.column_by_name(schema::DURATION_NANOS)?.as_primitive_opt::<Int64Type>()?;

    let spans = starts.values().iter().zip(durations.values());
    Some(spans.map(|(start, duration)| TimeBounds::of_span(*start as u64, *duration)).collect())
}

/// Adds the attributes that have a column in the batch, and the intrinsics.
fn add_decoded_columns<'a>(
    attributes: &mut Attributes<'a>,
    spans: &Spans<'a>,
    row_times: &[TimeBounds],
) -> Result<(), EvalError> {
    let mut vectors = spans.all_promoted()?;
    for (intrinsic, _) in INTRINSICS {
        let target = Target::Intrinsic(intrinsic);
        for vector in spans.values(&Attribute::new(target.clone()))?.vectors {
            vectors.push((target.clone(), vector));
        }
    }

    for (target, vector) in vectors {
        attributes.entry(target.with_common_name()).or_default().add_vector(vector, row_times)?;
    }
    Ok(())
}

/// Adds the attributes whose columns were not decoded into the batch.
fn add_encoded_columns<'a>(
    attributes: &mut Attributes<'a>,
    group: &'a RowGroup,
    row_times: &[TimeBounds],
) -> Result<(), EvalError> {
    for (field, column) in &group.encoded {
        let Some((scope, key)) = AttributeScope::parse_column(field.name()) else { continue };
        let target = Target::Scoped(scope, key.into()).with_common_name();
        attributes.entry(target).or_default().add_encoded(column, row_times)?;
    }
    Ok(())
}

/// Adds the attributes in the [`LIST_COLUMNS`].
fn add_list_columns<'a>(
    attributes: &mut Attributes<'a>,
    spans: &Spans<'a>,
    row_times: &[TimeBounds],
) -> Result<(), EvalError> {
    let values_max = row_times.len().max(ROWS_MIN) * VALUES_PER_ROW_MAX;

    for (column, target_of) in LIST_COLUMNS {
        let mut by_key: FastMap<&str, ListedValues<'a>> = FastMap::default();
        spans.each_listed(column, |row, key, value| {
            by_key.entry(key).or_default().add(value, row_times[row as usize], values_max);
        })?;

        for (key, listed) in by_key {
            let target = target_of(key.into()).with_common_name();
            attributes.entry(target).or_default().add_listed(listed);
        }
    }
    Ok(())
}

impl<'a> ListedValues<'a> {
    /// Adds the value of a span that ran during `times`. It is none if it is too large.
    fn add(&mut self, value: Option<Value<'a>>, times: TimeBounds, values_max: usize) {
        self.occurrences += 1;

        let is_full = self.values.len() >= values_max;
        let kept = if is_full { None } else { value.and_then(Scalar::of) };
        match kept {
            Some(value) => self.values.entry(value).or_insert(TimeBounds::EMPTY).include(times),
            None => self.left_out.get_or_insert(TimeBounds::EMPTY).include(times),
        }
    }
}

impl<'a> DistinctValues<'a> {
    fn add_listed(&mut self, listed: ListedValues<'a>) {
        self.values.extend(listed.values);
        self.occurrences += listed.occurrences;
        if let Some(times) = listed.left_out {
            self.left_out.get_or_insert(TimeBounds::EMPTY).include(times);
        }
    }

    fn add_vector(&mut self, vector: ColumnVector<'a>, row_times: &[TimeBounds]) -> Result<(), EvalError> {
        match vector {
            ColumnVector::Text(array) => {
                let keys = array.keys().values();
                let mut value_times = vec![TimeBounds::EMPTY; array.values().len()];
                self.count_rows_with_value(array, |row| {
                    value_times[keys[row] as usize].include(row_times[row])
                });
                self.add_dictionary(array.values(), value_times)?;
            }
            ColumnVector::Int(array) => self.add_plain(array, row_times, |row| array.value(row), Scalar::Int),
            ColumnVector::Bool(array) => {
                self.add_plain(array, row_times, |row| array.value(row), Scalar::Bool)
            }
            ColumnVector::Float(array) => {
                self.add_plain(array, row_times, |row| array.value(row).to_bits(), Scalar::Float);
            }
            ColumnVector::Sparse(items) => {
                self.occurrences += items.len() as u64;

                let mut value_times = FastMap::default();
                for (row, value) in items {
                    let Some(value) = Scalar::of(value) else { continue };
                    value_times.entry(value).or_insert(TimeBounds::EMPTY).include(row_times[row as usize]);
                }
                self.values.extend(value_times);
            }
            _ => return Err(EvalError::Batch("an attribute has the type of an intrinsic".into())),
        }
        Ok(())
    }

    fn add_encoded(&mut self, column: &'a EncodedColumn, row_times: &[TimeBounds]) -> Result<(), EvalError> {
        // Only the rows that have a value have a key.
        let keys = column.numbers();
        self.occurrences += keys.len() as u64;

        let mut value_times = vec![TimeBounds::EMPTY; column.values().len()];
        match column.nulls() {
            Some(nulls) => {
                for (key, row) in keys.iter().zip(nulls.valid_indices()) {
                    value_times[*key as usize].include(row_times[row]);
                }
            }
            None => {
                for (key, times) in keys.iter().zip(row_times) {
                    value_times[*key as usize].include(*times);
                }
            }
        }
        self.add_dictionary(column.values(), value_times)
    }

    /// Adds those values of a dictionary that a row uses. `value_times` has when the spans with each value ran.
    fn add_dictionary(
        &mut self,
        values: &'a dyn Array,
        value_times: Vec<TimeBounds>,
    ) -> Result<(), EvalError> {
        self.values.reserve(value_times.len());
        let is_used =
            |(key, times): &(usize, TimeBounds)| *times != TimeBounds::EMPTY && values.is_valid(*key);
        let used = value_times.into_iter().enumerate().filter(is_used);

        if let Some(texts) = values.as_string_opt::<i32>() {
            self.values.extend(used.map(|(key, times)| (Scalar::Text(texts.value(key).into()), times)));
        } else if let Some(ints) = values.as_primitive_opt::<Int64Type>() {
            self.values.extend(used.map(|(key, times)| (Scalar::Int(ints.value(key)), times)));
        } else if let Some(floats) = values.as_primitive_opt::<Float64Type>() {
            self.values.extend(used.map(|(key, times)| (Scalar::Float(floats.value(key).to_bits()), times)));
        } else {
            return Err(EvalError::Batch(format!("an attribute has a dictionary of {}", values.data_type())));
        }
        Ok(())
    }

    /// Adds a column without a dictionary. Its values are hashed as they are, and only distinct ones become scalars.
    fn add_plain<T: Hash + Eq>(
        &mut self,
        array: &dyn Array,
        row_times: &[TimeBounds],
        value_of_row: impl Fn(usize) -> T,
        to_scalar: fn(T) -> Scalar<'a>,
    ) {
        let mut value_times = FastMap::default();
        self.count_rows_with_value(array, |row| {
            value_times.entry(value_of_row(row)).or_insert(TimeBounds::EMPTY).include(row_times[row]);
        });
        self.values.extend(value_times.into_iter().map(|(value, times)| (to_scalar(value), times)));
    }

    /// Counts the rows that are not null as occurrences, and passes each to `visit`.
    fn count_rows_with_value(&mut self, array: &dyn Array, visit: impl FnMut(usize)) {
        self.occurrences += (array.len() - array.null_count()) as u64;

        match array.nulls() {
            Some(nulls) if nulls.null_count() > 0 => nulls.valid_indices().for_each(visit),
            _ => (0..array.len()).for_each(visit),
        }
    }
}
