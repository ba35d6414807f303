//! Removes the spans of a trace that do not match a filter.
//! Owns: which filters are allowed, and which relatives of matching spans are returned. Does not own: the meaning of a
//! filter (vivace-traceql).

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use prost::Message;
use vivace_model::scan::TraceRuns;
use vivace_model::{TenantId, TraceId, WorkBudget};
use vivace_proto::internal::TracesKind;
use vivace_proto::internal::search::Kind;
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock, RecordBatch, to_traces_data, unfolded};
use vivace_traceql::ast::{Attribute, Body, Intrinsic, Query, SpansetExpr, Stage, Target};
use vivace_traceql::{CompiledQuery, EvalError, ScanPlan, Spans, Value};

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
        let invalid = |text: &str| QueryError::Invalid(text.to_owned());
        let single = match &query.body {
            Body::Spans(pipeline) => matches!(&*pipeline.stages, [Stage::Spansets(SpansetExpr::Filter(_))]),
            Body::Metrics(_) => false,
        };
        if !single {
            return Err(invalid("spans of a trace can only be filtered by a single { … }"));
        }
        let kind = Kind::Traces(TracesKind { limit: 1, spans_max: u32::MAX });
        let compiled = CompiledQuery::compile(query, &kind).map_err(QueryError::of_evaluation)?;
        if compiled.needs_full_trace() {
            return Err(invalid("spans of a trace cannot be filtered by properties of the full trace"));
        }
        Ok(Self { plan: ScanPlan::of_query(compiled, None, budget), hierarchy })
    }

    /// The spans that match, and their number. Takes some microseconds per span.
    pub(crate) fn apply(&self, trace: TracesData, id: &TraceId) -> Result<(TracesData, usize), QueryError> {
        let Some(batch) = batch_of(trace, id) else {
            return Ok((TracesData::default(), 0));
        };
        let rows = self.matching(&batch, id)?;
        Ok((taken(&batch, &rows)?, rows.len()))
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
        let rows = self.matching(&batch, id)?;
        let others = (0..batch.num_rows()).filter(|row| !rows.contains(row)).collect();
        Ok((taken(&batch, &rows)?, taken(&batch, &others)?))
    }

    /// The rows of the spans that are returned.
    fn matching(&self, batch: &RecordBatch, id: &TraceId) -> Result<BTreeSet<usize>, QueryError> {
        let runs = TraceRuns::new(std::iter::repeat_n(id.as_bytes(), batch.num_rows()));
        // Only for the filter: it lists no other folded attributes.
        let listed = unfolded(batch, self.plan.filter_columns()).map_err(|error| damaged(&error))?;
        let spans = Spans::new(&listed, &runs);
        let selected = self.plan.select(&spans).map_err(|error| match error {
            EvalError::Batch(text) => QueryError::Invalid(text),
            other => QueryError::of_evaluation(other),
        })?;
        let matching = selected.iter().flat_map(|selected| &selected.rows).map(|row| *row as usize);
        let rows: BTreeSet<usize> = matching.collect();
        if self.hierarchy == Hierarchy::default() {
            return Ok(rows);
        }
        let family = Family::of(&spans).map_err(|error| damaged(&error))?;
        Ok(family.with_relatives(&rows, self.hierarchy))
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
fn taken(batch: &RecordBatch, rows: &BTreeSet<usize>) -> Result<TracesData, QueryError> {
    // Neighbours together: each batch has its resources decoded once.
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
struct Family {
    parents: Vec<Option<usize>>,
    children: Vec<Vec<usize>>,
}

impl Family {
    fn of(spans: &Spans<'_>) -> Result<Self, EvalError> {
        let ids = spans.values(&Attribute::new(Target::Intrinsic(Intrinsic::SpanId)))?;
        let parent_ids = spans.values(&Attribute::new(Target::Intrinsic(Intrinsic::ParentId)))?;
        let mut by_id = HashMap::new();
        for row in 0..spans.rows() {
            if let Some(Value::Id(id)) = ids.first(row) {
                by_id.entry(id).or_insert(row);
            }
        }
        let parent = |row| match parent_ids.first(row) {
            Some(Value::Id(id)) => by_id.get(id).copied().filter(|parent| *parent != row),
            _ => None,
        };
        let parents: Vec<_> = (0..spans.rows()).map(parent).collect();
        let mut children = vec![Vec::new(); parents.len()];
        for (row, parent) in parents.iter().enumerate() {
            if let Some(parent) = parent {
                children[*parent].push(row);
            }
        }
        Ok(Self { parents, children })
    }

    fn with_relatives(&self, rows: &BTreeSet<usize>, hierarchy: Hierarchy) -> BTreeSet<usize> {
        let ancestors = Self::reached(rows, hierarchy.ancestors, |row| self.parents[row].as_slice());
        let descendants = Self::reached(rows, hierarchy.descendants, |row| self.children[row].as_slice());
        ancestors.union(&descendants).copied().collect()
    }

    /// All rows within this many steps.
    fn reached<'a>(
        rows: &BTreeSet<usize>,
        steps: usize,
        next: impl Fn(usize) -> &'a [usize],
    ) -> BTreeSet<usize> {
        let mut reached = rows.clone();
        let mut edge: Vec<_> = rows.iter().copied().collect();
        for _ in 0..steps {
            let further = edge.iter().flat_map(|row| next(*row)).copied();
            edge = further.filter(|row| reached.insert(*row)).collect();
            if edge.is_empty() {
                break;
            }
        }
        reached
    }
}

#[cfg(test)]
mod tests {
    use vivace_proto::otlp::common::{AnyValue, KeyValue, any_value};
    use vivace_proto::otlp::resource::Resource;
    use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span};
    use vivace_traceql::parse;

    use super::*;

    #[test]
    fn relatives_are_found_by_generations() {
        // 0 - 1 - 2 - 3, and 4 below 1.
        let parents = vec![None, Some(0), Some(1), Some(2), Some(1)];
        let children = vec![vec![1], vec![2, 4], vec![3], vec![], vec![]];
        let family = Family { parents, children };
        let rows = |ancestors, descendants| {
            let found = family.with_relatives(&BTreeSet::from([2]), Hierarchy { ancestors, descendants });
            found.into_iter().collect::<Vec<_>>()
        };
        assert_eq!(rows(0, 0), [2]);
        assert_eq!(rows(1, 0), [1, 2]);
        assert_eq!(rows(usize::MAX, 1), [0, 1, 2, 3]);
    }

    #[test]
    fn attributes_of_a_large_resource_are_found() {
        let attribute = |number: usize| KeyValue {
            key: format!("key.{number:03}"),
            value: Some(AnyValue { value: Some(any_value::Value::IntValue(number as i64)) }),
            ..KeyValue::default()
        };
        let resource = Resource { attributes: (0..700).map(attribute).collect(), ..Resource::default() };
        let span = Span { trace_id: vec![1; 16], span_id: vec![2; 8], ..Span::default() };
        let scope_spans = vec![ScopeSpans { spans: vec![span], ..ScopeSpans::default() }];
        let resource_spans =
            vec![ResourceSpans { resource: Some(resource), scope_spans, ..ResourceSpans::default() }];
        let trace = TracesData { resource_spans };
        for (query, found) in [
            ("{ resource.key.000 = 0 }", 1),
            ("{ resource.key.699 = 699 }", 1),
            ("{ resource.key.699 = nil }", 0),
            ("{ resource.key.700 != nil }", 0),
        ] {
            let filter =
                TraceFilter::new(&parse(query).unwrap(), Hierarchy::default(), &WorkBudget::unlimited())
                    .unwrap();
            let (spans, count) = filter.apply(trace.clone(), &TraceId::from_bytes([1; 16])).unwrap();
            assert_eq!(count, found, "{query}");
            let resources = spans.resource_spans.iter().filter_map(|spans| spans.resource.as_ref());
            assert_eq!(resources.map(|resource| resource.attributes.len()).sum::<usize>(), 700 * found);
        }
    }

    #[test]
    fn only_single_filters_are_allowed() {
        for wrong in ["{} | rate()", "{} | count() > 1", "{} >> {}", "{} && {}", "{ rootName = \"x\" }"] {
            let error =
                TraceFilter::new(&parse(wrong).unwrap(), Hierarchy::default(), &WorkBudget::unlimited())
                    .map(drop)
                    .unwrap_err();
            assert!(matches!(error, QueryError::Invalid(_)), "{wrong}");
        }
    }
}
