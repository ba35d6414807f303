//! How Tempo is reached, and which Tempo it is.
//! Owns: its credentials and certificates, its version, and whether it keeps tenants apart. All are checked again
//! each minute while there are queries, so files may be replaced and Tempo upgraded.

use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, Identity, StatusCode, Url};
use serde::Deserialize;
use tokio::time::Instant;
use vivace_memory::Permit;
use vivace_model::{ByteSize, Secret, causes};
use vivace_runtime::read_file;

use super::call::{Call, Version, refusal};
use super::error::{Cause, RemoteError};
use crate::{Config, Metrics};

const CHECK_EVERY: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const USER_AGENT: &str = concat!("vivace/", env!("CARGO_PKG_VERSION"));

#[derive(Debug)]
pub(super) struct Connection {
    url: Url,
    config: Config,
    /// Whether each tenant must get its own spans from Tempo.
    needs_tenants: bool,
    /// With the files that it was built of.
    client: Mutex<Option<(Files, Client)>>,
    checked: Mutex<Option<(Instant, Client, Version)>>,
}

/// The contents of the files that the settings name; empty if they name none.
#[derive(Debug, PartialEq, Eq)]
struct Files {
    secret: Secret,
    cas: Secret,
    certificate: Secret,
    key: Secret,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BuildInfo {
    version: String,
    vivace_version: Option<String>,
}

/// Checks the files with the credentials and certificates for Tempo.
///
/// # Errors
/// Says which cannot be used, and why.
pub fn check_history_files(config: &Config) -> Result<(), String> {
    if config.history_url.is_empty() {
        return Ok(());
    }
    Files::read(config)?.client(&config.history_username).map(drop)
}

impl Connection {
    pub(super) fn new(url: Url, config: &Config, needs_tenants: bool) -> Self {
        Self {
            url,
            config: config.clone(),
            needs_tenants,
            client: Mutex::default(),
            checked: Mutex::default(),
        }
    }

    /// Begins the requests of a query.
    pub(super) async fn call(
        &self,
        tenants: String,
        memory: Permit,
        bytes_max: ByteSize,
        metrics: &Metrics,
    ) -> Result<Call, RemoteError> {
        let checked = self.checked.lock().clone().filter(|(at, ..)| at.elapsed() < CHECK_EVERY);
        let new = |client| Call::new(client, self.url.clone(), tenants, memory, bytes_max, metrics.clone());
        if let Some((_, client, version)) = checked {
            return Ok(new(client).of_version(version));
        }
        let client = self.client().map_err(|problem| RemoteError::new(Cause::Failed, problem))?;
        let call = new(client.clone());
        let version = version(&call).await?;
        if self.needs_tenants && !keeps_tenants_apart(&call).await? {
            return Err(RemoteError::new(
                Cause::Forbidden,
                "Tempo does not keep tenants apart; name those that may read all of it in \
                 VIVACE_QUERY_FRONTEND_HISTORY_TENANTS",
            ));
        }
        *self.checked.lock() = Some((Instant::now(), client, version));
        Ok(call.of_version(version))
    }

    /// A new client has new connections and reads all CAs of the system, so it is built only if files change.
    fn client(&self) -> Result<Client, String> {
        let files = Files::read(&self.config)?;
        let mut newest = self.client.lock();
        if let Some((_, client)) = newest.as_ref().filter(|(known, _)| *known == files) {
            return Ok(client.clone());
        }
        let client = files.client(&self.config.history_username)?;
        *newest = Some((files, client.clone()));
        Ok(client)
    }
}

/// Also shows that the address is that of the API: later, 404 means that there is no such trace.
async fn version(call: &Call) -> Result<Version, RemoteError> {
    let (status, body) = call.get("status", &["status", "buildinfo"], &[]).await?;
    if status == StatusCode::OK {
        let BuildInfo { version, vivace_version } =
            serde_json::from_slice(&body).map_err(RemoteError::unreadable)?;
        return Ok(if vivace_version.is_some() { Version::Vivace } else { Version::of_tempo(&version) });
    }
    if status != StatusCode::NOT_FOUND {
        return Err(refusal(status, &body));
    }
    match call.get("status", &["echo"], &[]).await? {
        (StatusCode::OK, _) => Ok(Version::Tempo(2, 1)),
        (status, body) => Err(refusal(status, &body)),
    }
}

/// A Tempo without tenants ignores their header, and would give all its spans to each.
pub(super) async fn keeps_tenants_apart(call: &Call) -> Result<bool, RemoteError> {
    let parameters = [("scope", "intrinsic".to_owned())];
    match call.without_tenants().get("status", &["search", "tags"], &parameters).await? {
        (StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN, _) => Ok(true),
        (StatusCode::OK, _) => Ok(false),
        (status, body) => Err(refusal(status, &body)),
    }
}

impl Files {
    fn read(config: &Config) -> Result<Self, String> {
        let read = |name: &str, path: &Path| {
            if path.as_os_str().is_empty() {
                return Ok(Secret::default());
            }
            match read_file(path) {
                Ok(text) if text.trim().is_empty() => Err(unusable(name, "it is empty")),
                Ok(text) => Ok(Secret::from(text)),
                Err(error) => Err(unusable(name, &causes(&error))),
            }
        };
        Ok(Self {
            secret: read("SECRET_FILE", &config.history_secret_file)?,
            cas: read("CA_FILE", &config.history_ca_file)?,
            certificate: read("CERTIFICATE_FILE", &config.history_certificate_file)?,
            key: read("KEY_FILE", &config.history_key_file)?,
        })
    }

    fn client(&self, username: &str) -> Result<Client, String> {
        // A redirect would take the tenants and the certificate elsewhere.
        let client = Client::builder().redirect(Policy::none()).connect_timeout(CONNECT_TIMEOUT);
        let mut client = client.user_agent(USER_AGENT);
        if !self.secret.is_empty() {
            let secret = self.secret.reveal().trim();
            let value = match username {
                "" => format!("Bearer {secret}"),
                _ => format!("Basic {}", BASE64_STANDARD.encode(format!("{username}:{secret}"))),
            };
            let value = HeaderValue::from_str(&value);
            let mut value = value.map_err(|_| unusable("SECRET_FILE", "it has more than one line"))?;
            value.set_sensitive(true);
            client = client.default_headers(HeaderMap::from_iter([(AUTHORIZATION, value)]));
        }
        if !self.cas.is_empty() {
            let cas = Certificate::from_pem_bundle(self.cas.reveal().as_bytes());
            let cas = cas.ok().filter(|all| !all.is_empty());
            client = client.tls_certs_only(cas.ok_or(unusable("CA_FILE", "it has no certificates in PEM"))?);
        }
        let wrong =
            |error: reqwest::Error| unusable("CERTIFICATE_FILE with its key (PKCS #8)", &causes(&error));
        if !self.certificate.is_empty() {
            let (certificate, key) = (self.certificate.reveal().as_bytes(), self.key.reveal().as_bytes());
            client = client.identity(Identity::from_pkcs8_pem(certificate, key).map_err(wrong)?);
        }
        // This also checks that certificate and key belong together.
        client.build().map_err(wrong)
    }
}

fn unusable(name: &str, problem: &str) -> String {
    format!("{}HISTORY_{name} cannot be used: {problem}", Config::PREFIX)
}
