//! Measures what a whole server costs for the same spans in each format of senders.
//! Owns: the formats, their requests and the table. Does not own: what a span is in a format (`zipkin`, `jaeger`).
//! Guarantee: a format has a figure only if every span of it was stored.

mod flat;
mod jaeger;
mod transport;
mod tree;
mod zipkin;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use clap::Args;
use prost::Message;
use vivace_integration_tests::free_port;
use vivace_model::duration_text::{format_duration, read_duration};
use vivace_model::{Clock, SystemClock};
use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_proto::otlp::trace::ResourceSpans;
use vivace_sample::{Options, Shop};

use self::transport::Transport::{self, Grpc, Http, Udp};
use self::transport::{PACKET_BYTES_MAX, Request};
use crate::{Server, fresh, settings, wait_stored};

/// Spans of a request, about. They have one resource, as those of an SDK do: Jaeger's thrift allows no more.
const REQUEST_SPANS: usize = 300;

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/x-protobuf";
const THRIFT: &str = "application/x-thrift";

struct Format {
    name: &'static str,
    /// The setting of its port, between `VIVACE_DISTRIBUTOR_` and `_LISTEN`.
    port: &'static str,
    transport: Transport,
    encode: fn(&ResourceSpans) -> Result<Vec<u8>>,
}

const fn format(
    name: &'static str,
    port: &'static str,
    transport: Transport,
    encode: fn(&ResourceSpans) -> Result<Vec<u8>>,
) -> Format {
    Format { name, port, transport, encode }
}

/// The first is what the others are compared with.
const FORMATS: [Format; 11] = [
    format(
        "OTLP gRPC",
        "GRPC",
        Grpc("/opentelemetry.proto.collector.trace.v1.TraceService/Export"),
        otlp_protobuf,
    ),
    format("OTLP HTTP protobuf", "HTTP", Http("/v1/traces", PROTOBUF), otlp_protobuf),
    format("OTLP HTTP JSON", "HTTP", Http("/v1/traces", JSON), otlp_json),
    format("Zipkin v2 JSON", "ZIPKIN", Http("/api/v2/spans", JSON), zipkin::v2_json),
    format("Zipkin v2 protobuf", "ZIPKIN", Http("/api/v2/spans", PROTOBUF), zipkin::v2_protobuf),
    format("Zipkin v1 JSON", "ZIPKIN", Http("/api/v1/spans", JSON), zipkin::v1_json),
    format("Zipkin v1 thrift", "ZIPKIN", Http("/api/v1/spans", THRIFT), zipkin::v1_thrift),
    format("Jaeger gRPC", "JAEGER_GRPC", Grpc("/jaeger.api_v2.CollectorService/PostSpans"), jaeger::protobuf),
    format("Jaeger HTTP", "JAEGER_HTTP", Http("/api/traces", THRIFT), jaeger::thrift),
    format("Jaeger UDP compact", "JAEGER_COMPACT", Udp, jaeger::compact_packet),
    format("Jaeger UDP binary", "JAEGER_BINARY", Udp, jaeger::binary_packet),
];

/// The arguments of `vivace-bench formats`.
#[derive(Args, Debug)]
pub struct Formats {
    /// The binary to measure.
    #[arg(long, default_value = "target/release/vivace")]
    binary: PathBuf,
    /// Folder for the server's data; emptied for each format.
    #[arg(long, default_value = "target/bench-formats")]
    data: PathBuf,
    /// Spans to send in each format, about.
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u32).range(1..))]
    spans: u32,
    /// Spans per second over UDP, where no answer slows a sender down.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(1..))]
    udp_rate: u32,
    /// The age at which the server seals a block.
    #[arg(long, default_value = "5s", value_parser = read_duration)]
    block_age: Duration,
}

