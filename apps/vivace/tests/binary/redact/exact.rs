//! A redaction removes what a search finds, also outside of blocks, and no cache or log brings it back.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use reqwest::Url;
use serde_json::{Value, json};
use vivace_model::{Clock, Random, SystemClock};

use super::files::files_with;
use super::run;
use crate::running::{Running, vivace};

pub(super) const SECRET: &str = "zq7private4marker";
const HOUR: u64 = 3600;

/// A process that stores a block only when it is asked to.
pub(super) fn patient(data: &Path) -> Command {
    let mut command = vivace(data);
    command.env("VIVACE_INGESTER_BLOCK_AGE_MAX", "24h").env("VIVACE_COMPACTOR_DIGESTS_ENABLED", "false");
    command
}

/// A resource with a span that began ten hours ago. Parent 0 makes it a root.
pub(super) fn span(service: &str, trace: u8, number: u8, parent: u8) -> Value {
    let start = (SystemClock.now().as_secs() / HOUR - 10) * HOUR * 1_000_000_000 + u64::from(number);
    let parent = if parent == 0 { String::new() } else { format!("{parent:016x}") };
    json!({
        "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": service}}]},
        "scopeSpans": [{"spans": [{
            "traceId": format!("{trace:02x}").repeat(16), "spanId": format!("{number:016x}"), "parentSpanId": parent,
            "name": "work", "kind": 2, "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 1000).to_string()
        }]}]
    })
}

pub(super) async fn send(process: &Running, spans: &[Value]) {
    process.send_spans(&json!({"resourceSpans": spans})).await;
}

/// Asks a route about the last day.
async fn ask(process: &Running, route: &str, parameters: &[(&str, &str)]) -> Value {
    let end = SystemClock.now().as_secs() / HOUR * HOUR;
    let url = Url::parse_with_params("http://localhost", parameters).unwrap();
    let path = format!("{route}?start={}&end={end}&{}", end - 24 * HOUR, url.query().unwrap_or_default());
    process.get(&path).await.unwrap().error_for_status().unwrap().json().await.unwrap()
}

pub(super) async fn search(process: &Running, query: &str) -> BTreeSet<String> {
    let answer = ask(process, "/api/search", &[("q", query), ("limit", "100")]).await;
    let traces = answer["traces"].as_array().into_iter().flatten();
    traces.map(|trace| format!("{:0>32}", trace["traceID"].as_str().unwrap())).collect()
}

/// The traces that the output of the command names.
fn named(output: &str) -> BTreeSet<String> {
    output.lines().filter_map(|line| Some(line.strip_prefix("trace ")?[..32].to_owned())).collect()
}

fn redact(data: &Path, query: &str) -> String {
    run(data, &["redact", "--query", query, "--yes", "--grace", "0s"])
}

pub(super) fn of_service(service: &str) -> String {
    format!("{{ resource.service.name = {service:?} }}")
}

#[tokio::test]
async fn random_queries_select_the_traces_that_the_search_api_finds() {
    let data = tempfile::tempdir().unwrap();
    let process = Running::start(&mut patient(data.path())).await;
    let random = Random::seeded(1);
    let below = |limit: u8| random.bytes::<1>()[0] % limit;
    let service = || ["a", "b", "c"][usize::from(below(3))];

    let mut batches: [Vec<Value>; 3] = Default::default();
    for trace in 1..=40 {
        for number in 1..=1 + below(5) {
            let parent = if number == 1 { 0 } else { 1 + below(number - 1) };
            batches[usize::from(below(3))].push(span(service(), trace, number, parent));
        }
    }
    for batch in &batches[..2] {
        send(&process, batch).await;
        // A dry run ends the open blocks.
        run(data.path(), &["redact", "--trace-id", "ff"]);
    }
    send(&process, &batches[2]).await;

    let mut queries = Vec::new();
    for operator in ["&&", ">", ">>", "<<", "~", "!>", "!>>", "!<<", "!~"] {
        queries.push(format!("{} {operator} {}", of_service(service()), of_service(service())));
    }
    for stage in ["count() > 1", "count() < 2", r#"{ trace:rootService = "a" }"#, "{ span:childCount = 0 }"] {
        queries.push(format!("{} | {stage}", of_service(service())));
    }
    for query in &queries {
        let expected = search(&process, query).await;
        assert_eq!(named(&run(data.path(), &["redact", "--query", query])), expected, "{query}");
    }

    let query = format!("{} !>> {}", of_service("a"), of_service("b"));
    let matching = search(&process, &query).await;
    let others = &search(&process, "{ }").await - &matching;
    assert!(!matching.is_empty() && !others.is_empty());
    redact(data.path(), &query);
    assert_eq!(search(&process, "{ }").await, others);
}

