//! The operator's commands: the functions of `vivace_operate`, in the order in which the binary calls them.
//! Does not own: what they must achieve (`expected`, `restore_points`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::time::timeout;
use vivace_memory::Governor;
use vivace_model::{Partition, causes};
use vivace_operate::backup::{
    self, Backup, BackupError, Copier, Destination, Keep, LogSource, RestorePoint, StoreMove, Unfinished,
};
use vivace_operate::installation::{Moved, Site};
use vivace_operate::{RedactLimits, Redactor, ReplayLimits, Replayer, Target};
use vivace_spans::BlockConfig;
use vivace_storage::{Faults, FaultyStore};

use super::machine::{Machine, trace_of};
use super::place::{Place, Settings, delete_all, list};
use super::sabotage::Sabotage;

/// Requests take time, so that a command can be killed between any two.
const SLOW: Faults = Faults { slow: 1.0, slow_max: Duration::from_millis(10), ..Faults::NONE };
const FLAKY: Faults = Faults { error_before: 0.02, error_after: 0.02, repeated: 0.05, ..SLOW };

type Result<T> = std::result::Result<T, BackupError>;

/// What happens to a command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Luck {
    /// It checks a backup for the simulation, and its requests take no time.
    Check,
    Good,
    /// Some requests fail, before or after their effect.
    Flaky,
    KilledAfter(Duration),
}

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

/// One command. Its methods return `None` if it has failed or was killed.
pub(super) struct Command<'a> {
    pub(super) machine: &'a Machine,
    pub(super) settings: &'a Settings,
    pub(super) luck: Luck,
}

