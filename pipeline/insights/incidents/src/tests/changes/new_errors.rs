//! Kinds of error that a service did not have before.

use vivace_api::changes::Overview;

use super::*;

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// How many seconds ago version 2 arrived.
const DEPLOY: u64 = 10 * MINUTE;

/// A request that began some seconds ago, which are also the id of its trace.
fn request(age: u64, error: Option<String>) -> ResourceSpans {
    let span = Span {
        trace_id: u128::from(age).to_be_bytes().to_vec(),
        name: if age.is_multiple_of(3) { "GET /cart" } else { "POST /pay" }.into(),
        start_time_unix_nano: NOW.0 - age * S + 12_345,
        end_time_unix_nano: NOW.0 - age * S + 1_000_000,
        status: error.map(|message| Status { code: 2, message }),
        ..span(1, 0, 2, vec![])
    };
    let version = attribute("service.version", if age <= DEPLOY { "2" } else { "1" });
    of_resource(vec![attribute("service.name", "orders"), version], vec![span])
}

/// The same with another trace, in a service without versions.
fn request_to(service: &str, trace_prefix: u8, age: u64, error: Option<String>) -> ResourceSpans {
    let mut spans = request(age, error).scope_spans.remove(0).spans;
    spans[0].trace_id[0] = trace_prefix;
    of_service(service, spans)
}

/// Three requests a second for two hours, of which one may fail. The range is the last quarter of an hour.
async fn orders(error_at: impl Fn(u64) -> Option<String>, mut all: Vec<ResourceSpans>) -> Caller {
    for age in 1..=2 * HOUR {
        all.push(request(age, error_at(age)));
        for trace_prefix in [1, 2] {
            let mut healthy = request(age, None);
            healthy.scope_spans[0].spans[0].trace_id[0] = trace_prefix;
            all.push(healthy);
        }
    }

    let caller = Caller::of_block(all).await;
    Caller { range: NOW.0 - 15 * MINUTE * S..NOW.0, ..caller }
}

/// Ten errors since the deploy, which are too few for an incident. The first was 595 seconds ago.
fn coupon(age: u64) -> Option<String> {
    (age <= DEPLOY && age % MINUTE == 55).then(|| format!("no coupon {age}"))
}

async fn kinds(caller: &Caller) -> Vec<String> {
    let answer = caller.get("/api/changes?").await;
    assert_eq!(answer["message"], Json::Null, "{answer}");
    texts(list(&answer, "changes"), "kind").into_iter().map(str::to_owned).collect()
}

#[tokio::test]
async fn a_new_error_is_listed_with_its_first_trace_and_version_from_scans_and_from_counts() {
    let caller = orders(coupon, Vec::new()).await;
    let scanned = caller.get("/api/changes?").await;
    let fixture = &caller.fixture;
    digest_blocks(&fixture.store, &fixture.chain(home()).load().await.unwrap(), 1).await.unwrap();
    expire_catalogs().await;
    let counted = caller.get("/api/changes?service=orders").await;

    for answer in [scanned, counted] {
        assert_eq!(texts(list(&answer, "changes"), "kind"), ["newError", "version"], "{answer}");
        let change = &answer["changes"][0];
        let trace_id = format!("{:032x}", 595);

        assert_eq!(change["summary"], "orders POST /pay has a new error “no coupon *”");
        assert_eq!(
            change["detail"],
            format!(
                "It occurred 10 times, first at 2026-05-28 20:16 UTC in trace {trace_id}, with version 2."
            )
        );
        assert_eq!(json!([change["id"], change["trouble"], change["urgent"]]), json!([null, false, false]));
        assert_eq!(change["sinceMs"], (NOW.0 - 595 * S) / 1_000_000);
        assert_eq!(change["newError"]["traceID"], trace_id);
        assert_eq!(caller.count(change["query"].as_str().unwrap()).await, 10);
    }
    assert_eq!(caller.get("/api/incidents?").await["incidents"], json!([]));
}

