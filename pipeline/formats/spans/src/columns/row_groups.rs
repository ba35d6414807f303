//! Divides the rows of a sealed block into row groups.
//! Owns: the size of a row's lists, and which traces may be incomplete. Does not own: cutting slices of time
//! (`slices`).

use std::ops::Range;

use vivace_model::schema::AttributeScope;
use vivace_otlp::value::AnyValue;

use super::OpenBlock;
use super::attributes::AttributeValues;
use super::items::item_bytes;
use super::order::traces;
use super::origins::Origins;
use super::promote::BatchColumns;
use super::selection::Place;
use crate::slices::{Size, SlicedTrace, Slicer};

/// One trace in this many may arrive more slowly than [`margin`] expects.
const STRAGGLERS_ONE_IN: usize = 1000;

/// The positions in `rows` of each row group, ascending. `rows` is sorted, and `places` has one for each.
pub(super) fn row_groups(
    block: &OpenBlock,
    rows: &[u32],
    places: &[Place],
    columns: &BatchColumns<'_>,
) -> Vec<Vec<usize>> {
    let (slicer, bytes) = (Slicer::new(&block.config), list_bytes(block, columns));
    let mut groups = Vec::new();
    for slice in slices(block, rows, places, &bytes, slicer) {
        let (mut group, mut size) = (Vec::new(), Size::default());
        for position in slice.into_iter().flatten() {
            let own = Size { rows: 1, bytes: bytes[rows[position] as usize] as usize };
            if !slicer.has_room(size, own) {
                groups.push(std::mem::take(&mut group));
                size = Size::default();
            }
            group.push(position);
            size += own;
        }
        groups.push(group);
    }
    groups
}

/// The positions of the traces of each slice.
fn slices(
    block: &OpenBlock,
    rows: &[u32],
    places: &[Place],
    bytes: &[u32],
    slicer: Slicer,
) -> Vec<Vec<Range<usize>>> {
    let spans = &block.spans;
    let (mut positions, mut sliced, mut arrivals) = (Vec::new(), Vec::new(), Vec::new());
    let mut at = 0;
    for trace in traces(spans, rows) {
        let own = || trace.iter().map(|row| *row as usize);
        sliced.push(SlicedTrace {
            start: spans.start[trace[0] as usize],
            end: own().map(|row| spans.end[row].max(spans.start[row])).max().unwrap_or(0),
            size: Size { rows: trace.len(), bytes: own().map(|row| bytes[row] as usize).sum() },
            is_incomplete: places[at].root.is_none(),
        });
        arrivals.push(own().min().unwrap_or(0)..own().max().unwrap_or(0) + 1);
        positions.push(at..at + trace.len());
        at += trace.len();
    }
    let margin = margin(&arrivals);
    for (trace, arrival) in sliced.iter_mut().zip(arrivals) {
        trace.is_incomplete |= arrival.start < margin || arrival.end + margin > rows.len();
    }
    let positions = |slice: Vec<usize>| slice.into_iter().map(|trace| positions[trace].clone()).collect();
    slicer.slices(&sliced).into_iter().map(positions).collect()
}

/// How many rows may arrive between the first and the last span of a trace, by the traces of this block. A trace that
/// arrived closer than that to either end of the block may go on beyond it.
fn margin(arrivals: &[Range<usize>]) -> usize {
    let mut spreads: Vec<usize> = arrivals.iter().map(Range::len).collect();
    let at = spreads.len() - 1 - spreads.len() / STRAGGLERS_ONE_IN;
    let (_, spread, _) = spreads.select_nth_unstable(at);
    *spread + *spread / 4
}

/// Bytes of each row's lists, in order of arrival.
fn list_bytes(block: &OpenBlock, columns: &BatchColumns<'_>) -> Vec<u32> {
    let resources = origin_bytes(AttributeScope::Resource, &block.resources, columns);
    let scopes = origin_bytes(AttributeScope::Instrumentation, &block.scopes, columns);
    let origins = block.spans.resource.iter().zip(&block.spans.scope);
    let origins = origins.map(|(resource, scope)| resources[*resource as usize] + scopes[*scope as usize]);
    let mut bytes: Vec<u32> = origins.map(saturated).collect();
    let mut add = |row: u32, more: usize| {
        let sum = &mut bytes[row as usize];
        *sum = sum.saturating_add(saturated(more));
    };
    let attributes = &block.attributes;
    for (item, &row) in (0..).zip(&attributes.overflow_rows) {
        add(row, attributes.overflow.column_bytes(item));
    }
    for (_, column) in columns.span_overflow(block) {
        let text = matches!(column.values, AttributeValues::Strings(..));
        for (index, &row) in column.rows.iter().enumerate() {
            let value = if text { column.values.get(index) } else { AnyValue::Empty };
            add(row, item_bytes(&column.key, &value));
        }
    }
    block.events.each_bytes(&mut add);
    block.links.each_bytes(&mut add);
    bytes
}

/// Bytes that each resource or scope adds to each of its rows.
fn origin_bytes(scope: AttributeScope, origins: &Origins, columns: &BatchColumns<'_>) -> Vec<usize> {
    origins.list.iter().map(|origin| columns.origin_overflow(scope, origin).row_bytes()).collect()
}

fn saturated(bytes: usize) -> u32 {
    u32::try_from(bytes).unwrap_or(u32::MAX)
}
