//! `vivace-bench`: sends load, or runs all benchmarks against its own server and prints the results.
#![allow(clippy::print_stdout, reason = "printing results is what this program is for")]

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Args, Parser, Subcommand};
use vivace_allocator as _;
use vivace_api::Client;
use vivace_api::messages::TagValuesV2;
use vivace_bench::{
    Beside, Company, Formats, LoadOptions, LookFor, Lookups, Merges, MetricsReceiver, Month, NOISY, Needles,
    Noise, Payload, QUIET, SearchCase, SearchReport, Server, Stack, Watch, WatchTenants, cases,
    compare_codecs, fresh, freshness, send, settings, stored, wait_stored,
};
use vivace_model::{Clock, SystemClock};

#[derive(Parser)]
#[command(about = "Load generator and whole-system benchmark of Vivace")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Sends traces of the sample shop to an OTLP gRPC endpoint and prints the result.
    Load {
        /// The endpoint.
        #[arg(long, default_value = "http://127.0.0.1:4317")]
        endpoint: String,
        #[command(flatten)]
        load: LoadArguments,
    },
    /// Starts a server, loads it at full speed, looks up traces, kills and restarts it; prints a table.
    Whole {
        /// The binary to measure.
        #[arg(long, default_value = "target/release/vivace")]
        binary: PathBuf,
        /// Folder for the server's data; emptied first.
        #[arg(long, default_value = "target/bench-data")]
        data: PathBuf,
        #[command(flatten)]
        load: LoadArguments,
    },
    /// Measures ingest and queries with a process for each stage, on Kafka and a delayed S3 server; prints tables.
    Stack(Stack),
    /// Measures what the spans of 300 services cost to store and to look at; prints tables.
    Company(Company),
    /// Measures first answers over a whole day and a month of a team, and what digests cost; prints tables.
    Month(Month),
    /// Measures what watching for incidents costs under a steady load; prints the share of a core.
    Watch(Watch),
    /// Measures what watching many small tenants costs, and how far it trails; prints a table.
    WatchTenants(WatchTenants),
    /// Merges blocks in a local folder, as a compactor does, in its own process; prints the cost.
    Merge(Merges),
    /// Encodes and decodes a block with our Parquet codecs and with the library's; prints a table.
    Codecs {
        /// The file of the block.
        file: PathBuf,
    },
    /// Fills a server with blocks, restarts it and runs a list of TraceQL queries; prints a table.
    Search {
        /// The binary to measure.
        #[arg(long, default_value = "target/release/vivace")]
        binary: PathBuf,
        /// Folder for the server's data; emptied first, unless it is to be kept.
        #[arg(long, default_value = "target/bench-search")]
        data: PathBuf,
        /// Use the existing blocks of the folder.
        #[arg(long)]
        keep: bool,
        /// Number of runs of each query with warm caches.
        #[arg(long, default_value_t = 20)]
        rounds: usize,
        #[command(flatten)]
        load: LoadArguments,
    },
    /// Gives the same spans and queries to Vivace and to the other tracing backends that are installed; prints a table.
    Beside(Beside),
    /// Gives the same spans to a server in each format of senders, and measures its processor time; prints a table.
    Formats(Formats),
    /// Measures one tenant alone, and while another one sends and asks without pause; prints a table.
    Fairness {
        /// The binary to measure.
        #[arg(long, default_value = "target/release/vivace")]
        binary: PathBuf,
        /// Folder for the server's data; emptied first.
        #[arg(long, default_value = "target/bench-fairness")]
        data: PathBuf,
        /// Seconds of each measurement.
        #[arg(long, default_value_t = 30.0)]
        seconds: f64,
        #[command(flatten)]
        load: LoadArguments,
    },
}

#[derive(Args, Clone)]
struct LoadArguments {
    /// Spans to send.
    #[arg(long, default_value_t = 3_000_000)]
    spans: usize,
    /// Seed of the traces.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Connections.
    #[arg(long, default_value_t = 4)]
    connections: usize,
    /// Requests in flight on each connection.
    #[arg(long, default_value_t = 4)]
    in_flight: usize,
    /// Spans per second; by default as fast as they are accepted.
    #[arg(long)]
    rate: Option<f64>,
}

impl LoadArguments {
    fn options(&self, endpoint: String) -> LoadOptions {
        let (connections, in_flight) = (self.connections, self.in_flight);
        LoadOptions { endpoint, connections, in_flight, rate: self.rate, tenant: None }
    }

