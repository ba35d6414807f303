//! Deletes the rollups of release 0.6, which have other roles: `digests/<topic>/counts/tenant=<tenant>/`.
//! Guarantee: nothing is written there. That release does without a missing file or catalog, and counts it again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use object_store::{Error, ObjectStore, ObjectStoreExt};
use vivace_digest::{DigestError, DigestFolder, DigestId};
use vivace_ledger::PartitionState;
use vivace_model::{TenantId, UnixNanos};

use crate::catalog::{RollupCatalog, decode};

const FOLDER: &str = "counts";
const FORMAT: &str = "counts/2";
/// A folder without a younger file is abandoned. Compactors of 0.6 add new spans within 20 minutes.
const ABANDONED_AFTER: Duration = Duration::from_hours(1);

/// The folder in which release 0.6 has the rollups of a tenant.
#[derive(Clone, Debug)]
pub struct OldRollupFolder {
    store: Arc<dyn ObjectStore>,
    tenant: TenantId,
    files: DigestFolder,
}

impl OldRollupFolder {
    /// Names the folder, without a request.
    #[must_use]
    pub fn new(store: &Arc<dyn ObjectStore>, topic: &str, tenant: &TenantId) -> Self {
        let files = DigestFolder::new(store, topic, FOLDER, tenant);
        Self { store: Arc::clone(store), tenant: tenant.clone(), files }
    }

    /// The tenants that have one.
    ///
    /// # Errors
    /// If the store fails. This applies to all methods that make requests.
    pub async fn tenants(
        store: &Arc<dyn ObjectStore>,
        topic: &str,
    ) -> Result<BTreeSet<TenantId>, DigestError> {
        DigestFolder::tenants(store, topic, FOLDER).await
    }

    /// Deletes all of it.
    pub async fn delete(&self) -> Result<(), DigestError> {
        // The catalog goes first. A merge that ends later finds its inputs gone, and deletes its output.
        let path = self.files.catalog_path();
        self.store.delete(&path).await.map_err(|error| DigestError::store(&path, error))?;

        for id in self.files.files().await? {
            self.files.delete(id).await?;
        }
        Ok(())
    }

    /// Deletes it if it is abandoned, and else the files that may have spans which these states have removed.
    /// Returns whether the folder remains.
    pub(crate) async fn expire(
        &self,
        states: &[PartitionState],
        now: UnixNanos,
    ) -> Result<bool, DigestError> {
        let files = self.files.files().await?;
        let is_in_use = files.iter().any(|id| now.since(id.made()) < ABANDONED_AFTER);

        let catalog = if is_in_use { self.catalog().await? } else { None };
        let Some(catalog) = catalog else {
            self.delete().await?;
            return Ok(false);
        };

        for id in self.files_with_removed_spans(&catalog, states).intersection(&files) {
            self.files.delete(*id).await?;
        }
        Ok(true)
    }

    /// None if it is missing or damaged, so that nothing proves what the files have.
    async fn catalog(&self) -> Result<Option<RollupCatalog>, DigestError> {
        let path = self.files.catalog_path();
        let read = async { self.store.get(&path).await?.bytes().await };
        let file = match read.await {
            Ok(file) => file,
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(DigestError::store(&path, error)),
        };

        let tenant = self.tenant.clone();
        let decoded = vivace_compute::run_over(file.len(), move || decode(&file, FORMAT, &tenant)).await;
        Ok(decoded.ok().flatten())
    }

    fn files_with_removed_spans(
        &self,
        catalog: &RollupCatalog,
        states: &[PartitionState],
    ) -> BTreeSet<DigestId> {
        let removed = catalog.removed(&self.tenant, states);
        if removed.is_empty() {
            return BTreeSet::new();
        }

        // The catalog does not say which windows a retired file has.
        let mut ids: BTreeSet<_> = catalog.retired.iter().map(|retired| retired.id).collect();
        for file in &catalog.files {
            if file.tokens.windows().union(&file.invalid).intersects(&removed) {
                ids.insert(file.id);
                ids.extend(catalog.summaries.get(&file.day).map(|summary| summary.id));
            }
        }
        ids
    }
}
