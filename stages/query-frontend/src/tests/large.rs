use std::time::Duration;

use prost::Message;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;
use vivace_proto::otlp::trace::{Span, Status};
use vivace_proto::tempopb::{Trace, TraceByIdResponse};
use vivace_testkit::attribute;

use super::fixture::{Fixture, Options, TRACE_HEX, home, span, traces};
use crate::Config;

const SPANS_COUNT: usize = 100_000;
const RECORDS: usize = 20;

/// A span of about 500 bytes.
fn fat(number: usize) -> Span {
    Span {
        span_id: (number as u64 + 1).to_be_bytes().to_vec(),
        attributes: vec![attribute("filler", "x".repeat(400))],
        // As in answers: a span without a status has the status unset.
        status: Some(Status::default()),
        ..span("large", number as u64)
    }
}

/// Sends a hundred thousand spans from the log through a local querier to a client, in each format.
#[tokio::test]
async fn a_trace_of_100_000_spans_comes_back_over_the_wire() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let config = Config { queriers: vec![address], ..Config::default() };
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let options = Options { config, querier, ..Options::default() };
    let mut fixture = Fixture::new(options).await;
    let server = Server::builder().add_service(fixture.querier.server());
    fixture
        .tasks
        .spawn(async move { server.serve_with_incoming(TcpListenerStream::new(listener)).await.unwrap() });
    let records: Vec<_> = (0..RECORDS)
        .map(|record| traces((record..SPANS_COUNT).step_by(RECORDS).map(fat).collect()))
        .collect();
    fixture.append(home(), &records).await;

    let headers = [("accept", "application/protobuf")];
    let first = fixture.get(&format!("/api/traces/{TRACE_HEX}"), &headers).await;
    assert_eq!(first.status, 200, "{}", first.text());
    assert!(first.body.len() > 40 << 20, "{}", first.body.len());
    check(&Trace::decode(first.body).unwrap());
    let second = fixture.get(&format!("/api/v2/traces/{TRACE_HEX}"), &headers).await;
    let second = TraceByIdResponse::decode(second.body).unwrap();
    assert_eq!(second.message, "");
    check(&second.trace.unwrap());
    let json = fixture.get(&format!("/api/traces/{TRACE_HEX}"), &[]).await.json();
    let spans = json["batches"][0]["scopeSpans"][0]["spans"].as_array().unwrap();
    assert_eq!(spans.len(), SPANS_COUNT);
    assert_eq!(spans[SPANS_COUNT - 1]["startTimeUnixNano"], format!("{}000000000", SPANS_COUNT - 1));
}

fn check(trace: &Trace) {
    let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
    let mut count = 0;
    for (number, span) in scopes.flat_map(|scope| &scope.spans).enumerate() {
        assert_eq!(span, &fat(number));
        count += 1;
    }
    assert_eq!(count, SPANS_COUNT);
}
