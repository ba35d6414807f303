//! Search jobs of each kind, their errors and their limits.

use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use parking_lot::Mutex;
use tonic::{Code, Status};
use vivace_job::{FollowUp, Job, JobOutcome, Task};
use vivace_memory::{Governor, Part};
use vivace_model::{ByteSize, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    CountFile, CountsJob, DigestLookup, DigestSection, FoundTags, FoundTrace, Gap, Search, SummariesKind,
    TagNamesKind, TagValuesKind,
};
use vivace_proto::version::refusal;

use super::fixture::{FakeIngester, Fixture};
use super::search_fixture::{
    SECOND, START, TestSpan, columns, counted, encoded, found, full_traces, ids, job, run, search, series,
    sources, store, test_span, traces, with_recent,
};
use crate::Config;

fn matched(trace: &FoundTrace) -> u32 {
    trace.spansets.iter().map(|spanset| spanset.matched).sum()
}

fn spans_of(trace: &FoundTrace) -> u32 {
    trace.summary.as_ref().unwrap().services.iter().map(|service| service.spans).sum()
}

#[tokio::test]
async fn the_newest_traces_come_first_with_summaries_of_the_full_trace() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    // Row groups of two rows: traces 1 and 3 are split.
    let older = [
        test_span(1, 1, 0, 10, "a"),
        test_span(1, 2, 1, 11, "b"),
        test_span(1, 3, 1, 12, "b"),
        test_span(2, 1, 0, 13, "c"),
    ];
    let newer = [
        test_span(3, 1, 0, 20, "b"),
        test_span(3, 2, 1, 21, "x"),
        test_span(3, 3, 1, 22, "y"),
        test_span(4, 1, 0, 23, "c"),
    ];
    let blocks = [store(&fixture, "newer", &newer, 2).await, store(&fixture, "older", &older, 2).await];

    let all = found(&fixture, job(&traces("{ name = `b` }", 10), &blocks)).await;
    assert_eq!(ids(&all), [3, 1]);
    let counts: Vec<_> = all.traces.iter().map(|trace| (matched(trace), spans_of(trace))).collect();
    assert_eq!(counts, [(1, 3), (2, 3)], "spans that do not match count, wherever they are");
    assert_eq!(all.traces[1].summary.as_ref().unwrap().start, START + 10 * SECOND);
    assert_eq!(all.traces[1].summary.as_ref().unwrap().root.as_ref().unwrap().name, "a");

    let one = found(&fixture, job(&traces("{ name = `b` }", 1), &blocks)).await;
    assert_eq!((ids(&one), one.more), (vec![3], true));

    let (_, metrics, _) = run(&fixture, job(&traces("{ name = `nowhere` }", 10), &blocks)).await;
    assert_eq!((metrics.blocks_inspected, metrics.blocks_skipped), (2, 2));
    assert_eq!((metrics.row_groups_inspected, metrics.row_groups_skipped), (0, 6));
    assert_eq!(metrics.spans_inspected, 0);
}

#[tokio::test]
async fn summaries_include_fragments_that_do_not_match_in_any_order_of_traces() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let matching: Vec<_> = (1..9).map(|trace| test_span(trace, 1, 0, 50 + u64::from(trace), "b")).collect();
    let others: Vec<_> =
        (0..24).map(|at| test_span(1 + at / 3, 2 + at % 3, 1, 40 + u64::from(at), "x")).collect();
    let blocks = [store(&fixture, "1", &matching, 100).await, store(&fixture, "2", &others, 100).await];

    let all = found(&fixture, job(&traces("{ name = `b` }", 10), &blocks)).await;
    let counts: Vec<_> = all.traces.iter().map(|trace| (trace.trace_id[0], spans_of(trace))).collect();
    assert_eq!(counts, [(8, 4), (7, 4), (6, 4), (5, 4), (4, 4), (3, 4), (2, 4), (1, 4)]);

    let trace_ids = [7, 2, 2, 5].map(|id| vec![id; 16]).into();
    let summaries_search =
        Search { start: 0, end: 0, ..search("", Kind::Summaries(SummariesKind { trace_ids })) };
    let summaries = found(&fixture, job(&summaries_search, &blocks)).await;
    assert_eq!(summaries.traces.iter().map(spans_of).collect::<Vec<_>>(), [4, 4, 4]);
}

