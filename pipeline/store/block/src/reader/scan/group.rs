//! A row group of an open block.
//! Owns: what its metadata and page indexes say of columns. Does not own: pruning (`condition`).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use vivace_parquet::{Decoded, Fetched, RowGroup};

use super::Block;
use crate::BlockError;
use crate::reader::index::Neighbours;

/// Row groups of an open block whose decoded metadata are kept. A search takes several steps with each.
const DECODED_MAX: usize = 4;

/// The row groups of an open block that were used last. They are not read again even if no cache keeps them.
#[derive(Debug, Default)]
pub(super) struct LastUsed {
    neighbours: Option<Neighbours>,
    /// With their numbers, newest first.
    decoded: VecDeque<(usize, Arc<RowGroup>)>,
    /// Those that are in use, with their numbers.
    alive: Vec<(usize, Weak<Group>)>,
}

/// A row group with its metadata and page indexes.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) block: Arc<Block>,
    pub(super) number: usize,
    pub(super) index: Arc<RowGroup>,
    /// Pages that were read ahead.
    prefetched: Mutex<Vec<Fetched>>,
}

impl LastUsed {
    fn alive(&mut self, number: usize) -> Option<Arc<Group>> {
        self.alive.retain(|(_, group)| group.strong_count() > 0);
        self.alive.iter().find(|(own, _)| *own == number)?.1.upgrade()
    }

    /// None if it has to be read.
    fn row_group(&mut self, block: &Block, number: usize) -> Option<Arc<RowGroup>> {
        if let Some((_, group)) = self.decoded.iter().find(|(own, _)| *own == number) {
            return Some(Arc::clone(group));
        }
        let group = Arc::new(block.file.index.row_group(self.neighbours.as_ref()?, number)?);
        self.decoded.truncate(DECODED_MAX - 1);
        self.decoded.push_front((number, Arc::clone(&group)));
        Some(group)
    }
}

impl Group {
    /// Reads the metadata and page indexes, unless they are in memory.
    pub(super) async fn load(block: &Arc<Block>, number: usize) -> Result<Arc<Self>, BlockError> {
        if let Some(group) = block.last_used.lock().alive(number) {
            return Ok(group);
        }
        let known = block.last_used.lock().row_group(block, number);
        let index = match known {
            Some(index) => index,
            None => {
                let neighbours =
                    block.reader.metadata.neighbours(&block.source(), &block.file, number).await?;
                let mut last_used = block.last_used.lock();
                last_used.neighbours = Some(neighbours);
                last_used.row_group(block, number).expect("the caller names a row group of the block")
            }
        };
        let group = Arc::new(Self { block: Arc::clone(block), number, index, prefetched: Mutex::default() });
        block.last_used.lock().alive.push((number, Arc::downgrade(&group)));
        Ok(group)
    }

    /// Runs a step that decodes only metadata. What it cannot decode is damaged.
    pub(super) fn checked<T>(&self, step: impl FnOnce() -> Decoded<T>) -> Result<T, BlockError> {
        step().map_err(|error| BlockError::corrupt(&self.block.path, error))
    }

    pub(super) fn all_rows(&self) -> Vec<Range<usize>> {
        let all = 0..self.index.rows();
        if all.is_empty() { Vec::new() } else { vec![all] }
    }

    /// Whether a leaf column has any value.
    pub(super) fn has_value(&self, leaf: usize) -> Decoded<bool> {
        let all = 0..self.index.rows();
        Ok(self.index.leaf(leaf)?.any_value(std::slice::from_ref(&all)))
    }

    /// Whether a column has any value in the pages of these rows.
    pub(super) fn any_value(&self, column: usize, rows: &[Range<usize>]) -> Decoded<bool> {
        for leaf in self.block.leaves(column) {
            if self.index.leaf(leaf)?.any_value(rows) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reads the pages of leaves for these rows.
    pub(super) async fn fetch(
        &self,
        leaves: impl IntoIterator<Item = usize>,
        rows: &[Range<usize>],
    ) -> Result<Arc<Fetched>, BlockError> {
        self.read(self.ranges(leaves.into_iter().collect(), rows)?, &Fetched::default()).await.map(Arc::new)
    }

    /// Where the pages of leaves for these rows are in the file.
    pub(super) fn ranges(
        &self,
        leaves: Vec<usize>,
        rows: &[Range<usize>],
    ) -> Result<Vec<Range<u64>>, BlockError> {
        self.checked(|| Ok(self.index.ranges(leaves, rows)?))
    }

    /// Reads ranges that do not overlap. Those that were read ahead, or that `known` has, are not read again.
    pub(super) async fn read(
        &self,
        mut ranges: Vec<Range<u64>>,
        known: &Fetched,
    ) -> Result<Fetched, BlockError> {
        let in_memory = self.take_known(&mut ranges, known);
        let mut fetched = self.block.source().ranges(ranges).await?;
        fetched.merge(in_memory);
        Ok(fetched)
    }

    /// Reads ranges, and keeps them for later reads.
    pub(super) async fn prefetch(&self, mut ranges: Vec<Range<u64>>) -> Result<(), BlockError> {
        self.take_known(&mut ranges, &Fetched::default());
        let fetched = self.block.source().ranges(ranges).await?;
        self.prefetched.lock().push(fetched);
        Ok(())
    }

    /// Removes the ranges that are in memory, and returns their bytes.
    fn take_known(&self, ranges: &mut Vec<Range<u64>>, known: &Fetched) -> Fetched {
        let (prefetched, mut parts) = (self.prefetched.lock(), Vec::new());
        ranges.retain(|range| !range.is_empty());
        ranges.retain(|range| {
            let found = prefetched.iter().chain([known]).find_map(|fetched| fetched.get(range.clone()));
            found.map(|bytes| parts.push((range.start, bytes))).is_none()
        });
        Fetched::new(self.block.file_bytes, parts)
    }
}
