//! Measures the data folder and its volume. All functions block.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tokio::time::Instant;
use vivace_model::BlockId;
use walkdir::WalkDir;

/// The ledger has most of the files, and grows slowly. Measuring it takes one part in this many of the time.
const LEDGER_PAUSE_TIMES: u32 = 1000;

/// The file system of a folder, without the space that only root may use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    pub(crate) size: u64,
    pub(crate) available: u64,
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

/// Bytes in the data folder.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    pub(crate) volume: Volume,
    /// Everything, also what has no field of its own: caches, orphans, unfinished and foreign files.
    pub(crate) total: u64,
    pub(crate) log: u64,
    pub(crate) ledger: u64,
    pub(crate) digests: u64,
    /// Files of live blocks, and of replaced or expired ones. Only the ledger tells them apart.
    pub(crate) live: u64,
    pub(crate) retired: u64,
}

/// Measures one data folder repeatedly.
#[derive(Clone, Debug)]
pub(crate) struct Meter {
    folder: PathBuf,
    ledger: u64,
    ledger_due: Instant,
}

impl Meter {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, ledger: 0, ledger_due: Instant::now() }
    }

    /// Makes the next measurement look at the ledger again.
    pub(crate) fn forget_ledger(&mut self) {
        self.ledger_due = Instant::now();
    }

    /// The usage without `live` and `retired`, and the size of each block's file.
    pub(crate) fn measure(&mut self) -> io::Result<(Usage, HashMap<BlockId, u64>)> {
        let [log, ledger, digests, blocks] =
            ["log", "store/ledger", "store/digests", "store/blocks"].map(|part| self.folder.join(part));
        let started = Instant::now();
        if started >= self.ledger_due {
            self.ledger = walk(&ledger, None, |_, _| {})?;
            self.ledger_due = started + started.elapsed() * LEDGER_PAUSE_TIMES;
        }
        let (mut usage, mut files) = (Usage { ledger: self.ledger, ..Usage::default() }, HashMap::new());
        let rest = walk(&self.folder, Some(&ledger), |path, bytes| {
            if path.starts_with(&blocks) {
                files.extend(block_of(path).map(|id| (id, bytes)));
            } else if path.starts_with(&digests) {
                usage.digests += bytes;
            } else if path.starts_with(&log) {
                usage.log += bytes;
            }
        })?;
        Ok((Usage { total: rest + self.ledger, volume: Volume::of(&self.folder)?, ..usage }, files))
    }
}

fn block_of(file: &Path) -> Option<BlockId> {
    file.file_name()?.to_str()?.strip_suffix(".parquet")?.parse().ok()
}

/// Visits everything below a folder but `skipped`, and returns the sum of the sizes.
fn walk(folder: &Path, skipped: Option<&Path>, mut visit: impl FnMut(&Path, u64)) -> io::Result<u64> {
    let mut sum = 0;
    for entry in WalkDir::new(folder).into_iter().filter_entry(|entry| Some(entry.path()) != skipped) {
        match entry.and_then(|entry| Ok((entry.metadata()?, entry))).map_err(io::Error::from) {
            Ok((metadata, entry)) => {
                // A small file takes a whole page, and some file systems allocate late.
                let bytes = metadata.len().max(metadata.blocks() * 512);
                visit(entry.path(), bytes);
                sum += bytes;
            }
            // Files are deleted meanwhile, and only root may read lost+found.
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(sum)
}
