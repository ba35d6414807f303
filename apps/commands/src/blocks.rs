//! `vivace blocks`.

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, bail};
use vivace_cli::times::shown;
use vivace_cli::{print, print_error, times};
use vivace_model::duration_text::format_duration;
use vivace_model::quantity::bytes;
use vivace_model::{Partition, UnixNanos};
use vivace_operate::{BlockFilter, Bucket, duckdb, files, live_blocks};

use crate::arguments::{ago, tenant};
use crate::open::{bucket, bucket_in_use, require_partition};
use crate::settings::CommandSettings;

/// Arguments of the list.
#[derive(clap::Args, Clone, Debug)]
pub struct Arguments {
    /// Only blocks of this tenant.
    #[arg(long)]
    tenant: Option<String>,
    /// Only blocks of this partition.
    #[arg(long)]
    partition: Option<u32>,
    /// Only blocks that may have spans of this last period, such as `2h`.
    #[arg(long, value_parser = times::period, conflicts_with_all = ["start", "end"])]
    since: Option<Duration>,
    /// Start of the period, such as `now-1h`, `yesterday 14:05` or a Unix time.
    #[arg(long, value_parser = times::time, allow_hyphen_values = true)]
    start: Option<UnixNanos>,
    /// End of the period.
    #[arg(long, value_parser = times::time, allow_hyphen_values = true)]
    end: Option<UnixNanos>,
    /// Print the ledger's metadata of the blocks, as JSON.
    #[arg(long, conflicts_with_all = ["files", "duckdb"])]
    json: bool,
    /// Print the files of the blocks, one per line.
    #[arg(long, conflicts_with = "duckdb")]
    files: bool,
    /// Print SQL statements that create the view `spans` of the blocks in DuckDB.
    #[arg(long)]
    duckdb: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    let (start, end) = (arguments.since.map(ago).or(arguments.start), arguments.end);
    let range = (start.is_some() || end.is_some())
        .then(|| start.unwrap_or(UnixNanos(0))..end.unwrap_or(UnixNanos(u64::MAX)));
    let filter = BlockFilter { tenant: tenant(arguments.tenant.as_ref())?, range };
    let bucket = open(settings).await?;

    let only = arguments.partition.map(Partition);
    if let Some(partition) = only {
        require_partition(&bucket, partition, settings).await?;
    }

    let states = bucket.states(only).await?;
    let blocks = live_blocks(&states, &filter);
    let base = settings.locations.store_name()?;
    if blocks.is_empty() {
        let age = format_duration(settings.block_age_max);
        print_error(&match live_blocks(&states, &BlockFilter::default()).len() {
            0 if only.is_some() => "vivace: this partition has no block".to_owned(),
            0 => format!(
                "vivace: there is no block yet: the first comes {age} after the first span, or at shutdown"
            ),
            _ => "vivace: there are blocks, but none of this tenant or time".to_owned(),
        });
    }
    if arguments.json {
        let blocks: Vec<_> = blocks.iter().map(AsRef::as_ref).collect();
        return print(&format!("{}\n", serde_json::to_string_pretty(&blocks)?));
    }
    if arguments.files {
        return print(&files(&base, &blocks).map(|file| format!("{file}\n")).collect::<String>());
    }
    if arguments.duckdb {
        return print(&format!("{}\n", duckdb(&base, &blocks)));
    }
    let mut out = String::new();
    let (mut rows, mut size) = (0, 0);
    for block in &blocks {
        rows += block.rows;
        size += block.bytes;
        // Writing to a string does not fail.
        let _written = writeln!(
            out,
            "{}  {}  partition {}  level {}  {} spans  {}  {} .. {}",
            block.id,
            block.tenant,
            block.partition,
            block.level,
            block.rows,
            bytes(block.bytes),
            shown(block.start_min),
            shown(block.end_max)
        );
    }
    let _written = writeln!(
        out,
        "{} blocks, {rows} spans, {}; what was sent in the last minutes is not in blocks yet",
        blocks.len(),
        bytes(size)
    );
    print(&out)
}

async fn open(settings: &CommandSettings) -> Result<Bucket> {
    if settings.locations.storage_url.is_empty()
        && let Err(error) = bucket(settings)
    {
        bail!("{error:#}: run this where Vivace runs, or with its VIVACE_DATA_DIR or VIVACE_STORAGE_URL");
    }

    // An empty list would pass for an installation without traces.
    bucket_in_use(settings).await
}
