//! The plans of common questions, on a fixed ledger. `VIVACE_TEST_WRITE_SNAPSHOTS=1` writes `tests/plans.txt` again.

mod calls;
mod month;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs;

use vivace_job::Task;
use vivace_model::reach::{Extent, Reach};
use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_proto::internal::{
    BoundedTime, BoundedTrace, DurationBounds, OriginFilter, RemainingRowGroups, SampleRate, ScanBlock,
    Subjob,
};
use vivace_traceql::ast::Attribute;
use vivace_traceql::{TraceOrder, parse_lenient_filter};

use self::month::{DAY, Month, NOW, caller};
use super::references::block_ref;
use super::*;
use crate::preview::plan_of;
use crate::request::tags::TagLookup;
use crate::search::sampling::{Attempt, SampleHint, Sampling};
use crate::{Config, ParsedQuery, SearchRequest, SeriesRequest, Tags, TagsRequest};

const SNAPSHOTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/plan/tests/plans.txt");
const WEEK: u64 = 7 * DAY;
const MONTH: u64 = 30 * DAY;
/// The step of Grafana's Traces Drilldown for a week.
const DRILLDOWN_STEP: u64 = WEEK / 64;

/// What an index says of a condition.
#[derive(Clone, Copy)]
enum Matches {
    InOneRowGroup,
    Everywhere,
}

fn last(nanos: u64) -> Range<UnixNanos> {
    UnixNanos(NOW.0 - nanos)..NOW
}

fn parsed(text: &str) -> ParsedQuery {
    ParsedQuery::parse(text.into()).unwrap()
}

fn series(text: &str, range: u64, step: u64) -> SearchQuery {
    let request = SeriesRequest { step, ..SeriesRequest::new(parsed(text), last(range)) };
    request.plan(&caller(), &Config::default(), Default::default()).unwrap().search
}

fn search(text: &str, range: u64, order: TraceOrder) -> SearchQuery {
    let request =
        SearchRequest { query: parsed(text), order, limit: 20, spans_max: 0, range: Some(last(range)) };
    request.plan(&caller(), &Config::default()).unwrap().search
}

fn newest(text: &str, range: u64) -> SearchQuery {
    search(text, range, TraceOrder::Newest)
}

fn tags(tags: Tags, filter: &str, range: u64) -> SearchQuery {
    let request =
        TagsRequest { tags, filter: parse_lenient_filter(filter), range: Some(last(range)), limit: 0 };
    match request.plan(&caller(), NOW, &Config::default()).unwrap() {
        TagLookup::Search(query, _) => *query,
        TagLookup::Known(_) => panic!("the values are constant"),
    }
}

fn values(tag: &str, filter: &str, range: u64) -> SearchQuery {
    tags(Tags::Values(Attribute::parse(tag).unwrap()), filter, range)
}

/// What a querier answers to a lookup. The names leave no row group.
fn looked_up(lookup: &work::IndexLookup, matches: Matches) -> FollowUp {
    let mut digests = Vec::new();
    for (digest, cover) in (0..).zip(&lookup.covered) {
        let mut remaining = RemainingRowGroups { digest, ..RemainingRowGroups::default() };
        for (position, block) in cover.blocks.iter().filter(|_| lookup.path != AccessPath::Names) {
            let row_groups = match matches {
                Matches::InOneRowGroup => u32::from(digest == 0 && *position == 0),
                Matches::Everywhere => block.rows.div_ceil(scope::ROW_GROUP_ROWS) as u32,
            };
            remaining.blocks.extend((0..row_groups).map(|_| position));
            remaining.row_groups.extend(0..row_groups);
        }
        digests.push(remaining);
    }
    FollowUp::RowGroups(digests)
}

/// The last hour is not counted. One trace is named, and an earlier hour may have the next slowest.
fn duration_bounds() -> DurationBounds {
    let hour = |start, duration_max| BoundedTime { start, end: start + HOUR, duration_max };
    let times = vec![hour(NOW.0 - HOUR, None), hour(NOW.0 - 9 * HOUR, Some(8 * SECOND))];

    let start = NOW.0 - 2 * HOUR;
    let trace =
        BoundedTrace { trace_id: vec![7; 16], start, end: start + 10 * SECOND, duration_max: 9 * SECOND };
    DurationBounds { times, traces: vec![trace], rest_max: Some(SECOND) }
}

