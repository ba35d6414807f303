//! Settings of the metrics-generator.
//! Does not own: what is counted for a tenant, which the overrides file says.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use vivace_model::{Secret, SettingError, has_credentials, settings};
use vivace_runtime::configured_header;

use crate::receiver_name::{name_of, spelled_out};
use crate::remote_write::{Protocol, TargetConfig};

/// Without such a label, tenants that have a service of the same name would overwrite each other in Prometheus.
const TENANT_LABEL: &str = "tenant";

settings! {
    /// Settings of the metrics-generator.
    pub struct Config: "VIVACE_METRICS_GENERATOR_" {
        /// Remote write URLs, such as `http://prometheus:9090/api/v1/write`. Each gets all metrics. Empty: `vivace
        /// all` generates none.
        remote_write_url: Vec<String> = Vec::new(),
        /// Remote write version: `1.0`, or `2.0` with fallback to it.
        remote_write_protocol: Protocol = Protocol::V2,
        /// Headers of all requests, as `NAME=VALUE`. Those of a tenant are in the overrides file.
        remote_write_headers: Vec<Secret> = Vec::new(),
        /// Token for authentication.
        remote_write_bearer_token: Secret = Secret::default(),
        /// Name for basic authentication.
        remote_write_username: String = String::new(),
        /// Password for basic authentication.
        remote_write_password: Secret = Secret::default(),
        /// Sign requests for Amazon Managed Service for Prometheus in this region, with the same credentials as S3.
        remote_write_aws_region: String = String::new(),
        /// CA certificates (PEM) to trust besides the system's.
        remote_write_ca_file: PathBuf = PathBuf::new(),
        /// Client certificate (PEM).
        remote_write_certificate_file: PathBuf = PathBuf::new(),
        /// Private key (PEM).
        remote_write_key_file: PathBuf = PathBuf::new(),
        /// Check the certificates of receivers.
        remote_write_tls_verify: bool = true,
        /// Timeout of a remote write request, which is then retried.
        remote_write_timeout: Duration = Duration::from_secs(30),
        /// Concurrent requests for the samples of a tenant.
        #[unit = "requests"]
        remote_write_requests_max: usize = 4,
        /// Labels of all series, as `NAME=VALUE`: `cluster=eu-1`.
        external_labels: Vec<String> = Vec::new(),
        /// Label for the tenant's name, since Prometheus ignores `X-Scope-OrgID`. Empty: `tenant` with multi-tenancy,
        /// otherwise none.
        tenant_label: String = String::new(),
        /// How many processes can share the work, each slot with its own series. Stop all metrics-generators before
        /// changing it.
        #[unit = "slots"]
        slots: u32 = 1,
        /// A first start counts spans that are younger than this.
        start_age: Duration = Duration::from_mins(5),
        /// Name of the consumer group that decides which process runs a slot.
        group: String = "vivace-metrics-generator".into(),
    }
}

impl Config {
    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Names the wrong setting and the reason.
    pub fn validate(&self) -> Result<(), SettingError> {
        let check = |right: bool, field: &str, rule: &str| {
            if right { Ok(()) } else { Err(SettingError::new(Self::PREFIX, field, rule)) }
        };
        let is_url = |url: &str| {
            let rest = url.strip_prefix("http://").or_else(|| url.strip_prefix("https://"));
            rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/'))
        };
        check(self.urls().all(is_url), "REMOTE_WRITE_URL", "must begin with http:// or https://")?;
        let names: BTreeSet<_> = self.urls().map(spelled_out).collect();
        let count = self.urls().count();
        check(names.len() == count, "REMOTE_WRITE_URL", "names a receiver twice")?;
        check(
            !self.urls().any(has_credentials),
            "REMOTE_WRITE_URL",
            "must have no login: set REMOTE_WRITE_USERNAME instead",
        )?;
        let headers = self.remote_write_headers.iter().all(|header| {
            pair(header.reveal()).is_some_and(|(name, value)| configured_header(name, value).is_some())
        });
        check(headers, "REMOTE_WRITE_HEADERS", "must be NAME=VALUE, with commas between several")?;
        let labels =
            self.external_labels.iter().all(|label| pair(label).is_some_and(|(name, _)| is_label(name)));
        check(labels, "EXTERNAL_LABELS", "must be NAME=VALUE with a name that Prometheus takes")?;
        let tenant_label = self.tenant_label.is_empty() || is_label(&self.tenant_label);
        check(tenant_label, "TENANT_LABEL", "must be a name that Prometheus takes")?;
        let certificate = self.remote_write_certificate_file.as_os_str().is_empty();
        let key = self.remote_write_key_file.as_os_str().is_empty();
        check(certificate == key, "REMOTE_WRITE_KEY_FILE", "goes with REMOTE_WRITE_CERTIFICATE_FILE")?;
        let has_login = !self.remote_write_bearer_token.is_empty() || !self.remote_write_username.is_empty();
        let is_signed = !self.remote_write_aws_region.is_empty();
        check(
            !(is_signed && has_login),
            "REMOTE_WRITE_AWS_REGION",
            "leaves no place for a token or password",
        )?;
        check(!self.remote_write_timeout.is_zero(), "REMOTE_WRITE_TIMEOUT", "must be more than 0")?;
        check(self.remote_write_requests_max > 0, "REMOTE_WRITE_REQUESTS_MAX", "must be at least 1")?;
        check(self.slots > 0, "SLOTS", "must be at least 1")?;
        check(!self.group.is_empty(), "GROUP", "must not be empty")
    }

