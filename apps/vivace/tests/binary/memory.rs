//! Input that is small, and takes far more memory once it is decoded.

#![cfg(target_os = "linux")]

use std::fs;
use std::ops::Range;
use std::process::{Command, Output};
use std::time::UNIX_EPOCH;

use reqwest::Url;
use serde_json::{Value, json};

use crate::running::{Running, http, idle_vivace, limited_vivace, vivace};

const TRACE: &str = "5b8efff798038103d269b633813fc60c";
const OTHER_TRACE: &str = "6b8efff798038103d269b633813fc60c";
const LIMIT_MIB: u64 = 400;

/// A request in JSON, with one span that has this many empty events.
fn span_with_events(id: u64, events: usize) -> String {
    let now = UNIX_EPOCH.elapsed().unwrap().as_nanos();
    let events = vec!["{}"; events].join(",");
    let span = format!(
        r#"{{"traceId":"{TRACE}","spanId":"{id:016x}","name":"poll","startTimeUnixNano":"{now}","endTimeUnixNano":"{now}","events":[{events}]}}"#
    );
    format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#)
}

/// A request in JSON with spans `ids` of a trace, each with ten attributes.
fn ordinary_spans(trace: &str, ids: Range<u64>) -> String {
    let now = UNIX_EPOCH.elapsed().unwrap().as_nanos();
    let attribute =
        |key| format!(r#"{{"key":"http.key{key}","value":{{"stringValue":"value-{key}-abcdefghijkl"}}}}"#);
    let attributes = Vec::from_iter((0..10).map(attribute)).join(",");
    let span = |id| {
        format!(
            r#"{{"traceId":"{trace}","spanId":"{id:016x}","name":"select","startTimeUnixNano":"{now}","endTimeUnixNano":"{now}","attributes":[{attributes}]}}"#
        )
    };

    let spans = Vec::from_iter(ids.map(span)).join(",");
    format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{spans}]}}]}}]}}"#)
}

/// The requests of a trace of 26,000 spans, which is about the largest that a server with 512 MiB returns.
fn large_trace(trace: &str) -> impl Iterator<Item = String> {
    (1..26_000).step_by(1000).map(move |first| ordinary_spans(trace, first..first + 1000))
}

async fn diff(process: &Running, [base, compare]: [&str; 2]) -> (u16, String) {
    let request = json!({"base": {"traceId": base}, "compare": {"traceId": compare}});
    post(process, "http", "/api/v2/traces/diff", request.to_string()).await
}

/// An idle server with 512 MiB that has stored the spans of these requests.
async fn with_spans(data: &tempfile::TempDir, requests: impl Iterator<Item = String>) -> Running {
    let mut process = Running::start(&mut idle_vivace(data.path(), 512)).await;
    for request in requests {
        while post(&process, "otlp_http", "/v1/traces", request.clone()).await.0 != 200 {
            process.wait_a_moment().await;
        }
    }

    // After a restart, all spans are queryable.
    process.stop().await;
    Running::start(&mut idle_vivace(data.path(), 512)).await
}

/// Runs a command that aborts if it allocates more than `limit_mib`.
fn under_ulimit(limit_mib: u64, arguments: &[&str]) -> Output {
    let script = format!(r#"ulimit -d {} && exec "$0" "$@""#, limit_mib << 10);
    Command::new("sh").args(["-c", &script, env!("CARGO_BIN_EXE_vivace")]).args(arguments).output().unwrap()
}

#[track_caller]
fn printed_spans(output: &Output) -> usize {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    str::from_utf8(&output.stdout).unwrap().matches(r#""spanId": "#).count()
}

async fn limited(data: &tempfile::TempDir) -> Running {
    Running::start(&mut limited_vivace(data.path(), LIMIT_MIB)).await
}

async fn post(process: &Running, port: &str, path: &str, body: String) -> (u16, String) {
    let url = format!("http://{}{path}", process.ports()[port].address);
    let response =
        http().post(url).header("content-type", "application/json").body(body).send().await.unwrap();
    (response.status().as_u16(), response.text().await.unwrap())
}

async fn assert_within_limit(process: &Running) {
    let page = process.get("/metrics").await.unwrap().text().await.unwrap();
    let peak = page.lines().find_map(|line| line.strip_prefix("process_resident_memory_peak_bytes "));
    let peak_mib = peak.unwrap().parse::<f64>().unwrap() as u64 >> 20;
    assert!(peak_mib <= LIMIT_MIB, "the process took {peak_mib} MiB");
}

#[tokio::test]
async fn a_span_of_millions_of_events_is_refused_as_a_file_and_from_a_sender() {
    let data = tempfile::tempdir().unwrap();
    let process = limited(&data).await;

    // The first is too large to decode, the second already to read.
    for events in [5_000_000, 12_000_000] {
        let (status, text) = post(&process, "http", "/api/trace-file", span_with_events(1, events)).await;
        assert_eq!(status, 422, "{text}");
        assert!(text.contains("vivace trace FILE"), "{text}");
    }

    let (status, text) = post(&process, "otlp_http", "/v1/traces", span_with_events(1, 1_000_000)).await;
    assert_eq!(status, 400, "{text}");
    assert!(text.contains("once they are decoded"), "{text}");

    assert_within_limit(&process).await;
}

#[tokio::test]
async fn queries_of_millions_of_stored_events_stay_within_the_limit() {
    let data = tempfile::tempdir().unwrap();
    let mut process = limited(&data).await;
    for id in 1..=12 {
        // The distributor refuses spans while the ingester seals earlier ones.
        while post(&process, "otlp_http", "/v1/traces", span_with_events(id, 500_000)).await.0 != 200 {
            process.wait_a_moment().await;
        }
    }
    process.stop().await;

    let process = limited(&data).await;
    let search = format!("http://{}/api/search", process.ports()["http"].address);
    for (query, statuses) in [
        ("{ name = `poll` }", &[200][..]),
        ("{ event:name = `` }", &[200, 422, 429]),
        ("{ } >> { event:timeSinceStart > 1s }", &[200, 422, 429]),
    ] {
        let response =
            http().get(Url::parse_with_params(&search, [("q", query)]).unwrap()).send().await.unwrap();
        assert!(statuses.contains(&response.status().as_u16()), "{query}: {:?}", response.text().await);
    }

    assert_within_limit(&process).await;
}

#[test]
fn the_terminal_refuses_a_trace_that_its_limit_has_no_room_for() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace.json");
    fs::write(&file, span_with_events(1, 5_000_000)).unwrap();

    let output = under_ulimit(LIMIT_MIB, &["trace", file.to_str().unwrap()]);
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("needs more memory than the 100 MiB"), "{error}");
}

