//! The seeded simulation: real ingesters, compactors, querier and query-frontend on the in-memory log and a faulty
//! store, in paused time. Ingesters crash, stall and lose partitions without noticing, clocks jump, log and store fail.
//! In some runs the log deletes records before they are stored, and an operator replays blocks and redacts traces.
//! In some, digests and counts are deleted and damaged, or the store stops honouring conditional writes.
//!
//! One invariant: acknowledged spans are queryable exactly once, except for deleted records that the ledger declares
//! lost, and for redacted traces. It is checked at every query while faults are injected, and at the end on the blocks.
//! After the faults everything must be stored and every query exact in bounded time.
//!
//! `digests` and `mistakes` are simulations of their own, with other invariants.
//!
//! A seed determines everything, so failures are reproducible; each seed is run twice with the same result.
//! `SEED=17 cargo test -p vivace-integration-tests --test simulation` runs one seed and prints its
//! journal; `make simulate` runs thousands.

mod audit;
mod chaos;
mod clocked_store;
mod compactors;
mod counts;
mod damage;
mod digests;
mod ignored_conditions;
mod journal;
mod lagging_log;
mod mistakes;
mod model;
mod node;
mod operator;
mod orphans;
mod panics;
mod plan;
mod reader;
mod run;
mod sabotage;
mod searcher;
mod seeds;
mod spans;
mod viewers;
mod world;
mod writer;

use crate::plan::Plan;
use crate::run::{Outcome, run, run_plan};
use crate::sabotage::Sabotage;
use crate::seeds::{caught, on_all_cores};

/// Seeds run by default. `make test-all` runs 80, and `make simulate` thousands.
const SEEDS: u64 = 10;
/// One in this many seeds is run twice.
const TWICE_EVERY: u64 = 10;
/// The property of digests has one seed for this many.
const DIGESTS_EVERY: u64 = 20;
/// The same for viewers of the newest minutes.
const LIVE_EVERY: u64 = 8;
/// The same for the operator's mistakes.
const MISTAKES_EVERY: u64 = 5;
/// With sabotage, one in this many seeds must fail.
const SEEDS_SABOTAGED: u64 = 80;
/// The same for the operator's mistakes, where a bug shows only after certain steps.
const MISTAKES_SABOTAGED: u64 = 60;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, not {text:?}")))
}

fn run_once(seed: u64, sabotage: Option<Sabotage>) -> Result<Outcome, String> {
    caught(|| run(seed, sabotage))
}

/// If two runs of a seed differed, its failures could not be analysed. A busy machine may make one of them differ, as
/// the caches' library does its housekeeping by the real clock; not both of two pairs.
fn run_twice(seed: u64) -> Result<Outcome, String> {
    let (first, second) = (run_once(seed, None)?, run_once(seed, None)?);
    if first.journal == second.journal {
        return Ok(first);
    }
    let (third, fourth) = (run_once(seed, None)?, run_once(seed, None)?);
    let mut lines = third.journal.lines().zip(fourth.journal.lines()).enumerate();
    if let Some(differing) = lines.find(|(_, (third, fourth))| third != fourth) {
        return Err(format!("two runs went two ways: {differing:?}"));
    }
    match third.journal == fourth.journal {
        true => Ok(third),
        false => Err("one run ended before the other".into()),
    }
}

#[test]
fn what_was_acknowledged_is_what_is_queryable_once() {
    if let Some(seed) = number("SEED") {
        let outcome = run(seed, None);
        println!("{}\n{outcome:#?}", outcome.journal);
        return;
    }
    let outcomes = on_all_cores(0..number("SEEDS").unwrap_or(SEEDS), |seed| {
        if seed.is_multiple_of(TWICE_EVERY) { run_twice(seed) } else { run_once(seed, None) }
    });
    let failed: Vec<_> =
        outcomes.iter().filter_map(|(seed, outcome)| Some((seed, outcome.as_ref().err()?))).collect();
    for (seed, message) in &failed {
        eprintln!("rerun with SEED={seed}: {message}");
    }
    assert!(failed.is_empty(), "{} of {} seeds failed", failed.len(), outcomes.len());
    let mut all = Outcome::default();
    for (_, outcome) in &outcomes {
        all.add(outcome.as_ref().expect("none failed"));
    }
    println!("{} seeds: {all:#?}", outcomes.len());
    all.assert_interesting();
}

