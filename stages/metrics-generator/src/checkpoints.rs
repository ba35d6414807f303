//! The checkpoints of a slot in object storage: each tick as it was recorded, and now and then the state after one.
//! Owns: the files, which attempts are repeated, which files are deleted, and which are too new to be used.
//! Does not own: what is in a tick or a state.
//! Guarantee: of several processes that run a slot, one records a tick, and the others learn of it.
//!
//! ```text
//! metrics-generator/<topic>/<receiver>/<slot>/tick-<number, 20 digits>.json               created once, never changed
//! metrics-generator/<topic>/<receiver>/<slot>/snapshot-<number, 20 digits>.json.zst       the state after that tick
//! ```

use std::fmt::Display;
use std::io::{self, BufWriter};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::error::Category;
use tokio::time::timeout;
use tracing::warn;
use vivace_model::{TooNew, checked_json};

use crate::error::SlotError;
use crate::retries::RetryContext;
use crate::state::{FORMAT, SlotState};
use crate::ticks::TickRecord;

/// Time for one attempt. Snapshots may be large.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum lead, in ticks and in time, that newer files must have before a file is deleted. A process that was
/// suspended for less finds the tick that another one has recorded.
const KEPT_TICKS: u64 = 100;
const KEPT_FOR: Duration = Duration::from_hours(2);
/// Most files that one cleanup deletes, as the slot waits for it. Fewer are created between two cleanups.
const DELETED_MAX: usize = 100;
/// The first tick stays for ever: without it, a listing that lacks the newest files would look like a first start.
const FIRST: u64 = 1;
/// Effort of compression.
const ZSTD_LEVEL: i32 = 1;

const TICK: &str = "tick-";
const SNAPSHOT: &str = "snapshot-";

/// The checkpoints of one slot and receiver.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoints {
    store: Arc<dyn ObjectStore>,
    /// The folder of all slots of the receiver.
    parent: String,
    slot: u32,
    retries: RetryContext,
}

impl Checkpoints {
    pub(crate) fn new(
        store: Arc<dyn ObjectStore>,
        topic: &str,
        receiver: &str,
        slot: u32,
        retries: RetryContext,
    ) -> Self {
        Self { store, parent: format!("{}/{receiver}", folder_of(topic)), slot, retries }
    }

    /// The newest snapshot; none if there never was one.
    ///
    /// # Errors
    /// [`SlotError::Damaged`] or [`SlotError::TooNew`] if there are snapshots, and none of them can be used.
    pub(crate) async fn newest_snapshot(&self) -> Result<Option<SlotState>, SlotError> {
        let mut refused = None;
        for sequence in self.list(SNAPSHOT).await.into_iter().rev() {
            let path = self.path(SNAPSHOT, sequence);
            // A listing may show a file that is deleted.
            let Some(content) = self.read(&path).await else { continue };
            let decoded = vivace_compute::run(move || {
                let json = zstd::decode_all(content.as_ref());
                let json = json.map_err(|error| damaged(&path, &error))?;
                parse(&path, &json, |state: &SlotState| state.version)
            });
            match decoded.await {
                Ok(state) => return Ok(Some(state)),
                Err(error) => {
                    warn!(%error, "looking for an older snapshot");
                    refused.get_or_insert(error);
                }
            }
        }
        refused.map_or(Ok(None), Err)
    }

    /// Stores the state after a tick. Returns it, and whether that worked: the next tick may try again.
    pub(crate) async fn store_snapshot(&self, state: SlotState) -> (SlotState, bool) {
        let path = self.path(SNAPSHOT, state.sequence);
        let encode = move || {
            let content = compressed(&state);
            (state, content)
        };
        let (state, content) = vivace_compute::run(encode).await;
        let stored = match content {
            Ok(content) => answered(self.store.put(&path, PutPayload::from(content))).await.map(drop),
            Err(error) => Err(Error::Generic { store: "snapshot", source: error.into() }),
        };
        if let Err(error) = &stored {
            self.retries.counter.inc();
            warn!(%path, %error, "snapshot not stored, trying again after the next tick");
        }
        (state, stored.is_ok())
    }

