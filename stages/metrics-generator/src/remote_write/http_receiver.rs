//! A receiver that is reached by HTTP.
//! Owns: authentication, TLS, reloading its files, and how long an answer is waited for.
//! Guarantee: files that do not fit together are not used; the certificates before them stay.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, header};
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, Identity, Url};
use tokio::time::Instant;
use vivace_model::{Secret, causes};
use vivace_runtime::{Watched, WatchedError, configured_header, read_file, without_echoes};

use super::Receiver;
use super::answer::WriteResponse;
use super::aws::AwsSigner;
use super::target::TargetConfig;

/// The most bytes that are read of a response.
const TEXT_BYTES_MAX: usize = 1000;
const USER_AGENT: &str = concat!("vivace/", env!("CARGO_PKG_VERSION"));
/// Interval of checks whether the files have changed, while there are requests.
const RELOAD: Duration = Duration::from_secs(10);

/// A receiver at a URL.
#[derive(Debug)]
pub(crate) struct HttpReceiver {
    client: Watched<CertifiedClient>,
    /// When the files were last checked.
    checked: Mutex<Instant>,
    url: Url,
    /// Those that the client adds to each request.
    default_headers: HeaderMap,
    signer: Option<AwsSigner>,
}

/// A client, and the files that it was built with.
#[derive(Clone, Debug)]
struct CertifiedClient {
    client: Client,
    files: Files,
}

impl PartialEq for CertifiedClient {
    fn eq(&self, other: &Self) -> bool {
        self.files == other.files
    }
}

/// The files of a target.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Files {
    ca_certificates: Option<PemFile>,
    /// Certificate and key.
    identity: Option<(PemFile, PemFile)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PemFile {
    path: PathBuf,
    text: Secret,
}

impl HttpReceiver {
    /// Reads certificates; connects later.
    ///
    /// # Errors
    /// Says what is wrong with the settings of the target.
    pub(crate) fn new(target: &TargetConfig) -> Result<Self, String> {
        let url = Url::parse(&target.url).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
        // The error does not show the URL, which could contain a password.
        let url = url.ok_or("the URL of remote write must begin with http:// or https://")?;
        let default_headers = default_headers(target)?;
        let client = certified_client(target.clone(), default_headers.clone());
        let client = client.map_err(|error| format!("remote write cannot be set up: {}", causes(&error)))?;
        let region = Some(&target.aws_region).filter(|region| !region.is_empty());
        let signer = region.map(|region| AwsSigner::new(region)).transpose()?;
        Ok(Self { client, checked: Mutex::new(Instant::now()), url, default_headers, signer })
    }

    /// The client with the newest certificates. A new one makes new connections.
    fn client(&self) -> Client {
        let mut checked = self.checked.lock();
        if checked.elapsed() >= RELOAD {
            self.client.look();
            *checked = Instant::now();
        }
        drop(checked);
        self.client.current().client.clone()
    }
}

/// A client that is built again when a file of the target has changed.
fn certified_client(
    target: TargetConfig,
    headers: HeaderMap,
) -> Result<Watched<CertifiedClient>, WatchedError> {
    let certificate = target.certificate_files.as_ref().map(|(certificate, _)| certificate);
    let path = certificate.or(target.ca_file.as_ref()).cloned().unwrap_or_default();
    // Building a client reads all CA certificates of the system, which takes too long to do at each check.
    let newest: Mutex<Option<CertifiedClient>> = Mutex::default();
    Watched::load(path, move || {
        let files = Files::read(&target)?;
        let mut newest = newest.lock();
        if let Some(known) = newest.as_ref().filter(|known| known.files == files) {
            return Ok(known.clone());
        }
        let client = build(&target, headers.clone(), &files)?;
        Ok(newest.insert(CertifiedClient { client, files }).clone())
    })
}

