//! Runs a metrics query, and merges its series.
//! Owns: running it again, without sketches if they are too large, or as the next attempt of `sampling`.
//! Guarantee: the results of a partition that count are from one state of its ledger, so no span is counted twice.

use std::collections::VecDeque;

use tokio::time::timeout_at;
use vivace_memory::Part;
use vivace_model::ErrorKind;
use vivace_proto::internal::search::Kind;
use vivace_traceql_evaluation::Grid;
use vivace_traceql_results::{FinishOptions, Finished, LocalDays, Series, SeriesMerger};
use vivace_traceql_syntax::ast::{Attribute, Body, MetricsExpr};

use super::NO_TRACE_LIMIT;
use super::sampling::{Attempt, SampleHint, Sampling};
use super::series_results::{MergedSeries, PendingSeries, SeriesResults};
use crate::jobs::ESTIMATE_ADVICE;
use crate::jobs::runner::{JobRunner, RunnerEvent};
use crate::plan::{Inventory, SearchQuery};
use crate::query_result::{DoubtfulPoints, Reply};
use crate::request::SeriesQuery;
use crate::{
    Caller, Engine, QueryError, QueryResult, Reports, SeriesRequest, Warnings, compute, compute_over,
};

const TOO_MANY_SERIES: &str = "there are more series than the limit; some of them are missing";
/// If an estimate may replace a refusal, the exact answer gets this share of the timeout.
const EXACT_TIME_SHARE: f64 = 0.8;

/// The series of a metrics query.
#[derive(Debug)]
pub struct TimeSeries {
    /// Their intervals.
    pub grid: Grid,
    /// The true edges of these, if they follow a time zone.
    pub days: Option<LocalDays>,
    /// Empty in progress reports: clients never remove a series, and it may not be among the final ones.
    pub finished: Finished,
}

impl TimeSeries {
    fn new(query: &SeriesQuery, finished: Finished) -> Self {
        Self { grid: query.grid, days: query.search.days.clone(), finished }
    }

    /// The time of the sample of each interval, in Unix nanoseconds.
    pub fn timestamps(&self) -> Vec<u64> {
        let timestamp = |interval| match &self.days {
            Some(days) => days.timestamp(interval),
            None => self.grid.timestamp(interval),
        };
        (0..self.grid.intervals).map(timestamp).collect()
    }
}

impl QueryResult<TimeSeries> {
    /// Adapts an estimate to a client that cannot mark points of too few traces, such as Grafana. A doubtful mean or
    /// quantile would look like an incident, so it is left out. Counts stay: without them, traffic would seem to end.
    pub fn do_without_marks(&mut self) {
        let finished = &mut self.value.finished;
        if finished.accuracy.is_none() {
            return;
        }

        self.warnings.doubtful_points = if finished.has_ratios {
            finished.drop_doubtful();
            DoubtfulPoints::LeftOut
        } else {
            DoubtfulPoints::Unmarked
        };
    }
}

/// A metrics query that is running.
struct SeriesSearch<'a> {
    engine: &'a Engine,
    query: &'a SeriesQuery,
    body: &'a MetricsExpr,
    hint: SampleHint,
    /// Whether its pipelines are the groupings of an aggregate, some of which may well be empty.
    is_aggregate: bool,
    options: FinishOptions,
    reports: Reports<TimeSeries>,
}

