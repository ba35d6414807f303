//! Tests of the endpoint for agents. Each answer of a tool is checked for its size and its marking.

mod bounds;
mod links;
mod protocol;
mod queries;
mod traces;
mod why;

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use serde_json::{Value as Json, json};
use vivace_proto::otlp::trace::{ResourceSpans, Span, Status, TracesData};
use vivace_testkit::{attribute, numbered_span, of_service};

use super::fixture::{Fixture, HttpResponse, NOW, Options, TRACE, home};
use crate::Config;
use crate::mcp::{ANSWER_BYTES_MAX, PATH};

const MS: u64 = 1_000_000;
/// When the spans of these tests begin: 2026-05-28T20:16:40Z.
const BEGIN: u64 = NOW.0 - 600_000 * MS;

/// A request with a message, as clients send it.
pub(super) fn request(method: &str, params: &Json) -> Request<Body> {
    let message = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let request = Request::post(PATH).header("host", "vivace.tracing.svc:3200");
    request.header("content-type", "application/json").body(message.to_string().into()).unwrap()
}

pub(super) fn tool_request(tool: &str, arguments: &Json) -> Request<Body> {
    request("tools/call", &json!({"name": tool, "arguments": arguments}))
}

fn enabled() -> Options {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    Options { config: Config { mcp_enabled: true, ..Config::default() }, querier, ..Options::default() }
}

/// A client of the endpoint.
struct Agent(Fixture);

impl Agent {
    async fn of(resource_spans: Vec<ResourceSpans>) -> Self {
        Self::with(enabled(), resource_spans).await
    }

    async fn with(options: Options, resource_spans: Vec<ResourceSpans>) -> Self {
        let fixture = Fixture::new(options).await;
        fixture.append(home(), &[TracesData::default()]).await;
        fixture.ingest(home(), 1, &TracesData { resource_spans }).await;
        fixture.refresh().await;
        Self(fixture)
    }

    async fn send(&self, request: Request<Body>) -> HttpResponse {
        let (head, body) = self.0.send(request).await.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        HttpResponse { status: head.status, headers: head.headers, body }
    }

    async fn result(&self, method: &str, params: Json) -> Json {
        let mut answer = self.send(request(method, &params)).await.json();
        assert!(answer["result"].is_object(), "{answer}");
        answer["result"].take()
    }

    /// The text of an answer, or of an error.
    async fn try_call(&self, tool: &str, arguments: Json) -> Result<String, String> {
        let result = self.result("tools/call", json!({"name": tool, "arguments": arguments})).await;
        let text = result["content"][0]["text"].as_str().unwrap().to_owned();
        assert!(text.len() <= ANSWER_BYTES_MAX, "{tool}: {} bytes", text.len());
        for line in text.lines() {
            let marks: String = line.matches(['«', '»']).collect();
            assert_eq!(marks.replace("«»", ""), "", "{line}");
        }
        if result["isError"] == true { Err(text) } else { Ok(text) }
    }

    async fn call(&self, tool: &str, arguments: Json) -> String {
        self.try_call(tool, arguments).await.unwrap()
    }
}

/// The lines of an answer between its title and its notes.
fn lines(answer: &str) -> Vec<&str> {
    answer.lines().skip(1).take_while(|line| *line != "--").collect()
}

/// The offset with which an answer says to go on.
fn next_offset(answer: &str) -> Option<usize> {
    let (_, notes) = answer.split_once("\n--\n").unwrap();
    Some(notes.split_once("go on with offset=")?.1.split('.').next().unwrap().parse().unwrap())
}

/// A span of the fixture's trace; times in milliseconds. A parent of 0 is none.
fn span(id: u64, parent: u64, name: &str, start: u64, end: u64) -> Span {
    Span {
        trace_id: TRACE.to_vec(),
        start_time_unix_nano: BEGIN + start * MS,
        end_time_unix_nano: BEGIN + end * MS,
        ..numbered_span(id, parent, name)
    }
}

fn failed(span: Span, message: &str) -> Span {
    Span { status: Some(Status { code: 2, message: message.into() }), ..span }
}

/// One order: three queries, then a payment that fails, and a mail that nobody waits for.
fn order() -> Vec<ResourceSpans> {
    let query = |id, start| Span {
        kind: 3,
        attributes: vec![attribute("db.system", "postgresql")],
        ..span(id, 1, "SELECT", start, start + 50)
    };
    let shop = vec![
        failed(Span { kind: 2, ..span(1, 0, "POST /order", 0, 1000) }, "no payment"),
        query(2, 10),
        query(3, 60),
        query(4, 110),
        span(6, 1, "mail", 990, 2000),
    ];
    let charge = failed(Span { kind: 2, ..span(5, 1, "charge", 200, 900) }, "card declined");
    vec![of_service("shop", shop), of_service("payment", vec![charge])]
}
