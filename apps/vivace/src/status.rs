//! `/api/status/overview`: the state of the whole installation, for operators.
//! Owns: the route, whether it answers, and how often its inputs are gathered.
//! Does not own: who may call it (vivace-access), the JSON (`overview`), what is wrong (`problems`).
//! Guarantee: it answers within seconds whatever is down, and says what it could not find out.

mod counts;
mod inputs;
mod log_state;
pub(crate) mod monitor;
mod overview;
mod problems;
mod process_report;
pub(crate) mod receivers;
mod samples;
pub(crate) mod senders;
mod sources;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use object_store::ObjectStore;
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use vivace_access::{Need, Routes};
use vivace_api::status::StatusOverview;
use vivace_compactor::describe_holds;
use vivace_disk::DiskState;
use vivace_distributor::SenderRefusals;
use vivace_log::{SharedLog, TopicsConfig};
use vivace_model::Clock;
use vivace_query_frontend::QueryFrontend;
use vivace_query_frontend::openapi::{Content, Operation};
use vivace_runtime::{GrpcClient, Readiness, SharedRegistry};

use self::inputs::Inputs;
use self::overview::overview;
use self::process_report::ProcessReport;
use self::samples::Samples;
use self::senders::Senders;
use self::sources::{Answers, Sources, TIMEOUT};
use crate::settings::Settings;

/// How long an answer is given again, so that many callers cost as much as one.
const KEEP: Duration = Duration::from_secs(3);
/// How much longer than the age of a block a record may wait to be stored. By default, the sum is the time of the alert
/// `VivacePartitionNotStored`.
const STORING_MAX: Duration = Duration::from_mins(6);
/// How long a loss stays a problem. Nothing mends it, and somebody who looks once a day must still see it.
const LOSS_SHOWN_FOR: Duration = Duration::from_hours(24);
const SWITCHED_OFF: &str = "the overview tells about all tenants, and is switched off: set \
                            VIVACE_QUERY_FRONTEND_STATUS_ENABLED=true if only operators can reach it\n";

pub(crate) const OVERVIEW: Operation = Operation {
    path: "/api/status/overview",
    summary: "The state of the whole installation",
    description: "It needs an admin of all tenants. An answer is cached for three seconds.",
    response: Some(Content::json::<StatusOverview>()),
    errors: &[(403, "The caller is no admin of all tenants, or the overview is switched off.")],
    need: Need::Operator,
    has_tenant: false,
    headers: &[],
    ..Operation::GET
};

/// What the overview looks at.
pub(crate) struct Observed {
    pub(crate) frontend: QueryFrontend,
    pub(crate) disk: watch::Receiver<Option<DiskState>>,
    /// Has the holds of retention, which compactors in other processes may have begun.
    pub(crate) store: Arc<dyn ObjectStore>,
    /// The names of the stages of this process.
    pub(crate) stages: Vec<&'static str>,
    /// The number of partitions of the spans topic.
    pub(crate) partitions: watch::Receiver<u32>,
    pub(crate) refusals: SenderRefusals,
    pub(crate) log: SharedLog,
    pub(crate) registry: SharedRegistry,
    pub(crate) readiness: Readiness,
    /// Connects to stages in other processes.
    pub(crate) client: GrpcClient,
    pub(crate) clock: Arc<dyn Clock>,
}

struct Status {
    observed: Observed,
    topics: TopicsConfig,
    sources: Sources,
    /// How long a record may wait in the log to be stored.
    wait_max: Duration,
    /// The last answer, and when it was made. Locked while the next one is made.
    last: Mutex<Option<(Instant, Bytes)>>,
}

