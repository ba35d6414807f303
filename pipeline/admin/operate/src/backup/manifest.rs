//! The manifest of a restore point, and the names of a backup's files.
//! The manifests of version 0.4 lack the fields that have a default.

use std::collections::BTreeMap;
use std::io::Write;

use bytes::Bytes;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use vivace_model::{Partition, TooNew, UnixNanos};

use super::files::{Checksum, SourceFile};
use super::pace::Pace;
use super::points::RestorePoint;
use crate::admin_error::{AdminError, Result};
use crate::installation::InstallationId;

pub(super) const VERSION: u32 = 1;
pub(crate) const BLOCKS: &str = "blocks";
pub(super) const MANIFESTS: &str = "manifests";
pub(super) const RUNS: &str = "runs";

pub(super) type Files = BTreeMap<String, Checksum>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) version: u32,
    /// Names the folder below `runs/`.
    pub(super) id: String,
    pub(super) begun: UnixNanos,
    pub(super) topic: String,
    /// From partition 0 on.
    pub(super) partitions: Vec<PartitionEnd>,
    pub(super) files: Files,
    /// The number of the restore point.
    #[serde(default)]
    pub(super) number: u64,
    #[serde(default)]
    pub(super) installation: Option<InstallationId>,
    /// The spans in blocks and records, by tenant and day of ingest. `None` if version 0.4 made the point.
    #[serde(default)]
    pub(super) spans_by_day: Option<BTreeMap<String, u64>>,
    /// What the point has no sound copy of.
    #[serde(default)]
    pub(super) omissions: Vec<String>,
    /// Whether the counts by day show all that the point lacks of the one before it.
    #[serde(default)]
    pub(super) is_seamless: bool,
    /// The other points of the backup, oldest first. Only the list in the newest manifest counts.
    #[serde(default)]
    pub(super) earlier: Vec<RestorePoint>,
    /// The last file that a run has read back.
    #[serde(default)]
    pub(super) scrubbed_to: String,
    /// The intervals between the last runs. Only those in the newest manifest count.
    #[serde(default)]
    pub(super) pace: Pace,
}

/// How far a partition is in a backup.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// The file whose creation commits a run.
    pub(super) fn path(commit: u64) -> Path {
        Path::from(format!("{MANIFESTS}/{commit:020}.json.zst"))
    }

    /// The two copies that stay for as long as the point does.
    pub(super) fn copies(id: &str) -> [Path; 2] {
        let name = "manifest.json.zst";
        [Path::from_iter([RUNS, id, name]), Path::from_iter([RUNS, id, "spare", name])]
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

    pub(super) fn decode(path: &Path, content: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let damaged = |error: &dyn ToString| AdminError::Damaged(path.clone(), error.to_string());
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

    /// The files below a folder, ordered by name.
    pub(super) fn files_in(&self, folder: &Path) -> Vec<SourceFile> {
        let prefix = if folder.as_ref().is_empty() { String::new() } else { format!("{folder}/") };
        let from_prefix = self.files.range(prefix.clone()..);
        let below = from_prefix.take_while(|(name, _)| name.starts_with(&prefix));

        let file = |(name, checksum): (&String, &Checksum)| {
            let path = Path::parse(name).expect("names are checked when the manifest is read");
            SourceFile::of_backup(path, *checksum)
        };
        below.map(file).collect()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = (Partition, &PartitionEnd)> {
        (0..).map(Partition).zip(&self.partitions)
    }

    pub(super) fn point(&self) -> RestorePoint {
        let block_spans = self.partitions.iter().map(|partition| partition.spans).sum();
        let records = self.partitions.iter().map(|partition| partition.records).sum();
        // A record has at least one span.
        let without_days = || BTreeMap::from([(String::new(), block_spans + records)]);

        RestorePoint {
            number: self.number,
            id: self.id.clone(),
            begun: self.begun,
            block_spans,
            records,
            bytes: self.files.values().map(|file| file.bytes).sum(),
            is_complete: self.omissions.is_empty(),
            is_seamless: self.is_seamless,
            precedes_salvage: false,
            superseded: None,
            spans_by_day: self.spans_by_day.clone().unwrap_or_else(without_days),
        }
    }
}

/// The two folders of the files that go into the bucket as they are, apart from blocks. Both have the same files.
pub(super) fn bucket_folders(id: &str) -> [Path; 2] {
    [Path::from_iter([RUNS, id, "bucket"]), Path::from_iter([RUNS, id, "spare", "bucket"])]
}

/// Whether a file is in one of the [`bucket_folders`].
pub(super) fn has_spare(path: &Path) -> bool {
    let mut parts = path.as_ref().split('/');
    parts.next() == Some(RUNS) && parts.nth(1) != Some("records")
}

pub(super) fn records_folder(id: &str, partition: Partition) -> Path {
    Path::from_iter([RUNS, id, "records", &partition.to_string()])
}
