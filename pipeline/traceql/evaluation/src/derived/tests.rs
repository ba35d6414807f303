//! The rules for roles, as queries see them. Each query reads only the columns that its plan names.

mod parts;
mod properties;

use std::time::Duration;

use vivace_model::{NoScratch, ScratchMemory, WorkBudget};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, ArrayValue};
use vivace_testkit::attribute;
use vivace_trace::outline::{Outline, OutlineBuilder, WaitRows};
use vivace_trace::roles::of_spans;
use vivace_traceql_syntax::parse;

use crate::testing::{Event, Link, TestSpan, found, message, search, select, span, spansets};
use crate::{EvalError, ScanPlan, VisibleSpans};

const INTERNAL: i32 = 1;
const SERVER: i32 = 2;
const CLIENT: i32 = 3;
const PRODUCER: i32 = 4;
const CONSUMER: i32 = 5;
/// The id of a parent that has not arrived.
const LOST: u8 = 99;
const SECOND: u64 = 1_000_000_000;

/// A span of one second in the service `shop`. Its attributes are written `key=value|key=value`.
fn step(id: u8, parent: u8, kind: i32, name: &'static str, attributes: &str) -> TestSpan {
    let pairs = attributes.split('|').filter_map(|pair| pair.split_once('='));
    let attributes = pairs.map(|(key, value)| match value.parse::<i64>() {
        Ok(number) => attribute(key, number),
        Err(_) => attribute(key, value),
    });
    of(
        "shop",
        TestSpan { kind, name, attributes: attributes.collect(), duration: SECOND, ..span(id, parent) },
    )
}

fn plain(id: u8, parent: u8, kind: i32) -> TestSpan {
    step(id, parent, kind, "work", "")
}

fn of(service: &str, span: TestSpan) -> TestSpan {
    TestSpan { resource: vec![attribute("service.name", service)], ..span }
}

fn failed(message: &'static str, span: TestSpan) -> TestSpan {
    TestSpan { status: 2, message, ..span }
}

fn after(seconds: u64, span: TestSpan) -> TestSpan {
    TestSpan { start: seconds * SECOND, ..span }
}

fn link() -> Link {
    Link { trace_id: vec![9; 16], span_id: vec![9; 8], ..Link::default() }
}

fn outline_of(spans: &[TestSpan]) -> Outline {
    let mut builder = OutlineBuilder::default();
    builder.add_spans(&message(spans).resource_spans, false);
    Outline::new(builder, usize::MAX, WaitRows::Omitted)
}

/// The spans that have a flag, after checking that messages get it as columns do.
fn flagged(flag: &str, spans: &[TestSpan]) -> Vec<u8> {
    let roles = of_spans(&message(spans).resource_spans);
    let of_messages = spans.iter().zip(roles).filter(|(_, role)| match flag {
        "request" => role.is_request,
        "healthCheck" => role.is_health_check,
        "connection" => role.is_connection,
        "redelivery" => role.is_redelivery,
        "origin" => role.is_origin,
        _ => role.is_healed,
    });
    let ids: Vec<u8> = of_messages.map(|(span, _)| span.id).collect();
    assert_eq!(found(&format!("{{ span:{flag} }}"), spans), ids);
    ids
}

#[test]
fn work_enters_a_service_once() {
    let poll = || step(1, 0, CONSUMER, "poll", "messaging.operation=receive");
    for (spans, expected) in [
        (vec![plain(1, LOST, SERVER), plain(2, 1, INTERNAL), plain(3, 2, SERVER)], vec![1]),
        (vec![plain(1, 0, SERVER), plain(2, 1, CLIENT), plain(3, 2, SERVER)], vec![1, 3]),
        (vec![plain(1, 0, SERVER), of("cart", plain(2, 1, SERVER))], vec![1, 2]),
        (vec![plain(1, 0, CONSUMER), after(5, plain(2, 1, CONSUMER))], vec![1, 2]),
        (vec![plain(1, 0, SERVER), plain(2, LOST, INTERNAL)], vec![1]),
        (vec![plain(1, LOST, INTERNAL), plain(2, LOST, INTERNAL), plain(3, LOST, CLIENT)], vec![1]),
        (vec![poll(), plain(2, 1, CONSUMER)], vec![2]),
        (vec![poll(), plain(2, 1, INTERNAL)], vec![1]),
        (vec![TestSpan { parent: LOST, ..poll() }], vec![1]),
        (vec![failed("invalid", poll())], vec![1]),
        (vec![TestSpan { links: vec![link()], ..poll() }], vec![1]),
        (vec![step(1, 0, CONSUMER, "poll", "messaging.operation=receive|messaging.message.id=a")], vec![1]),
        (vec![poll()], vec![]),
    ] {
        assert_eq!(flagged("request", &spans), expected, "{spans:?}");
    }
}

