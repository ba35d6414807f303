//! A row group whose encoded bytes are in memory. Compactions read all of it, some rows at a time.
//! Owns: state that is decoded once for all reads. Does not own: which rows, and what happens to them.

use std::ops::Range;
use std::sync::Arc;

use arrow::datatypes::Fields;
use vivace_model::schema::LARGE;
use vivace_parquet::{Column, Fetched, LeafCache};

use super::column_decoder::Decoder;
use super::decoded_size::DecodedSize;
use super::group::Group;
use super::{Block, BlockScan};
use crate::BlockError;
use crate::reader::file_source::caught;

/// Leaves with more bytes for each row cache no page and no dictionary. Those of many inputs would fill the memory.
const CACHED_ROW_BYTES_MAX: u64 = 256;

/// Selected rows of a loaded row group, decoded column by column.
#[expect(missing_debug_implementations, reason = "a decoder has no state worth printing")]
pub struct LoadedRows<'a> {
    block: &'a Block,
    decoder: Decoder<'a>,
}

/// A row group in memory: its bytes, and the cached state of each leaf.
#[derive(Debug)]
pub struct LoadedGroup {
    group: Arc<Group>,
    size: DecodedSize,
    fetched: Arc<Fetched>,
    kept: Vec<Option<LeafCache>>,
}

impl BlockScan {
    /// Loads a row group, with one request if it was written by Vivace.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn load(&self, group: usize) -> Result<LoadedGroup, BlockError> {
        let group = Group::load(&self.block, group).await?;
        let fetched = group.fetch(self.block.all_leaves(), &group.all_rows()).await?;
        let kept = self.block.all_leaves().map(|leaf| cache_of(&group, leaf)).collect::<Result<_, _>>()?;
        let size = DecodedSize::of(&group, 0..self.block.fields().len())?;
        Ok(LoadedGroup { group, size, fetched, kept })
    }
}

fn cache_of(group: &Group, leaf: usize) -> Result<Option<LeafCache>, BlockError> {
    let bytes = group.checked(|| Ok(group.index.chunk(leaf)?))?.uncompressed_bytes;
    let is_narrow = bytes <= CACHED_ROW_BYTES_MAX * group.index.rows() as u64;
    // Rows refer to the dictionary of large values, so each read would keep another copy of it.
    let is_shared = group.index.file().schema().columns()[leaf].name() == LARGE;
    Ok((is_narrow || is_shared).then(LeafCache::default))
}

impl LoadedGroup {
    /// Its size once it is decoded.
    pub const fn size(&self) -> &DecodedSize {
        &self.size
    }

    /// The memory that it takes now.
    pub fn stored_bytes(&self) -> usize {
        self.fetched.bytes()
    }

    /// Selects rows by ascending ranges.
    pub fn rows(&self, rows: Vec<Range<usize>>) -> LoadedRows<'_> {
        let decoder = Decoder::new(&self.group, rows, &self.fetched, &self.kept);
        LoadedRows { block: &self.group.block, decoder }
    }
}

impl<'a> LoadedRows<'a> {
    /// The columns of the block.
    pub fn fields(&self) -> &'a Fields {
        self.block.fields()
    }

    /// The column with this number, in the type of the block's schema; none if it has no value. CPU-bound.
    ///
    /// # Errors
    /// [`BlockError::Corrupt`].
    pub fn column(&mut self, column: usize) -> Result<Option<Column>, BlockError> {
        let Self { block, decoder } = self;
        caught(&block.path, || Ok(decoder.column(column)?.map(|(_, found)| found)))
    }
}
