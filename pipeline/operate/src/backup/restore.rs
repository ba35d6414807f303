//! Restores a backup into an empty bucket, and continues its ledger on the topic that is there.
//! Guarantee: each step may be repeated, so a restore that was interrupted goes on when it is run again.

use object_store::path::Path;
use vivace_block_builder::{TopicMatch, compare_topic};
use vivace_ledger::{EntryBody, Proposal};
use vivace_model::{Offset, Partition};

use super::archive::{Backup, Manifest, bucket_folder, records_folder};
use super::error::{BackupError, Result};
use super::files::Copier;
use super::ingest::Ingest;
use super::records;
use super::target::{Unfinished, install};
use crate::Replayer;

/// Restores a backup into the bucket of `target`, whose topic must have all partitions of the backup. With
/// `skip_damaged`, it leaves out unusable files of blocks and records, and returns what is wrong with them.
///
/// # Errors
/// [`BackupError::Refused`] if the bucket has data; or a file is damaged, or cannot be copied.
pub async fn restore(
    backup: &Backup,
    target: &Replayer,
    copier: &Copier,
    skip_damaged: bool,
) -> Result<Vec<BackupError>> {
    let (builder, Manifest { id, topic, .. }) = (&target.builder, &backup.manifest);
    let (from, to) = (&*backup.store, &*builder.dependencies.store);
    if *topic != builder.topics.spans {
        return Err(BackupError::Refused(format!(
            "the backup is of another topic: set VIVACE_TOPICS_SPANS={topic}"
        )));
    }
    let unfinished = Unfinished(format!("`vivace restore` of backup {id}"));
    unfinished.claim(to).await?;
    let mut skipped = copier.copy_blocks(backup.files(Path::from("blocks")), from, to).await?;
    if !skip_damaged && let Some(damage) = skipped.pop() {
        return Err(damage);
    }
    let folder = bucket_folder(id);
    for file in backup.files(folder.clone()) {
        let path: Path = file.path.parts().skip(folder.parts().count()).collect();
        install(to, &path, file.read(from).await?).await?;
    }
    for partition in (0..backup.contents().partitions).map(Partition) {
        let chain = builder.chain(partition);
        let mut state = chain.load().await?;
        let paths = skipped.iter().filter_map(BackupError::unusable_file);
        let blocks: Vec<_> =
            paths.filter_map(|path| Some(state.live().get_by_path(path.as_ref())?.id)).collect();
        if !blocks.is_empty() {
            let proposal = Proposal::new(EntryBody::Expired { blocks }, builder.random().bytes());
            state = chain.append(&state, &proposal).await?;
        }
        // An earlier attempt may have begun a new incarnation, in which the records' offsets mean something else.
        if state.incarnation() != backup.manifest.partitions[partition.0 as usize].incarnation {
            continue;
        }
        let mut ingest = Ingest::new(builder, state);
        for file in backup.files(records_folder(id, partition)) {
            match file.read(from).await {
                Err(error) if skip_damaged && error.unusable_file().is_some() => skipped.push(error),
                content => ingest.store(records::decode(&file.path, &content?)?).await?,
            }
        }
        continue_on_topic(target, partition, "restored from a backup").await?;
    }
    unfinished.finish(to).await.map(|()| skipped)
}

/// Begins a new incarnation if the topic is not the one that the chain has ingested. If it is, as after losing only
/// the bucket, ingesters go on at the chain's end, and so recover the spans that came after the backup.
///
/// # Errors
/// If log or ledger do not answer.
pub async fn continue_on_topic(target: &Replayer, partition: Partition, reason: &str) -> Result<()> {
    let (log, chain) = (target.builder.log(), target.builder.chain(partition));
    let state = chain.load().await?;
    let watermarks = log.watermarks(state.topic(), partition).await?;
    let is_other = match watermarks.end {
        Offset::ZERO => state.end() > Offset::ZERO,
        _ => Box::pin(compare_topic(log, &chain, &state, watermarks)).await? == TopicMatch::Other,
    };
    if is_other {
        Box::pin(target.new_topic(partition, reason, true)).await?;
    }
    Ok(())
}
