//! The server and its admin pages, over real sockets.

mod buffers;
mod clients;
mod closing;
mod refusals;
mod streams;
mod tls;

use std::net::SocketAddr;
use std::sync::Arc;

use super::{ConnectionMetrics, Guard, Server as Listener, ServerOptions, WebPages, route_paths};
use crate::{AdminState, Anonymous, BuildInfo, Readiness, admin_router, new_registry};
use async_trait::async_trait;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

struct Server {
    address: SocketAddr,
    shutdown: CancellationToken,
    task: JoinSet<()>,
    registry: Registry,
}

impl Server {
    /// What is counted under that name, all labels but the listener's included.
    fn count(&self, metric: &str) -> u64 {
        let mut page = String::new();
        prometheus_client::encoding::text::encode(&mut page, &self.registry).unwrap();
        let line = page.lines().find_map(|line| line.strip_prefix(&format!("vivace_connections_{metric} ")));
        line.map_or(0, |value| value.parse().unwrap())
    }
}

async fn start(router: Router) -> Server {
    start_with(router, None, ServerOptions::default()).await
}

async fn start_with(router: Router, reserve: Option<Router>, options: ServerOptions) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (shutdown, mut task, mut registry) = (CancellationToken::new(), JoinSet::new(), Registry::default());
    let metrics = ConnectionMetrics::new(&mut registry);
    let mut server = Listener::new("test", listener, router, options, metrics);
    if let Some(reserve) = reserve {
        server = server.reserve(reserve);
    }
    task.spawn(server.run(shutdown.clone()));
    Server { address, shutdown, task, registry }
}

/// The whole answer to a GET, head and body.
async fn fetch(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

fn state() -> AdminState {
    let build = BuildInfo::new("1.2.3");
    AdminState {
        registry: new_registry(&build),
        readiness: Readiness::default(),
        build,
        settings: "VIVACE_TEST_ROWS_MAX=7".into(),
    }
}

#[tokio::test]
async fn ready_says_what_is_not() {
    let state = state();
    let check = state.readiness.check("log");
    let server = start(admin_router(state.clone())).await;
    let answer = fetch(server.address, "/ready").await;
    assert!(
        answer.starts_with("HTTP/1.1 503 ") && answer.ends_with("not ready\nlog: starting\n"),
        "{answer}"
    );
    let anonymous = start(admin_router(state).layer(Extension(Anonymous))).await;
    let answer = fetch(anonymous.address, "/ready").await;
    assert!(answer.starts_with("HTTP/1.1 503 ") && !answer.contains("log"), "{answer}");
    assert!(fetch(server.address, "/live").await.starts_with("HTTP/1.1 200 "));
    check.ready();
    let answer = fetch(server.address, "/ready").await;
    assert!(answer.starts_with("HTTP/1.1 200 ") && answer.ends_with("\r\n\r\nready\n"), "{answer}");
}

#[tokio::test]
async fn ready_has_a_detail() {
    let state = state();
    let check = state.readiness.check("ingester");
    check.partition(4, "serving", None);
    let server = start(admin_router(state)).await;
    let answer = fetch(server.address, "/ready?detail").await;
    assert!(
        answer.starts_with("HTTP/1.1 503 ") && answer.contains("content-type: application/json"),
        "{answer}"
    );
    let expected = r#"{"ready":false,"checks":[{"name":"ingester","ready":false,"required":true,"detail":"starting","partitions":[{"partition":4,"state":"serving"}]}]}"#;
    assert!(answer.ends_with(expected), "{answer}");
    check.ready();
    assert!(fetch(server.address, "/ready?detail=1").await.starts_with("HTTP/1.1 200 "));
    assert!(fetch(server.address, "/ready?details").await.ends_with("\r\n\r\nready\n"), "plain, as before");
}

#[tokio::test]
async fn metrics_of_process_build_and_stages_are_on_one_page() {
    let state = state();
    let spans = Counter::<u64>::default();
    state.registry.lock().register("vivace_test_spans", "Spans", spans.clone());
    spans.inc_by(3);
    let server = start(admin_router(state)).await;
    let page = fetch(server.address, "/metrics").await;
    assert!(page.contains("content-type: application/openmetrics-text; version=1.0.0"), "{page}");
    assert!(page.contains("\nvivace_test_spans_total 3\n"), "{page}");
    assert!(page.contains("\nvivace_build_info{version=\"1.2.3\""), "{page}");
    assert!(page.contains("\nprocess_cpu_seconds_total "), "{page}");
    assert!(page.ends_with("# EOF\n"), "{page}");
}

/// Refuses everybody.
#[derive(Debug)]
struct Closed;

#[async_trait]
impl Guard for Closed {
    async fn admit(&self, _: &mut Parts) -> Result<(), Response> {
        Err((StatusCode::UNAUTHORIZED, "credentials are missing").into_response())
    }
}

#[tokio::test]
async fn web_pages_can_read_why_they_are_refused() {
    let pages = WebPages::new(&["https://shop.example".to_owned()], ["/api/".to_owned()]);
    let options = ServerOptions { guard: Some(Arc::new(Closed)), pages, ..ServerOptions::default() };
    let server = start_with(Router::new(), None, options).await;
    let ask = async |method: &str, path: &str| {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\norigin: https://shop.example\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let allowed = answer.contains("access-control-allow-origin: https://shop.example\r\n");
        (answer.split(' ').nth(1).unwrap().to_owned(), allowed)
    };
    assert_eq!(ask("GET", "/api/search").await, ("401".to_owned(), true));
    assert_eq!(ask("GET", "/metrics").await, ("401".to_owned(), false));
    // Browsers send this one without credentials.
    assert_eq!(ask("OPTIONS", "/api/search").await, ("200".to_owned(), true));
}

#[tokio::test]
async fn version_and_settings_are_shown() {
    let server = start(admin_router(state())).await;
    assert!(fetch(server.address, "/status/version").await.contains("vivace, version 1.2.3"));
    assert!(fetch(server.address, "/status/config").await.contains("VIVACE_TEST_ROWS_MAX=7"));
}

#[tokio::test]
async fn methods_that_a_page_does_not_have_are_refused() {
    let server = start(admin_router(state())).await;
    for path in ["/live", "/ready", "/metrics", "/status/config"] {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        let request = format!("DELETE {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 405 ") && answer.contains("allow: GET,HEAD"), "{answer}");
    }
}

