//! Expected partial series of a job: counts and combined numbers by labels and interval. Times are nanoseconds.

use std::collections::BTreeMap;

use proptest::prelude::*;
use vivace_model::schema::AttributeScope;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundSeries, Label, Search, SeriesKind};
use vivace_traceql_evaluation::{EvalError, Grid, PlanKind, ScanPlan};
use vivace_traceql_syntax::ast::{
    Attribute, Body, FieldExpr, Intrinsic, MetricsExpr, MetricsFunction, Pipeline, Target,
};

use crate::answer::label;
use crate::engine::collect;
use crate::lookup::{name_of, whole_values};
use crate::matching_values::{Filters, filters, matching, shown};
use crate::queries::{filter, keyed, numbers, of_spans, pipeline, texts};
use crate::records::finds;
use crate::search_traces::{plan, range, text};
use crate::spansets;
use crate::storage::{distributed, storage};
use crate::trace::{QueryValue, Span, Trace};
use crate::traces::{TICKS, moment, traces};

/// Count and combined number by labels (as text) and interval.
type Series = BTreeMap<(String, u32), (u64, f64)>;

/// A span counted under one set of labels.
struct Point {
    labels: Vec<Label>,
    number: f64,
}

fn expected(dataset: &[Trace], plan: &ScanPlan, pipeline: &Pipeline) -> Option<Series> {
    let PlanKind::Series { pipelines, grid, .. } = plan.kind() else { panic!("a search for series") };
    let [(function, by)] = pipelines.as_slice() else { panic!("one pipeline") };
    let in_range = |span: &Span| (plan.range().start.0..plan.range().end.0).contains(&span.start);
    let filters = filters(pipeline);
    let mut series = Series::new();
    for trace in dataset {
        let all =
            (0..trace.spans.len()).filter(|span| plan.needs_full_trace() || in_range(&trace.spans[*span]));
        let sets = spansets::pipeline(trace, &all.collect::<Vec<_>>(), pipeline).ok()?;
        let mut found: Vec<usize> = sets.into_iter().flat_map(|set| set.spans).collect();
        found.sort_unstable();
        found.dedup();
        for span in found.into_iter().filter(|span| in_range(&trace.spans[*span])) {
            let Some(interval) = interval(grid, trace.spans[span].start) else { continue };
            for point in points(trace, span, (function, by), &filters) {
                let cell = series.entry((format!("{:?}", point.labels), interval)).or_insert((0, f64::NAN));
                cell.0 += 1;
                cell.1 = match function {
                    _ if cell.0 == 1 => point.number,
                    MetricsFunction::MinOverTime(_) => cell.1.min(point.number),
                    MetricsFunction::MaxOverTime(_) => cell.1.max(point.number),
                    _ => cell.1 + point.number,
                };
            }
        }
    }
    Some(series)
}

fn interval(grid: &Grid, time: u64) -> Option<u32> {
    let start = |interval: u32| grid.start + u64::from(interval) * grid.step;
    (0..grid.intervals).find(|interval| (start(*interval)..start(interval + 1)).contains(&time))
}

fn points(
    trace: &Trace,
    span: usize,
    (function, by): (&MetricsFunction, &[Attribute]),
    filters: &Filters<'_>,
) -> Vec<Point> {
    let shown = |attribute: &Attribute| shown(trace, span, attribute, filters);
    let labels = || by.iter().map(|attribute| label(&attribute.written, shown(attribute).as_ref())).collect();
    let number = |attribute: &Attribute| match matching(trace, span, attribute, filters)? {
        QueryValue::Int(value) | QueryValue::Duration(value) => Some(value as f64),
        QueryValue::Float(value) => Some(value),
        _ => None,
    };
    match function {
        MetricsFunction::QuantileOverTime(attribute, _) | MetricsFunction::HistogramOverTime(attribute) => {
            use Intrinsic::{Duration, TraceDuration};
            let is_time = matches!(attribute.target, Target::Intrinsic(Duration | TraceDuration));
            // A duration of zero is in the first bucket.
            let number = number(attribute).map(|number| if is_time { number.max(1.0) } else { number });
            let number = number.into_iter().filter(|number| *number >= 0.0);
            number
                .map(|number| {
                    let mut labels: Vec<Label> = labels();
                    labels.push(label("__bucket", Some(&QueryValue::Float(power_above(number)))));
                    Point { labels, number: 0.0 }
                })
                .collect()
        }
        MetricsFunction::Compare { selection, .. } => compared(trace, span, selection),
        _ => {
            let number = function.attribute().map_or(Some(0.0), number).into_iter();
            number.map(|number| Point { labels: labels(), number }).collect()
        }
    }
}

/// The least power of two that is not less; zero has a bucket of its own.
fn power_above(number: f64) -> f64 {
    if number == 0.0 {
        return 0.0;
    }
    let mut power = 2f64.powi(-20);
    while power < number {
        power *= 2.0;
    }
    power
}

