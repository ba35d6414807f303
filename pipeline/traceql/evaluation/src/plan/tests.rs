//! Which columns are read, and which rows are skipped.

use std::time::Duration;

use vivace_model::scan::{Condition, ScanColumn, Test};
use vivace_model::schema::{self, AttributeScope};
use vivace_model::{ErrorKind, WorkBudget, WorkEnd};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{SampleRate, Search, SeriesKind, SummariesKind, TagNamesKind, TagValuesKind};
use vivace_testkit::attribute;

use super::{Hints, PlanKind, ScanPlan};
use crate::testing::{START, TestSpan, batch, runs, search, select, span, trace_id};
use crate::{EvalError, Selected, Spans};

fn plan(query: &str) -> ScanPlan {
    ScanPlan::new(&search(query)).unwrap_or_else(|error| panic!("{query}: {error}"))
}

fn series(query: &str) -> Search {
    let kind = Some(Kind::Series(SeriesKind { step: 1, intervals: 1, ..SeriesKind::default() }));
    Search { query: query.into(), kind, ..Search::default() }
}

#[test]
fn which_searches_need_full_traces() {
    for query in [
        "{ }",
        r#"{ resource.service.name = "a" && status = error }"#,
        "{ .a = 1 } || { name = `b` }",
        "({ .a = 1 } || { .b = 1 }) | { .c = 1 } | select(.d)",
        "{ nestedSetParent < 0 }",
        "{ nestedSetParent = -1 }",
        "{ nestedSetParent >= 0 && kind = server }",
        "{ !(nestedSetParent < 0) }",
        "{ nestedSetParent != nil }",
        r#"{ trace:id = "1" || span:id = "2" || instrumentation:name = "x" }"#,
    ] {
        assert!(!plan(query).needs_full_trace(), "{query}");
    }
    for query in [
        "{ } && { }",
        "{ } > { }",
        "{ } !~ { }",
        "{ } | count() > 1",
        "{ } | by(name)",
        "{ } | coalesce()",
        "{ rootName = `a` }",
        "{ .a = 1 && trace:rootService = `b` }",
        "{ traceDuration > 1s }",
        "{ span:childCount > 1 }",
        "{ nestedSetLeft = 1 }",
        "{ nestedSetParent = 3 }",
        "{ nestedSetParent > 0 }",
        "{ nestedSetParent + 1 = 0 }",
        "{ parent.a = 1 }",
        "{ } || ({ } | count() > 2)",
        "{ } | select(nestedSetLeft)",
    ] {
        assert!(plan(query).needs_full_trace(), "{query}");
    }
    let needs_full_trace = |query: &str| ScanPlan::new(&series(query)).unwrap().needs_full_trace();
    assert!(!needs_full_trace("{ } | rate() by(resource.service.name)"));
    assert!(!needs_full_trace("{ nestedSetParent < 0 } | compare({ status = error })"));
    assert!(!needs_full_trace("{ nestedSetParent < 0 && true } | compare({ nestedSetParent < 0 })"));
    assert!(!needs_full_trace("{ !(nestedSetParent >= 0) || nestedSetParent = -1 } | compare({ })"));
    assert!(
        needs_full_trace("{ nestedSetParent >= 0 } | compare({ })"),
        "the name of the root is returned for all other spans"
    );
    assert!(needs_full_trace("{ nestedSetParent < 0 || kind = server } | compare({ })"));
    assert!(needs_full_trace("{ } | rate() by(rootName)"));
    assert!(needs_full_trace("{ } | avg_over_time(traceDuration)"));
    assert!(needs_full_trace("({ } | rate()) / ({ } >> { } | rate())"));
    assert!(needs_full_trace("{ } | compare({ rootName = `a` })"));
}

fn condition(query: &str) -> String {
    format!("{:?}", plan(query).condition()).replace('"', "")
}

