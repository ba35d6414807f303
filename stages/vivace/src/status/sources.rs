//! Reads `/metrics` of other processes.
//! Owns: finding their addresses, and the limits of number and size.
//! Guarantee: a process counts completely or not at all, and this one never.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use axum::body::Body;
use axum::http::Request;
use futures::future::join_all;
use futures::{StreamExt, stream};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};
use tower::ServiceExt;
use vivace_runtime::GrpcClient;

use super::samples::Samples;

/// How long the log and other processes may take to answer, all together.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// Processes that are asked.
const PROCESSES_MAX: usize = 512;
/// Of these, how many at the same time.
const REQUESTS_MAX: usize = 32;
/// Size of the metrics of one process. With a thousand tenants they have about a megabyte.
const PAGE_BYTES_MAX: usize = 8 << 20;
/// Length of a line of them.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Before the name of a process without TLS and access control.
const PLAIN: &str = "http://";
pub(super) const SETTING: &str = "VIVACE_QUERY_FRONTEND_STATUS_SOURCES";

/// The other processes.
#[derive(Clone, Debug)]
pub(super) struct Sources {
    /// As the setting has them.
    pub(super) names: Vec<String>,
    /// Has the certificate and the secret of a stage. It speaks HTTP/2, as all ports do.
    pub(super) client: GrpcClient,
    /// Where this process listens.
    pub(super) own: SocketAddr,
}

impl Sources {
    /// The sum of their metrics, and a sentence for each one that is not in it.
    pub(super) async fn read(&self, deadline: Instant) -> (Samples, Vec<String>) {
        let (addresses, mut missing) = self.addresses(deadline).await;
        if addresses.len() > PROCESSES_MAX {
            missing.push(format!(
                "Only {PROCESSES_MAX} of {} processes are counted: use Prometheus for the sum of all.",
                addresses.len()
            ));
        }
        let ask = |(address, name): (SocketAddr, String)| {
            let client = if name.starts_with(PLAIN) { GrpcClient::default() } else { self.client.clone() };
            let is_address = name.ends_with(&address.to_string());
            let who = if is_address { name } else { format!("{name} at {address}") };
            async move {
                within(deadline, metrics(client, address)).await.map_err(|error| {
                    format!(
                        "The counts lack {who} ({}): check that it runs, can be reached, and has the \
                         same settings of TLS and access.",
                        error.root_cause()
                    )
                })
            }
        };
        let mut answers = stream::iter(addresses).take(PROCESSES_MAX).map(ask).buffer_unordered(REQUESTS_MAX);
        let mut sum = Samples::default();
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(samples) => sum.merge(samples),
                Err(sentence) => missing.push(sentence),
            }
        }
        missing.sort();
        (sum, missing)
    }

    /// The addresses of other processes with their names, and a sentence for each name that has none.
    async fn addresses(&self, deadline: Instant) -> (BTreeMap<SocketAddr, String>, Vec<String>) {
        // A slow DNS lookup must leave time for the other sources.
        let deadline = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        let found = join_all(self.names.iter().map(|name| within(deadline, resolve(name)))).await;
        let (mut addresses, mut missing) = (BTreeMap::new(), Vec::new());
        for (name, found) in self.names.iter().zip(found) {
            match found {
                Ok(found) => addresses.extend(found.into_iter().map(|address| (address, name.clone()))),
                Err(error) => missing.push(format!(
                    "The counts lack {name}, which has no address ({error}): check that it runs, and {SETTING}."
                )),
            }
        }
        addresses.retain(|address, _| !leads_to(*address, self.own));
        (addresses, missing)
    }
}

async fn within<T>(deadline: Instant, work: impl Future<Output = Result<T>>) -> Result<T> {
    timeout_at(deadline, work).await.map_err(|_| anyhow!("no answer in time"))?
}

/// The addresses of a name, of one family: a process that has both would count twice.
async fn resolve(name: &str) -> Result<Vec<SocketAddr>> {
    let mut addresses: Vec<_> = lookup_host(name.trim_start_matches(PLAIN)).await?.collect();
    if addresses.iter().any(SocketAddr::is_ipv4) {
        addresses.retain(SocketAddr::is_ipv4);
    }
    Ok(addresses)
}

/// Whether a connection to `address` arrives at the port of this machine that listens on `own`.
fn leads_to(address: SocketAddr, own: SocketAddr) -> bool {
    // Only an address of this machine can be bound.
    let is_local = || UdpSocket::bind((address.ip(), 0)).is_ok();
    address == own || address.port() == own.port() && own.ip().is_unspecified() && is_local()
}

/// Reads the page as it arrives, so only what is needed of it takes memory.
async fn metrics(client: GrpcClient, address: SocketAddr) -> Result<Samples> {
    let request = Request::get("/metrics").body(tonic::body::Body::empty())?;
    let response = client.channel(address)?.oneshot(request).await?;
    ensure!(response.status().is_success(), "it answers {}", response.status());
    let mut chunks = Body::new(response.into_body()).into_data_stream();
    let (mut samples, mut rest, mut bytes) = (Samples::default(), Vec::new(), 0);
    while let Some(chunk) = chunks.next().await.transpose()? {
        bytes += chunk.len();
        ensure!(bytes <= PAGE_BYTES_MAX, "its metrics have more than {} MiB", PAGE_BYTES_MAX >> 20);
        rest.extend_from_slice(&chunk);
        let lines = rest.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        samples.merge(Samples::of(&String::from_utf8_lossy(&rest[..lines])));
        rest.drain(..lines);
        ensure!(rest.len() <= LINE_BYTES_MAX, "it answers with something else than metrics");
    }
    ensure!(rest.is_empty(), "it answers with something else than metrics");
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_knows_its_own_address() {
        let leads = |address: &str, own: &str| leads_to(address.parse().unwrap(), own.parse().unwrap());
        assert!(leads("127.0.0.1:3200", "127.0.0.1:3200") && leads("127.0.0.1:3200", "0.0.0.0:3200"));
        assert!(!leads("127.0.0.1:3201", "0.0.0.0:3200") && !leads("127.0.0.2:3200", "127.0.0.1:3200"));
    }
}
