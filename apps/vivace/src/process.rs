//! Wires one process: its stages, what they share, and the order of start and stop.

use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;

use anyhow::{Result, bail};
use axum::http::StatusCode;
use tokio::runtime::Handle;
use tracing::{info, warn};
use vivace_access::{Access, Port};
use vivace_commands::{make_folders_private, require_writable};
use vivace_distributor::{Receiver, SenderRefusals};
use vivace_ledger::LedgerMemory;
use vivace_memory::{Governor, MemoryCollector};
use vivace_model::SystemClock;
use vivace_proto::owners::LOCAL_ADDRESS;
use vivace_query_frontend::web_pages;
use vivace_runtime::{
    AdminState, ConnectionMetrics, Dependency, FailPoint, GrpcClient, Listener, LogWriter, OwnTraces,
    Readiness, Server, ServerOptions, SharedRegistry, Supervisor, Tls, arm_fail_points, new_registry,
    shutdown_signal, traced,
};
use vivace_storage::STORE_READ;

use crate::early_ports::{EarlyPorts, StageRoutes};
use crate::freed_pages::FreedPages;
use crate::overrides::{LimitSources, status_pages};
use crate::servers::Ports;
use crate::settings::{ProcessConfig, Settings};
use crate::stages::{Offers, Phase, STAGES, Stages, Wiring, names};
use crate::start::OpenLog;
use crate::start_gates::StartGates;
use crate::status::{monitor, receivers};
use crate::store_check::open_stores;
use crate::version::BUILD;
use crate::wrong_port::WrongPort;
use crate::{access, demo, disk, memory, port_memory, servers, start, start_checks, tempo_leftovers};

/// Arguments of a process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) settings: Settings,
    /// The settings as `vivace config` prints them.
    pub(crate) list: String,
    pub(crate) stages: Stages,
    /// Also sends the traces of a small shop.
    pub(crate) demo: bool,
    /// The runtime of queries and compaction. They cannot block ingest, health and metrics, which have their own.
    pub(crate) queries: Handle,
    pub(crate) log_writer: LogWriter,
    /// None: they are off.
    pub(crate) own_traces: Option<OwnTraces>,
}

impl Process {
    /// Runs until SIGTERM or SIGINT, or until something fails.
    pub(crate) async fn run(self) -> Result<()> {
        let Self { settings, list, stages, demo, queries, log_writer, own_traces } = self;
        check(&settings, stages, demo)?;
        require_writable(&settings.locations())?;
        make_folders_private(&settings.locations());
        let (mut settings, memory) = fit_to_limits(settings, stages)?;
        let mut supervisor = Supervisor::new(settings.process.shutdown_grace);
        let readiness = Readiness::new(supervisor.draining());
        let registry = registry(&memory, &log_writer, &mut supervisor);
        send_own_traces(own_traces, &readiness, &registry, &mut supervisor);
        monitor_metrics(&readiness, &registry, &mut supervisor);
        // Open the ports first: if one is in use, the start should fail before anything else happens.
        let early = EarlyPorts::open(&settings.process)?;
        let grpc = listen_grpc(&settings, stages)?;
        preflight(&settings, stages).await?;
        let (ports, client) =
            secure(&settings, stages, &readiness, &registry, &memory, &mut supervisor).await?;
        let (http, starting) = (early.http.local_addr()?, readiness.check("start"));
        let state = AdminState {
            registry: Arc::clone(&registry),
            readiness: readiness.clone(),
            build: BUILD,
            settings: list.into(),
        };
        let routes = early.serve(&settings.process, &ports, state, &mut supervisor);
        let [store, queries_store] = open_stores(&settings, &readiness, &registry, &mut supervisor)?;
        let limit_sources = Arc::new(LimitSources::open(&settings, Arc::clone(&store))?);
        let mut signal = pin!(shutdown_signal());
        let opening = async {
            let has_answered = start_checks::before_log(&mut settings, stages, &store).await?;
            let log =
                start::open_log(&mut settings, stages, &registry, &readiness, &starting, &mut supervisor);
            anyhow::Ok((has_answered, log.await?))
        };
        let (has_answered, OpenLog { log, room, partitions, written_partitions }) = tokio::select! {
            biased;
            () = &mut signal => return Ok(()),
            opened = Box::pin(opening) => opened?,
        };
        let embedded = !settings.log().is_kafka();
        let address = if embedded { LOCAL_ADDRESS.to_owned() } else { settings.process.advertised() };
        let ledger_metrics = vivace_ledger::Metrics::new(&mut registry.lock());
        let mut wiring = Wiring {
            settings,
            stages,
            supervisor,
            ledger_memory: LedgerMemory::new(&memory),
            ledger_metrics,
            memory,
            room,
            log,
            partitions,
            written_partitions,
            store,
            queries_store,
            clock: Arc::new(SystemClock),
            registry,
            readiness,
            limits: limit_sources.limits(),
            limit_sources,
            ports,
            client,
            embedded,
            address,
            queries,
            gates: StartGates::default(),
            offers: Offers::default(),
        };
        start_stages(&mut wiring, has_answered).await?;
        let supervisor =
            Box::pin(serve_offers(wiring, http, grpc, demo.then_some(log_writer), &routes)).await;
        starting.ready();
        supervisor.run_until(signal).await?;
        info!("stopped");
        Ok(())
    }
}

