//! The two files that the limit has in the data folder. The keeper writes the record, and operators the confirmation.
//! Guarantee: a damaged file counts as missing.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, io};

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tracing::warn;
use vivace_model::{TenantId, UnixNanos, checked_json};

use crate::limit::DiskLimit;
use crate::usage::Volume;

const RECORD: &str = "disk.json";
const CONFIRMATION: &str = "disk-confirmed.json";

/// How long a hold lasts, of a disk limit or of a retention, and how long a confirmation counts.
pub const HOLD_TIME: Duration = Duration::from_hours(24);

/// What the keeper remembers across restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    /// ZFS, for one, reports a smaller size while its neighbours or snapshots take more.
    pub(crate) largest_volume_bytes: u64,
    /// The last limit that was applied.
    pub(crate) limit_bytes: Option<u64>,
    pub(crate) hold: Option<Hold>,
    /// The day after the limit was lowered, while it deletes nothing yet.
    pub(crate) empty_hold: Option<Hold>,
    /// The end of each tenant's newest span that the limit has deleted.
    #[serde(default)]
    pub(crate) deleted_until: BTreeMap<TenantId, UnixNanos>,
}

/// The day that the keeper waits before it applies a new limit that deletes spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hold {
    pub(crate) limit: DiskLimit,
    pub(crate) until: UnixNanos,
    /// The spans that waited when it began.
    pub(crate) spans: u64,
    /// The limit meanwhile.
    pub(crate) interim_bytes: u64,
}

/// The limit that an operator has confirmed.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Confirmation {
    limit: DiskLimit,
    at: UnixNanos,
}

impl Record {
    pub(crate) async fn read(folder: &dyn ObjectStore) -> Result<Self, Error> {
        Ok(read(folder, RECORD).await?.unwrap_or_default())
    }

    pub(crate) async fn write(&self, folder: &dyn ObjectStore) -> Result<(), Error> {
        folder.put(&Path::from(RECORD), encode(self).into()).await.map(drop)
    }

    /// The volume with the largest size that it has had.
    pub(crate) fn largest(&self, volume: Volume) -> Volume {
        // A full volume seems to grow while root fills the space that is reserved for it.
        let is_size_known = volume.available > 0 || self.largest_volume_bytes == 0;
        let size = if is_size_known { volume.size } else { 0 };
        Volume { size: size.max(self.largest_volume_bytes), ..volume }
    }
}

impl Confirmation {
    /// Whether an operator has recently confirmed this limit.
    pub(crate) async fn covers(
        folder: &dyn ObjectStore,
        limit: DiskLimit,
        now: UnixNanos,
    ) -> Result<bool, Error> {
        let confirmation: Option<Self> = read(folder, CONFIRMATION).await?;
        Ok(confirmation
            .is_some_and(|confirmed| confirmed.limit == limit && now.since(confirmed.at) < HOLD_TIME))
    }

    pub(crate) async fn delete(folder: &dyn ObjectStore) -> Result<(), Error> {
        match folder.delete(&Path::from(CONFIRMATION)).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => deleted,
        }
    }
}

/// Lets the keeper of a data folder apply this limit without a hold, also if it gets it only within the next day.
///
/// # Errors
/// If the file cannot be written.
pub async fn confirm_limit(folder: &dyn ObjectStore, limit: DiskLimit, now: UnixNanos) -> Result<(), Error> {
    folder.put(&Path::from(CONFIRMATION), encode(&Confirmation { limit, at: now }).into()).await.map(drop)
}

/// Makes the keeper of a data folder treat its limit as new. A restore calls this: the limit has never applied to the
/// restored traces.
///
/// # Errors
/// If the record cannot be read or written.
pub async fn forget_limit(folder: &dyn ObjectStore) -> Result<(), Error> {
    let record = Record::read(folder).await?;
    let without_limit = Record { largest_volume_bytes: record.largest_volume_bytes, ..Record::default() };
    if record == without_limit { Ok(()) } else { without_limit.write(folder).await }
}

/// The limit that the keeper of a data folder does not apply yet, if there is one.
///
/// # Errors
/// If the record cannot be read.
pub async fn held_limit(folder: &dyn ObjectStore) -> Result<Option<DiskLimit>, Error> {
    Ok(Record::read(folder).await?.hold.map(|hold| hold.limit))
}

/// The volume of a data folder, with the largest size that a keeper has seen. It blocks, and writes nothing.
///
/// # Errors
/// If the system does not say, or the record cannot be read.
pub fn largest_volume(folder: &std::path::Path) -> io::Result<Volume> {
    let file = folder.join(RECORD);
    let record: Option<Record> = if file.exists() { decode(RECORD, &fs::read(file)?) } else { None };
    Ok(record.unwrap_or_default().largest(Volume::of(folder)?))
}

async fn read<T: DeserializeOwned>(folder: &dyn ObjectStore, name: &str) -> Result<Option<T>, Error> {
    match folder.get(&Path::from(name)).await {
        Ok(found) => Ok(decode(name, &found.bytes().await?)),
        Err(Error::NotFound { .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn decode<T: DeserializeOwned>(name: &str, json: &[u8]) -> Option<T> {
    checked_json::from_slice(json).inspect_err(|error| warn!(name, %error, "a damaged file is ignored")).ok()
}

fn encode(content: &impl Serialize) -> Vec<u8> {
    checked_json::to_vec(content).expect("it has only plain values")
}
