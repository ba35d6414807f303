//! What the watcher says when it cannot look or cannot send, and that neither services nor tenants stop it.

use object_store::throttle::{ThrottleConfig, ThrottledStore};
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_memory::{Governor, Part, Permit, Shares};
use vivace_model::TenantId;
use vivace_query_fixture::scripted::Scripted;
use vivace_query_fixture::{IncidentsConfig, PARTITIONS};
use vivace_storage::watch;

use super::*;

const OUTAGE: Course<'static> = &[(1.0..40.0, Trouble::DatabaseDown)];
const FIRST_ROUND: u64 = NOW.0 - WATCHED * MINUTE;

/// Memory in which only the histories have a low limit.
fn histories_within(bytes: usize) -> (Options, Arc<Governor>) {
    let shares = Part::ALL.map(|part| (part, if part == Part::Histories { bytes } else { 1 << 30 }, 0));
    let memory = Governor::new(Shares::exact(4 << 30, &shares));
    (Options { memory: Some(Arc::clone(&memory)), ..Options::default() }, memory)
}

/// Leaves nothing even to the watcher.
fn take_all_histories(memory: &Arc<Governor>) -> Permit {
    let mut taken = memory.empty(Part::Histories);
    taken.force_resize(memory.most(Part::Histories) + memory.shares().priority_allowance());
    taken
}

/// Some requests a minute, during these minutes before the end of the data.
fn steady(service: &str, minutes: Range<u64>, every: usize, has_failed: bool) -> ResourceSpans {
    let numbers = (minutes.start * 30 + 1..minutes.end * 30).step_by(every);
    let first_trace = u64::from(service.as_bytes()[0]) << 32;
    let request =
        |number| of_request(failing(span(1, 0, 2, vec![]), has_failed, "no"), number, first_trace + number);
    of_service(service, numbers.map(request).collect())
}

#[tokio::test]
async fn a_watcher_that_fails_is_a_problem_at_once_and_an_incident_after_ten_minutes() {
    let (options, memory) = histories_within(1 << 20);
    let mut installation = Installation::with(options, spans_of(&[]), FIRST_ROUND).await;
    let mut watchers = [installation.watcher()];

    let taken = take_all_histories(&memory);
    installation.watch(&mut watchers, 9).await;
    assert!(installation.problems()[0].contains("more memory"), "{:?}", installation.problems());
    assert_eq!(installation.states(), [""; 0]);

    installation.watch(&mut watchers, 2).await;
    let opening = installation.messages().remove(0);
    assert_eq!(opening["summary"], "Vivace is not looking for incidents");
    assert_eq!(json!([opening["kind"], opening["labels"]["severity"]]), json!(["unwatched", "critical"]));

    // Its link opens although no spans can be judged.
    let id = opening["id"].as_str().unwrap();
    let found = installation.caller.get(&format!("/api/incidents?id={id}")).await;
    assert_eq!(json!([found["incidents"][0]["id"], found["incidents"][0]["state"]]), json!([id, "open"]));

    let partial = installation.ask("/api/incidents?", 15).await;
    assert_eq!(texts(list(&partial, "incidents"), "id"), [id]);
    assert!(partial["message"].as_str().unwrap().contains("the newest incidents may be missing"));

    drop(taken);
    installation.watch(&mut watchers, 1).await;
    assert_eq!(installation.states(), ONCE);
    assert_eq!(installation.problems(), [""; 0]);
    assert_eq!(texts(&installation.listed(15).await, "summary"), ["Vivace was not looking for incidents"]);
}

#[tokio::test]
async fn the_start_page_lists_a_stall_while_all_queries_fail() {
    let fake = Some(Scripted::new(|_| Err(tonic::Status::internal("out of order"))) as _);
    let mut installation =
        Installation::with(Options { fake, ..Options::default() }, spans_of(&[]), FIRST_ROUND).await;
    installation.watch(&mut [installation.watcher()], 11).await;

    let overview = installation.ask("/api/changes?", 15).await;
    assert_eq!(texts(list(&overview, "changes"), "kind"), ["unwatched"]);
    assert!(overview["message"].as_str().unwrap().contains("the requests of the services are missing"));
}

