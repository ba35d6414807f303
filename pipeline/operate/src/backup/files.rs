//! Copies files between stores, with checksums and in bounded memory.
//! Guarantee: a copy appears complete or not at all, and not before its checksum was compared.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tracing::warn;

use super::error::{BackupError, Result, failed, unread};

/// Larger files are copied in parts of this size. S3 needs at least 5 MiB.
const PART_BYTES: u64 = 8 << 20;
/// MiB of all parts in flight. Each file counts as at least one.
const IN_FLIGHT_MIB: usize = 48;
/// Files that a caller offers at once.
pub(super) const FILES_AT_ONCE: usize = IN_FLIGHT_MIB;

/// What a file must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checksum {
    pub(super) bytes: u64,
    pub(super) crc32c: u32,
}

impl Checksum {
    pub(super) fn of(content: &[u8]) -> Self {
        Self { bytes: content.len() as u64, crc32c: crc32c::crc32c(content) }
    }
}

/// A file to read. Its checksum is unknown unless it is in a backup.
#[derive(Clone, Debug)]
pub(super) struct SourceFile {
    pub(super) path: Path,
    pub(super) bytes: u64,
    pub(super) crc32c: Option<u32>,
}

impl SourceFile {
    /// Reads all of a small file.
    pub(super) async fn read(&self, store: &dyn ObjectStore) -> Result<Bytes> {
        let content = read(store, &self.path).await?;
        self.compare(crc32c::crc32c(&content)).map(|()| content)
    }

    async fn part(&self, store: &dyn ObjectStore, start: u64) -> Result<Bytes> {
        let range = (self.bytes > PART_BYTES).then(|| (start..self.bytes.min(start + PART_BYTES)).into());
        let found = store.get_opts(&self.path, GetOptions { range, ..GetOptions::default() }).await;
        let found = found.map_err(unread(&self.path))?;
        if found.meta.size != self.bytes {
            let problem = format!("it has {} bytes instead of {}", found.meta.size, self.bytes);
            return Err(BackupError::Damaged(self.path.clone(), problem));
        }
        found.bytes().await.map_err(unread(&self.path))
    }

    fn compare(&self, crc32c: u32) -> Result<()> {
        if self.crc32c.is_none_or(|expected| expected == crc32c) {
            return Ok(());
        }
        Err(BackupError::Damaged(self.path.clone(), "its checksum is wrong".into()))
    }
}

/// Limits the memory of one command's copies, and counts them.
#[derive(Debug)]
pub struct Copier {
    memory: Semaphore,
    bytes: AtomicU64,
}

impl Default for Copier {
    fn default() -> Self {
        Self { memory: Semaphore::new(IN_FLIGHT_MIB), bytes: AtomicU64::new(0) }
    }
}