/// Checks the settings against what runs, and arms the fail points that they name.
fn check(settings: &Settings, stages: Stages, demo: bool) -> Result<()> {
    if !settings.log().is_kafka() && stages.len() < STAGES.len() {
        bail!("VIVACE_KAFKA_BROKERS must be set to run a stage as a process of its own");
    }
    if settings.process.storage_url.is_empty() && stages.len() < STAGES.len() {
        bail!(
            "VIVACE_STORAGE_URL must be set to run a stage as a process of its own: all stages need the same bucket, or folder"
        );
    }
    if let [stage] = stages {
        settings.require_named_ports(stage.serves_grpc, stage.phase == Phase::Intake)?;
    }
    if settings.log().is_kafka() && stages.iter().any(|stage| stage.serves_grpc) {
        settings.require_reachable()?;
    }
    if demo && (settings.tls.certificate_file.is_some() || settings.access.is_on()) {
        bail!(
            "the demo's shop sends in plain text and without credentials: unset VIVACE_TLS_CERTIFICATE_FILE and VIVACE_ACCESS_MODES"
        );
    }
    Ok(arm_fail_points(&settings.process.fail_points, &fail_points())?)
}

/// Reads certificates and credentials, and keeps them up to date. Returns what servers and clients need of them.
async fn secure(
    settings: &Settings,
    stages: Stages,
    readiness: &Readiness,
    registry: &SharedRegistry,
    memory: &Arc<Governor>,
    supervisor: &mut Supervisor,
) -> Result<(Ports, GrpcClient)> {
    let has_peers = settings.log().is_kafka() && stages.iter().any(|stage| stage.serves_grpc);
    let tls = settings.tls.open(has_peers)?;
    let access = open_access(settings, readiness).await?;
    access.report_provider_to(readiness, &mut registry.lock());
    let client = GrpcClient::new(tls.clone()).with_token(settings.access.internal_token.reveal())?;
    let ports = common(settings, &tls, &access, registry, memory);

    // Until all ports are closed: requests wait for the keys of tokens that it reads.
    supervisor.spawn_ordered(Phase::Report as u8, "access", |shutdown| access.follow(shutdown));
    supervisor.spawn("certificates", |shutdown| tls.follow(shutdown));
    Ok((ports, client))
}

async fn preflight(settings: &Settings, stages: Stages) -> Result<()> {
    for preflight in stages.iter().filter_map(|stage| stage.preflight) {
        preflight(settings).await?;
    }
    Ok(())
}

/// Logs what starts, and fits its settings to the limits of memory and disk.
fn fit_to_limits(settings: Settings, stages: Stages) -> Result<(Settings, Arc<Governor>)> {
    announce(&settings);
    let (mut settings, memory) = memory::share_out(settings, stages);
    memory::announce(&memory);
    disk::fit_settings(&mut settings)?;
    Ok((settings, memory))
}

/// Logs what starts.
fn announce(settings: &Settings) {
    let version = BUILD.summary();
    let ProcessConfig { storage_url, data_dir, .. } = &settings.process;
    if storage_url.is_empty() {
        info!("Vivace {version} starts, with its data in {}", data_dir.display());
    } else {
        info!("Vivace {version} starts, with blocks and ledger in {storage_url}");
    }

    let uses_data_dir = storage_url.is_empty() || !settings.log().is_kafka();
    if uses_data_dir && let Some(warning) = tempo_leftovers::unused_volume("/".as_ref(), data_dir) {
        warn!("{warning}");
    }
}

/// The fail points of all stages, and of the store.
fn fail_points() -> Vec<&'static FailPoint> {
    STAGES.iter().flat_map(|stage| stage.fail_points).copied().chain([&STORE_READ]).collect()
}

async fn open_access(settings: &Settings, readiness: &Readiness) -> Result<Access> {
    let Settings { access: config, tls, process, query_frontend, .. } = settings;
    let access =
        access::open(config, tls, process.multitenancy_enabled, &query_frontend.http_api_prefix).await?;
    if config.is_on() {
        access.report_to(readiness.dependency("credentials"));
    }
    Ok(access)
}