impl Engine {
    /// Runs a metrics query.
    pub fn series<'a>(
        &'a self,
        caller: &'a Caller,
        request: SeriesRequest,
        reports: Reports<TimeSeries>,
    ) -> Reply<'a, TimeSeries> {
        let text = request.query.text.clone();

        self.as_one_query(caller, &text, move |caller| async move {
            let config = self.settings_for(&caller);
            let extrapolation = self.extrapolation(&caller);
            let compile_bytes = caller.compile_bytes(request.query.text());
            let is_masked = caller.is_masked();
            let range = request.range.clone();
            let without_hint =
                if config.estimate_long_queries { SampleHint::UnlessRefused } else { SampleHint::Exact };
            let query =
                compute_over(compile_bytes, move || request.plan(&caller, &config, extrapolation)).await?;

            let has_extrapolate_hint = query.query.extrapolates().is_some();
            let finish =
                move |merger: SeriesMerger| finished_series(&merger, has_extrapolate_hint, is_masked);
            let mut answer = SeriesSearch::new(self, &query, without_hint, reports)?.finish(finish).await?;

            answer.warnings.truncated = answer.value.truncated.then(|| TOO_MANY_SERIES.to_owned());
            answer.warnings.approximate = answer.value.approximate;
            answer.warnings.accuracy = answer.value.accuracy;
            answer.warnings.unweighted = answer.value.sampling.unweighted;
            self.note_missing_spans(&query.search.caller, &range, &mut answer);
            self.note_expired_time(&query.search.caller, &range, &mut answer);
            Ok(answer.map(|finished| TimeSeries::new(&query, finished)))
        })
    }

    /// Runs the jobs of a metrics query. `finish` makes the result of their merged counts, off the async threads.
    pub(crate) async fn merged_series<T: Send + 'static>(
        &self,
        query: &SeriesQuery,
        reports: Reports<TimeSeries>,
        finish: impl FnOnce(SeriesMerger) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<QueryResult<T>, QueryError> {
        // Counts answer any range of the map and of error groups, but not for these callers.
        let caller = &query.search.caller;
        let lacks_calls = query.search.limits_joins() && (caller.is_masked() || caller.tenants().len() > 1);
        let may_estimate = lacks_calls || self.settings_for(caller).estimate_long_queries;
        let without_hint = if query.needs_rollups {
            SampleHint::IfRolledUp
        } else if may_estimate {
            SampleHint::UnlessRefused
        } else {
            SampleHint::Exact
        };

        let search = SeriesSearch::new(self, query, without_hint, reports)?;
        SeriesSearch { is_aggregate: true, ..search }.finish(finish).await
    }

    /// What stored samples have of the spans of a search.
    async fn inventory(&self, search: &SearchQuery) -> Result<Inventory, QueryError> {
        // Each attempt has the same warnings itself.
        let partitions = self.planned_partitions(search, &mut Warnings::default()).await?;

        let mut inventory = Inventory::default();
        for partition in partitions {
            inventory.add(search, &partition);
        }
        Ok(inventory)
    }
}

impl<'a> SeriesSearch<'a> {
    /// `without_hint` applies unless the query has the hint `sample`.
    fn new(
        engine: &'a Engine,
        query: &'a SeriesQuery,
        without_hint: SampleHint,
        reports: Reports<TimeSeries>,
    ) -> Result<Self, QueryError> {
        let Body::Metrics(body) = &query.query.body else {
            return Err(QueryError::Invalid("the query is no metrics query".into()));
        };

        let search = &query.search.search;
        let options = FinishOptions {
            series_max: query.series_max,
            exemplars_max: query.exemplars_max as usize,
            groups: engine.groups(),
            sketches: matches!(&search.kind, Some(Kind::Series(kind)) if kind.sketches),
            extrapolate: search.extrapolates(),
        };

        let hint = SampleHint::of(&query.query).unwrap_or(without_hint);
        Ok(Self { engine, query, body, hint, is_aggregate: false, options, reports })
    }

    /// Runs it, and makes the result of its merged counts off the async threads.
    async fn finish<T: Send + 'static>(
        self,
        finish: impl FnOnce(SeriesMerger) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<QueryResult<T>, QueryError> {
        let QueryResult { value: merged, warnings, totals, .. } = self.run().await?;

        compute(move || {
            let value = finish(merged.merger)?;
            Ok(QueryResult { value, warnings, totals, memory: merged.memory.into() })
        })
        .await
    }

