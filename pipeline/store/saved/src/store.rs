//! What views and traces share in one process: the bucket, caches, and the turns of writers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};
use tracing::warn;
use vivace_api::saved::KeptTrace;
use vivace_memory::{CountedCache, Governor};
use vivace_model::{TenantId, causes};
use xxhash_rust::xxh3::xxh3_64;

use crate::damage::DamagedFiles;
use crate::error::Result;
use crate::file::{SavedFile, answered};
use crate::redacted::Redacted;

/// Maximum age of the listing that a lookup uses if blocks have its trace, too. Otherwise each would cost a request.
const LISTING_AGE_MAX: Duration = Duration::from_mins(1);
/// Time that such a lookup waits for a newer listing. It must work while the bucket hangs.
const LISTING_WAIT_MAX: Duration = Duration::from_secs(1);
/// Maximum size of each cache.
const CACHE_BYTES_MAX: u64 = 8 << 20;
/// Estimated memory of a cache's entry, without its value.
const ENTRY_BYTES: usize = 512;
/// The number of locks into which tenants are hashed.
const TURNS: usize = 64;

/// The saved views and kept traces of all tenants.
#[derive(Debug)]
pub struct SavedStore {
    pub(crate) bucket: Arc<dyn ObjectStore>,
    pub(crate) redacted: Redacted,
    pub(crate) damaged: DamagedFiles,
    pub(crate) view_contents: CountedCache<SavedFile, Arc<[u8]>>,
    pub(crate) descriptions: CountedCache<SavedFile, KeptTrace>,
    listings: CountedCache<TenantId, Listing>,
    turns: Vec<Mutex<()>>,
}

#[derive(Clone, Debug)]
struct Listing {
    files: Arc<[SavedFile]>,
    time: Instant,
}

impl SavedStore {
    /// It sends no request.
    #[must_use]
    pub fn new(bucket: Arc<dyn ObjectStore>, memory: &Arc<Governor>) -> Self {
        Self {
            bucket,
            redacted: Redacted::new(memory),
            damaged: DamagedFiles::default(),
            view_contents: CountedCache::new(memory, CACHE_BYTES_MAX, |_, content| {
                ENTRY_BYTES + content.len()
            }),
            descriptions: CountedCache::new(memory, CACHE_BYTES_MAX, |_, trace| {
                ENTRY_BYTES + trace.service.len() + trace.name.len() + trace.comment.len()
            }),
            listings: CountedCache::new(memory, CACHE_BYTES_MAX, |tenant, listing| {
                ENTRY_BYTES + listing.files.len() * (size_of::<SavedFile>() + tenant.as_str().len())
            }),
            turns: (0..TURNS).map(|_| Mutex::new(())).collect(),
        }
    }

    /// Some of the files that readers have found damaged, and that still were at their last check.
    pub async fn damaged_files(&self) -> Vec<SavedFile> {
        self.damaged.check(&*self.bucket).await
    }

    /// The files that a tenant has now.
    pub(crate) async fn files(&self, tenant: &TenantId) -> Result<Arc<[SavedFile]>> {
        let files: Arc<[SavedFile]> = answered(SavedFile::list(&*self.bucket, Some(tenant))).await?.into();
        self.listings
            .insert(tenant.clone(), Listing { files: Arc::clone(&files), time: Instant::now() })
            .await;
        Ok(files)
    }

    /// The files that it had recently. While the bucket fails, the last known ones.
    pub(crate) async fn recent_files(&self, tenant: &TenantId) -> Arc<[SavedFile]> {
        let known = match self.listings.get(tenant).await {
            Some(listing) if listing.time.elapsed() < LISTING_AGE_MAX => return listing.files,
            Some(listing) => listing.files,
            None => Arc::default(),
        };

        let error = match timeout(LISTING_WAIT_MAX, self.files(tenant)).await {
            Ok(Ok(files)) => return files,
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        warn!(%tenant, error, "cannot list kept traces, so lookups use the last known list");
        self.listings
            .insert(tenant.clone(), Listing { files: Arc::clone(&known), time: Instant::now() })
            .await;
        known
    }

    /// The writers of one process take turns, so only other replicas can exceed a limit, each by one file.
    pub(crate) async fn turn(&self, tenant: &TenantId) -> MutexGuard<'_, ()> {
        self.turns[xxh3_64(tenant.as_str().as_bytes()) as usize % TURNS].lock().await
    }

    pub(crate) async fn put(&self, file: &SavedFile, content: Bytes) -> Result<()> {
        answered(self.bucket.put(&file.path(), content.into())).await.map(drop)
    }

    pub(crate) async fn delete(&self, file: &SavedFile) -> Result<()> {
        answered(file.delete(&*self.bucket)).await?;
        self.damaged.remove(file).await;
        Ok(())
    }
}
