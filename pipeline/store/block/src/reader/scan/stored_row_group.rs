//! A row group as it is stored, for compactions that copy it.

use std::sync::Arc;

use vivace_compute::ANY_SIZE;
use vivace_model::scan::TraceRuns;
use vivace_parquet::StoredRowGroup;

use super::BlockScan;
use super::group::Group;
use crate::BlockError;
use crate::reader::file_source::blocking;
use crate::reader::filter::BlockFilter;

impl BlockScan {
    /// Whether the page indexes of a row group and its filter of trace ids are sound. A copy cannot mend them.
    pub async fn has_sound_indexes(&self, group: usize, runs: &Arc<TraceRuns>) -> Result<bool, BlockError> {
        if Group::load(&self.block, group).await?.index.damage().any() {
            return Ok(false);
        }

        let file = &self.block.file;
        let source = self.block.source();
        let filter = BlockFilter::load(&source, file, &file.index.entries[group..=group]).await?;
        if self.has_checksums() || !filter.is_complete() {
            return Ok(filter.is_complete());
        }

        let runs = Arc::clone(runs);
        blocking(&source, ANY_SIZE, move || Ok(runs.ids().iter().all(|id| filter.row_group_may_have(0, id))))
            .await
    }

    /// Reads the chunks and Bloom filters of a row group without decoding them, and leaves out damaged filters.
    ///
    /// # Errors
    /// [`BlockError::Corrupt`] if anything else is damaged. So ask [`Self::has_sound_indexes`] first.
    pub async fn stored(&self, group: usize) -> Result<StoredRowGroup, BlockError> {
        let (group, source) = (Group::load(&self.block, group).await?, self.block.source());
        let decode = move || {
            let (metadata, mut ranges) = (group.index.metadata()?, Vec::new());
            for leaf in group.block.all_leaves() {
                let chunk = &group.index.leaf(leaf)?.chunk;
                ranges.extend([chunk.range.clone(), chunk.filter.clone()]);
            }
            Ok((metadata, ranges))
        };
        let (metadata, ranges) = blocking(&source, ANY_SIZE, decode).await?;
        let bytes = source.uncached_ranges(ranges, &self.block.file.tail).await?;

        let index = Arc::clone(&self.block.file.index);
        blocking(&source, ANY_SIZE, move || {
            if index.checksums.exist() {
                StoredRowGroup::with_checksums(&metadata, bytes, |start, filter| {
                    index.checksums.accept(start, filter)
                })
            } else {
                StoredRowGroup::new(&metadata, bytes)
            }
        })
        .await
    }
}
