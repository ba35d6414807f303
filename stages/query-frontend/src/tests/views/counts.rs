//! All views are the same with counts as with a scan, whatever has happened to the blocks of several partitions.

mod listings;
mod store;

use futures::TryStreamExt;
use tonic::{Response, Status};
use vivace_model::{Partition, Random, TenantId};
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::search_job::Task;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    Declined, PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart,
};

use self::store::{FIRST, MINUTE, Store, trace};
use super::*;
use crate::tests::counting::CountingStore;
use crate::tests::fixture::PARTITIONS;

const STEPS: u64 = 8;
const MAP: &str = "/api/metrics/service-map?";
const SERVICES: &str = "/api/metrics/services?step=5m";
const BY_TEAM: &str = "{ resource.team = `back` }";
const BY_SERVICE: &str = "{ resource.service.name = `cart` }";
const MASKS: [Option<&str>; 4] = [None, None, Some(BY_TEAM), Some("{ kind != client }")];

fn series(query: &str) -> String {
    format!("/api/metrics/query_range?step=5m&q={}", encoded(query))
}

/// Their answers depend on single spans, so they are exact at all times.
fn totals() -> [String; 3] {
    [
        series("{ } | count_over_time() by (resource.team, name, span:outcome)"),
        format!("/api/metrics/query?q={}", encoded("{ } | quantile_over_time(duration, .9) by (kind)")),
        format!("/api/v2/search/tag/name/values?q={}", encoded("{ status = error }")),
    ]
}

fn views() -> [String; 8] {
    [
        SERVICES.into(),
        MAP.into(),
        "/api/metrics/errors?".into(),
        "/api/metrics/dependencies?name=redis".into(),
        "/api/metrics/heatmap?service=cart".into(),
        "/api/metrics/breakdown?service=cart&by=pod".into(),
        "/api/search?order=slowest&limit=3&q=%7B%7D".into(),
        series("{ } | count_over_time() by (span:request, span:origin, span:callee)"),
    ]
}

/// Lets random things happen, and compares the answers after each. Returns how many answers had lagging roles.
async fn run_history(seed: u64) -> usize {
    let random = Random::seeded(seed);
    let below = |count: u64| u64::from_le_bytes(random.bytes()) % count;
    let mut store = Store::with_counted_traces(0..12).await;
    let mut late = Vec::new();
    let mut has_late_spans = false;
    let mut lagging = 0;

    for step in 1..=STEPS {
        let mut spans: Vec<_> = (12 * step..12 * (step + 1)).flat_map(trace).collect();
        if below(3) == 0 {
            late.extend(spans.extract_if(.., |_| below(10) == 0));
        }
        has_late_spans |= !late.is_empty();
        store.send(spans).await;

        let partition = Partition(below(PARTITIONS.into()) as u32);
        match below(5) {
            0 => store.send(std::mem::take(&mut late)).await,
            1 => store.merge(partition).await,
            2 => store.redact(partition).await,
            3 => store.resend_and_merge(partition).await,
            _ => store.seal(partition).await,
        }
        match below(3) {
            0 => store.settle().await,
            1 => store.counting.fixture.add_counts().await,
            _ => {}
        }

        store.catch_up().await;
        store.ask_about(FIRST + below(2) * below(600 * S)..FIRST + 60 * MINUTE, MASKS[below(4) as usize]);

        let context = format!("seed {seed}, step {step}");
        for max_age in ["0s", "2m"] {
            for path in totals() {
                store.assert_same(&format!("{path}&maxAge={max_age}"), &context).await;
            }
            for path in views().map(|path| format!("{path}&maxAge={max_age}")) {
                if has_late_spans && store.counting.roles_may_lag(&path).await {
                    lagging += 1;
                } else {
                    store.assert_same(&path, &context).await;
                }
            }
        }
    }

    store.send(late).await;
    store.settle().await;
    store.ask_about(FIRST..FIRST + 60 * MINUTE, None);
    for path in totals().iter().chain(&views()) {
        assert!(!store.counting.roles_may_lag(path).await, "seed {seed}: {path}");
        let scanned = store.assert_same(path, &format!("seed {seed}, at the end")).await;
        assert!(scanned == 0 || path.contains("slowest"), "seed {seed}: {path} scans {scanned} spans");
    }
    lagging
}

