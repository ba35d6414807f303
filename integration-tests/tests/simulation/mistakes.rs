//! An operator who makes mistakes, on servers with an embedded log: wrong folders and URLs, commands out of order,
//! twice or killed, mistyped settings, and volumes that are full, shrunk, damaged or lost. Each run begins with
//! two installations on Kafka that mix up their buckets and topics. Stages, checks and commands are the real ones.
//!
//! The invariant: a span that no rule or confirmed command has condemned is in the store, or a command failed and said
//! so. `expected` checks it for stores after each step, and `restore_points` for backups.

mod commands;
mod expected;
mod host;
mod machine;
mod operator;
mod place;
mod restore_points;
mod sabotage;
mod server;
mod volume;

use std::collections::BTreeMap;
use std::ops::Range;

use self::machine::Machine;
use self::operator::Operator;
pub(crate) use self::sabotage::Sabotage;
use crate::run::in_paused_time;
use crate::seeds::{caught, on_all_cores};

/// What must happen in some seed. A simulation without it would find nothing.
const EVENTS: [&str; 24] = [
    "start: done",
    "start: refused",
    "backup: done",
    "backup: partly done",
    "backup: refused",
    "backup: killed",
    "restore: done",
    "restore: refused",
    "restore: killed",
    "move: done",
    "move: refused",
    "move: killed",
    "move --delete: done",
    "redact: done",
    "a redaction has purged the log",
    "replay --discard-old: done",
    "a partition was replayed",
    "a bit was flipped",
    "staging: started",
    "staging: refused",
    "a data folder has reached its limit",
    "a retention has deleted spans",
    "a restore point has lost a redacted trace",
    "counts were compared with blocks",
];

/// What a run has done.
struct Outcome {
    journal: String,
    events: BTreeMap<String, u64>,
}

fn run(seed: u64, sabotage: Option<Sabotage>) -> Result<Outcome, String> {
    let simulate = async move || {
        let machine = Machine::new(seed, sabotage);
        Box::pin(Operator::on_kafka(&machine).await.run_beside_staging()).await;
        Box::pin(Operator::new(&machine).await.run()).await;
        Outcome { journal: machine.journal.text(), events: machine.events() }
    };
    caught(|| in_paused_time(Box::pin(simulate())))
}

/// Checks the invariant for these seeds.
pub(crate) fn check(seeds: Range<u64>) {
    let mut events = BTreeMap::<String, u64>::new();
    let mut failed_seeds = Vec::new();

    for (seed, outcome) in on_all_cores(seeds, |seed| run(seed, None).map(|outcome| outcome.events)) {
        match outcome {
            Ok(counts) => {
                counts.into_iter().for_each(|(event, count)| *events.entry(event).or_default() += count)
            }
            Err(_) => failed_seeds.push(seed),
        }
    }

    eprintln!("{events:#?}");
    assert!(failed_seeds.is_empty(), "rerun with SEED= one of {failed_seeds:?}");
    for event in EVENTS {
        assert!(events.contains_key(event), "no seed has the event {event:?}");
    }
}

/// Runs a story that seeds meet too rarely.
pub(crate) fn volumes_take_turns() {
    in_paused_time(Box::pin(async {
        Box::pin(Operator::new(&Machine::new(0, None)).await.take_turns()).await
    }));
}

/// Runs another such story.
pub(crate) fn identity_is_damaged() {
    in_paused_time(Box::pin(async {
        Box::pin(Operator::new(&Machine::new(0, None)).await.damage_identity()).await
    }));
}

/// All that happens in a seed.
pub(crate) fn journal(seed: u64) -> String {
    run(seed, None).unwrap_or_else(|_| panic!("SEED={seed} has failed")).journal
}

/// Whether the seed fails with the message that the sabotage should cause.
pub(crate) fn notices(seed: u64, sabotage: Sabotage) -> bool {
    let is_expected =
        |failure: String| failure.lines().next().is_some_and(|line| line.contains(sabotage.message()));
    run(seed, Some(sabotage)).is_err_and(is_expected)
}