/// What a querier answers to a job of digests that are in order.
fn follow_up(query: &SearchQuery, work: &Work, matches: Matches) -> Option<FollowUp> {
    match work {
        Work::Lookup(lookup) => Some(looked_up(lookup, matches)),
        Work::Rollups(_) | Work::Samples(_) => Some(FollowUp::Gaps(Vec::new())),
        Work::Calls(_) if query.is_for_slowest() => Some(FollowUp::DurationBounds(duration_bounds())),
        Work::Calls(_) => {
            Some(FollowUp::Gaps(Vec::from([UnixNanos(NOW.0 - HOUR)..UnixNanos(query.search.end)])))
        }
        _ => None,
    }
}

fn kind_of(work: &Work) -> String {
    let name = match work {
        Work::Recent { .. } => "recent",
        Work::Spans(_) => "spans",
        Work::FullTraces(_) => "full traces",
        Work::Subjob(_) => "subjob",
        Work::Rollups(_) => "rollups",
        Work::Calls(_) => "calls",
        Work::Samples(_) => "samples",
        Work::Lookup(lookup) => return format!("lookup in {}", lookup.path.code()),
        Work::Draw { .. } => "draw",
        Work::Fetch { .. } => "fetch",
        Work::Summaries(_) => "summaries",
    };
    if work.is_tentative() { format!("tentative {name}") } else { name.into() }
}

/// Such as `1 recent, 7 rollups`.
fn count_kinds(jobs: &[Work]) -> String {
    let kinds: Vec<_> = jobs.iter().map(kind_of).collect();
    let runs = kinds.chunk_by(|kind, next| kind == next).map(|run| format!("{} {}", run.len(), run[0]));
    runs.collect::<Vec<_>>().join(", ")
}

/// The jobs of a query, those that follow, and what users are told.
fn snapshot(month: &Month, query: &SearchQuery, matches: Matches) -> String {
    let planner = month.planner(query);
    let plan = planner.plan();
    let mut findings =
        Findings { stops_early: query.trace_order(), may_skip: query.may_skip, ..Findings::default() };
    findings.usage.add_plan(planner.estimator(), &plan, None);

    let mut later_jobs = Vec::new();
    for work in &plan.jobs {
        let Some(follow_up) = follow_up(query, work, matches) else { continue };
        let later = planner.follow(work, follow_up).unwrap();
        findings.usage.add_plan(planner.estimator(), &later, Some(work));
        findings.tentative_spans += planner.tentative_amount(&later).spans;
        later_jobs.extend(later.jobs);
    }

    let shown = plan_of(findings);
    let mut text = format!("  {}\n  jobs: {}\n", shown.summary, count_kinds(&plan.jobs));
    if !later_jobs.is_empty() {
        writeln!(text, "  then: {}", count_kinds(&later_jobs)).unwrap();
    }
    for obstacle in shown.obstacles {
        let advice = obstacle.advice.map(|advice| format!(" {advice}")).unwrap_or_default();
        let spans = obstacle.spans.unwrap();
        writeln!(text, "  not {}, {}: {spans} spans.{advice}", obstacle.path.code(), obstacle.reason)
            .unwrap();
    }
    text
}

/// Queries whose condition few spans meet.
fn rare_questions() -> Vec<(&'static str, SearchQuery)> {
    vec![
        ("a trace id", newest("{ trace:id = \"5b8efff798038103d269b633813fc60c\" }", MONTH)),
        ("an order id", newest("{ span.order.id = 777 }", MONTH)),
        ("an order id in the last hour", newest("{ span.order.id = 777 }", HOUR)),
        ("an e-mail address", newest("{ .user.email = \"m77@shop.test\" }", MONTH)),
        ("an e-mail address in the last hour", newest("{ .user.email = \"m77@shop.test\" }", HOUR)),
        ("the failures below an order", newest("{ span.order.id = 777 } >> { status = error }", MONTH)),
    ]
}

