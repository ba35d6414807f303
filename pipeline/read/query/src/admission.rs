//! Admission control: a query waits for its permit, and ends at its deadline.
//! Guarantee: a tenant with many queries does not keep others waiting.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::field::Empty;
use tracing::{Instrument, Span, info_span};
use vivace_compute::{ANY_SIZE, FairPermit};
use vivace_model::duration_text::format_duration;
use vivace_runtime::shortened;
use vivace_traceql_syntax::ast::FieldExpr;
use vivace_traceql_syntax::{compile_bytes, parse_lenient_filter};

use crate::caller::Deadline;
use crate::{Caller, Engine, Metrics, ParsedQuery, QueryError, compute_over};

/// How long a query waits for its permit.
const QUERY_WAIT_MAX: Duration = Duration::from_secs(10);

const QUEUE_IS_FULL: &str =
    "too many queries at the same time (VIVACE_QUERY_FRONTEND_QUERIES_MAX), try again later";
const WAITED_TOO_LONG: &str =
    "query waited too long for its turn (VIVACE_QUERY_FRONTEND_QUERIES_RUNNING_MAX), try again later";

impl Engine {
    /// Runs `work` as one query: all requests of the caller that it gets share one permit and one deadline. `text` is
    /// what Vivace's own traces show of the query.
    pub fn as_one_query<'a, T, F>(
        &'a self,
        caller: &'a Caller,
        text: &str,
        work: impl FnOnce(Caller) -> F + Send + 'a,
    ) -> BoxFuture<'a, Result<T, QueryError>>
    where
        T: Send + 'a,
        F: Future<Output = Result<T, QueryError>> + Send + 'a,
    {
        // A caller with a deadline is admitted already.
        if caller.deadline.is_some() {
            return Box::pin(work(caller.clone()));
        }

        Box::pin(self.admit(caller, query_span(text), work))
    }

    /// Parses a user's query.
    pub fn parse<'a>(
        &'a self,
        caller: &'a Caller,
        text: &'a str,
    ) -> BoxFuture<'a, Result<ParsedQuery, QueryError>> {
        Box::pin(self.parse_with(caller, text, ParsedQuery::parse))
    }

    /// Parses as much as is valid of a filter that a user is still typing.
    pub async fn parse_filter(&self, caller: &Caller, text: &str) -> Result<Option<FieldExpr>, QueryError> {
        Box::pin(self.parse_with(caller, text, |text| Ok(parse_lenient_filter(&text)))).await
    }

    /// Regular expressions may take long to compile, so a text that has some waits for a permit like a query.
    async fn parse_with<T: Send + 'static>(
        &self,
        caller: &Caller,
        text: &str,
        parse: fn(String) -> Result<T, QueryError>,
    ) -> Result<T, QueryError> {
        let work_bytes = compile_bytes(text);
        let text = text.to_owned();
        let parsing = compute_over(work_bytes, move || parse(text));

        let may_take_long = work_bytes == ANY_SIZE;
        if may_take_long && caller.deadline.is_none() {
            self.admit(caller, Span::none(), |_| parsing).await
        } else {
            parsing.await
        }
    }

    async fn admit<T: Send, F>(
        &self,
        caller: &Caller,
        span: Span,
        work: impl FnOnce(Caller) -> F + Send,
    ) -> Result<T, QueryError>
    where
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let limit = self.query_timeout(caller);
        let admitted = Caller { deadline: Some(Deadline { began: Instant::now(), limit }), ..caller.clone() };

        let mut result = None;
        let work = Box::pin(async { result = Some(work(admitted).await) });
        self.run_with_permit(caller, span, limit, work).await?;
        result.expect("the work has ended, since it got a permit and did not time out")
    }

    /// Not generic, so that it is compiled once for all kinds of queries.
    fn run_with_permit<'a>(
        &'a self,
        caller: &'a Caller,
        span: Span,
        limit: Duration,
        work: BoxFuture<'a, ()>,
    ) -> BoxFuture<'a, Result<(), QueryError>> {
        let run = async move {
            let _permit = self.permit(self.concurrent_max(caller)).await?;
            let _running = RunningGuard::new(&self.dispatcher.metrics);
            work.await;
            Ok(())
        };

        Box::pin(async move {
            match caller.tenant_context().run(timeout(limit, run)).instrument(span).await {
                Ok(result) => result,
                Err(_) => Err(QueryError::Timeout(format_duration(limit))),
            }
        })
    }

    /// Waits for the permit of a query whose tenant may run `concurrent_max` queries at the same time.
    async fn permit(&self, concurrent_max: usize) -> Result<FairPermit, QueryError> {
        match timeout(QUERY_WAIT_MAX, self.running.acquire_within(concurrent_max, 1)).await {
            Ok(Ok(permit)) => Ok(permit),
            Ok(Err(_)) => Err(QueryError::Busy(QUEUE_IS_FULL)),
            Err(_) if self.running.acquired_by_tenant() >= concurrent_max => {
                Err(QueryError::TenantBusy { concurrent_max })
            }
            Err(_) => Err(QueryError::Busy(WAITED_TOO_LONG)),
        }
    }
}

/// The span of a query in Vivace's own traces. The planner records the empty fields.
fn query_span(text: &str) -> Span {
    info_span!("query", text = shortened(text), jobs = Empty, blocks = Empty, bytes = Empty)
}

/// Counts a running query until it is dropped.
struct RunningGuard<'a>(&'a Metrics);

impl<'a> RunningGuard<'a> {
    fn new(metrics: &'a Metrics) -> Self {
        metrics.queries_running.inc();
        Self(metrics)
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.0.queries_running.dec();
    }
}
