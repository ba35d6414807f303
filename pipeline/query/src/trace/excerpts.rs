//! Goes through the fragments of a trace one by one, for answers that keep little of each span.
//! Owns: what masks and older queriers mean for these. Does not own: the answers (`outline`, `events`).

use std::sync::Arc;

use bytes::Bytes;
use vivace_compute::ANY_SIZE;
use vivace_model::{TraceId, WorkBudget};
use vivace_proto::internal::{OutlineColumns, OutlineFragment};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::Excerpt;
use vivace_traceql::{EvalError, VisibleSpans};

use super::by_id::{decoded, decoded_bytes};
use super::filter::columns_bytes;
use super::{Trace, TraceRequest, map_values, mask};
use crate::answer::Reply;
use crate::memory_budget::{MemoryBudget, MemoryPermit};
use crate::{Caller, Engine, QueryError, compute_over};

/// The columns of an outline take this many times the memory of their encoded bytes.
const COLUMNS_FACTOR: usize = 3;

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
    id: TraceId,
    excerpt: Excerpt,
    visible: Option<Arc<VisibleSpans>>,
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

impl Engine {
    /// Makes an answer of the fragments of a trace, off the async threads.
    pub(super) fn excerpt<'a, T: Send + 'static>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        excerpt: Excerpt,
        answer: impl FnOnce(Fragments, &mut AnswerMemory) -> Result<T, QueryError> + Send + 'static,
    ) -> Reply<'a, Trace<T>> {
        // A mask may test anything that a span has.
        let excerpt = if caller.is_masked() { Excerpt::Full } else { excerpt };
        self.as_one_query(caller, &request.trace_id.to_string(), move |caller| async move {
            let mut found = self.gather(&caller, request, excerpt).await?;
            let parts = std::mem::take(&mut found.value.data);
            let budget = self.dispatcher.budget.clone();

            // One fragment is decoded at a time.
            let of_spans = decoded_bytes(&parts).await?.into_iter().max().unwrap_or(0);
            let encoded = parts.iter().map(Bytes::len).max().unwrap_or(0);
            let of_mask = if caller.is_masked() { columns_bytes(encoded, of_spans) } else { 0 };
            budget.reserve_memory(&mut found.memory, (encoded * COLUMNS_FACTOR).max(of_spans + of_mask))?;

            let bytes = if caller.is_masked() { ANY_SIZE } else { parts.iter().map(Bytes::len).sum() };
            let work = WorkBudget::new(self.config.query_timeout);
            let _waits = work.cancel_on_drop();
            let of_parts = std::mem::take(&mut found.memory);
            let fragments =
                Fragments { parts, id: request.trace_id, excerpt, visible: caller.mask, work: work.clone() };
            let make = move || {
                let (_meter, _of_parts) = (work.meter(), of_parts);
                let mut memory = AnswerMemory { budget, permit: MemoryPermit::default() };
                Ok((answer(fragments, &mut memory)?, memory.permit))
            };
            let (answer, permit) = compute_over(bytes, make).await?;
            found.memory = permit;
            Ok(found.map(|trace| trace.with(answer)))
        })
    }
}

impl Fragments {
    /// Passes each fragment on, and frees its bytes.
    pub(super) fn for_each(
        self,
        mut add: impl FnMut(Fragment) -> Result<(), QueryError>,
    ) -> Result<(), QueryError> {
        let Self { parts, id, excerpt, visible, work } = self;
        let mask = visible.map(|visible| mask::filter_of(&visible, &work)).transpose()?;
        for part in parts {
            work.meter().check().map_err(|end| QueryError::of_evaluation(EvalError::Ended(end)))?;
            if excerpt == Excerpt::Outline
                && let Some(columns) = decoded::<OutlineFragment>(part.clone())?.columns
            {
                add(Fragment::Outline(Box::new(columns)))?;
                continue;
            }
            let mut spans = decoded(part)?;
            if let Some(mask) = &mask {
                let hidden;
                (spans, hidden) = mask.split(spans, &id)?;
                add(Fragment::Hidden(hidden))?;
            }
            map_values::complete(&mut spans);
            add(Fragment::Spans(spans))?;
        }
        Ok(())
    }
}
