//! Which ids and messages a series of rounds leads to. `tests/incidents/messages.rs` runs the whole watcher.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use object_store::local::LocalFileSystem;
use serde_json::{Value, json};
use tempfile::TempDir;
use vivace_api::answers::{Action, IncidentAnswer};
use vivace_detector::{Ending, Incident, Minute, Part, SeriesKey, Service, Signal, Symptom, Worsening};
use vivace_memory::Governor;
use vivace_model::{TenantId, UnixNanos};

use super::alerts::Evaluated;
use super::answer_store::AnswerStore;
use super::config::{Format, IncidentsConfig};
use super::message::Status;
use super::notices::{Notice, millis, minute};
use super::old_journal;
use super::record_store::RecordStore;
use super::records::TenantRecords;
use super::step::{Look, Step};
use crate::changes::{Progress, Round, StallCause};

/// The minute that the times of these tests count from.
const BEGIN: Minute = 29_000_000;
const NONE: [&str; 0] = [];
const FAILED: Look = Look::Failed(StallCause::Unreadable);

/// An urgent incident that began at this minute.
fn open(service: &str, signal: Signal, since: Minute) -> Incident {
    let symptom = Symptom {
        key: SeriesKey { service: Service { name: service.into(), namespace: None }, part: Part::Requests },
        signal,
        since: BEGIN + since,
        until: BEGIN + since + 1,
        opened_at: BEGIN + since + 1,
        urgent_at: Some(BEGIN + since + 1),
        ending: None,
        expected: 0.01,
        observed: 0.5,
        harmed: 100.0,
        harm: 1.0,
        observed_during: 0..0,
        slow_nanos: 0,
    };
    Incident { id: format!("{since}-{service}"), ..Incident::of_symptom(Some("production".into()), symptom) }
}

fn errors(since: Minute) -> Incident {
    open("orders", Signal::Errors, since)
}

fn mild(incident: Incident) -> Incident {
    Incident { urgent_at: None, ..incident }
}

fn bad_until(incident: Incident, until: Minute) -> Incident {
    Incident { until: BEGIN + until, ..incident }
}

fn ended(incident: Incident, until: Minute) -> Incident {
    Incident {
        closed_at: Some(BEGIN + until + 5),
        ending: Some(Ending::Recovered),
        ..bad_until(incident, until)
    }
}

fn time(minute: Minute) -> UnixNanos {
    UnixNanos::from_millis(millis(BEGIN + minute))
}

fn mute(since: Minute, until: Minute) -> IncidentAnswer {
    let since_ms = time(since).as_millis();
    IncidentAnswer {
        action: Action::Mute,
        since_ms,
        until_ms: Some(time(until).as_millis()),
        ..IncidentAnswer::default()
    }
}

/// A tenant with a webhook.
#[derive(Default)]
struct Tenant {
    config: IncidentsConfig,
    records: TenantRecords,
    answers: Vec<IncidentAnswer>,
    is_compacted: bool,
    is_back_filled: bool,
    is_webhook_down: bool,
    judgeable_since: Minute,
}

impl Tenant {
    /// Records a round at this minute, and returns the messages that it tries, as `ID STATUS`.
    fn round(&mut self, now: Minute, incidents: &[Incident]) -> Vec<String> {
        let round = Round {
            judged: time(now.saturating_sub(15))..time(now),
            incidents: incidents.to_vec(),
            is_rewound: self.is_back_filled || self.records.progress().is_none(),
            judgeable_since: self.judgeable_since,
            ..Round::default()
        };
        self.step(now, &Look::Judged { round: Box::new(round), is_idle: false, lease_length: Duration::ZERO })
    }

