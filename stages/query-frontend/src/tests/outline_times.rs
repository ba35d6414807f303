//! `span:selfTime` and `span:criticalTime` are what the outline of the trace has.

use serde_json::Value;
use vivace_proto::otlp::trace::Span;
use vivace_testkit::attribute;
use vivace_traceql_evaluation::{LimitError, VisibleSpans};
use vivace_traceql_syntax::parse;

use super::fixture::{Fixture, Options, TRACE_HEX, home, span, traces};
use super::long_traces::BEGIN;

const MILLI: u64 = 1_000_000;

fn timed(name: &str, parent: &str, kind: i32, start: u64, end: u64) -> Span {
    let own = span(name, BEGIN);
    Span {
        parent_span_id: if parent.is_empty() { Vec::new() } else { span(parent, 0).span_id },
        kind,
        start_time_unix_nano: own.start_time_unix_nano + start * MILLI,
        end_time_unix_nano: own.start_time_unix_nano + end * MILLI,
        ..own
    }
}

#[tokio::test]
async fn filters_selections_and_metrics_agree_with_the_outline() {
    let fixture = Fixture::new(Options::default()).await;
    let stored = traces(vec![
        timed("root", "", 2, 0, 100),
        Span { attributes: vec![attribute("http.status_code", 200)], ..timed("call", "root", 3, 10, 90) },
        timed("side", "root", 3, 20, 45),
    ]);
    // The clock of the server is wrong, and a span is sent again.
    let recent = traces(vec![timed("server", "call", 2, 500, 550), timed("side", "root", 3, 20, 44)]);
    fixture.append(home(), &[stored.clone(), recent]).await;
    fixture.ingest(home(), 1, &stored).await;
    fixture.refresh().await;
    let ask = async |path: &str| {
        fixture.get(&format!("/api/{path}&start={}&end={}", BEGIN - 1, BEGIN + 9), &[]).await.json()
    };
    let outline = fixture
        .get(&format!("/api/traces/{TRACE_HEX}/outline"), &[("accept", "application/json")])
        .await
        .json();
    assert_eq!(outline["columns"]["selfTime"], Value::from([20, 30, 50, 25].map(|it| it * MILLI)));
    // In the order of the names.
    for (field, millis) in [("selfTime", [30.0, 20.0, 50.0, 25.0]), ("criticalTime", [30.0, 20.0, 50.0, 0.0])]
    {
        let answer = ask(&format!("metrics/query?q={{}}|sum_over_time(span:{field})by(name)")).await;
        let series = answer["series"].as_array().unwrap().iter();
        let sums: Vec<_> = series.map(|it| (it["value"].as_f64().unwrap_or(0.0) * 1e3).round()).collect();
        assert_eq!(sums, millis, "{field}");
    }
    let found = ask("search?q={span:criticalTime=0s}|select(span:selfTime)").await;
    let spanset = &found["traces"][0]["spanSets"][0];
    assert_eq!(spanset["matched"], 1);
    assert_eq!(spanset["spans"][0]["attributes"][1]["value"]["stringValue"], "25ms", "{spanset}");
}

#[test]
fn they_are_refused_under_a_mask() {
    let mask = VisibleSpans::parse("{ kind = server }").unwrap();
    for query in
        ["{ span:selfTime > 1s }", "{ } | select(span:criticalTime)", "{ } | max_over_time(span:selfTime)"]
    {
        assert!(matches!(mask.limit(parse(query).unwrap()), Err(LimitError::OtherSpans(_))), "{query}");
    }
}
