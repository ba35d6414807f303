//! Searches of traces that are spread over blocks and slices of time.

use std::ops::Range;

use vivace_digest::hash_index::{IndexBuilder, Location};
use vivace_digest::{DigestFolder, DigestId, SectionKind, trace_ids};
use vivace_job::Job;
use vivace_memory::{Governor, Part, Shares};
use vivace_model::{Partition, TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    BlockRef, FoundTrace, OutOfRangeBlock, OutOfRangeBlocks, ScanBlock, Search, SearchJobMetrics,
    TraceIdIndex, TracesKind,
};
use vivace_spans::BlockConfig;

use super::fixture::{FakeIngester, Fixture};
use super::search_fixture::{
    SECOND, START, TestSpan, columns, counted, encoded, found, full_traces, ids, job, run, series, store,
    store_as, store_by_id, test_span, traces, with_recent,
};
use crate::Config;

/// Random traces from a seed.
fn random_spans(mut seed: u64) -> Vec<TestSpan> {
    let mut dice = move |sides: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 33) % sides
    };

    let mut spans = Vec::new();
    for trace in 1..40 {
        let count = 1 + dice(11) as u8;
        let begin = dice(1000);
        for id in 1..=count {
            let parent = if id == 1 || dice(12) == 0 { 0 } else { 1 + dice(u64::from(id) - 1) as u8 };
            let name = ["a", "b", "c", "d"][dice(4) as usize];
            let service = ["shop", "cart", "bank"][dice(3) as usize];
            let start = begin + u64::from(id) + dice(3);
            spans.push(TestSpan { service, ..test_span(trace, id, parent, start, name) });
        }
    }
    spans
}

const FULL_TRACE_QUERIES: [&str; 12] = [
    "{ name = `a` } >> { name = `b` }",
    "{ name = `a` } > { name = `b` }",
    "{ resource.service.name = `bank` } << { name = `c` }",
    "{ name = `a` } ~ { name = `b` }",
    "{ name = `a` } && { name = `d` }",
    "{ name = `a` } !>> { name = `b` }",
    "{ name = `a` } | count() > 2",
    "{ } | avg(duration) > 4ms",
    "{ } | by(resource.service.name) | count() > 1",
    "{ rootName = `a` && name = `b` }",
    "{ traceDuration > 8s }",
    "{ span.number = 11 } << { name = `b` }",
];

async fn sliced(fixture: &Fixture, path: &str, spans: &[TestSpan], slice_rows: usize) -> ScanBlock {
    store_as(fixture, path, spans, &BlockConfig { slice_rows, ..BlockConfig::default() }).await
}

/// A job as the query-frontend plans it, for a range in seconds.
fn ranged(search: Search, range: &Range<u64>, blocks: &[ScanBlock]) -> Job {
    let start = START + range.start * SECOND;
    let end = START + range.end * SECOND;
    let slack = 1800 * SECOND;

    let out_of_range = OutOfRangeBlocks {
        long: slack / 2,
        slack_without_root: 48 * slack,
        arriving_since: u64::MAX,
        ..OutOfRangeBlocks::default()
    };

    let mut job = job(&Search { start, end, ..search }, blocks);
    let scan = full_traces(&mut job);
    scan.near = Some(UnixNanos(start - slack)..UnixNanos(end + slack));
    scan.out_of_range = Some(out_of_range);
    job
}

/// Blocks of 500 seconds each. In one trace of three, some spans are ten minutes early or late.
fn scattered(seed: u64) -> Vec<Vec<TestSpan>> {
    let mut blocks = vec![Vec::new(); 5];
    for mut span in random_spans(seed) {
        span.start += if span.trace % 3 == 0 { 600 * (u64::from(span.id) % 3) } else { 600 };
        blocks[span.start as usize / 500].push(span);
    }
    blocks.retain(|spans| !spans.is_empty());
    blocks
}