    fn payload(&self) -> Arc<Payload> {
        Arc::new(Payload::build(self.seed, SystemClock.now().0, self.spans))
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    match Arguments::parse().command {
        Command::Load { endpoint, load } => {
            let report = send(&load.payload(), &load.options(endpoint)).await?;
            println!("{}", serde_json::to_string_pretty(&report)?);
        }
        Command::Stack(arguments) => arguments.run(|text| print!("{text}")).await?,
        Command::Company(arguments) => arguments.run(|text| print!("{text}")).await?,
        Command::Month(arguments) => arguments.run(|text| print!("{text}")).await?,
        Command::Watch(arguments) => print!("{}", arguments.run().await?),
        Command::WatchTenants(arguments) => print!("{}", arguments.run().await?),
        Command::Merge(arguments) => print!("{}", arguments.run().await?),
        Command::Codecs { file } => print!("{}", compare_codecs(&file)?),
        Command::Whole { binary, data, load } => whole(&binary, &data, &load).await?,
        Command::Search { binary, data, keep, rounds, load } => {
            if !keep {
                fill(&binary, &data, &load).await?;
            }
            search(&binary, &data, rounds).await?;
        }
        Command::Beside(arguments) => arguments.run(|text| println!("{text}")).await,
        Command::Formats(arguments) => arguments.run(|text| println!("{text}")).await?,
        Command::Fairness { binary, data, seconds, load } => fairness(&binary, &data, seconds, &load).await?,
    }
    Ok(())
}

async fn whole(binary: &Path, data: &Path, load: &LoadArguments) -> Result<()> {
    let payload = load.payload();
    println!(
        "payload: {} spans, {:.0} bytes a span, {} requests",
        payload.spans,
        payload.bytes as f64 / payload.spans as f64,
        payload.requests.len()
    );
    full_speed(binary, data, load, &payload).await?;
    moderate(binary, data, load).await?;
    replay(binary, data, load, &payload).await?;
    metrics(binary, data, load, &payload).await
}

async fn full_speed(binary: &Path, data: &Path, load: &LoadArguments, payload: &Arc<Payload>) -> Result<()> {
    fresh(data)?;
    let server = Server::start(binary, data, &settings("5s")).await?;
    let before = server.cpu()?;
    let report = send(payload, &load.options(server.otlp())).await?;
    println!("sent: {}", serde_json::to_string(&report)?);
    let stored = wait_stored(data, payload.spans as u64).await?;
    let after = server.cpu()?;
    let million = payload.spans as f64 / 1e6;
    let cpu = after.total() - before.total();
    row("server CPU-seconds per million spans", cpu / million);
    row("  of which in the kernel", (after.system - before.system) / million);
    row("peak memory, MiB", server.peak_bytes()? as f64 / 1024.0 / 1024.0);
    row("bytes stored per span", stored.bytes as f64 / stored.rows as f64);
    row("blocks", stored.blocks as f64);
    let lookups = Lookups { api: server.client(), trace_ids: &payload.trace_ids, count: 1000 };
    lookups.run().await?; // warms footers and filters
    let found = lookups.run().await?;
    row("trace by id from blocks, p50 ms", found.p50_ms);
    row("trace by id from blocks, p99 ms", found.p99_ms);
    Ok(())
}

/// Blocks of that many spans.
async fn fill(binary: &Path, data: &Path, load: &LoadArguments) -> Result<()> {
    fresh(data)?;
    let payload = load.payload();
    let server = Server::start(binary, data, &settings("5s")).await?;
    send(&payload, &load.options(server.otlp())).await?;
    wait_stored(data, payload.spans as u64).await?;
    Ok(())
}

async fn search(binary: &Path, data: &Path, rounds: usize) -> Result<()> {
    /// New processes for the first answer to each query.
    const FIRST_ROUNDS: usize = 3;
    let held = stored(data)?;
    println!("{} spans in {} blocks, {} MiB", held.rows, held.blocks, held.bytes >> 20);
    let now = SystemClock.now().0 / 1_000_000_000;
    let range = &(now - 6 * 3600..now + 3600);
    // Result caches are off.
    let mut forgetful = settings("1h");
    forgetful.push(("VIVACE_QUERY_FRONTEND_RESULT_CACHE_BYTES".into(), "0".into()));
    let worked_out = ask_all(binary, data, &forgetful, range, held.rows, rounds).await?;
    let remembered = ask_all(binary, data, &settings("1h"), range, held.rows, rounds).await?;
    println!(
        "{:<44} {:>9} {:>9} {:>9} {:>9} {:>9} {:>12} {:>9} {:>6} {:>9}",
        "query",
        "first ms",
        "its CPU",
        "cold ms",
        "p50 ms",
        "p95 ms",
        "Mrows/s/core",
        "read MiB",
        "found",
        "again ms"
    );
    for ((case, report), (_, again)) in worked_out.iter().zip(remembered) {
        // The runs above have emptied the page cache.
        case.first_cost(binary, data, range, 1).await?;
        let first = case.first_cost(binary, data, range, FIRST_ROUNDS).await?;
        println!(
            "{:<44} {:>9.1} {:>9.1} {:>9.1} {:>9.1} {:>9.1} {:>12.0} {:>9.2} {:>6} {:>9.1}",
            case.name,
            first.millis,
            first.cpu_millis,
            report.cold_ms,
            report.p50_ms,
            report.p95_ms,
            report.million_rows_per_core,
            report.read_mib,
            report.found,
            again.p50_ms
        );
    }
    Ok(())
}

/// Runs the list of queries against its own server.
async fn ask_all(
    binary: &Path,
    data: &Path,
    settings: &[(String, String)],
    range: &Range<u64>,
    rows: u64,
    rounds: usize,
) -> Result<Vec<(SearchCase, SearchReport)>> {
    let server = Server::start(binary, data, settings).await?;
    let needles = Needles { request_id: some_value(server.client(), "span.request.id", range).await? };
    let mut reports = Vec::new();
    for case in cases(&needles) {
        let report = case.run(&server, data, range, rows, rounds).await?;
        reports.push((case, report));
    }
    Ok(reports)
}

/// The noisy tenant has the spans of `load`, and the quiet one a tenth. The noisy one has a limit.
async fn fairness(binary: &Path, data: &Path, seconds: f64, load: &LoadArguments) -> Result<()> {
    /// Spans per second.
    const NOISY_RATE: f64 = 5000.0;
    /// Seed of the quiet tenant's traces. Those of each measurement have one of their own, from the next on.
    const QUIET_SEED: u64 = 100;
    fresh(data)?;
    let mut settings = settings("5s");
    let mut set = |name: &str, value: String| settings.push((name.to_owned(), value));
    set("VIVACE_MULTITENANCY_ENABLED", "true".into());
    set("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true".into());
    // The result cache would answer repeated queries.
    set("VIVACE_QUERY_FRONTEND_RESULT_CACHE_BYTES", "0".into());
    let server = Server::start(binary, data, &settings).await?;
    // Half an hour old, so that what is sent later is the newest.
    let begun = SystemClock.now().0 - 1_800_000_000_000;
    let payload = |seed, spans| Arc::new(Payload::build(seed, begun, spans));
    let (noisy, quiet) = (payload(load.seed, load.spans), payload(QUIET_SEED, load.spans / 10));
    for (payload, tenant) in [(&noisy, NOISY), (&quiet, QUIET)] {
        send(payload, &LoadOptions { tenant: Some(tenant.into()), ..load.options(server.otlp()) }).await?;
    }
    wait_stored(data, (noisy.spans + quiet.spans) as u64).await?;
    drop(server);
    // From now on the noisy tenant has a limit, which it ignores.
    let overrides = data.with_extension("yaml");
    let limit = format!("rate_limit_spans: {NOISY_RATE}, burst_size_spans: {}", 2.0 * NOISY_RATE);
    std::fs::write(&overrides, format!("overrides: {{ {NOISY}: {{ ingestion: {{ {limit} }} }} }}\n"))?;
    settings.push(("VIVACE_OVERRIDES_FILE".into(), overrides.display().to_string()));
    let server = Server::start(binary, data, &settings).await?;
    println!(
        "{:<44} {:>9} {:>9} {:>9} {:>9}",
        "the other tenant", "ack p50", "ack p99", "query p50", "p99, ms"
    );
    let noises = [
        ("does nothing", 0.0, 0),
        ("sends ten times what it may", 10.0 * NOISY_RATE, 0),
        ("runs 8 heavy queries", 0.0, 8),
        ("runs 40 heavy queries", 0.0, 40),
        ("does both", 10.0 * NOISY_RATE, 40),
    ];
    for (seed, (name, spans_per_second, queries)) in (QUIET_SEED + 1..).zip(noises) {
        let noise = Noise { name, spans_per_second, queries, seed };
        let quiet = noise.beside_quiet(&server, seconds).await?;
        println!(
            "{:<44} {:>9.1} {:>9.1} {:>9.1} {:>9.1}",
            noise.name, quiet.ack_p50_ms, quiet.ack_p99_ms, quiet.query_p50_ms, quiet.query_p99_ms
        );
    }
    Ok(())
}

/// A value that some span has.
async fn some_value(api: &Client, tag: &str, range: &Range<u64>) -> Result<String> {
    let request = api.get(&format!("/api/v2/search/tag/{tag}/values")).query(&[("limit", "1000")]);
    let values = request.during(range).send().await?.json::<TagValuesV2>()?.tag_values;
    Ok(values.get(values.len() / 2).with_context(|| format!("no span has {tag}"))?.value.clone())
}

/// A moderate load, during which single traces are looked up as soon as they are acknowledged.
async fn moderate(binary: &Path, data: &Path, load: &LoadArguments) -> Result<()> {
    const RATE: f64 = 10_000.0;
    const SECONDS: f64 = 30.0;
    const PROBES: usize = 200;
    fresh(data)?;
    let server = Server::start(binary, data, &settings("2min")).await?;
    let payload = Arc::new(Payload::build(load.seed, SystemClock.now().0, (RATE * SECONDS) as usize));
    let options = LoadOptions { rate: Some(RATE), ..load.options(server.otlp()) };
    let probes = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        let (api, now) = (server.client(), SystemClock.now().0);
        let by_id = freshness(LookFor::Id, &options, api, 1_000_000, now, PROBES).await?;
        let by_search = freshness(LookFor::Search, &options, api, 2_000_000, now, PROBES).await?;
        anyhow::Ok((by_id, by_search))
    };
    let (sent, fresh) = tokio::join!(send(&payload, &options), probes);
    let (sent, (fresh, searched)) = (sent?, fresh?);
    row("acknowledgement at a moderate load, p50 ms", sent.ack_p50_ms);
    row("acknowledgement at a moderate load, p99 ms", sent.ack_p99_ms);
    row("acknowledgement to found by id, p50 ms", fresh.p50_ms);
    row("acknowledgement to found by id, p99 ms", fresh.p99_ms);
    row("acknowledgement to found by search, p50 ms", searched.p50_ms);
    row("acknowledgement to found by search, p99 ms", searched.p99_ms);
    let lookups = Lookups { api: server.client(), trace_ids: &payload.trace_ids, count: 1000 };
    let found = lookups.run().await?;
    row("trace by id from recent data, p50 ms", found.p50_ms);
    row("trace by id from recent data, p99 ms", found.p99_ms);
    Ok(())
}

