//! Removes the spans of a trace that do not match a filter.
//! Owns: which filters are allowed, and which relatives of matching spans are returned. Does not own: the meaning of a
//! filter (vivace-traceql-evaluation).

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use prost::Message;
use vivace_model::scan::TraceRuns;
use vivace_model::{TenantId, TraceId, WorkBudget};
use vivace_proto::internal::TracesKind;
use vivace_proto::internal::search::Kind;
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, RecordBatch, to_traces_data, unfolded};
use vivace_traceql_evaluation::{CompiledQuery, EvalError, ScanPlan, Spans, Value};
use vivace_traceql_syntax::ast::{Attribute, Body, Intrinsic, Query, SpansetExpr, Stage, Target};

use crate::QueryError;

/// Which spans of a trace are returned.
#[derive(Debug)]
pub(crate) struct TraceFilter {
    plan: ScanPlan,
    hierarchy: Hierarchy,
}

/// Which relatives of matching spans are returned, too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hierarchy {
    /// Generations of ancestors.
    pub ancestors: usize,
    /// Generations of descendants.
    pub descendants: usize,
}

impl TraceFilter {
    /// Allows single filters only, which can be decided for each span by itself.
    pub(super) fn new(query: &Query, hierarchy: Hierarchy, budget: &WorkBudget) -> Result<Self, QueryError> {
        if !is_single_filter(query) {
            let message = "spans of a trace can only be filtered by a single { … }";
            return Err(QueryError::Invalid(message.to_owned()));
        }

        let kind = Kind::Traces(TracesKind { limit: 1, spans_max: u32::MAX });
        let compiled = CompiledQuery::compile(&query.clone().with_own_roles(), &kind)
            .map_err(QueryError::of_evaluation)?;
        if compiled.needs_full_trace() {
            let message = "spans of a trace cannot be filtered by properties of the full trace";
            return Err(QueryError::Invalid(message.to_owned()));
        }

        Ok(Self { plan: ScanPlan::of_query(compiled, None, budget), hierarchy })
    }

    /// The spans that match, and their number. Takes some microseconds per span.
    pub(crate) fn apply(&self, trace: TracesData, id: &TraceId) -> Result<(TracesData, usize), QueryError> {
        let Some(batch) = batch_of(trace, id) else {
            return Ok((TracesData::default(), 0));
        };

        let rows = self.matching_rows(&batch, id)?;
        Ok((spans_at(&batch, &rows)?, rows.len()))
    }

    /// The spans that match, and all others.
    pub(super) fn split(
        &self,
        trace: TracesData,
        id: &TraceId,
    ) -> Result<(TracesData, TracesData), QueryError> {
        let Some(batch) = batch_of(trace, id) else {
            return Ok(Default::default());
        };

        let rows = self.matching_rows(&batch, id)?;
        let others = (0..batch.num_rows()).filter(|row| !rows.contains(row)).collect();
        Ok((spans_at(&batch, &rows)?, spans_at(&batch, &others)?))
    }

    /// The rows of the spans that are returned.
    fn matching_rows(&self, batch: &RecordBatch, id: &TraceId) -> Result<BTreeSet<usize>, QueryError> {
        let runs = TraceRuns::new(std::iter::repeat_n(id.as_bytes(), batch.num_rows()));
        // This batch is only for the filter: it lacks the folded attributes that the filter does not name.
        let filter_batch = unfolded(batch, self.plan.filter_columns()).map_err(|error| damaged(&error))?;
        let spans = Spans::new(&filter_batch, &runs);

        let spansets = self.plan.select(&spans).map_err(|error| match error {
            EvalError::Batch(text) => QueryError::Invalid(text),
            other => QueryError::of_evaluation(other),
        })?;
        let rows = spansets.iter().flat_map(|spanset| &spanset.rows).map(|row| *row as usize).collect();

        if self.hierarchy == Hierarchy::default() {
            return Ok(rows);
        }

        let tree = SpanTree::of(&spans).map_err(|error| damaged(&error))?;
        Ok(tree.with_relatives(&rows, self.hierarchy))
    }
}

fn is_single_filter(query: &Query) -> bool {
    match &query.body {
        Body::Spans(pipeline) => matches!(&*pipeline.stages, [Stage::Spansets(SpansetExpr::Filter(_))]),
        Body::Metrics(_) => false,
    }
}

/// The memory that a filter needs beside that of the decoded trace. The messages are freed before the columns are
/// built, so the new messages take their place. Strings are in the block and in the batch; an item is smaller than
/// its message.
pub(super) fn columns_bytes(encoded: usize, decoded: usize) -> usize {
    encoded.saturating_mul(2).max(decoded / 2)
}

/// The spans of the trace as a batch; none if there are none.
fn batch_of(trace: TracesData, id: &TraceId) -> Option<RecordBatch> {
    let encoded = trace.encode_to_vec();
    drop(trace);

    let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
    block.append(&encoded, &mut DuplicateFilter::new(0));
    drop(encoded);

    block.trace(id)
}

