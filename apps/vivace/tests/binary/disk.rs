//! Sends more to a process than its disk limit holds.

use std::fs::{self, File};
use std::time::UNIX_EPOCH;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::running::{Running, http, vivace};

const TRACES: u64 = 32;

/// Sends a trace that takes 3 MiB in a block, and retries as an SDK does.
async fn send(process: &mut Running, id: u64) {
    let mut noise = vec![0; 3 << 20];
    aws_lc_rs::rand::fill(&mut noise).unwrap();
    let now = UNIX_EPOCH.elapsed().unwrap().as_nanos().to_string();
    let span = json!({
        "traceId": format!("{id:032x}"), "spanId": format!("{id:016x}"), "name": "chat",
        "startTimeUnixNano": now, "endTimeUnixNano": now,
        "attributes": [{ "key": "llm.input_messages.1.message.content", "value": { "stringValue": "@" } }],
    });
    let body = json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": [span] }] }] }).to_string();
    let request = http().post(format!("http://{}/v1/traces", process.ports()["otlp_http"].address));
    let request = request
        .header("content-type", "application/json")
        .body(body.replace('@', &BASE64_STANDARD.encode(noise)));
    while request.try_clone().unwrap().send().await.unwrap().status() != 200 {
        process.wait_a_moment().await;
    }
}

#[tokio::test]
async fn the_oldest_traces_make_room_and_the_audit_passes() {
    let data = tempfile::tempdir().unwrap();
    let mut process = Running::start(vivace(data.path()).env("VIVACE_DISK_LIMIT", "256 Mi")).await;
    // A sparse file that counts as Vivace's takes a part of the limit, so that less has to be sent.
    fs::create_dir_all(data.path().join("store/compactor")).unwrap();
    File::create(data.path().join("store/compactor/filler")).unwrap().set_len(105 << 20).unwrap();
    File::create(data.path().join("core")).unwrap().set_len(1 << 30).unwrap();
    for id in 1..=TRACES {
        send(&mut process, id).await;
    }
    let path = |id: u64| format!("/api/traces/{id:032x}");
    while !process.log().contains("deleted the oldest")
        || process.get(&path(1)).await.unwrap().status() != 404
    {
        process.wait_a_moment().await;
    }
    assert_eq!(process.get(&path(TRACES)).await.unwrap().status(), 200);
    let overview: Value = process.get("/api/status/overview").await.unwrap().json().await.unwrap();
    let disk = &overview["disk"];
    assert_eq!(disk["limitBytes"], 256 << 20);
    assert!(disk["usedBytes"].as_u64().unwrap() <= 256 << 20, "{disk}");
    assert!(disk["estimatedDays"].as_f64().unwrap() < 1.0, "{disk}");
    assert_eq!(disk["foreignBytes"].as_u64().unwrap() >> 30, 1, "{disk}");
    assert_eq!(disk["deleted"][0]["tenant"], "single-tenant", "{disk}");
    assert!(process.log().contains("there is room for about"));
    assert!(process.get("/metrics").await.unwrap().text().await.unwrap().contains("=\"disk\"}"));
    process.stop().await;
    let audit = vivace(data.path()).arg("audit").output().unwrap();
    assert!(audit.status.success(), "{audit:?}");
}
