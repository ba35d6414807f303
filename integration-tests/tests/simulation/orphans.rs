//! Orphans: files that were in the store before the run, and those that crashes leave.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use rand::RngExt;
use tokio::time::sleep;
use vivace_ledger::{BlockMeta, Chain, EntryBody, PartitionState, Proposal, block_path};
use vivace_model::{BlockId, Clock, Offset, OffsetRange, Partition, Sharding, TenantId, UnixNanos};

use crate::clocked_store::ClockedStore;
use crate::plan::{Plan, dice};
use crate::sabotage::Sabotage;
use crate::world::{SimulatedClock, World};

/// Another topic whose chain is in the same store.
const OTHER_TOPIC: &str = "elsewhere";
/// Age of the files from before the run.
const AGE: Duration = Duration::from_secs(48 * 60 * 60);
/// Longest duration of an operation without faults.
const SETTLED: Duration = Duration::from_secs(30);
/// Largest difference of the clocks of two compactors.
const CLOCKS_DIFFER: Duration = Duration::from_secs(4 * 60 * 60);
/// After this time an unnamed file is an orphan for every compactor.
const NIGHT: Duration = Duration::from_secs(30 * 60 * 60);

/// The files from before the run.
#[derive(Debug)]
pub(crate) struct Strays {
    /// Files that must stay: used by others, or unknown.
    stay: BTreeSet<Path>,
}

impl Strays {
    /// Creates orphans, and files that only look like some.
    pub(crate) async fn lay(store: &ClockedStore, plan: &Plan, clock: &Arc<SimulatedClock>) -> Self {
        let mut dice = dice(plan.seed, "orphans");
        let made = UnixNanos(clock.now().0 - u64::try_from(AGE.as_nanos()).unwrap_or(u64::MAX));
        let mut name = || {
            let id = BlockId::new(made, dice.random());
            (id, block_path(&TenantId::default(), &made.date(), id))
        };
        let (used, orphans) = (name(), [name(), name(), name()]);
        let foreign = Path::from("blocks/tenant=single-tenant/README.txt");
        if plan.sabotage == Some(Sabotage::TomorrowIsNow) {
            let id = BlockId::new(UnixNanos(clock.now().0 + 24 * 60 * 60 * 1_000_000_000), [0; 10]);
            let path = block_path(&TenantId::default(), "2026-05-29", id);
            store.put(&path, "of tomorrow".into()).await.expect("it is there");
        }
        for path in orphans.iter().map(|(_, path)| path).chain([&used.1, &foreign]) {
            store.put(path, "of yesterday".into()).await.expect("it is there");
            store.date_back(path, made);
        }
        let block = BlockMeta {
            id: used.0,
            tenant: TenantId::default(),
            date: made.date(),
            partition: Partition(0),
            sharding: Sharding::UNKNOWN,
            incarnation: 0,
            offsets: OffsetRange::new(Offset(0), Offset(1)),
            level: 0,
            rows: 1,
            traces: 1,
            bytes: 12,
            start_min: made,
            end_max: made,
            created: made,
            kept_minutes: vivace_ledger::Hint(0),
            backlog_seconds: vivace_ledger::Hint(0),
        };
        let body = EntryBody::Ingested {
            offsets: block.offsets,
            blocks: vec![block],
            rejected: Vec::new(),
            last: None,
        };
        let clock = Arc::<SimulatedClock>::clone(clock);
        let chain = Chain::new(Arc::new(store.clone()), OTHER_TOPIC, Partition(0), clock);
        let empty = PartitionState::empty(OTHER_TOPIC, Partition(0));
        chain.append(&empty, &Proposal::new(body, dice.random())).await.expect("it is the first");
        Self { stay: BTreeSet::from([used.1, foreign]) }
    }
}

/// Checks that compactors have deleted all orphans, and nothing else.
///
/// # Errors
/// The remaining orphans.
pub(crate) async fn check(world: &World) -> Result<(), String> {
    let mut used = world.strays.stay.clone();
    let mut retired = BTreeSet::new();
    // A chain that begins with a loss may have replaced another, whose files are spared.
    let mut spared_until = UnixNanos(0);
    for partition in world.partitions() {
        let first = world.true_chain(partition).entry(1).await.expect("the true store answers");
        if let Some(first) = first.filter(|first| matches!(first.body, EntryBody::Lost { .. })) {
            spared_until = spared_until.max(first.written);
        }
        let state = world.true_chain(partition).load().await.expect("the true chain is whole");
        used.extend(state.live().iter().chain(state.superseded().iter()).map(|block| block.path()));
        let patience = world.plan.compactor.grace + CLOCKS_DIFFER;
        let fresh = state.retired().iter().filter(|retired| world.clock.now().since(retired.at) < patience);
        retired.extend(fresh.map(|retired| retired.block.path()));
    }
    let found = world.store.inner().list(Some(&Path::from("blocks"))).map_ok(|file| file.location);
    let found: BTreeSet<Path> = found.try_collect().await.expect("the true store answers");
    if let Some(gone) = used.difference(&found).next() {
        world.fail(format_args!("{gone} is gone, although it is of use"));
    }
    // What is newest tells compactors the time. If nothing is written after the night, nothing is old.
    let made =
        |path: &Path| path.filename()?.strip_suffix(".parquet")?.parse().ok().map(|id: BlockId| id.made());
    let newest = found.iter().filter_map(made).max().unwrap_or(UnixNanos(0));
    let age_min = world.plan.compactor.orphan_age_min + CLOCKS_DIFFER;
    let useless = |path: &&Path| {
        let old = made(path).is_none_or(|made| newest.since(made) > age_min && made > spared_until);
        old && !used.contains(*path) && !retired.contains(*path)
    };
    let useless: Vec<_> = found.iter().filter(useless).collect();
    match useless.first() {
        Some(first) if world.plan.night() => {
            Err(format!("{first} and {} more are of no use", useless.len() - 1))
        }
        _ => Ok(()),
    }
}

/// Advances the clock by a night after everything has ended.
pub(crate) async fn sleep_well(world: &World) {
    sleep(SETTLED).await;
    world.journal.note(format_args!("a night goes by"));
    world.clock.skip(NIGHT);
}