/// Queries that digests are made for.
fn digest_questions() -> Vec<(&'static str, SearchQuery)> {
    const ROOTS: &str = "{ nestedSetParent < 0 && true }";
    const CALLERS: &str = "{ resource.service.name = \"cart\" } | rate() by (parent.resource.service.name)";
    let p95_by_version =
        "{ kind = server } | quantile_over_time(duration, .95) by (resource.service.version)";
    let hourly = |text| series(text, WEEK, HOUR);

    let services = "{ kind = server || kind = consumer || nestedSetParent < 0 } \
                    | quantile_over_time(duration, .5) by (resource.service.name, status)";
    let map = "{ } | quantile_over_time(duration, .5) by (parent.resource.service.name, resource.service.name, kind)";
    let mut error_groups = hourly(
        "{ status = error } !<< { status = error } | count_over_time() by (resource.service.name, name)",
    );
    error_groups.accept_errors(OriginFilter::default());

    vec![
        ("services", series(services, MONTH, DAY)),
        ("the map", series(map, MONTH, DAY)),
        ("error groups", error_groups),
        ("attribute names", tags(Tags::Names(None), "", MONTH)),
        ("pod names", values("resource.k8s.pod.name", "", MONTH)),
        ("a service's span names", values("name", "{ resource.service.name = \"cart\" }", WEEK)),
        ("errors by service", series("{ status = error } | rate() by (resource.service.name)", MONTH, HOUR)),
        ("p95 by version", series(p95_by_version, MONTH, HOUR)),
        ("rate by name", series("{ } | rate() by (name)", WEEK, HOUR)),
        ("rate by name, default step", series("{ } | rate() by (name)", WEEK, 0)),
        ("rate of half an hour", series("{ } | rate()", 30 * MINUTE, MINUTE)),
        (
            "Drilldown's histogram",
            series(&format!("{ROOTS} | histogram_over_time(duration)"), WEEK, 7 * HOUR),
        ),
        ("Drilldown's rate of a week", series(&format!("{ROOTS} | rate()"), WEEK, DRILLDOWN_STEP)),
        ("Drilldown's rate of a day", series(&format!("{ROOTS} | rate()"), DAY, DAY / 64)),
        ("an unscoped service", hourly("{ .service.name = \"cart\" } | rate()")),
        (
            "p95 by route",
            hourly("{ kind = server } | quantile_over_time(duration, .95) by (span.http.route)"),
        ),
        ("the rate of 5xx", hourly("{ span.http.status_code >= 500 } | rate() by (resource.service.name)")),
        ("by namespace", hourly("{ } | rate() by (resource.k8s.namespace.name)")),
        ("errors by pod", hourly("{ status = error } | rate() by (resource.k8s.pod.name)")),
        ("callers by the hour", series(CALLERS, WEEK, HOUR)),
        ("callers, default step", series(CALLERS, WEEK, 0)),
        ("callers of two hours", series(CALLERS, 2 * HOUR, HOUR)),
        ("callers by the minute", series(CALLERS, 2 * HOUR, MINUTE)),
        ("the slowest traces", search("{ }", MONTH, TraceOrder::Slowest)),
        (
            "the slowest of a service",
            search("{ resource.service.name = \"cart\" }", MONTH, TraceOrder::Slowest),
        ),
        ("the slowest of a route", search("{ span.http.route = \"/cart\" }", MONTH, TraceOrder::Slowest)),
    ]
}

