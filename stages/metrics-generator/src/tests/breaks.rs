//! What happens after a metrics-generator stood still for long.

use super::*;
use crate::slot::Slot;
use crate::state::SlotState;
use crate::ticks::tick_before;

#[tokio::test(start_paused = true)]
async fn series_restart_if_the_log_has_deleted_what_they_counted() {
    let mut world = World::new(11).await;
    let process = world.start();
    world.pass(700).await;
    world.catch_up().await;
    drop(process);
    let topic = &world.topics.spans;
    for partition in (0..PARTITIONS).map(Partition) {
        let there = world.log.watermarks(topic, partition).await.unwrap();
        world.log.handle().truncate(topic, partition, there.end);
    }
    let _process = world.start();
    world.pass(100).await;
    world.catch_up().await;
    world.assert_exact("after the spans of counted ticks were deleted");
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_was_created_again_is_noticed_also_if_it_is_longer() {
    let mut world = World::new(16).await;
    let process = world.start();
    world.pass(400).await;
    world.catch_up().await;
    drop(process);
    world.log = MemoryLog::with_clock(17, Arc::<PausedClock>::clone(&world.clock));
    for spec in world.topics.specs() {
        world.log.ensure_topic(&spec).await.unwrap();
    }
    world.pass(800).await;
    let _process = world.start();
    world.catch_up().await;
    world.assert_exact("after the topic was created again");
}

#[tokio::test(start_paused = true)]
async fn a_long_break_is_not_made_up_for_tick_by_tick() {
    let mut world = World::new(12).await;
    let process = world.start();
    world.pass(50).await;
    process.stop().await;
    sleep(Duration::from_secs(3 * 24 * 60 * 60)).await;
    let _process = world.start();
    world.pass(100).await;
    world.catch_up().await;
    world.assert_exact("after the break");
    let shared = world.generator().shared;
    let newest = shared.checkpoints(&shared.receivers[0], 0).newest_tick().await.unwrap().unwrap();
    assert!(newest.sequence < 120, "{} ticks", newest.sequence);
}

#[tokio::test(start_paused = true)]
async fn ticks_in_the_time_of_a_wrong_clock_are_left() {
    let mut world = World::new(13).await;
    let now = world.clock.now();
    let slot = Slot::new(world.generator().shared, 0, 0);
    let last_tick = async |at| slot.last_tick(&SlotState::new(1, 1, at, BTreeMap::new())).await.unwrap();
    let a_bit_ahead = UnixNanos(now.0 + 60_000_000_000);
    assert_eq!(last_tick(a_bit_ahead).await, a_bit_ahead);
    let next_year = UnixNanos(now.0 + 365 * 24 * 3600 * 1_000_000_000);
    assert_eq!(last_tick(next_year).await, tick_before(now));
}

#[tokio::test(start_paused = true)]
async fn another_number_of_slots_waits_until_the_others_have_stopped() {
    let mut world = World::new(15).await;
    let before = world.start();
    world.pass(100).await;
    world.config.slots = 4;
    let _after = world.start();
    world.pass(200).await;
    before.stop().await;
    world.pass(100).await;
    world.catch_up().await;
    world.assert_exact("after the last one with one slot has stopped");
    assert!(!world.receiver.series(CALLS, &[("__metrics_gen_instance", "slot-3")]).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_never_answered_does_not_fill_the_log() {
    let mut world = World::new(14).await;
    world.topics.retention = Duration::from_secs(60 * 60);
    world.receiver.set_down(true);
    let _process = world.start();
    world.pass(150 * 60).await;
    let (topic, group) = (&world.topics.spans, &world.config.group);
    let committed = world.log.handle().committed(topic, group, Partition(0)).unwrap();
    assert!(committed > Offset(1000), "{committed}");
}
