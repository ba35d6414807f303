//! The query-frontend in this process.

use std::convert::Infallible;
use std::future::ready;
use std::mem::take;
use std::sync::Arc;

use futures::FutureExt;
use tokio::sync::watch;
use vivace_disk::DiskState;
use vivace_ledger::ViewKeeper;
use vivace_memory::{Claim, Demand, Part};
use vivace_operate::FolderRequests;
use vivace_query::Engine;
use vivace_query_frontend::{Dependencies, IncidentMetrics, Metrics, QueryFrontend};
use vivace_runtime::serve_on_runtime;

use super::metrics_generator::METRICS_GENERATOR;
use super::{GROUPS, LEDGER, LIMIT, Phase, RunsOn, StageSpec, Wiring, demand, names, scale_all};
use crate::settings::Settings;
use crate::status::{self, Observed};
use crate::version::BUILD;
use crate::{openapi, overrides};

pub(super) static QUERY_FRONTEND: StageSpec = StageSpec {
    name: "query-frontend",
    task: "serves the query API",
    phase: Phase::Answer,
    runs_on: RunsOn::Queries,
    serves_grpc: true,
    reads_spans: false,
    needs_store: true,
    writes_ledger: false,
    fail_points: &[],
    demands: |settings, _| demands(settings),
    scale: |settings, shares| {
        let config = &mut settings.query_frontend;
        let sizes = [
            &mut config.bytes_in_flight_max,
            &mut config.trace_bytes_max,
            &mut config.answer_bytes_max,
            &mut config.result_cache_bytes,
        ];
        scale_all(sizes, shares, Claim::Elastic);
    },
    register_metrics: |registry| {
        drop((vivace_query::Metrics::new(registry), Metrics::new(registry), IncidentMetrics::new(registry)));
    },
    preflight: Some(|settings| ready(try_files(settings)).boxed_local()),
    start: |wiring| ready(start(wiring)).boxed_local(),
    dry_run: None,
    status: None,
};

fn demands(settings: &Settings) -> Vec<Demand> {
    let config = &settings.query_frontend;
    let (answers, cache) = (config.bytes_in_flight_max, config.result_cache_bytes);
    vec![
        demand(Part::Answers, answers, "VIVACE_QUERY_FRONTEND_BYTES_IN_FLIGHT_MAX", Claim::Elastic),
        demand(Part::Groups, GROUPS, LIMIT, Claim::Elastic),
        demand(Part::Caches, cache, "VIVACE_QUERY_FRONTEND_RESULT_CACHE_BYTES", Claim::Elastic),
        Demand { part: Part::Histories, ..LEDGER },
        LEDGER,
    ]
}

fn try_files(settings: &Settings) -> anyhow::Result<()> {
    let config = &settings.query_frontend;
    vivace_query::check_history_files(config)?;
    vivace_query_frontend::LlmMapping::load(&config.llm_file).map(drop).map_err(anyhow::Error::new)
}

fn watch_incidents(wiring: &mut Wiring, frontend: &QueryFrontend) -> anyhow::Result<()> {
    let config = wiring.settings.incidents.clone();
    if !config.watch {
        return Ok(());
    }

    let metrics = IncidentMetrics::new(&mut wiring.registry.lock());
    let watcher = frontend.watcher(config, wiring.settings.page_url()?, metrics, &wiring.readiness)?;
    wiring.spawn(&QUERY_FRONTEND, |shutdown| async move {
        shutdown.run_until_cancelled(Box::pin(watcher.run())).await;
        Ok::<_, Infallible>(())
    });
    Ok(())
}

fn report_damage(wiring: &mut Wiring, frontend: QueryFrontend) {
    let check = wiring.readiness.dependency("damaged-files");
    wiring.spawn(&QUERY_FRONTEND, |shutdown| async move {
        shutdown.run_until_cancelled(frontend.report_damage(check)).await;
        Ok::<_, Infallible>(())
    });
}

fn watch_damaged_blocks(wiring: &mut Wiring, engine: Arc<Engine>) {
    let report = wiring.readiness.dependency("blocks");
    wiring.spawn(&QUERY_FRONTEND, |shutdown| async move {
        shutdown.run_until_cancelled(Box::pin(engine.watch_damaged_blocks(report))).await;
        Ok::<_, Infallible>(())
    });
}

