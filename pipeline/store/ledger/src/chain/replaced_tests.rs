//! A store that has another chain than the one that a process remembers.

use std::sync::Arc;

use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_model::{ManualClock, Partition};

use crate::testing::{TOPIC, WRITTEN, chain, grow, lost, paused, proposal};
use crate::{Chain, Entry, LedgerError, PartitionState, ViewKeeper, Violation};

async fn three_entries() -> (Arc<dyn ObjectStore>, Chain, PartitionState) {
    let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
    let chain = chain(&store);
    let state = grow(&chain, chain.load().await.unwrap(), 3).await;
    (store, chain, state)
}

/// Replaces the three entries by others with the same offsets, so that only their identity tells.
async fn replace(store: &Arc<dyn ObjectStore>, chain: &Chain, entries: u64, linked: bool) -> PartitionState {
    for sequence in 1..=3 {
        store.delete(&chain.paths.entry(sequence)).await.unwrap();
    }
    let mut state = chain.load().await.unwrap();
    for number in 0..entries {
        state = chain
            .append(&state, &proposal(lost(number * 10..number * 10 + 10), 1000 + number))
            .await
            .unwrap();
        if !linked {
            let entry = Entry { previous: None, ..chain.entry(number + 1).await.unwrap().unwrap() };
            store.put(&chain.paths.entry(number + 1), entry.encode().into()).await.unwrap();
        }
    }
    state
}

#[test]
fn readers_and_writers_turn_to_a_new_chain_of_any_length() {
    for (entries, linked) in (0..6).flat_map(|entries| [(entries, true), (entries, false)]) {
        paused(async {
            let (store, chain, old) = three_entries().await;
            let keeper = ViewKeeper::new(Arc::clone(&store), TOPIC, 1, Arc::new(ManualClock::new(WRITTEN)));
            keeper.refresh_all().await.unwrap();
            let new = replace(&store, &chain, entries, linked).await;
            assert_eq!(chain.refresh(&old).await.unwrap(), new);
            keeper.follow(Partition(0), 4).await.unwrap();
            assert_eq!(keeper.current().partitions()[0], new);
            let appended = chain.append(&old, &proposal(lost(30..40), 4)).await;
            assert!(matches!(appended, Err(LedgerError::Conflict { current, .. }) if current == new));
            assert_eq!(chain.load().await.unwrap(), new, "nothing was written");
        });
    }
}

#[test]
fn an_entry_of_another_chain_is_named_so() {
    paused(async {
        let (store, chain, _) = three_entries().await;
        let third = chain.entry(3).await.unwrap().unwrap();
        replace(&store, &chain, 2, true).await;
        store.put(&chain.paths.entry(3), third.encode().into()).await.unwrap();
        let error = chain.load().await.unwrap_err();
        assert!(
            matches!(error, LedgerError::Corrupt { source: Violation::OtherChain { after: 2 }, .. }),
            "{error:?}"
        );
    });
}

#[test]
fn a_snapshot_makes_up_for_all_entries_before_it() {
    paused(async {
        let (store, chain, state) = three_entries().await;
        let before = grow(&chain, state, 61).await;
        for sequence in 1..=64 {
            store.delete(&chain.paths.entry(sequence)).await.unwrap();
        }
        let state = grow(&chain, chain.refresh(&before).await.unwrap(), 2).await;
        assert_eq!((state.live().len(), chain.load().await.unwrap()), (66, state));
    });
}