impl Command<'_> {
    /// `vivace backup`.
    pub(super) async fn backup(
        &self,
        to: &Place,
        keep: Keep,
        free_bytes: Option<u64>,
    ) -> Option<Done<RestorePoint>> {
        let work = async {
            let site = self.site().await?;
            refuse_conflict(&site).await?;
            let installation = self.settings.place.expected.lock().installation;
            let is_of_other = to.points.lock().installation.is_some_and(|owner| owner != installation);
            if is_of_other && self.machine.has(Sabotage::BackupsMix) {
                delete_all(&*to.store, "").await;
            }

            let log = LogSource::Open(self.settings.folder.shared_log());
            let destination = Destination { store: self.client(&to.store), free_bytes };
            let keep = match self.machine.has(Sabotage::BackupsKeepOnePoint) {
                true => Keep { period: Duration::ZERO, rescues: false },
                false => keep,
            };
            let created =
                Box::pin(backup::create(&site.bucket, &log, &destination, keep, &Copier::default())).await?;

            let has_omissions = !created.backup.omissions().is_empty();
            let is_partial = has_omissions && !self.machine.has(Sabotage::BackupsHideDamage);
            Ok(Done { value: created.backup.point(), is_partial })
        };
        let arguments = format!("{}, {keep:?}, room {free_bytes:?}", to.name);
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
        let site = self.site().await?;
        let newest = Backup::open(self.client(&from.store)).await?;
        let newest = newest.ok_or_else(|| BackupError::Refused("there is no complete backup".into()))?;
        let backup = match point {
            Some(number) => newest.at(number).await?,
            None => newest,
        };

        let target = self.replayer(&site);
        let skipped =
            Box::pin(backup::restore(&backup, &site, &target, &Copier::default(), skip_damaged)).await?;
        Ok(Done { value: backup.point(), is_partial: !skipped.is_empty() })
    }

    /// `vivace move` to a bucket. The value says whether the folder's store is to be deleted now.
    pub(super) async fn move_store(&self, delete: bool, skip_damaged: bool) -> Option<Done<bool>> {
        let work = async {
            let site = self.site().await?;
            if list(&*self.settings.folder.own.store, "").await.is_empty() {
                site.refuse_conflict().await?;
                return Ok(Done::complete(false));
            }

            let copier = Copier::default();
            let is_log_ahead = self.is_log_ahead(&site).await?;
            let moved = Box::pin(backup::move_store(&site, is_log_ahead, skip_damaged, &copier)).await;
            if self.machine.has(Sabotage::MovesDeleteAnyway) && moved.is_err() {
                return Ok(Done::complete(delete));
            }
            let (is_fresh, is_partial) = match moved? {
                StoreMove::AlreadyDone => (false, false),
                StoreMove::Done { skipped, .. } => (true, !skipped.is_empty()),
            };
            refuse_conflict(&site).await?;

            let deletes = delete && !is_partial;
            if deletes && !self.machine.has(Sabotage::MovesProveNothing) {
                Box::pin(backup::prove_moved(&site, !is_fresh, &copier)).await?;
            }
            Ok(Done { value: deletes, is_partial })
        };
        let name = if delete { "move --delete" } else { "move" };
        self.run(name, &format!("skip damaged {skip_damaged}"), Box::pin(work)).await
    }

    /// `vivace redact --yes`, by the trace's id or by a query.
    pub(super) async fn redact(&self, span: u64, by_query: bool) -> Option<Done<()>> {
        let target = match by_query {
            true => Target::Query(format!("{{ span.number = \"{span}\" }}")),
            false => Target::Traces(BTreeSet::from([trace_of(span)])),
        };
        let work = async {
            let site = self.site().await?;
            let redactor = Redactor::new(site.bucket, BlockConfig::default(), RedactLimits::default());
            let found = redactor.find(&target, None).await?;
            let done = redactor.remove(&found, "a simulation").await?;
            redactor.delete_replaced(&done).await?;

            if self.machine.has(Sabotage::RedactionsLeaveNoJournal) {
                delete_all(&*self.settings.place.store, "redactions").await;
            }
            Ok(Done::complete(()))
        };
        self.run("redact", &format!("span {span}, by query {by_query}"), Box::pin(work)).await
    }

    async fn run<T>(
        &self,
        name: &str,
        arguments: &str,
        work: impl Future<Output = Result<Done<T>>>,
    ) -> Option<Done<T>> {
        let ended = match self.luck {
            Luck::KilledAfter(time) => timeout(time, work).await.ok(),
            Luck::Check | Luck::Good | Luck::Flaky => Some(work.await),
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

    fn client(&self, store: &Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
        let faults = match self.luck {
            Luck::Check => return Arc::clone(store),
            Luck::Flaky => FLAKY,
            Luck::Good | Luck::KilledAfter(_) => SLOW,
        };
        let seed = self.machine.seed ^ (self.machine.serial() << 32);
        Arc::new(FaultyStore::around(Arc::clone(store), seed, faults))
    }

    async fn site(&self) -> Result<Site> {
        let mut site = self.settings.site(self.machine);
        refuse_old_settings(&site).await?;
        site.bucket.store = self.client(&site.bucket.store);
        site.folder.files = self.client(&site.folder.files);
        Ok(site)
    }

    fn replayer(&self, site: &Site) -> Replayer {
        let dependencies = vivace_block_builder::Dependencies {
            log: self.settings.folder.shared_log(),
            store: Arc::clone(&site.bucket.store),
            layout: vivace_ledger::LayoutKeeper::default(),
            clock: self.machine.shared_clock(),
            random: self.machine.random(),
            memory: Governor::unlimited(),
            metrics: vivace_block_builder::Metrics::default(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: vivace_ledger::LedgerMemory::default(),
        };
        let vivace_ingester::Config { rows_max, memory_bytes_max, fetch_bytes_max, .. } =
            vivace_ingester::Config::default();
        let limits = ReplayLimits { rows_max, memory_bytes_max, fetch_bytes_max };
        Replayer::new(limits, BlockConfig::default(), self.machine.topics.clone(), dependencies)
    }

    /// Whether records of the log were stored somewhere else than in the folder.
    async fn is_log_ahead(&self, site: &Site) -> Result<bool> {
        for partition in (0..self.machine.topics.partitions).map(Partition) {
            let end = site.own_bucket().chain(partition).load().await?.end();
            if self.settings.folder.committed(self.machine, partition) > end {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Refuses the settings from before a move.
pub(super) async fn refuse_old_settings(site: &Site) -> Result<()> {
    match site.folder.destination(Moved::Store).await? {
        Some(url) if site.store_url.is_empty() => Err(BackupError::Refused(format!("it was moved to {url}"))),
        Some(_) | None => Ok(()),
    }
}

/// Refuses a bucket that is incomplete, or does not belong to the data folder.
pub(super) async fn refuse_conflict(site: &Site) -> Result<()> {
    Unfinished::refuse(&*site.bucket.store).await?;
    site.refuse_conflict().await
}
