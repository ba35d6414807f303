//! Segments that are closed and deleted on request.

use super::*;

#[tokio::test]
async fn a_closed_segment_goes_once_every_group_has_committed_it() {
    let dir = TempDir::new().unwrap();
    let log = open_topic(dir.path(), 1).await;
    let mut member = log.join(TOPIC, "slow").await.unwrap();
    member.next().await.unwrap();
    append(&log, record(0, 0, 10)).await.unwrap();

    let ends = log.close_segment(TOPIC).await.unwrap();
    assert_eq!(ends, [Offset(1)]);
    assert_eq!(log.close_segment(TOPIC).await.unwrap(), ends);
    assert_eq!(segments(dir.path()).len(), 2, "an empty segment stays open");

    log.delete_before(TOPIC, &ends).await.unwrap();
    let kept = segment_files(dir.path(), TOPIC).unwrap();
    assert_eq!(kept.len(), 1);
    assert_eq!(kept[0].needed_by, ["slow"]);

    append(&log, record(0, 1, 10)).await.unwrap();
    member.commit(ZERO, Offset(1)).await.unwrap();
    log.delete_before(TOPIC, &ends).await.unwrap();
    assert!(!kept[0].path.exists());

    drop((member, log));
    let log = open(dir.path());
    assert_eq!(log.watermarks(TOPIC, ZERO).await.unwrap(), OffsetRange::new(Offset(1), Offset(2)));
}

#[tokio::test]
async fn without_groups_only_the_given_offsets_go() {
    let dir = TempDir::new().unwrap();
    let log = open_topic(dir.path(), 2).await;
    append(&log, record(1, 0, 10)).await.unwrap();
    let ends = log.close_segment(TOPIC).await.unwrap();

    log.delete_before(TOPIC, &ends[..1]).await.unwrap();
    assert_eq!(segment_files(dir.path(), TOPIC).unwrap().len(), 1);
    log.delete_before(TOPIC, &ends).await.unwrap();
    assert_eq!(segment_files(dir.path(), TOPIC).unwrap(), []);
}
