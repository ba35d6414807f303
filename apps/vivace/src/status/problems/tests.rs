//! Which faults are problems, and that each critical alert is one of them.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Value, json};
use vivace_ledger::{Entry, EntryBody, Fingerprint, Truncation};
use vivace_model::{Offset, OffsetRange, Partition};

use super::*;
use crate::status::monitor::rules::RULES;
use crate::status::process_report::Checks;
use crate::status::samples::Samples;

const NOW: UnixNanos = UnixNanos::from_secs(1_000_000);
const ALERTS: &str = include_str!("../../../../../k8s/charts/vivace/files/rules.yaml");

/// The critical alerts that only Prometheus can know, and why.
const ONLY_PROMETHEUS: [(&str, &str); 1] = [(
    "VivaceStageDown",
    "A process that is gone reports nothing. The status needs a query-frontend, and misses only the queriers and the \
     processes that the settings name",
)];

/// The critical alerts that a check reports with its own remedy, the check, and the file with its test.
const REPORTED_BY_A_CHECK: [(&str, &str, &str); 4] = [
    ("VivaceBlocksDamaged", "blocks", "stages/query-frontend/src/tests/damage.rs"),
    ("VivaceVolumeFull", "disk", "pipeline/store/disk/src/keeper/tests.rs"),
    ("VivaceDiskRefusing", "disk", "pipeline/store/disk/src/keeper/tests.rs"),
    ("VivaceDiskLimitHeld", "disk", "pipeline/store/disk/src/keeper/tests.rs"),
];

