//! Alerts on saved views, from their file to their messages.

use vivace_access::Account;
use vivace_model::checked_json;
use vivace_query_fixture::scripted::Scripted;
use vivace_storage::{NumberedFiles, watch};

use super::*;

/// One request in ten fails, which is too mild for a message of the detector within this time.
const MILD: Course<'static> = &[(2.0..9.0, Trouble::Errors(1))];

const FILE: &str = "alerts:
  - name: 'Orders fail'
    query: '{ resource.service.name = \"orders\" && span:request }'
    by: ['operation']
    measure: 'errorRate'
    above: '5%'
    duration: '5m'
";

/// Sends a request as somebody with these verbs. A body that is no JSON becomes a string.
async fn send(caller: &Caller, verbs: &str, path: &str, body: Option<Json>) -> (u16, Json) {
    let account = Account {
        name: "on-call".into(),
        may_read: true,
        may_answer: verbs.contains("answer"),
        may_save: verbs.contains("save"),
    };
    let mut request = Request::builder().method(if body.is_some() { "POST" } else { "GET" }).uri(path);
    if let Some(mask) = caller.mask {
        request = request.extension(Mask(Arc::new(VisibleSpans::parse(mask).unwrap())));
    }
    let request = request.extension(account).header("content-type", "application/json");
    let request = request.body(Body::from(body.unwrap_or_default().to_string())).unwrap();

    let (head, body) = caller.fixture.router.clone().oneshot(request).await.unwrap().into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    (
        head.status.as_u16(),
        serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into()),
    )
}

async fn post(caller: &Caller, path: &str, body: Json) -> (u16, Json) {
    send(caller, "save answer", path, Some(body)).await
}

pub(super) async fn apply(caller: &Caller, file: &str) -> Json {
    let (status, applied) = post(caller, "/api/save/alerts", json!({"file": file})).await;
    assert_eq!(status, 200, "{applied}");
    applied
}

async fn exported(caller: &Caller) -> Json {
    send(caller, "", "/api/saved/alerts", None).await.1
}

async fn health(installation: &mut Installation) -> Json {
    installation.ask("/api/incidents?", 15).await;
    send(&installation.caller, "", "/api/saved/views", None).await.1["views"][0]["alertHealth"].take()
}

/// The messages that are about alerts.
fn of_alerts(installation: &Installation) -> Vec<Json> {
    installation.messages().into_iter().filter(|message| message["alert"].is_string()).collect()
}

