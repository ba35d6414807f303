//! Tests of `/api/explain` with the engine: its parameters, and that its queries find the spans.

use vivace_proto::otlp::trace::{ResourceSpans, Span};
use vivace_testkit::{attribute, of_service};

use super::{BEGIN, Caller, S, encoded, list, span};

const MS: u64 = 1_000_000;

/// From the 60th second on, the way to the service and its statement are slow.
fn request(second: u64) -> [ResourceSpans; 2] {
    let (start, delay) = (BEGIN + second * S, if second < 60 { 0 } else { 100 });
    let span = |id, kind, ms: u64, attributes| Span {
        trace_id: [second as u8 + 1; 16].into(),
        start_time_unix_nano: start + id * MS,
        end_time_unix_nano: start + (id + ms) * MS,
        ..span(id, id - 1, kind, attributes)
    };
    let statement = attribute("db.statement", format!("SELECT \"<b>\" FROM t WHERE (id = {second})"));
    let other = Span {
        parent_span_id: 3_u64.to_be_bytes().into(),
        ..span(5, 3, 0, vec![attribute("db.statement", "SELECT 1")])
    };
    [
        of_service("web", vec![span(1, 2, 20 + 3 * delay, vec![]), span(2, 3, 15 + 3 * delay, vec![])]),
        of_service("db", vec![span(3, 2, 10 + delay, vec![]), span(4, 3, 5 + delay, vec![statement]), other]),
    ]
}

#[tokio::test]
async fn each_kind_of_baseline_gives_findings_whose_queries_find_their_spans() {
    let mut caller = Caller::of_block((0..120).flat_map(request).collect()).await;
    let [slow, fast] =
        [">", "<"].map(|op| encoded(&format!("{{ nestedSetParent < 0 && duration {op} 50ms }}")));
    for (from, parameters) in [
        (60, "baseline=before".into()),
        (60, format!("baselineStart={BEGIN}&baselineEnd={}", BEGIN + 120 * S)),
        (0, "minDuration=50ms".into()),
        (0, format!("q={slow}&baselineQuery={fast}")),
    ] {
        caller.range = BEGIN + from * S..BEGIN + 120 * S;
        let answer = caller.get(&format!("/api/explain?{parameters}")).await;
        assert!(answer["window"]["requests"] == 60 && answer["baseline"]["requests"] == 60, "{answer}");
        assert_eq!(super::texts(list(&answer, "findings"), "figure"), ["+200 ms", "+100 ms"], "{answer}");
        caller.range.start = BEGIN;
        for finding in list(&answer, "findings") {
            assert_eq!(caller.count(finding["query"].as_str().unwrap()).await, 60, "{finding}");
        }
    }
    assert!(caller.send("/api/explain?").await.1.contains("SELECT"));
    assert_eq!(caller.get("/api/explain?environment=other").await["window"]["requests"], 0);
    caller.mask = Some(r#"{ resource.service.name = "web" }"#);
    let answer = caller.get("/api/explain?").await;
    assert!(answer["window"]["meanMs"] == 170.0 && !answer.to_string().contains("SELECT"), "{answer}");
}
