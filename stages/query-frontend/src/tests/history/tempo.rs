//! Against a server that answers in the shapes of Tempo's versions, with their quirks.

use std::collections::{BTreeMap, HashMap};

use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use prost::Message;
use serde_json::{Value, json};
use vivace_proto::tempopb::{PartialStatus, Trace, TraceByIdResponse};

use super::{ALL, FIRST, OLD, Old, S, UNTIL, answer, filled, path, span, trace_of};
use crate::tests::fixture::{Options, traces};

type Parameters = Query<HashMap<String, String>>;

/// Tempo 2.`minor` with the old spans. Its metrics are `count_over_time() by(status, span.missing)`, whatever is asked.
fn tempo(minor: u32) -> Router {
    let version = json!({"version": format!("v2.{minor}.1"), "revision": "abc", "branch": "HEAD"});
    let routes = Router::new()
        .route("/api/status/buildinfo", get(Json(version)))
        .route("/api/metrics/query_range", get(metrics))
        .route("/api/metrics/query", get(metrics))
        .route("/api/search", get(search))
        .route("/api/traces/{id}", get(first_version));
    if minor >= 7 { routes.route("/api/v2/traces/{id}", get(second_version)) } else { routes }
        .with_state(minor)
}

async fn metrics(
    State(minor): State<u32>,
    Query(asked): Parameters,
) -> Result<Json<Value>, (StatusCode, String)> {
    let [start, end] = ["start", "end"].map(|name| asked[name].parse::<u64>().unwrap());
    let step = asked
        .get("step")
        .map(|step| vivace_model::duration_text::read_duration(step).unwrap().as_nanos() as u64);
    if end - start > 1800 * S {
        let text = "metrics query time range exceeds the maximum allowed duration of 30m0s";
        return Err((StatusCode::BAD_REQUEST, text.into()));
    }
    if asked["q"].contains("span.missing != nil") {
        return Ok(Json(json!({})));
    }
    let series = [("error", 2), ("unset", 0)].map(|(status, code)| {
        let spans = OLD.map(span).filter(|span| span.status.as_ref().unwrap().code == code);
        let starts: Vec<_> = spans.map(|span| span.start_time_unix_nano).collect();
        let count = |from: u64, to: u64| starts.iter().filter(|start| (from..=to).contains(start)).count();
        let text = |key: &str, text: &str| json!({"key": key, "value": {"stringValue": text}});
        // Sorted by name, not as in the query.
        let labels = [text("span.missing", "nil"), text("status", status)];
        let Some(step) = step else {
            return json!({"labels": labels, "value": count(start + u64::from(minor >= 9), end)});
        };
        let sample = |time: u64| {
            let value = if minor >= 9 { count(time - step + 1, time) } else { count(time, time + step - 1) };
            let time = (time / 1_000_000).to_string();
            if value == 0 {
                json!({"timestampMs": time})
            } else {
                json!({"timestampMs": time, "value": value})
            }
        };
        let samples: Vec<_> =
            (start / step..=end.div_ceil(step)).map(|number| sample(number * step)).collect();
        json!({"labels": labels, "samples": samples, "promLabels": "{}"})
    });
    Ok(Json(json!({"series": series, "metrics": {"inspectedBytes": "1", "additionalMetrics": {}}})))
}

/// The id has no leading zeros, the trace no root and no duration, and only the first spanset.
async fn search() -> Json<Value> {
    let list = json!({"arrayValue": {"values": [{"stringValue": "a"}, {"intValue": "1"}]}});
    let attributes =
        json!([{"key": "list", "value": list}, {"key": "ratio", "value": {"doubleValue": "NaN"}}]);
    let start = (FIRST * S).to_string();
    let spans = json!([{"spanID": "0000000000000001", "startTimeUnixNano": start, "attributes": attributes}]);
    Json(json!({"traces": [{
        "traceID": "1", "rootServiceName": "<root span not yet received>", "startTimeUnixNano": start,
        "spanSet": {"spans": spans, "matched": 1},
    }], "metrics": {"completedJobs": 1, "backendReads": "3"}}))
}

/// Its copies of spans differ from Vivace's, and a server that shared the id of its client has another.
fn stored(id: &str) -> Trace {
    let mut spans: Vec<_> = OLD.map(span).filter(|span| hex::encode(&span.trace_id) == id).collect();
    for span in &mut spans {
        span.name = "shortened".into();
        if span.span_id == 304_u64.to_be_bytes() {
            span.parent_span_id = std::mem::replace(&mut span.span_id, vec![7; 8]);
        }
    }
    Trace { resource_spans: if spans.is_empty() { Vec::new() } else { traces(spans).resource_spans } }
}

