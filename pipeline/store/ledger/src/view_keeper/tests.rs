use std::time::Duration;

use tokio::task::JoinSet;
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_model::{ErrorKind, ManualClock};

use super::*;
use crate::testing::{TOPIC, WRITTEN, grow, lost, paused, proposal};

const CALLERS: usize = 50;

fn keeper(store: &FaultyStore, partitions: u32) -> ViewKeeper {
    ViewKeeper::new(Arc::new(store.clone()), TOPIC, partitions, Arc::new(ManualClock::new(WRITTEN)))
}

fn chain_of(keeper: &ViewKeeper, partition: u32) -> Chain {
    keeper.slot(Partition(partition)).unwrap().chain.clone()
}

/// Every call takes a moment, so that calls meet.
fn slow() -> Faults {
    Faults { slow: 1.0, slow_max: Duration::from_millis(100), ..Faults::NONE }
}

async fn refresh_by_many(keeper: &ViewKeeper) -> Vec<Result<PartitionState, LedgerError>> {
    let mut callers = JoinSet::new();
    for _ in 0..CALLERS {
        let keeper = keeper.clone();
        callers.spawn(async move { keeper.refresh(Partition(0)).await });
    }
    callers.join_all().await
}

#[test]
fn a_keeper_follows_its_chains() {
    paused(async {
        let store = FaultyStore::new(1, slow());
        let keeper = keeper(&store, 3);
        assert_eq!(keeper.refresh_all().await.unwrap(), keeper.current());
        let chain = chain_of(&keeper, 1);
        let empty = keeper.current().partitions()[1].clone();
        let state = chain.append(&empty, &proposal(lost(0..5), 1)).await.unwrap();
        assert_eq!(keeper.current().end(Partition(1)).0, 0);
        assert_eq!(keeper.refresh(Partition(1)).await.unwrap(), state);
        assert_eq!(keeper.current().partitions()[1], state);
        grow(&chain_of(&keeper, 0), keeper.current().partitions()[0].clone(), 70).await;
        assert_eq!(self::keeper(&store, 3).refresh_all().await.unwrap(), keeper.refresh_all().await.unwrap());
        assert_eq!(keeper.refresh(Partition(3)).await.unwrap_err().kind(), ErrorKind::Invalid);
    });
}

#[test]
fn many_callers_cost_two_reads() {
    paused(async {
        let store = FaultyStore::new(1, slow());
        let keeper = keeper(&store, 1);
        keeper.refresh_all().await.unwrap();
        let calls = store.fault_counts().calls;
        for state in refresh_by_many(&keeper).await {
            assert_eq!(state.unwrap().sequence(), 0);
        }
        // The one that the first of them began, and one begun after all the others had come.
        assert_eq!(store.fault_counts().calls, calls + 2);
    });
}

#[test]
fn many_callers_share_failures() {
    paused(async {
        let store = FaultyStore::new(1, Faults { error_before: 1.0, ..slow() });
        let keeper = keeper(&store, 1);
        let one = keeper.refresh(Partition(0)).await.unwrap_err();
        assert_eq!(one.kind(), ErrorKind::Unavailable);
        let calls = store.fault_counts().calls;
        for result in refresh_by_many(&keeper).await {
            assert_eq!(result.unwrap_err().kind(), ErrorKind::Unavailable);
        }
        assert_eq!(store.fault_counts().calls, calls + 2 * calls);
        store.set_faults(slow());
        keeper.refresh(Partition(0)).await.unwrap();
    });
}

#[test]
fn a_refresh_sees_all_that_was_there_before_it() {
    paused(async {
        let store = FaultyStore::new(1, slow());
        let keeper = keeper(&store, 1);
        let mut state = keeper.refresh_all().await.unwrap().partitions()[0].clone();
        let chain = chain_of(&keeper, 0);
        let mut others = JoinSet::new();
        for _ in 0..100 {
            // Somebody's read is under way, begun before the entry below exists.
            let keeper_of_other = keeper.clone();
            others.spawn(async move { keeper_of_other.refresh(Partition(0)).await });
            tokio::task::yield_now().await;
            state = grow(&chain, state, 1).await;
            assert_eq!(keeper.refresh(Partition(0)).await.unwrap(), state);
        }
        others.join_all().await;
    });
}

#[test]
fn a_dropped_refresh_leaves_the_rest_working() {
    paused(async {
        let store = FaultyStore::new(1, slow());
        let keeper = keeper(&store, 1);
        let state = grow(&chain_of(&keeper, 0), keeper.current().partitions()[0].clone(), 3).await;
        let mut callers = JoinSet::new();
        for _ in 0..CALLERS {
            let keeper = keeper.clone();
            callers.spawn(async move { keeper.refresh(Partition(0)).await });
        }
        tokio::task::yield_now().await;
        callers.abort_all();
        assert_eq!(keeper.refresh(Partition(0)).await.unwrap(), state);
    });
}

#[test]
fn a_notification_costs_one_request_for_each_entry() {
    paused(async {
        let store = FaultyStore::new(1, slow());
        let (reader, writer) = (keeper(&store, 1), keeper(&store, 1));
        let empty = reader.refresh_all().await.unwrap().partitions()[0].clone();
        let written = grow(&chain_of(&writer, 0), empty, 2).await;
        let calls = store.fault_counts().calls;
        for _ in 0..2 {
            reader.follow(Partition(0), 2).await.unwrap();
            assert_eq!(store.fault_counts().calls, calls + 2);
        }
        assert_eq!(reader.current().partitions()[0], written);
        // A notification for an entry that is not there yet.
        reader.follow(Partition(0), 3).await.unwrap();
        assert_eq!(reader.current().partitions()[0], written);
    });
}

#[test]
fn a_late_read_does_not_take_a_state_back() {
    paused(async {
        let keeper = keeper(&FaultyStore::new(1, slow()), 1);
        let empty = keeper.current().partitions()[0].clone();
        let state = grow(&chain_of(&keeper, 0), empty.clone(), 1).await;

        let slot = keeper.slot(Partition(0)).unwrap();
        slot.publish(state.clone(), None);
        slot.publish(empty, None);
        assert_eq!(keeper.current().partitions()[0], state);
    });
}