/// Lets answers say what the disk limit has deleted.
async fn follow_deletions(mut reports: watch::Receiver<Option<DiskState>>, engine: Arc<Engine>) {
    reports.mark_changed();
    while reports.changed().await.is_ok() {
        for (tenant, until) in reports.borrow().iter().flat_map(DiskState::deletions) {
            engine.record_deletion(tenant, until);
        }
    }
}

fn start(wiring: &mut Wiring) -> anyhow::Result<()> {
    let Settings { query_frontend, topics, process, .. } = wiring.settings.clone();
    let stages = wiring.stages;
    let store = Arc::clone(&wiring.queries_store);
    let clock = Arc::clone(&wiring.clock);
    let views = ViewKeeper::with_metrics(
        store,
        &topics.spans,
        topics.partitions,
        clock,
        wiring.ledger_metrics.clone(),
    )
    .with_memory(wiring.ledger_memory.clone());
    let dependencies = vivace_query::Dependencies {
        views: views.clone(),
        log: Arc::clone(&wiring.log),
        partitions: wiring.partitions.clone(),
        ledger_topic: topics.ledger,
        limits: wiring.limits.clone(),
        querier: wiring.offers.querier.clone(),
        client: wiring.client.clone(),
        clock: Arc::clone(&wiring.clock),
        multitenancy_enabled: process.multitenancy_enabled,
        memory: Arc::clone(&wiring.memory),
        metrics: vivace_query::Metrics::new(&mut wiring.registry.lock()),
    };

    // The answers for agents link to the page, as the messages of incidents do.
    let mut incidents = wiring.settings.incidents.clone();
    if query_frontend.mcp_enabled {
        incidents.page_url = wiring.settings.page_url()?.into();
    }

    let frontend = QueryFrontend::new(Dependencies {
        store: Arc::clone(&wiring.queries_store),
        incidents,
        build: BUILD,
        llm_mapping: vivace_query_frontend::LlmMapping::load(&query_frontend.llm_file)?,
        services: Arc::new(move || names(stages)),
        metrics: Metrics::new(&mut wiring.registry.lock()),
        engine: Engine::new(query_frontend, dependencies),
    });
    let overrides = overrides::routes(&wiring.settings, Arc::clone(&wiring.limit_sources))
        .layered(|routes| wiring.gates.store_checked.guard(routes));
    let runs = |name: &&str| *name != METRICS_GENERATOR.name || wiring.settings.metrics_generator.is_on();
    let observed = Observed {
        frontend: frontend.clone(),
        disk: wiring.offers.disk.subscribe(),
        refusals: wiring.ports.refusals.clone(),
        store: Arc::clone(&wiring.queries_store),
        stages: stages.iter().map(|stage| stage.name).filter(runs).collect(),
        partitions: wiring.partitions.clone(),
        log: Arc::clone(&wiring.log),
        registry: Arc::clone(&wiring.registry),
        readiness: wiring.readiness.clone(),
        client: wiring.client.clone(),
        clock: Arc::clone(&wiring.clock),
    };
    let status = status::routes(&wiring.settings, observed);
    let document = frontend.document_route(openapi::operations());
    let api = frontend.routes().merge(status).merge(document);
    let api = api.layered(|api| serve_on_runtime(wiring.queries.clone(), api));
    let prefix = &wiring.settings.query_frontend.http_api_prefix;
    wiring.offers.api = Some(api.merge(overrides));
    wiring.offers.pages = take(&mut wiring.offers.pages).merge(vivace_web::routes(prefix));
    wiring.offers.grpc.add_service(frontend.streaming_server());
    wiring.offers.grpc.add_service(frontend.jaeger_server());
    watch_incidents(wiring, &frontend)?;
    report_damage(wiring, frontend.clone());
    watch_damaged_blocks(wiring, frontend.engine());

    let ready = wiring.readiness.check(QUERY_FRONTEND.name);
    let requests =
        (!wiring.settings.log().is_kafka()).then(|| FolderRequests::refresh(&wiring.settings.locations()));
    let deletions = follow_deletions(wiring.offers.disk.subscribe(), frontend.engine());
    wiring.spawn(&QUERY_FRONTEND, |shutdown| async move {
        let answer = async {
            if let Some(requests) = &requests {
                let refresh = |_| async { views.refresh_all().await.map(drop).map_err(Into::into) };
                shutdown.run_until_cancelled(requests.answer(refresh)).await;
            }
        };
        let deletions = shutdown.run_until_cancelled(deletions);
        tokio::join!(frontend.engine().run(ready, shutdown.clone()), Box::pin(answer), deletions).0
    });
    Ok(())
}