    fn step(&mut self, now: Minute, look: &Look) -> Vec<String> {
        let step = Step {
            config: &self.config,
            formats: &[Format::Webhook],
            tenant: &TenantId::default(),
            has_tenants: false,
            records: &self.records,
            is_compacted: self.is_compacted,
            look,
            evaluated: &Evaluated::default(),
            answers: &self.answers,
            now_ms: time(now).as_millis(),
        };
        let (mut state, claims) = step.apply();

        let mut tried = Vec::new();
        for claim in claims {
            let status = format!("{:?}", claim.notice.status());
            tried.push(format!("{} {}", claim.notice.id, status.split('(').next().unwrap()));
            if !self.is_webhook_down {
                state.notices.note_sent(&claim);
            }
        }
        self.records.state = Arc::new(state);

        // Every second round stores a snapshot.
        self.is_compacted = !self.is_compacted;
        if self.is_compacted {
            self.compact(0);
        }
        tried
    }

    fn compact(&mut self, horizon: Minute) {
        self.records.snapshot =
            Arc::new(self.records.next_snapshot(Some(Progress::default()), time(horizon)));
    }

    fn ids(&self) -> Vec<&str> {
        self.records.incidents().map(|record| record.id.as_str()).collect()
    }

    fn notices(&self) -> &[Notice] {
        &self.records.state.notices.0
    }
}

#[test]
fn an_incident_is_sent_when_it_is_urgent_and_when_it_has_ended_and_stays_until_it_expires() {
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(2, &[mild(errors(0))]), NONE);
    assert_eq!(tenant.round(3, &[errors(1)]), ["0-orders Open"], "its start has moved, but not its id");
    assert_eq!(tenant.round(9, &[errors(1)]), NONE);
    assert_eq!(tenant.round(25, &[ended(errors(1), 20)]), ["0-orders Ended"]);
    assert_eq!(tenant.round(26, &[ended(errors(1), 20)]), NONE);
    assert_eq!([30, 50].map(|now| tenant.notices()[0].is_alert(time(now).as_millis())), [true, false]);

    assert_eq!(tenant.round(41, &[errors(39)]), ["39-orders Open"]);
    for now in [60, 3000, 3001, 3002] {
        assert_eq!(tenant.round(now, &[errors(39)]), NONE);
        assert_eq!(tenant.ids(), ["0-orders", "39-orders"]);
    }

    tenant.compact(100);
    assert_eq!(tenant.ids(), ["39-orders"]);
    assert!(!json!([*tenant.records.snapshot, *tenant.records.state]).to_string().contains("0-orders"));
}

#[test]
fn incidents_of_one_service_keep_their_own_ids_until_they_merge() {
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(5, &[errors(0)]), ["0-orders Open"]);
    assert_eq!(tenant.round(22, &[errors(20), errors(0)]), ["20-orders Open"]);
    assert_eq!(tenant.round(23, &[errors(19), errors(0)]), NONE);
    assert_eq!(tenant.ids(), ["20-orders", "0-orders"]);

    let merged = Incident { aliases: vec!["19-orders".into()], ..errors(0) };
    for now in [24, 50, 60] {
        assert_eq!(tenant.round(now, std::slice::from_ref(&merged)), NONE);
    }
    assert_eq!(tenant.round(70, &[ended(merged, 65)]), ["0-orders Ended", "20-orders Ended"]);
    assert_eq!(tenant.ids(), ["0-orders"]);
}

#[test]
fn an_incident_whose_start_keeps_moving_gathers_no_aliases() {
    let mut tenant = Tenant::default();
    for since in 0..20 {
        tenant.round(since + 7, &[errors(since)]);
    }

    assert_eq!(tenant.ids(), ["0-orders"]);
    assert_eq!(tenant.records.incidents().next().unwrap().aliases, ["19-orders"]);
}

#[test]
fn only_the_configured_environments_are_sent_but_all_are_recorded() {
    let mut tenant = Tenant::default();
    tenant.config.environments = vec!["production".into()];
    let staging = Incident { environment: Some("staging".into()), ..errors(0) };

    assert_eq!(tenant.round(2, std::slice::from_ref(&staging)), NONE);
    assert_eq!(tenant.round(3, &[staging, errors(1)]), ["1-orders Open"]);
    assert_eq!(tenant.ids(), ["0-orders", "1-orders"]);
    assert_eq!(tenant.records.state.open.urgent, 1);
}

