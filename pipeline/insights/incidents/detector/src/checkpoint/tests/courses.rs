//! How a record opens, changes and closes.

use super::*;
use crate::{Identity, SeriesKey};

#[test]
fn a_stored_checkpoint_goes_on_as_if_it_had_never_stopped() {
    let history = shop().play(130, &[("users", Fault::Dead, LATE), ("db1", Fault::Slow(200.0), 60..130)]);
    let mut checkpoint = Checkpoint::new(None, START);
    let mut stepped = Vec::new();
    for minute in 1..=130 {
        stepped.extend(checkpoint.advance(&history, START + minute, &[]));
        checkpoint = serde_json::from_str(&serde_json::to_string(&checkpoint).unwrap()).unwrap();
    }
    stepped.extend(checkpoint.open().cloned());

    let facts = |all: &[Incident]| -> Vec<_> {
        all.iter()
            .map(|one| (one.identity(), one.urgent_at, one.closed_at, one.impact.requests.round()))
            .collect()
    };
    assert_eq!(names(&stepped), ["db1", "users"]);
    assert_eq!(facts(&stepped), facts(&incidents(&history, 130)));
}

#[test]
fn the_impact_counts_each_failed_request_once_over_all_routes() {
    let history = shop().play(120, &[("users", Fault::Dead, LATE)]);
    let requests = &history.series[&SeriesKey { service: service("web"), part: Part::Requests }];
    let failed = f64::from(requests.minutes.sum(0..Minute::MAX).failed);

    let incident = &incidents(&history, 120)[0];
    assert!((incident.impact.requests / failed - 1.0).abs() < 0.02, "{:?} for {failed}", incident.impact);
    assert_eq!(incident.since - START..incident.until - START, LATE);
    assert_eq!(incident.affected(), [&service("web")].into());
    assert!(incident.id.starts_with("20241004-0050-"), "{}", incident.id);
}

#[test]
fn a_past_end_shows_what_was_known_then() {
    let history = shop().play(120, &[("geo", Fault::Slow(50.0), LATE)]);
    let record = &incidents(&history, 120)[0];
    let facts = |one: &Incident| (one.id.clone(), one.urgent_at, one.closed_at, one.cause.culprits.clone());
    for end in [50, 53, 56, 65, 72, 119] {
        let known = incidents(&history, end);
        assert_eq!(record.as_of(START + end).as_ref().map(facts), known.first().map(facts), "at {end}");
    }
}

#[test]
fn a_crash_loop_is_one_urgent_incident_that_gets_no_worse() {
    let turns: Vec<_> = (10..22).map(|turn| ("geo", Fault::Dead, 5 * turn..5 * turn + 2)).collect();
    let incident = only_incident(110, &turns);
    assert_eq!((incident.urgent_at.is_some(), incident.worsening), (true, None));
}

#[test]
fn an_outage_within_a_mild_incident_is_a_worsening_with_an_id_of_its_own() {
    for mild in [Fault::Fails(0.1), Fault::Slow(100.0)] {
        let incident = only_incident(90, &[("rate", mild, 50..90), ("rate", Fault::Fails(1.0), 78..90)]);
        let worsening = incident.worsening.as_ref().unwrap();
        assert!((79..=82).contains(&(worsening.since - START)), "{mild:?}: {worsening:?}");
        assert!(incident.has_id(&worsening.id) && incident.id != worsening.id);
    }
}

#[test]
fn the_start_stays_when_a_later_symptom_outgrows_the_first() {
    let faults = [("rate", Fault::Slow(100.0), 50..60), ("rate", Fault::Fails(1.0), 58..150)];
    for end in [57, 70, 150] {
        assert_eq!(only_incident(end, &faults).since, START + 50, "at {end}");
    }
}

#[test]
fn errors_that_multiply_but_stay_far_from_an_outage_are_no_worsening() {
    let incident =
        only_incident(150, &[("rate", Fault::Fails(0.06), 50..150), ("rate", Fault::Fails(0.25), 130..150)]);
    assert!(incident.urgent_at.is_some_and(|at| at < START + 120), "{incident:?}");
    assert_eq!(incident.worsening, None);
}

#[test]
fn a_worsening_names_the_culprit_of_the_outage() {
    let incident =
        only_incident(120, &[("catalog", Fault::Fails(0.1), 50..120), ("db1", Fault::Dead, 110..120)]);
    let when_sent = incident.as_of(incident.worsening.as_ref().unwrap().since).unwrap();
    assert_eq!(names(&[when_sent, incident]), ["db1", "db1"]);
}

#[test]
fn another_outage_behind_the_gateway_is_no_worsening() {
    let all = incidents(
        &shop().play(120, &[("rate", Fault::Fails(0.1), 50..120), ("geo", Fault::Fails(0.9), 110..120)]),
        120,
    );
    assert_eq!(names(&all), ["geo", "rate"]);
    for incident in &all {
        assert_eq!(incident.worsening, None, "{:?}", incident.lead);
    }
}