/// Queries that scan.
fn scan_questions() -> Vec<(&'static str, SearchQuery)> {
    let hourly = |text| series(text, WEEK, HOUR);

    vec![
        ("by route and pod", hourly("{ } | rate() by (span.http.route, resource.k8s.pod.name)")),
        (
            "p95 of a day by 90 seconds",
            series("{ } | quantile_over_time(duration, .95)", DAY, 3 * MINUTE / 2),
        ),
        ("requests over 500 ms", hourly("{ kind = server && duration > 500ms } | rate()")),
        ("time by statement", hourly("{ } | sum_over_time(duration) by (span.db.query.text)")),
        ("bytes sent", hourly("{ } | sum_over_time(span.http.response.body.size)")),
        ("one customer's p95", hourly("{ span.customer.id = \"c7\" } | quantile_over_time(duration, .95)")),
        ("exception types", hourly("{ status = error } | rate() by (event.exception.type)")),
        ("by root name", hourly("{ nestedSetParent < 0 } | rate() by (rootName)")),
        (
            "Drilldown's comparison",
            series("{ nestedSetParent < 0 } | compare({ status = error }, 10)", WEEK, WEEK),
        ),
        ("self time", hourly("{ } | sum_over_time(span:selfTime) by (resource.service.name)")),
        ("the newest traces", newest("{ }", MONTH)),
        ("the newest long traces", newest("{ traceDuration > 5s }", MONTH)),
        ("a URL by a pattern", newest("{ span.url.path =~ \".*/777\" }", MONTH)),
        ("the slowest traces of half an hour", search("{ }", 30 * MINUTE, TraceOrder::Slowest)),
    ]
}

/// Queries with the hint `sample`, as their attempt with stored samples.
fn estimated_questions(month: &Month) -> Vec<(&'static str, SearchQuery)> {
    let estimate = |text: &str, range| {
        let text = format!("{text} with(sample=true)");
        let search = series(&text, range, HOUR);
        let sampling =
            Sampling::new(SampleHint::Adaptive, parsed(&text).ast(), &search, month.inventory(&search));
        sampling.attempts().iter().find(|attempt| attempt.tier.is_some()).unwrap().search(&search)
    };

    vec![
        ("an estimate by statement", estimate("{ } | sum_over_time(duration) by (span.db.query.text)", WEEK)),
        ("an estimate of self time", estimate("{ } | sum_over_time(span:selfTime)", MONTH)),
        (
            "an estimated comparison",
            estimate("{ nestedSetParent < 0 } | compare({ status = error }, 10)", DAY),
        ),
    ]
}

#[test]
fn the_plans_of_common_questions_are_as_in_their_snapshots() {
    let month = Month::new();

    let mut plans = String::new();
    for (questions, matches) in [
        (rare_questions(), Matches::InOneRowGroup),
        (digest_questions(), Matches::Everywhere),
        (scan_questions(), Matches::Everywhere),
        (estimated_questions(&month), Matches::Everywhere),
    ] {
        for (title, query) in questions {
            let heading = format!("{title}: {}", query.search.query);
            writeln!(
                plans,
                "{}\n{}",
                heading.trim_end_matches([':', ' ']),
                snapshot(&month, &query, matches)
            )
            .unwrap();
        }
    }
    let plans = format!("{}\n", plans.trim_end());

    if std::env::var_os("VIVACE_TEST_WRITE_SNAPSHOTS").is_some() {
        fs::write(SNAPSHOTS, &plans).unwrap();
    }
    let expected = fs::read_to_string(SNAPSHOTS).unwrap();
    for (plan, expected) in plans.split("\n\n").zip(expected.split("\n\n")) {
        assert_eq!(plan, expected, "if that is intended, run the test with VIVACE_TEST_WRITE_SNAPSHOTS=1");
    }
    assert_eq!(plans.len(), expected.len());
}

#[test]
fn each_block_of_the_range_is_in_one_job_also_if_all_digests_are_declined() {
    let month = Month::new();

    for (title, query) in [rare_questions(), digest_questions(), scan_questions()].concat() {
        let planner = month.planner(&query);
        let mut pending = planner.plan().jobs;
        let mut scanned = Vec::new();
        while let Some(work) = pending.pop() {
            if work.reads_digests() {
                pending.extend(planner.follow(&work, FollowUp::Declined).unwrap().jobs);
            } else if !work.is_tentative() {
                scanned.extend(work.blocks().iter().map(|block| block.id));
            }
        }

        let slack = if query.full_traces { month.config.trace_slack } else { Default::default() };
        let mut expected: Vec<_> =
            planner.blocks(&query.blocks.widened(slack)).iter().map(|block| block.id).collect();
        expected.sort_unstable();
        scanned.sort_unstable();
        assert_eq!(scanned, expected, "{title}");
    }
}

