//! How often a query reads a backlog in the log that exceeds the memory for recent data.

use std::time::Duration;

use vivace_model::{ByteSize, Offset};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, SummariesKind};

use super::fixture::{Fixture, PARTITION, SPANS};
use super::search_fixture::{TestSpan, encoded, found, job, run, series, test_span, traces, with_recent};
use crate::Config;

async fn without_owner(search_recent_bytes_max: ByteSize) -> Fixture {
    Fixture::new(Config { search_recent_bytes_max, owner_wait: Duration::ZERO, ..Config::default() }, &[])
        .await
}

/// Appends records that take a fetch for each two.
async fn pad(fixture: &Fixture, numbers: std::ops::Range<usize>) {
    for number in numbers {
        fixture.append(&[&[(8, &format!("{number}{}", "x".repeat(400_000)))]]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_search_of_full_traces_reads_it_once_if_its_rows_fit_compressed() {
    let search = series("{ span.number = 7 } >> { } | count_over_time() by (name)");
    let search_within = async |limit| {
        let fixture = without_owner(limit).await;
        // Each record has one span of each trace.
        for id in 1..=30 {
            let span = |number: u16| TestSpan {
                series: (number / 250) as u8,
                ..test_span((1 + number % 250) as u8, id, id - 1, id.into(), "a")
            };
            fixture.append_values([encoded(&Vec::from_iter((0..750).map(span)))]).await;
        }

        let (found, ..) = run(&fixture, with_recent(job(&search, &[]))).await;
        (found, fixture.metrics.log_bytes.get())
    };

    let (expected, once) = search_within(ByteSize::mib(64)).await;
    assert_eq!(search_within(ByteSize::kib(512)).await, (expected, once));
}

#[tokio::test(start_paused = true)]
async fn summaries_after_a_search_read_only_the_fetches_with_their_traces() {
    let fixture = without_owner(ByteSize::mib(1)).await;
    let root = encoded(&[test_span(1, 1, 0, 1, "root")]);
    let child = encoded(&[test_span(1, 2, 1, 2, "child")]);
    pad(&fixture, 0..20).await;
    fixture.append_values([child.clone()]).await;
    pad(&fixture, 20..40).await;

    run(&fixture, with_recent(job(&series("{ } | count_over_time()"), &[]))).await;
    let once = fixture.metrics.log_bytes.get();

    fixture.append_values([root, child]).await;
    let kind = Some(Kind::Summaries(SummariesKind { trace_ids: vec![vec![1; 16]] }));
    let summaries = Search { start: 0, end: 0, kind, ..traces("", 0) };
    let summary = found(&fixture, with_recent(job(&summaries, &[]))).await.traces.remove(0).summary.unwrap();

    assert_eq!((summary.root.unwrap().name.as_str(), summary.services[0].spans), ("root", 2));
    assert!(fixture.metrics.log_bytes.get() < once + once / 5);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_skipped_after_the_log_has_lost_its_end() {
    let fixture = without_owner(ByteSize::mib(1)).await;
    pad(&fixture, 0..20).await;
    assert!(fixture.recent(0).await.unwrap().names.is_empty());

    fixture.handle.lose_end(SPANS, PARTITION, Offset(10));
    fixture.append(&[&[(7, "new")]]).await;
    pad(&fixture, 20..32).await;
    assert_eq!(fixture.recent(0).await.unwrap().names, ["new"]);
}