    /// Adds up the series of the remote source and those of the rest of the time, and reserves memory to finish them.
    fn run(mut self) -> Reply<'a, MergedSeries> {
        Box::pin(async move {
            let (mut remote, local_search) = self.engine.remote_series(self.query, self.body).await;
            let mut answer = self.count_within_memory(&local_search).await?;

            // Nobody has asked a summary for role fields, and it lacks no span.
            if self.is_aggregate {
                answer.totals.freshness.plain_history = std::mem::take(&mut remote.warnings.plain_roles);
            }
            answer.warnings.merge(remote.warnings);
            if !remote.value.is_empty() {
                let remote_series = PendingSeries { found: remote.value, permit: remote.memory };
                answer.value = answer.value.add(remote_series).await?;
            }

            let finished_bytes = answer.value.merger.finished_bytes();
            answer.value.memory.grow(finished_bytes)?;
            Ok(answer)
        })
    }

    /// Sketches take up to twenty times the memory of buckets. If they do not fit, this counts again with buckets: an
    /// approximate answer is better than none.
    async fn count_within_memory(
        &mut self,
        search: &SearchQuery,
    ) -> Result<QueryResult<MergedSeries>, QueryError> {
        match self.count_sample(search).await {
            Err(error)
                if is_too_large(&error)
                    && !self.query.needs_sketches
                    && self.empty_merger().has_sketches() => {}
            counted => return counted,
        }

        let mut with_buckets = search.clone();
        if let Some(Kind::Series(kind)) = &mut with_buckets.search.kind {
            kind.sketches = false;
        }
        self.count_sample(&with_buckets).await
    }

    /// Counts all spans, or as many as the hint `sample` asks for.
    async fn count_sample(&mut self, search: &SearchQuery) -> Result<QueryResult<MergedSeries>, QueryError> {
        if self.hint == SampleHint::Exact {
            return self.count(search).await.map_err(|error| self.with_advice(error));
        }

        // This needs no inventory, which would read a catalog of each partition.
        if search.tries_counts() {
            match self.count(&Attempt::beside_counts(search).search(search)).await {
                Err(QueryError::GivenUp) => {}
                counted => return counted,
            }
        }

        let inventory = self.engine.inventory(search).await?;
        let sampling = Sampling::new(self.hint, &self.query.query, search, inventory);
        let mut attempts = VecDeque::from(sampling.attempts());
        let mut given_up = Vec::new();
        let mut has_too_many_values = false;

        loop {
            let attempt = attempts.pop_front().ok_or(QueryError::GivenUp)?;
            let mut answer = match self.count_in_time(&attempt, search).await {
                Err(QueryError::GivenUp) => {
                    given_up.push(attempt);
                    continue;
                }
                Err(error)
                    if is_too_large(&error) && sampling.is_comparison() && attempt.spans_max.is_some() =>
                {
                    given_up.push(attempt);
                    has_too_many_values = true;
                    attempts.iter_mut().for_each(Attempt::thin_out);
                    continue;
                }
                counted => counted?,
            };

            // A dry run counts nothing that could call for another attempt.
            if search.caller.is_dry_run() {
                return Ok(answer);
            }

            if let Some(denser) = self.denser(&sampling, &attempt, &answer.value.merger)
                && !given_up.contains(&denser)
                && !has_too_many_values
            {
                // If the denser one is given up, this one answers after all, mostly from the cache.
                attempts.push_front(attempt);
                attempts.push_front(denser);
                continue;
            }

            if let Some(one_in) = attempt.one_in() {
                let omissions = sampling.omissions(&attempt);
                let merger = &mut answer.value.merger;
                merger.estimate(one_in, &omissions);

                answer.warnings.sampled = Some(one_in);
                answer.warnings.sender_weight = merger.sender_weight();
                answer.warnings.split_traces = merger.lacks_rare_errors();
                answer.warnings.oversized_traces =
                    sampling.lacks_traces(&attempt) || merger.lacks_rare_spans(one_in, &omissions);
            }
            return Ok(answer);
        }
    }

    /// A comparison counts all values of all attributes, so a sample helps if they are too many.
    fn with_advice(&self, error: QueryError) -> QueryError {
        match error {
            QueryError::TooLarge(message) if self.body.is_comparison() && !self.is_aggregate => {
                QueryError::TooLarge(format!("{message}. {ESTIMATE_ADVICE}"))
            }
            other => other,
        }
    }

    /// Makes an attempt. One that may scan without a limit is given up while there is still time for an estimate.
    async fn count_in_time(
        &mut self,
        attempt: &Attempt,
        search: &SearchQuery,
    ) -> Result<QueryResult<MergedSeries>, QueryError> {
        let search = attempt.search(search);
        let deadline = search.caller.deadline.filter(|_| attempt.is_bounded_only_by_time());
        let Some(deadline) = deadline else { return self.count(&search).await };

        let end = deadline.began + deadline.limit.mul_f64(EXACT_TIME_SHARE);
        timeout_at(end, self.count(&search)).await.unwrap_or(Err(QueryError::GivenUp))
    }

    /// An attempt that reads more than the `used` one, if that has found too few spans.
    fn denser(&self, sampling: &Sampling<'_>, used: &Attempt, merger: &SeriesMerger) -> Option<Attempt> {
        let one_in = used.one_in()?;

        if sampling.is_comparison() {
            sampling.denser(used, self.smaller_side(merger))
        } else if self.is_aggregate {
            sampling.denser_for_totals(used, merger.sampled_spans_max(one_in))
        } else {
            sampling.denser(used, merger.counted_spans())
        }
    }

    /// The estimated spans of the smaller side of a comparison.
    fn smaller_side(&self, merger: &SeriesMerger) -> u64 {
        let [baseline, selection] = merger.compared_spans();
        let smaller = baseline.min(selection);

        // Facets have only one side.
        let is_for_facets = self.query.query.hints.iter().any(|(name, _)| name == "facets");
        if is_for_facets && smaller == 0 { baseline + selection } else { smaller }
    }

    /// Runs all jobs of the search once.
    async fn count(&mut self, search: &SearchQuery) -> Result<QueryResult<MergedSeries>, QueryError> {
        let mut runner = JobRunner::new(self.engine, search, NO_TRACE_LIMIT).await?;
        let mut results = SeriesResults::new(runner.shards(), self.empty_series());

        loop {
            let event = tokio::select! {
                biased;
                () = self.reports.wait_for_next() => {
                    self.report(&runner);
                    continue;
                }
                event = runner.next(|_| true) => event?,
            };

            match event {
                Some(RunnerEvent::JobDone { shard, found, permit, .. }) => {
                    results.add(shard, found, permit)?;
                    if runner.is_finished(shard) || results.is_full(shard) {
                        results = results.merge(shard).await?;
                    }
                }
                Some(RunnerEvent::ShardReset { shard }) => {
                    // The results of the other shards mostly come from the cache now.
                    for other_shard in results.reset(shard, || self.empty_series()) {
                        runner.restart(other_shard, NO_TRACE_LIMIT)?;
                    }
                }
                None => {
                    let merged = results.finish().await?;
                    return Ok(runner.answer(merged));
                }
            }
        }
    }

    fn report(&mut self, runner: &JobRunner<'_>) {
        let no_series = TimeSeries::new(self.query, Finished::default());
        self.reports.send(runner.answer(no_series));
    }

    fn empty_series(&self) -> MergedSeries {
        MergedSeries { merger: self.empty_merger(), memory: self.engine.memory.empty(Part::Groups) }
    }

    fn empty_merger(&self) -> SeriesMerger {
        let SearchQuery { search, days, .. } = &self.query.search;
        let groupings = match &search.kind {
            Some(Kind::Series(kind)) => kind.groupings.as_slice(),
            _ => &[],
        };
        SeriesMerger::new(self.body, self.query.grid, self.options)
            .with_days(days.as_ref())
            .with_groupings(groupings)
    }
}

/// Whether the query would fail again. A passing shortage of memory is no reason to do more work.
pub(crate) fn is_too_large(error: &QueryError) -> bool {
    matches!(error, QueryError::TooLarge(_) | QueryError::Memory(_)) && error.kind() == ErrorKind::Invalid
}

/// The final series, as the caller may see them.
fn finished_series(
    merger: &SeriesMerger,
    has_extrapolate_hint: bool,
    is_masked: bool,
) -> Result<Finished, QueryError> {
    let mut finished = merger.finish().map_err(QueryError::of_evaluation)?;

    // The page and the terminal always ask for extrapolation, also where nobody samples. That deserves no warning.
    if !has_extrapolate_hint && !finished.sampling.sampled {
        finished.sampling.unweighted = false;
    }

    // `compare()` returns the name of each trace's root.
    if is_masked {
        finished.series.retain(|series| !reveals_other_spans(series));
    }

    Ok(finished)
}

fn reveals_other_spans(series: &Series) -> bool {
    let mut attributes = series.labels.iter().filter_map(|(name, _)| Attribute::parse(name).ok());
    attributes.any(|attribute| attribute.reveals_other_spans())
}
