//! `vivace health`: asks the server on this machine whether it is ready.
//! It finds the server by the server's own settings, so a container's health check needs no arguments. `/ready` is
//! outside the API's prefix, and needs neither a credential nor a client certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use reqwest::Client;
use reqwest::redirect::Policy;
use vivace_cli::print;

use crate::settings::ServiceSettings;

/// Below the timeout of the image's health check, so that its log has the reason of a failure.
const ANSWER_WAIT: Duration = Duration::from_secs(4);

/// The readiness check of the server that runs with some settings.
#[derive(Debug)]
pub(crate) struct HealthCheck {
    client: Client,
    url: String,
}

impl HealthCheck {
    pub(crate) fn new(settings: &ServiceSettings) -> Result<Self> {
        let scheme = if settings.certificate_file.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}/ready", reachable(settings.http_listen));

        // The certificate need not name this address. The request has no secret, and stays on this machine.
        let client = Client::builder().danger_accept_invalid_certs(true).no_proxy().redirect(Policy::none());
        Ok(Self { client: client.timeout(ANSWER_WAIT).build()?, url })
    }

    /// Fails with the server's own reason, if it gives one.
    pub(crate) async fn require_ready(&self) -> Result<()> {
        let url = &self.url;
        let answer = self.client.get(url).send().await.map_err(reqwest::Error::without_url);
        let answer = answer.with_context(|| format!("no server answers at {url} (VIVACE_HTTP_LISTEN)"))?;

        let status = answer.status();
        let text = answer.text().await.with_context(|| format!("failed to read the answer of {url}"))?;
        ensure!(status.is_success(), "{url} answers {status}: {}", text.trim());
        Ok(())
    }
}

/// `vivace health`.
///
/// # Errors
/// Why the server is not ready.
pub async fn check_health(settings: &ServiceSettings) -> Result<()> {
    HealthCheck::new(settings)?.require_ready().await?;
    print("ready\n")
}

/// A port that listens on all interfaces is reached by loopback.
#[must_use]
pub fn reachable(mut listen: SocketAddr) -> SocketAddr {
    // `[::]` takes IPv4, too, and many containers have no IPv6 loopback.
    if listen.ip().is_unspecified() {
        listen.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    listen
}
