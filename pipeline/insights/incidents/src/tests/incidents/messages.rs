//! The messages of whole outages, from the real watcher with a round twice a minute.

mod alerts;
mod blind_spots;
mod causes;
mod damage;
mod ignored_errors;
mod installation;
mod late_spans;
mod long_jobs;
mod refusing;
mod replicas;
mod secrets;
mod unjudged_time;
mod upgrades;
mod weeks;

use self::installation::Installation;
use self::refusing::Refusing;
use super::*;

/// The minutes of the data, and those of them in which the faults lie.
const HISTORY: u64 = 130;
const WATCHED: u64 = 44;

/// What is wrong with a request. The gateway calls orders, which asks its database and then calls payments.
#[derive(Clone, Copy, PartialEq)]
enum Trouble {
    /// So many of ten requests fail in orders.
    Errors(u64),
    Dead,
    DatabaseDown,
}

/// Troubles, each with its minutes after the first round. A later one overrides an earlier one.
type Course<'a> = &'a [(Range<f64>, Trouble)];

/// A request every two seconds.
fn spans_of(course: Course<'_>) -> Vec<ResourceSpans> {
    let mut services = ["gateway", "orders", "payments"].map(|name| (name, Vec::new()));
    for number in 1..HISTORY * 30 {
        let minute = WATCHED as f64 - number as f64 / 30.0;
        let trouble =
            course.iter().rfind(|(minutes, _)| minutes.contains(&minute)).map(|(_, trouble)| *trouble);
        let trouble = trouble
            .filter(|trouble| !matches!(trouble, Trouble::Errors(tenths) if number * 7 % 10 >= *tenths));

        let call = |id, parent, host: &str| span(id, parent, 3, vec![attribute("server.address", host)]);
        let database = vec![attribute("db.system.name", "postgresql"), attribute("server.address", "pg")];
        let all = [
            (0, span(1, 0, 2, vec![])),
            (0, call(2, 1, "orders")),
            (1, span(3, 2, 2, vec![])),
            (1, span(4, 3, 3, database)),
            (1, call(5, 3, "payments")),
            (2, span(6, 5, 2, vec![])),
        ];
        let reached = match trouble {
            Some(Trouble::Dead) => 2,
            Some(Trouble::Errors(_)) => 3,
            Some(Trouble::DatabaseDown) => 4,
            None => all.len(),
        };
        for (service, span) in all.into_iter().take(reached) {
            services[service].1.push(of_request(failing(span, trouble.is_some(), "no"), number, number));
        }
    }
    services.map(|(name, spans)| of_service(name, spans)).into()
}

async fn with_course(course: Course<'_>) -> Caller {
    Caller::of_block(spans_of(course)).await
}

/// An installation whose clock is at minute 0 of a course.
async fn before(course: Course<'_>) -> Installation {
    Installation::new(spans_of(course), NOW.0 - WATCHED * MINUTE).await
}

/// The states of the messages, in their order.
async fn messages(course: Course<'_>) -> Vec<String> {
    let installation = before(course).await;
    installation.watch(&mut [installation.watcher()], WATCHED).await;
    installation.states()
}

const ONCE: [&str; 2] = ["open", "ended"];

/// Only with threads does work need the context of its tenant.
#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_dies_and_comes_back_is_told_once() {
    assert_eq!(messages(&[(0.3..10.7, Trouble::Dead)]).await, ONCE);
}

#[tokio::test]
async fn so_is_one_that_fails_before_and_after_that() {
    assert_eq!(messages(&[(0.0..3.2, Trouble::Errors(7)), (3.2..9.5, Trouble::Dead)]).await, ONCE);
    assert_eq!(messages(&[(0.5..12.0, Trouble::Errors(7)), (3.0..9.0, Trouble::Dead)]).await, ONCE);
}

#[tokio::test]
async fn so_is_a_relapse_just_before_the_end_would_be_told() {
    assert_eq!(messages(&[(0.0..3.5, Trouble::Errors(7)), (7.7..11.0, Trouble::Errors(7))]).await, ONCE);
}

#[tokio::test]
async fn a_death_after_few_errors_or_long_ones_is_news_and_both_end() {
    for errors in [(-20.0..2.5, Trouble::Errors(2)), (-45.0..2.5, Trouble::Errors(4))] {
        let sent = messages(&[errors, (2.5..8.0, Trouble::Dead)]).await;
        assert_eq!(sent, ["open", "open", "ended", "ended"]);
    }
}

#[tokio::test]
async fn a_service_that_failed_requests_no_longer_reach_is_not_their_cause() {
    let course = [(1.0..13.0, Trouble::DatabaseDown)];
    assert_eq!(messages(&course).await, ONCE);

    let change = only_change(&with_course(&course).await).await;
    assert_eq!(json!([change["service"], change["dependency"]]), json!(["orders", "pg"]), "{change}");
}

#[tokio::test]
async fn an_outage_within_old_errors_is_news_once_unless_it_follows_their_message_closely() {
    let with_outage = async |errors_start: f64, outage: Trouble| {
        messages(&[(errors_start..WATCHED as f64, Trouble::Errors(1)), (13.0..20.0, outage)]).await
    };
    assert_eq!(with_outage(-45.0, Trouble::DatabaseDown).await, ["open", "open"]);
    assert_eq!(with_outage(3.0, Trouble::Errors(10)).await, ["open"]);
}

#[tokio::test]
async fn a_short_outage_that_costs_most_spans_is_no_gap() {
    let change = only_change(&with_course(&[(40.0..44.0, Trouble::Dead)]).await).await;
    assert!(change["detail"].as_str().unwrap().starts_with("orders has sent no spans."), "{change}");
}
