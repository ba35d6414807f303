use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use vivace_model::Partition;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    FoundSeries, Label, LabelValue, PartialSeries, SearchJob, SeriesKind, label_value,
};

use super::fixture::{NOW, span, traces};
use super::scripted::{Scripted, block_at, nothing, partition, paths, with_range_limits};
use crate::Config;

const S: u64 = 1_000_000_000;

fn config() -> Config {
    Config { job_blocks_max: 1, ..Config::default() }
}

fn kind(job: &SearchJob) -> SeriesKind {
    match job.search.clone().unwrap().kind {
        Some(Kind::Series(kind)) => kind,
        _ => panic!("{job:?}"),
    }
}

/// One span in the first interval of the job.
fn one(job: &SearchJob) -> Found {
    let _ = kind(job);
    let series = PartialSeries { intervals: vec![0], counts: vec![1], ..PartialSeries::default() };
    Found::Series(FoundSeries { series: vec![series], ..FoundSeries::default() })
}

#[tokio::test]
async fn series_have_the_format_of_tempo() {
    let querier = Scripted::new(|job| {
        Ok(if paths(job).is_empty() { Found::Series(FoundSeries::default()) } else { one(job) })
    });
    let fixture = querier.fixture(config()).await;
    block_at(&fixture, 0, 1030).await;
    block_at(&fixture, 1, 1030).await;
    fixture.refresh().await;
    let path = "/api/metrics/query_range?q=%7B%7D%20%7C%20count_over_time()&start=1000&end=1060&step=60s";
    let answer = fixture.get(path, &[]).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    let json = answer.json();
    let series = &json["series"][0];
    let label = serde_json::json!({"key": "__name__", "value": {"stringValue": "count_over_time"}});
    assert_eq!(series["labels"], serde_json::json!([label]));
    assert_eq!(series["samples"][2], serde_json::json!({"timestampMs": "1080000", "value": 2.0}), "{series}");
    assert!(json.get("status").is_none());
    let instant = "/api/metrics/query?query=%7B%7D%20%7C%20count_over_time()&start=1000&end=1060";
    let json = fixture.get(instant, &[]).await.json();
    assert_eq!(json["series"], serde_json::json!([{"labels": [label], "value": 2.0}]));
    for job in querier.finds() {
        let search = job.search.as_ref().unwrap();
        assert!(search.start <= 1000 * S && search.end >= 1060 * S || (search.start, search.end) == (0, 0));
    }
}

#[tokio::test]
async fn quantiles_whose_sketches_are_too_large_come_from_buckets_and_say_so() {
    let querier = Scripted::new(|job| {
        if kind(job).sketches {
            return Err(tonic::Status::out_of_range("the groups need too much"));
        }
        let edge = LabelValue { value: Some(label_value::Value::Float(1024.0)) };
        let labels = vec![Label { name: "__bucket".into(), value: Some(edge) }];
        let series =
            PartialSeries { labels, intervals: vec![0], counts: vec![1], ..PartialSeries::default() };
        Ok(Found::Series(FoundSeries { series: vec![series], ..FoundSeries::default() }))
    });
    let fixture = querier.fixture(config()).await;
    let path = "/api/metrics/query?q=%7B%7D%7Cquantile_over_time(.size,.5)&start=1000&end=1060";
    let json = fixture.get(path, &[]).await.json();
    assert_eq!(json["series"][0]["value"], 720.0, "{json}");
    assert!(json["message"].as_str().unwrap().contains("within a factor of 1.5"), "{json}");
}

#[tokio::test]
async fn quantiles_that_run_out_of_processor_time_are_not_run_again() {
    let querier = Scripted::new(|_| Err(vivace_proto::internal::out_of_time("too slow".into())));
    let fixture = querier.fixture(config()).await;
    let path = "/api/metrics/query?q=%7B%7D%7Cquantile_over_time(.size,.5)&start=1000&end=1060";
    let answer = fixture.get(path, &[]).await;
    assert_eq!(answer.status, 422);
    assert!(answer.text().contains("too slow") && querier.finds().iter().all(|job| kind(job).sketches));
}

