//! Caches small bloom filters of many blocks, and large indexes of few.
//! Owns: the limits of the caches, and loading a block's filter or index only once for concurrent callers.
//! Does not own: contents of filters and indexes, and how they are read.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use object_store::path::Path;
use vivace_memory::{CountedCache, Governor};
use vivace_parquet::Fetched;

use super::ReaderConfig;
use super::block_schema::{BlockSchema, EncodedSchema};
use super::file_source::{FileSource, PANICKED, blocking};
use super::filter::BlockFilter;
use super::index::{BlockIndex, Neighbours, OpenFile};
use super::metered_cache::MeteredCache;
use crate::directory::NEIGHBOURS;
use crate::{BlockError, Metrics};

/// The caches of trace-id filters and of indexes.
#[derive(Debug)]
pub(super) struct MetadataCache {
    filters: MeteredCache<Path, Arc<BlockFilter>>,
    indexes: MeteredCache<IndexKey, Index>,
    footer_read_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum IndexKey {
    Block(Path),
    /// Adjacent row groups, by their numbers.
    Neighbours(Path, Range<usize>),
    Schema(EncodedSchema),
}

#[derive(Clone, Debug)]
enum Index {
    Block(Arc<BlockIndex>),
    Neighbours(Neighbours),
    Schema(BlockSchema),
}

impl MetadataCache {
    pub(super) fn new(config: &ReaderConfig, memory: &Arc<Governor>, metrics: &Metrics) -> Self {
        let (filters_max, indexes_max) =
            (config.filter_cache_bytes.as_u64(), config.index_cache_bytes.as_u64());
        let filters = CountedCache::new(memory, filters_max, |path: &Path, filter: &Arc<BlockFilter>| {
            path.as_ref().len() + filter.memory_bytes()
        });
        let indexes = CountedCache::new(memory, indexes_max, |key: &IndexKey, index: &Index| {
            let bytes = match index {
                Index::Block(index) => index.memory_bytes,
                Index::Neighbours(neighbours) => neighbours.memory_bytes(),
                Index::Schema(schema) => schema.memory_bytes,
            };
            match key {
                IndexKey::Block(path) | IndexKey::Neighbours(path, _) => path.as_ref().len() + bytes,
                IndexKey::Schema(encoded) => encoded.footer.len() + bytes,
            }
        });
        Self {
            filters: MeteredCache::new("filters", filters, metrics),
            indexes: MeteredCache::new("indexes", indexes, metrics),
            footer_read_bytes: config.footer_read_bytes.as_u64(),
        }
    }

    /// The block's filter. If that is not cached and `file` is none, the file is opened into it.
    pub(super) async fn filter(
        &self,
        source: &FileSource<'_>,
        file: &mut Option<OpenFile>,
    ) -> Result<Arc<BlockFilter>, BlockError> {
        let load = async {
            let file = match file {
                Some(file) => file,
                none => none.insert(self.open(source).await?),
            };
            BlockFilter::load(source, file, &file.index.entries).await.map(Arc::new)
        };
        self.filters.load(source.path, pin!(load)).await
    }

    pub(super) async fn has_filter(&self, path: &Path) -> bool {
        self.filters.entries.get(path).await.is_some()
    }

    /// The block's index.
    pub(super) async fn open(&self, source: &FileSource<'_>) -> Result<OpenFile, BlockError> {
        let mut tail = Fetched::default();
        let load = async {
            let file = OpenFile::load(source, self.footer_read_bytes, |encoded| self.schema(source, encoded))
                .await?;
            tail = file.tail;
            Ok(Index::Block(file.index))
        };
        match self.indexes.load(&IndexKey::Block(source.path.clone()), Box::pin(load)).await? {
            Index::Block(index) => Ok(OpenFile { index, tail }),
            _ => unreachable!("the key has the kind"),
        }
    }

    /// The columns of a file, which it shares with other files.
    async fn schema(
        &self,
        source: &FileSource<'_>,
        encoded: EncodedSchema,
    ) -> Result<BlockSchema, BlockError> {
        let (key, bytes) = (IndexKey::Schema(encoded.clone()), encoded.footer.len());
        // Other files may wait for this load, so its error must not name this one.
        let decode = move || Ok(encoded.decode().map_err(|reason| reason.to_string()));
        let load = async {
            let decoded = blocking(source, bytes, decode).await;
            decoded.unwrap_or_else(|_| Err(PANICKED.to_owned())).map(Index::Schema)
        };
        match self.indexes.entries.load(&key, load).await.map_err(|reason| source.corrupt(reason))? {
            Index::Schema(schema) => Ok(schema),
            _ => unreachable!("the key has the kind"),
        }
    }

    /// The metadata and page indexes of a row group and its neighbours.
    pub(super) async fn neighbours(
        &self,
        source: &FileSource<'_>,
        file: &OpenFile,
        group: usize,
    ) -> Result<Neighbours, BlockError> {
        self.row_groups(source, file, neighbours_of(group)).await
    }

    /// As [`Self::neighbours`], for a lookup. It needs one row group, so it reads no others of a large block.
    pub(super) async fn row_group(
        &self,
        source: &FileSource<'_>,
        file: &OpenFile,
        group: usize,
    ) -> Result<Neighbours, BlockError> {
        let all = IndexKey::Neighbours(source.path.clone(), neighbours_of(group));
        let alone = file.index.entries.len() > NEIGHBOURS && self.indexes.entries.get(&all).await.is_none();
        self.row_groups(source, file, if alone { group..group + 1 } else { neighbours_of(group) }).await
    }

    async fn row_groups(
        &self,
        source: &FileSource<'_>,
        file: &OpenFile,
        numbers: Range<usize>,
    ) -> Result<Neighbours, BlockError> {
        let key = IndexKey::Neighbours(source.path.clone(), numbers.clone());
        let load = async { Neighbours::load(source, file, numbers).await.map(Index::Neighbours) };
        match self.indexes.load(&key, Box::pin(load)).await? {
            Index::Neighbours(neighbours) => Ok(neighbours),
            _ => unreachable!("the key has the kind"),
        }
    }
}

const fn neighbours_of(group: usize) -> Range<usize> {
    let first = group - group % NEIGHBOURS;
    first..first + NEIGHBOURS
}
