//! All settings of the process, read from the environment once.

mod limits;
mod listen;
pub(crate) mod sections;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use reqwest::Url;
use vivace_block::ReaderConfig;
use vivace_disk::DiskLimit;
use vivace_log::{KafkaConfig, LocalConfig, LogConfig, TopicsConfig};
use vivace_memory::{Limit, LimitSource, MemoryConfig};
use vivace_model::{SettingError, settings};
use vivace_operate::installation::Locations;
use vivace_runtime::{AllowedHosts, ConfigError, Environment, ServerOptions, Setting, TelemetryConfig};
use vivace_spans::BlockConfig;
use vivace_storage::CacheConfig;

use self::limits::LimitsConfig;
use crate::access;
use crate::own_traces::OwnTracesConfig;
use crate::tls::TlsConfig;

settings! {
    /// Settings of the process as a whole.
    pub struct ProcessConfig: "VIVACE_" {
        /// Folder of the embedded log, and of blocks and ledger while no storage URL is set. Vivace closes it to other
        /// users.
        data_dir: PathBuf = PathBuf::from("./vivace-data"),
        /// Limit of the data folder, as a size (`50GB`) or a share of its volume (`80%`). The oldest traces are deleted
        /// to keep it. Not with Kafka. Empty: no limit.
        disk_limit: Option<DiskLimit> = None,
        /// Where blocks and ledger are kept: `s3://bucket/prefix`, `gs://…`, `az://…` or `file:///folder`. Credentials
        /// and endpoints come from the usual `AWS_*`, `GOOGLE_*` and `AZURE_*` variables. Empty: a folder in the data
        /// folder.
        storage_url: String = String::new(),
        /// Default IP address of all ports except the admin port. Empty: `127.0.0.1`; a stage that runs as a process
        /// of its own then needs an IP address in the setting of each port.
        listen_ip: Option<IpAddr> = None,
        /// HTTP address for the query API, health and metrics.
        http_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 3200)),
        /// gRPC address for streaming queries and calls between stages.
        grpc_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 9095)),
        /// Address of the admin port. Each process on a machine needs its own.
        admin_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 3210)),
        /// Connections per HTTP, gRPC and admin port. A full port closes its longest idle connection. Health checks
        /// and metrics have a reserve.
        #[unit = "connections"]
        connections_max: usize = ServerOptions::CONNECTIONS_MAX,
        /// Connections per client address and port.
        #[unit = "connections"]
        connections_per_address_max: usize = ServerOptions::CONNECTIONS_PER_ADDRESS_MAX,
        /// The `host:port` at which other stages reach this process. Empty: the address of its gRPC port, with its
        /// host name in place of `0.0.0.0`.
        advertise_address: String = String::new(),
        /// Allowed host names besides IP addresses and local names, against DNS rebinding: `traces.example`,
        /// `*.example` or `*`. Empty: only loopback ports without access control and TLS check names.
        allowed_hosts: Vec<String> = Vec::new(),
        /// Require each request to name its tenant in `X-Scope-OrgID`. Otherwise there is one tenant.
        multitenancy_enabled: bool = false,
        /// YAML file with per-tenant overrides of limits. Empty: no overrides.
        overrides_file: PathBuf = PathBuf::new(),
        /// Reload interval of the overrides file.
        overrides_reload: Duration = Duration::from_secs(10),
        /// How long all stages together may take to finish after SIGTERM.
        shutdown_grace: Duration = Duration::from_secs(45),
        /// For tests only: where this process should fail, as `NAME=ACTION@PASSES;…` with the action `kill`, `stop`,
        /// `error` or `sleep(MILLISECONDS)` and the passes `3`, `3-5`, or none for all: `ingester.uploaded=kill@2`. A
        /// wrong name lists all.
        fail_points: String = String::new(),
    }
}

/// Declares [`Settings`] and reads them: the `Config` of each crate, and its title on the page of settings.
macro_rules! all_settings {
    ($($name:ident: $config:ty = $title:literal,)*) => {
        /// Everything that can be set.
        #[derive(Clone, Debug)]
        pub(crate) struct Settings {
            $(pub(crate) $name: $config,)*
            /// The settings of the ports for which the operator has named no IP address.
            unnamed_ports: BTreeSet<String>,
        }

        impl Settings {
            /// The titles in order, each with the number of its settings.
            const SECTIONS: &[(&str, usize)] = &[$(($title, <$config>::SETTINGS.len()),)*];

            fn read(environment: &mut Environment) -> Result<Self, ConfigError> {
                Ok(Self {
                    unnamed_ports: listen::complete_addresses(environment),
                    $($name: environment.load(<$config>::PREFIX, <$config>::SETTINGS, <$config>::validate)?,)*
                })
            }
        }
    };
}

