//! Sends requests to every route and every stream of the API, and checks that nobody gets a byte that is not for them:
//! nothing of other tenants, and nothing that a mask hides. A new route fails this test until it has an example.

mod hints;
mod jaeger;
mod mcp_tools;
mod required_messages;

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::response::Parts;
use axum::http::{HeaderValue, Method, Request, header};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use vivace_access::{Access, Config as AccessConfig, Mode, Port, Surroundings, Verb, new_entry};
use vivace_log::NewRecord;
use vivace_model::TenantId;
use vivace_proto::otlp::common::{InstrumentationScope, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::span::{Event, Link};
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_proto::tempopb::{
    QueryInstantRequest, QueryRangeRequest, SearchRequest, SearchTagValuesRequest, SearchTagsRequest,
};
use vivace_testkit::{array_value, attribute, map_value};

use super::fixture::{Fixture, NOW, Options, PARTITIONS, SPANS, TRACE, TRACE_HEX, home};
use crate::Config;
use crate::tempo::paths;

/// The start of everything that spans say, by who may see it.
const SHOWN: &str = "shown-";
const HIDDEN: &str = "hidden-";
const FOREIGN: &str = "foreign-";
const MARKS: [&str; 3] = [SHOWN, HIDDEN, FOREIGN];

/// Who asks, and the marks that they must find where there are any. All others must not be in any answer.
const CALLERS: [(&str, &str, Option<&str>, &[&str]); 3] = [
    ("all-of-one", "one", None, &[SHOWN, HIDDEN]),
    ("some-of-one", "one", Some("{ resource.team = \"shown-team\" }"), &[SHOWN]),
    ("other", "two", None, &[FOREIGN]),
];

/// Two spans, each with a text of this mark wherever a span can have one.
fn marked(mark: &str, place: &str, number: u8) -> ResourceSpans {
    let note = || vec![attribute("note", format!("{mark}{place}")), attribute(&format!("{mark}key"), "x")];
    let start = NOW.0 - 100_000_000_000 + u64::from(number) * 1_000_000;
    let event =
        Event { time_unix_nano: start, name: format!("{mark}event"), attributes: note(), ..Event::default() };
    let link = Link { trace_id: vec![9; 16], span_id: vec![9; 8], attributes: note(), ..Link::default() };
    let call = ["session.id", "user.id", "llm.model_name", "input.value"]
        .map(|key| attribute(key, format!("{mark}llm")));
    let span = |number: u8, parent: Option<u8>| Span {
        trace_id: TRACE.to_vec(),
        span_id: vec![number; 8],
        parent_span_id: parent.map_or_else(Vec::new, |parent| vec![parent; 8]),
        name: format!("{mark}name"),
        start_time_unix_nano: start,
        end_time_unix_nano: start + 1000,
        trace_state: format!("{mark}state=1"),
        attributes: note().into_iter().chain(call.clone()).collect(),
        events: vec![event.clone()],
        links: vec![link.clone()],
        status: Some(Status { code: 2, message: format!("{mark}status") }),
        ..Span::default()
    };
    let scope = InstrumentationScope {
        name: format!("{mark}scope"),
        version: format!("{mark}version"),
        attributes: note(),
        ..InstrumentationScope::default()
    };
    let mut attributes = note();
    attributes.extend([attribute("service.name", "shop"), attribute("team", format!("{mark}team"))]);
    // A hidden span is the root of all others.
    let first = span(number, (number > 1).then_some(1));
    let scope_spans = ScopeSpans {
        scope: Some(scope),
        spans: vec![first, span(number + 1, Some(number))],
        schema_url: format!("https://{mark}schema"),
    };
    ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![scope_spans],
        schema_url: format!("https://{mark}schema"),
    }
}

