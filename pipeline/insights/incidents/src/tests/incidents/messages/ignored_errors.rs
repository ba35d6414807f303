//! An ignored error mutes the incidents that it accounts for, and hides no outage.

use vivace_proto::internal::search_job::Task;

use super::*;

const KNOWN: &str = "timeout";
/// The minutes of an earlier burst of the known error. Within an hour, the next would be a relapse, which ends late.
const EARLIER: Range<f64> = -74.0..-68.0;

/// In some minutes after the first round, these of each 30 requests fail in orders with a message.
type Burst = (Range<f64>, Range<u64>, &'static str);

/// A request every two seconds, which the gateway passes on to orders. Two in a hundred always fail there.
fn spans_with(bursts: &[Burst]) -> Vec<ResourceSpans> {
    let mut gateway = Vec::new();
    let mut orders = Vec::new();
    for number in 1..HISTORY * 30 {
        let minute = WATCHED as f64 - number as f64 / 30.0;
        let burst = bursts.iter().find(|(minutes, requests, _)| {
            minutes.contains(&minute) && requests.contains(&(number * 7 % 30))
        });
        let message = burst.map(|(.., message)| *message).or((number % 50 == 0).then_some("declined"));

        let timed =
            |span| of_request(failing(span, message.is_some(), message.unwrap_or_default()), number, number);
        gateway.push(timed(span(1, 0, 2, vec![])));
        gateway.push(timed(span(2, 1, 3, vec![attribute("server.address", "orders")])));
        orders.push(timed(span(3, 2, 2, vec![])));
    }
    vec![of_service("gateway", gateway), of_service("orders", orders)]
}

async fn installation(bursts: &[Burst]) -> Installation {
    Installation::new(spans_with(bursts), NOW.0 - WATCHED * MINUTE).await
}

async fn ignore_known(installation: &mut Installation) -> Json {
    installation.ask("/api/metrics/errors?", HISTORY).await;
    let answer = installation.caller.ignore(KNOWN).await;
    assert_eq!(answer["warnings"], Json::Null, "{answer}");
    answer
}

/// The messages of a quarter of an hour, after the known error was ignored in a burst of these requests.
async fn sent_after_ignoring(requests: Range<u64>, later: &[Burst]) -> Vec<String> {
    let mut bursts = vec![(EARLIER, requests, KNOWN)];
    bursts.extend_from_slice(later);

    let mut installation = installation(&bursts).await;
    ignore_known(&mut installation).await;
    installation.watch(&mut [installation.watcher()], 15).await;
    installation.states()
}

#[tokio::test]
async fn the_incident_of_an_ignored_error_is_listed_as_muted_until_the_undo() {
    let mut installation = installation(&[(EARLIER, 0..9, KNOWN), (1.0..44.0, 0..9, KNOWN)]).await;
    let answer = ignore_known(&mut installation).await;
    installation.watch(&mut [installation.watcher()], 15).await;
    assert_eq!(installation.states(), [""; 0]);

    let incident = installation.listed(15).await.remove(0);
    assert_eq!(
        json!([incident["urgent"], incident["muted"], incident["answers"][0]["id"]]),
        json!([true, true, answer["id"]])
    );

    installation.caller.mask = Some(r#"{ resource.service.name = "orders" }"#);
    let masked = installation.listed(15).await.remove(0);
    assert_eq!(json!([masked["muted"], masked["answers"]]), json!([false, []]));

    installation.caller.mask = None;
    installation.caller.post("/api/answer/undo", &json!({"id": answer["id"]})).await;
    assert_eq!(installation.listed(15).await[0]["muted"], false);
    installation.watch(&mut [installation.watcher()], 3).await;
    assert_eq!(installation.states(), ["open"]);
}

#[tokio::test]
async fn an_ignored_error_is_not_sent_because_its_query_meets_a_querier_of_another_version() {
    let querier = Refusing::new(|job| {
        let reads_errors = matches!(&job.task, Some(Task::Rollups(counts)) if counts.origins);
        reads_errors.then(|| tonic::Status::unimplemented(""))
    });
    let options = Options { fake: Some(Arc::clone(&querier) as _), ..Options::default() };
    let spans = spans_with(&[(EARLIER, 0..9, KNOWN), (1.0..44.0, 0..9, KNOWN)]);
    let mut installation = Installation::with(options, spans, NOW.0 - WATCHED * MINUTE).await;
    querier.pass_on_to(&installation);
    ignore_known(&mut installation).await;

    let mut watchers = [installation.watcher()];
    installation.watch(&mut watchers, 10).await;
    querier.refuse(true);
    installation.watch(&mut watchers, 5).await;
    assert!(
        installation.problems()[0].contains("cannot look for incidents"),
        "{:?}",
        installation.problems()
    );

    querier.refuse(false);
    installation.watch(&mut watchers, 1).await;
    assert_eq!(installation.problems(), [""; 0]);
    assert_eq!(installation.states(), [""; 0]);
    assert_eq!(installation.listed(15).await[0]["muted"], true);
}

#[tokio::test]
async fn an_ignored_error_that_comes_and_goes_is_never_sent() {
    let mut installation = installation(&[(EARLIER, 0..9, KNOWN), (1.0..9.0, 0..9, KNOWN)]).await;
    ignore_known(&mut installation).await;
    installation.watch(&mut [installation.watcher()], WATCHED).await;

    assert_eq!(installation.states(), [""; 0]);
    let incident = installation.listed(WATCHED).await.remove(0);
    assert_eq!(json!([incident["state"], incident["muted"]]), json!(["ended", true]));
}

#[tokio::test]
async fn an_earlier_outage_does_not_become_the_level_of_its_error() {
    let mut installation = installation(&[(EARLIER, 0..30, KNOWN), (1.0..44.0, 0..30, KNOWN)]).await;
    installation.ask("/api/metrics/errors?", HISTORY).await;
    let answer = installation.caller.ignore(KNOWN).await;
    assert!(answer["warnings"].to_string().contains("its incidents are still sent"), "{answer}");

    installation.watch(&mut [installation.watcher()], 15).await;
    assert_eq!(installation.states(), ["open"]);
}

#[tokio::test]
async fn another_error_is_sent_alone_and_on_top_of_the_ignored_one() {
    assert_eq!(sent_after_ignoring(0..9, &[(1.0..44.0, 0..9, "disk full")]).await, ["open"]);

    let on_top = [(1.0..44.0, 0..9, KNOWN), (9.0..44.0, 9..11, "disk full")];
    assert_eq!(sent_after_ignoring(0..9, &on_top).await, ["open"]);
}

#[tokio::test]
async fn so_is_a_usual_error_that_grows() {
    let on_top = [(1.0..44.0, 0..9, KNOWN), (9.0..44.0, 9..15, "declined")];
    assert_eq!(sent_after_ignoring(0..9, &on_top).await, ["open"]);
}

#[tokio::test]
async fn an_ignored_error_that_becomes_an_outage_is_sent() {
    assert_eq!(sent_after_ignoring(0..1, &[(1.0..44.0, 0..30, KNOWN)]).await, ["open"]);
    assert_eq!(sent_after_ignoring(0..15, &[(1.0..44.0, 0..30, KNOWN)]).await, ["open"]);
}

#[tokio::test]
async fn an_incident_that_was_sent_and_then_ignored_is_sent_again_when_another_error_joins_it() {
    let mut installation = installation(&[(1.0..44.0, 0..9, KNOWN), (16.0..44.0, 9..12, "disk full")]).await;
    installation.watch(&mut [installation.watcher()], 10).await;
    ignore_known(&mut installation).await;

    let mut watchers = [installation.watcher()];
    installation.watch(&mut watchers, 5).await;
    assert_eq!(installation.listed(15).await[0]["muted"], true);
    assert_eq!(installation.states(), ["open"]);

    installation.watch(&mut watchers, 10).await;
    assert_eq!(installation.states(), ["open", "open"]);
}

#[tokio::test]
async fn an_incident_is_sent_if_its_errors_cannot_be_told_apart() {
    let mut spans = spans_with(&[(EARLIER, 0..9, KNOWN), (1.0..44.0, 0..9, KNOWN)]);
    // The baseline has more messages than a table holds. They are healed, so nothing else is wrong.
    let number = (WATCHED + 10) * 30;
    let steps = (10..21_010).map(|id| failing(span(id, 1, 1, vec![]), true, &word(id)));
    let request = span(1, 0, 2, vec![attribute("http.status_code", 200)]);
    for (trace, step) in (10_000..).zip(steps) {
        let trace_spans = [request.clone(), step].map(|span| of_request(span, number, trace));
        spans[1].scope_spans[0].spans.extend(trace_spans);
    }

    let mut installation = Installation::new(spans, NOW.0 - WATCHED * MINUTE).await;
    installation.caller.range = NOW.0 - (WATCHED + 74) * MINUTE..NOW.0 - (WATCHED + 68) * MINUTE;
    let answer = installation.caller.ignore(KNOWN).await;
    assert_eq!(answer["warnings"], Json::Null, "{answer}");

    installation.watch(&mut [installation.watcher()], 10).await;
    let kinds = Vec::from_iter(installation.messages().into_iter().map(|message| message["kind"].clone()));
    assert!(kinds.contains(&json!("errors")), "{kinds:?}");
}