#[tokio::test]
async fn an_alert_is_sent_once_with_examples_across_a_restart_and_its_preview_agrees() {
    let mut installation = before(MILD).await;
    apply(&installation.caller, FILE).await;
    assert_eq!(health(&mut installation).await, "unevaluated");
    installation.watch(&mut [installation.watcher()], 2).await;
    assert_eq!(health(&mut installation).await, "ok");

    installation.watch(&mut [installation.watcher()], 7).await;
    assert_eq!(health(&mut installation).await, "firing");
    let [opened] = &of_alerts(&installation)[..] else { panic!("{:?}", installation.messages()) };
    assert_eq!(
        json!([opened["kind"], opened["service"], opened["labels"]["rule"], opened["labels"]["severity"]]),
        json!(["alert", "orders", "Orders fail", "critical"])
    );
    let summary = opened["summary"].as_str().unwrap();
    assert!(
        summary.starts_with("Orders fail: error rate is ") && summary.ends_with(" % for work"),
        "{summary}"
    );
    assert_eq!(list(opened, "traces").len(), 3);

    let listed = installation.listed(15).await;
    let incident = listed.iter().find(|incident| incident["id"] == opened["id"]).unwrap();
    assert!(installation.caller.count(incident["query"].as_str().unwrap()).await > 0);
    let by_id =
        installation.caller.get(&format!("/api/incidents?id={}", opened["id"].as_str().unwrap())).await;
    assert_eq!(by_id["incidents"][0]["alert"], "Orders fail");

    installation.watch(&mut [installation.watcher(), installation.watcher()], 15).await;
    let messages = of_alerts(&installation);
    assert_eq!(texts(&messages, "state"), ONCE);

    let query = encoded(r#"{ resource.service.name = "orders" && span:request }"#);
    let rule = format!("q={query}&by=operation&measure=errorRate&above=5%25&duration=5m");
    let preview = installation.caller.get(&format!("/api/saved/alerts/preview?{rule}")).await;
    let ended =
        installation.listed(30).await.into_iter().find(|incident| incident["id"] == opened["id"]).unwrap();
    let [previewed] = list(&preview, "incidents") else { panic!("{preview}") };
    assert_eq!([&previewed["sinceMs"], &previewed["untilMs"]], [&ended["sinceMs"], &ended["untilMs"]]);
    assert_eq!(json!([preview["scans"], preview["latest"]]), json!([false, "0 %"]));
}

#[tokio::test]
async fn a_mute_of_its_incident_holds_back_only_that_alert_and_one_of_its_service_all() {
    let second = FILE.replace("alerts:\n", "").replace("Orders fail", "Orders fail, too");
    let mut installation = before(&[(2.0..6.0, Trouble::Errors(1)), (20.0..24.0, Trouble::Errors(1))]).await;
    apply(&installation.caller, &format!("{FILE}{second}")).await;
    let mut watchers = [installation.watcher()];
    installation.watch(&mut watchers, 8).await;

    let first =
        of_alerts(&installation).into_iter().find(|message| message["alert"] == "Orders fail").unwrap();
    installation.listed(15).await;
    let answer = |action: &str| json!({"action": action, "incident": first["id"]});
    assert_eq!(post(&installation.caller, "/api/answer", answer("normal")).await.0, 400);
    let mute = json!({"action": "mute", "incident": first["id"], "duration": "2h"});
    let (_, stored) = post(&installation.caller, "/api/answer", mute).await;
    assert!(
        stored["scope"]["dependency"].as_str().unwrap().starts_with("the alert Orders fail (group "),
        "{stored}"
    );

    installation.watch(&mut [installation.watcher()], 19).await;
    let mut opened = of_alerts(&installation);
    opened.retain(|message| message["state"] == "open");
    assert_eq!(texts(&opened[2..], "alert"), ["Orders fail, too"]);

    installation.listed(15).await;
    let maintenance = json!({"action": "mute", "service": "orders", "duration": "1h"});
    assert_eq!(post(&installation.caller, "/api/answer", maintenance).await.0, 200);
    let mut open = installation.listed(15).await;
    open.retain(|incident| incident["alert"].is_string() && incident["state"] == "open");
    assert_eq!(json!([open[0]["muted"], open[1]["muted"]]), json!([true, true]));
}

#[tokio::test]
async fn a_failing_query_and_missing_data_are_told() {
    let fake = Some(Scripted::new(|_| Err(tonic::Status::internal("out of order"))) as _);
    let options = Options { fake, ..Options::default() };
    let broken = Installation::with(options, spans_of(&[]), NOW.0 - WATCHED * MINUTE).await;
    apply(&broken.caller, FILE).await;
    broken.watch(&mut [broken.watcher()], 7).await;
    assert_eq!(texts(&of_alerts(&broken), "summary"), ["Orders fail: the alert is not evaluated"]);

    let mut dead = before(&[(1.0..44.0, Trouble::Dead)]).await;
    apply(&dead.caller, FILE).await;
    dead.watch(&mut [dead.watcher()], 24).await;
    let messages = of_alerts(&dead);
    assert_eq!(texts(&messages, "summary"), ["Orders fail: the alert has no data"]);
    assert_eq!(messages[0]["labels"]["severity"], "warning");
    assert_eq!(health(&mut dead).await, "noData");
}

#[tokio::test]
async fn nothing_ends_while_queriers_have_another_version_and_that_time_is_judged_afterwards() {
    let course: Course<'_> = &[(1.0..9.0, Trouble::DatabaseDown)];
    let fake = Some(Scripted::new(|_| Err(tonic::Status::unimplemented(""))) as _);
    let options = Options { fake, ..Options::default() };
    let mut mixed = Installation::with(options, spans_of(course), NOW.0 - WATCHED * MINUTE).await;
    let healthy = before(course).await;
    apply(&mixed.caller, FILE).await;
    apply(&healthy.caller, FILE).await;
    mixed.store = Arc::clone(&healthy.store);

    healthy.watch(&mut [healthy.watcher()], 7).await;
    let mut opened = healthy.messages();
    opened.sort_by_key(|message| message["kind"].to_string());
    assert_eq!(texts(&opened, "kind"), ["alert", "errors"]);

    mixed.watch(&mut [], 7).await;
    let mut watchers = [mixed.watcher()];
    for _ in 0..4 {
        mixed.round(&mut watchers, Duration::from_mins(5)).await;
    }
    let mut meanwhile = mixed.messages();
    meanwhile.sort_by_key(|message| message["kind"].to_string());
    assert_eq!(texts(&meanwhile, "kind"), ["blindAlert", "unwatched"]);
    assert_eq!(texts(&meanwhile, "state"), ["open", "open"]);

    healthy.watch(&mut [], 20).await;
    healthy.watch(&mut [healthy.watcher()], 3).await;
    for opening in opened {
        let mut own = healthy.messages();
        own.retain(|message| message["id"] == opening["id"]);
        assert_eq!(texts(&own, "state"), ONCE, "{opening}");
    }
}

#[tokio::test]
async fn the_incident_of_a_deleted_alert_is_not_called_recovered() {
    let installation = before(MILD).await;
    let applied = apply(&installation.caller, FILE).await;
    let mut watchers = [installation.watcher()];
    installation.watch(&mut watchers, 8).await;

    let id = json!({"id": applied["created"][0]["id"]});
    assert_eq!(send(&installation.caller, "save", "/api/save/undo", Some(id.clone())).await.0, 403);
    assert_eq!(post(&installation.caller, "/api/save/undo", id).await.0, 200);
    installation.watch(&mut watchers, 2).await;
    assert_eq!(texts(&of_alerts(&installation), "state"), ["open", "lost"]);
}

#[tokio::test]
async fn a_mask_hides_alerts_and_a_redaction_erases_the_values_of_their_groups() {
    let mut installation = before(MILD).await;
    apply(&installation.caller, FILE).await;
    installation.watch(&mut [installation.watcher()], 8).await;
    let id = of_alerts(&installation)[0]["id"].as_str().unwrap().to_owned();

    let files =
        NumberedFiles::new(Arc::clone(&installation.store), watch::folder("single-tenant", watch::STATE));
    let newest = files.numbers().await.unwrap().pop().unwrap();
    let mut state: Json =
        checked_json::from_slice(&files.read(newest, usize::MAX).await.unwrap().unwrap()).unwrap();
    assert!(state[watch::DETAILS].take()["alert_groups"].to_string().contains("work"));
    assert!(!state.to_string().contains("work"), "the name of an operation stays in {state}");

    installation.caller.mask = Some(r#"{ resource.service.name = "gateway" }"#);
    let listed = installation.listed(15).await;
    let caller = &installation.caller;
    let by_id = caller.get(&format!("/api/incidents?id={id}")).await;
    let (_, views) = send(caller, "save answer", "/api/saved/views", None).await;
    assert!(!json!([listed, by_id, views]).to_string().contains("Orders fail"));
    assert_eq!(views["mayAlert"], false);
    assert_eq!(post(caller, "/api/save/alerts", json!({"file": FILE})).await.0, 403);
    assert_eq!(send(caller, "", "/api/saved/alerts", None).await.0, 403);

    let rule = format!(
        "q={}&measure=errors&above=0&duration=5m",
        encoded(r#"{ resource.service.name = "orders" }"#)
    );
    assert_eq!(caller.get(&format!("/api/saved/alerts/preview?{rule}")).await["hasMatches"], false);
}

#[tokio::test]
async fn a_file_is_applied_whole_or_refused_with_its_line() {
    let caller = Caller::new(Config::default(), &[], TracesData::default()).await;
    assert_eq!(exported(&caller).await, "alerts: []\n");
    assert_eq!(send(&caller, "save", "/api/save/alerts", Some(json!({"file": FILE}))).await.0, 403);

    let second = FILE.replace("alerts:\n", "\n").replace("Orders fail", "Other");
    for (wrong, words) in [
        (
            second.replace("'5%'", "5"),
            "the alert at line 9: the threshold of error rate must be a percentage",
        ),
        (second.replace("Other", "Orders fail"), "the alert at line 9: another alert has the name"),
        (second.replace("above", "abve"), "line 13"),
        (second.replace("['operation']", "operation"), "write a list"),
        ("  - name: Other\n    query: { status = error }\n".to_owned(), "into single quotes"),
        (second.replace("    by", "by"), "at line 9"),
    ] {
        let (status, message) =
            post(&caller, "/api/save/alerts", json!({"file": format!("{FILE}{wrong}")})).await;
        assert!(status == 400 && message.as_str().unwrap().contains(words), "{message}");
    }
    assert_eq!(post(&caller, "/api/save/alerts", json!({"file": "", "prune": true})).await.0, 400);
    assert_eq!(exported(&caller).await, "alerts: []\n");

    let both = format!("{FILE}{second}");
    let created = apply(&caller, &format!("\u{feff}{}", both.replace('\n', "\r\n"))).await["created"].take();
    assert!(created[0]["url"].as_str().unwrap().starts_with("search?view=groups&q=%7B"), "{created}");
    assert_eq!(exported(&caller).await, both);
    assert_eq!(apply(&caller, &both).await["unchanged"], created);

    assert_eq!(post(&caller, "/api/save/pin", json!({"id": created[0]["id"], "pinned": true})).await.0, 200);
    let stricter = FILE.replace("5%", "1%");
    assert_eq!(apply(&caller, &stricter).await["changed"][0]["pinned"], true);
    assert_eq!(exported(&caller).await, format!("{stricter}{second}"));

    let (_, pruned) = post(&caller, "/api/save/alerts", json!({"file": stricter, "prune": true})).await;
    assert_eq!(texts(list(&pruned, "deleted"), "name"), ["Other"]);
    assert_eq!(exported(&caller).await, stricter);
}

#[tokio::test]
async fn a_mistyped_alert_is_saved_with_a_warning() {
    let installation = before(&[]).await;
    for (file, words) in [
        (FILE.replace("\"orders", "\"basket"), "no recent span matches it"),
        (FILE.replace("operation", "endpoint"), "none of its recent spans has endpoint"),
    ] {
        let applied = apply(&installation.caller, &file).await;
        assert!(applied["warnings"].to_string().contains(words), "{applied}");
    }
    assert!(!apply(&installation.caller, FILE).await["warnings"].to_string().contains("is saved, but"));
}

#[tokio::test]
async fn the_message_of_an_alert_has_the_team_of_its_service() {
    let mut spans = spans_of(MILD);
    spans[1].resource.as_mut().unwrap().attributes.push(attribute("team", "pay"));
    let installation = Installation::new(spans, NOW.0 - WATCHED * MINUTE).await;
    apply(&installation.caller, FILE).await;

    installation.watch(&mut [installation.watcher()], 8).await;
    assert_eq!(of_alerts(&installation)[0]["labels"]["team"], "pay");
}

#[tokio::test]
async fn any_text_comes_back_from_an_export() {
    let caller = Caller::new(Config::default(), &[], TracesData::default()).await;
    let query = "{ name = \"it's #1: \\\\ \u{2028}\"\n  && true }";
    let alert = json!({"name": "null", "query": query, "measure": "count", "below": "10", "duration": "1h"});
    let (_, applied) = post(&caller, "/api/save/alerts", json!({"alerts": [alert]})).await;

    let file = exported(&caller).await;
    assert_eq!(apply(&caller, file.as_str().unwrap()).await["unchanged"], applied["created"]);
    assert_eq!(list(&applied, "created").len(), 1);
}
