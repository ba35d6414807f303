//! `vivace import`: checks the age of the spans in files, leaves out those that the server has, and sends the others as
//! OTLP.
//! Owns: the order of these steps, and the summary.
//! Does not own: reading (`sources`), requests (`duplicates`, `sender`).

mod cutoff;
mod duplicates;
mod query_api;
mod sender;
mod sources;

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use serde_json::json;
use tokio::sync::mpsc;
use vivace_model::{Clock, SystemClock, counted};

use self::cutoff::Cutoff;
use self::duplicates::Duplicates;
use self::sender::{Sender, Target};
use self::sources::{Found, Sources};
use crate::api::{Api, QUERY_API};
use crate::period::page_range;
use crate::progress::Progress;
use crate::terminal::Terminal;
use crate::times::shown;
use crate::{CODE_PARTIAL, ENDPOINT_VARIABLE, Options, response};

const MAY_REACH_LIMIT: &str = "these spans may take the server to its disk limit, which deletes the oldest traces, \
                               imported ones too. Its status page says what was deleted";

/// Arguments of `vivace import`.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("json", |json| json.help("Print the summary as JSON")))]
#[command(mut_arg("tenant", |tenant| tenant.help("Tenant, if multi-tenancy is on")))]
// The variable may name the server that the spans come from, so `run` must know whether the option was given.
#[command(mut_arg("endpoint", |endpoint| endpoint.env(None::<&str>)))]
pub struct ImportOptions {
    /// Files, and folders with all below them that is not hidden; `-` is standard input.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// URL of the port of OTLP over HTTP. Default: that of the server at --endpoint, which is asked for the spans that
    /// it has.
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Import even if spans are older than the retention or the disk limit allows, which then deletes them. Files are
    /// read once, not twice.
    #[arg(long)]
    allow_expired: bool,
    #[command(flatten)]
    options: Options,
}

pub(super) async fn run(asked: ImportOptions) -> Result<ExitCode> {
    let ImportOptions { paths, to, allow_expired, mut options } = asked;
    let is_endpoint_named = to.is_none() || options.endpoint.is_some();
    options.endpoint = options.endpoint.or_else(|| std::env::var(ENDPOINT_VARIABLE).ok());

    let mut sources = Sources::list(&paths)?;
    let api = Api::new(QUERY_API, &options)?;
    let target = Target::connect(&api, to, options.clone()).await?;
    let queries = match is_endpoint_named {
        true => Some(query_api::checked(api).await?),
        false => query_api::of_target(&target, api, &options).await?,
    };
    if target.limits.retention.is_none() {
        crate::print_error(
            "vivace: the server does not tell its retention, and may delete old spans at once",
        );
    }

    let now = SystemClock.now();
    let cutoff = Cutoff::of(target.limits, sources.bytes(), now);
    let mut range_of_file = None;
    if let Some(cutoff) = cutoff {
        sources.expired_before = cutoff.time(now).0;
        if !allow_expired {
            let found = sources.check()?;
            ensure!(found.expired == 0, "nothing was imported: {}", cutoff.refusal(&found));
            // Several files may have copies of each other's spans, which only later queries find.
            range_of_file = found.range().filter(|_| sources.is_one_file());
        }
    }

    let progress = Arc::new(Progress::of_bytes("importing", sources.bytes()));
    let (batches, mut received) = mpsc::channel(1);
    // The runtime would wait for a blocking task at its end, also for one that is stuck on a pipe.
    let reader = std::thread::spawn({
        let progress = Arc::clone(&progress);
        move || sources.read(allow_expired, &progress, &|batch| batches.blocking_send(batch).is_ok())
    });
    let mut sender = Sender::new(&target, &progress);
    let stopped = |stored: usize| format!("the import stopped after {}", counted(stored, "span"));
    let mut duplicates = queries.as_ref().map(|api| Duplicates::new(api, &progress));
    if let Some((duplicates, range)) = duplicates.as_mut().zip(range_of_file) {
        duplicates
            .list_once(range)
            .await
            .inspect_err(|_| progress.clear())
            .context("nothing was imported")?;
    }
    let mut sent_bytes = 0;
    while let Some(mut batch) = received.recv().await {
        let send = async {
            if let Some(duplicates) = &mut duplicates {
                batch = duplicates.remove_from(batch).await?;
            }
            sent_bytes += batch.bytes() as u64;
            sender.send(batch).await
        };
        Box::pin(send).await.inspect_err(|_| progress.clear()).with_context(|| stopped(sender.stored))?;
    }
    let duplicates = duplicates.map_or(0, |duplicates| duplicates.removed);
    let Sender { stored, rejected, .. } = sender;
    let found =
        reader.join().map_err(|_| anyhow!("reading panicked")).flatten().with_context(|| stopped(stored))?;

    if let Some(cutoff) = cutoff.filter(|_| found.expired > 0) {
        ensure!(allow_expired, "{}: {}", stopped(stored), cutoff.refusal(&found));
        progress.warn(&cutoff.effect(&found));
    } else if target.limits.disk_room.is_some_and(|room| sent_bytes > room) {
        progress.warn(MAY_REACH_LIMIT);
    }
    drop(progress);
    ensure!(stored + duplicates > 0, "no spans were imported");
    crate::print(&summary(&found, stored, rejected, duplicates, options.json))?;
    let page = found.range().zip(queries).and_then(|(range, api)| api.page(&["search"], &page_range(&range)));
    if let Some(page) = page {
        crate::print_error(Terminal::of_stderr().note(page.as_str()).trim_end());
    }
    Ok(if found.problems + rejected > 0 { CODE_PARTIAL.into() } else { ExitCode::SUCCESS })
}

fn summary(found: &Found, stored: usize, rejected: usize, duplicates: usize, json: bool) -> String {
    let Found { files, problems, expired, .. } = *found;
    let (start, end) = found.range().map(|range| (shown(range.start), shown(range.end))).unzip();
    if json {
        return response::json(&json!({"spans": stored, "files": files, "rejectedSpans": rejected,
            "duplicateSpans": duplicates, "expiredSpans": expired, "problems": problems,
            "start": start, "end": end}));
    }
    let mut out = format!("imported {} from {}\n", counted(stored, "span"), counted(files, "file"));
    if duplicates > 0 {
        out += &format!("left out {} that the server already has\n", counted(duplicates, "span"));
    }
    for (count, what) in [(problems, "unreadable part"), (rejected, "rejected span")] {
        out.extend((count > 0).then(|| format!("left out {}\n", counted(count, what))));
    }
    out.extend(
        start
            .zip(end)
            .map(|(start, end)| format!("find them with: vivace query --start {start} --end {end}\n")),
    );
    out
}