all_settings! {
    process: ProcessConfig = "Process",
    tls: TlsConfig = "TLS",
    access: vivace_access::Config = "Access",
    limits: LimitsConfig = "Tenant limits",
    memory: MemoryConfig = "Memory",
    telemetry: TelemetryConfig = "Logging",
    own_traces: OwnTracesConfig = "Self-tracing",
    local: LocalConfig = "Embedded log",
    kafka: KafkaConfig = "Kafka",
    topics: TopicsConfig = "Topics",
    block: BlockConfig = "Writing blocks",
    reader: ReaderConfig = "Reading blocks",
    cache: CacheConfig = "Caches of blocks on disk and in memcached",
    distributor: vivace_distributor::Config = "Distributor",
    ingester: vivace_ingester::Config = "Ingester",
    querier: vivace_querier::Config = "Querier",
    query_frontend: vivace_query_frontend::Config = "Query-frontend",
    incidents: vivace_query_frontend::IncidentsConfig = "Incidents",
    compactor: vivace_compactor::Config = "Compactor",
    metrics_generator: vivace_metrics_generator::Config = "Metrics-generator",
}

impl Settings {
    /// Reads all settings, and lists them for `vivace config`.
    ///
    /// # Errors
    /// One line that names the wrong variable.
    pub(crate) fn load(mut environment: Environment) -> Result<(Self, Vec<Setting>), ConfigError> {
        // An empty variable, for example from a script, would put the data wherever the process was started.
        environment.refuse_empty("VIVACE_DATA_DIR")?;
        environment.leave_out(vivace_cli::ENDPOINT_VARIABLE);
        environment.leave_out(vivace_cli::TOKEN_VARIABLE);
        name_by_prefix(&mut environment);
        let mut settings = Self::read(&mut environment)?;
        if environment.value("VIVACE_INGESTER_MEMORY_BYTES_MAX").is_none() {
            settings.grow_ingester_memory();
        }
        settings.agree().map_err(|problem| ConfigError::Invalid {
            prefix: ProcessConfig::PREFIX,
            problem: problem.into(),
        })?;
        Ok((settings, environment.finish()?))
    }

    /// An ingester that seals its blocks early for lack of memory causes more merges. A machine's memory is shared
    /// with other programs, so only a limit of this process counts.
    fn grow_ingester_memory(&mut self) {
        let limit = Limit::detect(self.memory.limit);
        if matches!(limit.source, LimitSource::Setting | LimitSource::Cgroup) {
            let memory = &mut self.ingester.memory_bytes_max;
            memory.0 = memory.0.max(limit.bytes.0 / 3);
        }
    }

    /// The settings of the log.
    pub(crate) fn log(&self) -> LogConfig {
        let Self { local, kafka, topics, .. } = self.clone();
        LogConfig { local, kafka, topics }
    }

    /// Where the data is.
    pub(crate) fn locations(&self) -> Locations {
        Locations {
            data_dir: self.process.data_dir.clone(),
            disk_limit: self.process.disk_limit,
            storage_url: self.process.storage_url.clone(),
            cache_folder: self.cache.disk_folder.clone(),
            log: self.log(),
        }
    }

    /// Where people open the web page.
    pub(crate) fn page_url(&self) -> anyhow::Result<Url> {
        if !self.incidents.page_url.is_empty() {
            // Links leave Vivace, so they have no login and no parameters of the setting.
            let url: Url = self.incidents.page_url.trim().parse()?;
            return Ok(format!("{}{}", url.origin().ascii_serialization(), url.path()).parse()?);
        }

        let listen = self.process.http_listen;
        let scheme = if self.tls.certificate_file.is_some() { "https" } else { "http" };
        let host = if listen.ip().is_loopback() {
            "localhost".to_owned()
        } else {
            vivace_service::public_host(self.tls.certificate_file.as_deref())?.unwrap_or_else(host_name)
        };
        let url = format!("{scheme}://{host}:{}{}/", listen.port(), self.query_frontend.http_api_prefix);
        url.parse().context("set VIVACE_INCIDENTS_PAGE_URL, as the name of this host makes no URL")
    }

