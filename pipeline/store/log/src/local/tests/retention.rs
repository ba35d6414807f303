//! What is deleted, and when.

use tokio::time::Instant;

use super::*;
use crate::Assignment;

async fn fill(log: &LocalLog, partition: u32, count: usize) {
    for number in 0..count {
        append(log, record(partition, number, 1000)).await.unwrap();
    }
}

async fn start(log: &LocalLog, partition: u32) -> u64 {
    log.watermarks(TOPIC, Partition(partition)).await.unwrap().start.0
}

/// The contract's check `out_of_range_below`, which a unit test cannot call.
async fn assert_reads_begin_at_the_start(log: &LocalLog) {
    let expected = log.watermarks(TOPIC, ZERO).await.unwrap();
    let deleted = Offset(expected.start.0 - 1);
    let mut reader = log.read(TOPIC, ZERO, deleted).await.unwrap();
    for _ in 0..2 {
        let error = reader.next(1).await.unwrap_err();
        assert_eq!(error.kind(), vivace_model::ErrorKind::Corrupt);
        let LogError::OffsetOutOfRange { offset, watermarks, .. } = error else { panic!("{error:?}") };
        assert_eq!((offset, watermarks), (deleted, expected));
    }

    let mut reader = log.read(TOPIC, ZERO, expected.start).await.unwrap();
    assert_eq!(reader.next(1).await.unwrap()[0].offset, expected.start);
}

#[tokio::test]
async fn segments_go_when_every_group_is_past_them() {
    let dir = TempDir::new().unwrap();
    let log = open_topic(dir.path(), 2).await;
    let mut first = log.join(TOPIC, "first").await.unwrap();
    let mut second = log.join(TOPIC, "second").await.unwrap();
    first.next().await.unwrap();
    second.next().await.unwrap();
    fill(&log, 0, 100).await;
    let files = segments(dir.path()).len();
    assert!(files >= 6);
    first.commit(ZERO, Offset(100)).await.unwrap();
    log.keep();
    assert_eq!(start(&log, 0).await, 0, "the second group has committed nothing");
    second.commit(ZERO, Offset(50)).await.unwrap();
    log.keep();
    let kept = start(&log, 0).await;
    assert!((30..=50).contains(&kept), "whole segments below 50 went: {kept}");
    assert!(segments(dir.path()).len() < files);
    assert_reads_begin_at_the_start(&log).await;

    // A record of the other partition pins its segment.
    fill(&log, 1, 1).await;
    fill(&log, 0, 100).await;
    for member in [&first, &second] {
        member.commit(ZERO, Offset(200)).await.unwrap();
    }
    log.keep();
    assert!(start(&log, 0).await <= 100);
    for member in [&first, &second] {
        member.commit(Partition(1), Offset(1)).await.unwrap();
    }
    log.keep();
    assert!(start(&log, 0).await > 150);
    assert_eq!(start(&log, 1).await, 1);
}

#[tokio::test]
async fn commits_and_offsets_outlive_the_segments() {
    let dir = TempDir::new().unwrap();
    let log = open_topic(dir.path(), 2).await;
    let mut member = log.join(TOPIC, "g").await.unwrap();
    member.next().await.unwrap();
    fill(&log, 1, 5).await;
    fill(&log, 0, 100).await;
    member.commit(ZERO, Offset(100)).await.unwrap();
    member.commit(Partition(1), Offset(5)).await.unwrap();
    log.keep();
    drop((log, member));
    let log = open_topic(dir.path(), 2).await;
    assert_eq!(log.committed(TOPIC, "g", ZERO).await.unwrap(), Some(Offset(100)));
    assert_eq!(log.committed(TOPIC, "g", Partition(1)).await.unwrap(), Some(Offset(5)));
    assert_eq!(append(&log, record(1, 5, 10)).await.unwrap(), Offset(5), "all of its records are gone");
    assert_eq!(append(&log, record(0, 100, 10)).await.unwrap(), Offset(100));
}

