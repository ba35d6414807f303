//! What the stages of a process work with, and what they offer to each other.
//! Does not own: what a stage makes of it (its own file).

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Result;
use axum::Router;
use object_store::ObjectStore;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;
use vivace_access::Routes;
use vivace_disk::{DiskState, Room};
use vivace_distributor::Receiver;
use vivace_ledger::LedgerMemory;
use vivace_log::SharedLog;
use vivace_memory::Governor;
use vivace_model::{Clock, Limits};
use vivace_proto::internal::{QuerierService, RecentService};
use vivace_runtime::{BoxError, GrpcClient, Readiness, SharedRegistry, Supervisor, Watched};

use super::{Phase, RunsOn, StageSpec, Stages};
use crate::overrides::LimitSources;
use crate::servers::Ports;
use crate::settings::Settings;
use crate::start_gates::StartGates;

/// What a process gives its stages. Its tasks are run by the supervisor.
pub(crate) struct Wiring {
    pub(crate) settings: Settings,
    /// The stages that run in this process.
    pub(crate) stages: Stages,
    pub(crate) supervisor: Supervisor,
    pub(crate) memory: Arc<Governor>,
    pub(crate) room: Room,
    pub(crate) log: SharedLog,
    /// Partitions of the spans topic. The number never falls.
    pub(crate) partitions: watch::Receiver<u32>,
    /// How many of them a distributor writes to: new ones only once all processes know of them.
    pub(crate) written_partitions: watch::Receiver<u32>,
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The same for queries and compaction: connections belong to the runtime that opened them.
    pub(crate) queries_store: Arc<dyn ObjectStore>,
    pub(crate) ledger_memory: LedgerMemory,
    /// Stages share them, because any of them may be the first to notice that the bucket was emptied.
    pub(crate) ledger_metrics: vivace_ledger::Metrics,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) registry: SharedRegistry,
    pub(crate) readiness: Readiness,
    pub(crate) limits: Watched<Limits>,
    pub(crate) limit_sources: Arc<LimitSources>,
    pub(crate) ports: Ports,
    /// Connects to stages in other processes.
    pub(crate) client: GrpcClient,
    /// All stages run in this process and call each other directly.
    pub(crate) embedded: bool,
    /// Address by which queriers reach the ingester of this process.
    pub(crate) address: String,
    /// See [`RunsOn::Queries`].
    pub(crate) queries: Handle,
    pub(crate) gates: StartGates,
    pub(crate) offers: Offers,
}

/// What stages that have started offer to those that start after them, and at the ports.
#[derive(Default)]
pub(crate) struct Offers {
    /// The last measurement of the data folder.
    pub(crate) disk: watch::Sender<Option<DiskState>>,
    /// The recent data of the ingester.
    pub(crate) recent: Option<RecentService>,
    /// The querier.
    pub(crate) querier: Option<QuerierService>,
    /// Services for the gRPC port.
    pub(crate) grpc: RoutesBuilder,
    /// The query API, for the HTTP port.
    pub(crate) api: Option<Routes>,
    /// Other pages for the HTTP port.
    pub(crate) pages: Routes,
    /// Routes of the admin port.
    pub(crate) admin: Router,
    /// Where the distributor listens.
    pub(crate) otlp: Option<OtlpPorts>,
    /// All ports of the distributor.
    pub(crate) receivers: Vec<(Receiver, SocketAddr)>,
}

/// Addresses for OTLP.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OtlpPorts {
    pub(crate) grpc: SocketAddr,
    pub(crate) http: SocketAddr,
}

impl Wiring {
    /// Builds all stages of the process, those that accept data last. None works before its gate opens.
    pub(crate) async fn start(&mut self) -> Result<()> {
        let (intake, others): (Vec<&StageSpec>, Vec<&StageSpec>) =
            self.stages.iter().copied().partition(|stage| stage.phase == Phase::Intake);
        for stage in others.into_iter().chain(intake) {
            (stage.start)(self).await?;
        }
        Ok(())
    }

    /// Runs the task of a stage, from the opening of its gate until the shutdown reaches its phase.
    pub(super) fn spawn<M, F, E>(&mut self, stage: &StageSpec, run: M)
    where
        M: FnOnce(CancellationToken) -> F + Send + 'static,
        F: Future<Output = Result<(), E>> + Send,
        E: Into<BoxError> + 'static,
    {
        let runtime = match stage.runs_on {
            RunsOn::Ingest => Handle::current(),
            RunsOn::Queries => self.queries.clone(),
        };
        // A single server must answer queries on a full disk, where its check may wait for a write.
        let waits_for_check = if self.embedded { stage.phase == Phase::Store } else { stage.needs_store };
        let gate = if waits_for_check { &self.gates.store_checked } else { &self.gates.started }.clone();

        self.supervisor.spawn_on(&runtime, stage.phase as u8, stage.name, |shutdown| async move {
            if gate.pass(&shutdown).await { run(shutdown).await } else { Ok(()) }
        });
    }
}
