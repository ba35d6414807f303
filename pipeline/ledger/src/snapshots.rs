//! Snapshots of a chain: the folded state after every 64th entry, so that readers need not read the whole chain.
//! Owns: when a snapshot is written, which ones are kept, which one is read.
//! Does not own: the truth, which is in the entries. Without any usable snapshot reading only takes longer.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tracing::{debug, info, warn};
use vivace_model::{Partition, causes};

use crate::entry::version_of;
use crate::files::{Create, Files, unavailable};
use crate::paths::ChainPaths;
use crate::state::Folded;
use crate::{LedgerError, PartitionState, Violation};

/// A snapshot is written after each entry whose number this divides.
pub(crate) const SNAPSHOT_EVERY: u64 = 64;
/// Snapshots to keep, in case that the newest are damaged; older ones are deleted to keep listings short.
const SNAPSHOTS_KEPT: u64 = 8;
/// Snapshots to try before the chain is read from its beginning.
const SNAPSHOTS_TRIED: usize = 8;
/// Largest snapshot that is read: ten thousand blocks take about 4 MB.
const SNAPSHOT_BYTES_MAX: u64 = 256 << 20;
/// From this size on, encoding and decoding take more than a millisecond and leave the async threads.
const INLINE_BYTES_MAX: usize = 128 << 10;
const INLINE_BLOCKS_MAX: usize = 256;

/// Version of the snapshot format. Raise it with every change of the state, also with a field that is only added: older
/// versions ignore it, and write snapshots without it. Only a field whose absence has a safe meaning needs none.
const SNAPSHOT_VERSION: u32 = 1;

#[derive(Serialize)]
struct Written<'a> {
    version: u32,
    state: &'a Folded,
}

#[derive(Deserialize)]
struct Read {
    version: u32,
    state: Folded,
}

/// What the snapshots say about a chain.
#[derive(Debug)]
pub(crate) struct Newest {
    /// The state to go on from.
    pub(crate) state: PartitionState,
    /// The number of an entry that exists, as a snapshot after it was listed.
    pub(crate) seen: u64,
}