#[test]
fn a_refuted_incident_is_withdrawn_or_if_it_was_sent_given_up() {
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(2, &[errors(0), mild(open("cart", Signal::Silent, 0))]), ["0-orders Open"]);
    assert_eq!(tenant.round(3, &[]), NONE);
    assert_eq!(tenant.round(4, &[errors(1)]), NONE, "it is confirmed after all");
    assert_eq!(tenant.round(5, &[]), NONE);
    assert_eq!(tenant.round(10, &[]), ["0-orders Lost"]);
    assert_eq!(tenant.ids(), ["0-orders"]);
}

#[test]
fn an_incident_that_is_older_than_the_recounted_hours_stays_open_until_the_days_can_be_judged() {
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(1, &[errors(0)]), ["0-orders Open"]);

    tenant.judgeable_since = BEGIN + 100;
    for now in [200, 210, 220] {
        assert_eq!(tenant.round(now, &[]), NONE);
    }

    tenant.judgeable_since = 0;
    assert_eq!(tenant.round(230, &[ended(errors(0), 220)]), ["0-orders Ended"]);
}

#[test]
fn rounds_that_cannot_read_spans_end_nothing_and_retry_messages() {
    let mut tenant = Tenant { is_webhook_down: true, ..Tenant::default() };
    assert_eq!(tenant.round(2, &[errors(0)]), ["0-orders Open"]);

    tenant.is_webhook_down = false;
    assert_eq!(tenant.step(3, &FAILED), NONE, "it is still claimed");
    assert_eq!(tenant.step(4, &FAILED), ["0-orders Open"]);
    assert_eq!(tenant.step(11, &FAILED), NONE);
    assert_eq!(tenant.notices()[0].status(), Status::Open);
}

#[test]
fn ten_unjudged_minutes_are_an_incident_in_any_environment_and_end_no_other() {
    let mut tenant = Tenant::default();
    tenant.config.environments = vec!["production".into()];
    assert_eq!(tenant.round(2, &[errors(0)]), ["0-orders Open"]);
    assert_eq!(tenant.step(11, &Look::Unfinished), NONE);

    let sent = tenant.step(12, &Look::Unfinished);
    let id = tenant.records.state.stalls[0].id();
    assert_eq!(sent, [format!("{id} Open")]);
    assert_eq!(tenant.notices()[1].labels["severity"], "critical");
    assert_eq!(tenant.records.state.stalls[0].cause, StallCause::Behind);

    assert_eq!(tenant.step(200, &FAILED), NONE);
    assert_eq!(tenant.records.state.stalls[0].cause, StallCause::Unreadable);
    assert_eq!(tenant.round(201, &[bad_until(errors(0), 201)]), [format!("{id} Ended")]);
}

#[test]
fn a_watcher_that_has_never_succeeded_stalls_too_unless_everything_is_muted() {
    for (answers, messages) in [(vec![], 1), (vec![mute(0, 60)], 0)] {
        let mut tenant = Tenant { answers, ..Tenant::default() };
        assert_eq!(tenant.step(0, &FAILED), NONE);
        assert_eq!(tenant.step(10, &FAILED).len(), messages);
        assert!(tenant.records.state.open_stall().is_some());
    }
}

#[test]
fn a_relapse_after_the_end_was_sent_is_sent_under_another_id_that_finds_it() {
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(2, &[errors(0)]), ["0-orders Open"]);
    assert_eq!(tenant.round(13, &[ended(errors(0), 8)]), ["0-orders Ended"]);
    assert_eq!(tenant.round(14, &[bad_until(errors(0), 10)]), NONE, "late spans only move its end");

    let sent = tenant.round(15, &[bad_until(errors(0), 15)]);
    let id = tenant.notices()[1].id.clone();
    assert_eq!(sent, [format!("{id} Open")]);
    assert_eq!(tenant.round(16, &[bad_until(errors(0), 16)]), NONE);
    assert!(tenant.records.incidents().all(|record| record.has_id(&id)));

    let norm = Incident { ending: Some(Ending::Norm), ..ended(errors(0), 20) };
    assert_eq!(tenant.round(25, &[norm]), [format!("{id} Norm")]);
}

