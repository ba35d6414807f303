//! What rankings tell a search.

use std::ops::Range;
use std::sync::Arc;

use prost::Message;
use vivace_model::Partition;
use vivace_model::time_units::{HOUR, MINUTE, SECOND};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{DurationBounds, Search, TracesKind};
use vivace_traceql_evaluation::{CompiledQuery, LabelKey, ScanPlan};
use vivace_traceql_syntax::parse;

use super::page::{SlowTrace, StoredRanking, StoredRow};
use super::ranking::{Ranking, TRACES_MAX, TUPLES_MAX};
use super::*;
use crate::dictionary::{Dictionary, UNKNOWN};
use crate::reading::PageCollector;
use crate::times::Times;

fn trace(number: u8, first_second: u32, seconds: u32) -> SlowTrace {
    let duration = u64::from(seconds) * SECOND;
    SlowTrace {
        id: [number; 16],
        duration,
        first_second,
        last_second: first_second + seconds,
        partition: Some(Partition(3)),
    }
}

/// Adds a span whose operation and flags are unknown.
fn add(ranking: &mut Ranking, service: &str, name: &str, trace: SlowTrace) {
    let mut dictionary = Dictionary::default();
    let [resource, name] = [service, name].map(|value| dictionary.add([Some(LabelKey::Text(value.into()))]));

    let mut stored = StoredRanking::default();
    stored.entries.extend(dictionary.entries().map(bytes::Bytes::copy_from_slice));
    stored.push_trace(&trace);
    stored.push_row(&StoredRow { tuple: [resource, UNKNOWN, name, UNKNOWN], positions: &[0], rest: None });
    ranking.merge(&stored);
}

/// The sum of several parts. Each trace has two spans in each of two tuples.
fn ranking_of(traces: &[SlowTrace]) -> Ranking {
    let mut sum = Ranking::default();
    for traces in traces.chunks(40) {
        let mut part = Ranking::default();
        for trace in traces {
            for name in ["get", "put", "get", "put"] {
                add(&mut part, "shop", name, *trace);
            }
        }
        sum.merge(&StoredRanking::parse(part.encode()).unwrap());
    }
    sum
}

/// Traces that last as many seconds as their number says, from 0 to 100, in no order.
fn hundred() -> Ranking {
    let numbers = (0..101_u32).map(|position| position * 37 % 101);
    ranking_of(&Vec::from_iter(numbers.map(|number| trace(number as u8, 10, number))))
}

/// The rankings are those of the first hours of 1970.
fn collect(query: &str, limit: u32, range: Range<u64>, rankings: &[Ranking]) -> SlowestCollector {
    let kind = Some(Kind::SlowestTraces(TracesKind { limit, spans_max: 1 }));
    let search =
        Search { query: query.into(), start: range.start, end: range.end, kind, ..Search::default() };

    let mut collector = SlowestCollector::new(&Arc::new(ScanPlan::new(&search).unwrap()), &[]).unwrap();
    for (hour, ranking) in (0..).zip(rankings) {
        collector
            .add_period(&(hour * HOUR..(hour + 1) * HOUR), &StoredRanking::parse(ranking.encode()).unwrap());
    }
    collector
}

fn bounds_of(query: &str, range: Range<u64>, rankings: &[Ranking]) -> DurationBounds {
    collect(query, 1, range, rankings).finish(&Times::default())
}

/// The number of each trace, and its duration in seconds.
fn named(bounds: &DurationBounds) -> Vec<(u8, u64)> {
    bounds.traces.iter().map(|trace| (trace.trace_id[0], trace.duration_max / SECOND)).collect()
}

#[test]
fn the_slowest_traces_are_named_and_the_rest_has_a_bound_near_the_range() {
    let bounds = bounds_of("{ }", 0..HOUR / 2, &[hundred()]);
    assert_eq!(named(&bounds), Vec::from_iter((77..=100).map(|number| (number, u64::from(number)))));

    let times = Vec::from_iter(bounds.times.iter().map(|time| (time.start, time.end, time.duration_max)));
    assert_eq!(times, [(0, HOUR / 2 + 76 * SECOND, Some(76 * SECOND))]);

    assert_eq!(bounds_of("{ }", HOUR + 2 * MINUTE..2 * HOUR, &[hundred()]), DurationBounds::default());
}

