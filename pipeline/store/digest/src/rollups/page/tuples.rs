//! The tuples of a page. Each conversion from a stored form returns none if that is invalid.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use vivace_proto::internal::LabelValue;
use vivace_traceql::LabelKey;
use vivace_traceql::rollup::{Column, TupleValue, Tuples};

#[derive(Message)]
pub(super) struct StoredTuples {
    #[prost(uint32, tag = "1")]
    count: u32,
    /// An encoded [`StoredColumn`] for each dimension, and for the weights. It is empty if it equals the one before.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    columns: Vec<Bytes>,
}

#[derive(Message)]
struct StoredColumn {
    #[prost(message, repeated, tag = "1")]
    values: Vec<LabelValue>,
    /// The indexes of the values that are unknown.
    #[prost(uint32, repeated, tag = "2")]
    unknown: Vec<u32>,
    /// For each tuple: the index of its value. Empty if there is only one value.
    #[prost(uint32, repeated, tag = "3")]
    codes: Vec<u32>,
    /// The indexes of the values that are lists.
    #[prost(uint32, repeated, tag = "4")]
    list_indexes: Vec<u32>,
    /// For each of these: its `ArrayValue` of OTLP.
    #[prost(bytes = "vec", repeated, tag = "5")]
    lists: Vec<Vec<u8>>,
}

/// The tuples of a page of `rollups/1`.
#[derive(Message)]
pub(super) struct StoredTuplesV1 {
    /// The distinct values of all dimensions.
    #[prost(message, repeated, tag = "1")]
    values: Vec<LabelValue>,
    /// Tuple by tuple: the number of each of its values, counted from 1. 0 is an unknown value.
    #[prost(uint32, repeated, tag = "2")]
    numbers: Vec<u32>,
}

impl StoredTuples {
    pub(super) fn of(tuples: &Tuples) -> Self {
        let encode = |(position, column): (usize, &Arc<Column>)| {
            if tuples.repeats(position) {
                Bytes::new()
            } else {
                StoredColumn::of(column).encode_to_vec().into()
            }
        };
        Self {
            count: tuples.len() as u32,
            columns: tuples.columns().iter().enumerate().map(encode).collect(),
        }
    }

    /// Decodes the weights, and the dimensions at the `needed` positions.
    pub(super) fn to_tuples(&self, dimensions: usize, needed: &[usize]) -> Option<Tuples> {
        if self.count == 0 {
            return Some(Tuples::default());
        }
        if self.columns.len() != dimensions + 1 {
            return None;
        }

        let unknown = Arc::new(Column::constant(None));
        let mut columns = Vec::with_capacity(self.columns.len());

        // A run is a stored column, and the empty ones that repeat it.
        for run in self.columns.chunk_by(|_, next| next.is_empty()) {
            let mut positions = columns.len()..columns.len() + run.len();
            let end = positions.end;

            let column = if positions.any(|position| position == dimensions || needed.contains(&position)) {
                Arc::new(StoredColumn::decode(run[0].clone()).ok()?.into_column()?)
            } else {
                Arc::clone(&unknown)
            };
            columns.resize(end, column);
        }
        Tuples::new(self.count as usize, columns)
    }
}

impl StoredColumn {
    fn of(column: &Column) -> Self {
        let mut stored = Self { codes: column.codes().to_vec(), ..Self::default() };
        for (index, value) in (0..).zip(column.values()) {
            let plain = value.as_ref().and_then(TupleValue::plain);
            stored.values.push(plain.and_then(LabelKey::message).unwrap_or_default());

            match value {
                None => stored.unknown.push(index),
                Some(TupleValue::Plain(_)) => {}
                Some(TupleValue::List(list)) => {
                    stored.list_indexes.push(index);
                    stored.lists.push(list.to_vec());
                }
            }
        }
        stored
    }

    fn into_column(self) -> Option<Column> {
        let mut values: Vec<_> = self.values.into_iter().map(known).collect();
        for index in self.unknown {
            *values.get_mut(index as usize)? = None;
        }
        for (index, list) in self.list_indexes.into_iter().zip(self.lists) {
            *values.get_mut(index as usize)? = Some(TupleValue::list(&list)?);
        }
        Column::new(values, self.codes)
    }
}

impl StoredTuplesV1 {
    pub(super) fn into_tuples(self, dimensions: usize) -> Option<Tuples> {
        // The first value is the unknown one, so a number is an index.
        let mut all_values = vec![None];
        all_values.extend(self.values.into_iter().map(known));

        // The weight follows the dimensions.
        let tuple_length = dimensions + 1;
        if !self.numbers.len().is_multiple_of(tuple_length) {
            return None;
        }
        if self.numbers.is_empty() {
            return Some(Tuples::default());
        }

        let mut columns = Vec::new();
        for position in 0..tuple_length {
            let numbers = self.numbers[position..].iter().copied().step_by(tuple_length);
            columns.push(Arc::new(column_of(numbers.collect(), &all_values)?));
        }
        Tuples::new(self.numbers.len() / tuple_length, columns)
    }
}

/// The column of the values that have these indexes.
fn column_of(indexes: Vec<u32>, all_values: &[Option<TupleValue>]) -> Option<Column> {
    let mut distinct = indexes.clone();
    distinct.sort_unstable();
    distinct.dedup();

    let values: Vec<_> =
        distinct.iter().map(|index| all_values.get(*index as usize).cloned()).collect::<Option<_>>()?;
    let code_of = |index: u32| distinct.partition_point(|other| *other < index) as u32;
    let codes = if values.len() > 1 { indexes.into_iter().map(code_of).collect() } else { Vec::new() };
    Column::new(values, codes)
}

fn known(value: LabelValue) -> Option<TupleValue> {
    Some(TupleValue::Plain(LabelKey::of_message(Some(value))))
}
