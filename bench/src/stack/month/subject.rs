//! A binary that is measured on the blocks of a team, and the data folder in which it runs.
//! Guarantee: it gets only links to the blocks, so nothing that it deletes is lost.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use vivace_ledger::BlockMeta;
use vivace_model::{Clock, SystemClock};

use super::blocks::Blocks;
use super::team::{LEVEL_MAX, MIDNIGHT, PARTITIONS, Team};
use crate::stack::data_set::write_ledger;
use crate::stack::options::{Binary, with_settings};
use crate::{Server, fresh};

/// Recent data stays recent during a run.
pub(super) const KEEP_RECENT: (&str, &str) = ("VIVACE_INGESTER_BLOCK_AGE_MAX", "24h");

/// A binary, and its data.
#[derive(Debug)]
pub(super) struct Subject<'a> {
    pub(super) binary: &'a Binary,
    pub(super) team: Team,
    pub(super) blocks: &'a Blocks,
    /// Keeps its digests and answers.
    pub(super) folder: PathBuf,
    /// Those of the command line.
    pub(super) settings: &'a [(String, String)],
}

impl Subject<'_> {
    /// Makes a new data folder with these blocks, and with the digests of a folder.
    pub(super) async fn install(&self, blocks: &[BlockMeta], digests: Option<&Path>) -> Result<()> {
        fresh(&self.data_folder())?;
        let store = self.store();

        for block in blocks {
            link(&self.blocks.file_of(block), &store.join(block.path().as_ref()))?;
        }
        if let Some(digests) = digests {
            link_all(digests, &store.join("digests"))?;
        }
        list(blocks, partitions_of(blocks), &LocalFileSystem::new_with_prefix(store)?).await
    }

    /// The store of its data folder.
    pub(super) fn store(&self) -> PathBuf {
        self.data_folder().join("store")
    }

    fn data_folder(&self) -> PathBuf {
        self.folder.join("server")
    }

    /// Starts one process with all stages, under whose settings the blocks stay as they are.
    pub(super) async fn start(&self, more: &[(&str, &str)]) -> Result<Server> {
        // Yesterday has settled and today has not, whenever this runs.
        let settle_after = format!("{}s", SystemClock.now().as_secs().saturating_sub(MIDNIGHT));
        let own = [
            KEEP_RECENT,
            ("VIVACE_MEMORY_LIMIT", "2GiB"),
            ("VIVACE_TOPICS_PARTITIONS", &PARTITIONS.to_string()),
            ("VIVACE_COMPACTOR_SETTLE_AFTER", &settle_after),
            ("VIVACE_COMPACTOR_LEVELS_MAX", &LEVEL_MAX.to_string()),
            ("VIVACE_COMPACTOR_BLOCK_BYTES_MAX", &self.team.block_bytes_max().to_string()),
            ("VIVACE_COMPACTOR_RETENTION", "0s"),
            // The ledger ends long ago, which looks like a clock that is ahead.
            ("VIVACE_COMPACTOR_CLOCK_TRUSTED", "true"),
        ];
        let settings = with_settings(&[&own, more].concat(), self.settings);

        // With these, a person can start the same server, to look at its page or to profile it.
        let lines: Vec<_> = settings.iter().map(|(name, value)| format!("{name}={value}\n")).collect();
        fs::write(self.data_folder().with_extension("env"), lines.concat())?;

        Server::start(&self.binary.path, &self.data_folder(), &settings).await
    }
}

/// The number of partitions of an installation with these blocks.
pub(super) fn partitions_of(blocks: &[BlockMeta]) -> u32 {
    blocks.iter().map(|block| block.partition.0 + 1).fold(PARTITIONS, u32::max)
}

/// Writes the ledger of a store that has these blocks.
pub(super) async fn list(blocks: &[BlockMeta], partitions: u32, store: &dyn ObjectStore) -> Result<()> {
    let blocks: Vec<_> = serde_json::from_value(serde_json::to_value(blocks)?)?;
    write_ledger(store, partitions, &blocks).await
}

/// Links all files below a folder into another. A store replaces files instead of changing them, so both stay apart.
pub(super) fn link_all(from: &Path, to: &Path) -> Result<()> {
    files_below(from)?.iter().try_for_each(|file| link(&from.join(file), &to.join(file)))
}

/// The paths of all files, relative to the folder.
pub(super) fn files_below(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("failed to list {}", folder.display()))? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());

        if entry.file_type()?.is_dir() {
            files.extend(files_below(&entry.path())?.iter().map(|file| name.join(file)));
        } else {
            files.push(name);
        }
    }
    Ok(files)
}

fn link(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to.parent().context("a file has no folder")?)?;
    fs::hard_link(from, to).with_context(|| format!("failed to link {}", from.display()))
}
