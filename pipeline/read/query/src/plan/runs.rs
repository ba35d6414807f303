//! Divides a search whose steps follow a time zone into searches with equally long steps.
//! Queriers, caches and Tempo know only those.

use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_results::Run;

use super::planner::SearchQuery;
use super::scope::Window;

/// The part of a search that is planned as one: all of it, or one run of its steps.
#[derive(Debug)]
pub(crate) struct RunQuery {
    pub(crate) query: SearchQuery,
    run: Option<Run>,
}

impl SearchQuery {
    /// The parts of the search, in the order of time.
    pub(crate) fn runs(&self) -> Vec<RunQuery> {
        match &self.days {
            None => vec![RunQuery { query: self.clone(), run: None }],
            Some(days) => days.runs().into_iter().filter_map(|run| self.during(run)).collect(),
        }
    }

    /// None if the run lies outside its time, as one does that Tempo answers.
    fn during(&self, run: Run) -> Option<RunQuery> {
        let grid = run.grid;
        let start = self.search.start.max(grid.start);
        let end = self.search.end.min(grid.end());
        if start >= end {
            return None;
        }

        let mut query =
            Self { blocks: Window::Of(UnixNanos(start)..UnixNanos(end)), days: None, ..self.clone() };
        query.search.start = start;
        query.search.end = end;
        if let Some(Kind::Series(kind)) = &mut query.search.kind {
            kind.grid_start = grid.start;
            kind.step = grid.step;
            kind.intervals = grid.intervals;
        }

        Some(RunQuery { query, run: Some(run) })
    }
}

impl RunQuery {
    /// Gives the series among the results of a job the intervals of the whole search.
    pub(crate) fn renumber(&self, results: &mut [Found]) {
        let Some(run) = &self.run else { return };

        for result in results {
            if let Found::Series(found) = result {
                run.renumber(found);
            }
        }
    }
}
