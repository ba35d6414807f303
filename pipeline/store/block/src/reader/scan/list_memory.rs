//! The memory that the items of lists take once they are decoded: events, links, and attributes without a column.
//! Their stored size does not tell: a million equal events are a few bytes.

use std::sync::Arc;

use vivace_model::scan::Projection;
use vivace_parquet::Decoded;

use super::elements;
use super::group::Group;
use super::projection::{self, VALUE_BYTES, needed_columns};
use crate::BlockError;

/// Less is not worth loading the filters that tell which lists are read.
const EXACT_FROM_BYTES: usize = 8 << 20;
/// An event or link that is read in part, with the blanks for its other members.
const PARTIAL_ELEMENT_BYTES: usize = 3 * VALUE_BYTES;

/// About the memory of those items that a read of all rows decodes, beyond one for each row; 0 if that is little.
pub(super) async fn bytes(group: &Arc<Group>, projection: &Projection) -> Result<usize, BlockError> {
    let possible = projection::possible_columns(group, projection);
    if group.checked(|| of_columns(group, &possible, &[]))? < EXACT_FROM_BYTES {
        return Ok(0);
    }

    let needed = needed_columns(group, projection, &group.all_rows()).await?;
    let left_out = elements::unneeded(group, projection).await?.leaves;
    group.checked(|| of_columns(group, &needed, &left_out))
}

fn of_columns(group: &Group, columns: &[usize], left_out: &[usize]) -> Decoded<usize> {
    let mut bytes = 0_usize;
    for column in columns {
        let is_partial = group.block.leaves(*column).any(|leaf| left_out.contains(&leaf));

        for leaf in group.block.leaves(*column).filter(|leaf| !left_out.contains(leaf)) {
            let item_bytes = match group.index.file().schema().columns()[leaf].max_rep_level() {
                0 => continue,
                1 if is_partial => PARTIAL_ELEMENT_BYTES,
                // An element without attributes counts as one null of each of their leaves.
                2.. if !group.has_value(leaf)? => continue,
                _ => VALUE_BYTES,
            };
            let items =
                usize::try_from(group.index.leaf(leaf)?.chunk.values)?.saturating_sub(group.index.rows());
            bytes = bytes.saturating_add(items.saturating_mul(item_bytes));
        }
    }
    Ok(bytes)
}