#[tokio::test]
async fn views_show_an_open_incident_and_no_invented_service_from_the_first_minute_without_queriers() {
    let healthy = before(OUTAGE).await;
    healthy.watch(&mut [healthy.watcher()], 7).await;
    let id = healthy.messages()[0]["id"].as_str().unwrap().to_owned();

    let fake = Some(Scripted::new(|_| Err(tonic::Status::internal("out of order"))) as _);
    let options = Options { fake, ..Options::default() };
    let mut broken = Installation::with(options, spans_of(OUTAGE), FIRST_ROUND + 7 * MINUTE).await;
    broken.store = Arc::clone(&healthy.store);

    // After eight minutes, views try to judge the rest themselves.
    for (minutes_later, trailing) in [(0, json!(null)), (4, json!(true)), (5, json!(true))] {
        broken.watch(&mut [], minutes_later).await;

        let overview = broken.ask("/api/changes?", 15).await;
        assert_eq!(texts(list(&overview, "changes"), "id"), [id.as_str()]);
        assert_eq!(json!([overview["services"], overview["trailing"]]), json!([[], trailing]));
        assert_eq!(overview["message"].as_str().unwrap().matches("out of order").count(), 1, "{overview}");

        let route = format!("/api/incidents?id={id}");
        let found = broken.caller.get(&route).await;
        assert_eq!(json!([found["incidents"][0]["id"], found["trailing"]]), json!([id, trailing]));

        let response = broken.caller.respond(&route).await;
        let headers = response.headers();
        assert!(headers.contains_key("x-vivace-warning") && !headers.contains_key("x-vivace-truncated"));
    }
}

#[tokio::test]
async fn a_stall_is_not_listed_for_ever_after_watching_was_switched_off() {
    let (options, memory) = histories_within(1 << 20);
    let mut installation = Installation::with(options, spans_of(&[]), FIRST_ROUND).await;
    let taken = take_all_histories(&memory);
    installation.watch(&mut [installation.watcher()], 11).await;

    drop(taken);
    assert_eq!(texts(&installation.listed(15).await, "kind"), ["unwatched"]);
    installation.watch(&mut [], 16).await;
    assert_eq!(installation.listed(15).await.len(), 0);
}

#[tokio::test]
async fn views_say_until_when_a_trailing_watcher_has_judged_or_judge_the_rest_themselves() {
    let mut installation = before(&[]).await;
    installation.watch(&mut [installation.watcher()], 2).await;

    let current = installation.ask("/api/changes?", 15).await;
    assert_eq!(current["trailing"], json!(null));

    installation.watch(&mut [], 4).await;
    for route in ["/api/changes?", "/api/incidents?"] {
        let behind = installation.ask(route, 15).await;
        assert_eq!(
            json!([behind["trailing"], behind["judgedUntilMs"]]),
            json!([true, current["judgedUntilMs"]])
        );
    }

    installation.watch(&mut [], 6).await;
    let replayed = installation.ask("/api/changes?", 15).await;
    assert_eq!(replayed["trailing"], json!(null));
    assert_eq!(replayed["judgedUntilMs"], current["judgedUntilMs"].as_u64().unwrap() + 10 * 60_000);
}

#[tokio::test]
async fn a_process_with_a_destination_takes_over_from_one_without() {
    let installation = before(OUTAGE).await;
    let mut watchers = vec![installation.watcher_with(IncidentsConfig::default())];
    installation.watch(&mut watchers, 6).await;

    watchers.push(installation.watcher());
    installation.watch(&mut watchers, 1).await;
    assert_eq!(installation.states(), ["open"]);
    assert_eq!(installation.problems(), [""; 0]);

    let slack_url = "http://127.0.0.1:1/".to_owned().into();
    watchers.push(installation.watcher_with(IncidentsConfig { slack_url, ..IncidentsConfig::default() }));
    installation.round(&mut watchers, Duration::ZERO).await;
    assert_eq!(installation.problems(), [""; 0], "that lease may be its own from before a restart");
    installation.watch(&mut watchers, 2).await;
    assert_eq!(installation.states(), ["open"]);
    assert!(installation.problems()[0].contains("other destinations"), "{:?}", installation.problems());
}

#[tokio::test]
async fn a_refused_message_is_a_problem_of_every_process_and_is_retried_in_the_next_turn() {
    let installation = before(OUTAGE).await;
    let mut watchers = vec![installation.watcher()];
    installation.refuse_messages(true);
    installation.watch(&mut watchers, 6).await;

    watchers.push(installation.watcher());
    installation.watch(&mut watchers, 1).await;
    let problems = installation.problems();
    assert_eq!(problems.len(), 2);
    assert!(problems[0].contains("webhook answers 404"), "{problems:?}");

    installation.refuse_messages(false);
    installation.round(&mut watchers, Duration::from_secs(30)).await;
    assert_eq!(installation.states(), ["open"]);
    installation.round(&mut watchers, Duration::from_secs(30)).await;
    assert_eq!(installation.problems(), [""; 0]);
}

