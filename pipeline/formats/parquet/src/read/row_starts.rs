//! Finds rows among the decoded levels of a list's page.

use super::page_rows::PageRows;

/// Levels that are scanned at once where the start of rows does not matter.
const STEP: usize = 64;

/// How many levels meet a test. Sums in bytes take an eighth of the vector instructions of sums in words.
pub(super) fn count_of(levels: &[u8], test: impl Fn(u8) -> bool) -> usize {
    let of_chunk = |chunk: &[u8]| chunk.iter().fold(0_u8, |sum, level| sum.wrapping_add(test(*level).into()));
    levels.chunks(2 * STEP).map(|chunk| usize::from(of_chunk(chunk))).sum()
}

/// Finds where rows start among the levels of a page: at each repetition level of 0.
pub(super) struct RowStarts<'a> {
    reps: &'a [u8],
    rows: usize,
    /// The last row that was looked up, and its start.
    row: usize,
    at: usize,
}

impl<'a> RowStarts<'a> {
    pub(super) fn new(reps: &'a [u8], rows: &PageRows) -> Self {
        Self { reps, rows: rows.bits.len(), row: 0, at: 0 }
    }

    /// The start of a row, which must not be before the previous one. None if the number of rows is wrong.
    pub(super) fn of(&mut self, row: usize) -> Option<usize> {
        if self.reps.len() == self.rows {
            // There is one level per row.
            return Some(row);
        }
        if self.at == 0 && self.reps.first() != Some(&0) {
            return None;
        }
        // Remaining row starts, and where to search for the next one.
        let (mut left, mut next) = (row - self.row, self.at + 1);
        while left > STEP
            && let Some(reps) = self.reps.get(next..next + STEP)
        {
            left -= count_of(reps, |rep| rep == 0);
            next += STEP;
        }
        for _ in 0..left {
            let reps = self.reps.get(next..)?;
            self.at = next + reps.iter().position(|rep| *rep == 0).unwrap_or(reps.len());
            next = self.at + 1;
        }
        self.row = row;
        ((row == self.rows) == (self.at == self.reps.len())).then_some(self.at)
    }
}
