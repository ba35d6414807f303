//! Measures the cost of merging blocks, by the CPU time of this process.

use std::path::{Path as FilePath, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use anyhow::{Result, ensure};
use clap::Args;
use futures::TryStreamExt;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore};
use serde::Serialize;
use vivace_block::{BlockReader, Metrics, ReaderConfig, write_block};
use vivace_compaction::{Compaction, CompactionInput, CompactionLimits, compact};
use vivace_model::block::BlockDescription;
use vivace_model::{Clock, Offset, OffsetRange, Partition, Sharding, SystemClock, TenantId};
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};

use crate::fresh;
use crate::process::{CpuSeconds, peak_bytes};
use crate::traffic::Traffic;

/// Spans per second of span time: the share of one of four partitions in 10,000.
const RATE: u64 = 2500;
/// With `--scattered`, one in this many requests goes to the next block.
const LATE_ONE_IN: usize = 3;
/// Path of the blocks in the folder.
const INPUTS: &str = "in";

/// The benchmark.
#[derive(Args, Debug)]
pub struct Merges {
    /// Folder for the blocks; emptied first, unless it is to be kept.
    #[arg(long, default_value = "target/bench-merge")]
    data: PathBuf,
    /// Merge the existing blocks of the folder.
    #[arg(long)]
    keep: bool,
    /// Blocks to merge.
    #[arg(long, default_value_t = 16)]
    blocks: u64,
    /// Spans of each.
    #[arg(long, default_value_t = 150_000)]
    spans: u64,
    /// Number of merges.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Put every third request into the next block, so that all row groups share traces with another block.
    #[arg(long)]
    scattered: bool,
}

/// The cost of merging some blocks.
#[derive(Clone, Debug, Serialize)]
struct MergeReport {
    /// Spans merged, in all rounds.
    spans: u64,
    /// Bytes of the inputs per span.
    bytes_in_per_span: f64,
    /// Bytes of the outputs per span.
    bytes_out_per_span: f64,
    cpu_seconds_per_million_spans: f64,
    spans_per_cpu_second: f64,
    /// Peak memory of the process, without what it used before the merges.
    memory_mib: f64,
}

impl Merges {
    /// Runs it, and returns the report as JSON.
    ///
    /// # Errors
    /// When the folder cannot be written, or merging fails.
    pub async fn run(&self) -> Result<String> {
        if self.keep {
            return Ok(serde_json::to_string_pretty(&merging(&self.data, self.rounds).await?)? + "\n");
        }
        fresh(&self.data)?;
        self.write_inputs()?;
        // Making the blocks takes more memory than merging them, so another process merges.
        let mut again = Command::new(std::env::current_exe()?);
        let output =
            again.args(std::env::args_os().skip(1)).arg("--keep").stderr(Stdio::inherit()).output()?;
        ensure!(output.status.success(), "merging ended with {}", output.status);
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Cuts one stream of requests into blocks, as an ingester does: some traces cross each border.
    fn write_inputs(&self) -> Result<()> {
        let folder = self.data.join(INPUTS);
        std::fs::create_dir_all(&folder)?;
        let (config, mut seen) = (BlockConfig::default(), DuplicateFilter::new(1));
        let mut blocks: Vec<OpenBlock> =
            (0..self.blocks).map(|_| OpenBlock::new(TenantId::default(), &config)).collect();
        let mut traffic = Traffic::new(self.blocks * self.spans, RATE, SystemClock.now().0);
        for (number, payload) in std::iter::from_fn(|| traffic.next_payload(self.spans)).enumerate() {
            for (index, request) in payload.requests.iter().enumerate() {
                let late = usize::from(self.scattered && index % LATE_ONE_IN == 0);
                let block = (number + late).min(blocks.len() - 1);
                blocks[block].append(request, &mut seen);
            }
        }
        for (number, block) in blocks.into_iter().filter(|block| !block.is_empty()).enumerate() {
            let file = write_block(&block.seal(), &description(), &config)?;
            std::fs::write(folder.join(format!("{number:06}")), file)?;
        }
        Ok(())
    }
}

/// Merges the blocks of the folder repeatedly. Memory is that of the whole process.
async fn merging(folder: &FilePath, rounds: usize) -> Result<MergeReport> {
    let store: Arc<dyn ObjectStore> = Arc::new(LocalFileSystem::new_with_prefix(folder)?);
    let listed: Vec<_> = store.list(Some(&Path::from(INPUTS))).try_collect().await?;
    let input = |meta: &ObjectMeta| CompactionInput { path: meta.location.clone(), file_bytes: meta.size };
    let mut inputs: Vec<CompactionInput> = listed.iter().map(input).collect();
    inputs.sort_by(|a, b| a.path.cmp(&b.path));
    let bytes_in: u64 = inputs.iter().map(|input| input.file_bytes).sum();
    let before = CpuSeconds::of("self")?;
    let memory = peak_bytes(std::process::id())?;
    let (mut merged, mut bytes_out) = (0, 0);
    for _ in 0..rounds {
        let reader = BlockReader::new(Arc::clone(&store), ReaderConfig::default(), Metrics::default());
        let limits = CompactionLimits {
            trace_rows_max: 500_000,
            group_bytes_max: 64 << 20,
            file_bytes_max: 256 << 20,
        };
        let (inputs, config) = (inputs.clone(), BlockConfig::default());
        let job = Compaction {
            elsewhere: Arc::default(),
            inputs,
            description: description(),
            config,
            limits,
            keep: None,
        };
        let mut number = 0;
        let name = || {
            number += 1;
            Path::from(format!("out/{number}"))
        };
        let outcome = compact(&reader, &store, job, name).await?;
        merged += outcome.rows_in;
        bytes_out += outcome.outputs.iter().map(|output| output.bytes).sum::<u64>();
    }
    let cpu = CpuSeconds::of("self")?.total() - before.total();
    Ok(MergeReport {
        spans: merged,
        bytes_in_per_span: bytes_in as f64 * rounds as f64 / merged as f64,
        bytes_out_per_span: bytes_out as f64 / merged as f64,
        cpu_seconds_per_million_spans: cpu / (merged as f64 / 1e6),
        spans_per_cpu_second: merged as f64 / cpu,
        memory_mib: (peak_bytes(std::process::id())? - memory) as f64 / f64::from(1 << 20),
    })
}

fn description() -> BlockDescription {
    BlockDescription {
        tenant: TenantId::default(),
        partition: Partition(0),
        sharding: Sharding::all(1),
        offsets: OffsetRange::new(Offset(0), Offset(1)),
        level: 1,
        created: SystemClock.now(),
    }
}
