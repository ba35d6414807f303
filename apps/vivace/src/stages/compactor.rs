//! The compactor in this process, and its dry run.

mod no_log;

use std::future::ready;
use std::sync::Arc;

use anyhow::Result;
use futures::FutureExt;
use object_store::ObjectStore;
use vivace_compactor::{Compactor, Dependencies, FAIL_POINTS, Metrics, Random, StoreClock};
use vivace_log::SharedLog;
use vivace_memory::{Claim, Demand, Governor, Part};
use vivace_model::{ByteSize, Limits, SystemClock};
use vivace_runtime::Watched;

use self::no_log::NoLog;
use super::dry_run_store::open_for_dry_run;
use super::{DryRun, LEDGER, LIMIT, Phase, RunsOn, StageSpec, Wiring, demand};
use crate::last_backup::{self, BackupMetrics};
use crate::overrides;
use crate::settings::Settings;

/// A merge: its inputs as they are stored, and what is decoded of them.
const MERGE_INPUTS: ByteSize = ByteSize::mib(480);
/// A merge's output: a row group, and the parts of the file that wait to be uploaded.
const MERGE_OUTPUT: ByteSize = ByteSize::mib(64);

pub(crate) static COMPACTOR: StageSpec = StageSpec {
    name: "compactor",
    task: "merges blocks and deletes expired data",
    phase: Phase::Store,
    runs_on: RunsOn::Queries,
    serves_grpc: false,
    reads_spans: false,
    needs_store: true,
    writes_ledger: true,
    fail_points: FAIL_POINTS,
    demands: |settings, _| demands(settings),
    scale: |_, _| {},
    register_metrics: |registry| drop(Metrics::new(registry)),
    preflight: None,
    start: |wiring| ready(start(wiring)).boxed_local(),
    dry_run: Some(DryRun {
        help: "Only print what would be merged, expired and deleted now. Changes nothing, needs no Kafka",
        run: |settings| dry_run(settings).boxed_local(),
    }),
    status: None,
};

fn demands(settings: &Settings) -> Vec<Demand> {
    let merges = settings.compactor.merges_max as u64;
    vec![
        demand(Part::Decode, ByteSize(MERGE_INPUTS.0 * merges), LIMIT, Claim::Elastic),
        demand(Part::Encode, ByteSize(MERGE_OUTPUT.0 * merges), LIMIT, Claim::Elastic),
        LEDGER,
    ]
}

fn start(wiring: &mut Wiring) -> Result<()> {
    let dependencies = Dependencies {
        memory: Arc::clone(&wiring.memory),
        room: wiring.room.clone(),
        metrics: Metrics::new(&mut wiring.registry.lock()),
        ledger_metrics: wiring.ledger_metrics.clone(),
        ledger_memory: wiring.ledger_memory.clone(),
        ..dependencies(&wiring.settings, &wiring.log, &wiring.queries_store, &wiring.limits)
    };
    let compactor = compactor(&wiring.settings, dependencies)?;
    let ready = wiring.readiness.check(COMPACTOR.name);
    wiring.spawn(&COMPACTOR, |shutdown| compactor.run(ready, shutdown));

    let is_local = vivace_storage::is_local(&wiring.settings.process.storage_url);
    let metrics = BackupMetrics::new(&mut wiring.registry.lock());
    let follow = last_backup::follow(Arc::clone(&wiring.store), is_local, metrics);
    wiring.supervisor.spawn("last-backup", |shutdown| async move {
        shutdown.run_until_cancelled(follow).await;
        anyhow::Ok(())
    });
    Ok(())
}

/// Dependencies that share nothing else with the process.
fn dependencies(
    settings: &Settings,
    log: &SharedLog,
    store: &Arc<dyn ObjectStore>,
    limits: &Watched<Limits>,
) -> Dependencies {
    Dependencies {
        log: Arc::clone(log),
        store: Arc::clone(store),
        store_clock: if vivace_storage::is_local(&settings.process.storage_url) {
            StoreClock::Ours
        } else {
            StoreClock::Own
        },
        clock: Arc::new(SystemClock),
        random: Arc::new(Random::from_system()),
        memory: Governor::unlimited(),
        limits: limits.clone(),
        metrics: Metrics::default(),
        room: vivace_disk::Room::default(),
        ledger_metrics: vivace_ledger::Metrics::default(),
        ledger_memory: vivace_ledger::LedgerMemory::default(),
    }
}

fn compactor(settings: &Settings, dependencies: Dependencies) -> Result<Compactor> {
    let (config, block, topics) = (&settings.compactor, &settings.block, &settings.topics);
    Ok(Compactor::new(config.clone(), block.clone(), topics.clone(), dependencies)?)
}

/// What a compactor would do now, by what lies in the store.
async fn dry_run(settings: &Settings) -> Result<Vec<String>> {
    let store = open_for_dry_run(&settings.process)?;
    let log: SharedLog = Arc::new(NoLog);
    let limits = overrides::in_force(settings, Arc::clone(&store)).await?;
    Ok(compactor(settings, dependencies(settings, &log, &store, &limits))?.dry_run().await?)
}
