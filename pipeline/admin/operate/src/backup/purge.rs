//! Removes redacted traces from earlier restore points.
//! Guarantee: a point is written again under a new id, so it stays whole until the run commits. What cannot be read
//! is left out, as it may have the traces.

use std::collections::HashMap;
use std::sync::Arc;

use object_store::path::Path;
use object_store::prefix::PrefixStore;
use tracing::warn;
use vivace_block::BlockError;
use vivace_ledger::{BlockMeta, EntryBody};
use vivace_model::{BlockId, ErrorKind, Partition, causes, counted};
use vivace_saved::SavedFile;
use vivace_spans::BlockConfig;
use vivace_storage::watch;

use super::archive::Backup;
use super::damaged;
use super::destination::Destination;
use super::files::{Checksum, Copier, SourceFile};
use super::manifest::{Files, Manifest, PartitionEnd, records_folder};
use super::point_writer::{PointWriter, Saved};
use super::records;
use super::saved_ledger::SavedLedger;
use crate::admin_error::{AdminError, Result};
use crate::redact::journal::{self, RedactedTraces};
use crate::{Bucket, OperateError, RedactLimits, Redactor, incidents};

/// What becomes of a block, in all points that share it.
#[derive(Clone)]
enum Fate {
    Unchanged,
    Replaced(EntryBody),
    Unreadable(String),
    /// The destination has no room for a replacement.
    NoRoom,
}

pub(super) struct Purge<'a> {
    /// The backup, as a bucket with blocks.
    bucket: Bucket,
    copier: &'a Copier,
    traces: RedactedTraces,
    redactor: Redactor,
    fates: HashMap<BlockId, Fate>,
    /// The blocks that replace others.
    written: Files,
    /// What a folder has room for.
    room_bytes: u64,
}

impl<'a> Purge<'a> {
    /// The purge for the redactions that `newest` knows and `previous` does not; `None` if there are none.
    pub(super) async fn of_new_redactions(
        from: &Bucket,
        to: &Destination,
        previous: &Manifest,
        newest: &Manifest,
        copier: &'a Copier,
        room_bytes: u64,
    ) -> Result<Option<Self>> {
        let mut new_files = newest.files_in(&Path::from(journal::FOLDER));
        new_files.retain(|file| !previous.files.contains_key(file.path.as_ref()));
        if new_files.is_empty() {
            return Ok(None);
        }

        let mut traces = RedactedTraces::default();
        for file in new_files {
            traces.extend(journal::decode(&file.path, &file.read(&*to.store).await?)?);
        }
        let bucket = Bucket { store: Arc::clone(&to.store), ..from.clone() };
        let redactor = Redactor::new(bucket.clone(), BlockConfig::default(), RedactLimits::default());
        Ok(Some(Self {
            bucket,
            copier,
            traces,
            redactor,
            fates: HashMap::new(),
            written: Files::new(),
            room_bytes,
        }))
    }

    /// The blocks that it has written, with their sizes.
    pub(super) fn written(&self) -> impl Iterator<Item = (Path, u64)> {
        self.written.iter().filter_map(|(name, checksum)| Some((Path::parse(name).ok()?, checksum.bytes)))
    }

    /// Writes a point again without the traces, and returns its manifest; `None` if there is no room for that.
    pub(super) async fn rewrite(&mut self, point: &Backup) -> Result<Option<Manifest>> {
        let old = &point.manifest;
        let bucket = self.bucket.clone();
        let writer = PointWriter::new(&bucket, &*bucket.store, self.copier);

        let mut settings = Saved::default();
        settings.omissions.clone_from(&old.omissions);
        for path in point.settings_paths() {
            match point.bucket_file(&path).await {
                Err(error) if error.unusable_file().is_some() => settings.omissions.push(error.to_string()),
                content => {
                    let mut content = content?;
                    if watch::tenant_of(&path).is_some_and(|tenant| self.traces.concerns(&tenant)) {
                        content = incidents::without_details(&content);
                    }
                    writer.put_bucket_files(vec![(path, content)], &mut settings).await?;
                }
            }
        }

        for file in old.files_in(&Path::from(vivace_saved::FOLDER)) {
            if !SavedFile::parse(&file.path, file.bytes).is_some_and(|file| file.is_among(&self.traces)) {
                let name: &str = file.path.as_ref();
                settings.files.insert(name.to_owned(), old.files[name]);
            }
        }

        let mut partitions = Vec::new();
        for (partition, end) in old.partitions() {
            let mut saved = Saved::default();
            match point.ledger_files(partition).await {
                Err(error) if error.unusable_file().is_some() => {
                    saved.omissions.push(format!("all of partition {partition}: {error}"));
                }
                files => {
                    saved.end = PartitionEnd { spans: 0, records: 0, ..end.clone() };
                    let mut ledger = SavedLedger::open(&bucket, partition, files?).await?;
                    if !self.blocks(&mut ledger, old, &mut saved).await? {
                        return Ok(None);
                    }
                    writer.put_bucket_files(ledger.files().await?, &mut saved).await?;
                    self.records(&writer, old, partition, &mut saved).await?;
                }
            }
            partitions.push(saved);
        }

        let manifest = writer.manifest(old.begun, settings, partitions);
        Ok(Some(Manifest {
            number: old.number,
            installation: old.installation.clone(),
            is_seamless: old.is_seamless,
            ..manifest
        }))
    }

