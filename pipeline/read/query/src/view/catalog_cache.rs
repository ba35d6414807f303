//! Caches catalogs of one kind, and reads them again when they are too old for a query.
//! Guarantee: no query fails because of a catalog. One that is old or unreadable only makes queries read more blocks.

use std::convert::Infallible;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use tracing::warn;
use vivace_digest::DigestError;
use vivace_memory::{CountedCache, Governor};
use vivace_model::causes;

use crate::Metrics;

const CACHE_BYTES: u64 = 64 << 20;
/// The memory of a cache entry beside that of its catalog.
const ENTRY_BYTES: usize = 256;
/// A query does not wait longer for a catalog.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// Minimum pause after a failed read, so that few queries wait for a bucket that does not answer.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

type Read<'a, C> = BoxFuture<'a, Result<C, DigestError>>;

/// Catalogs by a key.
#[derive(Debug)]
pub(super) struct CatalogCache<K, C> {
    cache: CountedCache<K, Arc<Entry<C>>>,
    weigh: fn(&C) -> usize,
    metrics: Metrics,
}

#[derive(Debug)]
struct Entry<C> {
    catalog: Arc<C>,
    bytes: usize,
    read_at: Instant,
    /// Whether that read failed. Then `catalog` is the previous one, or empty.
    failed: bool,
    /// Concurrent queries share the read that replaces this entry.
    next: OnceCell<Arc<C>>,
}

impl<K, C> CatalogCache<K, C>
where
    K: Hash + Eq + Clone + Send + Sync + 'static,
    C: Default + Send + Sync + 'static,
{
    /// `weigh` returns the memory of a catalog in bytes.
    pub(super) fn new(memory: &Arc<Governor>, weigh: fn(&C) -> usize, metrics: &Metrics) -> Self {
        let cache = CountedCache::new(memory, CACHE_BYTES, |_, entry: &Arc<Entry<C>>| entry.bytes);
        Self { cache, weigh, metrics: metrics.clone() }
    }

    /// The cached catalog if it is younger than `age_max`, or else the result of `read`.
    pub(super) async fn get(&self, key: K, age_max: Duration, read: Read<'_, C>) -> Arc<C> {
        let Some(entry) = self.cache.get(&key).await else {
            let load = async { Ok::<_, Infallible>(self.read(read, None).await) };
            let Ok(entry) = self.cache.load(&key, load).await;
            return Arc::clone(&entry.catalog);
        };

        let age_max = if entry.failed { age_max.max(RETRY_PAUSE) } else { age_max };
        if entry.read_at.elapsed() < age_max {
            return Arc::clone(&entry.catalog);
        }

        let refresh = || async {
            let fresh = self.read(read, Some(&entry)).await;
            self.cache.insert(key, Arc::clone(&fresh)).await;
            Arc::clone(&fresh.catalog)
        };
        Arc::clone(entry.next.get_or_init(refresh).await)
    }

    /// After a failure, the previous catalog stays in use.
    async fn read(&self, read: Read<'_, C>, previous: Option<&Entry<C>>) -> Arc<Entry<C>> {
        self.metrics.catalog_reads.inc();

        let error = match timeout(READ_TIMEOUT, read).await {
            Ok(Ok(catalog)) => return Arc::new(self.entry(Arc::new(catalog))),
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };

        self.metrics.catalog_failures.inc();
        let is_first_failure = previous.is_none_or(|entry| !entry.failed);
        if is_first_failure {
            warn!(error, "failed to read a catalog of digests; queries read more blocks instead");
        }

        let catalog = previous.map(|entry| Arc::clone(&entry.catalog)).unwrap_or_default();
        Arc::new(Entry { failed: true, ..self.entry(catalog) })
    }

    fn entry(&self, catalog: Arc<C>) -> Entry<C> {
        let bytes = ENTRY_BYTES + (self.weigh)(&catalog);
        Entry { catalog, bytes, read_at: Instant::now(), failed: false, next: OnceCell::new() }
    }
}
