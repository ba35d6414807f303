//! Metrics queries that hide health checks.

use std::time::Duration;

use vivace_proto::internal::ScanBlock;
use vivace_proto::internal::search_job_part::Found;

use super::fixture::{FakeIngester, Fixture};
use super::search_fixture::{
    TestSpan, columns, counted, full_traces, job, run, series, store, test_span, with_recent,
};
use crate::Config;

const HIDING: &str = "{ name = `query` && !span:healthCheck } | count_over_time()";

/// The steps of 200 requests.
fn steps() -> Vec<TestSpan> {
    (1..=200).map(|trace| test_span(trace, 2, 1, u64::from(trace), "query")).collect()
}

/// Their requests. The first has this name.
fn requests(first: &'static str) -> Vec<TestSpan> {
    let name = |trace| if trace == 1 { first } else { "GET /cart" };
    (1..=200).map(|trace| test_span(trace, 1, 0, u64::from(trace), name(trace))).collect()
}

async fn blocks(fixture: &Fixture, first: &'static str) -> [ScanBlock; 2] {
    [store(fixture, "steps", &steps(), 10).await, store(fixture, first, &requests(first), 10).await]
}

#[tokio::test]
async fn without_probes_no_trace_is_assembled() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let blocks = blocks(&fixture, "cart").await;

    let (hiding, metrics, _) = run(&fixture, job(&series(HIDING), &blocks)).await;
    let (plain, ..) = run(&fixture, job(&series("{ name = `query` } | count_over_time()"), &blocks)).await;
    assert_eq!(hiding, plain);
    assert_eq!((metrics.traces_inspected, metrics.spans_inspected), (0, 200));
}

#[tokio::test]
async fn without_probes_the_row_groups_are_left_to_subjobs() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let blocks = blocks(&fixture, "cart").await;

    let mut splitting = job(&series(HIDING), &blocks);
    full_traces(&mut splitting).may_split = true;

    let parts = fixture.search(splitting).await.unwrap();
    let mut row_groups = 0;
    for part in parts {
        let Some(Found::Subjobs(subjobs)) = part.found else { continue };
        for subset in subjobs.jobs.iter().filter_map(|subjob| subjob.subset.as_ref()) {
            assert!(subset.trace_ids.is_empty());
            row_groups += subset.row_groups.len();
        }
    }
    let (_, metrics, _) = run(&fixture, job(&series("{ } | count_over_time()"), &blocks)).await;
    assert_eq!(row_groups as u64, metrics.row_groups_inspected);
}

#[tokio::test]
async fn a_probe_in_another_block_hides_its_steps() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    for name in ["GET /healthz", "http get /actuator/health/7", "grpc.health.v1.Health/Check"] {
        assert_eq!(
            counted(&fixture, job(&series(HIDING), &blocks(&fixture, name).await)).await,
            199,
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_probe_in_recent_data_hides_its_steps() {
    for (first, visible) in [("GET /healthz", 199), ("GET /cart", 200)] {
        let ingester = FakeIngester::of_columns(move |_| Ok(columns(&requests(first), 0)));
        let config = Config { catch_up_wait: Duration::ZERO, ..Config::default() };
        let fixture = Fixture::new(config, &[("local", &ingester)]).await;
        fixture.announce(Some("local")).await;

        let block = store(&fixture, "steps", &steps(), 10).await;
        assert_eq!(counted(&fixture, with_recent(job(&series(HIDING), &[block]))).await, visible, "{first}");
    }
}