/// What all ports have in common.
fn common(
    settings: &Settings,
    tls: &Tls,
    access: &Access,
    registry: &SharedRegistry,
    memory: &Arc<Governor>,
) -> Ports {
    let mut registry = registry.lock();
    tls.register(&mut registry);
    access.register(&mut registry);
    let hosts = settings.allowed_hosts();
    let refusals = SenderRefusals::default();
    Ports {
        metrics: ConnectionMetrics::new(&mut registry),
        options: ServerOptions {
            pool: port_memory::connection_pool(memory),
            hosts,
            tls: tls.clone(),
            // The distributor replaces it on its own ports.
            observer: Some(Arc::new(WrongPort { refusals: refusals.clone(), clock: Arc::new(SystemClock) })),
            ..ServerOptions::default()
        },
        access: access.clone(),
        pages: web_pages(&settings.query_frontend),
        refusals,
    }
}

/// Opens the gRPC port, if a stage needs it.
fn listen_grpc(settings: &Settings, stages: Stages) -> Result<Option<Listener>> {
    if !stages.iter().any(|stage| stage.serves_grpc) {
        return Ok(None);
    }
    Ok(Some(servers::listen(settings.process.grpc_listen, "VIVACE_GRPC_LISTEN")?))
}

/// Metrics of the process as a whole.
fn registry(memory: &Arc<Governor>, log_writer: &LogWriter, supervisor: &mut Supervisor) -> SharedRegistry {
    let registry = new_registry(&BUILD);
    let collector = MemoryCollector::new(Arc::clone(memory), memory::allocator_stats);
    registry.lock().register_collector(Box::new(collector));
    log_writer.register(&mut registry.lock());
    FreedPages::new(memory, &registry).spawn(supervisor);
    registry
}

/// Reports the critical conditions that the metrics of this process show.
fn monitor_metrics(readiness: &Readiness, registry: &SharedRegistry, supervisor: &mut Supervisor) {
    let monitor = monitor::run(Arc::clone(registry), readiness.clone(), Arc::new(SystemClock));
    supervisor.spawn_ordered(Phase::Serve as u8, "monitor", |shutdown| async move {
        shutdown.run_until_cancelled(monitor).await;
        Ok::<_, Infallible>(())
    });
}

/// Sends self-traces, if they are on, until everything else has stopped.
fn send_own_traces(
    own_traces: Option<OwnTraces>,
    readiness: &Readiness,
    registry: &SharedRegistry,
    supervisor: &mut Supervisor,
) {
    let Some(own_traces) = own_traces else { return };
    let (name, metric) = ("receiver of self-traces", "own_traces");
    let mut registry = registry.lock();
    own_traces.register(&mut registry);
    let receiver = Dependency::new(name, metric, readiness.dependency(metric), &mut registry);
    let send = |shutdown| own_traces.run(receiver, shutdown);
    supervisor.spawn_ordered(Phase::Report as u8, "self-traces", send);
}

/// Builds the stages, and lets them begin after the last step that can fail.
async fn start_stages(wiring: &mut Wiring, has_store_answered: bool) -> Result<()> {
    let (sources, every) = (Arc::clone(&wiring.limit_sources), wiring.settings.process.overrides_reload);
    sources.register(&mut wiring.registry.lock(), &wiring.readiness);
    sources.look().await;
    wiring.supervisor.spawn("overrides", move |shutdown| sources.follow(every, shutdown));

    wiring.start().await?;
    share_claims(wiring).await;
    Box::pin(start_checks::before_gates(wiring, has_store_answered)).await?;
    disk::start(wiring).await?;
    wiring.gates.started.open();
    Ok(())
}

/// Lets a process at which people sign in remember which claims they need, before it answers any of them.
async fn share_claims(wiring: &mut Wiring) {
    if wiring.offers.api.is_some()
        && let Some(follow) = wiring.ports.access.share_claims(Arc::clone(&wiring.store)).await
    {
        wiring.supervisor.spawn("claims", |shutdown| async move {
            shutdown.run_until_cancelled(Box::pin(follow)).await;
            Ok::<_, Infallible>(())
        });
    }
}

