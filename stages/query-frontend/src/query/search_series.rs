//! Merges the series of a metrics query.
//! Guarantee: results of a partition count only once they are complete and from one state of its ledger, so no span is
//! counted twice.

use std::sync::Arc;

use vivace_memory::{Part, Permit};
use vivace_proto::internal::FoundSeries;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql::ast::{Attribute, Body, Query};
use vivace_traceql::{FinishOptions, Finished, Grid, Series, SeriesMerger};

use super::job_runner::{JobRunner, RunnerEvent};
use super::{Reports, SearchQuery, Searcher, Totals};
use crate::QueryError;
use crate::compute::compute;
use crate::memory_budget::MemoryPermit;
use crate::view::damage::Damaged;

/// A valid metrics query.
#[derive(Debug)]
pub(crate) struct SeriesQuery {
    pub(crate) search: SearchQuery,
    pub(crate) query: Query,
    pub(crate) grid: Grid,
    pub(crate) exemplars_max: u32,
    /// Limit of the answer.
    pub(crate) series_max: usize,
}

/// The series of a query, or what else was made of its counts.
#[derive(Clone, Debug)]
pub(crate) struct SeriesResult<T = Finished> {
    pub(crate) grid: Grid,
    /// Empty in progress reports: clients never remove a series, and it may not be among the final ones.
    pub(crate) finished: T,
    pub(crate) totals: Totals,
    pub(crate) damaged: Vec<Arc<Damaged>>,
    /// Memory of the series.
    memory: Option<Arc<Permit>>,
}

impl<T> SeriesResult<T> {
    /// Memory of the series.
    pub(crate) fn bytes(&self) -> usize {
        self.memory.as_ref().map_or(0, |memory| memory.bytes())
    }

    /// The result, and its memory.
    pub(crate) fn into_parts(self) -> (T, Option<Arc<Permit>>) {
        (self.finished, self.memory)
    }
}

/// Results of a shard that is not complete yet.
#[derive(Default)]
struct Pending {
    found: Vec<FoundSeries>,
    permit: MemoryPermit,
}

impl Searcher {
    /// Runs a metrics query.
    pub(crate) async fn series(
        &self,
        query: &SeriesQuery,
        reports: Reports<SeriesResult>,
    ) -> Result<SeriesResult, QueryError> {
        let masked = query.search.masked;
        let finish = move |merger: &SeriesMerger| {
            let mut finished = merger.finish().map_err(QueryError::of_evaluation)?;
            if masked {
                // `compare()` returns the name of each trace's root.
                finished.series.retain(|series| !reveals_other_spans(series));
            }
            Ok(finished)
        };
        self.merged_series(query, reports, finish).await
    }

    /// Runs the jobs of a metrics query. `finish` makes the result of their merged counts, off the async threads.
    pub(crate) async fn merged_series<T: Send + 'static>(
        &self,
        query: &SeriesQuery,
        mut reports: Reports<SeriesResult>,
        finish: impl FnOnce(&SeriesMerger) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<SeriesResult<T>, QueryError> {
        let SeriesQuery { search, query, grid, exemplars_max, series_max } = query;
        let Body::Metrics(body) = &query.body else {
            return Err(QueryError::Invalid("the query is no metrics query".into()));
        };
        let options = FinishOptions {
            series_max: *series_max,
            exemplars_max: *exemplars_max as usize,
            groups: self.groups(),
        };
        let mut memory = self.memory.empty(Part::Groups);
        let mut merger = SeriesMerger::new(body, *grid, options);
        let (earlier, search) = self.earlier_series(search, (body, *grid, *exemplars_max)).await;
        let mut run = JobRunner::new(self, &search, 0, self.config.query_jobs_max)?;
        let mut pending: Vec<_> = (0..run.shards()).map(|_| Pending::default()).collect();
        loop {
            let step = tokio::select! {
                biased;
                () = reports.due() => {
                    let (finished, totals, damaged) = (Finished::default(), run.totals(), run.damaged());
                    reports.send(SeriesResult { grid: *grid, finished, totals, damaged, memory: None });
                    continue;
                }
                step = run.next(|_| true) => step?,
            };
            match step {
                Some(RunnerEvent::JobDone { shard, found, permit, .. }) => {
                    pending[shard].add(found, permit)?;
                    if run.is_finished(shard) {
                        (merger, memory) =
                            merged(merger, memory, std::mem::take(&mut pending[shard])).await?;
                    }
                }
                Some(RunnerEvent::ShardReset { shard }) => pending[shard] = Pending::default(),
                None => break,
            }
        }
        let (totals, damaged) = (run.totals(), run.damaged().into_iter().chain(earlier.gap).collect());
        if !earlier.found.is_empty() {
            (merger, memory) =
                merged(merger, memory, Pending { found: earlier.found, ..Pending::default() }).await?;
        }
        memory.grow(merger.finished_bytes())?;
        let (finished, memory) = compute(move || Ok((finish(&merger)?, memory))).await?;
        Ok(SeriesResult { grid: *grid, finished, totals, damaged, memory: Some(Arc::new(memory)) })
    }
}

fn reveals_other_spans(series: &Series) -> bool {
    let mut attributes = series.labels.iter().filter_map(|(name, _)| Attribute::parse(name).ok());
    attributes.any(|attribute| attribute.reveals_other_spans())
}

impl Pending {
    fn add(&mut self, found: Vec<Found>, permit: MemoryPermit) -> Result<(), QueryError> {
        self.permit.merge(permit);
        for found in found {
            let Found::Series(series) = found else {
                return Err(QueryError::unexpected_answer());
            };
            self.found.push(series);
        }
        Ok(())
    }
}

/// Merges the results of a shard and reserves memory for them.
async fn merged(
    mut merger: SeriesMerger,
    mut memory: Permit,
    pending: Pending,
) -> Result<(SeriesMerger, Permit), QueryError> {
    let add = move || {
        let Pending { found, permit: _permit } = pending;
        for found in found {
            merger.add(found).map_err(QueryError::of_evaluation)?;
            memory.resize(merger.bytes())?;
        }
        Ok((merger, memory))
    };
    compute(add).await
}
