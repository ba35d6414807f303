//! Estimates from partial series, with values calculated by hand.

use vivace_model::UnixNanos;
use vivace_proto::internal::{Moments, PartialSeries};
use vivace_traceql_syntax::ast::Body;
use vivace_traceql_syntax::parse;
use xxhash_rust::xxh3::xxh3_64;

use super::{GRID, counted, found, text};
use crate::{
    Extent, FinishOptions, Finished, LargeTraces, Omissions, OrdinaryTraces, Series, SeriesMerger, Support,
    service_bit,
};

const ONE_IN: u64 = 64;

/// A series of a sample, with so many traces of one span in each of these intervals.
fn sampled(pipeline: u32, route: &str, traces: &[(u32, u64)]) -> PartialSeries {
    let counts: Vec<_> = traces.iter().map(|(interval, traces)| (*interval, traces * ONE_IN)).collect();
    let moments = counts
        .iter()
        .map(|(_, count)| Moments { count_variance: (count * (ONE_IN - 1)) as f64, ..Moments::default() });
    PartialSeries { moments: moments.collect(), ..counted(pipeline, &[text("span.route", route)], &counts) }
}

fn estimated(query: &str, series: impl IntoIterator<Item = PartialSeries>) -> Finished {
    estimated_without(&Omissions::default(), query, series)
}

fn estimated_without(
    omissions: &Omissions,
    query: &str,
    series: impl IntoIterator<Item = PartialSeries>,
) -> Finished {
    let Body::Metrics(body) = parse(query).unwrap().body else { panic!("{query} is no metrics query") };
    let mut merger = SeriesMerger::new(&body, GRID, FinishOptions::default());
    merger.add(found(series)).unwrap();
    merger.estimate(ONE_IN, omissions);
    merger.finish().unwrap()
}

/// The value and the support of each point; none where it is left out.
fn points(series: &Series) -> Vec<Option<(f64, Support)>> {
    let points = series.samples.iter().zip(&series.margins);
    points.map(|(value, margin)| (!value.is_nan()).then_some((*value, margin.support))).collect()
}

#[test]
fn a_point_of_few_traces_is_marked_and_one_of_none_is_left_out() {
    let finished =
        estimated("{ } | count_over_time() by (span.route)", [sampled(0, "a", &[(0, 2500), (2, 1)])]);
    let series = &finished.series[0];
    assert_eq!(points(series), [Some((160_000.0, Support::Enough)), None, Some((64.0, Support::Few)), None]);

    let single = series.margins[2];
    assert_eq!((single.low, single.high.round()), (1.0, 359.0));

    let accuracy = finished.accuracy.unwrap();
    assert_eq!(((100.0 * accuracy.margin.unwrap()).round(), accuracy.too_few), (4.0, 0.5));
}

#[test]
fn a_sample_without_a_match_gives_no_zero() {
    let finished = estimated("{ } | rate()", []);
    assert_eq!(finished.series, []);
    assert!(!finished.accuracy.unwrap().has_matches);
}

#[test]
fn exact_parts_add_to_the_value_and_not_to_the_margin() {
    let query = "{ } | count_over_time() by (span.route)";
    let exact = counted(0, &[text("span.route", "a")], &[(0, 1_000_000)]);
    let alone = estimated(query, [sampled(0, "a", &[(0, 2500)])]).series[0].margins[0];
    let mixed = estimated(query, [exact, sampled(0, "a", &[(0, 2500)])]).series[0].margins[0];

    assert_eq!((mixed.low - alone.low).round(), 1e6);
    assert_eq!((mixed.high - alone.high).round(), 1e6);
}

#[test]
fn points_that_rollups_have_counted_stay_exact_beside_sampled_ones() {
    let counted_until = Some(UnixNanos(GRID.start + 3 * GRID.step + 1));
    let omissions = Omissions { counted_until, ..Omissions::default() };

    // A gap of the rollups was sampled, too.
    let series = [counted(0, &[text("span.route", "a")], &[(0, 3)]), sampled(0, "a", &[(2, 1)])];
    let finished = estimated_without(&omissions, "{ } | count_over_time() by (span.route)", series);

    assert_eq!(
        points(&finished.series[0]),
        [Some((3.0, Support::Enough)), Some((0.0, Support::Enough)), Some((64.0, Support::Few)), None]
    );
}

