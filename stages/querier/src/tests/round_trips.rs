//! Counts the requests of searches on a bucket, and how many of them follow one another. The clock is paused.

use std::sync::Arc;
use std::time::Duration;

use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tokio::time::Instant;
use vivace_block::ReaderConfig;
use vivace_memory::Governor;
use vivace_model::ByteSize;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, TagNamesKind, TagValuesKind};

use super::fixture::Fixture;
use super::search_fixture::{job, run, series, store, test_span, traces};
use crate::Config;

const ROUND_TRIP: Duration = Duration::from_secs(1);
const ROW_GROUPS: u8 = 32;

/// A querier whose store answers each request after [`ROUND_TRIP`], and that caches no bytes.
pub(super) async fn on_bucket() -> Fixture {
    on_bucket_with(Config::default()).await
}

pub(super) async fn on_bucket_with(config: Config) -> Fixture {
    let delay = ThrottleConfig { wait_get_per_call: ROUND_TRIP, ..ThrottleConfig::default() };
    let reader = ReaderConfig { small_file_cache_bytes: ByteSize(0), ..ReaderConfig::default() };
    let store = Arc::new(ThrottledStore::new(InMemory::new(), delay));
    Fixture::on(store, reader, Governor::unlimited(), config, &[]).await
}

#[tokio::test(start_paused = true)]
async fn a_job_reads_its_row_groups_at_the_same_time_and_each_with_one_request() {
    let spans = (1..=ROW_GROUPS)
        .flat_map(|id| [test_span(id, 1, 0, id.into(), "a"), test_span(id, 2, 1, id.into(), "z")]);
    let spans: Vec<_> = spans.collect();

    let tags = |kind| Search { kind: Some(kind), ..traces("{ }", 1) };
    for (search, round_trips_max) in [
        (series("{ } | rate() by (resource.service.name)"), 3),
        (series("{ span.number > 1 } | max_over_time(duration) by (name)"), 3),
        (tags(Kind::TagValues(TagValuesKind { tag: "name".into(), values_max: 9 })), 3),
        (tags(Kind::TagNames(TagNamesKind { scope: String::new(), names_max: 99 })), 3),
        // The first row groups might have been enough.
        (traces("{ name = `rare` }", 20), 7),
    ] {
        let fixture = on_bucket().await;
        let blocks = [store(&fixture, "block", &spans, 2).await];

        let began = Instant::now();
        let (_, metrics, _) = run(&fixture, job(&search, &blocks)).await;
        let round_trips = began.elapsed().as_secs() / ROUND_TRIP.as_secs();

        assert_eq!(metrics.row_groups_inspected + metrics.row_groups_skipped, u64::from(ROW_GROUPS));
        assert!(round_trips <= round_trips_max, "{round_trips} round trips for {search:?}");

        // The end of the file, and the metadata of eight row groups at a time.
        let requests = metrics.costs.unwrap().store_requests;
        assert!(requests <= u64::from(1 + ROW_GROUPS / 8 + ROW_GROUPS), "{requests} requests for {search:?}");
    }
}
