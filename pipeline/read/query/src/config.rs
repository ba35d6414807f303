//! Settings of the query-frontend.

use std::path::{Path, PathBuf};
use std::time::Duration;

use reqwest::Url;
use serde::{Deserialize, Serialize};
use vivace_model::{ByteSize, SettingError, TenantId, UnixNanos, has_credentials, settings};
use vivace_runtime::is_origin;

/// A lower limit of Tempo's time ranges would divide a query into too many requests.
const HISTORY_RANGE_MIN: Duration = Duration::from_secs(60);

settings! {
    /// Settings of the query-frontend.
    pub struct Config: "VIVACE_QUERY_FRONTEND_" {
        /// Queriers as host:port; a name stands for all its addresses. Empty: the querier of this process.
        queriers: Vec<String> = Vec::new(),
        /// Path before `/api`, such as `/tempo`.
        http_api_prefix: String = String::new(),
        /// Origins from which browsers may query: `https://grafana.example`, `https://*.example` or `*`.
        cors_origins: Vec<String> = Vec::new(),
        /// Tempo version that `/api/status/buildinfo` reports. Grafana before 12.4 streams searches from 2.2.0, and
        /// metrics from 2.7.0.
        tempo_version: String = "2.9.0".to_owned(),
        /// Default time range of Jaeger's API for services, operations and searches, within the search limit.
        jaeger_lookback: Duration = Duration::from_hours(3 * 24),
        /// Folder with a build of Jaeger UI, to serve at `/jaeger/`.
        jaeger_ui_folder: PathBuf = PathBuf::new(),
        /// URL template for the web page's links to logs, such as `https://logs.example/?q={traceId}&from={startMs}`.
        /// Everyone who may query can read it. Empty: no links.
        logs_url: String = String::new(),
        /// URL template for the web page's links to code, such as `https://git.example/{service}/{file}#L{line}`.
        /// Everyone who may query can read it. Empty: each user may set one in the browser.
        code_url: String = String::new(),
        /// Allow queries across tenants: `X-Scope-OrgID: a|b`.
        multi_tenant_queries_enabled: bool = false,
        /// Serve read-only tools for agents at `/api/mcp` (Model Context Protocol).
        mcp_enabled: bool = false,
        /// Serve `/api/status/overview`, which covers all tenants. Empty: on, except with multi-tenancy without
        /// access control.
        status_enabled: Option<bool> = None,
        /// HTTP ports of the other processes for `/api/status/overview`, as `host:port`; a name stands for all its
        /// addresses. Write a prober as `http://host:port`.
        status_sources: Vec<String> = Vec::new(),
        /// Polling interval of the ledger; ten seconds while notifications are unavailable.
        view_refresh: Duration = Duration::from_mins(2),
        /// Timeout of a query.
        query_timeout: Duration = Duration::from_secs(30),
        /// Running and queued queries; beyond it, the busiest tenant's are refused first.
        #[unit = "queries"]
        queries_max: usize = 256,
        /// Concurrent queries; others wait up to ten seconds. Tenants with none running may exceed it, up to twofold.
        #[unit = "queries"]
        queries_running_max: usize = 32,
        /// Concurrent jobs per query; at most 64 per querier.
        #[unit = "jobs"]
        query_jobs_max: usize = 512,
        /// Concurrent jobs of all queries; up to twice as many with several tenants.
        #[unit = "jobs"]
        jobs_in_flight_max: usize = 512,
        /// Blocks in one job.
        #[unit = "blocks"]
        job_blocks_max: usize = 16,
        /// Spans per search job; a larger block gets its own.
        #[unit = "spans"]
        job_rows_max: u64 = 500_000,
        /// Result of a query that needs a damaged or missing block: `partial`, `error`, or `auto`, which is an error
        /// only for clients that show no warnings, such as Grafana.
        damaged_blocks: DamagedBlocks = DamagedBlocks::Auto,
        /// Look up a trace only in its id's partition. Disable it if other producers write records not keyed by trace
        /// id.
        partition_pruning: bool = true,
        /// Maximum number of spans in the response for one trace.
        #[unit = "spans"]
        trace_spans_max: usize = 250_000,
        /// Maximum size of one trace, as OTLP bytes.
        trace_bytes_max: ByteSize = ByteSize::mib(128),
        /// OTLP bytes of traces that all queries hold, using about three times that memory. Beyond it, queries are
        /// refused.
        bytes_in_flight_max: ByteSize = ByteSize::mib(256),
        /// Longest time range of a search; 0: any. A search without a time range covers all data.
        search_range_max: Duration = Duration::ZERO,
        /// Longest time range of a metrics query; 0: any.
        metrics_range_max: Duration = Duration::ZERO,
        /// Points in a series of a metrics query.
        #[unit = "points"]
        metrics_points_max: u64 = 10_000,
        /// Series in one answer; further series are left out, and the answer says so.
        #[unit = "series"]
        series_max: usize = 10_000,
        /// Memory for a query's merged results. A query that needs more fails with status 422.
        group_bytes_max: ByteSize = ByteSize::mib(128),
        /// Names of attributes in one scope, or values of one attribute, in an answer.
        #[unit = "tags"]
        tags_max: usize = 10_000,
        /// Refuse searches whose blocks exceed this total size; 0: no limit.
        search_bytes_max: ByteSize = ByteSize(0),
        /// Refuse searches that need more jobs.
        #[unit = "jobs"]
        search_jobs_max: usize = 100_000,
        /// Maximum size of a search response.
        answer_bytes_max: ByteSize = ByteSize::mib(64),
        /// Searches look this far around a trace for its other spans. A trace that takes more than half as long is
        /// looked for in all blocks.
        trace_slack: Duration = Duration::from_mins(30),
        /// How far searches look around a trace that lacks its root. 0 suits systems whose roots are not sent.
        trace_slack_without_root: Duration = Duration::from_hours(24),
        /// Gives series Tempo's labels: `by(span:name)` gives `name`, and a missing attribute gives no label. Otherwise
        /// labels are as in the query.
        tempo_labels: bool = false,
        /// YAML file with LLM prices and additional attribute names, read at start.
        llm_file: PathBuf = PathBuf::new(),
        /// Use digests (indexes and rollups), which speed up long time ranges.
        digests_enabled: bool = true,
        /// Size of a tenant's newest blocks from which queries with `maxAge` read only its stored rollups.
        #[unit = "spans"]
        shared_tail_spans_min: u64 = vivace_model::BUSY_SPANS_PER_MINUTE,
        /// Estimate a metrics query or summary that is too long to scan, instead of refusing it.
        estimate_long_queries: bool = false,
        /// Memory for cached search results of single blocks; 0: no cache.
        result_cache_bytes: ByteSize = ByteSize::mib(64),
        /// URL of the Tempo that Vivace replaces, such as `http://tempo-query-frontend:3200`. Queries ask it
        /// for times before `HISTORY_UNTIL`. Empty: none.
        history_url: String = String::new(),
        /// Time of the switch from Tempo, such as `2026-03-01T00:00:00Z`: Vivace has all spans since then.
        history_until: String = String::new(),
        /// The tenants that have history; empty: all. Without multi-tenancy: the tenants of Tempo that are read.
        history_tenants: Vec<String> = Vec::new(),
        /// How long a query waits for Tempo, at most two thirds of its time. Then its answer is partial, or an error.
        history_timeout: Duration = Duration::from_secs(20),
        /// Longest time range of a search in Tempo. Longer ones are divided.
        history_search_range_max: Duration = Duration::from_hours(7 * 24),
        /// Longest time range of a metrics query in Tempo. Longer ones are divided, also if Tempo names a lower limit.
        history_metrics_range_max: Duration = Duration::from_hours(24),
        /// User name for basic authentication at Tempo.
        history_username: String = String::new(),
        /// File with the password for Tempo or, without a user name, with a bearer token.
        history_secret_file: PathBuf = PathBuf::new(),
        /// CA certificates (PEM) that verify Tempo. Empty: the system's CAs.
        history_ca_file: PathBuf = PathBuf::new(),
        /// Client certificate (PEM) for mutual TLS with Tempo.
        history_certificate_file: PathBuf = PathBuf::new(),
        /// Private key (PEM) of that client certificate.
        history_key_file: PathBuf = PathBuf::new(),
        /// Ask Tempo although `vivace redact` has removed traces. Set it once they are removed from Tempo, too.
        history_despite_redactions: bool = false,
    }
}

