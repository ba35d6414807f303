//! Copies the present state of an installation into a backup.
//! Guarantee: the point has each sound span that was acknowledged before it began, and names what is damaged.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_ledger::{BlockMeta, Chain, LedgerError, PartitionState};
use vivace_log::LogError;
use vivace_model::{Offset, Partition, UnixNanos, causes, counted};
use vivace_saved::{SavedError, SavedFile};

use super::files::{Checksum, FILES_AT_ONCE, SourceFile, read, sizes};
use super::manifest::Manifest;
use super::point_writer::{PointWriter, Saved};
use super::records::LogSource;
use super::saved_ledger::SavedLedger;
use super::scrub::Scrubbed;
use super::target::{check_setting, settings_files, sound_predecessor};
use crate::admin_error::{AdminError, Result, unread};
use crate::redact::journal::{self, RedactedTraces};
use crate::{Bucket, OperateError};

/// Partitions that are copied concurrently. Each holds a batch of records.
const PARTITIONS_AT_ONCE: usize = 4;
/// How often the ledger is read again because blocks were deleted. Each round copies only their replacements.
const ROUNDS_MAX: usize = 100;

pub(super) struct Run<'a> {
    pub(super) from: &'a Bucket,
    pub(super) log: &'a LogSource,
    pub(super) to: &'a Arc<dyn ObjectStore>,
    pub(super) writer: &'a PointWriter<'a>,
    /// The sizes of the files that the destination had at the start.
    pub(super) present: &'a HashMap<Path, u64>,
    pub(super) scrubbed: &'a Scrubbed,
}

/// The outcome for each block that was tried.
type Copies = HashMap<Path, BlockCopy>;

/// What the backup has of a block.
enum BlockCopy {
    Sound(Checksum),
    /// The file as it is, since most of its spans may be readable.
    Damaged {
        path: Path,
        checksum: Checksum,
        damage: AdminError,
    },
    Missing(AdminError),
}