    /// Whether there is a receiver for metrics.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.urls().next().is_some()
    }

    /// The receivers. With `multi_tenancy`, requests name their tenant.
    pub(crate) fn targets(&self, multi_tenancy: bool) -> Vec<TargetConfig> {
        let file = |path: &PathBuf| (!path.as_os_str().is_empty()).then(|| path.clone());
        let certificate = file(&self.remote_write_certificate_file);
        let tenant_label =
            if multi_tenancy && self.tenant_label.is_empty() { TENANT_LABEL } else { &self.tenant_label };
        let target = |url: &str| TargetConfig {
            name: name_of(url),
            url: url.to_owned(),
            protocol: self.remote_write_protocol,
            headers: pairs(self.remote_write_headers.iter().map(Secret::reveal), |value| {
                value.to_owned().into()
            }),
            bearer_token: self.remote_write_bearer_token.clone(),
            username: self.remote_write_username.clone(),
            password: self.remote_write_password.clone(),
            aws_region: self.remote_write_aws_region.clone(),
            ca_file: file(&self.remote_write_ca_file),
            certificate_files: certificate.clone().zip(file(&self.remote_write_key_file)),
            is_tls_unchecked: !self.remote_write_tls_verify,
            timeout: self.remote_write_timeout,
            requests_max: self.remote_write_requests_max,
            multi_tenancy,
            tenant_label: tenant_label.to_owned(),
            external_labels: pairs(self.external_labels.iter().map(String::as_str), str::to_owned),
        };
        self.urls().map(target).collect()
    }

    fn urls(&self) -> impl Iterator<Item = &str> {
        // An empty variable is a list with one empty text.
        self.remote_write_url.iter().map(|url| url.trim()).filter(|url| !url.is_empty())
    }
}

/// Splits `NAME=VALUE`.
fn pair(text: &str) -> Option<(&str, &str)> {
    text.trim().split_once('=').filter(|(name, _)| !name.is_empty())
}

fn pairs<'a, T>(texts: impl Iterator<Item = &'a str>, value: fn(&str) -> T) -> BTreeMap<String, T> {
    texts.filter_map(pair).map(|(name, text)| (name.to_owned(), value(text))).collect()
}

fn is_label(name: &str) -> bool {
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_';
    name.starts_with(is_letter) && name.chars().all(|c| is_letter(c) || c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_urls(urls: &[&str]) -> Config {
        Config { remote_write_url: urls.iter().map(|&url| url.to_owned()).collect(), ..Config::default() }
    }

    #[test]
    fn the_default_is_valid_and_off() {
        assert_eq!(Config::default().validate(), Ok(()));
        assert!(!Config::default().is_on() && !of_urls(&[""]).is_on());
    }

    #[test]
    fn headers_and_labels_are_pairs() {
        let config = Config {
            remote_write_headers: vec!["x-key=a=b".to_owned().into()],
            external_labels: vec!["cluster=eu-1".into()],
            ..of_urls(&["http://a"])
        };
        assert_eq!(config.validate(), Ok(()));
        let target = config.targets(false).remove(0);
        assert_eq!(target.headers["x-key"].reveal(), "a=b");
        assert_eq!(target.external_labels["cluster"], "eu-1");
    }

    #[test]
    fn wrong_settings_are_named() {
        for (wrong, name) in [
            (of_urls(&["prometheus:9090"]), "REMOTE_WRITE_URL"),
            (of_urls(&["http://a/api/v1/write", "http://a"]), "REMOTE_WRITE_URL"),
            (of_urls(&["http://user:password@a"]), "REMOTE_WRITE_URL"),
            (
                Config { remote_write_headers: vec!["x".to_owned().into()], ..Config::default() },
                "REMOTE_WRITE_HEADERS",
            ),
            (
                Config {
                    remote_write_headers: vec!["Authorization: Basic YQ==".to_owned().into()],
                    ..Config::default()
                },
                "REMOTE_WRITE_HEADERS",
            ),
            (Config { external_labels: vec!["a-b=c".into()], ..Config::default() }, "EXTERNAL_LABELS"),
            (
                Config { remote_write_key_file: "key.pem".into(), ..Config::default() },
                "REMOTE_WRITE_KEY_FILE",
            ),
            (
                Config {
                    remote_write_aws_region: "eu-west-1".into(),
                    remote_write_username: "user".into(),
                    ..Config::default()
                },
                "REMOTE_WRITE_AWS_REGION",
            ),
            (Config { slots: 0, ..Config::default() }, "SLOTS"),
        ] {
            let said = wrong.validate().unwrap_err().to_string();
            assert!(said.starts_with(&format!("VIVACE_METRICS_GENERATOR_{name}")), "{said}");
        }
    }
}
