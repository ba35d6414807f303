//! `vivace audit`.

use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use futures::{StreamExt, stream};
use serde_json::json;
use vivace_cli::{print, print_error};
use vivace_log::SharedLog;
use vivace_model::quantity::bytes;
use vivace_model::{OffsetRange, Partition, causes};
use vivace_operate::commands::pairing;
use vivace_operate::{
    AuditOptions, Auditor, Bucket, FilesReport, Findings, LogUnavailable, Orphans, PartitionReport,
    Quarantined, Verdict,
};

use crate::host::LocalHost;
use crate::open::{bucket_in_use, log};
use crate::settings::CommandSettings;
use crate::wording::explain;

const CODE_VIOLATED: u8 = 1;
/// The exit code of an audit that could not check everything.
pub const CODE_UNKNOWN: u8 = 2;
const GRACE: Duration = Duration::from_mins(10);
/// Partitions audited concurrently.
const PARTITIONS_AT_ONCE: usize = 4;
/// Most quarantined records whose reasons are printed.
const REASONS_MAX: usize = 10;
/// Timeout of the log; without its watermarks the comparison is skipped.
const LOG_WAIT: Duration = Duration::from_secs(20);

/// Arguments of the audit.
#[derive(clap::Args, Clone, Debug)]
pub struct Arguments {
    /// Only this partition; by default all that have a chain or are configured.
    #[arg(long)]
    partition: Option<u32>,
    /// The spans topic; by default VIVACE_TOPICS_SPANS.
    #[arg(long)]
    topic: Option<String>,
    /// Read every row of every live block, not only the metadata of the files. Without --partition, also verify the
    /// checksums of all other files, and of the embedded log.
    #[arg(long)]
    deep: bool,
    /// How long the files of replaced blocks must exist after the replacement; by default 10 minutes, or
    /// VIVACE_COMPACTOR_GRACE if that is less, or 0 with VIVACE_DISK_LIMIT.
    #[arg(long, value_parser = vivace_cli::times::duration)]
    grace: Option<Duration>,
    /// Compare chains with the topic, too. Default: with Kafka; the embedded log can be read only while Vivace is
    /// stopped.
    #[arg(long)]
    log: Option<bool>,
    /// Print the results as JSON.
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> ExitCode {
    match look(arguments, settings).await {
        Ok(Verdict::Clean) => ExitCode::SUCCESS,
        Ok(Verdict::Violated) => ExitCode::from(CODE_VIOLATED),
        Ok(Verdict::Unknown) => ExitCode::from(CODE_UNKNOWN),
        Err(error) => {
            print_error(&format!("vivace: {}", explain(&error)));
            ExitCode::from(CODE_UNKNOWN)
        }
    }
}

async fn look(arguments: &Arguments, settings: &CommandSettings) -> Result<Verdict> {
    let mut settings = settings.clone();
    if let Some(topic) = &arguments.topic {
        settings.locations.log.topics.spans.clone_from(topic);
    }
    let settings = &settings;
    let bucket = bucket_in_use(settings).await?;
    let partitions = match arguments.partition {
        Some(partition) => vec![Partition(partition)],
        None => bucket.partitions().await?,
    };
    // Opening the embedded log repairs some damage, so its files are read first.
    let files = match arguments.deep && arguments.partition.is_none() {
        true => Some(other_files(&bucket, settings).await),
        false => None,
    };
    let log = match arguments.log.unwrap_or_else(|| settings.locations.log.is_kafka()) {
        true => Some(log(settings)?),
        false => None,
    };
    if let Some(log) = &log {
        let site = settings.locations.site(std::sync::Arc::clone(&bucket.store))?;
        Box::pin(pairing(&LocalHost { settings }, &site, &**log).check()).await?;
    }
    let topic = bucket.topic.clone();
    let promised =
        if settings.locations.disk_limit.is_some() { Duration::ZERO } else { settings.compactor.grace };
    let grace = arguments.grace.unwrap_or(promised.min(GRACE));
    let auditor =
        Auditor::new(bucket, AuditOptions { deep: arguments.deep, grace }).with_records_of(log.clone());
    let looks = stream::iter(partitions)
        .map(|partition| auditor.partition(partition, watermarks(log.as_ref(), &topic, partition)));
    let reports: Vec<PartitionReport> = looks.buffered(PARTITIONS_AT_ONCE).collect().await;
    let verdicts = reports.iter().map(PartitionReport::verdict).chain(files.iter().map(FilesReport::verdict));
    let mut verdict = verdicts.max().unwrap_or(Verdict::Clean);
    let orphans = match arguments.partition {
        Some(_) => None,
        None => match auditor.orphans().await {
            Ok(found) => Some(found),
            // A ledger that cannot be read may name any file. The reports say which one it is, so print them.
            Err(error) => {
                print_error(&format!("vivace: orphans are not known: {}", causes(&error)));
                verdict = verdict.max(Verdict::Unknown);
                None
            }
        },
    };
    if arguments.json {
        let partitions: Vec<_> =
            reports.iter().map(|report| json!({"verdict": report.verdict(), "report": report})).collect();
        let report = json!({
            "verdict": verdict, "topic": topic, "partitions": partitions, "files": files, "orphans": orphans
        });
        print(&format!("{report:#}\n"))?;
    } else {
        print(&text(&topic, &reports, files.as_ref(), orphans.as_ref()))?;
    }
    Ok(verdict)
}

async fn other_files(bucket: &Bucket, settings: &CommandSettings) -> FilesReport {
    let mut report = FilesReport::of_bucket(&*bucket.store).await;

    // This blocks, but the command serves nobody meanwhile.
    let data = &settings.locations.data_dir;
    let log = data.join("log");
    if data.exists() {
        report.add_data_folder(data);
    }
    if !settings.locations.log.is_kafka() && log.exists() {
        report.add_log(&log);
    }
    report
}

async fn watermarks(
    log: Option<&SharedLog>,
    topic: &str,
    partition: Partition,
) -> Result<Option<OffsetRange>, LogUnavailable> {
    let Some(log) = log else { return Ok(None) };
    Ok(Some(tokio::time::timeout(LOG_WAIT, log.watermarks(topic, partition)).await??))
}

fn text(
    topic: &str,
    reports: &[PartitionReport],
    files: Option<&FilesReport>,
    orphans: Option<&Orphans>,
) -> String {
    let mut out = String::new();
    if reports.is_empty() {
        out = format!("no chain of topic {topic} in the bucket\n");
    }
    for report in reports {
        let verdict = verdict_text(report.verdict());
        let size = bytes(report.bytes);
        // Writing to a string does not fail.
        let _written = writeln!(
            out,
            "partition {}: {verdict}, {} entries to offset {}, generation {}, {} blocks, {} spans, {size}",
            report.partition, report.entries, report.end, report.generation, report.blocks, report.rows
        );
        if report.lost_offsets > 0 {
            let _written =
                writeln!(out, "  note: {} offsets were lost before they were ingested", report.lost_offsets);
        }
        quarantined(&mut out, &report.quarantined);
        if report.kept > 0 {
            let _written =
                writeln!(out, "  note: {} superseded blocks of earlier generations are kept", report.kept);
        }
        findings(&mut out, "violation", &report.violations);
        findings(&mut out, "not known", &report.unknown);
        findings(&mut out, "warning", &report.warnings);
    }
    if let Some(files) = files {
        let _written = writeln!(out, "other files: {}", verdict_text(files.verdict()));
        findings(&mut out, "violation", &files.damaged);
        findings(&mut out, "not known", &files.unknown);
        if !files.damaged.is_empty() {
            out += "  docs/guides/recovery.md says what to do with each kind of file\n";
        }
    }
    if let Some(Orphans { files, bytes: size, young, listed }) = orphans {
        let size = bytes(*size);
        let _written =
            writeln!(out, "orphans: {files} files, {size}; {young} of the last hour may be listed yet");
        listed.iter().for_each(|file| {
            let _written = writeln!(out, "  {file}");
        });
    }
    out
}

const fn verdict_text(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Clean => "clean",
        Verdict::Unknown => "NOT KNOWN",
        Verdict::Violated => "VIOLATED",
    }
}

/// Prints the reasons of the first quarantined records, and the offsets of all that are known.
fn quarantined(out: &mut String, quarantined: &Quarantined) {
    if quarantined.count() == 0 {
        return;
    }
    let offsets: Vec<_> = quarantined.records.keys().map(|offset| offset.0.to_string()).collect();
    let more = if quarantined.more > 0 { ", …" } else { "" };
    let (count, offsets) = (quarantined.count(), offsets.join(", "));
    let _written = writeln!(
        out,
        "  note: {count} records were quarantined, at offsets {offsets}{more}; `vivace replay --rejected` ingests them again"
    );
    for (offset, reason) in quarantined.records.iter().take(REASONS_MAX) {
        let _written = writeln!(out, "    {offset}: {reason}");
    }
}

fn findings(out: &mut String, kind: &str, findings: &Findings) {
    for finding in &findings.listed {
        let _written = writeln!(out, "  {kind}: {finding}");
    }
    if findings.more > 0 {
        let _written = writeln!(out, "  {kind}: and {} more", findings.more);
    }
}
