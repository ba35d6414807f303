//! Finds the newest or the slowest traces, up to a limit, and stops when no other can be among them.
//! Owns: which jobs are still needed, when the search ends, and what it answers if its time runs out.
//! Does not own: which traces are final (`top_traces`), merging the results of one trace (vivace-traceql-results).
//!
//! Blocks are searched newest first. Once `limit` candidates are known, summaries of their other fragments are
//! requested for the true start times: first of those nearby, then of as many as the trace reaches. A trace is final
//! if no unread span can start later than it.
//!
//! The slowest traces may be anywhere, so their jobs go by the greatest duration that they can find instead.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use vivace_memory::{Part, Permit};
use vivace_model::duration_text::format_duration;
use vivace_model::time_units::{MINUTE, SECOND};
use vivace_model::{UnixNanos, counted};
use vivace_proto::internal::FoundTrace;
use vivace_traceql_evaluation::TraceOrder;

use super::limit_share::share_of;
use super::locations::TraceLocations;
use super::searched_since::searched_since;
use super::top_traces::TopTraces;
use crate::caller::Deadline;
use crate::jobs::runner::{JobRunner, RunnerEvent};
use crate::plan::Priority;
use crate::query_result::{Reply, rfc_3339};
use crate::request::TracesQuery;
use crate::{Caller, Engine, QueryError, QueryResult, Reports, SearchRequest, compute_over};

/// With a high limit, sorting the traces after each answer would cost more than it saves.
const TRACES_PER_UPDATE: usize = 1024;
/// From then on, a search completes its traces while it runs. At its deadline, scans may leave no room for that.
const COMPLETE_AFTER: Duration = Duration::from_millis(500);
/// The time that a search reserves to complete the traces that it has found: this, or a fraction of its timeout.
const WIND_DOWN_MAX: Duration = Duration::from_secs(1);
const WIND_DOWN_ONE_IN: u32 = 10;

/// A search for traces that is running.
struct TraceSearch<'a> {
    engine: &'a Engine,
    query: &'a TracesQuery,
    /// Covers the traces in `top`.
    memory: Permit,
    top: TopTraces,
    began: Instant,
    runner: JobRunner<'a>,
}

impl Engine {
    /// The first traces that match, in order. A report that is no snapshot has those that became final since the last.
    /// A search that runs out of time fails, and says how far back it has looked.
    pub fn search<'a>(
        &'a self,
        caller: &'a Caller,
        request: SearchRequest,
        reports: Reports<Vec<FoundTrace>>,
    ) -> Reply<'a, Vec<FoundTrace>> {
        Box::pin(async move {
            let answer = self.search_so_far(caller, request, reports).await?;
            let Some(since) = answer.warnings.searched_since else { return Ok(answer) };

            Err(QueryError::Unfinished {
                timeout: format_duration(self.query_timeout(caller)),
                searched_since: rfc_3339(since),
                found: counted(answer.value.len(), "trace"),
            })
        })
    }

    /// As [`Self::search`], for clients that show warnings. A search for the newest traces that runs out of time
    /// answers with those since [`Warnings::searched_since`](crate::Warnings::searched_since).
    pub fn search_so_far<'a>(
        &'a self,
        caller: &'a Caller,
        request: SearchRequest,
        mut reports: Reports<Vec<FoundTrace>>,
    ) -> Reply<'a, Vec<FoundTrace>> {
        let text = request.query.text.clone();

        self.as_one_query(caller, &text, move |caller| async move {
            let config = self.settings_for(&caller);
            let compile_bytes = caller.compile_bytes(request.query.text());
            let mut range = request.range.clone().unwrap_or(UnixNanos(0)..UnixNanos(u64::MAX));
            let query = compute_over(compile_bytes, move || request.plan(&caller, &config)).await?;

            let mut search = TraceSearch::new(self, &query).await?;
            let mut answer;
            if let Some(since) = search.run_in_time(&mut reports).await? {
                answer = search.partial_answer(since, &mut reports);
                range.start = since;
            } else {
                answer = search.runner.answer(search.top.all_traces());
                answer.warnings.remote = self.add_remote_traces(&query, &mut answer.value).await;
            }

            // A full list of the newest traces does not depend on older spans.
            if query.order == TraceOrder::Newest
                && let Some(FoundTrace { summary: Some(oldest), .. }) =
                    answer.value.get(query.limit as usize - 1)
            {
                range.start = range.start.max(UnixNanos(oldest.start));
            }
            self.note_missing_spans(&query.search.caller, &range, &mut answer);
            Ok(answer)
        })
    }
}

impl<'a> TraceSearch<'a> {
    async fn new(engine: &'a Engine, query: &'a TracesQuery) -> Result<Self, QueryError> {
        let view = engine.views.current()?;
        let mut runner = JobRunner::new(engine, &query.search, query.limit).await?;

        let job_limit = match query.order {
            TraceOrder::Newest => share_of(query.limit, runner.spread()),
            // These jobs do not report what they skip, so nothing would show that a share was too small.
            TraceOrder::Slowest => query.limit,
        };
        runner.set_limit(job_limit);

        let tenants = query.search.caller.tenants();
        let prunes_partitions = engine.config.partition_pruning;
        let locations = TraceLocations::new(&runner, tenants, &view, &engine.views, prunes_partitions);
        let top = TopTraces::new(query, &runner, locations, job_limit);

        let memory = engine.memory.empty(Part::Groups);
        Ok(Self { engine, query, memory, top, began: Instant::now(), runner })
    }

