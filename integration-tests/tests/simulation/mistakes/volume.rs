//! The volume of a data folder, which others can fill or shrink. A full one takes no file, but still reads and deletes.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;

use super::machine::Machine;
use crate::clocked_store::ClockedStore;

/// The size of each volume.
pub(super) const VOLUME_BYTES: u64 = 8 << 30;
/// What is free of a volume that is crowded or has shrunk.
const SCARCE_BYTES: u64 = 100 << 20;

/// What others do to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pressure {
    None,
    /// A file in the data folder takes almost all free space.
    Crowded,
    /// That file takes all of it.
    Full,
    /// The volume reports a smaller size, as on ZFS.
    Shrunk,
}

/// Clones share files and pressure.
#[derive(Clone, Debug)]
pub(super) struct Volume {
    files: ClockedStore,
    pressure: Arc<Mutex<Pressure>>,
}

impl Volume {
    pub(super) fn new(machine: &Machine) -> Self {
        let files = ClockedStore::new(Arc::new(InMemory::new()), machine.shared_clock(), None);
        Self { files, pressure: Arc::new(Mutex::new(Pressure::None)) }
    }

    pub(super) fn files(&self) -> Arc<dyn ObjectStore> {
        Arc::new(self.clone())
    }

    pub(super) fn pressure(&self) -> Pressure {
        *self.pressure.lock()
    }

    pub(super) fn set_pressure(&self, pressure: Pressure) {
        *self.pressure.lock() = pressure;
    }

    /// What the system reports while Vivace's own files have this size.
    pub(super) fn report(&self, own_bytes: u64) -> vivace_disk::Volume {
        let (size, available) = match self.pressure() {
            Pressure::None => (VOLUME_BYTES, VOLUME_BYTES.saturating_sub(own_bytes)),
            Pressure::Crowded => (VOLUME_BYTES, SCARCE_BYTES),
            Pressure::Full => (VOLUME_BYTES, 0),
            Pressure::Shrunk => (own_bytes + SCARCE_BYTES, SCARCE_BYTES),
        };
        vivace_disk::Volume { size, available }
    }

    fn require_room(&self) -> Result<()> {
        match self.pressure() {
            Pressure::Full => {
                Err(Error::Generic { store: "volume", source: "no space left on device".into() })
            }
            Pressure::None | Pressure::Crowded | Pressure::Shrunk => Ok(()),
        }
    }
}

#[async_trait]
impl ObjectStore for Volume {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.require_room()?;
        self.files.put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.require_room()?;
        self.files.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.files.get_opts(path, options).await
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.files.get_ranges(path, ranges).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.files.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.files.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.files.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.require_room()?;
        self.files.copy_opts(from, to, options).await
    }
}

impl fmt::Display for Volume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Volume({})", self.files)
    }
}