/// A span with as few messages as OTLP allows. Its resource has these attributes, or is absent.
fn bare(attributes: Vec<KeyValue>, number: u8) -> ResourceSpans {
    let absent = |key: &str| KeyValue { key: key.into(), ..KeyValue::default() };
    let nested = array_value([map_value(vec![absent("inner")])]);
    let own = vec![absent("absent"), attribute("nested", nested)];
    let span = Span {
        trace_id: TRACE.to_vec(),
        span_id: vec![number; 8],
        parent_span_id: vec![1; 8],
        start_time_unix_nano: NOW.0 - 90_000_000_000,
        events: vec![Event { attributes: own.clone(), ..Event::default() }],
        attributes: own,
        ..Span::default()
    };
    ResourceSpans {
        resource: (!attributes.is_empty()).then(|| Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { spans: vec![span], ..ScopeSpans::default() }],
        ..ResourceSpans::default()
    }
}

/// A trace of the same id for both tenants, partly in a block and partly in the log. What is hidden in it also says
/// `more`.
async fn filled(more: &str) -> Fixture {
    let config = Config { multi_tenant_queries_enabled: true, mcp_enabled: true, ..Config::default() };
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let fixture = Fixture::new(Options { config, querier, multitenancy: true, ..Options::default() }).await;
    let spans = |tenant: &str, place: &str, number: u8| TracesData {
        resource_spans: match tenant {
            "one" => vec![
                marked(&format!("{HIDDEN}{more}"), place, number),
                marked(SHOWN, place, number + 2),
                bare(Vec::new(), number + 4),
                bare(vec![attribute("team", format!("{SHOWN}team"))], number + 5),
                // One id for spans of all marks, for the route of single spans.
                marked(&format!("{HIDDEN}{more}"), place, number + 7),
                marked(SHOWN, place, number + 7),
            ],
            _ => vec![marked(FOREIGN, place, number), marked(FOREIGN, place, number + 7)],
        },
    };
    let mut records = Vec::new();
    for (number, name) in ["one", "two"].into_iter().enumerate() {
        let tenant: TenantId = name.parse().unwrap();
        fixture.ingest_as(home(), PARTITIONS, &tenant, 1, &spans(name, "block", 1)).await;
        let record = |traces: &TracesData| NewRecord {
            partition: home(),
            key: None,
            headers: vec![(TenantId::HEADER.to_owned(), name.to_owned().into())],
            value: traces.encode_to_vec().into(),
        };
        // The blocks stand for the first records.
        records.insert(number, record(&TracesData::default()));
        records.push(record(&spans(name, "recent", 11)));
    }
    fixture.log.append(SPANS, records).await.unwrap();
    fixture.refresh().await;
    fixture
}

fn query(text: &str) -> String {
    format!("q={}", utf8_percent_encode(text, NON_ALPHANUMERIC))
}

/// Requests for a route, and whether their answers have texts of spans.
fn examples(path: &str) -> (bool, Vec<String>) {
    const SEARCHES: [&str; 4] = [
        "{}",
        "{ status = error } | select(.note, resource.note, event.note, event:name, link.note, statusMessage)",
        "{} >> {}",
        "{} | by(name) | count() > 0",
    ];
    const SERIES: [&str; 4] = [
        "{} | rate() by (.note)",
        "{} | count_over_time() by (name, resource.note)",
        "{} | compare({ status = error }, 100)",
        "({} | rate() by (name)) * 2",
    ];
    let of = |queries: &[&str], more: &str| -> Vec<String> {
        queries.iter().map(|text| format!("{path}?{}{more}", query(text))).collect()
    };
    let values = |tags: &[&str]| -> Vec<String> {
        tags.iter().map(|tag| path.replace("{*tag}", &format!("{tag}/values"))).collect()
    };
    let range = format!("&start={}&end={}", NOW.0 / 1_000_000_000 - 600, NOW.0 / 1_000_000_000);
    match path {
        "/api/echo" | "/api/status/buildinfo" | "/api/status/services" | "/status/services" => {
            (false, vec![path.to_owned()])
        }
        // They have tests of their own, in which something is saved.
        "/api/saved/views" | "/api/saved/traces" => (false, vec![path.to_owned()]),
        "/api/trace-file" | "/api/saved/alerts" | "/api/saved/alerts/preview" => (false, Vec::new()),
        // It takes POST, and has a test of its own.
        "/api/v2/traces/diff" => (true, Vec::new()),
        "/api/traces/{id}" => (true, vec![path.replace("{id}", TRACE_HEX)]),
        "/api/v2/traces/{id}" => {
            let path = path.replace("{id}", TRACE_HEX);
            (true, vec![path.clone(), format!("{path}?{}", query("{ duration > 0s }"))])
        }
        "/api/search" => {
            (true, [of(&SEARCHES, "&spss=100"), of(&SEARCHES, "&spss=100&order=slowest")].concat())
        }
        "/api/search/tags" | "/api/v2/search/tags" => {
            let filtered = format!("{path}?{}", query("{ status = error && }"));
            (true, vec![path.to_owned(), filtered])
        }
        "/api/search/tag/{*tag}" => {
            (true, values(&["note", "resource.note", "span.note", "name", "statusMessage"]))
        }
        "/api/v2/search/tag/{*tag}" => {
            let scoped = ["resource.note", "event.note", "link.note", "instrumentation.note", "event:name"];
            (true, [values(&[".note", "name", "statusMessage"]), values(&scoped)].concat())
        }
        "/api/plan/{*route}" => {
            let routes = ["search", "v2/search/tags", "v2/search/tag/.note/values", "metrics/errors"];
            (false, routes.map(|route| path.replace("{*route}", route)).to_vec())
        }
        "/api/metrics/query_range" | "/api/metrics/query" => (true, of(&SERIES, &range)),
        _ => [super::outlines::examples, super::views::examples]
            .into_iter()
            .find_map(|examples| examples(path))
            .unwrap_or_else(|| panic!("{path}: give it an example, so that this test checks who sees what")),
    }
}

