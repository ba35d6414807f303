//! An import leaves out the spans that the server has.

use std::fs;
use std::process::Output;

use serde_json::{Value, json};
use tempfile::TempDir;
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, http, vivace};

const TRACE: &str = "5b8efff798038103d269b633813fc60c";
const DAY_NANOS: u64 = 24 * 3600 * 1_000_000_000;

struct Server {
    process: Running,
    data: TempDir,
}

impl Server {
    async fn start() -> Self {
        let data = tempfile::tempdir().unwrap();
        Self { process: Running::start(&mut vivace(data.path())).await, data }
    }

    fn address(&self, port: &str) -> String {
        self.process.ports()[port].address.clone()
    }

    fn run_import(&self, content: &str, arguments: &[&str]) -> Output {
        let file = self.data.path().join("saved");
        fs::write(&file, content).unwrap();
        let mut command = vivace(self.data.path());
        command.env("VIVACE_ENDPOINT", self.address("http"));
        command.args(["import", "--json"]).arg(file).args(arguments).output().unwrap()
    }

    /// The numbers of spans that were imported, and left out.
    #[track_caller]
    fn import(&self, content: &str, arguments: &[&str]) -> [u64; 2] {
        let output = self.run_import(content, arguments);
        assert!(output.status.success(), "{output:?}");
        let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
        ["spans", "duplicateSpans"].map(|field| summary[field].as_u64().unwrap())
    }

    async fn text(&self, path: &str) -> String {
        self.process.get(path).await.unwrap().error_for_status().unwrap().text().await.unwrap()
    }
}

/// A time three days ago that is no whole microsecond.
fn days_ago() -> u64 {
    (SystemClock.now().0 / DAY_NANOS - 3) * DAY_NANOS + 999_999
}

/// Spans with these trace and span numbers, which all start at once.
fn request(ids: impl IntoIterator<Item = (u32, u32)>, start: u64) -> Value {
    let span = |(trace, span): (u32, u32)| {
        json!({"traceId": format!("{trace:032x}"), "spanId": format!("{span:016x}"), "name": "work", "kind": 2,
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 5000).to_string()})
    };
    json!({"resourceSpans": [{"scopeSpans": [{"spans": Vec::from_iter(ids.into_iter().map(span))}]}]})
}

#[tokio::test]
async fn only_the_missing_spans_of_an_old_trace_are_imported_in_any_format() {
    let mut server = Server::start().await;
    let start = days_ago();
    server.process.send_spans(&request([(1, 1)], start)).await;
    server.process.stop().await;
    server.process = Running::start(&mut vivace(server.data.path())).await;

    let file = request([(1, 1), (1, 2), (2, 1)], start).to_string();
    assert_eq!(server.import(&file, &[]), [2, 1]);
    assert_eq!(server.import(&file, &[]), [0, 3]);
    for route in ["/api/v2/traces", "/jaeger/api/traces"] {
        assert_eq!(server.import(&server.text(&format!("{route}/{:032x}", 1)).await, &[]), [0, 2], "{route}");
    }
    let later = request([(1, 1)], start + 1_000_000_000).to_string();
    assert_eq!(server.import(&later, &[]), [1, 0], "another start makes it another span");
}

#[tokio::test]
async fn zipkins_shared_ids_and_parts_without_a_time_are_recognised() {
    let server = Server::start().await;
    let span = |kind: &str| {
        json!({"traceId": TRACE, "id": "00000000000000a1", "name": "get", "kind": kind,
        "timestamp": days_ago() / 1000, "duration": 5, "localEndpoint": {"serviceName": kind}})
    };
    let part = json!({"traceId": TRACE, "id": "00000000000000a1", "tags": {"late": "yes"}});

    assert_eq!(server.import(&json!([span("CLIENT")]).to_string(), &[]), [1, 0]);
    let file = json!([span("CLIENT"), span("SERVER"), part]).to_string();
    assert_eq!(server.import(&file, &[]), [2, 1]);
    assert_eq!(server.import(&file, &[]), [0, 3]);
    assert_eq!(server.import(&server.text(&format!("/api/traces/{TRACE}")).await, &[])[0], 0);
}

#[tokio::test]
async fn duplicates_are_found_among_more_spans_than_one_answer_lists() {
    let server = Server::start().await;
    let start = days_ago();
    server.process.send_spans(&request((1..=10_050).map(|span| (1, span)), start)).await;
    server.process.send_spans(&request((2..=600).map(|trace| (trace, 1)), start)).await;

    let of_giant = [1, 5000, 10_050, 10_051].map(|span| (1, span));
    let file = request((2..=610).map(|trace| (trace, 1)).chain(of_giant), start);
    assert_eq!(server.import(&file.to_string(), &[]), [11, 602]);
}

#[tokio::test]
async fn the_spans_of_another_server_are_not_left_out() {
    let source = Server::start().await;
    let target = Server::start().await;
    let file = request([(1, 1)], days_ago()).to_string();
    assert_eq!(source.import(&file, &["--to", &source.address("otlp_http")]), [1, 0]);

    let to = target.address("otlp_http");
    let refused = source.run_import(&file, &["--to", &to]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("with --endpoint"), "{refused:?}");
    assert_eq!(source.import(&file, &["--to", &to, "--endpoint", &target.address("http")]), [1, 0]);

    let url = format!("http://{}/api/traces/{:032x}", target.address("http"), 1);
    assert_eq!(http().get(url).send().await.unwrap().status(), 200);
}
