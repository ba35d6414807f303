//! Tests of the engine through the routes of several views: rollups, samples, masks, caches and damage.

mod calls;
mod counts;
mod masked_roles;
mod plans;
mod refresh;
mod rollups;
mod sampled;
mod shard_changes;
mod stored_samples;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use object_store::{ObjectStoreExt, PutPayload};
use serde_json::Value as Json;
use vivace_access::Mask;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::{ResourceSpans, Span, TracesData};
use vivace_query::Config;
use vivace_query_fixture::caller::{BEGIN, Caller, S, encoded, list, span, texts, without_examples, word};
use vivace_query_fixture::scripted::with_range_limits;
use vivace_query_fixture::{Fixture, NOW, Options, expire_catalogs, home};
use vivace_testkit::{attribute, numbered_span, of_service};
use vivace_traceql_evaluation::VisibleSpans;

const ROUTES: [&str; 5] = [
    "/api/search/facets?",
    "/api/metrics/peers?service=a&name=work&duration=1s",
    "/api/metrics/services?",
    "/api/metrics/service-map?",
    "/api/changes?",
];

/// Requests to a route of these tests for the test of access, and whether answers have the texts of spans.
pub(super) fn examples(path: &str) -> Option<(bool, Vec<String>)> {
    let (has_spans, parameters): (bool, &[&str]) = match path {
        "/api/search/facets" => (
            true,
            &["", "q=%7B%7D%3E%3E%7B%7D&limit=50", "attribute=name", "attribute=event.note&attribute=.note"],
        ),
        "/api/explain" => (true, &["q=%7Bduration%3E=0s%7D", "q=%7Bduration%3E=0s%7D&baselineQuery=%7B%7D"]),
        "/api/search/check" => (false, &["q=%7B%7D"]),
        "/api/search/resolve" => (false, &["q=%7B%7D", "q=shop+slow", "q=name+status+5xx"]),
        "/api/metrics/differences" => (false, &["q=%7B%7D%7Ccompare(%7Bfalse%7D)"]),
        "/api/metrics/peers" => (false, &["service=shop&name=&duration=1s", "service=&name=&duration=1s"]),
        "/api/metrics/services" | "/api/metrics/service-map" | "/api/incidents/answers" => (false, &[""]),
        "/api/metrics/errors" => (true, &["", "history=true"]),
        "/api/metrics/statements" => (true, &[""]),
        "/api/checkup" => (false, &[""]),
        "/api/metrics/dependencies" => (false, &["name=postgresql"]),
        "/api/incidents" => (false, &["", "id=20260528-2016-1f3a9c"]),
        "/api/changes" | "/api/metrics/heatmap" | "/api/metrics/environments" | "/api/status/page" => {
            (false, &[""])
        }
        "/api/metrics/breakdown" => (true, &["", "by=note"]),
        "/api/tables/groups" => (true, &["by=note", "by=name&by=event.note&format=csv", "by=model"]),
        "/api/tables/spans" => (true, &["", "column=note&sort=note&format=csv"]),
        "/api/tables/traces" => (true, &["column=note&q=%7Bspan.note%3D~%22(shown%7Cforeign).*%22%7D"]),
        "/api/llm/sessions" => (true, &["", "text=llm", "q=%7B%7D"]),
        "/api/llm/usage" => (true, &["", "by=user", "by=session&q=%7B%7D"]),
        _ => return None,
    };
    Some((has_spans, parameters.iter().map(|parameters| format!("{path}?{parameters}")).collect()))
}

