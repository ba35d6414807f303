//! Splits a sealed block into row groups, by rows and by bytes of lists.
//! Owns: the size of a row's lists. Does not own: the maximum number of rows (the configuration).

use std::ops::Range;

use vivace_otlp::value::AnyValue;

use super::OpenBlock;
use super::attributes::AttributeValues;
use super::items::item_bytes;
use super::origins::Origins;
use super::promote::BatchColumns;
use crate::schema::AttributeScope;

/// Maximum bytes of the lists of a row group, unless a single row has more. Arrow's list offsets end at 2 GiB.
pub(crate) const ROW_GROUP_BYTES_MAX: usize = 128 << 20;

/// Row ranges in block order, each with at most `rows_max` rows and about [`ROW_GROUP_BYTES_MAX`].
pub(super) fn row_groups(block: &OpenBlock, rows: &[u32], columns: &BatchColumns<'_>) -> Vec<Range<usize>> {
    let bytes = list_bytes(block, columns);
    let rows_max = block.config.row_group_rows_max;
    let mut groups = Vec::with_capacity(rows.len().div_ceil(rows_max));
    let (mut start, mut sum) = (0, 0);
    for (at, &row) in rows.iter().enumerate() {
        let own = bytes[row as usize] as usize;
        if at > start && (at - start == rows_max || sum + own > ROW_GROUP_BYTES_MAX) {
            groups.push(start..at);
            (start, sum) = (at, 0);
        }
        sum += own;
    }
    groups.push(start..rows.len());
    groups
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
