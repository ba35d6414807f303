//! For benchmarks whose ledger lists the blocks of one partition in many: makes their rollups without reading them.

use std::collections::BTreeMap;
use std::sync::Arc;

use object_store::ObjectStore;
use vivace_block::BlockReader;
use vivace_digest::{DigestError, DigestId};
use vivace_ledger::BlockMeta;
use vivace_model::{Partition, UnixNanos};

use crate::catalog::{ListedFile, RollupCatalog};
use crate::file::{Input, RollupFile};
use crate::folder::{RollupFolder, StoredCatalog};
use crate::merge::RollupMerge;
use crate::sources::Sources;
use crate::table::FileKind;
use crate::times::Times;
use crate::windows::{WindowSums, Windows};

/// The memory for a merge.
const MEMORY_BYTES: usize = 256 << 20;

/// Blocks of one partition, and counts that have no other spans in their windows.
#[derive(Debug)]
pub struct Original<'a> {
    /// The blocks.
    pub blocks: &'a [BlockMeta],
    /// Their counts.
    pub folder: &'a RollupFolder,
    /// It reads the store of that folder.
    pub reader: &'a BlockReader,
}

impl Original<'_> {
    /// Adds their counts to a folder of `store`, once for each partition. The partitions of a group share their files.
    ///
    /// # Errors
    /// If a store fails, or a file is damaged.
    pub async fn copy<const N: usize>(
        &self,
        store: &Arc<dyn ObjectStore>,
        target: &RollupFolder,
        groups: &[[Partition; N]],
    ) -> Result<(), DigestError> {
        let catalog = self.folder.catalog().await?;
        let sources = Arc::new(self.sources(&catalog));
        let windows: Windows = sources.blocks.values().map(|source| source.spans.windows()).collect();

        let mut days = BTreeMap::<u32, (Vec<Input>, WindowSums)>::new();
        for listed in std::iter::repeat_n(&catalog.files, N).flatten() {
            let own = listed.tokens.within(&windows);
            if !own.windows().is_empty() {
                let file = RollupFile::stored(
                    self.reader,
                    self.folder.path(listed.id),
                    listed.meta.bytes,
                    listed.meta.footer_bytes,
                );
                let (inputs, tokens) = days.entry(listed.day).or_default();
                inputs.push(Input { file, times: own.windows().ranges().collect() });
                tokens.add(&own);
            }
        }

        let target_reader = BlockReader::new(Arc::clone(store), Default::default(), Default::default());
        let mut files = Vec::new();
        for (day, (mut inputs, tokens)) in days {
            let is_coarse = catalog.files.iter().any(|file| file.day == day && file.kind == FileKind::Coarse);
            let kind = if is_coarse { FileKind::Coarse } else { FileKind::Fine };
            for id in (0..groups.len()).map(|group| id_of(day, group)) {
                let meta = RollupMerge::new(inputs, kind, catalog.attributes(), MEMORY_BYTES)
                    .write(store, &target.path(id))
                    .await?;

                // The next group only copies the pages of this file.
                let file = RollupFile::stored(&target_reader, target.path(id), meta.bytes, meta.footer_bytes);
                inputs = vec![Input { file, times: Times::all() }];
                files.push(ListedFile::new(id, meta, day, kind, tokens.clone()));
            }
        }

        let partitions = groups.concat();
        let add = move |catalog: &mut RollupCatalog| {
            catalog.partitions.extend(partitions.iter().map(|partition| (*partition, Arc::clone(&sources))));
            for file in &files {
                catalog.tokens.add(&file.tokens);
                catalog.files.push(file.clone());
            }
        };
        target.edit(&mut StoredCatalog::default(), add).await
    }

    fn sources(&self, catalog: &RollupCatalog) -> Sources {
        let mut sources = Sources::default();
        for block in self.blocks {
            if let Some(source) = catalog.source(block) {
                sources.watermark = catalog.sources_of(block.partition).watermark;
                sources.insert(block, source.clone());
            }
        }
        sources
    }
}

fn id_of(day: u32, group: usize) -> DigestId {
    DigestId::new(UnixNanos::from_secs(day.into()), [group as u8; 10])
}