#[test]
fn a_missing_point_counts_in_a_sum_but_gives_no_ratio() {
    let sides = || [sampled(0, "a", &[(0, 1)]), sampled(1, "a", &[(0, 100), (1, 100)])];
    let count = "({ } | count_over_time() by (span.route))";

    let sum = estimated(&format!("{count} + {count}"), sides());
    assert_eq!(
        points(&sum.series[0]),
        [Some((6464.0, Support::Enough)), Some((6400.0, Support::Enough)), None, None]
    );

    let ratio = estimated(&format!("{count} / {count} * 100"), sides());
    assert_eq!(points(&ratio.series[0]), [Some((1.0, Support::Few)), None, None, None]);
    assert_eq!(ratio.series[0].margins[0].high.round(), 7.0);
}

#[test]
fn second_stages_keep_margins_and_choose_no_missing_point() {
    let series = [sampled(0, "a", &[(0, 100), (1, 100)]), sampled(0, "b", &[(0, 20)])];
    let all = estimated("{ } | count_over_time() by (span.route)", series.clone());
    let least = estimated("{ } | count_over_time() by (span.route) | bottomk(1)", series);

    assert_eq!(points(&least.series[0]), [None, Some((6400.0, Support::Enough)), None, None]);
    assert_eq!(least.series[1].margins[0], all.series[1].margins[0]);
}

#[test]
fn a_maximum_has_only_a_lower_bound() {
    let series = PartialSeries { values: vec![2e9], ..sampled(0, "a", &[(0, 100)]) };
    let finished = estimated("{ } | max_over_time(duration) by (span.route)", [series]);

    let margin = finished.series[0].margins[0];
    assert_eq!((margin.low, margin.high), (2.0, f64::INFINITY));
    let accuracy = finished.accuracy.unwrap();
    assert_eq!((accuracy.margin, accuracy.has_only_bounds), (None, true));
}

#[test]
fn an_unknown_variance_gives_no_upper_bound() {
    let unknown = Moments {
        count_variance: f64::INFINITY,
        value_variance: f64::INFINITY,
        covariance: f64::INFINITY,
        extrapolated: 0.0,
    };
    let series = PartialSeries { values: vec![2e9], moments: vec![unknown], ..sampled(0, "a", &[(0, 100)]) };

    for function in ["rate()", "sum_over_time(duration)", "avg_over_time(duration)"] {
        let finished = estimated(&format!("{{ }} | {function} by (span.route)"), [series.clone()]);
        let margin = finished.series[0].margins[0];
        assert_eq!((margin.high, margin.support), (f64::INFINITY, Support::Few), "{function}");
    }
}

#[test]
fn the_weight_of_a_span_follows_from_the_traces_that_were_read() {
    let weight_of = |partial: PartialSeries| {
        let finished = estimated("{ } | count_over_time() by (span.route)", [partial]);
        let series = &finished.series[0];
        series.margins[0].span_weight(series.samples[0], ONE_IN as f64).round()
    };

    assert_eq!(weight_of(counted(0, &[text("span.route", "a")], &[(0, 100)])), 1.0);
    assert_eq!(weight_of(sampled(0, "a", &[(0, 100)])), 64.0);
    assert_eq!(weight_of(sampled(0, "a", &[(0, 1)])), 64.0);
}

#[test]
fn failed_and_slow_spans_that_stand_for_themselves_are_enough() {
    let first_point = |filter: &str, spans: u64| {
        let query = format!("{{ {filter} }} | count_over_time() by (span.route)");
        let series = counted(0, &[text("span.route", "a")], &[(0, spans)]);
        points(&estimated(&query, [series]).series[0])[0].unwrap()
    };

    for filter in ["status = error", "kind = server && status = error", "duration > 2s"] {
        assert_eq!(first_point(filter, 100), (100.0, Support::Enough), "{filter}");
        assert_eq!(first_point(filter, 3), (3.0, Support::Few), "{filter}");
    }

    // The sample may lack usual traces of these.
    for filter in ["", "kind = server || status = error", "duration > 1ms"] {
        assert_eq!(first_point(filter, 100), (100.0, Support::Few), "{filter}");
    }
}