#[test]
fn a_message_is_delivered_again_after_it_has_failed() {
    let delivery =
        |id, second, attributes| after(second, of("worker", step(id, 1, CONSUMER, "work", attributes)));
    let nacked = |id, second, attributes| failed("nack", delivery(id, second, attributes));
    for (deliveries, expected) in [
        (vec![nacked(2, 1, ""), nacked(3, 3, ""), delivery(4, 5, ""), delivery(5, 7, "")], vec![3, 4]),
        // The sender is too far back to be joined.
        (vec![nacked(2, 100, ""), nacked(3, 200, ""), nacked(4, 300, "")], vec![3, 4]),
        (vec![nacked(2, 1, ""), nacked(3, 200, "")], vec![]),
        (vec![nacked(2, 1, ""), nacked(3, 1, "")], vec![]),
        (vec![nacked(2, 1, "messaging.message.id=a"), nacked(3, 3, "messaging.message.id=b")], vec![]),
        (vec![nacked(2, 1, ""), TestSpan { parent: LOST, ..nacked(3, 3, "") }], vec![]),
        (vec![delivery(2, 1, "celery.retries=0"), delivery(3, 900, "celery.retries=1")], vec![3]),
    ] {
        let spans = [vec![plain(1, 0, PRODUCER)], deliveries].concat();
        assert_eq!(flagged("redelivery", &spans), expected, "{spans:?}");
    }
}

#[test]
fn a_message_waits_from_the_end_of_its_sender() {
    let taken = |id, kind, second| after(second, of("worker", plain(id, 1, kind)));
    let spans = [
        plain(1, 0, PRODUCER),
        taken(2, CONSUMER, 0),
        taken(3, CONSUMER, 5),
        taken(4, CONSUMER, 89),
        taken(5, CONSUMER, 500),
    ];
    for (seconds, id) in [("0", 2), ("4", 3), ("90", 4), ("130", 5)] {
        assert_eq!(found(&format!("{{ kind = consumer && span:waitSeconds = {seconds} }}"), &spans), [id]);
    }

    // A workflow engine has clients and servers in place of producers and consumers.
    assert_eq!(found("{ span:waitSeconds = 90 }", &[plain(1, 0, CLIENT), taken(2, SERVER, 91)]), [2]);
}

