//! Jobs end when their processor time is used up, and when their client is gone. They leave memory to others.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use tonic::{Code, Status};
use vivace_compute::ComputeThreads;
use vivace_memory::{Governor, Part, Shares};

use super::fixture::{FakeIngester, Fixture};
use super::search_fixture::{TestSpan, columns, job, series, store, test_span, traces, with_recent};
use crate::Config;

/// A querier with an ingester that has these spans.
async fn with_spans(config: Config, spans: Vec<TestSpan>) -> Fixture {
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&spans, 0)));
    let fixture = Fixture::new(config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    fixture
}

#[tokio::test(start_paused = true)]
async fn a_job_that_takes_too_long_ends_and_names_the_setting() {
    let config = Config { job_cpu_max: Duration::from_nanos(1), ..Config::default() };
    let fixture = with_spans(config, vec![test_span(1, 1, 0, 1, "a")]).await;

    let search = traces("{ name =~ `a|b` }", 10);
    let refused = fixture.search(with_recent(job(&search, &[]))).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange);
    assert!(refused.message().contains("VIVACE_QUERIER_JOB_CPU_MAX"), "{}", refused.message());
}

#[tokio::test(start_paused = true)]
async fn a_search_that_takes_an_owner_too_long_is_not_retried_on_the_log() {
    let ingester = FakeIngester::of_columns(|_| Err(Status::out_of_range("it takes too long")));
    let fixture = Fixture::new(Config::default(), &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    fixture.append(&[&[(1, "a")]]).await;

    let refused = fixture.search(with_recent(job(&traces("{ }", 10), &[]))).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::OutOfRange, "it takes too long"));
}

/// Without cancellation the job would run for an hour.
#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_job_releases_its_threads() {
    // Long texts of two letters, for which each byte leads a pattern to another state.
    let text = |seed: u8| -> &'static str {
        let mut state = u64::from(seed) + 1;
        let letters = (0..16 << 10).map(|_| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            if state >> 63 == 0 { 'u' } else { 'v' }
        });
        String::leak(letters.collect())
    };

    let spans = (1..=200).map(|id| test_span(1, id, 0, 1, text(id))).collect();
    let config = Config { job_cpu_max: Duration::MAX, ..Config::default() };
    let fixture = Arc::new(with_spans(config, spans).await);

    let patterns: Vec<_> = (0..60).map(|number| format!("name =~ `.*u.{{200}}{number}`")).collect();
    let search = traces(&format!("{{ {} }}", patterns.join(" || ")), 10);

    let threads = ComputeThreads::of_process();
    {
        let search = fixture.search(with_recent(job(&search, &[])));
        let works = async {
            while threads.busy() == 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            answered = search => panic!("it is answered: {answered:?}"),
            () = works => {}
        }
    }

    while threads.busy() > 0 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_that_read_blocks_leave_the_memory_for_messages_to_others() {
    // Messages of one job, and a few rows that jobs keep.
    let shares = [(Part::Tail, 5 << 20, 0), (Part::Decode, 1 << 20, 0), (Part::Groups, 1 << 20, 0)];
    let memory = Governor::new(Shares::exact(7 << 20, &shares));

    let spans = vec![test_span(1, 1, 0, 1, "a"), test_span(1, 2, 1, 2, "b")];
    let stored = spans.clone();
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&spans, 0)));
    let fixture = Fixture::within(Arc::clone(&memory), Config::default(), &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    let block = store(&fixture, "block", &stored, 100).await;

    let counting = series("{ } | count_over_time()");
    for search in [&counting, &traces("{ }", 10), &traces("{ } >> { }", 10)] {
        let decoded = memory.reserve(Part::Decode, 1 << 20).unwrap();
        let mut reads_block =
            Box::pin(fixture.search(with_recent(job(search, std::slice::from_ref(&block)))));
        let early = timeout(Duration::from_secs(1), &mut reads_block).await;
        assert!(early.is_err(), "it waits for memory to read the block: {early:?}");

        fixture.search(with_recent(job(&counting, &[]))).await.unwrap();
        drop(decoded);
        reads_block.await.unwrap();
    }
}
