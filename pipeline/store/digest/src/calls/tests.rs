//! What the hourly count does about odd traces and missing blocks. The query-frontend compares it with scans.

mod partition;

use object_store::ObjectStoreExt;
use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_proto::otlp::trace::Span;
use vivace_testkit::numbered_span;

use self::partition::{DAY_START, TestPartition};
use super::day::HourWithPages;
use super::far_traces::UNSAMPLED_TRACES_MAX;
use super::{FOLLOWED_ROW_GROUPS_MAX, Page, decode, dimensions_of};

const MORNING: u64 = DAY_START + 6 * HOUR;
const NOON: u64 = DAY_START + 12 * HOUR;
const EVENING: u64 = DAY_START + 20 * HOUR;
const LEAKED: u64 = 1;
const CONSUMER: i32 = 5;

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

/// So many traces whose roots are missing.
fn without_roots(count: usize, start: u64) -> Vec<Span> {
    (1000..).take(count).map(|trace| span(trace, 2, 1, start)).collect()
}

fn counted_spans(entry: &HourWithPages) -> u64 {
    decode(entry.page(Page::Services), dimensions_of(Page::Services)).unwrap().spans()
}

/// Counts these blocks before those of noon arrive, so that they are far from the time that is counted then.
async fn after_morning(blocks: impl IntoIterator<Item = Vec<Span>>) -> TestPartition {
    let mut partition = TestPartition::new();
    partition.add(blocks.into_iter().chain([block_at(MORNING + 3 * HOUR)])).await;
    assert!(partition.count(NOON).await.is_empty());
    partition
}

/// Whether the hour of noon has spans from the block of the morning, which is the first.
async fn has_far_parents(partition: &TestPartition) -> bool {
    partition.hour(NOON).await.hour.sources.contains(&partition.blocks[0].id)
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

#[tokio::test]
async fn a_trace_that_is_too_large_to_assemble_costs_no_other_count() {
    let leaked =
        |start: u64| (0..6000).map(|number| span(LEAKED, start + number, 9, start + number)).collect();
    let mut partition = TestPartition::new();
    partition
        .add([leaked(MORNING), leaked(NOON), block_at(NOON), leaked(NOON + 3 * HOUR), block_at(EVENING)])
        .await;
    assert!(partition.count(EVENING).await.is_empty());

    let noon = partition.hour(NOON).await;
    assert_eq!(counted_spans(&noon), 6001);
    assert!(noon.hour.has_oversized_trace);
    assert!(noon.hour.page(Page::Errors).is_some() && noon.hour.page(Page::Durations).is_some());
    assert_eq!(noon.hour.page(Page::Open), None, "its next span makes no hour stale");
    assert!(!partition.hour(NOON + HOUR).await.hour.is_partial());
}

#[tokio::test]
async fn a_trace_in_very_many_row_groups_is_not_followed() {
    let leaked = |start: u64| vec![span(LEAKED, start, 9, start)];
    let blocks = (0..=FOLLOWED_ROW_GROUPS_MAX as u64).map(|number| leaked(MORNING + number));
    let mut partition = after_morning(blocks).await;
    partition.add([leaked(NOON), block_at(EVENING)]).await;
    assert!(partition.count(EVENING).await.is_empty());

    let noon = partition.hour(NOON).await;
    assert_eq!((counted_spans(&noon), noon.hour.sources.len()), (1, 1));
    assert!(noon.hour.has_oversized_trace);
}

#[tokio::test]
async fn where_roots_are_never_sent_parents_are_looked_for_once_a_day_later() {
    let rare_root = span(1001, 1, 0, MORNING);
    let mut partition = after_morning([vec![rare_root]]).await;
    partition.add([without_roots(2 * UNSAMPLED_TRACES_MAX, NOON), block_at(EVENING)]).await;

    partition.count(EVENING).await;
    assert!(partition.hour(NOON).await.hour.may_lack_parents());
    assert!(!has_far_parents(&partition).await);

    partition.count(EVENING + DAY).await;
    assert!(!partition.hour(NOON).await.hour.is_partial());
    assert!(has_far_parents(&partition).await);
}

#[tokio::test]
async fn a_late_consumer_is_joined_at_once_among_traces_without_roots() {
    let mut at_noon = without_roots(2 * UNSAMPLED_TRACES_MAX, NOON);
    at_noon.push(Span { kind: CONSUMER, ..span(7, 2, 1, NOON) });

    let mut partition = after_morning([vec![span(7, 1, 0, MORNING)]]).await;
    partition.add([at_noon, block_at(EVENING)]).await;
    partition.count(EVENING).await;
    assert!(has_far_parents(&partition).await);
}

#[tokio::test]
async fn all_parents_are_looked_for_at_once_if_a_sample_finds_some() {
    let children = without_roots(2 * UNSAMPLED_TRACES_MAX, NOON);
    let roots = (1000..).take(children.len()).map(|trace| span(trace, 1, 0, MORNING)).collect();

    let mut partition = after_morning([roots]).await;
    partition.add([children, block_at(EVENING)]).await;
    partition.count(EVENING).await;
    assert!(!partition.hour(NOON).await.hour.is_partial());
    assert!(has_far_parents(&partition).await);
}

#[tokio::test]
async fn traces_that_only_cross_the_end_of_a_block_lack_no_parent() {
    let children = without_roots(2 * UNSAMPLED_TRACES_MAX, NOON + SECOND);
    let roots = (1000..).take(children.len()).map(|trace| span(trace, 1, 0, NOON)).collect();

    let mut partition = TestPartition::new();
    partition.add([roots, children, block_at(EVENING)]).await;
    partition.count(EVENING).await;
    assert!(!partition.hour(NOON).await.hour.is_partial());
}

#[tokio::test]
async fn an_hour_with_a_sample_of_its_open_traces_is_counted_again_after_a_late_span() {
    let later = EVENING + 2 * DAY;
    let mut partition = TestPartition::new();
    partition.add([without_roots(5000, NOON), block_at(EVENING)]).await;
    partition.count(later).await;
    assert!(!partition.hour(NOON).await.hour.is_partial());

    partition.add([block_at(NOON + 3 * HOUR)]).await;
    partition.count(later).await;
    assert!(partition.hour(NOON).await.hour.may_lack_parents());

    partition.count(later + DAY).await;
    assert!(!partition.hour(NOON).await.hour.is_partial());
}
