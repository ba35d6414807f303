//! Orphans: files of blocks that no ledger entry names.

use std::collections::HashSet;
use std::future::ready;
use std::time::Duration;

use futures::{Stream, TryStreamExt};
use object_store::ObjectMeta;
use object_store::path::Path;
use serde::Serialize;
use vivace_ledger::blocks_readme;
use vivace_model::BlockId;

use crate::{Bucket, OperateError};

/// Younger files may still be listed.
const YOUNG: Duration = Duration::from_hours(1);
/// Most files that are named.
const LISTED_MAX: usize = 20;

/// Files below `blocks/` that no chain of any topic names. Crashes leave them; they only cost storage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Orphans {
    /// The number of orphaned files.
    pub files: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// Files of the last hour that no chain names yet; not counted above.
    pub young: u64,
    /// The first of them.
    pub listed: Vec<String>,
}

/// The files below `blocks/` that no chain of any topic names, however young they are.
pub(crate) async fn unlisted_files(
    bucket: &Bucket,
) -> Result<impl Stream<Item = Result<ObjectMeta, OperateError>> + Unpin, OperateError> {
    let mut known = HashSet::new();
    // Listed before the chains are read, a file that becomes live meanwhile would look like an orphan; read before,
    // too: that is what young files are for.
    for topic in bucket.all_topics().await? {
        for state in topic.states(None).await? {
            known.extend(state.live().ids().chain(state.superseded().ids()));
            known.extend(state.retired().ids());
        }
    }

    let readme = blocks_readme();
    let is_unlisted = move |file: &ObjectMeta| {
        let name = file.location.filename().and_then(|name| name.strip_suffix(".parquet"));
        let id = name.and_then(|name| name.parse::<BlockId>().ok());
        ready(file.location != readme && id.is_none_or(|id| !known.contains(&id)))
    };
    let files = bucket.store.list(Some(&Path::from("blocks"))).try_filter(is_unlisted);
    Ok(files.map_err(|source| OperateError::Store { action: "list blocks", source }))
}

pub(super) async fn find(bucket: &Bucket) -> Result<Orphans, OperateError> {
    let mut files = unlisted_files(bucket).await?;
    let now = bucket.clock.now();
    let mut orphans = Orphans::default();
    while let Some(file) = files.try_next().await? {
        let written =
            Duration::from_millis(u64::try_from(file.last_modified.timestamp_millis()).unwrap_or(0));
        let age = Duration::from_nanos(now.0).saturating_sub(written);
        if age < YOUNG {
            orphans.young += 1;
            continue;
        }
        orphans.files += 1;
        orphans.bytes += file.size;
        if orphans.listed.len() < LISTED_MAX {
            orphans.listed.push(file.location.to_string());
        }
    }
    Ok(orphans)
}
