//! Adds the part of the old Tempo to each kind of query.
//! Owns: which times Tempo is asked for, and which are left to Vivace. Does not own: asking it (`history`).
//! Guarantee: no span counts twice. Metrics are cut at the switch; traces, spans and tags are merged by their identity.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use vivace_block::Excerpt;
use vivace_memory::Permit;
use vivace_model::UnixNanos;
use vivace_proto::internal::{FoundSeries, FoundTags, FoundTrace};
use vivace_traceql::ast::MetricsExpr;
use vivace_traceql::{Grid, TraceOrder};

use super::Searcher;
use super::job_planner::{SearchQuery, Window};
use super::search_traces::TracesResult;
use super::trace_job_planner::TraceQuery;
use crate::QueryError;
use crate::history::{Cause, Earlier, Gap, History};
use crate::view::damage::Damaged;

/// Tempo's metrics leave out the last 30 seconds. That matters while the switch is still ahead.
const TOO_RECENT: Duration = Duration::from_secs(60);

/// What Tempo adds to an answer.
#[derive(Default)]
pub(super) struct Added<T> {
    pub(super) found: T,
    /// What the answer lacks of it.
    pub(super) gap: Option<Arc<Damaged>>,
    pub(super) memory: Option<Permit>,
}

impl<T: Default> Added<T> {
    fn of(history: &History, answer: Result<Earlier<T>, Gap>) -> Self {
        match answer {
            Ok(Earlier { found, gap, memory }) => {
                Self { found, gap: gap.map(|gap| history.note(&gap)), memory: Some(memory) }
            }
            Err(gap) => Self { gap: Some(history.note(&gap)), ..Self::default() },
        }
    }
}

impl Searcher {
    /// Tempo, and the part of a search's time that is before the switch; none if there is no such part.
    fn before(&self, query: &SearchQuery) -> Option<(&History, Range<UnixNanos>)> {
        let history = self.history.as_deref()?;
        let end = history.until.min(self.clock.now());
        let time = match &query.blocks {
            Window::Of(range) => range.start..range.end.min(history.until),
            Window::Since(start) => *start..end,
            // Without a time range, Tempo would search only its last minutes.
            Window::Any => end.before(self.config.history_search_range_max)..end,
        };
        history.covers(&query.tenants, time.start).then_some((history, time))
    }

    /// Adds Tempo's traces to those that Vivace has found in the whole time range.
    pub(super) async fn with_earlier_traces(
        &self,
        query: &SearchQuery,
        wanted: (TraceOrder, u32, u32),
        mut found: TracesResult,
    ) -> Result<TracesResult, QueryError> {
        found.damaged.extend(self.add_earlier_traces(query, wanted, &mut found.traces).await?);
        Ok(found)
    }

    async fn add_earlier_traces(
        &self,
        query: &SearchQuery,
        (order, limit, spans_max): (TraceOrder, u32, u32),
        traces: &mut Vec<FoundTrace>,
    ) -> Result<Option<Arc<Damaged>>, QueryError> {
        let Some((history, mut time)) = self.before(query) else { return Ok(None) };
        if let (TraceOrder::Newest, Some(last)) = (order, traces.get((limit as usize).saturating_sub(1))) {
            // Older traces have no place in the answer.
            time.start = time.start.max(UnixNanos(order.rank_of(last)));
            if time.is_empty() {
                return Ok(None);
            }
        }
        let asker = (&query.tenants[..], query.masked);
        let gap =
            match history.add_traces(asker, (&query.search, time), (order, limit, spans_max), traces).await {
                Ok(gap) => return Ok(gap.map(|gap| history.note(&gap))),
                Err(gap) => gap,
            };
        let note = history.note(&gap);
        // The answer of a search has no field for notes, so Grafana would show that there are no such traces.
        if traces.is_empty() && matches!(&query.blocks, Window::Of(range) if range.end <= history.until) {
            return Err(match gap.cause {
                Cause::Forbidden => QueryError::Forbidden(note.to_string()),
                Cause::Unsupported => QueryError::Invalid(note.to_string()),
                Cause::Unanswered | Cause::Failed | Cause::Partial => QueryError::History(note.to_string()),
            });
        }
        Ok(Some(note))
    }

    /// Tempo's names or values.
    pub(super) async fn earlier_tags(&self, query: &SearchQuery, tags_max: usize) -> Added<Vec<FoundTags>> {
        let Some((history, time)) = self.before(query) else { return Added::default() };
        Added::of(history, history.tags((&query.tenants, query.masked), &query.search, time, tags_max).await)
    }

    /// Tempo's partial series, and the search for the rest of the time. Without them the rest is all of it: for the
    /// weeks in which both got the spans, Vivace's answer is as good.
    pub(super) async fn earlier_series(
        &self,
        query: &SearchQuery,
        asked: (&MetricsExpr, Grid, u32),
    ) -> (Added<Vec<FoundSeries>>, SearchQuery) {
        let mut rest = query.clone();
        let before = self.before(query).map(|(history, time)| {
            (history, time.start.0..time.end.min(self.clock.now().before(TOO_RECENT)).0)
        });
        let Some((history, time)) = before.filter(|(_, time)| !time.is_empty()) else {
            return (Added::default(), rest);
        };
        let answer =
            history.series((&query.tenants, query.masked), (&query.search, time.clone()), asked).await;
        if answer.is_ok() && time.end < query.search.end {
            rest.search.start = time.end;
            rest.blocks = Window::Of(UnixNanos(time.end)..UnixNanos(query.search.end));
        } else if answer.is_ok() {
            // Nothing is left, so there are no jobs.
            rest.tenants.clear();
        }
        (Added::of(history, answer), rest)
    }
}

/// A fragment with the spans that Tempo has of a trace beside those in Vivace's `fragments`.
pub(super) async fn earlier_spans(
    history: Option<&History>,
    queries: &[TraceQuery],
    fragments: &[Bytes],
) -> Added<Option<Bytes>> {
    let Some((history, query)) = history.zip(queries.first()) else { return Added::default() };
    let tenants: Vec<_> = queries.iter().map(|query| query.tenant.clone()).collect();
    let start = query.cropped().map_or(UnixNanos(0), |range| range.start);
    let is_found = matches!(query.excerpt, Excerpt::Span(_)) && !fragments.is_empty();
    if is_found || !history.covers(&tenants, start) {
        return Added::default();
    }
    let answer = history.trace(&tenants, (query.trace_id, query.excerpt), fragments).await.transpose();
    answer.map_or_else(Added::default, |answer| Added::of(history, answer))
}
