//! The rows of a filter batch that a collector needs.
//! Owns: which rows those are, and the positions of the selected spans among them.

use std::borrow::Cow;
use std::mem::take;
use std::ops::Range;

use arrow::array::UInt32Array;
use vivace_model::scan::TraceRuns;
use vivace_traceql_evaluation::{Selected, Spanset};

/// The rows of which a [`Batch`](super::Batch) is made, and the selections that they come from.
#[derive(Debug)]
pub struct NeededRows {
    pub(super) numbers: UInt32Array,
    /// The rows of a single selection of spans are moved to `numbers`.
    selected: Vec<Selected>,
}

/// A trace with all its rows, by their positions among the needed rows.
#[derive(Debug)]
pub(super) struct SelectedTrace<'a> {
    pub(super) id: [u8; 16],
    pub(super) rows: Range<usize>,
    pub(super) spansets: Vec<(&'a Spanset, Vec<usize>)>,
}

impl NeededRows {
    /// The rows of all selections.
    pub(super) fn of_spans(mut selected: Vec<Selected>) -> Self {
        let numbers = match selected.as_mut_slice() {
            [only] => distinct(take(&mut only.rows)),
            several => union(several),
        };
        Self { numbers: numbers.into(), selected }
    }

    /// All rows of the traces that have a spanset in the first selection.
    pub(super) fn of_traces(selected: Vec<Selected>, runs: &TraceRuns) -> Self {
        Self { numbers: runs.rows_of_all(&trace_numbers(&selected)).into(), selected }
    }

    /// Their numbers in the filter batch, ascending.
    #[must_use]
    pub fn numbers(&self) -> &[u32] {
        self.numbers.values()
    }

    /// The traces that have a spanset, by their numbers in the filter batch, ascending.
    #[must_use]
    pub fn trace_numbers(&self) -> Vec<u32> {
        trace_numbers(&self.selected)
    }

    /// For each selection, the positions of its rows, ascending.
    pub(super) fn selections(&self) -> impl ExactSizeIterator<Item = Cow<'_, [u32]>> {
        let all = self.numbers();
        self.selected.iter().map(move |selected| {
            if self.selected.len() > 1 && selected.rows != all {
                positions(&distinct(selected.rows.clone()), all).into()
            } else if all.last().is_some_and(|last| *last as usize + 1 == all.len()) {
                // No row is left out, so each is at the position of its number.
                all.into()
            } else {
                (0..all.len() as u32).collect()
            }
        })
    }

    /// The traces of rows that were made by [`Self::of_traces`].
    pub(super) fn traces(&self, runs: &TraceRuns) -> Vec<SelectedTrace<'_>> {
        let spansets: Vec<_> = self.selected.iter().take(1).flat_map(Selected::iter).collect();
        let mut end = 0;
        let traces = spansets.chunk_by(|(a, _), (b, _)| a.trace == b.trace).map(|spansets| {
            let number = spansets[0].0.trace as usize;
            let (start, own) = (end, runs.rows_of(number));
            end += own.len();
            let positions = |rows: &[u32]| rows.iter().map(|row| *row as usize - own.start + start).collect();
            let spansets = spansets.iter().map(|(spanset, rows)| (*spanset, positions(rows))).collect();
            SelectedTrace { id: runs.ids()[number], rows: start..end, spansets }
        });
        traces.collect()
    }
}

fn trace_numbers(selected: &[Selected]) -> Vec<u32> {
    let spansets = selected.iter().take(1).flat_map(|selected| &selected.spansets);
    let mut traces: Vec<u32> = spansets.map(|spanset| spanset.trace).collect();
    traces.dedup();
    traces
}

/// The rows, ascending, without duplicates.
fn distinct(mut rows: Vec<u32>) -> Vec<u32> {
    // Without an early exit, this compiles to SIMD code.
    let pairs = rows.iter().zip(rows.get(1..).unwrap_or_default());
    if pairs.fold(false, |any, (before, after)| any | (before >= after)) {
        rows.sort_unstable();
        rows.dedup();
    }
    rows
}

/// The rows of all selections, ascending, without duplicates.
fn union(selected: &[Selected]) -> Vec<u32> {
    // Pipelines often select the same rows, and many: marking them is cheaper than sorting them.
    let mut marked: Vec<bool> = Vec::new();
    let mut previous: &[u32] = &[];
    for rows in selected.iter().map(|selected| selected.rows.as_slice()) {
        if std::mem::replace(&mut previous, rows) == rows {
            continue;
        }
        let end = rows.iter().max().map_or(0, |last| *last as usize + 1);
        marked.resize(marked.len().max(end), false);
        rows.iter().for_each(|row| marked[*row as usize] = true);
    }
    (0..).zip(marked).filter_map(|(row, marked)| marked.then_some(row)).collect()
}

/// The positions of `some` in `all`; both ascend, and `all` contains `some`.
fn positions(some: &[u32], all: &[u32]) -> Vec<u32> {
    let mut at = 0;
    let position = |row: &u32| {
        while all[at] < *row {
            at += 1;
        }
        at as u32
    };
    some.iter().map(position).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_selection_is_found_among_the_rows_of_all() {
        let needed = |selections: &[&[u32]]| {
            let selected =
                selections.iter().map(|rows| Selected { rows: rows.to_vec(), spansets: Vec::new() });
            let rows = NeededRows::of_spans(selected.collect());
            (rows.numbers().to_vec(), rows.selections().map(Cow::into_owned).collect::<Vec<_>>())
        };
        assert_eq!(needed(&[&[4, 7, 2, 4]]), (vec![2, 4, 7], vec![vec![0, 1, 2]]));
        assert_eq!(needed(&[&[1, 2], &[1, 2]]), (vec![1, 2], vec![vec![0, 1], vec![0, 1]]));
        assert_eq!(
            needed(&[&[9, 2], &[], &[1, 5, 9]]),
            (vec![1, 2, 5, 9], vec![vec![1, 3], vec![], vec![0, 2, 3]])
        );
    }

    #[test]
    fn traces_have_all_their_rows() {
        let runs = TraceRuns::new(&[1, 1, 2, 2, 2, 3, 4, 4, 4, 4].map(|id| [id; 16]));
        let spanset = |trace, end| Spanset { trace, end, attributes: Vec::new() };
        let spansets = vec![spanset(1, 1), spanset(3, 3), spanset(3, 4)];
        let rows = NeededRows::of_traces(vec![Selected { rows: vec![3, 7, 9, 6], spansets }], &runs);
        assert_eq!(rows.numbers(), [2, 3, 4, 6, 7, 8, 9]);
        assert_eq!(rows.trace_numbers(), [1, 3]);
        let traces = rows.traces(&runs).into_iter().map(|trace| {
            (trace.id[0], trace.rows, trace.spansets.into_iter().map(|(_, rows)| rows).collect::<Vec<_>>())
        });
        assert_eq!(
            traces.collect::<Vec<_>>(),
            [(2, 0..3, vec![vec![1]]), (4, 3..7, vec![vec![4, 6], vec![3]])]
        );
    }
}
