//! A rolling upgrade from the previous version, on one Kafka and bucket, while spans come in and queries go on. The
//! processes are replaced one by one, writers first or readers first. No export may be refused, each answer must be
//! right or an error that can be retried, and the span metrics must count each span once.
//! `make upgrades` builds the previous version. Without it, this is a rolling restart. Each stage has only the rights
//! on Kafka that the manual lists.

mod digests;
mod questions;
mod way_back;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;
use vivace_integration_tests::{
    Acknowledged, Checker, Cluster, Load, LoadOptions, Prometheus, Stage, Vivace, bounded, eventually,
};
use vivace_model::{Clock, SystemClock};
use vivace_proto::version::OTHER_VERSION;

use self::questions::Questions;

const TEST_LIMIT: Duration = Duration::from_secs(600);
const PARTITIONS: u32 = 4;
/// Short, so that each version merges blocks of the other.
const BLOCK_AGE: Duration = Duration::from_secs(1);
/// Between two replacements.
const SIDE_BY_SIDE: Duration = Duration::from_secs(2);
/// How long queries may fail, or slots stand still, while another process takes over.
const TAKEOVER_LIMIT: Duration = Duration::from_secs(60);

/// A process of the installation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pod {
    Distributor,
    Ingester(usize),
    Compactor,
    Querier(usize),
    Frontend,
}