    /// Whether there is access control, TLS or multi-tenancy.
    pub(crate) fn restricts_senders(&self) -> bool {
        self.access.is_on() || self.tls.certificate_file.is_some() || self.process.multitenancy_enabled
    }

    /// The hosts that requests may name. A foreign web page has neither credentials nor a name in the certificate.
    pub(crate) fn allowed_hosts(&self) -> Option<AllowedHosts> {
        let ProcessConfig { allowed_hosts, advertise_address, .. } = &self.process;
        let is_protected = self.access.is_on() || self.tls.certificate_file.is_some();
        let advertised = advertise_address.rsplit_once(':').map(|(host, _)| host.to_owned());
        let listed = allowed_hosts.iter().map(|name| name.trim().to_owned());
        let names = listed.chain(advertised).chain([host_name()]).collect();
        let loopback_only = allowed_hosts.is_empty();
        // The image lists `localhost`, which adds no name, only to turn the check on for its ports.
        let has_own_names = allowed_hosts.iter().any(|name| name.trim() != "localhost");
        (has_own_names || !is_protected).then_some(AllowedHosts { names, loopback_only })
    }

    /// The brokers of the external topics; empty if there are none.
    pub(crate) fn foreign_brokers(&self) -> &str {
        let own = self.distributor.topics_brokers.trim();
        if own.is_empty() { self.kafka.brokers.trim() } else { own }
    }

    fn check_external_topics(&self) -> Result<(), String> {
        for topic in self.distributor.topic_names() {
            if self.topics.specs().iter().any(|own| own.name == topic) {
                return Err(format!(
                    "VIVACE_DISTRIBUTOR_TOPICS has {topic}, which Vivace writes itself: send the spans to another topic"
                ));
            }
            if self.foreign_brokers().is_empty() {
                return Err("VIVACE_DISTRIBUTOR_TOPICS needs VIVACE_DISTRIBUTOR_TOPICS_BROKERS".into());
            }
        }
        Ok(())
    }

    /// Checks settings of different parts against each other.
    fn agree(&self) -> Result<(), String> {
        let several = !self.kafka.brokers.trim().is_empty();
        access::check(&self.access, &self.tls, self.process.multitenancy_enabled, several)?;
        if self.restricts_senders() {
            self.distributor.check_restricted().map_err(|error| error.to_string())?;
        }
        self.check_external_topics()?;
        let record = self.distributor.usual_record();
        let (log, variable) = if self.kafka.brokers.trim().is_empty() {
            (self.local.largest_record(), "VIVACE_LOG_RECORD_BYTES_MAX")
        } else {
            (self.kafka.usual_record(), "VIVACE_KAFKA_MESSAGE_BYTES_MAX")
        };
        // Room for headers and the record's own frame.
        if record.0.saturating_add(4096) > log.0 {
            return Err(format!(
                "VIVACE_DISTRIBUTOR_RECORD_BYTES_MAX must be at least 4KiB below {variable}"
            ));
        }
        if self.process.shutdown_grace < self.distributor.shutdown_delay + self.distributor.shutdown_grace {
            return Err(
                "VIVACE_SHUTDOWN_GRACE must not be below what VIVACE_DISTRIBUTOR_SHUTDOWN_* allow".into()
            );
        }
        if self.distributor.overrides_settle < 2 * self.process.overrides_reload {
            return Err(
                "VIVACE_DISTRIBUTOR_OVERRIDES_SETTLE must be at least twice VIVACE_OVERRIDES_RELOAD".into()
            );
        }
        Ok(())
    }
}

