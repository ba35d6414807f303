//! Settings of the distributor.

use std::net::SocketAddr;
use std::time::Duration;

use vivace_model::{ByteSize, SettingError, TenantId, settings};
use vivace_runtime::{ServerOptions, WebPages, is_origin_pattern};

use crate::external_topic::ExternalTopic;
use crate::listen::{AutoPorts, Listen, Receiver};

settings! {
    /// Settings of the distributor.
    pub struct Config: "VIVACE_DISTRIBUTOR_" {
        /// Address for OTLP over gRPC. It takes HTTP, too.
        grpc_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 4317)),
        /// Address for OTLP over HTTP. It takes gRPC, too.
        http_listen: SocketAddr = SocketAddr::from(([127, 0, 0, 1], 4318)),
        /// Address for Zipkin, or `off`. `auto`: port 9411, if free, at the IP address of OTLP over HTTP if that is
        /// loopback or `VIVACE_LISTEN_IP`; otherwise, and on Kafka, off.
        zipkin_listen: Listen = Listen::Auto,
        /// Address for Jaeger over gRPC, or `off`. `auto`: like Zipkin, port 14250.
        jaeger_grpc_listen: Listen = Listen::Auto,
        /// Address for Jaeger's thrift over HTTP, or `off`. `auto`: like Zipkin, port 14268.
        jaeger_http_listen: Listen = Listen::Auto,
        /// Address for Jaeger's compact thrift over UDP, or `off`. `auto`: like Zipkin, port 6831, but off with
        /// access control, TLS or multi-tenancy.
        jaeger_compact_listen: Listen = Listen::Auto,
        /// Address for Jaeger's binary thrift over UDP, or `off`. `auto`: like compact thrift, port 6832.
        jaeger_binary_listen: Listen = Listen::Auto,
        /// Tenant of all UDP packets, which have no credentials. With access control, TLS or multi-tenancy, a UDP port
        /// needs it; without multi-tenancy, set `single-tenant`.
        jaeger_udp_tenant: Option<TenantId> = None,
        /// Address for Jaeger's remote sampling, or `off`. `auto`: like Zipkin, port 5778.
        jaeger_sampling_listen: Listen = Listen::Auto,
        /// Sampling probability that Jaeger clients get by remote sampling, from 0 to 1.
        jaeger_sampling_probability: f64 = 1.0,
        /// External Kafka topics with spans, as `otlp_spans,jaeger-spans=jaeger_proto`. The encodings are
        /// `otlp_proto` (default), `otlp_json`, `jaeger_proto`, `jaeger_json`, `zipkin_proto`, `zipkin_json` and
        /// `zipkin_thrift`. Empty: none.
        topics: Vec<String> = Vec::new(),
        /// Brokers of the external topics. Empty: VIVACE_KAFKA_BROKERS. TLS and SASL are those of VIVACE_KAFKA_*.
        topics_brokers: String = String::new(),
        /// Consumer group that reads the external topics. A new group starts at the oldest record.
        topics_group: String = "vivace-distributor".into(),
        /// With multi-tenancy, the tenant of records in external topics without a header `X-Scope-OrgID`. Empty: such
        /// records are skipped.
        topics_tenant: Option<TenantId> = None,
        /// Origins from which browsers may send spans: `https://shop.example`, `https://*.shop.example` or `*`.
        cors_origins: Vec<String> = Vec::new(),
        /// Largest request, compressed or decompressed; at most a third of the memory for requests.
        request_bytes_max: ByteSize = ByteSize::mib(64),
        /// Largest record; larger spans are rejected. Keep it below the log's limit. Empty: 900 KiB, or for a single
        /// span that limit, up to 20 MiB.
        record_bytes_max: Option<ByteSize> = None,
        /// Memory for requests in progress; beyond it, senders must retry. Queries in the same process may borrow two
        /// thirds.
        inflight_bytes_max: ByteSize = ByteSize::mib(200),
        /// Connections per port. A full port closes its longest idle connection; if none is idle, new ones wait.
        #[unit = "connections"]
        connections_max: usize = ServerOptions::CONNECTIONS_MAX,
        /// Connections per client address and port. Raise it behind a load balancer that hides addresses.
        #[unit = "connections"]
        connections_per_address_max: usize = ServerOptions::CONNECTIONS_PER_ADDRESS_MAX,
        /// Timeout for receiving a request.
        receive_timeout: Duration = Duration::from_secs(30),
        /// Timeout for making a request durable in the log.
        append_timeout: Duration = Duration::from_secs(30),
        /// On Kafka, the longest time that a request of a batching sender waits to fill a batch; at most 1s. `0s`
        /// acknowledges soonest, but costs bytes and CPU time.
        hold_max: Duration = Duration::from_millis(250),
        /// Retry delay that refused senders are given.
        retry_delay: Duration = Duration::from_secs(5),
        /// Delay before changed overrides for sharding are applied, so that all query-frontends know them first.
        overrides_settle: Duration = Duration::from_mins(2),
        /// Ask senders to reconnect at this age of their connection (±10%), so that they discover new distributors.
        connection_age_max: Duration = Duration::from_mins(5),
        /// Interval of keepalive pings on idle HTTP/2 connections.
        keepalive_interval: Duration = Duration::from_secs(30),
        /// Timeout of a keepalive ping.
        keepalive_timeout: Duration = Duration::from_secs(20),
        /// How long to accept connections after reporting "not serving" to load balancers.
        shutdown_delay: Duration = Duration::ZERO,
        /// Time for running requests to finish at shutdown.
        shutdown_grace: Duration = Duration::from_secs(20),
    }
}