async fn first_version(Path(id): Path<String>) -> Result<Vec<u8>, StatusCode> {
    Some(stored(&id).encode_to_vec()).filter(|bytes| !bytes.is_empty()).ok_or(StatusCode::NOT_FOUND)
}

async fn second_version(Path(id): Path<String>) -> Vec<u8> {
    let mut answer = TraceByIdResponse { trace: Some(stored(&id)), ..TraceByIdResponse::default() };
    if id == trace_of(4) {
        (answer.status, answer.message) =
            (PartialStatus::Partial.into(), "trace exceeds maximum size".into());
    }
    answer.encode_to_vec()
}

/// The sum of each series, by its labels.
fn totals(answer: &Value) -> BTreeMap<String, f64> {
    let number = |sample: &Value| sample["value"].as_str().map_or(0.0, |text| text.parse().unwrap());
    let total = |series: &Value| {
        series["samples"].as_array().map_or(number(series), |it| it.iter().map(number).sum())
    };
    answer["series"]
        .as_array()
        .unwrap()
        .iter()
        .map(|series| (series["labels"].to_string(), total(series)))
        .collect()
}

#[tokio::test]
async fn spans_at_the_edges_of_steps_count_once_in_all_versions() {
    let all = filled(ALL, Options::default()).await;
    for (minor, until) in [(8, UNTIL), (8, UNTIL + 30), (9, UNTIL), (9, UNTIL + 30)] {
        let server = Old::serve(tempo(minor)).await;
        let new = server.successor(until).await;
        for route in
            ["/api/metrics/query_range?step=60s", "/api/metrics/query_range?step=2000s", "/api/metrics/query"]
        {
            let path = path(route, "{ } | count_over_time() by(status, span.missing)", 0..6000);
            let (found, expected) = (answer(&new, &path).await, answer(&all, &path).await);
            assert_eq!(totals(&found), totals(&expected), "2.{minor}, {until}: {path}");
            assert_eq!(totals(&found).values().sum::<f64>(), 600.0);
            // Later versions count a span at the edge of a step in the step before.
            assert!(minor >= 9 || found == expected, "{path}: {found}");
        }
    }
}

#[tokio::test]
async fn traces_are_merged_by_the_ids_of_spans_in_all_versions() {
    for minor in [4, 9] {
        let server = Old::serve(tempo(minor)).await;
        let new = server.successor(UNTIL).await;
        let text = answer(&new, &format!("/api/traces/{}", trace_of(302))).await.to_string();
        assert_eq!([text.matches("shortened").count(), text.matches("step-3").count()], [2, 2], "{text}");
        assert_eq!(new.get(&format!("/api/traces/{}", trace_of(900)), &[]).await.status, 404);
        let large = new.get(&format!("/api/v2/traces/{}", trace_of(4)), &[]).await.json();
        assert_eq!(
            large["message"].as_str().is_some_and(|it| it.ends_with("maximum size")),
            minor == 9,
            "{large}"
        );
    }
}

#[tokio::test]
async fn a_trace_after_the_switch_never_comes_from_tempo() {
    let server = Old::serve(tempo(9)).await;
    let config = server.config(UNTIL);
    let new = filled(500..600, Options { config, ..Options::default() }).await;
    assert_eq!(new.get(&format!("/api/traces/{}", trace_of(440)), &[]).await.status, 404);
    assert_eq!(new.get(&format!("/api/traces/{}", trace_of(400)), &[]).await.status, 200);
}

#[tokio::test]
async fn searches_are_read_in_the_shapes_of_old_versions() {
    for minor in [4, 9] {
        let server = Old::serve(tempo(minor)).await;
        let found = answer(&server.successor(UNTIL).await, &path("/api/search", "{ .a = 1 }", 0..100)).await;
        let trace = &found["traces"][0];
        assert_eq!([&trace["traceID"], &trace["rootServiceName"]], ["1", "<root span not yet received>"]);
        assert_eq!(trace["spanSets"][0]["spans"][0]["attributes"][0]["value"]["stringValue"], r#"["a",1]"#);
        let asked = server.requests.lock().last().unwrap().uri.to_string();
        assert_eq!(asked.contains("most_recent"), minor == 9, "{asked}");
    }
}

#[tokio::test]
async fn other_labels_give_no_numbers() {
    let server = Old::serve(tempo(9)).await;
    let path = path("/api/metrics/query", "{ } | count_over_time()", 3000..4500);
    let found = server.successor(UNTIL).await.get(&path, &[crate::tests::fixture::PARTIAL]).await.json();
    assert!(
        found["status"] == "PARTIAL" && found.to_string().contains("has the label span.missing"),
        "{found}"
    );
}
