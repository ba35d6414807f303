//! Reading the end of the log while a partition has no owner.

use std::sync::Arc;
use std::time::Duration;

use vivace_doubles::log::Faults;
use vivace_memory::{Governor, Part, Shares};
use vivace_model::{ByteSize, Offset};
use vivace_proto::internal::RecentSource;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::trace_job::Source;

use super::fixture::{FakeIngester, Fixture, PARTITION, SPANS, part};
use super::search_fixture::{
    columns, counted, encoded, job, series, sources, test_span, traces, with_recent,
};
use crate::Config;

/// Longer than an unused tail is cached.
const IDLE: Duration = Duration::from_secs(12);

fn no_wait() -> Config {
    Config { owner_wait: Duration::ZERO, ..Config::default() }
}

/// Appends `count` records, each with a span of the queried trace and one of another trace.
async fn fill(fixture: &Fixture, from: usize, count: usize) {
    for number in from..from + count {
        let name = format!("span {number}");
        let other = format!("{number:05}{}", "x".repeat(20_000));
        fixture.append(&[&[(7, &name), (8, &other)]]).await;
    }
}

fn names(range: std::ops::Range<usize>) -> Vec<String> {
    let mut names: Vec<_> = range.map(|number| format!("span {number}")).collect();
    names.sort();
    names
}

async fn span_names(fixture: &Fixture, from: u64) -> Vec<String> {
    let mut answered = fixture.recent(from).await.unwrap().names;
    answered.sort();
    answered
}

#[tokio::test(start_paused = true)]
async fn queries_share_one_tail_and_each_gets_its_own_range() {
    let memory = Governor::unlimited();
    let fixture = Fixture::within(Arc::clone(&memory), no_wait(), &[]).await;
    fill(&fixture, 0, 40).await;

    let read = || fixture.metrics.log_bytes.get();
    let (all, some, last) =
        tokio::join!(span_names(&fixture, 0), span_names(&fixture, 13), span_names(&fixture, 39));
    assert_eq!((all, some, last), (names(0..40), names(13..40), names(39..40)));

    let once = read();
    for from in [0, 7, 39, 40] {
        assert_eq!(span_names(&fixture, from).await, names(from as usize..40));
    }
    assert_eq!(read(), once, "it was read once");

    fill(&fixture, 40, 10).await;
    let (all, some) = tokio::join!(span_names(&fixture, 0), span_names(&fixture, 45));
    assert_eq!((all, some), (names(0..50), names(45..50)));
    assert!(read() > once && read() < once * 3 / 2, "only what is new was read: {} after {once}", read());
    assert!(memory.used(Part::Tail) > 0);
}

#[tokio::test(start_paused = true)]
async fn a_tail_is_dropped_when_it_is_unused_or_an_owner_answers() {
    let memory = Governor::unlimited();
    let ingester = FakeIngester::new(|_, _| Ok(vec![part("owner", 40)]));
    let fixture = Fixture::within(Arc::clone(&memory), no_wait(), &[("local", &ingester)]).await;
    fill(&fixture, 0, 40).await;

    assert_eq!(span_names(&fixture, 0).await, names(0..40));
    assert!(memory.used(Part::Tail) > 0);

    tokio::time::sleep(IDLE).await;
    assert_eq!(memory.used(Part::Tail), 0);

    assert_eq!(span_names(&fixture, 0).await, names(0..40));
    assert!(memory.used(Part::Tail) > 0);

    fixture.announce(Some("local")).await;
    assert_eq!(span_names(&fixture, 0).await, ["owner"]);
    assert_eq!(memory.used(Part::Tail), 0);
}

#[tokio::test(start_paused = true)]
async fn a_tail_beyond_its_limit_is_read_segment_by_segment() {
    // 200 records of 20 KB, a limit of 1 MiB, and unshared reads beside it.
    let tail_max = 1 << 20;
    let records = 200;
    let config = Config { search_recent_bytes_max: ByteSize(2 * tail_max), ..no_wait() };
    let memory = Governor::unlimited();
    let fixture = Fixture::within(Arc::clone(&memory), config, &[]).await;
    fill(&fixture, 0, records).await;

    for _ in 0..2 {
        let (all, some) = tokio::join!(span_names(&fixture, 0), span_names(&fixture, 20));
        assert_eq!((all, some), (names(0..records), names(20..records)));
    }

    // One fetch may exceed the limit; two unshared reads come on top.
    assert!(memory.used(Part::Tail) < 4 << 20, "{}", memory.used(Part::Tail));
    assert!(memory.peak(Part::Tail) < 13 << 20, "{}", memory.peak(Part::Tail));

    // A newer View: segments before its start are dropped, so the tail can grow again.
    assert_eq!(span_names(&fixture, 170).await, names(170..records));
    let read = fixture.metrics.log_bytes.get();
    assert_eq!(span_names(&fixture, 170).await, names(170..records));
    assert_eq!(fixture.metrics.log_bytes.get(), read, "now it fits");
    assert_eq!(span_names(&fixture, 3).await, names(3..records), "an earlier View still gets all of it");
}

