//! A row group as it is stored, for merges that copy it.

use vivace_compute::ANY_SIZE;
use vivace_parquet::StoredRowGroup;

use super::BlockScan;
use super::group::Group;
use crate::BlockError;
use crate::reader::file_source::blocking;

impl BlockScan {
    /// Average bytes of a row's decoded lists. Reads no rows.
    pub async fn list_bytes(&self, group: usize) -> Result<usize, BlockError> {
        Group::load(&self.block, group).await?.list_bytes()
    }

    /// Reads the chunks and Bloom filters of a row group without decoding them.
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
        blocking(&source, ANY_SIZE, move || StoredRowGroup::new(&metadata, bytes)).await
    }
}
