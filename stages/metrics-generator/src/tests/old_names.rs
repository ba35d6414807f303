//! Checkpoints that release 0.7 stored under a name with the parameters of the receiver's URL.

use object_store::ObjectStoreExt;
use object_store::path::Path;

use super::*;

const URL: &str = "http://receiver/write?p=hunter2";
const OLD_NAME: &str = "receiver-write-p-hunter2";

/// Two slots that have run for a while under the old name, and now have the URL of that name.
async fn before_the_upgrade(seed: u64) -> World {
    let mut world = World::new(seed).await;
    world.config.slots = 2;
    world.config.remote_write_url = vec![format!("http://{OLD_NAME}")];
    let process = world.start();
    world.pass(700).await;
    process.stop().await;

    assert!(world.files().await.iter().all(|file| file.as_ref().contains(OLD_NAME)));
    world.config.remote_write_url = vec![URL.into()];
    world
}

async fn assert_counters_continue(mut world: World) {
    let _process = world.start();
    world.pass(100).await;
    world.catch_up().await;

    world.assert_exact("after the upgrade");
    let files = world.files().await;
    assert!(files.iter().all(|file| !file.as_ref().contains("hunter2")), "{files:?}");
}

#[tokio::test(start_paused = true)]
async fn counters_continue_and_the_old_name_is_gone() {
    assert_counters_continue(before_the_upgrade(41).await).await;
}

#[tokio::test(start_paused = true)]
async fn a_move_that_was_interrupted_is_finished() {
    let mut world = before_the_upgrade(42).await;
    let name = world.generator().shared.receivers[0].name.clone();
    for file in world.files().await.iter().step_by(2) {
        let target = Path::from(file.as_ref().replace(OLD_NAME, &name));
        world.store.inner().copy(file, &target).await.unwrap();
    }

    assert_counters_continue(world).await;
}
