//! Searches for the slowest traces.

use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use proptest::prelude::*;
use serde_json::Value;
use tonic::{Code, Request};
use vivace_model::{ByteSize, Partition, TenantId};
use vivace_proto::internal::search::Kind;
use vivace_proto::otlp::trace::Span;
use vivace_proto::tempopb::SearchRequest;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;

use super::fixture::{Fixture, Options, span, traces};
use super::long_traces::{BEGIN, Case, HOUR, Trace, id, stored, trace};
use super::scripted::{Scripted, block_at, found, nothing, partition, traces_of};
use crate::Config;

/// A trace of seconds or minutes whose spans may each be elsewhere: no fragment tells how long it is.
fn scattered() -> impl Strategy<Value = Trace> {
    let steps = prop::collection::vec((0..60_u64, 0..4_u64), 0..4);
    let places = prop::collection::vec((prop::bool::weighted(0.2), any::<bool>(), 0..2_u8), 5);
    (0..600_u64, steps, prop::bool::weighted(0.2), places).prop_map(|(start, steps, ends, places)| {
        let start = 10 * HOUR + start;
        let mut all = vec![("root", start, 1)];
        all.extend(steps.into_iter().map(|(after, duration)| ("step", start + after, duration)));
        all.extend(ends.then_some(("last", start + 30, 2)));
        let mut trace = stored(&all);
        for (step, place) in trace.0.iter_mut().zip(places) {
            (step.recent, step.second, step.block) = place;
        }
        trace
    })
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 20, ..ProptestConfig::with_cases(3) })]

    #[test]
    fn the_slowest_are_those_of_whole_traces(
        // More in each partition than its first round takes.
        short in prop::collection::vec(scattered(), 150..250),
        long in prop::collection::vec(trace(), 0..5),
        (start, length) in (0..300_u64, prop_oneof![60..600_u64, Just(4 * HOUR)]),
        tenants in 1..=2_usize,
        limit in prop_oneof![1..8_usize, Just(20)],
    ) {
        let start = BEGIN + 10 * HOUR + start;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let case = Case::new([short, long].concat(), start..start + length, tenants).await;
            case.check_searches("slowest", limit).await;
        });
    }
}

/// Ids and durations in seconds of the slowest traces, and the metrics.
async fn slowest(case: &Case, limit: usize) -> (Vec<(String, u64)>, Value) {
    let parameters = format!("order=slowest\nlimit={limit}");
    let answer = case.get("/api/search", &parameters, "application/json").await.json();
    let row = |trace: &Value| {
        (trace["traceID"].as_str().unwrap().to_owned(), trace["durationMs"].as_u64().unwrap() / 1000)
    };
    (answer["traces"].as_array().unwrap().iter().map(row).collect(), answer["metrics"].clone())
}

#[tokio::test]
async fn faster_traces_are_not_evaluated() {
    // Most are as slow as the last of the answer.
    let trace = |number| stored(&[("root", HOUR, if number == 7 { 9 } else { 1 })]);
    let case = Case::new((0..2000).map(trace).collect(), BEGIN..BEGIN + 2 * HOUR, 1).await;
    let (found, metrics) = slowest(&case, 2).await;
    assert_eq!(found, [(hex::encode(id(7)), 9), (hex::encode(id(1999)), 1)]);
    assert!(metrics["inspectedTraces"].as_u64().unwrap() < 100, "{metrics}");
}

#[tokio::test]
async fn row_groups_that_are_too_brief_are_not_read() {
    // Jobs begin one by one, those that may have the longest traces first.
    let config = Config { query_jobs_max: 1, result_cache_bytes: ByteSize(0), ..Config::default() };
    let fixture = Fixture::new(Options { config, ..Options::default() }).await;
    for block in 0..5_u64 {
        let of_trace = |number: u64| {
            let brief = span("root", BEGIN + block * 60 + number % 10);
            let nanos = if (block, number) == (2, 0) { 600_000_000_000 } else { number };
            let trace_id = id((block * 100 + number) as usize).to_vec();
            Span { trace_id, end_time_unix_nano: brief.start_time_unix_nano + nanos, ..brief }
        };
        fixture.ingest(Partition(0), 1, &traces((0..100).map(of_trace).collect())).await;
    }
    fixture.refresh().await;
    let bytes = async |limit: usize| {
        let answer = fixture.get(&format!("/api/search?order=slowest&limit={limit}"), &[]).await.json();
        assert_eq!(answer["traces"][0]["durationMs"], 600_000);
        answer["metrics"]["inspectedBytes"].as_str().unwrap().parse::<u64>().unwrap()
    };
    // The first answer loads footers and ids.
    bytes(1).await;
    let (of_one_block, of_all) = (bytes(1).await, bytes(2).await);
    assert!(2 * of_one_block < of_all, "{of_one_block} and {of_all}");
}