/// These rows as spans.
fn spans_at(batch: &RecordBatch, rows: &BTreeSet<usize>) -> Result<TracesData, QueryError> {
    // Neighbouring rows share a batch, because the resources are decoded once for each batch.
    let mut runs: Vec<Range<usize>> = Vec::new();
    for &row in rows {
        match runs.last_mut() {
            Some(run) if run.end == row => run.end += 1,
            _ => runs.push(row..row + 1),
        }
    }

    let batches: Vec<_> = runs.iter().map(|run| batch.slice(run.start, run.len())).collect();
    to_traces_data(&batches).map_err(|error| damaged(&error))
}

fn damaged(error: &dyn std::fmt::Display) -> QueryError {
    QueryError::Job(tonic::Status::data_loss(format!("failed to filter the trace: {error}")))
}

/// Parents and children among the spans of a trace, by row.
struct SpanTree {
    parents: Vec<Option<usize>>,
    children: Vec<Vec<usize>>,
}

impl SpanTree {
    fn of(spans: &Spans<'_>) -> Result<Self, EvalError> {
        let ids = spans.values(&Attribute::new(Target::Intrinsic(Intrinsic::SpanId)))?;
        let parent_ids = spans.values(&Attribute::new(Target::Intrinsic(Intrinsic::ParentId)))?;

        let mut row_by_id = HashMap::new();
        for row in 0..spans.rows() {
            if let Some(Value::Id(id)) = ids.first(row) {
                row_by_id.entry(id).or_insert(row);
            }
        }

        let parent_of = |row| match parent_ids.first(row) {
            Some(Value::Id(id)) => row_by_id.get(id).copied().filter(|parent| *parent != row),
            _ => None,
        };
        let parents: Vec<_> = (0..spans.rows()).map(parent_of).collect();

        let mut children = vec![Vec::new(); parents.len()];
        for (row, parent) in parents.iter().enumerate() {
            if let Some(parent) = parent {
                children[*parent].push(row);
            }
        }

        Ok(Self { parents, children })
    }

    fn with_relatives(&self, rows: &BTreeSet<usize>, hierarchy: Hierarchy) -> BTreeSet<usize> {
        let ancestors = Self::reachable(rows, hierarchy.ancestors, |row| self.parents[row].as_slice());
        let descendants = Self::reachable(rows, hierarchy.descendants, |row| self.children[row].as_slice());
        ancestors.union(&descendants).copied().collect()
    }

    /// All rows within this many generations, by a breadth-first search.
    fn reachable<'a>(
        rows: &BTreeSet<usize>,
        generations: usize,
        relatives_of: impl Fn(usize) -> &'a [usize],
    ) -> BTreeSet<usize> {
        let mut reached = rows.clone();
        let mut frontier: Vec<_> = rows.iter().copied().collect();

        for _ in 0..generations {
            for row in std::mem::take(&mut frontier) {
                for &relative in relatives_of(row) {
                    if reached.insert(relative) {
                        frontier.push(relative);
                    }
                }
            }

            if frontier.is_empty() {
                break;
            }
        }

        reached
    }
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::trace::Span;
    use vivace_testkit::{attribute, of_resource};
    use vivace_traceql_syntax::parse;

    use super::*;

    fn filter_of(query: &str) -> Result<TraceFilter, QueryError> {
        TraceFilter::new(&parse(query).unwrap(), Hierarchy::default(), &WorkBudget::unlimited())
    }

    #[test]
    fn relatives_are_found_by_generations() {
        // 0 - 1 - 2 - 3, and 4 below 1.
        let parents = vec![None, Some(0), Some(1), Some(2), Some(1)];
        let children = vec![vec![1], vec![2, 4], vec![3], vec![], vec![]];
        let tree = SpanTree { parents, children };
        let rows = |ancestors, descendants| {
            let found = tree.with_relatives(&BTreeSet::from([2]), Hierarchy { ancestors, descendants });
            found.into_iter().collect::<Vec<_>>()
        };

        assert_eq!(rows(0, 0), [2]);
        assert_eq!(rows(1, 0), [1, 2]);
        assert_eq!(rows(usize::MAX, 1), [0, 1, 2, 3]);
    }

    #[test]
    fn attributes_of_a_large_resource_are_found() {
        let attributes = (0..700).map(|number: i64| attribute(&format!("key.{number:03}"), number)).collect();
        let span = Span { trace_id: vec![1; 16], span_id: vec![2; 8], ..Span::default() };
        let trace = TracesData { resource_spans: vec![of_resource(attributes, vec![span])] };

        for (query, found) in [
            ("{ resource.key.000 = 0 }", 1),
            ("{ resource.key.699 = 699 }", 1),
            ("{ resource.key.699 = nil }", 0),
            ("{ resource.key.700 != nil }", 0),
        ] {
            let filter = filter_of(query).unwrap();
            let (spans, count) = filter.apply(trace.clone(), &TraceId::from_bytes([1; 16])).unwrap();
            assert_eq!(count, found, "{query}");

            let resources = spans.resource_spans.iter().filter_map(|spans| spans.resource.as_ref());
            assert_eq!(resources.map(|resource| resource.attributes.len()).sum::<usize>(), 700 * found);
        }
    }

    #[test]
    fn only_single_filters_are_allowed() {
        for wrong in ["{} | rate()", "{} | count() > 1", "{} >> {}", "{} && {}", "{ rootName = \"x\" }"] {
            let error = filter_of(wrong).map(drop).unwrap_err();
            assert!(matches!(error, QueryError::Invalid(_)), "{wrong}");
        }
    }
}
