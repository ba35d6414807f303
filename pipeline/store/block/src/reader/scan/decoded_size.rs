//! The memory that the rows of a row group take once they are decoded, by its footer. Their stored size does not tell:
//! long strings may compress a hundredfold, and a dictionary stores a repeated one once.

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::{Field, FieldRef};
use vivace_model::scan::Projection;
use vivace_model::schema::LARGE;

use super::BlockScan;
use super::group::Group;
use super::projection::{needed_columns, possible_columns};
use crate::BlockError;

/// A decoded value of a list, with its offset and levels, and its copy in the row group that a compaction writes.
const LIST_ITEM_BYTES: u64 = 32;
/// Decoded bytes of one read of background work. An ordinary row group has fewer.
pub const READ_BYTES_MAX: usize = 16 << 20;
/// Maximum decoded bytes of a row without long strings or lists.
const NARROW_ROW_BYTES: usize = 256;

/// An upper estimate of the decoded bytes of some rows of a row group, from the mean `row_bytes` of its `all_rows`.
/// A footer does not tell which rows have the long strings, so these count as having all of them.
#[must_use]
pub fn worst_case_bytes(rows: usize, all_rows: usize, row_bytes: usize) -> usize {
    let long_bytes = row_bytes.saturating_sub(NARROW_ROW_BYTES).saturating_mul(all_rows);
    long_bytes.saturating_add(rows * row_bytes.min(NARROW_ROW_BYTES))
}

/// The decoded size of a row group.
#[derive(Clone, Debug, Default)]
pub struct DecodedSize {
    rows: usize,
    bytes: u64,
    /// The columns whose rows share strings, each with the further bytes that a copy for each row takes.
    shared: Vec<(FieldRef, u64)>,
}

impl DecodedSize {
    /// Bytes of all rows, if they get their own copies of the strings that they share in the columns `is_copied`.
    pub fn bytes(&self, is_copied: impl Fn(&Field) -> bool) -> usize {
        let copies = self.shared.iter().filter(|(field, _)| is_copied(field)).map(|(_, bytes)| *bytes);
        usize::try_from(copies.fold(self.bytes, u64::saturating_add)).unwrap_or(usize::MAX)
    }

    /// The same for an average row.
    pub fn row_bytes(&self, is_copied: impl Fn(&Field) -> bool) -> usize {
        self.bytes(is_copied).div_ceil(self.rows.max(1))
    }

    pub(super) fn of(group: &Group, columns: impl IntoIterator<Item = usize>) -> Result<Self, BlockError> {
        let mut size = Self { rows: group.index.rows(), ..Self::default() };

        for column in columns {
            let mut copies = 0_u64;
            for leaf in group.block.leaves(column) {
                let chunk = group.checked(|| Ok(group.index.chunk(leaf)?))?;
                let descriptor = &group.index.file().schema().columns()[leaf];
                let is_in_list = descriptor.max_rep_level() > 0;

                // Pages do not grow with equal items.
                let values = chunk.values.saturating_sub(chunk.nulls.unwrap_or(0));
                let items = if is_in_list { values.saturating_sub(size.rows as u64) } else { 0 };
                let mut bytes = chunk.uncompressed_bytes.max(items.saturating_mul(LIST_ITEM_BYTES));

                // Each item of a list has its own string, unless that is large.
                if is_in_list && descriptor.name() != LARGE {
                    bytes = bytes.max(chunk.string_bytes);
                }
                size.bytes = size.bytes.saturating_add(bytes);
                copies = copies.saturating_add(chunk.string_bytes.saturating_sub(bytes));
            }

            if copies > 0 {
                size.shared.push((Arc::clone(&group.block.fields()[column]), copies));
            }
        }
        Ok(size)
    }
}

impl BlockScan {
    /// The decoded size of all columns of a row group. Reads no rows.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn decoded_size(&self, group: usize) -> Result<DecodedSize, BlockError> {
        DecodedSize::of(&*Group::load(&self.block, group).await?, 0..self.block.fields().len())
    }

    /// An upper bound of the decoded bytes of an average row in the columns of a projection. Reads no rows.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn projected_row_bytes(
        &self,
        group: usize,
        projection: &Projection,
    ) -> Result<usize, BlockError> {
        let group = Group::load(&self.block, group).await?;
        let mut size = DecodedSize::of(&group, possible_columns(&group, projection))?;

        // Less is not worth loading the filters that tell which lists are read.
        if size.bytes(|_| false) > READ_BYTES_MAX {
            size = DecodedSize::of(&group, needed_columns(&group, projection, &group.all_rows()).await?)?;
        }
        Ok(size.row_bytes(|_| false))
    }

    /// Divides the rows of a row group into ranges whose projected columns take little memory. An ordinary row group
    /// is a single range.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn bounded_reads(
        &self,
        group: usize,
        projection: &Projection,
    ) -> Result<Vec<Range<usize>>, BlockError> {
        Ok(bounded_reads(self.rows(group), self.projected_row_bytes(group, projection).await?))
    }
}

pub(super) fn bounded_reads(rows: usize, row_bytes: usize) -> Vec<Range<usize>> {
    let reads = rows.saturating_mul(row_bytes).div_ceil(READ_BYTES_MAX).max(1);
    let step = rows.div_ceil(reads).max(1);
    (0..rows).step_by(step).map(|start| start..rows.min(start + step)).collect()
}