impl Run<'_> {
    /// Returns the manifest, and the sizes of the blocks that were copied and then merged or expired.
    pub(super) async fn copy(
        &self,
        partitions: u32,
        begun: UnixNanos,
    ) -> Result<(Manifest, HashMap<Path, u64>)> {
        // The journal comes first: the point must not count as free of a redaction that began after its blocks.
        let mut settings = self.journal().await?;
        let mut sound_files = Vec::new();
        for (path, content) in settings_files(&*self.from.store).await? {
            match check_setting(&path, &content) {
                Ok(()) => sound_files.push((path, content)),
                Err(damage) => {
                    settings.omissions.push(format!("some settings: {damage}"));
                    sound_files.extend(sound_predecessor(&*self.from.store, &path).await?);
                }
            }
        }
        self.writer.put_bucket_files(sound_files, &mut settings).await?;
        Box::pin(self.views_and_kept_traces(&mut settings)).await?;

        let copies = stream::iter(0..partitions).map(|number| Box::pin(self.partition(Partition(number))));
        let copies: Vec<_> = copies.buffered(PARTITIONS_AT_ONCE).try_collect().await?;
        let (saved, replaced): (Vec<_>, Vec<_>) = copies.into_iter().unzip();

        let mut manifest = self.writer.manifest(begun, settings, saved);
        manifest.scrubbed_to.clone_from(&self.scrubbed.last);
        let size = |(path, copy)| match copy {
            BlockCopy::Sound(checksum) => Some((path, checksum.bytes)),
            BlockCopy::Damaged { path, checksum, .. } => Some((path, checksum.bytes)),
            BlockCopy::Missing(_) => None,
        };
        Ok((manifest, replaced.into_iter().flatten().filter_map(size).collect()))
    }

    /// Copies the ids of redacted traces, which other backups of a restored installation need.
    async fn journal(&self) -> Result<Saved> {
        let mut saved = Saved::default();
        for path in sizes(&*self.from.store, journal::FOLDER).await?.into_keys() {
            if let Some(checksum) = self.already_saved(&path) {
                saved.files.insert(path.to_string(), checksum);
                continue;
            }
            let content = read(&*self.from.store, &path).await?;
            match RedactedTraces::decode(&content) {
                Ok(_) => {
                    let checksum = self.writer.copier.put(self.writer.to, &path, content).await?;
                    saved.files.insert(path.to_string(), checksum);
                }
                Err(error) => saved.omissions.push(format!(
                    "{path} cannot be read ({error}), so earlier restore points may still have its redacted traces. \
                     Delete it, and repeat that redaction with --trace-id"
                )),
            }
        }
        Ok(saved)
    }

    /// Their files never change, so points share them. `saved` must have the journal.
    async fn views_and_kept_traces(&self, saved: &mut Saved) -> Result<()> {
        let mut tried = HashSet::new();
        for _ in 0..ROUNDS_MAX {
            // A file that is gone may have been replaced by one that the listing lacks.
            let mut has_all = true;
            for file in self.unredacted_files(saved).await? {
                if tried.insert(file.clone()) {
                    has_all &= self.saved_file(&file, saved).await?;
                }
            }
            if has_all {
                return Ok(());
            }
        }
        Err(AdminError::Refused("saved views or kept traces are replaced faster than they are copied".into()))
    }

    async fn unredacted_files(&self, saved: &Saved) -> Result<Vec<SavedFile>> {
        let store = &*self.from.store;
        let mut files = SavedFile::list(store, None).await.map_err(OperateError::from)?;

        // A redaction that still runs, or was interrupted, has left kept traces in the bucket.
        if files.iter().any(|file| file.trace_id().is_some()) {
            for name in saved.files.keys().filter(|name| name.starts_with(journal::FOLDER)) {
                let path = Path::from(name.as_str());
                // A damaged original must not stop all backups, and the backup has a sound copy.
                let traces = match RedactedTraces::decode(&read(store, &path).await?) {
                    Ok(traces) => traces,
                    Err(_) => journal::decode(&path, &read(self.writer.to, &path).await?)?,
                };
                files.retain(|file| !file.is_among(&traces));
            }
        }

        Ok(files)
    }

    /// False if the file is gone.
    async fn saved_file(&self, file: &SavedFile, saved: &mut Saved) -> Result<bool> {
        let path = file.path();
        if let Some(checksum) = self.already_saved(&path) {
            saved.files.insert(path.to_string(), checksum);
            return Ok(true);
        }

        match file.read(&*self.from.store).await {
            Ok(content) => {
                let checksum = self.writer.copier.put(self.writer.to, &path, content).await?;
                saved.files.insert(path.to_string(), checksum);
            }
            Err(damage @ SavedError::Damaged { .. }) => {
                saved.omissions.push(format!("a saved view or kept trace: {damage}"));
            }
            Err(error) if error.is_gone() => return Ok(false),
            Err(error) => return Err(OperateError::from(error).into()),
        }
        Ok(true)
    }

    async fn partition(&self, partition: Partition) -> Result<(Saved, Copies)> {
        match Box::pin(self.sound_partition(partition)).await {
            Err(AdminError::Ledger(error @ LedgerError::Corrupt { .. })) => {
                let mut saved = Saved::default();
                saved.omissions.push(format!("all of partition {partition}: {}", causes(&error)));
                Ok((saved, Copies::new()))
            }
            copied => copied,
        }
    }

    async fn sound_partition(&self, partition: Partition) -> Result<(Saved, Copies)> {
        let chain = self.from.chain(partition);
        let first = chain.load().await?;
        let mut saved = Saved::default();
        let complete_from = match self.records(&chain, &first, &mut saved).await {
            Err(error @ (AdminError::Log(LogError::Corrupt(_)) | AdminError::OtherLog(_))) => {
                saved
                    .omissions
                    .push(format!("the newest spans of partition {partition}: {}", causes(&error)));
                Offset::ZERO
            }
            copied => copied?,
        };

        let (state, mut copies) = self.blocks(&chain, chain.refresh(&first).await?).await?;
        if state.end() < complete_from || state.incarnation() != first.incarnation() {
            return Err(AdminError::Refused(format!(
                "the log has lost records of partition {partition}. Try again once an ingester has noted that"
            )));
        }

        let mut missing = Vec::new();
        for block in state.live().iter() {
            match copies.remove(&block.path()).expect("every live block was tried") {
                BlockCopy::Sound(checksum) => drop(saved.files.insert(block.path().to_string(), checksum)),
                BlockCopy::Damaged { path, checksum, damage } => {
                    saved.files.insert(path.to_string(), checksum);
                    saved
                        .omissions
                        .push(format!("a sound copy of {}: {damage}", counted(block.rows, "span")));
                }
                BlockCopy::Missing(damage) => {
                    saved.omissions.push(format!("{}: {damage}", counted(block.rows, "span")));
                    missing.push(block.id);
                }
            }
        }

        saved.end.sequence = state.sequence();
        saved.end.head = state.head().map(str::to_owned);
        saved.end.incarnation = state.incarnation();
        let mut ledger = SavedLedger::copy_of(self.from, &state).await?;
        ledger.leave_out(missing).await?;
        saved.count_blocks(ledger.state());
        self.writer.put_bucket_files(ledger.files().await?, &mut saved).await?;
        Ok((saved, copies))
    }

    /// Copies the records after the end of `state`. Returns the offset from which the log still had all.
    async fn records(&self, chain: &Chain, state: &PartitionState, saved: &mut Saved) -> Result<Offset> {
        let mut tail = self.log.after(chain, state).await?;
        while let Some(batch) = tail.next_batch().await? {
            // A damaged record is saved, too, so that a restored ledger counts the loss.
            let damaged: Vec<_> =
                batch.iter().filter(|record| record.is_damaged()).map(|record| record.offset).collect();
            if let Some(first) = damaged.first() {
                saved.omissions.push(format!(
                    "{} of partition {}: the embedded log is damaged at offset {first}",
                    counted(damaged.len(), "record"),
                    state.partition()
                ));
            }
            self.writer.put_records(state.partition(), batch, saved).await?;
        }
        Ok(tail.complete_from())
    }

    /// Tries all live blocks of `state`, or of a later state if some are deleted first. Returns that state.
    async fn blocks(&self, chain: &Chain, mut state: PartitionState) -> Result<(PartitionState, Copies)> {
        let mut copies = Copies::new();
        for _ in 0..ROUNDS_MAX {
            let lacking: Vec<_> =
                state.live().iter().filter(|block| !copies.contains_key(&block.path())).collect();
            let tries = stream::iter(lacking).map(async |block: Arc<BlockMeta>| {
                let copy = Box::pin(self.block(&block)).await;
                copy.map(|copy| (block, copy))
            });

            let mut unusable = Vec::new();
            for (block, copy) in tries.buffer_unordered(FILES_AT_ONCE).try_collect::<Vec<_>>().await? {
                if !matches!(copy, BlockCopy::Sound(_)) {
                    unusable.push(block.id);
                }
                copies.insert(block.path(), copy);
            }
            if unusable.is_empty() {
                return Ok((state, copies));
            }

            // A missing block is damage only if it is still live. Otherwise the later state has its spans.
            let later = chain.refresh(&state).await?;
            if unusable.iter().all(|id| later.live().contains(*id)) {
                return Ok((state, copies));
            }
            state = later;
        }
        Err(AdminError::Refused("blocks are replaced faster than the destination takes them".into()))
    }

    async fn block(&self, block: &BlockMeta) -> Result<BlockCopy> {
        let copied = match self.sound_block(block).await {
            Err(damage @ AdminError::Damaged(..)) => self.damaged_block(block.path(), damage).await,
            copied => copied.map(BlockCopy::Sound),
        };
        match copied {
            Err(error) if error.unusable_file().is_some() => Ok(BlockCopy::Missing(error)),
            copied => copied,
        }
    }

    async fn damaged_block(&self, path: Path, damage: AdminError) -> Result<BlockCopy> {
        let store = &self.from.store;
        let copier = self.writer.copier;
        let bytes = store.head(&path).await.map_err(unread(&path))?.size;
        let checksum = copier.copy(&SourceFile::unlisted(path.clone(), bytes), store, None).await?;

        let file = SourceFile::of_damaged_block(path, checksum);
        if self.already_saved(&file.target) != Some(checksum) {
            copier.copy(&file, store, Some(self.writer.to)).await?;
        }
        Ok(BlockCopy::Damaged { path: file.target, checksum, damage })
    }

    async fn sound_block(&self, block: &BlockMeta) -> Result<Checksum> {
        let file = SourceFile::of_block(block);
        if let Some(checksum) = self.already_saved(&file.path) {
            return Ok(checksum);
        }

        // What an interrupted backup has copied lacks only its checksum.
        let is_damaged = self.scrubbed.damage.iter().any(|damage| damage.unusable_file() == Some(&file.path));
        let copier = self.writer.copier;
        if self.present.get(&file.path) == Some(&file.bytes) && !is_damaged {
            // The original is usually nearer, but may be damaged by now.
            for store in [&self.from.store, self.to] {
                match copier.copy(&file, store, None).await {
                    Err(error) if error.unusable_file().is_some() => {}
                    Ok(checksum) if checksum.has_harmless_damage => {}
                    checked => return checked,
                }
            }
        }
        copier.copy(&file, &self.from.store, Some(self.writer.to)).await
    }

    fn already_saved(&self, path: &Path) -> Option<Checksum> {
        let checksum = self.scrubbed.sound.get(path.as_ref())?;
        (self.present.get(path) == Some(&checksum.bytes)).then_some(*checksum)
    }
}
