//! Rounds on a real folder, whose blocks are sparse files.

use std::fs::{self, File};
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use object_store::local::LocalFileSystem;
use parking_lot::Mutex;
use tempfile::TempDir;
use vivace_doubles::log::MemoryLog;
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_ledger::{BlockMeta, EntryBody, Proposal};
use vivace_model::{BlockId, ByteSize, Offset, OffsetRange, UnixNanos};
use vivace_runtime::Readiness;

use super::*;
use crate::testing::{NOW, block};
use crate::{FolderMeter, Measurement, Volume, confirm_limit, forget_limit};

const LIMIT: Option<DiskLimit> = Some(DiskLimit::Size(ByteSize::mib(300)));
const BLOCK_BYTES: u64 = 30 << 20;

/// Ten seconds pass whenever it is read.
#[derive(Debug)]
struct FastClock(Mutex<UnixNanos>);

impl Clock for FastClock {
    fn now(&self) -> UnixNanos {
        let mut now = self.0.lock();
        *now = now.after(Duration::from_secs(10));
        *now
    }
}

/// The real folder on a volume that the test controls.
#[derive(Debug)]
struct FakeVolume {
    meter: FolderMeter,
    size: Arc<AtomicU64>,
}

#[async_trait]
impl Meter for FakeVolume {
    async fn measure(&mut self) -> io::Result<Measurement> {
        let mut measurement = self.meter.measure().await?;
        let size = self.size.load(Ordering::SeqCst);
        let available = size.saturating_sub(measurement.usage.total + measurement.usage.foreign);
        measurement.usage.volume = Volume { size, available };
        Ok(measurement)
    }

    fn forget_ledger(&mut self) {
        self.meter.forget_ledger();
    }
}

struct Fixture {
    folder: TempDir,
    volume_size: Arc<AtomicU64>,
    clock: Arc<FastClock>,
    keeper: DiskKeeper,
    room: Room,
    readiness: Readiness,
}

fn limit(text: &str) -> Option<DiskLimit> {
    Some(DiskLimit::try_from(text.to_owned()).unwrap())
}

impl Fixture {
    /// A folder on a volume of 2 GiB, with 360 MiB of blocks that are 1 to 12 hours old.
    async fn new(limit: Option<DiskLimit>) -> Self {
        let folder = TempDir::new().unwrap();
        fs::create_dir(folder.path().join("store")).unwrap();
        let volume_size = Arc::new(AtomicU64::new(2 << 30));
        let clock = Arc::new(FastClock(Mutex::new(NOW)));
        let (keeper, room, readiness) = Self::start(limit, &folder, &volume_size, &clock);

        let fixture = Self { folder, volume_size, clock, keeper, room, readiness };
        fixture.ingest((1..=12).map(|hours| block(hours, BLOCK_BYTES)).collect()).await;
        fixture
    }

    fn start(
        limit: Option<DiskLimit>,
        folder: &TempDir,
        volume_size: &Arc<AtomicU64>,
        clock: &Arc<FastClock>,
    ) -> (DiskKeeper, Room, Readiness) {
        let room = Room::default();
        let readiness = Readiness::default();
        let meter = FolderMeter::new(folder.path().into(), None);
        let dependencies = Dependencies {
            meter: Box::new(FakeVolume { meter, size: Arc::clone(volume_size) }),
            folder: Arc::new(LocalFileSystem::new_with_prefix(folder.path()).unwrap()),
            store: Some(Arc::new(LocalFileSystem::new_with_prefix(folder.path().join("store")).unwrap())),
            log: MemoryLog::new(1),
            clock: Arc::<FastClock>::clone(clock),
            random: Arc::new(Random::from_system()),
            tenants: Watched::fixed(Limits::default()),
            ledger_memory: LedgerMemory::default(),
            room: room.clone(),
            reports: watch::Sender::default(),
            readiness: readiness.dependency("disk"),
            metrics: Metrics::default(),
        };
        let topics = TopicsConfig { partitions: 2, ..TopicsConfig::default() };
        (DiskKeeper::new(limit, &topics, dependencies), room, readiness)
    }

    fn restart(&mut self, limit: Option<DiskLimit>) {
        (self.keeper, self.room, self.readiness) =
            Self::start(limit, &self.folder, &self.volume_size, &self.clock);
    }

    /// Stores and lists blocks.
    async fn ingest(&self, all: Vec<BlockMeta>) {
        for (chain, _) in &self.keeper.blocks.as_ref().unwrap().chains {
            let state = chain.load().await.unwrap();
            let offsets = OffsetRange::new(state.end(), Offset(state.end().0 + 1));
            let own = all.iter().filter(|block| block.partition == chain.partition());
            let blocks: Vec<_> = own.map(|block| BlockMeta { offsets, ..block.clone() }).collect();
            blocks.iter().for_each(|block| self.write(&format!("store/{}", block.path()), block.bytes));

            let body = EntryBody::Ingested { offsets, blocks, rejected: vec![], last: None };
            chain.append(&state, &Proposal::new(body, Random::from_system().bytes())).await.unwrap();
        }
    }

