//! The fixed columns of an open block: their values while it grows, and the array of each.
//! Does not own: their names, types and order (`schema`), where the values come from (`append`).

use std::sync::Arc;

use arrow::array::{
    ArrayRef, FixedSizeBinaryArray, Int32Array, Int64Array, TimestampNanosecondArray, UInt32Array,
};
use arrow::buffer::{Buffer, NullBuffer};
use vivace_model::schema;
use vivace_parquet::{NULL, nulls_by};

use super::OpenBlock;
use super::origins::Origin;
use super::selection::{Place, Selection};
use super::used_origins::{UsedOrigins, text_of};

/// One value per row, except for the rare fields.
#[derive(Debug, Default)]
pub(super) struct SpanColumns {
    pub(super) trace_id: Vec<[u8; 16]>,
    pub(super) span_id: Vec<[u8; 8]>,
    pub(super) parent_span_id: Vec<Option<[u8; 8]>>,
    pub(super) start: Vec<u64>,
    pub(super) end: Vec<u64>,
    pub(super) name: Vec<u32>,
    pub(super) kind: Vec<i32>,
    pub(super) status_code: Vec<i32>,
    pub(super) flags: Vec<u32>,
    pub(super) resource: Vec<u32>,
    pub(super) scope: Vec<u32>,
    /// The rows that have any of the rare fields, ascending.
    pub(super) rare_rows: Vec<u32>,
    pub(super) rare: Vec<RareFields>,
}

/// Fields that are zero in most spans. Texts are numbers in the block's interner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RareFields {
    pub(super) status_message: u32,
    pub(super) trace_state: u32,
    pub(super) dropped_attributes: u32,
    pub(super) dropped_events: u32,
    pub(super) dropped_links: u32,
}

/// Bytes of one row of [`SpanColumns`], without rare fields.
const ROW_BYTES: usize = 16 + 8 + 9 + 8 + 8 + 4 * 6;

impl SpanColumns {
    pub(super) const fn memory_bytes(&self) -> usize {
        ROW_BYTES * self.trace_id.capacity() + size_of::<(u32, RareFields)>() * self.rare.capacity()
    }

    /// Duration of a span; 0 if its end is missing or before its start.
    fn duration(&self, row: u32) -> i64 {
        let row = row as usize;
        i64::try_from(self.end[row].saturating_sub(self.start[row])).unwrap_or(i64::MAX)
    }

    /// The end as it was sent, if it is not start plus duration.
    fn reported_end(&self, row: u32) -> Option<i64> {
        let (start, end) = (self.start[row as usize], self.end[row as usize]);
        (start.wrapping_add(self.duration(row) as u64) != end).then_some(end as i64)
    }
}

