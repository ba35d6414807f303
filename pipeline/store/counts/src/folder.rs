//! The files of a tenant's counts. They are named like digests, so bucket policies, caches, backups and the disk limit
//! treat them alike, also in release 0.5.
//!
//! ```text
//! digests/<topic>/counts/tenant=<tenant>/<id>.digest        never changed
//! digests/<topic>/counts/tenant=<tenant>/catalog.json.zst   replaced
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use vivace_digest::{DigestError, DigestFolder, DigestId};
use vivace_ledger::PartitionState;
use vivace_model::{TenantId, UnixNanos};

use crate::catalog::{Catalog, Change};
use crate::file::FileMeta;
use crate::windows::Windows;

/// Takes the place of a partition's number in the path.
const FOLDER: &str = "counts";
/// Attempts to replace the catalog. Each one that fails means that another writer has succeeded.
const ATTEMPTS_MAX: usize = 16;

/// The folder with the counts of a tenant.
#[derive(Clone, Debug)]
pub struct CountsFolder {
    store: Arc<dyn ObjectStore>,
    tenant: TenantId,
    files: DigestFolder,
}

/// A catalog as it was read or written last.
#[derive(Debug, Default)]
pub(crate) struct StoredCatalog {
    /// Empty if the file is missing or damaged.
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) damage: Option<DigestError>,
    file: Option<Bytes>,
}

impl CountsFolder {
    /// Names the folder, without a request.
    #[must_use]
    pub fn new(store: &Arc<dyn ObjectStore>, topic: &str, tenant: &TenantId) -> Self {
        let files = DigestFolder::new(store, topic, FOLDER, tenant);
        Self { store: Arc::clone(store), tenant: tenant.clone(), files }
    }

    /// The tenants that have a folder.
    ///
    /// # Errors
    /// If the store fails. This applies to all methods that make requests.
    pub async fn tenants(
        store: &Arc<dyn ObjectStore>,
        topic: &str,
    ) -> Result<BTreeSet<TenantId>, DigestError> {
        DigestFolder::tenants(store, topic, FOLDER).await
    }

    /// The path of a count file.
    #[must_use]
    pub fn path(&self, id: DigestId) -> Path {
        self.files.path(id)
    }

    /// The count files that exist, whether the catalog lists them or not.
    pub async fn files(&self) -> Result<BTreeSet<DigestId>, DigestError> {
        self.files.files().await
    }

    /// Reads a whole file, and fails if it is missing or damaged.
    pub async fn verify(&self, id: DigestId, meta: FileMeta) -> Result<(), DigestError> {
        self.files.verify_file(id, meta.checksum).await
    }

    /// Deletes a count file, if it exists.
    pub async fn delete(&self, id: DigestId) -> Result<(), DigestError> {
        self.files.delete(id).await
    }

    /// Reads the catalog. It is empty if there is none.
    pub async fn catalog(&self) -> Result<Catalog, DigestError> {
        let mut stored = StoredCatalog::default();
        self.read(&mut stored).await?;
        match stored.damage {
            Some(damage) => Err(damage),
            None => Ok(Arc::unwrap_or_clone(stored.catalog)),
        }
    }

    /// Brings `stored` up to date. Returns the condition for replacing that version.
    pub(crate) async fn read(&self, stored: &mut StoredCatalog) -> Result<PutMode, DigestError> {
        let path = self.files.catalog_path();
        let response = match self.store.get(&path).await {
            Ok(response) => response,
            Err(Error::NotFound { .. }) => {
                *stored = StoredCatalog::default();
                return Ok(PutMode::Create);
            }
            Err(error) => return Err(DigestError::store(&path, error)),
        };
        let version =
            UpdateVersion { e_tag: response.meta.e_tag.clone(), version: response.meta.version.clone() };
        let file = response.bytes().await.map_err(|error| DigestError::store(&path, error))?;

        if stored.file.as_ref() != Some(&file) {
            *stored = StoredCatalog { file: Some(file.clone()), ..StoredCatalog::default() };
            let tenant = self.tenant.clone();
            match vivace_compute::run_over(file.len(), move || Catalog::decode(&file, &tenant)).await {
                Ok(catalog) => stored.catalog = Arc::new(catalog),
                Err(error) => stored.damage = Some(DigestError::damaged(&path, error)),
            }
        }
        Ok(PutMode::Update(version))
    }

