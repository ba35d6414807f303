//! A store that stops honouring conditional writes.

use std::time::Duration;

use object_store::ObjectStoreExt;
use vivace_ledger::{EntryBody, Proposal};

use crate::testing::{Rig, config};

#[tokio::test(start_paused = true)]
async fn spans_wait_in_the_log_and_are_stored_once_when_the_store_is_mended() {
    let rig = Rig::start(config()).await;
    rig.trickle(0..20).await;
    let state = rig.listed(20).await;

    // The ingester does not know of this entry.
    let oldest = rig.entries().await[0].body.added()[0].id;
    let expiry = Proposal::new(EntryBody::Expired { blocks: vec![oldest] }, [1; 16]);
    rig.chain().append(&state, &expiry).await.unwrap();
    let entries = rig.entries().await;

    rig.store.ignore_conditions_below(&[""]);
    rig.trickle(20..60).await;
    tokio::time::sleep(Duration::from_mins(10)).await;
    assert_eq!(rig.entries().await, entries);
    assert_eq!(rig.committed(), Some(state.end()));
    assert!(rig.detail().contains("suspend versioning"), "{}", rig.detail());

    rig.store.ignore_conditions_below(&[]);
    rig.stores(10..60).await;
    assert_eq!(rig.detail(), "");
}

#[tokio::test(start_paused = true)]
async fn the_spans_of_a_last_entry_that_a_race_has_replaced_are_stored_again() {
    let rig = Rig::start(config()).await;
    rig.trickle(0..10).await;
    let before = rig.listed(10).await;
    rig.trickle(10..20).await;
    rig.listed(20).await;

    // A put that was under way when the store changed takes the place of the second entry.
    let second = "ledger/vivace.spans/0/00000000000000000002.json";
    rig.store.inner().delete(&second.into()).await.unwrap();
    let expiry = Proposal::new(EntryBody::Expired { blocks: before.live().ids().collect() }, [1; 16]);
    rig.chain().append(&before, &expiry).await.unwrap();

    rig.trickle(20..30).await;
    rig.stores(10..30).await;
}
