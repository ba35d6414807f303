//! Where the company's spans go: one process on a folder, or a process for each stage on Kafka and a delayed bucket.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use vivace_api::Client;
use vivace_integration_tests::Stage;

use crate::process::{metric, wait_idle};
use crate::stack::installation::{Installation, Pod};
use crate::stack::options::{Binary, Stack};
use crate::{LoadOptions, Payload, Server, fresh, send};

/// Processes that are idle for this time have caught up.
const CAUGHT_UP: Duration = Duration::from_millis(1500);
const STORE_REQUESTS: &str = "vivace_store_requests_total";

/// The running processes of one binary.
pub(super) struct Deployment<'a> {
    pub(super) api: Client,
    otlp: String,
    processes: Processes<'a>,
}

enum Processes<'a> {
    One(Box<Server>),
    Stages { pods: Vec<(Stage, Pod)>, services: Box<Installation<'a>> },
}

impl<'a> Deployment<'a> {
    pub(super) async fn on_folder(options: &Stack, binary: &Binary) -> Result<Self> {
        let mut settings = vec![
            ("VIVACE_MEMORY_LIMIT".to_owned(), "4GiB".to_owned()),
            ("VIVACE_INCIDENTS_WATCH".to_owned(), "false".to_owned()),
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
        let settings = [
            ("VIVACE_QUERY_FRONTEND_QUERIERS", querier.vivace.internal()),
            ("VIVACE_INCIDENTS_WATCH", "false".to_owned()),
        ];
        let frontend = services.start_stage(Stage::QueryFrontend, &settings).await?;

        let api = frontend.vivace.client();
        let otlp = distributor.vivace.otlp_grpc();
        let pods = vec![
            (Stage::Distributor, distributor),
            (Stage::Ingester, ingester),
            (Stage::Compactor, compactor),
            (Stage::Querier, querier),
            (Stage::QueryFrontend, frontend),
        ];
        Ok(Self { api, otlp, processes: Processes::Stages { pods, services: Box::new(services) } })
    }

    /// Replaces the query-frontend by one that watches, and has the memory for all operations.
    pub(super) async fn start_watcher(&mut self) -> Result<()> {
        let Processes::Stages { pods, services } = &mut self.processes else {
            bail!("the watcher is measured only with --kafka");
        };
        pods.retain(|(stage, _)| *stage != Stage::QueryFrontend);
        let (_, querier) =
            pods.iter().find(|(stage, _)| *stage == Stage::Querier).context("no querier runs")?;

        let settings = [
            ("VIVACE_QUERY_FRONTEND_QUERIERS", querier.vivace.internal()),
            ("VIVACE_INCIDENTS_WATCH", "true".to_owned()),
            ("VIVACE_MEMORY_LIMIT", "2GiB".to_owned()),
        ];
        let frontend = services.start_stage(Stage::QueryFrontend, &settings).await?;
        let timeout = self.api.timeout;
        self.api = frontend.vivace.client();
        self.api.timeout = timeout;
        pods.push((Stage::QueryFrontend, frontend));
        Ok(())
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

    /// The same for those that answer queries.
    pub(super) fn reading_cpu_seconds(&mut self) -> Result<f64> {
        let Processes::Stages { pods, .. } = &mut self.processes else { return self.cpu_seconds() };
        let readers =
            pods.iter_mut().filter(|(stage, _)| matches!(stage, Stage::Querier | Stage::QueryFrontend));
        readers.map(|(_, pod)| pod.cpu()).sum()
    }

    /// The requests that Vivace's processes have made to the store so far.
    pub(super) async fn store_requests(&self) -> Result<u64> {
        let Processes::Stages { pods, .. } = &self.processes else {
            return metric(&self.api, STORE_REQUESTS).await;
        };
        let mut requests = 0;
        for (_, pod) in pods {
            requests += metric(&pod.vivace.client(), STORE_REQUESTS).await?;
        }
        Ok(requests)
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
