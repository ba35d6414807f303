//! Closing a connection cuts off no request.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use axum::routing::get;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clients::{GET, client, hello, status, to_end};
use super::{fetch, start, start_with};
use crate::{ServerOptions, Timeouts};

const MINUTE: Duration = Duration::from_mins(1);

/// The paused clock runs ahead of the sockets, so nothing but the age may pass.
fn ageing() -> ServerOptions {
    let never = Duration::from_hours(1000);
    ServerOptions {
        age_max: Some(5 * MINUTE),
        timeouts: Timeouts::all(never),
        keepalive_interval: never,
        ..ServerOptions::default()
    }
}

#[tokio::test]
async fn an_old_http1_connection_answers_one_more_request() {
    let server = start_with(hello(), None, ageing()).await;
    let mut stream = client(&server, GET).await;
    assert_eq!(status(&mut stream).await, "200");

    tokio::time::pause();
    sleep(6 * MINUTE).await;
    tokio::time::resume();

    stream.write_all(GET.as_bytes()).await.unwrap();
    let (answers, _) = to_end(stream).await;
    let (first, second) = answers.split_once("HTTP/1.1 200").unwrap();
    assert!(!first.contains("connection: close"), "{first}");
    assert!(second.contains("connection: close") && second.ends_with("hello"), "{second}");
}

#[tokio::test(start_paused = true)]
async fn a_request_outlasts_the_age_of_its_http2_connection() {
    let slow = async || {
        sleep(60 * MINUTE).await;
        "done"
    };
    let server = start_with(hello().route("/slow", get(slow)), None, ageing()).await;
    let stream = TokioIo::new(TcpStream::connect(server.address).await.unwrap());
    let (mut client, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(connection);

    let request = Request::get("http://x/slow").body(Body::empty()).unwrap();
    assert_eq!(client.send_request(request).await.unwrap().status(), 200);
    tasks.join_next().await.unwrap().unwrap().expect("the server closes it gracefully");
}

#[tokio::test]
async fn a_request_on_its_way_is_answered_after_an_eviction_and_at_shutdown() {
    for is_evicted in [true, false] {
        let options = ServerOptions::default();
        let pool = std::sync::Arc::clone(&options.pool);
        let server = start_with(hello(), None, options).await;
        // No time passes while this runs, however slow the machine is.
        tokio::time::pause();
        let (release, held) = tokio::sync::oneshot::channel::<()>();
        let holder = tokio::task::spawn_blocking(move || held.blocking_recv());

        let mut stream = client(&server, GET).await;
        assert_eq!(status(&mut stream).await, "200");
        if is_evicted {
            pool.evict_one();
        } else {
            server.shutdown.cancel();
        }
        tokio::time::advance(Duration::from_millis(100)).await;
        tokio::task::yield_now().await;

        stream.write_all(GET.as_bytes()).await.unwrap();
        let (answers, _) = to_end(stream).await;
        let (_, second) = answers.split_once("HTTP/1.1 200").unwrap();
        assert!(second.contains("connection: close") && second.ends_with("hello"), "{second}");

        release.send(()).unwrap();
        holder.await.unwrap().unwrap();
        tokio::time::resume();
    }
}

#[tokio::test]
async fn a_head_that_is_too_large_gets_a_reason() {
    let server = start(hello()).await;
    assert!(fetch(server.address, &format!("/?q={}", "a".repeat(60_000))).await.ends_with("hello"));

    for bytes in [66_000, 400_000, 4_000_000] {
        let answer = fetch(server.address, &format!("/?q={}", "a".repeat(bytes))).await;
        assert!(answer.starts_with("HTTP/1.1 4") && answer.ends_with("as a form\n"), "{bytes}: {answer}");
    }
}