    async fn confirm(&self, limit: Option<DiskLimit>) {
        confirm_limit(&*self.keeper.dependencies.folder, limit.unwrap(), self.clock.now()).await.unwrap();
    }

    fn pass_hours(&self, hours: u64) {
        let mut now = self.clock.0.lock();
        *now = now.after(Duration::from_secs(hours * 3600));
    }

    /// Whether spans are refused, and whether the volume is the reason, by the metrics.
    fn refusing_and_volume_full(&self) -> (i64, i64) {
        let metrics = &self.keeper.dependencies.metrics;
        (metrics.refusing.get(), metrics.volume_full.get())
    }

    fn published(&self) -> DiskState {
        self.keeper.dependencies.reports.borrow().clone().unwrap()
    }

    fn report(&self) -> DiskReport {
        self.published().report
    }

    fn write(&self, path: &str, bytes: u64) {
        let path = self.folder.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        File::create(path).unwrap().set_len(bytes).unwrap();
    }

    /// The ages of the blocks that have a file.
    fn files(&self) -> Vec<u32> {
        let exists =
            |hours: &u32| self.folder.path().join(format!("store/{}", block(*hours, 0).path())).exists();
        (1..=12).filter(exists).collect()
    }

    /// The ages of the live blocks after some rounds. These must have files.
    async fn settle(&mut self) -> Vec<u32> {
        for _ in 0..4 {
            self.keeper.round().await;
        }
        let states = self.keeper.blocks.as_mut().unwrap().refresh().await.unwrap();
        let is_live = |hours: &u32| states.iter().any(|state| state.live().contains(block(*hours, 0).id));
        let live: Vec<_> = (1..=12).filter(is_live).collect();
        assert!(live.iter().all(|hours| self.files().contains(hours)));
        live
    }

    fn problem(&self) -> String {
        self.readiness.report().checks.remove(0).detail.unwrap_or_default().into_owned()
    }
}

#[tokio::test]
async fn the_oldest_blocks_of_equal_tenants_go_in_all_partitions() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.confirm(LIMIT).await;
    fixture.keeper.round().await;
    assert_eq!(fixture.files().len(), 12, "running queries may still read them");
    assert!(!fixture.room.take_for_spans(1));
    assert_eq!(fixture.settle().await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(fixture.files().len(), 7, "there is room for one to have its grace period");
    assert_eq!(fixture.problem(), "");

    let mut requests = fixture.room.seal_requests();
    assert!(!fixture.room.take(60 << 20), "merges leave room for spans");
    assert!(fixture.room.take_for_spans(60 << 20));
    tokio::time::timeout(Duration::ZERO, requests.changed()).await.expect("the request is not lost");
    assert!(!fixture.room.take_for_spans(10 << 20) && !fixture.room.take(10 << 20));
}

#[tokio::test]
async fn deletions_are_reported_after_a_restart_without_the_limit() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.confirm(LIMIT).await;
    assert_eq!(fixture.settle().await, [1, 2, 3, 4, 5, 6]);

    fixture.restart(None);
    fixture.keeper.round().await;

    let newest = block(7, BLOCK_BYTES);
    assert!(fixture.published().deletions().any(|deletion| deletion == (&newest.tenant, end_of(&newest))));
}

#[tokio::test]
async fn without_a_limit_nothing_goes() {
    let mut fixture = Fixture::new(None).await;
    assert_eq!(fixture.settle().await.len(), 12);
    assert!(fixture.room.take_for_spans(1 << 50));
    assert!(fixture.report().estimate.is_some());
    assert!(!fixture.room.is_needed());

    fixture.write("core", 2 << 30);
    assert_eq!(fixture.settle().await.len(), 12);
    assert_eq!(fixture.refusing_and_volume_full(), (0, 1));
    assert!(!fixture.room.is_needed(), "the other file may go again");

    fixture.restart(None);
    fixture.settle().await;
    assert!(fixture.room.is_needed(), "an operator makes room by a shorter retention");
}

#[tokio::test]
async fn other_files_cost_no_traces_and_refuse_spans_only_while_they_fill_the_volume() {
    for setting in ["600MiB", "30%"] {
        let mut fixture = Fixture::new(limit(setting)).await;
        fixture.write("core", 1 << 30);
        assert_eq!(fixture.settle().await.len(), 12);
        assert_eq!((fixture.problem(), fixture.report().foreign_bytes >> 30), (String::new(), 1));
        assert!(fixture.room.take_for_spans(1));

        fixture.write("store/blocks/backup.tar", 1 << 30);
        assert_eq!(fixture.settle().await.len(), 12);
        assert!(fixture.problem().contains("the volume is full: other files take"), "{}", fixture.problem());
        assert_eq!(fixture.refusing_and_volume_full(), (1, 1));
        assert!(!fixture.room.take_for_spans(1));

        fixture.write("core", 0);
        assert_eq!(fixture.settle().await.len(), 12);
        assert_eq!((fixture.problem(), fixture.refusing_and_volume_full()), (String::new(), (0, 0)));
        assert!(fixture.room.take_for_spans(1));
    }
}