#[test]
fn the_gaps_of_rollups_are_scanned_for_their_time_only() {
    let month = Month::new();
    let query = series("{ } | rate()", DAY, HOUR);
    let planner = month.planner(&query);
    let rollups = planner.plan().jobs.into_iter().rfind(|work| matches!(work, Work::Rollups(_))).unwrap();

    let gap = UnixNanos(NOW.0 - 3 * HOUR)..UnixNanos(NOW.0 - 3 * HOUR + MINUTE);
    let plan = planner.follow(&rollups, FollowUp::Gaps(vec![gap.clone()])).unwrap();
    assert_eq!(plan.rejections, [Rejection { path: AccessPath::Rollups, reason: Reason::Gaps }]);

    let [scan] = &plan.jobs[..] else { panic!("{plan:?}") };
    let job = planner.job(scan, 0);
    assert_eq!((job.search.start, job.search.end), (gap.start.0, gap.end.0));
    assert_eq!(job.task.blocks().len(), 1);
}

#[test]
fn during_an_upgrade_each_block_counts_once_by_the_rollups_that_have_the_attributes() {
    let month = Month::during_upgrade();
    let blocks_by_source = |text| {
        let query = series(text, 2 * DAY, HOUR);
        let mut blocks = BTreeMap::new();
        for work in month.planner(&query).plan().jobs {
            let (source, count) = match &work {
                Work::Rollups(read) => (read.section.format.clone(), read.blocks.len()),
                _ => ("scan".to_owned(), work.blocks().len()),
            };
            *blocks.entry(source).or_insert(0) += count;
        }
        Vec::from_iter(blocks)
    };

    // The first step of the range reaches into a third day.
    assert_eq!(blocks_by_source("{ } | rate() by (name)"), [("rollups/1".into(), 9), ("scan".into(), 1)]);
    assert_eq!(
        blocks_by_source("{ } | rate() by (.http.route)"),
        [("rollups/3".into(), 4), ("scan".into(), 6)]
    );
}

#[test]
fn only_the_scans_beside_stored_samples_have_a_rate() {
    let month = Month::new();
    let (_, query) = estimated_questions(&month).pop().unwrap();
    let rate = SampleRate { traces_one_in: 8, row_groups_one_in: 2 };
    let query = Attempt { tier: Some(512), rate: Some(rate), spans_max: Some(1e6), counted_bytes_max: None }
        .search(&query);
    let planner = month.planner(&query);

    let jobs = planner.plan().jobs;
    assert_eq!(count_kinds(&jobs), "2 samples, 1 recent, 1 spans");
    for work in &jobs {
        let Some(Kind::Series(kind)) = planner.job(work, 0).search.kind else { panic!("{work:?}") };
        let is_stored = matches!(work, Work::Samples(_));
        assert_eq!((kind.from_samples, kind.sample), (is_stored, (!is_stored).then_some(rate)));
    }
}

#[test]
fn the_job_of_sampled_full_traces_does_not_change_with_the_clock() {
    let month = Month::new();
    let query = series("{ } | sum_over_time(span:selfTime)", WEEK, HOUR);
    let query = Attempt { tier: Some(512), spans_max: Some(1e6), ..Attempt::default() }.search(&query);
    let planner = month.planner(&query);

    let jobs = planner.plan().jobs;
    let work = jobs.iter().find(|work| matches!(work, Work::Samples(_))).unwrap();
    let Task::Samples(scan) = planner.job(work, 0).task else { panic!("{work:?}") };
    assert_eq!(scan.out_of_range.unwrap().arriving_since, 0);
}

#[test]
fn calls_do_not_answer_a_caller_with_a_mask() {
    let month = Month::new();
    let mask = vivace_traceql::VisibleSpans::parse("{ resource.service.name = \"cart\" }").unwrap();
    let mut query = series("{ } | rate() by (parent.resource.service.name)", WEEK, HOUR);
    query.caller = Caller::new(caller().tenants().to_vec(), Some(mask.into()));

    let plan = month.planner(&query).plan();
    assert_eq!(count_kinds(&plan.jobs), "1 full traces");
    assert_eq!(plan.rejections, [Rejection { path: AccessPath::Calls, reason: Reason::Mask }]);
}

