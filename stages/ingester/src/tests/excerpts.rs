use futures::TryStreamExt;
use prost::Message;
use tonic::Request;
use vivace_model::SpanId;
use vivace_proto::internal::recent_server::Recent;
use vivace_proto::internal::{OutlineFragment, RecentTracePart, RecentTraceRequest};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::Excerpt;

use crate::testing::{P, Rig, config, span};

/// The encoded parts of an answer as one message, and how many spans they count.
async fn ask(rig: &Rig, excerpt: Excerpt) -> (Vec<u8>, u64) {
    let request = RecentTraceRequest {
        tenant: "single-tenant".into(),
        trace_id: span(0).trace_id,
        partition: P.0,
        excerpt: excerpt.to_message(),
        ..RecentTraceRequest::default()
    };
    let parts = rig.recent.trace(Request::new(request)).await.unwrap().into_inner();
    let parts: Vec<RecentTracePart> = parts.try_collect().await.unwrap();
    assert!(!parts.is_empty() && parts.iter().all(|part| part.through_offset == 13));
    let bytes = parts.iter().flat_map(|part| part.traces_data.to_vec());
    (bytes.collect(), parts.iter().map(|part| part.spans).sum())
}

#[tokio::test(start_paused = true)]
async fn excerpts_come_from_sealed_and_open_segments_and_always_say_how_far_they_go() {
    let rig = Rig::start(config()).await;
    rig.append_spans(0..10).await;
    rig.listed(10).await;
    rig.append_spans(10..13).await;
    rig.consumed(0, 13).await;

    let (outline, spans) = ask(&rig, Excerpt::Outline).await;
    let ids = OutlineFragment::decode(&*outline).unwrap().columns.unwrap().ids;
    assert_eq!((ids, spans), ((1..=13).collect(), 13));
    let of_id = |id: u64| Excerpt::Span(SpanId::from_bytes(id.to_be_bytes()));
    for number in [3, 11] {
        let (one, spans) = ask(&rig, of_id(number + 1)).await;
        let one = TracesData::decode(&*one).unwrap();
        assert_eq!((&one.resource_spans[0].scope_spans[0].spans[0].name, spans), (&span(number).name, 1));
    }
    assert_eq!(ask(&rig, of_id(99)).await, (Vec::new(), 0));
    assert_eq!(ask(&rig, Excerpt::Events { events_max: 5 }).await, (Vec::new(), 13), "the trace exists");
}
