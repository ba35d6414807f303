//! Events and links of an open block.
//! Owns: their storage, and their Arrow columns (see `schema::event_fields` and `schema::link_fields`).

use std::sync::Arc;

use arrow::array::{
    ArrayRef, BinaryBuilder, BooleanArray, ListArray, StringBuilder, StructArray, TimestampNanosecondArray,
    UInt32Array,
};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use vivace_model::schema::{attribute_fields, event_fields, item, link_fields};
use vivace_otlp::value::key_value;
use vivace_otlp::view;

use super::decode_error::DecodeError;
use super::interner::Interner;
use super::items::Items;
use super::selection::Selection;

/// Events or links of all rows in order: the row of each (ascending), and where its attributes end.
#[derive(Debug, Default)]
struct Elements {
    rows: Vec<u32>,
    attributes_end: Vec<u32>,
    attributes: Items,
}

impl Elements {
    /// Adds an attribute to the element that is being read.
    fn push_attribute(&mut self, message: &[u8]) -> Result<(), DecodeError> {
        let (key, value) = key_value(message)?;
        self.attributes.push(key, value)?;
        Ok(())
    }

    /// Ends the element that is being read.
    fn push(&mut self, row: u32) {
        self.rows.push(row);
        self.attributes_end.push(self.attributes.len() as u32);
    }

    fn rollback(&mut self, row: u32) -> usize {
        let kept = self.rows.partition_point(|&r| r < row);
        self.rows.truncate(kept);
        self.attributes_end.truncate(kept);
        self.attributes.truncate(self.attributes_end.last().map_or(0, |&end| end as usize));
        kept
    }

    fn attributes_of(&self, element: u32) -> std::ops::Range<u32> {
        let start = element.checked_sub(1).map_or(0, |before| self.attributes_end[before as usize]);
        start..self.attributes_end[element as usize]
    }

    /// Calls `add(row, bytes)` for each element, with the bytes of its attributes plus `own(element)`.
    fn each_bytes(&self, own: impl Fn(usize) -> usize, add: &mut impl FnMut(u32, usize)) {
        for (element, &row) in self.rows.iter().enumerate() {
            let attributes = self.attributes_of(element as u32);
            let attributes = attributes.map(|item| self.attributes.column_bytes(item)).sum::<usize>();
            add(row, own(element) + attributes);
        }
    }

    fn presence(&self, selected: &Selection<'_>) -> ArrayRef {
        let ranges = selected.ranges(&self.rows);
        Arc::new(ranges.iter().map(|range| (!range.is_empty()).then_some(true)).collect::<BooleanArray>())
    }

    /// The attribute lists of these elements.
    fn attribute_lists(&self, elements: &[u32]) -> ArrayRef {
        let ranges = || elements.iter().map(|&element| self.attributes_of(element));
        let values = self.attributes.to_array(ranges().flatten());
        Arc::new(list(attribute_fields(), ranges().map(|range| range.len()), values))
    }

    fn memory_bytes(&self) -> usize {
        4 * (self.rows.capacity() + self.attributes_end.capacity()) + self.attributes.memory_bytes()
    }
}

/// Approximate bytes of the fixed-size fields of an event or link.
const ELEMENT_BYTES: usize = 32;

/// Builds a list column from the length of each list and all values in order. An empty list becomes null.
pub(crate) fn list(
    fields: arrow::datatypes::Fields,
    lengths: impl Iterator<Item = usize> + Clone,
    values: ArrayRef,
) -> ListArray {
    let nulls: NullBuffer = lengths.clone().map(|length| length > 0).collect::<Vec<_>>().into();
    ListArray::new(item(fields), OffsetBuffer::from_lengths(lengths), values, Some(nulls))
}

/// Builds the list column of the selected rows. `make` builds the struct array of the selected elements.
fn lists_of(
    fields: arrow::datatypes::Fields,
    element_rows: &[u32],
    selected: &Selection<'_>,
    make: impl FnOnce(&[u32]) -> ArrayRef,
) -> ArrayRef {
    let ranges = selected.ranges(element_rows);
    let elements: Vec<u32> = ranges.iter().cloned().flatten().collect();
    Arc::new(list(fields, ranges.iter().map(ExactSizeIterator::len), make(&elements)))
}

/// Events of an open block.
#[derive(Debug, Default)]
pub(crate) struct Events {
    elements: Elements,
    times: Vec<u64>,
    names: Vec<u32>,
    interner: Interner,
    dropped: Vec<u32>,
}

impl Events {
    /// A column that is null for the selected rows that have none.
    pub(super) fn presence(&self, selected: &Selection<'_>) -> ArrayRef {
        self.elements.presence(selected)
    }

