//! Snapshots of a chain: the folded state after every 64th entry, so that readers need not read the whole chain.
//! Owns: when a snapshot is written, which ones are kept, which one is read.
//! Does not own: the truth, which is in the entries. Without any usable snapshot reading only takes longer, unless
//! the chain was salvaged or copied.

mod decoder;

use backon::Retryable;
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use serde::Serialize;
use tracing::{debug, info, warn};
use vivace_model::{Partition, causes, checked_json};

pub(crate) use self::decoder::Decoder;
use self::decoder::SNAPSHOT_VERSION;
use crate::files::{Create, Files, answered, unavailable};
use crate::paths::ChainPaths;
use crate::retry::PAUSES;
use crate::state::Folded;
use crate::{LedgerError, PartitionState, Violation};

/// A snapshot is written after each entry whose number this divides.
pub(crate) const SNAPSHOT_EVERY: u64 = 64;
/// Snapshots to keep, in case that the newest are damaged; older ones are deleted to keep listings short.
const SNAPSHOTS_KEPT: u64 = 8;
/// Snapshots to try before the chain is read from its beginning.
const SNAPSHOTS_TRIED: usize = 8;
/// Bytes of JSON that are decoded in one step.
const STEP_BYTES: usize = 256 << 10;
/// Memory of a step, as a multiple of its JSON: the buffer, the blocks, and their rows.
const STEP_TIMES: usize = 3;
/// A state takes at least this fraction of the size of its snapshot.
const PACKED_ONE_IN: usize = 10;
/// The usual size of a block in a snapshot, rounded up.
const BLOCK_JSON_BYTES: usize = 400;
/// From this size on, encoding and decoding take more than a millisecond and leave the async threads.
const INLINE_BYTES_MAX: usize = 128 << 10;

#[derive(Serialize)]
struct Written<'a> {
    version: u32,
    state: &'a Folded,
}

/// What the snapshots say about a chain.
#[derive(Debug)]
pub(crate) struct Newest {
    /// The state to go on from.
    pub(crate) state: PartitionState,
    /// The number of an entry that exists, as a snapshot after it was listed.
    pub(crate) seen: u64,
}

/// Finds the newest readable snapshot. `in_use` is a state of the chain: it replaces snapshots that are not newer.
pub(crate) async fn newest(
    files: &Files,
    paths: &ChainPaths,
    topic: &str,
    partition: Partition,
    mut in_use: Option<PartitionState>,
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
        if let Some(state) = in_use.take_if(|state| state.sequence() >= sequence) {
            return Ok(Newest { state, seen });
        }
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
    Ok(Newest { state: PartitionState::counted(topic, partition, &files.memory.account), seen })
}

pub(crate) async fn read(
    files: &Files,
    paths: &ChainPaths,
    topic: &str,
    partition: Partition,
    sequence: u64,
) -> Result<Option<PartitionState>, LedgerError> {
    let path = paths.snapshot(sequence);
    (|| read_once(files, &path, Decoder::new(topic, partition, &files.memory.account), sequence))
        .retry(PAUSES)
        .when(|error| matches!(error, LedgerError::Unavailable { .. }))
        .notify(|_, _| {
            files.metrics.retries.inc();
        })
        .await
}

async fn read_once(
    files: &Files,
    path: &Path,
    mut decoder: Decoder,
    sequence: u64,
) -> Result<Option<PartitionState>, LedgerError> {
    let failed = |error| unavailable("read", path, error);
    let damaged = |source| LedgerError::Corrupt { path: path.to_string(), source };
    let _turn = files.memory.turn_to_read().await;
    let Some(object) = files.open_once(path).await.map_err(failed)? else { return Ok(None) };
    let (account, bytes) = (&files.memory.account, usize::try_from(object.meta.size).unwrap_or(usize::MAX));
    account.check_snapshot(bytes / PACKED_ONE_IN)?;
    let _step = account.charge(bytes.min(STEP_BYTES) * STEP_TIMES);
    let mut body = object.into_stream();
    while let Some(received) = answered(body.try_next()).await.map_err(failed)? {
        for piece in received.chunks(STEP_BYTES) {
            decoder.push(piece);
            if decoder.pending_bytes() >= STEP_BYTES {
                let step = move || decoder.decode_pending().map(|()| decoder);
                decoder = vivace_compute::run(step).await.map_err(damaged)?;
                account.check_snapshot(0)?;
            }
        }
    }
    compute(bytes, move || decoder.finish(sequence)).await.map(Some).map_err(damaged)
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
    let (bytes, copy) = (encoded_bytes(state), state.clone());
    let _turn = files.memory.turn_to_write(bytes).await;
    let _permit = files.memory.account.reserve_encoded(bytes).inspect_err(|_| {
        files.metrics.snapshots_failed.inc();
    })?;
    let json = compute(bytes, move || encode(&copy)).await;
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

/// An estimate.
fn encoded_bytes(state: &PartitionState) -> usize {
    (1 + state.live().len() + state.retired().len() + state.superseded().len()) * BLOCK_JSON_BYTES
}

pub(crate) fn encode(state: &PartitionState) -> Bytes {
    let written = Written { version: SNAPSHOT_VERSION, state: state.folded() };
    let mut json = Vec::with_capacity(encoded_bytes(state));
    serde_json::to_writer(&mut json, &written).expect("a state has only string keys and plain values");
    checked_json::with_checksum(json).into()
}

/// Runs short CPU work inline and longer work off the async threads.
async fn compute<T: Send + 'static>(bytes: usize, work: impl FnOnce() -> T + Send + 'static) -> T {
    if bytes <= INLINE_BYTES_MAX { work() } else { vivace_compute::run(work).await }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{block, decode, expired, ingested, state_of};

    fn state() -> PartitionState {
        state_of(&[ingested(vec![block(1, 0..10), block(2, 0..10)], 0..10), expired(&[2])])
    }

    fn damaged(change: impl FnOnce(&mut serde_json::Value)) -> Violation {
        let mut json = serde_json::from_slice(&encode(&state())).unwrap();
        change(&mut json);
        decode(json.to_string().as_bytes(), 100).unwrap_err()
    }

    #[test]
    fn a_snapshot_gives_its_state_back_however_it_is_cut_and_formatted() {
        let mut json: serde_json::Value = serde_json::from_slice(&encode(&state())).unwrap();
        json["later"] = json!({"live": [1], "text": "\\\"}]\\"});
        json["state"]["later"] = json!([{"live": [2]}]);
        for json in [encode(&state()), format!("{json:#}").into()] {
            for bytes in 1..json.trim_ascii_end().len() {
                let mut decoded = decode(&json, bytes).unwrap();
                decoded.set_head(state().head().map(str::to_owned));
                assert_eq!(decoded, state());
                assert!(matches!(decode(&json[..bytes], 100), Err(Violation::Unreadable { .. })), "{bytes}");
            }
        }
    }

    #[test]
    fn every_flipped_bit_is_damage() {
        let json = encode(&state());
        for bit in 0..json.len() * 8 {
            let mut damaged = json.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(!matches!(decode(&damaged, 100), Ok(_) | Err(Violation::Version { .. })), "bit {bit}");
        }
    }

    #[test]
    fn blocks_of_another_version_are_no_damage() {
        let json = br#"{"version": 2, "state": {"live": [{"surprise": 1}]}}"#;
        assert_eq!(decode(json, 100), Err(Violation::Version { found: 2 }));
    }

    /// Stored snapshots lack a new field. If this test fails, change the list, and raise [`SNAPSHOT_VERSION`] unless
    /// the absence of the field has a safe meaning.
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
