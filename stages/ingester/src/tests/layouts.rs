//! Ingesters and replays write the layout of their bucket.

use std::sync::Arc;
use std::time::Duration;

use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_ledger::LayoutFile;
use vivace_model::block::BlockLayout::{self, ById, ByTime};

use crate::testing::{Rig, config};

fn file(rig: &Rig) -> LayoutFile {
    LayoutFile::new(Arc::clone(rig.store.inner()))
}

/// The layout of each live block, sorted.
async fn layouts(rig: &Rig) -> Vec<BlockLayout> {
    let reader = BlockReader::new(Arc::clone(rig.store.inner()), ReaderConfig::default(), Metrics::default());
    let mut layouts = Vec::new();
    for block in &rig.state().await.live().to_vec() {
        layouts.push(reader.open(&block.path(), block.bytes).await.unwrap().layout());
    }
    layouts.sort_unstable();
    layouts
}

#[tokio::test(start_paused = true)]
async fn a_new_bucket_gets_slices_of_time() {
    let rig = Rig::start(config()).await;
    rig.trickle(0..10).await;
    rig.listed(10).await;
    assert_eq!((file(&rig).read().await.unwrap(), layouts(&rig).await), (Some(ByTime), vec![ByTime]));
}

#[tokio::test(start_paused = true)]
async fn a_running_ingester_follows_the_switch_and_a_replay_takes_it_back() {
    let mut rig = Rig::prepare(config()).await;
    file(&rig).write(ById).await.unwrap();
    rig.run();
    rig.trickle(0..10).await;
    rig.listed(10).await;
    file(&rig).write(ByTime).await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    rig.trickle(10..20).await;
    rig.stores(0..20).await;
    assert_eq!(layouts(&rig).await, [ById, ByTime]);
    file(&rig).write(ById).await.unwrap();
    rig.replay_all().await;
    rig.stores(0..20).await;
    assert_eq!(layouts(&rig).await.last(), Some(&ById));
}
