//! How many rows the pages of a chunk have.
//! Each page has a header, entries in two indexes and tables of zstd. For a page of few bytes these take as much room
//! and time as its content. But lookups read whole pages, and searches skip pages that have no value or only other
//! numbers. So pages get more rows only if they have few bytes, and would not be skipped.

/// Pages get more rows as long as they have at most this many bytes before compression, about.
const PAGE_BYTES: usize = 8 << 10;
/// With fewer values for each page on average, some pages may have none.
const PAGE_VALUES_MIN: usize = 16;

/// The limits of a column's pages.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageSize {
    /// Rows of a usual page.
    pub(super) rows: usize,
    /// Most rows of any page.
    pub(super) rows_max: usize,
}

impl PageSize {
    /// Rows of each page, for a chunk of `rows` rows whose `values` take about `bytes`. They are doubled, so that the
    /// pages of different columns end at the same rows.
    pub(super) fn rows_for(self, rows: usize, values: usize, bytes: usize) -> usize {
        if (1..rows / self.rows * PAGE_VALUES_MIN).contains(&values) {
            return self.rows;
        }
        let most = (rows.saturating_mul(PAGE_BYTES) / bytes.max(1)).min(self.rows_max);
        self.rows << (most / self.rows).max(1).ilog2()
    }
}