#[tokio::test]
async fn all_views_agree_with_a_scan() {
    let first_seed: u64 = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let seeds = 6;

    let mut lagging = 0;
    for seed in first_seed..first_seed + seeds {
        lagging += Box::pin(run_history(seed)).await;
    }

    let answers = 2 * views().len() * (seeds * STEPS) as usize;
    assert!(lagging < answers * 2 / 3, "{lagging} of {answers} answers were not compared");
}

#[tokio::test]
async fn a_child_that_starts_after_all_counted_spans_says_that_its_parent_may_lag() {
    let mut store = Store::with_counted_traces(0..0).await;
    let mut spans = trace(4);
    let mut child = spans.pop().unwrap();
    child.scope_spans[0].spans[0].start_time_unix_nano += MINUTE;
    child.scope_spans[0].spans[0].end_time_unix_nano += MINUTE;

    let origins = series("{ span:origin } | count_over_time()");
    store.send(spans).await;
    store.settle().await;
    assert!(!store.counting.roles_may_lag(&origins).await);

    store.send(vec![child]).await;
    assert!(store.counting.roles_may_lag(&origins).await);

    store.settle().await;
    store.assert_same(&origins, "recounted").await;
}

#[tokio::test]
async fn the_child_of_a_long_counted_call_says_that_roles_may_lag_but_another_trace_does_not() {
    let mut store = Store::with_counted_traces(0..0).await;
    let mut spans = trace(4);
    let mut child = spans.split_off(2).remove(0);
    spans[1].scope_spans[0].spans[0].end_time_unix_nano += 10 * MINUTE;
    child.scope_spans[0].spans[0].start_time_unix_nano += 11 * MINUTE;
    child.scope_spans[0].spans[0].end_time_unix_nano += 11 * MINUTE;
    store.send(spans).await;
    store.settle().await;

    let origins = series("{ span:origin && resource.service.name = `web` } | count_over_time()");
    store.send((27..40).flat_map(trace).collect()).await;
    assert!(!store.counting.roles_may_lag(&origins).await);

    store.send(vec![child]).await;
    for place in ["recent data", "a block", "the cache"] {
        // The shorter range ends before the child starts.
        for minutes in [60, 5] {
            store.ask_about(FIRST..FIRST + minutes * MINUTE, None);
            assert!(store.counting.roles_may_lag(&origins).await, "{place}, {minutes} minutes");
        }

        for partition in 0..PARTITIONS {
            store.seal(Partition(partition)).await;
        }
        store.catch_up().await;
    }

    store.settle().await;
    assert!(!store.counting.roles_may_lag(&origins).await);
    store.assert_same(&origins, "recounted").await;
}

#[tokio::test]
async fn the_whole_days_of_a_week_share_a_job_for_totals() {
    const DAY: u64 = 1440 * MINUTE;
    let mut store = Store::with_counted_traces(0..0).await;
    for number in 0..14 {
        let mut spans = trace(number);
        for resource in &mut spans {
            resource.scope_spans[0].spans[0].start_time_unix_nano -= number * DAY;
            resource.scope_spans[0].spans[0].end_time_unix_nano -= number * DAY;
        }
        store.send(spans).await;
    }
    store.settle().await;
    store.ask_about(FIRST - 13 * DAY..FIRST + 30 * MINUTE, None);

    assert_eq!(store.counting.count("{ }").await, 56);
    // The first day, the last, and up to three weeks.
    assert!(store.counting.fixture.metrics.cache_misses.get() <= 5);
    assert_eq!(store.assert_same(MAP, "weeks").await, 0);
}

