//! Logs that have holes, lose their end or get more partitions, and buckets that lose checkpoints.

use futures::TryStreamExt;
use object_store::{ObjectStore, ObjectStoreExt};

use super::*;

impl World {
    /// Each partition loses so many records.
    fn lose_ends(&self, records: u64) {
        let (handle, topic) = (self.log.handle(), &self.topics.spans);
        for partition in (0..PARTITIONS).map(Partition) {
            let end = handle.watermarks(topic, partition).end;
            handle.lose_end(topic, partition, Offset(end.0.saturating_sub(records)));
        }
    }

    fn skip_offsets(&self) {
        for partition in (0..PARTITIONS).map(Partition) {
            self.log.handle().skip_offsets(&self.topics.spans, partition, 30);
        }
    }

    pub(super) async fn files(&self) -> Vec<object_store::path::Path> {
        self.store.list(None).map_ok(|file| file.location).try_collect().await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_without_records_hold_nothing_up() {
    let mut world = World::new(30).await;
    for _ in 0..4 {
        world.skip_offsets();
        let _process = world.start();
        world.pass(40).await;
        world.skip_offsets();
        world.catch_up().await;
        world.assert_exact("with holes");
        assert_eq!(world.metrics.of_slot(0, "receiver").waiting_records.get(), 0);
    }
    world.assert_on_time("with holes");
    assert_eq!(world.metrics.lost_records.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn each_span_counts_once_after_the_log_has_lost_its_end() {
    // With and without a snapshot. The log loses a little or all, and is shorter or longer when somebody looks.
    for (before, lost, burst) in [(60, 8, 0), (60, 8, 60), (250, 40, 10), (250, 999, 0), (250, 999, 300)] {
        for is_running in [true, false] {
            let context = format!("{before} s, {lost} lost, {burst} new, running: {is_running}");
            let mut world = World::new(31).await;
            let process = world.start();
            world.pass(before).await;
            world.catch_up().await;
            let process = is_running.then_some(process);
            world.lose_ends(lost);
            for _ in 0..burst {
                world.send().await;
            }
            let mut process = process.unwrap_or_else(|| world.start());
            // Restarts find ticks and snapshots from before and after the loss.
            for _ in 0..3 {
                world.pass(20).await;
                world.catch_up().await;
                world.assert_exact(&context);
                drop(process);
                world.pass(20).await;
                process = world.start();
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_of_earlier_slots_skip_nothing_in_a_shorter_log() {
    for (before, after) in [(1, 2), (2, 1)] {
        let mut world = World::new(32).await;
        world.config.slots = before;
        let process = world.start();
        world.pass(100).await;
        process.stop().await;
        world.config.slots = after;
        let process = world.start();
        sleep(Duration::from_secs(700)).await;
        world.lose_ends(40);
        world.catch_up().await;
        drop(process);
        world.pass(200).await;
        let _process = world.start();
        world.catch_up().await;
        world.assert_exact(&format!("from {before} to {after} slots"));
    }
}

#[tokio::test(start_paused = true)]
async fn new_partitions_are_counted_without_a_restart() {
    let mut world = World::new(33).await;
    for partitions in [7, 9] {
        let _process = world.start();
        world.pass(50).await;
        world.log.grow_topic(&world.topics.spans, partitions).await.unwrap();
        world.topics.partitions = partitions;
        world.pass(50).await;
        world.catch_up().await;
        world.assert_exact("with more partitions");
    }
    world.assert_on_time("with more partitions");
}

#[tokio::test(start_paused = true)]
async fn a_restart_goes_on_after_the_ticks_in_an_emptied_bucket() {
    let mut world = World::new(34).await;
    let process = world.start();
    world.pass(320).await;
    for file in world.files().await {
        world.store.delete(&file).await.unwrap();
    }
    world.pass(40).await;
    world.catch_up().await;
    drop(process);
    // For longer than a new sequence of ticks would take to meet the old one.
    for _ in 0..2 {
        let _process = world.start();
        world.pass(400).await;
        world.catch_up().await;
        world.assert_exact("after the bucket was emptied");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slot_that_keeps_failing_backs_off_and_is_shown() {
    let mut world = World::new(35).await;
    let process = world.start();
    world.pass(50).await;
    drop(process);
    let newest = world.files().await.into_iter().max().unwrap();
    let sound = world.store.get(&newest).await.unwrap().bytes().await.unwrap();
    world.store.put(&newest, "damaged".into()).await.unwrap();
    let _process = world.start();
    world.pass(300).await;
    let is_shown = |world: &World| format!("{:?}", world.readiness.report()).contains("cannot be used");
    assert!(is_shown(&world) && world.metrics.retries.get() < 15);
    world.store.put(&newest, sound.into()).await.unwrap();
    world.catch_up().await;
    assert!(!is_shown(&world));
    world.assert_exact("after the checkpoint was restored");
}