#[test]
fn conditions() {
    assert_eq!(condition("{ }"), "Always");
    assert_eq!(condition("{ .a = nil }"), "Always");
    assert_eq!(condition("{ span.a = `x` }"), "Leaf(Attribute(Span, a), Text(x))");
    assert_eq!(condition("{ span.a != `x` }"), "Leaf(Attribute(Span, a), TextMatches)");
    assert_eq!(condition("{ !(span.a = `x`) }"), "Leaf(Attribute(Span, a), Exists)");
    assert_eq!(condition("{ span.a != 1 }"), "Leaf(Attribute(Span, a), Exists)");
    assert_eq!(condition("{ span.a = true }"), "Leaf(Attribute(Span, a), Bool(true))");
    assert_eq!(
        condition("{ status = error && duration > 5 }"),
        "All([Leaf(Fixed(status_code), Between(2.0, 2.0)), Leaf(Fixed(duration_nanos), Between(5.000000000000001, inf))])"
    );
    assert_eq!(condition("{ status = unset }"), "Always", "unknown numbers count as unset");
    assert_eq!(condition("{ event.a = 1 }"), "Leaf(ElementAttribute(events, a), Between(1.0, 1.0))");
    assert_eq!(
        condition("{ event:name = `x` && link.a =~ `y.*` }").matches("Leaf").count(),
        2,
        "one span has both"
    );
    assert_eq!(condition("{ event:name = `x` }"), "Leaf(EventName, Text(x))");
    assert_eq!(condition("{ event.a = nil }"), "Always");
    assert_eq!(condition("{ span.a = `x` } || { }"), "Always");
    assert_eq!(condition("{ span.a = `x` } || { span.b = `y` }").matches("Leaf").count(), 2);
    assert_eq!(condition("{ .a = `x` }").matches("Leaf").count(), 5);
    assert_eq!(condition("{ span.a * 2 > span.b }").matches("Exists").count(), 2);
    // In full traces: only what one row meets.
    assert_eq!(condition("{ status = error } && { span.a = `x` }"), "Leaf(Attribute(Span, a), Text(x))");
    assert_eq!(
        condition("{ span.a = `x` } !>> { status = error }"),
        "Leaf(Fixed(status_code), Between(2.0, 2.0))"
    );
    assert_eq!(condition("{ rootName = `r` && status = error }"), "Leaf(Fixed(root_span_name), Text(r))");
    assert_eq!(condition("{ parent.span.a = `x` && status = error }"), "Leaf(Attribute(Span, a), Text(x))");
    assert_eq!(
        condition("{ nestedSetParent < 0 }"),
        "Leaf(Fixed(nested_set_parent), Between(-inf, -5e-324))"
    );
    assert_eq!(condition("{ nestedSetParent >= 0 }"), "Always");
    assert_eq!(condition("{ false }"), "Any([])");
    assert_eq!(
        condition("({ span.a = `x` } | count()) > ({ span.b = `y` } | count())").matches("Leaf").count(),
        2
    );
}

#[test]
fn conditions_on_intrinsics() {
    for (filter, expected) in [
        ("name = ``", "Leaf(Fixed(name), Text())"),
        ("statusMessage = `x`", "Leaf(Fixed(status_message), Text(x))"),
        ("statusMessage = ``", "Always"),
        ("instrumentation:version = `x`", "Leaf(Fixed(scope_version), Text(x))"),
        ("rootServiceName = `x`", "Leaf(Fixed(root_service_name), Text(x))"),
        ("span:parentID = `1`", "Leaf(Fixed(parent_span_id), Exists)"),
        ("event:timeSinceStart > 1s", "Leaf(Fixed(events), Exists)"),
        ("link:traceID = `1`", "Leaf(Fixed(links), Exists)"),
        ("span:id = `1`", "Always"),
        ("trace:id = `A`", "Leaf(Fixed(trace_id), Text(0000000000000000000000000000000a))"),
        ("trace:id != `1`", "Always"),
        ("kind != nil", "Always"),
        ("nestedSetLeft = 1", "Always"),
        ("span:childCount = 1", "Always"),
        ("traceDuration > 1s", "Always"),
    ] {
        assert_eq!(condition(&format!("{{ {filter} }}")), expected, "{filter}");
    }
}

#[test]
fn patterns_rule_out_texts() {
    let plan = plan("{ span.a =~ `x.*` }");
    let Condition::Leaf(ScanColumn::Attribute(AttributeScope::Span, _), Test::TextMatches(matches)) =
        plan.condition()
    else {
        panic!("{:?}", plan.condition());
    };
    assert!(matches("xy") && !matches("yx"));
}

#[test]
fn work_ends_with_the_budget_of_the_job() {
    let spans = [TestSpan { attributes: vec![attribute("a", "x")], ..span(1, 0) }];
    let (full_batch, cpu_max) = (batch(&spans, true), Duration::from_nanos(1));
    let (all, out_of_time) = (runs(&full_batch), EvalError::Ended(WorkEnd::OutOfTime { cpu_max }));
    let (budget, waiting) = (WorkBudget::new(cpu_max), WorkBudget::unlimited());
    let query = search("{ span.a =~ `x.*` } | select(span.b)");
    let plan = ScanPlan::with_budget(&query, &budget).unwrap();
    let failed = loop {
        if let Err(error) = plan.select(&Spans::new(&full_batch, &all)) {
            break error;
        }
    };
    assert_eq!((failed.kind(), failed), (ErrorKind::Invalid, out_of_time));
    let Condition::Leaf(_, Test::TextMatches(matches)) = plan.condition() else {
        panic!("{:?}", plan.condition());
    };
    assert!(matches("yx"), "nothing is ruled out any more");

    let plan = ScanPlan::with_budget(&query, &waiting).unwrap();
    assert!(plan.select(&Spans::new(&full_batch, &all)).is_ok());
    drop(waiting.cancel_on_drop());
    let failed = plan.select(&Spans::new(&full_batch, &all)).unwrap_err();
    assert_eq!((failed.kind(), failed), (ErrorKind::Unavailable, EvalError::Ended(WorkEnd::Cancelled)));
}

