//! The files of the digests of a tenant and partition.
//!
//! ```text
//! digests/<topic>/<partition>/tenant=<tenant>/<id>.digest        never changed
//! digests/<topic>/<partition>/tenant=<tenant>/catalog.json.zst   overwritten
//! ```

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_model::{BlockId, ByteSize, TenantId};
use vivace_proto::internal::DigestSection;
use xxhash_rust::xxh3::Xxh3;

use crate::{DigestCatalog, DigestError, DigestId, DigestMeta, DigestWriter, SectionKind};

const CATALOG_FILE: &str = "catalog.json.zst";
const DIGEST_SUFFIX: &str = ".digest";

/// The folder with the digests of a tenant and partition.
#[derive(Clone, Debug)]
pub struct DigestFolder {
    store: Arc<dyn ObjectStore>,
    path: Path,
}

impl DigestFolder {
    /// Bytes of one request when a file is verified.
    pub const VERIFY_BYTES: u64 = 8 << 20;

    /// Names the folder, without a request. Files of all partitions have a word in place of the partition.
    #[must_use]
    pub fn new(
        store: &Arc<dyn ObjectStore>,
        topic: &str,
        partition: impl Display,
        tenant: &TenantId,
    ) -> Self {
        let path = partition_folder(topic, partition).join(format!("tenant={tenant}"));
        Self { store: Arc::clone(store), path }
    }

    /// An empty folder in memory, and a reader for it.
    pub(crate) fn in_memory() -> (Self, BlockReader) {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let config = ReaderConfig { small_file_cache_bytes: ByteSize(0), ..ReaderConfig::default() };
        let reader = BlockReader::new(Arc::clone(&store), config, Metrics::default());
        (Self { store, path: Path::default() }, reader)
    }

    /// The tenants that have a folder in this partition.
    ///
    /// # Errors
    /// If the store fails. This applies to all methods that make requests.
    pub async fn tenants(
        store: &Arc<dyn ObjectStore>,
        topic: &str,
        partition: impl Display,
    ) -> Result<BTreeSet<TenantId>, DigestError> {
        let path = partition_folder(topic, partition);
        let listed = store.list_with_delimiter(Some(&path)).await;
        let folders = listed.map_err(|error| DigestError::store(&path, error))?.common_prefixes;
        Ok(folders.iter().filter_map(tenant_of_folder).collect())
    }

    /// Deletes the digests and catalogs in every folder of a topic but those of partitions and `rollups_folder`.
    /// Nothing else expires or redacts them, and they have the text of spans.
    pub async fn delete_obsolete(
        store: &dyn ObjectStore,
        topic: &str,
        rollups_folder: &str,
    ) -> Result<(), DigestError> {
        let path = topic_folder(topic);
        let listed = store.list_with_delimiter(Some(&path)).await;
        let folders = listed.map_err(|error| DigestError::store(&path, error))?.common_prefixes;

        for folder in folders {
            if folder.filename().is_none_or(|name| name == rollups_folder || name.parse::<u32>().is_ok()) {
                continue;
            }

            let store_error = |error| DigestError::store(&folder, error);
            let mut files: Vec<_> = store.list(Some(&folder)).try_collect().await.map_err(store_error)?;
            files.retain(|file| is_digest_or_catalog(&file.location));

            // Merges wait meanwhile, so the files go in batches.
            let paths: Vec<_> = files.into_iter().map(|file| Ok(file.location)).collect();
            let deleted = store.delete_stream(stream::iter(paths).boxed());
            deleted.try_collect::<Vec<_>>().await.map_err(store_error)?;
        }
        Ok(())
    }

    /// The path of a digest.
    #[must_use]
    pub fn path(&self, id: DigestId) -> Path {
        self.path.clone().join(format!("{id}{DIGEST_SUFFIX}"))
    }

    /// The path of the catalog.
    #[must_use]
    pub fn catalog_path(&self) -> Path {
        self.path.clone().join(CATALOG_FILE)
    }

    /// What a reader needs to know of a section; none if the digest lacks it.
    #[must_use]
    pub fn section(&self, digest: &DigestMeta, kind: SectionKind) -> Option<DigestSection> {
        digest.sections.get(kind.format()).map(|section| DigestSection {
            path: self.path(digest.id).into(),
            format: kind.format().to_owned(),
            start: section.range.start,
            end: section.range.end,
            header: section.header.clone(),
        })
    }

    /// Begins a digest that is derived from these blocks.
    #[must_use]
    pub fn writer(&self, id: DigestId, blocks: Vec<BlockId>) -> DigestWriter {
        DigestWriter::new(Arc::clone(&self.store), self.path(id), id, blocks)
    }

