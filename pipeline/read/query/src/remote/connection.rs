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
use reqwest::{Client, ClientBuilder, StatusCode, Url};
use serde::Deserialize;
use tokio::time::Instant;
use vivace_api::USER_AGENT;
use vivace_memory::Permit;
use vivace_model::{ByteSize, Secret, causes};
use vivace_runtime::{ClientTls, read_file};

use super::call::{Call, RequestKind, TempoClient, refusal};
use super::version::Version;
use crate::remote_error::{Cause, RemoteError};
use crate::{Config, Metrics};

const CHECK_EVERY: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Has the time of the switch. All replicas share it, so an installation recognizes its own requests by it.
const UNTIL_HEADER: &str = "x-vivace-history-until";
/// The settings that an error about certificates names. The rest of its message names the file.
const TLS_SETTINGS: &str = "CA_FILE, _CERTIFICATE_FILE or _KEY_FILE";

/// The client for Tempo, and what is known about that Tempo.
#[derive(Debug)]
pub(super) struct Connection {
    url: Url,
    config: Config,
    /// Whether each tenant must get only its own spans from Tempo.
    needs_separate_tenants: bool,
    /// The newest client, with the files that it was built of.
    client: Mutex<Option<(Files, TempoClient)>>,
    last_check: Mutex<Option<Check>>,
}

/// The result of a successful check of Tempo.
#[derive(Clone, Debug)]
struct Check {
    time: Instant,
    client: TempoClient,
    version: Version,
}

/// The contents of the files that the settings name; empty if they name none.
#[derive(Debug, PartialEq, Eq)]
struct Files {
    secret: Secret,
    tls: ClientTls,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct BuildInfo {
    version: String,
    vivace_version: Option<String>,
}

/// A file with the credentials or certificates for Tempo cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}HISTORY_{setting} cannot be used: {problem}", Config::PREFIX)]
pub struct HistoryFileError {
    setting: &'static str,
    problem: String,
}

/// Checks the files with the credentials and certificates for Tempo.
///
/// # Errors
/// Says which cannot be used, and why.
pub fn check_history_files(config: &Config) -> Result<(), HistoryFileError> {
    if config.history_url.is_empty() {
        return Ok(());
    }

    let files = Files::read(config)?;
    files.build_client(config).map(drop)
}

/// Whether this installation has sent a request itself, because the URL of its history leads back to it.
#[must_use]
pub fn is_own_history_request(config: &Config, headers: &HeaderMap) -> bool {
    let own = config.history_end().map(|until| HeaderValue::from(until.0));
    !config.history_url.is_empty() && own.is_some() && headers.get(UNTIL_HEADER) == own.as_ref()
}

impl Connection {
    pub(super) fn new(url: Url, config: &Config, needs_separate_tenants: bool) -> Self {
        Self {
            url,
            config: config.clone(),
            needs_separate_tenants,
            client: Mutex::default(),
            last_check: Mutex::default(),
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
        let new_call =
            |client| Call::new(client, self.url.clone(), tenants, memory, bytes_max, metrics.clone());

        let last_check = self.last_check.lock().clone();
        if let Some(check) = last_check.filter(|check| check.time.elapsed() < CHECK_EVERY) {
            return Ok(new_call(check.client).with_version(check.version));
        }

        let client =
            self.current_client().map_err(|problem| RemoteError::new(Cause::Failed, problem.to_string()))?;
        let call = new_call(client.clone());

        let version = detect_version(&call).await?;
        if self.needs_separate_tenants && !keeps_tenants_apart(&call).await? {
            return Err(RemoteError::new(
                Cause::Forbidden,
                "Tempo does not keep tenants apart; name those that may read all of it in \
                 VIVACE_QUERY_FRONTEND_HISTORY_TENANTS",
            ));
        }

        *self.last_check.lock() = Some(Check { time: Instant::now(), client, version });
        Ok(call.with_version(version))
    }

    /// A new client has new connections and reads all CAs of the system, so it is built only if files change.
    fn current_client(&self) -> Result<TempoClient, HistoryFileError> {
        let files = Files::read(&self.config)?;

        let mut newest = self.client.lock();
        if let Some((old_files, client)) = newest.as_ref()
            && *old_files == files
        {
            return Ok(client.clone());
        }

        let client = files.build_client(&self.config)?;
        *newest = Some((files, client.clone()));
        Ok(client)
    }
}

/// This also shows that the address is that of the API: later, 404 means that there is no such trace.
async fn detect_version(call: &Call) -> Result<Version, RemoteError> {
    let (status, body) = call.get(RequestKind::Status, &["status", "buildinfo"], &[]).await?;
    if status == StatusCode::OK {
        let build: BuildInfo = serde_json::from_slice(&body).map_err(RemoteError::unreadable)?;
        let is_vivace = build.vivace_version.is_some();
        return Ok(if is_vivace { Version::Vivace } else { Version::of_tempo(&build.version) });
    }
    if status == StatusCode::LOOP_DETECTED {
        let reason = "VIVACE_QUERY_FRONTEND_HISTORY_URL leads back to this Vivace; give Tempo another name or port, \
                      and set that address";
        return Err(RemoteError::new(Cause::Failed, reason));
    }
    if status != StatusCode::NOT_FOUND {
        return Err(refusal(status, &body));
    }

    // Either Tempo is too old for that route, or the address is wrong.
    match call.get(RequestKind::Status, &["echo"], &[]).await? {
        (StatusCode::OK, _) => Ok(Version::WITHOUT_BUILD_INFO),
        (status, body) => Err(refusal(status, &body)),
    }
}

/// Whether Tempo refuses a request without a tenant. A Tempo without tenants ignores their header, and would give all
/// its spans to each.
pub(super) async fn keeps_tenants_apart(call: &Call) -> Result<bool, RemoteError> {
    let anonymous = call.without_tenants();
    let parameters = [("scope", "intrinsic".to_owned())];

    let (status, body) = anonymous.get(RequestKind::Status, &["search", "tags"], &parameters).await?;
    match status {
        StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Ok(true),
        StatusCode::OK => Ok(false),
        _ => Err(refusal(status, &body)),
    }
}

impl Files {
    fn read(config: &Config) -> Result<Self, HistoryFileError> {
        let identity = given(&config.history_certificate_file).zip(given(&config.history_key_file));
        let tls = ClientTls::read(given(&config.history_ca_file), identity)
            .map_err(|error| unusable(TLS_SETTINGS, &causes(&error)))?;
        Ok(Self { secret: read_secret(&config.history_secret_file)?, tls })
    }