#[tokio::test]
async fn blocks_older_than_the_newest_traces_are_not_read() {
    let fixture = Fixture::new(Config { search_job_pieces_max: 1, ..Config::default() }, &[]).await;
    let newer: Vec<_> = (1..9).map(|trace| test_span(trace, 1, 0, 100 + u64::from(trace), "a")).collect();
    let older: Vec<_> = (11..19).map(|trace| test_span(trace, 1, 0, u64::from(trace), "a")).collect();
    let mut blocks = vec![store(&fixture, "newer", &newer, 100).await];
    for number in 0..8 {
        blocks.push(store(&fixture, &format!("older {number}"), &older, 100).await);
    }

    let (found, metrics, _) = run(&fixture, job(&traces("{ }", 3), &blocks)).await;
    let Found::Traces(found) = found else { panic!("{found:?}") };
    assert_eq!(ids(&found), [8, 7, 6]);
    // Some are read ahead.
    assert!(metrics.row_groups_skipped >= 5, "{metrics:?}");
    assert!(found.more, "older blocks were skipped");
}

#[tokio::test]
async fn only_the_requested_row_groups_are_searched() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let spans: Vec<_> = (1..7).map(|trace| test_span(trace, 1, 0, 1, "a")).collect();
    let mut block = store(&fixture, "block", &spans, 2).await;

    block.row_groups = vec![2, 0];
    assert_eq!(
        counted(&fixture, job(&series("{ } | count_over_time()"), std::slice::from_ref(&block))).await,
        4
    );

    block.row_groups = vec![3];
    let status = fixture.search(job(&series("{ } | count_over_time()"), &[block])).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument);
}

#[tokio::test]
async fn each_span_counts_once_wherever_it_is() {
    let stored: Vec<_> = (1..20).map(|id| test_span(1, id, 0, u64::from(id), "a")).collect();
    let recent: Vec<_> = (20..25).map(|id| test_span(1, id, 0, u64::from(id), "a")).collect();
    let answered = recent.clone();
    let through = 5;
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&answered, through)));
    let config = Config { catch_up_wait: Duration::ZERO, ..Config::default() };
    let fixture = Fixture::new(config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;

    fixture.append_values(recent.iter().map(|span| encoded(std::slice::from_ref(span)))).await;
    let tail: Vec<_> = (25..32).map(|id| test_span(1, id, 0, u64::from(id), "b")).collect();
    fixture.append_values(tail.iter().map(|span| encoded(std::slice::from_ref(span)))).await;
    let block = store(&fixture, "block", &stored, 4).await;

    let counting = series("{ } | count_over_time()");
    let everything = with_recent(job(&counting, std::slice::from_ref(&block)));
    assert_eq!(counted(&fixture, everything).await, 31);

    let (_, metrics, through) = run(&fixture, with_recent(job(&counting, &[]))).await;
    assert_eq!((through, metrics.spans_inspected), (12, 12));
    assert_eq!(
        counted(&fixture, with_recent(job(&series("{ name = `b` } | count_over_time()"), &[]))).await,
        7
    );

    // Without the owner.
    let mut log_only = with_recent(job(&counting, &[block]));
    sources(&mut log_only).recent.as_mut().unwrap().log_only = true;
    assert_eq!(counted(&fixture, log_only).await, 31);
}

#[tokio::test]
async fn the_scan_of_a_gap_asks_the_owner_only_for_spans_of_its_time() {
    let asked = Arc::new(Mutex::new(Vec::new()));
    let requests = Arc::clone(&asked);
    let ingester = FakeIngester::of_columns(move |request| {
        let kind = request.search.clone().unwrap().kind;
        let limits_joins = matches!(kind, Some(Kind::Series(kind)) if kind.limits_joins);
        requests.lock().push((limits_joins, request.read_end));
        Ok(columns(&[test_span(1, 1, 0, 1, "a")], 1))
    });
    let fixture = Fixture::new(Config::default(), &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;

    let read_end = START + 60 * SECOND;
    let mut job = with_recent(job(&series("{ } >> { } | count_over_time()"), &[]));
    full_traces(&mut job).near = Some(UnixNanos(START)..UnixNanos(read_end));
    for is_gap in [true, false] {
        full_traces(&mut job).is_gap = is_gap;
        counted(&fixture, job.clone()).await;
    }
    assert_eq!(*asked.lock(), [(true, read_end), (false, read_end)]);
}

#[tokio::test(start_paused = true)]
async fn the_log_is_read_in_place_of_an_owner_of_another_version() {
    for refused in [refusal("/vivace.internal.v0.Recent/Columns"), Status::unimplemented("")] {
        let ingester = FakeIngester::of_columns(move |_| Err(refused.clone()));
        let fixture = Fixture::new(Config::default(), &[("local", &ingester)]).await;
        fixture.announce(Some("local")).await;
        fixture.append_values([encoded(&[test_span(1, 1, 0, 1, "a"), test_span(1, 2, 1, 2, "b")])]).await;

        assert_eq!(counted(&fixture, with_recent(job(&series("{ } | count_over_time()"), &[]))).await, 2);
    }
}

#[tokio::test]
async fn values_of_an_attribute_are_found() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let block =
        store(&fixture, "block", &[test_span(1, 1, 0, 1, "a"), test_span(1, 2, 1, 2, "b")], 100).await;

    let kind = Kind::TagValues(TagValuesKind { tag: "name".into(), values_max: 10 });
    let (found, ..) = run(&fixture, job(&search("", kind), &[block])).await;
    let Found::Tags(tags) = found else { panic!("{found:?}") };
    assert_eq!(tags.values.len(), 2);
}

