//! Proves that a backup is of the installation that wants to add to it.
//! Guarantee: what cannot be proven is refused, so the points of two installations never mix.

use std::sync::Arc;

use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_ledger::{Chain, PartitionState};
use vivace_log::Record;
use vivace_model::{Offset, Partition, TraceId};

use super::archive::Backup;
use super::manifest::records_folder;
use super::records::{self, LogSource};
use super::saved_ledger::SavedLedger;
use crate::Bucket;
use crate::admin_error::{AdminError, Result};
use crate::installation::InstallationId;

/// Whether a chain goes on from an entry of some chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Continues {
    /// It has that entry.
    Yes,
    /// It has another entry in its place, or ends before.
    No,
    /// It is longer, but a move, a restore or the disk limit has left the entry behind.
    Perhaps,
}

pub(crate) async fn continues(chain: &Chain, sequence: u64, head: Option<&str>) -> Result<Continues> {
    Ok(match chain.entry(sequence).await?.filter(|entry| !entry.marks_copy()) {
        Some(entry) if Some(entry.writer.as_str()) == head => Continues::Yes,
        None if chain.load().await?.sequence() > sequence => Continues::Perhaps,
        Some(_) | None => Continues::No,
    })
}

/// Whether the ledger of a bucket goes on from the end of another's, in all topics and partitions. If `later`
/// `is_successor` by other evidence, it need not have that entry any more.
pub(crate) async fn continues_ledger(later: &Bucket, earlier: &Bucket, is_successor: bool) -> Result<bool> {
    let id = InstallationId::read(&*earlier.store).await?;
    let is_same_id = id.is_some() && id == InstallationId::read(&*later.store).await?;

    for earlier in earlier.all_topics().await? {
        let later = Bucket { topic: earlier.topic.clone(), ..later.clone() };
        for state in earlier.states(None).await?.iter().filter(|state| state.sequence() > 0) {
            match continues(&later.chain(state.partition()), state.sequence(), state.head()).await? {
                Continues::Yes => {}
                Continues::Perhaps if is_same_id && is_successor => {}
                Continues::Perhaps | Continues::No => return Ok(false),
            }
        }
    }
    Ok(true)
}

/// Keeps a server that has lost its data, or another server, from replacing the points that have them.
pub(super) async fn require_same_installation(
    from: &Bucket,
    log: &LogSource,
    id: Option<&InstallationId>,
    backup: &Backup,
) -> Result<()> {
    let manifest = &backup.manifest;
    if manifest.topic != from.topic {
        let topic = &manifest.topic;
        return Err(AdminError::Refused(format!(
            "the destination has a backup of other data: set VIVACE_TOPICS_SPANS={topic}, or use another destination"
        )));
    }

    let is_same_id = id.is_some() && id == manifest.installation.as_ref();
    let is_empty = backup.points.iter().all(|point| point.spans() == 0);
    if is_same_id || is_empty || has_same_history(from, log, backup).await? {
        return Ok(());
    }

    let mut refusal =
        "the destination has a backup of other data, or of data that this installation has lost. \
                       Restore it, or use another destination"
            .to_owned();
    if let Some(id) = &manifest.installation
        && InstallationId::original(from).await?.is_none()
    {
        refusal += &format!(
            ". If it is this installation's, and a lifecycle rule has deleted ledger/installation.json, run `vivace \
             replay --partition all --salvage --installation {id}`"
        );
    }
    Err(AdminError::Refused(refusal))
}

/// The proof for an installation that has lost the file with its identity. Its traces would prove nothing, since a
/// collector may send the same ones to two servers.
async fn has_same_history(from: &Bucket, log: &LogSource, backup: &Backup) -> Result<bool> {
    let mut has_entry = false;
    for (partition, end) in backup.manifest.partitions().filter(|(_, end)| end.sequence > 0) {
        let chain = from.chain(partition);
        match continues(&chain, end.sequence, end.head.as_deref()).await? {
            Continues::Yes => has_entry = true,
            Continues::No => return Ok(false),
            // An entry that a lifecycle rule has deleted is still named by its successor.
            Continues::Perhaps => {
                let named = chain.entry(end.sequence + 1).await?.and_then(|entry| entry.previous);
                has_entry |= named.is_some() && named == end.head;
                has_entry = has_entry || Box::pin(has_last_record(from, log, backup, partition)).await?;
            }
        }
    }
    Ok(has_entry)
}

/// Whether the log has the record with which the backup's ledger ends, at the same offset and time.
async fn has_last_record(
    from: &Bucket,
    log: &LogSource,
    backup: &Backup,
    partition: Partition,
) -> Result<bool> {
    let files = match backup.ledger_files(partition).await {
        Err(error) if error.unusable_file().is_some() => return Ok(false),
        files => files?,
    };
    log.has_last_of(SavedLedger::open(from, partition, files).await?.state()).await
}

/// Whether the installation has the backup's first record, in its log or in a block.
pub(super) async fn has_first_record(
    from: &Bucket,
    log: &LogSource,
    backup: &Backup,
    partition: Partition,
) -> Result<bool> {
    let Some(record) = first_record(backup, partition).await? else { return Ok(false) };
    let state = from.chain(partition).load().await?;
    if record.offset >= state.end() {
        return log.has(&state, &record).await;
    }

    let trace = records::spans(&record).find_map(records::trace_id);
    has_trace(from, &state, record.offset, trace).await
}

pub(super) async fn first_record(backup: &Backup, partition: Partition) -> Result<Option<Record>> {
    let files = backup.manifest.files_in(&records_folder(&backup.manifest.id, partition));
    let Some(file) = files.first() else { return Ok(None) };
    Ok(records::decode(&file.path, &file.read(&*backup.store).await?)?.into_iter().next())
}

/// Whether a live block with this offset has the trace.
async fn has_trace(
    from: &Bucket,
    state: &PartitionState,
    offset: Offset,
    trace: Option<TraceId>,
) -> Result<bool> {
    let Some(trace) = trace else { return Ok(false) };
    let reader = BlockReader::new(Arc::clone(&from.store), ReaderConfig::default(), Metrics::default());

    for block in state.live().to_vec().iter().filter(|block| block.offsets.contains(offset)) {
        let found = reader.trace(&block.path(), block.bytes, &trace).await;
        let found = found.map_err(|error| AdminError::of_block(&block.path(), error))?;
        if found.batches.iter().any(|batch| batch.num_rows() > 0) {
            return Ok(true);
        }
    }
    Ok(false)
}
