//! Rounds on a real folder, whose blocks are sparse files.

use std::fs::{self, File};

use object_store::local::LocalFileSystem;
use parking_lot::Mutex;
use tempfile::TempDir;
use vivace_ledger::{EntryBody, PartitionState, Proposal};
use vivace_log::MemoryLog;
use vivace_model::{ByteSize, Offset, OffsetRange, Random, UnixNanos};
use vivace_runtime::Readiness;

use super::*;
use crate::testing::{NOW, block};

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

struct Fixture {
    folder: TempDir,
    keeper: DiskKeeper,
    room: Room,
    readiness: Readiness,
}

impl Fixture {
    /// A folder with blocks that are 1 to 12 hours old.
    async fn new(limit: Option<DiskLimit>) -> Self {
        let (folder, room, readiness) = (TempDir::new().unwrap(), Room::default(), Readiness::default());
        fs::create_dir(folder.path().join("store")).unwrap();
        let dependencies = Dependencies {
            store: Some(Arc::new(LocalFileSystem::new_with_prefix(folder.path().join("store")).unwrap())),
            log: MemoryLog::new(1),
            clock: Arc::new(FastClock(Mutex::new(NOW))),
            tenants: Watched::fixed(Limits::default()),
            ledger_memory: LedgerMemory::default(),
            room: room.clone(),
            reports: watch::Sender::default(),
            readiness: readiness.dependency("disk"),
            metrics: Metrics::default(),
        };
        let topics = TopicsConfig { partitions: 2, ..TopicsConfig::default() };
        let keeper = DiskKeeper::new(folder.path().into(), limit, &topics, dependencies);
        let fixture = Self { folder, keeper, room, readiness };
        for (chain, _) in &fixture.keeper.blocks.as_ref().unwrap().chains {
            let all = (1..=12).map(|hours| block(hours, BLOCK_BYTES));
            let blocks: Vec<_> = all.filter(|block| block.partition == chain.partition()).collect();
            blocks.iter().for_each(|block| fixture.write(&format!("store/{}", block.path()), block.bytes));
            let body =
                EntryBody::Ingested { offsets: blocks[0].offsets, blocks, rejected: vec![], last: None };
            let proposal = Proposal::new(body, Random::from_system().bytes());
            chain.append(&chain.load().await.unwrap(), &proposal).await.unwrap();
        }
        fixture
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
        assert!(self.files().starts_with(&live));
        live
    }

    fn problem(&self) -> String {
        self.readiness.report().checks.remove(0).detail.unwrap_or_default().into_owned()
    }
}

#[tokio::test]
async fn the_oldest_blocks_of_all_tenants_and_partitions_go() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.keeper.round().await;
    assert_eq!(fixture.files().len(), 12, "running queries may still read them");
    assert!(!fixture.room.take_for_spans(1));
    assert_eq!(fixture.settle().await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(fixture.files().len(), 7, "there is room for one to have its grace period");
    assert_eq!(fixture.problem(), "");

    let requests = fixture.room.seal_requests();
    assert!(!fixture.room.take(60 << 20), "merges leave room for spans");
    assert!(fixture.room.take_for_spans(60 << 20));
    assert!(requests.has_changed().unwrap());
    assert!(!fixture.room.take_for_spans(10 << 20) && !fixture.room.take(10 << 20));
}

#[tokio::test]
async fn without_a_limit_nothing_goes() {
    let mut fixture = Fixture::new(None).await;
    assert_eq!(fixture.settle().await.len(), 12);
    assert!(fixture.room.take_for_spans(1 << 50));
    assert!(fixture.keeper.dependencies.reports.borrow().as_ref().unwrap().estimate.is_some());
}

#[tokio::test]
async fn other_files_do_not_displace_the_newest_traces() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.write("core", 1 << 30);
    assert_eq!(fixture.settle().await, [1, 2]);
    assert!(fixture.problem().contains("other files 1.0 GiB"), "{}", fixture.problem());
    fixture.write("core", 0);
    assert_eq!(fixture.settle().await, [1, 2]);
    assert!(fixture.room.take_for_spans(1));
}

#[tokio::test]
async fn digests_that_outlast_their_blocks_displace_no_more() {
    let mut fixture = Fixture::new(LIMIT).await;
    fixture.write("store/digests/day", 3 * BLOCK_BYTES);
    assert_eq!(fixture.settle().await, [1, 2, 3, 4, 5]);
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
async fn a_large_ledger_loses_only_entries_that_no_reader_needs() {
    let mut fixture = Fixture::new(LIMIT).await;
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

    fixture.write("store/ledger/filler", 15 << 20);
    fixture.keeper.meter.forget_ledger();
    assert_eq!(fixture.settle().await[..5], live[..5]);
    let (entries, snapshots) = chain().listed().await.unwrap();
    assert_eq!((entries[0], snapshots[0]), (129, 192));
    assert_eq!(chain().load().await.unwrap().end(), state.end());
    assert!(matches!(append(&old).await, Err(LedgerError::Conflict { .. })));
}
