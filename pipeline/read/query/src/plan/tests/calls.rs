//! When the hourly count of full traces answers, and how far the scans beside it look.

use jiff::tz::TimeZone;
use vivace_job::TraceSeeds;

use super::*;

const BY_CALLER: &str = "{ } | rate() by (parent.resource.service.name)";

#[test]
fn calls_answer_for_days_that_begin_between_whole_hours() {
    let month = Month::new();

    for zone in ["IST-5:30", "NPT-5:45"] {
        let time_zone = Some(TimeZone::posix(zone).unwrap());
        let request =
            SeriesRequest { step: DAY, time_zone, ..SeriesRequest::new(parsed(BY_CALLER), last(WEEK)) };
        let query = request.plan(&caller(), &Config::default(), Default::default()).unwrap().search;

        let runs = query.runs();
        assert_eq!(runs.len(), 1, "{zone}");
        assert_eq!(count_kinds(&month.planner(&runs[0].query).plan().jobs), "1 calls", "{zone}");
    }
}

#[test]
fn the_cost_of_calls_grows_with_the_hours_and_the_pipelines() {
    let month = Month::new();
    let counted_bytes = |text: &str, range| {
        let query = series(text, range, HOUR);
        let planner = month.planner(&query);
        planner.plan().jobs.iter().map(|work| work.counted_bytes(planner.estimator())).sum::<u64>()
    };

    // Each hour has pages of ten bytes.
    assert_eq!(counted_bytes(BY_CALLER, WEEK) - counted_bytes(BY_CALLER, DAY), 6 * 24 * 10);
    assert_eq!(
        counted_bytes(&format!("({BY_CALLER}) + ({BY_CALLER})"), DAY),
        2 * counted_bytes(BY_CALLER, DAY)
    );
}

#[test]
fn a_search_for_the_slowest_names_no_gaps_if_all_hours_are_counted() {
    let month = Month::new();
    let query = search("{ }", WEEK, TraceOrder::Slowest);
    let planner = month.planner(&query);
    let Work::Calls(read) = planner.plan().jobs.remove(0) else { panic!("it scans") };

    let mut bounds = duration_bounds();
    assert_eq!(planner.after_duration_bounds(&read, bounds.clone()).rejections.len(), 1);

    bounds.times.retain(|time| time.duration_max.is_some());
    assert!(planner.after_duration_bounds(&read, bounds).rejections.is_empty());
}

#[test]
fn calls_answer_for_several_tenants_if_only_one_has_blocks() {
    let month = Month::new();
    let mut query = series(BY_CALLER, WEEK, HOUR);
    query.caller = Caller::new(vec!["idle".parse().unwrap(), caller().tenants()[0].clone()], None);
    let planner = month.planner(&query);

    let Task::Calls(calls) = planner.job(&planner.plan().jobs[0], 0).task else { panic!("it scans") };
    assert!(!calls.days.is_empty());
    assert_eq!(calls.joint_tenants.len(), 2, "the recent data of both is checked");
}

#[test]
fn only_the_scans_beside_calls_give_up_endless_traces() {
    let month = Month::new();
    let row_groups_max = |text: &str| {
        let query = series(text, 30 * MINUTE, MINUTE);
        let planner = month.planner(&query);
        let Task::FullTraces(scan) = planner.job(&planner.plan().jobs[0], 0).task else { panic!("{text}") };
        scan.out_of_range.unwrap().row_groups_max
    };

    assert!(row_groups_max(BY_CALLER).is_some());
    assert_eq!(row_groups_max("{ } | rate() by (rootName)"), None);
}

#[test]
fn a_named_trace_is_looked_for_in_one_index_unless_it_may_outlast_a_day() {
    let month = Month::new();
    let query = search("{ }", MONTH, TraceOrder::Slowest);
    let planner = month.planner(&query);
    let calls = planner.plan().jobs.remove(0);

    let indexes = |duration_max: u64| {
        let mut bounds = duration_bounds();
        bounds.traces[0].duration_max = duration_max;
        let jobs = planner.follow(&calls, FollowUp::DurationBounds(bounds)).unwrap().jobs;

        let Task::FullTraces(scan) = planner.job(&jobs[3], 20).task else { panic!("{jobs:?}") };
        let TraceSeeds::Named(named) = scan.seeds else { panic!("{jobs:?}") };
        assert_eq!(scan.sources.blocks, []);
        named.blocks.unwrap().indexes.len() + scan.out_of_range.unwrap().indexes.len()
    };

    assert_eq!(indexes(9 * SECOND), 1);
    assert_eq!(indexes(DAY), 30);
}

#[test]
fn the_slowest_are_scanned_for_once_older_queriers_have_refused_a_job() {
    let month = Month::new();
    let query = search("{ }", DAY, TraceOrder::Slowest);

    let plan = Planner { may_split: false, ..month.planner(&query) }.plan();
    assert_eq!(count_kinds(&plan.jobs), "1 full traces");
}

#[test]
fn the_hours_before_the_oldest_block_take_one_job_of_a_search_for_the_slowest() {
    let month = Month::new();
    let query = search("{ }", 2 * MONTH, TraceOrder::Slowest);
    let planner = month.planner(&query);
    let Work::Calls(read) = planner.plan().jobs.remove(0) else { panic!("it scans") };

    let jobs_for_gaps = |start: u64| {
        let gap = |hour: u64| BoundedTime {
            start: start + hour * HOUR,
            end: start + (hour + 1) * HOUR,
            duration_max: None,
        };
        let bounds = DurationBounds { times: (0..100).map(gap).collect(), ..DurationBounds::default() };
        planner.after_duration_bounds(&read, bounds).jobs.len()
    };

    // One more job looks for the spans that began before the range.
    assert_eq!(jobs_for_gaps(NOW.0 - 2 * MONTH), 2);
    assert_eq!(jobs_for_gaps(NOW.0 - WEEK), 101, "busy hours stay apart");
}