#[tokio::test]
async fn names_of_attributes_are_found_with_and_without_a_query() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let spans: Vec<_> = (1..10).map(|id| test_span(1, id, 0, u64::from(id), "a")).collect();
    let block = store(&fixture, "block", &spans, 4).await;

    let mut answers = Vec::new();
    for query in ["", "{ span.number > 3 }"] {
        let kind = Kind::TagNames(TagNamesKind { scope: String::new(), names_max: 10 });
        let (found, ..) = run(&fixture, job(&search(query, kind), std::slice::from_ref(&block))).await;
        let Found::Tags(tags) = found else { panic!("{found:?}") };
        let scopes = tags.scopes.into_iter().filter(|scope| !scope.tags.is_empty());
        answers.push(scopes.map(|scope| (scope.name, scope.tags)).collect::<Vec<_>>());
    }

    let expected = [
        ("resource".to_owned(), vec!["service.name".to_owned()]),
        ("span".to_owned(), vec!["number".to_owned()]),
    ];
    assert_eq!(answers, [expected.clone(), expected]);
}

#[tokio::test]
async fn summaries_of_given_traces_are_returned() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let first = [
        test_span(1, 1, 0, 1, "a"),
        test_span(2, 1, 0, 2, "b"),
        test_span(2, 2, 1, 3, "b"),
        test_span(3, 1, 0, 2, "c"),
    ];
    let second = [test_span(2, 3, 1, 9, "d"), test_span(4, 1, 0, 2, "b")];
    let blocks = [store(&fixture, "1", &first, 2).await, store(&fixture, "2", &second, 2).await];

    let trace_ids = vec![vec![2; 16], vec![3; 16], vec![9; 16]];
    let summaries_search =
        Search { start: 0, end: 0, ..search("", Kind::Summaries(SummariesKind { trace_ids })) };
    let found = found(&fixture, job(&summaries_search, &blocks)).await;
    let counts: Vec<_> = found.traces.iter().map(|trace| (trace.trace_id[0], spans_of(trace))).collect();
    assert_eq!(counts, [(3, 1), (2, 3)]);
}

#[tokio::test]
async fn errors_say_what_to_do() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let block = store(&fixture, "block", &[test_span(1, 1, 0, 1, "a")], 100).await;
    let code = async |job: Job| fixture.search(job).await.unwrap_err().code();

    assert_eq!(code(job(&traces("{ name = ", 1), &[])).await, Code::InvalidArgument);

    let search = traces("{ name = `a` }", 1);
    let without_kind = Search { kind: None, ..search.clone() };
    assert_eq!(code(job(&without_kind, &[])).await, Code::InvalidArgument);

    let tenant = Search { tenant: "a/b".into(), ..search.clone() };
    assert_eq!(code(job(&tenant, &[])).await, Code::InvalidArgument);

    let mut gone = block.clone();
    gone.block.as_mut().unwrap().path = "gone".into();
    assert_eq!(code(job(&search, &[block.clone(), gone])).await, Code::FailedPrecondition);

    let rubbish = vec![0; usize::try_from(block.block.as_ref().unwrap().bytes).unwrap()];
    fixture.store.put(&Path::from("rubbish"), PutPayload::from(rubbish)).await.unwrap();
    let mut damaged = block;
    damaged.block.as_mut().unwrap().path = "rubbish".into();
    assert_eq!(code(job(&search, &[damaged])).await, Code::DataLoss);
}

