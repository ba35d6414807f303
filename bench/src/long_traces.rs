//! What searches of one hour cost among twelve hours of traces, with and without traces that take all of them.

use std::fmt::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use clap::Args;
use prost::Message;
use vivace_proto::otlp::trace::Span;
use vivace_sample::Options;
use vivace_testkit::traces_data;

use crate::{LoadOptions, Payload, Server, fresh, send, settings, wait_stored};

const SECOND: u64 = 1_000_000_000;
/// Each period has its own blocks.
const PERIOD: u64 = 1800 * SECOND;
const PERIODS: u64 = 24;
/// When the first period begins: 2026-01-01T00:00:00Z.
const BEGIN: u64 = 1_767_225_600 * SECOND;
/// The range that is searched, in seconds: an hour that begins within a block.
const RANGE: Range<u64> = BEGIN / SECOND + 8 * 3600 + 900..BEGIN / SECOND + 9 * 3600 + 900;
/// Spans of a trace of the shop, about.
const TRACE_SPANS: u64 = 17;
/// Starts of the server for each query; CPU time is counted in ticks of 10 ms.
const STARTS: usize = 8;

/// The searches that are measured.
const QUERIES: [&str; 6] = [
    "{ status = error }",
    r#"{ resource.service.name = "frontend" } >> { resource.service.name = "payment" && status = error }"#,
    "{ kind = server } | count() > 8",
    "{ trace:duration > 5h }",
    r#"{ name = "step" }"#,
    r#"{ name = "job" } > { name = "step" }"#,
];

/// The benchmark.
#[derive(Args, Debug)]
pub struct LongTraces {
    /// The binary to measure.
    #[arg(long, default_value = "target/dist/vivace")]
    binary: PathBuf,
    /// Folder for the server's data; emptied first, unless it is to be kept.
    #[arg(long, default_value = "target/bench-long-traces")]
    data: PathBuf,
    /// Use the existing blocks of the folder.
    #[arg(long)]
    keep: bool,
    /// Spans of short traces.
    #[arg(long, default_value_t = 3_000_000)]
    spans: usize,
    /// Traces that take twelve hours.
    #[arg(long, default_value_t = 20)]
    long: u8,
    /// Runs of each query after the first, in each process.
    #[arg(long, default_value_t = 20)]
    rounds: usize,
}

/// What a search costs the server.
struct Report {
    /// Milliseconds of CPU time for the first answer of a new process.
    first_cpu_ms: f64,
    /// The same for later answers.
    again_cpu_ms: f64,
    /// Traces in the answer.
    found: usize,
    /// Spans of the first of them.
    spans: u64,
}

impl LongTraces {
    /// Runs it, and returns the table.
    ///
    /// # Errors
    /// When the server does not start, store the spans or answer.
    pub async fn run(&self) -> Result<String> {
        let Self { binary, data, keep, spans, long, rounds } = self;
        let mut settings = settings("2s");
        let forgetful =
            [("VIVACE_COMPACTOR_RETENTION", "0s"), ("VIVACE_QUERY_FRONTEND_RESULT_CACHE_BYTES", "0")];
        settings.extend(forgetful.map(|(name, value)| (name.to_owned(), value.to_owned())));
        if !keep {
            fresh(data)?;
            fill(&Server::start(binary, data, &settings).await?, data, *spans, *long).await?;
        }
        let mut table = "first CPU ms  again CPU ms  found  spans of the first  query\n".to_owned();
        for query in QUERIES {
            let Report { first_cpu_ms, again_cpu_ms, found, spans } =
                measure(binary, data, &settings, query, *rounds).await?;
            writeln!(table, "{first_cpu_ms:>12.1} {again_cpu_ms:>13.2} {found:>6} {spans:>19}  {query}")?;
        }
        Ok(table)
    }
}

/// Stores `spans` spans of the shop, and `long` jobs with a step in each period.
async fn fill(server: &Server, data: &Path, spans: usize, long: u8) -> Result<()> {
    let (per_period, mut sent) = (spans / PERIODS as usize, 0);
    let trace_interval = Duration::from_nanos(PERIOD * TRACE_SPANS / per_period.max(1) as u64);
    let options =
        LoadOptions { endpoint: server.otlp(), connections: 1, in_flight: 4, rate: None, tenant: None };
    for period in 0..PERIODS {
        let shop =
            Options { seed: period, start: BEGIN + period * PERIOD, trace_interval, ..Options::default() };
        let mut payload = Payload::with(shop, per_period);
        let jobs: Vec<Span> = (1..=long).flat_map(|job| job_spans(job, period)).collect();
        payload.spans += jobs.len();
        let jobs = traces_data(jobs);
        payload.requests.push(Bytes::from(jobs.encode_to_vec()));
        sent += payload.spans as u64;
        send(&Arc::new(payload), &options).await?;
        wait_stored(data, sent).await?;
    }
    Ok(())
}

/// The spans of a job that end in a period: a step, and at last the root.
fn job_spans(job: u8, period: u64) -> Vec<Span> {
    let root = vec![0xff; 8];
    let trace_id =
        u128::from(job).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835).to_be_bytes().to_vec();
    let span = |name: &str, span_id, parent_span_id, start, duration| Span {
        trace_id: trace_id.clone(),
        span_id,
        parent_span_id,
        name: name.to_owned(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + duration,
        ..Span::default()
    };
    let start = BEGIN + period * PERIOD + u64::from(job) * SECOND;
    let step = span("step", (period + 1).to_be_bytes().to_vec(), root.clone(), start, SECOND);
    let is_last = period + 1 == PERIODS;
    [step]
        .into_iter()
        .chain(is_last.then(|| span("job", root, Vec::new(), BEGIN, PERIODS * PERIOD)))
        .collect()
}

/// Runs a query in new processes, once and then `rounds` times more in each.
async fn measure(
    binary: &Path,
    data: &Path,
    settings: &[(String, String)],
    query: &str,
    rounds: usize,
) -> Result<Report> {
    let (mut first, mut again, mut traces) = (0.0, 0.0, Vec::new());
    for _ in 0..STARTS {
        let server = Server::start(binary, data, settings).await?;
        for (sum, times) in [(&mut first, 1), (&mut again, rounds)] {
            let before = server.cpu()?.total();
            for _ in 0..times {
                traces = server.client().search(query, RANGE).await?;
            }
            *sum += (server.cpu()?.total() - before) * 1e3 / (STARTS * times) as f64;
        }
    }
    let spans = traces.first().map_or(0, |trace| trace.span_count());
    Ok(Report { first_cpu_ms: first, again_cpu_ms: again, found: traces.len(), spans })
}