#[tokio::test]
async fn an_abandoned_group_keeps_no_records() {
    let dir = TempDir::new().unwrap();
    let metrics = Metrics::default();
    let log = LocalLog::open(dir.path(), config(), metrics.clone()).unwrap();
    log.ensure_topic(&spec(1)).await.unwrap();
    let mut reads = log.join(TOPIC, "reads").await.unwrap();
    reads.next().await.unwrap();
    drop(log.join(TOPIC, "gone").await.unwrap());
    fill(&log, 0, 100).await;
    reads.commit(ZERO, Offset(100)).await.unwrap();
    // The keeper's own thread may look in between, at the real time.
    let now = Instant::now();
    log.keep_at(now + RETENTION / 2);
    assert_eq!(start(&log, 0).await, 0, "it may still come back");

    // It does, and its time begins again.
    drop(log.join(TOPIC, "gone").await.unwrap());
    log.keep_at(now + RETENTION);
    assert_eq!((start(&log, 0).await, metrics.abandoned_groups(TOPIC)), (0, 0));
    log.keep_at(now + RETENTION * 3);
    assert!(start(&log, 0).await > 50);
    assert_eq!(metrics.abandoned_groups(TOPIC), 1);
    log.keep_at(now + RETENTION * 9);
    assert_eq!(metrics.abandoned_groups(TOPIC), 1, "the group with a member stays");
    assert_eq!(log.committed(TOPIC, "reads", ZERO).await.unwrap(), Some(Offset(100)));

    // It is like a new group now.
    let mut back = log.join(TOPIC, "gone").await.unwrap();
    assert_eq!(back.next().await.unwrap(), Assignment::Gained(vec![ZERO]));
    assert_eq!(log.committed(TOPIC, "gone", ZERO).await.unwrap(), None);
}

#[tokio::test]
async fn only_time_in_which_the_log_is_open_makes_a_group_abandoned() {
    let dir = TempDir::new().unwrap();
    let log = open_topic(dir.path(), 1).await;
    fill(&log, 0, 10).await;
    let mut member = log.join(TOPIC, "g").await.unwrap();
    member.next().await.unwrap();
    member.commit(ZERO, Offset(7)).await.unwrap();
    drop(member);
    let most = RETENTION * 3 / 4;
    log.keep_at(Instant::now());
    log.keep_at(Instant::now() + most);
    drop(log);
    let log = open_topic(dir.path(), 1).await;
    log.keep_at(Instant::now() + most);
    assert_eq!(log.committed(TOPIC, "g", ZERO).await.unwrap(), Some(Offset(7)));
    log.keep_at(Instant::now() + RETENTION * 3);
    assert_eq!(log.committed(TOPIC, "g", ZERO).await.unwrap(), None);
}

