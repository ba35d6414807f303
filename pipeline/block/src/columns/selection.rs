//! The rows of an open block that become one batch.
//! Owns: finding their values in dense and in sparse columns, and their resources and scopes.
//! Does not own: which rows are selected (`read`, `seal`), their order (`order`).

use std::cell::OnceCell;

use super::OpenBlock;
use super::used_origins::UsedOrigins;

/// Below one selected row in this many, rows are searched one by one.
const SMALL_SELECTION: usize = 64;
/// The position of a row that is not selected.
const NONE: u32 = u32::MAX;

/// Rows in the order of their batch. What several columns need is computed once, and only if a column asks for it.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    pub(super) block: &'a OpenBlock,
    pub(super) rows: &'a [u32],
    /// One for each row. It may be empty if the batch has none of [`crate::nested_set::STRUCTURE_COLUMNS`].
    pub(super) places: &'a [Place],
    /// Position in `rows` of each row of the block.
    positions: OnceCell<Vec<u32>>,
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
    pub(super) const fn new(block: &'a OpenBlock, rows: &'a [u32], places: &'a [Place]) -> Self {
        Self {
            block,
            rows,
            places,
            positions: OnceCell::new(),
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
        if self.rows.len() * SMALL_SELECTION < self.block.rows() {
            for (position, row) in self.rows.iter().enumerate() {
                let start = sparse_rows.partition_point(|sparse| sparse < row);
                let count = sparse_rows[start..].iter().take_while(|sparse| *sparse == row).count();
                (start..start + count).for_each(|index| put(position, index));
            }
            return;
        }
        let positions = self.positions();
        for (index, &row) in sparse_rows.iter().enumerate() {
            let position = positions[row as usize];
            if position != NONE {
                put(position as usize, index);
            }
        }
    }

    fn positions(&self) -> &[u32] {
        self.positions.get_or_init(|| {
            let mut positions = vec![NONE; self.block.rows()];
            for (&row, position) in self.rows.iter().zip(0..) {
                positions[row as usize] = position;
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
