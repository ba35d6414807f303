//! What must hold whatever Tempo does: answers in time and size, tenants, credentials, masks and redactions.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Extension, Json, Router};
use futures::future::join_all;
use serde_json::json;
use vivace_access::Mask;
use vivace_ledger::{EntryBody, Proposal};
use vivace_memory::{Governor, Part};
use vivace_model::{ByteSize, Partition};
use vivace_query::{GapLabels, RemoteLabels};
use vivace_traceql_evaluation::VisibleSpans;

use super::{NEW, OLD, Old, UNTIL, filled, path, trace_of};
use crate::Config;
use crate::tests::fixture::{Fixture, Options, PARTIAL};

const GAP: &str = "x-vivace-history-gap";

fn with_version(router: Router) -> Router {
    router.route("/api/status/buildinfo", get(Json(json!({"version": "2.9.0"}))))
}

/// The spans that a metrics query counts, and the message of its answer.
async fn counted(fixture: &Fixture, headers: &[(&str, &str)]) -> (f64, String) {
    let headers = [headers, &[PARTIAL]].concat();
    let json =
        fixture.get(&path("/api/metrics/query", "{ } | count_over_time()", 0..6000), &headers).await.json();
    (
        json["series"][0]["value"].as_f64().unwrap_or(0.0),
        json["message"].as_str().unwrap_or_default().to_owned(),
    )
}

#[tokio::test]
async fn without_tempo_answers_have_what_vivace_has_and_say_so() {
    let failing = Old::serve(with_version(Router::new().fallback((StatusCode::BAD_GATEWAY, "<html>")))).await;
    let garbled = Old::serve(with_version(
        Router::new().fallback("{\"traces\": 1, \"series\": 1, \"scopes\": 1, \"tagValues\": 1}"),
    ))
    .await;
    let large = Old::serve(with_version(Router::new().fallback(" ".repeat(2 << 20)))).await;
    let wrong = Old::serve(Router::new()).await;
    let closed = Config { history_url: "http://127.0.0.1:1".into(), ..wrong.config(UNTIL) };
    let small = ByteSize::mib(1);
    for (config, reason) in [
        (failing.config(UNTIL), "Tempo has answered 502 Bad Gateway"),
        (garbled.config(UNTIL), "cannot be read"),
        (
            Config { answer_bytes_max: small, trace_bytes_max: small, ..large.config(UNTIL) },
            "larger than the limit",
        ),
        (wrong.config(UNTIL), "404 Not Found (VIVACE_QUERY_FRONTEND_HISTORY_URL)"),
        (closed, "cannot be reached"),
    ] {
        let memory = Governor::unlimited();
        let new =
            filled(NEW, Options { config, memory: Some(Arc::clone(&memory)), ..Options::default() }).await;
        let (spans, message) = counted(&new, &[]).await;
        assert!(spans == 298.0 && message.contains(reason), "{spans}: {message}");
        assert!(
            message.starts_with("the answer for times before 2026-05-28T18:47:00Z is incomplete: "),
            "{message}"
        );
        for route in ["/api/search?limit=500", "/api/v2/search/tags"] {
            let answer = new.get(&path(route, "{ }", 0..6000), &[PARTIAL]).await;
            assert!(answer.status == 200 && answer.header(GAP).contains(reason), "{route}: {answer:?}");
        }
        let trace = new.get(&format!("/api/v2/traces/{}", trace_of(302)), &[]).await.json();
        assert!(trace["status"] == "PARTIAL" && trace.to_string().contains("step-3"), "{trace}");
        // These have no place for a note, and would look complete.
        for path in [
            format!("/api/traces/{}", trace_of(0)),
            format!("/api/traces/{}", trace_of(302)),
            path("/api/search", "{ }", 0..1000),
            path("/api/search?limit=500", "{ }", 0..6000),
            path("/api/v2/search/tags", "{ }", 0..6000),
            path("/api/metrics/query_range", "{ } | rate()", 0..6000),
            "/jaeger/api/v3/services".to_owned(),
        ] {
            let answer = new.get(&path, &[]).await;
            assert!(answer.status == 503 && answer.text().contains(reason), "{path}: {answer:?}");
        }
        // What is long after the switch does not need Tempo.
        for path in [format!("/api/traces/{}", trace_of(599)), path("/api/search", "{ }", 5000..6000)] {
            assert_eq!(new.get(&path, &[]).await.status, 200, "{path}");
        }
        assert_eq!(memory.used(Part::Answers), 0);
    }
}