/// The calls of a service, by its definition.
fn calls(definition: &str) -> Vec<&str> {
    let calls = definition.lines().filter_map(|line| line.trim().strip_prefix("rpc "));
    calls.map(|call| call.split('(').next().unwrap()).collect()
}

/// The message of an example for a stream.
fn message(call: &str) -> Vec<u8> {
    let text = |text: &str| text.to_owned();
    let (start, end) = (NOW.0 - 600_000_000_000, NOW.0);
    let query = text("{} | rate() by (name)");
    match call {
        "Search" => {
            let query = text("{} | select(.note)");
            SearchRequest { query, spans_per_span_set: 100, ..SearchRequest::default() }.encode_to_vec()
        }
        "SearchTags" | "SearchTagsV2" => SearchTagsRequest::default().encode_to_vec(),
        "SearchTagValues" => {
            SearchTagValuesRequest { tag_name: text("note"), ..Default::default() }.encode_to_vec()
        }
        "SearchTagValuesV2" => {
            SearchTagValuesRequest { tag_name: text(".note"), ..Default::default() }.encode_to_vec()
        }
        "MetricsQueryRange" => QueryRangeRequest { query, start, end, ..Default::default() }.encode_to_vec(),
        "MetricsQueryInstant" => QueryInstantRequest { query, start, end }.encode_to_vec(),
        _ => panic!("{call}: give it an example here, so that this test checks who sees what"),
    }
}

/// The port of the API with its guard.
struct Guarded {
    fixture: Fixture,
    access: Access,
    secrets: BTreeMap<&'static str, String>,
}

impl Guarded {
    /// With `more` in all that is hidden.
    async fn new(more: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let credentials_file = folder.path().join("credentials.yaml");
        let (mut file, mut secrets) = (String::new(), BTreeMap::new());
        for (name, tenant, mask, _) in CALLERS {
            let (secret, entry) = new_entry(name, &[tenant.parse().unwrap()], &[Verb::Read], mask).unwrap();
            file.push_str(&entry);
            secrets.insert(name, secret);
        }
        std::fs::write(&credentials_file, file).unwrap();
        let config = AccessConfig { modes: vec![Mode::Tokens], credentials_file, ..AccessConfig::default() };
        let surroundings = Surroundings { multitenancy_enabled: true, ..Surroundings::default() };
        let access = Access::open(config, surroundings).await.unwrap();
        let mut fixture = filled(more).await;
        fixture.router = access.serve(fixture.routes.clone());
        Self { fixture, access, secrets }
    }