impl Copier {
    /// The bytes that were copied or checked so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) async fn put(&self, to: &dyn ObjectStore, path: &Path, content: Bytes) -> Result<Checksum> {
        let checksum = Checksum::of(&content);
        to.put(path, content.into()).await.map_err(failed("write", path))?;
        self.bytes.fetch_add(checksum.bytes, Ordering::Relaxed);
        Ok(checksum)
    }

    /// Copies files, or only checks them. Returns an error for each that is missing or damaged.
    pub(super) async fn copy_all(
        &self,
        files: impl Iterator<Item = SourceFile>,
        from: &dyn ObjectStore,
        to: Option<&dyn ObjectStore>,
    ) -> Result<Vec<BackupError>> {
        let copies = stream::iter(files).map(async |file| match self.copy(&file, from, to).await {
            Err(error) if error.unusable_file().is_some() => Ok(Some(error)),
            copied => copied.map(|_| None),
        });
        copies
            .buffer_unordered(FILES_AT_ONCE)
            .try_filter_map(|found| std::future::ready(Ok(found)))
            .try_collect()
            .await
    }

    /// As [`Self::copy_all`], for the blocks that an earlier attempt has not copied.
    pub(super) async fn copy_blocks(
        &self,
        blocks: impl Iterator<Item = SourceFile>,
        from: &dyn ObjectStore,
        to: &dyn ObjectStore,
    ) -> Result<Vec<BackupError>> {
        let present = sizes(to, "blocks").await?;
        self.copy_all(blocks.filter(|file| present.get(&file.path) != Some(&file.bytes)), from, Some(to))
            .await
    }

    /// Copies a file to the same path of another store. Without one, it only computes and compares the checksum.
    pub(super) async fn copy(
        &self,
        file: &SourceFile,
        from: &dyn ObjectStore,
        to: Option<&dyn ObjectStore>,
    ) -> Result<Checksum> {
        let (path, mib) = (&file.path, file.bytes.clamp(1, PART_BYTES).div_ceil(1 << 20) as u32);
        let _memory = self.memory.acquire_many(mib).await.expect("the semaphore is never closed");
        let mut upload = match to {
            Some(to) if file.bytes <= PART_BYTES => {
                let content = file.part(from, 0).await?;
                file.compare(crc32c::crc32c(&content))?;
                return self.put(to, path, content).await;
            }
            Some(to) => Some(to.put_multipart(path).await.map_err(failed("write", path))?),
            None => None,
        };
        let parts = async {
            let mut crc32c = 0;
            for start in (0..file.bytes).step_by(PART_BYTES as usize) {
                let part = file.part(from, start).await?;
                crc32c = crc32c::crc32c_append(crc32c, &part);
                self.bytes.fetch_add(part.len() as u64, Ordering::Relaxed);
                if let Some(upload) = &mut upload {
                    upload.put_part(part.into()).await.map_err(failed("write", path))?;
                }
            }
            file.compare(crc32c).map(|()| Checksum { bytes: file.bytes, crc32c })
        };
        let copied = parts.await;
        if let Some(mut upload) = upload {
            if copied.is_ok() {
                upload.complete().await.map_err(failed("write", path))?;
            } else if let Err(error) = upload.abort().await {
                warn!(%path, %error, "the parts of an unfinished copy were not deleted");
            }
        }
        copied
    }
}

pub(super) async fn read(store: &dyn ObjectStore, path: &Path) -> Result<Bytes> {
    store.get(path).await.map_err(unread(path))?.bytes().await.map_err(unread(path))
}

pub(super) async fn read_if_present(store: &dyn ObjectStore, path: &Path) -> Result<Option<Bytes>> {
    match read(store, path).await {
        Err(BackupError::Missing(_)) => Ok(None),
        found => found.map(Some),
    }
}

/// Creates a file unless it exists. Returns whether it has this content now, so it may be repeated.
pub(super) async fn create_once(store: &dyn ObjectStore, path: &Path, content: Bytes) -> Result<bool> {
    match store.put_opts(path, content.clone().into(), object_store::PutMode::Create.into()).await {
        Ok(_) => Ok(true),
        Err(error) => match read_if_present(store, path).await? {
            Some(found) => Ok(found == content),
            None => Err(failed("write", path)(error)),
        },
    }
}

/// The files below a folder, with their sizes.
pub(super) async fn sizes(store: &dyn ObjectStore, folder: &str) -> Result<HashMap<Path, u64>> {
    let folder = Path::from(folder);
    let files = store.list(Some(&folder)).map_ok(|file| (file.location, file.size));
    files.try_collect().await.map_err(failed("list", &folder))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn a_large_file_is_copied_in_parts_unless_it_is_damaged() {
        let (from, to, copier) = (InMemory::new(), InMemory::new(), Copier::default());
        let (path, content) = (Path::from("a"), Bytes::from(b"abc".repeat(PART_BYTES as usize / 2)));
        let checksum = copier.put(&from, &path, content.clone()).await.unwrap();
        let file = SourceFile { path, bytes: checksum.bytes, crc32c: Some(checksum.crc32c) };
        let longer = SourceFile { bytes: file.bytes + 1, crc32c: None, ..file.clone() };
        for wrong in [SourceFile { crc32c: Some(1), ..file.clone() }, longer] {
            assert!(matches!(copier.copy(&wrong, &from, Some(&to)).await, Err(BackupError::Damaged(..))));
            assert!(sizes(&to, "").await.unwrap().is_empty());
        }
        assert_eq!(copier.copy(&file, &from, Some(&to)).await.unwrap(), checksum);
        assert!(read(&to, &file.path).await.unwrap() == content);
    }
}