#[tokio::test]
async fn an_answer_that_may_be_older_shows_a_masked_caller_nothing_of_hidden_spans() {
    let mut store = Store::with_counted_traces(0..30).await;
    store.send((30..60).flat_map(trace).collect()).await;
    store.seal(home()).await;
    store.catch_up().await;
    let paths = Vec::from_iter(totals().iter().chain(&views()).map(|path| format!("{path}&maxAge=2m")));

    // The first caller fills the cache with the results of all spans.
    for mask in [None, Some("{ kind != client }"), Some(BY_SERVICE), Some(BY_TEAM)] {
        store.ask_about(FIRST..FIRST + 30 * MINUTE, mask);
        for path in &paths {
            store.assert_same(path, "with maxAge").await;
        }
    }

    store.settle().await;
    let services = format!("{SERVICES}&maxAge=2m");
    assert_eq!(store.assert_same(&services, "team").await, 0);
    assert_eq!(texts(list(&store.counting.get(&services).await, "services"), "name"), ["cart"]);
}

#[tokio::test]
async fn a_mask_on_resources_keeps_the_counts_of_requests_but_not_those_of_calls() {
    let mut store = Store::with_counted_traces(0..30).await;

    for mask in [BY_SERVICE, BY_TEAM] {
        store.ask_about(FIRST..FIRST + 15 * MINUTE, Some(mask));
        assert_eq!(store.assert_same(SERVICES, mask).await, 0);
        assert!(store.assert_same(&series("{ span:origin } | rate()"), mask).await > 0);
    }

    store.ask_about(FIRST..FIRST + 15 * MINUTE, Some("{ kind != client }"));
    assert_eq!(store.assert_same(&series("{ } | count_over_time() by (name, status)"), "kind").await, 0);
    assert!(store.assert_same(SERVICES, "kind").await > 0);
}

#[tokio::test]
async fn counts_answer_exactly_where_an_estimate_would_do() {
    let store = Store::with_counted_traces(0..30).await;
    for hint in ["true", "0.1"] {
        let query = format!("{{ span:request }} | count_over_time() with(sample={hint})");
        assert_eq!(store.counting.measure(&query).await, 60.0);
    }
    assert_eq!(store.counting.fixture.metrics.spans_inspected.get(), 0);
}

#[tokio::test]
async fn spans_count_once_if_a_merge_outdates_the_view_during_the_query() {
    let mut store = Store::with_counted_traces(0..30).await;
    store.send((30..60).flat_map(trace).collect()).await;
    store.seal(home()).await;
    store.catch_up().await;

    // It joins counted and uncounted blocks, and deletes their files.
    store.merge(home()).await;
    assert_eq!(store.counting.count("{ }").await, 240);
    assert_eq!(store.counting.fixture.metrics.stale_views.get(), 1);
}

#[tokio::test]
async fn a_missing_file_is_replaced_by_a_newer_catalog_or_else_by_a_scan() {
    for is_rebuilt in [true, false] {
        let store = Store::with_counted_traces(0..30).await;
        let fixture = &store.counting.fixture;
        assert_eq!(store.counting.count("{ }").await, 120);

        for file in fixture.store.list(Some(&"digests".into())).try_collect::<Vec<_>>().await.unwrap() {
            if is_rebuilt || !file.location.as_ref().contains("catalog") {
                fixture.store.delete(&file.location).await.unwrap();
            }
        }
        if is_rebuilt {
            fixture.count_spans().await;
        }

        assert_eq!(store.counting.count("{ name != `x` }").await, 120);
        assert_eq!(fixture.metrics.spans_inspected.get(), if is_rebuilt { 0 } else { 120 });
    }
}

/// A querier that can use no rollups.
struct Declining(QuerierService);

