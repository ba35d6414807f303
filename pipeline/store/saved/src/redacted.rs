//! This process's copy of the journal of redactions. It is read only where a trace is kept.
//!
//! A redaction deletes kept traces itself. But it may crash before that, and a copy may be written just afterwards.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt};
use tokio::sync::Mutex;
use vivace_memory::{Governor, Part, Permit};
use vivace_storage::redactions::{FOLDER, RedactedTraces, STARTED};

use crate::error::{Result, SavedError};
use crate::file::{FILES_AT_ONCE, SavedFile, answered};

#[derive(Debug)]
pub(crate) struct Redacted(Mutex<Known>);

#[derive(Debug)]
struct Known {
    files: BTreeSet<Path>,
    traces: RedactedTraces,
    /// An id takes about as much memory as its line.
    memory: Permit,
}

impl Redacted {
    pub(crate) fn new(memory: &Arc<Governor>) -> Self {
        Self(Mutex::new(Known {
            files: BTreeSet::new(),
            traces: RedactedTraces::default(),
            memory: memory.empty(Part::Groups),
        }))
    }

    /// Those of the copies that any redaction names which began before this call.
    pub(crate) async fn among(
        &self,
        store: &dyn ObjectStore,
        copies: &[SavedFile],
    ) -> Result<Vec<SavedFile>> {
        if copies.is_empty() {
            return Ok(Vec::new());
        }
        let mut unread: Vec<ObjectMeta> =
            answered(store.list(Some(&Path::from(FOLDER))).try_collect()).await?;

        let mut known = self.0.lock().await;
        unread.retain(|file| {
            file.location.as_ref().ends_with(STARTED) && !known.files.contains(&file.location)
        });
        let reads: Vec<_> = unread.into_iter().map(|file| answered(read(store, file.location))).collect();
        let mut reads = stream::iter(reads).buffered(FILES_AT_ONCE);

        while let Some((path, content)) = reads.try_next().await? {
            let bytes = content.len();
            let traces = vivace_compute::run_over(bytes, move || RedactedTraces::decode(&content)).await;
            let traces = traces.map_err(|problem| SavedError::damaged(&path, problem))?;

            known.memory.grow(bytes)?;
            known.traces.extend(traces);
            known.files.insert(path);
        }
        Ok(copies.iter().filter(|copy| copy.is_among(&known.traces)).cloned().collect())
    }
}

async fn read(store: &dyn ObjectStore, path: Path) -> Result<(Path, Bytes)> {
    let content = store.get(&path).await?.bytes().await?;
    Ok((path, content))
}
