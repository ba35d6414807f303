//! The files of a tenant's rollups. They are named like digests, so bucket policies, caches, backups and the disk limit
//! treat them alike.
//!
//! ```text
//! digests/<topic>/counts-4/tenant=<tenant>/<id>.digest        a rollup file or a day of the catalog; never changed
//! digests/<topic>/counts-4/tenant=<tenant>/catalog.json.zst   the head of the catalog; replaced
//! ```

mod day_files;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use vivace_digest::{DigestError, DigestFolder, DigestId};
use vivace_ledger::PartitionState;
use vivace_model::{TenantId, UnixNanos};

pub use self::day_files::DayCache;
use crate::catalog::{Bases, Change, Head, RollupCatalog};
use crate::file::FileMeta;

/// Attempts to read or replace the catalog. Each one that fails means that another writer has succeeded.
const ATTEMPTS_MAX: usize = 16;

/// The folder with the rollups of a tenant.
#[derive(Clone, Debug)]
pub struct RollupFolder {
    store: Arc<dyn ObjectStore>,
    tenant: TenantId,
    files: DigestFolder,
    cache: Option<DayCache>,
}

/// A catalog as it was read or written last.
#[derive(Debug, Default)]
pub(crate) struct StoredCatalog {
    /// Empty if there is none, or it is damaged.
    pub(crate) catalog: Arc<RollupCatalog>,
    pub(crate) damage: Option<DigestError>,
    /// The day files of this version of the catalog, and of earlier ones.
    pub(crate) bases: Bases,
    head: Option<Bytes>,
}

impl RollupFolder {
    /// Takes the place of a partition's number in the path.
    pub const NAME: &str = "counts-4";

    /// Names the folder, without a request.
    #[must_use]
    pub fn new(store: &Arc<dyn ObjectStore>, topic: &str, tenant: &TenantId) -> Self {
        let files = DigestFolder::new(store, topic, Self::NAME, tenant);
        Self { store: Arc::clone(store), tenant: tenant.clone(), files, cache: None }
    }

    /// Makes it read day files through a cache.
    #[must_use]
    pub fn with_cache(self, cache: &DayCache) -> Self {
        Self { cache: Some(cache.clone()), ..self }
    }

    /// The tenants that have a folder.
    ///
    /// # Errors
    /// If the store fails. This applies to all methods that make requests.
    pub async fn tenants(
        store: &Arc<dyn ObjectStore>,
        topic: &str,
    ) -> Result<BTreeSet<TenantId>, DigestError> {
        DigestFolder::tenants(store, topic, Self::NAME).await
    }

    /// The path of a rollup file.
    #[must_use]
    pub fn path(&self, id: DigestId) -> Path {
        self.files.path(id)
    }

    /// The rollup files and day files that exist, whether the catalog lists them or not.
    pub async fn files(&self) -> Result<BTreeSet<DigestId>, DigestError> {
        self.files.files().await
    }

    /// Reads a whole file, and fails if it is missing or damaged.
    pub async fn verify(&self, id: DigestId, meta: FileMeta) -> Result<(), DigestError> {
        self.files.verify_file(id, meta.checksum).await
    }

    /// Deletes a rollup file, if it exists.
    pub async fn delete(&self, id: DigestId) -> Result<(), DigestError> {
        self.files.delete(id).await
    }

    /// Reads the catalog. It is empty if there is none.
    pub async fn catalog(&self) -> Result<RollupCatalog, DigestError> {
        let mut stored = StoredCatalog::default();
        self.read(&mut stored).await?;
        match stored.damage {
            Some(damage) => Err(damage),
            None => Ok(Arc::unwrap_or_clone(stored.catalog)),
        }
    }

