//! When counts answer, and what is scanned beside them.

use std::sync::Arc;

use jiff::tz::TimeZone;
use vivace_rollups::Windows;
use vivace_traceql_evaluation::VisibleSpans;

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
        assert_eq!(counted(&month, &runs[0].query).planner().counts.err(), None, "{zone}");
    }
}

/// The minutes before now that each job scans, and its number of blocks.
fn scans(planner: Planner<'_>) -> Vec<(u64, u64, usize)> {
    let minutes_ago = |time: u64| (NOW.0 - time) / MINUTE;
    let works = planner.plan().jobs.into_iter().filter(|work| !matches!(work, Work::LateCheck(_)));
    let jobs = works.map(|work| planner.job(&work, 0));
    jobs.map(|job| (minutes_ago(job.search.start), minutes_ago(job.search.end), job.task.blocks().len()))
        .collect()
}

fn minutes_ago(start: u64, end: u64) -> Range<UnixNanos> {
    UnixNanos(NOW.0 - start * MINUTE)..UnixNanos(NOW.0 - end * MINUTE)
}

#[test]
fn gaps_stale_windows_and_the_tail_are_scanned_for_their_time_only() {
    let mut month = Month::new();
    Arc::make_mut(&mut month.counts.coverage).stale = Windows::covering(&minutes_ago(20, 10));
    let scans_of = |text| {
        let query = series(text, 5 * HOUR, HOUR);
        scans(month.after_counts(&query, |_| FollowUp::Gaps(vec![minutes_ago(350, 349)])).planner())
    };

    assert_eq!(scans_of("{ } | rate()"), [(360, 0, 0), (360, 0, 1), (350, 349, 1), (20, 10, 1)]);
    // Other blocks are within ten minutes of both gaps.
    assert_eq!(scans_of("{ span:request } | rate()"), [(350, 349, 1), (20, 10, 1), (1, 0, 2)]);
}

#[test]
fn stale_windows_without_counts_between_them_take_one_scan() {
    let mut month = Month::new();
    let coverage = Arc::make_mut(&mut month.counts.coverage);
    coverage.stale =
        [90, 75, 60, 20].map(|age| Windows::covering(&minutes_ago(age, age - 5))).into_iter().collect();
    let today = coverage.days.values_mut().next_back().unwrap();
    today.files[0].valid = Windows::covering(&minutes_ago(40, 30));

    let query = series("{ span:request } | rate()", 5 * HOUR, HOUR);
    assert_eq!(scans(counted(&month, &query).planner()), [(90, 55, 1), (20, 15, 1), (1, 0, 2)]);
}

#[test]
fn an_older_answer_leaves_nothing_to_scan() {
    let mut month = Month::new();
    month.counts.as_of = Some(month.counts.coverage.tails[&vivace_model::Partition(0)].complete_until);

    for text in ["{ } | rate()", BY_CALLER] {
        let query = series(text, 15 * MINUTE, MINUTE);
        assert_eq!(count_kinds(&counted(&month, &query).planner().plan().jobs), "", "{text}");
    }
}

#[test]
fn a_declined_day_is_scanned_alone() {
    let month = Month::new();
    let query = series(BY_CALLER, WEEK, HOUR);
    let counted = month.after_counts(&query, |read| {
        if read.time == minutes_ago(2880, 1440) { FollowUp::Declined } else { FollowUp::Gaps(Vec::new()) }
    });
    assert_eq!(scans(counted.planner()), [(2880, 1440, 6), (1, 0, 2)]);
}

#[test]
fn only_roles_of_lagging_windows_may_lag() {
    let mut month = Month::new();
    Arc::make_mut(&mut month.counts.coverage).lagging = Windows::covering(&minutes_ago(50, 45));
    let may_lag = |text, range| counted(&month, &series(text, range, MINUTE)).planner().plan().roles_may_lag;

    assert!(may_lag("{ span:request } | rate()", HOUR));
    assert!(!may_lag("{ span:request } | rate()", 15 * MINUTE));
    assert!(!may_lag("{ kind = server } | rate()", HOUR));
}

#[test]
fn a_mask_rules_out_the_roles_that_it_may_change() {
    let obstacles = |mask| {
        let caller =
            Caller::new(caller().tenants().to_vec(), Some(VisibleSpans::parse(mask).unwrap().into()));
        ["span:peer", "span:request", "span:origin"].map(|role| {
            let request = SeriesRequest::new(parsed(&format!("{{ }} | rate() by ({role})")), last(WEEK));
            request.plan(&caller, &Config::default(), Default::default()).unwrap().search.suits.counts.err()
        })
    };

    assert_eq!(obstacles("{ resource.service.name = `cart` }"), [None, None, Some(Reason::Mask)]);
    assert_eq!(obstacles("{ kind = server }"), [None, Some(Reason::Mask), Some(Reason::Mask)]);
}

#[test]
fn calls_answer_for_several_tenants_if_only_one_has_blocks() {
    let month = Month::new();
    let mut query = series(BY_CALLER, WEEK, HOUR);
    query.caller = Caller::new(vec!["idle".parse().unwrap(), caller().tenants()[0].clone()], None);
    let counted = counted(&month, &query);
    let planner = counted.planner();

    assert_eq!(count_kinds(&counted.first_plan.jobs), "8 counts");
    let Task::Spans(check) = planner.job(&planner.plan().jobs[0], 0).task else { panic!("it scans") };
    assert_eq!(check.joint_tenants.len(), 2, "the recent data of both is checked");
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
