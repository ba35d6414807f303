//! Full traces whose recent data does not fit into memory at once.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use vivace_job::TraceSeeds;
use vivace_memory::{Governor, Part};
use vivace_model::ByteSize;
use vivace_model::scan::TraceShare;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{NamedTrace, RecentColumnsPart, RecentColumnsRequest, Search};

use super::fixture::{FakeIngester, Fixture};
use super::search_fixture::{
    TestSpan, columns_in_parts, counted, encoded, full_traces, ids, job, run, series, sources, test_span,
    traces, with_recent,
};
use crate::Config;

/// Less than the chains take even when they are compressed.
fn tiny() -> ByteSize {
    ByteSize(half().0 / 4)
}

/// Forty traces, each a chain of ten spans.
fn chains() -> Vec<TestSpan> {
    let spans =
        |trace| (1..=10).map(move |id| test_span(trace, id, id - 1, u64::from(trace) + u64::from(id), "a"));
    (5..=200).step_by(5).flat_map(spans).collect()
}

/// A part for each trace.
fn columns(spans: &[TestSpan], through: u64) -> Vec<RecentColumnsPart> {
    let traces = spans.chunk_by(|left, right| left.trace == right.trace);
    traces.flat_map(|trace| columns_in_parts(trace, through, usize::MAX)).collect()
}

/// Half of the memory that their columns take.
fn half() -> ByteSize {
    ByteSize(columns(&chains(), 1).iter().map(|part| part.arrow.len() as u64).sum::<u64>() / 2)
}

/// An ingester that has the chains. It calls `asked` with each request.
fn ingester(asked: impl Fn(&RecentColumnsRequest) + Send + Sync + 'static) -> Arc<FakeIngester> {
    FakeIngester::of_columns(move |request| {
        asked(request);
        let share = TraceShare::new(request.share, request.shares);
        let spans: Vec<_> = chains().into_iter().filter(|span| share.has(&[span.trace; 16])).collect();

        // An ingester says up to where its answer is complete even if that is empty.
        let end = RecentColumnsPart { through_offset: 1, ..RecentColumnsPart::default() };
        Ok(if spans.is_empty() { vec![end] } else { columns(&spans, 1) })
    })
}

/// The results of some searches, and how many shares the ingester was asked for.
async fn search(limit: Option<ByteSize>, searches: &[Search]) -> (Vec<Found>, Vec<u32>) {
    let asked: Arc<Mutex<Vec<u32>>> = Arc::default();
    let shares = Arc::clone(&asked);
    let ingester = ingester(move |request| shares.lock().push(request.shares));

    let default = Config { catch_up_wait: Duration::ZERO, ..Config::default() };
    let config =
        Config { search_recent_bytes_max: limit.unwrap_or(default.search_recent_bytes_max), ..default };
    let fixture = Fixture::new(config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;

    // The ingester lacks the second record.
    let newer = [test_span(5, 11, 10, 16, "b"), test_span(200, 11, 10, 211, "b")];
    fixture.append_values([encoded(&chains()), encoded(&newer)]).await;

    let mut found = Vec::new();
    for search in searches {
        let parts = fixture.search(with_recent(job(search, &[]))).await.unwrap();
        found.extend(parts.into_iter().filter_map(|part| part.found));
    }
    let asked = asked.lock().clone();
    (found, asked)
}

#[tokio::test]
async fn traces_are_searched_share_by_share_if_they_take_too_much_memory() {
    let searches = [
        series("{ span.number = 7 } >> { } | count_over_time() by (name)"),
        traces("{ span.number = 1 } >> { name = `b` }", 100),
    ];

    let (expected, asked) = search(None, &searches).await;
    assert_eq!(asked, [1, 1]);
    let Found::Traces(both) = &expected[1] else { panic!("{expected:?}") };
    assert_eq!(both.traces.len(), 2);

    let (found, asked) = search(Some(half()), &searches).await;
    assert_eq!(found, expected);
    assert_eq!(asked, [1, 1], "their rows fit compressed");

    let (found, asked) = search(Some(tiny()), &searches).await;
    assert_eq!(found, expected);
    assert!(asked.iter().any(|shares| *shares > 1), "{asked:?}");
}

#[tokio::test]
async fn a_trace_of_several_tenants_is_complete_in_its_share() {
    let ingester = FakeIngester::of_columns(|request| {
        let share = TraceShare::new(request.share, request.shares);
        let tenant = &request.search.as_ref().unwrap().tenant;
        let is_asked_for =
            |span: &TestSpan| share.has(&[span.trace; 16]) && (span.id == 1) == (tenant == "roots");
        let spans: Vec<_> = chains().into_iter().filter(is_asked_for).collect();
        Ok(if spans.is_empty() { vec![RecentColumnsPart::default()] } else { columns(&spans, 0) })
    });

    for (limit, tenants) in
        [(half(), ["roots", "rest"]), (tiny(), ["roots", "rest"]), (tiny(), ["rest", "roots"])]
    {
        let config = Config { search_recent_bytes_max: limit, ..Config::default() };
        let fixture = Fixture::new(config, &[("local", &ingester)]).await;
        fixture.announce(Some("local")).await;

        let mut job = with_recent(job(&series("{ span.number = 1 } >> { } | count_over_time()"), &[]));
        sources(&mut job).joint_tenants = tenants.map(str::to_owned).into();
        assert_eq!(counted(&fixture, job).await, 40 * 9);
    }
}

#[tokio::test]
async fn only_the_memory_for_messages_is_reserved_between_shares() {
    let memory = Governor::unlimited();
    let reserved: Arc<Mutex<Vec<usize>>> = Arc::default();
    let governor = Arc::clone(&memory);
    let seen = Arc::clone(&reserved);
    let ingester = ingester(move |_| seen.lock().push(governor.used(Part::Tail)));

    let config = Config { search_recent_bytes_max: tiny(), ..Config::default() };
    let fixture = Fixture::within(memory, config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    fixture.append_values([encoded(&chains())]).await;

    let search = traces("{ span.number = 1 } >> { span.number = 2 }", 100);
    fixture.search(with_recent(job(&search, &[]))).await.unwrap();

    let reserved = reserved.lock();
    assert!(reserved.len() > 1, "all traces, then those that did not fit: {reserved:?}");
    assert!(reserved.iter().all(|bytes| *bytes == 4 << 20), "{reserved:?}");
}

#[tokio::test]
async fn the_job_of_a_named_trace_reads_no_other_recent_trace() {
    let ingester = ingester(|_| ());
    let fixture = Fixture::new(Config::default(), &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;
    fixture.append_values([encoded(&chains())]).await;

    let search = traces("{ span.number = 1 } >> { }", 100);
    for chain in chains().chunks(10) {
        let trace = chain[0].trace;
        let named = NamedTrace { trace_id: vec![trace; 16], end: u64::MAX, ..NamedTrace::default() };
        let mut job = with_recent(job(&search, &[]));
        full_traces(&mut job).seeds = TraceSeeds::Named(Box::new(named));

        let (found, metrics, _) = run(&fixture, job).await;
        let Found::Traces(found) = &found else { panic!("{found:?}") };
        assert_eq!(ids(found), [trace]);
        assert_eq!(metrics.bytes_read, columns(chain, 1)[0].arrow.len() as u64);
    }
}
