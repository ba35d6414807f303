//! Vivace beside the other tracing backends that are installed: the same spans, lookups and searches for each in turn.
//! Guarantee: it installs nothing, and a system that fails ends only its own column.
//!
//! Each system is one process with a local folder and nearly default settings. It gets the same spans at full speed and
//! time to merge, and is restarted before lookups and searches.
//!
//! The systems do not do the same work:
//!
//! - An acknowledgement may mean that spans are on disk, or only in memory.
//! - Vivace returns summaries of the newest 20 traces. Tempo may stop at any 20, and Jaeger's API returns full
//!   traces as JSON.
//! - Vivace's repeated searches use its result cache. Tempo's would need memcached or Redis.
//! - Tempo cuts blocks by the clock, so ingest at full speed gives it unusual blocks.

mod api;
mod instance;
mod systems;
mod table;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use clap::Args;
use tokio::time::sleep;
use vivace_model::{Clock, SystemClock};

use self::api::{SEARCHES, Search};
pub(crate) use self::instance::Instance;
pub(crate) use self::systems::TEMPO_ON_KAFKA;
use self::systems::{JAEGER, System, TEMPO, VICTORIA_TRACES, VIVACE};
use self::table::{Column, table};
use crate::process::wait_idle;
use crate::quantile;
use crate::traffic::Traffic;

/// Seconds that the spans cover.
const DATA_SECONDS: u64 = 70 * 60;
/// Seconds that a search covers.
const RANGE_SECONDS: u64 = 300;
/// The ranges, by the seconds from their end to that of the data.
const AGES: [(&str, u64); 2] = [("newest", 0), ("an hour back", 3600)];

/// The benchmark.
#[derive(Args, Debug)]
pub struct Beside {
    /// The binary of Vivace.
    #[arg(long, default_value = "target/release/vivace")]
    binary: PathBuf,
    /// The binary of Tempo 3; by default `tempo` on the PATH.
    #[arg(long)]
    tempo: Option<PathBuf>,
    /// The binary of VictoriaTraces; by default `victoria-traces` or `victoria-traces-prod` on the PATH.
    #[arg(long)]
    victoria_traces: Option<PathBuf>,
    /// The binary of Jaeger 2; by default `jaeger` on the PATH.
    #[arg(long)]
    jaeger: Option<PathBuf>,
    /// Folder in which each system gets a folder of its name; that one is emptied first.
    #[arg(long, default_value = "target/bench-beside")]
    data: PathBuf,
    /// Spans to send. They cover 70 minutes.
    #[arg(long, default_value_t = 3_000_000, value_parser = clap::value_parser!(u64).range(DATA_SECONDS..))]
    spans: u64,
    /// Seconds that each system gets at least to store the spans, after the last acknowledgement.
    #[arg(long, default_value_t = 300)]
    settle: u64,
    /// Runs of each search after the first.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
}

impl Beside {
    /// Runs it, and passes each part of the result to `print` as soon as it is known.
    pub async fn run(&self, print: impl Fn(&str)) {
        let find = |named: &Option<PathBuf>, programs: &[&str]| named.clone().or_else(|| on_path(programs));
        let systems = [
            (&VIVACE, Some(self.binary.clone())),
            (&TEMPO, find(&self.tempo, &["tempo"])),
            (&VICTORIA_TRACES, find(&self.victoria_traces, &["victoria-traces", "victoria-traces-prod"])),
            (&JAEGER, find(&self.jaeger, &["jaeger"])),
        ];
        let mut columns = Vec::new();
        for (system, binary) in systems {
            let mut column = Column::new(system.name);
            let outcome = match binary {
                None => "not installed".to_owned(),
                Some(binary) => match self.measure(system, &binary, &mut column, &print).await {
                    Ok(()) => "ran to the end".to_owned(),
                    Err(error) => format!("failed: {error:#}"),
                },
            };
            column.set("outcome", &outcome);
            columns.push(column);
        }
        print(&format!("## Results\n\n{}", table(&columns).trim_end()));
    }