#[tokio::test]
async fn the_first_trace_of_an_error_without_a_message_is_not_a_healthy_one_of_the_same_moment() {
    let caller = orders(|age| coupon(age).map(|_| String::new()), Vec::new()).await;

    let answer = caller.get("/api/changes?").await;
    assert_eq!(answer["changes"][0]["newError"]["traceID"], format!("{:032x}", 595), "{answer}");
}

#[tokio::test]
async fn an_error_of_several_operations_is_one_kind() {
    let error_at = |age| coupon(age).or_else(|| (age == 300).then(|| "no coupon 7".to_owned()));
    let caller = orders(error_at, Vec::new()).await;

    let answer = caller.get("/api/changes?").await;
    assert_eq!(texts(list(&answer, "changes"), "kind"), ["newError", "version"], "{answer}");
    let change = &answer["changes"][0];
    assert_eq!(change["summary"], "orders has a new error “no coupon *”");
    assert!(
        change["detail"].as_str().unwrap().starts_with("It occurred 11 times in GET /cart and POST /pay,")
    );
    assert_eq!(caller.count(change["query"].as_str().unwrap()).await, 11);
}

#[tokio::test]
async fn an_error_that_occurred_once_in_the_week_is_not_new() {
    for (age, expected) in
        [(3 * HOUR, &["version"][..]), (6 * DAY, &["version"]), (9 * DAY, &["newError", "version"])]
    {
        let caller = orders(coupon, vec![request(age, Some("no coupon 1".into()))]).await;
        assert_eq!(kinds(&caller).await, expected, "{age}");
    }
}

#[tokio::test]
async fn an_error_of_staging_is_new_again_in_production() {
    let in_staging = |age| {
        let mut request = request(age, Some("no coupon 1".into()));
        request.scope_spans[0].spans[0].trace_id[0] = 3;
        (request, "staging")
    };
    let of_production = (1..=2 * HOUR).map(|age| (request(age, coupon(age)), "production"));

    let all = of_production.chain([3 * HOUR, 60].map(in_staging)).map(|(mut request, environment)| {
        request
            .resource
            .as_mut()
            .unwrap()
            .attributes
            .push(attribute("deployment.environment.name", environment));
        request
    });
    let caller = Caller { range: NOW.0 - 15 * MINUTE * S..NOW.0, ..Caller::of_block(all.collect()).await };

    let answer = caller.get("/api/changes?").await;
    let change = list(&answer, "changes").iter().find(|change| change["newError"].is_object()).unwrap();
    assert_eq!(json!([change["environment"], change["newError"]["count"]]), json!(["production", 10]));
}

#[tokio::test]
async fn a_rare_new_error_is_listed_beside_an_outage_that_has_another_reason() {
    let is_outage = |age: u64| age <= 300 || age.is_multiple_of(500);
    let error_at = |age| coupon(age).or_else(|| is_outage(age).then(|| "db timeout".to_owned()));

    let answer = orders(error_at, Vec::new()).await.get("/api/changes?").await;
    assert_eq!(texts(list(&answer, "changes"), "kind")[..2], ["errors", "newError"], "{answer}");
    assert_eq!(answer["changes"][0]["newError"], Json::Null);
}

#[tokio::test]
async fn two_new_errors_that_make_one_incident_in_turn_are_both_named() {
    let error_at = |age| match age {
        ..=400 => Some("db timeout".to_owned()),
        401..=600 => Some("disk is full".to_owned()),
        _ => None,
    };

    let answer = orders(error_at, Vec::new()).await.get("/api/changes?").await;
    let messages =
        list(&answer, "changes").iter().filter_map(|change| change["newError"]["message"].as_str());
    assert_eq!(Vec::from_iter(messages), ["db timeout", "disk is full"], "{answer}");
}