#[tokio::test]
async fn the_newest_full_traces_are_the_first_of_all_by_time_and_by_id() {
    for seed in 0..2 {
        let fixture = Fixture::new(Config::default(), &[]).await;
        let parts = scattered(seed);
        let whole = [store(&fixture, "whole", &parts.concat(), 100_000).await];

        let mut by_time = Vec::new();
        let mut by_id = Vec::new();
        for (number, spans) in parts.iter().enumerate() {
            by_time.push(sliced(&fixture, &format!("by time {number}"), spans, 12).await);
            by_id.push(store_by_id(&fixture, &format!("by id {number}"), spans, 25).await);
        }

        for range in [0..3000, 200..700, 900..1200, 1700..2300] {
            for query in FULL_TRACE_QUERIES {
                let all = found(&fixture, ranged(traces(query, 100), &range, &whole)).await.traces;
                for (blocks, limit) in [(&by_time, 1), (&by_time, 4), (&by_time, 100), (&by_id, 2)] {
                    let newest = found(&fixture, ranged(traces(query, limit as u32), &range, blocks)).await;
                    assert_eq!(newest.traces, all[..all.len().min(limit)], "{query}, {range:?}, seed {seed}");
                    assert!(newest.more || all.len() <= limit, "{query}, {range:?}, seed {seed}");
                }
            }

            let count = |blocks| ranged(series("{ name = `a` } << { } | count_over_time()"), &range, blocks);
            assert_eq!(counted(&fixture, count(&by_time)).await, counted(&fixture, count(&whole)).await);
        }
    }
}

/// A trace every ten seconds, of a root and its child.
fn steady() -> Vec<TestSpan> {
    let mut spans = Vec::new();
    for trace in 1..=240 {
        let start = 10 * u64::from(trace);
        spans.push(test_span(trace, 1, 0, start, "a"));
        spans.push(test_span(trace, 2, 1, start, "b"));
    }
    spans
}

/// The traces of a job and its metrics, with empty caches. Slices have ten traces.
async fn first_answer(search: Search, range: Range<u64>) -> (Vec<FoundTrace>, SearchJobMetrics) {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let block = store(&fixture, "block", &steady(), 20).await;

    match run(&fixture, ranged(search, &range, &[block])).await {
        (Found::Traces(found), metrics, _) => (found.traces, metrics),
        (_, metrics, _) => (Vec::new(), metrics),
    }
}

#[tokio::test]
async fn a_search_of_any_age_inspects_few_slices() {
    for query in ["{ name = `b` }", "{ name = `a` } > { name = `b` }", "{ } | count() > 1"] {
        for (range, newest) in [(0..3000, 240), (2100..2400, 239), (700..1050, 104)] {
            let (found, metrics) = first_answer(traces(query, 3), range.clone()).await;
            assert_eq!(
                found.iter().map(|trace| trace.trace_id[0]).collect::<Vec<_>>(),
                [newest, newest - 1, newest - 2]
            );
            assert!(metrics.row_groups_inspected <= 3, "{query}, {range:?}: {metrics:?}");
            assert!(metrics.row_groups_skipped >= 20, "{query}, {range:?}: {metrics:?}");
        }
    }
}

#[tokio::test]
async fn a_structural_search_inspects_only_traces_with_both_operands() {
    // Every trace has `a`, and half have `b` below it. One in ten has `c`, but never beside `b`.
    let mut spans = steady();
    for child in spans.iter_mut().filter(|span| span.parent != 0 && span.trace % 2 == 0) {
        child.name = if child.trace % 10 == 0 { "c" } else { "d" };
    }
    let fixture = Fixture::new(Config::default(), &[]).await;
    let blocks = [sliced(&fixture, "block", &spans, 20).await];

    for (query, matches, inspected) in [
        ("{ name = `c` } >> { name = `b` }", 0, 0),
        ("{ name = `c` } >> { name = `a` }", 0, 24),
        ("{ name = `c` } << { name = `a` }", 24, 24),
    ] {
        let job = ranged(traces(query, 1000), &(0..3000), &blocks);
        let (Found::Traces(found), metrics, _) = run(&fixture, job).await else { panic!("{query}") };
        assert_eq!((found.traces.len(), metrics.traces_inspected), (matches, inspected), "{query}");
    }
}

#[tokio::test]
async fn a_trace_is_followed_if_only_its_slices_together_are_long() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let far = sliced(&fixture, "far", &[test_span(100, 9, 2, 90_000, "far")], 1).await.block;
    let blocks = [
        sliced(&fixture, "steady", &steady(), 20).await,
        sliced(&fixture, "second root", &[test_span(100, 7, 0, 2000, "other")], 1).await,
    ];

    let mut job = ranged(traces("{ name = `far` } << { name = `b` }", 9), &(0..3000), &blocks);
    let time = START + 90_000 * SECOND;
    let far = OutOfRangeBlock { block: far, start_min: time, end_max: time + SECOND };
    full_traces(&mut job).out_of_range.as_mut().unwrap().blocks.push(far);
    assert_eq!(ids(&found(&fixture, job).await), [100]);
}

