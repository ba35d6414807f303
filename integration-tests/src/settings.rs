//! Every setting of the binary that the tests use, in one place.

use std::net::Ipv4Addr;
use std::path::Path;

/// What one process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// All stages.
    All,
    /// Takes spans in.
    Distributor,
    /// Makes blocks of them.
    Ingester,
    /// Reads blocks.
    Querier,
    /// Speaks the API.
    QueryFrontend,
    /// Merges blocks.
    Compactor,
    /// Counts spans.
    MetricsGenerator,
}

impl Stage {
    /// The argument that chooses it; none for all stages.
    #[must_use]
    pub const fn argument(self) -> Option<&'static str> {
        match self {
            Self::All => None,
            Self::Distributor => Some("distributor"),
            Self::Ingester => Some("ingester"),
            Self::Querier => Some("querier"),
            Self::QueryFrontend => Some("query-frontend"),
            Self::Compactor => Some("compactor"),
            Self::MetricsGenerator => Some("metrics-generator"),
        }
    }

    pub(crate) const fn takes_spans(self) -> bool {
        matches!(self, Self::All | Self::Distributor)
    }
}

/// Where one process listens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ports {
    /// Loopback, or the address of its zone.
    pub(crate) address: Ipv4Addr,
    /// OTLP over gRPC.
    pub(crate) otlp_grpc: u16,
    /// OTLP over HTTP.
    pub(crate) otlp_http: u16,
    /// API, health, metrics.
    pub(crate) http: u16,
    /// Calls between stages.
    pub(crate) grpc: u16,
}

impl Ports {
    /// One of the ports, as `host:port`.
    pub(crate) fn at(&self, port: u16) -> String {
        format!("{}:{port}", self.address)
    }
}

/// The variables that every process gets.
pub(crate) fn base(stage: Stage, ports: &Ports, folder: &Path) -> Vec<(String, String)> {
    let mut all = vec![
        ("VIVACE_DATA_DIR", folder.join("data").display().to_string()),
        ("VIVACE_HTTP_LISTEN", ports.at(ports.http)),
        ("VIVACE_GRPC_LISTEN", ports.at(ports.grpc)),
        ("VIVACE_ADMIN_LISTEN", loopback(0)),
        // The sample's spans are of one day, which is long ago at some time.
        ("VIVACE_COMPACTOR_RETENTION", "0s".to_owned()),
    ];
    if stage.takes_spans() {
        all.push(("VIVACE_DISTRIBUTOR_GRPC_LISTEN", ports.at(ports.otlp_grpc)));
        all.push(("VIVACE_DISTRIBUTOR_HTTP_LISTEN", ports.at(ports.otlp_http)));
    }
    all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Turns off the ports that an embedded process opens by itself, for which processes of tests would compete.
pub(crate) fn without_standard_ports() -> [(String, &'static str); 6] {
    ["ZIPKIN", "JAEGER_GRPC", "JAEGER_HTTP", "JAEGER_COMPACT", "JAEGER_BINARY", "JAEGER_SAMPLING"]
        .map(|port| (format!("VIVACE_DISTRIBUTOR_{port}_LISTEN"), "off"))
}

/// Number of partitions of the spans topic.
pub(crate) const PARTITIONS: &str = "VIVACE_TOPICS_PARTITIONS";

/// Replicas of each partition.
pub(crate) const REPLICATION: &str = "VIVACE_TOPICS_REPLICATION";

/// The zone of a process.
pub(crate) const RACK: &str = "VIVACE_KAFKA_RACK";

/// The memory of a process.
pub(crate) const MEMORY_LIMIT: &str = "VIVACE_MEMORY_LIMIT";

/// Seal the open block at this age.
pub(crate) const BLOCK_AGE_MAX: &str = "VIVACE_INGESTER_BLOCK_AGE_MAX";

/// Keep listed spans in memory for so long.
pub(crate) const RECENT_RETENTION: &str = "VIVACE_INGESTER_RECENT_RETENTION";

/// Address of the Kafka brokers; without it the embedded log is used.
pub(crate) const KAFKA_BROKERS: &str = "VIVACE_KAFKA_BROKERS";

/// A silent member of a consumer group loses its partitions after so long.
pub(crate) const KAFKA_SESSION_TIMEOUT: &str = "VIVACE_KAFKA_SESSION_TIMEOUT";

/// Where blocks and ledger lie; without it in the data folder.
pub(crate) const STORAGE_URL: &str = "VIVACE_STORAGE_URL";

/// The queriers that a query-frontend gives jobs to.
pub(crate) const QUERIERS: &str = "VIVACE_QUERY_FRONTEND_QUERIERS";

/// Folder of the object store below the data folder, when no storage is set.
pub(crate) const STORAGE_FOLDER: &str = "data/store";

/// Name of the topic that takes the spans.
pub const SPANS_TOPIC: &str = "vivace.spans";

/// Where a process fails.
pub(crate) const FAIL_POINTS: &str = "VIVACE_FAIL_POINTS";

/// By which address other stages reach a process.
pub(crate) const ADVERTISE_ADDRESS: &str = "VIVACE_ADVERTISE_ADDRESS";

/// Certificate of a process; with it, all its ports speak TLS.
pub(crate) const TLS_CERTIFICATE_FILE: &str = "VIVACE_TLS_CERTIFICATE_FILE";

/// The CAs that processes trust.
pub(crate) const TLS_CA_FILE: &str = "VIVACE_TLS_CA_FILE";

pub(crate) fn loopback(port: u16) -> String {
    format!("127.0.0.1:{port}")
}