/// Two points for each attribute of the span: with its value, and for the total.
fn compared(trace: &Trace, number: usize, selection: &FieldExpr) -> Vec<Point> {
    let span = &trace.spans[number];
    let kind = if finds(trace, number, selection) { "selection" } else { "baseline" };
    let intrinsics = [
        Intrinsic::Name,
        Intrinsic::Kind,
        Intrinsic::Status,
        Intrinsic::StatusMessage,
        Intrinsic::RootName,
        Intrinsic::RootServiceName,
        Intrinsic::InstrumentationName,
        Intrinsic::InstrumentationVersion,
        Intrinsic::ChildCount,
    ];
    let intrinsics = intrinsics.map(Target::Intrinsic).into_iter();
    // Every span has one; it may be empty.
    let service = Target::Scoped(AttributeScope::Resource, "service.name".into());
    let scoped = |scope: AttributeScope, keys: &crate::trace::Attributes| {
        let names = keys.keys().map(|key| if scope == AttributeScope::Span { name_of(key) } else { key });
        let targets = names.map(|name| Target::Scoped(scope, name.into()));
        let mut targets: Vec<_> = targets.filter(|target| *target != service).collect();
        targets.dedup();
        targets
    };
    let targets = intrinsics
        .chain([service.clone()])
        .chain(scoped(AttributeScope::Resource, &span.resource))
        .chain(scoped(AttributeScope::Span, &span.attributes))
        .chain(scoped(AttributeScope::Instrumentation, &span.scope));
    let mut points = Vec::new();
    for target in targets {
        let attribute = Attribute::new(target);
        let Some(value) = whole_values(trace, number, &attribute).into_iter().next() else { continue };
        for (kind, value) in [(kind.to_owned(), Some(&value)), (format!("{kind}_total"), None)] {
            let kind = label("__meta_type", Some(&QueryValue::Text(kind)));
            points.push(Point { labels: vec![kind, label(&attribute.written, value)], number: 0.0 });
        }
    }
    points
}

fn found(found: FoundSeries) -> Series {
    assert!(!found.truncated);
    let mut all = Series::new();
    for series in found.series {
        let labels: Vec<Label> = series.labels;
        for (at, interval) in series.intervals.iter().enumerate() {
            let number = series.values.get(at).copied().unwrap_or(0.0);
            let other = all.insert((format!("{labels:?}"), *interval), (series.counts[at], number));
            assert_eq!(other, None, "{labels:?} came twice");
        }
    }
    all
}

fn function() -> impl Strategy<Value = MetricsFunction> {
    let measured = of_spans(numbers())
        .prop_filter("not of small numbers that are no attributes", |attribute| {
            !matches!(attribute.target, Target::Intrinsic(Intrinsic::NestedSetLeft))
        });
    prop_oneof![
        2 => Just(MetricsFunction::Rate),
        2 => Just(MetricsFunction::CountOverTime),
        6 => (measured, 0..=MetricsFunction::SIMPLE.len()).prop_map(|(attribute, at)| {
            match MetricsFunction::SIMPLE.get(at) {
                Some((_, function)) => function(attribute),
                None => MetricsFunction::QuantileOverTime(attribute, vec![0.5, 0.9]),
            }
        }),
        2 => filter().prop_map(|selection| MetricsFunction::Compare { selection, top_n: 10, window: None }),
    ]
}

fn grid() -> impl Strategy<Value = SeriesKind> {
    (0..TICKS / 2, 1..8_u64, 1..9_u32).prop_map(|(start, step, intervals)| SeriesKind {
        step: moment(step) - moment(0),
        grid_start: moment(start),
        intervals,
        ..SeriesKind::default()
    })
}

proptest! {
    #[test]
    fn series(
        dataset in traces(),
        storage in storage(),
        distributed in distributed(),
        pipeline in pipeline(),
        function in function(),
        by in prop::collection::vec(of_spans(prop_oneof![keyed(), texts(), numbers()]), 0..3),
        range in range(),
        grid in grid(),
    ) {
        let by = if matches!(function, MetricsFunction::Compare { .. }) { Vec::new() } else { by };
        let body = Body::Metrics(MetricsExpr::Pipeline { spans: pipeline.clone(), function, by });
        let query = text(body);
        let search = Search {
            tenant: "t".into(),
            query: query.clone(),
            start: range.0,
            end: range.1,
            kind: Some(Kind::Series(grid)),
        };
        let Some(plan) = plan(&search) else { return Ok(()) };
        let Some(mut expected) = expected(&dataset, &plan, &pipeline) else { return Ok(()) };
        // Assembling traces is tested elsewhere. So is which of several roots a comparison names.
        let compares = matches!(function_of(&plan), MetricsFunction::Compare { .. });
        let blocks = if plan.needs_full_trace() || compares { storage.one_block(&dataset) } else { distributed.blocks(&dataset) };
        let mut merged = Series::new();
        for block in &blocks {
            match collect(&plan, std::slice::from_ref(block)) {
                Ok((Found::Series(part), _)) => {
                    merge(&mut merged, found(part), &plan);
                }
                Ok((other, _)) => panic!("not series: {other:?}"),
                Err(EvalError::Query(_)) => return Ok(()),
                Err(other) => panic!("{query}: {other}"),
            }
        }
        if !plan.needs_full_trace() {
            // Fragments may lack the root, and never have child counts.
            let is_comparable = |(labels, _): &(String, u32), _: &mut (u64, f64)| {
                !labels.contains("\"root") && !labels.contains("span:childCount")
            };
            merged.retain(is_comparable);
            expected.retain(is_comparable);
        }
        prop_assert_eq!(merged, expected, "{}", query);
    }
}

fn function_of(plan: &ScanPlan) -> &MetricsFunction {
    let PlanKind::Series { pipelines, .. } = plan.kind() else { panic!("a search for series") };
    &pipelines[0].0
}

fn merge(into: &mut Series, part: Series, plan: &ScanPlan) {
    for (key, (count, number)) in part {
        let cell = into.entry(key).or_insert((0, f64::NAN));
        cell.1 = match function_of(plan) {
            _ if cell.0 == 0 => number,
            MetricsFunction::MinOverTime(_) => cell.1.min(number),
            MetricsFunction::MaxOverTime(_) => cell.1.max(number),
            _ => cell.1 + number,
        };
        cell.0 += count;
    }
}
