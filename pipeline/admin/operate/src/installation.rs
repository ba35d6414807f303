//! The identity of an installation, and the checks that keep two installations apart.
//!
//! ```text
//! bucket        ledger/installation.json   the id
//!               ledger/claim.json          on Kafka: the topics that belong to the bucket
//! data folder   installation.json          the id, and where the bucket was at the last start
//! backup        manifest                   the id
//! ```
//!
//! A restore or move takes the id along. Guarantee: no check changes any data, and data without an id gets one.

mod admission;
mod claim;
mod conflict;
mod folder;
mod locations;
mod new_log;
mod pairing;
mod roll_call;

use std::fmt;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use tracing::warn;
use vivace_ledger::ledger_folder;
use vivace_model::{BlockId, TooNew, checked_json};

pub use self::admission::{InstallationRole, admit, refuse_conflict, refuse_unmoved_log};
pub use self::conflict::{Conflict, Site};
pub use self::folder::{DataFolder, FolderRecord, InheritedEntry, Moved};
pub use self::locations::{LocationError, Locations, has_records};
pub use self::new_log::join_embedded_log;
pub use self::pairing::{Pairing, Standing, has_had_records};
pub(crate) use self::roll_call::refuse_running_server;
pub use self::roll_call::{ROLL_CALL_WAIT_MAX, answer_roll_calls};
use crate::Bucket;
use crate::admin_error::{Result, failed};
use crate::backup::{create_once, read_if_present};

const VERSION: u32 = 1;

/// Names an installation for as long as its data exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct InstallationId(String);

#[derive(Serialize, Deserialize)]
struct IdFile {
    version: u32,
    id: InstallationId,
}

impl InstallationId {
    /// The file is beside the folders of the chains.
    #[must_use]
    pub fn path() -> Path {
        ledger_folder().join("installation.json")
    }

    /// The id of a bucket. `None` if it has none yet, or a damaged one: the ledger then has to prove whose it is.
    ///
    /// # Errors
    /// If the store does not answer, or the file has a newer format.
    pub async fn read(store: &dyn ObjectStore) -> Result<Option<Self>> {
        let Some(content) = read_if_present(store, &Self::path()).await? else { return Ok(None) };
        match checked_json::from_slice::<IdFile>(&content) {
            Ok(file) => Ok(TooNew::check(file.version, VERSION).map(|()| Some(file.id))?),
            Err(error) => {
                warn!(path = %Self::path(), %error, "the identity of the installation is damaged");
                Ok(None)
            }
        }
    }

    /// The id of a bucket. One that has none gets `proposed`, or else a new one.
    ///
    /// # Errors
    /// As [`Self::read`]; or the store does not take the file.
    pub async fn ensure(bucket: &Bucket, proposed: Option<Self>) -> Result<Self> {
        let store = &*bucket.store;
        if let Some(id) = Self::read(store).await? {
            return Ok(id);
        }

        let id = proposed.unwrap_or_else(|| Self::new(bucket));
        if create_once(store, &Self::path(), id.encode()).await? {
            return Ok(id);
        }
        // Another process was faster, or the file is damaged.
        match Self::read(store).await? {
            Some(other) => Ok(other),
            None => id.write(store).await.map(|()| id),
        }
    }

    /// The id of a bucket, unless it may have lost an earlier one together with its oldest ledger entries.
    pub(crate) async fn original(bucket: &Bucket) -> Result<Option<Self>> {
        for partition in bucket.partitions().await? {
            if bucket.chain(partition).listed().await?.0.first() != Some(&1) {
                return Ok(None);
            }
        }
        Self::read(&*bucket.store).await
    }

    pub(crate) fn new(bucket: &Bucket) -> Self {
        Self(BlockId::new(bucket.clock.now(), bucket.random.bytes()).to_string())
    }

    /// Replaces the id of a bucket that has no traces yet.
    pub(crate) async fn write(&self, store: &dyn ObjectStore) -> Result<()> {
        let path = Self::path();
        store.put(&path, self.encode().into()).await.map(drop).map_err(failed("write", &path))
    }

    pub(crate) fn encode(&self) -> Bytes {
        let file = IdFile { version: VERSION, id: self.clone() };
        checked_json::to_vec(&file).expect("it has only plain values").into()
    }
}

/// Both ids are written in the same way.
impl From<BlockId> for InstallationId {
    fn from(id: BlockId) -> Self {
        Self(id.to_string())
    }
}

impl fmt::Display for InstallationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
