//! Decodes flat columns, which have at most one value per row.
//! Owns: which rows of a page have a value. Does not own: the values (`page_values`), list columns.
//! Guarantee: a damaged page gives an error, never other rows.

use arrow::array::BooleanBufferBuilder;
use arrow::buffer::BooleanBuffer;
use parquet::column::page::Page;

use super::Decoded;
use super::page_rows::PageRows;
use super::page_values::{DecodedValues, PageValues};
use super::support::{PageEncoding, SupportedLeaf};
use crate::column::{Column, packed};
use crate::rle::{RleDecoder, prefixed};

/// Rows whose validity bits are read at once.
const WORD: usize = u64::BITS as usize;

/// The selected rows that were decoded so far.
#[derive(Debug)]
struct FlatRows {
    /// Which rows have a value; none if the column is not nullable.
    valid: Option<BooleanBufferBuilder>,
    decoded: DecodedValues,
}

/// Decodes the column for `count` selected rows.
pub(super) fn column(leaf: &SupportedLeaf<'_>, count: usize) -> Decoded<Column> {
    let nullable = leaf.column.max_def_level() > 0;
    let valid = nullable.then(|| BooleanBufferBuilder::new(count));
    let mut found = FlatRows { valid, decoded: DecodedValues::new(leaf.encoding, count) };
    for (rows, page) in leaf.pages.pages().filter(|(rows, _)| rows.count > 0) {
        found.page(page, leaf.encoding, rows).ok_or("a page is cut off")?;
    }
    let FlatRows { valid, decoded } = found;
    let valid = valid.map(|mut valid| valid.finish());
    if valid.as_ref().map_or_else(|| decoded.len(), BooleanBuffer::len) != count {
        return Err("fewer rows than selected".into());
    }
    decoded.into_column(leaf, valid)
}

impl FlatRows {
    /// Adds the selected rows of a page. None if the page is truncated.
    fn page(&mut self, page: &Page, encoding: PageEncoding, rows: &PageRows) -> Option<()> {
        let mut rest = &page.buffer()[..];
        let mut present = None;
        if self.valid.is_some() {
            let (levels, after) = prefixed(rest)?;
            present = Some(RleDecoder::new(levels, 1)?.bits(rows.end())?);
            rest = after;
        }
        let mut values = PageValues::new(encoding, rest)?;
        if rows.is_scattered() {
            return self.scattered(rows.each(), present.as_ref(), values);
        }
        let mut at = 0;
        for range in &rows.ranges {
            let (mut skipped, mut count) = (range.start - at, range.len());
            if let (Some(present), Some(valid)) = (&present, &mut self.valid) {
                let selected = present.slice(range.start, count);
                valid.append_buffer(&selected);
                (skipped, count) = (present.slice(at, skipped).count_set_bits(), selected.count_set_bits());
            }
            values.skip(skipped)?;
            values.take(count, &mut self.decoded)?;
            at = range.end;
        }
        Some(())
    }

    /// Adds scattered rows. `present` is a mask of the rows with a value; none if the column is not nullable.
    fn scattered(
        &mut self,
        rows: &[usize],
        present: Option<&BooleanBuffer>,
        values: PageValues<'_>,
    ) -> Option<()> {
        let (Some(present), Some(valid)) = (present, &mut self.valid) else {
            return values.pick(rows, &mut self.decoded);
        };
        // Each word of the mask, with the number of values before it.
        let (mut words, mut before) = (Vec::with_capacity(present.len() / WORD + 1), 0);
        for word in present.bit_chunks().iter_padded() {
            words.push((word, before));
            before += word.count_ones() as usize;
        }
        if before == present.len() {
            valid.append_n(rows.len(), true);
            return values.pick(rows, &mut self.decoded);
        }
        let has_value = packed(rows, |row| words[row / WORD].0 >> (row % WORD) & 1 == 1);
        let place = |row: usize| {
            let (word, before) = words[row / WORD];
            before + (word & !(u64::MAX << (row % WORD))).count_ones() as usize
        };
        let mut places = Vec::with_capacity(rows.len());
        has_value.set_indices().for_each(|at| places.push(place(rows[at])));
        valid.append_buffer(&has_value);
        values.pick(&places, &mut self.decoded)
    }
}
