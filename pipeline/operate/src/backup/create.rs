//! Makes a backup, beside processes that go on writing and deleting.
//! Guarantee: the previous backup stays complete until the manifest of the new one exists. Of two backups that run at
//! the same time, one fails.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_ledger::{BlockMeta, Chain, PartitionState};
use vivace_model::{BlockId, Partition};

use super::archive::{
    Backup, MANIFESTS, Manifest, PartitionEnd, RUNS, VERSION, bucket_folder, records_folder,
};
use super::error::{BackupError, Result, failed};
use super::files::{Checksum, Copier, FILES_AT_ONCE, SourceFile, create_once, sizes};
use super::records::{self, LogSource};
use super::target::{Unfinished, settings_files};
use crate::Bucket;

/// Partitions that are copied concurrently. Each holds a batch of records.
const PARTITIONS_AT_ONCE: usize = 4;
/// How often the ledger is read again because blocks were deleted. Each round copies only their replacements.
const ROUNDS_MAX: usize = 100;
/// Marks a folder in which backups may delete files.
const LABEL: &str = "vivace-backup.txt";
const LABEL_TEXT: &str = "This is a backup of Vivace. `vivace restore` restores it, and `vivace restore --check` verifies it.\n\
                          Keep nothing else here: `vivace backup` deletes the files that it no longer needs.\n";

type Files = BTreeMap<String, Checksum>;

/// A backup that was just made.
#[derive(Debug)]
pub struct Created {
    /// The backup.
    pub backup: Backup,
    /// The size of the files that only earlier backups needed.
    pub deleted_bytes: u64,
}

/// Makes a backup of a bucket and its log in `to`, which replaces the one that is there.
///
/// # Errors
/// [`BackupError::Refused`] if `to` has other files, or the backup of other data; or something cannot be copied.
pub async fn create(
    from: &Bucket,
    log: &LogSource,
    to: Arc<dyn ObjectStore>,
    copier: &Copier,
) -> Result<Created> {
    let begun = from.clock.now();
    Unfinished::refuse(&*from.store).await?;
    let count = log.partitions(&from.topic).await?;
    if let Some(last) = from.partitions().await?.pop().filter(|last| last.0 >= count) {
        return Err(BackupError::Refused(format!("the ledger has partition {last}, but the topic does not")));
    }
    label(&*to).await?;
    // The manifest comes before the listing. If that has files of a later backup, this one fails and deletes nothing.
    let previous = Backup::open(Arc::clone(&to)).await?;
    if let Some(previous) = &previous {
        require_continuation(from, &previous.manifest).await?;
    }
    let mut present = HashMap::new();
    for folder in [MANIFESTS, RUNS, "blocks"] {
        present.extend(sizes(&*to, folder).await?);
    }
    let (number, known) = previous.map_or((1, Files::new()), |last| (last.number + 1, last.manifest.files));
    let id = BlockId::new(begun, from.random.bytes()).to_string();
    let run = Run { from, log, to: &*to, copier, id: &id, present: &present, known };
    let copies = stream::iter(0..count).map(|number| Box::pin(run.partition(Partition(number))));
    let copies: Vec<_> = copies.buffered(PARTITIONS_AT_ONCE).try_collect().await?;
    let mut files = run.put_bucket_files(settings_files(&*from.store).await?).await?;
    let (mut partitions, mut unneeded) = (Vec::new(), HashMap::new());
    for copy in copies {
        partitions.push(copy.end);
        files.extend(copy.files);
        unneeded.extend(copy.replaced.into_iter().map(|(path, checksum)| (path, checksum.bytes)));
    }
    let manifest = Manifest { version: VERSION, id, begun, topic: from.topic.clone(), partitions, files };
    // A number is free again once its manifest was deleted.
    let path = Manifest::path(number);
    if !create_once(&*to, &path, manifest.encode()).await?
        || sizes(&*to, MANIFESTS).await?.keys().any(|other| *other > path)
    {
        return Err(BackupError::Refused("another backup to this destination has finished first".into()));
    }
    unneeded.extend(present.into_iter().filter(|(path, _)| !manifest.files.contains_key(path.as_ref())));
    let deleted_bytes = unneeded.values().sum();
    delete(&*to, unneeded.into_keys()).await?;
    Ok(Created { backup: Backup { store: to, number, manifest }, deleted_bytes })
}

/// Labels an empty destination, and refuses one that has other files.
async fn label(to: &dyn ObjectStore) -> Result<()> {
    let (root, label) = (Path::default(), Path::from(LABEL));
    let listed = to.list_with_delimiter(None).await.map_err(failed("list", &root))?;
    let names: Vec<_> =
        listed.objects.into_iter().map(|file| file.location).chain(listed.common_prefixes).collect();
    if names.contains(&label) {
        return Ok(());
    }
    if let Some(other) = names.iter().find(|name| !["", "lost+found"].contains(&name.as_ref())) {
        return Err(BackupError::Refused(format!(
            "the destination is neither empty nor a backup: it has {other}. Use a folder or prefix of its own"
        )));
    }
    to.put(&label, LABEL_TEXT.into()).await.map(drop).map_err(failed("write", &label))
}

