//! A client of the routes that asks about a time range, and builders of the spans in it.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};
use vivace_access::Mask;
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::{ResourceSpans, Span, TracesData};
use vivace_query::Config;
use vivace_sample::Shop;
use vivace_testkit::numbered_span;
use vivace_traceql_evaluation::VisibleSpans;

use crate::{Fixture, NOW, Options, TRACE, home};

pub const S: u64 = 1_000_000_000;
/// When the spans of these tests begin.
pub const BEGIN: u64 = NOW.0 - 600 * S;

/// Somebody who asks about a time range.
pub struct Caller {
    pub fixture: Fixture,
    pub range: Range<u64>,
    pub mask: Option<&'static str>,
}

impl Caller {
    /// With these blocks, and these spans in the log.
    pub async fn new(config: Config, blocks: &[TracesData], recent: TracesData) -> Self {
        Self::with(Options { config, ..Options::default() }, blocks, recent).await
    }

    pub async fn with(options: Options, blocks: &[TracesData], recent: TracesData) -> Self {
        let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..options.querier.clone() };
        let fixture = Fixture::new(Options { querier, ..options }).await;
        for block in blocks {
            fixture.append(home(), &[TracesData::default()]).await;
            fixture.ingest(home(), 1, block).await;
        }
        fixture.append(home(), &[recent]).await;
        fixture.refresh().await;
        Self { fixture, range: BEGIN..NOW.0, mask: None }
    }

    pub async fn of_block(resource_spans: Vec<ResourceSpans>) -> Self {
        Self::new(Config::default(), &[TracesData { resource_spans }], TracesData::default()).await
    }

    /// Traces of the shop, each with parts in two blocks and in the log. The range leaves some out at both ends.
    pub async fn of_shop() -> Self {
        let trace_interval = Duration::from_secs(1);
        let mut shop =
            Shop::new(vivace_sample::Options { start: BEGIN, trace_interval, ..Default::default() });
        let mut parts: [TracesData; 3] = Default::default();
        for (number, spans) in (0..60).flat_map(|_| shop.next_trace().resource_spans).enumerate() {
            parts[number % 3].resource_spans.push(spans);
        }
        let [first, second, recent] = parts;
        let caller = Self::new(Config::default(), &[first, second], recent).await;
        Self { range: BEGIN + 3 * S + 7..BEGIN + 50 * S, ..caller }
    }

    pub async fn respond(&self, path: &str) -> axum::response::Response {
        let Range { start, end } = self.range;
        let mut request =
            Request::get(format!("{path}&start={start}&end={end}")).body(Body::empty()).unwrap();
        if let Some(mask) = self.mask {
            request.extensions_mut().insert(Mask(Arc::new(VisibleSpans::parse(mask).unwrap())));
        }
        self.fixture.send(request).await
    }

    pub async fn send(&self, path: &str) -> (u16, String) {
        let (head, body) = self.respond(path).await.into_parts();
        assert_eq!(head.headers.contains_key("server-timing"), head.status == 200, "{path}");
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), String::from_utf8(body.into()).unwrap())
    }

    pub async fn get(&self, path: &str) -> Json {
        let (status, body) = self.send(path).await;
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }

    /// What a keyword search means.
    pub async fn resolve(&self, text: &str) -> Json {
        let Range { start, end } = self.range;
        let path = format!("/api/search/resolve?start={start}&end={end}&q={}", encoded(text));
        let response = self.fixture.get(&path, &[]).await;

        assert_eq!(response.status, 200, "{text}: {}", response.text());
        response.json()
    }

    /// Follows the link "Why?" of a change.
    pub async fn explanation_of(&mut self, change: &Json) -> Json {
        let question = change["explain"].as_object().unwrap();
        let parameters =
            question.iter().map(|(name, value)| format!("{name}={}", encoded(value.as_str().unwrap())));
        let seconds = |name: &str| question[name].as_str().unwrap().parse::<u64>().unwrap() * S;

        self.range = seconds("start")..seconds("end");
        self.get(&format!("/api/explain?{}", Vec::from_iter(parameters).join("&"))).await
    }

    /// Whether the answer says that its roles may be out of date.
    pub async fn roles_may_lag(&self, path: &str) -> bool {
        let response = self.respond(path).await;
        assert_eq!(response.status(), 200, "{path}");
        response.headers().contains_key("x-vivace-roles-may-lag")
    }

    /// The only value of a metrics query.
    pub async fn measure(&self, query: &str) -> f64 {
        let answer = self.get(&format!("/api/metrics/query?q={}", encoded(query))).await;
        answer["series"][0]["value"].as_f64().unwrap_or_default()
    }

    /// The spans that a search query finds.
    pub async fn count(&self, query: &str) -> u64 {
        self.measure(&format!("{query} | count_over_time()")).await as u64
    }

    /// Gives or undoes an answer.
    pub async fn post(&self, path: &str, body: &Json) -> Json {
        let request = Request::post(path).header("content-type", "application/json");
        let request = request.body(Body::from(body.to_string())).unwrap();
        let (head, body) = self.fixture.send(request).await.into_parts();

        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        assert_eq!(head.status, 200, "{body:?}");
        serde_json::from_slice(&body).unwrap()
    }

    /// Ignores the error of the range that has this message.
    pub async fn ignore(&self, message: &str) -> Json {
        let errors = self.get("/api/metrics/errors?").await;
        let group = list(&errors, "groups").iter().find(|group| group["message"] == message);
        let group = group.unwrap_or_else(|| panic!("{errors}"));

        let body = json!({"action": "ignore", "service": group["service"], "errorKind": group["kind"]});
        self.post("/api/answer", &body).await
    }
}

pub fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

pub fn list<'a>(of: &'a Json, name: &str) -> &'a [Json] {
    of[name].as_array().unwrap()
}

pub fn texts<'a>(of: &'a [Json], name: &str) -> Vec<&'a str> {
    of.iter().map(|item| item[name].as_str().unwrap()).collect()
}

/// Removes the costs, and the examples, which a scan chooses differently.
pub fn without_examples(mut answer: Json) -> Json {
    answer["metrics"].take();
    for series in answer["series"].as_array_mut().into_iter().flatten() {
        series["exemplars"].take();
    }
    for group in answer["groups"].as_array_mut().into_iter().flatten() {
        assert!(group["traceID"].take().is_string() && group["spanID"].take().is_string(), "{group}");
    }
    answer
}

/// A span that takes as many milliseconds as its id says. The parent 0 is none.
pub fn span(id: u64, parent: u64, kind: i32, attributes: Vec<KeyValue>) -> Span {
    Span {
        trace_id: TRACE.to_vec(),
        kind,
        start_time_unix_nano: BEGIN + id,
        end_time_unix_nano: BEGIN + id + id * 1_000_000,
        attributes,
        ..numbered_span(id, parent, "work")
    }
}

/// A different word for each number. It has no digit, so it is taken for no id.
pub fn word(number: u64) -> String {
    number.to_string().bytes().map(|digit| char::from(digit - b'0' + b'k')).collect()
}
