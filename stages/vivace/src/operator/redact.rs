//! `vivace redact`.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;
use vivace_input::PastedTrace;
use vivace_model::{Clock, SystemClock, TraceId, UnixNanos};
use vivace_operate::{RedactLimits, Redaction, Redactor, Target};

use super::readers::Readers;
use super::{bucket, bytes, print, shown, tenant};
use crate::settings::Settings;

/// The shortest wait before the old files are deleted, unless the operator chooses one.
const GRACE: Duration = Duration::from_secs(60);

/// Arguments of a redaction.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Arguments {
    /// A full trace id, a `traceparent` or the URL of a trace; can be repeated.
    #[arg(long, required_unless_present = "query", conflicts_with = "query")]
    trace_id: Vec<String>,
    /// All traces with a span in a block that this TraceQL filter selects, such as `{ span.user.id = "17" }`.
    #[arg(long)]
    query: Option<String>,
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

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<()> {
    let target = match &arguments.query {
        Some(query) => Target::Query(query.clone()),
        None => Target::Traces(ids(&arguments.trace_id)?),
    };
    let limits = RedactLimits { traces_max: arguments.traces_max, ..RedactLimits::default() };
    let redactor = Redactor::new(bucket(settings)?, settings.block.clone(), limits);
    let found = redactor.find(&target, tenant(arguments.tenant.as_ref())?.as_ref()).await?;
    if found.entries.is_empty() {
        let base = vivace_storage::base(&settings.process.storage_url, &settings.process.data_dir)?;
        let topic = &settings.topics.spans;
        print(&format!("{base} has no ledger of topic {topic}: is it the right place?\n"))?;
    }
    if !arguments.yes {
        print(&describe(&found, "would be removed"))?;
        match &found.refusal {
            _ if found.affected.is_empty() => {}
            Some(refusal) => print(&format!("nothing was changed; --yes would be refused: {refusal}\n"))?,
            None => print("nothing was changed; --yes removes them\n")?,
        }
        return print(&outside(settings));
    }
    let done = redactor.remove(&found, &arguments.reason).await?;
    print(&describe(&done, "removed"))?;
    let readers = Readers::tell(settings, &done.entries).await;
    let lag = readers.lag_max(settings);
    let grace =
        if done.affected.is_empty() { Duration::ZERO } else { arguments.grace.unwrap_or(GRACE.max(lag)) };
    if !grace.is_zero() {
        print(&format!(
            "waiting {} for queries, then deleting the old files\n",
            humantime::format_duration(grace)
        ))?;
        sleep(grace).await;
    }
    redactor.delete_replaced(&done).await?;
    print(&visibility(readers, lag.saturating_sub(grace), SystemClock.now()))?;
    print(&outside(settings))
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
    let (blocks, rows) = (redaction.affected.len(), redaction.rows());
    let _written = writeln!(out, "{rows} spans in {blocks} blocks {what}");
    out
}

/// Lists the places that a redaction does not change.
fn outside(settings: &Settings) -> String {
    let kept = humantime::format_duration(settings.topics.retention);
    let rejected = humantime::format_duration(settings.topics.rejected_retention);
    let age = humantime::format_duration(settings.ingester.block_age_max);
    let history = match settings.query_frontend.history_url.as_str() {
        "" => String::new(),
        url => format!(
            "- the old Tempo at {url}: remove the traces there, too. After a redaction, queries ask it only with \
             VIVACE_QUERY_FRONTEND_HISTORY_DESPITE_REDACTIONS=true\n"
        ),
    };
    format!(
        "not reached:\n\
         - spans of the last minutes, which are not in blocks yet: queries return them until you run it again, \
         after more than {age} (VIVACE_INGESTER_BLOCK_AGE_MAX)\n\
         - records in the topic {}, for about {kept} (VIVACE_TOPICS_RETENTION); longer if the topic has other settings, \
         which `vivace topics ensure` shows\n\
         - rejected records in {}, for about {rejected}\n\
         - replaced blocks, until a compactor deletes their files\n\
         - deleted files that the bucket keeps by versioning, soft delete, object lock or replication: see docs/reference/buckets.md\n\
         - parts of blocks in caches on disk and in memcached, until they are evicted\n{history}",
        settings.topics.spans, settings.topics.rejected
    )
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