/// Sets the default names of topics and groups. The client id gives its name to the group of readers.
fn name_by_prefix(environment: &mut Environment) {
    let Some(prefix) = environment.value("VIVACE_TOPICS_PREFIX") else { return };
    let prefix = prefix.trim().to_owned();
    for (variable, suffix) in [
        ("VIVACE_TOPICS_SPANS", ".spans"),
        ("VIVACE_TOPICS_LEDGER", ".ledger"),
        ("VIVACE_TOPICS_OWNERS", ".owners"),
        ("VIVACE_TOPICS_REJECTED", ".rejected"),
        ("VIVACE_TOPICS_USAGE", ".usage"),
        ("VIVACE_INGESTER_GROUP", "-ingester"),
        ("VIVACE_COMPACTOR_GROUP", "-compactor"),
        ("VIVACE_METRICS_GENERATOR_GROUP", "-metrics-generator"),
        ("VIVACE_DISTRIBUTOR_TOPICS_GROUP", "-distributor"),
        ("VIVACE_KAFKA_CLIENT_ID", ""),
    ] {
        environment.set_default(variable, format!("{prefix}{suffix}"));
    }
}

impl ProcessConfig {
    fn validate(&self) -> Result<(), SettingError> {
        if self.shutdown_grace.is_zero() {
            return Err("VIVACE_SHUTDOWN_GRACE must be more than zero".into());
        }
        vivace_storage::check_url(&self.storage_url)?;
        if self.overrides_reload.is_zero() {
            return Err("VIVACE_OVERRIDES_RELOAD must be more than zero".into());
        }
        if self.connections_max == 0 || self.connections_per_address_max == 0 {
            return Err(
                "VIVACE_CONNECTIONS_MAX and VIVACE_CONNECTIONS_PER_ADDRESS_MAX must be at least one".into()
            );
        }
        if let Some(wrong) = self.allowed_hosts.iter().find(|name| !AllowedHosts::is_pattern(name.trim())) {
            return Err(format!(
                "VIVACE_ALLOWED_HOSTS has {wrong:?}, which is not a host name without scheme and port"
            )
            .into());
        }
        if !self.advertise_address.is_empty() && !self.advertise_address.contains(':') {
            return Err("VIVACE_ADVERTISE_ADDRESS must be host:port".into());
        }
        Ok(())
    }

    /// Options for connections to the ports that are no stage's own; `common` has those of all ports.
    pub(crate) fn server(&self, common: ServerOptions) -> ServerOptions {
        ServerOptions {
            connections_max: self.connections_max,
            connections_per_address_max: self.connections_per_address_max,
            // What remains of the grace period after the stages have finished.
            grace: self.shutdown_grace,
            ..common
        }
    }

    /// Address by which other processes reach this one.
    pub(crate) fn advertised(&self) -> String {
        if !self.advertise_address.is_empty() {
            return self.advertise_address.clone();
        }
        let port = self.grpc_listen.port();
        if !self.grpc_listen.ip().is_unspecified() {
            return self.grpc_listen.to_string();
        }
        format!("{}:{port}", host_name())
    }
}

pub(crate) fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    if name.trim().is_empty() { "localhost" } else { name.trim() }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_image_checks_host_names_unless_it_has_access_control() {
        let variables =
            include_str!("../../../Containerfile").split_whitespace().filter_map(|word| word.split_once('='));
        let image = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let (mut settings, _) = Settings::load(Environment::new(image)).unwrap();
        assert!(settings.process.http_listen.ip().is_unspecified());
        assert!(settings.allowed_hosts().is_some_and(|hosts| !hosts.loopback_only));

        settings.access.modes = vec![vivace_access::Mode::Tokens];
        assert!(settings.allowed_hosts().is_none());
        settings.process.allowed_hosts.push("traces.example".into());
        assert!(settings.allowed_hosts().is_some());
    }

    #[test]
    fn the_prefix_names_all_topics_and_groups_that_have_no_name_of_their_own() {
        let variables = [("VIVACE_TOPICS_PREFIX", "blue"), ("VIVACE_TOPICS_USAGE", "rates")];
        let variables = variables.map(|(name, value)| (name.into(), value.into()));
        let (settings, _) = Settings::load(Environment::new(Vec::from(variables))).unwrap();

        let topics = settings.topics.specs().map(|spec| spec.name);
        assert_eq!(topics, ["blue.spans", "blue.ledger", "blue.owners", "blue.rejected", "rates"]);
        assert_eq!(settings.ingester.group, "blue-ingester");
        assert_eq!(settings.compactor.group, "blue-compactor");
        assert_eq!(settings.metrics_generator.group, "blue-metrics-generator");
        assert_eq!(settings.distributor.topics_group, "blue-distributor");
        assert_eq!(settings.kafka.client_id, "blue");
    }
}
