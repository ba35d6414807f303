//! Spans that arrive late: once after a stall, or steadily. Minutes count from the first round.

use super::*;

/// The requests of a service in some minutes.
fn requests(service: &str, minutes: Range<i64>) -> ResourceSpans {
    let number_at = |minute: i64| (WATCHED as i64 - minute) as u64 * 30;
    let first_trace = u64::from(service.as_bytes()[0]) << 32;
    let numbers = number_at(minutes.end) + 1..=number_at(minutes.start);
    let spans = numbers.map(|number| of_request(span(1, 0, 2, vec![]), number, first_trace + number));
    of_service(service, spans.collect())
}

/// The state and the minute of each message. `arrived_until` says for a minute where the spans of mail then end.
/// Those of another service are on time.
async fn messages_if(arrived_until: impl Fn(i64) -> i64) -> (Vec<String>, Vec<i64>) {
    let stored = vec![requests("orders", -90..WATCHED as i64), requests("mail", -90..arrived_until(0))];
    let installation = Installation::new(stored, NOW.0 - WATCHED * MINUTE).await;
    let mut watchers = [installation.watcher()];

    let mut minutes = Vec::new();
    for minute in 1..=WATCHED as i64 {
        let arriving = arrived_until(minute - 1)..arrived_until(minute);
        if !arriving.is_empty() {
            let resource_spans = vec![requests("mail", arriving)];
            installation.caller.fixture.append(home(), &[TracesData { resource_spans }]).await;
        }
        installation.watch(&mut watchers, 1).await;
        minutes.resize(installation.states().len(), minute);
    }
    (installation.states(), minutes)
}

/// The collector holds back the spans from minute 5 to minute 17.
fn stalled(minute: i64) -> i64 {
    if (5..17).contains(&minute) { 5 } else { minute }
}

#[tokio::test]
async fn a_silence_after_a_stall_is_sent_as_soon_as_without_one() {
    let (_, without_stall) = messages_if(|minute| minute.min(23)).await;
    let (states, minutes) = messages_if(|minute| stalled(minute).min(23)).await;

    assert_eq!(states, ["open", "lost", "open"]);
    assert_eq!(minutes[2..], without_stall);
}

#[tokio::test]
async fn a_silence_that_began_during_a_stall_stays_open() {
    let (states, _) = messages_if(|minute| stalled(minute).min(13)).await;
    assert_eq!(states, ["open"]);
}

#[tokio::test]
async fn a_silence_stays_open_while_the_spans_before_it_trickle_in() {
    let (states, _) = messages_if(|minute| if minute < 5 { minute } else { (minute - 10).clamp(5, 9) }).await;
    assert_eq!(states, ["open"]);
}

#[tokio::test]
async fn the_onset_of_a_steady_delay_is_sent_once_and_withdrawn() {
    let (states, _) = messages_if(|minute| minute.min(5).max(minute - 6)).await;
    assert_eq!(states, ["open", "lost"]);
}

#[tokio::test]
async fn batches_are_no_silence_once_two_were_late() {
    let (states, minutes) = messages_if(|minute| if minute < 8 { minute } else { minute / 8 * 8 }).await;

    // The second batch arrives in minute 24. Until then, each pause may be a stall.
    assert_eq!(states, ["open", "lost", "open", "lost"], "{minutes:?}");
}

#[tokio::test]
async fn a_gap_in_all_spans_blames_no_service_in_its_message_or_its_explanation() {
    let mut services = vec![requests("orders", -90..2), requests("mail", -90..2)];
    for resource in services.iter_mut().filter_map(|service| service.resource.as_mut()) {
        resource.attributes.push(attribute("deployment.environment.name", "production"));
    }
    let mut installation = Installation::new(services, NOW.0 - WATCHED * MINUTE).await;
    installation.watch(&mut [installation.watcher()], 10).await;

    let messages = installation.messages();
    let [message] = &messages[..] else { panic!("{messages:?}") };
    let headline = "Incident (production): Vivace has received no spans, since";
    assert!(message["text"].as_str().unwrap().starts_with(headline), "{message}");
    assert_eq!(json!([message["service"], message["culprits"], message["cause"]]), json!(["", [], ""]));

    let incident = installation.listed(15).await.remove(0);
    let why = installation.caller.explanation_of(&incident).await;
    assert_eq!(
        why["summary"],
        "All services lost their spans at once, so check the collectors and the way to Vivace"
    );
    assert_eq!(json!([why["culprits"], why["suspects"], why["findings"]]), json!([[], [], []]));
}

#[tokio::test]
async fn spans_that_move_to_a_partition_without_blocks_are_no_silence() {
    let requests = |minutes: Range<u64>| {
        let numbers = minutes.start * 30 + 1..=minutes.end * 30;
        of_service(
            "orders",
            numbers.map(|number| of_request(span(1, 0, 2, vec![]), number, number)).collect(),
        )
    };
    let installation = Installation::new(vec![requests(15..HISTORY)], NOW.0 - 15 * MINUTE).await;
    let mut watchers = [installation.watcher()];
    let other = vivace_model::Partition(u32::from(home().0 == 0));

    for minute in (0..15).rev() {
        let resource_spans = vec![requests(minute..minute + 1)];
        installation.caller.fixture.append(other, &[TracesData { resource_spans }]).await;
        installation.watch(&mut watchers, 1).await;
    }
    assert_eq!(installation.states(), [""; 0]);
}