/// Finds the newest readable snapshot.
pub(crate) async fn newest(
    files: &Files,
    paths: &ChainPaths,
    topic: &str,
    partition: Partition,
) -> Result<Newest, LedgerError> {
    let mut listed = Vec::with_capacity(SNAPSHOTS_TRIED + 1);
    files
        .list(paths.folder(), &paths.before_snapshots(), |path| {
            if let Some(sequence) = paths.snapshot_sequence(path)
                && !listed.contains(&sequence)
            {
                listed.push(sequence);
                listed.sort_unstable_by(|a, b| b.cmp(a));
                listed.truncate(SNAPSHOTS_TRIED);
            }
        })
        .await?;
    let seen = listed.first().copied().unwrap_or(0);
    for sequence in listed {
        match read(files, paths, topic, partition, sequence).await {
            Ok(Some(state)) => return Ok(Newest { state, seen }),
            Ok(None) => debug!(topic, %partition, sequence, "listed snapshot is gone"),
            Err(LedgerError::Corrupt { path, source: Violation::Version { found } }) => {
                info!(topic, %partition, path, found, "snapshot is of another version, trying an older one");
            }
            Err(LedgerError::Corrupt { path, source }) => {
                files.metrics.snapshots_damaged.inc();
                warn!(topic, %partition, path, error = %source, "snapshot is damaged, trying an older one");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(Newest { state: PartitionState::empty(topic, partition), seen })
}

pub(crate) async fn read(
    files: &Files,
    paths: &ChainPaths,
    topic: &str,
    partition: Partition,
    sequence: u64,
) -> Result<Option<PartitionState>, LedgerError> {
    let path = paths.snapshot(sequence);
    let Some(json) = files.read(&path, SNAPSHOT_BYTES_MAX).await? else {
        return Ok(None);
    };
    let (inline, topic) = (json.len() <= INLINE_BYTES_MAX, topic.to_owned());
    let state = compute(inline, move || decode(&json, &topic, partition, sequence)).await;
    state.map(Some).map_err(|source| LedgerError::Corrupt { path: path.to_string(), source })
}

fn decode(
    json: &[u8],
    topic: &str,
    partition: Partition,
    sequence: u64,
) -> Result<PartitionState, Violation> {
    let parsed = serde_json::from_slice::<Read>(json);
    // Check the version first: another format would only give an obscure parse error.
    let version = parsed.as_ref().map_or_else(|_| version_of(json), |read| Some(read.version));
    if let Some(found) = version.filter(|version| *version != SNAPSHOT_VERSION) {
        return Err(Violation::Version { found });
    }
    let read = parsed.map_err(|error| Violation::Unreadable { reason: error.to_string() })?;
    PartitionState::restore(read.state, topic, partition, sequence)
}

/// Writes the snapshot that is due after an append, and deletes the oldest. One attempt each: the next snapshot makes
/// up for a missing one.
pub(crate) async fn write_if_due(files: &Files, paths: &ChainPaths, state: &PartitionState) {
    let sequence = state.sequence();
    if !sequence.is_multiple_of(SNAPSHOT_EVERY) {
        return;
    }
    if let Err(error) = write(files, paths, state).await {
        warn!(topic = state.topic(), partition = %state.partition(), sequence, error = causes(&error), "snapshot not written");
        // Keep the older snapshots: they may be the only ones.
        return;
    }
    let Some(old) = sequence.checked_sub(SNAPSHOT_EVERY * SNAPSHOTS_KEPT).filter(|old| *old > 0) else {
        return;
    };
    if let Err(error) = files.delete_once(&paths.snapshot(old)).await {
        debug!(topic = state.topic(), partition = %state.partition(), old, %error, "old snapshot not deleted");
    }
}

/// One attempt to write the snapshot of a state.
pub(crate) async fn write(
    files: &Files,
    paths: &ChainPaths,
    state: &PartitionState,
) -> Result<(), LedgerError> {
    let (inline, copy) = (state.live().len() + state.retired().len() <= INLINE_BLOCKS_MAX, state.clone());
    let json = compute(inline, move || encode(&copy)).await;
    let path = paths.snapshot(state.sequence());
    match files.create(&path, json).await {
        Create::Done => {
            files.metrics.snapshots_written.inc();
        }
        Create::Exists(_) => debug!(%path, "snapshot exists"),
        Create::Unknown(error) => {
            files.metrics.snapshots_failed.inc();
            return Err(unavailable("write", &path, error));
        }
    }
    Ok(())
}

fn encode(state: &PartitionState) -> Bytes {
    let written = Written { version: SNAPSHOT_VERSION, state: state.folded() };
    serde_json::to_vec(&written).expect("a state has only string keys and plain values").into()
}

/// Runs short CPU work inline and longer work off the async threads.
async fn compute<T: Send + 'static>(inline: bool, work: impl FnOnce() -> T + Send + 'static) -> T {
    if inline { work() } else { vivace_compute::run(work).await }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{TOPIC, block, expired, ingested, state_of};

    fn state() -> PartitionState {
        state_of(&[ingested(vec![block(1, 0..10), block(2, 0..10)], 0..10), expired(&[2])])
    }

    fn damaged(change: impl FnOnce(&mut serde_json::Value)) -> Violation {
        let mut json = serde_json::from_slice(&encode(&state())).unwrap();
        change(&mut json);
        decode(json.to_string().as_bytes(), TOPIC, Partition(0), 2).unwrap_err()
    }

    #[test]
    fn a_snapshot_gives_its_state_back() {
        let mut decoded = decode(&encode(&state()), TOPIC, Partition(0), 2).unwrap();
        decoded.set_head(state().head().map(str::to_owned));
        assert_eq!(decoded, state());
    }

    /// An older version that ignores a new field would write snapshots without it. If this test fails, raise
    /// [`SNAPSHOT_VERSION`] and change the list.
    #[test]
    fn a_new_field_is_a_new_version() {
        let json: serde_json::Value = serde_json::from_slice(&encode(&state())).unwrap();
        let fields = |place: &str| {
            json.pointer(place).unwrap().as_object().unwrap().keys().cloned().collect::<Vec<_>>().join(" ")
        };
        let found = (json["version"].as_u64(), fields("/state"), fields("/state/live/0"));
        let state =
            "end generation incarnation kept last live partition redacted retired sequence topic totals";
        let block = "bytes created date end_max id level offsets partition partition_count rows start_min tenant traces";
        assert_eq!(found, (Some(1), state.to_owned(), block.to_owned()));
    }

    #[test]
    fn what_cannot_be_the_state_is_damaged() {
        assert_eq!(damaged(|json| json["version"] = 2.into()), Violation::Version { found: 2 });
        assert_eq!(
            damaged(|json| *json = json!({"version": 2, "surprise": 1})),
            Violation::Version { found: 2 }
        );
        assert!(matches!(
            damaged(|json| json["state"]["topic"] = "t".into()),
            Violation::OtherPartition { .. }
        ));
        assert!(matches!(
            damaged(|json| json["state"]["partition"] = 1.into()),
            Violation::OtherPartition { .. }
        ));
        assert!(matches!(damaged(|json| json["state"]["sequence"] = 3.into()), Violation::Snapshot { .. }));
        assert!(matches!(damaged(|json| json["state"]["end"] = 5.into()), Violation::Block { .. }));
        assert!(matches!(damaged(|json| drop(json["state"].take())), Violation::Unreadable { .. }));
        let revived = damaged(|json| {
            let gone = json["state"]["retired"][0]["block"].clone();
            json["state"]["live"].as_array_mut().unwrap().push(gone);
        });
        assert_eq!(revived, Violation::RepeatedBlock { id: block(2, 0..10).id });
    }
}
