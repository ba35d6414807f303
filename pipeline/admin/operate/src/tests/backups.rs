//! Backups of a bucket in memory and an embedded log, and their restores.

mod damage;
mod incidents;
mod kept;
mod points;
mod repairs;
mod share;

use futures::TryStreamExt;
use object_store::path::Path;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tempfile::TempDir;
use vivace_block_builder::Dependencies;
use vivace_doubles::log::MemoryLog;
use vivace_log::{LocalConfig, LocalLog, NewRecord, SharedLog, TopicsConfig};
use vivace_model::{ByteSize, SystemClock};

use super::*;
use crate::AdminError;
use crate::backup::{self, Backup, Copier, Created, Destination, Keep, LogSource, Unfinished};
use crate::installation::{DataFolder, InstallationId, Site};

type Store = Arc<dyn ObjectStore>;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const WEEK: Keep = Keep { period: DAY.saturating_mul(7), rescues: true };
const ONLY_NEWEST: Keep = Keep { period: Duration::ZERO, rescues: false };

struct Server {
    rig: Rig,
    log: SharedLog,
    folder: TempDir,
}

fn topics() -> TopicsConfig {
    TopicsConfig { partitions: 1, ..TopicsConfig::default() }
}

fn memory() -> Store {
    Arc::new(InMemory::new())
}

fn bucket_destination(store: &Store) -> Destination {
    Destination { store: Arc::clone(store), free_bytes: None }
}

async fn files(store: &Store, folder: &str) -> Vec<Path> {
    store.list(Some(&Path::from(folder))).map_ok(|file| file.location).try_collect().await.unwrap()
}

impl Server {
    async fn on(log: SharedLog, folder: TempDir) -> Self {
        for topic in topics().specs() {
            log.ensure_topic(&topic).await.unwrap();
        }
        let mut rig = Rig::new();
        rig.bucket.random = Arc::new(Random::from_system());
        Self { rig, log, folder }
    }

    async fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let log = LocalLog::open(&folder, LocalConfig::default(), vivace_log::Metrics::default()).unwrap();
        Self::on(log, folder).await
    }

    /// A server whose clock agrees with the timestamps of its log.
    async fn on_todays_log() -> Self {
        let server = Self::empty().await;
        server.rig.clock.advance(SystemClock.now().since(server.rig.clock.now()));
        server
    }

    /// Traces 1 and 2 have a block each, and trace 3 is only in the log.
    async fn filled(self) -> Self {
        for number in 1..=3 {
            self.store_log().await;
            self.send(number).await;
        }
        self
    }

    fn replayer(&self) -> Replayer {
        let Bucket { store, clock, random, .. } = self.rig.bucket.clone();
        let dependencies = Dependencies {
            log: Arc::clone(&self.log),
            store,
            clock,
            random,
            memory: vivace_memory::Governor::unlimited(),
            metrics: vivace_block_builder::Metrics::default(),
            ledger_metrics: vivace_ledger::Metrics::default(),
            ledger_memory: vivace_ledger::LedgerMemory::default(),
        };
        let (memory_bytes_max, fetch_bytes_max) = (ByteSize::mib(64), ByteSize::mib(1));
        let limits = ReplayLimits { rows_max: 1000, memory_bytes_max, fetch_bytes_max };
        Replayer::new(limits, BlockConfig::default(), topics(), dependencies)
    }

    async fn send(&self, number: u8) {
        let value = traces(&[number], 0).encode_to_vec().into();
        let record = NewRecord { partition: P, key: None, headers: Vec::new(), value };
        self.log.append(&self.rig.bucket.topic, vec![record]).await.unwrap();
    }

    async fn store_log(&self) {
        backup::store_log(&self.replayer()).await.unwrap();
    }

    /// Expires the oldest block, and deletes its file at once.
    async fn expire(&self) {
        let oldest = self.rig.state().await.live().iter().min_by_key(|block| block.offsets.start).unwrap();
        self.rig.append(EntryBody::Expired { blocks: vec![oldest.id] }).await;
        self.rig.bucket.store.delete(&oldest.path()).await.unwrap();
    }

    async fn redact(&self, traces: &[u8]) {
        let redactor =
            Redactor::new(self.rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
        let target =
            Target::Traces(traces.iter().map(|number| TraceId::from_bytes(trace_id(*number))).collect());
        redactor.remove(&redactor.find(&target, None).await.unwrap(), "a test").await.unwrap();
    }

    async fn back_up(&self, to: &Store) -> Result<Backup, AdminError> {
        Ok(self.back_up_keeping(&bucket_destination(to), WEEK).await?.backup)
    }

    async fn back_up_keeping(&self, to: &Destination, keep: Keep) -> Result<Created, AdminError> {
        let log = LogSource::Folder(self.folder.path().into());
        Box::pin(backup::create(&self.rig.bucket, &log, to, keep, &Copier::default())).await
    }

    async fn restore(&self, from: &Store) -> Result<(), AdminError> {
        let backup = Backup::open(Arc::clone(from)).await?.unwrap();
        self.restore_point(&backup, false).await.map(drop)
    }

    async fn restore_point(&self, point: &Backup, skip_damaged: bool) -> Result<Vec<AdminError>, AdminError> {
        let site = Site {
            folder: DataFolder { files: memory(), name: "data".into() },
            bucket: self.rig.bucket.clone(),
            store_url: "s3://traces".into(),
            is_on_kafka: false,
            log_has_records: false,
        };
        Box::pin(backup::restore(point, &site, &self.replayer(), &Copier::default(), skip_damaged)).await
    }

    /// Its blocks have exactly these traces, and the audit has no finding.
    async fn has(&self, traces: &[u8]) {
        for number in 1..=5 {
            let expected = if traces.contains(&number) { 2 } else { 0 };
            assert_eq!(self.rig.spans(number).await, expected, "trace {number}");
        }
        let report = Box::pin(self.rig.audit()).await;
        assert!(report.verdict() == Verdict::Clean && report.warnings.is_empty(), "{report:?}");
    }
}

