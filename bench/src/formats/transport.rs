//! Sends encoded requests to a port on loopback, over HTTP, gRPC or UDP.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use reqwest::{Client, StatusCode};
use tokio::net::UdpSocket;
use tokio::time::{Instant, sleep, sleep_until};
use vivace_integration_tests::eventually;

use crate::Server;

/// What Jaeger's clients put into a packet at most.
pub(super) const PACKET_BYTES_MAX: usize = 65_000;

const IN_FLIGHT: usize = 16;
/// Times a request is tried before the run fails.
const ATTEMPTS_MAX: usize = 500;
const PAUSE: Duration = Duration::from_millis(20);
/// Longest wait for an answer, and for the last packet to be in the log.
const ANSWER_LIMIT: Duration = Duration::from_secs(60);

pub(super) struct Request {
    pub(super) body: Bytes,
    pub(super) spans: usize,
}

pub(super) enum Transport {
    /// With a path and a content type.
    Http(&'static str, &'static str),
    /// With a path.
    Grpc(&'static str),
    Udp,
}

impl Transport {
    /// A message as the body of a request.
    pub(super) fn framed(&self, message: Vec<u8>) -> Vec<u8> {
        match self {
            Self::Grpc(_) => [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat(),
            Self::Http(..) | Self::Udp => message,
        }
    }

    /// Sends requests as fast as they are acknowledged, and packets at `udp_rate` spans per second.
    pub(super) async fn send(&self, port: u16, requests: &[Request], udp_rate: u32) -> Result<()> {
        let client = Client::builder().timeout(ANSWER_LIMIT);
        let (client, path, kind) = match *self {
            Self::Http(path, kind) => (client.build()?, path, kind),
            Self::Grpc(path) => (client.http2_prior_knowledge().build()?, path, "application/grpc"),
            Self::Udp => return packets(port, requests, udp_rate).await,
        };
        let url = format!("http://127.0.0.1:{port}{path}");
        let requests = stream::iter(requests.iter().map(Ok));
        requests.try_for_each_concurrent(IN_FLIGHT, |request| post(&client, &url, kind, &request.body)).await
    }
}

async fn post(client: &Client, url: &str, kind: &str, body: &Bytes) -> Result<()> {
    for _ in 0..ATTEMPTS_MAX {
        let answer = client.post(url).header("content-type", kind).body(body.clone()).send().await?;
        // A refusal of gRPC has its status among the headers.
        let (status, headers) = (answer.status(), answer.headers().clone());
        let code = headers.get("grpc-status").map(|code| tonic::Code::from_bytes(code.as_bytes()));
        let text = answer.text().await?;
        match (status, code) {
            (StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE, _)
            | (_, Some(tonic::Code::Unavailable | tonic::Code::ResourceExhausted)) => sleep(PAUSE).await,
            (_, None | Some(tonic::Code::Ok)) if status.is_success() => return Ok(()),
            _ => bail!("request refused: {status}, {headers:?}: {text}"),
        }
    }
    bail!("a request was not acknowledged in {ATTEMPTS_MAX} attempts")
}

async fn packets(port: u16, requests: &[Request], rate: u32) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    socket.connect(("127.0.0.1", port)).await?;
    for Request { body, spans } in requests {
        // Never sooner, to catch up: a burst would overflow the server's socket.
        let next = Instant::now() + Duration::from_secs(*spans as u64) / rate;
        socket.send(body).await?;
        sleep_until(next).await;
        eventually(ANSWER_LIMIT, || async { is_read(port) }).await?;
    }
    Ok(())
}

/// Whether the server has read all packets of its port. Asking the system costs the server nothing.
fn is_read(port: u16) -> Result<()> {
    let (sockets, own) = (std::fs::read_to_string("/proc/net/udp")?, format!(":{port:04X}"));
    let mut rows = sockets.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let row = rows.find(|row| row.len() > 4 && row[1].ends_with(&own)).context("nobody listens")?;
    ensure!(row[4].ends_with(":00000000"), "the server does not read its packets");
    Ok(())
}

/// Waits until the server has so many spans in its log. Dropped packets and spans show here.
pub(super) async fn wait_acknowledged(server: &Server, spans: usize) -> Result<()> {
    eventually(ANSWER_LIMIT, || async {
        let page = server.client().get("/metrics").send().await?.text();
        let lines =
            page.lines().filter(|line| line.starts_with("vivace_distributor_acknowledged_spans_total"));
        let taken: usize = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<usize>().ok()).sum();
        ensure!(taken == spans, "the server took {taken} of {spans} spans; for UDP, lower --udp-rate");
        Ok(())
    })
    .await
}
