//! Public senders of Zipkin's and Jaeger's formats give the same bytes to Vivace and to an OpenTelemetry Collector.
//! What Vivace returns must equal what the collector exports, but for the differences that `differences.rs` names.
//! The tables of bench/reports/senders.md must say what these tests see.

mod clients;
mod collector;
mod differences;
mod formats;
mod outcome;
mod page;
mod tee;
mod topics;

use std::time::Duration;

use anyhow::Context;
use serde_json::json;
use vivace_integration_tests::{Vivace, bounded};

use self::clients::{CLIENTS, Client};
use self::collector::{Collector, Pipelines, sample, version};
use self::formats::{Format, Port, Ports};
use self::outcome::Outcome;
use self::tee::Tee;

const TEST_LIMIT: Duration = Duration::from_secs(400);

/// The values of `format` of the collector's Zipkin exporter.
const EXPORTED: [(&str, Format); 2] = [("json", Format::ZipkinV2Json), ("proto", Format::ZipkinV2Protobuf)];

/// Vivace and the collector, and a tee before each pair of their ports.
struct Both {
    _vivace: Vivace,
    api: vivace_api::Client,
    ports: Ports,
    collector: Collector,
    tees: Vec<(Port, Tee)>,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, the collector and the clients of scripts/senders.sh"]
async fn clients_give_the_spans_that_the_collector_makes() {
    bounded(TEST_LIMIT, async {
        let both = Both::start().await.expect("all starts");
        let mut rows = Vec::new();
        for client in CLIENTS {
            for format in client.formats {
                let sender = client.title().expect("its version is pinned");
                rows.push((sender, format.title(), both.sent_by(client, *format).await));
            }
        }
        for (seed, (name, format)) in (1..).zip(EXPORTED) {
            let version = version("exporter/zipkinexporter").expect("it is pinned");
            let sender = format!("collector, Zipkin exporter {version}");
            rows.push((sender, format.title(), both.exported(name, format, seed).await));
        }
        page::has_table(rows).unwrap();
    })
    .await;
}

impl Both {
    async fn start() -> anyhow::Result<Self> {
        let (ports, theirs) = (Ports::free()?, Ports::free()?);
        let vivace = Vivace::start(ports.options()).await?;
        let mut tees = Vec::new();
        for port in Port::FOR_SPANS {
            tees.push((port, Tee::start(port.is_udp(), ports.of(port), theirs.of(port)).await?));
        }
        let at = |port| json!({"endpoint": theirs.of(port)});
        let mut pipelines = Pipelines::default();
        pipelines.receive("zipkin", at(Port::Zipkin));
        let protocols = json!({
            "grpc": at(Port::JaegerGrpc),
            "thrift_http": at(Port::JaegerHttp),
            "thrift_compact": at(Port::JaegerCompact),
            "thrift_binary": at(Port::JaegerBinary),
        });
        pipelines.receive("jaeger", json!({"protocols": protocols}));
        let url = format!("http://{}/api/v2/spans", address(&tees, Port::Zipkin)?);
        for (name, _) in EXPORTED {
            pipelines.export(&format!("zipkin/{name}"), json!({"endpoint": url, "format": name}))?;
        }
        let collector = Collector::start(pipelines).await?;
        Ok(Self { api: vivace.client(), _vivace: vivace, ports, collector, tees })
    }

    async fn sent_by(&self, client: &Client, format: Format) -> anyhow::Result<Outcome> {
        self.collector.forget();
        let (to, sampling) = (address(&self.tees, format.port())?, self.ports.of(Port::JaegerSampling));
        let (id, spans) = client.send(format, to, sampling).await?;
        let Some(substitute) = client.substitute(format) else { return self.compare(format, spans).await };
        client.send(substitute, to, sampling).await?;
        let reference = self.collector.take(spans).await?;
        Outcome::of_refused(&self.api, id, format.family(), &reference).await
    }

    async fn exported(&self, name: &str, format: Format, seed: u64) -> anyhow::Result<Outcome> {
        self.collector.forget();
        let spans = self.collector.export(&format!("zipkin/{name}"), sample(seed)).await?;
        self.compare(format, spans).await
    }

    async fn compare(&self, format: Format, spans: usize) -> anyhow::Result<Outcome> {
        Outcome::of(&self.api, format.family(), self.collector.take(spans).await?).await
    }
}

fn address(tees: &[(Port, Tee)], port: Port) -> anyhow::Result<&str> {
    Ok(&tees.iter().find(|(of, _)| *of == port).context("the port has no tee")?.1.address)
}

#[test]
fn every_format_has_a_client() {
    for format in Format::ALL {
        assert!(CLIENTS.iter().any(|client| client.formats.contains(&format)), "{format:?}");
    }
}
