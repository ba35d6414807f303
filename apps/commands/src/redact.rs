//! `vivace redact`. Owns: its output, and the wait for readers. Does not own: the steps (`vivace_operate::commands`).
//! Guarantee: with `--yes`, exit code 0 means that every span that was acknowledged before the command was judged. On a
//! single server, it also means that the log, the blocks and what is derived from them no longer have the traces.

mod copies;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::sleep;
use vivace_cli::times::shown;
use vivace_cli::{PartlyDone, print, print_error};
use vivace_input::PastedTrace;
use vivace_log::LocalLog;
use vivace_log::local::{SegmentFile, segment_files};
use vivace_model::duration_text::format_duration;
use vivace_model::quantity::bytes;
use vivace_model::{Clock, Random, SystemClock, TenantId, TraceId, UnixNanos, counted};
use vivace_operate::commands::{HostResult, RedactHost, RedactOutcome, RedactPreview, RedactRequest};
use vivace_operate::installation::Moved;
use vivace_operate::{Bucket, FolderRequests, RedactLimits, Redaction, Redactor, Target};
use vivace_storage::redactions::RedactedTraces;

use crate::arguments::tenant;
use crate::host::LocalHost;
use crate::open::bucket;
use crate::readers::Readers;
use crate::settings::CommandSettings;
use crate::wording::explain;

/// The shortest wait before the old files are deleted, unless the operator chooses one.
const GRACE: Duration = Duration::from_secs(60);
/// Most traces whose ids are printed.
const NAMED_MAX: usize = 100;

/// Arguments of a redaction.
#[derive(clap::Args, Clone, Debug)]
pub struct Arguments {
    /// A full trace id, a `traceparent` or the URL of a trace; can be repeated.
    #[arg(long, required_unless_present_any = ["query", "again"], conflicts_with = "query")]
    trace_id: Vec<String>,
    /// All traces that a search with this TraceQL query finds at any time, such as `{ span.user.id = "17" }`.
    #[arg(long)]
    query: Option<String>,
    /// The traces of all earlier redactions, after a replay or a restore has brought them back.
    #[arg(long, conflicts_with_all = ["trace_id", "query", "tenant"])]
    again: bool,
    /// Only traces of this tenant; by default of all tenants.
    #[arg(long)]
    tenant: Option<String>,
    /// Remove the traces. Without it, this is a dry run.
    #[arg(long)]
    yes: bool,
    /// Only show what would be removed; the default.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// The reason to note in the ledger. It must not contain the data to be removed.
    #[arg(long, default_value = "a privacy request")]
    reason: String,
    /// Delay before the old files are deleted, for running queries. By default a minute, or until every query-frontend
    /// must have read the ledger if that is later.
    #[arg(long, value_parser = vivace_cli::times::duration)]
    grace: Option<Duration>,
    /// Maximum number of traces to remove.
    #[arg(long, default_value_t = 100_000)]
    traces_max: usize,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    let target = match &arguments.query {
        Some(query) => Target::Query(query.clone()),
        None if arguments.again => Target::Journal,
        None => Target::Traces(ids(&arguments.trace_id)?),
    };
    // An invalid query fails before anything is opened.
    target.needs_full_traces()?;
    let tenant = tenant(arguments.tenant.as_ref())?;

    let site = settings.locations.site(bucket(settings)?.store)?;
    let limits = RedactLimits { traces_max: arguments.traces_max, ..RedactLimits::default() };
    let redactor = Redactor::new(site.bucket.clone(), settings.block.clone(), limits);
    let request = RedactRequest { site: &site, redactor, target, tenant };
    let host = LocalHost { settings };
    if !arguments.yes {
        return show_preview(Box::pin(request.preview(&host)).await?, settings);
    }

    let began = SystemClock.now();
    let wait = async |done: &Redaction| Box::pin(wait_for_readers(done, arguments.grace, settings)).await;
    let RedactOutcome { done, waited, remnants } =
        Box::pin(request.run(&host, &arguments.reason, wait)).await?;
    conclude(&done, waited, settings)?;
    copies::delete_partial_files(settings, began)?;
    print(&copies::describe(settings))?;
    if done.traces() == 0 {
        explain_no_match(arguments, request.tenant.as_ref(), &site.bucket).await?;
    }

    if let Some(folder) = copies::left_by_move(settings) {
        bail!(PartlyDone(format!(
            "{} may still have the traces: `vivace move --delete` deletes that old folder",
            folder.display()
        )));
    }
    let remnants = remnants
        .map_err(|error| PartlyDone(format!("spans may remain in the log: {}", explain(&error.into()))))?;
    if !remnants.is_empty() {
        let lines: Vec<String> = remnants.iter().map(ToString::to_string).collect();
        bail!(PartlyDone(format!("these files may still have the traces:\n- {}", lines.join("\n- "))));
    }
    Ok(())
}