#[tokio::test]
async fn answers_say_that_a_block_is_damaged() {
    let caller = Caller::of_block(vec![of_service("a", vec![span(1, 0, 2, vec![])])]).await;
    for route in ROUTES {
        assert_eq!(caller.get(route).await.get("message"), None, "{route}");
    }
    let more = TracesData { resource_spans: vec![of_service("b", vec![span(2, 1, 2, vec![])])] };
    let bad = caller.fixture.ingest(home(), 1, &more).await;
    caller.fixture.store.put(&bad.path(), PutPayload::from(vec![0xa5; bad.bytes as usize])).await.unwrap();
    caller.fixture.refresh().await;
    for route in ROUTES {
        let answer = caller.get(route).await;
        assert!(answer["message"].as_str().unwrap().contains(bad.path().as_ref()), "{answer}");
        assert!(answer.to_string().contains(r#"\"a\""#), "{answer}");
        assert_eq!(
            caller.fixture.get(route, &[]).await.header("x-vivace-damaged-blocks"),
            bad.path().as_ref()
        );
    }
}

#[tokio::test]
async fn wrong_requests_are_told_why() {
    let mut caller = Caller::new(with_range_limits(Config::default()), &[], TracesData::default()).await;
    for (path, why) in [
        ("/api/search/facets?q=%7B", "unexpected end"),
        ("/api/search/facets?q=%7B%7D%7Crate()", "must be a search"),
        ("/api/search/facets?limit=0", "limit must be from 1 to 50"),
        ("/api/search/facets?values=x", "values must be a number"),
        ("/api/search/facets?attribute=colour", "unknown tag"),
        ("/api/metrics/peers?name=a&duration=1", "service is missing"),
        ("/api/metrics/peers?service=a&name=a", "duration is missing"),
        ("/api/metrics/peers?service=a&name=a&duration=-1", "duration must be"),
        ("/api/metrics/peers?service=a&name=a&duration=1&kind=x", "kind must be one of"),
        ("/api/explain?minTraceDuration=2s&maxTraceDuration=1s", "must be below maxTraceDuration"),
        ("/api/explain?baseline=x", "baseline must be auto, before"),
        ("/api/explain?baselineStart=1", "both baselineStart and baselineEnd"),
        ("/api/explain?baselineStart=2&baselineEnd=1", "must start before it ends"),
        ("/api/explain?minDuration=2s&maxDuration=1s", "must be below maxDuration"),
        ("/api/metrics/breakdown?by=a&by=b&by=c&by=d", "at most 3 times"),
        ("/api/metrics/heatmap?service=a&q=%7B%7D", "either service or q"),
        ("/api/metrics/errors?limit=501", "limit must be from 1 to 500"),
        ("/api/metrics/services?step=1s", "step is too small"),
        ("/api/metrics/services?step=1m&points=2", "either points or step"),
        ("/api/metrics/services?points=501", "points must be from 1 to 500"),
    ] {
        let (status, answer) = caller.send(path).await;
        assert!(status == 400 && answer.contains(why), "{path}: {status} {answer}");
    }
    for route in ROUTES {
        caller.range.start = NOW.0 - 24 * 3600 * S;
        caller.get(route).await;
        caller.range.start = NOW.0 - 48 * 3600 * S;
        let (status, answer) = caller.send(route).await;
        assert!(status == 400 && answer.contains("METRICS_RANGE_MAX"), "{route}: {answer}");
    }
}

#[tokio::test]
async fn groupings_with_more_patterns_than_a_query_may_have_take_several_passes() {
    let attributes: Vec<_> = (0..50).map(|key| attribute(&format!("k{key}"), key.to_string())).collect();
    let spans = |name, id| of_service(name, vec![span(id, 0, 2, attributes.clone())]);
    let mut caller = Caller::of_block(vec![spans("a", 1), spans("hidden", 2)]).await;
    caller.mask = Some(r#"{ resource.service.name =~ "a|b" && name =~ "w.*" }"#);
    let named: String = (0..50).map(|key| format!("&attribute=span.k{key}")).collect();
    let answer = caller.get(&format!("/api/search/facets?{named}")).await;
    for key in 0..50 {
        let value = &answer["facets"][key]["values"][0];
        assert!(value["value"] == key.to_string().as_str() && value["count"] == 1, "{answer}");
    }
}

#[tokio::test]
async fn cached_blocks_serve_a_range_that_slides() {
    let mut caller = Caller::of_block(vec![of_service("a", vec![span(1, 0, 2, vec![])])]).await;
    for route in &ROUTES[..2] {
        let (first, hits) = (caller.get(route).await, caller.fixture.metrics.cache_hits.get());
        caller.range = caller.range.start - 7..caller.range.end - 7;
        assert_eq!(caller.get(route).await, first);
        assert_eq!(caller.fixture.metrics.cache_hits.get(), hits + 1, "{route}");
    }
}

#[tokio::test]
async fn labels_of_fields_are_spelled_as_in_the_query_or_as_in_tempo() {
    let written = ["span:name", "trace:rootService", "trace:duration", "kind", "span:id", "parent.name"];
    let of_tempo = ["name", "rootServiceName", "traceDuration", "kind", "span:id", "parent.name"];
    let query = encoded(&format!("2 * ({{ }} | rate() by({}) | topk(1))", written.join(", ")));
    for (tempo_labels, expected) in [(false, written), (true, of_tempo)] {
        let recent = TracesData { resource_spans: vec![of_service("a", vec![span(1, 0, 2, vec![])])] };
        let caller = Caller::new(Config { tempo_labels, ..Config::default() }, &[], recent).await;
        let answer = caller.get(&format!("/api/metrics/query?q={query}&hints=true")).await;
        assert_eq!(texts(list(&answer["series"][0], "labels"), "key"), expected);
    }
}