#[tokio::test]
async fn a_volume_that_shrinks_costs_no_traces_also_after_a_restart() {
    for setting in ["600MiB", "30%", "1TB"] {
        let mut fixture = Fixture::new(limit(setting)).await;
        fixture.settle().await;
        fixture.volume_size.store(364 << 20, Ordering::SeqCst);
        assert_eq!(fixture.settle().await.len(), 12);

        fixture.restart(limit(setting));
        assert_eq!(fixture.settle().await.len(), 12);
        assert!(
            fixture.problem().contains("it has shrunk from 2.0 GiB to 364.0 MiB"),
            "{}",
            fixture.problem()
        );
    }
}

#[tokio::test]
async fn a_flood_costs_only_its_own_tenant_traces() {
    let mut fixture = Fixture::new(limit("900MiB")).await;
    fixture.settle().await;
    let flood = (0..20).map(|number| BlockMeta {
        id: BlockId::new(NOW, [number; 10]),
        tenant: "dev".parse().unwrap(),
        ..block(0, BLOCK_BYTES)
    });
    fixture.ingest(flood.collect()).await;

    assert_eq!(fixture.settle().await.len(), 12);
    let deleted = fixture.report().deleted.0;
    assert_eq!((deleted.len(), deleted[0].tenant.as_str(), deleted[0].spans), (1, "dev", 13));
}

#[tokio::test]
async fn an_import_that_does_not_fit_goes_and_is_reported() {
    let mut fixture = Fixture::new(limit("600MiB")).await;
    fixture.settle().await;
    assert_eq!(
        fixture.room.for_blocks().unwrap().horizon.map(|end| NOW.since(end).as_secs() > 9 * 3600),
        Some(true)
    );

    let old =
        BlockMeta { tenant: "lab".parse().unwrap(), created: NOW, date: NOW.date(), ..block(100, 60 << 20) };
    fixture.ingest(vec![old]).await;
    assert_eq!(fixture.settle().await.len(), 12);
    let deleted = fixture.report().deleted.0;
    assert_eq!((deleted.len(), deleted[0].tenant.as_str(), deleted[0].imported_spans), (1, "lab", 1));
}

#[tokio::test]
async fn a_lower_limit_waits_a_day_across_restarts() {
    let mut fixture = Fixture::new(limit("1GiB")).await;
    fixture.settle().await;
    fixture.restart(limit("256MiB"));
    assert_eq!(fixture.settle().await.len(), 12);
    assert!(fixture.problem().contains("held until 2026-05-24T00:0"), "{}", fixture.problem());
    assert_eq!(fixture.report().limit_bytes, Some(1 << 30));
    assert!(fixture.room.take_for_spans(100 << 20));
    assert!(fixture.keeper.dependencies.metrics.held_spans.get() > 0);

    fixture.restart(limit("1GiB"));
    fixture.pass_hours(48);
    assert_eq!((fixture.settle().await.len(), fixture.problem()), (12, String::new()));
    assert_eq!(fixture.keeper.dependencies.metrics.held_spans.get(), 0);

    fixture.restart(limit("256MiB"));
    fixture.settle().await;
    fixture.pass_hours(23);
    fixture.restart(limit("256MiB"));
    assert_eq!(fixture.settle().await.len(), 12);
    fixture.pass_hours(1);
    assert_eq!(fixture.settle().await.len(), 5);
}

#[tokio::test]
async fn a_limit_that_is_reached_later_waits_only_on_the_day_after_it_was_lowered() {
    for (hours, kept) in [(23, 12), (24, 11)] {
        let mut fixture = Fixture::new(limit("1GiB")).await;
        for step in ["1GiB", "580MiB", "570MiB"] {
            fixture.restart(limit(step));
            assert_eq!((fixture.settle().await.len(), fixture.problem()), (12, String::new()));
        }
        assert_eq!(fixture.report().limit_bytes, Some(570 << 20));

        fixture.pass_hours(hours);
        fixture.ingest(vec![block(0, BLOCK_BYTES)]).await;
        assert_eq!(fixture.settle().await.len(), kept);
        assert_eq!(fixture.problem().contains("held until"), kept == 12);
    }
}

