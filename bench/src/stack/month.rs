//! Measures first answers over all days of a team, before and after digests, and what making digests costs.
//! Owns: the options, the order of the parts, and the settings under which old blocks stay as they are.

mod blocks;
mod team;
mod tempo;
mod views;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Args, Parser, ValueEnum, value_parser};
use object_store::local::LocalFileSystem;
use vivace_model::{Clock, SystemClock};

use self::blocks::Written;
use self::team::{BLOCK_SECONDS, NOW, PARTITIONS, SECOND, STORED_UNTIL, Team};
use self::tempo::Tempo;
use super::data_set::{DataSet, TEAM_RATE, digest_files};
use super::ingest;
use super::installation::Installation;
use super::options::{Stack, setting};
use super::queries::Queries;
use super::requests::Query;
use super::table::{Row, Tables};
use crate::beside::on_path;
use crate::process::{BUSY_MAX, IDLE, wait_idle};
use crate::stored::live_blocks;
use crate::traffic::Traffic;
use crate::{Server, fresh};

const WRITE_DIGESTS: &str = "VIVACE_COMPACTOR_DIGESTS_ENABLED";
const PARTITION_RATE: u64 = TEAM_RATE / PARTITIONS as u64;
/// Replaced files are deleted at once, so that the bucket's size is that of the live ones.
const NO_GRACE: [(&str, &str); 2] = [("VIVACE_COMPACTOR_GRACE", "0s"), ("VIVACE_COMPACTOR_LOOK_EVERY", "2s")];
/// Recent data stays recent, and earlier releases answer at all.
const QUERY_SETTINGS: [(&str, &str); 4] = [
    ("VIVACE_INGESTER_BLOCK_AGE_MAX", "1h"),
    ("VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT", "5m"),
    ("VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX", "0s"),
    ("VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX", "0s"),
];

/// The benchmark.
#[derive(Args, Debug)]
pub struct Month {
    /// The binary to measure.
    #[arg(long, default_value = "target/dist/vivace")]
    binary: PathBuf,
    /// The binary of the rows "before"; by default the same one, without digests.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// The binary of Tempo 3; by default `tempo` on the PATH.
    #[arg(long)]
    tempo: Option<PathBuf>,
    /// Tempo has stored and merged its spans when it has been idle for this time.
    #[arg(long, default_value = "5m", value_parser = humantime::parse_duration)]
    tempo_settle: Duration,
    /// What to measure. Without `digests`, `after` reads the digests of an earlier run.
    #[arg(long, value_delimiter = ',', default_value = "digests,before,after,tempo,ingest")]
    parts: Vec<MonthPart>,
    /// Folder that keeps the blocks, digests and answers of each size.
    #[arg(long, default_value = "target/bench-month")]
    data: PathBuf,
    /// The sizes, in spans per second.
    #[arg(long, value_delimiter = ',', default_value = "200,2000", value_parser = value_parser!(u64).range(1..))]
    rates: Vec<u64>,
    /// Most blocks have one in this many traces. With 1, 2,000 spans a second take 114 GB.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u64).range(1..))]
    thinning: u64,
    /// Days that are kept and queried.
    #[arg(long, default_value_t = 14, value_parser = value_parser!(u64).range(1..=400))]
    days: u64,
    /// Spans of `ingest`. The default fills a block that is merged twice.
    #[arg(long, default_value_t = PARTITION_RATE * BLOCK_SECONDS[2], value_parser = value_parser!(u64).range(1..))]
    ingest_spans: u64,
    /// Delay of each request to the store.
    #[arg(long, default_value = "30ms", value_parser = humantime::parse_duration)]
    delay: Duration,
    /// Run only the queries whose names contain one of these strings.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// A setting for all processes of Vivace, as NAME=VALUE.
    #[arg(long = "set", value_name = "SETTING", value_parser = setting)]
    settings: Vec<(String, String)>,
}

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum MonthPart {
    /// The compactor makes the digests of all blocks.
    Digests,
    /// First answers without digests.
    Before,
    /// First answers with digests, and the views of the web page.
    After,
    /// First answers of Tempo, if it is installed.
    Tempo,
    /// CPU time and bytes from OTLP to merged blocks, without and with digests.
    Ingest,
}

