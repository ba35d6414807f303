//! Runs the commands of `vivace_operate` as the binary does, sabotages them, and notes how they end.
//! Does not own: their steps; what they must achieve (`expected`, `restore_points`).

use std::collections::BTreeSet;
use std::future::ready;
use std::time::Duration;

use tokio::time::timeout;
use vivace_model::{Offset, Partition, TenantId, causes};
use vivace_operate::backup::{Backup, Copier, Destination, Keep, RestorePoint};
use vivace_operate::commands::{self, Host, MoveOptions, RedactRequest, RestoreOptions};
use vivace_operate::installation::Pairing;
use vivace_operate::repair::{Discard, Repair, RepairOutcome, ReplayTask, Task};
use vivace_operate::{AdminError, DiscardOptions, RedactLimits, Redaction, Redactor, Target};
use vivace_spans::BlockConfig;

use super::host::{Command, Luck};
use super::machine::{GROUP, trace_of};
use super::place::{Place, delete_all};
use super::sabotage::Sabotage;

type Result<T> = std::result::Result<T, AdminError>;

/// The result of a command that has not failed.
pub(super) struct Done<T> {
    pub(super) value: T,
    /// Exit code 3: it has left out something, and said so.
    pub(super) is_partial: bool,
}

impl<T> Done<T> {
    const fn complete(value: T) -> Self {
        Self { value, is_partial: false }
    }
}

