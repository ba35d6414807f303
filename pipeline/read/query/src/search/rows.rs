//! Finds the first of all matching spans by the value of a column.
//! Owns: the windows in which a search goes through its range. Does not own: the order (vivace-traceql-results).

use std::ops::Range;
use std::time::Duration;

use vivace_memory::{Part, Permit};
use vivace_model::UnixNanos;
use vivace_proto::internal::RowsKind;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_results::{GroupLimit, SpanRow, TopRows};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, Intrinsic, Literal, Pipeline, Query, Stage};

use super::NO_TRACE_LIMIT;
use crate::jobs::runner::{JobRunner, RunnerEvent};
use crate::plan::SearchQuery;
use crate::query_result::Reply;
use crate::request::check_range;
use crate::{Caller, Engine, QueryError, QueryResult, compute};

/// A search by start, or for the slowest, reads this much time first. On a busy system, that fills a table.
const FIRST_WINDOW: Duration = Duration::from_secs(30);
/// Each window is this many times as long as the one before, so that a week takes six.
const WINDOW_GROWTH: u32 = 8;

/// The first spans that match.
#[derive(Clone, Debug)]
pub struct RowsRequest {
    /// Which spans.
    pub spans: Pipeline,
    /// What is returned of each. The first sorts them.
    pub columns: Vec<Attribute>,
    /// How many, and in which direction.
    pub kind: RowsKind,
    /// When the spans started.
    pub range: Range<UnixNanos>,
}

/// The merged results of jobs, and their memory.
struct MergedRows {
    top: TopRows,
    limit: GroupLimit,
    memory: Permit,
}

impl Engine {
    /// The first spans that the caller may see, in order.
    pub fn rows<'a>(&'a self, caller: &'a Caller, request: RowsRequest) -> Reply<'a, Vec<SpanRow>> {
        self.as_one_query(caller, "rows", move |caller| async move {
            check_range(Some(&request.range), &self.settings_for(&caller))?;

            let memory = self.memory.empty(Part::Groups);
            let mut merged = MergedRows { top: TopRows::new(request.kind), limit: self.groups(), memory };
            let mut answer = QueryResult::new(());

            for window in request.windows() {
                let Some(rest) = request.rest(window, merged.top.last()) else { break };
                let caller = caller.clone();
                let query = compute(move || rest.plan(&caller)).await?;
                merged = answer.absorb(self.add_rows(&query, merged).await?);
            }

            let MergedRows { top, memory, .. } = merged;
            answer.memory.merge(memory.into());
            compute(move || Ok(answer.map(|()| top.finish()))).await
        })
    }

    async fn add_rows(
        &self,
        query: &SearchQuery,
        mut merged: MergedRows,
    ) -> Result<QueryResult<MergedRows>, QueryError> {
        let mut runner = JobRunner::new(self, query, NO_TRACE_LIMIT).await?;

        while let Some(event) = runner.next(|_| true).await? {
            // After a reset, the spans of a shard are found again. Each still counts once.
            if let RunnerEvent::JobDone { found, permit: _permit, .. } = event {
                merged = compute(move || merged.add(found)).await?;
            }
        }

        let mut answer = runner.answer(merged);
        answer.warnings.remote = self.remote_rows_warning(query);
        Ok(answer)
    }
}

impl RowsRequest {
    /// The columns are a part of the query, so the mask applies to them.
    fn plan(mut self, caller: &Caller) -> Result<SearchQuery, QueryError> {
        self.spans.stages.push(Stage::Select(self.columns));
        let restricted = caller.restrict(Query::from(self.spans).into())?;
        SearchQuery::new(caller, &restricted, Some(self.range), Kind::Rows(self.kind))
    }

    fn is_sorted_by(&self, field: Intrinsic) -> bool {
        self.columns.first() == Some(&field.into())
    }

    /// The search for those spans of a window that may come before the `last` of a full table; none if none can.
    fn rest(&self, window: Range<UnixNanos>, last: Option<&SpanRow>) -> Option<Self> {
        let mut rest = Self { range: window, ..self.clone() };
        match last.and_then(|last| last.values.first()) {
            Some(_) if self.is_sorted_by(Intrinsic::StartTime) => return None,
            Some(LabelKey::Duration(nanos @ 1..)) => {
                // A power of two mostly stays the same while the range moves, so cached results stay valid.
                let floor = Literal::Duration(1 << nanos.ilog2());
                rest.spans = rest.spans.and(Intrinsic::Duration.op(BinaryOp::GreaterOrEqual, floor));
            }
            _ => {}
        }
        Some(rest)
    }

    /// Divides the range, if what is found in one window rules out spans of the next.
    fn windows(&self) -> Vec<Range<UnixNanos>> {
        let is_for_slowest = self.is_sorted_by(Intrinsic::Duration) && !self.kind.ascending;
        let is_divided = is_for_slowest || self.is_sorted_by(Intrinsic::StartTime);

        let mut rest = self.range.clone();
        let mut windows = Vec::new();
        let mut length = FIRST_WINDOW;
        while is_divided && length < rest.end.since(rest.start) {
            if self.kind.ascending {
                let border = rest.start.after(length);
                windows.push(rest.start..border);
                rest.start = border;
            } else {
                let border = rest.end.before(length);
                windows.push(border..rest.end);
                rest.end = border;
            }
            length *= WINDOW_GROWTH;
        }

        windows.push(rest);
        windows
    }
}

impl MergedRows {
    fn add(mut self, results: Vec<Found>) -> Result<Self, QueryError> {
        for result in results {
            let Found::Rows(found) = result else { return Err(QueryError::unexpected_answer()) };
            for row in found.rows {
                self.top.add(row.into(), self.limit).map_err(QueryError::of_evaluation)?;
            }
        }

        self.top.sort();
        self.memory.resize(self.top.bytes())?;
        Ok(self)
    }
}
