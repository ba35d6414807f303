//! A tenant with many queries keeps no other waiting, and tenants have limits of their own. Time is simulated.

use std::time::Duration;

use futures::TryStreamExt;
use futures::future::join_all;
use serde_json::json;
use tokio::time::{Instant, sleep};
use tonic::Request;
use vivace_model::{ByteSize, Limits, Overrides, QueryLimits, TenantContext, TenantId, TenantLimits};
use vivace_proto::tempopb::SearchRequest;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_query::TenantLabels;

use super::fixture::{Fixture, HttpResponse, Options, PARTITIONS, home, span, traces};
use super::scripted::{Scripted, nothing};
use crate::Config;

const SEARCH: &str = "/api/search?q=%7B%7D";
const JOB: Duration = Duration::from_secs(1);

/// A query-frontend with a querier that takes a second for each job. All tenants have these limits.
async fn slow(config: Config, queries: QueryLimits) -> Fixture {
    let settings = TenantLimits { queries, ..TenantLimits::default() };
    slow_with(config, Limits::new(&settings, Overrides::default())).await
}

async fn slow_with(config: Config, limits: Limits) -> Fixture {
    let fake = Some(Scripted::slow(JOB, |_| Ok(nothing())) as _);
    Fixture::new(Options { config, fake, limits, multitenancy: true, ..Options::default() }).await
}

async fn ask(fixture: &Fixture, tenant: &str, path: &str) -> HttpResponse {
    fixture.get(path, &[(TenantId::HEADER, tenant)]).await
}

#[tokio::test(start_paused = true)]
async fn a_query_does_not_wait_behind_those_of_another_tenant() {
    let config =
        Config { queries_running_max: 4, queries_max: 30, jobs_in_flight_max: 4, ..Config::default() };
    for queries in [8, 100] {
        let fixture = slow(config.clone(), QueryLimits::default()).await;
        // The jobs of the first 30 take half a minute, and more are refused.
        let noisy = join_all((0..queries).map(|_| ask(&fixture, "noisy", SEARCH)));
        let quiet = async {
            sleep(JOB / 2).await;
            let begun = Instant::now();
            let answer = ask(&fixture, "quiet", SEARCH).await;
            (answer, begun.elapsed())
        };
        let (answer, took) = tokio::select! {
            biased;
            answers = noisy => panic!("{} are done", answers.len()),
            quiet = quiet => quiet,
        };
        assert_eq!(answer.status, 200, "{}", answer.text());
        // It has a job for each partition, and half of the slots.
        assert!(took <= JOB * PARTITIONS / 2, "{took:?} beside {queries} queries");
    }
}

