//! The options of `vivace-bench stack`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, ValueEnum, value_parser};

use crate::traffic::Batches;

/// The benchmark.
#[derive(Parser, Debug)]
pub struct Stack {
    /// A binary to measure, as PATH or NAME=PATH. With several, the tables have ratios to the first.
    #[arg(long = "binary", value_name = "BINARY", default_value = "target/release/vivace", value_parser = binary)]
    pub(super) binaries: Vec<Binary>,
    /// What to measure. Without `ingest`, queries read the blocks that the binary wrote in an earlier run.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "ingest,paced,zones,tenants,queries,scale,refresh,day"
    )]
    pub(super) parts: Vec<Part>,
    /// Folder that keeps the blocks and answers of each binary, below its name.
    #[arg(long, default_value = "target/bench-stack")]
    pub(super) data: PathBuf,
    /// Let all binaries read the blocks of this folder, such as target/bench-stack/previous.
    #[arg(long)]
    pub(super) blocks: Option<PathBuf>,
    /// The binary of Tempo 3 for the part `tempo`; by default the one on the PATH.
    #[arg(long)]
    pub(super) tempo: Option<PathBuf>,
    /// Run only the queries whose names contain one of these strings.
    #[arg(long, value_delimiter = ',')]
    pub(super) only: Vec<String>,
    /// A setting for all processes, as NAME=VALUE.
    #[arg(long = "set", value_name = "SETTING", value_parser = setting)]
    pub(super) settings: Vec<(String, String)>,
    /// Partitions of the spans topic.
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..))]
    pub(super) partitions: u32,
    /// Delay of each request to the store.
    #[arg(long, default_value = "30ms", value_parser = vivace_model::duration_text::read_duration)]
    pub(super) delay: Duration,
    /// Let the proxy answer the reads of queriers from files, so that MinIO takes no CPU time from them.
    #[arg(long)]
    pub(super) direct_reads: bool,
    /// One in this many reads of blocks has 30 times the delay; 0: none.
    #[arg(long, default_value_t = 0)]
    pub(super) slow_one_in: u64,
    /// Spans of `ingest`, 2,000 for each second of span time.
    #[arg(long, default_value_t = 6_000_000, value_parser = value_parser!(u64).range(1..))]
    pub(super) spans: u64,
    /// Spans of `day`.
    #[arg(long, default_value_t = 172_800_000)]
    pub(super) day_spans: u64,
    /// Kinds of requests. `paced` and `zones` send each, `ingest` the first.
    #[arg(long, value_delimiter = ',', default_value = "collector,sdk")]
    pub(super) batches: Vec<Batches>,
    /// Spans per second of `paced`, `zones`, `tenants` and `tempo`.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(1..))]
    pub(super) rate: u64,
    /// Seconds for which `paced`, `zones` and `tempo` measure. `tenants` sends three times as long.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..))]
    pub(super) seconds: u64,
    /// Seconds for which `paced` and `tempo` send before they measure, so that the broker has compiled its code.
    #[arg(long, default_value_t = 30)]
    pub(super) warm_up: u64,
    /// Tenants of `tenants`.
    #[arg(long, default_value_t = 200, value_parser = value_parser!(u64).range(1..))]
    pub(super) tenants: u64,
    /// Requests of each querier that the store serves at once in `scale`, which makes waiting the limit.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u16).range(1..))]
    pub(super) scale_requests: u16,
}

/// A part of the benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Part {
    /// Stores and merges spans at full speed, and keeps the blocks for the queries.
    Ingest,
    /// Sends at a steady rate, and not at all.
    Paced,
    /// Counts the bytes between three zones under the same load. It needs network namespaces.
    Zones,
    /// Counts the PUT requests for tenants of Zipf-distributed sizes.
    Tenants,
    /// First answers of a new querier.
    Queries,
    /// One querier against four.
    Scale,
    /// Refreshes of the start page.
    Refresh,
    /// `rate()` over as many spans as a day has.
    Day,
    /// A steady load and first answers, of Tempo 3 and then of Vivace.
    Tempo,
}

/// A binary, and its name in tables and folders.
#[derive(Clone, Debug)]
pub(super) struct Binary {
    pub(super) name: String,
    pub(super) path: PathBuf,
}

impl Stack {
    /// The default options for a binary, with a benchmark's own settings and those of its command line.
    pub(super) fn with_settings(
        binary: &Binary,
        own: &[(&str, &str)],
        command_line: &[(String, String)],
    ) -> Result<Self> {
        let defaults = Self::try_parse_from(["stack", &format!("--binary={}", binary.path.display())])?;
        Ok(Self { settings: with_settings(own, command_line), ..defaults })
    }

    pub(super) fn folder_of(&self, binary: &Binary) -> PathBuf {
        self.data.join(&binary.name)
    }

    pub(super) fn runs_query(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }
}

pub(super) fn binary(text: &str) -> Result<Binary> {
    let (name, path) = text.split_once('=').unwrap_or((text.rsplit('/').next().unwrap_or(text), text));
    Ok(Binary { name: name.to_owned(), path: std::fs::canonicalize(path)? })
}

pub(super) fn setting(text: &str) -> Result<(String, String)> {
    let (name, value) = text.split_once('=').context("write it as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Those of the command line come last, so that they override the benchmark's own.
pub(super) fn with_settings(
    own: &[(&str, &str)],
    command_line: &[(String, String)],
) -> Vec<(String, String)> {
    let own = own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    own.chain(command_line.iter().cloned()).collect()
}
