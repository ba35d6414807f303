//! Scaling: ingesters are started and stopped under load, on a real broker and S3 server, with 16 partitions. Counts
//! the partitions that move, and measures how long each was without fresh data: the longest time from the
//! acknowledgement of a marker span until it is found. Results may be late but never wrong.
//!
//! `VIVACE_SCALING=long` runs the steps of `bench/reports/scaling.md` with default settings, and
//! `VIVACE_SCALING_PAGE` names the page for the table; by default it goes from one ingester to two and back.

mod markers;
mod owners;
mod run;
mod table;

use std::time::Duration;

use vivace_integration_tests::{bounded, publish_table};

use crate::scaling::run::{Form, Move, Run};

/// For one step, and for the start and the end of a run.
const STEP_LIMIT: Duration = Duration::from_secs(120);
/// Longest allowed delay of a marker on any machine. `make scaling` measures the real figure.
const DELAY_MAX: Duration = Duration::from_secs(20);
/// The same for an ingester that is stopped.
const HANDOVER_MAX: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn ingesters_come_and_go_and_answers_stay_exact() {
    let long = std::env::var("VIVACE_SCALING").is_ok_and(|form| form == "long");
    let form = if long { Form::LONG } else { Form::SHORT };
    let limit = STEP_LIMIT * u32::try_from(form.steps.len() + 2).expect("few steps");
    bounded(limit, Box::pin(take(form))).await;
}

async fn take(form: Form) {
    let mut run = Run::start(form).await.expect("the cluster starts");
    let calm = run.calm().await.expect("answers are right while nothing happens");
    let mut moves = Vec::new();
    for step in form.steps {
        let moved = run.step(*step).await.unwrap_or_else(|error| panic!("{step:?}: {error:#}"));
        eprintln!("scaling: {moved:.2?}");
        moves.push(moved);
    }
    let exact = run.finish().await.expect("what is stored is what was acknowledged");
    let text = table::text(&form, &calm, &moves, &exact);
    eprintln!("{text}");
    if let Ok(page) = std::env::var("VIVACE_SCALING_PAGE") {
        publish_table(&page, &text).expect("the page can be written");
    }
    for moved in &moves {
        check(moved, form.partitions as usize);
    }
    assert!(exact.counts > 0 && exact.tally.counts > 0, "nothing was counted: {exact:?}");
}

fn check(moved: &Move, partitions: usize) {
    // Half of them, from one ingester to two and back; the more ingesters, the fewer.
    let fair = partitions / moved.ingesters.0.max(moved.ingesters.1);
    assert!((fair..=partitions).contains(&moved.changed.len()), "as many move as must: {moved:?}");
    assert!(moved.worst() < DELAY_MAX, "{moved:?}");
    assert!(moved.handovers.iter().all(|took| *took < HANDOVER_MAX), "{moved:?}");
}
