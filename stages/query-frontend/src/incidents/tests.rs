//! Which messages a series of looks leads to, also with several replicas and restarts; and what they say.

use std::process::Command;
use std::sync::Arc;

use object_store::local::LocalFileSystem;
use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_api::changes::{Change, ChangeKind, IncidentState, Worsening};
use vivace_model::TenantId;
use vivace_storage::{Faults, FaultyStore};

use super::config::{Format, IncidentsConfig};
use super::journal::Journal;
use super::message::{Message, inert};
use super::record::{Record, Subject};
use super::records::{Look, Records};

const MINUTE: u64 = 60_000;
const BEGIN: u64 = 1_780_000_020_000;
const WEBHOOK: [&str; 1] = ["webhook"];

fn subject() -> Subject {
    Subject { tenant: TenantId::default(), environment: None }
}

/// An urgent incident that began at this minute.
fn open(service: &str, kind: ChangeKind, minute: u64) -> Change {
    Change {
        id: Some(format!("{minute}-{service}")),
        state: Some(IncidentState::Open),
        kind,
        urgent: true,
        service: service.into(),
        since_ms: BEGIN + minute * MINUTE,
        ..Change::default()
    }
}

fn errors(minute: u64) -> Change {
    open("orders", ChangeKind::Errors, minute)
}

fn ended(incident: Change, minute: u64) -> Change {
    Change { state: Some(IncidentState::Ended), until_ms: Some(BEGIN + minute * MINUTE), ..incident }
}

/// A query-frontend.
pub(crate) struct Replica {
    journal: Journal,
    is_webhook_down: bool,
}

impl Replica {
    pub(crate) fn new(store: &Arc<impl ObjectStore>) -> Self {
        Self { journal: Journal::new(Arc::clone(store) as _), is_webhook_down: false }
    }

    /// Records a look at this minute, and returns its messages as `ID STATE`.
    async fn look(&mut self, minute: u64, incidents: &[Change]) -> Vec<String> {
        self.look_at(BEGIN + minute * MINUTE, incidents).await
    }

    /// The same at any time.
    pub(crate) async fn look_at(&mut self, now_ms: u64, incidents: &[Change]) -> Vec<String> {
        let look = Look { subject: subject(), incidents: incidents.to_vec(), is_partial: false };
        let update = |records: &mut Records| {
            records.update(&look, &WEBHOOK, now_ms);
            records.claim(&look.subject, &WEBHOOK, 10, now_ms)
        };

        // As the watcher does, it goes on after errors of the bucket.
        drop(self.journal.refresh().await);
        let (claims, _) = self.journal.change(update).await;

        let mut sent = Vec::new();
        for claim in claims.iter().filter(|_| !self.is_webhook_down) {
            let state =
                if claim.record.is_lost() { "Lost".into() } else { format!("{:?}", claim.record.state()) };
            sent.push(format!("{} {state}", claim.record.id));
            drop(self.journal.change(|records| records.note_told(claim)).await);
        }
        sent
    }
}

const NONE: [&str; 0] = [];

#[tokio::test]
async fn an_incident_is_told_once_when_it_is_urgent_and_once_when_it_has_stayed_over() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));

    assert_eq!(replica.look(1, &[Change { urgent: false, ..errors(0) }]).await, NONE);
    assert_eq!(replica.look(2, &[errors(1)]).await, ["0-orders Open"], "its start has moved, but not its id");
    assert_eq!(replica.look(9, &[ended(errors(1), 8)]).await, NONE);
    assert_eq!(replica.look(12, &[errors(11), ended(errors(1), 8)]).await, NONE, "it has come back");
    assert_eq!(replica.look(26, &[ended(errors(11), 20), ended(errors(1), 8)]).await, ["0-orders Ended"]);
    assert_eq!(replica.look(27, &[ended(errors(11), 20), ended(errors(1), 8)]).await, NONE);

    let mut shown = [errors(39), ended(errors(11), 20)];
    assert_eq!(replica.look(40, &shown).await, ["39-orders Open"]);
    replica.journal.records().identify(&[TenantId::default()], None, &mut shown);
    assert_eq!(shown.map(|incident| incident.id.unwrap()), ["39-orders", "0-orders"]);
}