#[tokio::test]
async fn the_stream_has_the_order_too_and_both_refuse_others() {
    let fixture = Fixture::new(Options::default()).await;
    let of_trace = |number: u64| {
        let brief = span("root", BEGIN + number);
        let end_time_unix_nano = brief.start_time_unix_nano + 10 - number;
        Span { trace_id: id(number as usize).to_vec(), end_time_unix_nano, ..brief }
    };
    fixture.ingest(Partition(0), 1, &traces((0..3).map(of_trace).collect())).await;
    fixture.refresh().await;
    let search = |order: &str, query: &str| {
        let request =
            SearchRequest { order: order.into(), query: query.into(), limit: 2, ..SearchRequest::default() };
        fixture.streaming.search(Request::new(request))
    };
    // The results of one order are cached when the other is asked for.
    for (order, query, expected) in [
        ("", "", [2, 1]),
        ("slowest", "", [0, 1]),
        ("newest", "", [2, 1]),
        ("", "{} with(slowest=true)", [0, 1]),
        ("", "{} with(slowest=false)", [2, 1]),
        ("newest", "{} with(slowest=true)", [2, 1]),
    ] {
        let messages: Vec<_> = search(order, query).await.unwrap().into_inner().try_collect().await.unwrap();
        let found: Vec<_> = messages.last().unwrap().traces.iter().map(|it| it.trace_id.clone()).collect();
        assert_eq!(found, expected.map(|number| hex::encode(id(number))), "{order} {query}");
    }
    assert_eq!(search("oldest", "").await.err().unwrap().code(), Code::InvalidArgument);
    let answer = fixture.get("/api/search?order=oldest", &[]).await;
    assert_eq!((answer.status.as_u16(), answer.text().as_str()), (400, "order must be newest or slowest"));
}

#[tokio::test]
async fn a_hint_asks_for_the_slowest_and_only_long_traces_get_a_note_on_pauses() {
    for (seconds, has_note) in [(9, false), (HOUR, true)] {
        let traces = vec![stored(&[("root", 0, seconds)]), stored(&[("root", HOUR, 5)])];
        let case = Case::new(traces, BEGIN..BEGIN + 2 * HOUR, 1).await;
        let answer = case.get("/api/search", "hints=true\nq={} with(slowest=true)", "application/json").await;

        assert_eq!(answer.json()["traces"][0]["durationMs"], seconds * 1000);
        assert_eq!(
            answer.text().contains("longer than 15m. A trace that pauses"),
            has_note,
            "{}",
            answer.text()
        );
    }
}

#[tokio::test]
async fn the_last_line_names_damaged_blocks() {
    let traces = vec![stored(&[("root", 0, 5)]), stored(&[("root", 4 * HOUR, 9)])];
    let case = Case::new(traces, BEGIN..BEGIN + 5 * HOUR, 1).await;
    let view = case.fixture.views.current();
    let mut blocks = view.partitions().iter().flat_map(|state| state.live().iter());
    let lost = blocks.find(|block| block.start_min.as_secs() > BEGIN).unwrap().path();
    case.fixture.store.delete(&lost).await.unwrap();
    let text = case.get("/api/search", "order=slowest", "application/x-ndjson").await.text();
    let last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!((&last["done"], &last["traces"][0]["durationNanos"]), (&true.into(), &"5000000000".into()));
    assert!(last["message"].as_str().unwrap().contains(lost.as_ref()), "{text}");
}

#[tokio::test]
async fn one_partition_may_have_all_of_the_slowest() {
    // As a querier does, it does not say that it has skipped others.
    let querier = Scripted::new(|job| match &job.search.as_ref().unwrap().kind {
        Some(Kind::SlowestTraces(kind)) if partition(job) == Some(0) => {
            Ok(traces_of((20..60_u8).rev().take(kind.limit as usize).map(|id| found(id, 200)).collect()))
        }
        _ => Ok(nothing()),
    });
    let fixture = querier.fixture(Config::default()).await;
    for partition in 0..4 {
        block_at(&fixture, partition, 200).await;
    }
    fixture.refresh().await;
    let answer = fixture.get("/api/search?order=slowest&limit=20", &[]).await.json();
    assert_eq!(answer["traces"].as_array().unwrap().len(), 20);
}

#[tokio::test]
async fn a_trace_in_several_partitions_is_listed_by_its_whole_duration() {
    let fixture = Fixture::new(Options::default()).await;
    let step = |number, name, start: u64, seconds: u64| {
        let brief = span(name, BEGIN + start);
        let end_time_unix_nano = brief.start_time_unix_nano + seconds * 1_000_000_000;
        Span { trace_id: id(number).to_vec(), end_time_unix_nano, ..brief }
    };
    let parts = [vec![step(0, "root", 0, 1), step(1, "root", 0, 5)], vec![step(0, "last", 8, 1)]];
    for (partition, spans) in (0..).zip(parts) {
        // Of a producer that does not say how it shards.
        fixture.ingest_as(Partition(partition), 0, &TenantId::default(), 1, &traces(spans)).await;
    }
    fixture.refresh().await;
    for query in ["%7B%7D", "%7Bname%3D%22root%22%7D"] {
        let answer = fixture.get(&format!("/api/search?order=slowest&q={query}"), &[]).await.json();
        let durations: Vec<_> =
            answer["traces"].as_array().unwrap().iter().map(|it| &it["durationMs"]).collect();
        assert_eq!(durations, [9000, 5000], "{query}");
    }
}
