//! Searches that do not read the starts of spans, compared with those that have to.

use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{Search, SeriesKind, TagValuesKind};

use super::round_trips::on_bucket;
use super::search_fixture::{SECOND, START, TestSpan, job, run, search, store, test_span};

/// Every span meets it, and evaluating it takes the starts.
const WITH_STARTS: &str = "{ span:startTime > 0 }";

/// 200 traces, which start out of order within 100 seconds. Three have a span that is named `rare`.
fn small_traces() -> Vec<TestSpan> {
    let trace = |id: u8| {
        let start = 1 + u64::from(id) * 37 % 100;
        [
            test_span(id, 1, 0, start, "root"),
            test_span(id, 2, 1, start, if id <= 3 { "rare" } else { "usual" }),
        ]
    };
    (1..=200).flat_map(trace).collect()
}

/// A metrics query in a partition that gives only the exemplars of rare matches.
fn series(query: &str, step_seconds: u64) -> Search {
    let kind = SeriesKind {
        grid_start: START,
        step: step_seconds * SECOND,
        intervals: 3,
        exemplars_max: 4,
        rare_exemplars_only: true,
        sketches: true,
        ..SeriesKind::default()
    };
    search(query, Kind::Series(kind))
}

/// The result for one row group of these spans, and the bytes that were read.
async fn answer(spans: &[TestSpan], search: &Search) -> (Found, u64) {
    let fixture = on_bucket().await;
    let blocks = [store(&fixture, "block", spans, 1_000).await];

    let (found, metrics, _) = run(&fixture, job(search, &blocks)).await;
    (found, metrics.bytes_read)
}

#[tokio::test(start_paused = true)]
async fn starts_are_read_only_if_the_answer_depends_on_them() {
    let names = Kind::TagValues(TagValuesKind { tag: "name".into(), values_max: 9 });

    for (search, needs_starts) in [
        (series("{ } | rate() by (name)", 600), false),
        (series("{ } | quantile_over_time(duration, 0.9)", 600), false),
        (search("{ }", names), false),
        (series("{ } | rate() by (name)", 60), true),
        (series("{ } | max_over_time(span:startTime)", 600), true),
        (Search { start: START + 50 * SECOND, ..series("{ } | rate()", 600) }, true),
    ] {
        let forced = Search { query: search.query.replace("{ }", WITH_STARTS), ..search.clone() };
        let (found, bytes) = answer(&small_traces(), &search).await;
        let (expected, bytes_with_starts) = answer(&small_traces(), &forced).await;

        assert_eq!(found, expected, "{search:?}");
        assert_eq!(bytes >= bytes_with_starts, needs_starts, "{bytes} bytes for {search:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn matches_in_few_traces_keep_their_exemplars() {
    let one_large_trace: Vec<_> = (1..=250).map(|id| test_span(7, id, id - 1, id.into(), "rare")).collect();

    // The job for a whole block has no range.
    for (spans, end) in [(small_traces(), 0), (small_traces(), 2 * START), (one_large_trace, 0)] {
        let series = |query: &str, step_seconds| Search { start: 0, end, ..series(query, step_seconds) };

        let (found, _) = answer(&spans, &series("{ name = `rare` } | max_over_time(duration)", 600)).await;
        let forced = format!("{{ name = `rare` }} | {WITH_STARTS} | max_over_time(duration)");
        assert_eq!(found, answer(&spans, &series(&forced, 600)).await.0);

        let Found::Series(found) = found else { panic!("{found:?}") };
        assert_eq!(found.series[0].exemplars.len(), 2);
    }
}
