//! A store in memory that counts requests for data.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures::stream::BoxStream;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};

/// The ranges of one call count as the requests that a bucket needs for them.
#[derive(Debug, Default)]
pub(super) struct CountingStore {
    inner: InMemory,
    blocks: AtomicU64,
    digests: AtomicU64,
    others: AtomicU64,
}

impl CountingStore {
    /// GETs of blocks since the last call.
    pub(super) fn take_of_blocks(&self) -> u64 {
        self.blocks.swap(0, Ordering::Relaxed)
    }

    /// GETs of digests, counts and their catalogs since the last call.
    pub(super) fn take_of_digests(&self) -> u64 {
        self.digests.swap(0, Ordering::Relaxed)
    }

    /// GETs of the ledger since the last call.
    pub(super) fn take_of_ledger(&self) -> u64 {
        self.others.swap(0, Ordering::Relaxed)
    }

    fn count(&self, path: &Path) {
        let counter = match path.as_ref().split('/').next() {
            Some("blocks") => &self.blocks,
            Some("digests") => &self.digests,
            _ => &self.others,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

impl fmt::Display for CountingStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CountingStore")
    }
}

#[tonic::async_trait]
impl ObjectStore for CountingStore {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        self.inner.put_opts(path, payload, options).await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.count(path);
        self.inner.get_opts(path, options).await
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        for _ in vivace_storage::coalesce(ranges) {
            self.count(path);
        }
        self.inner.get_ranges(path, ranges).await
    }

    fn delete_stream(&self, locations: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(locations)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.inner.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}
