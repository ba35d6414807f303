use std::collections::{BTreeMap, BTreeSet};

use object_store::memory::InMemory;
use prometheus_client::metrics::counter::Counter;
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_model::{Offset, OffsetRange, Partition, Random, UnixNanos};

use super::*;

fn of_slot(store: &Arc<dyn ObjectStore>, slot: u32) -> Checkpoints {
    let retries = RetryContext { random: Arc::new(Random::seeded(1)), counter: Counter::default() };
    Checkpoints::new(Arc::clone(store), "spans", "prometheus-9090", slot, retries)
}

fn tick(sequence: u64, writer: &str) -> TickRecord {
    TickRecord {
        version: FORMAT,
        sequence,
        writer: writer.into(),
        at: UnixNanos::from_secs(sequence * 15),
        slots: 1,
        seed: 7,
        offsets: [(Partition(0), OffsetRange::new(Offset(sequence), Offset(sequence + 1)))].into(),
        last: BTreeMap::new(),
        restart_offsets: [(Partition(0), Offset(sequence))].into(),
        settings: BTreeMap::new(),
        behind: BTreeSet::new(),
        is_full: false,
    }
}

/// A state after that tick.
fn state(sequence: u64) -> SlotState {
    let mut state = tick(1, "a").state_before();
    while state.sequence < sequence {
        let next = tick(state.sequence + 1, "a");
        state.advance(next.at, &next.offsets);
    }
    state
}