#[tokio::test]
async fn the_keeper_saves_commits_by_itself_and_at_the_end() {
    let dir = TempDir::new().unwrap();
    let log = open_topic(dir.path(), 1).await;
    fill(&log, 0, 3).await;
    let mut member = log.join(TOPIC, "g").await.unwrap();
    member.next().await.unwrap();
    let file = dir.path().join(TOPIC).join("groups.json");
    for offset in 1..=3 {
        member.commit(ZERO, Offset(offset)).await.unwrap();
    }
    while !fs::read_to_string(&file).unwrap().contains("[3]") {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    member.commit(ZERO, Offset(2)).await.unwrap();
    drop((log, member));
    assert!(fs::read_to_string(&file).unwrap().contains("[2]"));
}

#[tokio::test]
async fn what_no_group_reads_is_kept_by_size() {
    for retention in [Retention::Compacted, Retention::Time(Duration::from_secs(1))] {
        let dir = TempDir::new().unwrap();
        let config = LocalConfig { unjoined_bytes_max: ByteSize::kib(40), ..config() };
        let log = LocalLog::open(dir.path(), config, Metrics::default()).unwrap();
        log.ensure_topic(&TopicSpec { retention, ..spec(1) }).await.unwrap();
        fill(&log, 0, 100).await;
        log.keep();
        let start = start(&log, 0).await;
        assert!((50..90).contains(&start), "{start}");
    }
}

#[tokio::test]
async fn a_compacted_topic_ignores_groups() {
    let dir = TempDir::new().unwrap();
    let log = open(dir.path());
    log.ensure_topic(&TopicSpec { retention: Retention::Compacted, ..spec(1) }).await.unwrap();
    let mut member = log.join(TOPIC, "g").await.unwrap();
    member.next().await.unwrap();
    fill(&log, 0, 100).await;
    member.commit(ZERO, Offset(100)).await.unwrap();
    log.keep();
    assert_eq!(start(&log, 0).await, 0);
}

#[tokio::test]
async fn a_topic_is_left_alone_until_it_is_ensured() {
    let dir = TempDir::new().unwrap();
    drop(open_topic(dir.path(), 1).await);
    let log = LocalLog::open(
        dir.path(),
        LocalConfig { unjoined_bytes_max: ByteSize(0), ..config() },
        Metrics::default(),
    )
    .unwrap();
    fill(&log, 0, 40).await;
    log.keep();
    assert_eq!(start(&log, 0).await, 0);
}

async fn open_with_clock(dir: &Path, clock: &Arc<ManualClock>) -> Arc<LocalLog> {
    let clock = Arc::<ManualClock>::clone(clock);
    let log = LocalLog::open_with(dir, config(), Metrics::default(), clock, Arc::new(SystemDisk)).unwrap();
    log.ensure_topic(&spec(1)).await.unwrap();
    log
}

/// Runs the housekeeping until the topic has that many segments.
async fn keep_until_segments(log: &LocalLog, dir: &Path, count: usize) {
    while segment::sequences(&dir.join(TOPIC)).unwrap().len() != count {
        log.keep();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn an_idle_topic_loses_its_committed_records_by_itself_also_after_a_restart() {
    let dir = TempDir::new().unwrap();
    let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(1_780_000_000)));
    let log = open_with_clock(dir.path(), &clock).await;
    let mut member = log.join(TOPIC, "g").await.unwrap();
    member.next().await.unwrap();
    fill(&log, 0, 3).await;
    member.commit(ZERO, Offset(3)).await.unwrap();
    drop((log, member));

    let log = open_with_clock(dir.path(), &clock).await;
    assert!(!log.topic(TOPIC).unwrap().is_due_to_roll());
    clock.advance(topic::segment_age_max(RETENTION));
    while start(&log, 0).await < 3 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    assert!(!log.topic(TOPIC).unwrap().is_due_to_roll(), "an empty segment stays open");
    assert_eq!(FileReader::ends(dir.path(), TOPIC).unwrap(), [Offset(3)]);
    assert_eq!(append(&log, record(0, 3, 10)).await.unwrap(), Offset(3));
    assert_eq!(FileReader::ends(dir.path(), TOPIC).unwrap(), [Offset(4)]);
}

#[tokio::test]
async fn age_deletes_no_record_that_may_be_unread() {
    for has_group in [true, false] {
        let dir = TempDir::new().unwrap();
        let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(1_780_000_000)));
        let log = open_with_clock(dir.path(), &clock).await;
        let _member = if has_group { Some(log.join(TOPIC, "g").await.unwrap()) } else { None };
        fill(&log, 0, 3).await;

        clock.advance(RETENTION * 9);
        keep_until_segments(&log, dir.path(), 2).await;
        fill(&log, 0, 1).await;
        clock.advance(RETENTION * 9);
        log.keep();

        assert_eq!(start(&log, 0).await, 0);
        assert!(!log.topic(TOPIC).unwrap().is_due_to_roll(), "no files pile up");
    }
}

#[tokio::test]
async fn the_expiring_topic_keeps_its_records_for_the_retention() {
    let dir = TempDir::new().unwrap();
    let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(1_780_000_000)));
    let log = open_with_clock(dir.path(), &clock).await;
    log.expire_by_age(TOPIC);
    fill(&log, 0, 3).await;

    clock.advance(RETENTION - Duration::from_secs(1));
    keep_until_segments(&log, dir.path(), 2).await;
    fill(&log, 0, 1).await;
    log.keep();
    assert_eq!(start(&log, 0).await, 0);

    clock.advance(Duration::from_secs(1));
    log.keep();
    assert_eq!(start(&log, 0).await, 3);
}