    /// Status and text of an answer. An error of gRPC has no text.
    async fn ask(&self, port: Port, request: Request<Body>, caller: Option<&str>) -> (u16, String) {
        let (head, body) = self.send(port, request, caller).await;
        let headers = format!("{:?}", head.headers);
        (head.status.as_u16(), headers + &String::from_utf8_lossy(&body))
    }

    async fn send(&self, port: Port, request: Request<Body>, caller: Option<&str>) -> (Parts, Bytes) {
        let (mut head, body) = request.into_parts();
        if let Some(caller) = caller {
            let value = format!("Bearer {}", self.secrets[caller]).parse().unwrap();
            head.headers.insert(header::AUTHORIZATION, value);
        }
        let guard = self.access.guard(port).unwrap();
        let response = match guard.admit(&mut head).await {
            Ok(()) => self.fixture.send(Request::from_parts(head, body)).await,
            Err(refusal) => refusal,
        };
        let (head, body) = response.into_parts();
        (head, axum::body::to_bytes(body, usize::MAX).await.unwrap())
    }

    /// Checks one request for every caller.
    async fn check(&self, name: &str, has_spans: bool, request: impl Fn() -> Request<Body>) {
        for (caller, _, _, seen) in CALLERS {
            let (status, answer) = self.ask(Port::Http, request(), Some(caller)).await;
            assert_eq!(status, 200, "{name} for {caller}: {answer}");
            for mark in MARKS {
                let expected = has_spans && seen.contains(&mark);
                assert_eq!(answer.contains(mark), expected, "{mark} in {name} for {caller}: {answer}");
            }
        }
    }
}

#[tokio::test]
async fn nobody_sees_what_is_not_for_them() {
    let guarded = Guarded::new("").await;
    for path in paths() {
        let (has_spans, examples) = examples(path);
        for example in examples {
            for accept in ["application/json", "application/protobuf", "application/x-ndjson"] {
                let request = || {
                    let request = Request::get(&example).header(header::ACCEPT, accept);
                    request.body(Body::empty()).unwrap()
                };
                guarded.check(&example, has_spans, request).await;
                let (status, answer) = guarded.ask(Port::Http, request(), None).await;
                assert_eq!(status, 401, "{example} without credentials: {answer}");
            }
        }
    }
}

#[tokio::test]
async fn a_diff_shows_no_more_than_its_traces() {
    let guarded = Guarded::new("").await;
    let id = [2; 16];
    let mut other = bare(vec![attribute("team", format!("{SHOWN}team"))], 9);
    other.scope_spans[0].spans[0].trace_id = id.to_vec();
    let partition = vivace_model::partition_of(&id[..].try_into().unwrap(), PARTITIONS);
    let other = TracesData { resource_spans: vec![other] };
    guarded.fixture.ingest_as(partition, PARTITIONS, &"one".parse().unwrap(), 1, &other).await;
    guarded.fixture.refresh().await;
    let body = serde_json::json!({"base": {"traceId": hex::encode(id)}, "compare": {"traceId": TRACE_HEX}});
    for (caller, tenant, _, seen) in CALLERS {
        let request = Request::post("/api/v2/traces/diff").body(Body::from(body.to_string())).unwrap();
        let (status, answer) = guarded.ask(Port::Http, request, Some(caller)).await;
        let marks: Vec<_> = MARKS.into_iter().filter(|mark| answer.contains(mark)).collect();
        assert_eq!(
            (status, &marks[..]),
            if tenant == "one" { (200, seen) } else { (404, &[][..]) },
            "{answer}"
        );
    }
}

