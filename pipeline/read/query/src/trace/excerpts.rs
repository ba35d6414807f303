//! Goes through the fragments of a trace one by one, for answers that keep little of each span.
//! Owns: what masks mean for these. Does not own: the answers (`outline`, `events`, `matches`).

use std::sync::Arc;

use bytes::Bytes;
use vivace_compute::ANY_SIZE;
use vivace_model::{TraceId, WorkBudget};
use vivace_proto::internal::{OutlineColumns, OutlineFragment};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::Excerpt;
use vivace_traceql_evaluation::{EvalError, VisibleSpans};

use super::by_id::{decode_part, decoded_bytes};
use super::filter::columns_bytes;
use super::{Trace, TraceRequest, map_values, mask};
use crate::memory_budget::{MemoryBudget, MemoryPermit};
use crate::query_result::Reply;
use crate::{Caller, Engine, QueryError, compute_over};

/// The columns of an outline take this many times the memory of their encoded bytes.
const COLUMNS_FACTOR: usize = 3;

/// Some spans of a trace.
pub(super) enum Fragment {
    /// Only the columns of their outline.
    Outline(Box<OutlineColumns>),
    /// Spans with at least the fields that the excerpt needs.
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
    work_budget: WorkBudget,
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
        make_answer: impl FnOnce(Fragments, &mut AnswerMemory) -> Result<T, QueryError> + Send + 'static,
    ) -> Reply<'a, Trace<T>> {
        // A mask may test anything that a span has.
        let excerpt = if caller.is_masked() { Excerpt::Full } else { excerpt };

        self.as_one_query(caller, &request.trace_id.to_string(), move |caller| async move {
            let mut found = self.gather(&caller, request, excerpt).await?;
            let parts = std::mem::take(&mut found.value.data);

            let budget = self.dispatcher.budget.clone();
            let decoding_bytes = decoding_bytes_max(&parts, caller.is_masked()).await?;
            budget.reserve_memory(&mut found.memory, decoding_bytes)?;

            // A mask may have regular expressions, which can take long even for few spans.
            let work_bytes = if caller.is_masked() { ANY_SIZE } else { parts.iter().map(Bytes::len).sum() };
            let work_budget = WorkBudget::new(self.config.query_timeout);
            let _cancel_guard = work_budget.cancel_on_drop();

            let fragments_memory = std::mem::take(&mut found.memory);
            let fragments = Fragments {
                parts,
                id: request.trace_id,
                excerpt,
                visible: caller.mask,
                work_budget: work_budget.clone(),
            };

            let work = move || {
                let _meter = work_budget.meter();
                // The permit moves with the fragments, as the work may outlive a query that is dropped.
                let _fragments_memory = fragments_memory;

                let mut memory = AnswerMemory { budget, permit: MemoryPermit::default() };
                let answer = make_answer(fragments, &mut memory)?;
                Ok((answer, memory.permit))
            };
            let (answer, permit) = compute_over(work_bytes, work).await?;

            found.memory = permit;
            Ok(found.map(|trace| trace.with_data(answer)))
        })
    }
}

/// The most memory that decoding takes. One fragment is decoded at a time, as spans or as the columns of an outline.
async fn decoding_bytes_max(parts: &[Bytes], is_masked: bool) -> Result<usize, QueryError> {
    let spans_bytes = decoded_bytes(parts).await?.into_iter().max().unwrap_or(0);
    let encoded_bytes = parts.iter().map(Bytes::len).max().unwrap_or(0);

    let mask_bytes = if is_masked { columns_bytes(encoded_bytes, spans_bytes) } else { 0 };
    let outline_bytes = encoded_bytes * COLUMNS_FACTOR;
    Ok(outline_bytes.max(spans_bytes + mask_bytes))
}

impl Fragments {
    /// Passes each fragment on, and frees its bytes.
    pub(super) fn for_each(
        self,
        mut add: impl FnMut(Fragment) -> Result<(), QueryError>,
    ) -> Result<(), QueryError> {
        let Self { parts, id, excerpt, visible, work_budget } = self;
        let mask = visible.map(|visible| mask::filter_of(&visible, &work_budget)).transpose()?;

        for part in parts {
            work_budget.meter().check().map_err(|end| QueryError::of_evaluation(EvalError::Ended(end)))?;

            // Tempo sends spans instead of the columns of an outline.
            if matches!(excerpt, Excerpt::Outline | Excerpt::Matches(_))
                && let Some(columns) = decode_part::<OutlineFragment>(part.clone())?.columns
            {
                add(Fragment::Outline(Box::new(columns)))?;
                continue;
            }

            let mut spans = decode_part(part)?;
            if let Some(mask) = &mask {
                let (visible, hidden) = mask.split(spans, &id)?;
                add(Fragment::Hidden(hidden))?;
                spans = visible;
            }

            map_values::complete(&mut spans);
            add(Fragment::Spans(spans))?;
        }

        Ok(())
    }
}