    /// A recorded tick; none if it was not recorded yet.
    ///
    /// # Errors
    /// [`SlotError::Damaged`], [`SlotError::TooNew`].
    pub(crate) async fn tick(&self, sequence: u64) -> Result<Option<TickRecord>, SlotError> {
        let path = self.path(TICK, sequence);
        let Some(json) = self.read(&path).await else { return Ok(None) };
        parse(&path, &json, |tick: &TickRecord| tick.version).map(Some)
    }

    /// Records a tick.
    ///
    /// # Errors
    /// [`SlotError::Fenced`] if another process has recorded it.
    pub(crate) async fn record(&self, tick: &TickRecord) -> Result<(), SlotError> {
        let path = self.path(TICK, tick.sequence);
        let json = Bytes::from(checked_json::to_vec(tick).map_err(|error| damaged(&path, &error))?);
        let mut retries = self.retries.of("record a tick");
        loop {
            let options = PutOptions::from(PutMode::Create);
            let put = self.store.put_opts(&path, PutPayload::from_bytes(json.clone()), options);
            let Err(error) = answered(put).await else { return Ok(()) };
            if matches!(error, Error::AlreadyExists { .. } | Error::Precondition { .. }) {
                // The tick was written by an attempt of ours that was not answered, or by another process.
                match self.tick(tick.sequence).await? {
                    Some(found) if found.writer == tick.writer => return Ok(()),
                    Some(found) => {
                        return Err(SlotError::Fenced { sequence: found.sequence, writer: found.writer });
                    }
                    None => {}
                }
            }
            retries.after(&error).await;
        }
    }

    /// The newest recorded tick.
    ///
    /// # Errors
    /// As [`Self::tick`].
    pub(crate) async fn newest_tick(&self) -> Result<Option<TickRecord>, SlotError> {
        match self.list(TICK).await.last() {
            Some(&sequence) => self.tick(sequence).await,
            None => Ok(None),
        }
    }

    /// The number of the slot.
    pub(crate) const fn slot(&self) -> u32 {
        self.slot
    }

    /// The checkpoints of all other slots that the receiver has, or had when there was another number of them.
    pub(crate) async fn other_slots(&self) -> Vec<Self> {
        let parent = Path::from(self.parent.as_str());
        let listed = self
            .retries
            .until_success("list the slots", || answered(self.store.list_with_delimiter(Some(&parent))))
            .await;
        let slots = listed.common_prefixes.iter().filter_map(|folder| folder.filename()?.parse().ok());
        slots.filter(|&slot| slot != self.slot).map(|slot| Self { slot, ..self.clone() }).collect()
    }

    /// Deletes files that nobody needs any more. What fails is left for the next time.
    pub(crate) async fn clean(&self) {
        let Ok(files) = self.files().await else { return };
        self.delete(outdated(&files)).await;
    }

    /// Deletes the snapshots before this one, and returns whether all are gone.
    pub(crate) async fn delete_snapshots_before(&self, sequence: u64) -> bool {
        let earlier = self.list(SNAPSHOT).await.into_iter().filter(|earlier| *earlier < sequence);
        self.delete(earlier.map(|earlier| self.path(SNAPSHOT, earlier)).collect()).await
    }

    async fn delete(&self, paths: Vec<Path>) -> bool {
        for path in paths {
            if let Err(error) = answered(self.store.delete(&path)).await {
                warn!(%path, %error, "old checkpoint not deleted");
                return false;
            }
        }
        true
    }

    fn path(&self, kind: &str, sequence: u64) -> Path {
        let ending = if kind == TICK { "json" } else { "json.zst" };
        Path::from(format!("{}/{}/{kind}{sequence:020}.{ending}", self.parent, self.slot))
    }

    async fn files(&self) -> Result<Vec<ObjectMeta>, Error> {
        let folder = Path::from(format!("{}/{}", self.parent, self.slot));
        answered(self.store.list(Some(&folder)).try_collect()).await
    }

