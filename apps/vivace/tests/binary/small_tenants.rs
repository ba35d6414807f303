//! What a small tenant costs a single server.

use std::time::UNIX_EPOCH;

use serde_json::json;

use crate::backup::only_block;
use crate::running::{Running, http, vivace};

#[tokio::test]
async fn all_traces_of_a_small_tenant_share_a_partition() {
    let data = tempfile::tempdir().unwrap();
    let mut command = vivace(data.path());
    command.env("VIVACE_MULTITENANCY_ENABLED", "true").env("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true");
    let mut server = Running::start(&mut command).await;

    let now = UNIX_EPOCH.elapsed().unwrap().as_secs() * 1_000_000_000;
    let span = |number: u32| {
        json!({
            "traceId": format!("{number:032x}"), "spanId": "00000000000000a1", "name": "GET",
            "startTimeUnixNano": now, "endTimeUnixNano": now + 5000,
        })
    };
    let body =
        json!({ "resourceSpans": [{ "scopeSpans": [{ "spans": Vec::from_iter((1..100).map(span)) }] }] });
    let url = format!("http://{}/v1/traces", server.ports()["otlp_http"].address);
    let answer = http().post(url).header("X-Scope-OrgID", "small").json(&body).send().await.unwrap();
    assert_eq!(answer.status(), 200);

    server.stop().await;
    assert!(only_block(data.path()).iter().any(|folder| folder == "tenant=small"));
}
