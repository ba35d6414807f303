//! Finds the rows that take much more of the file than others, as spans with prompts or request bodies do.

use vivace_compute::ANY_SIZE;
use vivace_parquet::Decoded;
use vivace_spans::decoded_bytes;

use super::BlockScan;
use super::decoded_size::{DecodedSize, bounded_reads};
use super::group::Group;
use crate::BlockError;
use crate::reader::file_source::blocking;

/// The values of a leaf are large if they take this many bytes on average, after compression.
const LARGE_VALUE_BYTES: u64 = 128;
/// A leaf with a smaller share of the row group's bytes is not worth reading.
const LEAF_SHARE_MIN: f64 = 0.01;

/// The columns of a row group that have a leaf with large values.
struct LargeColumns {
    columns: Vec<usize>,
    /// The bytes of those leaves.
    bytes: u64,
}

impl BlockScan {
    /// About the bytes of the file that the large values of each row take. None if the row group has no large values,
    /// which takes no read.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn large_value_bytes(&self, group: usize) -> Result<Option<Vec<f64>>, BlockError> {
        let group = Group::load(&self.block, group).await?;
        let LargeColumns { columns, bytes } = group.checked(|| LargeColumns::of(&group))?;
        if columns.is_empty() {
            return Ok(None);
        }

        let row_bytes = DecodedSize::of(&group, columns.iter().copied())?.row_bytes(|_| false);
        let mut sizes = Vec::new();
        for rows in bounded_reads(group.index.rows(), row_bytes) {
            let batch = self.read(&group, &columns, &[rows], Vec::new(), None).await?;
            sizes.extend(blocking(&self.block.source(), ANY_SIZE, move || Ok(decoded_bytes(&batch)?)).await?);
        }

        let least = sizes.iter().copied().min().unwrap_or_default();
        let total: usize = sizes.iter().map(|size| size - least).sum();
        let bytes_of = |size: &usize| bytes as f64 * (size - least) as f64 / total.max(1) as f64;
        Ok(Some(sizes.iter().map(bytes_of).collect()))
    }
}

impl LargeColumns {
    fn of(group: &Group) -> Decoded<Self> {
        let mut large_leaves = Vec::new();
        let mut all_bytes = 0;

        for column in 0..group.block.fields().len() {
            for leaf in group.block.leaves(column) {
                let chunk = group.index.chunk(leaf)?;
                let bytes = chunk.range.end - chunk.range.start;
                let values = chunk.values.saturating_sub(chunk.nulls.unwrap_or(0));

                all_bytes += bytes;
                if values > 0 && bytes / values >= LARGE_VALUE_BYTES {
                    large_leaves.push((column, bytes));
                }
            }
        }

        let mut large = Self { columns: Vec::new(), bytes: 0 };
        for (column, bytes) in large_leaves {
            if bytes as f64 >= LEAF_SHARE_MIN * all_bytes as f64 {
                large.columns.push(column);
                large.bytes += bytes;
            }
        }
        large.columns.dedup();
        Ok(large)
    }
}