impl RedactHost for LocalHost<'_> {
    fn block_age_max(&self) -> Duration {
        self.settings.block_age_max
    }

    fn store_name(&self) -> HostResult<String> {
        Ok(self.settings.locations.store_name()?)
    }

    fn is_server_running(&self) -> HostResult<bool> {
        Ok(LocalLog::is_in_use(&self.settings.locations.folder_of(Moved::Log))? == Some(true))
    }

    async fn ask_to_flush(&self) -> HostResult<()> {
        FolderRequests::flush(&self.settings.locations).ask("", &Random::from_system()).await?;
        Ok(())
    }

    async fn ask_to_purge_log(&self, traces: &RedactedTraces) -> HostResult<bool> {
        let requests = FolderRequests::purge_log(&self.settings.locations);
        Ok(requests.ask(&traces.encode(), &Random::from_system()).await?)
    }

    async fn ask_to_reset_series(&self) -> HostResult<bool> {
        Ok(FolderRequests::reset_series(&self.settings.locations).ask("", &Random::from_system()).await?)
    }

    fn segments(&self, topic: &str) -> HostResult<Vec<SegmentFile>> {
        Ok(segment_files(&self.settings.locations.folder_of(Moved::Log), topic)?)
    }

    fn say(&self, line: &str) -> HostResult<()> {
        Ok(print(&format!("{line}\n"))?)
    }
}

fn show_preview(
    RedactPreview { found, unstored_records }: RedactPreview,
    settings: &CommandSettings,
) -> Result<()> {
    print(&describe(&found, "would be removed"))?;

    match unstored_records {
        Ok(0) => {}
        Ok(records) => print(&format!(
            "not in blocks yet, and searched only with --yes: {}\n",
            counted(records, "record")
        ))?,
        Err(error) => print(&format!(
            "spans that are not in blocks yet cannot be searched: {}\n",
            explain(&error.into())
        ))?,
    }
    match &found.refusal {
        _ if found.traces() == 0 => {}
        Some(refusal) => print(&format!("nothing was changed; --yes would be refused: {refusal}\n"))?,
        None => print("nothing was changed; --yes removes them\n")?,
    }
    print(&copies::describe(settings))
}

/// Warns if the command may have looked for the wrong thing.
async fn explain_no_match(arguments: &Arguments, tenant: Option<&TenantId>, bucket: &Bucket) -> Result<()> {
    if arguments.again {
        print_error(
            "warning: a restored journal lacks the redactions after its backup; repeat those themselves",
        );
    }

    let Some(tenant) = tenant else { return Ok(()) };
    let states = bucket.states(None).await?;
    if !states.iter().flat_map(|state| state.live().iter()).any(|block| block.tenant == *tenant) {
        print_error(&format!("warning: tenant {tenant} has no traces at all: is it spelled right?"));
    }
    Ok(())
}

/// How long readers were given to finish, and what is known of them.
#[derive(Clone, Copy)]
struct Waited {
    readers: Readers,
    grace: Duration,
}

/// Tells readers about the new blocks, and waits for running queries.
async fn wait_for_readers(
    done: &Redaction,
    grace: Option<Duration>,
    settings: &CommandSettings,
) -> HostResult<Waited> {
    print(&describe(done, "removed"))?;
    let readers = Readers::tell(settings, &done.entries).await;
    let lag = readers.lag_max(settings);

    let default_grace = GRACE.max(lag);
    let grace = if done.replaced.is_empty() { Duration::ZERO } else { grace.unwrap_or(default_grace) };
    if !grace.is_zero() {
        let grace_text = format_duration(grace);
        print(&format!("waiting {grace_text} for queries, then deleting the old files\n"))?;
        sleep(grace).await;
    }
    Ok(Waited { readers, grace })
}

/// Empties the disk cache, and says when the redaction takes effect.
fn conclude(done: &Redaction, Waited { readers, grace }: Waited, settings: &CommandSettings) -> Result<()> {
    if !done.replaced.is_empty() {
        let cache = &settings.locations.cache_folder;
        match vivace_storage::empty_disk_cache(cache) {
            // There is no cache, or it is on another machine.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            emptied => emptied.with_context(|| {
                format!("the traces are removed, but the cache in {} was not emptied", cache.display())
            })?,
        }
    }
    print(&visibility(readers, readers.lag_max(settings).saturating_sub(grace), SystemClock.now()))
}

