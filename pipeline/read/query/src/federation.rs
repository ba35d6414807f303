//! Query federation: adds the results of the remote source, a Tempo, to each kind of query.
//! Owns: which times Tempo is asked for, and which are left to Vivace. Does not own: asking it (`remote`).
//! Guarantee: no span counts twice. Metrics are cut at the switch; traces, spans and tags are merged by their identity.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vivace_model::UnixNanos;
use vivace_proto::internal::{FoundSeries, FoundTags, FoundTrace};
use vivace_spans::Excerpt;
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Body, MetricsExpr};

use crate::plain_search::PlainSearch;
use crate::plan::SearchQuery;
use crate::plan::scope::Window;
use crate::remote::RemoteSource;
use crate::remote_error::{Cause, RemoteError, RemoteGap};
use crate::request::{SeriesQuery, TracesQuery};
use crate::{Caller, Engine, PLAIN_ROLES, QueryResult, TraceRequest, Warnings};

/// Tempo's metrics leave out the last 30 seconds. That matters while the switch is still ahead.
const TOO_RECENT: Duration = Duration::from_secs(60);

impl Engine {
    /// Tempo, and the part of a search's time that is before the switch; none if there is no such part.
    fn remote_part(&self, query: &SearchQuery) -> Option<(&RemoteSource, Range<UnixNanos>)> {
        let remote = self.remote.as_ref()?;

        let end = remote.until.min(self.clock.now());
        let time = match &query.blocks {
            Window::Of(range) => range.start..range.end.min(remote.until),
            Window::Since(start) => *start..end,
            // Without a time range, Tempo would search only its last minutes.
            Window::Any => end.before(self.config.history_search_range_max)..end,
        };

        remote.covers(&query.caller, time.start).then_some((remote, time))
    }

    /// The end of the time in which Tempo may have traces of a search; none if it is not asked.
    pub(crate) fn remote_end(&self, query: &SearchQuery) -> Option<UnixNanos> {
        self.remote_part(query).map(|(_, time)| time.end)
    }

    /// Adds Tempo's traces to those that Vivace has found in the whole time range.
    /// Returns the warning of the remote source.
    pub(crate) async fn add_remote_traces(
        &self,
        query: &TracesQuery,
        traces: &mut Vec<FoundTrace>,
    ) -> Option<RemoteGap> {
        let (remote, mut time) = self.remote_part(&query.search)?;

        // If Vivace's traces reach the limit, older ones cannot be in the answer.
        let last_position = (query.limit as usize).saturating_sub(1);
        if query.order == TraceOrder::Newest
            && let Some(last) = traces.get(last_position)
        {
            time.start = time.start.max(UnixNanos(query.order.rank_of(last)));
            if time.is_empty() {
                return None;
            }
        }

        let plain = without_roles(&query.search).map(|search| TracesQuery { search, ..*query });
        match remote.add_traces(plain.as_ref().unwrap_or(query), time, traces).await {
            Ok(answer) => answer.warnings.remote.or(plain.map(|_| RemoteGap::partial(PLAIN_ROLES))),
            Err(error) => Some(remote.warning(&error)),
        }
    }

    /// The warning of a search for rows whose time is partly Tempo's.
    pub(crate) fn remote_rows_warning(&self, query: &SearchQuery) -> Option<RemoteGap> {
        let (remote, _) = self.remote_part(query)?;
        Some(remote.warning(&RemoteError::new(Cause::Unsupported, "Tempo cannot sort spans")))
    }

    /// Tempo's names or values.
    pub(crate) async fn remote_tags(
        &self,
        query: &SearchQuery,
        tags_max: usize,
    ) -> QueryResult<Vec<FoundTags>> {
        let Some((remote, time)) = self.remote_part(query) else { return QueryResult::default() };

        let plain = without_roles(query);
        let mut answer =
            remote.or_warning(remote.tags(plain.as_ref().unwrap_or(query), time, tags_max).await);
        answer.warnings.plain_roles = plain.is_some() && !answer.value.is_empty();
        answer
    }