#[tokio::test]
async fn two_operations_of_a_service_keep_their_own_incidents() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let list = Change { id: Some("0-list".into()), ..errors(0) };
    let pay = Change { id: Some("20-pay".into()), ..errors(20) };

    assert_eq!(replica.look(5, std::slice::from_ref(&list)).await, ["0-list Open"]);
    assert_eq!(replica.look(22, &[pay.clone(), list.clone()]).await, ["20-pay Open"]);

    let mut shown = [list, ended(pay, 29)];
    assert_eq!(replica.look(35, &shown).await, ["20-pay Ended"]);
    replica.journal.records().identify(&[TenantId::default()], None, &mut shown);
    assert_eq!(shown.map(|incident| incident.id.unwrap()), ["0-list", "20-pay"]);
}

#[tokio::test]
async fn services_of_one_name_keep_their_own_incidents() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let of = |namespace: &str, minute| Change {
        id: Some(format!("{minute}-{namespace}")),
        namespace: Some(namespace.into()),
        ..errors(minute)
    };

    assert_eq!(replica.look(2, &[of("shop", 0)]).await, ["0-shop Open"]);
    assert_eq!(replica.look(4, &[of("mail", 3)]).await, ["3-mail Open"]);
    assert_eq!(replica.look(12, &[of("mail", 3), ended(of("shop", 0), 5)]).await, ["0-shop Ended"]);
    assert_eq!(replica.look(20, &[errors(3)]).await, NONE, "its namesake has expired");
}

#[tokio::test]
async fn a_relapse_after_the_end_was_told_is_told_again() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    assert_eq!(replica.look(2, &[errors(0)]).await, ["0-orders Open"]);
    assert_eq!(
        replica.look(66, &[ended(errors(0), 60)]).await,
        NONE,
        "after an hour, it may pause for longer"
    );
    assert_eq!(replica.look(78, &[ended(errors(0), 60)]).await, ["0-orders Ended"]);

    assert_eq!(replica.look(79, &[errors(0)]).await, ["0-orde00 Open"]);
    assert_eq!(replica.look(80, &[errors(0)]).await, NONE);
    assert_eq!(replica.look(120, &[ended(errors(0), 90)]).await, ["0-orde00 Ended"]);
    assert_eq!(replica.look(121, &[ended(errors(0), 90)]).await, NONE);
}

#[tokio::test]
async fn a_service_that_fails_and_then_dies_is_one_incident() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let dead = open("orders", ChangeKind::Silent, 6);
    assert_eq!(replica.look(2, &[errors(0)]).await, ["0-orders Open"]);
    assert_eq!(replica.look(9, std::slice::from_ref(&dead)).await, NONE);
    assert_eq!(replica.look(20, &[ended(dead, 12)]).await, ["0-orders Ended"]);
}

#[tokio::test]
async fn a_part_that_is_seen_apart_keeps_its_incident_open_and_hides_no_other_fault() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let whole = Change { affected: vec!["gateway".into()], parts: vec!["gateway".into()], ..errors(0) };
    let part = open("gateway", ChangeKind::Errors, 1);
    let login = Change { id: Some("3-login".into()), ..open("gateway", ChangeKind::Errors, 3) };

    assert_eq!(replica.look(2, std::slice::from_ref(&whole)).await, ["0-orders Open"]);
    assert_eq!(replica.look(5, &[whole, login.clone()]).await, ["3-login Open"]);

    let over = [ended(errors(0), 8), ended(login, 6)];
    assert_eq!(replica.look(14, &[&over[..], std::slice::from_ref(&part)].concat()).await, ["3-login Ended"]);
    assert_eq!(replica.look(20, &[&over[..], &[ended(part, 15)]].concat()).await, ["0-orders Ended"]);
}

#[tokio::test]
async fn a_part_that_was_first_seen_apart_is_not_told_when_it_is_apart_again() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let part = open("catalog", ChangeKind::Silent, 1);
    let whole = Change { affected: vec!["catalog".into()], parts: vec!["catalog".into()], ..errors(0) };

    assert_eq!(
        replica.look(2, &[errors(0), Change { urgent: false, ..part.clone() }]).await,
        ["0-orders Open"]
    );
    assert_eq!(replica.look(5, &[whole]).await, NONE);
    assert_eq!(replica.look(9, &[part, ended(errors(0), 8)]).await, NONE);
}

