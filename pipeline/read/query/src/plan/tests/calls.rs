//! When the hourly count of full traces answers, and how far the scans beside it look.

use jiff::tz::TimeZone;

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
