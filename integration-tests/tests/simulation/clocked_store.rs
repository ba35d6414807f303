//! An object store with timestamps of the simulated clock, which counts reads.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use vivace_model::{Clock, UnixNanos};

use crate::sabotage::Sabotage;

/// Knows when each object was put; one that was put in parts is as old as it is known.
#[derive(Clone, Debug)]
pub(crate) struct ClockedStore {
    inner: Arc<dyn ObjectStore>,
    clock: Arc<dyn Clock>,
    dates: Arc<Mutex<HashMap<Path, UnixNanos>>>,
    forgets: bool,
    /// Of blocks, of digests, and of count files.
    reads: Arc<[AtomicU64; 3]>,
}

impl ClockedStore {
    pub(crate) fn new(
        inner: Arc<dyn ObjectStore>,
        clock: Arc<dyn Clock>,
        sabotage: Option<Sabotage>,
    ) -> Self {
        let forgets = sabotage == Some(Sabotage::StoreForgetsAge);
        Self { inner, clock, dates: Arc::default(), forgets, reads: Arc::default() }
    }

    pub(crate) fn block_reads(&self) -> u64 {
        self.reads[0].load(Relaxed)
    }

    /// Without the reads of catalogs.
    pub(crate) fn digest_reads(&self) -> u64 {
        self.reads[1].load(Relaxed)
    }

    pub(crate) fn count_reads(&self) -> u64 {
        self.reads[2].load(Relaxed)
    }

    /// Gives an object another date.
    pub(crate) fn date_back(&self, path: &Path, date: UnixNanos) {
        self.dates.lock().insert(path.clone(), date);
    }

    fn date(&self, mut meta: ObjectMeta) -> ObjectMeta {
        let date = *self.dates.lock().entry(meta.location.clone()).or_insert_with(|| self.clock.now());
        let date = if self.forgets { self.clock.now() } else { date };
        // Computed from the existing timestamp, which avoids a dependency on the time library.
        let real = meta.last_modified.timestamp_nanos_opt().and_then(|nanos| u64::try_from(nanos).ok());
        let real = UnixNanos(real.unwrap_or_default());
        meta.last_modified = meta.last_modified - real.since(date) + date.since(real);
        meta
    }
}

#[async_trait]
impl ObjectStore for ClockedStore {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        let done = self.inner.put_opts(path, payload, options).await?;
        self.dates.lock().insert(path.clone(), self.clock.now());
        Ok(done)
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let kind = match path.extension() {
            Some("parquet") => Some(0),
            Some("digest") if path.as_ref().contains("/counts-4/") => Some(2),
            Some("digest") => Some(1),
            _ => None,
        };
        if let Some(kind) = kind {
            self.reads[kind].fetch_add(1, Relaxed);
        }
        let found = self.inner.get_opts(path, options).await?;
        let meta = self.date(found.meta.clone());
        Ok(GetResult { meta, ..found })
    }

    /// Returns short parts of a truncated file, as the real stores do. The trait's default panics on one.
    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let file = self.get(path).await?.bytes().await?;
        let position = |offset: u64| file.len().min(offset as usize);
        Ok(ranges.iter().map(|range| file.slice(position(range.start)..position(range.end))).collect())
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.inner.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let store = self.clone();
        self.inner.list(prefix).map(move |found| found.map(|meta| store.date(meta))).boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let mut found = self.inner.list_with_delimiter(prefix).await?;
        found.objects = found.objects.into_iter().map(|meta| self.date(meta)).collect();
        Ok(found)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

impl fmt::Display for ClockedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClockedStore({})", self.inner)
    }
}