#[tokio::test(start_paused = true)]
async fn the_watcher_waits_neither_for_the_viewers_of_its_tenant_nor_for_their_limit() {
    let config =
        Config { queries_running_max: 4, queries_max: 30, jobs_in_flight_max: 4, ..Config::default() };
    let fixture = slow(config, QueryLimits { concurrent_max: 4, ..QueryLimits::default() }).await;

    let viewers = join_all((0..300).map(|_| ask(&fixture, "a", SEARCH)));
    let watcher = async {
        sleep(JOB / 2).await;
        let begun = Instant::now();
        let answer = TenantContext::with_priority().run(ask(&fixture, "a", SEARCH)).await;
        (answer, begun.elapsed())
    };
    let (answer, took) = tokio::select! {
        biased;
        answers = viewers => panic!("{} are done", answers.len()),
        watcher = watcher => watcher,
    };

    assert_eq!(answer.status, 200, "{}", answer.text());
    assert!(took <= JOB * PARTITIONS / 2, "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_tenant_over_its_limit_of_queries_waits_and_is_refused_alone() {
    let limits = QueryLimits { concurrent_max: 1, ..QueryLimits::default() };
    let config = Config { query_jobs_max: 1, ..Config::default() };
    let fixture = slow(config, limits).await;
    let (answers, other) =
        tokio::join!(join_all((0..4).map(|_| ask(&fixture, "a", SEARCH))), ask(&fixture, "b", SEARCH),);
    assert_eq!(other.status, 200, "{}", other.text());
    // Each takes four seconds, and waits for ten at most.
    let statuses: Vec<_> = answers.iter().map(|answer| answer.status.as_u16()).collect();
    assert_eq!(statuses, [200, 200, 200, 429]);
    assert!(answers[3].text().contains("max_concurrent_queries"), "{}", answers[3].text());
}

#[tokio::test(start_paused = true)]
async fn a_query_of_several_tenants_counts_for_the_first() {
    let overrides = json!({"overrides": {"b": {"read": {"max_concurrent_queries": 1}}}});
    let limits = Limits::new(&TenantLimits::default(), serde_json::from_value(overrides).unwrap());
    let config = Config { multi_tenant_queries_enabled: true, ..Config::default() };
    let fixture = slow_with(config, limits).await;
    let begun = Instant::now();
    let (one, both) = tokio::join!(ask(&fixture, "a", SEARCH), ask(&fixture, "a|b", SEARCH));
    assert_eq!((one.status.as_u16(), both.status.as_u16()), (200, 200), "{}", both.text());
    assert!(begun.elapsed() < 2 * JOB, "one waited for the other");
}

#[tokio::test(start_paused = true)]
async fn limits_of_tenants_take_the_place_of_the_settings() {
    let hour = Duration::from_secs(3600);
    let limits = QueryLimits {
        bytes_max: ByteSize(10),
        duration_max: JOB / 2,
        search_range_max: hour,
        metrics_range_max: hour,
        ..QueryLimits::default()
    };
    let fixture = slow(Config::default(), limits).await;
    let tenant: TenantId = "a".parse().unwrap();
    fixture.ingest_as(home(), PARTITIONS, &tenant, 1, &traces(vec![span("a", 50)])).await;
    fixture.refresh().await;
    let metrics = "/api/metrics/query_range?q=%7B%7D%7Crate()&start=1000&end=9000";
    for (path, status, name) in [
        (SEARCH, 422, "max_bytes_per_query"),
        ("/api/search?q=%7B%7D&start=1000&end=9000", 400, "max_search_duration"),
        ("/api/search?q=%7B%7D&start=1000&end=8200", 504, "500ms"),
        (metrics, 400, "max_metrics_duration"),
        ("/api/search?q=%7B%7D&start=1000&end=2000", 504, "500ms"),
    ] {
        let answer = ask(&fixture, "a", path).await;
        assert_eq!(answer.status, status, "{path}: {}", answer.text());
        assert!(answer.text().contains(name), "{path}: {}", answer.text());
    }
}

/// `run_for_query` panics without a flow, if there are threads to choose from.
#[tokio::test(flavor = "multi_thread")]
async fn all_that_is_computed_for_an_answer_counts_for_its_tenant() {
    let fixture = Fixture::new(Options::default()).await;
    for path in [
        SEARCH,
        "/api/metrics/query_range?q=%7B%7D%7Crate()",
        "/api/metrics/query?q=%7B%7D%7Crate()",
        "/api/search/tags",
        "/api/v2/search/tag/name/values",
        "/api/v2/traces/01?q=%7B%7D",
    ] {
        let answer = fixture.get(path, &[]).await;
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    }
    let search = SearchRequest { query: "{}".into(), ..SearchRequest::default() };
    let streamed = fixture.streaming.search(Request::new(search)).await.unwrap().into_inner();
    assert_eq!(streamed.try_collect::<Vec<_>>().await.unwrap().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn bytes_are_counted_for_the_tenant_that_reads_them() {
    let fixture = slow(Config::default(), QueryLimits::default()).await;
    assert_eq!(ask(&fixture, "a", SEARCH).await.status, 200);
    let read = |tenant: &str| {
        let labels = TenantLabels { tenant: tenant.into() };
        fixture.metrics.bytes_read.get_or_create(&labels).get()
    };
    // Ten for each job.
    assert_eq!((read("a"), read("b")), (10 * u64::from(PARTITIONS), 0));
}
