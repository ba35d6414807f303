//! Merges the series of a metrics query.
//! Guarantee: results of a partition count only once they are complete and from one state of its ledger, so no span is
//! counted twice.

use std::sync::Arc;

use futures::future::BoxFuture;
use vivace_memory::{Part, Permit};
use vivace_model::ErrorKind;
use vivace_proto::internal::FoundSeries;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql::ast::{Attribute, Body, Query};
use vivace_traceql::{FinishOptions, Finished, Grid, Series, SeriesMerger};

use super::job_runner::{JobRunner, RunnerEvent};
use super::{Reports, SearchQuery, Searcher, Totals};
use crate::QueryError;
use crate::compute::compute;
use crate::memory_budget::MemoryPermit;
use crate::view::damage::Damaged;

/// What an answer says if its quantiles [are rough](SeriesMerger::is_rough).
pub(crate) const ROUGH: &str = "quantiles are within a factor of 1.5, not within 2 %: there are too many series and steps \
                                for their memory, or Tempo or an older querier has counted some";

/// What an answer says if sampled spans were extrapolated.
pub(crate) const ESTIMATED: &str =
    "These numbers are estimates: each sampled span counts for all the spans that it stands for.";

/// What it says if some could not be.
pub(crate) const UNWEIGHTED: &str =
    "not all spans are extrapolated: Tempo or an older querier has counted some only once";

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

/// The results of all jobs.
struct Counted {
    merger: SeriesMerger,
    memory: Permit,
    totals: Totals,
    damaged: Vec<Arc<Damaged>>,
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
        let (masked, has_hint) = (query.search.masked, query.query.extrapolates().is_some());
        let finish = move |merger: &SeriesMerger| {
            let mut finished = merger.finish().map_err(QueryError::of_evaluation)?;
            // The page and the terminal always ask for extrapolation, also where nobody samples.
            finished.sampling.unweighted &= has_hint || finished.sampling.sampled;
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
        reports: Reports<SeriesResult>,
        finish: impl FnOnce(&SeriesMerger) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<SeriesResult<T>, QueryError> {
        let Counted { merger, memory, totals, damaged } = self.count_with_history(query, reports).await?;
        let (finished, memory) = compute(move || Ok((finish(&merger)?, memory))).await?;
        Ok(SeriesResult { grid: query.grid, finished, totals, damaged, memory: Some(Arc::new(memory)) })
    }

    fn count_with_history<'a>(
        &'a self,
        query: &'a SeriesQuery,
        mut reports: Reports<SeriesResult>,
    ) -> BoxFuture<'a, Result<Counted, QueryError>> {
        Box::pin(async move {
            let Body::Metrics(body) = &query.query.body else {
                return Err(QueryError::Invalid("the query is no metrics query".into()));
            };
            let options = FinishOptions {
                series_max: query.series_max,
                exemplars_max: query.exemplars_max as usize,
                groups: self.groups(),
                sketches: matches!(&query.search.search.kind, Some(Kind::Series(kind)) if kind.sketches),
                extrapolate: query.search.search.extrapolates(),
            };
            let (grid, empty) = (query.grid, || SeriesMerger::new(body, query.grid, options));
            let (earlier, search) =
                self.earlier_series(&query.search, (body, grid, query.exemplars_max)).await;
            let counted = match self.count(&search, grid, empty(), &mut reports).await {
                // Sketches take up to twenty times the memory of buckets. A rough answer is better than none.
                Err(error) if is_too_large(&error) && empty().has_sketches() => {
                    let mut search = SearchQuery::clone(&search);
                    if let Some(Kind::Series(kind)) = &mut search.search.kind {
                        kind.sketches = false;
                    }
                    self.count(&search, grid, empty(), &mut reports).await
                }
                counted => counted,
            };
            let Counted { mut merger, mut memory, totals, mut damaged } = counted?;
            damaged.extend(earlier.gap);
            if !earlier.found.is_empty() {
                let earlier = Pending { found: earlier.found, ..Pending::default() };
                (merger, memory) = merged(merger, memory, earlier).await?;
            }
            memory.grow(merger.finished_bytes())?;
            Ok(Counted { merger, memory, totals, damaged })
        })
    }

    async fn count(
        &self,
        search: &SearchQuery,
        grid: Grid,
        mut merger: SeriesMerger,
        reports: &mut Reports<SeriesResult>,
    ) -> Result<Counted, QueryError> {
        let mut memory = self.memory.empty(Part::Groups);
        let mut run = JobRunner::new(self, search, 0, self.config.query_jobs_max)?;
        let mut pending: Vec<_> = (0..run.shards()).map(|_| Pending::default()).collect();
        loop {
            let step = tokio::select! {
                biased;
                () = reports.due() => {
                    let (finished, totals, damaged) = (Finished::default(), run.totals(), run.damaged());
                    reports.send(SeriesResult { grid, finished, totals, damaged, memory: None });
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
        Ok(Counted { merger, memory, totals: run.totals(), damaged: run.damaged() })
    }
}

/// Whether the query would fail again. A passing shortage of memory is no reason to do more work.
fn is_too_large(error: &QueryError) -> bool {
    matches!(error, QueryError::TooLarge(_) | QueryError::Memory(_)) && error.kind() == ErrorKind::Invalid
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
