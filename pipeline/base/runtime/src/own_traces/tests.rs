use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header};
use axum::routing::get;
use opentelemetry::Value;
use opentelemetry::trace::Status as SpanStatus;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tonic::codec::CompressionEncoding;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;
use tonic::transport::Endpoint;
use tonic::{Response, Status};
use tower::ServiceExt;
use tracing::subscriber::DefaultGuard;
use tracing::{Instrument, info_span};
use tracing_subscriber::layer::SubscriberExt;

use super::*;
use crate::{ConnectionMetrics, Readiness, Server, ServerOptions};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const CALLER: &str = "b7ad6b7169203331";

fn own_traces(ratio: f64, connect: ConnectReceiver) -> OwnTraces {
    let (service, instance) = ("vivace-test".into(), "a:1".into());
    let headers = HeaderMap::from_iter([(header::AUTHORIZATION, "secret".parse().unwrap())]);
    let (version, receiver) = ("1.2.3", "SETTING http://a:4318".into());
    OwnTraces::new(OwnTracesOptions { service, instance, version, ratio, headers, receiver, connect })
}

fn to_nobody() -> ConnectReceiver {
    ConnectReceiver::new(|| Err("nobody is there".into()))
}

/// Records the spans of this thread.
fn record(traces: &OwnTraces) -> DefaultGuard {
    tracing::subscriber::set_default(tracing_subscriber::Registry::default().with(traces.layer()))
}

fn finished(traces: &mut OwnTraces) -> Vec<SpanData> {
    std::iter::from_fn(|| traces.sender.spans.try_recv().ok()).collect()
}

fn attribute(span: &SpanData, name: &str) -> Option<Value> {
    let found = span.attributes.iter().find(|attribute| attribute.key.as_str() == name);
    found.map(|attribute| attribute.value.clone())
}

/// The body of the response.
async fn ask(router: &Router, path: &str, headers: &[(&str, &str)]) -> String {
    let request =
        headers.iter().fold(Request::get(path), |request, (name, value)| request.header(*name, *value));
    let response = router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    String::from_utf8(to_bytes(response.into_body(), 999).await.unwrap().into()).unwrap()
}

#[tokio::test]
async fn the_caller_decides_and_its_trace_goes_on_in_the_steps_and_in_other_processes() {
    let mut traces = own_traces(0.0, to_nobody());
    let _recording = record(&traces);
    let step = async || {
        let mut onward = MetadataMap::new();
        add_current(&mut onward);
        (StatusCode::BAD_GATEWAY, onward.get("traceparent").unwrap().to_str().unwrap().to_owned())
    };
    let handler = async move || step().instrument(info_span!("step")).await;
    let router = traced(Router::new().route("/a/{id}", get(handler)));

    let onward = ask(&router, "/a/7", &[]).await;
    assert!(onward.ends_with("-00"), "{onward}");
    let onward = ask(&router, "/a/7", &[("traceparent", &format!("00-{TRACE}-{CALLER}-00"))]).await;
    assert!(onward.starts_with(&format!("00-{TRACE}-")) && onward.ends_with("-00"), "{onward}");
    assert_eq!(finished(&mut traces), []);

    let caller = format!("00-{TRACE}-{CALLER}-01");
    let onward = ask(&router, "/a/7?b=c", &[("traceparent", &caller), ("x-scope-orgid", "shop")]).await;
    let spans = finished(&mut traces);
    let [step, request] = &spans[..] else { panic!("two spans are expected, not {spans:?}") };
    assert_eq!((&*step.name, &*request.name), ("step", "GET /a/{id}"));
    assert_eq!(request.parent_span_id.to_string(), CALLER);
    assert_eq!(step.parent_span_id, request.span_context.span_id());
    assert_eq!(onward, format!("00-{TRACE}-{}-01", step.span_context.span_id()));
    assert_eq!((&request.span_kind, &request.status), (&SpanKind::Server, &SpanStatus::error("")));
    assert_eq!(attribute(request, "http.response.status_code"), Some(Value::I64(502)));
    assert_eq!(attribute(request, "url.query"), Some("b=c".into()));
    assert_eq!(attribute(request, "tenant"), Some("shop".into()));
}

#[tokio::test]
async fn calls_have_the_status_of_grpc_and_health_is_not_traced() {
    let mut traces = own_traces(1.0, to_nobody());
    let _recording = record(&traces);
    let router = traced(Router::new().fallback(async || Status::data_loss("gone").into_http::<Body>()));
    let grpc = [("content-type", "application/grpc")];
    ask(&router, "/grpc.health.v1.Health/Watch", &grpc).await;
    ask(&router, "/a.B/C", &grpc).await;
    let spans = finished(&mut traces);
    let [call] = &spans[..] else { panic!("one span is expected, not {spans:?}") };
    assert_eq!((&*call.name, &call.status), ("a.B/C", &SpanStatus::error("gone")));
    assert_eq!(attribute(call, "rpc.response.status_code"), Some("DATA_LOSS".into()));
}