#[test]
fn events_and_links_are_read_for_the_keys_of_the_whole_query() {
    let keys = |query: &str| plan(query).filter_columns().element_keys.clone().map(Vec::from_iter);
    assert_eq!(keys("{ event:name = `x` }"), Some(Vec::new()));
    let all = ["a", "b", "c"].map(String::from).to_vec();
    assert_eq!(keys("{ .a = 1 && link.b = 2 } | select(event.c)"), Some(all));
    assert_eq!(keys("{ event.a = 1 && event:timeSinceStart > 1s }"), None);
    assert_eq!(keys("{ link:spanID = `1` && event.a = 1 }"), None);
    assert_eq!(keys("{ event.a = 1 } | select(event:timeSinceStart)"), None);
}

#[test]
fn columns() {
    let plan = plan("{ .a = 1 && parent.duration > 1s } >> { event.b = 2 } | select(status)");
    let first: Vec<&str> = plan.filter_columns().fixed.iter().copied().collect();
    for column in [schema::EVENTS, schema::LINKS, schema::DURATION_NANOS, schema::NESTED_SET_RIGHT] {
        assert!(first.contains(&column), "{column} of {first:?}");
    }
    // Only assembling traces needs it.
    assert!(!first.contains(&schema::SPAN_ID), "{first:?}");
    assert_eq!(plan.filter_columns().attributes.len(), 3);
    assert!(plan.output_columns().fixed.contains(schema::STATUS_CODE));
    let simple = self::plan("{ span.a = 1 }");
    assert_eq!(simple.filter_columns().fixed.iter().copied().collect::<Vec<_>>(), [schema::START_TIME]);
    let metrics = ScanPlan::new(&series("{ span.a = 1 } | rate()")).unwrap();
    assert!(metrics.filter_columns().fixed.is_empty());
    assert_eq!(metrics.output_columns().fixed.iter().copied().collect::<Vec<_>>(), [schema::START_TIME]);
}

