//! The move from an old system, which is another Vivace here: comparing with it, and its history.

use std::ops::Range;
use std::process::Output;

use serde_json::json;
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, vivace};

const SECOND: u64 = 1_000_000_000;

/// Trace `n` has one span, `n` minutes after `first`.
async fn send(process: &Running, first: u64, numbers: Range<u64>) {
    let span = |number: u64| {
        let start = (first + 60 * number) * SECOND;
        json!({"traceId": format!("{:032x}", number + 1), "spanId": "0000000000000001", "name": "pay",
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 2 * SECOND).to_string()})
    };
    let resource = json!({"attributes": [{"key": "service.name", "value": {"stringValue": "shop"}}]});
    let spans: Vec<_> = numbers.map(span).collect();
    let body = json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": spans}]}]});
    process.send_spans(&body).await;
}

fn said(output: &Output) -> (Option<i32>, String) {
    (
        output.status.code(),
        String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned(),
    )
}

#[tokio::test]
async fn the_comparison_shows_what_only_history_has() {
    let (old_data, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = SystemClock.now().as_secs() - 1800;
    let old = Running::start(&mut vivace(old_data.path())).await;
    let url = format!("http://{}", old.ports()["http"].address);
    let until = jiff::Timestamp::from_second((first + 600).cast_signed()).unwrap();
    let mut command = vivace(data.path());
    command.env("VIVACE_QUERY_FRONTEND_HISTORY_URL", &url);
    let new = Running::start(command.env("VIVACE_QUERY_FRONTEND_HISTORY_UNTIL", until.to_string())).await;
    send(&old, first, 0..20).await;
    send(&new, first, 7..20).await;
    let endpoint = new.ports()["http"].address.clone();
    let run = |arguments: &[&str]| {
        said(&vivace(data.path()).args(arguments).args(["--endpoint", &endpoint]).output().unwrap())
    };

    let (code, shown) = run(&["trace", &format!("{:032x}", 1)]);
    assert!(code == Some(0) && shown.contains("pay"), "{shown}");

    let own = "{ } | max_over_time(duration)";
    let (code, shown) = run(&["compare-with-tempo", &url, "--start", &(first + 400).to_string(), own]);
    assert!(code == Some(0) && shown.ends_with("All answers are the same.\n"), "{shown}");
    assert!(shown.contains(&format!("same             2           2  {own}\n")), "{shown}");

    let (code, shown) = run(&["compare-with-tempo", &url, "--since", "1h", "{ oops"]);
    println!("{shown}");
    assert_eq!(code, Some(1), "{shown}");
    for line in [
        "differs         20          13  spans by service",
        "                20          13    resource.service.name=shop",
        "             found     missing    00000000000000000000000000000001",
        "                                  … and 2 more: --json lists all",
        "empty            0           0  traces of { status = error }",
        "unknown                         { oops",
        "4 of 7 answers differ.",
    ] {
        assert!(shown.lines().any(|shown| shown == line), "{line}\n{shown}");
    }

    let (code, shown) = run(&["compare-with-tempo", "http://me:secret@127.0.0.1:1"]);
    assert!(code == Some(2) && shown.contains("Is Tempo running?") && !shown.contains("secret"), "{shown}");
    drop(old);
    let (code, shown) = run(&["query", "{ }", "--since", "1h"]);
    assert!(code == Some(3) && shown.contains("is incomplete: Tempo cannot be reached"), "{shown}");
}
