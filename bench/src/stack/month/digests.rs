//! Lets a binary make its digests and counts of the blocks, and keeps them with what they have cost.
//!
//! They are made in two steps: those of all live blocks, and those of the day that the month copies.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Result, ensure};
use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use serde::{Deserialize, Serialize};
use vivace_block::{BlockReader, ReaderConfig};
use vivace_ledger::{BlockMeta, Chain};
use vivace_memory::Governor;
use vivace_model::{BlockId, Clock, Partition, Random, Sharding, SystemClock, TenantId, UnixNanos};
use vivace_rollups::{Dependencies, Policy, RollupFolder, count_all};

use super::subject::{Subject, files_below, link_all, partitions_of};
use super::team::{DAY_SECONDS, MIDNIGHT, PARTITIONS};
use crate::fresh;
use crate::process::{IDLE, metric, wait_idle};
use crate::stack::data_set::TOPIC;
use crate::stack::table::Row;
use crate::stored::live_blocks;

/// The folder of counts, beside those of the partitions' digests.
pub(super) const COUNTS: &str = RollupFolder::NAME;
/// The copied day is counted in this partition, because counts tell a search where its slowest traces are.
pub(super) const FIRST_COPY: Partition = Partition(PARTITIONS);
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
        let digests = Self { of_copied_day: folder.join("first-copy"), of_all: folder.join("all") };

        let blocks = subject.blocks;
        let Step { cpu_seconds, peak_bytes, .. } =
            Step::ensure(subject, &blocks.live, &digests.of_all).await?;
        if !blocks.copied.is_empty() {
            let copied: Vec<_> = blocks.copied.iter().chain([&blocks.stand_in]).map(in_first_copy).collect();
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

/// A block of the copied day, as it is counted.
pub(super) fn in_first_copy(block: &BlockMeta) -> BlockMeta {
    BlockMeta { partition: FIRST_COPY, sharding: Sharding::all(PARTITIONS + 1), ..block.clone() }
}

/// Merges the last count files of each day, and makes those before yesterday coarse. A compactor waits with that until
/// they are old.
async fn settle_counts(folder: &Path, partitions: u32) -> Result<()> {
    let store: Arc<dyn ObjectStore> = Arc::new(LocalFileSystem::new_with_prefix(folder)?);
    let mut states = Vec::new();
    for partition in (0..partitions).map(Partition) {
        states.push(Chain::new(Arc::clone(&store), TOPIC, partition, Arc::new(SystemClock)).load().await?);
    }

    let dependencies = Dependencies {
        reader: BlockReader::new(Arc::clone(&store), ReaderConfig::default(), Default::default()),
        store,
        clock: Arc::new(SystemClock),
        random: Random::from_system(),
        memory: Governor::unlimited(),
        attributes: Vec::new(),
    };
    let fine_for = SystemClock.now().since(UnixNanos::from_secs(MIDNIGHT - DAY_SECONDS / 2));
    let policy = Policy { fine_for: Some(fine_for), ..Policy::default() };
    count_all(&dependencies, &TenantId::default(), &states, policy).await?;
    Ok(())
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
        let partitions = partitions_of(blocks).to_string();
        let settings = [&NO_GRACE[..], &[("VIVACE_TOPICS_PARTITIONS", partitions.as_str())]].concat();
        let server = subject.start(&settings).await?;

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

        Box::pin(settle_counts(&subject.store(), partitions_of(blocks))).await?;

        fresh(folder)?;
        link_all(&subject.store().join("digests"), folder)?;
        fs::write(file, serde_json::to_vec(&step)?)?;
        Ok(step)
    }
}