    /// Runs the search, but stops shortly before its deadline if it has got anywhere. Returns how far back that is.
    async fn run_in_time(
        &mut self,
        reports: &mut Reports<Vec<FoundTrace>>,
    ) -> Result<Option<UnixNanos>, QueryError> {
        if let Some(Deadline { began, limit }) = self.query.search.caller.deadline {
            let wind_down = WIND_DOWN_MAX.min(limit / WIND_DOWN_ONE_IN);
            let stop_at = began + (limit - wind_down);
            if let Ok(result) = timeout_at(stop_at, self.run(reports)).await {
                return result.map(|()| None);
            }

            self.top.update();
            if self.searched_since().is_some() {
                self.complete_traces(stop_at + wind_down / 2).await?;
            }
            if let Some(since) = self.searched_since() {
                return Ok(Some(since));
            }
        }

        self.run(reports).await.map(|()| None)
    }

    /// Fetches the summaries of all candidates, as far as the time allows. It starts no further scans.
    async fn complete_traces(&mut self, until: Instant) -> Result<(), QueryError> {
        while !self.top.has_all_summaries() {
            self.top.request_summaries(&mut self.runner, None);

            let Ok(event) = timeout_at(until, self.runner.next(|_| false)).await else { break };
            let Some(event) = event? else { break };
            self.handle(Some(event))?;
            self.top.update();
        }
        Ok(())
    }

    /// The time from which the candidates are all traces that match; none if the search cannot tell one.
    fn searched_since(&self) -> Option<UnixNanos> {
        let search = &self.query.search;
        if self.query.order != TraceOrder::Newest || self.top.truncated_shard().is_some() {
            return None;
        }

        // Tempo is asked last.
        let unread = self.unread_rank()?.max(self.engine.remote_end(search).unwrap_or_default().0);

        let end = if search.search.end == 0 { self.engine.now().0 } else { search.search.end };
        // The time is the end of a block, which may be that of a hidden span.
        let unit = if search.caller.is_masked() { MINUTE } else { SECOND };
        searched_since(unread, self.top.times(), &(search.search.start..end), unit)
    }

    /// The traces since a time. Older ones are left out, because the search for the rest finds them again.
    fn partial_answer(
        &mut self,
        since: UnixNanos,
        reports: &mut Reports<Vec<FoundTrace>>,
    ) -> QueryResult<Vec<FoundTrace>> {
        self.top.keep_since(since);

        // A client that adds up reports may get an error in place of this answer.
        if !reports.are_snapshots() {
            reports.send(self.runner.answer(self.top.take_final(None)));
        }

        let mut answer = self.runner.answer(self.top.all_traces());
        answer.warnings.searched_since = Some(since);
        answer
    }

    /// Runs jobs until the first traces are final.
    async fn run(&mut self, reports: &mut Reports<Vec<FoundTrace>>) -> Result<(), QueryError> {
        let order = self.query.order;
        let events_per_update = 1 + self.query.limit as usize / TRACES_PER_UPDATE;
        let mut events = 0;

        loop {
            // A job is needed if it may find a trace that ranks with the last candidate, or above it.
            let floor = self.top.floor();
            let is_needed =
                move |priority: Priority| floor.is_none_or(|floor| priority.rank_max(order) >= floor.rank);

            let has_needed_jobs = self.runner.unread().is_some_and(is_needed);
            if !has_needed_jobs {
                if self.top.is_stale() {
                    // The update may change the floor.
                    self.top.update();
                    continue;
                }
                if !self.request_missing()? {
                    return Ok(());
                }
            }

            let event = tokio::select! {
                biased;
                () = reports.wait_for_next() => {
                    self.report(reports);
                    continue;
                }
                event = self.runner.next(is_needed) => event?,
            };
            self.handle(event)?;

            events += 1;
            if events % events_per_update == 0 {
                self.top.update();
                if order == TraceOrder::Newest && self.began.elapsed() >= COMPLETE_AFTER {
                    let unread_rank = self.unread_rank();
                    self.top.request_summaries(&mut self.runner, unread_rank);
                }
            }
        }
    }

    /// Adds the jobs that the candidates still need: for summaries, or else for a shard that has returned too few
    /// traces. Returns whether anything was missing.
    fn request_missing(&mut self) -> Result<bool, QueryError> {
        self.top.request_summaries(&mut self.runner, None);
        if !self.top.has_all_summaries() {
            return Ok(true);
        }

        let Some((shard, higher_limit)) = self.top.truncated_shard() else { return Ok(false) };
        self.top.reset_shard(shard, higher_limit);
        self.runner.restart(shard, higher_limit)?;
        Ok(true)
    }

    /// `event` is none if no needed job is left.
    fn handle(&mut self, event: Option<RunnerEvent>) -> Result<(), QueryError> {
        match event {
            // The job's permit covers its results until `memory` does.
            Some(RunnerEvent::JobDone { shard, purpose, found, permit: _permit, .. }) => {
                self.top.add(shard, &purpose, found)?;

                let bytes = self.top.bytes();
                self.engine.groups().check_traces(bytes).map_err(QueryError::of_evaluation)?;
                self.memory.resize(bytes)?;
            }
            Some(RunnerEvent::ShardReset { shard }) => self.top.reset_shard(shard, self.top.job_limit(shard)),
            None => self.top.update(),
        }
        Ok(())
    }

    /// The greatest rank that unfinished jobs may find; none without such jobs.
    fn unread_rank(&self) -> Option<u64> {
        self.runner.unread().map(|priority| priority.rank_max(self.query.order))
    }

    fn report(&mut self, reports: &mut Reports<Vec<FoundTrace>>) {
        let unread_rank = self.unread_rank();
        self.top.update();
        self.top.request_summaries(&mut self.runner, unread_rank);

        let traces =
            if reports.are_snapshots() { self.top.all_traces() } else { self.top.take_final(unread_rank) };
        let mut report = self.runner.answer(traces);
        report.warnings.searched_since = self.searched_since();
        reports.send(report);
    }
}