#[test]
fn an_old_slowdown_neither_hides_an_outage_nor_keeps_it_open() {
    let history =
        shop().play(160, &[("rate", Fault::Slow(100.0), 50..160), ("rate", Fault::Fails(0.5), 100..110)]);
    let states: Vec<_> = incidents(&history, 160).iter().map(|one| (one.lead.signal, one.ending)).collect();
    assert_eq!(states, [(Signal::Errors, Some(Ending::Recovered)), (Signal::Slower, None)]);
}

#[test]
fn an_incident_ends_with_its_culprit_although_the_gateway_suffers_from_the_next() {
    let history =
        shop().play(140, &[("rate", Fault::Fails(0.8), 50..80), ("orders", Fault::Fails(0.8), 75..140)]);
    let all = incidents(&history, 140);
    assert_eq!(names(&all), ["orders", "rate"]);
    assert_eq!((all[0].until - START, all[0].ending), (80, Some(Ending::Recovered)));
    assert_eq!((all[1].since - START, all[1].ending), (75, None));
}

#[test]
fn the_id_stays_when_the_culprit_is_revised() {
    let history = shop().play(70, &[("users>db2", Fault::Dead, LATE), ("orders>db2", Fault::Dead, 56..70)]);
    let early = incidents(&history, 55);
    let late = incidents(&history, 70);
    assert_eq!([names(&early), names(&late)], [["users>db2"], ["db2"]]);
    assert_eq!(late[0].id, early[0].id);
    assert_eq!(late[0].as_of(START + 55).unwrap().cause, early[0].cause);
}

#[test]
fn of_two_incidents_that_prove_to_be_one_the_older_id_stays() {
    let system = System::of(&["a/get db", "b/get db", "c/get db", "d/get db"]);
    let history = system
        .play(70, &[("a>db", Fault::Dead, LATE), ("b>db", Fault::Dead, 52..70), ("db", Fault::Dead, 57..70)]);
    let early = incidents(&history, 56);
    let late = incidents(&history, 70);
    assert_eq!(names(&early), ["a>db", "b>db"]);
    assert_eq!(names(&late), ["db"]);
    assert_eq!((&late[0].id, &late[0].aliases), (&early[0].id, &vec![early[1].id.clone()]));
}

#[test]
fn skipped_minutes_split_and_end_nothing() {
    let mut history = shop().play(110, &[("geo", Fault::Fails(0.5), 50..110)]);
    history.gaps.0.push(START + 60..START + 100);
    for series in history.series.values_mut() {
        series.minutes.remove(&history.gaps, 1);
    }
    let mut checkpoint = Checkpoint::new(None, START);
    checkpoint.advance(&history, START + 60, &[]);
    let before: Vec<_> = checkpoint.open().map(Incident::identity).collect();

    assert_eq!(checkpoint.advance(&history, START + 110, &[]), []);
    assert_eq!(checkpoint.open().map(Incident::identity).collect::<Vec<_>>(), before);
}

#[test]
fn what_is_called_normal_ends_and_does_not_come_back() {
    let history = shop().play(150, &[("geo", Fault::Slow(200.0), 50..150)]);
    let id = incidents(&history, 70)[0].id.clone();
    for (id, service) in [(id, None), ("another".to_owned(), Some(service("geo")))] {
        let mut checkpoint = Checkpoint::new(None, START);
        let closed = checkpoint.advance(&history, START + 150, &[Normal { at: START + 70, id, service }]);
        let endings: Vec<_> = closed.iter().map(|incident| (incident.closed_at, incident.ending)).collect();
        assert_eq!(endings, [(Some(START + 70), Some(Ending::Norm))]);
        assert_eq!(checkpoint.open().next().map(|incident| &incident.lead), None);
    }
}

#[test]
fn an_incident_is_known_again_by_time_environment_service_and_signal() {
    let incident = only_incident(120, &[("geo", Fault::Fails(0.5), LATE)]);
    let known = || Identity { id: "another".to_owned(), ..incident.identity() };
    for (identity, is_same) in [
        (Identity { environment: None, since: START + 30, ..known() }, true),
        (Identity { service: service("web"), ..known() }, true),
        (Identity { service: service("web"), since: START + 30, ..known() }, false),
        (Identity { service: service("users"), ..known() }, false),
        (Identity { environment: Some("staging".to_owned()), ..known() }, false),
        (Identity { signal: Signal::Refusals, since: START + 30, ..known() }, false),
        (Identity { since: START + 80, until: None, ..known() }, false),
    ] {
        assert_eq!(incident.is_same(&identity), is_same, "{identity:?}");
    }
}
