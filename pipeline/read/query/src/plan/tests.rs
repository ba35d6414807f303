//! The plans of common questions, on a fixed ledger. `VIVACE_TEST_WRITE_SNAPSHOTS=1` writes `tests/plans.txt` again.

mod month;
mod rollups;
mod slowest;

use std::fmt::Write;
use std::fs;

use vivace_job::Task;
use vivace_model::reach::{Extent, Reach};
use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_proto::internal::{
    BoundedTime, BoundedTrace, DurationBounds, RemainingRowGroups, SampleRate, ScanBlock, Subjob,
};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::Attribute;
use vivace_traceql_syntax::parse_lenient_filter;

use self::month::{AfterCounts, DAY, Month, NOW, caller};
use super::references::block_ref;
use super::*;
use crate::plan_report::Findings;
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

/// One trace is named, and an earlier hour may have the next slowest.
fn duration_bounds() -> DurationBounds {
    let hour = |start, duration_max| BoundedTime { start, end: start + HOUR, duration_max };
    let times = vec![hour(NOW.0 - 9 * HOUR, Some(8 * SECOND))];

    let start = NOW.0 - 2 * HOUR;
    let trace = BoundedTrace {
        trace_id: vec![7; 16],
        start,
        end: start + 10 * SECOND,
        duration_max: 9 * SECOND,
        partition: Some(0),
    };
    DurationBounds { times, traces: vec![trace], rest_max: Some(SECOND) }
}

/// What a querier answers to a job of digests that are in order.
fn follow_up(work: &Work, matches: Matches) -> Option<FollowUp> {
    match work {
        Work::Lookup(lookup) => Some(looked_up(lookup, matches)),
        Work::Samples(_) => Some(FollowUp::Gaps(Vec::new())),
        _ => None,
    }
}

/// A query whose counts have no gaps. The last day has these bounds of durations.
fn counted_with<'a>(month: &'a Month, query: &'a SearchQuery, bounds: &DurationBounds) -> AfterCounts<'a> {
    month.after_counts(query, |read| match query.trace_order() {
        Some(_) if read.time.end == NOW => FollowUp::DurationBounds(bounds.clone()),
        Some(_) => FollowUp::DurationBounds(DurationBounds::default()),
        None => FollowUp::Gaps(Vec::new()),
    })
}

fn counted<'a>(month: &'a Month, query: &'a SearchQuery) -> AfterCounts<'a> {
    counted_with(month, query, &duration_bounds())
}

fn kind_of(work: &Work) -> String {
    let name = match work {
        Work::Recent { .. } => "recent",
        Work::Spans(_) => "spans",
        Work::FullTraces(_) => "full traces",
        Work::Subjob(_) => "subjob",
        Work::Rollups(_) => "counts",
        Work::LateCheck(_) => "late check",
        Work::Deferred(_) => "rest",
        Work::Samples(_) => "samples",
        Work::Lookup(lookup) => return format!("lookup in {}", lookup.path.code()),
        Work::Draw { .. } => "draw",
        Work::Fetch { .. } => "fetch",
        Work::Summaries(_) => "summaries",
    };
    if work.is_tentative() { format!("tentative {name}") } else { name.into() }
}

/// Such as `1 recent, 7 spans`.
fn count_kinds(jobs: &[Work]) -> String {
    let kinds: Vec<_> = jobs.iter().map(kind_of).collect();
    let runs = kinds.chunk_by(|kind, next| kind == next).map(|run| format!("{} {}", run.len(), run[0]));
    runs.collect::<Vec<_>>().join(", ")
}

/// The jobs of a query, those that follow, and what users are told.
fn snapshot(month: &Month, query: &SearchQuery, matches: Matches) -> String {
    let counted = counted(month, query);
    let planner = counted.planner();
    let mut plan = planner.plan();
    plan.jobs.splice(..0, counted.first_plan.jobs.clone());

    let mut findings =
        Findings { stops_early: query.trace_order(), may_skip: query.may_skip, ..Findings::default() };
    findings.usage.add_plan(planner.estimator(), &plan, None);
    findings.tentative_spans = planner.tentative_amount(&plan).spans;

    let mut later_jobs = Vec::new();
    for work in &plan.jobs {
        let Some(follow_up) = follow_up(work, matches) else { continue };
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

    let services =
        "{ span:request } | quantile_over_time(duration, .5) by (resource.service.name, span:outcome)";
    let map = "{ } | quantile_over_time(duration, .5) by (parent.resource.service.name, resource.service.name, kind)";
    let mut error_groups = hourly("{ span:origin } | count_over_time() by (resource.service.name, name)");
    error_groups.accept_errors();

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
        ("self time", hourly("{ } | sum_over_time(span:selfTime) by (resource.service.name)")),
        ("the slowest traces of three hours", search("{ }", 3 * HOUR, TraceOrder::Slowest)),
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
            series("{ } | quantile_over_time(duration, .95) by (name)", DAY, 3 * MINUTE / 2),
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
        ("the longest self time", hourly("{ } | max_over_time(span:selfTime)")),
        ("the newest traces", newest("{ }", MONTH)),
        ("the newest long traces", newest("{ traceDuration > 5s }", MONTH)),
        ("a URL by a pattern", newest("{ span.url.path =~ \".*/777\" }", MONTH)),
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
        let declined = month.after_counts(&query, |_| FollowUp::Declined);
        let planner = declined.planner();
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
fn only_the_scans_beside_stored_samples_have_a_rate() {
    let month = Month::new();
    let (_, query) = estimated_questions(&month).pop().unwrap();
    let rate = SampleRate { traces_one_in: 8, row_groups_one_in: 2 };
    let query = Attempt { tier: Some(512), rate: Some(rate), spans_max: Some(1e6), needs_counts: false }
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
