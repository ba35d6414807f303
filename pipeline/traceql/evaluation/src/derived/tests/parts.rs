//! Requests and calls that have several spans, and work that is handed over.

use vivace_trace::roles::operations_of;

use super::*;

const MILLISECOND: u64 = SECOND / 1000;

fn during(start_ms: u64, duration_ms: u64, span: TestSpan) -> TestSpan {
    TestSpan { start: start_ms * MILLISECOND, duration: duration_ms * MILLISECOND, ..span }
}

fn made_by(library: &'static str, mut span: TestSpan) -> TestSpan {
    span.scope.0 = library;
    span
}

fn raising(span: TestSpan) -> TestSpan {
    TestSpan { events: vec![Event { name: "exception".into(), ..Event::default() }], ..span }
}

/// The requests with an operation and an outcome, after checking that messages get the same operation.
fn requests(operation: &str, outcome: &str, spans: &[TestSpan]) -> Vec<u8> {
    let query = format!("{{ span:request && span:operation = `{operation}` && span:outcome = `{outcome}` }}");
    let ids = found(&query, spans);

    let operations = operations_of(&message(spans).resource_spans);
    for (span, of_message) in spans.iter().zip(operations) {
        assert!(!ids.contains(&span.id) || of_message == operation, "{of_message}");
    }
    ids
}

fn calls(spans: &[TestSpan]) -> Vec<u8> {
    found("{ span:call != nil }", spans)
}

#[test]
fn another_spelling_states_the_same_facts() {
    let spans = [
        TestSpan { status: 1, ..step(1, 0, SERVER, "http get /orders/{id}", "status=500") },
        step(2, 0, SERVER, "http get /actuator/health", "status=200"),
        step(3, 0, SERVER, "GET /", "http.user_agent=kube-probe/1.33"),
        step(4, 0, CONSUMER, "default process", "messaging.sidekiq.job_class=InvoiceJob"),
        step(5, 0, CONSUMER, "MailJob process", "messaging.sidekiq.job_class=MailJob"),
    ];

    assert_eq!(requests("GET /orders/{id}", "failed", &spans), [1]);
    assert_eq!(flagged("healthCheck", &spans), [2, 3]);
    assert_eq!(requests("default process InvoiceJob", "ok", &spans), [4]);
    assert_eq!(requests("MailJob process", "ok", &spans), [5]);
}

#[test]
fn a_middleware_and_its_page_are_one_request() {
    for (middleware_ms, standing) in [(2, 3), (500, 2)] {
        let spans = [
            of("app", failed("", step(1, 0, CLIENT, "GET", "http.status_code=500"))),
            during(
                0,
                middleware_ms,
                step(2, 1, SERVER, "GET", "http.target=/items/cup|http.status_code=200"),
            ),
            during(middleware_ms + 1, 60, step(3, 2, SERVER, "GET /items/[id]", "http.status_code=500")),
        ];

        assert_eq!(found("{ span:request && kind = server }", &spans), [standing]);
        assert_eq!(requests("GET /items/[id]", "failed", &spans), [standing]);
        assert_eq!(flagged("origin", &spans), [3]);
    }
}

#[test]
fn a_request_that_inherits_the_context_of_the_one_before_counts_too() {
    let spans = [step(1, 0, SERVER, "GET /cart", ""), after(2, step(2, 1, SERVER, "GET /cart", ""))];
    assert_eq!(flagged("request", &spans), [1, 2]);
}

#[test]
fn the_unit_of_work_gives_the_operation_and_the_outcome() {
    let transport = |id| step(id, 0, SERVER, "POST /api", "http.status_code=200|customer=a");
    let query =
        |id| step(id, id - 1, INTERNAL, "query", "graphql.operation.type=query|graphql.operation.name=Cart");
    let spans = [
        transport(1),
        failed("no city", step(2, 1, SERVER, "tools/call weather", "mcp.method.name=tools/call")),
        transport(3),
        query(4),
        failed("no price", step(5, 4, INTERNAL, "resolve", "graphql.field.name=price")),
        transport(6),
        query(7),
        failed("cache is down", plain(8, 7, INTERNAL)),
        transport(9),
        step(10, 9, SERVER, "handler", ""),
    ];

    assert_eq!(requests("tools/call weather", "failed", &spans), [1]);
    assert_eq!(requests("query Cart", "failed", &spans), [3]);
    assert_eq!(requests("query Cart", "ok", &spans), [6]);
    assert_eq!(requests("POST /api", "ok", &spans), [9]);
    assert_eq!(found("{ span.customer = `a` && span:outcome = `failed` }", &spans), [1, 3]);
    assert_eq!(flagged("origin", &spans), [2, 5, 8]);
    assert_eq!(flagged("healed", &spans), [8]);
}

#[test]
fn a_refusal_is_no_failure_in_the_spans_that_state_it() {
    let spans = [
        failed("Http404", step(1, 0, SERVER, "GET /a", "http.status_code=404")),
        failed("Http404", plain(2, 1, INTERNAL)),
        failed("no such item", step(3, 2, CLIENT, "a", "rpc.grpc.status_code=5")),
        failed("timeout", step(4, 2, CLIENT, "get", "db.system=redis")),
    ];

    assert_eq!(found("{ span:outcome = `refused` }", &spans), [1, 2, 3]);
    assert_eq!(flagged("origin", &spans), [4]);
    assert!(flagged("healed", &spans).is_empty());
}