async fn restored(from: &Store) -> Server {
    let server = Server::empty().await;
    server.restore(from).await.unwrap();
    server
}

async fn restored_at(backup: &Backup, number: u64) -> Server {
    let server = Server::empty().await;
    server.restore_point(&backup.at(number).await.unwrap(), false).await.unwrap();
    server
}

#[track_caller]
fn fails<T: std::fmt::Debug>(result: Result<T, AdminError>, text: &str) {
    let error = vivace_model::causes(&result.unwrap_err());
    assert!(error.contains(text), "{error}");
}

#[tokio::test]
async fn a_restore_has_blocks_log_and_settings_and_goes_on() {
    let (old, to) = (Server::empty().await.filled().await, memory());
    let overrides = Path::from("overrides/00000000000000000007.json");
    old.rig.bucket.store.put(&overrides, "{}".into()).await.unwrap();
    let second = old.rig.state().await.live().iter().max_by_key(|block| block.offsets.start).unwrap();
    let (inputs, reason) = (vec![second.id], String::new());
    old.rig.append(EntryBody::Redacted { inputs, outputs: vec![], removed: 2, duplicates: 0, reason }).await;
    let point = old.back_up(&to).await.unwrap().point();
    assert_eq!((point.block_spans, point.records, point.spans()), (2, 1, 4));

    let new = restored(&to).await;
    new.has(&[1, 3]).await;
    assert!(new.rig.state().await.may_have_redacted(&TenantId::default()));
    assert_eq!(files(&new.rig.bucket.store, "overrides").await, [overrides]);
    fails(new.restore(&to).await, "nothing is overwritten");
    new.send(4).await;
    new.back_up(&to).await.unwrap();
    restored(&to).await.has(&[1, 3, 4]).await;
}

#[tokio::test]
async fn a_log_that_outlives_its_bucket_adds_what_came_after_the_backup() {
    let (old, to) = (Server::empty().await.filled().await, memory());
    old.back_up(&to).await.unwrap();
    old.send(4).await;
    let new = Server::on(old.log, old.folder).await;
    new.restore(&to).await.unwrap();
    new.store_log().await;
    new.has(&[1, 2, 3, 4]).await;
}

#[tokio::test]
async fn a_repeated_backup_copies_only_new_blocks_and_grows_only_by_earlier_points() {
    let (server, to) = (Server::empty().await.filled().await, memory());
    server.back_up(&to).await.unwrap();
    let before: Vec<_> = to.list(None).try_collect().await.unwrap();
    server.store_log().await;
    server.expire().await;
    server.send(4).await;
    server.back_up_keeping(&bucket_destination(&to), ONLY_NEWEST).await.unwrap();
    let after: Vec<_> = to.list(None).try_collect().await.unwrap();
    assert_eq!(after.len(), before.len());
    assert_eq!(after.iter().filter(|file| before.contains(file)).count(), 2, "the label and one block");
    restored(&to).await.has(&[2, 3, 4]).await;
}

