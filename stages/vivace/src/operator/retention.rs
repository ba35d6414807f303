//! `vivace retention`: what retention and the disk limit of these settings would delete, and confirming that.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use humantime::format_duration;
use object_store::ObjectStore;
use serde_json::json;
use vivace_cli::times::shown;
use vivace_compactor::{TenantExpiry, confirm_retention, preview_retention};
use vivace_disk::LimitPreview;
use vivace_model::{Limits, RetentionLimits, TenantId, UnixNanos, counted};

use super::{bucket_of, bytes, print, transfer};
use crate::settings::Settings;
use crate::{disk, moved, overrides, print_error};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Delete without the day to undo it. This counts for the retentions and the disk limit of these settings, also if
    /// the server gets them only within the next day.
    #[arg(long)]
    confirm: bool,
    /// Print the sums as JSON.
    #[arg(long)]
    json: bool,
}

/// What would be deleted.
#[derive(Debug, Default)]
struct Deletions {
    tenants: Vec<TenantExpiry>,
    /// None if no disk limit applies to the blocks.
    limit: Option<LimitPreview>,
}

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<()> {
    moved::refuse_old_settings(settings)?;
    let process = &settings.process;
    let has_no_folder = process.storage_url.is_empty() && !process.data_dir.join("store").try_exists()?;

    let mut deletions = Deletions::default();
    if !has_no_folder {
        let store = vivace_storage::open_existing(&process.storage_url, &process.data_dir)?;
        deletions = find(settings, store, arguments.confirm).await?;
    }

    if arguments.json {
        return print(&format!("{}\n", deletions.sums()));
    }
    if deletions.tenants.is_empty() {
        let folder = process.data_dir.display().to_string();
        let place = if process.storage_url.is_empty() { &folder } else { &process.storage_url };
        return print(&format!("There are no blocks in {place}, so nothing would be deleted.\n"));
    }
    print(&format!("{}\n{}", deletions.table(), deletions.conclusion(arguments.confirm)))
}

async fn find(settings: &Settings, store: Arc<dyn ObjectStore>, confirms: bool) -> Result<Deletions> {
    let limits = overrides::in_force(settings, Arc::clone(&store)).await?.current();
    let bucket = bucket_of(store, settings);
    let states = bucket.states(None).await?;
    let now = bucket.clock.now();

    if confirms {
        confirm(settings, &*bucket.store, &limits, now).await?;
    }

    let tenants = preview_retention(&*bucket.store, &states, &limits, now).await;
    let tenants = tenants.context("failed to read the record of retentions")?;
    let limit = disk::preview(settings, states, now).await?;
    Ok(Deletions { tenants, limit })
}

async fn confirm(
    settings: &Settings,
    store: &dyn ObjectStore,
    limits: &Limits,
    now: UnixNanos,
) -> Result<()> {
    transfer::require_owner(settings)?;
    let still_held =
        confirm_retention(store, limits, now).await.context("failed to store the confirmation")?;
    disk::confirm(settings, now).await?;

    if let Some(first) = still_held.first() {
        print_error(&format!(
            "warning: the server has another retention than this command for {}, such as {first}. That deletion \
             stays held: to confirm it, run the command with the server's settings.",
            counted(still_held.len(), "tenant")
        ));
    }
    Ok(())
}

impl Deletions {
    fn spans(&self) -> u64 {
        self.tenants.iter().map(|tenant| tenant.spans).sum()
    }

    fn expired_spans(&self) -> u64 {
        self.tenants.iter().map(|tenant| tenant.expired_spans).sum()
    }

    fn over_limit(&self) -> &BTreeMap<TenantId, u64> {
        static NONE: BTreeMap<TenantId, u64> = BTreeMap::new();
        self.limit.as_ref().map_or(&NONE, |limit| &limit.spans)
    }

    /// The end of the first hold.
    fn held_until(&self) -> Option<UnixNanos> {
        let of_limit = self.limit.as_ref().and_then(|limit| limit.held_until);
        self.tenants.iter().filter_map(|tenant| tenant.held_until).chain(of_limit).min()
    }

    fn sums(&self) -> serde_json::Value {
        json!({
            "spans": self.spans(),
            "expiredSpans": self.expired_spans(),
            "overLimitSpans": self.over_limit().values().sum::<u64>(),
            "held": self.held_until().is_some(),
        })
    }

    fn table(&self) -> String {
        let marked = |spans: u64, until: Option<UnixNanos>| match until {
            Some(_) if spans > 0 => format!("{spans} (held)"),
            _ => spans.to_string(),
        };

        let mut rows = vec![["TENANT", "RETENTION", "SPANS", "EXPIRED", "OVER THE LIMIT"].map(String::from)];
        for expiry in &self.tenants {
            let over_limit = self.limit.as_ref().map_or("-".to_owned(), |limit| {
                marked(limit.spans.get(&expiry.tenant).copied().unwrap_or(0), limit.held_until)
            });
            rows.push([
                expiry.tenant.to_string(),
                describe(&expiry.retention),
                expiry.spans.to_string(),
                marked(expiry.expired_spans, expiry.held_until),
                over_limit,
            ]);
        }

        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
        let [first, second, third, fourth, fifth] = [0, 1, 2, 3, 4].map(width);
        let line = |[tenant, retention, spans, expired, over_limit]: &[String; 5]| {
            format!(
                "{tenant:first$}  {retention:second$}  {spans:>third$}  {expired:>fourth$}  {over_limit:>fifth$}\n"
            )
        };
        rows.iter().map(line).collect()
    }

    fn conclusion(&self, is_confirmed: bool) -> String {
        let spans = counted(self.spans(), "span");
        let over_limit: u64 = self.over_limit().values().sum();

        let mut lines = vec![match self.expired_spans() {
            0 => format!("Retention deletes none of {spans} now."),
            expired => format!("Retention deletes up to {expired} of {spans}."),
        }];
        if let Some(limit) = &self.limit {
            let count = if over_limit == 0 { "none".to_owned() } else { over_limit.to_string() };
            lines.push(format!("The disk limit of {} deletes {count}.", bytes(limit.limit_bytes)));
        }

        if let Some(until) = self.held_until() {
            lines.push(format!("Deletion is held until {}. To undo it, raise the setting.", shown(until)));
            lines.push("To delete now, run this command with --confirm.".to_owned());
        } else if is_confirmed {
            lines.push("Confirmed: a server with these settings does not wait.".to_owned());
        }
        lines.join("\n") + "\n"
    }
}

fn describe(retention: &RetentionLimits) -> String {
    if retention.keep.is_zero() {
        return "for ever".to_owned();
    }

    let matching = retention.matching.as_ref().map(|matching| matching.keep).unwrap_or_default();
    let classes = [("errors", retention.errors), ("slow", retention.slow.keep), ("matching", matching)];
    let longer = classes.into_iter().filter(|(_, time)| *time > retention.keep);

    let mut parts = vec![format_duration(retention.keep).to_string()];
    parts.extend(longer.map(|(class, time)| format!("{class} {}", format_duration(time))));
    parts.join(", ")
}
