//! A new broker and S3 server, and the stages of one binary on them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use object_store::ObjectStore;
use tokio::sync::Semaphore;
use vivace_integration_tests::{KafkaBroker, S3Server, Stage, Vivace, VivaceOptions};
use vivace_testkit::Process;

use super::options::{Binary, Stack};
use super::proxy::{Counts, Proxy, Route};
use crate::CpuSeconds;
use crate::process::metric;

const PREFIX: &str = "bench";
const POLL: Duration = Duration::from_millis(200);
const POLLS_MAX: u32 = 1500;

/// The services. They end on drop.
#[derive(Debug)]
pub(super) struct Installation<'a> {
    pub(super) options: &'a Stack,
    pub(super) binary: &'a Binary,
    pub(super) kafka: KafkaBroker,
    /// Of all proxies.
    pub(super) counts: Arc<Counts>,
    s3: S3Server,
    s3_pid: u32,
    pub(super) partitions: u32,
}

/// The process of a stage, with its own proxy to the store.
#[derive(Debug)]
pub(super) struct Pod {
    pub(super) vivace: Vivace,
    _proxy: Proxy,
}

impl<'a> Installation<'a> {
    pub(super) async fn start(options: &'a Stack, binary: &'a Binary, partitions: u32) -> Result<Self> {
        Self::on(KafkaBroker::start(), options, binary, partitions).await
    }

    /// Does the same with a broker that is started otherwise.
    pub(super) async fn on(
        kafka: impl Future<Output = Result<KafkaBroker>>,
        options: &'a Stack,
        binary: &'a Binary,
        partitions: u32,
    ) -> Result<Self> {
        let (kafka, mut s3) = futures::try_join!(kafka, S3Server::start())?;
        let s3_pid = s3.process().id();
        Ok(Self { options, binary, kafka, counts: Arc::default(), s3, s3_pid, partitions })
    }

    /// The bucket, without delay and not counted.
    pub(super) fn store(&self) -> Result<Arc<dyn ObjectStore>> {
        self.s3.store(PREFIX)
    }

    /// CPU-seconds of the S3 server, and of this process with its proxies.
    pub(super) fn store_cpu(&self) -> Result<f64> {
        Ok(CpuSeconds::of(&self.s3_pid.to_string())?.total() + CpuSeconds::of("self")?.total())
    }

    /// The usual route to the store.
    pub(super) fn route(&self) -> Result<Route> {
        Ok(Route {
            server: self.s3.endpoint().trim_start_matches("http://").parse()?,
            delay: self.options.delay,
            slow_one_in: self.options.slow_one_in,
            permits: Semaphore::new(Semaphore::MAX_PERMITS),
            files: HashMap::new(),
            counts: Arc::clone(&self.counts),
        })
    }

    /// Starts a stage, and waits until it works.
    pub(super) async fn start_stage(&self, stage: Stage, settings: &[(&str, String)]) -> Result<Pod> {
        let mut pod = self.launch(stage, settings, self.route()?)?;
        pod.vivace.wait_ready().await?;
        if stage == Stage::Ingester {
            pod.wait_for("vivace_ingester_partitions", self.partitions.into()).await?;
        }
        Ok(pod)
    }

    /// Starts a stage with the memory that the Helm chart gives it, and does not wait.
    pub(super) fn launch(&self, stage: Stage, settings: &[(&str, String)], route: Route) -> Result<Pod> {
        let memory = match stage {
            Stage::Compactor => "700MiB",
            Stage::Ingester => "600MiB",
            Stage::QueryFrontend => "500MiB",
            _ => "400MiB",
        };
        let proxy = Proxy::start(route)?;
        let options = VivaceOptions::stage(stage.argument().unwrap_or_default(), stage)
            .binary(Some(&self.binary.path))
            .partitions(self.partitions)
            .set("VIVACE_MEMORY_LIMIT", memory)
            .set("VIVACE_KAFKA_BROKERS", self.kafka.brokers())
            .set("VIVACE_STORAGE_URL", self.s3.url(PREFIX))
            .set_all(&S3Server::environment_at(&format!("http://{}", proxy.address)));
        let options = settings.iter().fold(options, |options, (name, value)| options.set(name, value));
        Ok(Pod { vivace: Vivace::launch(options.set_all(&self.options.settings))?, _proxy: proxy })
    }
}

impl Pod {
    pub(super) fn cpu(&mut self) -> Result<f64> {
        cpu_of(self.vivace.process()?)
    }

    pub(super) fn peak_bytes(&mut self) -> Result<u64> {
        let (_, peak) = self.vivace.process()?.memory_bytes()?;
        Ok(peak)
    }

    /// The sum of all series of a metric.
    pub(super) async fn metric(&self, name: &str) -> Result<u64> {
        metric(&self.vivace.client(), name).await
    }

    /// Waits until a metric has reached a value.
    pub(super) async fn wait_for(&mut self, name: &str, value: u64) -> Result<()> {
        for _ in 0..POLLS_MAX {
            if self.metric(name).await? >= value {
                return Ok(());
            }
            tokio::time::sleep(POLL).await;
        }
        bail!("{name} did not reach {value}:\n{}", self.vivace.process()?.output())
    }

    /// Shuts it down gracefully. Its CPU time can still be read.
    pub(super) async fn drain(&mut self) -> Result<()> {
        let process = self.vivace.process()?;
        process.sigterm()?;
        process.ended(POLL * POLLS_MAX).await
    }
}

/// CPU-seconds so far.
pub(super) fn cpu_of(process: &Process) -> Result<f64> {
    Ok(CpuSeconds::of(&process.id().to_string())?.total())
}