impl Month {
    /// Runs the parts for each size, and passes the tables to `print`, also if a part fails.
    ///
    /// # Errors
    /// When a process does not start, a query with digests fails, or two answers to a query differ.
    pub async fn run(&self, print: impl Fn(&str)) -> Result<()> {
        let mut answers_differ = false;
        for &rate in self.rates.iter().filter(|_| self.parts != [MonthPart::Ingest]) {
            let mut tables = Tables::default();
            let team = Team { rate, thinning: self.thinning, days: self.days };
            let measured = Box::pin(self.measure_size(team, &mut tables, &print)).await;
            print(&tables.to_string());
            measured?;
            ensure!(!tables.has_failed("after"), "a query failed");
            answers_differ |= tables.answers_differ;
        }
        if self.parts.contains(&MonthPart::Ingest) {
            print(&format!("\n## Ingest\n{}", Box::pin(self.measure_ingest()).await?));
        }
        ensure!(!answers_differ, "answers differ: compare {}/*/*/answers", self.data.display());
        Ok(())
    }

    async fn measure_size(&self, team: Team, tables: &mut Tables, print: &impl Fn(&str)) -> Result<()> {
        let Team { rate, thinning, days } = team;
        let folder = self.data.join(format!("rate-{rate}-thinning-{thinning}-days-{days}"));
        let Written { blocks, needle } = Written::ensure(team, &folder)?;
        let mut queries = Vec::from(Query::month(&needle.trace_id, &needle.request_id));
        let mut data = DataSet::of(&folder, PARTITIONS, &blocks, needle.request_id).await?.read_locally();
        let (spans, megabytes, blocks) = (data.spans(), data.bytes() / 1_000_000, blocks.len());
        print(&format!(
            "\n## {rate} spans a second for {days} days, thinned 1:{thinning}\n\n\
             {spans} spans and {megabytes} MB in {blocks} blocks.\n"
        ));
        let [before, after] = self.before_and_after(&folder, &QUERY_SETTINGS)?;
        queries.retain(|query| after.runs_query(query.name));
        if self.parts.contains(&MonthPart::Digests) {
            tables.add(&after.binaries[0], self.make_digests(team, &data, &folder).await?);
        }
        for (part, options) in [(MonthPart::Before, before), (MonthPart::After, after)] {
            if !self.parts.contains(&part) {
                continue;
            }
            if part == MonthPart::After {
                data = data.with_digests().await?;
            }
            let installation = Installation::start(&options, &options.binaries[0], PARTITIONS).await?;
            let mut reader = Queries::start(&installation, &data, tables).await?;
            reader.add_recent(recent(team)).await?;
            for query in &queries {
                reader.first_answer(query, &team.range()).await?;
            }
            if part == MonthPart::After {
                views::measure(&mut reader, team.range()).await?;
            }
        }
        if self.parts.contains(&MonthPart::Tempo)
            && let Err(error) = self.measure_tempo(team, &queries, tables).await
        {
            print(&format!("Tempo is not measured: {error:#}.\n"));
        }
        Ok(())
    }

