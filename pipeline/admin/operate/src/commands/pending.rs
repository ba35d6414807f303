//! What redactions have yet to finish outside of blocks and the log, as a file in the data folder. A repeated command
//! no longer finds the traces, so only this file tells it what to check.

use std::collections::BTreeSet;

use object_store::ObjectStoreExt;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use vivace_model::checked_json;

use crate::admin_error::{AdminError, Result, failed};
use crate::backup::read_if_present;
use crate::installation::DataFolder;

/// The name of the file.
pub(super) const PENDING_FILE: &str = "redaction.json";

/// The content of the file, which exists only while something is pending.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pending {
    /// Whether span metrics may have labels of redacted spans.
    pub(super) has_series: bool,
    /// The checksums of the texts that quote redacted spans.
    pub(super) quotes: BTreeSet<u32>,
}

impl Pending {
    pub(super) async fn read(folder: &DataFolder) -> Result<Self> {
        let Some(content) = read_if_present(&*folder.files, &Path::from(PENDING_FILE)).await? else {
            return Ok(Self::default());
        };
        checked_json::from_slice(&content).map_err(|error| {
            AdminError::Refused(format!(
                "{}/{PENDING_FILE} is damaged ({error}): delete it, and run `vivace redact --again --yes`",
                folder.name
            ))
        })
    }

    pub(super) async fn write(&self, folder: &DataFolder) -> Result<()> {
        let path = Path::from(PENDING_FILE);
        if *self == Self::default() {
            return folder.files.delete(&path).await.map_err(failed("delete", &path));
        }
        let content = checked_json::to_vec(self).expect("it has only plain values");
        folder.files.put(&path, content.into()).await.map(drop).map_err(failed("write", &path))
    }
}