#[tokio::test]
async fn trace_ids_are_read_only_for_results_that_name_traces() {
    let inspected = async |search| {
        let (_, metrics) = first_answer(search, 0..3000).await;
        (metrics.spans_inspected, metrics.traces_inspected)
    };

    assert_eq!(inspected(traces("{ name = `a` }", 1000)).await, (480, 240));
    assert_eq!(inspected(traces("{ name = `a` && span.number = 2 }", 1000)).await, (480, 0));
    assert_eq!(inspected(series("{ name = `a` } | count_over_time()")).await, (480, 0));
    assert_eq!(inspected(series("{ name = `a` } | count_over_time() by (trace:id)")).await, (480, 240));
}

#[tokio::test]
async fn pages_that_are_ruled_out_change_no_answer_and_no_summary() {
    for seed in 0..3 {
        let fixture = Fixture::new(Config::default(), &[]).await;
        let parts = scattered(seed);
        let mut whole = Vec::new();
        let mut paged = Vec::new();
        for (number, spans) in parts.iter().enumerate() {
            whole.push(store(&fixture, &format!("whole {number}"), spans, 100_000).await);
            // Traces have up to 11 spans, so many go on in a page that is not read.
            let config = BlockConfig { page_rows_max: 2 << seed, ..BlockConfig::default() };
            paged.push(store_as(&fixture, &format!("paged {number}"), spans, &config).await);
        }

        for query in [
            "{ span.number > 9 }",
            "{ status = error }",
            "{ duration > 10ms || span.number = 7 }",
            "{ span.number > 3 } | count() > 1",
            "{ duration > 3ms && traceDuration > 8s }",
            "{ } >> { duration > 3ms }",
            "{ parent.span.number > 2 }",
        ] {
            for limit in [2, 100] {
                let search = |blocks| job(&traces(query, limit), blocks);
                let expected = found(&fixture, search(&whole)).await;
                assert!(!expected.traces.is_empty(), "{query}, seed {seed}");
                assert_eq!(found(&fixture, search(&paged)).await, expected, "{query}, seed {seed}");
            }

            let inspected = run(&fixture, job(&traces(query, 100), &paged)).await.1.spans_inspected;
            assert!(inspected <= parts.concat().len() as u64, "{query}, seed {seed}");

            let count = |blocks| job(&series(&format!("{query} | count_over_time() by (trace:id)")), blocks);
            assert_eq!(counted(&fixture, count(&paged)).await, counted(&fixture, count(&whole)).await);
        }

        let inspected = async |blocks| {
            run(&fixture, job(&series("{ span.number > 9 } | rate()"), blocks)).await.1.spans_inspected
        };
        assert!(inspected(&paged).await < inspected(&whole).await, "seed {seed}");
    }
}

#[tokio::test]
async fn a_trace_is_found_by_a_row_before_or_after_the_range() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let others = [test_span(100, 3, 2, 1900, "late"), test_span(101, 3, 2, 300, "early")];
    let blocks =
        [sliced(&fixture, "steady", &steady(), 20).await, sliced(&fixture, "others", &others, 1).await];

    for (query, trace) in [("{ name = `late` } << { }", 100), ("{ name = `early` } << { }", 101)] {
        assert_eq!(ids(&found(&fixture, ranged(traces(query, 1), &(900..1200), &blocks)).await), [trace]);
    }
}

