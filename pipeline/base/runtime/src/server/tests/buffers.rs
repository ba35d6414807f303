//! Connections and requests while memory or file descriptors are short.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::Request;
use axum::routing::{get, post};
use futures::stream;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clients::{GET, client, hello, status, to_end};
use super::{Server, fetch, start_with};
use crate::server::{BufferMemory, ConnectionMetrics, ConnectionPool, ServerOptions};

/// Has this many KiB.
#[derive(Debug)]
struct Fixed(usize);

impl BufferMemory for Fixed {
    fn resize(&self, bytes: usize) -> usize {
        bytes.min(self.0 << 10)
    }
}

fn limited(kib: usize, files: usize) -> ServerOptions {
    ServerOptions {
        pool: Arc::new(ConnectionPool::new(Box::new(Fixed(kib)), files)),
        ..ServerOptions::default()
    }
}

fn evicted(server: &Server) -> u64 {
    server.count("evicted_total{listener=\"test\"}")
}

async fn answer_with(kib: usize, path: &str) -> String {
    let health = Router::new().route("/ready", get(|| async { "ready" }));
    let routes = health.clone().route("/", get(|| async { "served" }));
    let server = start_with(routes, Some(health), limited(kib, usize::MAX)).await;
    fetch(server.address, path).await
}

#[tokio::test]
async fn a_connection_can_always_make_one_request_and_further_ones_need_memory() {
    let endless = async || Body::from_stream(stream::pending::<std::io::Result<Bytes>>());
    let server = start_with(hello().route("/endless", get(endless)), None, limited(35, usize::MAX)).await;
    let stream = TokioIo::new(TcpStream::connect(server.address).await.unwrap());
    let (mut client, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);
    let request = |path: &str| Request::get(format!("http://x{path}")).body(Body::empty()).unwrap();

    let first = client.send_request(request("/endless")).await.unwrap();
    assert_eq!(first.status(), 200);
    let second = client.send_request(request("/")).await.unwrap();
    assert_eq!(second.status(), 503);
    let refusal = axum::body::to_bytes(Body::new(second.into_body()), 1000).await.unwrap();
    assert!(String::from_utf8_lossy(&refusal).contains("VIVACE_MEMORY_LIMIT"));
}

#[tokio::test]
async fn only_health_checks_pass_without_memory() {
    assert!(answer_with(0, "/ready").await.ends_with("ready"));
    assert!(answer_with(35, "/").await.ends_with("served"));
    assert!(answer_with(0, "/").await.starts_with("HTTP/1.1 503"));
}

#[tokio::test]
async fn idle_connections_of_one_port_make_room_at_another() {
    for options in [limited(512, usize::MAX), limited(1 << 20, 16)] {
        let crowded = start_with(hello(), None, options.clone()).await;
        let mut idle = Vec::new();
        for _ in 0..30 {
            idle.push(client(&crowded, GET).await);
            assert_eq!(status(idle.last_mut().unwrap()).await, "200");
        }

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let other = crate::Server::new("other", listener, hello(), options, ConnectionMetrics::default());
        let evicted_before = evicted(&crowded);
        let mut tasks = JoinSet::new();
        tasks.spawn(other.run(crowded.shutdown.clone()));
        let mut newcomers = Vec::new();
        for _ in 0..5 {
            newcomers.push(TcpStream::connect(address).await.unwrap());
        }
        assert!(fetch(address, "/").await.ends_with("hello"));

        assert!(evicted(&crowded) > evicted_before);
        assert!(to_end(idle.remove(0)).await.0.ends_with("hello"), "the oldest is closed");
    }
}

#[tokio::test]
async fn requests_that_stall_after_their_headers_make_room() {
    let router = hello().route("/upload", post(async |_: Bytes| "stored"));
    let server = start_with(router, None, limited(512, usize::MAX)).await;
    let mut stalled = Vec::new();
    for _ in 0..40 {
        stalled.push(client(&server, "POST /upload HTTP/1.1\r\nhost: x\r\ncontent-length: 9\r\n\r\n").await);
    }

    assert!(fetch(server.address, "/").await.ends_with("hello"));
    while server.count("open{listener=\"test\"}") > 22 {
        sleep(Duration::from_millis(10)).await;
    }
    assert!(evicted(&server) >= 18);
}

#[tokio::test]
async fn large_requests_of_all_senders_at_once_evict_none_of_them() {
    const SENDERS: usize = 200;
    // Each has 34 KiB. The rest is for the larger buffers of the port's first connections.
    let options = ServerOptions { routes_reserve_bodies: true, ..limited(SENDERS * 34 + 1024, usize::MAX) };
    let server = start_with(Router::new().route("/", post(async |body: Bytes| body)), None, options).await;
    let body: Bytes = (0..=250).cycle().take(50_000).collect();

    let mut connections = JoinSet::new();
    let mut senders = Vec::new();
    for _ in 0..SENDERS {
        let stream = TokioIo::new(TcpStream::connect(server.address).await.unwrap());
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        connections.spawn(connection);
        senders.push(sender);
    }
    let echoes = senders.iter_mut().map(async |sender| {
        let request = Request::post("http://x/").body(Body::from(body.clone())).unwrap();
        let answer = sender.send_request(request).await.unwrap();
        axum::body::to_bytes(Body::new(answer.into_body()), usize::MAX).await.unwrap()
    });

    assert!(futures::future::join_all(echoes).await.iter().all(|echo| *echo == body));
    assert_eq!(evicted(&server), 0);
}

#[tokio::test]
async fn large_requests_do_not_enlarge_http1_connections() {
    const SENDERS: usize = 200;
    let options = ServerOptions { routes_reserve_bodies: true, ..limited(SENDERS * 24 + 1024, usize::MAX) };
    let server = start_with(Router::new().route("/", post(async |_: Bytes| "stored")), None, options).await;
    let request =
        format!("POST / HTTP/1.1\r\nhost: x\r\ncontent-length: 20000\r\n\r\n{}", "x".repeat(20_000));

    let mut senders = Vec::new();
    for _ in 0..SENDERS {
        senders.push(client(&server, &request).await);
        assert_eq!(status(senders.last_mut().unwrap()).await, "200");
    }
    assert_eq!(evicted(&server), 0);
}

#[tokio::test]
async fn other_work_gets_the_memory_of_idle_connections() {
    let options = limited(1 << 20, usize::MAX);
    let pool = Arc::clone(&options.pool);
    let server = start_with(hello(), None, options).await;
    let idle = client(&server, "").await;
    while server.count("open{listener=\"test\"}") == 0 {
        tokio::task::yield_now().await;
    }

    pool.release(1, 1 << 20);
    assert_eq!(evicted(&server), 0, "ports keep their certain share");
    pool.release(1, 0);
    assert_eq!(evicted(&server), 1);
    assert_eq!(to_end(idle).await.0, "");
}
