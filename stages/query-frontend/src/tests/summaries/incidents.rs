//! Incidents of a gateway that calls a service, which calls a database: how long they last, and who is their source.

use serde_json::json;
use vivace_proto::otlp::trace::Status;

use super::*;

const MINUTE: u64 = 60 * S;
const MILLISECOND: u64 = 1_000_000;

/// What is wrong with a request.
#[derive(Clone, Copy, PartialEq)]
enum Fault {
    None,
    Errors,
    Refused,
    SlowDatabase,
    /// The call of the gateway fails, and the service has no span of it.
    Unanswered,
    /// No span arrives.
    Lost,
    /// The request waits a second before the span of the service begins.
    Paused,
}

/// A request every six seconds. `fault` gets the minutes before now, and the number of the request.
async fn shop(minutes: u64, fault: impl Fn(u64, u64) -> Fault) -> Caller {
    let mut gateway = Vec::new();
    let mut orders = Vec::new();
    for number in 1..minutes * 10 {
        let start = NOW.0 - number * 6 * S;
        let fault = fault(number / 10, number);
        let statement_millis = if fault == Fault::SlowDatabase { 155 } else { 5 } + number % 3;

        let pause = if fault == Fault::Paused { S } else { 0 };

        let at = |id: u64, kind: i32, millis: u64, has_failed: bool, attributes| Span {
            trace_id: u128::from(number).to_be_bytes().to_vec(),
            start_time_unix_nano: start + id * 1000 + if id > 2 { pause } else { 0 },
            end_time_unix_nano: start + pause + (statement_millis + millis) * MILLISECOND,
            status: has_failed.then(|| Status { code: 2, message: "no".into() }),
            ..span(id, id - 1, kind, attributes)
        };
        let has_failed = matches!(fault, Fault::Errors | Fault::Unanswered);
        let code =
            vec![attribute("http.response.status_code", if fault == Fault::Refused { 429 } else { 200 })];
        let database =
            vec![attribute("db.system.name", "postgresql"), attribute("server.address", "pg.example")];

        if fault != Fault::Lost {
            gateway.extend([at(1, 2, 24, has_failed, code.clone()), at(2, 3, 22, has_failed, vec![])]);
        }
        if !matches!(fault, Fault::Lost | Fault::Unanswered) {
            orders.extend([at(3, 2, 20, has_failed, code), at(4, 3, 0, false, database)]);
        }
    }

    let caller = Caller::of_block(vec![of_service("gateway", gateway), of_service("orders", orders)]).await;
    Caller { range: NOW.0 - 15 * MINUTE..NOW.0, ..caller }
}

/// A fault of three requests in five, during these minutes before now.
fn during(minutes: Range<u64>, fault: Fault) -> impl Fn(u64, u64) -> Fault {
    move |ago, number| if minutes.contains(&ago) && number % 5 < 3 { fault } else { Fault::None }
}

async fn only_change(caller: &Caller) -> Json {
    let answer = caller.get("/api/changes?").await;
    let [change] = list(&answer, "changes") else { panic!("{}", answer["changes"]) };
    assert_eq!(answer["message"], json!(null));
    change.clone()
}