/// The methods return `None` if the command has failed or was killed.
impl Command<'_> {
    /// `vivace backup`.
    pub(super) async fn backup(
        &self,
        to: &Place,
        keep: Keep,
        free_bytes: Option<u64>,
    ) -> Option<Done<RestorePoint>> {
        let work = async {
            let installation = self.settings.place.expected.lock().installation;
            let is_of_other = to.points.lock().installation.is_some_and(|owner| owner != installation);
            if is_of_other && self.machine.has(Sabotage::BackupsMix) {
                delete_all(&*to.store, "").await;
            }

            let destination = Destination { store: self.client(&to.store), free_bytes };
            let keep = match self.machine.has(Sabotage::BackupsKeepOnePoint) {
                true => Keep { period: Duration::ZERO, rescues: false },
                false => keep,
            };
            let created =
                Box::pin(commands::back_up(self, ready(Ok(destination)), keep, &Copier::default())).await?;

            let has_omissions = !created.backup.omissions().is_empty();
            let is_partial = has_omissions && !self.machine.has(Sabotage::BackupsHideDamage);
            Ok(Done { value: created.backup.point(), is_partial })
        };
        let arguments = format!("{}, {keep:?}, room {free_bytes:?}, {:?}", to.name, self.luck);
        self.run("backup", &arguments, Box::pin(work)).await
    }

    /// `vivace restore`.
    pub(super) async fn restore(
        &self,
        from: &Place,
        point: Option<u64>,
        skip_damaged: bool,
    ) -> Option<Done<RestorePoint>> {
        let work = async {
            if self.machine.has(Sabotage::RestoresOverwrite) {
                delete_all(&*self.settings.place.store, "").await;
            }
            let hides_damage = self.machine.has(Sabotage::RestoresHideDamage);
            let done = self.restore_quietly(from, point, skip_damaged || hides_damage).await?;
            Ok(Done { is_partial: done.is_partial && !hides_damage, ..done })
        };
        let arguments = format!("{}, point {point:?}, skip damaged {skip_damaged}", from.name);
        self.run("restore", &arguments, Box::pin(work)).await
    }

    /// The same without a line in the journal, for checks.
    pub(super) async fn restore_quietly(
        &self,
        from: &Place,
        point: Option<u64>,
        skip_damaged: bool,
    ) -> Result<Done<RestorePoint>> {
        let newest = Backup::open(self.client(&from.store)).await?;
        let newest = newest.ok_or_else(|| AdminError::Refused("there is no complete backup".into()))?;
        let options = RestoreOptions { point, skip_damaged };
        let outcome = Box::pin(commands::restore(self, newest, options, &Copier::default())).await?;
        Ok(Done { value: outcome.backup.point(), is_partial: !outcome.skipped.is_empty() })
    }

    /// `vivace move` to a bucket.
    pub(super) async fn move_store(&self, delete: bool, skip_damaged: bool) -> Option<Done<()>> {
        let work = async {
            let proves = delete && !self.machine.has(Sabotage::MovesProveNothing);
            let options = MoveOptions { delete: proves, skip_damaged };
            let moved = Box::pin(commands::move_data(self, options, &Copier::default())).await;

            if self.machine.has(Sabotage::MovesDeleteAnyway) && moved.is_err() {
                self.deletes_store.set(delete);
                return Ok(Done::complete(()));
            }
            let is_partial = !moved?.skipped.is_empty();
            if self.machine.has(Sabotage::MovesProveNothing) {
                self.deletes_store.set(delete && !is_partial);
            }
            Ok(Done { value: (), is_partial })
        };
        let name = if delete { "move --delete" } else { "move" };
        self.run(name, &format!("skip damaged {skip_damaged}"), Box::pin(work)).await
    }

    /// `vivace redact --yes`, by the trace's id or by a query.
    pub(super) async fn redact(
        &self,
        span: u64,
        by_query: bool,
        tenant: Option<TenantId>,
    ) -> Option<Done<()>> {
        let target = match by_query {
            true => Target::Query(format!("{{ span.number = \"{span}\" }}")),
            false => Target::Traces(BTreeSet::from([trace_of(span)])),
        };
        let arguments = format!("span {span}, by query {by_query}, tenant {tenant:?}");
        let work = async {
            let site = self.site().await?;
            let redactor =
                Redactor::new(site.bucket.clone(), BlockConfig::default(), RedactLimits::default());
            let tenant = tenant.filter(|_| !self.machine.has(Sabotage::RedactionsIgnoreTenants));
            if self.machine.has(Sabotage::RedactionsEmptyTheLog) {
                let log = self.settings.folder.log.handle();
                for partition in (0..self.topics().partitions).map(Partition) {
                    log.truncate(&self.topics().spans, partition, Offset(u64::MAX));
                }
            }

            let request = RedactRequest { site: &site, redactor, target, tenant };
            let outcome = Box::pin(request.run(self, "a simulation", async |_: &Redaction| Ok(()))).await?;

            if self.machine.has(Sabotage::RedactionsLeaveNoJournal) {
                delete_all(&*self.settings.place.store, "redactions").await;
            }
            Ok(Done { value: (), is_partial: !outcome.remnants.is_ok_and(|remnants| remnants.is_empty()) })
        };
        self.run("redact", &arguments, Box::pin(work)).await
    }

    /// `vivace replay --partition all`.
    pub(super) async fn replay(&self, mut task: ReplayTask) -> Option<Done<()>> {
        let arguments = format!("from {:?}, keep missing {}", task.from, task.keep_missing);
        let work = async {
            if self.machine.has(Sabotage::ReplaysAbandonBlocks) {
                let blocks = self.machine.live_blocks(&self.settings.place.store).await;
                task.abandon = blocks.iter().map(|block| block.id).collect();
            }

            let site = self.site().await?;
            let log = self.settings.folder.shared_log();
            let pairing = Pairing { site: &site, log: &*log, topics: self.topics(), group: Some(GROUP) };
            let replayer = self.replayer(&site.bucket, self.settings.folder.shared_log());
            let repair =
                Box::pin(Repair::prepare(&pairing, &replayer, Task::Replay(task), None, false)).await?;
            for partition in repair.partitions() {
                if let RepairOutcome::Replayed(_) = repair.run(*partition).await? {
                    self.machine.count("a partition was replayed");
                }
            }
            Ok(Done::complete(()))
        };
        self.run("replay", &arguments, Box::pin(work)).await
    }

    /// `vivace replay --partition all --discard-old`.
    pub(super) async fn discard_old(&self) -> Option<Done<()>> {
        let work = async {
            let site = self.site().await?;
            let log = self.settings.folder.shared_log();
            let pairing = Pairing { site: &site, log: &*log, topics: self.topics(), group: Some(GROUP) };
            let discard = Discard::prepare(&site, Some(&pairing), None, DiscardOptions::default()).await?;
            for partition in discard.partitions() {
                discard.run(*partition).await?;
            }
            Ok(Done::complete(()))
        };
        self.run("replay --discard-old", "", Box::pin(work)).await
    }

    async fn run<T>(
        &self,
        name: &str,
        arguments: &str,
        work: impl Future<Output = Result<Done<T>>>,
    ) -> Option<Done<T>> {
        let ended = match self.luck {
            Luck::KilledAfter(time) => timeout(time, work).await.ok(),
            Luck::Check | Luck::Good | Luck::Flaky | Luck::WrongClock { .. } => Some(work.await),
        };
        let (verdict, reason) = match &ended {
            None => ("killed", String::new()),
            Some(Ok(done)) if done.is_partial => ("partly done", String::new()),
            Some(Ok(_)) => ("done", String::new()),
            Some(Err(error)) if error.is_refusal() => ("refused", causes(error)),
            Some(Err(error)) => ("failed", causes(error)),
        };

        self.machine.count(&format!("{name}: {verdict}"));
        self.machine.note(format_args!("{} {name} ({arguments}): {verdict} {reason:.110}", self.settings));
        ended?.ok()
    }
}
