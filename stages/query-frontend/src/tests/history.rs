//! A query-frontend with history must answer as one that has all spans. Here the old system is another query-frontend;
//! `stand_in` has one that answers as Tempo 3.1 does, and `tempo` the shapes of older versions.

mod guards;
mod quirks;
mod stand_in;
mod tempo;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::middleware::{self, Next};
use futures::TryStreamExt;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use vivace_model::{Partition, TenantId, partition_of};
use vivace_proto::otlp::trace::{Span, Status};
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{QueryRangeRequest, SearchRequest};
use vivace_query::PLAIN_ROLES;
use vivace_testkit::attribute;

use super::fixture::{Fixture, Options, PARTIAL, PARTITIONS, traces};
use crate::Config;

const S: u64 = 1_000_000_000;
/// Seconds. Span `n` starts `10 n` seconds later, and four in a row are a trace.
const FIRST: u64 = 1_779_990_000;
const ALL: Range<u64> = 0..600;
/// Both have the spans from 302 to 449: Vivace begins within a trace.
const OLD: Range<u64> = 0..450;
const NEW: Range<u64> = 302..600;
/// The start of span 402: within a trace, and at the end of a step of a minute.
const UNTIL: u64 = FIRST + 4020;

fn span(number: u64) -> Span {
    let start = (FIRST + 10 * number) * S;
    let size = (number % 11).cast_signed() - 2;
    let key = if number < 100 { "ancient" } else { "size" };
    Span {
        trace_id: u128::from(number / 4 + 1).to_be_bytes().to_vec(),
        span_id: (number + 1).to_be_bytes().to_vec(),
        parent_span_id: if number.is_multiple_of(4) { Vec::new() } else { number.to_be_bytes().to_vec() },
        name: format!("step-{}", number / 100),
        kind: 2,
        start_time_unix_nano: start,
        end_time_unix_nano: start + (1 + number % 7) * S / 4,
        attributes: vec![attribute(key, size)],
        status: Some(Status { code: if number.is_multiple_of(5) { 2 } else { 0 }, ..Status::default() }),
        ..Span::default()
    }
}

fn trace_of(number: u64) -> String {
    hex::encode(span(number).trace_id)
}

async fn filled(numbers: Range<u64>, options: Options) -> Fixture {
    filled_with(numbers.map(span).collect(), options).await
}

async fn filled_with(spans: Vec<Span>, options: Options) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let tenant = if options.multitenancy { "one".parse().unwrap() } else { TenantId::default() };
    let fixture = Fixture::new(Options { querier, ..options }).await;
    for partition in (0..PARTITIONS).map(Partition) {
        let is_here =
            |span: &&Span| partition_of(&span.trace_id[..].try_into().unwrap(), PARTITIONS) == partition;
        let spans = traces(spans.iter().filter(is_here).cloned().collect());
        fixture.ingest_as(partition, PARTITIONS, &tenant, 1, &spans).await;
    }
    fixture.refresh().await;
    fixture
}

/// The old system, on a port of its own.
struct Old {
    url: String,
    requests: Arc<Mutex<Vec<Parts>>>,
    _server: JoinSet<()>,
}

