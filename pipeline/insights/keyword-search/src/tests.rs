//! `/api/search/resolve`: the kinds of strings, the time range of names, and lookups that fail.

use std::ops::Range;

use serde_json::{Value as Json, json};
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_query::Config;
use vivace_query_fixture::caller::{BEGIN, Caller, S, encoded, list, span, texts};
use vivace_query_fixture::scripted::with_range_limits;
use vivace_query_fixture::{HttpResponse, NOW, TRACE_HEX};
use vivace_testkit::{attribute, of_service};

const TRACE: &str = "0bf92f3577b34da6a3ce929d0e0e4736";
const CHECKOUT: &str = r#"{ resource.service.name = "checkout" }"#;

/// Ten minutes ago, `checkout` had a request of 1.234 seconds.
async fn shop(config: Config) -> Caller {
    let times = Span {
        start_time_unix_nano: BEGIN,
        end_time_unix_nano: BEGIN + 1_234_000_000,
        trace_id: hex::decode(TRACE_HEX).unwrap(),
        ..span(1, 0, 2, vec![])
    };
    let block = TracesData { resource_spans: vec![of_service("checkout", vec![times])] };
    Caller::new(config, &[block], TracesData::default()).await
}

async fn send(caller: &Caller, text: &str, more: &str) -> HttpResponse {
    let Range { start, end } = caller.range;
    let path = format!("/api/search/resolve?start={start}&end={end}&q={}{more}", encoded(text));
    caller.fixture.get(&path, &[]).await
}

async fn resolve(caller: &Caller, text: &str, more: &str) -> Json {
    let answer = send(caller, text, more).await;
    assert_eq!(answer.status, 200, "{text}: {}", answer.text());
    answer.json()
}

#[tokio::test]
async fn a_string_is_traceql_traces_or_words() {
    let caller = shop(Config::default()).await;

    for traceql in ["", "{status=error}", "{ name = "] {
        let expected = json!({"kind": "traceql", "query": traceql, "slowest": false, "traces": []});
        assert_eq!(resolve(&caller, traceql, "").await, expected);
    }

    let answer = resolve(&caller, &format!("traceparent: 00-{TRACE_HEX}-00f067aa0ba902b7-01"), "").await;
    assert_eq!(answer["kind"], "traces");
    assert_eq!(answer["query"], format!("{{ trace:id = \"{TRACE_HEX}\" }}"));
    assert_eq!(answer["traces"], json!([{"traceId": TRACE_HEX, "spanId": "00f067aa0ba902b7"}]));

    let query = r#"{ resource.service.name = "checkout" && duration >= 1.2s }"#;
    let expected = json!({"kind": "words", "query": query, "slowest": true, "traces": []});
    assert_eq!(resolve(&caller, "Chekout slow", "").await, expected);
    assert_eq!(resolve(&caller, "checkout slow", "&environment=other").await["query"], CHECKOUT);
}

#[tokio::test]
async fn words_find_what_the_summaries_count() {
    // Each takes as many milliseconds as its id says, and none has a status.
    let requests = [(1, "GET /users/7", "503"), (20, "GET /users/8", "200"), (300_000, "GET /live", "101")];
    let spans = requests.map(|(id, name, code)| Span {
        trace_id: u128::from(id).to_be_bytes().to_vec(),
        name: name.into(),
        ..span(id, 0, 2, vec![attribute("http.response.status_code", code)])
    });
    let caller = Caller::of_block(vec![of_service("shop", spans.to_vec())]).await;

    for (words, spans) in [("shop errors", 1), ("shop ok", 2), ("GET /users/*", 2), ("shop slow", 1)] {
        let answer = resolve(&caller, words, "").await;
        assert_eq!(caller.count(answer["query"].as_str().unwrap()).await, spans, "{answer}");
    }

    let found = caller.get("/api/search?service=shop&errors=true").await;
    assert_eq!(texts(list(&found, "traces"), "rootTraceName"), ["GET /users/7"]);
}

#[tokio::test]
async fn an_id_that_no_trace_has_is_searched_as_text() {
    let caller = shop(Config::default()).await;
    let answer = resolve(&caller, "4000123412341234", "").await;

    assert_eq!(answer["kind"], "words");
    assert!(answer["query"].as_str().unwrap().contains(".*4000123412341234.*"), "{answer}");
    assert_eq!(answer["traces"], json!([{"traceId": "00000000000000004000123412341234"}]));
}

#[tokio::test]
async fn an_id_without_a_label_counts_only_where_an_id_is_asked_for() {
    let caller = shop(Config::default()).await;
    let line = format!("INFO [shop,{TRACE}] paid");

    assert_eq!(resolve(&caller, &line, "").await["kind"], "words");
    assert_eq!(resolve(&caller, &line, "&onlyId=true").await["traces"], json!([{"traceId": TRACE}]));
    assert_eq!(send(&caller, "checkout", "&onlyId=true").await.status, 400);
}