#[tokio::test]
async fn an_answer_is_partial_if_traces_without_a_root_were_not_followed() {
    let querier = Scripted::new(|job| Ok(one(job)));
    querier.metrics.lock().far_traces_skipped = true;
    let fixture = querier.fixture(config()).await;
    let answer = fixture.get("/api/metrics/query?q=%7B%7D%3E%7B%7D%7Crate()&start=1000&end=1060", &[]).await;
    let warning = answer.headers["x-vivace-warning"].to_str().unwrap();
    assert!(warning.contains("lack their root") && !answer.headers.contains_key("x-vivace-history-gap"));
    assert_eq!([&answer.json()["status"], &answer.json()["message"]], ["PARTIAL", warning]);
}

/// One span for each block, in a series that takes 400 kB.
fn large(job: &SearchJob) -> Found {
    let value = Some(LabelValue { value: Some(label_value::Value::Float(1.0)) });
    let labels = vec![Label { name: "x".repeat(400_000), value }];
    let series = PartialSeries { labels, intervals: vec![0], counts: vec![1], ..PartialSeries::default() };
    Found::Series(FoundSeries { series: vec![series; paths(job).len()], ..FoundSeries::default() })
}

#[tokio::test(start_paused = true)]
async fn series_are_merged_as_they_come_and_count_once_if_a_partition_is_planned_again() {
    let is_stale = AtomicBool::new(true);
    let pause = |job: &SearchJob| Duration::from_secs((partition(job) == Some(0)).into());
    let querier = Scripted::with_pause(pause, move |job| {
        if partition(job) == Some(0) && is_stale.swap(false, Ordering::Relaxed) {
            return Err(tonic::Status::failed_precondition("the View is too old"));
        }
        Ok(large(job))
    });
    let bytes_max = vivace_model::ByteSize::mib(1);
    let config = Config { bytes_in_flight_max: bytes_max, trace_bytes_max: bytes_max, ..config() };
    let fixture = querier.fixture(config).await;
    for number in 0..10 {
        block_at(&fixture, number % 2, 1030).await;
    }
    fixture.refresh().await;
    let path = "/api/metrics/query?q=%7B%7D%7Ccount_over_time()by(name)&start=1000&end=1060";
    assert_eq!(fixture.get(path, &[]).await.json()["series"][0]["value"], 10.0);
    assert_eq!((querier.finds().iter().flat_map(paths).count(), fixture.metrics.stale_views.get()), (10, 1));
}

#[tokio::test(start_paused = true)]
async fn series_and_a_search_that_finds_nothing_keep_a_querier_busy() {
    let querier = Scripted::slow(Duration::from_secs(1), |job| {
        Ok(if job.search.as_ref().unwrap().query.contains("rate") { one(job) } else { nothing() })
    });
    let fixture = querier.fixture(Config::default()).await;
    for number in 0..60 {
        block_at(&fixture, number % 4, 1030).await;
    }
    fixture.refresh().await;
    for (path, rounds) in [("metrics/query?q=%7B%7D%7Crate()", 1), ("search?q=%7B%7D", 2)] {
        let began = tokio::time::Instant::now();
        assert_eq!(fixture.get(&format!("/api/{path}&start=1000&end=1060"), &[]).await.status, 200);
        assert_eq!(began.elapsed().as_secs(), rounds, "{path}");
    }
}

