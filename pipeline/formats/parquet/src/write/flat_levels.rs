//! Levels of flat columns, which have at most one value per row.
//! Owns: encoding the levels. Does not own: encoding values (`encoder`), list columns.

use std::borrow::Cow;

use arrow::buffer::{BooleanBuffer, NullBuffer};
use parquet::schema::types::ColumnDescPtr;

use super::chunk::{PageCounts, PageLevels};
use super::encoder::LeafValues;
use super::page_size::PageSize;
use crate::column::Column;
use crate::rle::{put_levels, put_prefixed, put_run};

/// Number of rows whose validity bits are read at once.
const WORD: usize = u64::BITS as usize;
/// Approximate bits of a row that interrupts a run of levels.
const RUN_BITS: usize = 32;

/// The rows of a column that is being encoded.
pub(super) struct FlatLeaf<'a> {
    nullable: bool,
    nulls: Option<&'a NullBuffer>,
    rows: usize,
    page_size: PageSize,
}

/// The rows of a page.
struct FlatPage {
    nullable: bool,
    rows: usize,
    /// Which rows have a value; none if all have one.
    valid: Option<BooleanBuffer>,
    values: usize,
}

impl<'a> FlatLeaf<'a> {
    pub(super) fn new(leaf: &ColumnDescPtr, column: &'a Column, page_size: PageSize) -> Self {
        let nulls = match column {
            Column::Array(array) => array.nulls(),
            Column::Encoded(encoded) => encoded.nulls(),
        };
        Self { nullable: leaf.max_def_level() > 0, nulls, rows: column.rows(), page_size }
    }
}

impl LeafValues for FlatLeaf<'_> {
    fn map_into<T>(&self, out: &mut Vec<T>, mut map: impl FnMut(usize) -> T) {
        out.clear();
        let Some(nulls) = self.nulls else { return out.extend((0..self.rows).map(map)) };
        out.reserve(self.rows - nulls.null_count());
        for (mut word, first) in nulls.inner().bit_chunks().iter_padded().zip((0..).step_by(WORD)) {
            out.extend((0..word.count_ones()).map(|_| {
                let place = first + word.trailing_zeros() as usize;
                word &= word - 1;
                map(place)
            }));
        }
    }

    fn gather<'v, T: Copy>(&self, values: &'v [T]) -> Cow<'v, [T]> {
        if self.nulls.is_none() { values.into() } else { self.copy(values).into() }
    }

    fn pages(&self, value_bits: Option<usize>) -> impl Iterator<Item = impl PageLevels> {
        let values = self.rows - self.nulls.map_or(0, NullBuffer::null_count);
        // Levels are a bit for each row, unless they are nearly all runs.
        let level_bits = self.rows.min(values.min(self.rows - values) * RUN_BITS);
        let page_rows = value_bits.map_or(self.page_size.rows, |bits| {
            self.page_size.rows_for(self.rows, values, (level_bits + values * bits) / 8)
        });
        (0..self.rows).step_by(page_rows).map(move |start| {
            let rows = page_rows.min(self.rows - start);
            let valid = self.nulls.map(|nulls| nulls.inner().slice(start, rows));
            let values = valid.as_ref().map_or(rows, BooleanBuffer::count_set_bits);
            FlatPage { nullable: self.nullable, rows, valid, values }
        })
    }
}

impl PageLevels for FlatPage {
    /// Columns that are not nullable have no levels.
    fn put(&self, out: &mut Vec<u8>) {
        if self.nullable {
            put_prefixed(out, |out| match &self.valid {
                Some(valid) => put_levels(out, valid, self.values),
                None => put_run(out, self.rows, 1, 1),
            });
        }
    }

    fn counts(&self) -> PageCounts {
        PageCounts { rows: self.rows, levels: self.rows, values: self.values }
    }
}
