//! The diff of two traces, and simplified JSON.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use serde_json::{Value as Json, json};
use tower::ServiceExt;
use vivace_model::partition_of;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_testkit::attribute;

use super::fixture::{Fixture, Options, PARTITIONS, span, traces};
use crate::Config;

const DIFF: &str = "/api/v2/traces/diff";

/// It starts `id` milliseconds after the others' origin.
fn step(id: u64, parent: u64, name: &str, milliseconds: u64) -> Span {
    let start_time_unix_nano = (100_000 + id) * 1_000_000;
    Span {
        span_id: id.to_be_bytes().to_vec(),
        parent_span_id: if parent == 0 { Vec::new() } else { parent.to_be_bytes().to_vec() },
        start_time_unix_nano,
        end_time_unix_nano: start_time_unix_nano + milliseconds * 1_000_000,
        attributes: vec![attribute("ratio", f64::NAN)],
        ..span(name, 0)
    }
}

/// Trace 1 is a good request, trace 2 one with a retry, trace 3 a long chain.
async fn filled(config: Config) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { config, querier, ..Options::default() }).await;
    let mut failed =
        Span { status: Some(Status { code: 2, message: String::new() }), ..step(6, 5, "query", 50) };
    failed.attributes.push(attribute("code", 57));
    let all = [
        vec![step(1, 0, "GET", 100), step(2, 1, "cache", 1), step(3, 1, "query", 10)],
        vec![step(5, 0, "GET", 110), failed, step(64, 5, "query", 10)],
        (1..=1000).map(|id| step(id, id - 1, "call", 5000 - 2 * id)).collect(),
    ];
    for (id, mut spans) in (1..).map(u128::to_be_bytes).zip(all) {
        spans.iter_mut().for_each(|span| span.trace_id = id.to_vec());
        fixture.ingest(partition_of(&id[..].try_into().unwrap(), PARTITIONS), 1, &traces(spans)).await;
    }
    fixture.refresh().await;
    fixture
}

/// Compares trace 1 with another.
async fn diff(fixture: &Fixture, compare: Json, format: Option<&str>) -> Result<Json, String> {
    let body = json!({"base": {"traceId": "1"}, "compare": compare, "format": format}).to_string();
    let request = Request::post(DIFF).body(Body::from(body)).unwrap();
    let (head, body) = fixture.router.clone().oneshot(request).await.unwrap().into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap();
    serde_json::from_slice(&body)
        .map_err(|_| format!("{} {}", head.status.as_u16(), String::from_utf8_lossy(&body)))
}

#[tokio::test]
async fn a_diff_has_what_changed_beyond_noise() {
    let fixture = filled(Config::default()).await;
    let with = async |id: &str, format| diff(&fixture, json!({"traceId": id}), format).await.unwrap();
    assert_eq!(with("1", None).await, json!({"modified": [], "added": [], "removed": [], "unchanged": 3}));
    let patch = with("2", None).await;
    let changes = json!([
        {"field": "status", "base": "unset", "compare": "error"},
        {"field": "durationMs", "base": 10.0, "compare": 50.0},
        {"field": "span.code", "base": null, "compare": 57},
    ]);
    assert_eq!(patch["modified"][0]["changes"], changes);
    assert_eq!(
        [&patch["added"][0]["compareSpanId"], &patch["removed"][0]["name"]],
        ["0000000000000040", "cache"]
    );
    let summary = with("2", Some("trace-summary-v0-native")).await;
    assert_eq!(summary["durationMs"], json!({"base": 100.0, "compare": 110.0}));
    assert_eq!(summary["services"][0]["errors"], json!({"base": 0, "compare": 1}));
    assert_eq!([&summary["modified"], &summary["added"], &summary["removed"], &patch["unchanged"]], [1; 4]);

    let composed = Some("trace-summary-v0-composed");
    assert_eq!(with("2", composed).await, json!({"summary": summary, "patch": patch}));
    let (large, bytes) = (with("3", composed).await, with("3", None).await.to_string().len());
    assert_eq!(large["patchOmitted"], json!({"bytes": bytes, "reason": "over_budget"}));
    assert_eq!((&large["summary"]["added"], large.get("patch")), (&json!(999), None));
}

#[tokio::test]
async fn what_cannot_be_compared_is_refused_with_the_reason() {
    let fixture = filled(Config { trace_spans_max: 10, ..Config::default() }).await;
    for (compare, format, refusal) in [
        (json!({"traceId": "9"}), None, "404 compare: trace not found"),
        (json!({"traceId": "3"}), None, "422 compare: a partial trace"),
        (json!({"traceId": "xyz"}), None, "400 compare: "),
        (json!({"traceId": "2", "start": 9, "end": 8}), None, "400 compare: start"),
        (json!({}), None, "400 the request cannot be read: missing field `traceId`"),
        (json!({"traceId": "2"}), Some("other"), "400 the request cannot be read: unknown variant"),
    ] {
        let text = diff(&fixture, compare, format).await.unwrap_err();
        assert!(text.starts_with(refusal), "{text}");
    }
    let answer = fixture.get(DIFF, &[]).await;
    assert!(answer.status == 405 && answer.text().contains("POST"), "{answer:?}");
}

#[tokio::test]
async fn language_models_get_simplified_json() {
    let fixture = filled(Config::default()).await;
    let get = async |path: &str| {
        let answer = fixture.get(path, &[("accept", "application/vnd.grafana.llm")]).await;
        assert_eq!(answer.header("content-type"), "application/vnd.grafana.llm+json");
        serde_json::from_slice::<Json>(&answer.body).unwrap()
    };
    let failed = json!({
        "spanId": "0000000000000006", "parentSpanId": "0000000000000005", "name": "query", "kind": "unspecified",
        "startMs": 1.0, "durationMs": 50.0, "status": "error", "attributes": {"code": 57, "ratio": "NaN"},
    });
    assert_eq!(get("/api/v2/traces/2").await["resources"][0]["spans"][1], failed);
    assert_eq!(get("/api/v2/traces/2?q=%7Bstatus=error%7D").await["status"], "PARTIAL");
    assert_eq!(
        get("/api/v2/search/tag/.code/values?start=1&end=200").await,
        json!({"tagValues": {"int": ["57"]}})
    );
}