#[tokio::test]
async fn a_url_that_leads_to_a_replica_is_reported_but_an_earlier_installation_is_read() {
    let tempo = Old::serve(Router::new()).await;

    let replica = tempo.successor(UNTIL).await;
    let server = Old::serve(replica.router.clone()).await;
    let new = server.successor(UNTIL).await;
    let (spans, message) = counted(&new, &[]).await;
    assert!(
        spans == 298.0 && message.contains("HISTORY_URL leads back to this Vivace"),
        "{spans}: {message}"
    );

    let earlier = filled(OLD, Options { config: tempo.config(UNTIL - 3600), ..Options::default() }).await;
    let server = Old::serve(earlier.router.clone()).await;
    let new = server.successor(UNTIL).await;
    assert_eq!(counted(&new, &[]).await, (600.0, String::new()));

    assert_eq!(tempo.requests.lock().len(), 0, "a request for history is never passed on");
}

#[tokio::test]
async fn only_one_query_waits_for_a_silent_tempo() {
    let server = Old::serve(Router::new().fallback(std::future::pending::<()>)).await;
    let config = Config { history_timeout: Duration::from_secs(2), ..server.config(UNTIL) };
    let new = filled(NEW, Options { config, ..Options::default() }).await;
    for waiting in [4, 1] {
        let answers = join_all((0..4).map(|_| counted(&new, &[]))).await;
        assert!(answers.iter().all(|(spans, message)| *spans == 298.0 && !message.is_empty()), "{answers:?}");
        assert_eq!(answers.iter().filter(|(_, message)| message.contains("within 2s")).count(), waiting);
    }
    assert_eq!(
        new.metrics.history_requests.get_or_create(&RemoteLabels { kind: "status", status_code: 0 }).get(),
        5
    );
    assert_eq!(new.metrics.history_gaps.get_or_create(&GapLabels { cause: "unanswered" }).get(), 8);
}

#[tokio::test]
async fn tempo_gets_the_tenants_and_its_own_credential() {
    let tenants = || Options { multitenancy: true, ..Options::default() };
    let old = filled(OLD, tenants()).await;
    let server = Old::serve(old.router.clone()).await;
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "own\n").unwrap();
    for (name, expected) in [("", "Bearer own"), ("me", "Basic bWU6b3du")] {
        let history_secret_file = secret.path().into();
        let config = Config { history_username: name.into(), history_secret_file, ..server.config(UNTIL) };
        let new = filled(NEW, Options { config, ..tenants() }).await;
        for (tenant, spans) in [("one", 600.0), ("two", 0.0)] {
            let headers =
                [("x-scope-orgid", tenant), ("authorization", "Bearer callers"), ("cookie", "a=callers")];
            assert_eq!(counted(&new, &headers).await, (spans, String::new()));
        }
        for request in server.requests.lock().drain(..) {
            assert_eq!(request.headers["authorization"], expected);
            assert!(!format!("{request:?}").contains("callers"), "{request:?}");
        }
    }
    let config = Config { history_ca_file: secret.path().into(), ..server.config(UNTIL) };
    let error = vivace_query::check_history_files(&config).unwrap_err().to_string();
    assert!(error.contains("HISTORY_CA_FILE") && error.ends_with("no PEM file with certificates"), "{error}");
}

#[tokio::test]
async fn a_refusal_that_quotes_the_credential_is_shown_without_it() {
    let refusal = (StatusCode::UNAUTHORIZED, "the token hunter2 has expired");
    let server = Old::serve(Router::new().fallback(refusal)).await;
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "hunter2").unwrap();

    let config = Config { history_secret_file: secret.path().into(), ..server.config(UNTIL) };
    let new = filled(NEW, Options { config, ..Options::default() }).await;
    let (_, message) = counted(&new, &[]).await;
    assert!(message.contains("the token *** has expired"), "{message}");
}

#[tokio::test]
async fn a_tempo_without_tenants_is_read_only_by_those_that_are_named() {
    let old = filled(OLD, Options::default()).await;
    let server = Old::serve(old.router.clone()).await;
    let new =
        filled(NEW, Options { config: server.config(UNTIL), multitenancy: true, ..Options::default() }).await;
    let (spans, message) = counted(&new, &[("x-scope-orgid", "two")]).await;
    assert!(spans == 0.0 && message.contains("HISTORY_TENANTS"), "{spans}: {message}");
    let config = Config { history_tenants: vec!["one".into()], ..server.config(UNTIL) };
    let new = filled(NEW, Options { config, multitenancy: true, ..Options::default() }).await;
    assert_eq!(counted(&new, &[("x-scope-orgid", "one")]).await, (600.0, String::new()));
    assert_eq!(counted(&new, &[("x-scope-orgid", "two")]).await, (0.0, String::new()));
}

