//! The merge window: some complete traces by their ids, their rows in order, and their nested sets.
//! Owns: joining trace fragments. Does not own: comparing spans (`vivace_spans`), reading, columns.
//! Guarantee: a trace from a single input keeps its nested sets; for other traces they are computed over all rows.

use std::ops::Range;
use std::sync::Arc;

use vivace_block::BlockError;
use vivace_spans::slices::{Size, SlicedTrace, Slicer};
use vivace_spans::{Node, Numbering, content_hashes, duplicate_rows};

use super::column_gatherer::{NO_ROW, gather_rows};
use super::input_rows::{InputRange, InputRow, InputRows};
use super::output_schema::OutputSchema;
use super::stored_elsewhere::{StoredElsewhere, compared_rows};

/// Complete traces in order.
#[derive(Debug, Default)]
pub(super) struct MergeWindow {
    pub(super) inputs: Vec<Arc<InputRows>>,
    /// All rows in output order.
    pub(super) rows: Vec<InputRow>,
    /// The row range of each trace.
    pub(super) traces: Vec<Range<usize>>,
    /// Left, right and parent numbers of each row's nested set.
    pub(super) nested: [Vec<i32>; 3],
    /// For each row the row of its trace's root span, or a row whose input knows it; [`NO_ROW`] if there is no root
    /// span.
    pub(super) roots: Vec<u32>,
    /// Number of duplicates that were dropped.
    pub(super) duplicates: u64,
}

/// Start times (the bits of unsigned numbers) and span ids of an input.
type SortKeys<'a> = (&'a [i64], &'a [[u8; 8]]);

/// The rows of one trace in one input.
#[derive(Clone, Copy, Debug)]
struct TraceRun {
    trace: [u8; 16],
    input: u32,
    start: u32,
    end: u32,
}

impl MergeWindow {
    /// Joins the rows into traces. Every trace must be complete.
    pub(super) fn new(
        ranges: Vec<InputRange>,
        target: &OutputSchema,
        elsewhere: &StoredElsewhere,
    ) -> Result<Self, BlockError> {
        let mut runs = Vec::new();
        for (number, (input, rows)) in ranges.iter().enumerate() {
            for rows in rows {
                let mut start = rows.start;
                for same in input.traces()[rows.clone()].chunk_by(|a, b| a == b) {
                    let end = start + same.len();
                    let input = number as u32;
                    runs.push(TraceRun { trace: same[0], input, start: start as u32, end: end as u32 });
                    start = end;
                }
            }
        }
        let key = |run: &TraceRun| (u128::from_be_bytes(run.trace), run.input);
        runs.sort_unstable_by_key(key);
        let mut window = Self::default();
        let keys: Vec<SortKeys<'_>> =
            ranges.iter().map(|(input, _)| (input.starts(), input.spans())).collect();
        let mut candidates = Vec::new();
        let mut from_one_input = Vec::new();
        let mut shared_rows = Vec::new();
        for runs in runs.chunk_by(|a, b| a.trace == b.trace) {
            let first = window.rows.len();
            window.add(&keys, runs, &mut candidates);
            if elsewhere.has_trace(&runs[0].trace) {
                shared_rows.extend(first..window.rows.len());
            }
            from_one_input.push(runs.len() == 1);
        }
        window.inputs = ranges.into_iter().map(|(input, _)| input).collect();
        if !candidates.is_empty() || !shared_rows.is_empty() {
            let mut is_duplicate = window.find_duplicates(&candidates, target)?;
            for positions in shared_rows.chunks(compared_rows(&window.inputs)) {
                for (position, hash) in positions.iter().zip(window.content_hashes(positions, target)?) {
                    is_duplicate[*position] |= elsewhere.has_content(hash);
                }
            }
            window.remove_duplicates(&is_duplicate, &mut from_one_input);
        }
        window.structure(&from_one_input);
        Ok(window)
    }

    /// The approximate size of some rows.
    pub(super) fn size(&self, rows: Range<usize>) -> Size {
        let bytes =
            self.rows[rows.clone()].iter().map(|(input, _)| self.inputs[*input as usize].row_bytes().decoded);
        Size { rows: rows.len(), bytes: bytes.sum() }
    }

    /// The rows of a trace, split if they have too many bytes for a row group.
    pub(super) fn parts(
        &self,
        rows: Range<usize>,
        slicer: Slicer,
    ) -> impl Iterator<Item = Range<usize>> + use<> {
        let parts = self.size(rows.clone()).bytes.div_ceil(slicer.bytes_max()).max(1);
        let step = rows.len().div_ceil(parts).max(1);
        rows.clone().step_by(step).map(move |start| start..rows.end.min(start + step))
    }