#[tokio::test]
async fn names_come_from_the_time_range_that_the_words_name() {
    let mut caller = shop(Config::default()).await;
    caller.range = NOW.0 - 60 * S..NOW.0;

    let answer = resolve(&caller, "checkout in the last hour", "").await;
    assert_eq!((&answer["query"], &answer["lastSeconds"]), (&json!(CHECKOUT), &json!(3600)));

    let answer = resolve(&caller, "checkout in the last hour", "&keepRange=true").await;
    assert!(answer["query"].as_str().unwrap().starts_with("{ (name =~ "), "{answer}");
    assert_eq!(answer["lastSeconds"], Json::Null);
    assert!(answer["note"].as_str().unwrap().contains("ignored \"last 1h\""), "{answer}");
}

#[tokio::test]
async fn a_day_is_a_range_in_the_zone_of_the_client() {
    // In Auckland, it is 08:26:40 on the next day. Names from the client's range would lack the service.
    let mut caller = shop(Config::default()).await;
    caller.range = NOW.0 - 60 * S..NOW.0;
    let since_midnight = 8 * 3600 + 26 * 60 + 40;
    let midnight = (NOW.as_secs() - since_midnight) * 1000;

    let today = resolve(&caller, "checkout today", "&timeZone=Pacific/Auckland").await;
    let expected = json!({"kind": "words", "query": CHECKOUT, "slowest": false, "traces": [],
        "start": midnight, "lastSeconds": since_midnight});
    assert_eq!(today, expected);

    let yesterday = resolve(&caller, "yesterday", "&timeZone=Pacific/Auckland").await;
    assert_eq!([&yesterday["start"], &yesterday["end"]], [midnight - 86_400_000, midnight]);
    assert_eq!(yesterday["note"], Json::Null);

    let kept = resolve(&caller, "yesterday", "&keepRange=true").await;
    assert!(
        kept["start"].is_null() && kept["note"].as_str().unwrap().contains("ignored \"yesterday\""),
        "{kept}"
    );

    assert_eq!(send(&caller, "today", "&timeZone=Europe/Atlantis").await.status, 400);
    assert_eq!(send(&caller, "errors", "&timeZone=Europe/Atlantis").await.status, 200);
}

#[tokio::test]
async fn a_client_without_a_zone_gets_a_length_that_covers_the_day_and_a_note() {
    let answer = resolve(&shop(Config::default()).await, "yesterday", "").await;

    assert_eq!(answer["lastSeconds"], 86_400 + NOW.as_secs() % 86_400);
    assert_eq!(answer["note"], "\"yesterday\" was read in UTC");
}

#[tokio::test]
async fn a_time_in_a_message_is_searched_as_text() {
    let message = "token expired at 2099-01-05T12:00:00Z";
    let status = Some(Status { message: message.into(), code: StatusCode::Error.into() });
    let caller =
        Caller::of_block(vec![of_service("shop", vec![Span { status, ..span(1, 0, 2, vec![]) }])]).await;

    assert_eq!(resolve(&caller, message, "").await["start"], Json::Null);
    assert!(finds_a_trace(&caller, message).await);
}

#[tokio::test]
async fn the_answer_says_which_lookups_have_failed() {
    let caller = shop(with_range_limits(Config::default())).await;
    let has = |answer: &Json, field: &str, part: &str| answer[field].as_str().unwrap().contains(part);

    let answer = resolve(&caller, "checkout errors last 8 days", "").await;
    assert!(has(&answer, "query", "status = error && (name =~ \"(?is).*checkout.*\""), "{answer}");
    assert!(has(&answer, "message", "some words may be searched as text: "), "{answer}");

    let answer = resolve(&caller, "checkout slow last 2 days", "").await;
    assert!(answer["query"] == CHECKOUT && has(&answer, "message", "the p95 of the service"), "{answer}");
}

/// A shop with one request.
async fn answering(code: i64, status: StatusCode) -> Caller {
    let status = Some(Status { code: status.into(), ..Status::default() });
    let request = Span { status, ..span(1, 0, 2, vec![attribute("http.status_code", code)]) };
    Caller::of_block(vec![of_service("shop", vec![request])]).await
}

async fn finds_a_trace(caller: &Caller, words: &str) -> bool {
    let query = resolve(caller, words, "").await["query"].as_str().unwrap().to_owned();
    !list(&caller.get(&format!("/api/search?q={}", encoded(&query))).await, "traces").is_empty()
}