#[tonic::async_trait]
impl Querier for Declining {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, job: tonic::Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        if !matches!(job.get_ref().task, Some(Task::Rollups(_))) {
            return self.0.search(job).await;
        }

        let found = Some(Found::Declined(Declined::default()));
        let part = SearchJobPart { found, metrics: Some(Default::default()), through_offset: 0 };
        Ok(Response::new(Box::pin(futures::stream::iter([Ok(part)]))))
    }

    async fn trace(&self, job: tonic::Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        self.0.trace(job).await
    }
}

#[tokio::test]
async fn spans_are_scanned_if_a_querier_declines_their_rollups() {
    let mut store = Store::with_counted_traces(0..30).await;
    let fake = Some(Arc::new(Declining(store.scanning.fixture.querier.service())) as _);
    let bucket = Some(Arc::clone(&store.scanning.fixture.store));
    store.counting.fixture = Fixture::new(Options { fake, store: bucket, ..Options::default() }).await;

    for path in totals().iter().chain(&views()) {
        store.assert_same(path, "declined").await;
    }
}

#[tokio::test]
async fn the_counts_of_several_tenants_add_up_unless_their_traces_must_be_joined() {
    let config = Config { multi_tenant_queries_enabled: true, ..Config::default() };
    let fixture = store::fixture(Options { config, multitenancy: true, ..Options::default() }).await;
    for (tenant, spans) in ["front", "back"].into_iter().zip(trace(0).chunks(2)) {
        let tenant: TenantId = tenant.parse().unwrap();
        fixture.append(home(), &[TracesData::default()]).await;
        fixture
            .ingest_as(home(), PARTITIONS, &tenant, 1, &TracesData { resource_spans: spans.to_vec() })
            .await;
    }
    fixture.count_spans().await;
    fixture.refresh().await;

    for (tenants, filter, expected, scans) in [
        ("front|back", "span:request", 2.0, false),
        ("back|idle", "parent.resource.service.name = `cart`", 1.0, false),
        ("front|back", "span:callee = `cart`", 1.0, true),
    ] {
        let query = encoded(&format!("{{ {filter} }} | count_over_time()"));
        let path = format!("/api/metrics/query?q={query}&start={FIRST}&end={}", FIRST + 15 * MINUTE);
        let answer = fixture.get(&path, &[("x-scope-orgid", tenants)]).await.json();
        assert_eq!(answer["series"][0]["value"], expected, "{filter}: {answer}");
        assert_eq!(fixture.metrics.spans_inspected.get() > 0, scans, "{filter}");
    }
}

/// The requests that the first answer of each view takes, if the traces are spread over this many partitions.
async fn requests_with(partitions: u32) -> Vec<u64> {
    let bucket = Arc::new(CountingStore::default());
    let fixture =
        store::fixture(Options { store: Some(Arc::clone(&bucket) as _), ..Options::default() }).await;
    for number in 0..partitions {
        let resource_spans = (u64::from(number)..120).step_by(partitions as usize).flat_map(trace).collect();
        fixture.append(Partition(number), &[TracesData::default()]).await;
        fixture.ingest(Partition(number), 1, &TracesData { resource_spans }).await;
    }
    fixture.count_spans().await;
    fixture.refresh().await;

    bucket.take_of_blocks();
    bucket.take_of_digests();
    let caller = Caller { fixture, range: FIRST..FIRST + 45 * MINUTE, mask: None };
    let mut requests = Vec::new();
    for path in views().iter().filter(|path| !path.contains("slowest")) {
        caller.get(&format!("{path}&sample=true")).await;
        requests.push(bucket.take_of_blocks() + bucket.take_of_digests());
    }
    requests
}

#[tokio::test]
async fn requests_do_not_grow_with_partitions() {
    let with_one = requests_with(1).await;
    assert_eq!(requests_with(PARTITIONS).await, with_one);
    assert!((2..30).contains(&with_one.iter().sum::<u64>()), "{with_one:?}");
}
