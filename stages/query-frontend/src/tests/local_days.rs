//! Steps of days follow a time zone.

use jiff::Timestamp;
use serde_json::Value;

use super::fixture::{Fixture, Options, home, span, traces};

const RANGE: &str = "start=2026-03-28T12:00:00Z&end=2026-03-30T12:00:00Z&step=24h";

fn second(time: &str) -> u64 {
    time.parse::<Timestamp>().unwrap().as_second() as u64
}

/// Clocks in Berlin go forward on 29 March. One span is before that day, two are on it, and three after it.
async fn fixture() -> Fixture {
    let fixture = Fixture::new(Options::default()).await;

    let spans = [
        ("a", "2026-03-28T23:59:59+01"),
        ("b", "2026-03-29T00:00:00+01"),
        ("b", "2026-03-29T23:59:59+02"),
        ("c", "2026-03-30T00:00:00+02"),
        ("c", "2026-03-30T00:30:00+02"),
        ("c", "2026-03-30T23:59:59+02"),
    ];
    let spans = spans.map(|(name, time)| span(name, second(time)));
    fixture.ingest(home(), 1, &traces(spans.into())).await;
    fixture.refresh().await;
    fixture
}

async fn series(fixture: &Fixture, function: &str, zone: &str) -> Vec<Value> {
    let path = format!("/api/metrics/query_range?q=%7B%7D%7C{function}&{RANGE}&timeZone={zone}");
    let answer = fixture.get(&path, &[]).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer.json()["series"].as_array().unwrap().clone()
}

/// The second and the value of each sample or exemplar.
fn points(list: &Value) -> Vec<(u64, f64)> {
    let second_of = |point: &Value| point["timestampMs"].as_str().unwrap().parse::<u64>().unwrap() / 1000;
    list.as_array()
        .unwrap()
        .iter()
        .map(|point| (second_of(point), point["value"].as_f64().unwrap()))
        .collect()
}

#[tokio::test]
async fn days_end_at_local_midnights_and_rates_go_by_their_length() {
    let fixture = fixture().await;
    let ends = ["2026-03-28T00:00+01", "2026-03-29T00:00+01", "2026-03-30T00:00+02", "2026-03-31T00:00+02"];
    let expected = |values: [f64; 4]| ends.map(second).into_iter().zip(values).collect::<Vec<_>>();

    // The second answer comes from the cache.
    for _ in 0..2 {
        let counts = series(&fixture, "count_over_time()", "Europe/Berlin").await;
        assert_eq!(points(&counts[0]["samples"]), expected([0.0, 1.0, 2.0, 3.0]));
    }

    let rates = series(&fixture, "rate()", "Europe/Berlin").await;
    let rates = points(&rates[0]["samples"]);
    let seconds_per_span: Vec<_> = rates[1..].iter().map(|(_, rate)| rate.recip().round()).collect();
    assert_eq!(seconds_per_span, [24.0 * 3600.0, 23.0 * 3600.0 / 2.0, 24.0 * 3600.0 / 3.0]);
}

#[tokio::test]
async fn second_stages_and_exemplars_go_by_the_same_days() {
    let highest = series(&fixture().await, "count_over_time()by(name)%3E2", "Europe/Berlin").await;

    assert_eq!(highest.len(), 1);
    assert_eq!(points(&highest[0]["samples"]), [(second("2026-03-31T00:00+02"), 3.0)]);
    let exemplars = points(&highest[0]["exemplars"]);
    assert!(exemplars.iter().all(|(time, value)| *time >= second("2026-03-30T00:00+02") && *value == 3.0));
}

#[tokio::test]
async fn a_zone_may_lie_between_whole_hours() {
    let counts = series(&fixture().await, "count_over_time()", "Asia/Kolkata").await;

    let with_spans: Vec<_> =
        points(&counts[0]["samples"]).into_iter().filter(|(_, count)| *count > 0.0).collect();
    assert_eq!(
        with_spans,
        [(second("2026-03-30T00:00+05:30"), 2.0), (second("2026-03-31T00:00+05:30"), 3.0)]
    );
}

#[tokio::test]
async fn an_unknown_zone_is_refused() {
    let path = format!("/api/metrics/query_range?q=%7B%7D%7Crate()&{RANGE}&timeZone=Europe/Atlantis");
    let answer = Fixture::new(Options::default()).await.get(&path, &[]).await;

    assert_eq!(answer.status, 400);
    assert!(answer.text().contains("such as Europe/Berlin"), "{}", answer.text());
}
