//! Ranks traces by their number of spans, or of failed spans.
//!
//! Each round searches for the newest traces that beat the last of the ranking so far. A round that is not full has
//! found them all. So memory is bounded by a round, and only the last round reads the whole range.

use std::cmp::Reverse;

use vivace_proto::internal::FoundTrace;
use vivace_query::{QueryError, Reports, SearchRequest};
use vivace_trace::roles::Outcome;
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Aggregate, BinaryOp, Literal, Pipeline, Query, ScalarExpr, Stage};

use super::request::TableRequest;
use crate::Scope;
use crate::outcome::has_outcome;

/// A round asks for this many times the rows of the table, and usually divides the candidates by as much.
const ROUND_FACTOR: u32 = 10;
/// Minimum number of traces that a round asks for. Fewer would cost about the same.
const ROUND_TRACES_MIN: u32 = 200;
/// Maximum number of rounds after the first. They only run out if traces grow steadily towards the past.
const ROUNDS_MAX: usize = 12;
const UNFINISHED: &str = "older traces that belong before these may be missing";

/// What is counted of a trace.
#[derive(Clone, Copy)]
pub(super) enum Counted {
    Spans,
    Errors,
}

impl Counted {
    pub(super) fn of(self, trace: &FoundTrace) -> i64 {
        let services = trace.summary.iter().flat_map(|summary| &summary.services);
        let counts = services.map(|service| match self {
            Self::Spans => service.spans,
            Self::Errors => service.errors,
        });
        counts.map(i64::from).sum()
    }

    /// Such as `({ } | count()) > 7`. It counts in the whole trace, not only among the matches.
    fn compared(self, op: BinaryOp, bound: i64) -> Stage {
        let spans = Pipeline::filter(matches!(self, Self::Errors).then(|| has_outcome(Outcome::Failed)));
        let count = ScalarExpr::Aggregate(Aggregate::Count, None);
        Stage::ScalarFilter {
            op,
            left: ScalarExpr::Pipeline(Box::new(spans), Box::new(count)),
            right: ScalarExpr::Literal(Literal::Int(bound)),
        }
    }
}

/// The ids of the first traces; among equals, of the newest. One beyond the limit shows that there are more.
pub(super) async fn first_traces(
    scope: &Scope,
    request: &TableRequest,
    counted: Counted,
) -> Result<Vec<Vec<u8>>, QueryError> {
    let mut ranking = Ranking { scope, request, counted, first: Vec::new() };
    if ranking.run_round().await? {
        scope.optional(UNFINISHED, Box::pin(ranking.finish())).await;
    }
    Ok(ranking.first.into_iter().map(|trace| trace.trace_id).collect())
}

struct Ranking<'a> {
    scope: &'a Scope,
    request: &'a TableRequest,
    counted: Counted,
    /// The first of the traces that were found so far, in order.
    first: Vec<FoundTrace>,
}

impl Ranking<'_> {
    async fn finish(&mut self) -> Result<(), QueryError> {
        for _ in 0..ROUNDS_MAX {
            if !self.run_round().await? {
                return Ok(());
            }
        }
        self.scope.note_omission(UNFINISHED, "there are too many to rank, so choose a shorter range".into());
        Ok(())
    }

    /// Returns whether the round was full, so that further traces may beat the last.
    async fn run_round(&mut self) -> Result<bool, QueryError> {
        let Self { scope, request, counted, .. } = *self;
        let mut spans = scope.narrow(request.spans.clone());
        if let Some(last) = self.first.last() {
            let beats = if request.ascending { BinaryOp::Less } else { BinaryOp::Greater };
            spans.stages.push(counted.compared(beats, counted.of(last)));
        }

        let limit = (ROUND_FACTOR * request.limit).max(ROUND_TRACES_MIN);
        let search = SearchRequest {
            query: Query::from(spans).into(),
            order: TraceOrder::Newest,
            limit,
            spans_max: 1,
            range: Some(scope.range.clone()),
        };
        let found = scope.note(scope.engine.search(&scope.caller, search, Reports::none()).await?);
        let is_full = found.len() >= limit as usize;

        self.first.extend(found);
        self.first.sort_by(|one, other| one.trace_id.cmp(&other.trace_id));
        self.first.dedup_by(|one, other| one.trace_id == other.trace_id);

        let sign = if request.ascending { 1 } else { -1 };
        self.first.sort_by_cached_key(|trace| {
            (sign * counted.of(trace), Reverse(trace.summary.as_ref().map(|summary| summary.start)))
        });
        self.first.truncate(request.limit as usize + 1);
        Ok(is_full)
    }
}
