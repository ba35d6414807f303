//! What the hourly count does about odd traces and missing blocks. The query-frontend compares it with scans.

mod partition;

use object_store::ObjectStoreExt;
use vivace_model::UnixNanos;
use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_proto::otlp::trace::Span;
use vivace_testkit::numbered_span;

use self::partition::{DAY_START, TestPartition};

const NOON: u64 = DAY_START + 12 * HOUR;
const EVENING: u64 = DAY_START + 20 * HOUR;

/// A span of a millisecond. The parent 0 is none.
fn span(trace: u64, id: u64, parent: u64, start: u64) -> Span {
    Span {
        trace_id: u128::from(trace).to_be_bytes().to_vec(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + SECOND / 1000,
        ..numbered_span(id, parent, "work")
    }
}

/// A block that makes the hours before it due.
fn block_at(time: u64) -> Vec<Span> {
    vec![span(time, 1, 0, time)]
}

#[tokio::test]
async fn a_count_that_misses_a_block_is_tried_again_soon() {
    let mut partition = TestPartition::new();
    partition.add([block_at(NOON), block_at(NOON + 10 * MINUTE), block_at(EVENING)]).await;
    partition.store.delete(&partition.blocks[1].path()).await.unwrap();

    assert_eq!(partition.count(EVENING).await.len(), 1);
    assert_eq!(partition.count(EVENING + MINUTE).await.len(), 1);
    assert_eq!(partition.hour(NOON).await.hour.count_at, Some(UnixNanos(EVENING + 3 * MINUTE)));

    partition.blocks.remove(1);
    assert!(partition.count(EVENING + 3 * MINUTE).await.is_empty());
    assert!(partition.hour(NOON).await.hour.is_counted());
}
