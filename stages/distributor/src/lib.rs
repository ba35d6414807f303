//! The distributor receives spans and appends records to the log.
//! Owns: the ports of OTLP, Zipkin and Jaeger, reading external topics, tenancy, limits of requests in
//! progress, when a sender gets its acknowledgement.
//! Does not own: the content of spans (they are split by partition without decoding), how the log makes them durable.
//! Guarantee: a sender gets an OK only after all spans of the request are durable in the log. Any other response says
//! whether to retry.

mod admission;
mod body;
mod bucket;
mod config;
mod encoding;
mod error;
mod exchange;
mod external_topic;
mod fail_points;
mod format;
mod grpc;
mod handover;
mod hold;
mod http;
mod intake;
mod listen;
mod metrics;
mod misdirected;
mod ports;
mod rates;
mod refusals;
mod report;
mod request_memory;
mod rpc;
mod sampling;
mod shards;
mod topics;
mod trace_sizes;
mod udp;
mod usage;

use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tracing::info;
use vivace_disk::Room;
use vivace_log::SharedLog;
use vivace_memory::Governor;
use vivace_model::{Clock, Limits, Random};
use vivace_otlp::foreign::Foreign;
use vivace_runtime::{ConnectionMetrics, LogThrottle, Readiness, Server, ServerOptions, Watched, traced};

pub use config::Config;
pub use error::DistributorError;
pub use fail_points::FAIL_POINTS;
pub use listen::{AutoPorts, Listen, Receiver};
pub use metrics::Metrics;
pub use ports::try_ports;
pub use refusals::{RefusalCause, RefusalExample, RefusalTally, SenderRefusals};
pub use usage::UsageMetrics;

use crate::exchange::Exchange;
use crate::format::Format;
use crate::handover::{LayoutTopic, follow_layouts, inherit_layouts};
use crate::intake::Intake;
use crate::ports::{Port, Socket};
use crate::shards::Agreement;
use crate::topics::{Source, TopicConsumer};
use crate::udp::UdpPort;

/// The stage, before its ports are open.
#[derive(Debug)]
pub struct Distributor {
    intake: Intake,
    connections: ConnectionMetrics,
    process: ServerOptions,
    exchange: Option<Exchange>,
    layout_topic: Option<String>,
    auto: AutoPorts,
    source: Option<Source>,
}

impl Distributor {
    /// A distributor that appends to `topic`, which has that many partitions and was passed to
    /// [`Log::ensure_topic`](vivace_log::Log::ensure_topic).
    #[must_use]
    pub fn new(config: Config, log: SharedLog, topic: String, partitions: u32, metrics: Metrics) -> Self {
        let intake = Intake::new(config, log, topic, partitions, metrics);
        let (connections, process) = (ConnectionMetrics::default(), ServerOptions::default());
        Self {
            intake,
            connections,
            process,
            exchange: None,
            layout_topic: None,
            auto: AutoPorts::None,
            source: None,
        }
    }

    /// Sets the metrics of connections, and what these ports have in common with others of the process: encryption, the
    /// guard, and the pool of connections.
    #[must_use]
    pub fn connections(mut self, metrics: ConnectionMetrics, process: ServerOptions) -> Self {
        self.connections = metrics;
        self.process = process;
        self
    }

    /// Sets which of the ports that are set to `auto` are opened. By default none is.
    #[must_use]
    pub const fn auto_ports(mut self, auto: AutoPorts) -> Self {
        self.auto = auto;
        self
    }

    /// Sets the log that has the topics of [`Config::topics`], and where their state is shown.
    #[must_use]
    pub fn external_log(mut self, log: SharedLog, readiness: Readiness, random: Random) -> Self {
        self.source = Some(Source { log, readiness, random: Arc::new(random) });
        self
    }

    /// Sets whether requests must name their tenant in `X-Scope-OrgID`. By default the header is ignored and there is
    /// one tenant.
    #[must_use]
    pub const fn multitenancy(mut self, enabled: bool) -> Self {
        self.intake.multitenancy_enabled = enabled;
        self
    }

    /// Sets the limits of tenants. By default traces are sharded over all partitions.
    #[must_use]
    pub fn limits(mut self, limits: Watched<Limits>) -> Self {
        self.intake.limits = limits;
        self
    }

    /// Sets the room in the data folder, of which it tells `vivace import`. By default there is no limit.
    #[must_use]
    pub fn room(mut self, room: Room) -> Self {
        self.intake.room = room;
        self
    }

