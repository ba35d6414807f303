//! The settings of a receiver.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use vivace_model::Secret;

use super::protocol::Protocol;

/// A receiver of samples.
#[derive(Clone, Debug)]
pub(crate) struct TargetConfig {
    /// The receiver's name in metrics and log lines.
    pub(crate) name: String,
    /// Where requests are sent: for Prometheus `http://host:9090/api/v1/write`.
    pub(crate) url: String,
    /// The newest version that is tried.
    pub(crate) protocol: Protocol,
    /// Headers of all requests. Those of a tenant override them.
    pub(crate) headers: BTreeMap<String, Secret>,
    /// Authenticates with this token, unless it is empty.
    pub(crate) bearer_token: Secret,
    /// Authenticates with this name and password, unless it is empty.
    pub(crate) username: String,
    pub(crate) password: Secret,
    /// Signs requests for Amazon in this region, unless it is empty.
    pub(crate) aws_region: String,
    /// Certificates in PEM format that are trusted beside those of the system.
    pub(crate) ca_file: Option<PathBuf>,
    /// Certificate and key, in PEM format, that prove who sends.
    pub(crate) certificate_files: Option<(PathBuf, PathBuf)>,
    /// Trusts any certificate.
    pub(crate) is_tls_unchecked: bool,
    /// Longest wait for an answer.
    pub(crate) timeout: Duration,
    /// Most concurrent requests.
    pub(crate) requests_max: usize,
    /// Names the tenant in the header `X-Scope-OrgID`, unless there is one.
    pub(crate) multi_tenancy: bool,
    /// Label with the name of the tenant, unless it is empty.
    pub(crate) tenant_label: String,
    /// Labels of all series that have none of that name.
    pub(crate) external_labels: BTreeMap<String, String>,
}

impl TargetConfig {
    /// Whether all requests have this header.
    pub(crate) fn has_header(&self, name: &str) -> bool {
        self.headers.keys().any(|header| header.eq_ignore_ascii_case(name))
    }
}