#[tokio::test]
async fn work_in_the_background_and_what_is_left_out_make_no_spans() {
    let mut traces = own_traces(1.0, to_nobody());
    let _recording = record(&traces);
    info_span!("background").in_scope(|| assert!(!is_traced()));
    let handler = async || {
        assert!(is_traced());
        leave_out(&Span::current());
    };
    ask(&traced(Router::new().route("/", get(handler))), "/", &[]).await;
    assert_eq!(finished(&mut traces), []);
}

#[test]
fn spans_that_nobody_takes_are_lost_and_counted() {
    let mut traces = own_traces(1.0, to_nobody());
    let _recording = record(&traces);
    let request = || info_span!("request", otel.kind = "server").in_scope(|| ());
    let mut made = 0;
    while traces.lost.get() < 2 {
        request();
        made += 1;
    }
    assert_eq!(finished(&mut traces).len(), made - 2);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_takes_no_spans_is_named_with_its_setting() {
    let traces = own_traces(1.0, to_nobody());
    let _recording = record(&traces);
    info_span!("request", otel.kind = "server").in_scope(|| ());
    let readiness = Readiness::default();
    let check = readiness.dependency("receiver");
    let receiver = Dependency::new("receiver", "receiver", check, &mut Registry::default());
    let said = async {
        loop {
            if let Some(detail) = readiness.report().checks[0].detail.clone() {
                return detail;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    let said = tokio::select! {
        ended = traces.run(receiver, CancellationToken::new()) => panic!("it ended: {ended:?}"),
        said = said => said,
    };
    assert!(said.contains("SETTING http://a:4318 did not take spans by OTLP over gRPC"), "{said}");
    assert!(said.ends_with("nobody is there"), "{said}");
}

#[tokio::test(start_paused = true)]
async fn a_batch_leaves_once_it_is_full_and_outlasts_a_short_outage() {
    let traces = own_traces(1.0, to_nobody());
    let _recording = record(&traces);
    let lost = traces.lost.clone();
    let check = Readiness::default().dependency("receiver");
    let receiver = Dependency::new("receiver", "receiver", check, &mut Registry::default());

    let steps = async {
        for (requests, is_sent) in [(1, false), (511, true)] {
            for _ in 0..requests {
                info_span!("request", otel.kind = "server").in_scope(|| ());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(receiver.is_failing(), is_sent, "after {requests} more spans");
        }

        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(lost.get(), 0);
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(lost.get(), 512);
    };
    tokio::select! {
        ended = traces.run(receiver.clone(), CancellationToken::new()) => panic!("it ended: {ended:?}"),
        () = steps => {}
    }
}

/// A receiver that passes on what it gets.
struct Receiver(mpsc::Sender<tonic::Request<ExportTraceServiceRequest>>);

#[tonic::async_trait]
impl TraceService for Receiver {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.send(request).await.unwrap();
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// The last spans are sent at shutdown, here to a port of the same process that traces all requests.
#[tokio::test]
async fn sending_spans_to_ourselves_makes_no_new_ones() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let connect = ConnectReceiver::new(move || Ok(Endpoint::from_shared(address.clone())?.connect_lazy()));
    let traces = own_traces(1.0, connect);
    let _recording = record(&traces);
    let (to, mut received) = mpsc::channel(9);
    let service = TraceServiceServer::new(Receiver(to)).accept_compressed(CompressionEncoding::Gzip);
    let router = traced(Routes::new(service).into_axum_router());
    let server =
        Server::new("otlp", listener, router, ServerOptions::default(), ConnectionMetrics::default());
    let (stop, mut servers) = (CancellationToken::new(), JoinSet::new());
    servers.spawn(server.run(stop.clone()));

    ask(&traced(Router::new().route("/", get("hello"))), "/", &[]).await;
    let lost = traces.lost.clone();
    let readiness = Readiness::default().dependency("receiver");
    let receiver = Dependency::new("receiver", "receiver", readiness, &mut Registry::default());
    let stopped = CancellationToken::new();
    stopped.cancel();
    traces.run(receiver, stopped).await.unwrap();
    stop.cancel();
    servers.join_all().await;

    let request = received.recv().await.unwrap();
    assert_eq!(request.metadata().get("authorization").unwrap(), "secret");
    let [resource_spans] = &request.get_ref().resource_spans[..] else { panic!("one resource is expected") };
    let attributes = &resource_spans.resource.as_ref().unwrap().attributes;
    for name in ["service.name", "service.namespace", "service.instance.id", "service.version"] {
        assert!(attributes.iter().any(|attribute| attribute.key == name), "{name}");
    }
    assert_eq!(resource_spans.scope_spans[0].spans.len(), 1);
    assert!(received.recv().await.is_none());
    // The queue is closed, so a new span would be counted here.
    assert_eq!(lost.get(), 0);
}