    /// Sets the topic on which distributors share global rates and agree on shards; it has one partition, and was
    /// passed to [`Log::ensure_topic`](vivace_log::Log::ensure_topic). Without it, this distributor is the only one.
    #[must_use]
    pub fn usage_topic(mut self, topic: String, random: &Random) -> Self {
        let (log, rates) = (self.intake.log(), Arc::clone(&self.intake.limiter.rates));
        self.exchange =
            Some(Exchange::new(log, topic, rates, random, self.intake.metrics.rates_stale.clone()));
        self
    }

    /// Sets the topic on which distributors tell each other how spans are sharded; it is the usage topic.
    /// Without it, a request that is retried after a restart goes by the new partitions and shards.
    #[must_use]
    pub fn layout_topic(mut self, topic: String) -> Self {
        self.layout_topic = Some(topic);
        self
    }

    /// Sets where usage by attributes is counted.
    #[must_use]
    pub fn usage_metrics(mut self, usage: UsageMetrics) -> Self {
        self.intake.usage = usage;
        self
    }

    /// Sets where refusals of senders are recorded.
    #[must_use]
    pub fn refusals(mut self, refusals: SenderRefusals) -> Self {
        self.intake.refusals = refusals;
        self
    }

    /// Sets the governor that request memory is reserved from. By default there is a separate one of the configured
    /// size.
    #[must_use]
    pub fn memory(mut self, memory: Arc<Governor>) -> Self {
        self.intake.memory = memory;
        self
    }

    /// Sets where the number of partitions comes from, if it can change.
    #[must_use]
    pub fn partitions(mut self, partitions: watch::Receiver<u32>) -> Self {
        self.intake.partitions = partitions;
        self
    }

    /// Sets the clock that tells the age of spans. By default it is that of the system.
    #[must_use]
    pub fn clock(mut self, clock: Arc<dyn Clock>) -> Self {
        self.intake.clock = clock;
        self
    }

    /// Opens the ports.
    ///
    /// # Errors
    /// [`DistributorError::Config`] if a setting is wrong, [`DistributorError::Listen`] if a port cannot be opened.
    pub async fn bind(self) -> Result<BoundDistributor, DistributorError> {
        let Self { mut intake, connections, process, exchange, layout_topic, auto, source } = self;
        intake.config.validate().map_err(DistributorError::Config)?;
        let topics =
            intake.config.external_topics().map_err(|problem| DistributorError::Config(problem.into()))?;
        let usage_topic = exchange.as_ref().map(|exchange| &exchange.topic).or(layout_topic.as_ref());
        let agreement = match usage_topic.filter(|_| intake.multitenancy_enabled) {
            Some(topic) => Some(Box::pin(join_agreement(&mut intake, topic)).await),
            None => None,
        };
        let layout_topic = layout_topic.map(|name| LayoutTopic { name, is_shared: exchange.is_some() });
        if let Some(topic) = &layout_topic {
            Box::pin(inherit_layouts(&intake, topic)).await;
        }
        let ports = ports::open(&intake.config, auto)?;
        let largest = intake.config.largest_request();
        if largest < intake.config.request_bytes_max {
            info!(
                bytes = largest.0,
                "memory limits requests to less than VIVACE_DISTRIBUTOR_REQUEST_BYTES_MAX; for larger ones raise \
                 VIVACE_DISTRIBUTOR_INFLIGHT_BYTES_MAX or the memory of the process"
            );
        }
        let intake = Arc::new(intake);
        let mut options = intake.config.server(process);
        options.observer = Some(Arc::<Intake>::clone(&intake));
        let consumers = match source {
            Some(source) => TopicConsumer::all(&intake, &source, topics),
            None if topics.is_empty() => Vec::new(),
            None => return Err(DistributorError::Config("VIVACE_DISTRIBUTOR_TOPICS needs brokers".into())),
        };
        Ok(BoundDistributor {
            intake,
            connections,
            options,
            exchange,
            layout_topic,
            agreement,
            ports,
            consumers,
        })
    }

    /// Opens the ports and serves them until `shutdown`.
    ///
    /// # Errors
    /// [`DistributorError`] as from [`Self::bind`] and [`BoundDistributor::run`].
    pub async fn run(self, shutdown: CancellationToken) -> Result<(), DistributorError> {
        self.bind().await?.run(shutdown).await
    }
}

