//! Selects the spans of a batch that match a pipeline.
//! Owns: what stages and spanset operators mean. Does not own: conditions on a single span (`eval`).

mod compile;
mod execute;
mod matching_records;
mod matching_values;
mod may_pass;
mod sets;
mod structure;

use std::sync::Arc;

use vivace_model::scan::TraceRuns;
use vivace_traceql_syntax::ast::{Aggregate, BinaryOp, Literal, Pipeline, Relation};

use crate::eval::{Mask, Node, Operand};
use crate::{EvalError, Spans};

use self::sets::StageOutput;

/// The spansets that match a pipeline.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Selected {
    /// Rows of the spansets, one spanset after the other, ascending within each.
    pub rows: Vec<u32>,
    /// By trace, ascending.
    pub spansets: Vec<Spanset>,
}

/// A spanset: some rows of one trace. Never empty.
#[derive(Clone, Debug, PartialEq)]
pub struct Spanset {
    /// Number of the trace in the batch's runs.
    pub trace: u32,
    /// Where its rows end in [`Selected::rows`]; they begin where those of the one before end.
    pub end: u32,
    /// Attributes added by stages: `by(name)`, `avg(duration)`, …
    pub attributes: Vec<(Arc<str>, Literal)>,
}

impl Selected {
    /// Each spanset with its rows.
    pub fn iter(&self) -> impl Iterator<Item = (&Spanset, &[u32])> {
        let mut start = 0;
        self.spansets.iter().map(move |spanset| {
            let rows = &self.rows[start..spanset.end as usize];
            start = spanset.end as usize;
            (spanset, rows)
        })
    }

    /// Makes a spanset for each trace of rows that were selected without their traces.
    pub fn group_by_trace(&mut self, runs: &TraceRuns) {
        let mut end = 0;
        while let Some(row) = self.rows.get(end) {
            let trace = runs.trace_of(*row as usize);
            let own = runs.rows_of(trace);
            end += self.rows[end..].iter().take_while(|row| (**row as usize) < own.end).count();
            self.spansets.push(Spanset { trace: trace as u32, end: end as u32, attributes: Vec::new() });
        }
    }

    /// Keeps only the spansets of these traces, whose numbers ascend.
    pub fn keep_traces(&mut self, traces: &[u32]) {
        let mut rows = Vec::with_capacity(self.rows.len());
        let mut start = 0;
        let mut traces = traces.iter().peekable();
        self.spansets.retain_mut(|spanset| {
            let own = start as usize..spanset.end as usize;
            start = spanset.end;
            while traces.next_if(|trace| **trace < spanset.trace).is_some() {}
            let keep = traces.peek() == Some(&&spanset.trace);
            if keep {
                rows.extend_from_slice(&self.rows[own]);
                spanset.end = rows.len() as u32;
            }
            keep
        });
        self.rows = rows;
    }
}

/// A compiled pipeline.
#[derive(Clone, Debug)]
pub struct Selector {
    stages: Vec<SelectorStage>,
    /// Whether it equals the one before it in a metrics query, as for several measures of the same spans.
    pub repeats: bool,
    /// Whether the first pipeline of the query selects all its spans, so that it needs no condition of its own.
    pub(crate) is_subset: bool,
}

/// How the time range of the search limits the spansets.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RangeFilter<'m> {
    /// No limit.
    All,
    /// Only these rows of each spanset.
    Rows(&'m Mask),
    /// All spansets of traces that have any of these rows in a spanset.
    Traces(&'m Mask),
}

/// A compiled stage.
#[derive(Clone, Debug)]
pub(crate) enum SelectorStage {
    /// Selects spansets, or filters those of the stage before.
    Spansets(Spansets),
    /// Compares numbers of spansets. `first`: there is no stage before it, so the pipelines within the numbers select
    /// the spans.
    Scalars { op: BinaryOp, left: Scalar, right: Scalar, first: bool },
    /// `by()`: the name of its attribute, and the value to group by.
    By(Arc<str>, Operand),
    /// `coalesce()`.
    Coalesce,
}

/// A number of a spanset.
#[derive(Clone, Debug)]
pub(crate) enum Scalar {
    /// The same for all.
    Constant(Literal),
    /// An aggregate of the spans; `key` is its name in results.
    Aggregate {
        /// The function.
        function: Aggregate,
        /// The aggregate as it is printed.
        key: Arc<str>,
        /// The aggregated field; none for `count()`.
        field: Option<Operand>,
    },
    /// Arithmetic.
    Binary(BinaryOp, Box<Self>, Box<Self>),
    /// A number of the spans that a nested pipeline selects in the trace.
    Pipeline(Selector, Box<Self>),
}

/// Operators between spansets.
#[derive(Clone, Debug)]
pub(crate) enum Spansets {
    /// `{ … }`
    Filter(Node),
    /// `&&`
    And(Box<Self>, Box<Self>),
    /// `||`
    Or(Box<Self>, Box<Self>),
    /// A structural operator, such as `>>`.
    Structural {
        /// The relation.
        relation: Relation,
        /// `!`
        negated: bool,
        /// `&`
        union: bool,
        /// Left side.
        left: Box<Self>,
        /// Right side.
        right: Box<Self>,
    },
    /// A pipeline in brackets.
    Pipeline(Selector),
}

impl Selector {
    /// # Errors
    /// [`EvalError::Query`] for an invalid pattern, or constants divided by zero.
    pub(crate) fn new(pipeline: &Pipeline) -> Result<Self, EvalError> {
        compile::selector(pipeline)
    }

    /// The stages.
    pub(crate) fn stages(&self) -> &[SelectorStage] {
        &self.stages
    }

    /// The rows that it selects of a batch without traces.
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form, or an integer divided by zero.
    pub fn rows(&self, spans: &Spans<'_>) -> Result<Vec<u32>, EvalError> {
        Ok(self.run(spans, RangeFilter::All, false)?.rows)
    }

    /// The spansets of a batch. Of a batch without traces only the rows; the pipeline must not need full traces then.
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form, an integer divided by zero, or more than one spanset of a trace where
    /// there must be one.
    pub(crate) fn run(
        &self,
        spans: &Spans<'_>,
        keep: RangeFilter<'_>,
        sets: bool,
    ) -> Result<Selected, EvalError> {
        let no_traces = TraceRuns::default();
        let (runs, sets) = spans.known_runs().map_or((&no_traces, false), |runs| (runs, sets));
        let matching = self.measured(spans)?;
        let measured = matching.as_ref().map_or(*spans, |batch| spans.on(batch)).matching(self);
        let run = execute::Execution::new(*spans, measured);
        let found = run.pipeline(self, &sets::Units::Traces(runs), None)?;
        let (found, traces) = match keep {
            RangeFilter::All => (found, None),
            RangeFilter::Rows(mask) => (found.only(mask), None),
            RangeFilter::Traces(mask) => (found, Some(mask)),
        };
        let found = match found {
            StageOutput::One(mask) if !mask.any() => return Ok(Selected::default()),
            StageOutput::One(mask) if !sets => {
                return Ok(Selected { rows: mask.to_rows(), spansets: Vec::new() });
            }
            other => other.into_sets(&sets::Units::Traces(runs)),
        };
        let mut selected = found.into_selected();
        if let Some(mask) = traces {
            let in_range = selected.iter().filter(|(_, rows)| rows.iter().any(|row| mask.get(*row as usize)));
            let traces: Vec<u32> = in_range.map(|(spanset, _)| spanset.trace).collect();
            selected.keep_traces(&traces);
        }
        Ok(selected)
    }
}

#[cfg(test)]
mod structure_tests;
#[cfg(test)]
mod tests;
