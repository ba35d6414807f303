//! The tuples of a page. Each conversion from a stored form returns none if that is invalid.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use vivace_proto::internal::LabelValue;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::rollup::{Column, TupleValue, Tuples};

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

    /// Decodes the dimensions at these positions, and the weights. A dimension without a position is unknown.
    pub(super) fn to_tuples(&self, positions: &[Option<usize>]) -> Option<Tuples> {
        let weights = self.columns.len().checked_sub(1)?;
        let unknown = Arc::new(Column::constant(None));

        let mut decoded: Vec<Option<Arc<Column>>> = vec![None; self.columns.len()];
        let mut columns = Vec::with_capacity(positions.len() + 1);
        for position in positions.iter().copied().chain([Some(weights)]) {
            let Some(position) = position else {
                columns.push(Arc::clone(&unknown));
                continue;
            };

            let stored = self.columns.get(..=position)?.iter().rposition(|column| !column.is_empty())?;
            if decoded[stored].is_none() {
                let column = StoredColumn::decode(&*self.columns[stored]).ok()?.into_column()?;
                decoded[stored] = Some(Arc::new(column));
            }
            columns.push(decoded[stored].clone()?);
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

fn known(value: LabelValue) -> Option<TupleValue> {
    Some(TupleValue::Plain(LabelKey::of_message(Some(value))))
}