#[test]
fn shorter_periods_are_read_only_if_a_long_one_names_too_few_traces() {
    assert!(!collect("{ }", TRACES_MAX as u32, 0..HOUR, &[hundred()]).refine());

    let mut collector = collect("{ }", TRACES_MAX as u32 + 1, 0..HOUR, &[hundred()]);
    assert!(collector.refine());
    assert_eq!(
        [0..HOUR, 0..5 * MINUTE, HOUR..2 * HOUR].map(|time| collector.can_use(&time)),
        [false, true, true]
    );
}

#[test]
fn a_trace_of_several_hours_is_named_once_and_one_outside_the_range_is_not() {
    let hours = [ranking_of(&[trace(1, 100, 5), trace(2, 10, 20)]), ranking_of(&[trace(1, 100, 4000)])];
    let bounds = bounds_of("{ }", MINUTE..HOUR, &hours);

    assert_eq!(named(&bounds), [(1, 4000)]);
    assert_eq!((bounds.traces[0].start, bounds.traces[0].end), (100 * SECOND, 4101 * SECOND));
    assert_eq!(bounds.times, []);
}

#[test]
fn a_trace_names_its_partition_unless_it_is_in_several() {
    let moved = SlowTrace { partition: Some(Partition(0)), ..trace(2, 0, 1) };
    let bounds = bounds_of("{ }", 0..HOUR, &[ranking_of(&[trace(1, 0, 1), trace(2, 0, 2), moved])]);

    assert_eq!(Vec::from_iter(bounds.traces.iter().map(|trace| trace.partition)), [Some(3), None]);
}

#[test]
fn the_traces_that_a_search_leaves_out_have_a_bound() {
    let hours = (0..200).map(|hour: u8| ranking_of(&[trace(hour, u32::from(hour) * 3600, hour.into())]));
    let bounds = bounds_of("{ }", 0..200 * HOUR, &Vec::from_iter(hours));

    assert_eq!(named(&bounds), Vec::from_iter((72..200).map(|number| (number, u64::from(number)))));
    assert_eq!(bounds.rest_max, Some(71 * SECOND));
}

#[test]
fn only_known_values_rule_a_trace_out() {
    for (query, is_known, is_named) in [
        (r#"{ name = "get" && nestedSetParent < 0 && span:request }"#, true, true),
        (r#"{ name =~ "x.*" } || { resource.service.name != "shop" }"#, true, false),
        (r#"{ name = "other" && span.user = 7 }"#, false, false),
        (r#"{ name = "other" || span.user = nil }"#, false, true),
        (r#"{ name = "other" } | count() > 1"#, false, false),
        (r#"{ name = "other" } !> { }"#, false, true),
        (r#"{ parent.resource.service.name = "other" }"#, false, true),
        ("{ nestedSetParent = 3 }", false, true),
    ] {
        let kind = Kind::SlowestTraces(TracesKind::default());
        assert_eq!(
            knows_filter(&CompiledQuery::compile(&parse(query).unwrap(), &kind).unwrap()),
            is_known,
            "{query}"
        );

        let bounds = bounds_of(query, 0..HOUR, &[ranking_of(&[trace(1, 0, 1)])]);
        assert_eq!(bounds.traces.len(), usize::from(is_named), "{query}");
    }
}

#[test]
fn ids_in_the_names_of_one_service_make_only_its_own_names_unknown() {
    let mut ranking = ranking_of(&[trace(1, 0, 1)]);
    for id in 1..TUPLES_MAX {
        add(&mut ranking, "proxy", &format!("GET /{id}"), trace(2, 0, 2));
    }

    assert_eq!(StoredRanking::parse(ranking.encode()).unwrap().rows().count(), 3);
    assert_eq!(named(&bounds_of(r#"{ name = "GET /7" }"#, 0..HOUR, &[ranking])), [(2, 2)]);
}

#[test]
fn a_ranking_that_lacks_a_trace_of_a_tuple_is_invalid() {
    let mut stored = StoredRanking::parse(ranking_of(&[trace(1, 0, 1)]).encode()).unwrap();
    stored.push_row(&StoredRow { tuple: [UNKNOWN; 4], positions: &[1], rest: None });

    assert!(StoredRanking::parse(stored.encode_to_vec().into()).is_none());
}
