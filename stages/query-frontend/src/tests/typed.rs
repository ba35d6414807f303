//! Times, ids and searches as people type them into the API.

use futures::TryStreamExt;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tonic::Request;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_proto::tempopb::QueryInstantRequest;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_testkit::attribute;

use super::fixture::{Fixture, NOW, Options, TRACE_HEX, home, span, traces};

/// A trace of ten minutes ago: `pay` took two seconds and failed, `list` did neither.
async fn fixture() -> Fixture {
    let querier = vivace_querier::Config { owner_wait: std::time::Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    let pay = span("pay", NOW.as_secs() - 600);
    let status = Some(Status { code: 2, ..Status::default() });
    let pay = Span { end_time_unix_nano: pay.start_time_unix_nano + 2_000_000_000, status, ..pay };
    let spans = traces(vec![pay, span("list", NOW.as_secs() - 600)]);
    fixture.append(home(), std::slice::from_ref(&spans)).await;
    fixture.ingest(home(), 1, &spans).await;
    fixture.refresh().await;
    fixture
}

async fn matched(fixture: &Fixture, parameters: &str) -> u64 {
    let answer = fixture.get(&format!("/api/search?{parameters}"), &[]).await;
    assert_eq!(answer.status, 200, "{parameters}: {}", answer.text());
    answer.json()["traces"][0]["spanSets"][0]["matched"].as_u64().unwrap_or(0)
}

#[tokio::test]
async fn times_have_any_unit_and_are_in_utc_without_an_offset() {
    let (fixture, millis) = (fixture().await, NOW.as_millis());
    for (times, spans) in [
        (format!("start={}&end={millis}", millis - 700_000).as_str(), 2),
        ("start=now-15m", 2),
        ("start=now-5m&end=now+1h", 0),
        ("start=2026-05-28+20:16&end=20:17", 2),
        ("start=yesterday&end=today", 0),
    ] {
        assert_eq!(matched(&fixture, times).await, spans, "{times}");
    }
    let query = "{} | count_over_time()".to_owned();
    let request = Request::new(QueryInstantRequest { query, start: millis - 700_000, end: millis });
    let answers = fixture.streaming.metrics_query_instant(request).await.unwrap().into_inner();
    assert_eq!(answers.try_collect::<Vec<_>>().await.unwrap().last().unwrap().series[0].value, 2.0);
}

#[tokio::test]
async fn a_search_needs_no_traceql() {
    let fixture = fixture().await;
    for (parameters, spans) in [
        ("service=shop", 2),
        ("service=sho", 0),
        ("service=%22%7D", 0),
        ("operation=list&start=now-1h", 1),
        ("service=shop&slowerThan=500ms&errors=true&order=slowest&since=1h", 1),
        ("errors=true&q=%7Bname%3D%22list%22%7D", 0),
        ("errors=true&tags=name%3Dpay", 1),
    ] {
        assert_eq!(matched(&fixture, parameters).await, spans, "{parameters}");
    }
    let without_unit = fixture.get("/api/search?slowerThan=500", &[]).await;
    assert!(without_unit.text().starts_with("slowerThan must be a duration"), "{}", without_unit.text());
}

#[tokio::test]
async fn known_parameters_are_never_taken_for_attributes() {
    let querier = vivace_querier::Config { owner_wait: std::time::Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { querier, ..Options::default() }).await;
    let attributes = vec![attribute("operation", "refund"), attribute("errors", 5)];
    let spans = traces(vec![Span { attributes, ..span("pay", NOW.as_secs() - 600) }]);
    fixture.append(home(), &[spans]).await;
    for (parameters, spans) in [
        ("operation=refund", 0),
        ("operation=pay", 1),
        ("tags=operation%3Drefund", 1),
        ("tags=errors%3D5", 1),
    ] {
        assert_eq!(matched(&fixture, parameters).await, spans, "{parameters}");
    }
}

#[tokio::test]
async fn ids_are_found_in_what_people_paste_and_an_unknown_one_gets_advice() {
    let fixture = fixture().await;
    for pasted in [
        format!(" \"0x{}\",", TRACE_HEX.to_uppercase()),
        format!("00-{TRACE_HEX}-00f067aa0ba902b7-01"),
        format!("http://localhost:16686/trace/{TRACE_HEX}"),
    ] {
        for api in ["/api/traces", "/api/v2/traces"] {
            let path = format!("{api}/{}", utf8_percent_encode(&pasted, NON_ALPHANUMERIC));
            assert!(fixture.get(&path, &[]).await.text().contains("\"pay\""), "{path}");
        }
    }
    let (v1, v2) = (fixture.get("/api/traces/17", &[]).await, fixture.get("/api/v2/traces/17", &[]).await);
    assert_eq!((v1.status.as_u16(), v2.status.as_u16()), (404, 200));
    assert!(v1.text().starts_with("trace not found: check"), "{}", v1.text());
    assert_eq!((v2.json()["message"].as_str(), v2.json().get("status")), (Some(v1.text().as_str()), None));
}
