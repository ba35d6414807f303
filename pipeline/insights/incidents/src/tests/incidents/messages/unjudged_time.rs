//! Time that is too much work for a page to replay, and that the watcher has not judged.

use super::*;

const SERVICES: u64 = 30;
const MINUTES: u64 = 4 * 60;

/// Four hours that end some minutes before now. In their third hour, the first service fails for 20 minutes.
fn many_services(end_minutes_ago: u64) -> Vec<ResourceSpans> {
    let service = |service: u64| {
        let request = |number: u64| {
            let has_failed = service == 0 && (80..100).contains(&(number / 20));
            let time = end_minutes_ago * 30 + number * 3 / 2;
            of_request(failing(span(1, 0, 2, vec![]), has_failed, "no"), time, service << 32 | number)
        };
        of_service(&format!("service-{service}"), (1..MINUTES * 20).map(request).collect())
    };
    (0..SERVICES).map(service).collect()
}

fn failing_services(answer: &Json, key: &str) -> Vec<Json> {
    let errors = list(answer, key).iter().filter(|change| change["kind"] == "errors");
    errors.map(|change| change["service"].clone()).collect()
}

#[tokio::test]
async fn a_page_names_the_time_until_the_watcher_has_filled_it_in() {
    // The spans reach the present, or were imported later.
    for end_minutes_ago in [0, 70, 24 * 60, 6 * 24 * 60] {
        let mut installation = Installation::new(many_services(end_minutes_ago), NOW.0).await;
        let minutes = end_minutes_ago + MINUTES;

        let page = installation.ask("/api/changes?", minutes).await;
        assert!(page["message"].as_str().unwrap().contains("incidents may be missing"), "{page}");
        assert_eq!(failing_services(&page, "changes"), [""; 0]);
        let all = installation.ask("/api/incidents?", minutes).await;
        assert_eq!(failing_services(&all, "incidents"), ["service-0"]);

        if end_minutes_ago == 0 {
            assert!(page["message"].as_str().unwrap().contains("is not judged yet"), "{page}");
            installation.caller.mask = Some("{ kind = server }");
            let masked = installation.ask("/api/changes?", minutes).await;
            assert_eq!(failing_services(&masked, "changes"), ["service-0"], "{masked}");
            installation.caller.mask = None;
        }

        // The oldest import is no news when the watcher starts.
        if end_minutes_ago > 24 * 60 {
            installation.round(&mut [], Duration::from_hours(2)).await;
        }
        installation.watch(&mut [installation.watcher()], 2).await;
        let page = installation.ask("/api/changes?", minutes + 3 * 60).await;
        assert_eq!(page["message"], json!(null));
        assert_eq!(failing_services(&page, "changes"), ["service-0"]);
        assert_eq!(installation.states(), [""; 0]);
    }
}

#[tokio::test]
async fn the_errors_and_the_silence_at_the_end_of_an_import_are_not_sent_when_live_spans_follow() {
    let request = |number: u64| {
        let has_failed = (270..290).contains(&(number / 30));
        of_request(failing(span(1, 0, 2, vec![]), has_failed, "no"), number, number)
    };
    for live_service in ["orders", "mail"] {
        let imported = of_service("orders", (270 * 30..400 * 30).map(request).collect());
        let live = of_service(live_service, (1..15 * 30).map(request).collect());
        let installation = Installation::new(vec![imported, live], NOW.0 - 18 * MINUTE).await;

        installation.watch(&mut [installation.watcher()], 18).await;
        assert_eq!(installation.states(), [""; 0], "{live_service}");
    }
}
