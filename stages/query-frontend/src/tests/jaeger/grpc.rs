//! The calls of `jaeger.api_v3.QueryService`.

use axum::body::{Body, to_bytes};
use axum::http::{Request, header};
use bytes::{Buf, Bytes};
use prost::Message;
use serde_json::json;
use vivace_endpoint::metrics::RequestLabels;

use super::*;
use crate::jaeger::{
    DependenciesResponse, FindTraceSummariesResponse, FindTracesRequest, GetOperationsRequest,
    GetOperationsResponse, GetServicesResponse, GetTraceRequest, Time, TraceQueryParameters,
};

const SERVICE: &str = "/jaeger.api_v3.QueryService/";

pub(in crate::tests) fn grpc_request(path: &str, message: &[u8]) -> Request<Body> {
    let frame = [&[0], &(message.len() as u32).to_be_bytes()[..], message].concat();
    Request::post(path).header(header::CONTENT_TYPE, "application/grpc").body(Body::from(frame)).unwrap()
}

/// The message of a call that asks for all of a trace of the service `shop`.
pub(in crate::tests) fn examples(path: &str, trace_id: &str) -> Vec<u8> {
    match path.strip_prefix(SERVICE).unwrap() {
        "GetTrace" => GetTraceRequest { trace_id: trace_id.into() }.encode_to_vec(),
        "FindTraces" | "FindTraceSummaries" => find(TraceQueryParameters::default()),
        "GetOperations" => {
            GetOperationsRequest { service: "shop".into(), ..Default::default() }.encode_to_vec()
        }
        "GetServices" | "GetDependencies" => Vec::new(),
        _ => panic!("{path}: give it an example here, so that a test checks who sees what"),
    }
}

fn find(query: TraceQueryParameters) -> Vec<u8> {
    FindTracesRequest { query: Some(query) }.encode_to_vec()
}

impl Jaeger {
    /// The messages of the answer, or the number of its error.
    async fn call(&self, name: &str, message: &[u8]) -> Result<Vec<Bytes>, String> {
        let path = if name.starts_with('/') { name.to_owned() } else { format!("{SERVICE}{name}") };
        let (head, body) = self.0.send(grpc_request(&path, message)).await.into_parts();
        if let Some(status) = head.headers.get("grpc-status") {
            return Err(status.to_str().unwrap().into());
        }
        let (mut body, mut messages) = (to_bytes(body, usize::MAX).await.unwrap(), Vec::new());
        while body.has_remaining() {
            let (_, bytes) = (body.get_u8(), body.get_u32() as usize);
            assert!(bytes <= 4 << 20, "a message of {bytes} bytes");
            messages.push(body.split_to(bytes));
        }
        Ok(messages)
    }

    async fn decoded<M: Message + Default>(&self, name: &str, message: &[u8]) -> Vec<M> {
        self.call(name, message).await.unwrap().into_iter().map(|bytes| M::decode(bytes).unwrap()).collect()
    }
}

fn spans(parts: &[TracesData]) -> Vec<&Span> {
    let scopes = parts.iter().flat_map(|part| &part.resource_spans).flat_map(|group| &group.scope_spans);
    scopes.flat_map(|scope| &scope.spans).collect()
}

#[tokio::test]
async fn calls_answer_as_routes_do() {
    let jaeger = Jaeger::new(Config::default()).await;
    let ask = |name: &str| examples(&format!("{SERVICE}{name}"), "C2");
    let services: Vec<GetServicesResponse> = jaeger.decoded("GetServices", &[]).await;
    assert_eq!(json!(services), json!([jaeger.get("v3/services").await]));
    let operations: Vec<GetOperationsResponse> = jaeger.decoded("GetOperations", &ask("GetOperations")).await;
    assert_eq!(json!(operations), json!([jaeger.get("v3/operations?service=shop").await]));
    let dependencies: Vec<DependenciesResponse> = jaeger.decoded("GetDependencies", &[]).await;
    assert_eq!(json!(dependencies), json!([jaeger.get("v3/dependencies").await]));
    let summaries: Vec<FindTraceSummariesResponse> =
        jaeger.decoded("FindTraceSummaries", &ask("FindTraces")).await;
    assert_eq!(json!(summaries), json!([jaeger.get("v3/trace-summaries").await]));
    assert_eq!(spans(&jaeger.decoded("GetTrace", &ask("GetTrace")).await).len(), 3);
    let traces: Vec<TracesData> = jaeger.decoded("FindTraces", &ask("FindTraces")).await;
    assert_eq!((traces.len(), spans(&traces).len()), (2, 6));

    // As Go sends a time that is not set.
    let start_time_min = Some(Time { seconds: -62_135_596_800, nanos: 0 });
    let slow = TraceQueryParameters {
        start_time_min,
        duration_min: Some(Time { seconds: 1, nanos: 5 }),
        ..Default::default()
    };
    assert_eq!(spans(&jaeger.decoded("FindTraces", &find(slow)).await)[0].trace_id, ORDER.to_be_bytes());
    let none = TraceQueryParameters { service_name: "none".into(), ..Default::default() };
    assert_eq!(jaeger.call("FindTraces", &find(none)).await, Ok(Vec::new()));
}