    /// Returns whether there was room.
    async fn blocks(&mut self, ledger: &mut SavedLedger, old: &Manifest, saved: &mut Saved) -> Result<bool> {
        let damaged: HashMap<Path, Path> =
            old.files_in(&damaged::folder()).into_iter().map(|file| (file.target, file.path)).collect();

        for block in ledger.state().live().to_vec() {
            let fate = match damaged.get(&block.path()).and_then(|path| old.files.get(path.as_ref())) {
                Some(checksum) => self.fate_of_damaged(&block, *checksum).await?,
                None => self.fate(&block).await?,
            };
            match fate {
                Fate::Unchanged => {}
                Fate::NoRoom => return Ok(false),
                Fate::Replaced(body) => ledger.append(body).await?,
                Fate::Unreadable(problem) => {
                    saved.omissions.push(format!("{}: {problem}", counted(block.rows, "span")));
                    ledger.leave_out(vec![block.id]).await?;
                }
            }
        }

        for path in ledger.state().live().iter().map(|block| block.path()) {
            let name = damaged.get(&path).unwrap_or(&path).to_string();
            if let Some(checksum) = old.files.get(&name).or(self.written.get(&name)) {
                saved.files.insert(name, *checksum);
            }
        }
        saved.count_blocks(ledger.state());
        Ok(true)
    }

    /// A damaged block stays only if its trace ids prove that it has none of the traces.
    async fn fate_of_damaged(&self, block: &Arc<BlockMeta>, checksum: Checksum) -> Result<Fate> {
        let unproven =
            Fate::Unreadable(format!("{} was damaged, and may have had redacted traces", block.path()));
        if checksum.bytes != block.bytes && self.traces.concerns(&block.tenant) {
            return Ok(unproven);
        }

        let store =
            Arc::new(PrefixStore::new(Arc::clone(&self.bucket.store), damaged::root(checksum.crc32c)));
        let redactor = Redactor::new(
            Bucket { store, ..self.bucket.clone() },
            BlockConfig::default(),
            RedactLimits::default(),
        );
        match Box::pin(redactor.affects(block, &self.traces)).await {
            Ok(false) => Ok(Fate::Unchanged),
            Ok(true) => Ok(unproven),
            Err(OperateError::Block(error)) if is_damage(&error) => Ok(unproven),
            Err(error) => Err(error.into()),
        }
    }

    async fn fate(&mut self, block: &Arc<BlockMeta>) -> Result<Fate> {
        if let Some(fate) = self.fates.get(&block.id) {
            return Ok(fate.clone());
        }
        if block.bytes > self.room_bytes {
            // A block without the traces needs no room.
            return match Box::pin(self.redactor.affects(block, &self.traces)).await {
                Ok(true) => Ok(Fate::NoRoom),
                Ok(false) => Ok(Fate::Unchanged),
                Err(OperateError::Block(error)) if is_damage(&error) => Ok(Fate::Unreadable(causes(&error))),
                Err(error) => Err(error.into()),
            };
        }

        let fate =
            match Box::pin(self.redactor.without(block, &self.traces, "redacted after this backup")).await {
                Ok(None) => Fate::Unchanged,
                Ok(Some(body)) => {
                    for output in body.added() {
                        let file = SourceFile::of_block(output);
                        let checksum = match self.copier.copy(&file, &self.bucket.store, None).await {
                            // It has inherited damage from a block without checksums. Backups must go on.
                            Err(damage @ AdminError::Damaged(..)) => {
                                warn!(%damage, "an earlier restore point has a damaged block");
                                let file = SourceFile::unlisted(output.path(), output.bytes);
                                self.copier.copy(&file, &self.bucket.store, None).await?
                            }
                            checked => checked?,
                        };
                        self.room_bytes = self.room_bytes.saturating_sub(checksum.bytes);
                        self.written.insert(file.path.to_string(), checksum);
                    }
                    Fate::Replaced(body)
                }
                Err(OperateError::Block(error)) if is_damage(&error) => Fate::Unreadable(causes(&error)),
                Err(error) => return Err(error.into()),
            };
        self.fates.insert(block.id, fate.clone());
        Ok(fate)
    }

    async fn records(
        &self,
        writer: &PointWriter<'_>,
        old: &Manifest,
        partition: Partition,
        saved: &mut Saved,
    ) -> Result<()> {
        for file in old.files_in(&records_folder(&old.id, partition)) {
            let batch = match file.read(writer.to).await {
                Err(error) if error.unusable_file().is_some() => {
                    saved.omissions.push(error.to_string());
                    continue;
                }
                content => records::decode(&file.path, &content?)?,
            };
            let purged = batch
                .into_iter()
                .map(|record| journal::records::without(&record, &self.traces).unwrap_or(record));
            writer.put_records(partition, purged.collect(), saved).await?;
        }
        Ok(())
    }
}

fn is_damage(error: &BlockError) -> bool {
    match error {
        BlockError::Missing { .. } => true,
        BlockError::TooNew { .. } => false,
        other => other.kind() == ErrorKind::Corrupt,
    }
}