#[tokio::test]
async fn rare_errors_and_those_of_a_moment_are_not_listed() {
    let error_at = |age| match age {
        100 | 300 | 500 => Some("out of stock".to_owned()),
        200..208 => Some("connection refused".to_owned()),
        _ => None,
    };
    assert_eq!(kinds(&orders(error_at, Vec::new()).await).await, ["version"]);
}

#[tokio::test]
async fn the_errors_of_the_first_data_and_of_a_new_service_are_not_new() {
    let of_new_service = (1..=DEPLOY).map(|age| request_to("coupons", 3, age, coupon(age)));
    let usual_error = |age: u64| (age % 100 == 50).then(|| "out of stock".to_owned());
    let mut caller = orders(usual_error, of_new_service.collect()).await;
    assert_eq!(kinds(&caller).await, ["version"]);

    caller.range.start = NOW.0 - DAY * S;
    assert_eq!(kinds(&caller).await, ["version"]);
}

#[tokio::test]
async fn an_incident_tells_of_its_new_error() {
    let error_at = |age: u64| (age < DEPLOY && age % 2 == 1).then(|| format!("no coupon {age}"));
    let answer = orders(error_at, Vec::new()).await.get("/api/changes?").await;

    let Overview { changes, .. } = serde_json::from_value(answer.clone()).unwrap();
    let [incident] = changes.as_slice() else { panic!("{answer}") };
    let error = incident.new_error.as_ref().unwrap();
    assert!(incident.id.is_some(), "{answer}");
    assert_eq!(error.trace_id, Some(format!("{:032x}", 599)));
    assert_eq!(error.version.as_deref(), Some("2"));
    assert!(incident.detail.contains(" The error “no coupon *” is new. It occurred first at "));
    assert_eq!(incident.detail, String::from_iter(incident.detail_parts.iter().map(|part| &*part.text)));
}

#[tokio::test]
async fn only_the_most_frequent_kinds_are_listed() {
    // Each service has one error more than the one before, but too few for an incident.
    let mut all = Vec::new();
    for number in 1..=6 {
        let service = format!("shop {number}");
        for age in 1..=2 * HOUR {
            let is_failed = age % 120 == 1 && age / 120 < 11 + number;
            all.push(request_to(&service, number as u8, age, is_failed.then(|| "no coupon".into())));
        }
    }
    let mut caller = Caller::of_block(all).await;
    caller.range = NOW.0 - HOUR * S..NOW.0;

    let answer = caller.get("/api/changes?").await;
    let listed = list(&answer, "changes").iter().filter(|change| change["kind"] == "newError");
    let services = Vec::from_iter(listed.map(|change| change["service"].as_str().unwrap()));
    assert_eq!(services, ["shop 6", "shop 5", "shop 4", "shop 3", "shop 2"], "{answer}");
    assert!(answer["message"].as_str().unwrap().contains("not all new kinds of error are listed"));
}

#[tokio::test]
async fn nothing_is_new_if_the_earlier_errors_were_too_many_to_tell_apart() {
    let noise = (0..21_000).map(|number| {
        let mut spans = request_to("noisy", 3, DAY + number % HOUR, Some(format!("no {}", word(number))));
        spans.scope_spans[0].spans[0].trace_id[1] = (number / HOUR) as u8;
        spans
    });
    let answer = orders(coupon, noise.collect()).await.get("/api/changes?").await;

    assert!(!texts(list(&answer, "changes"), "kind").contains(&"newError"), "{answer}");
    assert!(answer["message"].as_str().unwrap().contains("new kinds of error may be missing"), "{answer}");
}

