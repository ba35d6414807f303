//! Spans with kilobytes of strings that compress a hundredfold, on a server with little memory.

#![cfg(target_os = "linux")]

use std::ops::Range;
use std::path::Path;
use std::time::UNIX_EPOCH;

use prost::Message;
use serde_json::Value;
use vivace_proto::otlp::trace::Span;
use vivace_testkit::{attribute, traces_data};

use crate::running::{Running, http, idle_vivace};

const LIMIT_MIB: u64 = 400;
const SPANS_PER_REQUEST: usize = 250;

/// Stores requests of the last minutes in blocks that are not merged yet, and returns the seconds in which they start.
async fn store(data: &Path, count: usize, change: impl Fn(&mut Span, usize)) -> Range<u64> {
    let mut command = idle_vivace(data, LIMIT_MIB);
    command.envs([("VIVACE_TOPICS_PARTITIONS", "1"), ("VIVACE_INGESTER_ROWS_MAX", "1000")]);
    let mut process = Running::start(&mut command).await;
    let url = format!("http://{}/v1/traces", process.ports()["otlp_http"].address);
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();

    let span = |number: usize| {
        let start = (now - 600) * 1_000_000_000 + number as u64 * 1_000_000;
        let id = (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        let mut span = Span {
            trace_id: id.repeat(2),
            span_id: id.into(),
            name: "POST /api".into(),
            kind: 2,
            start_time_unix_nano: start,
            end_time_unix_nano: start + 50_000_000,
            ..Span::default()
        };
        change(&mut span, number);
        span
    };
    for first in (0..count).step_by(SPANS_PER_REQUEST) {
        let body = traces_data((first..first + SPANS_PER_REQUEST).map(span).collect()).encode_to_vec();
        let send =
            || http().post(&url).header("content-type", "application/x-protobuf").body(body.clone()).send();
        while send().await.unwrap().status() != 200 {
            process.wait_a_moment().await;
        }
    }

    process.stop().await;
    now - 900..now
}

async fn metric(process: &Running, name: &str) -> f64 {
    let page = process.get("/metrics").await.unwrap().text().await.unwrap();
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().parse().unwrap()
}

#[tokio::test]
async fn a_merge_of_long_names_stays_within_the_limit() {
    let data = tempfile::tempdir().unwrap();
    let statement =
        |span: &mut Span, number| span.name = format!("SELECT {number} IN ({})", "?, ".repeat(2666));
    store(data.path(), 16_000, statement).await;

    let mut command = idle_vivace(data.path(), LIMIT_MIB);
    command.envs([("VIVACE_COMPACTOR_LOOK_EVERY", "1s"), ("VIVACE_COMPACTOR_INPUTS_MIN", "8")]);
    let mut process = Running::start(&mut command).await;
    while !process.log().contains("blocks merged") {
        process.wait_a_moment().await;
    }

    let peak_mib = metric(&process, "process_resident_memory_peak_bytes").await as u64 >> 20;
    assert!(peak_mib <= LIMIT_MIB, "the process took {peak_mib} MiB");
}

#[tokio::test]
async fn explanations_and_check_ups_answer_from_a_sample_that_fits() {
    let data = tempfile::tempdir().unwrap();
    let bodies = |span: &mut Span, number| {
        let body = format!("{number} {}", "lorem ipsum ".repeat(290));
        span.attributes = ["request", "response", "query"].map(|key| attribute(key, body.as_str())).into();
    };
    let Range { start, end } = store(data.path(), 8000, bodies).await;

    let process = Running::start(&mut idle_vivace(data.path(), LIMIT_MIB)).await;
    for route in ["explain?q={}&", "checkup?"] {
        let path = format!("/api/{route}start={start}&end={end}");
        let answer = process.get(&path).await.unwrap();
        let status = answer.status();
        let text = answer.text().await.unwrap();
        assert_eq!(status, 200, "{route}: {text}");
        assert!(serde_json::from_str::<Value>(&text).unwrap().is_object());
    }
}