    /// The numbers of the files of a kind, ascending.
    async fn list(&self, kind: &str) -> Vec<u64> {
        let files = self.retries.until_success("list the checkpoints", || self.files()).await;
        let mut found: Vec<_> = files.iter().filter_map(|file| number(&file.location, kind)).collect();
        found.sort_unstable();
        found
    }

    /// Reads a file, however long that takes; none if it does not exist.
    async fn read(&self, path: &Path) -> Option<Bytes> {
        self.retries.until_success("read a checkpoint", || self.read_once(path)).await
    }

    async fn read_once(&self, path: &Path) -> Result<Option<Bytes>, Error> {
        match answered(async { self.store.get(path).await?.bytes().await }).await {
            Err(Error::NotFound { .. }) => Ok(None),
            read => read.map(Some),
        }
    }
}

/// The folder of all receivers.
pub(crate) fn folder_of(topic: &str) -> String {
    format!("metrics-generator/{topic}")
}

/// A snapshot's content. Its JSON, which is larger than the state itself, is never in memory as a whole.
fn compressed(state: &SlotState) -> io::Result<Vec<u8>> {
    let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
    encoder.include_checksum(true)?;

    let mut json = BufWriter::new(encoder);
    serde_json::to_writer(&mut json, state)?;
    json.into_inner()?.finish()
}

/// The number of a file of this kind.
fn number(path: &Path, kind: &str) -> Option<u64> {
    path.filename()?.strip_prefix(kind)?.split('.').next()?.parse().ok()
}

/// Files that no restart reads and no suspended process needs.
fn outdated(files: &[ObjectMeta]) -> Vec<Path> {
    let newest = files.iter().filter_map(|file| number(&file.location, SNAPSHOT)).max().unwrap_or(0);
    let now = files.iter().map(|file| file.last_modified.timestamp()).max().unwrap_or(0);
    let is_outdated = |file: &&ObjectMeta| {
        let number = number(&file.location, TICK).or_else(|| number(&file.location, SNAPSHOT));
        let age = u64::try_from(now - file.last_modified.timestamp()).unwrap_or(0);
        age > KEPT_FOR.as_secs()
            && number.is_some_and(|number| number > FIRST && number + KEPT_TICKS < newest)
    };
    files.iter().filter(is_outdated).take(DELETED_MAX).map(|file| file.location.clone()).collect()
}

/// Reads a checkpoint of which all is known. Types refuse unknown fields.
fn parse<T: DeserializeOwned>(path: &Path, json: &[u8], version_of: fn(&T) -> u32) -> Result<T, SlotError> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u32,
    }
    let parsed = checked_json::from_slice(json);
    let version = match &parsed {
        Ok(found) => version_of(found),
        // Parsing a large file again costs time, but only when it is unusable anyway.
        Err(_) => {
            let found: Versioned = checked_json::from_slice(json).map_err(|error| damaged(path, &error))?;
            found.version
        }
    };
    let too_new = |problem: String| SlotError::TooNew { path: path.to_string(), problem };
    if TooNew::check(version, FORMAT).is_err() {
        return Err(too_new(format!("it has format {version}")));
    }
    parsed.map_err(|error| match error.classify() {
        // The file is valid JSON, so a newer version has written a field or value that this one does not know.
        Category::Data => {
            let problem = error.to_string();
            // The rest of serde's message lists all known fields.
            too_new(problem.split(", expected").next().unwrap_or_default().to_owned())
        }
        Category::Io | Category::Syntax | Category::Eof => damaged(path, &error),
    })
}

fn damaged(path: &Path, problem: &dyn Display) -> SlotError {
    SlotError::Damaged { path: path.to_string(), problem: problem.to_string() }
}

/// Gives up on an attempt that the store does not answer.
pub(crate) async fn answered<T>(attempt: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let silent = || {
        let source = format!("no answer within {} s", ATTEMPT_TIMEOUT.as_secs()).into();
        Error::Generic { store: "checkpoints", source }
    };
    timeout(ATTEMPT_TIMEOUT, attempt).await.unwrap_or_else(|_| Err(silent()))
}

#[cfg(test)]
mod tests;