#[test]
fn all_traces_are_scanned_for_the_slowest_only_after_the_times_with_greater_bounds() {
    let month = Month::new();
    let query = search("{ }", MONTH, TraceOrder::Slowest);
    let planner = month.planner(&query);

    let calls = planner.plan().jobs.remove(0);
    let mut jobs = planner.follow(&calls, FollowUp::DurationBounds(duration_bounds())).unwrap().jobs;
    assert_eq!(count_kinds(&jobs), "2 full traces, 2 tentative full traces, 1 tentative calls");

    // A job for one hour still returns the matching spans of all the range.
    assert_eq!(planner.job(&jobs[2], 20).search, planner.job(&calls, 20).search);

    let rest = jobs.pop().unwrap();
    assert_eq!(rest.priority(), Priority::Duration(std::time::Duration::from_secs(1)));
    let plan = planner.follow(&rest, FollowUp::DurationBounds(DurationBounds::default())).unwrap();
    assert_eq!(count_kinds(&plan.jobs), "1 full traces");
}

#[test]
fn whole_hours_that_are_scanned_for_the_slowest_have_a_cost_and_named_traces_have_none() {
    let month = Month::new();
    let query = search("{ }", MONTH, TraceOrder::Slowest);
    let planner = month.planner(&query);

    let calls = planner.plan().jobs.remove(0);
    let jobs = planner.follow(&calls, FollowUp::DurationBounds(duration_bounds())).unwrap().jobs;

    let hours = |spans: fn(&Work, Estimator<'_>) -> f64| -> Vec<f64> {
        jobs.iter().map(|work| (spans(work, planner.estimator()) / 7.2e6).round()).collect()
    };
    assert_eq!(hours(Work::evaluated_spans), [0.0, 1.0, 1.0, 0.0, 0.0]);
    assert_eq!(hours(Work::tentative_spans), [0.0, 0.0, 1.0, 0.0, 0.0]);
}

#[test]
fn subjobs_go_by_their_starts_or_by_their_durations() {
    let month = Month::new();

    for (query, expected) in [
        (series("{ } | rate() by (rootName)", DAY, HOUR), Priority::Start(UnixNanos(90))),
        (
            search("{ }", 30 * MINUTE, TraceOrder::Slowest),
            Priority::Duration(std::time::Duration::from_nanos(80)),
        ),
    ] {
        let planner = month.planner(&query);
        let parent = planner.plan().jobs.remove(0);
        let blocks = vec![ScanBlock { block: Some(block_ref(&parent.blocks()[0])), row_groups: vec![0] }];
        let subjob = Subjob { blocks, start_min: 10, end_max: 90, ..Subjob::default() };

        let plan = planner.follow(&parent, FollowUp::Split(vec![subjob])).unwrap();
        assert_eq!(plan.jobs[0].priority(), expected);
        assert!(matches!(planner.job(&plan.jobs[0], 20).task, Task::Subjob(_)));

        let foreign = FollowUp::Split(vec![Subjob::default()]);
        assert!(planner.follow(&parent, foreign).is_err(), "a subjob must be of a block of its parent");
        assert!(planner.follow(&parent, FollowUp::Gaps(Vec::new())).is_err());
    }
}

#[test]
fn summaries_open_no_block_that_has_an_index() {
    let month = Month::new();
    let query = newest("{ }", MONTH);
    let planner = month.planner(&query);
    let start = UnixNanos(NOW.0 - 10 * DAY - HOUR);

    let work = planner.summaries(&[([7; 16], Extent::new(start, start, true))], Reach::Near);
    let Task::Fetch(fetch) = planner.job(&work, 20).task else { panic!("{work:?}") };
    assert_eq!(fetch.sources.blocks, []);
    assert!(!fetch.out_of_range.unwrap().indexes.is_empty());
}