#[test]
fn live_views_have_each_span_once() {
    let all = 0..number("SEEDS").unwrap_or(SEEDS).div_ceil(LIVE_EVERY);
    let seeds = number("SEED").map_or(all, |seed| seed..seed + 1);

    let mut all = Outcome::default();
    for (seed, outcome) in on_all_cores(seeds, |seed| caught(|| run_plan(Plan::live(seed)))) {
        all.add(&outcome.unwrap_or_else(|message| panic!("rerun with SEED={seed}: {message}")));
    }
    assert!(all.older_answers > 0, "no answer was from rollups alone: {all:?}");
}

#[test]
fn what_was_digested_has_the_same_answers() {
    let all = 0..number("SEEDS").unwrap_or(SEEDS).div_ceil(DIGESTS_EVERY).max(2);
    digests::check(number("SEED").map_or(all, |seed| seed..seed + 1));
}

#[test]
#[ignore = "tests the simulation itself, in the lane `simulation`"]
fn sabotage_is_noticed() {
    for (sabotage, message) in [
        (Sabotage::LogSkipsRecords, "missing"),
        (Sabotage::StoreCheckAlwaysPasses, "was replaced"),
        (Sabotage::IngestersForget, "missing"),
        (Sabotage::IngestersSkipDeleted, "missing"),
        (Sabotage::ReadersSkipDeleted, "missing"),
        (Sabotage::ReplaysSkipRecords, ""),
        (Sabotage::RedactionsMiss, "may be"),
        (Sabotage::RedactionsGoTooFar, "missing"),
        // A file that is not there is a damaged block's: answers lack its spans.
        (Sabotage::TomorrowIsNow, "missing"),
        (Sabotage::StoreForgetsAge, "of no use"),
        (Sabotage::CountsSkipSpans, "spans are missing: Count"),
    ] {
        let notices = |seed| run_once(seed, Some(sabotage)).is_err_and(|failure| failure.contains(message));
        assert!((0..SEEDS_SABOTAGED).any(notices), "nobody noticed {sabotage:?}");
    }
}

#[test]
fn what_was_not_condemned_survives_mistakes() {
    match number("SEED") {
        Some(seed) => println!("{}", mistakes::journal(seed)),
        None => mistakes::check(0..(number("SEEDS").unwrap_or(0) / MISTAKES_EVERY).max(SEEDS)),
    }
}

/// A server crashes, another volume stands in and stores nothing in a partition, and the first returns.
#[test]
fn a_volume_that_returns_keeps_the_spans_of_its_log() {
    mistakes::volumes_take_turns();
}

#[test]
fn a_volume_without_records_repairs_a_damaged_identity() {
    mistakes::identity_is_damaged();
}

#[test]
fn a_seed_of_mistakes_gives_the_same_run() {
    // In this seed, a full volume wakes both partitions at once.
    assert_eq!(mistakes::journal(1), mistakes::journal(1));
}

#[test]
#[ignore = "tests the simulation itself, in the lane `simulation`"]
fn sabotage_of_the_operators_commands_is_noticed() {
    for sabotage in mistakes::Sabotage::ALL {
        let seed = (0..MISTAKES_SABOTAGED).find(|seed| mistakes::notices(*seed, sabotage));
        println!("{sabotage:?} is noticed by seed {seed:?}");
        assert!(seed.is_some(), "nobody noticed {sabotage:?}");
    }
}