#[tokio::test]
async fn a_mask_holds_for_traces_of_tempo_and_searches_are_not_passed_on() {
    let old = filled(OLD, Options::default()).await;
    let server = Old::serve(old.router.clone()).await;
    let mut new = server.successor(UNTIL).await;
    let mask = Mask(Arc::new(VisibleSpans::parse("{ status = error }").unwrap()));
    new.router = new.router.clone().layer(Extension(mask));
    let (spans, message) = counted(&new, &[]).await;
    assert!(spans == 59.0 && message.contains("sees some spans only"), "{spans}: {message}");
    let tags = new.get(&path("/api/v2/search/tags", "", 0..6000), &[]).await;
    assert!(tags.status == 200 && !tags.text().contains("ancient"), "{tags:?}");
    assert_eq!(new.get(&path("/api/search?limit=500", "{ }", 0..6000), &[]).await.status, 403);
    assert_eq!(new.get("/jaeger/api/v3/services", &[]).await.status, 200, "nobody chooses its range");
    assert_eq!(new.get(&path("/api/search", "{ }", 0..1000), &[]).await.status, 403);
    assert_eq!(server.requests.lock().len(), 0);
    let trace = new.get(&format!("/api/traces/{}", trace_of(0)), &[]).await.text();
    assert_eq!([trace.matches("\"spanId\"").count(), trace.matches("ancient").count()], [4, 1], "{trace}");
}

#[tokio::test]
async fn what_tempo_would_misread_or_cannot_add_is_not_passed_on() {
    let server = Old::serve(Router::new()).await;
    let new = server.successor(UNTIL).await;
    for (query, reason) in [
        (r#"{ span."a.*.b" = 1 } | rate()"#, "* in keys"),
        ("{ span:endTime > 1 } | rate()", "span:endTime"),
        ("{ } | compare({ status = error })", "compare()"),
    ] {
        let path = path("/api/metrics/query", query, 0..6000);
        assert_eq!(new.get(&path, &[]).await.status, 400, "{query}");

        let answer = new.get(&path, &[PARTIAL]).await;
        assert!(answer.status == 200 && answer.header(GAP).contains(reason), "{query}: {answer:?}");
    }
    assert_eq!(server.requests.lock().len(), 0);
}

async fn redact(new: &Fixture) {
    let chain = new.chain(Partition(0));
    let state = chain.load().await.unwrap();
    let (inputs, removed) = (vec![state.live().to_vec()[0].id], state.live().to_vec()[0].rows);
    let body =
        EntryBody::Redacted { inputs, outputs: vec![], removed, duplicates: 0, reason: "asked".into() };
    chain.append(&state, &Proposal::new(body, [7; 16])).await.unwrap();
    new.refresh().await;
}

#[tokio::test]
async fn a_redaction_ends_history_only_for_those_who_could_read_its_traces() {
    for multitenancy in [true, false] {
        let old = filled(OLD, Options { multitenancy, ..Options::default() }).await;
        let server = Old::serve(old.router.clone()).await;
        let config = Config { history_tenants: vec!["one".into(), "two".into()], ..server.config(UNTIL) };
        let new = filled(NEW, Options { config, multitenancy: true, ..Options::default() }).await;
        redact(&new).await;
        for (tenant, is_ended) in [("one", true), ("two", !multitenancy)] {
            let (_, message) = counted(&new, &[("x-scope-orgid", tenant)]).await;
            assert_eq!(
                (message.contains("redacted"), message.is_empty()),
                (is_ended, !is_ended),
                "{message}"
            );
        }
    }
}

#[tokio::test]
async fn a_redaction_ends_history_until_it_is_confirmed() {
    let old = filled(OLD, Options::default()).await;
    let server = Old::serve(old.router.clone()).await;
    for (history_despite_redactions, status) in [(false, 503), (true, 200)] {
        let config = Config { history_despite_redactions, ..server.config(UNTIL) };
        let new = filled(NEW, Options { config, ..Options::default() }).await;
        redact(&new).await;
        let answer = new.get(&format!("/api/traces/{}", trace_of(0)), &[]).await;
        assert_eq!(answer.status, status, "{}", answer.text());
        assert_eq!(answer.text().contains("HISTORY_DESPITE_REDACTIONS"), !history_despite_redactions);
    }
}
