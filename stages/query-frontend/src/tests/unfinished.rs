//! A search that runs out of time keeps what it has found, and can go on from there.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use serde_json::Value;
use tonic::{Code, Request};
use vivace_model::time_units::{MINUTE, SECOND};
use vivace_proto::internal::SearchJob;
use vivace_proto::tempopb::SearchRequest;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerier;
use vivace_query::{Caller, Reports};
use vivace_traceql_evaluation::{TraceOrder, VisibleSpans};

use super::fixture::Fixture;
use super::scripted::{Scripted, block_at, found, is_summaries, nothing, partition, paths, traces_of};
use crate::Config;

const BLOCKS: u8 = 8;
const END: u64 = 100_000;

fn second_of(block: u8) -> u64 {
    10_000 * u64::from(block)
}

/// Each block has one trace, and takes a second. A search has the time for three.
async fn fixture() -> Fixture {
    let blocks: Arc<Mutex<Vec<String>>> = Arc::default();
    let known = Arc::clone(&blocks);

    let pause = |job: &SearchJob| Duration::from_secs(partition(job).is_none().into());
    let querier = Scripted::with_pause(pause, move |job: &SearchJob| {
        if partition(job).is_some() {
            return Ok(nothing());
        }
        let block = 1 + known.lock().iter().position(|path| paths(job).contains(path)).unwrap() as u8;
        Ok(traces_of(vec![found(block, second_of(block))]))
    });

    let query_timeout = Duration::from_millis(3900);
    let fixture = querier.fixture(Config { query_jobs_max: 1, query_timeout, ..Config::default() }).await;
    for block in 1..=BLOCKS {
        let path = block_at(&fixture, 0, second_of(block)).await;
        blocks.lock().push(path);
    }
    fixture.refresh().await;
    fixture
}

