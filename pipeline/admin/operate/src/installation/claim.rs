//! The file in which a bucket names its topics on Kafka. Backups and moves do not copy it.

use std::path::{PathBuf, absolute};

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use tracing::warn;
use vivace_ledger::ledger_folder;
use vivace_log::{Log, TopicsConfig};
use vivace_model::{TooNew, checked_json};

use super::Site;
use crate::admin_error::{Result, failed};
use crate::backup::{create_once, read_if_present};

const VERSION: u32 = 1;

/// The content of `ledger/claim.json`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    version: u32,
    /// Where the bucket is. A copy of it is somewhere else.
    pub(super) store: String,
    /// The topics of spans, ledger and owners. The others have no group, and decide no answer.
    pub(super) topics: Vec<String>,
    /// What the log gives as the id of the owners topic.
    pub(super) owners_id: String,
}

#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

impl Claim {
    fn path() -> Path {
        ledger_folder().join("claim.json")
    }

    /// The claim that the bucket of a site should have on these topics.
    pub(super) async fn of(site: &Site, log: &dyn Log, topics: &TopicsConfig) -> Result<Self> {
        Ok(Self {
            version: VERSION,
            store: location(site),
            topics: vec![topics.spans.clone(), topics.ledger.clone(), topics.owners.clone()],
            owners_id: log.topic_id(&topics.owners).await?,
        })
    }

    /// `None` if the bucket has no claim, or a damaged one.
    pub(super) async fn read(store: &dyn ObjectStore) -> Result<Option<Self>> {
        let Some(content) = read_if_present(store, &Self::path()).await? else { return Ok(None) };
        if let Ok(Versioned { version }) = checked_json::from_slice(&content) {
            TooNew::check(version, VERSION)?;
        }
        let claim = checked_json::from_slice(&content);
        Ok(claim
            .inspect_err(
                |error| warn!(%error, "{} is damaged; a starting ingester writes it again", Self::path()),
            )
            .ok())
    }

    /// Writes it unless the file exists. Returns whether the file now has this claim.
    pub(super) async fn create(&self, store: &dyn ObjectStore) -> Result<bool> {
        create_once(store, &Self::path(), self.encode()).await
    }

    pub(super) async fn overwrite(&self, store: &dyn ObjectStore) -> Result<()> {
        let path = Self::path();
        store.put(&path, self.encode().into()).await.map(drop).map_err(failed("write", &path))
    }

    pub(super) async fn delete(store: &dyn ObjectStore) -> Result<()> {
        let path = Self::path();
        store.delete(&path).await.map_err(failed("delete", &path))
    }

    fn encode(&self) -> Bytes {
        checked_json::to_vec(self).expect("it has only plain values").into()
    }
}

/// The URL of a bucket without a last slash, or the absolute path of a folder.
fn location(site: &Site) -> String {
    let name = site.store_name();
    let name = name.trim_start_matches("file://").trim_end_matches('/');
    if name.contains("://") {
        return name.to_owned();
    }
    absolute(name).unwrap_or_else(|_| PathBuf::from(name)).display().to_string()
}
