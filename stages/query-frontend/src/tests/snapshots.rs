//! Callers who accept an older answer share one count of the tail.

mod running;
mod site;
mod totals;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use object_store::ObjectStoreExt;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use tonic::{Request, Response};
use vivace_ledger::{BlockMeta, EntryBody, Proposal};
use vivace_model::time_units::SECOND;
use vivace_model::{ByteSize, Partition, UnixNanos};
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::search_job::Task;
use vivace_proto::internal::{PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart};
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_query::rfc_3339;

use super::fixture::{Fixture, HttpResponse, NOW, Options, traces};
use crate::Config;

/// From a whole minute until [`NOW`], which is none.
const RANGE: &str = "since=700s";
const COUNT: &str = "/api/metrics/query?q={span:request}|count_over_time()";
/// The requests of [`busy`].
const REQUESTS: f64 = 650.0;

/// A request at each of these seconds before [`NOW`].
fn requests(ages: Range<u64>) -> TracesData {
    let spans = ages.map(|age| Span {
        trace_id: u128::from(age).to_be_bytes().to_vec(),
        span_id: age.to_be_bytes().to_vec(),
        name: "GET /".into(),
        kind: 2,
        start_time_unix_nano: NOW.0 - age * SECOND,
        end_time_unix_nano: NOW.0 - age * SECOND + (1000 - age) * 100_000,
        status: age.is_multiple_of(10).then(|| Status { code: 2, message: "sold out".into() }),
        ..Span::default()
    });
    traces(spans.collect())
}

async fn store(fixture: &Fixture, partition: u32, ages: Range<u64>) -> BlockMeta {
    fixture.append(Partition(partition), &[TracesData::default()]).await;
    fixture.ingest(Partition(partition), 1, &requests(ages)).await
}

/// Spans in rollup files, beyond the watermark, in an uncounted block and in recent data, some of them late.
async fn busy(shared_tail_spans_min: u64) -> Fixture {
    busy_with(shared_tail_spans_min, vivace_querier::Config::default()).await
}

async fn busy_with(shared_tail_spans_min: u64, querier: vivace_querier::Config) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..querier };
    let config = Config { shared_tail_spans_min, ..Config::default() };
    let fixture = Fixture::new(Options { config, querier, ..Options::default() }).await;

    store(&fixture, 0, 100..600).await;
    fixture.add_counts().await;
    store(&fixture, 0, 50..100).await;
    fixture.append(Partition(0), &[requests(30..50), requests(600..652)]).await;
    fixture.append(Partition(3), &[requests(2..30)]).await;

    fixture.refresh().await;
    fixture
}

/// A querier whose counts of the tail take this long.
struct Slow(QuerierService, Duration);

#[tonic::async_trait]
impl Querier for Slow {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, job: Request<SearchJob>) -> tonic::Result<Response<Self::SearchStream>> {
        if matches!(job.get_ref().task, Some(Task::Tail(_))) {
            tokio::time::sleep(self.1).await;
        }
        self.0.search(job).await
    }

    async fn trace(&self, job: Request<TraceJob>) -> tonic::Result<Response<Self::TraceStream>> {
        self.0.trace(job).await
    }
}

/// A query-frontend, and the fixture that has its querier.
async fn with_counts_that_take(seconds: u64) -> (Fixture, Fixture) {
    let behind = Box::pin(busy(0)).await;
    let options = Options {
        config: Config { shared_tail_spans_min: 0, ..Config::default() },
        fake: Some(Arc::new(Slow(behind.querier.service(), Duration::from_secs(seconds)))),
        store: Some(Arc::clone(&behind.store)),
        ..Options::default()
    };
    (Box::pin(Fixture::new(options)).await, behind)
}

async fn ask(fixture: &Fixture, path: &str, max_age: &str) -> HttpResponse {
    let answer = fixture.get(&format!("{path}&{RANGE}&maxAge={max_age}"), &[]).await;
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer
}

async fn count(fixture: &Fixture, max_age: &str) -> f64 {
    ask(fixture, COUNT, max_age).await.json()["series"][0]["value"].as_f64().unwrap()
}