#[tokio::test]
async fn large_traces_are_filtered_and_compared() {
    let data = tempfile::tempdir().unwrap();
    let process = with_spans(&data, [TRACE, OTHER_TRACE].into_iter().flat_map(large_trace)).await;

    let filtered =
        process.get(&format!("/api/v2/traces/{TRACE}?q={{span:id=`0000000000000005`}}")).await.unwrap();
    assert_eq!(filtered.status(), 200);
    assert_eq!(filtered.text().await.unwrap().matches("spanId").count(), 1);

    let (status, text) = diff(&process, [TRACE, OTHER_TRACE]).await;
    assert_eq!(status, 200, "{text}");
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap()["unchanged"], 26_000);
}

#[tokio::test]
async fn a_filter_or_diff_that_can_never_fit_is_refused_for_good() {
    let data = tempfile::tempdir().unwrap();
    let process = with_spans(&data, (1..=4).map(|id| span_with_events(id, 500_000))).await;

    let filtered = process.get(&format!("/api/v2/traces/{TRACE}?q={{name=`poll`}}")).await.unwrap();
    assert_eq!(filtered.status(), 422, "{:?}", filtered.text().await);

    let (status, text) = diff(&process, [TRACE, TRACE]).await;
    assert_eq!(status, 422, "{text}");
    assert!(text.contains("ask for less or raise VIVACE_MEMORY_LIMIT"), "{text}");
}

#[tokio::test]
async fn the_terminal_prints_json_that_would_not_fit_as_a_tree() {
    let data = tempfile::tempdir().unwrap();
    let process = with_spans(&data, large_trace(TRACE)).await;
    let endpoint = format!("--endpoint={}", process.ports()["http"].address);

    assert_eq!(printed_spans(&under_ulimit(256, &["trace", TRACE, "--json", &endpoint])), 26_000);

    // The first gets JSON, the others protobuf. An export must not retry.
    for arguments in [&["trace", TRACE, "--json"][..], &["trace", TRACE], &["export", TRACE]] {
        let mut command = vivace(data.path());
        let output =
            command.args(arguments).arg(&endpoint).env("VIVACE_MEMORY_LIMIT", "16MiB").output().unwrap();

        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{error}");
        assert!(error.contains("the answer needs more memory than the 8 MiB"), "{error}");
    }
}

#[test]
fn the_terminal_prints_a_large_file_as_json() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("trace.json");
    fs::write(&file, ordinary_spans(TRACE, 1..30_001)).unwrap();

    let mut command = vivace(folder.path());
    command.args(["trace", "--json"]).arg(file).env("VIVACE_MEMORY_LIMIT", "512MiB");
    assert_eq!(printed_spans(&command.output().unwrap()), 30_000);
}

/// With an arena for each processor, jemalloc warns wherever a process may use only some of them.
#[test]
fn the_allocator_has_a_fixed_number_of_arenas() {
    let folder = tempfile::tempdir().unwrap();
    let output =
        vivace(folder.path()).env("MALLOC_CONF", "stats_print:true").arg("--version").output().unwrap();

    let options = String::from_utf8_lossy(&output.stderr);
    assert!(options.contains("opt.narenas: 2\n"), "{options}");
    assert!(options.contains(r#"opt.percpu_arena: "disabled""#), "{options}");
}
