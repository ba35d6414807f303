//! The stages that this binary can run.
//! Owns: [`STAGES`], and what a process has to know of each. Each stage has a file below, which says all of that and
//! starts it.
//! Does not own: what a stage does, and what all stages share ([`Wiring`]).
//!
//! To add a stage, write its file and its line in [`STAGES`], and name its `Config` in `settings.rs`.

mod command;
mod compactor;
mod distributor;
mod dry_run_store;
mod ingester;
mod metrics_generator;
mod querier;
mod query_frontend;
mod wiring;

use anyhow::Result;
use futures::future::LocalBoxFuture;
use prometheus_client::registry::Registry;
use vivace_memory::{Claim, Demand, Limit, Part, Shares};
use vivace_model::ByteSize;
use vivace_runtime::FailPoint;

pub(crate) use self::command::StageCommand;
pub(crate) use self::compactor::COMPACTOR;
pub(crate) use self::ingester::INGESTER;
use self::wiring::OtlpPorts;
pub(crate) use self::wiring::{Offers, Wiring};
use crate::settings::Settings;

/// All stages, in the order in which data flows.
pub(crate) static STAGES: &[&StageSpec] = &[
    &distributor::DISTRIBUTOR,
    &INGESTER,
    &querier::QUERIER,
    &query_frontend::QUERY_FRONTEND,
    &COMPACTOR,
    &metrics_generator::METRICS_GENERATOR,
];

/// The setting to raise for memory that no setting of its own says.
const LIMIT: &str = "VIVACE_MEMORY_LIMIT";
/// The states of the ledger, for the stages that keep them.
const LEDGER: Demand = Demand { part: Part::Ledger, bytes: u64::MAX, setting: LIMIT, claim: Claim::Spare };
/// State of queries, in a querier and in a query-frontend.
const GROUPS: ByteSize = ByteSize::mib(128);

/// The stages of a process: all, one or none.
pub(crate) type Stages = &'static [&'static StageSpec];

/// A stage, as a process sees it.
#[derive(Debug)]
pub(crate) struct StageSpec {
    /// Its command, and its name in log lines and in `/ready`.
    pub(crate) name: &'static str,
    /// What it does, for `vivace --help`. It begins with a verb.
    pub(crate) task: &'static str,
    /// When it stops at shutdown. Stages of [`Phase::Intake`] start after all others.
    pub(crate) phase: Phase,
    /// Which runtime its tasks have.
    pub(crate) runs_on: RunsOn,
    /// Whether it answers requests on the gRPC port of the process.
    pub(crate) serves_grpc: bool,
    /// Whether it reads spans from the log, for which readers need memory.
    pub(crate) reads_spans: bool,
    /// Whether it can do nothing without the object store.
    pub(crate) needs_store: bool,
    /// Whether it appends to the ledger, which not every store can hold.
    pub(crate) writes_ledger: bool,
    /// Places where tests make it fail.
    pub(crate) fail_points: &'static [&'static FailPoint],
    /// The memory that it needs with these settings.
    pub(crate) demands: fn(&Settings, Limit) -> Vec<Demand>,
    /// Reduces its settings to its shares of the memory.
    pub(crate) scale: fn(&mut Settings, &Shares),
    /// Registers its metrics, for the page that lists them.
    #[cfg_attr(not(test), expect(dead_code, reason = "a stage that starts registers them by itself"))]
    pub(crate) register_metrics: fn(&mut Registry),
    /// Tries what is likely to make [`Self::start`] fail, such as a port or a file, before log and store are opened.
    pub(crate) preflight: Option<Preflight>,
    /// Builds its tasks, which wait for the gates. It finds there what it works with, and leaves there what it offers.
    pub(crate) start: for<'a> fn(&'a mut Wiring) -> LocalBoxFuture<'a, Result<()>>,
    /// What `--dry-run` does, if its command knows that.
    pub(crate) dry_run: Option<DryRun>,
    /// What `status` below its command does, if a running process answers that.
    pub(crate) status: Option<&'static str>,
}

/// A check of a stage's settings that changes nothing.
type Preflight = for<'a> fn(&'a Settings) -> LocalBoxFuture<'a, Result<()>>;

/// Phases of a shutdown, in the order in which data flows. The next begins when all tasks of the one before have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Accepting data.
    Intake,
    /// Storing it.
    Store,
    /// Answering queries.
    Answer,
    /// The ports of the process.
    Serve,
    /// What others need until they have stopped: access control, and self-traces.
    Report,
}

/// The runtimes of a process. Queries and compaction cannot block ingest, health and metrics, which have their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunsOn {
    /// The runtime of ingest.
    Ingest,
    /// The runtime of queries and compaction.
    Queries,
}

/// A dry run of a stage.
#[derive(Debug)]
pub(crate) struct DryRun {
    /// The help text of `--dry-run`.
    pub(crate) help: &'static str,
    /// Returns the lines to print.
    pub(crate) run: for<'a> fn(&'a Settings) -> LocalBoxFuture<'a, Result<Vec<String>>>,
}

/// Names of the stages, one per line.
pub(crate) fn names(stages: &[&StageSpec]) -> String {
    stages.iter().map(|stage| format!("{}\n", stage.name)).collect()
}

/// Demands memory for a part of the process.
const fn demand(part: Part, bytes: ByteSize, setting: &'static str, claim: Claim) -> Demand {
    Demand { part, bytes: bytes.0, setting, claim }
}

/// Reduces settings to the share of their part.
fn scale_all<const N: usize>(settings: [&mut ByteSize; N], shares: &Shares, claim: Claim) {
    for bytes in settings {
        *bytes = shares.scaled(*bytes, claim);
    }
}