#[tokio::test(start_paused = true)]
async fn all_questions_share_one_count_and_get_the_answers_of_a_scan() {
    let fixture = busy(100).await;
    let questions = [
        (COUNT, "/series"),
        // This range cuts a period of the tail.
        ("/api/metrics/query?q={}|count_over_time()by(name)&start=now-77s", "/series"),
        ("/api/metrics/query_range?q={}|rate()by(span:outcome)with(exemplars=false)&step=15s", "/series"),
        ("/api/metrics/services?step=60s", "/services"),
        ("/api/search?order=slowest&limit=3", "/traces"),
        ("/api/metrics/errors?", "/groups/0/count"),
    ];

    let answers = join_all(questions.map(|(path, _)| ask(&fixture, path, "30s"))).await;

    for ((path, field), shared) in questions.into_iter().zip(answers) {
        let scanned = ask(&fixture, path, "29s").await;
        assert_eq!(shared.json().pointer(field).unwrap(), scanned.json().pointer(field).unwrap(), "{path}");
        assert_eq!(shared.header("x-vivace-as-of"), rfc_3339(NOW), "{path}");
        assert_eq!(scanned.header("x-vivace-as-of"), "", "{path}");
        assert!(shared.json()["message"].is_null(), "{}", shared.text());
    }
    assert_eq!(count(&fixture, "30s").await, REQUESTS);
    assert_eq!(fixture.metrics.tail_counts.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn who_accepts_five_minutes_shares_the_same_snapshot() {
    let fixture = busy(100).await;

    assert_eq!(count(&fixture, "5m").await, REQUESTS);
    assert_eq!(count(&fixture, "30s").await, REQUESTS);
    assert_eq!(fixture.metrics.tail_counts.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_further_question_scans_no_span_also_with_the_hint() {
    let fixture = busy(100).await;
    count(&fixture, "30s").await;
    let inspected = fixture.metrics.spans_inspected.get();

    let answer =
        ask(&fixture, "/api/metrics/query?q={}|count_over_time()by(name)with(max_age=30s)", "").await;
    ask(&fixture, "/api/metrics/service-map?", "30s").await;
    ask(&fixture, "/api/metrics/breakdown?service=shop", "30s").await;

    assert_eq!(answer.json()["series"][0]["value"], REQUESTS);
    assert_eq!(fixture.metrics.spans_inspected.get(), inspected);
}

#[tokio::test(start_paused = true)]
async fn recent_data_that_exceeds_the_memory_of_a_count_is_scanned() {
    let querier = vivace_querier::Config { search_recent_bytes_max: ByteSize(100), ..Default::default() };
    let fixture = busy_with(0, querier).await;

    for _ in 0..2 {
        let answer = ask(&fixture, "/api/metrics/query?q={}|count_over_time()", "30s").await;
        assert_eq!(answer.json()["series"][0]["value"], REQUESTS);
        assert_eq!(answer.header("x-vivace-as-of"), "");
    }
    assert_eq!(fixture.metrics.tail_count_failures.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_ingester_that_does_not_know_roles_is_replaced_by_the_log() {
    let fixture = busy(0).await;
    fixture.own(Partition(0)).await;

    assert_eq!(count(&fixture, "30s").await, REQUESTS);
    assert_eq!(fixture.metrics.tail_counts.get(), 1);
    assert_eq!(fixture.metrics.tail_count_failures.get(), 0);
}

#[tokio::test]
async fn the_files_of_several_queriers_are_merged_and_travel_over_the_wire() {
    let mut behind = Box::pin(busy(0)).await;
    let mut queriers = Vec::new();
    for _ in 0..4 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        queriers.push(listener.local_addr().unwrap().to_string());

        let server = Server::builder().add_service(behind.querier.server());
        behind.tasks.spawn(async move {
            server.serve_with_incoming(TcpListenerStream::new(listener)).await.unwrap()
        });
    }

    let config = Config { queriers, shared_tail_spans_min: 0, ..Config::default() };
    let store = Some(Arc::clone(&behind.store));
    let fixture = Box::pin(Fixture::new(Options { config, store, ..Options::default() })).await;

    assert_eq!(count(&fixture, "30s").await, REQUESTS);
    assert_eq!(fixture.metrics.spans_inspected.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_slow_count_is_waited_for() {
    let (fixture, _behind) = with_counts_that_take(20).await;

    assert_eq!(ask(&fixture, COUNT, "30s").await.header("x-vivace-as-of"), rfc_3339(NOW));
}

#[tokio::test(start_paused = true)]
async fn a_count_that_is_too_slow_is_tried_again_only_after_minutes() {
    let (fixture, _behind) = with_counts_that_take(200).await;

    for failures in [1, 2] {
        let end = tokio::time::Instant::now() + Duration::from_mins(7);
        while tokio::time::Instant::now() < end {
            assert_eq!(count(&fixture, "30s").await, REQUESTS);
            tokio::time::sleep(Duration::from_secs(30)).await;
        }
        assert_eq!(fixture.metrics.tail_count_failures.get(), failures);
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_tail_is_scanned_so_a_new_span_shows_at_once() {
    let fixture = busy(Config::default().shared_tail_spans_min).await;
    assert_eq!(count(&fixture, "30s").await, REQUESTS);

    fixture.append(Partition(1), &[requests(1..2)]).await;

    assert_eq!(count(&fixture, "30s").await, REQUESTS + 1.0);
    assert_eq!(fixture.metrics.tail_counts.get(), 0);
}

#[tokio::test(start_paused = true)]
async fn redacted_spans_are_gone_at_once_also_between_earlier_redactions() {
    let fixture = busy(0).await;
    let first = store(&fixture, 1, 660..670).await;
    let middle = store(&fixture, 1, 670..680).await;
    let last = store(&fixture, 1, 680..690).await;
    fixture.refresh().await;

    let mut requests = REQUESTS + 30.0;
    for (number, block) in (1..).zip([first, last, middle]) {
        assert_eq!(count(&fixture, "30s").await, requests);
        assert_eq!(ask(&fixture, COUNT, "30s").await.header("x-vivace-as-of"), rfc_3339(NOW));

        let chain = fixture.chain(Partition(1));
        let body = EntryBody::Redacted {
            inputs: vec![block.id],
            outputs: vec![],
            removed: block.rows,
            duplicates: 0,
            reason: "asked".into(),
        };
        chain.append(&chain.load().await.unwrap(), &Proposal::new(body, [number; 16])).await.unwrap();
        fixture.refresh().await;

        requests -= 10.0;
        assert_eq!(count(&fixture, "30s").await, requests);
        tokio::time::sleep(Duration::from_mins(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn viewers_share_the_mean_request_of_all_traces() {
    let fixture = busy(100).await;
    let overview = "/api/explain?q={nestedSetParent%3C0}";
    let first = ask(&fixture, overview, "30s").await;
    assert_eq!(first.json()["window"]["requests"], REQUESTS);

    fixture.append(Partition(1), &[requests(1..2)]).await;
    let second = ask(&fixture, overview, "30s").await;
    assert_eq!(second.json()["window"], first.json()["window"]);
    assert_eq!(second.header("x-vivace-as-of"), rfc_3339(NOW));

    assert_eq!(ask(&fixture, overview, "").await.json()["window"]["requests"], REQUESTS + 1.0);
    let elsewhere = ask(&fixture, &format!("{overview}&environment=staging"), "30s").await;
    assert_eq!(elsewhere.json()["window"]["requests"], 0);
}

#[tokio::test(start_paused = true)]
async fn a_mean_request_with_a_warning_is_not_shared() {
    let fixture = busy(0).await;
    let block = store(&fixture, 1, 660..690).await;
    // The tail is counted with the newest block as its context.
    store(&fixture, 1, 1..2).await;
    fixture.count_spans().await;
    fixture.refresh().await;
    let garbage = vec![0; fixture.store.head(&block.path()).await.unwrap().size as usize];
    fixture.store.put(&block.path(), garbage.into()).await.unwrap();

    for _ in 0..2 {
        let answer = ask(&fixture, "/api/explain?", "30s").await;
        assert_eq!(answer.header("x-vivace-as-of"), rfc_3339(NOW));
        assert!(answer.json()["message"].to_string().contains("damaged"), "{}", answer.text());
    }
}

#[tokio::test(start_paused = true)]
async fn the_watcher_of_a_busy_tenant_is_as_current_as_that_of_a_small_one() {
    for (shared_tail_spans_min, tail_counts) in [(1, 1), (10_000, 0)] {
        let fixture = busy(shared_tail_spans_min).await;
        let mut watch = vivace_incidents::changes::Watch::new(&fixture.engine, Default::default(), None);
        let context = vivace_query::Caller::new(Vec::new(), None).tenant_context();
        let round = context.run(Box::pin(watch.advance(None, &[]))).await.unwrap();

        // Now is 40 seconds into its minute.
        assert_eq!(NOW.since(round.judged.end).as_secs(), 40);
        assert_eq!(fixture.metrics.tail_counts.get(), tail_counts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_round_without_a_new_minute_does_not_count_the_tail() {
    let clock = Arc::new(vivace_model::ManualClock::new(NOW));
    let options = Options {
        config: Config { shared_tail_spans_min: 500, ..Config::default() },
        querier: vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() },
        clock: Some(Arc::clone(&clock) as _),
        ..Options::default()
    };
    let fixture = Fixture::new(options).await;
    store(&fixture, 0, 100..600).await;
    fixture.add_counts().await;
    store(&fixture, 0, 50..100).await;
    fixture.refresh().await;

    let mut watch = vivace_incidents::changes::Watch::new(&fixture.engine, Default::default(), None);
    let mut progress = None;

    // Each snapshot expires, but the minute stays. The round after a cold start is never skipped.
    for (pause, seconds) in [(0, 1), (31, 30), (31, 1)] {
        tokio::time::sleep(Duration::from_secs(pause)).await;
        clock.advance(Duration::from_secs(seconds));
        progress = Some(Box::pin(watch.advance(progress, &[])).await.unwrap().progress);
    }
    assert_eq!(fixture.metrics.tail_counts.get(), 2);
}
