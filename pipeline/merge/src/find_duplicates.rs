//! Finds rows that are duplicates of an earlier row.
//! Guarantee: duplicates are equal in ids, times, attributes, events, links, resource and scope, whichever columns
//! store them.

use std::ops::Range;
use std::sync::Arc;

use vivace_block::BlockError;
use vivace_spans::duplicate_rows;

use super::input_rows::InputRows;
use super::merge_window::InputRow;
use super::output_schema::OutputSchema;
use super::pending_rows::gather_rows;

/// Rows that are decoded to messages at once. A message takes a few kilobytes.
const COMPARED_ROWS_MAX: usize = 4096;

/// Whether each row is a duplicate. `candidates` are ranges of rows that may be equal.
pub(super) fn find_duplicates(
    inputs: &[Arc<InputRows>],
    rows: &[InputRow],
    candidates: &[Range<usize>],
    target: &OutputSchema,
) -> Result<Vec<bool>, BlockError> {
    let mut is_duplicate = vec![false; rows.len()];
    let mut rest = candidates;
    while !rest.is_empty() {
        let mut count = 0;
        let fits = rest.iter().take_while(|range| {
            count += range.len();
            count <= COMPARED_ROWS_MAX
        });
        let (some, more) = rest.split_at(fits.count().max(1));
        rest = more;
        let numbers: Vec<usize> = some.iter().cloned().flatten().collect();
        let places: Vec<InputRow> = numbers.iter().map(|number| rows[*number]).collect();
        let batch = gather_rows(inputs, &places, target)?;
        for row in duplicate_rows(&batch)? {
            is_duplicate[numbers[row]] = true;
        }
    }
    Ok(is_duplicate)
}
