//! Selects the rows of recent data that an ingester sends to a querier.
//! Owns: that choice. Does not own: matching (`select`), collecting results (vivace-traceql-results).

use crate::{EvalError, PlanKind, ScanPlan, Spans};

/// The part of a batch that may matter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Relevant {
    /// The whole batch.
    All,
    /// All rows of these traces, as ascending trace numbers in the batch: a trace summary covers every span.
    Traces(Vec<u32>),
    /// These rows, ascending.
    Rows(Vec<u32>),
}

impl ScanPlan {
    /// The part of a batch that may change the result of a collector.
    ///
    /// # Errors
    /// As [`Self::select`].
    pub fn relevant(&self, spans: &Spans<'_>) -> Result<Relevant, EvalError> {
        if self.needs_full_trace() {
            return Ok(Relevant::All);
        }
        if let PlanKind::Summaries { ids } = self.kind() {
            let found = ids.iter().filter_map(|id| spans.runs().find(id));
            return Ok(Relevant::Traces(found.map(|trace| trace as u32).collect()));
        }
        let selected = self.select(spans)?;
        let traces = matches!(self.kind(), PlanKind::Traces { .. });
        // A drawn trace says how many spans it has.
        let draws = matches!(self.kind(), PlanKind::Draw);
        let mut numbers: Vec<u32> = if draws {
            selected
                .iter()
                .flat_map(|it| &it.rows)
                .map(|row| spans.runs().trace_of(*row as usize) as u32)
                .collect()
        } else if traces {
            selected.iter().flat_map(|it| &it.spansets).map(|spanset| spanset.trace).collect()
        } else {
            selected.into_iter().flat_map(|it| it.rows).collect()
        };
        numbers.sort_unstable();
        numbers.dedup();
        Ok(if traces || draws { Relevant::Traces(numbers) } else { Relevant::Rows(numbers) })
    }
}