#[tokio::test]
async fn a_process_that_reaches_a_destination_takes_over_from_one_that_does_not() {
    let installation = before(OUTAGE).await;
    let mut watchers = vec![installation.watcher()];
    installation.refuse_messages(true);
    installation.watch(&mut watchers, 6).await;

    // The first process gets no turn, so its lease still runs.
    installation.refuse_messages(false);
    watchers[0] = installation.watcher();
    installation.round(&mut watchers, Duration::from_secs(1)).await;
    assert_eq!(installation.states(), ["open"]);
}

#[tokio::test]
async fn services_beyond_the_memory_do_not_stop_the_watcher_however_long_their_names_are() {
    let mut resources =
        vec![steady("payments", 0..WATCHED + 10, 3, true), steady("payments", 54..120, 3, false)];
    for number in 0..700 {
        let spans = vec![of_request(span(1, 0, 2, vec![]), 3000 + number % 500, number + 1)];
        resources.push(of_service(&format!("{}-{number}", "report".repeat(35)), spans));
    }
    let (options, _) = histories_within(2 << 20);
    let installation = Installation::with(options, resources, FIRST_ROUND).await;

    installation.watch(&mut [installation.watcher()], 1).await;
    assert_eq!(texts(&installation.messages(), "service"), ["payments"]);
}

#[tokio::test]
async fn a_tenant_without_new_spans_needs_no_records_and_its_stopped_job_is_still_sent() {
    let hourly = steady("export", WATCHED + 20..WATCHED + 24 * 60, 60 * 30, false);
    let bucket = Arc::new(FaultyStore::new(1, Faults::NONE));
    let mut installation = Installation::new(vec![hourly], FIRST_ROUND).await;
    installation.store = Arc::clone(&bucket) as _;

    let mut watchers = [installation.watcher()];
    installation.watch(&mut watchers, 2).await;
    let requests = bucket.fault_counts().calls;
    installation.watch(&mut watchers, 90).await;
    assert_eq!(bucket.fault_counts().calls, requests);
    assert_eq!(installation.ask("/api/changes?", 15).await["trailing"], json!(null));

    installation.watch(&mut watchers, 150).await;
    assert_eq!(installation.states(), ["open"]);
}

#[tokio::test]
async fn an_idle_tenant_is_recorded_again_with_its_next_spans() {
    let mut installation =
        Installation::new(vec![steady("shop", WATCHED + 50..WATCHED + 52, 10, false)], FIRST_ROUND).await;
    let mut watchers = [installation.watcher()];
    installation.watch(&mut watchers, 20).await;

    let resource_spans = vec![steady("mail", 0..WATCHED - 20, 1, true)];
    installation.caller.fixture.ingest(home(), 1, &TracesData { resource_spans }).await;
    installation.caller.fixture.refresh().await;
    installation.watch(&mut watchers, 8).await;

    assert_eq!(installation.states(), ["open"]);
    assert_eq!(texts(&installation.listed(15).await, "id"), texts(&installation.messages(), "id"));
}

#[tokio::test(start_paused = true)]
async fn tenants_do_not_wait_for_each_others_requests() {
    const TENANTS: usize = 12;
    let options = Options { multitenancy: true, ..Options::default() };
    let mut installation =
        Installation::with(options, vec![steady("shop", 0..60, 30, false)], FIRST_ROUND).await;
    let traces = TracesData { resource_spans: vec![steady("shop", 0..60, 30, false)] };
    for number in 1..TENANTS {
        let tenant: TenantId = format!("tenant{number}").parse().unwrap();
        installation.caller.fixture.append(home(), &[TracesData::default()]).await;
        installation.caller.fixture.ingest_as(home(), PARTITIONS, &tenant, 1, &traces).await;
    }
    installation.caller.fixture.refresh().await;

    // A first turn takes about ten requests in a row.
    let second = Duration::from_secs(1);
    let delays = ThrottleConfig {
        wait_get_per_call: second,
        wait_list_per_call: second,
        wait_put_per_call: second,
        ..ThrottleConfig::default()
    };
    let bucket = Arc::clone(&installation.store);
    installation.store = Arc::new(ThrottledStore::new(Arc::clone(&bucket), delays));

    let running = tokio::time::timeout(Duration::from_mins(1), installation.watcher().run());
    Box::pin(running).await.unwrap_err();
    assert_eq!(watch::tenants(&*bucket).await.unwrap().len(), TENANTS);
}
