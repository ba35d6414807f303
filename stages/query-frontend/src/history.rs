//! Asks the Tempo that Vivace has replaced for the times before the switch. Its answers become what queriers return,
//! so all APIs have them.
//! Owns: who has history, the time that Tempo gets, and what an answer says if Tempo's part is missing.
//! Does not own: running Vivace's part, and where Tempo's is added to it (`query::with_history`).
//! Guarantee: Tempo learns the query and the tenants, and nothing else of the caller. Whatever fails there is a
//! [`Gap`], never an error of the query.

mod call;
mod connection;
mod dialect;
mod gap;
mod messages;
mod pieces;
mod search;
mod series;
mod tags;
mod trace;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use vivace_memory::{Governor, Part, Permit};
use vivace_model::{ByteSize, TenantId, UnixNanos};
use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_runtime::RefusalLog;

use self::call::Call;
pub use self::connection::check_history_files;
use self::connection::{Connection, keeps_tenants_apart};
pub(crate) use self::gap::{Cause, Gap};
use crate::metrics::GapLabels;
use crate::view::Views;
use crate::view::damage::Damaged;
use crate::{Config, Metrics};

/// A request with this header, and the value `off`, is answered by Vivace alone.
pub const HISTORY_HEADER: &str = "x-vivace-history";
/// After this many queries in a row that Tempo has left unanswered, only one at a time waits for it. Otherwise they
/// would take all turns from the queries that need no history.
const UNANSWERED_MAX: u32 = 3;

static GAPS: RefusalLog = RefusalLog::new("answers lack history");

tokio::task_local! {
    /// When the running query began, and how long it may take.
    static QUERY: (Instant, Duration);
    /// Set while Vivace answers alone.
    static OFF: ();
}

/// Runs a query that may take this long. All that it asks of Tempo shares one deadline.
pub(crate) fn within<F: Future>(limit: Duration, query: F) -> impl Future<Output = F::Output> {
    QUERY.scope((Instant::now(), limit), query)
}

/// Runs work that Vivace answers alone.
pub(crate) fn without<F: Future>(work: F) -> impl Future<Output = F::Output> {
    OFF.scope((), work)
}

/// The middleware for [`HISTORY_HEADER`].
pub(crate) async fn unless_off(request: Request, next: Next) -> Response {
    match request.headers().get(HISTORY_HEADER) {
        Some(value) if value == "off" => without(next.run(request)).await,
        _ => next.run(request).await,
    }
}

/// The old Tempo.
#[derive(Debug)]
pub(crate) struct History {
    /// Tempo answers for the times before it.
    pub(crate) until: UnixNanos,
    config: Config,
    multitenancy: bool,
    connection: Connection,
    /// Queries in a row that Tempo has left unanswered.
    unanswered: AtomicU32,
    /// The turn of the one query that asks a silent Tempo.
    trial: Semaphore,
    views: Arc<Views>,
    memory: Arc<Governor>,
    metrics: Metrics,
}

/// Tempo's part of an answer.
#[derive(Debug)]
pub(crate) struct Earlier<T> {
    pub(crate) found: T,
    /// What it lacks.
    pub(crate) gap: Option<Gap>,
    pub(crate) memory: Permit,
}

impl History {
    /// None if the settings name no Tempo.
    pub(crate) fn new(
        config: &Config,
        multitenancy: bool,
        views: &Arc<Views>,
        memory: &Arc<Governor>,
        metrics: &Metrics,
    ) -> Option<Self> {
        let (url, until) = config.history_address().zip(config.history_end())?;
        Some(Self {
            until,
            config: config.clone(),
            multitenancy,
            connection: Connection::new(url, config, multitenancy && config.history_tenants.is_empty()),
            unanswered: AtomicU32::new(0),
            trial: Semaphore::new(1),
            views: Arc::clone(views),
            memory: Arc::clone(memory),
            metrics: metrics.clone(),
        })
    }

    /// Whether Tempo may have spans for a query of these tenants whose time range begins then.
    pub(crate) fn covers(&self, tenants: &[TenantId], start: UnixNanos) -> bool {
        start < self.until
            && OFF.try_with(|()| ()).is_err()
            && !(self.multitenancy && self.tenants_there(tenants).is_empty())
    }

    /// What an answer says of a gap. Also counts and logs it.
    pub(crate) fn note(&self, gap: &Gap) -> Arc<Damaged> {
        self.metrics.history_gaps.get_or_create(&GapLabels { cause: gap.cause.name() }).inc();
        if gap.cause.is_failure() {
            GAPS.note(502, &gap.reason);
        }
        let until = humantime::format_rfc3339_seconds(std::time::UNIX_EPOCH + self.until.since(UnixNanos(0)));
        Arc::new(Damaged::history(format!(
            "the answer for times before {until} is incomplete: {}",
            gap.reason
        )))
    }

