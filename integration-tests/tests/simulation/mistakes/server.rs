//! A process with ingester, compactor and disk keeper, which starts as the binary does.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use vivace_compactor::{Compactor, StoreClock};
use vivace_disk::{DiskKeeper, DiskLimit, Measurement, Meter, Room};
use vivace_ingester::Ingester;
use vivace_ledger::{LayoutKeeper, LedgerMemory};
use vivace_memory::Governor;
use vivace_model::{Limits, Overrides, RetentionLimits, TenantLimits, causes};
use vivace_operate::backup::BackupError;
use vivace_operate::installation::join_embedded_log;
use vivace_runtime::{Readiness, Watched};
use vivace_spans::BlockConfig;

use super::commands::{refuse_conflict, refuse_old_settings};
use super::expected::RETENTION;
use super::machine::Machine;
use super::place::{Folder, Settings, list};
use super::sabotage::Sabotage;
use super::volume::{Pressure, VOLUME_BYTES};

/// A byte of a block weighs this much on the volume, so that a dozen small blocks reach a limit.
pub(super) const BLOCK_WEIGHT: u64 = 4096;
/// The ingester seals a block at this age.
pub(super) const STORED_AFTER: Duration = Duration::from_secs(2);
/// By then, a server has stored its log and done all that is due.
pub(super) const SETTLED_AFTER: Duration = Duration::from_secs(15);

/// The settings by which a server deletes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    pub(super) retention: Duration,
    pub(super) limit: Option<DiskLimit>,
    /// The limit that may delete. It is the previous one while a mistyped one must wait.
    pub(super) rightful_limit: Option<DiskLimit>,
}

impl Rules {
    /// Those that the operator means.
    pub(super) fn of(folder: &Folder) -> Self {
        Self { retention: RETENTION, limit: folder.limit, rightful_limit: folder.limit }
    }

    pub(super) fn limits(&self) -> Limits {
        let retention = RetentionLimits { keep: self.retention, ..RetentionLimits::default() };
        Limits::new(&TenantLimits { retention, ..TenantLimits::default() }, Overrides::default())
    }
}

/// Dropping it is a crash.
pub(super) struct Server {
    machine: Arc<Machine>,
    pub(super) settings: Settings,
    pub(super) room: Room,
    tasks: JoinSet<Result<(), String>>,
    shutdown: CancellationToken,
}

impl Server {
    pub(super) async fn start(
        machine: &Arc<Machine>,
        settings: &Settings,
        rules: Rules,
    ) -> Result<Self, BackupError> {
        let site = settings.site(machine);
        refuse_old_settings(&site).await?;
        if !machine.has(Sabotage::StartsCheckNothing) {
            refuse_conflict(&site).await?;
        }
        let group = vivace_ingester::Config::default().group;
        Box::pin(join_embedded_log(&site, &*settings.folder.log, &group)).await?;

        let mut server = Self {
            machine: Arc::clone(machine),
            settings: settings.clone(),
            room: Room::default(),
            tasks: JoinSet::new(),
            shutdown: CancellationToken::new(),
        };
        let ledger_memory = LedgerMemory::default();
        server.start_keeper(rules, &ledger_memory).await;
        server.start_ingester(&ledger_memory);
        server.start_compactor(rules, &ledger_memory);
        Ok(server)
    }