#[test]
fn rare_traces_alone_give_no_mean_and_no_quantile_unless_the_query_asks_for_them() {
    let rare = PartialSeries { values: vec![2e9], ..counted(0, &[text("span.route", "a")], &[(0, 1)]) };
    let series_count = |filter: &str, function: &str| {
        let query = format!("{{ {filter} }} | {function} by (span.route)");
        let Body::Metrics(body) = parse(&query).unwrap().body else { panic!("{query} is no metrics query") };

        let mut merger =
            SeriesMerger::new(&body, GRID, FinishOptions { sketches: true, ..FinishOptions::default() });
        merger.add(found([rare.clone()])).unwrap();
        merger.estimate(ONE_IN, &Omissions::default());
        merger.finish().unwrap().series.len()
    };

    for function in ["avg_over_time(duration)", "quantile_over_time(duration, 0.5)"] {
        assert_eq!(series_count("", function), 0, "{function}");
        assert_eq!(series_count("status = error", function), 1, "{function}");
    }
}

#[test]
fn the_spans_in_sketches_count_as_matches_of_a_sample() {
    let query = "{ } | quantile_over_time(duration, 0.95) by (span.route)";
    let Body::Metrics(body) = parse(query).unwrap().body else { panic!("{query} is no metrics query") };

    let options = FinishOptions { sketches: true, ..FinishOptions::default() };
    let mut merger = SeriesMerger::new(&body, GRID, options);
    merger.add(found([PartialSeries { values: vec![2e9], ..sampled(0, "a", &[(0, 300)]) }])).unwrap();

    assert_eq!((merger.counted_spans(), merger.sampled_spans_max(ONE_IN)), (300 * ONE_IN, 300));
}

#[test]
fn among_points_of_few_traces_only_a_clear_burst_has_enough() {
    let support_of_peak = |traces: u64| {
        let series = [sampled(0, "a", &[(0, 5), (1, traces), (2, 6), (3, 4)])];
        estimated("{ } | count_over_time() by (span.route)", series).series[0].margins[1].support
    };
    assert_eq!([13, 25].map(support_of_peak), [Support::Few, Support::Enough]);
}

#[test]
fn a_point_of_few_traces_does_not_win_by_chance() {
    let series =
        [sampled(0, "a", &[(0, 9)]), counted(0, &[text("span.route", "b")], &[(0, 500), (1, 50_000)])];
    let top = estimated("{ } | count_over_time() by (span.route) | topk(1)", series);

    assert_eq!(top.series.len(), 1);
    assert_eq!(top.series[0].samples[0], 500.0);
}

/// The upper bound of a hundred spans that stand for themselves.
fn high_of_hundred(omissions: &Omissions, filter: &str) -> f64 {
    let query = format!("{{ {filter} }} | count_over_time() by (span.route)");
    let series = counted(0, &[text("span.route", "a")], &[(0, 100)]);
    estimated_without(omissions, &query, [series]).series[0].margins[0].high.round()
}

#[test]
fn failed_and_slow_spans_that_a_sample_has_completely_have_no_margin() {
    let ordinary = OrdinaryTraces {
        failed_spans: 5000,
        failed_services: service_bit(xxh3_64(b"mail")),
        longest_nanos: 1_500_000_000,
    };
    let omissions = Omissions { ordinary: Some(ordinary), ..Omissions::default() };

    for complete in ["duration > 2s", "status = error && span.a = 1 && resource.service.name = `shop`"] {
        assert_eq!(high_of_hundred(&omissions, complete), 100.0, "{complete}");
        assert_eq!(high_of_hundred(&Omissions::default(), complete), 342.0, "{complete}");
    }

    for incomplete in [
        "duration > 1s",
        "span:origin && resource.service.name = `shop`",
        "traceDuration > 2s",
        "parent.duration > 2s",
        "status = error && resource.service.name = `mail`",
        "status = error || resource.service.name = `shop`",
    ] {
        assert_eq!(high_of_hundred(&omissions, incomplete), 342.0, "{incomplete}");
    }
}

