//! The ports of a server with default settings: their addresses, many connections, and long queries.

#![cfg(target_os = "linux")]

use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::time::UNIX_EPOCH;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::running::{Running, http, vivace};

/// The preface of HTTP/2, and empty settings.
const HTTP2_START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const TRACE: &str = "5b8efff798038103d269b633813fc60c";

fn one_span() -> Value {
    let now = UNIX_EPOCH.elapsed().unwrap().as_nanos().to_string();
    let span = json!({"traceId": TRACE, "spanId": "00000000000000a1", "name": "checkout", "startTimeUnixNano": now, "endTimeUnixNano": now});
    json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})
}

/// A query of this length that finds [`one_span`]. Most of its bytes need percent-encoding.
fn query_of(bytes: usize) -> String {
    let [start, end] = [r#"{ name != ""#, r#"" }"#];
    format!("{start}{}{end}", "/".repeat(bytes - start.len() - end.len()))
}

#[tokio::test]
async fn every_port_answers_on_both_addresses_of_localhost() {
    let has_ipv6 = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    let data = tempfile::tempdir().unwrap();
    let process = Running::start(&mut vivace(data.path())).await;

    for (name, port) in process.ports() {
        let number = port.address.parse::<SocketAddr>().unwrap().port();
        for (host, answers) in [("127.0.0.1", true), ("[::1]", has_ipv6)] {
            let response = http().get(format!("http://{host}:{number}/ready")).send().await;
            assert_eq!(response.is_ok(), answers, "{name} at {host}");
        }
    }
}

#[tokio::test]
async fn a_small_server_works_beside_more_idle_connections_than_it_can_keep() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let data = tempfile::tempdir().unwrap();
    let process = Running::start(vivace(data.path()).env("VIVACE_MEMORY_LIMIT", "300MiB")).await;

    let address = &process.ports()["otlp_grpc"].address;
    let mut idle = Vec::new();
    for _ in 0..1600 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(HTTP2_START).await.unwrap();
        idle.push(stream);
    }
    // The server has taken all once the last gets its settings.
    idle.last_mut().unwrap().read_u8().await.unwrap();

    process.send_spans(&one_span()).await;
    assert_eq!(process.get("/api/status/overview").await.unwrap().status(), 200);
}

#[tokio::test]
async fn a_query_may_be_as_long_as_the_manual_says() {
    let data = tempfile::tempdir().unwrap();
    let mut process = Running::start(&mut vivace(data.path())).await;
    process.send_spans(&one_span()).await;
    let endpoint = format!("http://{}", process.ports()["http"].address);
    let client = vivace_api::Client::new(&endpoint).unwrap();
    let search = async |bytes| {
        client.get("/api/search").query(&[("q", query_of(bytes))]).send_unchecked().await.unwrap()
    };

    while !search(128 << 10).await.error_for_status().unwrap().text().contains(TRACE) {
        process.wait_a_moment().await;
    }
    for bytes in [(128 << 10) + 1, 2 << 20] {
        let refusal = search(bytes).await;
        assert!(refusal.status == 400 && refusal.text().contains("131072"), "{}", refusal.text());
    }

    let mut terminal = vivace(data.path());
    let output = terminal.args(["query", &query_of(51_000), "--endpoint", &endpoint]).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(String::from_utf8_lossy(&output.stdout).contains("checkout"));
}
