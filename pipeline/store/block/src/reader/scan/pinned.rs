//! A row group that a search takes several steps with. Its metadata, and the bytes that were read ahead for these
//! steps, stay in memory whatever caches evict.

use std::ops::Range;
use std::sync::Arc;

use futures::future::{BoxFuture, try_join, try_join_all};
use vivace_model::scan::Projection;
use vivace_model::schema::NESTED_SET_RIGHT;

use super::elements::{Unneeded, unneeded};
use super::group::Group;
use super::{BlockScan, projection};
use crate::BlockError;

/// The leaves of lists up to this size are read before it is known whether they are needed.
const SMALL_LEAF_BYTES_MAX: u64 = 16 << 10;

/// While this lives, the methods of [`BlockScan`] use what it keeps of the row group.
#[derive(Clone, Debug)]
pub struct PinnedGroup(Arc<Group>);

impl BlockScan {
    /// Loads the metadata of a row group.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub fn pin(&self, group: usize) -> BoxFuture<'_, Result<PinnedGroup, BlockError>> {
        Box::pin(async move { Group::load(&self.block, group).await.map(PinnedGroup) })
    }
}

impl PinnedGroup {
    /// The bytes of the columns' pages, compressed and decompressed.
    ///
    /// # Errors
    /// [`BlockError::Corrupt`].
    pub fn stored_bytes(&self, projection: &Projection) -> Result<usize, BlockError> {
        self.0.checked(|| projection::bytes(&self.0, projection, 0))
    }

    /// An upper bound of the rows that a trace has in the row group, by its statistics.
    ///
    /// # Errors
    /// [`BlockError::Corrupt`].
    pub fn trace_rows_max(&self) -> Result<usize, BlockError> {
        let group = &self.0;
        let Some(column) = group.block.column(NESTED_SET_RIGHT) else { return Ok(group.index.rows()) };
        let chunk = group.checked(|| Ok(group.index.chunk(group.block.leaves(column).start)?))?;

        // Each span has two numbers of its trace, which count from 1.
        let last_number = chunk.bounds(i32::from_le_bytes).and_then(|(_, max)| usize::try_from(max).ok());
        Ok(last_number.map_or(group.index.rows(), |number| number / 2))
    }

    /// Reads the bytes of several projections together, for some rows or all, and if asked for all trace ids.
    ///
    /// # Errors
    /// See [`BlockScan::may_contain`].
    pub fn prefetch<'a>(
        &'a self,
        projections: &'a [&'a Projection],
        with_trace_ids: bool,
        rows: Option<&'a [Range<usize>]>,
    ) -> BoxFuture<'a, Result<(), BlockError>> {
        Box::pin(async move {
            let (group, block, all) = (&self.0, &self.0.block, self.0.all_rows());
            let rows = rows.unwrap_or(&all);
            let columns = projections.iter().flat_map(|columns| projection::named_columns(block, columns));
            let flat = columns.map(|column| block.leaves(column)).filter(|leaves| leaves.len() == 1);
            let mut ranges = group.ranges(flat.flatten().collect(), rows)?;
            if with_trace_ids {
                ranges.extend(group.ranges(vec![block.file.index.trace_id_leaf], &all)?);
            }

            // These have the dictionaries of keys, so looking at those at the same time would read them twice.
            let small_leaves = self.small_list_leaves(projections, &ranges)?;
            if !small_leaves.is_empty() {
                ranges.extend(small_leaves);
                group.prefetch(std::mem::take(&mut ranges)).await?;
            }

            // The dictionaries of keys say which lists are needed. Mostly none is.
            let leaves = try_join_all(projections.iter().map(|columns| self.leaves(columns, rows)));
            let ((), leaves) = try_join(group.prefetch(ranges), leaves).await?;
            group.prefetch(group.ranges(leaves.concat(), rows)?).await
        })
    }

    /// The small leaves of the lists that may be needed, as far as they lie between the `flat` ranges. Reading them
    /// spares later requests, and bridges a gap at which a bucket would divide this one.
    fn small_list_leaves(
        &self,
        projections: &[&Projection],
        flat: &[Range<u64>],
    ) -> Result<Vec<Range<u64>>, BlockError> {
        let group = &self.0;
        let read = flat.iter().filter(|range| !range.is_empty());
        let start = read.clone().map(|range| range.start).min().unwrap_or(0);
        let end = read.map(|range| range.end).max().unwrap_or(0);

        let columns = projections.iter().flat_map(|columns| projection::possible_columns(group, columns));
        let lists = columns.map(|column| group.block.leaves(column)).filter(|leaves| leaves.len() > 1);

        let mut small = Vec::new();
        for leaf in lists.flatten() {
            let range = group.checked(|| Ok(group.index.chunk(leaf)?.range.clone()))?;
            if start <= range.start && range.end <= end && range.end - range.start <= SMALL_LEAF_BYTES_MAX {
                small.push(range);
            }
        }
        Ok(small)
    }

    /// The leaves that a read of the projection begins with.
    async fn leaves(&self, projection: &Projection, rows: &[Range<usize>]) -> Result<Vec<usize>, BlockError> {
        let needed = projection::needed_columns(&self.0, projection, rows);
        let (columns, Unneeded { leaves, large }) = try_join(needed, unneeded(&self.0, projection)).await?;
        let all = columns.into_iter().flat_map(|column| self.0.block.leaves(column));
        Ok(all.filter(|leaf| !leaves.contains(leaf) && !large.contains(leaf)).collect())
    }
}