#[tokio::test]
async fn a_mask_hides_new_errors_and_their_first_trace() {
    // Only the first of these errors is in GET /cart.
    let mut caller =
        orders(|age| coupon(age).or_else(|| (age == 603).then(|| "no coupon 1".into())), Vec::new()).await;
    let error = &caller.get("/api/changes?").await["changes"][0]["newError"];
    assert_eq!(json!([error["count"], error["version"]]), json!([11, "1"]));

    caller.mask = Some(r#"{ name = "GET /cart" }"#);
    assert!(!caller.get("/api/changes?").await.to_string().contains("coupon"));

    caller.mask = Some(r#"{ name = "POST /pay" }"#);
    let error = &caller.get("/api/changes?").await["changes"][0]["newError"];
    assert_eq!(json!([error["count"], error["traceID"]]), json!([10, format!("{:032x}", 595)]));
}

/// The history of the groups with this message.
async fn history_of(caller: &Caller, message: &str) -> Json {
    let answer = caller.get("/api/metrics/errors?history=true").await;
    assert_eq!(answer["message"], Json::Null, "{answer}");
    let group = list(&answer, "groups").iter().find(|group| group["message"] == message);
    group.unwrap_or_else(|| panic!("{answer}"))["history"].clone()
}

#[tokio::test]
async fn a_group_has_its_first_time_within_the_retention_and_its_versions() {
    let timeout = |age: u64| age.is_multiple_of(300).then(|| "timeout".to_owned());
    let without_version = request_to("orders", 9, 20 * DAY, Some("timeout".into()));
    let caller = orders(|age| coupon(age).or_else(|| timeout(age)), vec![without_version]).await;

    for is_counted in [false, true] {
        if is_counted {
            caller.fixture.count_spans().await;
            expire_catalogs().await;
        }

        for (message, first, expected) in [
            ("no coupon *", "2026-05-28T20:16:45", json!([true, ["2"], false, false])),
            ("timeout", "2026-05-08T20:26:40", json!([false, ["1", "2"], true, false])),
        ] {
            let history = history_of(&caller, message).await;
            assert!(history["first"].as_str().unwrap().starts_with(first), "{history}");
            assert_eq!(
                json!([history["new"], history["versions"], history["olderVersions"], history["partial"]]),
                expected
            );
        }
    }

    assert_eq!(caller.get("/api/metrics/errors?").await["groups"][0].get("history"), None);
}

#[tokio::test]
async fn a_history_tells_nothing_of_hidden_spans() {
    // Only the oldest of these errors is in GET /cart, and in version 1.
    let mut caller = orders(coupon, vec![request(3 * DAY, Some("no coupon 1".into()))]).await;
    caller.fixture.count_spans().await;
    expire_catalogs().await;

    let history = history_of(&caller, "no coupon *").await;
    assert!(history["first"].as_str().unwrap().starts_with("2026-05-25"), "{history}");
    assert_eq!(json!([history["new"], history["versions"]]), json!([false, ["1", "2"]]));

    for mask in [r#"{ name = "POST /pay" }"#, r#"{ resource.service.version = "2" }"#] {
        caller.mask = Some(mask);
        let history = history_of(&caller, "no coupon *").await;
        assert!(history["first"].as_str().unwrap().starts_with("2026-05-28T20:16:45"), "{history}");
        assert_eq!(json!([history["versions"], history["olderVersions"]]), json!([["2"], false]));
    }
}

#[tokio::test]
async fn a_history_of_too_many_messages_says_that_it_is_partial() {
    let flood = (0..21_000).map(|number| request_to("noisy", 3, DAY + number, Some(word(number)))).collect();
    let history = history_of(&orders(coupon, flood).await, "no coupon *").await;
    assert_eq!(json!([history["new"], history["partial"]]), json!([false, true]));
}

#[tokio::test]
async fn an_ignored_error_is_not_listed_as_new() {
    let caller = orders(coupon, Vec::new()).await;
    let answer = caller.ignore("no coupon *").await;
    assert_eq!(kinds(&caller).await, ["version"]);

    caller.post("/api/answer/undo", &json!({"id": answer["id"]})).await;
    assert_eq!(kinds(&caller).await, ["newError", "version"]);
}