    async fn measure(
        &self,
        system: &'static System,
        binary: &Path,
        column: &mut Column,
        print: &impl Fn(&str),
    ) -> Result<()> {
        let mut instance = Instance::new(system, binary, self.data.join(system.name))?;
        print(&format!("## {}\n\n{}", system.name, instance.describe().await?));
        instance.start().await?;
        instance.wait_for_receiver().await?;
        instance.client.detect().await?;
        // The spans end now, so that they are equally old for each system.
        let end = SystemClock.now().0;
        let traffic = Traffic::new(self.spans, self.spans / DATA_SECONDS, end);
        let sampled = self.ingest(&mut instance, traffic, column).await?;
        instance.start().await?;
        if let Err(error) = lookups(&instance, &sampled, column).await {
            column.set("traces that came back complete", &format!("failed: {error:#}"));
        }
        for search in &SEARCHES {
            for (age, seconds) in AGES {
                instance.kill()?;
                instance.start().await?;
                let end = end / 1_000_000_000 - seconds;
                let cell = self.search(&instance, search, &(end - RANGE_SECONDS..end)).await;
                let row = format!("{}, {age}: first / repeated ms (traces)", search.name);
                column.set(&row, &cell.unwrap_or_else(|error| format!("failed: {error:#}")));
            }
        }
        instance.kill()
    }

    /// Sends the spans, and stops the system once it has settled. Returns the number of spans of some traces.
    async fn ingest(
        &self,
        instance: &mut Instance,
        traffic: Traffic,
        column: &mut Column,
    ) -> Result<BTreeMap<[u8; 16], usize>> {
        let before = instance.cpu_seconds()?;
        let traffic = traffic.send(instance.otlp()).await?;
        let spans = traffic.spans as f64;
        let per_million = |cpu_seconds: f64| format!("{:.1}", (cpu_seconds - before) / (spans / 1e6));
        column.set("spans acknowledged", &traffic.spans.to_string());
        column.set(
            "CPU-seconds per million spans, to the last acknowledgement",
            &per_million(instance.cpu_seconds()?),
        );
        self.settle(instance).await?;
        column.set("CPU-seconds per million spans, when settled", &per_million(instance.cpu_seconds()?));
        column.set("peak memory, MiB", &(instance.peak_bytes()? >> 20).to_string());
        instance.stop().await?;
        let (all, store) = instance.disk_bytes()?;
        column.set("bytes on disk per span", &format!("{:.1}", all as f64 / spans));
        column.set("of which in the long-term store", &format!("{:.1}", store as f64 / spans));
        Ok(traffic.sampled)
    }

    /// Waits for the timers that flush, and then until the process is idle for a tenth of that time.
    async fn settle(&self, instance: &Instance) -> Result<()> {
        sleep(Duration::from_secs(self.settle)).await;
        wait_idle(Duration::from_secs((self.settle / 10).max(1)), || instance.cpu_seconds()).await
    }

    async fn search(&self, instance: &Instance, search: &Search, range: &Range<u64>) -> Result<String> {
        let first = instance.client.search(search, range).await?;
        let mut repeated = Vec::new();
        for _ in 0..self.rounds {
            repeated.push(instance.client.search(search, range).await?.millis);
        }
        repeated.sort_by(f64::total_cmp);
        Ok(format!("{:.1} / {:.1} ({})", first.millis, quantile(&repeated, 0.5), first.found))
    }
}

/// Looks up each trace once, and compares its number of spans with what was sent.
async fn lookups(
    instance: &Instance,
    sampled: &BTreeMap<[u8; 16], usize>,
    column: &mut Column,
) -> Result<()> {
    let mut traces: Vec<_> = sampled.iter().collect();
    // Sort ids by their last bytes, or consecutive lookups would share the pages of files.
    traces.sort_unstable_by_key(|(id, _)| u128::from_le_bytes(**id));
    let (mut millis, mut complete) = (Vec::new(), 0);
    for (id, spans) in traces {
        let answer = instance.client.trace(id).await?;
        millis.push(answer.millis);
        complete += usize::from(answer.found == *spans);
    }
    millis.sort_by(f64::total_cmp);
    column.set(
        "trace by id, p50 / p99 ms",
        &format!("{:.1} / {:.1}", quantile(&millis, 0.5), quantile(&millis, 0.99)),
    );
    column.set("traces that came back complete", &format!("{complete} of {}", sampled.len()));
    Ok(())
}

pub(crate) fn on_path(programs: &[&str]) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    let mut files = std::env::split_paths(&path)
        .flat_map(|folder| programs.iter().map(move |program| folder.join(program)));
    files.find(|file| file.is_file())
}