    /// The tenants that Tempo is asked for.
    fn tenants_there<'a>(&'a self, tenants: &'a [TenantId]) -> Vec<&'a str> {
        let listed: Vec<_> = self.config.history_tenants.iter().map(String::as_str).collect();
        if !self.multitenancy {
            return listed;
        }
        tenants.iter().map(TenantId::as_str).filter(|own| listed.is_empty() || listed.contains(own)).collect()
    }

    /// Runs the requests of one query, within its time, and with answers of `bytes_max` together.
    async fn ask<T, F>(
        &self,
        tenants: &[TenantId],
        bytes_max: ByteSize,
        requests: impl FnOnce(Call) -> F,
    ) -> Result<Earlier<T>, Gap>
    where
        F: Future<Output = Result<T, Gap>>,
    {
        self.check_redactions(tenants)?;
        let listed: Vec<_> =
            self.config.history_tenants.iter().filter_map(|name| name.parse().ok()).collect();
        let (began, limit) = QUERY.try_with(|it| *it).unwrap_or((Instant::now(), self.config.query_timeout));
        // The rest is for Vivace's part.
        let time = self.config.history_timeout.min(limit / 3 * 2);
        let late = || {
            let time = humantime::format_duration(Duration::from_millis(time.as_millis() as u64));
            let reason =
                format!("Tempo has not answered within {time} (VIVACE_QUERY_FRONTEND_HISTORY_TIMEOUT)");
            Gap::new(Cause::Unanswered, reason)
        };
        if began.elapsed() >= time {
            let reason = "the query has left no time to ask Tempo; choose a shorter time range \
                          (VIVACE_QUERY_FRONTEND_HISTORY_TIMEOUT)";
            return Err(Gap::new(Cause::Unanswered, reason));
        }
        let silent = |_| Gap::new(Cause::Unanswered, "Tempo has not answered the last queries");
        let is_silent = self.unanswered.load(Ordering::Relaxed) >= UNANSWERED_MAX;
        let _trial = is_silent.then(|| self.trial.try_acquire().map_err(silent)).transpose()?;
        let (tenants, memory) = (self.tenants_there(tenants).join("|"), self.memory.empty(Part::Answers));
        // Boxed: queries without history would carry its state, too.
        let work = Box::pin(async {
            let call = self.connection.call(tenants, (memory, bytes_max), &self.metrics).await?;
            // In a Tempo without tenants, all listed tenants read the same traces.
            if let Err(gap) = self.check_redactions(&listed)
                && !keeps_tenants_apart(&call).await?
            {
                return Err(gap);
            }
            let found = requests(call.clone()).await?;
            let (gap, memory) = call.finish();
            Ok(Earlier { found, gap, memory })
        });
        let answer = timeout_at(began + time, work).await.unwrap_or_else(|_| Err(late()));
        if matches!(answer, Err(Gap { cause: Cause::Unanswered, .. })) {
            self.unanswered.fetch_add(1, Ordering::Relaxed);
        } else {
            self.unanswered.store(0, Ordering::Relaxed);
        }
        answer
    }

    /// The ledger knows whose traces were removed, but not which. Tempo may have them.
    fn check_redactions(&self, tenants: &[TenantId]) -> Result<(), Gap> {
        let view = self.views.current().map_err(|error| Gap::new(Cause::Failed, error.text()))?;
        let redacted =
            view.partitions().iter().any(|state| tenants.iter().any(|own| state.may_have_redacted(own)));
        if redacted && !self.config.history_despite_redactions {
            return Err(Gap::new(
                Cause::Forbidden,
                "Tempo is not asked, as it may have traces that were redacted here; remove them there, too, and set \
                 VIVACE_QUERY_FRONTEND_HISTORY_DESPITE_REDACTIONS=true",
            ));
        }
        Ok(())
    }
}

/// Checks that Tempo may be given a search. `masked`: the caller sees some spans only.
fn check_search(search: &Search, masked: bool) -> Result<(), Gap> {
    // The mask would hold only as far as Tempo reads the filter as Vivace does. Lookups of tags may ignore it.
    if masked {
        let reason =
            "a credential that sees some spans only gets traces of Tempo by their id, but cannot search them";
        return Err(Gap::new(Cause::Forbidden, reason));
    }
    // Tempo would take a wildcard for a part of the key, and find nothing.
    let mut marked = search.clone();
    vivace_traceql::mark_extended(&mut marked);
    if matches!(marked.kind, Some(Kind::Extended(_))) {
        return Err(Gap::new(
            Cause::Unsupported,
            "Tempo knows neither * in keys nor span:startTime and span:endTime",
        ));
    }
    Ok(())
}
