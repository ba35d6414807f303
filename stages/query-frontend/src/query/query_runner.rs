//! Runs the queries of all APIs within the limits of number and time.
//! Guarantee: a tenant with many queries does not keep others waiting.

use std::time::Duration;

use tokio::time::timeout;
use tracing::field::Empty;
use tracing::{Instrument, info_span};
use vivace_compute::{Flow, Turn, Turns};
use vivace_model::TenantId;
use vivace_runtime::shortened;

use super::{Searcher, TraceFinder};
use crate::{Config, Metrics, QueryError, history};

/// How long a query waits for its turn.
const QUERY_WAIT_MAX: Duration = Duration::from_secs(10);

/// Runs queries.
#[derive(Debug)]
pub(crate) struct QueryRunner {
    pub(crate) finder: TraceFinder,
    pub(crate) searcher: Searcher,
    turns: Turns,
    metrics: Metrics,
}

impl QueryRunner {
    pub(crate) fn new(config: &Config, finder: TraceFinder, searcher: Searcher, metrics: Metrics) -> Self {
        let running_max = config.queries_running_max.min(config.queries_max);
        let turns = Turns::new(running_max, config.queries_max - running_max);
        Self { finder, searcher, turns, metrics }
    }

    /// Runs a query of these tenants within the limits of number and time; it may wait for its turn. `text` is
    /// what own traces show of it.
    pub(crate) async fn limited<T>(
        &self,
        tenants: &[TenantId],
        text: &str,
        query: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, QueryError> {
        let limit = self.searcher.query_timeout(tenants);
        let late = |_| QueryError::Timeout(humantime::format_duration(limit));
        // Boxed: its state is large.
        let run = Box::pin(async {
            let _turn = self.turn(self.searcher.concurrent_max(tenants)).await?;
            let _running = Running::new(&self.metrics);
            query.await
        });
        // The planner knows the rest.
        let text = shortened(text);
        let span = info_span!("query", text, jobs = Empty, blocks = Empty, bytes = Empty);
        let run = history::within(limit, run.instrument(span));
        flow_of(tenants).run(timeout(limit, run)).await.map_err(late)?
    }

    /// Waits for the turn of a query whose tenant may run `concurrent_max`.
    async fn turn(&self, concurrent_max: usize) -> Result<Turn, QueryError> {
        let refused =
            "too many queries at the same time (VIVACE_QUERY_FRONTEND_QUERIES_MAX), try again later";
        let waited =
            "query waited too long for its turn (VIVACE_QUERY_FRONTEND_QUERIES_RUNNING_MAX), try again later";
        match timeout(QUERY_WAIT_MAX, self.turns.take_within(concurrent_max, 1)).await {
            Ok(turn) => turn.map_err(|_| QueryError::Busy(refused)),
            Err(_) if self.turns.taken_by_tenant() >= concurrent_max => {
                Err(QueryError::TenantBusy { concurrent_max })
            }
            Err(_) => Err(QueryError::Busy(waited)),
        }
    }
}

/// The current flow if it is one of the first tenant, otherwise a new one: what several do together counts for the
/// first.
pub(crate) fn flow_of(tenants: &[TenantId]) -> Flow {
    Flow::of(tenants.first().map_or("", TenantId::as_str))
}

/// Counts a running query until it is dropped.
struct Running<'a>(&'a Metrics);

impl<'a> Running<'a> {
    fn new(metrics: &'a Metrics) -> Self {
        metrics.queries_running.inc();
        Self(metrics)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.queries_running.dec();
    }
}
