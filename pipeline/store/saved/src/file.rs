//! The files, and the requests for them. Each name ends in the XXH3 of the content, which is also its checksum.
//!
//! ```text
//! saved/<tenant>/views/<hash>.json
//! saved/<tenant>/pins/<hash of the view>-<hash>.json
//! saved/<tenant>/traces/<trace id>-<hash>.zst
//! ```

use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt};
use tokio::time::timeout;
use vivace_model::{TenantId, TraceId};
use vivace_storage::redactions::RedactedTraces;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::{Result, SavedError};

/// The top-level folder.
pub const FOLDER: &str = "saved";

/// Files that are read concurrently.
pub(crate) const FILES_AT_ONCE: usize = 16;
/// Time for one request of a query-frontend.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A file below [`FOLDER`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SavedFile {
    /// Whose it is.
    pub tenant: TenantId,
    /// What it has.
    pub kind: Kind,
    pub(crate) hash: u64,
    /// Its size.
    pub bytes: u64,
}

/// What a file has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A saved view.
    View,
    /// The mark that the view with this hash is pinned.
    Pin(u64),
    /// A copy of this trace.
    Trace(TraceId),
}

impl SavedFile {
    /// The file that would have this content.
    #[must_use]
    pub fn of_content(tenant: &TenantId, kind: Kind, content: &[u8]) -> Self {
        Self { tenant: tenant.clone(), kind, hash: xxh3_64(content), bytes: content.len() as u64 }
    }

    /// None for any other path.
    #[must_use]
    pub fn parse(path: &Path, bytes: u64) -> Option<Self> {
        let parts: Vec<&str> = path.as_ref().split('/').collect();
        let [FOLDER, tenant, folder, name] = parts[..] else { return None };
        let (stem, _extension) = name.split_once('.')?;
        let (subject, hash) = stem.split_once('-').unwrap_or(("", stem));

        let kind = match folder {
            "views" => Kind::View,
            "pins" => Kind::Pin(u64::from_str_radix(subject, 16).ok()?),
            "traces" => Kind::Trace(subject.parse().ok()?),
            _ => return None,
        };
        let tenant = TenantId::of_path_part(tenant)?;
        let file = Self { tenant, kind, hash: u64::from_str_radix(hash, 16).ok()?, bytes };
        (file.path() == *path).then_some(file)
    }

    /// The files of one tenant or of all, in order.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn list(store: &dyn ObjectStore, tenant: Option<&TenantId>) -> Result<Vec<Self>> {
        let folder = Path::from(format!("{FOLDER}/{}", tenant.map_or("", TenantId::as_str)));
        let listed: Vec<ObjectMeta> = store.list(Some(&folder)).try_collect().await?;

        let mut files: Vec<Self> =
            listed.iter().filter_map(|file| Self::parse(&file.location, file.size)).collect();
        files.sort();
        Ok(files)
    }

    /// Its path in the bucket.
    #[must_use]
    pub fn path(&self) -> Path {
        let Self { tenant, hash, .. } = self;
        Path::from(match self.kind {
            Kind::View => format!("{FOLDER}/{tenant}/views/{hash:016x}.json"),
            Kind::Pin(view) => format!("{FOLDER}/{tenant}/pins/{view:016x}-{hash:016x}.json"),
            Kind::Trace(id) => format!("{FOLDER}/{tenant}/traces/{id}-{hash:016x}.zst"),
        })
    }

    /// The trace that it is a copy of.
    #[must_use]
    pub const fn trace_id(&self) -> Option<TraceId> {
        match self.kind {
            Kind::Trace(id) => Some(id),
            Kind::View | Kind::Pin(_) => None,
        }
    }

    /// Whether it is a copy of one of these traces.
    #[must_use]
    pub fn is_among(&self, traces: &RedactedTraces) -> bool {
        self.trace_id().is_some_and(|id| traces.contains(&self.tenant, id.as_bytes()))
    }

    /// Reads and verifies its content.
    ///
    /// # Errors
    /// If it is damaged or gone, or the store does not answer.
    pub async fn read(&self, store: &dyn ObjectStore) -> Result<Bytes> {
        let path = self.path();
        let content = store.get(&path).await?.bytes().await?;
        if xxh3_64(&content) != self.hash {
            return Err(SavedError::damaged(&path, "its checksum does not match"));
        }
        Ok(content)
    }

    /// Deletes it, unless it is gone.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn delete(&self, store: &dyn ObjectStore) -> Result<()> {
        Ok(store.delete(&self.path()).await?)
    }
}

/// The answer of the store, if it comes in time.
pub(crate) async fn answered<T, E: Into<SavedError>>(
    request: impl Future<Output = std::result::Result<T, E>>,
) -> Result<T> {
    match timeout(REQUEST_TIMEOUT, request).await {
        Ok(answer) => answer.map_err(Into::into),
        Err(elapsed) => Err(Error::Generic { store: "bucket", source: elapsed.into() }.into()),
    }
}
