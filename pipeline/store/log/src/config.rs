//! Settings of the log: its kind, how to reach it, how to create its topics.
//! Owns: names, defaults and bounds of the settings. Does not own: reading variables, where the local log's folder is.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{ByteSize, Secret, SettingError, has_credentials, named_enum, settings};

use crate::record_limit::RECORD_OVERHEAD;
use crate::security::{SaslMechanism, SecurityProtocol};
use crate::{RecordLimit, Retention, TopicSpec};

settings! {
    /// Settings of the embedded log, which is used while no Kafka brokers are set.
    pub struct LocalConfig: "VIVACE_LOG_" {
        /// Start a new segment file at this size. At most 1 GiB.
        segment_bytes: ByteSize = ByteSize::mib(64),
        /// Refuse records while this many bytes of a topic wait to be written. At most 1 GiB.
        queue_bytes_max: ByteSize = ByteSize::mib(64),
        /// Bytes to keep of a compacted topic, and of a topic that no consumer group has joined; older records are
        /// deleted.
        unjoined_bytes_max: ByteSize = ByteSize::mib(256),
        /// Largest record. Empty: half of VIVACE_LOG_QUEUE_BYTES_MAX.
        record_bytes_max: Option<ByteSize> = None,
    }
}

impl LocalConfig {
    /// Largest segment and queue: positions in a segment have 32 bits.
    const BYTES_MAX: ByteSize = ByteSize::gib(1);
    /// Smallest useful segment.
    const SEGMENT_BYTES_MIN: ByteSize = ByteSize::kib(4);

    /// The largest record that is taken.
    #[must_use]
    pub fn largest_record(&self) -> ByteSize {
        self.record_bytes_max.unwrap_or(ByteSize(self.queue_bytes_max.0 / 2))
    }

    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// One line that names the wrong variable.
    pub fn validate(&self) -> Result<(), SettingError> {
        if self.segment_bytes < Self::SEGMENT_BYTES_MIN || self.segment_bytes > Self::BYTES_MAX {
            return Err(format!(
                "VIVACE_LOG_SEGMENT_BYTES must be from {} to {}",
                Self::SEGMENT_BYTES_MIN,
                Self::BYTES_MAX
            )
            .into());
        }
        if self.queue_bytes_max > Self::BYTES_MAX {
            return Err(format!("VIVACE_LOG_QUEUE_BYTES_MAX must be at most {}", Self::BYTES_MAX).into());
        }
        if !(1..=self.queue_bytes_max.0 / 2).contains(&self.largest_record().0) {
            return Err(
                "VIVACE_LOG_RECORD_BYTES_MAX must be above 0 and at most half of VIVACE_LOG_QUEUE_BYTES_MAX"
                    .into(),
            );
        }
        Ok(())
    }
}

named_enum! {
    /// How records are compressed on their way to Kafka and in it.
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum Compression {
        /// No compression.
        None = "none",
        /// Little CPU time.
        Lz4 = "lz4",
        /// Smaller, but more CPU time.
        Zstd = "zstd",
        /// Most CPU time; for services that take nothing else.
        Gzip = "gzip",
    }
}