#[test]
fn a_handler_with_the_exception_of_a_failed_request_is_its_origin() {
    for (code, origins) in [("http.status_code=500", vec![2]), ("http.status_code=200", vec![])] {
        let spans = [step(1, 0, SERVER, "GET /a", code), raising(plain(2, 1, INTERNAL))];
        assert_eq!(flagged("origin", &spans), origins);
    }
}

#[test]
fn only_a_known_success_heals() {
    let failure = |id| failed("busy", plain(id, id - 1, CLIENT));
    let spans = [
        plain(1, 0, CONSUMER),
        failure(2),
        step(3, 0, SERVER, "a", "http.status_code=202"),
        plain(4, 3, CLIENT),
        after(90, of("worker", plain(5, 4, SERVER))),
        after(90, of("worker", failure(6))),
        step(7, LOST, SERVER, "a", "http.status_code=500"),
        of("cart", step(8, 7, SERVER, "a", "http.status_code=200")),
        of("cart", failure(9)),
    ];
    assert!(flagged("healed", &spans).is_empty());
}

#[test]
fn work_that_is_handed_over_fails_only_a_request_that_outlasts_it() {
    for (request_ms, origins) in [(20, vec![1, 3]), (100, vec![3])] {
        let spans = [
            during(0, request_ms, step(1, 0, SERVER, "a", "http.status_code=500")),
            during(1, 5, plain(2, 1, CLIENT)),
            during(30, 60, of("worker", failed("no price", plain(3, 2, SERVER)))),
        ];
        assert_eq!(flagged("origin", &spans), origins);

        let is_named = outline_of(&spans).failure(str::to_owned).unwrap() == "worker: no price";
        assert_eq!(is_named, origins == [3]);
    }
}

#[test]
fn a_step_counts_only_if_it_fails_outside_a_call() {
    let connect = |id, parent| step(id, parent, INTERNAL, "tcp.connect", "net.peer.name=cache");
    let call = |id| failed("refused", step(id, 0, CLIENT, "a", "server.address=cache"));

    let housekeeping = [connect(1, 0), failed("refused", connect(2, 0)), step(3, 0, INTERNAL, "fs stat", "")];
    assert!(flagged("request", &housekeeping).is_empty());
    assert_eq!(found("{ span:call = `remote` && span:peer = `cache` }", &housekeeping), [2]);

    let below = [call(1), failed("refused", connect(2, 1)), failed("expired", plain(3, 1, INTERNAL))];
    assert_eq!(calls(&below), [1]);
    assert_eq!(flagged("origin", &below), [1]);

    let beside = [plain(1, 0, SERVER), failed("refused", connect(2, 1)), TestSpan { parent: 1, ..call(3) }];
    assert_eq!(calls(&beside), [3]);
    assert_eq!(flagged("origin", &beside), [3]);
}

#[test]
fn a_query_with_several_spans_counts_once() {
    let query = |id, name, library| made_by(library, step(id, 1, CLIENT, name, "db.system=mysql"));
    let spans = [
        plain(1, 0, SERVER),
        during(0, 30, query(2, "sql SELECT", "laravel")),
        during(1, 1, query(3, "PDO::prepare", "pdo")),
        during(2, 25, query(4, "PDOStatement::execute", "pdo")),
        during(100, 30, query(5, "SELECT", "pg")),
        during(101, 20, query(6, "SELECT", "pg")),
        during(200, 30, query(7, "shop", "orm")),
        during(201, 35, TestSpan { parent: 7, ..query(8, "SELECT", "driver") }),
    ];
    assert_eq!(calls(&spans), [4, 5, 6, 8]);
}

#[test]
fn a_server_whose_parent_is_withheld_answers_the_one_call_that_contains_it() {
    let call = |id, parent, url| step(id, parent, CLIENT, "POST", url);
    let server = |id, path| step(id, LOST, SERVER, "POST", path);
    let chain = [
        server(1, "url.path=/pay"),
        during(10, 900, call(2, 1, "url.full=https://a.example/charge")),
        during(20, 800, of("payments", server(3, "url.path=/charge"))),
        during(30, 700, of("payments", call(4, 3, ""))),
        during(40, 600, of("bank", server(5, ""))),
    ];
    assert_eq!(found("{ span:callee = `payments` }", &chain), [2]);
    assert_eq!(found("{ span:callee = `bank` }", &chain), [4]);

    let behind_silent_service =
        [chain[0].clone(), chain[1].clone(), during(40, 9, of("bank", server(3, "url.path=/debit")))];
    let of_parallel_calls =
        [chain[0].clone(), chain[1].clone(), chain[2].clone(), TestSpan { id: 4, ..chain[1].clone() }];
    assert!(found("{ span:callee != nil }", &behind_silent_service).is_empty());
    assert!(found("{ span:callee != nil }", &of_parallel_calls).is_empty());
}
