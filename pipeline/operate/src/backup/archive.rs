//! The folder of a backup, and its manifest.
//! Guarantee: a backup exists once its manifest does, and that names every file with its checksum.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use object_store::ObjectStore;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use vivace_model::{Partition, TooNew, UnixNanos};

use super::error::{BackupError, Result};
use super::files::{Checksum, Copier, SourceFile, read, sizes};

pub(super) const VERSION: u32 = 1;
pub(super) const MANIFESTS: &str = "manifests";
pub(super) const RUNS: &str = "runs";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) version: u32,
    /// Names the folder below `runs/`.
    pub(super) id: String,
    pub(super) begun: UnixNanos,
    pub(super) topic: String,
    /// From partition 0 on.
    pub(super) partitions: Vec<PartitionEnd>,
    pub(super) files: BTreeMap<String, Checksum>,
}

/// How far a partition is in a backup.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PartitionEnd {
    /// The number and the `writer` of the last ledger entry.
    pub(super) sequence: u64,
    pub(super) head: Option<String>,
    /// The incarnation of the topic that the offsets of the records belong to.
    pub(super) incarnation: u32,
    /// Spans in its blocks.
    pub(super) spans: u64,
    /// Records that were copied from the log.
    pub(super) records: u64,
}

impl Manifest {
    pub(super) fn path(number: u64) -> Path {
        Path::from(format!("{MANIFESTS}/{number:020}.json.zst"))
    }

    pub(super) fn encode(&self) -> Bytes {
        let encode = || {
            let mut encoder = zstd::Encoder::new(Vec::new(), 0)?;
            encoder.include_checksum(true)?;
            encoder.write_all(&serde_json::to_vec(self)?)?;
            encoder.finish()
        };
        encode().expect("plain values are written to memory").into()
    }

    fn decode(path: &Path, content: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let damaged = |error: &dyn ToString| BackupError::Damaged(path.clone(), error.to_string());
        let json = zstd::decode_all(content).map_err(|error| damaged(&error))?;
        let Versioned { version } = serde_json::from_slice(&json).map_err(|error| damaged(&error))?;
        TooNew::check(version, VERSION)?;
        let manifest: Self = serde_json::from_slice(&json).map_err(|error| damaged(&error))?;
        manifest
            .files
            .keys()
            .try_for_each(|name| Path::parse(name).map(drop))
            .map_err(|error| damaged(&error))?;
        Ok(manifest)
    }
}

/// The folder of the files that go into the bucket as they are, apart from blocks.
pub(super) fn bucket_folder(id: &str) -> Path {
    Path::from_iter([RUNS, id, "bucket"])
}

pub(super) fn records_folder(id: &str, partition: Partition) -> Path {
    Path::from_iter([RUNS, id, "records", &partition.to_string()])
}

/// A complete backup.
#[derive(Debug)]
pub struct Backup {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) number: u64,
    pub(super) manifest: Manifest,
}

/// What a backup has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contents {
    /// It has every span that was acknowledged before this time.
    pub begun: UnixNanos,
    /// Partitions of the topic.
    pub partitions: u32,
    /// Spans in blocks.
    pub spans: u64,
    /// Records of the log, whose spans were not in blocks yet.
    pub records: u64,
    /// The size of all files.
    pub bytes: u64,
}

impl Backup {
    /// Reads the manifest of the backup in a store; `None` if none was completed there.
    ///
    /// # Errors
    /// If the manifest cannot be read, is damaged, or has a newer format.
    pub async fn open(store: Arc<dyn ObjectStore>) -> Result<Option<Self>> {
        let number = |path: &Path| path.filename()?.strip_suffix(".json.zst")?.parse::<u64>().ok();
        let Some(number) = sizes(&*store, MANIFESTS).await?.keys().filter_map(number).max() else {
            return Ok(None);
        };
        let path = Manifest::path(number);
        let manifest = Manifest::decode(&path, &read(&*store, &path).await?)?;
        Ok(Some(Self { store, number, manifest }))
    }

    /// What it has, by its manifest.
    #[must_use]
    pub fn contents(&self) -> Contents {
        let Manifest { begun, partitions, files, .. } = &self.manifest;
        Contents {
            begun: *begun,
            partitions: partitions.len() as u32,
            spans: partitions.iter().map(|partition| partition.spans).sum(),
            records: partitions.iter().map(|partition| partition.records).sum(),
            bytes: files.values().map(|file| file.bytes).sum(),
        }
    }

    /// Reads every file, and returns an error for each that is missing or damaged.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn check(&self, copier: &Copier) -> Result<Vec<BackupError>> {
        copier.copy_all(self.files(Path::default()), &*self.store, None).await
    }

    /// The files below a folder, ordered by name.
    pub(super) fn files(&self, folder: Path) -> impl Iterator<Item = SourceFile> {
        let prefix = if folder.as_ref().is_empty() { String::new() } else { format!("{folder}/") };
        let from_prefix = self.manifest.files.range(prefix.clone()..);
        from_prefix.take_while(move |(name, _)| name.starts_with(&prefix)).map(|(name, checksum)| {
            SourceFile {
                path: Path::parse(name).expect("names are checked when the manifest is read"),
                bytes: checksum.bytes,
                crc32c: Some(checksum.crc32c),
            }
        })
    }
}
