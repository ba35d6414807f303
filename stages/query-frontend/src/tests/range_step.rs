//! The answer of a range query has its step, by which Grafana finds the gaps of a line.

use futures::TryStreamExt;
use prost::Message;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_proto::tempopb::{QueryRangeRequest, QueryRangeResponse};

use super::fixture::caller::{Caller, S};
use super::fixture::{Fixture, NOW};

/// Checks that JSON, protobuf and each message of a stream have the same step, and that the samples are that far
/// apart. The range is in Unix seconds. Returns the step in nanoseconds.
pub(super) async fn step_of(fixture: &Fixture, start: u64, end: u64, step_seconds: Option<u64>) -> u64 {
    let parameter = step_seconds.map(|seconds| format!("&step={seconds}")).unwrap_or_default();
    let path = format!("/api/metrics/query_range?q=%7B%7D%7Crate()&start={start}&end={end}{parameter}");

    let protobuf = fixture.get(&path, &[("accept", "application/protobuf")]).await.body;
    let QueryRangeResponse { series, step, .. } = QueryRangeResponse::decode(protobuf).unwrap();
    let [first, second, ..] = series[0].samples[..] else { panic!("{series:?}") };
    assert_eq!(step, (second.timestamp_ms - first.timestamp_ms).cast_unsigned() * 1_000_000);

    assert_eq!(fixture.get(&path, &[]).await.json()["step"], step.to_string());

    let request = QueryRangeRequest {
        query: "{} | rate()".into(),
        start: start * S,
        end: end * S,
        step: step_seconds.unwrap_or(0) * S,
        ..QueryRangeRequest::default()
    };
    let stream = fixture.streaming.metrics_query_range(tonic::Request::new(request)).await.unwrap();
    let mut steps: Vec<_> = stream.into_inner().map_ok(|message| message.step).try_collect().await.unwrap();
    steps.dedup();
    assert_eq!(steps, [step]);

    step
}

#[tokio::test(start_paused = true)]
async fn each_format_has_the_step_that_was_asked_for_or_chosen() {
    let fixture = Caller::of_shop().await.fixture;
    let end = NOW.as_secs();

    assert_eq!(step_of(&fixture, end - 3600, end, Some(15)).await, 15 * S);
    assert_eq!(step_of(&fixture, end - 3600, end, None).await, 60 * S);
}
