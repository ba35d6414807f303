//! Copies the present state of an installation into a backup.
//! Guarantee: the point has each sound span that was acknowledged before it began, and names what is damaged.

use std::collections::HashMap;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use vivace_ledger::{BlockMeta, Chain, LedgerError, PartitionState};
use vivace_log::LogError;
use vivace_model::{Offset, Partition, UnixNanos, causes, counted};

use super::error::{BackupError, Result};
use super::files::{Checksum, FILES_AT_ONCE, SourceFile, read, sizes};
use super::manifest::Manifest;
use super::point_writer::{PointWriter, Saved};
use super::records::LogSource;
use super::saved_ledger::SavedLedger;
use super::scrub::Scrubbed;
use super::target::settings_files;
use crate::Bucket;
use crate::redact::journal::{self, RedactedTraces};

/// Partitions that are copied concurrently. Each holds a batch of records.
const PARTITIONS_AT_ONCE: usize = 4;
/// How often the ledger is read again because blocks were deleted. Each round copies only their replacements.
const ROUNDS_MAX: usize = 100;

pub(super) struct Run<'a> {
    pub(super) from: &'a Bucket,
    pub(super) log: &'a LogSource,
    pub(super) writer: &'a PointWriter<'a>,
    /// The sizes of the files that the destination had at the start.
    pub(super) present: &'a HashMap<Path, u64>,
    pub(super) scrubbed: &'a Scrubbed,
}

/// The outcome for each block that was tried. An error says that its file is missing or damaged.
type Copies = HashMap<Path, Result<Checksum>>;

impl Run<'_> {
    /// Returns the manifest, and the sizes of the blocks that were copied and then merged or expired.
    pub(super) async fn copy(
        &self,
        partitions: u32,
        begun: UnixNanos,
    ) -> Result<(Manifest, HashMap<Path, u64>)> {
        // The journal comes first: the point must not count as free of a redaction that began after its blocks.
        let mut settings = self.journal().await?;
        self.writer.put_bucket_files(settings_files(&*self.from.store).await?, &mut settings).await?;

        let copies = stream::iter(0..partitions).map(|number| Box::pin(self.partition(Partition(number))));
        let copies: Vec<_> = copies.buffered(PARTITIONS_AT_ONCE).try_collect().await?;
        let (saved, replaced): (Vec<_>, Vec<_>) = copies.into_iter().unzip();

        let mut manifest = self.writer.manifest(begun, settings, saved);
        manifest.scrubbed_to.clone_from(&self.scrubbed.last);
        let size = |(path, copy): (Path, Result<Checksum>)| Some((path, copy.ok()?.bytes));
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
                    "{path} cannot be read ({}), so earlier restore points may still have its redacted traces. Delete \
                     it, and repeat that redaction with --trace-id",
                    causes(&error)
                )),
            }
        }
        Ok(saved)
    }

    async fn partition(&self, partition: Partition) -> Result<(Saved, Copies)> {
        match Box::pin(self.sound_partition(partition)).await {
            Err(BackupError::Ledger(error @ LedgerError::Corrupt { .. })) => {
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
            Err(error @ (BackupError::Log(LogError::Corrupt(_)) | BackupError::OtherLog(_))) => {
                saved
                    .omissions
                    .push(format!("the newest spans of partition {partition}: {}", causes(&error)));
                Offset::ZERO
            }
            copied => copied?,
        };

        let (state, mut copies) = self.blocks(&chain, chain.refresh(&first).await?).await?;
        if state.end() < complete_from || state.incarnation() != first.incarnation() {
            return Err(BackupError::Refused(format!(
                "the log has lost records of partition {partition}. Try again once an ingester has noted that"
            )));
        }

        let mut damaged = Vec::new();
        for block in state.live().iter() {
            match copies.remove(&block.path()).expect("every live block was tried") {
                Ok(checksum) => drop(saved.files.insert(block.path().to_string(), checksum)),
                Err(damage) => {
                    saved.omissions.push(format!("{}: {damage}", counted(block.rows, "span")));
                    damaged.push(block.id);
                }
            }
        }

        saved.end.sequence = state.sequence();
        saved.end.head = state.head().map(str::to_owned);
        saved.end.incarnation = state.incarnation();
        let mut ledger = SavedLedger::copy_of(self.from, &state).await?;
        ledger.leave_out(damaged).await?;
        saved.count_blocks(ledger.state());
        self.writer.put_bucket_files(ledger.files().await?, &mut saved).await?;
        Ok((saved, copies))
    }

    /// Copies the records after the end of `state`. Returns the offset from which the log still had all.
    async fn records(&self, chain: &Chain, state: &PartitionState, saved: &mut Saved) -> Result<Offset> {
        let mut tail = self.log.after(chain, state).await?;
        while let Some(batch) = tail.next_batch().await? {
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
            let tries =
                stream::iter(lacking).map(async |block: Arc<BlockMeta>| match self.block(&block).await {
                    Err(error) if error.unusable_file().is_none() => Err(error),
                    copy => Ok((block, copy)),
                });

            let mut unusable = Vec::new();
            for (block, copy) in tries.buffer_unordered(FILES_AT_ONCE).try_collect::<Vec<_>>().await? {
                if copy.is_err() {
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
        Err(BackupError::Refused("blocks are replaced faster than the destination takes them".into()))
    }

    async fn block(&self, block: &BlockMeta) -> Result<Checksum> {
        let file = SourceFile::of_block(block);
        if let Some(checksum) = self.already_saved(&file.path) {
            return Ok(checksum);
        }

        // What an interrupted backup has copied lacks only its checksum.
        let is_damaged = self.scrubbed.damage.iter().any(|damage| damage.unusable_file() == Some(&file.path));
        let is_present = self.present.get(&file.path) == Some(&file.bytes) && !is_damaged;
        let to = (!is_present).then_some(self.writer.to);
        self.writer.copier.copy(&file, &self.from.store, to).await
    }

    fn already_saved(&self, path: &Path) -> Option<Checksum> {
        let checksum = self.scrubbed.sound.get(path.as_ref())?;
        (self.present.get(path) == Some(&checksum.bytes)).then_some(*checksum)
    }
}
