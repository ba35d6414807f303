//! Writes the file of a digest while it grows: sections that consist of parts, each followed by its checksum.
//! Guarantee: a file exists completely or not at all.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, WriteMultipart};
use tracing::debug;
use vivace_model::BlockId;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::meta::SectionMeta;
use crate::{DigestError, DigestId, DigestMeta, SectionKind};

/// The size of the checksum that follows each part.
pub const CHECKSUM_BYTES: usize = 8;
/// Smaller files are uploaded with one request, larger ones in chunks of this size.
const UPLOAD_BYTES: usize = 8 << 20;

/// The checksum of a part. It also differs for the same bytes in another file or at another offset.
pub(crate) fn checksum(path: &Path, offset: u64, part: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let file_name = path.filename().unwrap_or_default();
    let seed = xxh3_64_with_seed(file_name.as_bytes(), offset);
    xxh3_64_with_seed(part, seed).to_le_bytes()
}

/// A digest that is being written, one section after the other.
pub struct DigestWriter {
    store: Arc<dyn ObjectStore>,
    path: Path,
    /// Describes what was written so far. Its checksum is set at the end.
    meta: DigestMeta,
    /// The offset of the current section in the file.
    section_start: u64,
    /// The bytes that are not yet uploaded.
    buffer: Vec<u8>,
    /// Computes the checksum of the file.
    hasher: Box<Xxh3>,
    /// None while the file is small enough for one request.
    upload: Option<WriteMultipart>,
}

impl DigestWriter {
    pub(crate) fn new(store: Arc<dyn ObjectStore>, path: Path, id: DigestId, blocks: Vec<BlockId>) -> Self {
        let meta = DigestMeta { id, blocks, bytes: 0, checksum: 0, sections: BTreeMap::new() };
        Self { store, path, meta, section_start: 0, buffer: Vec::new(), hasher: Box::default(), upload: None }
    }

    /// Appends a part to the current section. Returns its range in the section, including the checksum.
    pub fn append(&mut self, part: &[u8]) -> Range<u64> {
        let start = self.section_bytes();
        let part_checksum = checksum(&self.path, self.meta.bytes, part);

        self.write(part);
        self.write(&part_checksum);
        start..self.section_bytes()
    }

    /// The size of the current section so far.
    pub(crate) const fn section_bytes(&self) -> u64 {
        self.meta.bytes - self.section_start
    }

    fn write(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
        self.hasher.update(bytes);
        self.meta.bytes += bytes.len() as u64;
    }

    /// Ends the current section. Its header is stored in the catalog.
    pub fn end_section(&mut self, kind: SectionKind, header: impl Into<Bytes>) {
        let section = SectionMeta { range: self.section_start..self.meta.bytes, header: header.into() };
        self.meta.sections.insert(kind.format().to_owned(), section);
        self.section_start = self.meta.bytes;
    }

    /// Uploads what was appended, if that is enough for a request. Calling it often bounds the memory.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn flush(&mut self) -> Result<(), DigestError> {
        let store_error = |error| DigestError::store(&self.path, error);

        if self.upload.is_none() && self.buffer.len() >= UPLOAD_BYTES {
            let upload = self.store.put_multipart(&self.path).await.map_err(store_error)?;
            self.upload = Some(WriteMultipart::new_with_chunk_size(upload, UPLOAD_BYTES));
        }

        let Some(upload) = &mut self.upload else { return Ok(()) };
        upload.write(&std::mem::take(&mut self.buffer));
        upload.wait_for_capacity(1).await.map_err(store_error)
    }

    /// Completes the file.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn finish(self) -> Result<DigestMeta, DigestError> {
        let written = match self.upload {
            Some(mut upload) => {
                upload.put(self.buffer.into());
                upload.finish().await
            }
            None => self.store.put(&self.path, self.buffer.into()).await,
        };
        written.map_err(|error| DigestError::store(&self.path, error))?;

        Ok(DigestMeta { checksum: self.hasher.digest(), ..self.meta })
    }

    /// Completes the file if its sections were `written`, and aborts the upload otherwise.
    pub(crate) async fn finish_or_abort(
        self,
        written: Result<(), DigestError>,
    ) -> Result<DigestMeta, DigestError> {
        let Err(failure) = written else { return self.finish().await };

        if let Some(upload) = self.upload
            && let Err(error) = upload.abort().await
        {
            debug!(path = %self.path, %error, "failed to abort an upload");
        }
        Err(failure)
    }
}

impl fmt::Debug for DigestWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DigestWriter").field("path", &self.path).finish_non_exhaustive()
    }
}