settings! {
    /// Settings of the Kafka log. It is used when brokers are set.
    pub struct KafkaConfig: "VIVACE_KAFKA_" {
        /// Bootstrap brokers, as `host:port,…`. Empty: use the embedded log.
        brokers: String = String::new(),
        /// `plaintext`, `ssl`, `sasl_plaintext` or `sasl_ssl`.
        security_protocol: SecurityProtocol = SecurityProtocol::Plaintext,
        /// `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `OAUTHBEARER`, or `AWS_MSK_IAM` with the credentials in `AWS_*`.
        sasl_mechanism: SaslMechanism = SaslMechanism::Plain,
        /// User for SASL; with `OAUTHBEARER`, the client id.
        sasl_username: String = String::new(),
        /// Password for SASL; with `OAUTHBEARER`, the client secret.
        sasl_password: Secret = Secret::default(),
        /// With `OAUTHBEARER`: token endpoint for the client credentials grant.
        sasl_token_url: String = String::new(),
        /// Scopes to ask the token endpoint for, separated by spaces.
        sasl_scope: String = String::new(),
        /// With `OAUTHBEARER`: a file with a token, which another program renews. The token endpoint gets it in place
        /// of the client secret; without an endpoint, the brokers get it.
        sasl_token_file: Option<PathBuf> = None,
        /// File with the CA certificates for brokers. Empty: those of the system.
        ssl_ca_location: Option<PathBuf> = None,
        /// File with the client certificate, if brokers require one.
        ssl_certificate_location: Option<PathBuf> = None,
        /// File with the key of the client certificate.
        ssl_key_location: Option<PathBuf> = None,
        /// Client id. Readers use the group `<client_id>-reader`, which commits nothing.
        client_id: String = "vivace".into(),
        /// Static group member id, unique per process, so that a quick restart moves no partitions.
        group_instance_id: Option<String> = None,
        /// A silent group member loses its partitions after this time, during which nobody ingests them. At least 6
        /// s.
        session_timeout: Duration = Duration::from_secs(15),
        /// The zone of this process, as in the brokers' `broker.rack`. Spans are then read from a replica in it.
        rack: String = String::new(),
        /// If brokers name the zones differently, as on Amazon MSK: `us-east-1a=use1-az4,…`.
        rack_names: String = String::new(),
        /// Least time that records wait for batching. Distributors wait up to 250 ms where senders can afford it.
        linger: Duration = Duration::from_millis(5),
        /// Partitions per producer client (at most 32 clients per compression). Lower it for slow brokers: a client
        /// writes to five partitions per broker at once.
        #[unit = "partitions"]
        partitions_per_producer: u32 = 16,
        /// `zstd`, `lz4`, `gzip` or `none`. Empty: the first of `zstd`, `lz4` and `none` that the brokers take.
        compression: Option<Compression> = None,
        /// Level of zstd, from 1 to 12. Empty: 3, or 6 with a rack, as traffic between zones costs more than CPU time.
        #[unit = "level"]
        compression_level: Option<u32> = None,
        /// Largest record, at most the brokers' `message.max.bytes`. Empty: 1000000, or for a single span the topic's
        /// limit, up to 20 MiB.
        message_bytes_max: Option<ByteSize> = None,
        /// Refuse records while this many bytes are in flight.
        queue_bytes_max: ByteSize = ByteSize::mib(64),
        /// Largest fetch. A reader uses about twice this memory.
        fetch_bytes_max: ByteSize = ByteSize::mib(4),
        /// How long a fetch waits while there are no records.
        fetch_wait_max: Duration = Duration::from_secs(10),
        /// Create missing topics at start.
        topics_create: bool = true,
        /// Delivery timeout, after the linger. Keep it below the senders' timeout (collectors 5 s), so that they are
        /// told to retry.
        delivery_timeout: Duration = Duration::from_secs(4),
        /// Timeout of all other requests to the brokers.
        request_timeout: Duration = Duration::from_secs(15),
        /// Timeout at start for brokers that do not answer.
        start_timeout: Duration = Duration::from_mins(5),
    }
}

impl KafkaConfig {
    /// What brokers take by default, with room to spare.
    pub(crate) const USUAL_RECORD: ByteSize = ByteSize(1_000_000);

    /// The largest record that every topic is expected to take.
    #[must_use]
    pub fn usual_record(&self) -> ByteSize {
        self.message_bytes_max.unwrap_or(Self::USUAL_RECORD)
    }

    /// Whether clients authenticate with [`Tokens`].
    #[must_use]
    pub const fn uses_tokens(&self) -> bool {
        matches!(self.sasl_mechanism, SaslMechanism::OAuthBearer | SaslMechanism::AwsMskIam)
    }