/// Says from when on no query returns the removed spans. `lag` is the time that query-frontends may still need.
fn visibility(readers: Readers, lag: Duration, now: UnixNanos) -> String {
    const DONE: &str = "queries that begin from now on do not return the removed spans";
    const UNLESS: &str = "a query-frontend cannot read the bucket";
    // The time is shown in whole seconds, and must not be too early.
    let nanos = u64::try_from(lag.saturating_add(Duration::from_secs(1)).as_nanos()).unwrap_or(u64::MAX);
    let until = shown(UnixNanos(now.0.saturating_add(nanos)));
    let until = format!(
        "may return the removed spans until {until} (VIVACE_QUERY_FRONTEND_VIEW_REFRESH); longer if {UNLESS}"
    );
    match readers {
        Readers::UpToDate => format!("{DONE}\n"),
        Readers::Notified | Readers::NotReached if lag.is_zero() => format!("{DONE}, unless {UNLESS}\n"),
        Readers::Notified => {
            format!("query-frontends were notified, and follow within moments. One that misses it {until}\n")
        }
        Readers::NotReached => format!("no query-frontend has confirmed it: queries {until}\n"),
    }
}

/// Each text is one id, never the start of one. What is more than its digits has to be certain, and is echoed.
fn ids(given: &[String]) -> Result<BTreeSet<TraceId>> {
    let read = |text: &String| {
        if let Ok(id) = text.parse() {
            return Ok(id);
        }
        let pasted = PastedTrace::read(text).with_context(|| format!("--trace-id {text:?}"))?;
        ensure!(
            pasted.is_certain(),
            "--trace-id {text:?} may not mean a trace: give all digits of the id alone"
        );
        print(&format!("{text:?} is trace {}\n", pasted.id()))?;
        Ok(pasted.id())
    };
    given.iter().map(read).collect()
}

fn describe(redaction: &Redaction, what: &str) -> String {
    let mut out = String::new();
    if redaction.interrupted > 0 {
        out +=
            &format!("including the traces of {}\n", counted(redaction.interrupted, "unfinished redaction"));
    }

    let traces = redaction.trace_ids();
    for (tenant, id) in traces.iter().take(NAMED_MAX) {
        out += &format!("trace {id} of tenant {tenant}\n");
    }
    if traces.len() > NAMED_MAX {
        out += &format!("and {} more traces\n", traces.len() - NAMED_MAX);
    }

    for affected in &redaction.affected {
        let block = &affected.block;
        // Writing to a string does not fail.
        let _written = writeln!(
            out,
            "block {} of tenant {}, partition {}, {}: {} of {} traces, {} of {} spans",
            block.id,
            block.tenant,
            block.partition,
            bytes(block.bytes),
            affected.traces.len(),
            block.traces,
            affected.rows,
            block.rows
        );
    }
    let kept: BTreeSet<_> = redaction.kept.iter().map(|copy| (&copy.tenant, copy.kind)).collect();
    if !kept.is_empty() {
        out += &format!("{} {what}\n", counted(kept.len(), "kept trace"));
    }
    if !redaction.rejected.is_empty() {
        out += &format!("the rejected spans of {} {what}\n", counted(redaction.rejected.len(), "trace"));
    }
    let (blocks, rows) = (redaction.affected.len(), redaction.rows());
    let _written = writeln!(out, "{rows} spans in {blocks} blocks {what}");
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_guess_chooses_what_is_removed() {
        const ID: &str = "59fd4727add96d414b22ceec91762d51";
        let read = |text: &str| ids(&[text.to_owned()]).ok().map(|ids| ids.first().unwrap().to_string());
        for sure in [format!("0x{ID},"), format!("00-{ID}-00f067aa0ba902b7-01")] {
            assert_eq!(read(&sure).as_deref(), Some(ID), "{sure}");
        }
        assert_eq!(read("59fd"), Some(format!("{:0>32}", "59fd")), "not the start of an id");
        for unsure in ["59fd…".to_owned(), format!("user={ID}"), format!("{ID},{}", "1".repeat(32))] {
            assert_eq!(read(&unsure), None, "{unsure}");
        }
    }

    #[test]
    fn it_is_done_only_when_no_query_frontend_can_lag() {
        let now = UnixNanos::from_secs(1_780_000_000);
        for readers in [Readers::Notified, Readers::NotReached] {
            let early = visibility(readers, Duration::from_secs(70), now);
            assert!(
                early.contains("until 2026-05-28T20:27:51Z") && !early.contains("from now on"),
                "{early}"
            );
            assert!(visibility(readers, Duration::ZERO, now).contains("from now on"));
        }
    }
}
