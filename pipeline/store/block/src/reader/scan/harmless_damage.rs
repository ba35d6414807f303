//! Looks for damage that readers work around, so that it costs time but no span.
//! Guarantee: in a file with checksums, this covers every byte that reading all pages does not, except the preamble.

use std::sync::Arc;

use vivace_parquet::Decoded;

use super::BlockScan;
use super::group::Group;
use crate::BlockError;
use crate::directory::Directory;
use crate::reader::file_source::blocking;
use crate::write::PREAMBLE_START;

impl BlockScan {
    /// A sentence for each damaged part that no answer depends on: Bloom filters, page indexes, the directory or what
    /// it repeats of the footer, and the magic number.
    ///
    /// # Errors
    /// See [`Self::may_contain`].
    pub async fn harmless_damage(&self) -> Result<Vec<String>, BlockError> {
        let mut found = Vec::new();
        if self.block.source().range(0..PREAMBLE_START).await? != "PAR1" {
            found.push("its first bytes are damaged".to_owned());
        }
        // Files without slices of time have no directory.
        if self.has_checksums() && self.has_time_slices() {
            found.extend(Box::pin(self.footer_damage()).await?.map(str::to_owned));
        }

        for number in 0..self.row_groups() {
            let group = Group::load(&self.block, number).await?;
            if Box::pin(has_damaged_filter(&group)).await? {
                found.push(format!("a Bloom filter of row group {number} is damaged"));
            }
            if group.index.damage().any() {
                found.push(format!("a page index of row group {number} is damaged"));
            }
        }
        Ok(found)
    }

    /// The file is open, so either its footer or its directory is sound.
    async fn footer_damage(&self) -> Result<Option<&'static str>, BlockError> {
        let source = self.block.source();
        let footer = source.range(self.block.file.index.footer.clone()).await?;
        blocking(&source, footer.len(), move || {
            Ok(match Directory::of_footer(&footer) {
                Ok(directory) if directory.was_added_to(&footer)? => None,
                Ok(_) => Some("its directory differs from its footer"),
                Err(_) => Some("its footer is damaged"),
            })
        })
        .await
    }
}

async fn has_damaged_filter(group: &Group) -> Result<bool, BlockError> {
    let block = &group.block;
    let mut filters = group.checked(|| {
        block.all_leaves().map(|leaf| Ok(group.index.chunk(leaf)?.filter)).collect::<Decoded<Vec<_>>>()
    })?;
    filters.retain(|filter| !filter.is_empty());

    let source = block.source();
    let fetched = source.uncached_ranges(filters.clone(), &block.file.tail).await?;
    let index = Arc::clone(&block.file.index);
    blocking(&source, fetched.bytes(), move || {
        Ok(filters.iter().any(|filter| {
            let stored = fetched.get(filter.clone()).unwrap_or_default();
            index.checksums.sound_filter(filter.start, &stored).is_none()
        }))
    })
    .await
}
