//! Certificates and secrets of the command-line client and of the prober.
//! The variables are those of the process, so what it has in its environment works for its client, too.

use std::path::{self, Path};

use anyhow::{Context, Result, bail};
use clap::Args;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::{ClientBuilder, Url};
use tonic::transport::ClientTlsConfig;
use vivace_model::Secret;
use vivace_runtime::ClientTls;

/// Environment variable for `--token`.
pub const TOKEN_VARIABLE: &str = "VIVACE_TOKEN";

/// Files in PEM, and a secret.
#[derive(Args, Clone, Debug, Default)]
pub struct Certificates {
    /// CA certificates (PEM) that verify the server. Default: `VIVACE_TLS_CA_FILE`, or the system's CAs.
    #[arg(long, env = "VIVACE_TLS_CA_FILE", hide_env = true, value_name = "FILE")]
    ca: Option<String>,
    /// Client certificate (PEM) for mutual TLS. Default: `VIVACE_TLS_CERTIFICATE_FILE`.
    #[arg(long, env = "VIVACE_TLS_CERTIFICATE_FILE", hide_env = true, value_name = "FILE")]
    certificate: Option<String>,
    /// Private key (PEM) of the client certificate. Default: `VIVACE_TLS_KEY_FILE`.
    #[arg(long, env = "VIVACE_TLS_KEY_FILE", hide_env = true, value_name = "FILE")]
    key: Option<String>,
    /// Bearer token, if the server has access control. Prefer the variable `VIVACE_TOKEN`, which other
    /// users of the machine do not see.
    #[arg(long, env = TOKEN_VARIABLE, hide_env = true, hide_env_values = true, value_name = "SECRET")]
    // Secrets are in base64url, so one in 64 begins with a hyphen.
    #[arg(allow_hyphen_values = true)]
    token: Option<Secret>,
}

impl Certificates {
    /// The options that name files, with their values.
    pub(crate) fn file_options(&self) -> Vec<(&'static str, String)> {
        let files = [("--ca", &self.ca), ("--certificate", &self.certificate), ("--key", &self.key)];
        files.into_iter().filter_map(|(option, file)| Some((option, file.clone()?))).collect()
    }

    /// For a server other than Vivace.
    pub(super) fn of_other(ca: Option<String>, token: Option<Secret>) -> Self {
        Self { ca, token, ..Self::default() }
    }

    /// Only the files.
    pub(super) fn without_token(&self) -> Self {
        Self { token: None, ..self.clone() }
    }

    /// Names the credentials of a request besides a token: the client certificate, and the user in the URL.
    pub(crate) fn credential_names(&self, address: &Url) -> Vec<String> {
        let file = self.certificate.as_deref().and_then(|file| path::absolute(file).ok());
        let user = address.password().map(|_| address.username().to_owned());
        file.map(|file| file.display().to_string()).into_iter().chain(user).collect()
    }

    /// The secret, unless it is empty.
    pub fn token(&self) -> Option<&Secret> {
        self.token.as_ref().filter(|token| !token.is_empty())
    }

    /// Configures an HTTP client with the certificates and the token.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn for_http(&self, client: ClientBuilder) -> Result<ClientBuilder> {
        let mut client = self.read()?.for_http(client.user_agent(vivace_api::USER_AGENT))?;
        if let Some(token) = self.token() {
            let mut value = HeaderValue::from_bytes(format!("Bearer {}", token.reveal()).as_bytes())
                .context("--token is not a valid header value")?;
            value.set_sensitive(true);
            client = client.default_headers(HeaderMap::from_iter([(AUTHORIZATION, value)]));
        }
        Ok(client)
    }

    /// The TLS configuration of a gRPC client.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn for_grpc(&self) -> Result<ClientTlsConfig> {
        Ok(self.read()?.for_grpc())
    }

    fn read(&self) -> Result<ClientTls> {
        let identity = match (path_of(self.certificate.as_deref()), path_of(self.key.as_deref())) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some((certificate, key)),
            _ => bail!(
                "--certificate (VIVACE_TLS_CERTIFICATE_FILE) and --key (VIVACE_TLS_KEY_FILE) go together: set both"
            ),
        };
        ClientTls::read(path_of(self.ca.as_deref()), identity)
            .context("a file of --ca, --certificate or --key (VIVACE_TLS_*_FILE) cannot be used")
    }
}

/// An empty option counts as none, like an empty setting.
fn path_of(option: Option<&str>) -> Option<&Path> {
    option.map(str::trim).filter(|path| !path.is_empty()).map(Path::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_that_cannot_be_used_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("empty.pem").display().to_string();
        std::fs::write(&path, "").unwrap();
        let fail = |certificates: Certificates| {
            let http = certificates.for_http(reqwest::Client::builder()).map(drop).unwrap_err();
            format!("{http:#}")
        };
        let (file, none) = (Some(path), Certificates::default);
        assert!(fail(Certificates { ca: Some("/nowhere.pem".into()), ..none() }).contains("/nowhere.pem"));
        assert!(fail(Certificates { key: file.clone(), ..none() }).contains("set both"));
        let empty = Certificates { certificate: file.clone(), key: file, ..none() };
        assert!(fail(empty.clone()).ends_with("empty.pem: no PEM file with certificates"));
        assert!(empty.for_grpc().is_err());
        assert!(Certificates { ca: Some(" ".into()), ..none() }.for_http(reqwest::Client::builder()).is_ok());
    }
}