/// Answer of a query that needs a damaged block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DamagedBlocks {
    /// A partial answer if the client shows warnings, and an error otherwise.
    #[default]
    Auto,
    /// The data of all other blocks and recent data, marked as partial.
    Partial,
    /// An error.
    Error,
}

impl Config {
    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Says which setting is wrong and why.
    pub fn validate(&self) -> Result<(), SettingError> {
        self.validate_addresses()?;
        self.validate_api()?;
        self.validate_limits()?;
        self.validate_history()
    }

    fn validate_addresses(&self) -> Result<(), SettingError> {
        require(
            self.queriers.iter().all(|address| has_port(address)),
            "QUERIERS",
            "must be a list of host:port",
        )?;
        require(
            self.status_sources.iter().all(|source| is_status_source(source)),
            "STATUS_SOURCES",
            "must be a list of host:port or http://host:port",
        )
    }

    fn validate_api(&self) -> Result<(), SettingError> {
        require(
            self.http_api_prefix.is_empty() || is_path_prefix(&self.http_api_prefix),
            "HTTP_API_PREFIX",
            "must begin with / and not end with it",
        )?;
        require(
            self.cors_origins.iter().all(|origin| is_origin(origin)),
            "CORS_ORIGINS",
            "must be a list of origins, such as https://grafana.example, or *",
        )?;
        for (template, setting) in [(&self.logs_url, "LOGS_URL"), (&self.code_url, "CODE_URL")] {
            require(
                template.is_empty() || is_link_template(template),
                setting,
                "must be an http or https URL without credentials, and without placeholders in its host",
            )?;
        }
        require(is_version(&self.tempo_version), "TEMPO_VERSION", "must be three numbers, such as 2.9.0")
    }