#[tokio::test]
async fn cached_series_count_against_the_memory_of_answers() {
    let querier = Scripted::new(|job| Ok(large(job)));
    let bytes_max = vivace_model::ByteSize::mib(1);
    // The three blocks are one job.
    let config = Config { bytes_in_flight_max: bytes_max, trace_bytes_max: bytes_max, ..Config::default() };
    let fixture = querier.fixture(config).await;
    let status = async |start: u64, end: u64| {
        let path = format!("/api/metrics/query_range?q=%7B%7D%7Crate()&start={start}&end={end}&step=60");
        fixture.get(&path, &[]).await.status
    };
    for second in [1030, 2030, 3030] {
        block_at(&fixture, 0, second).await;
        fixture.refresh().await;
        assert_eq!(status(second - 100, second + 100).await, 200);
    }
    assert_eq!(status(900, 3200).await, 422);
    assert_eq!(querier.finds().iter().flat_map(paths).count(), 3, "all three results were cached");
}

#[tokio::test]
async fn intervals_lie_on_multiples_of_the_step_as_in_tempo() {
    let querier = Scripted::new(|job| Ok(one(job)));
    let fixture = querier.fixture(config()).await;
    let time = "start=1010&end=1090&step=60s";
    let path = format!("/api/metrics/query_range?q=%7B%7D%20%7C%20count_over_time()&{time}");
    let json = fixture.get(&path, &[]).await.json();
    let samples = json["series"][0]["samples"].as_array().unwrap();
    let ends: Vec<_> = samples.iter().map(|sample| sample["timestampMs"].as_str().unwrap()).collect();
    assert_eq!(ends, ["960000", "1020000", "1080000", "1140000"], "the first ends before the start");
    for job in querier.finds() {
        let search = job.search.as_ref().unwrap();
        assert_eq!((search.start, search.end), (900 * S, 1140 * S), "spans of all these intervals count");
    }
}

#[tokio::test]
async fn series_of_a_block_stay_cached_while_the_time_range_moves() {
    let querier = Scripted::new(|job| {
        Ok(if paths(job).is_empty() { Found::Series(FoundSeries::default()) } else { one(job) })
    });
    let fixture = querier.fixture(config()).await;
    let path = block_at(&fixture, 0, 1030).await;
    fixture.refresh().await;
    for (start, sample) in [(900, 3), (960, 2), (1020, 1)] {
        let query = format!(
            "/api/metrics/query_range?q=%7B%7D%20%7C%20count_over_time()&start={start}&end=1200&step=60"
        );
        let json = fixture.get(&query, &[]).await.json();
        let samples = json["series"][0]["samples"].as_array().unwrap();
        assert_eq!(samples[sample]["value"], 1.0, "{samples:?}");
        assert_eq!(samples[sample]["timestampMs"], "1080000");
    }
    assert_eq!(querier.finds().iter().filter(|job| paths(job).contains(&path)).count(), 1);
}

#[tokio::test]
async fn only_a_comparison_searches_a_block_again_when_the_range_starts_later_in_it() {
    for (query, searches) in
        [("%7Bname%3D%22compare%22%7D%7Ccount_over_time()", 1), ("%7B%7D%7Ccompare(%7Bfalse%7D)", 2)]
    {
        let querier = Scripted::new(|_| Ok(Found::Series(FoundSeries::default())));
        let fixture = querier.fixture(config()).await;
        fixture.ingest(Partition(0), 1, &traces(vec![span("a", 1030), span("b", 1210)])).await;
        fixture.refresh().await;

        for start in [1140, 1200] {
            let path = format!("/api/metrics/query_range?q={query}&start={start}&end=1260&step=60");
            let answer = fixture.get(&path, &[]).await;
            assert_eq!(answer.status, 200, "{}", answer.text());
        }

        assert_eq!(querier.finds().iter().flat_map(paths).count(), searches, "{query}");
    }
}