    fn validate_sasl(&self) -> Result<(), &'static str> {
        let (url, is_sasl) = (&self.sasl_token_url, self.security_protocol.is_sasl());
        let (has_url, has_file) = (!url.is_empty(), self.sasl_token_file.is_some());
        let (has_user, has_password) = (!self.sasl_username.is_empty(), !self.sasl_password.is_empty());
        let is_http = url.starts_with("https://") || url.starts_with("http://");
        Err(if self.uses_tokens() && !is_sasl {
            "this VIVACE_KAFKA_SASL_MECHANISM needs VIVACE_KAFKA_SECURITY_PROTOCOL=sasl_ssl"
        } else if (self.sasl_mechanism == SaslMechanism::OAuthBearer) != (has_url || has_file) {
            "VIVACE_KAFKA_SASL_MECHANISM=OAUTHBEARER goes together with VIVACE_KAFKA_SASL_TOKEN_URL or \
             VIVACE_KAFKA_SASL_TOKEN_FILE"
        } else if has_url && (!is_http || has_credentials(url)) {
            "VIVACE_KAFKA_SASL_TOKEN_URL must begin with https:// or http://, and have no credentials in it"
        } else if has_url && (!has_user || has_password == has_file) {
            "VIVACE_KAFKA_SASL_TOKEN_URL needs the client id in VIVACE_KAFKA_SASL_USERNAME, and either \
             VIVACE_KAFKA_SASL_PASSWORD or VIVACE_KAFKA_SASL_TOKEN_FILE"
        } else if !is_sasl || self.uses_tokens() || (has_user && has_password) {
            return Ok(());
        } else {
            "VIVACE_KAFKA_SASL_USERNAME and VIVACE_KAFKA_SASL_PASSWORD are needed for SASL"
        })
    }

    /// The rack of this process as the brokers name it, if it has one.
    pub(crate) fn broker_rack(&self) -> Option<&str> {
        let rack = self.rack.trim();
        let renamed = self.rack_pairs().flatten().find(|(zone, _)| *zone == rack).map(|(_, name)| name);
        Some(renamed.unwrap_or(rack)).filter(|rack| !rack.is_empty())
    }

    /// Level 6 saves 6 of 89 bytes a span for 5 CPU-seconds a million. Between zones, these bytes cost six times more.
    pub(crate) fn zstd_level(&self) -> u32 {
        self.compression_level.unwrap_or(if self.broker_rack().is_some() { 6 } else { 3 })
    }

    /// The entries of `rack_names`; none for one that is no pair.
    fn rack_pairs(&self) -> impl Iterator<Item = Option<(&str, &str)>> {
        let entries = self.rack_names.split(',').filter(|entry| !entry.trim().is_empty());
        entries.map(|entry| {
            let (zone, name) = entry.split_once('=').map(|(zone, name)| (zone.trim(), name.trim()))?;
            (!zone.is_empty() && !name.is_empty()).then_some((zone, name))
        })
    }

    /// The largest record that is sent.
    pub(crate) fn largest_record(&self) -> ByteSize {
        self.message_bytes_max.unwrap_or(ByteSize(RecordLimit::SUPPORTED.0 + RECORD_OVERHEAD))
    }

    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// One line that names the wrong variable.
    pub fn validate(&self) -> Result<(), SettingError> {
        self.validate_sasl()?;
        if self.partitions_per_producer == 0 {
            return Err("VIVACE_KAFKA_PARTITIONS_PER_PRODUCER must be at least 1".into());
        }
        if self.ssl_certificate_location.is_some() != self.ssl_key_location.is_some() {
            return Err(
                "VIVACE_KAFKA_SSL_CERTIFICATE_LOCATION and VIVACE_KAFKA_SSL_KEY_LOCATION go together".into(),
            );
        }
        if self.rack_pairs().any(|pair| pair.is_none()) {
            return Err(
                "VIVACE_KAFKA_RACK_NAMES must be pairs like us-east-1a=use1-az4, separated by commas".into(),
            );
        }
        if !(1..=12).contains(&self.zstd_level()) {
            return Err("VIVACE_KAFKA_COMPRESSION_LEVEL must be from 1 to 12".into());
        }
        if self.client_id.is_empty() {
            return Err("VIVACE_KAFKA_CLIENT_ID must not be empty".into());
        }
        // Limits of librdkafka, reported with our names.
        let bytes = [
            ("MESSAGE_BYTES_MAX", self.usual_record(), 1000, 1_000_000_000),
            ("QUEUE_BYTES_MAX", self.queue_bytes_max, self.usual_record().0, 1 << 40),
            ("FETCH_BYTES_MAX", self.fetch_bytes_max, 1000, 1_000_000_000),
        ];
        for (name, value, min, max) in bytes {
            if !(min..=max).contains(&value.0) {
                return Err(format!("VIVACE_KAFKA_{name} must be from {min} to {max} bytes").into());
            }
        }
        let times = [
            ("LINGER", self.linger, 0, 10_000),
            ("SESSION_TIMEOUT", self.session_timeout, 1000, 3_600_000),
            // A connection without an answer counts as broken after a minute (socket.timeout.ms).
            ("FETCH_WAIT_MAX", self.fetch_wait_max, 10, 30_000),
            ("DELIVERY_TIMEOUT", self.delivery_timeout, 1000, 3_600_000),
            ("REQUEST_TIMEOUT", self.request_timeout, 1000, 300_000),
            ("START_TIMEOUT", self.start_timeout, 0, 86_400_000),
        ];
        for (name, value, min, max) in times {
            if !(min..=max).contains(&value.as_millis()) {
                return Err(format!("VIVACE_KAFKA_{name} must be from {min} to {max} ms").into());
            }
        }
        Ok(())
    }
}

