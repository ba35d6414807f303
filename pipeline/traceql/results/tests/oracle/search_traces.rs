//! Compares searches for traces with the interpreter.

use proptest::prelude::*;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundTrace, FoundTraces, Search, TracesKind};
use vivace_traceql_evaluation::{EvalError, PlanKind, ScanPlan};
use vivace_traceql_syntax::ast::{Attribute, Body, Pipeline, Query, Target};

use crate::answer::{TracesRequest, traces as expected};
use crate::condition;
use crate::engine::{collect, collect_full_traces};
use crate::queries::{is_of_record, pipeline};
use crate::storage::{distributed, storage};
use crate::trace::{Span, Trace};
use crate::traces::{TICKS, moment, traces};

/// A time range, or none.
pub(crate) fn range() -> impl Strategy<Value = (u64, u64)> {
    prop_oneof![
        Just((0, 0)),
        (0..TICKS, 1..TICKS).prop_map(|(start, ticks)| (moment(start), moment(start + ticks))),
    ]
}

impl Span {
    /// Whether it started in `[start, end)`, or was running as that began.
    pub(crate) fn ran_during(&self, start: u64, end: u64) -> bool {
        (start..end).contains(&self.start) || (self.start..self.start + self.duration).contains(&start)
    }
}

pub(crate) fn text(body: Body) -> String {
    Query { body, hints: Vec::new() }.to_string()
}

/// The plan of a query; none if the query is invalid.
pub(crate) fn plan(search: &Search) -> Option<ScanPlan> {
    match ScanPlan::new(search) {
        Ok(plan) => Some(plan),
        Err(EvalError::Query(_)) => None,
        Err(other) => panic!("{}: {other}", search.query),
    }
}

fn search(pipeline: &Pipeline, (start, end): (u64, u64), limit: usize, spans_max: usize) -> Search {
    Search {
        tenant: "t".into(),
        query: text(Body::Spans(pipeline.clone())),
        start,
        end,
        kind: Some(Kind::Traces(TracesKind { limit: limit as u32, spans_max: spans_max as u32 })),
    }
}

/// The expected traces; none if the query fails on this data.
fn interpreted(
    dataset: &[Trace],
    pipeline: &Pipeline,
    plan: &ScanPlan,
    spans_max: usize,
) -> Option<Vec<FoundTrace>> {
    let PlanKind::Traces { attributes, .. } = plan.kind() else { panic!("a search for traces") };
    let request = TracesRequest {
        pipeline,
        attributes,
        whole_spansets: plan.returns_whole_spansets(),
        start: plan.range().start.0,
        end: plan.range().end.0,
        limit: usize::MAX,
        spans_max,
    };
    expected(dataset, &request).ok()
}

fn found(found: Found) -> FoundTraces {
    match found {
        Found::Traces(traces) => traces,
        other => panic!("not traces: {other:?}"),
    }
}

/// Drops attributes of events and links: which of several is returned has its own tests.
fn without_records(mut traces: Vec<FoundTrace>, plan: &ScanPlan) -> Vec<FoundTrace> {
    let PlanKind::Traces { attributes, .. } = plan.kind() else { panic!("a search for traces") };
    if attributes.iter().any(is_of_record) {
        let unclear = |it: &&Attribute| is_of_record(it) || matches!(it.target, Target::Unscoped(_));
        let names: Vec<&str> = attributes.iter().filter(unclear).map(Attribute::answer_key).collect();
        let spansets = traces.iter_mut().flat_map(|trace| &mut trace.spansets);
        let spans = spansets.flat_map(|spanset| &mut spanset.spans);
        spans.for_each(|span| span.attributes.retain(|label| !names.contains(&label.name.as_str())));
    }
    traces
}

/// Drops everything that depends on the fragment of a span.
fn without_places(traces: &[FoundTrace]) -> Vec<FoundTrace> {
    let mut traces = traces.to_vec();
    traces.sort_by(|a, b| a.trace_id.cmp(&b.trace_id));
    for trace in &mut traces {
        trace.summary = None;
        for span in trace.spansets.iter_mut().flat_map(|spanset| &mut spanset.spans) {
            span.nested_set_left = 0;
            span.attributes.retain(|label| {
                label.name != "nestedSetParent"
                    && !label.name.starts_with("parent.")
                    && !label.name.starts_with("root.")
            });
        }
        for spanset in &mut trace.spansets {
            spanset.spans.sort_by(|a, b| (a.start, &a.span_id).cmp(&(b.start, &b.span_id)));
        }
    }
    traces
}

proptest! {
    #[test]
    fn one_block(
        dataset in traces(),
        storage in storage(),
        pipeline in pipeline(),
        range in range(),
        limit in 1..8_usize,
        spans_max in 1..6_usize,
    ) {
        let search = search(&pipeline, range, limit, spans_max);
        let Some(plan) = plan(&search) else { return Ok(()) };
        let Some(mut expected) = interpreted(&dataset, &pipeline, &plan, spans_max) else { return Ok(()) };
        let (found_traces, searched) = match collect(&plan, &storage.one_block(&dataset)) {
            Ok((found_all, searched)) => (found(found_all), searched),
            Err(EvalError::Query(_)) => return Ok(()),
            Err(other) => panic!("{}: {other}", search.query),
        };
        prop_assert_eq!(found_traces.more, expected.len() > limit, "more of {}", search.query);
        expected.truncate(limit);
        let (traces, expected) = (without_records(found_traces.traces, &plan), without_records(expected, &plan));
        prop_assert_eq!(traces, expected, "{}", search.query);
        for searched in &searched {
            condition::check(&plan, searched, &dataset, &search.query);
        }
    }

    #[test]
    fn single_spans_of_several_blocks(
        dataset in traces(),
        distributed in distributed(),
        pipeline in pipeline(),
        range in range(),
    ) {
        let search = search(&pipeline, range, 100, 100);
        let Some(plan) = plan(&search).filter(|plan| !plan.needs_full_trace()) else { return Ok(()) };
        let Some(expected) = interpreted(&dataset, &pipeline, &plan, 100) else { return Ok(()) };
        let (found_all, _) = collect(&plan, &distributed.blocks(&dataset)).unwrap();
        let found = without_records(found(found_all).traces, &plan);
        let expected = without_records(expected, &plan);
        prop_assert_eq!(without_places(&found), without_places(&expected), "{}", search.query);
    }

    #[test]
    fn full_traces_of_several_blocks(
        dataset in traces(),
        distributed in distributed(),
        pipeline in pipeline(),
        range in range(),
        limit in 1..8_usize,
        spans_max in 1..6_usize,
    ) {
        let search = search(&pipeline, range, limit, spans_max);
        let Some(plan) = plan(&search).filter(ScanPlan::needs_full_trace) else { return Ok(()) };
        let Some(mut expected) = interpreted(&dataset, &pipeline, &plan, spans_max) else { return Ok(()) };
        let found_all = match collect_full_traces(&plan, &distributed.blocks(&dataset)) {
            Ok(found_all) => found(found_all),
            Err(EvalError::Query(_)) => return Ok(()),
            Err(other) => panic!("{}: {other}", search.query),
        };
        expected.truncate(limit);
        let (traces, expected) = (without_records(found_all.traces, &plan), without_records(expected, &plan));
        prop_assert_eq!(traces, expected, "{}", search.query);
    }
}
