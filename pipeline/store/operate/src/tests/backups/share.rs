//! A backup in a folder without hard links, as on exFAT and many shares.

use std::fmt;

use async_trait::async_trait;
use futures::stream::BoxStream;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, PutMode,
    PutMultipartOptions, PutOptions, PutResult, Result,
};

use super::*;

/// Refuses what the store of a folder does by a hard link: exclusive writes, and copies.
#[derive(Debug, Default)]
struct Share(InMemory);

fn not_permitted<T>() -> Result<T> {
    Err(Error::Generic { store: "share", source: "Operation not permitted".into() })
}

#[async_trait]
impl ObjectStore for Share {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> Result<PutResult> {
        match options.mode {
            PutMode::Overwrite => self.0.put_opts(path, payload, options).await,
            PutMode::Create | PutMode::Update(_) => not_permitted(),
        }
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.0.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.0.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, Result<Path>>) -> BoxStream<'static, Result<Path>> {
        self.0.delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.0.list(prefix)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.0.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        not_permitted()
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("share")
    }
}

#[tokio::test]
async fn points_are_made_and_purged_without_hard_links() {
    let server = Server::empty().await;
    let share = Destination { store: Arc::new(Share::default()), free_bytes: Some(u64::MAX) };
    server.send(1).await;
    server.send(2).await;
    server.store_log().await;
    server.back_up_keeping(&share, WEEK).await.unwrap();

    server.expire().await;
    server.redact(&[2]).await;
    let backup = server.back_up_keeping(&share, WEEK).await.unwrap().backup;

    restored_at(&backup, 1).await.has(&[1]).await;
}