/// The critical alerts that the status finds: the name of the problem, a part of its remedy, and the fault.
type Finding = (&'static str, &'static str, &'static str, fn(&mut Inputs));
const FOUND_BY_THE_STATUS: [Finding; 10] = [
    ("VivacePartitionsWithoutOwner", "partitions", "Start an ingester", |inputs| {
        inputs.log.owners = Some(HashMap::new());
    }),
    ("VivacePartitionNotStored", "partitions", "read their logs", |inputs| {
        inputs.log.overdue.insert(0, Duration::from_mins(9));
    }),
    ("VivaceStoreDown", "store", "Check the bucket", |inputs| add_failed_check(inputs, "store")),
    ("VivaceLogDown", "log", "Check Kafka", |inputs| add_failed_check(inputs, "log")),
    ("VivaceLogTruncated", "losses", "replicas", |inputs| {
        let truncation = Some(Truncation { offsets: offsets(0, 1), last: None });
        let cut = EntryBody::Recreated { generation: 1, end: Offset(0), reason: "cut".into(), truncation };
        inputs.states = vec![state_of(vec![ingested(0, 10), cut])];
    }),
    ("VivaceSpansLost", "losses", "retention", |inputs| {
        inputs.states = vec![state_of(vec![EntryBody::Lost { offsets: offsets(0, 5) }])];
    }),
    ("VivacePartitionRefused", "ingester", "vivace audit", |inputs| {
        add_refused_partition(inputs, "ingester");
    }),
    ("VivaceQueriesLackPartitions", "query-frontend", "vivace audit", |inputs| {
        add_refused_partition(inputs, "query-frontend");
    }),
    ("VivaceClockSuspect", "clock", "VIVACE_COMPACTOR_CLOCK_TRUSTED=true", |inputs| {
        add_gauge(inputs, "vivace_compactor_clock_suspect 1");
    }),
    ("VivaceRetentionHeld", "retention", "--confirm", |inputs| {
        inputs.holds.push("Run `vivace retention --confirm`.".into());
    }),
];

fn healthy() -> Inputs {
    let log = LogState {
        watermarks: vec![Some(offsets(0, 0))],
        owners: Some(HashMap::from([(0, "a:1".to_owned())])),
        ..LogState::default()
    };
    let mut inputs = Inputs { now: NOW, log, queriers: 2, ..Inputs::default() };
    add_gauge(&mut inputs, "vivace_compactor_clock_suspect 0");
    inputs
}

fn offsets(start: u64, end: u64) -> OffsetRange {
    OffsetRange::new(Offset(start), Offset(end))
}

/// One record, which arrived at this second.
fn ingested(offset: u64, second: u64) -> EntryBody {
    let last = Some(Fingerprint { timestamp: UnixNanos::from_secs(second), crc: 0 });
    EntryBody::Ingested {
        offsets: offsets(offset, offset + 1),
        blocks: Vec::new(),
        rejected: Vec::new(),
        last,
    }
}

/// The state after entries that were written now.
fn state_of(bodies: Vec<EntryBody>) -> PartitionState {
    let mut state = PartitionState::empty("spans", Partition(0));
    for (sequence, body) in (1..).zip(bodies) {
        let entry = Entry {
            version: 1,
            sequence,
            topic: "spans".into(),
            partition: Partition(0),
            writer: sequence.to_string(),
            previous: None,
            written: NOW,
            body,
        };
        state = state.apply(&entry).unwrap();
    }
    state
}

/// Adds a process whose checks all pass.
fn add_gauge(inputs: &mut Inputs, page: &str) {
    inputs.processes.push(ProcessReport::new(Some("a:1".into()), Checks::default(), &Samples::of(page), NOW));
}

fn add_failed_check(inputs: &mut Inputs, check: &str) {
    add_process(inputs, "b:1", 600, json!({"checks": [{"name": check, "detail": "down"}]}));
}

fn add_refused_partition(inputs: &mut Inputs, check: &str) {
    let partition = json!({"partition": 0, "state": "refused", "detail": "damaged"});
    add_process(inputs, "b:1", 600, json!({"checks": [{"name": check, "partitions": [partition]}]}));
}

/// Adds an ingester of this age, with this answer of `/ready?detail`.
fn add_process(inputs: &mut Inputs, name: &str, age_seconds: u64, report: Value) {
    let started = NOW.as_secs() - age_seconds;
    let samples = Samples::of(&format!("process_start_time_seconds {started}\nvivace_ingester_partitions 0"));
    let checks = serde_json::from_value(report).unwrap();
    inputs.processes.push(ProcessReport::new(Some(name.into()), checks, &samples, NOW));
}

fn messages(inputs: &Inputs) -> Vec<String> {
    find(inputs).into_iter().map(|Problem { name, message }| format!("{name}: {message}")).collect()
}

#[test]
fn each_critical_alert_is_a_problem_unless_only_prometheus_can_know_it() {
    let critical: BTreeSet<_> = ALERTS
        .split("alert: ")
        .skip(1)
        .filter(|rule| !rule.contains("severity: warning"))
        .filter_map(|rule| rule.split_whitespace().next())
        .collect();

    let mut decided = BTreeSet::new();
    decided.extend(RULES.iter().filter_map(|rule| rule.alert));
    decided.extend(FOUND_BY_THE_STATUS.map(|(alert, ..)| alert));
    decided.extend(REPORTED_BY_A_CHECK.map(|(alert, ..)| alert));
    decided.extend(ONLY_PROMETHEUS.map(|(alert, _)| alert));

    let differences: Vec<_> = critical.symmetric_difference(&decided).collect();
    assert!(
        differences.is_empty(),
        "{differences:?}: each critical alert, and no other, needs a rule in status/monitor/rules.rs, or a row in one \
         of the tables of {}",
        file!()
    );
}

#[test]
fn the_fault_of_an_alert_is_one_problem_with_a_remedy() {
    assert_eq!(messages(&healthy()), [""; 0]);

    for (alert, name, remedy, add_fault) in FOUND_BY_THE_STATUS {
        let mut inputs = healthy();
        add_fault(&mut inputs);

        let problems = find(&inputs);
        let is_right = matches!(&problems[..], [only] if only.name == name && only.message.contains(remedy));
        assert!(is_right, "{alert}: {problems:?}");
    }
}

#[test]
fn a_check_with_its_own_remedy_is_passed_on() {
    for (_, check, _) in REPORTED_BY_A_CHECK {
        let mut inputs = healthy();
        add_process(&mut inputs, "a:1", 1, json!({"checks": [{"name": check, "detail": "Bad. Fix it."}]}));
        assert_eq!(messages(&inputs), [format!("{check}: Bad. Fix it. Reported by a:1.")]);
    }
}

#[test]
fn a_fault_of_many_processes_and_partitions_is_one_problem() {
    let mut inputs = healthy();
    for number in 0..6 {
        let part = json!({"partition": number, "state": "retrying", "detail": format!("for {number} s: no")});
        let report = json!({"checks": [{"name": "ingester", "partitions": [part]}]});
        add_process(&mut inputs, &format!("a:{number}"), 600, report);
    }

    let expected = "ingester: partition 0 (retrying): for 0 s: no. The same goes for partitions 1, 2, 3, 4 and 1 more. \
                    Fix the cause of that error, and the work goes on by itself. Reported by a:0, a:1, a:2, a:3 and 2 \
                    more.";
    assert_eq!(messages(&inputs), [expected]);
}

#[test]
fn a_suspect_clock_is_one_problem_that_no_other_fault_of_the_compactor_hides() {
    let part = |number: u32, state: &str| json!({"partition": number, "state": state, "detail": "Bad."});
    for parts in
        [vec![part(0, "retrying")], vec![part(0, "retrying"), part(1, "waiting"), part(2, "waiting")]]
    {
        let checks = json!({"checks": [{"name": "compactor", "partitions": parts}]});
        let samples = Samples::of("vivace_compactor_clock_suspect 1");
        let mut inputs = healthy();
        inputs.processes.push(ProcessReport::new(
            None,
            serde_json::from_value(checks).unwrap(),
            &samples,
            NOW,
        ));

        let problems = find(&inputs);
        assert_eq!(Vec::from_iter(problems.iter().map(|problem| &problem.name)), ["compactor", "clock"]);
        assert!(problems[1].message.contains("time synchronisation"), "{problems:?}");
    }
}

#[test]
fn a_log_that_is_down_is_one_problem() {
    let mut inputs = healthy();
    inputs.log.owners = None;
    for error in ["timeout", "refused"] {
        let check = json!({"name": "log", "detail": format!("message log does not answer: {error}")});
        add_process(&mut inputs, error, 600, json!({"checks": [check]}));
    }
    assert_eq!(messages(&inputs).len(), 1, "{:?}", messages(&inputs));
}

#[test]
fn starting_and_stopping_are_no_problems_unless_they_last() {
    let checks = json!([{"name": "ingester", "detail": "not a member of the consumer group"}]);
    let problems = |age_seconds: u64, report: Value| {
        let mut inputs = healthy();
        inputs.log.owners = Some(HashMap::new());
        add_process(&mut inputs, "a:1", age_seconds, report);
        find(&inputs).into_iter().map(|problem| problem.name).collect::<Vec<_>>()
    };

    assert_eq!(problems(5, json!({"checks": checks})), [""; 0]);
    assert_eq!(problems(600, json!({"checks": checks})), ["ingester", "partitions"]);
    assert_eq!(problems(600, json!({"checks": checks, "detail": "shutting down"})), ["partitions"]);
    assert_eq!(problems(5, json!({"checks": [{"name": "store", "detail": "down"}]})), ["store"]);
}

#[test]
fn a_loss_is_shown_for_a_day_from_when_it_was_noticed() {
    let states = vec![state_of(vec![EntryBody::Lost { offsets: offsets(0, 5) }, ingested(5, 10)])];
    let mut inputs = Inputs { states, ..healthy() };

    let [message] = &messages(&inputs)[..] else { panic!("{:?}", messages(&inputs)) };
    assert!(message.contains("of partition 0 that arrived before 1970-01-01T00:00:11Z"), "{message}");

    inputs.now = NOW.after(LOSS_SHOWN_FOR);
    assert_eq!(messages(&inputs), [""; 0]);
}

#[test]
fn a_loss_is_shown_before_an_ingester_has_recorded_it() {
    for (log_start, is_lost) in [(1, false), (5, true)] {
        let mut inputs = Inputs { states: vec![state_of(vec![ingested(0, 10)])], ..healthy() };
        inputs.log.owners = Some(HashMap::new());
        inputs.log.watermarks = vec![Some(offsets(log_start, 9))];

        assert_eq!(messages(&inputs).iter().any(|message| message.contains("log dropped them")), is_lost);
    }
}

#[test]
fn quarantined_records_that_the_ledger_no_longer_names_are_no_problem() {
    let detail = "2 records quarantined, the last at offset 7";
    let part = json!({"partition": 0, "state": "serving", "detail": detail});
    let mut inputs = healthy();
    add_process(&mut inputs, "a:1", 600, json!({"checks": [{"name": "ingester", "partitions": [part]}]}));
    assert_eq!(messages(&inputs), [""; 0]);
}

#[test]
fn unreachable_queriers_say_whether_queries_fail() {
    for (count, effect) in [(1, "Queries have only 1 of 2 queriers"), (2, "Queries fail")] {
        let gone = (0..count).map(|number| Unreachable { name: format!("q:{number}"), reason: "no".into() });
        let inputs = Inputs { unreachable_queriers: gone.collect(), ..healthy() };
        assert!(messages(&inputs)[0].starts_with(&format!("queriers: {effect}")), "{:?}", messages(&inputs));
    }
}
