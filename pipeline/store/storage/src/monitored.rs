//! An object store that reports its health.
//! Owns: which calls are reads, writes and deletes. Does not own: what their results mean (`health`).

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, UploadPart,
};
use tokio::time::Instant;
use tracing::{Instrument, info_span};

use crate::health::{OperationHealth, StoreHealth};

/// A request that is given up after this time may have hung. Most callers give up before the client does.
const LONG_WAIT: Duration = Duration::from_secs(4);

/// The monitored store of the process.
#[derive(Debug)]
pub struct MonitoredStore {
    inner: Arc<dyn ObjectStore>,
    health: StoreHealth,
}

impl MonitoredStore {
    /// Reports the results of all calls to `inner`.
    #[must_use]
    pub const fn new(inner: Arc<dyn ObjectStore>, health: StoreHealth) -> Self {
        Self { inner, health }
    }
}

/// A request that waits for its answer.
struct Waiting {
    health: Arc<OperationHealth>,
    /// When the request began; `None` once it has an answer.
    since: Option<Instant>,
}

impl Waiting {
    fn new(health: &Arc<OperationHealth>) -> Self {
        Self { health: Arc::clone(health), since: Some(Instant::now()) }
    }

    fn note<T>(&mut self, path: Option<&Path>, result: Result<T>) -> Result<T> {
        self.since = None;
        self.health.note(path, result.as_ref().err());
        result
    }

    /// For a step of an upload: only its last one proves that writing works.
    fn note_failure<T>(&mut self, path: &Path, result: Result<T>) -> Result<T> {
        self.since = None;
        result.inspect_err(|error| self.health.note(Some(path), Some(error)))
    }

    fn note_each<T: 'static>(
        mut self,
        path: Option<&Path>,
        results: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let path = path.cloned();
        results.map(move |result| self.note(path.as_ref(), result)).boxed()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if self.since.is_some_and(|since| since.elapsed() >= LONG_WAIT) {
            self.health.hung();
        }
    }
}

#[async_trait]
impl ObjectStore for MonitoredStore {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        Waiting::new(&self.health.writes).note(Some(path), self.inner.put_opts(path, payload, options).await)
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        let writes = Arc::clone(&self.health.writes);
        let inner =
            Waiting::new(&writes).note_failure(path, self.inner.put_multipart_opts(path, options).await)?;
        Ok(Box::new(MonitoredUpload { inner, path: path.clone(), writes }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        Waiting::new(&self.health.reads).note(Some(path), self.inner.get_opts(path, options).await)
    }

    async fn get_ranges(&self, path: &Path, ranges: &[std::ops::Range<u64>]) -> Result<Vec<bytes::Bytes>> {
        let bytes: u64 = ranges.iter().map(|range| range.end.saturating_sub(range.start)).sum();
        let span = info_span!("read store", %path, ranges = ranges.len() as i64, bytes = bytes as i64);
        Waiting::new(&self.health.reads)
            .note(Some(path), self.inner.get_ranges(path, ranges).instrument(span).await)
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        Waiting::new(&self.health.deletes).note_each(None, self.inner.delete_stream(paths))
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        Waiting::new(&self.health.reads).note_each(prefix, self.inner.list(prefix))
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        Waiting::new(&self.health.reads).note_each(prefix, self.inner.list_with_offset(prefix, offset))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        Waiting::new(&self.health.reads).note(prefix, self.inner.list_with_delimiter(prefix).await)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        Waiting::new(&self.health.writes).note(Some(to), self.inner.copy_opts(from, to, options).await)
    }
}

impl fmt::Display for MonitoredStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

#[derive(Debug)]
struct MonitoredUpload {
    inner: Box<dyn MultipartUpload>,
    path: Path,
    writes: Arc<OperationHealth>,
}

#[async_trait]
impl MultipartUpload for MonitoredUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let (mut waiting, path) = (Waiting::new(&self.writes), self.path.clone());
        let part = self.inner.put_part(data);
        Box::pin(async move { waiting.note_failure(&path, part.await) })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        Waiting::new(&self.writes).note(Some(&self.path), self.inner.complete().await)
    }

    async fn abort(&mut self) -> Result<()> {
        self.inner.abort().await
    }
}
