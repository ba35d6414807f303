//! Refused senders show in the status with their cause, and only to those who may know of them.

use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use vivace_access::{Verb, new_entry};
use vivace_model::TenantId;

use crate::running::{Running, http, vivace};

const TRACES: &str = "/v1/traces";
const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

fn request(process: &Running, method: Method, port: &str, path: &str) -> RequestBuilder {
    http().request(method, format!("http://{}{path}", process.ports()[port].address))
}

/// Each cause that a route of the status lists, with its count and detail.
async fn listed(process: &Running, route: &str, secret: &str) -> Vec<String> {
    let request = request(process, Method::GET, "http", &format!("/api/status/{route}"));
    let answer: Value = request.bearer_auth(secret).send().await.unwrap().json().await.unwrap();

    let mut lines = Vec::new();
    for entry in answer["refusedSenders"].as_array().unwrap() {
        let [cause, detail] = ["cause", "detail"].map(|field| entry[field].as_str().unwrap_or_default());
        assert_eq!(entry["harmless"], cause == "other_signal");
        lines.push(format!("{} {cause} {detail}", entry["count"]).trim_end().to_owned());
    }
    lines
}

#[tokio::test]
async fn each_mistake_is_listed_with_its_cause() {
    let data = tempfile::tempdir().unwrap();
    let process =
        Running::start(vivace(data.path()).env("VIVACE_DISTRIBUTOR_CORS_ORIGINS", "http://a.test")).await;
    for port in ["otlp_grpc", "otlp_http"] {
        for mistake in [
            request(&process, Method::GET, port, "/favicon.ico"),
            request(&process, Method::POST, port, "/traces?key=secret"),
            request(&process, Method::POST, "http", TRACES),
            request(&process, Method::POST, "http", "/").header("content-type", "application/x-protobuf"),
            request(&process, Method::PUT, port, TRACES),
            request(&process, Method::POST, port, TRACES).header("content-type", "text/plain"),
            request(&process, Method::OPTIONS, port, TRACES).header("origin", "http://a.test"),
            request(&process, Method::OPTIONS, port, TRACES).header("origin", "http://b.test"),
            request(&process, Method::POST, port, TRACES)
                .header("origin", "http://a.test")
                .header("host", "c.test"),
            request(&process, Method::POST, port, "/v1/metrics"),
        ] {
            mistake.send().await.unwrap();
        }
        http().post(format!("https://{}", process.ports()[port].address)).send().await.unwrap_err();
    }

    let expected = [
        "2 unknown_path /traces",
        "4 query_port",
        "2 method PUT",
        "2 content_type text/plain",
        "2 origin http://b.test",
        "2 host c.test",
        "2 unexpected_tls",
        "2 other_signal /v1/metrics",
    ];
    assert_eq!(listed(&process, "refusals", "").await, expected);
    assert_eq!(listed(&process, "overview", "").await, expected);
}

#[tokio::test]
async fn a_tenant_sees_details_only_of_senders_with_its_credentials() {
    let data = tempfile::tempdir().unwrap();
    let tenants: [TenantId; 2] = ["shop", "bank"].map(|name| name.parse().unwrap());
    let mut entries = String::new();
    let [shop, masked, bank, operator] = [
        new_entry("shop", &tenants[..1], &Verb::ALL, None),
        new_entry("masked", &tenants[..1], &[Verb::Read], Some("{ name = \"a\" }")),
        new_entry("bank", &tenants[1..], &Verb::ALL, None),
        new_entry("operator", &["all".parse().unwrap()], &Verb::ALL, None),
    ]
    .map(|created| {
        let (secret, entry) = created.unwrap();
        entries.push_str(&entry);
        secret
    });
    let file = data.path().join("credentials.yaml");
    std::fs::write(&file, entries).unwrap();

    let mut command = vivace(&data.path().join("data"));
    command
        .env("VIVACE_MULTITENANCY_ENABLED", "true")
        .env("VIVACE_ACCESS_MODES", "tokens")
        .env("VIVACE_ACCESS_CREDENTIALS_FILE", file);
    let process = Running::start(&mut command).await;

    request(&process, Method::POST, "otlp_http", "/of-shop").bearer_auth(&shop).send().await.unwrap();
    for impostor in [
        request(&process, Method::POST, "otlp_grpc", TRACES),
        request(&process, Method::POST, "otlp_http", EXPORT).header("content-type", "application/grpc"),
        request(&process, Method::POST, "otlp_http", TRACES).bearer_auth("guessed"),
        request(&process, Method::POST, "otlp_http", TRACES).bearer_auth(&shop),
        request(&process, Method::OPTIONS, "otlp_http", TRACES).header("origin", "http://b.test"),
        request(&process, Method::POST, "http", TRACES).bearer_auth(&shop),
        // The guard admits this path without credentials.
        request(&process, Method::POST, "otlp_http", "/live"),
    ] {
        impostor.header(TenantId::HEADER, "bank").send().await.unwrap();
    }

    let anonymous = "1 query_port, 1 origin, 2 missing_credentials, 1 invalid_credentials, 1 forbidden";
    for (secret, own) in [(&shop, "1 unknown_path /of-shop, "), (&masked, "1 unknown_path, "), (&bank, "")] {
        assert_eq!(listed(&process, "refusals", secret).await.join(", "), format!("{own}{anonymous}"));
    }
    assert_eq!(
        listed(&process, "overview", &operator).await,
        [
            "1 unknown_path /of-shop",
            "1 query_port",
            "1 origin http://b.test",
            "2 missing_credentials",
            "1 invalid_credentials",
            "1 forbidden"
        ]
    );
}

#[tokio::test]
async fn with_logins_only_named_origins_may_use_those_of_their_visitors() {
    let data = tempfile::tempdir().unwrap();
    let file = data.path().join("credentials.yaml");
    std::fs::write(&file, new_entry("operator", &[], &Verb::ALL, None).unwrap().1).unwrap();

    let mut command = vivace(&data.path().join("data"));
    command
        .env("VIVACE_DISTRIBUTOR_CORS_ORIGINS", "*,http://a.test")
        .env("VIVACE_ACCESS_MODES", "tokens")
        .env("VIVACE_ACCESS_CREDENTIALS_FILE", file);
    let process = Running::start(&mut command).await;

    for (origin, is_trusted) in [("http://a.test", true), ("http://b.test", false)] {
        let preflight = request(&process, Method::OPTIONS, "otlp_http", TRACES).header("origin", origin);
        let response = preflight.send().await.unwrap();
        assert_eq!(response.headers()["access-control-allow-origin"], origin);
        assert_eq!(response.headers().contains_key("access-control-allow-credentials"), is_trusted);
    }
}