#[tokio::test]
async fn a_job_says_if_it_has_not_followed_all_traces_without_a_root() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let out_of_range = sliced(&fixture, "far", &[test_span(1, 1, 0, 100, "a")], 100).await.block.unwrap();

    let index = index_of(&fixture, &[1; 16]).await;

    for (count, rows, has_index, is_partial) in [
        (256_u16, 3_000_000, false, false),
        (257, 1, false, false),
        (257, 3_000_000, false, true),
        (16_384, 3_000_000, true, false),
        (16_385, 3_000_000, true, true),
    ] {
        let child = |number: u16| TestSpan {
            series: (number >> 8) as u8,
            ..test_span(number as u8, 2, 1, 9000, "b")
        };
        let children: Vec<_> = (1..=count).map(child).collect();
        let near = sliced(&fixture, &format!("near {count}"), &children, usize::from(count).max(100)).await;

        let mut job = ranged(series("{ } > { name = `b` } | count_over_time()"), &(8000..10_000), &[near]);
        let block = Some(BlockRef { rows, ..out_of_range.clone() });
        let far = full_traces(&mut job).out_of_range.as_mut().unwrap();
        far.blocks.push(OutOfRangeBlock { block, start_min: START, end_max: START + 200 * SECOND });
        far.indexes.extend(has_index.then(|| index.clone()));

        assert_eq!(run(&fixture, job).await.1.far_traces_skipped, is_partial, "{count} traces, {rows} rows");
    }
}

/// Stores an index which says that the first out-of-range block has this trace.
async fn index_of(fixture: &Fixture, id: &[u8; 16]) -> TraceIdIndex {
    let mut index = IndexBuilder::default();
    index.add(Location::default(), [trace_ids::hash(id)]);

    let folder = DigestFolder::new(&fixture.store, "spans", Partition(0), &TenantId::default());
    let mut writer = folder.writer(DigestId::new(UnixNanos(START), [0; 10]), Vec::new());
    let header = index.finish(&mut writer);
    writer.end_section(SectionKind::TraceIds, header);
    let digest = writer.finish().await.unwrap();

    TraceIdIndex {
        section: folder.section(&digest, SectionKind::TraceIds),
        blocks: vec![0],
        positions: vec![0],
    }
}

#[tokio::test]
async fn an_earlier_fragment_that_is_read_ahead_hides_no_trace() {
    // Trace 9 fills the answer, until its first span is found. Then trace 5 is the newest.
    let newest = [test_span(1, 1, 0, 900, "x"), test_span(2, 1, 0, 800, "x"), test_span(9, 2, 1, 700, "a")];
    let mut parts: Vec<_> = newest.into_iter().map(|span| vec![span]).collect();
    parts.push(vec![test_span(9, 1, 0, 100, "a"), test_span(8, 1, 0, 700, "x")]);
    parts.push(vec![test_span(5, 1, 0, 500, "a")]);

    let fixture = Fixture::new(Config::default(), &[]).await;
    let mut blocks = Vec::new();
    for (number, spans) in parts.iter().enumerate() {
        blocks.push(store(&fixture, &number.to_string(), spans, 100).await);
    }

    assert_eq!(ids(&found(&fixture, job(&traces("{ name = `a` }", 1), &blocks)).await), [5]);
}

/// A querier that allows a job the ids of about two traces, so that each is searched in parts.
async fn short_of_ids() -> Fixture {
    const BUDGET: usize = 1 << 30;

    let memory = Governor::new(Shares::exact(BUDGET, &Part::ALL.map(|part| (part, BUDGET, 0))));
    // The allowance depends on what the ledger leaves at the start.
    let _ledger = memory.reserve(Part::Ledger, BUDGET - 1600).unwrap();
    Fixture::within(memory, Config::default(), &[]).await
}

#[tokio::test]
async fn traces_whose_ids_do_not_fit_are_searched_in_parts_with_the_same_results() {
    let ample = Fixture::new(Config::default(), &[]).await;
    let short = short_of_ids().await;
    let parts = scattered(1);
    let whole = [store(&ample, "whole", &parts.concat(), 100_000).await];
    let mut blocks = Vec::new();
    for (number, spans) in parts.iter().enumerate() {
        blocks.push(sliced(&short, &format!("part {number}"), spans, 12).await);
    }

    let newest = |limit| Kind::Traces(TracesKind { limit, spans_max: 3 });
    let slowest = |limit| Kind::SlowestTraces(TracesKind { limit, spans_max: 3 });
    for range in [0..3000, 900..1200] {
        for query in FULL_TRACE_QUERIES {
            for kind in [newest(2), newest(100), slowest(3)] {
                let search = Search { kind: Some(kind), ..traces(query, 0) };
                let expected = found(&ample, ranged(search.clone(), &range, &whole)).await;
                let in_parts = found(&short, ranged(search, &range, &blocks)).await;
                assert_eq!(in_parts.traces, expected.traces, "{query}, {range:?}");
            }
        }

        let count = |blocks| ranged(series("{ name = `a` } << { } | count_over_time()"), &range, blocks);
        assert_eq!(counted(&short, count(&blocks)).await, counted(&ample, count(&whole)).await);
    }
}

