//! The bar of a span: when it ran, and when the trace waited for nothing else.

use std::ops::Range;

use super::super::terminal::{Line, Style};

/// A column in which the span mostly is on the critical path, and one in which it is not.
pub(super) const CRITICAL: &str = "■";
const RUNNING: &str = "─";

/// The time that all bars are parts of.
pub(super) struct Axis {
    pub(super) time: Range<u64>,
    pub(super) columns: usize,
}

impl Axis {
    /// A bar of at least one column. `critical` are the parts of its time that are on the critical path.
    pub(super) fn bar(&self, time: &Range<u64>, critical: &[Range<u64>], style: Style) -> Line {
        let mut on_path = vec![0; self.columns];
        for part in critical {
            self.cells(part).for_each(|cell| on_path[cell] += self.within(cell, part));
        }
        let is_critical = |cell: usize| on_path[cell] > 0 && 2 * on_path[cell] >= self.within(cell, time);
        let cells: Vec<_> = self.cells(time).map(is_critical).collect();
        let before = Line::new(&" ".repeat(self.cells(time).start));
        cells.chunk_by(|a, b| a == b).fold(before, |line, run| {
            line.add(style, &if run[0] { CRITICAL } else { RUNNING }.repeat(run.len()))
        })
    }

    /// The width of a column, in the units of [`Self::place`].
    fn step(&self) -> u128 {
        u128::from(self.time.end - self.time.start).max(1)
    }

    /// Nanoseconds since the start, times the columns: so no division rounds.
    fn place(&self, time: u64) -> u128 {
        u128::from(time.clamp(self.time.start, self.time.end) - self.time.start) * self.columns as u128
    }

    fn cells(&self, time: &Range<u64>) -> Range<usize> {
        let first = ((self.place(time.start) / self.step()) as usize).min(self.columns - 1);
        first..(self.place(time.end).div_ceil(self.step()) as usize).max(first + 1)
    }

    /// How much of a time is in a column.
    fn within(&self, cell: usize, time: &Range<u64>) -> u128 {
        let start = cell as u128 * self.step();
        self.place(time.end).min(start + self.step()).saturating_sub(self.place(time.start).max(start))
    }
}
