//! An upgrade that changes roles. Two installations share their incidents, and each has the spans of its roles.

use object_store::ObjectStore;
use vivace_api::answers::{Action, AnswerScope, IncidentAnswer};
use vivace_model::TenantId;
use vivace_proto::internal::SearchJob;
use vivace_storage::{Document, watch};

use super::*;
use crate::watcher::answer_store::AnswerStore;

/// The minutes before the end of the data at which the watch begins, and at which the roles change.
const START: u64 = 60;
const UPGRADE: u64 = 25;
const NEVER: Range<u64> = 0..0;

/// A request every six seconds. Three in five fail during some minutes before the end, and all are slow during others.
fn service(
    name: &str,
    operation: &str,
    failing_during: Range<u64>,
    slow_during: Range<u64>,
) -> ResourceSpans {
    let first_trace = u64::from(name.as_bytes()[0]) << 32;
    let request = |number: u64| {
        let has_failed = failing_during.contains(&(number / 10)) && number % 5 < 3;
        let request = failing(span(1, 0, 2, vec![]), has_failed, "no");
        let mut request = of_request(request, 3 * number, first_trace + number);

        request.name = operation.into();
        if slow_during.contains(&(number / 10)) {
            request.end_time_unix_nano += S;
        }
        request
    };
    of_service(name, (1..HISTORY * 10).map(request).collect())
}

async fn with_old_roles(spans: Vec<ResourceSpans>) -> Installation {
    Installation::new(spans, NOW.0 - START * MINUTE).await
}

/// Each round is that of a new process, so the stored checkpoint is the newest.
async fn watch_seldom(installation: &Installation, minutes: u64) {
    for _ in 0..minutes / 5 {
        installation.round(&mut [installation.watcher()], Duration::from_mins(5)).await;
    }
}

/// The format in the stored progress stands for the roles.
async fn upgrade(earlier: &Installation, options: Options, spans: Vec<ResourceSpans>) -> Installation {
    let mut records =
        Document::<Json>::new(&earlier.store, &watch::folder(TenantId::DEFAULT, watch::RECORDS));
    records.reload().await.unwrap();
    let mut snapshot = Json::clone(records.value());
    snapshot["details"]["progress"]["format"] = json!("counts/0");
    records.replace(snapshot).await.unwrap();

    let mut upgraded = Installation::with(options, spans, NOW.0 - (UPGRADE - 2) * MINUTE).await;
    upgraded.store = Arc::clone(&earlier.store);
    upgraded
}

async fn answer(store: &Arc<dyn ObjectStore>, answer: IncidentAnswer, minutes_before_end: u64) {
    let since_ms = (NOW.0 - minutes_before_end * MINUTE) / MILLISECOND;
    let answer = IncidentAnswer { since_ms, ..answer };
    AnswerStore::new(Arc::clone(store)).add(&TenantId::default(), &answer, since_ms).await.unwrap();
}

fn about(action: Action, message: &Json) -> IncidentAnswer {
    let scope =
        AnswerScope { service: message["service"].as_str().map(Into::into), ..AnswerScope::default() };
    IncidentAnswer {
        action,
        incident: message["id"].as_str().map(Into::into),
        scope,
        ..IncidentAnswer::default()
    }
}

#[tokio::test]
async fn only_what_happens_after_the_upgrade_is_sent() {
    let spans = |operation, billing_fails| {
        vec![
            service("orders", operation, 12..70, NEVER),
            service("search", operation, 0..70, NEVER),
            service("billing", operation, billing_fails, NEVER),
            service("mail", operation, 0..10, NEVER),
        ]
    };
    let earlier = with_old_roles(spans("http get /x", NEVER)).await;
    watch_seldom(&earlier, 5).await;
    let mut sent = earlier.messages();
    sent.sort_by_key(|message| message["service"].to_string());
    assert_eq!(texts(&sent, "service"), ["orders", "search"]);

    answer(&earlier.store, about(Action::Normal, &sent[1]), START - 6).await;
    watch_seldom(&earlier, START - UPGRADE - 5).await;

    let mut upgraded = upgrade(&earlier, Options::default(), spans("GET /x", 0..70)).await;
    let mut watchers = [upgraded.watcher()];
    upgraded.watch(&mut watchers, 5).await;
    assert_eq!(upgraded.states(), [""; 0]);

    let mut open = upgraded.listed(15).await;
    open.retain(|incident| incident["state"] == "open");
    open.sort_by_key(|incident| incident["service"].to_string());
    assert_eq!(texts(&open, "service"), ["billing", "orders"]);
    assert_eq!(json!([open[1]["id"], open[1]["operation"]]), json!([sent[0]["id"], "GET /x"]));

    upgraded.watch(&mut watchers, UPGRADE - 7).await;
    let messages = upgraded.messages();
    assert_eq!(texts(&messages, "service"), ["mail", "orders"]);
    assert_eq!(texts(&messages, "state"), ONCE);
    assert_eq!(messages[1]["id"], sent[0]["id"]);
}