#[tokio::test]
async fn a_mild_forerunner_does_not_tell_an_incident_again() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let mild = Change { urgent: false, ..open("orders", ChangeKind::Slower, 0) };
    assert_eq!(replica.look(2, std::slice::from_ref(&mild)).await, NONE);
    assert_eq!(replica.look(10, &[errors(8), mild]).await, ["8-orders Open"]);

    let mut joined = [errors(8)];
    assert_eq!(replica.look(17, &joined).await, NONE);
    replica.journal.records().identify(&[TenantId::default()], None, &mut joined);
    assert_eq!(joined[0].id.as_deref(), Some("8-orders"));
    assert_eq!(replica.look(30, &[ended(errors(8), 20)]).await, ["8-orders Ended"]);
}

#[tokio::test]
async fn an_end_that_is_known_hours_later_is_looked_for() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    assert_eq!(replica.look(2, &[errors(0)]).await, ["0-orders Open"]);
    assert_eq!(replica.look(400, &[]).await, NONE);
    assert!(replica.journal.records().look_back(&subject()).as_secs() > 2 * 3600);

    let of_hours = [ended(errors(0), 280), ended(open("cart", ChangeKind::Slower, 20), 40)];
    assert_eq!(replica.look(401, &of_hours).await, ["0-orders Ended"]);
}

#[test]
fn alertmanager_gets_an_end_however_long_ago_it_was() {
    let mut record = Record::new("1".into(), subject(), &errors(0));
    record.follow(Some(&ended(errors(0), 10)), false, BEGIN + 60 * MINUTE);
    assert_eq!([60, 90].map(|minute| record.is_alert(BEGIN + minute * MINUTE)), [true, false]);
}

#[tokio::test]
async fn the_time_of_a_backlog_is_known_once_looks_miss_it() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let backlog = open("mailer", ChangeKind::Queue, 0);
    assert_eq!(replica.look(12, std::slice::from_ref(&backlog)).await, ["0-mailer Open"]);
    assert_eq!(replica.look(20, &[]).await, NONE);
    assert_eq!(replica.look(28, &[ended(backlog, 20)]).await, ["0-mailer Ended"]);

    let records = replica.journal.records();
    assert!(!records.incidents[0].is_lost());
    assert_eq!(
        records.former_backlogs(&[TenantId::default()]).pop(),
        Some(BEGIN * 1_000_000..(BEGIN + 20 * MINUTE) * 1_000_000)
    );
    assert_eq!(records.former_backlogs(&["other".parse().unwrap()]), []);
}

#[tokio::test]
async fn a_slow_service_that_dies_has_not_recovered() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    let slower = open("orders", ChangeKind::Slower, 0);
    assert_eq!(replica.look(5, std::slice::from_ref(&slower)).await, ["0-orders Open"]);

    let dead = [open("orders", ChangeKind::Silent, 8), ended(slower, 8)];
    assert_eq!(replica.look(15, &dead).await, ["8-orders Open"]);
}

#[test]
fn messages_that_are_never_taken_hold_up_no_others() {
    let destinations = ["webhook", "slack"];
    let incidents = ["a", "b", "c"].map(|service| open(service, ChangeKind::Errors, 0)).into();
    let look = Look { subject: subject(), incidents, is_partial: false };
    let mut records = Records::default();
    records.update(&look, &destinations, BEGIN);

    let mut claimed_at = |minute: u64| {
        let claims = records.claim(&look.subject, &destinations, 2, BEGIN + minute * MINUTE);
        Vec::from_iter(claims.iter().map(|claim| format!("{} {}", claim.destination, claim.record.service)))
    };
    assert_eq!(claimed_at(0), ["webhook a", "webhook b", "slack a", "slack b"]);
    assert_eq!(claimed_at(2), ["webhook c", "webhook a", "slack c", "slack a"]);
}

#[tokio::test]
async fn replicas_and_restarts_neither_repeat_a_message_nor_lose_one() {
    let store = Arc::new(InMemory::new());
    let [mut first, mut second] = [(); 2].map(|()| Replica::new(&store));

    let [of_first, of_second] = [0, 1].map(|minute| [errors(minute)]);
    let sent: [_; 2] = tokio::join!(first.look(3, &of_first), second.look(3, &of_second)).into();
    assert_eq!(sent.concat().len(), 1, "{sent:?}");
    assert_eq!(Replica::new(&store).look(9, &[errors(1)]).await, NONE);

    // The one that has claimed the end cannot send it.
    first.is_webhook_down = true;
    let over = [ended(errors(0), 9)];
    assert_eq!(first.look(15, &over).await, NONE);
    assert_eq!(second.look(16, &over).await, NONE);
    assert_eq!(second.look(17, &over).await, [sent.concat()[0].replace("Open", "Ended")]);

    // All were down while another incident came and went.
    let missed = [ended(open("cart", ChangeKind::Slower, 20), 40), over[0].clone()];
    assert_eq!(Replica::new(&store).look(50, &missed).await, ["20-cart Ended"]);
    assert_eq!(
        Replica::new(&Arc::new(InMemory::new())).look(50, &missed).await,
        NONE,
        "it is older than the watch"
    );
}

