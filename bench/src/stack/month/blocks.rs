//! Writes the blocks of a team with the ingester's block writer, since a process would date all of them today.
//! Guarantee: each block is written once, so an interrupted run goes on.

use std::fs;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context, Result, anyhow, ensure};
use prost::Message;
use vivace_block::write_block;
use vivace_ledger::BlockMeta;
use vivace_model::block::BlockDescription;
use vivace_model::{BlockId, Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};

use super::arrivals::Arrivals;
use super::team::{PARTITIONS, Period, Team};
use crate::CpuSeconds;

/// The copied day has only this partition.
const COPIED_PARTITION: Partition = Partition(0);
/// Each thread has a final block in memory, which takes gigabytes.
const THREADS_MAX: usize = 4;

/// The blocks of the periods of a [`Team`].
#[derive(Debug)]
pub(super) struct Blocks {
    folder: PathBuf,
    /// All that a running installation has.
    pub(super) live: Vec<BlockMeta>,
    /// Those of the copied day, and the one that stands in for later days.
    pub(super) copied: Vec<BlockMeta>,
    pub(super) stand_in: BlockMeta,
}

/// A block that may not be written yet.
struct Planned {
    period: Period,
    partition: Partition,
}

impl Blocks {
    /// Writes those that no earlier run has.
    pub(super) fn ensure(team: Team, arrivals: &Arrivals, folder: &Path) -> Result<Self> {
        fs::create_dir_all(folder)?;
        let folder = fs::canonicalize(folder)?;

        let live = plan([Vec::from_iter(team.oldest()), team.yesterday(), team.today()].concat());
        let in_copied_partition = |period| Planned { period, partition: COPIED_PARTITION };
        let copied: Vec<_> = team.copied_day().into_iter().map(in_copied_partition).collect();
        let stand_in = in_copied_partition(team.stand_in());

        let all = live.iter().chain(&copied).chain([&stand_in]);
        let missing: Vec<_> = all.filter(|block| !block.description_file(&folder).exists()).collect();
        if !missing.is_empty() {
            write_all(&missing, arrivals, &folder)?;
        }

        let read =
            |blocks: &[Planned]| blocks.iter().map(|block| block.read(&folder)).collect::<Result<Vec<_>>>();
        Ok(Self { live: read(&live)?, copied: read(&copied)?, stand_in: stand_in.read(&folder)?, folder })
    }

    pub(super) fn file_of(&self, block: &BlockMeta) -> PathBuf {
        file_of(block.id, &self.folder)
    }
}

impl Planned {
    fn created(&self) -> UnixNanos {
        UnixNanos::from_secs(self.period.seconds.end - 1)
    }

    fn id(&self) -> BlockId {
        // A UUID overwrites some bits of the first bytes.
        let mut unique = [0; 10];
        unique[4] = self.partition.0 as u8;
        unique[5] = self.period.level as u8;
        unique[6..].copy_from_slice(&(self.period.traffic_start as u32).to_be_bytes());
        BlockId::new(self.created(), unique)
    }

    /// It is written after the block.
    fn description_file(&self, folder: &Path) -> PathBuf {
        file_of(self.id(), folder).with_extension("json")
    }

    fn read(&self, folder: &Path) -> Result<BlockMeta> {
        let file = self.description_file(folder);
        serde_json::from_slice(&fs::read(&file)?).with_context(|| format!("{} is damaged", file.display()))
    }

    fn write(&self, arrivals: &Arrivals, folder: &Path) -> Result<()> {
        let config = BlockConfig::default();
        let mut open = OpenBlock::new(TenantId::default(), &config);

        let mut stored = 0;
        let spans = arrivals.during(&self.period, self.partition, |export| {
            // No span is sent twice, and a filter that stays small is quick.
            stored += open.append(&export.encode_to_vec(), &mut DuplicateFilter::new(1)).spans as u64;
        });
        ensure!(spans > 0, "a block has no spans: raise the rate");
        ensure!(stored == spans, "only {stored} of {spans} spans are valid");

        let seconds = &self.period.seconds;
        let description = BlockDescription {
            tenant: TenantId::default(),
            partition: self.partition,
            sharding: Sharding::all(PARTITIONS),
            offsets: OffsetRange::new(Offset(seconds.start), Offset(seconds.end)),
            level: self.period.level,
            created: self.created(),
        };
        let sealed = open.seal();
        let file = write_block(&sealed, &description, &config)?;
        let block = BlockMeta::new(self.id(), 0, description, sealed.stats, file.len() as u64);

        fs::write(file_of(block.id, folder), file)?;
        let unfinished = self.description_file(folder).with_extension("unfinished");
        fs::write(&unfinished, serde_json::to_vec(&block)?)?;
        Ok(fs::rename(unfinished, self.description_file(folder))?)
    }
}

fn plan(periods: Vec<Period>) -> Vec<Planned> {
    let of_period = |period: Period| {
        (0..PARTITIONS).map(move |number| Planned { period: period.clone(), partition: Partition(number) })
    };
    periods.into_iter().flat_map(of_period).collect()
}

fn write_all(blocks: &[&Planned], arrivals: &Arrivals, folder: &Path) -> Result<()> {
    let cpu_before = CpuSeconds::of("self")?.total();
    let next = AtomicUsize::new(0);
    let work = || -> Result<()> {
        loop {
            let number = next.fetch_add(1, Relaxed);
            let Some(block) = blocks.get(number) else { return Ok(()) };
            eprintln!("writing block {} of {}", number + 1, blocks.len());
            block.write(arrivals, folder)?;
        }
    };

    let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .try_for_each(|worker| worker.join().map_err(|_| anyhow!("writing a block panicked"))?)
    })?;

    eprintln!("the blocks took {:.0} CPU-seconds", CpuSeconds::of("self")?.total() - cpu_before);
    Ok(())
}

fn file_of(id: BlockId, folder: &Path) -> PathBuf {
    folder.join(format!("{id}.parquet"))
}