/// When the server is killed, everything is in the log and nothing in a block, so the next one has to catch up.
async fn replay(binary: &Path, data: &Path, load: &LoadArguments, payload: &Arc<Payload>) -> Result<()> {
    fresh(data)?;
    let stalled = [("VIVACE_FAIL_POINTS".into(), "ingester.fetched=sleep(3600000)".into())];
    let server = Server::start(binary, data, &stalled).await?;
    send(payload, &load.options(server.otlp())).await?;
    server.kill()?;
    let server = Server::start(binary, data, &settings("1s")).await?;
    wait_stored(data, payload.spans as u64).await?;
    row("replayed and stored, spans per CPU-second", payload.spans as f64 / server.cpu()?.total());
    Ok(())
}

/// When the server starts again, all blocks are stored, and all spans wait for the metrics-generator.
async fn metrics(binary: &Path, data: &Path, load: &LoadArguments, payload: &Arc<Payload>) -> Result<()> {
    let writing_to = |url: &str| {
        let mut settings = settings("5s");
        settings.push(("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL".into(), url.into()));
        settings
    };
    fresh(data)?;
    // Nobody listens there, so the log keeps the spans.
    let server = Server::start(binary, data, &writing_to("http://127.0.0.1:1")).await?;
    send(payload, &load.options(server.otlp())).await?;
    wait_stored(data, payload.spans as u64).await?;
    server.kill()?;
    let receiver = MetricsReceiver::start().await?;
    let server = Server::start(binary, data, &writing_to(&receiver.url)).await?;
    wait_counted(&server, payload.spans).await?;
    row("metrics, CPU-seconds per million spans", server.cpu()?.total() / (payload.spans as f64 / 1e6));
    Ok(())
}

async fn wait_counted(server: &Server, spans: usize) -> Result<()> {
    for _ in 0..120 {
        let text = server.client().get("/metrics").send().await?.text();
        let counted =
            text.lines().find_map(|line| line.strip_prefix("vivace_metrics_generator_spans_total "));
        if counted.is_some_and(|counted| counted.parse() == Ok(spans)) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    anyhow::bail!("not everything was counted within two minutes")
}

fn row(what: &str, value: f64) {
    println!("{what:<50} {value:>12.2}");
}
