//! Caches the catalogs of digests.
//! Owns: when they are read. Does not own: which of their digests are usable (`vivace_digest`).
//! Guarantee: no query fails because of a catalog. One that is old or unreadable only makes queries read more blocks.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use object_store::ObjectStore;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use tracing::warn;
use vivace_digest::{Catalog, DigestFolder};
use vivace_ledger::PartitionState;
use vivace_memory::{CountedCache, Governor};
use vivace_model::{Partition, TenantId, causes};

use super::replan::{PlannedPartition, TenantDigests};
use crate::{Config, Metrics};

const CACHE_BYTES: u64 = 64 << 20;
/// The memory of a cache entry beside that of its catalog.
const ENTRY_BYTES: usize = 256;
/// An older catalog is read again.
const AGE_MAX: Duration = Duration::from_secs(30);
/// A query that looks back no further than this gains little from new digests, and accepts an older catalog.
const RECENT: Duration = Duration::from_mins(30);
const AGE_MAX_IF_RECENT: Duration = Duration::from_mins(10);
/// A query does not wait longer for a catalog.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// The catalogs of all tenants and partitions.
#[derive(Debug)]
pub(crate) struct Catalogs {
    enabled: bool,
    store: Arc<dyn ObjectStore>,
    cache: CountedCache<(TenantId, Partition), Entry>,
    metrics: Metrics,
}

#[derive(Clone, Debug)]
struct Entry {
    catalog: Arc<Catalog>,
    read_at: Instant,
    /// Whether that read failed. Then `catalog` is the previous one, or empty.
    failed: bool,
    /// Concurrent queries share the read that replaces this entry.
    next: Arc<OnceCell<Arc<Catalog>>>,
}

impl Catalogs {
    pub(crate) fn new(
        config: &Config,
        store: &Arc<dyn ObjectStore>,
        memory: &Arc<Governor>,
        metrics: &Metrics,
    ) -> Self {
        let cache = CountedCache::new(memory, CACHE_BYTES, |_, entry: &Entry| {
            ENTRY_BYTES + entry.catalog.memory_bytes()
        });

        Self { enabled: config.digests_enabled, store: Arc::clone(store), cache, metrics: metrics.clone() }
    }

    /// A partition with the digests of these tenants. `lookback` is how long ago the query's range begins.
    pub(crate) async fn planned(
        &self,
        state: PartitionState,
        tenants: &[TenantId],
        lookback: Option<Duration>,
    ) -> PlannedPartition {
        if !self.enabled {
            return PlannedPartition::new(state);
        }

        let is_recent = lookback.is_some_and(|lookback| lookback <= RECENT);
        let age_max = if is_recent { AGE_MAX_IF_RECENT } else { AGE_MAX };

        let mut reads = Vec::new();
        for tenant in tenants {
            let has_blocks = state.blocks(tenant, None).next().is_some();
            if has_blocks {
                reads.push(self.of_tenant(&state, tenant, age_max));
            }
        }

        let digests = join_all(reads).await;
        PlannedPartition::new(state).with_digests(digests)
    }

    async fn of_tenant(&self, state: &PartitionState, tenant: &TenantId, age_max: Duration) -> TenantDigests {
        let key = (tenant.clone(), state.partition());
        let folder = DigestFolder::new(&self.store, state.topic(), state.partition(), tenant);

        let Ok(entry) =
            self.cache.load(&key, async { Ok::<_, Infallible>(self.read(&folder, None).await) }).await;

        let catalog = if entry.read_at.elapsed() < age_max {
            &entry.catalog
        } else {
            let refresh = || async {
                let fresh = self.read(&folder, Some(&entry)).await;
                self.cache.insert(key, fresh.clone()).await;
                fresh.catalog
            };
            entry.next.get_or_init(refresh).await
        };

        TenantDigests::new(tenant.clone(), folder, Arc::clone(catalog))
    }

    /// After a failure, the previous catalog stays in use.
    async fn read(&self, folder: &DigestFolder, previous: Option<&Entry>) -> Entry {
        self.metrics.catalog_reads.inc();

        let error = match timeout(READ_TIMEOUT, folder.catalog()).await {
            Ok(Ok(catalog)) => return Entry::new(Arc::new(catalog)),
            Ok(Err(error)) => causes(&error),
            Err(elapsed) => elapsed.to_string(),
        };

        self.metrics.catalog_failures.inc();
        let is_first_failure = previous.is_none_or(|entry| !entry.failed);
        if is_first_failure {
            warn!(error, "failed to read a catalog of digests; queries read more blocks instead");
        }

        let catalog = previous.map(|entry| Arc::clone(&entry.catalog)).unwrap_or_default();
        Entry { failed: true, ..Entry::new(catalog) }
    }
}

impl Entry {
    fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, read_at: Instant::now(), failed: false, next: Arc::default() }
    }
}