    /// Lets one process work on the folder until it is idle.
    async fn make_digests(&self, team: Team, data: &DataSet, folder: &Path) -> Result<Row> {
        let store = fs::canonicalize(folder.join("store"))?;
        fresh(&store.join("digests"))?;
        // The compactor sees the blocks as it would at the time of the queries, and as if none were thinned.
        let since =
            |time: u64| format!("{}s", SystemClock.now().as_secs().saturating_sub(time) + BUSY_MAX.as_secs());
        let (settle_after, retention) = (since(NOW), since(team.range().start));
        // Unmerged blocks are not thinned, and would be merged if together they had the target size.
        let block_bytes =
            ((256 << 20) / team.thinnings()[1]).max(team.rate.max(TEAM_RATE) * 8192).to_string();
        let own = [
            ("VIVACE_COMPACTOR_SETTLE_AFTER", settle_after.as_str()),
            // The ledger ends long ago, which looks like a clock that is ahead.
            ("VIVACE_COMPACTOR_CLOCK_TRUSTED", "true"),
            ("VIVACE_COMPACTOR_LEVELS_MAX", "2"),
            ("VIVACE_COMPACTOR_RETENTION", &retention),
            ("VIVACE_COMPACTOR_BLOCK_BYTES_MAX", &block_bytes),
            ("VIVACE_TOPICS_PARTITIONS", &PARTITIONS.to_string()),
        ];
        let server =
            Server::start(&self.binary, folder, &self.settings(&[&own[..], &NO_GRACE].concat())).await?;
        wait_idle(IDLE, || Ok(server.cpu()?.total())).await?;
        ensure!(
            live_blocks(&store)?.len() == data.blocks.len(),
            "blocks were merged: delete {}",
            folder.display()
        );
        let files = digest_files(&LocalFileSystem::new_with_prefix(store)?).await?;
        ensure!(!files.is_empty(), "no digest was made: see {}.log", folder.display());
        let cells = vec![
            ("files", files.len() as f64, 0),
            ("MB", files.iter().map(|file| file.size).sum::<u64>() as f64 / 1e6, 1),
            ("CPU-s", server.cpu()?.total(), 1),
            ("peak MiB", (server.peak_bytes()? >> 20) as f64, 0),
        ];
        Ok(Row { table: "Digests of existing blocks", name: "all days".into(), cells, note: String::new() })
    }

    async fn measure_tempo(&self, team: Team, queries: &[Query], tables: &mut Tables) -> Result<()> {
        let binary = self.tempo.clone().or_else(|| on_path(&["tempo"]));
        let options = self.stack("Tempo", &binary.context("it is not installed")?)?;
        let installation = Installation::start(&options, &options.binaries[0], PARTITIONS).await?;
        let mut tempo = Tempo::start(&installation, &self.data.join("Tempo")).await?;
        tempo.fill(team, recent(team), self.tempo_settle).await?;
        for query in queries.iter().filter(|query| query.is_of_tempo()) {
            tempo.first_answer(query, team, tables).await?;
        }
        Ok(())
    }

    /// One partition of the team at its full rate.
    async fn measure_ingest(&self) -> Result<Tables> {
        let mut tables = Tables::default();
        // Span time passes faster than the clock, and a compactor that is behind would take more inputs.
        let settings = [("VIVACE_COMPACTOR_LOOK_EVERY", "2s"), ("VIVACE_COMPACTOR_INPUTS_MAX", "8")];
        for options in self.before_and_after(&self.data.join("ingest"), &settings)? {
            let options = Stack { partitions: 1, spans: self.ingest_spans, ..options };
            let binary = &options.binaries[0];
            tables.add(binary, ingest::full_speed(&options, binary, PARTITION_RATE).await?);
        }
        Ok(tables)
    }

    fn before_and_after(&self, folder: &Path, settings: &[(&str, &str)]) -> Result<[Stack; 2]> {
        let before = self.stack("before", self.baseline.as_ref().unwrap_or(&self.binary))?;
        let mut both = [before, self.stack("after", &self.binary)?].map(|options| Stack {
            data: folder.to_owned(),
            settings: self.settings(settings),
            ..options
        });
        if self.baseline.is_none() {
            both[0].settings.push((WRITE_DIGESTS.into(), "false".into()));
        }
        Ok(both)
    }

    /// The options of `vivace-bench stack` for one binary.
    fn stack(&self, name: &str, binary: &Path) -> Result<Stack> {
        let defaults = Stack::try_parse_from(["stack", &format!("--binary={name}={}", binary.display())])?;
        Ok(Stack { delay: self.delay, only: self.only.clone(), ..defaults })
    }

    fn settings(&self, own: &[(&str, &str)]) -> Vec<(String, String)> {
        own.iter().map(|&(name, value)| (name.into(), value.into())).chain(self.settings.clone()).collect()
    }
}

/// The spans that are in no block yet.
fn recent(team: Team) -> Traffic {
    Traffic::seeded(NOW, (NOW - STORED_UNTIL) * team.rate, team.rate, NOW * SECOND)
}