#[tokio::test]
async fn spans_that_are_only_in_the_log_are_removed_whether_the_process_runs_or_was_killed() {
    for is_killed in [false, true] {
        let data = tempfile::tempdir().unwrap();
        let mut process = Some(Running::start(&mut patient(data.path())).await);
        let spans = [span("shop", 1, 1, 0), span(SECRET, 1, 2, 1), span("shop", 2, 1, 0)];
        send(process.as_ref().unwrap(), &spans).await;

        if is_killed {
            process = None;
            let dry_run = run(data.path(), &["redact", "--query", &of_service(SECRET)]);
            assert!(dry_run.contains("not in blocks yet"), "{dry_run}");
        }
        let output = redact(data.path(), &format!("{} > {}", of_service("shop"), of_service(SECRET)));
        assert!(output.contains("2 spans in 1 blocks removed"), "{output}");
        assert!(output.contains("until the next `vivace backup`"), "{output}");

        let process = match process {
            Some(process) => process,
            None => Running::start(&mut patient(data.path())).await,
        };
        assert_eq!(search(&process, "{ }").await, ["02".repeat(16)].into());
    }
}

#[tokio::test]
async fn without_the_log_it_is_only_partly_done_and_judges_no_full_traces() {
    let data = tempfile::tempdir().unwrap();
    let mut process = Running::start(&mut patient(data.path())).await;
    send(&process, &[span(SECRET, 1, 1, 0)]).await;
    process.stop().await;
    fs::remove_dir_all(data.path().join("log")).unwrap();

    for (query, code, removes) in [("{ } | count() < 2", 1, false), ("{ }", 3, true)] {
        let output = vivace(data.path())
            .args(["redact", "--query", query, "--yes", "--grace", "0s"])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains("there is no embedded log"), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("1 spans in 1 blocks removed"), removes);
    }
}

#[tokio::test]
async fn in_a_wrong_empty_bucket_it_fails_and_writes_nothing() {
    let data = tempfile::tempdir().unwrap();
    let mut process = Running::start(&mut patient(data.path())).await;
    send(&process, &[span(SECRET, 1, 1, 0)]).await;
    process.stop().await;

    let bucket = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    for folder in [&data, &elsewhere] {
        let mut command = vivace(folder.path());
        command.env("VIVACE_STORAGE_URL", format!("file://{}", bucket.path().display()));
        let output = command.args(["redact", "--trace-id", &"01".repeat(16), "--yes"]).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        assert_eq!(bucket.path().read_dir().unwrap().count(), 0);
    }
}

#[tokio::test]
async fn the_map_forgets_a_trace_that_is_redacted_and_sent_again() {
    let data = tempfile::tempdir().unwrap();
    let process = Running::start(patient(data.path()).env("VIVACE_INGESTER_RECENT_RETENTION", "0s")).await;

    for callee in ["first", "second", "third"] {
        send(&process, &[span("shop", 1, 1, 0), span(callee, 1, 2, 1)]).await;
        let map = ask(&process, "/api/metrics/service-map", &[]).await;
        let callees: Vec<_> = map["edges"].as_array().unwrap().iter().map(|edge| &edge["to"]).collect();
        assert_eq!(callees, [callee]);
        redact(data.path(), &of_service(callee));
    }
}

#[tokio::test]
async fn the_value_leaves_the_disk_cache() {
    let data = tempfile::tempdir().unwrap();
    let cache = data.path().join("cache");
    let settings = || {
        let mut command = patient(data.path());
        command.env("VIVACE_CACHE_DISK_FOLDER", &cache);
        command
    };
    let mut process = Running::start(&mut settings()).await;
    send(&process, &[span(SECRET, 1, 1, 0)]).await;
    process.stop().await;

    let mut process = Running::start(&mut settings()).await;
    assert_eq!(search(&process, &of_service(SECRET)).await.len(), 1);
    while files_with(&cache, SECRET).is_empty() {
        process.wait_a_moment().await;
    }

    let arguments = ["redact", "--query", &of_service(SECRET), "--yes", "--grace", "0s"];
    assert!(settings().args(arguments).output().unwrap().status.success());
    while !files_with(data.path(), SECRET).is_empty() {
        process.wait_a_moment().await;
    }
}
