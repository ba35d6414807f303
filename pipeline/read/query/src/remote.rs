//! The remote source: the Tempo that Vivace has replaced, which answers for the times before the switch. Its answers
//! become what queriers return, so all APIs have them. Settings and metrics call it history.
//! Owns: which tenants it serves, its timeout, and the warning of an answer that lacks its part.
//! Does not own: adding its part to Vivace's (`federation`).
//! Guarantee: Tempo learns the query and the tenants, and nothing else of the caller. Whatever fails there is a
//! warning, and only `partial_answers` makes an error of it.

mod call;
mod connection;
mod dialect;
mod extensions;
mod messages;
mod ranges;
mod responses;
mod search;
mod series;
mod tags;
mod trace;
mod version;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use reqwest::StatusCode;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};
use vivace_memory::{Governor, Part};
use vivace_model::duration_text::format_duration;
use vivace_model::{ByteSize, TenantId, UnixNanos};
use vivace_runtime::RefusalLog;
use vivace_traceql_syntax::ast::Visit;

use self::call::Call;
use self::connection::{Connection, keeps_tenants_apart};
pub use self::connection::{HistoryFileError, check_history_files, is_own_history_request};
use self::extensions::check_attribute;
use self::responses::Responses;
use crate::caller::Deadline;
use crate::metrics::GapLabels;
use crate::plan::SearchQuery;
use crate::remote_error::{Cause, RemoteError, RemoteGap};
use crate::view::Views;
use crate::{Caller, Config, Metrics, QueryResult, Warnings};

/// After this many queries in a row that Tempo has left unanswered, only one at a time waits for it. Otherwise they
/// would take all permits from the queries that do not need it.
const UNANSWERED_MAX: u32 = 3;

static FAILURES: RefusalLog = RefusalLog::new("answers lack history");

/// The Tempo that has the spans from before the switch.
#[derive(Debug)]
pub(crate) struct RemoteSource {
    /// Tempo answers for the times before it.
    pub(crate) until: UnixNanos,
    config: Config,
    multitenancy: bool,
    connection: Connection,
    responses: Responses,
    /// Queries in a row that Tempo has left unanswered.
    unanswered: AtomicU32,
    /// The permit of the one query that finds out whether an unresponsive Tempo is back.
    probe: Semaphore,
    views: Arc<Views>,
    memory: Arc<Governor>,
    metrics: Metrics,
}

impl RemoteSource {
    /// None if the settings name no Tempo.
    pub(crate) fn new(
        config: &Config,
        multitenancy: bool,
        views: &Arc<Views>,
        memory: &Arc<Governor>,
        metrics: &Metrics,
    ) -> Option<Self> {
        let url = config.history_address()?;
        let until = config.history_end()?;
        let needs_separate_tenants = multitenancy && config.history_tenants.is_empty();

        Some(Self {
            until,
            config: config.clone(),
            multitenancy,
            connection: Connection::new(url, config, needs_separate_tenants),
            responses: Responses::new(memory),
            unanswered: AtomicU32::new(0),
            probe: Semaphore::new(1),
            views: Arc::clone(views),
            memory: Arc::clone(memory),
            metrics: metrics.clone(),
        })
    }

    /// Whether Tempo may have spans for a query of this caller whose time range begins at `start`.
    pub(crate) fn covers(&self, caller: &Caller, start: UnixNanos) -> bool {
        if start >= self.until || !caller.remote {
            return false;
        }
        !self.multitenancy || !self.remote_tenants(caller.tenants()).is_empty()
    }

    /// Turns a failure into an empty answer with a warning.
    pub(crate) fn or_warning<T: Default>(
        &self,
        answer: Result<QueryResult<T>, RemoteError>,
    ) -> QueryResult<T> {
        answer.unwrap_or_else(|error| {
            let warnings = Warnings { remote: Some(self.warning(&error)), ..Warnings::default() };
            QueryResult { warnings, ..QueryResult::default() }
        })
    }

    /// The warning for an error. Also counts and logs it.
    pub(crate) fn warning(&self, error: &RemoteError) -> RemoteGap {
        self.metrics.history_gaps.get_or_create(&GapLabels { cause: error.cause.name() }).inc();
        if error.cause.is_failure() {
            FAILURES.note(StatusCode::BAD_GATEWAY.as_u16(), &error.reason);
        }

        let until = jiff::Timestamp::from_second(self.until.as_secs().cast_signed())
            .expect("64 bits end in the year 2554");
        let message = format!("the answer for times before {until} is incomplete: {}", error.reason);
        RemoteGap { cause: error.cause, message }
    }

    /// The tenants that Tempo is asked for.
    fn remote_tenants<'a>(&'a self, tenants: &'a [TenantId]) -> Vec<&'a str> {
        let configured: Vec<_> = self.config.history_tenants.iter().map(String::as_str).collect();
        if !self.multitenancy {
            return configured;
        }

        let names = tenants.iter().map(TenantId::as_str);
        names.filter(|name| configured.is_empty() || configured.contains(name)).collect()
    }

