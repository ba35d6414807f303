//! A process with access control and several tenants, and what it answers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use reqwest::{Client, Method, StatusCode, Url};
use serde_json::Value;

use super::requests::Request;
use crate::running::{Port, Running, http, vivace};

/// Headers that are not the same each time: the time, and offsets, which all tenants share (docs/guides/security.md).
const CHANGING: [&str; 2] = ["date", "x-vivace-complete-through"];
/// Timers that would change an answer, or its costs, if the machine is slow enough to reach them.
const TIMERS: [&str; 5] = [
    "VIVACE_INGESTER_BLOCK_AGE_MAX",
    "VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT",
    "VIVACE_QUERIER_LOG_END_WAIT",
    "VIVACE_QUERIER_OWNER_TIMEOUT",
    "VIVACE_QUERIER_OWNER_WAIT",
];
/// How a request over gRPC is refused whose caller is not known.
const UNAUTHENTICATED: &str = "16";

/// Runs until it is stopped or dropped.
pub(crate) struct Process {
    running: Running,
    ports: BTreeMap<String, Port>,
    client: Client,
}

/// An answer, without what changes each time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    headers: BTreeMap<String, String>,
    /// Of a stream, the last message: others report its progress.
    pub(crate) text: String,
}

impl Answer {
    /// Whether it says that the caller is not known.
    pub(crate) fn is_refused(&self) -> bool {
        let status = self.headers.get("grpc-status").map(String::as_str);
        self.status == StatusCode::UNAUTHORIZED || status == Some(UNAUTHENTICATED)
    }
}

impl Process {
    /// Starts it with the data and the credentials in this folder, and waits until it is ready.
    pub(crate) async fn start(folder: &Path) -> Self {
        let mut command = vivace(&folder.join("data"));
        command
            .envs(TIMERS.map(|name| (name, "1h")))
            .env("VIVACE_MULTITENANCY_ENABLED", "true")
            .env("VIVACE_ACCESS_MODES", "tokens")
            .env("VIVACE_ACCESS_CREDENTIALS_FILE", folder.join("credentials.yaml"))
            .env("VIVACE_QUERY_FRONTEND_MCP_ENABLED", "true")
            // So that the metrics-generator runs. Nothing listens there.
            .env("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", "http://127.0.0.1:1/api/v1/write");
        let running = Running::start(&mut command).await;
        let mut process = Self { ports: running.ports(), running, client: http() };
        // The first refusal has a line of its own, which comes after those of the start.
        let request = Request { path: "/metrics".into(), ..Request::default() };
        assert!(process.ask("http", &request, None).await.is_refused());
        while !process.running.log().contains("requests without access refused") {
            process.running.wait_a_moment().await;
        }
        process.ports = process.running.ports();
        process
    }

    /// Stops it as an operator does.
    pub(crate) async fn stop(mut self) {
        self.running.stop().await;
    }

    /// The routes of each port.
    pub(crate) fn routes(&self) -> BTreeMap<String, BTreeSet<String>> {
        self.ports.iter().map(|(name, port)| (name.clone(), port.routes.clone())).collect()
    }

    /// The answer of a port to a request, with this secret if the caller has one.
    pub(crate) async fn ask(&self, port: &str, request: &Request, secret: Option<&str>) -> Answer {
        let Request { path, parameters, body } = request;
        let mut url: Url = format!("http://{}{path}", self.ports[port].address).parse().unwrap();
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }
        let mut request = match body {
            None => self.client.get(url),
            Some((kind, body)) => self.client.post(url).header("content-type", *kind).body(body.clone()),
        };
        if let Some(secret) = secret {
            request = request.bearer_auth(secret);
        }
        let answer = request.send().await.unwrap();
        let (status, headers) = (answer.status(), answer.headers().clone());
        let headers = headers.iter().filter(|(name, _)| !CHANGING.contains(&name.as_str()));
        let headers = headers.map(|(name, value)| {
            (name.as_str().to_owned(), without_time(&String::from_utf8_lossy(value.as_bytes())))
        });
        let mut headers: BTreeMap<_, _> = headers.collect();
        let bytes = answer.bytes().await.unwrap();
        let is_stream = headers.get("content-type").is_some_and(|kind| kind.starts_with("application/grpc"));
        let text = if is_stream { last_message(&bytes) } else { &bytes };
        let mut text = String::from_utf8_lossy(text).into_owned();
        if path.ends_with("/status/receivers") {
            // Each process has ports of its own.
            text.retain(|letter| !letter.is_ascii_digit());
        }
        if path == "/api/mcp" {
            // Answers say when they were made.
            text.truncate(text.rfind("Complete through").unwrap_or(text.len()));
            headers.remove("content-length");
        }
        Answer { status, headers, text }
    }

    /// Sends traces as OTLP in JSON.
    pub(crate) async fn send(&self, secret: &str, traces: &Value) {
        let body = Some(("application/json", traces.to_string().into_bytes()));
        let request = Request { path: "/v1/traces".into(), body, ..Request::default() };
        let answer = self.ask("otlp_http", &request, Some(secret)).await;
        assert_eq!((answer.status, answer.text.as_str()), (StatusCode::OK, "{}"));
    }

    /// Sets limits of the tenant by the API.
    pub(crate) async fn change_limits(&self, secret: &str, limits: &Value) {
        let url = format!("http://{}/api/overrides", self.ports["http"].address);
        let request = self.client.request(Method::PATCH, url).bearer_auth(secret).body(limits.to_string());
        let answer = request.send().await.unwrap();
        assert_eq!(answer.status(), StatusCode::OK, "{}", answer.text().await.unwrap());
    }
}

/// A header without the processor time that the answer took.
fn without_time(header: &str) -> String {
    let Some((before, rest)) = header.split_once("cpu;dur=") else { return header.to_owned() };
    format!("{before}{}", rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

fn last_message(mut stream: &[u8]) -> &[u8] {
    let mut last = &[][..];
    while let Some(([_, length @ ..], rest)) = stream.split_first_chunk::<5>() {
        (last, stream) = rest.split_at(u32::from_be_bytes(*length) as usize);
    }
    last
}