async fn read_as_a_restart(checkpoints: &Checkpoints) -> Result<(), SlotError> {
    let mut next = checkpoints.newest_snapshot().await?.map_or(FIRST, |state| state.sequence + 1);
    while checkpoints.tick(next).await?.is_some() {
        next += 1;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn of_two_processes_one_records_a_tick() {
    for seed in 0..20 {
        let store: Arc<dyn ObjectStore> = Arc::new(FaultyStore::new(seed, Faults::ROUGH));
        let (one, other) = (of_slot(&store, 0), of_slot(&store, 0));
        for sequence in 1..10 {
            let (a, b) = (tick(sequence, "a"), tick(sequence, "b"));
            let (a, b) = tokio::join!(one.record(&a), other.record(&b));
            assert!(a.is_ok() != b.is_ok(), "seed {seed}: {a:?} {b:?}");
            let found = one.tick(sequence).await.unwrap().unwrap();
            assert_eq!(found, tick(sequence, if a.is_ok() { "a" } else { "b" }));
            assert!(matches!(a.and(b), Err(SlotError::Fenced { writer, .. }) if writer == found.writer));
        }
        assert_eq!(one.tick(10).await.unwrap(), None);
    }
}

#[tokio::test]
async fn the_newest_readable_snapshot_is_found() {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let checkpoints = of_slot(&store, 0);
    assert!(checkpoints.newest_snapshot().await.unwrap().is_none());
    for sequence in [3, 20] {
        assert!(checkpoints.store_snapshot(state(sequence)).await.1);
    }
    let found = checkpoints.newest_snapshot().await.unwrap().unwrap();
    assert_eq!((found.sequence, found.offsets[&Partition(0)]), (20, Offset(21)));
    store.put(&checkpoints.path(SNAPSHOT, 20), "nonsense".into()).await.unwrap();
    assert_eq!(checkpoints.newest_snapshot().await.unwrap().unwrap().sequence, 3);
    store.put(&checkpoints.path(SNAPSHOT, 3), "nonsense".into()).await.unwrap();
    assert!(matches!(checkpoints.newest_snapshot().await, Err(SlotError::Damaged { .. })));
}

#[tokio::test]
async fn only_checkpoints_of_which_all_is_known_are_used() {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let checkpoints = of_slot(&store, 0);
    checkpoints.record(&tick(1, "a")).await.unwrap();
    read_as_a_restart(&checkpoints).await.unwrap();
    checkpoints.record(&TickRecord { version: FORMAT + 1, ..tick(2, "a") }).await.unwrap();
    let newer = read_as_a_restart(&checkpoints).await.unwrap_err();
    assert!(matches!(newer, SlotError::TooNew { .. }) && newer.to_string().contains("format 2"), "{newer}");
    let mut with_field = serde_json::to_value(tick(2, "a")).unwrap();
    with_field["later"] = 1.into();
    store.put(&checkpoints.path(TICK, 2), with_field.to_string().into()).await.unwrap();
    let newer = read_as_a_restart(&checkpoints).await.unwrap_err();
    assert!(matches!(newer, SlotError::TooNew { .. }) && newer.to_string().contains("`later`"), "{newer}");
    // An older snapshot will do while the ticks since can be read.
    checkpoints.store_snapshot(state(1)).await;
    let mut newer = state(3);
    newer.version += 1;
    checkpoints.store_snapshot(newer).await;
    assert_eq!(checkpoints.newest_snapshot().await.unwrap().unwrap().sequence, 1);
    store.put(&checkpoints.path(TICK, 2), "{".into()).await.unwrap();
    assert!(matches!(checkpoints.tick(2).await, Err(SlotError::Damaged { .. })));
}

#[tokio::test]
async fn other_slots_of_a_receiver_are_found() {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    for slot in [0, 3] {
        of_slot(&store, slot).record(&tick(1, "a")).await.unwrap();
        of_slot(&store, slot).record(&tick(2, "a")).await.unwrap();
    }
    let mut found = Vec::new();
    for other in of_slot(&store, 1).other_slots().await {
        found.push((other.slot(), other.newest_tick().await.unwrap().unwrap().sequence));
    }
    found.sort_unstable();
    assert_eq!(found, [(0, 2), (3, 2)]);
    assert!(of_slot(&store, 1).newest_tick().await.unwrap().is_none());
    assert_eq!(of_slot(&store, 0).other_slots().await.len(), 1, "not itself");
}

#[tokio::test]
async fn old_files_that_nobody_needs_are_outdated() {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let checkpoints = of_slot(&store, 0);
    for sequence in [1, 2, 99, 100, 200] {
        checkpoints.record(&tick(sequence, "a")).await.unwrap();
    }
    for sequence in [40, 200] {
        assert!(checkpoints.store_snapshot(state(sequence)).await.1);
    }
    let mut files = checkpoints.files().await.unwrap();
    assert!(outdated(&files).is_empty(), "all are young");
    // As if all but the newest had been written hours ago.
    for file in &mut files {
        if !file.location.as_ref().contains("00200") {
            file.last_modified -= KEPT_FOR * 2;
        }
    }
    let mut found: Vec<_> = outdated(&files).iter().map(|path| path.filename().unwrap().to_owned()).collect();
    found.sort_unstable();
    let expected = [("snapshot", 40, ".zst"), ("tick", 2, ""), ("tick", 99, "")];
    assert_eq!(found, expected.map(|(kind, number, ending)| format!("{kind}-{number:020}.json{ending}")));
    checkpoints.clean().await;
    assert_eq!(checkpoints.files().await.unwrap().len(), 7, "their own times count");
    let old = files.iter().find(|file| file.location.as_ref().contains("00099")).unwrap().clone();
    files.extend(vec![old; 9999]);
    assert_eq!(outdated(&files).len(), DELETED_MAX, "the slot does not wait for long");
}

#[tokio::test]
async fn a_flipped_bit_is_damage_or_changes_nothing() {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let checkpoints = of_slot(&store, 0);
    assert!(checkpoints.store_snapshot(state(1)).await.1);
    checkpoints.record(&tick(2, "a")).await.unwrap();

    for path in [checkpoints.path(SNAPSHOT, 1), checkpoints.path(TICK, 2)] {
        let sound = checkpoints.read(&path).await.unwrap();
        for bit in 0..sound.len() * 8 {
            let mut flipped = sound.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            store.put(&path, flipped.clone().into()).await.unwrap();

            match read_as_a_restart(&checkpoints).await {
                Err(error) => assert!(matches!(error, SlotError::Damaged { .. }), "bit {bit}: {error}"),
                // Some bits of a zstd frame, such as its window size, do not affect the content.
                Ok(()) => assert_eq!(
                    zstd::decode_all(&flipped[..]).unwrap(),
                    zstd::decode_all(&sound[..]).unwrap(),
                    "bit {bit} of {path}"
                ),
            }
        }
        store.put(&path, sound.into()).await.unwrap();
    }
}