    /// Tempo's partial series, and the search for the rest of the time. Without them the rest is all of it: for the
    /// weeks in which both got the spans, Vivace's answer is as good.
    pub(crate) async fn remote_series(
        &self,
        series: &SeriesQuery,
        body: &MetricsExpr,
    ) -> (QueryResult<Vec<FoundSeries>>, SearchQuery) {
        let query = &series.search;
        let Some((remote, time)) = self.remote_part(query) else {
            return (QueryResult::default(), query.clone());
        };

        let end = time.end.min(self.clock.now().before(TOO_RECENT));
        if time.start >= end {
            return (QueryResult::default(), query.clone());
        }

        let answer = series_without_roles(remote, series, body, time.start.0..end.0, self.clock.now()).await;
        let rest = if answer.is_ok() { search_since(query, end) } else { query.clone() };
        (remote.or_warning(answer), rest)
    }

    /// A fragment with the spans that Tempo has of a trace beside those in Vivace's `fragments`.
    pub(crate) async fn remote_spans(
        &self,
        caller: &Caller,
        request: &TraceRequest,
        excerpt: Excerpt,
        fragments: &[Bytes],
    ) -> QueryResult<Option<Bytes>> {
        let Some(remote) = &self.remote else { return QueryResult::default() };

        let has_requested_span = matches!(excerpt, Excerpt::Span(_)) && !fragments.is_empty();
        let start = request.cropped().map_or(UnixNanos(0), |range| range.start);
        if has_requested_span || !remote.covers(caller, start) {
            return QueryResult::default();
        }

        remote.or_warning(remote.trace(caller, request.trace_id, excerpt, fragments).await)
    }

    /// Tempo is asked for every id, but hardly has spans of a trace that began long after the switch. Its failure then
    /// remains a warning, so that an outage of Tempo does not fail the lookups of all new traces.
    pub(crate) fn downgrade_remote_gap(&self, trace_start: UnixNanos, warnings: &mut Warnings) {
        if let (Some(remote), Some(gap)) = (&self.remote, &mut warnings.remote)
            && trace_start.before(self.config.trace_slack) >= remote.until
        {
            gap.cause = Cause::Partial;
        }
    }
}

/// The nearest search without role fields; none if it has none.
fn without_roles(query: &SearchQuery) -> Option<SearchQuery> {
    Some(PlainSearch::of(query)?.in_place_of(query))
}

/// Tempo's partial series of a time, for the nearest query without role fields.
async fn series_without_roles(
    remote: &RemoteSource,
    series: &SeriesQuery,
    body: &MetricsExpr,
    time: Range<u64>,
    now: UnixNanos,
) -> Result<QueryResult<Vec<FoundSeries>>, RemoteError> {
    let Some(plain) = PlainSearch::of(&series.search) else {
        return series_by_runs(remote, series, body, time, now).await;
    };
    let Body::Metrics(plain_body) = &plain.query.body else {
        return Err(RemoteError::new(Cause::Unsupported, "a search has no series"));
    };
    if let Some(label) = plain.lost_label() {
        let reason = format!("Tempo has no service map, and no other metrics by {label}");
        return Err(RemoteError::new(Cause::Unsupported, reason));
    }

    let mut plain_series = series.clone();
    plain_series.search = plain.in_place_of(&series.search);
    let mut answer = series_by_runs(remote, &plain_series, plain_body, time, now).await?;

    for found in &mut answer.value {
        plain.restore(found);
    }
    answer.warnings.plain_roles = true;
    Ok(answer)
}

/// Tempo is asked for each run of equally long steps.
async fn series_by_runs(
    remote: &RemoteSource,
    series: &SeriesQuery,
    body: &MetricsExpr,
    time: Range<u64>,
    now: UnixNanos,
) -> Result<QueryResult<Vec<FoundSeries>>, RemoteError> {
    let Some(days) = &series.search.days else { return remote.series(series, body, time, now).await };
    let mut all = QueryResult::new(Vec::new());

    for run in days.runs() {
        let run_time = time.start.max(run.grid.start)..time.end.min(run.grid.end());
        if run_time.is_empty() {
            continue;
        }

        let of_run = SeriesQuery { grid: run.grid, ..series.clone() };
        for mut found in all.absorb(remote.series(&of_run, body, run_time, now).await?) {
            run.renumber(&mut found);
            all.value.push(found);
        }
    }
    Ok(all)
}

/// The same search for the rest of its time range.
fn search_since(query: &SearchQuery, start: UnixNanos) -> SearchQuery {
    let mut rest = query.clone();

    let end = UnixNanos(query.search.end);
    if start < end {
        rest.search.start = start.0;
        rest.blocks = Window::Of(start..end);
    } else {
        // No time is left, and a search without tenants has no jobs.
        rest.caller.tenants = Arc::default();
    }

    rest
}
