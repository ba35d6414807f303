//! What pages of durations tell a search.

use std::ops::Range;

use vivace_model::scan::Condition;
use vivace_model::time_units::HOUR;
use vivace_proto::internal::DurationBounds;

use super::*;

fn trace(number: u8, first_second: u32, seconds: u32) -> SlowTrace {
    let duration = u64::from(seconds) * SECOND / MICROSECOND;
    SlowTrace { id: [number; 16], duration, first_second, last_second: first_second + seconds }
}

/// A page that was resumed once. Each trace has two spans in each of two tuples.
fn page_of(traces: &[SlowTrace]) -> Vec<u8> {
    let mut durations = Durations::default();
    for trace in traces {
        for kind in [1, 2, 1, 2] {
            let tuple = Tuple { texts: [NO_TEXT; TEXTS], kind, status: 0, is_root: false };
            durations.tuples.entry(tuple).or_default().add(trace);
        }
    }
    Durations::decode(&durations.encode().unwrap()).unwrap().encode().unwrap()
}

/// The pages are those of the first hours of 1970.
fn bounds_of(pages: &[Vec<u8>], range: Range<u64>) -> DurationBounds {
    let mut collector = DurationCollector::new(Condition::Always, range, 1);
    for (hour, page) in (0..).zip(pages) {
        assert!(collector.add(&(hour * HOUR..(hour + 1) * HOUR), &[], page));
    }
    collector.finish()
}

/// The number of each trace, and its duration in seconds.
fn named(bounds: &DurationBounds) -> Vec<(u8, u64)> {
    bounds.traces.iter().map(|trace| (trace.trace_id[0], trace.duration_max / SECOND)).collect()
}

#[test]
fn the_slowest_traces_are_stored_once_and_the_rest_has_a_bound() {
    let numbers = (0..101_u32).map(|position| position * 37 % 101);
    let page = page_of(&Vec::from_iter(numbers.map(|number| trace(number as u8, 10, number))));

    let stored: StoredPage = message_page::decode(&page).unwrap();
    assert_eq!(stored.durations.len(), TRACES_MAX);

    let bounds = bounds_of(&[page], 0..HOUR / 2);
    assert_eq!(named(&bounds), Vec::from_iter((93..=100).map(|number| (number, u64::from(number)))));
    assert_eq!(Vec::from_iter(bounds.times.iter().map(|time| time.duration_max)), [Some(92 * SECOND)]);
}

#[test]
fn a_trace_of_several_hours_is_named_once_and_one_outside_the_range_is_not() {
    let pages = [page_of(&[trace(1, 100, 5), trace(2, 10, 20)]), page_of(&[trace(1, 100, 4000)])];
    let bounds = bounds_of(&pages, 60 * SECOND..HOUR);

    assert_eq!(named(&bounds), [(1, 4000)]);
    assert_eq!((bounds.traces[0].start, bounds.traces[0].end), (100 * SECOND, 4101 * SECOND));
    assert_eq!(bounds.times, []);
}

#[test]
fn the_traces_that_a_search_leaves_out_have_a_bound() {
    let of_hour = |hour: u8| page_of(&[trace(hour, u32::from(hour) * 3600, hour.into())]);
    let pages: Vec<_> = (0..200).map(of_hour).collect();
    let bounds = bounds_of(&pages, 0..200 * HOUR);

    assert_eq!(named(&bounds), Vec::from_iter((72..200).map(|number| (number, u64::from(number)))));
    assert_eq!(bounds.rest_max, Some(71 * SECOND));
}

#[test]
fn a_page_that_lacks_a_trace_of_a_tuple_is_invalid() {
    let mut stored: StoredPage = message_page::decode(&page_of(&[trace(1, 0, 1)])).unwrap();
    stored.trace_ids.clear();
    let page = message_page::encode(&stored).unwrap();

    assert!(Durations::decode(&page).is_none());
    assert!(!DurationCollector::new(Condition::Always, 0..HOUR, 1).add(&(0..HOUR), &[], &page));
}