settings! {
    /// Names and shape of the topics.
    pub struct TopicsConfig: "VIVACE_TOPICS_" {
        /// Replaces `vivace` in the default names of all topics and consumer groups. Each installation on a shared
        /// Kafka needs its own. Set it before the first start.
        prefix: String = "vivace".into(),
        /// Topic of the spans.
        spans: String = "vivace.spans".into(),
        /// Topic with notifications about new ledger entries.
        ledger: String = "vivace.ledger".into(),
        /// Topic with the owner of each partition.
        owners: String = "vivace.owners".into(),
        /// Topic of rejected records.
        rejected: String = "vivace.rejected".into(),
        /// Kafka topic on which distributors share the tenants' rates.
        usage: String = "vivace.usage".into(),
        /// Partitions of new spans and ledger topics. VIVACE_TOPICS_GROW can raise the number, but never lower it.
        /// Searches see a trace that straddles the change in two parts.
        #[unit = "partitions"]
        partitions: u32 = 4,
        /// Add partitions to topics that have fewer than configured. Running processes follow without a restart.
        grow: bool = false,
        /// Replicas of new topics on Kafka. All but one must acknowledge a record. Empty: three, or one for each broker
        /// if there are fewer.
        #[unit = "replicas"]
        replication: Option<u16> = None,
        /// How long Kafka keeps spans for replays. The embedded log keeps unstored spans, stored ones for at most an
        /// eighth of it, and drops consumer groups that are empty this long.
        retention: Duration = Duration::from_hours(24),
        /// How long the log keeps rejected records.
        rejected_retention: Duration = Duration::from_hours(7 * 24),
    }
}

impl TopicsConfig {
    const PARTITIONS_MAX: u32 = 10_000;
    /// How long Kafka keeps the usage topic. Its records count for a few seconds.
    const USAGE_RETENTION: Duration = Duration::from_hours(1);

    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// One line that names the wrong variable.
    pub fn validate(&self) -> Result<(), SettingError> {
        let names = self.specs().map(|spec| spec.name);
        for (index, name) in names.iter().enumerate() {
            if !topic_name_valid(name) {
                return Err(format!("VIVACE_TOPICS_*: '{name}' cannot be the name of a topic").into());
            }
            if names[..index].contains(name) {
                return Err(format!("VIVACE_TOPICS_*: '{name}' is given to two topics").into());
            }
        }
        if self.partitions == 0 || self.partitions > Self::PARTITIONS_MAX {
            return Err(format!("VIVACE_TOPICS_PARTITIONS must be from 1 to {}", Self::PARTITIONS_MAX).into());
        }
        if self.replication == Some(0) {
            return Err("VIVACE_TOPICS_REPLICATION must not be 0".into());
        }
        Ok(())
    }

    /// All topics: spans, ledger, owners, rejected, usage. Whoever creates topics creates these, so stages may use no
    /// others.
    #[must_use]
    pub fn specs(&self) -> [TopicSpec; 5] {
        // Without `..`, so that the compiler reports a new topic that is not in the list.
        let Self {
            prefix: _,
            spans,
            ledger,
            owners,
            rejected,
            usage,
            partitions,
            grow: _,
            replication,
            retention,
            rejected_retention,
        } = self;
        let spec = |name: &String, partitions, retention| TopicSpec {
            name: name.clone(),
            partitions,
            replication: *replication,
            retention,
        };
        [
            spec(spans, *partitions, Retention::Time(*retention)),
            spec(ledger, *partitions, Retention::Time(*retention)),
            spec(owners, 1, Retention::Compacted),
            spec(rejected, 1, Retention::Time(*rejected_retention)),
            spec(usage, 1, Retention::Time(Self::USAGE_RETENTION)),
        ]
    }
}

/// Whether Kafka accepts the name of a topic; it is also safe as the name of a folder.
#[must_use]
pub fn topic_name_valid(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    !name.is_empty() && name.len() <= 249 && name != "." && name != ".." && name.chars().all(allowed)
}

/// All settings of the log.
#[derive(Clone, Debug, Default)]
pub struct LogConfig {
    /// Settings of the embedded log.
    pub local: LocalConfig,
    /// Settings of Kafka, which is used if brokers are set.
    pub kafka: KafkaConfig,
    /// Settings of the topics, for both.
    pub topics: TopicsConfig,
}