#[tokio::test(start_paused = true)]
async fn duplicates_count_once_also_beyond_the_limit() {
    let config = Config { search_recent_bytes_max: ByteSize(1 << 20), ..no_wait() };
    let fixture = Fixture::within(Governor::unlimited(), config, &[]).await;
    fill(&fixture, 0, 100).await;
    fill(&fixture, 0, 100).await;
    assert_eq!(span_names(&fixture, 0).await, names(0..100));
}

#[tokio::test(start_paused = true)]
async fn a_span_that_came_twice_is_found_after_its_first_record_was_lost() {
    let fixture = Fixture::within(Governor::unlimited(), no_wait(), &[]).await;
    fill(&fixture, 0, 1).await;
    fill(&fixture, 0, 2).await;
    assert_eq!(span_names(&fixture, 0).await, names(0..2));

    fixture.handle.truncate(SPANS, PARTITION, Offset(1));
    assert_eq!(span_names(&fixture, 1).await, names(0..2));
}

#[tokio::test(start_paused = true)]
async fn a_search_counts_each_span_once_from_any_offset() {
    // The shared records end after the first fetch.
    let config = Config { search_recent_bytes_max: ByteSize(1 << 20), ..no_wait() };
    let fixture = Fixture::within(Governor::unlimited(), config, &[]).await;
    for number in 1..=100 {
        fixture.append_values([encoded(&[test_span(number, 1, 0, 1, "a")])]).await;
        fill(&fixture, number.into(), 1).await;
    }

    // At the start of the shared records, before them, within them, after them, and at the end of the log.
    for from_offset in [20, 3, 41, 170, 200] {
        let mut job = with_recent(job(&series("{ name = `a` } | count_over_time()"), &[]));
        sources(&mut job).recent.as_mut().unwrap().from_offset = from_offset;
        assert_eq!(counted(&fixture, job).await, (200 - from_offset) / 2, "from {from_offset}");
    }
}

#[tokio::test(start_paused = true)]
async fn summaries_have_spans_of_other_segments_that_do_not_match() {
    let fixture = Fixture::within(Governor::unlimited(), no_wait(), &[]).await;
    fixture.append_values([encoded(&[test_span(1, 2, 1, 2, "child")])]).await;
    fill(&fixture, 0, 300).await;
    fixture.append_values([encoded(&[test_span(1, 1, 0, 1, "root")])]).await;

    let mut parts = fixture.search(with_recent(job(&traces("{ name = `child` }", 5), &[]))).await.unwrap();
    let Some(Found::Traces(mut found)) = parts.remove(0).found else { panic!("{parts:?}") };
    assert_eq!(found.traces.remove(0).summary.unwrap().root.unwrap().name, "root");
}

#[tokio::test(start_paused = true)]
async fn answers_from_the_log_take_the_processor_time_of_their_job() {
    let fixture = Fixture::new(Config { job_cpu_max: Duration::from_nanos(1), ..no_wait() }, &[]).await;
    fill(&fixture, 0, 1).await;

    let refused = fixture.recent(0).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::OutOfRange);
    assert!(refused.message().contains("VIVACE_QUERIER_JOB_CPU_MAX"), "{}", refused.message());
}

#[tokio::test(start_paused = true)]
async fn without_memory_queries_wait_and_then_fail() {
    let size = 6 << 20;
    let memory = Governor::new(Shares::exact(size, &[(Part::Tail, size, 0), (Part::Answers, 1 << 20, 0)]));
    let fixture = Fixture::within(Arc::clone(&memory), no_wait(), &[]).await;
    fill(&fixture, 0, 60).await;

    let other = memory.reserve(Part::Tail, 5 << 20).unwrap();
    let status = fixture.recent(0).await.unwrap_err();
    assert_eq!(status.code(), tonic::Code::ResourceExhausted, "{}", status.message());
    assert!(status.message().contains("tail"), "{}", status.message());

    drop(other);
    tokio::time::sleep(IDLE).await;
    assert_eq!(span_names(&fixture, 0).await, names(0..60));
}

