//! A scan that cannot finish is refused before it begins, or after its first jobs.

use std::sync::Arc;
use std::time::Duration;

use vivace_ledger::{BlockMeta, EntryBody, Proposal};
use vivace_model::{BlockId, Offset, OffsetRange, Partition, UnixNanos, nanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job::Task;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    BoundedTime, DurationBounds, FoundSeries, FoundTraces, JobCosts, SearchJob, SearchJobMetrics,
};

use super::fixture::{Fixture, Options, span, traces};
use super::scripted::{Scripted, block_at, nothing, paths};
use crate::Config;

const DAY: u64 = 86_400;

#[tokio::test]
async fn the_spans_of_a_range_decide_and_not_its_length() {
    let querier = Scripted::new(|job: &SearchJob| match job.search.as_ref().unwrap().kind {
        Some(Kind::Series(_)) => Ok(Found::Series(FoundSeries::default())),
        _ => Ok(Found::Traces(FoundTraces::default())),
    });
    let fixture = querier.fixture(Config::default()).await;
    block_at(&fixture, 0, DAY).await;
    let chain = fixture.chain(Partition(0));
    let (state, offsets) = (chain.load().await.unwrap(), OffsetRange::new(Offset(1), Offset(2)));
    let small = BlockMeta::clone(&state.live().to_vec()[0]);
    let id = BlockId::new(small.created, [9; 10]);
    let end_max = UnixNanos::from_secs(31 * DAY);
    let month = BlockMeta { id, offsets, rows: 4_000_000_000, end_max, ..small };
    let body = EntryBody::Ingested { offsets, blocks: vec![month], rejected: vec![], last: None };
    chain.append(&state, &Proposal::new(body, Default::default())).await.unwrap();
    fixture.refresh().await;
    let get = async |path: &str, days: u64| {
        fixture.get(&format!("/api/{path}&start={DAY}&end={}", (days + 1) * DAY), &[]).await
    };
    let (spans, traces) = ("metrics/query?q=%7B%7D%7Crate()", "metrics/query?q=%7B%7D%7Crate()by(rootName)");

    let refused = get(spans, 30).await;
    assert_eq!(refused.status, 400);
    for part in ["about 4 billion spans", "within 30s", "such as 2days", "with(sample=true)"] {
        assert!(refused.text().contains(part), "{}", refused.text());
    }
    assert_eq!(get(traces, 2).await.status, 400);

    let of_years = get(spans, 1210).await.text();
    assert!(of_years.contains("such as 90days,"), "{of_years}");

    for path in [spans, "search?q=%7B%7D&order=slowest"] {
        let plan = get(&format!("plan/{path}"), 30).await.json();
        assert_eq!(plan["refusal"], get(path, 30).await.text().trim(), "{path}");
    }

    // A stream has the refusal as a line only if the client asks for that.
    let slowest = format!("/api/search?q=%7B%7D&order=slowest&start={DAY}&end={}", 31 * DAY);
    let streamed = fixture.get(&slowest, &[("accept", "application/x-ndjson")]).await;
    assert_eq!(streamed.status, 400);

    let inline = fixture.get(&slowest, &[("accept", "application/x-ndjson;refusals=inline")]).await;
    let line: serde_json::Value = serde_json::from_str(&inline.text()).unwrap();
    assert_eq!(inline.status, 200);
    assert_eq!(line["error"]["code"], "range_too_long");
    assert!(querier.finds().is_empty(), "nothing was read");

    for (path, days) in [(spans, 10), (traces, 1), ("search?q=%7B%7D", 30)] {
        assert_eq!(get(path, days).await.status, 200, "{path}");
    }
}

/// A hundred blocks of two million spans in one day. Each takes so long on one of two processors.
async fn day_of_blocks(cpu: Duration) -> (Arc<Scripted>, Fixture) {
    let querier = Scripted::new(|_| Ok(Found::Series(FoundSeries::default())));
    let costs = Some(JobCosts { cpu: nanos(cpu), ..JobCosts::default() });
    *querier.metrics.lock() = SearchJobMetrics { costs, processors: 2, ..SearchJobMetrics::default() };

    let fixture = querier.fixture(Config::default()).await;
    block_at(&fixture, 0, DAY).await;
    add_blocks(&fixture, 2_000_000).await;
    (querier, fixture)
}

/// Lists a hundred blocks after the first, one for every ten minutes.
async fn add_blocks(fixture: &Fixture, rows: u64) {
    let chain = fixture.chain(Partition(0));

    for number in 1..=100 {
        let state = chain.load().await.unwrap();
        let small = BlockMeta::clone(&state.live().to_vec()[0]);
        let offsets = OffsetRange::new(Offset(number), Offset(number + 1));
        let start_min = UnixNanos::from_secs(DAY + 600 * number);
        let end_max = start_min.after(Duration::from_mins(9));

        let id = BlockId::new(small.created, [100 + number as u8; 10]);
        let block = BlockMeta { id, offsets, rows, start_min, end_max, ..small };
        let body = EntryBody::Ingested { offsets, blocks: vec![block], rejected: vec![], last: None };
        chain.append(&state, &Proposal::new(body, Default::default())).await.unwrap();
    }

    fixture.refresh().await;
}

fn rate_since(start: u64) -> String {
    format!("/api/metrics/query?q=%7B%7D%7Crate()by(span.a)&start={start}&end={}", 2 * DAY)
}