/// Flow-control window of an HTTP/2 connection: larger than most requests.
const HTTP2_WINDOW: u32 = 1 << 20;
/// Largest HTTP/2 frame for the first senders of a port. Most requests fit into one, which avoids copying: frames of
/// the default 16 KiB must be joined. Below the window of a connection (1 MiB), so that no sender can use more memory.
const HTTP2_FRAME_MAX: u32 = 256 * 1024;
/// Memory of a usual request as a multiple of its size: compressed data, the decoder's window and plain data at the
/// same time, then plain data, plan and records.
const REQUEST_COPIES_MAX: u64 = 3;
/// Upper limit of `hold_max`. A hold uses up part of Kafka's delivery timeout, and of the sender's.
const HOLD_LIMIT: Duration = Duration::from_secs(1);

impl Config {
    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// One line for the user, naming the variable.
    pub fn validate(&self) -> Result<(), SettingError> {
        let wrong = |field: &str, why: &str| Err(SettingError::new(Self::PREFIX, field, why));
        if !(1..=u64::from(u32::MAX)).contains(&self.request_bytes_max.0) {
            return wrong("REQUEST_BYTES_MAX", "must be at least one byte and below 4GiB");
        }
        if !self.cors_origins.iter().all(|origin| is_origin_pattern(origin)) {
            return wrong("CORS_ORIGINS", "must be a list of origins, such as https://shop.example, or *");
        }
        if !(0.0..=1.0).contains(&self.jaeger_sampling_probability) {
            return wrong("JAEGER_SAMPLING_PROBABILITY", "must be from 0 to 1");
        }
        if let Err(why) = self.external_topics() {
            return wrong("TOPICS", &why);
        }
        if self.usual_record().0 == 0 {
            return wrong("RECORD_BYTES_MAX", "must be at least one byte");
        }
        if self.largest_request().0 == 0 {
            return wrong("INFLIGHT_BYTES_MAX", "must be enough for a request");
        }
        if self.hold_max > HOLD_LIMIT {
            return wrong("HOLD_MAX", "must be at most 1s, or requests would time out");
        }
        if self.connections_max == 0 {
            return wrong("CONNECTIONS_MAX", "must be at least one");
        }
        if self.connections_per_address_max == 0 {
            return wrong("CONNECTIONS_PER_ADDRESS_MAX", "must be at least one");
        }
        for (field, value) in [
            ("RECEIVE_TIMEOUT", self.receive_timeout),
            ("APPEND_TIMEOUT", self.append_timeout),
            ("CONNECTION_AGE_MAX", self.connection_age_max),
            ("KEEPALIVE_INTERVAL", self.keepalive_interval),
            ("KEEPALIVE_TIMEOUT", self.keepalive_timeout),
        ] {
            if value.is_zero() {
                return wrong(field, "must be more than zero");
            }
        }
        Ok(())
    }

    /// Checks the UDP ports of a process that has access control, TLS or multi-tenancy, all of which they bypass.
    ///
    /// # Errors
    /// One line for the user, naming the variables.
    pub fn check_restricted(&self) -> Result<(), SettingError> {
        match self.ports(AutoPorts::None).find(|(receiver, _)| receiver.is_udp()) {
            Some((receiver, _)) if self.jaeger_udp_tenant.is_none() => Err(format!(
                "{} lets everybody who reaches it send spans, without credentials, TLS or a tenant: set it to off, or \
                 allow that by VIVACE_DISTRIBUTOR_JAEGER_UDP_TENANT (single-tenant, if multi-tenancy is off)",
                receiver.setting()
            )
            .into()),
            _ => Ok(()),
        }
    }