#[tokio::test]
async fn only_blocks_of_a_job_without_cached_results_are_searched() {
    let querier = Scripted::new(|job| {
        Ok(if paths(job).is_empty() { Found::Series(FoundSeries::default()) } else { one(job) })
    });
    let fixture = querier.fixture(Config::default()).await;
    for second in [1030, 1090, 1150] {
        block_at(&fixture, 0, second).await;
    }
    fixture.refresh().await;
    let values = async || {
        let path = "/api/metrics/query_range?q=%7B%7D%7Ccount_over_time()&start=1000&end=1200&step=60";
        let json = fixture.get(path, &[]).await.json();
        let samples = json["series"][0]["samples"].as_array().unwrap().clone();
        let blocks: Vec<_> = std::mem::take(&mut *querier.jobs.lock()).iter().flat_map(paths).collect();
        (samples.iter().filter_map(|sample| sample["value"].as_f64()).sum::<f64>(), blocks.len())
    };
    assert_eq!(values().await, (3.0, 3));
    assert_eq!(values().await, (3.0, 0));
    block_at(&fixture, 0, 1100).await;
    fixture.refresh().await;
    assert_eq!(values().await, (4.0, 1));
}

#[tokio::test]
async fn times_and_steps_have_defaults_and_limits() {
    let querier = Scripted::new(|_| Ok(Found::Series(FoundSeries::default())));
    let fixture = querier.fixture(with_range_limits(config())).await;
    let answer = fixture.get("/api/metrics/query_range?q=%7B%7D%7Crate()by(name)", &[]).await;
    assert_eq!(
        answer.text(),
        r#"{"series":[],"step":"60000000000","metrics":{"inspectedBytes":"40","completedJobs":4,"totalJobs":4,"inspectedSpans":"400"}}"#
    );
    let series = kind(&querier.finds()[0]);
    assert_eq!((series.step, series.exemplars_max), (60 * S, 100));
    let last = series.grid_start + u64::from(series.intervals) * series.step;
    assert!((NOW.0..NOW.0 + 60 * S).contains(&last), "{last}");
    for (query, word) in [
        (
            "q=%7B%7D%7Crate()&start=0.5&end=90061.5",
            "metrics query time range exceeds the maximum allowed duration of 24h0m0s",
        ),
        ("q=%7B%7D%7Crate()&start=10&end=86400&step=1", "minimum step for this time is 8.639s"),
        ("q=%7B%7D%7Crate()&start=20&end=10", "start must be before end"),
        ("q=%7B%7D%7Crate()&step=x", "step"),
        ("q=%7B%7D", "no function"),
        ("q=%7B%7D%7Cnonsense()", "parse error"),
        ("", "q is missing"),
    ] {
        let answer = fixture.get(&format!("/api/metrics/query_range?{query}"), &[]).await;
        assert_eq!(answer.status, 400, "{query}: {}", answer.text());
        assert!(answer.text().contains(word), "{query}: {}", answer.text());
    }
    let day = fixture.get("/api/metrics/query_range?q=%7B%7D%7Crate()&start=10&end=86410", &[]).await;
    assert_eq!(day.status, 200, "a day is not too long");
    fixture.get("/api/metrics/query_range?q=%7B%7D%7Crate()%20with(exemplars=false)", &[]).await;
    assert_eq!(kind(querier.finds().last().unwrap()).exemplars_max, 0);
}

#[tokio::test]
async fn series_that_are_not_extrapolated_are_named() {
    let querier = Scripted::new(|job| {
        Ok(if paths(job).is_empty() { Found::Series(FoundSeries::default()) } else { one(job) })
    });
    let fixture = querier.fixture(config()).await;
    block_at(&fixture, 0, 1030).await;
    fixture.refresh().await;
    let path = "/api/metrics/query?start=1000&end=1060&q=%7B%7D%7Ccount_over_time()";
    let json = fixture.get(&format!("{path}with(extrapolate=true)"), &[]).await.json();
    assert_eq!(json["series"][0]["value"], 1.0);
    assert!(json["message"].as_str().unwrap().starts_with("not all spans are extrapolated"), "{json}");
    let of_page = fixture.get(&format!("{path}&extrapolate=true"), &[]).await.json();
    assert_eq!(of_page.get("message"), None, "nothing says that anybody samples");
}
