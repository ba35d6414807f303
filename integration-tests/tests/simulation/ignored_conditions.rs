//! For a part of the run, the store ignores `If-None-Match: *`, as Ceph does while versioning is on.
//! Checks that no ledger entry is replaced. The other invariants check that the pause costs no span.

use std::time::Duration;

use object_store::path::Path;
use rand::RngExt;
use tokio::time::{Instant, sleep};
use vivace_ledger::ledger_folder;
use vivace_storage::CHECK_FOLDER;

use crate::plan::dice;
use crate::sabotage::Sabotage;
use crate::world::World;

/// Longest time from a writer's check of the store to its put: a slow call, and its slow answer.
const CHECK_TO_PUT_MAX: Duration = Duration::from_secs(1);
/// Interval of looking for replaced entries.
const WATCH_EVERY: Duration = Duration::from_millis(100);

/// Injects the fault, if the plan has it. Returns how many files were replaced in spite of a condition.
pub(crate) async fn ignore_conditions(world: &World, storm_end: Instant) -> usize {
    let plan = &world.plan;
    let end = if plan.sabotage == Some(Sabotage::StoreCheckAlwaysPasses) {
        world.store.ignore_conditions_below(&[ledger_folder().as_ref()]);
        storm_end
    } else if plan.ignores_conditions {
        let mut dice = dice(plan.seed, "ignored conditions");
        sleep(plan.storm.mul_f64(dice.random_range(0.1..=0.6))).await;
        begin(world).await;
        storm_end.min(Instant::now() + plan.storm.mul_f64(dice.random_range(0.1..=0.5)))
    } else {
        return 0;
    };

    while Instant::now() < end {
        sleep(WATCH_EVERY).await;
        let replaced = world.store.replaced_files();
        if let Some(entry) = replaced.iter().find(|file| is_entry(file)) {
            world.fail(format_args!("{entry} was replaced"));
        }
    }

    world.journal.note(format_args!("the store honours conditions again"));
    world.store.ignore_conditions_below(&[]);
    world.store.replaced_files().len()
}

/// Spares the puts whose check has already passed. No writer can win that race: see `docs/design/ledger.md`.
async fn begin(world: &World) {
    world.journal.note(format_args!("the store ignores conditions"));
    world.store.ignore_conditions_below(&[CHECK_FOLDER]);

    sleep(CHECK_TO_PUT_MAX).await;
    world.store.ignore_conditions_below(&[""]);
}

fn is_entry(file: &Path) -> bool {
    let number = file.filename().and_then(|name| name.strip_suffix(".json"));
    file.prefix_matches(&ledger_folder()) && number.is_some_and(|number| number.parse::<u64>().is_ok())
}