/// The routes of the overview and of refusals, below the prefix of the query API.
pub(crate) fn routes(settings: &Settings, observed: Observed) -> Routes {
    let Settings { query_frontend: config, process, access, topics, .. } = settings;
    let path = format!("{}{}", config.http_api_prefix, OVERVIEW.path);
    let sources = Sources {
        names: config.status_sources.clone(),
        client: observed.client.clone(),
        own: process.http_listen,
    };
    let senders = Senders {
        own: observed.refusals.clone(),
        sources: sources.clone(),
        multitenancy_enabled: process.multitenancy_enabled,
        clock: Arc::clone(&observed.clock),
        cache: Mutex::default(),
    };
    let routes = senders.routes(&config.http_api_prefix);

    // A proxy that checks callers lets each of them use the whole API.
    if !config.status_enabled.unwrap_or(access.is_on() || !process.multitenancy_enabled) {
        return routes.route(&path, OVERVIEW.need, get((StatusCode::FORBIDDEN, SWITCHED_OFF)));
    }
    let wait_max = settings.ingester.block_age_max.saturating_add(STORING_MAX);
    let status = Status { observed, topics: topics.clone(), sources, wait_max, last: Mutex::default() };
    routes.route(&path, OVERVIEW.need, get(show).with_state(Arc::new(status)))
}

async fn show(State(status): State<Arc<Status>>) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    match status.answer().await {
        Ok(json) => (headers, json).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}\n")).into_response(),
    }
}

impl Status {
    async fn answer(&self) -> Result<Bytes> {
        let mut last = self.last.lock().await;
        if let Some((_, json)) = last.as_ref().filter(|(made, _)| made.elapsed() < KEEP) {
            return Ok(json.clone());
        }
        let (mut inputs, registry) = (self.gather().await, Arc::clone(&self.observed.registry));
        let checks = self.observed.readiness.report().into();
        // Goes through all metrics and all blocks.
        let json = spawn_blocking(move || -> Result<Bytes> {
            let samples = Samples::of_registry(&registry)?;
            inputs.processes.insert(0, ProcessReport::new(None, checks, &samples, inputs.now));
            inputs.samples.merge(samples);
            Ok(serde_json::to_vec(&overview(inputs))?.into())
        });
        let json = json.await.context("failed to make the overview")??;
        *last = Some((Instant::now(), json.clone()));
        Ok(json)
    }

    /// All inputs but the metrics and the checks of this process.
    async fn gather(&self) -> Inputs {
        let Observed { frontend, stages, partitions, log, clock, .. } = &self.observed;
        let engine = frontend.engine();
        let queriers = engine.remote_queriers();
        // Read the ledger first, so that the log's end is not before the ledger's.
        let states = engine.partitions();
        let count = *partitions.borrow();
        let now = clock.now();
        let deadline = Instant::now() + TIMEOUT;

        let read_log = async {
            let mut state = log_state::read(log.as_ref(), &self.topics, count, now, deadline).await;
            state.find_overdue(log.as_ref(), &states, self.wait_max, now, deadline).await;
            state
        };
        let (log, answers, unreachable_queriers, holds, spot_check) = tokio::join!(
            Box::pin(read_log),
            Box::pin(self.sources.read(now, deadline)),
            Box::pin(self.sources.unreachable_queriers(queriers.clone(), deadline)),
            timeout_at(deadline, describe_holds(&*self.observed.store)),
            timeout_at(deadline, Box::pin(engine.spot_check_blocks())),
        );

        let Answers { samples, processes, unreachable, mut missing } = answers;
        let holds = holds.ok().and_then(Result::ok).unwrap_or_else(|| {
            missing
                .push("Whether a deletion is held is unknown, because the store does not answer.".to_owned());
            Vec::new()
        });
        if spot_check.is_err() {
            missing
                .push("Whether blocks are missing is unknown, because the store does not answer.".to_owned());
        }

        let disk = self.observed.disk.borrow().as_ref().map(|disk| disk.report.clone());
        let mut refusals = senders::tallies_in(&samples);
        refusals.extend(self.observed.refusals.tallies());
        Inputs {
            now,
            disk,
            holds,
            stages: stages.clone(),
            processes,
            unreachable,
            queriers: queriers.len(),
            unreachable_queriers,
            states,
            log,
            samples,
            refusals,
            missing,
        }
    }
}