    /// Reads the catalog. It is empty if there is none.
    pub async fn catalog(&self) -> Result<DigestCatalog, DigestError> {
        let path = self.catalog_path();
        let read = async { self.store.get(&path).await?.bytes().await };
        let file = match read.await {
            Ok(file) => file,
            Err(object_store::Error::NotFound { .. }) => return Ok(DigestCatalog::default()),
            Err(error) => return Err(DigestError::store(&path, error)),
        };

        let decoded = vivace_compute::run_over(file.len(), move || DigestCatalog::decode(&file)).await;
        decoded.map_err(|error| DigestError::damaged(&path, error))
    }

    /// Overwrites the catalog, or deletes it if it is empty.
    pub async fn save(&self, catalog: &DigestCatalog) -> Result<(), DigestError> {
        let path = self.catalog_path();
        if *catalog == DigestCatalog::default() {
            return self.delete_file(&path).await;
        }

        let file = catalog.encode().map_err(DigestError::build)?;
        self.store.put(&path, file.into()).await.map_err(|error| DigestError::store(&path, error))?;
        Ok(())
    }

    /// The digests that have a file, whether the catalog lists them or not.
    pub async fn files(&self) -> Result<BTreeSet<DigestId>, DigestError> {
        let listed = self.store.list(Some(&self.path)).try_collect::<Vec<_>>().await;
        let files = listed.map_err(|error| DigestError::store(&self.path, error))?;
        Ok(files.iter().filter_map(|file| id_of_file(&file.location)).collect())
    }

    /// Reads the whole file of a digest, and fails if it is missing or damaged.
    pub async fn verify(&self, digest: &DigestMeta) -> Result<(), DigestError> {
        self.verify_file(digest.id, digest.checksum).await
    }

    /// As [`Self::verify`], given the XXH3 of the file.
    pub async fn verify_file(&self, id: DigestId, checksum: u64) -> Result<(), DigestError> {
        let path = self.path(id);
        let store_error = |error| DigestError::store(&path, error);
        let file_bytes = self.store.head(&path).await.map_err(store_error)?.size;

        let mut hasher = Box::<Xxh3>::default();
        for start in (0..file_bytes).step_by(Self::VERIFY_BYTES as usize) {
            let end = file_bytes.min(start + Self::VERIFY_BYTES);
            let chunk = self.store.get_range(&path, start..end).await.map_err(store_error)?;
            hasher.update(&chunk);
        }

        if hasher.digest() != checksum {
            return Err(DigestError::damaged(&path, "wrong checksum"));
        }
        Ok(())
    }

    /// Deletes the file of a digest, if it exists.
    pub async fn delete(&self, id: DigestId) -> Result<(), DigestError> {
        self.delete_file(&self.path(id)).await
    }

    /// Deletes every digest, unless the catalog lists it, it is not obsolete, and `keep` holds for all its blocks.
    /// Returns how many it deleted. A damaged catalog lists nothing.
    pub async fn purge(&self, keep: impl Fn(BlockId) -> bool) -> Result<usize, DigestError> {
        let mut to_delete = self.files().await?;
        let old_catalog = match self.catalog().await {
            Ok(catalog) => Some(catalog),
            Err(DigestError::Damaged { .. }) => None,
            Err(error) => return Err(error),
        };

        let mut kept = old_catalog.clone().unwrap_or_default().digests;
        kept.retain(|digest| !digest.is_obsolete() && digest.blocks.iter().all(|block| keep(*block)));
        to_delete.retain(|id| kept.iter().all(|digest| digest.id != *id));

        // The catalog is saved first, so that it never lists a deleted file.
        let new_catalog = DigestCatalog { digests: kept, retired: Vec::new() };
        if old_catalog.as_ref() != Some(&new_catalog) {
            self.save(&new_catalog).await?;
        }
        for id in &to_delete {
            self.delete(*id).await?;
        }
        Ok(to_delete.len())
    }

    async fn delete_file(&self, path: &Path) -> Result<(), DigestError> {
        self.store.delete(path).await.map_err(|error| DigestError::store(path, error))
    }
}

fn topic_folder(topic: &str) -> Path {
    Path::from_iter(["digests", topic])
}

fn partition_folder(topic: &str, partition: impl Display) -> Path {
    topic_folder(topic).join(partition.to_string())
}

/// None if the folder is not that of a tenant.
fn tenant_of_folder(folder: &Path) -> Option<TenantId> {
    TenantId::of_path_part(folder.filename()?.strip_prefix("tenant=")?)
}

fn is_digest_or_catalog(file: &Path) -> bool {
    id_of_file(file).is_some() || file.filename() == Some(CATALOG_FILE)
}

/// None if the file is not a digest.
fn id_of_file(file: &Path) -> Option<DigestId> {
    file.filename()?.strip_suffix(DIGEST_SUFFIX)?.parse().ok()
}

#[cfg(test)]
mod tests;