    fn validate_limits(&self) -> Result<(), SettingError> {
        require(!self.jaeger_lookback.is_zero(), "JAEGER_LOOKBACK", "must be more than 0")?;
        require(!self.view_refresh.is_zero(), "VIEW_REFRESH", "must be more than 0")?;
        require(!self.query_timeout.is_zero(), "QUERY_TIMEOUT", "must be more than 0")?;

        require(self.queries_max > 0, "QUERIES_MAX", "must be at least 1")?;
        require(self.queries_running_max > 0, "QUERIES_RUNNING_MAX", "must be at least 1")?;
        require(self.group_bytes_max.0 > 0, "GROUP_BYTES_MAX", "must be more than 0")?;

        require(self.query_jobs_max > 0, "QUERY_JOBS_MAX", "must be at least 1")?;
        require(self.job_blocks_max > 0, "JOB_BLOCKS_MAX", "must be at least 1")?;
        require(self.jobs_in_flight_max > 0, "JOBS_IN_FLIGHT_MAX", "must be at least 1")?;

        require(self.metrics_points_max > 0, "METRICS_POINTS_MAX", "must be at least 1")?;
        require(self.series_max > 0, "SERIES_MAX", "must be at least 1")?;
        require(self.tags_max > 0, "TAGS_MAX", "must be at least 1")?;
        require(self.search_jobs_max > 0, "SEARCH_JOBS_MAX", "must be at least 1")?;
        require(self.answer_bytes_max.0 > 0, "ANSWER_BYTES_MAX", "must be more than 0")?;

        require(self.trace_spans_max > 0, "TRACE_SPANS_MAX", "must be at least 1")?;
        require(self.trace_bytes_max.0 > 0, "TRACE_BYTES_MAX", "must be more than 0")?;
        require(
            self.bytes_in_flight_max >= self.trace_bytes_max,
            "BYTES_IN_FLIGHT_MAX",
            "must not be less than TRACE_BYTES_MAX",
        )
    }

    fn validate_history(&self) -> Result<(), SettingError> {
        if self.history_url.is_empty() {
            return Ok(());
        }

        require(
            !has_credentials(&self.history_url),
            "HISTORY_URL",
            "must have no password: put that into HISTORY_SECRET_FILE",
        )?;
        require(
            self.history_address().is_some(),
            "HISTORY_URL",
            "must be a URL such as http://tempo-query-frontend:3200",
        )?;
        require(
            self.history_end().is_some(),
            "HISTORY_UNTIL",
            "must be the time of the switch, such as 2026-03-01T00:00:00Z",
        )?;
        require(
            self.history_tenants.iter().all(|name| name.parse::<TenantId>().is_ok()),
            "HISTORY_TENANTS",
            "must be names of tenants, with commas between several",
        )?;

        require(!self.history_timeout.is_zero(), "HISTORY_TIMEOUT", "must be more than 0")?;
        require(
            self.history_search_range_max >= HISTORY_RANGE_MIN,
            "HISTORY_SEARCH_RANGE_MAX",
            "must be at least 1m",
        )?;
        require(
            self.history_metrics_range_max >= HISTORY_RANGE_MIN,
            "HISTORY_METRICS_RANGE_MAX",
            "must be at least 1m",
        )?;

        require(
            self.history_username.is_empty() || is_set(&self.history_secret_file),
            "HISTORY_USERNAME",
            "needs a password in HISTORY_SECRET_FILE",
        )?;
        require(
            is_set(&self.history_certificate_file) == is_set(&self.history_key_file),
            "HISTORY_CERTIFICATE_FILE",
            "and HISTORY_KEY_FILE must be set together",
        )
    }

    /// [`Self::history_url`], if it is valid.
    pub(crate) fn history_address(&self) -> Option<Url> {
        Url::parse(&self.history_url).ok().filter(is_http)
    }

