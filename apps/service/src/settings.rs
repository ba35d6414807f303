//! What the commands need from the binary, which alone can read the settings of all stages.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use vivace_disk::DiskLimit;

use crate::variable_names::SettingNames;

/// An environment, by name.
pub type Variables = BTreeMap<String, String>;

/// Reads variables as the server would. An error is the message with which it would refuse to start.
pub trait SettingsReader: fmt::Debug {
    /// The names of all settings.
    fn names(&self) -> Result<SettingNames>;

    /// Reads the settings.
    fn read(&self, variables: &Variables) -> Result<ServiceSettings>;

    /// Reads the settings, and checks that their disk limit works on this machine.
    fn read_checked(&self, variables: &Variables) -> Result<ServiceSettings>;

    /// The warnings about limits that have no effect. Relative paths begin in `working_folder`.
    fn warnings(&self, variables: &Variables, working_folder: &Path) -> Result<Vec<String>>;

    /// Checks that TLS works with these two files.
    fn check_key_pair(&self, certificate: &Path, key: &Path) -> Result<()>;
}

/// The settings that the commands look at.
#[derive(Clone, Debug)]
pub struct ServiceSettings {
    /// `VIVACE_DATA_DIR`.
    pub data_dir: PathBuf,
    /// `VIVACE_STORAGE_URL`.
    pub storage_url: String,
    /// `VIVACE_TOPICS_SPANS`.
    pub spans_topic: String,
    /// Which traces are deleted.
    pub deletion: DeletionRules,
    /// `VIVACE_MULTITENANCY_ENABLED`.
    pub multitenancy_enabled: bool,
    /// `VIVACE_LISTEN_IP`.
    pub listen_ip: Option<IpAddr>,
    /// `VIVACE_HTTP_LISTEN`.
    pub http_listen: SocketAddr,
    /// `VIVACE_QUERY_FRONTEND_HTTP_API_PREFIX`.
    pub http_api_prefix: String,
    /// The port of `VIVACE_DISTRIBUTOR_GRPC_LISTEN`.
    pub otlp_grpc_port: u16,
    /// The port of `VIVACE_DISTRIBUTOR_HTTP_LISTEN`.
    pub otlp_http_port: u16,
    /// `VIVACE_TLS_CERTIFICATE_FILE`.
    pub certificate_file: Option<PathBuf>,
    /// Whether `VIVACE_ACCESS_MODES` requires credentials.
    pub has_access_control: bool,
    /// `VIVACE_ACCESS_CREDENTIALS_FILE`.
    pub credentials_file: PathBuf,
}

/// The settings that decide which traces are deleted.
#[derive(Clone, Debug)]
pub struct DeletionRules {
    /// `VIVACE_COMPACTOR_RETENTION`.
    pub retention: Duration,
    /// `VIVACE_COMPACTOR_RETENTION_ERRORS`.
    pub retention_errors: Duration,
    /// `VIVACE_COMPACTOR_RETENTION_SLOW`.
    pub retention_slow: Duration,
    /// `VIVACE_COMPACTOR_RETENTION_MATCHING`.
    pub retention_matching: Duration,
    /// `VIVACE_COMPACTOR_SLOW_MIN`.
    pub slow_min: Duration,
    /// `VIVACE_COMPACTOR_MATCHING`.
    pub matching: String,
    /// `VIVACE_OVERRIDES_FILE`.
    pub overrides_file: PathBuf,
    /// `VIVACE_DISK_LIMIT`.
    pub disk_limit: Option<DiskLimit>,
}

impl DeletionRules {
    /// Whether the settings alone prove that nothing is lost. Then the store need not be reachable.
    #[must_use]
    pub fn keep_as_much_as(&self, old: &Self) -> bool {
        let keeps_as_long = or_for_ever(self.retention) >= or_for_ever(old.retention)
            && self.retention_errors >= old.retention_errors
            && self.retention_slow >= old.retention_slow
            && self.retention_matching >= old.retention_matching;
        let selects_the_same = self.slow_min <= old.slow_min && self.matching == old.matching;
        let has_as_much_room = self.disk_limit.is_none() || self.disk_limit == old.disk_limit;

        keeps_as_long && selects_the_same && has_as_much_room && self.overrides_file == old.overrides_file
    }
}

/// A retention of zero keeps traces for ever.
pub(crate) const fn or_for_ever(retention: Duration) -> Duration {
    if retention.is_zero() { Duration::MAX } else { retention }
}