#[tokio::test]
async fn an_old_incident_is_open_in_every_range_with_one_id_that_finds_it() {
    let mut caller = shop(600, during(0..300, Fault::Errors)).await;
    let first = only_change(&caller).await;
    assert_eq!(first["summary"], "orders work has 60 % errors");
    assert_eq!(
        json!([first["state"], first["urgent"], first["affected"]]),
        json!(["open", true, ["gateway"]])
    );
    assert_eq!(first["impact"], "About 1,800 requests failed.");
    assert!(first["sinceMs"].as_u64().unwrap().abs_diff((NOW.0 - 300 * MINUTE) / MILLISECOND) <= 300_000);

    for minutes in [1, 180, 7 * 1440] {
        caller.range.start = NOW.0 - minutes * MINUTE;
        assert_eq!(only_change(&caller).await["id"], first["id"]);
    }

    let id = first["id"].as_str().unwrap();
    let found = caller.get(&format!("/api/incidents?id={id}")).await;
    assert_eq!(json!([found["incidents"][0]["id"], found["incidents"][0]["state"]]), json!([id, "open"]));
    assert_eq!(caller.get("/api/incidents?id=20200101-0000-abcdef").await["incidents"], json!([]));
    assert_eq!(caller.send("/api/incidents?id=7").await.0, 400);

    caller.mask = Some(r#"{ resource.service.name = "gateway" }"#);
    let masked = caller.get(&format!("/api/incidents?id={id}")).await;
    assert!(!masked.to_string().contains("orders"), "{masked}");
}

#[tokio::test]
async fn what_ended_today_is_listed_after_what_is_open_and_each_outage_by_itself() {
    let fault = |ago, number| {
        during(400..420, Fault::Errors)(ago, number) == Fault::Errors || ago < 6 && number % 5 < 3
    };
    let caller = shop(600, |ago, number| if fault(ago, number) { Fault::Errors } else { Fault::None }).await;

    let answer = caller.get("/api/changes?").await;
    let changes = list(&answer, "changes");
    assert_eq!(texts(changes, "state"), ["open", "ended"], "{answer}");
    assert_eq!(changes[1]["summary"].as_str().unwrap()[..16], *"orders work had ");
    assert!(changes[0]["detail"].as_str().unwrap().ends_with("The same happened once in the day before."));
}

#[tokio::test]
async fn refusals_are_an_incident_with_their_code() {
    let change = only_change(&shop(60, during(0..10, Fault::Refused)).await).await;
    assert_eq!(change["kind"], "refusals");
    assert_eq!(change["summary"], "orders work refuses 60 % with 429");
}

#[tokio::test]
async fn a_slow_database_is_the_culprit() {
    let change =
        only_change(&shop(60, |ago, _| if ago < 10 { Fault::SlowDatabase } else { Fault::None }).await).await;
    assert_eq!(json!([change["service"], change["dependency"]]), json!(["orders", "pg.example"]));
    assert!(
        change["detail"].as_str().unwrap().starts_with("Calls to pg.example take about 150 ms more."),
        "{change}"
    );
}

#[tokio::test]
async fn calls_that_fail_without_a_span_count_for_their_callee() {
    let change = only_change(&shop(60, during(0..10, Fault::Unanswered)).await).await;
    assert_eq!(change["summary"], "orders causes 60 % errors in gateway work");
    assert_eq!(change["affected"], json!(["gateway"]));
}

#[tokio::test]
async fn pauses_count_for_the_callee_that_answers_late() {
    let paused = |ago, number| if ago < 50 && number % 25 == 0 { Fault::Paused } else { Fault::None };
    let change = only_change(&shop(600, paused).await).await;
    assert_eq!(json!([change["service"], change["affected"]]), json!(["orders", ["gateway"]]), "{change}");
}

#[tokio::test]
async fn a_gap_in_all_spans_is_one_incident_of_no_service() {
    for (minutes, summary) in [(0..10, "Vivace has received no spans"), (20..35, "Vivace received no spans")]
    {
        let caller = shop(120, |ago, _| if minutes.contains(&ago) { Fault::Lost } else { Fault::None }).await;
        let change = only_change(&caller).await;
        assert_eq!(json!([change["summary"], change["service"]]), json!([summary, ""]));
    }
}

#[tokio::test]
async fn an_outage_is_no_gap_while_a_small_service_goes_on() {
    let of = |service: &str, first_trace: u64, seconds: u64, since_minutes: u64| {
        let request = |number: u64| Span {
            trace_id: u128::from(first_trace + number).to_be_bytes().to_vec(),
            start_time_unix_nano: NOW.0 - number * seconds * S,
            end_time_unix_nano: NOW.0 - number * seconds * S + MILLISECOND,
            ..span(1, 0, 2, vec![])
        };
        of_service(service, (1 + since_minutes * 60 / seconds..3600 / seconds).map(request).collect())
    };
    let services =
        vec![of("gateway", 10_000, 1, 15), of("auth", 20_000, 10, 15), of("billing", 30_000, 15, 0)];
    let caller = Caller { range: NOW.0 - 15 * MINUTE..NOW.0, ..Caller::of_block(services).await };

    assert_eq!(only_change(&caller).await["summary"], "gateway has sent no spans");
}

#[tokio::test]
async fn long_spans_that_still_run_are_no_silence_and_a_poll_is_no_request() {
    let ending = |number: u64, kind: i32, nanos: u64| Span {
        trace_id: u128::from(number << 8 | kind as u64).to_be_bytes().to_vec(),
        start_time_unix_nano: NOW.0 - number * 5 * S - nanos,
        end_time_unix_nano: NOW.0 - number * 5 * S,
        ..span(1, 0, kind, vec![])
    };
    let streams =
        (1..720).flat_map(|number| [ending(number, 2, 10 * MINUTE), ending(number, 3, S)]).collect();
    let pages = (1..720).map(|number| ending(number, 1, MILLISECOND)).collect();
    let mut caller = Caller::of_block(vec![of_service("streams", streams), of_service("web", pages)]).await;
    caller.range.start = NOW.0 - 120 * MINUTE;

    let answer = caller.get("/api/changes?service=streams").await;
    assert_eq!(json!([answer["changes"], answer["services"][0]["requests"]]), json!([[], 719]));
}