#[tokio::test]
async fn neither_a_silence_nor_a_new_source_nor_the_norm_is_a_recovery() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    assert_eq!(replica.look(2, &[errors(0)]).await, ["0-orders Open"]);

    let source = Change { affected: vec!["orders".into()], ..open("payments", ChangeKind::Slower, 0) };
    assert_eq!(replica.look(20, std::slice::from_ref(&source)).await, NONE);

    let gap = [open("", ChangeKind::Silent, 30), ended(source.clone(), 30)];
    assert_eq!(replica.look(60, &gap).await, ["30- Open"]);

    let norm =
        Change { state: Some(IncidentState::Norm), norm_since_ms: Some(BEGIN + 4000 * MINUTE), ..source };
    let sent = replica.look(4001, &[norm, ended(gap[0].clone(), 70)]).await;
    assert_eq!(sent, ["0-orders Norm", "30- Ended"]);
}

#[tokio::test(start_paused = true)]
async fn a_bucket_that_fails_or_has_a_damaged_file_stops_no_message() {
    let down = Arc::new(FaultyStore::new(1, Faults { error_before: 1.0, ..Faults::NONE }));
    let mut replica = Replica::new(&down);
    assert_eq!(replica.look(2, &[errors(0)]).await, ["0-orders Open"]);
    assert_eq!(replica.look(5, &[errors(0)]).await, NONE);

    down.heal().await;
    assert_eq!(replica.look(6, &[errors(0)]).await, NONE);
    assert_eq!(Replica::new(&down).look(9, &[errors(0)]).await, NONE, "the records have reached the bucket");

    down.put(&"incidents/00000000000000000007.json".into(), "{".into()).await.unwrap();
    assert_eq!(Replica::new(&down).look(10, &[errors(0)]).await, ["0-orders Open"]);
    assert_eq!(Replica::new(&down).look(13, &[errors(0)]).await, NONE);
}

#[test]
fn the_text_of_spans_has_no_mention_and_no_link_in_a_chat() {
    let text =
        "<!channel> @here [pay](https://evil.example) <http://evil.example|x>\n#general www.evil.example";
    let incident = Change { summary: text.into(), detail: text.into(), ..open(text, ChangeKind::Errors, 0) };
    let record = Record::new("1".into(), subject(), &incident);
    let page = "https://traces.example/tempo/".parse().unwrap();
    let message = Message { cause: text.into(), ..Message::new(record, Some(&incident), &page, true) };
    assert_eq!(message.link, "https://traces.example/tempo/incident?id=1&tenant=single-tenant");

    let bodies = [Format::Slack, Format::Alertmanager].map(|format| message.body(format, BEGIN));
    for body in bodies.iter().chain([&message.body(Format::Webhook, BEGIN)["text"]]) {
        for markup in ["<!", "@here", "](", "://evil", "<http:", "evil.example", "#general"] {
            assert!(!body.to_string().contains(markup), "{markup} in {body}");
        }
    }
    assert_eq!(inert("5.2 times slower. At 3 % of GET /a"), "5.2 times slower. At 3 % of GET /a");
}

#[test]
fn an_incident_that_is_no_longer_found_is_not_called_ended() {
    let mut record = Record::new("1".into(), subject(), &errors(0));
    for minute in [10, 20] {
        record.follow(None, false, BEGIN + minute * MINUTE);
    }

    let message = Message::new(record, None, &"https://traces.example/".parse().unwrap(), false);
    let event = message.body(Format::Webhook, BEGIN);
    assert_eq!(event["state"], "lost");
    assert!(event["text"].as_str().unwrap().starts_with("No longer followed"), "{event}");
}