#[tokio::test]
async fn too_much_recent_data_is_refused() {
    let config = Config { search_recent_bytes_max: ByteSize(2000), ..Config::default() };
    let fixture = Fixture::new(config, &[]).await;
    let spans: Vec<_> = (1..200).map(|id| test_span(1, id, 0, u64::from(id), "a")).collect();
    fixture.append_values([encoded(&spans)]).await;

    let status = fixture.search(with_recent(job(&traces("{ } >> { }", 5), &[]))).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange);
    assert!(status.message().contains("2000 bytes"), "{}", status.message());

    let names = Kind::TagNames(TagNamesKind { scope: String::new(), names_max: 100 });
    let (found, metrics, _) = run(&fixture, with_recent(job(&search("{ }", names), &[]))).await;
    assert!(matches!(found, Found::Tags(_)), "it needs one batch at a time: {found:?}");
    assert_eq!(metrics.spans_inspected, spans.len() as u64);
}

#[tokio::test]
async fn too_many_groups_end_a_job() {
    let config = Config { search_group_bytes_max: ByteSize(4096), ..Config::default() };
    let memory = Governor::unlimited();
    let fixture = Fixture::within(Arc::clone(&memory), config, &[]).await;
    let spans: Vec<_> = (1..200).map(|id| test_span(1, id, 0, u64::from(id), "a")).collect();
    let block = store(&fixture, "block", &spans, 1000).await;

    let by = |query: &str| job(&series(query), std::slice::from_ref(&block));
    assert_eq!(counted(&fixture, by("{ } | count_over_time() by(resource.service.name)")).await, 199);

    let status = fixture.search(by("{ } | count_over_time() by(span.number)")).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{}", status.message());
    assert!(status.message().contains("SEARCH_GROUP_BYTES_MAX"), "{}", status.message());
    assert!(memory.peak(Part::Groups) > 0);
    assert_eq!(memory.used(Part::Groups), 0);
}

#[tokio::test(start_paused = true)]
async fn recent_data_counts_by_its_memory() {
    let spans: Vec<TestSpan> = (1..200).map(|id| test_span(id, 1, 0, 1, "a")).collect();
    let sent: usize = columns(&spans, 1).iter().map(|part| part.arrow.len()).sum();

    // All columns of a message share its buffer, which counts once, not thirty times. These messages are small, so the
    // descriptions of their arrays weigh as much.
    let config = Config { search_recent_bytes_max: ByteSize(10 * sent as u64), ..Config::default() };
    let ingester = FakeIngester::of_columns(move |_| Ok(columns(&spans, 1)));
    let fixture = Fixture::new(config, &[("local", &ingester)]).await;
    fixture.announce(Some("local")).await;

    let found = found(&fixture, with_recent(job(&traces("{ }", 100), &[]))).await;
    assert_eq!(found.traces.len(), 100);
}

#[tokio::test]
async fn a_digest_that_cannot_be_read_leaves_its_blocks_to_a_scan() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let outcome = async |search: Search, task: Task| {
        let parts = fixture.search(Job { search, task }).await.unwrap();
        JobOutcome::of_parts(parts.into_iter().filter_map(|part| part.found).collect())
    };

    let missing = CountFile { path: "missing".into(), bytes: 100, footer_bytes: 50, invalid: Vec::new() };
    let times = vec![Gap { start: 0, end: u64::MAX }];
    let counts = Task::Rollups(CountsJob { times, files: vec![missing], ..CountsJob::default() });
    assert_eq!(outcome(series("{ } | rate()"), counts).await, JobOutcome::declined());

    let names = Kind::TagNames(TagNamesKind { scope: String::new(), names_max: 10 });
    let digest = DigestLookup { names: Some(DigestSection::default()), ..DigestLookup::default() };
    let looked_up = outcome(search("", names), Task::Lookup(vec![digest])).await;
    assert_eq!(looked_up.follow_up, Some(FollowUp::RowGroups(Vec::new())), "it names no digest");
    let [Found::Tags(FoundTags { scopes, .. })] = looked_up.results.as_slice() else {
        panic!("{looked_up:?}")
    };
    assert!(scopes.iter().all(|scope| scope.tags.is_empty()), "{scopes:?}");
}
