//! The options of `vivace-bench month`.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, ValueEnum, value_parser};

use super::team::{PARTITIONS, RATE_MIN, Team};
use crate::stack::data_set::TEAM_RATE;
use crate::stack::options::{Binary, Stack, setting};

/// The names of the binaries in tables and folders.
pub(super) const BEFORE: &str = "before";
const AFTER: &str = "after";
pub(super) const PARTITION_RATE: u64 = TEAM_RATE / PARTITIONS as u64;

/// The benchmark.
#[derive(Args, Debug)]
pub struct Month {
    /// The binary of the rows "after".
    #[arg(long, default_value = "target/release/vivace")]
    binary: PathBuf,
    /// The binary of the rows "before". Without it, answers are compared with those that it gave in an earlier run.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Measure only the baseline.
    #[arg(long, requires = "baseline")]
    only_baseline: bool,
    /// What to measure.
    #[arg(long, value_delimiter = ',', default_value = "folder,bucket,month,scans,ingest")]
    pub(super) parts: Vec<MonthPart>,
    /// Ask only the questions whose names contain one of these strings. `=map` is the one of that name.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Do not ask the questions whose names contain one of these strings.
    #[arg(long, value_delimiter = ',')]
    skip: Vec<String>,
    /// Ask only the questions that have an aim. The others include all that may scan until their timeout.
    #[arg(long)]
    pub(super) only_aims: bool,
    /// Folder that keeps the blocks of each size, and the digests and answers of each binary.
    #[arg(long, default_value = "target/bench-month")]
    pub(super) data: PathBuf,
    /// Spans per second. With the default, the blocks take about 12 GB.
    #[arg(long, default_value_t = TEAM_RATE, value_parser = value_parser!(u64).range(RATE_MIN..))]
    rate: u64,
    /// Hours of a day. With fewer, a higher rate fits the disk.
    #[arg(long, default_value_t = 24, value_parser = value_parser!(u64).range(1..=24))]
    hours: u64,
    /// Days of the month. With 1 there is none.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..=100))]
    days: u64,
    /// Spans of `ingest`. The default fills a block that is merged twice.
    #[arg(long, default_value_t = 3_840_000, value_parser = value_parser!(u64).range(1..))]
    pub(super) ingest_spans: u64,
    /// Delay of each request to the bucket.
    #[arg(long, default_value = "30ms", value_parser = vivace_model::duration_text::read_duration)]
    delay: Duration,
    /// A setting for all processes of Vivace, as NAME=VALUE.
    #[arg(long = "set", value_name = "SETTING", value_parser = setting)]
    pub(super) settings: Vec<(String, String)>,
}

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum MonthPart {
    /// Only writes the blocks. All parts but `ingest` write those that are missing.
    Blocks,
    /// Each binary makes its digests again. All later parts but `ingest` make them if they are missing.
    Digests,
    /// First answers over a day, of one process on a local folder.
    Folder,
    /// First answers over a day, of a process for each stage on Kafka and a delayed bucket.
    Bucket,
    /// The same over a month.
    Month,
    /// Scans of a day beside DuckDB, if that is installed.
    Scans,
    /// CPU time and bytes from OTLP to merged blocks.
    Ingest,
}

impl Month {
    pub(super) fn has(&self, part: MonthPart) -> bool {
        self.parts.contains(&part)
    }

    pub(super) const fn team(&self) -> Team {
        Team { rate: self.rate, hours: self.hours, days: self.days }
    }

    /// The baseline comes first.
    pub(super) fn binaries(&self) -> Result<Vec<Binary>> {
        let before = self.baseline.as_ref().map(|path| (BEFORE, path));
        let after = (!self.only_baseline).then_some((AFTER, &self.binary));

        let binary = |(name, path): (&str, &PathBuf)| {
            let path =
                fs::canonicalize(path).with_context(|| format!("failed to find {}", path.display()))?;
            Ok(Binary { name: name.to_owned(), path })
        };
        before.into_iter().chain(after).map(binary).collect()
    }

    pub(super) fn asks(&self, name: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_prefix('=') {
            Some(whole_name) => name == whole_name,
            None => name.contains(pattern),
        };
        (self.only.is_empty() || self.only.iter().any(matches)) && !self.skip.iter().any(matches)
    }

    /// The options of `vivace-bench stack` for a binary.
    pub(super) fn stack(&self, binary: &Binary, own: &[(&str, &str)]) -> Result<Stack> {
        let defaults = Stack::with_settings(binary, own, &self.settings)?;
        Ok(Stack { delay: self.delay, data: self.data.join("ingest"), ..defaults })
    }
}