#[test]
fn a_worsening_is_sent_once_unless_the_incident_is_acknowledged() {
    let worse = |since| Incident {
        worsening: Some(Worsening { id: format!("{since}-worse"), since: BEGIN + since }),
        ..errors(0)
    };
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(2, &[errors(0)]), ["0-orders Open"]);
    assert_eq!(tenant.round(31, &[worse(30)]), ["30-worse Open"]);
    assert_eq!(tenant.round(32, &[worse(29)]), NONE);

    tenant.answers.push(IncidentAnswer {
        action: Action::Acknowledge,
        incident: Some("0-orders".into()),
        ..IncidentAnswer::default()
    });
    assert_eq!(tenant.round(61, &[worse(60)]), NONE);
}

#[test]
fn a_warning_that_turns_critical_gets_a_second_alert() {
    let mut tenant = Tenant::default();
    assert_eq!(tenant.round(3, &[open("orders", Signal::Slower, 0)]), ["0-orders Open"]);
    assert_eq!(tenant.round(4, &[errors(0)]).len(), 1);
    assert_eq!(tenant.round(5, &[errors(0)]), NONE);

    let severities: Vec<_> =
        tenant.notices().iter().map(|notice| notice.labels["severity"].as_str()).collect();
    assert_eq!(severities, ["warning", "critical"]);
}

#[test]
fn after_a_mute_only_what_still_does_harm_is_sent() {
    let mut tenant = Tenant { answers: vec![mute(0, 10)], ..Tenant::default() };
    let cart = bad_until(open("cart", Signal::Errors, 0), 9);
    assert_eq!(tenant.round(9, &[bad_until(errors(0), 9), cart.clone()]), NONE);
    assert_eq!(tenant.records.state.open.urgent, 0);
    assert_eq!(tenant.round(12, &[bad_until(errors(0), 12), cart.clone()]), ["0-orders Open"]);

    tenant.answers.push(IncidentAnswer { id: 1, ..mute(13, 60) });
    assert_eq!(tenant.round(14, &[bad_until(errors(0), 14), ended(cart, 9)]), NONE);
    assert_eq!(tenant.notices()[0].status(), Status::Muted(time(14).as_millis()));
    assert_eq!(tenant.round(30, &[ended(errors(0), 25)]), ["0-orders Ended"]);
}

#[test]
fn what_came_and_went_between_rounds_is_sent_unless_it_is_older_than_the_watch() {
    let mut tenant = Tenant::default();
    for now in [20, 21] {
        assert_eq!(tenant.round(now, &[ended(errors(0), 10)]), NONE);
    }
    assert_eq!(tenant.round(50, &[ended(errors(30), 40)]), ["30-orders Ended"]);
}

#[test]
fn a_silence_that_a_back_fill_shows_is_sent_only_when_the_next_round_confirms_it() {
    let mut tenant = Tenant { is_back_filled: true, ..Tenant::default() };
    assert_eq!(tenant.round(9, &[open("orders", Signal::Silent, 0)]), NONE);

    let silent = [open("orders", Signal::Silent, 4)];
    assert_eq!(tenant.round(10, &silent), NONE);
    assert_eq!(tenant.round(11, &silent), ["0-orders Open"]);
}

#[test]
fn messages_that_are_never_taken_hold_up_no_others() {
    let incidents = ["a", "b", "c", "d", "e", "f", "g"].map(|service| open(service, Signal::Errors, 0));
    let mut tenant = Tenant { is_webhook_down: true, ..Tenant::default() };

    assert_eq!(tenant.round(2, &incidents).len(), 6);
    assert_eq!(tenant.round(4, &incidents)[..2], ["0-g Open", "0-a Open"]);
}

