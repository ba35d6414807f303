//! A process with ingester, compactor and disk keeper, which starts as the binary does.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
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
use vivace_ledger::LedgerMemory;
use vivace_memory::Governor;
use vivace_model::{
    Limits, Overrides, RetentionLimits, RetentionOverrides, TenantLimits, TenantOverrides, causes,
};
use vivace_operate::AdminError;
use vivace_operate::installation::{InstallationRole, admit, join_embedded_log};
use vivace_runtime::{Readiness, Watched};
use vivace_spans::BlockConfig;

use super::expected::RETENTION;
use super::machine::{GROUP, Machine, TENANTS, tenant};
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
    /// A tenant with a retention of its own.
    pub(super) tenant_retention: Option<(&'static str, Duration)>,
    pub(super) limit: Option<DiskLimit>,
    /// The limit that may delete. It is the previous one while a mistyped one must wait.
    pub(super) rightful_limit: Option<DiskLimit>,
}

impl Rules {
    /// Those that the operator means.
    pub(super) fn of(folder: &Folder) -> Self {
        Self {
            retention: RETENTION,
            tenant_retention: None,
            limit: folder.limit,
            rightful_limit: folder.limit,
        }
    }

    pub(super) fn limits(&self) -> Limits {
        let mut overrides = Overrides::default();
        if let Some((name, keep)) = self.tenant_retention {
            let retention = RetentionOverrides { keep: Some(keep), ..RetentionOverrides::default() };
            overrides
                .tenants
                .insert(tenant(name), TenantOverrides { retention, ..TenantOverrides::default() });
        }

        let retention = RetentionLimits { keep: self.retention, ..RetentionLimits::default() };
        Limits::new(&TenantLimits { retention, ..TenantLimits::default() }, overrides)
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
    ) -> Result<Self, AdminError> {
        let site = settings.open(machine).await?;
        let folder = &settings.folder;
        match machine.sabotage {
            Some(Sabotage::StartsCheckNothing) if !folder.is_on_kafka => {
                Box::pin(join_embedded_log(&site, &*folder.log, GROUP)).await?
            }
            Some(Sabotage::StartsIgnoreTopics) if folder.is_on_kafka => {}
            _ => {
                Box::pin(admit(&site, &*folder.log, &folder.topics, GROUP, InstallationRole::Claims)).await?;
            }
        }

        folder.is_in_use.store(true, Ordering::Relaxed);
        let mut server = Self {
            machine: Arc::clone(machine),
            settings: settings.clone(),
            room: Room::default(),
            tasks: JoinSet::new(),
            shutdown: CancellationToken::new(),
        };
        let ledger_memory = LedgerMemory::default();
        if !folder.is_on_kafka {
            server.start_keeper(rules, &ledger_memory).await;
        }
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
            clock: machine.shared_clock(),
            random: machine.random(),
            memory: Governor::unlimited(),
            metrics: vivace_ingester::Metrics::default(),
            room: self.room.clone(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: ledger_memory.clone(),
        };
        let config = vivace_ingester::Config {
            group: GROUP.into(),
            block_age_max: STORED_AFTER,
            ..vivace_ingester::Config::default()
        };
        let check = Readiness::default().check("ingester");
        let topics = self.settings.folder.topics.clone();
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
        let compactor =
            Compactor::new(config, BlockConfig::default(), self.settings.folder.topics.clone(), dependencies);

        let check = Readiness::default().check("compactor");
        let running = compactor.expect("the settings are valid").run(check, self.shutdown.clone());
        self.tasks.spawn(async { running.await.map_err(|error| causes(&error)) });
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.settings.folder.is_in_use.store(false, Ordering::Relaxed);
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
    /// Each tenant keeps an equal share.
    async fn condemn(&self, limit: DiskLimit, own_bytes: u64) {
        let limit = limit.bytes(vivace_disk::Volume { size: VOLUME_BYTES, available: 0 });
        let allowed_bytes = limit / 100 * 63;
        if own_bytes <= allowed_bytes {
            return;
        }

        let own = &self.folder.own;
        let mut blocks = Vec::new();
        for block in self.machine.live_blocks(&own.store).await {
            let file_bytes = own.store.head(&block.path()).await.map_or(0, |file| file.size);
            blocks.push((block, file_bytes * BLOCK_WEIGHT));
        }
        blocks.sort_by_key(|(block, _)| block.end_max);
        self.machine.count("a data folder has reached its limit");

        let excess = own_bytes - allowed_bytes;
        let live_bytes: u64 = blocks.iter().map(|(_, bytes)| bytes).sum();
        let share = live_bytes.saturating_sub(excess) / TENANTS.len() as u64;

        for tenant in TENANTS.map(tenant) {
            let of_tenant: Vec<_> = blocks.iter().filter(|(block, _)| block.tenant == tenant).collect();
            let tenant_bytes: u64 = of_tenant.iter().map(|(_, bytes)| bytes).sum();
            let mut due_bytes = excess.min(tenant_bytes.saturating_sub(share));

            let mut horizon = None;
            for (block, bytes) in of_tenant {
                if due_bytes == 0 && horizon != Some(block.end_max) {
                    break;
                }
                horizon = Some(block.end_max);
                due_bytes = due_bytes.saturating_sub(*bytes);

                let spans = self.machine.spans_in(&own.store, &block.path()).await;
                let mut expected = own.expected.lock();
                let damaged = expected.damaged.get(&block.path()).cloned().unwrap_or_default();
                expected.condemned.extend(&spans | &damaged);
            }
        }
    }
}