    pub(crate) fn push(&mut self, row: u32, message: &[u8]) -> Result<(), DecodeError> {
        let event = view::Event::read(message, |attribute| self.elements.push_attribute(attribute))?;
        self.names.push(self.interner.intern(event.name)?);
        self.times.push(event.time);
        self.dropped.push(event.dropped_attributes);
        self.elements.push(row);
        Ok(())
    }

    pub(crate) fn rollback(&mut self, row: u32) {
        let kept = self.elements.rollback(row);
        self.times.truncate(kept);
        self.names.truncate(kept);
        self.dropped.truncate(kept);
    }

    /// The events of each selected row.
    pub(super) fn to_array(&self, selected: &Selection<'_>) -> ArrayRef {
        lists_of(event_fields(), &self.elements.rows, selected, |events| {
            let at = || events.iter().map(|&event| event as usize);
            let mut names = StringBuilder::new();
            at().for_each(|event| names.append_value(self.interner.get(self.names[event])));
            let arrays: Vec<ArrayRef> = vec![
                Arc::new(TimestampNanosecondArray::from_iter_values(at().map(|e| self.times[e] as i64))),
                Arc::new(names.finish()),
                Arc::new(UInt32Array::from_iter_values(at().map(|e| self.dropped[e]))),
                self.elements.attribute_lists(events),
            ];
            Arc::new(StructArray::new(event_fields(), arrays, None))
        })
    }

    /// Calls `add(row, bytes)` for each event.
    pub(crate) fn each_bytes(&self, add: &mut impl FnMut(u32, usize)) {
        let own = |event: usize| ELEMENT_BYTES + self.interner.bytes(self.names[event]).len();
        self.elements.each_bytes(own, add);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.elements.memory_bytes() + 16 * self.times.capacity() + self.interner.memory_bytes()
    }
}

#[derive(Debug)]
struct Link {
    trace_id: Box<[u8]>,
    span_id: Box<[u8]>,
    trace_state: Box<str>,
    flags: u32,
    dropped: u32,
}

/// Links of an open block.
#[derive(Debug, Default)]
pub(crate) struct Links {
    elements: Elements,
    links: Vec<Link>,
    memory_bytes: usize,
}

impl Links {
    /// A column that is null for the selected rows that have none.
    pub(super) fn presence(&self, selected: &Selection<'_>) -> ArrayRef {
        self.elements.presence(selected)
    }

    pub(crate) fn push(&mut self, row: u32, message: &[u8]) -> Result<(), DecodeError> {
        let view::Link { trace_id, span_id, trace_state, flags, dropped_attributes } =
            view::Link::read(message, |attribute| self.elements.push_attribute(attribute))?;
        let trace_state = std::str::from_utf8(trace_state)?;
        self.memory_bytes += size_of::<Link>() + trace_id.len() + span_id.len() + trace_state.len();
        self.links.push(Link {
            trace_id: trace_id.into(),
            span_id: span_id.into(),
            trace_state: trace_state.into(),
            flags,
            dropped: dropped_attributes,
        });
        self.elements.push(row);
        Ok(())
    }

    pub(crate) fn rollback(&mut self, row: u32) {
        let kept = self.elements.rollback(row);
        self.links.truncate(kept);
    }

    /// The links of each selected row.
    pub(super) fn to_array(&self, selected: &Selection<'_>) -> ArrayRef {
        lists_of(link_fields(), &self.elements.rows, selected, |numbers| {
            let links = || numbers.iter().map(|&link| &self.links[link as usize]);
            let (mut trace_ids, mut span_ids) = (BinaryBuilder::new(), BinaryBuilder::new());
            let mut trace_states = StringBuilder::new();
            for link in links() {
                trace_ids.append_value(&link.trace_id);
                span_ids.append_value(&link.span_id);
                trace_states.append_option(Some(&link.trace_state).filter(|text| !text.is_empty()));
            }
            let arrays: Vec<ArrayRef> = vec![
                Arc::new(trace_ids.finish()),
                Arc::new(span_ids.finish()),
                Arc::new(trace_states.finish()),
                Arc::new(UInt32Array::from_iter_values(links().map(|link| link.flags))),
                Arc::new(UInt32Array::from_iter_values(links().map(|link| link.dropped))),
                self.elements.attribute_lists(numbers),
            ];
            Arc::new(StructArray::new(link_fields(), arrays, None))
        })
    }

    /// Calls `add(row, bytes)` for each link.
    pub(crate) fn each_bytes(&self, add: &mut impl FnMut(u32, usize)) {
        let own = |link: usize| {
            let Link { trace_id, span_id, trace_state, .. } = &self.links[link];
            ELEMENT_BYTES + trace_id.len() + span_id.len() + trace_state.len()
        };
        self.elements.each_bytes(own, add);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.elements.memory_bytes() + self.memory_bytes
    }
}