impl Formats {
    /// Gives each format to a new server, and `print`s a table row by row.
    ///
    /// # Errors
    /// When a server does not start, refuses a request or does not store every span.
    pub async fn run(&self, print: impl Fn(&str)) -> Result<()> {
        print(
            "| format | spans stored | bytes sent per span | CPU-seconds per million spans | times OTLP gRPC |",
        );
        print("| --- | ---: | ---: | ---: | ---: |");
        let (start, mut first) = (SystemClock.now().0, None);
        for format in &FORMATS {
            let mut requests = Vec::new();
            batches(start, self.spans as usize, |batch| format.add(batch, &mut requests))?;
            let spans: usize = requests.iter().map(|request| request.spans).sum();
            let bytes = requests.iter().map(|request| request.body.len()).sum::<usize>() / spans;
            let cpu =
                self.cpu_seconds(format, &requests, spans).await.context(format.name)? * 1e6 / spans as f64;
            let times = cpu / *first.get_or_insert(cpu);
            print(&format!("| {} | {spans} | {bytes} | {cpu:.1} | {times:.2} |", format.name));
        }
        Ok(())
    }

    /// From the first request until all spans are in listed blocks.
    async fn cpu_seconds(&self, format: &Format, requests: &[Request], spans: usize) -> Result<f64> {
        fresh(&self.data)?;
        let port = free_port()?;
        let mut settings = settings(&format_duration(self.block_age));
        settings.push((format!("VIVACE_DISTRIBUTOR_{}_LISTEN", format.port), format!("127.0.0.1:{port}")));
        let server = Server::start(&self.binary, &self.data, &settings).await?;
        let before = server.cpu()?.total();
        format.transport.send(port, requests, self.udp_rate).await?;
        transport::wait_acknowledged(&server, spans).await?;
        wait_stored(&self.data, spans as u64).await?;
        Ok(server.cpu()?.total() - before)
    }
}

impl Format {
    /// Encodes a batch as one request, or as several if it does not fit into a packet.
    fn add(&self, batch: &ResourceSpans, requests: &mut Vec<Request>) -> Result<()> {
        let (body, spans) = ((self.encode)(batch)?, count(batch));
        if !matches!(self.transport, Udp) || body.len() <= PACKET_BYTES_MAX {
            requests.push(Request { body: Bytes::from(self.transport.framed(body)), spans });
            return Ok(());
        }
        ensure!(spans > 1, "a span does not fit into a packet");
        let (mut first, mut second, mut left) = (batch.clone(), batch.clone(), spans / 2);
        for (one, other) in first.scope_spans.iter_mut().zip(&mut second.scope_spans) {
            let taken = left.min(one.spans.len());
            other.spans = one.spans.split_off(taken);
            left -= taken;
        }
        self.add(&first, requests)?;
        self.add(&second, requests)
    }
}

/// Gives at least `spans` spans of the sample shop in batches of one resource. Equal arguments give equal batches.
fn batches(start: u64, spans: usize, mut take: impl FnMut(&ResourceSpans) -> Result<()>) -> Result<()> {
    let (mut shop, mut made) = (Shop::new(Options { start, ..Options::default() }), 0);
    let mut open = BTreeMap::<Vec<u8>, ResourceSpans>::new();
    while made < spans {
        for group in shop.next_request().resource_spans {
            made += count(&group);
            let resource = group.resource.as_ref().map(Message::encode_to_vec).unwrap_or_default();
            let empty = || ResourceSpans { scope_spans: Vec::new(), ..group.clone() };
            let batch = open.entry(resource).or_insert_with(empty);
            for scoped in group.scope_spans {
                match batch.scope_spans.iter_mut().find(|known| known.scope == scoped.scope) {
                    Some(known) => known.spans.extend(scoped.spans),
                    None => batch.scope_spans.push(scoped),
                }
            }
            if count(batch) >= REQUEST_SPANS {
                take(batch)?;
                batch.scope_spans.clear();
            }
        }
    }
    open.values().filter(|batch| count(batch) > 0).try_for_each(take)
}

fn count(batch: &ResourceSpans) -> usize {
    batch.scope_spans.iter().map(|scoped| scoped.spans.len()).sum()
}

fn otlp_protobuf(batch: &ResourceSpans) -> Result<Vec<u8>> {
    Ok(ExportTraceServiceRequest { resource_spans: vec![batch.clone()] }.encode_to_vec())
}

fn otlp_json(batch: &ResourceSpans) -> Result<Vec<u8>> {
    Ok(serde_json::to_vec(&ExportTraceServiceRequest { resource_spans: vec![batch.clone()] })?)
}