#[tokio::test]
async fn an_incident_that_was_not_sent_says_so_and_is_sent_when_it_grows() {
    let earlier = with_old_roles(vec![service("billing", "http get /x", NEVER, NEVER)]).await;
    watch_seldom(&earlier, START - UPGRADE).await;

    let mut billing = service("billing", "GET /x", 0..70, NEVER);
    let of_last_minutes = &mut billing.scope_spans[0].spans[..150];
    let failure = of_last_minutes[0].status.clone();
    of_last_minutes.iter_mut().for_each(|span| span.status.clone_from(&failure));

    let mut upgraded = upgrade(&earlier, Options::default(), vec![billing]).await;
    let mut watchers = [upgraded.watcher()];
    upgraded.watch(&mut watchers, 5).await;
    assert_eq!(upgraded.states(), [""; 0]);
    let mut listed = upgraded.listed(15).await;
    assert!(listed.remove(0)["detail"].as_str().unwrap().contains("It was not sent"));

    upgraded.watch(&mut watchers, UPGRADE - 7).await;
    assert_eq!(upgraded.states(), ["open"]);
}

#[tokio::test]
async fn a_muted_incident_is_sent_when_its_mute_expires() {
    let spans = |operation| vec![service("orders", operation, 0..70, NEVER)];
    let earlier = with_old_roles(spans("POST /mcp")).await;
    let scope = AnswerScope { service: Some("orders".into()), ..AnswerScope::default() };
    let until_ms = Some((NOW.0 - 18 * MINUTE) / MILLISECOND);
    answer(
        &earlier.store,
        IncidentAnswer { action: Action::Mute, scope, until_ms, ..IncidentAnswer::default() },
        START,
    )
    .await;
    watch_seldom(&earlier, START - UPGRADE).await;

    let upgraded = upgrade(&earlier, Options::default(), spans("tools/call weather")).await;
    let mut watchers = [upgraded.watcher()];
    upgraded.watch(&mut watchers, 4).await;
    assert_eq!(upgraded.states(), [""; 0]);

    upgraded.watch(&mut watchers, 3).await;
    assert_eq!(upgraded.states(), ["open"]);
}

/// The earlier days are too large until they are recounted.
fn refuse_earlier_days(job: &SearchJob) -> Option<tonic::Status> {
    // The pass for long spans reads only the blocks that end in its time.
    let search = job.search.as_ref().filter(|search| !search.query.contains("span:endMinute >="))?;
    (search.start < NOW.0 - 48 * 60 * MINUTE).then(|| tonic::Status::out_of_range("too many spans"))
}

#[tokio::test]
async fn an_outage_is_sent_during_the_recount_and_a_slowdown_after_it() {
    let spans = || vec![service("orders", "GET /x", 0..21, NEVER), service("search", "GET /x", NEVER, 0..22)];
    let earlier = with_old_roles(spans()).await;
    watch_seldom(&earlier, START - UPGRADE).await;

    let querier = Refusing::new(refuse_earlier_days);
    let options = Options { fake: Some(Arc::clone(&querier) as _), ..Options::default() };
    let upgraded = upgrade(&earlier, options, spans()).await;
    querier.pass_on_to(&upgraded);
    querier.refuse(true);

    let mut watchers = [upgraded.watcher()];
    upgraded.watch(&mut watchers, 13).await;
    assert_eq!(texts(&upgraded.messages(), "kind"), ["errors"]);

    querier.refuse(false);
    upgraded.watch(&mut watchers, 5).await;
    assert_eq!(texts(&upgraded.messages(), "kind"), ["errors", "slower"]);
}

#[tokio::test]
async fn the_mute_of_a_host_covers_the_service_that_answers_there() {
    let mut spans = spans_of(&[(1.0..13.0, Trouble::Dead)]);
    spans[1].resource = of_service("checkout", Vec::new()).resource;
    let mut installation = Installation::new(spans, NOW.0 - WATCHED * MINUTE).await;
    let scope = AnswerScope { dependency: Some("orders".into()), ..AnswerScope::default() };
    answer(
        &installation.store,
        IncidentAnswer { action: Action::Mute, scope, ..IncidentAnswer::default() },
        WATCHED,
    )
    .await;

    watch_seldom(&installation, 10).await;
    assert_eq!(installation.states(), [""; 0]);
    let incident = installation.listed(15).await.remove(0);
    assert_eq!(
        json!([incident["service"], incident["urgent"], incident["muted"]]),
        json!(["checkout", true, true])
    );
}