/// The data folder that a release has left, and the records in it.
fn golden(commit: &str) -> (TempDir, RecordStore) {
    let data = tempfile::tempdir().unwrap();
    let archive = format!("{}/../../../apps/vivace/tests/golden/{commit}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    assert!(Command::new("tar").args(["-xzf", &archive, "-C"]).arg(data.path()).status().unwrap().success());

    let bucket: Arc<dyn ObjectStore> =
        Arc::new(LocalFileSystem::new_with_prefix(data.path().join("store")).unwrap());
    let answers = Arc::new(AnswerStore::new(Arc::clone(&bucket)));
    (data, RecordStore::new(bucket, answers, Governor::unlimited()))
}

async fn stored_records(store: &RecordStore) -> TenantRecords {
    let mut documents = store.unshared(&TenantId::default());
    documents.refresh_by_listing().await.unwrap();
    assert_eq!([documents.state.damage(), documents.snapshot.damage()], [None, None]);
    documents.records()
}

#[tokio::test]
async fn the_records_of_release_0_6_tell_what_was_known_before_the_upgrade() {
    let (_data, store) = golden("e88d55d2");
    let records = stored_records(&store).await;

    let progress = json!(records.progress().unwrap().resumed(records.incidents(), time(0)));
    assert_eq!(progress["upgrade"]["checkpoint"], 29_984_817);
    assert_eq!(progress["upgrade"]["known"][0]["identity"]["id"], "20270104-1903-33cc39");
}

#[tokio::test]
async fn a_damaged_journal_stays_and_its_last_sound_version_is_imported_once() {
    let (data, store) = golden("ac80255b");
    let damaged = data.path().join("store/incidents/00000000000000000003.json");
    std::fs::write(&damaged, "{").unwrap();

    for _ in 0..2 {
        old_journal::import(&store, false, time(0)).await.unwrap();
        assert_eq!(stored_records(&store).await.state.notices.0.len(), 1);
        assert!(damaged.exists());
    }
}

#[tokio::test]
async fn an_incident_that_release_0_5_has_sent_is_not_sent_again_and_ends_under_its_id() {
    let (data, store) = golden("ac80255b");
    let journal = data.path().join("store/incidents");
    let newest = std::fs::read(journal.join("00000000000000000002.json")).unwrap();
    let old_record = serde_json::from_slice::<Value>(&newest).unwrap()["incidents"][0].take();
    let id = old_record["id"].as_str().unwrap();
    let since = minute(old_record["since_ms"].as_u64().unwrap()) - BEGIN;

    old_journal::import(&store, false, time(since + 14)).await.unwrap();
    assert_eq!(std::fs::read_dir(journal).unwrap().count(), 0);
    let mut tenant = Tenant { records: stored_records(&store).await, ..Tenant::default() };

    let checkout = open("checkout", Signal::Errors, since + 1);
    assert_eq!(tenant.round(since + 15, std::slice::from_ref(&checkout)), NONE);
    assert_eq!(tenant.ids(), [id]);
    assert!(!tenant.notices()[0].labels.contains_key("instance"), "the alert keeps its labels");

    let later = [ended(checkout, since + 20), errors(since + 22)];
    assert_eq!(tenant.round(since + 25, &later), [format!("{id} Ended"), format!("{} Open", later[1].id)]);
    assert_eq!(tenant.round(since + 26, &later), NONE);
}

#[test]
fn an_open_alert_keeps_its_labels_when_the_settings_change() {
    let config = IncidentsConfig { service_in_alert_name: false, ..IncidentsConfig::default() };
    let mut tenant = Tenant { config, ..Tenant::default() };
    tenant.round(22, &[errors(20)]);
    let labels = tenant.notices()[0].labels.clone();

    tenant.config = IncidentsConfig { labels: vec!["cluster=eu".into()], ..IncidentsConfig::default() };
    tenant.round(30, &[ended(errors(20), 24), open("cart", Signal::Errors, 28)]);
    assert_eq!((&tenant.notices()[0].labels, labels["alertname"].as_str()), (&labels, "VivaceIncident"));
    assert!(tenant.notices()[1].labels["alertname"].ends_with("production/cart"));
}