#[tokio::test]
async fn errors_leave_out_a_refusal_that_has_the_status_error() {
    for (code, query) in [(500, "{ status = error }"), (404, r#"{ span:outcome = "failed" }"#)] {
        let caller = answering(code, StatusCode::Error).await;
        assert_eq!(resolve(&caller, "errors", "").await["query"], query);
    }
}

#[tokio::test]
async fn a_refusal_is_not_ok_and_is_an_error_only_beside_its_code_whatever_its_status() {
    for status in [StatusCode::Error, StatusCode::Unset] {
        let caller = answering(404, status).await;

        for words in ["404 errors", "errors 4xx", "shop errors 404 or 500", "404 not errors"] {
            assert!(finds_a_trace(&caller, words).await, "{words} with {status:?}");
        }
        for words in ["errors", "ok", "5xx errors", "403 or errors", "errors not 403"] {
            assert!(!finds_a_trace(&caller, words).await, "{words} with {status:?}");
        }
    }
}

#[tokio::test]
async fn too_many_words_are_refused() {
    let caller = shop(Config::default()).await;
    let answer = send(&caller, &"word ".repeat(200), "").await;

    assert_eq!(answer.status, 400);
    assert!(answer.text().contains("at most 128 words"), "{}", answer.text());
}

/// Each customer has one request. Only the gateway knows the customer, and `billing` calls a database.
async fn customers(count: u64) -> Caller {
    let mut gateway = Vec::new();
    let mut billing = Vec::new();
    for number in 1..=count {
        let in_trace = |span: Span| Span { trace_id: u128::from(number).to_be_bytes().to_vec(), ..span };
        let email = attribute("user.email", format!("ops@c{number}.example").as_str());
        let customer = attribute("customer.id", if number == 1 { "Acme" } else { "globex" });

        gateway.push(in_trace(span(1, 0, 2, vec![email, customer])));
        billing.push(in_trace(span(2, 1, 2, vec![])));
        billing.push(in_trace(span(3, 2, 3, vec![attribute("db.name", "invoices")])));
    }
    Caller::of_block(vec![of_service("gateway", gateway), of_service("billing", billing)]).await
}

#[tokio::test(start_paused = true)]
async fn words_find_values_in_any_usual_case_and_on_the_root() {
    let caller = customers(50).await;

    for (words, query) in [
        ("acme", r#"{ span.customer.id = "Acme" }"#),
        ("customer ACME", r#"{ span.customer.id = "Acme" }"#),
        ("ops@c37.example", r#"{ span.user.email = "ops@c37.example" }"#),
        ("gateway acme", r#"{ resource.service.name = "gateway" && span.customer.id = "Acme" }"#),
        ("billing acme", r#"{ resource.service.name = "billing" && root.span.customer.id = "Acme" }"#),
    ] {
        assert_eq!(resolve(&caller, words, "").await["query"], query, "{words}");
    }
}

#[tokio::test]
async fn groups_are_of_requests_unless_only_other_spans_have_their_key() {
    let caller = customers(2).await;
    let requests = r#"{ resource.service.name = "billing" && span:request }"#;

    for (words, query, by, sort) in [
        ("count by service", "{ span:request }", "resource.service.name", "count"),
        ("spans by service", "{ }", "resource.service.name", "count"),
        ("total time by db.name", "{ }", "span.db.name", "total"),
        ("avg by service", "{ span:request }", "resource.service.name", "mean"),
        ("billing p95 by customer", requests, "span.customer.id", "p95"),
    ] {
        let answer = resolve(&caller, words, "").await;
        assert_eq!(answer["query"], query, "{answer}");
        assert_eq!(answer["groups"], json!({"by": [by], "sort": sort, "sums": []}), "{words}");
    }
}

#[tokio::test]
async fn groups_are_of_all_spans_if_the_filter_matches_no_request() {
    let caller = customers(2).await;

    let answer = resolve(&caller, "count by service", "&filter=%7Bspan.db.name!%3Dnil%7D").await;
    assert_eq!(answer["query"], "{ }", "{answer}");
}

#[tokio::test(start_paused = true)]
async fn the_root_also_has_typed_keys_and_the_values_of_a_scope() {
    let caller = customers(2).await;

    for (words, scope) in [
        ("billing customer.id=Acme", ""),
        ("billing user.email=ops@c1.example", ""),
        ("acme", "service.name%3Dbilling"),
    ] {
        let answer = resolve(&caller, words, &format!("&scope={scope}")).await;
        let query = answer["query"].as_str().unwrap();
        assert_eq!(
            caller.count(&format!("{query} | {{ resource.service.name = `billing` }}")).await,
            2,
            "{query}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_note_names_further_matches_below_the_root_that_has_the_value() {
    let caller = customers(2).await;

    let answer = resolve(&caller, "kind=server acme", "").await;
    let note = answer["note"].as_str().unwrap_or_default();
    assert!(note.ends_with(r#"{ kind = server && root.span.customer.id = "Acme" }"#), "{answer}");
    assert!(resolve(&caller, "gateway acme", "").await["note"].is_null());
}

#[tokio::test(start_paused = true)]
async fn a_value_may_be_on_any_span_of_the_trace() {
    let caller = customers(2).await;
    let gateway = "{ resource.service.name = `gateway` }";

    for (words, filter) in [("gateway invoices", "{ }"), ("invoices", gateway)] {
        let answer = resolve(&caller, words, &format!("&filter={}", encoded(filter))).await;
        let query = answer["query"].as_str().unwrap();
        assert_eq!(caller.count(&format!("{query} | {filter}")).await, 2, "{query}");
        assert!(answer["note"].as_str().unwrap().contains("all spans of its trace"), "{answer}");
    }

    let (status, refusal) =
        caller.send(&format!("/api/search/resolve?q=a&filter={}", encoded("{ } > { }"))).await;
    assert!(status == 400 && refusal.contains("single span filter"), "{refusal}");
}
