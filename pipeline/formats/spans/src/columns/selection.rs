//! The rows of an open block that become one batch.
//! Owns: finding their values in dense and in sparse columns, and their resources and scopes.
//! Does not own: which rows are selected (`read`, `seal`), their order (`order`).

use std::cell::{OnceCell, RefCell};
use std::ops::Range;

use arrow::buffer::{BooleanBuffer, Buffer, NullBuffer};

use super::OpenBlock;
use super::used_origins::UsedOrigins;

/// Below one selected row in this many, rows are searched one by one.
const SMALL_SELECTION: usize = 64;
/// The position of a row that is not selected.
const NONE: u32 = u32::MAX;
/// Rows whose validity bits are in one word.
const WORD: usize = u64::BITS as usize;

/// Rows in the order of their batch. What several columns need is computed once, and only if a column asks for it.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    pub(super) block: &'a OpenBlock,
    pub(super) rows: &'a [u32],
    /// One for each row. It may be empty if the batch has none of [`crate::nested_set::STRUCTURE_COLUMNS`].
    pub(super) places: &'a [Place],
    /// From the first to the last of the rows, in order of arrival. A slice of time is a small part of the block.
    extent: Range<u32>,
    /// Position in `rows` of each row of the extent.
    positions: OnceCell<Vec<u32>>,
    /// For each position the index of its entry in a sparse column. All columns use it in turn.
    indexes: RefCell<Vec<u32>>,
    resources: OnceCell<UsedOrigins<'a>>,
    scopes: OnceCell<UsedOrigins<'a>>,
}

/// The place of a span in its trace: its nested set, and the row of the root span.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) left: i32,
    pub(super) right: i32,
    pub(super) parent: i32,
    pub(super) root: Option<u32>,
}

impl<'a> Selection<'a> {
    pub(super) fn new(block: &'a OpenBlock, rows: &'a [u32], places: &'a [Place]) -> Self {
        let (first, last) = (rows.iter().copied().min(), rows.iter().copied().max());
        Self {
            block,
            rows,
            places,
            extent: first.unwrap_or(0)..last.map_or(0, |last| last + 1),
            positions: OnceCell::new(),
            indexes: RefCell::default(),
            resources: OnceCell::new(),
            scopes: OnceCell::new(),
        }
    }

    /// The selected values of a column that has one for each row of the block.
    pub(super) fn gather<T: Copy>(&self, values: &[T]) -> impl Iterator<Item = T> {
        self.rows.iter().map(|&row| values[row as usize])
    }

    /// Calls `put(position, index)` for each selected entry of a sparse column. A row may have several entries.
    pub(super) fn scatter(&self, sparse_rows: &[u32], mut put: impl FnMut(usize, usize)) {
        if self.rows.len() * SMALL_SELECTION < self.extent.len() {
            for (position, row) in self.rows.iter().enumerate() {
                let start = sparse_rows.partition_point(|sparse| sparse < row);
                let count = sparse_rows[start..].iter().take_while(|sparse| *sparse == row).count();
                (start..start + count).for_each(|index| put(position, index));
            }
            return;
        }
        let positions = self.positions();
        let [start, end] = [self.extent.start, self.extent.end]
            .map(|row| sparse_rows.partition_point(|sparse| *sparse < row));
        for (index, &row) in (start..).zip(&sparse_rows[start..end]) {
            let position = positions[(row - self.extent.start) as usize];
            if position != NONE {
                put(position as usize, index);
            }
        }
    }

    /// The values of a sparse column with at most one entry for each row, and which rows have one; none if all do.
    pub(super) fn sparse<T>(
        &self,
        sparse_rows: &[u32],
        value: impl Fn(usize) -> T,
    ) -> (Vec<T>, Option<NullBuffer>) {
        let (mut indexes, mut words) =
            (self.indexes.borrow_mut(), vec![0_u64; self.rows.len().div_ceil(WORD)]);
        indexes.resize(self.rows.len(), 0);
        let mut count = 0;
        self.scatter(sparse_rows, |position, index| {
            indexes[position] = index as u32;
            words[position / WORD] |= 1 << (position % WORD);
            count += 1;
        });
        let valid = BooleanBuffer::new(Buffer::from_vec(words), 0, self.rows.len());
        let mut positions = valid.set_indices();
        let values =
            (0..count).map(|_| value(indexes[positions.next().unwrap_or_default()] as usize)).collect();
        (values, (count < self.rows.len()).then(|| NullBuffer::new(valid)))
    }

    /// The entries of a sparse column that belong to each selected row.
    pub(super) fn ranges(&self, sparse_rows: &[u32]) -> Vec<Range<u32>> {
        let mut ranges = vec![0..0; self.rows.len()];
        self.scatter(sparse_rows, |position, index| {
            let (range, index): (&mut Range<u32>, _) = (&mut ranges[position], index as u32);
            *range = if range.end == 0 { index } else { range.start }..index + 1;
        });
        ranges
    }

    fn positions(&self) -> &[u32] {
        self.positions.get_or_init(|| {
            let mut positions = vec![NONE; self.extent.len()];
            for (&row, position) in self.rows.iter().zip(0..) {
                positions[(row - self.extent.start) as usize] = position;
            }
            positions
        })
    }

    pub(super) fn resources(&self) -> &UsedOrigins<'a> {
        let OpenBlock { resources, spans, .. } = self.block;
        self.resources.get_or_init(|| UsedOrigins::new(resources, self.gather(&spans.resource).map(Some)))
    }

    pub(super) fn scopes(&self) -> &UsedOrigins<'a> {
        let OpenBlock { scopes, spans, .. } = self.block;
        self.scopes.get_or_init(|| UsedOrigins::new(scopes, self.gather(&spans.scope).map(Some)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;
    use vivace_model::TenantId;

    use super::*;
    use crate::BlockConfig;

    proptest! {
        /// Rows that are far apart are searched, close ones are looked up.
        #[test]
        fn each_row_gets_its_entries(
            rows in btree_set(10..30_u32, 0..12),
            mut sparse_rows in vec(0..40_u32, 0..80),
            step in prop_oneof![Just(1), Just(1000)],
        ) {
            let rows: Vec<u32> = rows.into_iter().rev().map(|row| row * step).collect();
            sparse_rows.iter_mut().for_each(|row| *row *= step);
            sparse_rows.sort_unstable();
            let block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
            let ranges = Selection::new(&block, &rows, &[]).ranges(&sparse_rows);
            for (row, range) in rows.iter().zip(ranges) {
                let entries = (0..).zip(&sparse_rows).filter(|(_, sparse)| *sparse == row).map(|(index, _)| index);
                prop_assert_eq!(range.collect::<Vec<_>>(), entries.collect::<Vec<u32>>());
            }
        }
    }
}