async fn lines_until(fixture: &Fixture, end: &str) -> Vec<Value> {
    let path = format!("/api/search?q=%7B%7D&start=1&end={end}");
    let answer = fixture.get(&path, &[("accept", "application/x-ndjson")]).await;
    answer.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn nanos(value: &Value) -> Option<u64> {
    value.as_str().map(|text| text.parse().unwrap())
}

#[tokio::test(start_paused = true)]
async fn requests_that_go_on_from_each_other_find_each_trace_once() {
    let fixture = fixture().await;
    let mut starts = Vec::new();
    let mut end = END;
    let mut requests = 0;

    loop {
        let last = lines_until(&fixture, &end.to_string()).await.pop().unwrap();
        requests += 1;
        assert_eq!(last["done"], true, "{last}");
        starts.extend(
            last["traces"].as_array().unwrap().iter().map(|trace| nanos(&trace["startTimeUnixNano"])),
        );

        let Some(since) = nanos(&last["searchedSince"]) else { break };
        assert!(last["message"].as_str().unwrap().starts_with("the search ran out of time"), "{last}");
        assert!(since / SECOND < end, "{last}");
        end = since / SECOND;
    }

    let all: Vec<_> = (1..=BLOCKS).rev().map(|block| Some(second_of(block) * SECOND)).collect();
    assert_eq!((starts, requests), (all, 3));
}

#[tokio::test(start_paused = true)]
async fn lines_say_how_far_back_the_search_has_looked() {
    let mut lines = lines_until(&fixture().await, &END.to_string()).await;
    lines.pop();

    let times: Vec<_> = lines.iter().filter_map(|line| nanos(&line["searchedSince"])).collect();
    assert!(
        times.first() > times.last() && times.is_sorted_by(|earlier, later| earlier >= later),
        "{times:?}"
    );
    assert!(lines.iter().all(|line| line["message"].is_null()), "progress is no warning");
}

#[tokio::test(start_paused = true)]
async fn an_answer_without_a_field_for_gaps_is_an_error_that_says_how_far_it_got() {
    let answer = fixture().await.get(&format!("/api/search?q=%7B%7D&start=1&end={END}"), &[]).await;

    assert_eq!(answer.status, 504);
    assert!(answer.text().contains("looked back to 1970-01-01T"), "{}", answer.text());
    assert!(answer.text().contains("found 3 traces"), "{}", answer.text());
}

#[tokio::test(start_paused = true)]
async fn a_stream_brings_the_traces_and_then_the_error() {
    let fixture = fixture().await;
    let request = SearchRequest { query: "{}".into(), start: 1, end: END as u32, ..SearchRequest::default() };

    let stream = fixture.streaming.search(Request::new(request)).await.unwrap().into_inner();
    let mut messages: Vec<_> = stream.collect().await;

    let status = messages.pop().unwrap().unwrap_err();
    assert_eq!(status.code(), Code::DeadlineExceeded);
    assert!(status.message().contains("looked back to"), "{status}");
    assert_eq!(messages.into_iter().flat_map(|message| message.unwrap().traces).count(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_masked_caller_does_not_learn_when_a_block_ends() {
    let fixture = fixture().await;
    let mask = Arc::new(VisibleSpans::parse("{ span.team = 1 }").unwrap());
    let caller = Caller::new(vec![Default::default()], Some(mask));

    let query = fixture.engine.parse(&caller, "{}").await.unwrap();
    let request = vivace_query::SearchRequest {
        query,
        order: TraceOrder::Newest,
        limit: 20,
        spans_max: 0,
        range: None,
    };
    let answer = fixture.engine.search_so_far(&caller, request, Reports::none()).await.unwrap();

    assert_eq!(answer.warnings.searched_since.unwrap().0 % MINUTE, 0);
}

/// The same traces, from a querier that has no time for half of the range or more.
async fn fixture_for_parts() -> Fixture {
    fn seconds_of(job: &SearchJob) -> Range<u64> {
        job.search.as_ref().map_or(0..0, |search| search.start / SECOND..search.end / SECOND)
    }

    let pause = |job: &SearchJob| {
        let is_too_long = !is_summaries(job) && seconds_of(job).count() as u64 >= END / 2;
        Duration::from_hours(is_too_long.into())
    };
    let querier = Scripted::with_pause(pause, |job: &SearchJob| {
        if is_summaries(job) || partition(job) != Some(0) {
            return Ok(nothing());
        }
        let within = (1..=BLOCKS).filter(|block| seconds_of(job).contains(&second_of(*block)));
        Ok(traces_of(within.map(|block| found(block, second_of(block))).collect()))
    });
    querier.fixture(Config::default()).await
}

#[tokio::test(start_paused = true)]
async fn the_slowest_are_searched_in_the_parts_that_a_continuation_names() {
    let fixture = fixture_for_parts().await;
    let last_line = async |end: u64, continuation: &str| {
        let path =
            format!("/api/search?q=%7B%7D&order=slowest&start=1&end={end}&continuation={continuation}");
        let answer = fixture.get(&path, &[("accept", "application/x-ndjson;timeouts=inline")]).await;
        serde_json::from_str::<Value>(answer.text().lines().last().unwrap()).unwrap()
    };

    let timeout = last_line(END, "").await;
    assert_eq!(timeout["error"]["status"], 504, "{timeout}");
    let continuation = timeout["error"]["continuation"].as_str().unwrap();

    let mut starts = Vec::new();
    let mut ends = vec![END];
    loop {
        let part = last_line(*ends.last().unwrap(), continuation).await;
        assert_eq!(part["done"], true, "{part}");
        let traces = part["traces"].as_array().unwrap();
        starts.extend(traces.iter().map(|trace| nanos(&trace["startTimeUnixNano"]).unwrap() / SECOND));

        let Some(since) = nanos(&part["searchedSince"]) else { break };
        ends.push(since / SECOND);
    }

    starts.sort_unstable();
    starts.dedup();
    assert_eq!(ends, [END, 75_000, 50_000, 25_000]);
    assert_eq!(starts, Vec::from_iter((1..=BLOCKS).map(second_of)));
}

#[tokio::test(start_paused = true)]
async fn a_timeout_before_the_first_line_is_a_line_only_on_request() {
    let querier = Scripted::with_pause(|_: &SearchJob| Duration::from_secs(1), |_: &SearchJob| Ok(nothing()));
    let query_timeout = Duration::from_millis(100);
    let fixture = querier.fixture(Config { query_timeout, ..Config::default() }).await;
    let path = format!("/api/search?q=%7B%7D&order=slowest&start=1&end={END}");

    let refused = fixture.get(&path, &[("accept", "application/x-ndjson;refusals=inline")]).await;
    assert_eq!(refused.status, 504);

    let inline = fixture.get(&path, &[("accept", "application/x-ndjson;timeouts=inline")]).await;
    let line: Value = serde_json::from_str(inline.text().trim()).unwrap();
    assert!(line["error"]["continuation"].is_string(), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_continuation_that_the_server_has_not_written_is_refused() {
    let path = format!("/api/search?q=%7B%7D&start=1&end={END}&continuation=next");
    assert_eq!(fixture().await.get(&path, &[("accept", "application/x-ndjson")]).await.status, 400);
}
