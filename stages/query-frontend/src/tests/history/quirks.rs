//! With the stand-in for Tempo 3.1, an answer is that of a Vivace with all spans, or it says that it is partial.

use std::ops::Range;

use vivace_proto::otlp::trace::Span;
use vivace_testkit::{array_value, attribute};

use super::stand_in::tempo;
use super::{ALL, NEW, OLD, Old, UNTIL, answer, filled_with, path, span};
use crate::Config;
use crate::tests::fixture::{Fixture, Options, PARTIAL};

const GAP: &str = "x-vivace-history-gap";
const INSTANT: &str = "/api/metrics/query";
/// No span starts on the edge of such a step.
const STEPS: &str = "/api/metrics/query_range?step=601001ms";

/// A third of them has a price and is sampled, and the first hundred have a list.
fn spans(numbers: Range<u64>) -> Vec<Span> {
    let rich = |number: u64| {
        let mut span = span(number);
        span.attributes.push(attribute("http.route", format!("/{}", number / 100)));
        if number.is_multiple_of(3) {
            span.attributes.push(attribute("price", (number % 8) as f64 * 2.5));
            span.trace_state = "ot=th:c".into();
        }
        span.attributes.extend((number < 100).then(|| attribute("list", array_value([1, 1]))));
        span
    };
    numbers.map(rich).collect()
}

struct Move {
    all: Fixture,
    new: Fixture,
    _tempo: Old,
}

impl Move {
    /// The stand-in's limit of time ranges is lower than the setting.
    async fn new(version: &str, config: Config) -> Self {
        let old = Old::serve(tempo(version, spans(OLD)).await).await;
        let Config { history_url, history_until, .. } = old.config(UNTIL);
        let all = filled_with(spans(ALL), Options { config: config.clone(), ..Options::default() }).await;
        let config = Config { history_url, history_until, ..config };
        Self {
            all,
            new: filled_with(spans(NEW), Options { config, ..Options::default() }).await,
            _tempo: old,
        }
    }

    async fn assert_exact(&self, route: &str, query: &str, time: Range<i64>) {
        let path = path(route, query, time);
        let expected = answer(&self.all, &path).await;
        assert!(expected.to_string().contains("[{"), "{query} finds nothing: {expected}");
        assert_eq!(answer(&self.new, &path).await, expected, "{query}: {path}");
    }
}

#[tokio::test]
async fn sums_and_extremes_of_any_number_are_exact() {
    let moved = Move::new("", Config::default()).await;
    for query in [
        "{ } | sum_over_time(span.price)",
        "{ } | sum_over_time(span.size)",
        "{ } | avg_over_time(span.price) by(span.size)",
        "{ } | min_over_time(span.size)",
        "{ } | max_over_time(trace:duration)",
        "{ } | histogram_over_time(trace:duration)",
        "{ } | sum_over_time(duration)",
    ] {
        moved.assert_exact(INSTANT, query, 0..6000).await;
        moved.assert_exact(STEPS, query, 0..6000).await;
    }
}

#[tokio::test]
async fn conditions_find_numbers_of_both_types() {
    let moved = Move::new("3.1.0", Config::default()).await;
    for filter in [
        "{ span.price > 10 }",
        "{ span.price = 10 && span.size != 2.5 }",
        "{ span.size >= 2.5 && span.size < 7.0 }",
        "{ span.size < -0.5 }",
        "{ 2 <= span.size }",
        "{ span.price > 1 } > { span.size = 3.0 }",
    ] {
        moved.assert_exact(INSTANT, &format!("{filter} | count_over_time()"), 1000..3000).await;
        moved.assert_exact("/api/search", filter, 1000..3000).await;
    }
    moved.assert_exact("/api/v2/search/tag/name/values", "{ span.price > 10 }", 0..6000).await;
}

#[tokio::test]
async fn comparisons_and_facets_count_each_span_once() {
    let moved = Move::new("3.1.0", Config::default()).await;
    for filter in ["{ status = error }", r#"{ name =~ "step.*" && span.price > 1 }"#] {
        moved.assert_exact(INSTANT, &format!("{filter} | compare({{ span.size > 2.5 }})"), 1000..3000).await;
        moved.assert_exact("/api/search/facets", filter, 1000..1200).await;
    }
}

