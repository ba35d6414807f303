//! Lets a binary make its digests of the blocks, and keeps them with what they have cost. It knows none of their
//! formats.
//!
//! They are made in two steps: those of all live blocks, and those of the day that the month copies.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use vivace_ledger::BlockMeta;
use vivace_model::BlockId;

use super::subject::{Subject, files_below, link_all};
use crate::fresh;
use crate::process::{IDLE, metric, wait_idle};
use crate::stack::table::Row;
use crate::stored::live_blocks;

/// Replaced files are deleted at once, so that the folder has only live ones.
const NO_GRACE: [(&str, &str); 2] = [("VIVACE_COMPACTOR_GRACE", "0s"), ("VIVACE_COMPACTOR_LOOK_EVERY", "1s")];
/// How often a compactor may be idle although it has a backlog.
const PAUSES_MAX: usize = 100;

/// Two folders, each like `digests/` of a store.
#[derive(Debug)]
pub(super) struct Digests {
    pub(super) of_copied_day: PathBuf,
    pub(super) of_all: PathBuf,
}

/// What a step has done. It is written last, so that an interrupted step starts again.
#[derive(Debug, Deserialize, Serialize)]
struct Step {
    blocks: Vec<BlockId>,
    cpu_seconds: f64,
    peak_bytes: u64,
}

impl Digests {
    /// Makes those that no earlier run has, or with `again` all. The row says what they have cost.
    pub(super) async fn ensure(subject: &Subject<'_>, again: bool) -> Result<(Self, Row)> {
        let folder = subject.folder.join("digests");
        if again {
            fresh(&folder)?;
        }
        let digests = Self { of_copied_day: folder.join("copied"), of_all: folder.join("all") };

        let blocks = subject.blocks;
        let Step { cpu_seconds, peak_bytes, .. } =
            Step::ensure(subject, &blocks.live, &digests.of_all).await?;
        if !blocks.copied.is_empty() {
            let copied: Vec<_> = blocks.copied.iter().chain([&blocks.stand_in]).cloned().collect();
            Step::ensure(subject, &copied, &digests.of_copied_day).await?;
        }

        let files = files_below(&digests.of_all)?;
        let mut bytes = 0;
        for file in &files {
            bytes += fs::metadata(digests.of_all.join(file))?.len();
        }

        let spans: u64 = blocks.live.iter().map(|block| block.rows).sum();
        let cells = vec![
            ("files", files.len() as f64, 0),
            ("MB", bytes as f64 / 1e6, 1),
            ("bytes a span", bytes as f64 / spans as f64, 2),
            ("CPU-s", cpu_seconds, 1),
            ("CPU-s per million spans", cpu_seconds * 1e6 / spans as f64, 2),
            ("peak MiB", (peak_bytes >> 20) as f64, 0),
        ];

        let made = fs::metadata(digests.of_all.with_extension("json"))?.modified()?;
        let is_older = made < fs::metadata(&subject.binary.path)?.modified()?;
        let note = if is_older { "of an EARLIER BUILD: the part `digests` makes them again" } else { "" };
        Ok((
            digests,
            Row { table: "Digests of existing blocks", name: "all blocks".into(), cells, note: note.into() },
        ))
    }
}

impl Step {
    /// Makes the digests of these blocks, unless the folder has them.
    async fn ensure(subject: &Subject<'_>, blocks: &[BlockMeta], folder: &Path) -> Result<Self> {
        let ids: Vec<_> = blocks.iter().map(|block| block.id).collect();
        let file = folder.with_extension("json");
        if file.exists() {
            let step: Self = serde_json::from_slice(&fs::read(&file)?)?;
            if step.blocks == ids {
                return Ok(step);
            }
            fs::remove_file(&file)?;
        }

        eprintln!("making {}", folder.display());
        subject.install(blocks, None).await?;
        let server = subject.start(&NO_GRACE).await?;

        for pauses in 0.. {
            wait_idle(IDLE, || Ok(server.cpu()?.total())).await?;
            if metric(server.client(), "vivace_compactor_backlog_digests").await? == 0 {
                break;
            }
            ensure!(pauses < PAUSES_MAX, "the compactor does not finish: see {}", subject.folder.display());
        }

        let step = Self { blocks: ids, cpu_seconds: server.cpu()?.total(), peak_bytes: server.peak_bytes()? };
        server.kill()?;
        ensure!(live_blocks(&subject.store())?.len() == blocks.len(), "the compactor has merged blocks");

        fresh(folder)?;
        link_all(&subject.store().join("digests"), folder)?;
        fs::write(file, serde_json::to_vec(&step)?)?;
        Ok(step)
    }
}
