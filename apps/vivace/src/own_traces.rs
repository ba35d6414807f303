//! Settings of self-tracing.
//! Owns: their names, and the connection to the receiver.
//! Does not own: what is traced, and sending it (vivace-runtime).

use std::time::Duration;

use anyhow::{Context, Result};
use axum::http::{HeaderMap, Uri};
use tonic::transport::{Channel, Endpoint};
use vivace_model::{Secret, SettingError, has_credentials, settings};
use vivace_runtime::{ClientTls, ConnectReceiver, OwnTraces, OwnTracesOptions, configured_header};

use crate::tls::TlsConfig;
use crate::version::BUILD;

/// Longest wait for a connection to the receiver.
const CONNECT_WAIT: Duration = Duration::from_secs(5);

settings! {
    /// Settings of self-tracing.
    pub struct OwnTracesConfig: "VIVACE_TRACING_" {
        /// OTLP/gRPC endpoint for traces of Vivace itself, such as `http://collector:4317`. Empty: off.
        endpoint: String = String::new(),
        /// Headers of self-tracing requests, as `NAME=VALUE,…`.
        headers: Vec<Secret> = Vec::new(),
        /// Sampling ratio from 0 to 1, unless the caller's `traceparent` decides.
        ratio: f64 = 1.0,
    }
}

impl OwnTracesConfig {
    /// Checks rules that types do not express.
    pub(crate) fn validate(&self) -> Result<(), SettingError> {
        let is_url =
            |uri: Uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.authority().is_some();
        let is_right = self.endpoint.parse().is_ok_and(is_url) && !has_credentials(&self.endpoint);
        if !self.endpoint.is_empty() && !is_right {
            return Err(
                "VIVACE_TRACING_ENDPOINT must be http://host:port or https://host:port; secrets belong into \
                 VIVACE_TRACING_HEADERS"
                    .into(),
            );
        }
        if self.header_map().is_none() {
            return Err("VIVACE_TRACING_HEADERS must be NAME=VALUE, with commas between several".into());
        }
        if !(0.0..=1.0).contains(&self.ratio) {
            return Err("VIVACE_TRACING_RATIO must be from 0 to 1".into());
        }
        Ok(())
    }

    /// The self-traces of a process with this stage, or all; none if they are off. `instance` tells the process from
    /// others, `tls` has its certificates.
    pub(crate) fn prepare(
        &self,
        stage: Option<&str>,
        instance: String,
        tls: &TlsConfig,
    ) -> Option<OwnTraces> {
        if self.endpoint.is_empty() {
            return None;
        }
        let endpoint = self.endpoint.clone();
        let tls = tls.clone();
        Some(OwnTraces::new(OwnTracesOptions {
            service: stage.map_or_else(|| "vivace".to_owned(), |stage| format!("vivace-{stage}")),
            instance,
            version: BUILD.version,
            ratio: self.ratio,
            headers: self.header_map().unwrap_or_default(),
            receiver: format!("VIVACE_TRACING_ENDPOINT {}", vivace_runtime::shown_setting(&endpoint)),
            connect: ConnectReceiver::new(move || Ok(connect(&endpoint, &tls)?)),
        }))
    }

    /// The headers; none if one is not valid.
    fn header_map(&self) -> Option<HeaderMap> {
        // An empty variable is a list with one empty string.
        let given = self.headers.iter().map(Secret::reveal).filter(|header| !header.is_empty());
        let headers = given.map(|header| {
            let (name, value) = header.split_once('=')?;
            configured_header(name.trim(), value.trim())
        });
        headers.collect()
    }
}

/// Trusts the CAs of the system and those of our own certificates: the receiver may be a service elsewhere, or
/// Vivace.
fn connect(endpoint: &str, tls: &TlsConfig) -> Result<Channel> {
    let mut endpoint = Endpoint::from_shared(endpoint.to_owned())?.connect_timeout(CONNECT_WAIT);
    // Pings end a connection to a lost node.
    endpoint = endpoint.http2_keep_alive_interval(CONNECT_WAIT);
    if endpoint.uri().scheme_str() == Some("https") {
        let identity = tls.certificate_file.as_deref().zip(tls.key_file.as_deref());
        let tls = ClientTls::read(tls.ca_file.as_deref(), identity)?.with_system_cas().for_grpc();
        endpoint = endpoint.tls_config(tls).context("VIVACE_TLS_* files cannot be used for self-tracing")?;
    }
    Ok(endpoint.connect_lazy())
}

#[cfg(test)]
mod tests {
    use vivace_runtime::{ConfigError, Environment, Setting};

    use super::*;

    fn load(variable: &str, value: &str) -> Result<(OwnTracesConfig, Vec<Setting>), ConfigError> {
        let mut environment = Environment::new([(variable.to_owned(), value.to_owned())]);
        let (prefix, about) = (OwnTracesConfig::PREFIX, OwnTracesConfig::SETTINGS);
        Ok((environment.load(prefix, about, OwnTracesConfig::validate)?, environment.finish()?))
    }

    #[test]
    fn wrong_settings_are_named_and_secrets_are_not_shown() {
        for (variable, value) in [
            ("VIVACE_TRACING_ENDPOINT", "collector:4317"),
            ("VIVACE_TRACING_ENDPOINT", "http://name:hunter2@collector:4317"),
            ("VIVACE_TRACING_HEADERS", "hunter2"),
            ("VIVACE_TRACING_HEADERS", "a=b,c d=hunter2"),
            ("VIVACE_TRACING_RATIO", "1.5"),
        ] {
            let error = load(variable, value).unwrap_err().to_string();
            assert!(error.contains(variable) && !error.contains("hunter2"), "{error}");
        }
        let given = "X-Scope-OrgID=hunter2,authorization=Basic aGk=";
        let (config, settings) = load("VIVACE_TRACING_HEADERS", given).unwrap();
        let headers = config.header_map().unwrap();
        assert_eq!(headers["x-scope-orgid"], "hunter2");
        assert_eq!(headers["authorization"], "Basic aGk=");
        assert!(!format!("{config:?} {settings:?} {headers:?}").contains("hunter2"));
    }

    #[test]
    fn without_an_endpoint_there_are_no_own_traces() {
        let prepare = |config: &OwnTracesConfig| config.prepare(None, "a:1".into(), &TlsConfig::default());
        assert!(prepare(&OwnTracesConfig::default()).is_none());
        let (config, _) = load("VIVACE_TRACING_ENDPOINT", "http://localhost:4317").unwrap();
        assert!(prepare(&config).is_some());
    }

    #[tokio::test]
    async fn certificates_are_for_https_only() {
        let missing = TlsConfig { ca_file: Some("/nowhere.pem".into()), ..TlsConfig::default() };
        assert!(connect("http://localhost:4317", &missing).is_ok());
        let error = connect("https://localhost:4317", &missing).unwrap_err();
        assert!(format!("{error:#}").contains("/nowhere.pem"), "{error:#}");
    }
}