/// Keeps a scheduled backup of a server that has lost its data from replacing the backup that has them.
async fn require_continuation(from: &Bucket, previous: &Manifest) -> Result<()> {
    for (end, number) in previous.partitions.iter().zip(0..).filter(|(end, _)| end.sequence > 0) {
        let chain = from.chain(Partition(number));
        let continues = match chain.entry(end.sequence).await?.filter(|entry| !entry.marks_copy()) {
            Some(entry) => Some(entry.writer) == end.head,
            // A move leaves the old entries behind.
            None => chain.load().await?.sequence() > end.sequence,
        };
        if !continues {
            return Err(BackupError::Refused(
                "the destination has a backup of other data, or of data that this installation has lost. Restore it, \
                 delete it, or use another destination"
                    .into(),
            ));
        }
    }
    Ok(())
}

async fn delete(store: &dyn ObjectStore, paths: impl Iterator<Item = Path>) -> Result<()> {
    let deletions = stream::iter(paths).map(async |path| match store.delete(&path).await {
        Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
        Err(error) => {
            Err(failed("clean up after the backup, which is complete: cannot delete", &path)(error))
        }
    });
    deletions.buffer_unordered(FILES_AT_ONCE).try_collect().await
}

struct Run<'a> {
    from: &'a Bucket,
    log: &'a LogSource,
    to: &'a dyn ObjectStore,
    copier: &'a Copier,
    id: &'a str,
    /// The sizes of the files that the destination had at the start.
    present: &'a HashMap<Path, u64>,
    /// The files of the previous backup.
    known: Files,
}

struct PartitionCopy {
    end: PartitionEnd,
    files: Files,
    /// Blocks that were copied, and then merged or expired.
    replaced: HashMap<Path, Checksum>,
}

impl Run<'_> {
    async fn partition(&self, partition: Partition) -> Result<PartitionCopy> {
        let chain = self.from.chain(partition);
        let first = chain.load().await?;
        let mut tail = self.log.after(&chain, &first).await?;
        let (mut files, mut records) = (Files::new(), 0);
        while let Some(batch) = tail.next_batch().await? {
            records += batch.len() as u64;
            let path = records_folder(self.id, partition).join(format!("{:020}.pb.zst", batch[0].offset.0));
            let content = vivace_compute::run(move || records::encode(batch)).await;
            files.insert(path.to_string(), self.copier.put(self.to, &path, content).await?);
        }
        let complete_from = tail.complete_from();
        drop(tail);
        let (state, mut copied) = self.blocks(&chain, chain.refresh(&first).await?).await?;
        if state.end() < complete_from || state.incarnation() != first.incarnation() {
            return Err(BackupError::Refused(format!(
                "the log has lost records of partition {partition}. Try again once an ingester has noted that"
            )));
        }
        let live = state.live().iter().filter_map(|block| copied.remove_entry(&block.path()));
        files.extend(live.map(|(path, checksum)| (path.to_string(), checksum)));
        files.extend(self.put_bucket_files(chain.files_of_copy(&state).await?).await?);
        let (spans, head) =
            (state.live().iter().map(|block| block.rows).sum(), state.head().map(str::to_owned));
        let end = PartitionEnd {
            sequence: state.sequence(),
            head,
            incarnation: state.incarnation(),
            spans,
            records,
        };
        Ok(PartitionCopy { end, files, replaced: copied })
    }

    /// Copies all live blocks of `state`, or of a later state if some are deleted first. Returns that state.
    async fn blocks(
        &self,
        chain: &Chain,
        mut state: PartitionState,
    ) -> Result<(PartitionState, HashMap<Path, Checksum>)> {
        let mut copied = HashMap::new();
        for _ in 0..ROUNDS_MAX {
            let lacking = state.live().iter().filter(|block| !copied.contains_key(&block.path()));
            let copies = stream::iter(lacking).map(async |block| match self.block(&block).await {
                Err(BackupError::Missing(_)) => Ok((block, None)),
                done => done.map(|checksum| (block, Some(checksum))),
            });
            let mut gone = Vec::new();
            for (block, checksum) in copies.buffer_unordered(FILES_AT_ONCE).try_collect::<Vec<_>>().await? {
                match checksum {
                    Some(checksum) => drop(copied.insert(block.path(), checksum)),
                    None => gone.push(block),
                }
            }
            if gone.is_empty() {
                return Ok((state, copied));
            }
            state = chain.refresh(&state).await?;
            if let Some(lost) = gone.iter().find(|block| state.live().contains(block.id)) {
                return Err(BackupError::Missing(lost.path()));
            }
        }
        Err(BackupError::Refused("blocks are replaced faster than the destination takes them".into()))
    }

    async fn block(&self, block: &BlockMeta) -> Result<Checksum> {
        let file = SourceFile { path: block.path(), bytes: block.bytes, crc32c: None };
        let is_present = self.present.get(&file.path) == Some(&file.bytes);
        match self.known.get(file.path.as_ref()) {
            Some(checksum) if is_present => Ok(*checksum),
            // What an interrupted backup has copied lacks only its checksum.
            _ => self.copier.copy(&file, &*self.from.store, (!is_present).then_some(self.to)).await,
        }
    }

    async fn put_bucket_files(&self, contents: Vec<(Path, Bytes)>) -> Result<Files> {
        let (folder, mut files) = (bucket_folder(self.id), Files::new());
        for (path, content) in contents {
            let path: Path = folder.parts().chain(path.parts()).collect();
            files.insert(path.to_string(), self.copier.put(self.to, &path, content).await?);
        }
        Ok(files)
    }
}
