//! Runs the steps of one load.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use vivace_integration_tests::{Acknowledged, Load, LoadOptions, Sender, read_ledger};

use crate::limits::outcome::{Outcome, Rate};
use crate::limits::queries::{QueryClient, RunningQueries};
use crate::limits::query_kinds::{Query, about_events, about_fat, of_full_traces};
use crate::limits::rows::{Row, Step};
use crate::limits::spans::{fat_request, fat_service, many_events, many_values, small_traces};
use crate::limits::stages::{Grouped, Stages};

/// Interval of checks of the processes.
const LOOK: Duration = Duration::from_millis(250);
/// Interval of checks of stored spans, which read the whole ledger.
const LOOK_STORED: Duration = Duration::from_secs(2);
/// Checks without a waiting block after which merging is complete.
const CALM_LOOKS: u32 = 4;
/// Spans in a request of the test's own.
const REQUEST_SPANS: usize = 1_000;

/// A cluster under load and continuous queries.
pub(crate) struct Run {
    stages: Stages,
    /// Runs the operator's commands.
    operator: Grouped,
    noted: Arc<Acknowledged>,
    client: QueryClient,
    running_queries: Option<RunningQueries>,
    load: Option<RunningLoad>,
    rate: Option<Rate>,
    sender: Sender,
    patience: Duration,
}

/// Senders of the sample shop.
struct RunningLoad {
    load: Load,
    began: Instant,
    spans_per_second: usize,
}

impl Run {
    pub(crate) async fn start(row: &Row) -> anyhow::Result<Self> {
        let (stages, operator) = Stages::start(row).await?;
        let noted = Arc::<Acknowledged>::default();
        let client = QueryClient::new(&stages.get("query-frontend").process.api(), &noted)?;
        let sender = Sender::new(&stages.get("distributor").process.otlp_grpc(), &noted)?;
        let running_queries = row.query_every.map(|interval| client.start(interval));
        Ok(Self {
            stages,
            operator,
            noted,
            client,
            running_queries,
            load: None,
            rate: None,
            sender,
            patience: row.patience,
        })
    }

    /// Runs the steps, up to one that fails.
    pub(crate) async fn row(mut self, row: &Row) -> Outcome {
        let started = Instant::now();
        let mut broken = None;
        for step in row.steps {
            let began = Instant::now();
            let taken = timeout_at(started + row.limit, Box::pin(self.step(*step))).await;
            let taken = taken.unwrap_or_else(|_| Err(anyhow!("the load took longer than {:?}", row.limit)));
            if let Err(error) = taken {
                broken = Some(format!("{step:?}: {error:#}"));
                break;
            }
            eprintln!("limits: {step:?} took {:.1?}", began.elapsed());
        }
        // After a failed step, running queries may take any time, so do not wait for them.
        if let (Some(running_queries), None) = (self.running_queries.take(), &broken) {
            let finished = tending(&mut self.stages, running_queries.finish()).await.flatten();
            broken = finished.err().map(|error| format!("{error:#}"));
        }
        let mut figures = self.stages.figures().expect("the groups are there");
        if row.steps.contains(&Step::Operate) {
            figures.push(self.operator.figures().expect("its group is there"));
        }
        Outcome {
            took: started.elapsed(),
            spans: self.noted.span_count(),
            rate: self.rate,
            tally: self.client.tally(),
            refusals: self.noted.refusals(),
            may_refuse: !row.cpu_limited,
            figures,
            broken,
        }
    }

    async fn step(&mut self, step: Step) -> anyhow::Result<()> {
        match step {
            Step::Load { spans, per_second } => self.start_load(spans, per_second),
            Step::Pass(seconds) => tending(&mut self.stages, sleep(Duration::from_secs(seconds))).await,
            Step::Loaded => self.loaded().await,
            Step::Measure => self.stages.measure().await,
            Step::KillIngester => self.stages.kill_ingester(),
            Step::StartIngester => self.stages.start_ingester(),
            Step::FatRequest => {
                self.send(fat_request()).await?;
                self.ask(about_fat()).await
            }
            Step::FatService(spans) => {
                for _ in 0..spans / REQUEST_SPANS {
                    self.send(fat_service(REQUEST_SPANS)).await?;
                }
                self.ask(about_fat()).await
            }
            Step::Cardinality(values) => {
                for first in (0..values).step_by(REQUEST_SPANS) {
                    self.send(many_values(first, REQUEST_SPANS.min(values - first))).await?;
                }
                Ok(())
            }
            Step::SmallTraces(traces) => {
                for first in (0..traces).step_by(REQUEST_SPANS) {
                    self.send(small_traces(first, REQUEST_SPANS.min(traces - first), traces)).await?;
                }
                Ok(())
            }
            Step::FullTraces => self.ask(of_full_traces()).await,
            Step::ManyEvents(spans) => {
                for index in 0..spans {
                    self.send(many_events(index)).await?;
                }
                self.ask(about_events()).await
            }
            Step::Digested => self.digested().await,
            Step::GroupByAll => {
                for times in [1, 3] {
                    tending(&mut self.stages, self.client.clone().group_by_all(times)).await?;
                }
                Ok(())
            }
            Step::Heavy(count) => tending(&mut self.stages, self.client.clone().heavy(count)).await,
            Step::Merged => self.merged().await,
            Step::Settled => self.settled().await,
            Step::Operate => self.operate().await,
        }
    }

