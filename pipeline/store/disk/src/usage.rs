//! The result of measuring the data folder and its volume.
//! Owns: which files are Vivace's own. Does not own: walking the folder (`meter`).

use std::collections::HashMap;
use std::io;
use std::path::Path;

use vivace_model::BlockId;

/// The folders that Vivace creates in a store.
pub const STORE_FOLDERS: [&str; 12] = [
    "access",
    "blocks",
    "compactor",
    "digests",
    "incidents",
    "ledger",
    "metrics-generator",
    "overrides",
    "redactions",
    "saved",
    "store-check",
    "watch",
];

/// The file system of a folder, without the space that only root may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Its size in bytes.
    pub size: u64,
    /// The bytes that are free.
    pub available: u64,
}

impl Volume {
    /// The volume that has this folder, or will have it once it is created.
    ///
    /// # Errors
    /// If the system does not say.
    pub fn of(folder: &Path) -> io::Result<Self> {
        let existing = folder.ancestors().find(|folder| folder.exists()).unwrap_or(Path::new("."));
        let stat = rustix::fs::statvfs(existing)?;
        if stat.f_blocks == 0 {
            // Some network and memory file systems report no size.
            return Ok(Self { size: 1 << 50, available: 1 << 50 });
        }
        let bytes = |blocks: u64| blocks.saturating_mul(stat.f_frsize);
        let size = bytes(stat.f_blocks.saturating_sub(stat.f_bfree) + stat.f_bavail);
        Ok(Self { size, available: bytes(stat.f_bavail) })
    }

    /// What is left free for other programs.
    pub(crate) fn reserve(self) -> u64 {
        (self.size / 20).min(1 << 30)
    }
}

/// The files of a data folder, and its volume.
#[derive(Clone, Debug, Default)]
pub struct Measurement {
    /// Without `live` and `retired`.
    pub(crate) usage: Usage,
    /// The size of each block's file.
    pub(crate) blocks: HashMap<BlockId, u64>,
}

/// Bytes in the data folder.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) volume: Volume,
    /// All of Vivace's files, also those without a field of their own: caches, orphans and unfinished files.
    pub(crate) total: u64,
    /// Other files in the folder. They count as those elsewhere on the volume do.
    pub(crate) foreign: u64,
    pub(crate) log: u64,
    pub(crate) ledger: u64,
    pub(crate) digests: u64,
    /// Files of live blocks, and of replaced or expired ones. Only the ledger tells them apart.
    pub(crate) live: u64,
    pub(crate) retired: u64,
}

impl Measurement {
    /// An empty folder on this volume.
    #[must_use]
    pub fn new(volume: Volume) -> Self {
        Self { usage: Usage { volume, ..Usage::default() }, blocks: HashMap::new() }
    }

    /// Counts a file by its path in the data folder, such as `store/ledger/claim.json`. A file is Vivace's own only if
    /// it has both the place and the name of one.
    pub fn add(&mut self, path: &str, bytes: u64) {
        // The store writes a file under its name with `#` and a number, and then renames it.
        let (path, is_finished) = match path.rsplit_once('#') {
            Some((name, number)) if is_number(number) => (name, false),
            _ => (path, true),
        };
        let usage = &mut self.usage;

        match path.split('/').collect::<Vec<_>>()[..] {
            ["log", _, name] if is_of_log(name) => usage.log += bytes,
            ["store", "ledger", .., name] if name.ends_with(".json") => usage.ledger += bytes,
            ["store", "digests", .., name] if name.ends_with(".digest") || name == "catalog.json.zst" => {
                usage.digests += bytes;
            }
            ["store", "blocks", _, _, name] if block_of(name).is_some() => {
                self.blocks.extend(block_of(name).filter(|_| is_finished).map(|id| (id, bytes)));
            }
            // The files of the other folders are few and small, so their place suffices.
            ["store", folder, _, ..]
                if STORE_FOLDERS.contains(&folder) && !matches!(folder, "blocks" | "digests" | "ledger") => {}
            ["store", "blocks", "README.txt"] | ["disk.json" | "installation.json"] => {}
            _ => {
                usage.foreign += bytes;
                return;
            }
        }
        usage.total += bytes;
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a file in the folder of a topic is a segment, or describes the topic or its consumer groups.
fn is_of_log(name: &str) -> bool {
    name.split_once('.').is_some_and(|(stem, _)| is_number(stem) || stem == "topic" || stem == "groups")
}

fn block_of(name: &str) -> Option<BlockId> {
    name.strip_suffix(".parquet")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::block;

    #[test]
    fn a_file_is_ours_by_its_place_and_its_name() {
        let is_own = |path: &str| {
            let mut measurement = Measurement::default();
            measurement.add(path, 1);
            measurement.usage.total == 1
        };
        let block = block(1, 1).path();

        for own in [
            &format!("store/{block}"),
            &format!("store/{block}#1"),
            "log/vivace.spans/00000000000000000003.log",
            "store/ledger/vivace.spans/0/snapshot-00000000000000000064.json",
            "store/ledger/backup.json",
            "store/redactions/1.json",
            "store/access/key.json",
            "installation.json",
        ] {
            assert!(is_own(own), "{own}");
        }
        for foreign in [
            &format!("store.old/{block}"),
            &format!("store/backup/{block}"),
            &format!("store/{block}.copy"),
            "core",
            "log/vivace.log",
            "log/vivace.spans/core.17",
            "store/blocks/export.parquet",
            "store/digests/notes.tar",
            "store/ledger/ledger.tar.gz",
        ] {
            assert!(!is_own(foreign), "{foreign}");
        }
    }
}