    /// Runs the requests of one query within its timeout. Their responses may have `bytes_max` together.
    async fn ask<T, F>(
        &self,
        caller: &Caller,
        bytes_max: ByteSize,
        requests: impl FnOnce(Call) -> F,
    ) -> Result<QueryResult<T>, RemoteError>
    where
        F: Future<Output = Result<T, RemoteError>>,
    {
        self.check_redactions(caller.tenants())?;

        let Deadline { began, limit } = self.deadline(caller);
        if began.elapsed() >= limit {
            let reason = "the query has left no time to ask Tempo; choose a shorter time range \
                          (VIVACE_QUERY_FRONTEND_HISTORY_TIMEOUT)";
            return Err(RemoteError::new(Cause::Unanswered, reason));
        }

        let _probe = self.probe_permit()?;
        let tenants = self.remote_tenants(caller.tenants()).join("|");
        let memory = self.memory.empty(Part::Answers);

        // Unboxed, its state would also enlarge the futures of queries without a remote source.
        let work = Box::pin(async {
            let call = self.connection.call(tenants, memory, bytes_max, &self.metrics).await?;
            self.check_shared_redactions(&call).await?;

            let found = requests(call.clone()).await?;

            let (partial, memory) = call.finish();
            let remote = partial.map(|error| self.warning(&error));
            let warnings = Warnings { remote, ..Warnings::default() };
            Ok(QueryResult { warnings, memory: memory.into(), ..QueryResult::new(found) })
        });
        let answer = timeout_at(began + limit, work).await.unwrap_or_else(|_| Err(timed_out(limit)));

        if matches!(answer, Err(RemoteError { cause: Cause::Unanswered, .. })) {
            self.unanswered.fetch_add(1, Ordering::Relaxed);
        } else {
            self.unanswered.store(0, Ordering::Relaxed);
        }
        answer
    }

    /// Tempo gets at most two thirds of the query's time. The rest is for Vivace's part.
    fn deadline(&self, caller: &Caller) -> Deadline {
        let from_now = Deadline { began: Instant::now(), limit: self.config.query_timeout };
        let of_query = caller.deadline.unwrap_or(from_now);

        let limit = self.config.history_timeout.min(of_query.limit / 3 * 2);
        Deadline { limit, ..of_query }
    }

    /// While Tempo is unresponsive, only the query that has this permit may wait for it.
    fn probe_permit(&self) -> Result<Option<SemaphorePermit<'_>>, RemoteError> {
        if self.unanswered.load(Ordering::Relaxed) < UNANSWERED_MAX {
            return Ok(None);
        }

        match self.probe.try_acquire() {
            Ok(permit) => Ok(Some(permit)),
            Err(_) => Err(RemoteError::new(Cause::Unanswered, "Tempo has not answered the last queries")),
        }
    }

    /// In a Tempo without tenants, all configured tenants read the same traces. So a redaction by one of them counts
    /// for all.
    async fn check_shared_redactions(&self, call: &Call) -> Result<(), RemoteError> {
        let names = self.config.history_tenants.iter();
        let configured: Vec<TenantId> = names.filter_map(|name| name.parse().ok()).collect();

        if let Err(error) = self.check_redactions(&configured)
            && !keeps_tenants_apart(call).await?
        {
            return Err(error);
        }
        Ok(())
    }

    /// The ledger knows whose traces were removed, but not which. Tempo may have them.
    fn check_redactions(&self, tenants: &[TenantId]) -> Result<(), RemoteError> {
        let view = self.views.current().map_err(|error| RemoteError::new(Cause::Failed, error.text()))?;
        let has_redacted = |tenant| view.partitions().iter().any(|state| state.may_have_redacted(tenant));

        if tenants.iter().any(has_redacted) && !self.config.history_despite_redactions {
            return Err(RemoteError::new(
                Cause::Forbidden,
                "Tempo is not asked, as it may have traces that were redacted here; remove them there, too, and set \
                 VIVACE_QUERY_FRONTEND_HISTORY_DESPITE_REDACTIONS=true",
            ));
        }
        Ok(())
    }
}

fn timed_out(timeout: Duration) -> RemoteError {
    let whole_milliseconds = Duration::from_millis(timeout.as_millis() as u64);
    let time = format_duration(whole_milliseconds);

    let reason = format!("Tempo has not answered within {time} (VIVACE_QUERY_FRONTEND_HISTORY_TIMEOUT)");
    RemoteError::new(Cause::Unanswered, reason)
}

/// Checks that Tempo may be given a search.
fn check_search(query: &SearchQuery) -> Result<(), RemoteError> {
    // The mask would hold only as far as Tempo reads the filter as Vivace does. Lookups of tags may ignore it.
    if query.caller.is_masked() {
        let reason =
            "a credential that sees some spans only gets traces of Tempo by their id, but cannot search them";
        return Err(RemoteError::new(Cause::Forbidden, reason));
    }

    query.tree.attributes().try_for_each(check_attribute)?;
    query.listed_attribute().as_ref().map_or(Ok(()), check_attribute)
}