#[tokio::test]
async fn streams_show_no_more_than_routes() {
    let guarded = Guarded::new("").await;
    for call in calls(include_str!("../../../../proto/tempopb/tempo.proto")) {
        let request = || {
            let message = message(call);
            let mut frame = vec![0];
            frame.extend((message.len() as u32).to_be_bytes());
            frame.extend(message);
            let request = Request::post(format!("/tempopb.StreamingQuerier/{call}"));
            request.header(header::CONTENT_TYPE, "application/grpc").body(Body::from(frame)).unwrap()
        };
        guarded.check(call, true, request).await;
        // To a service of gRPC, what a browser asks beforehand would be a call.
        let preflight = || {
            let mut request = request();
            *request.method_mut() = Method::OPTIONS;
            let method = HeaderValue::from_static("POST");
            request.headers_mut().insert(header::ACCESS_CONTROL_REQUEST_METHOD, method);
            request
        };
        for port in [Port::Http, Port::Grpc] {
            for request in [request(), preflight()] {
                let (_, answer) = guarded.ask(port, request, None).await;
                assert!(answer.contains(r#""grpc-status": "16""#), "{call} without credentials: {answer}");
            }
        }
    }
}

#[tokio::test]
async fn answers_do_not_tell_whether_a_hidden_span_matches() {
    let guarded = Guarded::new("").await;
    let answer = async |note: &str| {
        let path = format!("/api/search?{}", query(&format!("{{ .note = \"{note}\" }}")));
        let request = Request::get(path).body(Body::empty()).unwrap();
        guarded.ask(Port::Http, request, Some("some-of-one")).await
    };
    let (status, of_hidden) = answer("hidden-block").await;
    assert_eq!(status, 200, "{of_hidden}");
    assert_eq!(of_hidden, answer("nowhere").await.1);
}

/// An answer without the time that it took.
fn without_time(answer: &str) -> String {
    let Some((before, rest)) = answer.split_once("cpu;dur=") else { return answer.to_owned() };
    format!("{before}{}", rest.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

#[tokio::test]
async fn no_answer_depends_on_how_much_hidden_spans_say() {
    let (short, long) = (Guarded::new("").await, Guarded::new(&"long-".repeat(500)).await);
    for example in paths().into_iter().flat_map(|path| examples(path).1) {
        // To the second caller, all of the other tenant is hidden.
        for caller in ["some-of-one", "other"] {
            let answer = async |guarded: &Guarded| {
                let request = Request::get(&example).body(Body::empty()).unwrap();
                let (status, answer) = guarded.ask(Port::Http, request, Some(caller)).await;
                assert_eq!(status, 200, "{example} for {caller}: {answer}");
                without_time(&answer)
            };
            assert_eq!(answer(&short).await, answer(&long).await, "{example} for {caller}");
        }
    }
}

#[tokio::test]
async fn callers_cannot_pose_as_stages() {
    let guarded = Guarded::new("").await;
    let definition = include_str!("../../../../proto/vivace/internal.proto");
    assert!(calls(definition).len() >= 4);
    for call in calls(definition) {
        for service in ["Querier", "Recent"] {
            for caller in [None, Some("all-of-one")] {
                let request = Request::post(format!("/vivace.internal.v2.{service}/{call}"));
                let (status, _) = guarded.ask(Port::Grpc, request.body(Body::empty()).unwrap(), caller).await;
                assert_eq!(status, 401, "{service}/{call}");
            }
        }
    }
}

#[tokio::test]
async fn other_tenants_and_hidden_roots_cannot_be_asked_for() {
    let guarded = Guarded::new("").await;
    let status = async |path: &str, caller: &str, tenant: &str| {
        let request = Request::get(path).header(TenantId::HEADER, tenant).body(Body::empty()).unwrap();
        guarded.ask(Port::Http, request, Some(caller)).await.0
    };
    assert_eq!(status("/api/search", "other", "two").await, 200);
    for tenant in ["one", "one|two", "two|one"] {
        assert_eq!(status("/api/search", "other", tenant).await, 403, "{tenant}");
    }
    for path in [
        format!("/api/search?{}", query("{ rootName =~ \"hidden.*\" }")),
        format!("/api/search?{}", query("{} | select(parent.note)")),
        format!("/api/metrics/query_range?{}", query("{} | rate() by (rootName)")),
        format!("/api/v2/search/tags?{}", query("{ parent.note = \"hidden-block\" }")),
        "/api/v2/search/tag/rootName/values".to_owned(),
    ] {
        assert_eq!(status(&path, "some-of-one", "one").await, 403, "{path}");
        assert_eq!(status(&path, "all-of-one", "one").await, 200, "{path}");
    }
}