#[test]
fn a_margin_allows_for_those_spans_of_a_large_trace_that_may_match_unless_that_reveals_hidden_ones() {
    let extent = |spans| Extent::of_trace(spans, 4e9);
    let oversized = LargeTraces {
        all: extent(40_000.0),
        failed: extent(400.0),
        served: extent(40.0),
        roots: extent(4.0),
    };
    let allowance = |filter: &str, is_masked: bool| {
        let omissions = Omissions { oversized, is_masked, ..Omissions::default() };
        high_of_hundred(&omissions, filter) - high_of_hundred(&Omissions::default(), filter)
    };

    // The trace is in one of four intervals.
    let filters = ["", "status = error", "kind = server", "nestedSetParent < 0", "duration > 1s"];
    assert_eq!(filters.map(|filter| allowance(filter, false)), [70_000.0, 700.0, 70.0, 7.0, 7.0]);
    assert_eq!(filters.map(|filter| allowance(filter, true)), [70_000.0, 70_000.0, 70_000.0, 7.0, 70_000.0]);

    let roles = ["span:origin", "span:outcome = `failed`", "span:request", "!span:request"];
    assert_eq!(roles.map(|filter| allowance(filter, false)), [700.0, 700.0, 77.0, 70_000.0]);
}

#[test]
fn means_quantiles_and_quotients_are_ratios_whose_doubtful_points_can_be_dropped() {
    let has_ratios = |query: &str| estimated(query, []).has_ratios;
    for ratio in ["{ } | avg_over_time(duration) | topk(1)", "({ } | rate()) / ({ } | rate()) * 100"] {
        assert!(has_ratios(ratio), "{ratio}");
    }
    for total in ["({ } | rate()) / 60", "{ } | histogram_over_time(duration)", "{ } | compare({ })"] {
        assert!(!has_ratios(total), "{total}");
    }

    let series = [sampled(0, "a", &[(0, 100), (1, 1)]), sampled(0, "b", &[(0, 1)])];
    let mut finished = estimated("{ } | count_over_time() by (span.route)", series);
    finished.drop_doubtful();

    let [series] = &finished.series[..] else { panic!("{finished:?}") };
    assert_eq!(points(series), [Some((6400.0, Support::Enough)), None, None, None]);
}

#[test]
fn errors_in_large_traces_do_not_vanish_without_notice() {
    let lacks_rare_spans = |filter: &str, failed_spans: f64| {
        let large = LargeTraces {
            all: Extent::of_trace(2000.0, 4e9),
            failed: Extent::of_trace(failed_spans, 4e9),
            ..LargeTraces::default()
        };
        let query = format!("{{ {filter} }} | count_over_time() by (span.route)");
        let Body::Metrics(body) = parse(&query).unwrap().body else { panic!("{query} is no metrics query") };

        let mut merger = SeriesMerger::new(&body, GRID, FinishOptions::default());
        merger.add(found([counted(0, &[text("span.route", "a")], &[(0, 500)])])).unwrap();
        merger.lacks_rare_spans(ONE_IN, &Omissions { large, ..Omissions::default() })
    };

    assert!(lacks_rare_spans("status = error", 12.0));
    assert!(!lacks_rare_spans("status = error", 1.0));
    assert!(!lacks_rare_spans("", 12.0));
}

#[test]
fn the_hint_for_estimates_joins_others_and_yields_to_that_of_the_user() {
    let with = |hints: &str| parse(&format!("{{ }} | rate() {hints}")).unwrap();

    for (written, expected) in [
        ("", "with(sample=true)"),
        ("with(exemplars=1)", "with(exemplars=1, sample=true)"),
        ("with(sample=false)", "with(sample=false)"),
        ("with(trace_sample=0.1)", "with(trace_sample=0.1)"),
    ] {
        let mut query = with(written);
        query.allow_estimates();
        assert_eq!(query, with(expected));
    }
}
