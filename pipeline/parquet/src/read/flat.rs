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
use crate::column::Column;
use crate::rle::{RleDecoder, prefixed};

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
            present = Some(RleDecoder::new(levels, 1)?.bits(rows.bits.len())?);
            rest = after;
        }
        let mut values = PageValues::new(encoding, rest)?;
        if rows.is_scattered() {
            let present = present.unwrap_or_else(|| BooleanBuffer::new_set(rows.bits.len()));
            return self.scattered(rows, &present, values);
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

    /// Adds scattered rows. `present` is a mask of the rows with a value.
    fn scattered(&mut self, rows: &PageRows, present: &BooleanBuffer, values: PageValues<'_>) -> Option<()> {
        // The place of each selected value among the values, and the number of values before the current word.
        let (mut places, mut before) = (Vec::with_capacity(rows.count), 0);
        let words = rows.bits.bit_chunks();
        for (selected, present) in words.iter_padded().zip(present.bit_chunks().iter_padded()) {
            let mut both = selected & present;
            while both != 0 {
                let lower = !both & (both - 1);
                places.push(before + (present & lower).count_ones() as usize);
                both &= both - 1;
            }
            before += present.count_ones() as usize;
        }
        match &mut self.valid {
            Some(valid) if places.is_empty() || places.len() == rows.count => {
                valid.append_n(rows.count, !places.is_empty());
            }
            Some(valid) => rows.bits.set_indices().for_each(|row| valid.append(present.value(row))),
            None => {}
        }
        values.pick(&places, &mut self.decoded)
    }
}