    /// The ports that are not off.
    pub(crate) fn ports(&self, auto: AutoPorts) -> impl Iterator<Item = (Receiver, Listen)> {
        let all = [
            (Receiver::OtlpGrpc, Listen::At(self.grpc_listen)),
            (Receiver::OtlpHttp, Listen::At(self.http_listen)),
            (Receiver::Zipkin, self.zipkin_listen),
            (Receiver::JaegerGrpc, self.jaeger_grpc_listen),
            (Receiver::JaegerHttp, self.jaeger_http_listen),
            (Receiver::JaegerCompact, self.jaeger_compact_listen),
            (Receiver::JaegerBinary, self.jaeger_binary_listen),
            (Receiver::JaegerSampling, self.jaeger_sampling_listen),
        ];
        all.into_iter().filter(move |(receiver, listen)| match listen {
            Listen::Auto => auto.include(*receiver),
            Listen::Off => false,
            Listen::At(_) => true,
        })
    }

    /// Names of the external topics; none if their setting is wrong.
    #[must_use]
    pub fn topic_names(&self) -> Vec<String> {
        self.external_topics().into_iter().flatten().map(|topic| topic.name).collect()
    }

    pub(crate) fn external_topics(&self) -> Result<Vec<ExternalTopic>, String> {
        let mut topics: Vec<ExternalTopic> = Vec::new();
        for text in self.topics.iter().filter(|text| !text.trim().is_empty()) {
            let topic: ExternalTopic = text.parse()?;
            if topics.iter().any(|other| other.name == topic.name) {
                return Err(format!("has {} twice", topic.name));
            }
            topics.push(topic);
        }
        Ok(topics)
    }

    /// The largest record of several spans.
    #[must_use]
    pub fn usual_record(&self) -> ByteSize {
        self.record_bytes_max.unwrap_or(ByteSize::kib(900))
    }

    /// Options of the connections; `process` has those of all ports of the process.
    pub(crate) fn server(&self, process: ServerOptions) -> ServerOptions {
        ServerOptions {
            connections_max: self.connections_max,
            connections_per_address_max: self.connections_per_address_max,
            age_max: Some(self.connection_age_max),
            grace: self.shutdown_grace,
            keepalive_interval: self.keepalive_interval,
            keepalive_timeout: self.keepalive_timeout,
            routes_reserve_bodies: true,
            http2_window: HTTP2_WINDOW,
            http2_frame_max: Some(HTTP2_FRAME_MAX),
            pages: self.pages(),
            ..process
        }
    }

    /// The web pages that may send spans.
    pub(crate) fn pages(&self) -> Option<WebPages> {
        WebPages::new(&self.cors_origins, ["/".to_owned()]).map(WebPages::with_credentials)
    }

    /// The largest request that is allowed and fits into an idle distributor.
    pub(crate) fn largest_request(&self) -> ByteSize {
        self.request_bytes_max.min(ByteSize(self.inflight_bytes_max.0 / REQUEST_COPIES_MAX))
    }

    /// Limit for all records of a request.
    pub(crate) fn output_bytes_max(&self) -> usize {
        self.largest_request().as_usize().saturating_mul(2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_settings_are_named() {
        assert_eq!(Config::default().validate(), Ok(()));
        let zero = Config { receive_timeout: Duration::ZERO, ..Config::default() };
        assert_eq!(
            zero.validate().unwrap_err().to_string(),
            "VIVACE_DISTRIBUTOR_RECEIVE_TIMEOUT must be more than zero"
        );
        let narrow = Config { inflight_bytes_max: ByteSize::mib(63), ..Config::default() };
        assert_eq!((narrow.validate(), narrow.largest_request()), (Ok(()), ByteSize::mib(21)));
        for wrong in [
            Config { inflight_bytes_max: ByteSize(0), ..Config::default() },
            Config { request_bytes_max: ByteSize(0), ..Config::default() },
            Config { request_bytes_max: ByteSize::gib(4), ..Config::default() },
            Config { record_bytes_max: Some(ByteSize(0)), ..Config::default() },
            Config { jaeger_sampling_probability: 1.5, ..Config::default() },
            Config { jaeger_sampling_probability: f64::NAN, ..Config::default() },
            Config { connections_max: 0, ..Config::default() },
            Config { cors_origins: vec!["shop.example".into()], ..Config::default() },
            Config { connections_per_address_max: 0, ..Config::default() },
        ] {
            assert!(wrong.validate().is_err());
        }
    }

    #[test]
    fn topics_are_read_as_people_write_them() {
        let with =
            |text: &str| Config { topics: text.split(',').map(Into::into).collect(), ..Config::default() };
        assert_eq!(
            with("otlp_spans, jaeger-spans = jaeger_proto,").topic_names(),
            ["otlp_spans", "jaeger-spans"]
        );
        for (text, problem) in [
            ("a=avro", "use one of otlp_proto, otlp_json"),
            ("a:otlp_json", "write topic=encoding"),
            ("a,a=otlp_json", "has a twice"),
        ] {
            assert!(with(text).validate().unwrap_err().to_string().contains(problem), "{text}");
        }
    }
}