impl Selection<'_> {
    /// The array of a fixed column that is not an overflow list.
    pub(super) fn fixed(&self, name: &str) -> ArrayRef {
        let OpenBlock { spans, names, texts, events, links, .. } = self.block;
        let rows = self.rows.iter().copied();
        let roots = self.places.iter().map(|place| place.root);
        let int32 = |values: &[i32]| Arc::new(Int32Array::from(self.gather(values).collect::<Vec<_>>()));
        let count = |field: fn(&RareFields) -> u32| Arc::new(UInt32Array::from(self.rare(field)));
        let text = |field: fn(&RareFields) -> u32| {
            let null_if_empty = |number: u32| if number == 0 { NULL } else { number as i32 };
            texts.column(self.rare(field).into_iter().map(null_if_empty).collect())
        };
        let name_of = |row: u32| spans.name[row as usize] as i32;
        match name {
            schema::TRACE_ID => id_column(self.gather(&spans.trace_id), None),
            schema::SPAN_ID => id_column(self.gather(&spans.span_id), None),
            schema::PARENT_SPAN_ID => {
                let parents: Vec<_> = self.gather(&spans.parent_span_id).collect();
                let nulls = nulls_by(&parents, |parent| parent.is_some());
                id_column(parents.into_iter().map(Option::unwrap_or_default), nulls)
            }
            schema::START_TIME => {
                let starts = self.gather(&spans.start).map(u64::cast_signed);
                Arc::new(TimestampNanosecondArray::from_iter_values(starts))
            }
            schema::DURATION_NANOS => {
                Arc::new(Int64Array::from_iter_values(rows.map(|row| spans.duration(row))))
            }
            schema::REPORTED_END_TIME => {
                let ends: Vec<_> = rows.map(|row| spans.reported_end(row)).collect();
                let nulls = nulls_by(&ends, |end| end.is_some());
                Arc::new(TimestampNanosecondArray::new(
                    ends.into_iter().map(Option::unwrap_or_default).collect(),
                    nulls,
                ))
            }
            schema::NAME => names.column(rows.map(name_of).collect()),
            schema::KIND => int32(&spans.kind),
            schema::STATUS_CODE => int32(&spans.status_code),
            schema::STATUS_MESSAGE => text(|rare| rare.status_message),
            schema::TRACE_STATE => text(|rare| rare.trace_state),
            schema::FLAGS => Arc::new(UInt32Array::from_iter_values(self.gather(&spans.flags))),
            schema::DROPPED_ATTRIBUTES_COUNT => count(|rare| rare.dropped_attributes),
            schema::DROPPED_EVENTS_COUNT => count(|rare| rare.dropped_events),
            schema::DROPPED_LINKS_COUNT => count(|rare| rare.dropped_links),
            schema::NESTED_SET_LEFT => nested_set(self.places, |place| place.left),
            schema::NESTED_SET_RIGHT => nested_set(self.places, |place| place.right),
            schema::NESTED_SET_PARENT => nested_set(self.places, |place| place.parent),
            schema::ROOT_SERVICE_NAME => services(self.block, roots),
            schema::ROOT_SPAN_NAME => names.column(roots.map(|root| root.map_or(NULL, name_of)).collect()),
            schema::SCOPE_NAME => origin_text(self.scopes(), |scope| &scope.name),
            schema::SCOPE_VERSION => origin_text(self.scopes(), |scope| &scope.version),
            schema::SCOPE_SCHEMA_URL => origin_text(self.scopes(), |scope| &scope.schema_url),
            schema::SCOPE_DROPPED_ATTRIBUTES_COUNT => dropped_attributes(self.scopes()),
            schema::RESOURCE_SCHEMA_URL => origin_text(self.resources(), |resource| &resource.schema_url),
            schema::RESOURCE_DROPPED_ATTRIBUTES_COUNT => dropped_attributes(self.resources()),
            schema::EVENTS => events.to_array(self),
            schema::LINKS => links.to_array(self),
            _ => unreachable!("the fixed column {name} of the schema needs an arm here"),
        }
    }

    /// A rare field of each row.
    fn rare(&self, field: fn(&RareFields) -> u32) -> Vec<u32> {
        let (spans, mut values) = (&self.block.spans, vec![0; self.rows.len()]);
        self.scatter(&spans.rare_rows, |position, index| values[position] = field(&spans.rare[index]));
        values
    }
}

/// `service.name` of these rows; null where there is no row.
pub(super) fn services(block: &OpenBlock, rows: impl Iterator<Item = Option<u32>>) -> ArrayRef {
    let resources = rows.map(|row| Some(block.spans.resource[row? as usize]));
    let resources = UsedOrigins::new(&block.resources, resources);
    resources.texts(resources.attribute("service.name").into_iter().map(|name| text_of(name?)))
}

pub(crate) fn id_column<const N: usize>(
    ids: impl Iterator<Item = [u8; N]>,
    nulls: Option<NullBuffer>,
) -> ArrayRef {
    let buffer = Buffer::from_vec(ids.collect::<Vec<_>>().into_flattened());
    let array = FixedSizeBinaryArray::try_new(N as i32, buffer, nulls);
    Arc::new(array.expect("as many bytes as rows times the size"))
}

fn nested_set(places: &[Place], number: impl Fn(&Place) -> i32) -> ArrayRef {
    Arc::new(Int32Array::from_iter_values(places.iter().map(number)))
}

/// Null where the text is empty.
fn origin_text(origins: &UsedOrigins<'_>, text: impl Fn(&Origin) -> &str) -> ArrayRef {
    origins.texts(
        origins.list.iter().map(|origin| Some(text(origin).as_bytes()).filter(|text| !text.is_empty())),
    )
}

fn dropped_attributes(origins: &UsedOrigins<'_>) -> ArrayRef {
    Arc::new(UInt32Array::from(origins.per_row(0, |origin| origin.dropped_attributes_count)))
}