const WRITERS_FIRST: [Pod; 7] = [
    Pod::Distributor,
    Pod::Ingester(0),
    Pod::Ingester(1),
    Pod::Compactor,
    Pod::Querier(0),
    Pod::Querier(1),
    Pod::Frontend,
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn writers_may_be_replaced_first() {
    bounded(TEST_LIMIT, Box::pin(upgrade(WRITERS_FIRST.into()))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn readers_may_be_replaced_first() {
    bounded(TEST_LIMIT, Box::pin(upgrade(WRITERS_FIRST.into_iter().rev().collect()))).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka, S3 and Prometheus"]
async fn two_versions_take_slots_over_and_count_each_span_once() {
    bounded(TEST_LIMIT, Box::pin(take_slots_over())).await.unwrap();
}

fn previous_binary() -> Option<PathBuf> {
    let previous = std::env::var_os("VIVACE_PREVIOUS_BINARY").map(PathBuf::from);
    eprintln!("upgrades: the previous version is {previous:?}");
    previous
}

/// A cluster with a compactor and a second querier, under load.
struct Installation {
    cluster: Cluster,
    compactor: Vivace,
    second_querier: Vivace,
    sent: Arc<Acknowledged>,
    load: Load,
    /// The processes that run the current version.
    replaced: Vec<Pod>,
}

async fn upgrade(order: Vec<Pod>) -> Result<()> {
    let mut installation = Installation::start(previous_binary().as_deref()).await?;
    let questions = Questions::new(installation.cluster.frontend.client(), &installation.sent);

    let replace_all = async {
        for pod in order {
            installation.replace(pod).await.with_context(|| format!("while replacing {pod:?}"))?;
            installation
                .check_answers(&questions)
                .await
                .with_context(|| format!("after replacing {pod:?}"))?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        replaced = Box::pin(replace_all) => replaced?,
        error = Box::pin(questions.ask_until_wrong()) => return Err(error),
    }

    let Installation { mut cluster, mut compactor, mut second_querier, sent, load, .. } = installation;
    load.stop().await?;
    ensure!(sent.refusals().is_empty(), "exports were refused: {:?}", sent.refusals());
    ensure!(questions.ask().await?.is_none(), "the upgraded installation does not answer");
    Checker::new(cluster.frontend.client(), sent).check("after the upgrade", 200).await?;

    cluster.running()?;
    compactor.running()?;
    second_querier.running()?;
    for reader in [&mut cluster.querier, &mut cluster.frontend] {
        let output = reader.process()?.output();
        ensure!(
            !output.contains("Cluster authorization failed"),
            "a reader needs no right to write: {output}"
        );
    }

    let operator = Vivace::prepare(cluster.options("operator", Stage::All))?;
    let audit = operator.operate(&["audit", "--deep"]).await?;
    ensure!(audit.status.success(), "the audit ended with {}", audit.status);
    Ok(())
}

impl Installation {
    async fn start(binary: Option<&Path>) -> Result<Self> {
        let mut cluster = Cluster::start_with_acls(binary, PARTITIONS, 2, BLOCK_AGE).await?;
        let compactor = Vivace::start(cluster.options("compactor", Stage::Compactor).binary(binary)).await?;
        let second_querier =
            Vivace::start(cluster.options("querier-1", Stage::Querier).binary(binary)).await?;

        let queriers = format!("{},{}", cluster.querier.internal(), second_querier.internal());
        cluster.frontend.reconfigure(|options| options.set("VIVACE_QUERY_FRONTEND_QUERIERS", queriers));
        restart(&mut cluster.frontend, binary).await?;

        let sent = Arc::default();
        let load = start_load(&cluster.distributor, &sent, 100)?;
        sleep(SIDE_BY_SIDE).await;
        Ok(Self { cluster, compactor, second_querier, sent, load, replaced: Vec::new() })
    }

    async fn replace(&mut self, pod: Pod) -> Result<()> {
        match pod {
            Pod::Distributor => self.replace_distributor().await?,
            Pod::Ingester(number) => restart(&mut self.cluster.ingesters[number], None).await?,
            Pod::Compactor => restart(&mut self.compactor, None).await?,
            Pod::Querier(0) => restart(&mut self.cluster.querier, None).await?,
            Pod::Querier(_) => restart(&mut self.second_querier, None).await?,
            Pod::Frontend => restart(&mut self.cluster.frontend, None).await?,
        }

        self.replaced.push(pod);
        sleep(SIDE_BY_SIDE).await;
        Ok(())
    }

    /// As in a Deployment, the new distributor gets spans before the old one stops.
    async fn replace_distributor(&mut self) -> Result<()> {
        let distributor = Vivace::start(self.cluster.options("distributor-1", Stage::Distributor)).await?;
        let load = start_load(&distributor, &self.sent, 200)?;
        sleep(SIDE_BY_SIDE).await;

        std::mem::replace(&mut self.load, load).stop().await?;
        std::mem::replace(&mut self.cluster.distributor, distributor).sigterm().await
    }

    /// Queries must be answered if a querier has the version of the query-frontend. Otherwise, they may instead say
    /// that an upgrade is under way. Other errors pass once the processes have found each other.
    async fn check_answers(&self, questions: &Questions) -> Result<()> {
        let is_frontend_new = self.replaced.contains(&Pod::Frontend);
        let has_querier =
            (0..2).any(|number| self.replaced.contains(&Pod::Querier(number)) == is_frontend_new);

        let settled = eventually(TAKEOVER_LIMIT, || async {
            match questions.ask().await {
                Ok(Some(error)) if has_querier || !error.contains(OTHER_VERSION) => anyhow::bail!("{error}"),
                // A wrong answer ends the test at once.
                asked => Ok(asked),
            }
        });
        let refusal = settled.await??;
        eprintln!("upgrades: with {:?} replaced, queries get {refusal:?}", self.replaced);
        Ok(())
    }
}

fn start_load(distributor: &Vivace, sent: &Arc<Acknowledged>, seed: u64) -> Result<Load> {
    let options = LoadOptions { senders: 4, spans: usize::MAX, spans_per_second: 500, seed };
    Load::start(&distributor.otlp_grpc(), sent, options)
}

/// Two metrics-generators with two slots each. Whenever one is replaced, the other has all slots for a moment.
async fn take_slots_over() -> Result<()> {
    let previous = previous_binary();
    let cluster = Cluster::start_with_acls(previous.as_deref(), PARTITIONS, 1, BLOCK_AGE).await?;
    let prometheus = Prometheus::start().await?;

    let mut generators = Vec::new();
    for name in ["metrics-generator-0", "metrics-generator-1"] {
        let options = cluster
            .options(name, Stage::MetricsGenerator)
            .binary(previous.as_deref())
            .set("VIVACE_METRICS_GENERATOR_SLOTS", PARTITIONS.to_string())
            .set("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", prometheus.write_url());
        generators.push(Vivace::start(options).await?);
    }

    let sent = Arc::<Acknowledged>::default();
    let load = start_load(&cluster.distributor, &sent, 100)?;
    all_slots_count(&prometheus).await.context("before the upgrade")?;

    for generator in &mut generators {
        restart(generator, None).await?;
        sleep(SIDE_BY_SIDE).await;
        all_slots_count(&prometheus).await?;
    }

    load.stop().await?;
    prometheus.counted_once(sent.span_count()).await?;
    generators.iter_mut().try_for_each(Vivace::running)
}

/// Waits until each slot has written samples of a tick that is yet to come.
async fn all_slots_count(prometheus: &Prometheus) -> Result<()> {
    let since = SystemClock.now().as_secs() as f64;
    eventually(TAKEOVER_LIMIT, || async {
        let newest = "max by(__metrics_gen_instance) (timestamp(traces_spanmetrics_calls_total))";
        let slots = prometheus.table(newest, SystemClock.now().as_secs() as f64).await?;
        let is_late = slots.len() < PARTITIONS as usize || slots.values().any(|newest| *newest < since);
        ensure!(!is_late, "ticks after {since} are missing: {slots:?}");
        Ok(())
    })
    .await
}

/// Restarts a process with this binary, or with the one under test.
async fn restart(process: &mut Vivace, binary: Option<&Path>) -> Result<()> {
    process.sigterm().await?;
    process.reconfigure(|options| options.binary(binary));
    process.spawn()?;
    process.wait_ready().await
}