impl Old {
    async fn serve(router: Router) -> Self {
        let requests: Arc<Mutex<Vec<Parts>>> = Arc::default();
        let noted = Arc::clone(&requests);
        let router = router.layer(middleware::from_fn(move |request: Request, next: Next| {
            let (head, body) = request.into_parts();
            noted.lock().push(head.clone());
            next.run(Request::from_parts(head, body))
        }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, mut server) = (format!("http://{}", listener.local_addr().unwrap()), JoinSet::new());
        server.spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { url, requests, _server: server }
    }

    fn config(&self, until: u64) -> Config {
        let history_until = jiff::Timestamp::from_second(until.cast_signed()).unwrap().to_string();
        let history_metrics_range_max = Duration::from_secs(1800);
        Config {
            history_url: self.url.clone(),
            history_until,
            history_metrics_range_max,
            ..Config::default()
        }
    }

    async fn successor(&self, until: u64) -> Fixture {
        filled(NEW, Options { config: self.config(until), ..Options::default() }).await
    }
}

/// A path with a query, and a time in seconds after the first span.
fn path(route: &str, query: &str, time: Range<i64>) -> String {
    let [start, end] = [time.start, time.end].map(|seconds| FIRST.saturating_add_signed(seconds));
    let and = if route.contains('?') { '&' } else { '?' };
    format!("{route}{and}start={start}&end={end}&q={}", utf8_percent_encode(query, NON_ALPHANUMERIC))
}

/// The answer without what depends on who has read the spans, and without the last digits of sums.
async fn answer(fixture: &Fixture, path: &str) -> Json {
    fn clean(json: &mut Json) {
        match json {
            Json::Object(fields) => {
                fields.retain(|name, _| !["metrics", "exemplars"].contains(&name.as_str()));
                fields.values_mut().for_each(clean);
            }
            Json::Array(items) => items.iter_mut().for_each(clean),
            Json::Number(number) if number.is_f64() => {
                *json = format!("{:.7}", number.as_f64().unwrap()).into()
            }
            _ => {}
        }
    }
    let answer = fixture.get(path, &[]).await;
    assert_eq!(
        (answer.status.as_u16(), answer.header("x-vivace-history-gap")),
        (200, ""),
        "{path}: {}",
        answer.text()
    );
    let mut json = serde_json::from_slice(&answer.body).unwrap_or_else(|_| hex::encode(&answer.body).into());
    clean(&mut json);
    json
}

#[tokio::test]
async fn a_range_across_the_switch_has_its_step() {
    let old = filled(OLD, Options::default()).await;
    let server = Old::serve(old.router.clone()).await;
    let new = server.successor(UNTIL).await;

    assert_eq!(super::range_step::step_of(&new, FIRST, FIRST + 6000, Some(60)).await, 60 * S);
}

#[tokio::test]
async fn metrics_count_each_span_once_wherever_the_switch_is() {
    let (all, old) = (filled(ALL, Options::default()).await, filled(OLD, Options::default()).await);
    let server = Old::serve(old.router.clone()).await;
    let queries = [
        "{ } | rate()",
        "{ } | count_over_time() by(status, span.size, span:kind)",
        "{ } | avg_over_time(span.size) by(name)",
        "{ status = error } | max_over_time(duration)",
        "({ } | sum_over_time(duration)) / ({ } | min_over_time(duration))",
        "{ } | histogram_over_time(duration)",
        r#"{ } | quantile_over_time(duration, 0.5, 0.9) with(buckets="tempo")"#,
        "{ } | count_over_time() by(duration) | topk(2)",
    ];
    for until in [UNTIL, UNTIL + 17] {
        let new = server.successor(until).await;
        for route in
            ["/api/metrics/query_range?step=60s", "/api/metrics/query_range?step=1000s", "/api/metrics/query"]
        {
            for (query, time) in queries.iter().flat_map(|query| [(query, 5..6000), (query, 1000..2000)]) {
                let path = path(route, query, time);
                assert_eq!(answer(&new, &path).await, answer(&all, &path).await, "{query}: {path}");
            }
        }
    }
}

#[tokio::test]
async fn a_view_that_refreshes_asks_tempo_only_for_its_first_step() {
    let (all, old) = (filled(ALL, Options::default()).await, filled(OLD, Options::default()).await);
    let server = Old::serve(old.router.clone()).await;
    let new = server.successor(UNTIL).await;

    let mut requests = Vec::new();
    for start in [5, 5, 15] {
        let path = path("/api/metrics/query_range?step=60s", "{ } | rate() by(name)", start..start + 6000);
        assert_eq!(answer(&new, &path).await, answer(&all, &path).await);
        requests.push(server.requests.lock().drain(..).count());
    }
    assert!(requests[0] > 3 && requests[1] == 0 && requests[2] <= 1, "{requests:?}");
}

#[tokio::test]
async fn searches_traces_and_tags_are_those_of_all_spans() {
    let (all, old) = (filled(ALL, Options::default()).await, filled(OLD, Options::default()).await);
    let server = Old::serve(old.router.clone()).await;
    let config = Config { history_search_range_max: Duration::from_secs(1500), ..server.config(UNTIL) };
    let new = filled(NEW, Options { config, ..Options::default() }).await;
    let mut paths = vec![
        path("/api/search?limit=500", "{ nestedSetParent < 0 } | select(span.size)", 0..6000),
        path("/api/search?limit=90", "{ status = error }", 0..6000),
        path("/api/search?limit=5&order=slowest", "{ nestedSetParent < 0 }", 0..6000),
        path("/api/search", "{ span.ancient > 3 }", 0..1000),
        path("/api/v2/search/tags", "", 0..6000),
        path("/api/v2/search/tag/name/values", "{ status = error }", 0..6000),
        path("/api/v2/search/tag/.ancient/values", "", 0..6000),
        path("/api/metrics/query", "{ } | compare({ status = error })", 0..1000),
    ];
    // In Tempo alone, partly in Vivace, in both, across the switch, after it, and nowhere.
    for id in [0, 302, 350, 402, 500, 900].map(trace_of) {
        paths.push(format!("/api/v2/traces/{id}"));
    }
    for (number, id) in [0, 302].map(|number| (number, trace_of(number))) {
        paths.push(format!("/api/traces/{id}/spans/{}", hex::encode(span(number / 4 * 4).span_id)));
        paths.extend([format!("/jaeger/api/traces/{id}"), format!("/api/traces/{id}/outline")]);
    }
    for path in paths {
        assert_eq!(answer(&new, &path).await, answer(&all, &path).await, "{path}");
    }
}

#[tokio::test]
async fn role_fields_reach_tempo_as_kind_status_and_name_and_answers_say_so() {
    let with_internal_children =
        |number: u64| Span { kind: if number.is_multiple_of(4) { 2 } else { 1 }, ..span(number) };
    let server = Old::serve(stand_in::tempo("3.1.0", OLD.map(with_internal_children).collect()).await).await;
    let options = Options { config: server.config(UNTIL), ..Options::default() };
    let new = filled_with(NEW.map(with_internal_children).collect(), options).await;
    let all = filled_with(ALL.map(with_internal_children).collect(), Options::default()).await;

    let services = new.get(&path("/api/metrics/services", "", -200..7000), &[]).await;
    assert_eq!(services.json()["services"][0]["requests"], 150, "{}", services.text());
    assert_eq!(services.json()["services"][0]["errors"], 30);
    assert_eq!(services.header("x-vivace-plain-history"), "true");
    assert_eq!([services.header("x-vivace-warning"), services.header("x-vivace-history-gap")], ["", ""]);

    let query = "{ span:request } | histogram_over_time(duration) by (span:healthCheck, span:outcome, kind)";
    let by_role = path("/api/metrics/query", query, 0..6000);
    let found = answer(&new, &by_role).await;
    assert_eq!(found["series"], answer(&all, &by_role).await["series"]);
    assert_eq!(found["message"], PLAIN_ROLES);

    let failed = path("/api/search?limit=500", r#"{ span:request && span:outcome = "failed" }"#, 0..6000);
    let found = new.get(&failed, &[]).await;
    assert_eq!(found.json()["traces"].as_array().unwrap().len(), 30);
    assert_eq!(found.header("x-vivace-history-gap"), PLAIN_ROLES);

    let by_callee =
        new.get(&path("/api/metrics/query", "{ } | rate() by (span:callee)", 0..6000), &[PARTIAL]).await;
    assert!(by_callee.header("x-vivace-history-gap").contains("metrics by span:callee"), "{by_callee:?}");
}

#[tokio::test]
async fn streams_have_history() {
    let old = filled(OLD, Options::default()).await;
    let server = Old::serve(old.router.clone()).await;
    let new = server.successor(UNTIL).await;

    let (start, end) = (FIRST, FIRST + 6000);
    let request = SearchRequest {
        query: "{ }".into(),
        start: start as u32,
        end: end as u32,
        limit: 500,
        ..Default::default()
    };
    let stream = new.streaming.search(tonic::Request::new(request)).await.unwrap().into_inner();
    let messages: Vec<_> = stream.try_collect().await.unwrap();
    assert_eq!(messages.last().unwrap().traces.len(), 150);
    let query = "{ } | count_over_time()".into();
    let request = QueryRangeRequest { query, start: start * S, end: end * S, ..Default::default() };
    let stream = new.streaming.metrics_query_range(tonic::Request::new(request)).await.unwrap().into_inner();
    let messages: Vec<_> = stream.try_collect().await.unwrap();
    let series = &messages.last().unwrap().series[0];
    assert_eq!(series.samples.iter().map(|sample| sample.value).sum::<f64>(), 600.0);
    assert!(
        series.exemplars.iter().any(|exemplar| exemplar.timestamp_ms < ((FIRST + 3000) * 1000).cast_signed())
    );
}

#[tokio::test]
async fn what_needs_no_history_sends_no_request() {
    let server = Old::serve(Router::new()).await;
    let new = server.successor(UNTIL).await;
    for path in [
        path("/api/search?limit=500", "{ }", 4020..6000),
        // The newest twenty are all after the switch.
        path("/api/search", "{ }", 0..6000),
        "/api/search".to_owned(),
        "/api/v2/search/tags".to_owned(),
        path("/api/metrics/query", "{ } | rate()", 4020..6000),
        format!("/api/v2/traces/{}", trace_of(404)),
        format!("/api/traces/{}/outline", trace_of(404)),
    ] {
        answer(&new, &path).await;
    }
    let alone = new.get(&path("/api/search?limit=500", "{ }", 0..6000), &[("x-vivace-history", "off")]).await;
    assert_eq!(alone.json()["traces"].as_array().unwrap().len(), 75);
    let headers = [("x-vivace-history", "off"), ("accept", "application/x-ndjson")];
    assert_eq!(new.get(&path("/api/search?limit=500", "{ }", 0..6000), &headers).await.status, 200);
    assert_eq!(server.requests.lock().len(), 0);
}