    /// The trace with these rows, for cutting slices. It does not count as incomplete: the traces that go on in other
    /// blocks are in the first and the last slice anyway.
    pub(super) fn sliced(&self, rows: Range<usize>) -> SlicedTrace {
        let (mut start, mut end) = (u64::MAX, 0);
        for &(input, row) in &self.rows[rows.clone()] {
            let (input, row) = (&self.inputs[input as usize], row as usize);
            let (own, nanos) = (input.starts()[row].cast_unsigned(), input.durations()[row].max(0));
            (start, end) = (start.min(own), end.max(own.saturating_add_signed(nanos)));
        }
        SlicedTrace { start, end, size: self.size(rows), is_incomplete: false }
    }

    /// Adds a trace. Rows that may be equal are added to the duplicate candidates.
    fn add(&mut self, keys: &[SortKeys<'_>], runs: &[TraceRun], candidates: &mut Vec<Range<usize>>) {
        let first = self.rows.len();
        for run in runs {
            self.rows.extend((run.start..run.end).map(|row| (run.input, row)));
        }
        let start = |&(input, row): &InputRow| keys[input as usize].0[row as usize].cast_unsigned();
        let span = |&(input, row): &InputRow| keys[input as usize].1[row as usize];
        let rows = &mut self.rows[first..];
        if runs.len() > 1 {
            rows.sort_unstable_by_key(|place| (start(place), span(place), *place));
        }
        let mut at = first;
        for same in rows.chunk_by(|a, b| start(a) == start(b) && span(a) == span(b)) {
            if same.len() > 1 {
                candidates.push(at..at + same.len());
            }
            at += same.len();
        }
        self.traces.push(first..at);
    }

    /// Whether each row equals an earlier one. `candidates` are ranges of rows that may be equal.
    fn find_duplicates(
        &self,
        mut candidates: &[Range<usize>],
        target: &OutputSchema,
    ) -> Result<Vec<bool>, BlockError> {
        let mut is_duplicate = vec![false; self.rows.len()];
        let rows_at_once = compared_rows(&self.inputs);
        while !candidates.is_empty() {
            let mut positions = Vec::new();
            while positions.len() < rows_at_once
                && let Some(range) = candidates.split_off_first()
            {
                positions.extend(range.clone());
            }
            let rows: Vec<InputRow> = positions.iter().map(|position| self.rows[*position]).collect();
            for row in duplicate_rows(&gather_rows(&self.inputs, &rows, target)?)? {
                is_duplicate[positions[row]] = true;
            }
        }
        Ok(is_duplicate)
    }

    fn content_hashes(&self, positions: &[usize], target: &OutputSchema) -> Result<Vec<u128>, BlockError> {
        let rows: Vec<InputRow> = positions.iter().map(|position| self.rows[*position]).collect();
        Ok(content_hashes(&gather_rows(&self.inputs, &rows, target)?)?)
    }

    fn remove_duplicates(&mut self, is_duplicate: &[bool], from_one_input: &mut Vec<bool>) {
        let mut kept = Vec::with_capacity(self.rows.len());
        for (rows, one_input) in self.traces.iter_mut().zip(&mut *from_one_input) {
            let first = kept.len();
            let before = rows.len();
            kept.extend(rows.clone().filter(|row| !is_duplicate[*row]).map(|row| self.rows[row]));
            *rows = first..kept.len();
            *one_input &= rows.len() == before;
        }
        self.duplicates += (self.rows.len() - kept.len()) as u64;
        self.rows = kept;

        // Other blocks may have all spans of a trace.
        let traces = std::mem::take(&mut self.traces).into_iter().zip(std::mem::take(from_one_input));
        (self.traces, *from_one_input) = traces.filter(|(rows, _)| !rows.is_empty()).unzip();
    }

    fn structure(&mut self, from_one_input: &[bool]) {
        let mut numbering = Numbering::default();
        let nested: Vec<[&[i32]; 3]> = self.inputs.iter().map(|input| input.nested()).collect();
        let [left, right, parent] = &mut self.nested;
        for (range, one_input) in self.traces.iter().zip(from_one_input) {
            let rows = &self.rows[range.clone()];
            if *one_input {
                // The rows are contiguous in the input.
                let Some(&(input, first)) = rows.first() else { continue };
                let range_there = first as usize..first as usize + rows.len();
                let [lefts, rights, parents] = nested[input as usize];
                left.extend_from_slice(&lefts[range_there.clone()]);
                right.extend_from_slice(&rights[range_there.clone()]);
                parent.extend_from_slice(&parents[range_there]);
                self.roots.extend(range.start as u32..range.end as u32);
                continue;
            }
            let inputs = &self.inputs;
            let nodes = rows.iter().map(|&(input, row)| {
                let (input, row) = (&inputs[input as usize], row as usize);
                Node { id: input.spans()[row], parent: input.parent(row), kind: input.kinds()[row] }
            });
            let root = numbering.number(nodes, left, right, parent);
            let root = root.map_or(NO_ROW, |root| (range.start + root) as u32);
            self.roots.resize(self.roots.len() + rows.len(), root);
        }
    }
}
