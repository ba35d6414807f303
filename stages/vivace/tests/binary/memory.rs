//! Input that is small, and takes far more memory once it is decoded.

#![cfg(target_os = "linux")]

use std::fs;
use std::process::Command;
use std::time::UNIX_EPOCH;

use reqwest::Url;

use crate::running::{Running, http, vivace};

const TRACE: &str = "5b8efff798038103d269b633813fc60c";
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

async fn limited(data: &tempfile::TempDir) -> Running {
    Running::start(vivace(data.path()).env("VIVACE_MEMORY_LIMIT", format!("{LIMIT_MIB}MiB"))).await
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

    let script = format!(r#"ulimit -d {} && exec "$0" trace "$1""#, LIMIT_MIB << 10);
    let mut shell = Command::new("sh");
    let output = shell.args(["-c", &script, env!("CARGO_BIN_EXE_vivace")]).arg(&file).output().unwrap();

    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("needs more memory than the 100 MiB"), "{error}");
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