    fn start_load(&mut self, spans: usize, spans_per_second: usize) -> anyhow::Result<()> {
        ensure!(self.load.is_none(), "one load after another");
        let options = LoadOptions { senders: 8, spans, spans_per_second, seed: 1 };
        let address = self.stages.get("distributor").process.otlp_grpc();
        let load = Load::start(&address, &self.noted, options)?;
        self.load = Some(RunningLoad { load, began: Instant::now(), spans_per_second });
        Ok(())
    }

    async fn loaded(&mut self) -> anyhow::Result<()> {
        let RunningLoad { load, began, spans_per_second } =
            self.load.take().context("no load was started")?;
        tending(&mut self.stages, load.finished()).await??;
        let reached = self.noted.span_count() as f64 / began.elapsed().as_secs_f64();
        self.rate = Some(Rate { intended: spans_per_second, reached });
        Ok(())
    }

    async fn send(&mut self, request: ExportTraceServiceRequest) -> anyhow::Result<()> {
        tending(&mut self.stages, self.sender.send(request)).await??;
        Ok(())
    }

    async fn ask(&mut self, queries: Vec<Query>) -> anyhow::Result<()> {
        tending(&mut self.stages, self.client.in_turn(queries)).await
    }

    /// Waits until the blocks have as many spans as were acknowledged, and all are counted.
    async fn settled(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + self.patience;
        let store = self.stages.store()?;
        loop {
            let stored: u64 = match tending(&mut self.stages, read_ledger(&store)).await? {
                Ok(chains) => chains.values().map(|chain| chain.rows).sum(),
                // An entry may be written while the chain is read.
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => 0,
            };
            let acknowledged = self.noted.span_count() as u64;
            let counted = tending(&mut self.stages, self.client.count()).await?;
            if stored >= acknowledged && counted.is_some() {
                let most = self.noted.attempted() as u64;
                ensure!(stored <= most, "{stored} spans are stored, and {most} were sent");
                return Ok(());
            }
            let late = Instant::now() > deadline;
            ensure!(!late, "{stored} of {acknowledged} spans are stored, {counted:?} counted");
            tending(&mut self.stages, sleep(LOOK_STORED)).await?;
        }
    }

    async fn merged(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + self.patience;
        let (mut merged, mut calm) = (false, 0);
        while !(merged && calm >= CALM_LOOKS) {
            let made = self.stages.metric("compactor", "vivace_compactor_output_blocks_total").await;
            let waiting = self.stages.metric("compactor", "vivace_compactor_backlog_blocks").await;
            merged |= made.is_some_and(|blocks| blocks > 0.0);
            calm = if waiting == Some(0.0) { calm + 1 } else { 0 };
            ensure!(Instant::now() < deadline, "merged: {made:?} blocks were made, {waiting:?} wait");
            tending(&mut self.stages, sleep(LOOK_STORED)).await?;
        }
        // Counted after the merges, too.
        tending(&mut self.stages, self.client.count()).await?.context("no exact count after the merges")?;
        Ok(())
    }

    async fn digested(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + self.patience;
        loop {
            let made = self.stages.metric("compactor", "vivace_compactor_digests_total").await;
            let waiting = self.stages.metric("compactor", "vivace_compactor_backlog_digests").await;
            if made.is_some_and(|digests| digests > 0.0) && waiting == Some(0.0) {
                return Ok(());
            }

            ensure!(Instant::now() < deadline, "{made:?} digests were made, {waiting:?} wait");
            tending(&mut self.stages, sleep(LOOK_STORED)).await?;
        }
    }

    async fn operate(&mut self) -> anyhow::Result<()> {
        self.operator(&["audit", "--deep"]).await?;
        self.operator(&["replay", "--partition", "all", "--reason", "a test of limits"]).await?;
        self.settled().await?;
        self.operator(&["audit", "--deep"]).await?;
        // Blocks that a replay replaced hold the traces too: a redaction is refused while they are kept.
        self.operator(&["replay", "--partition", "all", "--discard-old"]).await?;
        // From here on there is less than was acknowledged.
        let running_queries = self.running_queries.take().context("queries end once")?;
        tending(&mut self.stages, running_queries.finish()).await??;
        let query = r#"{ resource.service.name = "heavyweight" || resource.service.name = "payment" }"#;
        self.operator(&["redact", "--query", query]).await?;
        self.operator(&["redact", "--query", query, "--yes", "--grace", "0s"]).await?;
        self.operator(&["audit", "--deep"]).await
    }

    async fn operator(&mut self, arguments: &[&str]) -> anyhow::Result<()> {
        let group = Arc::clone(self.operator.group());
        let mut anonymous = 0;
        let output = {
            let mut command = pin!(self.operator.process.operate(arguments));
            loop {
                if let Ok(output) = timeout(LOOK, &mut command).await {
                    break output?;
                }
                anonymous = group.anonymous_bytes()?.max(anonymous);
                self.stages.tend().await?;
            }
        };
        self.operator.seen(anonymous);
        ensure!(output.status.success(), "vivace {} ended with {}", arguments.join(" "), output.status);
        Ok(())
    }
}

/// Waits for a future while checking the processes.
async fn tending<F: Future>(stages: &mut Stages, future: F) -> anyhow::Result<F::Output> {
    let mut future = pin!(future);
    loop {
        if let Ok(output) = timeout(LOOK, &mut future).await {
            stages.tend().await?;
            return Ok(output);
        }
        stages.tend().await?;
    }
}
