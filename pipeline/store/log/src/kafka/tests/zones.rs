//! Three brokers in three zones. Those of the mock share one state, so none of them is ever a deposed leader: these
//! tests show that a client does not trust one that could be.

use super::*;

const P: Partition = Partition(0);

/// Broker 1 leads the one partition.
fn three_zones() -> Cluster {
    let cluster = MockCluster::new(3).unwrap();
    cluster.create_topic("t", 1, 3).unwrap();
    cluster.partition_leader("t", 0, Some(1)).unwrap();
    for broker in 1..=3 {
        cluster.broker_rack(broker, &format!("zone-{broker}")).unwrap();
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_partition_needs_a_majority_of_its_replicas() {
    let cluster = three_zones();
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    log.append("t", compressible()).await.unwrap();
    assert_eq!(log.watermarks("t", P).await.unwrap().end, Offset(1));

    cluster.broker_down(3).unwrap();
    assert_eq!(log.watermarks("t", P).await.unwrap().end, Offset(1));

    cluster.broker_down(2).unwrap();
    let (end, status) = (log.watermarks("t", P).await, log.describe("t").await);
    assert!(matches!(&end, Err(LogError::CutOff { reached, .. }) if reached == &[1]), "{end:?}");
    assert!(matches!(status, Err(LogError::CutOff { .. })), "{status:?}");

    cluster.broker_up(3).unwrap();
    let end = loop {
        match log.watermarks("t", P).await {
            Err(LogError::CutOff { .. }) => {}
            other => break other.unwrap().end,
        }
    };
    assert_eq!(end, Offset(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_leaves_a_follower_that_lags_and_skips_nothing() {
    let cluster = three_zones();
    let log = KafkaLog::connect(KafkaConfig { rack: "zone-2".into(), ..config(&cluster) }).unwrap();
    for _ in 0..3 {
        log.append("t", compressible()).await.unwrap();
    }
    cluster.partition_follower("t", 0, 2).unwrap();
    cluster.follower_watermarks("t", 0, Some(0), Some(1)).unwrap();

    // It begins at the record before its position, which is the end of the follower.
    let mut reader = KafkaReader::open(Arc::clone(&log.shared), "t", P, Offset(2), Source::Rack).unwrap();
    let early = tokio::time::timeout(Duration::from_secs(2), reader.next(1)).await;
    assert!(early.is_err(), "{early:?}");
    assert_eq!((reader.source, reader.position(), reader.after_hole), (Source::Rack, Offset(2), false));

    // The mock would also send a reader without a rack to the follower.
    cluster.partition_follower("t", 0, -1).unwrap();
    for _ in 0..2 {
        reader.look().await.unwrap();
    }
    assert!(matches!(reader.source, Source::LeaderUntil(_)));
    assert_eq!(reader.next(1).await.unwrap()[0].offset, Offset(2));

    reader.source = Source::LeaderUntil(Instant::now());
    log.append("t", compressible()).await.unwrap();
    assert_eq!(reader.next(1).await.unwrap()[0].offset, Offset(3));
    assert_eq!(reader.source, Source::Rack);
}