fn build(target: &TargetConfig, headers: HeaderMap, files: &Files) -> Result<Client, WatchedError> {
    let mut client = Client::builder()
        .user_agent(USER_AGENT)
        .timeout(target.timeout)
        // A redirected request may arrive without its body.
        .redirect(Policy::none())
        .tls_danger_accept_invalid_certs(target.is_tls_unchecked)
        .default_headers(headers);
    if let Some(file) = &files.ca_certificates {
        let ca_certificates = Certificate::from_pem_bundle(file.bytes());
        let ca_certificates = ca_certificates.map_err(|error| unusable(&file.path, &error))?;
        if ca_certificates.is_empty() {
            let problem = "no PEM file with certificates".to_owned();
            return Err(WatchedError::Content { path: file.path.clone(), problem });
        }
        client = client.tls_certs_merge(ca_certificates);
    }
    let mut path = Path::new("");
    if let Some((certificate, key)) = &files.identity {
        path = &certificate.path;
        let identity = Identity::from_pkcs8_pem(certificate.bytes(), key.bytes());
        client = client.identity(identity.map_err(|error| unusable(path, &error))?);
    }
    // This also checks that certificate and key belong together.
    client.build().map_err(|error| unusable(path, &error))
}

impl Files {
    fn read(target: &TargetConfig) -> Result<Self, WatchedError> {
        let ca_certificates = target.ca_file.as_deref().map(PemFile::read).transpose()?;
        let identity = match &target.certificate_files {
            Some((certificate, key)) => Some((PemFile::read(certificate)?, PemFile::read(key)?)),
            None => None,
        };
        Ok(Self { ca_certificates, identity })
    }
}

impl PemFile {
    fn read(path: &Path) -> Result<Self, WatchedError> {
        Ok(Self { path: path.to_owned(), text: read_file(path)?.into() })
    }

    fn bytes(&self) -> &[u8] {
        self.text.reveal().as_bytes()
    }
}

fn unusable(path: &Path, error: &dyn Error) -> WatchedError {
    WatchedError::Content {
        path: path.to_owned(),
        problem: format!("cannot be used for TLS: {}", causes(error)),
    }
}

/// Headers of requests that have none of that name from the tenant.
fn default_headers(target: &TargetConfig) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    let basic = || BASE64_STANDARD.encode(format!("{}:{}", target.username, target.password.reveal()));
    let authorization = if !target.bearer_token.is_empty() {
        Some(format!("Bearer {}", target.bearer_token.reveal()))
    } else if !target.username.is_empty() {
        Some(format!("Basic {}", basic()))
    } else {
        None
    };
    let own = target.headers.iter().map(|(name, value)| (name.as_str(), value.reveal()));
    let authorization = authorization.iter().map(|value| (header::AUTHORIZATION.as_str(), value.as_str()));
    for (name, value) in authorization.chain(own) {
        let (name, value) = configured_header(name, value)
            .ok_or_else(|| format!("the header {name:?} of remote write cannot be sent"))?;
        headers.insert(name, value);
    }
    Ok(headers)
}

#[async_trait]
impl Receiver for HttpReceiver {
    async fn post(
        &self,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<WriteResponse, Box<dyn Error + Send + Sync>> {
        if let Some(signer) = &self.signer {
            signer.sign(&self.url, &mut headers, &body).await?;
        }
        let request = self.client().post(self.url.clone()).headers(headers.clone()).body(body);
        // Without the URL, which may have a password in it.
        let mut response = request.send().await.map_err(reqwest::Error::without_url)?;
        let mut text = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(reqwest::Error::without_url)? {
            text.extend(chunk.iter().take(TEXT_BYTES_MAX - text.len()));
            if text.len() == TEXT_BYTES_MAX {
                break;
            }
        }
        let sent = headers.values().chain(self.default_headers.values());
        let text = without_echoes(&String::from_utf8_lossy(&text), self.url.as_str(), sent);
        Ok(WriteResponse { status: response.status(), headers: response.headers().clone(), text })
    }
}

#[cfg(test)]
mod tests;
