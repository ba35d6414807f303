//! The order of a block's rows, and the place of each span in its trace.
//! Owns: sorting by trace id, start and span id. Does not own: how nested sets are numbered (`nested_set`).

use super::fixed::SpanColumns;
use super::selection::Place;
use crate::nested_set::{Node, Numbering};

/// Sorts rows like a block. Rows that tie stay in order of arrival.
pub(super) fn sorted(spans: &SpanColumns, mut rows: Vec<u32>) -> Vec<u32> {
    let trace_id = |row: u32| u128::from_be_bytes(spans.trace_id[row as usize]);
    let full_key = |row: u32| {
        (trace_id(row), spans.start[row as usize], u64::from_be_bytes(spans.span_id[row as usize]), row)
    };
    // Integers sort fastest. So the row replaces the last bytes of the trace id, and only the rows that share the other
    // bytes are compared in full.
    let mut packed: Vec<u128> =
        rows.drain(..).map(|row| trace_id(row) >> 32 << 32 | u128::from(row)).collect();
    packed.sort_unstable();
    let mut keys = Vec::new();
    for run in packed.chunk_by(|a, b| a >> 32 == b >> 32) {
        if let [only] = run {
            rows.push(*only as u32);
            continue;
        }
        keys.extend(run.iter().map(|packed| full_key(*packed as u32)));
        keys.sort_unstable();
        rows.extend(keys.drain(..).map(|(.., row)| row));
    }
    rows
}

/// The rows of each trace. `rows` is sorted.
pub(super) fn traces<'a>(spans: &'a SpanColumns, rows: &'a [u32]) -> impl Iterator<Item = &'a [u32]> {
    rows.chunk_by(|&a, &b| spans.trace_id[a as usize] == spans.trace_id[b as usize])
}

/// The place of each row among the given rows of its trace. `rows` is sorted.
pub(super) fn places(spans: &SpanColumns, rows: &[u32]) -> Vec<Place> {
    let mut places = Vec::with_capacity(rows.len());
    let (mut numbering, mut nodes) = (Numbering::default(), Vec::new());
    let (mut left, mut right, mut parent) = (Vec::new(), Vec::new(), Vec::new());
    for trace in traces(spans, rows) {
        nodes.clear();
        nodes.extend(trace.iter().map(|&row| Node {
            id: spans.span_id[row as usize],
            parent: spans.parent_span_id[row as usize].filter(|id| *id != [0; 8]),
            kind: spans.kind[row as usize],
        }));
        let root =
            numbering.number(nodes.iter().copied(), &mut left, &mut right, &mut parent).map(|at| trace[at]);
        let numbers = left.drain(..).zip(right.drain(..)).zip(parent.drain(..));
        places.extend(numbers.map(|((left, right), parent)| Place { left, right, parent, root }));
    }
    places
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The trace ids differ in their first byte, or in the last, which the first pass does not see.
        #[test]
        fn rows_are_sorted_by_trace_start_span_and_arrival(
            keys in prop::collection::vec(prop::array::uniform4(0..3_u8), 0..60),
        ) {
            let mut spans = SpanColumns::default();
            for &[first, last, start, span] in &keys {
                spans.trace_id.push((u128::from(first) << 120 | u128::from(last)).to_be_bytes());
                spans.start.push(start.into());
                spans.span_id.push([span, 0, 0, 0, 0, 0, 0, 2 - span]);
            }
            let mut expected: Vec<u32> = (0..keys.len() as u32).collect();
            let found = sorted(&spans, expected.clone());
            expected.sort_by_key(|&row| keys[row as usize]);
            prop_assert_eq!(found, expected);
        }
    }
}