/// Gives the intake the automatic shards that the other distributors use.
async fn join_agreement(intake: &mut Intake, usage_topic: &str) -> Agreement {
    let agreement = Agreement {
        shards: Arc::clone(intake.shards.get_or_insert_default()),
        log: intake.log(),
        spans_topic: intake.topic.clone(),
        usage_topic: usage_topic.to_owned(),
        partitions: intake.partitions.clone(),
        clock: Arc::clone(&intake.clock),
        metrics: intake.metrics.clone(),
        warnings: LogThrottle::every_hour(),
    };
    agreement.join().await;
    agreement
}

/// A distributor with open ports; senders can connect and are served once it runs.
#[derive(Debug)]
pub struct BoundDistributor {
    intake: Arc<Intake>,
    connections: ConnectionMetrics,
    options: ServerOptions,
    exchange: Option<Exchange>,
    layout_topic: Option<LayoutTopic>,
    agreement: Option<Agreement>,
    ports: Vec<Port>,
    consumers: Vec<Arc<TopicConsumer>>,
}

impl BoundDistributor {
    /// The open ports.
    pub fn addresses(&self) -> impl Iterator<Item = (Receiver, SocketAddr)> {
        self.ports.iter().map(|port| (port.receiver, port.address))
    }

    /// Address of OTLP over gRPC.
    #[must_use]
    pub fn grpc_address(&self) -> SocketAddr {
        self.otlp_address(Receiver::OtlpGrpc)
    }

    /// Address of OTLP over HTTP.
    #[must_use]
    pub fn http_address(&self) -> SocketAddr {
        self.otlp_address(Receiver::OtlpHttp)
    }

    fn otlp_address(&self, receiver: Receiver) -> SocketAddr {
        self.ports.iter().find(|port| port.receiver == receiver).expect("OTLP cannot be off").address
    }

    /// Serves until `shutdown`, then finishes running requests.
    ///
    /// # Errors
    /// [`DistributorError::Server`] if a server stops by itself.
    pub fn run(mut self, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), DistributorError>> {
        let agreement = self.agreement.take();
        let serving = Box::pin(self.serve(shutdown));
        match agreement {
            Some(agreement) => Box::pin(async move { agreement.run_during(serving).await }),
            None => serving,
        }
    }

    async fn serve(self, shutdown: CancellationToken) -> Result<(), DistributorError> {
        let Self { intake, connections, options, exchange, layout_topic, ports, consumers, .. } = self;
        let config = &intake.config;
        let listeners = ports.iter().filter(|port| !port.receiver.is_udp());
        let open = listeners.map(|port| connections.open(port.receiver.name()));
        intake.metrics.connections.0.get_or_init(|| open.collect());
        let mut health = HealthReporter::new();
        for service in grpc::SERVICES {
            health.set_service_status(service, ServingStatus::Serving).await;
        }

        let stop = CancellationToken::new();
        let mut servers = JoinSet::new();
        for Port { receiver, socket, .. } in ports {
            let intake = Arc::clone(&intake);
            match socket {
                Socket::Tcp(listener) => {
                    let router = http::router(intake, receiver, health.clone());
                    let server = Server::new(
                        receiver.name(),
                        listener,
                        traced(router),
                        options.clone(),
                        connections.clone(),
                    );
                    servers.spawn(server.run(stop.clone()));
                }
                Socket::Udp(sockets) => {
                    let is_compact = receiver == Receiver::JaegerCompact;
                    let format =
                        if is_compact { Foreign::JaegerAgentCompact } else { Foreign::JaegerAgentBinary };
                    servers.spawn(UdpPort::new(intake, sockets, Format::Foreign(format)).run(stop.clone()));
                }
            }
        }
        let follower = Arc::clone(&intake);
        let stopping = stop.clone();
        servers.spawn(async move {
            stopping.run_until_cancelled(follow_layouts(&follower, layout_topic.as_ref())).await;
        });
        for consumer in consumers {
            // No load balancer has to notice first.
            servers.spawn(consumer.run(shutdown.clone()));
        }
        let exchange = async {
            match exchange {
                Some(exchange) => exchange.run().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            Some(Err(panicked)) = servers.join_next() => return Err(DistributorError::Server(panicked)),
            never = exchange => match never {},
        }
        info!("distributor finishes running requests");
        for service in grpc::SERVICES {
            health.set_service_status(service, ServingStatus::NotServing).await;
        }
        sleep(config.shutdown_delay).await;
        stop.cancel();
        // Health watchers have been notified. Ends their streams, which would keep connections open.
        for service in grpc::SERVICES {
            health.clear_service_status(service).await;
        }
        while let Some(ended) = servers.join_next().await {
            ended.map_err(DistributorError::Server)?;
        }
        Ok(())
    }
}
