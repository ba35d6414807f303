//! What each tenant may send, and what is counted of it.

use std::sync::Arc;

use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tonic::{Code, Request};
use vivace_model::{ByteSize, CostAttribution, IngestionLimits, Limits, Overrides, TenantLimits};
use vivace_sample::{Options, Shop};

use crate::support::{Mood, Stage, many, request, rpc_status, span, spans_of};

/// A stage where each tenant has these limits.
async fn start(ingestion: IngestionLimits) -> Stage {
    let limits = TenantLimits { ingestion, ..TenantLimits::default() };
    Stage::start_limited(Limits::new(&limits, Overrides::default())).await
}

fn of_tenant<T>(tenant: &'static str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("x-scope-orgid", tenant.parse().unwrap());
    request
}

#[tokio::test]
async fn a_tenant_over_its_rate_is_told_when_to_come_back_and_others_are_not() {
    let sent = many(10);
    let size = sent.encoded_len() as u64;
    // So slow that nothing is refilled during the test.
    let bytes_rate = ByteSize(size / 20);
    let stage =
        start(IngestionLimits { bytes_rate, bytes_burst: ByteSize(size * 3 / 2), ..Default::default() })
            .await;
    let mut client = stage.client().await;
    client.export(of_tenant("a", sent.clone())).await.unwrap();
    let status = client.export(of_tenant("a", sent.clone())).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted);
    let (_, message, delay) = rpc_status(status.details());
    assert!(message.starts_with("RATE_LIMITED: ") && message.contains("rate_limit_bytes"), "{message}");
    let delay = delay.unwrap();
    assert!((1..=10).contains(&delay), "half of the request is missing, 5 % come each second: {delay} s");

    let response = stage.post(sent.encode_to_vec()).header("x-scope-orgid", "a").send().await.unwrap();
    assert_eq!(response.status(), 429);
    let retry_after: i64 = response.headers()["retry-after"].to_str().unwrap().parse().unwrap();
    assert!((1..=11).contains(&retry_after), "{retry_after} s");
    assert_eq!(stage.metric(r#"requests_total{protocol="http_protobuf",outcome="rate_limited"}"#), 1);
    let refused = r#"discarded_bytes_total{tenant="a",reason="rate_limited"}"#;
    assert_eq!(stage.metric(refused), 2 * size as i64);

    client.export(of_tenant("b", sent.clone())).await.unwrap();
    let spans = spans_of(&sent).len();
    assert_eq!(stage.log.spans().await.len(), 2 * spans, "nothing of a refused request is stored");
}

#[tokio::test]
async fn what_never_fits_is_refused_for_good() {
    let (bytes_rate, spans_rate, spans_burst) = (ByteSize(1000), 1, 3);
    let limits = IngestionLimits { bytes_rate, spans_rate, spans_burst, ..Default::default() };
    let stage = start(IngestionLimits { bytes_burst: bytes_rate, ..limits }).await;
    let mut client = stage.client().await;
    let large = request(vec![Span { name: "x".repeat(1000), ..span(1) }]);
    for (sent, limit) in [(large, "burst_size_bytes"), (many(4), "burst_size_spans")] {
        let status = client.export(of_tenant("a", sent.clone())).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains(limit), "{}", status.message());
        assert!(status.details().is_empty(), "no RetryInfo: a retry fails the same");
        let response = stage.post(sent.encode_to_vec()).header("x-scope-orgid", "a").send().await.unwrap();
        assert_eq!(response.status(), 400);
        assert_eq!(response.headers()["x-vivace-error-code"], "too_large");
    }
    let invalid = stage.post(vec![0xff]).header("x-scope-orgid", "a").send().await.unwrap();
    assert_eq!(invalid.headers()["x-vivace-error-code"], "invalid_request");
    assert_eq!(stage.metric(r#"discarded_spans_total{tenant="a",reason="rate_limited"}"#), 8);
    client.export(of_tenant("a", many(3))).await.unwrap();
    let status = client.export(of_tenant("a", many(3))).await.unwrap_err();
    assert_eq!(status.code(), Code::ResourceExhausted, "{}", status.message());
}

#[tokio::test]
async fn what_the_log_did_not_take_does_not_count() {
    let sent = many(10);
    let size = ByteSize(sent.encoded_len() as u64);
    let (spans_rate, trace_bytes_max) = (10, ByteSize(200));
    let limits = IngestionLimits { bytes_rate: size, spans_rate, trace_bytes_max, ..Default::default() };
    let stage = start(IngestionLimits { bytes_burst: size, spans_burst: spans_rate, ..limits }).await;
    let mut client = stage.client().await;
    *stage.log.mood.lock().await = Mood::Unavailable;
    for _ in 0..5 {
        let status = client.export(of_tenant("a", sent.clone())).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable, "{}", status.message());
    }
    *stage.log.mood.lock().await = Mood::Willing;
    let response = client.export(of_tenant("a", sent)).await.unwrap();
    assert_eq!(response.into_inner().partial_success, None);
}

#[tokio::test]
async fn a_trace_that_is_too_large_loses_its_later_spans() {
    let same_trace = |id| Span { trace_id: span(1).trace_id, ..span(id) };
    // As a field of its scope.
    let bytes = same_trace(2).encoded_len() as u64 + 2;
    let stage = start(IngestionLimits { trace_bytes_max: ByteSize(3 * bytes), ..Default::default() }).await;
    let mut client = stage.client().await;
    let first = request(vec![same_trace(2), same_trace(3)]);
    assert_eq!(client.export(of_tenant("a", first)).await.unwrap().into_inner().partial_success, None);
    let second = request(vec![same_trace(4), same_trace(5), span(6)]);
    let partial = client.export(of_tenant("a", second)).await.unwrap().into_inner().partial_success.unwrap();
    assert_eq!(partial.rejected_spans, 1);
    let reason = format!(
        "span 1 of trace 09090909090909090909090900000001: its trace has more than {} bytes",
        3 * bytes
    );
    assert_eq!(partial.error_message, reason);
    assert_eq!(stage.log.spans().await.len(), 4);
    assert_eq!(stage.metric(r#"discarded_spans_total{tenant="a",reason="trace_too_large"}"#), 1);
}

#[tokio::test]
async fn usage_adds_up_to_what_was_acknowledged() {
    let dimensions = [("resource.service.name", "service"), ("span.http.route", "route")];
    let dimensions =
        dimensions.map(|(attribute, label)| (attribute.to_owned(), Some(label.to_owned()))).into();
    let cost_attribution = Arc::new(CostAttribution { dimensions, series_max: 5 });
    let limits = TenantLimits { cost_attribution, ..TenantLimits::default() };
    let stage = Stage::start_limited(Limits::new(&limits, Overrides::default())).await;
    let mut shop = Shop::new(Options { spans_per_request: 12, ..Options::default() });
    let mut dice = ChaCha8Rng::seed_from_u64(3);
    for number in 0..300 {
        let mut sent = shop.next_request();
        let scopes = sent.resource_spans.iter_mut().flat_map(|resource| &mut resource.scope_spans);
        for span in scopes.flat_map(|scope| &mut scope.spans).filter(|_| dice.random_bool(0.1)) {
            span.span_id.clear();
        }
        let mood = if dice.random_bool(0.2) { Mood::Unavailable } else { Mood::Willing };
        *stage.log.mood.lock().await = mood;
        let post = stage.post(sent.encode_to_vec()).header("x-scope-orgid", ["a", "b"][number % 2]);
        let status = post.send().await.unwrap().status().as_u16();
        assert!([200, 400, 503].contains(&status), "{status}");
    }
    let spans = stage.log.spans().await.len() as i64;
    assert!(spans > 1000, "{spans} spans");
    assert_eq!(stage.sum("vivace_distributor_acknowledged_spans_total{"), spans);
    for tenant in ["a", "b"] {
        let of_tenant = |name: &str| stage.sum(&format!("{name}_total{{tenant=\"{tenant}\""));
        let spans = of_tenant("vivace_usage_tracker_spans_received");
        assert_eq!(spans, of_tenant("vivace_distributor_acknowledged_spans"));
        let bytes = of_tenant("tempo_usage_tracker_bytes_received");
        assert_eq!(bytes, of_tenant("vivace_distributor_acknowledged_bytes"));
    }
    let others = "vivace_usage_tracker_spans_received_total{tenant=\"a\",tracker=\"cost-attribution\",service=\"__overflow__\"";
    assert!(stage.sum(others) > 0, "there are more than five combinations");
}
