//! `vivace redact` beside a running process.

mod exact;
mod files;

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, vivace};

const SECRET: &str = "5ec7e75ec7e75ec7e75ec7e75ec7e701";
const OTHER: &str = "0af7651916cd43dd8448eb211c80319c";
const DONE: &str = "queries that begin from now on do not return the removed spans";
const LIMIT: Duration = Duration::from_secs(240);

/// A data folder whose blocks have both traces.
async fn stored() -> tempfile::TempDir {
    let (data, start) = (tempfile::tempdir().unwrap(), SystemClock.now().0);
    let mut process = Running::start(&mut vivace(data.path())).await;
    let span = |trace: &str| {
        json!({"traceId": trace, "spanId": "0000000000000001", "name": format!("of-{trace}"),
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 1000).to_string()})
    };
    let body = json!({"resourceSpans": [{"scopeSpans": [{"spans": [span(SECRET), span(OTHER)]}]}]});
    process.send_spans(&body).await;
    process.stop().await;
    data
}

/// Whether a lookup, a search and the values of a tag have the trace.
async fn served(process: &Running, trace: &str) -> [bool; 3] {
    let now = SystemClock.now().as_secs();
    let range = format!("start={}&end={}", now - 600, now + 600);
    let has = async |path: String| {
        let answer = process.get(&path).await.unwrap();
        assert!([200, 404].contains(&answer.status().as_u16()), "{path}: {answer:?}");
        answer.text().await.unwrap().contains(&format!("of-{trace}"))
    };
    [
        has(format!("/api/traces/{trace}")).await,
        has(format!("/api/search?q=%7B%7D&{range}")).await,
        has(format!("/api/v2/search/tag/name/values?{range}")).await,
    ]
}

fn run(data: &Path, arguments: &[&str]) -> String {
    let output = vivace(data).args(arguments).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn redact(data: &Path) -> String {
    run(data, &["redact", "--trace-id", SECRET, "--yes", "--grace", "0s"])
}

#[tokio::test]
async fn once_it_has_ended_no_cache_answers_for_the_trace() {
    let check = async {
        let data = stored().await;
        let process =
            Running::start(vivace(data.path()).env("VIVACE_QUERY_FRONTEND_VIEW_REFRESH", "24h")).await;
        assert_eq!(served(&process, SECRET).await, [true; 3]);
        let said = redact(data.path());
        assert_eq!(served(&process, SECRET).await, [false; 3]);
        assert_eq!(served(&process, OTHER).await, [true; 3]);
        assert!(said.contains("1 spans in 1 blocks removed") && said.contains(DONE), "{said}");
        let audit = run(data.path(), &["audit"]);
        assert!(!audit.contains("warning"), "{audit}");
    };
    timeout(LIMIT, Box::pin(check)).await.unwrap();
}

#[tokio::test]
async fn if_the_process_does_not_confirm_it_says_until_when() {
    let data = timeout(LIMIT, Box::pin(stored())).await.unwrap();
    // This empties the log, which the process would be asked for, too.
    run(data.path(), &["redact", "--trace-id", "ff", "--yes"]);
    // Stands for a process that hangs.
    let lock = File::open(data.path().join("log/lock")).unwrap();
    lock.lock().unwrap();
    let earliest = SystemClock.now().as_secs() + 120;
    let said = redact(data.path());
    let until = said.split_once("may return the removed spans until ").expect(&said).1;
    let until: jiff::Timestamp = until.split_whitespace().next().unwrap().parse().unwrap();
    assert!(until.as_second().cast_unsigned() >= earliest && !said.contains(DONE), "{said}");
    drop(lock);
    assert!(redact(data.path()).contains(DONE), "no process runs");
}

#[tokio::test]
async fn the_old_folder_of_a_move_and_an_unknown_tenant_are_named() {
    let data = stored().await;
    let bucket = tempfile::tempdir().unwrap();
    let ends = |arguments: &[&str], code: i32, text: &str| {
        let url = format!("file://{}", bucket.path().display());
        let output = vivace(data.path()).env("VIVACE_STORAGE_URL", url).args(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(text), "{output:?}");
    };
    let redact = ["redact", "--trace-id", SECRET, "--yes", "--grace", "0s"];

    ends(&["move"], 0, "");
    ends(&redact, 3, "`vivace move --delete` deletes that old folder");
    ends(&["move", "--delete"], 0, "");
    ends(&[&redact[..], &["--tenant", "shpo"]].concat(), 0, "tenant shpo has no traces at all");
}
