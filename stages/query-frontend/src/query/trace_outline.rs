//! Looks up the outline of a trace.
//! Owns: its limit and its memory. Does not own: its shape (vivace-human).

use vivace_human::outline::{Outline, OutlineBuilder, WaitRows};
use vivace_traceql::VisibleSpans;

use super::trace_by_id::{TraceByIdResult, TraceFinder, too_many_spans, unreadable};
use super::trace_excerpts::{AnswerMemory, Fragment, Fragments};
use super::trace_job_planner::TraceQuery;
use crate::QueryError;

/// Spans in an outline. Of a larger trace it has those that began first.
const OUTLINE_SPANS_MAX: usize = 2_000_000;

impl TraceFinder {
    /// The outline of a trace, as the caller may see it.
    pub(crate) async fn outline(
        &self,
        queries: Vec<TraceQuery>,
        visible: Option<&VisibleSpans>,
        wait_rows: WaitRows,
    ) -> Result<(TraceByIdResult, Outline), QueryError> {
        let collect = move |fragments: Fragments, memory: &mut AnswerMemory| {
            let mut spans = OutlineBuilder::default();
            fragments.for_each(|fragment| {
                let before = spans.bytes();
                match fragment {
                    Fragment::Outline(columns) => {
                        spans.add_columns(&columns).map_err(|error| unreadable(&error))?
                    }
                    Fragment::Spans(data) => spans.add_spans(&data.resource_spans, false),
                    Fragment::Hidden(data) => spans.add_spans(&data.resource_spans, true),
                }
                memory.reserve(spans.bytes() - before)
            })?;
            Ok(Outline::new(spans, OUTLINE_SPANS_MAX, wait_rows))
        };
        let (mut found, outline) = self.excerpt(queries, visible, collect).await?;
        if outline.truncated {
            found.truncated.get_or_insert_with(|| too_many_spans(OUTLINE_SPANS_MAX));
        }
        found.spans = outline.tree.spans().len();
        Ok((found, outline))
    }
}
