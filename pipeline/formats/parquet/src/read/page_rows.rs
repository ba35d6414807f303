//! The selected rows of a page. Pages of many columns have the same rows, so this is computed once.

use std::ops::Range;
use std::sync::OnceLock;

use arrow::array::BooleanBufferBuilder;
use arrow::buffer::BooleanBuffer;

/// If ranges are shorter on average, rows are looked up by bits.
const SCATTERED_LENGTH_MAX: usize = 32;
/// Fewer ranges are looked up one by one, however short they are.
const SCATTERED_RANGES_MIN: usize = 4;

/// Selected rows, relative to the page.
#[derive(Debug)]
pub(super) struct PageRows {
    /// Ascending, not empty.
    pub(super) ranges: Vec<Range<usize>>,
    /// One bit for each row of the page.
    pub(super) bits: BooleanBuffer,
    /// Number of selected rows.
    pub(super) count: usize,
    each: OnceLock<Vec<usize>>,
}

impl PageRows {
    /// Clips ascending ranges to the page.
    pub(super) fn new(rows: &[Range<usize>], page: &Range<usize>) -> Self {
        let rows = &rows[rows.partition_point(|range| range.end <= page.start)..];
        let rows = &rows[..rows.partition_point(|range| range.start < page.end)];
        let clipped = rows.iter().map(|range| range.start.max(page.start)..range.end.min(page.end));
        let ranges: Vec<Range<usize>> = clipped
            .filter(|range| !range.is_empty())
            .map(|range| range.start - page.start..range.end - page.start)
            .collect();
        let mut bits = BooleanBufferBuilder::new(page.len());
        for range in &ranges {
            bits.append_n(range.start - bits.len(), false);
            bits.append_n(range.len(), true);
        }
        bits.append_n(page.len() - bits.len(), false);
        let count = ranges.iter().map(Range::len).sum();
        Self { ranges, bits: bits.finish(), count, each: OnceLock::new() }
    }

    /// Each selected row.
    pub(super) fn each(&self) -> &[usize] {
        self.each.get_or_init(|| self.ranges.iter().cloned().flatten().collect())
    }

    /// The row after the last selected one.
    pub(super) fn end(&self) -> usize {
        self.ranges.last().map_or(0, |last| last.end)
    }

    /// Whether all rows of the page are selected.
    pub(super) fn selects_all(&self) -> bool {
        self.count == self.bits.len()
    }

    /// Whether the ranges are many and short.
    pub(super) fn is_scattered(&self) -> bool {
        self.ranges.len() >= SCATTERED_RANGES_MIN && self.count < self.ranges.len() * SCATTERED_LENGTH_MAX
    }

    /// Whether a selected row is set in a mask that goes up to [`Self::end`].
    pub(super) fn intersects(&self, mask: &BooleanBuffer) -> bool {
        if !self.is_scattered() {
            return self.ranges.iter().any(|rows| mask.slice(rows.start, rows.len()).count_set_bits() > 0);
        }
        let (own, other) = (self.bits.bit_chunks(), mask.bit_chunks());
        own.iter_padded().zip(other.iter_padded()).any(|(own, other)| own & other != 0)
    }
}
