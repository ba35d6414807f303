//! `/api/status/overview` of a process with all stages, and of one that asks others.

use std::future::pending;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use vivace_access::{Verb, new_entry};
use vivace_model::{Clock, SystemClock};

use crate::running::{Running, http, vivace};

const LIMIT: Duration = Duration::from_secs(120);
const PATH: &str = "/api/status/overview";
const SOURCES: &str = "VIVACE_QUERY_FRONTEND_STATUS_SOURCES";
/// Of stages that do not run in the test.
const METRICS: &str = r#"vivace_compactor_backlog_blocks{partition="90"} 3
vivace_compactor_backlog_blocks{partition="91"} 4
vivace_compactor_backlog_seconds{partition="90"} 60
vivace_compactor_backlog_seconds{partition="91"} 20
vivace_distributor_acknowledged_spans_total{tenant="single-tenant"} 5
vivace_distributor_discarded_spans_total{tenant="a",reason="rate_limited"} 2
vivace_distributor_repairs_total{tenant="a",kind="cut"} 6
vivace_query_frontend_requests_total{route="/api/search",status_code="429"} 8
vivace_cache_lookups_total{tier="Memcached",outcome="Hit"} 9
vivace_cache_lookups_total{tier="Memcached",outcome="Failed"} 1
vivace_probe_found_by_search_seconds_bucket{le="1.0"} 100
vivace_probe_found_by_search_seconds_bucket{le="+Inf"} 100
# EOF
"#;

/// Of a process that is not ready.
const CHECKS: &str =
    r#"{"ready":false,"checks":[{"name":"store","ready":false,"required":false,"detail":"down"}]}"#;

/// Sends a body as OTLP in JSON, and returns the status.
async fn send(process: &Running, secret: &str, body: String) -> u16 {
    let url = format!("http://{}/v1/traces", process.ports()["otlp_http"].address);
    let request = http().post(url).header("content-type", "application/json");
    request.bearer_auth(secret).body(body).send().await.unwrap().status().as_u16()
}

/// Three spans of one trace.
fn trace(start: u64) -> String {
    let span = |id: u64| {
        json!({"traceId": format!("{start:032x}"), "spanId": format!("{id:016x}"), "name": "a",
            "startTimeUnixNano": start.to_string(), "endTimeUnixNano": (start + 1000).to_string()})
    };
    json!({"resourceSpans": [{"scopeSpans": [{"spans": [span(1), span(2), span(3)]}]}]}).to_string()
}

fn sum(rows: &Value, field: &str) -> u64 {
    rows.as_array().unwrap().iter().map(|row| row[field].as_u64().unwrap()).sum()
}

fn problem<'a>(overview: &'a Value, name: &str) -> &'a str {
    let named = overview["problems"].as_array().unwrap().iter().find(|problem| problem["name"] == name);
    named.and_then(|problem| problem["message"].as_str()).unwrap_or_default()
}

fn assert_has(rows: &Value, row: &Value) {
    assert!(rows.as_array().unwrap().contains(row), "{row} is not in {rows}");
}

#[tokio::test]
async fn one_process_tells_what_it_stored_received_and_refused() {
    let check = async {
        let (data, start) = (tempfile::tempdir().unwrap(), SystemClock.now().0);
        let mut first = Running::start(&mut vivace(data.path())).await;
        assert_eq!(send(&first, "", trace(start)).await, 200);
        // It stores in blocks what is in the log.
        first.stop().await;
        let process =
            Running::start(vivace(data.path()).env("VIVACE_QUERY_FRONTEND_HTTP_API_PREFIX", "/t")).await;
        for later in [1, 2] {
            assert_eq!(send(&process, "", trace(start + later)).await, 200);
        }
        assert_eq!(send(&process, "", "no JSON".into()).await, 400);

        let found: Value = process.get(&format!("/t{PATH}")).await.unwrap().json().await.unwrap();
        let (partitions, tenant) = (&found["partitions"], &found["tenants"][0]);
        assert_eq!((&found["version"], &found["problems"]), (&json!(env!("CARGO_PKG_VERSION")), &json!([])));
        assert_has(&found["stages"], &json!("compactor"));
        assert_eq!(
            ["logEnd", "storedEnd", "blocks"].map(|field| sum(partitions, field)),
            [3, 1, 1],
            "{found}"
        );
        let bytes = sum(partitions, "bytes");
        assert_eq!(found["blocks"][0], json!({"bytesMax": 1 << 20, "blocks": 1, "bytes": bytes, "spans": 3}));
        assert_eq!(found["blocks"][5], json!({"bytesMax": null, "blocks": 0, "bytes": 0, "spans": 0}));
        assert_eq!(tenant["tenant"], "single-tenant");
        let fields = ["bytes", "spans", "oldestUnixMs", "receivedSpans"].map(|field| &tenant[field]);
        assert_eq!(fields, [bytes, 3, start / 1_000_000, 6]);
        assert_has(
            &found["refusals"],
            &json!({"what": "spans", "reason": "invalid (whole requests)", "count": 1}),
        );
        assert_eq!((&found["queryableSeconds"], &found["repairs"]), (&Value::Null, &json!([])));
        assert!(found["missing"].to_string().contains("vivace probe"), "{found}");
    };
    timeout(LIMIT, Box::pin(check)).await.expect("it takes a second");
}