/// Serves what the stages offer. A demo also prints what to look at.
async fn serve_offers(
    wiring: Wiring,
    http: SocketAddr,
    grpc: Option<Listener>,
    demo: Option<LogWriter>,
    routes: &StageRoutes,
) -> Supervisor {
    let page = page_address(&wiring, http);
    log_endpoints(&wiring, http, &page);
    let Wiring { settings, mut supervisor, clock, ports, queries, offers, limits, .. } = wiring;
    let otlp = offers.otlp.map(|otlp| [otlp.grpc.port(), otlp.http.port()]);
    let wrong_port = WrongPort { refusals: ports.refusals.clone(), clock: Arc::clone(&clock) };
    if let (Some(say), Some(otlp)) = (demo, offers.otlp) {
        supervisor.spawn_ordered(Phase::Intake as u8, "demo", move |shutdown| {
            demo::run(otlp.grpc, page, clock, say, shutdown)
        });
    }
    if let Some(listener) = grpc {
        let options = settings.process.server(ports.guarded(Port::Grpc)).for_bursts();
        let router = wrong_port.advise(servers::grpc_router(offers.grpc).await, otlp);
        let server = Server::new("grpc", listener, router, options, ports.metrics);
        // This port serves only queries, so it uses their runtime.
        let serve = |shutdown| servers::serve(server, shutdown);
        supervisor.spawn_on(&queries, Phase::Serve as u8, "grpc", serve);
    }
    let api =
        offers.api.map(|api| api.merge(receivers::routes(&settings.query_frontend.http_api_prefix, otlp)));
    let elsewhere = (StatusCode::NOT_FOUND, no_such_path(&settings, api.is_some()));
    let login = api.as_ref().map(|_| ports.access.login_route()).unwrap_or_default();
    let all = api.unwrap_or_default().layered(traced).merge(offers.pages).merge(login);
    routes.http.set(wrong_port.advise(ports.access.serve(all).fallback(elsewhere), otlp));
    routes.admin.set(offers.admin.merge(status_pages(limits)));
    supervisor
}

/// What the HTTP port says about a path that it does not have.
fn no_such_path(settings: &Settings, has_api: bool) -> String {
    let prefix = &settings.query_frontend.http_api_prefix;
    match has_api {
        true => format!(
            "no such path: the web page is at {prefix}/, the query API below {prefix}/api, Jaeger's below \
             {prefix}/jaeger/api\n"
        ),
        false => "no such path: the web page and the query API are those of a query-frontend\n".to_owned(),
    }
}

/// The address of the web UI and of the query API, for somebody at this machine; without a slash at its end.
fn page_address(wiring: &Wiring, http: SocketAddr) -> String {
    let scheme = if wiring.ports.options.tls.is_on() { "https" } else { "http" };
    let is_local = http.ip().is_unspecified() || http.ip() == Ipv4Addr::LOCALHOST;
    let host = if is_local { format!("localhost:{}", http.port()) } else { http.to_string() };
    format!("{scheme}://{host}{}", wiring.settings.query_frontend.http_api_prefix)
}

/// Logs where the process can be reached.
fn log_endpoints(wiring: &Wiring, http: SocketAddr, page: &str) {
    if wiring.offers.api.is_some() {
        info!("look at traces: {page}/");
    }
    let Some(otlp) = wiring.offers.otlp else {
        let address = wiring.stages.iter().any(|stage| stage.serves_grpc).then_some(&wiring.address);
        info!(http = %http, address, stages = names(wiring.stages).trim(), "started");
        return;
    };
    let (grpc_port, http_port) = (otlp.grpc.port(), otlp.http.port());
    info!("send spans by OTLP: gRPC to port {grpc_port}, HTTP to port {http_port} at /v1/traces");
    log_other_receivers(&wiring.offers.receivers);
    if wiring.offers.api.is_some() {
        info!("in Grafana: add a Tempo data source with the URL {page}");
        info!("for Jaeger's clients, such as Kiali: the URL {page}/jaeger");
        if wiring.settings.query_frontend.mcp_enabled {
            info!("for agents: the MCP server {page}/api/mcp");
        }
    }
    if http.ip().is_loopback() {
        info!("only this machine can connect: VIVACE_LISTEN_IP=0.0.0.0 lets others in");
    }
}

/// Logs the open ports of Zipkin and Jaeger, in one line.
fn log_other_receivers(open: &[(Receiver, SocketAddr)]) {
    let zipkin = [(Receiver::Zipkin, "port")];
    let jaeger = [
        (Receiver::JaegerGrpc, "gRPC"),
        (Receiver::JaegerHttp, "HTTP"),
        (Receiver::JaegerCompact, "UDP"),
        (Receiver::JaegerBinary, "binary UDP"),
        (Receiver::JaegerSampling, "sampling"),
    ];
    let port = |(receiver, name): &(Receiver, &str)| {
        let (_, address) = open.iter().find(|(open, _)| open == receiver)?;
        Some(format!("{name} {}", address.port()))
    };
    let of_sender = |(sender, receivers): (&str, &[_])| {
        let ports: Vec<_> = receivers.iter().filter_map(port).collect();
        (!ports.is_empty()).then(|| format!("by {sender}: {}", ports.join(", ")))
    };
    let senders: Vec<_> =
        [("Zipkin", &zipkin[..]), ("Jaeger", &jaeger)].into_iter().filter_map(of_sender).collect();
    if !senders.is_empty() {
        info!("or {}", senders.join("; "));
    }
}