#[tokio::test]
async fn full_trace_searches_do_not_depend_on_how_traces_are_split() {
    for seed in 0..3 {
        let spans = random_spans(seed);
        let part_of = |index: usize| (index as u64 * 7 + seed * 3 + index as u64 / 5) % 5;
        let spans_of = |part: u64| -> Vec<TestSpan> {
            let in_part = spans.iter().enumerate().filter(|(index, _)| part_of(*index) == part);
            in_part.map(|(_, span)| span.clone()).collect()
        };

        let recent = spans_of(3);
        let tail = spans_of(4);
        let answered = recent.clone();
        let ingester = FakeIngester::of_columns(move |_| Ok(columns(&answered, 1)));
        let config = Config {
            search_rows_max: 30,
            search_job_pieces_max: 2,
            catch_up_wait: std::time::Duration::ZERO,
            ..Config::default()
        };
        let fixture = Fixture::new(config, &[("local", &ingester)]).await;
        fixture.announce(Some("local")).await;
        fixture.append_values([encoded(&recent), encoded(&tail)]).await;

        let one = store(&fixture, "one", &spans, 100_000).await;
        let small = store(&fixture, "small", &spans, 5).await;
        let mut cut = Vec::new();
        for block in 0..3 {
            cut.push(store(&fixture, &format!("cut {block}"), &spans_of(block), 7).await);
        }

        for (start, end) in [(0, 0), (START + 300 * SECOND, START + 700 * SECOND)] {
            for query in FULL_TRACE_QUERIES {
                let search_job =
                    |blocks: &[ScanBlock]| job(&Search { start, end, ..traces(query, 100) }, blocks);
                let expected = found(&fixture, search_job(std::slice::from_ref(&one))).await;
                let groups = found(&fixture, search_job(std::slice::from_ref(&small))).await;
                assert_eq!(groups, expected, "{query} in small row groups, seed {seed}, from {start}");
                let fragments = found(&fixture, with_recent(search_job(&cut))).await;
                assert_eq!(fragments, expected, "{query} in fragments, seed {seed}, from {start}");
            }
        }
        let search_job =
            |blocks: &[ScanBlock]| job(&series("{ name = `a` } >> { } | count_over_time()"), blocks);
        let expected = counted(&fixture, search_job(&[one])).await;
        assert!(expected > 0);
        assert_eq!(counted(&fixture, with_recent(search_job(&cut))).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_search_releases_its_permit() {
    let config = Config { jobs_max: 1, jobs_waiting_max: 0, ..Config::default() };
    let fixture = super::round_trips::on_bucket_with(config).await;
    let block = store(&fixture, "block", &random_spans(1), 5).await;

    for _ in 0..3 {
        let cancelled =
            fixture.search(job(&series("{ } >> { } | count_over_time()"), std::slice::from_ref(&block)));
        let mut cancelled = Box::pin(cancelled);
        assert!(futures::poll!(&mut cancelled).is_pending());
        drop(cancelled);
    }

    found(&fixture, job(&traces("{ } >> { }", 5), &[block])).await;
}

/// The query-frontend searches again if the true start of a trace lies before the point at which the list was cut.
#[tokio::test]
async fn an_earlier_fragment_does_not_hide_where_the_list_was_cut() {
    let fixture = Fixture::new(Config::default(), &[]).await;
    let newer = [test_span(1, 2, 1, 100, "a"), test_span(2, 1, 0, 90, "a"), test_span(3, 1, 0, 120, "b")];
    let older = [test_span(1, 1, 0, 50, "a"), test_span(4, 1, 0, 110, "b")];
    let blocks = [sliced(&fixture, "newer", &newer, 10).await, sliced(&fixture, "older", &older, 10).await];

    let newest = found(&fixture, job(&traces("{ name = `a` }", 1), &blocks)).await;
    let start = newest.traces[0].summary.as_ref().map(|summary| summary.start);
    assert_eq!((newest.traces[0].trace_id[0], newest.more, start), (1, true, Some(START + 100 * SECOND)));
}
