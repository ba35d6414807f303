//! The OpenTelemetry Collector of scripts/collector.sh, as a sender and as the reference for translations.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, TracesData};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use vivace_integration_tests::{eventually, repository, tool};
use vivace_sample::{Options, Shop};
use vivace_testkit::Process;

use super::clients::version_after;
use super::formats::free_address;

const START_LIMIT: Duration = Duration::from_secs(60);
const EXPORT_LIMIT: Duration = Duration::from_secs(40);

/// The receivers and exporters under test, by their names in the collector's configuration.
#[derive(Default)]
pub(super) struct Pipelines {
    receivers: BTreeMap<String, Value>,
    /// Each with the address of an OTLP receiver of its own.
    exporters: BTreeMap<String, (Value, String)>,
}

impl Pipelines {
    /// Adds a receiver, whose spans [`Collector::take`] gives.
    pub(super) fn receive(&mut self, name: &str, settings: Value) {
        self.receivers.insert(name.to_owned(), settings);
    }

    /// Adds an exporter, to which [`Collector::export`] gives spans.
    pub(super) fn export(&mut self, name: &str, settings: Value) -> anyhow::Result<()> {
        self.exporters.insert(name.to_owned(), (settings, free_address()?));
        Ok(())
    }

    fn configuration(&self, sink: &str) -> Value {
        // An export then happens once, and its failure is the answer.
        let direct = |mut settings: Value| {
            settings["sending_queue"] = json!({"enabled": false});
            settings["retry_on_failure"] = json!({"enabled": false});
            settings["timeout"] = format!("{}s", EXPORT_LIMIT.as_secs()).into();
            settings
        };
        let received =
            json!({"receivers": self.receivers.keys().collect::<Vec<_>>(), "exporters": ["otlp_grpc"]});
        let mut all = json!({
            "receivers": self.receivers,
            "exporters": {"otlp_grpc": direct(json!({"endpoint": sink, "tls": {"insecure": true}, "compression": "none"}))},
            // Without metrics it opens no port of its own.
            "service": {"telemetry": {"metrics": {"level": "none"}}, "pipelines": {"traces": received}},
        });
        for (index, (name, (settings, address))) in self.exporters.iter().enumerate() {
            let receiver = format!("otlp/{index}");
            all["receivers"][&receiver] = json!({"protocols": {"grpc": {"endpoint": address}}});
            all["exporters"][name] = direct(settings.clone());
            all["service"]["pipelines"][format!("traces/{index}")] =
                json!({"receivers": [receiver], "exporters": [name]});
        }
        all
    }
}

/// A running collector, and the OTLP server to which it exports what it receives.
pub(super) struct Collector {
    _process: Process,
    _server: JoinSet<Result<(), tonic::transport::Error>>,
    _folder: TempDir,
    pipelines: Pipelines,
    sink: Sink,
}

impl Collector {
    pub(super) async fn start(pipelines: Pipelines) -> anyhow::Result<Self> {
        let (sink, address, mut server) = (Sink::default(), free_address()?, JoinSet::new());
        let incoming = TcpIncoming::bind(address.parse()?)?;
        server.spawn(Server::builder().serve_with_incoming(TraceServiceServer::new(sink.clone()), incoming));
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("collector.yaml");
        fs::write(&file, pipelines.configuration(&address).to_string())?;
        let mut command = Command::new(tool("collector/otelcol")?);
        command.arg("--config").arg(file);
        let mut process = Process::spawn_guarded("collector", &command, &folder.path().join("output.log"))?;
        process.printed("Everything is ready", START_LIMIT).await.with_context(|| process.output())?;
        Ok(Self { _process: process, _server: server, _folder: folder, pipelines, sink })
    }

    /// Lets an exporter send the requests, and gives the number of their spans.
    pub(super) async fn export(
        &self,
        name: &str,
        requests: Vec<ExportTraceServiceRequest>,
    ) -> anyhow::Result<usize> {
        let (_, address) = self.pipelines.exporters.get(name).context("no such exporter")?;
        let mut client = TraceServiceClient::connect(format!("http://{address}")).await?;
        let mut spans = 0;
        for request in requests {
            spans += count(&request.resource_spans);
            client.export(request).await?;
        }
        Ok(spans)
    }

    /// Waits until the receivers have made so many spans since the last call, and gives them.
    pub(super) async fn take(&self, spans: usize) -> anyhow::Result<TracesData> {
        eventually(EXPORT_LIMIT, || async {
            let mut received = self.sink.0.lock();
            ensure!(
                count(&received) == spans,
                "the collector has made {} of {spans} spans",
                count(&received)
            );
            Ok(TracesData { resource_spans: std::mem::take(&mut received) })
        })
        .await
    }

    /// Drops what a sender that failed has left.
    pub(super) fn forget(&self) {
        self.sink.0.lock().clear();
    }
}

#[derive(Clone, Default)]
struct Sink(Arc<Mutex<Vec<ResourceSpans>>>);

#[async_trait::async_trait]
impl TraceService for Sink {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.lock().extend(request.into_inner().resource_spans);
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

fn count(groups: &[ResourceSpans]) -> usize {
    groups.iter().flat_map(|group| &group.scope_spans).map(|scoped| scoped.spans.len()).sum()
}

/// Some traces of the sample shop, each spread over several requests. A request has one resource: from Zipkin's format,
/// the collector would give all instances of a service the attributes of the first.
pub(super) fn sample(seed: u64) -> Vec<ExportTraceServiceRequest> {
    let mut shop =
        Shop::new(Options { seed, traces_in_flight: 12, spans_per_request: 20, ..Options::default() });
    let requests = [shop.next_request()].into_iter().chain(shop.drain());
    let groups = requests.flat_map(|request| request.resource_spans);
    groups.map(|group| ExportTraceServiceRequest { resource_spans: vec![group] }).collect()
}

/// The pinned version of a part of the collector.
pub(super) fn version(part: &str) -> anyhow::Result<String> {
    version_after(
        &fs::read_to_string(repository().join("compose/tests/collector/go.mod"))?,
        &format!("/{part} "),
    )
}
