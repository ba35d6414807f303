//! The ingester in this process.

use std::future::ready;
use std::sync::Arc;

use anyhow::Result;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use vivace_cli::PartlyDone;
use vivace_ingester::{Dependencies, FAIL_POINTS, Ingester, Metrics, Random};
use vivace_memory::{Claim, Demand, Limit, Part};
use vivace_model::{ByteSize, counted};
use vivace_operate::{FolderRequests, LogPurge};
use vivace_proto::internal::recent_server::RecentServer;
use vivace_runtime::BoxError;
use vivace_storage::redactions::RedactedTraces;

use super::{LEDGER, LIMIT, Phase, RunsOn, StageSpec, Wiring, demand, scale_all};
use crate::settings::Settings;

/// Sealing and encoding of a set of blocks of 150,000 common spans: two at a time, or one for each processor as long as
/// they take no more than one part in so many of the limit.
const SEALING: ByteSize = ByteSize::mib(80);
const SEALING_ONE_IN: u64 = 8;
/// What an ingester answers queries with.
const ANSWERS: ByteSize = ByteSize::mib(40);

pub(crate) static INGESTER: StageSpec = StageSpec {
    name: "ingester",
    task: "stores records in blocks and serves recent data",
    phase: Phase::Store,
    runs_on: RunsOn::Ingest,
    serves_grpc: true,
    reads_spans: true,
    needs_store: true,
    writes_ledger: true,
    fail_points: FAIL_POINTS,
    demands,
    scale: |settings, shares| {
        let config = &mut settings.ingester;
        scale_all([&mut config.memory_bytes_max], shares, Claim::Guaranteed);
        // Keep the constraints between the stage's settings (see `validate`).
        let fetch_max = ByteSize(config.memory_bytes_max.0 / 4);
        config.fetch_bytes_max = config.fetch_bytes_max.min(fetch_max);
    },
    register_metrics: |registry| drop(Metrics::new(registry)),
    preflight: None,
    start: |wiring| ready(start(wiring)).boxed_local(),
    dry_run: None,
    status: None,
};

fn demands(settings: &Settings, limit: Limit) -> Vec<Demand> {
    let recent = settings.ingester.memory_bytes_max;
    vec![
        demand(Part::Recent, recent, "VIVACE_INGESTER_MEMORY_BYTES_MAX", Claim::Guaranteed),
        demand(Part::Encode, sealing(limit), LIMIT, Claim::Guaranteed),
        demand(Part::Answers, ANSWERS, LIMIT, Claim::Elastic),
        LEDGER,
    ]
}

fn sealing(limit: Limit) -> ByteSize {
    let processors = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    let most = (limit.bytes.0 / SEALING_ONE_IN).max(2 * SEALING.0);
    ByteSize((processors.max(2) * SEALING.0).min(most))
}

fn start(wiring: &mut Wiring) -> Result<()> {
    let dependencies = {
        let mut registry = wiring.registry.lock();
        Dependencies {
            log: Arc::clone(&wiring.log),
            store: Arc::clone(&wiring.store),
            clock: Arc::clone(&wiring.clock),
            random: Arc::new(Random::from_system()),
            memory: Arc::clone(&wiring.memory),
            room: wiring.room.clone(),
            metrics: Metrics::new(&mut registry),
            ledger_metrics: wiring.ledger_metrics.clone(),
            ledger_memory: wiring.ledger_memory.clone(),
        }
    };
    let Settings { ingester, block, topics, .. } = wiring.settings.clone();
    let ready = wiring.readiness.check(INGESTER.name);
    let ingester = Ingester::new(ingester, block, topics, dependencies, wiring.address.clone(), ready)?;
    if wiring.stages.iter().any(|stage| stage.name != INGESTER.name) {
        ingester.share_process();
    }

    let recent = ingester.recent();
    if !wiring.embedded {
        wiring.offers.grpc.add_service(RecentServer::from_arc(Arc::clone(&recent)));
    }
    wiring.offers.recent = Some(recent);

    if wiring.embedded {
        let answer = answer_redactions(wiring, ingester.flusher());
        wiring.spawn(&INGESTER, |shutdown| run_without_successor(ingester, answer, shutdown));
    } else {
        wiring.spawn(&INGESTER, |shutdown| ingester.run(shutdown));
    }

    Ok(())
}

/// Does what `vivace redact` cannot do while this process has the embedded log. It runs until it is dropped.
fn answer_redactions(wiring: &Wiring, flush: impl Fn() + Send + Sync + 'static) -> BoxFuture<'static, ()> {
    let locations = wiring.settings.locations();
    let log = Arc::clone(&wiring.log);
    let group = wiring.settings.ingester.group.clone();

    Box::pin(async move {
        let flush = |_| {
            flush();
            ready(Ok(()))
        };
        let purge = |traces: Vec<u8>| {
            let purge = LogPurge { log: &*log, topics: &locations.log.topics, ingester_group: &group };
            async move { Ok(purge.run(&RedactedTraces::decode(&traces)?).await?) }
        };
        let flushes = FolderRequests::flush(&locations);
        let purges = FolderRequests::purge_log(&locations);
        tokio::join!(flushes.answer(flush), purges.answer(purge));
    })
}

/// On Kafka, the next owner of a partition stores what a shutdown leaves. The embedded log has no other reader, so the
/// operator must learn that the data folder is still needed.
async fn run_without_successor(
    ingester: Ingester,
    answer: BoxFuture<'static, ()>,
    shutdown: CancellationToken,
) -> Result<(), BoxError> {
    let undrained = ingester.undrained();
    tokio::select! {
        biased;
        ended = ingester.run(shutdown) => ended?,
        () = answer => unreachable!("it answers until it is dropped"),
    }

    match undrained.count() {
        0 => Ok(()),
        partitions => Err(Box::new(PartlyDone(format!(
            "stopped without storing the newest spans of {}. They are only in the log of the data folder, and the \
             next start stores them",
            counted(partitions, "partition")
        )))),
    }
}
