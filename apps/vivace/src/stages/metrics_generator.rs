//! The metrics-generator in this process, and its dry run.

use std::future::ready;
use std::sync::Arc;

use anyhow::{Result, bail};
use axum::Router;
use axum::http::{StatusCode, header};
use axum::routing::get;
use futures::FutureExt;
use vivace_memory::{Claim, Demand, Part};
use vivace_metrics_generator::{Dependencies, FAIL_POINTS, Metrics, MetricsGenerator};
use vivace_model::{ByteSize, Clock, Random, SystemClock};
use vivace_operate::FolderRequests;

use super::dry_run_store::open_for_dry_run;
use super::{DryRun, LIMIT, Phase, RunsOn, StageSpec, Wiring, demand};
use crate::settings::Settings;
use crate::{kafka_tokens, overrides};

/// Some 100,000 series, and what is known of the spans of five minutes, at 5,000 a second.
const SERIES: ByteSize = ByteSize::mib(160);
const STATUS_PATH: &str = "/status/metrics-generator";

pub(super) static METRICS_GENERATOR: StageSpec = StageSpec {
    name: "metrics-generator",
    task: "derives metrics from spans and writes them to Prometheus",
    phase: Phase::Store,
    runs_on: RunsOn::Ingest,
    serves_grpc: false,
    reads_spans: true,
    needs_store: true,
    writes_ledger: false,
    fail_points: FAIL_POINTS,
    demands: |settings, _| demands(settings),
    scale: |_, _| {},
    register_metrics: |registry| drop(Metrics::new(registry)),
    preflight: None,
    start: |wiring| ready(start(wiring)).boxed_local(),
    dry_run: Some(DryRun {
        help: "Only print the metrics that the newest spans would produce. Changes nothing",
        run: |settings| dry_run(settings).boxed_local(),
    }),
    status: Some(
        "Shows the lag of a running metrics-generator, and the tenants and labels with the most series",
    ),
};

fn demands(settings: &Settings) -> Vec<Demand> {
    if !settings.metrics_generator.is_on() {
        return Vec::new();
    }
    vec![demand(Part::Series, SERIES, LIMIT, Claim::Guaranteed)]
}

/// Starts it. If all stages run in this process, it is there only if metrics have somewhere to go.
fn start(wiring: &mut Wiring) -> Result<()> {
    let Settings { metrics_generator: config, topics, process, .. } = wiring.settings.clone();
    if !config.is_on() && wiring.stages.len() > 1 {
        let off = "the metrics-generator is off: set VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL\n";
        let pages = std::mem::take(&mut wiring.offers.admin);
        wiring.offers.admin = pages.route(STATUS_PATH, get((StatusCode::CONFLICT, off)));
        return Ok(());
    }
    // In a process with all stages, the others run without the generator.
    let name = METRICS_GENERATOR.name;
    let is_alone = wiring.stages.len() == 1;
    let readiness = if is_alone { wiring.readiness.check(name) } else { wiring.readiness.dependency(name) };
    let dependencies = Dependencies {
        log: Arc::clone(&wiring.log),
        store: Arc::clone(&wiring.store),
        store_folder: vivace_storage::local(&process.storage_url, &process.data_dir),
        clock: Arc::clone(&wiring.clock),
        random: Arc::new(Random::from_system()),
        limits: wiring.limits.clone(),
        memory: Arc::clone(&wiring.memory),
        metrics: Metrics::new(&mut wiring.registry.lock()),
        readiness,
    };
    let generator = MetricsGenerator::new(config, topics, process.multitenancy_enabled, dependencies)?;
    let pages = std::mem::take(&mut wiring.offers.admin);
    wiring.offers.admin = pages.merge(status_page(generator.status()));
    let requests = wiring.embedded.then(|| FolderRequests::reset_series(&wiring.settings.locations()));
    wiring.spawn(&METRICS_GENERATOR, |shutdown| async move {
        let Some(requests) = requests else { return generator.run(shutdown).await };
        let reset = generator.resetter();
        let answer = requests.answer(|_| {
            reset();
            ready(Ok(()))
        });
        tokio::select! {
            biased;
            ended = generator.run(shutdown) => ended,
            () = Box::pin(answer) => unreachable!("it answers until it is dropped"),
        }
    });
    Ok(())
}

/// Shows which tenants and labels take the series.
fn status_page(status: impl Fn() -> String + Clone + Send + Sync + 'static) -> Router {
    let show = move || ready(([(header::CONTENT_TYPE, "application/json")], status()));
    Router::new().route(STATUS_PATH, get(show))
}

/// The series of the newest spans, as Prometheus shows them.
async fn dry_run(settings: &Settings) -> Result<Vec<String>> {
    let log = settings.log();
    if !log.is_kafka() {
        bail!(
            "VIVACE_KAFKA_BROKERS must be set: the embedded log can be read only by the process that has it open"
        );
    }
    let tokens = kafka_tokens::start(&log.kafka)?;
    let log = log.open(&settings.process.data_dir, &vivace_log::Metrics::default(), tokens)?;
    let mut topics = settings.topics.clone();
    topics.partitions = log.describe(&topics.spans).await?.partitions;
    let store = open_for_dry_run(&settings.process)?;
    let (limits, age) =
        (overrides::in_force(settings, store).await?.current(), settings.metrics_generator.start_age);
    Ok(vivace_metrics_generator::dry_run(&log, &topics, limits, SystemClock.now(), age).await?)
}