#[tokio::test]
async fn searches_keep_to_their_time_and_dedicated_columns_have_values() {
    let moved = Move::new("3.1.0", Config::default()).await;
    // A trace starts every 40 seconds.
    for time in [1000..1200, 1015..1215] {
        moved.assert_exact("/api/search?limit=3", "{ }", time.clone()).await;
        moved.assert_exact("/api/search", "{ status = error }", time.clone()).await;
        moved.assert_exact("/api/search", "{ } | count() > 3", time).await;
    }
    moved.assert_exact("/api/v2/search/tag/span.http.route/values", "", 0..6000).await;
}

#[tokio::test]
async fn series_join_under_both_names_of_labels_and_with_weights() {
    for tempo_labels in [false, true] {
        let moved = Move::new("3.1.0", Config { tempo_labels, ..Config::default() }).await;
        for function in
            ["rate()", "avg_over_time(span.size)", "sum_over_time(span.price)", "max_over_time(duration)"]
        {
            for hint in ["", " with(extrapolate=true)"] {
                let query = format!("{{ }} | {function} by(span:status, trace:rootService){hint}");
                moved.assert_exact(STEPS, &query, 2000..5000).await;
            }
        }
    }
    let older = Move::new("3.0.0", Config::default()).await;
    let found = answer(&older.new, &path(INSTANT, "{ } | rate() with(extrapolate=true)", 0..6000)).await;
    assert!(found["status"] == "PARTIAL" && found.to_string().contains("Tempo"), "{found}");
}

#[tokio::test]
async fn only_sampled_spans_make_an_answer_an_estimate() {
    let moved = Move::new("3.1.0", Config::default()).await;
    for (filter, is_estimate) in [("{ }", true), ("{ span.price = nil }", false)] {
        let route = format!("{INSTANT}?extrapolate=true&hints=true");
        let found = answer(&moved.new, &path(&route, &format!("{filter} | rate()"), 0..1000)).await;
        assert_eq!(found.to_string().contains("sampled"), is_estimate, "{found}");
    }
}

#[tokio::test]
async fn what_cannot_be_exact_says_so() {
    let moved = Move::new("3.1.0", Config::default()).await;
    for (route, query, reason) in [
        (INSTANT, "{ } | quantile_over_time(span.price, 0.5)", "leave out floats"),
        (INSTANT, "{ } | histogram_over_time(span.ancient)", "numbers below 2"),
        (INSTANT, "{ } | rate() by(span.list)", "lists in span.list"),
        (INSTANT, r#"{ status = error || name = "a" } | compare({ false })"#, "status is left out"),
        (INSTANT, "{ !(kind = client) } | rate()", "after !"),
        ("/api/search", "{ .price = nil }", "= nil"),
        ("/api/search", "{ } &>> { }", "&>>"),
        ("/api/v2/search/tags", "", "dedicated columns"),
        ("/api/metrics/service-map", "", "no service map"),
    ] {
        let answer = moved.new.get(&path(route, query, 0..1000), &[PARTIAL]).await;
        assert!(answer.status == 200 && answer.header(GAP).contains(reason), "{query}: {answer:?}");
    }
}

#[tokio::test]
async fn a_trace_that_neither_has_in_full_is_one_row_with_a_note() {
    let old = Old::serve(tempo("3.1.0", spans(0..401)).await).await;
    let new = filled_with(spans(401..600), Options { config: old.config(UNTIL), ..Options::default() }).await;
    let answer = new.get(&path("/api/search", "{ }", 4000..4040), &[]).await;
    assert!(answer.header(GAP).contains("two parts"), "{answer:?}");
    let traces = &answer.json()["traces"];
    assert!(
        traces[1].is_null() && traces[0]["rootTraceName"] == "step-4" && traces[0]["durationMs"] == 31_250,
        "{traces}"
    );
}

/// Otherwise the tests above would pass without the corrections.
#[tokio::test]
async fn the_stand_in_answers_wrongly_if_it_is_asked_directly() {
    let mut old = Fixture::new(Options::default()).await;
    old.router = tempo("", spans(OLD)).await;
    for (query, expected) in [
        ("{ span.price > 10 || span.size > 2.5 || 2 < span.size } | count_over_time()", 0.0),
        ("{ } | sum_over_time(span.size)", 0.0),
        ("{ } | max_over_time(trace:duration)", 31.75e9),
        // Span 100 starts at the start of the time.
        (r#"{ name = "step-1" } | count_over_time()"#, 99.0),
        (r#"{ name = "step-1" } | compare({ false })"#, 198.0),
    ] {
        let found = old.get(&path(INSTANT, query, 1000..3000), &[]).await.json();
        let values = found["series"].as_array().unwrap().iter().filter_map(|it| it["value"].as_f64());
        assert_eq!(values.fold(0.0, f64::max), expected, "{query}");
    }
}