#[test]
fn a_queue_has_one_name_in_all_spellings() {
    let spans = [
        step(1, 0, PRODUCER, "send", "messaging.destination=<default>|messaging.rabbitmq.routing_key=jobs"),
        step(2, 0, CONSUMER, "work", "messaging.destination.name=jobs|messaging.batch.message_count=2"),
        step(3, 0, SERVER, "work", "messaging.destination.name=jobs"),
        TestSpan { links: vec![link(), link()], ..plain(4, 0, CONSUMER) },
    ];
    assert_eq!(found(r#"{ span:queue = "jobs" }"#, &spans), [1, 2]);
    assert_eq!(found("{ span:batch }", &spans), [2, 4]);
}

#[test]
fn the_copy_of_a_failed_caller_is_no_origin() {
    let caller = || failed("bad gateway", plain(1, 0, SERVER));
    let cause = of("cart", failed("out of memory", plain(2, 1, SERVER)));
    assert_eq!(flagged("origin", &[caller(), caller(), cause]), [2]);
}

#[test]
fn a_sidecar_and_its_application_count_once() {
    let server = |id: u8, pod: &str| {
        let mut span = plain(id, id - 1, SERVER);
        span.resource
            .extend([attribute("k8s.pod.name", pod), attribute("service.instance.id", id.to_string())]);
        span
    };
    assert_eq!(flagged("request", &[server(1, "a"), server(2, "a"), server(3, "b")]), [1, 3]);
}

#[test]
fn a_fetch_is_a_request_of_a_browser_but_not_of_a_backend() {
    let fetch = |id, language: &str| TestSpan {
        resource: vec![attribute("telemetry.sdk.language", language)],
        ..step(id, 0, CLIENT, "HTTP GET", "")
    };
    let spans = [
        fetch(1, "webjs"),
        fetch(2, "go"),
        step(3, 0, CLIENT, "GET", "db.system=redis"),
        step(4, 0, CLIENT, "get", "http.method=GET"),
    ];
    assert_eq!(flagged("request", &spans), [1]);
}

#[test]
fn a_request_is_a_probe_or_a_connection_if_its_inner_span_says_so() {
    let spans = [
        plain(1, 0, SERVER),
        step(2, 1, SERVER, "GET", "url.path=/healthz"),
        plain(3, 2, CLIENT),
        plain(4, 0, SERVER),
        step(5, 4, CLIENT, "GET /health", ""),
        step(6, 4, CLIENT, "forward", "http.status_code=101"),
        of("mail", step(7, 0, CONSUMER, "poll", "messaging.operation=receive")),
    ];
    assert_eq!(flagged("healthCheck", &spans), [1, 2, 3]);
    assert_eq!(flagged("connection", &spans), [4, 6, 7]);
}

#[test]
fn a_lasting_stream_is_a_connection_but_a_request_that_reads_one_is_not() {
    let with_messages = |count, span| TestSpan {
        events: vec![Event { name: "message".into(), ..Event::default() }; count],
        ..span
    };
    let mut header = attribute("http.response.header.content-type", "text/event-stream; charset=utf-8");
    let values = Vec::from_iter(header.value.take());
    header.value = Some(AnyValue { value: Some(Value::ArrayValue(ArrayValue { values })) });

    let spans = [
        with_messages(3, step(1, 0, SERVER, "Watch", "rpc.grpc.status_code=0")),
        with_messages(2, step(2, 0, SERVER, "Get", "rpc.grpc.status_code=0|grpc.method.kind=unary")),
        with_messages(3, plain(3, 0, SERVER)),
        step(4, 3, CLIENT, "List", "grpc.method_type=SERVER_STREAMING"),
        plain(5, 0, SERVER),
        TestSpan { attributes: vec![header], ..plain(6, 5, SERVER) },
        step(7, 0, SERVER, "GET", "http.response.header.content_type=text/event-stream"),
        step(8, 0, SERVER, "GET", "http.response.header.content_type=text/html"),
    ];
    assert!(flagged("connection", &spans).is_empty());

    let lasting = spans.map(|span| TestSpan { duration: 60 * SECOND, ..span });
    assert_eq!(flagged("connection", &lasting), [1, 4, 5, 6, 7]);
}

#[test]
fn an_ip_address_is_the_peer_of_a_call_that_names_nothing_else() {
    let spans = [
        step(1, 0, CLIENT, "a", "network.peer.address=10.0.0.1"),
        step(2, 0, CLIENT, "a", "network.peer.address=10.0.0.1|url.full=http://cart/"),
        step(3, 0, CLIENT, "a", "network.peer.address=10.0.0.1|db.system=redis"),
        step(4, 0, SERVER, "a", "network.peer.address=10.0.0.1"),
    ];
    assert_eq!(found("{ span:peer = `10.0.0.1` }", &spans), [1]);
}

#[test]
fn an_operation_has_a_route_but_no_ids() {
    let spans = [
        step(1, 0, SERVER, "GET /users/7", ""),
        step(2, 0, SERVER, "HTTP GET", "http.target=/users/8?all"),
        step(3, 0, SERVER, "GET", "http.route=/users/:id|url.path=/users/9"),
        step(4, 0, CLIENT, "GET", "url.full=http://a/users/9"),
        step(5, 0, SERVER, "GET", "url.path=/wp-admin|http.status_code=404"),
        step(6, 0, SERVER, "GET /.env", "url.path=/.env|http.status_code=404"),
        step(7, 0, SERVER, "GET /items/{id}", "url.path=/items/cup|http.status_code=404"),
    ];
    assert_eq!(found(r#"{ span:operation = "GET /users/*" }"#, &spans), [1, 2]);
    assert_eq!(found(r#"{ span:operation =~ ".*:id" }"#, &spans), [3]);
    assert_eq!(found(r#"{ span:operation = "GET" }"#, &spans), [4, 5, 6]);
}

#[test]
fn a_failure_counts_although_the_status_omits_it() {
    let raising =
        |span| TestSpan { events: vec![Event { name: "exception".into(), ..Event::default() }], ..span };
    let spans = [
        step(1, 0, SERVER, "a", "http.status_code=503"),
        step(2, 0, CLIENT, "a", "rpc.status_code=UNAVAILABLE|http.status_code=200"),
        raising(step(3, 0, SERVER, "a", "rpc.grpc.status_code=0")),
        raising(step(4, 0, SERVER, "a", "http.status_code=200")),
        TestSpan { status: 1, ..step(5, 0, SERVER, "a", "http.status_code=503") },
        raising(step(6, 0, SERVER, "a", "rpc.grpc.status_code=5")),
    ];
    assert_eq!(found(r#"{ span:outcome = "failed" }"#, &spans), [1, 2, 3, 5]);
    assert_eq!(found(r#"{ span:outcome = "refused" }"#, &spans), [6]);
}

#[tokio::test]
async fn roles_take_no_memory_for_each_event() {
    let mut events = vec![Event { name: "message".into(), ..Event::default() }; 150_000];
    events.push(Event { name: "exception".into(), ..Event::default() });
    let stream = step(1, 0, SERVER, "Watch", "rpc.grpc.status_code=0");
    let spans = [TestSpan { events, duration: 60 * SECOND, ..stream }];

    let no_memory = ScratchMemory::new(|_| Err(NoScratch::TooLarge));
    let budget = WorkBudget::with_scratch(Duration::MAX, Some(no_memory));
    let queries = move || {
        let (_, roles) = &spansets("{ } | by(span:outcome) | by(span:connection)", &spans)[0];
        assert_eq!(roles, &[r#"by(span:outcome)="failed""#, "by(span:connection)=true"]);

        // This one does take memory for each.
        select(&search("{ } | by(event:name)"), &spans)
    };
    assert!(matches!(budget.run(0, queries).await, Err(EvalError::TooLarge(_))));
}

#[test]
fn a_call_counts_once_and_in_one_spelling() {
    let spans = [
        step(1, 0, CLIENT, "a", "db.system=dynamodb|net.peer.name=db:8000"),
        step(2, 1, CLIENT, "POST", "url.full=http://db:8000/"),
        plain(3, 0, CLIENT),
        step(4, 3, CLIENT, "GET", "server.address=::1"),
        of("cart", plain(5, 4, SERVER)),
        step(6, 0, CLIENT, "sql.rows", "db.system=mysql"),
        step(7, 0, CLIENT, "a", "messaging.system=sqs|messaging.operation=receive"),
        of("store", plain(8, 2, SERVER)),
    ];
    assert_eq!(found("{ span:call != nil }", &spans), [1, 4, 7]);
    assert_eq!(found(r#"{ span:callee = "store" }"#, &spans), [1]);
    assert_eq!(found(r#"{ span:call = "receive" }"#, &spans), [7]);
    assert_eq!(found(r#"{ span:peer = "db" }"#, &spans), [1, 2]);
    assert_eq!(found(r#"{ parent.span:peerSystem = "aws.dynamodb" }"#, &spans), [2]);
    assert_eq!(
        found(r#"{ span:callee = "cart" && span:calleeNamespace = nil && span:peer = "::1" }"#, &spans),
        [4]
    );
}

#[test]
fn products_and_domain_names_are_in_lower_case() {
    let spans = [
        step(1, 0, CLIENT, "a", "db.system=Postgres|server.address=DB.Example.com"),
        step(2, 0, CLIENT, "a", "db.system=postgresql|server.address=db.example.com"),
        step(3, 0, CLIENT, "a", "peer.service=PayPal"),
    ];
    assert_eq!(found("{ span:peerSystem = `postgresql` && span:peer = `db.example.com` }", &spans), [1, 2]);
    assert_eq!(found("{ span:peer = `PayPal` }", &spans), [3]);
}

#[test]
fn neither_callers_nor_handlers_are_origins() {
    let spans = [
        failed("refused", plain(1, 0, SERVER)),
        failed("refused", plain(2, 1, CLIENT)),
        failed("context canceled", plain(3, 1, CLIENT)),
        failed("refused", after(2, step(4, 1, INTERNAL, "handler", ""))),
        failed("no template", after(3, step(5, 1, INTERNAL, "render", ""))),
        failed("", step(6, 1, INTERNAL, "GET / http send", "")),
        step(7, 0, SERVER, "work", "http.status_code=200"),
        failed("busy", plain(8, 7, CLIENT)),
        failed("lost", after(3600, of("mail", plain(9, 8, CONSUMER)))),
    ];
    assert_eq!(flagged("origin", &spans), [2, 5, 8, 9]);
    assert_eq!(flagged("healed", &spans), [8]);
}

#[test]
fn a_consumer_passes_its_failure_only_to_a_sender_that_waits() {
    for (start, expected) in [(0, vec![2]), (5, vec![1, 2])] {
        let spans = [failed("", plain(1, 0, PRODUCER)), failed("", after(start, plain(2, 1, CONSUMER)))];
        assert_eq!(flagged("origin", &spans), expected);
    }
}

#[test]
fn an_outline_has_the_same_origin_where_statuses_omit_the_failure() {
    let spans = [
        failed("", plain(1, 0, SERVER)),
        plain(2, 1, CLIENT),
        of("cart", step(3, 2, SERVER, "a", "http.status_code=503")),
    ];
    assert_eq!(flagged("origin", &spans), [3]);
    assert_eq!(outline_of(&spans).failure(str::to_owned).unwrap(), "cart: HTTP 503");
}

#[test]
fn no_role_reveals_a_hidden_span() {
    let spans = [failed("", plain(1, 0, CLIENT)), failed("", of("cart", plain(2, 1, SERVER)))];
    let mask = VisibleSpans::parse(r#"{ resource.service.name = "shop" }"#).unwrap();

    for query in ["{ span:origin && span:callee = nil }", r#"{ span:origin } with(visible="{ true }")"#] {
        assert_eq!(found(query, &spans), [2]);
        let (limited, _) = mask.limit(parse(query).unwrap()).unwrap();
        assert_eq!(found(&mask.limit_roles(&limited).unwrap().unwrap(), &spans), [1]);
    }

    let lookup = mask
        .limit_filter(vivace_traceql_syntax::parse_lenient_filter("{ span:origin && span:peer = `a` }"))
        .unwrap();
    assert!(lookup.to_string().contains(r#"status = error && span:peer = "a""#), "{lookup}");
    let lookup =
        mask.limit_filter(vivace_traceql_syntax::parse_lenient_filter("{ span:operation = `a` }")).unwrap();
    assert!(lookup.to_string().ends_with(r#"span:ownOperation = "a""#), "{lookup}");
    assert!(VisibleSpans::parse(r#"{ span:operation = "a" }"#).is_err());
}

#[test]
fn a_value_that_a_field_never_has_is_refused() {
    for (query, named) in [("{ span:outcome = `error` }", "failed"), ("{ `db` != span:call }", "database")] {
        assert!(parse(query).unwrap_err().to_string().contains(named), "{query}");
    }
}

#[test]
fn fields_of_the_span_alone_need_no_full_traces() {
    let needs = |query| ScanPlan::new(&search(query)).unwrap().needs_full_trace();
    assert!(!needs("{ } | select(span:peer, span:peerSystem)"));
    assert!(needs("{ span:request }"));
}
