//! `vivace retention`: what retention and the disk limit of these settings would delete, and confirming that.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use serde_json::json;
use vivace_cli::times::shown;
use vivace_cli::{PartlyDone, print, print_error};
use vivace_compactor::{TenantExpiry, confirm_retention, preview_retention};
use vivace_disk::LimitPreview;
use vivace_model::duration_text::format_duration;
use vivace_model::quantity::bytes;
use vivace_model::{Limits, RetentionLimits, TenantId, UnixNanos, counted};
use vivace_operate::Bucket;

use crate::host::require_own_topics;
use crate::open::bucket_in_use;
use crate::settings::CommandSettings;
use crate::wording::listed;
use crate::{disk_limit, transfer};

const USE_SERVER_SETTINGS: &str =
    "run this command with the server's settings, for the package with `sudo vivace service run`";

#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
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

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    settings.locations.refuse_old_settings()?;
    let locations = &settings.locations;
    let store_folder = locations.data_dir.join("store");
    if locations.storage_url.is_empty() && !store_folder.try_exists()? {
        ensure!(!arguments.confirm, "{} does not exist: {USE_SERVER_SETTINGS}", store_folder.display());
        return show(&Deletions::default(), arguments, settings);
    }

    let bucket = Box::pin(bucket_in_use(settings)).await?;
    let limits = settings.server.limits(Arc::clone(&bucket.store)).await?;
    let mut deletions = Deletions::find(settings, &bucket, &limits).await?;
    let without_blocks = tenants_without_blocks(&limits, &deletions);
    if let Some(names) = listed(without_blocks.iter().map(|tenant| tenant.as_str())) {
        print_error(&format!(
            "warning: these tenants have a retention but no blocks, so check their names: {names}."
        ));
    }

    if arguments.confirm {
        let impossible = without_blocks.iter().find(|tenant| **tenant != TenantId::default());
        if let Some(tenant) = impossible.filter(|_| !settings.multitenancy_enabled) {
            bail!(
                "nothing was confirmed: without multi-tenancy, the retention of tenant {tenant} applies to nobody. \
                 Correct or remove it, or {USE_SERVER_SETTINGS}"
            );
        }

        if let Some(setting) = confirm(settings, &bucket, &limits).await? {
            let problem = format!("a deletion stays held, because the server has another {setting}");
            // If these settings need no confirmation, the operator has meant that deletion.
            if deletions.held_until().is_none() {
                bail!(PartlyDone(format!("{problem}: {USE_SERVER_SETTINGS}")));
            }
            print_error(&format!("warning: {problem}."));
        }
        deletions = Deletions::find(settings, &bucket, &limits).await?;
    }
    show(&deletions, arguments, settings)
}

/// The tenants that have a retention of their own, but no blocks. If such a name is mistyped, the tenant that was meant
/// has the default retention.
fn tenants_without_blocks(limits: &Limits, deletions: &Deletions) -> Vec<TenantId> {
    let with_blocks: BTreeSet<_> = deletions.tenants.iter().map(|expiry| &expiry.tenant).collect();
    let with_retention =
        limits.tenants().iter().filter(|(_, own)| own.retention != limits.others().retention);
    let without_blocks = with_retention.filter(|(tenant, _)| !with_blocks.contains(tenant));
    without_blocks.map(|(tenant, _)| tenant.clone()).collect()
}

/// Confirms retentions and limit. Returns a setting of the server that differs, and whose deletion stays held.
async fn confirm(settings: &CommandSettings, bucket: &Bucket, limits: &Limits) -> Result<Option<String>> {
    transfer::require_owner(settings)?;
    let site = settings.locations.site(Arc::clone(&bucket.store))?;
    Box::pin(require_own_topics(&site, settings)).await?;

    let now = bucket.clock.now();
    let held_tenants =
        confirm_retention(&*bucket.store, limits, now).await.context("failed to store the confirmation")?;
    let held_limit = disk_limit::confirm(&settings.locations, now).await?;

    let retention = held_tenants.first().map(|tenant| format!("retention for tenant {tenant}"));
    Ok(retention.or_else(|| held_limit.map(|limit| format!("disk limit, {}", String::from(limit)))))
}

fn show(deletions: &Deletions, arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    if arguments.json {
        return print(&format!("{}\n", deletions.sums()));
    }
    if deletions.tenants.is_empty() {
        let locations = &settings.locations;
        let folder = locations.data_dir.display().to_string();
        let place = if locations.storage_url.is_empty() { &folder } else { &locations.storage_url };
        return print(&format!("There are no blocks in {place}, so nothing would be deleted.\n"));
    }
    print(&format!("{}\n{}", deletions.table(), deletions.conclusion(arguments.confirm)))
}

impl Deletions {
    async fn find(settings: &CommandSettings, bucket: &Bucket, limits: &Limits) -> Result<Self> {
        let states = bucket.states(None).await?;
        let now = bucket.clock.now();

        let tenants = preview_retention(&*bucket.store, &states, limits, now).await;
        let tenants = tenants.context("failed to read the record of retentions")?;
        let limit = disk_limit::preview(&settings.locations, states, now).await?;
        Ok(Self { tenants, limit })
    }

    fn spans(&self) -> u64 {
        self.tenants.iter().map(|tenant| tenant.spans).sum()
    }

    fn expired_spans(&self) -> u64 {
        self.tenants.iter().map(|tenant| tenant.expired_spans).sum()
    }

    fn over_limit_spans(&self) -> u64 {
        self.limit.iter().flat_map(|limit| limit.spans.values()).sum()
    }

    /// The expired spans, and those over the limit, whose deletion waits.
    fn held_spans(&self) -> u64 {
        let held_tenants = self.tenants.iter().filter(|tenant| tenant.held_until.is_some());
        let expired: u64 = held_tenants.map(|tenant| tenant.expired_spans).sum();
        let is_limit_held = self.limit.as_ref().is_some_and(|limit| limit.held_until.is_some());
        expired + if is_limit_held { self.over_limit_spans() } else { 0 }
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
            "overLimitSpans": self.over_limit_spans(),
            "held": self.held_until().is_some(),
            "heldSpans": self.held_spans(),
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
        let over_limit = self.over_limit_spans();

        let mut lines = vec![match self.expired_spans() {
            0 => format!("Retention deletes none of {spans} now."),
            expired => format!("Retention deletes up to {expired} of {spans}."),
        }];
        if let Some(limit) = &self.limit {
            let count = if over_limit == 0 { "none".to_owned() } else { over_limit.to_string() };
            lines.push(format!("The disk limit of {} deletes {count}.", bytes(limit.limit_bytes)));
        }

        if let Some(until) = self.held_until() {
            lines.push(format!("A server with these settings holds the deletion until {}.", shown(until)));
            lines.push("To keep the spans, raise the setting. To delete them now, add --confirm.".to_owned());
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

    let mut parts = vec![format_duration(retention.keep)];
    parts.extend(longer.map(|(class, time)| format!("{class} {}", format_duration(time))));
    parts.join(", ")
}