    /// [`Self::history_until`], if it is valid.
    pub(crate) fn history_end(&self) -> Option<UnixNanos> {
        let time: jiff::Timestamp = self.history_until.trim().parse().ok()?;
        u64::try_from(time.as_nanosecond()).ok().map(UnixNanos)
    }
}

/// Fails with the name of the setting and its rule, unless that holds.
fn require(holds: bool, setting: &str, rule: &str) -> Result<(), SettingError> {
    if holds { Ok(()) } else { Err(SettingError::new(Config::PREFIX, setting, rule)) }
}

fn has_port(address: &str) -> bool {
    address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}

fn is_status_source(source: &str) -> bool {
    let has_path = source.trim_start_matches("http://").contains('/');
    has_port(source) && !has_path
}

fn is_path_prefix(prefix: &str) -> bool {
    // The router would take these characters for a pattern.
    let is_pattern = prefix.contains(['{', '}', '*']);
    prefix.starts_with('/') && !prefix.ends_with('/') && !is_pattern
}

fn is_link_template(template: &str) -> bool {
    let Ok(url) = Url::parse(template) else { return false };

    // Values of spans must not choose the host, and `@` follows credentials.
    is_http(&url) && !url.authority().contains(['{', '@'])
}

fn is_http(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https")
}

fn is_version(text: &str) -> bool {
    let parts: Vec<_> = text.split('.').collect();
    parts.len() == 3 && parts.iter().all(|part| part.parse::<u32>().is_ok())
}

fn is_set(path: &Path) -> bool {
    !path.as_os_str().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
    }

    #[test]
    fn history_needs_an_address_without_a_password_and_a_time_with_its_zone() {
        let with_history = |url: &str, until: &str| Config {
            history_url: url.into(),
            history_until: until.into(),
            ..Config::default()
        };

        let valid = with_history("https://a/tempo", "1970-01-01T02:00:01+02:00");
        assert_eq!(valid.validate(), Ok(()));
        assert_eq!(valid.history_end(), Some(UnixNanos::from_secs(1)));

        for (url, until, named) in [
            ("tempo:3200", "2026-03-01T00:00:00Z", "HISTORY_URL must be"),
            ("http://me:secret@a", "2026-03-01T00:00:00Z", "HISTORY_URL must have no password"),
            ("http://a", "", "HISTORY_UNTIL"),
            ("http://a", "2026-03-01T00:00:00", "HISTORY_UNTIL"),
        ] {
            let message = with_history(url, until).validate().unwrap_err().to_string();
            assert!(message.contains(named), "{message}");
        }
    }

    #[test]
    fn wrong_settings_are_named() {
        let error_of = |config: Config| config.validate().unwrap_err().to_string();

        let queriers = vec!["a:1".into(), "b".into()];
        let message = error_of(Config { queriers, ..Config::default() });
        assert_eq!(message, "VIVACE_QUERY_FRONTEND_QUERIERS must be a list of host:port");

        for source in ["ingester", "https://ingester:3200", "ingester:3200/metrics"] {
            let message = error_of(Config { status_sources: vec![source.into()], ..Config::default() });
            assert!(message.contains("STATUS_SOURCES"), "{source}: {message}");
        }

        for prefix in ["tempo", "/tempo/", "/{x}"] {
            let message = error_of(Config { http_api_prefix: prefix.into(), ..Config::default() });
            assert!(message.contains("HTTP_API_PREFIX"), "{prefix}: {message}");
        }

        for version in ["", "2.9", "v2.9.0", "2.9.0.1"] {
            let message = error_of(Config { tempo_version: version.into(), ..Config::default() });
            assert!(message.contains("TEMPO_VERSION"), "{version}: {message}");
        }

        let with_logs_url = |url: &str| Config { logs_url: url.into(), ..Config::default() };
        assert_eq!(with_logs_url("https://logs/?q={traceId}&sort=@timestamp").validate(), Ok(()));
        for url in ["logs/{traceId}", "javascript:{traceId}", "https://{service}/", "https://a:b@logs"] {
            assert!(error_of(with_logs_url(url)).contains("LOGS_URL"), "{url}");
            assert!(
                error_of(Config { code_url: url.into(), ..Config::default() }).contains("CODE_URL"),
                "{url}"
            );
        }

        let message = error_of(Config { cors_origins: vec!["a/b".into()], ..Config::default() });
        assert!(message.contains("CORS_ORIGINS"), "{message}");

        let message = error_of(Config { bytes_in_flight_max: ByteSize::mib(1), ..Config::default() });
        assert!(message.contains("BYTES_IN_FLIGHT_MAX"), "{message}");
    }
}
