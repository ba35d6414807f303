//! The machine of a command: it opens the simulated places, whose requests may be slow or fail.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::time::sleep;
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_log::local::SegmentFile;
use vivace_log::{SharedLog, TopicsConfig};
use vivace_memory::Governor;
use vivace_model::Partition;
use vivace_operate::backup::{Backup, LogSource};
use vivace_operate::commands::{Host, HostResult, MoveHost, RedactHost, RestoreHost};
use vivace_operate::installation::{Moved, Site};
use vivace_operate::{Bucket, LogPurge, ReplayLimits, Replayer};
use vivace_spans::BlockConfig;
use vivace_storage::redactions::RedactedTraces;

use super::machine::{GROUP, Machine};
use super::place::{Settings, list};
use super::sabotage::Sabotage;
use super::server::STORED_AFTER;
use crate::world::MachineClock;

/// Requests take time, so that a command can be killed between any two.
const SLOW: Faults = Faults { slow: 1.0, slow_max: Duration::from_millis(10), ..Faults::NONE };
const FLAKY: Faults = Faults { error_before: 0.02, error_after: 0.02, repeated: 0.05, ..SLOW };

/// What happens to a command.
#[derive(Clone, Copy, Debug)]
pub(super) enum Luck {
    /// It checks a backup for the simulation, and its requests take no time.
    Check,
    Good,
    /// Some requests fail, before or after their effect.
    Flaky,
    KilledAfter(Duration),
    WrongClock {
        days_ahead: i64,
    },
}

/// One command of the operator.
pub(super) struct Command<'a> {
    pub(super) machine: &'a Machine,
    pub(super) settings: &'a Settings,
    pub(super) luck: Luck,
    /// Whether it has asked to delete the folder's store. The operator checks that before it happens.
    pub(super) deletes_store: Cell<bool>,
}

impl<'a> Command<'a> {
    pub(super) const fn new(machine: &'a Machine, settings: &'a Settings, luck: Luck) -> Self {
        Self { machine, settings, luck, deletes_store: Cell::new(false) }
    }

    pub(super) fn client(&self, store: &Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
        let faults = match self.luck {
            Luck::Check => return Arc::clone(store),
            Luck::Flaky => FLAKY,
            Luck::Good | Luck::KilledAfter(_) | Luck::WrongClock { .. } => SLOW,
        };
        let seed = self.machine.seed ^ (self.machine.serial() << 32);
        Arc::new(FaultyStore::around(Arc::clone(store), seed, faults))
    }
}

impl Host for Command<'_> {
    fn topics(&self) -> &TopicsConfig {
        &self.settings.folder.topics
    }

    fn ingester_group(&self) -> &str {
        GROUP
    }

    async fn site(&self) -> HostResult<Site> {
        let mut site = self.settings.open(self.machine).await?;
        site.bucket.store = self.client(&site.bucket.store);
        site.folder.files = self.client(&site.folder.files);
        site.is_on_kafka &= !self.machine.has(Sabotage::CommandsIgnoreTopics);

        if let Luck::WrongClock { days_ahead } = self.luck {
            let clock = MachineClock::new(&self.machine.clock);
            clock.jump(days_ahead * 24 * 60 * 60);
            site.bucket.clock = clock;
        }
        Ok(site)
    }

    fn log_source(&self) -> HostResult<LogSource> {
        Ok(LogSource::Open(self.settings.folder.shared_log()))
    }

    fn embedded_log(&self) -> HostResult<Option<SharedLog>> {
        let folder = &self.settings.folder;
        Ok((!folder.is_on_kafka).then(|| folder.shared_log()))
    }

    async fn target_log(&self, _partitions: u32) -> HostResult<SharedLog> {
        Ok(self.settings.folder.shared_log())
    }

    fn replayer(&self, bucket: &Bucket, log: SharedLog) -> Replayer {
        let dependencies = vivace_block_builder::Dependencies {
            log,
            store: Arc::clone(&bucket.store),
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
        Replayer::new(limits, BlockConfig::default(), self.topics().clone(), dependencies)
    }
}

impl RestoreHost for Command<'_> {
    fn announce(&self, _backup: &Backup) -> HostResult<()> {
        Ok(())
    }

    async fn forget_disk_limit(&self) -> HostResult<()> {
        Ok(vivace_disk::forget_limit(&self.settings.folder.volume).await?)
    }
}

impl MoveHost for Command<'_> {
    fn brokers(&self) -> &str {
        ""
    }

    async fn is_left_behind(&self, part: Moved) -> HostResult<bool> {
        Ok(part == Moved::Store
            && self.settings.has_url()
            && !list(&*self.settings.folder.own.store, "").await.is_empty())
    }

    fn has_log_and_bucket(&self) -> bool {
        self.settings.has_url()
    }

    fn store_moved(&self, _spans: u64, _unlisted: usize) -> HostResult<()> {
        Ok(())
    }

    async fn delete(&self, _part: Moved) -> HostResult<()> {
        self.deletes_store.set(true);
        Ok(())
    }
}

impl RedactHost for Command<'_> {
    fn block_age_max(&self) -> Duration {
        STORED_AFTER
    }

    fn store_name(&self) -> HostResult<String> {
        Ok(self.settings.place.name.clone())
    }

    fn is_server_running(&self) -> HostResult<bool> {
        Ok(self.settings.folder.is_in_use.load(Ordering::Relaxed))
    }

    /// The ingester seals its blocks within seconds anyway.
    async fn ask_to_flush(&self) -> HostResult<()> {
        Ok(())
    }

    /// A server answers only for its own store. It commits within seconds what it has stored.
    async fn ask_to_purge_log(&self, traces: &RedactedTraces) -> HostResult<bool> {
        let Settings { folder, place } = self.settings;
        if !Arc::ptr_eq(place, &folder.home()) {
            return Ok(false);
        }
        sleep(STORED_AFTER).await;
        if !self.machine.has(Sabotage::RedactionsKeepTheLog) {
            LogPurge { log: &*folder.log, topics: self.topics(), ingester_group: GROUP }.run(traces).await?;
        }
        Ok(true)
    }

    async fn ask_to_reset_series(&self) -> HostResult<bool> {
        Ok(false)
    }

    /// The log in memory counts as one segment.
    fn segments(&self, topic: &str) -> HostResult<Vec<SegmentFile>> {
        let log = self.settings.folder.log.handle();
        let partitions = (0..self.topics().partitions).map(Partition);
        let offsets: Vec<_> = partitions.map(|partition| log.watermarks(topic, partition)).collect();
        if offsets.iter().all(|offsets| offsets.is_empty())
            || self.machine.has(Sabotage::RedactionsKeepTheLog)
        {
            return Ok(Vec::new());
        }
        Ok(vec![SegmentFile { path: topic.into(), offsets, needed_by: vec![GROUP.into()] }])
    }

    fn say(&self, line: &str) -> HostResult<()> {
        self.machine.note(format_args!("    {line}"));
        Ok(())
    }
}
