//! Caches each tenant's catalog of rollups, and what it covers of the View.
//! Owns: when a catalog is read. Does not own: comparing it with the View (vivace-rollups).

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use object_store::ObjectStore;
use tokio::sync::{Mutex, OnceCell};
use tracing::debug;
use vivace_ledger::View;
use vivace_memory::Governor;
use vivace_model::{TenantId, UnixNanos};
use vivace_rollups::{Coverage, DayCache, RollupCatalog, RollupFolder};

use super::catalog_cache::CatalogCache;
use super::keeper::Views;
use crate::{Metrics, QueryError, compute};

/// An older catalog is read again.
const AGE_MAX: Duration = Duration::from_secs(30);
/// The same for one that lacks blocks of the View. Its successor is due, and would save their scans.
const AGE_MAX_IF_BEHIND: Duration = Duration::from_secs(2);

/// What the rollups of a tenant cover of one View.
#[derive(Clone, Debug)]
pub(crate) struct TenantRollups {
    pub(crate) tenant: TenantId,
    pub(crate) folder: RollupFolder,
    pub(crate) catalog: Arc<RollupCatalog>,
    pub(crate) coverage: Arc<Coverage>,
    /// If set, the tail of a partition is left out if its rollups are complete until this time.
    pub(crate) as_of: Option<UnixNanos>,
}

/// The catalogs of rollups of all tenants.
#[derive(Debug)]
pub(crate) struct RollupCatalogs {
    store: Arc<dyn ObjectStore>,
    cache: CatalogCache<TenantId, Version>,
    day_cache: DayCache,
}

/// A catalog as it was read once.
#[derive(Debug, Default)]
struct Version {
    catalog: Arc<RollupCatalog>,
    /// Concurrent queries wait for one comparison.
    latest: Mutex<Comparison>,
    /// Set once the View was refreshed because this catalog was ahead of it.
    view_refreshed: OnceCell<()>,
}

/// The coverage of one View.
#[derive(Debug, Default)]
struct Comparison {
    /// The sequence number and the head of each partition.
    positions: Vec<(u64, Option<String>)>,
    coverage: Option<Arc<Coverage>>,
}

impl RollupCatalogs {
    pub(crate) fn new(store: &Arc<dyn ObjectStore>, memory: &Arc<Governor>, metrics: &Metrics) -> Self {
        let cache = CatalogCache::new(memory, |version: &Version| version.catalog.memory_bytes(), metrics);
        Self { store: Arc::clone(store), cache, day_cache: DayCache::new(memory) }
    }

    /// The newest View, and the rollups of those tenants whose catalogs are not ahead of it.
    pub(crate) async fn read(
        &self,
        views: &Views,
        tenants: &[TenantId],
    ) -> Result<(View, Vec<TenantRollups>), QueryError> {
        let versions = try_join_all(tenants.iter().map(|tenant| self.fitting_version(views, tenant))).await?;
        let view = views.current()?;

        let mut counts = Vec::new();
        for (tenant, version) in tenants.iter().zip(versions) {
            let Some(coverage) = version.coverage(tenant, &view).await? else { continue };
            counts.push(TenantRollups {
                tenant: tenant.clone(),
                folder: RollupFolder::new(&self.store, views.topic(), tenant),
                catalog: Arc::clone(&version.catalog),
                coverage,
                as_of: None,
            });
        }
        Ok((view, counts))
    }

    /// A tenant's catalog, whether it fits the View or not.
    pub(crate) async fn catalog(&self, views: &Views, tenant: &TenantId) -> Arc<RollupCatalog> {
        Arc::clone(&self.version(views, tenant, AGE_MAX).await.catalog)
    }

    /// Reads catalogs again, however young they are.
    pub(crate) async fn refresh(&self, views: &Views, tenants: &[TenantId]) {
        join_all(tenants.iter().map(|tenant| self.version(views, tenant, Duration::ZERO))).await;
    }

    /// If the catalog and the View disagree, the one that is behind is read again.
    async fn fitting_version(&self, views: &Views, tenant: &TenantId) -> Result<Arc<Version>, QueryError> {
        let view = views.current()?;
        let has_blocks = view.partitions().iter().any(|state| state.blocks(tenant, None).next().is_some());
        if !has_blocks {
            return Ok(Arc::default());
        }

        let mut version = self.version(views, tenant, AGE_MAX).await;
        if version.coverage(tenant, &view).await?.is_some_and(|coverage| lacks_blocks(&coverage)) {
            version = self.version(views, tenant, AGE_MAX_IF_BEHIND).await;
        }

        let view = views.current()?;
        if version.coverage(tenant, &view).await?.is_none() {
            version.view_refreshed.get_or_init(|| refresh_all(views, &view)).await;
        }
        Ok(version)
    }

    async fn version(&self, views: &Views, tenant: &TenantId, age_max: Duration) -> Arc<Version> {
        let read = async {
            let folder = RollupFolder::new(&self.store, views.topic(), tenant).with_cache(&self.day_cache);
            let catalog = folder.catalog().await?;
            Ok(Version { catalog: Arc::new(catalog), ..Version::default() })
        };
        self.cache.get(tenant.clone(), age_max, Box::pin(read)).await
    }
}

impl Version {
    /// None if the catalog is ahead of the View.
    async fn coverage(&self, tenant: &TenantId, view: &View) -> Result<Option<Arc<Coverage>>, QueryError> {
        let states = view.partitions();
        let positions: Vec<_> =
            states.iter().map(|state| (state.sequence(), state.head().map(str::to_owned))).collect();

        let mut latest = self.latest.lock().await;
        if latest.positions != positions {
            let catalog = Arc::clone(&self.catalog);
            let tenant = tenant.clone();
            let earlier = latest.coverage.clone().filter(|_| latest.positions.len() == positions.len());
            let has_changed =
                |index: &usize| earlier.is_none() || latest.positions[*index] != positions[*index];
            let changed =
                Vec::from_iter((0..states.len()).filter(has_changed).map(|index| states[index].clone()));

            let compare = move || Ok(earlier.unwrap_or_default().with_changes(&catalog, &tenant, &changed));
            let coverage = compute(compare).await?;
            *latest = Comparison { positions, coverage: coverage.map(Arc::new) };
        }
        Ok(latest.coverage.clone())
    }
}

fn lacks_blocks(coverage: &Coverage) -> bool {
    !coverage.stale.is_empty() || coverage.tails.values().any(|tail| !tail.uncounted.is_empty())
}

/// After a failure, queries scan until the View has caught up by itself.
async fn refresh_all(views: &Views, view: &View) {
    let refreshes = view.partitions().iter().map(|state| views.refresh(state.partition()));
    if let Err(error) = try_join_all(refreshes).await {
        debug!(%error, "failed to refresh a View that is behind a catalog of counts");
    }
}