    fn build_client(&self, config: &Config) -> Result<TempoClient, HistoryFileError> {
        let mut headers = HeaderMap::new();
        if let Some(until) = config.history_end() {
            headers.insert(UNTIL_HEADER, HeaderValue::from(until.0));
        }
        if !self.secret.is_empty() {
            headers.insert(AUTHORIZATION, self.authorization(&config.history_username)?);
        }
        let authorization = headers.get(AUTHORIZATION).cloned();

        // A redirect would take the tenants and the certificate elsewhere.
        let builder = Client::builder()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .default_headers(headers)
            .user_agent(USER_AGENT);

        let http = self.tls.for_http(builder).and_then(ClientBuilder::build);
        let http = http.map_err(|error| unusable(TLS_SETTINGS, &causes(&error)))?;
        Ok(TempoClient { http, authorization })
    }

    /// The secret is a password if there is a user name, and a bearer token otherwise.
    fn authorization(&self, username: &str) -> Result<HeaderValue, HistoryFileError> {
        let secret = self.secret.reveal().trim();
        let text = if username.is_empty() {
            format!("Bearer {secret}")
        } else {
            format!("Basic {}", BASE64_STANDARD.encode(format!("{username}:{secret}")))
        };

        let mut value = HeaderValue::from_bytes(text.as_bytes())
            .map_err(|_| unusable("SECRET_FILE", "it has more than one line"))?;
        value.set_sensitive(true);
        Ok(value)
    }
}

/// The file that a setting names, unless the setting is empty.
fn given(path: &Path) -> Option<&Path> {
    (!path.as_os_str().is_empty()).then_some(path)
}

/// The contents of the secret's file; empty without one.
fn read_secret(path: &Path) -> Result<Secret, HistoryFileError> {
    match given(path).map(read_file) {
        None => Ok(Secret::default()),
        Some(Ok(text)) if text.trim().is_empty() => Err(unusable("SECRET_FILE", "it is empty")),
        Some(Ok(text)) => Ok(Secret::from(text)),
        Some(Err(error)) => Err(unusable("SECRET_FILE", &causes(&error))),
    }
}

fn unusable(setting: &'static str, problem: &str) -> HistoryFileError {
    HistoryFileError { setting, problem: problem.to_owned() }
}