#[tokio::test]
async fn the_first_limit_of_an_old_server_counts_as_lowered() {
    let mut fixture = Fixture::new(limit("570MiB")).await;
    fixture.pass_hours(24);
    fixture.settle().await;
    fixture.ingest(vec![block(0, BLOCK_BYTES)]).await;
    assert_eq!(fixture.settle().await.len(), 12);

    fixture.pass_hours(24);
    assert_eq!(fixture.settle().await.len(), 11);
}

#[tokio::test]
async fn an_unchanged_limit_waits_only_after_a_restore() {
    for (is_restore, kept) in [(true, 12), (false, 11)] {
        let mut fixture = Fixture::new(limit("570MiB")).await;
        fixture.settle().await;
        if is_restore {
            forget_limit(&*fixture.keeper.dependencies.folder).await.unwrap();
        }

        fixture.ingest(vec![block(0, BLOCK_BYTES)]).await;
        fixture.restart(limit("570MiB"));
        assert_eq!(fixture.settle().await.len(), kept);
    }
}

#[tokio::test]
async fn a_limit_does_not_wait_if_it_is_confirmed_or_the_volume_is_full() {
    let mut fixture = Fixture::new(limit("256MiB")).await;
    fixture.confirm(limit("1GiB")).await;
    assert_eq!(fixture.settle().await.len(), 12);
    fixture.confirm(limit("256MiB")).await;
    assert_eq!(fixture.settle().await.len(), 5);

    let mut fixture = Fixture::new(limit("256MiB")).await;
    fixture.write("core", 2 << 30);
    assert_eq!(fixture.settle().await.len(), 5);
}

#[tokio::test]
async fn digests_that_outlast_their_blocks_displace_no_more() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.write("store/digests/day.digest", 3 * BLOCK_BYTES);
    fixture.confirm(LIMIT).await;
    assert_eq!(fixture.settle().await.len(), 5);
}

#[tokio::test]
async fn nothing_goes_while_a_ledger_is_damaged() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.write("store/ledger/vivace.spans/1/00000000000000000002.json", 10);
    fixture.keeper.round().await;
    fixture.keeper.round().await;
    assert_eq!((fixture.files().len(), fixture.room.left()), (12, 0));
    assert!(fixture.problem().starts_with("the oldest traces cannot be deleted"));
}

#[tokio::test]
async fn nothing_is_deleted_while_the_store_ignores_conditions() {
    for has_retired_files in [false, true] {
        let mut fixture = Fixture::new(LIMIT).await;
        let mut dependencies = fixture.keeper.dependencies;
        let store = FaultyStore::around(dependencies.store.unwrap(), 1, Faults::NONE);
        dependencies.store = Some(Arc::new(store.clone()));
        let topics = TopicsConfig { partitions: 2, ..TopicsConfig::default() };
        fixture.keeper = DiskKeeper::new(LIMIT, &topics, dependencies);

        fixture.confirm(LIMIT).await;
        if has_retired_files {
            fixture.keeper.round().await;
        }

        store.ignore_conditions_below(&[""]);
        assert_eq!(fixture.settle().await.len(), if has_retired_files { 6 } else { 12 });
        assert_eq!(fixture.files().len(), 12);
        assert!(fixture.problem().contains("If-None-Match"), "{}", fixture.problem());

        store.ignore_conditions_below(&[]);
        assert_eq!(fixture.settle().await, [1, 2, 3, 4, 5, 6]);
        assert_eq!((fixture.files().len(), fixture.problem()), (7, String::new()));
    }
}

#[tokio::test]
async fn a_large_ledger_loses_only_entries_that_no_reader_needs() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.confirm(LIMIT).await;
    let store = fixture.keeper.dependencies.store.clone().unwrap();
    let chain =
        || Chain::new(Arc::clone(&store), "vivace.spans", Partition(0), Arc::new(FastClock(NOW.into())));
    let append = async |state: &PartitionState| {
        let offsets = OffsetRange::new(state.end(), Offset(state.end().0 + 1));
        chain()
            .append(state, &Proposal::new(EntryBody::Lost { offsets }, Random::from_system().bytes()))
            .await
    };
    let old = chain().load().await.unwrap();
    let mut state = old.clone();
    while state.sequence() < 640 {
        state = append(&state).await.unwrap();
    }
    let live = fixture.settle().await;
    assert_eq!(chain().listed().await.unwrap().0[0], 1, "a small ledger stays whole");

    fixture.write("store/ledger/filler.json", 15 << 20);
    fixture.keeper.dependencies.meter.forget_ledger();
    assert!(fixture.settle().await.len() >= live.len() - 1);
    let (entries, snapshots) = chain().listed().await.unwrap();
    assert_eq!((entries[0], snapshots[0]), (129, 192));
    assert_eq!(chain().load().await.unwrap().end(), state.end());
    assert!(matches!(append(&old).await, Err(LedgerError::Conflict { .. })));
}