    /// Edits the newest catalog, by compare-and-swap if the store has that. After an error it may be edited or not.
    pub(crate) async fn edit(
        &self,
        stored: &mut StoredCatalog,
        edit: impl Fn(&mut Catalog) + Clone + Send + 'static,
    ) -> Result<(), DigestError> {
        let path = self.files.catalog_path();
        let mut attempts = 0;
        let mut refused = None;

        loop {
            let mut condition = self.read(stored).await?;
            // A store that refuses the current version has no working compare-and-swap.
            if refused.replace(condition.clone()).as_ref() == Some(&condition) {
                condition = PutMode::Overwrite;
            }

            let tenant = self.tenant.clone();
            let old = Arc::clone(&stored.catalog);
            let edit = edit.clone();
            let new = vivace_compute::run(move || StoredCatalog::edited(&old, &tenant, edit)).await?;
            if new.file == stored.file {
                return Ok(());
            }

            attempts += 1;
            match self.write(&path, new.file.clone(), condition).await {
                Ok(()) => {
                    *stored = new;
                    return Ok(());
                }
                Err(Error::Precondition { .. } | Error::AlreadyExists { .. } | Error::NotFound { .. })
                    if attempts < ATTEMPTS_MAX => {}
                Err(error) => return Err(DigestError::store(&path, error)),
            }
        }
    }

    async fn write(&self, path: &Path, file: Option<Bytes>, condition: PutMode) -> Result<(), Error> {
        let Some(file) = file else { return self.store.delete(path).await };

        match self.store.put_opts(path, file.clone().into(), condition.into()).await {
            Err(error) if vivace_storage::is_unsupported(&error) => {
                self.store.put(path, file.into()).await.map(drop)
            }
            written => written.map(drop),
        }
    }

    /// Deletes every file, unless the catalog proves that all its spans are live in these states of all partitions.
    pub async fn purge(&self, states: &[PartitionState], now: UnixNanos) -> Result<(), DigestError> {
        // A writer that uploads a file after this listing finds the removal in the ledger, or its inputs retired.
        let mut files = self.files().await?;

        let mut stored = StoredCatalog::default();
        let tenant = self.tenant.clone();
        let states = states.to_vec();
        self.edit(&mut stored, move |catalog| retire_removed(catalog, &tenant, &states, now)).await?;

        files.extend(stored.catalog.retired.iter().map(|retired| retired.id));
        let listed = stored.catalog.listed();
        files.retain(|id| !listed.contains_key(id));
        for id in files {
            self.delete(id).await?;
        }
        Ok(())
    }
}

fn retire_removed(catalog: &mut Catalog, tenant: &TenantId, states: &[PartitionState], now: UnixNanos) {
    let removed: Windows = states
        .iter()
        .map(|state| catalog.sources_of(state.partition()).compare(tenant, state).removed())
        .collect();

    let affected = catalog
        .files
        .iter()
        .filter(|file| !file.invalid.is_empty() || file.tokens.windows().intersects(&removed));
    let change = Change::Retire(affected.map(|file| file.id).collect());
    catalog.apply(&change, now);
}

impl StoredCatalog {
    fn edited(old: &Catalog, tenant: &TenantId, edit: impl Fn(&mut Catalog)) -> Result<Self, DigestError> {
        let mut catalog = old.clone();
        edit(&mut catalog);
        if catalog.is_empty() && catalog.retired.is_empty() {
            return Ok(Self::default());
        }

        let file = catalog.encode(tenant).map_err(DigestError::build)?;
        Ok(Self { catalog: Arc::new(catalog), damage: None, file: Some(file.into()) })
    }
}