/// Serves `/metrics`, and returns the address.
async fn mock(tasks: &mut JoinSet<std::io::Result<()>>, router: Router) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tasks.spawn(axum::serve(listener, router).into_future());
    address
}

#[tokio::test]
async fn other_processes_are_added_up_or_named() {
    let check = async {
        let folder = tempfile::tempdir().unwrap();
        let (secret, entry) = new_entry("operator", &[], &Verb::ALL, None).unwrap();
        std::fs::write(folder.path().join("credentials.yaml"), entry).unwrap();
        let guarded = |name: &str| {
            let mut command = vivace(&folder.path().join(name));
            command
                .env("VIVACE_ACCESS_MODES", "tokens")
                .env("VIVACE_ACCESS_CREDENTIALS_FILE", folder.path().join("credentials.yaml"))
                .env("VIVACE_ACCESS_INTERNAL_TOKEN", "0123456789abcdef0123456789abcdef");
            command
        };
        let other = Running::start(&mut guarded("other")).await;
        assert_eq!(send(&other, &secret, trace(SystemClock.now().0)).await, 200);
        let (mut tasks, page) = (JoinSet::new(), |handler| Router::new().route("/metrics", handler));
        let checks = get((StatusCode::SERVICE_UNAVAILABLE, CHECKS));
        let stage = mock(&mut tasks, page(get(METRICS)).route("/ready", checks)).await;
        let refusing = page(get("vivace_log_up 0\n")).route("/ready", get(StatusCode::UNAUTHORIZED));
        let refusing = mock(&mut tasks, refusing).await;
        let silent = mock(&mut tasks, page(get(pending::<String>))).await;
        let cut = mock(&mut tasks, page(get(&METRICS[..60]))).await;
        let wrong = mock(&mut tasks, Router::new()).await;
        // Nothing can listen on port 0.
        let closed = "127.0.0.1:0";
        let sources = format!(
            "{},http://{stage},{stage},{refusing},{silent},{cut},{wrong}",
            other.ports()["http"].address
        );
        let queriers = format!("{},{closed}", other.ports()["grpc"].address);
        let mut command = guarded("own");
        let process =
            Running::start(command.env(SOURCES, sources).env("VIVACE_QUERY_FRONTEND_QUERIERS", queriers))
                .await;

        let ask = http().get(format!("http://{}{PATH}", process.ports()["http"].address));
        let ask = ask.bearer_auth(&secret);
        // On a busy machine, others than the silent one may be late, too.
        let found = loop {
            let found: Value = ask.try_clone().unwrap().send().await.unwrap().json().await.unwrap();
            if found.to_string().matches("no answer in time").count() <= 2 {
                break found;
            }
            sleep(Duration::from_millis(200)).await;
        };
        assert_eq!(found["tenants"][0]["receivedSpans"], 3 + 5, "{found}");
        assert_eq!(found["backlog"], json!({"blocks": 7, "seconds": 60}));
        assert_eq!(found["queryableSeconds"], json!({"p50": 0.5, "p99": 0.99}));
        assert_eq!(found["repairs"], json!([{"reason": "cut", "count": 6}]));
        assert_has(&found["refusals"], &json!({"what": "spans", "reason": "rate_limited", "count": 2}));
        assert_has(&found["refusals"], &json!({"what": "queries", "reason": "busy", "count": 8}));
        assert_has(&found["caches"], &json!({"name": "memcached", "hits": 9, "misses": 1, "bytes": null}));
        for (address, why) in [
            (silent, "no answer in time"),
            (cut, "it answers with"),
            (wrong, "it answers 404"),
            (refusing, "it answers 401"),
        ] {
            assert!(found["missing"].to_string().contains(&format!("{address} ({why}")), "{found}");
            assert!(problem(&found, "process").contains(&format!("{address} ({why}")), "{found}");
        }

        assert!(problem(&found, "queriers").starts_with("Queries have only 1 of 2 queriers"), "{found}");
        assert!(problem(&found, "store").ends_with(&format!("{stage}.")), "{found}");
        assert_eq!(found["problems"].as_array().unwrap().len(), 3, "{found}");
    };
    timeout(LIMIT, Box::pin(check)).await.expect("it takes some seconds");
}

#[tokio::test]
async fn behind_a_proxy_tenants_do_not_see_each_other_unless_it_is_switched_on() {
    let check = async {
        for (enabled, status) in [("", 403), ("true", 200)] {
            let data = tempfile::tempdir().unwrap();
            let mut command = vivace(data.path());
            command
                .env("VIVACE_MULTITENANCY_ENABLED", "true")
                .env("VIVACE_ACCESS_TENANT_HEADER_TRUSTED", "true")
                .env("VIVACE_QUERY_FRONTEND_STATUS_ENABLED", enabled);
            assert_eq!(Running::start(&mut command).await.get(PATH).await.unwrap().status(), status);
        }
    };
    timeout(LIMIT, Box::pin(check)).await.expect("it takes a second");
}