    /// Brings `stored` up to date. Returns the condition for replacing that version.
    pub(crate) async fn read(&self, stored: &mut StoredCatalog) -> Result<PutMode, DigestError> {
        let mut missing = BTreeSet::new();

        loop {
            let (head, condition) = self.read_head().await?;
            if head == stored.head {
                return Ok(condition);
            }

            let assembled = match &head {
                Some(head) => self.assemble(head.clone(), &mut stored.bases).boxed().await,
                None => Ok(RollupCatalog::default()),
            };
            (stored.catalog, stored.damage) = match assembled {
                Ok(catalog) => (Arc::new(catalog), None),
                // The day file may have been replaced meanwhile. It is lost only if the next head names it, too.
                Err(DigestError::Missing { path })
                    if missing.len() < ATTEMPTS_MAX && !missing.contains(&path) =>
                {
                    missing.insert(path);
                    continue;
                }
                Err(damage @ (DigestError::Missing { .. } | DigestError::Damaged { .. })) => {
                    (Arc::default(), Some(damage))
                }
                Err(error) => return Err(error),
            };
            stored.head = head;
            return Ok(condition);
        }
    }

    async fn read_head(&self) -> Result<(Option<Bytes>, PutMode), DigestError> {
        let path = self.files.catalog_path();
        let response = match self.store.get(&path).await {
            Ok(response) => response,
            Err(Error::NotFound { .. }) => return Ok((None, PutMode::Create)),
            Err(error) => return Err(DigestError::store(&path, error)),
        };

        let version =
            UpdateVersion { e_tag: response.meta.e_tag.clone(), version: response.meta.version.clone() };
        let head = response.bytes().await.map_err(|error| DigestError::store(&path, error))?;
        Ok((Some(head), PutMode::Update(version)))
    }

    /// The catalog of a head. `bases` gets the day files that it lacks.
    async fn assemble(&self, file: Bytes, bases: &mut Bases) -> Result<RollupCatalog, DigestError> {
        let path = self.files.catalog_path();
        let head_bytes = file.len();
        let tenant = self.tenant.clone();
        let head = vivace_compute::run_over(head_bytes, move || Head::decode(&file, &tenant)).await;
        let head = head.map_err(|error| DigestError::damaged(&path, error))?;

        let day_files: Vec<_> = head.day_files.values().copied().collect();
        let day_bytes: usize = day_files.iter().map(|file| file.meta.bytes as usize).sum();
        self.read_days(day_files, bases).await?;

        let bases = bases.clone();
        let catalog =
            vivace_compute::run_over(head_bytes + day_bytes, move || head.into_catalog(&bases)).await;
        catalog.map_err(|error| DigestError::damaged(&path, error))
    }

    /// Edits the newest catalog, by compare-and-swap if the store has that. After an error it may be edited or not.
    pub(crate) async fn edit(
        &self,
        stored: &mut StoredCatalog,
        edit: impl Fn(&mut RollupCatalog) + Clone + Send + 'static,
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
            let bases = stored.bases.clone();
            let edit = edit.clone();
            let new = vivace_compute::run(move || StoredCatalog::edited(&old, bases, &tenant, edit)).await?;
            if new.head == stored.head {
                return Ok(());
            }

            attempts += 1;
            match self.write(&path, new.head.clone(), condition).await {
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

    /// Deletes every rollup file, unless the catalog proves that its spans are live in these states of all partitions.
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
            // A day file has no values of spans, and a compactor may be about to list it.
            if !self.is_day_file(id).await? {
                self.delete(id).await?;
            }
        }
        Ok(())
    }
}

fn retire_removed(catalog: &mut RollupCatalog, tenant: &TenantId, states: &[PartitionState], now: UnixNanos) {
    let removed = catalog.removed(tenant, states);
    let affected = catalog
        .files
        .iter()
        .filter(|file| !file.invalid.is_empty() || file.tokens.windows().intersects(&removed));
    let change = Change::Retire(affected.map(|file| file.id).collect());
    catalog.apply(&change, now);
}

impl StoredCatalog {
    pub(crate) fn head_bytes(&self) -> usize {
        self.head.as_ref().map_or(0, Bytes::len)
    }

    fn edited(
        old: &RollupCatalog,
        bases: Bases,
        tenant: &TenantId,
        edit: impl Fn(&mut RollupCatalog),
    ) -> Result<Self, DigestError> {
        let mut catalog = old.clone();
        edit(&mut catalog);
        if catalog.is_empty() && catalog.retired.is_empty() {
            return Ok(Self::default());
        }

        let head =
            Head::of(&catalog, &bases).and_then(|head| head.encode(tenant)).map_err(DigestError::build)?;
        Ok(Self { catalog: Arc::new(catalog), damage: None, bases, head: Some(head.into()) })
    }
}