#[test]
fn settings_are_checked_without_showing_a_secret() {
    let with_slack =
        |url: &str| IncidentsConfig { slack_url: url.to_owned().into(), ..IncidentsConfig::default() };
    let problem = with_slack("hooks.example/SECRET").validate().unwrap_err();
    assert!(problem.starts_with("SLACK_URL must be") && !problem.contains("SECRET"), "{problem}");
    assert!(IncidentsConfig { watch: false, ..with_slack("https://hooks.example/x") }.validate().is_err());

    let replicas = "http://a:9093/, http://b/prefix/api/v2/alerts".to_owned().into();
    let urls = IncidentsConfig { alertmanager_url: replicas, ..IncidentsConfig::default() }
        .destination_urls()
        .unwrap();
    let urls: Vec<_> = urls.iter().map(|(_, url)| url.as_str()).collect();
    assert_eq!(urls, ["http://a:9093/api/v2/alerts", "http://b/prefix/api/v2/alerts"]);
}

#[tokio::test]
async fn errors_that_follow_a_slowdown_are_told_as_errors() {
    for (was_told, expected) in [(false, "0-orders Open"), (true, "2-orders Open")] {
        let mut replica = Replica::new(&Arc::new(InMemory::new()));
        replica.look(3, &[Change { urgent: was_told, ..open("orders", ChangeKind::Slower, 0) }]).await;

        assert_eq!(replica.look(4, &[errors(2)]).await, [expected]);
        assert_eq!(replica.look(5, &[errors(2)]).await, NONE);
        assert_eq!(replica.journal.records().incidents.last().unwrap().kind, ChangeKind::Errors);
    }
}

#[tokio::test]
async fn an_outage_of_all_routes_is_told_once_also_if_one_had_errors_before() {
    let worse = Change {
        worsening: Some(Worsening { id: "30-orders".into(), since_ms: BEGIN + 30 * MINUTE }),
        ..errors(0)
    };
    let other =
        |urgent| Change { id: Some("30-pay".into()), parts: vec!["pay".into()], urgent, ..errors(30) };

    for (is_other_first, expected) in [(true, "30-pay Open"), (false, "30-orders Open")] {
        let mut replica = Replica::new(&Arc::new(InMemory::new()));
        assert_eq!(replica.look(5, &[errors(0)]).await, ["0-orders Open"]);
        assert_eq!(replica.look(32, &[worse.clone(), other(is_other_first)]).await, [expected]);
        assert_eq!(replica.look(33, &[worse.clone(), other(true)]).await, NONE);
        assert_eq!(replica.look(90, &[ended(errors(0), 40), ended(other(true), 40)]).await.len(), 2);
    }
}

#[tokio::test]
async fn a_mild_fragment_does_not_end_an_outage() {
    let mut replica = Replica::new(&Arc::new(InMemory::new()));
    assert_eq!(replica.look(2, &[errors(0)]).await, ["0-orders Open"]);

    let over = [
        Change { urgent: false, ..ended(errors(0), 1) },
        Change { id: Some("0-ready".into()), ..ended(errors(0), 12) },
    ];
    assert_eq!(replica.look(14, &over).await, NONE);
    assert_eq!(replica.look(19, &over).await, ["0-orders Ended"]);
}

#[tokio::test]
async fn an_incident_that_release_0_5_has_sent_is_not_sent_again_and_ends_under_its_id() {
    let data = tempfile::tempdir().unwrap();
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../vivace/tests/golden/ac80255b.tar.gz");
    assert!(Command::new("tar").args(["-xzf", archive, "-C"]).arg(data.path()).status().unwrap().success());
    let message = std::fs::read(data.path().join("incident.json")).unwrap();
    let message: serde_json::Value = serde_json::from_slice(&message).unwrap();
    let id = message["id"].as_str().unwrap();

    let store = LocalFileSystem::new_with_prefix(data.path().join("store")).unwrap();
    let mut replica = Replica::new(&Arc::new(store));
    replica.journal.refresh().await.unwrap();
    let since_ms = replica.journal.records().incidents[0].since_ms;

    let open = Change { id: Some(id.into()), service: "checkout".into(), since_ms, ..errors(0) };
    assert_eq!(replica.look_at(since_ms + 15 * MINUTE, std::slice::from_ref(&open)).await, NONE);

    let over = Change { state: Some(IncidentState::Ended), until_ms: Some(since_ms + 20 * MINUTE), ..open };
    assert_eq!(replica.look_at(since_ms + 60 * MINUTE, &[over]).await, [format!("{id} Ended")]);
}
