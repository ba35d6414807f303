//! A receiver that is reached by HTTP.
//! Owns: authentication, TLS, reloading its files, and how long an answer is waited for.
//! Guarantee: files that do not fit together are not used; the certificates before them stay.

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{HeaderMap, header};
use parking_lot::Mutex;
use reqwest::redirect::Policy;
use reqwest::{Client, Url};
use tokio::time::Instant;
use vivace_model::causes;
use vivace_runtime::{ClientTls, Watched, WatchedError, configured_header, without_echoes};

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
    tls: ClientTls,
}

impl PartialEq for CertifiedClient {
    fn eq(&self, other: &Self) -> bool {
        self.tls == other.tls
    }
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
    Watched::load(path.clone(), move || {
        let identity = target
            .certificate_files
            .as_ref()
            .map(|(certificate, key)| (certificate.as_path(), key.as_path()));
        let tls = ClientTls::read(target.ca_file.as_deref(), identity)?.with_system_cas();

        let mut newest = newest.lock();
        if let Some(known) = newest.as_ref().filter(|known| known.tls == tls) {
            return Ok(known.clone());
        }
        let client = build(&target, headers.clone(), &tls).map_err(|error| WatchedError::Content {
            path: path.clone(),
            problem: format!("cannot be used for TLS: {}", causes(&error)),
        })?;
        Ok(newest.insert(CertifiedClient { client, tls }).clone())
    })
}

fn build(target: &TargetConfig, headers: HeaderMap, tls: &ClientTls) -> reqwest::Result<Client> {
    let client = Client::builder()
        .user_agent(USER_AGENT)
        .timeout(target.timeout)
        // A redirected request may arrive without its body.
        .redirect(Policy::none())
        .tls_danger_accept_invalid_certs(target.is_tls_unchecked)
        .default_headers(headers);
    tls.for_http(client)?.build()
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