impl LogConfig {
    /// Whether Kafka is to be used instead of the embedded log.
    #[must_use]
    pub fn is_kafka(&self) -> bool {
        !self.kafka.brokers.trim().is_empty()
    }

    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// One line that names the wrong variable.
    pub fn validate(&self) -> Result<(), SettingError> {
        self.topics.validate()?;
        if self.is_kafka() { self.kafka.validate() } else { self.local.validate() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_embedded() {
        let config = LogConfig::default();
        assert_eq!(config.validate(), Ok(()));
        assert_eq!(config.kafka.validate(), Ok(()));
        assert!(!config.is_kafka());
    }

    #[test]
    fn every_topic_of_the_settings_is_created_and_documented() {
        let topics = TopicsConfig::default();
        let settings = serde_json::to_value(&topics).unwrap();
        let texts = settings.as_object().unwrap().values().filter_map(|value| value.as_str());
        let mut named: Vec<_> = texts.filter(|text| text.starts_with("vivace.")).collect();
        let mut created = topics.specs().map(|spec| spec.name);
        named.sort_unstable();
        created.sort_unstable();
        assert_eq!(created.as_slice(), named);
        let page = include_str!("../../../../docs/reference/formats/topics.md");
        for name in created {
            assert!(page.contains(&format!("\n| `{name}` | ")), "{name} is not in the table");
        }
    }

    #[test]
    fn wrong_settings_are_named() {
        let local = LocalConfig { record_bytes_max: Some(ByteSize::mib(40)), ..LocalConfig::default() };
        assert!(local.validate().unwrap_err().to_string().contains("VIVACE_LOG_RECORD_BYTES_MAX"));
        let kafka = KafkaConfig { security_protocol: SecurityProtocol::SaslSsl, ..KafkaConfig::default() };
        assert!(kafka.validate().unwrap_err().to_string().contains("VIVACE_KAFKA_SASL_USERNAME"));
        let kafka = KafkaConfig { linger: Duration::from_secs(30), ..KafkaConfig::default() };
        assert!(kafka.validate().unwrap_err().to_string().contains("VIVACE_KAFKA_LINGER"));
        let topics = TopicsConfig { ledger: "vivace.spans".into(), ..TopicsConfig::default() };
        assert!(topics.validate().unwrap_err().to_string().contains("two topics"));
        let topics = TopicsConfig { owners: "a/b".into(), ..TopicsConfig::default() };
        assert!(topics.validate().unwrap_err().to_string().contains("'a/b'"));
    }

    #[test]
    fn a_zone_is_named_as_the_brokers_do() {
        let config = |rack: &str, names: &str| KafkaConfig {
            rack: rack.into(),
            rack_names: names.into(),
            ..KafkaConfig::default()
        };
        let names = "us-east-1a=use1-az4, us-east-1b = use1-az6,";

        assert_eq!(config("us-east-1b", names).broker_rack(), Some("use1-az6"));
        assert_eq!(config("zone-c", names).broker_rack(), Some("zone-c"));
        assert_eq!(config("", names).broker_rack(), None);
        assert_eq!(config("", names).validate(), Ok(()));
        assert!(config("", "us-east-1a:use1-az4").validate().unwrap_err().to_string().contains("RACK_NAMES"));
    }

    #[test]
    fn tokens_need_a_source_and_a_token_endpoint_needs_a_client() {
        for (mechanism, url, file, problem) in [
            ("AWS_MSK_IAM", "", None, None),
            ("OAUTHBEARER", "", Some("/token"), None),
            ("OAUTHBEARER", "https://login.test", Some("/token"), None),
            ("OAUTHBEARER", "", None, Some("goes together")),
            ("PLAIN", "https://login.test", None, Some("goes together")),
            ("OAUTHBEARER", "login.test", None, Some("must begin")),
            ("OAUTHBEARER", "https://a:b@login.test", None, Some("no credentials")),
            ("OAUTHBEARER", "https://login.test", None, Some("and either")),
        ] {
            let config = serde_json::json!({"security_protocol": "sasl_ssl", "sasl_mechanism": mechanism,
                "sasl_username": "vivace", "sasl_token_url": url, "sasl_token_file": file});
            match (serde_json::from_value::<KafkaConfig>(config).unwrap().validate(), problem) {
                (Err(found), Some(problem)) => assert!(found.to_string().contains(problem), "{found}"),
                other => assert_eq!(other, (Ok(()), None), "{mechanism} {url}"),
            }
        }
    }

    #[test]
    fn settings_are_read_from_text() {
        let text = r#"{"brokers": "a:1,b:2", "security_protocol": "sasl_ssl", "sasl_mechanism": "SCRAM-SHA-512",
            "sasl_password": "hunter2", "linger": "7ms", "compression": "zstd", "message_bytes_max": "2MiB"}"#;
        let config: KafkaConfig = serde_json::from_str(text).unwrap();
        assert_eq!(config.sasl_mechanism.as_str(), "SCRAM-SHA-512");
        assert_eq!(config.linger, Duration::from_millis(7));
        assert!(!format!("{config:?}").contains("hunter2"));
    }
}
