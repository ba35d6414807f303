//! Asks other processes for their metrics and their checks, and queriers for a sign of life.
//! Owns: finding their addresses, and the limits of number and size.
//! Guarantee: a process counts completely or not at all, and this one never.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response, StatusCode};
use futures::future::join_all;
use futures::{StreamExt, stream};
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout_at};
use tower::ServiceExt;
use vivace_model::UnixNanos;
use vivace_runtime::{GrpcClient, StageChannel};

use super::process_report::{Checks, ProcessReport};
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
/// Size of the checks of one process. With an error for each of a thousand partitions they have half a megabyte.
const CHECKS_BYTES_MAX: usize = 2 << 20;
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

/// What the other processes have answered.
#[derive(Debug, Default)]
pub(super) struct Answers {
    /// The sum of their metrics.
    pub(super) samples: Samples,
    pub(super) processes: Vec<ProcessReport>,
    pub(super) unreachable: Vec<Unreachable>,
    /// Sentences about what is not in the answers.
    pub(super) missing: Vec<String>,
}

/// A process that gave no usable answer, or a name without an address.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Unreachable {
    pub(super) name: String,
    pub(super) reason: String,
}

/// One address of a source.
struct Target {
    name: String,
    address: SocketAddr,
    client: GrpcClient,
}

impl Sources {
    /// The metrics and the checks of all processes.
    pub(super) async fn read(&self, now: UnixNanos, deadline: Instant) -> Answers {
        let (targets, unreachable) = self.targets(deadline).await;
        let mut answers = Answers { unreachable, ..Answers::default() };
        if targets.len() > PROCESSES_MAX {
            answers.missing.push(format!(
                "Only {PROCESSES_MAX} of {} processes are asked: use Prometheus for all.",
                targets.len()
            ));
        }

        let asked = stream::iter(targets).take(PROCESSES_MAX).map(|target| async move {
            let answer = within(deadline, target.metrics_and_checks()).await;
            (target.name, answer)
        });
        let mut asked = asked.buffer_unordered(REQUESTS_MAX);
        while let Some((name, answer)) = asked.next().await {
            match answer {
                Ok((samples, checks)) => {
                    answers.processes.push(ProcessReport::new(Some(name), checks, &samples, now));
                    answers.samples.merge(samples);
                }
                Err(error) => answers.unreachable.push(Unreachable::new(name, &error)),
            }
        }

        answers.processes.sort_by(|left, right| left.name.cmp(&right.name));
        answers.unreachable.sort();
        answers
            .missing
            .extend(answers.unreachable.iter().map(|process| format!("The counts lack {process}.")));
        answers.missing.sort();
        answers
    }

    /// The sum of the metrics of the processes that answer.
    pub(super) async fn samples(&self, deadline: Instant) -> Samples {
        let (targets, _unreachable) = self.targets(deadline).await;
        let asked = stream::iter(targets)
            .take(PROCESSES_MAX)
            .map(|target| within(deadline, async move { metrics(target.channel()?).await }));

        let mut asked = asked.buffer_unordered(REQUESTS_MAX);
        let mut sum = Samples::default();
        while let Some(answer) = asked.next().await {
            sum.merge(answer.unwrap_or_default());
        }
        sum
    }

    /// The queriers that do not answer. A connection alone would prove nothing: a process that hangs still accepts it.
    pub(super) async fn unreachable_queriers(
        &self,
        queriers: Vec<SocketAddr>,
        deadline: Instant,
    ) -> Vec<Unreachable> {
        let asked = stream::iter(queriers).take(PROCESSES_MAX).map(|address| async move {
            let answer = within(deadline, async { get(self.client.channel(address)?, "/live").await }).await;
            answer.err().map(|error| Unreachable::new(address.to_string(), &error))
        });

        let answers: Vec<_> = asked.buffer_unordered(REQUESTS_MAX).collect().await;
        let mut unreachable: Vec<_> = answers.into_iter().flatten().collect();
        unreachable.sort();
        unreachable
    }

    /// The other processes, and the names that have no address.
    async fn targets(&self, deadline: Instant) -> (Vec<Target>, Vec<Unreachable>) {
        // A slow DNS lookup must leave time for the other sources.
        let deadline = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        let found = join_all(self.names.iter().map(|name| within(deadline, resolve(name)))).await;

        let mut names = BTreeMap::new();
        let mut unreachable = Vec::new();
        for (name, found) in self.names.iter().zip(found) {
            match found {
                Ok(found) => names.extend(found.into_iter().map(|address| (address, name))),
                Err(error) => {
                    unreachable
                        .push(Unreachable { name: name.clone(), reason: format!("no address: {error}") });
                }
            }
        }

        names.retain(|address, _| !leads_to(*address, self.own));
        (names.into_iter().map(|(address, name)| self.target(name, address)).collect(), unreachable)
    }

    fn target(&self, name: &str, address: SocketAddr) -> Target {
        let client = if name.starts_with(PLAIN) { GrpcClient::default() } else { self.client.clone() };
        let is_address = name.ends_with(&address.to_string());
        let name = if is_address { name.to_owned() } else { format!("{name} at {address}") };
        Target { name, address, client }
    }
}

impl Target {
    fn channel(&self) -> Result<StageChannel> {
        Ok(self.client.channel(self.address)?)
    }

    async fn metrics_and_checks(&self) -> Result<(Samples, Checks)> {
        let channel = self.channel()?;
        Ok((metrics(channel.clone()).await?, checks(channel).await?))
    }
}

impl Unreachable {
    fn new(name: String, error: &anyhow::Error) -> Self {
        Self { name, reason: error.root_cause().to_string() }
    }
}

impl fmt::Display for Unreachable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.name, self.reason)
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

async fn get(channel: StageChannel, path: &str) -> Result<Response<Body>> {
    let request = Request::get(path).body(tonic::body::Body::empty())?;
    Ok(channel.oneshot(request).await?.map(Body::new))
}

/// The checks of a process, whether it is ready or not.
async fn checks(channel: StageChannel) -> Result<Checks> {
    let response = get(channel, "/ready?detail").await?;
    let status = response.status();
    ensure!([StatusCode::OK, StatusCode::SERVICE_UNAVAILABLE].contains(&status), "it answers {status}");

    let json = to_bytes(response.into_body(), CHECKS_BYTES_MAX).await?;
    serde_json::from_slice(&json).map_err(|_| anyhow!("it answers with something else than checks"))
}

/// Reads the page as it arrives, so only what is needed of it takes memory.
async fn metrics(channel: StageChannel) -> Result<Samples> {
    let response = get(channel, "/metrics").await?;
    ensure!(response.status().is_success(), "it answers {}", response.status());
    let mut chunks = response.into_body().into_data_stream();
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