#[tokio::test(start_paused = true)]
async fn a_query_cancelled_while_the_log_is_read_leaves_no_gap() {
    let fixture = Fixture::within(Governor::unlimited(), no_wait(), &[]).await;
    fill(&fixture, 0, 200).await;

    // Work runs in place here, so a query is only ever interrupted where it waits for the log.
    let read_delay_max = Duration::from_millis(20);
    fixture.handle.set_faults(Faults { read_delay_max, ..Faults::default() });

    let mut gone_early = 0;
    for polls in 1..20 {
        let mut gone = Box::pin(span_names(&fixture, 0));
        let mut answered = false;
        for _ in 0..polls {
            answered = futures::poll!(&mut gone).is_ready();
            if answered {
                break;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        drop(gone);
        if !answered {
            gone_early += 1;
        }

        assert_eq!(span_names(&fixture, 0).await, names(0..200), "after {polls} polls");
        tokio::time::sleep(IDLE).await;
    }
    assert!(gone_early > 0, "all were answered before they went away");
}

/// What it sent before it failed is not counted.
#[tokio::test(start_paused = true)]
async fn an_owner_that_fails_midway_is_replaced_by_the_log() {
    let spans: Vec<_> = (1..9).map(|id| test_span(id, id, 0, 1, "a")).collect();
    let value = encoded(&spans);
    let torn = move |_: &_| Ok([columns(&spans, 1), columns(&spans, 2)].concat());
    let fixture = Fixture::new(Config::default(), &[("local", &FakeIngester::of_columns(torn))]).await;
    fixture.announce(Some("local")).await;
    fixture.append_values([value]).await;

    assert_eq!(counted(&fixture, with_recent(job(&series("{ } | count_over_time()"), &[]))).await, 8);
}

#[tokio::test(start_paused = true)]
async fn a_search_that_is_refused_reads_no_log() {
    let spans: Vec<_> = (1..200).map(|id| test_span(id, id, 0, 1, "a")).collect();
    let values = [encoded(&spans), encoded(&spans)];
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&spans, 1)));
    let config = Config { search_recent_bytes_max: ByteSize(200), ..Config::default() };
    let fixture = Fixture::new(config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    fixture.append_values(values).await;

    let refused = fixture.search(with_recent(job(&traces("{ } >> { }", 5), &[]))).await.unwrap_err();
    assert_eq!((refused.code(), fixture.metrics.log_bytes.get()), (tonic::Code::OutOfRange, 0));
}

#[tokio::test(start_paused = true)]
async fn offsets_without_records_are_not_waited_for() {
    // With and without a shared tail.
    for search_recent_bytes_max in [ByteSize::mib(64), ByteSize(0)] {
        let config = Config { search_recent_bytes_max, ..no_wait() };
        let fixture = Fixture::within(Governor::unlimited(), config, &[]).await;

        for number in 0..3 {
            fill(&fixture, number, 1).await;
            for _ in 0..2 {
                fixture.handle.skip_offsets(SPANS, PARTITION, 1);
                assert_eq!(span_names(&fixture, 0).await, names(0..number + 1));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_tail_does_not_answer_for_offsets_that_are_used_again() {
    let fixture = Fixture::within(Governor::unlimited(), no_wait(), &[]).await;
    let ask = async |from_offset, incarnation| {
        let source = RecentSource { partition: PARTITION.0, from_offset, log_only: true, incarnation };
        fixture.run(Source::Recent(source)).await.unwrap().names
    };

    fill(&fixture, 0, 3).await;
    assert_eq!(ask(0, Some(0)).await.len(), 3);

    fixture.handle.lose_end(SPANS, PARTITION, Offset(1));
    fill(&fixture, 7, 1).await;
    assert_eq!(ask(1, Some(1)).await, ["span 7"]);
}

#[tokio::test(start_paused = true)]
async fn a_long_trace_is_truncated_close_to_its_limit() {
    let all = names(1000..5000);
    let spans: Vec<_> = all.iter().map(|name| (7, name.as_str())).collect();
    let job_bytes_max = ByteSize(super::fixture::encoded(&spans).len() as u64 * 3 / 4);
    let fixture = Fixture::new(Config { job_bytes_max, ..no_wait() }, &[]).await;
    fixture.append(&[&spans]).await;

    let answered = fixture.recent(0).await.unwrap();
    assert!(answered.metrics.truncated);
    assert!((2500..=3000).contains(&answered.names.len()), "{} spans", answered.names.len());
}