#[tokio::test(start_paused = true)]
async fn the_ledger_may_move_on_at_any_step_of_a_backup() {
    let (step, mut outcomes) = (Duration::from_secs(1), BTreeSet::new());
    for steps in 0..30 {
        let server = Server::on(MemoryLog::new(0), tempfile::tempdir().unwrap()).await.filled().await;
        let config = ThrottleConfig { wait_get_per_call: step, ..ThrottleConfig::default() };
        let store = Arc::new(ThrottledStore::new(Arc::clone(&server.rig.bucket.store), config));
        let (slow, to, copier) = (Bucket { store, ..server.rig.bucket.clone() }, memory(), Copier::default());
        let log = LogSource::Open(Arc::clone(&server.log));
        let changes = Box::pin(async {
            tokio::time::sleep(step * steps + step / 2).await;
            server.store_log().await;
            server.expire().await;
        });
        let destination = bucket_destination(&to);
        let (created, ()) =
            tokio::join!(Box::pin(backup::create(&slow, &log, &destination, WEEK, &copier)), changes);
        assert!(created.unwrap().backup.point().is_complete);

        let new = Server::on(MemoryLog::new(0), tempfile::tempdir().unwrap()).await;
        new.restore(&to).await.unwrap();
        let has_expired = new.rig.spans(1).await == 0;
        new.has(&[1, 2, 3][usize::from(has_expired)..]).await;
        outcomes.insert(has_expired);
    }
    assert_eq!(outcomes.len(), 2, "the steps must cover the whole backup");
}

#[tokio::test]
async fn only_its_own_installation_adds_to_a_backup() {
    let server = Server::empty().await.filled().await;
    let to = memory();
    server.back_up(&to).await.unwrap();

    // A restored ledger has no history to compare, and this one is longer than that of the backup.
    let elsewhere = memory();
    Server::empty().await.filled().await.filled().await.back_up(&elsewhere).await.unwrap();
    let others = [Server::empty().await, Server::empty().await.filled().await, restored(&elsewhere).await];
    for other in others {
        fails(other.back_up(&to).await, "a backup of other data");
    }
    fails(server.back_up(&server.rig.bucket.store).await, "neither empty nor a backup");

    restored(&to).await.has(&[1, 2, 3]).await;
}

#[tokio::test]
async fn a_backup_whose_spans_are_all_in_records_is_not_taken_for_empty() {
    let server = Server::empty().await;
    let to = memory();
    server.send(1).await;
    server.back_up(&to).await.unwrap();

    fails(Server::empty().await.back_up(&to).await, "a backup of other data");
}

#[tokio::test]
async fn the_ledger_proves_an_installation_that_has_lost_its_identity() {
    let server = Server::empty().await.filled().await;
    let store = &*server.rig.bucket.store;
    let to = memory();
    server.back_up(&to).await.unwrap();
    let id = InstallationId::read(store).await.unwrap().unwrap();

    store.put(&InstallationId::path(), "damaged".into()).await.unwrap();
    server.back_up(&to).await.unwrap();

    assert_eq!(InstallationId::read(store).await.unwrap().as_ref(), Some(&id));
    assert_eq!(InstallationId::read(&*restored(&to).await.rig.bucket.store).await.unwrap(), Some(id));
}

#[tokio::test]
async fn a_restored_ledger_without_its_snapshot_is_damaged_and_not_empty() {
    let to = memory();
    Server::empty().await.filled().await.back_up(&to).await.unwrap();
    let new = restored(&to).await;
    let snapshot = files(&new.rig.bucket.store, "ledger/vivace.spans").await.pop().unwrap();
    new.rig.bucket.store.delete(&snapshot).await.unwrap();
    new.rig.bucket.chain(P).load().await.unwrap_err();
    assert_eq!(new.rig.audit().await.verdict(), Verdict::Violated);
}

#[tokio::test]
async fn a_record_that_cannot_be_stored_is_quarantined_alone() {
    let point = &vivace_block_builder::fail_points::SEALING;
    vivace_runtime::arm_fail_points("ingester.sealing=panic(span 77)", &[point]).unwrap();
    let (server, to) = (Server::empty().await, memory());
    for number in [1, 2, 77, 3] {
        server.send(number).await;
    }
    server.back_up(&to).await.unwrap();
    let state = restored(&to).await.rig.state().await;
    assert_eq!(
        (state.live().iter().map(|block| block.rows).sum::<u64>(), state.totals().rejected_records),
        (6, 1)
    );
}