#[tokio::test]
async fn a_request_begun_before_shutdown_is_answered() {
    let (begun, go_on) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (in_handler, in_test) = ((Arc::clone(&begun), Arc::clone(&go_on)), (begun, go_on));
    let router = Router::new().route(
        "/slow",
        get(move || async move {
            in_handler.0.notify_one();
            in_handler.1.notified().await;
            "slow but sure"
        }),
    );
    let mut server = start(router).await;
    let idle = TcpStream::connect(server.address).await.unwrap();
    let mut requests = JoinSet::new();
    let address = server.address;
    requests.spawn(async move { fetch(address, "/slow").await });
    in_test.0.notified().await;
    server.shutdown.cancel();
    // The listener is gone once connecting fails; until then the server has not noticed the shutdown.
    while TcpStream::connect(server.address).await.is_ok() {
        tokio::task::yield_now().await;
    }
    in_test.1.notify_one();
    let answer = requests.join_next().await.unwrap().unwrap();
    assert!(answer.ends_with("slow but sure"), "{answer}");
    server.task.join_next().await.unwrap().unwrap();
    drop(idle); // a silent client did not hold up the end
}

#[test]
fn every_route_is_named() {
    let inner = Router::new().route("/{id}", get("")).fallback(|| async {});
    let routes = Router::new()
        .route("/a", get("").post(""))
        .route_service("/service/{*call}", get(""))
        .nest("/inner", inner)
        .layer(from_fn(|request: Request, next: Next| next.run(request)))
        .merge(Router::new().route("/b", get("")))
        .fallback(|| async {});
    assert_eq!(route_paths(&routes), "/a /b /inner/{id} /service/{*call}");
    assert_eq!(route_paths(&Router::new()), "");
}