/// Both messages were encoded by code that protoc made of jaeger-idl 0.14. The request has a service, an operation, an
/// attribute, times, durations and a depth.
#[tokio::test]
async fn fields_have_the_numbers_of_jaegers_definition() {
    let request = "0a480a0473686f70120b504f5354202f6f726465721a130a097370616e2e6b696e64120673657276657222060898c2e2d006\
                   2a060880cae2d006320808011080cab5ee013a0208034005";
    let answer = "0a650a203061303030303030303030303030303030303030303030303030303030306231120473686f701a0b504f5354202f\
                  6f726465722100c4de6781d4b31829005814df81d4b318300338014a0e0a087061792f65752031100118014a080a0473686f\
                  701002";
    let request = Bytes::from(hex::decode(request).unwrap());
    assert_eq!(
        FindTracesRequest::decode(request.clone()).unwrap().encode_to_vec(),
        request,
        "a field is unknown"
    );
    let messages = Jaeger::new(Config::default()).await.call("FindTraceSummaries", &request).await.unwrap();
    assert_eq!(hex::encode(messages.concat()), answer);
}

#[tokio::test]
async fn errors_have_their_codes_and_are_counted() {
    let jaeger = Jaeger::empty(Config::default()).await;
    let get = |id: &str| GetTraceRequest { trace_id: id.into() }.encode_to_vec();
    for (name, message, code) in [
        ("GetTrace", get("1"), "5"),
        ("GetTrace", get("xyz"), "3"),
        ("GetTrace", vec![0xff], "3"),
        ("FindTraces", Vec::new(), "3"),
        ("FindTraces", find(TraceQueryParameters { filter: Some(Vec::new()), ..Default::default() }), "3"),
        ("FindSpans", Vec::new(), "12"),
        ("/jaeger.api_v2.QueryService/GetServices", Vec::new(), "12"),
    ] {
        assert_eq!(jaeger.call(name, &message).await, Err(code.into()), "{name}");
    }
    let labels = RequestLabels { route: "/jaeger.api_v3.QueryService/GetTrace", status_code: 404 };
    assert_eq!(jaeger.0.routes_metrics.requests.get_or_create(&labels).get(), 1);
}

#[tokio::test]
async fn large_traces_and_spans_fit_into_messages() {
    let jaeger = Jaeger::empty(Config::default()).await;
    let with = |id: u64, bytes: usize| Span {
        attributes: vec![attribute("long", "x".repeat(bytes)), attribute("short", "kept")],
        ..span(CART, (id, 0), "work", SpanKind::Server, ORDER_START + id)
    };
    let large = (1..=8).map(|id| with(id, 600 << 10)).chain([with(9, 5 << 20)]);
    jaeger.store(CART, vec![of_service("a", large.collect())]).await;
    let parts = jaeger.decoded("GetTrace", &GetTraceRequest { trace_id: "c2".into() }.encode_to_vec()).await;
    let keys = |span: &&Span| span.attributes.iter().map(|it| it.key.clone()).collect::<Vec<_>>().join(" ");
    let mut keys: Vec<_> = spans(&parts).iter().map(keys).collect();
    assert_eq!(keys.pop().unwrap(), "short @jaeger@warnings");
    assert!(keys.len() == 8 && keys.iter().all(|keys| keys.contains("long")), "{keys:?}");
}