#[test]
fn returned_attributes() {
    let returned = |query: &str| {
        let PlanKind::Traces { attributes, .. } = plan(query).kind().clone() else {
            panic!("{query} is for traces");
        };
        attributes.iter().map(|attribute| attribute.answer_key().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(
        returned(r#"{ resource.service.name = "a" && name = "b" && duration > 1s && .c = 1 }"#),
        ["service.name", "c"]
    );
    assert_eq!(returned("{ status = error && span:status = ok && rootName = `x` }"), ["status"]);
    assert_eq!(
        returned(
            "{ nestedSetParent < 0 } | select(status, resource.service.name, name, nestedSetParent, nestedSetLeft)"
        ),
        ["nestedSetParent", "status", "service.name", "nestedSetLeft"]
    );
    assert_eq!(
        returned("{ } | select(name, span:duration, span:id, trace:id, parent.name, rootName, span.name)"),
        ["parent.name", "rootName", "name"]
    );
    assert_eq!(returned("{ } | avg(span.n) > 1 | by(parent.x)"), ["n", "parent.x"]);
    assert_eq!(
        returned("{ event:name = `x` } | select(event.exception.message)"),
        ["event:name", "exception.message"]
    );
}

#[test]
fn plans_tell_how_much_work_they_may_be() {
    for (query, has_patterns) in [(r#"{ name = "a" }"#, false), (r#"{ !(.a !~ "b.*") } | rate()"#, true)] {
        let search = if query.contains("rate") { series(query) } else { search(query) };
        assert_eq!(ScanPlan::new(&search).unwrap().may_have_patterns(), has_patterns, "{query}");
        assert_eq!(ScanPlan::planning_bytes(&search) == usize::MAX, has_patterns, "{query}");
    }
    assert!(!ScanPlan::of_summaries(Vec::new(), &WorkBudget::unlimited()).may_have_patterns());
    let kind = Some(Kind::Summaries(SummariesKind { trace_ids: vec![vec![0; 16]; 1000] }));
    assert!(ScanPlan::planning_bytes(&Search { kind, ..Search::default() }) > 16_000);
}

#[test]
fn hints() {
    assert_eq!(
        plan("{ } with(most_recent=true)").hints(),
        Hints { most_recent: Some(true), ..Hints::default() }
    );
    let of = |query: &str| ScanPlan::new(&series(query)).unwrap().hints().exemplars;
    assert_eq!(of("{ } | rate() with(exemplars=false)"), Some(0));
    assert_eq!(of("{ } | rate() with(exemplars=7, sample=true)"), Some(7));
    assert_eq!(of("{ } | rate() with(exemplars=true)"), None);
}

#[test]
fn other_kinds() {
    let kind = |query: &str, kind| {
        ScanPlan::new(&Search { query: query.into(), kind: Some(kind), ..Search::default() })
    };
    let names = |query: &str, scope: &str| {
        kind(query, Kind::TagNames(TagNamesKind { scope: scope.into(), names_max: 9 })).unwrap()
    };
    assert_eq!(names("", "").output_columns().scopes.len(), 3);
    assert_eq!(
        names("{ .a = ", "span").output_columns().scopes.iter().copied().collect::<Vec<_>>(),
        [AttributeScope::Span]
    );
    assert!(matches!(names("{ span.a = 1 && }", "span").condition(), Condition::Leaf(..)));
    let values =
        kind("", Kind::TagValues(TagValuesKind { tag: "resource.service.name".into(), values_max: 9 }));
    assert!(values.unwrap().output_columns().includes(AttributeScope::Resource, "service.name"));
    assert!(kind("", Kind::TagValues(TagValuesKind { tag: "nobody".into(), values_max: 9 })).is_err());
    assert!(ScanPlan::new(&search("{ } | rate()")).is_err());
    assert!(ScanPlan::new(&series("{ }")).is_err());
    assert!(ScanPlan::new(&search("{ ")).is_err());
    let summaries =
        Kind::Summaries(SummariesKind { trace_ids: vec![trace_id(2).to_vec(), trace_id(9).to_vec()] });
    let spans = [span(1, 0), TestSpan { trace: 2, ..span(2, 0) }, TestSpan { trace: 2, ..span(3, 2) }];
    let search = Search { kind: Some(summaries), ..Search::default() };
    let (selected, _) = select(&search, &spans).unwrap();
    assert_eq!((selected[0].rows.as_slice(), selected[0].spansets.len()), ([1, 2].as_slice(), 1));
    assert!(kind("", Kind::Summaries(SummariesKind { trace_ids: vec![vec![1]] })).is_err());
}

#[test]
fn only_spans_of_the_time() {
    let spans: Vec<TestSpan> =
        (1..=4).map(|id| TestSpan { start: u64::from(id) * 10, ..span(id, id - 1) }).collect();
    let found = |search: Search| {
        let ranged = Search { start: START + 20, end: START + 40, ..search };
        let (selected, ids) = select(&ranged, &spans).unwrap();
        selected.iter().flat_map(|one| one.rows.iter().map(|row| ids[*row as usize])).collect::<Vec<u8>>()
    };
    assert_eq!(found(search("{ }")), [2, 3]);
    assert_eq!(found(search("{ } | count() > 1")), [1, 2, 3, 4], "a spanset is returned in full");
    assert_eq!(found(search("{ } | by(span:id)")), [1, 2, 3, 4], "and with it the others of its trace");
    assert_eq!(
        found(search("{ span:childCount = 0 } | count() > 0")),
        [0; 0],
        "unless none of its spans is of the time"
    );
    assert_eq!(found(series("{ } | count() > 1 | rate()")), [2, 3], "what is counted is of the time");
    assert_eq!(found(series("({ } | rate()) + ({ span:childCount = 1 } | rate())")), [2, 3, 2, 3]);
}

#[test]
fn nothing_found_is_nothing() {
    let spans = [TestSpan { attributes: vec![attribute("a", 1_i64)], ..span(1, 0) }];
    let (selected, _) = select(&search("{ .a = 2 }"), &spans).unwrap();
    assert_eq!(selected, [Selected::default()]);
}

#[test]
fn a_sample_skips_row_groups_unless_the_query_looks_beyond_a_fragment() {
    for (query, skips) in [
        ("{ } | rate()", true),
        ("{ !span:healthCheck } | rate() by (span.a)", true),
        ("{ span:request && !span:healthCheck } | rate()", false),
        ("{ } | rate() by (span:connection)", false),
        ("{ span:origin } | rate()", false),
        ("{ span:healthCheck } | rate() by (root.a)", false),
        ("{ span:healthCheck } > { } | rate()", false),
        ("{ span:healthCheck } && { span.a = 1 } | rate()", false),
    ] {
        let mut search = series(query);
        let Some(Kind::Series(kind)) = &mut search.kind else { panic!("{query} is for series") };
        kind.sample = Some(SampleRate { traces_one_in: 8, row_groups_one_in: 4 });
        assert_eq!(ScanPlan::new(&search).unwrap().skips_row_groups(), skips, "{query}");
    }
}
