//! The one decorator of an [`ObjectStore`]: it forwards every request, and calls hooks around it.
//! Owns: forwarding, also of the methods whose defaults in the trait are slower, and of the steps of an upload.
//! Does not own: what the hooks do (`cache`, `explained`, `monitored`, `remote`, `tagged`).

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{
    Attributes, CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, TagSet, UploadPart,
};

use crate::listing;

/// Maximum number of files in one batch of deletions. S3 takes as many in one request.
const DELETED_AT_ONCE: usize = 1000;

/// A store that forwards to another one, and calls the hooks `H`.
#[derive(Debug)]
pub struct HookedStore<H> {
    pub(crate) inner: Arc<dyn ObjectStore>,
    pub(crate) hooks: Arc<H>,
}

/// What a decorator adds to a store. The defaults add nothing.
#[async_trait]
pub(crate) trait StoreHooks: fmt::Debug + Send + Sync + 'static {
    /// Called when a request begins. The observer gets its results, and is dropped when the request ends.
    fn observe(&self, _: RequestKind) -> Option<Box<dyn RequestObserver>> {
        None
    }

    /// Changes the tags and attributes of a file that is about to be written.
    fn label(&self, _: &mut TagSet, _: &mut Attributes) {}

    /// Whether a file counts as deleted if the observer leaves its error as "not found".
    fn deletes_idempotently(&self) -> bool {
        false
    }

    /// Reads ranges of a file.
    async fn get_ranges(
        &self,
        inner: &dyn ObjectStore,
        path: &Path,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>> {
        inner.get_ranges(path, ranges).await
    }
}

/// What a request does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// Gets or lists files.
    Read,
    /// Puts or copies a file, or completes an upload.
    Write,
    /// Begins an upload, or puts a part of it.
    UploadStep,
    AbortUpload,
    Delete,
}

/// Sees the result of one request, or each result of a stream.
pub(crate) trait RequestObserver: Send {
    fn succeeded(&mut self, _: Option<&Path>) {}

    /// Returns the error for the caller.
    fn failed(&mut self, path: Option<&Path>, error: Error) -> Error;
}

/// A request that has begun.
struct Request(Option<Box<dyn RequestObserver>>);

impl Request {
    fn end<T>(&mut self, path: Option<&Path>, result: Result<T>) -> Result<T> {
        let Some(observer) = &mut self.0 else { return result };
        result.inspect(|_| observer.succeeded(path)).map_err(|error| observer.failed(path, error))
    }

    fn end_each<T: 'static>(
        mut self,
        path: Option<&Path>,
        results: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let path = path.cloned();
        results.map(move |result| self.end(path.as_ref(), result)).boxed()
    }
}

fn begin(hooks: &dyn StoreHooks, kind: RequestKind) -> Request {
    Request(hooks.observe(kind))
}

/// Deletes files. Stores return the results in the order of the paths.
fn delete_batch(
    store: &dyn ObjectStore,
    hooks: &dyn StoreHooks,
    paths: Vec<Path>,
) -> BoxStream<'static, Result<Path>> {
    let mut request = begin(hooks, RequestKind::Delete);
    let results = store.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
    let is_idempotent = hooks.deletes_idempotently();

    let end = move |(result, path)| match request.end(None, result) {
        Err(Error::NotFound { .. }) if is_idempotent => Ok(path),
        result => result,
    };
    results.zip(stream::iter(paths)).map(end).boxed()
}

impl<H> HookedStore<H> {
    pub(crate) fn with_hooks(inner: Arc<dyn ObjectStore>, hooks: H) -> Self {
        Self { inner, hooks: Arc::new(hooks) }
    }
}

#[async_trait]
impl<H: StoreHooks> ObjectStore for HookedStore<H> {
    async fn put_opts(&self, path: &Path, payload: PutPayload, mut options: PutOptions) -> Result<PutResult> {
        self.hooks.label(&mut options.tags, &mut options.attributes);
        let mut request = begin(&*self.hooks, RequestKind::Write);
        request.end(Some(path), self.inner.put_opts(path, payload, options).await)
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        mut options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.hooks.label(&mut options.tags, &mut options.attributes);
        let mut request = begin(&*self.hooks, RequestKind::UploadStep);
        let inner = request.end(Some(path), self.inner.put_multipart_opts(path, options).await)?;
        Ok(Box::new(HookedUpload { inner, path: path.clone(), hooks: Arc::<H>::clone(&self.hooks) }))
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        let mut request = begin(&*self.hooks, RequestKind::Read);
        request.end(Some(path), self.inner.get_opts(path, options).await)
    }

    async fn get_ranges(&self, path: &Path, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        let mut request = begin(&*self.hooks, RequestKind::Read);
        request.end(Some(path), H::get_ranges(&self.hooks, &*self.inner, path, ranges).await)
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        let inner = Arc::clone(&self.inner);
        let hooks = Arc::clone(&self.hooks);
        let batches = paths.try_chunks(DELETED_AT_ONCE).map_err(|failed| failed.1);
        batches.map_ok(move |batch| delete_batch(&*inner, &*hooks, batch)).try_flatten().boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let files = self.inner.list(prefix).map_err(listing::failure).boxed();
        begin(&*self.hooks, RequestKind::Read).end_each(prefix, files)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let files = self.inner.list_with_offset(prefix, offset).map_err(listing::failure).boxed();
        begin(&*self.hooks, RequestKind::Read).end_each(prefix, files)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        let mut request = begin(&*self.hooks, RequestKind::Read);
        request.end(prefix, self.inner.list_with_delimiter(prefix).await.map_err(listing::failure))
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        let mut request = begin(&*self.hooks, RequestKind::Write);
        request.end(Some(to), self.inner.copy_opts(from, to, options).await)
    }
}

impl<H> fmt::Display for HookedStore<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[derive(Debug)]
struct HookedUpload {
    inner: Box<dyn MultipartUpload>,
    path: Path,
    hooks: Arc<dyn StoreHooks>,
}

#[async_trait]
impl MultipartUpload for HookedUpload {
    fn put_part(&mut self, data: PutPayload) -> UploadPart {
        let mut request = begin(&*self.hooks, RequestKind::UploadStep);
        let path = self.path.clone();
        let part = self.inner.put_part(data);
        Box::pin(async move { request.end(Some(&path), part.await) })
    }

    async fn complete(&mut self) -> Result<PutResult> {
        let mut request = begin(&*self.hooks, RequestKind::Write);
        request.end(Some(&self.path), self.inner.complete().await)
    }

    async fn abort(&mut self) -> Result<()> {
        let mut request = begin(&*self.hooks, RequestKind::AbortUpload);
        request.end(Some(&self.path), self.inner.abort().await)
    }
}
