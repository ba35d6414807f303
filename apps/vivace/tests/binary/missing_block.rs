//! With default settings, a search that lacks a block fails, and the command in its error makes searches work again.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, vivace};

/// Stores a trace in a block, and waits until the log has deleted its record.
async fn store_only_copy(data: &Path) {
    let settings = [("VIVACE_TOPICS_RETENTION", "8s"), ("VIVACE_INGESTER_BLOCK_AGE_MAX", "1s")];
    let mut server = Running::start(vivace(data).envs(settings)).await;

    let start = SystemClock.now().0.to_string();
    let span = json!({"traceId": "01".repeat(16), "spanId": "01".repeat(8), "name": "pay",
        "startTimeUnixNano": start, "endTimeUnixNano": start});
    server.send_spans(&json!({"resourceSpans": [{"scopeSpans": [{"spans": [span]}]}]})).await;

    while data.join("log/vivace.spans/00000000000000000000.log").exists() {
        server.wait_a_moment().await;
    }
    server.stop().await;
}

/// The status and the body of a search as Grafana sends it, by a server that is stopped afterwards.
async fn search(data: &Path) -> (u16, String) {
    let mut server = Running::start(&mut vivace(data)).await;
    let response = server.get("/api/search?q=%7B%7D").await.unwrap();
    let answer = (response.status().as_u16(), response.text().await.unwrap());

    server.stop().await;
    answer
}

#[tokio::test]
async fn a_search_fails_until_the_block_is_given_up() {
    let data = tempfile::tempdir().unwrap();
    store_only_copy(data.path()).await;
    let files = vivace(data.path()).args(["blocks", "--files"]).output().unwrap().stdout;
    fs::remove_file(String::from_utf8(files).unwrap().trim()).unwrap();

    let (status, error) = search(data.path()).await;
    assert_eq!(status, 500, "{error}");

    let mut quoted = error.split('`').skip(1).step_by(2);
    let rebuild = quoted.next().unwrap().strip_prefix("vivace ").unwrap();
    let give_up = format!("{rebuild} {}", quoted.next().unwrap());
    for (arguments, code) in [(rebuild, 1), (&give_up, 3)] {
        let output = vivace(data.path()).args(arguments.split(' ')).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
    }

    let (status, answer) = search(data.path()).await;
    assert_eq!(status, 200, "{answer}");
    assert_eq!(serde_json::from_str::<Value>(&answer).unwrap()["traces"], json!([]));
}
