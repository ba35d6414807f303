//! Where the company's spans go: one process on a folder, or a process for each stage on Kafka and a delayed bucket.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use vivace_api::Client;
use vivace_integration_tests::Stage;

use crate::process::wait_idle;
use crate::stack::installation::{Installation, Pod};
use crate::stack::options::{Binary, Stack};
use crate::{LoadOptions, Payload, Server, fresh, send};

/// Processes that are idle for this time have caught up.
const CAUGHT_UP: Duration = Duration::from_millis(1500);

/// The running processes of one binary.
pub(super) struct Deployment<'a> {
    pub(super) api: Client,
    otlp: String,
    processes: Processes<'a>,
}

enum Processes<'a> {
    One(Box<Server>),
    Stages { pods: Vec<(Stage, Pod)>, _services: Box<Installation<'a>> },
}

impl<'a> Deployment<'a> {
    pub(super) async fn on_folder(options: &Stack, binary: &Binary) -> Result<Self> {
        let mut settings = vec![
            ("VIVACE_MEMORY_LIMIT".to_owned(), "4GiB".to_owned()),
            ("VIVACE_TOPICS_PARTITIONS".to_owned(), options.partitions.to_string()),
        ];
        settings.extend_from_slice(&options.settings);

        let folder = options.folder_of(binary);
        fresh(&folder)?;
        let server = Server::start(&binary.path, &folder, &settings).await?;
        Ok(Self {
            api: server.client().clone(),
            otlp: server.otlp(),
            processes: Processes::One(Box::new(server)),
        })
    }

    pub(super) async fn on_kafka(options: &'a Stack, binary: &'a Binary) -> Result<Self> {
        let services = Installation::start(options, binary, options.partitions).await?;
        let distributor = services.start_stage(Stage::Distributor, &[]).await?;
        let ingester = services.start_stage(Stage::Ingester, &[]).await?;
        let compactor = services.start_stage(Stage::Compactor, &[]).await?;
        let querier = services.start_stage(Stage::Querier, &[]).await?;
        let queriers = [("VIVACE_QUERY_FRONTEND_QUERIERS", querier.vivace.internal())];
        let frontend = services.start_stage(Stage::QueryFrontend, &queriers).await?;

        let api = frontend.vivace.client();
        let otlp = distributor.vivace.otlp_grpc();
        let pods = vec![
            (Stage::Distributor, distributor),
            (Stage::Ingester, ingester),
            (Stage::Compactor, compactor),
            (Stage::Querier, querier),
            (Stage::QueryFrontend, frontend),
        ];
        Ok(Self { api, otlp, processes: Processes::Stages { pods, _services: Box::new(services) } })
    }

    pub(super) async fn send(&mut self, payload: Payload) -> Result<()> {
        send(&Arc::new(payload), &LoadOptions::to(self.otlp.clone())).await.map(drop)
    }

    pub(super) async fn wait_idle(&mut self) -> Result<()> {
        wait_idle(CAUGHT_UP, || self.cpu_seconds()).await
    }

    /// What Vivace's processes have used so far.
    pub(super) fn cpu_seconds(&mut self) -> Result<f64> {
        match &mut self.processes {
            Processes::One(server) => Ok(server.cpu()?.total()),
            Processes::Stages { pods, .. } => pods.iter_mut().map(|(_, pod)| pod.cpu()).sum(),
        }
    }

    /// The name of each process, with its CPU-seconds and its peak memory in bytes.
    pub(super) fn usage(&mut self) -> Result<Vec<(&'static str, f64, u64)>> {
        match &mut self.processes {
            Processes::One(server) => Ok(vec![("all stages", server.cpu()?.total(), server.peak_bytes()?)]),
            Processes::Stages { pods, .. } => pods
                .iter_mut()
                .map(|(stage, pod)| Ok((stage.argument().unwrap_or_default(), pod.cpu()?, pod.peak_bytes()?)))
                .collect(),
        }
    }
}
