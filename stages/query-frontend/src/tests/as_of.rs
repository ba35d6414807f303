//! Callers who accept an older answer get it from the stored rollups of a busy tenant.

mod site;
mod totals;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use vivace_incidents::changes::Watch;
use vivace_ledger::{BlockMeta, EntryBody, Hint, Proposal};
use vivace_model::time_units::SECOND;
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos};
use vivace_proto::otlp::trace::{Span, Status, TracesData};
use vivace_query::rfc_3339;

use super::fixture::{Fixture, HttpResponse, NOW, Options, traces};
use crate::Config;

/// From a whole minute until [`NOW`], which is none.
const RANGE: &str = "since=700s";
const COUNT: &str = "/api/metrics/query?q={span:request}|count_over_time()";
/// The end of the last whole minute.
const AS_OF: UnixNanos = UnixNanos(NOW.0 - 40 * SECOND);

/// A request at each of these seconds before [`NOW`].
fn requests(ages: Range<u64>) -> TracesData {
    let spans = ages.map(|age| Span {
        trace_id: u128::from(age).to_be_bytes().to_vec(),
        span_id: age.to_be_bytes().to_vec(),
        name: "GET /".into(),
        kind: 2,
        start_time_unix_nano: NOW.0 - age * SECOND,
        end_time_unix_nano: NOW.0 - age * SECOND + (1000 - age) * 100_000,
        status: age.is_multiple_of(10).then(|| Status { code: 2, message: "sold out".into() }),
        ..Span::default()
    });
    traces(spans.collect())
}

async fn store(fixture: &Fixture, partition: u32, ages: Range<u64>) -> BlockMeta {
    fixture.append(Partition(partition), &[TracesData::default()]).await;
    fixture.ingest(Partition(partition), 1, &requests(ages)).await
}

/// The first partition was sealed ten seconds ago, and is counted. Each second since has a request in recent data.
async fn busy(shared_tail_spans_min: u64) -> Fixture {
    let querier = vivace_querier::Config { owner_wait: Duration::ZERO, ..Default::default() };
    let config = Config { shared_tail_spans_min, ..Config::default() };
    let fixture = Fixture::new(Options { config, querier, ..Options::default() }).await;

    store(&fixture, 0, 11..601).await;
    fixture.add_counts().await;
    fixture.append(Partition(0), &[requests(1..11)]).await;
    fixture.refresh().await;
    fixture
}

async fn ask(fixture: &Fixture, path: &str, max_age: &str) -> HttpResponse {
    let answer = fixture.get(&format!("{path}&{RANGE}&maxAge={max_age}"), &[]).await;
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer
}

async fn count(fixture: &Fixture, max_age: &str) -> f64 {
    ask(fixture, COUNT, max_age).await.json()["series"][0]["value"].as_f64().unwrap()
}

#[tokio::test(start_paused = true)]
async fn views_scan_no_span_and_have_the_numbers_of_their_time() {
    let fixture = busy(100).await;
    let until_then = format!("&start={}&end={}", NOW.as_secs() - 700, AS_OF.as_secs());
    let views =
        [("/api/metrics/services?step=60s", "/services"), ("/api/metrics/errors?", "/groups/0/count")];

    for (path, field) in views {
        let inspected = fixture.metrics.spans_inspected.get();
        let older = ask(&fixture, path, "2m").await;
        assert_eq!(fixture.metrics.spans_inspected.get(), inspected, "{path}");
        assert_eq!(older.header("x-vivace-as-of"), rfc_3339(AS_OF), "{path}");

        let exact = fixture.get(&format!("{path}{until_then}"), &[]).await;
        assert_eq!(older.json().pointer(field).unwrap(), exact.json().pointer(field).unwrap(), "{path}");
    }

    let hinted = ask(&fixture, "/api/metrics/query?q={}|count_over_time()with(max_age=2m)", "").await;
    assert_eq!(hinted.json()["series"][0]["value"], 560.0);
}

#[tokio::test(start_paused = true)]
async fn no_answer_is_older_than_its_caller_accepts() {
    let fixture = busy(100).await;

    for (max_age, requests) in [("5m", 560.0), ("40s", 560.0), ("39s", 600.0), ("", 600.0)] {
        assert_eq!(count(&fixture, max_age).await, requests, "{max_age}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_small_tenant_shows_a_new_span_at_once() {
    let fixture = busy(Config::default().shared_tail_spans_min).await;
    fixture.append(Partition(1), &[requests(601..602)]).await;

    let answer = ask(&fixture, COUNT, "2m").await;
    assert_eq!(answer.json()["series"][0]["value"], 601.0);
    assert_eq!(answer.header("x-vivace-as-of"), "");
}

#[tokio::test(start_paused = true)]
async fn a_partition_whose_ingester_is_stuck_or_behind_is_scanned() {
    let fixture = busy(100).await;
    fixture.append(Partition(1), &[requests(601..611)]).await;

    // Its block is of five minutes ago, but has the spans of a sender whose clock is ahead.
    let block = store(&fixture, 2, 1..2).await;
    fixture.append(Partition(3), &[TracesData::default(), requests(611..621)]).await;
    let offsets = OffsetRange::new(Offset(0), Offset(1));
    let description =
        vivace_model::block::BlockDescription { partition: Partition(3), ..block.description(NOW) };
    let block =
        BlockMeta { backlog_seconds: Hint(300), ..fixture.store_block(description, &requests(2..3)).await };
    let body = EntryBody::Ingested { offsets, blocks: vec![block], rejected: Vec::new(), last: None };
    let chain = fixture.chain(Partition(3));
    chain.append(&chain.load().await.unwrap(), &Proposal::new(body, [1; 16])).await.unwrap();
    fixture.add_counts().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    fixture.refresh().await;

    let answer = ask(&fixture, "/api/metrics/services?", "2m").await;
    assert_eq!(answer.header("x-vivace-as-of"), rfc_3339(AS_OF));
    assert_eq!(answer.json()["services"][0]["requests"], 580);
}

#[tokio::test(start_paused = true)]
async fn the_watcher_of_a_busy_tenant_is_as_current_as_that_of_a_small_one() {
    for shared_tail_spans_min in [1, 10_000] {
        let fixture = busy(shared_tail_spans_min).await;
        let mut watch = Watch::new(&fixture.engine, Default::default(), None);
        let context = vivace_query::Caller::new(Vec::new(), None).tenant_context();
        let round = context.run(Box::pin(watch.advance(None, &[]))).await.unwrap();

        assert_eq!(round.judged.end, AS_OF);
    }
}