#[tokio::test]
async fn a_costly_scan_is_refused_after_its_first_jobs() {
    let (querier, fixture) = day_of_blocks(Duration::from_secs(2)).await;

    let refused = fixture.get(&rate_since(DAY), &[]).await;

    assert_eq!((refused.status.as_u16(), refused.header("x-vivace-error-code")), (400, "range_too_long"));
    assert!(refused.text().contains("such as 5h"), "{}", refused.text());
    assert!(querier.finds().len() < 12, "{} jobs", querier.finds().len());
}

#[tokio::test]
async fn a_filtered_scan_is_refused_only_if_older_blocks_are_costly_too() {
    let filtered = rate_since(DAY).replace("%7B%7D", "%7Bspan.b%3D%22x%22%7D");
    let (_, fixture) = day_of_blocks(Duration::from_secs(2)).await;
    assert_eq!(fixture.get(&filtered, &[]).await.header("x-vivace-error-code"), "range_too_long");

    let (querier, fixture) = day_of_blocks(Duration::ZERO).await;
    let blocks = fixture.chain(Partition(0)).load().await.unwrap().live().to_vec();
    let newest = blocks.iter().filter(|block| block.start_min > UnixNanos::from_secs(DAY + 600 * 92));
    let costly: Vec<String> = newest.map(|block| block.path().to_string()).collect();

    let own = Arc::downgrade(&querier);
    *querier.script.lock() = Box::new(move |job| {
        let is_costly = paths(job).iter().any(|path| costly.contains(path));
        let cpu = nanos(Duration::from_millis(if is_costly { 2000 } else { 1 }));
        own.upgrade().unwrap().metrics.lock().costs = Some(JobCosts { cpu, ..JobCosts::default() });
        Ok(Found::Series(FoundSeries::default()))
    });
    assert_eq!(fixture.get(&filtered, &[]).await.status, 200);
}

#[tokio::test]
async fn a_scan_that_would_just_finish_is_not_refused() {
    let (_, fixture) = day_of_blocks(Duration::from_millis(600)).await;
    assert_eq!(fixture.get(&rate_since(DAY), &[]).await.status, 200);
}

#[tokio::test]
async fn cached_blocks_do_not_count_for_a_refusal() {
    let (querier, fixture) = day_of_blocks(Duration::from_millis(1)).await;
    let older = rate_since(DAY).replace(&format!("end={}", 2 * DAY), &format!("end={}", DAY + 600 * 91));
    assert_eq!(fixture.get(&older, &[]).await.status, 200);

    querier.metrics.lock().costs =
        Some(JobCosts { cpu: nanos(Duration::from_secs(2)), ..JobCosts::default() });
    assert_eq!(fixture.get(&rate_since(DAY), &[]).await.status, 200);
}

/// Searches for the slowest traces, which may be anywhere in sixteen hours. Returns the status, and the scanned hours.
async fn slowest_of_whole_hours(block_rows: u64, cpu_of_hour: Duration) -> (u16, usize) {
    const HOUR: u64 = 3600;
    let hour = |number: u64| BoundedTime {
        start: UnixNanos::from_secs(DAY + number * HOUR).0,
        end: UnixNanos::from_secs(DAY + (number + 1) * HOUR).0,
        duration_max: Some(number + 1),
    };
    let querier = Scripted::new(move |job| match job.task {
        Some(Task::Rollups(_)) => Ok(Found::DurationBounds(DurationBounds {
            times: (0..16).map(hour).collect(),
            ..DurationBounds::default()
        })),
        _ => Ok(nothing()),
    });
    let costs = Some(JobCosts { cpu: nanos(cpu_of_hour), ..JobCosts::default() });
    *querier.metrics.lock() = SearchJobMetrics { costs, processors: 2, ..SearchJobMetrics::default() };

    let fake = Some(Arc::clone(&querier) as _);
    let fixture = Fixture::new(Options { fake, claimed_rows: Some(block_rows), ..Options::default() }).await;
    for number in 0..96 {
        let start = DAY + 600 * number;
        fixture
            .ingest(
                Partition(0),
                1,
                &traces(vec![span(&format!("x{number}"), start), span(&format!("y{number}"), start + 540)]),
            )
            .await;
    }
    fixture.count_spans().await;
    fixture.refresh().await;

    // With this limit, the first wave has the hours of all partitions.
    let route = format!("search?order=slowest&limit=64&start={DAY}&end={}", 2 * DAY);
    let answer = fixture.get(&format!("/api/{route}"), &[]).await;
    let jobs = querier.finds();
    assert!(jobs.iter().any(|job| matches!(job.task, Some(Task::Rollups(_)))), "the bounds were asked for");

    let scanned_hours = jobs.iter().filter(|job| paths(job).len() >= 6).count();

    // A plan foresees each refusal but that for the speed of the first scans.
    let plan = fixture.get(&format!("/api/plan/{route}"), &[]).await.json();
    let summary = plan["summary"].as_str().unwrap();
    assert!(summary.contains("it also scans up to"), "{summary}");
    assert_eq!(summary.contains("may be refused"), scanned_hours == 0, "{summary}");

    (answer.status.as_u16(), scanned_hours)
}

#[tokio::test]
async fn whole_hours_for_the_slowest_are_refused_like_other_scans() {
    assert_eq!(slowest_of_whole_hours(2_000_000, Duration::from_millis(500)).await, (200, 16));
    assert_eq!(slowest_of_whole_hours(20_000_000, Duration::ZERO).await, (400, 0));

    let (status, hours) = slowest_of_whole_hours(2_000_000, Duration::from_secs(10)).await;
    assert!(status == 400 && hours <= 2, "{status} after {hours} hours");
}
