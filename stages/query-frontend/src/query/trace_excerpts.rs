//! Goes through the fragments of a trace one by one, for answers that keep little of each span.
//! Owns: what masks and older queriers mean for these. Does not own: the answers (`trace_outline`, `trace_events`).

use bytes::Bytes;
use vivace_block::Excerpt;
use vivace_model::WorkBudget;
use vivace_proto::internal::{OutlineColumns, OutlineFragment};
use vivace_proto::otlp::trace::TracesData;
use vivace_traceql::{EvalError, VisibleSpans};

use super::trace_by_id::{DECODED_FACTOR, TraceByIdResult, TraceFinder, decoded};
use super::trace_job_planner::TraceQuery;
use super::{map_values, trace_mask};
use crate::QueryError;
use crate::compute::compute_over;
use crate::memory_budget::{MemoryBudget, MemoryPermit};

/// Some spans of a trace.
pub(super) enum Fragment {
    Outline(Box<OutlineColumns>),
    /// With at least what the excerpt needs.
    Spans(TracesData),
    /// Spans of which the caller may know only ids, times and the service.
    Hidden(TracesData),
}

/// The fragments of a trace, which are decoded as they are needed.
pub(super) struct Fragments {
    parts: Vec<Bytes>,
    query: TraceQuery,
    visible: Option<VisibleSpans>,
    work: WorkBudget,
}

/// The memory of an answer.
pub(super) struct AnswerMemory {
    budget: MemoryBudget,
    permit: MemoryPermit,
}

impl AnswerMemory {
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), QueryError> {
        self.budget.reserve_memory(&mut self.permit, bytes)
    }
}

impl TraceFinder {
    /// Runs the queries, one for each tenant, and makes an answer of their fragments, off the async threads. The result
    /// has no spans, and holds the memory of the answer.
    pub(super) async fn excerpt<T: Send + 'static>(
        &self,
        mut queries: Vec<TraceQuery>,
        visible: Option<&VisibleSpans>,
        answer: impl FnOnce(Fragments, &mut AnswerMemory) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<(TraceByIdResult, T), QueryError> {
        if visible.is_some() {
            // A mask may test anything that a span has.
            queries.iter_mut().for_each(|query| query.excerpt = Excerpt::Full);
        }
        let query = queries.first().cloned().ok_or(QueryError::NoTenant)?;
        let (mut found, parts) = self.gather(queries).await?;
        let budget = self.dispatcher.budget.clone();
        let largest = parts.iter().map(Bytes::len).max().unwrap_or(0);
        budget.reserve_memory(&mut found.permit, largest.saturating_mul(DECODED_FACTOR))?;
        let mut bytes = parts.iter().map(Bytes::len).sum();
        if visible.is_some() {
            found.totals = found.totals.without_contents();
            bytes = vivace_compute::ANY_SIZE;
        }
        let work = WorkBudget::new(self.config.query_timeout);
        let _waits = work.cancel_on_drop();
        let of_parts = std::mem::take(&mut found.permit);
        let fragments = Fragments { parts, query, visible: visible.cloned(), work: work.clone() };
        let make = move || {
            let (_meter, _of_parts) = (work.meter(), of_parts);
            let mut memory = AnswerMemory { budget, permit: MemoryPermit::default() };
            Ok((answer(fragments, &mut memory)?, memory.permit))
        };
        let (answer, permit) = compute_over(bytes, make).await?;
        found.permit = permit;
        Ok((found, answer))
    }
}

impl Fragments {
    /// Passes each fragment on, and frees its bytes.
    pub(super) fn for_each(
        self,
        mut add: impl FnMut(Fragment) -> Result<(), QueryError>,
    ) -> Result<(), QueryError> {
        let Self { parts, query, visible, work } = self;
        let mask = visible.map(|visible| trace_mask::filter_of(&visible, &work)).transpose()?;
        for part in parts {
            work.meter().check().map_err(|end| QueryError::of_evaluation(EvalError::Ended(end)))?;
            if query.excerpt == Excerpt::Outline
                && let Some(columns) = decoded::<OutlineFragment>(part.clone())?.columns
            {
                add(Fragment::Outline(Box::new(columns)))?;
                continue;
            }
            let mut spans = decoded(part)?;
            if let Some(mask) = &mask {
                let hidden;
                (spans, hidden) = mask.split(&spans, &query.trace_id)?;
                add(Fragment::Hidden(hidden))?;
            }
            map_values::complete(&mut spans);
            add(Fragment::Spans(spans))?;
        }
        Ok(())
    }
}