    pub(super) async fn stop(mut self) {
        self.shutdown.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            if !matches!(ended, Ok(Ok(()))) {
                self.machine.fail(format_args!("a stage has ended badly: {ended:?}"));
            }
        }
    }

    async fn start_keeper(&mut self, rules: Rules, ledger_memory: &LedgerMemory) {
        let machine = &self.machine;
        let folder = &self.settings.folder;
        if machine.has(Sabotage::KeeperForgetsVolume) && folder.volume.pressure() == Pressure::Shrunk {
            folder.volume.delete(&Path::from("disk.json")).await.expect("memory answers");
        }

        let has_blocks = !self.settings.has_url();
        let limit = rules.rightful_limit.filter(|_| has_blocks);
        let dependencies = vivace_disk::Dependencies {
            meter: Box::new(Scale { machine: Arc::clone(machine), folder: Arc::clone(folder), limit }),
            folder: folder.volume.files(),
            store: has_blocks.then(|| Arc::clone(&folder.own.store)),
            log: folder.shared_log(),
            clock: machine.shared_clock(),
            random: machine.random(),
            tenants: Watched::fixed(rules.limits()),
            ledger_memory: ledger_memory.clone(),
            room: self.room.clone(),
            reports: watch::Sender::default(),
            readiness: Readiness::default().dependency("disk"),
            metrics: vivace_disk::Metrics::default(),
        };
        let mut keeper = DiskKeeper::new(rules.limit, &machine.topics, dependencies);
        keeper.round().await;

        let shutdown = self.shutdown.clone();
        self.tasks.spawn(async move {
            while shutdown.run_until_cancelled(keeper.pause()).await.is_some() {
                keeper.round().await;
            }
            Ok(())
        });
    }

    fn start_ingester(&mut self, ledger_memory: &LedgerMemory) {
        let machine = &self.machine;
        let dependencies = vivace_ingester::Dependencies {
            log: self.settings.folder.shared_log(),
            store: Arc::clone(&self.settings.place.store),
            layout: LayoutKeeper::default(),
            clock: machine.shared_clock(),
            random: machine.random(),
            memory: Governor::unlimited(),
            metrics: vivace_ingester::Metrics::default(),
            room: self.room.clone(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: ledger_memory.clone(),
        };
        let config =
            vivace_ingester::Config { block_age_max: STORED_AFTER, ..vivace_ingester::Config::default() };
        let check = Readiness::default().check("ingester");
        let topics = machine.topics.clone();
        let ingester =
            Ingester::new(config, BlockConfig::default(), topics, dependencies, "server:9095".into(), check);

        let running = ingester.expect("the settings are valid").run(self.shutdown.clone());
        self.tasks.spawn(async { running.await.map_err(|error| causes(&error)) });
    }

    fn start_compactor(&mut self, rules: Rules, ledger_memory: &LedgerMemory) {
        let machine = &self.machine;
        let dependencies = vivace_compactor::Dependencies {
            log: self.settings.folder.shared_log(),
            store: Arc::clone(&self.settings.place.store),
            layout: LayoutKeeper::default(),
            store_clock: StoreClock::Ours,
            clock: machine.shared_clock(),
            random: machine.random(),
            memory: Governor::unlimited(),
            room: self.room.clone(),
            limits: Watched::fixed(rules.limits()),
            metrics: vivace_compactor::Metrics::default(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: ledger_memory.clone(),
        };
        let config = vivace_compactor::Config {
            inputs_min: 3,
            look_every: Duration::from_secs(10),
            orphans_every: Duration::from_secs(15),
            // The clock skips days.
            clock_trusted: true,
            ..vivace_compactor::Config::default()
        };
        let compactor = Compactor::new(config, BlockConfig::default(), machine.topics.clone(), dependencies);

        let check = Readiness::default().check("compactor");
        let running = compactor.expect("the settings are valid").run(check, self.shutdown.clone());
        self.tasks.spawn(async { running.await.map_err(|error| causes(&error)) });
    }
}

/// Measures a data folder for the keeper, and condemns what the limit may delete then.
#[derive(Debug)]
struct Scale {
    machine: Arc<Machine>,
    folder: Arc<Folder>,
    limit: Option<DiskLimit>,
}

#[async_trait]
impl Meter for Scale {
    async fn measure(&mut self) -> io::Result<Measurement> {
        let mut files = Vec::new();
        for file in list(&self.folder.volume, "").await {
            let weight = if file.location.extension() == Some("parquet") { BLOCK_WEIGHT } else { 1 };
            files.push((file.location, file.size * weight));
        }
        let own_bytes = files.iter().map(|(_, bytes)| bytes).sum();
        let volume = self.folder.volume.report(own_bytes);

        let mut measurement = Measurement::new(volume);
        files.iter().for_each(|(path, bytes)| measurement.add(path.as_ref(), *bytes));
        let other_file = match self.machine.has(Sabotage::KeeperCountsOtherFiles) {
            true => "store/overrides/backup.tar",
            false => "store/backup.tar",
        };
        measurement.add(other_file, volume.size.saturating_sub(own_bytes + volume.available));

        if let Some(limit) = self.limit {
            self.condemn(limit, own_bytes).await;
        }
        Ok(measurement)
    }
}

impl Scale {
    /// Condemns the oldest blocks while Vivace's own files take more than the limit without its headroom of a third.
    async fn condemn(&self, limit: DiskLimit, mut own_bytes: u64) {
        let limit = limit.bytes(vivace_disk::Volume { size: VOLUME_BYTES, available: 0 });
        let allowed_bytes = limit / 100 * 63;
        if own_bytes <= allowed_bytes {
            return;
        }

        let own = &self.folder.own;
        let mut blocks = self.machine.live_blocks(&own.store).await;
        blocks.sort_by_key(|block| block.end_max);
        self.machine.count("a data folder has reached its limit");

        let mut horizon = None;
        for block in blocks {
            if own_bytes <= allowed_bytes && horizon != Some(block.end_max) {
                break;
            }
            horizon = Some(block.end_max);
            let file_bytes = own.store.head(&block.path()).await.map_or(0, |file| file.size);
            own_bytes = own_bytes.saturating_sub(file_bytes * BLOCK_WEIGHT);

            let spans = self.machine.spans_in(&own.store, &block.path()).await;
            let mut expected = own.expected.lock();
            let damaged = expected.damaged.get(&block.path()).cloned().unwrap_or_default();
            expected.condemned.extend(&spans | &damaged);
        }
    }
}
